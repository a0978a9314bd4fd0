//! Downloads and checks the parts of a segment: its manifest, an index, or a block of its batches.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_object_storage::Buffer;
use parking_lot::Mutex;

use super::RemoteStorage;
use crate::cache::{Download, EntryKind};
use crate::chunks::{self, ChunkIndex, MAX_CHUNK_SIZE};
use crate::encryption::DataKey;
use crate::error::RemoteError;
use crate::indexes;
use crate::layout::{LOG_SUFFIX, Layout, MANIFEST_SUFFIX};
use crate::manifest::{MAX_MANIFEST_SIZE, Manifest, ManifestExtensions};
use crate::segment::{IndexType, SegmentMetadata};

/// Nearly all manifests are smaller than this.
const USUAL_MANIFEST_SIZE: u64 = 256 << 10;

/// The state needed to locate and decode a remote segment's blocks and indexes.
pub(super) struct OpenSegment {
    /// The manifest. For `LocalTieredStorage`, a synthetic manifest with only the segment size.
    pub(super) manifest: Manifest,
    pub(super) log_key: String,
    key: Option<DataKey>,
    /// The end offset and sequential byte count of recent reads. A read that starts at one of these
    /// offsets triggers read-ahead.
    pub(super) read_ends: Mutex<VecDeque<(i64, u64)>>,
}

impl OpenSegment {
    pub(super) fn block_memory_bytes(&self, block: u64) -> u64 {
        let index = &self.manifest.chunks;
        let stored = chunks::len(index.stored(index.chunks_in_block(block)));
        if self.is_plain() {
            stored
        } else {
            stored + chunks::len(index.original_range(index.chunks_in_block(block)))
        }
    }

    fn is_plain(&self) -> bool {
        self.key.is_none() && !self.manifest.chunks.is_compressed()
    }

    /// Compares `stored` with the CRC that `crc` selects from the manifest. A manifest from Aiven's
    /// plug-in has no CRCs, so it always passes.
    fn check(
        &self,
        stored: &[u8],
        crc: impl FnOnce(&ManifestExtensions) -> u32,
    ) -> Result<(), &'static str> {
        let differs = self
            .manifest
            .additions
            .as_ref()
            .is_some_and(|extensions| crc(extensions) != crc32c::crc32c(stored));
        if differs {
            Err("the bytes do not match the CRC in the manifest")
        } else {
            Ok(())
        }
    }

    /// Checks the CRC of an index, and decrypts it.
    fn verify_and_decrypt(
        &self,
        stored: Bytes,
        crc: impl FnOnce(&ManifestExtensions) -> u32,
    ) -> Result<Bytes, &'static str> {
        self.check(&stored, crc)?;
        match &self.key {
            Some(key) if !stored.is_empty() => key.decrypt(&stored).map(Bytes::from),
            _ => Ok(stored),
        }
    }

    /// Allocates the buffers for a decrypted chunk and for the decoded block.
    fn buffers(&self, block: u64, stored_len: usize) -> [Buffer; 2] {
        let index = &self.manifest.chunks;
        let size = if self.is_plain() {
            0
        } else {
            chunks::len(index.original_range(index.chunks_in_block(block))) as usize
        };
        [if self.key.is_some() { stored_len } else { 0 }, size].map(Buffer::with_capacity)
    }

    /// Verifies, decrypts and decompresses each chunk of a block, and returns the original bytes.
    fn decode_block(
        &self,
        block: u64,
        stored: Bytes,
        [mut decrypted, mut decoded]: [Buffer; 2],
    ) -> Result<Bytes, String> {
        let index = &self.manifest.chunks;
        if stored.len() as u64 != chunks::len(index.stored(index.chunks_in_block(block))) {
            return Err("it is cut short".to_owned());
        }

        let mut rest = stored.clone();
        for chunk in index.chunks_in_block(block) {
            let size = chunks::len(index.original_range(chunk..chunk + 1)) as usize;
            let bytes = rest.split_to(chunks::len(index.stored(chunk..chunk + 1)) as usize);
            let in_chunk = |reason: &str| format!("in chunk {chunk}, {reason}");
            self.check(&bytes, |extensions| extensions.chunk_crcs[chunk as usize])
                .map_err(in_chunk)?;

            let bytes = match &self.key {
                Some(key) => key.decrypt_into(&bytes, &mut decrypted).map_err(in_chunk)?,
                None => &bytes[..],
            };
            if index.is_compressed() {
                let start = decoded.len();
                decoded.resize(start + size, 0);
                if zstd::bulk::decompress_to_buffer(bytes, &mut decoded[start..]).ok() != Some(size)
                {
                    return Err(format!("chunk {chunk} does not decompress to {size} bytes"));
                }
            } else if self.key.is_some() {
                decoded.extend_from_slice(bytes);
            }
        }

        Ok(if self.is_plain() {
            stored
        } else {
            decoded.freeze()
        })
    }
}

impl RemoteStorage {
    pub(super) async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, RemoteError> {
        self.0
            .bucket
            .get(key, max_bytes)
            .await
            .map_err(|error| self.failed(key, &error))
    }

    pub(super) async fn size_of(&self, key: &str) -> Result<u64, RemoteError> {
        Ok(self
            .0
            .bucket
            .head(key)
            .await
            .map_err(|error| self.failed(key, &error))?
            .size)
    }

    /// Rejects an oversized download, so that a corrupt manifest cannot exhaust memory.
    pub(super) fn check_part_size(&self, key: &str, size: u64) -> Result<(), RemoteError> {
        if size <= self.0.config.budget.max(MAX_CHUNK_SIZE) {
            return Ok(());
        }
        let name = self.name(key);
        Err(RemoteError::Config(format!(
            "{name} has a part of {size} bytes; if that is right, raise \
             rsm.config.fetch.chunk.cache.size"
        )))
    }

    /// Downloads and parses a segment's manifest, and checks that it describes that segment.
    pub(super) async fn download_manifest(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Manifest, RemoteError> {
        let key = self.key(segment, MANIFEST_SUFFIX)?;
        // An object above the size limit is reported as damaged. Large manifests are read one at a
        // time, which limits their memory.
        let (_turn, bytes) = match self.get(&key, USUAL_MANIFEST_SIZE).await {
            Err(RemoteError::Damaged { .. }) => (
                Some(self.0.large_manifest.lock().await),
                self.get(&key, MAX_MANIFEST_SIZE).await?,
            ),
            result => (None, result?),
        };

        let manifest = self
            .decode(move || Manifest::parse(&bytes))
            .await?
            .map_err(|reason| self.damaged(&key, reason))?;

        let identity = |segment: &SegmentMetadata| {
            (
                segment.topic_id,
                segment.partition,
                segment.id,
                segment.start_offset,
            )
        };
        if identity(&manifest.segment) != identity(segment) {
            return Err(self.damaged(&key, "it describes another segment"));
        }

        Ok(manifest)
    }

    /// Like [`RemoteStorage::download_manifest`], and checks it against the segment's metadata.
    pub(super) async fn manifest_of(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Manifest, RemoteError> {
        if self.0.layout == Layout::LocalTieredStorage {
            let chunks = ChunkIndex::for_plain_file(segment.size_bytes);
            return Ok(Manifest {
                segment: segment.clone(),
                chunks,
                index_sizes: [0; 5],
                encryption: None,
                additions: None,
            });
        }

        let manifest = self.download_manifest(segment).await?;
        if (manifest.segment.end_offset, manifest.segment.size_bytes)
            != (segment.end_offset, segment.size_bytes)
        {
            return Err(self.damaged(
                &self.key(segment, MANIFEST_SUFFIX)?,
                "its end offset or size differs from the segment's metadata",
            ));
        }

        Ok(manifest)
    }

    /// Returns a segment's manifest and data key, through the cache.
    pub(super) async fn open(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<Arc<OpenSegment>, RemoteError> {
        let storage = self.clone();
        let owned = segment.clone();
        let download: Download<OpenSegment> = Box::pin(async move {
            let opened = storage.open_uncached(&owned).await?;
            let weight = opened.manifest.weight();
            Ok((opened, weight))
        });
        self.0
            .cache
            .get(
                (segment.id, EntryKind::Manifest, 0),
                USUAL_MANIFEST_SIZE,
                download,
            )
            .await
    }

    /// Downloads a segment's manifest, and decrypts its data key if it has one.
    pub(super) async fn open_uncached(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<OpenSegment, RemoteError> {
        let mut manifest = self.manifest_of(segment).await?;
        let log_key = self.key(segment, LOG_SUFFIX)?;
        let mut key = None;
        if let Some(encryption) = manifest.encryption.clone() {
            let keys = self.0.config.keys.clone();
            let name = self.name(&log_key);
            key = Some(
                self.decode(move || {
                    DataKey::from_wrapped(
                        keys.as_ref(),
                        &name,
                        &encryption.wrapped_key,
                        encryption.aad,
                    )
                })
                .await??,
            );
        } else if manifest.additions.is_none() && !manifest.chunks.is_compressed() {
            // Without chunk CRCs, compression or encryption, the file can be read at any position.
            manifest.chunks = ChunkIndex::for_plain_file(manifest.chunks.file_size);
        }

        self.check_part_size(
            &log_key,
            manifest.chunks.chunk_size.min(manifest.chunks.file_size),
        )?;
        Ok(OpenSegment {
            manifest,
            log_key,
            key,
            read_ends: Mutex::default(),
        })
    }

    pub(super) fn download_block(&self, opened: &Arc<OpenSegment>, block: u64) -> Download<Bytes> {
        let storage = self.clone();
        let opened = Arc::clone(opened);
        Box::pin(async move {
            let key = opened.log_key.clone();
            let range = opened
                .manifest
                .chunks
                .stored(opened.manifest.chunks.chunks_in_block(block));
            let stored = storage
                .0
                .bucket
                .get_range(&key, range)
                .await
                .map_err(|error| storage.failed(&key, &error))?;
            let buffers = opened.buffers(block, stored.len());
            let bytes = storage
                .decode(move || opened.decode_block(block, stored, buffers))
                .await?
                .map_err(|reason| storage.damaged(&key, reason))?;
            let weight = bytes.len() as u64;
            Ok((bytes, weight))
        })
    }

    pub(super) fn index_key(
        &self,
        segment: &SegmentMetadata,
        index: IndexType,
    ) -> Result<String, RemoteError> {
        self.key(segment, self.0.layout.suffix_of(index))
    }

    pub(super) async fn download_index(
        &self,
        segment: &SegmentMetadata,
        opened: &Arc<OpenSegment>,
        index: IndexType,
    ) -> Result<Bytes, RemoteError> {
        let key = self.index_key(segment, index)?;
        let stored = self.stored_index(&key, opened, index).await?;

        // Producer snapshots have a CRC, and offset lookups are verified against the batches. Other
        // indexes written by Apache Kafka can be verified only by downloading them twice.
        let is_checked = matches!(index, IndexType::Offset | IndexType::ProducerSnapshot)
            || opened.manifest.additions.is_some();
        if !is_checked
            && opened.key.is_none()
            && stored != self.stored_index(&key, opened, index).await?
        {
            return Err(self.damaged(&key, "the store has returned two different contents"));
        }

        let opened = Arc::clone(opened);
        let check = move || -> Result<Bytes, String> {
            indexes::validate_index(
                index,
                opened.verify_and_decrypt(stored, |extensions| {
                    extensions.index_crcs[index as usize]
                })?,
            )
        };
        self.decode(check)
            .await?
            .map_err(|reason| self.damaged(&key, reason))
    }

    /// Downloads an index as it is stored, without verifying or decrypting it.
    async fn stored_index(
        &self,
        key: &str,
        opened: &OpenSegment,
        index: IndexType,
    ) -> Result<Bytes, RemoteError> {
        let range = opened.manifest.index_range(index as usize);
        match self.0.layout {
            Layout::LocalTieredStorage => {
                self.get(key, self.0.config.budget.max(MAX_CHUNK_SIZE))
                    .await
            }
            Layout::Aiven if range.is_empty() => Ok(Bytes::new()),
            Layout::Aiven => {
                self.check_part_size(key, chunks::len(range.clone()))?;
                self.0
                    .bucket
                    .get_range(key, range)
                    .await
                    .map_err(|error| self.failed(key, &error))
            }
        }
    }
}
