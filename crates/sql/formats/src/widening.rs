//! Decides which column type can replace another, after a topic's schema has changed.
//!
//! Invariant: a type widens another only if it reads every record and every stored row that was
//! written with the other, in the same format.

use ottla_sql_language::{Field, SqlType};

use crate::format::Format;

/// Returns whether a column of the type `new` can take the place of one of the type `old`.
pub fn widens(old: &SqlType, new: &SqlType, format: Format) -> bool {
    // These formats have no schema that says how a number or a field was encoded.
    if old == new || matches!(format, Format::Kafka | Format::ProtobufNoSr) {
        return old == new;
    }

    match (old, new) {
        (SqlType::Integer, SqlType::BigInt)
        | (SqlType::Integer | SqlType::BigInt, SqlType::Double) => true,
        (SqlType::Decimal { .. }, SqlType::Decimal { .. }) => common_decimal(old, new) == *new,
        (SqlType::Array(old), SqlType::Array(new)) => widens(old, new, format),
        (SqlType::Map(old_key, old), SqlType::Map(new_key, new)) => {
            old_key == new_key && widens(old, new, format)
        }
        (SqlType::Struct(fields), SqlType::Struct(_)) => fields.iter().all(|field| {
            new.field(&field.name)
                .is_some_and(|(_, new)| widens(&field.sql_type, new, format))
        }),
        (SqlType::String | SqlType::Bytes | SqlType::Struct(_), SqlType::Array(item)) => {
            format == Format::Protobuf && widens(old, item, format)
        }
        (SqlType::Boolean, SqlType::Integer | SqlType::BigInt)
        | (SqlType::String, SqlType::Bytes)
        | (
            SqlType::Boolean | SqlType::Integer | SqlType::BigInt | SqlType::Double,
            SqlType::String,
        ) => format.uses_registry(),
        _ => false,
    }
}

/// Returns a type for `column` that also holds values of the type `written`, if there is one.
pub(crate) fn wider_type(column: &SqlType, written: SqlType, format: Format) -> Option<SqlType> {
    let candidate = match written {
        SqlType::Decimal { .. } => common_decimal(column, &written),
        SqlType::Array(_) => SqlType::array(column.clone()),
        _ => written,
    };
    (candidate != *column && widens(column, &candidate, format)).then_some(candidate)
}

/// Returns the smallest decimal that holds two others, or `second` if one is not a decimal.
fn common_decimal(first: &SqlType, second: &SqlType) -> SqlType {
    let (
        SqlType::Decimal { precision, scale },
        SqlType::Decimal {
            precision: other_precision,
            scale: other_scale,
        },
    ) = (first, second)
    else {
        return second.clone();
    };

    let whole_digits = (precision - scale).max(other_precision - other_scale);
    let scale = *scale.max(other_scale);
    SqlType::Decimal {
        precision: whole_digits + scale,
        scale,
    }
}

/// Returns a struct of `fields`, in which the one at `place` has another type.
pub(crate) fn with_field_type(fields: &[Field], place: usize, sql_type: SqlType) -> SqlType {
    let mut fields = fields.to_vec();
    fields[place].sql_type = sql_type;
    SqlType::Struct(fields.into())
}
