//! Lists the flags added in later releases, so that they do not break existing abbreviations.
//!
//! Invariant: an abbreviation never changes meaning, because it resolves to the oldest matching
//! flags. `tests/released/abbreviations.txt` lists the last release's abbreviations.

use clap::{Arg, Command};

use super::{CLIENT_PROPERTY, TIMEOUT_ARG_ID};

const LAG_CHECK_FLAGS: &[&str] = &["status", "max", "max-age", "wait"];

/// Added flags, oldest first, as (substring of the tool name, flag ids). A final `*` is a wildcard.
const ADDED_FLAGS: &[(&str, &[&str])] = &[
    ("", &[TIMEOUT_ARG_ID]),
    ("check", &["config", "override"]),
    ("consumer-groups", &["from-group"]),
    ("consumer-groups", LAG_CHECK_FLAGS),
    ("ottla groups", LAG_CHECK_FLAGS),
    ("ottla lag", LAG_CHECK_FLAGS),
    ("profile", &["schema-*"]),
    (
        "-console-",
        &[
            "schema-*",
            "key-s*",
            "value-s*",
            "key-message",
            "value-message",
            "decode",
            "bare",
            "no-register",
        ],
    ),
    (
        "console-consumer",
        &[
            "key",
            "all-partitions",
            "where",
            "select",
            "raw-output",
            "headers-deserializer",
        ],
    ),
    (
        "share-consumer",
        &["where", "select", "raw-output", "headers-deserializer"],
    ),
    (
        "share-groups",
        &["export", "from-file", "to-current", "to-offset"],
    ),
    ("verifiable-share-consumer", &["ack-pattern"]),
    ("profile", &["password-command", "token-command"]),
    ("console-producer", &["ignore-rules", "plain-keys"]),
    ("schemas", &["against-include", "strict"]),
    (
        "producer-perf-test",
        &["record-key-range", "key-distribution", "random-seed"],
    ),
    ("verifiable-consumer", &["close-timeout"]),
    ("console-consumer", &["remote*", "topic-id"]),
    ("console-consumer", &["verbose", "latest*"]),
    ("ottla consume", &["verbose", "latest*"]),
    (
        "console-producer",
        &["file", "delimiter", "key-field", "header-line"],
    ),
    (
        "ottla produce",
        &["file", "delimiter", "key-field", "header-line"],
    ),
    ("console-producer", &["columns", "dry-run"]),
    ("ottla produce", &["columns", "dry-run"]),
    ("check", &["remote*", "topic"]),
    (
        "cluster",
        &["leaders-only", "continuous", "heal-after", "even-after"],
    ),
    ("", &["connect-to", "to-connect-to"]),
    ("", &[CLIENT_PROPERTY]),
    ("cluster", &["topic", "name"]),
    (
        "cluster",
        &[
            "with",
            "remote*",
            "override",
            "days",
            "config-dir",
            "data-dir",
            "new-*",
            "remove-host",
        ],
    ),
    ("profile", &["connect-url", "sql-url", "use"]),
    ("sql", &["keep-case"]),
    ("-console-", &["partitioner", "print-offsets"]),
    ("ottla produce", &["partitioner", "print-offsets"]),
    ("ottla consume", &["partitioner"]),
    ("users", &["format"]),
];

/// Keeps only the flags that were introduced earliest.
pub(super) fn keep_oldest(command: &Command, flags: &mut Vec<&Arg>) {
    let addition = |arg: &Arg| {
        let id = arg.get_id().as_str();
        let is_listed = |listed: &&str| {
            listed
                .strip_suffix('*')
                .map_or(*listed == id, |beginning| id.starts_with(beginning))
        };
        ADDED_FLAGS.iter().position(|(tools, ids)| {
            command.get_name().contains(*tools) && ids.iter().any(is_listed)
        })
    };
    let oldest = flags.iter().copied().map(addition).min();
    flags.retain(|arg| Some(addition(arg)) == oldest);
}
