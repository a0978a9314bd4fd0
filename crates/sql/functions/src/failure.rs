//! Per-row evaluation errors.

use ottla_sql_language::{SqlError, Value};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    message: String,
    is_fatal: bool,
    is_too_large: bool,
}

/// A callback that passes evaluation errors to the processing log.
pub type FailureCallback<'a> = &'a mut dyn FnMut(Failure);

pub(crate) type Outcome<T = Value> = Result<T, Failure>;

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            is_fatal: false,
            is_too_large: false,
        }
    }

    pub(crate) fn too_large(message: String) -> Failure {
        Failure {
            is_too_large: true,
            ..Failure::new(message)
        }
    }

    /// Whether a value, or the work for one row, exceeds its limit.
    pub fn is_too_large(&self) -> bool {
        self.is_too_large
    }

    /// Whether the query must stop, because every later result of an aggregate would be wrong.
    pub fn is_fatal(&self) -> bool {
        self.is_fatal
    }

    pub(crate) fn fatal(self) -> Failure {
        Failure {
            is_fatal: true,
            ..self
        }
    }

    pub(crate) fn within(self, what: impl std::fmt::Display) -> Failure {
        Failure {
            message: format!("{what}: {}", self.message),
            ..self
        }
    }

    pub(crate) fn wrong_type() -> Failure {
        Failure::new("A value does not have the type of its column")
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Failure {
        Failure::new(message)
    }
}

impl From<Failure> for SqlError {
    fn from(failure: Failure) -> SqlError {
        SqlError::new(failure.message)
    }
}

/// Returns early with a [`Failure`] that has the formatted message.
macro_rules! fail {
    ($($message:tt)*) => { return Err($crate::failure::Failure::new(format!($($message)*))) };
}
pub(crate) use fail;
