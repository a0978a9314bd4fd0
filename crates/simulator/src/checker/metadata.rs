//! The reference metadata log: every batch that a leader reported as committed, replayed.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use ottla_log::metadata::image::{MetadataImage, Provenance};
use ottla_log::metadata::loader::{CommittedBatch, MetadataLoader};
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::raft::control::{BatchContent, RaftRecord, read_batches};
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::raft::snapshot::{Snapshot, SnapshotId};
use ottla_log::raft::voters::{ReplicaKey, VoterSet};
use ottla_wire::protocol::batch::BatchHeader;

use super::{Node, segments};
use crate::violation::require;

/// The images before and after a batch.
pub(super) type ImageChange = (Arc<MetadataImage>, Arc<MetadataImage>);

pub(super) struct Metadata {
    batches: BTreeMap<i64, Bytes>,
    loader: MetadataLoader,
    /// The metadata images, by the offset of their last record.
    images: BTreeMap<i64, Arc<MetadataImage>>,
    /// Snapshots ahead of the reference log, to verify later, with the ids of their nodes.
    early_snapshots: Vec<(i32, Arc<MetadataImage>)>,
    pub(super) voters: Option<VoterSet>,
    leaders: BTreeMap<i32, i32>,
    /// The votes cast, keyed by (voter, epoch).
    votes: BTreeMap<(i32, i32), ReplicaKey>,
}

fn parse(values: Vec<Bytes>) -> Result<Vec<MetadataRecord>> {
    values
        .into_iter()
        .map(|value| Ok(MetadataRecord::from_value(value)?.0))
        .collect()
}

impl Metadata {
    pub(super) fn new() -> Metadata {
        let (batches, images, early_snapshots, voters, leaders, votes) = Default::default();
        Metadata {
            batches,
            loader: MetadataLoader::new(Arc::default()),
            images,
            early_snapshots,
            voters,
            leaders,
            votes,
        }
    }

    pub(super) fn image(&self) -> &Arc<MetadataImage> {
        self.loader.image()
    }

    pub(super) fn end_offset(&self) -> i64 {
        self.loader.last_offset() + 1
    }

    pub(super) fn leader(&self) -> Option<i32> {
        self.leaders.values().next_back().copied()
    }

    /// Returns whether a node's log has reached the latest epoch. Until then its tail may diverge.
    pub(super) fn is_node_in_latest_epoch(&self, node: &Node) -> bool {
        const RECENT_OFFSETS: i64 = 100;
        let last = segments::batches(
            &node.metadata_log,
            self.end_offset() - RECENT_OFFSETS,
            &node.damage,
        )
        .pop_last();
        last.and_then(|(_, batch)| BatchHeader::parse(&batch).ok())
            .is_some_and(|header| header.partition_leader_epoch >= self.image().provenance.epoch)
    }

    /// Compares a range of a node's log with the reference log, and replays the new batches.
    pub(super) fn committed(
        &mut self,
        node: &Node,
        from: i64,
        high_watermark: i64,
    ) -> Result<Vec<ImageChange>> {
        let stored = segments::batches(
            &node.metadata_log,
            from.min(self.end_offset()),
            &node.damage,
        );
        let node = node.id;
        let mut changes = Vec::new();

        for (&offset, batch) in stored.range(..high_watermark) {
            if offset == self.end_offset() {
                changes.extend(self.replay(batch)?);
                self.batches.insert(offset, batch.clone());
            }
            require!(
                self.batches.get(&offset) == Some(batch),
                "committed_metadata_stays",
                "node {node} has another batch at {offset}"
            );
        }

        let end = self.end_offset();
        require!(
            end >= high_watermark,
            "committed_metadata_stays",
            "node {node} calls {high_watermark} committed, but has only {end}"
        );
        std::mem::take(&mut self.early_snapshots)
            .into_iter()
            .try_for_each(|(node, state)| self.compare(node, state))?;
        Ok(changes)
    }

    /// Applies a committed batch. Returns the images before and after it, if it produced a new one.
    fn replay(&mut self, bytes: &Bytes) -> Result<Option<ImageChange>> {
        let batch = read_batches(bytes).next().context("an empty batch")??;
        match batch.content {
            BatchContent::Control(records) => {
                for record in records {
                    if let RaftRecord::Voters(voters) = record {
                        self.change_voters(voters)?;
                    }
                }
                self.loader
                    .passed(batch.last_offset, batch.epoch, batch.timestamp_ms);
            }
            BatchContent::Data(values) => {
                let base_offset = batch.base_offset;
                let records = &parse(values)?;
                let loaded = self.loader.load(&CommittedBatch {
                    base_offset,
                    epoch: batch.epoch,
                    timestamp_ms: batch.timestamp_ms,
                    records,
                });
                require!(
                    loaded.is_ok(),
                    "controller_follows_the_log",
                    "the batch at {base_offset} does not apply: {loaded:?}"
                );
            }
        }

        let before = Arc::clone(self.image());
        let Some((_, after)) = self.loader.take() else {
            return Ok(None);
        };

        check_epochs_monotonic(&before, &after)?;
        self.images
            .insert(after.provenance.offset, Arc::clone(&after));
        Ok(Some((before, after)))
    }

    fn change_voters(&mut self, voters: VoterSet) -> Result<()> {
        let count_only_in_first = |set: &VoterSet, other: &VoterSet| {
            set.iter()
                .filter(|voter| !other.contains(voter.key))
                .count()
        };
        if let Some(before) = &self.voters {
            let changed =
                count_only_in_first(before, &voters) + count_only_in_first(&voters, before);
            require!(
                changed <= 1,
                "one_voter_changes_at_a_time",
                "{before:?} became {voters:?}"
            );
        }
        self.voters = Some(voters);
        Ok(())
    }

    /// Checks a snapshot that a node has written or fetched.
    pub(super) fn check_snapshot(
        &mut self,
        node: i32,
        id: SnapshotId,
        content: Vec<u8>,
    ) -> Result<()> {
        let snapshot = Snapshot::parse(&content.into());
        require!(
            snapshot.is_ok(),
            "images_are_equal",
            "node {node} has stored {id:?}, which cannot be read: {snapshot:?}"
        );
        let mut loader = MetadataLoader::new(Arc::default());
        loader.load_snapshot(
            &parse(snapshot?.values)?,
            Provenance {
                offset: id.end_offset - 1,
                epoch: id.epoch,
                timestamp_ms: 0,
            },
        )?;
        loader
            .take()
            .map_or(Ok(()), |(_, state)| self.compare(node, state))
    }

    fn compare(&mut self, node: i32, state: Arc<MetadataImage>) -> Result<()> {
        let offset = state.provenance.offset;
        if offset >= self.end_offset() {
            self.early_snapshots.push((node, state));
        } else if let Some((_, image)) = self.images.range(..=offset).next_back() {
            require!(
                image.same_state(&state),
                "images_are_equal",
                "node {node} has another state at {offset}"
            );
        }
        Ok(())
    }

    /// Checks that each epoch has one leader, and that a node votes for one candidate in it.
    pub(super) fn check_quorum_state(&mut self, node: i32, state: QuorumState) -> Result<()> {
        let epoch = state.epoch;
        if let Some(leader) = state.leader_id {
            let first = *self.leaders.entry(epoch).or_insert(leader);
            require!(
                first == leader,
                "one_leader_an_epoch",
                "{first} and {leader} lead in epoch {epoch}"
            );
        }

        if let Some(voted) = state.voted {
            let first = *self.votes.entry((node, epoch)).or_insert(voted);
            require!(
                first.id == voted.id,
                "one_vote_an_epoch",
                "node {node} votes for {} and {} in epoch {epoch}",
                first.id,
                voted.id
            );
        }

        Ok(())
    }
}

/// Checks the log end that a node reports against its files. A leader treats two logs as equal up
/// to an offset at which they have the same epoch.
pub(super) fn check_log_end(node: &Node, offset: i64, epoch: i32) -> Result<()> {
    let batches = segments::batches(&node.metadata_log, offset - 1, &node.damage);
    let node = node.id;
    if let Some((_, batch)) = batches.range(..offset).next_back() {
        let stored = BatchHeader::parse(batch)?.partition_leader_epoch;
        require!(
            stored == epoch,
            "fetches_name_the_true_epoch",
            "node {node} names epoch {epoch} before {offset}, but has {stored}"
        );
    }
    Ok(())
}

fn check_epochs_monotonic(before: &MetadataImage, after: &MetadataImage) -> Result<()> {
    for (topic, index, old, new) in super::changed_partitions(before, after) {
        // Each change raises the partition epoch, and a new leader also the leader epoch.
        let rises = new.partition_epoch > old.partition_epoch
            && new.leader_epoch >= old.leader_epoch + i32::from(new.leader != old.leader);
        require!(
            rises,
            "epochs_never_fall",
            "{}-{index}: {old:?} became {new:?}",
            topic.name
        );
    }

    for old in before.cluster.brokers.values() {
        require!(
            after
                .cluster
                .broker(old.id)
                .is_none_or(|new| new.epoch >= old.epoch),
            "epochs_never_fall",
            "broker {}",
            old.id
        );
    }

    Ok(())
}
