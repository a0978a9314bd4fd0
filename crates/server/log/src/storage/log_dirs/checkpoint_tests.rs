//! Tests that checkpoints never keep offsets that the log has truncated.

use super::tests::{Node, tp};
use super::*;
use crate::storage::log::FetchIsolation;
use crate::storage::log::tests::{START_MS, plain_batch, produce, records_from};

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
    let path = log.segment_paths().remove(0);
    let size = log.size_bytes();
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

/// Creates partition 0 with segments at the offsets 0, 2, 4 and 6, and checkpoints it.
fn node_with_segments() -> (Node, LogDirs, Arc<Log>) {
    let node = Node::new(1);
    let dirs = node.start();
    let log = node.create(&dirs, 0);
    for _ in 0..4 {
        log.roll().expect("rolled");
        produce(&log, &plain_batch(START_MS, &["a", "b"]));
    }
    dirs.checkpoint_offsets();
    (node, dirs, log)
}

fn remove_files(log: &Log, is_chosen: impl Fn(&str) -> bool) {
    for path in fs::list(&log.dir()).expect("listed") {
        if is_chosen(&path.file_name().expect("a name").to_string_lossy()) {
            fs::remove_file(&path).expect("removed");
        }
    }
}

fn remove_segment(log: &Log, base_offset: i64) {
    remove_files(log, |name| name.starts_with(&format!("{base_offset:020}")));
}

/// Starts the node, and returns the log's start offset and the bounds of its gaps.
fn start_and_gaps(node: &Node) -> (i64, Vec<(i64, i64)>) {
    let log = node.start().log(&tp(0)).expect("loaded");
    let gaps = log.unexplained_gaps().expect("read");
    let bounds = gaps.iter().map(|gap| (gap.start, gap.end)).collect();
    (log.log_start_offset(), bounds)
}

#[test]
fn lost_first_segments_are_a_gap_and_do_not_move_the_log_start() {
    for is_clean in [true, false] {
        let (node, dirs, log) = node_with_segments();
        if is_clean {
            dirs.shutdown(1);
        }
        remove_segment(&log, 0);
        remove_segment(&log, 2);
        drop((dirs, log));

        for _ in 0..2 {
            assert_eq!(start_and_gaps(&node), (0, vec![(0, 4)]), "{is_clean}");
        }

        // Without a repair, readers skip the gap, and it expires with the segment after it.
        let log = node.start().log(&tp(0)).expect("loaded");
        assert!(!log.has_damage());
        let records = records_from(&log, 0, 1000, FetchIsolation::LogEnd);
        assert!(records.iter().map(|record| record.offset).eq(4..8));
        log.update_high_watermark(8);
        assert_eq!(log.delete_old_segments().expect("applied"), 0);
        node.clock.advance(log.config().retention_ms + 10);
        assert_eq!(log.delete_old_segments().expect("applied"), 3);
    }
}

#[test]
fn a_kill_just_after_retention_is_not_a_lost_segment() {
    for is_full in [false, true] {
        let (node, dirs, log) = node_with_segments();
        log.maybe_increment_log_start_offset(4).expect("followed");
        if is_full {
            fs::faults::set_free_space(0);
        }
        let deleted = log.delete_old_segments();
        fs::faults::clear();
        assert_eq!(deleted.expect("applied"), 2);
        if !is_full {
            remove_files(&log, |name| name.ends_with(".log.deleted"));
            remove_segment(&log, 0);
            remove_segment(&log, 2);
        }
        drop((dirs, log));

        assert_eq!(checkpointed_offsets(&node)[1], 0);
        assert_eq!(start_and_gaps(&node), (4, vec![]), "{is_full}");
    }
}

#[test]
fn the_directories_of_other_programs_have_no_lost_first_segment() {
    // Earlier releases write no entry. Kafka's tiered logs have one, but no sync marker.
    for is_kafka in [false, true] {
        let (node, dirs, log) = node_with_segments();
        remove_segment(&log, 0);
        if is_kafka {
            remove_files(&log, |name| name.ends_with(".deleted"));
        } else {
            let checkpoint = node.dirs[0].path().join(LOG_START_OFFSET_CHECKPOINT);
            fs::write(&checkpoint, b"0\n0\n").expect("written");
        }
        drop((dirs, log));

        if is_kafka {
            // This run stops before it knows the topic's config.
            node.start().shutdown(1);
        }
        assert_eq!(start_and_gaps(&node), (2, vec![]), "{is_kafka}");
    }
}
