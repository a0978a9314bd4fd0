//! Formats a count with a singular or plural noun.

/// Returns `1 replica` or `2 replicas`.
pub fn pluralize(count: usize, noun: &str) -> String {
    match noun {
        "query" if count != 1 => format!("{count} queries"),
        _ => format!("{count} {noun}{}", plural_suffix(count == 1)),
    }
}

/// Returns `1 record` or `1,200 records`.
pub fn pluralize_with_commas(count: u64, noun: &str) -> String {
    let digits: Vec<char> = count.to_string().chars().collect();
    let thousands: Vec<String> = digits.rchunks(3).rev().map(String::from_iter).collect();
    format!(
        "{} {noun}{}",
        thousands.join(","),
        plural_suffix(count == 1)
    )
}

fn plural_suffix(is_one: bool) -> &'static str {
    if is_one { "" } else { "s" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        assert_eq!(
            [0, 1, 999, 1_234_567].map(|count| pluralize_with_commas(count, "record")),
            ["0 records", "1 record", "999 records", "1,234,567 records"]
        );
    }
}
