//! Tests of joining, rebalancing, syncing, heartbeats and leaving, request by request.

use super::*;

#[test]
fn a_new_member_is_given_an_id_first() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    assert!(id.starts_with("client-"), "{id}");
    assert_eq!(id.len(), "client-".len() + 36);
    assert_eq!(harness.state(), ClassicGroupState::Empty);
    assert_eq!(harness.group().members().count(), 0);
}

#[test]
fn join_before_v4_skips_member_id_required() {
    let mut harness = Harness::new();
    harness.api_version = 3;
    let waiter = harness.send_join(harness.join_request(""));
    assert!(harness.is_parked(waiter));
    harness.advance(3_000);
    let response = harness.joined(waiter);
    assert_eq!((response.error_code, response.generation_id), (0, 1));
    assert_eq!(response.leader, response.member_id);
}

#[test]
fn an_unknown_member_of_an_unknown_group_is_rejected() {
    let mut harness = Harness::new();
    let waiter = harness.send_join(harness.join_request("nobody"));
    let response = harness.joined(waiter);
    assert_eq!(response.error_code, ErrorCode::UnknownMemberId.code());
    assert_eq!(response.member_id, "nobody");
    assert!(harness.shard.group("g").is_none());
}

#[test]
fn an_unknown_member_is_rejected() {
    let mut harness = Harness::new();
    harness.stable_group(1);
    let waiter = harness.send_join(harness.join_request("nobody"));
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::UnknownMemberId.code()
    );
}

#[test]
fn new_group_is_persisted_first() {
    let mut harness = Harness::new();
    harness.member_id();
    assert_eq!(harness.log.len(), 1);
    assert_eq!(harness.log[0].0, &b"\x00\x02\x00\x01g"[..]);
    let restarted = harness.restarted();
    assert_eq!(restarted.state(), ClassicGroupState::Empty);
}

#[test]
fn group_is_removed_if_its_first_write_fails() {
    let mut harness = Harness::new();
    harness.api_version = 3;
    harness.held = Some(Vec::new());
    let waiter = harness.send_join(harness.join_request(""));
    harness.release(Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::NotCoordinator.code()
    );
    assert!(harness.shard.group("g").is_none());
    // No timer remains, since this test never starts the offset expiration timer.
    assert_eq!(harness.shard.next_deadline(), None);
}

#[test]
fn session_timeouts_outside_the_limits_are_rejected() {
    let harness = Harness::new();
    let config = harness.shard.config();
    let request = harness.join_request("");
    assert_eq!(validate_join_group(config, &request), Ok(()));

    let with = |ms| JoinGroupRequest {
        session_timeout_ms: ms,
        ..request.clone()
    };
    assert_eq!(
        validate_join_group(config, &with(5_999)),
        Err(ErrorCode::InvalidSessionTimeout)
    );
    assert_eq!(
        validate_join_group(config, &with(1_800_001)),
        Err(ErrorCode::InvalidSessionTimeout)
    );

    let nameless = JoinGroupRequest {
        group_id: String::new(),
        session_timeout_ms: 1,
        ..request
    };
    assert_eq!(
        validate_join_group(config, &nameless),
        Err(ErrorCode::InvalidGroupId)
    );
}

#[test]
fn a_member_without_protocols_cannot_start_a_group() {
    let mut harness = Harness::new();
    let waiter = harness.send_join(with_protocols(harness.join_request(""), &[]));
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
    let nameless = JoinGroupRequest {
        protocol_type: String::new(),
        ..harness.join_request("")
    };
    let waiter = harness.send_join(nameless);
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::InconsistentGroupProtocol.code()
    );
}

#[test]
fn a_member_with_another_protocol_type_or_nothing_in_common_is_rejected() {
    let mut harness = Harness::new();
    harness.stable_group(1);
    let connect = JoinGroupRequest {
        protocol_type: "connect".to_owned(),
        ..harness.join_request("")
    };
    for request in [
        connect,
        with_protocols(harness.join_request(""), &["sticky"]),
    ] {
        let waiter = harness.send_join(request);
        assert_eq!(
            harness.joined(waiter).error_code,
            ErrorCode::InconsistentGroupProtocol.code()
        );
    }
    assert_eq!(harness.state(), ClassicGroupState::Stable);
}

#[test]
fn only_the_leader_learns_who_the_members_are() {
    let mut harness = Harness::new();
    let ids = [harness.member_id(), harness.member_id()];
    let waiters = [
        harness.send_join(harness.join_request(&ids[0])),
        harness.send_join(harness.join_request(&ids[1])),
    ];
    harness.advance(10_000);
    let leader = harness.joined(waiters[0]);
    let follower = harness.joined(waiters[1]);
    assert_eq!(leader.leader, ids[0]);
    assert_eq!(leader.members.len(), 2);
    assert_eq!(leader.members[0].metadata, subscription(&["t"]));
    assert!(follower.members.is_empty());
    assert_eq!(follower.leader, ids[0]);
    assert_eq!(follower.protocol_name.as_deref(), Some("range"));
    assert_eq!(follower.protocol_type.as_deref(), Some("consumer"));
}

#[test]
fn the_protocol_most_members_prefer_is_chosen() {
    let mut harness = Harness::new();
    harness.api_version = 3;
    let waiters: Vec<WaiterId> = [
        &["range", "sticky"][..],
        &["sticky", "range"],
        &["sticky", "x", "range"],
    ]
    .into_iter()
    .map(|names| harness.send_join(with_protocols(harness.join_request(""), names)))
    .collect();
    harness.advance(20_000);
    for waiter in waiters {
        assert_eq!(
            harness.joined(waiter).protocol_name.as_deref(),
            Some("sticky")
        );
    }
}

#[test]
fn pending_member_expires_if_it_never_joins() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    harness.advance(10_000);
    let waiter = harness.send_join(harness.join_request(&id));
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::UnknownMemberId.code()
    );
}

#[test]
fn a_rebalance_waits_for_pending_members() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    let pending = harness.member_id();
    let rejoin = harness.send_join(harness.join_request(&ids[0]));
    assert!(
        harness.is_parked(rejoin),
        "the pending member may still come"
    );
    let joins = harness.send_join(harness.join_request(&pending));
    assert_eq!(harness.joined(rejoin).generation_id, 2);
    assert_eq!(harness.joined(joins).generation_id, 2);
}

#[test]
fn the_first_rebalance_waits_for_the_initial_delay() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    let waiter = harness.send_join(harness.join_request(&id));
    harness.advance(2_999);
    assert!(harness.is_parked(waiter));
    harness.advance(1);
    assert_eq!(harness.joined(waiter).generation_id, 1);
}

#[test]
fn each_newcomer_extends_the_initial_delay() {
    let mut harness = Harness::new();
    let ids = [harness.member_id(), harness.member_id()];
    let first = harness.send_join(harness.join_request(&ids[0]));
    harness.advance(2_000);
    let second = harness.send_join(harness.join_request(&ids[1]));
    harness.advance(3_999);
    assert!(harness.is_parked(first) && harness.is_parked(second));
    harness.advance(1);
    assert_eq!(harness.joined(first).generation_id, 1);
    assert_eq!(harness.joined(second).generation_id, 1);
}

#[test]
fn the_initial_delay_never_exceeds_the_rebalance_timeout() {
    let mut harness = Harness::with_config(GroupCoordinatorConfig {
        initial_rebalance_delay_ms: 3_000,
        ..GroupCoordinatorConfig::default()
    });
    harness.api_version = 3;

    let short = |harness: &Harness| JoinGroupRequest {
        rebalance_timeout_ms: 7_000,
        ..harness.join_request("")
    };
    let mut waiters = Vec::new();

    for _ in 0..20 {
        waiters.push(harness.send_join(short(&harness)));
        harness.advance(500);
        if !harness.is_parked(waiters[0]) {
            break;
        }
    }

    assert!(
        !harness.is_parked(waiters[0]),
        "newcomers kept the first member waiting for {} ms",
        harness.now.monotonic_ms
    );
    assert!(harness.now.monotonic_ms <= 7_500);
}

#[test]
fn without_a_delay_the_first_member_is_alone_in_its_generation() {
    let mut harness = Harness::with_config(GroupCoordinatorConfig {
        initial_rebalance_delay_ms: 0,
        ..GroupCoordinatorConfig::default()
    });
    let id = harness.member_id();
    let waiter = harness.send_join(harness.join_request(&id));
    harness.advance(0);
    assert_eq!(harness.joined(waiter).generation_id, 1);
}

#[test]
fn a_second_member_makes_the_group_rebalance() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    let second = harness.member_id();
    let waiter = harness.send_join(harness.join_request(&second));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    assert_eq!(
        harness.heartbeat(&ids[0], 1),
        Err(ErrorCode::RebalanceInProgress)
    );
    let first = harness.send_join(harness.join_request(&ids[0]));
    let responses = [harness.joined(first), harness.joined(waiter)];
    assert_eq!(responses[0].generation_id, 2);
    let after = harness.sync_all(&responses);
    assert_eq!(after.len(), 2);
    assert_eq!(after[0], ids[0], "the leader stays the leader");
}

#[test]
fn member_that_does_not_rejoin_in_time_is_removed() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let waiter = harness.send_join(harness.join_request(&ids[0]));
    for _ in 0..29 {
        // The member is alive but does not rejoin.
        harness.advance(1_000);
        assert_eq!(
            harness.heartbeat(&ids[1], 1),
            Err(ErrorCode::RebalanceInProgress)
        );
    }
    assert!(harness.is_parked(waiter));
    harness.advance(1_000);
    assert_eq!(harness.joined(waiter).generation_id, 2);
    assert_eq!(
        harness.heartbeat(&ids[1], 2),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn a_leader_that_does_not_rejoin_is_replaced() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    // The follower changes its protocols, so it must rejoin.
    let waiter = harness.send_join(with_protocols(
        harness.join_request(&ids[1]),
        &["range", "sticky"],
    ));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    harness.advance(30_000);
    let response = harness.joined(waiter);
    assert_eq!(response.leader, ids[1]);
    assert_eq!(response.members.len(), 1);
}

#[test]
fn a_leader_that_rejoins_makes_the_group_rebalance() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let waiter = harness.send_join(harness.join_request(&ids[0]));
    assert!(harness.is_parked(waiter));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn a_follower_that_rejoins_unchanged_is_told_the_generation_it_is_in() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let waiter = harness.send_join(harness.join_request(&ids[1]));
    let response = harness.joined(waiter);
    assert_eq!(
        (response.generation_id, response.leader.as_str()),
        (1, ids[0].as_str())
    );
    assert!(response.members.is_empty());
    assert_eq!(harness.state(), ClassicGroupState::Stable);
}

#[test]
fn a_member_that_missed_its_join_response_gets_it_again() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    let first = harness.send_join(harness.join_request(&id));
    harness.advance(3_000);
    harness.joined(first);
    assert_eq!(harness.state(), ClassicGroupState::CompletingRebalance);
    let again = harness.send_join(harness.join_request(&id));
    let response = harness.joined(again);
    assert_eq!((response.generation_id, response.members.len()), (1, 1));
    // Changed protocol metadata triggers a rebalance.
    let changed = harness.send_join(with_protocols(
        harness.join_request(&id),
        &["sticky", "range"],
    ));
    assert_eq!(harness.joined(changed).generation_id, 2);
}

#[test]
fn a_join_that_is_repeated_while_it_waits_replaces_the_first() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let first = harness.send_join(harness.join_request(&ids[0]));
    let second = harness.send_join(harness.join_request(&ids[0]));
    assert_eq!(
        harness.joined(first).error_code,
        ErrorCode::RebalanceInProgress.code()
    );
    assert!(harness.is_parked(second));
    let other = harness.send_join(harness.join_request(&ids[1]));
    assert_eq!(harness.joined(second).generation_id, 2);
    assert_eq!(harness.joined(other).generation_id, 2);
}

#[test]
fn a_new_member_whose_client_is_gone_does_not_stay_for_ever() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    let second = harness.member_id();
    let waiter = harness.send_join(JoinGroupRequest {
        rebalance_timeout_ms: 600_000,
        ..harness.join_request(&second)
    });
    for _ in 0..299 {
        harness.advance(1_000);
        assert_eq!(
            harness.heartbeat(&ids[0], 1),
            Err(ErrorCode::RebalanceInProgress)
        );
    }
    assert!(harness.is_parked(waiter));
    harness.advance(1_000);
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::UnknownMemberId.code()
    );
    assert!(!harness.group().has_member(&second));
}

#[test]
fn the_group_size_is_limited() {
    let mut harness = Harness::with_config(GroupCoordinatorConfig {
        max_size: 2,
        ..GroupCoordinatorConfig::default()
    });
    let ids = harness.stable_group(2);
    let waiter = harness.send_join(harness.join_request(""));
    let response = harness.joined(waiter);
    assert_eq!(
        (response.error_code, response.member_id.as_str()),
        (ErrorCode::GroupMaxSizeReached.code(), "")
    );
    // Members may rejoin.
    let waiter = harness.send_join(harness.join_request(&ids[0]));
    assert!(harness.is_parked(waiter));
    let waiter = harness.send_join(harness.join_request(&ids[1]));
    assert_eq!(harness.joined(waiter).error_code, 0);
}

#[test]
fn a_loaded_group_over_its_limit_rebalances_down_to_it() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(3);
    let config = GroupCoordinatorConfig {
        max_size: 2,
        ..GroupCoordinatorConfig::default()
    };
    harness.shard = GroupShard::new(config, Arc::default(), Random::new(9));

    let mut harness = harness.restarted();
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    let waiters: Vec<WaiterId> = ids
        .iter()
        .map(|id| harness.send_join(harness.join_request(id)))
        .collect();
    assert_eq!(
        harness.joined(waiters[2]).error_code,
        ErrorCode::GroupMaxSizeReached.code()
    );

    // As in Kafka, a rejection does not end the join phase, so the others await its timeout.
    harness.advance(30_000);
    assert_eq!(harness.joined(waiters[0]).error_code, 0);
    assert_eq!(harness.group().members().count(), 2);
}

#[test]
fn members_wait_for_the_leaders_assignment() {
    let mut harness = Harness::new();
    let ids = [harness.member_id(), harness.member_id()];
    let joins = [
        harness.send_join(harness.join_request(&ids[0])),
        harness.send_join(harness.join_request(&ids[1])),
    ];
    harness.advance(10_000);

    let _ = joins.map(|waiter| harness.joined(waiter));
    let follower = harness.send_sync(&ids[1], 1, &[]);
    assert!(harness.is_parked(follower));
    assert_eq!(
        harness.heartbeat(&ids[1], 1),
        Ok(()),
        "a member may heartbeat while it waits"
    );

    let leader = harness.send_sync(&ids[0], 1, &[(&ids[1], "all")]);
    assert_eq!(harness.synced(follower).assignment, "all".as_bytes());
    let response = harness.synced(leader);
    assert_eq!(
        response.assignment,
        Bytes::new(),
        "who is not in the assignment gets an empty one"
    );
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
}

#[test]
fn an_assignment_is_given_out_only_when_it_is_stored() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    let join = harness.send_join(harness.join_request(&id));
    harness.advance(3_000);
    harness.joined(join);
    harness.held = Some(Vec::new());
    let sync = harness.send_sync(&id, 1, &[(&id, "a")]);
    assert!(harness.is_parked(sync));
    assert_eq!(harness.state(), ClassicGroupState::CompletingRebalance);
    harness.release(Ok(()));
    assert_eq!(harness.synced(sync).assignment, "a".as_bytes());
    assert_eq!(harness.state(), ClassicGroupState::Stable);
}

#[test]
fn an_assignment_that_cannot_be_stored_means_a_new_rebalance() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    let join = harness.send_join(harness.join_request(&id));
    harness.advance(3_000);
    harness.joined(join);
    harness.held = Some(Vec::new());
    let sync = harness.send_sync(&id, 1, &[(&id, "a")]);
    harness.release(Err(ErrorCode::NotEnoughReplicas));
    let response = harness.synced(sync);
    assert_eq!(
        response.error_code,
        ErrorCode::CoordinatorNotAvailable.code()
    );
    assert_eq!(response.protocol_name, None);
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn an_assignment_of_an_earlier_generation_is_not_given_out() {
    let mut harness = Harness::new();
    let id = harness.member_id();
    let join = harness.send_join(harness.join_request(&id));
    harness.advance(3_000);
    harness.joined(join);
    harness.held = Some(Vec::new());
    let sync = harness.send_sync(&id, 1, &[(&id, "a")]);
    let rejoin = harness.send_join(with_protocols(
        harness.join_request(&id),
        &["sticky", "range"],
    ));
    assert_eq!(
        harness.synced(sync).error_code,
        ErrorCode::RebalanceInProgress.code()
    );
    assert_eq!(harness.joined(rejoin).generation_id, 2);
    harness.release(Ok(()));
    assert_eq!(harness.state(), ClassicGroupState::CompletingRebalance);
    assert_eq!(
        harness.group().member(&id).expect("a member").assignment,
        Bytes::new()
    );
}

#[test]
fn sync_error_precedence_matches_kafka() {
    let mut harness = Harness::new();
    let waiter = harness.send_sync("x", 1, &[]);
    assert_eq!(
        harness.synced(waiter).error_code,
        ErrorCode::UnknownMemberId.code(),
        "no such group"
    );

    let ids = harness.stable_group(1);
    let sync =
        |member: &str, generation, protocol_type: &str, protocol_name: &str| SyncGroupRequest {
            group_id: "g".to_owned(),
            member_id: member.to_owned(),
            generation_id: generation,
            protocol_type: Some(protocol_type.to_owned()),
            protocol_name: Some(protocol_name.to_owned()),
            ..SyncGroupRequest::default()
        };

    for (request, error) in [
        (sync("x", 7, "y", "z"), ErrorCode::UnknownMemberId),
        (sync(&ids[0], 7, "y", "z"), ErrorCode::IllegalGeneration),
        (
            sync(&ids[0], 1, "y", "range"),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (
            sync(&ids[0], 1, "consumer", "z"),
            ErrorCode::InconsistentGroupProtocol,
        ),
        (sync(&ids[0], 1, "consumer", "range"), ErrorCode::None),
    ] {
        let waiter = harness.send_sync_request(request);
        assert_eq!(harness.synced(waiter).error_code, error.code());
    }
}

#[test]
fn a_member_of_a_stable_group_may_fetch_its_assignment_again() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let waiter = harness.send_sync(&ids[1], 1, &[]);
    assert_eq!(
        harness.synced(waiter).assignment,
        format!("of {}", ids[1]).as_bytes()
    );
}

#[test]
fn members_that_do_not_sync_in_time_are_removed() {
    let mut harness = Harness::new();
    let ids = [harness.member_id(), harness.member_id()];
    let joins = [
        harness.send_join(harness.join_request(&ids[0])),
        harness.send_join(harness.join_request(&ids[1])),
    ];
    harness.advance(6_000);
    let _ = joins.map(|waiter| harness.joined(waiter));
    let leader = harness.send_sync(&ids[0], 1, &[(&ids[0], "a"), (&ids[1], "b")]);
    assert_eq!(harness.synced(leader).error_code, 0);
    for _ in 0..29 {
        harness.advance(1_000);
        assert_eq!(harness.heartbeat(&ids[0], 1), Ok(()));
        assert_eq!(harness.heartbeat(&ids[1], 1), Ok(()));
    }
    harness.advance(1_000);
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    assert!(!harness.group().has_member(&ids[1]));
}

#[test]
fn a_silent_member_is_removed_after_its_session() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    harness.advance(5_000);
    assert_eq!(harness.heartbeat(&ids[0], 1), Ok(()));
    harness.advance(5_000);
    assert!(!harness.group().has_member(&ids[1]));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    assert_eq!(
        harness.heartbeat(&ids[1], 1),
        Err(ErrorCode::UnknownMemberId)
    );
    assert_eq!(
        harness.heartbeat(&ids[0], 1),
        Err(ErrorCode::RebalanceInProgress)
    );
}

#[test]
fn the_last_member_to_fail_leaves_the_group_empty() {
    let mut harness = Harness::new();
    harness.stable_group(1);
    harness.advance(10_000);
    assert_eq!(harness.state(), ClassicGroupState::Empty);
    assert_eq!(harness.generation(), 2);
    assert_eq!(harness.group().protocol_name(), None);
    assert_eq!(harness.group().protocol_type(), Some("consumer"));
    assert_eq!(harness.group().leader_id(), None);
}

#[test]
fn heartbeat_error_precedence_matches_kafka() {
    let mut harness = Harness::new();
    assert_eq!(harness.heartbeat("x", 1), Err(ErrorCode::UnknownMemberId));
    let ids = harness.stable_group(1);
    assert_eq!(harness.heartbeat("x", 9), Err(ErrorCode::UnknownMemberId));
    assert_eq!(
        harness.heartbeat(&ids[0], 9),
        Err(ErrorCode::IllegalGeneration)
    );
    assert_eq!(harness.heartbeat(&ids[0], 1), Ok(()));
}

#[test]
fn a_member_that_leaves_makes_the_others_rebalance() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    assert_eq!(harness.leave(&[(&ids[0], None)]), [0]);
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    assert_eq!(harness.group().leader_id(), Some(ids[1].as_str()));
    let waiter = harness.send_join(harness.join_request(&ids[1]));
    assert_eq!(harness.joined(waiter).generation_id, 2);
}

#[test]
fn the_last_member_that_leaves_empties_the_group_at_once() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(1);
    assert_eq!(harness.leave(&[(&ids[0], None)]), [0]);
    assert_eq!(harness.state(), ClassicGroupState::Empty);
    let restarted = harness.restarted();
    assert_eq!(
        (restarted.state(), restarted.generation()),
        (ClassicGroupState::Empty, 2)
    );
}

#[test]
fn leave_group_returns_a_result_per_member() {
    let mut harness = Harness::new();
    let unknown = ErrorCode::UnknownMemberId.code();
    assert_eq!(
        harness.leave(&[("a", None), ("b", Some("i"))]),
        [unknown, unknown],
        "no such group"
    );
    let ids = harness.stable_group(2);
    let pending = harness.member_id();
    assert_eq!(
        harness.leave(&[(&ids[1], None), ("x", None), (&pending, None), ("", None)]),
        [0, unknown, 0, unknown]
    );
    assert_eq!(harness.group().members().count(), 1);
}

#[test]
fn a_parked_join_is_answered_when_its_member_is_removed() {
    let mut harness = Harness::new();
    let ids = harness.stable_group(2);
    let waiter = harness.send_join(harness.join_request(&ids[0]));
    assert_eq!(harness.leave(&[(&ids[0], None)]), [0]);
    let response = harness.joined(waiter);
    assert_eq!(
        (response.error_code, response.member_id.as_str()),
        (ErrorCode::UnknownMemberId.code(), "")
    );
}

#[test]
fn a_parked_sync_is_answered_when_its_member_is_removed() {
    let mut harness = Harness::new();
    let ids = [harness.member_id(), harness.member_id()];
    let joins = [
        harness.send_join(harness.join_request(&ids[0])),
        harness.send_join(harness.join_request(&ids[1])),
    ];
    harness.advance(6_000);
    let _ = joins.map(|waiter| harness.joined(waiter));
    let follower = harness.send_sync(&ids[1], 1, &[]);
    assert_eq!(harness.leave(&[(&ids[1], None)]), [0]);
    assert_eq!(
        harness.synced(follower).error_code,
        ErrorCode::UnknownMemberId.code()
    );
}
