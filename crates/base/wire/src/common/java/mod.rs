//! What Kafka's output, configs and placements inherit from Java's library: the texts of numbers,
//! regular expressions, the hashes of strings, and the order of hash maps. What only formats and
//! tools need of Java is in `crates/formats/java`.

pub mod hash;
pub mod number;
pub mod regex;

/// Trims as `String.trim` does: it removes spaces and ASCII control characters, but not the other
/// spaces of Unicode.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}
