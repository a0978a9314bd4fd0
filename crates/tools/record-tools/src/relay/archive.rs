//! Reads the file that `ottla copy --to-file` writes. See `docs/reference/formats.md`.
//!
//! Invariant: version 1 files stay readable; `tests/released/copy` has a sample.
//! Invariant: the whole file is verified before its first record is returned.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_wire::protocol::batch::Batches;
use serde::{Deserialize, Serialize};

use super::READ_ROUND_BYTES;
use super::description::{Description, PartitionRange};
use super::frames::{self, FrameRead};
use super::select::{PartitionChunk, select_committed};

pub(super) const MAGIC: &[u8] = b"ottla-copy\r\n\x1a\n\0\0";
pub(super) const VERSION: u32 = 1;
pub(super) const HEADER_FRAME: u8 = b'H';
pub(super) const RECORDS_FRAME: u8 = b'R';
pub(super) const GAP_FRAME: u8 = b'G';
pub(super) const TRAILER_FRAME: u8 = b'T';
/// The size of the (partition, offset) prefix of a records frame.
const POSITION_BYTES: usize = 12;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ArchiveHeader {
    pub(super) version: u32,
    /// A random archive id, preserved when the file is extended.
    pub(super) id: String,
    /// [`Description::key`] of the topic.
    pub(super) source: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ArchiveError {
    #[error("was not written by ottla copy")]
    Foreign,
    #[error("uses format version {0}, which requires a newer release")]
    NewerVersion(u32),
    #[error("is truncated after {0} bytes")]
    Truncated(u64),
    #[error("is damaged after byte {0}")]
    Damaged(u64),
}

/// An index entry for a records frame or a gap frame.
#[derive(Clone, Copy)]
struct Entry {
    partition: i32,
    /// The partition offset that follows this frame's records.
    next: i64,
    position: u64,
    /// Whether the offsets before `next` are missing, as in a gap or before the start offset.
    is_gap: bool,
}

/// The result of scanning the valid prefix of an archive file.
#[derive(Default)]
pub(super) struct ArchiveScan {
    pub(super) head: Option<ArchiveHeader>,
    pub(super) partitions: BTreeMap<i32, PartitionRange>,
    index: Vec<Entry>,
    gaps: BTreeMap<i32, Vec<Range<i64>>>,
    /// The end of the last frame before the trailer.
    pub(super) length: u64,
    times: Option<(i64, i64)>,
}

impl ArchiveScan {
    /// Scans and verifies an archive. Also returns its topic description if it is complete.
    pub(super) fn from_reader(
        file: &mut dyn Read,
    ) -> io::Result<(ArchiveScan, Result<Description, ArchiveError>)> {
        let mut scan = ArchiveScan::default();
        let mut magic = Vec::new();
        let mut position = file.take(MAGIC.len() as u64).read_to_end(&mut magic)? as u64;

        if magic != MAGIC {
            return Ok((
                scan,
                Err(if MAGIC.starts_with(&magic) {
                    ArchiveError::Truncated(0)
                } else {
                    ArchiveError::Foreign
                }),
            ));
        }

        let flaw = loop {
            let start = position;
            // `None` means that the frame is invalid or out of place.
            let taken = match (frames::read(file, &mut position)?, &scan.head) {
                (FrameRead::Frame(HEADER_FRAME, content), None) => {
                    match serde_json::from_slice::<ArchiveHeader>(&content) {
                        Ok(head) if head.version != VERSION => {
                            break ArchiveError::NewerVersion(head.version);
                        }
                        head => head.ok().map(|head| scan.head = Some(head)),
                    }
                }
                (FrameRead::Frame(RECORDS_FRAME, content), Some(_)) => {
                    scan.add_records(&content, start)
                }
                (FrameRead::Frame(GAP_FRAME, content), Some(_)) => scan.add_gap(&content, start),
                (FrameRead::Frame(TRAILER_FRAME, content), Some(_)) => {
                    // Nothing may follow the trailer.
                    match (scan.check_trailer(&content), file.read(&mut [0])?) {
                        (Some(description), 0) => return Ok((scan, Ok(description))),
                        _ => None,
                    }
                }
                (FrameRead::End | FrameRead::Truncated, _) => break ArchiveError::Truncated(start),
                _ => None,
            };
            if taken.is_none() {
                break ArchiveError::Damaged(start);
            }
            scan.length = position;
        };

        Ok((scan, Err(flaw)))
    }

    /// Indexes a frame of records. Returns `None` if it is invalid.
    pub(super) fn add_records(&mut self, content: &[u8], position: u64) -> Option<()> {
        let (partition, rest) = content.split_first_chunk()?;
        let (next, batches) = rest.split_first_chunk()?;
        let partition = i32::from_be_bytes(*partition);
        let next = i64::from_be_bytes(*next);

        // A partition's first frame has no batches and only records its start offset.
        let mut extent = self
            .partitions
            .get(&partition)
            .copied()
            .unwrap_or(PartitionRange {
                start: next,
                end: next,
                bytes: None,
            });

        let mut times = self.times;
        for batch in Batches::new(batches) {
            let header = *batch.ok()?.header();
            if header.base_offset < extent.end
                || header.next_offset() <= header.base_offset
                || header.is_control()
            {
                return None;
            }
            extent.end = header.next_offset();
            if let time @ 0.. = header.max_timestamp {
                times = Some(times.map_or((time, time), |(oldest, newest)| {
                    (oldest.min(time), newest.max(time))
                }));
            }
        }

        if partition < 0 || next < extent.end.max(0) {
            return None;
        }

        self.index.push(Entry {
            partition,
            next,
            position,
            is_gap: !self.partitions.contains_key(&partition),
        });

        self.partitions.insert(
            partition,
            PartitionRange {
                end: next,
                bytes: Some(extent.bytes.unwrap_or(0) + batches.len() as u64),
                ..extent
            },
        );

        self.times = times;
        Some(())
    }

    /// Indexes a gap frame, which marks deleted offsets. Returns `None` if it is invalid.
    fn add_gap(&mut self, content: &[u8], position: u64) -> Option<()> {
        let (partition, next) = content.split_first_chunk()?;
        let partition = i32::from_be_bytes(*partition);
        let next = i64::from_be_bytes(next.try_into().ok()?);
        let extent = self
            .partitions
            .get_mut(&partition)
            .filter(|extent| extent.end < next)?;
        self.gaps
            .entry(partition)
            .or_default()
            .push(extent.end..next);
        extent.end = next;
        self.index.push(Entry {
            partition,
            next,
            position,
            is_gap: true,
        });
        Some(())
    }

    /// Parses the trailer's topic description. Returns `None` if it contradicts the frames.
    pub(super) fn check_trailer(&self, content: &[u8]) -> Option<Description> {
        let mut description: Description = serde_json::from_slice(content).ok()?;
        for (partition, stated) in (0..).zip(&mut description.partitions) {
            *stated = *self
                .partitions
                .get(&partition)
                .filter(|found| (found.start, found.end) == (stated.start, stated.end))?;
        }
        (description.oldest_ms, description.newest_ms) = self.times.unzip();
        description.gaps.clone_from(&self.gaps);
        let is_known = |partition: &i32| self.partitions.contains_key(partition);
        let is_whole =
            !self.partitions.is_empty() && description.partitions.len() == self.partitions.len();
        let is_consistent = is_whole
            && description
                .groups
                .values()
                .all(|offsets| offsets.keys().all(is_known));
        is_consistent.then_some(description)
    }
}

/// A verified `ottla copy` archive file.
pub struct Archive {
    path: PathBuf,
    file: File,
    index: Vec<Entry>,
    /// The number of frames that were read or skipped.
    done: usize,
}

impl Archive {
    pub fn open(path: &Path) -> anyhow::Result<(Archive, Description)> {
        let unreadable = || format!("cannot read {}", path.display());
        if path.is_dir() {
            return Err(Failure::new(format!("{} is a folder", path.display()))
                .advise("use --from-dir")
                .into());
        }

        if !path.metadata().with_context(unreadable)?.is_file() {
            return Err(Failure::new(format!("{} is not a file", path.display()))
                .advise("the input is read twice, so save it to a file first")
                .into());
        }

        let mut file = File::open(path).with_context(unreadable)?;
        let (scan, description) = ArchiveScan::from_reader(&mut file).with_context(unreadable)?;
        let description = description.map_err(|flaw| {
            Failure::new(format!("{} {flaw}", path.display())).advise(match flaw {
                ArchiveError::Foreign => "create one with 'ottla copy TOPIC --to-file FILE'",
                ArchiveError::NewerVersion(_) => "use the release that wrote it",
                ArchiveError::Truncated(_) | ArchiveError::Damaged(_) => {
                    "nothing was changed; download or export it again"
                }
            })
        })?;

        Ok((
            Archive {
                path: path.to_owned(),
                file,
                index: scan.index,
                done: 0,
            },
            description,
        ))
    }

    pub(super) fn rewind(&mut self) {
        self.done = 0;
    }

    /// Reads the next round of batches from the `unread` ranges, and advances them.
    pub(super) fn next(
        &mut self,
        unread: &mut [Range<i64>],
    ) -> anyhow::Result<Vec<PartitionChunk>> {
        let mut pieces = BTreeMap::<i32, PartitionChunk>::new();
        let mut size = 0;
        while let Some(&Entry {
            partition,
            next,
            mut position,
            is_gap,
        }) = self
            .index
            .get(self.done)
            .filter(|_| size < READ_ROUND_BYTES)
        {
            self.done += 1;
            let Some(unread) = unread
                .get_mut(partition as usize)
                .filter(|unread| unread.start < next.min(unread.end))
            else {
                continue;
            };

            let path = self.path.display();
            let start = position;

            let found = self
                .file
                .seek(SeekFrom::Start(position))
                .and_then(|_| frames::read(&mut self.file, &mut position));
            let content = match found.with_context(|| format!("cannot read {path}"))? {
                FrameRead::Frame(RECORDS_FRAME | GAP_FRAME, content)
                    if content.get(4..POSITION_BYTES) == Some(&next.to_be_bytes()[..]) =>
                {
                    Bytes::from(content)
                }
                _ => bail!("{path} has changed during the copy"),
            };
            size += content.len();

            // A time range may end in the middle of a frame.
            let next = next.min(unread.end);
            let selected = select_committed(
                partition,
                &content.slice(POSITION_BYTES..),
                Vec::new(),
                unread.start..next,
            )
            .with_context(|| format!("{path} {}", ArchiveError::Damaged(start)))?;

            let piece = pieces
                .entry(partition)
                .or_insert_with(|| PartitionChunk::empty(partition, next));
            piece.lost.extend(is_gap.then_some(unread.start..next));
            piece.batches.extend(selected.batches);
            piece.next = next;
            unread.start = next;
        }

        Ok(pieces.into_values().collect())
    }
}
