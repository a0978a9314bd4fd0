//! Function definitions: name, description, overloads and implementation.

use std::sync::Arc;

use ottla_sql_language::{SqlResult, SqlType, Value};

use crate::arguments::Arguments;
use crate::context::{Code, Context};
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;
use crate::signature::Signature;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    Scalar,
    Aggregate,
    Table,
}

/// A function with all its overloads, as `DESCRIBE FUNCTION` shows it.
#[derive(Clone, Copy)]
pub struct Function {
    /// The function name, in upper case.
    pub name: &'static str,
    pub kind: FunctionKind,
    /// The category in `SHOW FUNCTIONS`, such as `STRING`, `MATHEMATICAL` or `DATE / TIME`.
    pub category: &'static str,
    pub description: &'static str,
    pub(crate) overloads: &'static [&'static str],
    pub(crate) body: Body,
    /// Whether the body runs when an argument is NULL. Otherwise the result is NULL.
    pub(crate) accepts_null: bool,
    /// The name in ksqlDB's messages, if it is not in lower case.
    spelling: Option<&'static str>,
}

/// One overload.
#[non_exhaustive]
pub struct Variant {
    pub parameters: Vec<Parameter>,
    pub return_type: String,
}

#[non_exhaustive]
pub struct Parameter {
    pub name: String,
    pub type_name: String,
    pub is_variadic: bool,
}

pub(crate) type ScalarClosure = Box<dyn Fn(Arguments) -> Outcome + Send + Sync>;

#[derive(Clone, Copy)]
pub(crate) enum Body {
    Plain(fn(Arguments) -> Outcome),
    /// Builds the code for one call site from its argument types, so that it can keep a cache.
    Prepared(fn(&[Option<SqlType>]) -> ScalarClosure),
    /// A higher-order function. Receives the value arguments and the lambda bodies separately.
    Lambda(fn(Arguments, &[Code], &mut Context) -> Outcome),
    Table(fn(Arguments) -> Outcome<Vec<Value>>),
    Aggregate(fn(&AggregateSetup) -> SqlResult<AggregateImpl>),
}

/// The compile-time arguments of an aggregate call.
pub(crate) struct AggregateSetup<'a> {
    /// The type of the first argument.
    pub(crate) input: &'a SqlType,
    /// The types of the remaining per-row arguments.
    pub(crate) others: &'a [SqlType],
    pub(crate) literals: Arguments<'a>,
    pub(crate) settings: &'a Settings,
}

#[derive(Clone)]
pub(crate) struct AggregateImpl {
    pub(crate) state_type: SqlType,
    pub(crate) result_type: SqlType,
    pub(crate) fold: Arc<dyn Fold>,
}

impl AggregateImpl {
    pub(crate) fn new(
        state_type: SqlType,
        result_type: SqlType,
        fold: impl Fold + 'static,
    ) -> SqlResult<AggregateImpl> {
        Ok(AggregateImpl {
            state_type,
            result_type,
            fold: Arc::new(fold),
        })
    }
}

/// An aggregate function's implementation. A failed update must leave the state unchanged.
pub(crate) trait Fold: Send + Sync {
    fn init(&self) -> Value;

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()>;

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()>;

    fn can_undo(&self) -> bool {
        false
    }

    fn undo(&self, _state: &mut Value, _arguments: Arguments) -> Outcome<()> {
        Err(Failure::new("The function cannot be applied to a table").fatal())
    }

    fn result(&self, state: &Value) -> Value {
        state.clone()
    }
}

impl Function {
    pub(crate) const fn new(
        category: &'static str,
        name: &'static str,
        overloads: &'static [&'static str],
        description: &'static str,
        body: Body,
    ) -> Function {
        let kind = match body {
            Body::Table(_) => FunctionKind::Table,
            Body::Aggregate(_) => FunctionKind::Aggregate,
            _ => FunctionKind::Scalar,
        };
        Function {
            name,
            kind,
            category,
            description,
            overloads,
            body,
            accepts_null: false,
            spelling: None,
        }
    }

    pub(crate) const fn accepting_null(self) -> Function {
        Function {
            accepts_null: true,
            ..self
        }
    }

    pub(crate) const fn with_spelling(self, spelling: &'static str) -> Function {
        Function {
            spelling: Some(spelling),
            ..self
        }
    }

    pub(crate) const fn in_upper_case(self) -> Function {
        self.with_spelling(self.name)
    }

    pub(crate) fn spelling(&self) -> String {
        self.spelling
            .map_or_else(|| self.name.to_ascii_lowercase(), str::to_owned)
    }

    pub(crate) fn signatures(&self) -> Vec<Signature> {
        Signature::parse_all(self.overloads).unwrap_or_default()
    }

    pub fn variants(&self) -> Vec<Variant> {
        let variant = |signature: Signature| Variant {
            return_type: signature.result.to_string(),
            parameters: (signature.formals.into_iter())
                .map(|formal| Parameter {
                    type_name: formal.declared.to_string(),
                    name: formal.name,
                    is_variadic: formal.is_variadic,
                })
                .collect(),
        };
        self.signatures().into_iter().map(variant).collect()
    }
}

/// Lists functions of one category. Each has a name, overloads, a description, a body and options.
macro_rules! functions {
    ($category:literal: $(
        $name:literal $overloads:tt $description:literal
        $kind:ident($body:expr) $(.$option:ident($($argument:expr)?))*;
    )*) => {
        &[$(
            $crate::function::Function::new(
                $category,
                $name,
                &$overloads,
                $description,
                $crate::function::Body::$kind($body),
            )
            $(.$option($($argument)?))*
        ),*]
    };
}
pub(crate) use functions;
