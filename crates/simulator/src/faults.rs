//! The faults that can be injected in a round, and how each is reverted.
//!
//! No fault targets a specific bug. Most bugs need two coinciding events, so each round directs
//! most of its faults at one victim node and one partition.

use anyhow::Result;

use crate::absence;
use crate::chance::pick;
use crate::checker::DataLoss;
use crate::damage::FileKind;
use crate::kernel::disk::{DiskImage, Health};
use crate::kernel::network::{Connection, Host};
use crate::kernel::{MILLISECOND, ProcessId, SECOND};
use crate::load::{
    INPUT_TOPIC, OFFSETS_TOPIC, REMOTE_METADATA, Role, TIERING_TOPICS, TRANSACTIONS_TOPIC,
};
use crate::open_transaction;
use crate::operator::{FormatMode, TierMode, may_delete_records};
use crate::plan::{CONTROLLER_PORT, MIN_INSYNC_REPLICAS, TOPICS, WIDE_TOPIC};
use crate::service;
use crate::store::{ActiveFault, STORE, StoreFault};
use crate::trigger::{FaultTrigger, NodeActivity};
use crate::world::{World, find_registered_machine, topics};

/// How long a service manager waits for a node to stop.
pub(crate) const STOP_TIMEOUT_NS: u64 = 20 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    Stop,
    PowerCut,
    Pause,
    /// The other brokers stop, so that the victim alone has the newest records.
    StopOthers,
    StopAll,
    KillAll,
    PowerCutAll,
    /// A node is started and stopped again, whether or not it was ready.
    ShortLife,
    Ambush(NodeActivity),
    /// A second machine with the same `node.id` starts.
    Twin,
    /// A broker freezes, and a new machine takes its `node.id`.
    Successor,
    Disk(Health),
    /// All disks of all machines hang, for a few seconds or for more than 30.
    StoragePause,
    /// A node starts with a disk that failed while it was stopped.
    BadDiskAtStart,
    /// A node starts without one or all of its disks mounted.
    MissingDisk,
    /// The operator takes a disk out of `log.dirs`, and later puts it back.
    UnlistedDisk,
    EmptyDisk,
    /// All nodes are killed, and one returns with an empty disk, usually as the last.
    EmptyDiskAfterCrash,
    /// A disk is rolled back to its content at the start of the round.
    OldDisk,
    /// The operator deletes a partition's directory on a stopped node.
    DeletedReplica,
    /// A block of a file is zeroed or misplaced, or a bit flips.
    Damage(FileKind),
    /// Reads of one block of a replica's files fail, sometimes after a crash.
    BadBlock,
    Isolation,
    CutFromControllers,
    OneWayCut,
    Firewall,
    /// Some connections hang forever without being closed.
    SilentConnections,
    /// A node's responses are delayed, and then delivered or dropped.
    LateAnswers,
    /// A node's or client's requests are delayed, possibly until after their timeout.
    LateRequests,
    Reassignment,
    Move,
    Compaction,
    Retention,
    DeleteRecords,
    TopicMadeAgain,
    Churn,
    /// Two brokers get hundreds of partitions until the round ends.
    Crowd,
    PreferredElection,
    UncleanElection,
    ClientKill,
    ClientPause,
    ClientIsolation,
    MalformedBatches,
    /// A consumer reads all topics from their earliest offsets.
    Latecomer,
    Store(StoreFault),
    /// Tiering is switched off, or on with a backlog, or off and on again.
    Tiering,
    /// Uploads are switched off or on.
    Copying,
    RetentionBytes,
    DeleteRemoteRecords,
    /// A replica misses some uploads, and is then elected uncleanly.
    StaleLeader,
    /// Like `StaleLeader`, for an internal topic with tiered storage metadata.
    StaleList,
    /// The consumer groups pause until their next records exist only in remote storage.
    Laggards,
    /// A replica is away for longer than `delete.retention.ms`, and leads after the round.
    LongAbsence,
}

pub(crate) const FAULTS: &[Fault] = &[
    Fault::Kill,
    Fault::Stop,
    Fault::PowerCut,
    Fault::Pause,
    Fault::StopOthers,
    Fault::StopAll,
    Fault::KillAll,
    Fault::PowerCutAll,
    Fault::ShortLife,
    Fault::Ambush(NodeActivity::Start),
    Fault::Ambush(NodeActivity::Stop),
    Fault::Ambush(NodeActivity::Roll),
    Fault::Ambush(NodeActivity::Truncation),
    Fault::Ambush(NodeActivity::Compaction),
    Fault::Ambush(NodeActivity::Deletion),
    Fault::Ambush(NodeActivity::Move),
    Fault::Ambush(NodeActivity::Snapshot),
    Fault::Ambush(NodeActivity::Installation),
    Fault::Twin,
    Fault::Successor,
    Fault::Disk(Health::Full(300)),
    Fault::Disk(Health::ReadOnly),
    Fault::Disk(Health::Broken),
    Fault::Disk(Health::Hung),
    Fault::StoragePause,
    Fault::BadDiskAtStart,
    Fault::MissingDisk,
    Fault::UnlistedDisk,
    Fault::EmptyDisk,
    Fault::EmptyDiskAfterCrash,
    Fault::OldDisk,
    Fault::DeletedReplica,
    Fault::Damage(FileKind::Segment),
    Fault::Damage(FileKind::CoordinatorSegment),
    Fault::Damage(FileKind::Index),
    Fault::Damage(FileKind::ProducerSnapshot),
    Fault::Damage(FileKind::Checkpoint),
    Fault::Damage(FileKind::Metadata),
    Fault::BadBlock,
    Fault::Isolation,
    Fault::CutFromControllers,
    Fault::OneWayCut,
    Fault::Firewall,
    Fault::SilentConnections,
    Fault::LateAnswers,
    Fault::LateRequests,
    Fault::Reassignment,
    Fault::Move,
    Fault::Compaction,
    Fault::Retention,
    Fault::DeleteRecords,
    Fault::TopicMadeAgain,
    Fault::Churn,
    Fault::Crowd,
    Fault::PreferredElection,
    Fault::UncleanElection,
    Fault::ClientKill,
    Fault::ClientPause,
    Fault::ClientIsolation,
    Fault::MalformedBatches,
    Fault::Latecomer,
];

/// The faults that apply only to runs with tiered storage.
pub(crate) const TIER_FAULTS: &[Fault] = &[
    Fault::Store(StoreFault::Down),
    Fault::Store(StoreFault::Silent),
    Fault::Store(StoreFault::Slow),
    Fault::Store(StoreFault::FlippedBits),
    Fault::Store(StoreFault::ShortReads),
    Fault::Store(StoreFault::FalseNotFound),
    Fault::Store(StoreFault::LostAnswers),
    Fault::Store(StoreFault::LostWrites),
    Fault::Store(StoreFault::NoDeletes),
    Fault::Ambush(NodeActivity::Upload),
    Fault::Ambush(NodeActivity::Expiry),
    Fault::Ambush(NodeActivity::Rebuild),
    Fault::Tiering,
    Fault::Copying,
    Fault::RetentionBytes,
    Fault::DeleteRemoteRecords,
    Fault::StaleLeader,
    Fault::StaleList,
    Fault::Laggards,
];

/// Faults that take no node down, and so can recur between the others. Delayed responses have
/// triple weight, because they make client retries overlap the next fault.
pub(crate) const BACKGROUND_FAULTS: &[Fault] = &[
    Fault::LateAnswers,
    Fault::LateAnswers,
    Fault::LateAnswers,
    Fault::LateRequests,
    Fault::Reassignment,
    Fault::Move,
    Fault::Compaction,
    Fault::Retention,
    Fault::TopicMadeAgain,
    Fault::Churn,
    Fault::PreferredElection,
    Fault::ClientKill,
    Fault::ClientPause,
];

/// An action that reverts a fault. Disks are identified by machine index and disk index.
pub(crate) enum RevertAction {
    Start(usize),
    Resume(ProcessId),
    Repair(usize, usize),
    Mount(usize, usize, DiskImage),
    List(usize, usize),
    /// Restores the corrupted files of a machine's metadata log.
    Restore(usize),
    /// Restores the network links that were cut to isolate a host.
    Connect(Host, Vec<(Host, Host)>),
    Reset(Vec<Connection>),
    Store(ActiveFault),
}

/// The faults of one round.
pub(crate) struct FaultRound {
    victim: usize,
    topic: &'static str,
    partition: i32,
    /// An earlier snapshot of each disk, for rollback faults.
    old_disks: Vec<DiskImage>,
    pub(crate) reverts: Vec<RevertAction>,
    /// The broker that has had a long absence.
    pub(crate) absent_broker: Option<i32>,
}

impl FaultRound {
    pub(crate) fn new(world: &mut World<'_>, old_disks: Vec<DiskImage>) -> FaultRound {
        let topic = &TOPICS[world.random.below(TOPICS.len() as u64) as usize];
        let partition = world.random.below(topic.partitions as u64) as i32;
        let mut round = FaultRound {
            victim: 0,
            topic: topic.name,
            partition,
            old_disks,
            reverts: Vec::new(),
            absent_broker: None,
        };
        round.victim = round.pick_machine(world);
        round
    }

    /// Picks a fault's target: the partition leader, the active controller or a random machine.
    fn pick_machine(&self, world: &mut World<'_>) -> usize {
        let chosen = match world.random.below(4) {
            0 | 1 => leader_of(world, (self.topic, self.partition)),
            2 => active_controller(world),
            _ => None,
        };
        let all = active_machines(world);
        chosen
            .filter(|index| all.contains(index))
            .unwrap_or_else(|| pick(&mut world.random, &all))
    }

    /// Injects a fault, usually at the round's victim.
    pub(crate) fn inject(&mut self, world: &mut World<'_>, fault: Fault) -> Result<()> {
        let mut index = if world.random.one_in(4) {
            self.pick_machine(world)
        } else {
            self.victim
        };

        // Only the active controller can have an uncommitted metadata tail to truncate, and only a
        // controller can bootstrap another cluster.
        if matches!(
            fault,
            Fault::Ambush(NodeActivity::Truncation | NodeActivity::Installation)
                | Fault::MissingDisk
        ) && world.random.one_in(2)
        {
            index = active_controller(world).unwrap_or(index);
        }

        // Target the leader, since only it writes to the object store.
        if let Fault::Ambush(work @ (NodeActivity::Upload | NodeActivity::Expiry)) = fault {
            index = leader_of(
                world,
                self.tiered_partition(world, work == NodeActivity::Expiry),
            )
            .unwrap_or(index);
        }

        let host = world.machines[index].host;
        let node_id = world.machines[index].node_id;
        world.log_event(
            "fault",
            &format!(
                "{fault:?} at node {host}, {}-{}",
                self.topic, self.partition
            ),
        );

        // The active machines in random order, with the target last.
        let mut everybody = active_machines(world);
        world.random.shuffle(&mut everybody);
        everybody.sort_by_key(|&other| other == index);

        let client = world.random.below(world.clients.len() as u64) as usize;
        let topic = if may_delete_records(self.topic) {
            self.topic
        } else {
            pick(&mut world.random, &["compacted", "plain", "single"])
        };
        match fault {
            Fault::Kill | Fault::Stop | Fault::PowerCut => {
                self.bring_down(world, fault, index)?;
                if world.random.one_in(2) {
                    world.machines[index].starts_at_ns =
                        Some(world.kernel.now_ns + world.random.below(2 * SECOND));
                }
            }
            Fault::StopOthers => {
                everybody.retain(|&other| {
                    other != index && world.plan.brokers.contains(&world.machines[other].node_id)
                });
                everybody
                    .into_iter()
                    .try_for_each(|other| self.bring_down(world, Fault::Stop, other))?;
            }
            Fault::StopAll => {
                // Stop the brokers before the nodes that are only controllers.
                everybody.sort_by_key(|&other| {
                    !world.plan.brokers.contains(&world.machines[other].node_id)
                });
                everybody
                    .into_iter()
                    .try_for_each(|other| self.bring_down(world, Fault::Stop, other))?;
            }
            Fault::KillAll => everybody
                .into_iter()
                .try_for_each(|other| self.bring_down(world, Fault::Kill, other))?,
            Fault::PowerCutAll => {
                self.reverts
                    .extend(everybody.iter().copied().map(RevertAction::Start));
                open_transaction::cut_power(world, &everybody)?;
            }
            Fault::Pause => self.pause(world, world.machines[index].process()),
            Fault::ShortLife => {
                self.bring_down(world, Fault::Stop, index)?;
                world.start(index)?;
                wait_random_time(world)?;
                world.stop(index, STOP_TIMEOUT_NS)?;
            }
            Fault::Ambush(work) => self.trigger(world, index, work)?,
            Fault::Twin | Fault::Successor => {
                self.duplicate(world, index, fault == Fault::Successor)?
            }
            Fault::Disk(health) => self.fail_disk(world, index, health),
            Fault::StoragePause => pause_storage(world)?,
            Fault::BadDiskAtStart => {
                self.bring_down(world, Fault::Stop, index)?;
                let health = pick(
                    &mut world.random,
                    &[Health::ReadOnly, Health::Broken, Health::Full(0)],
                );
                self.fail_disk(world, index, health);
                world.start(index)?;
            }
            Fault::MissingDisk
            | Fault::UnlistedDisk
            | Fault::EmptyDisk
            | Fault::OldDisk
            | Fault::DeletedReplica => {
                self.change_disk(world, index, fault)?;
            }
            Fault::EmptyDiskAfterCrash => {
                everybody
                    .iter()
                    .try_for_each(|&other| self.bring_down(world, Fault::Kill, other))?;
                everybody.retain(|&other| other != index && !world.random.one_in(4));
                everybody
                    .into_iter()
                    .try_for_each(|other| world.start(other))?;
                wait_random_time(world)?;
                self.change_disk(world, index, Fault::EmptyDisk)?;
            }
            Fault::Damage(part) => self.damage(world, index, part, false)?,
            Fault::BadBlock => {
                use FileKind::{Checkpoint, CoordinatorSegment, Index, ProducerSnapshot, Segment};

                if world.random.one_in(3) {
                    self.bring_down(world, Fault::Kill, index)?;
                }

                let part = pick(
                    &mut world.random,
                    &[
                        Segment,
                        Segment,
                        Segment,
                        CoordinatorSegment,
                        Index,
                        ProducerSnapshot,
                        Checkpoint,
                    ],
                );
                self.damage(world, index, part, true)?;
            }
            Fault::Isolation => self.cut(world, host, (1..=Host::MAX).collect(), true),
            Fault::CutFromControllers => {
                self.cut(world, host, world.plan.controllers.clone(), true)
            }
            Fault::OneWayCut if world.random.one_in(3) => self.cut(
                world,
                host,
                world.clients.iter().map(|client| client.host).collect(),
                false,
            ),
            Fault::OneWayCut => {
                self.cut(world, host, vec![world.machines[everybody[0]].host], false)
            }
            Fault::Firewall => {
                let pairs: Vec<_> = world
                    .plan
                    .controllers
                    .iter()
                    .map(|&controller| (controller, host))
                    .collect();
                world.kernel.network.rejecting.extend(&pairs);
                self.reverts.push(RevertAction::Connect(host, pairs));
            }
            Fault::SilentConnections | Fault::LateAnswers | Fault::LateRequests => {
                self.stall(world, fault, host, client)
            }
            Fault::Reassignment => {
                let topic = pick(
                    &mut world.random,
                    &[
                        self.topic,
                        self.topic,
                        self.topic,
                        OFFSETS_TOPIC,
                        TRANSACTIONS_TOPIC,
                    ],
                );

                let topic = if world.plan.tiering.is_some() && world.random.one_in(6) {
                    REMOTE_METADATA
                } else {
                    topic
                };

                world.reassign(
                    topic,
                    if topic == self.topic {
                        self.partition
                    } else {
                        0
                    },
                    node_id,
                )?;
            }
            Fault::Move => self.move_replicas(world, index)?,
            Fault::Compaction => {
                world.toggle_topic_config(topic, "cleanup.policy", "compact")?;
            }
            Fault::Retention => drop(world.toggle_topic_config(topic, "retention.ms", "2000")?),
            Fault::DeleteRecords => world.delete_records(topic, 0, false)?,
            Fault::TopicMadeAgain => {
                let tool = world.delete(topic)?;
                world.run_until(2 * SECOND, |world| !world.kernel.is_running(tool))?;
                TOPICS
                    .iter()
                    .filter(|spec| spec.name == topic)
                    .try_for_each(|spec| world.create(spec).map(drop))?;
            }
            Fault::Churn => drop(world.toggle_large_topic()?),
            Fault::Crowd => self.crowd(world, index)?,
            Fault::PreferredElection | Fault::UncleanElection => {
                world.elect(fault == Fault::UncleanElection)?;
            }
            Fault::ClientKill => {
                world.kill_client(client);
                world.start_client(client)?;
            }
            Fault::ClientPause => self.pause(world, world.clients[client].process),
            Fault::ClientIsolation => self.cut(
                world,
                world.clients[client].host,
                (1..=Host::MAX).collect(),
                true,
            ),
            Fault::MalformedBatches => world.run_once(Role::Forger, vec![(topic.to_owned(), 1)])?,
            Fault::Latecomer => world.run_once(Role::Latecomer, topics())?,
            Fault::Store(store_fault) => self.fail_store(world, store_fault, host)?,
            Fault::Tiering => switch_tiering(world, topic)?,
            Fault::Copying => {
                let (topic, _) = self.tiered_partition(world, false);
                let mode = if world.is_config_enabled(topic, "remote.log.copy.disable") {
                    TierMode::On
                } else {
                    TierMode::ReadOnly
                };
                world.tier(topic, mode)?;
            }
            Fault::RetentionBytes | Fault::DeleteRemoteRecords => self.expire(world, fault)?,
            Fault::StaleLeader => {
                let (topic, partition) = self.tiered_partition(world, false);
                self.elect_stale_replica(world, topic, partition)?;
            }
            Fault::Laggards => {
                let readers: Vec<_> = world
                    .clients
                    .iter()
                    .filter(|client| client.role != Role::Writer)
                    .map(|client| client.process)
                    .collect();
                readers
                    .into_iter()
                    .for_each(|process| self.pause(world, process));
                await_offload(world, (INPUT_TOPIC, 0))?;
            }
            Fault::StaleList => {
                let topic = pick(&mut world.random, &TIERING_TOPICS);
                self.elect_stale_replica(world, topic, 0)?;
            }
            Fault::LongAbsence => self.keep_replica_away(world)?,
        }

        Ok(())
    }

    /// Begins a long absence, which lasts until the fault is reverted.
    fn keep_replica_away(&mut self, world: &mut World<'_>) -> Result<()> {
        let Some(index) = absence::choose_replica(world)? else {
            return Ok(());
        };
        let host = world.machines[index].host;
        self.absent_broker = Some(world.machines[index].id());

        let ways = [
            Fault::Kill,
            Fault::PowerCut,
            Fault::Stop,
            Fault::Pause,
            Fault::Isolation,
        ];
        let how = pick(&mut world.random, &ways);
        world.log_event("fault", &format!("node {host} is absent after {how:?}"));
        match how {
            Fault::Pause => self.pause(world, world.machines[index].process()),
            Fault::Isolation => self.cut(world, host, (1..=Host::MAX).collect(), true),
            _ => self.bring_down(world, how, index)?,
        }
        absence::await_compaction(world, index)
    }

    /// Returns the round's target partition if tiered, or else one from a normally tiered topic.
    fn tiered_partition(&self, world: &World<'_>, loses_records: bool) -> (&'static str, i32) {
        let fits = world.is_config_enabled(self.topic, "remote.storage.enable")
            && (may_delete_records(self.topic) || !loses_records);
        if fits {
            (self.topic, self.partition)
        } else {
            ("plain", 0)
        }
    }

    /// Triggers the deletion of remote segments, or reverts a setting that does.
    fn expire(&self, world: &mut World<'_>, how: Fault) -> Result<()> {
        let (topic, partition) = self.tiered_partition(world, true);
        match how {
            Fault::Retention => world
                .toggle_topic_config(topic, "retention.ms", "12000")
                .map(drop),
            Fault::RetentionBytes => world
                .toggle_topic_config(topic, "retention.bytes", "4000")
                .map(drop),
            _ => world.delete_records(topic, partition, true),
        }
    }

    /// Injects an object store fault, and provokes requests that hit it.
    fn fail_store(
        &mut self,
        world: &mut World<'_>,
        store_fault: StoreFault,
        host: Host,
    ) -> Result<()> {
        let illness = ActiveFault {
            store_fault,
            one_in: pick(&mut world.random, &[1, 2, 5]),
            only_for: world.random.one_in(4).then_some(host),
        };
        world.log_event("fault", &format!("{illness:?}"));
        world.store.illnesses.push(illness);
        world.checker.store_was_disturbed = true;
        self.reverts.push(RevertAction::Store(illness));
        match store_fault {
            StoreFault::NoDeletes => self.expire(world, Fault::DeleteRemoteRecords),
            StoreFault::LostAnswers | StoreFault::LostWrites => Ok(()),
            _ => world.run_once(Role::Latecomer, topics()),
        }
    }

    /// Keeps a broker down until records that it lacks exist only in remote storage.
    fn lag_behind_remote_storage(&mut self, world: &mut World<'_>, index: usize) -> Result<()> {
        self.bring_down(world, Fault::Kill, index)?;
        let partition = self.tiered_partition(world, false);
        await_offload(world, partition)
    }

    /// Once or twice, elects a replica that lags behind remote storage. The partition is first
    /// reduced to two replicas, so that the quorum survives losing each in turn.
    fn elect_stale_replica(
        &mut self,
        world: &mut World<'_>,
        topic: &str,
        partition: i32,
    ) -> Result<()> {
        let mut pair = world.plan.brokers.clone();
        world.random.shuffle(&mut pair);
        pair.sort_by_key(|id| world.plan.controllers.contains(id));
        pair.truncate(2);
        world.assign(topic, partition, &pair)?;
        world.set(topic, "min.insync.replicas=1")?;
        world.run_for(2 * SECOND)?;

        let image = world.checker.image();
        let machines: Vec<usize> = pair
            .iter()
            .filter_map(|&id| find_registered_machine(&world.machines, &image, id.into()))
            .collect();
        let [mut stale, mut fresh] = machines[..] else {
            return Ok(());
        };

        for _ in 0..=world.random.below(2) {
            self.lag_behind_remote_storage(world, stale)?;
            self.bring_down(world, Fault::Kill, fresh)?;
            world.start(stale)?;
            world.run_until(10 * SECOND, |world| {
                world.machines[stale].is_ready() && leader_of(world, (topic, partition)).is_none()
            })?;
            world.elect(true)?;
            world.run_until(3 * SECOND, |world| {
                leader_of(world, (topic, partition)).is_some()
            })?;
            (stale, fresh) = (fresh, stale);
        }

        world
            .set(topic, &format!("min.insync.replicas={MIN_INSYNC_REPLICAS}"))
            .map(drop)
    }

    /// Checks the cluster's availability while the current faults persist.
    pub(crate) fn watch(&self, world: &mut World<'_>, duration_ns: u64) -> Result<()> {
        let suspects: Vec<Host> = self
            .reverts
            .iter()
            .filter_map(|suggested_fix| {
                if let RevertAction::Connect(host, _) = suggested_fix {
                    Some(*host)
                } else {
                    None
                }
            })
            .collect();
        service::probe_availability(world, &suspects, duration_ns)
    }

    /// Corrupts a file, and usually makes the cluster read it.
    fn damage(
        &mut self,
        world: &mut World<'_>,
        index: usize,
        part: FileKind,
        is_unreadable: bool,
    ) -> Result<()> {
        let image = world.checker.image();
        let mut topic = self.topic;
        let mut partition = self.partition;
        if part == FileKind::CoordinatorSegment {
            let mut all = vec![
                (OFFSETS_TOPIC, 0),
                (OFFSETS_TOPIC, 1),
                (TRANSACTIONS_TOPIC, 0),
                (TRANSACTIONS_TOPIC, 1),
                ("__share_group_state", 0),
                (REMOTE_METADATA, 0),
            ];
            all.retain(|(name, _)| image.topics.topic(name).is_some());
            if !all.is_empty() {
                (topic, partition) = pick(&mut world.random, &all);
            }
        }

        let Some(state) = image
            .topics
            .topic(topic)
            .and_then(|topic| topic.partition(partition))
        else {
            return Ok(());
        };

        let machine_of = |id: &i32| find_registered_machine(&world.machines, &image, *id);
        let leader = machine_of(&state.leader);
        let next_leader = state
            .replicas
            .iter()
            .find(|id| **id != state.leader && state.isr.contains(id))
            .and_then(machine_of);
        let hands_over = part != FileKind::Metadata && world.random.one_in(2);
        let mut candidates: Vec<usize> = next_leader
            .filter(|_| hands_over)
            .into_iter()
            .chain([index])
            .collect();
        candidates.extend(state.replicas.iter().filter_map(machine_of));

        for index in candidates {
            if world.machines[index].is_retired
                || !world.damage(index, part, is_unreadable, topic, partition)?
            {
                continue;
            }

            self.reverts
                .extend((part == FileKind::Metadata).then_some(RevertAction::Restore(index)));

            // Read right away, or startup or the scrubber would nearly always find the corruption
            // first.
            if part.is_segment() && leader == Some(index) && !world.random.one_in(3) {
                self.watch(world, 0)?;
            }

            return match (
                leader.filter(|&leader| hands_over && leader != index),
                world.random.below(6),
            ) {
                (Some(leader), _) => self.bring_down(world, Fault::Stop, leader),
                (_, 0) if part.is_segment() => {
                    world.reassign(topic, partition, world.machines[index].node_id)
                }
                (_, 1) if part.is_segment() => world.move_replicas(index, &[(topic, partition)]),
                (_, 2) => Ok(()),
                _ => {
                    let how = pick(&mut world.random, &[Fault::Stop, Fault::Kill]);
                    self.bring_down(world, how, index)?;
                    world.start(index)
                }
            };
        }

        Ok(())
    }

    /// Makes a broker lead many partitions, produces to them, and often then stops the broker.
    fn crowd(&mut self, world: &mut World<'_>, index: usize) -> Result<()> {
        let leader = |world: &World<'_>| {
            Some(
                world
                    .checker
                    .image()
                    .topics
                    .topic(WIDE_TOPIC)?
                    .partition(0)?
                    .leader,
            )
        };

        if leader(world).is_none() {
            world.crowd(world.machines[index].node_id)?;
            world.run_until(2 * SECOND, |world| leader(world).is_some())?;
        }

        self.watch(world, 0)?;
        match leader(world)
            .and_then(|id| find_registered_machine(&world.machines, &world.checker.image(), id))
        {
            Some(index) if world.random.one_in(2) => self.bring_down(world, Fault::Stop, index),
            _ => Ok(()),
        }
    }

    fn bring_down(&mut self, world: &mut World<'_>, how: Fault, index: usize) -> Result<()> {
        self.reverts.push(RevertAction::Start(index));
        match how {
            Fault::Stop => world.stop(index, STOP_TIMEOUT_NS)?,
            Fault::PowerCut => world.cut_power(index)?,
            _ => world.kill(index),
        }
        Ok(())
    }

    fn pause(&mut self, world: &mut World<'_>, process: Option<ProcessId>) {
        process
            .into_iter()
            .for_each(|process| world.kernel.set_paused(process, true));
        self.reverts.extend(process.map(RevertAction::Resume));
    }

    /// Arms a fault trigger, and makes the node start the work that fires it.
    fn trigger(&mut self, world: &mut World<'_>, index: usize, work: NodeActivity) -> Result<()> {
        let trigger = FaultTrigger::new(index, work, &mut world.random);
        world.triggers.push(trigger);

        match work {
            NodeActivity::Start | NodeActivity::Stop => {
                let how = if work == NodeActivity::Stop {
                    Fault::Stop
                } else {
                    pick(
                        &mut world.random,
                        &[Fault::Stop, Fault::Kill, Fault::PowerCut],
                    )
                };
                self.bring_down(world, how, index)?;
            }
            NodeActivity::Truncation | NodeActivity::Installation => {
                // Isolate the node from other nodes but not from clients, so it appends
                // unreplicated records.
                self.cut(
                    world,
                    world.machines[index].host,
                    world.machines.iter().map(|machine| machine.host).collect(),
                    true,
                );

                // The leader chooses between truncating a divergent tail and a snapshot.
                if work == NodeActivity::Truncation {
                    world.triggers.push(FaultTrigger::new(
                        index,
                        NodeActivity::Installation,
                        &mut world.random,
                    ));
                }

                if world.random.one_in(4) {
                    world.toggle_large_topic()?;
                } else {
                    world.run_once(Role::Provisioner(world.machines[index].id()), Vec::new())?;
                }
                world.run_for(6 * SECOND)?;
            }
            NodeActivity::Move => self.move_replicas(world, index)?,
            NodeActivity::Snapshot => drop(world.toggle_large_topic()?),
            NodeActivity::Expiry => {
                let how = pick(
                    &mut world.random,
                    &[
                        Fault::Retention,
                        Fault::RetentionBytes,
                        Fault::DeleteRemoteRecords,
                    ],
                );
                self.expire(world, how)?;
            }
            NodeActivity::Rebuild => {
                self.lag_behind_remote_storage(world, index)?;
                world.start(index)?;
            }
            NodeActivity::Roll
            | NodeActivity::Compaction
            | NodeActivity::Deletion
            | NodeActivity::Upload => {}
        }

        Ok(())
    }

    /// Moves the round's partition, or all workload partitions, to another disk.
    fn move_replicas(&self, world: &mut World<'_>, index: usize) -> Result<()> {
        let all = TOPICS
            .iter()
            .flat_map(|topic| (0..topic.partitions).map(|partition| (topic.name, partition)));
        let chosen: Vec<_> = if world.random.one_in(2) {
            all.collect()
        } else {
            vec![(self.topic, self.partition)]
        };
        world.move_replicas(index, &chosen)
    }

    /// Starts a second machine with a broker's ID. Skips voters: Raft cannot tolerate duplicates.
    /// With `replaces`, the original is paused first.
    fn duplicate(&mut self, world: &mut World<'_>, index: usize, replaces: bool) -> Result<()> {
        let can_duplicate = |&other: &usize| {
            let id = world.machines[other].node_id;
            !world.plan.controllers.contains(&id)
                && active_machines(world)
                    .iter()
                    .filter(|&&index| world.machines[index].node_id == id)
                    .count()
                    == 1
        };

        let Some(index) = [index]
            .into_iter()
            .chain(active_machines(world))
            .find(can_duplicate)
        else {
            return Ok(());
        };

        if replaces {
            self.pause(world, world.machines[index].process());
            world.run_for(4 * SECOND)?;
        }

        world
            .checker
            .note_data_loss(world.machines[index].id(), DataLoss::Noticed);
        let twin = world.add_machine(
            20 + world.machines.len() as Host,
            world.machines[index].node_id,
        )?;
        world.start(twin)
    }

    /// Picks a disk index, usually that of the disk with the round's partition.
    fn disk(&self, world: &mut World<'_>, index: usize) -> usize {
        let machine = &world.machines[index];
        let has_partition = |log_dir: std::path::PathBuf| {
            log_dir
                .join(format!("{}-{}", self.topic, self.partition))
                .exists()
        };
        let with_partition = machine
            .log_dirs()
            .into_iter()
            .position(has_partition)
            .map(|at| machine.data_disks[at]);
        with_partition
            .filter(|_| !world.random.one_in(3))
            .unwrap_or_else(|| world.random.below(machine.disks.len() as u64) as usize)
    }

    fn fail_disk(&mut self, world: &mut World<'_>, index: usize, health: Health) {
        let place = self.disk(world, index);
        world.fail_disk(index, place, health);
        self.reverts.push(RevertAction::Repair(index, place));
    }

    /// Modifies a disk's content while its node is down.
    fn change_disk(&mut self, world: &mut World<'_>, index: usize, fault: Fault) -> Result<()> {
        let place = if fault == Fault::MissingDisk && world.random.one_in(3) {
            0
        } else {
            self.disk(world, index)
        };
        let machine = &world.machines[index];
        let disk = machine.disks[place];
        let id = machine.id();
        let lists_all_disks =
            (1..machine.disks.len()).all(|place| machine.data_disks.contains(&place));

        // Raft cannot tolerate a voter losing its state, so only `replace_voter` may wipe one.
        let has_votes = place == 0 && world.plan.controllers.contains(&machine.node_id);
        let is_possible = match fault {
            Fault::UnlistedDisk => place != 0 && machine.data_disks.len() > 1,
            Fault::EmptyDisk => !has_votes,
            Fault::OldDisk => !has_votes && disk < self.old_disks.len(),
            _ => true,
        };
        if !is_possible || !lists_all_disks || !world.bad_disks(index).is_empty() {
            return Ok(());
        }

        let how = pick(&mut world.random, &[Fault::Stop, Fault::Stop, Fault::Kill]);
        world.triggers.retain(|trigger| trigger.machine != index);
        self.bring_down(world, how, index)?;

        match fault {
            Fault::MissingDisk => {
                // Sometimes unmount all disks, which is harder for a node to detect than one
                // missing disk.
                let places = if world.random.one_in(2) {
                    0..world.machines[index].disks.len()
                } else {
                    place..place + 1
                };

                for place in places {
                    let disk = &mut world.kernel.disks[world.machines[index].disks[place]];
                    self.reverts
                        .push(RevertAction::Mount(index, place, disk.image()?));
                    disk.restore(&DiskImage::default())?;
                    world.machines[index].missing_disks.insert(place);
                }
                world.checker.stopped_cleanly.remove(&id);
            }
            Fault::UnlistedDisk => {
                world.checker.on_log_dir_removed(id);
                world.machines[index]
                    .data_disks
                    .retain(|&other| other != place);
                world.configure(index)?;
                self.reverts.push(RevertAction::List(index, place));
            }
            Fault::EmptyDisk => {
                world.checker.note_data_loss(id, DataLoss::Noticed);
                world.kernel.disks[disk].restore(&DiskImage::default())?;
                world.format(index, FormatMode::Joining)?;
            }
            Fault::OldDisk => {
                world.checker.note_data_loss(id, DataLoss::Noticed);
                world.kernel.disks[disk].restore(&self.old_disks[disk])?;
            }
            _ => {
                world
                    .checker
                    .mark_replica_damaged(id, self.topic, self.partition);
                world.checker.stopped_cleanly.remove(&id);
                let directory = world.kernel.disks[disk]
                    .root
                    .join(format!("data/{}-{}", self.topic, self.partition));
                if directory.exists() {
                    std::fs::remove_dir_all(directory)?;
                    let image = world.kernel.disks[disk].image()?;
                    world.kernel.disks[disk].restore(&image)?;
                }
            }
        }

        if world.random.one_in(3) {
            Ok(())
        } else {
            world.start(index)
        }
    }

    fn cut(&mut self, world: &mut World<'_>, host: Host, others: Vec<Host>, is_both_ways: bool) {
        world.checker.store_was_disturbed |= others.contains(&STORE);
        let others = others.into_iter().filter(|&other| other != host);
        let pairs: Vec<_> = others
            .flat_map(|other| {
                [(host, other), (other, host)]
                    .into_iter()
                    .take(1 + usize::from(is_both_ways))
            })
            .collect();
        world.kernel.network.cut.extend(&pairs);
        self.reverts.push(RevertAction::Connect(host, pairs));
    }

    /// Stalls random connections of `host` or `client`: for good if they go silent, and otherwise
    /// for up to 12 seconds.
    fn stall(&mut self, world: &mut World<'_>, fault: Fault, host: Host, client: usize) {
        let sender = if world.random.one_in(2) {
            host
        } else {
            world.clients[client].host
        };
        let only_controllers = world.random.one_in(3);
        let mut chosen = world.kernel.network.connections();

        chosen.retain(|connection| match fault {
            Fault::LateAnswers
                if world
                    .clients
                    .iter()
                    .any(|client| client.host == connection.from) =>
            {
                connection.to == host
            }
            Fault::LateAnswers => connection.to == host && only_controllers,
            Fault::LateRequests => connection.from == sender && world.random.one_in(2),
            _ if only_controllers => {
                connection.from == host
                    && connection.port == CONTROLLER_PORT
                    && world.random.one_in(2)
            }
            _ => [connection.from, connection.to].contains(&host) && world.random.one_in(3),
        });

        let until_ns = if fault == Fault::SilentConnections {
            u64::MAX
        } else {
            world.kernel.now_ns + world.random.below(12 * SECOND)
        };
        world.checker.store_was_disturbed |= chosen.iter().any(|connection| connection.to == STORE);

        for connection in &chosen {
            if fault != Fault::LateAnswers {
                world.kernel.network.stall(connection.client, until_ns);
            }
            if fault != Fault::LateRequests {
                world.kernel.network.stall(connection.server, until_ns);
            }
        }

        if fault == Fault::LateAnswers && world.random.one_in(2) {
            self.reverts.push(RevertAction::Reset(chosen));
        }
    }

    pub(crate) fn revert_one(&mut self, world: &mut World<'_>) -> Result<()> {
        if self.reverts.is_empty() {
            return Ok(());
        }

        match self
            .reverts
            .swap_remove(world.random.below(self.reverts.len() as u64) as usize)
        {
            RevertAction::Start(index) => world.start(index)?,
            RevertAction::Resume(process) => {
                world.log_event("cure", "a paused process wakes up");
                world.kernel.set_paused(process, false);
            }
            RevertAction::Repair(index, place) => {
                world.log_event(
                    "cure",
                    &format!(
                        "disk {place} of node {} works again",
                        world.machines[index].host
                    ),
                );
                world.repair_disk(index, place);
            }
            RevertAction::Mount(index, place, image) => {
                self.bring_down(world, Fault::Stop, index)?;
                world.log_event(
                    "cure",
                    &format!(
                        "disk {place} of node {} is mounted",
                        world.machines[index].host
                    ),
                );
                world.kernel.disks[world.machines[index].disks[place]].restore(&image)?;
                world.machines[index].missing_disks.remove(&place);
            }
            RevertAction::List(index, place) => {
                self.bring_down(world, Fault::Stop, index)?;
                world.log_event(
                    "cure",
                    &format!(
                        "disk {place} of node {} is in log.dirs again",
                        world.machines[index].host
                    ),
                );

                world.machines[index].data_disks.push(place);
                world.machines[index].data_disks.sort_unstable();
                world
                    .checker
                    .stopped_cleanly
                    .remove(&world.machines[index].id());
                world.configure(index)?;
            }
            RevertAction::Restore(index) => world
                .undo_damage(|_, of, damage| of == index && damage.part == FileKind::Metadata)?,
            RevertAction::Connect(_, pairs) => {
                world.log_event("cure", "a link works again");
                for pair in pairs {
                    world.kernel.network.cut.remove(&pair);
                    world.kernel.network.rejecting.remove(&pair);
                }
            }
            RevertAction::Store(illness) => {
                world.log_event(
                    "cure",
                    &format!("the store is rid of {:?}", illness.store_fault),
                );
                world.store.illnesses.retain(|other| *other != illness);
            }
            RevertAction::Reset(connections) => connections
                .into_iter()
                .for_each(|connection| world.kernel.network.reset(connection)),
        }

        Ok(())
    }

    /// Replaces the disks of a voter in a healthy cluster or after a crash of all nodes, sometimes
    /// misformatting them at first.
    pub(crate) fn replace_voter(&mut self, world: &mut World<'_>) -> Result<()> {
        let index = self.victim;
        let voters = &world.plan.controllers;
        if voters.len() < 3 || !voters.contains(&world.machines[index].node_id) {
            return Ok(());
        }

        world.log_event(
            "fault",
            &format!("the voter {} gets new disks", world.machines[index].host),
        );
        world
            .checker
            .note_data_loss(world.machines[index].id(), DataLoss::Noticed);

        if world.random.one_in(2) {
            world.log_event("fault", "all nodes crash first");
            let everybody = active_machines(world);
            everybody.iter().for_each(|&other| world.kill(other));
            everybody
                .into_iter()
                .filter(|&other| other != index)
                .try_for_each(|other| world.start(other))?;
        }

        let is_mistaken = world.plan.dynamic_quorum.is_some() && world.random.one_in(2);
        for format in [FormatMode::Standalone, FormatMode::Joining]
            .into_iter()
            .skip(usize::from(!is_mistaken))
        {
            world.kill(index);
            // Let the other voters replicate all committed records before the wiped voter can vote.
            world.run_for(8 * SECOND)?;
            world.machines[index]
                .disks
                .iter()
                .try_for_each(|&disk| world.kernel.disks[disk].restore(&DiskImage::default()))?;
            world.machines[index].is_misformatted = format == FormatMode::Standalone;
            world.format(index, format)?;
            world.start(index)?;
            world.run_for(6 * SECOND)?;
        }

        Ok(())
    }
}

/// Hangs all healthy disks of all machines for a random time, as when shared storage pauses.
fn pause_storage(world: &mut World<'_>) -> Result<()> {
    let (least_ns, spread_ns) = pick(
        &mut world.random,
        &[
            (0, SECOND),
            (SECOND, 8 * SECOND),
            (31 * SECOND, 15 * SECOND),
        ],
    );

    let duration_ns = least_ns + world.random.below(spread_ns);
    let health = |world: &World<'_>, (index, disk_index): (usize, usize)| {
        world.kernel.disks[world.machines[index].disks[disk_index]].health
    };
    let all = world
        .machines
        .iter()
        .enumerate()
        .flat_map(|(index, machine)| {
            (0..machine.disks.len()).map(move |disk_index| (index, disk_index))
        });
    let mut disks: Vec<_> = all
        .filter(|&disk| health(world, disk) == Health::Good)
        .collect();
    disks
        .iter()
        .for_each(|&(index, disk_index)| world.fail_disk(index, disk_index, Health::Hung));

    world.run_for(duration_ns)?;

    // A crash point may have failed a disk meanwhile.
    disks.retain(|&disk| health(world, disk) == Health::Hung);
    for (index, disk_index) in disks {
        world.repair_disk(index, disk_index);
    }

    world.log_event("cure", "the storage works again");
    world.checker.record_coverage(if duration_ns > 30 * SECOND {
        "long pauses of all disks"
    } else {
        "short pauses of all disks"
    });
    Ok(())
}

/// Waits for a partition to offload its next few records to remote storage.
fn await_offload(world: &mut World<'_>, (topic, partition): (&str, i32)) -> Result<()> {
    let Some(key) = world
        .checker
        .image()
        .topics
        .topic(topic)
        .map(|topic| (topic.id, partition))
    else {
        return Ok(());
    };
    let end = world.checker.offset_after(key, true).unwrap_or(0);
    world
        .run_until(20 * SECOND, |world| {
            world
                .checker
                .offloaded()
                .get(&key)
                .is_some_and(|offsets| offsets.end > end + 3)
        })
        .map(drop)
}

fn switch_tiering(world: &mut World<'_>, topic: &str) -> Result<()> {
    if world.is_config_enabled(topic, "remote.storage.enable") {
        world.tier(topic, TierMode::Off)?;
        if world.random.one_in(3) {
            return Ok(());
        }
    } else if topic == "compacted" {
        // Tiered topics cannot be compacted, but may have offset gaps from earlier compaction.
        world.toggle_topic_config(topic, "cleanup.policy", "compact")?;
    }
    wait_random_time(world)?;
    world.tier(topic, TierMode::On).map(drop)
}

fn leader_of(world: &World<'_>, (topic, partition): (&str, i32)) -> Option<usize> {
    let image = world.checker.image();
    find_registered_machine(
        &world.machines,
        &image,
        image.topics.topic(topic)?.partition(partition)?.leader,
    )
}

fn active_controller(world: &World<'_>) -> Option<usize> {
    world
        .machines
        .iter()
        .position(|machine| Some(machine.id()) == world.checker.active_controller())
}

pub(crate) fn active_machines(world: &World<'_>) -> Vec<usize> {
    (0..world.machines.len())
        .filter(|&index| !world.machines[index].is_retired)
        .collect()
}

/// Waits either briefly or for longer than a session timeout.
pub(crate) fn wait_random_time(world: &mut World<'_>) -> Result<()> {
    let most_ms = pick(&mut world.random, &[10, 300, 1500, 4000, 8000]);
    let duration_ns = world.random.below(most_ms * MILLISECOND);
    world.run_for(duration_ns)
}
