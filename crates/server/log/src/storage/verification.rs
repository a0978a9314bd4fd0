//! Per-log transaction verification state (KIP-890). Sources: `VerificationStateEntry`,
//! `VerificationGuard`.
//!
//! Before a producer's first transactional batch is appended, the broker asks the transaction
//! coordinator whether the partition belongs to the transaction. Meanwhile a marker may end that
//! transaction, and the coordinator's answer must then not admit the batch. So each verification
//! leaves a guard here, the append must pass the same guard, and a marker removes it.
//!
//! Differs: a later epoch of the producer begins its own verification. Kafka continues the previous
//! one with its protocol, so after a change from the newer protocol to the classic one, a guard
//! could outlive its transaction.
//!
//! Batches with a higher sequence number than the lowest one seen during the verification are
//! refused. Otherwise a batch whose predecessor is still being verified would become the producer's
//! first batch, and the predecessor would be out of order for ever.

use std::collections::{HashMap, HashSet};

/// A unique token for one transaction verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(pub u64);

#[derive(Clone, Copy, Debug)]
pub(super) struct Verification {
    guard: VerificationGuard,
    since_ms: i64,
    pub(super) lowest_sequence: i32,
    producer_epoch: i16,
    /// The producer changes its epoch with every transaction (transaction.version 2).
    pub(super) supports_epoch_bump: bool,
}

/// The transaction verifications of one log, by producer id. They are not persisted.
#[derive(Clone, Debug, Default)]
pub(super) struct Verifications {
    by_producer: HashMap<i64, Verification>,
    /// The number of guards issued so far.
    guards: u64,
    /// The producers whose open transaction may be an orphan, until their next append.
    watched: HashSet<i64>,
}

impl Verifications {
    /// Begins a verification, or continues the one in progress. Returns its guard.
    pub(super) fn begin(
        &mut self,
        producer_id: i64,
        producer_epoch: i16,
        sequence: i32,
        supports_epoch_bump: bool,
        now_ms: i64,
    ) -> VerificationGuard {
        match self.by_producer.get_mut(&producer_id) {
            Some(known) if producer_epoch <= known.producer_epoch => {
                if producer_epoch == known.producer_epoch {
                    known.lowest_sequence = known.lowest_sequence.min(sequence);
                }
                known.guard
            }
            _ => {
                self.guards += 1;
                let guard = VerificationGuard(self.guards);
                let begun = Verification {
                    guard,
                    since_ms: now_ms,
                    lowest_sequence: sequence,
                    producer_epoch,
                    supports_epoch_bump,
                };
                self.by_producer.insert(producer_id, begun);
                guard
            }
        }
    }

    pub(super) fn get(&self, producer_id: i64) -> Option<Verification> {
        self.by_producer.get(&producer_id).copied()
    }

    /// Returns whether this is the guard of the producer's verification.
    pub(super) fn matches(&self, producer_id: i64, guard: Option<VerificationGuard>) -> bool {
        guard.is_some_and(|guard| {
            self.get(producer_id)
                .is_some_and(|verification| verification.guard == guard)
        })
    }

    /// Watches a producer until its next append. Returns whether it was being watched already.
    pub(super) fn watch(&mut self, producer_id: i64) -> bool {
        !self.watched.insert(producer_id)
    }

    pub(super) fn is_watched(&self, producer_id: i64) -> bool {
        self.watched.contains(&producer_id)
    }

    /// Clears the producer's verification after a transactional batch or a marker is appended. The
    /// previous transaction's marker does not clear the next transaction's verification, which
    /// already has the marker's epoch.
    pub(super) fn on_append(&mut self, producer_id: i64, producer_epoch: i16, is_marker: bool) {
        if !self.watched.is_empty() {
            self.watched.remove(&producer_id);
        }

        let is_for_next_txn = |verification: &Verification| {
            is_marker
                && verification.supports_epoch_bump
                && verification.producer_epoch == producer_epoch
        };
        if self
            .by_producer
            .get(&producer_id)
            .is_some_and(|verification| !is_for_next_txn(verification))
        {
            self.by_producer.remove(&producer_id);
        }
    }

    pub(super) fn remove_expired(&mut self, now_ms: i64, expiration_ms: i64) {
        self.by_producer
            .retain(|_, verification| now_ms - verification.since_ms < expiration_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_verification_reuses_its_guard() {
        let mut verifications = Verifications::default();
        let guard = verifications.begin(1, 0, 5, false, 0);
        assert_eq!(verifications.begin(1, 0, 3, false, 0), guard);
        assert_eq!(
            verifications
                .get(1)
                .map(|verification| verification.lowest_sequence),
            Some(3)
        );
        assert!(verifications.matches(1, Some(guard)));
        assert!(!verifications.matches(1, None) && !verifications.matches(2, Some(guard)));
        let next = verifications.begin(1, 1, 9, false, 0);
        assert!(next != guard, "a new epoch begins anew");
        assert_eq!(
            verifications
                .get(1)
                .map(|verification| verification.lowest_sequence),
            Some(9)
        );
    }

    #[test]
    fn a_marker_invalidates_the_guard() {
        let mut verifications = Verifications::default();
        let before = verifications.begin(1, 0, 0, false, 0);
        verifications.on_append(1, 0, true);
        let after = verifications.begin(1, 0, 0, false, 0);
        assert!(!verifications.matches(1, Some(before)) && verifications.matches(1, Some(after)));
    }

    #[test]
    fn the_previous_transactions_marker_keeps_the_next_guard() {
        let mut verifications = Verifications::default();
        let guard = verifications.begin(1, 4, 0, true, 0);
        verifications.on_append(1, 4, true);
        assert!(verifications.matches(1, Some(guard)));
        verifications.on_append(1, 4, false);
        assert!(!verifications.matches(1, Some(guard)));
    }

    #[test]
    fn unfinished_verifications_expire() {
        let mut verifications = Verifications::default();
        verifications.begin(1, 0, 0, false, 100);
        verifications.remove_expired(199, 100);
        assert!(verifications.get(1).is_some());
        verifications.remove_expired(200, 100);
        assert!(verifications.get(1).is_none());
    }
}
