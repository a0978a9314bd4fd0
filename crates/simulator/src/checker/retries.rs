//! Finds the retries that a leader cannot recognize as duplicates, as in Kafka.
//!
//! A producer snapshot holds only the last batch of each producer. So after a start, a leader
//! rejects the retry of an earlier batch as out of order, and the producer writes that batch and
//! the later ones again under a new epoch.

use bytes::Bytes;

use super::{InvariantChecker, Node, PartitionKey, segments};

impl InvariantChecker {
    /// Permits a second copy of the records from a rejected `batch` to the end that the node's log
    /// had at its start, if the batch is in that part and is not its last.
    pub(super) fn on_out_of_order(&mut self, node: &Node, key: PartitionKey, batch: &Bytes) {
        let sent = segments::decode_records(batch);
        let Some(((_, first), &end)) = sent.first().zip(self.ends_at_start.get(&(node.id, key)))
        else {
            return;
        };

        let replica = self.replica(node, key, 0);
        let Some(ledger) = self.ledgers.get_mut(&key) else {
            return;
        };
        let mut stored = replica.iter().chain(&ledger.records);
        if let Some((&offset, _)) = stored.find(|(_, record)| *record == first)
            && offset + (sent.len() as i64) < end
        {
            ledger.repeatable.push(offset..end);
            self.record_coverage("retries that a restarted leader has forgotten");
        }
    }
}
