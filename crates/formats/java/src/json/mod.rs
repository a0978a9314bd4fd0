//! Jackson-compatible JSON. A [`Parser`] parses text into a [`Json`] tree according to a
//! [`Dialect`]. The writer functions append JSON to an `out` buffer.
//!
//! `serde_json` is unsuitable: it rounds long numbers, rejects comments and `NaN`, limits nesting
//! to 128 levels, and writes lowercase escapes.
//!
//! Invariant: the output format must never change, because schema ids depend on the exact canonical
//! text. `tests/golden/json` tests this module and its callers against Jackson.

mod members;
mod parser;
#[cfg(test)]
mod tests;
mod tree;
mod write;

pub use self::members::Members;
pub use self::parser::{Dialect, Parser, SyntaxError, read};
pub use self::tree::{Json, is_integer};
pub use self::write::{
    base64, close, escape, integer, is_plain_ascii, latin1, list, pretty_print, real,
    stream_string, string, value, write_formatted,
};
