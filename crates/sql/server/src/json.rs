//! JSON encoding of values and schemas for the REST API.

use std::collections::BTreeMap;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sql_functions::{coerce, format_date, format_timestamp, time_text};
use ottla_sql_language::{BigDecimal, Column, Namespace, Row, SqlType, Value, parse_expression};
use ottla_wire::common::java::number;
use serde_json::json;
use serde_json::value::RawValue;

pub(crate) fn write_string(out: &mut Vec<u8>, text: &str) {
    // Writing to memory cannot fail.
    let _ = serde_json::to_writer(out, text);
}

pub(crate) fn write_list<T>(
    out: &mut Vec<u8>,
    brackets: &[u8; 2],
    items: impl Iterator<Item = T>,
    mut write: impl FnMut(&mut Vec<u8>, T),
) {
    out.push(brackets[0]);
    for (index, item) in items.enumerate() {
        out.extend((index > 0).then_some(b','));
        write(out, item);
    }
    out.push(brackets[1]);
}

pub(crate) fn write_row(out: &mut Vec<u8>, row: &[Value], columns: &[Column]) {
    write_list(
        out,
        b"[]",
        row.iter().zip(columns),
        |out, (value, column)| write_value(out, value, &column.sql_type),
    );
}

fn write_value(out: &mut Vec<u8>, value: &Value, sql_type: &SqlType) {
    match (value, sql_type) {
        (Value::Boolean(value), _) => _ = write!(out, "{value}"),
        (Value::Integer(value), _) => _ = write!(out, "{value}"),
        (Value::BigInt(value), _) => _ = write!(out, "{value}"),
        (Value::Double(value), _) if value.is_finite() => {
            out.extend(number::double(*value).bytes())
        }
        (Value::Double(value), _) => write_string(out, &number::double(*value)),
        (Value::Decimal(value), _) => out.extend(value.to_plain_string().bytes()),
        (Value::String(text), _) => write_string(out, text),
        (Value::Bytes(bytes), _) => write_string(out, &STANDARD.encode(bytes)),
        (Value::Date(days), _) => write_string(out, &format_date(i64::from(*days))),
        (Value::Time(ms), _) => write_string(out, &time_text(i64::from(*ms))),
        (Value::Timestamp(ms), _) => write_string(out, &format_timestamp(*ms)),
        (Value::Array(items), SqlType::Array(item)) => {
            write_list(out, b"[]", items.iter(), |out, value| {
                write_value(out, value, item)
            })
        }
        (Value::Map(entries), SqlType::Map(keys, values)) => {
            write_list(out, b"{}", entries.iter(), |out, (key, value)| {
                let start = out.len();
                write_value(out, key, keys);
                // JSON keys must be strings, so quote any other key.
                if out[start] != b'"' {
                    let text = out.split_off(start);
                    write_string(out, &String::from_utf8_lossy(&text));
                }
                out.push(b':');
                write_value(out, value, values);
            })
        }
        (Value::Struct(values), SqlType::Struct(fields)) => write_list(
            out,
            b"{}",
            fields.iter().zip(values.iter()),
            |out, (field, value)| {
                write_string(out, &field.name);
                out.push(b':');
                write_value(out, value, &field.sql_type);
            },
        ),
        _ => out.extend(b"null"),
    }
}

/// Prepares a value for another server by encoding times as numbers. As strings, a TIME would lose
/// its milliseconds, and a TIMESTAMP before year 0 would not parse.
pub(crate) fn to_forwarded_value(value: &Value) -> Value {
    match value {
        Value::Date(number) | Value::Time(number) => Value::Integer(*number),
        Value::Timestamp(ms) => Value::BigInt(*ms),
        Value::Array(items) => Value::array(items.iter().map(to_forwarded_value)),
        Value::Map(entries) => Value::map(
            entries
                .iter()
                .map(|(key, entry)| (to_forwarded_value(key), to_forwarded_value(entry))),
        ),
        Value::Struct(values) => Value::structure(values.iter().map(to_forwarded_value)),
        _ => value.clone(),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueOrigin {
    Client,
    /// Another server, which encodes with [`to_forwarded_value`].
    Server,
}

/// Parses JSON as a value of `sql_type`. Returns `None` on a type mismatch.
pub(crate) fn read_value(
    json: &RawValue,
    sql_type: &SqlType,
    sender: ValueOrigin,
) -> Option<Value> {
    let text = json.get();
    if text == "null" {
        return Some(Value::Null);
    }

    match sql_type {
        SqlType::Boolean => text.parse().ok().map(Value::Boolean),
        SqlType::Integer => text.parse().ok().map(Value::Integer),
        SqlType::BigInt => text.parse().ok().map(Value::BigInt),
        SqlType::Double if matches!(text, "\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"") => {
            text.trim_matches('"').parse().ok().map(Value::Double)
        }
        SqlType::Double => text
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite())
            .map(Value::Double),
        // Skip the precision check: rounding or Protobuf input can exceed the declared type.
        SqlType::Decimal { .. } if sender == ValueOrigin::Server => {
            text.parse::<BigDecimal>().ok().map(Value::from)
        }
        SqlType::Decimal { precision, scale } => {
            read_decimal(text.trim_matches('"'), *precision, *scale)
        }
        SqlType::String => serde_json::from_str::<String>(text).ok().map(Value::from),
        SqlType::Bytes => STANDARD
            .decode(serde_json::from_str::<String>(text).ok()?)
            .ok()
            .map(|bytes| Value::Bytes(bytes.into())),
        SqlType::Date if sender == ValueOrigin::Server => text.parse().ok().map(Value::Date),
        SqlType::Time if sender == ValueOrigin::Server => text.parse().ok().map(Value::Time),
        SqlType::Timestamp if sender == ValueOrigin::Server => {
            text.parse().ok().map(Value::Timestamp)
        }
        SqlType::Date | SqlType::Time | SqlType::Timestamp => coerce(
            &serde_json::from_str::<String>(text).ok()?.into(),
            &SqlType::String,
            sql_type,
        ),
        SqlType::Array(item) => {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            items
                .into_iter()
                .map(|value| read_value(value, item, sender))
                .collect::<Option<_>>()
                .map(Value::Array)
        }
        SqlType::Map(keys, values) => {
            // Try the key as a JSON string, then as the JSON that it contains, such as a number.
            let read_key = |key: &str| {
                let as_json =
                    |json: String| read_value(&RawValue::from_string(json).ok()?, keys, sender);
                as_json(json!(key).to_string()).or_else(|| as_json(key.to_owned()))
            };
            let entries = parse_ordered_entries(text)?
                .into_iter()
                .map(|(key, value)| Some((read_key(&key)?, read_value(value, values, sender)?)));
            entries.collect::<Option<Vec<_>>>().map(Value::map)
        }
        SqlType::Struct(fields) => {
            let name_of: fn(&str) -> String = if sender == ValueOrigin::Server {
                str::to_owned
            } else {
                sql_name
            };
            let given = read_object(text, name_of, &|name| sql_type.field(name).is_some())?;
            let read = |name: &str, sql_type| {
                given.get(name).map_or(Some(Value::Null), |value| {
                    read_value(value, sql_type, sender)
                })
            };
            fields
                .iter()
                .map(|field| read(&field.name, &field.sql_type))
                .collect::<Option<_>>()
                .map(Value::Struct)
        }
    }
}

fn parse_ordered_entries(text: &str) -> Option<Vec<(String, &RawValue)>> {
    let mut entries =
        Vec::from_iter(serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok()?);
    entries.sort_by_key(|(_, value)| value.get().as_ptr());
    Some(entries)
}

/// Reads an object's members by name. A key that unambiguously matches a known name keeps its case.
///
/// Differs: ksqlDB requires backquotes around such keys, and otherwise silently drops the value.
pub(crate) fn read_object<'a>(
    text: &'a str,
    name_of: fn(&str) -> String,
    is_known: &dyn Fn(&str) -> bool,
) -> Option<BTreeMap<String, &'a RawValue>> {
    let name = |key: String| {
        Some(name_of(&key))
            .filter(|name| is_known(name) || !is_known(&key))
            .unwrap_or(key)
    };
    Some(
        parse_ordered_entries(text)?
            .into_iter()
            .map(|(key, value)| (name(key), value))
            .collect(),
    )
}

fn read_decimal(text: &str, precision: u32, scale: u32) -> Option<Value> {
    let number: BigDecimal = Some(text)
        .filter(|text| text.len() <= precision as usize + 32)?
        .parse()
        .ok()?;
    ottla_sql_formats::rescale_exact(number, precision, scale)
        .ok()
        .map(Value::from)
}

/// Parses a row forwarded by another server.
pub(crate) fn read_row(values: &[&RawValue], columns: &[Column]) -> Option<Row> {
    let values = Some(values).filter(|values| values.len() == columns.len())?;
    values
        .iter()
        .zip(columns)
        .map(|(value, column)| read_value(value, &column.sql_type, ValueOrigin::Server))
        .collect()
}

/// Normalizes a JSON key like a SQL identifier: uppercased unless quoted.
pub(crate) fn sql_name(key: &str) -> String {
    use ottla_sql_language::ast::ExprKind;
    match key.starts_with(['`', '"']).then(|| parse_expression(key)) {
        Some(Ok(ottla_sql_language::ast::Expr {
            kind: ExprKind::Column { source: None, name },
            ..
        })) => name.to_string(),
        _ => key.to_uppercase(),
    }
}

/// ksqlDB's `SchemaInfo`.
pub(crate) fn schema_info(sql_type: &SqlType) -> serde_json::Value {
    let mut info = json!({ "type": sql_type.base_name(), "fields": null, "memberSchema": null });
    match sql_type {
        SqlType::Decimal { precision, scale } => {
            info["parameters"] = json!({ "precision": precision, "scale": scale })
        }
        SqlType::Array(member) | SqlType::Map(_, member) => {
            info["memberSchema"] = schema_info(member)
        }
        SqlType::Struct(fields) => {
            info["fields"] = fields
                .iter()
                .map(
                    |field| json!({ "name": &*field.name, "schema": schema_info(&field.sql_type) }),
                )
                .collect()
        }
        _ => {}
    }
    info
}

/// A list of ksqlDB's `FieldInfo`.
pub(crate) fn fields(columns: &[Column]) -> serde_json::Value {
    let field = |column: &Column| {
        let mut field = json!({ "name": &*column.name, "schema": schema_info(&column.sql_type) });
        match &column.namespace {
            Namespace::Key => field["type"] = "KEY".into(),
            Namespace::Headers(key) => {
                (field["type"], field["headerKey"]) = ("HEADER".into(), key.as_deref().into())
            }
            Namespace::Value => {}
        }
        field
    };
    columns.iter().map(field).collect()
}

#[cfg(test)]
mod tests {
    use ottla_sql_language::{NoTypes, parse_schema, parse_type};

    use super::*;

    #[test]
    fn a_row_of_every_type_reads_back() {
        let schema = "a BOOLEAN, b BIGINT, c ARRAY<DOUBLE>, d DECIMAL(30, 2), e BYTES, f DATE, g \
                      TIME, h TIMESTAMP, i MAP<INT, STRUCT<`x` STRING>>";
        let text = r#"[true,9007199254740993,[1.0E10,"NaN",null],1234567890123456789012345678.10,"AAE=","2026-03-07","14:30","2026-03-07T14:30:00.001",{"2":{"x":"\n"},"1":null}]"#;
        let columns = parse_schema(schema, &NoTypes).unwrap().columns;
        let mut out = Vec::new();
        let given = serde_json::from_str::<Vec<&RawValue>>(text)
            .unwrap()
            .into_iter()
            .zip(&columns);
        let row: Row = given
            .map(|(json, column)| read_value(json, &column.sql_type, ValueOrigin::Client).unwrap())
            .collect();
        write_row(&mut out, &row, &columns);
        assert_eq!(String::from_utf8(out).unwrap(), text);
        assert_eq!(forwarded(&row, &columns), Some(row));
    }

    fn forwarded(row: &[Value], columns: &[Column]) -> Option<Row> {
        let mut out = Vec::new();
        write_row(
            &mut out,
            &row.iter().map(to_forwarded_value).collect::<Row>(),
            columns,
        );
        read_row(
            &serde_json::from_slice::<Vec<&RawValue>>(&out).unwrap(),
            columns,
        )
    }

    #[test]
    fn forwarded_rows_round_trip_exactly() {
        let schema = "a ARRAY<DECIMAL(2, 1)>, b STRUCT<t TIME>, c MAP<DATE, TIMESTAMP>";
        let decimals =
            ["10", "1.55", "1.50"].map(|text| Value::from(text.parse::<BigDecimal>().unwrap()));
        let row = vec![
            Value::array(decimals),
            Value::structure([Value::Time(3_723_456)]),
            Value::map([(Value::Date(19_000), Value::Timestamp(-70_000_000_000_000))]),
        ];
        assert_eq!(
            forwarded(&row, &parse_schema(schema, &NoTypes).unwrap().columns),
            Some(row)
        );
    }

    #[test]
    fn lossy_values_are_rejected() {
        for (text, sql_type) in [
            ("1.5", "INT"),
            ("2147483648", "INT"),
            ("1", "STRING"),
            ("1.234", "DECIMAL(9, 2)"),
            ("1e999999999", "DECIMAL(9, 2)"),
        ] {
            let json = RawValue::from_string(text.to_owned()).unwrap();
            assert_eq!(
                read_value(
                    &json,
                    &parse_type(sql_type, &NoTypes).unwrap(),
                    ValueOrigin::Client
                ),
                None,
                "{text}"
            );
        }
    }
}
