//! Reads groups' last commit times from the tail of `__consumer_offsets`; no API exposes them.

use std::collections::BTreeMap;

use bytes::Buf;
use ottla_client_core::ConsumerRecord;
use ottla_client_core::admin::{Admin, IsolationLevel};
use ottla_client_core::lag::Scanner;
use ottla_wire::common::java::hash::hash_code;
use ottla_wire::common::topic_name::CONSUMER_OFFSETS;
use ottla_wire::common::topic_partition::TopicPartition;

use super::commits::{CommitTimes, MIN_COMMITS_FOR_INTERVAL};
use super::group::GroupStatus;
use super::load;

/// The number of records that are read from each partition, which is about a megabyte.
const TAIL_RECORDS: i64 = 10_000;

/// A group's commits for one partition.
#[derive(Default)]
struct CommitHistory {
    commits: CommitTimes,
    offset: Option<i64>,
    /// The number of commits since the group's members last changed.
    since_membership_change: usize,
}

/// What the offsets topic has about one group.
#[derive(Default)]
struct GroupHistory {
    /// The commits by the encoded topic and partition.
    partitions: BTreeMap<Vec<u8>, CommitHistory>,
    membership_changed_ms: Option<i64>,
}

/// The histories by group id.
type Histories = BTreeMap<Vec<u8>, GroupHistory>;

/// Fills in the last commit times of groups without members. On failure they stay unknown.
pub(super) async fn read_commit_times(
    admin: &Admin,
    scanner: &mut Scanner<'_>,
    groups: Vec<&mut GroupStatus>,
) {
    let (mut logs, _) = load::fetch_log_offsets(
        admin,
        &[CONSUMER_OFFSETS.to_owned()],
        &|_| true,
        load::END_AND_START_QUERIES,
    )
    .await;
    let Some(logs) = logs
        .remove(CONSUMER_OFFSETS)
        .filter(|logs| !logs.is_empty())
    else {
        return;
    };

    // Kafka assigns a group to a partition of the offsets topic by the Java hash of its id.
    let partition_of = |group: &str| {
        let hash = hash_code(group).checked_abs().unwrap_or(0);
        TopicPartition::new(CONSUMER_OFFSETS, hash % logs.len() as i32)
    };

    let mut histories = Histories::new();
    let mut ranges = BTreeMap::new();
    for group in &groups {
        let partition = partition_of(&group.name);
        let log = logs[partition.partition as usize];
        if let (Some(start), Some(end)) = (log.start, log.end)
            && !log.is_empty()
        {
            ranges.insert(partition, start.max(end - TAIL_RECORDS)..end);
            histories.insert(group.name.clone().into_bytes(), GroupHistory::default());
        }
    }

    let mut visit = |_: &TopicPartition, record: &ConsumerRecord, _: Option<i64>| {
        replay(record, &mut histories);
        record.offset + 1
    };
    let complete = scanner
        .scan(ranges, IsolationLevel::ReadUncommitted, &mut visit)
        .await;

    for group in groups {
        if !complete.contains(&partition_of(&group.name)) {
            continue;
        }

        let history = histories.remove(group.name.as_bytes()).unwrap_or_default();
        // The last change of an empty group is the departure of its last member.
        group.empty_since_ms = history.membership_changed_ms.or(group.empty_since_ms);

        let mut latest = history
            .partitions
            .into_values()
            .max_by_key(|history| history.commits.last_ms())
            .unwrap_or_default();
        latest.commits.are_without_members =
            latest.since_membership_change >= MIN_COMMITS_FOR_INTERVAL;
        group.commits.merge(latest.commits, group.sampled_ms);
    }
}

/// Adds an offsets-topic record to the histories. Keys start with the record type and group id;
/// commit values start with the version and offset. Returns `None` for a malformed record, or one
/// of a group that is not in `histories`.
fn replay(record: &ConsumerRecord, histories: &mut Histories) -> Option<()> {
    let mut key = record.key.as_deref()?;
    let record_type = key.try_get_i16().ok()?;
    let length = key.try_get_u16().ok()?;
    let (group, partition) = key.split_at_checked(length.into())?;
    let group = histories.get_mut(group)?;

    // Types 0 and 1 are offset commits. The other types describe the group and its members.
    match (record_type, record.value.as_deref()) {
        (0 | 1, Some(value)) => {
            let offset = Some(value.get(2..)?.try_get_i64().ok()?);
            let history = group.partitions.entry(partition.to_vec()).or_default();

            // A commit that rewinds the offset is a reset.
            if offset >= history.offset {
                history.commits.add(record.timestamp);
            }
            history.commits.repeat_offsets = offset == history.offset;
            history.offset = offset;
            history.since_membership_change += 1;
        }
        (0 | 1, None) => {
            group.partitions.remove(partition);
        }
        _ => {
            group.membership_changed_ms = Some(record.timestamp);
            for history in group.partitions.values_mut() {
                history.since_membership_change = 0;
            }
        }
    }
    Some(())
}
