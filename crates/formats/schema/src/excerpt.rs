//! Truncates untrusted text for error messages.

use ottla_wire::common::escape;

pub(crate) fn excerpt(text: &str) -> String {
    excerpt_with_limit(text, 300)
}

/// Returns the first characters of a string on one line, safe to print to a terminal.
pub fn excerpt_with_limit(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", escape::line(&text[..end])),
        None => escape::line(text).into_owned(),
    }
}
