//! Keeps the newest records of several partitions that are read forward.
//!
//! A record counts as at least as new as those before it in its partition. That keeps each
//! partition in offset order, and one old timestamp at its end does not hide the other records.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_client_core::ConsumerRecord;

/// The newest records so far. It holds no more than their number, however many partitions it sees.
pub struct Newest {
    count: usize,
    /// The largest timestamp so far in each topic and partition.
    times: HashMap<(Arc<str>, i32), i64>,
    /// The records by that timestamp, and then by partition, offset and topic.
    records: BTreeMap<(i64, i32, i64, Arc<str>), ConsumerRecord>,
}

impl Newest {
    pub fn new(count: usize) -> Newest {
        Newest {
            count,
            times: HashMap::new(),
            records: BTreeMap::new(),
        }
    }

    /// Notes the next record of its partition, and keeps it if it `is_wanted` and new enough.
    pub fn add(&mut self, record: ConsumerRecord, is_wanted: bool) {
        let partition = (Arc::clone(&record.topic), record.partition);
        let time = self.times.entry(partition).or_insert(i64::MIN);
        *time = record.timestamp.max(*time);
        if !is_wanted {
            return;
        }

        let topic = Arc::clone(&record.topic);
        self.records
            .insert((*time, record.partition, record.offset, topic), record);
        if self.records.len() > self.count {
            self.records.pop_first();
        }
    }

    /// Returns the records, with the newest last.
    pub fn into_records(self) -> Vec<ConsumerRecord> {
        self.records.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_client_core::consumer::TimestampType;

    use super::*;

    fn record(partition: i32, offset: i64, timestamp: i64) -> ConsumerRecord {
        ConsumerRecord {
            topic: "t".into(),
            partition,
            offset,
            leader_epoch: None,
            timestamp,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    #[test]
    fn the_newest_records_are_kept_in_partition_order() {
        let mut newest = Newest::new(4);

        // Partition 0's third record has an old timestamp, but must still sort in offset order.
        for (partition, offset, timestamp) in [
            (0, 0, 100),
            (0, 1, 500),
            (0, 2, 3),
            (1, 0, 200),
            (1, 1, 400),
            (1, 2, 600),
            (1, 3, 700),
        ] {
            newest.add(record(partition, offset, timestamp), timestamp != 700);
        }

        let kept = newest
            .into_records()
            .into_iter()
            .map(|record| (record.partition, record.offset));
        assert_eq!(kept.collect::<Vec<_>>(), [(1, 1), (0, 1), (0, 2), (1, 2)]);
    }
}
