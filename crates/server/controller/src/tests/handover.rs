//! Tests of gradual partition handover during controlled shutdown.

use super::*;

/// Broker 1 starts as leader of 500 partitions and follower of 500, then takes one handover step.
fn cluster_with_stopping_broker() -> Cluster {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    for (name, replicas) in [("followed", [2, 1]), ("led", [1, 2])] {
        let assignments: Vec<(i32, &[i32])> =
            (0..500).map(|index| (index, &replicas[..])).collect();
        assert_eq!(
            cluster
                .create_one(topic_with_assignment(name, &assignments))
                .0,
            ErrorCode::None
        );
    }
    assert_eq!(run_handover_step(&mut cluster), (250, 750));
    cluster
}

/// Returns how many partitions broker 1 leads, and in how many ISRs it is.
fn remaining_leaders_and_isrs(cluster: &Cluster) -> (usize, usize) {
    let partitions = || {
        cluster
            .controller
            .image()
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values())
    };
    (
        partitions()
            .filter(|partition| partition.leader == 1)
            .count(),
        partitions()
            .filter(|partition| partition.isr.contains(&1))
            .count(),
    )
}

fn run_handover_step(cluster: &mut Cluster) -> (usize, usize) {
    assert!(!cluster.heartbeat(1, true).should_shut_down);
    remaining_leaders_and_isrs(cluster)
}

#[test]
fn shutdown_completes_once_other_brokers_see_the_last_handover() {
    let mut cluster = cluster_with_stopping_broker();
    for expected in [(0, 500), (0, 250), (0, 0)] {
        cluster.heartbeat(2, false);
        cluster.heartbeat(3, false);
        assert_eq!(run_handover_step(&mut cluster), expected);
    }
    cluster.heartbeat(2, false);
    assert_eq!(run_handover_step(&mut cluster), (0, 0));
    cluster.heartbeat(3, false);
    assert!(cluster.heartbeat(1, true).should_shut_down);
}

#[test]
fn a_handover_step_waits_for_the_previous_one_until_a_timeout() {
    let mut cluster = cluster_with_stopping_broker();
    let behind = BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: cluster.epoch(1),
        want_shut_down: true,
        ..Default::default()
    };
    for (now_ms, expected) in [(999, (250, 750)), (1000, (0, 0))] {
        cluster.controller.set_time(now_ms);
        assert!(
            !cluster
                .run(|controller| controller.heartbeat(&behind))
                .should_shut_down
        );
        assert_eq!(remaining_leaders_and_isrs(&cluster), expected);
    }
}

#[test]
fn a_new_controller_moves_all_remaining_partitions_at_once() {
    let mut cluster = cluster_with_stopping_broker();
    let image = Arc::clone(cluster.controller.image());
    let next_offset = cluster.controller.next_offset();
    cluster.controller.load_snapshot(image, next_offset);
    assert_eq!(run_handover_step(&mut cluster), (0, 0));
}

#[test]
fn a_broker_killed_during_handover_loses_its_remaining_partitions() {
    let mut cluster = cluster_with_stopping_broker();
    cluster.controller.expire_session(1);
    assert_eq!(cluster.run(Controller::fence_stale_broker), Some(1));
    assert_eq!(remaining_leaders_and_isrs(&cluster), (0, 0));
}
