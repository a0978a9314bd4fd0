//! Comparisons, `IN`, and the keys by which values are ordered.

use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::times::{parse_instant, time_of_day};
use ottla_sql_language::{SqlError, SqlResult, Value};

use super::cast::{DecimalRounding, cast_to, conversion};
use super::common_type::{coerce, common_type, conversion_hint, unify};
use super::constants::{constant_text, parse_if_numeric};
use super::decimals::{self, ANY_DECIMAL};
use super::epoch_times::epoch_count;
use super::interval::Interval;
use super::leaves::{map_leaf_types, map_leaves};
use super::nested;
use super::time_arithmetic::days_as_interval;
use super::values::{excerpt, items, text};
use crate::expression::{Expr, Kind};
use crate::function::{Failure, Function, Outcome};
use crate::ordering;
use crate::types::{TimeForm, Type};

const MAX_LINEAR_SEARCH_ITEMS: usize = 8;
/// The maximum node count of an expression that is re-evaluated for each list item.
const SMALL_EXPRESSION: usize = 16;

pub(crate) fn compare(operator: ComparisonOperator, left: Expr, right: Expr) -> SqlResult<Expr> {
    let (left, right) = coerce_operands(left, right)?;
    Ok(Expr::new(
        Kind::Compare(operator),
        Type::Boolean,
        vec![left, right],
    ))
}

/// Coerces both operands for [`ordering::compare`], preferably the constant, to allow pushdown.
pub(crate) fn coerce_operands(left: Expr, right: Expr) -> SqlResult<(Expr, Expr)> {
    let left = coerce_constant(coerce_inferred(left, &right)?, &right);
    let right = coerce_constant(coerce_inferred(right, &left)?, &left);
    let Some(common) = common_type(
        (&left.ty, left.as_constant().is_some()),
        (&right.ty, right.as_constant().is_some()),
    ) else {
        return Err(SqlError::new(format!(
            "Cannot compare {} to {}. {}",
            left.ty,
            right.ty,
            conversion_hint(&left.ty, &right.ty)
        )));
    };
    let converted = |side: Expr| match (&side.ty, &common) {
        (Type::Decimal { .. }, Type::Decimal { .. }) => Ok(side),
        // Use a fixed decimal type, so that all items of an IN list get the same coercion.
        (Type::Integer | Type::BigInt, Type::Decimal { .. }) => coerce(side, &ANY_DECIMAL),
        _ => coerce(side, &common).map(sort_key),
    };
    Ok((converted(left)?, converted(right)?))
}

/// Lets the other operand decide how to compare a value whose type nobody declared.
fn coerce_inferred(value: Expr, other: &Expr) -> SqlResult<Expr> {
    if other.ty == Type::Interval
        || constant_text(other).is_some_and(|text| decimals::parse(text).is_none())
    {
        return days_as_interval(value);
    }

    if !value.is_inferred_text() || !other.ty.is_number() {
        return Ok(value);
    }

    Ok(Expr::strict_call(
        "AS NUMBER",
        ANY_DECIMAL,
        vec![value],
        |values| {
            let advice = "Put the number in quotes, or convert the text with TRY_CAST.";
            let failure = || {
                Failure::Fatal(format!(
                    "Cannot compare {} to a number. {advice}",
                    excerpt(text(&values[0]))
                ))
            };
            decimals::parse(text(&values[0]).trim())
                .map(Value::from)
                .ok_or_else(failure)
        },
    ))
}

/// Coerces a constant to the other operand's type, if that is lossless.
fn coerce_constant(constant: Expr, other: &Expr) -> Expr {
    let constant = if other.ty.is_number() {
        parse_if_numeric(constant)
    } else {
        constant
    };
    let Some(value) = constant.as_constant() else {
        return constant;
    };

    if let (Some(text), Type::TimeText(form)) = (constant_text(&constant), &other.ty) {
        let form = match form {
            TimeForm::OfDay => time_of_day(text).map(|_| TimeForm::OfDay),
            _ => parse_instant(text).map(|_| TimeForm::Instant),
        };
        return Expr {
            ty: form.map_or(constant.ty, Type::TimeText),
            ..constant
        };
    }

    let can_narrow = match (&constant.ty, &other.ty) {
        _ if other.as_constant().is_some() || value.is_null() => false,
        (Type::BigInt | Type::Decimal { .. }, Type::Integer | Type::BigInt)
        | (Type::Double, Type::Decimal { .. })
        | (Type::Timestamp, Type::Date) => true,
        // Above this bound, a double cannot represent every integer.
        (Type::Double, Type::Integer | Type::BigInt) => {
            matches!(value, Value::Double(number) if number.abs() < 9e15)
        }
        _ => false,
    };

    let narrow = || {
        let narrowed = conversion(&constant.ty, &other.ty, DecimalRounding::Kept)?(value).ok()?;
        let restored =
            conversion(&other.ty, &constant.ty, DecimalRounding::Kept)?(&narrowed).ok()?;
        ordering::compare(&restored, value)
            .is_eq()
            .then(|| Expr::constant(narrowed, other.ty.clone()))
    };
    can_narrow.then(narrow).flatten().unwrap_or(constant)
}

/// Returns whether values can be equal although they print differently.
pub(crate) fn needs_normalization(ty: &Type) -> bool {
    ty.contains(&|inner| matches!(inner, Type::TimeText(_) | Type::Interval | Type::Map(..)))
}

/// Returns the sort and group key: a time string's instant, or an interval's length.
pub(crate) fn sort_key(value: Expr) -> Expr {
    if !needs_normalization(&value.ty) {
        return value;
    }
    let from = value.ty.clone();
    let ty = map_leaf_types(&from, &|leaf| {
        if needs_normalization(leaf) {
            Type::BigInt
        } else {
            leaf.clone()
        }
    });
    Expr::strict_call("KEY", ty, vec![value], move |values| {
        key_of(&values[0], &from)
    })
}

/// Normalizes a value for [`ordering::compare`], including the order of map entries.
pub(crate) fn key_of(value: &Value, ty: &Type) -> Outcome {
    map_leaves(value, ty, true, &|leaf, ty| match ty {
        Type::Interval => Ok(Interval::from_value(leaf).length().into()),
        Type::TimeText(TimeForm::Epoch { digits, .. }) => epoch_count(leaf, *digits),
        Type::TimeText(TimeForm::OfDay) => epoch_count(leaf, 6),
        Type::TimeText(_) => {
            let unreadable =
                || Failure::NoValue(format!("Cannot read {} as TIMESTAMP", excerpt(text(leaf))));
            parse_instant(text(leaf))
                .map(Value::BigInt)
                .ok_or_else(unreadable)
        }
        _ => Ok(leaf.clone()),
    })
}

pub(crate) fn in_list(value: Expr, list: Vec<Expr>) -> SqlResult<Expr> {
    let is_volatile =
        |part: &Expr| matches!(&part.kind, Kind::Call(function) if function.is_volatile);
    let can_repeat = value.walk().nth(SMALL_EXPRESSION).is_none() && !value.walk().any(is_volatile);
    let uses_sets = list.len() > MAX_LINEAR_SEARCH_ITEMS || !can_repeat;

    // Items may coerce the value differently, so build one lookup set per coercion.
    let mut tests = Vec::new();
    let mut sets = Vec::<(Expr, Type, Vec<Value>)>::new();
    for item in &list {
        let (wanted, item) = comparable_item(&value, item)?;
        match item.as_constant().filter(|_| uses_sets) {
            None => tests.push(Expr::new(
                Kind::Compare(ComparisonOperator::Equal),
                Type::Boolean,
                vec![wanted, item],
            )),
            Some(member) => match sets.iter_mut().find(|(known, ..)| *known == wanted) {
                Some((.., members)) => members.push(member.clone()),
                None => sets.push((wanted, item.ty.clone(), vec![member.clone()])),
            },
        }

        // Avoid duplicating the value: it may be volatile, or grow exponentially when nested.
        if !can_repeat && tests.len() + sets.len() > 1 {
            let (_, mut all) = unify([value].into_iter().chain(list).collect())?;
            return search(all.remove(0), nested::array(all)?);
        }
    }

    tests.extend(
        sets.into_iter()
            .map(|(wanted, ty, members)| in_set(wanted, ty, members)),
    );

    Ok(match tests.len() {
        0 => Expr::call(
            Function::new("IN NOTHING", |_| Ok(false.into())).accepting_null(),
            Type::Boolean,
            vec![value],
        ),
        1 => tests.remove(0),
        _ => Expr::new(Kind::Or, Type::Boolean, tests),
    })
}

/// Like ksqlDB, allows `string IN (1, 2)` by converting the numeric constants to strings.
fn comparable_item(value: &Expr, item: &Expr) -> SqlResult<(Expr, Expr)> {
    let can_be_text = value.ty == Type::String
        && item.as_constant().is_some()
        && (item.ty.is_number() || item.ty == Type::Boolean);
    if can_be_text && value.is_inferred_text() && item.ty.is_number() {
        // A string that is not a number matches no item, and must not fail the query.
        let number = Expr::strict_call(
            "NORMALIZE NUMBER",
            Type::String,
            vec![value.clone()],
            |values| Ok(normalize_number(&values[0])),
        );
        let item = cast_to(item.clone(), &Type::String)?;
        return Ok((
            number,
            Expr::constant(item.as_constant().map(normalize_number), Type::String),
        ));
    }

    match coerce_operands(value.clone(), item.clone()) {
        Err(_) if can_be_text => {
            coerce_operands(value.clone(), cast_to(item.clone(), &Type::String)?)
        }
        sides => sides,
    }
}

fn normalize_number(value: &Value) -> Value {
    decimals::parse(text(value).trim()).map_or_else(
        || value.clone(),
        |number| number.normalized().to_string().into(),
    )
}

/// Binds `wanted IN (members)` for constant members of type `ty`, as a binary search.
fn in_set(wanted: Expr, ty: Type, mut members: Vec<Value>) -> Expr {
    members.sort_by(ordering::compare);
    Expr::strict_call(
        "IN",
        Type::Boolean,
        vec![
            wanted,
            Expr::constant(Value::array(members), Type::array(ty)),
        ],
        |values| {
            let members = items(&values[1]);
            let is_found = members
                .binary_search_by(|member| ordering::compare(member, &values[0]))
                .is_ok();
            // NULL is sorted last.
            Ok(if !is_found && members.last().is_some_and(Value::is_null) {
                Value::Null
            } else {
                is_found.into()
            })
        },
    )
}

/// `value = ANY(array)`. It is NULL if no element equals the value and a comparison is NULL.
pub(crate) fn in_array(value: Expr, array: Expr) -> SqlResult<Expr> {
    match (array.as_constant(), &array.ty) {
        (Some(Value::Array(elements)), Type::Array(item)) => in_list(
            value,
            elements
                .iter()
                .map(|element| Expr::constant(element.clone(), Type::clone(item)))
                .collect(),
        ),
        _ => search(value, array),
    }
}

/// Builds `value = ANY(array)`.
fn search(value: Expr, array: Expr) -> SqlResult<Expr> {
    let item = match &array.ty {
        Type::Array(item) => Type::clone(item),
        Type::Null => Type::Null,
        other => {
            return Err(SqlError::new(format!(
                "ANY and ALL need an ARRAY or a subquery, not {other}. Use IN for a list of values."
            )));
        }
    };

    let value = if item.is_time_text() {
        coerce_constant(value, &Expr::constant(Value::Null, item.clone()))
    } else {
        value
    };

    let Some(common) = common_type((&value.ty, value.as_constant().is_some()), (&item, false))
    else {
        return Err(SqlError::new(format!(
            "Cannot compare {} to {item}. {}",
            value.ty,
            conversion_hint(&value.ty, &item)
        )));
    };

    let operands = vec![
        sort_key(coerce(value, &common)?),
        sort_key(coerce(array, &Type::array(common))?),
    ];

    let function = Function::new("= ANY", |values| {
        let (wanted, Value::Array(elements)) = (&values[0], &values[1]) else {
            return Ok(Value::Null);
        };
        let is_found = !wanted.is_null()
            && elements
                .iter()
                .any(|element| ordering::compare(element, wanted).is_eq());
        let is_unknown = !is_found
            && elements
                .iter()
                .any(|element| element.is_null() || wanted.is_null());
        Ok(if is_unknown {
            Value::Null
        } else {
            is_found.into()
        })
    });

    Ok(Expr::call(
        function.accepting_null(),
        Type::Boolean,
        operands,
    ))
}
