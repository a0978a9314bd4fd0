//! The changelog offsets of each member's local state, from its heartbeats. The assignor uses them
//! to prefer members that need not restore a task's state. Source: `MemberTaskOffsets`.
//!
//! Differs: offsets of subtopologies that the group lacks, and those beyond [`MAX_TASKS`], are
//! dropped. They never reach the log, so no other limit bounds their memory.

use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::TaskOffset;
use ottla_wire::protocol::messages::{
    StreamsGroupHeartbeatRequest, streams_group_describe_response as describe_response,
};

use super::StreamsError;
use super::topology::StreamsTopology;

const MAX_TASKS: usize = 100_000;

/// Subtopology -> partition number -> the sum of the offsets of the task's changelogs.
pub(super) type OffsetSums = BTreeMap<String, BTreeMap<i32, i64>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TaskOffsets {
    pub(super) offsets: OffsetSums,
    end_offsets: OffsetSums,
}

impl TaskOffsets {
    /// Returns the offsets updated from a heartbeat. An omitted list means no change.
    pub(super) fn updated_from(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        topology: &StreamsTopology,
    ) -> Result<TaskOffsets, StreamsError> {
        let newest = |reported: Option<&[TaskOffset]>, known: &OffsetSums| match reported {
            Some(reported) => to_offset_sums(reported, topology),
            None => Ok(known.clone()),
        };
        Ok(TaskOffsets {
            offsets: newest(request.task_offsets.as_deref(), &self.offsets)?,
            end_offsets: newest(request.task_end_offsets.as_deref(), &self.end_offsets)?,
        })
    }

    pub(super) fn describe(&self, member: &mut describe_response::Member) {
        for (sums, described) in [
            (&self.offsets, &mut member.task_offsets),
            (&self.end_offsets, &mut member.task_end_offsets),
        ] {
            for (id, partitions) in sums {
                for (&partition, &offset) in partitions {
                    described.push(describe_response::TaskOffset {
                        subtopology_id: id.clone(),
                        partition,
                        offset,
                        ..Default::default()
                    });
                }
            }
        }
    }
}

fn to_offset_sums(
    reported: &[TaskOffset],
    topology: &StreamsTopology,
) -> Result<OffsetSums, StreamsError> {
    let mut sums = OffsetSums::new();
    for task in reported.iter().take(MAX_TASKS) {
        let TaskOffset {
            subtopology_id,
            partition,
            offset,
            ..
        } = task;
        let partitions = sums.entry(subtopology_id.clone()).or_default();
        let is_duplicate = partitions.insert(*partition, *offset).is_some();
        if is_duplicate {
            let message = format!(
                "Task offsets contain a duplicate entry for subtopology {subtopology_id} and \
                 partition {partition}."
            );
            return Err(StreamsError::new(ErrorCode::InvalidRequest, &message));
        }
    }

    sums.retain(|id, _| topology.subtopologies.contains_key(id));
    Ok(sums)
}
