//! Makes documents of Connect's values and of Extended JSON.

use mongodb::bson::spec::BinarySubtype;
use mongodb::bson::{Binary, Bson, DateTime, Document};
use ottla_connect_api::{ConnectError, Result, Value};
use ottla_data::java_text::exact_text;
use serde_json::{Value as Json, json};

/// MongoDB stores no deeper document.
const MAX_DEPTH: usize = 100;
/// The keys by which an object stands for a value of BSON.
const WRAPPERS: [&str; 13] = [
    "$binary",
    "$code",
    "$date",
    "$maxKey",
    "$minKey",
    "$numberDecimal",
    "$numberDouble",
    "$numberInt",
    "$numberLong",
    "$oid",
    "$regularExpression",
    "$timestamp",
    "$uuid",
];

/// Returns the document for a key or a value. A string is Extended JSON, and bytes are BSON.
pub(crate) fn document(value: &Value) -> Result<Document> {
    let bson = match value {
        Value::String(text) => parse(text)?,
        Value::Bytes(bytes) => return raw(bytes),
        _ => bson(value, 0)?,
    };
    match bson {
        Bson::Document(document) => Ok(document),
        _ => Err(ConnectError::data("it is not a document; the transform HoistField makes one")),
    }
}

fn raw(bytes: &[u8]) -> Result<Document> {
    use mongodb::bson::{RawBsonRef, RawDocument};
    fn check(value: RawBsonRef<'_>, depth: usize) -> Result<()> {
        match value {
            RawBsonRef::Document(members) => members.iter().try_for_each(|it| check(it.map_err(ConnectError::data)?.1, deeper(depth)?)),
            RawBsonRef::Array(items) => items.into_iter().try_for_each(|it| check(it.map_err(ConnectError::data)?, deeper(depth)?)),
            RawBsonRef::JavaScriptCodeWithScope(code) => check(RawBsonRef::Document(code.scope), deeper(depth)?),
            _ => Ok(()),
        }
    }
    let raw = RawDocument::from_bytes(bytes).map_err(|error| ConnectError::data(format!("the bytes are not BSON: {error}")))?;
    check(RawBsonRef::Document(raw), 0)?;
    Document::try_from(raw).map_err(ConnectError::data)
}

fn deeper(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH { Ok(depth + 1) } else { Err(ConnectError::data(format!("it nests deeper than {MAX_DEPTH} levels"))) }
}

/// Parses Extended JSON, also in the older form that the source writes by default.
pub(crate) fn parse(text: &str) -> Result<Bson> {
    from_json(serde_json::from_str(text).map_err(|error| ConnectError::data(format!("it is not JSON: {error}")))?)
}

fn from_json(json: Json) -> Result<Bson> {
    Ok(match json {
        Json::Null => Bson::Null,
        Json::Bool(value) => value.into(),
        Json::Number(number) => match number.as_i64() {
            Some(whole) => i32::try_from(whole).map_or(Bson::Int64(whole), Bson::Int32),
            None if number.is_u64() => return Err(ConnectError::data("an integer has more than 63 bits")),
            None => number.as_f64().into(),
        },
        Json::String(text) => text.into(),
        Json::Array(items) => Bson::Array(items.into_iter().map(from_json).collect::<Result<_>>()?),
        Json::Object(members) => {
            let current = match (members.get("$binary"), members.get("$type"), members.get("$regex"), members.get("$options")) {
                (Some(Json::String(bytes)), Some(kind), ..) if members.len() == 2 => json!({"$binary": {"base64": bytes, "subType": kind}}),
                (.., Some(Json::String(pattern)), Some(options)) if members.len() == 2 => {
                    json!({"$regularExpression": {"pattern": pattern, "options": options}})
                }
                _ if members.len() == 1 && members.keys().all(|key| WRAPPERS.contains(&key.as_str())) => members.into(),
                _ => {
                    return members.into_iter().map(|(key, value)| Ok((key, from_json(value)?))).collect::<Result<_>>().map(Bson::Document);
                }
            };
            match (current["$date"].as_i64(), current["$date"].as_str()) {
                (Some(ms), _) => DateTime::from_millis(ms).into(),
                (_, Some(text)) => match text.parse::<jiff::Timestamp>() {
                    Ok(moment) => DateTime::from_millis(moment.as_millisecond()).into(),
                    // jiff reads more forms, but not the last day of 9999.
                    Err(error) => DateTime::parse_rfc3339_str(text).map_err(|_| ConnectError::data(error))?.into(),
                },
                _ => serde_json::from_value(current).map_err(|error| ConnectError::data(format!("it is not Extended JSON: {error}")))?,
            }
        }
    })
}

fn bson(value: &Value, depth: usize) -> Result<Bson> {
    let member = |name: String, value: &Value| Ok((name, bson(value, deeper(depth)?)?));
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
        Value::Bytes(bytes) => Binary { subtype: BinarySubtype::Generic, bytes: bytes.to_vec() }.into(),
        Value::Decimal(_) => {
            Bson::Decimal128(value.to_string().parse().map_err(|_| ConnectError::data("a decimal does not fit Decimal128"))?)
        }
        Value::Date(days) => DateTime::from_millis(i64::from(*days) * 86_400_000).into(),
        Value::Time(ms) => DateTime::from_millis((*ms).into()).into(),
        Value::Timestamp(ms) => DateTime::from_millis(*ms).into(),
        Value::Array(items) => Bson::Array(items.iter().map(|item| bson(item, deeper(depth)?)).collect::<Result<_>>()?),
        // Without a schema, JSON arrives as maps, and may be Extended JSON.
        Value::Map(entries) if entries.len() == 1 && entries[0].0.as_str().is_some_and(|key| WRAPPERS.contains(&key)) => {
            from_json(plain(value))?
        }
        Value::Map(entries) => Bson::Document(entries.iter().map(|(key, value)| member(exact_text(key), value)).collect::<Result<_>>()?),
        Value::Struct(own) => {
            let members = own.schema().fields().iter().zip(own.values()).map(|(field, value)| member(field.name.clone(), value));
            Bson::Document(members.collect::<Result<_>>()?)
        }
    })
}

/// Returns the JSON of a wrapper, which holds only strings, integers and objects.
fn plain(value: &Value) -> Json {
    match value {
        Value::Map(entries) => entries.iter().map(|(key, value)| (key.to_string(), plain(value))).collect(),
        _ => value.as_i64().map_or_else(|| value.as_str().into(), Json::from),
    }
}
