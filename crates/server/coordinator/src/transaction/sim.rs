//! A seeded simulation of transactions, in both protocols. Producers start, write, commit, abort,
//! crash, return and fence each other. The coordinator loses requests, responses and uncommitted
//! records, refuses appends, crashes and restarts from its log. Markers arrive late, fail, or are
//! written without the coordinator learning of it. Consumers read in between. Each invariant is
//! checked every few steps, and a failure names its seed.
//!
//! The partitions are a small model of what `storage` does with transactions.

use std::sync::atomic::Ordering;

use ottla_wire::common::histories;
use ottla_wire::common::random::Random;

use super::tests::{AppendResult, Harness};
use super::*;
use crate::runtime::TransactionMarker;

const PARTITIONS: u64 = 4;
const PRODUCERS: usize = 4;
const STEPS: usize = 200;
const RUN_COUNT: u64 = 1_000;
/// How often invariants are checked. Replaying the log after every step would be too slow.
const CHECK_INTERVAL_STEPS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Entry {
    Data { producer_id: i64, transaction: u64 },
    Marker { producer_id: i64, commit: bool },
}

#[derive(Clone, Debug)]
struct KnownProducer {
    epoch: i16,
    coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    open_since: Option<usize>,
}

impl Default for KnownProducer {
    fn default() -> KnownProducer {
        KnownProducer {
            epoch: -1,
            coordinator_epoch: -1,
            open_since: None,
        }
    }
}

/// An aborted transaction in a partition, with the offsets of its first record and of its marker.
#[derive(Clone, Copy, Debug)]
struct AbortedTransaction {
    producer_id: i64,
    first_offset: usize,
    marker_offset: usize,
}

/// A verification guard (KIP-890) for a batch that is about to be written.
#[derive(Clone, Copy, Debug, PartialEq)]
struct VerificationGuard {
    number: u64,
    bumps_epoch: bool,
    epoch: i16,
}

#[derive(Clone, Debug, Default)]
struct PartitionLog {
    entries: Vec<Entry>,
    aborted: Vec<AbortedTransaction>,
    producers: BTreeMap<i64, KnownProducer>,
    guards: BTreeMap<i64, VerificationGuard>,
    guards_given: u64,
}

impl PartitionLog {
    fn check_epoch(&self, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
        let known = self.producers.get(&producer.producer_id);
        if known.is_some_and(|state| producer.producer_epoch < state.epoch) {
            Err(ErrorCode::InvalidProducerEpoch)
        } else {
            Ok(())
        }
    }

    fn is_open(&self, producer: ProducerIdAndEpoch) -> bool {
        self.producers
            .get(&producer.producer_id)
            .is_some_and(|state| {
                state.open_since.is_some() && state.epoch == producer.producer_epoch
            })
    }

    fn begin_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        bumps_epoch: bool,
    ) -> Result<Option<u64>, ErrorCode> {
        self.check_epoch(producer)?;
        if self.is_open(producer) {
            return Ok(None);
        }
        if let Some(guard) = self
            .guards
            .get(&producer.producer_id)
            .filter(|guard| producer.producer_epoch <= guard.epoch)
        {
            return Ok(Some(guard.number));
        }
        self.guards_given += 1;
        let guard = VerificationGuard {
            number: self.guards_given,
            bumps_epoch,
            epoch: producer.producer_epoch,
        };
        self.guards.insert(producer.producer_id, guard);
        Ok(Some(guard.number))
    }

    fn append(
        &mut self,
        producer: ProducerIdAndEpoch,
        guard: Option<u64>,
        transaction: u64,
    ) -> Result<(), ErrorCode> {
        self.check_epoch(producer)?;
        let producer_id = producer.producer_id;
        let is_verified =
            guard.is_some() && self.guards.get(&producer_id).map(|known| known.number) == guard;
        if !self.is_open(producer) && !is_verified {
            return Err(ErrorCode::InvalidTxnState);
        }
        let known = self.producers.entry(producer_id).or_default();
        known.epoch = producer.producer_epoch;
        known.open_since.get_or_insert(self.entries.len());
        self.guards.remove(&producer_id);
        self.entries.push(Entry::Data {
            producer_id,
            transaction,
        });
        Ok(())
    }

    fn write_marker(&mut self, marker: &TransactionMarker) -> Result<(), ErrorCode> {
        let producer_id = marker.producer_id;
        let known = self.producers.entry(producer_id).or_default();
        let is_late = marker.transaction_version >= 2
            && marker.producer_epoch == known.epoch
            && known.open_since.is_some();
        if marker.producer_epoch < known.epoch || (is_late && known.epoch != i16::MAX) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if marker.coordinator_epoch < known.coordinator_epoch {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }

        if let Some(first_offset) = known.open_since.filter(|_| !marker.commit) {
            self.aborted.push(AbortedTransaction {
                producer_id,
                first_offset,
                marker_offset: self.entries.len(),
            });
        }

        *known = KnownProducer {
            epoch: marker.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            open_since: None,
        };

        if self
            .guards
            .get(&producer_id)
            .is_some_and(|guard| !guard.bumps_epoch || guard.epoch != marker.producer_epoch)
        {
            self.guards.remove(&producer_id);
        }

        self.entries.push(Entry::Marker {
            producer_id,
            commit: marker.commit,
        });
        Ok(())
    }

    fn last_stable_offset(&self) -> usize {
        self.producers
            .values()
            .filter_map(|state| state.open_since)
            .min()
            .unwrap_or(self.entries.len())
    }

    /// Returns whether each transaction with data here committed; `None` without a marker.
    fn outcomes(&self) -> Vec<(u64, Option<bool>)> {
        let mut outcomes: Vec<(i64, u64, Option<bool>)> = Vec::new();
        for entry in &self.entries {
            match *entry {
                Entry::Data {
                    producer_id,
                    transaction,
                } => outcomes.push((producer_id, transaction, None)),
                Entry::Marker {
                    producer_id,
                    commit,
                } => {
                    let open = outcomes
                        .iter_mut()
                        .filter(|(id, _, outcome)| *id == producer_id && outcome.is_none());
                    open.for_each(|(_, _, outcome)| *outcome = Some(commit));
                }
            }
        }

        outcomes
            .into_iter()
            .map(|(_, transaction, outcome)| (transaction, outcome))
            .collect()
    }
}

/// A read_committed consumer of one partition, which uses the aborted transaction list.
#[derive(Clone, Debug, Default)]
struct Reader {
    position: usize,
    /// The transaction number of each consumed record.
    read: Vec<u64>,
}

impl Reader {
    fn fetch(&mut self, log: &PartitionLog, max: usize) {
        let end = log.last_stable_offset().min(self.position + max);
        let mut aborted: Vec<_> = log
            .aborted
            .iter()
            .filter(|aborted| aborted.marker_offset >= self.position && aborted.first_offset < end)
            .collect();
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));

        let mut aborting = BTreeSet::new();
        for (offset, entry) in log.entries.iter().enumerate().take(end).skip(self.position) {
            while let Some(begun) = aborted.pop_if(|aborted| aborted.first_offset <= offset) {
                aborting.insert(begun.producer_id);
            }

            match *entry {
                Entry::Data {
                    producer_id,
                    transaction,
                } if !aborting.contains(&producer_id) => self.read.push(transaction),
                Entry::Marker {
                    producer_id,
                    commit: false,
                } => drop(aborting.remove(&producer_id)),
                _ => {}
            }
        }

        self.position = self.position.max(end);
    }
}

#[derive(Clone, Debug, PartialEq)]
enum ProducerState {
    Initializing,
    Idle,
    Writing {
        transaction: u64,
        added: BTreeSet<TopicPartition>,
        has_failed: bool,
    },
    Ending {
        transaction: u64,
        commit: bool,
    },
}

/// The coordinator's response to a producer.
#[derive(Clone, Debug)]
enum Response {
    Identity(ProducerIdAndEpoch),
    Added(BTreeSet<TopicPartition>),
    Ended(ProducerIdAndEpoch),
    /// The producer may retry.
    Again,
    Failed,
}

#[derive(Clone, Debug)]
struct Producer {
    transactional_id: String,
    /// The producer's transaction.version: 0 or 2.
    version: i16,
    /// Changes with every InitProducerId.
    incarnation: u64,
    identity: Option<ProducerIdAndEpoch>,
    doing: ProducerState,
    is_waiting: bool,
}

#[derive(Clone, Debug)]
struct InFlightWrite {
    at: usize,
    incarnation: u64,
    identity: ProducerIdAndEpoch,
    transaction: u64,
    partition: TopicPartition,
    stage: WriteStage,
}

#[derive(Clone, Copy, Debug)]
enum WriteStage {
    New,
    Verifying(Option<u64>),
    Verified(Option<u64>),
}

struct Sim {
    seed: u64,
    random: Random,
    harness: Harness,
    level: i16,
    logs: BTreeMap<TopicPartition, PartitionLog>,
    readers: BTreeMap<TopicPartition, Reader>,
    producers: Vec<Producer>,
    writes: Vec<InFlightWrite>,
    /// Responses that wait for commits.
    held: Vec<(usize, u64, Response)>,
    markers: Vec<TransactionMarkers>,
    /// The current owner of each transactional id, and the producer that received each identity.
    owners: BTreeMap<String, u64>,
    given: BTreeMap<ProducerIdAndEpoch, u64>,
    /// The transaction outcomes and partition writes that were acknowledged to producers.
    told: BTreeMap<u64, bool>,
    written: BTreeMap<u64, BTreeSet<TopicPartition>>,
    numbers: u64,
    steps: usize,
}

fn partition(n: u64) -> TopicPartition {
    TopicPartition::new("t", n as i32)
}

impl Sim {
    fn new(seed: u64) -> Sim {
        let mut random = Random::new(seed);
        let level = [0, 1, 2, 2][random.below(4) as usize];
        let mut harness = Harness::new(level);
        if random.one_in(2) {
            // Start close to epoch exhaustion.
            for n in 0..2 {
                let metadata = TransactionMetadata {
                    producer_epoch: i16::MAX - 1 - random.below(6) as i16,
                    ..TransactionMetadata::new(50 + n, 60_000, harness.now.wall_ms)
                };
                let record = TransactionRecord {
                    transactional_id: format!("id{n}"),
                    metadata: Some(metadata),
                    value_version: 1,
                };
                harness.apply(Effects {
                    records: vec![record],
                    replay: true,
                    ..Effects::default()
                });
            }
        }

        let producers = (0..PRODUCERS).map(|n| Producer {
            // Each id has two producers, which fence each other.
            transactional_id: format!("id{}", n / 2),
            version: if level == 2 && !random.one_in(4) {
                2
            } else {
                0
            },
            incarnation: n as u64,
            identity: None,
            doing: ProducerState::Initializing,
            is_waiting: false,
        });

        Sim {
            seed,
            producers: producers.collect(),
            random,
            harness,
            level,
            logs: (0..PARTITIONS)
                .map(|n| (partition(n), PartitionLog::default()))
                .collect(),
            readers: (0..PARTITIONS)
                .map(|n| (partition(n), Reader::default()))
                .collect(),
            writes: Vec::new(),
            held: Vec::new(),
            markers: Vec::new(),
            owners: BTreeMap::new(),
            given: BTreeMap::new(),
            told: BTreeMap::new(),
            written: BTreeMap::new(),
            numbers: 100,
            steps: 0,
        }
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Performs one random action, and periodically checks the invariants.
    fn step(&mut self) {
        match self.random.below(66) {
            0 => self.crash_coordinator(),
            60.. => {
                let at = partition(self.random.below(PARTITIONS));
                let max = 1 + self.random.below(6) as usize;
                self.fetch(&at, max);
            }
            // Start delaying commits, unless they are delayed already.
            1 => self.harness.held = Some(self.harness.held.take().unwrap_or_default()),
            2..=4 => self.release(),
            5 => {
                self.harness.refuse = if self.harness.refuse.is_some() {
                    None
                } else {
                    Some(ErrorCode::NotEnoughReplicas)
                }
            }
            6 => self.harness.refuse = None,
            7 => {
                let is_out = self.random.one_in(4);
                self.harness
                    .environment
                    .is_out_of_ids
                    .store(is_out, Ordering::Relaxed);
            }
            8 if self.random.one_in(3) => {
                let at = self.random.below(PRODUCERS as u64) as usize;
                self.crash_producer(at);
            }
            8 => self.harness.continue_in_next_epoch(),
            9 => {
                let ms = self.random.below(30_000);
                self.harness.advance(ms);
            }
            10..=12 => {
                let ms = self.random.below(300);
                self.harness.advance(ms);
            }
            13..=24 => self.deliver_marker(),
            25..=39 => self.progress_write(),
            _ => {
                let at = self.random.below(PRODUCERS as u64) as usize;
                if !self.producers[at].is_waiting {
                    self.step_producer(at);
                }
            }
        }

        self.markers.extend(self.take_decided_markers());
        self.steps += 1;
        if self.steps.is_multiple_of(CHECK_INTERVAL_STEPS) {
            self.check();
        }
    }

    fn fetch(&mut self, partition: &TopicPartition, max: usize) {
        let (Some(reader), Some(log)) = (self.readers.get_mut(partition), self.logs.get(partition))
        else {
            return;
        };
        reader.fetch(log, max);
    }

    /// Drains the requested markers, asserting that each has a committed Prepare record.
    fn take_decided_markers(&self) -> Vec<TransactionMarkers> {
        let taken = self.harness.take_markers();
        for markers in &taken {
            let decided =
                self.harness.log[..self.harness.committed]
                    .iter()
                    .rev()
                    .any(|(key, value)| {
                        let record = TransactionRecord::decode(key.clone(), value.clone())
                            .expect("readable")
                            .expect("of a known type");
                        let state = if markers.marker.commit {
                            TransactionState::PrepareCommit
                        } else {
                            TransactionState::PrepareAbort
                        };
                        record.transactional_id == markers.transactional_id
                            && record.metadata.is_some_and(|metadata| {
                                metadata.state == state
                                    && (metadata.producer_id, metadata.producer_epoch)
                                        == (
                                            markers.marker.producer_id,
                                            markers.marker.producer_epoch,
                                        )
                            })
                    });

            assert!(
                decided,
                "seed {}: {markers:?} without a committed decision",
                self.seed
            );
        }

        taken
    }

    fn crash_coordinator(&mut self) {
        self.check();
        // Uncommitted records may be lost in the crash.
        let lost = self
            .random
            .below((self.harness.log.len() - self.harness.committed) as u64 + 1)
            as usize;
        self.harness.log.truncate(self.harness.log.len() - lost);
        for (at, incarnation, _) in std::mem::take(&mut self.held) {
            if self.producers[at].incarnation == incarnation {
                self.producers[at].is_waiting = false;
            }
        }
        self.harness.restart();
    }

    fn release(&mut self) {
        let result = if self.random.one_in(5) {
            Err(ErrorCode::RequestTimedOut)
        } else {
            Ok(())
        };
        self.harness.release(result);
        for (at, incarnation, answer) in std::mem::take(&mut self.held) {
            let answer = if result.is_ok() {
                answer
            } else {
                Response::Again
            };
            self.answer(at, incarnation, answer);
        }
    }

    fn crash_producer(&mut self, at: usize) {
        let incarnation = self.number();
        let producer = &mut self.producers[at];
        producer.identity = None;
        producer.incarnation = incarnation;
        producer.doing = ProducerState::Initializing;
        producer.is_waiting = false;
    }

    /// Sends the producer's next request.
    fn step_producer(&mut self, at: usize) {
        let producer = self.producers[at].clone();
        match (producer.doing, producer.identity) {
            (ProducerState::Initializing, expected) => {
                let request = InitProducerId {
                    transactional_id: producer.transactional_id,
                    timeout_ms: 60_000,
                    enable_two_phase_commit: false,
                    keep_prepared_transaction: false,
                    expected,
                };

                match self
                    .harness
                    .shard
                    .init_producer_id(self.harness.now, &request)
                {
                    Ok((Ok(identity), effects)) => {
                        self.reply(at, Response::Identity(identity), effects)
                    }
                    Ok((Err(_), effects)) => self.reply(at, Response::Again, effects),
                    Err(error) => self.reply_error(at, error),
                }
            }
            (ProducerState::Idle, Some(_)) => {
                let transaction = self.number();
                self.producers[at].doing = ProducerState::Writing {
                    transaction,
                    added: BTreeSet::new(),
                    has_failed: false,
                };
            }
            (
                ProducerState::Writing {
                    transaction,
                    added,
                    has_failed,
                },
                Some(identity),
            ) => {
                let target = partition(self.random.below(PARTITIONS));
                let wrote = self.written.contains_key(&transaction);
                let is_pending = self
                    .writes
                    .iter()
                    .any(|write| write.transaction == transaction);

                // Rarely write while a batch is in flight, or transactions would never get to
                // commit.
                let writes_more = !is_pending || self.random.one_in(6);
                match self.random.below(9) {
                    0 | 1 if producer.version == 0 && !added.contains(&target) => {
                        let wanted: BTreeSet<_> = [target].into();
                        match self.harness.shard.add_partitions(
                            self.harness.now,
                            &producer.transactional_id,
                            identity,
                            &wanted,
                            0,
                        ) {
                            Ok(((), effects)) => self.reply(at, Response::Added(wanted), effects),
                            Err(error) => self.reply_error(at, error),
                        }
                    }
                    0..=3
                        if !has_failed
                            && writes_more
                            && (producer.version == 2 || added.contains(&target)) =>
                    {
                        self.writes.push(InFlightWrite {
                            at,
                            incarnation: producer.incarnation,
                            identity,
                            transaction,
                            partition: target,
                            stage: WriteStage::New,
                        })
                    }
                    4..=7
                        if !has_failed
                            && !is_pending
                            && wrote
                            && (producer.version == 2 || !added.is_empty()) =>
                    {
                        self.producers[at].doing = ProducerState::Ending {
                            transaction,
                            commit: true,
                        };
                    }
                    // An abort does not wait for in-flight batches.
                    8 if (wrote || self.random.one_in(4))
                        && (producer.version == 2 || !added.is_empty()) =>
                    {
                        self.producers[at].doing = ProducerState::Ending {
                            transaction,
                            commit: false,
                        };
                    }
                    _ => {}
                }
            }
            (ProducerState::Ending { commit, .. }, Some(identity)) => {
                let request = EndTransaction {
                    transactional_id: producer.transactional_id,
                    producer: identity,
                    commit,
                    client_version: producer.version,
                };
                match self
                    .harness
                    .shard
                    .end_transaction(self.harness.now, &request)
                {
                    Ok((next, effects)) => self.reply(at, Response::Ended(next), effects),
                    Err(error) => self.reply_error(at, error),
                }
            }
            (_, None) => unreachable!("only an initializing producer has no identity"),
        }
    }

    fn reply(&mut self, at: usize, answer: Response, effects: Effects) {
        let incarnation = self.producers[at].incarnation;
        match self.harness.apply(effects) {
            AppendResult::Committed => self.answer(at, incarnation, answer),
            AppendResult::Held => {
                self.producers[at].is_waiting = true;
                self.held.push((at, incarnation, answer));
            }
            AppendResult::Refused(_) => self.answer(at, incarnation, Response::Again),
        }
    }

    fn reply_error(&mut self, at: usize, error: ErrorCode) {
        let may_ask_again = matches!(
            error,
            ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress
        );
        let answer = if may_ask_again {
            Response::Again
        } else {
            Response::Failed
        };
        self.answer(at, self.producers[at].incarnation, answer);
    }

    /// Delivers the coordinator's response, which may get lost.
    fn answer(&mut self, at: usize, incarnation: u64, answer: Response) {
        let producer = &mut self.producers[at];
        if let Response::Identity(identity) = answer {
            // This incarnation now owns the transactional id, even if the response is lost.
            self.owners
                .insert(producer.transactional_id.clone(), incarnation);
            let before = self.given.insert(identity, incarnation);
            assert!(
                before.is_none_or(|earlier| earlier == incarnation),
                "seed {}: {identity:?} was allocated twice",
                self.seed
            );
        }

        if producer.incarnation != incarnation {
            return;
        }

        producer.is_waiting = false;
        // The response is lost.
        if self.random.one_in(25) {
            return;
        }

        match (answer, &mut producer.doing) {
            (Response::Identity(identity), ProducerState::Initializing) => {
                producer.identity = Some(identity);
                producer.doing = ProducerState::Idle;
            }
            (Response::Added(partitions), ProducerState::Writing { added, .. }) => {
                added.extend(partitions)
            }
            (
                Response::Ended(next),
                ProducerState::Ending {
                    transaction,
                    commit,
                },
            ) => {
                self.told.insert(*transaction, *commit);
                if producer.version == 2 {
                    producer.identity = Some(next);
                }
                producer.doing = ProducerState::Idle;
            }
            (Response::Failed, _) => {
                // Most producers restart; some re-initialize with their current id and epoch
                // (KIP-360).
                let goes_on = self.random.one_in(3);
                let kept = producer.identity.filter(|_| goes_on);
                self.crash_producer(at);
                self.producers[at].identity = kept;
            }
            _ => {}
        }
    }

    /// Advances a batch by one step.
    fn progress_write(&mut self) {
        if self.writes.is_empty() {
            return;
        }

        let n = self.random.below(self.writes.len() as u64) as usize;
        let mut write = self.writes.swap_remove(n);
        let producer = &self.producers[write.at];
        let version = producer.version;
        let transactional_id = producer.transactional_id.clone();
        let log = self
            .logs
            .get_mut(&write.partition)
            .expect("every partition has a log");

        match write.stage {
            WriteStage::New => match log.begin_verification(write.identity, version == 2) {
                Ok(None) => write.stage = WriteStage::Verified(None),
                Ok(guard) => write.stage = WriteStage::Verifying(guard),
                Err(_) => return self.write_failed(&write),
            },
            WriteStage::Verifying(guard) => {
                let wanted: BTreeSet<_> = [write.partition.clone()].into();
                let is_verified = if version == 2 {
                    match self.harness.shard.add_partitions(
                        self.harness.now,
                        &transactional_id,
                        write.identity,
                        &wanted,
                        2,
                    ) {
                        // While commits are delayed, the broker's request would time out.
                        Ok(((), effects)) => self.harness.apply(effects) == AppendResult::Committed,
                        Err(_) => false,
                    }
                } else {
                    let verified = self.harness.shard.verify_partitions(
                        &transactional_id,
                        write.identity,
                        &wanted,
                    );
                    self.harness.held.is_none()
                        && verified.iter().all(|(_, error)| *error == ErrorCode::None)
                };
                if !is_verified {
                    return self.write_failed(&write);
                }
                write.stage = WriteStage::Verified(guard);
            }
            WriteStage::Verified(guard) => {
                if log
                    .append(write.identity, guard, write.transaction)
                    .is_err()
                {
                    return self.write_failed(&write);
                }

                // Fencing invariant: no producer writes after its successor is initialized.
                let owner = self.owners.get(&transactional_id);
                assert_eq!(
                    owner,
                    Some(&write.incarnation),
                    "seed {}: a zombie has written {write:?}",
                    self.seed
                );

                if self.random.one_in(30) {
                    // The response gets lost.
                    return self.write_failed(&write);
                }

                self.written
                    .entry(write.transaction)
                    .or_default()
                    .insert(write.partition);
                return;
            }
        }

        self.writes.push(write);
    }

    fn write_failed(&mut self, write: &InFlightWrite) {
        let producer = &mut self.producers[write.at];
        if let ProducerState::Writing {
            transaction,
            has_failed,
            ..
        } = &mut producer.doing
            && *transaction == write.transaction
        {
            *has_failed = true;
        }
    }

    /// Writes a marker to some of its partitions. The coordinator may miss the report.
    fn deliver_marker(&mut self) {
        if self.markers.is_empty() {
            return;
        }

        let n = self.random.below(self.markers.len() as u64) as usize;
        let TransactionMarkers {
            transactional_id,
            marker,
            partitions,
        } = self.markers.swap_remove(n);
        let mut results = Vec::new();

        for partition in partitions {
            let log = self
                .logs
                .get_mut(&partition)
                .expect("every partition has a log");
            let error = match self.random.below(12) {
                0 => ErrorCode::NotLeaderOrFollower,
                1 => {
                    let _ = log.write_marker(&marker);
                    ErrorCode::RequestTimedOut
                }
                _ => log.write_marker(&marker).err().unwrap_or(ErrorCode::None),
            };
            results.push((partition, error));
        }

        let effects = self.harness.shard.markers_written(
            self.harness.now,
            &MarkersWritten {
                transactional_id,
                marker,
                results,
            },
        );
        self.harness.apply(effects);
    }

    fn check(&self) {
        let outcomes = self.partitions_agree_on_outcomes();
        self.acknowledged_outcomes_match_markers(&outcomes);
        self.readers_get_only_what_is_committed(&outcomes);
        self.replay_equals_live();
    }

    /// Returns whether each transaction was committed, which must be the same in all partitions.
    fn partitions_agree_on_outcomes(&self) -> BTreeMap<u64, bool> {
        let mut outcomes: BTreeMap<u64, bool> = BTreeMap::new();
        for (partition, log) in &self.logs {
            for (transaction, outcome) in log.outcomes() {
                let Some(outcome) = outcome else { continue };
                let known = *outcomes.entry(transaction).or_insert(outcome);
                assert_eq!(
                    known, outcome,
                    "seed {}: transaction {transaction} has another outcome in {partition}",
                    self.seed
                );
            }
        }
        outcomes
    }

    fn acknowledged_outcomes_match_markers(&self, outcomes: &BTreeMap<u64, bool>) {
        for (transaction, told) in &self.told {
            let outcome = outcomes.get(transaction).unwrap_or(told);
            assert_eq!(
                told, outcome,
                "seed {}: transaction {transaction} did not end as acknowledged",
                self.seed
            );
        }
    }

    fn readers_get_only_what_is_committed(&self, outcomes: &BTreeMap<u64, bool>) {
        for (partition, reader) in &self.readers {
            let wrong = reader
                .read
                .iter()
                .find(|transaction| outcomes.get(transaction) != Some(&true));
            assert_eq!(
                wrong, None,
                "seed {}: a consumer of {partition} read uncommitted records",
                self.seed
            );
        }
    }

    /// Invariant: consumers eventually read exactly the committed records, once and in order.
    fn every_reader_gets_all_of_a_transaction_or_nothing(&mut self) {
        for n in 0..PARTITIONS {
            self.fetch(&partition(n), usize::MAX / 2);
        }

        for (partition, reader) in &self.readers {
            let committed = self.logs[partition]
                .outcomes()
                .into_iter()
                .filter(|(_, outcome)| *outcome == Some(true));
            let committed: Vec<u64> = committed.map(|(transaction, _)| transaction).collect();
            assert_eq!(
                reader.read, committed,
                "seed {}: the consumer of {partition} read the wrong records",
                self.seed
            );
        }

        for (transaction, _) in self.told.iter().filter(|(_, commit)| **commit) {
            for partition in self.written.get(transaction).into_iter().flatten() {
                let is_read = self.readers[partition].read.contains(transaction);
                assert!(
                    is_read,
                    "seed {}: transaction {transaction} is missing from {partition}",
                    self.seed
                );
            }
        }
    }

    /// Invariant: replaying the log reproduces the live state, except for `last_producer_epoch`.
    fn replay_equals_live(&self) {
        let forget = |shard: &TransactionShard| -> Vec<(String, TransactionMetadata)> {
            let transactions = shard.transactions().map(|(id, metadata)| {
                (
                    id.to_owned(),
                    TransactionMetadata {
                        last_producer_epoch: -1,
                        ..metadata.clone()
                    },
                )
            });

            transactions
                .map(|(id, metadata)| match self.level {
                    // Version 0 records do not store these fields.
                    0 => (
                        id,
                        TransactionMetadata {
                            previous_producer_id: -1,
                            next_producer_id: -1,
                            client_transaction_version: 0,
                            ..metadata
                        },
                    ),
                    _ => (id, metadata),
                })
                .collect()
        };

        assert_eq!(
            forget(&self.harness.shard),
            forget(&self.harness.loaded()),
            "seed {}",
            self.seed
        );
    }

    /// Without further failures and new transactions, every open transaction ends.
    fn every_transaction_ends(&mut self) {
        self.writes.clear();
        self.harness.refuse = None;
        self.harness
            .environment
            .is_out_of_ids
            .store(false, Ordering::Relaxed);
        self.harness.release(Ok(()));

        for _ in 0..200 {
            self.harness.advance(1_000);
            self.markers.extend(self.take_decided_markers());

            for TransactionMarkers {
                transactional_id,
                marker,
                partitions,
            } in std::mem::take(&mut self.markers)
            {
                let mut results = Vec::new();
                for partition in partitions {
                    let log = self
                        .logs
                        .get_mut(&partition)
                        .expect("every partition has a log");
                    results.push((
                        partition,
                        log.write_marker(&marker).err().unwrap_or(ErrorCode::None),
                    ));
                }

                let effects = self.harness.shard.markers_written(
                    self.harness.now,
                    &MarkersWritten {
                        transactional_id,
                        marker,
                        results,
                    },
                );
                self.harness.apply(effects);
            }
        }

        self.check();
        for (id, metadata) in self.harness.shard.transactions() {
            assert!(
                metadata.state.is_expiration_allowed(),
                "seed {}: transaction {id} never completed: {metadata:?}",
                self.seed
            );
        }

        for (partition, log) in &self.logs {
            let open = log
                .outcomes()
                .into_iter()
                .find(|(_, outcome)| outcome.is_none());
            assert_eq!(
                open, None,
                "seed {}: {partition} has a hanging transaction",
                self.seed
            );
        }
        self.every_reader_gets_all_of_a_transaction_or_nothing();
    }
}

#[test]
#[ignore = "slow"]
fn random_histories_hold_every_invariant() {
    let mut committed = 0;
    let mut aborted = 0;
    let mut read = 0;
    let test = "coordinator::transaction::sim::random_histories_hold_every_invariant";
    let is_usual = histories::play(test, RUN_COUNT, |seed| {
        let mut sim = Sim::new(seed);
        for _ in 0..STEPS {
            sim.step();
        }
        read += sim
            .readers
            .values()
            .map(|reader| reader.read.len())
            .sum::<usize>();
        sim.every_transaction_ends();
        committed += sim.told.values().filter(|commit| **commit).count();
        aborted += sim.told.values().filter(|commit| !**commit).count();
    });

    // Check that the random runs covered enough commits, aborts and reads.
    let least = committed.min(aborted).min(read);
    assert!(
        !is_usual || least > 100,
        "{committed} committed, {aborted} aborted, {read} read in between"
    );
}
