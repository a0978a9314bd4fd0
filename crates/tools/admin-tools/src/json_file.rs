//! Reads the JSON input files of tools, such as offsets to delete or a reassignment plan.
//!
//! Any line ending works, field names are case-insensitive, and numbers may be quoted.
//! An invalid value or duplicate field rejects the file, with its location in the error. With
//! `KAFKA_CLI_COMPAT`, parsing and error messages match Kafka's tools.
//! Source: `org.apache.kafka.server.util.Json`, `JsonValue`, `DecodeJson`.

use std::fmt;
use std::str::FromStr;

use ottla_cli::exit::{Failure, excerpt};
use ottla_cli::java_json;
use ottla_cli::json_fields::reject_duplicate_keys;
use ottla_cli::units::without_zero_fraction;
use ottla_wire::common::text::Encoding;
use ottla_wire::common::{suggest, topic_name};
use serde_json::Value;

/// A JSON value with its location in the file.
#[derive(Clone, Debug)]
pub(crate) struct Node<'a> {
    value: &'a Value,
    file: &'a str,
    /// The path to the value, as in `partitions[2].replicas`. It is empty for the whole file.
    at: String,
    is_compat: bool,
}

/// Reads a JSON file. With `is_compat`, anything after the first value is ignored, and errors have
/// Kafka's wording.
pub(crate) fn read(path: &str, is_compat: bool, encoding: Encoding) -> Result<Value, Failure> {
    let bytes = std::fs::read(path).map_err(|error| match is_compat {
        true => Failure::new(format!("Unable to read file {path}")),
        false => Failure::new(format!("cannot read {path}: {error}")),
    })?;
    let decoded = encoding.decode(&bytes).map_err(|error| error.in_file(path));
    if is_compat {
        let text = if encoding.is_utf8() {
            String::from_utf8_lossy(&bytes)
        } else {
            decoded?
        };
        let first = serde_json::Deserializer::from_str(&text).into_iter().next();
        return first
            .and_then(Result::ok)
            .ok_or_else(|| Failure::new(NOT_JSON_MESSAGE));
    }
    parse(&decoded?).map_err(|failure| Failure {
        message: format!("{path}: {}", failure.message),
        ..failure
    })
}

/// Like [`read`], but invalid JSON gets Jackson's error message, as in some of Kafka's tools.
pub(crate) fn read_with_jackson_errors(
    path: &str,
    is_compat: bool,
    encoding: Encoding,
) -> Result<Value, Failure> {
    read(path, is_compat, encoding).map_err(|failure| match std::fs::read_to_string(path) {
        Ok(text) if is_compat && failure.message == NOT_JSON_MESSAGE => {
            Failure::new(jackson_error_message(&text))
        }
        _ => failure,
    })
}

const NOT_JSON_MESSAGE: &str = "The input string is not a valid JSON";

/// Returns Jackson's error message for empty input or an unrecognized token.
fn jackson_error_message(text: &str) -> String {
    if text.is_empty() {
        return "The input string shouldn't be empty\n at [Source: UNKNOWN; byte offset: #UNKNOWN]"
            .to_owned();
    }

    let start = text
        .find(|character: char| !character.is_whitespace())
        .unwrap_or_default();
    let word: String = text[start..]
        .chars()
        .take_while(|character| character.is_alphanumeric() || "_$".contains(*character))
        .collect();
    if !word.starts_with(char::is_alphabetic) {
        return NOT_JSON_MESSAGE.to_owned();
    }

    let before = &text[..start];
    let line = before.matches('\n').count() + 1;
    let column = before.len() - before.rfind('\n').map_or(0, |at| at + 1) + 1;
    format!(
        "Unrecognized token '{word}': was expecting (JSON String, Number, Array, Object or token \
         'null', 'true' or 'false')\n at [Source: REDACTED \
         (`StreamReadFeature.INCLUDE_SOURCE_IN_LOCATION` disabled); line: {line}, column: {column}]"
    )
}

/// Parses JSON, with advice for common copy-and-paste mistakes. Rejects duplicate keys.
fn parse(text: &str) -> Result<Value, Failure> {
    if text.trim().is_empty() {
        return Err(Failure::new("the file is empty"));
    }

    let value = serde_json::from_str(text).map_err(|error| {
        let failure = Failure::new(format!("not JSON: {error}"));
        // `kafka-reassign-partitions` prints its plans under these headings.
        if text.contains(" partition re")
            && text
                .trim_start()
                .starts_with("Current partition replica assignment")
        {
            return Failure::new("the file contains the tool's entire output")
                .advise("keep only the line that begins with {\"version\"");
        }

        let line = text
            .lines()
            .nth(error.line().saturating_sub(1))
            .unwrap_or_default();
        let from_error = line
            .get(error.column().saturating_sub(1)..)
            .unwrap_or_default();

        if text.contains(['“', '”', '„']) {
            failure.advise("the file has curly quotes; JSON needs \"")
        } else if from_error.starts_with("```") {
            failure.advise("remove the lines with ```, which are not part of the JSON")
        } else if ["#", "//", "/*"]
            .iter()
            .any(|comment| from_error.starts_with(comment))
        {
            failure.advise("remove the comment; JSON does not allow comments")
        } else {
            failure
        }
    })?;

    reject_duplicate_keys(text, true)?;
    Ok(value)
}

impl<'a> Node<'a> {
    pub(crate) fn root(value: &'a Value, file: &'a str, is_compat: bool) -> Node<'a> {
        Node {
            value,
            file,
            at: String::new(),
            is_compat,
        }
    }

    fn child(&self, value: &'a Value, at: String) -> Node<'a> {
        Node { value, at, ..*self }
    }

    /// Returns an error about this value: Kafka's message, or ours prefixed with the location.
    pub(crate) fn refuse(&self, kafkas: impl Into<String>, ours: impl fmt::Display) -> Failure {
        let file = self.file;
        Failure::new(match self.at.as_str() {
            _ if self.is_compat => kafkas.into(),
            "" => format!("{file}: {ours}"),
            at => format!("{file}: {at}: {ours}"),
        })
    }

    fn type_error(&self, kafkas: &str, ours: &str) -> Failure {
        let text = java_json::text(self.value);
        self.refuse(
            format!("Expected {kafkas}, received {text}"),
            format_args!("expected {ours}, not {}", excerpt(&text)),
        )
    }

    /// Returns an optional object field. Fails if a key that is not in `known` looks like a typo of
    /// `name`.
    pub(crate) fn get(&self, name: &str, known: &[&str]) -> Result<Option<Node<'a>>, Failure> {
        let fields = self
            .value
            .as_object()
            .ok_or_else(|| self.type_error("JSON object", "an object"))?;
        let at = if self.at.is_empty() {
            name.to_owned()
        } else {
            format!("{}.{name}", self.at)
        };
        if let Some(value) = fields.get(name) {
            return Ok(Some(self.child(value, at)));
        }

        if self.is_compat {
            return Ok(None);
        }

        if let Some((_, value)) = fields
            .iter()
            .find(|(field, _)| field.eq_ignore_ascii_case(name))
        {
            return Ok(Some(self.child(value, at)));
        }

        let mut unknown = fields
            .keys()
            .filter(|field| !known.iter().any(|known| field.eq_ignore_ascii_case(known)));
        match unknown.find(|field| suggest::closest(field, known.iter().copied()) == Some(name)) {
            Some(field) => Err(self
                .refuse("", format_args!("'{field}' is unknown"))
                .advise(format!("did you mean '{name}'?"))),
            None => Ok(None),
        }
    }

    /// Like [`Node::get`], but fails if the field is missing.
    pub(crate) fn field(&self, name: &str, known: &[&str]) -> Result<Node<'a>, Failure> {
        let missing = || {
            self.refuse(
                format!("No such field exists: `{name}`"),
                format_args!("'{name}' is missing"),
            )
        };
        self.get(name, known)?.ok_or_else(missing)
    }

    /// Checks that the file format version is 1.
    pub(crate) fn version(&self) -> Result<(), Failure> {
        let Some(version) = self.get("version", &["version"])? else {
            return Ok(());
        };
        match version.integer::<i32>("Integer")? {
            1 => Ok(()),
            other => Err(version.refuse(
                format!("Not supported version field value {other}"),
                format_args!("expected 1, not {other}"),
            )),
        }
    }

    pub(crate) fn items(&self) -> Result<Vec<Node<'a>>, Failure> {
        self.list_of("JSON array")
    }

    /// Returns the items of a number or string array, which has its own error in Kafka.
    pub(crate) fn list(&self) -> Result<Vec<Node<'a>>, Failure> {
        self.list_of("`JSON array` value")
    }

    fn list_of(&self, kafkas: &str) -> Result<Vec<Node<'a>>, Failure> {
        let items = self
            .value
            .as_array()
            .ok_or_else(|| self.type_error(kafkas, "a list"))?;
        Ok(items
            .iter()
            .enumerate()
            .map(|(at, value)| self.child(value, format!("{}[{at}]", self.at)))
            .collect())
    }

    pub(crate) fn text(&self) -> Result<String, Failure> {
        self.value
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| self.type_error("`String` value", "a text"))
    }

    /// Returns the value as a valid topic name. Kafka's tools leave that check to the broker.
    pub(crate) fn topic(&self) -> Result<String, Failure> {
        let name = self.text()?;
        if self.is_compat || topic_name::validate(&name).is_ok() {
            return Ok(name);
        }
        let failure = self.refuse(
            "",
            format_args!("{:?} is not a valid topic name", excerpt(&name)),
        );
        Err(failure.advise("names consist of up to 249 letters, digits, '.', '_' and '-'"))
    }

    /// Parses an integer. `java_type` (`Integer` or `Long`) is used in the error message.
    pub(crate) fn integer<T: FromStr>(&self, java_type: &str) -> Result<T, Failure> {
        let number = match self.value {
            Value::Number(number) if self.is_compat => number.to_string().parse().ok(),
            Value::Number(number) => without_zero_fraction(&number.to_string()).parse().ok(),
            Value::String(text) if !self.is_compat => text.trim().parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| self.type_error(&format!("`{java_type}` value"), "a whole number"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN_KEYS: [&str; 2] = ["partition", "log_dirs"];

    fn partition(text: &str, is_compat: bool) -> Result<i32, String> {
        let value = parse(text).map_err(|failure| failure.to_string())?;
        let root = Node::root(&value, "f", is_compat);
        root.field("partition", &KNOWN_KEYS)
            .and_then(|node| node.integer("Integer"))
            .map_err(|failure| failure.to_string())
    }

    #[test]
    fn accepts_quoted_numbers_and_any_field_case() {
        for text in [
            r#"{"partition":7}"#,
            r#"{"partition":7.0}"#,
            "{\r\n\t\"Partition\" : \"7\"\r\n}\r\n",
        ] {
            assert_eq!(partition(text, false), Ok(7), "{text}");
        }
        assert_eq!(
            partition(r#"{"partition":"7"}"#, true),
            Err("Expected `Integer` value, received \"7\"".into())
        );
        assert_eq!(
            partition(r#"{"Partition":7}"#, true),
            Err("No such field exists: `partition`".into())
        );
    }

    #[test]
    fn errors_include_the_json_path() {
        for (text, error) in [
            ("", "the file is empty"),
            (
                r#"{"partition":7.5}"#,
                "f: partition: expected a whole number, not 7.5",
            ),
            (
                r#"{"partition":99999999999}"#,
                "f: partition: expected a whole number, not 99999999999",
            ),
            ("{}", "f: 'partition' is missing"),
            (
                r#"{"partitoin":7}"#,
                "f: 'partitoin' is unknown; did you mean 'partition'?",
            ),
            ("[]", "f: expected an object, not []"),
            (
                "{\"partition\":7,}",
                "not JSON: trailing comma at line 1 column 16",
            ),
            (
                "{“partition”:7}",
                "not JSON: key must be a string at line 1 column 2; the file has curly quotes; \
                 JSON needs \"",
            ),
            (
                "Current partition replica assignment\n{}\n\nProposed partition reassignment \
                 configuration\n{}",
                "the file contains the tool's entire output; keep only the line that begins with \
                 {\"version\"",
            ),
        ] {
            assert_eq!(partition(text, false), Err(error.into()), "{text}");
        }

        assert!(
            partition("{\"partition\":7} {}", false)
                .unwrap_err()
                .starts_with("not JSON: trailing characters")
        );
    }

    #[test]
    fn invalid_token_error_matches_jackson() {
        let message = jackson_error_message("\n  nonsense here");
        assert!(
            message.starts_with("Unrecognized token 'nonsense': was expecting (JSON String"),
            "{message}"
        );
        assert!(message.ends_with("line: 2, column: 3]"), "{message}");
        assert_eq!(jackson_error_message("{"), NOT_JSON_MESSAGE);
    }

    #[test]
    fn accepts_byte_order_marks_and_all_line_endings() {
        let dir = tempfile::tempdir().unwrap();
        let text = "{\"a\":\r\n1}\r\n";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2]| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(to_bytes)
                .collect()
        };
        let saved: [Vec<u8>; 4] = [
            text.into(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];

        for bytes in saved {
            let path = dir.path().join("f.json");
            std::fs::write(&path, &bytes).unwrap();
            assert_eq!(
                read(path.to_str().unwrap(), false, Encoding::default()),
                Ok(serde_json::json!({"a": 1})),
                "{bytes:x?}"
            );
        }

        assert!(
            read("none.json", false, Encoding::default())
                .unwrap_err()
                .message
                .starts_with("cannot read none.json: No such file")
        );
        assert_eq!(
            read("none.json", true, Encoding::default())
                .unwrap_err()
                .message,
            "Unable to read file none.json"
        );
    }
}
