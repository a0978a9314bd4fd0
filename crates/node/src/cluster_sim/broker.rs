//! The broker of a node: its partitions, which follow the metadata, and its answers to clients and to
//! followers. As `replication/replicas.rs`, `replication/isr_changes.rs` and the handlers of Produce
//! and Fetch.

use std::sync::Arc;

use super::disk::PartitionLog;
use super::errands::Purpose;
use super::process::{MAX_LAG_MS, Process, REQUEST_TIMEOUT_MS};
use super::witness::Seen;
use super::world::{Answer, Ends, Ticket, World};
use crate::broker::controller_link::news;
use crate::broker::fetch_session::{FetchContext, SessionTerms, TopicKey, WantedPartition};
use crate::common::topic_partition::TopicPartition;
use crate::controller::operation::OperationResponse;
use crate::metadata::delta::MetadataDelta;
use crate::metadata::image::{MetadataImage, PartitionRegistration, TopicImage};
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData};
use crate::protocol::messages::{FetchRequest, FetchResponse};
use crate::protocol::records::Records;
use crate::replication::isr_changes;
use crate::replication::leader::FollowerFetch;
use crate::replication::leader_session::PartitionKey;
use crate::replication::partition::{FetchOutcome, FetchParams, Partition};
use crate::replication::replica_log::ReplicaLog;
use crate::storage::log::{AppendOrigin, FetchIsolation};

/// `replica.fetch.wait.max.ms`.
const MAX_WAIT_MS: u64 = 300;
/// How long to wait after the controller has refused a request.
const ISR_PAUSE_MS: u64 = 50;
/// How often the broker looks whether the controller knows its directories.
const SWEEP_INTERVAL_MS: u64 = 1_000;
const ALL_REPLICAS: i16 = -1;
const CONSUMER_BYTES: usize = 500;

/// A follower's request that waits for records.
pub(super) struct WaitingCopy {
    ticket: Ticket,
    /// The follower and its broker epoch.
    follower: (i32, i64),
    context: FetchContext,
    deadline_ms: u64,
}

/// Records that wait for the other replicas.
pub(super) struct Produced {
    ticket: Ticket,
    partition: Arc<Partition<PartitionLog>>,
    first_offset: i64,
    last_offset: i64,
    leader_epoch: i32,
    deadline_ms: u64,
}

impl Process {
    /// Follows the metadata.
    pub(super) fn publish(&mut self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let is_first_registered = self.host.set_image(image);
        for topic in delta.deleted_topics() {
            topic.partitions.keys().for_each(|&index| self.remove((topic.id, index)));
        }
        let mut changed = Vec::new();
        for (topic, changes) in delta.changed_topics() {
            let registered = changes.partitions.iter().filter_map(|&index| Some((index, topic.partition(index)?)));
            changed.extend(registered.filter_map(|(index, registration)| self.apply(topic, index, registration)));
        }
        if is_first_registered {
            self.partitions.values().for_each(|partition| partition.update(&partition.registration()));
        }
        changed.into_iter().for_each(|key| self.assign(key));
        if !std::mem::replace(&mut self.has_published, true) {
            // Other logs are set aside.
            self.disk.partitions.retain(|key, _| self.partitions.contains_key(key));
        }
    }

    fn apply(&mut self, topic: &TopicImage, index: i32, registration: &Arc<PartitionRegistration>) -> Option<PartitionKey> {
        let key = (topic.id, index);
        if !registration.replicas.contains(&self.id) {
            self.remove(key);
            return None;
        }
        if let Some(partition) = self.partitions.get(&key) {
            partition.update(registration);
            return Some(key);
        }
        let log = Arc::clone(self.disk.partitions.entry(key).or_insert_with(|| Arc::new(PartitionLog::new())));
        let topic_partition = TopicPartition::new(topic.name.clone(), index);
        let partition = Partition::new(&self.host, topic_partition, topic.id, Arc::clone(registration), Some(log));
        self.partitions.insert(key, Arc::new(partition));
        Some(key)
    }

    fn remove(&mut self, key: PartitionKey) {
        if let Some(partition) = self.partitions.remove(&key) {
            partition.set_gone();
            self.assign_to(key, None);
            self.disk.partitions.remove(&key);
        }
    }

    /// Does what time or a change has made possible. Returns when to look again.
    pub(super) fn serve(&mut self, world: &mut World) -> u64 {
        let now_ms = world.now_ms;
        if now_ms >= self.next_isr_check_ms {
            self.next_isr_check_ms = now_ms + MAX_LAG_MS / 2;
            self.partitions.values().for_each(|partition| partition.maybe_shrink_isr());
        }
        if now_ms >= self.next_sweep_ms {
            self.next_sweep_ms = now_ms + SWEEP_INTERVAL_MS;
            self.report_directories(world);
        }
        self.answer_waiting_copies(world);
        self.answer_produced(world);
        if now_ms >= self.next_isr_request_ms && !self.errands.contains_key(&Purpose::Isr) {
            self.ask_for_isrs(world);
        }
        let copies = self.waiting_copies.iter().map(|waiting| waiting.deadline_ms);
        let produced = self.produced.iter().map(|produced| produced.deadline_ms);
        let isr_request_ms = if self.next_isr_request_ms > now_ms { self.next_isr_request_ms } else { u64::MAX };
        copies.chain(produced).chain([self.next_isr_check_ms, self.next_sweep_ms, isr_request_ms]).min().unwrap_or(u64::MAX)
    }

    /// Tells the controller in which directory each replica is.
    fn report_directories(&mut self, world: &mut World) {
        let replicas = self.partitions.keys().map(|&(topic, index)| (topic, index, self.disk.directory_id));
        let untold = news::untold_directories(self.id, &self.host.image(), replicas);
        if !untold.is_empty() && !self.errands.contains_key(&Purpose::Directories) {
            let request = news::directories_request((self.id, self.lifecycle.epoch), &untold);
            self.send_errand(world, Purpose::Directories, request.into(), 60_000);
            self.pursue(world);
        }
    }

    fn pending_isr_changes(&self) -> isr_changes::Changes<PartitionLog> {
        let wanted = self.host.take_isr_changes();
        let wanted = self.partitions.values().filter(|partition| wanted.contains(partition.topic_partition()));
        wanted.filter_map(|partition| Some((Arc::clone(partition), partition.pending_isr_change()?))).collect()
    }

    fn ask_for_isrs(&mut self, world: &mut World) {
        let changes = self.pending_isr_changes();
        if changes.is_empty() {
            return;
        }
        let mut request = isr_changes::request(self.id, &changes);
        request.broker_epoch = self.lifecycle.epoch;
        self.isr_changes = changes;
        self.send_errand(world, Purpose::Isr, request.into(), 60_000);
        self.pursue(world);
    }

    pub(super) fn isr_answered(&mut self, world: &World, response: Result<OperationResponse, ErrorCode>) {
        let changes = std::mem::take(&mut self.isr_changes);
        let response = match response {
            Ok(OperationResponse::AlterPartition(response)) => response,
            other => crate::protocol::messages::AlterPartitionResponse {
                error_code: other.err().unwrap_or(ErrorCode::UnknownServerError).code(),
                ..Default::default()
            },
        };
        if isr_changes::take_response(&self.host, &changes, &response) {
            self.next_isr_request_ms = world.now_ms + ISR_PAUSE_MS;
        }
    }

    pub(super) fn produce(&mut self, world: &mut World, ticket: Ticket, key: PartitionKey, batch: &[u8]) {
        let Some(partition) = self.partitions.get(&key) else {
            return world.answer(ticket, Ok(Answer::Produced(Err(ErrorCode::NotLeaderOrFollower))));
        };
        match partition.append_as_leader(batch, AppendOrigin::Client, ALL_REPLICAS) {
            Ok(info) => {
                world.seen.push(Seen::Appended { id: self.id, partition: key, leader_epoch: info.last_leader_epoch });
                self.produced.push(Produced {
                    ticket,
                    partition: Arc::clone(partition),
                    first_offset: info.first_offset,
                    last_offset: info.last_offset,
                    leader_epoch: info.last_leader_epoch,
                    deadline_ms: world.now_ms + REQUEST_TIMEOUT_MS,
                });
            }
            Err(error) => world.answer(ticket, Ok(Answer::Produced(Err(error.error_code())))),
        }
    }

    fn answer_produced(&mut self, world: &mut World) {
        self.produced.retain(|it| {
            let result = match it.partition.is_replicated(it.last_offset, it.leader_epoch) {
                Ok(true) => Ok(it.first_offset),
                Ok(false) if world.now_ms < it.deadline_ms => return true,
                Ok(false) => Err(ErrorCode::RequestTimedOut),
                Err(error) => Err(error),
            };
            world.answer(it.ticket, Ok(Answer::Produced(result)));
            false
        });
    }

    /// Reads for a consumer, also from a follower (KIP-392).
    pub(super) fn read(&mut self, world: &mut World, ticket: Ticket, key: PartitionKey, offset: i64) {
        let log = self.partitions.get(&key).and_then(|partition| partition.log().ok());
        let params = FetchParams {
            // A consumer begins where the log begins.
            fetch_offset: if offset == 0 { log.map_or(0, |log| log.log_start_offset()) } else { offset },
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            max_bytes: CONSUMER_BYTES,
            min_one_message: true,
            isolation: FetchIsolation::HighWatermark,
        };
        let partition = self.partitions.get(&key).ok_or(ErrorCode::NotLeaderOrFollower);
        let read = partition.and_then(|partition| partition.fetch_from_replica(&params)).map(|outcome| match outcome {
            FetchOutcome::Data(info) => info.records.as_bytes().cloned().unwrap_or_default(),
            FetchOutcome::Diverging { .. } => unreachable!("the consumer names no epoch"),
        });
        world.answer(ticket, Ok(Answer::Read(read)));
    }

    pub(super) fn copy_asked(&mut self, world: &mut World, ticket: Ticket, request: &FetchRequest) {
        let wanted = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|wanted| WantedPartition {
                topic: TopicKey::Id(topic.topic_id),
                partition: wanted.partition,
                current_leader_epoch: wanted.current_leader_epoch,
                fetch_offset: wanted.fetch_offset,
                last_fetched_epoch: wanted.last_fetched_epoch,
                log_start_offset: wanted.log_start_offset,
                max_bytes: wanted.partition_max_bytes,
            })
        });
        let forgotten = request.forgotten_topics_data.iter();
        let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|&index| (TopicKey::Id(topic.topic_id), index)));
        let forgotten: Vec<(TopicKey, i32)> = forgotten.collect();
        let terms = SessionTerms { uses_topic_ids: true, is_privileged: true, owner: None };
        let (id, epoch) = (request.session_id, request.session_epoch);
        let context = match self.fetch_sessions.open(id, epoch, terms, wanted.collect(), &forgotten, world.now_ms) {
            Ok(context) => context,
            Err(error) => {
                let response = FetchResponse { error_code: error.code(), ..Default::default() };
                return world.answer(ticket, Ok(Answer::Copied(response)));
            }
        };
        let follower = (request.replica_state.replica_id, request.replica_state.replica_epoch);
        let waiting = WaitingCopy { ticket, follower, context, deadline_ms: world.now_ms + MAX_WAIT_MS };
        self.copy_for(world, waiting, true);
    }

    fn answer_waiting_copies(&mut self, world: &mut World) {
        for waiting in std::mem::take(&mut self.waiting_copies) {
            self.copy_for(world, waiting, false);
        }
    }

    /// Reads for a follower, and answers it unless the request should wait.
    fn copy_for(&mut self, world: &mut World, waiting: WaitingCopy, is_first: bool) {
        let (replica_id, broker_epoch) = waiting.follower;
        let mut has_news = waiting.context.wanted.is_empty();
        let results = waiting.context.wanted.iter().map(|wanted| {
            let params = FetchParams {
                fetch_offset: wanted.fetch_offset,
                current_leader_epoch: wanted.current_leader_epoch,
                last_fetched_epoch: wanted.last_fetched_epoch,
                max_bytes: wanted.max_bytes as usize,
                min_one_message: true,
                isolation: FetchIsolation::LogEnd,
            };
            let follower = FollowerFetch { replica_id, broker_epoch, log_start_offset: wanted.log_start_offset };
            let TopicKey::Id(topic_id) = wanted.topic else { unreachable!("followers name topics by their IDs") };
            let partition = self.partitions.get(&(topic_id, wanted.partition)).ok_or(ErrorCode::NotLeaderOrFollower);
            let outcome = partition.and_then(|partition| partition.fetch_as_follower(&params, &follower, is_first));
            let (data, is_news) = data_of(wanted.partition, outcome);
            has_news |= is_news;
            (wanted.topic.clone(), data)
        });
        let results = results.collect();
        if !has_news && world.now_ms < waiting.deadline_ms {
            return self.waiting_copies.push(waiting);
        }
        let (session_id, results) = self.fetch_sessions.close(&waiting.context, results, world.now_ms);
        let responses = results.into_iter().map(|(topic, data)| {
            let TopicKey::Id(topic_id) = topic else { unreachable!("followers name topics by their IDs") };
            FetchableTopicResponse { topic_id, partitions: vec![data], ..Default::default() }
        });
        let response = FetchResponse { session_id, responses: responses.collect(), ..Default::default() };
        world.answer(waiting.ticket, Ok(Answer::Copied(response)));
    }

    pub(super) fn ends_asked(&mut self, world: &mut World, ticket: Ticket, partitions: &[(PartitionKey, i32)]) {
        let ends = |&(key, leader_epoch): &(PartitionKey, i32)| -> (PartitionKey, Ends) {
            let log = self.partitions.get(&key).ok_or(ErrorCode::NotLeaderOrFollower).and_then(|it| it.leader_log(leader_epoch));
            (key, log.map(|log| (log.log_start_offset(), log.log_end_offset())))
        };
        let ends = partitions.iter().map(ends).collect();
        world.answer(ticket, Ok(Answer::Ends(ends)));
    }
}

fn data_of(partition_index: i32, outcome: Result<FetchOutcome, ErrorCode>) -> (PartitionData, bool) {
    match outcome {
        Ok(FetchOutcome::Data(info)) => {
            let has_records = !info.records.is_empty();
            let data = PartitionData {
                partition_index,
                high_watermark: info.high_watermark,
                last_stable_offset: info.last_stable_offset,
                log_start_offset: info.log_start_offset,
                records: Some(info.records),
                ..Default::default()
            };
            (data, has_records)
        }
        Ok(FetchOutcome::Diverging { epoch, end_offset, high_watermark, log_start_offset, last_stable_offset }) => {
            let diverging_epoch = EpochEndOffset { epoch, end_offset, ..Default::default() };
            let records = Some(Records::default());
            let data = PartitionData {
                partition_index,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                diverging_epoch,
                records,
                ..Default::default()
            };
            (data, true)
        }
        Err(error) => {
            let records = Some(Records::default());
            (PartitionData { partition_index, error_code: error.code(), high_watermark: -1, records, ..Default::default() }, true)
        }
    }
}
