//! A seeded simulation of streams groups. Processes with several threads start, stop, hang, rejoin,
//! lose responses and revoke tasks slowly. Some are static members, and all report task offsets.
//! Topics disappear, settings change, and the coordinator restarts from its log. Every invariant is
//! checked after each step, and a failure names its seed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::tasks::{AssignedTasks, TaskId, ids, take};
use super::tests::{
    CHANGELOG, Client, SESSION_TIMEOUT_MS, TASKS, group, send, set_topics, without_soft_state,
};
use super::*;
use crate::group::config::{Bounded, GroupCoordinatorConfig};
use crate::group::tests::Harness;

const RUN_COUNT: u64 = 120;
/// Every Nth random run is long. Many short runs find more bugs than a few long ones.
const LONG_RUN_INTERVAL: u64 = 20;
const STEPS_PER_RUN: [usize; 2] = [50, 200];

struct Sim {
    seed: u64,
    random: Random,
    harness: Harness,
    clients: Vec<Client>,
    /// The topics that currently exist.
    topics: BTreeMap<&'static str, i32>,
    group_epoch: i32,
    started: usize,
    checks: usize,
}

impl Sim {
    fn new(seed: u64) -> Sim {
        let mut random = Random::new(seed);
        let config = GroupCoordinatorConfig {
            streams_initial_rebalance_delay_ms: Bounded {
                default: random.below(3_000) as i32,
                min: 0,
                max: i32::MAX,
            },
            streams_assignment_interval_ms: Bounded {
                default: random.below(1_500) as i32,
                min: 0,
                max: i32::MAX,
            },
            streams_num_standby_replicas: Bounded {
                default: random.below(3) as i32,
                min: 0,
                max: 2,
            },
            ..GroupCoordinatorConfig::default()
        };

        let topics = BTreeMap::from([("in", TASKS)]);
        let mut sim = Sim {
            seed,
            random,
            harness: Harness::with_config(config),
            clients: Vec::new(),
            topics,
            group_epoch: 0,
            started: 0,
            checks: 0,
        };
        sim.publish_topics();
        sim
    }

    fn publish_topics(&mut self) {
        let topics: Vec<(&str, i32)> = self
            .topics
            .iter()
            .map(|(name, partitions)| (*name, *partitions))
            .collect();
        set_topics(&mut self.harness, &topics);
    }

    /// Performs one random action, and then checks the invariants.
    fn step(&mut self) {
        match self.random.below(60) {
            0 => self.restart(),
            1 => {
                self.topics.remove(CHANGELOG);
                self.publish_topics();
            }
            2 => {
                self.harness
                    .shard
                    .config
                    .streams_num_standby_replicas
                    .default = self.random.below(3) as i32
            }
            3..=5 if self.clients.len() < 8 => self.start_thread(),
            6 => {
                let ms = self.random.below(2 * SESSION_TIMEOUT_MS);
                self.harness.advance(ms);
            }
            7..=12 => {
                let ms = self.random.below(3_000);
                self.harness.advance(ms);
            }
            _ if self.clients.is_empty() => self.start_thread(),
            action => {
                let at = self.random.below(self.clients.len() as u64) as usize;
                match action {
                    13 => self.leave(at),
                    // The member disappears without leaving the group.
                    14 => drop(self.clients.remove(at)),
                    // The response is lost, and the member repeats the request in its old epoch.
                    15..=17 => drop(self.beat(at)),
                    // The member is slow to revoke its tasks.
                    18..=20 => {
                        let response = self.beat(at);
                        if response.error_code == 0 {
                            self.clients[at].epoch = response.member_epoch;
                        } else {
                            self.clients[at].follow(&response);
                        }
                    }
                    21..=23 if self.clients[at].instance.is_some() => self.restart_instance(at),
                    24 => self.harness.shard.streams_settings.rack_tags = vec!["zone".to_owned()],
                    _ => {
                        let response = self.beat(at);
                        self.clients[at].follow(&response);
                    }
                }
            }
        }

        self.check();
    }

    fn start_thread(&mut self) {
        self.started += 1;
        let process = self.random.below(4) as usize;
        let instance = (self.random.below(3) == 0).then(|| format!("i{}", self.started));
        let zone = [Some("x"), Some("x"), Some("y"), None][process];
        self.clients.push(Client {
            instance,
            zone,
            ..Client::new(&format!("m{}", self.started), &format!("p{process}"))
        });
    }

    /// Stops a static member, and starts it again under another member id.
    fn restart_instance(&mut self, at: usize) {
        self.started += 1;
        let client = &mut self.clients[at];
        send(&mut self.harness, client.leaving(-2));
        client.id = format!("m{}", self.started);
        client.epoch = 0;
        client.owned = Default::default();
    }

    fn beat(&mut self, at: usize) -> ottla_wire::protocol::messages::StreamsGroupHeartbeatResponse {
        let mut request = self.clients[at].request();

        // Sometimes report leftover state for a task that no longer exists.
        let partition = self.random.below(TASKS as u64 + 1) as i32;
        let offset = self.random.below(100) as i64;
        request.task_offsets = Some(vec![TaskOffset {
            subtopology_id: "0".to_owned(),
            partition,
            offset,
            ..Default::default()
        }]);

        let answer = send(&mut self.harness, request);

        // The controller creates the requested topics.
        for topic in answer.topics_to_create {
            assert_eq!(
                (topic.name.as_str(), topic.num_partitions),
                (CHANGELOG, TASKS),
                "seed {}",
                self.seed
            );
            self.topics.insert(CHANGELOG, TASKS);
            self.publish_topics();
        }

        answer.response
    }

    fn leave(&mut self, at: usize) {
        let client = self.clients.remove(at);
        send(&mut self.harness, client.leaving(-1));
    }

    fn restart(&mut self) {
        self.harness = self.harness.restarted();
        self.publish_topics();
    }

    fn group(&self) -> Option<&StreamsGroup> {
        self.harness.shard.streams_group("g").ok()
    }

    fn check(&mut self) {
        self.checks += 1;
        self.the_group_epoch_never_goes_back();
        let Some(group) = self.group() else { return };
        each_active_task_has_one_owner(group, self.seed);
        no_process_has_a_task_twice(group, self.seed);
        no_member_is_ahead_of_its_group(group, self.seed);
        replaced_members_leave_nothing_behind(group, self.seed);
        self.members_of_the_group_own_only_what_they_were_given(group);
        self.no_two_members_work_on_one_task(group);
        // Replaying the whole log is slow, so only do it occasionally.
        if self.checks.is_multiple_of(50) {
            self.replay_equals_live(group);
        }
    }

    fn the_group_epoch_never_goes_back(&mut self) {
        let epoch = self.group().map_or(0, |group| group.group_epoch);
        assert!(
            epoch >= self.group_epoch,
            "seed {}: group epoch decreased from {} to {epoch}",
            self.seed,
            self.group_epoch
        );
        self.group_epoch = epoch;
    }

    /// Invariant: a member with an accepted epoch runs only tasks that the coordinator assigned it.
    fn members_of_the_group_own_only_what_they_were_given(&self, group: &StreamsGroup) {
        for client in &self.clients {
            let Some(member) = group.members().get(&client.id) else {
                continue;
            };
            if client.epoch == 0 || client.epoch != member.member_epoch {
                continue;
            }

            let has = member
                .assigned
                .clone()
                .merged(member.pending_revocation.clone());

            // The member may not have heard yet that a standby was promoted.
            let mut owned = client.owned.clone();
            take(&mut owned.standby, &has.active_sets());
            assert!(
                has.contains_all(&owned),
                "seed {}: {} owns {:?} but was assigned {has:?}",
                self.seed,
                client.id,
                client.owned
            );
        }
    }

    fn no_two_members_work_on_one_task(&self, group: &StreamsGroup) {
        let mut working = BTreeMap::new();
        for client in &self.clients {
            // A fenced member finds out at its next heartbeat. Its commits fail meanwhile.
            let is_current = group.members().get(&client.id).is_some_and(|member| {
                client.epoch == member.member_epoch
                    || (client.epoch == member.previous_member_epoch
                        && member.assigned.contains_all(&client.owned))
            });
            for task in ids(&client.owned.active).filter(|_| is_current && client.epoch != 0) {
                let other = working.insert(task.clone(), &client.id);
                assert_eq!(
                    other, None,
                    "seed {}: {task:?} is also active on {}",
                    self.seed, client.id
                );
            }
        }
    }

    fn replay_equals_live(&self, live: &StreamsGroup) {
        let again = self.harness.restarted();
        assert_eq!(
            without_soft_state(group(&again.shard)),
            without_soft_state(live),
            "seed {}",
            self.seed
        );
    }
}

fn owned_tasks(member: &member::StreamsGroupMember) -> AssignedTasks {
    member
        .assigned
        .clone()
        .merged(member.pending_revocation.clone())
}

/// Invariant: an active task has one owner and assignment epoch, even while pending revocation.
fn each_active_task_has_one_owner(group: &StreamsGroup, seed: u64) {
    let mut owners: BTreeMap<TaskId, &str> = BTreeMap::new();
    for member in group.members().values() {
        for task in ids(&owned_tasks(member).active_sets()) {
            let other = owners.insert(task.clone(), &member.member_id);
            assert_eq!(
                other, None,
                "seed {seed}: {task:?} is {}'s too",
                member.member_id
            );
        }
    }
}

/// Invariant: no process has two copies of a task, since they would share a state directory.
fn no_process_has_a_task_twice(group: &StreamsGroup, seed: u64) {
    let mut seen = BTreeSet::new();
    for member in group.members().values() {
        let mut has = owned_tasks(member);
        // A demoted task has both roles until its member reports the change.
        take(&mut has.standby, &member.pending_revocation.active_sets());
        for task in ids(&has.active_sets()).chain(ids(&has.standby)) {
            assert!(
                seen.insert((member.process_id.clone(), task.clone())),
                "seed {seed}: {task:?} is assigned twice in process {}",
                member.process_id
            );
        }
    }
}

fn replaced_members_leave_nothing_behind(group: &StreamsGroup, seed: u64) {
    let mut seen = BTreeSet::new();
    assert!(
        group
            .members()
            .values()
            .filter_map(|member| member.instance_id.as_ref())
            .all(|id| seen.insert(id)),
        "seed {seed}"
    );
    assert!(
        group
            .target_assignment
            .keys()
            .chain(group.task_offsets.keys())
            .all(|id| group.members().contains_key(id)),
        "seed {seed}"
    );
}

fn no_member_is_ahead_of_its_group(group: &StreamsGroup, seed: u64) {
    assert!(group.assignment_epoch <= group.group_epoch, "seed {seed}");
    for member in group.members().values() {
        assert!(
            member.member_epoch <= group.assignment_epoch,
            "seed {seed}: {member:?}"
        );
    }
}

/// Checks that, without faults, each task gets one active owner and as many standbys as fit.
fn assert_converges(sim: &mut Sim) {
    let seed = sim.seed;
    if sim.clients.is_empty() {
        sim.start_thread();
    }

    for _ in 0..25 {
        // Advance time so that only the sessions of unresponsive members expire.
        sim.harness.advance(3_000);
        for at in 0..sim.clients.len() {
            let response = sim.beat(at);
            sim.clients[at].follow(&response);
            sim.check();
        }
    }

    let group = group(&sim.harness.shard);
    assert_eq!(group.state(), StreamsGroupState::Stable, "seed {seed}");
    let mut active: Vec<TaskId> = sim
        .clients
        .iter()
        .flat_map(|client| ids(&client.owned.active))
        .collect();
    active.sort();

    let all: Vec<TaskId> = (0..TASKS)
        .map(|partition| TaskId {
            subtopology_id: "0".to_owned(),
            partition,
        })
        .collect();
    assert_eq!(active, all, "seed {seed}");

    let processes = sim
        .clients
        .iter()
        .map(|client| &client.process)
        .collect::<BTreeSet<_>>()
        .len();
    let copies = usize::try_from(
        sim.harness
            .shard
            .config
            .streams_num_standby_replicas
            .default,
    )
    .unwrap_or(0)
    .min(processes - 1);
    let standby: usize = sim
        .clients
        .iter()
        .map(|client| ids(&client.owned.standby).count())
        .sum();
    assert_eq!(standby, all.len() * copies, "seed {seed}");
}

#[test]
#[ignore = "slow"]
fn histories_of_applications_keep_every_invariant_and_converge() {
    let test = "coordinator::group::streams::sim::\
                histories_of_applications_keep_every_invariant_and_converge";
    histories::play(test, RUN_COUNT, |seed| {
        let mut sim = Sim::new(seed);
        let is_long = seed.is_multiple_of(LONG_RUN_INTERVAL);
        (0..STEPS_PER_RUN[usize::from(is_long)]).for_each(|_| sim.step());
        if seed.is_multiple_of(4) {
            assert_converges(&mut sim);
        }
    });
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = || {
        let mut sim = Sim::new(5);
        (0..300).for_each(|_| sim.step());
        sim.harness.log
    };
    assert_eq!(run(), run());
}
