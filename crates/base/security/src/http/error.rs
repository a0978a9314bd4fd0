//! The errors of the HTTP client.

use std::io;
use std::time::Duration;

/// The message is a clause that can follow `URL: `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct HttpError {
    pub kind: HttpErrorKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpErrorKind {
    /// The URL is not an absolute `http` or `https` URL. Nothing was sent.
    InvalidUrl,
    /// There is no connection. Nothing was sent.
    Unreachable,
    /// The proxy refuses, or its settings are wrong. Nothing was sent.
    Proxy,
    /// One side has refused the other's certificate or version of TLS.
    Tls,
    /// The response is late. The server may have carried out the request.
    TimedOut,
    /// The connection has ended early. The server may have carried out the request.
    Lost,
    /// The response is not HTTP, or exceeds its limit.
    InvalidResponse,
}

impl HttpErrorKind {
    /// Returns whether the same request may succeed later.
    pub fn may_pass(self) -> bool {
        matches!(self, HttpErrorKind::Unreachable | HttpErrorKind::TimedOut | HttpErrorKind::Lost)
    }

    pub(super) fn with_message(self, message: impl Into<String>) -> HttpError {
        HttpError { kind: self, message: message.into() }
    }

    pub(super) fn timeout_error(self, what: &str, limit: Duration) -> HttpError {
        self.with_message(format!("no {what} within {} ms", limit.as_millis()))
    }

    pub(super) fn of(self, error: &io::Error) -> HttpError {
        let text = error.to_string();
        if text.starts_with("failed to lookup address") {
            return self.with_message("the host name cannot be resolved");
        }
        self.with_message(text.split(" (os error").next().unwrap_or_default().to_lowercase())
    }
}
