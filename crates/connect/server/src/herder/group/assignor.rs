//! Assigns connectors and tasks to workers, on the leader. It does no I/O.
//!
//! Invariant: a job is assigned only if no member holds it. Moving a job takes two rebalances: the
//! first revokes it, and its worker stops it before joining the second.
//!
//! Source: `IncrementalCooperativeAssignor`, `EagerAssignor`; KIP-415.
//!
//! Differs: a worker that returns within the delay gets its jobs back at once, where Java waits for
//! the end of the delay. One revocation is enough to balance, so none is postponed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_connect_core::storage::{Job, Jobs};

use super::protocol::{Assignment, Protocol, WorkerState};

pub(crate) type Members = BTreeMap<String, WorkerState>;

/// The jobs that only one member may run.
pub(crate) struct ReservedJobs<'a> {
    pub(crate) member: &'a str,
    pub(crate) jobs: &'a dyn Fn(&Job) -> bool,
}

#[derive(Clone)]
struct Owner {
    member: String,
    url: String,
}

/// The leader's state from the previous rebalance. A new leader has none, so it cannot distinguish
/// lost jobs from new ones and assigns both immediately.
pub(crate) struct Assignor {
    max_delay: Duration,
    members: BTreeSet<String>,
    /// Each job's owner, including departed workers whose jobs await reassignment.
    owners: BTreeMap<Job, Owner>,
    /// When the jobs of departed workers are reassigned.
    deadline: Option<Duration>,
}

/// One member's jobs during a rebalance.
struct WorkerLoad<'a> {
    member: &'a str,
    url: &'a str,
    kept: Vec<&'a Job>,
    result: Assignment,
}

impl<'a> WorkerLoad<'a> {
    fn assign(&mut self, job: &'a Job) {
        self.kept.push(job);
        self.result.assigned.insert(job.clone());
    }

    fn count(&self, of_tasks: bool) -> usize {
        self.kept
            .iter()
            .filter(|job| job.task.is_some() == of_tasks)
            .count()
    }
}

impl Assignor {
    pub(crate) fn new(max_delay: Duration) -> Assignor {
        Assignor {
            max_delay,
            members: BTreeSet::new(),
            owners: BTreeMap::new(),
            deadline: None,
        }
    }

    /// Like [`Assignor::assign`], but the reserved jobs go to their designated member.
    pub(crate) fn assign_with_reserved(
        &mut self,
        reserved: &ReservedJobs<'_>,
        protocol: Protocol,
        configured: &Jobs,
        members: &Members,
        now: Duration,
    ) -> BTreeMap<String, Assignment> {
        let split = |jobs: &Jobs| -> (Jobs, Jobs) {
            jobs.iter().cloned().partition(|job| (reserved.jobs)(job))
        };
        let mut without_reserved = members.clone();
        let mut held_reserved = BTreeMap::new();

        // Hide the reserved jobs from `assign`, which balances only the shared ones.
        for (member, state) in &mut without_reserved {
            let (own, shared) = split(&state.held);
            state.held = shared;
            held_reserved.insert(
                member.clone(),
                if protocol == Protocol::Eager {
                    Jobs::new()
                } else {
                    own
                },
            );
        }

        let (configured_reserved, shared) = split(configured);
        let mut assignments = self.assign(protocol, &shared, &without_reserved, now);
        let held_by_others: Jobs = held_reserved
            .iter()
            .filter(|(member, _)| *member != reserved.member)
            .flat_map(|(_, jobs)| jobs.clone())
            .collect();
        let allowed = &configured_reserved - &held_by_others;

        for (member, assignment) in &mut assignments {
            if member == reserved.member {
                assignment
                    .assigned
                    .extend(&allowed - &held_reserved[member]);
                assignment.revoked.extend(&held_reserved[member] - &allowed);
            } else {
                assignment
                    .revoked
                    .extend(held_reserved[member].iter().cloned());
            }
        }

        assignments
    }

    /// Returns each member's jobs and rebalance delay. `now` is relative to an arbitrary epoch.
    pub(crate) fn assign(
        &mut self,
        protocol: Protocol,
        configured: &Jobs,
        members: &Members,
        now: Duration,
    ) -> BTreeMap<String, Assignment> {
        let mut loads: Vec<WorkerLoad<'_>> = members
            .iter()
            .map(|(member, state)| WorkerLoad {
                member,
                url: &state.url,
                kept: Vec::new(),
                result: Assignment::default(),
            })
            .collect();
        // With the eager protocol, members give up all their jobs before they join.
        let mut holders: BTreeMap<&Job, usize> = BTreeMap::new();
        for job in members
            .values()
            .filter(|_| protocol != Protocol::Eager)
            .flat_map(|state| &state.held)
        {
            *holders.entry(job).or_default() += 1;
        }
        for (load, state) in loads
            .iter_mut()
            .zip(members.values())
            .filter(|_| protocol != Protocol::Eager)
        {
            for job in &state.held {
                // Duplicate instances of a task may have fenced each other, so both are revoked.
                match configured.contains(job) && holders[job] == 1 {
                    true => load.kept.push(job),
                    false => drop(load.result.revoked.insert(job.clone())),
                }
            }
        }

        // The jobs of a departed worker wait for it until the deadline. A new member with the same
        // URL counts as that worker.
        let deadline = self.deadline.unwrap_or(now + self.max_delay);
        let may_wait = protocol != Protocol::Eager && now < deadline;
        let mut free = Vec::new();
        let mut waiting = BTreeMap::new();
        for job in configured.iter().filter(|job| !holders.contains_key(job)) {
            match self
                .owners
                .get(job)
                .filter(|owner| may_wait && !members.contains_key(&owner.member))
            {
                None => free.push(job),
                Some(owner) => match loads
                    .iter_mut()
                    .find(|load| load.url == owner.url && !self.members.contains(load.member))
                {
                    Some(returned) => returned.assign(job),
                    None => drop(waiting.insert(job.clone(), owner.clone())),
                },
            }
        }
        self.deadline = (!waiting.is_empty()).then_some(deadline);

        // Balance connectors and tasks separately. Each free job goes to the least loaded member.
        for of_tasks in [false, true] {
            let is_of_kind = |job: &&Job| job.task.is_some() == of_tasks;
            if waiting.is_empty() {
                revoke_excess(
                    &mut loads,
                    of_tasks,
                    configured.iter().filter(is_of_kind).count(),
                    &mut free,
                );
            }
            let mut counts: Vec<usize> = loads.iter().map(|load| load.count(of_tasks)).collect();
            for job in free.iter().copied().filter(is_of_kind) {
                if let Some((count, load)) = counts
                    .iter_mut()
                    .zip(&mut loads)
                    .min_by_key(|(count, _)| **count)
                {
                    *count += 1;
                    load.assign(job);
                }
            }
        }

        self.members = members.keys().cloned().collect::<BTreeSet<_>>();
        self.owners = waiting;
        for load in &loads {
            let owner = Owner {
                member: load.member.to_owned(),
                url: load.url.to_owned(),
            };
            self.owners
                .extend(load.kept.iter().map(|job| ((*job).clone(), owner.clone())));
        }
        // The protocol carries whole milliseconds, and zero would mean no delay.
        let delay = self.deadline.map_or(Duration::ZERO, |deadline| {
            (deadline - now).max(Duration::from_millis(1))
        });
        loads
            .into_iter()
            .map(|load| {
                (
                    load.member.to_owned(),
                    Assignment {
                        delay,
                        ..load.result
                    },
                )
            })
            .collect()
    }
}

/// Balances tasks if `of_tasks`, and otherwise connectors.
/// Revokes each member's jobs in excess of its share of `total`. Jobs assigned in this round have
/// not started, so they can be reassigned immediately.
fn revoke_excess<'a>(
    loads: &mut [WorkerLoad<'a>],
    of_tasks: bool,
    total: usize,
    free: &mut Vec<&'a Job>,
) {
    let members = loads.len();
    loads.sort_by_cached_key(|load| Reverse(load.count(of_tasks)));
    for (rank, load) in loads.iter_mut().enumerate() {
        let share = total / members + usize::from(rank < total % members);
        let excess = load.count(of_tasks).saturating_sub(share);
        // Revoke the highest task ids first, which spreads each connector's tasks across workers.
        load.kept
            .sort_by_key(|job| (job.task.is_some() == of_tasks, job.task));
        for job in load.kept.split_off(load.kept.len() - excess) {
            match load.result.assigned.remove(job) {
                true => free.push(job),
                false => drop(load.result.revoked.insert(job.clone())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn configured_jobs(tasks: &[u32]) -> Jobs {
        let of_connector = |(name, count): (usize, &u32)| {
            (0..*count).map(Some).chain([None]).map(move |task| Job {
                connector: name.to_string(),
                task,
            })
        };
        tasks.iter().enumerate().flat_map(of_connector).collect()
    }

    fn member(id: &str, url: &str) -> (String, WorkerState) {
        (
            id.to_owned(),
            WorkerState {
                url: url.to_owned(),
                ..WorkerState::default()
            },
        )
    }

    fn simulate_rebalance(
        assignor: &mut Assignor,
        jobs: &Jobs,
        members: &mut Members,
        now: Duration,
    ) -> BTreeMap<String, Assignment> {
        let assignments = assignor.assign(Protocol::Sessioned, jobs, members, now);
        for (id, state) in members {
            state.held = &(&state.held - &assignments[id].revoked) | &assignments[id].assigned;
        }
        assignments
    }

    #[test]
    fn lost_jobs_wait_for_their_worker_until_the_delay_ends() {
        for returns in [true, false] {
            let mut assignor = Assignor::new(10 * SECOND);
            let jobs = configured_jobs(&[2, 2]);
            let mut members: Members = [member("a1", "a"), member("b1", "b")].into();
            simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND);
            let lost = members.remove("b1").unwrap().held;
            assert_eq!(
                simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND)["a1"],
                Assignment {
                    delay: 10 * SECOND,
                    ..Assignment::default()
                }
            );
            assert_eq!(
                simulate_rebalance(&mut assignor, &jobs, &mut members, 4 * SECOND)["a1"].delay,
                7 * SECOND
            );

            members.extend(returns.then(|| member("b2", "b")));
            let (now, heir) = if returns {
                (5 * SECOND, "b2")
            } else {
                (11 * SECOND, "a1")
            };
            assert_eq!(
                simulate_rebalance(&mut assignor, &jobs, &mut members, now)[heir],
                Assignment {
                    assigned: lost,
                    ..Assignment::default()
                }
            );
        }
    }

    #[test]
    fn a_new_worker_gets_tasks_of_each_connector() {
        let mut assignor = Assignor::new(SECOND);
        let jobs = configured_jobs(&[2, 2]);
        let mut members: Members = [member("a", "a")].into();
        simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND);
        members.extend([member("b", "b")]);
        assert!(
            simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND)["b"]
                .assigned
                .is_empty()
        );
        let assigned =
            &simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND)["b"].assigned;
        assert_eq!(
            *assigned,
            [Job::task("0", 1), Job::connector("1"), Job::task("1", 1)].into()
        );
    }

    #[test]
    fn reserved_jobs_go_to_their_member_when_the_others_have_stopped_them() {
        let mut assignor = Assignor::new(SECOND);
        let jobs = configured_jobs(&[2, 2]);
        let mut members: Members = [member("a", "u"), member("b", "u")].into();
        simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND);

        let reserved = ReservedJobs {
            member: "b",
            jobs: &|job| job.task.is_none(),
        };
        let connectors =
            |state: &WorkerState| state.held.iter().filter(|job| job.task.is_none()).count();
        for expected in [[0, 1], [0, 2], [0, 2]] {
            let assignments = assignor.assign_with_reserved(
                &reserved,
                Protocol::Sessioned,
                &jobs,
                &members,
                SECOND,
            );

            for (id, state) in &mut members {
                state.held = &(&state.held - &assignments[id].revoked) | &assignments[id].assigned;
            }

            assert_eq!(
                [connectors(&members["a"]), connectors(&members["b"])],
                expected
            );
            assert_eq!(members["a"].held.len(), 2);
        }

        let eager =
            assignor.assign_with_reserved(&reserved, Protocol::Eager, &jobs, &members, SECOND);
        assert_eq!(
            [eager["a"].assigned.len(), eager["b"].assigned.len()],
            [2, 4]
        );
    }

    proptest! {
        /// Members start with arbitrary jobs, including duplicates and deleted ones.
        #[test]
        fn assignment_is_unique_and_balanced_after_two_rounds(
            tasks in prop::collection::vec(0..6_u32, 0..5),
            held in prop::collection::vec(prop::collection::vec((0..6_u8, prop::option::of(0..7_u32)), 0..12), 1..5),
        ) {
            let (mut assignor, jobs) = (Assignor::new(SECOND), configured_jobs(&tasks));
            let mut members = Members::new();
            for (id, held) in held.into_iter().enumerate() {
                let held = held.into_iter().map(|(name, task)| Job { connector: name.to_string(), task }).collect();
                members.insert(id.to_string(), WorkerState { held, ..WorkerState::default() });
            }
            for _ in 0..2 {
                let before: Jobs = members.values().flat_map(|state| state.held.clone()).collect();
                prop_assert!(simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND).values().all(|assignment| assignment.assigned.is_disjoint(&before)));
            }
            prop_assert!(simulate_rebalance(&mut assignor, &jobs, &mut members, SECOND).values().all(|assignment| *assignment == Assignment::default()));
            let eager = assignor.assign(Protocol::Eager, &jobs, &members, SECOND).into_values().map(|assignment| assignment.assigned).collect();
            for shares in [members.into_values().map(|state| state.held).collect::<Vec<_>>(), eager] {
                let mut all: Vec<&Job> = shares.iter().flatten().collect();
                all.sort();
                prop_assert!(all.into_iter().eq(&jobs));
                for of_tasks in [false, true] {
                    let counts = || shares.iter().map(|share| share.iter().filter(|job| job.task.is_some() == of_tasks).count());
                    prop_assert!(counts().max().unwrap() <= counts().min().unwrap() + 1);
                }
            }
        }
    }
}
