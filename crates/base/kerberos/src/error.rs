//! The Kerberos error type.

use std::time::Duration;

use ottla_wire::common::escape;

/// Error messages contain peer-supplied names, so they are truncated to prevent log flooding.
const MAX_CHARS: usize = 1000;

/// A one-line error with the cause and a suggested fix. Contains no keys; peer input is escaped.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    pub(crate) kind: Kind,
}

/// The error category, which determines how the caller can recover.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    /// A transient failure, which a retry may resolve.
    Transient,
    /// The password or key is wrong. Each retry counts towards an account lockout.
    WrongSecret,
    /// The KDC no longer accepts the ticket-granting ticket, so a new login may help.
    StaleTicket,
    /// The service may be known under another name or in another realm.
    UnknownService,
    Other,
}

impl Error {
    pub(crate) fn new(message: impl AsRef<str>) -> Error {
        Error::with_kind(Kind::Other, message.as_ref())
    }

    pub(crate) fn with_kind(kind: Kind, message: &str) -> Error {
        let message = match message.char_indices().nth(MAX_CHARS) {
            Some((end, _)) => format!("{}...", escape::line(&message[..end])),
            None => escape::line(message).into_owned(),
        };
        Error { message, kind }
    }

    /// Returns whether the error is transient, such as a KDC timeout.
    pub fn is_retriable(&self) -> bool {
        self.kind == Kind::Transient
    }
}

/// Formats Unix seconds as a date for error messages.
pub(crate) fn date(secs: i64) -> String {
    let date = u64::try_from(secs)
        .ok()
        .and_then(|secs| der::DateTime::from_unix_duration(Duration::from_secs(secs)).ok());
    date.map_or_else(|| format!("second {secs}"), |date| date.to_string())
}

/// Returns the error for a peer whose clock is `ahead_secs` ahead of ours.
pub(crate) fn clock_skew(peer: &str, ahead_secs: i64) -> Error {
    let secs = ahead_secs.abs();
    let direction = if ahead_secs < 0 { "behind" } else { "ahead of" };
    Error::new(format!(
        "clock skew too great: the clock of {peer} is {secs} seconds {direction} this machine's; \
         set both clocks by NTP"
    ))
}

pub(crate) fn format_first_items(items: &[String]) -> String {
    match items.split_at_checked(5) {
        _ if items.is_empty() => "nothing".to_owned(),
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => items.join(", "),
    }
}

#[cfg(test)]
#[track_caller]
pub(crate) fn assert_contains(text: impl ToString, part: &str) {
    assert!(
        text.to_string().contains(part),
        "{:?} lacks {part:?}",
        text.to_string()
    );
}
