use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchViewMut, Batches};

use super::*;
use crate::storage::check::Checker;
use crate::storage::checkpoint::{
    CLEANER_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, offsets_text,
};
use crate::storage::cleaner::tests::{batch, clean_within, compacted};
use crate::storage::config::LogConfig;
use crate::storage::fs;
use crate::storage::log::tests::{Fixture, START_MS, plain_batch};
use crate::storage::log::{AppendOrigin, Log};
use crate::storage::segment::{LOG_SUFFIX, segment_path};

/// A stopped node with a replica of `t-0`.
struct Node {
    fixture: Fixture,
    high_watermark: i64,
    cleaned_to: Option<i64>,
}

impl Node {
    /// Creates a node with one committed two-record batch per (leader epoch, value) pair.
    fn with_batches(batches: &[(i32, &str)]) -> Node {
        Node::with_config(LogConfig::default(), batches)
    }

    fn with_config(config: LogConfig, batches: &[(i32, &str)]) -> Node {
        let fixture = Fixture::new(config);
        let log = fixture.open();
        for (epoch, text) in batches {
            let batch = plain_batch(START_MS, &[text, "second"]);
            log.append_as_leader(&batch, *epoch, AppendOrigin::Client)
                .expect("appended");
        }
        Node::from_stopped_log(fixture, &log)
    }

    fn from_stopped_log(fixture: Fixture, log: &Log) -> Node {
        log.flush().expect("flushed");
        log.close().expect("closed");
        Node {
            fixture,
            high_watermark: log.log_end_offset(),
            cleaned_to: None,
        }
    }

    fn with_high_watermark(self, high_watermark: i64) -> Node {
        Node {
            high_watermark,
            ..self
        }
    }

    fn damage(&self, segment: i64, change: impl FnOnce(&mut Vec<u8>)) {
        let path = segment_path(&self.fixture.options().dir, segment, LOG_SUFFIX, "");
        let mut content = fs::read(&path).expect("read");
        change(&mut content);
        fs::write(&path, &content).expect("written");
    }

    fn check(&self) -> CheckedLog {
        let dir = self.fixture.dir.path();
        let partition = TopicPartition::new("t", 0);
        let write = |name, offset| {
            fs::write(
                &dir.join(name),
                offsets_text([(&partition, offset)]).as_bytes(),
            )
            .expect("written")
        };
        write(HIGH_WATERMARK_CHECKPOINT, self.high_watermark);
        if let Some(cleaned_to) = self.cleaned_to {
            write(CLEANER_OFFSET_CHECKPOINT, cleaned_to);
        }
        let mut report = |_| {};
        let progress = |_| {};
        let mut checker = Checker::new(&mut report, &progress);
        checker.check_dir(dir).expect("checked");
        checker.logs.remove(0)
    }
}

/// Compares the replicas of nodes 1, 2 and so on.
fn compare_nodes(nodes: &[&Node]) -> Vec<Difference> {
    let logs: Vec<CheckedLog> = nodes.iter().map(|node| node.check()).collect();
    let replicas: Vec<Replica<'_>> = (1..)
        .zip(&logs)
        .map(|(node_id, log)| Replica { node_id, log })
        .collect();
    compare(&replicas).expect("compared")
}

/// Asserts that there is exactly one difference, and returns `is_fault` and its message.
fn single_difference(nodes: &[&Node]) -> (bool, String) {
    let mut found = compare_nodes(nodes);
    assert_eq!(found.len(), 1, "{found:#?}");
    let found = found.remove(0);
    (found.is_fault, found.problem)
}

fn expected_fault(problem: &str) -> (bool, String) {
    (true, problem.to_owned())
}

fn expected_note(problem: &str) -> (bool, String) {
    (false, problem.to_owned())
}

const FULL_LOG: &[(i32, &str)] = &[(0, "a"), (0, "b"), (1, "c"), (1, "d"), (1, "e")];

#[test]
fn equal_replicas_may_have_different_segments_and_beginnings() {
    let small = LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    };
    let one = Node::with_batches(FULL_LOG);
    let two = Node::with_config(small.clone(), FULL_LOG);
    let late = Node::with_config(small, FULL_LOG);
    let dir = late.fixture.options().dir;
    for segment in [0, 2] {
        fs::remove_file(&segment_path(&dir, segment, LOG_SUFFIX, "")).expect("removed");
    }
    assert_eq!(late.check().log_start_offset, 4);
    assert_eq!(compare_nodes(&[&one, &two, &late]), []);
    assert_eq!(compare_nodes(&[&late, &two, &one]), []);
}

#[test]
fn a_differing_record_is_reported_with_its_position() {
    let one = Node::with_batches(FULL_LOG);
    let two = Node::with_batches(FULL_LOG);
    let other = Node::with_batches(&[(0, "a"), (0, "b"), (1, "x"), (1, "d"), (1, "e")]);
    let found = compare_nodes(&[&one, &other, &two]);
    let size = plain_batch(START_MS, &["a", "second"]).len() as u64;
    assert_eq!(found.len(), 1, "{found:#?}");
    assert_eq!(
        (found[0].is_fault, found[0].offset, found[0].position),
        (true, 4, Some(2 * size))
    );
    assert_eq!(
        (&found[0].nodes[..], &found[0].others[..]),
        (&[2][..], &[1, 3][..])
    );
    assert_eq!(
        found[0].path,
        segment_path(&other.fixture.options().dir, 0, LOG_SUFFIX, "")
    );
    assert_eq!(
        found[0].problem,
        "t-0 on node 2 differs from nodes 1 and 3 at offsets 4 to 5"
    );
    assert_eq!(
        compare_nodes(&[&other, &one, &two])[0].nodes,
        [1],
        "two equal replicas are more likely to be right"
    );

    let third = Node::with_batches(&[(0, "a"), (0, "b"), (1, "y")]);
    assert_eq!(
        compare_nodes(&[&one, &other, &third]).len(),
        2,
        "each replica that differs is named"
    );
}

#[test]
fn a_difference_above_the_high_watermark_is_a_fault_in_the_same_epoch() {
    let one = Node::with_batches(&[(0, "a"), (0, "b")]).with_high_watermark(2);
    let other = Node::with_batches(&[(0, "a"), (0, "x")]).with_high_watermark(2);
    assert_eq!(
        single_difference(&[&one, &other]),
        expected_fault("t-0 on node 2 differs from node 1 at offsets 2 to 3")
    );
}

#[test]
fn a_deposed_leaders_tail_is_a_fault_only_if_committed() {
    let leader = Node::with_batches(&[(0, "a"), (2, "b"), (2, "c")]);
    let follower = Node::with_batches(&[(0, "a"), (2, "b"), (2, "c")]);
    let deposed =
        Node::with_batches(&[(0, "a"), (1, "x"), (1, "y"), (1, "z")]).with_high_watermark(2);
    let expected = "t-0 on node 1 has records that nodes 2 and 3 replaced, offsets 2 to 7, none \
                    known as committed: they are truncated when the nodes run";
    assert_eq!(
        single_difference(&[&deposed, &leader, &follower]),
        expected_note(expected)
    );
    let expected = "t-0 on node 2 differs from node 1 from offset 2 on: \
                    its committed records of leader epoch 1 were replaced by others of epoch 2";
    assert_eq!(
        single_difference(&[&leader, &deposed.with_high_watermark(3)]),
        expected_fault(expected)
    );
}

#[test]
fn a_batch_whose_epoch_was_changed_is_found() {
    let one = Node::with_batches(FULL_LOG);
    let two = Node::with_batches(FULL_LOG);
    let damaged = Node::with_batches(FULL_LOG);
    damaged.damage(0, |content| {
        BatchViewMut::parse(content)
            .expect("a batch")
            .set_partition_leader_epoch(1)
    });
    assert_eq!(
        single_difference(&[&damaged, &one, &two]),
        expected_fault("t-0 on node 1 differs from nodes 2 and 3 at offsets 0 to 1")
    );
}

#[test]
fn records_after_corruption_are_located_on_other_replicas() {
    let one = Node::with_batches(FULL_LOG);
    let two = Node::with_batches(FULL_LOG);
    let damaged = Node::with_batches(FULL_LOG);
    let size = plain_batch(START_MS, &["a", "second"]).len();
    damaged.damage(0, |content| content[size + 70] ^= 1);
    assert_eq!(damaged.check().end_offset, 2);
    assert_eq!(
        single_difference(&[&one, &two, &damaged]),
        expected_fault("t-0 on node 3 lacks offsets 2 to 9, unlike nodes 1 and 2")
    );
}

#[test]
fn a_missing_segment_is_located_on_other_replicas() {
    let one = Node::with_batches(FULL_LOG);
    let two = Node::with_config(
        LogConfig {
            segment_bytes: 100,
            ..LogConfig::default()
        },
        FULL_LOG,
    );
    fs::remove_file(&segment_path(&two.fixture.options().dir, 4, LOG_SUFFIX, "")).expect("removed");
    assert_eq!(
        single_difference(&[&one, &two]),
        expected_fault("t-0 on node 2 lacks offsets 4 to 5, unlike node 1")
    );
}

#[test]
fn a_shorter_replica_is_not_a_fault() {
    let whole = Node::with_batches(FULL_LOG);
    let short = Node::with_batches(&FULL_LOG[..3]);
    let expected = "t-0 on node 3 ends at offset 6, and on nodes 1 and 2 at 10: it fetches the \
                    rest when the nodes run";
    assert_eq!(
        single_difference(&[&whole, &whole, &short]),
        expected_note(expected)
    );
    let expected = "t-0 on node 2 ends at offset 6, and on node 1 at 10: the next leader decides \
                    whether the rest stays";
    assert_eq!(
        single_difference(&[&whole.with_high_watermark(6), &short]),
        expected_note(expected)
    );
}

/// Returns a node with twelve batches of a compacted topic, two in each segment. The seventh has
/// this value. Later batches replace the records of the first six.
fn compacted_node(value: &str) -> Node {
    let fixture = compacted(200);
    let log = fixture.open();
    for n in 0..12 {
        let key = format!("key-{}", n % 6);
        let value = if n == 6 { value } else { "value" };
        let records = [(key.as_str(), Some(value)), ("same", Some("value"))];
        log.append_as_leader(&batch(1, 2 * n, false, &records), 0, AppendOrigin::Client)
            .expect("appended");
    }
    Node::from_stopped_log(fixture, &log)
}

fn run_compaction(node: Node) -> Node {
    let log = node.fixture.open();
    log.update_high_watermark(log.log_end_offset());
    let end = clean_within(&log, &node.fixture.clock, 1 << 20)
        .expect("cleaned")
        .end_offset;
    log.close().expect("closed");
    Node {
        cleaned_to: Some(end),
        ..node
    }
}

#[test]
fn compaction_on_only_one_node_is_not_reported() {
    let whole = compacted_node("value");
    let cleaned = run_compaction(compacted_node("value"));
    let size = |node: &Node| {
        let paths = fs::list(&node.fixture.options().dir).expect("listed");
        paths
            .iter()
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .map(|path| fs::size(path).expect("a size"))
            .sum()
    };
    let sizes: [Option<u64>; 2] = [size(&whole), size(&cleaned)];
    assert!(sizes[1] < sizes[0], "records were removed: {sizes:?}");
    assert_eq!(compare_nodes(&[&whole, &cleaned, &whole]), []);
}

#[test]
fn a_copy_of_a_compacted_log_is_not_reported() {
    // A copy has all of its batches in the active segment.
    let copy_of = |node: &Node| {
        let fixture = compacted(1 << 20);
        let source = node.fixture.open();
        let log = fixture.open();
        while log.log_end_offset() < source.log_end_offset() {
            log.append_as_follower(
                &source
                    .read_verified(log.log_end_offset(), 1 << 20)
                    .expect("read"),
            )
            .expect("appended");
        }
        Node::from_stopped_log(fixture, &log)
    };

    let whole = copy_of(&compacted_node("value"));
    let cleaned = run_compaction(compacted_node("value"));
    assert_eq!(compare_nodes(&[&cleaned, &whole, &copy_of(&cleaned)]), []);

    // Lacking a batch that survived compaction is a fault.
    let lacking = copy_of(&cleaned);
    lacking.damage(0, |content| {
        let before = Batches::new(content)
            .flatten()
            .take_while(|batch| batch.header().base_offset < 12);
        let position = before.map(|batch| batch.bytes().len()).sum();
        let size = BatchViewMut::parse(&mut content[position..])
            .expect("a batch")
            .header()
            .size_bytes();
        content.drain(position..position + size);
    });
    assert_eq!(
        single_difference(&[&cleaned, &whole, &lacking]),
        expected_fault("t-0 on node 3 lacks offsets 12 to 13, unlike nodes 1 and 2")
    );
}

#[test]
fn records_that_compaction_left_must_be_the_same() {
    let whole = compacted_node("value");
    let other = run_compaction(compacted_node("other"));
    assert_eq!(
        single_difference(&[&whole, &other, &whole]),
        expected_fault("t-0 on node 2 differs from nodes 1 and 3 at offsets 12 to 13")
    );
}

#[test]
fn a_gap_after_the_cleaned_offset_is_reported() {
    let whole = run_compaction(compacted_node("value"));
    let lacking = run_compaction(compacted_node("value"));
    assert_eq!(lacking.check().compacted_to, 20);
    lacking.damage(20, |content| {
        let size = BatchViewMut::parse(content)
            .expect("a batch")
            .header()
            .size_bytes();
        content.drain(..size);
    });
    assert_eq!(
        single_difference(&[&whole, &lacking]),
        expected_fault("t-0 on node 2 lacks offsets 20 to 21, unlike node 1")
    );
}
