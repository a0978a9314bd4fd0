//! Validates the arguments of an aggregate call.

use ottla_sql_functions::Settings;
use ottla_sql_language::{SqlError, SqlResult, Value};

use crate::expression::Expr;
use crate::types::Type;

pub(super) struct Call<'a> {
    pub(super) name: &'static str,
    /// The parameter list for usage messages.
    pub(super) usage: &'static str,
    /// The per-row arguments, once constants have been captured.
    pub(super) arguments: Vec<Expr>,
    pub(super) within_group: Option<(Expr, bool)>,
    /// The constant arguments that affect the result, as strings.
    pub(super) captured: Vec<String>,
    pub(super) settings: &'a Settings,
}

impl Call<'_> {
    /// Returns the argument types, failing unless there are exactly `N`.
    pub(super) fn types<const N: usize>(&self) -> SqlResult<[Type; N]> {
        let types: Vec<Type> = self
            .arguments
            .iter()
            .map(|argument| argument.ty.clone())
            .collect();
        types
            .try_into()
            .map_err(|_| self.usage_error("has the wrong number of arguments"))
    }

    /// Rejects a type that fails `test`. The NULL type is always accepted.
    pub(super) fn require(
        &self,
        ty: &Type,
        test: impl Fn(&Type) -> bool,
        wanted: &str,
    ) -> SqlResult<()> {
        if *ty == Type::Null || test(ty) {
            return Ok(());
        }
        Err(SqlError::new(format!(
            "{} takes {wanted}, not {ty}. Convert the value with CAST.",
            self.name
        )))
    }

    /// Pops the last argument if it is a constant that `read` accepts, and not the only one.
    pub(super) fn capture<T>(&mut self, read: impl FnOnce(&Value) -> Option<T>) -> Option<T> {
        let [_, .., last] = &self.arguments[..] else {
            return None;
        };
        let value = last.as_constant()?;
        let captured = read(value)?;
        self.captured.push(format!("{value:?}"));
        self.arguments.pop();
        Some(captured)
    }

    pub(super) fn pop_count_arg(&mut self) -> SqlResult<Option<usize>> {
        match self.capture(Value::as_i64) {
            Some(..1) => Err(self.usage_error("needs a count of 1 or greater")),
            count => Ok(count.map(|count| usize::try_from(count).unwrap_or(usize::MAX))),
        }
    }

    /// Moves the `WITHIN GROUP` expression to the first argument. Returns true if descending.
    pub(super) fn take_within_group(&mut self) -> bool {
        let Some((value, is_descending)) = self.within_group.take() else {
            return false;
        };
        self.arguments.insert(0, value);
        self.captured
            .extend(is_descending.then(|| "DESC".to_owned()));
        is_descending
    }

    pub(super) fn usage_error(&self, problem: &str) -> SqlError {
        SqlError::new(format!(
            "{0} {problem}. Write {0}{1}.",
            self.name, self.usage
        ))
    }
}
