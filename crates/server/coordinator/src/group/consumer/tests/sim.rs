//! A model test with realistic clients of both protocols. They join, leave, crash and time out
//! while topics change, responses get lost, writes fail, and the coordinator restarts, sometimes
//! without the end of its log. Each invariant has its own function and is checked after every step.
//! A failure names its seed.

use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::{
    ConsumerProtocolAssignment, HeartbeatRequest, SyncGroupRequest, SyncGroupResponse,
    TxnOffsetCommitRequest,
};

use super::invariants::{
    assert_epochs_ordered, derived_state_matches_members, every_member_has_a_session,
    one_owner_per_partition,
};
use super::*;
use crate::group::modern::LEAVE_GROUP_STATIC_MEMBER_EPOCH;
use crate::group::tests::acknowledged::Acknowledged;
use crate::group::{AfterCommit, ClassicGroupState};
use crate::runtime::Shard;

const TOPICS: [&str; 4] = ["t0", "t1", "t2", "t3"];
const RUN_COUNT: u64 = 1_000;
/// Every Nth random run is long and must converge. The rest are short, which finds more bugs.
const LONG_RUN_INTERVAL: u64 = 100;
const STEPS_PER_RUN: [usize; 2] = [16, 80];
/// The ids of the producers that commit offsets transactionally.
const PRODUCERS: [i64; 2] = [900, 901];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Consumer,
    /// A classic member with eager rebalances, which releases everything before it rejoins.
    Classic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientState {
    Nothing,
    Joining(WaiterId),
    Joined,
    Working,
}

#[derive(Clone, Debug)]
struct Client {
    protocol: Protocol,
    instance: Option<String>,
    member_id: String,
    /// The member epoch, or the generation.
    epoch: i32,
    topics: Vec<String>,
    regex: Option<String>,
    subscription_changed: bool,
    owned: TopicPartitions,
    /// The assignment from the coordinator, which the client adopts by its next heartbeat.
    told: Option<TopicPartitions>,
    doing: ClientState,
    /// The member ids and subscriptions that this client received as group leader.
    members: Vec<(String, Bytes)>,
    has_crashed: bool,
}

struct Sim {
    seed: u64,
    random: Random,
    harness: Harness,
    clients: Vec<Client>,
    topics: BTreeMap<&'static str, (Uuid, i32)>,
    version: i64,
    ids: u64,
    acknowledged: Acknowledged,
    next_offset: i64,
    group_epoch: i32,
    resolutions: Vec<RegexResolution>,
    is_calm: bool,
    steps: usize,
    /// The log index from which records are uncommitted, so their responses are withheld.
    uncommitted_from: Option<usize>,
    seen: Coverage,
}

/// Event counts that show which cases the random runs covered.
#[derive(Debug, Default)]
struct Coverage {
    consumer: usize,
    classic: usize,
    mixed: usize,
    restarts: usize,
    losses: usize,
    commits: usize,
    transactions: usize,
}

impl Coverage {
    fn add(&mut self, other: &Coverage) {
        self.consumer += other.consumer;
        self.classic += other.classic;
        self.mixed += other.mixed;
        self.restarts += other.restarts;
        self.losses += other.losses;
        self.commits += other.commits;
        self.transactions += other.transactions;
    }
}

impl Sim {
    fn new(seed: u64) -> Sim {
        let mut random = Random::new(seed);
        let config = GroupCoordinatorConfig {
            initial_rebalance_delay_ms: 0,
            consumer_assignors: if random.one_in(3) {
                vec!["range".to_owned()]
            } else {
                vec!["uniform".to_owned(), "range".to_owned()]
            },
            ..GroupCoordinatorConfig::default()
        };

        let mut sim = Sim {
            seed,
            harness: Harness::with_config(config),
            clients: Vec::new(),
            topics: BTreeMap::new(),
            version: 0,
            ids: 0,
            acknowledged: Acknowledged::default(),
            uncommitted_from: None,
            seen: Coverage::default(),
            next_offset: 0,
            group_epoch: 0,
            resolutions: Vec::new(),
            is_calm: false,
            steps: 0,
            random,
        };

        for _ in 0..2 + sim.random.below(if Sim::is_long(seed) { 4 } else { 2 }) {
            let client = sim.new_client();
            sim.clients.push(client);
        }

        sim.change_topics();

        // Start each run with every client either in the group or joining it.
        for at in 0..sim.clients.len() {
            sim.step_client(at);
            sim.deliver_responses();
        }

        sim
    }

    fn is_long(seed: u64) -> bool {
        seed.is_multiple_of(LONG_RUN_INTERVAL)
    }

    fn new_client(&mut self) -> Client {
        self.ids += 1;
        let protocol = if self.random.one_in(3) {
            Protocol::Classic
        } else {
            Protocol::Consumer
        };
        let topics = if self.random.one_in(3) {
            self.random_topics()
        } else {
            TOPICS.iter().map(|&topic| topic.to_owned()).collect()
        };

        Client {
            protocol,
            instance: self.random.one_in(4).then(|| format!("i{}", self.ids % 3)),
            member_id: if protocol == Protocol::Consumer {
                format!("m{}", self.ids)
            } else {
                String::new()
            },
            epoch: 0,
            topics,
            regex: None,
            subscription_changed: false,
            owned: TopicPartitions::new(),
            told: None,
            doing: ClientState::Nothing,
            members: Vec::new(),
            has_crashed: false,
        }
    }

    fn random_topics(&mut self) -> Vec<String> {
        TOPICS
            .iter()
            .filter(|_| self.random.one_in(2))
            .map(|&topic| topic.to_owned())
            .collect()
    }

    fn step(&mut self) {
        self.steps += 1;
        match self.random.below(49) {
            0 => self.restart(),
            40 if self.uncommitted_from.is_none() => {
                self.uncommitted_from = Some(self.harness.log.len());
                self.harness.held = Some(Vec::new());
            }
            40 | 41 => self.commit_the_log(),
            42..=45 => self.end_transaction(),
            46 | 47 if self.uncommitted_from.is_some() => self.restart(),
            48 if self.random.one_in(2) => self.pause(),
            1 => self.change_topics(),
            2 => self.replace_client(),
            3 => self.resolve(),
            4 => {
                let ms = self.random.below(50_000);
                self.harness.advance(ms);
            }
            5..=12 => {
                let ms = self.random.below(4_000);
                self.harness.advance(ms);
            }
            _ => {
                let at = self.random.below(self.clients.len() as u64) as usize;
                self.step_client(at);
            }
        }

        self.deliver_responses();
        self.check();

        match self.harness.shard.group("g") {
            Some(Group::Consumer(group)) if group.classic_members > 0 => self.seen.mixed += 1,
            Some(Group::Consumer(_)) => self.seen.consumer += 1,
            Some(Group::Classic(_)) => self.seen.classic += 1,
            _ => {}
        }
    }

    /// Pauses one client beyond its session timeout, then resumes it with its stale state.
    fn pause(&mut self) {
        let at = self.random.below(self.clients.len() as u64) as usize;
        for _ in 0..5 {
            self.harness.advance(12_000);
            self.check();
            for other in (0..self.clients.len()).filter(|other| *other != at) {
                self.deliver_responses();
                self.step_client(other);
                self.check();
            }
        }
        self.deliver_responses();
        for other in (0..self.clients.len()).filter(|other| *other != at) {
            self.commit_everything(other);
        }
        self.commit_everything(at);
    }

    /// Commits all uncommitted records.
    fn commit_the_log(&mut self) {
        if self.uncommitted_from.take().is_some() {
            self.harness.release(Ok(()));
            self.acknowledged.settle(&self.harness.shard);
        }
    }

    /// Stops injecting crashes, topic changes and lost responses. The group must then converge.
    fn stop_faults(&mut self) {
        self.is_calm = true;
        self.commit_the_log();

        // Two clients with the same instance id would fence each other for ever.
        let mut instances = BTreeSet::new();
        for client in self
            .clients
            .iter_mut()
            .rev()
            .filter(|client| !client.has_crashed)
        {
            client.has_crashed = client
                .instance
                .as_ref()
                .is_some_and(|instance| !instances.insert(instance.clone()));
        }

        for round in 0..60 {
            self.resolve();
            for at in 0..self.clients.len() {
                self.step_client(at);
                self.deliver_responses();
            }
            self.check();
            if round > 12 && self.is_converged() {
                return;
            }
            self.harness.advance(5_000);
            self.deliver_responses();
        }

        let states: Vec<_> = self
            .clients
            .iter()
            .map(|client| {
                (
                    &client.member_id,
                    client.protocol,
                    client.epoch,
                    client.doing,
                    client.owned.clone(),
                )
            })
            .collect();
        panic!(
            "seed {}: the group never comes to rest: {:?}\n{states:#?}",
            self.seed,
            self.harness.shard.group("g")
        );
    }

    fn step_client(&mut self, at: usize) {
        if self.clients[at].has_crashed {
            return;
        }
        match self.clients[at].protocol {
            Protocol::Consumer => self.step_consumer_client(at),
            Protocol::Classic => self.step_classic_client(at),
        }
    }

    // Clients with the consumer protocol.

    fn step_consumer_client(&mut self, at: usize) {
        if self.clients[at].doing == ClientState::Nothing {
            return self.heartbeat(at, true);
        }

        if !self.is_calm {
            match self.random.below(14) {
                0 => return self.leave_consumer(at),
                1 => {
                    self.clients[at].topics = self.random_topics();
                    self.clients[at].subscription_changed = true;
                }
                2 => {
                    let regex = ["t.*", "t[01]", "t2|t3", ""][self.random.below(4) as usize];
                    self.clients[at].regex = Some(regex.to_owned());
                    self.clients[at].subscription_changed = true;
                }
                3..=7 => return self.commit(at),
                _ => {}
            }
        }

        // The client revokes partitions before it takes new ones, maybe with a heartbeat between.
        if let Some(told) = self.clients[at].told.clone() {
            let client = &mut self.clients[at];
            let gives_up = client
                .owned
                .iter()
                .any(|(topic, owned)| !told.get(topic).is_some_and(|told| owned.is_subset(told)));

            if gives_up {
                client.owned.retain(|topic, owned| {
                    owned.retain(|partition| {
                        told.get(topic).is_some_and(|told| told.contains(partition))
                    });
                    !owned.is_empty()
                });
                if self.random.one_in(3) {
                    return self.heartbeat(at, false);
                }
            }

            let client = &mut self.clients[at];
            client.owned = told;
            client.told = None;
        }

        self.heartbeat(at, false);
    }

    fn heartbeat(&mut self, at: usize, join: bool) {
        let client = self.clients[at].clone();
        let mut request = member_heartbeat(&client.member_id, client.epoch, &client.owned);
        request.instance_id.clone_from(&client.instance);

        if join {
            request.member_epoch = 0;
            request.topic_partitions = Some(Vec::new());
        }

        if join || client.subscription_changed {
            request.rebalance_timeout_ms = 30_000;
            request.subscribed_topic_names = Some(client.topics.clone());
            request.subscribed_topic_regex.clone_from(&client.regex);
        }

        let (response, effects) = self.harness.shard.consumer_group_heartbeat(
            self.harness.now,
            &self.harness.client(),
            request,
        );
        while let Some(resolution) = self.harness.shard.take_regex_resolution() {
            self.resolutions.push(resolution);
        }

        if self.apply_or_fail(effects)
            || self.uncommitted_from.is_some()
            || (!self.is_calm && self.random.one_in(15))
        {
            // The client gets no response, or COORDINATOR_NOT_AVAILABLE. It sends a full heartbeat
            // next, to get a full response.
            self.clients[at].subscription_changed = true;
            return;
        }

        let client = &mut self.clients[at];
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                client.epoch = response.member_epoch;
                client.doing = ClientState::Working;
                client.subscription_changed = false;
                if let Some(assignment) = response.assignment {
                    client.told = Some(to_topic_partitions(assignment));
                }
            }
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound
            | ErrorCode::UnreleasedInstanceId => {
                client.owned.clear();
                client.told = None;
                client.doing = ClientState::Nothing;
            }
            ErrorCode::FencedInstanceId => {
                client.owned.clear();
                client.told = None;
                client.has_crashed = true;
            }
            other => panic!(
                "seed {}: {other:?}: {:?}",
                self.seed, response.error_message
            ),
        }
    }

    fn leave_consumer(&mut self, at: usize) {
        let client = self.clients[at].clone();
        let epoch = if client.instance.is_some() && self.random.one_in(2) {
            LEAVE_GROUP_STATIC_MEMBER_EPOCH
        } else {
            -1
        };
        let mut request = leave_heartbeat(&client.member_id, epoch);
        request.instance_id.clone_from(&client.instance);
        let (_, effects) = self.harness.shard.consumer_group_heartbeat(
            self.harness.now,
            &self.harness.client(),
            request,
        );
        self.apply_or_fail(effects);
        self.clients[at] = self.new_client();
        if self.random.one_in(2) {
            self.join_again(at, &client);
        }
    }

    /// Rejoins with the same member id, as librdkafka does when it resubscribes immediately. A
    /// stale heartbeat may arrive before or after the rejoin and must have no effect.
    fn join_again(&mut self, at: usize, left: &Client) {
        let again = &mut self.clients[at];
        again.protocol = Protocol::Consumer;
        again.member_id = left.member_id.clone();
        again.instance = left.instance.clone();
        if self.random.one_in(2) {
            self.heartbeat(at, true);
        }

        let late = member_heartbeat(&left.member_id, left.epoch, &left.owned);
        let request = ConsumerGroupHeartbeatRequest {
            instance_id: left.instance.clone(),
            ..late
        };
        let (response, effects) = self.harness.shard.consumer_group_heartbeat(
            self.harness.now,
            &self.harness.client(),
            request,
        );
        let is_refused = response.error_code != ErrorCode::None.code();

        // A leave that did not reach the log has no effect.
        assert!(
            is_refused
                || self
                    .harness
                    .shard
                    .consumer_group("g")
                    .is_ok_and(|group| group.member(&left.member_id).is_some())
        );
        assert!(
            !is_refused || effects.records.is_empty(),
            "seed {}: a refused heartbeat changes the group",
            self.seed
        );
        self.apply_or_fail(effects);
    }

    // Clients with the classic protocol.

    fn step_classic_client(&mut self, at: usize) {
        let client = self.clients[at].clone();
        match client.doing {
            ClientState::Nothing => self.join(at),
            ClientState::Joining(_) => {}
            ClientState::Joined => self.sync(at),
            ClientState::Working => match if self.is_calm {
                9
            } else {
                self.random.below(10)
            } {
                0 => {
                    self.harness
                        .leave(&[(client.member_id.as_str(), client.instance.as_deref())]);
                    self.clients[at] = self.new_client();
                }
                1 => {
                    self.clients[at].topics = self.random_topics();
                    self.join(at);
                }
                2..=5 => self.commit(at),
                _ => {
                    let request = HeartbeatRequest {
                        group_id: "g".to_owned(),
                        member_id: client.member_id,
                        generation_id: client.epoch,
                        group_instance_id: client.instance,
                        ..HeartbeatRequest::default()
                    };
                    match self.harness.shard.heartbeat(self.harness.now, &request) {
                        _ if self.uncommitted_from.is_some() => {}
                        Ok(()) => {}
                        Err(ErrorCode::RebalanceInProgress) => self.join(at),
                        Err(error) => self.forget(at, error),
                    }
                }
            },
        }
    }

    /// Resets the client after an error shows that it was removed from the group.
    fn forget(&mut self, at: usize, error: ErrorCode) {
        let client = &mut self.clients[at];
        client.owned.clear();
        client.doing = ClientState::Nothing;
        match error {
            ErrorCode::UnknownMemberId => client.member_id.clear(),
            ErrorCode::FencedInstanceId => client.has_crashed = true,
            _ => {}
        }
    }

    fn join(&mut self, at: usize) {
        self.clients[at].owned.clear();
        let client = self.clients[at].clone();
        let topics: Vec<&str> = client.topics.iter().map(String::as_str).collect();
        let request = JoinGroupRequest {
            group_instance_id: client.instance,
            ..classic_join(&client.member_id, &topics)
        };
        self.clients[at].doing = ClientState::Joining(self.harness.send_join(request));
    }

    fn deliver_responses(&mut self) {
        if self.uncommitted_from.is_some() {
            return;
        }

        for at in 0..self.clients.len() {
            let ClientState::Joining(waiter) = self.clients[at].doing else {
                continue;
            };
            let Some(ParkedResponse::Join(response)) = self.harness.answers.remove(&waiter) else {
                continue;
            };

            match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => {
                    let client = &mut self.clients[at];
                    let is_leader =
                        response.leader == response.member_id && !response.skip_assignment;
                    client.members = if is_leader {
                        response
                            .members
                            .into_iter()
                            .map(|member| (member.member_id, member.metadata))
                            .collect()
                    } else {
                        Vec::new()
                    };

                    client.member_id = response.member_id;
                    client.epoch = response.generation_id;
                    client.doing = ClientState::Joined;
                }
                ErrorCode::MemberIdRequired => {
                    self.clients[at].member_id = response.member_id;
                    self.join(at);
                }
                error => self.forget(at, error),
            }
        }
    }

    fn sync(&mut self, at: usize) {
        let client = self.clients[at].clone();
        let waiter = self.harness.waiter();
        let request = SyncGroupRequest {
            group_id: "g".to_owned(),
            member_id: client.member_id.clone(),
            group_instance_id: client.instance.clone(),
            generation_id: client.epoch,
            assignments: self.assign(&client.members),
            ..SyncGroupRequest::default()
        };
        let effects = self
            .harness
            .shard
            .sync_group(self.harness.now, request, waiter);
        self.harness.apply(effects);
        // If the leader has not sent the assignment yet, the client retries instead of waiting.
        match self.harness.answers.remove(&waiter) {
            Some(ParkedResponse::Sync(response)) if self.uncommitted_from.is_none() => {
                self.on_sync_response(at, &response)
            }
            _ => {}
        }
    }

    fn on_sync_response(&mut self, at: usize, response: &SyncGroupResponse) {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                let mut owned = TopicPartitions::new();
                if !response.assignment.is_empty() {
                    let assignment = subscription::decode_assignment(&response.assignment)
                        .expect("an assignment");
                    for topic in assignment.assigned_partitions {
                        if let Some(known) = self.harness.shard.topics().topic(&topic.topic) {
                            owned.insert(known.id, topic.partitions.into_iter().collect());
                        }
                    }
                }
                let client = &mut self.clients[at];
                client.owned = owned;
                client.doing = ClientState::Working;
            }
            ErrorCode::RebalanceInProgress => self.join(at),
            error => self.forget(at, error),
        }
    }

    /// Computes the group leader's assignment, giving each partition to one subscriber.
    fn assign(&self, members: &[(String, Bytes)]) -> Vec<SyncGroupRequestAssignment> {
        let mut given: BTreeMap<&str, BTreeMap<&str, Vec<i32>>> = members
            .iter()
            .map(|(id, _)| (id.as_str(), BTreeMap::new()))
            .collect();
        for (&topic, &(_, partitions)) in &self.topics {
            let reads = |metadata: &Bytes| {
                subscription::decode_topics(metadata)
                    .is_some_and(|topics| topics.iter().any(|name| name == topic))
            };
            let readers: Vec<&str> = members
                .iter()
                .filter(|(_, metadata)| reads(metadata))
                .map(|(id, _)| id.as_str())
                .collect();

            for partition in 0..partitions {
                if let Some(reader) = readers.get(partition as usize % readers.len().max(1)) {
                    given
                        .entry(reader)
                        .or_default()
                        .entry(topic)
                        .or_default()
                        .push(partition);
                }
            }
        }

        let encode = |(member_id, topics): (&str, BTreeMap<&str, Vec<i32>>)| {
            let topic = |(topic, partitions): (&str, Vec<i32>)| {
                ottla_wire::protocol::messages::consumer_protocol_assignment::TopicPartition {
                    topic: topic.to_owned(),
                    partitions,
                    ..Default::default()
                }
            };

            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: topics.into_iter().map(topic).collect(),
                ..Default::default()
            };
            SyncGroupRequestAssignment {
                member_id: member_id.to_owned(),
                assignment: subscription::encode_assignment(&assignment, 1),
                ..Default::default()
            }
        };

        given.into_iter().map(encode).collect()
    }

    // Operations common to both protocols.

    fn commit(&mut self, at: usize) {
        let owned = &self.clients[at].owned;
        let mut partitions = owned
            .iter()
            .flat_map(|(id, partitions)| partitions.iter().map(|partition| (*id, *partition)));
        if let Some((id, partition)) = partitions.next() {
            self.commit_for(at, id, partition);
        }
    }

    fn commit_everything(&mut self, at: usize) {
        for (id, partitions) in self.clients[at].owned.clone() {
            partitions
                .into_iter()
                .for_each(|partition| self.commit_for(at, id, partition));
        }
    }

    fn commit_for(&mut self, at: usize, id: Uuid, partition: i32) {
        let client = self.clients[at].clone();
        let Some(topic) = self
            .harness
            .shard
            .topics()
            .topic_by_id(id)
            .map(|topic| topic.name.clone())
        else {
            return;
        };

        if client.has_crashed || client.doing != ClientState::Working {
            return;
        }

        self.next_offset += 1;
        let offset = self.next_offset;
        let is_transactional = self.uncommitted_from.is_none() && self.random.one_in(3);
        let is_accepted = if is_transactional {
            self.commit_in_transaction(&client, &topic, partition)
        } else {
            let mut request = self.harness.commit_request(
                &client.member_id,
                client.epoch,
                &topic,
                partition,
                offset,
            );
            request.topics[0].topic_id = id;
            request.group_instance_id.clone_from(&client.instance);
            self.harness.commit(&request) == Ok(0)
        };
        if !is_accepted {
            return;
        }

        self.seen.commits += 1;
        let who = (client.member_id.as_str(), client.instance.as_deref());
        self.acknowledged
            .accepted(self.seed, who, client.epoch, (&topic, partition));

        match self.uncommitted_from {
            _ if is_transactional => {}
            None => self.acknowledged.heard(&topic, partition, offset),
            Some(_) => self.acknowledged.unheard(&topic, partition, offset),
        }
    }

    fn commit_in_transaction(&mut self, client: &Client, topic: &str, partition: i32) -> bool {
        let producer_id = PRODUCERS[self.random.below(PRODUCERS.len() as u64) as usize];
        let partitions = vec![TxnOffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: self.next_offset,
            ..TxnOffsetCommitRequestPartition::default()
        }];

        let request = TxnOffsetCommitRequest {
            group_id: "g".to_owned(),
            producer_id,
            member_id: client.member_id.clone(),
            generation_id: client.epoch,
            group_instance_id: client.instance.clone(),
            topics: vec![TxnOffsetCommitRequestTopic {
                name: topic.to_owned(),
                partitions,
                ..TxnOffsetCommitRequestTopic::default()
            }],
            ..TxnOffsetCommitRequest::default()
        };

        let Ok((response, effects)) =
            self.harness
                .shard
                .commit_transactional_offsets(self.harness.now, 5, &request)
        else {
            return false;
        };

        self.harness
            .apply_in_transaction(Some(producer_id), effects);
        let is_accepted = response.topics[0].partitions[0].error_code == 0;
        if is_accepted {
            self.acknowledged
                .in_transaction(producer_id, topic, partition, self.next_offset);
        }

        is_accepted
    }

    fn end_transaction(&mut self) {
        let producers = self.acknowledged.producers();
        if producers.is_empty() || self.uncommitted_from.is_some() {
            return;
        }
        let producer_id = producers[self.random.below(producers.len() as u64) as usize];
        let commit = !self.random.one_in(3);
        self.harness.end_transaction(producer_id, commit);
        self.acknowledged.transaction_ended(producer_id, commit);
        self.seen.transactions += 1;
    }

    /// Applies `effects` or randomly simulates a failed append. Returns true on failure.
    fn apply_or_fail(&mut self, effects: Effects) -> bool {
        if self.is_calm || effects.records.is_empty() || !effects.replay || !self.random.one_in(25)
        {
            self.harness.apply(effects);
            return false;
        }

        let Effects {
            completed,
            after_commit,
            ..
        } = effects;
        self.harness.apply(Effects {
            completed,
            ..Effects::default()
        });

        let failed = |after: AfterCommit, harness: &mut Harness| {
            harness
                .shard
                .committed(after, Err(ErrorCode::NotEnoughReplicas), harness.now)
        };
        if let Some(after) = after_commit {
            let effects = failed(after, &mut self.harness);
            self.harness.apply(effects);
        }

        true
    }

    fn resolve(&mut self) {
        for resolution in std::mem::take(&mut self.resolutions) {
            let resolved = if !self.is_calm && self.random.one_in(6) {
                None
            } else {
                Some(resolve_regexes(&resolution))
            };
            let effects = self.harness.shard.regexes_resolved(
                self.harness.now,
                &resolution.group_id,
                resolved,
            );
            self.harness.apply(effects);
        }
    }

    fn change_topics(&mut self) {
        self.version += 1;
        for topic in TOPICS {
            match (self.topics.get(topic).copied(), self.random.below(4)) {
                (None, 0..=1) => {
                    self.ids += 1;
                    self.topics.insert(
                        topic,
                        (
                            Uuid::from_u128(0x1000 + u128::from(self.ids)),
                            1 + self.random.below(4) as i32,
                        ),
                    );
                }
                (Some((id, partitions)), 0) => {
                    self.topics.insert(topic, (id, partitions + 1));
                }
                (Some(_), 1) => {
                    self.topics.remove(topic);
                    self.acknowledged.topic_deleted(topic);
                }
                _ => {}
            }
        }

        let topics: Vec<(&str, Uuid, i32)> = self
            .topics
            .iter()
            .map(|(&name, &(id, partitions))| (name, id, partitions))
            .collect();
        self.harness.set_topics(self.version, &topics);
    }

    fn replace_client(&mut self) {
        let at = self.random.below(self.clients.len() as u64) as usize;
        self.clients[at] = self.new_client();
    }

    /// Restarts the coordinator from its log, which may have lost uncommitted records.
    fn restart(&mut self) {
        self.seen.restarts += 1;
        if let Some(committed) = self.uncommitted_from.take() {
            let ends: Vec<usize> = self
                .harness
                .batch_ends
                .iter()
                .copied()
                .filter(|end| *end > committed)
                .collect();
            let kept = self.random.below(ends.len() as u64 + 1) as usize;
            self.seen.losses += usize::from(kept < ends.len());
            self.harness
                .truncate_log(if kept == 0 { committed } else { ends[kept - 1] });
        }

        let waiters = self.harness.waiters;
        self.harness = self.harness.restarted();
        self.harness.waiters = waiters;
        self.harness.shard.random = Random::new(self.random.next_u64());
        self.acknowledged.settle(&self.harness.shard);
        self.resolutions.clear();
        self.group_epoch = 0;

        for client in self
            .clients
            .iter_mut()
            .filter(|client| matches!(client.doing, ClientState::Joining(_)))
        {
            client.doing = ClientState::Nothing;
        }
    }

    fn is_converged(&self) -> bool {
        let living: Vec<&Client> = self
            .clients
            .iter()
            .filter(|client| !client.has_crashed)
            .collect();

        match self.harness.shard.group("g") {
            group if living.is_empty() => group.is_none_or(Group::is_empty),
            _ if living
                .iter()
                .any(|client| client.doing != ClientState::Working || client.told.is_some()) =>
            {
                false
            }
            Some(Group::Consumer(group)) => {
                group.state() == ConsumerGroupState::Stable
                    && group.members().count() == living.len()
            }
            Some(Group::Classic(group)) => {
                group.is_in(ClassicGroupState::Stable) && group.members().count() == living.len()
            }
            _ => false,
        }
    }

    fn check(&mut self) {
        if let Ok(group) = self.harness.shard.consumer_group("g") {
            one_owner_per_partition(group, self.seed);
            if self.steps.is_multiple_of(4) {
                derived_state_matches_members(group, self.seed);
            }

            assert_epochs_ordered(group, self.seed);

            // A classic member's session timer only starts once its join is committed.
            if self.uncommitted_from.is_none() {
                every_member_has_a_session(&self.harness, group, self.seed);
            }

            assert!(
                group.common().group_epoch() >= self.group_epoch,
                "seed {}: the group epoch went back",
                self.seed
            );
            self.group_epoch = group.common().group_epoch();
        } else {
            self.group_epoch = 0;
        }

        if self.harness.shard.group("g").is_none_or(Group::is_empty) {
            self.acknowledged.group_is_empty();
        }

        self.no_two_clients_own_a_partition();
        self.acknowledged
            .committed_offsets_never_go_back(&self.harness.shard, self.seed);
    }

    /// Checks only clients with a current member epoch. The others are about to be fenced.
    fn no_two_clients_own_a_partition(&self) {
        let mut owners: BTreeMap<(Uuid, i32), &str> = BTreeMap::new();
        for client in self
            .clients
            .iter()
            .filter(|client| client.doing == ClientState::Working && !client.has_crashed)
        {
            let epoch = match self.harness.shard.group("g") {
                Some(Group::Consumer(group)) => group
                    .member(&client.member_id)
                    .map(|member| member.member_epoch),
                Some(Group::Classic(group)) if group.has_member(&client.member_id) => {
                    Some(group.generation_id())
                }
                _ => None,
            };
            if epoch != Some(client.epoch) {
                continue;
            }

            for (&topic, partitions) in &client.owned {
                for &partition in partitions {
                    let other = owners.insert((topic, partition), &client.member_id);
                    assert_eq!(
                        other, None,
                        "seed {}: {} has {topic}-{partition} too",
                        self.seed, client.member_id
                    );
                }
            }
        }
    }

    fn every_partition_that_is_read_has_an_owner(&self) {
        for (&name, &(id, partitions)) in &self.topics {
            let reads = |client: &&Client| {
                let by_regex = client.protocol == Protocol::Consumer
                    && client.regex.as_ref().is_some_and(|regex| {
                        !regex.is_empty()
                            && ::regex::Regex::new(&format!("^(?:{regex})$"))
                                .is_ok_and(|compiled| compiled.is_match(name))
                    });
                !client.has_crashed && (client.topics.iter().any(|topic| topic == name) || by_regex)
            };
            if self.clients.iter().filter(reads).count() == 0 {
                continue;
            }

            for partition in 0..partitions {
                let owned = self.clients.iter().any(|client| {
                    client
                        .owned
                        .get(&id)
                        .is_some_and(|owned| owned.contains(&partition))
                });

                // A classic leader learns of new partitions from its own metadata, which this test
                // does not simulate. A group that was just migrated keeps the assignment of its
                // last leader.
                let classic = match self.harness.shard.group("g") {
                    Some(Group::Consumer(group)) => group.common().assignment_timestamp_ms == 0,
                    _ => true,
                };
                assert!(
                    owned || classic,
                    "seed {}: nobody has {name}-{partition}: {:#?}",
                    self.seed,
                    self.harness.shard.group("g")
                );
            }
        }
    }

    fn replay_gives_the_live_state(&self) {
        let restarted = self.harness.restarted();
        assert_eq!(
            self.harness.shard.offsets(),
            restarted.shard.offsets(),
            "seed {}",
            self.seed
        );

        match (self.harness.shard.group("g"), restarted.shard.group("g")) {
            (Some(Group::Consumer(live)), Some(Group::Consumer(loaded))) => {
                let mut live = live.clone();
                let mut loaded = loaded.clone();
                // The refresh deadline is not persisted, so reset it to match the reloaded group.
                live.common.request_metadata_refresh();
                loaded.common.request_metadata_refresh();
                assert_eq!(live, loaded, "seed {}", self.seed);
            }
            (live, loaded) => {
                let type_of = |group: Option<&Group>| group.map(Group::group_type);
                assert_eq!(type_of(live), type_of(loaded), "seed {}", self.seed);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn mixed_protocol_histories_keep_invariants_and_converge() {
    let mut seen = Coverage::default();
    let test = "coordinator::group::consumer::tests::sim::\
                mixed_protocol_histories_keep_invariants_and_converge";
    let is_usual = histories::play(test, RUN_COUNT, |seed| {
        let mut sim = Sim::new(seed);
        let is_long = Sim::is_long(seed);
        for _ in 0..STEPS_PER_RUN[usize::from(is_long)] {
            sim.step();
        }

        if seed.is_multiple_of(4) {
            sim.replay_gives_the_live_state();
        }

        if is_long {
            sim.stop_faults();
            sim.every_partition_that_is_read_has_an_owner();
            sim.replay_gives_the_live_state();
        }
        seen.add(&sim.seen);
    });

    // Check that the random runs covered every kind of event.
    let is_rich = seen.consumer.min(seen.classic).min(seen.mixed) > 2_000
        && seen.restarts > 300
        && seen.losses > 20
        && seen.commits > 400
        && seen.transactions > 40;
    assert!(!is_usual || is_rich, "{seen:?}");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let mut sim = Sim::new(11);
        (0..200).for_each(|_| sim.step());
        sim.harness.log
    };
    assert_eq!(run(), run());
}
