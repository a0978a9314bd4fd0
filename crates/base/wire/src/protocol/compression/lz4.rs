//! An LZ4 frame of independent blocks, as Kafka's `Lz4BlockOutputStream` writes it: blocks of 64
//! KB, a checksum only for the frame descriptor, no content size.
//!
//! The decoder is as strict as Kafka's `Lz4BlockInputStream`, so it accepts nothing that would fail
//! in a Java consumer: no linked blocks, no legacy frames, no dictionaries. Like Kafka, it skips
//! the content checksum without comparing it, since the batch has a CRC.

use std::io;

use twox_hash::XxHash32;

use super::{Block, invalid_data, take, take_array};

const MAGIC: u32 = 0x184D_2204;
/// Version 1, independent blocks.
const FLAGS: u8 = 0x60;
/// Blocks of at most 64 KB.
const BLOCK_DESCRIPTOR: u8 = 0x40;
const BLOCK_SIZE: usize = 64 * 1024;
/// Set in a block's length if the block is stored uncompressed.
const UNCOMPRESSED: u32 = 0x8000_0000;

const FLAG_RESERVED: u8 = 0x03;
const FLAG_CONTENT_CHECKSUM: u8 = 0x04;
const FLAG_CONTENT_SIZE: u8 = 0x08;
const FLAG_BLOCK_CHECKSUM: u8 = 0x10;
const FLAG_INDEPENDENT: u8 = 0x20;

pub(super) fn compress_into(input: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&MAGIC.to_le_bytes());
    let descriptor = [FLAGS, BLOCK_DESCRIPTOR];
    out.extend_from_slice(&descriptor);
    out.push(header_checksum(&descriptor));

    for block in input.chunks(BLOCK_SIZE) {
        let length_at = out.len();
        let start = length_at + 4;
        out.resize(
            start + lz4_flex::block::get_maximum_output_size(block.len()),
            0,
        );

        let len = lz4_flex::block::compress_into(block, &mut out[start..])
            .map_err(|error| invalid_data(error.to_string()))?;
        let length_word = if len < block.len() {
            out.truncate(start + len);
            len as u32
        } else {
            out.truncate(start);
            out.extend_from_slice(block);
            block.len() as u32 | UNCOMPRESSED
        };
        out[length_at..start].copy_from_slice(&length_word.to_le_bytes());
    }

    // A block length of zero ends the frame.
    out.extend_from_slice(&[0; 4]);
    Ok(())
}

fn header_checksum(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

pub(super) struct Decoder<'a> {
    input: &'a [u8],
    max_block_size: usize,
    block_checksums: bool,
    has_content_checksum: bool,
    finished: bool,
    block: Block,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(input: &'a [u8]) -> io::Result<Self> {
        Self::open(input, true)
    }

    /// Accepts a frame whose descriptor has a wrong checksum.
    pub(super) fn without_checksum(input: &'a [u8]) -> io::Result<Self> {
        Self::open(input, false)
    }

    /// Parses the frame header. `verifies_header` says whether its checksum must match.
    fn open(mut input: &'a [u8], verifies_header: bool) -> io::Result<Self> {
        if u32::from_le_bytes(take_array(&mut input)?) != MAGIC {
            return Err(invalid_data("not an lz4 frame"));
        }

        let descriptor = input;
        let [flags, block_descriptor] = take_array(&mut input)?;
        if flags >> 6 != 1 || flags & FLAG_RESERVED != 0 {
            return Err(invalid_data("unsupported lz4 frame version or flags"));
        }

        if flags & FLAG_INDEPENDENT == 0 {
            return Err(invalid_data(
                "linked blocks of an lz4 frame are not supported",
            ));
        }

        // Bits 4 to 6 encode the block size, from 4 (64 KB) to 7 (4 MB). The others are reserved.
        if block_descriptor & 0x8f != 0 || block_descriptor >> 4 < 4 {
            return Err(invalid_data("invalid block size of an lz4 frame"));
        }

        if flags & FLAG_CONTENT_SIZE != 0 {
            take(&mut input, 8)?;
        }

        let checksummed = &descriptor[..descriptor.len() - input.len()];
        let [checksum] = take_array(&mut input)?;
        if verifies_header && checksum != header_checksum(checksummed) {
            return Err(invalid_data("lz4 frame descriptor checksum mismatch"));
        }

        Ok(Decoder {
            input,
            max_block_size: 1 << (2 * (block_descriptor >> 4) + 8),
            block_checksums: flags & FLAG_BLOCK_CHECKSUM != 0,
            has_content_checksum: flags & FLAG_CONTENT_CHECKSUM != 0,
            finished: false,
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
        if self.finished {
            return Ok(false);
        }

        let word = u32::from_le_bytes(take_array(&mut self.input)?);
        let len = (word & !UNCOMPRESSED) as usize;
        if len == 0 {
            self.finished = true;
            take(
                &mut self.input,
                if self.has_content_checksum { 4 } else { 0 },
            )?;
            return Ok(false);
        }

        if len > self.max_block_size {
            return Err(invalid_data("a block of an lz4 frame is too large"));
        }

        let stored = take(&mut self.input, len)?;
        if self.block_checksums
            && u32::from_le_bytes(take_array(&mut self.input)?) != XxHash32::oneshot(0, stored)
        {
            return Err(invalid_data("lz4 block checksum mismatch"));
        }

        if word & UNCOMPRESSED != 0 {
            out.extend_from_slice(stored);
            return Ok(true);
        }

        // Each length byte adds at most 255 bytes to a match, which bounds the output.
        let start = out.len();
        out.resize(
            start + self.max_block_size.min(len.saturating_mul(255) + 64),
            0,
        );

        let written = lz4_flex::block::decompress_into(stored, &mut out[start..])
            .map_err(|error| invalid_data(error.to_string()))?;
        out.truncate(start + written);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_checksum_that_is_announced_must_be_there() {
        let mut frame = Vec::new();
        compress_into(b"records", &mut frame).expect("compressed");
        frame[4] |= FLAG_CONTENT_CHECKSUM;
        frame[6] = header_checksum(&frame[4..6]);
        let inflate = |frame: &[u8]| {
            let mut decoder = Decoder::new(frame)?;
            let mut out = Vec::new();
            while decoder.append_block(&mut out)? {}
            io::Result::Ok(out)
        };
        assert!(inflate(&frame).is_err());
        frame.extend([0; 4]);
        assert_eq!(inflate(&frame).expect("inflated"), b"records");
    }
}
