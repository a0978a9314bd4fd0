//! A randomized simulation of a three-replica partition, with delayed and lost messages, crashes,
//! power failures and elections. It runs the real [`super::leader`] and [`super::follower`] logic
//! against models of the logs, network and controller.
//!
//! Each invariant is a function that is called after every event.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_log::metadata::image::{
    BrokerRegistration, ClusterImage, LeaderRecoveryState, NO_LEADER, PartitionRegistration,
};
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::follower::{EpochEnd, Position, truncation_offset};
use super::leader::{FollowerFetch, Followers, IsrChange, Moment};

const BROKERS: [i32; 3] = [1, 2, 3];
const MIN_INSYNC_REPLICAS: i64 = 2;
const MAX_LAG_MS: u64 = 100;
const HISTORIES: u64 = 500;
const EVENTS: usize = 600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Record {
    epoch: i32,
    value: u64,
}

/// A model of the parts of [`ottla_log::storage::log::Log`] that replication uses.
#[derive(Debug, Clone, Default)]
struct ModelLog {
    records: Vec<Record>,
    /// (leader epoch, start offset) pairs.
    epochs: Vec<(i32, i64)>,
    high_watermark: i64,
}

impl ModelLog {
    fn end(&self) -> i64 {
        self.records.len() as i64
    }

    fn begin_epoch(&mut self, epoch: i32) {
        if self.epochs.last().is_none_or(|&(latest, _)| latest < epoch) {
            let end = self.end();
            self.epochs.retain(|&(_, start)| start < end);
            self.epochs.push((epoch, end));
        }
    }

    fn append(&mut self, record: Record) {
        self.begin_epoch(record.epoch);
        self.records.push(record);
    }

    fn truncate(&mut self, offset: i64) {
        self.records.truncate(offset as usize);
        self.epochs.retain(|&(_, start)| start < offset);
        self.high_watermark = self.high_watermark.min(offset);
    }

    fn advance(&mut self, high_watermark: i64) {
        self.high_watermark = self.high_watermark.max(high_watermark.min(self.end()));
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<EpochEnd> {
        let &(latest, _) = self.epochs.last()?;
        if epoch > latest {
            return None;
        }
        let after = self.epochs.partition_point(|&(known, _)| known <= epoch);
        let end_offset = self
            .epochs
            .get(after)
            .map_or(self.end(), |&(_, start)| start);
        Some(EpochEnd {
            epoch: after.checked_sub(1).map_or(epoch, |at| self.epochs[at].0),
            end_offset,
        })
    }

    fn position(&self) -> Position {
        Position {
            fetch_offset: self.end(),
            last_fetched_epoch: self.epochs.last().map_or(-1, |&(epoch, _)| epoch),
            log_start_offset: 0,
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Metadata {
    cluster: ClusterImage,
    partition: Option<Arc<PartitionRegistration>>,
}

struct Broker {
    id: i32,
    /// The broker epoch, which changes on every restart. `None` while the broker is down.
    epoch: Option<i64>,
    log: ModelLog,
    /// The broker's view of the cluster. Its partition state may be newer than this.
    cluster: ClusterImage,
    partition: Arc<PartitionRegistration>,
    seen: usize,
    followers: Option<Followers>,
    is_fetching: bool,
    is_asking: bool,
    /// Whether the broker lost its log tail without the controller knowing yet.
    lost_records: bool,
}

enum Message {
    Fetch {
        from: i32,
        to: i32,
        broker_epoch: i64,
        leader_epoch: i32,
        position: Position,
    },
    Fetched {
        to: i32,
        broker_epoch: i64,
        leader_epoch: i32,
        position: Position,
        response: Option<Response>,
    },
    AlterPartition {
        from: i32,
        broker_epoch: i64,
        change: IsrChange,
    },
    PartitionAltered {
        to: i32,
        broker_epoch: i64,
        change: IsrChange,
        response: Option<Result<Arc<PartitionRegistration>, ErrorCode>>,
    },
}

#[derive(Debug, Clone)]
enum Response {
    Records {
        records: Vec<Record>,
        high_watermark: i64,
    },
    Diverging(EpochEnd),
}

/// A deliberate bug, injected to check that the invariants detect it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedBug {
    None,
    /// Followers claim to have one record more than they have.
    FollowersExaggerate,
    /// Followers never truncate records that diverge from the leader.
    FollowersDoNotTruncate,
}

struct Sim {
    random: Random,
    now_ms: u64,
    next_epoch: i64,
    next_value: u64,
    brokers: Vec<Broker>,
    messages: Vec<(u64, Message)>,
    /// The history of committed metadata, oldest first.
    metadata: Vec<Metadata>,
    elr: BTreeSet<i32>,
    /// All records that were ever below a leader's high watermark.
    committed: Vec<Record>,
    is_healed: bool,
    /// The number of records still to append after all faults are healed.
    last_appends: u32,
    bug: InjectedBug,
}

impl Sim {
    fn new(seed: u64, bug: InjectedBug) -> Sim {
        let partition = Arc::new(PartitionRegistration {
            replicas: BROKERS.to_vec(),
            directories: vec![Uuid::ZERO; BROKERS.len()],
            isr: BROKERS.to_vec(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: 1,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 0,
            partition_epoch: 0,
        });

        let mut sim = Sim {
            random: Random::new(seed),
            now_ms: 1000,
            next_epoch: 100,
            next_value: 0,
            brokers: Vec::new(),
            messages: Vec::new(),
            metadata: vec![Metadata {
                cluster: ClusterImage::default(),
                partition: Some(Arc::clone(&partition)),
            }],
            elr: BTreeSet::new(),
            committed: Vec::new(),
            is_healed: false,
            last_appends: 3,
            bug,
        };

        for id in BROKERS {
            sim.brokers.push(Broker {
                id,
                epoch: None,
                log: ModelLog::default(),
                cluster: ClusterImage::default(),
                partition: Arc::clone(&partition),
                seen: 0,
                followers: None,
                is_fetching: false,
                is_asking: false,
                lost_records: false,
            });
            sim.start(id);
        }

        sim
    }

    fn broker(&mut self, id: i32) -> &mut Broker {
        &mut self.brokers[id as usize - 1]
    }

    fn send(&mut self, message: Message) {
        let delay_ms = if !self.is_healed && self.random.one_in(20) {
            self.random.below(500)
        } else {
            self.random.below(8)
        };
        self.messages.push((self.now_ms + delay_ms, message));
    }

    fn registered(&self) -> Arc<PartitionRegistration> {
        let newest = self
            .metadata
            .last()
            .and_then(|metadata| metadata.partition.as_ref());
        Arc::clone(newest.expect("the partition is never deleted"))
    }

    /// Commits a change, and elects a leader if needed. Broker `unclean` may lack records.
    fn commit(
        &mut self,
        unclean: Option<i32>,
        change: impl FnOnce(&mut ClusterImage, &mut PartitionRegistration),
    ) {
        let mut cluster = self.metadata.last().expect("never empty").cluster.clone();
        let before = self.registered();
        let mut partition = PartitionRegistration::clone(&before);
        change(&mut cluster, &mut partition);

        if partition.isr.len() as i64 >= MIN_INSYNC_REPLICAS {
            self.elr.clear();
        } else {
            self.elr.extend(&before.isr);
            self.elr.retain(|member| !partition.isr.contains(member));
        }

        self.elr.retain(|&member| Some(member) != unclean);
        let is_active = |id: &i32| cluster.is_active(*id);
        if !is_active(&partition.leader) || !partition.isr.contains(&partition.leader) {
            let from_isr = partition.isr.iter().copied().find(|id| is_active(id));
            let from_elr = self
                .elr
                .iter()
                .copied()
                .find(|id| partition.isr.is_empty() && is_active(id));
            partition.leader = from_isr.or(from_elr).unwrap_or(NO_LEADER);
            if let Some(elected) = from_elr.filter(|_| from_isr.is_none()) {
                partition.isr = vec![elected];
                self.elr.remove(&elected);
            }
        }

        if partition != *before {
            partition.partition_epoch += 1;
            partition.leader_epoch += i32::from(partition.leader != before.leader);
        }

        self.metadata.push(Metadata {
            cluster,
            partition: Some(Arc::new(partition)),
        });
    }

    fn fence(&mut self, id: i32, unclean: Option<i32>) {
        self.commit(unclean, |cluster, partition| {
            let Some(broker) = cluster.brokers.get(&id) else {
                return;
            };
            cluster.brokers.insert(
                id,
                Arc::new(BrokerRegistration {
                    fenced: true,
                    ..BrokerRegistration::clone(broker)
                }),
            );
            partition.isr.retain(|&member| member != id);
        });
    }

    fn start(&mut self, id: i32) {
        self.next_epoch += 1;
        let epoch = self.next_epoch;

        // The registration says whether the broker stopped cleanly.
        let unclean = std::mem::take(&mut self.broker(id).lost_records).then_some(id);
        self.fence(id, unclean);

        self.commit(None, |cluster, _| {
            let incarnation_id = Uuid::from_u128(epoch as u128);
            let registration = BrokerRegistration {
                id,
                epoch,
                incarnation_id,
                ..Default::default()
            };
            cluster.brokers.insert(id, Arc::new(registration));
        });

        let broker = self.broker(id);
        broker.epoch = Some(epoch);
        broker.is_fetching = false;
        broker.is_asking = false;
        broker.followers = None;

        // A broker must see its own registration before serving. Otherwise it could lead again in
        // the same epoch in which it lost records.
        self.publish(id, self.metadata.len() - 1);
    }

    fn alter_partition(
        &self,
        from: i32,
        broker_epoch: i64,
        change: &IsrChange,
    ) -> Result<Vec<i32>, ErrorCode> {
        let known = self.registered();
        let cluster = &self.metadata.last().expect("never empty").cluster;
        if cluster
            .broker(from)
            .is_none_or(|broker| broker.epoch != broker_epoch)
        {
            return Err(ErrorCode::StaleBrokerEpoch);
        }

        if change.leader_epoch < known.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if change.partition_epoch < known.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }

        let is_eligible = |&(id, epoch): &(i32, i64)| {
            cluster
                .broker(id)
                .is_some_and(|broker| broker.is_active() && (epoch == -1 || epoch == broker.epoch))
        };
        if !change.isr.iter().all(is_eligible) {
            return Err(ErrorCode::IneligibleReplica);
        }

        Ok(change.isr.iter().map(|&(id, _)| id).collect())
    }

    /// Applies the metadata up to index `next` on a broker.
    fn publish(&mut self, id: i32, next: usize) {
        let now_ms = self.now_ms;
        let metadata = self.metadata[next].clone();
        let broker = self.broker(id);
        broker.seen = next;
        broker.cluster = metadata.cluster;
        let Some(partition) = metadata
            .partition
            .filter(|partition| partition.partition_epoch >= broker.partition.partition_epoch)
        else {
            return;
        };
        let is_new = partition.partition_epoch > broker.partition.partition_epoch;
        broker.partition = partition;
        broker.take_role(is_new, now_ms);
    }

    fn fetch(&mut self, id: i32) {
        let exaggeration = i64::from(self.bug == InjectedBug::FollowersExaggerate);
        let broker = self.broker(id);
        let (Some(broker_epoch), leader) = (broker.epoch, broker.partition.leader) else {
            return;
        };
        if broker.is_fetching || leader == id || leader == NO_LEADER {
            return;
        }
        broker.is_fetching = true;
        let mut position = broker.log.position();
        position.fetch_offset += exaggeration;
        let message = Message::Fetch {
            from: id,
            to: leader,
            broker_epoch,
            leader_epoch: broker.partition.leader_epoch,
            position,
        };
        self.send(message);
    }

    fn append(&mut self, id: i32) {
        self.next_value += 1;
        let value = self.next_value;
        let now_ms = self.now_ms;
        let is_over = self.is_healed && self.last_appends == 0;
        let broker = self.broker(id);
        if broker.epoch.is_none() || broker.followers.is_none() || is_over {
            return;
        }
        broker.log.append(Record {
            epoch: broker.partition.leader_epoch,
            value,
        });
        broker.advance_high_watermark(now_ms);
        self.last_appends -= u32::from(self.is_healed);
    }

    /// Checks for lagging followers, and sends any pending ISR change to the controller.
    fn ask_controller(&mut self, id: i32) {
        let now_ms = self.now_ms;
        let broker = self.broker(id);
        let (Some(broker_epoch), Some(mut followers)) = (broker.epoch, broker.followers.take())
        else {
            return;
        };
        followers.maybe_shrink(id, &broker.moment(now_ms));
        let change = followers.pending().cloned().filter(|_| !broker.is_asking);
        broker.followers = Some(followers);
        broker.advance_high_watermark(now_ms);
        if let Some(change) = change {
            broker.is_asking = true;
            self.send(Message::AlterPartition {
                from: id,
                broker_epoch,
                change,
            });
        }
    }

    /// Lets the receiver handle a message. A broker ignores responses meant for an earlier broker
    /// epoch.
    fn deliver(&mut self, message: Message) {
        let now_ms = self.now_ms;
        match message {
            Message::Fetch {
                from,
                to,
                broker_epoch,
                leader_epoch,
                position,
            } => {
                let response =
                    self.broker(to)
                        .respond(from, broker_epoch, leader_epoch, position, now_ms);
                self.send(Message::Fetched {
                    to: from,
                    broker_epoch,
                    leader_epoch,
                    position,
                    response,
                });
            }
            Message::Fetched {
                to,
                broker_epoch,
                leader_epoch,
                position,
                response,
            } => {
                let truncates = self.bug != InjectedBug::FollowersDoNotTruncate;
                let broker = self.broker(to);
                if broker.epoch != Some(broker_epoch) {
                    return;
                }

                broker.is_fetching = false;
                let is_current =
                    broker.partition.leader != to && broker.partition.leader_epoch == leader_epoch;
                match response.filter(|_| is_current) {
                    Some(Response::Diverging(leader)) if truncates => {
                        let own = broker.log.end_of_epoch(leader.epoch);
                        let offset = truncation_offset(leader, own, broker.log.end());
                        broker.log.truncate(offset);
                    }
                    Some(Response::Records {
                        records,
                        high_watermark,
                    }) if position.fetch_offset == broker.log.end() => {
                        records
                            .into_iter()
                            .take_while(|record| record.epoch <= leader_epoch)
                            .for_each(|record| broker.log.append(record));
                        broker.log.advance(high_watermark);
                    }
                    _ => {}
                }
            }
            Message::AlterPartition {
                from,
                broker_epoch,
                change,
            } => {
                let mut response = self
                    .alter_partition(from, broker_epoch, &change)
                    .map(|isr| {
                        self.commit(None, |_, partition| partition.isr = isr);
                        self.registered()
                    });

                if response
                    .as_ref()
                    .is_ok_and(|partition| partition.leader != from)
                {
                    response = Err(ErrorCode::NewLeaderElected);
                }

                let is_lost = !self.is_healed && self.random.one_in(10);
                let response = (!is_lost).then_some(response);
                self.send(Message::PartitionAltered {
                    to: from,
                    broker_epoch,
                    change,
                    response,
                });
            }
            Message::PartitionAltered {
                to,
                broker_epoch,
                change,
                response,
            } => {
                let broker = self.broker(to);
                if broker.epoch == Some(broker_epoch) {
                    broker.end_isr_change(&change, response, now_ms);
                }
            }
        }
    }

    fn step(&mut self) {
        self.now_ms += self.random.below(4);
        let id = BROKERS[self.random.below(3) as usize];
        match self.random.below(if self.is_healed { 12 } else { 16 }) {
            0..=2 => self.append(id),
            3..=5 => self.fetch(id),
            6 => self.ask_controller(id),
            7 if self.broker(id).epoch.is_some() => {
                let seen = self.broker(id).seen;
                let unseen = self.metadata.len() - seen;
                let next = seen + self.random.below(unseen as u64) as usize;
                self.publish(id, next);
            }
            12 => self.fault(id),
            13 => self.commit(None, |cluster, partition| {
                if cluster.is_active(id) && partition.isr.contains(&id) {
                    partition.leader = id;
                }
            }),
            _ => {
                if let Some(at) = self
                    .messages
                    .iter()
                    .position(|&(at_ms, _)| at_ms <= self.now_ms)
                {
                    let (_, message) = self.messages.swap_remove(at);
                    self.deliver(message);
                }
            }
        }

        self.check();
    }

    fn fault(&mut self, id: i32) {
        let is_active = self
            .metadata
            .last()
            .is_some_and(|metadata| metadata.cluster.is_active(id));
        if self.broker(id).epoch.is_none() || !is_active {
            return self.start(id);
        }
        if self.random.one_in(3) {
            // The broker is alive, but its session timed out.
            return self.fence(id, None);
        }

        self.broker(id).epoch = None;
        let has_others = self
            .registered()
            .isr
            .iter()
            .chain(&self.elr)
            .any(|&member| member != id);

        // Let only one broker lose records at a time, or committed records could be lost.
        if has_others
            && !self.brokers.iter().any(|broker| broker.lost_records)
            && self.random.one_in(3)
        {
            let kept = self
                .random
                .below(self.brokers[id as usize - 1].log.end() as u64 + 1)
                as i64;
            let broker = self.broker(id);
            broker.log.truncate(kept);
            broker.lost_records = true;
        }

        if !self.random.one_in(4) {
            self.fence(id, None);
        }
    }

    fn heal(&mut self) {
        self.is_healed = true;
        for id in BROKERS {
            let is_active = self
                .metadata
                .last()
                .is_some_and(|metadata| metadata.cluster.is_active(id));
            if self.broker(id).epoch.is_none() || !is_active {
                self.start(id);
            }
        }
    }

    fn check(&mut self) {
        self.committed_records_never_change();
        self.isr_has_the_committed_records();
    }

    /// Invariant: records exposed to consumers survive every leader change.
    fn committed_records_never_change(&mut self) {
        for broker in self
            .brokers
            .iter()
            .filter(|broker| broker.followers.is_some())
        {
            for (offset, record) in broker.log.records[..broker.log.high_watermark as usize]
                .iter()
                .enumerate()
            {
                match self.committed.get(offset) {
                    Some(known) => {
                        assert_eq!(known, record, "offset {offset} at leader {}", broker.id)
                    }
                    None => self.committed.push(*record),
                }
            }
        }
    }

    /// Every broker that may be elected has all committed records.
    fn isr_has_the_committed_records(&self) {
        for &id in self.registered().isr.iter().chain(&self.elr) {
            let broker = &self.brokers[id as usize - 1];
            if !broker.lost_records {
                assert!(
                    broker.log.records.starts_with(&self.committed),
                    "broker {id} lacks some of {} records",
                    self.committed.len()
                );
            }
        }
    }

    /// With all faults healed, all replicas have the same records and are in sync.
    fn assert_converges(&mut self) {
        self.heal();
        for _ in 0..20_000 {
            self.step();
            let end = self.brokers[0].log.end();
            let are_equal = self
                .brokers
                .iter()
                .all(|broker| broker.log.records == self.brokers[0].log.records);
            if are_equal
                && self.last_appends == 0
                && self.registered().isr.len() == BROKERS.len()
                && self.committed.len() as i64 == end
            {
                return;
            }
        }

        let ends: Vec<_> = self
            .brokers
            .iter()
            .map(|broker| (broker.log.end(), broker.log.high_watermark))
            .collect();
        panic!(
            "replicas did not converge: {:?}, log end offsets {ends:?}",
            self.registered()
        );
    }
}

impl Broker {
    fn moment(&self, now_ms: u64) -> Moment<'_> {
        Moment {
            registration: &self.partition,
            cluster: &self.cluster,
            min_insync_replicas: MIN_INSYNC_REPLICAS,
            high_watermark: self.log.high_watermark,
            log_end_offset: self.log.end(),
            now_ms,
            max_lag_ms: MAX_LAG_MS,
        }
    }

    fn take_role(&mut self, is_new: bool, now_ms: u64) {
        if self.partition.leader != self.id {
            self.followers = None;
            return;
        }
        let is_new_leader = self.followers.is_none();
        let begins_epoch = self
            .log
            .epochs
            .last()
            .is_none_or(|&(latest, _)| latest < self.partition.leader_epoch);
        self.log.begin_epoch(self.partition.leader_epoch);
        let mut followers = self.followers.take().unwrap_or_default();
        followers.register(self.id, &self.partition, is_new);
        if begins_epoch || is_new_leader {
            followers.begin_epoch(&self.partition.isr, self.log.end(), is_new_leader, now_ms);
        }
        self.followers = Some(followers);
        self.advance_high_watermark(now_ms);
    }

    fn advance_high_watermark(&mut self, now_ms: u64) {
        if let Some(offset) = self
            .followers
            .as_ref()
            .and_then(|followers| followers.high_watermark(&self.moment(now_ms)))
        {
            self.log.advance(offset);
        }
    }

    fn respond(
        &mut self,
        from: i32,
        broker_epoch: i64,
        leader_epoch: i32,
        position: Position,
        now_ms: u64,
    ) -> Option<Response> {
        if self.epoch.is_none() || self.partition.leader_epoch != leader_epoch {
            return None;
        }

        let mut followers = self.followers.take()?;
        let response = self.read(position);
        if matches!(response, Some(Response::Records { .. })) {
            let fetch = FollowerFetch {
                replica_id: from,
                broker_epoch,
                log_start_offset: 0,
            };
            let noted = followers.note_fetch(&fetch, position.fetch_offset, &self.moment(now_ms));
            if noted.is_err() {
                self.followers = Some(followers);
                return None;
            }
            followers.maybe_expand(from, &self.moment(now_ms));
        }

        self.followers = Some(followers);
        self.advance_high_watermark(now_ms);
        response
    }

    fn read(&self, position: Position) -> Option<Response> {
        if position.last_fetched_epoch >= 0 {
            let end = self.log.end_of_epoch(position.last_fetched_epoch)?;
            if end.epoch < position.last_fetched_epoch || end.end_offset < position.fetch_offset {
                return Some(Response::Diverging(end));
            }
        }
        let records = self.log.records.get(position.fetch_offset as usize..)?;
        Some(Response::Records {
            records: records.iter().take(3).copied().collect(),
            high_watermark: self.log.high_watermark,
        })
    }

    fn end_isr_change(
        &mut self,
        change: &IsrChange,
        response: Option<Result<Arc<PartitionRegistration>, ErrorCode>>,
        now_ms: u64,
    ) {
        self.is_asking = false;
        let Some(followers) = self
            .followers
            .as_mut()
            .filter(|followers| followers.pending() == Some(change))
        else {
            return;
        };

        match response {
            Some(Ok(partition))
                if partition.partition_epoch >= self.partition.partition_epoch
                    && partition.leader_epoch == self.partition.leader_epoch =>
            {
                followers.end_change();
                self.partition = partition;
            }
            Some(Err(ErrorCode::IneligibleReplica)) => followers.end_change(),
            _ => {}
        }
        self.advance_high_watermark(now_ms);
    }
}

fn run_simulation(seed: u64, bug: InjectedBug) {
    let mut sim = Sim::new(seed, bug);
    for _ in 0..EVENTS {
        sim.step();
    }
    sim.assert_converges();
}

#[test]
fn committed_records_survive_random_histories() {
    histories::play(
        "replication::sim::committed_records_survive_random_histories",
        HISTORIES,
        |seed| run_simulation(seed, InjectedBug::None),
    );
}

#[test]
fn broken_followers_are_noticed() {
    for bug in [
        InjectedBug::FollowersExaggerate,
        InjectedBug::FollowersDoNotTruncate,
    ] {
        let is_noticed =
            (0..100).any(|seed| std::panic::catch_unwind(|| run_simulation(seed, bug)).is_err());
        assert!(is_noticed, "{bug:?}");
    }
}
