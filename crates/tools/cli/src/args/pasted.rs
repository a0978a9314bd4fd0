//! Normalizes typographic dashes, spaces and quotes in arguments pasted from web pages or
//! documents: `—-list`, `–list`, `“test”`. Free-form text, such as a record key, is left unchanged.

use clap::{Arg, Command};

/// Returns whether `letter` is an ASCII hyphen or a typographic dash.
fn is_dash(letter: char) -> bool {
    matches!(
        letter,
        '-' | '\u{ad}' | '\u{2010}'
            ..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}'
    )
}

/// Returns whether `letter` is invisible, or a Unicode space that shells do not split on.
fn is_hidden_blank(letter: char) -> bool {
    matches!(
        letter,
        '\u{a0}' | '\u{2007}' | '\u{202f}' | '\u{200b}' | '\u{2060}' | '\u{feff}'
    )
}

const QUOTES: [(char, char); 8] = [
    ('“', '”'),
    ('”', '”'),
    ('„', '“'),
    ('„', '”'),
    ('‘', '’'),
    ('’', '’'),
    ('‚', '‘'),
    ('«', '»'),
];

/// A flag's value, and any text that followed it after an invisible or non-breaking space.
pub(super) struct Value {
    pub(super) text: String,
    pub(super) rest: Option<String>,
}

/// Normalizes a flag with typographic dashes or spaces: `–topic=t` becomes `--topic=t`. Text after
/// an invisible or non-breaking space is returned separately.
pub(super) fn normalize_flag(word: &str) -> Option<(String, Option<String>)> {
    let word = word.trim_matches(is_hidden_blank);
    let body = word.trim_start_matches(is_dash);
    if body.len() == word.len() || !body.starts_with(|letter: char| letter.is_ascii_alphabetic()) {
        return None;
    }

    let name_end = body
        .find(|letter: char| letter == '=' || is_hidden_blank(letter))
        .unwrap_or(body.len());
    let (name, after) = body.split_at(name_end);
    let name: String = name
        .chars()
        .map(|letter| if is_dash(letter) { '-' } else { letter })
        .collect();

    // A single leading dash is equivalent to `--`.
    match after.chars().next() {
        Some('=') | None => Some((format!("--{name}{after}"), None)),
        Some(_) => Some((
            format!("--{name}"),
            Some(after.trim_start_matches(is_hidden_blank).to_owned()),
        )),
    }
}

/// Returns whether an argument takes free-form text, which may contain any character.
pub(super) fn is_free_text(arg: &Arg) -> bool {
    let kind = arg.get_value_names().and_then(|names| names.first());
    kind.is_some_and(|kind| {
        matches!(
            kind.as_str(),
            "KEY" | "NAME:VALUE" | "NAME:REGEX" | "NAME=VALUE" | "REGEX" | "PATTERN" | "TEMPLATE"
        )
    })
}

/// Strips typographic quotes and a doubled `=` from a pasted value. `attached` is set if the value
/// followed its flag after a `=`.
pub(super) fn normalize_value(command: &Command, arg: &Arg, text: String, attached: bool) -> Value {
    let is_key = arg
        .get_value_names()
        .is_some_and(|names| names.iter().any(|name| name == "KEY"));

    let mut value = Value { text, rest: None };
    if !is_free_text(arg) {
        // With non-breaking spaces, the shell passes `localhost:9092 --topic t` as one argument.
        let next_flag = value.text.char_indices().find(|&(at, letter)| {
            is_hidden_blank(letter) && begins_with_flag(command, &value.text[at..])
        });
        if let Some((at, _)) = next_flag {
            value.rest = Some(
                value.text[at..]
                    .trim_start_matches(is_hidden_blank)
                    .to_owned(),
            );
            value.text.truncate(at);
        }

        let mut text = value.text.trim_matches(is_hidden_blank);
        if attached {
            text = text.trim_start_matches('=');
        }
        value.text = text.to_owned();
    }

    let inner = QUOTES
        .iter()
        .find_map(|&(open, close)| value.text.strip_prefix(open)?.strip_suffix(close));
    if let Some(inner) = inner.filter(|_| !is_key) {
        value.text = inner.to_owned();
    }

    value
}

fn begins_with_flag(command: &Command, text: &str) -> bool {
    let Some((word, _)) = normalize_flag(text) else {
        return false;
    };
    let name = word
        .trim_start_matches('-')
        .split('=')
        .next()
        .unwrap_or_default();
    command
        .get_arguments()
        .any(|arg| arg.get_long() == Some(name))
}
