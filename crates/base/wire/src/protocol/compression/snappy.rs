//! The framing of xerial's `SnappyOutputStream`: a 16-byte header, then blocks that consist of a
//! big-endian length and a raw snappy block.
//!
//! Like `SnappyInputStream`, the decoder treats bytes without that header as one raw block, and
//! accepts further headers between blocks (concatenated streams).

use super::{Block, invalid_data, take, take_array};
use std::io;

const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
const VERSION: i32 = 1;
/// The uncompressed size of every block but the last.
const BLOCK_SIZE: usize = 32 * 1024;
/// The largest expansion of a block: a copy instruction of three bytes yields at most 64.
const MAX_EXPANSION: usize = 22;

pub(super) fn compress_into(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&MAGIC);
    // The version, and then the oldest compatible version.
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&VERSION.to_be_bytes());
    let mut encoder = snap::raw::Encoder::new();
    for block in input.chunks(BLOCK_SIZE) {
        let length_at = out.len();
        let start = length_at + 4;
        out.resize(start + snap::raw::max_compress_len(block.len()), 0);
        let len = encoder
            .compress(block, &mut out[start..])
            .map_err(|error| invalid_data(error.to_string()))?;
        out.truncate(start + len);
        out[length_at..start].copy_from_slice(&(len as u32).to_be_bytes());
    }
    Ok(())
}

pub(super) struct Decoder<'a> {
    input: &'a [u8],
    /// The whole input is one block without a frame.
    raw: bool,
    block: Block,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(mut input: &'a [u8]) -> io::Result<Self> {
        let raw = !input.starts_with(&MAGIC);
        if !raw {
            skip_header(&mut input)?;
        }
        Ok(Decoder {
            input,
            raw,
            block: Block::default(),
        })
    }

    pub(super) fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let mut block = std::mem::take(&mut self.block);
        while block.is_empty() && block.fill(|bytes| self.append_block(bytes))? {}
        self.block = block;
        Ok(self.block.read(buf))
    }

    /// Decompresses the next block and appends it. Returns false at the end.
    pub(super) fn append_block(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        while self.input.starts_with(&MAGIC) && !self.raw {
            skip_header(&mut self.input)?;
        }

        if self.input.is_empty() {
            return Ok(false);
        }

        let compressed = if self.raw {
            std::mem::take(&mut self.input)
        } else {
            let len = u32::from_be_bytes(take_array(&mut self.input)?);
            take(&mut self.input, len as usize)?
        };
        let broken = |error: snap::Error| invalid_data(error.to_string());
        let len = snap::raw::decompress_len(compressed).map_err(broken)?;

        if len > compressed.len().saturating_mul(MAX_EXPANSION) {
            return Err(invalid_data(
                "a snappy block declares an impossible uncompressed size",
            ));
        }

        let start = out.len();
        out.resize(start + len, 0);
        let written = snap::raw::Decoder::new()
            .decompress(compressed, &mut out[start..])
            .map_err(broken)?;
        out.truncate(start + written);
        Ok(true)
    }
}

/// Skips the magic, the version, and the oldest version that can read the stream.
fn skip_header(input: &mut &[u8]) -> io::Result<()> {
    take(input, MAGIC.len() + 4)?;
    // Java accepts a compatible version equal to its own or later. Only version 1 exists.
    match i32::from_be_bytes(take_array(input)?) {
        ..VERSION => Err(invalid_data("incompatible version of the snappy frame")),
        _ => Ok(()),
    }
}
