//! Serializes a case's input records and deserializes query output. Uses the registered schemas
//! directly, not the serdes under test.

use std::borrow::Cow;
use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_data::registry::Options;
use ottla_data::{BigDecimal, Logical, SchemaRef, Struct, Type, Value};
use ottla_java::decimal;
use ottla_serdes_core::Framed;
use ottla_sql::{Engine, QueryTopic, Source, WindowType};
use ottla_sql_formats::{
    Format, FormatSpec, Part, SchemaCodec, SchemaRegistry, SchemaType, StoredSchema, message_name,
    options_of, rescale_exact, subject, unregistered_schema,
};
use ottla_sql_language::{Column, SqlType, double_text};
use ottla_wire::common::java::number::parse_double;
use ottla_wire::protocol::batch::RecordHeader;

use crate::case::{Record, Window};
use crate::json::{Getters, Json};

#[derive(Clone, Debug)]
pub(crate) struct TopicRecord {
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) timestamp: i64,
    pub(crate) headers: Vec<RecordHeader>,
}

pub(crate) struct DecodedRecord {
    pub(crate) key: Value,
    pub(crate) window: Option<Window>,
    pub(crate) value: Value,
    pub(crate) timestamp: i64,
    pub(crate) headers: Vec<RecordHeader>,
}

pub(crate) fn layout_of_source(source: &Source) -> QueryTopic {
    let key_format = source.key_format.clone();
    let value_format = source.value_format.clone();
    QueryTopic {
        name: source.topic.clone(),
        schema: source.schema.clone(),
        key_format,
        window: source.window,
        value_format,
    }
}

/// Returns a topic's layout, taken from the stream or table backed by that topic.
pub(crate) fn topic_layout(engine: &Engine, topic: &str) -> Result<QueryTopic, String> {
    let of_source = engine
        .sources()
        .find(|source| source.topic == topic)
        .map(|source| layout_of_source(source));
    let internal = || {
        engine
            .queries()
            .flat_map(|query| query.topics())
            .find(|own| own.name == topic)
    };
    of_source
        .or_else(internal)
        .ok_or_else(|| format!("no stream or table has the topic '{topic}'"))
}

/// Splits a serialized key into the key bytes and the window suffix.
pub(crate) fn split_window<'a>(
    layout: &QueryTopic,
    key: &'a [u8],
) -> Result<(&'a [u8], Option<Window>), String> {
    let split_last_time = |bytes: &'a [u8]| {
        bytes
            .split_last_chunk()
            .map(|(rest, time)| (rest, i64::from_be_bytes(*time)))
            .ok_or("the key has no window")
    };
    let Some(window) = layout.window else {
        return Ok((key, None));
    };

    // The suffix is the window's start, preceded by its end for a session.
    let (rest, start) = split_last_time(key)?;
    let is_session = window.kind == WindowType::Session;
    let (rest, end) = if is_session {
        split_last_time(rest)?
    } else {
        (rest, start.saturating_add(window.size_ms.unwrap_or(0)))
    };

    Ok((
        rest,
        Some(Window {
            start,
            end,
            is_session,
        }),
    ))
}

#[derive(Clone, Copy)]
pub(crate) struct Codec<'a> {
    pub(crate) layout: &'a QueryTopic,
    pub(crate) registry: &'a dyn SchemaRegistry,
    pub(crate) reads_doubles: bool,
}

impl Codec<'_> {
    pub(crate) fn write(self, record: &Record) -> Result<TopicRecord, String> {
        let write = |part: Part, json| {
            self.bytes(part, json).map_err(|reason| {
                format!(
                    "cannot write the {} {json} to '{}': {reason}",
                    part.name(),
                    record.topic
                )
            })
        };

        let mut key = write(Part::Key, &record.key)?;
        match (&mut key, self.layout.window, record.window) {
            (Some(key), Some(kind), Some(window)) => {
                key.extend(
                    (kind.kind == WindowType::Session)
                        .then(|| window.end.to_be_bytes())
                        .into_iter()
                        .flatten(),
                );
                key.extend(window.start.to_be_bytes());
            }
            (None, ..) | (_, None, None) => {}
            (_, Some(_), None) => {
                return Err(format!("an input of '{}' needs a window", record.topic));
            }
            (_, None, Some(_)) => {
                return Err(format!(
                    "an input of '{}' has a window, and its source has none",
                    record.topic
                ));
            }
        }

        Ok(TopicRecord {
            key,
            value: write(Part::Value, &record.value)?,
            timestamp: record.timestamp.unwrap_or(0),
            headers: record.headers.clone(),
        })
    }

    pub(crate) fn read(self, raw: &TopicRecord) -> Result<DecodedRecord, String> {
        let read = |part: Part, bytes: Option<&[u8]>| {
            let value = bytes.map_or(Ok(Value::Null), |bytes| self.value(part, bytes));
            value.map_err(|reason| {
                format!(
                    "cannot read a {} of '{}': {reason}",
                    part.name(),
                    self.layout.name
                )
            })
        };

        let (key, window) = raw
            .key
            .as_deref()
            .map(|key| split_window(self.layout, key))
            .transpose()?
            .unzip();
        let (key, value) = (
            read(Part::Key, key)?,
            read(Part::Value, raw.value.as_deref())?,
        );
        Ok(DecodedRecord {
            key,
            window: window.flatten(),
            value,
            timestamp: raw.timestamp,
            headers: raw.headers.clone(),
        })
    }

    fn format(&self, part: Part) -> (&FormatSpec, Vec<Column>) {
        match part {
            Part::Key => (
                &self.layout.key_format,
                self.layout.schema.key().cloned().collect(),
            ),
            Part::Value => (
                &self.layout.value_format,
                self.layout.schema.value().cloned().collect(),
            ),
        }
    }

    fn bytes(self, part: Part, json: &Json) -> Result<Option<Vec<u8>>, String> {
        let (spec, columns) = self.format(part);
        let text = || {
            json.as_str()
                .map(|text| text.as_bytes().to_vec())
                .ok_or("it must be a string")
        };
        let number = || json.as_decimal().ok_or("it must be a number");

        Ok(Some(
            match (spec.format, columns.first().map(|column| &column.sql_type)) {
                _ if json.is_null() => return Ok(None),
                (Format::None, _) => return Ok(None),
                (Format::Json, _) => json.to_string().into_bytes(),
                (Format::Kafka, Some(SqlType::Integer)) => {
                    parse_scalar::<i32>(json)?.to_be_bytes().to_vec()
                }
                (Format::Kafka, Some(SqlType::BigInt)) => {
                    decimal::long_value(&number()?).to_be_bytes().to_vec()
                }
                (Format::Kafka, Some(SqlType::Double)) => {
                    parse_scalar::<f64>(json)?.to_be_bytes().to_vec()
                }
                (Format::Kafka | Format::Delimited, _) => text()?,
                (format, _) => {
                    let subject = subject(&self.layout.name, part);
                    let stored = match format {
                        Format::ProtobufNoSr => {
                            unregistered_schema(spec, &columns).map_err(|error| error.message)?
                        }
                        _ => self
                            .registry
                            .latest(&subject)
                            .map_err(text_of)?
                            .ok_or_else(|| format!("the subject {subject} has no schema"))?,
                    };

                    let physical =
                        SchemaCodec::from_message_name(&stored, message_name(spec), options(spec))
                            .map_err(text_of)?;
                    let mut bytes = if format.uses_registry() {
                        physical.prefix().to_vec()
                    } else {
                        Vec::new()
                    };
                    physical
                        .write(
                            &to_connect(json, physical.schema().ok_or("its schema has no type")?)?,
                            &mut bytes,
                        )
                        .map_err(text_of)?;
                    bytes
                }
            },
        ))
    }

    /// Deserializes a record's key or value, as `part` says, in the topic's format for that part.
    fn value(self, part: Part, bytes: &[u8]) -> Result<Value, String> {
        let (spec, columns) = self.format(part);
        let size = |_| format!("it has {} bytes", bytes.len());
        // Message indexes select a message type in a Protobuf schema. Other formats have none.
        let read = |stored: &StoredSchema, message_indexes: &[i32], data| {
            SchemaCodec::from_message_indexes(stored, message_indexes, options(spec))?.read(data)
        };
        let first_message = [0];

        Ok(
            match (spec.format, columns.first().map(|column| &column.sql_type)) {
                (Format::None, _) => Value::Null,
                (Format::Json, _) => self.json_to_value(&crate::json::parse(
                    str::from_utf8(bytes).map_err(text_of)?,
                )?)?,
                (Format::Kafka, Some(SqlType::Integer)) => {
                    Value::Int32(i32::from_be_bytes(bytes.try_into().map_err(size)?))
                }
                (Format::Kafka, Some(SqlType::BigInt)) => {
                    Value::Int64(i64::from_be_bytes(bytes.try_into().map_err(size)?))
                }
                (Format::Kafka, Some(SqlType::Double)) => {
                    // Use the decimal that Java prints, since cases write doubles as JSON numbers.
                    // NaN and the infinities have no decimal, and stay text.
                    let digits = double_text(f64::from_be_bytes(bytes.try_into().map_err(size)?));
                    decimal::parse(&digits).map_or(Value::String(digits), Value::from)
                }
                (Format::Kafka | Format::Delimited, _) => {
                    String::from_utf8_lossy(bytes).into_owned().into()
                }
                (Format::ProtobufNoSr, _) => read(
                    &unregistered_schema(spec, &columns).map_err(text_of)?,
                    &first_message,
                    bytes,
                )
                .map_err(text_of)?,
                (format, _) => {
                    let frame = Framed::read(part, &[], bytes).ok_or("it names no schema")?;
                    let stored = self
                        .registry
                        .schema(frame.id, Some(&subject(&self.layout.name, part)))
                        .map_err(text_of)?;
                    let stored = stored
                        .filter(|stored| Some(stored.schema.schema_type) == format.schema_type())
                        .ok_or("it names a wrong schema")?;
                    let mut buffer = [0; _];
                    let is_protobuf = stored.schema.schema_type == SchemaType::Protobuf;
                    let (message_indexes, data) = if is_protobuf {
                        frame.message(&mut buffer).map_err(text_of)?
                    } else {
                        (&[][..], frame.data())
                    };
                    read(&stored, message_indexes, data).map_err(text_of)?
                }
            },
        )
    }

    fn json_to_value(self, json: &Json) -> Result<Value, String> {
        Ok(match json {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Boolean(*value),
            Json::String(text) => (**text).into(),
            Json::Number(text) => match text.parse() {
                Ok(number) => Value::Int64(number),
                Err(_) if self.reads_doubles => Value::Float64(parse_scalar(json)?),
                Err(_) => json.as_decimal().ok_or("a number is too large")?.into(),
            },
            Json::Double(number) => Value::Float64(*number),
            Json::Array(items) => Value::Array(
                items
                    .iter()
                    .map(|item| self.json_to_value(item))
                    .collect::<Result<_, _>>()?,
            ),
            Json::Object(members) => Value::Map(
                members
                    .iter()
                    .map(|(name, member)| Ok(((**name).into(), self.json_to_value(member)?)))
                    .collect::<Result<_, String>>()?,
            ),
        })
    }
}

fn text_of(error: impl ToString) -> String {
    error.to_string()
}

fn options(spec: &FormatSpec) -> Options {
    let mut options = options_of(spec);
    options.unwraps_primitives = true;
    options
}

fn parse_scalar<T: std::str::FromStr>(json: &Json) -> Result<T, String> {
    json.plain()
        .parse()
        .map_err(|_| format!("{json} is not of the type {}", std::any::type_name::<T>()))
}

/// Converts JSON to a Connect value. Names are case-insensitive; unknown fields are dropped.
fn to_connect(json: &Json, schema: &SchemaRef) -> Result<Value, String> {
    let real = || parse_double(&json.plain()).ok_or_else(|| format!("{json} is not a number"));
    Ok(match (&schema.ty, schema.logical(), json) {
        (.., Json::Null) => Value::Null,
        (_, Some(Logical::Decimal), _) => {
            let number: BigDecimal = decimal::parse(json.plain().trim())
                .ok_or_else(|| format!("{json} is not a decimal"))?;
            let precision = schema
                .parameters
                .get("connect.decimal.precision")
                .and_then(|precision| precision.parse().ok())
                .unwrap_or(64);
            let scale = schema
                .scale()
                .and_then(|scale| u16::try_from(scale).ok())
                .unwrap_or(0);
            let is_text = json.as_str().is_some();
            let number = if is_text {
                number.with_scale_round(scale.into(), bigdecimal::RoundingMode::HalfUp)
            } else {
                number
            };
            rescale_exact(number, precision, scale.into())?.into()
        }
        (Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64, ..) => {
            Value::Int64(parse_scalar(json)?)
        }
        (Type::Float32, ..) => Value::Float32(real()? as f32),
        (Type::Float64, ..) => Value::Float64(real()?),
        (Type::Boolean, ..) => Value::Boolean(json.plain().eq_ignore_ascii_case("true")),
        (Type::String, ..) => json.plain().into(),
        (Type::Bytes, _, Json::String(text)) => Value::Bytes(
            STANDARD
                .decode(&**text)
                .map_err(|_| format!("{json} is not Base64"))?
                .into(),
        ),
        (Type::Array(of_items), _, Json::Array(items)) => Value::Array(
            items
                .iter()
                .map(|item| to_connect(item, of_items))
                .collect::<Result<_, _>>()?,
        ),
        (Type::Map(keys, values), _, Json::Object(members)) => {
            let entry = |(key, value): &(Cow<'static, str>, Json)| {
                Ok((
                    to_connect(&Json::String(key.clone()), keys)?,
                    to_connect(value, values)?,
                ))
            };
            Value::Map(members.iter().map(entry).collect::<Result<_, String>>()?)
        }
        (Type::Struct(fields), _, Json::Object(members)) => {
            let upper: HashMap<String, &Json> = members
                .iter()
                .map(|(name, member)| (name.to_uppercase(), member))
                .collect();
            let member = |name: &String| {
                members
                    .get(name)
                    .or_else(|| upper.get(&name.to_uppercase()).copied())
                    .unwrap_or(&Json::Null)
            };

            Struct::new(
                schema.clone(),
                fields
                    .iter()
                    .map(|field| to_connect(member(&field.name), &field.schema))
                    .collect::<Result<_, _>>()?,
            )
            .into()
        }
        (ty, ..) => return Err(format!("{json} is not of the type {}", ty.name())),
    })
}
