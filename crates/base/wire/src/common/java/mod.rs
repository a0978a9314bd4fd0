//! Java library behaviour that Kafka exposes: number formatting, regular expressions, string hashes
//! and hash map order. The parts that only formats and tools need are in `crates/formats/java`.

pub mod hash;
pub mod number;
pub mod regex;

/// Trims as `String.trim` does: spaces and ASCII control characters, but no Unicode spaces.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}
