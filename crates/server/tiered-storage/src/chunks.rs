//! The chunk index of a `.log` object. Sources: Aiven's `ChunkIndex`, `ChunkSizesBinaryCodec`.
//!
//! A *chunk* is compressed, encrypted and checksummed by itself. A *block* is what one request
//! fetches and the cache keeps: one chunk, or several if they are small.

use std::ops::Range;

/// Matches a consumer's per-partition fetch size. With Aiven's recommended 4 MiB, a consumer of
/// many partitions would evict each chunk before reading all of it.
pub(crate) const DEFAULT_CHUNK_SIZE: u64 = 1 << 20;
/// The largest chunk that an upload writes.
pub(crate) const MAX_CHUNK_SIZE: u64 = 64 << 20;
/// The maximum number of chunks in a manifest, which bounds its memory use.
pub(crate) const MAX_CHUNKS: u64 = 1 << 20;
const MIN_BLOCK_SIZE: u64 = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChunkIndex {
    /// The original size of each chunk but the last. It is positive.
    pub(crate) chunk_size: u64,
    pub(crate) file_size: u64,
    pub(crate) stored: StoredChunkSizes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredChunkSizes {
    /// Each stored chunk is `overhead` bytes larger than the original.
    Fixed { overhead: u64 },
    /// The chunks are compressed, and end at these positions of the object.
    Compressed { ends: Vec<u32> },
}

impl ChunkIndex {
    /// Returns an index for an uncompressed, unencrypted file, which can be read at any position.
    pub(crate) fn for_plain_file(file_size: u64) -> ChunkIndex {
        ChunkIndex {
            chunk_size: DEFAULT_CHUNK_SIZE,
            file_size,
            stored: StoredChunkSizes::Fixed { overhead: 0 },
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.file_size.div_ceil(self.chunk_size)
    }

    pub(crate) fn is_compressed(&self) -> bool {
        matches!(self.stored, StoredChunkSizes::Compressed { .. })
    }

    pub(crate) fn original_range(&self, chunks: Range<u64>) -> Range<u64> {
        (chunks.start * self.chunk_size).min(self.file_size)
            ..(chunks.end * self.chunk_size).min(self.file_size)
    }

    /// Returns the byte range of `chunks` in the stored object.
    pub(crate) fn stored(&self, chunks: Range<u64>) -> Range<u64> {
        let start = |chunk: u64| match &self.stored {
            StoredChunkSizes::Fixed { overhead } => {
                self.original_range(0..chunk).end + chunk * overhead
            }
            StoredChunkSizes::Compressed { ends } => chunk
                .checked_sub(1)
                .map_or(0, |before| u64::from(ends[before as usize])),
        };
        start(chunks.start)..start(chunks.end)
    }

    pub(crate) fn stored_size(&self) -> u64 {
        self.stored(0..self.count()).end
    }

    pub(crate) fn block_size(&self) -> u64 {
        MIN_BLOCK_SIZE.next_multiple_of(self.chunk_size)
    }

    /// Returns the blocks that hold these positions of the segment.
    pub(crate) fn blocks(&self, positions: Range<u64>) -> Range<u64> {
        let end = positions.end.min(self.file_size);
        if positions.start < end {
            positions.start / self.block_size()..end.div_ceil(self.block_size())
        } else {
            0..0
        }
    }

    pub(crate) fn chunks_in_block(&self, block: u64) -> Range<u64> {
        let each = self.block_size() / self.chunk_size;
        block * each..((block + 1) * each).min(self.count())
    }
}

pub(crate) fn len(range: Range<u64>) -> u64 {
    range.end - range.start
}

/// Compresses to a zstd frame that includes the content size, as Aiven's plug-in requires.
pub(crate) fn compress(bytes: &[u8]) -> Vec<u8> {
    compress_into(bytes, &mut Vec::new()).to_vec()
}

pub(crate) fn compress_into<'a>(bytes: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
    buffer.resize(zstd::zstd_safe::compress_bound(bytes.len()), 0);
    let size = zstd::bulk::compress_to_buffer(
        bytes,
        buffer.as_mut_slice(),
        zstd::DEFAULT_COMPRESSION_LEVEL,
    );
    &buffer[..size.expect("zstd compresses any bytes into a buffer of its own bound")]
}

/// Encodes chunk sizes as: count, minimum, delta width, deltas from the minimum, last size.
pub(crate) fn pack_sizes(ends: &[u32]) -> Vec<u8> {
    let sizes: Vec<u32> = ends
        .iter()
        .zip([0_u32].iter().chain(ends))
        .map(|(end, start)| end - start)
        .collect();
    let mut packed = (sizes.len() as u32).to_be_bytes().to_vec();
    if let Some((last, others)) = sizes.split_last() {
        if let (Some(base), Some(largest)) = (others.iter().min(), others.iter().max()) {
            let leading_zero_bytes = ((largest - base).leading_zeros() as usize / 8).min(3);
            packed.extend(base.to_be_bytes());
            packed.push(4 - leading_zero_bytes as u8);
            for size in others {
                packed.extend_from_slice(&(size - base).to_be_bytes()[leading_zero_bytes..]);
            }
        }
        packed.extend(last.to_be_bytes());
    }
    compress(&packed)
}

/// Decodes `count` chunk end positions. Returns `None` if malformed or a size exceeds `max_size`.
pub(crate) fn unpack_sizes(frame: &[u8], count: usize, max_size: u64) -> Option<Vec<u32>> {
    let big_endian = |bytes: &[u8]| {
        bytes
            .iter()
            .fold(0_u64, |number, byte| (number << 8) | u64::from(*byte))
    };
    // The layout is that of `pack_sizes`. The count, minimum and width take 9 bytes, and each chunk
    // at most 4.
    let packed = zstd::bulk::decompress(frame, 9 + 4 * count).ok()?;
    let rest = packed.strip_prefix((count as u32).to_be_bytes().as_slice())?;
    if count == 0 {
        return Some(Vec::new());
    }

    let (rest, last) = rest.split_last_chunk::<4>()?;
    let (base, width, deltas) = if count == 1 {
        (0, 1, rest)
    } else {
        (
            big_endian(rest.get(..4)?),
            usize::from(*rest.get(4)?),
            &rest[5..],
        )
    };
    if !(1..=4).contains(&width) || deltas.len() != (count - 1) * width {
        return None;
    }

    let mut end = 0_u64;
    let sizes = deltas
        .chunks(width)
        .map(|difference| base + big_endian(difference))
        .chain([big_endian(last)]);

    sizes
        .map(|size| {
            end += size;
            u32::try_from(end)
                .ok()
                .filter(|_| (1..=max_size).contains(&size))
        })
        .collect()
}
