//! Elections that compare logs: after a replica has lost its disk, and after a crash of all.

use assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use ottla_log::metadata::image::directory::LOST;

use super::*;
use crate::operation::EndedBroker;
use crate::replica_reports::{LogEnd, intact_logs_field};

/// The last epoch and the end offset of a log, or `None` from a broker that does not report them.
type End = Option<(i32, i64)>;

const EMPTY: End = Some((-1, 0));
const ORDERS: [[i32; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];

fn new_disk(id: i32) -> Uuid {
    directory(id + 100)
}

impl Cluster {
    fn with_replicas(replicas: &[i32]) -> Cluster {
        let mut cluster = Cluster::new(replicas);
        cluster.create_one(topic_with_assignment("a", &[(0, replicas)]));
        cluster
    }

    /// Returns a stopped cluster whose last leader, broker 1, has returned with a new disk.
    fn with_empty_last_leader(replicas: &[i32]) -> Cluster {
        let mut cluster = Cluster::with_replicas(replicas);
        replicas.iter().rev().for_each(|&id| cluster.fence(id));
        cluster.restart_on(1, new_disk(1), false);
        cluster
    }

    fn configure(&mut self, name: &str, value: &str) {
        self.run(|controller| {
            controller.incremental_alter_configs(&alter_configs_request(
                2,
                "a",
                &[(name, 0, Some(value))],
            ))
        });
    }

    fn fence(&mut self, broker_id: i32) {
        self.run(|controller| {
            controller.end_session(EndedBroker {
                broker_id,
                broker_epoch: None,
            })
        });
    }

    /// Restarts a broker with `disk`, and a second directory that is never replaced.
    fn restart_on(&mut self, id: i32, disk: Uuid, is_clean: bool) {
        let incarnation = self.controller.next_offset() as u64;
        let previous_epoch = if is_clean { self.epoch(id) } else { -1 };
        let log_dirs = vec![disk, directory(id + 200)];
        let request = BrokerRegistrationRequest {
            log_dirs,
            ..registration(id, incarnation, previous_epoch)
        };
        self.controller.expire_session(id);
        assert_eq!(
            self.run(|controller| controller.register_broker(&request))
                .error_code,
            0
        );
        self.heartbeat(id, false);
    }

    fn report_request(&self, broker_id: i32, disk: Uuid, end: End) -> AssignReplicasToDirsRequest {
        let mut partition = PartitionData::default();
        if let Some((last_epoch, offset)) = end {
            let current_leader_epoch = self.partition("a", 0).leader_epoch;
            LogEnd {
                current_leader_epoch,
                last_epoch,
                offset,
                // A later epoch than the first begins at offset 8.
                epoch_starts: vec![(last_epoch, if last_epoch > 0 { 8 } else { 0 })],
            }
            .add_to(&mut partition.unknown_tagged_fields);
        }

        let topic_id = self
            .controller
            .image()
            .topics
            .topic("a")
            .expect("a topic")
            .id;

        let topics = vec![TopicData {
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        }];
        let directories = vec![DirectoryData {
            id: disk,
            topics,
            ..Default::default()
        }];
        AssignReplicasToDirsRequest {
            broker_id,
            broker_epoch: self.epoch(broker_id),
            directories,
            ..Default::default()
        }
    }

    /// Reports a replica, and returns the partition's leader.
    fn report(&mut self, id: i32, disk: Uuid, end: End) -> i32 {
        let request = self.report_request(id, disk, end);
        let response = self.run(|controller| controller.assign_replicas_to_directories(&request));
        let partition = self.partition("a", 0);
        let is_accepted = response.directories[0].topics[0].partitions[0].error_code == 0;
        assert_eq!(
            is_accepted,
            partition.directory(id) == Some(disk),
            "Apache Kafka retries only after an error"
        );
        partition.leader
    }

    fn restart_and_report(&mut self, id: i32, disk: Uuid, end: End) -> i32 {
        self.restart_on(id, disk, false);
        self.report(id, disk, end)
    }

    fn replace_controller(&mut self) {
        let old = std::mem::replace(&mut self.controller, controller(8));
        self.controller
            .load_snapshot(Arc::clone(old.image()), old.next_offset());
        self.apply(&self.controller.missed_election_records());
    }

    fn elect_uncleanly(&mut self) -> i32 {
        let request = ElectLeadersRequest {
            election_type: 1,
            topic_partitions: None,
            ..Default::default()
        };
        self.run(|controller| controller.elect_leaders(&request));
        self.partition("a", 0).leader
    }
}

#[test]
#[ignore = "slow"]
fn a_survivor_leads_in_every_order_of_stops_and_returns() {
    let disk = |id| if id == 1 { new_disk(id) } else { directory(id) };
    let end = |id| if id == 1 { EMPTY } else { Some((0, 10)) };
    // If all nodes crash together, no broker is fenced.
    for stops in ORDERS.iter().map(|order| &order[..]).chain([&[][..]]) {
        for (returns, options) in ORDERS
            .iter()
            .flat_map(|order| (0..32).map(move |options| (order, options)))
        {
            let [has_elr, needs_two, is_clean, fails_over, restarts_again] =
                [1, 2, 4, 8, 16].map(|bit| options & bit != 0);
            let case = format!("stops {stops:?}, returns {returns:?}, options {options:05b}");
            let mut cluster = Cluster::with_replicas(&[1, 2, 3]);
            let name = "eligible.leader.replicas.version".to_owned();
            cluster.apply(&[VersionedRecord::new(
                FeatureLevelRecord {
                    name,
                    feature_level: has_elr.into(),
                    ..Default::default()
                },
                0,
            )]);
            cluster.configure("min.insync.replicas", if needs_two { "2" } else { "1" });
            stops.iter().for_each(|&id| cluster.fence(id));

            for &id in returns {
                cluster.restart_on(id, disk(id), is_clean);
                cluster.report(id, disk(id), end(id));
                if fails_over {
                    cluster.replace_controller();
                }
                if id == 1 && restarts_again {
                    cluster.restart_on(id, disk(id), true);
                }
            }
            for &id in returns.iter().chain(&[1]) {
                assert_ne!(cluster.report(id, disk(id), end(id)), 1, "{case}");
            }

            let partition = cluster.partition("a", 0);
            assert!(
                partition.has_leader()
                    && !partition.isr.contains(&1)
                    && !partition.elr.contains(&1),
                "{case}: {partition:?}"
            );
            assert_eq!(partition.directory(1), Some(new_disk(1)), "{case}");
        }
    }
}

#[test]
fn the_most_complete_log_leads_once_all_are_known() {
    for (ends, leader) in [
        ([EMPTY, Some((0, 9)), Some((0, 10))], 3),
        ([EMPTY, Some((1, 9)), Some((0, 10))], 2),
        ([EMPTY, EMPTY, EMPTY], 2),
        ([None, EMPTY, None], 3),
        ([EMPTY, Some((0, 9)), None], NO_LEADER),
        // The operator has copied the log to the new disk.
        ([Some((0, 11)), Some((0, 9)), Some((0, 10))], 1),
    ] {
        let mut cluster = Cluster::with_empty_last_leader(&[1, 2, 3]);
        assert_eq!(cluster.report(1, new_disk(1), ends[0]), NO_LEADER);
        assert_eq!(
            cluster.restart_and_report(2, directory(2), ends[1]),
            NO_LEADER
        );
        cluster.restart_and_report(3, directory(3), ends[2]);
        assert_eq!(cluster.report(1, new_disk(1), ends[0]), leader, "{ends:?}");
    }
}

#[test]
fn the_only_survivor_leads_without_a_report() {
    let mut cluster = Cluster::with_empty_last_leader(&[1, 2]);
    assert_eq!(cluster.report(1, new_disk(1), EMPTY), NO_LEADER);
    cluster.restart_on(2, directory(2), false);
    assert_eq!(cluster.report(1, new_disk(1), EMPTY), 2);
}

#[test]
fn a_partition_without_survivors_comes_back_empty() {
    for end in [EMPTY, None] {
        assert_eq!(
            Cluster::with_empty_last_leader(&[1]).report(1, new_disk(1), end),
            1
        );

        let mut cluster = Cluster::with_empty_last_leader(&[1, 2]);
        cluster.restart_and_report(2, new_disk(2), end);
        assert_eq!(cluster.report(1, new_disk(1), end), 1);
    }
}

#[test]
fn a_failed_disk_is_awaited_because_it_may_come_back() {
    let mut cluster = Cluster::with_empty_last_leader(&[1, 2]);
    assert_eq!(
        cluster.restart_and_report(2, directory(2), Some((0, 9))),
        NO_LEADER
    );
    assert_eq!(
        cluster.restart_and_report(1, directory(1), Some((0, 10))),
        1
    );
}

#[test]
fn a_report_from_an_earlier_process_or_leader_epoch_does_not_count() {
    let mut cluster = Cluster::with_replicas(&[1, 2, 3]);
    cluster.restart_on(2, directory(2), false);
    cluster.restart_on(3, directory(3), false);
    let late = cluster.report_request(3, directory(3), Some((0, 1)));
    cluster.restart_and_report(1, new_disk(1), EMPTY);
    cluster.run(|controller| controller.assign_replicas_to_directories(&late));
    assert_eq!(cluster.report(2, directory(2), Some((0, 11))), NO_LEADER);

    cluster.restart_on(2, directory(2), false);
    assert_eq!(cluster.report(3, directory(3), Some((0, 10))), NO_LEADER);
    assert_eq!(cluster.report(2, directory(2), Some((0, 5))), 3);

    cluster.run(Controller::elect_unclean_leaders);
    assert!(cluster.controller.replica_reports.is_empty());
}

#[test]
fn a_replica_that_was_offline_leads_at_once_only_with_its_log() {
    let failed_move_target = directory(300);
    for offline in [LOST, failed_move_target] {
        for is_replaced in [false, true] {
            let mut cluster = Cluster::with_replicas(&[1, 2]);
            cluster.fence(2);
            cluster.pass_report_deadlines();
            assert_eq!(cluster.report(1, offline, None), NO_LEADER);
            if is_replaced {
                assert_eq!(cluster.restart_and_report(1, new_disk(1), EMPTY), NO_LEADER);
            } else {
                if offline == failed_move_target {
                    // This report takes the replica out of the ELR, so the next one elects it.
                    cluster.report(1, directory(1), Some((0, 10)));
                }
                assert_eq!(cluster.report(1, directory(1), Some((0, 10))), 1);
            }
        }
    }
}

#[test]
fn an_unclean_election_takes_the_most_complete_running_replica() {
    for (running, leader) in [(&[][..], 1), (&[2], 2), (&[2, 3], 3)] {
        let mut cluster = Cluster::with_empty_last_leader(&[1, 2, 3, 4]);
        cluster.report(1, new_disk(1), EMPTY);
        for &id in running {
            assert_eq!(
                cluster.restart_and_report(id, directory(id), Some((0, id.into()))),
                NO_LEADER
            );
        }
        assert_eq!(cluster.elect_uncleanly(), leader);
        assert!(
            cluster
                .controller
                .has_online_replica(&cluster.partition("a", 0), leader)
        );
    }
}

#[test]
fn other_unclean_elections_compare_the_logs_if_all_running_replicas_report_them() {
    for (third_end, leader) in [(Some((0, 10)), 3), (Some((0, 9)), 2), (None, 2)] {
        let mut cluster = Cluster::with_replicas(&[1, 2, 3, 4]);
        (1..=4).for_each(|id| cluster.fence(id));
        for (id, end) in [(1, EMPTY), (2, Some((0, 9))), (3, third_end)] {
            assert_eq!(
                cluster.restart_and_report(id, directory(id), end),
                NO_LEADER
            );
        }
        assert_eq!(cluster.elect_uncleanly(), leader);
    }
}

#[test]
fn a_topic_with_unclean_elections_does_not_wait_for_a_survivor() {
    let mut cluster = Cluster::with_empty_last_leader(&[1, 2]);
    cluster.configure("unclean.leader.election.enable", "true");
    assert_eq!(cluster.report(1, new_disk(1), EMPTY), 1);
}

impl Cluster {
    /// Returns a cluster whose brokers have all stopped uncleanly. Broker 3 was the last leader.
    fn after_power_cut() -> Cluster {
        let mut cluster = Cluster::with_replicas(&[1, 2, 3]);
        cluster.configure("min.insync.replicas", "2");
        [1, 2, 3].into_iter().for_each(|id| cluster.fence(id));
        cluster
    }

    /// Lets time pass, and returns the leader.
    fn leader_after(&mut self, ms: u64) -> i32 {
        self.controller.set_time(self.controller.now_ms + ms);
        self.run(Controller::elect_unclean_leaders);
        self.partition("a", 0).leader
    }

    /// Lets the elections stop waiting for reports, and returns the leader.
    fn pass_report_deadlines(&mut self) -> i32 {
        while let Some(deadline_ms) = self.controller.next_report_deadline_ms() {
            self.controller.set_time(deadline_ms);
            self.run(Controller::elect_unclean_leaders);
        }
        self.partition("a", 0).leader
    }
}

#[test]
fn after_a_power_cut_the_most_complete_log_leads() {
    for (ends, leader) in [
        ([(0, 9), (0, 10), (0, 5)], 2),
        ([(1, 9), (0, 10), (0, 5)], 1),
        ([(0, 10), (0, 10), (0, 10)], 3),
        ([(0, 9), (0, 9), (-1, 0)], 2),
        // Broker 1 has led in epoch 1 without followers, and the others have kept their tail.
        ([(1, 12), (0, 10), (0, 10)], 3),
    ] {
        // Broker 1 has left the ELR, so it is waited for only if it has started.
        for order in ORDERS.iter().filter(|order| order[2] != 1) {
            let mut cluster = Cluster::after_power_cut();
            for &id in order {
                cluster.restart_on(id, directory(id), false);
                assert!(!cluster.partition("a", 0).has_leader());
            }
            cluster.replace_controller();

            let leaders =
                order.map(|id| cluster.report(id, directory(id), Some(ends[id as usize - 1])));
            assert_eq!(leaders, [-1, -1, leader], "{ends:?} {order:?}");
        }
    }
}

#[test]
fn a_replica_that_stays_down_is_waited_for_during_one_session_timeout() {
    let mut cluster = Cluster::after_power_cut();
    cluster.restart_and_report(2, directory(2), Some((0, 10)));
    assert_eq!(
        cluster.restart_and_report(3, directory(3), Some((0, 5))),
        -1
    );

    assert_eq!(cluster.leader_after(8999), -1);
    assert_eq!(cluster.leader_after(1), 2);
}

#[test]
fn a_recovering_broker_is_waited_for_until_it_reports_or_falls_silent() {
    for (returns, leader) in [(true, 1), (false, 2)] {
        let mut cluster = Cluster::after_power_cut();
        cluster.restart_and_report(2, directory(2), Some((0, 10)));
        cluster.restart_and_report(3, directory(3), Some((0, 5)));
        let mut heartbeat = BrokerHeartbeatRequest {
            broker_id: 1,
            broker_epoch: -1,
            current_metadata_offset: -1,
            ..Default::default()
        };

        // The broker first loads its logs, and then registers and catches up with the metadata.
        for round in 0..20 {
            if round == 10 {
                heartbeat.broker_epoch = cluster.register(1, 99, -1);
            }
            cluster.run(|controller| controller.heartbeat(&heartbeat));
            assert_eq!(cluster.leader_after(5000), -1, "round {round}");
        }

        if returns {
            cluster.heartbeat(1, false);
            assert_eq!(cluster.report(1, directory(1), Some((0, 11))), leader);
        }
        assert_eq!(cluster.leader_after(4000), leader);
    }
}

#[test]
fn a_last_leader_that_has_lost_synced_records_waits_for_all_replicas() {
    for (is_intact, end) in [(true, (0, 5)), (false, (0, 5)), (false, (-1, 0))] {
        let mut cluster = Cluster::with_replicas(&[1, 2, 3]);
        [3, 2, 1].into_iter().for_each(|id| cluster.fence(id));
        let topic = cluster
            .controller
            .image()
            .topics
            .topic("a")
            .expect("a topic");
        let logs = [(topic.id, 1), (topic.id, if is_intact { 0 } else { 2 })];

        let mut request = registration(1, 99, -1);
        request.unknown_tagged_fields.push(intact_logs_field(&logs));
        cluster.run(|controller| controller.register_broker(&request));
        cluster.heartbeat(1, false);
        cluster.replace_controller();
        cluster.report(1, directory(1), Some(end));
        if is_intact {
            assert_eq!(cluster.pass_report_deadlines(), 1);
            continue;
        }

        assert_eq!(cluster.pass_report_deadlines(), NO_LEADER);
        cluster.restart_and_report(2, directory(2), Some((0, 9)));
        assert_eq!(cluster.pass_report_deadlines(), NO_LEADER);
        assert_eq!(
            cluster.restart_and_report(3, directory(3), Some((0, 10))),
            3
        );
    }
}

#[test]
fn an_eligible_replica_is_still_waited_for() {
    let mut cluster = Cluster::after_power_cut();
    for id in [1, 3] {
        cluster.restart_and_report(id, directory(id), Some((0, 10)));
    }
    assert_eq!(cluster.pass_report_deadlines(), -1);
}

#[test]
fn brokers_that_do_not_report_delay_the_election_only_briefly() {
    for (ends, leader) in [
        ([None, None, None], 3),
        ([None, Some((0, 10)), None], 3),
        ([None, Some((0, 10)), Some((0, 5))], 2),
    ] {
        let mut cluster = Cluster::after_power_cut();
        for (id, end) in (1..).zip(ends) {
            assert_eq!(cluster.restart_and_report(id, directory(id), end), -1);
        }
        assert_eq!(cluster.pass_report_deadlines(), leader, "{ends:?}");
    }
}
