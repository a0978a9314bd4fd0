//! Pauses the partitions whose records the target rejects, so that the others continue.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_connect_api::JsonMap;
use tokio::time::Instant;

use super::Task;

impl Task {
    /// Rewinds each affected partition to its first rejected record, and returns those partitions.
    /// `refused` holds ascending indexes into all in-flight records.
    pub(super) fn hold(&mut self, mut refused: &[usize], pause: Duration) -> Vec<JsonMap> {
        let mut firsts = BTreeMap::new();
        let mut start = 0;
        for span in self.in_flight.iter().flatten() {
            let (inside, later) =
                refused.split_at(refused.partition_point(|place| *place < start + span.count));
            if let Some(place) = inside.first() {
                let offset = span.upstream + (place - start) as i64;
                firsts
                    .entry(span.index)
                    .or_insert((offset, if *place == start { span.from } else { offset }));
            }
            refused = later;
            start += span.count;
        }

        for (&index, &(offset, from)) in &firsts {
            let partition = &mut self.partitions[index];
            // An offset without records would tell the worker that the partition has been released.
            partition.next = from;
            partition.passed = offset;
            // Both calls fail only for a partition that is not assigned, and the assignment is
            // fixed.
            let _ = self.consumer.pause(std::slice::from_ref(&partition.id));
            let _ = self.consumer.seek(&partition.id, offset);
            self.held.push((index, Instant::now() + pause));
        }

        firsts
            .keys()
            .map(|index| self.source_partition(*index))
            .collect()
    }

    pub(super) fn release_due(&mut self) {
        for (index, _) in self.held.extract_if(.., |(_, due)| *due <= Instant::now()) {
            let _ = self
                .consumer
                .resume(std::slice::from_ref(&self.partitions[index].id));
        }
    }
}
