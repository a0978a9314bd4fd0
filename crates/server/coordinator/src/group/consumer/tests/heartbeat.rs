//! Tests of consumer group heartbeats: joins, reconciliation, fencing, static members, regexes.

use ottla_log::metadata::delta::MetadataDelta;
use ottla_wire::protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::*;
use crate::group::modern::MemberState;
use crate::group::{GroupRecord, validate_consumer_group_heartbeat};

fn error(response: &ConsumerGroupHeartbeatResponse) -> ErrorCode {
    ErrorCode::from_code(response.error_code)
}

#[test]
fn first_member_gets_all_partitions_immediately() {
    let mut harness = harness();
    let response = harness.heartbeat_ok(join_heartbeat("a", &["foo", "bar"]));
    assert_eq!(
        (response.member_epoch, response.heartbeat_interval_ms),
        (2, 5_000)
    );
    assert_eq!(
        count_partitions(&to_topic_partitions(
            response.assignment.expect("an assignment")
        )),
        9
    );
    assert_eq!(harness.consumer_group().state(), ConsumerGroupState::Stable);
    // Nothing has changed, so no record is written and the assignment is not repeated.
    let written = harness.log.len();
    let response = harness.heartbeat_ok(ConsumerGroupHeartbeatRequest {
        topic_partitions: None,
        ..leave_heartbeat("a", 2)
    });
    assert_eq!((response.assignment, harness.log.len()), (None, written));
}

#[test]
fn a_partition_moves_only_after_its_owner_has_given_it_up() {
    let mut harness = harness();
    let all = to_topic_partitions(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .assignment
            .expect("an assignment"),
    );
    harness.advance(1_000);

    // The new member waits, because the first one still has all partitions.
    let response = harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    assert_eq!(
        count_partitions(&to_topic_partitions(
            response.assignment.expect("an assignment")
        )),
        0
    );
    assert_eq!(
        harness
            .consumer_group()
            .member("b")
            .expect("a member")
            .state,
        MemberState::UnreleasedPartitions
    );

    let response = harness.heartbeat_ok(member_heartbeat("a", 2, &all));
    let kept = to_topic_partitions(response.assignment.expect("an assignment"));
    assert_eq!((response.member_epoch, count_partitions(&kept)), (2, 3));
    assert_eq!(
        count_partitions(&to_topic_partitions(
            harness
                .heartbeat_ok(ConsumerGroupHeartbeatRequest {
                    rebalance_timeout_ms: 30_000,
                    subscribed_topic_names: Some(vec!["foo".to_owned()]),
                    ..member_heartbeat("b", 3, &TopicPartitions::new())
                })
                .assignment
                .expect("asked for")
        )),
        0
    );

    // The member reports only the partitions that it keeps. It moves to the new epoch, and the
    // other member gets the rest.
    let response = harness.heartbeat_ok(member_heartbeat("a", 2, &kept));
    assert_eq!((response.member_epoch, response.assignment), (3, None));

    let response = harness.heartbeat_ok(member_heartbeat("b", 3, &TopicPartitions::new()));
    assert_eq!(
        count_partitions(&to_topic_partitions(
            response.assignment.expect("an assignment")
        )),
        3
    );
    assert_eq!(harness.consumer_group().state(), ConsumerGroupState::Stable);
}

#[test]
fn member_without_subscription_gets_no_partitions() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    // The assignment interval has not elapsed yet. It elapses as the next member joins.
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    harness.advance(2_000);
    harness.heartbeat_ok(join_heartbeat("c", &[]));
    let target = harness.consumer_group().common().target();
    assert_eq!(harness.consumer_group().common().assignment_epoch(), 3);
    assert_eq!(target.get("c").map_or(0, BTreeMap::len), 0, "{target:?}");
    assert_eq!(["a", "b"].map(|id| target[id][&FOO].len()), [3, 3]);
}

#[test]
fn assignments_are_not_computed_more_often_than_the_interval_allows() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    assert_eq!(
        harness.consumer_group().common().assignment_epoch(),
        2,
        "the interval is a second"
    );
    assert_eq!(
        harness.consumer_group().state(),
        ConsumerGroupState::Assigning
    );
    harness.advance(1_000);
    harness.heartbeat_ok(member_heartbeat("b", 2, &TopicPartitions::new()));
    assert_eq!(harness.consumer_group().common().assignment_epoch(), 3);
}

#[test]
fn assignments_do_not_wait_for_a_clock_that_was_set_back() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.now.wall_ms -= 6 * 60 * 60 * 1000;
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    assert_eq!(harness.consumer_group().common().assignment_epoch(), 3);
    harness.heartbeat_ok(join_heartbeat("c", &["foo"]));
    assert_eq!(
        harness.consumer_group().common().assignment_epoch(),
        3,
        "the interval is a second by the new time"
    );
    harness.advance(1_000);
    harness.heartbeat_ok(member_heartbeat("c", 3, &TopicPartitions::new()));
    assert_eq!(harness.consumer_group().common().assignment_epoch(), 4);
}

#[test]
fn a_member_that_leaves_frees_its_partitions() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.advance(1_000);
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    let members = harness.settle(&["a", "b"]);
    assert_eq!(
        (
            count_partitions(&members["a"].1),
            count_partitions(&members["b"].1)
        ),
        (3, 3)
    );
    let response = harness.heartbeat_ok(leave_heartbeat("b", -1));
    assert_eq!(response.member_epoch, -1);
    assert_eq!(count_partitions(&harness.settle(&["a"])["a"].1), 6);
}

#[test]
fn unknown_member_and_wrong_epoch_are_rejected() {
    let mut harness = harness();
    assert_eq!(
        error(&harness.beat(member_heartbeat("a", 1, &TopicPartitions::new()))),
        ErrorCode::GroupIdNotFound
    );

    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    assert_eq!(
        error(&harness.beat(member_heartbeat("b", 1, &TopicPartitions::new()))),
        ErrorCode::UnknownMemberId
    );

    let response = harness.beat(member_heartbeat("a", 7, &TopicPartitions::new()));
    assert_eq!(error(&response), ErrorCode::FencedMemberEpoch);
    assert_eq!(
        response.error_message.as_deref(),
        Some(
            "The consumer group member has a greater member epoch (7) than the one known by the \
             group coordinator (2). The member must abandon all its partitions and rejoin."
        )
    );
    assert_eq!(
        error(&harness.beat(member_heartbeat("a", 1, &TopicPartitions::new()))),
        ErrorCode::FencedMemberEpoch
    );
}

#[test]
fn previous_epoch_is_accepted_after_a_lost_response() {
    let mut harness = harness();
    let all = to_topic_partitions(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .assignment
            .expect("an assignment"),
    );
    harness.advance(1_000);

    let more = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["foo".to_owned(), "bar".to_owned()]),
        ..member_heartbeat("a", 2, &all)
    };
    assert_eq!(harness.heartbeat_ok(more.clone()).member_epoch, 3);
    assert_eq!(
        harness.heartbeat_ok(more).member_epoch,
        3,
        "epoch 2 is its previous one"
    );

    let foreign = TopicPartitions::from([(Uuid::from_u128(99), [0].into())]);
    assert_eq!(
        error(&harness.beat(member_heartbeat("a", 2, &foreign))),
        ErrorCode::FencedMemberEpoch,
        "it owns what it was not given"
    );
}

#[test]
fn member_is_fenced_on_session_timeout() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.advance(44_999);
    assert!(harness.consumer_group().member("a").is_some());
    harness.advance(1);
    assert!(harness.consumer_group().is_empty());
    assert_eq!(harness.consumer_group().state(), ConsumerGroupState::Empty);
}

#[test]
fn a_member_that_does_not_give_up_its_partitions_is_fenced() {
    let mut harness = harness();
    let all = to_topic_partitions(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .assignment
            .expect("an assignment"),
    );
    harness.advance(1_000);
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    harness.heartbeat_ok(member_heartbeat("a", 2, &all));
    for _ in 0..29 {
        harness.advance(1_000);
        harness.heartbeat_ok(member_heartbeat("a", 2, &all));
    }
    harness.advance(1_000);
    assert_eq!(
        error(&harness.beat(member_heartbeat("a", 2, &all))),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn session_timeout_override_is_clamped_to_broker_limits() {
    let mut harness = harness();
    let mut delta = MetadataDelta::new(std::sync::Arc::clone(harness.shard.topics().image()));
    let mut set = |name: &str, value: &str| {
        let record = ottla_wire::protocol::messages::ConfigRecord {
            resource_type: 32,
            resource_name: "g".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        };
        delta
            .replay(&ottla_log::metadata::record::MetadataRecord::Config(record))
            .expect("a record that fits");
    };
    set("consumer.session.timeout.ms", "50000");

    set("consumer.heartbeat.interval.ms", "99000");
    let image = delta.apply(harness.shard.topics().image().provenance);
    harness
        .shard
        .on_new_metadata_image(std::sync::Arc::new(image), &Default::default());
    assert_eq!(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .heartbeat_interval_ms,
        15_000
    );

    harness.advance(49_999);
    assert!(!harness.consumer_group().is_empty());
    harness.advance(1);
    assert!(harness.consumer_group().is_empty());
}

#[test]
fn rejoining_static_member_keeps_its_partitions() {
    let mut harness = harness();
    harness.heartbeat_ok(with_instance(join_heartbeat("a", &["foo"]), "i"));
    harness.advance(1_000);
    assert_eq!(
        error(&harness.beat(with_instance(join_heartbeat("b", &["foo"]), "i"))),
        ErrorCode::UnreleasedInstanceId
    );

    let left = harness.heartbeat_ok(with_instance(leave_heartbeat("a", -2), "i"));
    assert_eq!(left.member_epoch, -2);
    let epoch = harness.consumer_group().common().group_epoch();
    let response = harness.heartbeat_ok(with_instance(join_heartbeat("b", &["foo"]), "i"));
    assert_eq!(
        count_partitions(&to_topic_partitions(
            response.assignment.expect("an assignment")
        )),
        6
    );
    assert_eq!(
        harness.consumer_group().common().group_epoch(),
        epoch,
        "nobody else notices"
    );
    assert_eq!(
        error(&harness.beat(with_instance(
            member_heartbeat("a", 2, &TopicPartitions::new()),
            "i"
        ))),
        ErrorCode::FencedInstanceId
    );
    assert_eq!(harness.restarted().consumer_group().members().count(), 1);
}

#[test]
fn a_static_member_that_does_not_come_back_is_fenced_after_its_session() {
    let mut harness = harness();
    harness.heartbeat_ok(with_instance(join_heartbeat("a", &["foo"]), "i"));
    harness.heartbeat_ok(with_instance(leave_heartbeat("a", -2), "i"));
    harness.advance(45_000);
    assert!(harness.consumer_group().is_empty());
}

#[test]
fn added_partitions_and_deleted_topics_change_the_assignment() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo", "bar"]));
    harness.set_topics(2, &[("foo", FOO, 8), ("bar", BAR, 3)]);
    assert_eq!(count_partitions(&harness.settle(&["a"])["a"].1), 11);
    harness.set_topics(3, &[("foo", FOO, 8)]);
    assert_eq!(count_partitions(&harness.settle(&["a"])["a"].1), 8);
    // A metadata update with unchanged topics does not bump the epoch.
    let epoch = harness.consumer_group().common().group_epoch();
    harness.set_topics(4, &[("foo", FOO, 8), ("other", Uuid::from_u128(5), 1)]);
    harness.settle(&["a"]);
    assert_eq!(harness.consumer_group().common().group_epoch(), epoch);
}

#[test]
fn most_requested_assignor_is_used() {
    let mut harness = harness();
    let with = |id: &str, assignor: &str| ConsumerGroupHeartbeatRequest {
        server_assignor: Some(assignor.to_owned()),
        ..join_heartbeat(id, &["foo"])
    };
    harness.heartbeat_ok(with("a", "range"));
    assert_eq!(
        harness.shard.describe_consumer_group("g").assignor_name,
        "range"
    );
    harness.heartbeat_ok(with("b", "uniform"));
    harness.heartbeat_ok(with("c", "uniform"));
    assert_eq!(
        harness.shard.describe_consumer_group("g").assignor_name,
        "uniform"
    );
}

#[test]
fn a_full_group_takes_no_more_members() {
    let mut harness = harness_with(GroupCoordinatorConfig {
        consumer_max_size: 1,
        ..GroupCoordinatorConfig::default()
    });
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    assert_eq!(
        error(&harness.beat(join_heartbeat("b", &["foo"]))),
        ErrorCode::GroupMaxSizeReached
    );
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
}

#[test]
fn a_regular_expression_is_resolved_and_follows_new_topics() {
    let mut harness = harness();
    let by_regex = |id: &str, regex: &str| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(regex.to_owned()),
        ..join_heartbeat(id, &[])
    };
    harness.heartbeat_ok(by_regex("a", "fo+"));

    let members = harness.settle(&["a"]);
    assert_eq!(members["a"].1.keys().collect::<Vec<_>>(), [&FOO]);

    harness.set_topics(
        2,
        &[
            ("foo", FOO, 6),
            ("bar", BAR, 3),
            ("fooo", Uuid::from_u128(3), 2),
            ("foobar", Uuid::from_u128(4), 2),
        ],
    );

    harness.advance(11_000);
    assert_eq!(
        count_partitions(&harness.settle(&["a"])["a"].1),
        8,
        "the whole name has to match"
    );

    let restarted = harness.restarted();
    assert_eq!(
        restarted.consumer_group().resolved_regexes,
        harness.consumer_group().resolved_regexes
    );

    let response = harness.beat(by_regex("b", "foo("));
    assert_eq!(error(&response), ErrorCode::InvalidRegularExpression);
    assert!(response.error_message.is_some_and(|message| {
        message.starts_with("SubscribedTopicRegex `foo(` is not a valid regular expression: ")
    }));

    harness.heartbeat_ok(leave_heartbeat("a", -1));
    assert!(harness.consumer_group().resolved_regexes.is_empty());
    assert!(
        harness
            .consumer_group()
            .common()
            .subscribed_topics()
            .is_empty()
    );
}

#[test]
fn name_and_regex_subscriptions_are_combined() {
    let mut harness = harness();
    harness.heartbeat_ok(ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("ba.".to_owned()),
        ..join_heartbeat("a", &["foo"])
    });
    assert_eq!(count_partitions(&harness.settle(&["a"])["a"].1), 9);
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let config = GroupCoordinatorConfig::default();
    let check = |request: ConsumerGroupHeartbeatRequest, version: i16| {
        validate_consumer_group_heartbeat(&config, &request, version).map_err(|error| error.error)
    };
    let join = || join_heartbeat("a", &["foo"]);
    assert_eq!(check(join(), 1), Ok(()));
    assert_eq!(
        check(
            ConsumerGroupHeartbeatRequest {
                member_id: String::new(),
                ..join()
            },
            0
        ),
        Ok(())
    );

    let invalid = [
        ConsumerGroupHeartbeatRequest {
            member_id: String::new(),
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            group_id: " ".to_owned(),
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            instance_id: Some(String::new()),
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            rack_id: Some(" ".to_owned()),
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: -1,
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            topic_partitions: None,
            ..join()
        },
        ConsumerGroupHeartbeatRequest {
            subscribed_topic_names: None,
            ..join()
        },
        leave_heartbeat("a", -2),
        leave_heartbeat("a", -3),
    ];

    for request in invalid {
        assert_eq!(
            check(request.clone(), 1),
            Err(ErrorCode::InvalidRequest),
            "{request:?}"
        );
    }

    let other = ConsumerGroupHeartbeatRequest {
        server_assignor: Some("sticky".to_owned()),
        ..join()
    };
    assert_eq!(check(other, 1), Err(ErrorCode::UnsupportedAssignor));
}

#[test]
fn commits_are_validated_by_member_and_assignment_epoch() {
    let mut harness = harness();
    let all = to_topic_partitions(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .assignment
            .expect("an assignment"),
    );
    let commit = |harness: &mut Harness, member: &str, epoch: i32, partition: i32| {
        let mut request = harness.commit_request(member, epoch, "foo", partition, 5);
        request.topics[0].topic_id = FOO;
        harness.commit(&request)
    };
    assert_eq!(commit(&mut harness, "a", 2, 0), Ok(0));
    assert_eq!(
        commit(&mut harness, "b", 2, 0),
        Err(ErrorCode::UnknownMemberId)
    );
    assert_eq!(
        commit(&mut harness, "a", 3, 0),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "", -1, 0),
        Err(ErrorCode::UnknownMemberId),
        "the group has members"
    );

    harness.advance(1_000);
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    harness.heartbeat_ok(member_heartbeat("a", 2, &all));
    let members = harness.settle(&["a", "b"]);
    let of_a = *members["a"].1[&FOO].first().expect("some");
    let of_b = *members["b"].1[&FOO].first().expect("some");
    assert_eq!(members["a"].0, 3);
    assert_eq!(
        commit(&mut harness, "a", 2, of_a),
        Ok(0),
        "it has had the partition since epoch 2"
    );
    assert_eq!(
        commit(&mut harness, "a", 2, of_b),
        Err(ErrorCode::StaleMemberEpoch)
    );
    assert_eq!(
        commit(&mut harness, "b", 2, of_b),
        Err(ErrorCode::StaleMemberEpoch),
        "it got the partition later"
    );

    harness.api_version = 8;
    assert_eq!(
        commit(&mut harness, "a", 3, of_a),
        Err(ErrorCode::UnsupportedVersion)
    );
}

#[test]
fn offset_fetch_validates_member_id_and_epoch() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));

    let fetch = |harness: &Harness, member: Option<&str>, epoch: i32| {
        let request = OffsetFetchRequestGroup {
            group_id: "g".to_owned(),
            member_id: member.map(str::to_owned),
            member_epoch: epoch,
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "foo".to_owned(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..OffsetFetchRequestGroup::default()
        };
        ErrorCode::from_code(harness.shard.fetch_offsets(&request, true).error_code)
    };
    assert_eq!(fetch(&harness, None, -1), ErrorCode::None);
    assert_eq!(fetch(&harness, Some("a"), 2), ErrorCode::None);
    assert_eq!(fetch(&harness, Some("a"), 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(fetch(&harness, Some("z"), 2), ErrorCode::UnknownMemberId);
}

#[test]
fn only_empty_groups_can_be_deleted() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    let delete = |harness: &mut Harness| {
        let (results, effects) = harness.shard.delete_groups(&["g".to_owned()]);
        harness.apply(effects);
        ErrorCode::from_code(results[0].error_code)
    };
    assert_eq!(delete(&mut harness), ErrorCode::NonEmptyGroup);
    harness.heartbeat_ok(leave_heartbeat("a", -1));
    assert_eq!(delete(&mut harness), ErrorCode::None);
    assert!(harness.shard.group("g").is_none());
    assert!(harness.restarted().shard.group("g").is_none());
    assert_eq!(delete(&mut harness), ErrorCode::GroupIdNotFound);
}

#[test]
fn list_and_describe_report_a_consumer_group() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));

    let listed = |states: &[&str], types: &[&str]| {
        let owned = |names: &[&str]| {
            names
                .iter()
                .map(|&name| name.to_owned())
                .collect::<Vec<_>>()
        };
        harness
            .shard
            .list_groups(&owned(states), &owned(types))
            .len()
    };
    assert_eq!(
        (
            listed(&["stable"], &["CONSUMER"]),
            listed(&["empty"], &[]),
            listed(&[], &["classic"])
        ),
        (1, 0, 0)
    );

    let described = harness.shard.describe_consumer_group("g");
    assert_eq!(
        (
            described.group_state.as_str(),
            described.group_epoch,
            described.assignment_epoch
        ),
        ("Stable", 2, 2)
    );

    let member = &described.members[0];
    assert_eq!(
        (
            member.member_epoch,
            member.member_type,
            member.assignment.topic_partitions[0].topic_name.as_str()
        ),
        (2, 1, "foo")
    );
    assert_eq!(harness.shard.describe_group("g", 5).group_state, "Dead");

    let described = harness.shard.describe_group("g", 6);
    assert_eq!(
        ErrorCode::from_code(described.error_code),
        ErrorCode::GroupIdNotFound
    );
    assert_eq!(
        described.error_message.as_deref(),
        Some("Group g is not a classic group.")
    );
}

#[test]
fn offsets_of_a_group_without_members_expire_and_the_group_with_them() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    let mut request = harness.commit_request("a", 2, "foo", 0, 5);
    request.topics[0].topic_id = FOO;
    assert_eq!(harness.commit(&request), Ok(0));
    // The checks for expired offsets begin when the shard is loaded.
    let mut harness = harness.restarted();
    harness.advance(8 * 24 * 3_600_000);
    assert!(
        harness.shard.group("g").is_none(),
        "its member was fenced long ago"
    );
    assert!(!harness.shard.offsets().has_any("g"));
}

/// Returns a group whose member `a` has committed an offset of `foo` a month ago.
fn group_with_old_offset() -> Harness {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    let mut request = harness.commit_request("a", 2, "foo", 0, 5);
    request.topics[0].topic_id = FOO;
    assert_eq!(harness.commit(&request), Ok(0));
    harness.now.wall_ms += 30 * 24 * 3_600_000;
    harness
}

#[test]
fn the_retention_of_old_offsets_begins_when_the_last_member_leaves() {
    let mut harness = group_with_old_offset();
    harness.heartbeat_ok(leave_heartbeat("a", -1));
    harness.assert_offsets_last_a_week();

    // The member's session expires.
    group_with_old_offset().assert_offsets_last_a_week();
}

#[test]
fn old_offsets_stay_while_a_new_members_regex_is_resolved() {
    let mut harness = group_with_old_offset();
    harness.heartbeat_ok(leave_heartbeat("a", -1));
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("fo+".to_owned()),
        ..join_heartbeat("b", &[])
    };
    let (_, effects) =
        harness
            .shard
            .consumer_group_heartbeat(harness.now, &harness.client(), request);
    harness.apply(effects);

    assert!(harness.shard.expire_offsets(harness.now).records.is_empty());
}

#[test]
fn group_state_survives_coordinator_restart() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.advance(1_000);
    harness.heartbeat_ok(join_heartbeat("b", &["foo"]));
    let mut restarted = harness.restarted();
    let members = restarted.settle(&["a", "b"]);
    assert_eq!(
        (
            count_partitions(&members["a"].1),
            count_partitions(&members["b"].1)
        ),
        (3, 3)
    );
    assert_eq!(
        restarted.consumer_group().common().group_epoch(),
        3,
        "the metadata hash is the same"
    );

    restarted.advance(45_000);
    assert!(
        restarted.consumer_group().is_empty(),
        "loaded members have sessions"
    );
}

#[test]
fn new_group_has_an_assignment_at_the_initial_epoch() {
    let mut harness = harness();
    let expression = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("f.*".to_owned()),
        ..join_heartbeat("a", &[])
    };
    let (response, effects) =
        harness
            .shard
            .consumer_group_heartbeat(harness.now, &harness.client(), expression);
    assert_eq!((response.error_code, response.member_epoch), (0, 1));

    // No target assignment is computed until the regex is resolved.
    let is_target = |record: &&GroupRecord| {
        matches!(
            record,
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(..)
                | GroupRecord::ConsumerGroupTargetAssignmentMember(..)
        )
    };
    assert_eq!(effects.records.iter().filter(is_target).count(), 0);

    harness.apply(effects);
    assert_eq!(
        (
            harness.consumer_group().common.group_epoch(),
            harness.consumer_group().common.assignment_epoch()
        ),
        (1, 1)
    );

    harness.resolve_all_regexes();
    let members = harness.settle(&["a"]);
    assert_eq!((members["a"].0, count_partitions(&members["a"].1)), (2, 6));
}

#[test]
fn assignor_change_triggers_a_new_assignment() {
    let mut harness = harness();
    let all = to_topic_partitions(
        harness
            .heartbeat_ok(join_heartbeat("a", &["foo"]))
            .assignment
            .expect("an assignment"),
    );
    harness.advance(1_000);
    let wanting = |name: &str| ConsumerGroupHeartbeatRequest {
        server_assignor: Some(name.to_owned()),
        ..member_heartbeat("a", 2, &all)
    };
    assert_eq!(
        harness.heartbeat_ok(wanting("uniform")).member_epoch,
        2,
        "it is the default"
    );
    assert_eq!(harness.heartbeat_ok(wanting("range")).member_epoch, 3);
}

#[test]
fn first_member_of_an_empty_group_skips_the_assignment_interval() {
    let mut harness = harness();
    harness.heartbeat_ok(join_heartbeat("a", &["foo"]));
    harness.heartbeat_ok(leave_heartbeat("a", -1));
    assert_eq!(
        count_partitions(&to_topic_partitions(
            harness
                .heartbeat_ok(join_heartbeat("b", &["foo"]))
                .assignment
                .expect("an assignment")
        )),
        6
    );
}

#[test]
fn a_member_that_takes_another_instance_id_frees_its_old_one() {
    let mut harness = harness();
    for (member, instance) in [("a", "old"), ("a", "new"), ("b", "old")] {
        harness.heartbeat_ok(ConsumerGroupHeartbeatRequest {
            instance_id: Some(instance.to_owned()),
            ..join_heartbeat(member, &["foo"])
        });
    }
}
