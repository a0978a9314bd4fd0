//! Runs a query in standard SQL over tables that the caller reads. This crate has no API: any release
//! may change it.
//!
//! SQLite joins, groups and sorts, and spills to disk. It has no decimals, times or nested types,
//! and converts between its own types silently, so this crate checks all types and computes all
//! values.
//!
//! | Modules | Job |
//! |---|---|
//! | `bind` | resolves names and types, and makes a `plan` of each clause |
//! | `operators`, `functions`, `aggregates` | the types and the code of what an `expression` calls |
//! | `rewrite` | moves conditions towards the tables, and drops what nothing needs |
//! | `run` | reads the tables, and gives the rest of the plan to SQLite |
//! | `encoding` | values as SQLite holds them, so that its order is that of `ordering` |

mod aggregates;
mod bind;
mod encoding;
mod evaluation;
mod expression;
mod function;
mod functions;
mod limits;
mod operators;
mod ordering;
mod plan;
mod planned;
mod error;
mod rewrite;
mod run;
mod tables;
#[cfg(test)]
mod tests;
mod types;

pub use self::limits::Limits;
pub use self::operators::is_time_text;
pub use self::planned::{PlannedQuery, plan};
pub use self::error::PlanError;
pub use self::tables::{Entry, Host, Role, Scan, Table, TableColumn};
pub use self::types::Type;

/// Returns the names of all functions, among which are some operators.
pub fn function_names() -> Vec<String> {
    [functions::names(), aggregates::names(), bind::own_function_names()].concat().into_iter().map(str::to_uppercase).collect()
}
