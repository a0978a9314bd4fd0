//! Reads flags of one letter, such as `-p 3`, `-p3` and `-fn 5`, in the commands that define some.
//!
//! Kafka's tools define none: there `-p` is short for whichever flag begins with that letter.

use clap::Command;

use crate::exit::Usage;

/// Returns the word with its first letter spelt out, and the letters that remain as another word.
/// Returns `None` if the word is not a flag of one letter.
pub(super) fn spelt_out(command: &Command, word: &str) -> Result<Option<(String, Option<String>)>, Usage> {
    let Some(body) = word.strip_prefix('-').filter(|body| !body.starts_with('-')) else { return Ok(None) };
    let Some(letter) = body.chars().next() else { return Ok(None) };
    // `-topic` means `--topic` here too.
    let is_long = command.get_arguments().any(|arg| arg.get_long() == body.split('=').next() && arg.get_long().is_some());
    if is_long || command.get_arguments().all(|arg| arg.get_short().is_none()) {
        return Ok(None);
    }
    let Some(arg) = command.get_arguments().find(|arg| arg.get_short() == Some(letter)) else {
        return Err(Usage(format!("unknown option -{letter}; a name that begins with '-' goes after '--'")));
    };
    let (long, rest) = (arg.get_long().unwrap_or_default(), &body[letter.len_utf8()..]);
    Ok(Some(if rest.is_empty() || rest.starts_with('=') {
        (format!("--{long}{rest}"), None)
    } else if arg.get_action().takes_values() {
        (format!("--{long}={rest}"), None)
    } else if rest.starts_with(|next: char| next.is_ascii_alphabetic()) {
        (format!("--{long}"), Some(format!("-{rest}")))
    } else {
        return Err(Usage(format!("-{letter} takes no value; a name that begins with '-' goes after '--'")));
    }))
}
