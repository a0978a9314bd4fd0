//! Members with the classic protocol in a consumer group. Their generation is their member epoch,
//! and a rebalance means that their epoch or their partitions will change. Source:
//! `classicGroupJoinToConsumerGroup`, `classicGroupSyncToConsumerGroup`,
//! `classicGroupHeartbeatToConsumerGroup`, `classicGroupLeaveToConsumerGroup` of
//! `GroupMetadataManager`.

use std::collections::BTreeSet;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::leave_group_response::MemberResponse;
use ottla_wire::protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::heartbeat::{
    MemberUpdate, known_static_member, resolve_dynamic_member, resolve_static_member,
};
use super::member::without_epochs;
use super::{ConsumerGroup, ConsumerGroupMember};
use crate::group::modern::{MemberState, TopicPartitions};
use crate::group::{
    AfterCommit, CONSUMER_PROTOCOL_TYPE, ClassicMemberJoined, ClientContext, Completed, Effects,
    GroupError, GroupShard, ParkedResponse, TimerAction, TimerKey, WaiterId, classic_group,
    subscription,
};
use crate::timers::Now;

impl GroupShard {
    /// Handles a JoinGroup for a consumer group that has members.
    pub(in crate::group) fn join_consumer_group(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: JoinGroupRequest,
        waiter: WaiterId,
    ) -> Effects {
        let mut effects = Effects::replaying(Vec::new());
        let group_id = request.group_id.clone();
        let result = self.detach_group(&group_id).and_then(|mut detached| {
            let result = self.apply_classic_join(
                now,
                client,
                request,
                waiter,
                &mut detached.group,
                &mut effects,
            );
            self.reattach_group(now, detached, result.is_ok(), &mut effects);
            result
        });

        match result {
            Ok(()) => effects,
            Err(error) => {
                classic_group::join_effects(waiter, classic_group::join_error("", error.error))
            }
        }
    }

    fn apply_classic_join(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: JoinGroupRequest,
        waiter: WaiterId,
        group: &mut ConsumerGroup,
        effects: &mut Effects,
    ) -> Result<(), GroupError> {
        let is_unknown_member = request.member_id.is_empty();
        let member_id = if is_unknown_member {
            Uuid::random(&mut self.random).to_string()
        } else {
            request.member_id.clone()
        };
        self.check_consumer_group_size(group, &member_id)?;

        let protocol_names = request
            .protocols
            .iter()
            .map(|protocol| protocol.name.as_str());
        if !group.supports_classic_protocols(&request.protocol_type, protocol_names) {
            let message = format!("Member {member_id}'s protocols are not supported.");
            return Err(GroupError::new(
                ErrorCode::InconsistentGroupProtocol,
                message,
            ));
        }

        // KIP-394: a new dynamic member must join again with the id that it gets here.
        let instance = request.group_instance_id.as_deref();
        if client.api_version >= 4 && is_unknown_member && instance.is_none() {
            let response = classic_group::join_error(&member_id, ErrorCode::MemberIdRequired);
            effects.completed.push(Completed {
                waiter,
                response: ParkedResponse::Join(response),
            });
            return Ok(());
        }

        // A classic member reports no epoch to check (`None`), and always counts as joining.
        let member = match instance {
            None => resolve_dynamic_member(group, &member_id, None, true)?,
            Some(instance) => resolve_static_member(
                group,
                &member_id,
                None,
                instance,
                is_unknown_member,
                &mut effects.records,
            )?,
        };

        // The group becomes classic if this member replaces the last one of the consumer protocol.
        let last_consumer_member_id = instance
            .and_then(|instance| group.static_member(instance))
            .filter(|replaced| self.may_downgrade_replacing(group, replaced))
            .map(|replaced| replaced.member_id.clone());

        let mut update = self.classic_member_update(now, client, &request, &member)?;
        let group_update = self.update_group(group, &update, effects)?;

        let mut conversion = None;
        if let Some(replaced_id) = last_consumer_member_id {
            let epoch = group.common.assignment_epoch();
            let needs_rebalance = epoch < group_update.group_epoch;
            if !needs_rebalance {
                let target = group.common.target_assignment(&replaced_id);
                update.new =
                    self.reconcile(group, &update, &group_update, epoch, &target, effects)?;
            }

            let joining = Some(&update.new);
            let converted = self.downgrade(now, group, &[], joining, needs_rebalance, effects)?;
            conversion = Some(Box::new(converted));
        } else {
            let (epoch, target) =
                self.update_target_assignment(group, &update, &group_update, effects)?;
            update.new = self.reconcile(group, &update, &group_update, epoch, &target, effects)?;
        }

        let joined = ClassicMemberJoined {
            group_id: request.group_id,
            response: join_response(update.new),
            waiter,
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            conversion,
        };
        effects.after_commit = Some(AfterCommit::ClassicMemberJoined(Box::new(joined)));
        Ok(())
    }

    /// Returns the changes that a JoinGroup makes to `member`. The subscription and the owned
    /// partitions come from the metadata of its first protocol.
    fn classic_member_update<'a>(
        &self,
        now: Now,
        client: &ClientContext,
        request: &JoinGroupRequest,
        member: &'a ConsumerGroupMember,
    ) -> Result<MemberUpdate<'a>, GroupError> {
        let first_protocol = request.protocols.first();
        let Some(subscription) =
            first_protocol.and_then(|protocol| subscription::subscription(&protocol.metadata))
        else {
            return Err(GroupError::new(
                ErrorCode::InconsistentGroupProtocol,
                "Malformed embedded consumer protocol.",
            ));
        };

        let mut owned = TopicPartitions::new();
        for topic in subscription.owned_partitions {
            if let Some(known) = self.topics.topic(&topic.topic) {
                owned.entry(known.id).or_default().extend(topic.partitions);
            }
        }

        let mut updated = member.clone();
        updated.instance_id = request.group_instance_id.clone().or(updated.instance_id);
        updated.rack_id = subscription
            .rack_id
            .filter(|rack| !rack.is_empty())
            .or(updated.rack_id);
        if request.rebalance_timeout_ms != -1 {
            updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        updated.subscribed_topic_names = subscription.topics.into_iter().collect();
        // Classic members resolve regex subscriptions on the client side.
        updated.subscribed_topic_regex = Some(String::new());
        updated.client_id.clone_from(&client.client_id);
        updated.client_host.clone_from(&client.client_host);

        let protocols = request.protocols.iter().map(|protocol| ClassicProtocol {
            name: protocol.name.clone(),
            metadata: protocol.metadata.clone(),
            ..ClassicProtocol::default()
        });
        updated.classic = Some(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols: protocols.collect(),
            ..ClassicMemberMetadata::default()
        });

        Ok(MemberUpdate {
            now,
            old: member,
            new: updated,
            owned: Some(owned),
            is_classic: true,
        })
    }

    /// Completes a classic member's JoinGroup once its records are committed or have failed.
    pub(in crate::group) fn classic_member_joined(
        &mut self,
        now: Now,
        joined: ClassicMemberJoined,
        result: Result<(), ErrorCode>,
    ) -> Effects {
        let ClassicMemberJoined {
            group_id,
            mut response,
            waiter,
            session_timeout_ms,
            rebalance_timeout_ms,
            conversion,
        } = joined;

        let member_id = response.member_id.clone();
        let is_converted = conversion.is_some();
        let mut effects = match conversion {
            Some(conversion) => self.converted_to_classic(now, *conversion),
            None => Effects::default(),
        };

        match result {
            Err(error) => response = classic_group::join_error("", error),
            Ok(()) => {
                self.timers.cancel(&TimerKey::ClassicJoin {
                    group_id: group_id.clone(),
                    member_id: member_id.clone(),
                });

                // A group that became classic has its own timers.
                if !is_converted {
                    self.schedule_session(now, &group_id, &member_id, session_timeout_ms);
                    let key = TimerKey::ClassicSync {
                        group_id,
                        member_id,
                    };
                    self.timers.schedule(
                        now,
                        key,
                        i64::from(rebalance_timeout_ms),
                        TimerAction::Fence,
                    );
                }
            }
        }

        effects.completed.push(Completed {
            waiter,
            response: ParkedResponse::Join(response),
        });
        effects
    }

    pub(in crate::group) fn sync_consumer_group(
        &mut self,
        now: Now,
        request: &SyncGroupRequest,
    ) -> SyncGroupResponse {
        self.apply_classic_sync(now, request)
            .unwrap_or_else(|error| SyncGroupResponse {
                error_code: error.error.code(),
                ..SyncGroupResponse::default()
            })
    }

    fn apply_classic_sync(
        &mut self,
        now: Now,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, GroupError> {
        let group = self.consumer_group(&request.group_id)?;
        let member = classic_member(
            group,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;

        let protocol = member.classic_protocol();
        let protocol_name = protocol.map(|protocol| protocol.name.as_str());
        let differs = |sent: &Option<String>, known: Option<&str>| {
            sent.as_deref().is_some_and(|sent| Some(sent) != known)
        };
        if differs(&request.protocol_type, Some(CONSUMER_PROTOCOL_TYPE))
            || differs(&request.protocol_name, protocol_name)
        {
            let message = format!(
                "The protocol of member {} does not match the group's.",
                member.member_id
            );
            return Err(GroupError::new(
                ErrorCode::InconsistentGroupProtocol,
                message,
            ));
        }

        // A member that is revoking partitions rejoins by itself once it has done so.
        if group.common.assignment_epoch() > member.member_epoch
            && member.state != MemberState::UnrevokedPartitions
        {
            let message = format!(
                "A new rebalance is triggered in group {} and member {} should rejoin.",
                request.group_id, member.member_id
            );
            let rebalance_timeout_ms = member.rebalance_timeout_ms;
            self.schedule_classic_join(
                now,
                &request.group_id,
                &request.member_id,
                rebalance_timeout_ms,
            );
            return Err(GroupError::new(ErrorCode::RebalanceInProgress, message));
        }

        let version = protocol
            .and_then(|protocol| subscription::version(&protocol.metadata))
            .unwrap_or(0);
        let assignment = self.protocol_assignment(&without_epochs(&member.assigned_partitions));
        let response = SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment: subscription::encode_assignment(&assignment, version),
            ..SyncGroupResponse::default()
        };

        let session_timeout_ms = member.classic_session_timeout_ms();
        let group_id = request.group_id.clone();
        let member_id = request.member_id.clone();
        self.schedule_session(now, &group_id, &member_id, session_timeout_ms);
        self.timers.cancel(&TimerKey::ClassicSync {
            group_id,
            member_id,
        });
        Ok(response)
    }

    /// Starts the timeout for a classic member to rejoin, unless it is already running.
    fn schedule_classic_join(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
        rebalance_timeout_ms: i32,
    ) {
        let key = TimerKey::ClassicJoin {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        };
        if !self.timers.is_set(&key) {
            self.timers.schedule(
                now,
                key,
                i64::from(rebalance_timeout_ms),
                TimerAction::Fence,
            );
        }
    }

    pub(in crate::group) fn heartbeat_consumer_group(
        &mut self,
        now: Now,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let group = self
            .consumer_group(&request.group_id)
            .map_err(|error| error.error)?;
        let member = classic_member(group, &request.member_id, instance, request.generation_id)
            .map_err(|error| error.error)?;

        // A classic member learns of a new epoch or new partitions only by rejoining.
        let must_rejoin = member.member_epoch < group.common.assignment_epoch()
            || member.state == MemberState::UnrevokedPartitions
            || (member.state == MemberState::UnreleasedPartitions
                && !group.waits_for_unreleased_partition(member));
        let session_timeout_ms = member.classic_session_timeout_ms();
        let rebalance_timeout_ms = member.rebalance_timeout_ms;

        self.schedule_session(
            now,
            &request.group_id,
            &request.member_id,
            session_timeout_ms,
        );
        if must_rejoin {
            self.schedule_classic_join(
                now,
                &request.group_id,
                &request.member_id,
                rebalance_timeout_ms,
            );
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Handles a LeaveGroup for a consumer group, with members of either protocol.
    pub(in crate::group) fn leave_consumer_group(
        &mut self,
        now: Now,
        request: &LeaveGroupRequest,
    ) -> (LeaveGroupResponse, Effects) {
        let mut leaving = BTreeSet::new();
        let mut members = Vec::with_capacity(request.members.len());
        for identity in &request.members {
            let found = self
                .consumer_group(&request.group_id)
                .and_then(|group| leaving_member(group, identity));
            let error = match found {
                Ok(member) => {
                    let reason = identity.reason.as_deref().unwrap_or("not provided");
                    tracing::info!(
                        group = request.group_id,
                        member = member.member_id,
                        reason,
                        "member left"
                    );
                    leaving.insert(member.member_id.clone());
                    ErrorCode::None
                }
                Err(error) => error.error,
            };

            members.push(MemberResponse {
                member_id: identity.member_id.clone(),
                group_instance_id: identity.group_instance_id.clone(),
                error_code: error.code(),
                ..MemberResponse::default()
            });
        }

        let leaving: Vec<String> = leaving.into_iter().collect();
        let mut response = LeaveGroupResponse::default();
        match self.fence_consumer_members(now, &request.group_id, &leaving) {
            Ok(effects) => {
                response.members = members;
                (response, effects)
            }
            Err(error) => {
                response.error_code = error.error.code();
                (response, Effects::default())
            }
        }
    }
}

/// Builds the JoinGroup response. It names no leader, because the coordinator assigns partitions.
fn join_response(member: ConsumerGroupMember) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id: member.member_epoch,
        protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()),
        protocol_name: member
            .classic_protocol()
            .map(|protocol| protocol.name.clone()),
        member_id: member.member_id,
        ..JoinGroupResponse::default()
    }
}

/// Looks up a member of a LeaveGroup. An operator may name a static one by its instance id alone.
fn leaving_member<'a>(
    group: &'a ConsumerGroup,
    identity: &MemberIdentity,
) -> Result<&'a ConsumerGroupMember, GroupError> {
    match identity.group_instance_id.as_deref() {
        None => group.known_member(&identity.member_id),
        Some(instance) if identity.member_id.is_empty() => group.known_instance(instance),
        Some(instance) => known_static_member(group, &identity.member_id, instance),
    }
}

/// Looks up a classic member and validates the request's generation.
fn classic_member<'a>(
    group: &'a ConsumerGroup,
    member_id: &str,
    instance: Option<&str>,
    generation_id: i32,
) -> Result<&'a ConsumerGroupMember, GroupError> {
    let member = match instance {
        None => group.known_member(member_id)?,
        Some(instance) => known_static_member(group, member_id, instance)?,
    };

    if !member.uses_classic_protocol() {
        return Err(GroupError::new(
            ErrorCode::UnknownMemberId,
            format!("Member {member_id} does not use the classic protocol."),
        ));
    }

    if member.member_epoch != generation_id {
        let message = format!(
            "The request generation id {generation_id} is not equal to the member epoch {} of \
             member {member_id}.",
            member.member_epoch
        );
        return Err(GroupError::new(ErrorCode::IllegalGeneration, message));
    }
    Ok(member)
}
