//! The backup of a compacted partition: an index that lists *pieces* (objects with batches), and
//! a [`LogTail`] in the leader's checkpoint.
//!
//! The backup is incremental, and is rewritten when the log shrinks. It contains only committed
//! records: no aborted batches, and nothing at or above the last stable offset.
//!
//! Object names include the leader epoch, so a stale leader cannot hide or delete newer backups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::storage::log::{FetchIsolation, Log};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchHeader, BatchView, Batches, Record};

use super::format::stored;
use super::store::{
    Result, Store, backup_error, last_version_number, next_version_number, run_blocking,
};
use super::superseded::{ModifiedTimes, expired_versions};

const READ_BYTES: usize = 1 << 20;
const TARGET_OBJECT_BYTES: usize = 4 << 20;
/// A tail below this size is stored in the index, to avoid a tiny object per round.
pub(super) const MAX_INLINE_TAIL_BYTES: usize = 64 << 10;
/// A producer is dropped from the index after being idle for this long while others wrote.
const PRODUCER_EXPIRY_MS: i64 = 24 * 3_600_000;

/// The latest state of a transactional producer in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TxnProducerState {
    pub(super) id: i64,
    pub(super) epoch: i16,
    pub(super) last_timestamp: i64,
    /// The first offset of the producer's open transaction.
    pub(super) open_since: Option<i64>,
    /// The open transaction's outcome, if the bucket records it.
    pub(super) is_aborted: Option<bool>,
}
stored!(TxnProducerState: id, epoch, last_timestamp, open_since, is_aborted);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct BackupIndex {
    pub(super) time_ms: i64,
    is_encrypted: bool,
    pub(super) log_start_offset: i64,
    /// The offset after the last batch.
    pub(super) end_offset: i64,
    /// The leader epoch of the last batch.
    pub(super) last_epoch: i32,
    pub(super) max_timestamp: i64,
    size_bytes: i64,
    pub(super) producers: Vec<TxnProducerState>,
    pieces: Vec<String>,
    /// The latest batches, stored inline until they fill a separate object.
    tail: Bytes,
}
stored!(
    BackupIndex: time_ms, is_encrypted, log_start_offset, end_offset, last_epoch, max_timestamp,
    size_bytes, producers, pieces, tail
);

/// The changes to a partition's backup since its last index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogTail {
    /// The topic id and the partition.
    pub(super) key: (Uuid, i32),
    /// The name of that index.
    pub(super) base: String,
    /// Whether the batches are the whole log, because compaction has made the index obsolete.
    is_whole_log: bool,
    /// The state at the end of the tail. It has only the new batches, and no pieces.
    pub(super) index: BackupIndex,
}
stored!(LogTail: key, base, is_whole_log, index);

/// Tails by the name of the index that they continue.
pub type TailsByIndex = BTreeMap<String, LogTail>;

impl LogTail {
    fn after(key: (Uuid, i32), base: String, index: BackupIndex) -> LogTail {
        LogTail {
            key,
            base,
            is_whole_log: false,
            index: BackupIndex {
                pieces: Vec::new(),
                tail: Bytes::new(),
                ..index
            },
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.index.tail.len()
    }

    pub(super) fn has_changes(&self) -> bool {
        self.is_whole_log || !self.index.tail.is_empty()
    }

    /// Returns this tail up to the log's last stable offset, unless that takes `max_bytes` or more.
    pub(super) fn extended(
        self,
        log: &Log,
        max_bytes: usize,
        time_ms: i64,
    ) -> Result<Option<LogTail>> {
        let log_start_offset = log.log_start_offset();
        let end_offset = log.last_stable_offset();
        let is_encrypted = self.index.is_encrypted;

        let mut extends_previous = self.index.fits(log);
        let mut builder = if extends_previous {
            IndexBuilder::from(self.index.clone())
        } else {
            IndexBuilder::starting_at(log_start_offset)
        };
        while builder.next_offset < end_offset && builder.tail.len() < max_bytes {
            builder.read(log, end_offset)?;
            if extends_previous && builder.has_gap {
                extends_previous = false;
                builder = IndexBuilder::starting_at(log_start_offset);
            }
        }

        let index = BackupIndex {
            time_ms,
            is_encrypted,
            log_start_offset,
            ..builder.into_index()
        };
        let is_small = index.tail.len() < max_bytes;
        Ok(is_small.then_some(LogTail {
            is_whole_log: self.is_whole_log || !extends_previous,
            index,
            ..self
        }))
    }

    /// Stores the tail as the version right after its index, unless that index is superseded.
    pub(super) async fn flush(&self, store: &Store) -> Result<()> {
        let folder = folder(self.key.0, self.key.1);
        let newest = store
            .newest::<BackupIndex>(&filter_index_names(&store.list(&folder).await?))
            .await?
            .sound;
        let Some((name, base)) = newest.filter(|(name, _)| *name == self.base) else {
            return Ok(());
        };
        let mut index = base.with_tail(Some(self));
        // The pieces keep their key, so the next leader must still rewrite them.
        index.is_encrypted &= !store.uses_old_encryption_key(&name).await?;
        let epoch = writer_epoch(&name).unwrap_or(0);
        store
            .put(
                &index_name(&folder, epoch, next_version_number(&[name], 0)),
                &index,
            )
            .await
    }
}

impl BackupIndex {
    /// Returns this index extended by `tail`, or replaced by it if the tail has the whole log.
    fn with_tail(self, tail: Option<&LogTail>) -> BackupIndex {
        match tail {
            None => self,
            Some(LogTail {
                is_whole_log: true,
                index,
                ..
            }) => index.clone(),
            Some(LogTail { index, .. }) => BackupIndex {
                pieces: self.pieces,
                tail: [&self.tail[..], &index.tail[..]].concat().into(),
                ..index.clone()
            },
        }
    }

    pub(super) fn from_inline_batches(batches: &[Bytes]) -> Result<BackupIndex> {
        let mut builder = IndexBuilder::from(BackupIndex::default());
        for batch in batches {
            builder.add(&BatchView::parse(batch).map_err(backup_error)?);
        }
        Ok(builder.into_index())
    }

    /// Loads the newest version whose pieces all exist, or else the batches before the first
    /// missing piece. Warns if that is not the newest version.
    pub(super) async fn load(
        store: &Store,
        tails: &TailsByIndex,
        topic_id: Uuid,
        partition: i32,
        warnings: &mut Vec<String>,
    ) -> Result<Option<BackupIndex>> {
        let names = store.list(&folder(topic_id, partition)).await?;
        let mut versions = filter_index_names(&names);
        let mut incomplete = None;
        loop {
            let newest = store.newest::<BackupIndex>(&versions).await?;
            let name = newest
                .sound
                .as_ref()
                .map(|(name, _)| name.clone())
                .unwrap_or_default();
            let Some(index) = newest.into_result(warnings)? else {
                break;
            };

            let index = index.with_tail(tails.get(&name));
            let Some(piece) = index.missing_piece(&names) else {
                return Ok(Some(index));
            };

            if incomplete.is_none() {
                warnings.push(format!(
                    "the backup lacks its object {piece}, so that partition ends earlier"
                ));
                incomplete = Some(index);
            }
            versions.retain(|version| *version < name);
        }

        let Some(index) = incomplete else {
            if !names.is_empty() {
                warnings.push(format!(
                    "{} has records but no index, so that partition is restored empty; if this is \
                     a copy of the bucket, copy that folder again",
                    store.url(&folder(topic_id, partition))
                ));
            }
            return Ok(None);
        };

        let mut builder = IndexBuilder::starting_at(index.log_start_offset);
        for piece in index
            .pieces
            .iter()
            .take_while(|piece| names.binary_search(piece).is_ok())
        {
            let part: Bytes = store.get(piece).await?;
            Batches::new(&part)
                .try_for_each(|batch| batch.map(|batch| builder.add(&batch)))
                .map_err(backup_error)?;
            builder.tail.clear();
            builder.index.pieces.push(piece.clone());
        }

        Ok(Some(BackupIndex {
            log_start_offset: index.log_start_offset,
            ..builder.into_index()
        }))
    }

    /// Stores the first index of a partition.
    pub(super) async fn save(&self, store: &Store, topic_id: Uuid, partition: i32) -> Result<()> {
        store
            .put(
                &index_name(&folder(topic_id, partition), self.last_epoch, 0),
                self,
            )
            .await
    }

    fn missing_piece(&self, names: &[String]) -> Option<&String> {
        self.pieces
            .iter()
            .find(|piece| names.binary_search(piece).is_err())
    }

    /// Returns whether this index still references all data objects of `earlier`.
    pub(super) fn keeps_pieces_of(&self, earlier: &BackupIndex) -> bool {
        self.pieces.starts_with(&earlier.pieces)
    }

    pub(super) fn part_count(&self) -> usize {
        self.pieces.len() + 1
    }

    /// Returns the batches of data object `number`, or the inline tail.
    pub(super) async fn part(&self, store: &Store, number: usize) -> Result<Bytes> {
        match self.pieces.get(number) {
            Some(piece) => store.get(piece).await,
            None => Ok(self.tail.clone()),
        }
    }

    /// Reads all batches, and fails if a log would reject any of them.
    pub(super) async fn check(&self, store: &Store, topic_id: Uuid, partition: i32) -> Result<()> {
        let folder = folder(topic_id, partition);
        let mut next_offset = None;
        for number in 0..self.part_count() {
            let part = self.part(store, number).await?;
            let name = self.pieces.get(number).unwrap_or(&folder);
            for batch in Batches::new(&part) {
                let batch = batch
                    .and_then(|batch| batch.verify_crc().map(|()| batch))
                    .map_err(|error| store.damaged(name, error))?;
                // Compare the previous batch's end with this one's start. `None` is below any
                // offset.
                if next_offset.replace(batch.header().next_offset())
                    > Some(batch.header().base_offset)
                {
                    return Err(store.damaged(name, "its offsets decrease"));
                }
            }
        }

        match next_offset.filter(|offset| *offset != self.end_offset) {
            Some(offset) => Err(store.damaged(
                &folder,
                format!(
                    "the backup ends at offset {offset}, expected {}",
                    self.end_offset
                ),
            )),
            None => Ok(()),
        }
    }

    /// Returns the key of a recent record, using at most one request.
    pub(super) async fn sample_key(&self, store: &Store) -> Result<Option<Bytes>> {
        for number in (0..self.part_count()).rev().take(2) {
            let part = self.part(store, number).await?;
            let mut batches = Batches::new(&part)
                .map_while(|batch| batch.ok())
                .filter(|batch| !batch.header().is_control());
            if let Some(key) = batches.find_map(|batch| batch.records().next()?.ok()?.key) {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    pub(super) async fn for_each_batch(
        &self,
        store: &Store,
        visit: &mut (dyn FnMut(BatchView<'_>) -> Result<()> + Send),
    ) -> Result<()> {
        for number in 0..self.part_count() {
            let part = self.part(store, number).await?;
            Batches::new(&part).try_for_each(|batch| visit(batch.map_err(backup_error)?))?;
        }
        Ok(())
    }

    /// Visits the records of all batches except control batches, including aborted records.
    pub(super) async fn for_each_record(
        &self,
        store: &Store,
        visit: &mut (dyn FnMut(Record) -> Result<()> + Send),
    ) -> Result<()> {
        self.for_each_batch(store, &mut |batch| {
            let mut records = batch.records().filter(|_| !batch.header().is_control());
            records.try_for_each(|record| visit(record.map_err(backup_error)?))
        })
        .await
    }

    /// Returns whether the log restarted without these records, e.g. after losing its disk.
    fn has_records_lost_by(&self, log: &Log) -> bool {
        let shares_nothing = log
            .end_offset_for_epoch(self.last_epoch)
            .is_some_and(|(_, end)| end <= self.log_start_offset);
        shares_nothing && self.has_records()
    }

    pub(super) fn has_records(&self) -> bool {
        self.size_bytes > 0 && self.log_start_offset < self.end_offset
    }

    /// Returns whether this backup can be extended: the log matches it and has not shrunk much.
    fn fits(&self, log: &Log) -> bool {
        let shares_history = log
            .end_offset_for_epoch(self.last_epoch)
            .is_some_and(|(epoch, end)| epoch == self.last_epoch && end >= self.end_offset);
        shares_history
            && log.log_start_offset() <= self.end_offset
            && self.size_bytes as u64 <= log.size_bytes() + log.size_bytes() / 4
    }
}

struct IndexBuilder {
    index: BackupIndex,
    tail: Vec<u8>,
    producers: BTreeMap<i64, TxnProducerState>,
    next_offset: i64,
    /// Whether compaction removed any records from the range being backed up.
    has_gap: bool,
}

impl From<BackupIndex> for IndexBuilder {
    fn from(index: BackupIndex) -> IndexBuilder {
        let producers = index
            .producers
            .iter()
            .map(|producer| (producer.id, *producer))
            .collect();
        IndexBuilder {
            tail: index.tail.to_vec(),
            producers,
            next_offset: index.end_offset,
            has_gap: false,
            index,
        }
    }
}

impl IndexBuilder {
    fn starting_at(offset: i64) -> IndexBuilder {
        BackupIndex {
            end_offset: offset,
            last_epoch: -1,
            ..BackupIndex::default()
        }
        .into()
    }

    /// Appends a batch to the tail, and updates the index and its producer's transaction state.
    fn add(&mut self, batch: &BatchView<'_>) {
        let header = batch.header();
        let index = &mut self.index;
        self.tail.extend_from_slice(batch.bytes());
        index.size_bytes += batch.bytes().len() as i64;
        index.end_offset = header.next_offset();
        index.last_epoch = header.partition_leader_epoch;
        index.max_timestamp = index.max_timestamp.max(header.max_timestamp);

        if header.is_transactional() {
            let id = header.producer_id;
            let epoch = header.producer_epoch;
            let last_timestamp = header.max_timestamp;
            let known = self
                .producers
                .get(&id)
                .and_then(|producer| producer.open_since);
            let open_since = match header.is_control() {
                // A log does not recognize a marker that compaction has emptied.
                true => known.filter(|_| header.record_count == 0),
                false => known.or(Some(header.base_offset)),
            };

            self.producers.insert(
                id,
                TxnProducerState {
                    id,
                    epoch,
                    last_timestamp,
                    open_since,
                    is_aborted: Some(false),
                },
            );
        }
    }

    /// Reads the next batches below `end_offset`.
    fn read(&mut self, log: &Log, end_offset: i64) -> Result<()> {
        let from = self.next_offset;
        let read = || {
            log.read_verified_up_to(from, READ_BYTES, FetchIsolation::TransactionCommitted)
                .map_err(backup_error)
        };
        let bytes = read()?;
        let batches: Vec<BatchView<'_>> = Batches::new(&bytes)
            .map(|batch| batch.map_err(backup_error))
            .collect::<Result<_>>()?;

        let Some(to) = batches.last().map(|last| last.header().next_offset()) else {
            self.next_offset = end_offset;
            self.has_gap = true;
            return Ok(());
        };

        let mut aborted = BTreeSet::new();
        if batches
            .iter()
            .any(|batch| batch.header().is_transactional())
        {
            aborted.extend(
                log.aborted_transactions(from, to)
                    .map_err(backup_error)?
                    .iter()
                    .map(|transaction| (transaction.producer_id, transaction.first_offset)),
            );
            // Reread to detect concurrent compaction, which drops an aborted transaction's index
            // entry along with its records. The caller then retries at the same offset.
            if !read()?.starts_with(&bytes) {
                return Ok(());
            }
        }

        for batch in &batches {
            let header = batch.header();
            self.has_gap |= header.base_offset > self.next_offset
                || i64::from(header.record_count) < header.count_from_offsets();
            self.next_offset = header.next_offset();
            if !is_aborted(header, &mut aborted) {
                self.add(batch);
            }
        }

        Ok(())
    }

    async fn store_tail(&mut self, store: &Store, folder: &str, leader_epoch: i32) -> Result<()> {
        let name = format!(
            "{folder}{leader_epoch:010}-piece-{:016x}",
            Random::from_entropy().next_u64()
        );
        store
            .put(&name, &Bytes::from(std::mem::take(&mut self.tail)))
            .await?;
        self.index.pieces.push(name);
        Ok(())
    }

    fn into_index(self) -> BackupIndex {
        let since_ms = self.index.max_timestamp.saturating_sub(PRODUCER_EXPIRY_MS);
        let producers = self
            .producers
            .into_values()
            .filter(|producer| producer.open_since.is_some() || producer.last_timestamp >= since_ms)
            .collect();
        BackupIndex {
            tail: self.tail.into(),
            producers,
            ..self.index
        }
    }
}

/// `aborted` holds the (producer id, first offset) of aborted transactions that have not ended yet.
fn is_aborted(header: &BatchHeader, aborted: &mut BTreeSet<(i64, i64)>) -> bool {
    let begun = (header.producer_id, i64::MIN)..=(header.producer_id, header.last_offset());
    let Some(&transaction) = aborted
        .range(begun)
        .next()
        .filter(|_| header.is_transactional())
    else {
        return false;
    };
    if header.is_control() {
        aborted.remove(&transaction);
    }
    !header.is_control()
}

fn folder(topic_id: Uuid, partition: i32) -> String {
    format!("logs/{topic_id}/{partition}/")
}

fn index_name(folder: &str, leader_epoch: i32, number: i64) -> String {
    format!("{folder}{leader_epoch:010}-index-{number:020}")
}

/// Returns the leader epoch in the name of an index or a piece.
pub(super) fn writer_epoch(name: &str) -> Option<i32> {
    name.rsplit('/').next()?.split('-').next()?.parse().ok()
}

fn is_index(name: &str) -> bool {
    name.rsplit('-').nth(1) == Some("index")
}

fn filter_index_names(names: &[String]) -> Vec<String> {
    names
        .iter()
        .filter(|name| is_index(name))
        .cloned()
        .collect()
}

/// Deletes the expired indexes among `objects`, and the pieces that no other index lists. `sound`
/// is the newest index that is known to be intact. `is_rewritten` means that the latest index does
/// not extend its predecessor.
async fn delete_superseded(
    store: &Store,
    objects: ModifiedTimes,
    sound: &str,
    is_rewritten: bool,
    now_ms: i64,
) -> Result<()> {
    let (indexes, mut unused): (ModifiedTimes, _) =
        objects.into_iter().partition(|(name, _)| is_index(name));
    let expired = expired_versions(&indexes, sound, store.version_retention_ms, now_ms);

    // Finding unused pieces takes a request for each index. Only a rewrite adds many of them, and
    // the expiry of the oldest index removes the last ones.
    if is_rewritten || expired.first() == indexes.keys().next() {
        for name in indexes.keys().filter(|name| !expired.contains(name)) {
            match store.get::<BackupIndex>(name).await {
                Ok(index) => index.pieces.iter().for_each(|piece| {
                    unused.remove(piece);
                }),
                Err(error) if error.is_unavailable() || name == sound => return Err(error),
                // No restore can use an index that is damaged, or whose key is retired.
                Err(_) => {}
            }
        }
        store.delete(&Vec::from_iter(unused.into_keys())).await?;
    }

    store.delete(&expired).await
}

/// Backs up a leader's log to its last stable offset, including the broker's `known` tail. Returns
/// the empty tail after the index, or `None` if the index is not current.
pub(super) async fn back_up(
    store: &Store,
    log: &Arc<Log>,
    topic_id: Uuid,
    leader_epoch: i32,
    now_ms: i64,
    known: Option<&LogTail>,
    is_leader: &(dyn Fn() -> bool + Sync),
) -> Result<Option<LogTail>> {
    let key = (topic_id, log.topic_partition().partition);
    let folder = folder(topic_id, key.1);
    let (names, mut times) = store.list_with_times(&folder).await?;
    // Object names start with the leader epoch of their writer.
    if names
        .last()
        .is_some_and(|last| *last >= format!("{folder}{:010}", i64::from(leader_epoch) + 1))
    {
        return Err(backup_error(
            "a newer leader has written to this partition's backup",
        ));
    }

    let indexes = filter_index_names(&names);
    let (previous_name, previous) = store
        .newest::<BackupIndex>(&indexes)
        .await?
        .sound
        .unwrap_or_default();
    let known = known.filter(|tail| tail.base == previous_name && tail.has_changes());
    let previous = previous.with_tail(known);

    // Internal topics are exempt, because new coordinator records supersede the old ones.
    if previous.has_records_lost_by(log) && !topic_name::is_internal(&log.topic_partition().topic) {
        return Err(backup_error(format!(
            "its log has begun again, and only the backup has the earlier records; save them with \
             'ottla restore --from URL --data DIR --read-only', then remove {}",
            store.url(&folder)
        )));
    }

    let log_start_offset = log.log_start_offset();
    let end_offset = log.last_stable_offset();
    let is_encrypted = store.is_encrypted();
    let is_usable = !previous_name.is_empty()
        && previous.is_encrypted == is_encrypted
        && previous.missing_piece(&names).is_none();

    // Rewrite the backup after a key rotation. Unlike segments, its objects never expire, and a
    // retired key would go unnoticed until a restore.
    let mut extends_previous =
        is_usable && previous.fits(log) && !store.uses_old_encryption_key(&previous_name).await?;

    // A new leader may not know yet how much is committed, and must not write a shorter backup.
    if end_offset < previous.end_offset.min(log.log_end_offset()) {
        return Ok(None);
    }
    if extends_previous && end_offset == previous.end_offset && known.is_none() {
        delete_superseded(store, times, &previous_name, false, now_ms).await?;
        return Ok(Some(LogTail::after(key, previous_name, previous)));
    }

    let mut builder = if extends_previous {
        IndexBuilder::from(previous)
    } else {
        IndexBuilder::starting_at(log_start_offset)
    };

    while builder.next_offset < end_offset && is_leader() {
        let log = Arc::clone(log);
        builder = run_blocking(move || builder.read(&log, end_offset).map(|()| builder)).await?;
        if extends_previous && builder.has_gap {
            // The gap may have held a tombstone for a record that the backup still has.
            extends_previous = false;
            builder = IndexBuilder::starting_at(log_start_offset);
        } else if builder.tail.len() >= TARGET_OBJECT_BYTES {
            builder.store_tail(store, &folder, leader_epoch).await?;
        }
    }

    if builder.tail.len() >= MAX_INLINE_TAIL_BYTES && is_leader() {
        builder.store_tail(store, &folder, leader_epoch).await?;
    }

    if !is_leader() {
        return Ok(None);
    }

    let index = BackupIndex {
        time_ms: now_ms,
        is_encrypted,
        log_start_offset,
        ..builder.into_index()
    };
    let name = index_name(&folder, leader_epoch, next_version_number(&indexes, now_ms));
    store.put(&name, &index).await?;
    times.insert(name.clone(), now_ms);
    delete_superseded(store, times, &previous_name, !extends_previous, now_ms).await?;
    Ok(Some(LogTail::after(key, name, index)))
}

/// Keeps the longest tail of each index.
pub(super) fn add_tails(tails: &mut TailsByIndex, more: impl IntoIterator<Item = LogTail>) {
    for tail in more {
        if tails
            .get(&tail.base)
            .is_none_or(|known| known.index.end_offset < tail.index.end_offset)
        {
            tails.insert(tail.base.clone(), tail);
        }
    }
}

/// Returns the partitions backed up by a broker. Index number 0, written by a restore, is ignored.
pub async fn backed_up_partitions(store: &Store) -> Result<BTreeSet<(Uuid, i32)>> {
    let indexes = filter_index_names(&store.list("logs/").await?);
    let named = indexes
        .iter()
        .filter(|name| last_version_number(std::slice::from_ref(*name)) > 0)
        .filter_map(|name| {
            let mut parts = name.split('/').skip(1);
            Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
        });
    Ok(named.collect())
}

/// Describes the end of a partition's backup.
pub struct BackupEnd {
    /// The URL of the backup's folder.
    pub folder: String,
    /// The offset after the last batch.
    pub offset: i64,
    /// The highest leader epoch that has written to the backup.
    pub writer_epoch: i32,
    last_batch: Option<BatchHeader>,
}

impl BackupEnd {
    /// Reads the end of a partition's newest intact backup, including its tail in `tails`.
    pub async fn load(
        store: &Store,
        tails: &TailsByIndex,
        topic_id: Uuid,
        partition: i32,
    ) -> Result<BackupEnd> {
        let folder = folder(topic_id, partition);
        let names = store.list(&folder).await?;
        let (name, index) = store
            .newest::<BackupIndex>(&filter_index_names(&names))
            .await?
            .sound
            .unwrap_or_default();
        let index = index.with_tail(tails.get(&name));

        // The last batch is in the inline tail, or in the last piece if the tail is empty.
        let last_part = index
            .part(
                store,
                index
                    .pieces
                    .len()
                    .saturating_sub(usize::from(index.tail.is_empty())),
            )
            .await?;

        let last_batch = Batches::new(&last_part)
            .map_while(|batch| batch.ok())
            .last()
            .map(|batch| *batch.header());
        Ok(BackupEnd {
            writer_epoch: names
                .iter()
                .filter_map(|name| writer_epoch(name))
                .max()
                .unwrap_or(-1),
            folder: store.url(&folder),
            offset: index.end_offset,
            last_batch,
        })
    }

    /// Returns whether a log's `batches`, read from the backup's last offset, diverge from the
    /// backup.
    pub fn differs_from(&self, batches: &[u8]) -> bool {
        let own = Batches::new(batches)
            .map_while(|batch| batch.ok())
            .next()
            .filter(|batch| batch.header().base_offset < self.offset);
        let (Some(own), Some(last)) = (own, &self.last_batch) else {
            return false;
        };
        // Compaction preserves these fields. It changes the timestamp only if it removes records.
        let identity = |header: &BatchHeader| {
            (
                header.base_offset,
                header.next_offset(),
                header.partition_leader_epoch,
                header.producer_id,
            )
        };
        let own = own.header();
        identity(own) != identity(last)
            || (own.record_count == last.record_count && own.max_timestamp != last.max_timestamp)
    }
}

pub(super) async fn delete_topic(store: &Store, topic_id: Uuid) -> Result<()> {
    store
        .delete(&store.list(&format!("logs/{topic_id}/")).await?)
        .await
}
