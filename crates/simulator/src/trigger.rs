//! Fault triggers, which kill or pause a node, or fail its disk, in the middle of an operation.
//!
//! A restarted node repeats interrupted work, so a trigger can re-arm and fire one I/O operation
//! later each time. That hits crash windows as short as a single operation.

use std::path::Path;

use ottla_wire::common::random::Random;

use crate::chance::pick;
use crate::kernel::disk::Health;
use crate::kernel::{FileOperation, MILLISECOND};
use crate::store::Operation;

/// How many times a repeating trigger re-arms.
const MAX_REARMS: u64 = 8;

/// The log message that distinguishes a rebuild from a truncation, whose file operations match.
pub(crate) const REBUILD_LOG_MESSAGE: &str = "continuing the log after its remote segments";

/// A multi-step file or object store activity that a fault trigger can interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeActivity {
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
    Upload,
    /// Raising the log start, and deleting the objects below it.
    Expiry,
    /// Restarting a replica's log at the end of a remote segment.
    Rebuild,
}

impl NodeActivity {
    /// Infers the node's activity from a file operation and its path, if possible.
    pub(crate) fn from_file_operation(
        operation: FileOperation,
        path: &Path,
    ) -> Option<NodeActivity> {
        let name = path.file_name()?.to_str()?;
        Some(match operation {
            FileOperation::Create if name.starts_with("log-start-offset-checkpoint") => {
                NodeActivity::Expiry
            }
            FileOperation::Create if name.ends_with(".part") => NodeActivity::Snapshot,
            FileOperation::Create if name.ends_with(".cleaned") => NodeActivity::Compaction,
            FileOperation::Create if name.ends_with("-future") => NodeActivity::Move,
            FileOperation::Create if name.ends_with(".log") => NodeActivity::Roll,
            FileOperation::Truncate if name.ends_with(".log") => NodeActivity::Truncation,
            FileOperation::Rename if name.ends_with(".deleted") || name.ends_with("-delete") => {
                NodeActivity::Deletion
            }
            _ => return None,
        })
    }

    /// Infers the node's activity from an object store request.
    pub(crate) fn from_store_request(operation: Operation, key: &str) -> Option<NodeActivity> {
        match operation {
            Operation::Put if key.ends_with(".log") => Some(NodeActivity::Upload),
            Operation::Delete => Some(NodeActivity::Expiry),
            _ => None,
        }
    }
}

/// The fault that a trigger injects into its node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TriggerAction {
    Kill,
    PowerCut,
    /// Pause the node until it loses leadership, then let it resume the interrupted work.
    Pause,
    Disk(Health),
}

#[derive(Debug)]
pub(crate) struct FaultTrigger {
    pub(crate) machine: usize,
    pub(crate) work: NodeActivity,
    pub(crate) blow: TriggerAction,
    /// How many occurrences of the activity to skip, and then how many operations, before firing.
    spared: u64,
    operations: u64,
    /// The number of operations since the targeted occurrence of the activity began.
    counted: Option<u64>,
    repeats: u64,
    /// The delay between the triggering operation and the fault.
    delay_ns: u64,
    pub(crate) strikes_at_ns: Option<u64>,
}

impl FaultTrigger {
    pub(crate) fn new(machine: usize, work: NodeActivity, random: &mut Random) -> FaultTrigger {
        let (spared, most_operations) = match work {
            NodeActivity::Roll | NodeActivity::Deletion => (random.below(6), 12),
            NodeActivity::Upload | NodeActivity::Expiry => {
                (random.below(2), pick(random, &[4, 16]))
            }
            NodeActivity::Rebuild => (0, pick(random, &[10, 40])),
            NodeActivity::Start | NodeActivity::Stop | NodeActivity::Move => (0, 80),
            NodeActivity::Truncation
            | NodeActivity::Compaction
            | NodeActivity::Snapshot
            | NodeActivity::Installation => (0, pick(random, &[10, 20])),
        };

        let delay_ns = if random.one_in(4) {
            random.below(5000 * MILLISECOND)
        } else {
            0
        };
        let operations = random.below(most_operations);

        let disk = TriggerAction::Disk(pick(
            random,
            &[
                Health::Broken,
                Health::Broken,
                Health::ReadOnly,
                Health::Full(0),
            ],
        ));

        let blow = pick(
            random,
            &[TriggerAction::Kill, TriggerAction::PowerCut, disk],
        );
        let blow = if matches!(
            work,
            NodeActivity::Upload | NodeActivity::Expiry | NodeActivity::Rebuild
        ) && random.one_in(3)
        {
            TriggerAction::Pause
        } else {
            blow
        };

        let once = FaultTrigger {
            machine,
            work,
            blow,
            spared,
            operations,
            counted: None,
            repeats: 0,
            delay_ns,
            strikes_at_ns: None,
        };

        match blow {
            TriggerAction::Kill | TriggerAction::PowerCut if random.one_in(2) => FaultTrigger {
                operations: operations.saturating_sub(MAX_REARMS),
                repeats: MAX_REARMS,
                delay_ns: 0,
                ..once
            },
            _ => once,
        }
    }

    /// Returns the re-armed trigger to use after this one has fired.
    pub(crate) fn rearm(&self) -> Option<FaultTrigger> {
        let repeats = self.repeats.checked_sub(1)?;
        Some(FaultTrigger {
            operations: self.operations + 1,
            counted: None,
            repeats,
            strikes_at_ns: None,
            ..*self
        })
    }

    pub(crate) fn on_activity_start(&mut self, work: NodeActivity) {
        if work == self.work {
            self.counted = self.counted.or((self.spared == 0).then_some(0));
            self.spared = self.spared.saturating_sub(1);
        }
    }

    pub(crate) fn count_operation(&mut self, now_ns: u64) {
        if self.counted == Some(self.operations) {
            self.strikes_at_ns = Some(now_ns + self.delay_ns);
        }
        self.counted = self.counted.map(|counted| counted + 1);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_log_announces_its_rebuild() {
        assert!(
            include_str!("../../server/log/src/storage/log/continuation.rs")
                .contains(super::REBUILD_LOG_MESSAGE)
        );
    }
}
