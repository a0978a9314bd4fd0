//! Sends the Fetch requests of a scan: one to each leader, for any number of topics.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::FetchableTopicResponse;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::admin::IsolationLevel;
use crate::cluster::Cluster;
use crate::consumer::peek::fetch_existing;
use crate::group::classic::BoxFuture;
use crate::pool::Use;

const MAX_RESPONSE_BYTES: i32 = 4 << 20;
/// A broker responds at once unless the records are in tiered storage.
const MAX_WAIT_MS: i32 = 500;

/// Partitions to fetch, each with its topic.
pub type PartitionFetches = Vec<(String, FetchPartition)>;

pub type Fetches = JoinSet<Option<Vec<FetchableTopicResponse>>>;

/// The record source of a scan: a client, or a broker that reads its own leader partitions locally.
pub trait Fetcher: Sync {
    /// Fetches once, and returns the responses received by the deadline, with topic names set.
    fn fetch(
        &self,
        wanted: PartitionFetches,
        isolation: IsolationLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Vec<FetchableTopicResponse>>;
}

pub fn fetch_request(wanted: PartitionFetches, isolation: IsolationLevel) -> FetchRequest {
    FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: MAX_RESPONSE_BYTES,
        isolation_level: isolation as i8,
        topics: by_topic(wanted)
            .into_iter()
            .map(|(topic, partitions)| FetchTopic {
                topic,
                partitions,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

/// Returns the results of the fetches that succeed before the deadline.
pub async fn join_until(mut fetches: Fetches, deadline: Instant) -> Vec<FetchableTopicResponse> {
    let mut topics = Vec::new();
    while let Ok(Some(fetched)) = timeout_at(deadline, fetches.join_next()).await {
        topics.extend(fetched.ok().flatten().unwrap_or_default());
    }
    topics
}

impl Fetcher for Cluster {
    fn fetch(
        &self,
        wanted: PartitionFetches,
        isolation: IsolationLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Vec<FetchableTopicResponse>> {
        // The metadata is fresh, because the caller has just listed these partitions' offsets.
        let metadata = self.metadata();
        let mut by_leader = BTreeMap::<i32, PartitionFetches>::new();
        for (topic, fetch) in wanted {
            if let Some((leader, _)) =
                metadata.leader(&TopicPartition::new(&topic, fetch.partition))
            {
                by_leader.entry(leader).or_default().push((topic, fetch));
            }
        }

        let mut fetches = Fetches::new();
        for (leader, wanted) in by_leader {
            let cluster = self.clone();
            let request = fetch_request(wanted, isolation);
            fetches.spawn(async move {
                let connection = cluster.connection(leader, Use::Fetch).await.ok()?;
                Some(
                    fetch_existing(&cluster, &connection, &request)
                        .await
                        .ok()?
                        .responses,
                )
            });
        }

        Box::pin(join_until(fetches, deadline))
    }
}
