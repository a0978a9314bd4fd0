//! The herder's errors, each with its HTTP status.
//!
//! Source: `ConnectExceptionMapper`, `HerderRequestHandler`.

use ottla_connect_api::{ConnectError, ErrorKind};

pub(super) type Result<T, E = HerderError> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HerderError {
    /// 404.
    #[error("{0}")]
    NotFound(String),
    /// 409.
    #[error("{0}")]
    AlreadyExists(String),
    /// 400.
    #[error("{0}")]
    BadRequest(String),
    /// 403.
    #[error("{0}")]
    Forbidden(String),
    /// The leader, or the worker that runs the connector or task, has to handle the request. It is
    /// forwarded to `url`, or answered with 409 if it has been forwarded too often.
    #[error("{reason}")]
    Forward { url: String, reason: &'static str },
    /// 409. The same request may succeed in a moment.
    #[error("{0}")]
    RebalanceNeeded(String),
    /// 503.
    #[error("{0}")]
    Unavailable(String),
    /// 500.
    #[error("{0}")]
    Failed(String),
}

impl HerderError {
    /// Java has two messages for a missing connector. Most write requests use this one.
    pub(super) fn unknown_connector(name: &str) -> HerderError {
        HerderError::NotFound(format!("Unknown connector: {name}"))
    }

    pub(super) fn connector_not_found(name: &str) -> HerderError {
        HerderError::NotFound(format!("Connector {name} not found"))
    }

    /// Converts an error that may be caused by the user's input.
    pub(super) fn from_request_error(error: ConnectError) -> HerderError {
        match error.kind() {
            ErrorKind::Config => HerderError::BadRequest(error.to_string()),
            _ => error.into(),
        }
    }
}

impl From<ConnectError> for HerderError {
    fn from(error: ConnectError) -> HerderError {
        HerderError::Failed(error.to_string())
    }
}
