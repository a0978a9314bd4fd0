//! Files on Linux and macOS.

use std::ffi::OsString;
use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, IoSlice};
/// A file or a socket.
pub use std::os::fd::AsRawFd as Descriptor;
use std::os::unix::ffi::OsStringExt;
/// Reads and writes at a position. On Windows they also move the file's cursor.
pub use std::os::unix::fs::FileExt as PositionalIo;
use std::os::unix::fs::{
    DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, lchown,
};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, FlockOperation, Mode};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk, geteuid, umask};
pub use tokio::net::unix::pipe::Sender as PipeWriter;

use super::FileId;

impl FileId {
    pub fn of(file: &File) -> io::Result<FileId> {
        file.metadata().map(to_file_id)
    }

    pub fn at(path: &Path) -> io::Result<FileId> {
        path.metadata().map(to_file_id)
    }
}

fn to_file_id(found: Metadata) -> FileId {
    FileId {
        device: found.dev(),
        number: found.ino(),
    }
}

/// Gives a program another name, with a symbolic link.
pub fn link_program(program: &Path, name: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(program, name)
}

/// Returns how many hard links a file has.
pub fn link_count(path: &Path) -> io::Result<u64> {
    Ok(path.metadata()?.nlink())
}

/// Returns the path that the system has reported as these bytes.
pub fn path_from_bytes(bytes: Vec<u8>) -> PathBuf {
    OsString::from_vec(bytes).into()
}

pub fn is_named_pipe(file: &Metadata) -> bool {
    file.file_type().is_fifo()
}

/// Opens a named pipe for writing without waiting. Returns `None` while it has no reader.
pub fn open_named_pipe(path: &Path) -> io::Result<Option<PipeWriter>> {
    match tokio::net::unix::pipe::OpenOptions::new().open_sender(path) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NXIO) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Returns the number of a descriptor, where the system hands out the lowest free one.
#[inline]
pub fn descriptor_number(descriptor: &impl Descriptor) -> Option<u64> {
    Some(descriptor.as_raw_fd().unsigned_abs().into())
}

/// Reads into the spare capacity of `buffer`, and returns the number of bytes read.
#[inline]
pub fn read_spare_at(file: &File, buffer: &mut Vec<u8>, position: u64) -> io::Result<usize> {
    let spare = rustix::buffer::spare_capacity(buffer);
    Ok(rustix::io::pread(file, spare, position)?)
}

/// Writes as much of `slices` as one system call takes, and returns the number of bytes written.
#[inline]
pub fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    const IOV_MAX: usize = 1024;

    let slices = &slices[..slices.len().min(IOV_MAX)];
    Ok(rustix::io::pwritev(file, slices, position)?)
}

/// Opens a file or a directory for a sync. Returns `None` if the system cannot sync it.
pub fn open_to_sync(path: &Path) -> io::Result<Option<File>> {
    File::open(path).map(Some)
}

/// Waits for an exclusive lock on a directory, which lasts as long as the returned file.
pub fn lock_dir(dir: &Path) -> io::Result<File> {
    let file = File::open(dir)?;
    file.lock().map(|()| file)
}

/// Takes the lock that the JVM's `FileChannel.tryLock` takes (POSIX `fcntl`, on the whole file, for
/// writing). Returns false if another process holds it. The lock ends with the process, or when any
/// descriptor of the file is closed.
pub fn try_lock_as_java(file: &File) -> io::Result<bool> {
    match rustix::fs::fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(Errno::ACCESS | Errno::AGAIN) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether another process holds the lock of [`try_lock_as_java`].
pub fn is_locked_as_java(file: &File) -> io::Result<bool> {
    Ok(fcntl_getlk(file, &Flock::from(FlockType::WriteLock))?.is_some())
}

/// Checks that this process may write to `path`, without writing.
pub fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(path, Access::WRITE_OK)?)
}

/// Returns the size of the file system that holds `path`, and the bytes available to this process.
pub fn space(path: &Path) -> io::Result<(u64, u64)> {
    let stat = rustix::fs::statvfs(path)?;
    let to_bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok((to_bytes(stat.f_blocks), to_bytes(stat.f_bavail)))
}

/// Returns the id of the file system that holds `path`.
pub fn file_system_id(path: &Path) -> io::Result<u64> {
    Ok(rustix::fs::statvfs(path)?.f_fsid)
}

/// Returns the permission bits, where files have them.
pub fn mode(file: &Metadata) -> Option<u32> {
    Some(file.mode() & 0o7777)
}

/// Returns the permissions with these bits, where files have them.
pub fn permissions(mode: u32) -> Option<Permissions> {
    Some(Permissions::from_mode(mode))
}

/// Returns options with which a new file gets these permission bits, less the umask.
pub fn options_with_mode(mode: u32) -> OpenOptions {
    let mut options = File::options();
    options.mode(mode);
    options
}

pub(super) fn dir_builder(mode: u32) -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(mode);
    builder
}

/// Denies other users all files that this process and its children create from now on. A umask that
/// lets them write is kept.
pub fn protect_new_files() {
    // The only portable way to read the umask is to replace it.
    let old = umask(Mode::RWXG | Mode::RWXO);
    let denied = if old.contains(Mode::WOTH) {
        Mode::RWXO
    } else {
        Mode::empty()
    };

    umask(old | denied);
}

/// Returns a path in the temporary directory that differs for each user. Anybody may have created
/// it, so check it with [`is_own`].
pub fn user_temp_path(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("{name}-{}", geteuid().as_raw()))
}

/// Returns whether the file belongs to the user of this process.
pub fn is_own(file: &Metadata) -> bool {
    file.uid() == geteuid().as_raw()
}

/// Gives `file` the owner and the group of `model`.
pub fn copy_owner(model: &Metadata, file: &File) -> io::Result<()> {
    fchown(file, Some(model.uid()), Some(model.gid()))
}

/// Gives a file of root's to the owner and group of its directory, if this process is root, so that
/// a service still starts after its operator has run one of its commands with sudo. Failures are
/// ignored, because some file systems and containers allow no change of owner.
///
/// The process keeps its privileges, because a container may run as root to read its secrets.
///
/// Differs: Kafka leaves such files to root.
pub fn inherit_owner(path: &Path) {
    if !geteuid().is_root() {
        return;
    }

    let parent = path.with_file_name(".");
    if let Ok(directory) = rustix::fs::stat(&parent)
        && directory.st_uid != 0
        && rustix::fs::lstat(path).is_ok_and(|file| file.st_uid == 0)
    {
        #[cfg(target_os = "linux")]
        if !super::linux::may_use_foreign_files() {
            return;
        }

        // The directory's owner could have put a link here, so none is followed.
        let _ = lchown(path, Some(directory.st_uid), Some(directory.st_gid));
    }
}

/// Returns whether the process or the system can open no more files.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Returns whether the disk could not read some bytes.
pub fn is_bad_block(error: &io::Error) -> bool {
    // Direct reads report a medium error as ENODATA, and some file systems a wrong checksum as
    // EBADMSG.
    matches!(
        Errno::from_io_error(error),
        Some(Errno::IO | Errno::NODATA | Errno::BADMSG | Errno::ILSEQ)
    )
}

/// Returns whether a rename or a removal may have failed only because a file is open. WSL, Docker
/// Desktop and SMB shares pass on that rule of NTFS.
pub fn may_be_in_use(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::ACCESS | Errno::BUSY)
    )
}
