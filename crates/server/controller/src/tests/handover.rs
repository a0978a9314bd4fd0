//! A stopping broker hands many partitions over in steps.

use super::*;

/// Returns a cluster in which broker 1 has led 500 partitions, followed 500, and taken its first step.
fn stopping() -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    for (name, replicas) in [("followed", [2, 1]), ("led", [1, 2])] {
        let assignments: Vec<(i32, &[i32])> = (0..500).map(|index| (index, &replicas[..])).collect();
        assert_eq!(cluster.create_one(assigned(name, &assignments)).0, ErrorCode::None);
    }
    assert_eq!(step(&mut cluster), (250, 750));
    cluster
}

/// Returns how many partitions broker 1 leads, and in how many ISRs it is.
fn left(cluster: &Cluster) -> (usize, usize) {
    let partitions = || cluster.controller.image().topics.iter().flat_map(|topic| topic.partitions.values());
    (partitions().filter(|it| it.leader == 1).count(), partitions().filter(|it| it.isr.contains(&1)).count())
}

fn step(cluster: &mut Cluster) -> (usize, usize) {
    assert!(!cluster.heartbeat(1, true).should_shut_down);
    left(cluster)
}

#[test]
fn the_broker_stops_when_the_others_have_read_the_last_step() {
    let mut cluster = stopping();
    for expected in [(0, 500), (0, 250), (0, 0)] {
        cluster.heartbeat(2, false);
        cluster.heartbeat(3, false);
        assert_eq!(step(&mut cluster), expected);
    }
    cluster.heartbeat(2, false);
    assert_eq!(step(&mut cluster), (0, 0));
    cluster.heartbeat(3, false);
    assert!(cluster.heartbeat(1, true).should_shut_down);
}

#[test]
fn a_step_waits_for_the_last_one_but_not_for_long() {
    let mut cluster = stopping();
    let behind = BrokerHeartbeatRequest { broker_id: 1, broker_epoch: cluster.epoch(1), want_shut_down: true, ..Default::default() };
    for (now_ms, expected) in [(999, (250, 750)), (1000, (0, 0))] {
        cluster.controller.set_time(now_ms);
        assert!(!cluster.run(|controller| controller.heartbeat(&behind)).should_shut_down);
        assert_eq!(left(&cluster), expected);
    }
}

#[test]
fn the_next_controller_hands_the_rest_over_at_once() {
    let mut cluster = stopping();
    let (image, next_offset) = (Arc::clone(cluster.controller.image()), cluster.controller.next_offset());
    cluster.controller.load_snapshot(image, next_offset);
    assert_eq!(step(&mut cluster), (0, 0));
}

#[test]
fn a_broker_that_is_killed_between_steps_loses_the_rest() {
    let mut cluster = stopping();
    cluster.controller.expire_session(1);
    assert_eq!(cluster.run(Controller::fence_stale_broker), Some(1));
    assert_eq!(left(&cluster), (0, 0));
}
