//! Reads big-endian integers and length-prefixed strings from keytabs, ticket caches and DNS.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Large enough for a cache with a thousand of Active Directory's largest tickets.
pub(crate) const MAX_FILE_BYTES: usize = 64 << 20;

/// Reads a whole file, failing if it is larger than `max_bytes`.
pub(crate) fn read_file(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    // Reject FIFOs: opening one can block, and it cannot be reread.
    if ottla_sys::files::is_named_pipe(&path.metadata()?) {
        return Err(io::Error::other("it is a pipe, not a file"));
    }
    let mut bytes = Vec::new();
    if File::open(path)?
        .take(max_bytes as u64 + 1)
        .read_to_end(&mut bytes)?
        > max_bytes
    {
        return Err(io::Error::other(format!(
            "it is larger than {} MiB",
            max_bytes >> 20
        )));
    }
    Ok(bytes)
}

/// A reader over the remaining input. Every method returns `None` if the input is too short.
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    pub(crate) fn u16(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    pub(crate) fn read_u16_prefixed(&mut self) -> Option<&'a [u8]> {
        let len = self.u16()?;
        self.take(len.into())
    }

    pub(crate) fn read_u32_prefixed(&mut self) -> Option<&'a [u8]> {
        let len = self.u32()?;
        self.take(len as usize)
    }
}

pub(crate) fn with_u32_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}
