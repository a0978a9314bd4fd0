//! The abbreviations of flags, such as `--desc` for `--describe`.
//!
//! Invariant: only the abbreviations in `abbreviations.txt` are accepted. So a new flag cannot make
//! one ambiguous, and must be typed in full.

const ABBREVIATIONS: &str = include_str!("abbreviations.txt");

/// The abbreviations that users are likely to type for another purpose, each with its flag.
pub(super) const MISLEADING: [(&str, &str); 2] = [
    ("d", "dry-run"),
    ("partition", "partition-size-limit-per-response"),
];

/// Returns the name of the flag that `typed` abbreviates in the named command.
pub(super) fn expand(command: &str, typed: &str) -> Option<String> {
    let flags = ABBREVIATIONS
        .lines()
        .find_map(|line| line.strip_prefix(command)?.strip_prefix(": "))?;

    flags.split(' ').find_map(|flag| {
        let (shortest, optional) = flag.strip_suffix(']')?.split_once('[')?;
        let more = typed.strip_prefix(shortest)?;
        optional
            .starts_with(more)
            .then(|| format!("{shortest}{optional}"))
    })
}
