//! Formats values as strings and infers their types when parsing, for `SimpleHeaderConverter`.
//!
//! Source: `Values.convertToString` and `Values.parseString`.
//!
//! Differs: an array or map whose items have no common type has no schema. Java gives it a schema
//! with holes, which its own converters cannot handle.

use std::sync::LazyLock;

use bigdecimal::ToPrimitive;
use ottla_connect_api::{
    BigDecimal, Bytes, Chunks, Data, HeaderConverter, Logical, Result, Schema, SchemaRef, Type,
    Value,
};
use ottla_data::json::MAX_DEPTH;
use ottla_data::maps;
use ottla_java::decimal;
use ottla_java::time::SimpleDateFormat;
use ottla_java::time::calendar::DAY_MS;
use ottla_wire::common::java::trim;

static FORMATS: LazyLock<[SimpleDateFormat; 3]> = LazyLock::new(|| {
    [
        "yyyy-MM-dd",
        "HH:mm:ss.SSS'Z'",
        "yyyy-MM-dd'T'HH:mm:ss.SSS'Z'",
    ]
    .map(|pattern| SimpleDateFormat::new(pattern).expect("a valid pattern"))
});

#[derive(Default)]
pub(crate) struct SimpleHeaderConverter {
    chunks: Chunks,
}

impl HeaderConverter for SimpleHeaderConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        Ok(match &data.value {
            Value::Null => None,
            Value::String(text) => Some(self.chunks.copy(text.as_bytes())),
            other => Some(convert_to_string(other).into()),
        })
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        Ok(bytes
            .map(|bytes| parse_string(&String::from_utf8_lossy(bytes)))
            .unwrap_or_default())
    }
}

pub fn epoch_ms(value: &Value) -> Option<i64> {
    match *value {
        Value::Date(days) => Some(i64::from(days) * DAY_MS),
        Value::Time(ms) => Some(ms.into()),
        Value::Timestamp(ms) => Some(ms),
        _ => None,
    }
}

pub fn convert_to_string(value: &Value) -> String {
    let mut out = String::new();
    append(&mut out, value, false);
    out
}

/// Appends a value as text. Strings and bytes are quoted if embedded in a collection or a struct.
fn append(out: &mut String, value: &Value, is_embedded: bool) {
    let quote = |out: &mut String, text: &str| {
        out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\\\""), "\""])
    };
    let separate = |out: &mut String, index: usize| out.extend((index > 0).then_some(','));
    match value {
        Value::String(_) | Value::Bytes(_) if is_embedded => quote(out, &value.to_string()),
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                separate(out, index);
                append(out, item, true);
            }
            out.push(']');
        }
        Value::Map(entries) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                separate(out, index);
                append(out, key, true);
                out.push(':');
                append(out, value, true);
            }
            out.push('}');
        }
        Value::Struct(fields) => {
            out.push('{');
            for (index, (field, value)) in fields
                .schema()
                .fields()
                .iter()
                .zip(fields.values())
                .enumerate()
            {
                separate(out, index);
                quote(out, &field.name);
                out.push(':');
                append(
                    out,
                    field
                        .schema
                        .default
                        .as_ref()
                        .filter(|_| value.is_null())
                        .unwrap_or(value),
                    true,
                );
            }

            out.push('}');
        }
        // Java uses one class for dates, times and timestamps, and infers the kind from the value.
        _ => out.push_str(&match epoch_ms(value) {
            Some(ms) if ms < DAY_MS => FORMATS[1].format(ms),
            Some(ms) if ms % DAY_MS == 0 => FORMATS[0].format(ms),
            Some(ms) => FORMATS[2].format(ms),
            None => value.to_string(),
        }),
    }
}

/// Parses a boolean, number, time, array or map, falling back to a string.
pub fn parse_string(text: &str) -> Data {
    Tokens { rest: text }
        .value(0)
        .unwrap_or_else(|| typed_data(Type::String, text))
}

fn typed_data(ty: Type, value: impl Into<Value>) -> Data {
    Data::new(Schema::shared(ty, false), value)
}

/// Splits text into delimiters and the text between them. Backslash escapes are preserved.
#[derive(Clone, Copy)]
struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    fn token(&mut self) -> Option<&'a str> {
        let mut is_escaped = false;
        let delimiter = self.rest.bytes().position(|byte| {
            let was_escaped = is_escaped;
            is_escaped = byte == b'\\' && !was_escaped;
            !was_escaped && b":,{}[]\"".contains(&byte)
        });
        let (token, rest) = self
            .rest
            .split_at(delimiter.map_or(self.rest.len(), |at| at.max(1)));
        self.rest = rest;
        Some(token).filter(|token| !token.is_empty())
    }

    /// Skips blank tokens, and consumes the next token if it equals `word`.
    fn eat(&mut self, word: &str) -> bool {
        let mut ahead = *self;
        let mut token = ahead.token().map(trim);
        if token == Some("") && !ahead.rest.is_empty() {
            *self = ahead;
            token = ahead.token();
        }
        if token == Some(word) {
            *self = ahead;
        }
        token == Some(word)
    }

    /// Parses one value. `None` means the whole input must be treated as a plain string.
    fn value(&mut self, depth: usize) -> Option<Data> {
        if depth > 0 && self.eat("\"") {
            return Some(self.parse_quoted());
        }

        for word in ["null", "true", "false"] {
            let mut ahead = *self;
            if ahead.eat(word) && (depth > 0 || ahead.rest.is_empty()) {
                *self = ahead;
                return Some(if word == "null" {
                    Data::default()
                } else {
                    typed_data(Type::Boolean, word == "true")
                });
            }
        }

        if depth >= MAX_DEPTH {
            None
        } else if self.eat("[") {
            self.array(depth + 1)
        } else if self.eat("{") {
            self.map(depth + 1)
        } else {
            self.parse_time_or_number()
        }
    }

    fn parse_quoted(&mut self) -> Data {
        let mut text = String::new();
        while !self.eat("\"")
            && let Some(token) = self.token()
        {
            text.push_str(token);
        }
        parse_time(&text).unwrap_or_else(|| typed_data(Type::String, text))
    }

    fn parse_time_or_number(&mut self) -> Option<Data> {
        let token = trim(self.token()?);
        if token.starts_with(|first: char| first.is_ascii_digit()) {
            // A time has two colons, so it takes four more tokens.
            let mut ahead = *self;
            if (0..4).all(|_| ahead.token().is_some())
                && let Some(data) =
                    parse_time(&[token, &self.rest[..self.rest.len() - ahead.rest.len()]].concat())
            {
                *self = ahead;
                return Some(data);
            }
            if let Some(data) = parse_time(token) {
                return Some(data);
            }
        }
        decimal::parse(token)
            .filter(|_| !token.starts_with('.'))
            .map(to_narrowest_number)
    }

    fn array(&mut self, depth: usize) -> Option<Data> {
        let mut items = Vec::new();
        while !self.eat("]") {
            items.push(self.value(depth)?);
            let mut ahead = *self;
            if !ahead.eat("]") && !self.eat(",") {
                return None;
            }
        }
        let (schema, items) = to_common_schema(items)?;
        Some(Data {
            schema: schema.map(|of| Schema::new(Type::Array(of)).into()),
            value: Value::Array(items),
        })
    }

    fn map(&mut self, depth: usize) -> Option<Data> {
        let mut keys = Vec::new();
        let mut values = Vec::new();
        while !self.eat("}") {
            keys.push(
                self.value(depth)
                    .filter(|key| !key.value.is_null() && self.eat(":"))?,
            );
            values.push(self.value(depth)?);
            self.eat(",");
        }

        let (key_schema, keys) = to_common_schema(keys)?;
        let (value_schema, values) = if key_schema.is_some() {
            to_common_schema(values)?
        } else {
            (None, strip_schemas(values))
        };
        let schema = key_schema
            .zip(value_schema)
            .map(|(keys, values)| Schema::new(Type::Map(keys, values)).into());
        Some(Data {
            schema,
            value: Value::Map(maps::dedup_keys(keys.into_iter().zip(values).collect())),
        })
    }
}

/// Parses a date, a time or a timestamp, telling them apart by their length.
fn parse_time(text: &str) -> Option<Data> {
    let text = text.replace("\\:", ":");
    match text.encode_utf16().count() {
        10 => Some(Data::new(
            Schema::date(),
            Value::Date((FORMATS[0].parse(&text)? / DAY_MS).try_into().ok()?),
        )),
        13 => Some(Data::new(
            Schema::time(),
            Value::Time(FORMATS[1].parse(&text)?.try_into().ok()?),
        )),
        24 => Some(Data::new(
            Schema::timestamp(),
            Value::Timestamp(FORMATS[2].parse(&text)?),
        )),
        _ => None,
    }
}

/// Picks the narrowest type whose range fits the number, even if precision is lost.
fn to_narrowest_number(number: BigDecimal) -> Data {
    let text = decimal::float_text(&number);
    let scale = number.fractional_digit_count();
    let as_f32 = text.parse().unwrap_or(f32::INFINITY);
    let as_f64 = text.parse().unwrap_or(f64::INFINITY);
    let may_be_long = (1.0..1e19).contains(&as_f64.abs());
    let whole = if text.starts_with("0e") {
        Some(0)
    } else {
        (may_be_long && number.is_integer())
            .then(|| number.to_i64())
            .flatten()
    };

    match whole {
        Some(whole) if i8::try_from(whole).is_ok() => typed_data(Type::Int8, whole as i8),
        Some(whole) if i16::try_from(whole).is_ok() => typed_data(Type::Int16, whole as i16),
        Some(whole) if i32::try_from(whole).is_ok() => typed_data(Type::Int32, whole as i32),
        Some(whole) => typed_data(Type::Int64, whole),
        None if scale != 0 && as_f32.is_finite() => typed_data(Type::Float32, as_f32),
        None if scale != 0 && as_f64.is_finite() => typed_data(Type::Float64, as_f64),
        None => Data::new(Schema::decimal(scale as i32), number),
    }
}

fn strip_schemas(items: Vec<Data>) -> Vec<Value> {
    items.into_iter().map(|item| item.value).collect()
}

/// Converts items to their common schema, if any. Returns `None` if a conversion fails.
fn to_common_schema(items: Vec<Data>) -> Option<(Option<SchemaRef>, Vec<Value>)> {
    const NUMERIC_TYPES: [&str; 6] = ["INT8", "INT16", "INT32", "INT64", "FLOAT32", "FLOAT64"];

    let width = |schema: &SchemaRef| {
        NUMERIC_TYPES
            .iter()
            .position(|name| *name == schema.ty.name())
    };
    let schemas = items
        .iter()
        .filter(|item| !item.value.is_null())
        .map(|item| item.schema.as_ref());

    let common = schemas.reduce(|common, next| match (common?, next?) {
        (common, next) if common.ty.name() == next.ty.name() => Some(next),
        (common, next) => Some(if width(common)? > width(next)? {
            common
        } else {
            next
        }),
    });
    let Some(schema) = common.flatten().cloned() else {
        return Some((None, strip_schemas(items)));
    };

    let values = items
        .into_iter()
        .map(|item| widen_to_schema(item.value, &schema))
        .collect::<Option<_>>()?;
    Some((Some(schema), values))
}

/// Converts an item to its collection's common schema. Returns `None` for a null, or a value that
/// cannot be converted.
fn widen_to_schema(value: Value, schema: &Schema) -> Option<Value> {
    Some(match (value.as_i64(), &schema.ty, schema.logical()) {
        _ if value.is_null() => return None,
        (Some(days), _, Some(Logical::Date)) => Value::Date(days as i32),
        (Some(ms), _, Some(Logical::Time)) => {
            Value::Time((0..=DAY_MS).contains(&ms).then_some(ms as i32)?)
        }
        (_, _, Some(Logical::Timestamp)) => Value::Timestamp(value.as_i64().or(epoch_ms(&value))?),
        (Some(number), Type::Int16, _) => Value::Int16(number as i16),
        (Some(number), Type::Int32, _) => Value::Int32(number as i32),
        (Some(number), Type::Int64, _) => Value::Int64(number),
        (Some(number), Type::Float32, _) => Value::Float32(number as f64 as f32),
        (Some(number), Type::Float64, _) => Value::Float64(number as f64),
        (_, _, None) if epoch_ms(&value).is_some() => return None,
        (_, ty, _) => match (value, ty) {
            (Value::Float32(number), Type::Float64) => Value::Float64(number.into()),
            (value, _) => value,
        },
    })
}
