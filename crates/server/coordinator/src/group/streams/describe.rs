//! StreamsGroupDescribe, and the request with which a member uploads its topology description.
//! Source: `StreamsGroup.asDescribedGroup`, `GroupCoordinatorService`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::StreamsGroupTopologyDescriptionUpdateRequest;
use ottla_wire::protocol::messages::streams_group_describe_response::DescribedGroup;

use super::internal_topics::ConfiguredTopology;
use super::topology::StreamsTopology;
use super::{StreamsError, StreamsGroup, assignor};
use crate::group::GroupShard;
use crate::runtime::reads::View;

// Topology description status codes.
const DESCRIPTION_NOT_STORED: i8 = 1;
const DESCRIPTION_AVAILABLE: i8 = 3;

impl GroupShard {
    pub fn describe_streams_group(&self, group_id: &str) -> DescribedGroup {
        describe_by_id(self, self, group_id, false)
    }
}

/// Describes a group's committed state, plus the in-memory state that its members have reported.
pub fn describe_streams_group(
    view: &View<'_, GroupShard>,
    group_id: &str,
    with_description: bool,
) -> DescribedGroup {
    describe_by_id(view.committed, view.latest, group_id, with_description)
}

pub(super) fn describe_by_id(
    committed: &GroupShard,
    latest: &GroupShard,
    group_id: &str,
    with_description: bool,
) -> DescribedGroup {
    let mut described = match committed.streams_group(group_id).and_then(describe) {
        Ok(described) => described,
        Err(StreamsError { code, message }) => {
            return DescribedGroup {
                group_id: group_id.to_owned(),
                error_code: code.code(),
                error_message: message,
                ..Default::default()
            };
        }
    };

    let latest = latest.streams_group(group_id).ok();
    for member in &mut described.members {
        if let Some(offsets) = latest.and_then(|group| group.task_offsets.get(&member.member_id)) {
            offsets.describe(member);
        }
    }

    if with_description {
        described.topology_description = latest.and_then(|group| group.description.stored.clone());
        described.topology_description_status = if described.topology_description.is_some() {
            DESCRIPTION_AVAILABLE
        } else {
            DESCRIPTION_NOT_STORED
        };
    }

    described
}

/// Stores a topology description uploaded by a member.
pub fn update_topology_description(
    shard: &mut GroupShard,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> Result<(), StreamsError> {
    let group = shard.streams_group_mut(&request.group_id)?;
    group.member(&request.member_id)?;

    let sent = request.topology_epoch;
    let current = group.topology().map_or(-1, |topology| topology.epoch);
    if sent != current {
        let message = format!(
            "Topology epoch {sent} does not match the group's current topology epoch {current}."
        );
        return Err(StreamsError::new(ErrorCode::InvalidRequest, &message));
    }

    group.description.store(request.topology_description)
}

/// Describes the group. As in Kafka, fails with UNKNOWN_SERVER_ERROR if it has no topology yet.
fn describe(group: &StreamsGroup) -> Result<DescribedGroup, StreamsError> {
    let configured = group
        .configured
        .as_ref()
        .filter(|configured| configured.ready().is_some())
        .map(ConfiguredTopology::describe);
    let topology = configured
        .or_else(|| group.topology().map(StreamsTopology::describe))
        .ok_or_else(|| StreamsError::unknown("the streams group has no topology"))?;

    Ok(DescribedGroup {
        group_id: group.group_id.clone(),
        group_state: group.state().name().to_owned(),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Some(assignor::NAME.to_owned()),
        topology: Some(topology),
        members: group
            .members()
            .values()
            .map(|member| member.describe(group.target_assignment.get(&member.member_id)))
            .collect(),
        ..Default::default()
    })
}
