//! Checks the elections in which no replica is in sync or eligible: the most complete log must win.
//!
//! The logs are read when the election is committed. No follower has truncated by then, because the
//! checker sees committed metadata before any other node does.

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};
use ottla_wire::protocol::batch::BatchHeader;

use super::{InvariantChecker, Node, PartitionKey, segments};
use crate::violation::require;

/// How long a broker must have been unfenced and reachable for its log to count in an election.
const REPORTING_TIME_MS: i64 = 5000;

/// A running broker whose disks work.
pub(crate) struct Candidate {
    pub(crate) node: Node,
    /// The wall clock time since which it can reach the active controller.
    pub(crate) reachable_since_ms: i64,
}

/// An election of a replica that was neither in the ISR nor in the ELR.
struct Election {
    key: PartitionKey,
    last_leader: Option<i32>,
    result: PartitionRegistration,
    time_ms: i64,
    /// The brokers that had been unfenced for long enough to report their logs.
    unfenced: Vec<i32>,
}

#[derive(Default)]
pub(super) struct Elections {
    /// Since when each broker has been unfenced under the current active controller.
    unfenced_since_ms: BTreeMap<i32, i64>,
    unchecked: Vec<Election>,
}

/// Returns the leader of a partition, or else the last one. A change of `min.insync.replicas` makes
/// the controller forget it.
pub(super) fn last_known_leader(partition: &PartitionRegistration) -> Option<i32> {
    let leader = partition.has_leader().then_some(partition.leader);
    leader.or(partition.last_known_elr.first().copied())
}

impl Elections {
    /// Tracks since when each broker has been active, with the same broker epoch and controller.
    pub(super) fn track_brokers(&mut self, before: &MetadataImage, after: &MetadataImage) {
        // A new active controller has none of the reports that its predecessor got.
        if before.provenance.epoch != after.provenance.epoch {
            self.unfenced_since_ms.clear();
        }

        let epoch = |image: &MetadataImage, id| image.cluster.broker(id).map(|broker| broker.epoch);
        self.unfenced_since_ms
            .retain(|&id, _| after.cluster.is_active(id) && epoch(before, id) == epoch(after, id));
        for broker in after.cluster.brokers.values() {
            if broker.is_active() {
                self.unfenced_since_ms
                    .entry(broker.id)
                    .or_insert(after.provenance.timestamp_ms);
            }
        }
    }

    /// Queues an election for checking, with the brokers that were unfenced long enough to report
    /// their logs.
    pub(super) fn add(
        &mut self,
        key: PartitionKey,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
        time_ms: i64,
    ) {
        let unfenced = self
            .unfenced_since_ms
            .iter()
            .filter(|(_, since_ms)| **since_ms + REPORTING_TIME_MS <= time_ms)
            .map(|(&id, _)| id)
            .collect();
        self.unchecked.push(Election {
            key,
            last_leader: last_known_leader(old),
            result: new.clone(),
            time_ms,
            unfenced,
        });
    }
}

/// What decides how complete a replica's log is.
#[derive(Default)]
struct LogShape {
    /// The leader epoch of each batch, by its last offset.
    epochs: BTreeMap<i64, i32>,
    end_offset: i64,
}

impl LogShape {
    fn last_epoch(&self) -> Option<i32> {
        self.epochs.values().next_back().copied()
    }

    /// A later epoch counts before a higher offset, because its leader replaced the older tail.
    fn is_more_complete_than(&self, other: &LogShape) -> bool {
        match (self.last_epoch(), other.last_epoch()) {
            (None, _) => false,
            (Some(_), None) => self.end_offset > other.end_offset,
            (own, others) => (own, self.end_offset) > (others, other.end_offset),
        }
    }

    fn diverges_from(&self, other: &LogShape) -> bool {
        let differs = |(offset, epoch): (&i64, &i32)| {
            let at_offset = other.epochs.get(offset);
            // Batches of different leaders need not end at the same offsets.
            let before = other.epochs.range(..offset).next_back();
            let after = other.epochs.range(offset..).next();
            at_offset.is_some_and(|others| others != epoch)
                || before.is_some_and(|(_, earlier)| earlier > epoch)
                || after.is_some_and(|(_, later)| later < epoch)
        };
        self.epochs.iter().any(differs)
    }

    fn describe(&self) -> String {
        let epoch = self.last_epoch().unwrap_or(-1);
        format!("ends at {} in epoch {epoch}", self.end_offset)
    }
}

impl InvariantChecker {
    pub(crate) fn has_unchecked_elections(&self) -> bool {
        !self.elections.unchecked.is_empty()
    }

    /// Checks the elections since the last call. `candidate` looks a broker up by its ID.
    pub(crate) fn check_elections(
        &mut self,
        candidate: impl Fn(&MetadataImage, i32) -> Option<Candidate>,
    ) -> Result<()> {
        for election in std::mem::take(&mut self.elections.unchecked) {
            let image = self.image();
            let replicas = election.result.replicas.iter();
            let candidates = replicas
                .filter_map(|&id| Some((id, candidate(&image, id)?)))
                .collect();
            self.check_election(&election, &candidates)?;
        }
        Ok(())
    }

    /// Fails if a replica that should have been considered has a more complete log than the winner.
    fn check_election(
        &mut self,
        election: &Election,
        candidates: &BTreeMap<i32, Candidate>,
    ) -> Result<()> {
        let (_, index) = election.key;
        let topic = self.ledgers[&election.key].topic.clone();
        let mut logs = BTreeMap::new();
        for (&id, candidate) in candidates {
            if !self.is_replica_damaged(id, &topic, index)
                && let Some(log) = self.log_before(election, &candidate.node)?
            {
                logs.insert(id, log);
            }
        }

        let leader = election.result.leader;
        let Some(elected) = logs.get(&leader) else {
            return Ok(());
        };
        self.record_coverage("elections without an eligible replica");

        for (id, log) in &logs {
            let has_reported = election.unfenced.contains(id)
                && candidates[id].reachable_since_ms + REPORTING_TIME_MS <= election.time_ms;
            let has_diverged = election.last_leader.is_some_and(|last_leader| {
                logs.get(&last_leader)
                    .is_none_or(|last_leader_log| log.diverges_from(last_leader_log))
            });
            let is_contender = Some(*id) == election.last_leader || (has_reported && !has_diverged);
            require!(
                !(is_contender && log.is_more_complete_than(elected)),
                "the_most_complete_log_leads",
                "{topic}-{index}: node {leader} is elected and {}, but node {id} {}",
                elected.describe(),
                log.describe()
            );
        }
        Ok(())
    }

    /// Reads a replica's log without what the new leader has appended since the election. Returns
    /// `None` if a disk that had failed has a second copy, because the node may use either.
    fn log_before(&self, election: &Election, node: &Node) -> Result<Option<LogShape>> {
        let (topic_id, index) = election.key;
        let topic = &self.ledgers[&election.key].topic;
        let mut log = LogShape::default();
        let directories = segments::directories(&node.log_dirs, topic, topic_id, index);
        let directory = match &directories[..] {
            [] => return Ok(Some(log)),
            [directory] => directory,
            _ => return Ok(None),
        };

        log.end_offset = segments::base_offsets(directory).pop().unwrap_or(0);
        for batch in segments::batches(directory, 0, &node.damage).values() {
            let header = BatchHeader::parse(batch)?;
            if header.partition_leader_epoch < election.result.leader_epoch {
                log.epochs
                    .insert(header.last_offset(), header.partition_leader_epoch);
                log.end_offset = log.end_offset.max(header.next_offset());
            }
        }
        Ok(Some(log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a log with one record of each of these leader epochs.
    fn log(epochs: &[i32]) -> LogShape {
        LogShape {
            epochs: (0..).zip(epochs.iter().copied()).collect(),
            end_offset: epochs.len() as i64,
        }
    }

    #[test]
    fn a_later_epoch_counts_before_a_higher_offset() {
        assert!(log(&[0, 0, 0]).is_more_complete_than(&log(&[0, 0])));
        assert!(log(&[0, 1]).is_more_complete_than(&log(&[0, 0, 0])));
        assert!(log(&[0]).is_more_complete_than(&log(&[])));
        assert!(!log(&[0, 0]).is_more_complete_than(&log(&[0, 0])));
        assert!(!log(&[]).is_more_complete_than(&log(&[])));
    }

    #[test]
    fn a_longer_or_compacted_log_has_not_diverged() {
        let mut compacted = log(&[0, 0, 1, 1]);
        compacted.epochs.remove(&1);

        assert!(!log(&[0, 0, 1, 1, 2]).diverges_from(&compacted));
        assert!(!log(&[0, 0, 1]).diverges_from(&log(&[])));
        assert!(log(&[0, 0, 0, 0, 0]).diverges_from(&compacted));
        assert!(log(&[0, 2]).diverges_from(&compacted));
    }
}
