//! File system calls. They are passed to the real kernel if the simulated disk's health allows, and
//! the disk records their changes.

use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::libc;

use super::{Outcome, PASS_THROUGH, Syscall, return_errno, return_value};
use crate::kernel::disk::{Health, Inode, PendingSync};
use crate::kernel::process::{Descriptor, DiskId, NextAction, WaitCondition};
use crate::kernel::{Event, FileOperation, HOST_FILES, SECOND, WALL_OFFSET_NS};

impl Syscall<'_> {
    /// Reads a path, which is relative to a descriptor or to the working directory.
    pub(super) fn path(&self, directory: Option<u64>, address: u64) -> Result<PathBuf> {
        let path = if address == 0 {
            PathBuf::new()
        } else {
            self.tracee.read_path(address)?
        };
        Ok(
            match directory
                .filter(|&number| number as i32 != libc::AT_FDCWD)
                .map(|number| self.descriptor(number))
            {
                None => self.process.directory.join(path),
                Some(Descriptor::Stored(_, _, directory)) => directory.join(path),
                Some(_) => path,
            },
        )
    }

    fn disk_of(&self, path: &Path) -> Option<DiskId> {
        self.disks
            .iter()
            .position(|disk| path.starts_with(&disk.root))
    }

    /// Returns the call's outcome if a disk fault fails or blocks it.
    pub(super) fn obstacle(&self, disk: DiskId, changes: bool) -> Option<Result<Outcome>> {
        match self.disks[disk].health {
            Health::Hung => Some(Ok(Outcome::After(
                WaitCondition::Disk(disk),
                u64::MAX,
                NextAction::Call,
            ))),
            Health::Broken => Some(return_errno(libc::EIO)),
            Health::ReadOnly if changes => Some(return_errno(libc::EROFS)),
            Health::Good | Health::Full(_) | Health::ReadOnly => None,
        }
    }

    fn report(&mut self, operation: FileOperation, path: PathBuf) {
        self.events.push_back(Event::Changed {
            process: self.id,
            operation,
            path,
        });
    }

    /// Opens a file if its disk allows, and records a creation or truncation and the new
    /// descriptor.
    pub(super) fn open(&mut self, path: PathBuf, flags: i32) -> Result<Outcome> {
        if HOST_FILES.iter().any(|file| path == Path::new(file)) {
            return self.open_in_directory(flags);
        }
        let Some(disk) = self.disk_of(&path) else {
            return PASS_THROUGH;
        };

        let existing = self.disks[disk].inode(&path);
        let creates = existing.is_none() && flags & libc::O_CREAT != 0;
        if let Some(outcome) = self.obstacle(
            disk,
            creates || (existing.is_some() && flags & libc::O_ACCMODE != libc::O_RDONLY),
        ) {
            return outcome;
        }

        if creates && self.disks[disk].health == Health::Full(0) {
            return return_errno(libc::ENOSPC);
        }

        if let Some(inode) = existing.filter(|_| flags & libc::O_TRUNC != 0) {
            self.disks[disk].before_truncation(inode, 0, self.now_ns)?;
        }

        let descriptor = self.tracee.run_syscall()? as i32;
        if descriptor >= 0 {
            if creates {
                self.disks[disk].created(&path, self.now_ns)?;
                self.report(FileOperation::Create, path.clone());
            }
            let inode = existing
                .or_else(|| self.disks[disk].inode(&path))
                .context("an opened file is on its disk")?;
            self.process
                .descriptors
                .insert(descriptor, Descriptor::Stored(disk, inode, path));
        }

        PASS_THROUGH
    }

    /// Redirects an absolute path into the working directory by dropping its leading slash.
    fn open_in_directory(&self, flags: i32) -> Result<Outcome> {
        let address =
            self.arguments[usize::from(self.registers.orig_rax as i64 == libc::SYS_openat)];
        let number = self.tracee.run_substitute_syscall(
            &self.registers,
            libc::SYS_open,
            [address + 1, flags as u64, 0],
        )?;
        self.tracee.answer(&self.registers, number)?;
        PASS_THROUGH
    }

    /// Runs a call that changes a directory entry. On success, `note` records it on the disk.
    fn change_dir_entry(
        &mut self,
        operation: FileOperation,
        path: PathBuf,
        note: impl FnOnce(&mut Self, DiskId, &Path) -> std::io::Result<()>,
    ) -> Result<Outcome> {
        let Some(disk) = self.disk_of(&path) else {
            return PASS_THROUGH;
        };
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }
        if self.tracee.run_syscall()? == 0 {
            note(self, disk, &path)?;
            self.report(operation, path);
        }
        PASS_THROUGH
    }

    pub(super) fn make_directory(&mut self, path: PathBuf) -> Result<Outcome> {
        match self.disk_of(&path).map(|disk| self.disks[disk].health) {
            Some(Health::Full(_) | Health::ReadOnly) if path.exists() => return_errno(libc::EEXIST),
            Some(Health::Full(0)) => return_errno(libc::ENOSPC),
            _ => self.change_dir_entry(FileOperation::Create, path, |call, disk, path| {
                call.disks[disk].created(path, call.now_ns)
            }),
        }
    }

    pub(super) fn rename(&mut self, from: PathBuf, to: PathBuf) -> Result<Outcome> {
        if self.disk_of(&from) != self.disk_of(&to) {
            return return_errno(libc::EXDEV);
        }
        self.change_dir_entry(FileOperation::Rename, to, |call, disk, to| {
            call.disks[disk].renamed(&from, to)
        })
    }

    pub(super) fn link(&mut self, from: PathBuf, to: PathBuf) -> Result<Outcome> {
        if self.disk_of(&from) != self.disk_of(&to) {
            return return_errno(libc::EXDEV);
        }
        self.change_dir_entry(FileOperation::Create, to, |call, disk, to| {
            call.disks[disk].linked(to)
        })
    }

    pub(super) fn remove(&mut self, path: PathBuf) -> Result<Outcome> {
        self.change_dir_entry(FileOperation::Remove, path, |call, disk, path| {
            call.disks[disk].removed(path)
        })
    }

    /// Like [`Syscall::obstacle`], for a read of `bytes`.
    pub(super) fn read_obstacle(
        &self,
        disk: DiskId,
        inode: Inode,
        bytes: Range<u64>,
    ) -> Option<Result<Outcome>> {
        self.obstacle(disk, false).or_else(|| {
            self.disks[disk]
                .is_unreadable(inode, bytes)
                .then(|| return_errno(libc::EIO))
        })
    }

    /// Handles `preadv` and `preadv2`. With `RWF_NOWAIT`, the seed decides what is cached.
    pub(super) fn read_vectored(&mut self, flags: i32) -> Result<Outcome> {
        let [file, address, count, position, ..] = self.arguments;
        let Descriptor::Stored(disk, inode, _) = self.descriptor(file) else {
            return PASS_THROUGH;
        };

        let pieces = self.tracee.read_iovecs(address, count)?;
        let bytes =
            position..position.saturating_add(pieces.iter().map(|&(_, len)| len as u64).sum());
        if flags & libc::RWF_NOWAIT == 0 {
            return self.read_file(bytes);
        }
        if !self.has_nowait {
            return return_errno(libc::EOPNOTSUPP);
        }

        if self.read_obstacle(disk, inode, bytes).is_some() || self.random.one_in(5) {
            return return_errno(libc::EAGAIN);
        }

        // Emulated, because the host's file system may reject the flag or miss its own cache.
        let &(buffer, len) = pieces.first().context("a read has no buffer")?;
        let mut content = vec![0; len];
        let read = self.disks[disk]
            .real_file(inode)?
            .read_at(&mut content, position)?;
        self.tracee.write(buffer, &content[..read])?;
        return_value(read)
    }

    /// Handles `sync_file_range`, as if the bytes before its range had been written back too.
    pub(super) fn write_back(&mut self) -> Result<Outcome> {
        let [file, position, len, ..] = self.arguments;
        let Descriptor::Stored(disk, inode, path) = self.descriptor(file) else {
            return return_value(0);
        };
        if let Some(outcome) = self.obstacle(disk, false) {
            return outcome;
        }

        // A length of zero means the rest of the file.
        let end = if len == 0 { u64::MAX } else { position + len };
        self.disks[disk].write_back(inode, end)?;
        self.report(FileOperation::Writeback, path);
        return_value(0)
    }

    pub(super) fn read_file(&self, bytes: Range<u64>) -> Result<Outcome> {
        match self.descriptor(self.arguments[0]) {
            Descriptor::Stored(disk, inode, _) => self
                .read_obstacle(disk, inode, bytes)
                .unwrap_or(PASS_THROUGH),
            _ => PASS_THROUGH,
        }
    }

    /// Writes `pieces` (address, length) at `position`, or at the end of the file. On a full disk,
    /// writes what fits and fails with `ENOSPC`.
    pub(super) fn write_file(
        &mut self,
        disk: DiskId,
        inode: Inode,
        path: PathBuf,
        pieces: &[(u64, usize)],
        position: Option<u64>,
    ) -> Result<Outcome> {
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }

        self.disks[disk].before_write(inode, self.now_ns)?;
        if let Health::Full(free) = self.disks[disk].health {
            let file = self.disks[disk].real_file(inode)?;
            let size = file.metadata()?.len();
            let len = pieces.iter().map(|&(_, len)| len as u64).sum::<u64>();
            let position = position.unwrap_or(size);
            let growth = (position + len).saturating_sub(size);

            if growth > free {
                file.write_all_at(
                    &self.tracee.read_memory_ranges(pieces)?
                        [..(size + free).saturating_sub(position) as usize],
                    position,
                )?;
            }

            self.disks[disk].health = Health::Full(free.saturating_sub(growth));
            if growth > free {
                return return_errno(libc::ENOSPC);
            }
        }

        // Run the write now: the simulated disk has already recorded it, so no sync may start
        // first.
        self.tracee.run_syscall()?;
        self.report(FileOperation::Write, path);
        PASS_THROUGH
    }

    pub(super) fn truncate(&mut self) -> Result<Outcome> {
        let Descriptor::Stored(disk, inode, path) = self.descriptor(self.arguments[0]) else {
            return PASS_THROUGH;
        };
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }
        self.disks[disk].before_truncation(inode, self.arguments[1], self.now_ns)?;
        self.tracee.run_syscall()?;
        self.report(FileOperation::Truncate, path);
        PASS_THROUGH
    }

    pub(super) fn begin_sync(&mut self, whole_disk: bool) -> Result<Outcome> {
        let Descriptor::Stored(disk, inode, _) = self.descriptor(self.arguments[0]) else {
            return return_value(0);
        };
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }
        let sync = self.disks[disk].begin_sync((!whole_disk).then_some(inode))?;
        Ok(Outcome::After(
            WaitCondition::Time,
            self.now_ns + self.random.below(self.max_sync_ns),
            NextAction::EndSync(disk, sync),
        ))
    }

    pub(super) fn end_sync(&mut self, disk: DiskId, sync: PendingSync) -> Result<Outcome> {
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }
        self.disks[disk].end_sync(sync);
        if let Descriptor::Stored(_, _, path) = self.descriptor(self.arguments[0]) {
            let is_syncfs = self.registers.orig_rax as i64 == libc::SYS_syncfs;
            self.report(
                if is_syncfs {
                    FileOperation::SyncAll
                } else {
                    FileOperation::Sync
                },
                path,
            );
        }
        return_value(0)
    }

    /// Handles `statx`, substituting the simulated modification time.
    pub(super) fn status(&mut self, path: PathBuf) -> Result<Outcome> {
        const STATX_INODE_OFFSET: u64 = 32;
        const STATX_BTIME_OFFSET: u64 = 80;
        const STATX_MTIME_OFFSET: u64 = 112;

        // The kernel caches directory entries, so lookups work on a failed disk too.
        let Some(disk) = self.disk_of(&path) else {
            return PASS_THROUGH;
        };
        if self.tracee.run_syscall()? != 0 {
            return PASS_THROUGH;
        }

        // Hide the creation time: a power cut recreates the files, which looks like a cloned disk.
        self.tracee
            .write(self.arguments[4] + STATX_BTIME_OFFSET, &[0; 16])?;

        if let Some(inode) = self.disks[disk].to_simulated_inode(u64::from_le_bytes(
            self.tracee.read(self.arguments[4] + STATX_INODE_OFFSET)?,
        )) {
            let modified_ns = self.disks[disk]
                .modified_ns(inode)
                .wrapping_add(WALL_OFFSET_NS);
            let time = [modified_ns / SECOND, modified_ns % SECOND].map(u64::to_le_bytes);
            self.tracee
                .write(self.arguments[4] + STATX_MTIME_OFFSET, time.as_flattened())?;
        }

        PASS_THROUGH
    }

    pub(super) fn set_times(&mut self) -> Result<Outcome> {
        let Descriptor::Stored(disk, inode, _) = self.descriptor(self.arguments[0]) else {
            return PASS_THROUGH;
        };
        if let Some(outcome) = self.obstacle(disk, true) {
            return outcome;
        }
        let (seconds, nanoseconds) = self.tracee.read_pair(self.arguments[2] + 16)?;
        *self.disks[disk].modified_ns(inode) =
            (seconds * SECOND + nanoseconds).wrapping_sub(WALL_OFFSET_NS);
        return_value(0)
    }

    /// Handles `statfs`.
    pub(super) fn space(&self, path: PathBuf) -> Result<Outcome> {
        const BLOCK: u64 = 4096;
        const BLOCKS: u64 = 1 << 24;
        let Some(disk) = self.disk_of(&path) else {
            return PASS_THROUGH;
        };
        let free = if let Health::Full(bytes) = self.disks[disk].health {
            bytes / BLOCK
        } else {
            BLOCKS
        };
        // `struct statfs`: type, block size, total, free and available blocks, total and free
        // inodes, id, maximum name length, fragment size, flags and padding.
        let fields: [u64; 15] = [
            0, BLOCK, BLOCKS, free, free, 0, 0, 0, 255, BLOCK, 0, 0, 0, 0, 0,
        ];
        self.tracee.write(
            self.arguments[1],
            fields.map(u64::to_le_bytes).as_flattened(),
        )?;
        return_value(0)
    }
}
