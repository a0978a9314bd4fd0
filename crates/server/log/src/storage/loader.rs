//! Loads a log: finishes swaps, rebuilds files, truncates a torn tail. Source: `LogLoader`.
//!
//! 1. `.deleted` and `.cleaned` files are removed; complete `.swap` files replace the segments that
//!    they were made from.
//! 2. Indexes without a log are removed, unless they show that it is lost. A segment with missing
//!    or malformed indexes is recovered. If it is not the last and has lost records, it stays as it
//!    is, and the loss is [`damage`].
//! 3. After an unclean stop every segment from the recovery point on is read, except one that ends
//!    exactly there. The log is cut at the first batch that is incomplete or invalid, or at a
//!    hole between two segments ([`super::unsynced_tail`]). Later segments are removed, and indexes
//!    are rebuilt. Unreadable batches before the end of the log stay, as [`damage`].
//! 4. Missing or damaged leader epochs are read from the batches; epochs beyond the end or before
//!    the start are removed. The producer state is rebuilt from the newest snapshot and the batches
//!    after it.
//!
//! Invariant: the same code runs after clean and unclean stops; after a clean one only step 3 is
//! skipped.
//! Invariant: a log without writes since its last sync is opened as after a clean stop, so a start
//! takes only as long as reading the unsynced data.
//!
//! Differs: after a kill, Kafka rescans the last segment of every partition, even if it was synced.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_wire::protocol::batch::{BatchHeader, BatchView};

use super::bad_blocks::block_at;
use super::damage::{self, TaintedState};
use super::epochs::LeaderEpochs;
use super::errors::{StorageError, ignore_disk_full};
use super::log::{AppendOrigin, LogOptions, lost_records};
use super::producer_state::{ProducerState, snapshot_producers};
use super::segment::{
    Boundary, DELETED_SUFFIX, INDEX_SUFFIX, LOG_SUFFIX, OffsetLookup, Segment, TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX, end_txn_marker, producer_batch, segment_path,
};
use super::tier_markers::{self, MISSING_TAIL_FILE, TIERED_MARKER_FILE, TierMarkers};
use super::txn_index::AbortedTxn;
use super::txn_index_list::{TXN_INDEX_LIST, TxnIndexList};
use super::unsynced_tail::UnsyncedTail;
use super::{checkpoint, fs};

pub(super) const CLEANED_SUFFIX: &str = ".cleaned";
pub(super) const SWAP_SUFFIX: &str = ".swap";
/// KRaft snapshots that are marked for deletion belong to the metadata log, which removes them.
const SNAPSHOT_DELETED_SUFFIX: &str = ".checkpoint.deleted";

pub(super) type Segments = BTreeMap<i64, Arc<Segment>>;

pub(super) struct LoadedLog {
    pub(super) segments: Segments,
    pub(super) log_start_offset: i64,
    /// The log start offset if the log is tiered and starts before its first local segment.
    pub(super) earlier_start: Option<i64>,
    pub(super) signs: TierMarkers,
    pub(super) recovery_point: i64,
    pub(super) log_end_offset: i64,
    pub(super) producers: ProducerState,
    pub(super) epochs: LeaderEpochs,
    pub(super) unsynced_tail: UnsyncedTail,
    pub(super) txn_indexes: TxnIndexList,
}

/// Returns the state of a log in a directory that was just created, without reading anything.
pub(super) fn new_empty_log(options: &LogOptions) -> LoadedLog {
    let base_offset = options.log_start_offset;
    let segment = Segment::new_empty(
        &options.dir,
        base_offset,
        &options.config,
        options.clock.now_ms(),
    );
    let mut producers = ProducerState::new(
        &options.dir,
        options.topic_partition.clone(),
        options.producer_id_expiration_ms,
    );
    producers.set_map_end_offset(base_offset);

    LoadedLog {
        segments: Segments::from([(base_offset, Arc::new(segment))]),
        log_start_offset: base_offset,
        earlier_start: None,
        signs: TierMarkers::default(),
        recovery_point: options.recovery_point.min(base_offset),
        log_end_offset: base_offset,
        producers,
        epochs: LeaderEpochs::new(&options.dir),
        unsynced_tail: UnsyncedTail::default(),
        txn_indexes: TxnIndexList::default(),
    }
}

/// Loads the log in `options.dir`, which must exist. `is_start_known` says that the log has an
/// entry in the log start offset checkpoint.
pub(super) fn load(options: &LogOptions, is_start_known: bool) -> Result<LoadedLog, StorageError> {
    let now_ms = options.clock.now_ms();
    let found = fs::list(&options.dir)?;
    let mut unsynced_tail = UnsyncedTail::from_files(&found);
    // A killed process may not have synced the marker.
    unsynced_tail.is_durable = options.had_clean_shutdown;

    // A segment that was rolled at the recovery point may have lost its last index entry, and
    // regained its padding. The marker passes it once that is synced.
    let synced_end = options.recovery_point;
    let is_roll_unsynced = !options.had_clean_shutdown
        && unsynced_tail.covers(synced_end)
        && segment_base_offsets(&found).contains(&synced_end);
    let mut options = options.clone();
    if is_roll_unsynced {
        options.recovery_point -= 1;
    }

    let loader = LogLoader {
        options: &options,
        lost_below: Cell::new(0),
        now_ms,
        found,
        unsynced_tail,
        listing_is_stale: false.into(),
        unsynced_snapshots: RefCell::default(),
        recovered: RefCell::default(),
    };
    loader.load(is_start_known)
}

/// Rebuilds the epochs of records before the first epoch entry. Such records reappear, without
/// epoch entries, if the log start offset is lost.
///
/// Differs: Kafka leaves these records without an epoch, so their divergence from the leader is
/// never detected.
fn restore_missing_epochs(
    epochs: &mut LeaderEpochs,
    segments: &Segments,
    log_start_offset: i64,
) -> Result<(), StorageError> {
    let Some((_, known_from)) = epochs
        .earliest()
        .filter(|&(_, offset)| offset > log_start_offset)
    else {
        return Ok(());
    };

    let mut earlier = epochs.without_entries();
    for (_, segment) in segments.range(..known_from) {
        // A compacted log can begin with a gap, which needs no epoch.
        let has_earlier = match segment.find(log_start_offset, segment.size_bytes())? {
            OffsetLookup::Batch(batch) => batch.base_offset < known_from,
            OffsetLookup::Damage(_) => true,
            OffsetLookup::Nothing => false,
        };
        if has_earlier {
            segment.collect_epochs(&mut earlier)?;
        }
    }

    epochs.prepend(earlier);
    Ok(())
}

struct LogLoader<'a> {
    options: &'a LogOptions,
    now_ms: i64,
    /// The files in the directory before loading.
    found: Vec<PathBuf>,
    unsynced_tail: UnsyncedTail,
    /// Producer snapshots were written or removed since `found` was listed.
    listing_is_stale: Cell<bool>,
    /// Snapshots of recovered segments. They are synced together later, because a crash can leave
    /// many logs to recover.
    unsynced_snapshots: RefCell<Vec<PathBuf>>,
    /// The recovered segments by base offset, and whether each was truncated.
    recovered: RefCell<BTreeMap<i64, bool>>,
    /// The end offset of the last segment whose `.log` file is missing or too short.
    lost_below: Cell<i64>,
}

impl LogLoader<'_> {
    fn dir(&self) -> &Path {
        &self.options.dir
    }

    fn new_producer_state(&self) -> Result<ProducerState, StorageError> {
        let listed = if self.listing_is_stale.get() {
            &fs::list(self.dir())?
        } else {
            &self.found
        };
        let topic_partition = self.options.topic_partition.clone();
        let expiration_ms = self.options.producer_id_expiration_ms;
        Ok(ProducerState::with_snapshots(
            self.dir(),
            topic_partition,
            expiration_ms,
            listed,
        ))
    }

    fn has_file(&self, name: &str) -> bool {
        self.found.iter().any(|path| file_name(path) == name)
    }

    /// Loads and recovers the log. `is_start_known` means that it has an entry in the log start
    /// offset checkpoint.
    fn load(&self, is_start_known: bool) -> Result<LoadedLog, StorageError> {
        let options = self.options;
        let found = self.handle_orphan_indexes()?;
        let found = self.finish_swaps(found)?;

        let stored_epochs = self.read_epochs()?;
        let has_epoch_file = stored_epochs.is_some();
        let mut epochs = stored_epochs.unwrap_or_else(|| LeaderEpochs::new(self.dir()));
        let had_epochs = epochs.latest().is_some();
        let txn_indexes = if self.has_file(TXN_INDEX_LIST) {
            TxnIndexList::read(self.dir())?
        } else {
            TxnIndexList::default()
        };
        self.salvage_first_snapshot(&found, &epochs)?;

        let mut segments = self.open_segments(found, &txn_indexes, &mut epochs)?;
        if !had_epochs {
            // Rebuilding indexes has added the epochs of only some segments, so start again.
            epochs = LeaderEpochs::new(self.dir());
            for segment in segments.values() {
                segment.collect_epochs(&mut epochs)?;
            }
        }

        if options.had_clean_shutdown {
            self.recover_last_segment_if_torn(&segments, &mut epochs)?;
        } else {
            self.recover_unflushed(&mut segments, &txn_indexes, &mut epochs)?;
        }
        if is_start_known {
            ignore_disk_full(self.mark_lost_first_segments(&mut segments, &epochs))?;
        }

        let mut log_end_offset = options.log_start_offset;
        if let Some(last) = segments.values().next_back() {
            let end = self.find_log_end(last)?;
            if end >= options.log_start_offset {
                log_end_offset = end;
            } else {
                self.delete_all_segments(end, &mut segments, &mut epochs)?;
            }
        }

        // After a crash it stays at the checkpoint, because only a flush may advance it.
        let recovery_point = if options.had_clean_shutdown && !segments.is_empty() {
            log_end_offset
        } else {
            options.recovery_point.min(log_end_offset)
        };
        if segments.is_empty() {
            segments.insert(options.log_start_offset, self.new_first_segment()?);
        }

        let log_start_offset = options.log_start_offset.max(first_base_offset(&segments));
        restore_missing_epochs(&mut epochs, &segments, log_start_offset)?;
        epochs.truncate_on_load(log_end_offset);
        epochs.truncate_from_start(options.log_start_offset);

        // An empty epoch file is no loss if the batches have no epochs either.
        let has_lost_epochs = !has_epoch_file || (!had_epochs && epochs.latest().is_some());
        let earlier_start = self
            .tiered_start(&epochs, has_lost_epochs, is_start_known)
            .filter(|start| *start < log_start_offset);
        if let Some(start) = earlier_start
            && has_lost_epochs
            && !options.records_count_when_flushed
        {
            ignore_disk_full(self.checkpoint_start(start))?;
        }
        ignore_disk_full(epochs.write_if_dirty())?;

        let producers =
            self.load_producers(&segments, log_start_offset..log_end_offset, earlier_start)?;
        Ok(LoadedLog {
            segments,
            log_start_offset,
            earlier_start,
            signs: self.tier_markers(log_end_offset)?,
            recovery_point,
            log_end_offset,
            producers,
            epochs,
            unsynced_tail: self.unsynced_tail,
            txn_indexes,
        })
    }

    /// Reads the leader epoch checkpoint. Returns `None` if it is missing or damaged.
    fn read_epochs(&self) -> Result<Option<LeaderEpochs>, StorageError> {
        if !self.has_file(checkpoint::LEADER_EPOCH_CHECKPOINT) {
            return Ok(None);
        }
        match LeaderEpochs::load(self.dir()) {
            Err(error) if error.reason.kind() == std::io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "rebuilding damaged leader epochs from the log");
                Ok(None)
            }
            loaded => loaded.map(Some),
        }
    }

    /// Recovers the last segment of a cleanly closed log if it does not end with a whole batch.
    fn recover_last_segment_if_torn(
        &self,
        segments: &Segments,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        let Some(last) = segments.values().next_back() else {
            return Ok(());
        };
        let (_, end_position) = last.read_end()?;
        if end_position >= last.size_bytes() || last.has_bad_blocks() {
            return Ok(());
        }

        tracing::warn!(
            path = %last.path().display(),
            "the log was closed cleanly but does not end with a whole batch"
        );
        let before = segments_before(segments, last.base_offset());
        self.recover_segment(last, &before, &[], false, epochs)
    }

    /// Sets and returns the end offset of the last segment, and reports lost synced records. The
    /// segment was recovered, or ends with a whole batch or with unreadable ones.
    fn find_log_end(&self, last: &Segment) -> Result<i64, StorageError> {
        let was_clean = self.options.had_clean_shutdown;
        let synced_end = self.options.recovery_point;
        let (mut end, position) = last.read_end()?;

        // Only the checkpoint of a clean stop tells where unreadable last batches end.
        let is_unreadable = position < last.size_bytes() && last.has_bad_blocks();
        if is_unreadable && !(was_clean && end < synced_end) {
            let bad_block = block_at(position).start;
            return Err(StorageError::from_bad_block(last.path(), bad_block));
        }

        // The checkpoint also reveals a bad base offset in the last batch, which no CRC covers.
        if was_clean && end != synced_end && (is_unreadable || last.would_end_at(synced_end)?) {
            end = synced_end;
            last.set_end_offset(end);
            last.survey(end - 1, u64::MAX)?;
        }
        last.set_end_offset(end);

        // If recovery has truncated a segment, it has reported the loss already.
        if end < synced_end && !self.recovered.borrow().values().any(|is_cut| *is_cut) {
            let what = format_args!(
                "(unexpected end of log): offsets {end} to {} were synced, and are gone",
                synced_end - 1
            );
            damage::report_damage(last.path(), last.size_bytes(), what);
        }

        Ok(end)
    }

    /// Empties a log whose `end` lies before its start offset.
    fn delete_all_segments(
        &self,
        end: i64,
        segments: &mut Segments,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        let start = self.options.log_start_offset;
        tracing::warn!(
            dir = %self.dir().display(),
            end,
            start,
            "the log ends before its start offset: deleting all segments"
        );

        let base_offsets: Vec<i64> = std::mem::take(segments).into_keys().collect();
        self.delete(&base_offsets)?;
        self.listing_is_stale.set(true);

        epochs.clear();
        epochs.write_if_dirty()?;
        self.new_producer_state()?
            .truncate_fully_and_start_at(start)
    }

    /// Returns an empty segment at the log start offset, for a log without segments.
    fn new_first_segment(&self) -> Result<Arc<Segment>, StorageError> {
        let base_offset = self.options.log_start_offset;
        let segment =
            Segment::new_empty(self.dir(), base_offset, &self.options.config, self.now_ms);

        // Only the first segment's file name records a log start offset above 0. And a marker
        // that is already durable lets a roll skip the sync that would persist this segment.
        if base_offset > 0 || self.unsynced_tail.start().is_some() {
            segment.create_files()?;
            fs::sync_dir(self.dir())?;
        }
        Ok(Arc::new(segment))
    }

    /// Returns where the log starts if it is tiered: at its checkpoint entry, or else at its first
    /// epoch. If the epochs are lost too, this is the lowest possible start.
    fn tiered_start(
        &self,
        epochs: &LeaderEpochs,
        has_lost_epochs: bool,
        is_start_known: bool,
    ) -> Option<i64> {
        let first_epoch_start = epochs.earliest().map(|(_, start)| start);
        let checkpointed = Some(self.options.log_start_offset)
            .filter(|start| is_start_known || has_lost_epochs || *start > 0);

        if has_lost_epochs || self.has_file(TIERED_MARKER_FILE) {
            checkpointed.or(first_epoch_start)
        } else {
            // The retention of an untiered log stores the epochs first, and the entry later.
            first_epoch_start.or(checkpointed)
        }
    }

    /// Returns the producer state at the end of `local_offsets`, and removes stray snapshots.
    fn load_producers(
        &self,
        segments: &Segments,
        local_offsets: Range<i64>,
        earlier_start: Option<i64>,
    ) -> Result<ProducerState, StorageError> {
        let mut producers = self.new_producer_state()?;
        let has_snapshot_after_end = producers.latest_snapshot_offset() > Some(local_offsets.end);
        let base_offsets: Vec<i64> = segments.keys().copied().collect();
        producers.remove_stray_snapshots(&base_offsets)?;

        // Rebuilding a segment's indexes may have removed the snapshots of later segments.
        let is_clean = self.options.had_clean_shutdown && self.recovered.borrow().is_empty();
        // A tiered log needs the snapshot at its first segment.
        let start = earlier_start
            .filter(|_| producers.has_snapshot(first_base_offset(segments)))
            .unwrap_or(local_offsets.start);
        rebuild_producer_state(&mut producers, segments, start, local_offsets.end, is_clean)?;

        producers
            .unsynced_snapshots
            .append(&mut self.unsynced_snapshots.borrow_mut());

        // A crash must not bring back a snapshot of offsets that will be written again.
        if has_snapshot_after_end {
            fs::sync_dir(self.dir())?;
        }
        Ok(producers)
    }

    /// Puts an empty segment in the place of lost first segments. The log then keeps its start, so
    /// followers delete nothing, and the gap is filled from another replica like any other hole.
    ///
    /// Differs: Kafka starts the log at the first segment that is left.
    fn mark_lost_first_segments(
        &self,
        segments: &mut Segments,
        epochs: &LeaderEpochs,
    ) -> Result<(), StorageError> {
        let Some((&first_base, first)) = segments.first_key_value() else {
            return Ok(());
        };

        // A crash after retention can leave an old checkpoint entry. But retention trims the epochs
        // first or, on a full disk, at least leaves `.deleted` files. Apache Kafka's logs have no
        // sync marker, and nothing shows whether they are tiered.
        let start = self.options.log_start_offset;
        let is_deleted = |path: &PathBuf| file_name(path).ends_with(".log.deleted");
        let is_lost = start < first_base
            && epochs.epoch_of(first_base - 1).is_some()
            && self.unsynced_tail.start() >= Some(first_base)
            && !self.has_file(TIERED_MARKER_FILE)
            && !self.found.iter().any(is_deleted);
        if !is_lost {
            return Ok(());
        }

        tracing::warn!(
            dir = %self.dir().display(),
            start,
            first_base,
            "the first segments are missing"
        );
        let empty = Segment::open(
            self.dir(),
            start,
            &self.options.config,
            self.now_ms,
            true,
            "",
        )?;
        empty.set_end_offset(first_base);

        // Retention takes the age of an empty segment from its file.
        let timestamp = first.largest_timestamp().unwrap_or(self.now_ms);
        fs::set_modified_ms(empty.path(), timestamp)?;
        segments.insert(start, Arc::new(empty));
        Ok(())
    }

    /// Returns the log's marker flags, and sets the lost-end flag if synced records are missing.
    fn tier_markers(&self, log_end_offset: i64) -> Result<TierMarkers, StorageError> {
        // After a clean stop the checkpoint is exact; the tail marker may predate a truncation.
        let synced_below = if self.options.had_clean_shutdown {
            self.options.recovery_point
        } else {
            self.synced_below()
        };
        let is_short = log_end_offset < synced_below && !self.options.records_count_when_flushed;
        if is_short {
            lost_records::write_marker(self.dir())?;
            tier_markers::write_missing_tail_marker(self.dir(), true)?;
        }

        Ok(TierMarkers {
            has_lost_end: is_short || self.has_file(MISSING_TAIL_FILE),
            was_tiered: self.has_file(TIERED_MARKER_FILE),
        })
    }

    /// Reconstructs a lost producer snapshot at the first local segment of a possibly tiered log.
    /// Transactions that began in remote storage are visible only in the transaction indexes and
    /// later snapshots, so this must run before recovery rebuilds those files.
    fn salvage_first_snapshot(
        &self,
        found: &[PathBuf],
        epochs: &LeaderEpochs,
    ) -> Result<(), StorageError> {
        let bases = segment_base_offsets(found);
        let Some(&first_base) = bases.first() else {
            return Ok(());
        };
        let first_epoch_start = epochs.earliest().map_or(0, |(_, start)| start);
        let start = first_epoch_start.max(self.options.log_start_offset);
        let may_be_tiered = start < first_base && !self.options.config.cleanup_policy.compact;
        if !may_be_tiered {
            return Ok(());
        }

        let mut producers = self.new_producer_state()?;
        if producers.read_snapshot(first_base)?.is_some() {
            return Ok(());
        }

        let mut aborted = Vec::new();
        for &base_offset in &bases {
            let segment = self.open(base_offset)?;
            if let Err(error) = segment.collect_aborted(first_base, first_base, &mut aborted)
                && !error.is_damage()
            {
                return Err(error);
            }
        }

        // The producer id and first offset of each transaction that was open at `first_base`.
        let mut open_txns: Vec<(i64, i64)> = aborted
            .iter()
            .map(|txn| (txn.producer_id, txn.first_offset))
            .collect();
        let later_snapshots = found
            .iter()
            .filter_map(|path| ProducerState::snapshot_offset(path))
            .filter(|offset| *offset > first_base);
        for offset in later_snapshots {
            let Some(content) = producers.read_snapshot(offset)? else {
                continue;
            };
            for producer in snapshot_producers(&content).unwrap_or_default() {
                if let Some(first_offset) = producer.current_txn_first_offset {
                    open_txns.push((producer.producer_id, first_offset));
                }
            }
        }
        open_txns.retain(|(_, first_offset)| (0..first_base).contains(first_offset));
        if open_txns.is_empty() {
            return Ok(());
        }

        tracing::warn!(
            dir = %self.dir().display(),
            offset = first_base,
            "rebuilding a missing or damaged producer snapshot"
        );
        self.listing_is_stale.set(true);
        let snapshot = self
            .new_producer_state()?
            .into_snapshot(open_txns.into_iter());
        producers.store_snapshot(first_base, &snapshot)
    }

    /// Checkpoints the log start offset, so that it is never inferred from rebuilt epochs.
    fn checkpoint_start(&self, start: i64) -> Result<(), StorageError> {
        self.options.dir_health.checkpoints.ensure(
            checkpoint::LOG_START_OFFSET_CHECKPOINT,
            &self.options.topic_partition,
            start,
        )
    }

    /// Returns the offset below which closed segments were synced. The unsynced-tail marker moves
    /// with each roll, long before the checkpoint does.
    fn synced_below(&self) -> i64 {
        self.options
            .recovery_point
            .max(self.unsynced_tail.start().unwrap_or(0))
    }

    /// Returns the offset where recovery starts. It skips lost segments, to keep later ones.
    fn recovery_start(&self) -> i64 {
        self.options.recovery_point.max(self.lost_below.get())
    }

    /// Handles offset indexes without a `.log` file, and returns the new directory listing. After
    /// an interrupted deletion, the index is removed before the `.deleted` files. A synced segment
    /// with successors was lost: it gets an empty file, which is [`damage`], so no reader skips it.
    fn handle_orphan_indexes(&self) -> Result<Vec<PathBuf>, StorageError> {
        let bases = segment_base_offsets(&self.found);
        let mut has_changed = false;
        let is_swapping = self
            .found
            .iter()
            .any(|path| file_name(path).ends_with(SWAP_SUFFIX));

        for index in &self.found {
            if !file_name(index).ends_with(INDEX_SUFFIX) {
                continue;
            }
            let Some(base_offset) = base_offset_of(index) else {
                continue;
            };
            // An index is an orphan if no segment has its base offset.
            let Err(next_index) = bases.binary_search(&base_offset) else {
                continue;
            };
            let previous = bases[..next_index].last().copied();

            // If there is a `.deleted` index, the deleted files belong to a compacted-away segment.
            let has_deleted = |suffix| {
                let path = segment_path(self.dir(), base_offset, suffix, DELETED_SUFFIX);
                self.found.contains(&path)
            };
            if is_swapping || (has_deleted(LOG_SUFFIX) && !has_deleted(INDEX_SUFFIX)) {
                fs::remove_file(index)?;
                has_changed = true;
                continue;
            }

            // The first segment's directory entry is always synced before the first roll.
            if let Some(&next) = bases.get(next_index)
                && next > self.options.log_start_offset
                && (previous.is_none() || next <= self.synced_below())
                && self.index_reveals_gap(base_offset, previous)?
            {
                fs::open_or_create(&segment_path(self.dir(), base_offset, LOG_SUFFIX, ""))?;
                self.lost_below.set(next);
                has_changed = true;
            }
        }

        if !is_swapping {
            self.find_shortened_segments(&bases)?;
        }

        if !has_changed {
            return Ok(self.found.clone());
        }

        fs::sync_dir(self.dir())?;
        fs::list(self.dir())
    }

    /// Detects synced segments that lost whole batches, before recovery rebuilds the indexes that
    /// prove it.
    fn find_shortened_segments(&self, bases: &[i64]) -> Result<(), StorageError> {
        for (&base_offset, &next) in bases.iter().zip(bases.iter().skip(1)) {
            if next <= self.synced_below()
                && next > self.recovery_start()
                && self.open(base_offset)?.lacks_last_batches()?
            {
                self.lost_below.set(next);
            }
        }
        Ok(())
    }

    /// Returns whether the orphaned indexes at `base_offset` prove that records are missing: they
    /// are non-empty, and the previous segment ends before that offset.
    fn index_reveals_gap(
        &self,
        base_offset: i64,
        previous: Option<i64>,
    ) -> Result<bool, StorageError> {
        let previous_end = previous
            .map(|previous| self.open(previous)?.read_end())
            .transpose()?;
        Ok(self.open(base_offset)?.has_index_entry()?
            && previous_end.is_none_or(|(end, _)| end <= base_offset))
    }

    fn open(&self, base_offset: i64) -> Result<Segment, StorageError> {
        Segment::open(
            self.dir(),
            base_offset,
            &self.options.config,
            self.now_ms,
            false,
            "",
        )
    }

    /// Removes temporary files, completes interrupted swaps, and returns the new file listing.
    fn finish_swaps(&self, found: Vec<PathBuf>) -> Result<Vec<PathBuf>, StorageError> {
        let mut cleaned = Vec::new();
        let mut swaps = Vec::new();
        let mut others = Vec::new();
        let mut has_deleted = false;
        for path in found {
            if self.unsynced_tail.is_file(&path) {
                // The marker ends in `.deleted` too, but it is in use.
                continue;
            }

            let name = file_name(&path);
            if name.ends_with(DELETED_SUFFIX) && !name.ends_with(SNAPSHOT_DELETED_SUFFIX) {
                fs::remove_file(&path)?;
                has_deleted = true;
            } else if name.ends_with(CLEANED_SUFFIX) {
                cleaned.push(path);
            } else if name.ends_with(SWAP_SUFFIX) {
                swaps.push(path);
            } else {
                others.push(path);
            }
        }

        // Swap files at or after the first cleaned file belong to an incomplete set.
        let first_cleaned = cleaned
            .iter()
            .filter_map(|path| base_offset_of(path))
            .min()
            .unwrap_or(i64::MAX);
        let (invalid, swaps): (Vec<_>, Vec<_>) = swaps
            .into_iter()
            .partition(|path| base_offset_of(path).is_none_or(|base| base >= first_cleaned));

        // Delete these first and durably: only the `.cleaned` files show that they are invalid.
        invalid.iter().try_for_each(|path| fs::remove_file(path))?;

        // Sync the directory, because a killed process may also have left unsynced renames.
        if !invalid.is_empty() || !swaps.is_empty() || has_deleted {
            fs::sync_dir(self.dir())?;
        }

        cleaned.iter().try_for_each(|path| fs::remove_file(path))?;
        if swaps.is_empty() {
            return Ok(others);
        }

        // Remove the segments that the swap files replace.
        let replaced = self.offsets_replaced_by(&swaps)?;
        self.listing_is_stale.set(true);
        for path in fs::list(self.dir())? {
            if !file_name(&path).ends_with(SWAP_SUFFIX)
                && base_offset_of(&path).is_some_and(|base| replaced.contains(&base))
            {
                fs::remove_file(&path)?;
            }
        }

        tracing::info!(dir = %self.dir().display(), "finishing an interrupted swap");
        finish_swap(self.dir(), &swaps)?;
        fs::list(self.dir())
    }

    /// Returns the offsets that the `.log.swap` files among `swaps` cover.
    fn offsets_replaced_by(&self, swaps: &[PathBuf]) -> Result<Range<i64>, StorageError> {
        let mut first = i64::MAX;
        let mut end = i64::MIN;
        for path in swaps {
            if let Some(base_offset) = base_offset_of(path)
                && file_name(path).ends_with(".log.swap")
            {
                let segment = Segment::open(
                    self.dir(),
                    base_offset,
                    &self.options.config,
                    self.now_ms,
                    false,
                    SWAP_SUFFIX,
                )?;
                first = first.min(base_offset);
                // An empty swap still replaces the files at its own base offset.
                end = end
                    .max(segment.read_next_offset()?)
                    .max(base_offset.saturating_add(1));
            }
        }
        Ok(first..end)
    }

    /// Opens the segments among `found`, repairs their indexes, and removes indexes without a log.
    fn open_segments(
        &self,
        found: Vec<PathBuf>,
        txn_indexes: &TxnIndexList,
        epochs: &mut LeaderEpochs,
    ) -> Result<Segments, StorageError> {
        let bases = segment_base_offsets(&found);

        // All segments from this offset on are recovered later anyway.
        let unflushed_from = if self.options.had_clean_shutdown {
            i64::MAX
        } else {
            bases
                .iter()
                .copied()
                .filter(|&base| base <= self.recovery_start())
                .max()
                .unwrap_or(i64::MIN)
        };

        let mut segments = Segments::new();
        for path in &found {
            let Some(base_offset) = base_offset_of(path) else {
                continue;
            };

            let name = file_name(path);
            let is_index = [INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX]
                .iter()
                .any(|suffix| name.ends_with(suffix));
            if is_index && !fs::exists(&segment_path(self.dir(), base_offset, LOG_SUFFIX, "")) {
                tracing::warn!(path = %path.display(), "removing an index without its log");
                fs::remove_file(path)?;
            }
            if !name.ends_with(LOG_SUFFIX) {
                continue;
            }

            let segment = Arc::new(self.open(base_offset)?);
            let next = bases.get(bases.partition_point(|&base| base <= base_offset));
            if let Some(&next) = next {
                segment.set_end_offset(next);
            }

            let has_lost_aborts =
                txn_indexes.had_more_entries(base_offset, segment.aborted_count());
            let lacks_indexes = base_offset < unflushed_from
                && (has_lost_aborts
                    || txn_indexes.is_partly_replayed(base_offset)
                    || !segment.indexes_are_sane()?);
            if lacks_indexes {
                // A rebuild would truncate the segment at its damage, and so hide the loss.
                let can_keep_damage =
                    next.is_some() || (!has_lost_aborts && self.is_appendable(&segment)?);
                if can_keep_damage && segment.has_lost_records()? {
                    let tainted = if has_lost_aborts {
                        TaintedState::AbortedTransactions
                    } else {
                        TaintedState::State
                    };
                    segment.mark_tainted(0, tainted);
                } else {
                    self.rebuild_indexes(path, &segment, &segments, epochs)?;
                }
            }

            segments.insert(base_offset, segment);
        }

        Ok(segments)
    }

    /// Rebuilds the indexes of the segment at `path`, durably.
    fn rebuild_indexes(
        &self,
        path: &Path,
        segment: &Segment,
        before: &Segments,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        // Bad indexes are expected on empty segments after Apache Kafka was killed.
        if segment.size_bytes() == 0 {
            return self.recover_segment(segment, before, &[], true, epochs);
        }

        tracing::warn!(path = %path.display(), "rebuilding missing or malformed indexes");
        self.recover_segment(segment, before, &[], true, epochs)?;

        // The segment usually lies before the recovery point, so no later flush covers it.
        segment.flush()?;
        fs::sync_dir(self.dir())
    }

    /// Returns whether the last segment is appendable despite a mismatched transaction index. A
    /// corrupt marker causes that, and recovery would truncate the intact batches after it.
    fn is_appendable(&self, last: &Segment) -> Result<bool, StorageError> {
        let end_offset = self.options.recovery_point;
        let ends_well = last.offset_and_time_indexes_are_sane()?
            && last.read_end()? == (end_offset, last.size_bytes());
        if ends_well {
            last.set_end_offset(end_offset);
        }
        Ok(ends_well)
    }

    /// Recovers a segment. If it must be truncated, the segments at the offsets in `later` are
    /// deleted first, because afterwards nothing would show that they follow a hole.
    ///
    /// With `keeps_snapshots` the later producer snapshots stay, unless the segment is cut. A
    /// replay cannot replace them: compaction may have removed the marker of a transaction that is
    /// open in an earlier snapshot, and that transaction would never end.
    fn recover_segment(
        &self,
        segment: &Segment,
        before: &Segments,
        later: &[i64],
        mut keeps_snapshots: bool,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        let progress = &self.options.progress;
        progress.segments_recovered.fetch_add(1, Ordering::Relaxed);
        let on_read = |bytes| {
            progress.bytes_recovered.fetch_add(bytes, Ordering::Relaxed);
        };
        let before_cut = |cut| self.prepare_truncation(segment, cut, later);
        // The metadata log is not repaired from other replicas.
        let skips_bad_blocks = !self.options.records_count_when_flushed;

        // The segment is read again if a cut has invalidated the replayed state or the snapshots
        // that were to be kept.
        let mut is_cut = false;
        let (mut producers, kept_snapshots) = loop {
            let mut producers = self.new_producer_state()?;
            let kept_snapshots =
                keeps_snapshots.then(|| producers.ignore_snapshots_after(segment.base_offset()));
            self.listing_is_stale.set(true);
            rebuild_producer_state(
                &mut producers,
                before,
                self.options.log_start_offset,
                segment.base_offset(),
                false,
            )?;

            let recovery = segment.recover(
                &mut producers,
                epochs,
                skips_bad_blocks,
                &on_read,
                &before_cut,
            )?;
            is_cut |= recovery.is_cut;
            if recovery.is_state_valid && !(is_cut && keeps_snapshots) {
                break (producers, kept_snapshots.unwrap_or_default());
            }
            keeps_snapshots = false;
        };

        self.recovered
            .borrow_mut()
            .entry(segment.base_offset())
            .and_modify(|was_cut| *was_cut |= is_cut)
            .or_insert(is_cut);

        // With this snapshot, recovering the next segment need not read this one again.
        if !kept_snapshots.contains(&producers.map_end_offset()) {
            producers.take_snapshot_if_there_is_space()?;
        }

        self.unsynced_snapshots
            .borrow_mut()
            .append(&mut producers.unsynced_snapshots);
        Ok(())
    }

    /// Deletes the `later` segments before `segment` is truncated. Data is quarantined if it was
    /// synced or has a bad block.
    fn prepare_truncation(
        &self,
        segment: &Segment,
        cut: Boundary,
        later: &[i64],
    ) -> Result<(), StorageError> {
        // The tail marker is unreliable for the last segment, because truncation does not move it.
        let must_quarantine = segment.has_bad_blocks()
            || cut.offset < self.options.recovery_point
            || later
                .first()
                .is_some_and(|&next| next <= self.synced_below());
        if must_quarantine {
            let aside = damage::create_quarantine_dir(self.dir(), &self.options.topic_partition)?;
            damage::quarantine(segment.path(), cut.position..segment.size_bytes(), &aside)?;
            for &base_offset in later {
                let path = segment_path(self.dir(), base_offset, LOG_SUFFIX, "");
                let size = fs::size(&path)?.unwrap_or(0);
                damage::quarantine(&path, 0..size, &aside)?;
            }

            let offset = cut.offset;
            let what = format_args!(
                "(unrecoverable): truncating the log at offset {offset}, and keeping the rest in \
                 {}",
                aside.display()
            );
            damage::report_damage(segment.path(), cut.position, what);
        }

        self.delete(later)
    }

    /// Returns whether the segment ends exactly at the recovery point, and so needs no recovery.
    fn is_synced(&self, segment: &Segment, epochs: &LeaderEpochs) -> Result<bool, StorageError> {
        // Epochs are synced before the recovery point moves, so an empty cache was lost.
        if segment.base_offset() >= self.options.recovery_point
            || epochs.latest().is_none()
            || !segment.indexes_are_sane()?
        {
            return Ok(false);
        }

        let (next_offset, end) = segment.read_end()?;
        let ends_there =
            next_offset == self.options.recovery_point && segment.cut_padding_at(end)?;
        Ok(ends_there && segment.indexes_end_below(self.options.recovery_point)?)
    }

    /// Recovers the segments from the recovery point on, and cuts the log at the first bad batch
    /// or hole.
    fn recover_unflushed(
        &self,
        segments: &mut Segments,
        txn_indexes: &TxnIndexList,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        let from = floor_base_offset(segments, self.recovery_start());
        let unflushed: Vec<i64> = segments.range(from..).map(|(base, _)| *base).collect();

        for (n, base_offset) in unflushed.iter().enumerate() {
            let segment = segments[base_offset].clone();
            let is_suspect = txn_indexes.had_more_entries(*base_offset, segment.aborted_count())
                || txn_indexes.is_partly_replayed(*base_offset);
            if n == 0 && !is_suspect && self.is_synced(&segment, epochs)? {
                continue;
            }

            let before = segments_before(segments, *base_offset);
            if let Some(previous) = before.values().next_back() {
                let end = previous.read_next_offset()?;
                if !self.is_valid_successor(end, &segment) {
                    tracing::warn!(
                        path = %segment.path().display(),
                        end,
                        "segment is not contiguous with the previous one; truncating the log"
                    );
                    self.delete(&unflushed[n..])?;
                    segments.split_off(base_offset);
                    break;
                }
                if n > 0 && !self.unsynced_tail.covers(*base_offset) {
                    // Sync now: another program wrote this segment, so a later hole is
                    // undetectable.
                    previous.flush_records()?;
                    fs::sync_dir(self.dir())?;
                }
            }

            self.recover_segment(&segment, &before, &unflushed[n + 1..], false, epochs)?;
            // `recover_segment` has recorded whether it truncated the segment.
            let is_cut = self.recovered.borrow()[base_offset];
            if is_cut {
                segments.retain(|base, _| base <= base_offset);
                break;
            }
        }

        Ok(())
    }

    /// Returns whether `segment` may follow a segment that ends at `end`. Gaps are allowed under
    /// any cleanup policy, unless the segment is known to have been created contiguously.
    fn is_valid_successor(&self, end: i64, segment: &Segment) -> bool {
        if segment.base_offset() <= end || self.unsynced_tail.covers(segment.base_offset()) {
            return segment.base_offset() == end;
        }
        if !self.options.was_compacted && !self.options.config.cleanup_policy.compact {
            tracing::warn!(
                path = %segment.path().display(),
                end,
                "found an offset gap before this segment, possibly from compaction"
            );
        }
        true
    }

    /// Deletes trailing segments now, newest first and each durably, so a crash leaves no hole.
    fn delete(&self, base_offsets: &[i64]) -> Result<(), StorageError> {
        for base_offset in base_offsets.iter().rev() {
            let path = |suffix| segment_path(self.dir(), *base_offset, suffix, "");
            tracing::info!(
                path = %path(LOG_SUFFIX).display(),
                "deleting a segment as part of recovery"
            );

            self.listing_is_stale.set(true);
            fs::remove_file(&path(LOG_SUFFIX))?;
            fs::sync_dir(self.dir())?;
            for suffix in [
                INDEX_SUFFIX,
                TIME_INDEX_SUFFIX,
                TXN_INDEX_SUFFIX,
                ".snapshot",
            ] {
                fs::remove_file(&path(suffix))?;
            }
        }

        // Sync, or a crash could resurrect a snapshot of records that have since been replaced.
        if base_offsets.is_empty() {
            Ok(())
        } else {
            fs::sync_dir(self.dir())
        }
    }
}

/// Renames `.swap` files to their final names, after the old segments were removed. Each step is
/// synced: while a `.log.swap` exists, the loader would delete an already renamed index as part of
/// the old segments.
pub(super) fn finish_swap(dir: &Path, swaps: &[PathBuf]) -> Result<(), StorageError> {
    fs::sync_dir(dir)?;

    let (logs, indexes): (Vec<_>, Vec<_>) = swaps
        .iter()
        .partition(|path| file_name(path).ends_with(".log.swap"));
    for paths in [logs, indexes] {
        for path in paths {
            fs::rename_unsynced(path, &path.with_extension(""))?;
        }
        fs::sync_dir(dir)?;
    }
    Ok(())
}

fn first_base_offset(segments: &Segments) -> i64 {
    segments.keys().next().copied().unwrap_or(0)
}

/// Returns the largest base offset that is not above `offset`, or `i64::MIN` if there is none.
fn floor_base_offset(segments: &Segments, offset: i64) -> i64 {
    segments
        .range(..=offset)
        .next_back()
        .map_or(i64::MIN, |(base, _)| *base)
}

fn segments_before(segments: &Segments, base_offset: i64) -> Segments {
    segments
        .range(..base_offset)
        .map(|(base, segment)| (*base, segment.clone()))
        .collect()
}

fn file_name(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or("")
}

/// Parses the base offset from a segment file's name, ignoring its suffixes.
fn base_offset_of(path: &Path) -> Option<i64> {
    let (digits, rest) = file_name(path).split_at_checked(20)?;
    let known = [
        LOG_SUFFIX,
        INDEX_SUFFIX,
        TIME_INDEX_SUFFIX,
        TXN_INDEX_SUFFIX,
        ".snapshot",
    ];
    if !digits.bytes().all(|digit| digit.is_ascii_digit())
        || !known.iter().any(|suffix| rest.starts_with(suffix))
    {
        return None;
    }
    digits.parse().ok()
}

pub(super) fn segment_base_offsets(files: &[PathBuf]) -> Vec<i64> {
    files
        .iter()
        .filter(|path| file_name(path).ends_with(LOG_SUFFIX))
        .filter_map(|path| base_offset_of(path))
        .collect()
}

/// Brings the producer state to `end_offset`, from the newest snapshot at or below it and the
/// batches after that.
pub(super) fn rebuild_producer_state(
    producers: &mut ProducerState,
    segments: &Segments,
    log_start_offset: i64,
    end_offset: i64,
    from_clean_shutdown: bool,
) -> Result<(), StorageError> {
    // As in Kafka, snapshots are taken at the last two segments and at the end.
    let mut snapshots_at: Vec<i64> = segments.keys().rev().take(2).copied().collect();
    snapshots_at.reverse();
    snapshots_at.push(end_offset);

    if producers.latest_snapshot_offset().is_none() && from_clean_shutdown {
        // A log that was closed cleanly without snapshots has no producers. Empty snapshots save a
        // scan if the log is truncated.
        for offset in snapshots_at {
            producers.set_map_end_offset(offset);
            producers.take_snapshot_if_there_is_space()?;
        }
        return Ok(());
    }

    let was_empty = producers.is_empty() && producers.map_end_offset() >= end_offset;
    producers.truncate_and_reload(log_start_offset, end_offset)?;
    if !was_empty {
        advance_producer_state(
            producers,
            segments,
            log_start_offset,
            end_offset,
            &snapshots_at,
        )?;
    }

    producers.set_map_end_offset(end_offset);
    producers.take_snapshot_if_there_is_space()?;
    Ok(())
}

/// Reads batches from the end of the producer state up to `end_offset`, and takes a snapshot at
/// each of `snapshots_at` on the way. Returns the transactions that those batches abort.
pub(super) fn advance_producer_state(
    producers: &mut ProducerState,
    segments: &Segments,
    log_start_offset: i64,
    end_offset: i64,
    snapshots_at: &[i64],
) -> Result<Vec<AbortedTxn>, StorageError> {
    let mut aborted = Vec::new();
    if end_offset <= producers.map_end_offset() {
        return Ok(aborted);
    }

    let from = floor_base_offset(segments, producers.map_end_offset());
    for (&base_offset, segment) in segments.range(from..end_offset.max(from)) {
        let start = base_offset
            .max(producers.map_end_offset())
            .max(log_start_offset);
        producers.set_map_end_offset(start);
        if snapshots_at.contains(&base_offset) {
            producers.take_snapshot_if_there_is_space()?;
        }

        let Some(position) = segment.position_of(start)? else {
            continue;
        };
        let has_passed_damage = segment.visit_headers(position, |header, control_batch| {
            if header.base_offset >= end_offset {
                return Ok(false);
            }
            aborted.extend(replay_batch(producers, header, control_batch));
            Ok(true)
        })?;
        if has_passed_damage {
            segment.mark_tainted(position, TaintedState::State);
        }
    }

    Ok(aborted)
}

/// Applies a stored batch to the producer state, and returns the transaction that it aborts.
pub(super) fn replay_batch(
    producers: &mut ProducerState,
    header: &BatchHeader,
    batch: Option<&BatchView<'_>>,
) -> Option<AbortedTxn> {
    let batch = producer_batch(header, || batch.and_then(end_txn_marker))?;
    let mut append = producers.prepare_update(batch.producer_id);

    // The leader has accepted this batch, so only an impossible transaction state can fail it.
    let completed = append
        .append(
            &batch,
            AppendOrigin::Replication,
            producers.topic_partition(),
        )
        .ok()?;
    producers.update(append);

    let txn = completed?;
    let last_stable_offset = producers.last_stable_offset_after(&txn);
    producers.complete_txn(&txn);
    txn.is_aborted.then_some(AbortedTxn {
        producer_id: txn.producer_id,
        first_offset: txn.first_offset,
        last_offset: txn.last_offset,
        last_stable_offset,
    })
}

/// Returns a segment's existing files that have the `extra_suffix`, such as `.swap`.
pub(super) fn segment_files(dir: &Path, base_offset: i64, extra_suffix: &str) -> Vec<PathBuf> {
    [
        LOG_SUFFIX,
        INDEX_SUFFIX,
        TIME_INDEX_SUFFIX,
        TXN_INDEX_SUFFIX,
    ]
    .iter()
    .map(|suffix| segment_path(dir, base_offset, suffix, extra_suffix))
    .filter(|path| fs::exists(path))
    .collect()
}
