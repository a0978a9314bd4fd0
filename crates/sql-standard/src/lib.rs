//! Standard SQL.

mod evaluation;
mod expression;
mod function;
mod ordering;
mod tables;
mod types;

pub use self::tables::{Entry, Host, Role, Scan, Table, TableColumn};
pub use self::types::Type;
