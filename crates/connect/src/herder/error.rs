//! Why a herder refuses a request. Each kind has its HTTP status.
//!
//! Source: `ConnectExceptionMapper`, `HerderRequestHandler`.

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
