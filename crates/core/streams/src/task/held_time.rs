//! A task's part in holding back stream time behind a repartition. `barriers.rs` has the design.
//!
//! The owner calls `hold_time_if_needed` before the restore, and again when partition counts
//! change. While `held_time` or `has_idle_limit` says so, it calls `begin_poll`, fetches the
//! application's progress, and passes that to `end_poll`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client_core::TopicPartition;

use super::Task;
use crate::barriers::{Barriers, Progress};
use crate::error::StreamsError;
use crate::plan::{BufferingHook, Plan};

impl Task {
    /// Starts to hold back stream time, if the topics' partition counts make that necessary.
    pub(crate) fn hold_time_if_needed(&mut self, partitions: &BTreeMap<String, usize>) {
        if !self.holds_time() && !self.hooks().is_empty() && !self.cx.settings.compat {
            let barriers =
                Barriers::if_needed(&self.plan.description, self.subtopology, partitions);
            self.cx.barriers = barriers.map(Box::new);
        }
    }

    pub(crate) fn holds_time(&self) -> bool {
        self.cx.holds_time()
    }

    /// Returns the lowest stream time that is behind what its operator has seen, or -1 while rows
    /// that are due have yet to be emitted.
    pub(crate) fn held_time(&self) -> Option<i64> {
        if !self.holds_time() {
            return None;
        } else if !self.cx.deferred.is_empty() {
            return Some(-1);
        }

        let held = self.hooks().iter().filter_map(|hook| {
            let time = self.cx.state.register(hook.clock.time);
            (time < self.cx.state.register(hook.clock.seen)).then_some(time)
        });
        held.min()
    }

    /// Whether the wall clock advances an operator, which must not overtake the upstream tasks.
    pub(crate) fn has_idle_limit(&self) -> bool {
        self.holds_time() && self.hooks().iter().any(|hook| hook.idle_ms.is_some())
    }

    pub(crate) fn begin_poll(&mut self) {
        let seen = self.seen_times();
        if let Some(barriers) = &mut self.cx.barriers {
            barriers.seen_before_poll = seen;
        }
    }

    /// Takes the result of a poll, or `None` if it has failed. Call `process` afterwards.
    pub(crate) fn end_poll(&mut self, progress: Option<&Arc<Progress>>) {
        let Some(mut barriers) = self.cx.barriers.take() else {
            return;
        };

        barriers.idle_limit = -1;
        if let Some(progress) = progress {
            let ends = (0..self.inputs.len()).map(|input| progress.end(&self.partition_of(input)));
            barriers.observe(progress, &Vec::from_iter(ends));
        }
        self.cx.barriers = Some(barriers);
    }

    pub(crate) fn partition_of(&self, input: usize) -> TopicPartition {
        TopicPartition::new(&*self.inputs[input].topic, self.cx.partition)
    }

    /// Returns the offset after the last pushed record of each input.
    pub(crate) fn queue_ends(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        let inputs = self.inputs.iter().enumerate();
        inputs.filter_map(|(at, input)| Some((self.partition_of(at), input.position?)))
    }

    fn hooks(&self) -> &[BufferingHook] {
        &self.plan.entries[self.subtopology].waiting
    }

    fn seen_times(&self) -> Vec<i64> {
        let hooks = self.hooks().iter();
        hooks
            .map(|hook| self.cx.state.register(hook.clock.seen))
            .collect()
    }

    /// Queues the stream times that the barriers up to the task's position allow.
    pub(super) fn pass_barriers(&mut self) {
        if !self.holds_time() || !self.due_times.is_empty() {
            return;
        }

        let seen = self.seen_times();
        let positions = self
            .inputs
            .iter()
            .map(|input| input.next_offset().unwrap_or(0));
        let Some(barriers) = &mut self.cx.barriers else {
            return;
        };

        let times = barriers.pass(&Vec::from_iter(positions), &seen);
        for (at, time) in times.into_iter().enumerate() {
            if time > self.cx.state.register(self.hooks()[at].clock.time) {
                self.due_times.push_back((at, time));
            }
        }
    }

    /// Takes one step towards raising the next due clock. Clocks rise in the order of their
    /// operators, and only after everything upstream in this task has been forwarded.
    pub(super) fn raise_next_clock(&mut self, plan: &Plan) -> Result<(), StreamsError> {
        let Some(&(at, time)) = self.due_times.front() else {
            return Ok(());
        };
        let hook = &plan.entries[self.subtopology].waiting[at];
        if self.flush_stores_below(hook.first_store)? {
            return Ok(());
        }

        let before = self.cx.state.register(hook.clock.time);
        self.cx.state.raise(hook.clock.time, time);
        self.step_without_record(time, |cx| (hook.advance)(cx, 0))?;

        // The operator may have gone only a part of the way.
        let reached = self.cx.state.register(hook.clock.time);
        if reached >= time || reached <= before {
            self.due_times.pop_front();
        }
        Ok(())
    }
}
