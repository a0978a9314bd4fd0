//! Wraps the examples at the end of the help text, so that they can be pasted into a shell.
//!
//! Indented lines are commands, and wrap with a trailing backslash so that a pasted `--delete`
//! cannot lose its `--dry-run`. An option stays on the same line as its value. Lines under
//! `Commands:` are name and description pairs.

use crate::output::wrap_words;

/// Wraps the text to `width` columns, without splitting words.
pub fn wrap_examples(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    let mut is_in_list = false;
    for line in text.replace("\\\n", "").lines() {
        if !line.starts_with("  ") {
            is_in_list = line == "Commands:";
            lines.extend(wrap_words(line, width));
        } else if is_in_list {
            lines.push(wrap_description(line, width));
        } else {
            lines.push(wrap_command(line, width));
        }
    }
    lines.join("\n")
}

/// Wraps the description after a name within its column, or below the name if that is too narrow.
fn wrap_description(line: &str, width: usize) -> String {
    let description = line
        .trim_start()
        .split_once("  ")
        .map_or("", |(_, rest)| rest.trim_start());
    let name = &line[..line.len() - description.len()];
    let (first, indent) = if width >= name.len() + 30 {
        (name.to_owned(), name.len())
    } else {
        (format!("{}\n    ", name.trim_end()), 4)
    };
    first
        + &wrap_words(description, width.saturating_sub(indent)).join(&format!("\n{:indent$}", ""))
}

/// Indents a command and wraps it with backslash continuations.
pub fn wrap_command(line: &str, width: usize) -> String {
    // With the space before the first part, this makes an indent of two.
    let mut lines = vec![" ".to_owned()];
    let parts = split_at_breaks(line, width.saturating_sub("       \\".len()));
    for (at, part) in parts.iter().enumerate() {
        let continuation_len = if at + 1 < parts.len() { " \\".len() } else { 0 };
        match lines
            .last_mut()
            .filter(|last| at == 0 || last.len() + 1 + part.len() + continuation_len <= width)
        {
            Some(last) => last.extend([" ", part]),
            None => lines.push(format!("      {part}")),
        }
    }
    lines.join(" \\\n")
}

/// Splits a command at its allowed line breaks: before each option, and between words where a piece
/// would exceed `longest`. Quoted text is never split.
fn split_at_breaks(line: &str, longest: usize) -> Vec<String> {
    let mut quote = None;
    let words = line.split(|character: char| {
        match character {
            _ if quote == Some(character) => quote = None,
            '\'' | '"' if quote.is_none() => quote = Some(character),
            _ => {}
        }
        character == ' ' && quote.is_none()
    });

    let mut parts: Vec<String> = Vec::new();
    for word in words.filter(|word| !word.is_empty()) {
        match parts.last_mut().filter(|last| {
            !word.trim_start_matches(['[', '(']).starts_with("--")
                && last.len() + 1 + word.len() <= longest
        }) {
            Some(last) => last.extend([" ", word]),
            None => parts.push(word.to_owned()),
        }
    }

    parts
}
