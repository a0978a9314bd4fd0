//! Matches an error message against the one that a test case expects.

/// Documentation links in ksqlDB's error messages, which ottla's messages omit.
const KSQLDB_DOC_LINKS: [&str; 6] = [
    " See https://cnfl.io/queries for more info.",
    "See https://cnfl.io/2LV7ouS.",
    " (see https://github.com/confluentinc/ksql/issues/4239)",
    " See https://github.com/confluentinc/ksql/issues/4385.",
    " See https://github.com/confluentinc/ksql/issues/6177.",
    " See https://github.com/confluentinc/ksql/issues/6621 for more.",
];

/// Returns whether `error` contains `expected`, ignoring documentation links.
pub(crate) fn contains_message(error: &str, expected: &str) -> bool {
    let words = KSQLDB_DOC_LINKS
        .iter()
        .fold(expected.to_owned(), |words, link| words.replace(link, ""));
    error.contains(&words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_match_ignores_only_doc_links() {
        let expected = "No GROUP BY. See https://cnfl.io/queries for more info.\nAdd EMIT CHANGES";
        assert!(contains_message(
            "No GROUP BY.\nAdd EMIT CHANGES if you like.",
            expected
        ));
        assert!(!contains_message("No GROUP BY.", expected));
    }
}
