//! A query that is ready to run.

use std::sync::Arc;

use ottla_sql_functions::Settings;
use ottla_sql_language::LogicalSchema;
use ottla_sql_language::standard::Query;

use crate::bind::{BoundQuery, bind};
use crate::error::PlanError;
use crate::explain::explain;
use crate::limits::Limits;
use crate::plan::QueryPlan;
use crate::rewrite::rewrite;
use crate::run::{Pipeline, run};
use crate::tables::{Host, Scan, Table};
use crate::warnings::{WarningHost, Warnings};

pub struct PlannedQuery {
    /// The result columns, with unique names.
    pub schema: LogicalSchema,
    /// Whether the query uses `*`, so that newly inferred columns would change its result.
    pub has_star: bool,
    program: QueryPlan,
    scans: Vec<Scan>,
    warnings: Arc<Warnings>,
}

/// Validates and plans a query over `tables`.
pub fn plan(
    query: &Query,
    tables: &[Table],
    settings: &Settings,
) -> Result<PlannedQuery, PlanError> {
    let BoundQuery {
        mut program,
        schema,
        has_star,
        warnings,
    } = bind(query, tables, settings)?;
    let scans = rewrite(&mut program, tables);
    Ok(PlannedQuery {
        schema,
        has_star,
        program,
        scans,
        warnings,
    })
}

impl PlannedQuery {
    /// The table scans that running the query performs.
    pub fn scans(&self) -> Vec<Scan> {
        self.scans.clone()
    }

    /// Describes the plan in lines of text. `tables` are those that it was planned with.
    pub fn explain(&self, tables: &[Table]) -> Vec<String> {
        explain(&self.program, tables)
    }

    /// Returns whether each record's rows are emitted at once, so that the scan may be endless.
    pub fn is_streaming(&self) -> bool {
        Pipeline::new(&self.program).is_some()
    }

    /// Runs the query, blocking until all rows are emitted or the host stops it.
    pub fn run(&self, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<()> {
        let mut host = WarningHost {
            host,
            warnings: &self.warnings,
            sent: 0,
        };
        run(&self.program, &mut host, limits)?;
        host.flush()
    }
}
