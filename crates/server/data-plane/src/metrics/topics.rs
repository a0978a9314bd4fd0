//! Counts the records and bytes that pass through each topic, and through all topics together.
//! Source: `BrokerTopicMetrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_wire::common::lookup_map::LookupMap;
use parking_lot::RwLock;

macro_rules! counters {
    ($($name:ident: $metric:literal, $help:literal;)*) => {
        #[derive(Debug, Default)]
        pub(crate) struct TopicCounters {
            $(#[doc = $help] pub(crate) $name: AtomicU64,)*
        }

        /// Each counter's name after `kafka_server_brokertopicmetrics_`, and its help text.
        pub const METRICS: &[(&str, &str)] = &[$(($metric, $help)),*];

        impl TopicCounters {
            /// Returns the counts, in the order of [`METRICS`].
            pub(super) fn read(&self) -> [u64; METRICS.len()] {
                [$(self.$name.load(Ordering::Relaxed)),*]
            }

            fn merge_counts(&self, other: &TopicCounters) {
                $(self.$name.fetch_add(other.$name.load(Ordering::Relaxed), Ordering::Relaxed);)*
            }
        }
    };
}

counters! {
    messages_in: "messagesin", "Records appended.";
    bytes_in: "bytesin", "Bytes of batches appended.";
    bytes_out: "bytesout", "Bytes of batches sent to clients.";
    bytes_rejected: "bytesrejected", "Bytes of batches that were refused.";
    total_produce_requests: "totalproducerequests", "Partitions in Produce requests.";
    failed_produce_requests: "failedproducerequests", "Partitions that Produce failed for.";
    total_fetch_requests: "totalfetchrequests", "Partitions in responses to consumers.";
    failed_fetch_requests: "failedfetchrequests", "Partitions that a consumer could not fetch.";
}

impl TopicCounters {
    /// Records a produce of `bytes` to one partition. `records` is `None` if it was rejected.
    pub(crate) fn produced(&self, bytes: usize, records: Option<usize>) {
        add(&self.total_produce_requests, 1);
        match records {
            Some(records) => {
                add(&self.bytes_in, bytes);
                add(&self.messages_in, records);
            }
            None => {
                add(&self.failed_produce_requests, 1);
                add(&self.bytes_rejected, bytes);
            }
        }
    }

    /// Records a fetch from one partition. `bytes` is `None` if the fetch failed.
    pub(crate) fn fetched(&self, bytes: Option<usize>) {
        add(&self.total_fetch_requests, 1);
        match bytes {
            Some(bytes) => add(&self.bytes_out, bytes),
            None => add(&self.failed_fetch_requests, 1),
        }
    }
}

fn add(counter: &AtomicU64, by: usize) {
    counter.fetch_add(by as u64, Ordering::Relaxed);
}

#[derive(Debug, Default)]
pub struct TopicMetrics {
    by_topic: RwLock<LookupMap<String, Arc<TopicCounters>>>,
    /// The counts of deleted topics, so that the sum over all topics never decreases.
    deleted: TopicCounters,
}

impl TopicMetrics {
    /// Returns a topic's counters. Takes a lock, so call it rarely, and only for existing topics.
    pub(crate) fn of(&self, topic: &str) -> Arc<TopicCounters> {
        if let Some(found) = self.by_topic.read().get(topic) {
            return Arc::clone(found);
        }
        Arc::clone(self.by_topic.write().entry(topic.to_owned()).or_default())
    }

    /// Frees the counters of deleted topics, and keeps their counts in the totals.
    pub fn remove_deleted(&self, exists: impl Fn(&str) -> bool) {
        self.by_topic.write().retain(|topic, counters| {
            let exists = exists(topic);
            if !exists {
                self.deleted.merge_counts(counters);
            }
            exists
        });
    }

    /// Returns the broker-wide totals (including deleted topics) and the counts per existing topic.
    pub fn read(
        &self,
        exists: impl Fn(&str) -> bool,
    ) -> ([u64; METRICS.len()], Vec<(String, [u64; METRICS.len()])>) {
        self.remove_deleted(exists);
        let by_topic = self.by_topic.read();
        let mut topics: Vec<_> = by_topic
            .iter()
            .map(|(topic, counters)| (topic.clone(), counters.read()))
            .collect();
        topics.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut sum = self.deleted.read();
        for (_, counts) in &topics {
            sum.iter_mut()
                .zip(counts)
                .for_each(|(sum, count)| *sum += count);
        }
        (sum, topics)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_freed_without_a_scrape() {
        let metrics = TopicMetrics::default();
        add(&metrics.of("gone").messages_in, 4);
        metrics.remove_deleted(|_| false);
        let (sum, topics) = metrics.read(|_| true);
        assert_eq!((sum[0], topics.len()), (4, 0));
    }

    #[test]
    fn a_deleted_topic_counts_only_in_the_total() {
        let metrics = TopicMetrics::default();
        add(&metrics.of("kept").messages_in, 3);
        add(&metrics.of("gone").messages_in, 4);
        for _ in 0..2 {
            let (sum, topics) = metrics.read(|topic| topic == "kept");
            assert_eq!(sum[0], 7);
            assert_eq!(
                topics
                    .iter()
                    .map(|(topic, counts)| (topic.as_str(), counts[0]))
                    .collect::<Vec<_>>(),
                [("kept", 3)]
            );
        }
        assert_eq!(metrics.of("gone").read()[0], 0);
    }
}
