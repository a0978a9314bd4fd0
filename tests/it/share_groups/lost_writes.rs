//! Tests share groups after a power cut or an unclean election has removed the end of a log: that
//! of the topic, of `__share_group_state` or of `__consumer_offsets`.

use std::ops::Range;
use std::path::PathBuf;

use ottla_wire::protocol::batch::Batches;
use tempfile::TempDir;
use test_support::wait::{eventually, wait_until};

use super::*;
use crate::tiered::fixture::TieredCluster;
use crate::tiered::replicas::{await_isr, reassign, stop};

const STATES: &str = "__share_group_state";
const GROUPS: &str = "__consumer_offsets";

/// A broker with the topic `t`, and one partition in each coordinator's topic.
struct Node {
    broker: Broker,
    dir: PathBuf,
    keep: TempDir,
}

impl Node {
    fn new(offset_reset: &str) -> Node {
        let (keep, dir) = data_dir();
        let node = Node::start(keep, dir);

        let mut connection = node.broker.connect();
        connection.create_topic_with("t", 1, &[("retention.ms", "-1")]);
        set_group_config(&mut connection, "share.auto.offset.reset", offset_reset);
        node
    }

    fn start(keep: TempDir, dir: PathBuf) -> Node {
        let broker = Broker::start_with(&[
            "--data",
            &dir.display().to_string(),
            "--override",
            "group.share.assignment.interval.ms=0",
            "--override",
            "offsets.topic.num.partitions=1",
            "--override",
            "share.coordinator.state.topic.num.partitions=1",
        ]);
        broker.connect().await_coordinator(0, GROUP);
        Node { broker, dir, keep }
    }

    /// Kills the broker, removes each topic's batches from an offset on, and starts it again.
    fn restart_without(self, tails: &[(&str, i64)]) -> Node {
        self.broker.kill();
        for &(topic, offset) in tails {
            truncate(&self.dir, topic, offset);
        }
        Node::start(self.keep, self.dir)
    }

    fn end_offset(&self, topic: &str) -> i64 {
        self.broker.connect().fetch(topic, 0, 0).high_watermark
    }

    fn produce(&self, offsets: Range<i64>) {
        produce(&mut self.broker.connect(), offsets);
    }

    /// Lets a new member accept the records up to `last`, and returns the offsets that it got.
    fn consume_to(&self, last: i64) -> Vec<i64> {
        let mut member = Member::join(&self.broker, "consumer");
        let offsets = accept_to(&mut member, last);
        member.leave();
        offsets
    }

    /// Lets a member fetch until the group has a start offset, and returns that member.
    fn join_and_start(&self) -> Member {
        let mut member = Member::join(&self.broker, "first");
        wait_until("the start offset is stored", || {
            assert_eq!(member.poll(), []);
            describe(&mut member.connection).is_some_and(|described| described.start_offset >= 0)
        });
        member
    }

    fn reset_to(&self, start_offset: i64) {
        let partition = AlterShareGroupOffsetsRequestPartition {
            start_offset,
            ..Default::default()
        };
        let topic = AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".to_owned(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = AlterShareGroupOffsetsRequest {
            group_id: GROUP.to_owned(),
            topics: vec![topic],
            ..Default::default()
        };
        let errors = eventually("the groups are loaded", || {
            let errors = self.broker.connect().errors(&request, 0);
            (errors != [ErrorCode::CoordinatorLoadInProgress]).then_some(errors)
        });
        assert_eq!(errors, []);
    }
}

fn truncate(dir: &Path, topic: &str, offset: i64) {
    let path = dir.join(format!("{topic}-0/{:020}.log", 0));
    let bytes = std::fs::read(&path).expect("read");
    let kept_bytes = Batches::new(&bytes)
        .map_while(Result::ok)
        .take_while(|batch| batch.header().base_offset < offset)
        .map(|batch| batch.bytes().len())
        .sum();
    std::fs::write(&path, &bytes[..kept_bytes]).expect("written");
}

/// Writes one batch for each offset.
fn produce(connection: &mut Connection, offsets: Range<i64>) {
    for offset in offsets {
        let written = eventually("the topic has a leader", || {
            let response = connection.produce("t", 0, batch(&["value"]), -1);
            (response.error_code == 0).then_some(response.base_offset)
        });
        assert_eq!(written, offset);
    }
}

/// Accepts records until the acceptance of `last` is stored, and returns the accepted offsets.
fn accept_to(member: &mut Member, last: i64) -> Vec<i64> {
    let mut accepted = Vec::new();
    wait_until(format!("offset {last} is accepted"), || {
        for (first, last, _) in member.poll() {
            if member.acknowledge(first, last, ACCEPT) == ErrorCode::None {
                accepted.extend(first..=last);
            }
        }
        accepted.contains(&last)
    });
    accepted
}

#[test]
fn records_that_reuse_offsets_below_the_start_offset_are_delivered() {
    // The new records end before or after the old ones, and may be older than the last restart.
    for (end, restarts_again) in [(6, false), (12, false), (12, true)] {
        let mut node = Node::new("earliest");
        node.produce(0..8);
        node.consume_to(7);
        node.produce(8..10);
        node.consume_to(9);

        node = node.restart_without(&[("t", 4)]);
        node.produce(4..end);
        if restarts_again {
            node = node.restart_without(&[]);
        }
        assert_eq!(node.consume_to(end - 1), Vec::from_iter(4..end));

        node = node.restart_without(&[]);
        node.produce(end..end + 1);
        assert_eq!(node.consume_to(end), [end]);
    }
}

#[test]
fn records_that_reuse_acknowledged_offsets_are_delivered() {
    let node = Node::new("earliest");
    node.produce(0..10);
    let mut member = Member::join(&node.broker, "a");
    assert_eq!(member.fetch(10), [(0, 9, 1)]);
    member.accept(&[(5, 9, 1)]);

    let node = node.restart_without(&[("t", 7)]);
    node.produce(7..12);
    assert!(node.consume_to(11).ends_with(&[7, 8, 9, 10, 11]));
}

#[test]
fn records_that_reuse_offsets_below_a_reset_are_delivered() {
    let node = Node::new("latest");
    node.produce(0..10);
    node.reset_to(10);

    let node = node.restart_without(&[("t", 7)]);
    node.produce(7..12);
    assert_eq!(node.consume_to(11), Vec::from_iter(7..12));
}

#[test]
fn a_crash_that_loses_nothing_repeats_nothing_and_undoes_no_reset() {
    let mut node = Node::new("earliest");
    for offset in 0..2 {
        node.produce(offset..offset + 1);
        assert_eq!(node.consume_to(offset), [offset]);
        node = node.restart_without(&[]);
    }

    // After a reset, the stored leader epoch is 0 again.
    node.produce(2..6);
    assert_eq!(node.consume_to(5), [2, 3, 4, 5]);
    node.reset_to(4);
    assert_eq!(node.consume_to(5), [4, 5]);
    node = node.restart_without(&[]);
    node.produce(6..9);
    assert_eq!(node.consume_to(8), [6, 7, 8]);

    node.reset_to(8);
    node = node.restart_without(&[]);
    assert_eq!(node.consume_to(8), [8]);
}

#[test]
fn a_reset_beyond_the_log_end_is_no_loss() {
    let node = Node::new("latest").restart_without(&[]);
    node.produce(0..2);
    node.reset_to(5);

    let mut member = Member::join(&node.broker, "a");
    let request = ShareFetchRequest {
        max_wait_ms: 500,
        ..member.fetch_request(10)
    };
    assert_eq!(member.connection.errors(&request, 2), []);
    node.produce(2..7);
    assert_eq!(accept_to(&mut member, 6), [5, 6]);
}

#[test]
fn a_state_without_a_log_epoch_is_repaired_only_if_it_lies_beyond_the_log_end() {
    for (end_after_restart, new_end) in [(10, 12), (4, 6)] {
        let node = Node::new("earliest").restart_without(&[]);
        node.produce(0..10);
        // The stored leader epoch stays below that of the records.
        Member::join(&node.broker, "a").write_state_as_kafka(10, Vec::new());

        let node = node.restart_without(&[("t", end_after_restart)]);
        node.produce(end_after_restart..new_end);
        let delivered = node.consume_to(new_end - 1);
        assert_eq!(delivered, Vec::from_iter(end_after_restart..new_end));
    }
}

#[test]
fn a_lost_state_is_created_again() {
    let node = Node::new("latest");
    node.join_and_start().leave();
    node.produce(0..3);
    node.consume_to(2);

    let node = node.restart_without(&[(STATES, 0)]);
    node.produce(3..5);
    assert_eq!(node.consume_to(4), [0, 1, 2, 3, 4]);

    let node = node.restart_without(&[]);
    node.produce(5..6);
    assert_eq!(node.consume_to(5), [5]);
}

#[test]
fn a_deleted_state_is_not_created_again() {
    let node = Node::new("latest");
    node.produce(0..3);
    let mut member = node.join_and_start();
    assert_eq!(member.acknowledge_in(-1, 0, -1, &[]), []);
    assert_eq!(member.send_heartbeat(-1, None).error_code, 0);
    let delete = DeleteGroupsRequest {
        groups_names: vec![GROUP.to_owned()],
        ..Default::default()
    };
    assert_eq!(member.connection.errors(&delete, 2), []);
    let states_end = node.end_offset(STATES);

    member.session_epoch = 0;
    let request = member.fetch_request(10);
    let errors = member.connection.errors(&request, 2);
    assert_eq!(errors, [ErrorCode::UnknownServerError]);
    assert_eq!(node.end_offset(STATES), states_end);
}

#[test]
fn a_group_that_lost_its_first_start_offset_gets_the_new_records() {
    let node = Node::new("latest");
    node.produce(0..3);
    node.join_and_start().leave();

    // Only the record that has initialized the state is left.
    let node = node.restart_without(&[(STATES, 1)]);
    node.produce(3..5);
    assert_eq!(node.consume_to(4), [3, 4]);
}

#[test]
fn a_group_that_its_coordinator_has_lost_keeps_its_progress() {
    // A reset raises the state epoch above the epoch with which the group begins again.
    for resets in [false, true] {
        let node = Node::new("latest");
        node.join_and_start().leave();
        if resets {
            node.reset_to(0);
        }
        node.produce(0..3);
        node.consume_to(2);

        let node = node.restart_without(&[(GROUPS, 0)]);
        node.produce(3..5);
        assert_eq!(node.consume_to(4), [3, 4]);
    }
}

#[test]
fn offsets_can_be_reset_after_the_group_epoch_has_gone_back() {
    let node = Node::new("latest");
    node.join_and_start().leave();
    let groups_end = node.end_offset(GROUPS);
    node.produce(0..3);
    node.consume_to(2);
    node.reset_to(3);

    let node = node.restart_without(&[(GROUPS, groups_end)]);
    node.reset_to(1);
    assert_eq!(node.consume_to(2), [1, 2]);
}

#[test]
fn an_unfinished_deletion_of_offsets_keeps_no_progress() {
    let node = Node::new("earliest");
    node.produce(0..3);
    node.consume_to(2);
    let groups_end = node.end_offset(GROUPS);
    let states_end = node.end_offset(STATES);

    let topic = DeleteShareGroupOffsetsRequestTopic {
        topic_name: "t".to_owned(),
        ..Default::default()
    };
    let delete = DeleteShareGroupOffsetsRequest {
        group_id: GROUP.to_owned(),
        topics: vec![topic],
        ..Default::default()
    };
    assert_eq!(node.broker.connect().errors(&delete, 0), []);

    // Only the record that begins the deletion is left.
    let node = node.restart_without(&[(GROUPS, groups_end + 1), (STATES, states_end)]);
    assert_eq!(node.consume_to(2), [0, 1, 2]);
}

#[test]
fn snapshots_are_synced_before_older_records_are_pruned() {
    let (_keep, dir) = data_dir();
    let dir_text = dir.display().to_string();
    let mut options = vec!["--data", &dir_text];
    for setting in [
        "group.share.assignment.interval.ms=0",
        "share.coordinator.state.topic.num.partitions=1",
        "share.coordinator.snapshot.update.records.per.snapshot=0",
        "share.coordinator.state.topic.prune.interval.ms=100",
        "log.initial.task.delay.ms=0",
        "log.flush.offset.checkpoint.interval.ms=100",
    ] {
        options.extend(["--override", setting]);
    }
    let broker = Broker::start_with(&options);
    create_topic_and_group(&broker, 1);
    assert_eq!(accept_to(&mut Member::join(&broker, "a"), 0), [0]);

    let checkpoint = |name: &str| -> Option<i64> {
        let text = std::fs::read_to_string(dir.join(name)).ok()?;
        let line = text.lines().find(|line| line.starts_with(STATES))?;
        line.rsplit(' ').next()?.parse().ok()
    };
    let log_start_offset = eventually("the log is pruned", || {
        checkpoint("log-start-offset-checkpoint").filter(|&offset| offset > 0)
    });
    wait_until("the first snapshot is synced", || {
        checkpoint("recovery-point-offset-checkpoint") > Some(log_start_offset)
    });
}

/// Starts a cluster in which broker 1 leads `t`, and broker 2 has the coordinators.
fn start_two_brokers() -> TieredCluster {
    let cluster = TieredCluster::start(2, &["group.share.assignment.interval.ms=0"]);
    for (topic, broker_id) in [("t", 1), (GROUPS, 2), (STATES, 2)] {
        cluster.tool(&format!(
            "kafka-topics --create --topic {topic} --replica-assignment {broker_id} --config \
             remote.storage.enable=false --config retention.ms=-1"
        ));
    }
    set_group_config(
        &mut cluster.leader("t"),
        "share.auto.offset.reset",
        "earliest",
    );
    cluster
}

fn join_at_leader(cluster: &TieredCluster, member_id: &'static str) -> Member {
    Member {
        connection: cluster.leader("t"),
        ..Member::join(cluster.node(2), member_id)
    }
}

#[test]
fn a_new_epoch_of_the_same_leader_is_no_loss() {
    let mut cluster = start_two_brokers();
    let mut member = join_at_leader(&cluster, "a");
    produce(&mut cluster.leader("t"), 0..2);
    assert_eq!(accept_to(&mut member, 1), [0, 1]);

    let first_epoch = cluster.partition("t").expect("a partition").leader_epoch;
    for replicas in [&[1, 2][..], &[1]] {
        reassign(&cluster, replicas);
        await_isr(&cluster, "t", replicas);
    }
    wait_until("the leader epoch has risen", || {
        let partition = cluster.partition("t").expect("a partition");
        partition.leader_epoch > first_epoch
    });
    produce(&mut cluster.leader("t"), 2..6);
    assert_eq!(accept_to(&mut member, 5), [2, 3, 4, 5]);

    stop(&mut cluster, 1);
    cluster.start_node(1);
    produce(&mut cluster.leader("t"), 6..7);
    assert_eq!(accept_to(&mut join_at_leader(&cluster, "b"), 6), [6]);
}

#[test]
#[ignore = "slow"]
fn the_leader_and_the_coordinator_may_lose_writes_while_the_other_stays_up() {
    let mut cluster = start_two_brokers();
    let restart_without = |cluster: &mut TieredCluster, id, topic, offset| {
        cluster.take(id).kill();
        truncate(&cluster.data(id), topic, offset);
        cluster.start_node(id);
    };
    produce(&mut cluster.leader("t"), 0..2);
    let mut member = join_at_leader(&cluster, "a");
    assert_eq!(accept_to(&mut member, 1), [0, 1]);

    restart_without(&mut cluster, 2, STATES, 0);
    produce(&mut cluster.leader("t"), 2..6);
    assert_eq!(accept_to(&mut member, 5), [0, 1, 2, 3, 4, 5]);

    restart_without(&mut cluster, 1, "t", 4);
    produce(&mut cluster.leader("t"), 4..8);
    let mut member = join_at_leader(&cluster, "b");
    assert_eq!(accept_to(&mut member, 7), [4, 5, 6, 7]);
}
