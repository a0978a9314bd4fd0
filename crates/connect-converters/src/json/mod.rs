//! JSON: the converter, and [`write_plain`] and [`read_plain`] for connectors that handle JSON
//! themselves.

pub(crate) mod converter;
mod read;
mod schemas;
pub mod syntax;
mod write;

pub use read::read_plain;
pub(crate) use read::size_of_value;
pub use write::{Decimals, Style, Times, base64, close, integer, string, write_plain};
