//! Decides whether a command line is a short command or one of Kafka's tools, because `topics`,
//! `groups`, `configs` and `acls` are both.
//!
//! Invariant: a line with a valid Kafka-style action, such as `--list`, runs Kafka's tool, whatever
//! non-option arguments it has.

use clap::Arg;
use ottla_cli::args::{Options, join_names};
use ottla_cli::exit::Usage;
use ottla_cli::tool::Tool;
use ottla_wire::common::suggest;

use super::definition::ShortCommand;
use crate::TOOLS;

pub(super) enum CommandStyle {
    /// The command, and whether the first operand is its verb.
    Short(&'static ShortCommand, bool),
    Kafkas(&'static Tool),
}

/// Classifies the arguments after a noun as short or Kafka-style. `shorts` are the noun's commands.
pub(super) fn classify(
    shorts: &[&'static ShortCommand],
    words: &[String],
    compat: bool,
) -> Result<CommandStyle, Usage> {
    let Some(tool) = TOOLS.iter().find(|tool| tool.noun() == shorts[0].nouns[0]) else {
        return Ok(CommandStyle::Short(shorts[0], false));
    };
    let command = (tool.command)();
    let as_kafkas = Options::parse(command.clone(), words, compat).ok();
    let has = |flag: &str| {
        as_kafkas
            .as_ref()
            .is_some_and(|options| !options.occurrences(&[flag]).is_empty())
    };
    let given = || {
        command
            .get_arguments()
            .filter(|arg| arg.get_long().is_some_and(has))
            .map(Arg::get_help_heading)
    };
    let has_action = given().any(|heading| heading == Some("Actions"));
    // The other actions need a flag that selects their target.
    let works_alone = has("list") || (has("describe") && tool.noun() == "topics");
    let has_subject =
        given().any(|heading| !matches!(heading, Some("Actions" | "Connection" | "General")));
    // The Kafka tool parses `-v` as `--version`, but a short command may redefine it.
    let is_typed = |short: &ShortCommand| {
        words
            .iter()
            .any(|word| short.verbs.contains(&word.as_str()))
    };
    let defines_v = |short: &ShortCommand| short.letters.iter().any(|(letter, _)| *letter == 'v');
    let is_verbose = words.iter().any(|word| word == "-v")
        && shorts
            .iter()
            .any(|&short| is_typed(short) && defines_v(short));
    if (has("version") && !is_verbose) || (has_action && (works_alone || has_subject)) {
        return Ok(CommandStyle::Kafkas(tool));
    }
    // Flags may precede the verb, and only the verb's definition says which take a value.
    let mut first_operand = words.first().filter(|word| !word.starts_with('-')).cloned();
    let mut mistaken = None;
    for &short in shorts.iter().filter(|short| is_typed(short)) {
        match Options::parse(short.command(), words, false)
            .map(|options| options.stray().first().cloned())
        {
            Ok(Some(verb)) if short.verbs.contains(&verb.as_str()) => {
                return Ok(CommandStyle::Short(short, true));
            }
            Ok(_) => {}
            // Defer the error to the short command's own parser.
            Err(_)
                if first_operand
                    .as_ref()
                    .is_none_or(|verb| short.verbs.contains(&verb.as_str())) =>
            {
                mistaken = mistaken.or(Some(short))
            }
            Err(_) => {}
        }
    }
    let is_action = |flag: &str| shorts.iter().any(|short| short.action == Some(flag));
    let has_action = has_action
        || words
            .iter()
            .filter_map(|word| word.strip_prefix("--"))
            .any(is_action);
    if let Some(short) = mistaken.filter(|_| !has_action || first_operand.is_some()) {
        return Ok(CommandStyle::Short(short, true));
    }
    if compat || has_action || has("help") {
        return Ok(CommandStyle::Kafkas(tool));
    }
    let default = shorts[0];
    if first_operand.is_none() {
        first_operand = Options::parse(default.command(), words, false)
            .ok()
            .and_then(|options| options.stray().first().cloned());
    }
    let Some(word) = first_operand else {
        return Ok(CommandStyle::Short(default, false));
    };
    let word = ottla_cli::secret_text::redact(&word);
    Err(Usage(
        match suggest::closest(&word, shorts.iter().flat_map(|short| short.verbs).copied()) {
            // Users of rpk write `topic consume`.
            _ if word == "produce" || word == "consume" => {
                format!("unknown command '{word}'; use 'ottla {word} TOPIC'")
            }
            Some(near) => format!("unknown command '{word}'; did you mean '{near}'?"),
            None => format!(
                "unknown command '{word}'; choose {}",
                join_names(shorts.iter().map(|short| short.verbs[0]), "or")
            ),
        },
    ))
}
