//! Strips third-party documentation links from messages, such as a ksqlDB server's errors.

const SITES: [&str; 5] = [
    "https://cnfl.io/",
    "https://github.com/confluentinc/",
    "https://docs.confluent.io/",
    "https://docs.ksqldb.io/",
    "https://ksqldb.io/",
];

/// Removes third-party links, and the phrases that introduce them.
pub fn without_links(message: &str) -> String {
    let mut kept = String::new();
    let mut rest = message;
    while let Some(start) = rest
        .match_indices("https://")
        .map(|(at, _)| at)
        .find(|at| is_foreign(&rest[*at..]))
    {
        let (before, link) = rest.split_at(start);
        let after = link
            .trim_start_matches(|character: char| !character.is_whitespace() && character != ')');
        let (before, after) = match before.strip_suffix("(see ").zip(after.strip_prefix(')')) {
            Some(around) => around,
            None => {
                let ending = [" for more info.", " for more."]
                    .iter()
                    .find_map(|words| after.strip_prefix(words));
                (
                    before.strip_suffix("See ").unwrap_or(before),
                    ending.unwrap_or(after),
                )
            }
        };
        kept += before.trim_end_matches(' ');
        rest = after;
    }

    kept + rest
}

fn is_foreign(link: &str) -> bool {
    SITES.iter().any(|site| link.starts_with(site))
}
