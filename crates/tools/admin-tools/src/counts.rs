//! Formats a count with a singular or plural noun.

use indicatif::HumanCount;

/// Returns `1 replica` or `2 replicas`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", ending(count == 1))
}

/// Returns `1 record` or `1,200 records`.
pub fn counted_with_commas(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(count), ending(count == 1))
}

fn ending(is_one: bool) -> &'static str {
    if is_one { "" } else { "s" }
}
