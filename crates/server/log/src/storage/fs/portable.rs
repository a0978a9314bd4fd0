//! The fallback for systems without `syncfs`, also tested on Linux.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use ottla_sys::files;

use super::{
    Call, LOCK_FILE, StorageError, faults, list, retry_on_fd_exhaustion, sync_dir,
    to_storage_error, to_sync_error,
};

/// Syncs a directory and all files and directories below it.
///
/// On macOS, `fsync` only hands a file to the drive. The syncs of the standard library also flush
/// the drive's cache (`F_FULLFSYNC`), which takes far longer, so only the last sync does that.
pub(super) fn sync_below(dir: &Path) -> Result<(), StorageError> {
    fsync_entries(dir)?;
    sync_dir(dir)
}

fn fsync_entries(dir: &Path) -> Result<(), StorageError> {
    // Closing any descriptor of the lock file would give up the node's lock.
    for path in list(dir)?.iter().filter(|path| !path.ends_with(LOCK_FILE)) {
        match fsync_path(path) {
            Err(error) if error.reason.kind() == ErrorKind::NotFound => {}
            handed_over => handed_over?,
        }
    }
    Ok(())
}

fn fsync_path(path: &Path) -> Result<(), StorageError> {
    let found = Call::begin_fast(path)
        .and_then(|_call| fs::metadata(path).map_err(to_storage_error(path)))?;
    if found.is_dir() {
        fsync_entries(path)?;
    } else if !found.is_file() {
        // Opening a named pipe would wait for its writer.
        return Ok(());
    }
    let _call = Call::begin_bulk(path)?;
    let opened = retry_on_fd_exhaustion(|| files::open_to_sync(path));
    if let Some(file) = opened.map_err(to_storage_error(path))? {
        files::write_back(&file, 0..found.len()).map_err(to_sync_error(path))?;
    }
    faults::has_synced(path);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use ottla_wire::common::random::Random;

    use super::*;
    use crate::storage::fs::{create_dir, list_dirs, read, write};

    #[test]
    fn a_listing_has_every_entry_in_order_and_fails_without_the_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let [file, folder, link] = ["a", "b", "c"].map(|name| dir.path().join(name));
        create_dir(&folder).expect("created");
        symlink(&folder, &link).expect("linked");
        write(&file, b"").expect("written");

        let all = [file, folder, link];
        assert_eq!(list(dir.path()).expect("listed"), all);
        assert_eq!(list_dirs(dir.path()).expect("listed"), all[1..]);
        list(&dir.path().join("none")).expect_err("it is missing, not empty");
    }

    #[test]
    fn what_is_below_a_synced_directory_survives_a_power_cut() {
        for seed in 0..20 {
            let disk = faults::SimulatedDisk::new();
            let folder = disk.dir().join("t-0");
            let lock = disk.dir().join(LOCK_FILE);
            create_dir(&folder).expect("created");
            let files = [disk.dir().join("checkpoint"), folder.join("segment")];
            files
                .iter()
                .for_each(|file| write(file, b"content").expect("written"));
            // The dangling symlink simulates a concurrently deleted file. The symlink loop makes
            // any attempt to open the lock file fail.
            symlink("none", folder.join("deleted"))
                .and_then(|()| symlink(&lock, &lock))
                .expect("linked");
            sync_below(&disk.dir()).expect("synced");
            disk.cut_power(&mut Random::new(seed));
            files
                .iter()
                .for_each(|file| assert_eq!(read(file).expect("read"), b"content"));
        }
    }
}
