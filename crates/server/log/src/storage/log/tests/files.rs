//! Tests for renamed files, lost files and the open file limit.

use super::*;
use crate::storage::cleaner::tests::{
    DAY_MS, batch, clean_within, committed, compacted, end_transaction,
};
use crate::storage::segment::{TXN_INDEX_SUFFIX, segment_path};
use crate::storage::txn_index_list::TXN_INDEX_LIST;

#[cfg(target_os = "linux")]
fn count_open_fds_in(dir: &Path) -> usize {
    let links = std::fs::read_dir("/proc/self/fd")
        .expect("listed")
        .filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    links.filter(|target| target.starts_with(dir)).count()
}

#[test]
fn deleted_segments_stay_readable_without_holding_descriptors() {
    let fixture = Fixture::new(LogConfig {
        retention_bytes: 0,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    });
    let log = fixture.open();

    for _ in 0..30 {
        produce(&log, &plain_batch(START_MS, &["a"]));
        log.roll().expect("rolled");
    }

    let held = log.all_segments();
    assert_eq!(log.delete_old_segments().expect("deleted"), 30);
    log.remove_deleted_files().expect("removed");

    for segment in &held[..30] {
        assert_eq!(
            segment.read_next_offset().expect("read"),
            segment.base_offset() + 1
        );
    }

    #[cfg(target_os = "linux")]
    {
        let open = count_open_fds_in(fixture.dir.path());
        assert!(open < 15, "{open} files are open");
    }

    drop(held);
    log.remove_deleted_files().expect("removed");
    assert!(
        !fs::list(&log.dir())
            .expect("listed")
            .iter()
            .any(|path| path.to_string_lossy().ends_with(".log.deleted"))
    );
}

#[test]
fn a_reader_of_a_deleted_partition_never_gets_the_records_of_its_successor() {
    let fixture = Fixture::new(LogConfig::default());
    produce(&fixture.open(), &plain_batch(START_MS, &["old"]));
    let old = fixture.open();
    let aside = fixture.dir.path().join("t-0.0-delete");
    old.set_aside(&aside).expect("renamed");
    produce(&fixture.open(), &plain_batch(START_MS, &["new"]));
    assert_eq!(values(&old), ["old"]);
}

#[test]
fn a_lost_transaction_index_is_rebuilt() {
    for (is_clean, is_rolled, is_emptied) in (0..8).map(|n| (n & 1 > 0, n & 2 > 0, n & 4 > 0)) {
        let fixture = Fixture::new(LogConfig::default());
        let log = fixture.open();
        produce(&log, &batch(1, 0, true, &[("key", Some("aborted"))]));
        end_transaction(&log, 1, false);
        if is_rolled {
            log.roll().expect("rolled");
        }

        produce(&log, &batch(2, 0, false, &[("key", Some("valid"))]));
        log.flush()
            .and_then(|()| if is_clean { log.close() } else { Ok(()) })
            .expect("flushed");
        let path = segment_path(&log.dir(), 0, TXN_INDEX_SUFFIX, "");
        if is_emptied {
            fs::write(&path, b"")
        } else {
            fs::remove_file(&path)
        }
        .expect("lost");

        let log = Log::open(LogOptions {
            recovery_point: 3,
            had_clean_shutdown: is_clean,
            ..fixture.options()
        })
        .expect("opened");
        log.update_high_watermark(3);
        assert_eq!(
            committed(&log, 1000).len(),
            1,
            "clean: {is_clean}, rolled: {is_rolled}, emptied: {is_emptied}"
        );
    }
}

#[test]
fn a_stale_txn_index_list_does_not_reopen_transactions() {
    let fixture = compacted(1000);
    let log = fixture.open();
    let large = "x".repeat(600);
    produce(&log, &batch(1, 0, true, &[("key", Some("aborted"))]));

    // Add a batch after the marker, because compaction keeps a segment's last batch.
    produce(&log, &batch(2, 0, false, &[("first", Some(&large))]));
    log.roll().expect("rolled");
    end_transaction(&log, 1, false);
    produce(&log, &batch(2, 1, false, &[("second", Some(&large))]));
    log.roll().expect("rolled");
    log.flush().expect("flushed");

    let list = log.dir().join(TXN_INDEX_LIST);
    let stale = fs::read(&list).expect("read");

    // The rounds remove the aborted record, and then its marker.
    for round in 0..3 {
        fixture.clock.advance(2 * DAY_MS);
        // A producer stays for one check after its last append.
        log.remove_expired_producers();
        log.remove_expired_producers();
        produce(
            &log,
            &batch(3 + round, 0, false, &[("later", Some(&large))]),
        );
        log.roll().expect("rolled");
        clean_within(&log, &fixture.clock, 1 << 20).expect("cleaned");
    }

    log.flush().and_then(|()| log.close()).expect("closed");

    // Simulate Apache Kafka, which compacts without updating the transaction index list.
    fs::write(&list, &stale).expect("written");
    let end = log.log_end_offset();
    let log = Log::open(LogOptions {
        recovery_point: end,
        had_clean_shutdown: true,
        ..fixture.options()
    })
    .expect("opened");
    log.update_high_watermark(end);
    assert_eq!(log.last_stable_offset(), end);
}

#[test]
fn the_log_does_not_end_after_an_abort_whose_index_entry_is_unwritten() {
    for operations in 0.. {
        let fixture = Fixture::new(LogConfig::default());
        let log = fixture.open();
        produce(&log, &batch(1, 0, true, &[("key", Some("aborted"))]));
        fs::faults::fail_with(operations, std::io::ErrorKind::Other);
        let appended = log.append_as_leader(&marker(1, false), 0, AppendOrigin::Coordinator);
        fs::faults::clear();
        let index_bytes = fs::size(&segment_path(&log.dir(), 0, TXN_INDEX_SUFFIX, ""))
            .expect("read")
            .unwrap_or(0);
        assert_eq!(
            log.log_end_offset() == 2,
            index_bytes > 0,
            "after {operations} operations"
        );
        if appended.is_ok() {
            return;
        }
    }
}
