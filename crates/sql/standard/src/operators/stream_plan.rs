//! Evaluates expressions with the streaming engine's compiler, to reuse its functions and casts.

use ottla_sql_functions::{CompiledExpr, Compiler, FailureCallback, Meter, OverBudget, Settings};
use ottla_sql_language::{SqlError, SqlResult, Value, ast};

use super::values::too_large;
use crate::function::{Failure, Outcome};
use crate::types::Type;

const ROLE: &str = "Select";

/// Returns a reference to the placeholder column for the operand at `position`.
pub(crate) fn operand(position: usize) -> ast::Expr {
    ast::Expr::column(format!("C{position}"))
}

pub(crate) fn compiler<'a>(types: &[Type], settings: &'a Settings) -> Compiler<'a> {
    Compiler::with_columns(
        types
            .iter()
            .enumerate()
            .map(|(position, ty)| (format!("C{position}"), ty.to_sql())),
        settings,
    )
}

pub(crate) fn compile(
    expression: &ast::Expr,
    types: &[Type],
    settings: &Settings,
) -> SqlResult<CompiledExpr> {
    // A label would quote the expression, which has placeholder columns instead of the user's.
    compiler(types, settings)
        .compile_unlabeled(expression, ROLE)
        .map_err(|error| {
            let cause = error.message.strip_suffix('.').unwrap_or(&error.message);
            SqlError::new(format!("{cause}."))
        })
}

pub(crate) fn evaluate(compiled: &CompiledExpr, operands: &[Value]) -> Outcome {
    run(operands, &|meter, report| {
        compiled.evaluate(operands, meter, report)
    })
}

/// Runs compiled code, and classifies an error as `NoValue` or `Fatal`.
pub(crate) fn run(
    operands: &[Value],
    code: &dyn Fn(&mut Meter, FailureCallback) -> Result<Value, OverBudget>,
) -> Outcome {
    let mut first_failure = None;
    let value = code(&mut Meter::default(), &mut |failure| {
        _ = first_failure.get_or_insert(failure)
    });
    let value = value.map_err(|over| Failure::Fatal(over.to_string()))?;
    let Some(failure) = first_failure else {
        return Ok(value);
    };
    if failure.is_too_large() {
        return Err(too_large());
    }
    // Some ksqlDB functions fail on NULL input, whereas standard SQL returns NULL.
    if operands.iter().any(Value::is_null) {
        return Ok(Value::Null);
    }
    Err(Failure::NoValue(failure.to_string().replace('\n', ". ")))
}
