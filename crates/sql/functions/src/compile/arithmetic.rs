//! Arithmetic with Java semantics: integers wrap on overflow, and a NULL operand is an error.

use ottla_sql_language::ast::{ArithmeticOperator, Expr};
use ottla_sql_language::{SqlError, SqlResult, SqlType, Value};

use super::node::{Node, type_text};
use crate::cast::Mode;
use crate::decimal;
use crate::failure::{Failure, Outcome, fail};
use crate::limits::check_bytes;

pub(super) fn compile_binary<'e>(
    expr: &'e Expr,
    operator: ArithmeticOperator,
    left: &Node,
    right: &Node,
) -> SqlResult<Node<'e>> {
    let sql_type = result_type(operator, left.sql_type.as_ref(), right.sql_type.as_ref())
        .map_err(|error| error.prefixed(format_args!("Error processing expression: {expr}. ")))?;
    let (_, scale) = decimal::digit_counts(&sql_type);
    // For a decimal result, each operand becomes a decimal of its own precision and scale.
    let operand = |node: &Node| match (&sql_type, &node.sql_type) {
        (SqlType::Decimal { .. }, Some(own)) => node
            .cast(&decimal::widen(own, own)?, Mode::Explicit)
            .map(|node| node.code),
        _ => node.cast(&sql_type, Mode::Explicit).map(|node| node.code),
    };
    let left = operand(left)?;
    let right = operand(right)?;
    let is_text = sql_type == SqlType::String;

    Ok(Node::new(expr, sql_type, move |context| {
        let before = context.held();
        match (left(context)?, right(context)?) {
            (Value::Integer(left), Value::Integer(right)) => {
                Ok(Value::Integer(
                    apply_to_integers(operator, left.into(), right.into())? as i32,
                ))
            }
            (Value::BigInt(left), Value::BigInt(right)) => {
                apply_to_integers(operator, left, right).map(Value::BigInt)
            }
            (Value::Double(left), Value::Double(right)) => {
                Ok(apply_to_doubles(operator, left, right).into())
            }
            (Value::Decimal(left), Value::Decimal(right)) => context.charge_result(
                before,
                decimal::compute(operator, &left, &right, scale)?.into(),
            ),
            (left, right) if is_text => {
                let parts = [&left, &right].map(|part| part.as_str().unwrap_or("null"));
                check_bytes(parts[0].len() + parts[1].len())?;
                context.charge_result(before, parts.concat().into())
            }
            _ => fail!("An operand of {} is NULL", operator.symbol()),
        }
    }))
}

fn result_type(
    operator: ArithmeticOperator,
    left: Option<&SqlType>,
    right: Option<&SqlType>,
) -> SqlResult<SqlType> {
    let (Some(left), Some(right)) = (left, right) else {
        return Err(SqlError::new(format!(
            "Arithmetic on types {} and {} are not supported.",
            type_text(left),
            type_text(right)
        )));
    };

    match (left, right) {
        (SqlType::String, SqlType::String) if operator == ArithmeticOperator::Add => {
            Ok(SqlType::String)
        }
        _ if !left.is_number() || !right.is_number() => Err(SqlError::new(format!(
            "Unsupported arithmetic types. {} {}",
            left.base_name(),
            right.base_name()
        ))),
        (SqlType::Double, _) | (_, SqlType::Double) => Ok(SqlType::Double),
        (SqlType::Decimal { .. }, _) | (_, SqlType::Decimal { .. }) => {
            decimal::result_type(operator, left, right)
        }
        (SqlType::Integer, SqlType::Integer) => Ok(SqlType::Integer),
        _ => Ok(SqlType::BigInt),
    }
}

fn apply_to_integers(operator: ArithmeticOperator, left: i64, right: i64) -> Outcome<i64> {
    Ok(match operator {
        ArithmeticOperator::Add => left.wrapping_add(right),
        ArithmeticOperator::Subtract => left.wrapping_sub(right),
        ArithmeticOperator::Multiply => left.wrapping_mul(right),
        _ if right == 0 => fail!("/ by zero"),
        ArithmeticOperator::Divide => left.wrapping_div(right),
        ArithmeticOperator::Modulus => left.wrapping_rem(right),
    })
}

fn apply_to_doubles(operator: ArithmeticOperator, left: f64, right: f64) -> f64 {
    match operator {
        ArithmeticOperator::Add => left + right,
        ArithmeticOperator::Subtract => left - right,
        ArithmeticOperator::Multiply => left * right,
        ArithmeticOperator::Divide => left / right,
        ArithmeticOperator::Modulus => left % right,
    }
}

pub(super) fn compile_unary<'e>(
    expr: &'e Expr,
    is_negative: bool,
    value: Node,
) -> SqlResult<Node<'e>> {
    let Some(sql_type) = value.sql_type.clone().filter(SqlType::is_number) else {
        return Err(SqlError::new(format!(
            "A sign needs a number, but {} is {}.",
            value.expr,
            type_text(value.sql_type.as_ref())
        )));
    };
    let code = value.code;
    Ok(Node::new(expr, sql_type, move |context| {
        match code(context)? {
            Value::Null => Err(Failure::new("The operand of a sign is NULL")),
            Value::Integer(number) if is_negative => Ok(number.wrapping_neg().into()),
            Value::BigInt(number) if is_negative => Ok(number.wrapping_neg().into()),
            Value::Double(number) if is_negative => Ok((-number).into()),
            Value::Decimal(number) if is_negative => Ok((-&*number).into()),
            same => Ok(same),
        }
    }))
}
