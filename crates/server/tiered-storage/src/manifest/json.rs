//! The manifest's JSON fields, in the order of Aiven's plug-in. They are deserialized directly,
//! because a generic JSON tree could be many times larger than the text.
//!
//! Unknown fields are rejected wherever a corrupted name could hide an optional field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Manifest {
    pub(super) version: String,
    pub(super) chunk_index: Chunks,
    pub(super) segment_indexes: Indexes,
    pub(super) compression: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) encryption: Option<Encryption>,
    /// This field must be last, because the CRC is appended to it.
    pub(super) remote_log_segment_metadata: Segment,
}

#[derive(Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Chunks {
    pub(super) r#type: String,
    pub(super) original_chunk_size: u64,
    pub(super) original_file_size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transformed_chunk_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) final_transformed_chunk_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) transformed_chunks: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Indexes {
    pub(super) offset: IndexLocation,
    pub(super) timestamp: IndexLocation,
    pub(super) producer_snapshot: IndexLocation,
    pub(super) leader_epoch: IndexLocation,
    pub(super) transaction: Option<IndexLocation>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IndexLocation {
    pub(super) position: u64,
    pub(super) size: u32,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Encryption {
    pub(super) data_key: String,
    pub(super) aad: String,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Segment {
    pub(super) remote_log_segment_id: SegmentId,
    pub(super) start_offset: i64,
    pub(super) end_offset: i64,
    pub(super) max_timestamp_ms: i64,
    pub(super) broker_id: i32,
    pub(super) event_timestamp_ms: i64,
    pub(super) segment_leader_epochs: BTreeMap<i32, i64>,
    #[serde(default)]
    pub(super) txn_idx_empty: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ottla: Option<Extensions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ottla_crc: Option<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SegmentId {
    pub(super) topic_id_partition: TopicIdPartition,
    pub(super) id: String,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicIdPartition {
    pub(super) topic_id: String,
    pub(super) topic_partition: TopicPartition,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Extensions {
    pub(super) chunk_crcs: String,
    pub(super) index_crcs: [u32; 5],
    pub(super) aborted_txns: String,
    pub(super) omits_txn_index: bool,
}
