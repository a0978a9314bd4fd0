//! Tests of members with a `group.instance.id` (KIP-345, KIP-814).

use super::*;

fn stable_static_group(harness: &mut Harness) -> Vec<String> {
    let waiters = [
        harness.send_join(with_instance_id(harness.join_request(""), "i1")),
        harness.send_join(with_instance_id(harness.join_request(""), "i2")),
    ];
    harness.advance(10_000);
    let responses = waiters.map(|waiter| harness.joined(waiter));
    harness.sync_all(&responses)
}

#[test]
fn static_member_skips_member_id_required() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    assert!(ids[0].starts_with("i1-"), "{ids:?}");
}

#[test]
fn a_static_member_that_returns_keeps_its_assignment_without_a_rebalance() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i2"));
    let response = harness.joined(waiter);
    assert_eq!((response.error_code, response.generation_id), (0, 1));
    assert_ne!(response.member_id, ids[1]);
    assert_eq!(response.leader, ids[0]);
    assert!(!response.skip_assignment);
    assert_eq!(harness.state(), ClassicGroupState::Stable);

    let sync = harness.send_sync(&response.member_id, 1, &[]);
    assert_eq!(
        harness.synced(sync).assignment,
        format!("of {}", ids[1]).as_bytes()
    );

    // The new member id survives a coordinator restart.
    let mut restarted = harness.restarted();
    assert_eq!(restarted.heartbeat(&response.member_id, 1), Ok(()));
    assert_eq!(
        restarted.heartbeat(&ids[1], 1),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn a_static_leader_that_returns_is_told_to_skip_the_assignment() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    let response = harness.joined(waiter);
    assert_eq!(response.leader, response.member_id);
    assert!(response.skip_assignment);
    assert_eq!(response.members.len(), 2);
    // Older clients cannot skip the assignment, so they get the id of the former leader.
    harness.api_version = 8;
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    let older = harness.joined(waiter);
    assert_eq!(older.leader, response.member_id);
    assert_ne!(older.member_id, older.leader);
    assert!(older.members.is_empty() && !older.skip_assignment);
    assert!(!harness.group().has_member(&ids[0]));
}

#[test]
fn the_old_id_of_a_static_member_is_fenced() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i2"));
    harness.joined(waiter);
    let heartbeat = HeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: ids[1].clone(),
        generation_id: 1,
        group_instance_id: Some("i2".to_owned()),
        ..HeartbeatRequest::default()
    };
    assert_eq!(
        harness.shard.heartbeat(harness.now, &heartbeat),
        Err(ErrorCode::FencedInstanceId)
    );

    let waiter = harness.send_join(with_instance_id(harness.join_request(&ids[1]), "i2"));
    assert_eq!(
        harness.joined(waiter).error_code,
        ErrorCode::FencedInstanceId.code()
    );

    let mut commit = harness.commit_request(&ids[1], 1, "t", 0, 1);
    commit.group_instance_id = Some("i2".to_owned());
    assert_eq!(harness.commit(&commit), Err(ErrorCode::FencedInstanceId));
    commit.group_instance_id = Some("i9".to_owned());
    assert_eq!(harness.commit(&commit), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_static_member_that_waits_is_fenced_by_its_successor() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let leader = harness.send_join(with_instance_id(harness.join_request(&ids[0]), "i1"));
    let successor = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    let fenced = harness.joined(leader);
    assert_eq!(
        (fenced.error_code, fenced.member_id.as_str()),
        (ErrorCode::FencedInstanceId.code(), ids[0].as_str())
    );
    let other = harness.send_join(with_instance_id(harness.join_request(&ids[1]), "i2"));
    assert_eq!(harness.joined(successor).generation_id, 2);
    assert_eq!(harness.joined(other).generation_id, 2);
}

#[test]
fn a_static_member_that_changes_the_protocol_makes_the_group_rebalance() {
    let mut harness = Harness::new();
    let both = |harness: &Harness, i| {
        with_protocols(
            with_instance_id(harness.join_request(""), i),
            &["range", "sticky"],
        )
    };
    let waiters = [
        harness.send_join(both(&harness, "i1")),
        harness.send_join(both(&harness, "i2")),
    ];
    harness.advance(10_000);
    let responses = waiters.map(|waiter| harness.joined(waiter));
    harness.sync_all(&responses);
    let waiter = harness.send_join(with_protocols(
        with_instance_id(harness.join_request(""), "i2"),
        &["sticky"],
    ));
    assert!(harness.is_parked(waiter));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn a_static_member_that_returns_before_the_assignment_makes_the_group_rebalance() {
    let mut harness = Harness::new();
    let waiters = [
        harness.send_join(with_instance_id(harness.join_request(""), "i1")),
        harness.send_join(with_instance_id(harness.join_request(""), "i2")),
    ];
    harness.advance(10_000);
    let responses = waiters.map(|waiter| harness.joined(waiter));
    let parked = harness.send_sync(&responses[1].member_id, 1, &[]);
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i2"));
    assert_eq!(
        harness.synced(parked).error_code,
        ErrorCode::FencedInstanceId.code()
    );
    assert!(harness.is_parked(waiter));
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
}

#[test]
fn new_member_id_is_reverted_if_the_write_fails() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    harness.held = Some(Vec::new());
    let waiter = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    harness.release(Err(ErrorCode::RequestTimedOut));
    let response = harness.joined(waiter);
    assert_eq!(
        response.error_code,
        ErrorCode::CoordinatorNotAvailable.code()
    );
    assert_eq!(
        (response.member_id.as_str(), response.leader.as_str()),
        ("", ids[0].as_str())
    );
    assert_eq!(harness.heartbeat(&ids[0], 1), Ok(()));
    assert!(harness.group().is_leader(&ids[0]));
}

#[test]
fn a_static_member_still_expires_after_a_commit_that_outlasted_its_session() {
    let mut harness = Harness::new();
    stable_static_group(&mut harness);
    harness.leave(&[("", Some("i2"))]);
    let first = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    let first = harness.joined(first);
    harness.sync_all(&[first]);

    let request = with_instance_id(harness.join_request(""), "i1");
    let session_timeout_ms = request.session_timeout_ms as u64;
    harness.held = Some(Vec::new());
    let waiter = harness.send_join(request);
    harness.advance(session_timeout_ms + 1);
    harness.release(Ok(()));
    let member_id = harness.joined(waiter).member_id;
    assert!(harness.group().has_member(&member_id));

    harness.advance(session_timeout_ms + 1);

    assert!(!harness.group().has_member(&member_id));
}

#[test]
fn new_member_id_is_kept_once_a_rebalance_has_returned_it() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let dynamic = harness.member_id();
    harness.held = Some(Vec::new());
    let returns = harness.send_join(with_instance_id(harness.join_request(""), "i1"));
    let others = [
        harness.send_join(harness.join_request(&dynamic)),
        harness.send_join(with_instance_id(harness.join_request(&ids[1]), "i2")),
    ];
    let response = harness.joined(returns);
    assert_eq!((response.error_code, response.generation_id), (0, 2));
    harness.release(Err(ErrorCode::RequestTimedOut));
    assert!(
        harness.group().has_member(&response.member_id) && !harness.group().has_member(&ids[0])
    );
    assert_eq!(
        others.map(|other| harness.joined(other).generation_id),
        [2, 2]
    );
    assert!(harness.answers.is_empty(), "{:?}", harness.answers);
}

#[test]
fn a_static_member_is_not_removed_for_being_late_in_a_rebalance() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let long = |request| JoinGroupRequest {
        rebalance_timeout_ms: 5_000,
        ..request
    };
    harness.heartbeat(&ids[1], 1).expect("alive");

    let dynamic = harness.member_id();
    let joins = harness.send_join(long(harness.join_request(&dynamic)));

    for _ in 0..6 {
        harness.advance(5_000);
        let _ = harness.heartbeat(&ids[0], 1);
        let _ = harness.heartbeat(&ids[1], 1);
    }

    let response = harness.joined(joins);
    assert_eq!(response.generation_id, 2);
    assert_eq!(
        harness.group().members().count(),
        3,
        "the static members stay in the generation"
    );
}

#[test]
fn the_wait_for_absent_static_members_takes_time_without_a_rebalance_timeout() {
    let mut harness = Harness::new();
    let join = |harness: &mut Harness, instance| {
        let request = JoinGroupRequest {
            rebalance_timeout_ms: 0,
            ..with_instance_id(harness.join_request(""), instance)
        };
        harness.send_join(request)
    };
    join(&mut harness, "i1");
    join(&mut harness, "i2");
    let initial_delay_ms = GroupCoordinatorConfig::default().initial_rebalance_delay_ms;
    harness.now.monotonic_ms += u64::try_from(initial_delay_ms).expect("not negative");
    let effects = harness
        .shard
        .poll(harness.now)
        .expect("the join phase ends");
    harness.apply(effects);

    assert_eq!(harness.leave(&[("", Some("i2"))]), [0]);
    let effects = harness.shard.poll(harness.now).expect("the timeout");
    harness.apply(effects);
    assert_eq!(harness.state(), ClassicGroupState::PreparingRebalance);
    assert!(harness.shard.poll(harness.now).is_none());

    let returning = join(&mut harness, "i1");
    assert_eq!(harness.joined(returning).generation_id, 2);
}

#[test]
fn an_operator_removes_a_static_member_by_its_instance_id() {
    let mut harness = Harness::new();
    let ids = stable_static_group(&mut harness);
    let unknown = ErrorCode::UnknownMemberId.code();
    let fenced = ErrorCode::FencedInstanceId.code();
    assert_eq!(
        harness.leave(&[("", Some("i9")), ("wrong", Some("i1")), ("", Some("i2"))]),
        [unknown, fenced, 0]
    );
    assert!(!harness.group().has_member(&ids[1]));
}
