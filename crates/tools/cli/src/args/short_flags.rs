//! Parses short flags, such as `-p 3`, `-p3` and `-fn 5`, in the commands that define some.
//!
//! Kafka's tools have no short flags: they read `-p` as a long flag with one dash.

use clap::Command;

use crate::exit::Usage;

const DASHED_NAME_HINT: &str = "put '--' before a name that starts with '-'";

/// Short flags known from kcat, rpk, jq and kubectl, with the equivalent long flag and a hint.
const HINTS: &[(char, &str, &str)] = &[
    (
        'F',
        "command-config",
        "use --command-config FILE for client properties",
    ),
    (
        'r',
        "raw-output",
        "use --raw-output to print strings without quotes, or --include REGEX to match topics",
    ),
    (
        'r',
        "replica-assignment",
        "use kafka-reassign-partitions --replication-factor N to change the replication factor",
    ),
    ('o', "output", "use --output FORMAT, such as --output json"),
    ('J', "output", "use --output json"),
    (
        'c',
        "max-messages",
        "use -n COUNT to limit the number of records",
    ),
    (
        'e',
        "follow",
        "the command exits at the end of the topic unless you pass --follow",
    ),
    ('K', "format", "use --format '%k:%s' for a key and a value"),
    ('v', "version", "this command has no verbose output"),
];

/// Returns the hint, possibly empty, to append to the error for an unknown short flag in `word`.
fn hint(command: &Command, letter: char, word: &str) -> String {
    let flags = || {
        command
            .get_arguments()
            .filter(|arg| !arg.is_hide_set())
            .filter_map(|arg| arg.get_long())
    };

    if let Some((.., hint)) = HINTS
        .iter()
        .find(|(known, flag, _)| *known == letter && flags().any(|long| long == *flag))
    {
        return format!("; {hint}");
    }

    let similar: Vec<String> = flags()
        .filter(|long| long.starts_with(&word.to_lowercase()))
        .map(|long| format!("--{long}"))
        .collect();
    match similar.len() {
        1..=3 => format!("; did you mean {}?", super::join_names(similar, "or")),
        0 if word.chars().count() > 1 => format!("; {DASHED_NAME_HINT}"),
        _ => String::new(),
    }
}

/// Expands the first short flag in `word` to its long form, and returns any remaining short flags
/// separately. Returns `None` if `word` is not a short flag.
pub(super) fn expand(
    command: &Command,
    word: &str,
) -> Result<Option<(String, Option<String>)>, Usage> {
    let Some(body) = word.strip_prefix('-').filter(|body| !body.starts_with('-')) else {
        return Ok(None);
    };
    let Some(letter) = body.chars().next() else {
        return Ok(None);
    };

    // Single-dash long flags, such as `-topic`, are still accepted.
    let is_long = command
        .get_arguments()
        .any(|arg| arg.get_long() == body.split('=').next() && arg.get_long().is_some());
    let has_short_flags = command.get_arguments().any(|arg| arg.get_short().is_some());
    if is_long || !has_short_flags {
        return Ok(None);
    }

    let Some(arg) = command
        .get_arguments()
        .find(|arg| arg.get_short() == Some(letter))
    else {
        return Err(Usage(format!(
            "unknown option -{letter}{}",
            hint(command, letter, body)
        )));
    };

    let long = arg.get_long().unwrap_or_default();
    let rest = &body[letter.len_utf8()..];
    Ok(Some(if rest.is_empty() || rest.starts_with('=') {
        (format!("--{long}{rest}"), None)
    } else if arg.get_action().takes_values() {
        (format!("--{long}={rest}"), None)
    } else if rest.starts_with(|next: char| next.is_ascii_alphabetic()) {
        (format!("--{long}"), Some(format!("-{rest}")))
    } else {
        return Err(Usage(format!(
            "-{letter} takes no value; {DASHED_NAME_HINT}"
        )));
    }))
}
