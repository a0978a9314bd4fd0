//! Primitives for Avro's binary encoding, shared by all record readers and writers.
//!
//! Differs from Java's lenient `BinaryDecoder`: booleans other than 0 and 1, numbers that overflow
//! their type, and invalid UTF-8 strings are errors.

use crate::fault::Fault;

/// A cursor over the bytes of a record.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    rest: &'a [u8],
    size: usize,
    /// The remaining value budget. Needed because nulls and empty records take zero bytes.
    values_left: usize,
}

impl<'a> Input<'a> {
    /// `max_values` limits the total of array items, map entries and [`spend`](Self::spend)
    /// charges.
    #[inline]
    pub fn new(bytes: &'a [u8], max_values: usize) -> Input<'a> {
        Input {
            rest: bytes,
            size: bytes.len(),
            values_left: max_values,
        }
    }

    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Checks that the whole record has been read.
    #[inline]
    pub fn finish(&self) -> Result<(), Fault> {
        if self.rest.is_empty() {
            return Ok(());
        }
        let size = self.size;
        let end = self.size - self.rest.len();
        Err(Fault::new(format!(
            "the value ends after {end} of {size} bytes; another schema may have written it"
        )))
    }

    #[inline]
    pub fn spend(&mut self, values: usize) -> Result<(), Fault> {
        let left = self.values_left.checked_sub(values);
        self.values_left =
            left.ok_or_else(|| Fault::new("there are too many values for a record of this size"))?;
        Ok(())
    }

    /// Rewinds to an earlier [`rest`](Self::rest), and charges the budget for the reread bytes.
    pub(super) fn rewind(&mut self, rest: &'a [u8]) -> Result<(), Fault> {
        let again = rest.len() - self.rest.len();
        self.rest = rest;
        self.spend(again / 16)
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            [other] => Err(Fault::new(format!("a boolean must be 0 or 1, not {other}"))),
        }
    }

    #[inline]
    pub fn int(&mut self) -> Result<i32, Fault> {
        let value = self.long()?;
        i32::try_from(value).map_err(|_| Fault::new(format!("{value} is too large for an int")))
    }

    #[inline]
    pub fn long(&mut self) -> Result<i64, Fault> {
        let mut zigzag = 0;
        for (position, &byte) in self.rest.iter().enumerate() {
            if position == 9 && byte > 1 {
                return Err(Fault::new("a number has more than 64 bits"));
            }
            zigzag |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                self.rest = &self.rest[position + 1..];
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(Fault::new("the record ends too early"))
    }

    #[inline]
    pub fn float(&mut self) -> Result<f32, Fault> {
        self.array().map(f32::from_le_bytes)
    }

    #[inline]
    pub fn double(&mut self) -> Result<f64, Fault> {
        self.array().map(f64::from_le_bytes)
    }

    #[inline]
    pub fn fixed(&mut self, size: usize) -> Result<&'a [u8], Fault> {
        let ended = || {
            Fault::new(format!(
                "the record ends too early: it has {} of the value's {size} bytes",
                self.rest.len()
            ))
        };
        let (taken, rest) = self.rest.split_at_checked(size).ok_or_else(ended)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        Ok(self
            .fixed(N)?
            .try_into()
            .expect("`fixed` returns as many bytes as it is asked for"))
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.long()?;
        self.fixed(
            usize::try_from(length)
                .map_err(|_| Fault::new(format!("the length {length} is negative")))?,
        )
    }

    #[inline]
    pub fn string(&mut self) -> Result<&'a str, Fault> {
        decode_utf8(self.bytes()?)
    }

    /// Reads a string as validated UTF-8 bytes. For ASCII this is faster than creating a `str`.
    #[inline]
    pub(super) fn string_bytes(&mut self) -> Result<&'a [u8], Fault> {
        let bytes = self.bytes()?;
        if bytes.is_ascii() {
            Ok(bytes)
        } else {
            decode_utf8(bytes).map(str::as_bytes)
        }
    }

    /// Reads a union branch index, which must be less than `count`.
    #[inline]
    pub fn branch(&mut self, count: usize) -> Result<usize, Fault> {
        self.index(count, "branch")
    }

    /// Reads an enum symbol index, which must be less than `count`.
    #[inline]
    pub fn symbol(&mut self, count: usize) -> Result<usize, Fault> {
        self.index(count, "symbol")
    }

    #[inline]
    fn index(&mut self, count: usize, what: &str) -> Result<usize, Fault> {
        let index = self.long()?;
        let position = usize::try_from(index)
            .ok()
            .filter(|&position| position < count);
        position.ok_or_else(|| {
            Fault::new(format!(
                "there is no {what} with the index {index}; the type has {count}"
            ))
        })
    }

    /// Reads the item count of the next array or map block. Returns 0 after the last block.
    #[inline]
    pub fn block(&mut self) -> Result<usize, Fault> {
        let signed = self.long()?;
        if signed < 0 {
            // Ignore the block's byte size, which is only needed to skip the block.
            self.long()?;
        }
        let count = usize::try_from(signed.unsigned_abs()).unwrap_or(usize::MAX);
        self.spend(count).map_err(|_| {
            Fault::new(format!(
                "{count} items are too many for a record of this size"
            ))
        })?;
        Ok(count)
    }
}

#[inline]
pub(super) fn decode_utf8(bytes: &[u8]) -> Result<&str, Fault> {
    str::from_utf8(bytes).map_err(|error| {
        Fault::new(format!(
            "the string is not UTF-8 at its byte {}",
            error.valid_up_to()
        ))
    })
}

/// Writes a zigzag varint, as used for ints, longs, lengths, block counts and indexes.
#[inline]
pub fn write_long(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

#[inline]
pub fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_long(out, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

/// Writes the end marker of a single-block array or map. An empty block needs no extra marker.
#[inline]
pub fn end_block(out: &mut Vec<u8>, count: usize) {
    out.extend((count > 0).then_some(0));
}

/// Removes the length prefix at `start`, which a top-level `bytes` value does not have.
pub fn strip_length_prefix(out: &mut Vec<u8>, start: usize) {
    if let Some(last) = out[start..].iter().position(|&byte| byte < 0x80) {
        out.drain(start..=start + last);
    }
}
