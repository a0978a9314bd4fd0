//! Passes text, such as properties or a password, to a program that reads it from a file. On Linux
//! the file is only in memory, so it needs no writable directory.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use tempfile::{NamedTempFile, TempPath};

/// Keeps a file of [`create`] in existence.
pub(super) type Guard = (File, Option<TempPath>);

/// Returns a file with this text, and its path. While the guard lives, the path is valid in this
/// process and in the programs that it runs.
pub(super) fn create(text: &[u8]) -> io::Result<(Guard, PathBuf)> {
    if let Some((file, path)) = ottla_sys::files::memory_file(text)? {
        return Ok(((file, None), path));
    }

    let (mut file, temporary) = NamedTempFile::new()?.into_parts();
    file.write_all(text)?;

    let path = temporary.to_path_buf();
    Ok(((file, Some(temporary)), path))
}
