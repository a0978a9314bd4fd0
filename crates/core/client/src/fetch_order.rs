//! Fair ordering of the partitions in a Fetch request (KIP-74). Source: `PartitionStates`.
//!
//! Partitions share a request's size limit, and only the first non-empty partition may exceed it.
//! Partitions that returned records move to the back, so that busy partitions cannot starve others.

use std::hash::Hash;

use ottla_wire::common::lookup_map::LookupMap;

/// The order in which partitions are listed in a Fetch request.
#[derive(Debug)]
pub struct FetchOrder<K> {
    turns: LookupMap<K, u64>,
    last_turn: u64,
}

impl<K> Default for FetchOrder<K> {
    fn default() -> FetchOrder<K> {
        FetchOrder {
            turns: LookupMap::default(),
            last_turn: 0,
        }
    }
}

impl<K: Eq + Hash + Clone> FetchOrder<K> {
    /// Moves a partition to the back of the queue. Used when it is new or has returned records.
    pub fn move_to_end(&mut self, partition: &K) {
        self.last_turn += 1;
        match self.turns.get_mut(partition) {
            Some(turn) => *turn = self.last_turn,
            None => drop(self.turns.insert(partition.clone(), self.last_turn)),
        }
    }

    /// Appends a partition unless it is already queued.
    pub fn join(&mut self, partition: &K) {
        if !self.turns.contains_key(partition) {
            self.move_to_end(partition);
        }
    }

    /// Sorts a request's entries by queue position. All their partitions must be queued.
    pub fn sort<T>(&self, entries: &mut [T], partition_of: impl Fn(&T) -> &K) {
        entries.sort_by_cached_key(|entry| self.turns.get(partition_of(entry)).copied());
    }

    /// Queues a request's new partitions, and sorts its entries.
    pub fn arrange<T>(&mut self, entries: &mut [T], partition_of: impl Fn(&T) -> &K) {
        entries
            .iter()
            .for_each(|entry| self.join(partition_of(entry)));
        self.sort(entries, partition_of);
    }

    pub fn remove(&mut self, partition: &K) {
        self.turns.remove(partition);
    }

    pub fn retain(&mut self, is_read: impl Fn(&K) -> bool) {
        self.turns.retain(|partition, _| is_read(partition));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_without_records_reaches_the_front() {
        let mut order = FetchOrder::default();
        let mut arranged = |served: &[i32], mut all: Vec<i32>| {
            served
                .iter()
                .for_each(|partition| order.move_to_end(partition));
            order.arrange(&mut all, |partition| partition);
            all
        };
        assert_eq!(arranged(&[], vec![1, 2, 3]), [1, 2, 3]);
        assert_eq!(arranged(&[1, 3], vec![1, 2, 3]), [2, 1, 3]);
        assert_eq!(
            arranged(&[1], vec![0, 1, 2, 3]),
            [2, 3, 1, 0],
            "a new one does not jump the queue"
        );
    }
}
