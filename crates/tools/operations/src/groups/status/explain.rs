//! Formats a group's status as text, for both the terminal and the console.

use std::collections::BTreeSet;

use ottla_client_core::admin::GroupState;
use ottla_client_core::lag::{NextRecord, Position};
use serde::Serialize;
use serde_json::{Value, json};

use super::commits::MIN_TIMEOUT_MS;
use super::group::{GroupStatus, PartitionStatus};
use super::lag::or_dash;
use super::rules::Status;
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};

/// A diagnostic message about a group that its offsets and lag do not show.
#[derive(Clone, Debug, Serialize)]
pub struct Note {
    /// `warning` or `info`.
    pub severity: &'static str,
    pub message: String,
    pub advice: &'static str,
}

impl Note {
    fn info(message: String, advice: &'static str) -> Note {
        Note {
            severity: "info",
            message,
            advice,
        }
    }

    fn warning(message: String, advice: &'static str) -> Note {
        Note {
            severity: "warning",
            message,
            advice,
        }
    }
}

/// Formats a duration with its two largest units: `40s`, `2h 5m`.
pub fn duration_text(ms: i64) -> String {
    let total_seconds = ms.max(0).unsigned_abs().div_ceil(1000);
    let days = total_seconds / 86_400;
    let hours = total_seconds / 3600 % 24;
    let minutes = total_seconds / 60 % 60;
    let seconds = total_seconds % 60;

    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds}s"),
        (0, 0, _) => format!("{minutes}m {seconds}s"),
        (0, _, _) => format!("{hours}h {minutes}m"),
        _ => format!("{days}d {hours}h"),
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
            Status::Blocked => "Blocked",
            _ if self.runs_without_members() => "Running",
            _ => self.state.name(),
        }
    }

    /// Returns for how long a group with unread records has made no progress, as in `no members for
    /// 4m 0s` or `offset unchanged for 4m 0s`.
    pub fn idle_text(&self) -> Option<String> {
        let (fact, ms) = match (self.status(), self.empty_since_ms) {
            _ if !self.is_inspected => return None,
            (Status::Stalled, _) => ("offset unchanged", self.stalled_partition()?.0),
            (Status::Stopped | Status::Inactive, Some(since_ms))
                if !self.commits_without_members() =>
            {
                ("no members", self.sampled_ms - since_ms)
            }
            (Status::Stopped, _) => ("no commit", self.last_commit_age_ms()?),
            _ => {
                let (ms, _) = self.uncommitted_partition()?;
                (ms >= MIN_TIMEOUT_MS).then_some(("no first commit", ms))?
            }
        };
        Some(format!("{fact} for {}", duration_text(ms)))
    }

    /// Returns a string such as `5s behind the newest record`, if that record is itself old.
    pub fn behind_newest_text(&self) -> Option<String> {
        let ms = self.behind_newest_ms?;
        (self.lag_ms()? - ms >= MIN_TIMEOUT_MS)
            .then(|| format!("{} behind the newest record", duration_text(ms)))
    }

    /// Returns a string such as `no member reads topic 'v1'`, for a topic with lag. A group keeps
    /// the offsets of the topics that its application has left.
    pub fn unassigned_topic_text(&self) -> Option<String> {
        let assigned = self
            .members()
            .iter()
            .flat_map(|member| &member.assignment)
            .map(|partition| &partition.topic)
            .collect::<BTreeSet<_>>();
        // During a rebalance, members lack topics that they subscribe to.
        if assigned.is_empty() || self.state != GroupState::Stable {
            return None;
        }

        let (partition, _) = self
            .partitions
            .iter()
            .filter(|(partition, status)| {
                !assigned.contains(&partition.topic) && status.position.unread() > Some(0)
            })
            .max_by_key(|(_, status)| status.position.unread())?;
        Some(format!("no member reads topic '{}'", partition.topic))
    }

    /// Returns a string such as `Stable, lag 120, 4m 10s behind`.
    pub fn summary(&self) -> String {
        let lag = self.lag();
        let lag = match lag.total {
            _ if self.partitions.is_empty() => "no committed offsets".to_owned(),
            None if self
                .positions()
                .any(|position| position.committed.is_none()) =>
            {
                "lag unknown until it commits".to_owned()
            }
            None => "lag unknown".to_owned(),
            Some(_) => format!("lag {}", lag.text()),
        };

        let mut summary = format!("{}, {lag}", self.label());
        if let Some(ms @ 1..) = self.lag_ms() {
            summary += &format!(", {} behind", duration_text(ms));
        }
        if self.is_inspected && self.deleted() > 0 {
            summary += &format!(", {} deleted", self.deleted());
        }
        if let Some(idle) = self.idle_text() {
            summary += &format!(", {idle}");
        }
        summary
    }

    /// Formats the age of the oldest unread record: `4m 10s`, or `4m 10s+` if there may be an older
    /// one in a partition whose lag is unknown.
    pub fn behind_text(&self) -> String {
        let more = if self.lag().is_partial() { "+" } else { "" };
        or_dash(&self.lag_ms().map(|ms| duration_text(ms) + more))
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
        let (partition, status) = self.blocked_partition()?;
        let name = match (&status.transaction, status.position.blocking_producer_id()) {
            (Some(transaction), _) => format!("transaction '{}'", transaction.transactional_id),
            (None, Some(producer_id)) => format!("a transaction of producer {producer_id}"),
            (None, None) => "an open transaction".to_owned(),
        };

        let age = status
            .transaction_age_ms(self.sampled_ms)
            .map(|ms| format!(", open for {}", duration_text(ms)));
        Some(format!("{name} in {partition}{}", age.unwrap_or_default()))
    }

    /// Returns a string such as `up to 890 records were deleted before the group read them`.
    pub fn deleted_records_text(&self) -> Option<String> {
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
        if !self.is_inspected {
            return Vec::new();
        }

        let status = self.status();
        let mut notes = Vec::new();
        notes.extend(self.no_progress_note(status));
        notes.extend(self.transaction_note(status));
        notes.extend(self.deleted_records_note());
        notes.extend(self.unknown_lag_notes());
        notes.extend(self.unknown_age_note());
        notes.extend(self.no_members_note(status));

        if let Some(text) = self.unassigned_topic_text() {
            notes.push(Note::info(
                format!("This group has members, but {text}."),
                "",
            ));
        }
        if let Some(text) = self.behind_newest_text() {
            notes.push(Note::info(format!("By the timestamps, it is {text}."), ""));
        }
        notes
    }

    /// Notes a stalled partition, or else one in which the members have never committed.
    fn no_progress_note(&self, status: Status) -> Option<Note> {
        let message = if status == Status::Stalled {
            let (ms, partition) = self.stalled_partition()?;
            format!(
                "Its offset in {partition} has been unchanged for {}, with records to read.",
                duration_text(ms)
            )
        } else {
            let (ms, partition) = self.uncommitted_partition()?;
            format!(
                "Its members have never committed in {partition}, although a record arrived {} \
                 ago.",
                duration_text(ms)
            )
        };
        Some(Note::info(message, ""))
    }

    fn transaction_note(&self, status: Status) -> Option<Note> {
        let severity = match status {
            Status::Inactive | Status::Stopped => return None,
            Status::Blocked => "warning",
            _ => "info",
        };

        let transaction = self.blocking_transaction()?;
        Some(Note {
            severity,
            message: format!("This group is waiting for {transaction}."),
            advice: "It continues when that producer commits or aborts.",
        })
    }

    fn deleted_records_note(&self) -> Option<Note> {
        let text = self.deleted_records_text()?;
        Some(Note::warning(
            format!("{}{}.", text[..1].to_uppercase(), &text[1..]),
            "Its auto.offset.reset decides where it continues.",
        ))
    }

    /// Returns the reasons why the lag may be higher than it seems.
    fn unknown_lag_notes(&self) -> Vec<Note> {
        let mut notes = Vec::new();

        let is_past_end = |position: &Position| position.offset_lag().is_some_and(i64::is_negative);
        if let Some(partitions) = self.partition_count_text(is_past_end) {
            let message = format!("This group has committed past the end of {partitions}.");
            let advice = "The topic was created again or has lost records, and the group may skip \
                          new ones. Reset its offsets.";
            notes.push(Note::warning(message, advice));
        }

        if let Some(partitions) = self.partition_count_text(|position| position.log.end.is_none()) {
            notes.push(Note::warning(
                format!("The lag in {partitions} is unknown."),
                "No leader has responded, or you may not describe the topic.",
            ));
        }

        if let Some((first, _)) = self.uncommitted.first()
            && self.unread().is_some()
        {
            let topic = &first.topic;
            let partitions = pluralize(self.uncommitted.len(), "partition");
            let others = if self.uncommitted.iter().any(|(it, _)| it.topic != *topic) {
                " and other topics"
            } else {
                ""
            };
            let message = format!(
                "The lag leaves out {partitions} of '{topic}'{others}, where the group has never \
                 committed."
            );
            notes.push(Note::warning(message, ""));
        }

        notes
    }

    fn unknown_age_note(&self) -> Option<Note> {
        let is_unknown = |position: &Position| {
            position.next == NextRecord::Unknown && position.unread() > Some(0)
        };
        let partitions = self.partition_count_text(is_unknown)?;

        Some(Note::info(
            format!("The age of the next record is unknown in {partitions}."),
            "Fetching it needs Read on the topic, and is skipped if it takes too long.",
        ))
    }

    fn no_members_note(&self, status: Status) -> Option<Note> {
        let is_relevant = status != Status::CaughtUp || self.commits.interval_ms().is_some();
        if !is_relevant || !self.commits_without_members() {
            return None;
        }

        let last = match self.last_commit_age_ms() {
            Some(ms) => format!("{} ago", duration_text(ms)),
            None => "at an unknown time".to_owned(),
        };
        let message = format!("Its offsets are committed without members, last {last}.");
        let advice = if self.runs_without_members() {
            ""
        } else {
            "It is unknown whether an application is running."
        };
        Some(Note::info(message, advice))
    }

    /// Returns a string such as `3 partitions`, or `None` if the condition applies to none.
    fn partition_count_text(&self, applies: fn(&Position) -> bool) -> Option<String> {
        let count = self
            .positions()
            .filter(|position| applies(position))
            .count();
        (count > 0).then(|| pluralize(count, "partition"))
    }

    /// Returns why a reset of this group may have no effect.
    pub fn reset_warning(&self) -> Option<String> {
        if !self.commits_without_members() {
            return None;
        }

        let name = &self.name;
        let subject = match self.last_commit_age_ms() {
            Some(ms) if self.runs_without_members() => format!(
                "group '{name}' has no members, but is committing offsets (last {} ago)",
                duration_text(ms)
            ),
            _ => format!("group '{name}' has offsets that were committed without joining it"),
        };
        let effect = "an application that stores its own offsets, such as Flink, ignores a reset \
                      unless it restarts without its checkpoint";
        Some(format!("{subject}; {effect}"))
    }

    /// Returns the fields that a group has in JSON besides Kafka's.
    pub fn json(&self) -> Value {
        json!({
            "status": self.status().name(),
            "unread": self.lag().total,
            "maxUnread": self.lag().max,
            "lagSeconds": ms_to_seconds(self.lag_ms()),
            "secondsBehindNewest": ms_to_seconds(self.behind_newest_ms),
            "deletedUnread": self.deleted(),
            "commitsWithoutMembers": self.commits_without_members(),
            "secondsSinceCommit": ms_to_seconds(self.last_commit_age_ms()),
            "notes": self.notes(),
        })
    }

    /// Returns the fields that a partition has in JSON besides Kafka's.
    pub fn partition_json(&self, partition: &PartitionStatus) -> Value {
        let position = &partition.position;
        let blocked_by = position.is_blocked().then(|| {
            json!({
                "transactionalId": partition
                    .transaction
                    .as_ref()
                    .map(|transaction| &transaction.transactional_id),
                "producerId": position.blocking_producer_id(),
                "openSeconds": ms_to_seconds(partition.transaction_age_ms(self.sampled_ms)),
            })
        });

        json!({
            "logStartOffset": position.log.start,
            "unread": position.unread(),
            "maxUnread": self.lag_in(position).max.filter(|max| *max >= 0),
            "lagSeconds": ms_to_seconds(position.lag_ms(self.sampled_ms)),
            "deletedUnread": position.deleted(),
            "blockedBy": blocked_by,
        })
    }
}
