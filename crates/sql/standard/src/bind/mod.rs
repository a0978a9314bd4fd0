//! The binder: resolves a query's names and types, and builds its logical plan.

mod calls;
mod comparisons;
mod expressions;
mod grouping_sets;
mod headings;
mod inferred;
mod items;
mod joins;
mod lambdas;
mod lateral;
mod over;
mod pending;
mod relations;
mod rows;
mod scope;
mod select;
mod sets;
mod subqueries;
mod time_windows;
mod with;

use std::cell::Cell;
use std::collections::HashSet;
use std::sync::Arc;

use ottla_sql_functions::Settings;
use ottla_sql_language::standard::{Body, OrderItem, Query};
use ottla_sql_language::{Column, LogicalSchema, Name, Span, SqlError, SqlResult};

use self::rows::Rows;
use self::scope::SelectScope;
use self::with::CommonTable;
use crate::error::PlanError;
use crate::expression::{ColumnId, Expr, Origin};
use crate::functions::{self, Context};
use crate::operators::to_display_expr;
use crate::plan::{Columns, Op, Plan, QueryPlan, Subquery};
use crate::tables::Table;
use crate::types::Type;
use crate::warnings::Warnings;

/// The maximum number of table references. It bounds the recursion over plans.
const MAX_RELATIONS: usize = 500;

pub(crate) struct BoundQuery {
    pub(crate) program: QueryPlan,
    pub(crate) schema: LogicalSchema,
    pub(crate) has_star: bool,
    pub(crate) warnings: Arc<Warnings>,
}

/// A bound query: its plan and output columns.
struct Relation {
    rows: Rows,
    outputs: Vec<Output>,
}

#[derive(Clone)]
struct Output {
    id: ColumnId,
    /// The name that an enclosing query uses.
    name: Name,
    /// The name in the result header, as in ksqlDB.
    heading: Name,
    /// PostgreSQL's name for a call or cast without an alias.
    implicit_name: Option<Name>,
}

struct Binder<'a> {
    tables: &'a [Table],
    context: Context<'a>,
    scalar_names: HashSet<&'static str>,
    types: Vec<Type>,
    origins: Vec<Origin>,
    subqueries: Vec<Subquery>,
    shared: Vec<Plan>,
    /// The CTEs in scope, innermost last.
    common: Vec<CommonTable>,
    /// The SELECT that is being bound.
    level: SelectScope,
    /// The enclosing SELECTs, innermost last.
    outer: Vec<SelectScope>,
    /// The number of table references and expression nodes bound so far.
    relations: usize,
    parts: usize,
    /// The total size of the folded constants.
    constant_bytes: usize,
    /// The columns that would also exist in a streaming query: table columns and aggregates.
    stream_columns: Columns,
    /// Set when binding fails on an unknown column or field.
    lacks_name: Cell<bool>,
    has_star: bool,
}

pub(crate) fn bind(
    query: &Query,
    tables: &[Table],
    settings: &Settings,
) -> Result<BoundQuery, PlanError> {
    let mut binder = Binder {
        tables,
        context: Context {
            settings,
            now_ms: jiff::Timestamp::now().as_millisecond(),
            is_continuous: query.emit.is_some(),
            warnings: Arc::default(),
        },
        scalar_names: functions::names().into_iter().collect(),
        types: Vec::new(),
        origins: Vec::new(),
        subqueries: Vec::new(),
        shared: Vec::new(),
        common: Vec::new(),
        level: SelectScope::default(),
        outer: Vec::new(),
        relations: 0,
        parts: 0,
        constant_bytes: 0,
        stream_columns: Columns::new(),
        lacks_name: Cell::new(false),
        has_star: false,
    };

    let Relation { rows, outputs } = binder.query(query).map_err(|error| PlanError {
        error,
        lacks_name: binder.lacks_name.get(),
    })?;
    let shown: Vec<Expr> = outputs
        .iter()
        .map(|output| to_display_expr(binder.column(output.id)))
        .collect();
    let names = headings::deduplicate_names(
        outputs
            .iter()
            .map(|output| output.heading.clone())
            .collect(),
    );
    let schema = names
        .into_iter()
        .zip(&shown)
        .map(|(name, value)| Column::value(name, value.ty.to_sql()))
        .collect();

    let outputs = outputs.iter().map(|output| output.id).collect();
    let Binder {
        types,
        subqueries,
        shared,
        has_star,
        context,
        ..
    } = binder;

    Ok(BoundQuery {
        program: QueryPlan {
            root: rows.plan,
            outputs,
            shown,
            order: rows.order,
            subqueries,
            shared,
            types,
            needed: Columns::new(),
        },
        schema,
        has_star,
        warnings: context.warnings,
    })
}

pub(crate) fn own_function_names() -> Vec<&'static str> {
    pending::POSITIONAL_FUNCTIONS
        .into_iter()
        .chain([
            "GROUPING",
            "UNNEST",
            "REGEXP_SPLIT_TO_TABLE",
            "STRING_TO_TABLE",
        ])
        .collect()
}

fn reject_at<T>(place: Span, message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(message).at(place))
}

fn with_span<T>(place: Span, result: SqlResult<T>) -> SqlResult<T> {
    result.map_err(|error| error.at(place))
}

impl Binder<'_> {
    fn new_column(&mut self, ty: Type) -> ColumnId {
        self.new_column_with(Origin::Plain, ty)
    }

    fn derived_column(&mut self, ty: Type, inputs: &[Expr]) -> ColumnId {
        self.new_column_with(Origin::derive(&ty, inputs), ty)
    }

    fn element_column(&mut self, array: &Expr) -> ColumnId {
        self.new_column_with(
            array.origin,
            if let Type::Array(item) = &array.ty {
                (**item).clone()
            } else {
                Type::Null
            },
        )
    }

    fn new_column_with(&mut self, origin: Origin, ty: Type) -> ColumnId {
        self.origins.push(origin);
        self.types.push(ty);
        ColumnId(self.types.len() - 1)
    }

    fn column(&self, id: ColumnId) -> Expr {
        Expr::column(id, self.types[id.0].clone()).with_origin(self.origins[id.0])
    }

    fn query(&mut self, query: &Query) -> SqlResult<Relation> {
        let outer_cte_count = self.common.len();
        query
            .with
            .iter()
            .try_for_each(|table| self.define(table, query.is_recursive))?;
        let mut relation = self.body(&query.body, &query.order_by)?;
        self.common.truncate(outer_cte_count);
        if query.limit.is_some() || query.offset > 0 {
            let Rows { plan, order, .. } = &mut relation.rows;
            plan.push(Op::Limit {
                order: order.clone(),
                skip: query.offset,
                take: query.limit,
            });
        }
        Ok(relation)
    }

    fn body(&mut self, body: &Body, order_by: &[OrderItem]) -> SqlResult<Relation> {
        let relation = match body {
            Body::Select(select) => {
                return self.with_nested_scope(|binder| binder.select(select, order_by));
            }
            Body::Values(rows) => self.with_nested_scope(|binder| binder.values(rows))?,
            Body::Nested(query) => self.query(query)?,
            Body::Set {
                operator,
                is_all,
                left,
                right,
                place,
            } => {
                let sides = [self.body(left, &[])?, self.body(right, &[])?];
                with_span(*place, self.set(*operator, *is_all, sides))?
            }
        };

        if order_by.is_empty() {
            Ok(relation)
        } else {
            self.with_nested_scope(|binder| binder.sorted(relation, order_by))
        }
    }

    fn with_nested_scope<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        self.outer.push(std::mem::take(&mut self.level));
        let bound = bind(self);
        self.level = self.outer.pop().unwrap_or_default();
        bound
    }
}
