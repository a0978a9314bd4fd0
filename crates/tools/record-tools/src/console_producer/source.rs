//! Opens standard input or a file, and counts the bytes read for the progress bar.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_cli::exit::Failure;
use ottla_sys::streams;

/// The file name that stands for standard input.
pub(super) const STDIN: &str = "-";

pub(super) fn name(path: &str) -> &str {
    if path == STDIN {
        "standard input"
    } else {
        path
    }
}

pub(super) fn open(path: &str) -> io::Result<File> {
    if path == STDIN {
        streams::duplicate(io::stdin())
    } else {
        File::open(path)
    }
}

/// Checks that a path can be read. Returns its size, or `None` for a pipe or a device.
pub(super) fn size(path: &str) -> Result<Option<u64>, Failure> {
    let unreadable =
        |error: io::Error| Failure::new(format!("cannot read {}: {error}", name(path)));
    let metadata = if path == STDIN {
        streams::metadata(io::stdin())
    } else {
        Some(std::fs::metadata(path).map_err(unreadable)?)
    };
    let Some(metadata) = metadata else {
        return Ok(None);
    };

    if metadata.is_dir() {
        return Err(unreadable(io::ErrorKind::IsADirectory.into()));
    }
    if !metadata.is_file() {
        return Ok(None);
    }

    // Opening the file checks the permission to read it.
    open(path).map_err(unreadable)?;
    Ok(Some(metadata.len()))
}

/// An input that is opened lazily, because opening a named pipe blocks.
pub(super) struct Source {
    path: String,
    file: Option<File>,
    bytes_read: Arc<AtomicU64>,
}

impl Source {
    pub(super) fn new(path: &str, bytes_read: &Arc<AtomicU64>) -> Source {
        Source {
            path: path.to_owned(),
            file: None,
            bytes_read: Arc::clone(bytes_read),
        }
    }
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = match &mut self.file {
            // Unlike a `File`, `Stdin` reads the Windows console as Unicode.
            _ if self.path == STDIN => io::stdin().read(buffer)?,
            Some(file) => file.read(buffer)?,
            None => self.file.insert(open(&self.path)?).read(buffer)?,
        };

        self.bytes_read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}
