//! Converts Connect values to and from JSON, with or without a schema.

mod read;
pub mod schemas;
mod write;

pub(crate) use read::size_of_value;
pub use read::{DIALECT, MAX_DEPTH, Reader, decode_leading_text, decode_text, read_plain};
pub use write::{Decimals, Style, Times, write_plain};
