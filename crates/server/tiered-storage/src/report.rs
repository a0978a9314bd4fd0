//! A broker's tiered storage report for `ottla health` and the console. It is sent as JSON in a
//! tagged field of DescribeLogDirs, which Apache Kafka ignores, and covers the requested
//! partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};
use serde_json::{Value, json};

/// The report's tagged field, numbered after those of the damage and service reports.
const REPORT_TAG: u32 = 10_002;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierReport {
    /// The number of tiered partitions that are not served because the broker has no remote store.
    pub refused: u64,
    /// An error that blocks tiering for all partitions.
    pub problem: Option<String>,
    pub backup: Option<BackupReport>,
    pub partitions: Vec<(TopicPartition, PartitionReport)>,
    /// The topics that the broker leads and whose records a restore would not bring back.
    pub unrestorable: BTreeMap<String, Unrestorable>,
}

/// Why a topic's records are not in the bucket of a cluster with backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unrestorable {
    /// The topic is neither tiered nor compacted.
    NotTiered,
    /// The topic counts as secret, and the backup is not encrypted.
    Secret,
    /// Tiering was disabled, and the backup can begin only after the backfill.
    Draining,
    /// The topic's own config disables tiering or uploads.
    Excluded,
}

impl Unrestorable {
    pub const ALL: [Unrestorable; 4] = [
        Self::NotTiered,
        Self::Secret,
        Self::Draining,
        Self::Excluded,
    ];

    /// Returns the name in the report, which is also the kind of the health finding.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotTiered => "topicNotTiered",
            Self::Secret => "secretTopicNotBackedUp",
            Self::Draining => "topicBackupPending",
            Self::Excluded => "topicExcluded",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupReport {
    /// The time since the backup was last up to date, or since the broker's start.
    pub behind_ms: u64,
    pub interval_ms: u64,
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionReport {
    /// The local and remote sizes. Known only to a leader that has loaded its remote segment list.
    pub sizes: Option<TierSizes>,
    /// How long a closed segment has waited for its upload without any progress.
    pub stalled_ms: u64,
    /// The current upload or deletion error, if any.
    pub problem: Option<String>,
    /// The error of a recent failed remote read, if any.
    pub unreadable: Option<String>,
}

/// A partition's size, split into uploaded and local-only bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TierSizes {
    pub remote_bytes: u64,
    /// The size of the segments that are not uploaded yet, including the active segment.
    pub pending_bytes: u64,
}

impl TierSizes {
    pub fn total(self) -> u64 {
        self.remote_bytes.saturating_add(self.pending_bytes)
    }
}

/// Asks for the report in the tagged fields of a request.
pub fn add_request_tag(fields: &mut TaggedFields) {
    fields.push(TaggedField {
        tag: REPORT_TAG,
        data: Bytes::new(),
    });
}

pub fn is_requested(fields: &TaggedFields) -> bool {
    find_report_bytes(fields).is_some()
}

fn find_report_bytes(fields: &TaggedFields) -> Option<&Bytes> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == REPORT_TAG)
        .map(|field| &field.data)
}

impl TierReport {
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let partition = |(name, report): &(TopicPartition, PartitionReport)| {
            json!({
                "topic": name.topic,
                "partition": name.partition,
                "stalledMs": report.stalled_ms,
                "problem": report.problem,
                "remoteBytes": report.sizes.map(|sizes| sizes.remote_bytes),
                "pendingBytes": report.sizes.map(|sizes| sizes.pending_bytes),
                "unreadable": report.unreadable,
            })
        };

        let backup = self.backup.as_ref().map(|backup| {
            json!({
                "behindMs": backup.behind_ms,
                "intervalMs": backup.interval_ms,
                "problem": backup.problem,
            })
        });
        let mut report =
            json!({"refused": self.refused, "problem": self.problem, "backup": backup});
        report["partitions"] = self.partitions.iter().map(partition).collect();
        report["unrestorable"] = self
            .unrestorable
            .iter()
            .map(|(topic, reason)| (topic.as_str(), reason.name()))
            .collect();
        fields.push(TaggedField {
            tag: REPORT_TAG,
            data: report.to_string().into(),
        });
    }

    /// Parses the report from a response. Returns `None` if the broker sent no report.
    pub fn from_fields(fields: &TaggedFields) -> Option<TierReport> {
        let report: Value = serde_json::from_slice(find_report_bytes(fields)?).ok()?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let partition = |fields: &Value| {
            let sizes = fields["remoteBytes"]
                .as_u64()
                .zip(fields["pendingBytes"].as_u64());
            let report = PartitionReport {
                sizes: sizes.map(|(remote_bytes, pending_bytes)| TierSizes {
                    remote_bytes,
                    pending_bytes,
                }),
                stalled_ms: fields["stalledMs"].as_u64()?,
                problem: text(&fields["problem"]),
                unreadable: text(&fields["unreadable"]),
            };

            Some((
                TopicPartition::new(
                    fields["topic"].as_str()?,
                    fields["partition"].as_i64()?.try_into().ok()?,
                ),
                report,
            ))
        };

        let backup = |fields: &Value| {
            Some(BackupReport {
                behind_ms: fields["behindMs"].as_u64()?,
                interval_ms: fields["intervalMs"].as_u64()?,
                problem: text(&fields["problem"]),
            })
        };

        let reason = |name: &Value| {
            Unrestorable::ALL
                .into_iter()
                .find(|reason| name.as_str() == Some(reason.name()))
        };
        let unrestorable = report["unrestorable"].as_object().into_iter().flatten();

        Some(TierReport {
            unrestorable: unrestorable
                .filter_map(|(topic, name)| Some((topic.clone(), reason(name)?)))
                .collect(),
            refused: report["refused"].as_u64()?,
            problem: text(&report["problem"]),
            backup: backup(&report["backup"]),
            partitions: report["partitions"]
                .as_array()?
                .iter()
                .map(partition)
                .collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_report_arrives_as_it_was_sent(numbers: [u64; 6], texts: [Option<String>; 4], partition: i32, is_whole: bool) {
            let [refused, behind_ms, interval_ms, remote_bytes, pending_bytes, stalled_ms] = numbers;
            let [problem, of_backup, of_partition, unreadable] = texts;
            let sizes = is_whole.then_some(TierSizes { remote_bytes, pending_bytes });
            let one = PartitionReport { sizes, stalled_ms, problem: of_partition, unreadable };
            let backup = is_whole.then_some(BackupReport { behind_ms, interval_ms, problem: of_backup });
            let unrestorable = Unrestorable::ALL.map(|reason| (format!("{reason:?}"), reason)).into();
            let report = TierReport { refused, problem, backup, unrestorable, partitions: vec![(TopicPartition::new("t", partition), one)] };
            let mut fields = TaggedFields::default();
            report.add_to(&mut fields);
            assert_eq!(TierReport::from_fields(&fields), Some(report));
        }
    }
}
