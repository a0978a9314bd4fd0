//! Waits until a node is in the middle of some work on its files, and then ends it or spoils a disk.

use std::path::Path;

use ottla_wire::common::random::Random;

use crate::chance::pick;
use crate::kernel::disk::Health;
use crate::kernel::{FileOperation, MILLISECOND};

/// Work that takes several file operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Start,
    Stop,
    Roll,
    Truncation,
    Compaction,
    Deletion,
    Move,
    Snapshot,
    /// Installing a snapshot from the leader.
    Installation,
}

impl Work {
    /// Returns the work that a file operation belongs to, where its path shows that.
    pub(crate) fn of(operation: FileOperation, path: &Path) -> Option<Work> {
        let name = path.file_name()?.to_str()?;
        Some(match operation {
            FileOperation::Create if name.ends_with(".part") => Work::Snapshot,
            FileOperation::Create if name.ends_with(".cleaned") => Work::Compaction,
            FileOperation::Create if name.ends_with("-future") => Work::Move,
            FileOperation::Create if name.ends_with(".log") => Work::Roll,
            FileOperation::Truncate if name.ends_with(".log") => Work::Truncation,
            FileOperation::Rename if name.ends_with(".deleted") || name.ends_with("-delete") => Work::Deletion,
            _ => return None,
        })
    }
}

/// What an ambush does to its node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Blow {
    Kill,
    PowerCut,
    Disk(Health),
}

#[derive(Debug)]
pub(crate) struct Ambush {
    pub(crate) machine: usize,
    work: Work,
    pub(crate) blow: Blow,
    /// The number of times that the work may still pass, and of operations in the fatal one.
    spared: u64,
    operations: u64,
    has_begun: bool,
    /// The time between that operation and the blow.
    delay_ns: u64,
    pub(crate) strikes_at_ns: Option<u64>,
}

impl Ambush {
    pub(crate) fn new(machine: usize, work: Work, random: &mut Random) -> Ambush {
        let (spared, most_operations) = match work {
            Work::Roll | Work::Deletion => (random.below(6), 12),
            Work::Start | Work::Stop | Work::Move => (0, 80),
            Work::Truncation | Work::Compaction | Work::Snapshot | Work::Installation => (0, pick(random, &[10, 20])),
        };
        let delay_ns = if random.one_in(4) { random.below(5000 * MILLISECOND) } else { 0 };
        let operations = random.below(most_operations);
        let disk = Blow::Disk(pick(random, &[Health::Broken, Health::Broken, Health::ReadOnly, Health::Full(0)]));
        let blow = pick(random, &[Blow::Kill, Blow::PowerCut, disk]);
        Ambush { machine, work, blow, spared, operations, has_begun: false, delay_ns, strikes_at_ns: None }
    }

    pub(crate) fn begins(&mut self, work: Work) {
        if work == self.work {
            self.has_begun |= self.spared == 0;
            self.spared = self.spared.saturating_sub(1);
        }
    }

    pub(crate) fn counts_operation(&mut self, now_ns: u64) {
        if self.has_begun && self.operations == 0 {
            self.strikes_at_ns.get_or_insert(now_ns + self.delay_ns);
        }
        self.operations = self.operations.saturating_sub(u64::from(self.has_begun));
    }
}
