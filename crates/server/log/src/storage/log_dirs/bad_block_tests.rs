//! Tests that unreadable blocks affect only one file and leave the directory online.

use std::io::ErrorKind;

use bytes::Bytes;
use ottla_wire::protocol::batch::Batches;

use super::damage_tests::{
    Replica, accept_loss_of_ranges, find_unreadable_offsets, overwrite, transactional_replica,
};
use super::tests::tp;
use super::*;
use crate::storage::check::{self, Checker, Finding, Repair};
use crate::storage::cleaner::tests::{clean_within, committed};
use crate::storage::fs::faults::{self, BadSector};
use crate::storage::log::tests::{START_MS, plain_batch, produce, records_from};
use crate::storage::log::{AppendOrigin, FetchIsolation};
use crate::storage::padding::ALIGNMENT_BYTES;
use crate::storage::{RepairError, Scrub, Source};

const BLOCK_BYTES: u64 = 4096;
const BATCH_COUNT: i64 = 150;

fn append(replica: &Replica, n: i64, value: &str) {
    produce(&replica.log(), &plain_batch(START_MS + n, &[value]));
}

/// Creates a replica with three segments of 13 blocks. The values are all zeroes, so the CRC would
/// not catch a reader that wrongly treats a bad block as zeroes.
fn filled_replica() -> Replica {
    let replica = Replica::empty(false);
    replica.log().update_config(Arc::new(LogConfig {
        index_interval_bytes: 100,
        ..LogConfig::default()
    }));
    replica
        .log()
        .truncate_fully_and_start_at(0)
        .expect("begun with that config");

    for n in 0..BATCH_COUNT {
        if n > 0 && n % 50 == 0 {
            replica.log().roll().expect("rolled");
        }
        append(
            &replica,
            n,
            &"\0".repeat(if n % 50 == 25 { 9000 } else { 800 }),
        );
    }

    replica
}

fn is_online(replica: &Replica) -> bool {
    replica.dirs.directories().iter().all(|dir| dir.online)
}

fn failing_offsets(replica: &Replica, sound: &Replica) -> BTreeSet<i64> {
    find_unreadable_offsets(&replica.log(), &sound.log(), &mut Random::new(0))
}

fn damaged_offsets(replica: &Replica) -> BTreeSet<i64> {
    replica
        .log()
        .damage()
        .into_iter()
        .flat_map(|damage| damage.offsets)
        .collect()
}

/// Returns the offsets of the batches that overlap the given blocks of a segment.
fn offsets_in_blocks(sound: &Replica, segment: usize, blocks: &[u64]) -> BTreeSet<i64> {
    let segment = sound.log().all_segments().swap_remove(segment);
    let is_hit = |offset: &i64| {
        let batch = segment
            .translate_offset(*offset, segment.size_bytes())
            .expect("read")
            .expect("there");
        blocks.iter().any(|block| {
            (batch.position / BLOCK_BYTES
                ..=(batch.position + batch.size_bytes as u64 - 1) / BLOCK_BYTES)
                .contains(block)
        })
    };
    (segment.base_offset()..segment.end().offset)
        .filter(is_hit)
        .collect()
}

fn inject_bad_blocks(path: &Path, blocks: &[u64]) -> Vec<BadSector> {
    blocks
        .iter()
        .map(|block| BadSector::new(path, block * BLOCK_BYTES))
        .collect()
}

fn last_block(replica: &Replica, segment: usize) -> u64 {
    (replica.log().all_segments()[segment].size_bytes() - 1) / BLOCK_BYTES
}

fn kill(replica: Replica) -> Replica {
    let Replica { dirs, node } = replica;
    drop(dirs);
    Replica {
        dirs: Arc::new(node.start()),
        node,
    }
}

fn run_check(dir: &Path) -> (check::CheckedLog, Vec<Finding>) {
    let mut findings = Vec::new();
    let mut report = |finding| findings.push(finding);
    let mut checker = Checker::new(&mut report, &|_| {});
    checker
        .check_dir(dir.parent().expect("a log directory"))
        .expect("checked");
    (checker.logs.remove(0), findings)
}

#[test]
#[ignore = "slow"]
fn bad_blocks_cost_only_their_batches_and_another_replica_repairs_them() {
    let sound = filled_replica();
    let last = last_block(&sound, 1);

    // Block 6 lies within one value. Segment 2 is the active one.
    let places: [(usize, &[u64]); 7] = [
        (0, &[0]),
        (1, &[6]),
        (1, &[last]),
        (1, &[1, 2, 3, 9]),
        (2, &[0]),
        (2, &[3, 9]),
        (2, &[last - 1, last]),
    ];

    for (segment, blocks) in places {
        for finder in ["the scrub", "a consumer", "a start"] {
            let case = format!("{finder} and blocks {blocks:?} of segment {segment}");
            let mut replica = filled_replica().restart(|_| {});
            let _bad = inject_bad_blocks(&replica.segment(segment), blocks);

            match finder {
                "the scrub" => replica.scrub(),
                "a start" => replica = replica.restart(|_| {}),
                _ => {}
            }

            let expected = offsets_in_blocks(&sound, segment, blocks);
            assert!(
                finder != "the scrub" || damaged_offsets(&replica) == expected,
                "{case}: {:?}",
                replica.log().damage()
            );
            assert_eq!(failing_offsets(&replica, &sound), expected, "{case}");
            assert!(
                !replica.repair_from(&sound).expect("repaired"),
                "{case}: the rest of the log is not copied"
            );
            assert!(
                is_online(&replica)
                    && !replica.log().has_damage()
                    && replica.content() == sound.content(),
                "{case}"
            );
            assert!(
                failing_offsets(&replica, &sound).is_empty() && !replica.set_aside().is_empty(),
                "{case}"
            );

            append(&replica, BATCH_COUNT, "later");
            assert_eq!(
                replica
                    .restart(|dir| assert_eq!(run_check(dir).1, [], "{case}"))
                    .log()
                    .log_end_offset(),
                BATCH_COUNT + 1
            );
        }
    }
}

#[test]
fn a_response_never_ends_inside_a_bad_block() {
    let replica = filled_replica();
    let _bad = BadSector::new(&replica.segment(0), 6 * BLOCK_BYTES);
    let read = replica
        .log()
        .read(
            0,
            6 * BLOCK_BYTES as usize + 100,
            true,
            FetchIsolation::HighWatermark,
        )
        .expect("read");
    assert_eq!(
        Some(read.records.len() as u64),
        replica.log().all_segments()[0]
            .position_of(25)
            .expect("read")
    );
}

#[test]
fn a_scrub_skips_bad_blocks_and_records_its_completion() {
    let replica = filled_replica();
    let _bad = [0, 2].map(|segment| BadSector::new(&replica.segment(segment), BLOCK_BYTES));
    let mut scrub = Scrub::resume(Arc::clone(&replica.dirs), 0);
    scrub.begin();
    let mut bytes = 0;
    while scrub.is_running() {
        bytes += scrub.step(10_000);
    }
    scrub.checkpoint();
    assert_eq!(
        (bytes, replica.log().damage().len()),
        (replica.log().size_bytes(), 2)
    );
    drop(scrub);
    replica.node.clock.advance(5);
    let replica = replica.restart(|_| {});
    let scrub = Scrub::resume(Arc::clone(&replica.dirs), 0);
    assert!(is_online(&replica) && !scrub.is_running() && scrub.age_ms() == 5);
}

#[test]
fn a_log_without_a_sound_replica_keeps_all_that_is_readable_through_restarts() {
    let sound = filled_replica();
    for segment in [1, 2] {
        let mut replica = filled_replica();
        let twin = filled_replica();
        let path = replica.segment(segment);
        let before = sound.content();
        let bad = [&replica, &twin]
            .map(|replica| BadSector::new(&replica.segment(segment), 3 * BLOCK_BYTES));

        for is_clean in [true, false] {
            replica.scrub();
            replica.log().retry_bad_blocks();
            assert!(matches!(
                replica.repair_from(&twin),
                Err(RepairError::NoSource(_))
            ));

            append(&replica, BATCH_COUNT, "later");
            assert_ne!(
                replica.log().segment_paths().last(),
                Some(&path),
                "appends leave a file with a bad block"
            );

            replica.log().flush().expect("flushed");
            replica.dirs.checkpoint_offsets();
            replica = if is_clean {
                replica.restart(|_| {})
            } else {
                kill(replica)
            };
            assert_eq!(
                failing_offsets(&replica, &sound),
                offsets_in_blocks(&sound, segment, &[3])
            );
        }

        drop(bad);
        assert!(is_online(&replica) && replica.content().starts_with(&before));
    }
}

#[test]
fn replicas_with_different_bad_blocks_repair_each_other() {
    let sound = filled_replica();
    let first = filled_replica();
    let second = filled_replica();
    let _bad = (
        inject_bad_blocks(&first.segment(1), &[1, 9]),
        inject_bad_blocks(&second.segment(1), &[3]),
    );
    overwrite(&first.segment(1), 11 * BLOCK_BYTES as usize, b"corrupt too");
    for (replica, source) in [(&first, &second), (&second, &first)] {
        // This read detects only the first corrupt range.
        replica
            .log()
            .read_verified(50, 5 * BLOCK_BYTES as usize)
            .expect("read");
        assert!(
            !replica.repair_from(source).expect("repaired") && replica.content() == sound.content()
        );
    }
}

#[test]
fn a_differently_compacted_log_is_rebuilt_despite_a_bad_block() {
    let [replica, source] = [true; 2].map(transactional_replica);
    clean_within(&source.log(), &source.node.clock, 1 << 20).expect("compacted");
    let _bad = BadSector::new(&replica.segment(0), 0);
    let replica = replica.restart(|_| {});
    replica.log().update_config(source.log().config());
    replica.scrub();
    assert!(replica.repair_from(&source).expect("repaired"));
    assert_eq!(
        committed(&replica.log(), 1000),
        committed(&source.log(), 1000)
    );
}

#[test]
fn a_transient_error_leaves_no_damage() {
    let sound = filled_replica();
    for reads in 1..=6 {
        for is_scrub in [true, false] {
            let replica = filled_replica();
            let bad = BadSector::failing(&replica.segment(1), 3 * BLOCK_BYTES, reads);
            if is_scrub {
                replica.scrub();
            }

            assert!(
                failing_offsets(&replica, &sound).is_subset(&offsets_in_blocks(&sound, 1, &[3]))
            );
            assert!(
                reads > 1 || !replica.log().has_damage(),
                "a single error is retried at once"
            );

            drop(bad);
            if is_scrub {
                replica.scrub()
            } else {
                replica.log().retry_bad_blocks()
            }

            assert!(
                is_online(&replica)
                    && !replica.log().has_damage()
                    && failing_offsets(&replica, &sound).is_empty(),
                "{reads}"
            );
            assert!(replica.content() == sound.content() && replica.set_aside().is_empty());
        }
    }
}

#[test]
fn a_block_that_is_readable_again_but_corrupt_stays_damaged() {
    let replica = filled_replica();
    let bad = BadSector::new(&replica.segment(1), 6 * BLOCK_BYTES);
    replica.scrub();
    overwrite(&replica.segment(1), 6 * BLOCK_BYTES as usize, b"corrupt");
    drop(bad);
    replica.log().retry_bad_blocks();
    assert_eq!(damaged_offsets(&replica), [75].into());
}

#[test]
fn a_disk_that_fails_writes_too_goes_offline() {
    type DamageDetector = fn(&Replica);

    let finders: [DamageDetector; 3] = [
        Replica::scrub,
        |replica| replica.log().retry_bad_blocks(),
        |replica| {
            drop(replica.log().append_as_leader(
                &plain_batch(START_MS, &["a"]),
                0,
                AppendOrigin::Client,
            ))
        },
    ];

    for find in finders {
        let replica = filled_replica();
        let _bad = BadSector::new(&replica.segment(0), 0);
        assert!(replica.log().read_verified(0, 100).is_err() && is_online(&replica));
        faults::fail_with(0, ErrorKind::Other);
        find(&replica);
        faults::clear();
        assert!(!is_online(&replica));
    }
}

#[test]
fn a_repair_that_fails_at_any_step_loses_nothing() {
    let sound = filled_replica();
    for operations in (0..).step_by(3) {
        let replica = filled_replica();
        let bad = BadSector::new(&replica.segment(1), 3 * BLOCK_BYTES);
        replica.scrub();
        replica.log().flush().expect("flushed");
        replica.dirs.checkpoint_offsets();

        let source = MemorySource(sound.log().read_verified(50, 1 << 20).expect("read"));
        faults::fail_with(operations, ErrorKind::Other);
        let repaired = replica.log().repair(&replica.log().damage()[0], &[&source]);
        faults::clear();
        drop(bad);

        let replica = kill(replica);
        assert!(replica.content() == sound.content(), "{operations}");
        assert!(
            !fs::list(&replica.log().dir())
                .expect("listed")
                .iter()
                .any(|path| path.to_string_lossy().contains(".repair"))
        );

        if repaired.is_ok() {
            break;
        }
    }
}

/// An in-memory repair source, unaffected by injected disk faults.
struct MemorySource(Bytes);

impl std::fmt::Display for MemorySource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the other replica")
    }
}

impl Source for MemorySource {
    fn read(&self, offset: i64) -> Result<Bytes, String> {
        let before = Batches::new(&self.0)
            .flatten()
            .take_while(|batch| batch.header().last_offset() < offset);
        Ok(self
            .0
            .slice(before.map(|batch| batch.bytes().len()).sum::<usize>()..))
    }

    fn is_in_sync(&self) -> bool {
        true
    }

    fn is_damaged(&self) -> bool {
        false
    }
}

#[test]
#[ignore = "slow"]
fn a_bad_block_in_an_index_changes_no_result_and_the_index_is_rebuilt() {
    const RECORDS: i64 = 1400;

    for (suffix, block) in [
        ("index", 0),
        ("index", 1),
        ("index", 2),
        ("timeindex", 0),
        ("timeindex", 2),
        ("timeindex", 4),
    ] {
        let replica = Replica::empty(false);
        replica.log().update_config(Arc::new(LogConfig {
            index_interval_bytes: 1,
            ..LogConfig::default()
        }));
        replica
            .log()
            .truncate_fully_and_start_at(0)
            .expect("begun with that config");
        (0..RECORDS).for_each(|n| append(&replica, n, "value"));
        replica.log().roll().expect("rolled");

        let path = replica.segment(0).with_extension(suffix);
        let mut replica = replica.restart(|_| {});
        let _bad = BadSector::new(&path, block * BLOCK_BYTES);
        assert!(
            fs::read(&path).is_err() && fs::size(&path).expect("read") > Some(block * BLOCK_BYTES)
        );

        let lookups = |replica: &Replica| {
            for n in (0..RECORDS).step_by(97).chain([RECORDS - 1]) {
                let batch = replica.log().read_verified(n, 1).expect("read");
                assert_eq!(batch[..8], n.to_be_bytes(), "{suffix} {block}");
                assert_eq!(
                    replica
                        .log()
                        .offset_for_timestamp(START_MS + n)
                        .expect("read")
                        .map(|found| found.offset),
                    Some(n)
                );
            }
        };
        lookups(&replica);

        replica = replica.restart(|dir| {
            let found = run_check(dir).1;
            let is_repairable = |finding: &Finding| {
                finding.path == path && matches!(finding.repair, Repair::Lossless(_))
            };
            assert!(found.len() == 1 && is_repairable(&found[0]), "{found:?}");
        });
        lookups(&replica);
        replica.scrub();
        assert!(
            is_online(&replica) && !replica.log().has_damage() && fs::read(&path).is_ok(),
            "{suffix} {block}"
        );

        lookups(&replica);
        replica.restart(|dir| assert_eq!(run_check(dir).1, []));
    }
}

#[test]
fn a_start_rebuilds_the_other_files_of_a_log_that_it_cannot_read() {
    for suffix in [
        ".txnindex",
        ".snapshot",
        "transaction-index-checkpoint",
        "leader-epoch-checkpoint",
    ] {
        let replica = transactional_replica(false);
        let before = committed(&replica.log(), 1000);
        let replica = replica.restart(|_| {});
        let files = fs::list(&replica.log().dir()).expect("listed");
        let bad: Vec<_> = files
            .iter()
            .filter(|path| path.to_string_lossy().ends_with(suffix))
            .map(|path| BadSector::new(path, 0))
            .collect();
        replica.scrub();
        assert!(!bad.is_empty() && is_online(&replica), "{suffix}");
        assert_eq!(
            committed(&replica.restart(|dir| drop(run_check(dir))).log(), 1000),
            before,
            "{suffix}"
        );
    }
}

#[test]
fn a_follower_can_truncate_committed_records_with_a_bad_block() {
    let replica = filled_replica();
    let _bad = BadSector::new(&replica.segment(2), 9 * BLOCK_BYTES);
    assert!(replica.log().quarantine_and_truncate(110).expect("cut") && is_online(&replica));
    (110..BATCH_COUNT).for_each(|n| append(&replica, n, &"x".repeat(1000)));
    replica.scrub();
    assert!(!replica.log().has_damage());
}

#[test]
fn check_reports_a_bad_block_and_accept_loss_removes_it() {
    let sound = filled_replica();
    for (segment, block) in [(1, 3), (2, 3), (2, last_block(&sound, 2))] {
        let replica = filled_replica();
        let path = replica.segment(segment);
        let _bad = BadSector::new(&path, block * BLOCK_BYTES);

        let replica = replica.restart(|dir| {
            let (log, found) = run_check(dir);
            let named: Vec<_> = found
                .iter()
                .map(|finding| (&finding.path, finding.position, &finding.repair))
                .collect();
            assert_eq!(
                (named, log.repairable),
                (vec![(&path, Some(block * BLOCK_BYTES), &Repair::None)], 0)
            );
            accept_loss_of_ranges(dir, 1);
        });

        let lost = offsets_in_blocks(&sound, segment, &[block]);
        let records = records_from(&replica.log(), 0, 9999, FetchIsolation::LogEnd);
        assert!(
            records
                .iter()
                .map(|record| record.offset)
                .eq((0..BATCH_COUNT).filter(|offset| !lost.contains(offset)))
        );
        assert_eq!(
            replica.dirs.log(&tp(0)).map(|log| log.log_end_offset()),
            Some(BATCH_COUNT)
        );
    }
}

#[test]
fn recovery_and_accept_loss_keep_the_batches_after_a_bad_block() {
    let sound = filled_replica();
    let size = sound.log().all_segments()[2].size_bytes();
    for (is_recovered, is_torn, is_padded) in
        (0..8).map(|case| (case & 1 > 0, case & 2 > 0, case & 4 > 0))
    {
        let case = format!("recovered {is_recovered}, torn {is_torn}, padded {is_padded}");
        let replica = filled_replica();
        let path = replica.segment(2);
        let dir = replica.log().dir();
        let Replica { dirs, node } = replica;
        drop(dirs);

        let file = fs::open_for_writing(&path).expect("opened");
        let written = if is_torn { size - 850 } else { size };
        file.set_len(written).expect("cut");
        file.set_len(if is_padded {
            size.next_multiple_of(ALIGNMENT_BYTES)
        } else {
            written
        })
        .expect("padded");

        let _bad = BadSector::new(&path, 3 * BLOCK_BYTES);
        let advice = format!(
            "wait until it is the leader, then delete {} and start",
            dir.display()
        );

        if is_recovered {
            let options = || LogOptions::new(&dir, tp(0), sound.log().config(), node.clock.clone());
            assert!(
                Log::load(
                    LogOptions {
                        records_count_when_flushed: true,
                        ..options()
                    },
                    false
                )
                .is_err(),
                "as the metadata log"
            );
            assert_eq!(
                Log::load(options(), false)
                    .expect("recovered")
                    .log_end_offset(),
                BATCH_COUNT - i64::from(is_torn),
                "{case}"
            );
        }

        assert!(
            run_check(&dir)
                .1
                .iter()
                .any(|finding| finding.problem.contains(&advice)),
            "{case}"
        );
        assert_eq!(
            check::accept_loss::accept_loss(&run_check(&dir).0)
                .expect("accepted")
                .len(),
            1 + usize::from(is_torn && !is_recovered),
            "{case}"
        );

        let dirs = node.start();
        let (log, lost) = (
            dirs.log(&tp(0)).expect("online"),
            offsets_in_blocks(&sound, 2, &[3]),
        );
        let kept: Vec<i64> = records_from(&log, 0, 9999, FetchIsolation::LogEnd)
            .iter()
            .map(|record| record.offset)
            .collect();
        assert_eq!(
            kept,
            (0..BATCH_COUNT - i64::from(is_torn))
                .filter(|offset| !lost.contains(offset))
                .collect::<Vec<_>>(),
            "{case}"
        );
    }
}

#[test]
fn recovery_leaves_a_bad_block_to_the_repair_and_fails_only_at_the_log_end() {
    let sound = filled_replica();
    let last = last_block(&sound, 2);
    for (segment, block) in (0..3).flat_map(|segment| [0, 3, 6, last].map(|block| (segment, block)))
    {
        let replica = filled_replica();
        let hit = offsets_in_blocks(&sound, segment, &[block]);
        let _bad = BadSector::new(&replica.segment(segment), block * BLOCK_BYTES);

        if (segment, block) == (2, last) {
            let path = replica.segment(2);
            let dir = replica.log().dir();
            let Replica { dirs, node } = replica;
            drop(dirs);
            let size = fs::size(&path).expect("a size");
            let error = Log::load(
                LogOptions::new(&dir, tp(0), sound.log().config(), node.clock.clone()),
                false,
            )
            .expect_err("failed");
            assert!(
                error.to_string().contains("wait until it is the leader"),
                "{error}"
            );
            assert_eq!(fs::size(&path).expect("a size"), size);
            continue;
        }

        let replica = kill(replica);
        replica.log().update_high_watermark(BATCH_COUNT);
        assert_eq!(
            (damaged_offsets(&replica), failing_offsets(&replica, &sound)),
            (hit.clone(), hit),
            "{segment} {block}"
        );
        assert!(
            replica.repair_from(&sound).expect("repaired") && replica.content() == sound.content(),
            "{segment} {block}"
        );
        assert!(
            is_online(&replica) && !replica.log().has_damage() && !replica.set_aside().is_empty(),
            "{segment} {block}"
        );
    }
}

#[test]
fn aborted_records_stay_hidden_after_recovery_has_skipped_a_bad_block() {
    let [replica, last_replica, sound] = [false; 3].map(transactional_replica);
    let _bad = [&replica, &last_replica].map(|replica| BadSector::new(&replica.segment(1), 0));
    let [replica, last_replica] =
        [replica, last_replica].map(|replica| kill(replica).restart(|_| {}));
    [&replica, &last_replica]
        .iter()
        .for_each(|replica| replica.log().update_high_watermark(i64::MAX));
    assert_eq!(
        replica.log().aborted_transactions(0, 80).expect("read"),
        sound.log().aborted_transactions(0, 80).expect("read")
    );
    assert!(replica.repair_from(&sound).expect("repaired"));

    let (all, kept) = (
        committed(&sound.log(), 1000),
        committed(
            &last_replica
                .restart(|dir| accept_loss_of_ranges(dir, 1))
                .log(),
            1000,
        ),
    );
    assert!(
        committed(&replica.log(), 1000) == all
            && kept.last() == all.last()
            && kept.iter().all(|record| all.contains(record))
    );
}

#[test]
fn an_unreadable_transaction_index_is_rebuilt_while_the_log_is_open() {
    for segment in 0..3 {
        let replica = transactional_replica(false).restart(|_| {});
        let (log, path) = (
            replica.log(),
            replica.segment(segment).with_extension("txnindex"),
        );
        let (before, _bad) = (fs::read(&path).expect("read"), BadSector::new(&path, 0));

        match segment {
            0 => assert!(log.truncate_to(2).is_err()),
            1 => assert!(log.aborted_transactions(0, 80).is_err()),
            _ => replica.scrub(),
        }

        assert_eq!(
            (
                log.rebuild_txn_indexes().expect("rebuilt"),
                fs::read(&path).expect("read")
            ),
            (1, before)
        );
        assert!(
            is_online(&replica) && !log.has_damage() && log.aborted_transactions(0, 80).is_ok()
        );
    }
}
