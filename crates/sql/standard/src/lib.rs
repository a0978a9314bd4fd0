//! Runs a query in standard SQL over tables that the caller reads. This crate has no API: any
//! release may change it.
//!
//! SQLite joins, groups and sorts, and spills to disk. It has no decimals, times or nested types,
//! and converts between its own types silently, so this crate checks all types and computes all
//! values.
//!
//! | Modules | Job |
//! |---|---|
//! | `bind` | resolves names and types, and builds the logical `plan` |
//! | `operators`, `functions`, `aggregates` | type rules and implementations for each `expression` |
//! | `rewrite` | predicate pushdown and column pruning |
//! | `run` | scans the tables, and runs the rest of the plan in SQLite |
//! | `encoding` | encodes values so that SQLite sorts them according to `ordering` |

mod aggregates;
mod bind;
mod encoding;
mod error;
mod evaluation;
mod explain;
mod expression;
mod function;
mod functions;
mod limits;
mod operators;
mod ordering;
mod origin;
mod plan;
mod planned;
mod rewrite;
mod run;
mod tables;
#[cfg(test)]
mod tests;
mod types;
mod warnings;

pub use self::error::PlanError;
pub use self::limits::{GROUP_MEMORY_ADVICE, Limits};
pub use self::planned::{PlannedQuery, plan};
pub use self::tables::{Entry, Host, Role, Scan, Table, TableColumn};
pub use self::types::{TimeForm, Type};

/// Returns all function names, including operators implemented as functions.
pub fn function_names() -> Vec<String> {
    [
        functions::names(),
        aggregates::names(),
        bind::own_function_names(),
    ]
    .concat()
    .into_iter()
    .map(str::to_uppercase)
    .collect()
}
