//! Scalar and table functions of standard SQL, PostgreSQL and DuckDB. Others fall back to ksqlDB's.

mod binding;
mod calendar;
mod collections;
mod conditional;
pub(crate) mod differences;
mod fallback;
mod json;
mod number_formats;
mod numbers;
mod patterns;
mod tables;
#[cfg(test)]
mod tests;
mod texts;
mod time_formats;
mod times;

use std::sync::Arc;

use ottla_sql_functions::{FunctionKind, Settings};
use ottla_sql_language::SqlResult;

use self::binding::{Call, Definition};
pub(crate) use self::tables::{is_table_function, table_function};
use crate::expression::Expr;
use crate::warnings::Warnings;

/// Per-query state shared by all function calls.
pub(crate) struct Context<'a> {
    pub(crate) settings: &'a Settings,
    /// The query's start time.
    pub(crate) now_ms: i64,
    /// Whether the query has EMIT CHANGES, so that the current time advances.
    pub(crate) is_continuous: bool,
    pub(crate) warnings: Arc<Warnings>,
}

fn definitions() -> impl Iterator<Item = &'static Definition> {
    let groups = [
        calendar::FUNCTIONS,
        collections::FUNCTIONS,
        conditional::FUNCTIONS,
        json::FUNCTIONS,
        number_formats::FUNCTIONS,
        numbers::FUNCTIONS,
        patterns::FUNCTIONS,
        tables::FUNCTIONS,
        texts::FUNCTIONS,
        time_formats::FUNCTIONS,
        times::FUNCTIONS,
    ];
    groups.into_iter().flatten()
}

/// Binds a scalar function call. `name` must be uppercase.
pub(crate) fn call(name: &str, arguments: Vec<Expr>, context: &Context) -> SqlResult<Expr> {
    match definitions().find(|(names, _)| names.contains(&name)) {
        Some((names, bind)) => bind(Call {
            name,
            identity: names[0],
            arguments,
            context,
        }),
        None => fallback::call(Call {
            name,
            identity: name,
            arguments,
            context,
        }),
    }
}

/// The sorted names of all scalar functions, including operators that desugar to calls.
pub(crate) fn names() -> Vec<&'static str> {
    let shared = ottla_sql_functions::functions()
        .iter()
        .filter(|function| function.kind == FunctionKind::Scalar);
    let mut names: Vec<_> = definitions()
        .flat_map(|(names, _)| names.iter().copied())
        .chain(shared.map(|function| function.name))
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}
