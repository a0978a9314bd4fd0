//! Calculates the offsets that a position, such as a time, stands for.
//!
//! Source: `OffsetsUtils`.

use std::collections::BTreeSet;
use std::fmt;

use ottla_client_core::ApiError;
use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::error::GroupError;
use super::offsets::{CommittedOffsets, NewOffsets, OffsetsByGroup, log_offsets};

/// The position to which offsets are reset.
#[derive(Clone, Debug)]
pub enum ResetTarget {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Since(i64),
    /// The offsets in a file.
    File(OffsetsByGroup),
}

/// Why a partition gets another offset than the one that was asked for.
#[derive(Debug)]
pub enum Adjustment {
    /// The partition has no record at or after the time, so it gets its end offset.
    NoRecordSince(TopicPartition),
    OutOfRange {
        partition: TopicPartition,
        wanted: i64,
        offset: i64,
    },
}

impl fmt::Display for Adjustment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Adjustment::NoRecordSince(partition) => write!(
                f,
                "{partition} has no record at or after that time; resetting it to its end"
            ),
            Adjustment::OutOfRange {
                partition,
                wanted,
                offset,
            } => {
                let (direction, bound) = if wanted > offset {
                    ("higher", "latest")
                } else {
                    ("lower", "earliest")
                };
                write!(
                    f,
                    "New offset ({wanted}) is {direction} than {bound} offset for topic partition \
                     {partition}. Value will be set to {offset}"
                )
            }
        }
    }
}

impl ResetTarget {
    /// Returns whether the new offsets depend on the committed ones.
    pub(super) fn needs_committed(&self) -> bool {
        matches!(self, ResetTarget::Current | ResetTarget::ShiftBy(_))
    }

    /// Calculates a group's new offsets. `committed` is used only if it is needed.
    pub(super) async fn new_offsets(
        &self,
        admin: &Admin,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
        committed: &CommittedOffsets,
    ) -> Result<(NewOffsets, Vec<Adjustment>), GroupError> {
        let exact = |offsets| (offsets, Vec::new());
        let committed_in =
            |partition: &TopicPartition| Some(committed.get(partition)?.as_ref()?.offset);

        let wanted: NewOffsets = match self {
            ResetTarget::Earliest => {
                return list_offsets(admin, partitions, OffsetSpec::Earliest)
                    .await
                    .map(exact);
            }
            ResetTarget::Latest => {
                return list_offsets(admin, partitions, OffsetSpec::Latest)
                    .await
                    .map(exact);
            }
            ResetTarget::Current => {
                return committed_or_end(admin, committed, partitions)
                    .await
                    .map(exact);
            }
            ResetTarget::Since(moment) => return since(admin, partitions, *moment).await,
            ResetTarget::Offset(offset) => partitions
                .iter()
                .map(|partition| (partition.clone(), *offset))
                .collect(),
            ResetTarget::ShiftBy(by) => {
                let mut shifted = NewOffsets::new();
                for partition in partitions {
                    let Some(offset) = committed_in(partition) else {
                        return Err(GroupError::NothingToShift(partition.clone()));
                    };
                    shifted.insert(partition.clone(), offset.saturating_add(*by));
                }
                shifted
            }
            ResetTarget::File(file) => file.get(group).cloned().unwrap_or_default(),
        };

        // These offsets come from the user, so they may be outside the log.
        clamp_to_log(admin, wanted).await
    }
}

async fn list_offsets(
    admin: &Admin,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> Result<NewOffsets, GroupError> {
    let (partition, error) = match log_offsets(admin, partitions, spec).await {
        Ok(offsets) => return Ok(offsets),
        Err(failed) => failed,
    };
    if !error.is(ErrorCode::InvalidTopicException) {
        return Err(GroupError::LogOffset(Box::new(partition), error));
    }

    let topic = &partition.topic;
    let text = format!(
        "Failed to fetch metadata for partition {partition} due to invalid topic `{topic}`"
    );
    let error = ApiError::new(ErrorCode::InvalidTopicException, Some(text));
    Err(GroupError::Request(error.into()))
}

/// Returns the offset of the first record at or after a time, or else the log end offset.
pub async fn since(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    timestamp_ms: i64,
) -> Result<(NewOffsets, Vec<Adjustment>), GroupError> {
    let found = list_offsets(admin, partitions, OffsetSpec::Timestamp(timestamp_ms)).await?;
    // The broker returns offset -1 if no record is at or after the time.
    let (mut offsets, without_record): (NewOffsets, NewOffsets) =
        found.into_iter().partition(|(_, offset)| *offset >= 0);

    if !without_record.is_empty() {
        offsets.extend(list_offsets(admin, without_record.keys(), OffsetSpec::Latest).await?);
    }
    let adjustments = without_record.into_keys().map(Adjustment::NoRecordSince);
    Ok((offsets, adjustments.collect()))
}

/// Returns the committed offsets, falling back to the log end offset.
async fn committed_or_end(
    admin: &Admin,
    committed: &CommittedOffsets,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<NewOffsets, GroupError> {
    let mut offsets = NewOffsets::new();
    let mut uncommitted = BTreeSet::new();
    for partition in partitions {
        if let Some(Some(offset)) = committed.get(partition) {
            offsets.insert(partition.clone(), offset.offset);
        } else {
            uncommitted.insert(partition.clone());
        }
    }

    if !uncommitted.is_empty() {
        offsets.extend(list_offsets(admin, &uncommitted, OffsetSpec::Latest).await?);
    }
    Ok(offsets)
}

/// Clamps offsets to the range between the log start and log end offsets.
async fn clamp_to_log(
    admin: &Admin,
    mut offsets: NewOffsets,
) -> Result<(NewOffsets, Vec<Adjustment>), GroupError> {
    let mut adjustments = Vec::new();
    if offsets.is_empty() {
        return Ok((offsets, adjustments));
    }

    let starts = list_offsets(admin, offsets.keys(), OffsetSpec::Earliest).await?;
    let ends = list_offsets(admin, offsets.keys(), OffsetSpec::Latest).await?;

    for (partition, offset) in &mut offsets {
        let start = starts.get(partition).copied().unwrap_or(0);
        let end = ends.get(partition).copied().unwrap_or(i64::MAX);

        let wanted = *offset;
        *offset = wanted.clamp(start.min(end), end);
        if *offset != wanted {
            adjustments.push(Adjustment::OutOfRange {
                partition: partition.clone(),
                wanted,
                offset: *offset,
            });
        }
    }
    Ok((offsets, adjustments))
}
