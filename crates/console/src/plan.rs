//! A validated change, which the user previews before it is applied.
//!
//! Invariant: building a plan has no side effects. Only `dispatch` runs its `apply` future.

use std::collections::BTreeSet;

use ottla_client_core::TopicPartition;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::topic_owner::TopicOwner;
use serde_json::{Value, json};

use crate::fields::long_as_string;
use crate::problem::{Result, to_sentence};
use crate::work::LocalFuture;

const MAX_ROWS: usize = 1000;

pub(crate) struct ChangePlan<'a> {
    /// The description. It is logged, so it must not contain secrets or record contents.
    pub(crate) sentences: Vec<String>,
    warnings: Vec<String>,
    command: String,
    /// The text that the user must type to confirm.
    pub(crate) confirm: Option<String>,
    table: Value,
    pinned: Value,
    /// The topics that must not be recreated between preview and apply (see `pins`).
    pub(crate) topics: BTreeSet<String>,
    /// Applies the change and returns a summary.
    pub(crate) apply: LocalFuture<'a, Result<String>>,
}

impl<'a> ChangePlan<'a> {
    pub(crate) fn new(
        effect: String,
        command: String,
        apply: LocalFuture<'a, Result<String>>,
    ) -> ChangePlan<'a> {
        let sentences = vec![effect];
        let topics = BTreeSet::new();
        ChangePlan {
            sentences,
            warnings: Vec::new(),
            command,
            confirm: None,
            table: Value::Null,
            pinned: json!({}),
            topics,
            apply,
        }
    }

    pub(crate) fn warn(
        mut self,
        warnings: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> ChangePlan<'a> {
        self.warnings.extend(
            warnings
                .into_iter()
                .take(20)
                .map(|warning| to_sentence(warning.as_ref())),
        );
        self
    }

    pub(crate) fn require_confirmation<'n>(
        self,
        name: impl Into<Option<&'n str>>,
    ) -> ChangePlan<'a> {
        ChangePlan {
            confirm: name.into().map(str::to_owned),
            ..self
        }
    }

    /// Pins the change to the ids of these topics.
    pub(crate) fn about<'t>(mut self, topics: impl IntoIterator<Item = &'t str>) -> ChangePlan<'a> {
        self.topics.extend(topics.into_iter().map(str::to_owned));
        self
    }

    /// Pins the change to a topic. An internal topic adds a leading warning and needs confirmation.
    pub(crate) fn pin_topic(mut self, topic: &str, keeper: Option<TopicOwner>) -> ChangePlan<'a> {
        if let Some(keeper) = keeper {
            self.warnings.insert(0, to_sentence(&keeper.warning(topic)));
            self.confirm.get_or_insert_with(|| topic.to_owned());
        }
        self.about([topic])
    }

    pub(crate) fn with_table(
        mut self,
        columns: &[&str],
        mut rows: Vec<Vec<String>>,
    ) -> ChangePlan<'a> {
        if rows.len() > MAX_ROWS {
            self.sentences.push(format!(
                "The table has the first {MAX_ROWS} of {} rows.",
                rows.len()
            ));
            rows.truncate(MAX_ROWS);
        }
        ChangePlan {
            table: json!({"columns": columns, "rows": rows}),
            ..self
        }
    }

    /// Pins the previewed offsets. The browser sends them back for `ApiCall::pinned` to read.
    pub(crate) fn pin_offsets(self, offsets: Vec<(TopicPartition, i64)>) -> ChangePlan<'a> {
        let pinned = offsets
            .iter()
            .map(|(partition, offset)| (partition.to_string(), long_as_string(*offset)))
            .collect();
        ChangePlan { pinned, ..self }.about(
            offsets
                .iter()
                .map(|(partition, _)| partition.topic.as_str()),
        )
    }

    /// Pins another previewed value that may change before the plan is applied.
    pub(crate) fn pin_value(mut self, name: &str, value: impl Into<Value>) -> ChangePlan<'a> {
        self.pinned[name] = value.into();
        self
    }

    pub(crate) fn to_json(&self) -> Value {
        let ChangePlan {
            sentences,
            warnings,
            command,
            confirm,
            table,
            pinned,
            ..
        } = self;
        json!({
            "sentences": sentences,
            "warnings": warnings,
            "command": command,
            "confirm": confirm,
            "table": table,
            "pinned": pinned,
            "isDone": false,
        })
    }
}

/// Formats a CLI flag and its value, with a leading space.
pub(crate) fn flag(name: &str, value: impl ToString) -> String {
    let value = value.to_string();
    format!(
        " --{name}{}{}",
        if value.starts_with('-') { "=" } else { " " },
        shell_word(&value)
    )
}

pub(crate) fn join_with_commas(items: impl IntoIterator<Item = impl ToString>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(",")
}
