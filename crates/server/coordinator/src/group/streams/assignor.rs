//! The sticky task assignor. Tasks stay with their members as long as that is fair. A standby is
//! promoted before a member without state takes over a task. The remaining tasks go to the process
//! with the least work per member. Source: `StickyTaskAssignor`, `ProcessState`.
//!
//! A process never gets two copies of a task. Ties are broken by name, whereas Kafka uses hash map
//! iteration order.
//!
//! Differs: with `rack.aware.assignment.tags`, a standby goes to a process whose tags differ most
//! from those of the task's other copies. Kafka 4.4 leaves that to custom assignors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::internal_topics::ConfiguredSubtopology;
use super::task_offsets::OffsetSums;
use super::tasks::{TaskId, TaskSets, Tasks, contains, ids, insert};

/// The assignor name used in configs and describe responses.
pub(super) const NAME: &str = "sticky";

/// A member's state, as input to the task assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssignmentMember {
    pub process_id: String,
    /// The member's previous tasks.
    pub previous: Tasks,
}

/// The task offsets and rack tags reported by a member, used to place tasks.
#[derive(Debug)]
pub(super) struct PlacementHints<'a> {
    /// The changelog offsets of the task state on the member's disk.
    pub(super) offsets: Option<&'a OffsetSums>,
    /// The member's value for each of the group's rack tags.
    pub(super) racks: Vec<Option<String>>,
}

/// Assigns the tasks of `subtopologies` to `members`, with `standby_replicas` copies of stateful
/// tasks, or fewer if there are not enough processes. Returns each member's tasks and the number of
/// copies that could not be placed, or `None` if there are tasks but no members.
pub fn assign(
    members: &BTreeMap<String, AssignmentMember>,
    subtopologies: &BTreeMap<String, ConfiguredSubtopology>,
    standby_replicas: usize,
) -> Option<(BTreeMap<String, Tasks>, usize)> {
    assign_with_hints(members, &BTreeMap::new(), subtopologies, standby_replicas)
}

/// Like [`assign`], but also takes placement hints, keyed by member id.
pub(super) fn assign_with_hints(
    members: &BTreeMap<String, AssignmentMember>,
    hints: &BTreeMap<&str, PlacementHints<'_>>,
    subtopologies: &BTreeMap<String, ConfiguredSubtopology>,
    standby_replicas: usize,
) -> Option<(BTreeMap<String, Tasks>, usize)> {
    let mut assignor = Assignor::new(members, hints, subtopologies, standby_replicas);
    assignor.assign_active(task_ids(subtopologies, |_| true))?;
    let unplaced = if standby_replicas > 0 {
        assignor.assign_standby(task_ids(subtopologies, ConfiguredSubtopology::is_stateful))
    } else {
        0
    };
    Some((assignor.assignments(), unplaced))
}

fn task_ids(
    subtopologies: &BTreeMap<String, ConfiguredSubtopology>,
    is_wanted: fn(&ConfiguredSubtopology) -> bool,
) -> Vec<TaskId> {
    let chosen = subtopologies
        .iter()
        .filter(|(_, subtopology)| is_wanted(subtopology));
    let ids = chosen.flat_map(|(id, subtopology)| {
        (0..subtopology.number_of_tasks).map(|partition| TaskId {
            subtopology_id: id.clone(),
            partition,
        })
    });
    ids.collect()
}

fn partition_sort_key(task: &TaskId) -> (i32, String) {
    (task.partition, task.subtopology_id.clone())
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Active,
    Standby,
}

/// The number of tasks per unit of capacity, compared without rounding.
#[derive(Clone, Copy, Debug)]
struct Load {
    tasks: u64,
    capacity: u64,
}

impl Ord for Load {
    fn cmp(&self, other: &Load) -> std::cmp::Ordering {
        (self.tasks * other.capacity).cmp(&(other.tasks * self.capacity))
    }
}

impl PartialOrd for Load {
    fn partial_cmp(&self, other: &Load) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Load {
    fn eq(&self, other: &Load) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Load {}

/// The members of one process, and the tasks assigned to it.
#[derive(Debug, Default)]
struct Process {
    /// Indexes into [`Assignor::members`].
    members: Vec<usize>,
    task_count: u64,
    assigned: HashSet<TaskId>,
    racks: Vec<Option<String>>,
}

impl Process {
    fn load(&self) -> Load {
        Load {
            tasks: self.task_count,
            capacity: self.members.len() as u64,
        }
    }
}

#[derive(Debug)]
struct Member {
    id: String,
    process: usize,
    task_count: usize,
    active: TaskSets,
    standby: TaskSets,
}

/// The per-member task limit: remaining tasks divided by the members that are still below it.
#[derive(Debug)]
struct TaskQuota {
    tasks: usize,
    members: usize,
    per_member: usize,
}

impl TaskQuota {
    fn new(tasks: usize, members: usize) -> TaskQuota {
        let mut quota = TaskQuota {
            tasks,
            members,
            per_member: 0,
        };
        quota.recompute();
        quota
    }

    fn recompute(&mut self) {
        self.per_member = if self.members == 0 {
            0
        } else {
            self.tasks.div_ceil(self.members)
        };
    }

    /// Updates the quota after a member's task count reaches `count`.
    fn record_task_count(&mut self, count: usize) {
        if count == self.per_member {
            self.members = self.members.saturating_sub(1);
            self.tasks = self.tasks.saturating_sub(count);
            self.recompute();
        }
    }
}

/// Priority queues of processes by load and of their members by task count. Must be rebuilt after
/// tasks are assigned by other means.
struct LoadQueue {
    processes: BTreeSet<(Load, usize)>,
    members: HashMap<usize, BTreeSet<(usize, usize)>>,
}

struct Assignor {
    members: Vec<Member>,
    processes: Vec<Process>,
    standby_replicas: usize,
    active_quota: TaskQuota,
    total_quota: TaskQuota,
    previous_active: HashMap<TaskId, usize>,
    /// The members with local state for each task, best candidate first.
    copies: HashMap<TaskId, Vec<LocalTaskState>>,
    has_racks: bool,
}

/// The state of a task on a member's disk. Standbys sort first, then the newest state.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LocalTaskState {
    /// Whether the state is only left on the disk, and not kept current by a standby.
    is_idle: bool,
    offset: Reverse<i64>,
    member: usize,
}

impl Assignor {
    fn new(
        specs: &BTreeMap<String, AssignmentMember>,
        hints: &BTreeMap<&str, PlacementHints<'_>>,
        subtopologies: &BTreeMap<String, ConfiguredSubtopology>,
        standby_replicas: usize,
    ) -> Assignor {
        let task_count_of = |subtopology: &ConfiguredSubtopology| {
            usize::try_from(subtopology.number_of_tasks).unwrap_or(0)
        };
        let active: usize = subtopologies.values().map(task_count_of).sum();
        let stateful: usize = subtopologies
            .values()
            .filter(|subtopology| subtopology.is_stateful())
            .map(task_count_of)
            .sum();

        let mut assignor = Assignor {
            members: Vec::with_capacity(specs.len()),
            processes: Vec::new(),
            standby_replicas,
            active_quota: TaskQuota::new(active, specs.len()),
            total_quota: TaskQuota::new(active + stateful * standby_replicas, specs.len()),
            previous_active: HashMap::new(),
            copies: HashMap::new(),
            has_racks: hints.values().any(|hints| !hints.racks.is_empty()),
        };

        let mut process_of: BTreeMap<&str, usize> = BTreeMap::new();
        for (id, spec) in specs {
            let hints = hints.get(id.as_str());
            let index = assignor.members.len();
            let process = *process_of.entry(&spec.process_id).or_insert_with(|| {
                assignor.processes.push(Process {
                    racks: hints.map(|hints| hints.racks.clone()).unwrap_or_default(),
                    ..Process::default()
                });
                assignor.processes.len() - 1
            });
            assignor.processes[process].members.push(index);
            assignor.members.push(Member {
                id: id.clone(),
                process,
                task_count: 0,
                active: TaskSets::new(),
                standby: TaskSets::new(),
            });

            for task in ids(&spec.previous.active) {
                assignor.previous_active.insert(task, index);
            }

            assignor.record_local_states(
                index,
                &spec.previous.standby,
                hints.and_then(|hints| hints.offsets),
            );
        }

        for copies in assignor.copies.values_mut() {
            copies.sort();
        }
        assignor
    }

    /// Records the tasks whose state a member has: its standbys, and others with reported offsets.
    fn record_local_states(
        &mut self,
        member: usize,
        standby: &TaskSets,
        offsets: Option<&OffsetSums>,
    ) {
        for task in ids(standby) {
            let offset = offsets
                .and_then(|sums| sums.get(&task.subtopology_id)?.get(&task.partition))
                .copied()
                .unwrap_or(0);
            self.copies.entry(task).or_default().push(LocalTaskState {
                is_idle: false,
                offset: Reverse(offset),
                member,
            });
        }

        for (id, sums) in offsets.into_iter().flatten() {
            for (&partition, &offset) in sums {
                if contains(standby, id, partition) {
                    continue;
                }

                let task = TaskId {
                    subtopology_id: id.clone(),
                    partition,
                };
                self.copies.entry(task).or_default().push(LocalTaskState {
                    is_idle: true,
                    offset: Reverse(offset),
                    member,
                });
            }
        }
    }

    /// Returns a predicate for the processes eligible for a task's next standby: those without a
    /// copy of it that add the most rack diversity.
    fn standby_filter<'a>(&'a self, task: &'a TaskId) -> impl Fn(&Process) -> bool + 'a {
        // Without rack tags every process adds zero new racks, so none need be compared.
        let compared = if self.has_racks {
            self.processes.as_slice()
        } else {
            &[]
        };
        let (holders, candidates): (Vec<&Process>, Vec<&Process>) = compared
            .iter()
            .partition(|process| process.assigned.contains(task));

        // Counts the tags in which a process differs from all that already have the task.
        let new_racks = move |process: &Process| {
            let is_used = |tag: usize, rack| {
                holders
                    .iter()
                    .any(|holder| holder.racks.get(tag) == Some(rack))
            };
            let racks = process.racks.iter().enumerate();
            racks
                .filter(|&(tag, rack)| rack.is_some() && !is_used(tag, rack))
                .count()
        };
        let max_new_racks = candidates.into_iter().map(&new_racks).max().unwrap_or(0);
        move |process| !process.assigned.contains(task) && new_racks(process) == max_new_racks
    }

    /// Returns a member that has the task's state and may keep it as a standby.
    fn sticky_standby(&self, task: &TaskId) -> Option<usize> {
        let allowed = self.standby_filter(task);
        let fits = |&member: &usize| {
            allowed(self.process_of(member)) && self.is_below_quota(member, &self.total_quota)
        };
        self.previous_active
            .get(task)
            .copied()
            .filter(fits)
            .or_else(|| self.least_loaded_with_state(task, &allowed).filter(fits))
    }

    fn least_loaded_for_standby(&self, queue: &LoadQueue, task: &TaskId) -> Option<usize> {
        let allowed = self.standby_filter(task);
        queue
            .processes
            .iter()
            .map(|&(_, process)| process)
            .find(|&process| allowed(&self.processes[process]))
    }

    fn process_of(&self, member: usize) -> &Process {
        &self.processes[self.members[member].process]
    }

    fn assign_task(&mut self, member: usize, task: &TaskId, role: Role) {
        let member = &mut self.members[member];
        let tasks = match role {
            Role::Active => &mut member.active,
            Role::Standby => &mut member.standby,
        };
        insert(tasks, task.clone());
        member.task_count += 1;

        let process = &mut self.processes[member.process];
        process.task_count += 1;
        process.assigned.insert(task.clone());

        if role == Role::Active {
            self.active_quota.record_task_count(member.task_count);
        }
        self.total_quota.record_task_count(member.task_count);
    }

    fn is_below_quota(&self, member: usize, quota: &TaskQuota) -> bool {
        self.members[member].task_count < quota.per_member
    }

    /// Assigns the active tasks. Returns `None` if there are tasks but no members.
    fn assign_active(&mut self, mut tasks: Vec<TaskId>) -> Option<()> {
        // Sort by partition so that each member keeps part of its previously assigned range.
        tasks.sort_by_cached_key(partition_sort_key);

        // A task stays with its previous owner, or else moves to a member that has its state.
        tasks.retain(|task| {
            let previous_owner = self.previous_active.get(task).copied();
            !self.try_assign_active(previous_owner, task)
        });
        tasks.retain(|task| {
            let member_with_state = self.least_loaded_with_state(task, &|_| true);
            !self.try_assign_active(member_with_state, task)
        });

        // The remaining tasks go to the least loaded processes.
        tasks.sort();
        let mut queue = self.load_queue();
        for task in tasks {
            let &(_, process) = queue.processes.first()?;
            self.assign_to_least_loaded(&mut queue, process, &task, Role::Active);
        }

        Some(())
    }

    /// Assigns an active task to `candidate` if it is below its quota. Returns whether it did.
    fn try_assign_active(&mut self, candidate: Option<usize>, task: &TaskId) -> bool {
        match candidate {
            Some(member) if self.is_below_quota(member, &self.active_quota) => {
                self.assign_task(member, task, Role::Active);
                true
            }
            _ => false,
        }
    }

    /// Assigns standby tasks. Returns how many could not be placed.
    fn assign_standby(&mut self, mut tasks: Vec<TaskId>) -> usize {
        tasks.sort_by_cached_key(partition_sort_key);

        // Prefer members that have the task's state, and count the copies that are still missing.
        let mut remaining: Vec<(TaskId, usize)> = Vec::new();
        for task in tasks.into_iter().rev() {
            for placed in 0..self.standby_replicas {
                let Some(member) = self.sticky_standby(&task) else {
                    remaining.push((task, self.standby_replicas - placed));
                    break;
                };
                self.assign_task(member, &task, Role::Standby);
            }
        }

        // The missing copies go to the least loaded processes.
        remaining.sort();
        let mut queue = self.load_queue();
        let mut unplaced = 0;
        for (task, copies) in remaining.into_iter().rev() {
            for placed in 0..copies {
                let Some(process) = self.least_loaded_for_standby(&queue, &task) else {
                    unplaced += copies - placed;
                    break;
                };
                self.assign_to_least_loaded(&mut queue, process, &task, Role::Standby);
            }
        }

        unplaced
    }

    /// Returns the least loaded member that has the task's state, among the allowed processes.
    fn least_loaded_with_state(
        &self,
        task: &TaskId,
        allowed: &dyn Fn(&Process) -> bool,
    ) -> Option<usize> {
        let members = self
            .copies
            .get(task)?
            .iter()
            .map(|copy| copy.member)
            .filter(|&member| allowed(self.process_of(member)));
        members.reduce(|best, member| {
            let has_lower_load = self.process_of(member).load() < self.process_of(best).load();
            let has_fewer_tasks = self.members[member].task_count < self.members[best].task_count;
            if has_lower_load && has_fewer_tasks {
                member
            } else {
                best
            }
        })
    }

    fn load_queue(&self) -> LoadQueue {
        let processes = self
            .processes
            .iter()
            .enumerate()
            .map(|(index, process)| (process.load(), index))
            .collect();
        LoadQueue {
            processes,
            members: HashMap::new(),
        }
    }

    /// Assigns a task to the least loaded member of `process`, and updates the queue.
    fn assign_to_least_loaded(
        &mut self,
        queue: &mut LoadQueue,
        process: usize,
        task: &TaskId,
        role: Role,
    ) {
        queue
            .processes
            .remove(&(self.processes[process].load(), process));

        let members = queue.members.entry(process).or_insert_with(|| {
            let members = self.processes[process].members.iter();
            members
                .map(|&member| (self.members[member].task_count, member))
                .collect()
        });
        // Every process has at least one member.
        if let Some((count, member)) = members.pop_first() {
            members.insert((count + 1, member));
            self.assign_task(member, task, role);
        }

        queue
            .processes
            .insert((self.processes[process].load(), process));
    }

    fn assignments(self) -> BTreeMap<String, Tasks> {
        let assignments = self.members.into_iter().map(|member| {
            let tasks = Tasks {
                active: member.active,
                standby: member.standby,
                warmup: TaskSets::new(),
            };
            (member.id, tasks)
        });
        assignments.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::streams::internal_topics::ConfiguredInternalTopic;
    use ottla_wire::common::random::Random;

    fn subtopologies(tasks: &[(&str, i32, bool)]) -> BTreeMap<String, ConfiguredSubtopology> {
        let configured = |&(id, number_of_tasks, stateful): &(&str, i32, bool)| {
            let changelog = ConfiguredInternalTopic {
                name: format!("{id}-changelog"),
                partitions: number_of_tasks,
                replication_factor: None,
                configs: BTreeMap::new(),
            };

            let subtopology = ConfiguredSubtopology {
                number_of_tasks,
                source_topics: BTreeSet::new(),
                repartition_source_topics: BTreeMap::new(),
                repartition_sink_topics: BTreeSet::new(),
                state_changelog_topics: stateful
                    .then_some((changelog.name.clone(), changelog))
                    .into_iter()
                    .collect(),
            };
            (id.to_owned(), subtopology)
        };

        tasks.iter().map(configured).collect()
    }

    fn members(processes: &[(&str, &str)]) -> BTreeMap<String, AssignmentMember> {
        let member = |&(id, process): &(&str, &str)| {
            (
                id.to_owned(),
                AssignmentMember {
                    process_id: process.to_owned(),
                    previous: Tasks::default(),
                },
            )
        };
        processes.iter().map(member).collect()
    }

    fn sets(tasks: &[(&str, &[i32])]) -> TaskSets {
        tasks
            .iter()
            .map(|(subtopology, partitions)| {
                (
                    (*subtopology).to_owned(),
                    partitions.iter().copied().collect(),
                )
            })
            .collect()
    }

    /// Returns the members with the tasks from `assignment` as their previous ones.
    fn with_previous_tasks(
        members: &BTreeMap<String, AssignmentMember>,
        assignment: &BTreeMap<String, Tasks>,
    ) -> BTreeMap<String, AssignmentMember> {
        let after = |(id, member): (&String, &AssignmentMember)| {
            (
                id.clone(),
                AssignmentMember {
                    previous: assignment.get(id).cloned().unwrap_or_default(),
                    ..member.clone()
                },
            )
        };
        members.iter().map(after).collect()
    }

    fn active_count(tasks: &Tasks) -> usize {
        ids(&tasks.active).count()
    }

    #[test]
    fn initial_assignment_uses_contiguous_ranges() {
        let (assignment, _) = assign(
            &members(&[("a", "p"), ("b", "q")]),
            &subtopologies(&[("0", 2, false), ("1", 2, false)]),
            0,
        )
        .expect("members");
        assert_eq!(assignment["a"].active, sets(&[("0", &[0]), ("1", &[0])]));
        assert_eq!(assignment["b"].active, sets(&[("0", &[1]), ("1", &[1])]));
    }

    #[test]
    fn a_process_with_twice_the_members_gets_twice_the_tasks() {
        let members = members(&[("a", "p"), ("b", "p"), ("c", "q")]);
        let (assignment, _) =
            assign(&members, &subtopologies(&[("0", 9, false)]), 0).expect("members");
        assert_eq!(
            assignment.values().map(active_count).collect::<Vec<_>>(),
            [3, 3, 3]
        );
    }

    #[test]
    fn new_member_takes_only_a_fair_share() {
        let topology = subtopologies(&[("0", 6, false)]);
        let two = members(&[("a", "p"), ("b", "q")]);
        let (before, _) = assign(&two, &topology, 0).expect("members");
        let mut three = with_previous_tasks(&two, &before);
        three.extend(members(&[("c", "r")]));
        let (after, _) = assign(&three, &topology, 0).expect("members");
        for id in ["a", "b"] {
            assert!(
                after[id].active["0"].is_subset(&before[id].active["0"]),
                "{id} got a task it did not have"
            );
        }
        assert_eq!(
            after.values().map(active_count).collect::<Vec<_>>(),
            [2, 2, 2]
        );
    }

    #[test]
    fn a_standby_becomes_active_when_its_task_is_orphaned() {
        let topology = subtopologies(&[("0", 2, true)]);
        let two = members(&[("a", "p"), ("b", "q")]);
        let (before, _) = assign(&two, &topology, 1).expect("members");
        assert_eq!(before["a"].standby, before["b"].active);
        let mut left = with_previous_tasks(&two, &before);
        left.remove("b");
        let (after, unplaced) = assign(&left, &topology, 1).expect("members");
        assert_eq!(
            (
                after["a"].active.clone(),
                after["a"].standby.is_empty(),
                unplaced
            ),
            (sets(&[("0", &[0, 1])]), true, 2)
        );
    }

    #[test]
    fn stateless_tasks_have_no_standbys() {
        let (assignment, unplaced) = assign(
            &members(&[("a", "p"), ("b", "q")]),
            &subtopologies(&[("0", 4, false)]),
            2,
        )
        .expect("members");
        assert!(unplaced == 0 && assignment.values().all(|tasks| tasks.standby.is_empty()));
    }

    #[test]
    fn assignment_fails_without_members() {
        assert_eq!(
            assign(&BTreeMap::new(), &subtopologies(&[("0", 1, false)]), 0),
            None
        );
    }

    fn each_active_task_has_one_owner(
        topology: &BTreeMap<String, ConfiguredSubtopology>,
        assignment: &BTreeMap<String, Tasks>,
    ) {
        let mut placed: Vec<TaskId> = assignment
            .values()
            .flat_map(|tasks| ids(&tasks.active))
            .collect();
        placed.sort();
        assert_eq!(placed, task_ids(topology, |_| true));
    }

    fn no_process_has_a_task_twice(
        members: &BTreeMap<String, AssignmentMember>,
        assignment: &BTreeMap<String, Tasks>,
    ) {
        let mut seen = HashSet::new();
        for (id, tasks) in assignment {
            for task in ids(&tasks.active).chain(ids(&tasks.standby)) {
                let process = members[id].process_id.clone();
                assert!(
                    seen.insert((process.clone(), task.clone())),
                    "two copies of {task:?} in {process}"
                );
            }
        }
    }

    /// Asserts that no member has more active tasks than the average, rounded up.
    fn active_tasks_are_shared(assignment: &BTreeMap<String, Tasks>) {
        let counts: Vec<usize> = assignment.values().map(active_count).collect();
        let fair = counts.iter().sum::<usize>().div_ceil(counts.len());
        assert!(counts.iter().all(|&count| count <= fair), "{counts:?}");
    }

    #[test]
    #[ignore = "slow"]
    fn random_groups_keep_assignment_invariants() {
        for seed in 0..300 {
            let mut random = Random::new(seed);
            let topology = subtopologies(&[
                ("0", 1 + random.below(12) as i32, true),
                ("1", 1 + random.below(12) as i32, false),
            ]);
            let replicas = random.below(3) as usize;
            let threads = 1 + random.below(3);
            let mut current: BTreeMap<String, AssignmentMember> = BTreeMap::new();

            for _ in 0..8 {
                // A process starts or stops with all its threads.
                let process = format!("p{}", random.below(5));
                let ids: Vec<String> = (0..threads)
                    .map(|thread| format!("{process}-{thread}"))
                    .collect();

                if current.contains_key(&ids[0]) && current.len() > ids.len() {
                    ids.iter().for_each(|id| drop(current.remove(id)));
                } else {
                    for id in ids {
                        let joined = AssignmentMember {
                            process_id: process.clone(),
                            previous: Tasks::default(),
                        };
                        current.entry(id).or_insert(joined);
                    }
                }

                let (assignment, unplaced) =
                    assign(&current, &topology, replicas).unwrap_or_else(|| panic!("seed {seed}"));
                each_active_task_has_one_owner(&topology, &assignment);
                no_process_has_a_task_twice(&current, &assignment);
                active_tasks_are_shared(&assignment);

                let processes = current
                    .values()
                    .map(|member| &member.process_id)
                    .collect::<BTreeSet<_>>()
                    .len();
                let stateful = task_ids(&topology, ConfiguredSubtopology::is_stateful).len();
                assert_eq!(
                    unplaced,
                    stateful * replicas.saturating_sub(processes - 1),
                    "seed {seed}"
                );

                current = with_previous_tasks(&current, &assignment);

                // A reassignment may still move tasks within a process, but must be stable after
                // that.
                let settled = |current: &BTreeMap<String, AssignmentMember>| {
                    let next = assign(current, &topology, replicas)
                        .unwrap_or_else(|| panic!("seed {seed}"))
                        .0;
                    (
                        next.values()
                            .map(|tasks| tasks.active.clone())
                            .collect::<Vec<_>>(),
                        with_previous_tasks(current, &next),
                    )
                };

                let (first, once) = settled(&current);
                let (second, twice) = settled(&once);
                assert!(
                    first == second || second == settled(&twice).0,
                    "seed {seed}: active tasks move for no reason"
                );
            }
        }
    }
}
