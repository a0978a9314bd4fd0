//! A model cluster that applies a balancer's requests like Kafka, and panics on unsafe ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::MIB;
use crate::{
    Balancer, Broker, Cause, Cluster, Directory, Event, Move, Partition, PartitionName, Plan,
    ProblemKind, RoundOutput, StoredReplica,
};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) total: u64,
    /// The bytes used by files other than replicas.
    pub(super) other: u64,
    pub(super) is_offline: bool,
    pub(super) is_cordoned: bool,
}

#[derive(Clone, Default)]
pub(super) struct Machine {
    pub(super) rack: Option<String>,
    pub(super) is_down: bool,
    pub(super) is_silent: bool,
    pub(super) disks: Vec<Disk>,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    pub(super) state: Partition,
    /// The disk index of each replica, including replicas being added.
    pub(super) disks: BTreeMap<i32, usize>,
    pub(super) future_replicas: BTreeMap<i32, usize>,
    /// The bytes copied so far to each new replica.
    pub(super) copied: u64,
}

#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) now: Duration,
    pub(super) machines: BTreeMap<i32, Machine>,
    /// Sorted by name.
    pub(super) logs: Vec<Log>,
}

impl World {
    /// Creates one broker per character of `racks` (`-` means no rack), each with a 16 GiB disk.
    pub(super) fn from_racks(racks: &str) -> World {
        let machine = |rack: char| Machine {
            rack: (rack != '-').then(|| rack.to_string()),
            disks: vec![Disk {
                total: 16_384 * MIB,
                ..Disk::default()
            }],
            ..Machine::default()
        };
        World {
            machines: (1..).zip(racks.chars().map(machine)).collect(),
            ..World::default()
        }
    }

    /// Adds `count` partitions of `mib` MiB each. Topics must be added in name order.
    pub(super) fn with(mut self, topic: &str, count: usize, replicas: &[i32], mib: u64) -> World {
        for _ in 0..count {
            let last = self
                .logs
                .last()
                .map(|log| &log.state.name)
                .filter(|previous| *previous.topic == *topic);

            let name = last.map_or(
                PartitionName {
                    topic: topic.into(),
                    partition: 0,
                },
                |previous| PartitionName {
                    partition: previous.partition + 1,
                    ..previous.clone()
                },
            );

            let (replicas, isr, leader) = (
                replicas.to_vec(),
                replicas.to_vec(),
                replicas.first().copied(),
            );
            let disks = replicas.iter().map(|id| (*id, 0)).collect();

            let state = Partition {
                name,
                replicas,
                isr,
                leader,
                min_isr: 1,
                size: mib * MIB,
                ..Partition::default()
            };

            self.logs.push(Log {
                state,
                disks,
                ..Log::default()
            });
        }

        self
    }

    pub(super) fn machine(&mut self, id: i32) -> &mut Machine {
        self.machines.get_mut(&id).expect("a broker")
    }

    pub(super) fn stop(&mut self, id: i32) {
        self.machine(id).is_down = true;
        self.settle();
    }

    pub(super) fn start(&mut self, id: i32) {
        self.machine(id).is_down = false;
        self.settle();
    }

    /// Updates ISRs and leaders to match the state of brokers and disks.
    pub(super) fn settle(&mut self) {
        for Log { state, disks, .. } in &mut self.logs {
            let is_offline = |id: &i32| self.machines[id].disks[disks[id]].is_offline;
            state.offline = disks.keys().copied().filter(is_offline).collect();
            state.isr = state
                .replicas
                .iter()
                .copied()
                .filter(|id| !self.machines[id].is_down && !is_offline(id))
                .collect();
            state.leader = state
                .leader
                .filter(|id| state.isr.contains(id))
                .or(state.isr.first().copied());
        }
    }

    fn stored(&self) -> BTreeMap<(i32, usize), Vec<StoredReplica>> {
        let mut stored = BTreeMap::<_, Vec<StoredReplica>>::new();
        for (partition, log) in self.logs.iter().enumerate() {
            for (id, disk, is_future) in log
                .disks
                .iter()
                .map(|placement| (placement.0, placement.1, false))
                .chain(
                    log.future_replicas
                        .iter()
                        .map(|placement| (placement.0, placement.1, true)),
                )
            {
                let size = if is_future || !log.state.replicas.contains(id) {
                    log.copied
                } else {
                    log.state.size
                };
                stored.entry((*id, *disk)).or_default().push(StoredReplica {
                    partition,
                    size,
                    is_future,
                });
            }
        }

        stored
    }

    /// Returns how full each disk is, in percent.
    pub(super) fn fullness(&self) -> BTreeMap<(i32, usize), f64> {
        let stored = self.stored();
        let disks = self.machines.iter().flat_map(|(id, machine)| {
            machine
                .disks
                .iter()
                .enumerate()
                .map(move |(at, disk)| ((*id, at), disk))
        });
        let used = |key, disk: &Disk| {
            disk.other
                + stored
                    .get(&key)
                    .into_iter()
                    .flatten()
                    .map(|replica| replica.size)
                    .sum::<u64>()
        };
        disks
            .map(|(key, disk)| (key, 100.0 * used(key, disk) as f64 / disk.total as f64))
            .collect()
    }

    pub(super) fn view(&self) -> Cluster {
        let mut cluster = Cluster::new(self.logs.iter().map(|log| log.state.clone()).collect());
        let mut stored = self.stored();
        for (id, machine) in &self.machines {
            let directory = |(at, disk): (usize, &Disk)| {
                let replicas = stored
                    .remove(&(*id, at))
                    .filter(|_| !disk.is_offline)
                    .unwrap_or_default();
                let used = disk.other + replicas.iter().map(|replica| replica.size).sum::<u64>();
                let space = Some((disk.total, disk.total.saturating_sub(used)));
                Directory {
                    path: at.to_string(),
                    space,
                    is_offline: disk.is_offline,
                    is_cordoned: disk.is_cordoned,
                    replicas,
                }
            };

            let directories = (!machine.is_down && !machine.is_silent)
                .then(|| machine.disks.iter().enumerate().map(directory).collect());
            let is_cordoned = machine.disks.iter().all(|disk| disk.is_cordoned);
            cluster.add(
                *id,
                Broker {
                    rack: machine.rack.clone(),
                    is_running: !machine.is_down,
                    is_cordoned,
                    directories,
                },
            );
        }

        cluster
    }

    fn log(&mut self, name: &PartitionName) -> &mut Log {
        let at = self
            .logs
            .binary_search_by(|log| log.state.name.cmp(name))
            .expect("a partition");
        &mut self.logs[at]
    }

    pub(super) fn reassign(&mut self, at: usize, to: &[i32]) {
        let log = &mut self.logs[at];
        log.disks.retain(|id, _| log.state.replicas.contains(id));
        to.iter()
            .for_each(|id| _ = log.disks.entry(*id).or_insert(0));
        log.state.target = Some(to.to_vec());
        log.state.is_marked = false;
    }

    pub(super) fn cancel(&mut self, name: &PartitionName) {
        let log = self.log(name);
        log.state.target.take().expect("a reassignment under way");
        log.disks.retain(|id, _| log.state.replicas.contains(id));
        self.settle();
    }

    fn begin(&mut self, one: &Move) {
        let machines = self.machines.clone();
        let log = self.log(&one.name);
        let state = &mut log.state;
        assert!(
            state.leader.is_some()
                && state.target.is_none()
                && log.future_replicas.is_empty()
                && state.replicas == one.from,
            "{one:?}"
        );
        assert_eq!(
            one.to.iter().collect::<BTreeSet<_>>().len(),
            one.from.len(),
            "the replication factor of {one:?}"
        );

        for copy in &one.copies {
            let disks = &machines[&copy.broker].disks;
            let open = disks
                .iter()
                .position(|disk| !disk.is_offline && !disk.is_cordoned)
                .expect("an open directory");
            let disk = copy
                .directory
                .as_ref()
                .map_or(open, |path| path.parse().expect("a number"));
            assert!(
                !machines[&copy.broker].is_down
                    && !disks[disk].is_offline
                    && !disks[disk].is_cordoned,
                "{one:?}"
            );

            if one.from.contains(&copy.broker) {
                &mut log.future_replicas
            } else {
                &mut log.disks
            }
            .insert(copy.broker, disk);
        }

        assert!(
            one.to.iter().all(|id| log.disks.contains_key(id)),
            "{one:?}"
        );

        if one.to.iter().all(|id| one.from.contains(id)) {
            state.replicas.clone_from(&one.to);
        } else {
            assert!(
                one.reason.is_replica_repair() || one.from.len() >= state.min_isr,
                "{one:?} refuses acks=all"
            );
            state.target = Some(one.to.clone());
        }

        state.is_marked = true;
        log.copied = 0;
    }

    /// Advances the clock and runs one balancer round.
    pub(super) fn round(&mut self, balancer: &mut Balancer, after: Duration) -> RoundOutput {
        self.now += after;
        let round = balancer.round(self.now, &self.view());
        for name in &round.cancel {
            assert!(
                self.log(name).state.is_marked,
                "the move of {name} is a person's"
            );
            self.cancel(name);
        }

        for (name, id, path) in &round.take_back {
            let log = self.log(name);
            assert!(
                log.state.is_marked && log.disks[id].to_string() == *path,
                "{name} is not in {path}"
            );
            log.future_replicas
                .remove(id)
                .expect("a move between directories");
        }

        round.begin.iter().for_each(|one| self.begin(one));
        for name in &round.elect {
            let state = &mut self.log(name).state;
            assert!(
                state.isr.contains(&state.replicas[0]),
                "the election of {name} is unclean"
            );
            state.leader = Some(state.replicas[0]);
        }

        round
    }

    /// Completes all copies.
    pub(super) fn copy(&mut self) {
        for log in &mut self.logs {
            log.disks.append(&mut log.future_replicas);
            if let Some(target) = log.state.target.take() {
                log.disks.retain(|id, _| target.contains(id));
                log.state.replicas = target;
            }
            log.state.is_marked = false;
        }
        self.settle();
    }

    /// Runs rounds until the balancer is idle. Returns the causes of any abandoned moves.
    pub(super) fn finish(&mut self, balancer: &mut Balancer) -> Vec<Cause> {
        let mut causes = Vec::new();
        for _ in 0..200 {
            self.copy();
            causes.extend(abandoned_move_causes(&self.round(balancer, 5 * SECOND)));
            if balancer.is_idle() {
                return causes;
            }
        }
        panic!("it does not come to rest: {balancer:?}");
    }

    pub(super) fn plan(&self) -> Plan {
        Balancer::with_one_off_plan(self.now, &self.view(), false, false).1
    }

    pub(super) fn rebalance(&mut self) -> Plan {
        let (mut balancer, plan) =
            Balancer::with_one_off_plan(self.now, &self.view(), false, false);
        assert_eq!(self.finish(&mut balancer), []);
        plan
    }

    /// Sums `weight` over each broker's replicas.
    pub(super) fn sum(&self, weight: impl Fn(&Partition, i32) -> u64) -> Vec<u64> {
        let of = |id: &i32| {
            self.logs
                .iter()
                .filter(|log| log.state.replicas.contains(id))
                .map(|log| weight(&log.state, *id))
                .sum()
        };
        self.machines.keys().map(of).collect()
    }

    pub(super) fn mib(&self) -> Vec<u64> {
        self.sum(|partition, _| partition.size / MIB)
    }

    pub(super) fn leaders(&self) -> Vec<u64> {
        self.sum(|partition, id| u64::from(partition.leader == Some(id)))
    }
}

pub(super) fn abandoned_move_causes(round: &RoundOutput) -> Vec<Cause> {
    round
        .events
        .iter()
        .filter_map(|event| {
            if let Event::GivenUp(_, cause) = event {
                Some(*cause)
            } else {
                None
            }
        })
        .collect()
}

pub(super) fn problems(plan: &Plan) -> Vec<(ProblemKind, Cause)> {
    plan.problems
        .iter()
        .map(|problem| (problem.kind, problem.cause))
        .collect()
}
