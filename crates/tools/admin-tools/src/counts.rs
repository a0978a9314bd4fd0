//! Formats a count with a singular or plural noun.

use indicatif::HumanCount;

/// Returns `1 replica` or `2 replicas`.
pub fn pluralize(count: usize, noun: &str) -> String {
    match noun {
        "query" if count != 1 => format!("{count} queries"),
        _ => format!("{count} {noun}{}", plural_suffix(count == 1)),
    }
}

/// Returns `1 record` or `1,200 records`.
pub fn pluralize_with_commas(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(count), plural_suffix(count == 1))
}

fn plural_suffix(is_one: bool) -> &'static str {
    if is_one { "" } else { "s" }
}
