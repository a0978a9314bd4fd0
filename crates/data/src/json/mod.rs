//! Values as JSON, with a schema or without one.

mod read;
pub mod schemas;
pub mod syntax;
mod write;

pub(crate) use read::size_of_value;
pub use read::{Reader, read_plain};
pub use write::{Decimals, Style, Times, base64, close, integer, string, write_plain};
