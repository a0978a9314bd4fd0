//! Comparisons, `BETWEEN`, `IN` and `LIKE`. As in ksqlDB, a comparison with NULL is false, not
//! NULL.

use std::cmp::Ordering;
use std::collections::HashSet;

use ottla_java::time::calendar::DAY_MS;
use ottla_sql_language::ast::{ComparisonOperator, Expr};
use ottla_sql_language::{SqlError, SqlResult, SqlType, Value};
use regex::Regex;

use super::common_type::unify;
use super::node::Node;
use crate::arguments::double;
use crate::cache::Cache;
use crate::cast::{self, Mode};
use crate::context::{Code, Context};
use crate::failure::{Failure, Outcome, fail};
use crate::{decimal, java};

/// A comparison operator and its right operand.
struct Comparand {
    operator: ComparisonOperator,
    right: Code,
    /// The value of `right`, if it is a constant.
    constant: Option<Value>,
    /// The temporal type to which a string operand is parsed.
    time: Option<SqlType>,
    /// The operands are structs with different fields, so they cannot be compared by position.
    has_other_fields: bool,
}

/// Compiles a condition that holds if `left` passes all `tests`.
pub(super) fn comparison<'e>(
    expr: &'e Expr,
    left: Node,
    tests: &[(ComparisonOperator, Node)],
) -> SqlResult<Node<'e>> {
    let tests = tests
        .iter()
        .map(|(operator, right)| Comparand::new(&left, *operator, right))
        .collect::<SqlResult<Vec<_>>>()?;
    // Fast path: compare a column with a constant without cloning either.
    let column = left.column;
    let left = left.code;
    Ok(Node::new(expr, SqlType::Boolean, move |context| {
        let row = context.row;
        let holds = match column.and_then(|index| row.get(index)) {
            Some(left) => all_comparisons_match(&tests, left, context)?,
            None => all_comparisons_match(&tests, &left(context)?, context)?,
        };
        Ok(Value::Boolean(holds))
    }))
}

#[inline(always)]
fn all_comparisons_match(
    tests: &[Comparand],
    left: &Value,
    context: &mut Context,
) -> Outcome<bool> {
    for test in tests {
        let holds = match &test.constant {
            Some(right) => test.holds(left, right, context)?,
            None => test.holds(left, &(test.right)(context)?, context)?,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Comparand {
    fn new(left: &Node, operator: ComparisonOperator, right: &Node) -> SqlResult<Comparand> {
        use ComparisonOperator::{
            Equal, GreaterThan, GreaterThanOrEqual, IsDistinctFrom, IsNotDistinctFrom, LessThan,
            LessThanOrEqual, NotEqual,
        };
        use SqlType::{Array, Boolean, Date, Map, Struct, Timestamp};

        let (Some(left_type), Some(right_type)) = (&left.sql_type, &right.sql_type) else {
            let [left, right] = [&left.sql_type, &right.sql_type]
                .map(|sql_type| sql_type.as_ref().map_or("NULL", SqlType::base_name));
            let symbol = operator.symbol();
            return Err(SqlError::new(format!(
                "Comparison with NULL not supported: {left} {symbol} {right}\nUse 'IS NULL' or 'IS \
                 NOT NULL' instead."
            )));
        };

        let same_base_type = left_type.base_name() == right_type.base_name();
        let is_valid = match (left_type, right_type) {
            (Boolean | Array(_) | Map(..) | Struct(_), _) => {
                same_base_type
                    && matches!(
                        operator,
                        Equal | NotEqual | IsDistinctFrom | IsNotDistinctFrom
                    )
            }
            (Date | Timestamp, Date | Timestamp) => true,
            (SqlType::String, other) | (other, SqlType::String) => {
                same_base_type || other.is_time()
            }
            _ => same_base_type || left_type.is_number() && right_type.is_number(),
        };

        if !is_valid {
            let name = match operator {
                Equal => "EQUAL",
                NotEqual => "NOT_EQUAL",
                LessThan => "LESS_THAN",
                LessThanOrEqual => "LESS_THAN_OR_EQUAL",
                GreaterThan => "GREATER_THAN",
                GreaterThanOrEqual => "GREATER_THAN_OR_EQUAL",
                IsDistinctFrom => "IS_DISTINCT_FROM",
                IsNotDistinctFrom => "IS_NOT_DISTINCT_FROM",
            };

            return Err(SqlError::new(format!(
                "Cannot compare {} ({left_type}) to {} ({right_type}) with {name}.",
                left.expr, right.expr
            )));
        }

        // Convert a constant at compile time when that cannot affect the result.
        let round_trips_as_double = |value: &Value| {
            double(value).and_then(|near| {
                Ok(decimal::from_value(&near.into())? == decimal::from_value(value)?)
            }) == Ok(true)
        };
        let converts = match &right.constant {
            Some(Value::String(_)) => left_type.is_time(),
            Some(value @ Value::Decimal(_)) => {
                *left_type == SqlType::Double && round_trips_as_double(value)
            }
            _ => false,
        };

        let time = [left_type, right_type]
            .into_iter()
            .find(|side| side.is_time())
            .cloned();
        let converted = converts
            .then(|| right.cast(left_type, Mode::Explicit))
            .transpose()?;
        let Node { code, constant, .. } = converted.as_ref().unwrap_or(right);
        Ok(Comparand {
            operator,
            right: code.clone(),
            constant: constant.clone(),
            time,
            has_other_fields: struct_fields_differ(left_type, right_type),
        })
    }

    fn holds(&self, left: &Value, right: &Value, context: &mut Context) -> Outcome<bool> {
        if matches!((left, right), (Value::Null, _) | (_, Value::Null)) {
            let are_both_null = left.is_null() && right.is_null();
            return Ok(self.operator
                == if are_both_null {
                    ComparisonOperator::IsNotDistinctFrom
                } else {
                    ComparisonOperator::IsDistinctFrom
                });
        }

        context.read(left)?;

        // Only NaN is unordered. Every comparison with it is false, even `<>`.
        Ok(self
            .order(left, right)?
            .is_some_and(|order| match self.operator {
                ComparisonOperator::Equal | ComparisonOperator::IsNotDistinctFrom => order.is_eq(),
                ComparisonOperator::NotEqual | ComparisonOperator::IsDistinctFrom => order.is_ne(),
                ComparisonOperator::LessThan => order.is_lt(),
                ComparisonOperator::LessThanOrEqual => order.is_le(),
                ComparisonOperator::GreaterThan => order.is_gt(),
                ComparisonOperator::GreaterThanOrEqual => order.is_ge(),
            }))
    }

    fn order(&self, left: &Value, right: &Value) -> Outcome<Option<Ordering>> {
        Ok(Some(match (left, right, &self.time) {
            (_, _, Some(time)) => milliseconds(left, time)?.cmp(&milliseconds(right, time)?),
            (Value::Integer(left), Value::Integer(right), _) => left.cmp(right),
            (Value::BigInt(left), Value::Integer(right), _) => left.cmp(&i64::from(*right)),
            (Value::Decimal(left), Value::Decimal(right), _) => left.cmp(right),
            (Value::Decimal(_), ..) | (_, Value::Decimal(_), _) => {
                decimal::from_value(left)?.cmp(&decimal::from_value(right)?)
            }
            (Value::Double(_), ..) | (_, Value::Double(_), _) => {
                return Ok(double(left)?.partial_cmp(&double(right)?));
            }
            (Value::Integer(_) | Value::BigInt(_), ..) => left.as_i64().cmp(&right.as_i64()),
            (Value::Array(_) | Value::Map(_) | Value::Struct(_), ..) => {
                // These have no order, so unequal values compare as greater.
                (self.has_other_fields || left != right).cmp(&false)
            }
            _ => java::compare(left, right)?,
        }))
    }
}

fn struct_fields_differ(left: &SqlType, right: &SqlType) -> bool {
    match (left, right) {
        (SqlType::Array(left), SqlType::Array(right))
        | (SqlType::Map(_, left), SqlType::Map(_, right)) => struct_fields_differ(left, right),
        (SqlType::Struct(left), SqlType::Struct(right)) => {
            left.len() != right.len()
                || left.iter().zip(right.iter()).any(|(a, b)| {
                    a.name != b.name || struct_fields_differ(&a.sql_type, &b.sql_type)
                })
        }
        _ => false,
    }
}

fn milliseconds(value: &Value, time: &SqlType) -> Outcome<i64> {
    match value {
        Value::Date(days) => Ok(i64::from(*days) * DAY_MS),
        Value::Time(ms) => Ok((*ms).into()),
        Value::Timestamp(ms) => Ok(*ms),
        Value::String(_) => milliseconds(
            &cast::convert(value, &SqlType::String, time, Mode::Explicit)?,
            time,
        ),
        _ => Err(Failure::wrong_type()),
    }
}

/// Compiles `IN`. The first item is the left operand. `guard` wraps each item that was cast to the
/// common type.
pub(super) fn compile_in_list<'e>(
    expr: &'e Expr,
    items: &[Node<'e>],
    guard: &dyn Fn(Node<'e>) -> Node<'e>,
) -> SqlResult<Node<'e>> {
    let Some((_, converted)) = unify(items, Mode::Explicit)? else {
        return Ok(Node::constant(expr, Some(SqlType::Boolean), false.into()));
    };
    let mut converted = converted.into_iter().zip(items).map(|(node, item)| {
        if node.sql_type == item.sql_type {
            node
        } else {
            guard(node)
        }
    });

    let wanted = converted.next().ok_or_else(Failure::wrong_type)?.code;
    let (constants, others): (Vec<Node>, Vec<Node>) =
        converted.partition(|item| item.constant.is_some());
    let constants: HashSet<Value> = constants
        .into_iter()
        .filter_map(|item| item.constant)
        .map(normalize_decimals)
        .collect();
    let others: Vec<Code> = others.into_iter().map(|item| item.code).collect();

    Ok(Node::new(expr, SqlType::Boolean, move |context| {
        let wanted = normalize_decimals(wanted(context)?);
        context.read(&wanted)?;
        let mut is_found = constants.contains(&wanted);
        for other in &others {
            is_found |= normalize_decimals(other(context)?) == wanted;
        }
        Ok((is_found && !wanted.is_null()).into())
    }))
}

fn normalize_decimals(value: Value) -> Value {
    if let Value::Decimal(number) = value {
        number.normalized().into()
    } else {
        value
    }
}

pub(super) fn like<'e>(
    expr: &'e Expr,
    value: Node,
    pattern: Node,
    escape: Option<char>,
) -> SqlResult<Node<'e>> {
    for side in [&value, &pattern] {
        if let Some(other) = side
            .sql_type
            .as_ref()
            .filter(|sql_type| **sql_type != SqlType::String)
        {
            return Err(SqlError::new(format!(
                "LIKE needs strings, but {} is {other}.",
                side.expr
            ))
            .at(side.expr.place));
        }
    }

    let (value, pattern, patterns) = (
        value.code,
        pattern.code,
        Cache::new(move |pattern| like_regex(pattern, escape)),
    );

    Ok(Node::new(expr, SqlType::Boolean, move |context| {
        let value = value(context)?;
        let pattern = pattern(context)?;
        context.read(&value)?;
        let (Some(text), Some(pattern)) = (value.as_str(), pattern.as_str()) else {
            fail!("An operand of LIKE is NULL")
        };
        patterns.with(pattern, |regex| Ok(regex.is_match(text).into()))
    }))
}

/// Unlike in ksqlDB, wildcards match line breaks, so that `'%error%'` finds a stack trace.
fn like_regex(pattern: &str, escape: Option<char>) -> Outcome<Regex> {
    let mut characters = pattern.chars();
    let mut regex = String::from(r"(?s)\A");
    let literal = |character: char| regex::escape(character.encode_utf8(&mut [0; 4]));
    while let Some(character) = characters.next() {
        regex +=
            &match character {
                _ if Some(character) == escape => literal(characters.next().ok_or_else(|| {
                    Failure::new("LIKE pattern must not end with escape character")
                })?),
                '%' => ".*".to_owned(),
                '_' => ".".to_owned(),
                _ => literal(character),
            };
    }
    Regex::new(&(regex + r"\z")).map_err(|_| Failure::new("The pattern of LIKE is too long"))
}
