//! Reads batches, timestamps and indexes of a remote segment through the cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_object_storage::Buffer;
use ottla_wire::protocol::batch::{
    self, BATCH_OVERHEAD, BatchError, BatchHeader, DecompressionLimits,
};

use super::RemoteStorage;
use super::download::OpenSegment;
use crate::batches::{BatchCursor, SegmentVerifier};
use crate::cache::{Download, EntryKind};
use crate::error::RemoteError;
use crate::indexes;
use crate::layout::{LOG_SUFFIX, Layout};
use crate::segment::{AbortedTxn, IndexType, SegmentMetadata};

/// The maximum size of one read, unless its first batch is larger.
const MAX_READ_SIZE: usize = 16 << 20;
/// The maximum number of sequential readers tracked per segment.
const MAX_TRACKED_READERS: usize = 64;
/// The read-ahead per byte read sequentially, so that short reads waste few downloads.
const READ_AHEAD_FACTOR: u64 = 2;
/// The maximum number of segments that are prefetched for one reader.
const MAX_SEGMENTS_AHEAD: usize = 48;
/// A segment up to this size is usually read at once, which needs no offset index.
const SMALL_SEGMENT_BYTES: u64 = 256 << 10;
/// Larger copies run on a blocking thread, so that they do not delay other requests.
const MAX_INLINE_COPY_BYTES: usize = 64 << 10;

/// Whole batches that have passed all checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedBatches {
    /// The batches, copied so that a slow consumer does not pin evicted cache blocks.
    pub records: Bytes,
    /// The base offset of the first batch.
    pub first_offset: i64,
    pub next_offset: i64,
    /// Whether it is time to [prefetch](RemoteStorage::prefetch) the next segments.
    pub is_near_end: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    pub timestamp_ms: i64,
    pub offset: i64,
    pub leader_epoch: i32,
}

impl RemoteStorage {
    /// Returns the batches from `offset` on that begin below `upper_offset` and fit `max_bytes`, or
    /// `None` if the segment has no batch at or after `offset`.
    pub async fn read(
        &self,
        segment: &SegmentMetadata,
        offset: i64,
        upper_offset: i64,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<Option<VerifiedBatches>, RemoteError> {
        let mut reader = Reader {
            storage: self,
            segment,
            opened: self.open(segment).await?,
            block: None,
            skips_cache: false,
        };
        let result = reader
            .read(
                offset,
                upper_offset,
                max_bytes.min(MAX_READ_SIZE),
                min_one_batch,
            )
            .await;
        self.evict_if_corrupt(&reader.opened, result)
    }

    /// Like [`RemoteStorage::read`], but returns at least one batch and bypasses the cache, to
    /// prove that the bucket has the data before another copy is deleted.
    pub async fn read_uncached(
        &self,
        segment: &SegmentMetadata,
        offset: i64,
        upper_offset: i64,
        max_bytes: usize,
    ) -> Result<Option<VerifiedBatches>, RemoteError> {
        self.confirm(segment).await?;
        let mut reader = Reader {
            storage: self,
            segment,
            opened: self.open(segment).await?,
            block: None,
            skips_cache: true,
        };
        reader
            .read(offset, upper_offset, max_bytes.min(MAX_READ_SIZE), true)
            .await
    }

    /// On corruption, evicts all of a segment that lacks ottla's CRCs, since any part may be bad.
    fn evict_if_corrupt<T>(
        &self,
        opened: &OpenSegment,
        result: Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        if opened.manifest.additions.is_none()
            && matches!(
                result,
                Err(RemoteError::Damaged { .. } | RemoteError::Config(_))
            )
        {
            self.0.cache.forget(opened.manifest.segment.id);
        }
        result
    }

    /// Prefetches the start of the next segment, and those after it that fit the read-ahead. Each
    /// call adds only a few, so that a short read wastes few requests. Errors are reported only
    /// when a segment is read.
    pub fn prefetch(&self, following: &mut dyn Iterator<Item = SegmentMetadata>) {
        let cache = &self.0.cache;
        let limit = self.0.config.read_ahead;
        let mut bytes = 0_u64;
        let mut added = 0;
        for (n, segment) in following.take(MAX_SEGMENTS_AHEAD).enumerate() {
            bytes = bytes.saturating_add(segment.size_bytes);
            let is_full = bytes > limit
                || added == READ_AHEAD_FACTOR
                || self.0.prefetching.lock().len() >= cache.max_prefetches();
            if limit == 0 || (n > 0 && is_full) {
                break;
            }
            let is_cached = cache.contains((segment.id, EntryKind::Block, 0));
            if (n == 0 || !is_cached) && self.0.prefetching.lock().insert(segment.id) {
                added += u64::from(!is_cached);
                tokio::spawn(self.clone().prefetch_segment(segment));
            }
        }
    }

    /// Prefetches a segment's first blocks and one index, and removes it from `prefetching`.
    async fn prefetch_segment(self, segment: SegmentMetadata) {
        if let Ok(opened) = self.open(&segment).await {
            track_sequential_read(
                &opened,
                segment.start_offset,
                segment.start_offset,
                self.0.config.read_ahead,
            );
            self.read_ahead(&opened, 0..self.0.config.read_ahead);
            if segment.size_bytes > SMALL_SEGMENT_BYTES {
                let _ = self.index(&segment, IndexType::Offset).await;
            } else {
                let _ = self.txn_index(&segment).await;
            }
        }
        self.0.prefetching.lock().remove(&segment.id);
    }

    fn read_ahead(&self, opened: &Arc<OpenSegment>, positions: Range<u64>) {
        for block in opened.manifest.chunks.blocks(positions) {
            let key = (opened.manifest.segment.id, EntryKind::Block, block);
            self.0
                .cache
                .prefetch(key, opened.block_memory_bytes(block), || {
                    self.download_block(opened, block)
                });
        }
    }

    /// Returns the first record from `from_offset` on whose timestamp is at least `timestamp_ms`.
    pub async fn find_by_timestamp(
        &self,
        segment: &SegmentMetadata,
        timestamp_ms: i64,
        from_offset: i64,
    ) -> Result<Option<FoundRecord>, RemoteError> {
        let index = self.index(segment, IndexType::Timestamp).await?;
        let mut offset = indexes::time_entry_before(&index, segment.start_offset, timestamp_ms)
            .map_or(from_offset, |entry| entry.offset.max(from_offset));
        while let Some(VerifiedBatches {
            records,
            next_offset,
            ..
        }) = self
            .read(segment, offset, i64::MAX, 256 << 10, true)
            .await?
        {
            match self
                .decode(move || find_record_by_timestamp(&records, timestamp_ms, from_offset))
                .await?
            {
                Ok(None) => offset = next_offset,
                Ok(found) => return Ok(found),
                Err(error) => return Err(self.damaged(&self.key(segment, LOG_SUFFIX)?, error)),
            }
        }

        Ok(None)
    }

    /// Returns the content of an index file. It is empty for a transaction index that does not
    /// exist.
    pub async fn index(
        &self,
        segment: &SegmentMetadata,
        index: IndexType,
    ) -> Result<Bytes, RemoteError> {
        if index == IndexType::Transaction {
            return Ok(Bytes::from(indexes::encode_txn_index(
                &self.txn_index(segment).await?,
            )));
        }
        self.cached_index(segment, index, Ok).await
    }

    /// Returns the leader epochs from the log start to the segment's end.
    pub async fn leader_epochs(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Vec<(i32, i64)>, RemoteError> {
        let key = self.index_key(segment, IndexType::LeaderEpoch)?;
        indexes::parse_leader_epochs(&self.index(segment, IndexType::LeaderEpoch).await?)
            .map_err(|reason| self.damaged(&key, reason))
    }

    /// Returns the aborted transactions whose markers are in the segment.
    pub async fn txn_index(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Arc<[AbortedTxn]>, RemoteError> {
        if segment.txn_index_empty {
            return Ok(Arc::default());
        }
        self.cached_index::<Arc<[AbortedTxn]>>(segment, IndexType::Transaction, |bytes| {
            indexes::parse_aborted_txns(&bytes).map(Arc::from)
        })
        .await
    }

    /// Returns all aborted transactions that overlap the segment, or `None` if its manifest does
    /// not have them. The caller must then search the transaction indexes of later segments.
    pub async fn aborted_txns(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Option<Arc<[AbortedTxn]>>, RemoteError> {
        let opened = self.open(segment).await?;
        let Some(extensions) = &opened.manifest.additions else {
            return Ok(None);
        };
        let indexed = if extensions.omits_txn_index {
            self.txn_index(segment).await?
        } else {
            Arc::default()
        };
        Ok(Some(if extensions.aborted.is_empty() {
            indexed
        } else {
            indexed.iter().chain(&extensions.aborted).copied().collect()
        }))
    }

    /// Returns a segment's parsed index from the cache, and downloads it if it is missing.
    async fn cached_index<T: Clone + Send + Sync + 'static>(
        &self,
        segment: &SegmentMetadata,
        index: IndexType,
        parse: fn(Bytes) -> Result<T, String>,
    ) -> Result<T, RemoteError> {
        let opened = self.open(segment).await?;
        let size = u64::from(opened.manifest.index_sizes[index as usize]);
        let storage = self.clone();
        let owned = segment.clone();
        let shared = Arc::clone(&opened);

        let download: Download<T> = Box::pin(async move {
            let is_optional =
                index == IndexType::Transaction && storage.0.layout == Layout::LocalTieredStorage;
            let bytes = match storage.download_index(&owned, &shared, index).await {
                // Brokers before 4.0 did not record whether the index exists, so check the batches.
                Err(RemoteError::Missing { .. }) if is_optional => {
                    storage
                        .scan(
                            &shared,
                            SegmentVerifier::new(&owned, Bytes::new(), Bytes::new(), Vec::new()),
                        )
                        .await?;
                    Bytes::new()
                }
                result => result?,
            };

            let key = storage.index_key(&owned, index)?;
            let weight = size.max(bytes.len() as u64);
            Ok((
                storage
                    .decode(move || parse(bytes))
                    .await?
                    .map_err(|reason| storage.damaged(&key, reason))?,
                weight,
            ))
        });

        let result = self
            .0
            .cache
            .get(
                (segment.id, EntryKind::Index, index as u64),
                2 * size,
                download,
            )
            .await;
        self.evict_if_corrupt(&opened, result)
            .map(Arc::unwrap_or_clone)
    }
}

/// Records a read's end. Returns the sequential byte count if it continued another read.
fn track_sequential_read(
    opened: &OpenSegment,
    offset: i64,
    next_offset: i64,
    bytes: u64,
) -> Option<u64> {
    let mut ends = opened.read_ends.lock();
    let earlier = ends
        .iter()
        .position(|(end, _)| *end == offset)
        .and_then(|at| ends.remove(at));
    let in_a_row = earlier.map(|(_, before)| before + bytes);
    ends.truncate(MAX_TRACKED_READERS - 1);
    ends.push_front((next_offset, in_a_row.unwrap_or(bytes)));
    in_a_row
}

fn find_record_by_timestamp(
    records: &[u8],
    timestamp_ms: i64,
    from_offset: i64,
) -> Result<Option<FoundRecord>, BatchError> {
    for batch in batch::Batches::new(records) {
        let batch = batch?;
        if batch.header().max_timestamp < timestamp_ms {
            continue;
        }
        for record in batch.summaries(DecompressionLimits::default()) {
            let record = record?;
            let leader_epoch = batch.header().partition_leader_epoch;
            if record.timestamp >= timestamp_ms && record.offset >= from_offset {
                return Ok(Some(FoundRecord {
                    timestamp_ms: record.timestamp,
                    offset: record.offset,
                    leader_epoch,
                }));
            }
        }
    }
    Ok(None)
}

/// One read of a segment.
struct Reader<'a> {
    storage: &'a RemoteStorage,
    segment: &'a SegmentMetadata,
    opened: Arc<OpenSegment>,
    /// The block that was used last, with its number.
    block: Option<(u64, Arc<Bytes>)>,
    skips_cache: bool,
}

impl Reader<'_> {
    /// Reads verified batches from `offset` on, below `upper_offset`, and reads ahead for
    /// sequential readers. Returns `None` if no batch ends at or after `offset`.
    async fn read(
        &mut self,
        offset: i64,
        upper_offset: i64,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<Option<VerifiedBatches>, RemoteError> {
        let Some((start, first)) = self.seek(offset, max_bytes).await? else {
            return Ok(None);
        };
        let max_bytes = if min_one_batch {
            max_bytes.max(first.size_bytes())
        } else {
            max_bytes
        };

        if first.size_bytes() > max_bytes || first.base_offset >= upper_offset {
            // Verify the header: if corrupt and cached, it would make all later reads empty too.
            if self.opened.manifest.additions.is_none() {
                self.batches(start, first.size_bytes(), i64::MAX).await?;
            }
            return Ok(Some(VerifiedBatches {
                records: Bytes::new(),
                first_offset: first.base_offset,
                next_offset: offset,
                is_near_end: false,
            }));
        }

        let (records, end) = self.batches(start, max_bytes, upper_offset).await?;
        if self.skips_cache {
            return Ok(Some(VerifiedBatches {
                records,
                first_offset: first.base_offset,
                next_offset: end.next_offset,
                is_near_end: false,
            }));
        }

        let sequential_bytes =
            track_sequential_read(&self.opened, offset, end.next_offset, records.len() as u64)
                .unwrap_or(0);
        let ahead_bytes = self
            .storage
            .0
            .config
            .read_ahead
            .min(READ_AHEAD_FACTOR * sequential_bytes);
        let ahead = end.position..end.position + ahead_bytes;

        let is_near_end = ahead.end >= self.segment.size_bytes;
        self.storage.read_ahead(&self.opened, ahead);
        Ok(Some(VerifiedBatches {
            records,
            first_offset: first.base_offset,
            next_offset: end.next_offset,
            is_near_end,
        }))
    }

    /// Finds the first batch that ends at or after `offset`, and prefetches `max_bytes` from there.
    async fn seek(
        &mut self,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Option<(BatchCursor, BatchHeader)>, RemoteError> {
        let storage = self.storage;
        let segment = self.segment;
        if offset > segment.end_offset {
            return Ok(None);
        }

        // Start at an earlier batch, to detect a corrupt, too low offset in the target batch.
        let index = if offset > segment.start_offset {
            storage.index(segment, IndexType::Offset).await?
        } else {
            Bytes::new()
        };
        let entry = indexes::position_before(&index, segment.start_offset, offset);
        let mut walk = BatchCursor::new(segment, entry.map_or(0, |entry| entry.position as u64));

        // The next index entry bounds the batch's position, so all blocks can download in parallel.
        let latest = indexes::position_at_or_after(&index, segment.start_offset, offset)
            .map_or(0, |entry| entry.position as u64);
        let latest = latest.clamp(
            walk.position,
            walk.position + self.opened.manifest.chunks.block_size(),
        );
        self.prefetch_later_blocks(walk.position..latest + (max_bytes + BATCH_OVERHEAD) as u64);
        drop(index);

        if let Some(entry) = entry
            && (walk.is_at_end() || self.header(walk).await?.base_offset > entry.offset)
        {
            return Err(storage.damaged(
                &self.opened.log_key,
                walk.invalid_batch("the batch and the offset index contradict each other"),
            ));
        }

        let mut skipped = None;
        let mut found = None;
        while !walk.is_at_end() {
            let header = self.header(walk).await?;
            if header.last_offset() >= offset {
                found = Some((walk, header));
                break;
            }
            skipped = Some((walk, header.size_bytes()));
            walk.advance_past(&header);
        }

        // Verify the previous batch, because a gap may be caused by a corrupt header.
        if let Some((place, size)) = skipped
            && found.is_none_or(|(_, header)| header.base_offset > offset)
        {
            self.batches(place, size, i64::MAX).await?;
        }

        Ok(found)
    }

    /// Prefetches all blocks in this range but the first, which the caller fetches itself.
    fn prefetch_later_blocks(&self, positions: Range<u64>) {
        let second_block =
            (positions.start + 1).next_multiple_of(self.opened.manifest.chunks.block_size());
        if !self.skips_cache {
            self.storage
                .read_ahead(&self.opened, second_block..positions.end);
        }
    }

    async fn header(&mut self, walk: BatchCursor) -> Result<BatchHeader, RemoteError> {
        let bytes = self
            .copy(walk.position..walk.position + BATCH_OVERHEAD as u64)
            .await?;
        walk.header(&bytes)
            .map_err(|invalid_batch| self.storage.damaged(&self.opened.log_key, invalid_batch))
    }

    /// Returns verified batches and the position after them.
    async fn batches(
        &mut self,
        start: BatchCursor,
        max_bytes: usize,
        upper_offset: i64,
    ) -> Result<(Bytes, BatchCursor), RemoteError> {
        let storage = self.storage;
        let _turn = if max_bytes > MAX_READ_SIZE {
            Some(storage.0.large_batch.lock().await)
        } else {
            None
        };
        let positions = start.position..start.position + (max_bytes + BATCH_OVERHEAD) as u64;
        self.prefetch_later_blocks(positions.clone());

        let mut bytes = self.copy(positions).await?;
        self.block = None;

        let check = move || {
            start
                .verify_batches(&bytes, max_bytes, upper_offset)
                .map(|end| {
                    bytes.truncate((end.position - start.position) as usize);
                    (bytes.freeze(), end)
                })
        };

        storage
            .decode(check)
            .await?
            .map_err(|invalid_batch| storage.damaged(&self.opened.log_key, invalid_batch))
    }

    /// Returns the bytes at these positions, or fewer at the segment's end.
    async fn copy(&mut self, positions: Range<u64>) -> Result<Buffer, RemoteError> {
        let index = &self.opened.manifest.chunks;
        let mut bytes = Buffer::with_capacity(
            positions
                .end
                .min(index.file_size)
                .saturating_sub(positions.start) as usize,
        );

        for number in index.blocks(positions.clone()) {
            let block = match self.block.take().filter(|(held, _)| *held == number) {
                Some((_, block)) => block,
                None if self.skips_cache => {
                    Arc::new(self.storage.download_block(&self.opened, number).await?.0)
                }
                None => {
                    let download = self.storage.download_block(&self.opened, number);
                    self.storage
                        .0
                        .cache
                        .get(
                            (self.segment.id, EntryKind::Block, number),
                            self.opened.block_memory_bytes(number),
                            download,
                        )
                        .await?
                }
            };

            let within = |position: u64| {
                position
                    .saturating_sub(number * index.block_size())
                    .min(block.len() as u64) as usize
            };
            let piece = block.slice(within(positions.start)..within(positions.end));
            let is_small = piece.len() <= MAX_INLINE_COPY_BYTES;
            let append = move || {
                bytes.extend_from_slice(&piece);
                bytes
            };
            bytes = if is_small {
                append()
            } else {
                self.storage.decode(append).await?
            };
            self.block = Some((number, block));
        }

        Ok(bytes)
    }
}
