//! Checks a remote segment without the cache: quickly by its sizes, or byte for byte.

use std::sync::Arc;

use bytes::Bytes;

use super::RemoteStorage;
use super::download::OpenSegment;
use crate::batches::SegmentVerifier;
use crate::error::RemoteError;
use crate::indexes;
use crate::layout::{INDEXES_SUFFIX, LOG_SUFFIX, Layout};
use crate::segment::{IndexType, SegmentMetadata};

impl RemoteStorage {
    /// Checks that all of a segment's objects exist and have the expected sizes.
    pub async fn confirm(&self, segment: &SegmentMetadata) -> Result<(), RemoteError> {
        let manifest = self.manifest_of(segment).await?;
        self.check_object_size(
            &self.key(segment, LOG_SUFFIX)?,
            manifest.chunks.stored_size(),
        )
        .await?;

        if self.0.layout == Layout::Aiven {
            return self
                .check_object_size(&self.key(segment, INDEXES_SUFFIX)?, manifest.indexes_size())
                .await;
        }

        for index in [
            IndexType::Offset,
            IndexType::Timestamp,
            IndexType::ProducerSnapshot,
            IndexType::LeaderEpoch,
        ] {
            self.size_of(&self.index_key(segment, index)?).await?;
        }

        Ok(())
    }

    pub(super) async fn check_object_size(
        &self,
        key: &str,
        expected: u64,
    ) -> Result<(), RemoteError> {
        let size = self.size_of(key).await?;
        if size == expected {
            Ok(())
        } else {
            Err(self.damaged(key, format!("it has {size} bytes instead of {expected}")))
        }
    }

    /// Downloads a whole segment, checks each batch, and compares the indexes with the batches.
    pub async fn verify(&self, segment: &SegmentMetadata) -> Result<(), RemoteError> {
        self.confirm(segment).await?;
        let opened = Arc::new(self.open_uncached(segment).await?);
        let mut files: [Bytes; 5] = Default::default();
        for index in IndexType::ALL {
            if index != IndexType::Transaction || !segment.txn_index_empty {
                files[index as usize] = self.download_index(segment, &opened, index).await?;
            }
        }

        let [offsets, times, _, _, txns] = files;
        let txns = indexes::parse_aborted_txns(&txns).expect("the download has checked the index");
        let scan = self
            .scan(&opened, SegmentVerifier::new(segment, offsets, times, txns))
            .await?;

        for (index, name, check) in [
            (IndexType::Offset, "offset", &scan.offset_index),
            (IndexType::Timestamp, "time", &scan.time_index),
        ] {
            if !check.fits() {
                return Err(self.damaged(
                    &self.index_key(segment, index)?,
                    format!("the {name} index does not fit the batches"),
                ));
            }
        }

        Ok(())
    }

    /// Feeds all bytes of the segment to `scan`.
    pub(super) async fn scan(
        &self,
        opened: &Arc<OpenSegment>,
        mut scan: SegmentVerifier,
    ) -> Result<SegmentVerifier, RemoteError> {
        for block in opened.manifest.chunks.blocks(0..u64::MAX) {
            let (bytes, _) = self.download_block(opened, block).await?;
            scan = self
                .decode(move || scan.feed(&bytes).map(|()| scan))
                .await?
                .map_err(|flaw| self.damaged(&opened.log_key, flaw))?;
        }
        scan.finish()
            .map_err(|flaw| self.damaged(&opened.log_key, flaw))?;
        Ok(scan)
    }
}
