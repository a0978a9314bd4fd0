//! Java's two kinds of date patterns, with the names and the weeks of American English.
//!
//! The two only look alike. Unlike [`SimpleDateFormat`], [`DateTimeFormatter`] has optional
//! sections, strict parsing, and other meanings for letters such as `S` and `u`.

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

pub use formatter::{DateTimeFormatter, ParsedFields};
pub use print::Temporal;
pub use simple::SimpleDateFormat;
pub use zone::ZoneId;
