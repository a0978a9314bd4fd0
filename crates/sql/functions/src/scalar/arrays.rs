//! Array functions. Indexes are 1-based, and NULL elements get no special treatment.

use std::cmp::Ordering;
use std::collections::HashSet;

use ottla_sql_language::{SqlType, Value};

use crate::arguments::{Arguments, int_from_usize};
use crate::context::{Code, Context};
use crate::failure::{Outcome, fail};
use crate::function::{Function, functions};
use crate::java;
use crate::limits::{self, push_bounded};

pub(crate) const FUNCTIONS: &[Function] = functions! { "ARRAY":
    "ARRAY_CONCAT" ["ARRAY<T> left, ARRAY<T> right -> ARRAY<T>"] "Appends the second array to the first. The result is NULL only if both are."
        Plain(concat).accepting_null();
    "ARRAY_CONTAINS" ["ARRAY<T> array, T val -> BOOLEAN"] "Returns whether an array has an element."
        Plain(|a| Ok(a.items(0).contains(a.get(1)).into())).accepting_null().in_upper_case();
    "ARRAY_DISTINCT" ["ARRAY<T> input -> ARRAY<T>"] "Keeps only the first of equal elements." Plain(|a| distinct(a.items(0).iter()));
    "ARRAY_EXCEPT" ["ARRAY<T> left, ARRAY<T> right -> ARRAY<T>"] "Returns the distinct elements of the first array that the second lacks."
        Plain(|a| filter_by_membership(a, false));
    "ARRAY_INTERSECT" ["ARRAY<T> left, ARRAY<T> right -> ARRAY<T>"] "Returns the distinct elements that both arrays have."
        Plain(|a| filter_by_membership(a, true));
    "ARRAY_JOIN" ["ARRAY<T> array -> VARCHAR", "ARRAY<T> array, VARCHAR delimiter -> VARCHAR"]
        "Joins booleans, numbers or strings with a delimiter, or with commas." Plain(join).accepting_null().in_upper_case();
    "ARRAY_LENGTH" ["ARRAY<T> array -> INT"] "Returns the number of elements." Plain(|a| Ok(int_from_usize(a.items(0).len()))).in_upper_case();
    "ARRAY_MAX" ["ARRAY<T> input -> T"] "Returns the largest element that is not NULL." Plain(|a| java::min_or_max(a.items(0), Ordering::Greater));
    "ARRAY_MIN" ["ARRAY<T> input -> T"] "Returns the smallest element that is not NULL." Plain(|a| java::min_or_max(a.items(0), Ordering::Less));
    "ARRAY_REMOVE" ["ARRAY<T> array, T victim -> ARRAY<T>"] "Removes every element that equals a value." Plain(remove).accepting_null();
    "ARRAY_SORT" ["ARRAY<T> input -> ARRAY<T>", "ARRAY<T> input, VARCHAR direction -> ARRAY<T>"]
        "Sorts in the direction 'ASC', or 'DESC' if that is given. NULLs come last." Plain(sort);
    "ARRAY_UNION" ["ARRAY<T> left, ARRAY<T> right -> ARRAY<T>"] "Returns the distinct elements of both arrays."
        Plain(|a| distinct(a.items(0).iter().chain(a.items(1))));
    "GENERATE_SERIES" ["INT|BIGINT: #! start, #! end -> ARRAY<#>", "INT|BIGINT: #! start, #! end, INT! step -> ARRAY<#>"]
        "Returns the numbers from start to end, both included." Lambda(generate_series).in_upper_case();
    "SLICE" ["ARRAY<T> in, INT from, INT to -> ARRAY<T>"]
        "Returns the elements between two positions, both included. A NULL position stands for \
         that end of the array."
        Plain(slice).accepting_null();
};

fn concat(arguments: Arguments) -> Outcome {
    if arguments.0.iter().all(Value::is_null) {
        return Ok(Value::Null);
    }
    limits::collect_array(arguments.items(0).iter().chain(arguments.items(1)).cloned())
}

fn distinct<'a>(items: impl Iterator<Item = &'a Value>) -> Outcome {
    let mut seen = HashSet::new();
    limits::collect_array(items.filter(|item| seen.insert(*item)).cloned())
}

fn filter_by_membership(arguments: Arguments, is_member: bool) -> Outcome {
    let right: HashSet<&Value> = arguments.items(1).iter().collect();
    distinct(
        arguments
            .items(0)
            .iter()
            .filter(|item| right.contains(item) == is_member),
    )
}

fn join(arguments: Arguments) -> Outcome {
    let Value::Array(items) = arguments.get(0) else {
        return Ok(Value::Null);
    };

    let delimiter = if arguments.0.len() == 1 {
        ","
    } else {
        arguments.text_or(1, "")
    };
    let mut out = String::new();

    for (index, item) in items.iter().enumerate() {
        use Value::{BigInt, Boolean, Decimal, Double, Integer, Null};
        if !matches!(
            item,
            Null | Boolean(_) | Integer(_) | BigInt(_) | Double(_) | Decimal(_) | Value::String(_)
        ) {
            fail!("Only booleans, numbers and strings can be joined. Cast the elements to STRING");
        }
        push_bounded(&mut out, if index == 0 { "" } else { delimiter })?;
        push_bounded(&mut out, &java::text(item, &SqlType::String)?)?;
    }

    Ok(out.into())
}

fn remove(arguments: Arguments) -> Outcome {
    let Value::Array(items) = arguments.get(0) else {
        return Ok(Value::Null);
    };
    Ok(Value::array(
        items
            .iter()
            .filter(|item| *item != arguments.get(1))
            .cloned(),
    ))
}

fn sort(arguments: Arguments) -> Outcome {
    let is_descending = match arguments.text_or(1, "ASC").to_ascii_uppercase().as_str() {
        "ASC" | "ASCENDING" => false,
        "DESC" | "DESCENDING" => true,
        _ => return Ok(Value::Null),
    };
    // NULLs go last. The others are first checked to be comparable, because sorting cannot fail.
    let (nulls, mut items): (Vec<&Value>, Vec<&Value>) =
        arguments.items(0).iter().partition(|item| item.is_null());
    items
        .windows(2)
        .try_for_each(|pair| java::compare(pair[0], pair[1]).map(drop))?;
    let order = |left, right| java::compare(left, right).unwrap_or(Ordering::Equal);
    items.sort_by(|left, right| {
        if is_descending {
            order(*right, *left)
        } else {
            order(*left, *right)
        }
    });
    Ok(Value::array(items.into_iter().chain(nulls).cloned()))
}

/// Checks the row budget before allocating, because many queries may allocate at once.
fn generate_series(arguments: Arguments, _: &[Code], context: &mut Context) -> Outcome {
    let start = i128::from(arguments.integer(0)?);
    let end = i128::from(arguments.integer(1)?);
    let step = i128::from(arguments.integer_or(2, if end > start { 1 } else { -1 }));
    if step == 0 {
        fail!("GENERATE_SERIES step cannot be zero");
    }

    if (end - start).signum() == -step.signum() {
        fail!("GENERATE_SERIES step has wrong sign");
    }

    let steps = (end - start) / step;
    let count = usize::try_from(steps + 1).unwrap_or(usize::MAX);
    limits::check_elements(count)?;
    context.ensure_capacity(count * limits::ELEMENT_BYTES)?;
    let is_int = matches!(arguments.get(0), Value::Integer(_));

    // A `usize` range has an exact length, so the array is allocated only once.
    let numbers = (0..count).map(|index| start + index as i128 * step);
    Ok(Value::array(numbers.map(|number| {
        if is_int {
            Value::Integer(number as i32)
        } else {
            Value::BigInt(number as i64)
        }
    })))
}

fn slice(arguments: Arguments) -> Outcome {
    let Value::Array(items) = arguments.get(0) else {
        return Ok(Value::Null);
    };
    let start = usize::try_from(arguments.integer_or(1, 1) - 1);
    let end = usize::try_from(arguments.integer_or(2, items.len() as i64));
    let part = start
        .ok()
        .zip(end.ok())
        .and_then(|(start, end)| items.get(start..end));
    Ok(part.map(|part| Value::Array(part.into())).into())
}
