//! Keeps the results of one partition's batches in the order of its records.
//!
//! A later batch can finish while an earlier one is retried or waits for a former leader. Its
//! result is held here, because callers may assume that all earlier records are stored.

use std::collections::VecDeque;

use super::batch::{Batch, Outcome};

/// A completed batch and its outcome, not yet reported to callbacks.
pub(super) type FinishedBatch = (Batch, Outcome);

/// A partition's unreported batches with their ids, oldest first.
#[derive(Default)]
pub(super) struct ResultOrder(VecDeque<(u64, Option<Box<FinishedBatch>>)>);

impl ResultOrder {
    fn position(&self, batch: u64) -> Option<usize> {
        self.0.iter().position(|(id, _)| *id == batch)
    }

    pub(super) fn push(&mut self, batch: u64) {
        self.0.push_back((batch, None));
    }

    /// Returns whether the batch is one of the `count` oldest unreported batches.
    pub(super) fn is_among_oldest(&self, batch: u64, count: usize) -> bool {
        self.0.iter().take(count).any(|(id, _)| *id == batch)
    }

    /// Replaces the batch `whole` with its parts, at the same position.
    pub(super) fn split(&mut self, whole: u64, parts: impl Iterator<Item = u64>) {
        let Some(at) = self.position(whole) else {
            return;
        };
        self.0.remove(at);
        for (index, part) in parts.enumerate() {
            self.0.insert(at + index, (part, None));
        }
    }

    /// Stores a result, and moves those that can be reported now to `due`.
    pub(super) fn finish(&mut self, finished: FinishedBatch, due: &mut Vec<FinishedBatch>) {
        match self.position(finished.0.id) {
            None => due.push(finished),
            Some(0) => {
                self.0.pop_front();
                due.push(finished);

                // Newer batches may have been waiting for this one.
                while let Some(next) = self.0.front_mut().and_then(|(_, finished)| finished.take())
                {
                    self.0.pop_front();
                    due.push(*next);
                }
            }
            Some(at) => self.0[at].1 = Some(Box::new(finished)),
        }
    }

    /// Removes the held-back results. Used when the older batches will never complete.
    pub(super) fn take_waiting(&mut self) -> impl Iterator<Item = FinishedBatch> {
        self.0
            .drain(..)
            .filter_map(|(_, finished)| Some(*finished?))
    }
}
