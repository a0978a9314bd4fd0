//! Evaluates expressions with SQL's three-valued logic.

use ottla_sql_functions::bytes_of;
use ottla_sql_language::Value;
use ottla_sql_language::ast::ComparisonOperator;

use crate::expression::{ColumnId, Expr, Iteration, Kind};
use crate::function::Failure;
use crate::ordering::compare;

/// The bytes that one row's expressions may allocate. It also bounds the time of lambdas.
const MAX_ROW_BYTES: usize = 256 << 20;

pub(crate) type FatalError = String;

/// The current column values, and the errors not yet reported.
#[derive(Default)]
pub(crate) struct Frame {
    values: Vec<Value>,
    /// The argument stack of the calls being evaluated.
    stack: Vec<Value>,
    pub(crate) failures: Vec<String>,
    /// The bytes allocated for the current row. The caller resets it.
    pub(crate) row_bytes: usize,
}

impl Frame {
    pub(crate) fn set(&mut self, ColumnId(id): ColumnId, value: Value) {
        if self.values.len() <= id {
            self.values.resize(id + 1, Value::Null);
        }
        self.values[id] = value;
    }

    pub(crate) fn get(&self, ColumnId(id): ColumnId) -> &Value {
        self.values.get(id).unwrap_or(&Value::Null)
    }

    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), FatalError> {
        self.row_bytes += bytes;
        if self.row_bytes > MAX_ROW_BYTES {
            return Err(format!(
                "One row needs more than {} MiB. Select smaller values, or fewer of them.",
                MAX_ROW_BYTES >> 20
            ));
        }
        Ok(())
    }

    pub(crate) fn holds(&mut self, condition: &Expr) -> Result<bool, FatalError> {
        Ok(self.evaluate(condition)?.as_bool() == Some(true))
    }

    pub(crate) fn null_unless_fatal(
        &mut self,
        outcome: Result<Value, Failure>,
    ) -> Result<Value, FatalError> {
        outcome.or_else(|failure| match failure {
            Failure::Fatal(message) => Err(message),
            Failure::NoValue(message) => {
                self.failures.push(message);
                Ok(Value::Null)
            }
        })
    }

    pub(crate) fn evaluate(&mut self, expression: &Expr) -> Result<Value, FatalError> {
        let arguments = &expression.arguments[..];
        match (&expression.kind, arguments) {
            (Kind::Column(id), _) => Ok(self.get(*id).clone()),
            (Kind::Constant(value), _) => Ok(value.clone()),
            (Kind::Call(function), _) => {
                let start = self.stack.len();
                for argument in arguments {
                    let value = self.evaluate(argument)?;
                    self.stack.push(value);
                }

                let values = &self.stack[start..];
                let outcome = if !function.accepts_null && values.iter().any(Value::is_null) {
                    Ok(Value::Null)
                } else {
                    (function.body)(values)
                };
                self.stack.truncate(start);
                let value = self.null_unless_fatal(outcome)?;
                self.charge(bytes_of(&value)).map(|()| value)
            }
            (Kind::And, _) => self.connect(arguments, false),
            (Kind::Or, _) => self.connect(arguments, true),
            (Kind::Not, [value]) => Ok(self.evaluate(value)?.as_bool().map(|value| !value).into()),
            (Kind::IsNull, [value]) => Ok(self.evaluate(value)?.is_null().into()),
            (Kind::Compare(operator), [left, right]) => {
                Ok(
                    apply_comparison(*operator, &self.evaluate(left)?, &self.evaluate(right)?)
                        .into(),
                )
            }
            (Kind::Case, [whens @ .., default]) => {
                for [condition, result] in whens.as_chunks().0 {
                    if self.holds(condition)? {
                        return self.evaluate(result);
                    }
                }
                self.evaluate(default)
            }
            (Kind::Coalesce, _) => {
                let mut values = arguments.iter().map(|argument| self.evaluate(argument));
                values
                    .find(|value| !matches!(value, Ok(Value::Null)))
                    .unwrap_or(Ok(Value::Null))
            }
            (Kind::Lambda(iteration), [array, rest @ .., body]) => {
                self.iterate(*iteration, array, rest.first(), body)
            }
            _ => Err(
                "A subquery is not allowed in a lambda. Select its result in a WITH, and use that \
                 column."
                    .to_owned(),
            ),
        }
    }

    /// Evaluates `AND` or `OR`, short-circuiting at the `deciding` value.
    fn connect(&mut self, operands: &[Expr], deciding: bool) -> Result<Value, FatalError> {
        let mut result = Value::Boolean(!deciding);
        for operand in operands {
            match self.evaluate(operand)?.as_bool() {
                Some(value) if value == deciding => return Ok(deciding.into()),
                Some(_) => {}
                None => result = Value::Null,
            }
        }
        Ok(result)
    }

    /// Evaluates TRANSFORM, FILTER or REDUCE over `array`. `start` is REDUCE's initial state.
    fn iterate(
        &mut self,
        iteration: Iteration,
        array: &Expr,
        start: Option<&Expr>,
        body: &Expr,
    ) -> Result<Value, FatalError> {
        let mut state = start.map_or(Ok(Value::Null), |start| self.evaluate(start))?;
        let Value::Array(items) = self.evaluate(array)? else {
            return Ok(state);
        };

        let mut results = Vec::new();
        self.charge(size_of_val(&*items))?;

        for value in items.iter() {
            match iteration {
                Iteration::Transform { item } => {
                    self.set(item, value.clone());
                    results.push(self.evaluate(body)?);
                }
                Iteration::Filter { item } => {
                    self.set(item, value.clone());
                    results.extend(self.holds(body)?.then(|| value.clone()));
                }
                Iteration::Reduce { item, state: id } => {
                    self.set(item, value.clone());
                    self.set(id, state);
                    state = self.evaluate(body)?;
                }
            }
        }

        Ok(if matches!(iteration, Iteration::Reduce { .. }) {
            state
        } else {
            Value::array(results)
        })
    }
}

/// Returns `None` if a NULL operand makes the result unknown.
pub(crate) fn apply_comparison(
    operator: ComparisonOperator,
    left: &Value,
    right: &Value,
) -> Option<bool> {
    let order = compare(left, right);
    Some(match operator {
        ComparisonOperator::IsDistinctFrom => order.is_ne(),
        ComparisonOperator::IsNotDistinctFrom => order.is_eq(),
        _ if left.is_null() || right.is_null() => return None,
        ComparisonOperator::Equal => order.is_eq(),
        ComparisonOperator::NotEqual => order.is_ne(),
        ComparisonOperator::LessThan => order.is_lt(),
        ComparisonOperator::LessThanOrEqual => order.is_le(),
        ComparisonOperator::GreaterThan => order.is_gt(),
        ComparisonOperator::GreaterThanOrEqual => order.is_ge(),
    })
}
