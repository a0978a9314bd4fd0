//! Remote segment metadata and upload data. Sources: `RemoteLogSegmentMetadata`, `LogSegmentData`.

use std::path::PathBuf;

use bytes::Bytes;
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::common::uuid::Uuid;

/// A segment in the store, as the metadata topic and its manifest describe it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentMetadata {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// A unique id per upload attempt, so no object key is written twice.
    pub id: Uuid,
    pub start_offset: i64,
    /// The next segment's base offset minus 1. That record may have been compacted away.
    pub end_offset: i64,
    pub max_timestamp_ms: i64,
    pub broker_id: i32,
    pub event_timestamp_ms: i64,
    /// Each leader epoch with its first offset in this segment, in ascending order.
    pub leader_epochs: Vec<(i32, i64)>,
    /// The size before compression and encryption.
    pub size_bytes: u64,
    pub custom_metadata: Option<Bytes>,
    /// If false, the segment may still lack a transaction index: older brokers never set this.
    pub txn_index_empty: bool,
}

/// An entry of a transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbortedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The offset of the marker.
    pub last_offset: i64,
    pub last_stable_offset: i64,
}

/// The files that accompany a segment's batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IndexType {
    Offset,
    Timestamp,
    ProducerSnapshot,
    LeaderEpoch,
    Transaction,
}

impl IndexType {
    /// All index types in numeric order, which is also their order in an `.indexes` object.
    pub const ALL: [IndexType; 5] = [
        IndexType::Offset,
        IndexType::Timestamp,
        IndexType::ProducerSnapshot,
        IndexType::LeaderEpoch,
        IndexType::Transaction,
    ];
}

/// The content of a closed local segment.
#[derive(Clone, Debug)]
pub struct SegmentData {
    /// The batches, without padding.
    pub log: FileSlice,
    pub log_path: PathBuf,
    /// The offset index. The upload rebuilds it, like the time index, if it is inconsistent.
    pub offset_index: Bytes,
    pub time_index: Bytes,
    pub txn_index: Option<Bytes>,
    /// The producer snapshot at the next segment's base offset.
    pub producer_snapshot: Bytes,
    /// A checkpoint file with all epochs up to the segment's end.
    pub leader_epochs: Bytes,
    /// The aborted transactions that overlap the segment, including those that end in a later one.
    pub aborted: Vec<AbortedTxn>,
}

/// A remote segment as known from a listing of its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedSegment {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    pub start_offset: i64,
    pub id: Uuid,
    /// Whether the upload completed, as shown by the presence of its last object.
    pub is_whole: bool,
    /// The number of required objects that are not listed.
    pub missing_objects: usize,
    pub stored_bytes: u64,
    /// The size of the objects other than the manifest.
    pub(crate) data_bytes: u64,
    /// The latest modification time of the segment's objects.
    pub modified_ms: i64,
}
