//! Compares a stray with the log of its partition's leader, batch by batch.
//!
//! Matching leader epochs do not prove that the leader has a record. Its log may have a gap, and a
//! replica of a compacted log records epoch start offsets too high, which hides unclean elections.

use std::path::{Path, PathBuf};

use ottla_log::storage::config::LogConfig;
use ottla_log::storage::fs;
use ottla_log::storage::inspect::{InspectError, LogFile};
use ottla_wire::protocol::batch::{BatchHeader, Batches};

const CHUNK_BYTES: u64 = 1 << 20;

/// A position in a stray log: (segment index, byte position).
pub(super) type StrayPosition = (usize, u64);

/// Returns a stray log's segment paths in offset order. Blocks on disk I/O.
pub(super) fn segments(stray: &Path) -> Result<Vec<PathBuf>, InspectError> {
    Ok(fs::list(stray)?.into_iter().filter(|path| path.extension().is_some_and(|it| it == "log")).collect())
}

/// Reads one chunk. Returns the headers of its non-empty batches and the next position, or `None`
/// at the end of the log. Blocks.
pub(super) fn read_chunk(
    segments: &[PathBuf],
    (index, from): StrayPosition,
) -> Result<Option<(Vec<BatchHeader>, StrayPosition)>, InspectError> {
    let Some(segment) = segments.get(index) else { return Ok(None) };
    let file = LogFile::open(segment)?;
    let (mut batches, mut headers) = (file.batches(from, u64::MAX), Vec::new());
    while batches.position() < from + CHUNK_BYTES {
        match batches.next_batch() {
            // Compaction leaves empty batches, which differ between replicas.
            Ok(Some(batch)) => headers.extend(Some(batch.header).filter(|header| header.record_count > 0)),
            _ if batches.is_at_padding()? => return Ok(Some((headers, (index + 1, 0)))),
            Ok(None) => return Err(InspectError::Corrupt(format!("{} ends within a batch", segment.display()))),
            Err(error) => return Err(error),
        }
    }
    Ok(Some((headers, (index, batches.position()))))
}

/// Returns how many batches of `own` match the leader's `records`, or the offset of the first one
/// that is missing or corrupt there. Leaders serve recent writes unverified.
pub(super) fn count_matching_batches(own: &[BatchHeader], records: &[u8]) -> Result<usize, i64> {
    let identity = |header: &BatchHeader| (header.base_offset, header.partition_leader_epoch, header.crc);
    let mut same = 0;
    for batch in Batches::new(records).map_while(Result::ok) {
        let Some(wanted) = own.get(same) else { break };
        if identity(batch.header()) == identity(wanted) && batch.verify_crc().is_ok() {
            same += 1;
        } else if batch.header().next_offset() > wanted.base_offset {
            return Err(wanted.base_offset);
        }
    }
    Ok(same)
}

/// Skips the batches in `own_start..start`, where `start` is the leader's log start offset. Returns
/// the position to resume from, or `None` if any has not expired. Blocks on disk I/O.
pub(super) fn skip_expired(
    segments: &[PathBuf],
    mut place: StrayPosition,
    (own_start, start): (i64, i64),
    has_expired: impl Fn(&BatchHeader) -> bool,
) -> Result<Option<StrayPosition>, InspectError> {
    while let Some((headers, next)) = read_chunk(segments, place)? {
        let gone = &headers[..headers.partition_point(|header| header.next_offset() <= start)];
        if !gone.iter().all(|header| header.next_offset() <= own_start || has_expired(header)) {
            return Ok(None);
        }
        if gone.len() < headers.len() {
            break;
        }
        place = next;
    }
    Ok(Some(place))
}

/// Returns whether time-based retention can explain that the leader has deleted this batch.
pub(super) fn has_expired(header: &BatchHeader, config: &LogConfig, now_ms: i64) -> bool {
    config.cleanup_policy.delete
        && config.retention_ms >= 0
        && (0..now_ms.saturating_sub(config.retention_ms)).contains(&header.max_timestamp)
}
