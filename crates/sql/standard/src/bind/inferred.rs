//! Warns when an inferred type decides the result of a division or the order of values.

use std::sync::OnceLock;

use bigdecimal::Zero;
use ottla_sql_language::ast::ArithmeticOperator::{Divide, Modulus};
use ottla_sql_language::standard::{self as syntax, ExprKind};
use ottla_sql_language::{SqlResult, Value};

use super::Binder;
use crate::expression::{Expr, Origin};
use crate::operators::decimals::{compute, exact};
use crate::operators::values::{double, text};
use crate::operators::written_arithmetic;
use crate::types::Type;

impl Binder<'_> {
    /// Binds `left / right`, with a warning at run time if the result may be unexpected.
    pub(super) fn division(
        &mut self,
        left: &syntax::Expr,
        right: &syntax::Expr,
    ) -> SqlResult<Expr> {
        let is_floored = self.level.floored_divisor_place == Some(right.place);
        let sides = [self.expression(left)?, self.expression(right)?];
        let quotient = written_arithmetic(Divide, sides[0].clone(), sides[1].clone())?;
        let is_rounding = |side: &syntax::Expr| match &side.kind {
            ExprKind::Call(call) => matches!(
                &*call.name.name,
                "ROUND" | "FLOOR" | "CEIL" | "CEILING" | "TRUNC" | "SIGN"
            ),
            _ => false,
        };
        let problem = match (
            quotient.origin == Origin::Inferred,
            quotient.ty.is_integer(),
        ) {
            (true, true) => format!(
                "a quotient is truncated, because {} was inferred to be an integer",
                self.inferred_name(&sides)
            ),
            (true, false) => "a quotient of a sum of inferred integers keeps its fraction, which \
                              that of an INT column would not"
                .to_owned(),
            (false, true) if is_rounding(left) || is_rounding(right) => {
                "unlike in PostgreSQL, a quotient of a rounded integer or a sign is truncated"
                    .to_owned()
            }
            _ => return Ok(quotient),
        };

        let message = format!(
            "{problem}; cast the operands to DOUBLE for the fraction, or to BIGINT to truncate"
        );
        // Under FLOOR or TRUNC the fraction is unwanted, so only negative operands warn.
        let applies = move |values: &[Value]| {
            (!is_floored || values.iter().any(|value| double(value) < 0.0)) && has_remainder(values)
        };
        Ok(self
            .context
            .warnings
            .when(message, applies)
            .on_call(quotient, &sides))
    }

    /// Warns if `values`, which are ordered among each other, hold numbers that text order
    /// misplaces.
    pub(super) fn check_text_order(&self, values: &mut [Expr]) {
        if !values.iter().any(Expr::is_inferred_text)
            || values.iter().any(|value| value.ty != Type::String)
        {
            return;
        }

        let name = self.inferred_name(values);
        let first_width = OnceLock::new();
        let message = format!(
            "{name} has numbers in strings, which are ordered as text, so '9' is above '10'; cast \
             it to DECIMAL or to TEXT"
        );

        let check = self.context.warnings.when(message, move |values| {
            let text = text(&values[0]);
            let is_number = text
                .bytes()
                .all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'))
                && text.parse::<f64>().is_ok();
            // Numbers of one width, such as postal codes, have the same order either way.
            let width = || text.find('.').unwrap_or(text.len());
            is_number && (text.starts_with('-') || *first_width.get_or_init(width) != width())
        });
        for value in values {
            *value = check.clone().on_value(value.clone());
        }
    }

    /// Names the first inferred value for a warning: its column, or else "a field".
    fn inferred_name(&self, values: &[Expr]) -> String {
        let id = values
            .iter()
            .find(|value| value.origin == Origin::Inferred)
            .and_then(Expr::as_column);
        let column = self
            .level
            .columns
            .iter()
            .find(|column| Some(column.id) == id);
        column.map_or_else(
            || "a field".to_owned(),
            |column| ottla_sql_language::quoted_if_needed(&column.name),
        )
    }
}

fn has_remainder(values: &[Value]) -> bool {
    match (values[0].as_i64(), values[1].as_i64()) {
        (Some(dividend), Some(divisor)) => {
            dividend.checked_rem(divisor).is_some_and(|rest| rest != 0)
        }
        _ => exact(&values[0])
            .and_then(|dividend| compute(Modulus, &dividend, &*exact(&values[1])?))
            .is_ok_and(|rest| !rest.is_zero()),
    }
}
