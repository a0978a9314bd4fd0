//! Limits on value size and on per-row work.
//!
//! Function and constructor results are size-checked; before allocating, if they can grow manyfold.

use ottla_sql_language::{SqlError, SqlResult, SqlType, Value};

use crate::failure::{Failure, Outcome};

/// The maximum size of a computed value. Strings and bytes count their length, and each element,
/// entry or field adds 16 bytes.
pub const MAX_VALUE_BYTES: usize = 16 << 20;

/// The size overhead of each element, entry or field.
pub const ELEMENT_BYTES: usize = 16;

/// The total bytes that an expression may read and create per row. It bounds nested lambdas.
pub(crate) const MAX_WORK_BYTES: usize = 16 * MAX_VALUE_BYTES;

/// Limits type size, which nested lambdas can grow exponentially.
const MAX_TYPE_PARTS: usize = 100_000;

pub(crate) fn check_bytes(bytes: usize) -> Outcome<()> {
    if bytes > MAX_VALUE_BYTES {
        return Err(Failure::too_large(format!(
            "The value would be larger than the limit of {} MiB",
            MAX_VALUE_BYTES >> 20
        )));
    }
    Ok(())
}

pub(crate) fn check_elements(count: usize) -> Outcome<()> {
    check_bytes(count.saturating_mul(ELEMENT_BYTES))
}

/// Adds the size of `value` to `total`, and stops at the limit: elements can share their memory, so
/// a value that is small in memory may be huge when it is written.
pub fn add_size(value: &Value, total: &mut usize) -> Outcome<()> {
    match value {
        Value::String(text) => *total += text.len(),
        Value::Bytes(bytes) => *total += bytes.len(),
        // A decimal digit holds a little over three bits.
        Value::Decimal(number) => *total += number.as_bigint_and_scale().0.bits() as usize / 3,
        Value::Array(items) | Value::Struct(items) => items
            .iter()
            .try_for_each(|item| add_element_size(item, total))?,
        Value::Map(entries) => entries.iter().try_for_each(|(key, value)| {
            add_element_size(key, total).and_then(|()| add_size(value, total))
        })?,
        _ => {}
    }
    check_bytes(*total)
}

pub fn add_element_size(value: &Value, total: &mut usize) -> Outcome<()> {
    *total += ELEMENT_BYTES;
    add_size(value, total)
}

pub(crate) fn push_bounded(text: &mut String, more: &str) -> Outcome<()> {
    check_bytes(text.len() + more.len())?;
    text.push_str(more);
    Ok(())
}

pub(crate) fn push_list<T>(
    out: &mut String,
    [open, separator, close]: [&str; 3],
    items: impl IntoIterator<Item = T>,
    write: impl Fn(T, &mut String) -> Outcome<()>,
) -> Outcome<()> {
    push_bounded(out, open)?;
    for (index, item) in items.into_iter().enumerate() {
        push_bounded(out, if index == 0 { "" } else { separator })?;
        write(item, out)?;
    }
    push_bounded(out, close)
}

/// Collects items into an array, failing at the size limit.
pub(crate) fn collect_array(items: impl IntoIterator<Item = Value>) -> Outcome {
    let items: Vec<Value> = items
        .into_iter()
        .take(MAX_VALUE_BYTES / ELEMENT_BYTES + 1)
        .collect();
    check_elements(items.len())?;
    Ok(Value::Array(items.into()))
}

/// Replaces the elements of an aggregate's state, within the size limit.
pub(crate) fn replace_state(
    state: &mut Value,
    items: impl IntoIterator<Item = Value>,
) -> Outcome<()> {
    let next = Value::array(items);
    add_size(&next, &mut 0)?;
    *state = next;
    Ok(())
}

/// Rejects a type with more than `MAX_TYPE_PARTS` parts.
pub(crate) fn check_type(sql_type: &SqlType) -> SqlResult<()> {
    let mut pending = vec![sql_type];
    let mut parts = 0;
    while let Some(next) = pending.pop() {
        parts += 1;
        if parts > MAX_TYPE_PARTS {
            return Err(SqlError::new(format!(
                "The type of this expression is too complex: more than {MAX_TYPE_PARTS} parts."
            )));
        }
        match next {
            SqlType::Array(item) => pending.push(item),
            SqlType::Map(key, value) => pending.extend([&**key, &**value]),
            SqlType::Struct(fields) => pending.extend(fields.iter().map(|field| &field.sql_type)),
            _ => {}
        }
    }
    Ok(())
}
