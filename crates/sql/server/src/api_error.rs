//! ksqlDB-compatible API errors and JSON responses.

use std::fmt::Display;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use ottla_service::caller::Denied;
use ottla_sql_language::{Span, SqlError, mask_secrets};
use serde_json::{Value, json};

pub(crate) const BAD_REQUEST: u32 = 40000;
pub(crate) const BAD_STATEMENT: u32 = 40001;
pub(crate) const WRONG_ROUTE: u32 = 40002;
pub(crate) const TOO_MANY_PUSH_QUERIES: u32 = 40003;
pub(crate) const FORBIDDEN: u32 = 40300;
/// ksqlDB's `ERROR_CODE_FORBIDDEN_KAFKA_ACCESS`.
const ACL_DENIED: u32 = 40301;
pub(crate) const NOT_FOUND: u32 = 40400;
pub(crate) const ASSERTION_FAILED: u32 = 41700;
pub(crate) const TOO_MANY_REQUESTS: u32 = 42900;
pub(crate) const SERVER_ERROR: u32 = 50000;
pub(crate) const CATCH_UP_TIMEOUT: u32 = 50301;
pub(crate) const NOT_READY: u32 = 50302;
pub(crate) const SHUTTING_DOWN: u32 = 50303;

pub(crate) type Result<T> = std::result::Result<T, ApiError>;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ApiError {
    /// The HTTP status followed by two more digits.
    pub(crate) code: u32,
    pub(crate) message: String,
    /// The failed statement, with secrets masked.
    statement: Option<String>,
    pub(crate) place: Option<Span>,
    /// The results of the request's earlier statements.
    pub(crate) entities: Vec<Value>,
}

impl ApiError {
    pub(crate) fn new(code: u32, message: impl Display) -> ApiError {
        ApiError {
            code,
            message: message.to_string(),
            statement: None,
            place: None,
            entities: Vec::new(),
        }
    }

    pub(crate) fn from_status(status: StatusCode, message: impl Display) -> ApiError {
        ApiError::new(u32::from(status.as_u16()) * 100, message)
    }

    /// Attaches the statement that the error's span refers to.
    pub(crate) fn about(mut self, text: &str) -> ApiError {
        let masked = mask_secrets(text);
        // Masking shifts positions, which invalidates the span.
        self.place = self.place.filter(|_| masked == text);
        self.statement.get_or_insert(masked);
        self
    }

    pub(crate) fn to_json(&self) -> Value {
        let ApiError {
            code,
            message,
            statement,
            place,
            entities,
        } = self;
        let Some(statement) = statement else {
            return json!({ "@type": "generic_error", "error_code": code, "message": message });
        };

        let mut error = json!({
            "@type": "statement_error",
            "error_code": code,
            "message": message,
            "statementText": statement,
            "entities": entities,
        });
        if let Some(Span {
            start,
            end,
            line,
            column,
        }) = place
        {
            error["place"] = json!({ "start": start, "end": end, "line": line, "column": column });
        }

        error
    }

    pub(crate) fn into_response(self) -> Response<Bytes> {
        let mut response = json_response(&self.to_json());
        let status = u16::try_from(self.code / 100)
            .ok()
            .and_then(|status| StatusCode::from_u16(status).ok());
        *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        response
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> ApiError {
        ApiError::new(ACL_DENIED, format!("{denied}."))
    }
}

impl From<SqlError> for ApiError {
    fn from(SqlError { message, place }: SqlError) -> ApiError {
        ApiError {
            place,
            ..ApiError::new(BAD_STATEMENT, message)
        }
    }
}

pub(crate) fn response(content_type: &'static str, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn json_response(body: &Value) -> Response<Bytes> {
    response("application/json", body.to_string())
}

/// Runs `work` on the blocking thread pool, for engine calls that do broker or registry I/O.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|_| Err(ApiError::new(SERVER_ERROR, "Internal Server Error")))
}

/// A retriable pull query error.
pub(crate) fn unavailable(cause: impl Display) -> ApiError {
    ApiError::new(
        NOT_READY,
        format!("Unable to execute pull query: {cause}. Try again in a moment."),
    )
}
