//! The `.rsm-manifest` of a segment. Source: Aiven's `SegmentManifestV1`.
//!
//! Aiven's plug-in rejects unknown fields but ignores `remoteLogSegmentMetadata`, so ottla's extra
//! fields are nested there. `docs/internals/remote-format.md` describes them.
//!
//! Invariant: a parsed manifest's sizes and tables are consistent, so indexing cannot fail.

mod json;

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_log::storage::log::continuation::epochs_ascend;

use crate::chunks::{self, ChunkIndex, MAX_CHUNKS, StoredChunkSizes};
use crate::segment::{AbortedTxn, SegmentMetadata};
use crate::{encryption, indexes};

pub(crate) const MAX_MANIFEST_SIZE: u64 = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) segment: SegmentMetadata,
    pub(crate) chunks: ChunkIndex,
    /// The stored size of each index. They follow each other in the `.indexes` object.
    pub(crate) index_sizes: [u32; 5],
    pub(crate) encryption: Option<Encryption>,
    /// The ottla-specific fields. `None` if Aiven's plug-in wrote the segment.
    pub(crate) additions: Option<ManifestExtensions>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Encryption {
    pub(crate) wrapped_key: String,
    pub(crate) aad: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ManifestExtensions {
    /// The CRCs are of the stored bytes, so they reveal nothing about encrypted records.
    pub(crate) chunk_crcs: Vec<u32>,
    pub(crate) index_crcs: [u32; 5],
    /// The aborted transactions that overlap the segment, in the order of their markers.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// Whether `aborted` leaves out the entries of the transaction index.
    pub(crate) omits_txn_index: bool,
}

impl Manifest {
    pub(crate) fn index_range(&self, index: usize) -> Range<u64> {
        let start: u64 = self.index_sizes[..index]
            .iter()
            .copied()
            .map(u64::from)
            .sum();
        start..start + u64::from(self.index_sizes[index])
    }

    pub(crate) fn indexes_size(&self) -> u64 {
        self.index_range(4).end
    }

    /// Estimates the memory that the manifest takes.
    pub(crate) fn weight(&self) -> u64 {
        let ends = if self.chunks.is_compressed() {
            self.chunks.count() as usize
        } else {
            0
        };
        let additions = self.additions.as_ref().map_or(0, |extensions| {
            4 * extensions.chunk_crcs.len() + 32 * extensions.aborted.len()
        });
        let key = self
            .encryption
            .as_ref()
            .map_or(0, |key| key.wrapped_key.len() + 2 * key.aad.len());
        (2048
            + self.segment.topic.len()
            + 4 * ends
            + additions
            + key
            + 16 * self.segment.leader_epochs.len()) as u64
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Indexes are numbered in the order of `IndexType`, so 4 is the transaction index.
        let place = |index: usize| json::IndexLocation {
            position: self.index_range(index).start,
            size: self.index_sizes[index],
        };
        let segment = &self.segment;

        let manifest = json::Manifest {
            version: "1".to_owned(),
            chunk_index: chunks_to_json(&self.chunks),
            segment_indexes: json::Indexes {
                offset: place(0),
                timestamp: place(1),
                producer_snapshot: place(2),
                leader_epoch: place(3),
                transaction: Some(place(4)).filter(|place| place.size > 0),
            },
            compression: self.chunks.is_compressed(),
            encryption: self.encryption.as_ref().map(|key| json::Encryption {
                data_key: key.wrapped_key.clone(),
                aad: STANDARD.encode(&key.aad),
            }),
            remote_log_segment_metadata: json::Segment {
                remote_log_segment_id: json::SegmentId {
                    topic_id_partition: json::TopicIdPartition {
                        topic_id: segment.topic_id.to_string(),
                        topic_partition: json::TopicPartition {
                            topic: segment.topic.clone(),
                            partition: segment.partition,
                        },
                    },
                    id: segment.id.to_string(),
                },
                start_offset: segment.start_offset,
                end_offset: segment.end_offset,
                max_timestamp_ms: segment.max_timestamp_ms,
                broker_id: segment.broker_id,
                event_timestamp_ms: segment.event_timestamp_ms,
                segment_leader_epochs: segment.leader_epochs.iter().copied().collect(),
                txn_idx_empty: self.index_sizes[4] == 0,
                ottla: self.additions.as_ref().map(|ours| json::Extensions {
                    chunk_crcs: STANDARD.encode(
                        ours.chunk_crcs
                            .iter()
                            .flat_map(|crc| crc.to_be_bytes())
                            .collect::<Vec<u8>>(),
                    ),
                    index_crcs: ours.index_crcs,
                    aborted_txns: STANDARD.encode(indexes::encode_txn_index(&ours.aborted)),
                    omits_txn_index: ours.omits_txn_index,
                }),
                ottla_crc: None,
            },
        };

        let mut bytes = serde_json::to_vec(&manifest).expect("numbers and texts are valid JSON");
        // Replace the closing braces with a last field that has the CRC of all bytes before it.
        if self.additions.is_some() {
            bytes.truncate(bytes.len() - "}}".len());
            let ending = crc_trailer(&bytes);
            bytes.extend_from_slice(ending.as_bytes());
        }

        bytes
    }

    /// Parses a manifest. The error describes the corruption.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Manifest, String> {
        let manifest: json::Manifest = serde_json::from_slice(bytes).map_err(|error| {
            format!(
                "it is not a manifest: {:.200}",
                error.to_string().replace(char::is_control, " ")
            )
        })?;
        let described = manifest.remote_log_segment_metadata;

        // Either field enables the CRC check, so one flipped bit in a name cannot disable it.
        if described.ottla.is_some() || described.ottla_crc.is_some() {
            let (covered, rest) =
                bytes.split_at(bytes.len().saturating_sub(crc_trailer(&[]).len()));
            require(rest == crc_trailer(covered).as_bytes(), "its CRC is wrong")?;
        }

        require(manifest.version == "1", "its version is unknown")?;
        let encryption = match manifest.encryption {
            Some(key) => Some(Encryption {
                wrapped_key: key.data_key,
                aad: decode_base64(&key.aad)?,
            }),
            None => None,
        };

        let chunks = chunks_from_json(
            manifest.chunk_index,
            manifest.compression,
            encryption.is_some(),
        )?;
        let index_sizes = index_sizes(manifest.segment_indexes)?;
        let additions = described
            .ottla
            .map(|ours| extensions_from_json(&ours, chunks.count()))
            .transpose()?;

        let json::SegmentId {
            topic_id_partition: owner,
            id,
        } = described.remote_log_segment_id;
        let segment = SegmentMetadata {
            topic: owner.topic_partition.topic,
            topic_id: owner
                .topic_id
                .parse()
                .map_err(|_| "its topic id is malformed")?,
            partition: owner.topic_partition.partition,
            id: id.parse().map_err(|_| "its segment id is malformed")?,
            start_offset: described.start_offset,
            end_offset: described.end_offset,
            max_timestamp_ms: described.max_timestamp_ms,
            broker_id: described.broker_id,
            event_timestamp_ms: described.event_timestamp_ms,
            leader_epochs: described.segment_leader_epochs.into_iter().collect(),
            size_bytes: chunks.file_size,
            custom_metadata: None,
            // The transaction index is the last in the order of `IndexType`.
            txn_index_empty: index_sizes[4] == 0,
        };

        require(
            (0..=segment.end_offset).contains(&segment.start_offset)
                && segment.end_offset < i64::MAX,
            "its offsets are impossible",
        )?;
        require(
            epochs_ascend(&segment.leader_epochs),
            "its leader epochs are out of order",
        )?;
        Ok(Manifest {
            segment,
            chunks,
            index_sizes,
            encryption,
            additions,
        })
    }
}

/// Returns the last field, which has the CRC of all bytes before it, and the closing braces.
fn crc_trailer(covered: &[u8]) -> String {
    format!(",\"ottlaCrc\":\"{:08x}\"}}}}", crc32c::crc32c(covered))
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    if holds {
        Ok(())
    } else {
        Err(otherwise.to_owned())
    }
}

fn decode_base64(text: &str) -> Result<Vec<u8>, String> {
    STANDARD
        .decode(text)
        .map_err(|_| "a field is not base64".to_owned())
}

fn chunks_to_json(index: &ChunkIndex) -> json::Chunks {
    let sizes = json::Chunks {
        original_chunk_size: index.chunk_size,
        original_file_size: index.file_size,
        ..json::Chunks::default()
    };

    match &index.stored {
        StoredChunkSizes::Fixed { overhead } => json::Chunks {
            r#type: "fixed".to_owned(),
            transformed_chunk_size: Some(index.chunk_size + overhead),
            final_transformed_chunk_size: Some(chunks::len(
                index.stored(index.count().saturating_sub(1)..index.count()),
            )),
            ..sizes
        },
        StoredChunkSizes::Compressed { ends } => json::Chunks {
            r#type: "variable".to_owned(),
            transformed_chunks: Some(STANDARD.encode(chunks::pack_sizes(ends))),
            ..sizes
        },
    }
}

fn chunks_from_json(
    json: json::Chunks,
    is_compressed: bool,
    is_encrypted: bool,
) -> Result<ChunkIndex, String> {
    const INVALID_CHUNK_SIZES: &str = "the sizes of its chunks are impossible";

    let chunk_size = json.original_chunk_size;
    let file_size = json.original_file_size;
    require(
        chunk_size > 0 && chunk_size.max(file_size) <= i32::MAX as u64,
        INVALID_CHUNK_SIZES,
    )?;

    let overhead = if is_encrypted {
        encryption::CHUNK_OVERHEAD_BYTES as u64
    } else {
        0
    };
    let mut index = ChunkIndex {
        chunk_size,
        file_size,
        stored: StoredChunkSizes::Fixed { overhead },
    };

    if is_compressed {
        require(
            json.r#type == "variable" && index.count() <= MAX_CHUNKS,
            INVALID_CHUNK_SIZES,
        )?;
        let packed = decode_base64(&json.transformed_chunks.ok_or(INVALID_CHUNK_SIZES)?)?;
        let max_size =
            zstd::zstd_safe::compress_bound(chunk_size.min(file_size) as usize) as u64 + overhead;
        index.stored = StoredChunkSizes::Compressed {
            ends: chunks::unpack_sizes(&packed, index.count() as usize, max_size)
                .ok_or(INVALID_CHUNK_SIZES)?,
        };
    } else {
        // Without compression, all stored sizes follow from the two original sizes.
        require(json == chunks_to_json(&index), INVALID_CHUNK_SIZES)?;
    }

    Ok(index)
}

/// Returns the size of each index. Fails unless they follow each other without gaps.
fn index_sizes(json: json::Indexes) -> Result<[u32; 5], String> {
    let mut sizes = [0; 5];
    let mut position = 0;
    let places = [
        json.offset,
        json.timestamp,
        json.producer_snapshot,
        json.leader_epoch,
    ]
    .into_iter()
    .chain(json.transaction);
    for (size, place) in sizes.iter_mut().zip(places) {
        require(
            place.position == position,
            "its indexes do not follow each other",
        )?;
        *size = place.size;
        position += u64::from(place.size);
    }
    Ok(sizes)
}

fn extensions_from_json(
    json: &json::Extensions,
    chunk_count: u64,
) -> Result<ManifestExtensions, String> {
    let crcs = decode_base64(&json.chunk_crcs)?;
    require(
        crcs.len() as u64 == 4 * chunk_count,
        "it does not have one CRC for each chunk",
    )?;
    Ok(ManifestExtensions {
        chunk_crcs: crcs
            .as_chunks::<4>()
            .0
            .iter()
            .copied()
            .map(u32::from_be_bytes)
            .collect(),
        index_crcs: json.index_crcs,
        aborted: indexes::parse_aborted_txns(&decode_base64(&json.aborted_txns)?)?,
        omits_txn_index: json.omits_txn_index,
    })
}
