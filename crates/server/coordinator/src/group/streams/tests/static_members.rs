//! Tests of members with an instance id.

use super::*;

fn static_client(id: &str) -> Client {
    Client {
        instance: Some("i".to_owned()),
        ..Client::new(id, "p")
    }
}

/// Returns a stable group of the static member a and the dynamic member b.
fn two_member_group() -> (Harness, [Client; 2]) {
    let mut harness = new_harness(0);
    let mut clients = [static_client("a"), Client::new("b", "q")];
    run_until_stable(&mut harness, &mut clients);
    (harness, clients)
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let (mut harness, [a, mut b]) = two_member_group();
    assert_eq!(send(&mut harness, a.leaving(-2)).response.member_epoch, -2);
    let mut harness = harness.restarted();
    harness.shard.config.streams_max_size = 2;
    assert_eq!(heartbeat_once(&mut harness, &mut b).active_tasks, None);

    let mut next = static_client("next");
    let endpoint = Some(Endpoint {
        host: "elsewhere".to_owned(),
        port: 7,
        ..Default::default()
    });

    next.follow(
        &send(
            &mut harness,
            StreamsGroupHeartbeatRequest {
                user_endpoint: endpoint,
                ..next.request()
            },
        )
        .response,
    );
    assert_eq!(
        (next.epoch, &next.owned, group(&harness.shard).group_epoch),
        (a.epoch, &a.owned, a.epoch)
    );
    assert_eq!(
        group(&harness.shard).members().keys().collect::<Vec<_>>(),
        ["b", "next"]
    );
    assert_eq!(group(&harness.shard).target("next"), a.owned);

    let fenced = (
        ErrorCode::FencedInstanceId,
        "Static member a with instance id i was fenced by member next.",
    );
    assert_eq!(error(&send(&mut harness, a.request()).response), fenced);
    assert_eq!(error(&send(&mut harness, a.leaving(-1)).response), fenced);
    assert_eq!(
        commit(&mut harness, "a", a.epoch, 0),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn a_static_member_in_another_process_causes_a_rebalance() {
    let (mut harness, [a, _]) = two_member_group();
    send(&mut harness, a.leaving(-2));
    let mut next = Client {
        process: "r".to_owned(),
        ..static_client("next")
    };
    heartbeat_once(&mut harness, &mut next);
    assert_eq!((next.epoch, next.owned), (a.epoch + 1, a.owned));
    assert_eq!(
        group(&harness.shard)
            .target_assignment
            .keys()
            .collect::<Vec<_>>(),
        ["b", "next"]
    );
}

#[test]
fn static_join_cannot_reuse_a_live_instance_or_member_id() {
    let (mut harness, [a, _]) = two_member_group();
    assert_eq!(
        error(&heartbeat_once(&mut harness, &mut static_client("twin"))).0,
        ErrorCode::UnreleasedInstanceId
    );
    send(&mut harness, a.leaving(-2));
    assert_eq!(
        error(&heartbeat_once(&mut harness, &mut static_client("b"))).0,
        ErrorCode::InvalidRequest
    );
}

#[test]
fn a_static_member_that_stays_away_loses_its_tasks_with_its_session() {
    let (mut harness, [a, mut b]) = two_member_group();
    send(&mut harness, a.leaving(-2));
    harness.advance(SESSION_TIMEOUT_MS - 1);
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(b.owned.active, tasks(&[2, 3]));
    harness.advance(1);
    heartbeat_once(&mut harness, &mut b);
    assert_eq!(b.owned.active, tasks(&[0, 1, 2, 3]));
    assert_eq!(
        error(&send(&mut harness, a.request()).response),
        (ErrorCode::UnknownMemberId, "Instance id i is unknown.")
    );
}
