//! Tests of commits, fetches, deletions and expiry of offsets.

use ottla_log::storage::config::LogConfig;

use super::*;
use crate::group::expiry::TopicRetention;

#[test]
fn members_commit_and_fetch() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    let request = harness.commit_request(&ids[0], 1, "t", 0, 42);
    assert_eq!(harness.commit(&request), Ok(0));
    assert_eq!(harness.fetch("t", 0), 42);
    assert_eq!(harness.fetch("t", 1), -1);
    assert_eq!(harness.restarted().fetch("t", 0), 42);
}

#[test]
fn a_commit_renews_the_session() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    for _ in 0..4 {
        harness.advance(6_000);
        let request = harness.commit_request(&ids[0], 1, "t", 0, 1);
        assert_eq!(harness.commit(&request), Ok(0));
    }
    assert_eq!(harness.state(), ClassicGroupState::Stable);
}

#[test]
fn commit_error_precedence_matches_kafka() {
    let mut harness = Harness::new();
    let request = harness.commit_request("x", 3, "t", 0, 1);
    assert_eq!(harness.commit(&request), Err(ErrorCode::GroupIdNotFound));
    harness.api_version = 8;
    assert_eq!(harness.commit(&request), Err(ErrorCode::IllegalGeneration));

    harness.api_version = 9;
    let ids = harness.stable_group(2);
    assert_eq!(harness.commit(&request), Err(ErrorCode::UnknownMemberId));
    let request = harness.commit_request(&ids[0], 3, "t", 0, 1);
    assert_eq!(harness.commit(&request), Err(ErrorCode::IllegalGeneration));

    let request = harness.commit_request("", -1, "t", 0, 1);
    assert_eq!(
        harness.commit(&request),
        Err(ErrorCode::UnknownMemberId),
        "an outsider, while there are members"
    );

    // Members may still commit offsets during a rebalance.
    let join = harness.send_join(harness.join_request(&ids[0]));
    let request = harness.commit_request(&ids[1], 1, "t", 0, 1);
    assert_eq!(harness.commit(&request), Ok(0));

    let other = harness.send_join(harness.join_request(&ids[1]));
    harness.joined(join);
    harness.joined(other);
    let request = harness.commit_request(&ids[1], 2, "t", 0, 1);
    assert_eq!(
        harness.commit(&request),
        Err(ErrorCode::RebalanceInProgress)
    );
}

#[test]
fn a_simple_consumers_commit_makes_a_group_without_protocol() {
    let mut harness = Harness::new();
    let request = harness.commit_request("", -1, "t", 0, 5);
    assert_eq!(harness.commit(&request), Ok(0));
    assert_eq!(harness.fetch("t", 0), 5);
    assert_eq!(harness.state(), ClassicGroupState::Empty);
    assert_eq!(harness.shard.list_groups(&[], &[])[0].protocol_type, "");
    assert_eq!(
        harness.log.len(),
        1,
        "such a group has no record of its own"
    );
    assert_eq!(harness.restarted().fetch("t", 0), 5);
}

#[test]
fn an_empty_group_takes_commits_from_anybody() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    harness.leave(&[(&ids[0], None)]);
    let request = harness.commit_request("", -1, "t", 0, 5);
    assert_eq!(harness.commit(&request), Ok(0));
    let request = harness.commit_request(&ids[0], 1, "t", 0, 5);
    assert_eq!(harness.commit(&request), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn metadata_that_is_too_long_is_refused_for_its_partition_only() {
    let mut harness = Harness::new();
    let mut request = harness.commit_request("", -1, "t", 0, 5);
    // Java counts UTF-16 units. Each of these characters is one unit, and 2 bytes in UTF-8.
    request.topics[0].partitions[0].committed_metadata = Some("é".repeat(4096));
    let mut second = request.topics[0].partitions[0].clone();
    second.partition_index = 1;
    second.committed_metadata = Some("x".repeat(4097));
    request.topics[0].partitions.push(second);
    let (response, effects) = harness
        .shard
        .commit_offsets(harness.now, &harness.client(), &request)
        .expect("accepted");
    harness.apply(effects);
    let codes: Vec<i16> = response.topics[0]
        .partitions
        .iter()
        .map(|partition| partition.error_code)
        .collect();
    assert_eq!(codes, [0, ErrorCode::OffsetMetadataTooLarge.code()]);
    assert_eq!((harness.fetch("t", 0), harness.fetch("t", 1)), (5, -1));
}

#[test]
fn recreated_topic_has_no_offsets() {
    let mut harness = Harness::new();
    let request = harness.commit_request("", -1, "t", 0, 5);
    harness.commit(&request).expect("accepted");
    assert_eq!(harness.fetch_by_id("t", Uuid::from_u128(78), 0), -1);
    assert_eq!(harness.fetch_by_id("t", Uuid::ZERO, 0), 5);
    let effects = harness
        .shard
        .on_topics_deleted(&[("t".to_owned(), Uuid::from_u128(78))]);
    assert!(effects.records.is_empty());
    let effects = harness
        .shard
        .on_topics_deleted(&[("t".to_owned(), TOPIC_ID)]);
    harness.apply(effects);
    assert_eq!(harness.fetch_by_id("t", Uuid::ZERO, 0), -1);
}

#[test]
fn all_offsets_of_a_group_are_fetched_without_naming_topics() {
    let mut harness = Harness::new();
    for (topic, partition) in [("b", 1), ("a", 0), ("b", 0)] {
        let request = harness.commit_request("", -1, topic, partition, 5);
        harness.commit(&request).expect("accepted");
    }

    let all = OffsetFetchRequestGroup {
        group_id: "g".to_owned(),
        topics: None,
        ..OffsetFetchRequestGroup::default()
    };
    let response = harness.shard.fetch_offsets(&all, false);
    let found: Vec<(&str, usize)> = response
        .topics
        .iter()
        .map(|topic| (topic.name.as_str(), topic.partitions.len()))
        .collect();
    assert_eq!(found, [("a", 1), ("b", 2)]);

    let none = OffsetFetchRequestGroup {
        group_id: "other".to_owned(),
        ..all
    };
    assert!(harness.shard.fetch_offsets(&none, false).topics.is_empty());
}

#[test]
fn offsets_of_an_open_transaction_are_unstable_until_it_ends() {
    let commit = |offset| {
        let offset = OffsetAndMetadata {
            record_offset: -1,
            committed_offset: offset,
            leader_epoch: -1,
            metadata: String::new(),
            commit_timestamp_ms: 1,
            expire_timestamp_ms: None,
            topic_id: TOPIC_ID,
        };
        super::super::records::offset_commit_record("g", "t", 0, &offset)
    };

    let request = OffsetFetchRequestGroup {
        group_id: "g".to_owned(),
        topics: None,
        ..OffsetFetchRequestGroup::default()
    };
    let fetched = |harness: &Harness, stable: bool| {
        let partition =
            harness.shard.fetch_offsets(&request, stable).topics[0].partitions[0].clone();
        (partition.error_code, partition.committed_offset)
    };
    let mut harness = Harness::new();
    harness.shard.replay_record(0, None, commit(1));
    harness.shard.replay_record(1, Some(7), commit(2));
    assert_eq!(fetched(&harness, false), (0, 1));
    assert_eq!(
        fetched(&harness, true),
        (ErrorCode::UnstableOffsetCommit.code(), -1)
    );

    harness.shard.replay_end_transaction(7, true);
    assert_eq!(fetched(&harness, true), (0, 2));

    // An aborted commit, and one that is followed by a later record.
    harness.shard.replay_record(2, Some(7), commit(3));
    harness.shard.replay_end_transaction(7, false);
    assert_eq!(fetched(&harness, true), (0, 2));

    harness.shard.replay_record(3, Some(8), commit(4));
    harness.shard.replay_record(4, None, commit(5));
    harness.shard.replay_end_transaction(8, true);
    assert_eq!(fetched(&harness, true), (0, 5), "the later record wins");

    // A tombstone also removes pending commits.
    harness.shard.replay_record(5, Some(9), commit(6));
    harness.shard.replay_record(
        6,
        None,
        super::super::records::offset_commit_tombstone("g", "t", 0),
    );
    harness.shard.replay_end_transaction(9, true);
    assert!(!harness.shard.offsets().has_any("g"));
    assert_eq!(*harness.shard.offsets(), Offsets::default());
}

#[test]
fn offsets_of_subscribed_topics_are_not_deleted() {
    let mut harness = Harness::new();
    assert_eq!(harness.delete_offset("t"), Err(ErrorCode::GroupIdNotFound));
    let request = harness.commit_request("", -1, "t", 0, 5);
    harness.commit(&request).expect("accepted");
    let request = harness.commit_request("", -1, "u", 0, 5);
    harness.commit(&request).expect("accepted");
    let ids = harness.stable_group(1);
    assert_eq!(
        harness.delete_offset("t"),
        Ok(ErrorCode::GroupSubscribedToTopic.code())
    );
    assert_eq!(harness.delete_offset("u"), Ok(0));
    assert_eq!((harness.fetch("t", 0), harness.fetch("u", 0)), (5, -1));
    harness.leave(&[(&ids[0], None)]);
    assert_eq!(harness.delete_offset("t"), Ok(0));
    assert_eq!(harness.fetch("t", 0), -1);
    assert_eq!(harness.delete_offset("never"), Ok(0));
}

#[test]
fn offsets_of_a_live_group_of_another_kind_are_not_deleted() {
    let mut harness = Harness::new();
    harness.api_version = 3;
    let waiter = harness.send_join(JoinGroupRequest {
        protocol_type: "connect".to_owned(),
        ..harness.join_request("")
    });
    harness.advance(3_000);
    harness.joined(waiter);
    assert_eq!(harness.delete_offset("t"), Err(ErrorCode::NonEmptyGroup));
}

const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1000;

#[test]
fn offsets_of_a_simple_group_expire_a_week_after_their_commit() {
    let mut harness = Harness::new().restarted();
    let request = harness.commit_request("", -1, "t", 0, 5);
    harness.commit(&request).expect("accepted");
    harness.advance(WEEK_MS / 2);
    let request = harness.commit_request("", -1, "u", 0, 5);
    harness.commit(&request).expect("accepted");
    harness.advance(WEEK_MS / 2 + 600_000);
    assert_eq!((harness.fetch("t", 0), harness.fetch("u", 0)), (-1, 5));
    harness.advance(WEEK_MS / 2 + 600_000);
    assert!(
        harness.shard.group("g").is_none(),
        "a group without offsets or members goes"
    );
    assert!(harness.restarted().shard.group("g").is_none());
}

#[test]
fn offsets_stay_for_a_week_and_their_topics_retention_up_to_a_year() {
    const DAY_MS: i64 = 86_400_000;

    for (retention_ms, deletes, days) in [
        (0, true, 7),
        (7 * DAY_MS, true, 14),
        (30 * DAY_MS, true, 37),
        (i64::MAX, true, 365),
        (1000 * DAY_MS, true, 365),
        (-1, true, 365),
        (1, false, 365),
    ] {
        let mut config = LogConfig {
            retention_ms,
            ..LogConfig::default()
        };
        config.cleanup_policy.delete = deletes;
        let config = Arc::new(config);

        let mut harness = Harness::new();
        TopicRetention(Arc::new(move |_, _| Arc::clone(&config))).apply_to(&mut harness.shard);
        let request = harness.commit_request("", -1, "t", 0, 5);
        harness.commit(&request).expect("accepted");

        for (elapsed_ms, expires) in [(days * DAY_MS - 1, false), (days * DAY_MS, true)] {
            let mut now = harness.now;
            now.wall_ms += elapsed_ms;
            let tombstones = harness.shard.expire_offsets(now).records;
            assert_eq!(!tombstones.is_empty(), expires, "{retention_ms} {deletes}");
        }
    }
}

#[test]
fn offsets_of_an_empty_group_expire_a_week_after_the_last_member_left() {
    let mut harness = Harness::new().restarted();
    let ids = harness.stable_group(1);
    let request = harness.commit_request(&ids[0], 1, "t", 0, 5);
    harness.commit(&request).expect("accepted");
    for _ in 0..(WEEK_MS / 9_000 + 100) {
        harness.advance(9_000);
        harness.heartbeat(&ids[0], 1).expect("alive");
    }
    assert_eq!(harness.fetch("t", 0), 5, "the topic is being read");
    harness.leave(&[(&ids[0], None)]);
    harness.advance(WEEK_MS - 1_000);
    assert_eq!(harness.fetch("t", 0), 5);
    harness.advance(600_000 + 1_000);
    assert!(harness.shard.group("g").is_none());
}

#[test]
fn topics_a_stable_group_no_longer_reads_expire() {
    let mut harness = Harness::new().restarted();
    let request = harness.commit_request("", -1, "old", 0, 5);
    harness.commit(&request).expect("accepted");
    let ids = harness.stable_group(1);
    for _ in 0..(WEEK_MS / 9_000 + 100) {
        harness.advance(9_000);
        harness.heartbeat(&ids[0], 1).expect("alive");
    }
    assert_eq!(harness.fetch("old", 0), -1);
}

#[test]
fn per_commit_retention_time_is_honored() {
    let mut harness = Harness::new().restarted();
    let mut request = harness.commit_request("", -1, "t", 0, 5);
    request.retention_time_ms = 1_000;
    harness.commit(&request).expect("accepted");
    assert_eq!(
        &harness.log[0].1.as_ref().expect("a value")[..2],
        b"\x00\x01",
        "only version 1 has a time of expiry"
    );
    harness.advance(600_000);
    assert_eq!(harness.fetch("t", 0), -1);
}
