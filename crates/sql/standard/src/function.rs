//! Resolved scalar functions and their error type.

use std::fmt;
use std::sync::Arc;

use ottla_sql_language::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The result is undefined, as for division by zero. It becomes NULL with a warning.
    NoValue(String),
    /// Ends the query, as on overflow, where NULL would be wrong. The message suggests a fix.
    Fatal(String),
}

pub(crate) type Outcome<T = Value> = Result<T, Failure>;

type Body = dyn Fn(&[Value]) -> Outcome + Send + Sync;

/// A scalar function. Non-volatile calls with the same name, arguments and type are treated as
/// equal, so anything that the body captures must be reflected in one of those.
#[derive(Clone)]
pub(crate) struct Function {
    pub(crate) name: Arc<str>,
    /// Whether the body runs when an argument is NULL. Otherwise the result is NULL.
    pub(crate) accepts_null: bool,
    pub(crate) is_volatile: bool,
    pub(crate) body: Arc<Body>,
}

impl Function {
    pub(crate) fn new(
        name: impl Into<Arc<str>>,
        body: impl Fn(&[Value]) -> Outcome + Send + Sync + 'static,
    ) -> Function {
        Function {
            name: name.into(),
            accepts_null: false,
            is_volatile: false,
            body: Arc::new(body),
        }
    }

    pub(crate) fn accepting_null(self) -> Function {
        Function {
            accepts_null: true,
            ..self
        }
    }

    pub(crate) fn volatile(self) -> Function {
        Function {
            is_volatile: true,
            ..self
        }
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        self.name == other.name && !self.is_volatile
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
