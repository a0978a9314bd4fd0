//! The format of `.snapshot` files.
//!
//! Differs: Kafka writes one entry for each producer, with its last batch. It has at most one
//! request of a connection in progress, but ottla appends up to five before it responds. So an
//! entry for each earlier batch precedes that one. Kafka reads such a file, and keeps the last.

use std::collections::{BTreeMap, VecDeque};

use super::{BatchMetadata, ProducerEntry};

const SNAPSHOT_VERSION: i16 = 1;
/// The CRC follows the version, and covers everything after itself.
const CRC_FIELD: std::ops::Range<usize> = 2..6;
const SNAPSHOT_HEADER_BYTES: usize = 10;
const SNAPSHOT_ENTRY_BYTES: usize = 46;

pub(super) fn snapshot_bytes(producers: &BTreeMap<i64, ProducerEntry>) -> Vec<u8> {
    let counts = producers.values().map(|entry| entry.batches.len().max(1));
    let count: usize = counts.sum();
    let mut bytes = Vec::with_capacity(SNAPSHOT_HEADER_BYTES + count * SNAPSHOT_ENTRY_BYTES);
    bytes.extend_from_slice(&SNAPSHOT_VERSION.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&(count as i32).to_be_bytes());

    for (producer_id, entry) in producers {
        let mut add = |batch: Option<&BatchMetadata>, timestamp: i64, txn_first_offset: i64| {
            bytes.extend_from_slice(&producer_id.to_be_bytes());
            bytes.extend_from_slice(&entry.producer_epoch.to_be_bytes());
            bytes.extend_from_slice(&batch.map_or(-1, |batch| batch.last_sequence).to_be_bytes());
            bytes.extend_from_slice(&batch.map_or(-1, |batch| batch.last_offset).to_be_bytes());
            bytes.extend_from_slice(&batch.map_or(0, |batch| batch.offset_delta).to_be_bytes());
            bytes.extend_from_slice(&timestamp.to_be_bytes());
            bytes.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            bytes.extend_from_slice(&txn_first_offset.to_be_bytes());
        };

        // Kafka skips expired entries one by one, so none may outlast the producer's last.
        let earlier_count = entry.batches.len().saturating_sub(1);
        for batch in entry.batches.iter().take(earlier_count) {
            add(Some(batch), batch.timestamp.min(entry.last_timestamp), -1);
        }
        let txn_first_offset = entry.current_txn_first_offset.unwrap_or(-1);
        add(entry.batches.back(), entry.last_timestamp, txn_first_offset);
    }

    let crc = crc32c::crc32c(&bytes[CRC_FIELD.end..]);
    bytes[CRC_FIELD].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Why a snapshot cannot be read.
///
/// The messages match `ProducerStateManager.readSnapshot`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotProblem {
    #[error("Snapshot failed schema validation: Snapshot contained an unknown file version {0}")]
    UnknownVersion(i16),
    #[error("Snapshot failed schema validation: the file ends too early")]
    Truncated,
    #[error(
        "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. Computed crc: \
         {computed}"
    )]
    Crc { stored: u32, computed: u32 },
    #[error("Snapshot holds {0} bytes after its last entry")]
    Trailing(usize),
}

/// Parses a snapshot into (producer id, state) pairs, and verifies its checksum.
pub(super) fn parse_snapshot(bytes: &[u8]) -> Result<Vec<(i64, ProducerEntry)>, SnapshotProblem> {
    fn take<'a, const N: usize>(rest: &mut &'a [u8]) -> Result<&'a [u8; N], SnapshotProblem> {
        let (head, tail) = rest
            .split_first_chunk::<N>()
            .ok_or(SnapshotProblem::Truncated)?;
        *rest = tail;
        Ok(head)
    }

    let mut rest = bytes;
    let version = i16::from_be_bytes(*take(&mut rest)?);
    if version != SNAPSHOT_VERSION {
        return Err(SnapshotProblem::UnknownVersion(version));
    }

    let stored = u32::from_be_bytes(*take(&mut rest)?);
    let count = usize::try_from(i32::from_be_bytes(*take(&mut rest)?))
        .map_err(|_| SnapshotProblem::Truncated)?;
    let size = count
        .checked_mul(SNAPSHOT_ENTRY_BYTES)
        .filter(|size| *size <= rest.len())
        .ok_or(SnapshotProblem::Truncated)?;
    let computed = crc32c::crc32c(&bytes[CRC_FIELD.end..]);
    if stored != computed {
        return Err(SnapshotProblem::Crc { stored, computed });
    }

    if rest.len() > size {
        return Err(SnapshotProblem::Trailing(rest.len() - size));
    }

    let mut producers = Vec::with_capacity(count);
    while !rest.is_empty() {
        let producer_id = i64::from_be_bytes(*take(&mut rest)?);
        let producer_epoch = i16::from_be_bytes(*take(&mut rest)?);
        let last_sequence = i32::from_be_bytes(*take(&mut rest)?);
        let last_offset = i64::from_be_bytes(*take(&mut rest)?);
        let offset_delta = i32::from_be_bytes(*take(&mut rest)?);
        let last_timestamp = i64::from_be_bytes(*take(&mut rest)?);
        let coordinator_epoch = i32::from_be_bytes(*take(&mut rest)?);
        let first_offset = i64::from_be_bytes(*take(&mut rest)?);

        let mut batches = VecDeque::new();
        if last_offset >= 0 {
            batches.push_back(BatchMetadata {
                last_sequence,
                last_offset,
                offset_delta,
                timestamp: last_timestamp,
                leader_epoch: -1,
            });
        }

        let current_txn_first_offset = (first_offset >= 0).then_some(first_offset);
        producers.push((
            producer_id,
            ProducerEntry {
                producer_epoch,
                coordinator_epoch,
                last_timestamp,
                current_txn_first_offset,
                batches,
                has_appended: false,
            },
        ));
    }

    Ok(producers)
}

/// One producer in a snapshot, for programs that inspect the file without the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotProducer {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub current_txn_first_offset: Option<i64>,
    /// Milliseconds since 1970.
    pub last_timestamp: i64,
    /// The first sequence, last sequence, last offset and offset delta of its last batch, if it has
    /// one. The delta is the last offset minus the first.
    pub last_batch: Option<(i32, i32, i64, i32)>,
}

/// Returns the producers in the bytes of a snapshot.
pub fn snapshot_producers(bytes: &[u8]) -> Result<Vec<SnapshotProducer>, SnapshotProblem> {
    let entries = snapshot_entries(bytes)?;
    let by_producer = entries.chunk_by(|entry, next| entry.producer_id == next.producer_id);
    Ok(by_producer.filter_map(<[_]>::last).cloned().collect())
}

/// Like [`snapshot_producers`], with the entries of their earlier batches too.
pub fn snapshot_entries(bytes: &[u8]) -> Result<Vec<SnapshotProducer>, SnapshotProblem> {
    let producers = parse_snapshot(bytes)?
        .into_iter()
        .map(|(producer_id, entry)| SnapshotProducer {
            producer_id,
            producer_epoch: entry.producer_epoch,
            coordinator_epoch: entry.coordinator_epoch,
            current_txn_first_offset: entry.current_txn_first_offset,
            last_timestamp: entry.last_timestamp,
            last_batch: entry.batches.back().map(|batch| {
                (
                    batch.first_sequence(),
                    batch.last_sequence,
                    batch.last_offset,
                    batch.offset_delta,
                )
            }),
        });
    Ok(producers.collect())
}
