//! Reads a partition's remote segments for a backfill.

use bytes::Bytes;
use ottla_data_plane::context::Broker;
use ottla_log::storage::Source;
use ottla_log::storage::log::Log;
use ottla_tiered_storage::RemoteStorage;
use ottla_tiered_storage::list::SegmentSpan;

use super::peer::unless_stopping;

const READ_BYTES: usize = 1 << 20;

/// A blocking reader of the remote `spans`, followed by the local log.
pub(super) struct RemoteSource<'a> {
    pub(super) broker: &'a Broker,
    pub(super) storage: &'a RemoteStorage,
    pub(super) spans: Vec<SegmentSpan>,
    pub(super) log: &'a Log,
}

impl std::fmt::Display for RemoteSource<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the remote store")
    }
}

impl Source for RemoteSource<'_> {
    fn read(&self, offset: i64) -> Result<Bytes, String> {
        let local_start = self.log.local_log_start_offset();
        let first = self
            .spans
            .partition_point(|span| span.end_offset < offset || offset >= local_start);
        let spans = &self.spans[first..];

        // Small segments would each cost a round trip.
        if spans
            .first()
            .is_some_and(|span| span.segment.size_bytes < READ_BYTES as u64)
        {
            self.storage
                .prefetch(&mut spans[1..].iter().map(|span| span.segment.clone()));
        }

        // A span can end without a batch if the topic was once compacted.
        for span in spans {
            let read = self.storage.read(
                &span.segment,
                offset.max(span.start_offset),
                local_start.min(span.end_offset + 1),
                READ_BYTES,
                true,
            );

            let read = unless_stopping(self.broker, read).ok_or("is not read during a shutdown")?;
            let read = read.map_err(|error| format!("fails: {error}"))?;
            if let Some(batches) = read
                && !batches.records.is_empty()
            {
                return Ok(batches.records);
            }
        }

        self.log
            .read_verified(offset.max(local_start), READ_BYTES)
            .map_err(|error| format!("was read, but not the local log: {error}"))
    }

    fn is_in_sync(&self) -> bool {
        true
    }

    fn is_damaged(&self) -> bool {
        false
    }
}
