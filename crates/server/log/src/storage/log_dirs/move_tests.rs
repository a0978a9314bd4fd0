//! Tests of moves between log directories with retries, disk failures and abandoned copies.

use std::io::ErrorKind;

use super::tests::{Node, complete_move, tp};
use super::*;
use crate::storage::cleaner::tests::batch;
use crate::storage::log::tests::{START_MS, plain_batch, produce};

/// Creates a five-record replica whose future log on the second disk is not yet promoted.
fn node_with_future_replica() -> (Node, LogDirs) {
    let node = Node::new(2);
    let dirs = node.start();
    let log = node.create(&dirs, 0);
    for sequence in 0..5 {
        produce(&log, &batch(1, sequence, false, &[("key", Some("value"))]));
    }
    assert!(dirs.begin_move(&tp(0), node.dirs[1].path()).expect("begun"));
    while dirs.copy_to_future(&tp(0), 1000).expect("copied") > 0 {}
    (node, dirs)
}

fn fail_directory(dirs: &LogDirs, dir: &Path) {
    dirs.fail(dir, &StorageError::new(dir, ErrorKind::Other.into()));
}

fn count_dirs_with_records(dir: &Path, suffix: &str) -> usize {
    let has_records = |path: &Path| {
        fs::size(&path.join(format!("{:020}.log", 0)))
            .expect("read")
            .is_some_and(|size| size > 0)
    };
    fs::list_dirs(dir)
        .expect("listed")
        .iter()
        .filter(|path| path.to_string_lossy().ends_with(suffix) && has_records(path))
        .count()
}

#[test]
fn a_moved_replica_knows_the_last_five_batches_of_a_producer() {
    let (_node, dirs) = node_with_future_replica();
    let moved = complete_move(&dirs, 0);
    for sequence in 0..5 {
        let info = produce(
            &moved,
            &batch(1, sequence, false, &[("key", Some("value"))]),
        );
        assert_eq!(
            (info.duplicate, info.first_offset),
            (true, i64::from(sequence))
        );
    }
}

#[test]
fn a_moved_replica_knows_producers_whose_records_were_deleted() {
    let node = Node::new(2);
    let dirs = node.start();
    let log = node.create(&dirs, 0);
    produce(&log, &batch(1, 0, false, &[("key", Some("value"))]));
    log.delete_records_before(1).expect("deleted");
    produce(&log, &plain_batch(START_MS, &["a"]));
    dirs.begin_move(&tp(0), node.dirs[1].path()).expect("begun");
    assert_eq!(
        complete_move(&dirs, 0).active_producers(),
        log.active_producers()
    );
}

#[test]
fn the_start_and_the_high_watermark_survive_a_kill_after_a_move() {
    let (node, dirs) = node_with_future_replica();
    dirs.log(&tp(0))
        .expect("there")
        .delete_records_before(3)
        .expect("deleted");
    complete_move(&dirs, 0);
    drop(dirs);
    let log = node.start().log(&tp(0)).expect("there");
    assert_eq!((log.log_start_offset(), log.high_watermark()), (3, 5));
}

#[test]
fn the_future_replica_survives_a_source_disk_failure() {
    let (node, dirs) = node_with_future_replica();
    fail_directory(&dirs, node.dirs[0].path());
    assert_eq!(
        dirs.copy_to_future(&tp(0), 1000).expect("nothing to copy"),
        0
    );
    assert!(dirs.promote_future(&tp(0)).expect("looked at").is_none());
    assert_eq!(
        count_dirs_with_records(node.dirs[1].path(), FUTURE_DIR_SUFFIX),
        1
    );
}

#[test]
fn a_move_ends_when_its_destination_fails() {
    let (node, dirs) = node_with_future_replica();
    fail_directory(&dirs, node.dirs[1].path());
    let _ = dirs.copy_to_future(&tp(0), 1000);
    assert!(
        dirs.future_replicas().is_empty() && dirs.log(&tp(0)).expect("there").cleaning().is_idle()
    );
}

#[test]
fn an_orphaned_future_replica_is_promoted_or_marked_stray() {
    for (assigned, end, strays) in [(1001, 5, 0), (1000, 0, 1)] {
        let (node, dirs) = node_with_future_replica();
        drop(dirs);
        fs::remove_dir_all(&node.dirs[0].path().join("t-0")).expect("removed");

        let dirs = node.start();
        let log = dirs
            .create(
                &tp(0),
                Uuid::from_u128(5),
                Some(Uuid::from_u128(assigned)),
                Arc::default(),
            )
            .expect("created");

        dirs.copy_to_future(&tp(0), 1000).expect("nothing to copy");
        assert_eq!(
            (
                log.log_end_offset(),
                count_dirs_with_records(node.dirs[1].path(), STRAY_DIR_SUFFIX)
            ),
            (end, strays)
        );
    }
}

#[test]
fn a_future_replica_of_an_older_topic_is_not_resumed() {
    let (node, dirs) = node_with_future_replica();
    drop(dirs);
    crate::storage::partition_metadata::write(&node.dirs[0].path().join("t-0"), Uuid::from_u128(6))
        .expect("written");
    let dirs = node.start();
    dirs.copy_to_future(&tp(0), 1000).expect("nothing to copy");
    assert!(dirs.promote_future(&tp(0)).expect("looked at").is_none());
    assert_eq!(
        count_dirs_with_records(node.dirs[1].path(), STRAY_DIR_SUFFIX),
        1
    );
}

#[test]
fn the_new_directory_is_reported_only_while_the_move_can_complete() {
    let old = Some(Uuid::from_u128(1000));
    let new = Some(Uuid::from_u128(1001));
    for end in 0..4 {
        let (node, dirs) = node_with_future_replica();
        assert_eq!(dirs.announced_directory_of(&tp(0)), old);
        assert_eq!(
            (
                dirs.prepare_future_promotion(&tp(0)).expect("synced"),
                dirs.announced_directory_of(&tp(0))
            ),
            (new, new)
        );

        match end {
            0 | 1 => fail_directory(&dirs, node.dirs[end].path()),
            2 => dirs.cancel_move(&tp(0)).expect("cancelled"),
            _ => drop(complete_move(&dirs, 0)),
        }

        assert_eq!(
            dirs.announced_directory_of(&tp(0)),
            if end < 3 { old } else { new }
        );
    }
}

#[test]
fn an_orphaned_future_replica_is_kept_while_assigned() {
    let (node, dirs) = node_with_future_replica();
    drop(dirs);
    fs::remove_dir_all(&node.dirs[0].path().join("t-0")).expect("removed");
    let dirs = node.start();
    dirs.mark_abandoned_futures_stray(|_, _| true);
    assert_eq!(
        count_dirs_with_records(node.dirs[1].path(), FUTURE_DIR_SUFFIX),
        1
    );
    dirs.mark_abandoned_futures_stray(|_, _| false);
    assert_eq!(
        (
            count_dirs_with_records(node.dirs[1].path(), STRAY_DIR_SUFFIX),
            dirs.future_replicas().len()
        ),
        (1, 0)
    );
}
