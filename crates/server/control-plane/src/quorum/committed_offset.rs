//! The file `committed-offset`, which tells a restarted node how much of its metadata log is
//! committed. Apache Kafka has no such file, and ignores it.
//!
//! The file is overwritten in place without a sync whenever the offset advances, so it survives a
//! process kill. A power cut can leave an older offset or none, which is still a valid lower bound.
//! The offset is stored twice to detect torn writes.
//!
//! Invariant: the offset in the file is never above what is durable in the log and its snapshots.

use std::fs::File;
use std::path::{Path, PathBuf};

use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;

pub(super) const COMMITTED_OFFSET: &str = "committed-offset";

/// The offset below which this node knows the metadata log to be committed.
pub(super) struct CommittedOffset {
    path: PathBuf,
    /// The file, opened lazily on the first write.
    file: Option<File>,
    offset: i64,
}

impl CommittedOffset {
    /// Reads the file in `dir`. The offset is 0 if the file is missing or torn.
    pub(super) fn read(dir: &Path) -> Result<CommittedOffset, StorageError> {
        let path = dir.join(COMMITTED_OFFSET);
        let content = fs::read_if_exists(&path)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&content);
        // The line holds the offset twice, so that a torn write is detected.
        let copies = text
            .split_once('\n')
            .and_then(|(line, _)| line.split_once(' '));
        let offset = copies
            .filter(|(first, second)| first == second)
            .and_then(|(first, _)| first.parse().ok());
        Ok(CommittedOffset {
            path,
            file: None,
            offset: offset.unwrap_or(0),
        })
    }

    pub(super) fn get(&self) -> i64 {
        self.offset
    }

    /// Persists `offset` if it is higher than the stored offset. Ignores a full disk.
    pub(super) fn raise(&mut self, offset: i64) -> Result<(), StorageError> {
        if offset <= self.offset {
            return Ok(());
        }
        match self.write(offset) {
            Ok(()) => self.offset = offset,
            Err(error) if error.is_full() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn write(&mut self, offset: i64) -> Result<(), StorageError> {
        let file = match &mut self.file {
            Some(file) => file,
            unopened => unopened.insert(fs::open_or_create(&self.path)?),
        };
        fs::write_at(
            file,
            &self.path,
            format!("{offset:020} {offset:020}\n").as_bytes(),
            0,
        )
    }

    /// Makes the file's content durable. The caller syncs the directory.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        fs::sync_path(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_write_never_reads_as_a_higher_offset() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(COMMITTED_OFFSET);
        let read = || CommittedOffset::read(dir.path()).expect("read");
        let [old, new] = [999, 1000].map(|offset| {
            read().raise(offset).expect("written");
            assert_eq!(read().get(), offset);
            std::fs::read(&path).expect("read")
        });

        for at in 0..new.len() {
            for torn in [
                [&new[..at], &old[at..]].concat(),
                [&old[..at], &new[at..]].concat(),
                new[..at].to_vec(),
            ] {
                std::fs::write(&path, &torn).expect("written");
                assert!(
                    [0, 999, 1000].contains(&read().get()),
                    "{}",
                    String::from_utf8_lossy(&torn)
                );
            }
        }
    }
}
