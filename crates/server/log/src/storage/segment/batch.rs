//! A batch that is ready to append, and its conversion for the producer state.

use std::borrow::Cow;

use ottla_wire::protocol::batch::{
    BATCH_OVERHEAD, BatchHeader, BatchView, ControlRecord, ControlRecordType,
};

use crate::storage::producer_state::{BatchKind, EndTxnMarker, ProducerBatch};

/// A batch that is ready to append, with an updated header and unchanged records.
pub(in crate::storage) struct StampedBatch<'a> {
    pub(in crate::storage) header: BatchHeader,
    pub(in crate::storage) header_bytes: [u8; BATCH_OVERHEAD],
    pub(in crate::storage) payload: Cow<'a, [u8]>,
}

impl<'a> StampedBatch<'a> {
    pub(in crate::storage) fn from_view(batch: &BatchView<'a>) -> StampedBatch<'a> {
        let header_bytes = batch.bytes()[..BATCH_OVERHEAD]
            .try_into()
            .expect("a parsed batch has a whole header");
        StampedBatch {
            header: *batch.header(),
            header_bytes,
            payload: Cow::Borrowed(batch.payload()),
        }
    }

    /// Sets the base offset and leader epoch. The CRC does not cover them, so it stays valid.
    pub(in crate::storage) fn set_offset_and_epoch(&mut self, base_offset: i64, leader_epoch: i32) {
        self.header.base_offset = base_offset;
        self.header.partition_leader_epoch = leader_epoch;

        // These are the positions of the two fields in the encoded header.
        self.header_bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
        self.header_bytes[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    }

    /// Sets the attributes and the maximum timestamp, and updates the checksum.
    pub(in crate::storage) fn set_timestamps(&mut self, attributes: i16, max_timestamp: i64) {
        self.header.attributes = attributes;
        self.header.max_timestamp = max_timestamp;
        self.header_bytes[21..23].copy_from_slice(&attributes.to_be_bytes());
        self.header_bytes[35..43].copy_from_slice(&max_timestamp.to_be_bytes());

        // The CRC, in bytes 17 to 20, covers everything after it.
        let crc = crc32c::crc32c_append(crc32c::crc32c(&self.header_bytes[21..]), &self.payload);
        self.header.crc = crc;
        self.header_bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }

    pub(in crate::storage) fn size_bytes(&self) -> usize {
        BATCH_OVERHEAD + self.payload.len()
    }
}

/// Returns a batch's producer fields, if it has a producer id. `read_marker` is called only for
/// a control batch.
pub(in crate::storage) fn producer_batch(
    header: &BatchHeader,
    read_marker: impl FnOnce() -> Option<EndTxnMarker>,
) -> Option<ProducerBatch> {
    header.has_producer_id().then(|| ProducerBatch {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        last_sequence: header.last_sequence(),
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        max_timestamp: header.max_timestamp,
        leader_epoch: header.partition_leader_epoch,
        is_transactional: header.is_transactional(),
        kind: if header.is_control() {
            BatchKind::Control(read_marker())
        } else {
            BatchKind::Data
        },
    })
}

/// Returns the transaction marker of a control batch, if it has a readable one.
pub(in crate::storage) fn end_txn_marker(batch: &BatchView<'_>) -> Option<EndTxnMarker> {
    let record = batch.records().next()?.ok()?;
    let commit = match ControlRecordType::parse(record.key.as_ref()?)? {
        ControlRecordType::Commit => true,
        ControlRecordType::Abort => false,
        _ => return None,
    };
    let coordinator_epoch = ControlRecord::coordinator_epoch(record.value.as_ref()?)?;
    Some(EndTxnMarker {
        commit,
        coordinator_epoch,
        timestamp: record.timestamp,
    })
}

/// As [`end_txn_marker`], for a batch that is about to be written.
pub(in crate::storage) fn end_txn_marker_of(batch: &StampedBatch<'_>) -> Option<EndTxnMarker> {
    let bytes = [&batch.header_bytes[..], &batch.payload].concat();
    end_txn_marker(&BatchView::parse(&bytes).ok()?)
}
