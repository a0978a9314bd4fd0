//! Parses remote segment indexes in memory. Unlike local indexes, malformed ones are rejected.

use bytes::Bytes;
use ottla_log::storage::inspect::{
    IndexEntry, OffsetPosition, TimestampOffset, snapshot_producers,
};
use ottla_log::storage::log::continuation::parse_remote_epochs;

use crate::segment::{AbortedTxn, IndexType};

const TXN_ENTRY_SIZE: usize = 34;

/// Validates an index's structure without reading the batches, and removes any padding.
pub(crate) fn validate_index(index: IndexType, bytes: Bytes) -> Result<Bytes, String> {
    match index {
        IndexType::Offset => {
            validate_ascending::<8>(bytes).ok_or_else(|| "the offset index is malformed".to_owned())
        }
        IndexType::Timestamp => {
            validate_ascending::<12>(bytes).ok_or_else(|| "the time index is malformed".to_owned())
        }
        IndexType::ProducerSnapshot => snapshot_producers(&bytes)
            .map(|_| bytes)
            .map_err(|problem| problem.to_string()),
        IndexType::LeaderEpoch => parse_leader_epochs(&bytes).map(|_| bytes),
        IndexType::Transaction => parse_aborted_txns(&bytes).map(|_| bytes),
    }
}

/// Checks that both big-endian fields (the second is 4 bytes) are non-negative and non-decreasing.
/// Returns the entries without trailing all-zero ones, which are padding.
fn validate_ascending<const SIZE: usize>(bytes: Bytes) -> Option<Bytes> {
    let (entries, rest) = bytes.as_chunks::<SIZE>();
    let entries = &entries[..entries
        .iter()
        .rposition(|entry| *entry != [0; SIZE])
        .map_or(0, |last| last + 1)];
    let second_field_at = SIZE - 4;
    let is_sorted = entries.windows(2).all(|pair| {
        pair[0][..second_field_at] <= pair[1][..second_field_at]
            && pair[0][second_field_at..] <= pair[1][second_field_at..]
    });
    let is_non_negative = entries
        .last()
        .is_none_or(|last| last[0] < 0x80 && last[second_field_at] < 0x80);
    (rest.is_empty() && is_sorted && is_non_negative).then(|| bytes.slice(..entries.len() * SIZE))
}

/// Returns the last entry of an offset index that is below `offset`.
pub(crate) fn position_before(
    index: &[u8],
    base_offset: i64,
    offset: i64,
) -> Option<OffsetPosition> {
    last_entry_where::<OffsetPosition, 8>(index, base_offset, |entry| entry.offset < offset)
}

/// Returns the first entry of an offset index that is not below `offset`.
pub(crate) fn position_at_or_after(
    index: &[u8],
    base_offset: i64,
    offset: i64,
) -> Option<OffsetPosition> {
    let entries = index.as_chunks::<8>().0;
    let parse = |entry: &[u8; 8]| OffsetPosition::parse(entry, base_offset);
    entries
        .get(entries.partition_point(|entry| parse(entry).offset < offset))
        .map(parse)
}

/// Returns the last entry of a time index that is below `timestamp_ms`.
pub(crate) fn time_entry_before(
    index: &[u8],
    base_offset: i64,
    timestamp_ms: i64,
) -> Option<TimestampOffset> {
    last_entry_where::<TimestampOffset, 12>(index, base_offset, |entry| {
        entry.timestamp < timestamp_ms
    })
}

fn last_entry_where<E: IndexEntry<SIZE>, const SIZE: usize>(
    index: &[u8],
    base_offset: i64,
    holds: impl Fn(E) -> bool,
) -> Option<E> {
    let entries = index.as_chunks::<SIZE>().0;
    entries[..entries.partition_point(|entry| holds(E::parse(entry, base_offset)))]
        .last()
        .map(|entry| E::parse(entry, base_offset))
}

pub(crate) fn parse_leader_epochs(bytes: &[u8]) -> Result<Vec<(i32, i64)>, String> {
    // Drop the original error, which may quote an arbitrarily long line.
    parse_remote_epochs(bytes).map_err(|_| "the leader epoch checkpoint is malformed".to_owned())
}

/// Parses a transaction index, whose entries are in the order of their markers.
pub(crate) fn parse_aborted_txns(bytes: &[u8]) -> Result<Vec<AbortedTxn>, String> {
    let (entries, rest) = bytes.as_chunks::<TXN_ENTRY_SIZE>();
    let parse = |entry: &[u8; TXN_ENTRY_SIZE]| {
        // An entry is a two-byte version, which must be 0, and four 8-byte fields.
        let field = |n: usize| i64::from_be_bytes(entry[2..].as_chunks::<8>().0[n]);
        let txn = AbortedTxn {
            producer_id: field(0),
            first_offset: field(1),
            last_offset: field(2),
            last_stable_offset: field(3),
        };
        let is_sane = (0..=txn.last_offset).contains(&txn.first_offset)
            && txn.last_stable_offset <= txn.last_offset.saturating_add(1);
        (entry.starts_with(&[0, 0]) && is_sane).then_some(txn)
    };
    let txns = entries.iter().map(parse).collect::<Option<Vec<_>>>();
    let txns = txns.filter(|txns| rest.is_empty() && txns.is_sorted_by_key(|txn| txn.last_offset));
    txns.ok_or_else(|| "the transaction index is malformed".to_owned())
}

pub(crate) fn encode_txn_index(txns: &[AbortedTxn]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(txns.len() * TXN_ENTRY_SIZE);
    for txn in txns {
        // The entry's version.
        bytes.extend_from_slice(&[0, 0]);
        bytes.extend(
            [
                txn.producer_id,
                txn.first_offset,
                txn.last_offset,
                txn.last_stable_offset,
            ]
            .into_iter()
            .flat_map(i64::to_be_bytes),
        );
    }
    bytes
}
