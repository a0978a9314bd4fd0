//! Shortens a stranger's text for an error.

use ottla_wire::common::inert;

/// Returns the start of a name or a value.
pub(crate) fn excerpt(text: &str) -> String {
    excerpt_of(text, 300)
}

/// Returns the first characters of a text, as one line that a terminal only shows.
pub fn excerpt_of(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", inert::line(&text[..end])),
        None => inert::line(text).into_owned(),
    }
}
