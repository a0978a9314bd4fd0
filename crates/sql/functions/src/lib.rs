//! The expressions and functions of ottla's SQL. This crate has no API: any release may change it.
//!
//! A [`Compiler`] type-checks an expression and compiles it to a closure that evaluates rows. A
//! type of `None` denotes an untyped `NULL`. [`functions`] lists the built-in functions.
//!
//! | Modules | Hold |
//! |---|---|
//! | `compile` | the types and the code of operators, constructors and calls |
//! | `scalar`, `aggregate` | the functions, with their overloads and descriptions |
//! | `signature` | the choice among overloads |
//! | `cast`, `decimal`, `time`, `java` | conversions, and what ksqlDB's values inherit from Java |
//! | `limits`, `budget` | how large a value may become, and what a whole row may take |
//!
//! Invariant: no row makes an expression panic, or use memory or time without bound.

mod aggregate;
mod arguments;
mod budget;
mod cache;
mod cast;
mod catalog;
mod compile;
mod context;
mod decimal;
mod failure;
mod function;
mod java;
mod limits;
mod memory;
mod scalar;
mod settings;
mod signature;
#[cfg(test)]
mod tests;
mod time;

pub use budget::{
    Budget, LARGE_ROW_MIN_BYTES, LARGE_ROWS_BYTES, MemoryReservation, Meter, OverBudget, ROW_BYTES,
    ROW_TIMEOUT, row_bytes,
};
pub use cast::{can_coerce, coerce};
pub use catalog::{function, functions};
pub use compile::{Aggregate, CompiledExpr, Compiler, TableFunction, resolve_constant};
pub use decimal::{has_decimals, rescale_to_type};
pub use failure::{Failure, FailureCallback};
pub use function::{Function, FunctionKind, Parameter, Variant};
pub use limits::{ELEMENT_BYTES, MAX_VALUE_BYTES, add_element_size, add_size};
pub use memory::bytes_of;
pub use scalar::json::parse_json_path;
pub use settings::Settings;
pub use time::{
    TimestampFormat, format_date, format_time, format_timestamp, parse_partial_timestamp, time_text,
};
