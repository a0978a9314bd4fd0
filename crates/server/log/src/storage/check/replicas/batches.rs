//! Reads the batches of one replica in their order, across its segments.

use std::collections::VecDeque;
use std::fs::File;
use std::path::PathBuf;

use ottla_wire::protocol::batch::{BatchHeader, BatchView};

use super::super::CheckedLog;
use super::{Replica, records};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::scan::{HeaderScanner, LocatedHeader, NextHeader};
use crate::storage::segment::{LOG_SUFFIX, segment_path};

const READ_AHEAD_HEADERS: usize = 1024;

/// The batches of a replica from its log start offset to its last valid batch.
pub(super) struct ReplicaBatches<'a> {
    replica: Replica<'a>,
    /// Below this offset, compaction may have removed records.
    compacted_to: i64,
    /// The base offsets of the segments that were not opened yet.
    segments: VecDeque<i64>,
    open: Option<OpenSegment>,
    /// The prefetched batch headers of the open segment.
    ahead: VecDeque<LocatedHeader>,
    next_offset: i64,
}

struct OpenSegment {
    path: PathBuf,
    file: File,
    size: u64,
    /// The position after the last header in `ahead`.
    position: u64,
}

impl<'a> ReplicaBatches<'a> {
    pub(super) fn open(
        replica: Replica<'a>,
        compacted_to: i64,
    ) -> Result<ReplicaBatches<'a>, StorageError> {
        let base_offset_of = |path: PathBuf| {
            path.file_name()?
                .to_str()?
                .strip_suffix(LOG_SUFFIX)?
                .parse()
                .ok()
        };

        let segments = fs::list(&replica.log.dir)?
            .into_iter()
            .filter_map(base_offset_of)
            .collect();
        let mut batches = ReplicaBatches {
            replica,
            compacted_to,
            segments,
            open: None,
            ahead: VecDeque::new(),
            next_offset: 0,
        };
        batches.find_next()?;
        Ok(batches)
    }

    pub(super) fn node_id(&self) -> i32 {
        self.replica.node_id
    }

    pub(super) fn log(&self) -> &'a CheckedLog {
        self.replica.log
    }

    /// Returns the header of the current batch, or None at the end.
    pub(super) fn header(&self) -> Option<&BatchHeader> {
        self.ahead.front().map(|batch| &batch.header)
    }

    /// Returns the leader epoch of the current batch, or None if the log's epochs are damaged.
    pub(super) fn epoch(&self) -> Option<i32> {
        self.header()
            .map(|header| header.partition_leader_epoch)
            .filter(|_| !self.log().bad_epochs)
    }

    /// Returns the current batch's file and position, or the log directory at the log end.
    pub(super) fn location(&self) -> (PathBuf, Option<u64>) {
        match (&self.open, self.ahead.front()) {
            (Some(segment), Some(batch)) => (segment.path.clone(), Some(batch.position)),
            _ => (self.log().dir.clone(), None),
        }
    }

    pub(super) fn advance(&mut self) -> Result<(), StorageError> {
        if let Some(batch) = self.ahead.pop_front() {
            self.next_offset = batch.header.next_offset();
        }
        self.find_next()
    }

    /// Advances to the next valid batch.
    fn find_next(&mut self) -> Result<(), StorageError> {
        loop {
            let Some(header) = self.header() else {
                if self.read_ahead()? {
                    continue;
                }
                return Ok(());
            };

            // The valid batches end here, and the check of the log has reported the rest.
            if header.base_offset < self.next_offset || header.base_offset >= self.log().end_offset
            {
                self.segments.clear();
                self.ahead.clear();
                self.open = None;
                return Ok(());
            }

            // Skip the batches below the log start offset.
            if header.last_offset() >= self.log().log_start_offset {
                return Ok(());
            }
            self.ahead.pop_front();
        }
    }

    /// Reads the next headers of the open segment, or opens the next segment. Returns false at the
    /// end of the log.
    fn read_ahead(&mut self) -> Result<bool, StorageError> {
        if let Some(segment) = &mut self.open {
            let mut headers =
                HeaderScanner::new(&segment.file, &segment.path, segment.position, segment.size);
            // Stop at unreadable bytes. They are past the valid log end and were already reported.
            while self.ahead.len() < READ_AHEAD_HEADERS
                && let NextHeader::Batch(batch) = headers.next()?
            {
                segment.position = batch.position + batch.header.size_bytes() as u64;
                self.ahead.push_back(batch);
            }
            if !self.ahead.is_empty() {
                return Ok(true);
            }
        }

        self.open = None;
        let Some(base) = self.segments.pop_front() else {
            return Ok(false);
        };

        let path = segment_path(&self.log().dir, base, LOG_SUFFIX, "");
        let file = fs::open(&path)?;
        let size = fs::size(&path)?.unwrap_or(0);
        self.open = Some(OpenSegment {
            path,
            file,
            size,
            position: 0,
        });
        Ok(true)
    }

    /// Returns the number of records in the current batch, or `None` if it begins after
    /// `last_offset`.
    pub(super) fn record_count(&self, last_offset: i64) -> Option<i32> {
        self.header()
            .filter(|header| header.base_offset <= last_offset)
            .map(|header| header.record_count)
    }

    /// Returns whether this replica's own compaction can have removed records at `offset`.
    pub(super) fn may_have_compacted(&self, offset: i64) -> bool {
        self.header().is_some()
            && (self.log().log_start_offset..self.compacted_to).contains(&offset)
    }

    /// Records that another replica compacted up to `last_offset`. A follower may have fetched that
    /// compacted batch into its active segment.
    pub(super) fn assume_compacted_to(&mut self, last_offset: i64) {
        self.compacted_to = self.compacted_to.max(last_offset + 1);
    }

    /// Returns whether it is an error that this replica lacks offsets that another one has.
    pub(super) fn must_have_offsets(&self, first_offset: i64, last_offset: i64) -> bool {
        let was_deleted = last_offset < self.log().log_start_offset;
        let is_expected = match self.header() {
            Some(_) => first_offset >= self.compacted_to,
            None => first_offset < self.log().high_watermark,
        };
        is_expected && !was_deleted
    }

    /// Returns whether the current batches of two replicas match, allowing for compaction.
    pub(super) fn is_consistent_with(
        &self,
        other: &ReplicaBatches<'_>,
    ) -> Result<bool, StorageError> {
        let (Some(mine), Some(theirs)) = (self.header(), other.header()) else {
            return Ok(false);
        };
        let is_compacted =
            mine.base_offset < self.compacted_to || theirs.base_offset < other.compacted_to;
        if mine == theirs || !is_compacted {
            return Ok(mine == theirs);
        }

        let my_bytes = self.bytes()?;
        let their_bytes = other.bytes()?;
        match (BatchView::parse(&my_bytes), BatchView::parse(&their_bytes)) {
            (Ok(mine), Ok(theirs)) => Ok(records::are_consistent(&mine, &theirs)),
            _ => Ok(false),
        }
    }

    fn bytes(&self) -> Result<Vec<u8>, StorageError> {
        let (Some(segment), Some(batch)) = (&self.open, self.ahead.front()) else {
            return Ok(Vec::new());
        };
        let mut bytes = vec![0; batch.header.size_bytes()];
        let read = fs::read_at(&segment.file, &segment.path, &mut bytes, batch.position)?;
        bytes.truncate(read);
        Ok(bytes)
    }
}
