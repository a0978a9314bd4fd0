//! The 61-byte header of a record batch of magic 2, and the fields that a broker changes in place.
//!
//! Source: Kafka's `DefaultRecordBatch` (layout, KIP-98), `ByteBufferLogInputStream` (which lengths
//! and magic bytes are corrupt).
//!
//! Invariant: nothing here allocates or reads beyond the batch's declared length.

use super::BatchError;
use crate::protocol::compression::Compression;

/// The bytes of a batch of magic 2 before its first record.
pub const BATCH_OVERHEAD: usize = 61;
/// The bytes that the length field does not count: the base offset and the length field.
pub const LOG_OVERHEAD: usize = 12;
/// The bytes needed to determine a batch's size and magic.
pub const HEADER_SIZE_UP_TO_MAGIC: usize = 17;

/// The `producer_id` of a batch without one.
pub const NO_PRODUCER_ID: i64 = -1;
/// The `producer_epoch` of a batch without a producer id.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The `base_sequence` of a batch without sequence numbers.
pub const NO_SEQUENCE: i32 = -1;
/// The timestamp of a record without one.
pub const NO_TIMESTAMP: i64 = -1;
/// The `partition_leader_epoch` before a leader has stamped it.
pub const NO_PARTITION_LEADER_EPOCH: i32 = -1;

/// The smallest valid length in any format: a magic 0 message without key and value.
const SMALLEST_LENGTH: i32 = 14;

const LENGTH_POS: usize = 8;
const LEADER_EPOCH_POS: usize = 12;
const MAGIC_POS: usize = 16;
const CRC_POS: usize = 17;
const ATTRIBUTES_POS: usize = 21;
const LAST_OFFSET_DELTA_POS: usize = 23;
const BASE_TIMESTAMP_POS: usize = 27;
const MAX_TIMESTAMP_POS: usize = 35;
const PRODUCER_ID_POS: usize = 43;
const PRODUCER_EPOCH_POS: usize = 51;
const BASE_SEQUENCE_POS: usize = 53;
const RECORD_COUNT_POS: usize = 57;

const COMPRESSION_MASK: i16 = 0x07;
const TIMESTAMP_TYPE_MASK: i16 = 0x08;
const TRANSACTIONAL_MASK: i16 = 0x10;
const CONTROL_MASK: i16 = 0x20;
const DELETE_HORIZON_MASK: i16 = 0x40;

/// Whether the producer or the broker set the timestamps of a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum TimestampType {
    /// The producer set each record's timestamp.
    #[default]
    CreateTime,
    /// The broker set a single timestamp for the batch, stored as its maximum timestamp.
    LogAppendTime,
}

impl TimestampType {
    /// Returns Kafka's name, as used in topic configs and tools.
    pub fn name(self) -> &'static str {
        match self {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        }
    }
}

/// A parsed batch header. Offset and sequence arithmetic wraps as in Java, and never panics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: i64,
    /// The stored number of bytes after the length field, at least 49 in a parsed header.
    pub length: i32,
    pub partition_leader_epoch: i32,
    /// The stored CRC-32C of everything from the attributes to the end.
    /// [`super::BatchView::verify_crc`] verifies it.
    pub crc: u32,
    pub attributes: i16,
    /// The last offset minus the base offset, and also the last sequence number minus the first.
    /// Compaction does not change it.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, or the delete horizon if the batch has one.
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    /// The declared number of records, which must not be trusted for an allocation.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, which need not contain the records.
    ///
    /// Fails with [`BatchError::Truncated`] if more bytes could make it valid, with
    /// [`BatchError::OldMagic`] for the formats before KIP-98, and otherwise with
    /// [`BatchError::InvalidLength`] or [`BatchError::InvalidMagic`]. All positions in errors are
    /// 0.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let truncated = |needed| BatchError::Truncated {
            position: 0,
            needed,
            available: bytes.len(),
        };
        if bytes.len() < LOG_OVERHEAD {
            return Err(truncated(LOG_OVERHEAD));
        }

        let length = i32_at(bytes, LENGTH_POS);
        if length < SMALLEST_LENGTH {
            return Err(BatchError::InvalidLength {
                position: 0,
                length,
            });
        }

        if bytes.len() < HEADER_SIZE_UP_TO_MAGIC {
            return Err(truncated(HEADER_SIZE_UP_TO_MAGIC));
        }

        match bytes[MAGIC_POS] as i8 {
            2 => {}
            magic @ 0..=1 => return Err(BatchError::OldMagic { position: 0, magic }),
            magic => return Err(BatchError::InvalidMagic { position: 0, magic }),
        }

        if (length as usize) < BATCH_OVERHEAD - LOG_OVERHEAD {
            return Err(BatchError::InvalidLength {
                position: 0,
                length,
            });
        }

        if bytes.len() < BATCH_OVERHEAD {
            return Err(truncated(BATCH_OVERHEAD));
        }

        Ok(BatchHeader {
            base_offset: i64_at(bytes, 0),
            length,
            partition_leader_epoch: i32_at(bytes, LEADER_EPOCH_POS),
            crc: i32_at(bytes, CRC_POS) as u32,
            attributes: i16_at(bytes, ATTRIBUTES_POS),
            last_offset_delta: i32_at(bytes, LAST_OFFSET_DELTA_POS),
            base_timestamp: i64_at(bytes, BASE_TIMESTAMP_POS),
            max_timestamp: i64_at(bytes, MAX_TIMESTAMP_POS),
            producer_id: i64_at(bytes, PRODUCER_ID_POS),
            producer_epoch: i16_at(bytes, PRODUCER_EPOCH_POS),
            base_sequence: i32_at(bytes, BASE_SEQUENCE_POS),
            record_count: i32_at(bytes, RECORD_COUNT_POS),
        })
    }

    /// Returns the size of the whole batch, from its base offset to its end.
    pub fn size_bytes(&self) -> usize {
        LOG_OVERHEAD + self.length as usize
    }

    /// Returns the batch's last offset, which compaction does not change.
    pub fn last_offset(&self) -> i64 {
        self.base_offset
            .wrapping_add(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the batch.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().wrapping_add(1)
    }

    /// Returns the batch's last sequence number before any compaction, or [`NO_SEQUENCE`].
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            NO_SEQUENCE
        } else {
            increment_sequence(self.base_sequence, self.last_offset_delta)
        }
    }

    /// Returns the codec of the records, or [`BatchError::UnknownCompression`].
    pub fn compression(&self) -> Result<Compression, BatchError> {
        let id = (self.attributes & COMPRESSION_MASK) as u8;
        Compression::from_id(id).ok_or(BatchError::UnknownCompression { id })
    }

    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & TIMESTAMP_TYPE_MASK == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_MASK != 0
    }

    /// Returns whether the batch contains control records (transaction markers or KRaft's own),
    /// which never share a batch with data.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_MASK != 0
    }

    pub fn has_producer_id(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    /// Returns the delete horizon for tombstones and markers (KIP-534), in epoch milliseconds.
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        (self.attributes & DELETE_HORIZON_MASK != 0).then_some(self.base_timestamp)
    }

    /// Returns the record count implied by the offsets, which is exact until compaction.
    pub fn count_from_offsets(&self) -> i64 {
        i64::from(self.last_offset_delta) + 1
    }

    /// Validates a client's batch like `LogValidator.validateBatch`: a valid offset range that
    /// matches the record count, no control records, and a sequence number if there is a producer
    /// id. Fails with [`BatchError::InvalidBatch`], whose message is Kafka's up to "in topic
    /// partition".
    pub fn check_from_client(&self) -> Result<(), BatchError> {
        let first = self.base_offset;
        let last = self.last_offset();
        let count = self.record_count;
        let text = if self.count_from_offsets() <= 0 || last < first {
            format!("Batch has an invalid offset range: [{first}, {last}]")
        } else if count <= 0 {
            format!("Invalid reported count for record batch: {count}")
        } else if self.count_from_offsets() != i64::from(count) {
            format!(
                "Inconsistent batch offset range [{first}, {last}] and count of records {count}"
            )
        } else if self.is_control() {
            "Clients are not allowed to write control records".to_string()
        } else if self.has_producer_id() && self.base_sequence < 0 {
            format!(
                "Invalid sequence number {} in record batch with producerId {}",
                self.base_sequence, self.producer_id
            )
        } else {
            return Ok(());
        };

        Err(BatchError::InvalidBatch(text))
    }

    /// Writes the header, including the CRC, into a batch's first [`BATCH_OVERHEAD`] bytes.
    pub(super) fn write(&self, batch: &mut [u8]) {
        batch[..8].copy_from_slice(&self.base_offset.to_be_bytes());
        batch[LENGTH_POS..][..4].copy_from_slice(&self.length.to_be_bytes());
        batch[LEADER_EPOCH_POS..][..4].copy_from_slice(&self.partition_leader_epoch.to_be_bytes());
        batch[MAGIC_POS] = 2;
        batch[ATTRIBUTES_POS..][..2].copy_from_slice(&self.attributes.to_be_bytes());
        batch[LAST_OFFSET_DELTA_POS..][..4].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        batch[BASE_TIMESTAMP_POS..][..8].copy_from_slice(&self.base_timestamp.to_be_bytes());
        batch[MAX_TIMESTAMP_POS..][..8].copy_from_slice(&self.max_timestamp.to_be_bytes());
        batch[PRODUCER_ID_POS..][..8].copy_from_slice(&self.producer_id.to_be_bytes());
        batch[PRODUCER_EPOCH_POS..][..2].copy_from_slice(&self.producer_epoch.to_be_bytes());
        batch[BASE_SEQUENCE_POS..][..4].copy_from_slice(&self.base_sequence.to_be_bytes());
        batch[RECORD_COUNT_POS..][..4].copy_from_slice(&self.record_count.to_be_bytes());
        let crc = compute_crc(batch);
        batch[CRC_POS..][..4].copy_from_slice(&crc.to_be_bytes());
    }
}

pub(super) fn encode_attributes(
    compression: Compression,
    timestamp_type: TimestampType,
    transactional: bool,
    control: bool,
    delete_horizon: bool,
) -> i16 {
    let bit = |set: bool, mask: i16| if set { mask } else { 0 };
    i16::from(compression.id())
        | bit(
            timestamp_type == TimestampType::LogAppendTime,
            TIMESTAMP_TYPE_MASK,
        )
        | bit(transactional, TRANSACTIONAL_MASK)
        | bit(control, CONTROL_MASK)
        | bit(delete_horizon, DELETE_HORIZON_MASK)
}

/// Returns the CRC-32C of the covered part of a batch. `batch` must contain at least a header.
pub(super) fn compute_crc(batch: &[u8]) -> u32 {
    crc32c::crc32c(&batch[ATTRIBUTES_POS..])
}

/// Returns `sequence + increment`, where `i32::MAX` is followed by 0.
pub fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    if sequence > i32::MAX.wrapping_sub(increment) {
        increment
            .wrapping_sub(i32::MAX.wrapping_sub(sequence))
            .wrapping_sub(1)
    } else {
        sequence.wrapping_add(increment)
    }
}

/// Returns `sequence - decrement`, where 0 is preceded by `i32::MAX`.
pub fn decrement_sequence(sequence: i32, decrement: i32) -> i32 {
    if sequence < decrement {
        i32::MAX
            .wrapping_sub(decrement.wrapping_sub(sequence))
            .wrapping_add(1)
    } else {
        sequence.wrapping_sub(decrement)
    }
}

/// A whole batch whose header can be changed in place, by a leader before it appends and by a
/// producer before it sends.
pub struct BatchViewMut<'a> {
    batch: &'a mut [u8],
}

impl<'a> BatchViewMut<'a> {
    /// Parses the batch at the start of `bytes`, which may contain more. Fails as
    /// [`super::BatchView::parse`] does.
    pub fn parse(bytes: &'a mut [u8]) -> Result<BatchViewMut<'a>, BatchError> {
        let size = super::BatchView::parse(bytes)?.header().size_bytes();
        Ok(BatchViewMut {
            batch: &mut bytes[..size],
        })
    }

    /// Returns the current header.
    pub fn header(&self) -> BatchHeader {
        BatchHeader::parse(self.batch).expect("no setter changes the length or the magic")
    }

    /// Sets the base offset, which the CRC does not cover.
    pub fn set_base_offset(&mut self, offset: i64) {
        self.batch[..8].copy_from_slice(&offset.to_be_bytes());
    }

    /// Sets the base offset so that the batch ends at `offset`.
    pub fn set_last_offset(&mut self, offset: i64) {
        let delta = i32_at(self.batch, LAST_OFFSET_DELTA_POS);
        self.set_base_offset(offset.wrapping_sub(i64::from(delta)));
    }

    /// Sets the leader epoch, which the CRC does not cover.
    pub fn set_partition_leader_epoch(&mut self, epoch: i32) {
        self.batch[LEADER_EPOCH_POS..][..4].copy_from_slice(&epoch.to_be_bytes());
    }

    /// Sets the timestamp type and maximum timestamp, and recomputes the CRC if they change.
    pub fn set_max_timestamp(&mut self, timestamp_type: TimestampType, max_timestamp: i64) {
        let header = self.header();
        if header.timestamp_type() == timestamp_type && header.max_timestamp == max_timestamp {
            return;
        }
        // The high byte of the attributes has no meaning yet, and Kafka clears it here too.
        let mut attributes = header.attributes & 0x77;
        if timestamp_type == TimestampType::LogAppendTime {
            attributes |= TIMESTAMP_TYPE_MASK;
        }
        self.batch[ATTRIBUTES_POS..][..2].copy_from_slice(&attributes.to_be_bytes());
        self.batch[MAX_TIMESTAMP_POS..][..8].copy_from_slice(&max_timestamp.to_be_bytes());
        self.update_crc();
    }

    /// Sets the time of every record to `now_ms`, as log-append time.
    pub fn set_log_append_time(&mut self, now_ms: i64) {
        self.set_max_timestamp(TimestampType::LogAppendTime, now_ms);
    }

    /// Sets the producer id, epoch and first sequence number of a finished batch, which may have
    /// been sent before, and recomputes the CRC.
    pub fn set_producer_state(
        &mut self,
        producer_id: i64,
        producer_epoch: i16,
        base_sequence: i32,
        transactional: bool,
    ) {
        let attributes = i16_at(self.batch, ATTRIBUTES_POS);
        let attributes = if transactional {
            attributes | TRANSACTIONAL_MASK
        } else {
            attributes & !TRANSACTIONAL_MASK
        };
        self.batch[ATTRIBUTES_POS..][..2].copy_from_slice(&attributes.to_be_bytes());
        self.batch[PRODUCER_ID_POS..][..8].copy_from_slice(&producer_id.to_be_bytes());
        self.batch[PRODUCER_EPOCH_POS..][..2].copy_from_slice(&producer_epoch.to_be_bytes());
        self.batch[BASE_SEQUENCE_POS..][..4].copy_from_slice(&base_sequence.to_be_bytes());
        self.update_crc();
    }

    /// Removes the delete horizon, so that the cleaner sets a new one. Record timestamps stay
    /// relative to the old value.
    pub fn clear_delete_horizon(&mut self) {
        let attributes = i16_at(self.batch, ATTRIBUTES_POS);
        if attributes & DELETE_HORIZON_MASK != 0 {
            let attributes = attributes & !DELETE_HORIZON_MASK;
            self.batch[ATTRIBUTES_POS..][..2].copy_from_slice(&attributes.to_be_bytes());
            self.update_crc();
        }
    }

    fn update_crc(&mut self) {
        let crc = compute_crc(self.batch);
        self.batch[CRC_POS..][..4].copy_from_slice(&crc.to_be_bytes());
    }
}

fn array_at<const N: usize>(bytes: &[u8], position: usize) -> [u8; N] {
    bytes[position..position + N]
        .try_into()
        .expect("a slice of N bytes is an array of N")
}

fn i16_at(bytes: &[u8], position: usize) -> i16 {
    i16::from_be_bytes(array_at(bytes, position))
}

fn i32_at(bytes: &[u8], position: usize) -> i32 {
    i32::from_be_bytes(array_at(bytes, position))
}

fn i64_at(bytes: &[u8], position: usize) -> i64 {
    i64::from_be_bytes(array_at(bytes, position))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_wrap_to_zero_after_the_largest() {
        assert_eq!(increment_sequence(i32::MAX, 1), 0);
        assert_eq!(increment_sequence(i32::MAX - 2, 5), 2);
        assert_eq!(increment_sequence(0, 7), 7);
        assert_eq!(decrement_sequence(0, 1), i32::MAX);
        assert_eq!(decrement_sequence(2, 5), i32::MAX - 2);
        assert_eq!(decrement_sequence(7, 7), 0);
    }

    #[test]
    fn a_length_below_the_smallest_message_is_invalid_before_more_bytes_arrive() {
        let mut bytes = [0u8; 12];
        bytes[11] = 13;
        assert_eq!(
            BatchHeader::parse(&bytes),
            Err(BatchError::InvalidLength {
                position: 0,
                length: 13
            })
        );
        bytes[11] = 14;
        assert_eq!(
            BatchHeader::parse(&bytes),
            Err(BatchError::Truncated {
                position: 0,
                needed: 17,
                available: 12
            })
        );
    }

    #[test]
    fn old_and_impossible_magic_are_told_apart() {
        let mut bytes = [0u8; 61];
        bytes[11] = 49;

        for magic in [0, 1] {
            bytes[16] = magic;
            assert_eq!(
                BatchHeader::parse(&bytes),
                Err(BatchError::OldMagic {
                    position: 0,
                    magic: magic as i8
                })
            );
        }

        for magic in [3, 0x80] {
            bytes[16] = magic;
            assert_eq!(
                BatchHeader::parse(&bytes),
                Err(BatchError::InvalidMagic {
                    position: 0,
                    magic: magic as i8
                })
            );
        }

        bytes[16] = 2;
        assert!(BatchHeader::parse(&bytes).is_ok());
        bytes[11] = 48;
        assert_eq!(
            BatchHeader::parse(&bytes),
            Err(BatchError::InvalidLength {
                position: 0,
                length: 48
            })
        );
    }
}
