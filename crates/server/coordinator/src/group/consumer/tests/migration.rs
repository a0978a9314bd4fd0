//! Tests of online migration between classic and consumer groups.

use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::{
    ConsumerProtocolAssignment, HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest,
    SyncGroupResponse,
};

use super::*;
use crate::group::config::MigrationPolicy;
use crate::group::{ClassicGroupState, GroupType};

impl Harness {
    fn take_join_response(&mut self, waiter: WaiterId) -> JoinGroupResponse {
        match self.answers.remove(&waiter) {
            Some(ParkedResponse::Join(response)) => response,
            other => panic!("a JoinGroup response wanted, got {other:?}"),
        }
    }

    fn sync_classic(
        &mut self,
        member_id: &str,
        generation_id: i32,
        assignments: Vec<(&str, Bytes)>,
    ) -> SyncGroupResponse {
        let waiter = self.waiter();
        let assignment = |(member_id, assignment): (&str, Bytes)| SyncGroupRequestAssignment {
            member_id: member_id.to_owned(),
            assignment,
            ..SyncGroupRequestAssignment::default()
        };

        let request = SyncGroupRequest {
            group_id: "g".to_owned(),
            member_id: member_id.to_owned(),
            generation_id,
            protocol_type: Some(CONSUMER_PROTOCOL_TYPE.to_owned()),
            protocol_name: Some("range".to_owned()),
            assignments: assignments.into_iter().map(assignment).collect(),
            ..SyncGroupRequest::default()
        };

        let effects = self.shard.sync_group(self.now, request, waiter);
        self.apply(effects);

        match self.answers.remove(&waiter) {
            Some(ParkedResponse::Sync(response)) => response,
            other => panic!("a SyncGroup response wanted, got {other:?}"),
        }
    }

    fn classic_heartbeat(&mut self, member_id: &str, generation_id: i32) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: member_id.to_owned(),
            generation_id,
            ..Default::default()
        };
        self.shard
            .heartbeat(self.now, &request)
            .err()
            .unwrap_or(ErrorCode::None)
    }

    /// Creates a classic group with one member, which has all of `foo`. Returns the member's id.
    fn classic_member(&mut self) -> String {
        let waiter = self.send_join(classic_join("", &["foo"]));
        let id = self.take_join_response(waiter).member_id;
        let waiter = self.send_join(classic_join(&id, &["foo"]));
        self.advance(3_000);
        let joined = self.take_join_response(waiter);
        assert_eq!(joined.error_code, 0);
        let response = self.sync_classic(
            &id,
            joined.generation_id,
            vec![(&id, foo_assignment(&[0, 1, 2, 3, 4, 5]))],
        );
        assert_eq!(response.error_code, 0);
        id
    }

    fn group_type(&self) -> GroupType {
        self.shard.group("g").expect("a group").group_type()
    }
}

fn foo_assignment(partitions: &[i32]) -> Bytes {
    let topic = ottla_wire::protocol::messages::consumer_protocol_assignment::TopicPartition {
        topic: "foo".to_owned(),
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    subscription::encode_assignment(
        &ConsumerProtocolAssignment {
            assigned_partitions: vec![topic],
            ..Default::default()
        },
        1,
    )
}

fn decode_partitions(assignment: &Bytes) -> Vec<i32> {
    let mut topics = subscription::decode_assignment(assignment)
        .expect("an assignment")
        .assigned_partitions;
    topics
        .pop()
        .map(|topic| topic.partitions)
        .unwrap_or_default()
}

#[test]
fn first_consumer_protocol_member_upgrades_the_group() {
    let mut harness = harness();
    let old = harness.classic_member();
    let epoch = harness
        .shard
        .classic_group("g")
        .expect("a classic group")
        .generation_id();
    let new_epoch = harness
        .heartbeat_ok(join_heartbeat("new", &["foo"]))
        .member_epoch;
    assert_eq!(harness.group_type(), GroupType::Consumer);
    assert_eq!(
        (harness.consumer_group().common().group_epoch(), new_epoch),
        (epoch + 1, epoch + 1)
    );

    let member = harness
        .consumer_group()
        .member(&old)
        .expect("it is still there");
    assert!(member.uses_classic_protocol());
    assert_eq!(harness.restarted().consumer_group().members().count(), 2);

    // The old member gets its new assignment through the classic protocol.
    assert_eq!(
        harness.classic_heartbeat(&old, epoch),
        ErrorCode::RebalanceInProgress
    );

    let waiter = harness.send_join(classic_join(&old, &["foo"]));
    let joined = harness.take_join_response(waiter);
    assert_eq!(
        (
            joined.error_code,
            joined.leader.as_str(),
            joined.protocol_name.as_deref()
        ),
        (0, "", Some("range"))
    );

    let synced = harness.sync_classic(&old, joined.generation_id, Vec::new());
    assert_eq!(decode_partitions(&synced.assignment).len(), 3);
    assert_eq!(
        harness.classic_heartbeat(&old, joined.generation_id),
        ErrorCode::None
    );

    let new = harness.heartbeat_ok(member_heartbeat("new", new_epoch, &TopicPartitions::new()));
    assert_eq!(
        count_partitions(&to_topic_partitions(new.assignment.expect("an assignment"))),
        3
    );
    assert_eq!(harness.consumer_group().state(), ConsumerGroupState::Stable);
}

#[test]
fn a_join_that_waits_is_answered_when_the_group_becomes_a_consumer_group() {
    let mut harness = harness();
    let old = harness.classic_member();
    let second = harness.send_join(classic_join("", &["foo"]));
    let second = harness.take_join_response(second).member_id;
    let waiter = harness.send_join(classic_join(&second, &["foo"]));
    assert!(!harness.answers.contains_key(&waiter));
    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    assert_eq!(
        ErrorCode::from_code(harness.take_join_response(waiter).error_code),
        ErrorCode::RebalanceInProgress
    );
    assert!(harness.consumer_group().member(&old).is_some());
}

#[test]
fn group_downgrades_when_last_consumer_protocol_member_leaves() {
    let mut harness = harness();
    let old = harness.classic_member();
    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    harness.heartbeat_ok(leave_heartbeat("new", -1));
    assert_eq!(harness.group_type(), GroupType::Classic);
    let group = harness.shard.classic_group("g").expect("a classic group");
    assert_eq!(group.state(), ClassicGroupState::PreparingRebalance);
    assert!(group.has_member(&old) && group.is_leader(&old));
    let waiter = harness.send_join(classic_join(&old, &["foo"]));
    assert_eq!(harness.take_join_response(waiter).error_code, 0);
    let restarted = harness.restarted();
    assert_eq!(restarted.group_type(), GroupType::Classic);
    assert!(
        restarted
            .shard
            .classic_group("g")
            .expect("a classic group")
            .has_member(&old)
    );
}

#[test]
fn group_downgrades_when_last_consumer_protocol_member_expires() {
    let mut harness = harness();
    let old = harness.classic_member();
    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    let waiter = harness.send_join(classic_join(&old, &["foo"]));
    let generation_id = harness.take_join_response(waiter).generation_id;
    assert_eq!(
        harness
            .sync_classic(&old, generation_id, Vec::new())
            .error_code,
        0
    );
    for _ in 0..11 {
        harness.advance(4_000);
        assert_eq!(
            harness.classic_heartbeat(&old, generation_id),
            ErrorCode::None
        );
    }
    harness.advance(1_000);
    assert_eq!(harness.group_type(), GroupType::Classic);
}

#[test]
fn migration_policy_is_enforced() {
    for (policy, upgrades) in [
        (MigrationPolicy::Disabled, false),
        (MigrationPolicy::Downgrade, false),
        (MigrationPolicy::Upgrade, true),
    ] {
        let mut harness = harness_with(GroupCoordinatorConfig {
            consumer_migration_policy: policy,
            ..GroupCoordinatorConfig::default()
        });
        harness.classic_member();

        let response = harness.beat(join_heartbeat("new", &["foo"]));
        let expected = if upgrades {
            ErrorCode::None
        } else {
            ErrorCode::GroupIdNotFound
        };
        assert_eq!(
            ErrorCode::from_code(response.error_code),
            expected,
            "{policy:?}"
        );

        if upgrades {
            harness.heartbeat_ok(leave_heartbeat("new", -1));
            assert_eq!(
                harness.group_type(),
                GroupType::Consumer,
                "it may not go back"
            );
        }
    }
}

#[test]
fn an_empty_group_changes_its_protocol_whatever_the_policy() {
    let config = GroupCoordinatorConfig {
        consumer_migration_policy: MigrationPolicy::Disabled,
        ..GroupCoordinatorConfig::default()
    };
    let mut harness = harness_with(config);
    assert_eq!(
        harness.commit(&harness.commit_request("", -1, "foo", 0, 7)),
        Ok(0)
    );
    assert_eq!(harness.group_type(), GroupType::Classic);

    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    assert_eq!(harness.group_type(), GroupType::Consumer);
    assert_eq!(
        harness
            .shard
            .offsets()
            .get("g", "foo", 0)
            .map(|offset| offset.committed_offset),
        Some(7),
        "offsets stay"
    );

    harness.heartbeat_ok(leave_heartbeat("new", -1));
    harness.classic_member();
    assert_eq!(harness.group_type(), GroupType::Classic);
    let restarted = harness.restarted();
    assert_eq!(restarted.group_type(), GroupType::Classic);
    assert_eq!(
        restarted
            .shard
            .offsets()
            .get("g", "foo", 0)
            .map(|offset| offset.committed_offset),
        Some(7)
    );
}

#[test]
fn classic_member_is_fenced_when_it_times_out() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    let waiter = harness.send_join(classic_join("", &["foo"]));
    let id = harness.take_join_response(waiter).member_id;
    let waiter = harness.send_join(classic_join(&id, &["foo"]));
    assert_eq!(harness.take_join_response(waiter).error_code, 0);
    harness.advance(10_000);
    assert!(
        harness.consumer_group().member(&id).is_none(),
        "its own session timeout is ten seconds"
    );
}

#[test]
fn invalid_requests_of_classic_members_get_specific_errors() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("new", &["foo"]));
    assert_eq!(
        harness.classic_heartbeat("new", 2),
        ErrorCode::UnknownMemberId,
        "it is not a classic member"
    );
    assert_eq!(
        harness.classic_heartbeat("nobody", 2),
        ErrorCode::UnknownMemberId
    );

    let waiter = harness.send_join(classic_join("", &["foo"]));
    let id = harness.take_join_response(waiter).member_id;
    let waiter = harness.send_join(JoinGroupRequest {
        protocol_type: "connect".to_owned(),
        ..classic_join(&id, &["foo"])
    });
    assert_eq!(
        ErrorCode::from_code(harness.take_join_response(waiter).error_code),
        ErrorCode::InconsistentGroupProtocol
    );

    let waiter = harness.send_join(classic_join(&id, &["foo"]));
    let joined = harness.take_join_response(waiter);
    assert_eq!(
        harness.classic_heartbeat(&id, joined.generation_id + 1),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(
        ErrorCode::from_code(harness.sync_classic(&id, 99, Vec::new()).error_code),
        ErrorCode::IllegalGeneration
    );

    let mut request = LeaveGroupRequest {
        group_id: "g".to_owned(),
        ..LeaveGroupRequest::default()
    };
    for member_id in ["nobody", &id] {
        request.members.push(MemberIdentity {
            member_id: member_id.to_owned(),
            ..MemberIdentity::default()
        });
    }

    let (response, effects) = harness.shard.leave_group(harness.now, &request);
    harness.apply(effects);
    let errors: Vec<ErrorCode> = response
        .members
        .iter()
        .map(|member| ErrorCode::from_code(member.error_code))
        .collect();
    assert_eq!(errors, [ErrorCode::UnknownMemberId, ErrorCode::None]);
    assert_eq!(harness.consumer_group().members().count(), 1);
}

#[test]
fn group_downgrades_when_last_consumer_protocol_member_is_replaced() {
    let mut harness = harness();
    harness.heartbeat_ok(with_instance(join_heartbeat("new", &["foo"]), "i"));
    let waiter = harness.send_join(JoinGroupRequest {
        group_instance_id: Some("i".to_owned()),
        ..classic_join("", &["foo"])
    });
    let joined = harness.take_join_response(waiter);
    assert_eq!(joined.error_code, 0);
    assert_eq!(harness.group_type(), GroupType::Classic);
    let synced = harness.sync_classic(&joined.member_id, joined.generation_id, Vec::new());
    assert_eq!(
        (
            synced.error_code,
            decode_partitions(&synced.assignment).len()
        ),
        (0, 6),
        "it has the other's partitions"
    );
}

#[test]
fn classic_join_can_trigger_a_regex_refresh() {
    let mut harness = harness();
    let expression = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("fo.".to_owned()),
        ..join_heartbeat("a", &[])
    };
    harness.heartbeat_ok(expression);

    let waiter = harness.send_join(classic_join("", &["bar"]));
    let id = harness.take_join_response(waiter).member_id;
    harness.advance(11_000);

    harness.set_topics(
        2,
        &[
            ("foo", FOO, 6),
            ("bar", BAR, 3),
            ("fox", Uuid::from_u128(0xf0), 1),
        ],
    );

    let waiter = harness.send_join(classic_join(&id, &["bar"]));
    assert_eq!(harness.take_join_response(waiter).error_code, 0);
    let resolution = harness
        .shard
        .take_regex_resolution()
        .expect("there is a new topic");
    assert!(resolve_regexes(&resolution)["fo."].topics.contains("fox"));
}
