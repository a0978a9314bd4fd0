//! Copies small byte strings into shared chunks, to avoid one allocation for each.
//!
//! A source keeps each record until it is acknowledged. With one allocation per key, value and
//! header, a busy task spends a fifth of its time on cache misses in the allocator.

use bytes::{Bytes, BytesMut};

const CHUNK_BYTES: usize = 16 << 10;
/// Longer strings get their own memory, so at most an eighth of a chunk stays empty.
const MAX_SHARED_BYTES: usize = CHUNK_BYTES / 8;

/// A copy keeps its whole chunk alive, so use this only for bytes dropped in roughly FIFO order.
#[derive(Default)]
pub struct Chunks {
    rest: BytesMut,
}

impl Chunks {
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > MAX_SHARED_BYTES {
            return Bytes::copy_from_slice(bytes);
        }
        if self.rest.capacity() < bytes.len() {
            self.rest = BytesMut::with_capacity(CHUNK_BYTES);
        }
        self.rest.extend_from_slice(bytes);
        self.rest.split().freeze()
    }

    /// Takes the contents of a reusable buffer. Large contents are moved out instead of copied.
    pub fn take(&mut self, buffer: &mut Vec<u8>) -> Bytes {
        if buffer.len() > MAX_SHARED_BYTES {
            return std::mem::take(buffer).into();
        }
        let copy = self.copy(buffer);
        buffer.clear();
        copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_copies_do_not_overwrite_earlier_ones() {
        let texts: Vec<Vec<u8>> = (0..2 * MAX_SHARED_BYTES)
            .step_by(13)
            .map(|length| vec![length as u8; length])
            .collect();
        let mut chunks = Chunks::default();
        let mut buffer = Vec::new();
        let mut copies = Vec::new();
        for text in &texts {
            buffer.extend_from_slice(text);
            copies.push((chunks.copy(text), chunks.take(&mut buffer)));
        }
        assert!(
            texts
                .iter()
                .zip(&copies)
                .all(|(text, (copied, taken))| copied == text && taken == text)
        );
    }
}
