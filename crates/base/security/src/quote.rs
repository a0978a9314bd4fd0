//! Quotes untrusted strings from a peer for use in messages.

const MAX_CHARS: usize = 200;

/// Truncates, escapes and quotes `text`, so that it can neither forge nor flood log lines.
pub(crate) fn quote(text: &str) -> String {
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
