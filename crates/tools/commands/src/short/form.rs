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
    Kafka(&'static Tool),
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
    let kafka_options = Options::parse(command.clone(), words, compat).ok();
    let has = |flag: &str| {
        kafka_options
            .as_ref()
            .is_some_and(|options| !options.occurrences(&[flag]).is_empty())
    };

    // A flag's help heading tells whether it is an action, or selects what the action applies to.
    let headings: Vec<Option<&str>> = command
        .get_arguments()
        .filter(|arg| arg.get_long().is_some_and(has))
        .map(Arg::get_help_heading)
        .collect();
    let has_action = headings.contains(&Some("Actions"));
    let has_target = headings
        .iter()
        .any(|heading| !matches!(heading, Some("Actions" | "Connection" | "General")));
    let needs_no_target = has("list") || (has("describe") && tool.noun() == "topics");

    // The Kafka tool parses `-v` as `--version`, but a short command may redefine it.
    let defines_v = |short: &ShortCommand| short.letters.iter().any(|(letter, _)| *letter == 'v');
    let is_verbose = words.iter().any(|word| word == "-v")
        && shorts
            .iter()
            .any(|short| is_mentioned(short, words) && defines_v(short));
    if (has("version") && !is_verbose) || (has_action && (needs_no_target || has_target)) {
        return Ok(CommandStyle::Kafka(tool));
    }

    // Flags may precede the verb, and only the verb's definition says which take a value.
    let leading_operand = words.first().filter(|word| !word.starts_with('-'));
    let mut unparsable = None;
    for &short in shorts.iter().filter(|short| is_mentioned(short, words)) {
        let is_verb = |word: &String| short.verbs.contains(&word.as_str());
        match first_operand(short, words) {
            Ok(Some(word)) if is_verb(&word) => return Ok(CommandStyle::Short(short, true)),
            Err(_) if leading_operand.is_none_or(is_verb) => {
                unparsable = unparsable.or(Some(short))
            }
            _ => {}
        }
    }

    // `has_action` misses the action of a line that the Kafka tool cannot parse.
    let is_action = |flag: &str| shorts.iter().any(|short| short.action == Some(flag));
    let mut long_flags = words.iter().filter_map(|word| word.strip_prefix("--"));
    let mentions_action = has_action || long_flags.any(is_action);

    // Leave the error to the short command's own parser.
    if let Some(short) = unparsable
        && (!mentions_action || leading_operand.is_some())
    {
        return Ok(CommandStyle::Short(short, true));
    }
    if compat || mentions_action || has("help") {
        return Ok(CommandStyle::Kafka(tool));
    }

    // Without a verb the line is the noun's default command, which an operand cannot follow.
    let default = shorts[0];
    let operand = leading_operand
        .cloned()
        .or_else(|| first_operand(default, words).ok().flatten());
    match operand {
        Some(word) => Err(unknown_verb_error(shorts, &word)),
        None => Ok(CommandStyle::Short(default, false)),
    }
}

/// Returns whether any of the words is one of the command's verbs.
fn is_mentioned(short: &ShortCommand, words: &[String]) -> bool {
    words
        .iter()
        .any(|word| short.verbs.contains(&word.as_str()))
}

/// Parses the words as this command, and returns the first one that belongs to no flag.
fn first_operand(short: &ShortCommand, words: &[String]) -> Result<Option<String>, Usage> {
    let options = Options::parse(short.command(), words, false)?;
    Ok(options.stray().first().cloned())
}

fn unknown_verb_error(shorts: &[&ShortCommand], word: &str) -> Usage {
    let word = ottla_cli::secret_text::redact(word);
    let verbs = shorts.iter().flat_map(|short| short.verbs).copied();

    // Users of rpk write `topic consume`.
    let advice = if word == "produce" || word == "consume" {
        format!("use 'ottla {word} TOPIC'")
    } else if let Some(near) = suggest::closest(&word, verbs) {
        format!("did you mean '{near}'?")
    } else {
        let choices = join_names(shorts.iter().map(|short| short.verbs[0]), "or");
        format!("choose {choices}")
    };
    Usage(format!("unknown command '{word}'; {advice}"))
}
