//! Writes the file that [`super::archive`] reads.
//!
//! Invariant: `FILE` is never written in place. Records go to `FILE.partial`, which is renamed once
//! complete and synced. To extend a file, its records are first copied to the partial file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_sys::files::{self, PositionalIo};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchHeader;

use super::archive::{
    ArchiveError, ArchiveHeader, ArchiveScan, GAP_FRAME, HEADER_FRAME, MAGIC, RECORDS_FRAME,
    TRAILER_FRAME, VERSION,
};
use super::description::{Description, PartitionRange};
use super::frames;
use super::select::PartitionChunk;

pub struct FileSink {
    path: PathBuf,
    partial_path: PathBuf,
    partial: Option<File>,
    /// The existing archive, if its records still have to be copied to the partial file.
    earlier: Option<File>,
    /// Whether an existing file at the target path may be overwritten.
    replaces: bool,
    partitions: BTreeMap<i32, PartitionRange>,
    /// The end of the last frame.
    length: u64,
}

impl FileSink {
    /// Opens the sink and reads the progress of earlier runs, without modifying any file.
    pub fn open(path: &Path, source: &Description, overwrites: bool) -> anyhow::Result<FileSink> {
        let mut partial_path = path.as_os_str().to_owned();
        partial_path.push(".partial");

        let partial_path = PathBuf::from(partial_path);
        for path in [path, &partial_path] {
            if fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
                return Err(
                    Failure::new(format!("{} is not a regular file", path.display()))
                        .advise("choose another name")
                        .into(),
                );
            }
        }

        let directory = frames::directory_of(&partial_path);
        files::check_writable(directory)
            .with_context(|| format!("cannot write into {}", directory.display()))?;
        let refused = |path: &Path, why: &dyn std::fmt::Display| {
            Err(Failure::new(format!("{} {why}", path.display()))
                .advise("choose another name, or add --overwrite")
                .into())
        };
        let scan = |path: &Path, mut file: &File| {
            ArchiveScan::from_reader(&mut file)
                .with_context(|| format!("cannot read {}", path.display()))
        };
        let is_ours = |scan: &ArchiveScan| {
            scan.head
                .as_ref()
                .is_some_and(|head| head.source == source.key())
        };

        let partial = frames::open_locked(&partial_path, false)?;
        let mut kept = ArchiveScan::default();
        if let Some(file) = &partial {
            match scan(&partial_path, file)? {
                (scan, _) if is_ours(&scan) => kept = scan,
                // A partial file without a complete header holds no data, so ignore it.
                (ArchiveScan { head: None, .. }, Err(ArchiveError::Truncated(_))) => {}
                (ArchiveScan { head: Some(_), .. }, _) if overwrites => {}
                _ => {
                    // Do not suggest `--overwrite`, which would also discard the records in `FILE`.
                    let failure = Failure::new(format!(
                        "{} is not an unfinished copy of this topic",
                        partial_path.display()
                    ));
                    return Err(failure
                        .advise("move it away, or choose another name")
                        .into());
                }
            }
        }

        let mut earlier = None;
        if !overwrites && path.exists() {
            let file =
                File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
            match scan(path, &file)? {
                (_, Err(flaw)) => return refused(path, &format_args!("exists and {flaw}")),
                (scan, Ok(other)) if !is_ours(&scan) => {
                    let which = if other.topic == source.topic {
                        "another topic named"
                    } else {
                        "topic"
                    };
                    return refused(
                        path,
                        &format_args!("is a copy of {which} '{}'", other.topic),
                    );
                }
                // Continue from the finished file, unless the partial one already has its records.
                (scan, Ok(_)) if scan.head != kept.head || scan.length > kept.length => {
                    (kept, earlier) = (scan, Some(file))
                }
                _ => {}
            }
        }

        let replaces = overwrites || path.exists();
        Ok(FileSink {
            path: path.to_owned(),
            partial_path,
            partial,
            earlier,
            replaces,
            partitions: kept.partitions,
            length: kept.length,
        })
    }

    /// Returns the source offset to resume from, or `None` if the partition was not started.
    pub fn position(&self, partition: i32) -> Option<i64> {
        self.partitions.get(&partition).map(|extent| extent.end)
    }

    /// Returns the partition's first source offset in the file, if it was started.
    pub fn start(&self, partition: i32) -> Option<i64> {
        self.partitions.get(&partition).map(|extent| extent.start)
    }

    /// Prepares the partial file for the records of `source`.
    pub fn begin(&mut self, source: &Description) -> anyhow::Result<()> {
        if self.partial.is_some() && (self.length == 0 || self.earlier.is_some()) {
            // Recreate the file, so the copy does not inherit its owner, mode or links.
            self.check_not_renamed()?;
            fs::remove_file(&self.partial_path).map_err(|error| self.write_error(error))?;
            self.partial = None;
        }

        if self.partial.is_none() {
            self.partial = frames::open_locked(&self.partial_path, true)?;
            if self.file()?.metadata()?.len() > 0 {
                return Err(frames::already_running_error().into());
            }
        }

        self.check_not_renamed()?;
        self.write_header(source)
            .map_err(|error| self.write_error(error))?;
        let new = (0..)
            .zip(&source.partitions)
            .filter(|(partition, _)| !self.partitions.contains_key(partition));
        let starts = new
            .map(|(partition, extent)| PartitionChunk::empty(partition, extent.start))
            .collect();
        self.write(starts).map(drop)
    }

    /// Fails if the previous lock holder renamed or removed the partial file.
    fn check_not_renamed(&self) -> anyhow::Result<()> {
        if !files::is_at(self.file()?, &self.partial_path)? {
            return Err(frames::already_running_error().into());
        }
        Ok(())
    }

    /// Starts the partial file: keeps or copies the first `length` bytes, or writes the magic
    /// number and the header frame if there are none.
    fn write_header(&mut self, source: &Description) -> io::Result<()> {
        if let Some(mut earlier) = self.earlier.take() {
            let mut file = self.file()?;
            earlier.rewind()?;
            if io::copy(&mut earlier.take(self.length), &mut file)? < self.length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        self.file()?.set_len(self.length)?;
        if self.length == 0 {
            self.file()?.write_all_at(MAGIC, 0)?;
            self.length = MAGIC.len() as u64;
            let head = ArchiveHeader {
                version: VERSION,
                id: Uuid::random(&mut Random::from_entropy()).to_string(),
                source: source.key(),
            };
            self.append(HEADER_FRAME, &serde_json::to_vec(&head)?)?;
        }
        Ok(())
    }

    fn file(&self) -> io::Result<&File> {
        self.partial
            .as_ref()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn append(&mut self, kind: u8, content: &[u8]) -> io::Result<()> {
        let mut end = self.length;
        frames::write(self.file()?, &mut end, kind, content)?;
        self.length = end;
        Ok(())
    }

    fn write_error(&self, error: io::Error) -> anyhow::Error {
        let failure = Failure::new(format!(
            "cannot write {}: {error}",
            self.partial_path.display()
        ));
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => failure
                .advise("free up disk space, and run this again to resume")
                .into(),
            _ => failure.into(),
        }
    }

    /// Writes one round of batches. Returns the number of records and bytes.
    pub(super) fn write(&mut self, pieces: Vec<PartitionChunk>) -> anyhow::Result<(u64, u64)> {
        let mut records = 0;
        let mut bytes = 0;
        for PartitionChunk {
            partition,
            batches,
            next,
            lost,
        } in pieces
        {
            let partition_bytes = partition.to_be_bytes();
            let next_bytes = next.to_be_bytes();
            let mut parts: Vec<&[u8]> = vec![&partition_bytes, &next_bytes];
            for batch in &batches {
                records += BatchHeader::parse(batch)?.record_count as u64;
                bytes += batch.len() as u64;
                parts.push(batch);
            }

            // A topic source returns each gap as a separate chunk.
            let kind = if lost.is_empty() {
                RECORDS_FRAME
            } else {
                GAP_FRAME
            };
            self.append(kind, &parts.concat())
                .map_err(|error| self.write_error(error))?;

            self.partitions
                .entry(partition)
                .or_insert(PartitionRange {
                    start: next,
                    end: next,
                    bytes: None,
                })
                .end = next;
        }

        Ok((records, bytes))
    }

    /// Writes the trailer, and renames the partial file to its final name.
    pub fn finish(&mut self, source: &Description) -> anyhow::Result<()> {
        let trailer = serde_json::to_vec(&Description {
            partitions: self.partitions.values().copied().collect(),
            ..source.clone()
        })?;
        self.append(TRAILER_FRAME, &trailer)
            .and_then(|()| self.file()?.sync_all())
            .map_err(|error| self.write_error(error))?;
        if !self.replaces && fs::symlink_metadata(&self.path).is_ok() {
            let failure = Failure::new(format!(
                "another process created {} during the copy",
                self.path.display()
            ));
            return Err(failure.advise("move it away, and run this again").into());
        }
        let named = fs::rename(&self.partial_path, &self.path)
            .and_then(|()| files::sync_parent(&self.path));
        named.with_context(|| format!("cannot write {}", self.path.display()))
    }
}
