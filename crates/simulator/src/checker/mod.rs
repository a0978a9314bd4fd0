//! The invariant checker, which observes a simulation run from outside.
//!
//! The checker sees network traffic, disks and client reports. When a node reports an offset as
//! committed, the checker reads those records from the node's disk and requires every later leader
//! and in-sync replica to have them.

pub(crate) mod balancer;
mod compaction;
pub(crate) mod durability;
pub(crate) mod elections;
pub(crate) mod files;
mod ledger;
mod metadata;
mod objects;
mod reports;
mod retention;
pub(crate) mod segments;
mod sessions;
mod shares;
mod tap;
mod tiers;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use anyhow::Result;
use ottla_log::metadata::image::{
    ConfigResource, MetadataImage, PartitionRegistration, TopicImage, directory,
};
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::VoterSet;
use ottla_wire::common::uuid::Uuid;

use self::durability::Durability;
use self::elections::{Elections, last_known_leader};
use self::ledger::ReferenceLog;
use self::metadata::Metadata;
use self::reports::ClientReports;
use self::retention::Limits;
use self::segments::{Record, Records};
use self::sessions::FetchOmission;
use self::tap::{Observation, TrafficDecoder};
use crate::damage::Damage;
use crate::kernel::ProcessId;
use crate::kernel::network::SocketId;
use crate::load::{
    ARCHIVE_TOPIC, INPUT_TOPIC, OUTPUT_TOPIC, RecordPosition, Report, Role, SHARE_GROUP,
    TIERING_TOPICS,
};
use crate::plan::MIN_INSYNC_REPLICAS;
use crate::violation::{Violation, require};

/// A topic ID and a partition index.
pub(crate) type PartitionKey = (Uuid, i32);

/// A running node process and its file locations.
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) process: ProcessId,
    pub(crate) log_dirs: Vec<PathBuf>,
    pub(crate) hung_log_dirs: Vec<PathBuf>,
    pub(crate) metadata_log: PathBuf,
    pub(crate) damage: Vec<Rc<Damage>>,
}

/// How a broker may have lost records since the cluster last converged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataLoss {
    /// The broker lost its unsynced writes.
    PowerCut,
    /// The broker lost a disk's data in a way that the controller detects.
    Noticed,
}

pub(crate) struct InvariantChecker {
    pub(crate) now_ns: u64,
    tap: TrafficDecoder,
    metadata: Metadata,
    ledgers: BTreeMap<PartitionKey, ReferenceLog>,
    reports: ClientReports,
    elections: Elections,
    had_unclean_election: bool,
    /// The highest offset that each process has reported as committed, for metadata and partitions.
    metadata_claims: BTreeMap<ProcessId, i64>,
    /// The processes that have fetched metadata.
    metadata_fetchers: BTreeSet<ProcessId>,
    claims: BTreeMap<(PartitionKey, ProcessId), i64>,
    /// The last high watermark seen per connection and partition (`None` for the metadata log).
    /// Responses are only ordered within a connection.
    last_watermarks: BTreeMap<(SocketId, Option<PartitionKey>), i64>,
    /// Lost records that a running process had reported as committed, and must therefore preserve.
    to_keep: Vec<(ProcessId, PartitionKey, i64, Record)>,
    /// The offset of the last committed record that each broker had at its start.
    at_start: BTreeMap<(i32, PartitionKey), i64>,
    /// Replicas that have joined the ISR and were not checked yet.
    joined: Vec<(PartitionKey, i32)>,
    /// Whether the brokers fsync every append.
    syncs_all: bool,
    pub(crate) amnesia: BTreeMap<i32, DataLoss>,
    /// The brokers that had a disk removed from `log.dirs` since the cluster last converged.
    unlisted: BTreeSet<i32>,
    /// The process behind each (broker id, broker epoch) seen in replica fetches.
    fetchers: BTreeMap<(i32, i64), ProcessId>,
    /// Broker, topic and partition of each replica deleted or corrupted since the last convergence.
    harmed_replicas: Vec<(i32, String, i32)>,
    /// The offsets of the DeleteRecords requests since the cluster last converged. They name their
    /// topic, so a retry also applies to one that was created again.
    requested_deletions: BTreeMap<(String, i32), i64>,
    /// Whether the operator has asked for unclean elections since the cluster last converged.
    pub(crate) is_unclean_election_requested: bool,
    /// The brokers that stopped cleanly and have not registered since.
    pub(crate) stopped_cleanly: BTreeSet<i32>,
    /// Whether the object store or a connection to it had a fault since the cluster last converged.
    pub(crate) store_was_disturbed: bool,
    /// The objects in the bucket that belong to no partition.
    unknown_objects: BTreeSet<String>,
    /// Coverage counters: how often the run has hit each rare scenario.
    pub(crate) reached: BTreeMap<&'static str, u64>,
}

/// Returns the topic, index, old and new registration of each partition that is in both images and
/// differs.
fn changed_partitions<'a>(
    before: &'a MetadataImage,
    after: &'a MetadataImage,
) -> impl Iterator<
    Item = (
        &'a Arc<TopicImage>,
        i32,
        &'a PartitionRegistration,
        &'a PartitionRegistration,
    ),
> {
    after.topics.iter().flat_map(move |topic| {
        let old_topic = before
            .topics
            .topic_by_id(topic.id)
            .filter(|old| !Arc::ptr_eq(old, topic));
        let pairs = old_topic
            .into_iter()
            .flat_map(|old| &old.partitions)
            .filter_map(move |(&index, old)| {
                Some((topic, index, &**old, &**topic.partition(index)?))
            });
        pairs.filter(|(_, _, old, new)| old != new)
    })
}

/// Returns whether a stopping broker has handed over some, but not all, transferable leaderships.
fn is_step_of_handover(before: &MetadataImage, after: &MetadataImage) -> bool {
    let is_stopping = |id: &i32| {
        after
            .cluster
            .broker(*id)
            .is_some_and(|broker| broker.in_controlled_shutdown && !broker.fenced)
    };
    let mut former_leaders = changed_partitions(before, after)
        .filter(|(_, _, old, new)| old.leader != new.leader)
        .map(|(_, _, old, _)| old.leader);
    let all_partitions = || {
        after
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values())
    };
    former_leaders.find(is_stopping).is_some_and(|id| {
        all_partitions().any(|partition| partition.leader == id && partition.isr.len() > 1)
    })
}

/// Returns whether a partition gets a leader that was neither in sync nor eligible.
fn is_unclean_election(old: &PartitionRegistration, new: &PartitionRegistration) -> bool {
    new.has_leader()
        && new.leader_epoch != old.leader_epoch
        && !old.isr.contains(&new.leader)
        && !old.elr.contains(&new.leader)
}

/// Returns whether a partition gets a leader although all eligible replicas have lost their disks.
fn replaces_recreated_replica(
    image: &MetadataImage,
    old: &PartitionRegistration,
    new: &PartitionRegistration,
) -> bool {
    let has_lost_disk = |&id: &i32| match old.directory(id) {
        // A replica that was handed over returns with its log.
        Some(directory::LOST) => id != new.leader,
        assigned => assigned
            .zip(image.cluster.broker(id))
            .is_some_and(|(assigned, broker)| !broker.has_online_directory(assigned)),
    };
    let eligible = [&old.isr, &old.elr, &old.last_known_elr]
        .into_iter()
        .find(|ids| !ids.is_empty());
    !old.has_leader()
        && new.has_leader()
        && eligible.is_some_and(|ids| ids.iter().all(has_lost_disk))
}

impl InvariantChecker {
    pub(crate) fn new(syncs_all: bool) -> InvariantChecker {
        InvariantChecker {
            now_ns: 0,
            tap: TrafficDecoder::default(),
            metadata: Metadata::new(),
            ledgers: BTreeMap::new(),
            reports: ClientReports::default(),
            elections: Elections::default(),
            had_unclean_election: false,
            metadata_claims: BTreeMap::new(),
            metadata_fetchers: BTreeSet::new(),
            claims: BTreeMap::new(),
            last_watermarks: BTreeMap::new(),
            to_keep: Vec::new(),
            at_start: BTreeMap::new(),
            joined: Vec::new(),
            syncs_all,
            amnesia: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            fetchers: BTreeMap::new(),
            harmed_replicas: Vec::new(),
            requested_deletions: BTreeMap::new(),
            is_unclean_election_requested: false,
            stopped_cleanly: BTreeSet::new(),
            store_was_disturbed: false,
            unknown_objects: BTreeSet::new(),
            reached: BTreeMap::new(),
        }
    }

    /// Returns the newest committed metadata.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(self.metadata.image())
    }

    pub(crate) fn follows_the_quorum(&self, node: &Node) -> bool {
        self.metadata.is_node_in_latest_epoch(node)
    }

    pub(crate) fn active_controller(&self) -> Option<i32> {
        self.metadata.leader()
    }

    pub(crate) fn voters(&self) -> Option<&VoterSet> {
        self.metadata.voters.as_ref()
    }

    pub(crate) fn committed_records(&self) -> usize {
        self.ledgers
            .values()
            .map(|ledger| ledger.records.len())
            .sum()
    }

    /// Returns the names of the partitions in which an election was allowed to lose records.
    pub(crate) fn permitted_losses(&self) -> Vec<String> {
        self.ledgers
            .values()
            .filter(|ledger| ledger.may_have_lost)
            .map(|ledger| format!("{}-{}", ledger.topic, ledger.partition))
            .collect()
    }

    /// Returns whether a replica was ever elected that was not known to have all records.
    pub(crate) fn had_unclean_election(&self) -> bool {
        self.had_unclean_election || !self.permitted_losses().is_empty()
    }

    pub(crate) fn record_coverage(&mut self, place: &'static str) {
        *self.reached.entry(place).or_default() += 1;
    }

    pub(crate) fn is_committed(&self, key: PartitionKey, offset: i64) -> bool {
        self.ledgers
            .get(&key)
            .is_some_and(|ledger| offset < ledger.end())
    }

    /// Returns whether a node has the committed records at these offsets, and must keep them.
    pub(crate) fn has(
        &self,
        node: &Node,
        key: PartitionKey,
        offsets: &RangeInclusive<i64>,
    ) -> bool {
        let ledger = &self.ledgers[&key];
        let (first, last) = offsets.clone().into_inner();
        let replica = self.replica(node, key, first);
        let is_whole = ledger.find_mismatch(&replica, first, last + 1).is_none()
            && replica.range(last..).next().is_some();
        is_whole && !ledger.may_lose && first >= ledger.deletable_below.min(ledger.end())
    }

    pub(crate) fn has_offset(&self, node: &Node, key: PartitionKey, offset: i64) -> bool {
        self.replica(node, key, offset).contains_key(&offset)
    }

    /// Returns whether a node's disks have this record, committed or not.
    pub(crate) fn has_value(&self, node: &Node, place: &RecordPosition, value: &str) -> bool {
        let topic = self.metadata.image().topics.topic(&place.topic);
        topic.is_some_and(|topic| {
            let directories =
                segments::directories(&node.log_dirs, &topic.name, topic.id, place.partition);
            directories
                .iter()
                .flat_map(|directory| segments::read_records(directory, 0, &node.damage))
                .any(|(_, record)| record.value.as_deref() == Some(value.as_bytes()))
        })
    }

    pub(crate) fn fetched_bytes(&self, key: PartitionKey) -> u64 {
        self.ledgers[&key].fetched_bytes
    }

    /// Returns the topics that were compacted at some time.
    pub(crate) fn ever_compacted(&self) -> impl Iterator<Item = &str> {
        self.ledgers
            .values()
            .filter(|ledger| ledger.compactable_below > 0)
            .map(|ledger| &*ledger.topic)
    }

    pub(crate) fn note_data_loss(&mut self, broker: i32, amnesia: DataLoss) {
        let worst = self.amnesia.entry(broker).or_insert(amnesia);
        *worst = amnesia.max(*worst);
        if amnesia == DataLoss::PowerCut {
            for ledger in self.ledgers.values_mut() {
                ledger.durability.on_power_cut(broker);
            }
        } else {
            self.stopped_cleanly.remove(&broker);
        }
    }

    pub(crate) fn on_log_dir_removed(&mut self, broker: i32) {
        self.unlisted.insert(broker);
        self.note_data_loss(broker, DataLoss::Noticed);
    }

    /// Records that a replica was deleted or corrupted, and so may have lost records.
    pub(crate) fn mark_replica_damaged(&mut self, broker: i32, topic: &str, partition: i32) {
        self.at_start.retain(|(id, key), _| {
            (*id, &*self.ledgers[key].topic, key.1) != (broker, topic, partition)
        });
        self.harmed_replicas
            .push((broker, topic.to_owned(), partition));
    }

    fn is_replica_damaged(&self, broker: i32, topic: &str, partition: i32) -> bool {
        self.harmed_replicas
            .iter()
            .any(|(id, name, index)| (*id, &**name, *index) == (broker, topic, partition))
    }

    /// Returns the partition's end offset if `of_all` is set, or else an offset near the end.
    pub(crate) fn offset_after(&self, key: PartitionKey, of_all: bool) -> Option<i64> {
        let ledger = self.ledgers.get(&key)?;
        let most = *ledger.records.keys().nth(ledger.records.len() * 3 / 4)?;
        Some(if of_all { ledger.end() } else { most })
    }

    pub(crate) fn allow_deletion(&mut self, key: PartitionKey, below: i64) {
        if let Some(ledger) = self.ledgers.get_mut(&key) {
            ledger.deletable_below = ledger.deletable_below.max(below);
            let name = (ledger.topic.clone(), ledger.partition);
            let requested = self.requested_deletions.entry(name).or_default();
            *requested = below.max(*requested);
        }
    }

    /// Inspects sent bytes, and returns whether they request a snapshot. `node` is the sender, if
    /// it is a cluster node.
    pub(crate) fn sent(
        &mut self,
        node: Option<&Node>,
        connection: SocketId,
        is_server: bool,
        bytes: &[u8],
    ) -> Result<bool> {
        let mut wants_snapshot = false;
        let is_on_hung_disk = |key: PartitionKey| {
            let replica = node.zip(self.ledgers.get(&key));
            replica.is_some_and(|(node, ledger)| {
                !segments::directories(&node.hung_log_dirs, &ledger.topic, key.0, key.1).is_empty()
            })
        };

        for claim in self
            .tap
            .sent(connection, is_server, bytes, is_on_hung_disk)?
        {
            let Some(node) = node else { continue };
            match claim {
                Observation::WantsSnapshot => wants_snapshot = true,
                Observation::Hurries => self.record_coverage("hurried fetch sessions"),
                Observation::Fetched(key, bytes) => {
                    self.ledgers
                        .entry(key)
                        .and_modify(|ledger| ledger.fetched_bytes += bytes);
                }
                Observation::Omitted(key, omission) => {
                    self.check_fetch_omission(node, key, omission)?
                }
                Observation::Served {
                    key,
                    batches,
                    aborted,
                    is_shared,
                } => {
                    let counts_as = if is_shared {
                        "remote reads of a share group"
                    } else {
                        "remote reads"
                    };
                    self.served(node, key, &batches, aborted.as_deref(), counts_as);
                }
                Observation::Acquired {
                    group,
                    key,
                    offsets,
                    delivery_count,
                } => {
                    let topic = self.metadata.image().topics.topic_by_id(key.0);
                    let tracked = topic
                        .filter(|topic| group == SHARE_GROUP && topic.name == INPUT_TOPIC)
                        .and_then(|topic| topic.partition(key.1));
                    if let Some(partition) = tracked {
                        let is_leader = partition.leader == node.id;
                        self.reports
                            .shares
                            .acquired(key.1, offsets, delivery_count, is_leader);
                    }
                    self.record_coverage("acquisitions of a share group");
                }
                Observation::IsReplica { id, epoch } => {
                    // Stop checking startup records: once the node fetches, a leader may
                    // legitimately truncate them.
                    self.at_start.retain(|(of, _), _| *of != id);
                    let first = *self.fetchers.entry((id, epoch)).or_insert(node.process);
                    require!(
                        first == node.process,
                        "one_process_an_epoch",
                        "two processes fetch as broker {id} in epoch {epoch}"
                    );
                }
                Observation::MetadataHighWatermark(offset) => {
                    let before = self
                        .last_watermarks
                        .insert((connection, None), offset)
                        .unwrap_or(0);
                    require!(
                        offset >= before,
                        "high_watermark_never_falls",
                        "the metadata log of node {}: {before} to {offset}",
                        node.id
                    );

                    let known = self
                        .metadata_claims
                        .get(&node.process)
                        .copied()
                        .unwrap_or(0);

                    if offset > known {
                        self.metadata_claims.insert(node.process, offset);
                        self.replay(node, known, offset)?;
                    }
                }
                // Only the first fetch is checked, because the log can change while a later one is
                // sent.
                Observation::MetadataEnd { offset, epoch } => {
                    if self.metadata_fetchers.insert(node.process) {
                        metadata::check_log_end(node, offset, epoch)?;
                    }
                }
                Observation::HighWatermark {
                    topic_id,
                    partition,
                    offset,
                    log_start_offset,
                } => {
                    let key = (topic_id, partition);
                    self.ledgers.entry(key).and_modify(|ledger| {
                        ledger.check_log_start(node.id, log_start_offset);
                        ledger.deleted_below = ledger.deleted_below.max(log_start_offset);
                        ledger.log_start_offset = log_start_offset;
                    });

                    if let Some(before) = self
                        .last_watermarks
                        .insert((connection, Some(key)), offset)
                        .filter(|&before| before > offset)
                        && let Some(ledger) = self.ledgers.get_mut(&key)
                    {
                        ledger.suspect_violation(
                            "high_watermark_never_falls",
                            format!("node {}: {before} to {offset}", node.id),
                        );
                    }
                    self.committed(node, key, offset);
                }
                Observation::Produced {
                    topic,
                    topic_id,
                    partition,
                    base_offset,
                    batch,
                } => {
                    let is_held = |key: &PartitionKey, ledger: &ReferenceLog| {
                        ledger.topic == topic
                            && !segments::directories(&node.log_dirs, &topic, key.0, partition)
                                .is_empty()
                    };
                    let named = self.ledgers.iter().filter(|(key, ledger)| {
                        key.1 == partition && (key.0 == topic_id || is_held(key, ledger))
                    });

                    // Skip the batch unless exactly one partition matches.
                    if let [key] = named.map(|(key, _)| *key).collect::<Vec<_>>()[..] {
                        self.acknowledged(node, key, base_offset, &batch);
                    }
                }
            }
        }

        Ok(wants_snapshot)
    }

    /// Returns whether a routine operation throttles the partition. The balancer's rates are too
    /// high for that.
    fn is_throttled(&self, key: PartitionKey) -> bool {
        let is_archive = |ledger: &ReferenceLog| ledger.topic == ARCHIVE_TOPIC;
        self.ledgers.get(&key).is_some_and(is_archive)
            && balancer::find_throttle(self.metadata.image()).is_some()
    }

    /// Checks that `node` had a valid reason to leave records out of a fetch response.
    fn check_fetch_omission(
        &mut self,
        node: &Node,
        key: PartitionKey,
        omission: FetchOmission,
    ) -> Result<()> {
        let is_remote = match omission {
            FetchOmission::Starved { offset, .. } | FetchOmission::OutOfRange(offset) => {
                self.is_remote(node, key, offset)
            }
            _ => false,
        };
        let is_throttled = self.is_throttled(key);
        let Some(ledger) = self.ledgers.get_mut(&key) else {
            return Ok(());
        };

        // Against an empty replica, `find_mismatch` finds a record that must exist in the range.
        match omission {
            FetchOmission::Skipped(offsets) => {
                if let Some((offset, ..)) =
                    ledger.find_mismatch(&Records::new(), offsets.start, offsets.end)
                {
                    ledger.suspect_violation(
                        "fetches_skip_nothing",
                        format!(
                            "node {} answers a fetch without {offset}, up to {}",
                            node.id, offsets.end
                        ),
                    );
                }
            }
            FetchOmission::OutOfRange(offset) => {
                if is_remote
                    && ledger
                        .find_mismatch(&Records::new(), offset, offset + 1)
                        .is_some()
                {
                    ledger.suspect_violation(
                        "remote_reads_are_true",
                        format!("node {} calls {offset} out of range", node.id),
                    );
                }
            }
            // Remote reads may starve during an object store fault, so that other partitions can
            // proceed.
            FetchOmission::Starved { .. } if is_remote && self.store_was_disturbed => {}
            FetchOmission::Starved { .. } if is_throttled => {}
            FetchOmission::Starved { times, .. } => {
                require!(
                    false,
                    "no_partition_starves",
                    "node {} passes {}-{} over {times} times in a row",
                    node.id,
                    ledger.topic,
                    key.1
                );
            }
        }

        Ok(())
    }

    /// Checks a file that a node has renamed to its final name.
    pub(crate) fn renamed(&mut self, node: &Node, path: &Path) -> Result<()> {
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default();
        if name == "quorum-state" {
            self.metadata.check_quorum_state(
                node.id,
                QuorumState::parse(&std::fs::read_to_string(path)?)?,
            )?;
        } else if let Some(id) = SnapshotId::from_file_name(name)
            .filter(|id| id.end_offset > 0 && name.ends_with(".checkpoint"))
        {
            // The log before a snapshot may be deleted before any follower hears that it is
            // committed.
            if id.end_offset > self.metadata.end_offset() {
                self.replay(node, self.metadata.end_offset(), id.end_offset)?;
            }
            self.metadata
                .check_snapshot(node.id, id, std::fs::read(path)?)?;
        }
        Ok(())
    }

    pub(crate) fn on_client_report(&mut self, role: Role, report: Report) -> Result<()> {
        self.reports.add(role, report)
    }

    /// Applies the metadata that `node` has reported as committed, and checks each partition
    /// change.
    fn replay(&mut self, node: &Node, from: i64, high_watermark: i64) -> Result<()> {
        for (before, after) in self.metadata.committed(node, from, high_watermark)? {
            self.track_topic_configs(&after, false);
            self.elections.track_brokers(&before, &after);
            let has_new_epoch = |id: &i32| {
                after.cluster.broker(*id).map(|broker| broker.epoch)
                    != before.cluster.broker(*id).map(|broker| broker.epoch)
            };

            // A shutdown is unclean if replicas are still assigned to a disk removed from
            // `log.dirs`.
            let has_all_disks = |id: &i32| !self.unlisted.contains(id);
            let returned: Vec<i32> = self
                .stopped_cleanly
                .extract_if(.., has_new_epoch)
                .filter(has_all_disks)
                .collect();
            if is_step_of_handover(&before, &after) {
                self.record_coverage("hand-overs in steps");
            }

            for (topic, index, old, new) in changed_partitions(&before, &after) {
                let is_dropped = |id: &&i32| {
                    old.elr.contains(id) && !new.elr.contains(id) && !new.isr.contains(id)
                };
                let dropped = returned.iter().find(is_dropped);
                require!(
                    dropped.is_none(),
                    "a_clean_stop_counts",
                    "{}-{index}: {dropped:?} has left the ELR",
                    topic.name
                );
                if replaces_recreated_replica(&after, old, new) && old.replicas.len() > 1 {
                    self.record_coverage("elections after the last leader lost its disk");
                }

                if balancer::starts_balancer_move(&before, (&topic.name, index), old, new) {
                    self.record_coverage("moves of the balancer");
                    balancer::check_move(&format!("{}-{index}", topic.name), old, new)?;
                }

                if old.replicas.iter().any(|id| !new.replicas.contains(id)) {
                    self.to_keep
                        .retain(|(_, key, ..)| *key != (topic.id, index));
                    self.at_start
                        .retain(|(_, key), _| *key != (topic.id, index));
                    self.last_watermarks
                        .retain(|(_, key), _| *key != Some((topic.id, index)));
                }

                self.joined.extend(
                    new.isr
                        .iter()
                        .filter(|id| !old.isr.contains(id))
                        .map(|&id| ((topic.id, index), id)),
                );
                self.had_unclean_election |= is_unclean_election(old, new);

                if is_unclean_election(old, new) && !self.is_unclean_election_requested {
                    let time_ms = after.provenance.timestamp_ms;
                    self.elections.add((topic.id, index), old, new, time_ms);
                }

                let may_lose = self.may_lose(&after, topic, index, old, new);
                if let Some(ledger) = self.ledgers.get_mut(&(topic.id, index)) {
                    ledger.may_lose |= may_lose;
                    ledger.may_have_lost |= may_lose;
                    ledger
                        .durability
                        .on_change(new.leader, &new.isr, self.now_ns);
                }
            }
        }

        Ok(())
    }

    /// Returns whether this partition change is allowed to lose committed records.
    fn may_lose(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        old: &PartitionRegistration,
        new: &PartitionRegistration,
    ) -> bool {
        if !new.has_leader() || new.leader_epoch == old.leader_epoch {
            return false;
        }

        let durability = &self.ledgers[&(topic.id, index)].durability;
        let topic = &*topic.name;
        let is_unclean = is_unclean_election(old, new);
        let is_last_resort = is_unclean || old.isr == [new.leader] && !image.features.elr_enabled();
        let is_synced = self.syncs_all
            || image
                .configs
                .value(&ConfigResource::topic(topic), "flush.messages")
                == Some("1");
        let has_lost_data = |id: i32| {
            self.is_replica_damaged(id, topic, index)
                || self.amnesia.get(&id) == Some(&DataLoss::Noticed)
                || (!is_synced && durability.may_have_lost.contains(&id))
        };

        let is_requested = self.is_unclean_election_requested;
        let may_lack_records = if replaces_recreated_replica(image, old, new) {
            // The most complete log must win, so a record is lost only with all its copies.
            let copies = MIN_INSYNC_REPLICAS.min(old.replicas.len() - old.adding_replicas.len());
            is_requested || old.replicas.iter().filter(|&&id| has_lost_data(id)).count() >= copies
        } else if is_unclean {
            // The elected log must be as complete as the last leader's, but may be damaged.
            let is_incomplete = match last_known_leader(old) {
                Some(id) => has_lost_data(id),
                None => old.replicas.iter().any(|&id| has_lost_data(id)),
            };
            is_incomplete || self.is_replica_damaged(new.leader, topic, index)
        } else {
            has_lost_data(new.leader)
        };

        (is_unclean && is_requested) || (is_last_resort && may_lack_records)
    }

    /// Creates reference logs for new partitions, and records what their configs allow to be
    /// removed. A reverted config applies until the cluster converges, because a broker may lag.
    fn track_topic_configs(&mut self, image: &MetadataImage, is_calm: bool) {
        for topic in image.topics.iter() {
            let config = |name| {
                image
                    .configs
                    .value(&ConfigResource::topic(&*topic.name), name)
            };
            let limit = |name| {
                config(name)
                    .and_then(|value| value.parse::<i64>().ok())
                    .filter(|limit| *limit >= 0)
            };
            let limits = Limits {
                ms: limit("retention.ms"),
                bytes: limit("retention.bytes"),
            };

            // The share coordinator prunes its own topic, regardless of retention.
            let expires = limits != Limits::default() || topic.name == "__share_group_state";
            let is_tiered = config("remote.storage.enable") == Some("true");
            let is_compacted = config("cleanup.policy") == Some("compact");
            for (&partition, registration) in &topic.partitions {
                let new = || ReferenceLog {
                    topic: topic.name.clone(),
                    partition,
                    deletable_below: self
                        .requested_deletions
                        .get(&(topic.name.clone(), partition))
                        .copied()
                        .unwrap_or(0),
                    durability: Durability::of_new_partition(registration),
                    ..Default::default()
                };

                let ledger = self
                    .ledgers
                    .entry((topic.id, partition))
                    .or_insert_with(new);
                ledger.was_tiered |= is_tiered;
                if ledger.was_tiered {
                    ledger.apply_tier_configs(is_tiered, limits, is_calm);
                }

                let end = ledger.end();
                let expires = expires && !ledger.was_tiered;
                for (below, is_allowed) in [
                    (&mut ledger.deletable_below, expires),
                    (&mut ledger.compactable_below, is_compacted),
                ] {
                    if is_allowed {
                        *below = i64::MAX;
                    } else if is_calm && *below == i64::MAX {
                        // Add a margin for records that are not committed yet.
                        *below = end + 5;
                    }
                }
            }
        }
    }

    /// Reads a node's replica starting at offset `from`, using remote storage below the first local
    /// segment. If the node has two copies, uses the longer; the other is on a failed disk or about
    /// to be deleted.
    fn replica(&self, node: &Node, key: PartitionKey, from: i64) -> Records {
        let directories =
            segments::directories(&node.log_dirs, &self.ledgers[&key].topic, key.0, key.1);
        let ledger = &self.ledgers[&key];
        let mut copies = directories.iter().map(|directory| {
            let mut records = segments::read_records(directory, from, &node.damage);
            if from < ledger.objects.uploaded_below
                && let Some(&local_start) = segments::base_offsets(directory).first()
            {
                records.extend(ledger.remote_records(
                    from..local_start,
                    &segments::read_leader_epochs(directory, &node.damage),
                ));
            }
            records
        });

        // Prefer the copy that agrees longest with the reference log, and then the longer one.
        let rank = |copy: &Records| {
            (
                ledger
                    .find_mismatch(copy, from, i64::MAX)
                    .map_or(i64::MAX, |(offset, _, _)| offset),
                copy.keys().next_back().copied(),
            )
        };

        if directories.len() > 1 {
            copies.max_by_key(rank)
        } else {
            copies.next()
        }
        .unwrap_or_default()
    }

    /// Returns whether the partition exists. The records of a deleted one are not checked.
    fn exists(&self, key: PartitionKey) -> bool {
        self.metadata
            .image()
            .topics
            .topic_by_id(key.0)
            .is_some_and(|topic| topic.partition(key.1).is_some())
    }

    /// Adds the records below a high watermark that a node has reported to the reference log.
    fn committed(&mut self, node: &Node, key: PartitionKey, high_watermark: i64) {
        let earlier_claim = self.claims.get(&(key, node.process)).copied().unwrap_or(0);
        let Some(end) = self
            .ledgers
            .get(&key)
            .map(ReferenceLog::end)
            .filter(|_| high_watermark > earlier_claim)
        else {
            return;
        };

        let from = earlier_claim.min(end);
        let replica = self.replica(node, key, from);
        let Some(ledger) = self.ledgers.get_mut(&key) else {
            return;
        };

        if let Some((offset, record)) = ledger.adopt(node.id, &replica, from, high_watermark) {
            // The processes that reported the lost record as committed are noted in `to_keep`.
            let is_removable = offset < ledger.deletable_below.max(ledger.compactable_below);
            let claims = self
                .claims
                .extract_if(.., |(claim_key, _), _| *claim_key == key)
                .filter(|&(_, claimed)| claimed > offset && !is_removable);
            self.to_keep
                .extend(claims.map(|((_, process), _)| (process, key, offset, record.clone())));
        }
        self.claims
            .insert((key, node.process), high_watermark.min(ledger.end()));
    }

    /// Treats an acknowledged batch as committed, and checks that the reference log has its
    /// records.
    fn acknowledged(
        &mut self,
        node: &Node,
        key: PartitionKey,
        base_offset: i64,
        batch: &bytes::Bytes,
    ) {
        // The broker assigns consecutive offsets, regardless of the offsets in the client's batch.
        let sent: Records = (base_offset..)
            .zip(segments::decode_records(batch))
            .map(|(offset, (_, record))| (offset, record))
            .collect();
        let end = base_offset + sent.len() as i64;
        self.committed(node, key, end);

        let Some(ledger) = self.ledgers.get_mut(&key) else {
            return;
        };
        for (offset, record) in sent {
            // Retention or compaction can remove a record before the checker has read it.
            let may_be_gone = offset < ledger.deletable_below.max(ledger.compactable_below);
            if may_be_gone {
                ledger
                    .records
                    .entry(offset)
                    .or_insert_with(|| record.clone());
            }

            if ledger.records.get(&offset) != Some(&record) {
                ledger.suspect_violation(
                    "acknowledged_records_survive",
                    format!(
                        "node {} acknowledges {record:?} at {offset}, but lacks it",
                        node.id
                    ),
                );
                ledger.lost.push((offset, record));
            }
        }
    }

    /// Checks replicas that just joined an ISR. `registered` returns a broker's registered process.
    pub(crate) fn check_new_isr_members(
        &mut self,
        registered: impl Fn(&MetadataImage, i32) -> Option<Node>,
    ) {
        for (key, id) in std::mem::take(&mut self.joined) {
            let image = self.image();
            let partition = image
                .topics
                .topic_by_id(key.0)
                .and_then(|topic| topic.partition(key.1));
            if let Some(node) = registered(&image, id)
                .filter(|_| partition.is_some_and(|partition| partition.isr.contains(&id)))
            {
                self.check_replica(&node, key);
            }
        }
    }

    /// Checks that an in-sync replica has all committed records, and no outdated ones.
    fn check_replica(&mut self, node: &Node, key: PartitionKey) {
        let replica = self.replica(node, key, 0);
        let Some(ledger) = self.ledgers.get_mut(&key) else {
            return;
        };

        let mismatch = ledger
            .find_mismatch(&replica, 0, i64::MAX)
            .map(|(_, _, detail)| ("isr_has_the_committed_records", detail));
        if let Some((invariant, detail)) =
            mismatch.or_else(|| ledger.find_outdated_record(&replica))
        {
            ledger.suspect_violation(invariant, format!("node {} {detail}", node.id));
        }
    }

    /// Returns a suspected violation that no election so far explains.
    pub(crate) fn suspected_violation(&self) -> Option<Violation> {
        self.ledgers
            .iter()
            .filter(|(key, ledger)| self.exists(**key) && !ledger.may_lose)
            .find_map(|(_, ledger)| ledger.suspect_violation.clone())
    }

    pub(crate) fn check_suspected_violations(&self) -> Result<()> {
        self.suspected_violation()
            .map_or(Ok(()), |violation| Err(violation.into()))
    }

    /// Runs the checks that were deferred until convergence. `nodes` are the live nodes.
    pub(crate) fn calm(&mut self, nodes: &[Node]) -> Result<()> {
        let image = self.image();
        for node in nodes {
            self.metadata
                .committed(node, 0, self.metadata.end_offset())?;
        }

        for topic in image.topics.iter() {
            for (&index, partition) in &topic.partitions {
                let key = (topic.id, index);
                for leader in nodes.iter().filter(|node| node.id == partition.leader) {
                    self.claims.remove(&(key, leader.process));
                    self.committed(leader, key, self.ledgers[&key].end());
                    let records = self.replica(leader, key, 0);
                    self.check_no_tier_gap(leader, key, &records)?;
                    if let Some(ledger) =
                        self.ledgers.get_mut(&key).filter(|ledger| ledger.may_lose)
                    {
                        ledger.resync_after_loss(&records);
                        self.claims.retain(|(of, _), _| *of != key);
                        self.last_watermarks.retain(|(_, of), _| *of != Some(key));
                    }
                }

                nodes
                    .iter()
                    .filter(|node| partition.isr.contains(&node.id))
                    .for_each(|node| self.check_replica(node, key));
            }
        }

        self.check_suspected_violations()?;
        for (process, key, offset, record) in std::mem::take(&mut self.to_keep) {
            let topic = &self.ledgers[&key].topic;
            let node = nodes.iter().find(|node| node.process == process);

            // A reassignment before the data loss may have deleted the former replica.
            let replicas = image
                .topics
                .topic_by_id(key.0)
                .and_then(|topic| topic.partition(key.1))
                .map(|partition| &partition.replicas);

            let Some(node) =
                node.filter(|node| replicas.is_some_and(|replicas| replicas.contains(&node.id)))
            else {
                continue;
            };

            let places = segments::quarantine_dirs(&node.log_dirs)
                .into_iter()
                .chain(segments::directories(&node.log_dirs, topic, key.0, key.1));
            let is_kept = places.into_iter().any(|place| {
                segments::read_records(&place, offset, &node.damage).get(&offset) == Some(&record)
            });

            require!(
                is_kept
                    || self.ledgers[&key]
                        .objects
                        .records(offset..offset + 1)
                        .any(|(_, _, stored)| *stored == record),
                "committed_records_are_set_aside",
                "{topic}-{}: node {} has destroyed {record:?} at {offset}",
                key.1,
                node.id
            );
        }

        self.reports
            .check_records(&self.ledgers.values().collect::<Vec<_>>())?;
        for ledger in self.ledgers.values_mut() {
            (ledger.suspect_violation, ledger.may_lose) = (None, false);
            ledger.durability.may_have_lost.clear();
        }
        self.track_topic_configs(&image, true);
        self.amnesia.clear();
        self.unlisted.clear();
        self.harmed_replicas.clear();
        self.requested_deletions.clear();
        self.is_unclean_election_requested = false;
        self.store_was_disturbed = false;
        Ok(())
    }

    pub(crate) fn reset_client_progress(&mut self) {
        self.reports.served.clear();
        self.reports.has_accepted = false;
    }

    /// Returns whether a topic has acknowledged a write since client progress was last reset.
    pub(crate) fn has_acknowledged(&self, topic: &str) -> bool {
        self.reports.served.iter().any(|(name, _)| name == topic)
    }

    /// Returns whether the share group accepted a record since the reset, or may have lost state.
    pub(crate) fn has_share_progress(&self) -> bool {
        self.reports.has_accepted || !self.transactions_hold()
    }

    /// Returns the partition and offset of an input record not yet delivered to the share group.
    pub(crate) fn find_undelivered_share_record(&self) -> Option<(i32, i64)> {
        self.reports
            .shares
            .find_undelivered(self.ledgers.values())
            .filter(|_| self.transactions_hold())
    }

    /// Returns whether transaction and group guarantees apply, meaning no relevant data was lost.
    fn transactions_hold(&self) -> bool {
        let is_needed = |ledger: &&ReferenceLog| {
            ledger.topic.starts_with("__") || [INPUT_TOPIC, OUTPUT_TOPIC].contains(&&*ledger.topic)
        };
        self.ledgers
            .values()
            .filter(is_needed)
            .all(|ledger| !ledger.may_have_lost || TIERING_TOPICS.contains(&&*ledger.topic))
    }

    /// Returns an input record that the exactly-once copiers have not written to the output yet.
    pub(crate) fn not_copied(&self) -> Option<String> {
        reports::find_uncopied_value(&self.ledgers.values().collect::<Vec<_>>())
            .filter(|_| self.transactions_hold())
    }

    /// Returns an acknowledged record that is not committed exactly once, at its offset.
    pub(crate) fn find_unstored_record(
        &self,
        acknowledged: &[(RecordPosition, String)],
    ) -> Option<String> {
        self.ledgers
            .iter()
            .filter(|(key, ledger)| self.exists(**key) && !ledger.topic.starts_with("__"))
            .find_map(|(_, ledger)| reports::find_unstored_record(ledger, acknowledged))
    }

    /// Runs the final checks, after the audit consumer has read these topics.
    pub(crate) fn run_final_checks(&self, audited: &[(String, i32)]) -> Result<()> {
        if self.transactions_hold() {
            self.reports
                .check_groups(&self.ledgers.values().collect::<Vec<_>>())?;
        }
        let is_audited =
            |ledger: &ReferenceLog| audited.iter().any(|(topic, _)| *topic == ledger.topic);
        let mut ledgers = self
            .ledgers
            .iter()
            .filter(|(key, ledger)| self.exists(**key) && is_audited(ledger));
        ledgers.try_for_each(|(_, ledger)| self.reports.check_audit(ledger))
    }
}
