//! The grammar of ad-hoc queries: standard SQL as PostgreSQL has it, and all that ksqlDB's `SELECT` has.

mod ast;
pub(crate) mod parser;
#[cfg(test)]
mod tests;
mod walk;

pub use self::ast::*;
pub use self::parser::{is_query, parse_query};
