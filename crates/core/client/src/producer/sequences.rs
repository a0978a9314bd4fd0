//! Per-partition sequence numbers of the idempotent producer, by which leaders detect duplicates.
//!
//! Invariants: in-flight batches have contiguous sequences, assigned under one producer id and
//! epoch at a time. A new epoch starts at 0, renumbering any in-flight batches. To avoid
//! duplicates, batches are renumbered only after the leader rejects the oldest with a sequence
//! error, and never while a delayed request could still append them.
//!
//! Source: `TransactionManager`, `TxnPartitionEntry`; KIP-98, KIP-360.

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{NO_SEQUENCE, decrement_sequence, increment_sequence};
use ottla_wire::protocol::error_code::ErrorCode;

/// How many batches of a producer a leader remembers in order to recognise duplicates.
pub(super) const REMEMBERED_BATCHES: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerIdAndEpoch {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// The producer id, epoch and base sequence in a batch's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProducerSequence {
    pub(super) producer: ProducerIdAndEpoch,
    pub(super) base_sequence: i32,
}

#[derive(Debug)]
struct InFlight {
    batch: u64,
    stamp: ProducerSequence,
    count: i32,
    /// Whether the batch was renumbered since it was last sent.
    reset: bool,
    /// Whether an attempt with this sequence got no response, and so may still reach the leader.
    unanswered: bool,
    /// The topic to which the batch was last sent.
    topic_id: Uuid,
}

/// What to do with a batch that a broker rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ErrorAction {
    Retry,
    /// Retry in a new epoch, with all sequences of the partition from 0.
    RetryWithNewEpoch,
    /// Retry in the same epoch from sequence 0, because the leader no longer knows the producer.
    RetryFromZero,
    /// Fail with an unknown outcome, because an earlier attempt may still be appended.
    Abandon,
    Fail,
}

#[derive(Debug)]
pub(super) struct Sequences {
    /// The producer id and epoch under which the partition's sequences are assigned.
    producer: Option<ProducerIdAndEpoch>,
    /// The base sequence of the next new batch.
    next: i32,
    last_acked_sequence: i32,
    last_acked_offset: i64,
    in_flight: Vec<InFlight>,
    /// The sequence following an abandoned batch whose outcome is unknown.
    unresolved: Option<i32>,
    /// Whether a delayed request could still append the abandoned batch.
    gap_may_close: bool,
    /// The current id of the partition's topic, or zero if brokers do not report it.
    topic_id: Uuid,
    /// The topic id of the last acknowledged batch.
    last_acked_topic_id: Uuid,
}

impl Default for Sequences {
    fn default() -> Sequences {
        Sequences {
            producer: None,
            next: 0,
            last_acked_sequence: NO_SEQUENCE,
            last_acked_offset: -1,
            in_flight: Vec::new(),
            unresolved: None,
            gap_may_close: false,
            topic_id: Uuid::ZERO,
            last_acked_topic_id: Uuid::ZERO,
        }
    }
}

impl Sequences {
    fn position(&self, batch: u64) -> Option<usize> {
        self.in_flight.iter().position(|sent| sent.batch == batch)
    }

    pub(super) fn set_topic_id(&mut self, topic_id: Uuid) {
        self.topic_id = topic_id;
    }

    /// Returns the batch's sequence, if it has been assigned one.
    pub(super) fn stamp(&self, batch: u64) -> Option<ProducerSequence> {
        self.position(batch).map(|at| self.in_flight[at].stamp)
    }

    /// Returns the batch's current sequence, and marks the batch as resent.
    pub(super) fn send_again(&mut self, batch: u64) -> Option<ProducerSequence> {
        let sent = self.in_flight.iter_mut().find(|sent| sent.batch == batch)?;
        sent.reset = false;
        sent.topic_id = self.topic_id;
        Some(sent.stamp)
    }

    /// Returns whether this batch, the first in the queue, may be sent now.
    ///
    /// Differs: an epoch's first batch must be acknowledged before the next is sent. A leader
    /// accepts any initial sequence from an unknown producer, so if the first batch failed
    /// transiently and the second succeeded, the first would be out of order forever. The same
    /// applies to a recreated topic.
    pub(super) fn may_send(&self, batch: u64, current: ProducerIdAndEpoch) -> bool {
        match self.position(batch) {
            // Retry one batch at a time, oldest first.
            Some(at) => at == 0,
            None => {
                let first_is_acknowledged = self.producer == Some(current)
                    && self.last_acked_sequence != NO_SEQUENCE
                    && self.last_acked_topic_id == self.topic_id;
                (self.in_flight.is_empty() || first_is_acknowledged) && self.unresolved.is_none()
            }
        }
    }

    /// Assigns the next sequence to a batch that [`Sequences::may_send`] has allowed.
    pub(super) fn assign(
        &mut self,
        batch: u64,
        count: i32,
        current: ProducerIdAndEpoch,
    ) -> ProducerSequence {
        if self.producer != Some(current) {
            self.start_at_zero(current);
        }

        let stamp = ProducerSequence {
            producer: current,
            base_sequence: self.next,
        };
        self.next = increment_sequence(self.next, count);
        self.in_flight.push(InFlight {
            batch,
            stamp,
            count,
            reset: false,
            unanswered: false,
            topic_id: self.topic_id,
        });
        stamp
    }

    /// Renumbers all batches in flight from 0, under the given producer id and epoch.
    pub(super) fn start_at_zero(&mut self, current: ProducerIdAndEpoch) {
        let mut next = 0;
        for batch in &mut self.in_flight {
            batch.stamp = ProducerSequence {
                producer: current,
                base_sequence: next,
            };
            batch.reset = true;
            batch.unanswered = false;
            next = increment_sequence(next, batch.count);
        }

        self.producer = Some(current);
        self.next = next;
        self.last_acked_sequence = NO_SEQUENCE;
        self.unresolved = None;
        self.gap_may_close = false;
    }

    /// Records that an attempt to send the batch got no response.
    pub(super) fn unanswered(&mut self, batch: u64) {
        if let Some(at) = self.position(batch) {
            self.in_flight[at].unanswered = true;
        }
    }

    /// Records that the leader has appended the batch. `base_offset` is -1 if it is unknown.
    pub(super) fn acknowledged(&mut self, batch: u64, base_offset: i64) {
        let Some(at) = self.position(batch) else {
            return;
        };

        let done = self.in_flight.remove(at);
        let last = increment_sequence(done.stamp.base_sequence, done.count - 1);
        self.last_acked_sequence = self.last_acked_sequence.max(last);
        self.last_acked_topic_id = done.topic_id;
        if base_offset >= 0 {
            let last_offset = base_offset + i64::from(done.count) - 1;
            self.last_acked_offset = self.last_acked_offset.max(last_offset);
        }
    }

    /// Lowers later batches' sequences to fill the gap left by a rejected batch, because the epoch
    /// cannot be bumped during a transaction.
    pub(super) fn close_gap(&mut self, batch: u64) {
        let Some(at) = self.position(batch) else {
            return;
        };

        let gone = self.in_flight.remove(at);
        for batch in &mut self.in_flight[at..] {
            batch.stamp.base_sequence = decrement_sequence(batch.stamp.base_sequence, gone.count);
            batch.reset = true;
        }
        self.next = decrement_sequence(self.next, gone.count);
    }

    /// Records that a sent batch was abandoned. New batches wait until the responses to the
    /// remaining in-flight batches show whether it left a sequence gap.
    pub(super) fn given_up(&mut self, batch: u64) {
        if let Some(at) = self.position(batch) {
            let done = self.in_flight.remove(at);
            self.unresolved = Some(increment_sequence(done.stamp.base_sequence, done.count));
            self.gap_may_close |= done.unanswered;
        }
    }

    /// Resolves an unknown outcome once nothing is in flight. Returns whether to bump the epoch.
    pub(super) fn resolve(&mut self) -> bool {
        if self.unresolved.is_none() || !self.in_flight.is_empty() {
            return false;
        }

        self.unresolved = None;
        self.gap_may_close = false;
        !self.is_next(self.next)
    }

    /// Returns whether `sequence` directly follows the last acknowledged one.
    fn is_next(&self, sequence: i32) -> bool {
        i64::from(sequence) - i64::from(self.last_acked_sequence) == 1
    }

    /// Returns what to do with a batch in flight after a broker's error. `retriable` decides for
    /// errors that are not about sequences. A `transactional` producer gets no new epoch within a
    /// transaction.
    pub(super) fn verdict(
        &self,
        batch: u64,
        code: ErrorCode,
        log_start_offset: i64,
        retriable: bool,
        transactional: bool,
    ) -> ErrorAction {
        let otherwise = if retriable {
            ErrorAction::Retry
        } else {
            ErrorAction::Fail
        };
        let Some(at) = self.position(batch) else {
            return otherwise;
        };

        let sent = &self.in_flight[at];
        match code {
            // Retry until the response for the older batch shows whether that batch was appended.
            ErrorCode::UnknownProducerId | ErrorCode::OutOfOrderSequenceNumber if at > 0 => {
                ErrorAction::Retry
            }
            // The broker did not know its log start offset; a retry will report it.
            ErrorCode::UnknownProducerId if log_start_offset == -1 || sent.reset => {
                ErrorAction::Retry
            }
            // All of the producer's records have been deleted.
            ErrorCode::UnknownProducerId
                if transactional && self.last_acked_offset < log_start_offset =>
            {
                ErrorAction::RetryFromZero
            }
            ErrorCode::UnknownProducerId if transactional => otherwise,
            // The records have been deleted, or the broker has lost its state.
            ErrorCode::UnknownProducerId => ErrorAction::RetryWithNewEpoch,
            // The error is stale: the batch has since been renumbered.
            ErrorCode::OutOfOrderSequenceNumber if sent.reset => ErrorAction::Retry,
            // The leader has acknowledged a newer batch, so it may have appended this batch too.
            ErrorCode::OutOfOrderSequenceNumber
                if self.unresolved.is_none() && !self.is_next(sent.stamp.base_sequence) =>
            {
                ErrorAction::Retry
            }
            ErrorCode::OutOfOrderSequenceNumber if transactional => otherwise,
            // Differs: delayed requests on an abandoned connection could still fill the gap and
            // append this batch, so retrying in a new epoch could duplicate it.
            ErrorCode::OutOfOrderSequenceNumber if self.gap_may_close && sent.unanswered => {
                ErrorAction::Abandon
            }
            ErrorCode::OutOfOrderSequenceNumber => ErrorAction::RetryWithNewEpoch,
            _ => otherwise,
        }
    }

    /// Replaces a batch with its parts, which share its sequences. Each part is a batch id and
    /// a record count.
    pub(super) fn split(&mut self, batch: u64, parts: &[(u64, i32)]) {
        let Some(at) = self.position(batch) else {
            return;
        };

        let whole = self.in_flight.remove(at);
        let mut base_sequence = whole.stamp.base_sequence;
        for (index, (part, count)) in parts.iter().enumerate() {
            let stamp = ProducerSequence {
                producer: whole.stamp.producer,
                base_sequence,
            };
            let part = InFlight {
                batch: *part,
                stamp,
                count: *count,
                ..whole
            };
            self.in_flight.insert(at + index, part);
            base_sequence = increment_sequence(base_sequence, *count);
        }
    }

    /// Returns a rank that orders batches by their sequences. Batches without one come last.
    pub(super) fn rank(&self, batch: u64) -> usize {
        self.position(batch).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: ProducerIdAndEpoch = ProducerIdAndEpoch { id: 7, epoch: 0 };
    const SECOND: ProducerIdAndEpoch = ProducerIdAndEpoch { id: 7, epoch: 1 };

    #[test]
    fn sequences_are_consecutive_and_a_retry_is_sent_alone() {
        let mut sequences = Sequences::default();
        assert_eq!(sequences.assign(0, 1, FIRST).base_sequence, 0);
        sequences.acknowledged(0, 99);
        assert_eq!(sequences.assign(1, 3, FIRST).base_sequence, 1);
        assert_eq!(sequences.assign(2, 2, FIRST).base_sequence, 4);
        assert!(sequences.may_send(1, FIRST));
        assert!(
            !sequences.may_send(2, FIRST),
            "the one before it comes first"
        );
        assert!(sequences.may_send(3, FIRST), "a new one may follow");
        sequences.acknowledged(1, 100);
        assert!(sequences.may_send(2, FIRST));
    }

    #[test]
    fn the_first_batch_of_an_epoch_goes_alone_until_it_is_acknowledged() {
        let mut sequences = Sequences::default();
        assert!(sequences.may_send(1, FIRST));
        sequences.assign(1, 3, FIRST);
        assert!(
            !sequences.may_send(2, FIRST),
            "a leader that knows nothing would take it for the first"
        );
        assert!(sequences.may_send(1, FIRST), "again, after a passing error");
        sequences.acknowledged(1, 0);
        assert!(sequences.may_send(2, FIRST));
    }

    #[test]
    fn new_epoch_waits_for_in_flight_batches() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        assert!(!sequences.may_send(2, SECOND));
        sequences.acknowledged(1, 0);
        assert!(sequences.may_send(2, SECOND));
        assert_eq!(
            sequences.assign(2, 1, SECOND),
            ProducerSequence {
                producer: SECOND,
                base_sequence: 0
            }
        );
    }

    #[test]
    fn out_of_order_error_is_retried_unless_sequence_is_next() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        sequences.assign(2, 3, FIRST);
        assert_eq!(
            sequences.verdict(2, ErrorCode::OutOfOrderSequenceNumber, -1, false, false),
            ErrorAction::Retry
        );
        assert_eq!(
            sequences.verdict(1, ErrorCode::OutOfOrderSequenceNumber, -1, false, false),
            ErrorAction::RetryWithNewEpoch
        );

        sequences.start_at_zero(SECOND);
        assert_eq!(
            sequences.stamp(2),
            Some(ProducerSequence {
                producer: SECOND,
                base_sequence: 3
            })
        );
        assert_eq!(
            sequences.verdict(1, ErrorCode::OutOfOrderSequenceNumber, -1, false, false),
            ErrorAction::Retry
        );
    }

    #[test]
    fn no_batch_overtakes_older_ones_on_its_way_to_a_topic_that_was_created_again() {
        let mut sequences = Sequences::default();
        sequences.set_topic_id(Uuid::from_u128(100));
        sequences.assign(1, 1, FIRST);
        sequences.acknowledged(1, 0);
        sequences.assign(2, 1, FIRST);
        sequences.assign(3, 1, FIRST);
        assert!(sequences.may_send(4, FIRST));
        sequences.set_topic_id(Uuid::from_u128(200));
        sequences.acknowledged(2, 1);
        assert!(
            !sequences.may_send(4, FIRST),
            "only the old topic knows the producer"
        );
        sequences.send_again(3);
        sequences.acknowledged(3, 0);
        sequences.assign(4, 1, FIRST);
        assert!(sequences.may_send(5, FIRST));
    }

    #[test]
    fn a_batch_is_not_renumbered_while_late_requests_can_store_it() {
        let verdict = |unanswered: &[u64]| {
            let mut sequences = Sequences::default();
            sequences.assign(1, 3, FIRST);
            sequences.assign(2, 3, FIRST);
            unanswered
                .iter()
                .for_each(|batch| sequences.unanswered(*batch));
            sequences.given_up(1);
            sequences.verdict(2, ErrorCode::OutOfOrderSequenceNumber, -1, false, false)
        };
        assert_eq!(verdict(&[1, 2]), ErrorAction::Abandon);
        assert_eq!(
            verdict(&[1]),
            ErrorAction::RetryWithNewEpoch,
            "no request with it is under way"
        );
        assert_eq!(
            verdict(&[2]),
            ErrorAction::RetryWithNewEpoch,
            "nothing can close the gap"
        );
    }

    #[test]
    fn unknown_producer_id_bumps_the_epoch() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        assert_eq!(
            sequences.verdict(1, ErrorCode::UnknownProducerId, -1, false, false),
            ErrorAction::Retry
        );
        assert_eq!(
            sequences.verdict(1, ErrorCode::UnknownProducerId, 5, false, false),
            ErrorAction::RetryWithNewEpoch
        );
    }

    #[test]
    fn unresolved_batch_blocks_later_batches() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        sequences.assign(2, 2, FIRST);
        sequences.given_up(1);
        assert!(!sequences.may_send(3, FIRST));
        assert!(!sequences.resolve(), "one is in flight");
        sequences.acknowledged(2, 3);
        assert!(
            !sequences.resolve(),
            "the broker took the later one, so it had the earlier"
        );
        assert!(sequences.may_send(3, FIRST));
        sequences.assign(3, 1, FIRST);
        sequences.given_up(3);
        assert!(sequences.resolve(), "nothing tells what became of it");
    }

    #[test]
    fn transaction_renumbers_batches_after_a_rejected_one() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        sequences.assign(2, 2, FIRST);
        sequences.close_gap(1);
        assert_eq!(
            sequences.stamp(2),
            Some(ProducerSequence {
                producer: FIRST,
                base_sequence: 0
            })
        );
        assert_eq!(sequences.assign(3, 1, FIRST).base_sequence, 2);
    }

    #[test]
    fn a_transaction_starts_from_zero_where_its_records_were_deleted_and_fails_where_they_were_lost()
     {
        let mut sequences = Sequences::default();
        sequences.assign(1, 3, FIRST);
        sequences.acknowledged(1, 10);
        sequences.assign(2, 1, FIRST);
        assert_eq!(
            sequences.verdict(2, ErrorCode::UnknownProducerId, 13, false, true),
            ErrorAction::RetryFromZero
        );
        assert_eq!(
            sequences.verdict(2, ErrorCode::UnknownProducerId, 5, false, true),
            ErrorAction::Fail
        );
        assert_eq!(
            sequences.verdict(2, ErrorCode::OutOfOrderSequenceNumber, -1, false, true),
            ErrorAction::Fail
        );
    }

    #[test]
    fn parts_of_a_batch_share_its_sequences() {
        let mut sequences = Sequences::default();
        sequences.assign(1, 5, FIRST);
        sequences.assign(2, 1, FIRST);
        sequences.split(1, &[(3, 2), (4, 3)]);
        assert_eq!(sequences.stamp(4).map(|stamp| stamp.base_sequence), Some(2));
        assert!(sequences.rank(3) < sequences.rank(4) && sequences.rank(4) < sequences.rank(2));
    }
}
