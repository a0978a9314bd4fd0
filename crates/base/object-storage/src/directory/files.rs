//! The blocking file operations of a directory store.
//!
//! Invariant: a file gets its final name only when complete, and a write returns only after the
//! file and its parent directories are synced.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use ottla_sys::files::{PositionalIo, create_dirs, inherit_owner, sync_path};

use crate::buffers::Buffer;
use crate::error::{Error, Result, conflict, denied, not_found, too_large, unavailable};
use crate::store::{Condition, Object};

/// The directory for temporary files and the lock. It also keeps the root from being empty.
const WORK_DIR: &str = ".ottla-store";
const LOST_AND_FOUND: &str = "lost+found";
/// An unfinished file that has not grown for this long was left by a crash.
const STALE_TEMP_FILE_AGE: Duration = Duration::from_secs(3600);
/// Attempts to create parent directories, which a concurrent delete removes while they are empty.
const MAX_TRIES: usize = 100;

pub(super) struct Root(pub(super) PathBuf);

/// A temporary file, deleted on drop.
pub(super) struct TempFile {
    file: File,
    path: PathBuf,
}

impl TempFile {
    pub(super) fn append(mut self, data: &[u8]) -> Result<TempFile> {
        self.file.write_all(data).map_err(convert_io_error)?;
        Ok(self)
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Root {
    pub(super) fn create(&self) -> Result<()> {
        let work = self.0.join(WORK_DIR);
        let missing = work
            .ancestors()
            .take_while(|folder| !folder.exists())
            .count();
        create_dirs(&work, 0o777)
            .and_then(|()| {
                work.ancestors()
                    .skip(1)
                    .take(missing)
                    .try_for_each(sync_path)
            })
            .map_err(convert_io_error)
    }

    /// Fails if the directory is missing or empty, which suggests an unmounted file system.
    pub(super) fn check(&self) -> Result<()> {
        if self.0.join(WORK_DIR).is_dir() {
            return Ok(());
        }
        let state = match ignore_not_found(fs::read_dir(&self.0))?.map(|all| {
            all.flatten()
                .any(|entry| entry.file_name() != LOST_AND_FOUND)
        }) {
            Some(true) => return Ok(()),
            Some(false) => "is empty",
            None => "does not exist",
        };
        Err(unavailable(format!(
            "the directory {} {state}; check the path, and that its file system is mounted",
            self.0.display()
        )))
    }

    fn open(&self, key: &str) -> Result<(File, Metadata)> {
        let opened = ignore_not_found(
            File::open(self.0.join(key))
                .and_then(|file| file.metadata().map(|metadata| (file, metadata))),
        )?;
        opened
            .filter(|(_, metadata)| metadata.is_file())
            .ok_or_else(|| self.check().err().unwrap_or_else(not_found))
    }

    /// Reads `range` of an object, cut off at its end, into the buffer `data`.
    pub(super) fn read(
        &self,
        key: &str,
        range: Range<u64>,
        max_bytes: u64,
        mut data: Buffer,
    ) -> Result<Bytes> {
        let (file, metadata) = self.open(key)?;
        let size = range.end.min(metadata.len()).saturating_sub(range.start);
        if size > max_bytes {
            return Err(too_large(max_bytes));
        }
        data.resize(size as usize, 0);
        file.read_exact_at(&mut data, range.start)
            .map_err(convert_io_error)?;
        Ok(data.freeze())
    }

    pub(super) fn head(&self, key: &str) -> Result<Object> {
        Ok(object(key.to_owned(), &self.open(key)?.1))
    }

    /// Returns the work directory, creating it in a store that another program wrote.
    fn work_folder(&self) -> Result<PathBuf> {
        self.check()?;
        let work = self.0.join(WORK_DIR);
        make_folder(&work).map_err(convert_io_error)?;
        Ok(work)
    }

    /// Creates a temporary file for a write, and removes stale ones.
    pub(super) fn begin(&self) -> Result<TempFile> {
        let work = self.work_folder()?;
        let path = work.join(format!("{}.tmp", crate::unique_suffix()));
        let unfinished = TempFile {
            file: File::create_new(&path).map_err(convert_io_error)?,
            path,
        };
        inherit_owner(&unfinished.path);

        // Use a new file's mtime as the current time: a file server's clock may be skewed.
        let now = unfinished
            .file
            .metadata()
            .and_then(|metadata| metadata.modified())
            .map_err(convert_io_error)?;

        for entry in fs::read_dir(work).map_err(convert_io_error)?.flatten() {
            let age = entry
                .metadata()
                .and_then(|metadata| metadata.modified())
                .ok()
                .and_then(|then| now.duration_since(then).ok());
            if age > Some(STALE_TEMP_FILE_AGE)
                && entry
                    .path()
                    .extension()
                    .is_some_and(|extension| extension == "tmp")
            {
                let _ = fs::remove_file(entry.path());
            }
        }

        Ok(unfinished)
    }

    /// Syncs a temporary file and renames it to `key`, if `condition` holds.
    pub(super) fn finish(
        &self,
        unfinished: &TempFile,
        key: &str,
        condition: Option<Condition>,
    ) -> Result<()> {
        unfinished.file.sync_all().map_err(convert_io_error)?;
        let _lock = condition
            .map(|condition| self.lock_and_check_condition(key, &condition))
            .transpose()?;
        let folders: Vec<PathBuf> = self.folders_of(key).collect();
        for tries in 1.. {
            self.check()?;
            let made = folders.iter().try_for_each(|folder| make_folder(folder));
            match made.and_then(|()| fs::rename(&unfinished.path, self.0.join(key))) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::NotFound && tries < MAX_TRIES => {}
                Err(error) => return Err(convert_io_error(error)),
            }
        }
        // Sync existing directories too: another writer may have just created them.
        folders
            .iter()
            .chain([&self.0])
            .try_for_each(|folder| sync_path(folder))
            .map_err(convert_io_error)
    }

    /// Takes the cross-process lock for conditional writes, and checks the condition.
    fn lock_and_check_condition(&self, key: &str, condition: &Condition) -> Result<File> {
        let path = self.0.join(WORK_DIR).join("lock");
        // Windows cannot lock a file that is open only for appending.
        let lock = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(&path)
            .map_err(convert_io_error)?;
        inherit_owner(&path);
        lock.lock().map_err(convert_io_error)?;

        // `Absent` depends only on whether the object exists, so it needs no content.
        let end = if matches!(condition, Condition::Absent) {
            0
        } else {
            u64::MAX
        };
        let current = match self.read(key, 0..end, u64::MAX, Buffer::default()) {
            Err(error) if error.is_not_found() => None,
            current => Some(current?),
        };

        if condition.holds(current.as_ref()) {
            Ok(lock)
        } else {
            Err(conflict())
        }
    }

    pub(super) fn delete(&self, key: &str) -> Result<()> {
        self.work_folder()?;
        let path = self.0.join(key);
        if ignore_not_found(fs::remove_file(&path))?.is_none() {
            return self.check();
        }
        ignore_not_found(sync_path(path.parent().unwrap_or(&self.0)))?;
        let _ = self.folders_of(key).rev().try_for_each(fs::remove_dir);
        Ok(())
    }

    fn folders_of<'a>(&'a self, key: &'a str) -> impl DoubleEndedIterator<Item = PathBuf> + 'a {
        key.match_indices('/')
            .map(move |(end, _)| self.0.join(&key[..end]))
    }

    /// Lists objects under `prefix`, stopping after `enough` objects.
    pub(super) fn list(&self, prefix: &str, enough: usize) -> Result<Vec<Object>> {
        self.check()?;
        let mut objects = Vec::new();
        let mut unvisited = vec![prefix.to_owned()];
        while let Some(prefix) = unvisited.pop().filter(|_| objects.len() < enough) {
            for (key, metadata) in self.entries(&prefix)? {
                if metadata.is_dir() {
                    unvisited.push(key + "/")
                } else {
                    objects.push(object(key, &metadata))
                }
            }
        }
        // The file system may have been unmounted during the walk.
        self.check().map(|()| objects)
    }

    pub(super) fn folders(&self, prefix: &str) -> Result<Vec<String>> {
        self.check()?;
        let mut folders = Vec::new();
        for (key, metadata) in self.entries(prefix)? {
            if metadata.is_dir() && !self.list(&format!("{key}/"), 1)?.is_empty() {
                folders.push(key);
            }
        }
        self.check().map(|()| folders)
    }

    /// Returns the files and folders of one folder whose keys begin with the prefix.
    fn entries(&self, prefix: &str) -> Result<Vec<(String, Metadata)>> {
        let (folder, beginning) = prefix.split_at(prefix.rfind('/').map_or(0, |slash| slash + 1));
        let mut entries = Vec::new();
        for entry in ignore_not_found(fs::read_dir(self.0.join(folder)))?
            .into_iter()
            .flatten()
        {
            let entry = entry.map_err(convert_io_error)?;
            if let Ok(name) = entry.file_name().into_string()
                && name.starts_with(beginning)
                && ![WORK_DIR, LOST_AND_FOUND].contains(&name.as_str())
                && let Some(metadata) = ignore_not_found(fs::metadata(entry.path()))?
            {
                entries.push((format!("{folder}{name}"), metadata));
            }
        }
        Ok(entries)
    }
}

fn object(key: String, metadata: &Metadata) -> Object {
    let modified = metadata.modified().unwrap_or(UNIX_EPOCH);
    let since_epoch = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
    Object {
        key,
        size: metadata.len(),
        modified_ms: since_epoch.as_millis().try_into().unwrap_or(i64::MAX),
    }
}

fn make_folder(folder: &Path) -> io::Result<()> {
    if let Err(error) = fs::create_dir(folder)
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(error);
    }

    // A concurrent writer may have created the folder without having changed its owner yet. What
    // is created in it meanwhile would stay root's.
    if folder.is_dir() {
        inherit_owner(folder);
    }
    Ok(())
}

/// Maps "not found" to `None`. A name that is too long cannot exist either.
fn ignore_not_found<T>(result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound
                    | io::ErrorKind::NotADirectory
                    | io::ErrorKind::InvalidFilename
            ) =>
        {
            Ok(None)
        }
        result => result.map(Some).map_err(convert_io_error),
    }
}

fn convert_io_error(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => denied(format!(
            "{error}; let this user read and write the directory"
        )),
        _ => unavailable(format!("{error}; check the directory and its file system")),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, chown};

    use super::*;

    #[test]
    #[allow(clippy::print_stderr)]
    fn root_gives_away_what_it_writes_below_a_concurrent_writers_new_folder() {
        let dir = tempfile::tempdir().expect("a directory");
        if chown(dir.path(), Some(54321), None).is_err() {
            eprintln!("SKIPPED: only root can create files for another user");
            return;
        }

        let root = Root(dir.path().to_owned());
        root.create().expect("created");

        // The other writer has not yet changed the owner.
        fs::create_dir(dir.path().join("a")).expect("created");

        let file = root.begin().expect("a temporary file");
        root.finish(&file, "a/b/object", None).expect("written");

        for name in ["a/b", "a/b/object"] {
            let metadata = fs::metadata(dir.path().join(name)).expect("it exists");
            assert_eq!(metadata.uid(), 54321, "{name}");
        }
    }
}
