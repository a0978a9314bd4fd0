//! Tests that readers stop at corrupt data, and that another replica repairs it.

use std::io::{Seek, SeekFrom, Write};

use bytes::Bytes;
use ottla_wire::common::histories;
use ottla_wire::protocol::batch::Batches;

use super::tests::{Node, tp};
use super::*;
use crate::storage::check::{Checker, Finding};
use crate::storage::cleaner::tests::{
    DAY_MS, batch, clean_within, committed, end_transaction, last_values,
};
use crate::storage::config::CleanupPolicy;
use crate::storage::errors::ReadError;
use crate::storage::log::FetchIsolation;
use crate::storage::log::tests::{START_MS, bytes_of, plain_batch, produce};
use crate::storage::segment::Segment;
use crate::storage::{RepairError, Scrub, Source, accept_loss};

const BATCH_COUNT: i64 = 60;

fn config(compact: bool) -> Arc<LogConfig> {
    let cleanup_policy = CleanupPolicy {
        compact,
        delete: !compact,
    };
    Arc::new(LogConfig {
        segment_bytes: 1500,
        index_interval_bytes: 200,
        cleanup_policy,
        ..LogConfig::default()
    })
}

/// One broker's replica of `t-0`.
pub(super) struct Replica {
    pub(super) dirs: Arc<LogDirs>,
    pub(super) node: Node,
}

impl Replica {
    pub(super) fn empty(compact: bool) -> Replica {
        let node = Node::new(2);
        let dirs = Arc::new(node.start());
        dirs.create(&tp(0), Uuid::from_u128(5), None, config(compact))
            .expect("created");
        Replica { dirs, node }
    }

    /// Returns a replica with batches of two records, in several segments.
    fn with_records() -> Replica {
        let replica = Replica::empty(false);
        for n in 0..BATCH_COUNT {
            produce(
                &replica.log(),
                &plain_batch(START_MS + n, &[&format!("a{n:02}"), &format!("b{n:02}")]),
            );
        }
        replica
    }

    pub(super) fn log(&self) -> Arc<Log> {
        self.dirs.log(&tp(0)).expect("online")
    }

    pub(super) fn segment(&self, n: usize) -> PathBuf {
        self.log().segment_paths().swap_remove(n)
    }

    pub(super) fn content(&self) -> Vec<u8> {
        let content = |segment: Arc<Segment>| {
            fs::read(segment.path())
                .expect("read")
                .into_iter()
                .take(segment.size_bytes() as usize)
        };
        self.log()
            .all_segments()
            .into_iter()
            .flat_map(content)
            .collect()
    }

    /// Stops cleanly, calls `meanwhile`, and starts again.
    pub(super) fn restart(self, meanwhile: impl FnOnce(&Path)) -> Replica {
        let dir = self.log().dir();
        self.dirs.shutdown(1);
        drop(self.dirs);
        meanwhile(&dir);
        Replica {
            dirs: Arc::new(self.node.start()),
            node: self.node,
        }
    }

    pub(super) fn scrub(&self) {
        let mut scrub = Scrub::resume(Arc::clone(&self.dirs), 0);
        scrub.begin();
        while scrub.is_running() {
            scrub.step(300);
        }
    }

    /// Repairs all known damage as the node does, and returns whether that took a rebuild.
    pub(super) fn repair_from(&self, source: &Replica) -> Result<bool, RepairError> {
        let (log, sources): (_, [&dyn Source; 1]) = (self.log(), [source]);
        match log
            .damage()
            .iter()
            .try_for_each(|damage| log.repair(damage, &sources).map(drop))
        {
            Err(RepairError::NeedsRebuild) => {
                let mut rebuild = self.dirs.begin_rebuild(&log, &sources)?;
                rebuild.mixes = true;
                while rebuild.step()? {}
                rebuild.finish().map(|_| true)
            }
            repaired => repaired.map(|()| false),
        }
    }

    pub(super) fn set_aside(&self) -> Vec<PathBuf> {
        fs::list(
            &self.node.dirs[0]
                .path()
                .join(format!("t-0.{:032x}-stray/damaged", 5)),
        )
        .unwrap_or_default()
    }
}

impl std::fmt::Display for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the other replica")
    }
}

impl Source for Replica {
    fn read(&self, offset: i64) -> Result<Bytes, String> {
        self.log()
            .read_verified(offset, 400)
            .map_err(|error| error.to_string())
    }

    fn is_damaged(&self) -> bool {
        self.log().has_damage()
    }

    fn is_in_sync(&self) -> bool {
        true
    }
}

pub(super) fn overwrite(path: &Path, position: usize, bytes: &[u8]) {
    let mut file = fs::open_for_writing(path).expect("opened");
    file.seek(SeekFrom::Start(position as u64))
        .and_then(|_| file.write_all(bytes))
        .expect("written");
}

fn is_damage<T>(result: &Result<T, ReadError>) -> bool {
    matches!(result, Err(ReadError::Storage(error)) if error.is_damage())
}

/// Reads every offset in random order, and returns the offsets that failed. Successful reads must
/// match the intact replica, except for leader epochs, which the CRC does not cover.
pub(super) fn find_unreadable_offsets(
    log: &Log,
    sound: &Log,
    random: &mut Random,
) -> BTreeSet<i64> {
    let batches = |bytes: Vec<u8>| -> Vec<Vec<u8>> {
        Batches::new(&bytes)
            .map_while(Result::ok)
            .map(|batch| [&batch.bytes()[..12], &batch.bytes()[16..]].concat())
            .collect()
    };
    let end = sound.log_end_offset();
    let first = random.below(1000) as i64;

    let fails = |offset: &i64| {
        let max_bytes = [1, 250, 5000][(*offset % 3) as usize];
        let read = log.read(*offset, max_bytes, true, FetchIsolation::HighWatermark);
        if is_damage(&read) {
            return true;
        }

        let got = batches(bytes_of(&read.expect("read").records));
        let right = batches(bytes_of(
            &sound
                .read(*offset, max_bytes, true, FetchIsolation::HighWatermark)
                .expect("read")
                .records,
        ));

        // Compare only the common prefix, because a rebuilt log has different segment boundaries.
        assert!(
            !got.is_empty() && got.iter().zip(&right).all(|(got, right)| got == right),
            "offset {offset}: {:?}",
            log.damage()
        );

        false
    };

    (0..end)
        .map(|n| (first + n * 7) % end)
        .filter(fails)
        .collect()
}

#[test]
#[ignore = "slow"]
fn random_histories_with_a_corrupt_old_segment() {
    let sound = Replica::with_records();
    histories::play("random_histories_with_a_corrupt_old_segment", 40, |seed| {
        let mut random = Random::new(seed);
        let mut replica = Replica::with_records();
        let path = replica.segment(random.below(3) as usize);
        let all = replica.content();
        let content = fs::read(&path).expect("read");
        let batch_bytes = replica.log().size_bytes() as usize / BATCH_COUNT as usize;
        let batch = random.below((content.len() / batch_bytes) as u64) as usize * batch_bytes;

        let (position, bytes) = match seed % 4 {
            0 => {
                let position = batch
                    + [random.below(12), 16 + random.below(45)][random.below(2) as usize] as usize;
                (position, vec![content[position] ^ 1 << random.below(8)])
            }
            1 => (
                random.below(content.len() as u64) as usize,
                vec![0; 100 + random.below(400) as usize],
            ),
            // Valid batches from a different position.
            2 => (
                batch,
                all[random.below(BATCH_COUNT as u64 - 3) as usize * batch_bytes..]
                    [..batch_bytes * (1 + seed as usize % 3)]
                    .to_vec(),
            ),
            // A block from a different position, starting inside a batch.
            _ => (
                batch + 30 + random.below(40) as usize,
                all[random.below(1000) as usize..][..512].to_vec(),
            ),
        };

        let spoil = |_: &Path| {
            overwrite(
                &path,
                position,
                &bytes[..bytes.len().min(content.len() - position)],
            )
        };

        match random.below(3) {
            0 => spoil(&path),
            1 => replica = replica.restart(spoil),
            _ => {
                replica = replica.restart(|dir| {
                    spoil(dir);
                    fs::remove_file(&path.with_extension("index")).expect("removed");
                });
            }
        }

        let (log, spoiled) = (replica.log(), fs::read(&path).expect("read"));
        assert_eq!(spoiled.len(), content.len(), "nothing is cut");
        if random.one_in(2) {
            replica.scrub();
        }

        let failed = find_unreadable_offsets(&log, &sound.log(), &mut random);
        let named: BTreeSet<i64> = log
            .damage()
            .into_iter()
            .flat_map(|damage| damage.offsets)
            .collect();

        // Allow one extra failure: the first read may fail at an offset from a corrupt header.
        assert!(
            failed.difference(&named).count() <= 1 && named.len() <= 24,
            "{failed:?} {:?}",
            log.damage()
        );
        assert_eq!(
            find_unreadable_offsets(&log, &sound.log(), &mut random),
            named
        );

        replica.repair_from(&sound).expect("repaired");
        assert!(find_unreadable_offsets(&replica.log(), &sound.log(), &mut random).is_empty());
        assert_eq!(replica.set_aside().is_empty(), named.is_empty());
        assert!(
            replica.content() == all || named.is_empty(),
            "{:?}",
            log.damage()
        );
    });
}

/// A write that lands one batch too far leaves batches that are valid and in order, and then a gap
/// that looks like compaction. Only the batch before them shows that they are misplaced.
#[test]
fn a_read_that_starts_among_misplaced_batches_does_not_skip_the_overwritten_one() {
    for (first, count) in [(1, 3), (2, 3), (3, 3), (2, 9)] {
        let lost_offset = 2 * (first + count) as i64;

        for start in 2 * first as i64..=lost_offset {
            let replica = Replica::with_records();
            let (log, path) = (replica.log(), replica.segment(0));
            let batch_bytes = log.size_bytes() as usize / BATCH_COUNT as usize;
            let content = fs::read(&path).expect("read");
            let misplaced = &content[first * batch_bytes..][..count * batch_bytes];
            overwrite(&path, (first + 1) * batch_bytes, misplaced);

            let mut offset = start;
            let error = loop {
                assert!(offset <= lost_offset, "{count} from {first}, at {start}");
                let read = log.read(offset, 5000, true, FetchIsolation::HighWatermark);
                let Ok(info) = &read else { break read };
                for batch in Batches::new(&bytes_of(&info.records)).map_while(Result::ok) {
                    offset = batch.header().next_offset();
                }
            };
            assert!(is_damage(&error), "{error:?}");
        }
    }
}

/// Returns a replica whose second segment begins with zeroes, and the first offset there.
fn replica_with_zeroed_segment() -> (Replica, i64) {
    let replica = Replica::with_records();
    overwrite(&replica.segment(1), 0, &[0; 100]);
    let offset = replica.log().all_segments()[1].base_offset();
    (replica, offset)
}

#[test]
fn checkpointed_damage_is_found_again_after_a_restart() {
    let replica = Replica::with_records();
    let path = replica.segment(1);
    let intact = fs::read(&replica.segment(1)).expect("read");
    overwrite(&path, 500, &[0; 100]);
    replica.scrub();
    let found = replica.log().damage();
    replica.dirs.checkpoint_damage(&tp(0));

    let replica = replica.restart(|_| {});
    assert!(!replica.log().has_damage());
    replica.dirs.verify_checkpointed_damage();
    assert_eq!(replica.log().damage()[0].offsets, found[0].offsets);

    let replica = replica.restart(|_| fs::write(&path, &intact).expect("restored"));
    replica.dirs.verify_checkpointed_damage();
    assert!(!replica.log().has_damage());
}

#[test]
fn every_reader_of_a_log_stops_at_damage_and_the_directory_stays_online() {
    type Reader = fn(&Replica, i64) -> bool;

    let readers: [(&str, Reader); 7] = [
        ("a consumer", |replica, offset| {
            is_damage(
                &replica
                    .log()
                    .read(offset, 100, true, FetchIsolation::TransactionCommitted),
            )
        }),
        ("a follower", |replica, offset| {
            is_damage(
                &replica
                    .log()
                    .read(offset, 100, true, FetchIsolation::LogEnd),
            )
        }),
        ("a coordinator", |replica, offset| {
            is_damage(&replica.log().read_verified(offset, 100))
        }),
        ("a search by time", |replica, offset| {
            replica
                .log()
                .offset_for_timestamp(START_MS + offset / 2)
                .is_err_and(|error| error.is_damage())
        }),
        ("the cleaner", |replica, _| {
            replica.log().update_config(config(true));
            !replica.dirs.clean()
                && replica
                    .dirs
                    .cleaner_metrics()
                    .uncleanable
                    .iter()
                    .any(|(_, logs)| logs.contains(&tp(0)))
        }),
        ("a move", |replica, _| {
            assert!(
                replica
                    .dirs
                    .begin_move(&tp(0), replica.node.dirs[1].path())
                    .expect("begun")
            );
            (0..100).any(|_| replica.dirs.copy_to_future(&tp(0), 1000).is_err())
                && replica
                    .dirs
                    .promote_future(&tp(0))
                    .is_ok_and(|log| log.is_none())
        }),
        ("the scrub", |replica, _| {
            replica.scrub();
            true
        }),
    ];

    for (name, stops) in readers {
        let (replica, offset) = replica_with_zeroed_segment();
        let before = replica.content();
        assert!(stops(&replica, offset), "{name}");
        let found: Vec<_> = replica
            .log()
            .damage()
            .into_iter()
            .map(|damage| (damage.path, damage.bytes.start, damage.offsets))
            .collect();
        assert_eq!(
            found,
            [(replica.segment(1), 0, offset..offset + 4)],
            "{name}"
        );
        assert!(replica.content() == before, "{name}");

        produce(
            &replica.log(),
            &batch(-1, -1, false, &[("key", Some("value"))]),
        );
    }
}

#[test]
fn the_active_segment_is_verified_for_a_copy_and_once_it_has_aged() {
    for is_aged in [false, true] {
        let replica = Replica::with_records();
        let (log, offset) = (replica.log(), BATCH_COUNT * 2 - 1);
        let active = log.all_segments().pop().expect("a segment");
        overwrite(active.path(), active.size_bytes() as usize - 3, b"x");
        assert!(
            log.read(offset, 100, true, FetchIsolation::HighWatermark)
                .is_ok()
        );

        (0..2).filter(|_| is_aged).for_each(|_| log.age());
        assert!(is_damage(&log.read(
            offset,
            100,
            true,
            if is_aged {
                FetchIsolation::HighWatermark
            } else {
                FetchIsolation::LogEnd
            }
        )));
        assert!(
            !replica
                .repair_from(&Replica::with_records())
                .expect("repaired")
        );
        assert!(log.read_verified(offset, 100).is_ok());
    }
}

#[test]
fn a_segment_with_a_lost_tail_is_reported_as_corrupt() {
    let sound = Replica::with_records();
    let replica = Replica::with_records();
    let path = replica.segment(1);
    let batch_bytes = replica.log().size_bytes() / BATCH_COUNT as u64;
    let replica = replica.restart(|_| {
        fs::set_len(
            &fs::open_for_writing(&path).expect("opened"),
            &path,
            batch_bytes * 2,
        )
        .expect("cut")
    });

    let lost = replica.log().all_segments()[1].base_offset() + 4
        ..replica.log().all_segments()[2].base_offset();
    assert_eq!(
        find_unreadable_offsets(&replica.log(), &sound.log(), &mut Random::new(0)),
        lost.collect()
    );
    assert!(replica.repair_from(&sound).expect("repaired"));
    assert!(replica.content() == sound.content());
}

#[test]
fn the_time_index_shows_that_a_segment_has_lost_its_last_batch() {
    for (is_clean, scrubs) in [(true, false), (true, true), (false, false)] {
        let sound = Replica::with_records();
        let replica = Replica::with_records();
        let path = replica.segment(1);
        let next = sound.log().all_segments()[2].base_offset();
        let position = sound.log().all_segments()[1]
            .position_of(next - 1)
            .expect("read")
            .expect("there");
        replica.log().flush().expect("flushed");

        let Replica { dirs, node } = replica;
        is_clean.then(|| dirs.shutdown(1));
        drop(dirs);
        fs::set_len(
            &fs::open_for_writing(&path).expect("opened"),
            &path,
            position,
        )
        .expect("cut");

        // The offset index has no entry for the last batch.
        fs::write(&path.with_extension("index"), &[]).expect("emptied");
        let replica = Replica {
            dirs: Arc::new(node.start()),
            node,
        };
        replica.log().update_high_watermark(BATCH_COUNT * 2);

        if scrubs {
            replica.scrub();
            assert!(replica.log().has_damage());
        }

        assert_eq!(
            find_unreadable_offsets(&replica.log(), &sound.log(), &mut Random::new(0)),
            (next - 2..next).collect(),
            "{is_clean}"
        );
        assert!(
            replica.repair_from(&sound).expect("repaired") && replica.content() == sound.content()
        );
    }
}

#[test]
fn a_source_with_the_same_damage_or_a_hole_repairs_nothing() {
    let ((replica, offset), (twin, _)) =
        (replica_with_zeroed_segment(), replica_with_zeroed_segment());
    replica.scrub();

    let with_hole = Replica::empty(false);
    for batch in Batches::new(&Replica::with_records().content())
        .flatten()
        .filter(|batch| batch.header().base_offset != offset)
    {
        with_hole
            .log()
            .append_as_follower(batch.bytes())
            .expect("appended");
    }

    let before = replica.content();
    for source in [twin, with_hole] {
        assert!(matches!(
            replica.repair_from(&source),
            Err(RepairError::NoSource(_))
        ));
        assert!(replica.content() == before && replica.log().has_damage());
        assert_eq!(
            fs::list_dirs(replica.node.dirs[0].path()).expect("listed"),
            [replica.log().dir()]
        );
    }
}

#[test]
fn a_differently_compacted_log_is_rebuilt_entirely() {
    let [replica, source] = [true; 2].map(transactional_replica);
    clean_within(&source.log(), &source.node.clock, 1 << 20).expect("compacted");
    overwrite(&replica.segment(0), 0, &[0; 300]);
    replica.scrub();
    assert!(replica.repair_from(&source).expect("repaired"));
    assert_eq!(
        committed(&replica.log(), 1000),
        committed(&source.log(), 1000)
    );
    assert!(
        replica
            .set_aside()
            .iter()
            .any(|path| fs::exists(&path.join(format!("{:020}.log", 0))))
    );

    let replica = replica.restart(|_| {});
    assert_eq!(
        committed(&replica.log(), 1000),
        committed(&source.log(), 1000)
    );
}

#[test]
fn a_truncation_into_damage_leaves_no_hole() {
    let (replica, offset) = replica_with_zeroed_segment();
    replica.log().truncate_to(offset + 2).expect("cut");
    assert_eq!(
        (replica.log().log_end_offset(), replica.log().has_damage()),
        (offset, false)
    );
}

#[test]
fn recovery_keeps_the_segments_after_a_damaged_end_and_the_synced_bytes_that_it_cuts() {
    let replica = Replica::with_records();
    let (log, count) = (replica.log(), replica.log().segment_count());
    log.flush().expect("flushed");
    replica.dirs.checkpoint_offsets();
    produce(&log, &plain_batch(START_MS, &["unsynced"]));

    let [before, active] = [count - 2, count - 1].map(|n| log.all_segments().swap_remove(n));
    overwrite(before.path(), before.size_bytes() as usize - 200, &[0; 200]);
    overwrite(active.path(), 100, &[0; 10]);
    let size = active.size_bytes();
    let Replica { dirs, node } = replica;
    drop((dirs, log));

    let replica = Replica {
        dirs: Arc::new(node.start()),
        node,
    };
    assert_eq!(replica.log().log_end_offset(), active.base_offset() + 2);

    let kept: Vec<_> = replica
        .set_aside()
        .iter()
        .map(|path| fs::size(path).expect("read"))
        .collect();
    assert!(kept.len() == 1 && kept[0] >= Some(size - 100), "{kept:?}");
}

#[test]
fn a_scrub_resumes_after_a_restart() {
    let (replica, _) = replica_with_zeroed_segment();
    let total = replica.content().len() as u64;
    let mut scrub = Scrub::resume(Arc::clone(&replica.dirs), 0);
    scrub.begin();
    let first = scrub.step(1 << 20);
    scrub.checkpoint();
    drop(scrub);
    let replica = replica.restart(|_| {});
    let mut scrub = Scrub::resume(Arc::clone(&replica.dirs), 0);
    let mut rest = 0;
    while scrub.is_running() {
        rest += scrub.step(1 << 20);
    }
    assert!(first > 0 && first + rest == total && replica.log().has_damage());
}

fn run_accept_loss(dir: &Path) {
    accept_loss_of_ranges(dir, 1);
}

pub(super) fn accept_loss_of_ranges(dir: &Path, count: usize) {
    let check = || {
        let mut findings: Vec<Finding> = Vec::new();
        let mut report = |finding| findings.push(finding);
        let mut checker = Checker::new(&mut report, &|_| {});
        checker
            .check_dir(dir.parent().expect("a log directory"))
            .expect("read");
        (checker.logs.remove(0), findings)
    };
    assert_eq!(accept_loss(&check().0).expect("taken out").len(), count);
    assert_eq!(check().1, []);
}

/// Returns a replica with transactions of one record, of which every third is aborted.
pub(super) fn transactional_replica(compact: bool) -> Replica {
    let replica = Replica::empty(compact);
    for n in 0..40 {
        produce(
            &replica.log(),
            &batch(
                7,
                n,
                true,
                &[(&format!("k{}", n % 9), Some(&n.to_string()))],
            ),
        );
        end_transaction(&replica.log(), 7, n % 3 > 0);
    }
    replica
}

#[test]
fn accept_loss_of_a_marker_preserves_the_transaction_outcome() {
    // An abort before a commit, a commit before a commit, and a commit before an abort.
    for marker in [1, 3, 5] {
        let replica = transactional_replica(false);
        let (before, segment) = (
            committed(&replica.log(), 1000),
            replica.log().all_segments().remove(0),
        );
        overwrite(
            segment.path(),
            segment.position_of(marker).expect("read").expect("there") as usize + 30,
            b"x",
        );
        assert_eq!(
            committed(&replica.restart(run_accept_loss).log(), 1000),
            before,
            "{marker}"
        );
    }
}

#[test]
fn an_accepted_loss_keeps_a_commit_wherever_its_transaction_is_damaged() {
    // The offsets 0 to 4 are a transaction, and 5 commits it. The log rolls at 3.
    for (damaged, next_is_open) in [
        (&[2, 5][..], false),
        (&[1, 4], false),
        (&[5], true),
        (&[2, 5], true),
    ] {
        let replica = Replica::empty(false);
        let append = |replica: &Replica, sequence| {
            produce(
                &replica.log(),
                &batch(7, sequence, true, &[("key", Some("value"))]),
            )
        };

        for sequence in 0..5 {
            if sequence == 3 {
                replica.log().roll().expect("rolled");
            }
            append(&replica, sequence);
        }

        end_transaction(&replica.log(), 7, true);
        append(&replica, 5);
        if !next_is_open {
            end_transaction(&replica.log(), 7, false);
        }

        let place = |&offset: &i64| {
            let segment = replica
                .log()
                .all_segments()
                .swap_remove(usize::from(offset >= 3));
            (
                segment.path().to_owned(),
                segment.position_of(offset).expect("read").expect("there") as usize + 30,
            )
        };

        let places: Vec<_> = damaged.iter().map(place).collect();
        let replica = replica.restart(|dir| {
            places
                .iter()
                .for_each(|(path, position)| overwrite(path, *position, b"x"));
            accept_loss_of_ranges(dir, damaged.len());
        });
        if next_is_open {
            end_transaction(&replica.log(), 7, false);
        }

        let sound = 5 - damaged.iter().filter(|&&offset| offset < 5).count();
        assert_eq!(
            committed(&replica.log(), 1000).len(),
            sound,
            "{damaged:?} {next_is_open}"
        );
    }
}

#[test]
fn an_accepted_loss_keeps_a_commit_before_an_abort_without_records() {
    let replica = Replica::empty(false);
    produce(
        &replica.log(),
        &batch(7, 0, true, &[("committed", Some("value"))]),
    );
    [true, false]
        .into_iter()
        .for_each(|commits| end_transaction(&replica.log(), 7, commits));

    let (before, segment) = (
        committed(&replica.log(), 1000),
        replica.log().all_segments().remove(0),
    );
    overwrite(
        segment.path(),
        segment.position_of(1).expect("read").expect("there") as usize + 30,
        b"x",
    );
    assert_eq!(
        committed(&replica.restart(run_accept_loss).log(), 1000),
        before
    );
}

#[test]
fn a_damaged_abort_marker_does_not_cut_the_active_segment() {
    let filled = || {
        let replica = Replica::empty(false);
        produce(
            &replica.log(),
            &batch(7, 0, true, &[("aborted", Some("value"))]),
        );
        end_transaction(&replica.log(), 7, false);
        for _ in 0..10 {
            produce(
                &replica.log(),
                &batch(-1, -1, false, &[("key", Some("value"))]),
            );
        }
        replica
    };

    let sound = filled();
    let replica = filled();
    let segment = replica.log().all_segments().remove(0);
    let position = segment.position_of(1).expect("read").expect("there") as usize;
    let replica = replica.restart(|_| overwrite(segment.path(), position, &[0; 61]));
    assert_eq!(
        (replica.log().log_end_offset(), replica.log().has_damage()),
        (12, true)
    );

    replica.repair_from(&sound).expect("repaired");
    assert_eq!(
        committed(&replica.log(), 1000),
        committed(&sound.log(), 1000)
    );
}

#[test]
fn a_base_offset_that_is_too_low_is_found_by_a_read_that_begins_there() {
    let replica = Replica::with_records();
    let position = replica.log().all_segments()[0]
        .position_of(34)
        .expect("read")
        .expect("there");

    for (position, offset) in [(position, 34), (position - 162, 30)] {
        overwrite(
            &replica.segment(0),
            position as usize + 7,
            &[offset as u8 - 1],
        );
        assert!(
            is_damage(
                &replica
                    .log()
                    .read(offset, 1, true, FetchIsolation::HighWatermark)
            ),
            "{offset}"
        );
    }
}

#[test]
fn differently_compacted_corrupt_replicas_repair_each_other() {
    let [first, second] = [true; 2].map(transactional_replica);
    clean_within(&second.log(), &second.node.clock, 1 << 20).expect("compacted");
    let last_values = |replica: &Replica| last_values(committed(&replica.log(), 1000));
    let before = last_values(&second);
    let old = second.log().segment_count() - 2;
    overwrite(&first.segment(0), 0, &[0; 300]);
    overwrite(
        &second.segment(old),
        fs::read(&second.segment(old)).expect("read").len() - 5,
        b"x",
    );
    for (replica, source) in [(&first, &second), (&second, &first)] {
        replica.scrub();
        replica.repair_from(source).expect("repaired");
        assert_eq!(last_values(replica), before);
    }
}

#[test]
fn accept_loss_removes_only_the_corrupt_offsets() {
    let (replica, offset) = replica_with_zeroed_segment();
    let replica = replica.restart(run_accept_loss);
    let records = crate::storage::log::tests::records_from(
        &replica.log(),
        0,
        1000,
        FetchIsolation::HighWatermark,
    );
    assert!(
        records
            .iter()
            .map(|record| record.offset)
            .eq((0..offset).chain(offset + 4..BATCH_COUNT * 2))
    );
    assert_eq!(replica.set_aside().len(), 1);
}

#[test]
fn a_replica_truncated_in_an_offset_gap_refetches_the_gap() {
    let replica = Replica::empty(true);
    let append = |offset: i64, epoch: i32| {
        let mut batch = plain_batch(START_MS, &["value"]);
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&epoch.to_be_bytes());
        replica.log().append_as_follower(&batch).expect("appended");
    };
    let copy = || assert!((0..3).all(|_| replica.dirs.copy_to_future(&tp(0), 1000).is_ok()));
    append(9, 1);
    assert!(
        replica
            .dirs
            .begin_move(&tp(0), replica.node.dirs[1].path())
            .expect("begun")
    );

    copy();
    replica.log().truncate_to(5).expect("cut");
    copy();
    replica.log().truncate_to(0).expect("cut");
    (0..7).for_each(|offset| append(offset, 2));

    let content = replica.content();
    copy();
    assert!(
        replica
            .dirs
            .promote_future(&tp(0))
            .expect("moved")
            .is_some()
    );
    assert!(replica.content() == content);
}

#[test]
fn an_orphan_index_reveals_a_lost_segment() {
    for n in [0, 1] {
        let sound = Replica::with_records();
        let replica = Replica::with_records();
        let path = replica.segment(n);
        let segments = sound.log().all_segments();
        let replica = replica
            .restart(|_| fs::remove_file(&path).expect("removed"))
            .restart(|_| {});
        let lost = segments[n].base_offset()..segments[n + 1].base_offset();
        assert_eq!(
            find_unreadable_offsets(&replica.log(), &sound.log(), &mut Random::new(0)),
            lost.collect()
        );
        replica.repair_from(&sound).expect("repaired");
        assert!(replica.content() == sound.content());
    }
}

#[test]
fn a_lost_or_short_segment_is_detected_before_the_next_checkpoint() {
    for (n, batches_left) in [(0, Some(0)), (1, Some(0)), (1, Some(3)), (1, None)] {
        let sound = Replica::with_records();
        let mut replica = Replica::with_records();
        let path = replica.segment(n);
        let segments = sound.log().all_segments();
        replica.log().flush().expect("flushed");

        // Two kills in a row.
        for is_first in [true, false] {
            let Replica { dirs, node } = replica;
            drop(dirs);

            if is_first {
                let shorten = |batches: usize| {
                    fs::write(
                        &path,
                        &fs::read(&path)?[..batches * sound.content().len() / BATCH_COUNT as usize],
                    )
                };
                batches_left
                    .map_or_else(|| fs::remove_file(&path), shorten)
                    .expect("lost");
            }

            replica = Replica {
                dirs: Arc::new(node.start()),
                node,
            };
            replica.log().update_high_watermark(BATCH_COUNT * 2);

            let lost = segments[n].base_offset() + 2 * batches_left.unwrap_or(0) as i64
                ..segments[n + 1].base_offset();
            assert_eq!(
                find_unreadable_offsets(&replica.log(), &sound.log(), &mut Random::new(0)),
                lost.collect(),
                "{n} {batches_left:?} {is_first}"
            );
        }
    }
}

#[test]
fn a_lost_segment_is_detected_despite_compaction_leftovers() {
    let replica = transactional_replica(true);
    clean_within(&replica.log(), &replica.node.clock, 1 << 20).expect("compacted");
    let path = replica.segment(1);
    assert!(fs::exists(&path.with_extension("log.deleted")));
    assert!(
        replica
            .restart(|_| fs::remove_file(&path).expect("removed"))
            .log()
            .has_damage()
    );
}

#[test]
fn a_wrong_offset_in_the_last_batch_leaves_no_gap() {
    for is_clean in [true, false] {
        let sound = Replica::with_records();
        let replica = Replica::with_records();
        let active = replica.log().all_segments().pop().expect("a segment");
        let position = active
            .position_of(BATCH_COUNT * 2 - 1)
            .expect("read")
            .expect("there") as usize;
        let replica = replica.restart(|dir| {
            overwrite(active.path(), position + 6, &[1]);
            if !is_clean {
                remove_clean_shutdown(dir.parent().expect("a log directory")).expect("removed");
            }
        });

        if is_clean {
            assert!(
                replica.log().has_damage()
                    && replica.repair_from(&sound).is_ok()
                    && replica.content() == sound.content()
            );
        } else {
            assert_eq!(
                replica.log().gap_before_last_batch().map(|gap| gap.start),
                Some(BATCH_COUNT * 2 - 2)
            );

            replica.log().update_config(config(true));
            assert_eq!(
                replica.log().gap_before_last_batch(),
                None,
                "compaction can have left it"
            );

            replica.log().update_config(config(false));

            // Truncate to the leader's log end offset.
            replica
                .log()
                .quarantine_and_truncate(BATCH_COUNT * 2)
                .expect("cut");
            assert_eq!(replica.log().log_end_offset(), BATCH_COUNT * 2 - 2);
        }
    }
}

#[test]
fn a_truncated_time_index_hides_no_record() {
    let replica = Replica::with_records();
    let path = replica.segment(0).with_extension("timeindex");
    let replica = replica.restart(|_| {
        fs::set_len(&fs::open_for_writing(&path).expect("opened"), &path, 24).expect("cut")
    });
    assert_eq!(
        replica
            .log()
            .offset_for_timestamp(START_MS + 15)
            .expect("read")
            .map(|found| found.offset),
        Some(30)
    );
}

#[test]
fn a_lost_single_batch_first_segment_is_detected_after_a_kill() {
    let replica = Replica::empty(false);
    for _ in 0..3 {
        replica.log().roll().expect("rolled");
        produce(&replica.log(), &plain_batch(START_MS, &["value"]));
    }
    let path = replica.segment(0);
    let Replica { dirs, node } = replica;
    drop(dirs);
    fs::remove_file(&path).expect("removed");
    let log = node.start().log(&tp(0)).expect("loaded");
    assert!(is_damage(&log.read_verified(0, 100)));
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (0, 3));
}

#[test]
fn accept_loss_of_a_whole_segment_preserves_its_abort_marker() {
    let replica = Replica::empty(false);
    produce(
        &replica.log(),
        &batch(7, 0, true, &[("aborted", Some("value"))]),
    );
    replica.log().roll().expect("rolled");
    end_transaction(&replica.log(), 7, false);
    replica.log().roll().expect("rolled");
    produce(
        &replica.log(),
        &batch(7, 1, true, &[("committed", Some("value"))]),
    );
    end_transaction(&replica.log(), 7, true);
    let (before, path) = (committed(&replica.log(), 1000), replica.segment(1));
    let replica = replica
        .restart(|_| fs::remove_file(&path).expect("removed"))
        .restart(run_accept_loss);
    assert_eq!(committed(&replica.log(), 1000), before);
}

#[test]
fn retention_considers_batches_missing_from_the_time_index() {
    let replica = Replica::empty(false);
    for n in 0..30 {
        produce(
            &replica.log(),
            &plain_batch(
                START_MS - DAY_MS * if n == 10 { 2 } else { 8 },
                &["aaa", "bbb"],
            ),
        );
    }
    let path = replica.segment(0).with_extension("timeindex");
    let replica = replica.restart(|_| {
        fs::set_len(&fs::open_for_writing(&path).expect("opened"), &path, 12).expect("cut")
    });
    assert_eq!(replica.log().delete_old_segments().expect("done"), 0);
}

#[test]
fn a_gap_is_a_hole_only_if_another_replica_has_all_of_it_in_the_same_history() {
    let replica = |offsets: &[i64], epoch: i32| {
        let replica = Replica::empty(false);
        for offset in offsets {
            if [3, 6].contains(offset) {
                replica.log().roll().expect("rolled");
            }
            let batch = plain_batch(START_MS, &["value"]);
            let batch = [
                &offset.to_be_bytes()[..],
                &batch[8..12],
                &epoch.to_be_bytes()[..],
                &batch[16..],
            ]
            .concat();
            replica.log().append_as_follower(&batch).expect("appended");
        }

        replica.log().update_high_watermark(i64::MAX);
        replica
    };

    let all = &[0, 1, 2, 3, 4, 5, 6][..];
    for (case, own, start, source, is_hole) in [
        ("lost", all, 0, replica(all, 0), true),
        ("partly deleted", all, 4, replica(&[4, 5, 6], 0), true),
        ("deleted", all, 6, replica(all, 0), false),
        ("diverged", all, 0, replica(all, 1), false),
        ("the same gap", all, 0, replica(&[0, 1, 2, 6], 0), false),
        (
            "compacted there",
            all,
            0,
            replica(&[0, 1, 2, 3, 5, 6], 0),
            false,
        ),
        (
            "compacted here",
            &[0, 2, 3, 4, 5, 6][..],
            0,
            replica(all, 0),
            false,
        ),
    ] {
        let own = replica(own, 0);
        let lost =
            ["log", "index", "timeindex"].map(|suffix| own.segment(1).with_extension(suffix));
        let own = own.restart(|_| {
            lost.iter()
                .for_each(|path| fs::remove_file(path).expect("removed"))
        });
        own.log().delete_records_before(start).expect("deleted");
        own.log().find_holes(&source).expect("compared");
        assert!(
            own.log()
                .damage()
                .iter()
                .all(|damage| damage.is_hole() && damage.offsets == (3..6)),
            "{case}"
        );

        own.log().forget_holes();
        assert!(!is_damage(&own.log().read_verified(5, 1)), "{case}");
        own.log().find_holes(&source).expect("compared");
        assert_eq!(is_damage(&own.log().read_verified(5, 1)), is_hole, "{case}");
        assert!(
            !is_hole
                || (own.repair_from(&source).expect("repaired")
                    && own.content() == source.content()),
            "{case}"
        );
    }
}

#[test]
fn a_log_is_fetched_again_only_if_the_hole_and_the_later_segments_fit() {
    let own = Replica::with_records();
    let source = Replica::with_records();
    let (total, first) = (
        own.log().size_bytes(),
        own.log().all_segments()[0].size_bytes(),
    );
    let lost = ["log", "index", "timeindex"].map(|suffix| own.segment(1).with_extension(suffix));
    let own = own.restart(|_| {
        lost.iter()
            .for_each(|path| fs::remove_file(path).expect("removed"))
    });
    own.log().find_holes(&source).expect("compared");

    let refetched = total - first;
    for (free, is_short) in [(0, true), (refetched, true), (refetched * 13 / 10, false)] {
        fs::faults::set_disk(1 << 30, free);
        assert_eq!(own.log().lacks_space_to_refetch(), is_short, "{free}");
    }
    fs::faults::set_disk(u64::MAX, u64::MAX);
}
