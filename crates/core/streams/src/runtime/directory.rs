//! A process's state directory, which holds its lock, its process id and one file per task.
//!
//! A process locks the first free `STATE_DIR/APPLICATION/ottla-N`. The directory stores the process
//! id, from which member ids and transactional ids are derived. So a process restarted after a
//! crash rejoins as the same member, and gets its tasks back immediately.
//!
//! Invariant: two running processes never have the same id. A folder that was copied, or is used on
//! another host, gets a new one.
//!
//! Source: `StateDirectory`.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_sys::files::{self, FileId, PositionalIo, create_dirs, inherit_owner};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard};

const EXTENSION: &str = "redb";

pub(super) struct Directory {
    path: PathBuf,
    pub(super) process_id: Uuid,
    opened: Instant,
    /// When each file was last released; `None` while a task holds it.
    released: Mutex<BTreeMap<String, Option<Instant>>>,
    lock: File,
}

/// Exclusive ownership of a task's file within this process.
pub(super) struct TaskFileLock {
    directory: Arc<Directory>,
    name: String,
}

pub(super) fn default_root() -> PathBuf {
    files::user_temp_path("ottla-streams")
}

impl Directory {
    /// Locks a folder for this process, and creates it if necessary.
    pub(super) fn lock(root: &Path, application_id: &str) -> io::Result<Arc<Directory>> {
        // The default is in a shared place, so it never inherits an owner.
        if root == default_root() {
            files::private_dir_builder().recursive(true).create(root)?;
            if !files::is_own(&fs::symlink_metadata(root)?) {
                return Err(io::Error::new(
                    io::ErrorKind::PermissionDenied,
                    "the state directory belongs to another user",
                ));
            }
        }

        let mut number = 0;
        loop {
            number += 1;
            let path = root.join(application_id).join(format!("ottla-{number}"));
            create_dirs(&path, 0o700)?;

            let lock = File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open(path.join("process"))?;
            inherit_owner(&path.join("process"));

            match lock.try_lock() {
                Ok(()) => {
                    let process_id = process_id(&lock)?;
                    return Ok(Arc::new(Directory {
                        path,
                        process_id,
                        opened: Instant::now(),
                        released: Mutex::default(),
                        lock,
                    }));
                }
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    /// Releases the directory lock. All state files must be closed first.
    pub(super) fn unlock(&self) {
        drop(self.lock.unlock());
    }

    pub(super) fn offsets_path(&self) -> PathBuf {
        self.path.join("offsets.json")
    }

    fn released(&self) -> MutexGuard<'_, BTreeMap<String, Option<Instant>>> {
        self.released.lock()
    }

    /// Locks a task's file. Returns `None` if another thread still holds it.
    pub(super) fn claim(self: &Arc<Directory>, name: &str) -> Option<TaskFileLock> {
        let is_taken = self.released().insert(name.to_owned(), None) == Some(None);
        (!is_taken).then(|| TaskFileLock {
            directory: Arc::clone(self),
            name: name.to_owned(),
        })
    }

    /// Deletes the state files of tasks that have been unassigned for at least `delay`.
    pub(super) fn remove_unused(&self, delay: Duration) {
        let released = self.released();
        for path in fs::read_dir(&self.path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
        {
            let name = path.file_stem().and_then(|name| name.to_str()).filter(|_| {
                path.extension()
                    .is_some_and(|extension| extension == EXTENSION)
            });
            // A task not seen since the directory was opened counts as released then.
            let since =
                name.and_then(|name| released.get(name).copied().unwrap_or(Some(self.opened)));

            if since.is_some_and(|since| since.elapsed() >= delay) {
                match fs::remove_file(&path) {
                    Ok(()) => {
                        tracing::info!(
                            file = %path.display(),
                            "deleted the state of a task that runs elsewhere"
                        )
                    }
                    Err(error) => {
                        tracing::warn!(
                            file = %path.display(),
                            %error,
                            "failed to delete unused task state"
                        )
                    }
                }
            }
        }
    }

    /// Deletes an application's unlocked state directories.
    pub(super) fn remove_all(root: &Path, application_id: &str) -> io::Result<()> {
        let folder = root.join(application_id);
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let is_ours = entry.file_name().to_string_lossy().starts_with("ottla-");
            if let Some(_locked) = File::open(entry.path().join("process"))
                .ok()
                .filter(|lock| is_ours && lock.try_lock().is_ok())
            {
                fs::remove_dir_all(entry.path())?;
            }
        }
        // Fails harmlessly if the directory is not empty.
        drop(fs::remove_dir(folder));
        Ok(())
    }
}

/// Reads the process id from the locked file, or writes a new one. The id is tied to the host and
/// inode, so a copied directory gets its own.
fn process_id(file: &File) -> io::Result<Uuid> {
    let place = format!(
        "{} {}",
        ottla_sys::process::host_name(),
        FileId::of(file)?.number
    );
    let mut bytes = Vec::new();
    file.take(4096).read_to_end(&mut bytes)?;

    let text = String::from_utf8_lossy(&bytes);
    let known = text
        .trim_end()
        .split_once(' ')
        .filter(|(_, written_at)| *written_at == place)
        .and_then(|(id, _)| id.parse().ok());
    if let Some(id) = known {
        return Ok(id);
    }

    let id = Uuid::random(&mut Random::from_entropy());
    file.set_len(0)?;
    file.write_all_at(format!("{id} {place}\n").as_bytes(), 0)?;
    Ok(id)
}

impl TaskFileLock {
    pub(super) fn path(&self) -> PathBuf {
        self.directory
            .path
            .join(format!("{}.{EXTENSION}", self.name))
    }
}

impl Drop for TaskFileLock {
    fn drop(&mut self) {
        self.directory
            .released()
            .insert(std::mem::take(&mut self.name), Some(Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_id_survives_restart_but_differs_for_second_process_or_copy() {
        let root = tempfile::tempdir().expect("a directory");
        let lock = |id: &str| Directory::lock(root.path(), id).expect("locked");
        let first = lock("app");
        let id = first.process_id;
        assert_ne!(lock("app").process_id, id);
        drop(first);
        assert_eq!(lock("app").process_id, id);
        fs::create_dir_all(root.path().join("copy/ottla-1")).expect("a directory");
        fs::copy(
            root.path().join("app/ottla-1/process"),
            root.path().join("copy/ottla-1/process"),
        )
        .expect("copied");
        assert_ne!(lock("copy").process_id, id);
    }

    #[test]
    fn only_state_that_nobody_uses_is_deleted() {
        let root = tempfile::tempdir().expect("a directory");
        let directory = Directory::lock(root.path(), "app").expect("locked");
        let [used, unused] = ["0_0", "0_1"].map(|name| directory.claim(name).expect("free"));
        assert!(directory.claim("0_0").is_none());
        let paths = [used.path(), unused.path()];
        paths
            .iter()
            .for_each(|path| fs::write(path, "state").expect("written"));
        drop(unused);
        directory.remove_unused(Duration::from_secs(600));
        assert!(paths[1].exists());
        directory.remove_unused(Duration::ZERO);
        Directory::remove_all(root.path(), "app").expect("nothing to delete");
        assert_eq!(paths.each_ref().map(|path| path.exists()), [true, false]);
        drop((used, directory));
        Directory::remove_all(root.path(), "app").expect("deleted");
        assert!(!root.path().join("app").exists());
    }
}
