//! Writes values as Connect's `JsonConverter` does with numeric decimals.

use ottla_java::json::{base64, integer, list, stream_string as string};
use ottla_sql_language::{Field, SqlType, Value, double_text};

use crate::decimals;
use crate::error::RecordError;
use crate::layout::type_mismatch;

pub(super) fn encode_member_name(name: &str) -> Box<[u8]> {
    let mut head = Vec::new();
    string(&mut head, name);
    head.push(b':');
    head.into()
}

fn write_object(values: &[Value], fields: &[Field], out: &mut Vec<u8>) -> Result<(), RecordError> {
    list(
        out,
        b"{}",
        values.iter().zip(fields),
        |out, (own, field)| write_member(&field.name, own, &field.sql_type, out),
    )
}

fn write_member(
    name: &str,
    own: &Value,
    sql_type: &SqlType,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    string(out, name);
    out.push(b':');
    write_value(own, sql_type, out)
}

pub(super) fn write_value(
    own: &Value,
    sql_type: &SqlType,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    match (own, sql_type) {
        (Value::Null, _) => out.extend_from_slice(b"null"),
        (Value::Boolean(flag), _) => out.extend_from_slice(if *flag { b"true" } else { b"false" }),
        (Value::Integer(number) | Value::Date(number) | Value::Time(number), _) => {
            integer(out, (*number).into())
        }
        (Value::BigInt(number) | Value::Timestamp(number), _) => integer(out, *number),
        (Value::Double(number), _) if number.is_finite() => {
            out.extend_from_slice(double_text(*number).as_bytes())
        }
        (Value::Double(number), _) => string(out, &double_text(*number)),
        (Value::Decimal(number), _) => {
            out.extend_from_slice(decimals::to_java_string(number).as_bytes())
        }
        (Value::String(text), _) => string(out, text),
        (Value::Bytes(bytes), _) => base64(out, bytes),
        (Value::Array(items), SqlType::Array(of_items)) => {
            list(out, b"[]", items.iter(), |out, item| {
                write_value(item, of_items, out)
            })?
        }
        (Value::Map(entries), SqlType::Map(_, of_values)) => {
            list(out, b"{}", entries.iter(), |out, (key, entry)| {
                write_member(key.as_str().unwrap_or("null"), entry, of_values, out)
            })?;
        }
        (Value::Struct(values), SqlType::Struct(fields)) if values.len() == fields.len() => {
            write_object(values, fields, out)?
        }
        _ => return Err(type_mismatch(sql_type)),
    }

    Ok(())
}
