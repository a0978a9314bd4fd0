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
    let mut h = harness(0);
    let mut clients = [static_client("a"), Client::new("b", "q")];
    run_until_stable(&mut h, &mut clients);
    (h, clients)
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let (mut h, [a, mut b]) = two_member_group();
    assert_eq!(send(&mut h, a.leaving(-2)).response.member_epoch, -2);
    let mut h = h.restarted();
    h.shard.config.streams_max_size = 2;
    assert_eq!(heartbeat_once(&mut h, &mut b).active_tasks, None);

    let mut next = static_client("next");
    let endpoint = Some(Endpoint {
        host: "elsewhere".to_owned(),
        port: 7,
        ..Default::default()
    });

    next.follow(
        &send(
            &mut h,
            StreamsGroupHeartbeatRequest {
                user_endpoint: endpoint,
                ..next.request()
            },
        )
        .response,
    );
    assert_eq!(
        (next.epoch, &next.owned, group(&h.shard).group_epoch),
        (a.epoch, &a.owned, a.epoch)
    );
    assert_eq!(
        group(&h.shard).members().keys().collect::<Vec<_>>(),
        ["b", "next"]
    );
    assert_eq!(group(&h.shard).target("next"), a.owned);

    let fenced = (
        ErrorCode::FencedInstanceId,
        "Static member a with instance id i was fenced by member next.",
    );
    assert_eq!(error(&send(&mut h, a.request()).response), fenced);
    assert_eq!(error(&send(&mut h, a.leaving(-1)).response), fenced);
    assert_eq!(
        commit(&mut h, "a", a.epoch, 0),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn a_static_member_in_another_process_causes_a_rebalance() {
    let (mut h, [a, _]) = two_member_group();
    send(&mut h, a.leaving(-2));
    let mut next = Client {
        process: "r".to_owned(),
        ..static_client("next")
    };
    heartbeat_once(&mut h, &mut next);
    assert_eq!((next.epoch, next.owned), (a.epoch + 1, a.owned));
    assert_eq!(
        group(&h.shard).target_assignment.keys().collect::<Vec<_>>(),
        ["b", "next"]
    );
}

#[test]
fn static_join_cannot_reuse_a_live_instance_or_member_id() {
    let (mut h, [a, _]) = two_member_group();
    assert_eq!(
        error(&heartbeat_once(&mut h, &mut static_client("twin"))).0,
        ErrorCode::UnreleasedInstanceId
    );
    send(&mut h, a.leaving(-2));
    assert_eq!(
        error(&heartbeat_once(&mut h, &mut static_client("b"))).0,
        ErrorCode::InvalidRequest
    );
}

#[test]
fn a_static_member_that_stays_away_loses_its_tasks_with_its_session() {
    let (mut h, [a, mut b]) = two_member_group();
    send(&mut h, a.leaving(-2));
    h.advance(SESSION_TIMEOUT_MS - 1);
    heartbeat_once(&mut h, &mut b);
    assert_eq!(b.owned.active, tasks(&[2, 3]));
    h.advance(1);
    heartbeat_once(&mut h, &mut b);
    assert_eq!(b.owned.active, tasks(&[0, 1, 2, 3]));
    assert_eq!(
        error(&send(&mut h, a.request()).response),
        (ErrorCode::UnknownMemberId, "Instance id i is unknown.")
    );
}
