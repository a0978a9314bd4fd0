//! Writes a record as one line of JSON without losing anything.
//! `kafka-console-consumer --output json` prints such lines, and
//! `kafka-console-producer --input json` reads them.
//!
//! ```json
//! {"topic":"t","partition":0,"offset":5,"timestamp":1700000000000,"timestampType":"CreateTime","leaderEpoch":0,"headers":[{"key":"a","value":"x"}],"key":"text","value":null}
//! ```
//!
//! Bytes are a string if they are UTF-8, and otherwise `{"base64":"…"}`. A missing key or value is
//! `null`. Headers are a list, because their order, duplicates and null values matter. If people
//! write a line by hand, a key or value may also be any other JSON, whose text is then sent, the
//! headers an object, and the timestamp a date. The lines of `kcat -J` are read too.
//!
//! A decoded key or value is written as arbitrary JSON and marked by `keySchemaId` or
//! `valueSchemaId`. Importing such a line requires a schema. Stored JSON needs no mark.
//!
//! Invariant: `read` round-trips the output of `write`. Any unexpected structure is an error that
//! identifies the field, so no data is dropped silently.

pub(crate) mod exported;
pub(crate) mod kcat;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_cli::exit::excerpt;
use ottla_cli::time;
use ottla_client_core::producer::ProducerRecord;
use ottla_serdes_core::{Part, SchemaId};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::suggest;
use ottla_wire::protocol::batch::RecordHeader;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::json_tokens::Tokens;
use crate::to_print::{DataFormat, PrintableRecord};

/// Why a key or value cannot be imported without a schema. The console adds its own advice.
pub const WAS_DECODED: &str = "it was decoded";

/// A record parsed for producing. Any offset, timestamp type or leader epoch is ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedRecord {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// Milliseconds since the epoch.
    pub timestamp: Option<i64>,
    pub headers: Vec<RecordHeader>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

/// An error from parsing a JSON record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordJsonError {
    #[error(
        "line {line} is not valid JSON: {reason}; write a record as in \
         {{\"key\":\"k\",\"value\":\"v\"}}"
    )]
    Syntax { line: u64, reason: String },
    #[error("line {line}: {}expected {expected}, found {found}", field_prefix(.field))]
    Shape {
        line: u64,
        field: String,
        expected: &'static str,
        found: &'static str,
    },
    #[error("line {line}: unknown field '{field}'; {}", unknown_field_hint(.field))]
    Unknown { line: u64, field: String },
    #[error(
        "line {line}: {field} is missing{}",
        if .field == "value" { "; to delete a key, write \"value\":null" } else { "" }
    )]
    Missing { line: u64, field: String },
    #[error("line {line}: {field}: {reason}")]
    Invalid {
        line: u64,
        field: String,
        reason: String,
    },
}

impl RecordJsonError {
    /// Returns whether the input may still be valid as a multi-line record or as several records.
    pub(crate) fn may_be_valid_with_more_input(&self) -> bool {
        match self {
            RecordJsonError::Syntax { reason, .. } => {
                reason.starts_with("EOF ") || reason.starts_with("trailing characters")
            }
            RecordJsonError::Shape { field, found, .. } => {
                field.is_empty() && *found == kind_of(&Value::Array(Vec::new()))
            }
            _ => false,
        }
    }
}

/// The fields of a record that a producer uses.
const FIELDS: [&str; 6] = ["key", "value", "headers", "topic", "partition", "timestamp"];

/// The field names of `kcat -J`, each with the equivalent name here.
const KCAT_ALIASES: [(&str, &str); 3] = [
    ("payload", "value"),
    ("ts", "timestamp"),
    ("tstype", "timestampType"),
];

/// The fields of an object in their order, including those that are repeated.
struct Fields(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Fields, D::Error> {
        deserializer.deserialize_map(Fields(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Fields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Fields, A::Error> {
        while let Some(entry) = entries.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

fn unknown_field_hint(field: &str) -> String {
    match suggest::closest(field, FIELDS) {
        _ if field == "error" => "the command that wrote this input has failed".to_owned(),
        Some(near) => format!("did you mean '{near}'?"),
        None if field.contains('.') => "header fields are key and value".to_owned(),
        None => format!(
            "a record has {}; to send your own JSON documents, use --input values",
            FIELDS.join(", ")
        ),
    }
}

fn field_prefix(field: &str) -> String {
    if field.is_empty() {
        String::new()
    } else {
        format!("{field}: ")
    }
}

/// Appends a consumed record as one newline-terminated line of JSON.
pub fn write_line(out: &mut Vec<u8>, record: &PrintableRecord<'_>) {
    write(out, record, [false; 2]);
}

/// Like [`write_line`]. `embeds` says, for the key and the value, whether stored JSON is written as
/// JSON instead of as a string.
pub(crate) fn write(out: &mut Vec<u8>, record: &PrintableRecord<'_>, embeds: [bool; 2]) {
    out.extend_from_slice(b"{\"topic\":");
    write_text(out, record.topic);
    append(
        out,
        format_args!(
            ",\"partition\":{},\"offset\":{},\"timestamp\":",
            record.partition, record.offset
        ),
    );

    append(
        out,
        format_args!(
            "{},\"timestampType\":\"{}\",\"leaderEpoch\":",
            record.timestamp,
            record.timestamp_type.name()
        ),
    );

    match record.leader_epoch {
        Some(epoch) => append(out, format_args!("{epoch}")),
        None => out.extend_from_slice(b"null"),
    }

    if let Some(count) = record.delivery_count {
        append(out, format_args!(",\"deliveryCount\":{count}"));
    }

    write_headers(out, record.headers);
    out.extend_from_slice(b",\"key\":");
    write_part(out, Part::Key, record.key, record.shown[0], embeds[0]);
    out.extend_from_slice(b",\"value\":");
    write_part(out, Part::Value, record.value, record.shown[1], embeds[1]);
    out.extend_from_slice(b"}\n");
}

/// Appends a record that has not been sent as one line of JSON. Fields that are not set are null.
pub(crate) fn write_unsent(out: &mut Vec<u8>, record: &ProducerRecord<'_>) {
    out.extend_from_slice(b"{\"topic\":");
    write_text(out, record.topic);
    let partition = Value::from(record.partition);
    let timestamp = Value::from(record.timestamp);
    append(
        out,
        format_args!(",\"partition\":{partition},\"timestamp\":{timestamp}"),
    );
    write_headers(out, record.headers);
    out.extend_from_slice(b",\"key\":");
    write_bytes(out, record.key);
    out.extend_from_slice(b",\"value\":");
    write_bytes(out, record.value);
    out.extend_from_slice(b"}\n");
}

fn write_headers(out: &mut Vec<u8>, headers: &[RecordHeader]) {
    out.extend_from_slice(b",\"headers\":[");
    for (at, header) in headers.iter().enumerate() {
        out.extend_from_slice(if at == 0 { b"{\"key\":" } else { b",{\"key\":" });
        write_bytes(out, Some(&header.key));
        out.extend_from_slice(b",\"value\":");
        write_bytes(out, header.value.as_deref());
        out.push(b'}');
    }
    out.push(b']');
}

/// Appends a key or value. A decoded one is followed by a field with its schema id, or null.
fn write_part(
    out: &mut Vec<u8>,
    part: Part,
    bytes: Option<&[u8]>,
    shown: DataFormat,
    embeds: bool,
) {
    let (Some(json), DataFormat::Json(id)) = (bytes, shown) else {
        return match bytes
            .filter(|_| embeds)
            .and_then(|bytes| embedded(part, bytes))
        {
            Some(json) => out.extend_from_slice(json.as_bytes()),
            None => write_bytes(out, bytes),
        };
    };

    let name = part.name();
    out.extend_from_slice(json);
    match id {
        Some(SchemaId::Id(id)) => append(out, format_args!(",\"{name}SchemaId\":{id}")),
        Some(SchemaId::Guid(guid)) => append(out, format_args!(",\"{name}SchemaId\":\"{guid}\"")),
        None => append(out, format_args!(",\"{name}SchemaId\":null")),
    }
}

/// Returns stored JSON on one line, unless an import would take it for a string, bytes or null.
fn embedded(part: Part, bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok()?;
    let parsed: Value = serde_json::from_str(text).ok().filter(is_json)?;
    let compact: String = Tokens::new(text).collect();

    // A key with other spacing would be another key, and one such as 17 is meant as text.
    let is_exact_document = compact == text && (parsed.is_object() || parsed.is_array());
    (part == Part::Value || is_exact_document).then_some(compact)
}

fn append(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    std::io::Write::write_fmt(out, text).expect("a Vec takes all that is written");
}

pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text)
        .expect("a string has a JSON form, and a Vec takes all that is written");
}

fn write_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => out.extend_from_slice(b"null"),
        Some((_, Ok(text))) => write_text(out, text),
        Some((bytes, Err(_))) => append(
            out,
            format_args!("{{\"base64\":\"{}\"}}", STANDARD.encode(bytes)),
        ),
    }
}

/// Parses a record from a line. `line` is the line's number for the errors, counted from 1.
/// `by_schema` says whether the key and the value are JSON that a schema will encode.
pub(crate) fn read(
    text: &[u8],
    line: u64,
    by_schema: [bool; 2],
) -> Result<ParsedRecord, RecordJsonError> {
    read_with_forms(text, line, by_schema).map(|(record, _)| record)
}

/// Like [`read`], but also returns whether the key and the value were JSON instead of bytes.
pub(crate) fn read_with_forms(
    text: &[u8],
    line: u64,
    by_schema: [bool; 2],
) -> Result<(ParsedRecord, [bool; 2]), RecordJsonError> {
    let at = LineContext { line };
    let syntax = |error: serde_json::Error| RecordJsonError::Syntax {
        line,
        reason: parse_error_message(&error),
    };

    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(at.type_error(
            "",
            "an object",
            &serde_json::from_slice::<Value>(text).map_err(syntax)?,
        ));
    }

    let Fields(fields) = serde_json::from_slice(text)
        .or_else(|error| {
            let valid = kcat::is_export(text).then(|| kcat::with_base64(text));
            serde_json::from_slice(&valid.flatten().ok_or(error)?)
        })
        .map_err(syntax)?;

    // Returns the text of a value that is neither a string nor bytes.
    let as_json = |field: &str| -> Option<Bytes> {
        let fields: BTreeMap<Cow<'_, str>, &RawValue> = serde_json::from_slice(text).ok()?;
        fields
            .get(field)
            .map(|value| Tokens::new(value.get()).collect::<String>().into())
    };
    let mut record = ParsedRecord::default();
    let mut has_value = false;
    let mut was_decoded = [false; 2];
    let is_exported = fields.iter().any(|(field, _)| field == "offset");
    let mut holds_bytes = [false; 2];
    let mut holds_json = [false; 2];
    let mut seen = [false; FIELDS.len()];

    for (field, value) in fields {
        let name = KCAT_ALIASES
            .iter()
            .find(|(kcats, _)| *kcats == field)
            .map_or(field.as_str(), |(_, ours)| *ours);
        let is_repeated = FIELDS
            .iter()
            .position(|known| *known == name)
            .is_some_and(|place| std::mem::replace(&mut seen[place], true));
        if is_repeated {
            return Err(RecordJsonError::Invalid {
                line,
                field: name.to_owned(),
                reason: "the field appears twice".to_owned(),
            });
        }

        if let Some(part) = ["key", "value"].iter().position(|part| *part == name) {
            holds_json[part] = is_json(&value);
            holds_bytes[part] =
                !holds_json[part] && (value.is_object() || (value.is_string() && is_exported));
        }

        match name {
            "topic" => record.topic = Some(at.text(&field, value)?),
            "partition" => record.partition = at.number(&field, value, 0)?,
            "timestamp" => record.timestamp = at.timestamp(&field, value)?,
            "headers" => record.headers = at.headers(value)?,
            "key" if is_json(&value) || (by_schema[0] && !value.is_null()) => {
                record.key = as_json(&field)
            }
            "key" => record.key = at.bytes(&field, value)?,
            "value" => {
                let is_text = is_json(&value) || (by_schema[1] && !value.is_null());
                record.value = if is_text {
                    as_json(&field)
                } else {
                    at.bytes(&field, value)?
                };
                has_value = true;
            }
            "keySchemaId" if by_schema[0] => was_decoded[0] = true,
            "valueSchemaId" if by_schema[1] => was_decoded[1] = true,
            "keySchemaId" | "valueSchemaId" => {
                let part = name.trim_end_matches("SchemaId");
                let reason = format!(
                    "{WAS_DECODED}; add --{part}-schema or --{part}-serializer, or export it \
                     with --decode never"
                );
                return Err(RecordJsonError::Invalid {
                    line,
                    field: part.to_owned(),
                    reason,
                });
            }
            // These fields cannot be produced, so they are only validated.
            "offset" => _ = at.number::<i64>(&field, value, 0)?,
            "leaderEpoch" => _ = at.number::<i32>(&field, value, -1)?,
            "deliveryCount" => _ = at.number::<i16>(&field, value, 0)?,
            "timestampType" => _ = at.text(&field, value)?,
            "broker" => _ = at.number::<i32>(&field, value, -1)?,
            _ => {
                return Err(RecordJsonError::Unknown {
                    line,
                    field: excerpt(&field),
                });
            }
        }
    }

    // A lenient schema would otherwise encode the exported form of the bytes as data.
    if let Some(part) =
        (0..2).find(|part| by_schema[*part] && holds_bytes[*part] && !was_decoded[*part])
    {
        let reason =
            "it was exported as bytes; send it without a schema, or export it with --decode always"
                .to_owned();
        return Err(RecordJsonError::Invalid {
            line,
            field: ["key", "value"][part].to_owned(),
            reason,
        });
    }

    // A null that was decoded by a schema is a value, not a tombstone.
    for (part, _) in [&mut record.key, &mut record.value]
        .into_iter()
        .zip(was_decoded)
        .filter(|(_, was_decoded)| *was_decoded)
    {
        part.get_or_insert(Bytes::from_static(b"null"));
    }

    // The value is required, so that a mistake cannot produce a tombstone.
    if has_value {
        Ok((record, holds_json))
    } else {
        Err(RecordJsonError::Missing {
            line,
            field: "value".to_owned(),
        })
    }
}

/// Returns whether a value is neither text, nor bytes, nor null.
fn is_json(value: &Value) -> bool {
    match value {
        Value::Null | Value::String(_) => false,
        Value::Object(fields) => !(fields.len() == 1 && fields.contains_key("base64")),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) => true,
    }
}

/// Returns the parser's message without its line number, which would always be 1.
fn parse_error_message(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let cut = text.rfind(" at line ").unwrap_or(text.len());
    format!("{} at column {}", &text[..cut], error.column())
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

/// Parses the fields of one line, adding the line number to errors.
#[derive(Clone, Copy)]
struct LineContext {
    line: u64,
}

impl LineContext {
    fn type_error(self, field: &str, expected: &'static str, value: &Value) -> RecordJsonError {
        RecordJsonError::Shape {
            line: self.line,
            field: field.to_owned(),
            expected,
            found: kind_of(value),
        }
    }

    fn object(self, field: &str, value: Value) -> Result<Map<String, Value>, RecordJsonError> {
        match value {
            Value::Object(fields) => Ok(fields),
            other => Err(self.type_error(field, "an object", &other)),
        }
    }

    fn text(self, field: &str, value: Value) -> Result<String, RecordJsonError> {
        match value {
            Value::String(text) => Ok(text),
            other => Err(self.type_error(field, "a string", &other)),
        }
    }

    fn number<N: TryFrom<i64>>(
        self,
        field: &str,
        value: Value,
        least: i64,
    ) -> Result<Option<N>, RecordJsonError> {
        let number = match &value {
            Value::Null => return Ok(None),
            Value::Number(number) => number,
            other => return Err(self.type_error(field, "a whole number", other)),
        };
        let fitting = number
            .as_i64()
            .filter(|number| *number >= least)
            .and_then(|number| N::try_from(number).ok());
        match fitting {
            Some(number) => Ok(Some(number)),
            None => Err(RecordJsonError::Invalid {
                line: self.line,
                field: field.to_owned(),
                reason: format!("{number} is out of range"),
            }),
        }
    }

    fn timestamp(self, field: &str, value: Value) -> Result<Option<i64>, RecordJsonError> {
        let Value::String(text) = &value else {
            // -1 means no timestamp.
            return Ok(self.number::<i64>(field, value, -1)?.filter(|ms| *ms != -1));
        };
        let invalid = |reason: String| RecordJsonError::Invalid {
            line: self.line,
            field: field.to_owned(),
            reason,
        };
        match time::parse_time(&excerpt(text), SystemClock::new().now_ms()).map_err(invalid)? {
            ..0 => Err(invalid(
                "it is before 1970; Kafka timestamps cannot be negative".to_owned(),
            )),
            ms => Ok(Some(ms)),
        }
    }

    fn bytes(self, field: &str, value: Value) -> Result<Option<Bytes>, RecordJsonError> {
        match value {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.into())),
            Value::Object(fields) => {
                let encoded = match fields.get("base64") {
                    Some(encoded) if fields.len() == 1 => encoded,
                    _ => {
                        return Err(self.type_error(field, EXPECTED_BYTES, &Value::Object(fields)));
                    }
                };
                let name = || format!("{field}.base64");
                let Value::String(encoded) = encoded else {
                    return Err(self.type_error(&name(), "a string", encoded));
                };

                let bytes = STANDARD.decode(encoded);
                bytes
                    .map(|bytes| Some(bytes.into()))
                    .map_err(|error| RecordJsonError::Invalid {
                        line: self.line,
                        field: name(),
                        reason: error.to_string(),
                    })
            }
            other => Err(self.type_error(field, EXPECTED_BYTES, &other)),
        }
    }

    fn headers(self, value: Value) -> Result<Vec<RecordHeader>, RecordJsonError> {
        let headers = match value {
            Value::Null => return Ok(Vec::new()),
            // kcat writes headers as a flat list of alternating names and values.
            Value::Array(items)
                if items.first().is_some_and(Value::is_string) && items.len().is_multiple_of(2) =>
            {
                items
                    .chunks(2)
                    .map(|pair| serde_json::json!({"key": pair[0], "value": pair[1]}))
                    .collect()
            }
            Value::Array(headers) => headers,
            // Exclude `{"key":…,"value":…}`, which is probably a header list missing its brackets.
            Value::Object(fields)
                if !(fields.contains_key("key") && fields.contains_key("value")) =>
            {
                fields
                    .into_iter()
                    .map(|(key, value)| serde_json::json!({"key": key, "value": value}))
                    .collect()
            }
            other => return Err(self.type_error("headers", EXPECTED_HEADERS, &other)),
        };

        headers
            .into_iter()
            .enumerate()
            .map(|(at, header)| self.header(&format!("headers[{at}]"), header))
            .collect()
    }

    fn header(self, name: &str, header: Value) -> Result<RecordHeader, RecordJsonError> {
        let mut key = None;
        let mut value = None;
        for (field, content) in self.object(name, header)? {
            let part = format!("{name}.{field}");
            match field.as_str() {
                "key" if content.is_null() => {
                    return Err(self.type_error(&part, EXPECTED_NON_NULL_BYTES, &content));
                }
                "key" => key = self.bytes(&part, content)?,
                "value" => value = self.bytes(&part, content)?,
                _ => {
                    return Err(RecordJsonError::Unknown {
                        line: self.line,
                        field: part,
                    });
                }
            }
        }

        let key = key.ok_or_else(|| RecordJsonError::Missing {
            line: self.line,
            field: format!("{name}.key"),
        })?;
        Ok(RecordHeader { key, value })
    }
}

const EXPECTED_HEADERS: &str = "a list, as in [{\"key\":\"k\",\"value\":\"v\"}]";
const EXPECTED_BYTES: &str = "a string, null or {\"base64\": \"…\"}";
const EXPECTED_NON_NULL_BYTES: &str = "a string or {\"base64\": \"…\"}";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::to_print::AS_BYTES;
    use ottla_wire::protocol::batch::TimestampType;

    fn read(text: &[u8], line: u64) -> Result<ParsedRecord, RecordJsonError> {
        super::read(text, line, [false; 2])
    }

    fn error(text: &str) -> String {
        read(text.as_bytes(), 7).unwrap_err().to_string()
    }

    /// Checks that the fast path accepts `line` and agrees with `read` on one-byte mutations.
    fn check_fast_path(line: &[u8], expected: &ParsedRecord) {
        let fast = |line: &[u8]| {
            let mut parser = exported::Parser::default();
            let mut headers = Vec::new();
            let record = parser.parse(line, &mut headers)?;
            let [key, value] =
                [record.key, record.value].map(|bytes| bytes.map(Bytes::copy_from_slice));
            Some(ParsedRecord {
                topic: Some(record.topic.to_owned()),
                partition: record.partition,
                timestamp: record.timestamp,
                headers,
                key,
                value,
            })
        };

        assert_eq!(fast(line).as_ref(), Some(expected));
        for (at, byte) in
            (0..line.len()).flat_map(|at| b"\"\\09-,]}bfru \t\xff".map(|byte| (at, byte)))
        {
            let mut changed = line.to_vec();
            changed[at] = byte;
            assert!(
                fast(&changed).is_none_or(|record| read(&changed, 1) == Ok(record)),
                "{}",
                changed.escape_ascii()
            );
        }
    }

    #[test]
    fn exported_bytes_are_not_encoded_a_second_time() {
        let value = |text: &str| {
            super::read(text.as_bytes(), 1, [false, true])
                .map(|record| record.value)
                .map_err(|error| error.to_string())
        };

        for text in [
            r#"{"offset":0,"value":"\u0000a"}"#,
            r#"{"value":{"base64":"AA=="}}"#,
        ] {
            assert!(
                value(text)
                    .unwrap_err()
                    .starts_with("line 1: value: it was exported as bytes"),
                "{text}"
            );
        }

        for text in [
            r#"{"offset":0,"key":"k","value":"a","valueSchemaId":1}"#,
            r#"{"value":"a"}"#,
        ] {
            assert_eq!(
                value(text),
                Ok(Some(Bytes::from_static(b"\"a\""))),
                "{text}"
            );
        }
    }

    #[test]
    fn record_round_trips() {
        let header = |key: &'static [u8], value: Option<&'static [u8]>| RecordHeader {
            key: Bytes::from_static(key),
            value: value.map(Bytes::from_static),
        };
        let headers = [
            header(b"a", Some(b"x")),
            header(b"a", Some(b"")),
            header(b"\xff", None),
            header(b"", Some(b"\x80\x00")),
            header("ü\"\n".as_bytes(), Some("\u{0}\u{2028}".as_bytes())),
        ];

        for (key, value) in [
            (None, None),
            (Some(&b"text"[..]), Some(&b"\xf0\x28"[..])),
            (Some(&b""[..]), Some(&b"{\"base64\":\"AA==\"}"[..])),
            (Some(&b"\\\t"[..]), Some("😀".as_bytes())),
        ] {
            let mut line = Vec::new();
            let record = PrintableRecord {
                topic: "t",
                partition: 3,
                offset: i64::MAX,
                timestamp: 1_700_000_000_000,
                timestamp_type: TimestampType::LogAppendTime,
                leader_epoch: None,
                delivery_count: Some(2),
                headers: &headers,
                key,
                value,
                shown: AS_BYTES,
            };
            write_line(&mut line, &record);
            assert_eq!(
                line.iter().filter(|byte| **byte == b'\n').count(),
                1,
                "one line"
            );

            let read = read(&line, 1).unwrap();
            let expected = ParsedRecord {
                topic: Some("t".to_owned()),
                partition: Some(3),
                timestamp: Some(1_700_000_000_000),
                headers: headers.to_vec(),
                key: key.map(Bytes::copy_from_slice),
                value: value.map(Bytes::copy_from_slice),
            };
            assert_eq!(read, expected);

            line.clear();
            write_line(
                &mut line,
                &PrintableRecord {
                    offset: 10,
                    delivery_count: None,
                    ..record
                },
            );
            check_fast_path(line.trim_ascii_end(), &expected);
        }
    }

    #[test]
    fn exported_line_has_the_exact_format() {
        let headers = [RecordHeader {
            key: Bytes::from_static(b"a"),
            value: Some(Bytes::from_static(b"x")),
        }];
        let mut line = Vec::new();

        let record = PrintableRecord {
            topic: "t",
            partition: 0,
            offset: 5,
            timestamp: 1_700_000_000_000,
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: Some(0),
            delivery_count: None,
            headers: &headers,
            key: Some(b"\xff"),
            value: None,
            shown: AS_BYTES,
        };
        write_line(&mut line, &record);
        assert_eq!(
            String::from_utf8(line).unwrap(),
            "{\"topic\":\"t\",\"partition\":0,\"offset\":5,\"timestamp\":1700000000000,\"timestampType\":\"CreateTime\",\"leaderEpoch\":0,\
             \"headers\":[{\"key\":\"a\",\"value\":\"x\"}],\"key\":{\"base64\":\"/w==\"},\"value\":null}\n"
        );
    }

    #[test]
    fn stored_json_is_embedded_only_if_an_import_restores_it() {
        for (stored, as_key, as_value) in [
            (
                r#"{"a":1.10}"#,
                Some(r#"{"a":1.10}"#),
                Some(r#"{"a":1.10}"#),
            ),
            ("[1,\n 2]", None, Some("[1,2]")),
            ("17", None, Some("17")),
            ("null", None, None),
            (r#""text""#, None, None),
            (r#"{"base64":"AA=="}"#, None, None),
            ("007", None, None),
        ] {
            let written = [Part::Key, Part::Value].map(|part| embedded(part, stored.as_bytes()));
            assert_eq!(written.each_ref().map(Option::as_deref), [as_key, as_value]);
        }
    }

    #[test]
    fn only_kcats_strings_may_have_raw_bytes() {
        let line =
            b"{\"topic\":\"t\",\"offset\":0,\"headers\":[\"h\",\"\xff\"],\"key\":\"\xc3\xbc\",\
                     \"payload\":\"\\u0000\xf4\\u0003\\\"\x80\"}";
        let record = read(line, 1).unwrap();
        assert_eq!(record.key, Some("ü".into()));
        assert_eq!(record.value.as_deref(), Some(&b"\0\xf4\x03\"\x80"[..]));
        assert_eq!(record.headers[0].value.as_deref(), Some(&b"\xff"[..]));

        assert!(read(b"{\"value\":\"M\xfcller\"}", 1).is_err());
    }

    #[test]
    fn only_the_value_is_needed() {
        assert_eq!(
            read(b"{\"value\":\"x\"}", 1).unwrap(),
            ParsedRecord {
                value: Some("x".into()),
                ..ParsedRecord::default()
            }
        );
        assert_eq!(
            read(b"{\"value\":null,\"headers\":null,\"timestamp\":-1}", 1).unwrap(),
            ParsedRecord::default()
        );
        assert_eq!(
            error("{\"key\":\"x\"}"),
            "line 7: value is missing; to delete a key, write \"value\":null"
        );
    }

    #[test]
    fn non_string_json_is_sent_as_json_text() {
        let value = |text: &str| read(text.as_bytes(), 1).unwrap().value.unwrap();
        assert_eq!(
            value(
                r#"{"value": {"id": 1.0, "name": "a \"b : c\\", "big": 12345678901234567890123}}"#
            ),
            r#"{"id":1.0,"name":"a \"b : c\\","big":12345678901234567890123}"#
        );
        assert_eq!(value("{\"value\":[1,\n  2]}"), "[1,2]");
        assert_eq!(value("{\"value\":5}"), "5");
        assert_eq!(
            value("{\"value\":{\"base64\":\"/w==\",\"more\":true}}"),
            "{\"base64\":\"/w==\",\"more\":true}"
        );
        assert_eq!(
            read(b"{\"key\":17,\"value\":null}", 1).unwrap().key,
            Some("17".into())
        );
    }

    #[test]
    fn errors_name_the_line_and_field() {
        assert!(error("hello").starts_with(
            "line 7 is not valid JSON: expected value at column 1; write a record as in {"
        ));
        assert_eq!(error("[]"), "line 7: expected an object, found a list");
        assert_eq!(
            error("{\"vale\":null}"),
            "line 7: unknown field 'vale'; did you mean 'value'?"
        );
        assert!(
            error("{\"id\":1}")
                .starts_with("line 7: unknown field 'id'; a record has key, value, headers")
        );
        assert_eq!(
            error("{\"value\":{\"base64\":1}}"),
            "line 7: value.base64: expected a string, found a number"
        );
        assert!(
            error("{\"value\":{\"base64\":\"*\"}}").starts_with("line 7: value.base64: Invalid")
        );
        assert_eq!(
            error("{\"partition\":-1}"),
            "line 7: partition: -1 is out of range"
        );
        assert_eq!(
            error("{\"partition\":2147483648}"),
            "line 7: partition: 2147483648 is out of range"
        );
        assert_eq!(
            error("{\"timestamp\":1.5}"),
            "line 7: timestamp: 1.5 is out of range"
        );
        assert_eq!(
            error("{\"headers\":1}"),
            "line 7: headers: expected a list, as in [{\"key\":\"k\",\"value\":\"v\"}], found a \
             number"
        );
        assert_eq!(
            error("{\"headers\":[{\"key\":\"a\"},{}]}"),
            "line 7: headers[1].key is missing"
        );
        assert_eq!(
            error("{\"headers\":[{\"key\":null}]}"),
            "line 7: headers[0].key: expected a string or {\"base64\": \"…\"}, found null"
        );
        assert_eq!(
            error("{\"headers\":[{\"key\":\"a\",\"v\":1}]}"),
            "line 7: unknown field 'headers[0].v'; header fields are key and value"
        );
    }
}
