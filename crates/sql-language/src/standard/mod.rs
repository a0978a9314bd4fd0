//! The grammar of ad-hoc queries: standard SQL as PostgreSQL has it, and all that ksqlDB's `SELECT` has.

mod ast;

pub use self::ast::*;
