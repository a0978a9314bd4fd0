//! The operations that must be available under the current faults (`docs/reference/failures.md`).
//!
//! A broker is healthy for a partition if it is running, is neither paused nor isolated, and its
//! metadata disk and that partition's disk work and have not failed since startup.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};

use crate::checker::PartitionKey;
use crate::checker::segments::list_dir;
use crate::kernel::disk::Health;
use crate::kernel::network::Host;
use crate::load::{OFFSETS_TOPIC, TIERING_TOPICS};
use crate::machine::Machine;
use crate::plan::{BROKER_PORT, CONTROLLER_PORT, MIN_INSYNC_REPLICAS};
use crate::world::World;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Guarantee {
    /// A node responds to requests on this port.
    Answer(Host, u16),
    /// A partition acknowledges a record with `acks=all`.
    Acknowledge(PartitionKey),
    /// A partition serves this offset range, which is corrupt or only remote on some replica.
    Read(PartitionKey, i64, i64),
    /// The coordinator of a partition of [`OFFSETS_TOPIC`] returns a group's offsets, or describes
    /// it.
    TellOffsets(PartitionKey),
    DescribeGroup(PartitionKey),
}

impl Guarantee {
    pub(super) fn invariant(&self) -> &'static str {
        match self {
            Guarantee::Answer(..) => "a_sound_node_answers",
            Guarantee::Acknowledge(_) => "a_sound_partition_acknowledges",
            Guarantee::Read(..) => "a_sound_copy_is_served",
            Guarantee::TellOffsets(_) | Guarantee::DescribeGroup(_) => "groups_can_be_read",
        }
    }

    /// Describes the violation of this guarantee, or returns an empty text if its partition is
    /// gone.
    pub(super) fn describe(&self, image: &MetadataImage) -> String {
        let (key, failure) = match self {
            Guarantee::Answer(host, port) => {
                return format!("node {host} is silent on port {port}");
            }
            Guarantee::Acknowledge(key) => (key, "acknowledges nothing".to_owned()),
            Guarantee::Read(key, first, last) => (key, format!("does not serve {first} to {last}")),
            Guarantee::TellOffsets(key) => (key, "tells no offsets".to_owned()),
            Guarantee::DescribeGroup(key) => (key, "describes no group".to_owned()),
        };
        let found = image
            .topics
            .topic_by_id(key.0)
            .and_then(|topic| Some((&topic.name, topic.partition(key.1)?)));
        found.map_or(String::new(), |(name, partition)| {
            format!(
                "{name}-{} with the leader {} and the ISR {:?} {failure}",
                key.1, partition.leader, partition.isr
            )
        })
    }
}

pub(super) struct ProbeTarget {
    pub(super) duty: Guarantee,
    /// The node to probe, and whether it is healthy for this. `None` while there is no leader.
    pub(super) target_node: Option<(Host, bool)>,
    /// If false, the operation is probed once and may fail, but must not return wrong data.
    pub(super) must_succeed: bool,
}

pub(super) struct ClusterHealth<'a> {
    world: &'a World<'a>,
    image: Arc<MetadataImage>,
    suspects: &'a [Host],
    /// The disk indexes of each replica and its future replica, on hosts with a faulty disk.
    disks: BTreeMap<(Host, String), Vec<usize>>,
}

impl<'a> ClusterHealth<'a> {
    pub(super) fn new(world: &'a World<'a>, suspects: &'a [Host]) -> ClusterHealth<'a> {
        // For each machine with a bad disk, the disks that hold each partition or its future
        // replica.
        let mut disks: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for machine in world.machines.iter().filter(|machine| {
            machine
                .life
                .as_ref()
                .is_some_and(|life| !life.bad_disks.is_empty())
        }) {
            for (&place, log_dir) in machine.data_disks.iter().zip(machine.log_dirs()) {
                for file in list_dir(&log_dir)
                    .iter()
                    .filter_map(|path| path.file_name()?.to_str())
                {
                    let name = file
                        .split_once('.')
                        .filter(|_| file.ends_with("-future"))
                        .map_or(file, |(name, _)| name);
                    disks
                        .entry((machine.host, name.to_owned()))
                        .or_default()
                        .push(place);
                }
            }
        }

        ClusterHealth {
            world,
            image: world.checker.image(),
            suspects,
            disks,
        }
    }

    /// Returns the operations to probe now, of those that pass `is_due`.
    pub(super) fn due_probe_targets(
        &self,
        remote_reads: &BTreeMap<PartitionKey, Range<i64>>,
        is_due: impl Fn(&Guarantee) -> bool,
    ) -> Vec<ProbeTarget> {
        let mut due_probe_targets = Vec::new();
        for machine in self
            .world
            .machines
            .iter()
            .filter(|machine| self.is_healthy(machine))
        {
            let roles = [
                (&self.world.plan.brokers, BROKER_PORT),
                (&self.world.plan.controllers, CONTROLLER_PORT),
            ];
            let duties = roles
                .into_iter()
                .filter(|(ids, _)| ids.contains(&machine.node_id))
                .map(|(_, port)| Guarantee::Answer(machine.host, port));
            due_probe_targets.extend(duties.filter(&is_due).map(|duty| ProbeTarget {
                duty,
                target_node: Some((machine.host, true)),
                must_succeed: true,
            }));
        }

        let has_quorum = self.has_quorum();
        let damaged: Vec<_> = self
            .world
            .machines
            .iter()
            .flat_map(|machine| &machine.damage)
            .filter_map(|damage| damage.offsets.as_ref())
            .collect();

        for topic in self.image.topics.iter() {
            for (&index, partition) in &topic.partitions {
                let key = (topic.id, index);
                let reads = damaged
                    .iter()
                    .filter(|(of, _)| *of == key)
                    .map(|(_, offsets)| Guarantee::Read(key, *offsets.start(), *offsets.end()));
                let mut duties: Vec<Guarantee> = reads.collect();
                duties.extend(
                    remote_reads
                        .get(&key)
                        .map(|offsets| Guarantee::Read(key, offsets.start, offsets.end - 1)),
                );
                duties
                    .extend((!topic.name.starts_with("__")).then_some(Guarantee::Acknowledge(key)));
                duties.extend(
                    [Guarantee::TellOffsets(key), Guarantee::DescribeGroup(key)]
                        .into_iter()
                        .filter(|_| topic.name == OFFSETS_TOPIC),
                );

                duties.retain(&is_due);
                if !duties.is_empty() {
                    due_probe_targets.extend(self.targets_of(
                        &format!("{}-{index}", topic.name),
                        key,
                        partition,
                        has_quorum,
                        duties,
                    ));
                }
            }
        }

        due_probe_targets
    }

    /// Decides which of a partition's `duties` are probed, and which of those must succeed.
    fn targets_of(
        &self,
        name: &str,
        key: PartitionKey,
        partition: &PartitionRegistration,
        has_quorum: bool,
        duties: Vec<Guarantee>,
    ) -> Vec<ProbeTarget> {
        let is_healthy = |id: &i32| {
            self.machine(*id)
                .is_some_and(|machine| self.is_healthy_for(machine, name))
        };
        let leader = self.machine(partition.leader);
        let leads_soundly = is_healthy(&partition.leader);
        let must_lose_leadership = !partition.has_leader()
            || leader.is_some_and(|machine| self.must_lose_leadership(machine, name));
        let finds_leader =
            leads_soundly || (must_lose_leadership && partition.isr.iter().any(is_healthy));

        // A replica outside the ISR may need the store to catch up, and so may a repair.
        let lacks_store =
            self.world.checker.was_tiered(key) && !self.is_store_available(has_quorum);
        let eligible_replicas = if lacks_store {
            &partition.isr[..]
        } else {
            &partition.replicas[..]
        };
        let has_enough = eligible_replicas.iter().filter(|id| is_healthy(id)).count()
            >= MIN_INSYNC_REPLICAS.min(partition.replicas.len());

        let is_intact_or_repairable =
            self.world
                .damaged_segment(key)
                .is_none_or(|(index, damage)| {
                    let is_source =
                        |other: usize| self.is_healthy_for(&self.world.machines[other], name);
                    !lacks_store
                        && self.world.can_repair(index, damage, |other| {
                            is_source(other)
                                && partition.isr.contains(&self.world.machines[other].id())
                        })
                });

        let serves = has_quorum && finds_leader && has_enough && is_intact_or_repairable;

        // A coordinator that has loaded its groups can serve reads without any other node.
        let life = leader
            .and_then(|machine| machine.life.as_ref())
            .filter(|_| leads_soundly);
        let at_convergence = life.and_then(|life| {
            life.converged_image
                .as_ref()?
                .topics
                .topic_by_id(key.0)?
                .partition(key.1)
        });

        let has_loaded = is_intact_or_repairable
            && at_convergence.is_some_and(|earlier| earlier.leader_epoch == partition.leader_epoch);
        let to_target = |duty: Guarantee| {
            let must_succeed = serves
                || (has_loaded
                    && matches!(
                        duty,
                        Guarantee::TellOffsets(_) | Guarantee::DescribeGroup(_)
                    ));
            let must_succeed =
                must_succeed && !(lacks_store && matches!(duty, Guarantee::Read(..)));
            let is_asked = must_succeed || (leads_soundly && matches!(duty, Guarantee::Read(..)));
            is_asked.then(|| ProbeTarget {
                duty,
                target_node: leader.map(|machine| (machine.host, leads_soundly)),
                must_succeed,
            })
        };

        duties.into_iter().filter_map(to_target).collect()
    }

    /// Returns whether the object store is healthy and owned, and its metadata topics must be
    /// available.
    fn is_store_available(&self, has_quorum: bool) -> bool {
        let mut topics = TIERING_TOPICS
            .into_iter()
            .filter_map(|name| self.image.topics.topic(name));
        self.world.store.illnesses.is_empty()
            && !self.world.has_lost_bucket()
            && topics.all(|topic| {
                topic.partitions.iter().all(|(&index, partition)| {
                    let name = format!("{}-{index}", topic.name);
                    let key = (topic.id, index);
                    !self
                        .targets_of(
                            &name,
                            key,
                            partition,
                            has_quorum,
                            vec![Guarantee::Acknowledge(key)],
                        )
                        .is_empty()
                })
            })
    }

    /// Returns the machine with this node ID, or `None` if the ID is duplicated.
    fn machine(&self, id: i32) -> Option<&'a Machine> {
        let mut all = self
            .world
            .machines
            .iter()
            .filter(|machine| machine.id() == id && !machine.is_retired);
        all.next().filter(|_| all.next().is_none())
    }

    fn is_paused(&self, machine: &Machine) -> bool {
        machine
            .process()
            .is_some_and(|process| self.world.kernel.is_paused(process))
    }

    fn is_healthy(&self, machine: &Machine) -> bool {
        let has_metadata = machine
            .life
            .as_ref()
            .is_some_and(|life| !life.bad_disks.contains(&0) && !life.had_damaged_metadata());
        let is_reached = !self.is_paused(machine) && !self.suspects.contains(&machine.host);
        let is_ending = machine.life.as_ref().is_some_and(|life| life.is_ending);
        machine.is_ready()
            && !is_ending
            && has_metadata
            && is_reached
            && self.machine(machine.id()).is_some()
    }

    fn disks_with(&self, machine: &Machine, name: &str) -> &[usize] {
        self.disks
            .get(&(machine.host, name.to_owned()))
            .map_or(&[], Vec::as_slice)
    }

    fn is_healthy_for(&self, machine: &Machine, name: &str) -> bool {
        let Some(life) = machine.life.as_ref().filter(|_| self.is_healthy(machine)) else {
            return false;
        };
        if life.bad_disks.is_empty() {
            return true;
        }
        let disks = self.disks_with(machine, name);
        !disks.is_empty() && disks.iter().all(|place| !life.bad_disks.contains(place))
    }

    /// Returns whether a node has exited, is paused, or is isolated from all the other `hosts`.
    fn is_unreachable(&self, machine: &Machine, hosts: &[Host]) -> bool {
        let cut = &self.world.kernel.network.cut;
        let is_cut = |&other: &Host| {
            cut.contains(&(machine.host, other)) && cut.contains(&(other, machine.host))
        };
        let others: Vec<Host> = hosts
            .iter()
            .copied()
            .filter(|&other| other != machine.host)
            .collect();
        machine.life.is_none()
            || self.is_paused(machine)
            || (!others.is_empty() && others.iter().all(is_cut))
    }

    /// Returns whether a leader must lose its partition. A partly isolated one may keep it.
    fn must_lose_leadership(&self, machine: &Machine, name: &str) -> bool {
        let health = |place: usize| self.world.kernel.disks[machine.disks[place]].health;
        let has_failed = || match *self.disks_with(machine, name) {
            [place] => !matches!(health(place), Health::Good | Health::Full(_)),
            _ => false,
        };
        self.is_unreachable(machine, &self.world.plan.controllers)
            || (self.is_healthy(machine) && has_failed())
    }

    /// Returns whether most controllers are healthy, and the active one is healthy or must resign.
    fn has_quorum(&self) -> bool {
        let voters = &self.world.plan.controllers;
        let sound = voters
            .iter()
            .filter_map(|&id| self.machine(id.into()))
            .filter(|machine| self.is_healthy(machine));
        let active = self
            .world
            .checker
            .active_controller()
            .and_then(|id| self.machine(id));
        2 * sound.count() > voters.len()
            && active.is_some_and(|machine| {
                self.is_healthy(machine) || self.is_unreachable(machine, voters)
            })
    }
}
