//! Quotes untrusted strings from a peer for use in messages.

use ottla_wire::common::errors::excerpt;

/// Truncates, escapes and quotes `text`, so that it can neither forge nor flood log lines.
pub(crate) fn quote(text: &str) -> String {
    format!("{:?}", excerpt(text))
}
