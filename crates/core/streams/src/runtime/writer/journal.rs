//! Retains the records written since the last commit, so that they can be resent.

use std::collections::HashSet;
use std::ops::Range;

use ottla_client_core::ProducerRecord;

use crate::record::{Destination, Output, Outputs};
use crate::runtime::status::TaskId;
use crate::runtime::topic_rules::Violation;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SendState {
    /// Not yet sent, or to be sent again.
    Unsent,
    Sent,
    /// Skipped by the production handler.
    Skipped,
}

/// One output record and its delivery state.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    /// The index into [`Journal::parts`], and the index within that part.
    pub(super) place: (usize, usize),
    /// The index into the writer's topic list.
    pub(super) target: usize,
    pub(super) partition: i32,
    pub(super) state: SendState,
    /// Cleared if a dead-letter record must drop its timestamp or value to be accepted.
    pub(super) has_own_time: bool,
    pub(super) has_own_value: bool,
}

impl Entry {
    pub(super) fn record<'a>(&self, topic: &'a str, output: &Output<'a>) -> ProducerRecord<'a> {
        ProducerRecord {
            topic,
            partition: Some(self.partition),
            timestamp: self.has_own_time.then_some(output.timestamp),
            key: output.key,
            value: output.value.filter(|_| self.has_own_value),
            headers: output.headers,
        }
    }

    /// Strips the offending part of a dead-letter record. Returns false if that cannot help.
    pub(super) fn strip_rejected_part(&mut self, flaw: Violation) -> bool {
        match flaw {
            Violation::Time => std::mem::take(&mut self.has_own_time),
            Violation::Size | Violation::Content => std::mem::take(&mut self.has_own_value),
            Violation::Key => false,
        }
    }
}

#[derive(Default)]
pub(super) struct Journal {
    pub(super) parts: Vec<(TaskId, Outputs)>,
    /// The entries in write order. An entry's index is used as its producer tag.
    pub(super) entries: Vec<Entry>,
    pub(super) size_bytes: usize,
    /// Reusable buffers, which avoid page faults after each commit.
    pub(super) buffer_pool: Vec<Outputs>,
}

impl Journal {
    #[inline]
    pub(super) fn output(&self, entry: &Entry) -> (TaskId, Output<'_>) {
        let (task, outputs) = &self.parts[entry.place.0];
        (*task, outputs.get(entry.place.1))
    }

    /// Clears the journal. Keeps the buffers only if `are_coming`, so idle writers hold none.
    pub(super) fn clear(&mut self, are_coming: bool) {
        self.buffer_pool.clear();
        let parts = self.parts.drain(..).map(|(_, outputs)| outputs);
        self.buffer_pool
            .extend(parts.filter(|outputs| are_coming && !outputs.is_oversized()));
        self.buffer_pool.iter_mut().for_each(Outputs::clear);
        self.entries.clear();
        self.size_bytes = 0;
    }

    /// Returns whether any non-changelog record was sent.
    pub(super) fn has_sent_results(&self) -> bool {
        self.entries.iter().any(|entry| {
            entry.state == SendState::Sent
                && !matches!(self.output(entry).1.destination, Destination::Changelog(_))
        })
    }

    /// Marks all records for resending after a transaction abort.
    pub(super) fn mark_all_unsent(&mut self) {
        self.entries
            .iter_mut()
            .filter(|entry| entry.state == SendState::Sent)
            .for_each(|entry| entry.state = SendState::Unsent);
    }

    /// Marks for resending the records that overtook an unsent one of their key, to keep key order.
    pub(super) fn mark_reordered_unsent(&mut self, range: Range<usize>) {
        let mut unsent = HashSet::new();
        for entry in &mut self.entries[range] {
            let Some(key) = self.parts[entry.place.0].1.get(entry.place.1).key else {
                continue;
            };
            let row = (entry.target, entry.partition, key);
            match entry.state {
                SendState::Unsent => drop(unsent.insert(row)),
                SendState::Sent if unsent.contains(&row) => entry.state = SendState::Unsent,
                SendState::Sent | SendState::Skipped => {}
            }
        }
    }

    /// Returns the next range at or after `from` with about `size_bytes` of unsent records.
    pub(super) fn next_unsent(&self, from: usize, size_bytes: usize) -> Option<Range<usize>> {
        let mut unsent = (from..self.entries.len())
            .filter(|at| self.entries[*at].state == SendState::Unsent)
            .peekable();
        let start = *unsent.peek()?;
        let mut taken_bytes = 0;
        let end = unsent.find(|at| {
            let is_full = taken_bytes >= size_bytes;
            let Output { key, value, .. } = self.output(&self.entries[*at]).1;
            taken_bytes +=
                size_of::<Entry>() + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
            is_full
        });
        Some(start..end.unwrap_or(self.entries.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Placement, RecordContext};

    #[test]
    fn only_later_records_of_an_unsent_key_are_resent() {
        let records = [
            ("a", SendState::Sent),
            ("a", SendState::Unsent),
            ("b", SendState::Skipped),
            ("b", SendState::Sent),
            ("a", SendState::Sent),
        ];

        let mut journal = Journal::default();
        let mut outputs = Outputs::default();
        for (at, (key, state)) in records.into_iter().enumerate() {
            let record = RecordContext::for_timer(0, 0);
            outputs.push(
                (Destination::Sink(0), Placement::Exact(0)),
                Some(key.as_bytes()),
                None,
                0,
                None,
                record.origin(),
            );

            journal.entries.push(Entry {
                place: (0, at),
                target: 0,
                partition: 0,
                state,
                has_own_time: true,
                has_own_value: true,
            });
        }

        journal.parts.push((TaskId::new(0, 0), outputs));
        journal.mark_reordered_unsent(0..5);
        assert_eq!(
            [0, 2, 5].map(|from| journal.next_unsent(from, 1)),
            [Some(1..4), Some(4..5), None]
        );
    }
}
