//! Fetches the records that a scan needs, and turns those that match the search into rows.

use std::cmp::Reverse;

use ottla_client_core::{PeekRequest, PeekedBatches};
use ottla_operations::scan::{Direction, Fetched, Limits, Scan, Wait};

use super::row::Row;
use super::source::{FETCH_BYTES, Ranges, Source};

pub(super) const MAX_PAGE_ROWS: usize = 200;
/// The maximum size of a partition's chunk, with and without a search.
const MAX_SEARCH_CHUNK_BYTES: usize = 1 << 20;
const MAX_CHUNK_BYTES: usize = 64 << 10;

pub(super) struct PageReader {
    pub(super) scan: Scan<Row>,
    /// The size of the largest first batch seen. Brokers omit batches above the fetch size.
    batch_bytes: usize,
    pub(super) bytes_read: usize,
}

impl PageReader {
    pub(super) fn new(source: &Source, direction: Direction, ranges: Ranges) -> PageReader {
        let limits = Limits {
            rows: MAX_PAGE_ROWS,
            // Rows are truncated, so their number limits their size.
            row_bytes: usize::MAX,
            chunk_bytes: match source.scope.search {
                Some(_) => MAX_SEARCH_CHUNK_BYTES,
                None => MAX_CHUNK_BYTES,
            },
        };

        PageReader {
            scan: Scan::new(direction, ranges, limits),
            batch_bytes: 0,
            bytes_read: 0,
        }
    }

    /// Returns up to `count` of the next rows, as far as that needs no fetch.
    pub(super) fn take(&mut self, count: usize) -> impl Iterator<Item = Row> {
        std::iter::from_fn(|| self.scan.take(Wait::UntilCaughtUp)).take(count)
    }

    /// Sends one fetch for partitions without buffered rows, prioritizing those blocking the merge.
    pub(super) async fn read(&mut self, source: &mut Source) -> Result<(), String> {
        let mut pending = self.scan.pending();
        pending.sort_by_key(|fetch| Reverse(fetch.urgency));

        let mut wanted = Vec::new();
        let mut requested_bytes = 0;
        for fetch in pending {
            let max_bytes = fetch.max_bytes + self.batch_bytes;
            wanted.push(PeekRequest {
                partition: fetch.partition,
                offset: fetch.offset,
                max_bytes,
            });
            requested_bytes += max_bytes;
            if requested_bytes >= FETCH_BYTES {
                break;
            }
        }

        let responses = source
            .fetch(&wanted)
            .await
            .map_err(|error| source.explain(&error))?;
        for mut peeked in responses {
            let Some(mut fetched) = self.scan.collector(peeked.partition()) else {
                continue;
            };
            self.batch_bytes = self.batch_bytes.max(peeked.first_batch_bytes());

            // The rows before an unreadable batch are kept.
            let collected = collect_rows(source, &mut peeked, &mut fetched).await;
            self.scan
                .add(fetched, peeked.position(), peeked.bytes_read());
            self.bytes_read += peeked.bytes_read();
            collected?;
        }

        Ok(())
    }
}

async fn collect_rows(
    source: &mut Source,
    peeked: &mut PeekedBatches,
    fetched: &mut Fetched<Row>,
) -> Result<(), String> {
    while !fetched.is_done(peeked.position())
        && let Some(record) = source.next(peeked)?
    {
        if fetched.visit(record.offset, record.timestamp) && source.matches_search(&record).await {
            fetched.push(Row::new_truncated(&record, &source.lens), 0);
        }
    }
    Ok(())
}
