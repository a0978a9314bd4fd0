//! Lets a test swap its topology, to simulate an application upgrade.

use std::collections::HashMap;

use super::{Queue, TestDriver};
use crate::error::StreamsError;
use crate::topology::Topology;

impl TestDriver {
    /// Commits, and switches to another topology. It restores stores from their changelogs by name,
    /// and resumes at the committed offsets.
    pub fn upgrade(&mut self, topology: impl FnOnce(&Topology)) -> Result<(), StreamsError> {
        self.commit()?;
        let plan = Topology::build(&self.plan.description.application_id, topology)?;
        let places: Vec<_> = self
            .queues
            .iter()
            .map(|queue| self.queue_partition(queue))
            .collect();
        let mut old: HashMap<_, _> = places.into_iter().zip(self.queues.drain(..)).collect();
        self.plan = plan;
        self.slots.clear();
        self.topics.values_mut().for_each(|log| log.queues = None);

        self.run_recording_error(|driver| {
            for at in 0..driver.queues.len() {
                if let Some(Queue {
                    records, committed, ..
                }) = old.remove(&driver.queue_partition(&driver.queues[at]))
                {
                    driver.queues[at].records = records;
                    driver.queues[at].committed = committed;
                }
            }
            driver.restart()
        })
    }

    fn queue_partition(&self, queue: &Queue) -> (String, i32) {
        let slot = &self.slots[queue.task];
        (
            slot.task
                .sources()
                .nth(queue.input)
                .map(|(_, topic)| topic.to_owned())
                .unwrap_or_default(),
            slot.partition,
        )
    }
}
