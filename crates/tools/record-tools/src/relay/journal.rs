//! The journal of a copy into a topic: which source records were sent, and their target offsets.
//!
//! The journal is an append-only sequence of `frames`. Each holds either [`JournalMeta`] as JSON
//! (the last one wins) or steps. A step is four LEB128 numbers: kind, partition, offsets to skip
//! and record count. A gap in the source costs about four bytes on disk and no memory.
//!
//! Invariant: only [`PartitionState::take`] changes a partition's state, so replay is
//! deterministic.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{BufRead, BufReader, Seek};
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ottla_cli::exit::Failure;
use serde::{Deserialize, Serialize};

use super::description::GroupOffsets;
use super::frames::{self, FrameRead};

const VERSION: u32 = 1;
const METADATA_FRAME: u8 = b'N';
const STEPS_FRAME: u8 = b'S';

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JournalMeta {
    pub version: u32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Whether the target started out empty, which permits temporary config changes.
    pub owns_target: bool,
    /// The target configs changed by the copy, with their previous topic-level values.
    pub changed_configs: BTreeMap<String, Option<String>>,
    /// The offsets that the copy has committed or was about to commit, by group and partition.
    pub committed: BTreeMap<String, BTreeMap<i32, Vec<i64>>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum JournalStep {
    /// `count` records are about to be sent, after `skip` source offsets with nothing to copy.
    Send { skip: i64, count: i64 },
    /// The next `count` records arrived, after `skip` target offsets written by others.
    Arrive { skip: i64, count: i64 },
    /// `count` offsets from `start` were missing in the source, but may be in another archive. Does
    /// not advance the copy position.
    Miss { start: i64, count: i64 },
    /// The unconfirmed records will not be resent unchanged, so a new producer epoch begins.
    Abandon,
}

/// The copy progress of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionState {
    /// The source offset following the last record sent.
    pub(super) read: i64,
    /// The source offsets of records that were sent but are not confirmed yet.
    pub(super) in_doubt: VecDeque<Range<i64>>,
    /// The target offset following the last confirmed record.
    pub(super) target_end: i64,
    /// The number of producer epoch bumps so far.
    pub(super) epochs: i16,
    /// The number of records confirmed in the current producer epoch.
    pub(super) arrived: i64,
    /// The source offsets that were not copied: before the start, or in gaps.
    pub(super) missed: Vec<Range<i64>>,
}

impl PartitionState {
    /// Returns the source offset to resume from.
    pub(super) fn position(&self) -> i64 {
        self.in_doubt.front().map_or(self.read, |first| first.start)
    }

    pub(super) fn unconfirmed_count(&self) -> i64 {
        self.in_doubt
            .iter()
            .map(|range| range.end - range.start)
            .sum()
    }

    /// Returns the sequence number `ahead` records after the first unconfirmed one.
    pub(super) fn sequence(&self, ahead: i64) -> i32 {
        ((self.arrived + ahead) & i64::from(i32::MAX)) as i32
    }

    /// Applies a step, calling `arrived` with each confirmed source range and its first target
    /// offset. Returns `None` if the step is invalid in this state.
    fn take(&mut self, step: JournalStep, arrived: &mut dyn FnMut(Range<i64>, i64)) -> Option<()> {
        match step {
            JournalStep::Send { skip: ..0, .. } | JournalStep::Arrive { skip: ..0, .. } => {
                return None;
            }
            JournalStep::Send { skip, count } => {
                let start = self.read.checked_add(skip)?;
                self.read = start.checked_add(count)?;
                self.in_doubt
                    .extend((count > 0).then_some(start..self.read));
            }
            JournalStep::Arrive { skip, mut count } => {
                self.target_end = self.target_end.checked_add(skip)?;
                while count > 0 {
                    let first = self.in_doubt.front_mut()?;
                    let taken = count.min(first.end - first.start);
                    let end = self.target_end.checked_add(taken)?;
                    arrived(first.start..first.start + taken, self.target_end);
                    first.start += taken;
                    if first.is_empty() {
                        self.in_doubt.pop_front();
                    }
                    self.target_end = end;
                    self.arrived += taken;
                    count -= taken;
                }
            }
            JournalStep::Miss { start, count } => self
                .missed
                .extend((count > 0).then_some(start..start.checked_add(count)?)),
            JournalStep::Abandon => {
                let position = self.position();
                self.epochs = self.epochs.checked_add(1)?;
                self.read = position;
                self.arrived = 0;
                self.in_doubt.clear();
                self.missed.retain(|offsets| offsets.start < self.read);
            }
        }

        Some(())
    }
}

/// An open, exclusively locked copy journal.
pub struct Journal {
    path: PathBuf,
    file: File,
    /// The end of the last whole frame.
    length: u64,
    notes: JournalMeta,
    lanes: BTreeMap<i32, PartitionState>,
    /// The steps that are not in the file yet.
    unwritten: Vec<u8>,
}

impl Journal {
    /// Opens an earlier run's journal, if any, without modifying it.
    pub fn open(path: &Path) -> anyhow::Result<Option<Journal>> {
        let Some(file) = frames::open_locked(path, false)? else {
            return Ok(None);
        };
        Ok(Some(Journal::read(path, file)?).filter(|journal| journal.length > 0))
    }

    /// Creates a journal. `partitions` holds (source start offset, target end offset) pairs.
    pub fn create(
        path: &Path,
        notes: JournalMeta,
        partitions: &[(i64, i64)],
    ) -> anyhow::Result<Journal> {
        let file = frames::open_locked(path, true)?.context("the journal is missing")?;
        let mut journal = Journal::read(path, file)?;
        if journal.length > 0 {
            return Err(frames::already_running_error().into());
        }

        journal.write_meta(JournalMeta {
            version: VERSION,
            ..notes
        })?;

        for (partition, &(start, target_end)) in (0..).zip(partitions) {
            journal.begin(partition, start)?;
            journal.take(
                partition,
                JournalStep::Arrive {
                    skip: target_end,
                    count: 0,
                },
            )?;
        }

        journal.sync()?;
        ottla_sys::files::sync_parent(path)
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(journal)
    }

    fn read(path: &Path, file: File) -> anyhow::Result<Journal> {
        Journal::read_with(path, file, &mut |_, _, _| {})
    }

    fn read_with(
        path: &Path,
        file: File,
        arrived: &mut dyn FnMut(i32, Range<i64>, i64),
    ) -> anyhow::Result<Journal> {
        let mut journal = Journal {
            path: path.to_owned(),
            file,
            length: 0,
            notes: JournalMeta::default(),
            lanes: BTreeMap::new(),
            unwritten: Vec::new(),
        };
        journal.replay(arrived)?;
        Ok(journal)
    }

    /// Builds the state from the file, and calls `arrived` as [`PartitionState::take`] does.
    fn replay(&mut self, arrived: &mut dyn FnMut(i32, Range<i64>, i64)) -> anyhow::Result<()> {
        let path = self.path.display();
        let unreadable = || format!("cannot read {path}");
        let damaged = || {
            Failure::new(format!("the journal {path} is damaged"))
                .advise("delete it, and copy again to a new target")
        };
        let mut file = BufReader::new(&self.file);
        file.rewind().with_context(unreadable)?;
        self.length = 0;
        self.lanes = BTreeMap::new();

        loop {
            match frames::read(&mut file, &mut self.length).with_context(unreadable)? {
                FrameRead::Frame(METADATA_FRAME, content) => {
                    self.notes = serde_json::from_slice(&content).map_err(|_| damaged())?;
                    if self.notes.version != VERSION {
                        return Err(
                            Failure::new(format!("{path} was written by a newer release"))
                                .advise("use that release to resume")
                                .into(),
                        );
                    }
                }
                FrameRead::Frame(STEPS_FRAME, content) => {
                    let mut rest = &content[..];
                    while !rest.is_empty() {
                        let (partition, step) = decode(&mut rest).ok_or_else(damaged)?;
                        let partition_state = self.lanes.entry(partition).or_default();
                        partition_state
                            .take(step, &mut |offsets, target| {
                                arrived(partition, offsets, target)
                            })
                            .ok_or_else(damaged)?;
                    }
                }
                // Records are sent only after their frame is synced, so ignore a torn frame.
                FrameRead::End | FrameRead::Truncated => return Ok(()),
                // After a power loss, a torn frame may also have holes and be followed by zeros.
                FrameRead::Damaged if is_all_zeros(&mut file).with_context(unreadable)? => {
                    return Ok(());
                }
                FrameRead::Damaged | FrameRead::Frame(..) => return Err(damaged().into()),
            }
        }
    }

    pub fn notes(&self) -> &JournalMeta {
        &self.notes
    }

    pub fn write_meta(&mut self, notes: JournalMeta) -> anyhow::Result<()> {
        self.append(METADATA_FRAME, &serde_json::to_vec(&notes)?)?;
        self.notes = notes;
        Ok(())
    }

    pub(super) fn has_partition(&self, partition: i32) -> bool {
        self.lanes.contains_key(&partition)
    }

    pub(super) fn partition_state(&self, partition: i32) -> &PartitionState {
        static UNUSED: PartitionState = PartitionState {
            read: 0,
            in_doubt: VecDeque::new(),
            target_end: 0,
            epochs: 0,
            arrived: 0,
            missed: Vec::new(),
        };
        self.lanes.get(&partition).unwrap_or(&UNUSED)
    }

    /// Starts copying a partition from source offset `start`.
    pub(super) fn begin(&mut self, partition: i32, start: i64) -> anyhow::Result<()> {
        self.take(
            partition,
            JournalStep::Miss {
                start: 0,
                count: start,
            },
        )?;
        self.take(
            partition,
            JournalStep::Send {
                skip: start,
                count: 0,
            },
        )
    }

    /// Applies a step in memory. [`Journal::sync`] stores it.
    pub(super) fn take(&mut self, partition: i32, step: JournalStep) -> anyhow::Result<()> {
        let partition_state = self.lanes.entry(partition).or_default();
        partition_state
            .take(step, &mut |_, _| {})
            .with_context(|| format!("partition {partition} does not match the journal"))?;
        let (kind, skip, count) = match step {
            JournalStep::Send { skip, count } => (0, skip, count),
            JournalStep::Arrive { skip, count } => (1, skip, count),
            JournalStep::Abandon => (2, 0, 0),
            JournalStep::Miss { start, count } => (3, start, count),
        };
        // A step is stored as four unsigned varints.
        for number in [kind, partition.into(), skip, count] {
            let mut number = number.cast_unsigned();
            while number >= 0x80 {
                self.unwritten.push(number as u8 | 0x80);
                number >>= 7;
            }
            self.unwritten.push(number as u8);
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> anyhow::Result<()> {
        if !self.unwritten.is_empty() {
            self.append(STEPS_FRAME, &self.unwritten.clone())?;
            self.unwritten.clear();
        }
        Ok(())
    }

    fn append(&mut self, kind: u8, content: &[u8]) -> anyhow::Result<()> {
        let mut end = self.length;
        // Truncate first, to remove the remains of an interrupted write.
        let written = self
            .file
            .set_len(end)
            .and_then(|()| frames::write(&self.file, &mut end, kind, content));
        written
            .and_then(|()| self.file.sync_data())
            .with_context(|| format!("cannot write {}", self.path.display()))?;
        self.length = end;
        Ok(())
    }

    /// Counts the copied records that the target has deleted but the source still has. `starts`
    /// holds each partition's log start offset in both. Considers only persisted steps.
    pub(super) fn count_deleted(&self, starts: &[(i64, i64)]) -> anyhow::Result<i64> {
        let mut deleted = 0_i64;
        Journal::read_with(
            &self.path,
            self.file.try_clone()?,
            &mut |partition, source, target| {
                let Some(&(source_start, target_start)) = starts.get(partition as usize) else {
                    return;
                };
                // The records from `source.start` to `end` are below the log start of the target.
                let end = source
                    .end
                    .min(source.start.saturating_add(target_start - target));
                deleted = deleted
                    .saturating_add(end.saturating_sub(source.start.max(source_start)).max(0));
            },
        )?;
        Ok(deleted)
    }

    /// Translates group offsets from the source to the target. Each maps to the first copied record
    /// at or after it, or else to the end of the copy.
    pub fn translate(&mut self, groups: &mut GroupOffsets) -> anyhow::Result<()> {
        let mut waiting: BTreeMap<i32, Vec<&mut i64>> = BTreeMap::new();
        for (partition, committed) in groups.values_mut().flatten() {
            waiting
                .entry(*partition)
                .or_default()
                .push(&mut committed.offset);
        }

        // Sort in descending order, so that the lowest offset can be popped.
        waiting
            .values_mut()
            .for_each(|offsets| offsets.sort_unstable_by(|a, b| b.cmp(a)));
        self.sync()?;

        self.replay(&mut |partition, source, target| {
            let Some(offsets) = waiting.get_mut(&partition) else {
                return;
            };
            while let Some(offset) = offsets.pop_if(|offset| **offset < source.end) {
                *offset = target + ((*offset).max(source.start) - source.start);
            }
        })?;

        for (partition, offsets) in waiting {
            offsets
                .into_iter()
                .for_each(|offset| *offset = self.partition_state(partition).target_end);
        }

        Ok(())
    }
}

/// Consumes one step, stored as four unsigned varints, and returns it with its partition.
fn decode(rest: &mut &[u8]) -> Option<(i32, JournalStep)> {
    let mut number = || {
        let length = rest.iter().take(9).position(|byte| *byte < 0x80)? + 1;
        Some(
            rest.split_off(..length)?
                .iter()
                .rev()
                .fold(0, |number, byte| number << 7 | i64::from(byte & 0x7f)),
        )
    };

    let kind = number()?;
    let partition = number()?;
    let skip = number()?;
    let count = number()?;
    let step = match kind {
        0 => JournalStep::Send { skip, count },
        1 => JournalStep::Arrive { skip, count },
        2 => JournalStep::Abandon,
        3 => JournalStep::Miss { start: skip, count },
        _ => return None,
    };
    Some((partition.try_into().ok()?, step))
}

fn is_all_zeros(file: &mut dyn BufRead) -> std::io::Result<bool> {
    loop {
        let bytes = file.fill_buf()?;
        if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
            return Ok(bytes.is_empty());
        }
        let length = bytes.len();
        file.consume(length);
    }
}
