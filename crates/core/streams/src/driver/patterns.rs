//! Lets the test driver's tasks read the topics that match a pattern.

use super::{Queue, TestDriver};
use crate::error::StreamsError;
use crate::task::Task;

impl TestDriver {
    /// Sets each pattern's task count to the highest partition count of any possible match.
    pub(super) fn widen_patterns(&mut self) -> Result<(), StreamsError> {
        for (topic, count) in self.partitions.clone() {
            if let Some(input) = self.plan.description.matching(&topic)? {
                let name = self.plan.description.pattern_name(input);
                self.partitions
                    .insert(name.to_owned(), count.max(self.partitions_in(name)));
            }
        }
        Ok(())
    }

    /// Subscribes to a topic if it matches a pattern and is not already subscribed.
    pub(super) fn subscribe(&mut self, topic: &str) -> Result<(), StreamsError> {
        let is_read = self
            .topics
            .get(topic)
            .is_some_and(|log| log.queues.is_some());
        let Some((subtopology, pattern)) = (if is_read {
            None
        } else {
            self.plan.description.matching(topic)?
        }) else {
            return Ok(());
        };

        self.topics.entry(topic.to_owned()).or_default().queues = Some(self.queues.len());
        let partitions = self.partitions_in(topic);
        for (task, slot) in self
            .slots
            .iter_mut()
            .enumerate()
            .filter(|(_, slot)| slot.subtopology == subtopology)
            .take(partitions)
        {
            let input = slot.task.input_for(pattern, topic);
            slot.queues.push(Some(self.queues.len()));
            self.queues.push(Queue {
                task,
                input,
                records: Vec::new(),
                next: 0,
                committed: None,
            });
        }

        Ok(())
    }

    /// Subscribes a replacement task to the same topics, in the same order.
    pub(super) fn resubscribe(&self, slot: usize, successor: &mut Task) {
        for (source, topic) in self.slots[slot].task.sources() {
            successor.input_for(source, topic);
        }
    }
}
