//! Puts text from the other end of a connection into a message.

const MAX_CHARS: usize = 200;

/// Returns the beginning of `text` in quotes and with escapes, so that it can neither forge a log
/// line nor flood the log.
pub(crate) fn quote(text: &str) -> String {
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
