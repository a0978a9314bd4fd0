//! A standalone worker's offsets file and ledger file.
//!
//! Invariant: writes are atomic, and are synced to disk before they return.
//!
//! Differs: Java rewrites the file in place, treats a torn one as empty, and lets two workers with
//! one file erase each other's offsets. Here each write reads the file again under a lock.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ottla_connect_api::{ConnectError, Result};
use ottla_sys::files::{create_dirs, inherit_owner, sync_path};

use super::java_map::{self, Entries};
use super::log::KeyValue;

pub struct MapFile {
    path: PathBuf,
    /// Describes the file in error messages.
    role: &'static str,
    /// The error message for a corrupt file.
    if_damaged: &'static str,
}

impl MapFile {
    pub fn offsets_file(path: &str) -> MapFile {
        let if_damaged = "it is not a file of offsets, or is damaged; name another file, or remove \
                          it to let all sources start over";
        MapFile::new(
            path.into(),
            "which offset.storage.file.filename names",
            if_damaged,
        )
    }

    /// Ledgers get a separate file, so that Java's worker can still read the offsets file.
    pub fn ledgers_file(offsets: &str) -> MapFile {
        let if_damaged = "it is damaged; remove it to start with empty ledgers";
        MapFile::new(
            MapFile::offsets_file(offsets)
                .path
                .with_added_extension("ledger"),
            "which keeps the ledgers",
            if_damaged,
        )
    }

    fn new(path: PathBuf, role: &'static str, if_damaged: &'static str) -> MapFile {
        // Resolve symlinks, because a rename would replace the link instead of its target.
        MapFile {
            path: fs::canonicalize(&path).unwrap_or(path),
            role,
            if_damaged,
        }
    }

    pub async fn read(&self) -> Result<Entries> {
        self.run_blocking("read", read).await
    }

    pub async fn write(&self, changes: Vec<KeyValue>) -> Result<()> {
        self.run_blocking("write", move |path| write(path, changes))
            .await
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        verb: &str,
        step: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let path = self.path.clone();
        let result = tokio::task::spawn_blocking(move || step(&path))
            .await
            .map_err(ConnectError::failed)?;
        result.map_err(|error| {
            let cause = if error.kind() == io::ErrorKind::InvalidData {
                self.if_damaged.to_owned()
            } else {
                error.to_string()
            };
            ConnectError::failed(format!(
                "cannot {verb} {}, {}: {cause}",
                self.path.display(),
                self.role
            ))
        })
    }
}

fn read(path: &Path) -> io::Result<Entries> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Entries::new()),
        Err(error) => Err(error),
        Ok(metadata) if !metadata.is_file() => Err(io::Error::other("it is not a regular file")),
        Ok(metadata) if metadata.len() == 0 => Ok(Entries::new()),
        Ok(_) => {
            java_map::decode(&fs::read(path)?).ok_or_else(|| io::ErrorKind::InvalidData.into())
        }
    }
}

/// Applies `changes` to the file under a lock, and replaces it atomically. A value of `None`
/// removes its key.
fn write(path: &Path, changes: Vec<KeyValue>) -> io::Result<()> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    create_dirs(folder, 0o777)?;

    let lock_path = path.with_added_extension("lock");
    // Windows cannot lock a file that is open only for appending.
    let lock = File::options()
        .create(true)
        .read(true)
        .append(true)
        .open(&lock_path)?;
    inherit_owner(&lock_path);
    lock.lock()?;

    let mut entries = read(path)?;
    for (key, value) in changes {
        match value {
            Some(value) => entries.insert(key, value),
            None => entries.remove(&key),
        };
    }

    let temporary = path.with_added_extension("new");

    // Remove a leftover from a crash. If that fails, creating the file reports the error.
    let _ = fs::remove_file(&temporary);
    let mut file = File::create_new(&temporary)?;
    inherit_owner(&temporary);
    if let Ok(metadata) = fs::metadata(path) {
        file.set_permissions(metadata.permissions())?;
    }

    file.write_all(&java_map::encode(&entries))?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    sync_path(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_keep_each_others_offsets() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = &folder.path().join("new/offsets");
        std::thread::scope(|scope| {
            for writer in 0..4 {
                scope.spawn(move || {
                    (0..5).for_each(|key| {
                        write(path, vec![(vec![writer, key], Some(vec![1]))]).expect("written")
                    })
                });
            }
        });
        write(path, vec![(vec![0, 0], None)]).expect("written");
        assert_eq!(read(path).expect("read").len(), 19);
    }

    #[test]
    #[allow(clippy::print_stderr)]
    fn root_leaves_the_files_to_the_owner_of_their_directory() {
        use std::os::unix::fs::{MetadataExt, chown};

        let folder = tempfile::tempdir().expect("a folder");
        if chown(folder.path(), Some(54321), None).is_err() {
            eprintln!("SKIPPED: only root can create files for another user");
            return;
        }

        write(&folder.path().join("new/offsets"), Vec::new()).expect("written");

        for name in ["new", "new/offsets", "new/offsets.lock"] {
            let metadata = fs::metadata(folder.path().join(name)).expect("it exists");
            assert_eq!(metadata.uid(), 54321, "{name}");
        }
    }

    #[test]
    fn an_unrecognized_file_is_not_overwritten() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("notes");
        fs::write(&path, "my notes").expect("written");
        assert_eq!(
            write(&path, Vec::new()).expect_err("refused").kind(),
            io::ErrorKind::InvalidData
        );
        assert_eq!(fs::read(&path).expect("read"), b"my notes");
    }
}
