//! The checksummed frame format of the archive files and journals of `ottla copy`.
//!
//! ```text
//!   kind u8 | length u32 | CRC of the content u32 | CRC of the header u32 | content
//! ```
//! Numbers are big-endian, and CRCs are CRC-32C. The header's CRC covers the frame's position in
//! the file and the nine bytes before it, so a frame that is missing, repeated or moved is noticed.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::path::Path;

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_sys::files::{self, PositionalIo};

pub(super) const HEADER_BYTES: usize = 13;
/// The maximum allocation for a frame before its bytes have been read.
const MAX_PREALLOC_BYTES: usize = 16 << 20;
/// The frame size limit, since frames are read into memory. A frame holds at most one fetch round
/// or one batch, and brokers reject requests above 100 MiB by default.
const MAX_BYTES: usize = 256 << 20;

pub(super) enum FrameRead {
    /// A valid frame's kind and content.
    Frame(u8, Vec<u8>),
    /// The file ends here.
    End,
    /// The file ends inside the frame.
    Truncated,
    Damaged,
}

fn header_crc(position: u64, fields: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&position.to_be_bytes()), fields).to_be_bytes()
}

/// Reads a frame from `file`, which must be at `position`, and advances past it if it is valid.
pub(super) fn read(file: &mut dyn Read, position: &mut u64) -> io::Result<FrameRead> {
    let mut header = Vec::with_capacity(HEADER_BYTES);
    match file.take(HEADER_BYTES as u64).read_to_end(&mut header)? {
        0 => return Ok(FrameRead::End),
        HEADER_BYTES => {}
        _ => return Ok(FrameRead::Truncated),
    }

    // The header has the kind (1 byte), the length (4), the content's CRC (4) and its own CRC.
    if header[9..] != header_crc(*position, &header[..9]) {
        return Ok(FrameRead::Damaged);
    }

    let length = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
    if length > MAX_BYTES {
        return Ok(FrameRead::Damaged);
    }

    let mut content = Vec::with_capacity(length.min(MAX_PREALLOC_BYTES));
    if file.take(length as u64).read_to_end(&mut content)? < length {
        return Ok(FrameRead::Truncated);
    }
    if header[5..9] != crc32c::crc32c(&content).to_be_bytes() {
        return Ok(FrameRead::Damaged);
    }

    *position += (HEADER_BYTES + length) as u64;
    Ok(FrameRead::Frame(header[0], content))
}

/// Writes a frame at `position`, and advances the position.
pub(super) fn write(file: &File, position: &mut u64, kind: u8, content: &[u8]) -> io::Result<()> {
    if content.len() > MAX_BYTES {
        return Err(io::Error::other(format!(
            "a frame would have {} bytes, and the limit is {MAX_BYTES}",
            content.len()
        )));
    }
    let length = content.len() as u32;
    let mut header = vec![kind];
    header.extend(length.to_be_bytes());
    header.extend(crc32c::crc32c(content).to_be_bytes());
    header.extend(header_crc(*position, &header));
    file.write_all_at(&header, *position)?;
    file.write_all_at(content, *position + HEADER_BYTES as u64)?;
    *position += (HEADER_BYTES + content.len()) as u64;
    Ok(())
}

/// Opens and exclusively locks a file. Returns `None` if it is missing and `creates` is false.
pub(super) fn open_locked(path: &Path, creates: bool) -> anyhow::Result<Option<File>> {
    let file = match files::private_options()
        .read(true)
        .write(true)
        .create(creates)
        .truncate(false)
        .open(path)
    {
        Err(error) if !creates && error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(|| format!("cannot open {}", path.display()))?,
    };
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(already_running_error().into()),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot lock {}", path.display()))
        }
    }
}

pub(super) fn already_running_error() -> Failure {
    Failure::new("another process is making the same copy").advise("wait for it to finish")
}

pub(super) fn directory_of(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}
