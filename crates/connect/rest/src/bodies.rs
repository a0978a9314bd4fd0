//! Parses REST request bodies and connector config files.
//!
//! Invariant: an error names keys and positions, never a value, which may be a secret.
//!
//! Source: `CreateConnectorRequest`, `ConnectorOffsets`, `ConnectStandalone`.

use std::collections::BTreeMap;

use ottla_connect_api::{JsonMap, Properties};
use ottla_wire::common::java::trim;
use ottla_wire::common::{properties, text};
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// A config update whose values may be `null`.
pub type Patch = BTreeMap<String, Option<String>>;

type Fields<'a> = BTreeMap<String, &'a RawValue>;

fn parse_fields<'a>(json: &'a [u8], what: &str) -> Result<Fields<'a>, String> {
    let json = text::bytes_without_mark(json);
    serde_json::from_slice(json).map_err(|error| match error.is_data() {
        true => format!("{what} must be a JSON object"),
        false => format!("{what} is not valid JSON: {error}"),
    })
}

/// Returns a string, or a number or boolean as it was written, as Jackson does.
fn parse_scalar(key: &str, value: &RawValue) -> Result<Option<String>, String> {
    match value.get() {
        "null" => Ok(None),
        text if text.starts_with('"') => serde_json::from_str(text)
            .map_err(|error| format!("The value of {key} is invalid: {error}")),
        text if text.starts_with('[') => Err(format!(
            "The value of {key} is an array; write its items in one string, with commas"
        )),
        _ if key == "config" && value.get().starts_with('{') => Err(
            "This request takes the config itself, not an object with the keys name and config"
                .to_owned(),
        ),
        text if text.starts_with('{') => Err(format!(
            "The value of {key} is an object; it must be a string"
        )),
        text => Ok(Some(text.to_owned())),
    }
}

pub fn parse_patch(json: &[u8]) -> Result<Patch, String> {
    let mut patch = Patch::new();
    for (key, value) in parse_fields(json, "The config")? {
        let value = parse_scalar(&key, value)?;
        patch.insert(key, value);
    }
    Ok(patch)
}

pub fn parse_config(json: &[u8]) -> Result<Properties, String> {
    let mut config = Properties::new();
    for (key, value) in parse_patch(json)? {
        let value = value.ok_or_else(|| {
            format!("Null value can not be supplied as the configuration value. Remove {key}.")
        })?;
        config.insert(key, value);
    }
    Ok(config)
}

/// Adds the `name` key to a config. Fails if the config has a different name.
pub fn with_name_key(name: &str, mut config: Properties) -> Result<Properties, String> {
    match config.insert("name".to_owned(), name.to_owned()) {
        Some(own) if own != name => Err(format!(
            "Connector name configuration ({own}) doesn't match connector name in the URL ({name})"
        )),
        _ => Ok(config),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetState {
    Started,
    Paused,
    Stopped,
}

impl TargetState {
    pub fn name(self) -> &'static str {
        match self {
            TargetState::Started => "RUNNING",
            TargetState::Paused => "PAUSED",
            TargetState::Stopped => "STOPPED",
        }
    }
}

#[derive(Clone)]
pub struct NewConnector {
    pub name: String,
    /// Includes the key `name`.
    pub config: Properties,
    pub initial_state: Option<TargetState>,
}

impl NewConnector {
    /// Parses the body of `POST /connectors`. `others` lists additional allowed keys.
    pub fn from_request(json: &[u8], others: &[&str]) -> Result<NewConnector, String> {
        let mut fields = parse_fields(json, "The body")?;
        let mut text = |key: &str| {
            fields
                .remove(key)
                .map_or(Ok(None), |value| parse_scalar(key, value))
        };
        let name = trim(&text("name")?.unwrap_or_default()).to_owned();

        let initial_state = match text("initial_state")?
            .map(|state| state.to_ascii_uppercase())
            .as_deref()
        {
            None => None,
            Some("RUNNING") => Some(TargetState::Started),
            Some("PAUSED") => Some(TargetState::Paused),
            Some("STOPPED") => Some(TargetState::Stopped),
            Some(_) => return Err("initial_state takes RUNNING, PAUSED or STOPPED".to_owned()),
        };

        let given = fields
            .remove("config")
            .ok_or(r#"The key config is missing: send {"name":NAME,"config":{…}}"#)?;

        if let Some(key) = fields.keys().find(|key| !others.contains(&key.as_str())) {
            return Err(format!(
                "Unrecognized field \"{key}\": there are name, config and initial_state"
            ));
        }

        Ok(NewConnector {
            config: with_name_key(&name, parse_config(given.get().as_bytes())?)?,
            name,
            initial_state,
        })
    }

    /// Parses a properties file, a flat JSON config, a `POST /connectors` body, or a `GET
    /// /connectors/NAME` response. Also returns warnings.
    pub fn from_file(
        bytes: &[u8],
        encoding: text::Encoding,
    ) -> Result<(NewConnector, Vec<String>), String> {
        let bytes = &*encoding.convert(bytes).map_err(|error| error.to_string())?;
        let (config, warnings) = if let Some(content) = json_in_file(bytes) {
            encoding
                .validate(bytes, 1)
                .map_err(|error| error.to_string())?;
            let has_nested_config = parse_fields(content.as_bytes(), "It")?
                .get("config")
                .is_some_and(|config| config.get().starts_with('{'));
            if has_nested_config {
                // A `GET` response also has the keys `tasks` and `type`.
                let connector = NewConnector::from_request(content.as_bytes(), &["tasks", "type"])?;
                return if connector.name.is_empty() {
                    Err(MISSING_NAME_ERROR.to_owned())
                } else {
                    Ok((connector, Vec::new()))
                };
            }
            (parse_config(content.as_bytes())?, Vec::new())
        } else {
            let file = properties::read(bytes).map_err(|error| error.to_string())?;
            (
                file.properties,
                file.warnings.iter().map(ToString::to_string).collect(),
            )
        };

        let name = config
            .get("name")
            .map(|name| trim(name).to_owned())
            .filter(|name| !name.is_empty())
            .ok_or(MISSING_NAME_ERROR)?;
        let mut connector = NewConnector {
            name,
            config,
            initial_state: None,
        };
        connector
            .config
            .insert("name".to_owned(), connector.name.clone());
        Ok((connector, warnings))
    }

    /// Returns the body of `POST /connectors`.
    pub fn to_json(&self) -> Value {
        let mut body = json!({"name": self.name, "config": self.config});
        if let Some(state) = self.initial_state {
            body["initial_state"] = json!(state.name());
        }
        body
    }
}

/// Returns a file's JSON, or `None` for a properties file. Comment lines, common in tutorials, are
/// blanked so that errors keep their line numbers.
pub fn json_in_file(bytes: &[u8]) -> Option<String> {
    let mut json = String::new();
    let mut is_in_block = false;
    for line in text::decode_lossy(bytes).split_inclusive('\n') {
        let text = line.trim();
        let is_comment = is_in_block || ["//", "/*", "#"].iter().any(|mark| text.starts_with(mark));
        is_in_block = (is_in_block || text.starts_with("/*")) && !text.contains("*/");
        json.push_str(if is_comment { "\n" } else { line });
    }
    json.trim_start().starts_with(['{', '[']).then_some(json)
}

const MISSING_NAME_ERROR: &str = "The connector config lacks the key name";

/// Reads the body of `PATCH /connectors/NAME/offsets`.
///
/// Differs: in Java a missing or misspelt `offset` is null, and so deletes the offset.
pub fn parse_offsets(json: &[u8]) -> Result<Vec<(JsonMap, Option<JsonMap>)>, String> {
    let given = parse_fields(json, "The body")?
        .remove("offsets")
        .map(|offsets| serde_json::from_str::<Value>(offsets.get()));
    let Some(Ok(Value::Array(entries))) =
        given.filter(|given| given.as_ref().is_ok_and(|offsets| offsets != &json!([])))
    else {
        return Err(
            "Partitions / offsets need to be provided for an alter offsets request".to_owned(),
        );
    };

    let parse_entry = |entry: &Value| match (entry.get("partition"), entry.get("offset")) {
        (Some(Value::Object(partition)), Some(Value::Object(offset))) => {
            Ok((partition.clone(), Some(offset.clone())))
        }
        (Some(Value::Object(partition)), Some(Value::Null)) => Ok((partition.clone(), None)),
        _ => Err(
            "Each entry must have the objects partition and offset; a null offset deletes it"
                .to_owned(),
        ),
    };
    entries.iter().map(parse_entry).collect()
}

/// Reads the body of `POST /connectors/NAME/snapshots`.
pub fn parse_tables(json: &[u8]) -> Result<Vec<String>, String> {
    let mut fields = parse_fields(json, "The body")?;
    let tables = fields
        .remove("tables")
        .and_then(|tables| serde_json::from_str::<Vec<String>>(tables.get()).ok());
    // Reject unknown fields: ignoring a row filter would snapshot more rows than intended.
    tables
        .filter(|tables| !tables.is_empty() && fields.is_empty())
        .ok_or_else(|| r#"The body must be {"tables":[NAME,…]}"#.to_owned())
}

/// Returns whether a body is empty. Some clients send `{}` or `null` instead of no body.
pub fn is_blank(json: &[u8]) -> bool {
    json.trim_ascii().is_empty()
        || serde_json::from_slice::<Option<JsonMap>>(json)
            .is_ok_and(|object| object.is_none_or(|object| object.is_empty()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_stay_as_they_were_written() {
        let config =
            parse_config(br#"{"a": 1.10, "b": 12345678901234567890123, "c": true, "d": "\u00e9"}"#)
                .unwrap();
        assert_eq!(
            config.values().collect::<Vec<_>>(),
            ["1.10", "12345678901234567890123", "true", "é"]
        );
    }

    #[test]
    fn each_form_of_a_file_gives_the_same_connector() {
        let utf16: Vec<u8> = "\u{feff}{\"name\":\"a\",\"k\":1}"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let answer = br#"{"name":"a","config":{"k":"1","name":"a"},"tasks":[],"type":"sink"}"#;
        let commented = b"// POST this\n/* to\n a worker */\n{\"name\":\"a\",\n  # one\n\"k\":1}";
        for file in [
            &b"\xef\xbb\xbfname=a \r\nk=1"[..],
            br#" {"name":"a","config":{"k":1}}"#,
            answer,
            &utf16,
            commented,
        ] {
            let body = NewConnector::from_file(file, text::Encoding::default())
                .map(|(connector, _)| connector.to_json());
            assert_eq!(
                body,
                Ok(json!({"name": "a", "config": {"k": "1", "name": "a"}}))
            );
        }
    }

    #[test]
    fn a_misspelt_key_neither_starts_a_connector_nor_deletes_an_offset() {
        assert!(
            NewConnector::from_file(
                br#"{"name":"a","config":{},"initialState":"STOPPED"}"#,
                text::Encoding::default()
            )
            .is_err()
        );
        assert!(parse_offsets(br#"{"offsets":[{"partition":{},"ofset":{}}]}"#).is_err());
        assert_eq!(
            parse_offsets(br#"{"offsets":[{"partition":{},"offset":null}]}"#),
            Ok(vec![(JsonMap::new(), None)])
        );
    }

    #[test]
    fn a_body_with_incomplete_offsets_is_not_blank() {
        assert_eq!(
            ["", "\n", "{ }", "null"].map(|body| is_blank(body.as_bytes())),
            [true; 4]
        );
        assert_eq!(
            [
                r#"{"offsets":[{"partition":{}}]}"#,
                r#"{"offsets":[]}"#,
                "{"
            ]
            .map(|body| is_blank(body.as_bytes())),
            [false; 3]
        );
    }

    #[test]
    fn deep_nesting_is_refused() {
        let deep = format!(
            r#"{{"offsets":{}{}}}"#,
            "[".repeat(100_000),
            "]".repeat(100_000)
        );
        assert!(parse_offsets(deep.as_bytes()).is_err() && parse_patch(deep.as_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn an_error_does_not_repeat_a_value(before in r#"[{}\[\]":,]{0,3}"#, after in r#"[{}\[\]":,]{0,3}"#) {
            for start in ["", r#"{"k":"#, r#"{"name":"a","config":"#, r#"{"name":"a","config":{"k":"#] {
                let json = format!(r#"{start}{before}"hunter2"{after}"#);
                let errors = [parse_config(json.as_bytes()).err(), NewConnector::from_request(json.as_bytes(), &[]).err()];
                prop_assert!(errors.iter().flatten().all(|error| !error.contains("hunter2")), "{json}: {errors:?}");
            }
        }
    }
}
