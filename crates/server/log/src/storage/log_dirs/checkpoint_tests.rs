//! Tests that checkpoints never keep offsets that the log has truncated.

use super::tests::{Node, tp};
use super::*;
use crate::storage::log::tests::{START_MS, plain_batch, produce};

/// Creates a node with partition 0 in all four checkpoints: log start offset 5, and 10 in the rest.
fn node_with_checkpoints() -> (Node, LogDirs) {
    let node = Node::new(1);
    let dirs = node.start();
    let log = node.create(&dirs, 0);
    for _ in 0..10 {
        produce(&log, &plain_batch(START_MS, &["a"]));
    }
    log.delete_records_before(5).expect("deleted");
    log.cleaning().set_cleaned_to(Some(10));
    log.flush().expect("flushed");
    dirs.checkpoint_dir(0).expect("written");
    assert_eq!(checkpointed_offsets(&node), [10, 5, 10, 10]);
    (node, dirs)
}

fn checkpointed_offsets(node: &Node) -> [i64; 4] {
    [
        RECOVERY_POINT_CHECKPOINT,
        LOG_START_OFFSET_CHECKPOINT,
        HIGH_WATERMARK_CHECKPOINT,
        CLEANER_OFFSET_CHECKPOINT,
    ]
    .map(|name| {
        checkpoint::read_offsets(&node.dirs[0].path().join(name))
            .expect("read")
            .get(&tp(0))
            .copied()
            .unwrap_or(0)
    })
}

#[test]
fn a_truncation_lowers_the_checkpoints_before_it_returns() {
    let (node, dirs) = node_with_checkpoints();
    let log = dirs.log(&tp(0)).expect("there");
    log.truncate_to(7).expect("cut");
    assert_eq!(checkpointed_offsets(&node), [7, 5, 7, 7]);
    log.truncate_fully_and_start_at(2).expect("emptied");
    assert_eq!(checkpointed_offsets(&node), [2; 4]);
}

#[test]
fn a_recovery_that_cuts_the_log_lowers_the_checkpoints() {
    let (node, dirs) = node_with_checkpoints();
    let log = dirs.log(&tp(0)).expect("there");
    let (path, size) = (log.segment_paths().remove(0), log.size_bytes());
    drop((dirs, log));
    fs::set_len(
        &fs::open_for_writing(&path).expect("opened"),
        &path,
        size / 10 * 8,
    )
    .expect("cut");
    let dirs = node.start();
    assert_eq!(dirs.log(&tp(0)).expect("there").log_end_offset(), 8);
    let [recovery_point, start, _, cleaned_to] = checkpointed_offsets(&node);
    assert_eq!((recovery_point, start, cleaned_to), (8, 5, 8));
}

#[test]
fn a_removed_partition_directory_leaves_no_stale_checkpoints() {
    let (node, dirs) = node_with_checkpoints();
    drop(dirs);
    fs::remove_dir_all(&node.dirs[0].path().join("t-0")).expect("removed");
    node.create(&node.start(), 0);
    assert_eq!(checkpointed_offsets(&node), [0; 4]);
}

#[test]
fn a_partition_whose_segments_were_removed_keeps_its_start() {
    let (node, dirs) = node_with_checkpoints();
    fs::remove_file(&dirs.log(&tp(0)).expect("there").segment_paths()[0]).expect("removed");
    drop(dirs);
    node.start().shutdown(1);
    assert_eq!(node.start().log(&tp(0)).expect("there").log_end_offset(), 5);
}

#[test]
fn deleted_records_stay_deleted_after_a_kill() {
    let (node, dirs) = node_with_checkpoints();
    let log = dirs.log(&tp(0)).expect("there");
    log.delete_records_before(6).expect("deleted");
    assert_eq!(checkpointed_offsets(&node)[1], 6);
    log.maybe_increment_log_start_offset(7).expect("followed");
    assert_eq!(
        checkpointed_offsets(&node)[1],
        6,
        "a follower's logs share one write"
    );
    dirs.remove_deleted();
    drop((dirs, log));
    assert_eq!(
        node.start().log(&tp(0)).expect("there").log_start_offset(),
        7
    );
}

#[test]
fn the_small_files_of_many_logs_are_synced_in_the_background() {
    let node = Node::new(1);
    let dirs = node.start();
    let logs: Vec<_> = (0..40).map(|index| node.create(&dirs, index)).collect();
    let epochs = |log: &Log| {
        checkpoint::read_epochs(&log.dir().join(checkpoint::LEADER_EPOCH_CHECKPOINT)).expect("read")
    };
    dirs.remove_deleted();
    for log in &logs {
        produce(log, &plain_batch(START_MS, &["a"]));
        assert_eq!(epochs(log), []);
    }

    // A check of a running or killed broker accepts the missing epochs.
    let mut findings = Vec::new();
    crate::storage::check::Checker::new(&mut |finding| findings.push(finding), &|_| {})
        .check_dir(node.dirs[0].path())
        .expect("checked");
    assert!(findings.is_empty(), "{findings:?}");

    dirs.remove_deleted();
    for log in &logs {
        assert_eq!(epochs(log), [(0, 0)]);
        assert!(!log.prepare_small_files(), "a roll would have to sync");
    }
}
