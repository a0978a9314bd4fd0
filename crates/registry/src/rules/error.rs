//! REST API errors, using Confluent's error codes and messages.

use crate::store::version::Version;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError {
    /// The error code: an HTTP status, optionally followed by two more digits, as in 40401.
    pub(crate) code: u16,
    pub(crate) message: String,
}

pub(crate) type Result<T> = std::result::Result<T, ApiError>;

pub(crate) const INVALID_SCHEMA: u16 = 42201;

impl ApiError {
    pub(crate) fn new(code: u16, message: impl Into<String>) -> ApiError {
        ApiError {
            code,
            message: message.into(),
        }
    }

    pub(crate) fn status(&self) -> u16 {
        if self.code >= 1000 {
            self.code / 100
        } else {
            self.code
        }
    }

    pub(crate) fn bad_request(message: String) -> ApiError {
        ApiError::new(400, message)
    }

    pub(crate) fn no_such_path() -> ApiError {
        ApiError::new(404, "HTTP 404 Not Found")
    }

    pub(crate) fn subject_not_found(subject: &str) -> ApiError {
        ApiError::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(crate) fn version_not_found(number: i32) -> ApiError {
        ApiError::new(40402, format!("Version {number} not found."))
    }

    pub(crate) fn schema_not_found() -> ApiError {
        ApiError::new(40403, "Schema not found")
    }

    pub(crate) fn invalid_schema(message: impl Into<String>) -> ApiError {
        ApiError::new(INVALID_SCHEMA, message)
    }

    pub(crate) fn not_permitted(message: impl Into<String>) -> ApiError {
        ApiError::new(42205, message)
    }

    /// The error for an unsupported Confluent feature. Avoids 5xx, which clients would retry.
    pub(crate) fn unsupported(feature: &str) -> ApiError {
        ApiError::not_permitted(format!("This registry does not support {feature}"))
    }

    pub(crate) fn referenced(version: &Version) -> ApiError {
        let key = format!(
            "{{magic=1,keytype=SCHEMA,subject={},version={}}}",
            version.subject, version.number
        );
        ApiError::new(
            42206,
            format!("One or more references exist to the schema {key}."),
        )
    }

    pub(crate) fn invalid_subject(subject: &str) -> ApiError {
        ApiError::new(
            42208,
            format!("The specified subject '{subject}' is not a valid."),
        )
    }

    pub(crate) fn invalid_rule_set(message: String) -> ApiError {
        ApiError::new(42210, message)
    }
}
