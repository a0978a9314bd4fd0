//! Builds samples of groups without a cluster, for the tests of this module and of what shows them.

use ottla_client_core::admin::{GroupState, GroupType};
use ottla_client_core::lag::{LogOffsets, NextRecord, Position, UnreadRecord};
use ottla_wire::common::topic_partition::TopicPartition;

use super::group::{GroupStatus, Member, PartitionStatus};

/// Returns a memberless group on topic `t`, from (committed offset, end offset) pairs.
pub fn group(name: &str, partitions: &[(Option<i64>, i64)]) -> GroupStatus {
    let mut group = GroupStatus::new(
        name.to_owned(),
        GroupType::Classic,
        "consumer".to_owned(),
        GroupState::Empty,
    );

    for (number, &(committed, end)) in (0..).zip(partitions) {
        let position = Position {
            committed,
            log: LogOffsets {
                start: Some(0),
                stable: Some(end),
                end: Some(end),
            },
            ..Position::default()
        };

        group.partitions.push((
            TopicPartition::new("t", number),
            PartitionStatus {
                position,
                ..PartitionStatus::default()
            },
        ));
    }

    group
}

/// Finishes a sample as `update` would, using its preset next records instead of fetching.
pub fn finish_sample(
    mut group: GroupStatus,
    previous: Option<&GroupStatus>,
    second: i64,
) -> GroupStatus {
    let given: Vec<Position> = group.positions().copied().collect();
    group.set_log_offsets(
        &[(
            "t".to_owned(),
            given.iter().map(|given| given.log).collect(),
        )]
        .into(),
        previous,
        second * 1000,
    );
    for ((_, state), given) in group
        .partitions
        .iter_mut()
        .zip(given)
        .filter(|((_, state), _)| state.position.next == NextRecord::Unknown)
    {
        state.position.next = given.next;
    }
    group.track_progress(previous);
    group
}

/// Simulates one sample per second. `at` supplies the committed offset, end offset and next record.
pub fn sample_every_second(
    has_member: bool,
    seconds: i64,
    at: impl Fn(i64) -> (i64, i64, NextRecord),
) -> Vec<GroupStatus> {
    let mut samples = Vec::new();
    for second in 0..=seconds {
        let (committed, end, next) = at(second);
        let mut group = GroupStatus {
            is_inspected: true,
            ..group("g", &[(Some(committed), end)])
        };
        group.partitions[0].1.position.next = next;
        if has_member {
            group.members = Some(vec![Member::default()]);
            group.partitions[0].1.member = Some(0);
        } else {
            group.protocol.clear();
        }
        samples.push(finish_sample(group, samples.last(), second));
    }
    samples
}

pub fn record(offset: i64, second: i64) -> NextRecord {
    NextRecord::Readable(UnreadRecord {
        offset,
        timestamp: Some(second * 1000),
        ..UnreadRecord::default()
    })
}
