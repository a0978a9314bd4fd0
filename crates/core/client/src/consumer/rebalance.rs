//! Synchronizes rebalances with the caller's polls, for both group protocols.
//!
//! The caller processes records between polls, so partitions are revoked only during a poll. After
//! losing its partitions, a member waits for a poll before rejoining; otherwise the caller could
//! commit offsets for the lost partitions under the new generation.
//!
//! If the caller polls with a hook, each change waits in the state until the hook has handled it
//! ([`State::next_hook_event`], [`State::hook_succeeded`]). A hook that is always cancelled does
//! not keep partitions from the other members ([`State::begin_hook`]).
//!
//! Source: `AbstractCoordinator.ensureActiveGroup`, `AbstractMembershipManager`; KIP-447.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::Instant;

use super::state::{HookState, RevokePermission, State, Subscription};
use super::{RebalanceEvent, Shared};
use crate::group::WakeReason;

/// A hook is taken to never finish once it was cancelled this often in a row, and for this long.
const MAX_CANCELLED_HOOKS: u32 = 3;
const MAX_CANCELLED_HOOK_TIME: Duration = Duration::from_secs(3);

impl State {
    /// Records the start of a poll, which acknowledges the last returned event and may allow a
    /// pending rebalance.
    pub(super) fn begin_poll(&mut self, has_hook: bool) {
        if let Some(event) = self.returned_event.take() {
            self.hook_succeeded(&event);
        }

        let had_hook = std::mem::replace(&mut self.has_hook, has_hook);
        if had_hook && !has_hook {
            // A poll without a hook acts as a no-op hook.
            while let Some(event) = self.next_hook_event() {
                self.hook_succeeded(&event);
            }
        }

        self.polls += 1;
        self.last_poll = Some(Instant::now());
        self.has_polled = true;
        self.has_lost = false;
        self.grant();
    }

    pub(super) fn end_poll(&mut self) {
        self.polls -= 1;
        self.last_poll = Some(Instant::now());
    }

    /// Makes the next join wait for a poll, unless one is running.
    pub(super) fn require_poll(&mut self) {
        self.has_polled = self.polls > 0;
    }

    /// Ends the group subscription, switching to `next`, which does not use a group.
    pub(super) fn end_subscription(&mut self, next: Subscription) {
        if self.subscription.is_group_managed() {
            self.must_leave = true;
            self.rebalance_end = None;
            self.new_partitions = Default::default();
            self.assign([]);
        }
        self.subscription = next;
        self.error = None;
    }

    /// Completes a rebalance with this assignment. The hook is notified even if nothing was added.
    pub(super) fn end_rebalance(&mut self, assigned: BTreeSet<TopicPartition>) {
        self.assign(assigned);
        self.rebalance_end = self.has_hook.then_some(HookState::NotNotified);
    }

    /// Returns whether the group's task may assign partitions.
    pub(super) fn is_subscribed(&self) -> bool {
        self.subscription.is_group_managed() && !self.must_leave
    }

    /// Cancels a pending rebalance. Returns false if the revocation hook was already called.
    pub(super) fn cancel_rebalance(&mut self) -> bool {
        let hook_has_run = self
            .assigned()
            .values()
            .any(|assigned| assigned.revoking && assigned.hook_state == HookState::NotNotified);
        if hook_has_run || matches!(self.permission, RevokePermission::Announced(_)) {
            return false;
        }

        self.permission = RevokePermission::NotNeeded;
        let (partitions, _) = self.assigned_with_epochs();
        for (_, assigned) in partitions {
            assigned.revoking = false;
        }
        true
    }

    /// Allows a pending rebalance if a poll is active and no hook must run first. Returns whether
    /// the state changed.
    pub(super) fn grant(&mut self) -> bool {
        if self.polls == 0 {
            return false;
        }
        let RevokePermission::Requested(partitions) = &mut self.permission else {
            return false;
        };
        if self.has_hook && !partitions.is_empty() {
            return false;
        }

        let partitions = std::mem::take(partitions);
        self.stop_reading(&partitions);
        self.permission = RevokePermission::Granted(self.positions());
        true
    }

    /// Returns the next change for the hook. It is returned again until the hook has succeeded.
    pub(super) fn next_hook_event(&mut self) -> Option<RebalanceEvent> {
        if !self.lost.is_empty() {
            return Some(RebalanceEvent::Lost(self.lost.clone()));
        }
        if self.fatal_error.is_some() {
            return None;
        }

        let mut added = Vec::new();
        let (partitions, _) = self.assigned_with_epochs();
        for (partition, assigned) in partitions {
            if assigned.hook_state != HookState::Done && !assigned.revoking {
                assigned.hook_state = HookState::Begun;
                added.push(partition.clone());
            }
        }
        if !added.is_empty() || self.rebalance_end.is_some() {
            self.rebalance_end = Some(HookState::Begun);
            return Some(RebalanceEvent::Assigned(added));
        }

        let (RevokePermission::Requested(revoked) | RevokePermission::Announced(revoked)) =
            &self.permission
        else {
            return None;
        };
        // The list is empty if the caller has unsubscribed meanwhile.
        let revoked: BTreeSet<TopicPartition> = revoked
            .iter()
            .filter(|partition| self.assigned().contains_key(partition))
            .cloned()
            .collect();
        if revoked.is_empty() || !self.is_subscribed() {
            return None;
        }

        self.stop_reading(&revoked);
        self.permission = RevokePermission::Announced(revoked.clone());
        Some(RebalanceEvent::Revoked(revoked.into_iter().collect()))
    }

    /// Lets the rebalance continue after the hook has handled a result of
    /// [`State::next_hook_event`].
    pub(super) fn hook_succeeded(&mut self, event: &RebalanceEvent) {
        match event {
            RebalanceEvent::Lost(_) => self.lost.clear(),
            RebalanceEvent::Assigned(partitions) => {
                // Another rebalance may have ended while the hook ran.
                self.rebalance_end.take_if(|end| *end == HookState::Begun);
                self.advance_hook_state(partitions, HookState::Begun, HookState::Done);
            }
            RebalanceEvent::Revoked(partitions)
                if matches!(self.permission, RevokePermission::Announced(_)) =>
            {
                self.advance_hook_state(partitions, HookState::Done, HookState::NotNotified);
                self.permission = RevokePermission::Granted(self.positions());
            }
            // The partitions were lost while the hook ran, so its next event is `Lost`.
            RebalanceEvent::Revoked(_) => {}
        }
    }

    /// Counts a call of the hook. Returns false if too many calls were cancelled. The partitions
    /// that the group waits for are then released, and the hook learns of them as lost.
    pub(super) fn begin_hook(&mut self, now: Instant) -> bool {
        let (since, calls) = self.unfinished_hooks.get_or_insert((now, 0));
        if *calls < MAX_CANCELLED_HOOKS || now < *since + MAX_CANCELLED_HOOK_TIME {
            *calls += 1;
            return true;
        }
        self.unfinished_hooks = None;

        if let RevokePermission::Requested(revoked) | RevokePermission::Announced(revoked) =
            &mut self.permission
        {
            for partition in std::mem::take(revoked) {
                let Some(assigned) = self.partition_mut(&partition) else {
                    continue;
                };
                assigned.revoking = true;
                let before = std::mem::replace(&mut assigned.hook_state, HookState::NotNotified);
                if before != HookState::NotNotified {
                    self.lost.push(partition);
                }
            }
            self.permission = RevokePermission::Granted(self.positions());
        }
        false
    }

    /// Sets the hook state to `to`, for those of the partitions that are in state `from`.
    fn advance_hook_state(
        &mut self,
        partitions: &[TopicPartition],
        from: HookState,
        to: HookState,
    ) {
        for partition in partitions {
            if let Some(assigned) = self.partition_mut(partition)
                && assigned.hook_state == from
            {
                assigned.hook_state = to;
            }
        }
    }

    fn stop_reading(&mut self, partitions: &BTreeSet<TopicPartition>) {
        for partition in partitions {
            if let Some(assigned) = self.partition_mut(partition) {
                assigned.revoking = true;
            }
        }
    }
}

impl Shared {
    /// Waits until the consumer may join its group, or has to leave it.
    pub(super) async fn wait_to_join(&self) -> WakeReason {
        loop {
            {
                let mut state = self.state();
                if std::mem::take(&mut state.must_leave) {
                    return WakeReason::Leave;
                }
                if state.is_subscribed() && state.has_polled && state.lost.is_empty() {
                    return WakeReason::Join;
                }
            }
            self.group_wake.notified().await;
        }
    }

    /// Asks for permission to revoke these partitions. A poll in progress may grant it at once.
    pub(super) fn request_permission(&self, revoked: BTreeSet<TopicPartition>) {
        let mut state = self.state();
        state.permission = RevokePermission::Requested(revoked);
        state.grant();
        drop(state);
        self.ready.notify_waiters();
    }

    /// Leaves the generation and drops all partitions, which the group may have reassigned.
    pub(super) fn lose_partitions(&self) {
        let mut lost = Vec::new();
        {
            let mut state = self.state();
            state.member.generation = -1;
            state.permission = RevokePermission::NotNeeded;
            state.rebalance_end = None;
            state.require_poll();

            if state.subscription.is_group_managed() {
                lost.extend(state.assigned().keys().cloned());
                state.has_lost |= state.polls == 0 && !lost.is_empty();
                if state.has_hook {
                    // The hook only learns of losing partitions that it has been given.
                    let known_to_hook: Vec<TopicPartition> = state
                        .assigned()
                        .iter()
                        .filter(|(_, assigned)| assigned.hook_state != HookState::NotNotified)
                        .map(|(partition, _)| partition.clone())
                        .collect();
                    state.lost.extend(known_to_hook);
                }
                state.assign([]);
            }
        }

        self.ready.notify_waiters();
        self.notify_listener(RebalanceEvent::Lost(lost));
    }

    /// Returns whether there was no poll for longer than `max.poll.interval.ms`.
    pub(super) fn poll_timed_out(&self) -> bool {
        let state = self.state();
        state.polls == 0
            && state
                .last_poll
                .is_some_and(|at| at.elapsed() > self.settings.max_poll_interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalance_cannot_be_cancelled_after_hook_was_called() {
        let partition = TopicPartition::new("t", 0);
        let mut state = State::default();
        state.subscription = Subscription::Topics(BTreeSet::from(["t".to_owned()]));
        state.assign([partition.clone()]);
        state.begin_poll(true);
        state.permission = RevokePermission::Requested(BTreeSet::from([partition.clone()]));
        assert!(!state.grant(), "the hook comes first");
        let event = state.next_hook_event().expect("a change");
        assert_eq!(event, RebalanceEvent::Revoked(vec![partition]));
        assert!(!state.cancel_rebalance());
        state.hook_succeeded(&event);
        assert!(!state.cancel_rebalance());
        assert!(matches!(state.permission, RevokePermission::Granted(_)));
        assert_eq!(state.next_hook_event(), None);
    }

    #[test]
    fn a_hook_is_given_up_only_after_many_cancellations_and_some_time() {
        for (cancellations, elapsed, is_given_up) in [
            (MAX_CANCELLED_HOOKS, MAX_CANCELLED_HOOK_TIME, true),
            (1000, MAX_CANCELLED_HOOK_TIME / 2, false),
            (1, MAX_CANCELLED_HOOK_TIME * 100, false),
        ] {
            let partition = TopicPartition::new("t", 0);
            let mut state = State::default();
            state.subscription = Subscription::Topics(BTreeSet::from(["t".to_owned()]));
            state.assign([partition.clone()]);
            state.begin_poll(true);
            state.permission = RevokePermission::Requested(BTreeSet::from([partition.clone()]));
            let start = Instant::now();
            for _ in 0..cancellations {
                assert!(state.next_hook_event().is_some() && state.begin_hook(start));
            }

            assert_eq!(state.begin_hook(start + elapsed), !is_given_up);
            assert_eq!(state.permission.take_granted().is_some(), is_given_up);
            let expected = if is_given_up {
                RebalanceEvent::Lost(vec![partition])
            } else {
                RebalanceEvent::Revoked(vec![partition])
            };
            assert_eq!(state.next_hook_event(), Some(expected));
        }
    }

    #[test]
    fn cancelling_a_granted_rebalance_keeps_the_partitions() {
        let partition = TopicPartition::new("t", 0);
        let mut state = State::default();
        state.begin_poll(false);
        state.assign([partition.clone()]);
        state.seek(&partition, 7, None);
        state.permission = RevokePermission::Requested(BTreeSet::from([partition.clone()]));
        assert!(state.grant());
        assert!(!state.assigned()[&partition].is_due(Instant::now()));
        assert!(state.cancel_rebalance());
        assert!(state.assigned()[&partition].is_due(Instant::now()));
        state.assign([partition.clone()]);
        assert_eq!(state.assigned()[&partition].offset, 7);
    }
}
