//! Reconciles a member with its target assignment. The member revokes the tasks it is losing, moves
//! to the target epoch, and then receives new tasks once they are unowned. Source:
//! `CurrentAssignmentBuilder`.
//!
//! A task that only changes role stays on its member, so its state stores remain open: a standby is
//! kept until it is promoted, and an active task is demoted in one step.
//!
//! Invariant: an active task is never assigned while another member has it, and a member never gets
//! a task that another member of its process has in any role.

use std::collections::BTreeSet;

use super::StreamsError;
use super::member::{MemberState, StreamsGroupMember};
use super::tasks::{AssignedTasks, TaskSets, Tasks, TasksByEpoch, contains, ids, insert, take};

/// Looks up which processes currently own a task.
pub trait CurrentTasks {
    fn active_process(&self, subtopology_id: &str, partition: i32) -> Option<&str>;
    fn is_standby_in(&self, subtopology_id: &str, partition: i32, process_id: &str) -> bool;
    fn is_warmup_in(&self, subtopology_id: &str, partition: i32, process_id: &str) -> bool;
}

/// Performs one reconciliation step towards `target` and returns the updated member. `owned` holds
/// the tasks listed in the heartbeat, if any.
pub fn reconcile(
    member: &StreamsGroupMember,
    target_epoch: i32,
    target: &Tasks,
    owned: Option<&Tasks>,
    current: &dyn CurrentTasks,
) -> Result<StreamsGroupMember, StreamsError> {
    let next =
        |member_epoch| next_assignment(member, member_epoch, target_epoch, target, owned, current);
    Ok(match member.state {
        MemberState::Stable if member.member_epoch == target_epoch => member.clone(),
        MemberState::Stable | MemberState::UnreleasedTasks => next(member.member_epoch),
        // A task counts as revoked once a heartbeat includes a task list without it.
        MemberState::UnrevokedTasks
            if may_own_revoked_tasks(owned, &member.pending_revocation, &member.assigned) =>
        {
            member.clone()
        }
        MemberState::UnrevokedTasks => next(member.member_epoch.saturating_add(1)),
        // A newer Kafka wrote this state. Only a member without tasks can recover from it.
        MemberState::Unknown if owned.is_none_or(|owned| !owned.is_empty()) => {
            return Err(StreamsError::fenced(
                "The streams group member is in a unknown state. The member must abandon all its \
                 tasks and rejoin.",
            ));
        }
        MemberState::Unknown => next(target_epoch),
    })
}

/// Returns whether a member that reports `owned` may still have some of the `revoked` tasks.
///
/// Differs: a member that has missed a promotion still reports the standby. Kafka counts that task
/// as revoked, and may give it to another thread with the same state directory.
fn may_own_revoked_tasks(
    owned: Option<&Tasks>,
    revoked: &AssignedTasks,
    kept: &AssignedTasks,
) -> bool {
    let Some(owned) = owned else { return true };
    let must_revoke = |id: &str, partition| {
        revoked.active_epoch(id, partition).is_some() && !contains(&kept.standby, id, partition)
    };
    owned.contains_any(revoked)
        || ids(&owned.standby).any(|task| must_revoke(&task.subtopology_id, task.partition))
}

/// Returns the member with its next assignment. It moves to `target_epoch`, or to `member_epoch` if
/// it must first revoke tasks.
fn next_assignment(
    member: &StreamsGroupMember,
    member_epoch: i32,
    target_epoch: i32,
    target: &Tasks,
    owned: Option<&Tasks>,
    current: &dyn CurrentTasks,
) -> StreamsGroupMember {
    let TaskDiffs {
        active,
        standby,
        warmup,
    } = diff_with_target(member, target, current);
    let has_unreleased = active.unreleased || standby.unreleased || warmup.unreleased;

    // Tasks that the member already has keep the epoch in which they were assigned.
    let old_epoch = |subtopology: &str, partition| {
        member
            .assigned
            .active_epoch(subtopology, partition)
            .unwrap_or(target_epoch)
    };
    let mut kept = AssignedTasks {
        active: with_epochs(active.kept, &old_epoch),
        standby: standby.kept,
        warmup: warmup.kept,
    };
    let revoked = AssignedTasks {
        active: with_epochs(active.revoked, &old_epoch),
        standby: standby.revoked,
        warmup: warmup.revoked,
    };
    let given = AssignedTasks {
        active: with_epochs(active.given, &|_, _| target_epoch),
        standby: standby.given,
        warmup: warmup.given,
    };

    // The member gets no new tasks until it has revoked the old ones.
    if !revoked.is_empty() && may_own_revoked_tasks(owned, &revoked, &kept) {
        return member.with_new_assignment(
            MemberState::UnrevokedTasks,
            member_epoch,
            kept,
            revoked,
        );
    }

    // A task that becomes active is no longer a standby or a warm-up.
    let promoted = given.active_sets();
    take(&mut kept.standby, &promoted);
    take(&mut kept.warmup, &promoted);

    let state = if has_unreleased {
        MemberState::UnreleasedTasks
    } else {
        MemberState::Stable
    };
    member.with_new_assignment(
        state,
        target_epoch,
        kept.merged(given),
        AssignedTasks::default(),
    )
}

fn with_epochs(tasks: TaskSets, epoch_of: &dyn Fn(&str, i32) -> i32) -> TasksByEpoch {
    let tasks = tasks.into_iter().map(|(subtopology, partitions)| {
        let epochs = partitions
            .into_iter()
            .map(|partition| (partition, epoch_of(&subtopology, partition)))
            .collect();
        (subtopology, epochs)
    });
    tasks.collect()
}

/// Compares a member's tasks with its target, in each role.
fn diff_with_target(
    member: &StreamsGroupMember,
    target: &Tasks,
    current: &dyn CurrentTasks,
) -> TaskDiffs {
    let process = member.process_id.as_str();
    let own_active = member.assigned.active_sets();
    let own_standby = &member.assigned.standby;
    let own_warmup = &member.assigned.warmup;

    // A sibling is another member of the same process, and so uses the same state directory.
    let sibling_has_copy = |id: &str, partition: i32| {
        (current.is_standby_in(id, partition, process) && !contains(own_standby, id, partition))
            || (current.is_warmup_in(id, partition, process)
                && !contains(own_warmup, id, partition))
    };
    let runs_here = |id: &str, partition| current.active_process(id, partition) == Some(process);
    let active_is_taken = |id: &str, partition| {
        current.active_process(id, partition).is_some() || sibling_has_copy(id, partition)
    };
    let standby_is_taken = |id: &str, partition| {
        (runs_here(id, partition) && !contains(&own_active, id, partition))
            || sibling_has_copy(id, partition)
    };
    let warmup_is_taken =
        |id: &str, partition| runs_here(id, partition) || sibling_has_copy(id, partition);

    let active = difference(&own_active, &target.active, &active_is_taken);
    let mut standby = difference(own_standby, &target.standby, &standby_is_taken);
    let mut warmup = difference(own_warmup, &target.warmup, &warmup_is_taken);

    // A demoted task is also pending revocation, since its next owner must wait for the last
    // commit.
    standby.assign_role_changes(&own_active);

    // A copy that changes between standby and warm-up is not revoked.
    let became_standby = standby.assign_role_changes(own_warmup);
    take(&mut warmup.revoked, &became_standby);
    let became_warmup = warmup.assign_role_changes(own_standby);
    take(&mut standby.revoked, &became_warmup);

    // A copy that will be promoted is kept until then.
    for copies in [&mut standby, &mut warmup] {
        let promoted = take(&mut copies.revoked, &target.active);
        ids(&promoted).for_each(|task| insert(&mut copies.kept, task));
    }

    TaskDiffs {
        active,
        standby,
        warmup,
    }
}

struct TaskDiffs {
    active: TaskDiff,
    standby: TaskDiff,
    warmup: TaskDiff,
}

/// The changes to the tasks of one role.
#[derive(Default)]
struct TaskDiff {
    kept: TaskSets,
    revoked: TaskSets,
    given: TaskSets,
    /// Whether another member still owns one of the target tasks.
    unreleased: bool,
}

impl TaskDiff {
    /// Assigns and returns the tasks that only change their role, without waiting for revocations.
    fn assign_role_changes(&mut self, other_role: &TaskSets) -> TaskSets {
        let converted = take(&mut self.given, other_role);
        ids(&converted).for_each(|task| insert(&mut self.kept, task));
        converted
    }
}

/// Compares the tasks of one role. A new task is given only if `is_taken` is false for it.
fn difference(
    current: &TaskSets,
    target: &TaskSets,
    is_taken: &dyn Fn(&str, i32) -> bool,
) -> TaskDiff {
    let mut difference = TaskDiff::default();
    let empty = BTreeSet::new();
    let subtopologies: BTreeSet<&String> = current.keys().chain(target.keys()).collect();
    for subtopology in subtopologies {
        let owned = current.get(subtopology).unwrap_or(&empty);
        let wanted = target.get(subtopology).unwrap_or(&empty);
        let (taken, given) = wanted
            .difference(owned)
            .partition::<BTreeSet<i32>, _>(|&&partition| is_taken(subtopology, partition));
        difference.unreleased |= !taken.is_empty();

        let put = |into: &mut TaskSets, partitions: BTreeSet<i32>| {
            if !partitions.is_empty() {
                into.insert(subtopology.clone(), partitions);
            }
        };
        let kept = owned.intersection(wanted).copied().collect();
        let revoked = owned.difference(wanted).copied().collect();
        put(&mut difference.kept, kept);
        put(&mut difference.revoked, revoked);
        put(&mut difference.given, given);
    }

    difference
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use ottla_wire::protocol::error_code::ErrorCode;

    /// The processes that own the active and standby tasks of subtopology 0, by partition.
    #[derive(Default)]
    struct TestOwners {
        active: BTreeMap<i32, &'static str>,
        standby: BTreeSet<(i32, &'static str)>,
    }

    impl CurrentTasks for TestOwners {
        fn active_process(&self, _: &str, partition: i32) -> Option<&str> {
            self.active.get(&partition).copied()
        }

        fn is_standby_in(&self, _: &str, partition: i32, process_id: &str) -> bool {
            self.standby
                .iter()
                .any(|&(held, process)| held == partition && process == process_id)
        }

        fn is_warmup_in(&self, _: &str, _: i32, _: &str) -> bool {
            false
        }
    }

    fn active(partitions: &[i32]) -> Tasks {
        Tasks {
            active: sets(partitions),
            ..Tasks::default()
        }
    }

    fn sets(partitions: &[i32]) -> TaskSets {
        if partitions.is_empty() {
            TaskSets::new()
        } else {
            TaskSets::from([("0".to_owned(), partitions.iter().copied().collect())])
        }
    }

    fn member(
        state: MemberState,
        epoch: i32,
        assigned: &[(i32, i32)],
        pending: &[(i32, i32)],
    ) -> StreamsGroupMember {
        let tasks = |tasks: &[(i32, i32)]| AssignedTasks {
            active: if tasks.is_empty() {
                BTreeMap::new()
            } else {
                BTreeMap::from([("0".to_owned(), tasks.iter().copied().collect())])
            },
            ..AssignedTasks::default()
        };
        StreamsGroupMember {
            process_id: "p".to_owned(),
            state,
            member_epoch: epoch,
            previous_member_epoch: epoch,
            assigned: tasks(assigned),
            pending_revocation: tasks(pending),
            ..StreamsGroupMember::new("m")
        }
    }

    fn step(
        member: &StreamsGroupMember,
        target_epoch: i32,
        target: &Tasks,
        owned: Option<&Tasks>,
        held: &TestOwners,
    ) -> StreamsGroupMember {
        reconcile(member, target_epoch, target, owned, held).expect("not fenced")
    }

    type PartitionEpochs = Vec<(i32, i32)>;

    fn shows(member: &StreamsGroupMember) -> (MemberState, i32, PartitionEpochs, PartitionEpochs) {
        let tasks = |tasks: &AssignedTasks| {
            tasks
                .active
                .get("0")
                .into_iter()
                .flatten()
                .map(|(&partition, &epoch)| (partition, epoch))
                .collect()
        };
        (
            member.state,
            member.member_epoch,
            tasks(&member.assigned),
            tasks(&member.pending_revocation),
        )
    }

    #[test]
    fn free_tasks_are_given_in_the_epoch_of_the_target() {
        let after = step(
            &member(MemberState::Stable, 1, &[(0, 1)], &[]),
            2,
            &active(&[0, 1]),
            None,
            &TestOwners::default(),
        );
        assert_eq!(
            shows(&after),
            (MemberState::Stable, 2, vec![(0, 1), (1, 2)], vec![])
        );
        assert_eq!(after.previous_member_epoch, 1);
    }

    #[test]
    fn a_member_keeps_its_epoch_until_it_has_given_its_tasks_back() {
        let held = TestOwners::default();
        let first = step(
            &member(MemberState::Stable, 1, &[(0, 1), (1, 1)], &[]),
            2,
            &active(&[0]),
            None,
            &held,
        );
        assert_eq!(
            shows(&first),
            (MemberState::UnrevokedTasks, 1, vec![(0, 1)], vec![(1, 1)])
        );
        assert_eq!(step(&first, 2, &active(&[0]), None, &held), first);
        assert_eq!(
            step(&first, 2, &active(&[0]), Some(&active(&[0, 1])), &held),
            first
        );
        let done = step(&first, 2, &active(&[0]), Some(&active(&[0])), &held);
        assert_eq!(shows(&done), (MemberState::Stable, 2, vec![(0, 1)], vec![]));
    }

    #[test]
    fn already_revoked_tasks_need_no_extra_heartbeat() {
        let after = step(
            &member(MemberState::Stable, 1, &[(0, 1), (1, 1)], &[]),
            2,
            &active(&[0]),
            Some(&active(&[0])),
            &TestOwners::default(),
        );
        assert_eq!(
            shows(&after),
            (MemberState::Stable, 2, vec![(0, 1)], vec![])
        );
    }

    #[test]
    fn member_waits_for_unreleased_task() {
        let held = TestOwners {
            active: BTreeMap::from([(1, "q")]),
            ..TestOwners::default()
        };
        let waiting = step(
            &member(MemberState::Stable, 1, &[], &[]),
            2,
            &active(&[0, 1]),
            None,
            &held,
        );
        assert_eq!(
            shows(&waiting),
            (MemberState::UnreleasedTasks, 2, vec![(0, 2)], vec![])
        );

        let done = step(&waiting, 2, &active(&[0, 1]), None, &TestOwners::default());
        assert_eq!(
            shows(&done),
            (MemberState::Stable, 2, vec![(0, 2), (1, 2)], vec![])
        );
    }

    #[test]
    fn a_process_never_has_two_copies_of_a_task() {
        let held = TestOwners {
            standby: BTreeSet::from([(0, "p")]),
            ..TestOwners::default()
        };
        let waiting = step(
            &member(MemberState::Stable, 1, &[], &[]),
            2,
            &active(&[0]),
            None,
            &held,
        );
        assert_eq!(waiting.state, MemberState::UnreleasedTasks);

        let elsewhere = TestOwners {
            standby: BTreeSet::from([(0, "q")]),
            ..TestOwners::default()
        };
        assert_eq!(
            step(&waiting, 2, &active(&[0]), None, &elsewhere).state,
            MemberState::Stable
        );

        let copy = Tasks {
            standby: sets(&[0]),
            ..Tasks::default()
        };
        let active_here = TestOwners {
            active: BTreeMap::from([(0, "p")]),
            ..TestOwners::default()
        };
        assert_eq!(
            step(
                &member(MemberState::Stable, 1, &[], &[]),
                2,
                &copy,
                None,
                &active_here
            )
            .state,
            MemberState::UnreleasedTasks
        );

        let active_elsewhere = TestOwners {
            active: BTreeMap::from([(0, "q")]),
            ..TestOwners::default()
        };
        assert_eq!(
            step(
                &member(MemberState::Stable, 1, &[], &[]),
                2,
                &copy,
                None,
                &active_elsewhere
            )
            .state,
            MemberState::Stable
        );
    }

    #[test]
    fn a_standby_stays_until_its_active_task_arrives() {
        let mut copy = member(MemberState::Stable, 1, &[], &[]);
        copy.assigned.standby = sets(&[0]);
        let owned = copy.assigned.without_epochs();
        let mut held = TestOwners {
            active: BTreeMap::from([(0, "q")]),
            standby: BTreeSet::from([(0, "p")]),
        };
        let waiting = step(&copy, 2, &active(&[0]), Some(&owned), &held);
        assert_eq!(
            (waiting.state, &waiting.assigned),
            (MemberState::UnreleasedTasks, &copy.assigned)
        );

        held.active.clear();
        let promoted = step(&waiting, 2, &active(&[0]), Some(&owned), &held);
        assert_eq!(promoted.assigned.without_epochs(), active(&[0]));

        // The member has missed its promotion, and loses the task.
        assert_eq!(
            step(
                &promoted,
                3,
                &active(&[]),
                Some(&owned),
                &TestOwners::default()
            )
            .state,
            MemberState::UnrevokedTasks
        );
    }

    #[test]
    fn member_in_unknown_state_starts_over() {
        let strange = member(MemberState::Unknown, 3, &[(0, 1)], &[]);
        for owned in [None, Some(active(&[0]))] {
            let error = reconcile(
                &strange,
                4,
                &active(&[0]),
                owned.as_ref(),
                &TestOwners::default(),
            )
            .expect_err("fenced");
            assert_eq!(error.code, ErrorCode::FencedMemberEpoch);
        }

        assert_eq!(
            step(
                &strange,
                4,
                &active(&[0]),
                Some(&Tasks::default()),
                &TestOwners::default()
            )
            .state,
            MemberState::Stable
        );
    }
}
