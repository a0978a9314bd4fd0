//! The calls that only Linux has. `portable` has the same functions for other systems.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, MemfdFlags, RawDir};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::thread::{CapabilitySet, capabilities};

use super::CacheError;

/// Lets another thread find the path of an open file, without touching the disk.
pub struct OpenFileName(RawFd);

impl OpenFileName {
    #[inline]
    pub fn of(file: &File) -> OpenFileName {
        OpenFileName(file.as_raw_fd())
    }

    /// Returns the path, which is empty if it is unknown. The file must still be open.
    pub fn path(&self) -> PathBuf {
        std::fs::read_link(format!("/proc/self/fd/{}", self.0)).unwrap_or_default()
    }
}

/// Fills `buffer` from the page cache, without waiting for the disk.
#[inline]
pub fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> Result<(), CacheError> {
    let wanted = buffer.len();
    let slices = &mut [IoSliceMut::new(buffer)];
    match rustix::io::preadv2(file, slices, position, ReadWriteFlags::NOWAIT) {
        Ok(read) if read == wanted => Ok(()),
        Ok(_) | Err(Errno::AGAIN) => Err(CacheError::Missing),
        Err(_) => Err(CacheError::Unsupported),
    }
}

/// Identifies the page cache of the file system that holds `path`: the boot and, where `/sys` shows
/// it, the file system's instance. That changes when the disk is mounted again, but is the same in
/// every container and mount namespace.
pub fn page_cache_id(path: &Path) -> Option<String> {
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let device = std::fs::metadata(path).ok()?.dev();

    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let device = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).unwrap_or_default();
    let instance = device.file_name().and_then(|name| {
        let entry = |kind| std::fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok();
        ["ext4", "xfs"].into_iter().find_map(entry)
    });
    let instance = instance.map_or(0, |entry| entry.ino());
    Some(format!("{} {instance}", boot_id.trim()))
}

/// Opens a file for reads that bypass the page cache. They must be aligned to the disk's blocks.
pub fn open_uncached(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_DIRECT)
        .open(path)
}

/// Writes the dirty pages in `bytes` to the device, and waits for them. This makes nothing durable,
/// because it neither commits the file system's journal nor flushes the device's cache.
pub fn write_back(file: &File, bytes: Range<u64>) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
        | libc::SYNC_FILE_RANGE_WRITE
        | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let offset = bytes.start.cast_signed();
    let len = (bytes.end - bytes.start).cast_signed();

    // SAFETY: the call takes no pointers, and the borrow keeps the descriptor open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Syncs the whole file system that holds `file`.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

/// Returns the paths in a directory, or only those of directories, in any order. This avoids the
/// buffer of 32 KB that the standard library allocates for each directory.
#[inline]
pub fn list_dir(dir: &Path, only_dirs: bool) -> io::Result<Vec<PathBuf>> {
    let opened = File::open(dir)?;
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut entries = RawDir::new(&opened, &mut buffer);

    let mut paths = Vec::new();
    while let Some(entry) = entries.next() {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name == "." || name == ".." {
            continue;
        }

        let path = dir.join(name);
        let is_dir = || match entry.file_type() {
            // The file system does not report the type, or the entry may link to a directory.
            FileType::Unknown | FileType::Symlink => path.is_dir(),
            known => known == FileType::Directory,
        };
        if !only_dirs || is_dir() {
            paths.push(path);
        }
    }

    Ok(paths)
}

/// Returns the device that holds `path`, if its file system is XFS.
pub fn xfs_device(path: &Path) -> Option<u64> {
    let is_xfs = rustix::fs::statfs(path).ok()?.f_type == 0x5846_5342; // XFS_SUPER_MAGIC
    Some(path.metadata().ok().filter(|_| is_xfs)?.dev())
}

/// Returns the bytes that are allocated beyond the end of a file, if it is on `device`.
pub fn preallocated_bytes(file: &File, device: u64) -> Option<u64> {
    const LARGEST_BLOCK_BYTES: u64 = 64 << 10;

    let found = file.metadata().ok().filter(|found| found.dev() == device)?;
    (found.blocks() * 512).checked_sub(found.len().next_multiple_of(LARGEST_BLOCK_BYTES))
}

/// Returns a file in memory with this content, and its path, or `None` if the system has no such
/// files. While it is open, the path is valid in this process and in the programs that it runs.
pub fn memory_file(content: &[u8]) -> io::Result<Option<(File, PathBuf)>> {
    // Without the flag CLOEXEC, other programs inherit the descriptor.
    let mut file = File::from(rustix::fs::memfd_create("ottla", MemfdFlags::empty())?);
    file.write_all(content)?;

    let path = format!("/dev/fd/{}", file.as_raw_fd());
    Ok(Some((file, path.into())))
}

/// Returns whether root can still change a file that it has given away. A container may have
/// dropped those capabilities.
pub(super) fn may_use_foreign_files() -> bool {
    let needed = CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    capabilities(None).is_ok_and(|sets| sets.effective.contains(needed))
}
