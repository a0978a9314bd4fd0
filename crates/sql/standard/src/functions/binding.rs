//! Type-checks a call's arguments against the function's parameters.

use std::collections::HashMap;

use ottla_sql_language::{SqlError, SqlResult, Value};
use parking_lot::Mutex;

use super::Context;
use crate::expression::Expr;
use crate::function::{Failure, Outcome};
use crate::operators::constants::{constant_text, parse_if_numeric};
use crate::operators::interval::Interval;
use crate::operators::values::{excerpt, text};
use crate::operators::{cast_to, coerce, to_integer, to_timestamp};
use crate::types::Type;

/// A function's names, and the binder for its calls.
pub(super) type Definition = (&'static [&'static str], fn(Call) -> SqlResult<Expr>);

pub(super) struct Call<'a> {
    /// The function name as written in the query.
    pub(super) name: &'a str,
    /// The canonical name, so that calls through aliases compare equal.
    pub(super) identity: &'a str,
    pub(super) arguments: Vec<Expr>,
    pub(super) context: &'a Context<'a>,
}

/// The kind of value that a parameter accepts, besides NULL.
#[derive(Clone, Copy)]
pub(super) enum Param {
    Any,
    Text,
    /// Passed to the function as INT or BIGINT.
    Integer,
    Number,
    /// A date or timestamp, possibly as a string. Passed to the function as TIMESTAMP.
    Timestamp,
    /// An interval, possibly as a string.
    Span,
    List,
}

impl<'a> Call<'a> {
    pub(super) fn takes(self, parameters: &[Param]) -> SqlResult<Call<'a>> {
        self.takes_at_least(parameters.len(), parameters)
    }

    /// Coerces the arguments to `parameters`, of which the first `required` are mandatory.
    pub(super) fn takes_at_least(
        mut self,
        required: usize,
        parameters: &[Param],
    ) -> SqlResult<Call<'a>> {
        let most = parameters.len();
        let given = self.arguments.len();
        if !(required..=most).contains(&given) {
            let count = if required == most {
                most.to_string()
            } else {
                format!("{required} to {most}")
            };
            return Err(self.refusal(&format!(
                "takes {count} argument{}, not {given}",
                if count == "1" { "" } else { "s" }
            )));
        }

        let arguments = std::mem::take(&mut self.arguments)
            .into_iter()
            .zip(parameters)
            .enumerate();
        self.arguments = arguments
            .map(|(position, (argument, takes))| self.converted(position, argument, *takes))
            .collect::<SqlResult<_>>()?;
        Ok(self)
    }

    pub(super) fn require_min_args(self, required: usize) -> SqlResult<Call<'a>> {
        match self.arguments.len() {
            given if given < required => {
                Err(self.refusal(&format!("takes {required} or more arguments, not {given}")))
            }
            _ => Ok(self),
        }
    }

    /// Converts the argument at the 0-based `position` to what the parameter `takes`.
    fn converted(&self, position: usize, argument: Expr, takes: Param) -> SqlResult<Expr> {
        let argument = if matches!(takes, Param::Integer | Param::Number) {
            parse_if_numeric(argument)
        } else {
            argument
        };
        let ty = &argument.ty;
        let is_null = argument.ty == Type::Null;

        let wanted = match takes {
            Param::Any => return Ok(argument),
            Param::Timestamp => return to_timestamp(argument, self.name),
            Param::Text if is_null || ty.is_text() => return Ok(argument),
            Param::Integer if is_null || ty.is_integer() => return Ok(argument),
            Param::Integer if matches!(ty, Type::Decimal { scale: 0, .. }) => {
                return to_integer(argument, &Type::BigInt);
            }
            Param::Number if is_null || ty.is_number() => return Ok(argument),
            Param::Span if constant_text(&argument).is_some() => {
                return constant_interval(argument);
            }
            Param::Span if is_null || *ty == Type::Interval || ty.is_text() => {
                return cast_to(argument, &Type::Interval);
            }
            Param::List if is_null => return coerce(argument, &Type::array(Type::Null)),
            Param::List if matches!(ty, Type::Array(_)) => return Ok(argument),
            Param::Text => "a STRING",
            Param::Integer => "an integer",
            Param::Number => "a number",
            Param::Span => "an INTERVAL",
            Param::List => "an ARRAY",
        };

        let converter = if *ty == Type::Bytes {
            "FROM_BYTES(…, 'utf8')"
        } else {
            "CAST"
        };
        Err(SqlError::new(format!(
            "Argument {} of {} must be {wanted}, not {ty}. Convert it with {converter}.",
            position + 1,
            self.name
        )))
    }

    pub(super) fn refusal(&self, problem: &str) -> SqlError {
        SqlError::new(format!(
            "{} {problem}. See the manual's page \"Functions in ad-hoc queries\".",
            self.name
        ))
    }

    /// Returns an argument's type, or the NULL type if the argument was omitted.
    pub(super) fn ty(&self, position: usize) -> &Type {
        self.arguments
            .get(position)
            .map_or(&Type::Null, |argument| &argument.ty)
    }

    /// Returns an argument that must be a string constant, such as a time unit.
    pub(super) fn constant(&self, position: usize, what: &str) -> SqlResult<&str> {
        let constant = self.arguments.get(position).and_then(constant_text);
        constant.ok_or_else(|| {
            self.refusal(&format!(
                "needs {what} in quotes as argument {}",
                position + 1
            ))
        })
    }

    /// Parses a time unit argument into an interval.
    pub(super) fn unit(&self, position: usize) -> SqlResult<Interval> {
        let name = self.constant(position, "a unit such as 'day'")?;
        Interval::unit(name)
            .ok_or_else(|| self.refusal(&format!("does not know the unit {}", excerpt(name))))
    }

    /// Returns the arguments after [`Call::takes`] has checked their number.
    pub(super) fn into_arguments<const N: usize>(self) -> [Expr; N] {
        let mut arguments = self.arguments.into_iter();
        std::array::from_fn(|_| {
            arguments
                .next()
                .unwrap_or_else(|| Expr::constant(Value::Null, Type::Null))
        })
    }

    /// Builds a strict call: NULL if any argument is NULL.
    pub(super) fn build(
        self,
        ty: Type,
        body: impl Fn(&[Value]) -> Outcome + Send + Sync + 'static,
    ) -> SqlResult<Expr> {
        Ok(Expr::strict_call(self.identity, ty, self.arguments, body))
    }
}

fn constant_interval(spelled: Expr) -> SqlResult<Expr> {
    let text = constant_text(&spelled).unwrap_or("");
    let unreadable = || {
        SqlError::new(format!(
            "Cannot read {} as INTERVAL. Write it like '1 day 2 hours'.",
            excerpt(text)
        ))
    };
    Ok(Expr::constant(
        Interval::parse(text).ok_or_else(unreadable)?,
        Type::Interval,
    ))
}

type Compile<T> = Box<dyn Fn(&str) -> Result<T, String> + Send + Sync>;

/// A compiled string argument: a pattern, a format or a time zone.
pub(super) enum CompiledArg<T> {
    Constant(T),
    /// A cache, for an argument that varies by row.
    Recent(Compile<T>, Mutex<HashMap<String, T>>),
}

const CACHE_SIZE: usize = 32;

impl<T> CompiledArg<T> {
    /// Compiles a constant argument up front, failing if it is invalid.
    pub(super) fn new(
        argument: &Expr,
        compile: impl Fn(&str) -> Result<T, String> + Send + Sync + 'static,
    ) -> SqlResult<CompiledArg<T>> {
        match constant_text(argument) {
            Some(text) => compile(text)
                .map(CompiledArg::Constant)
                .map_err(|problem| SqlError::new(format!("{problem}."))),
            None => Ok(CompiledArg::Recent(Box::new(compile), Mutex::default())),
        }
    }

    /// Runs `action` on the compiled form of `argument`, compiling and caching it if needed.
    pub(super) fn with(&self, argument: &Value, action: impl FnOnce(&T) -> Outcome) -> Outcome {
        let (compile, recent) = match self {
            CompiledArg::Constant(compiled) => return action(compiled),
            CompiledArg::Recent(compile, recent) => (compile, recent),
        };
        let mut recent = recent.lock();
        if let Some(known) = recent.get(text(argument)) {
            return action(known);
        }
        let compiled = compile(text(argument)).map_err(Failure::NoValue)?;
        if recent.len() == CACHE_SIZE {
            recent.clear();
        }
        action(recent.entry(text(argument).to_owned()).or_insert(compiled))
    }
}
