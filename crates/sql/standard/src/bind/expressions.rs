//! Binds expressions.

use ottla_sql_functions::bytes_of;
use ottla_sql_language::ast::{ArithmeticOperator, ComparisonOperator, LogicalOperator};
use ottla_sql_language::standard::{self as syntax, CastType, ExprKind};
use ottla_sql_language::{Span, SqlResult, SqlType, Value};

use super::comparisons::is_record_time;
use super::{Binder, reject_at, with_span};
use crate::aggregates::is_aggregate;
use crate::expression::{Expr, Kind};
use crate::functions::differences::{check_cast, check_subscript};
use crate::operators::{self, coerce, unify};
use crate::plan::SubqueryKind;
use crate::types::Type;

/// Limits on expression size and depth, since expanding aliases and BETWEEN can blow up.
const MAX_EXPR_NODES: usize = 1_000_000;
const MAX_EXPR_DEPTH: usize = 1_000;
/// The memory limit for constant folding, which nothing else limits or cancels.
const MAX_CONSTANT_BYTES: usize = 128 << 20;

impl Binder<'_> {
    /// Binds an expression, rejecting aggregate, window and table function calls.
    pub(super) fn scalar(&mut self, expression: &syntax::Expr, clause: &str) -> SqlResult<Expr> {
        let value = self.expression(expression)?;
        self.level
            .calls
            .reject_calls_in(&value, clause, expression.place)
            .map(|()| value)
    }

    pub(super) fn scalars(
        &mut self,
        expressions: &[syntax::Expr],
        clause: &str,
    ) -> SqlResult<Vec<Expr>> {
        expressions
            .iter()
            .map(|expression| self.scalar(expression, clause))
            .collect()
    }

    pub(super) fn scalar_condition(
        &mut self,
        expression: &syntax::Expr,
        clause: &str,
    ) -> SqlResult<Expr> {
        let value = self.condition(expression, clause)?;
        self.level
            .calls
            .reject_calls_in(&value, clause, expression.place)
            .map(|()| value)
    }

    pub(super) fn condition(&mut self, expression: &syntax::Expr, clause: &str) -> SqlResult<Expr> {
        let value = self.expression(expression)?;
        if !matches!(value.ty, Type::Boolean | Type::Null) {
            return reject_at(
                expression.place,
                format!(
                    "{clause} needs a BOOLEAN, but this is {}. Compare it with something.",
                    value.ty
                ),
            );
        }
        coerce(value, &Type::Boolean)
    }

    pub(super) fn expression(&mut self, expression: &syntax::Expr) -> SqlResult<Expr> {
        if let Some(key) = self.repeated_key(expression) {
            return Ok(key);
        }

        let expands_series = self.level.expands_series;
        self.level.expands_series = expands_series && takes_only_scalars(expression);
        let value = with_span(expression.place, self.bind_by_kind(expression))?;
        self.level.expands_series = expands_series;
        // These kinds can copy a bound expression, such as an alias, so count their whole tree.
        let may_repeat = matches!(
            expression.kind,
            ExprKind::Path(_) | ExprKind::Call(_) | ExprKind::Quantified { .. }
        );
        self.parts += if may_repeat { value.walk().count() } else { 1 };

        if self.parts > MAX_EXPR_NODES || may_repeat && expr_depth(&value) > MAX_EXPR_DEPTH {
            return reject_at(
                expression.place,
                "The expressions of the query are too large. Compute their parts in a WITH.",
            );
        }

        self.charge_constant_bytes(&value, expression.place)
            .map(|()| value)
    }

    /// If `value` is a constant, adds its size to the query's total, and fails beyond the limit.
    pub(super) fn charge_constant_bytes(&mut self, value: &Expr, place: Span) -> SqlResult<()> {
        self.constant_bytes += value.as_constant().map_or(0, bytes_of);
        if self.constant_bytes > MAX_CONSTANT_BYTES {
            let limit = MAX_CONSTANT_BYTES >> 20;
            return reject_at(
                place,
                format!(
                    "The constants of the query need more than {limit} MiB. Use shorter series and \
                     texts."
                ),
            );
        }
        Ok(())
    }

    fn all(&mut self, expressions: &[syntax::Expr]) -> SqlResult<Vec<Expr>> {
        expressions
            .iter()
            .map(|expression| self.expression(expression))
            .collect()
    }

    fn bind_by_kind(&mut self, expression: &syntax::Expr) -> SqlResult<Expr> {
        let place = expression.place;
        match &expression.kind {
            ExprKind::Literal(value) => Ok(operators::literal(value.clone())),
            ExprKind::Path(path) => self.path(path),
            ExprKind::Field { base, field } => self
                .expression(base)
                .and_then(|base| self.field_of(base, field)),
            ExprKind::Subscript { base, index } => {
                let base = self.expression(base)?;
                let index = self.expression(index)?;
                let index = check_subscript(&base.ty, index, &self.context);
                self.part_of(base, |base| operators::subscript(base, index))
            }
            ExprKind::Sign { is_negative, value } => {
                operators::unary_sign(*is_negative, self.expression(value)?)
            }
            ExprKind::Arithmetic {
                operator: ArithmeticOperator::Divide,
                left,
                right,
            } => self.division(left, right),
            ExprKind::Arithmetic {
                operator,
                left,
                right,
            } => operators::written_arithmetic(
                *operator,
                self.expression(left)?,
                self.expression(right)?,
            ),
            ExprKind::Comparison {
                operator,
                left,
                right,
            } => self.comparison(*operator, left, right),
            ExprKind::Logical { operator, operands } => {
                let (kind, word) = if *operator == LogicalOperator::And {
                    (Kind::And, "AND")
                } else {
                    (Kind::Or, "OR")
                };
                Ok(Expr::predicate(
                    kind,
                    operands
                        .iter()
                        .map(|operand| self.condition(operand, word))
                        .collect::<SqlResult<_>>()?,
                ))
            }
            ExprKind::Not(value) => Ok(self.condition(value, "NOT")?.negated()),
            ExprKind::IsNull(value) => {
                Ok(Expr::predicate(Kind::IsNull, vec![self.expression(value)?]))
            }
            ExprKind::Between { value, min, max } => {
                let above = self.comparison(ComparisonOperator::GreaterThanOrEqual, value, min)?;
                Ok(Expr::predicate(
                    Kind::And,
                    vec![
                        above,
                        self.comparison(ComparisonOperator::LessThanOrEqual, value, max)?,
                    ],
                ))
            }
            ExprKind::In { value, list } if matches!(value.kind, ExprKind::Row(_)) => {
                Ok(Expr::predicate(
                    Kind::Or,
                    list.iter()
                        .map(|row| self.comparison(ComparisonOperator::Equal, value, row))
                        .collect::<SqlResult<_>>()?,
                ))
            }
            ExprKind::In { value, list } => {
                let value = self.expression(value)?;
                let list = self.all(list)?;
                list.iter().for_each(|item| self.check_base64(&value, item));
                // Such a list may become one comparison per item, each with a copy of `value`.
                if list.len() <= 8 || list.iter().any(|item| item.as_constant().is_none()) {
                    self.parts += value.walk().count().saturating_mul(list.len());
                }
                if self.parts > MAX_EXPR_NODES {
                    // Skip the expansion: the caller rejects the expression as too large.
                    Ok(value)
                } else {
                    operators::in_list(value, list)
                }
            }
            ExprKind::Quantified {
                operator,
                is_all,
                value,
                query,
            } => self.quantified(*operator, *is_all, value, query),
            ExprKind::Exists(query) => self.subquery(SubqueryKind::Exists, query),
            ExprKind::Subquery(query) => self.subquery(SubqueryKind::Value, query),
            ExprKind::Case {
                operand,
                whens,
                default,
            } => self.case(operand.as_deref(), whens, default.as_deref()),
            ExprKind::Cast { value, to, is_try } => self.cast(value, to, *is_try),
            ExprKind::Call(call) => self.call(call, place),
            ExprKind::Lambda { .. } => reject_at(
                place,
                "Only TRANSFORM, FILTER and REDUCE take a lambda, after their other arguments.",
            ),
            ExprKind::Array(items) => operators::array(self.all(items)?),
            ExprKind::Map(entries) => operators::map(
                entries
                    .iter()
                    .map(|(key, value)| Ok((self.expression(key)?, self.expression(value)?)))
                    .collect::<SqlResult<_>>()?,
            ),
            ExprKind::Struct(fields) => operators::structure(
                fields
                    .iter()
                    .map(|(name, value)| Ok((name.name.clone(), self.expression(value)?)))
                    .collect::<SqlResult<_>>()?,
            ),
            ExprKind::Row(values) => operators::structure(
                self.all(values)?
                    .into_iter()
                    .zip(1..)
                    .map(|(value, number)| (format!("F{number}").into(), value))
                    .collect(),
            ),
        }
    }

    fn cast(&mut self, text: &syntax::Expr, to: &CastType, is_try: bool) -> SqlResult<Expr> {
        let value = self.expression(text)?;
        let to = if *to == CastType::Sql(SqlType::Timestamp) && is_record_time(text, &value) {
            &CastType::Instant
        } else {
            to
        };
        let value = match to {
            CastType::Instant | CastType::Sql(SqlType::Date | SqlType::Time) => {
                self.as_timestamp(text, value)?
            }
            CastType::Sql(to) => check_cast(value, &Type::from(to), &self.context),
            _ => value,
        };
        operators::cast(value, to, is_try)
    }

    fn case(
        &mut self,
        operand: Option<&syntax::Expr>,
        whens: &[(syntax::Expr, syntax::Expr)],
        default: Option<&syntax::Expr>,
    ) -> SqlResult<Expr> {
        let mut conditions = Vec::new();
        let mut results = Vec::new();
        for (when, then) in whens {
            conditions.push(match operand {
                Some(operand) => with_span(
                    when.place,
                    self.comparison(ComparisonOperator::Equal, operand, when),
                )?,
                None => self.condition(when, "WHEN")?,
            });
            results.push(self.expression(then)?);
        }

        results.push(default.map_or_else(
            || Ok(operators::literal(Value::Null)),
            |default| self.expression(default),
        )?);
        let (ty, results) = unify(results)?;
        // The arguments alternate between conditions and results, and end with the default.
        let mut conditions = conditions.into_iter();
        let mut arguments = Vec::new();
        for result in results {
            arguments.extend(conditions.next().into_iter().chain([result]));
        }

        Ok(Expr::new(Kind::Case, ty, arguments))
    }
}

/// Whether GENERATE_SERIES in this expression cannot be meant as ksqlDB's, which gives an array.
fn takes_only_scalars(expression: &syntax::Expr) -> bool {
    const IN_NAMES_OF_ARRAY_FUNCTIONS: [&str; 16] = [
        "ARRAY",
        "LIST",
        "MAP",
        "JSON",
        "EXPLODE",
        "UNNEST",
        "TRANSFORM",
        "FILTER",
        "REDUCE",
        "SLICE",
        "CARDINALITY",
        "LEN",
        "CONTAINS",
        "ANY",
        "COALESCE",
        "IF",
    ];

    match &expression.kind {
        ExprKind::Call(call) => {
            call.over.is_none()
                && !is_aggregate(&call.name.name)
                && !IN_NAMES_OF_ARRAY_FUNCTIONS
                    .iter()
                    .any(|part| call.name.name.contains(part))
        }
        ExprKind::Cast { to, .. } => !matches!(to, CastType::Sql(SqlType::Array(_))),
        other => matches!(other, ExprKind::Arithmetic { .. } | ExprKind::Sign { .. }),
    }
}

fn expr_depth(value: &Expr) -> usize {
    1 + value.arguments.iter().map(expr_depth).max().unwrap_or(0)
}
