//! Hints for unknown arguments: an option of another tool, or an option typed as a subcommand.

use std::cmp::Reverse;

use clap::{Arg, Command};
use ottla_wire::common::suggest;

use super::OtherTools;

const MAX_TOOLS_IN_HINT: usize = 3;

/// Returns an error suffix, possibly empty, that names the tools with this or a similar option.
pub(super) fn other_tools_hint(command: &Command, name: &str, other_tools: OtherTools) -> String {
    let mut others = other_tools(command.get_name());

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
