//! Reads the fields of a PostgreSQL protocol message.

use std::borrow::Cow;

use ottla_connect_api::{ConnectError, Result};

pub(super) struct Reader<'a>(&'a [u8]);

pub(super) fn malformed() -> ConnectError {
    ConnectError::failed("PostgreSQL has sent a malformed message")
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader(bytes)
    }

    pub(super) fn bytes(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(malformed)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.bytes(N)?.try_into().map_err(|_| malformed())
    }

    pub(super) fn u8(&mut self) -> Result<u8> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Result<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads a NUL-terminated string.
    pub(super) fn text(&mut self) -> Result<Cow<'a, str>> {
        let length = self
            .0
            .iter()
            .position(|byte| *byte == 0)
            .ok_or_else(malformed)?;
        Ok(String::from_utf8_lossy(&self.bytes(length + 1)?[..length]))
    }

    pub(super) fn length_prefixed(&mut self) -> Result<&'a [u8]> {
        let count = self.u32()?;
        self.bytes(count as usize)
    }

    pub(super) fn rest(self) -> &'a [u8] {
        self.0
    }

    pub(super) fn data_row(mut self) -> Result<Vec<Option<&'a [u8]>>> {
        let count = self.u16()?;
        let mut cells = Vec::with_capacity(count.into());
        for _ in 0..count {
            let length = self.u32()?;
            cells.push(if length == u32::MAX {
                None
            } else {
                Some(self.bytes(length as usize)?)
            });
        }
        Ok(cells)
    }

    pub(super) fn row_description(mut self) -> Result<Vec<Cow<'a, str>>> {
        (0..self.u16()?)
            .map(|_| self.text().and_then(|name| self.bytes(18).map(|_| name)))
            .collect()
    }
}
