//! `transaction-index-checkpoint`: the segments of a log that have aborted transactions.
//!
//! A segment without aborted transactions has no `.txnindex`, so a lost index looks like an empty
//! one, and consumers get the aborted records. This list shows the loss, and loading rebuilds the
//! index. It has a line `<base offset> <number of entries>` for each such segment. A log without
//! aborted transactions has no list.
//!
//! The list is not synced, and Apache Kafka ignores it. If it is stale or damaged, loading at worst
//! scans a segment unnecessarily, or misses a loss as Kafka does.

use std::collections::BTreeMap;
use std::path::Path;

use super::errors::{StorageError, ignore_disk_full};
use super::fs;

pub(super) const TXN_INDEX_LIST: &str = "transaction-index-checkpoint";
/// Listed instead of a count if state was rebuilt without a segment's unreadable batches, so that
/// the next start does not trust that state either.
pub(super) const PARTLY_REPLAYED: usize = usize::MAX;

/// The number of entries in each transaction index, by the base offset of its segment.
#[derive(Debug, Default)]
pub(super) struct TxnIndexList(BTreeMap<i64, usize>);

impl TxnIndexList {
    pub(super) fn read(dir: &Path) -> Result<TxnIndexList, StorageError> {
        let content = fs::empty_if_unreadable(|| fs::read_if_exists(&dir.join(TXN_INDEX_LIST)))?
            .unwrap_or_default();
        let parse = |line: &str| {
            let (base, len) = line.split_once(' ')?;
            Some((base.parse().ok()?, len.parse().ok()?))
        };

        let text = String::from_utf8_lossy(&content);
        Ok(TxnIndexList(text.lines().filter_map(parse).collect()))
    }

    /// Returns whether the index of the segment at `base_offset` had more than `len` entries.
    pub(super) fn had_more_entries(&self, base_offset: i64, len: usize) -> bool {
        self.0
            .get(&base_offset)
            .is_some_and(|listed| *listed > len && *listed != PARTLY_REPLAYED)
    }

    pub(super) fn is_partly_replayed(&self, base_offset: i64) -> bool {
        self.0.get(&base_offset) == Some(&PARTLY_REPLAYED)
    }

    /// Writes the list if it has changed, and ignores a full disk.
    pub(super) fn update(
        &mut self,
        dir: &Path,
        lens: impl Iterator<Item = (i64, usize)>,
    ) -> Result<(), StorageError> {
        let lens: BTreeMap<i64, usize> = lens.filter(|(_, len)| *len > 0).collect();
        if lens == self.0 {
            return Ok(());
        }

        let text: String = lens
            .iter()
            .map(|(base_offset, len)| format!("{base_offset} {len}\n"))
            .collect();
        let written = fs::write(&dir.join(TXN_INDEX_LIST), text.as_bytes());
        if written.is_ok() {
            self.0 = lens;
        }
        ignore_disk_full(written)
    }
}
