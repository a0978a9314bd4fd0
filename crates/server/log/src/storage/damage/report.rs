//! A broker's corruption report for `ottla health` and `ottla cluster scrub`. It is sent in a
//! tagged field, which Apache Kafka ignores.
//!
//! | Request with [`REPORT_TAG`] | Asks for | The response's [`REPORT_TAG`] |
//! |---|---|---|
//! | DescribeLogDirs | the report | the report, as JSON |
//! | AlterReplicaLogDirs | a scrub, now | the report before that scrub |

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};
use serde_json::{Value, json};

/// The report's tag, far above those that Kafka assigns from 0.
pub const REPORT_TAG: u32 = 10_000;

/// The corruption and other faults on one broker. Counters reset at a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DamageReport {
    /// The damage that is not repaired yet.
    pub damaged: Vec<DamagedRange>,
    pub found: u64,
    /// The log message of the latest corruption, if it is less than a day old.
    pub latest: Option<String>,
    pub repaired: u64,
    /// The log directories whose disks are unresponsive.
    pub stalled: Vec<String>,
    pub scrubs_requested: u64,
    /// The number of scrub requests that a completed scrub has covered.
    pub scrubs_answered: u64,
    pub scrubbed_bytes: u64,
    /// The share groups whose dead letters cannot be written, each with the reason.
    pub blocked_groups: BTreeMap<String, String>,
    /// The partitions whose last compaction had no space.
    pub blocked_compactions: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    /// `TOPIC-PARTITION`.
    pub partition: String,
    /// The file, the position, and which offsets cannot be read.
    pub description: String,
    /// The last repair's error and the suggested fix. `None` during the first repair attempt.
    pub advice: Option<String>,
}

/// Returns the tagged fields of a request for the report, or for a scrub.
pub fn request() -> TaggedFields {
    to_tagged_fields(Bytes::new())
}

pub fn is_requested(fields: &TaggedFields) -> bool {
    find_report_bytes(fields).is_some()
}

fn to_tagged_fields(data: Bytes) -> TaggedFields {
    let mut fields = TaggedFields::default();
    fields.push(TaggedField {
        tag: REPORT_TAG,
        data,
    });
    fields
}

fn find_report_bytes(fields: &TaggedFields) -> Option<&Bytes> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == REPORT_TAG)
        .map(|field| &field.data)
}

impl DamageReport {
    pub fn to_fields(&self) -> TaggedFields {
        let range_to_json = |range: &DamagedRange| {
            json!({
                "partition": range.partition,
                "description": range.description,
                "advice": range.advice,
            })
        };
        let report = json!({
            "damaged": self.damaged.iter().map(range_to_json).collect::<Vec<_>>(),
            "found": self.found,
            "latest": self.latest,
            "repaired": self.repaired,
            "stalled": self.stalled,
            "scrubsRequested": self.scrubs_requested,
            "scrubsAnswered": self.scrubs_answered,
            "scrubbedBytes": self.scrubbed_bytes,
            "blockedGroups": self.blocked_groups,
            "blockedCompactions": self.blocked_compactions,
        });
        to_tagged_fields(report.to_string().into())
    }

    /// Parses the report from a response. Returns `None` if the broker sent no report.
    pub fn from_fields(fields: &TaggedFields) -> Option<DamageReport> {
        let report: Value = serde_json::from_slice(find_report_bytes(fields)?).ok()?;
        let text = |object: &Value, name| object.get(name)?.as_str().map(str::to_owned);
        let parse_range = |range: &Value| {
            Some(DamagedRange {
                partition: text(range, "partition")?,
                description: text(range, "description")?,
                advice: text(range, "advice"),
            })
        };
        let count = |name| report.get(name)?.as_u64();

        Some(DamageReport {
            damaged: report
                .get("damaged")?
                .as_array()?
                .iter()
                .map(parse_range)
                .collect::<Option<_>>()?,
            found: count("found")?,
            latest: text(&report, "latest"),
            repaired: count("repaired")?,
            stalled: report
                .get("stalled")?
                .as_array()?
                .iter()
                .filter_map(|path| path.as_str().map(str::to_owned))
                .collect(),
            scrubs_requested: count("scrubsRequested")?,
            scrubs_answered: count("scrubsAnswered")?,
            scrubbed_bytes: count("scrubbedBytes")?,
            blocked_groups: serde_json::from_value(report["blockedGroups"].clone())
                .unwrap_or_default(),
            blocked_compactions: serde_json::from_value(report["blockedCompactions"].clone())
                .unwrap_or_default(),
        })
    }
}
