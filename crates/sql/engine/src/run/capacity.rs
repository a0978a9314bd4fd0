//! Detects values that a query's internal formats cannot represent. Writing one would stop the
//! query again after every restart.

use std::ops::RangeInclusive;

use ottla_sql_formats::{Format, rescale_exact};
use ottla_sql_language::{SqlType, Value};

/// The epoch days of years -9999 to 9999.
const PROTOBUF_DAYS: RangeInclusive<i32> = -4_371_587..=2_932_896;

fn is_protobuf(format: Format) -> bool {
    matches!(format, Format::Protobuf | Format::ProtobufNoSr)
}

fn checks_precision(format: Format) -> bool {
    matches!(format, Format::Avro | Format::Delimited | Format::Json)
}

pub(super) fn has_unrepresentable_values(format: Format, sql_type: &SqlType) -> bool {
    match sql_type {
        SqlType::Decimal { .. } => checks_precision(format),
        SqlType::Date | SqlType::Timestamp => is_protobuf(format),
        SqlType::Array(item) => is_protobuf(format) || has_unrepresentable_values(format, item),
        SqlType::Map(_, value) => has_unrepresentable_values(format, value),
        SqlType::Struct(fields) => fields
            .iter()
            .any(|field| has_unrepresentable_values(format, &field.sql_type)),
        _ => false,
    }
}

/// Whether the format reads a NULL inside a value of the type back as an empty array or map.
pub(super) fn loses_nulls(format: Format, sql_type: &SqlType) -> bool {
    let is_collection = |part: &SqlType| matches!(part, SqlType::Array(_) | SqlType::Map(..));
    let holds_collection = |outer: &SqlType| match outer {
        SqlType::Array(part) | SqlType::Map(_, part) => is_collection(part),
        SqlType::Struct(fields) => fields.iter().any(|field| is_collection(&field.sql_type)),
        _ => false,
    };
    is_protobuf(format) && sql_type.contains(&holds_collection)
}

/// Fails if the value does not round-trip through the format.
pub(super) fn check_representable(
    format: Format,
    value: &Value,
    sql_type: &SqlType,
) -> Result<(), String> {
    match (value, sql_type) {
        // Rounding up can exceed the type's precision.
        (Value::Decimal(number), SqlType::Decimal { precision, scale })
            if checks_precision(format) =>
        {
            rescale_exact((**number).clone(), *precision, *scale).map(drop)
        }
        (Value::Date(days), _) if is_protobuf(format) && !PROTOBUF_DAYS.contains(days) => Err(
            format!("{format} cannot hold a date whose year has more than four digits"),
        ),
        (Value::Timestamp(ms), _)
            if is_protobuf(format) && ms.div_euclid(1000).checked_mul(1000).is_none() =>
        {
            Err(format!("timestamp {ms} is out of range for {format}"))
        }
        (Value::Array(items), _) if is_protobuf(format) && items.iter().any(Value::is_null) => {
            Err(format!("{format} cannot hold a NULL in an array"))
        }
        (Value::Array(items), SqlType::Array(of_items)) => items
            .iter()
            .try_for_each(|item| check_representable(format, item, of_items)),
        (Value::Map(entries), SqlType::Map(_, of_values)) => entries
            .values()
            .try_for_each(|entry| check_representable(format, entry, of_values)),
        (Value::Struct(values), SqlType::Struct(fields)) => values
            .iter()
            .zip(fields.iter())
            .try_for_each(|(value, field)| check_representable(format, value, &field.sql_type)),
        _ => Ok(()),
    }
}
