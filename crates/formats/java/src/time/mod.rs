//! Java's two kinds of date patterns, with the names and the weeks of American English.
//!
//! They look alike and are not. In a [`DateTimeFormatter`], letters such as `S` and `u` mean
//! something else than in a [`SimpleDateFormat`], sections can be optional, and reading is strict.

pub mod calendar;
mod field;
mod formatter;
mod part;
mod print;
mod simple;
#[cfg(test)]
mod tests;
mod text;
mod zone;

pub use formatter::{DateTimeFormatter, Parsed};
pub use print::Temporal;
pub use simple::SimpleDateFormat;
pub use zone::ZoneId;
