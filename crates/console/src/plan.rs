//! A change that was checked, and that the user sees before it is made.
//!
//! Invariant: making a plan changes nothing. Only `apply` does, and only `dispatch` awaits it.

use ottla_client::TopicPartition;
use ottla_wire::common::inert::shell_word;
use serde_json::{Value, json};

use crate::fields::long;
use crate::keeper::Keeper;
use crate::problem::{Result, sentence};
use crate::work::Local;

const MAX_ROWS: usize = 1000;

pub(crate) struct Plan<'a> {
    /// They go into the log, so they have no secret and no content of a record.
    pub(crate) sentences: Vec<String>,
    warnings: Vec<String>,
    command: String,
    /// What the user must type.
    pub(crate) confirm: Option<String>,
    table: Value,
    pinned: Option<Value>,
    /// Returns what has happened.
    pub(crate) apply: Local<'a, Result<String>>,
}

impl<'a> Plan<'a> {
    pub(crate) fn new(effect: String, command: String, apply: Local<'a, Result<String>>) -> Plan<'a> {
        Plan { sentences: vec![effect], warnings: Vec::new(), command, confirm: None, table: Value::Null, pinned: None, apply }
    }

    pub(crate) fn warn(mut self, warnings: impl IntoIterator<Item = impl AsRef<str>>) -> Plan<'a> {
        self.warnings.extend(warnings.into_iter().take(20).map(|warning| sentence(warning.as_ref())));
        self
    }

    pub(crate) fn confirmed_by<'n>(self, name: impl Into<Option<&'n str>>) -> Plan<'a> {
        Plan { confirm: name.into().map(str::to_owned), ..self }
    }

    /// Warns first of all that a service keeps the topic, and asks for the topic's name.
    pub(crate) fn touching(mut self, topic: &str, keeper: Option<Keeper>) -> Plan<'a> {
        if let Some(keeper) = keeper {
            let warning = format!("{} If the records of '{topic}' are lost or wrong, {}.", sentence(keeper.purpose()), keeper.risk());
            self.warnings.insert(0, warning);
            self.confirm.get_or_insert_with(|| topic.to_owned());
        }
        self
    }

    pub(crate) fn with_table(mut self, columns: &[&str], mut rows: Vec<Vec<String>>) -> Plan<'a> {
        if rows.len() > MAX_ROWS {
            self.sentences.push(format!("The table has the first {MAX_ROWS} of {} rows.", rows.len()));
            rows.truncate(MAX_ROWS);
        }
        Plan { table: json!({"columns": columns, "rows": rows}), ..self }
    }

    /// Hands out the offsets of the preview. The page sends them back, and `Call::pinned` reads them.
    pub(crate) fn pinning(self, offsets: Vec<(TopicPartition, i64)>) -> Plan<'a> {
        Plan { pinned: Some(offsets.into_iter().map(|(partition, offset)| (partition.to_string(), long(offset))).collect()), ..self }
    }

    /// Hands out when the transaction of the preview began, which tells it from the next of its id.
    pub(crate) fn pinning_time(self, began_ms: i64) -> Plan<'a> {
        Plan { pinned: Some(json!({"began": long(began_ms)})), ..self }
    }

    pub(crate) fn to_json(&self) -> Value {
        let Plan { sentences, warnings, command, confirm, table, .. } = self;
        let mut effect =
            json!({"sentences": sentences, "warnings": warnings, "command": command, "confirm": confirm, "table": table, "isDone": false});
        if let Some(pinned) = &self.pinned {
            effect["pinned"] = pinned.clone();
        }
        effect
    }
}

/// Returns a flag with its value, after a blank.
pub(crate) fn flag(name: &str, value: impl ToString) -> String {
    let value = value.to_string();
    format!(" --{name}{}{}", if value.starts_with('-') { "=" } else { " " }, shell_word(&value))
}

/// Returns "1 topic" or "2 topics".
pub(crate) fn counted(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

pub(crate) fn joined(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
