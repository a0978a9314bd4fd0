//! The snapshot's data types and their JSON rows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use ottla_client_core::admin::GroupType;
use ottla_client_core::metadata::TopicMetadata;
use ottla_operations::groups::status::{GroupStatus, Status};
use ottla_wire::common::topic_owner;
use ottla_wire::common::topic_owner::TopicOwner;
use serde_json::{Value, json};

use super::denials::Denials;
use crate::fields::long_as_string;
use crate::problem::{Problem, to_sentence};

/// The number of recent samples kept at full resolution, and shown in a sparkline.
const RECENT_SAMPLES: usize = 30;
/// The interval between older, downsampled values. It limits a series to 150 values.
const DOWNSAMPLE_INTERVAL_MS: i64 = 30_000;
const HISTORY_MS: i64 = 3_600_000;

/// A time series with one value per snapshot timestamp. Unknown values are NaN.
#[derive(Clone, Default)]
pub(crate) struct Series(pub(crate) Vec<f32>);

impl Series {
    /// Builds the next series from the old values selected by `kept`, followed by `value`.
    pub(super) fn next(old: Option<&Series>, kept: &[bool], value: Option<f64>) -> Series {
        let old = |at: usize| {
            old.and_then(|old| old.0.get(at))
                .copied()
                .unwrap_or(f32::NAN)
        };
        let mut values = Vec::with_capacity(kept.len() + 1);
        values.extend((0..kept.len()).filter(|at| kept[*at]).map(old));
        values.push(value.map_or(f32::NAN, |value| value as f32));
        Series(values)
    }

    pub(crate) fn last(&self) -> Option<f64> {
        self.0.last().and_then(nan_to_none)
    }

    pub(crate) fn to_json(&self) -> Value {
        self.0.iter().map(nan_to_none).collect()
    }

    fn trend(&self) -> Value {
        self.0[self.0.len().saturating_sub(RECENT_SAMPLES)..]
            .iter()
            .filter_map(nan_to_none)
            .collect()
    }
}

fn nan_to_none(value: &f32) -> Option<f64> {
    value
        .is_finite()
        .then(|| (f64::from(*value) * 100.0).round() / 100.0)
}

pub(super) fn samples_to_keep(times: &[i64], now_ms: i64) -> Vec<bool> {
    let mut last = i64::MIN;
    let is_kept = |(at, &time): (usize, &i64)| {
        let is_kept = time > now_ms - HISTORY_MS
            && (at + RECENT_SAMPLES > times.len()
                || time >= last.saturating_add(DOWNSAMPLE_INTERVAL_MS));
        last = if is_kept { time } else { last };
        is_kept
    };
    times.iter().enumerate().map(is_kept).collect()
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Partition {
    pub(crate) start: Option<i64>,
    pub(crate) end: Option<i64>,
    /// The last stable offset, if a group reads the topic.
    pub(super) stable: Option<i64>,
    /// The size on local disk.
    pub(crate) bytes: Option<i64>,
    pub(crate) remote_bytes: Option<i64>,
    /// The number of offsets not yet uploaded to remote storage.
    pub(crate) pending: Option<i64>,
}

pub(crate) struct Topic {
    pub(crate) metadata: Arc<TopicMetadata>,
    pub(crate) keeper: Option<TopicOwner>,
    /// Indexed by partition number.
    pub(crate) partitions: Vec<Partition>,
    pub(crate) retention_ms: Option<i64>,
    pub(crate) cleanup_policy: Option<String>,
    pub(crate) is_tiered: bool,
    pub(crate) rates: Series,
    pub(crate) readers: usize,
}

/// Sums the known values. Returns `None` if all are unknown.
pub(super) fn sum(values: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    values.flatten().reduce(i64::saturating_add)
}

impl Topic {
    pub(crate) fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(crate) fn partition(&self, partition: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }

    pub(crate) fn records(&self) -> Option<i64> {
        sum(self
            .partitions
            .iter()
            .map(|partition| Some((partition.end? - partition.start?).max(0))))
    }

    pub(crate) fn bytes(&self) -> Option<i64> {
        sum(self.partitions.iter().map(|partition| partition.bytes))
    }

    pub(crate) fn remote_bytes(&self) -> Option<i64> {
        sum(self
            .partitions
            .iter()
            .map(|partition| partition.remote_bytes))
    }

    pub(crate) fn replicas(&self) -> usize {
        self.metadata
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min()
            .unwrap_or(0)
    }

    pub(crate) fn offline(&self) -> usize {
        self.metadata
            .partitions
            .iter()
            .filter(|partition| partition.leader.is_none())
            .count()
    }

    pub(crate) fn under_replicated(&self) -> usize {
        self.metadata
            .partitions
            .iter()
            .filter(|partition| {
                partition.leader.is_some() && partition.isr.len() < partition.replicas.len()
            })
            .count()
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.metadata.is_internal || self.keeper.is_some() || self.name().starts_with('_')
    }

    pub(crate) fn row(&self) -> Value {
        json!({
            "name": self.name(),
            "isInternal": self.is_internal(),
            "partitions": self.partitions.len(),
            "replicas": self.replicas(),
            "offline": self.offline(),
            "underReplicated": self.under_replicated(),
            "records": long_as_string(self.records()),
            "bytes": self.bytes(),
            "rate": self.rates.last(),
            "trend": self.rates.trend(),
            "readers": self.readers,
            "retentionMs": long_as_string(self.retention_ms),
            "cleanupPolicy": self.cleanup_policy,
            "purpose": self.keeper.map(|owner| to_sentence(owner.purpose())),
            "isTiered": self.is_tiered,
            "remoteBytes": self.remote_bytes(),
            "pending": long_as_string(sum(self
                .partitions
                .iter()
                .map(|partition| partition.pending))),
        })
    }
}

/// A group's status, with the history of its lag in records and in seconds.
pub(crate) struct Group {
    pub(super) current: GroupStatus,
    pub(crate) lags: Series,
    pub(crate) seconds: Series,
}

impl std::ops::Deref for Group {
    type Target = GroupStatus;

    fn deref(&self) -> &GroupStatus {
        &self.current
    }
}

impl Group {
    pub(crate) fn kind_name(&self) -> &'static str {
        match self.kind {
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
            _ => "classic",
        }
    }

    pub(crate) fn is_internal(&self) -> bool {
        topic_owner::is_service_group(&self.protocol)
    }

    pub(crate) fn catch_up_seconds(&self) -> Option<f64> {
        self.rates()
            .seconds_to_catch_up
            .filter(|seconds| *seconds > 0.0)
            .map(f64::round)
    }

    pub(crate) fn row(&self) -> Value {
        let (status, rates) = (self.status(), self.rates());
        let lag = self.lag();
        // The pages show `idle` instead of these two labels, which are part of the API.
        let label = match status {
            Status::Stalled => "Stalled",
            Status::Stopped => "Stopped",
            _ => self.label(),
        };
        json!({
            "name": self.name,
            "type": self.kind_name(),
            "protocol": self.protocol,
            "state": self.state.name(),
            "members": self.members.as_ref().map(Vec::len),
            "topics": self.topics().take(10).collect::<Value>(),
            "lag": long_as_string(self.unread()),
            "minLag": long_as_string(lag.total),
            "maxLag": long_as_string(lag.max),
            "lagSeconds": self.seconds.last(),
            "catchUpSeconds": self.catch_up_seconds(),
            "rate": rates.consumed_per_second,
            "isStalled": status == Status::Stalled,
            "trend": if lag.is_partial() { json!([]) } else { self.lags.trend() },
            "isInternal": self.is_internal(),
            "status": status.name(),
            "label": label,
            "idle": self.idle_text(),
            "keepsUp": rates.seconds_to_catch_up == Some(0.0),
        })
    }
}

/// A log directory, without its replicas.
#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) path: String,
    pub(crate) bytes: i64,
    pub(crate) total_bytes: Option<i64>,
    pub(crate) usable_bytes: Option<i64>,
    pub(crate) is_offline: bool,
}

pub(crate) struct Snapshot {
    /// When the snapshot's first request was sent.
    pub(crate) began: Instant,
    /// When the end offsets were received.
    pub(super) sampled: Instant,
    /// When sizes and configs were received. `None` if the snapshot has only names.
    pub(super) detailed: Option<Instant>,
    pub(crate) cluster_id: Option<String>,
    pub(crate) brokers: Vec<i32>,
    pub(crate) disks: BTreeMap<i32, Vec<Disk>>,
    /// `topics` and `groups` are sorted by name.
    pub(crate) topics: Vec<Topic>,
    pub(crate) groups: Vec<Group>,
    pub(crate) times: Vec<i64>,
    pub(crate) rates: Series,
    pub(crate) gaps: Vec<Problem>,
    /// The errors from fetching sizes and configs.
    pub(super) detail_gaps: Vec<Problem>,
    pub(super) denials: Denials,
}

impl Snapshot {
    pub(crate) fn unreadable_topics(&self) -> &std::collections::BTreeSet<String> {
        &self.denials.records
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics
            .binary_search_by(|topic| topic.name().cmp(name))
            .ok()
            .map(|at| &self.topics[at])
    }

    pub(crate) fn group(&self, name: &str) -> Option<&Group> {
        self.groups
            .binary_search_by(|group| group.name.as_str().cmp(name))
            .ok()
            .map(|at| &self.groups[at])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_keeps_an_hour_in_a_fixed_size() {
        let mut times = Vec::new();
        let mut series = Series::default();
        for now_ms in (0..3 * HISTORY_MS).step_by(5000) {
            let kept = samples_to_keep(&times, now_ms);
            series = Series::next(Some(&series), &kept, Some((now_ms / 1000) as f64));
            times = times
                .into_iter()
                .zip(kept)
                .filter_map(|(time, is_kept)| is_kept.then_some(time))
                .chain([now_ms])
                .collect();
            assert!(times.len() <= 150, "{}", times.len());
        }

        assert!(times[times.len() - 1] - times[0] > HISTORY_MS - 2 * DOWNSAMPLE_INTERVAL_MS);
        assert!(
            times
                .iter()
                .zip(&series.0)
                .all(|(time, value)| (time / 1000) as f32 == *value)
        );
    }
}
