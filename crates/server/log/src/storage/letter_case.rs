//! Detects case-insensitive file systems (the macOS default), on which the topics `orders` and
//! `Orders` would share a directory. Windows also reserves names such as `aux` for devices.
//!
//! Differs: Kafka does not check for such names.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::errors::StorageError;
use super::fs;
use super::meta_properties::META_PROPERTIES;

/// Returns whether the file system of a formatted log directory ignores case.
pub fn is_case_insensitive(dir: &Path) -> bool {
    fs::exists(&dir.join(META_PROPERTIES.to_ascii_uppercase()))
}

/// Fails if `name` resolves to a device, or to an entry of `dir` in a different case.
pub(super) fn check_name(dir: &Path, name: &str) -> Result<(), StorageError> {
    let path = dir.join(name);
    if cfg!(windows) && ottla_sys::files::is_windows_device_name(name) {
        let reason = "Windows reserves this name for a device; delete the topic";
        return Err(StorageError::new(path, io::Error::other(reason)));
    }

    if !fs::exists(&path) {
        return Ok(());
    }

    let entries = fs::list(dir)?;
    let mut names = entries.iter().filter_map(|entry| entry.file_name());
    let Some(other) = names.find(|other| *other != name && other.eq_ignore_ascii_case(name)) else {
        return Ok(());
    };

    let reason = format!(
        "this is the directory of {}, because the file system ignores case; delete one of the two \
         topics",
        other.display()
    );
    Err(StorageError::new(
        path,
        io::Error::new(ErrorKind::AlreadyExists, reason),
    ))
}
