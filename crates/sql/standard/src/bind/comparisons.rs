//! Binds row comparisons, and comparisons with ROWTIME or window bounds.

use ottla_sql_functions::parse_partial_timestamp;
use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::standard::{self as syntax, CastType, ExprKind};
use ottla_sql_language::{ROWTIME, SqlResult, SqlType, Value, is_window_bound};

use super::{Binder, reject_at, with_span};
use crate::expression::{Expr, Kind};
use crate::functions::call;
use crate::operators::values::milliseconds;
use crate::operators::{cast, compare};
use crate::types::Type;

/// Returns whether the expression is ROWTIME or the bound of a window.
pub(super) fn is_record_time(text: &syntax::Expr, value: &Expr) -> bool {
    let ExprKind::Path(path) = &text.kind else {
        return false;
    };
    value.ty == Type::BigInt
        && path
            .last()
            .is_some_and(|last| &*last.name == ROWTIME || is_window_bound(&last.name))
}

impl Binder<'_> {
    pub(super) fn comparison(
        &mut self,
        operator: ComparisonOperator,
        left: &syntax::Expr,
        right: &syntax::Expr,
    ) -> SqlResult<Expr> {
        if let (ExprKind::Row(lefts), ExprKind::Row(rights)) = (&left.kind, &right.kind) {
            if lefts.len() != rights.len() {
                return reject_at(
                    left.place.through(right.place),
                    "Cannot compare rows: the left row needs as many values as the right.",
                );
            }
            return self.bind_row_comparison(operator, lefts, rights);
        }

        let mut first = self.expression(left)?;
        let mut second = self.expression(right)?;
        if is_record_time(left, &first) {
            let rounds_up = matches!(operator.symbol(), "<" | ">=");
            second = with_span(right.place, self.as_millis(second, rounds_up))?;
        } else if is_record_time(right, &second) {
            let rounds_up = matches!(operator.symbol(), ">" | "<=");
            first = with_span(left.place, self.as_millis(first, rounds_up))?;
        }

        let mut sides = [first, second];
        if matches!(operator.symbol(), "<" | "<=" | ">" | ">=") {
            self.check_text_order(&mut sides);
        }

        let [first, second] = sides;
        self.check_base64(&first, &second);
        compare(operator, first, second)
    }

    /// Warns if BYTES, such as a header, are compared with a string.
    pub(super) fn check_base64(&self, left: &Expr, right: &Expr) {
        if matches!(
            (&left.ty, &right.ty),
            (Type::Bytes, Type::String) | (Type::String, Type::Bytes)
        ) {
            self.context.warnings.add(
                "a string that is compared with BYTES is read as Base64; write TO_BYTES('text', \
                 'utf8') or TO_BYTES('dGV4dA==', 'base64')",
            );
        }
    }

    fn bind_row_comparison(
        &mut self,
        operator: ComparisonOperator,
        lefts: &[syntax::Expr],
        rights: &[syntax::Expr],
    ) -> SqlResult<Expr> {
        let mut compare_pairs = || {
            lefts
                .iter()
                .zip(rights)
                .map(|(left, right)| self.comparison(operator, left, right))
                .collect::<SqlResult<Vec<_>>>()
        };

        let strict = match operator {
            ComparisonOperator::Equal | ComparisonOperator::IsNotDistinctFrom => {
                return Ok(Expr::predicate(Kind::And, compare_pairs()?));
            }
            ComparisonOperator::NotEqual | ComparisonOperator::IsDistinctFrom => {
                return Ok(Expr::predicate(Kind::Or, compare_pairs()?));
            }
            ComparisonOperator::LessThan | ComparisonOperator::LessThanOrEqual => {
                ComparisonOperator::LessThan
            }
            ComparisonOperator::GreaterThan | ComparisonOperator::GreaterThanOrEqual => {
                ComparisonOperator::GreaterThan
            }
        };

        // Rows compare lexicographically.
        let mut alternatives = Vec::new();
        for (index, (left, right)) in lefts.iter().zip(rights).enumerate() {
            let before = lefts.iter().zip(rights).take(index);
            let mut tests = before
                .map(|(left, right)| self.comparison(ComparisonOperator::Equal, left, right))
                .collect::<SqlResult<Vec<_>>>()?;
            tests.push(self.comparison(
                if index + 1 == lefts.len() {
                    operator
                } else {
                    strict
                },
                left,
                right,
            )?);
            alternatives.push(Expr::predicate(Kind::And, tests));
        }

        Ok(Expr::predicate(Kind::Or, alternatives))
    }

    /// Converts the operand compared with ROWTIME, which stays a bare column for pushdown.
    /// Microseconds are rounded in the direction that keeps the result of the comparison.
    fn as_millis(&self, value: Expr, rounds_up: bool) -> SqlResult<Expr> {
        if let Some(Ok(ms)) = value
            .as_constant()
            .and_then(Value::as_str)
            .map(parse_partial_timestamp)
        {
            return Ok(Expr::constant(ms, Type::BigInt));
        }

        if !matches!(
            value.ty,
            Type::String | Type::TimeText(_) | Type::Date | Type::Timestamp
        ) {
            return Ok(value);
        }

        let is_constant = value.as_constant().is_some();
        let time = cast(value, &CastType::Sql(SqlType::Timestamp), false)?;
        if is_constant && time.as_constant().is_none() {
            return reject_at(
                Default::default(),
                "This is not a time. Write it as '2026-01-31 12:00:00', or as a start of that.",
            );
        }

        Ok(Expr::strict_call(
            if rounds_up {
                "CEIL MILLISECONDS"
            } else {
                "MILLISECONDS"
            },
            Type::BigInt,
            vec![time],
            move |values| {
                // Only a timestamp with a fraction of a millisecond is held as a `BigInt`.
                let has_microseconds = matches!(values[0], Value::BigInt(_));
                Ok((milliseconds(&values[0]) + i64::from(rounds_up && has_microseconds)).into())
            },
        ))
    }

    /// Casts ROWTIME or a window bound to TIMESTAMP. Other numbers have no known unit.
    pub(super) fn as_timestamp(&self, text: &syntax::Expr, value: Expr) -> SqlResult<Expr> {
        if is_record_time(text, &value) {
            call("FROM_UNIXTIME", vec![value], &self.context)
        } else {
            Ok(value)
        }
    }
}
