//! A bounds-checked reader for the binlog's numbers and strings.

use std::io::Read;

/// A decoded value, or an error phrased to follow "the event".
pub(in crate::capture) type Decoded<T> = Result<T, &'static str>;

pub(super) const CORRUPT_EVENT: &str = "is damaged";
/// The maximum packet size, which bounds the size of an event.
const MAX_INFLATED_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub(super) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(super) fn take(&mut self, length: usize) -> Decoded<&'a [u8]> {
        self.0.split_off(..length).ok_or(CORRUPT_EVENT)
    }

    pub(super) fn byte(&mut self) -> Decoded<u8> {
        self.0.split_off_first().copied().ok_or(CORRUPT_EVENT)
    }

    pub(super) fn uint_le(&mut self, length: usize) -> Decoded<u64> {
        Ok(self
            .take(length)?
            .iter()
            .rev()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub(super) fn uint_be(&mut self, length: usize) -> Decoded<u64> {
        Ok(self
            .take(length)?
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Reads a signed little-endian integer of 1 to 8 bytes.
    pub(super) fn signed(&mut self, length: usize) -> Decoded<i64> {
        let unused = 64 - 8 * length;
        Ok((self.uint_le(length)? << unused) as i64 >> unused)
    }

    /// Reads a length-encoded integer.
    pub(super) fn packed(&mut self) -> Decoded<usize> {
        Ok(match self.byte()? {
            252 => self.uint_le(2)?,
            253 => self.uint_le(3)?,
            254 => self.uint_le(8)?,
            small => small.into(),
        } as usize)
    }

    pub(super) fn packed_bytes(&mut self) -> Decoded<&'a [u8]> {
        let length = self.packed()?;
        self.take(length)
    }

    pub(super) fn length_prefixed(&mut self, width: usize) -> Decoded<&'a [u8]> {
        let length = self.uint_le(width)?;
        self.take(length as usize)
    }

    /// Decompresses the remaining bytes of a MariaDB compressed event or column value.
    pub(super) fn inflate(mut self) -> Decoded<Vec<u8>> {
        const RAW_DEFLATE_FLAG: u8 = 8;
        // The header's low three bits are the size of the uncompressed length.
        let header = self.byte()?;
        let mut bytes = Vec::new();
        let length = self
            .uint_be(usize::from(header & 7))?
            .min(MAX_INFLATED_BYTES);
        let read = match header & RAW_DEFLATE_FLAG {
            0 => flate2::bufread::ZlibDecoder::new(self.0)
                .take(length)
                .read_to_end(&mut bytes),
            _ => flate2::bufread::DeflateDecoder::new(self.0)
                .take(length)
                .read_to_end(&mut bytes),
        };
        if read.is_ok_and(|read| read as u64 == length) {
            Ok(bytes)
        } else {
            Err("cannot be decompressed")
        }
    }
}

pub(super) fn has_bit(bitmap: &[u8], place: usize) -> bool {
    bitmap
        .get(place / 8)
        .is_some_and(|byte| byte >> (place % 8) & 1 == 1)
}
