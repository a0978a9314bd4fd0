//! Files on Windows. `unix` and `linux` document each function.

use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions, TryLockError};
use std::io::{self, ErrorKind, IoSlice};
use std::os::windows::ffi::OsStrExt;
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::os::windows::io::AsRawHandle;
use std::path::{Path, PathBuf};

pub use tokio::io::Sink as PipeWriter;
use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_CRC, ERROR_IO_DEVICE, ERROR_SHARING_VIOLATION,
    ERROR_TOO_MANY_OPEN_FILES,
};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_NO_BUFFERING,
    GetDiskFreeSpaceExW, GetFileInformationByHandle,
};

use super::FileId;

pub trait Descriptor {}

impl<T> Descriptor for T {}

/// Reads and writes at a position. They also move the file's cursor.
pub trait PositionalIo: FileExt {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.seek_read(buffer, position)
    }

    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.seek_read(&mut buffer[done..], position + done as u64)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(())
    }

    fn write_all_at(&self, content: &[u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < content.len() {
            match self.seek_write(&content[done..], position + done as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => done += written,
            }
        }
        Ok(())
    }
}

impl PositionalIo for File {}

impl FileId {
    pub fn of(file: &File) -> io::Result<FileId> {
        let found = information(file)?;
        Ok(FileId {
            device: found.dwVolumeSerialNumber.into(),
            number: u64::from(found.nFileIndexHigh) << 32 | u64::from(found.nFileIndexLow),
        })
    }

    pub fn at(path: &Path) -> io::Result<FileId> {
        FileId::of(&open_to_inspect(path)?)
    }
}

/// Opens a file or a directory without any access, which no other program can deny.
fn open_to_inspect(path: &Path) -> io::Result<File> {
    File::options()
        .access_mode(0)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)
}

fn information(file: &File) -> io::Result<BY_HANDLE_FILE_INFORMATION> {
    let mut found = BY_HANDLE_FILE_INFORMATION::default();

    // SAFETY: the borrow keeps the handle open, and `found` outlives the call.
    match unsafe { GetFileInformationByHandle(file.as_raw_handle(), &mut found) } {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(found),
    }
}

/// Makes a hard link, because a symbolic one needs a privilege.
pub fn link_program(program: &Path, name: &Path) -> io::Result<()> {
    std::fs::hard_link(program, name)
}

pub fn link_count(path: &Path) -> io::Result<u64> {
    Ok(information(&open_to_inspect(path)?)?.nNumberOfLinks.into())
}

pub fn path_from_bytes(bytes: Vec<u8>) -> PathBuf {
    String::from_utf8_lossy(&bytes).into_owned().into()
}

pub fn is_named_pipe(_: &Metadata) -> bool {
    false
}

pub fn open_named_pipe(_: &Path) -> io::Result<Option<PipeWriter>> {
    Err(ErrorKind::Unsupported.into())
}

pub fn descriptor_number(_: &impl Descriptor) -> Option<u64> {
    None
}

pub fn read_spare_at(file: &File, buffer: &mut Vec<u8>, position: u64) -> io::Result<usize> {
    let filled = buffer.len();
    buffer.resize(buffer.capacity(), 0);

    let read = file.seek_read(&mut buffer[filled..], position);
    buffer.truncate(filled + read.as_ref().unwrap_or(&0));
    read
}

pub fn write_vectored_at(file: &File, slices: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    let parts: Vec<&[u8]> = slices.iter().map(|slice| &**slice).collect();
    file.seek_write(&parts.concat(), position)
}

pub fn open_uncached(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(FILE_FLAG_NO_BUFFERING)
        .open(path)
}

/// Windows syncs only a file that is open for writing.
pub fn open_to_sync(path: &Path) -> io::Result<Option<File>> {
    let found = path.metadata()?;
    if found.is_dir() || found.permissions().readonly() {
        return Ok(None);
    }

    File::options().write(true).open(path).map(Some)
}

/// The standard library and the JVM both call `LockFileEx`. The lock belongs to this handle, so it
/// also excludes other handles of this process.
pub fn try_lock_as_java(file: &File) -> io::Result<bool> {
    is_acquired(file.try_lock())
}

pub fn is_locked_as_java(file: &File) -> io::Result<bool> {
    let was_free = is_acquired(file.try_lock_shared())?;
    if was_free {
        file.unlock()?;
    }
    Ok(!was_free)
}

fn is_acquired(attempt: Result<(), TryLockError>) -> io::Result<bool> {
    match attempt {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

pub fn check_writable(path: &Path) -> io::Result<()> {
    File::options()
        .write(true)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)
        .map(drop)
}

pub fn space(path: &Path) -> io::Result<(u64, u64)> {
    // The call takes only a directory, and the name of a share must end with a separator.
    let mut dir = std::path::absolute(path)?;
    if dir.is_file() {
        dir.pop();
    }
    dir.push("");
    let name: Vec<u16> = dir.as_os_str().encode_wide().chain([0]).collect();
    let (mut total, mut available, mut free) = (0, 0, 0);

    // SAFETY: `name` ends with a zero, and all four pointers outlive the call.
    match unsafe { GetDiskFreeSpaceExW(name.as_ptr(), &mut available, &mut total, &mut free) } {
        0 => Err(io::Error::last_os_error()),
        _ => Ok((total, available)),
    }
}

pub fn file_system_id(path: &Path) -> io::Result<u64> {
    Ok(FileId::at(path)?.device)
}

pub fn mode(_: &Metadata) -> Option<u32> {
    None
}

pub fn permissions(_: u32) -> Option<Permissions> {
    None
}

pub fn options_with_mode(_: u32) -> OpenOptions {
    File::options()
}

pub(super) fn dir_builder(_: u32) -> DirBuilder {
    DirBuilder::new()
}

pub fn protect_new_files() {}

/// Each user has a temporary directory of their own.
pub fn user_temp_path(name: &str) -> PathBuf {
    std::env::temp_dir().join(name)
}

pub fn is_own(_: &Metadata) -> bool {
    true
}

pub fn copy_owner(_: &Metadata, _: &File) -> io::Result<()> {
    Ok(())
}

pub fn inherit_owner(_: &Path) {}

pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    has_code(error, &[ERROR_TOO_MANY_OPEN_FILES])
}

pub fn is_bad_block(error: &io::Error) -> bool {
    has_code(error, &[ERROR_CRC, ERROR_IO_DEVICE])
}

pub fn may_be_in_use(error: &io::Error) -> bool {
    has_code(error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION])
}

fn has_code(error: &io::Error, codes: &[u32]) -> bool {
    error
        .raw_os_error()
        .is_some_and(|code| codes.contains(&code.cast_unsigned()))
}

/// Windows cannot lock a directory, so a temporary file stands in for it.
pub fn lock_dir(dir: &Path) -> io::Result<File> {
    let FileId { device, number } = FileId::at(dir)?;
    let path = user_temp_path(&format!("ottla-lock-{device}-{number}"));
    let file = File::options()
        .create(true)
        .read(true)
        .append(true)
        .open(path)?;
    file.lock().map(|()| file)
}
