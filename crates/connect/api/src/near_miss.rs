//! Detects typos in config keys.
//!
//! Matching is stricter than for other suggestions, because a match rejects the config, and similar
//! keys can be opposites, like `include` and `exclude`.

/// The maximum number of characters that a typo adds or omits.
const MAX_TYPO_CHARS: usize = 2;

/// Returns the key from which `name` differs by one typo, or only in letter case and separators.
pub fn find_near_miss<'a>(name: &str, keys: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = normalize_key(name);
    keys.into_iter()
        .filter_map(|key| Some((typo_distance(&name, &normalize_key(key))?, key)))
        .min_by_key(|(size, _)| *size)
        .map(|(_, key)| key)
}

fn normalize_key(name: &str) -> Vec<u8> {
    name.trim()
        .bytes()
        .map(|byte| {
            if matches!(byte, b'_' | b'-') {
                b'.'
            } else {
                byte.to_ascii_lowercase()
            }
        })
        .collect()
}

/// Returns the number of differing characters if two names differ by a single typo.
fn typo_distance(a: &[u8], b: &[u8]) -> Option<usize> {
    let common_prefix = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let a = &a[common_prefix..];
    let b = &b[common_prefix..];
    let common_suffix = a
        .iter()
        .rev()
        .zip(b.iter().rev())
        .take_while(|(a, b)| a == b)
        .count();
    match (&a[..a.len() - common_suffix], &b[..b.len() - common_suffix]) {
        ([], extra) | (extra, []) => Some(extra.len()).filter(|size| *size <= MAX_TYPO_CHARS),
        ([_], [_]) => Some(1),
        ([first, second], swapped) if swapped == [*second, *first] => Some(1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 5] = [
        "tasks.max",
        "database.user",
        "database.server.id",
        "topics.exclude",
        "topics",
    ];

    #[test]
    fn a_typo_is_a_near_miss() {
        for name in [
            "task.max",
            "tasks.maxx",
            "tasks.mxa",
            "tasks.mex",
            "tasksmax",
            "TASKS_MAX",
            "tasks-max",
            "tasks.max ",
            "tas.max",
        ] {
            assert_eq!(find_near_miss(name, KEYS), Some("tasks.max"), "{name}");
        }
    }

    #[test]
    fn a_different_word_is_not_a_typo() {
        for name in [
            "database.useSSL",
            "database.server.name",
            "topics.include",
            "clusters",
            "é",
            "",
        ] {
            assert_eq!(find_near_miss(name, KEYS), None, "{name}");
        }
    }
}
