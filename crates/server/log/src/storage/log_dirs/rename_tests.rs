//! Tests of renaming logs under the rules of NTFS. Either a reader prevents the rename of every
//! directory, or another program also prevents that of a segment's file.

use std::io::ErrorKind;

use super::damage_tests::{Replica, overwrite, transactional_replica};
use super::tests::{complete_move, tp};
use super::*;
use crate::storage::check::Checker;
use crate::storage::cleaner::tests::{clean_within, committed};
use crate::storage::fs::faults;
use crate::storage::log::FetchIsolation;
use crate::storage::log::tests::{START_MS, bytes_of, plain_batch, produce};

fn deny_directories() {
    faults::deny_renames(Path::is_dir);
}

/// Also denies the last segment of `t-0`, so that the files before it must be moved back.
fn deny_a_segment() {
    faults::deny_renames(|path| {
        let is_segment = |path: &Path| path.extension().is_some_and(|found| found == "log");
        let Some(dir) = path.parent().filter(|dir| dir.ends_with("t-0")) else {
            return path.is_dir();
        };

        let entries = std::fs::read_dir(dir).expect("listed");
        let paths = entries.map(|entry| entry.expect("listed").path());
        paths.filter(|path| is_segment(path)).max().as_deref() == Some(path)
    });
}

/// Returns the names of the directories, each without its random part.
fn names_in(replica: &Replica, disk: usize) -> Vec<String> {
    let shorten = |path: &PathBuf| {
        let name = path.file_name().expect("a name").to_string_lossy();
        match name.split_once('.') {
            Some((partition, rest)) => format!("{partition}{}", &rest[32..]),
            None => name.into_owned(),
        }
    };
    let paths = fs::list_dirs(replica.node.dirs[disk].path()).expect("listed");
    paths.iter().map(shorten).collect()
}

fn recreate(replica: &Replica) -> Result<Arc<Log>, LogDirsError> {
    let first_disk = Some(Uuid::from_u128(1000));
    let config = Arc::new(LogConfig::default());
    replica
        .dirs
        .create(&tp(0), Uuid::from_u128(6), first_disk, config)
}

fn damaged_replica_and_source() -> [Replica; 2] {
    let [replica, source] = [true; 2].map(transactional_replica);
    clean_within(&source.log(), &source.node.clock, 1 << 20).expect("compacted");
    overwrite(&replica.segment(0), 0, &[0; 300]);
    replica.scrub();
    [replica, source]
}

#[test]
fn a_partition_is_deleted_and_created_again_while_it_is_read() {
    let replica = transactional_replica(false);
    let old = replica.log();
    let read = || {
        old.read(0, 1000, true, FetchIsolation::LogEnd)
            .expect("read")
    };
    let in_flight = read().records;
    let content = bytes_of(&in_flight);

    deny_directories();
    replica.dirs.delete(&tp(0)).expect("deleted");
    let new = recreate(&replica).expect("created");
    produce(&new, &plain_batch(START_MS, &["new"]));

    assert_eq!(names_in(&replica, 0), ["t-0", "t-0-delete"]);
    assert_eq!(bytes_of(&in_flight), content);
    assert_eq!(bytes_of(&read().records), content);
    assert_eq!(replica.restart(|_| {}).log().log_end_offset(), 1);
}

#[test]
fn a_denied_deletion_keeps_the_disk_online_and_is_tried_again() {
    let replica = transactional_replica(false);
    let dir = replica.log().dir();
    let files = fs::list(&dir).expect("listed");

    deny_a_segment();
    let error = replica.dirs.delete(&tp(0)).expect_err("denied");
    assert!(error.to_string().contains("close the program"), "{error}");
    replica.dirs.remove_deleted();
    recreate(&replica).expect_err("it would have the old records");
    assert!(!replica.dirs.has_offline_directory());
    assert_eq!(names_in(&replica, 0), ["t-0"]);
    assert_eq!(fs::list(&dir).expect("listed"), files);

    faults::clear();
    replica.dirs.remove_deleted();
    assert_eq!(recreate(&replica).expect("created").log_end_offset(), 0);
    assert_eq!(names_in(&replica, 0), ["t-0", "t-0-delete"]);
}

#[test]
fn a_crash_at_any_step_leaves_all_segments_under_one_name() {
    for operations in 0.. {
        let replica = transactional_replica(false);
        let content = replica.content();
        deny_directories();
        faults::fail_with(operations, ErrorKind::Other);
        let is_renamed = replica.dirs.mark_stray(&tp(0)).is_ok();
        faults::clear();

        drop(replica.dirs);
        let log_dir = replica.node.dirs[0].path();
        let can_check = || {
            Checker::new(&mut |_| (), &|_| ())
                .check_dir(log_dir)
                .is_ok()
        };
        let is_split = fs::list_dirs(log_dir).expect("listed").len() > 1;
        assert!(!(is_split && can_check()), "after {operations}");

        let dirs = replica.node.start();
        assert!(!dirs.has_offline_directory() && can_check());
        let found = fs::list_dirs(log_dir).expect("listed");
        assert_eq!(found.len(), 1, "after {operations}: {found:?}");

        let mut segments = fs::list(&found[0]).expect("listed");
        segments.retain(|path| path.extension().is_some_and(|found| found == "log"));
        let read = |path: &PathBuf| fs::read(path).expect("read");
        // Only recovery trims the active segment's file, and a stray log is not recovered.
        let stored: Vec<u8> = segments.iter().flat_map(read).collect();
        assert!(stored.starts_with(&content), "{operations}");

        if is_renamed {
            assert!(operations > 10 && dirs.log(&tp(0)).is_none());
            break;
        }
    }
}

#[test]
fn a_replica_moves_there_and_back() {
    let replica = transactional_replica(false);
    let records = committed(&replica.log(), 1000);

    deny_directories();
    for disk in [1, 0] {
        let path = replica.node.dirs[disk].path();
        replica.dirs.begin_move(&tp(0), path).expect("begun");
        assert_eq!(complete_move(&replica.dirs, 0).dir(), path.join("t-0"));
    }

    assert_eq!(names_in(&replica, 1), ["t-0-delete"]);
    assert_eq!(committed(&replica.restart(|_| {}).log(), 1000), records);
}

#[test]
fn a_move_ends_after_its_renames_were_denied() {
    let replica = transactional_replica(false);
    let dirs = &replica.dirs;
    let records = committed(&replica.log(), 1000);
    let [source, target] = [0, 1].map(|disk| replica.node.dirs[disk].path());
    dirs.begin_move(&tp(0), target).expect("begun");
    while dirs.copy_to_future(&tp(0), 1000).expect("copied") > 0 {}

    faults::deny_renames(|path| {
        let name = path.to_string_lossy();
        name.contains("-future") && (path.is_dir() || name.ends_with(".log"))
    });
    dirs.promote_future(&tp(0)).expect_err("the copy is in use");
    assert_eq!(replica.log().dir(), source.join("t-0"));

    deny_a_segment();
    assert_eq!(complete_move(dirs, 0).dir(), target.join("t-0"));
    dirs.begin_move(&tp(0), source)
        .expect_err("the old log is still there");

    faults::clear();
    dirs.remove_deleted();
    assert!(!dirs.has_offline_directory());
    assert_eq!(names_in(&replica, 0), ["t-0-delete"]);
    assert_eq!(committed(&replica.log(), 1000), records);
}

#[test]
fn a_log_is_rebuilt_and_its_quarantine_is_deleted() {
    let [replica, source] = damaged_replica_and_source();

    deny_a_segment();
    replica.repair_from(&source).expect_err("denied");
    assert!(replica.log().is_open() && replica.log().has_damage());
    assert_eq!(names_in(&replica, 0), ["t-0", "t-0-stray"]);

    deny_directories();
    assert!(replica.repair_from(&source).expect("repaired"));
    let entries = replica.dirs.quarantine_entries();
    replica
        .dirs
        .delete_quarantined(&entries[0], "it is a test")
        .expect("deleted");
    replica.dirs.remove_deleted();

    assert_eq!(names_in(&replica, 0), ["t-0"]);
    assert_eq!(
        committed(&replica.restart(|_| {}).log(), 1000),
        committed(&source.log(), 1000)
    );
}
