//! DescribeGroups, ListGroups and DeleteGroups. Source: `describeGroups`, `listGroups` of
//! `GroupMetadataManager`, `deleteGroups` of `GroupCoordinatorShard`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_wire::protocol::messages::describe_groups_response::{
    DescribedGroup, DescribedGroupMember,
};
use ottla_wire::protocol::messages::list_groups_response::ListedGroup;

use super::records::{GroupRecord, group_tombstones};
use super::{ClassicGroupMember, ClassicGroupState, Effects, Group, GroupShard};

impl GroupShard {
    /// Describes one group for DescribeGroups of this version. A group that is unknown or not
    /// classic is reported as dead, and from version 6 on also as an error.
    pub fn describe_group(&self, group_id: &str, api_version: i16) -> DescribedGroup {
        let Some(group) = self.classic_group(group_id) else {
            let mut described = DescribedGroup {
                group_id: group_id.to_owned(),
                group_state: ClassicGroupState::Dead.name().to_owned(),
                ..DescribedGroup::default()
            };
            if api_version >= 6 {
                described.error_code = ErrorCode::GroupIdNotFound.code();
                described.error_message = Some(if self.groups.contains_key(group_id) {
                    format!("Group {group_id} is not a classic group.")
                } else {
                    format!("Group {group_id} not found.")
                });
            }
            return described;
        };

        // As in Kafka, only a stable group reports its protocol and its members' metadata.
        let protocol = group
            .protocol_name()
            .filter(|_| group.is_in(ClassicGroupState::Stable));
        DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state().name().to_owned(),
            protocol_type: group.protocol_type().unwrap_or("").to_owned(),
            protocol_data: protocol.unwrap_or("").to_owned(),
            members: group
                .members()
                .map(|member| describe_member(member, protocol))
                .collect(),
            ..DescribedGroup::default()
        }
    }

    /// Lists the groups that match both filters, ignoring case. An empty filter matches all.
    pub fn list_groups(
        &self,
        states_filter: &[String],
        types_filter: &[String],
    ) -> Vec<ListedGroup> {
        list_matching_groups(self.groups(), states_filter, types_filter)
    }

    /// Deletes the groups that exist and have no members, together with their offsets.
    pub fn delete_groups(&mut self, group_ids: &[String]) -> (Vec<DeletableGroupResult>, Effects) {
        let mut effects = Effects::replaying(Vec::new());
        let mut results = Vec::with_capacity(group_ids.len());

        for group_id in group_ids {
            let error = self.delete_group(group_id, &mut effects.records).err();
            results.push(DeletableGroupResult {
                group_id: group_id.clone(),
                error_code: error.unwrap_or(ErrorCode::None).code(),
                ..DeletableGroupResult::default()
            });
        }

        (results, effects)
    }

    fn delete_group(
        &self,
        group_id: &str,
        records: &mut Vec<GroupRecord>,
    ) -> Result<(), ErrorCode> {
        let group = self
            .groups
            .get(group_id)
            .ok_or(ErrorCode::GroupIdNotFound)?;
        group.validate_delete()?;

        self.delete_all_offsets(group_id, records);
        group_tombstones(group, records);
        Ok(())
    }
}

pub(super) fn list_matching_groups<'a>(
    groups: impl Iterator<Item = &'a Group>,
    states_filter: &[String],
    types_filter: &[String],
) -> Vec<ListedGroup> {
    let passes = |filter: &[String], name: &str| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
    };
    groups
        .filter(|group| {
            passes(states_filter, group.state_name())
                && passes(types_filter, group.group_type().name())
        })
        .map(|group| ListedGroup {
            group_id: group.group_id().to_owned(),
            protocol_type: group.protocol_type().to_owned(),
            group_state: group.state_name().to_owned(),
            group_type: group.group_type().name().to_owned(),
            ..ListedGroup::default()
        })
        .collect()
}

fn describe_member(member: &ClassicGroupMember, protocol: Option<&str>) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: member.member_id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        member_metadata: protocol
            .and_then(|protocol| member.metadata(protocol))
            .cloned()
            .unwrap_or_default(),
        member_assignment: member.assignment.clone(),
        ..DescribedGroupMember::default()
    }
}
