//! Object store errors.

use ottla_wire::common::errors::escaped_excerpt;
use ottla_wire::common::escape;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store exists, but the object does not.
    NotFound,
    /// A conditional write's precondition failed, possibly because of its own earlier attempt.
    Conflict,
    /// The object has an unexpected size.
    Corrupt,
    /// There are no credentials, or the store refuses them.
    Denied,
    /// The outcome is unknown: a write may have happened.
    Unavailable,
    /// A setting or a key is wrong.
    Invalid,
}

/// The status and error code of a server's error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorResponse {
    pub status: u16,
    /// The error code, such as `NoSuchKey`; may be empty.
    pub code: String,
}

/// A store error, displayed as one line with the object, the cause and a suggested fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{subject}{cause}")]
pub struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) answer: Option<ErrorResponse>,
    subject: String,
    cause: String,
}

impl Error {
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error {
            kind,
            answer: None,
            subject: String::new(),
            cause: message.into(),
        }
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub fn is_not_found(&self) -> bool {
        self.kind == ErrorKind::NotFound
    }

    pub fn answer(&self) -> Option<&ErrorResponse> {
        self.answer.as_ref()
    }

    /// Returns the error message without the object's name.
    pub fn reason(&self) -> &str {
        &self.cause
    }

    /// Returns whether a write may have failed only because it was conditional.
    pub(crate) fn may_reject_condition(&self) -> bool {
        let is_unsupported = self
            .answer()
            .is_some_and(|answer| matches!(answer.status, 400 | 405 | 409 | 501));
        self.kind == ErrorKind::Conflict || (is_unsupported && self.kind != ErrorKind::Denied)
    }

    pub(crate) fn about(self, verb: &str, url: &str) -> Error {
        Error {
            subject: format!("cannot {verb} {}: ", escape::line(url)),
            ..self
        }
    }
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, message)
}

pub(crate) fn unavailable(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, message)
}

pub(crate) fn denied(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Denied, message)
}

pub(crate) fn not_found() -> Error {
    Error::new(ErrorKind::NotFound, "there is no such object")
}

pub(crate) fn conflict() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "another writer changed the object first",
    )
}

pub(crate) fn too_large(max_bytes: u64) -> Error {
    Error::new(
        ErrorKind::Corrupt,
        format!(
            "it has more than the {max_bytes} bytes that were expected; check who else writes there"
        ),
    )
}

/// Returns the start of a server's error message. Later lines may echo the request.
pub(crate) fn first_line(text: &str) -> String {
    escaped_excerpt(text.trim().lines().next().unwrap_or_default())
}
