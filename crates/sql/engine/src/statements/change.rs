//! The catalog changes of a validated statement.

use std::sync::Arc;

use ottla_sql_language::{Name, Span, SqlType};

use crate::catalog::Catalog;
use crate::command::InferredSchemas;
use crate::persistent::PersistentQuery;
use crate::planner::context::Registry;
use crate::properties::Settings;
use crate::property_map::Properties;
use crate::source::Source;

/// The inputs from which a statement's catalog change is computed, without I/O.
#[derive(Clone, Copy)]
pub(crate) struct StatementEnv<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a Settings,
    pub(crate) overrides: &'a Properties,
    pub(crate) facts: &'a InferredSchemas,
    pub(crate) registry: &'a Registry,
    /// The statement text shown by DESCRIBE.
    pub(crate) statement: &'a str,
}

#[derive(Default)]
pub(crate) struct CatalogChange {
    pub(crate) message: String,
    pub(crate) warnings: Vec<String>,
    /// The statement has `IF NOT EXISTS`, and the object exists.
    pub(crate) is_no_op: bool,
    /// A source to add or replace.
    pub(crate) put: Option<Arc<Source>>,
    pub(crate) dropped: Option<Arc<Source>>,
    /// A custom type to register, or to drop if its definition is `None`.
    pub(crate) custom_type: Option<(Name, Option<SqlType>)>,
    pub(crate) started: Option<Arc<PersistentQuery>>,
    pub(crate) takes_number: bool,
    pub(crate) terminated: Vec<Arc<PersistentQuery>>,
    pub(crate) paused: Vec<Arc<PersistentQuery>>,
    pub(crate) resumed: Vec<Arc<PersistentQuery>>,
    pub(crate) copartitioned: Vec<crate::planner::CopartitionedSources>,
    /// The position of the name that the statement refers to.
    pub(crate) place: Span,
}

/// The result of applying a command, including the queries the server must start or stop.
#[derive(Clone, Default)]
pub struct AppliedCommand {
    /// The status message, such as `Stream created` or `Created query with ID CSAS_A_0`.
    pub message: String,
    pub warnings: Vec<String>,
    /// A query to start. It replaces any running query with the same id, and keeps its state.
    pub started: Option<Arc<PersistentQuery>>,
    /// Queries to terminate. Their consumer groups, state and internal topics are deleted.
    pub terminated: Vec<Arc<PersistentQuery>>,
    pub paused: Vec<Arc<PersistentQuery>>,
    pub resumed: Vec<Arc<PersistentQuery>>,
}

impl CatalogChange {
    pub(crate) fn with_message(message: impl Into<String>) -> CatalogChange {
        CatalogChange {
            message: message.into(),
            ..CatalogChange::default()
        }
    }

    pub(crate) fn commit(self, catalog: &mut Catalog) -> AppliedCommand {
        let metastore = &mut catalog.metastore;
        if let Some(source) = self.put {
            if let Some(query) = self.started.as_ref().filter(|query| query.sink.is_some()) {
                metastore.origins.insert(
                    source.name.clone(),
                    query
                        .sources
                        .iter()
                        .map(|origin| origin.name.clone())
                        .collect(),
                );
            }
            metastore.sources.insert(source.name.clone(), source);
        }

        if let Some(source) = self.dropped {
            metastore.sources.remove(&source.name);
            metastore.origins.remove(&source.name);
        }

        match self.custom_type {
            Some((name, Some(sql_type))) => drop(metastore.types.insert(name, sql_type)),
            Some((name, None)) => drop(metastore.types.remove(&name)),
            None => {}
        }

        catalog.next_number += u64::from(self.takes_number);
        catalog.queries.extend(
            self.started
                .iter()
                .map(|query| (query.id.clone(), query.clone())),
        );
        for query in &self.terminated {
            catalog.queries.shift_remove(&query.id);
        }

        for query in self.terminated.iter().chain(&self.resumed) {
            catalog.paused.remove(&query.id);
        }

        catalog
            .paused
            .extend(self.paused.iter().map(|query| query.id.clone()));

        let CatalogChange {
            message,
            warnings,
            started,
            terminated,
            paused,
            resumed,
            ..
        } = self;

        AppliedCommand {
            message,
            warnings,
            started,
            terminated,
            paused,
            resumed,
        }
    }
}
