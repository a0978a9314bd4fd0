//! REST API errors, and helpers that build responses.
//!
//! Source: `ConnectExceptionMapper`, `ErrorMessage`.

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use serde_json::{Value, json};

use crate::herder::HerderError;

pub(super) type Result<T> = std::result::Result<T, RestError>;

#[derive(Debug)]
pub(super) enum RestError {
    Status(StatusCode, String),
    /// The worker with this URL has to handle the request.
    Forward(String),
}

impl RestError {
    pub(super) fn bad_request(message: impl Into<String>) -> RestError {
        RestError::Status(StatusCode::BAD_REQUEST, message.into())
    }

    pub(super) fn not_found(message: impl Into<String>) -> RestError {
        RestError::Status(StatusCode::NOT_FOUND, message.into())
    }

    /// Returns an error whose message is just the HTTP status, like Jersey's.
    pub(super) fn from_status(status: StatusCode) -> RestError {
        RestError::Status(status, format!("HTTP {status}"))
    }
}

impl From<HerderError> for RestError {
    fn from(error: HerderError) -> RestError {
        let status = match &error {
            HerderError::Forward { url, .. } => return RestError::Forward(url.clone()),
            HerderError::NotFound(_) => StatusCode::NOT_FOUND,
            HerderError::AlreadyExists(_) | HerderError::RebalanceNeeded(_) => StatusCode::CONFLICT,
            HerderError::BadRequest(_) => StatusCode::BAD_REQUEST,
            HerderError::Forbidden(_) => StatusCode::FORBIDDEN,
            HerderError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            HerderError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        RestError::Status(status, error.to_string())
    }
}

pub(super) fn empty(status: StatusCode) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status;
    response
}

pub(super) fn json_response(status: StatusCode, body: &Value) -> Response<Bytes> {
    let mut response = empty(status);
    *response.body_mut() = body.to_string().into();
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub(super) fn ok(body: &Value) -> Response<Bytes> {
    json_response(StatusCode::OK, body)
}

pub(super) fn error_response(status: StatusCode, message: &str) -> Response<Bytes> {
    json_response(
        status,
        &json!({"error_code": status.as_u16(), "message": message}),
    )
}

/// Returns the error message in another worker's response, or else its status.
pub(super) fn error_message(response: &Response<Bytes>) -> String {
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    body["message"]
        .as_str()
        .map_or_else(|| format!("HTTP {}", response.status()), str::to_owned)
}
