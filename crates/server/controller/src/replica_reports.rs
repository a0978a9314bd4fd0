//! Chooses a leader by comparing logs, when no replica is known to have all committed records: the
//! ISR and the ELR are empty, or the replica that would lead has lost its disk or synced records.
//!
//! Differs: Kafka elects the last known leader even if it lacks records, and the others truncate.
//!
//! Brokers repeat the directory assignment of a leaderless partition every second, with the end of
//! its log in a tagged field that Apache Kafka ignores. These reports are kept only in memory.
//!
//! After an unclean stop, a broker's registration lists its intact logs in another tagged field.
//! Its other replicas count as recreated, as if their disk had been replaced.
//!
//! Invariant: the new directory of a recreated replica is not recorded before its partition has a
//! leader. Until then the metadata shows the replica as offline, also to the next controller.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::directory::LOST;
use ottla_log::metadata::image::{BrokerRegistration, PartitionRegistration};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{Reader, TaggedField, TaggedFields, Writer};
use ottla_wire::protocol::messages::assign_replicas_to_dirs_request::PartitionData;
use ottla_wire::protocol::messages::{BrokerRegistrationRequest, PartitionChangeRecord};

use super::Controller;

const LOG_END_TAG: u32 = 10_022;
const INTACT_LOGS_TAG: u32 = 10_023;

/// The directory of a replica that has lost records. No broker has it, so every controller takes
/// the replica for one whose disk was replaced. LOST would mean that it can return with its log.
const REPLACED_DIRECTORY: Uuid = Uuid::from_u128(u128::MAX >> 8);

/// The previous broker epoch of a broker that has started without any log. Apache Kafka and earlier
/// releases take it for an unclean shutdown. Kafka uses -1 and -2 itself.
pub const EMPTY_BROKER_EPOCH: i64 = -3;

/// Returns the field of a registration that lists intact logs, by topic id and partition index.
pub fn intact_logs_field(logs: &[(Uuid, i32)]) -> TaggedField {
    let mut writer = Writer::new();
    for &(topic_id, index) in logs {
        writer.uuid(topic_id);
        writer.i32(index);
    }
    TaggedField {
        tag: INTACT_LOGS_TAG,
        data: writer.into_bytes(),
    }
}

/// Returns the intact logs of a registering broker, or `None` if it does not list them.
fn intact_logs(request: &BrokerRegistrationRequest) -> Option<BTreeSet<(Uuid, i32)>> {
    if request.previous_broker_epoch == EMPTY_BROKER_EPOCH {
        return Some(BTreeSet::new());
    }

    let fields = request.unknown_tagged_fields.as_slice();
    let field = fields.iter().find(|field| field.tag == INTACT_LOGS_TAG)?;
    let mut reader = Reader::new(field.data.clone());
    Some(std::iter::from_fn(|| reader.uuid().ok().zip(reader.i32().ok())).collect())
}

/// The end of a replica's log, which cannot change while the partition has no leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// The partition's leader epoch when the log was read.
    pub current_leader_epoch: i32,
    /// The leader epoch of the last record, or -1.
    pub last_epoch: i32,
    pub offset: i64,
    /// The last few leader epochs, each with its start offset. Earlier releases send none.
    pub epoch_starts: Vec<(i32, i64)>,
}

impl LogEnd {
    pub fn add_to(self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i32(self.current_leader_epoch);
        writer.i32(self.last_epoch);
        writer.i64(self.offset);
        for (epoch, start_offset) in self.epoch_starts {
            writer.i32(epoch);
            writer.i64(start_offset);
        }
        fields.push(TaggedField {
            tag: LOG_END_TAG,
            data: writer.into_bytes(),
        });
    }

    fn from_fields(fields: &TaggedFields) -> Option<LogEnd> {
        let field = fields
            .as_slice()
            .iter()
            .find(|field| field.tag == LOG_END_TAG)?;

        let mut reader = Reader::new(field.data.clone());
        let mut end = LogEnd {
            current_leader_epoch: reader.i32().ok()?,
            last_epoch: reader.i32().ok()?,
            offset: reader.i64().ok()?,
            epoch_starts: Vec::new(),
        };
        while let (Ok(epoch), Ok(start_offset)) = (reader.i32(), reader.i64()) {
            end.epoch_starts.push((epoch, start_offset));
        }
        Some(end)
    }

    /// Returns whether this log has a later epoch at offsets where `other` has its last records.
    fn diverges_from(&self, other: &LogEnd) -> bool {
        let mut starts = self.epoch_starts.iter();
        starts.any(|&(epoch, start)| epoch > other.last_epoch && start < other.offset)
    }
}

/// The last report of each replica, by topic id, partition index and broker id.
pub(super) type ReplicaReports = BTreeMap<(Uuid, i32, i32), ReplicaReport>;

pub(super) struct ReplicaReport {
    broker_epoch: i64,
    leader_epoch: i32,
    log_end: Option<LogEnd>,
    new_directory: Option<Uuid>,
}

/// A replica of a leaderless partition.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub(super) id: i32,
    /// The directory in which the replica was recreated, or `None` for a survivor.
    pub(super) new_directory: Option<Uuid>,
    /// Apache Kafka and earlier releases do not report it.
    log_end: Option<&'a LogEnd>,
    is_online: bool,
}

impl Candidate<'_> {
    fn is_recreated(&self) -> bool {
        self.new_directory.is_some()
    }

    fn may_have_records(&self) -> bool {
        self.log_end
            .map_or(!self.is_recreated(), |end| end.offset > 0)
    }

    /// A later epoch counts before a higher offset, because its leader replaced the older tail.
    fn completeness(&self) -> impl Ord + use<> {
        (
            self.may_have_records(),
            self.log_end.map(|end| (end.last_epoch, end.offset)),
            !self.is_recreated(),
        )
    }
}

impl Controller {
    /// Takes the replicas without an intact log offline where no other broker leads. A new disk
    /// normally does that with its new id, but `--initial-controllers` gives it the old one.
    pub(super) fn mark_replicas_recreated(
        &self,
        request: &BrokerRegistrationRequest,
        records: &mut Vec<VersionedRecord>,
    ) {
        let Some(intact) = intact_logs(request) else {
            return;
        };

        let broker_id = request.broker_id;
        for topic in self.image.topics.iter() {
            for (&partition_id, partition) in topic.partitions.iter() {
                let has_other_leader = partition.has_leader() && partition.leader != broker_id;
                let looks_online = partition
                    .directory(broker_id)
                    .is_some_and(|id| request.log_dirs.contains(&id));
                let is_intact = intact.contains(&(topic.id, partition_id));
                if is_intact || has_other_leader || !looks_online || partition.replicas.len() == 1 {
                    continue;
                }

                let placements = partition.replicas.iter().zip(&partition.directories);
                let directories = placements
                    .map(|(&id, &directory)| {
                        if id == broker_id {
                            REPLACED_DIRECTORY
                        } else {
                            directory
                        }
                    })
                    .collect();
                let record = PartitionChangeRecord {
                    topic_id: topic.id,
                    partition_id,
                    directories: Some(directories),
                    ..Default::default()
                };
                records.push(VersionedRecord::new(
                    record,
                    self.metadata_version().partition_record_version(),
                ));
            }
        }
    }

    /// Stores a broker's report of a replica, if the partition has other replicas and no leader.
    /// Returns whether the replica is recreated, so that its directory must wait for a leader.
    pub(super) fn store_report(
        &mut self,
        broker: &BrokerRegistration,
        directory: Uuid,
        topic_id: Uuid,
        reported: &PartitionData,
    ) -> bool {
        let key = (topic_id, reported.partition_index, broker.id);
        let partition = self
            .image
            .topics
            .topic_by_id(topic_id)
            .and_then(|topic| topic.partition(reported.partition_index));
        let Some(partition) =
            partition.filter(|partition| !partition.has_leader() && partition.replicas.len() > 1)
        else {
            return false;
        };

        self.replica_reports.remove(&key);
        let Some(old_directory) = partition
            .directory(broker.id)
            .filter(|_| broker.has_online_directory(directory))
        else {
            return false;
        };

        let log_end = LogEnd::from_fields(&reported.unknown_tagged_fields);
        // A broker that starts without one of its logs leaves the ELR when it registers.
        let is_eligible = partition.elr.contains(&broker.id);
        let has_kept_log = match old_directory {
            // The replica was handed over, or its directory was offline.
            LOST => is_eligible || log_end.as_ref().is_none_or(|end| end.offset > 0),
            _ if broker.has_online_directory(old_directory) => true,
            // The target directory of a move has failed.
            _ => is_eligible && log_end.as_ref().is_some_and(|end| end.offset > 0),
        };

        let leader_epoch = log_end
            .as_ref()
            .map_or(partition.leader_epoch, |end| end.current_leader_epoch);
        let new_directory = (!has_kept_log).then_some(directory);
        self.replica_reports.insert(
            key,
            ReplicaReport {
                broker_epoch: broker.epoch,
                leader_epoch,
                log_end,
                new_directory,
            },
        );
        !has_kept_log
    }

    /// Returns whether a replica is still empty, although the current leader had records when it
    /// was elected. Once the replica has fetched some, that leader must have seen its election.
    pub(super) fn awaits_first_fetch(
        &self,
        topic_id: Uuid,
        partition: &PartitionRegistration,
        reported: &PartitionData,
    ) -> bool {
        let is_empty =
            LogEnd::from_fields(&reported.unknown_tagged_fields).is_some_and(|end| end.offset == 0);
        let leader_report =
            self.replica_reports
                .get(&(topic_id, reported.partition_index, partition.leader));
        let leader_end = leader_report.and_then(|report| report.log_end.as_ref());
        is_empty
            && leader_end.is_some_and(|end| {
                end.offset > 0 && end.current_leader_epoch == partition.leader_epoch - 1
            })
    }

    /// Gives a broker that shows a sign of starting another session timeout to report its logs.
    pub(super) fn expect_reports(&mut self, broker_id: i32) {
        let deadline_ms = self.now_ms.saturating_add(self.sessions.timeout_ms());
        self.report_deadlines.insert(broker_id, deadline_ms);
    }

    /// Returns when [`Controller::elect_unclean_leaders`] must run for the elections that wait.
    pub fn next_report_deadline_ms(&self) -> Option<u64> {
        self.report_deadlines.values().min().copied()
    }

    pub(super) fn remove_outdated_reports(&mut self) {
        self.report_deadlines
            .retain(|_, deadline_ms| *deadline_ms > self.now_ms);
        self.replica_reports
            .retain(|&(topic_id, index, _), report| {
                let partition = self
                    .image
                    .topics
                    .topic_by_id(topic_id)
                    .and_then(|topic| topic.partition(index));
                partition.is_some_and(|partition| partition.leader_epoch == report.leader_epoch)
            });
    }

    /// Returns a partition's replicas in order, with the reports that still apply.
    pub(super) fn candidates(
        &self,
        topic_id: Uuid,
        index: i32,
        partition: &PartitionRegistration,
    ) -> Vec<Candidate<'_>> {
        let candidate = |&id: &i32| {
            let broker = self.image.cluster.broker(id);
            let report = self
                .replica_reports
                .get(&(topic_id, index, id))
                .filter(|report| {
                    report.leader_epoch == partition.leader_epoch
                        && broker.is_some_and(|broker| broker.epoch == report.broker_epoch)
                });

            let new_directory = report.and_then(|report| report.new_directory);
            let directory = new_directory.or(partition.directory(id));
            let is_online = broker.zip(directory).is_some_and(|(broker, dir)| {
                broker.is_active() && broker.has_online_directory(dir)
            });
            Candidate {
                id,
                new_directory,
                log_end: report.and_then(|report| report.log_end.as_ref()),
                is_online,
            }
        };

        partition.replicas.iter().map(candidate).collect()
    }

    /// Returns the leader for a partition whose ISR and ELR are empty, if it can be chosen now.
    ///
    /// As in Kafka, the last known leader must be back. Replicas that stay down are not waited for.
    pub(super) fn leader_without_eligible<'a>(
        &self,
        partition: &PartitionRegistration,
        candidates: &[Candidate<'a>],
    ) -> Option<Candidate<'a>> {
        if !partition.isr.is_empty() || !partition.elr.is_empty() {
            return None;
        }

        let is_last_leader = |candidate: &Candidate<'_>| partition.last_known_elr == [candidate.id];
        let Some(last_leader) = candidates.iter().copied().find(is_last_leader) else {
            // A change of `min.insync.replicas` has cleared it, so any replica may be the best.
            let have_all_reported = candidates.iter().all(|replica| replica.log_end.is_some());
            return most_complete(candidates).filter(|_| have_all_reported);
        };

        if !last_leader.is_online || self.awaits_reports(candidates) {
            return None;
        }
        let Some(last_leader_end) = last_leader.log_end else {
            return Some(last_leader);
        };

        // A log that has diverged from the last leader's has an uncommitted tail in a later epoch.
        let continues_last_leader = |replica: &Candidate<'_>| {
            let end = replica.log_end;
            replica.is_online && end.is_some_and(|end| !end.diverges_from(last_leader_end))
        };
        let others = candidates.iter().copied().filter(continues_last_leader);
        // Of equal logs, the last one wins.
        others
            .chain([last_leader])
            .max_by_key(Candidate::completeness)
    }

    /// Returns whether a log is still unknown while one of the brokers is starting. A broker that
    /// is down gets that time too, because machines that lost power boot at their own pace.
    fn awaits_reports(&self, candidates: &[Candidate<'_>]) -> bool {
        let is_starting = |replica: &Candidate<'_>| {
            let deadline_ms = self.report_deadlines.get(&replica.id);
            deadline_ms.is_some_and(|deadline_ms| self.now_ms < *deadline_ms)
        };
        let is_missing = |replica: &Candidate<'_>| !replica.is_online || replica.log_end.is_none();
        candidates.iter().any(is_starting) && candidates.iter().any(is_missing)
    }
}

/// Returns whether every replica that a regular election could choose is recreated.
pub(super) fn are_eligible_replicas_recreated(
    partition: &PartitionRegistration,
    candidates: &[Candidate<'_>],
) -> bool {
    // An election chooses from the first of these sets that is not empty.
    let eligible = [&partition.isr, &partition.elr, &partition.last_known_elr]
        .into_iter()
        .find(|ids| !ids.is_empty());
    let is_eligible =
        |candidate: &&Candidate<'_>| eligible.is_some_and(|ids| ids.contains(&candidate.id));
    candidates.iter().any(Candidate::is_recreated)
        && candidates
            .iter()
            .filter(is_eligible)
            .all(Candidate::is_recreated)
}

/// Returns the replica with the most complete log, if it is known and online.
pub(super) fn most_complete<'a>(candidates: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let with_records = || {
        candidates
            .iter()
            .filter(|replica| replica.may_have_records())
    };
    let is_known =
        with_records().count() == 1 || with_records().all(|replica| replica.log_end.is_some());
    // Of equal replicas the first one wins, which `max_by_key` would not give.
    let best = candidates
        .iter()
        .min_by_key(|replica| Reverse((replica.completeness(), replica.is_online)))?;
    (is_known && best.is_online).then_some(*best)
}

/// Returns the winner of an unclean election, which is the most complete of the online replicas.
///
/// A replica on Apache Kafka reports no log and may be the best. With such a one, the first that is
/// not empty wins, as in Kafka, unless a replica is recreated.
pub(super) fn unclean_leader<'a>(candidates: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let online = candidates
        .iter()
        .copied()
        .filter(|replica| replica.is_online);
    let have_all_reported = online.clone().all(|replica| replica.log_end.is_some());

    if have_all_reported || candidates.iter().any(Candidate::is_recreated) {
        online.min_by_key(|replica| Reverse(replica.completeness()))
    } else {
        online.min_by_key(|replica| !replica.may_have_records())
    }
}
