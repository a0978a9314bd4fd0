//! JSON as Jackson reads and writes it. A [`Parser`] turns a text into a [`Json`] by the rules of a
//! [`Dialect`], and the functions that take an `out` append JSON to it.
//!
//! `serde_json` is unsuitable: it rounds long numbers, knows neither comments nor `NaN`, nests only
//! 128 levels deep, and escapes in lower case.
//!
//! Invariant: a schema's id depends on every byte of its canonical text, so what is written here
//! never changes. `tests/golden/json` tests this module and its callers against Jackson.

mod members;
mod parser;
#[cfg(test)]
mod tests;
mod tree;
mod write;

pub use self::members::Members;
pub use self::parser::{Dialect, Parser, SyntaxError, read};
pub use self::tree::{Json, is_integer};
pub use self::write::{base64, close, escape, write_formatted, pretty_print, integer, is_plain_ascii, latin1, list, real, stream_string, string, value};
