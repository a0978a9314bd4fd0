//! An error that will be put into a response. Source: Kafka's `ApiError`.

use ottla_log::metadata::schema::InvalidConfig;
use ottla_wire::protocol::error_code::ErrorCode;

/// An error code with an optional message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    /// Appends a suggested fix to the message.
    pub(super) fn with_advice(self, advice: &str) -> ApiError {
        ApiError::new(
            self.code,
            format!("{} {advice}", self.message.unwrap_or_default()),
        )
    }

    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError {
            code,
            message: Some(message.into()),
        }
    }

    /// Returns the error with the code's default message.
    pub fn generic(code: ErrorCode) -> ApiError {
        ApiError {
            code,
            message: Some(code.message().to_owned()),
        }
    }

    /// Returns the code without a message.
    pub fn bare(code: ErrorCode) -> ApiError {
        ApiError {
            code,
            message: None,
        }
    }

    /// Returns the error for a request that would need more records than one batch may contain.
    pub(super) fn too_large() -> ApiError {
        ApiError::new(
            ErrorCode::PolicyViolation,
            "Unable to perform excessively large batch operation.",
        )
    }

    /// Returns the value for success.
    pub fn none() -> ApiError {
        ApiError::bare(ErrorCode::None)
    }
}

impl From<InvalidConfig> for ApiError {
    fn from(error: InvalidConfig) -> ApiError {
        ApiError::new(error.code, error.message)
    }
}

pub(super) fn to_api_error<T>(result: Result<T, ApiError>) -> ApiError {
    result.err().unwrap_or_else(ApiError::none)
}
