//! Builds the Redis commands for one record.

use std::borrow::Cow;

use ottla_connect_api::{ConnectError, Data, Record, Result, Value};
use ottla_data::java_text::exact_text;
use ottla_data::json::{Style, read_plain, write_plain};
use redis::{Cmd, cmd};

use crate::config::{Kind, Layout, MAX_TTL_SECONDS};

pub(crate) fn key(record: &Record, layout: &Layout) -> Result<Vec<u8>> {
    let mut key = layout
        .keyspace
        .replace("${topic}", &record.topic)
        .into_bytes();
    if !layout.kind.is_collection() {
        if !key.is_empty() {
            key.extend_from_slice(layout.separator.as_bytes());
        }
        key.extend_from_slice(&member(record)?);
    }
    Ok(key)
}

/// Returns whether a record's commands end with `EXPIRE`, which works on a key of any type.
pub(crate) fn sets_expiry(record: &Record, layout: &Layout) -> bool {
    layout.kind != Kind::String
        && !record.value.value.is_null()
        && matches!(ttl(record, layout), Ok(Some(_)))
}

/// Returns the commands that write a record, or that remove its entry if the value is null.
pub(crate) fn build_commands(record: &Record, layout: &Layout) -> Result<Vec<Cmd>> {
    let key = key(record, layout)?;
    let on_key = |name: &str, arguments: &[&[u8]]| {
        let mut command = cmd(name);
        command.arg(&key[..]).arg(arguments);
        command
    };
    let data = &record.value;

    if data.value.is_null() {
        return Ok(match layout.kind {
            Kind::String | Kind::Hash | Kind::Json => vec![on_key("DEL", &[])],
            Kind::Set => vec![on_key("SREM", &[&member(record)?])],
            Kind::SortedSet => vec![on_key("ZREM", &[&member(record)?])],
            Kind::Stream | Kind::List => Vec::new(),
        });
    }

    let ttl = ttl(record, layout)?.map(|seconds| seconds.to_string());
    let mut commands = match layout.kind {
        Kind::String => {
            if matches!(
                data.value,
                Value::Array(_) | Value::Map(_) | Value::Struct(_)
            ) {
                return Err(shape_error(
                    data,
                    "the value must be a string or bytes; use StringConverter or \
                     ByteArrayConverter",
                ));
            }
            let mut command = on_key("SET", &[&bytes(&data.value)]);
            command.arg(ttl.as_deref().map(|seconds| ("EX", seconds)));
            return Ok(vec![command]);
        }
        Kind::Hash => {
            let (nulls, present): (Vec<_>, Vec<_>) = fields(data)?
                .into_iter()
                .partition(|(_, value)| value.is_null());
            let nulls: Vec<&[u8]> = nulls.iter().map(|(name, _)| &**name).collect();
            let set = (!present.is_empty()).then(|| with_pairs(on_key("HSET", &[]), &present));
            set.into_iter()
                .chain((!nulls.is_empty()).then(|| on_key("HDEL", &nulls)))
                .collect()
        }
        Kind::Stream => match fields(data)?
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .collect::<Vec<_>>()
        {
            present if present.is_empty() => {
                return Err(ConnectError::data("all fields of the value are null"));
            }
            present => vec![with_pairs(on_key("XADD", &[b"*"]), &present)],
        },
        Kind::Json => vec![on_key("JSON.SET", &[b"$", &json(data)?])],
        Kind::List => vec![on_key("RPUSH", &[&member(record)?])],
        Kind::Set => vec![on_key("SADD", &[&member(record)?])],
        Kind::SortedSet => vec![on_key(
            "ZADD",
            &[score(data)?.to_string().as_bytes(), &member(record)?],
        )],
    };
    commands.extend(ttl.map(|seconds| on_key("EXPIRE", &[seconds.as_bytes()])));
    Ok(commands)
}

/// With a schema, later records would fail too, so the error must not be skippable.
fn shape_error(data: &Data, message: &str) -> ConnectError {
    if data.schema.is_some() {
        ConnectError::failed(message)
    } else {
        ConnectError::data(message)
    }
}

/// Returns strings and bytes unchanged, and formats other values like Java's `toString`.
fn bytes(value: &Value) -> Cow<'_, [u8]> {
    match value {
        Value::String(text) => text.as_bytes().into(),
        Value::Bytes(bytes) => bytes[..].into(),
        _ => exact_text(value).into_bytes().into(),
    }
}

fn member(record: &Record) -> Result<Cow<'_, [u8]>> {
    let key = bytes(&record.key.value);
    if record.key.value.is_null() || key.is_empty() {
        Err(ConnectError::data("the record has no key"))
    } else {
        Ok(key)
    }
}

type Pair<'a> = (Cow<'a, [u8]>, &'a Value);

/// Nulls are kept, because the converter has already applied any defaults.
fn fields(data: &Data) -> Result<Vec<Pair<'_>>> {
    match &data.value {
        Value::Struct(fields) => {
            let pairs = fields.schema().fields().iter().zip(fields.values());
            Ok(pairs
                .map(|(field, value)| (field.name.as_bytes().into(), value))
                .collect())
        }
        Value::Map(pairs) => Ok(pairs
            .iter()
            .map(|(name, value)| (bytes(name), value))
            .collect()),
        _ => Err(shape_error(
            data,
            "the value has no fields; check value.converter, or set redis.type=STRING",
        )),
    }
}

fn with_pairs(mut command: Cmd, pairs: &[Pair]) -> Cmd {
    for (name, value) in pairs {
        command.arg(&**name).arg(&*bytes(value));
    }
    command
}

/// Returns a value as JSON. A string or bytes must already be JSON.
fn json(data: &Data) -> Result<Cow<'_, [u8]>> {
    if matches!(data.value, Value::String(_) | Value::Bytes(_)) {
        let text = bytes(&data.value);
        return read_plain(&text).map(|_| text);
    }
    let mut text = Vec::new();
    write_plain(
        &mut text,
        data,
        Style {
            replace_null_with_default: false,
            ..Style::default()
        },
    )
    .map(|()| text.into())
}

fn score(data: &Data) -> Result<f64> {
    let score = str::from_utf8(&bytes(&data.value))
        .ok()
        .and_then(|text| text.parse::<f64>().ok());
    score
        .filter(|score| !score.is_nan())
        .ok_or_else(|| match data.value {
            Value::Array(_) | Value::Map(_) | Value::Struct(_) => shape_error(
                data,
                "the value must be a number; extract one with ExtractField",
            ),
            Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => {
                shape_error(data, "the value must be a number; use TimestampConverter")
            }
            Value::Boolean(_) => shape_error(data, "the value must be a number"),
            _ => ConnectError::data("the value is not a number, so it cannot be a score"),
        })
}

/// Returns the time to live from the record's header, or else from the config.
fn ttl(record: &Record, layout: &Layout) -> Result<Option<i64>> {
    let Some(default) = layout.ttl else {
        return Ok(None);
    };
    let own = match record
        .headers
        .iter()
        .find(|header| header.key == "redis.key.ttl")
    {
        Some(header) => str::from_utf8(&bytes(&header.data.value))
            .ok()
            .and_then(|text| text.parse().ok())
            .filter(|own| *own <= MAX_TTL_SECONDS),
        None => Some(-1),
    };
    let own = own
        .ok_or_else(|| ConnectError::data("the header redis.key.ttl is not a number of seconds"))?;
    Ok([own, default].into_iter().find(|seconds| *seconds > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(kind: Kind, value: Value) -> Result<String> {
        let layout = Layout {
            kind,
            keyspace: "in-${topic}".to_owned(),
            separator: ":".to_owned(),
            ttl: Some(9),
            is_atomic: false,
        };

        let words = |command: &Cmd| {
            let packed = String::from_utf8(command.get_packed_command()).unwrap();
            packed
                .lines()
                .skip(2)
                .step_by(2)
                .collect::<Vec<_>>()
                .join(" ")
        };

        Ok(build_commands(
            &Record::new("t", Data::schemaless(7), Data::schemaless(value)),
            &layout,
        )?
        .iter()
        .map(words)
        .collect::<Vec<_>>()
        .join("; "))
    }

    #[test]
    fn each_type_has_its_commands() {
        let object = || read_plain(br#"{"a":1.5,"b":null}"#).unwrap();
        assert_eq!(
            commands(Kind::String, "x".into()).unwrap(),
            "SET in-t:7 x EX 9"
        );
        assert_eq!(
            commands(Kind::Hash, object()).unwrap(),
            "HSET in-t:7 a 1.5; HDEL in-t:7 b; EXPIRE in-t:7 9"
        );
        assert_eq!(
            commands(Kind::Json, object()).unwrap(),
            r#"JSON.SET in-t:7 $ {"a":1.5,"b":null}; EXPIRE in-t:7 9"#
        );
        assert_eq!(
            commands(Kind::Stream, object()).unwrap(),
            "XADD in-t * a 1.5; EXPIRE in-t 9"
        );
        assert!(commands(Kind::Json, "{".into()).is_err());
    }

    #[test]
    fn a_tombstone_never_deletes_a_collection() {
        let kinds = [
            Kind::Hash,
            Kind::Set,
            Kind::SortedSet,
            Kind::List,
            Kind::Stream,
        ];
        assert_eq!(
            kinds.map(|kind| commands(kind, Value::Null).unwrap()),
            ["DEL in-t:7", "SREM in-t 7", "ZREM in-t 7", "", ""]
        );
    }

    #[test]
    fn a_null_does_not_become_its_default() {
        use ottla_connect_api::{Field, Schema, SchemaRef, Struct, Type};
        let field = Field::new(
            "a",
            Schema::new(Type::Int32)
                .with_optional(true)
                .with_default(5.into()),
        );
        let schema: SchemaRef = Schema::structure(vec![field]).into();
        let data = Data::new(schema.clone(), Struct::new(schema, vec![Value::Null]));
        assert!(fields(&data).unwrap()[0].1.is_null());
        assert_eq!(&*json(&data).unwrap(), br#"{"a":null}"#);
    }

    #[test]
    fn a_non_numeric_score_schema_is_not_a_data_error() {
        use ottla_connect_api::{ErrorKind, Schema, SchemaRef};
        let time = Data::new(SchemaRef::from(Schema::timestamp()), Value::Timestamp(1));
        assert_eq!(
            [time, Data::schemaless(true)].map(|data| score(&data).unwrap_err().kind()),
            [ErrorKind::Failed, ErrorKind::Data]
        );
    }

    #[test]
    fn a_time_keeps_its_milliseconds() {
        use ottla_connect_api::{Field, Schema, SchemaRef, Struct, Type};
        let schema: SchemaRef =
            Schema::structure(vec![Field::new("at", Schema::new(Type::Int64))]).into();
        let key = |ms| Value::from(Struct::new(schema.clone(), vec![Value::Timestamp(ms)]));
        assert_eq!(
            &*bytes(&key(1007)),
            b"Struct{at=Thu Jan 01 00:00:01.007 UTC 1970}"
        );
        assert_eq!(
            &*bytes(&Value::Timestamp(-1)),
            b"Wed Dec 31 23:59:59.999 UTC 1969"
        );
        for whole in [key(1000), read_plain(br#"{"a":[1,null],"b":{}}"#).unwrap()] {
            assert_eq!(&*bytes(&whole), whole.to_string().as_bytes());
        }
    }
}
