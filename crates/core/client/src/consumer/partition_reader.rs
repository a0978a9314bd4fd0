//! A reader whose caller picks the partition to poll next, as Streams does by timestamp.
//!
//! It is a consumer without a group that returns whole responses. Its driver differs in three ways:
//! a full partition buffer does not block other partitions, a new partition's lag is fetched with
//! no wait, and a new partition interrupts a parked fetch. So `fetch.max.wait.ms` can be long, and
//! an idle reader costs almost nothing.

use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchError;
use tokio::sync::futures::Notified;

use super::fetched::CompletedFetch;
use super::settings::Settings;
use super::state::Subscription;
use super::{Consumer, ConsumerError, ConsumerRecord, LentRecord};
use crate::cluster::Cluster;
use crate::config::ClientConfig;
use crate::pool::Use;

/// The age at which a buffered response's lag is considered stale. By then, other partitions may
/// have fetched records newer than this partition's unfetched records.
const MAX_BUFFERED_LAG_AGE: Duration = Duration::from_millis(50);
/// A fetch that takes this much longer than `fetch.max.wait.ms` may never be answered.
const FETCH_OVERDUE_MARGIN: Duration = Duration::from_secs(2);

/// Reads individual partitions through a shared cluster. Fetches use dedicated connections, because
/// a broker processes each connection's requests sequentially.
pub struct PartitionReader(Consumer);

/// The result of polling one partition.
pub enum PartitionPoll {
    Batches(Box<Batches>),
    /// No response is buffered. `lag` is as of the last fetch. It is unknown while fetches fail,
    /// and after a response that was buffered for long.
    Nothing {
        lag: Option<i64>,
    },
}

/// The batches of one partition in one response.
pub struct Batches {
    fetched: CompletedFetch,
    /// The high watermark or last stable offset in the response, depending on the isolation level.
    pub end_offset: Option<i64>,
}

impl PartitionReader {
    /// Starts the reader's tasks. `config` must not name a group.
    pub fn start(
        config: &ClientConfig,
        cluster: &Cluster,
        client_id: &str,
    ) -> Result<PartitionReader, ConsumerError> {
        let settings = Settings {
            polls_by_partition: true,
            ..Settings::new(config)?
        };
        let consumer = Consumer::start(
            settings,
            cluster.with_own_connections(Use::Fetch, config, client_id),
        );
        consumer.shared.state().subscription = Subscription::Manual;
        Ok(PartitionReader(consumer))
    }

    /// Starts reading a partition at `offset`. If the topic's id ever differs from `topic_id`,
    /// `auto.offset.reset` applies.
    pub fn add(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        offset: i64,
        leader_epoch: Option<i32>,
    ) {
        let mut state = self.0.shared.state();
        state.add(partition.clone());
        state.seek(partition, offset, leader_epoch);
        if let Some(assigned) = state.partition_mut(partition) {
            assigned.topic_id = topic_id;
        }
        drop(state);
        self.0.shared.wake.notify_one();
    }

    /// Stops reading a partition.
    pub fn remove(&self, partition: &TopicPartition) {
        self.0.shared.state().remove(partition);
        self.0.shared.wake.notify_one();
    }

    /// Returns the next response of a partition, and starts to fetch the one after it.
    pub fn take(&self, partition: &TopicPartition) -> PartitionPoll {
        let mut state = self.0.shared.state();
        let fetched = state.take_oldest_fetch(partition);
        let Some(assigned) = state.partition_mut(partition) else {
            return PartitionPoll::Nothing { lag: None };
        };

        let end_offset = assigned.high_watermark;
        let age = assigned.answered_at.map(|at| at.elapsed());
        let lag = end_offset.map(|end| (end - assigned.fetch_offset).max(0));
        if fetched.is_some() && lag == Some(0) && age.is_none_or(|age| age > MAX_BUFFERED_LAG_AGE) {
            // An unknown high watermark makes the driver fetch it with no wait.
            assigned.high_watermark = None;
        }
        drop(state);

        match fetched {
            Some(fetched) => {
                self.0.shared.wake.notify_one();
                PartitionPoll::Batches(Box::new(Batches {
                    fetched,
                    end_offset,
                }))
            }
            None => {
                let max_wait = self.0.shared.settings.fetch_max_wait;
                let limit = max_wait.saturating_add(FETCH_OVERDUE_MARGIN);
                PartitionPoll::Nothing {
                    lag: lag.filter(|_| age.is_some_and(|age| age <= limit)),
                }
            }
        }
    }

    /// Returns an error that was not returned yet.
    pub fn take_error(&self) -> Option<ConsumerError> {
        self.0.shared.state().take_new_error()
    }

    /// Returns a future that ends at the first response or error after this call.
    pub fn changed(&self) -> Notified<'_> {
        self.0.shared.ready.notified()
    }
}

impl Batches {
    /// Returns the next record; `None` if there are no more.
    pub fn next_record(&mut self) -> Result<Option<ConsumerRecord>, BatchError> {
        self.fetched.next()
    }

    /// Lends the records of the next batch to `visit`. Returns false if there are no more batches.
    pub fn visit_batch(
        &mut self,
        visit: &mut dyn FnMut(&LentRecord<'_>),
    ) -> Result<bool, BatchError> {
        Ok(self.fetched.visit_batch(visit)?.is_some())
    }

    /// Returns the next offset to read, past any markers and aborted records, and the leader epoch
    /// of the last batch.
    pub fn position(&self) -> (i64, Option<i32>) {
        self.fetched.position()
    }
}
