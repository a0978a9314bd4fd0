//! A randomized cluster simulation using the real config state, schedule, assignor and protocol
//! encoding. Workers come and go, read the configs late and stop tasks slowly. Leaders die in the
//! middle of a commit, the topic is compacted, and assignments get lost.
//!
//! The coordinator and the order of a member's steps are simulated. A departing worker's tasks stop
//! with it. Partitioned workers are not modeled: the lease and fencing handle those.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_connect_api::Properties;
use ottla_connect_core::storage::test_log::{TestLog, config, task_records};
use ottla_connect_core::storage::{ConfigRecord, ConfigState, Job, Jobs};
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;

use super::group::assignor::{Assignor, Members};
use super::group::protocol::{Assignment, Protocol, WorkerState};
use super::schedule::{JobAction, Schedule};

struct Node {
    id: String,
    url: String,
    configs: ConfigState,
    schedule: Schedule,
    /// Each job that has started and not stopped, with its config.
    running: BTreeMap<Job, Properties>,
    /// The node's join metadata in the current rebalance.
    joined: Option<WorkerState>,
    rejoin_at: Option<Duration>,
}

impl Node {
    fn reschedule(&mut self) {
        for step in self.schedule.plan(&self.configs) {
            if let JobAction::Start(job) = step {
                let connector = &self.configs.connectors[&job.connector];
                let config = job
                    .task
                    .map_or(&connector.config, |task| &connector.tasks[task as usize]);
                assert!(self.running.insert(job, config.clone()).is_none());
            }
        }
    }
}

fn generate_task_configs(connector: &Properties) -> Vec<Properties> {
    vec![connector.clone(); connector["version"].parse::<usize>().unwrap() % 5]
}

struct SimCluster {
    random: Random,
    protocol: Protocol,
    max_delay: Duration,
    log: TestLog,
    /// The first node is the leader.
    nodes: Vec<Node>,
    assignor: Assignor,
    is_rebalancing: bool,
    now: Duration,
    serial: u64,
}

impl SimCluster {
    fn inject_random_event(&mut self) {
        self.serial += 1;
        let name = format!("c{}", self.random.below(4));
        match self.random.below(8) {
            0..=2 => self
                .log
                .append([ConfigRecord::Connector(name, Some(config(self.serial)))]),
            3 => self.log.append([ConfigRecord::Connector(name, None)]),
            4 => self.log.compact(),
            5 if self.nodes.len() > 1 => {
                let gone = self.random.below(self.nodes.len() as u64) as usize;
                self.nodes.remove(gone);
                // The first node is the leader, and its successor has no assignor state.
                if gone == 0 {
                    self.assignor = Assignor::new(self.max_delay);
                }
                self.is_rebalancing = true;
            }
            _ => self.add_node(),
        }
    }

    fn add_node(&mut self) {
        let id = format!("m{}", self.serial);
        let url = format!("u{}", self.random.below(4));
        if self.nodes.iter().all(|node| node.url != url) {
            let (configs, schedule) = (self.log.read(), Schedule::distributed());
            self.nodes.push(Node {
                id,
                url,
                configs,
                schedule,
                running: BTreeMap::new(),
                joined: None,
                rejoin_at: None,
            });
            self.is_rebalancing = true;
        }
    }

    /// Lets a random worker take one random step, and checks that no job runs twice.
    fn step(&mut self, has_faults: bool) {
        self.now += Duration::from_millis(100);
        let chosen = self.random.below(self.nodes.len() as u64) as usize;
        let node = &mut self.nodes[chosen];
        match self.random.below(4) {
            // Read a few config records.
            0 => self
                .log
                .feed(&mut node.configs, 1 + self.random.below(8) as usize),
            // Finish stopping some jobs.
            1 => {
                for job in node
                    .schedule
                    .stopping()
                    .cloned()
                    .collect::<Vec<_>>()
                    .into_iter()
                    .filter(|_| self.random.one_in(2))
                {
                    node.running.remove(&job).expect("it ran");
                    node.schedule.stopped(&job);
                }
            }
            // Write a connector's task configs. A fault cuts the write short.
            2 => {
                let is_current = |job: &Job| {
                    job.task.is_none() && node.schedule.runs(job, node.configs.revision_of(job))
                };
                let mut wanted = node
                    .running
                    .iter()
                    .filter(|(job, _)| is_current(job))
                    .map(|(job, config)| (&job.connector, generate_task_configs(config)));

                if let Some((name, tasks)) =
                    wanted.find(|(name, tasks)| node.configs.needs_task_configs(name, tasks))
                    && self.log.read().connectors.contains_key(name)
                {
                    let arrived = if has_faults && self.random.one_in(4) {
                        self.random.below(4) as usize
                    } else {
                        usize::MAX
                    };
                    self.log
                        .append(task_records(name, &tasks).into_iter().take(arrived));
                    self.log.feed(&mut node.configs, usize::MAX);
                }
            }
            // Join the group, if a rebalance is due.
            _ => {
                self.is_rebalancing |= node.schedule.needs_rebalance(&node.configs)
                    || node.rejoin_at.is_some_and(|due| due <= self.now);

                if self.is_rebalancing && node.joined.is_none() {
                    if self.protocol == Protocol::Eager {
                        node.schedule.revoke_all();
                        node.reschedule();
                    }
                    if node.schedule.stopping().next().is_none() {
                        node.joined = Some(WorkerState {
                            url: node.url.clone(),
                            revision: node.configs.revision,
                            held: node.schedule.held(),
                        });
                    }
                }
            }
        }

        node.reschedule();
        if self.nodes.iter().all(|node| node.joined.is_some()) {
            self.rebalance(has_faults);
        }

        let mut seen = Jobs::new();
        for job in self.nodes.iter().flat_map(|node| node.running.keys()) {
            assert!(seen.insert(job.clone()), "{job} runs twice");
        }
    }

    fn rebalance(&mut self, has_faults: bool) {
        let mut members = Members::new();
        for node in &mut self.nodes {
            members.insert(
                node.id.clone(),
                WorkerState::decode(node.joined.take().unwrap().encode(self.protocol).unwrap())
                    .unwrap(),
            );
        }

        let leader = &mut self.nodes[0];
        if members
            .values()
            .any(|state| state.revision > leader.configs.revision)
        {
            self.log.feed(&mut leader.configs, usize::MAX);
        }

        let revision = leader.configs.revision;
        let mut assignments =
            self.assignor
                .assign(self.protocol, &leader.configs.jobs(), &members, self.now);
        self.is_rebalancing = false;

        for node in &mut self.nodes {
            let sent = Assignment {
                revision,
                ..assignments.remove(&node.id).unwrap()
            }
            .encode(self.protocol)
            .unwrap();
            let Assignment {
                assigned,
                revoked,
                delay,
                revision,
                ..
            } = Assignment::decode(sent).unwrap();

            let is_lost = has_faults && self.random.one_in(8);
            if is_lost {
                self.is_rebalancing = true;
            } else {
                node.schedule.revoke(&revoked);
                if node.configs.revision < revision {
                    self.log.feed(&mut node.configs, usize::MAX);
                }
                node.schedule.assign(assigned, revision);
                node.rejoin_at = (!delay.is_zero()).then(|| self.now + delay);
                self.is_rebalancing |= !revoked.is_empty();
            }
            node.reschedule();
        }
    }

    /// Returns whether every configured job is running with its latest config.
    fn is_settled(&self) -> bool {
        let mut wanted = BTreeMap::new();
        for (name, connector) in &self.log.read().connectors {
            wanted.insert(Job::connector(name), connector.config.clone());
            wanted.extend(
                (0..)
                    .zip(generate_task_configs(&connector.config))
                    .map(|(task, config)| (Job::task(name, task), config)),
            );
        }

        let counts = || {
            self.nodes
                .iter()
                .map(|node| node.running.keys().filter(|job| job.task.is_some()).count())
        };
        let is_balanced = counts().max() <= counts().min().map(|least| least + 1);

        !self.is_rebalancing
            && is_balanced
            && wanted
                == self
                    .nodes
                    .iter()
                    .flat_map(|node| node.running.clone())
                    .collect()
    }
}

#[test]
fn no_job_runs_twice_or_is_lost_in_any_of_the_histories() {
    histories::play("herder::sim", 60, |seed| {
        let mut random = Random::new(seed);
        let protocol = if random.one_in(4) {
            Protocol::Eager
        } else {
            Protocol::Sessioned
        };
        let max_delay = Duration::from_secs(5 * random.below(3));
        let log = TestLog::default();
        let assignor = Assignor::new(max_delay);

        let mut world = SimCluster {
            random,
            protocol,
            max_delay,
            log,
            nodes: Vec::new(),
            assignor,
            is_rebalancing: false,
            now: Duration::ZERO,
            serial: 0,
        };
        world.add_node();

        for _ in 0..30 {
            world.inject_random_event();
            (0..world.random.below(40)).for_each(|_| world.step(true));
        }

        let mut rounds = 0..200;
        while !world.is_settled() {
            assert!(rounds.next().is_some(), "the cluster does not settle");
            (0..50).for_each(|_| world.step(false));
        }
    });
}
