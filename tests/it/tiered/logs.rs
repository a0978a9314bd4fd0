//! Tests the local files of a tiered log, without a node or remote store.

use std::path::PathBuf;
use std::sync::Arc;

use ottla_log::storage::accept_loss;
use ottla_log::storage::check::{CheckedLog, Checker, Finding, repair, restore};
use ottla_log::storage::checkpoint::{
    LEADER_EPOCH_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, read_offsets,
};
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::errors::ReadError;
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_log::storage::log::tier::TierConfig;
use ottla_log::storage::log::{AbortedTransaction, AppendOrigin, FetchIsolation, Log};
use ottla_log::storage::log_dirs::{LogDirs, LogDirsOptions};
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord};
use ottla_wire::protocol::compression::Compression;
use proptest::prelude::*;
use test_support::records::{batch, batch_of};

const PRODUCER: i64 = 7;
/// The (leader epoch, start offset) pairs of [`Disks::with_records`], one segment each.
const EPOCHS: [(i32, i64); 4] = [(0, 0), (1, 3), (2, 6), (3, 9)];
/// The aborted transaction, whose marker is at offset 10.
const ABORTED: [AbortedTransaction; 1] = [AbortedTransaction {
    producer_id: PRODUCER,
    first_offset: 1,
}];

fn tiered() -> Option<TierConfig> {
    Some(TierConfig {
        local_retention_bytes: 1,
        local_retention_ms: -1,
        ..TierConfig::default()
    })
}

fn name() -> TopicPartition {
    TopicPartition::new("t", 0)
}

fn transactional(sequence: i32) -> BatchBuilder {
    BatchBuilder::new(Compression::None)
        .producer(PRODUCER, 0, sequence)
        .transactional(true)
}

/// The log directories `a` and `b`. The log begins in `a`.
struct Disks(tempfile::TempDir);

impl Disks {
    fn new() -> Disks {
        let disks = Disks(tempfile::tempdir().expect("a directory"));
        for dir in ["a", "b"].map(|name| disks.path(name)) {
            std::fs::create_dir(&dir).expect("created");
            MetaProperties {
                cluster_id: "cluster".to_owned(),
                node_id: 1,
                directory_id: None,
            }
            .write(&dir, "now")
            .expect("written");
        }
        disks
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn segment(&self, offset: i64, suffix: &str) -> PathBuf {
        self.path(&format!("a/t-0/{offset:020}.{suffix}"))
    }

    fn load(&self) -> LogDirs {
        let options = LogDirsOptions {
            dirs: vec![self.path("a"), self.path("b")],
            metadata_only_dir: None,
            node_id: 1,
            clock: SystemClock::shared(),
            recovery_threads_per_data_dir: 1,
            producer_id_expiration_ms: i64::MAX,
            progress: Arc::default(),
        };
        // Retry, because a process forked by another test can briefly inherit the directory lock.
        let dirs = test_support::wait::eventually("the directories open", || {
            LogDirs::open(options.clone()).ok()
        });
        dirs.load(&|_| Arc::default());
        dirs
    }

    fn start(&self) -> (LogDirs, Arc<Log>) {
        let dirs = self.load();
        let config = LogConfig {
            retention_bytes: 1,
            ..LogConfig::default()
        };
        let log = dirs
            .create(&name(), Uuid::from_u128(1 << 100), None, Arc::new(config))
            .expect("created");
        log.set_tier_config(tiered()).expect("set");
        (dirs, log)
    }

    /// Creates a log of 12 offsets, with local data starting at `local_start`.
    fn with_records(local_start: i64) -> (Disks, LogDirs, Arc<Log>) {
        let disks = Disks::new();
        let (dirs, log) = disks.start();
        for offset in 0..12 {
            if offset % 3 == 0 {
                log.roll().expect("rolled");
            }

            let records = match offset {
                1 => batch_of(transactional(0), &["aborted"]),
                10 => {
                    let mut marker = transactional(-1).control(true);
                    marker
                        .append_control(1, &ControlRecord::end_transaction(false, 0))
                        .expect("a marker");
                    marker.finish().expect("a batch")
                }
                _ => batch(&["plain"]),
            };
            log.append_as_leader(&records, offset / 3, AppendOrigin::Coordinator)
                .expect("appended");
        }

        log.update_high_watermark(12);
        offload(&log, local_start);
        (disks, dirs, log)
    }
}

fn offload(log: &Log, local_start: i64) {
    assert!(
        log.set_highest_remote_offset(&log.history(), Some(local_start - 1))
            && log.confirm_remote(&log.history(), local_start - 1)
    );
    log.delete_old_segments().expect("deleted");
    assert_eq!(log.local_log_start_offset(), local_start);
}

fn log_offsets(log: &Log) -> (i64, i64, i64) {
    (
        log.log_start_offset(),
        log.local_log_start_offset(),
        log.log_end_offset(),
    )
}

#[track_caller]
fn assert_intact(log: &Log, local_start: i64) {
    assert_eq!(
        (log_offsets(log), log.history().epochs),
        ((0, local_start, 12), EPOCHS.to_vec())
    );
    assert_eq!(log.aborted_transactions(0, 3).expect("read"), ABORTED);
    assert!(log.high_watermark() >= local_start);
}

fn remote_end_at(log: &Log, base_offset: i64) -> RemoteEndState {
    let upload = log
        .prepare_upload(base_offset)
        .expect("read")
        .expect("closed and stable");
    RemoteEndState {
        next_offset: upload.end_offset + 1,
        leader_epoch_checkpoint: upload.leader_epoch_checkpoint,
        producer_snapshot: upload.producer_snapshot,
    }
}

#[test]
fn kafka_20732_nothing_is_deleted_while_the_uploads_are_unknown_or_unconfirmed() {
    let (_disks, _dirs, log) = Disks::with_records(0);
    for (highest, confirmed, local_start, unconfirmed) in [
        (None, 8, 0, None),
        (Some(7), -1, 0, Some(5)),
        (Some(7), 4, 3, Some(5)),
        (Some(7), 8, 6, None),
    ] {
        assert!(
            log.set_highest_remote_offset(&log.history(), highest)
                && log.confirm_remote(&log.history(), confirmed)
        );
        log.delete_old_segments().expect("deleted");
        assert_eq!(log.offset_awaiting_confirmation(), unconfirmed);
        assert_intact(&log, local_start);
    }

    let at = |timestamp| {
        log.offset_for_timestamp(timestamp)
            .expect("read")
            .map(|found| (found.offset, found.leader_epoch))
    };
    assert_eq!(
        [-2, -4, -5, -6].map(at),
        [(0, 0), (6, 2), (7, 2), (8, 2)].map(Some)
    );
}

#[test]
fn kafka_15351_and_16146_no_restart_raises_the_log_start() {
    for (is_clean, checkpoint) in [true, false]
        .into_iter()
        .flat_map(|is_clean| [None, Some(""), Some("rubbish")].map(|content| (is_clean, content)))
    {
        let (disks, dirs, log) = Disks::with_records(6);
        if is_clean {
            dirs.shutdown(1);
        }

        drop((dirs, log));
        let path = disks.path("a").join(LOG_START_OFFSET_CHECKPOINT);
        if let Some(text) = checkpoint {
            std::fs::write(&path, text).expect("written");
        }

        // This run shuts down before it has received the topic's config.
        disks.load().shutdown(1);
        assert_eq!(read_offsets(&path).expect("read").get(&name()), Some(&0));
        let (_dirs, log) = disks.start();
        assert_intact(&log, 6);
        assert_eq!(log.highest_remote_offset(), None);

        log.truncate_to(7).expect("cut");
        assert_eq!(
            log.last_stable_offset(),
            1,
            "the snapshot at the local start has stayed"
        );
    }
}

#[test]
fn recovery_without_the_first_snapshot_keeps_a_transaction_that_began_in_the_store() {
    // The transaction's start is recovered from the index or, if that is lost, the next snapshot.
    for (local_start, loses_index) in [(9, false), (6, true)] {
        let (disks, ..) = Disks::with_records(local_start);
        std::fs::write(disks.segment(local_start, "snapshot"), "torn").expect("written");
        if loses_index {
            std::fs::remove_file(disks.segment(9, "txnindex")).expect("removed");
        }
        assert_intact(&disks.start().1, local_start);
    }
}

#[test]
fn an_emptied_log_claims_no_remote_records_after_a_kill() {
    let (disks, dirs, log) = Disks::with_records(6);
    dirs.checkpoint_offsets();
    log.truncate_fully_and_start_at(50).expect("emptied");
    drop((dirs, log));
    assert_eq!(log_offsets(&disks.start().1), (50, 50, 50));
}

#[test]
fn deleted_remote_records_stay_deleted_without_the_checkpoint() {
    let (disks, dirs, log) = Disks::with_records(6);
    log.delete_records_before(4).expect("deleted");
    drop((dirs, log));
    std::fs::remove_file(disks.path("a").join(LOG_START_OFFSET_CHECKPOINT)).expect("removed");
    assert_eq!(log_offsets(&disks.start().1), (4, 6, 12));
}

#[test]
fn lost_epochs_leave_the_log_start_and_can_be_completed() {
    let (disks, dirs, log) = Disks::with_records(6);
    drop((dirs, log));
    std::fs::remove_file(disks.path("a/t-0").join(LEADER_EPOCH_CHECKPOINT)).expect("removed");
    // Neither file records the log start offset. Simulate a crash during the first startup.
    drop(disks.load());
    let (_dirs, log) = disks.start();
    assert_eq!(
        (log_offsets(&log), log.history().is_complete()),
        ((0, 6, 12), false)
    );
    log.complete_epochs(&EPOCHS[..2]).expect("completed");
    assert_intact(&log, 6);
}

#[test]
fn kafka_16073_and_15352_a_read_beside_a_deletion_finds_its_offset_or_is_sent_to_the_store() {
    let (_disks, _dirs, log) = Disks::with_records(0);
    let is_remote = || match log.read(1, 1000, true, FetchIsolation::TransactionCommitted) {
        Err(ReadError::OffsetOutOfRange {
            offset: 1,
            log_start_offset: 0,
            log_end_offset: 12,
        }) => true,
        read => {
            assert_eq!(
                read.expect("read").aborted_transactions,
                Some(ABORTED.to_vec())
            );
            false
        }
    };

    std::thread::scope(|scope| {
        let deletion = scope.spawn(|| offload(&log, 9));
        while !deletion.is_finished() && !is_remote() {}
    });
    assert!(is_remote());
}

#[test]
fn kafka_15241_segments_from_a_divergent_epoch_history_are_ignored() {
    let (_disks, _dirs, log) = Disks::with_records(6);
    let before = log.history();
    log.truncate_to(8).expect("cut");
    assert!(!log.set_highest_remote_offset(&before, Some(11)) && !log.confirm_remote(&before, 11));
    assert_eq!(log.highest_remote_offset(), None);
    log.quarantine_and_truncate(4).expect("cut");
    assert_eq!(
        log_offsets(&log),
        (0, 0, 0),
        "a cut below the local start keeps the log start"
    );
}

#[test]
fn kafka_16711_a_move_between_disks_keeps_all_that_is_known_of_the_store() {
    for (restarts, loses_snapshot) in [(false, false), (true, false), (false, true)] {
        let (disks, mut dirs, mut log) = Disks::with_records(3);
        if loses_snapshot {
            std::fs::remove_file(disks.segment(3, "snapshot")).expect("removed");
        }

        assert!(dirs.begin_move(&name(), &disks.path("b")).expect("begun"));
        dirs.copy_to_future(&name(), 1).expect("copied");

        if restarts {
            drop((dirs, log));
            (dirs, log) = disks.start();
            log.update_high_watermark(12);
        }

        // Local retention deletes segments that have not been copied yet.
        let local_start = if restarts || loses_snapshot { 3 } else { 6 };
        offload(&log, local_start);
        assert!((0..100).any(|_| dirs.copy_to_future(&name(), 1000).expect("copied") == 0));

        let moved = dirs
            .promote_future(&name())
            .expect("moved")
            .expect("complete");
        assert_intact(&moved, local_start);
        assert_eq!(
            (moved.tier_config(), moved.highest_remote_offset()),
            (tiered(), Some(local_start - 1))
        );

        drop((dirs, log, moved));
        assert_intact(&disks.start().1, local_start);
    }
}

#[test]
fn a_new_copy_for_a_repair_begins_at_the_local_start() {
    let (_disks, dirs, log) = Disks::with_records(6);
    assert_intact(
        &dirs
            .begin_rebuild(&log, &[])
            .expect("begun")
            .finish()
            .expect("finished"),
        6,
    );
}

#[test]
fn a_rebuilt_log_knows_the_epochs_producers_and_open_transactions() {
    let (_leader_disks, _leader_dirs, leader) = Disks::with_records(0);
    let disks = Disks::new();
    disks
        .start()
        .1
        .continue_after(0, &remote_end_at(&leader, 3))
        .expect("rebuilt");

    let (_dirs, log) = disks.start();
    assert_eq!(
        (log_offsets(&log), log.last_stable_offset()),
        ((0, 6, 6), 1)
    );

    let repeated = log
        .append_as_leader(
            &batch_of(transactional(0), &["aborted"]),
            1,
            AppendOrigin::Client,
        )
        .expect("known");
    assert_eq!((repeated.duplicate, repeated.first_offset), (true, 1));

    for offset in [6, 9] {
        log.append_as_follower(&leader.read_verified(offset, 1000).expect("read"))
            .expect("appended");
    }
    assert_intact(&log, 6);
}

#[test]
fn a_rebuild_that_fails_halfway_leaves_no_log_without_its_epochs() {
    let (_leader_disks, _leader_dirs, leader) = Disks::with_records(0);

    // Old leader epochs must be removed before the log start offset advances.
    for (blocked, start) in [
        ("leader-epoch-checkpoint.tmp", 0),
        ("00000000000000000006.snapshot.tmp", 2),
        ("00000000000000000006.log", 2),
    ] {
        let disks = Disks::new();
        let (dirs, log) = disks.start();
        log.append_as_follower(&leader.read_verified(0, 1000).expect("read"))
            .expect("appended");
        std::fs::create_dir(log.dir().join(blocked)).expect("created");
        log.continue_after(2, &remote_end_at(&leader, 3))
            .expect_err(blocked);
        std::fs::remove_dir(log.dir().join(blocked)).expect("removed");
        drop((dirs, log));

        let (_dirs, log) = disks.start();
        assert_eq!(
            (
                log_offsets(&log),
                log.latest_epoch(),
                log.producer_id_count()
            ),
            ((start, start, start), None, 0),
            "{blocked}"
        );
    }
}

#[test]
fn only_verified_and_stable_records_are_uploaded() {
    let (disks, _dirs, log) = Disks::with_records(0);
    let sound = log.prepare_upload(3).expect("read").expect("closed");
    assert_eq!(
        (&sound.epochs[..], &sound.leader_epoch_checkpoint[..]),
        (&[(1, 3)][..], &b"0\n2\n0 0\n1 3\n"[..])
    );
    assert_eq!((sound.aborted.len(), sound.txn_index), (1, None));
    assert_eq!(
        sound.time_index,
        std::fs::read(disks.segment(3, "timeindex")).expect("read")
    );
    std::fs::write(disks.segment(6, "snapshot"), "torn").expect("written");
    assert_eq!(
        remote_end_at(&log, 3).producer_snapshot,
        sound.producer_snapshot
    );

    let mut bytes = std::fs::read(disks.segment(3, "log")).expect("read");
    *bytes.last_mut().expect("a batch") ^= 1;
    std::fs::write(disks.segment(3, "log"), bytes).expect("written");
    assert!(log.prepare_upload(3).expect_err("damaged").is_damage() && log.is_online());
    assert!(log.prepare_upload(9).expect("read").is_none(), "active");
    log.truncate_to(10).expect("cut");
    assert!(
        log.prepare_upload(0).expect("read").is_none(),
        "its transaction is open"
    );
}

#[test]
fn an_offline_repair_keeps_the_epochs_and_transactions_of_remote_records() {
    let (disks, dirs, _log) = Disks::with_records(6);
    dirs.shutdown(1);
    let check = || {
        let mut problems = Vec::new();
        let mut report = |finding: Finding| problems.push(finding.problem);
        let mut checker = Checker::new(&mut report, &|_| {});
        checker.check_dir(&disks.path("a")).expect("read");
        let log = checker.logs.remove(0);
        (log, problems)
    };
    assert_eq!(check().1, [""; 0]);
    std::fs::write(
        disks.path("a/t-0").join(LEADER_EPOCH_CHECKPOINT),
        "0\n3\n0 0\n1 3\n9 99\n",
    )
    .expect("written");
    repair(&check().0).expect("repaired");
    assert_eq!(check().1, [""; 0]);
    assert_intact(&disks.start().1, 6);
}

fn check_logs(disks: &Disks) -> Vec<CheckedLog> {
    let mut report = |_: Finding| {};
    let mut checker = Checker::new(&mut report, &|_| {});
    checker.check_dir(&disks.path("a")).expect("read");
    std::mem::take(&mut checker.logs)
}

#[test]
fn accepting_the_loss_of_a_marker_keeps_the_remote_records_and_their_abort() {
    let (disks, dirs, _log) = Disks::with_records(9);
    dirs.shutdown(1);
    let mut bytes = std::fs::read(disks.segment(9, "log")).expect("read");
    bytes[batch(&["plain"]).len() + 65] ^= 1;
    std::fs::write(disks.segment(9, "log"), bytes).expect("written");
    assert_eq!(
        accept_loss(&check_logs(&disks)[0]).expect("accepted")[0].offsets,
        10..11
    );
    assert_intact(&disks.start().1, 9);
}

#[test]
fn restoring_cut_records_keeps_the_remote_records_and_their_abort() {
    for cut in [6, 8] {
        let (disks, dirs, log) = Disks::with_records(6);
        log.quarantine_and_truncate(cut).expect("cut");
        log.append_as_leader(&batch(&["other"]), 4, AppendOrigin::Client)
            .expect("appended");
        dirs.shutdown(1);
        let mut paths = std::fs::read_dir(disks.path("a"))
            .expect("listed")
            .map(|entry| entry.expect("listed").path());
        let stray = paths
            .find(|path| path.to_string_lossy().ends_with("-stray"))
            .expect("set aside");
        assert_eq!(restore(&stray, &check_logs(&disks)).expect("restored"), 12);
        assert_intact(&disks.start().1, 6);
    }
}

#[test]
fn disabling_tiering_advances_the_log_start_permanently() {
    for restarts in [false, true] {
        let (disks, mut dirs, _log) = Disks::with_records(6);
        dirs.checkpoint_offsets();
        if restarts {
            dirs.shutdown(1);
            dirs = disks.load();
        }
        dirs.log(&name())
            .expect("loaded")
            .set_tier_config(None)
            .expect("set");
        // This periodic sweep also writes the checkpoint.
        dirs.remove_deleted();
        drop(dirs);
        assert_eq!(log_offsets(&disks.start().1), (6, 6, 12));
    }
}

#[test]
fn without_uploads_retention_waits_for_the_older_remote_records() {
    let (_disks, _dirs, log) = Disks::with_records(3);
    log.set_tier_config(Some(TierConfig {
        copy_disable: true,
        ..TierConfig::default()
    }))
    .expect("set");
    assert_eq!(log.delete_old_segments().expect("deleted"), 0);
    log.delete_records_before(3).expect("deleted");
    log.delete_old_segments().expect("deleted");
    assert!(log.log_start_offset() >= 9, "{log:?}");
}

#[test]
fn deleted_local_records_do_not_count_as_remote_after_a_crash() {
    for copy_disable in [true, false] {
        let (disks, dirs, log) = Disks::with_records(0);
        log.set_tier_config(Some(TierConfig {
            copy_disable,
            ..TierConfig::default()
        }))
        .expect("set");
        log.delete_records_before(1).expect("deleted");
        log.maybe_increment_log_start_offset(3).expect("moved");
        assert_ne!(log.delete_old_segments().expect("deleted"), 0);
        let offsets = log_offsets(&log);
        drop((log, dirs));
        assert_eq!(log_offsets(&disks.start().1), offsets);
    }
}

#[test]
fn kafka_17995_a_huge_retention_keeps_everything() {
    let (_disks, _dirs, log) = Disks::with_records(0);
    log.set_tier_config(Some(TierConfig {
        local_retention_ms: i64::MAX,
        local_retention_bytes: i64::MAX,
        ..TierConfig::default()
    }))
    .expect("set");
    assert!(
        log.set_highest_remote_offset(&log.history(), Some(8))
            && log.confirm_remote(&log.history(), 8)
    );
    assert_eq!(log.delete_old_segments().expect("deleted"), 0);
}

#[test]
fn downloaded_leader_epochs_must_be_in_order() {
    let (_disks, _dirs, log) = Disks::with_records(0);
    let sound = remote_end_at(&log, 3);
    proptest!(|(text in "0\n[0-3]\n(-?[0-9] -?[0-9]\n){0,3}")| {
        let end = RemoteEndState { leader_epoch_checkpoint: text.into(), ..sound.clone() };
        match end.epochs() {
            Ok(epochs) => assert!(epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1) && epochs.iter().all(|epoch| (0..6).contains(&epoch.1))),
            Err(_) => assert!(log.continue_after(0, &end).is_err()),
        }
    });
    assert_intact(&log, 0);
}
