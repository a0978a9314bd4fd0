//! Model-based tests: runs random operations on a log with a faulty disk, and compares it with a
//! list of everything ever written at each offset.
//!
//! A history appends, with and without transactions, rolls, truncates, compacts, deletes, flushes
//! and stops ([`Model::step`]). Between two steps the process is killed, the machine loses its
//! power, an index or snapshot is lost, the log gets a torn end, a step fails halfway, or the disk
//! is full for some steps while the log stays in use ([`stops`]). After each reopening, and
//! sometimes in between, every invariant is checked ([`invariants`], one function each). [`flips`]
//! inverts a bit of a closed file, and explains which check covers which bits. [`regressions`] has
//! a separate test for each bug that the model found. [`gaps`] is about missing offsets,
//! [`operations`] interrupts single operations at every point, and [`replica`] plays histories of a
//! whole node, with its checkpoints and moves.
//!
//! The injected faults are counted, so that a kind that never happens fails the test: I/O errors, a
//! full disk with a write that is cut short, short reads, unsynced writes that are lost or torn,
//! names that are lost out of order, and flipped bits ([`Fault`]).
//!
//! The model was tested with deliberate mistakes in the storage code, one at a time, and found each
//! within the usual number of seeds: missing syncs (of a log, a directory, a compacted segment,
//! before a rename); truncation that cuts one batch too few, or forgets the indexes, epochs,
//! producers, recovery point or high watermark; recovery that leaves a torn end, later segments,
//! old index entries or bad checksums; a clean stop without its snapshot or index; compaction of
//! tombstones, last values and undecided records; retention beyond its bounds. One mistake is too
//! rare for that and has its own test in [`regressions`]: a removed producer snapshot that comes
//! back with a power cut.
//!
//! The reference list does not model files. After a crash, the model looks up the surviving records
//! in the list and continues from there. A log may lose unsynced records, but must never contain a
//! record that was not written.
//!
//! Invariant: a run is fully determined by its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use ottla_wire::common::clock::{Clock, ManualClock};
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord};
use ottla_wire::protocol::compression::Compression;

use super::cleaner::CleanError;
use super::cleaner::tests::{DAY_MS, clean_within};
use super::config::{CleanupPolicy, LogConfig};
use super::errors::{AppendError, ReadError, StorageError};
use super::fs::faults::{Fault, SimulatedDisk, injection_count};
use super::log::tests::START_MS;
use super::log::{AppendOrigin, Log, LogOptions};

mod flips;
mod gaps;
mod invariants;
mod operations;
mod regressions;
mod replica;
mod stops;
mod written;

use written::{RecordKind, WriteHistory, WrittenRecord};

/// The default number of simulation runs for each kind of log.
const SIMULATION_RUNS: u64 = 1_000;
const COMPACTED_RUNS: u64 = 800;
const STEPS_PER_RUN: usize = 14;

/// The bounds that a reopened log's offsets must satisfy.
#[derive(Clone, Copy, Debug)]
struct ExpectedBounds {
    /// All records below this offset were synced, and must survive unchanged.
    synced_end: i64,
    /// The upper bound of the log end offset.
    log_end_offset: i64,
    /// From `log-start-offset-checkpoint`.
    checkpointed_start: i64,
    log_start_offset: i64,
}

struct Model {
    random: Random,
    disk: SimulatedDisk,
    clock: Arc<ManualClock>,
    config: Arc<LogConfig>,
    log: Option<Log>,
    written: WriteHistory,
    expected: ExpectedBounds,
    /// Every replica has the records below this offset, and a compacted log is never truncated
    /// below it.
    high_watermark: i64,
    leader_epoch: i32,
    /// The next sequence number of each producer.
    sequences: BTreeMap<i64, i32>,
    /// The offsets that earlier checks found removed by compaction.
    gone: BTreeSet<i64>,
    /// Markers below this offset may count as replicated although they are not: the log was
    /// reloaded since, and a producer snapshot does not hold that fact
    /// (`ProducerStateManager.unreplicatedTxns`).
    reloaded_to: i64,
    /// The highest log start offset so far. A crash may move the start back, but the leader epochs
    /// of earlier records are then unknown.
    began_at: i64,
    /// The log end offset before a failed truncation, which a power cut may restore.
    may_end_at: i64,
    /// The target of a failed truncation. Records above it may be lost even if synced.
    cutting_at: Option<i64>,
    came_back_to: i64,
    /// The number of steps that found the disk full.
    refused: u64,
    /// The steps so far, printed after a failure.
    event_log: Vec<String>,
}

impl Drop for Model {
    fn drop(&mut self) {
        use std::io::Write as _;

        if std::thread::panicking() {
            let _ = writeln!(
                std::io::stderr(),
                "{}\n{:?}",
                self.event_log.join("\n"),
                self.config
            );
        }
    }
}

impl Model {
    fn new(seed: u64, compact: bool) -> Model {
        let mut random = Random::new(seed);
        let is_retained = random.one_in(2);
        let mut chosen = |limit: i64| {
            if is_retained && random.one_in(2) {
                limit
            } else {
                -1
            }
        };

        let retention_ms = chosen(if compact { 2 * DAY_MS } else { 10_000 });
        let retention_bytes = chosen(1500);
        let config = LogConfig {
            // The largest batch fits into the smallest segment.
            segment_bytes: 700 + random.below(1500) as i32,
            index_interval_bytes: random.below(400) as i32,
            retention_ms,
            retention_bytes,
            file_delete_delay_ms: 0,
            cleanup_policy: CleanupPolicy {
                compact,
                delete: !compact || is_retained,
            },
            delete_retention_ms: random.below(2) as i64 * DAY_MS,
            min_compaction_lag_ms: random.below(2) as i64 * 20,
            flush_messages: if random.one_in(6) { 1 } else { i64::MAX },
            ..LogConfig::default()
        };

        let mut model = Model {
            random,
            disk: SimulatedDisk::new(),
            clock: Arc::new(ManualClock::new(START_MS)),
            config: Arc::new(config),
            log: None,
            written: WriteHistory::default(),
            expected: ExpectedBounds {
                synced_end: 0,
                log_end_offset: 0,
                checkpointed_start: 0,
                log_start_offset: 0,
            },
            high_watermark: 0,
            leader_epoch: 0,
            sequences: BTreeMap::new(),
            gone: BTreeSet::new(),
            reloaded_to: 0,
            began_at: 0,
            may_end_at: 0,
            cutting_at: None,
            came_back_to: 0,
            refused: 0,
            event_log: Vec::new(),
        };
        model.log = Some(model.open(0, false).expect("opened"));
        model
    }

    fn dir(&self) -> PathBuf {
        self.disk.dir().join("t-0")
    }

    fn now_ms(&self) -> i64 {
        Clock::now_ms(&*self.clock)
    }

    fn is_compacted(&self) -> bool {
        self.config.cleanup_policy.compact
    }

    fn open(&self, recovery_point: i64, had_clean_shutdown: bool) -> Result<Log, StorageError> {
        let options = LogOptions::new(
            self.dir(),
            TopicPartition::new("t", 0),
            Arc::clone(&self.config),
            self.clock.clone(),
        );
        let log_start_offset = self.expected.checkpointed_start;
        Log::open(LogOptions {
            recovery_point,
            had_clean_shutdown,
            log_start_offset,
            producer_id_expiration_ms: i64::MAX,
            ..options
        })
    }

    fn log(&self) -> &Log {
        self.log.as_ref().expect("the log is open between steps")
    }

    fn run_steps(&mut self) {
        for _ in 0..STEPS_PER_RUN {
            match self.random.below(21) {
                0..=14 => {
                    self.step().expect("done");
                    if self.random.one_in(8) {
                        self.look();
                    }
                }
                15 => self.stop_cleanly(),
                16 => self.kill(),
                17 | 18 => self.lose_power(),
                19 => self.fail(),
                _ => self.run_on_full_disk(),
            }
        }
        self.lose_power();
    }

    fn step(&mut self) -> Result<(), StorageError> {
        let action = self.random.below(20);
        let before = self.expected;
        let done = self.run_action(action);
        let ExpectedBounds {
            synced_end,
            log_end_offset,
            log_start_offset,
            ..
        } = self.expected;
        self.began_at = self.began_at.max(log_start_offset);

        let from = before.log_end_offset;
        let hw = self.high_watermark;
        let epoch = self.leader_epoch;
        self.event_log.push(format!(
            "action {action}: start {log_start_offset}, synced {synced_end}, hw {hw}, end {from} \
             -> {log_end_offset}, epoch {epoch}{}",
            done.as_ref()
                .err()
                .map_or(String::new(), |error| format!(": {error}"))
        ));

        done
    }

    fn run_action(&mut self, action: u64) -> Result<(), StorageError> {
        let is_compacted = self.is_compacted();
        match action {
            0..=5 => self.append(false),
            6..=8 => self.append(true),
            9 | 10 => self.end_transaction(),
            11 => self.log().roll(),
            12 => self.truncate(),
            13 | 14 if is_compacted => self.clean(),
            13 => self.delete_records(),
            14 => self.delete_old_segments(),
            15 => match self.random.below(4) {
                0 => self.log().remove_deleted_files(),
                1 => self.delete_old_segments(),
                2 => {
                    self.leader_epoch += 1;
                    Ok(())
                }
                _ => {
                    self.clock.advance(self.random.below(if is_compacted {
                        2 * DAY_MS as u64
                    } else {
                        15_000
                    }) as i64);
                    Ok(())
                }
            },
            16 => {
                self.replicate();
                Ok(())
            }
            17 => self.log().flush_rolled(),
            18 if is_compacted => self.clean(),
            _ => self.flush(),
        }
    }

    /// Appends a random batch of one to four records, and adds them to the model.
    fn append(&mut self, transactional: bool) -> Result<(), StorageError> {
        let producer_id = self.random.below(3) as i64 + if transactional { 100 } else { 0 };

        // Compress rarely: codecs do not affect disk behaviour and are slow to initialize.
        let compression = if self.random.one_in(12) {
            Compression::ALL[self.random.below(5) as usize]
        } else {
            Compression::None
        };
        let mut sequence = self.sequences.get(&producer_id).copied().unwrap_or(0);
        let mut builder = BatchBuilder::new(compression)
            .producer(producer_id, 0, sequence)
            .transactional(transactional);
        let at_ms = self.now_ms();
        let first = self.expected.log_end_offset;

        for offset in first..=first + self.random.below(4) as i64 {
            let timestamp = at_ms + self.random.below(20) as i64 - 5;
            let key = format!("k{}", self.random.below(8));
            let is_tombstone = self.is_compacted() && self.random.one_in(5);
            let length = self.random.below(100) as usize;
            let value = (!is_tombstone).then(|| {
                format!(
                    "{offset} {} {}",
                    self.random.below(1 << 30),
                    "x".repeat(length)
                )
            });

            builder
                .append(
                    timestamp,
                    Some(key.as_bytes()),
                    value.as_deref().map(str::as_bytes),
                    &[],
                )
                .expect("a small record");

            let what = RecordKind::Data { key, value };
            let begins_batch = offset == first;
            self.written.add(
                offset,
                WrittenRecord {
                    timestamp,
                    at_ms,
                    producer_id,
                    sequence,
                    transactional,
                    begins_batch,
                    what,
                },
            );

            sequence += 1;
            self.expected.log_end_offset = offset + 1;
        }

        self.sequences.insert(producer_id, sequence);
        self.append_batch(builder, AppendOrigin::Client)
    }

    fn append_batch(
        &mut self,
        builder: BatchBuilder,
        origin: AppendOrigin,
    ) -> Result<(), StorageError> {
        let batch = builder.finish_vec().expect("finished");
        self.log()
            .append_as_leader(&batch, self.leader_epoch, origin)
            .map_err(|error| match error {
                AppendError::Storage(error) => error,
                error => panic!("{error}"),
            })?;
        if self.config.flush_messages == 1 {
            self.expected.synced_end = self.expected.log_end_offset;
        }
        // Usually replicate immediately.
        if !self.random.one_in(4) {
            self.replicate();
        }
        Ok(())
    }

    fn end_transaction(&mut self) -> Result<(), StorageError> {
        let open = self
            .written
            .transactions(self.expected.log_end_offset)
            .open();
        let Some(&producer_id) = open.get(self.random.below(open.len() as u64) as usize) else {
            return Ok(());
        };

        let commit = self.random.one_in(2);
        let timestamp = self.now_ms();
        let offset = self.expected.log_end_offset;
        let mut builder = BatchBuilder::new(Compression::None)
            .producer(producer_id, 0, -1)
            .transactional(true)
            .control(true);
        builder
            .append_control(timestamp, &ControlRecord::end_transaction(commit, 1))
            .expect("a small record");

        let at_ms = timestamp;
        let what = RecordKind::Marker { commit };
        let marker = WrittenRecord {
            timestamp,
            at_ms,
            producer_id,
            sequence: -1,
            transactional: true,
            begins_batch: true,
            what,
        };
        self.written.add(offset, marker);
        self.expected.log_end_offset += 1;
        self.append_batch(builder, AppendOrigin::Coordinator)
    }

    /// Replicates the log up to its end, or to some earlier batch.
    fn replicate(&mut self) {
        let from = self.high_watermark;
        let end = self.expected.log_end_offset;
        let wanted = from + self.random.below((end - from) as u64 + 1) as i64;
        let reached = if self.random.one_in(2) {
            Some(end)
        } else {
            self.written.batch_start_offset(from, wanted)
        };
        self.high_watermark = from.max(reached.unwrap_or(from));
        self.log()
            .maybe_increment_high_watermark(self.high_watermark);
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        self.log().flush()?;
        self.expected.synced_end = self.expected.log_end_offset;
        Ok(())
    }

    /// Truncates at a random batch boundary. Compacted records and their markers are never
    /// truncated, because compaction stops at the last stable offset. That is at most the high
    /// watermark, except after a reload (as in Kafka).
    fn truncate(&mut self) -> Result<(), StorageError> {
        let end = self.expected.log_end_offset;
        let lowest = if self.is_compacted() {
            self.high_watermark
        } else {
            self.expected.log_start_offset
        };
        let wanted = end - self.random.below((end - lowest).min(12) as u64 + 1) as i64;
        let Some(offset) = self.written.batch_start_offset(lowest, wanted) else {
            return Ok(());
        };

        if self.is_compacted() && self.written.has_marker(offset, self.reloaded_to) {
            return Ok(());
        }

        self.expected.synced_end = self.expected.synced_end.min(offset);
        self.cutting_at = Some(offset);
        self.log().truncate_to(offset)?;
        self.cutting_at = None;
        self.expected.log_end_offset = offset;
        self.high_watermark = self.high_watermark.min(offset);
        self.reloaded_to = offset;
        self.resume_producer_sequences();
        Ok(())
    }

    /// Resets each producer's sequence number from the log's producer state.
    fn resume_producer_sequences(&mut self) {
        let producers = self.log().active_producers();
        self.sequences = producers
            .iter()
            .map(|producer| (producer.producer_id, producer.last_sequence + 1))
            .collect();
    }

    fn delete_records(&mut self) -> Result<(), StorageError> {
        let span = self.high_watermark - self.expected.log_start_offset;
        self.expected.log_start_offset += self.random.below(span.clamp(0, 10) as u64 + 1) as i64;
        match self
            .log()
            .delete_records_before(self.expected.log_start_offset)
        {
            Ok(_) => {}
            Err(ReadError::Storage(error)) => return Err(error),
            Err(error) => panic!("{error}"),
        }
        self.checkpoint_start();
        Ok(())
    }

    fn checkpoint_start(&mut self) {
        if self.random.one_in(2) {
            self.expected.checkpointed_start = self.expected.log_start_offset;
        }
    }

    fn delete_old_segments(&mut self) -> Result<(), StorageError> {
        let start = self.expected.log_start_offset;
        let size_bytes = self.log().size_bytes();
        let deleted = self.log().delete_old_segments();
        self.expected.log_start_offset = self.log().log_start_offset();
        deleted?;
        invariants::check_retention(self, start, size_bytes);
        self.checkpoint_start();
        Ok(())
    }

    fn clean(&mut self) -> Result<(), StorageError> {
        let memory_bytes = if self.random.one_in(3) {
            8 * 24
        } else {
            1 << 20
        };

        let ends = |log: &Log| {
            (
                log.log_start_offset(),
                log.last_stable_offset(),
                log.high_watermark(),
                log.log_end_offset(),
            )
        };

        let before = ends(self.log());
        match clean_within(self.log(), &self.clock, memory_bytes) {
            Ok(_) => {}
            Err(CleanError::Storage(error)) => return Err(error),
            Err(error) => panic!("{error}"),
        }

        assert_eq!(before, ends(self.log()));
        Ok(())
    }
}

/// Asserts that each kind of fault was injected at least once.
fn assert_injected(faults: &[Fault]) {
    for fault in faults {
        assert!(injection_count(*fault) > 0, "{fault:?} was never injected");
    }
}

const FAULTS: [Fault; 6] = [
    Fault::IoError,
    Fault::NoSpace,
    Fault::ShortRead,
    Fault::LostWrite,
    Fault::TornWrite,
    Fault::Reordered,
];

#[test]
#[ignore = "slow"]
fn histories_on_a_failing_disk() {
    let mut refused = 0;
    let is_usual = histories::play("histories_on_a_failing_disk", SIMULATION_RUNS, |seed| {
        let mut model = Model::new(seed, false);
        model.run_steps();
        refused += model.refused;
    });
    if is_usual {
        assert_injected(&FAULTS);
        assert!(
            refused > SIMULATION_RUNS / 10,
            "only {refused} steps hit a full disk"
        );
    }
}

#[test]
#[ignore = "slow"]
fn histories_of_a_compacted_log_on_a_failing_disk() {
    let mut pruned = 0;
    let test = "histories_of_a_compacted_log_on_a_failing_disk";
    let is_usual = histories::play(test, COMPACTED_RUNS, |seed| {
        let mut model = Model::new(seed, true);
        model.run_steps();
        pruned += model.gone.len();
    });
    if is_usual {
        assert_injected(&FAULTS);
        assert!(pruned > 0, "nothing was ever compacted away");
    }
}

/// A power cut undoes a truncation whose sync has failed, after the high watermark has advanced.
#[test]
fn a_high_watermark_inside_a_batch_hides_the_whole_batch() {
    Model::new(4_540_020, true).run_steps();
}

#[test]
fn runs_are_deterministic_per_seed() {
    for seed in 0..20 {
        let end = |seed| {
            let mut model = Model::new(seed, seed % 2 == 0);
            model.run_steps();
            (
                model.random.next_u64(),
                model.expected.log_end_offset,
                model.log().size_bytes(),
            )
        };
        assert_eq!(end(seed), end(seed), "seed {seed}");
    }
}
