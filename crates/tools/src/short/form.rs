//! Decides whether a command line is a short command or one of Kafka's tools, because `topics`,
//! `groups`, `configs` and `acls` are both.
//!
//! Invariant: a line with one of the tool's actions, such as `--list`, is the tool's, whatever other
//! words it has. The tool does nothing without an action, so no line that worked changes its meaning.

use super::definition::Short;
use crate::args::{Options, listed};
use crate::exit::Usage;
use crate::{Tool, suggest};

pub(super) enum Form {
    /// The command, and whether the first operand is its verb.
    Short(&'static Short, bool),
    Kafkas,
}

/// Returns the form of the words after a noun. `tool` is the tool with the same name as the noun,
/// and `shorts` are its verbs.
pub(super) fn of(tool: &Tool, shorts: &[&'static Short], words: &[String], compat: bool) -> Result<Form, Usage> {
    let command = (tool.command)();
    let actions = command.get_arguments().filter(|arg| arg.get_help_heading() == Some("Actions")).map(|arg| arg.get_id().as_str());
    let as_kafkas = Options::parse(command.clone(), words, compat);
    if as_kafkas.as_ref().is_ok_and(|options| actions.chain(["version"]).any(|flag| options.has(flag))) {
        return Ok(Form::Kafkas);
    }
    // Flags may stand before the verb, and only the verb's definition says which take a value.
    let mut first_operand = words.first().filter(|word| !word.starts_with('-')).cloned();
    let mut mistaken = None;
    for &short in shorts.iter().filter(|short| words.iter().any(|word| short.verbs.contains(&word.as_str()))) {
        match Options::parse(short.command(), words, false).map(|options| options.stray().first().cloned()) {
            Ok(Some(verb)) if short.verbs.contains(&verb.as_str()) => return Ok(Form::Short(short, true)),
            Ok(_) => {}
            // The command reports the mistake when it parses the words itself.
            Err(_) if first_operand.as_ref().is_none_or(|verb| short.verbs.contains(&verb.as_str())) => mistaken = mistaken.or(Some(short)),
            Err(_) => {}
        }
    }
    let has_action = words.iter().any(|word| shorts.iter().any(|short| short.action.is_some() && word.strip_prefix("--") == short.action));
    if let Some(short) = mistaken.filter(|_| !has_action || first_operand.is_some()) {
        return Ok(Form::Short(short, true));
    }
    if compat || has_action || as_kafkas.is_ok_and(|options| options.has("help")) {
        return Ok(Form::Kafkas);
    }
    let default = shorts[0];
    if first_operand.is_none() {
        first_operand = Options::parse(default.command(), words, false).ok().and_then(|options| options.stray().first().cloned());
    }
    let Some(word) = first_operand else { return Ok(Form::Short(default, false)) };
    let word = crate::secret_text::hide(&word);
    Err(Usage(match suggest::closest(&word, shorts.iter().flat_map(|short| short.verbs).copied()) {
        Some(near) => format!("unknown command '{word}'; did you mean '{near}'?"),
        None => format!("unknown command '{word}'; choose {}", listed(shorts.iter().map(|short| short.verbs[0]), "or")),
    }))
}
