//! Uploads a segment, one block at a time.
//!
//! Invariant: the `.log` object appears only after all its batches have passed their checks, and
//! the manifest only after the store has confirmed the other objects.

use std::time::Duration;

use bytes::Bytes;
use ottla_log::storage::fs;
use ottla_object_storage::Buffer;
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchHeader};
use ottla_wire::protocol::compression::Compression;
use tokio::time::Instant;

use super::{RemoteStorage, run_blocking};
use crate::batches::{InvalidBatch, SegmentVerifier};
use crate::chunks::{self, ChunkIndex, MAX_CHUNKS, StoredChunkSizes};
use crate::config::Config;
use crate::encryption::{self, DataKey};
use crate::error::RemoteError;
use crate::indexes;
use crate::layout::{self, INDEXES_SUFFIX, LOG_SUFFIX, Layout, MANIFEST_SUFFIX};
use crate::manifest::{Encryption, MAX_MANIFEST_SIZE, Manifest, ManifestExtensions};
use crate::segment::{IndexType, SegmentData, SegmentMetadata};

/// With more aborted transactions than this, a manifest does not repeat the transaction index.
const MAX_TXNS_IN_MANIFEST: usize = 1024;

impl RemoteStorage {
    /// Uploads a segment and returns its custom metadata. After an error, objects may be left,
    /// which [`RemoteStorage::delete`] removes.
    pub async fn upload(
        &self,
        segment: &SegmentMetadata,
        data: SegmentData,
    ) -> Result<Option<Bytes>, RemoteError> {
        let storage = self.clone();
        let owned = segment.clone();
        let encoder = run_blocking(move || Encoder::new(&storage.0.config, owned, data)).await??;
        let encoder = self
            .upload_log(&self.key(segment, LOG_SUFFIX)?, encoder)
            .await?;
        let (manifest, files) = run_blocking(move || encoder.finish()).await??;

        for index in IndexType::ALL {
            self.check_part_size(
                &self.index_key(segment, index)?,
                files[index as usize].len() as u64,
            )?;
        }

        if self.0.layout == Layout::LocalTieredStorage {
            use IndexType::{LeaderEpoch, Offset, ProducerSnapshot, Timestamp, Transaction};

            for index in [
                Offset,
                Timestamp,
                Transaction,
                LeaderEpoch,
                ProducerSnapshot,
            ] {
                if index != Transaction || !files[index as usize].is_empty() {
                    self.put(
                        &self.index_key(segment, index)?,
                        files[index as usize].clone(),
                    )
                    .await?;
                }
            }

            return Ok(None);
        }

        let other_bytes = manifest.chunks.stored_size() + manifest.indexes_size();
        let (joined, text) = run_blocking(move || {
            (
                Bytes::from(files.concat()),
                Bytes::from(manifest.to_bytes()),
            )
        })
        .await?;

        self.put(&self.key(segment, INDEXES_SUFFIX)?, joined)
            .await?;

        let key = self.key(segment, MANIFEST_SUFFIX)?;
        let size = text.len() as u64;
        if size > MAX_MANIFEST_SIZE {
            return Err(RemoteError::Config(format!(
                "{} would have {size} bytes; raise rsm.config.chunk.size",
                self.name(&key)
            )));
        }

        self.0
            .bucket
            .put(&key, text)
            .await
            .map_err(|error| self.failed(&key, &error))?;

        // Read the manifest back, which also verifies read access before any local deletion.
        self.manifest_of(segment).await?;
        Ok(layout::encode_custom_metadata(
            self.0.config.custom_fields,
            other_bytes + size,
            &self.0.config.prefix,
            &self.0.layout.path(segment),
        ))
    }

    /// Encodes and uploads the `.log` object block by block, checks its size, and returns the
    /// encoder.
    async fn upload_log(
        &self,
        key: &str,
        mut encoder: Box<Encoder>,
    ) -> Result<Box<Encoder>, RemoteError> {
        let mut upload = self.0.bucket.upload(key);
        for block in encoder.chunks.blocks(0..u64::MAX) {
            let buffers = encoder.buffers(block);
            let bytes;
            (encoder, bytes) = match run_blocking(move || {
                encoder.block(block, buffers).map(|bytes| (encoder, bytes))
            })
            .await?
            {
                Ok(encoded) => encoded,
                Err(error) => {
                    upload.abort().await;
                    return Err(error);
                }
            };

            self.throttle_upload(bytes.len()).await;
            upload
                .write(bytes)
                .await
                .map_err(|error| self.failed(key, &error))?;
        }

        upload
            .finish()
            .await
            .map_err(|error| self.failed(key, &error))?;
        self.check_object_size(key, encoder.chunks.stored_size())
            .await?;
        Ok(encoder)
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), RemoteError> {
        let size = bytes.len();
        self.throttle_upload(size).await;
        self.0
            .bucket
            .put(key, bytes)
            .await
            .map_err(|error| self.failed(key, &error))?;
        self.check_object_size(key, size as u64).await
    }

    /// Waits until `upload.rate.limit.bytes.per.second` allows a write.
    async fn throttle_upload(&self, size: usize) {
        let Some(rate) = self.0.config.upload_bytes_per_second else {
            return;
        };
        let mut next_write = self.0.next_write.lock().await;
        let turn = next_write.map_or_else(Instant::now, |next| next.max(Instant::now()));
        *next_write = Some(turn + Duration::from_secs_f64(size as f64 / rate as f64));
        drop(next_write);
        tokio::time::sleep_until(turn).await;
    }
}

/// Reads, checks, compresses and encrypts a local segment. All its methods block.
struct Encoder {
    segment: SegmentMetadata,
    data: SegmentData,
    scan: SegmentVerifier,
    chunks: ChunkIndex,
    chunk_crcs: Vec<u32>,
    key: Option<(DataKey, Encryption)>,
}

impl Encoder {
    fn new(
        config: &Config,
        segment: SegmentMetadata,
        mut data: SegmentData,
    ) -> Result<Box<Encoder>, RemoteError> {
        // Only the offset and time indexes can be rebuilt from the batches if they are invalid.
        data.offset_index = indexes::validate_index(IndexType::Offset, data.offset_index.clone())
            .unwrap_or_default();
        data.time_index = indexes::validate_index(IndexType::Timestamp, data.time_index.clone())
            .unwrap_or_default();

        let damaged = |reason: String| {
            local_corruption_error(
                &data,
                InvalidBatch {
                    position: 0,
                    reason,
                },
            )
        };

        indexes::validate_index(IndexType::ProducerSnapshot, data.producer_snapshot.clone())
            .map_err(damaged)?;
        indexes::parse_leader_epochs(&data.leader_epochs).map_err(damaged)?;

        let txn_index = indexes::parse_aborted_txns(data.txn_index.as_deref().unwrap_or_default())
            .map_err(damaged)?;
        let file_size = data.log.len as u64;
        if file_size != segment.size_bytes || (segment.txn_index_empty && !txn_index.is_empty()) {
            return Err(damaged(
                "the segment's size or transaction index differs from its metadata".to_owned(),
            ));
        }

        // Keep the transactions that are aborted after the segment. Its own index has the others.
        data.aborted.retain(|txn| {
            txn.first_offset <= segment.end_offset && txn.last_offset > segment.end_offset
        });
        data.aborted.extend_from_slice(&txn_index);
        data.aborted.sort_by_key(|txn| txn.last_offset);

        let mut key = None;
        if let Some(keys) = config.keys.as_ref().filter(|_| config.encrypts) {
            let aad = encryption::random_bytes::<32>()?.to_vec();
            let (data_key, wrapped_key) = keys.new_data_key(aad.clone())?;
            key = Some((data_key, Encryption { wrapped_key, aad }));
        }

        // Never compress an empty file: Aiven's plug-in cannot read an empty chunk list.
        let stored = if config.compresses
            && file_size > 0
            && !(config.skips_compressed && is_first_batch_compressed(&data)?)
        {
            StoredChunkSizes::Compressed { ends: Vec::new() }
        } else {
            StoredChunkSizes::Fixed {
                overhead: if key.is_some() {
                    encryption::CHUNK_OVERHEAD_BYTES as u64
                } else {
                    0
                },
            }
        };

        let chunks = ChunkIndex {
            chunk_size: config.chunk_size.max(file_size.div_ceil(MAX_CHUNKS)),
            file_size,
            stored,
        };
        let scan = SegmentVerifier::new(
            &segment,
            data.offset_index.clone(),
            data.time_index.clone(),
            txn_index,
        );

        Ok(Box::new(Encoder {
            segment,
            data,
            scan,
            chunks,
            chunk_crcs: Vec::new(),
            key,
        }))
    }

    /// Allocates the buffers for a block's records, a compressed chunk and its stored form.
    fn buffers(&self, block: u64) -> [Buffer; 3] {
        let size = chunks::len(
            self.chunks
                .original_range(self.chunks.chunks_in_block(block)),
        ) as usize;
        let bound = zstd::zstd_safe::compress_bound(size) + encryption::CHUNK_OVERHEAD_BYTES;
        let room = |is_needed: bool| Buffer::with_capacity(if is_needed { bound } else { 0 });
        [
            Buffer::with_capacity(size),
            room(self.chunks.is_compressed()),
            room(self.chunks.is_compressed() || self.key.is_some()),
        ]
    }

    /// Reads and encodes the next block for upload.
    fn block(
        &mut self,
        block: u64,
        [plain, mut compressed, mut stored]: [Buffer; 3],
    ) -> Result<Bytes, RemoteError> {
        let positions = self
            .chunks
            .original_range(self.chunks.chunks_in_block(block));
        let plain = read(
            &self.data,
            positions.start,
            chunks::len(positions.clone()) as usize,
            plain,
        )?;
        self.scan
            .feed(&plain)
            .map_err(|flaw| local_corruption_error(&self.data, flaw))?;

        if positions.end == self.chunks.file_size {
            self.scan
                .finish()
                .map_err(|flaw| local_corruption_error(&self.data, flaw))?;
        }

        let pieces = plain.chunks(self.chunks.chunk_size as usize);
        if self.key.is_none() && !self.chunks.is_compressed() {
            self.chunk_crcs.extend(pieces.map(crc32c::crc32c));
            return Ok(plain.freeze());
        }

        for chunk in pieces {
            let chunk = if self.chunks.is_compressed() {
                chunks::compress_into(chunk, &mut compressed)
            } else {
                chunk
            };
            let start = stored.len();

            match &self.key {
                Some((key, _)) => key.encrypt(chunk, &mut stored)?,
                None => stored.extend_from_slice(chunk),
            }

            self.chunk_crcs.push(crc32c::crc32c(&stored[start..]));
            if let StoredChunkSizes::Compressed { ends } = &mut self.chunks.stored {
                ends.push(ends.last().copied().unwrap_or(0) + (stored.len() - start) as u32);
            }
        }

        Ok(stored.freeze())
    }

    /// Returns the manifest, and the index files as they are stored, in the order of `IndexType`.
    fn finish(self) -> Result<(Manifest, [Bytes; 5]), RemoteError> {
        let Encoder {
            segment,
            data,
            scan,
            chunks,
            chunk_crcs,
            key,
        } = self;

        let [offsets, times] = [
            (data.offset_index, scan.offset_index),
            (data.time_index, scan.time_index),
        ]
        .map(|(given, check)| {
            if check.fits() && !given.is_empty() {
                given
            } else {
                Bytes::from(check.rebuilt)
            }
        });

        let mut files = [
            offsets,
            times,
            data.producer_snapshot,
            data.leader_epochs,
            data.txn_index.unwrap_or_default(),
        ];

        if let Some((key, _)) = &key {
            for file in files.iter_mut().filter(|file| !file.is_empty()) {
                let mut encrypted = Vec::new();
                key.encrypt(file, &mut encrypted)?;
                *file = Bytes::from(encrypted);
            }
        }

        let mut aborted = data.aborted;
        let omits_txn_index = aborted.len() > MAX_TXNS_IN_MANIFEST;
        aborted.retain(|txn| !omits_txn_index || txn.last_offset > segment.end_offset);

        let additions = ManifestExtensions {
            chunk_crcs,
            index_crcs: files.each_ref().map(|file| crc32c::crc32c(file)),
            aborted,
            omits_txn_index,
        };
        let index_sizes = files.each_ref().map(|file| file.len() as u32);
        let encryption = key.map(|(_, encryption)| encryption);
        Ok((
            Manifest {
                segment,
                chunks,
                index_sizes,
                encryption,
                additions: Some(additions),
            },
            files,
        ))
    }
}

/// Reads exactly `len` bytes at `position` of the local segment into `bytes`.
fn read(
    data: &SegmentData,
    position: u64,
    len: usize,
    mut bytes: Buffer,
) -> Result<Buffer, RemoteError> {
    bytes.resize(len, 0);
    match fs::read_at(
        &data.log.file,
        &data.log_path,
        &mut bytes,
        data.log.position + position,
    ) {
        Ok(read) if read == len => Ok(bytes),
        Ok(read) => Err(local_corruption_error(
            data,
            InvalidBatch {
                position: position + read as u64,
                reason: "the file ends too early".to_owned(),
            },
        )),
        Err(error) => Err(RemoteError::LocalRead(error.to_string())),
    }
}

fn is_first_batch_compressed(data: &SegmentData) -> Result<bool, RemoteError> {
    let head = read(data, 0, data.log.len.min(BATCH_OVERHEAD), Buffer::default())?;
    Ok(BatchHeader::parse(&head).is_ok_and(|header| header.compression() != Ok(Compression::None)))
}

fn local_corruption_error(data: &SegmentData, flaw: InvalidBatch) -> RemoteError {
    RemoteError::LocalDamage {
        path: data.log_path.clone(),
        position: flaw.position,
        reason: flaw.reason,
    }
}
