//! The grammar for ad-hoc queries: PostgreSQL-style SQL, plus ksqlDB's `SELECT` extensions.

mod ast;
pub(crate) mod parser;
#[cfg(test)]
mod tests;
mod walk;

pub use self::ast::*;
pub use self::parser::{is_query, parse_query};
