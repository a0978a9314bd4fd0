//! Formats a group's status as text, for both the terminal and the console.

use ottla_cli::output::{Tone, or_dash};
use ottla_client::internal::lag::{NextRecord, Position};
use serde::Serialize;
use serde_json::{Value, json};

use super::group::{GroupStatus, PartitionStatus};
use super::status::Status;
use crate::counts::{pluralize, pluralize_with_commas};

/// A diagnostic message about a group that its offsets and lag do not show.
#[derive(Clone, Debug, Serialize)]
pub struct Note {
    /// `problem`, `warning` or `info`.
    pub severity: &'static str,
    pub message: String,
    pub advice: &'static str,
}

/// Formats a duration with its two largest units: `40s`, `2h 5m`.
pub fn duration_text(ms: i64) -> String {
    let seconds = ms.max(0).unsigned_abs().div_ceil(1000);
    match (
        seconds / 86_400,
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60,
    ) {
        (0, 0, 0, seconds) => format!("{seconds}s"),
        (0, 0, minutes, seconds) => format!("{minutes}m {seconds}s"),
        (0, hours, minutes, _) => format!("{hours}h {minutes}m"),
        (days, hours, ..) => format!("{days}d {hours}h"),
    }
}

fn ms_to_seconds(ms: Option<i64>) -> Option<f64> {
    Some(ms? as f64 / 1000.0)
}

impl GroupStatus {
    /// Returns the state to display: Kafka's state name, except where it would be misleading.
    pub fn label(&self) -> &'static str {
        match self.status() {
            _ if !self.is_inspected => self.state.name(),
            Status::Stalled => "Stalled",
            Status::Stopped => "Stopped",
            Status::Blocked => "Blocked",
            _ if self.runs_without_members() => "Running",
            _ => self.state.name(),
        }
    }

    pub fn tone(&self) -> Tone {
        match self.status() {
            Status::Stalled | Status::Stopped => Tone::Bad,
            Status::CaughtUp => Tone::Good,
            Status::Active if self.rates().seconds_to_catch_up == Some(0.0) => Tone::Good,
            _ if self.unread().unwrap_or(0) == 0 => Tone::Quiet,
            _ => Tone::Warning,
        }
    }

    /// Returns a string such as `Stable, lag 120, 4m 10s behind`.
    pub(crate) fn summary(&self) -> String {
        let lag = self.lag();
        let lag = match lag.total {
            _ if self.partitions.is_empty() => "no committed offsets".to_owned(),
            None if self.positions().any(|it| it.committed.is_none()) => {
                "lag unknown until it commits".to_owned()
            }
            None => "lag unknown".to_owned(),
            Some(_) => format!("lag {}", lag.text()),
        };
        let behind = self
            .lag_ms()
            .filter(|ms| *ms > 0)
            .map(|ms| format!(", {} behind", duration_text(ms)));
        let deleted = (self.is_inspected && self.deleted() > 0)
            .then(|| format!(", {} deleted", self.deleted()));
        format!(
            "{}, {lag}{}{}",
            self.label(),
            behind.unwrap_or_default(),
            deleted.unwrap_or_default()
        )
    }

    /// Formats the estimated catch-up time, or a dash if the lag is not shrinking.
    pub fn eta_text(&self) -> String {
        match self.rates().seconds_to_catch_up {
            Some(0.0) if self.lag().total == Some(0) => "caught up".to_owned(),
            Some(0.0) => "keeps up".to_owned(),
            seconds => or_dash(&seconds.map(|seconds| duration_text((seconds * 1000.0) as i64))),
        }
    }

    /// Returns a string such as `transaction 'job-7' in orders-0, open for 2m 5s`.
    pub fn blocking_transaction(&self) -> Option<String> {
        let (partition, it) = self.blocked_partition()?;
        let name = match (&it.transaction, it.position.blocking_producer_id()) {
            (Some(transaction), _) => format!("transaction '{}'", transaction.transactional_id),
            (None, Some(producer_id)) => format!("a transaction of producer {producer_id}"),
            (None, None) => "an open transaction".to_owned(),
        };
        let age = it
            .transaction_age_ms(self.sampled_ms)
            .map(|ms| format!(", open for {}", duration_text(ms)));
        Some(format!("{name} in {partition}{}", age.unwrap_or_default()))
    }

    /// Returns a string such as `up to 890 records were deleted before the group read them`.
    pub(crate) fn deleted_records_text(&self) -> Option<String> {
        let records = pluralize_with_commas(self.deleted().unsigned_abs(), "record");
        match self.positions().map(Position::deleted).max()? {
            0 => None,
            1 => Some(format!(
                "the group has missed {records} through deletion, or only transaction markers"
            )),
            _ => Some(format!(
                "up to {records} were deleted before the group read them"
            )),
        }
    }

    /// Returns the notes, the most important first.
    pub fn notes(&self) -> Vec<Note> {
        let (status, mut notes) = (self.status(), Vec::new());
        if !self.is_inspected {
            return notes;
        }
        let mut add = |severity, message: String, advice| {
            notes.push(Note {
                severity,
                message,
                advice,
            })
        };
        let ago = self.last_commit_age_ms().map(duration_text);
        if let (Status::Stalled, Some((ms, partition))) = (status, self.stalled_partition()) {
            let message = format!(
                "This group is stalled: its offset in {partition} has not moved for {}.",
                duration_text(ms)
            );
            add(
                "problem",
                message,
                "Check its next record and the application's logs.",
            );
        }
        if let (Status::Stopped, Some(ago)) = (status, &ago) {
            let message = format!(
                "This group has stopped: it has unread records, and its last commit was {ago} ago."
            );
            add(
                "warning",
                message,
                "Restart its application, or delete the group if it is no longer needed.",
            );
        }
        if let Some(transaction) = self
            .blocking_transaction()
            .filter(|_| !matches!(status, Status::Inactive | Status::Stopped))
        {
            let severity = if status == Status::Blocked {
                "warning"
            } else {
                "info"
            };
            add(
                severity,
                format!("This group is waiting for {transaction}."),
                "It continues when that producer commits or aborts.",
            );
        }
        if let Some(text) = self.deleted_records_text() {
            add(
                "warning",
                format!("{}{}.", text[..1].to_uppercase(), &text[1..]),
                "Its auto.offset.reset decides where it continues.",
            );
        }
        for (message, advice) in self.unknown_lag_reasons() {
            add("warning", message, advice);
        }
        if let count @ 1.. = self
            .positions()
            .filter(|it| it.next == NextRecord::Unknown && it.unread() > Some(0))
            .count()
        {
            let message = format!(
                "The age of the next record is unknown in {}.",
                pluralize(count, "partition")
            );
            add(
                "info",
                message,
                "Fetching it needs Read on the topic, and is skipped if it takes too long.",
            );
        }
        if self.commits_without_members()
            && status != Status::Stopped
            && (status != Status::CaughtUp || self.commits.interval_ms().is_some())
        {
            let last = ago.map_or_else(
                || "at an unknown time".to_owned(),
                |ago| format!("{ago} ago"),
            );
            let advice = if self.runs_without_members() {
                ""
            } else {
                "It is unknown whether an application is running."
            };
            add(
                "info",
                format!("Its offsets are committed without members, last {last}."),
                advice,
            );
        }
        notes
    }

    /// Returns the reasons why the lag may be higher than it seems, each with advice.
    fn unknown_lag_reasons(&self) -> Vec<(String, &'static str)> {
        let count = |applies: fn(&Position) -> bool| match self
            .positions()
            .filter(|it| applies(it))
            .count()
        {
            0 => None,
            count => Some(pluralize(count, "partition")),
        };
        let mut parts = Vec::new();
        if let Some(partitions) = count(|it| it.offset_lag().is_some_and(i64::is_negative)) {
            let advice = "The topic was created again or has lost records, and the group may skip \
                          new ones. Reset its offsets.";
            parts.push((
                format!("This group has committed past the end of {partitions}."),
                advice,
            ));
        }
        if let Some(partitions) = count(|it| it.log.end.is_none()) {
            parts.push((
                format!("The lag in {partitions} is unknown."),
                "No leader has responded, or you may not describe the topic.",
            ));
        }
        if let Some(topic) = self
            .uncommitted
            .keys()
            .next()
            .filter(|_| self.unread().is_some())
        {
            let partitions = pluralize(self.uncommitted.values().sum(), "partition");
            let others = if self.uncommitted.len() > 1 {
                " and other topics"
            } else {
                ""
            };
            parts.push((
                format!(
                    "The lag leaves out {partitions} of '{topic}'{others}, where the group has \
                     never committed."
                ),
                "",
            ));
        }
        parts
    }

    /// Returns why a reset of this group may have no effect.
    pub(crate) fn reset_warning(&self) -> Option<String> {
        let name = &self.name;
        let subject = match self
            .last_commit_age_ms()
            .filter(|_| self.runs_without_members())
        {
            Some(ms) => format!(
                "group '{name}' has no members, but is committing offsets (last {} ago)",
                duration_text(ms)
            ),
            None => format!("group '{name}' has offsets that were committed without joining it"),
        };
        let effect = "an application that stores its own offsets, such as Flink, ignores a reset \
                      unless it restarts without its checkpoint";
        self.commits_without_members()
            .then(|| format!("{subject}; {effect}"))
    }

    /// Returns the fields that `--status` adds to a group in JSON.
    pub(crate) fn json(&self) -> Value {
        json!({
            "status": self.status().name(), "unread": self.lag().total, "lagSeconds": ms_to_seconds(self.lag_ms()), "deletedUnread": self.deleted(),
            "commitsWithoutMembers": self.commits_without_members(), "secondsSinceCommit": ms_to_seconds(self.last_commit_age_ms()), "notes": self.notes(),
        })
    }

    /// Returns the fields that `--status` adds to a partition in JSON.
    pub(crate) fn partition_json(&self, it: &PartitionStatus) -> Value {
        let (position, id) = (
            &it.position,
            it.transaction
                .as_ref()
                .map(|transaction| &transaction.transactional_id),
        );
        let transaction = position.is_blocked().then(|| {
            json!({"transactionalId": id, "producerId": position.blocking_producer_id(), "openSeconds": ms_to_seconds(it.transaction_age_ms(self.sampled_ms))})
        });
        json!({
            "logStartOffset": position.log.start, "unread": position.unread(), "lagSeconds": ms_to_seconds(position.lag_ms(self.sampled_ms)),
            "deletedUnread": position.deleted(), "blockedBy": transaction,
        })
    }
}
