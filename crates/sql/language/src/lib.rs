//! The types, values and parser for ottla's ksqlDB-compatible SQL.
//!
//! [`split`] cuts a script into statements, [`substitute`] fills in variables, and
//! [`StatementText::parse`] makes a tree of [`ast`] from one statement. The nodes print as ksqlDB
//! formats them. [`standard`] has the grammar of ad-hoc queries.

pub mod aliases;
pub mod ast;
mod error;
mod format;
pub mod lexer;
mod mask;
mod name;
mod parser;
mod schema;
mod script;
pub mod standard;
#[cfg(test)]
mod tests;
pub mod times;
mod types;
mod value;

pub use bigdecimal::BigDecimal;
pub use error::{Span, SqlError, SqlResult};
pub use format::{format_expression, literal_text};
pub use mask::{is_secret_name, mask_secrets};
pub use name::{Name, Quoting, quoted, quoted_if_needed};
pub use ottla_java::double::double_text;
pub use parser::{
    Grammar, MAX_DEPTH, MAX_STATEMENT_BYTES, NoTypes, TypeRegistry, parse_expression, parse_schema,
    parse_statement, parse_type,
};
pub use schema::{
    Column, LogicalSchema, Namespace, PSEUDO_COLUMNS, ROWOFFSET, ROWPARTITION, ROWTIME, WINDOWEND,
    WINDOWSTART, is_pseudo_column, is_system_column, is_window_bound,
};
pub use script::{Directive, StatementText, Variables, is_complete, parse, split, substitute};
pub use types::{Field, MAX_PRECISION, SqlType};
pub use value::{Entries, Row, Value};
