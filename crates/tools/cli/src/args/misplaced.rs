//! Hints for unknown arguments: an option of another tool, or an option typed as a subcommand.

use std::cmp::Reverse;

use clap::{Arg, Command};
use ottla_wire::common::suggest;

const MAX_TOOLS_IN_HINT: usize = 3;

/// Options that users know from other commands: a command, such an option, and its equivalent.
const EQUIVALENTS: &[(&str, &str, &str)] = &[
    (
        "kafka-consumer-groups",
        "partition",
        "select partitions with --topic TOPIC:0,1",
    ),
    (
        "kafka-consumer-groups",
        "partitions",
        "select partitions with --topic TOPIC:0,1",
    ),
    (
        "kafka-consumer-groups",
        "from-beginning",
        "use --reset-offsets --to-earliest",
    ),
    (
        "kafka-topics",
        "include",
        "--topic takes a regular expression",
    ),
    (
        "kafka-get-offsets",
        "include",
        "--topic takes a regular expression",
    ),
    ("kafka-get-offsets", "from", "use --time TIME"),
    (
        "ottla topics purge",
        "from",
        "only the oldest records can be deleted, with 'kafka-delete-records --before-time TIME'",
    ),
    ("ottla consume", "since", "use --from TIME, such as -10m"),
    ("ottla consume", "grep", "use --filter-value REGEX"),
    ("ottla consume", "key-separator", "use --format '%k:%s\\n'"),
    ("ottla produce", "key-separator", "use --format '%k:%s'"),
];

/// Returns what to type in this command instead of the unknown option `name`.
pub(super) fn equivalent(command: &Command, name: &str) -> Option<&'static str> {
    let found = EQUIVALENTS
        .iter()
        .find(|(program, option, _)| *program == command.get_name() && *option == name);
    found.map(|(.., advice)| *advice)
}

/// Returns an error suffix, possibly empty, that names the `others` with this or a similar option.
pub(super) fn other_tools_hint(command: &Command, name: &str, mut others: Vec<Command>) -> String {
    // Prefer tools with similar names, which are the most likely to be confused.
    let common_words = |other: &Command| {
        other
            .get_name()
            .split('-')
            .filter(|word| command.get_name().contains(word))
            .count()
    };
    others.sort_by_key(|other| Reverse(common_words(other)));

    let Some(meant) = suggest::closest(name, others.iter().flat_map(shown_options)) else {
        return String::new();
    };
    let mut owners: Vec<&str> = others
        .iter()
        .filter(|other| shown_options(other).any(|option| option == meant))
        .map(Command::get_name)
        .collect();

    if owners.len() > MAX_TOOLS_IN_HINT {
        owners.truncate(MAX_TOOLS_IN_HINT - 1);
        owners.push("others");
    }

    let subject = if meant == name {
        "it".to_owned()
    } else {
        format!("--{meant}")
    };
    format!(
        "; {subject} is an option of {}",
        super::join_names(owners, "and")
    )
}

fn shown_options(command: &Command) -> impl Iterator<Item = &str> {
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set())
        .filter_map(Arg::get_long)
}

/// Returns an error suffix, possibly empty, that suggests e.g. `--list` for `kafka-topics list`.
pub fn suggest_option(command: &Command, word: &str) -> String {
    let meant = match word {
        "ls" => "list",
        "rm" => "delete",
        "get" | "show" => "describe",
        other => other,
    };
    shown_options(command)
        .find(|option| *option == meant)
        .map(|option| format!("; did you mean --{option}?"))
        .unwrap_or_default()
}
