//! Converts Connect values and Extended JSON to BSON documents.

use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, DateTime, Document, JavaScriptCodeWithScope};
use ottla_connect_api::{ConnectError, Result, Value};
use ottla_data::java_text::exact_text;
use serde_json::{Value as Json, json};

/// MongoDB's maximum nesting depth.
const MAX_DEPTH: usize = 100;
const TYPE_WRAPPER_KEYS: [&str; 16] = [
    "$binary",
    "$code",
    "$date",
    "$dbPointer",
    "$maxKey",
    "$minKey",
    "$numberDecimal",
    "$numberDouble",
    "$numberInt",
    "$numberLong",
    "$oid",
    "$regularExpression",
    "$symbol",
    "$timestamp",
    "$undefined",
    "$uuid",
];
/// The Extended JSON type wrappers that have two keys.
const TWO_KEY_WRAPPERS: [[&str; 2]; 3] = [
    ["$binary", "$type"],
    ["$code", "$scope"],
    ["$regex", "$options"],
];

/// Returns whether an object with these keys is an Extended JSON type wrapper.
pub(crate) fn is_wrapper<'a>(mut keys: impl Iterator<Item = &'a str>) -> bool {
    match (
        keys.next().filter(|key| key.starts_with('$')),
        keys.next(),
        keys.next(),
    ) {
        (Some(only), None, _) => TYPE_WRAPPER_KEYS.contains(&only),
        (Some(first), Some(second), None) => {
            TWO_KEY_WRAPPERS.contains(&[first, second])
                || TWO_KEY_WRAPPERS.contains(&[second, first])
        }
        _ => false,
    }
}

/// Returns the document for a key or a value. A string is Extended JSON, and bytes are BSON.
pub(crate) fn document(value: &Value) -> Result<Document> {
    let bson = match value {
        Value::String(text) => parse(text)?,
        Value::Bytes(bytes) => return parse_bson(bytes),
        _ => bson(value, 0)?,
    };
    match bson {
        Bson::Document(document) => Ok(document),
        _ => Err(ConnectError::data(
            "it is not a document; the transform HoistField makes one",
        )),
    }
}

/// Parses BSON. Checks the nesting depth first, because the conversion is recursive.
pub(crate) fn parse_bson(bytes: &[u8]) -> Result<Document> {
    use mongodb::bson::{RawBsonRef, RawDocument};
    fn check(value: RawBsonRef<'_>, depth: usize) -> Result<()> {
        match value {
            RawBsonRef::Document(members) => members.iter().try_for_each(|member| {
                check(
                    member.map_err(ConnectError::data)?.1,
                    increment_depth(depth)?,
                )
            }),
            RawBsonRef::Array(items) => items.into_iter().try_for_each(|item| {
                check(item.map_err(ConnectError::data)?, increment_depth(depth)?)
            }),
            RawBsonRef::JavaScriptCodeWithScope(code) => {
                check(RawBsonRef::Document(code.scope), increment_depth(depth)?)
            }
            _ => Ok(()),
        }
    }
    let raw = RawDocument::from_bytes(bytes)
        .map_err(|error| ConnectError::data(format!("the bytes are not BSON: {error}")))?;
    check(RawBsonRef::Document(raw), 0)?;
    Document::try_from(raw).map_err(ConnectError::data)
}

fn increment_depth(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH {
        Ok(depth + 1)
    } else {
        Err(ConnectError::data(format!(
            "the document nests deeper than {MAX_DEPTH} levels"
        )))
    }
}

/// Parses Extended JSON, including the legacy format that the source writes by default.
pub(crate) fn parse(text: &str) -> Result<Bson> {
    let json = serde_json::from_str(text)
        .or_else(|error| serde_json::from_str(&with_wrapped_doubles(text)).map_err(|_| error));
    from_json(json.map_err(|error| ConnectError::data(format!("it is not JSON: {error}")))?)
}

/// Parses an aggregation pipeline from a config value.
pub(crate) fn parse_pipeline(text: &str) -> Result<Vec<Document>> {
    let parsed = if text.is_empty() {
        Bson::Array(Vec::new())
    } else {
        parse(text)?
    };
    let stages = parsed.as_array().and_then(|stages| {
        stages
            .iter()
            .map(|stage| stage.as_document().cloned())
            .collect()
    });
    stages.ok_or_else(|| ConnectError::config("it is not an array of stages"))
}

/// Returns the unquoted tokens of a JSON document, such as numbers, with their offsets.
fn unquoted_tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
    let bytes = text.as_bytes();
    let mut at = 0;
    let mut is_quoted = false;
    std::iter::from_fn(move || {
        loop {
            match bytes.get(at)? {
                b'"' => is_quoted = !is_quoted,
                b'\\' if is_quoted => at += 1,
                byte if !is_quoted && is_in_word(byte) => {
                    let start = at;
                    at += bytes[start..]
                        .iter()
                        .take_while(|byte| is_in_word(byte))
                        .count();
                    return Some((start, &text[start..at]));
                }
                _ => {}
            }
            at += 1;
        }
    })
}

/// Wraps the bare `NaN` and `Infinity` that Java's driver writes as Extended JSON doubles.
fn with_wrapped_doubles(text: &str) -> String {
    let mut json = String::new();
    let mut done = 0;
    for (start, word) in
        unquoted_tokens(text).filter(|(_, word)| ["NaN", "Infinity", "-Infinity"].contains(word))
    {
        json.extend([&text[done..start], r#"{"$numberDouble": ""#, word, r#""}"#]);
        done = start + word.len();
    }
    json + &text[done..]
}

/// Returns whether JSON text has an integer that [`parse`] rounds to a double.
pub(crate) fn has_long_integer(text: &str) -> bool {
    let is_integer = |word: &str| {
        word.bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'-')
    };
    unquoted_tokens(text)
        .any(|(_, word)| word.len() > 18 && is_integer(word) && word.parse::<i64>().is_err())
}

fn from_json(json: Json) -> Result<Bson> {
    Ok(match json {
        Json::Null => Bson::Null,
        Json::Bool(value) => value.into(),
        Json::Number(number) => match number.as_i64() {
            Some(whole) => i32::try_from(whole).map_or(Bson::Int64(whole), Bson::Int32),
            None if number.is_u64() => {
                return Err(ConnectError::data("an integer has more than 63 bits"));
            }
            None => number.as_f64().into(),
        },
        Json::String(text) => text.into(),
        Json::Array(items) => Bson::Array(items.into_iter().map(from_json).collect::<Result<_>>()?),
        Json::Object(mut members) => {
            if let (2, Some(Json::String(code)), Some(Json::Object(_))) =
                (members.len(), members.get("$code"), members.get("$scope"))
            {
                let code = code.clone();
                return match from_json(members["$scope"].take())? {
                    Bson::Document(scope) => Ok(JavaScriptCodeWithScope { code, scope }.into()),
                    _ => Err(ConnectError::data(
                        "it is not Extended JSON: $scope is not a document",
                    )),
                };
            }

            // Rewrite the legacy forms of Extended JSON. Anything but a type wrapper is a document.
            let wrapper = match (
                members.get("$binary"),
                members.get("$type"),
                members.get("$regex"),
                members.get("$options"),
            ) {
                (Some(Json::String(bytes)), Some(kind), ..) if members.len() == 2 => {
                    json!({"$binary": {"base64": bytes, "subType": kind}})
                }
                (.., Some(Json::String(pattern)), Some(options)) if members.len() == 2 => {
                    json!({"$regularExpression": {"pattern": pattern, "options": options}})
                }
                _ if members.len() == 1
                    && members
                        .keys()
                        .all(|key| TYPE_WRAPPER_KEYS.contains(&key.as_str())) =>
                {
                    members.into()
                }
                _ => {
                    return members
                        .into_iter()
                        .map(|(key, value)| Ok((key, from_json(value)?)))
                        .collect::<Result<_>>()
                        .map(Bson::Document);
                }
            };

            match (wrapper["$date"].as_i64(), wrapper["$date"].as_str()) {
                (Some(ms), _) => DateTime::from_millis(ms).into(),
                (_, Some(text)) => match text.parse::<jiff::Timestamp>() {
                    Ok(moment) => DateTime::from_millis(moment.as_millisecond()).into(),
                    // A fallback for 9999-12-31, which jiff cannot parse.
                    Err(error) => DateTime::parse_rfc3339_str(text)
                        .map_err(|_| ConnectError::data(error))?
                        .into(),
                },
                _ => serde_json::from_value(wrapper).map_err(|error| {
                    ConnectError::data(format!("it is not Extended JSON: {error}"))
                })?,
            }
        }
    })
}

fn bson(value: &Value, depth: usize) -> Result<Bson> {
    let member = |name: String, value: &Value| Ok((name, bson(value, increment_depth(depth)?)?));
    Ok(match value {
        Value::Null => Bson::Null,
        Value::Boolean(value) => (*value).into(),
        Value::Int8(number) => i32::from(*number).into(),
        Value::Int16(number) => i32::from(*number).into(),
        Value::Int32(number) => (*number).into(),
        Value::Int64(number) => (*number).into(),
        Value::Float32(number) => (*number).into(),
        Value::Float64(number) => (*number).into(),
        Value::String(text) => text.into(),
        Value::Bytes(bytes) => Binary {
            subtype: BinarySubtype::Generic,
            bytes: bytes.to_vec(),
        }
        .into(),
        Value::Decimal(_) => Bson::Decimal128(
            value
                .to_string()
                .parse()
                .map_err(|_| ConnectError::data("a decimal does not fit Decimal128"))?,
        ),
        Value::Date(days) => DateTime::from_millis(i64::from(*days) * 86_400_000).into(),
        Value::Time(ms) => DateTime::from_millis((*ms).into()).into(),
        Value::Timestamp(ms) => DateTime::from_millis(*ms).into(),
        Value::Array(items) => Bson::Array(
            items
                .iter()
                .map(|item| bson(item, increment_depth(depth)?))
                .collect::<Result<_>>()?,
        ),
        // Without a schema, JSON arrives as maps, and may be Extended JSON.
        Value::Map(entries)
            if is_wrapper(
                entries
                    .iter()
                    .map(|(key, _)| key.as_str().unwrap_or_default()),
            ) =>
        {
            from_json(wrapper_to_json(value, depth)?)?
        }
        Value::Map(entries) => Bson::Document(
            entries
                .iter()
                .map(|(key, value)| member(exact_text(key), value))
                .collect::<Result<_>>()?,
        ),
        Value::Struct(own) => {
            let members = own
                .schema()
                .fields()
                .iter()
                .zip(own.values())
                .map(|(field, value)| member(field.name.clone(), value));
            Bson::Document(members.collect::<Result<_>>()?)
        }
    })
}

/// Converts a type wrapper, which contains only JSON types, to JSON.
fn wrapper_to_json(value: &Value, depth: usize) -> Result<Json> {
    Ok(match value {
        Value::Map(entries) => entries
            .iter()
            .map(|(key, member)| {
                Ok((
                    exact_text(key),
                    wrapper_to_json(member, increment_depth(depth)?)?,
                ))
            })
            .collect::<Result<_>>()?,
        Value::Array(items) => items
            .iter()
            .map(|item| wrapper_to_json(item, increment_depth(depth)?))
            .collect::<Result<_>>()?,
        Value::Boolean(value) => (*value).into(),
        Value::Float64(number) => (*number).into(),
        _ => value
            .as_i64()
            .map_or_else(|| value.as_str().into(), Json::from),
    })
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;

    use super::*;

    #[test]
    fn schemaless_json_keeps_two_key_type_wrappers() {
        let binary = Value::Map(vec![
            ("$binary".into(), "AP8=".into()),
            ("$type".into(), "80".into()),
        ]);
        let expected =
            doc! {"b": Binary { subtype: BinarySubtype::UserDefined(0x80), bytes: vec![0, 255] }};
        assert_eq!(
            document(&Value::Map(vec![("b".into(), binary)])),
            Ok(expected)
        );
    }

    #[test]
    fn bare_words_inside_strings_are_ignored() {
        assert_eq!(
            parse(r#"{"a": -Infinity, "b": "\"NaN"}"#),
            Ok(doc! {"a": f64::NEG_INFINITY, "b": "\"NaN"}.into())
        );
        assert!(has_long_integer(r#"{"ä": [-9223372036854775809]}"#));
        assert!(!has_long_integer(
            r#"["\\", "123456789012345678901", 1.23456789012345678901, -9223372036854775808]"#
        ));
    }
}
