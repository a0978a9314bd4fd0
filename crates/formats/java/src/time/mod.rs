//! Java's two date pattern languages, using US English names and week rules.
//!
//! They look alike but are incompatible. Unlike [`SimpleDateFormat`], [`DateTimeFormatter`] has
//! optional sections, strict parsing, and other meanings for letters such as `S` and `u`.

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
