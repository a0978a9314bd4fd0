//! Parses Debezium's signals.
//!
//! Source: `ExecuteSnapshot`, `StopSnapshot`, `Log`, `SignalRecord`.

use ottla_connect_api::{JsonMap, Record, Value};
use serde_json::Value as Json;

use super::queue::{Condition, SnapshotCommand};
use crate::filter::TableId;

/// The queue is stored in the offset, which must fit in a record.
const MAX_BYTES: usize = 64 << 10;
const FIELDS: [&str; 5] = [
    "data-collections",
    "type",
    "additional-conditions",
    "additional-condition",
    "surrogate-key",
];

pub(super) struct Signal {
    pub(super) id: String,
    /// The signal's timestamp. With the id, it gives stable snapshot ids if it is read twice.
    pub(super) millis: i64,
    pub(super) action: Result<Action, String>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    /// The command, which has no id yet, and the names of unknown fields.
    Execute(SnapshotCommand, Vec<String>),
    /// Stops the snapshots of these tables, or all if the list is empty.
    Stop(Vec<String>),
    Pause,
    Resume,
    Log(String),
    /// A Debezium watermark signal, which is ignored.
    Nothing,
}

impl Signal {
    /// Returns the signal in a record, if that is an insert into `table`.
    pub(super) fn from_table_record(record: &Record, table: &TableId) -> Option<Signal> {
        let event = &record.value.value;
        let source = event.get("source")?;
        let is = |value: Option<&Value>, name: &str| {
            value
                .and_then(Value::as_str)
                .is_some_and(|text| text.eq_ignore_ascii_case(name))
        };
        let is_signal = is(source.get("table"), &table.name)
            && is(
                source.get("schema").or_else(|| source.get("db")),
                &table.namespace,
            );
        if !is_signal || !is(event.get("op"), "c") {
            return None;
        }

        let Value::Struct(row) = event.get("after")? else {
            return None;
        };

        let millis = source.get("ts_ms").and_then(Value::as_i64).unwrap_or(0);

        // As in Debezium, columns are matched by position, not by name.
        Some(match row.values() {
            [
                id,
                Value::String(kind),
                data @ (Value::String(_) | Value::Null),
            ] => Signal {
                id: id.to_string(),
                millis,
                action: json(data.as_str().unwrap_or("").as_bytes())
                    .and_then(|data| parse_action(kind, data)),
            },
            _ => {
                let problem = format!(
                    "the events of {table} must have three columns: an id, and the strings type \
                     and data"
                );
                Signal {
                    id: "?".to_owned(),
                    millis,
                    action: Err(format!(
                        "{problem}: check the table and column.include.list"
                    )),
                }
            }
        })
    }

    /// Parses a record value from the signal topic. `place` is the fallback id.
    pub(super) fn from_topic_message(bytes: &[u8], place: String, millis: i64) -> Signal {
        let mut message = match json(bytes) {
            Ok(message) => message,
            Err(problem) => {
                return Signal {
                    id: place,
                    millis,
                    action: Err(problem),
                };
            }
        };

        let id = message
            .get("id")
            .and_then(Json::as_str)
            .map_or(place, str::to_owned);
        let data = message.get_mut("data").map(Json::take).unwrap_or_default();
        let kind = message
            .get("type")
            .and_then(Json::as_str)
            .ok_or_else(|| "the signal has no type, such as execute-snapshot".to_owned());
        Signal {
            id,
            millis,
            action: kind.and_then(|kind| parse_action(kind, data)),
        }
    }
}

fn json(bytes: &[u8]) -> Result<Json, String> {
    match bytes.trim_ascii() {
        [] => Ok(Json::Null),
        bytes if bytes.len() > MAX_BYTES => Err(format!(
            "the signal has more than {MAX_BYTES} bytes: split it"
        )),
        bytes => serde_json::from_slice(bytes).map_err(|error| format!("it is not JSON: {error}")),
    }
}

fn parse_action(kind: &str, data: Json) -> Result<Action, String> {
    let data = match data {
        Json::Object(data) => data,
        Json::Null => JsonMap::new(),
        _ => return Err("its data is not a JSON object".to_owned()),
    };

    match kind.trim() {
        "execute-snapshot" => parse_execute_snapshot(&data),
        "stop-snapshot" => check_type(&data)
            .and_then(|()| parse_table_names(&data))
            .map(Action::Stop),
        "pause-snapshot" => Ok(Action::Pause),
        "resume-snapshot" => Ok(Action::Resume),
        "log" => string_field(&data, "message")?
            .map(Action::Log)
            .ok_or_else(|| "its data has no message".to_owned()),
        "snapshot-window-open" | "snapshot-window-close" => Ok(Action::Nothing),
        other => Err(format!(
            "{other} is not a type of signal: use execute-snapshot, stop-snapshot, pause-snapshot, \
             resume-snapshot or log"
        )),
    }
}

fn parse_execute_snapshot(data: &JsonMap) -> Result<Action, String> {
    check_type(data)?;
    let names = parse_table_names(data)?;
    let mut conditions = Vec::new();

    if names.is_empty() {
        return Err(
            r#"its data names no table, as {"data-collections": ["public.orders"]} does"#
                .to_owned(),
        );
    }

    for entry in list_field(data, "additional-conditions")? {
        let field = |name| {
            entry
                .as_object()
                .and_then(|entry| string_field(entry, name).ok()?)
        };
        let (Some(tables), Some(filter)) = (field("data-collection"), field("filter")) else {
            return Err(
                "each additional-conditions entry must have the strings data-collection and filter"
                    .to_owned(),
            );
        };
        conditions.push(Condition { tables, filter });
    }

    conditions.extend(
        string_field(data, "additional-condition")?.map(|filter| Condition {
            tables: ".*".to_owned(),
            filter,
        }),
    );

    let order = SnapshotCommand {
        names,
        conditions,
        surrogate_key: string_field(data, "surrogate-key")?,
        is_signal: true,
        ..SnapshotCommand::default()
    };

    let unknown_fields = data
        .keys()
        .filter(|key| !FIELDS.contains(&key.as_str()))
        .cloned()
        .collect();
    Ok(Action::Execute(order, unknown_fields))
}

fn check_type(data: &JsonMap) -> Result<(), String> {
    match string_field(data, "type")? {
        Some(kind) if !kind.eq_ignore_ascii_case("incremental") => Err(format!(
            "{kind} snapshots are not supported: ask for incremental"
        )),
        _ => Ok(()),
    }
}

fn parse_table_names(data: &JsonMap) -> Result<Vec<String>, String> {
    let name = |name: &Json| {
        name.as_str()
            .map(|name| name.trim().to_owned())
            .ok_or_else(|| "its data-collections must be strings".to_owned())
    };
    list_field(data, "data-collections")?
        .iter()
        .map(name)
        .collect()
}

fn list_field<'a>(data: &'a JsonMap, field: &str) -> Result<&'a [Json], String> {
    match data.get(field) {
        None | Some(Json::Null) => Ok(&[]),
        Some(Json::Array(items)) => Ok(items),
        Some(_) => Err(format!("its {field} must be a list")),
    }
}

/// Treats a blank string as absent.
fn string_field(data: &JsonMap, field: &str) -> Result<Option<String>, String> {
    match data.get(field) {
        None | Some(Json::Null) => Ok(None),
        Some(Json::String(text)) => {
            Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
        }
        Some(_) => Err(format!("its {field} must be a string")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::names::TableNamePattern;
    use super::*;

    fn read(message: &str) -> Result<Action, String> {
        Signal::from_topic_message(message.as_bytes(), "0@1".to_owned(), 0).action
    }

    #[test]
    fn parses_the_signal_from_debeziums_manual() {
        let data = r#"{"data-collections": ["s.a"], "type": "INCREMENTAL", "surrogate-key": "n", "additional-condition": "b", "x": 1,
            "additional-conditions": [{"data-collection": "s.a", "filter": "color='blue'"}]}"#;
        let Ok(Action::Execute(order, unknown)) = read(&format!(
            r#"{{"type": "execute-snapshot", "data": {data}}}"#
        )) else {
            panic!()
        };

        let conditions: Vec<_> = order
            .conditions
            .iter()
            .map(|condition| (condition.tables.as_str(), condition.filter.as_str()))
            .collect();
        assert_eq!(conditions, [("s.a", "color='blue'"), (".*", "b")]);
        assert_eq!(
            (order.names, order.surrogate_key, unknown),
            (
                vec!["s.a".to_owned()],
                Some("n".to_owned()),
                vec!["x".to_owned()]
            )
        );
        assert_eq!(
            read(r#"{"type": "stop-snapshot", "data": {"type": "incremental"}}"#),
            Ok(Action::Stop(Vec::new()))
        );
        assert_eq!(read(r#"{"type": "pause-snapshot"}"#), Ok(Action::Pause));
    }

    #[test]
    fn an_invalid_signal_reports_the_reason() {
        let execute = |data: &str| format!(r#"{{"type": "execute-snapshot", "data": {data}}}"#);
        let cases = [
            ("{".to_owned(), "not JSON"),
            ("[]".to_owned(), "no type"),
            (r#"{"type": "snapshot"}"#.to_owned(), "not a type of signal"),
            (
                r#"{"type": "stop-snapshot", "data": {"data-collections": "s.a"}}"#.to_owned(),
                "must be a list",
            ),
            (execute("7"), "not a JSON object"),
            (execute("{}"), "names no table"),
            (
                execute(r#"{"data-collections": ["s.a"], "type": "blocking"}"#),
                "blocking snapshots are not supported",
            ),
            (
                execute(
                    r#"{"data-collections": ["s.a"], "additional-conditions": [{"filter": "a"}]}"#,
                ),
                "data-collection and filter",
            ),
        ];

        for (message, wanted) in cases {
            assert!(
                read(&message).is_err_and(|problem| problem.contains(wanted)),
                "{message}"
            );
        }
    }

    proptest! {
        #[test]
        fn arbitrary_signals_never_panic(field in prop::sample::select(&FIELDS[..]), value in r#"[\[\]{}",:a1(* ]{0,12}"#) {
            let _ = read(&format!(r#"{{"type": "execute-snapshot", "data": {{"data-collections": ["a"], "{field}": {value}}}}}"#));
            TableNamePattern::new(&value).matches("s.a");
        }
    }
}
