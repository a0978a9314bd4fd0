//! The errors of the HTTP client.

use std::io;
use std::time::Duration;

/// An HTTP client error. Its message is meant to be appended to `URL: `.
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
    /// The connection could not be established. Nothing was sent.
    Unreachable,
    /// The proxy rejected the connection or is misconfigured. Nothing was sent.
    Proxy,
    /// The TLS handshake failed because of a certificate or protocol version.
    Tls,
    /// The response timed out. The server may have processed the request.
    TimedOut,
    /// The connection closed prematurely. The server may have processed the request.
    Lost,
    /// The response is not valid HTTP or exceeds the size limit.
    InvalidResponse,
}

impl HttpErrorKind {
    /// Returns whether the error is retriable.
    pub fn may_pass(self) -> bool {
        matches!(
            self,
            HttpErrorKind::Unreachable | HttpErrorKind::TimedOut | HttpErrorKind::Lost
        )
    }

    /// Returns whether the server may have processed the request.
    pub fn may_have_arrived(self) -> bool {
        matches!(
            self,
            HttpErrorKind::TimedOut | HttpErrorKind::Lost | HttpErrorKind::InvalidResponse
        )
    }

    pub(super) fn with_message(self, message: impl Into<String>) -> HttpError {
        HttpError {
            kind: self,
            message: message.into(),
        }
    }

    pub(super) fn timeout_error(self, what: &str, limit: Duration) -> HttpError {
        self.with_message(format!("no {what} within {} ms", limit.as_millis()))
    }

    pub(super) fn of(self, error: &io::Error) -> HttpError {
        let text = error.to_string();
        if text.starts_with("failed to lookup address") {
            return self.with_message("the host name cannot be resolved");
        }
        self.with_message(
            text.split(" (os error")
                .next()
                .unwrap_or_default()
                .to_lowercase(),
        )
    }
}
