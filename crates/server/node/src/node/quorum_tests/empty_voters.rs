//! Quorum tests with voters that have lost their disks: the wait for the others, and two histories.

use std::collections::BTreeMap;

use ottla_log::raft::control::{RaftRecord, control_batch};
use ottla_log::raft::election::VoteAsked;
use ottla_log::raft::engine::LogEnd;

use super::*;

const BOOTSTRAP_TIMEOUT: &str = "controller.quorum.bootstrap.timeout.ms";
const NO_LIMIT: (&str, &str) = (BOOTSTRAP_TIMEOUT, "-1");
const SHORT_LIMIT: (&str, &str) = (BOOTSTRAP_TIMEOUT, "1");
const SNAPSHOTS: [(&str, &str); 2] = [
    ("metadata.log.max.record.bytes.between.snapshots", "500"),
    ("metadata.max.retention.bytes", "1"),
];

impl Cluster {
    fn metadata_file(&self, index: usize, name: &str) -> PathBuf {
        self.path(index).join("__cluster_metadata-0").join(name)
    }

    fn log_and_snapshots(&self, index: usize) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = std::fs::read_dir(self.metadata_file(index, ""))
            .expect("listed")
            .map(|entry| entry.expect("a file").path());
        let paths = paths.filter(|path| {
            path.extension()
                .is_some_and(|suffix| suffix == "log" || suffix == "checkpoint")
        });
        paths
            .map(|path| (path.clone(), std::fs::read(path).expect("read")))
            .collect()
    }

    /// Stops all nodes, and gives the second and the third a new disk.
    async fn lose_two_disks(&mut self) {
        // An observer would refuse to follow the survivor if it had more committed records.
        if self.nodes.get(3).is_some_and(Option::is_some) {
            self.drop_node(3).await;
            let stopped_ms = SystemClock::shared().now_ms();
            eventually("a later record on the survivor", || {
                (self.node(0).image().provenance.timestamp_ms > stopped_ms).then_some(())
            })
            .await;
        }

        for index in 0..self.nodes.len() {
            self.close(index).await;
        }
        for index in [1, 2] {
            std::fs::remove_dir_all(self.path(index)).expect("removed");
            self.format_initial_node(index);
        }
    }

    async fn write_users(&self, prefix: &str, count: usize) {
        for index in 0..count {
            self.write(&format!("{prefix}-{index}")).await;
        }
        self.wait_for_users(prefix, count).await;
    }

    /// Waits until every running node has `count` users, all with this prefix.
    async fn wait_for_users(&self, prefix: &str, count: usize) {
        let are_expected = |users: Vec<String>| {
            users.len() == count && users.iter().all(|user| user.starts_with(prefix))
        };
        eventually("users everywhere", || {
            self.running()
                .all(|(_, node)| are_expected(users(&node.image())))
                .then_some(())
        })
        .await;
    }

    fn epoch(&self, index: usize) -> i32 {
        self.node(index).controller.leader().borrow().epoch
    }

    /// Starts a node that does not wait, and asserts that it loses several elections.
    async fn assert_empty_candidate_loses(&mut self, index: usize) {
        self.properties.push((BOOTSTRAP_TIMEOUT, "0"));
        self.start_node(index);
        self.properties.pop();
        eventually("lost elections", || {
            assert!(
                self.running()
                    .all(|(_, node)| node.controller.leader().borrow().id < 0),
                "an empty node leads"
            );
            (self.epoch(index) >= 3).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_voters_wait_for_the_one_with_the_metadata() {
    for properties in [&[NO_LIMIT][..], &[NO_LIMIT, STATIC]] {
        let mut cluster = Cluster::start(3, 0, properties).await;
        cluster.write_users("old", 2).await;
        cluster.lose_two_disks().await;

        cluster.start_node(1);
        cluster.assert_empty_candidate_loses(2).await;
        cluster.drop_node(1).await;
        cluster.start_node(1);

        cluster.start_node(0);
        cluster.wait_for_users("old", 2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_that_are_all_empty_start_a_cluster_after_lost_elections() {
    let mut cluster = Cluster::format(3, 0, &[NO_LIMIT, STATIC]).await;
    cluster.start_node(1);
    cluster.assert_empty_candidate_loses(2).await;
    cluster.start_node(0);
    cluster.write_users("new", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_limit_does_not_apply_after_a_voter_has_shown_its_metadata() {
    let cluster = Cluster::format(3, 0, &[(BOOTSTRAP_TIMEOUT, "30000"), STATIC]).await;
    for (index, has_heard) in [(1, false), (2, true)] {
        let clock = Arc::new(ottla_wire::common::clock::ManualClock::new(0));
        let (parts, quorum) = cluster
            .open_with_clock(index, Arc::clone(&clock) as _)
            .expect("opened");
        let node = parts
            .start(quorum, None, Vec::new(), Runtimes::new(None))
            .expect("started");
        let ask = |id, end_offset, pre_vote| {
            let candidate = ReplicaKey {
                id,
                directory_id: Uuid::ZERO,
            };
            node.controller.vote(VoteAsked {
                epoch: 1,
                candidate,
                voter: None,
                log_end: LogEnd {
                    last_epoch: 0,
                    end_offset,
                },
                pre_vote,
            })
        };
        let other_empty_voter = 4 - index as i32;
        if has_heard {
            assert!(
                ask(1, 50, true).await.is_none(),
                "the third voter may have more"
            );
        }

        assert!(ask(other_empty_voter, 0, false).await.is_none());
        clock.advance(30_000);
        let is_granted = ask(other_empty_voter, 0, false)
            .await
            .is_some_and(|response| response.answer.granted);
        assert_eq!(is_granted, !has_heard);
        node.controller.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_voter_votes_only_for_the_most_complete_log_until_its_time_limit() {
    let cluster = Cluster::format(3, 0, &[(BOOTSTRAP_TIMEOUT, "30000"), STATIC]).await;
    let clock = Arc::new(ottla_wire::common::clock::ManualClock::new(0));
    let (parts, quorum) = cluster
        .open_with_clock(2, Arc::clone(&clock) as _)
        .expect("opened");
    let node = parts
        .start(quorum, None, Vec::new(), Runtimes::new(None))
        .expect("started");
    let is_granted = async |id, end_offset| {
        let candidate = ReplicaKey {
            id,
            directory_id: Uuid::ZERO,
        };
        let log_end = LogEnd {
            last_epoch: 1,
            end_offset,
        };
        let response = node
            .controller
            .vote(VoteAsked {
                epoch: 1,
                candidate,
                voter: None,
                log_end,
                pre_vote: true,
            })
            .await;
        response.is_some_and(|response| response.answer.granted)
    };

    assert!(!is_granted(1, 50).await, "node 2 has not answered");
    assert!(is_granted(2, 60).await);
    assert!(!is_granted(1, 50).await, "node 2 has more");

    clock.advance(30_000);
    assert!(is_granted(1, 50).await);
    node.controller.close().await;
}

/// Lets two empty voters start a second history, and returns a voter and an observer of the first.
async fn assert_histories_stay_apart(
    properties: &[(&'static str, &'static str)],
    [old, new]: [usize; 2],
    alter: fn(&Cluster, usize),
) {
    let mut cluster = Cluster::start(3, 1, &[properties, &[SHORT_LIMIT]].concat()).await;
    cluster.write_users("old", old).await;
    cluster.lose_two_disks().await;
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.write_users("new", new).await;

    for survivor in [0, 3] {
        alter(&cluster, survivor);
        // Opening the log finishes an interrupted cleaning.
        drop(cluster.open(survivor).expect("opened"));
        let before = cluster.log_and_snapshots(survivor);
        cluster.start_node(survivor);
        let reason = tokio::time::timeout(TIMEOUT, cluster.node(survivor).controller.failed())
            .await
            .expect("it stops");
        assert!(
            reason.contains("another metadata history on nodes 2, 3"),
            "{reason}"
        );
        assert_eq!(
            cluster.node(survivor).controller.leader().borrow().address,
            None,
            "its broker cannot register"
        );
        cluster.drop_node(survivor).await;
        assert!(cluster.log_and_snapshots(survivor) == before);
    }
    cluster.write_users("new", new + 1).await;
    for (index, node) in cluster.running() {
        assert!(!node.controller.has_failed() && cluster.epoch(index) < HIGH_EPOCH);
    }

    // Follow the error's advice.
    cluster.lose_two_disks().await;
    cluster.properties.push(NO_LIMIT);
    (0..4).for_each(|index| cluster.start_node(index));
    cluster.wait_for_users("old", old).await;
}

const HIGH_EPOCH: i32 = 1000;

fn raise_epoch(cluster: &Cluster, index: usize) {
    let state = ottla_log::raft::quorum_state::QuorumState {
        epoch: HIGH_EPOCH,
        leader_id: Some(2),
        voted: None,
    };
    std::fs::write(
        cluster.metadata_file(index, "quorum-state"),
        state.to_text(0, 1..=3),
    )
    .expect("written");
}

/// Leaves only the files that Apache Kafka writes too.
fn remove_own_files(cluster: &Cluster, index: usize) {
    for name in ["history-id", "committed-offset"] {
        ottla_log::storage::fs::remove_file(&cluster.metadata_file(index, name)).expect("removed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_survivor_does_not_join_another_history_whichever_is_longer() {
    assert_histories_stay_apart(&[STATIC], [1, 30], |_, _| {}).await;
    assert_histories_stay_apart(&[], [30, 1], |_, _| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_survivor_does_not_take_the_snapshot_of_another_history() {
    assert_histories_stay_apart(&[STATIC, SNAPSHOTS[0], SNAPSHOTS[1]], [20, 80], |_, _| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_does_not_pass_its_epoch_to_another_history() {
    assert_histories_stay_apart(&[STATIC], [10, 1], raise_epoch).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_survivor_without_a_stored_id_does_not_join_another_history() {
    assert_histories_stay_apart(&[], [1, 20], remove_own_files).await;
    assert_histories_stay_apart(
        &[STATIC, SNAPSHOTS[0], SNAPSHOTS[1]],
        [40, 1],
        |cluster, index| {
            remove_own_files(cluster, index);
            raise_epoch(cluster, index);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_first_batch_learns_the_id_of_its_own_history() {
    let mut cluster = Cluster::start(1, 1, &SNAPSHOTS).await;
    cluster.write_users("old", 40).await;
    cluster.close(1).await;
    remove_own_files(&cluster, 1);
    cluster.start_node(1);
    cluster.write_users("old", 41).await;
    let [leader, follower] = [0, 1]
        .map(|index| std::fs::read(cluster.metadata_file(index, "history-id")).expect("stored"));
    assert_eq!(leader, follower);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uncommitted_first_batch_is_no_history() {
    let mut cluster = Cluster::format(3, 0, &[STATIC, SHORT_LIMIT]).await;
    let election = RaftRecord::leader_change(1, &VoterSet::default(), std::iter::empty());
    std::fs::create_dir(cluster.metadata_file(0, "")).expect("created");
    let batch = control_batch(0, 1, 1000, &[election]).expect("a batch");
    std::fs::write(cluster.metadata_file(0, "00000000000000000000.log"), batch).expect("written");
    cluster.start_node(1);
    cluster.start_node(2);
    cluster.write_users("new", 1).await;

    for count in [2, 3] {
        cluster.start_node(0);
        cluster.write_users("new", count).await;
        cluster.drop_node(0).await;
    }
}

#[test]
fn the_time_limit_is_a_number_of_milliseconds() {
    for text in ["-2", "never", ""] {
        let error = BrokerConfig::from_properties(
            &[(BOOTSTRAP_TIMEOUT.to_owned(), text.to_owned())].into(),
        )
        .expect_err("refused");
        assert_eq!(
            error.to_string(),
            format!(
                "{BOOTSTRAP_TIMEOUT}={text}: expected milliseconds, at least 0, or -1 for never"
            )
        );
    }
}
