//! Looks up each group's next unread record, to compute time lag and skip transaction markers.
//!
//! Each lookup is cached until the group commits a new offset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::BoxFuture;
use ottla_client_core::admin::IsolationLevel;
use ottla_client_core::lag::{
    Fetcher, Fetches, PartitionFetches, Position, Scanner, fetch_request, join_until,
};
use ottla_data_plane::context::Broker;
use ottla_data_plane::inter_broker::LeaderLocation;
use ottla_log::storage::log::FetchIsolation;
use ottla_replication::leader_session::DEBUGGING_REPLICA;
use ottla_replication::replicas::Replicas;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use ottla_wire::protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use ottla_wire::protocol::records::Records;
use tokio::time::Instant;

/// The time and byte limits of one scrape.
const TIMEOUT: Duration = Duration::from_millis(500);
const MAX_BYTES: usize = 4 << 20;
/// The retry interval for a topic that a leader did not authorize this broker to read.
const DENIAL_RETRY: Duration = Duration::from_secs(3600);

/// Fills in the next records. Each element of `readers` has the positions of a group in one topic.
pub(super) async fn look_up(broker: &Broker, readers: Vec<&mut Vec<(TopicPartition, Position)>>) {
    let mut cache = broker.metrics.next_records.lock().await;
    let cache = &mut *cache;
    if cache
        .denied_since
        .is_none_or(|since| since.elapsed() > DENIAL_RETRY)
    {
        cache.denied = BTreeSet::new();
        cache.denied_since = Some(Instant::now());
    }

    // Look up each group's most lagging partition per topic first, in case a scrape limit is hit.
    let mut largest = Vec::new();
    let mut others = Vec::new();
    for positions in readers {
        positions.sort_by_key(|(_, position)| std::cmp::Reverse(position.unread()));
        for (rank, (partition, position)) in positions.iter_mut().enumerate() {
            let key = (partition.clone(), position.committed);
            position.set_log(position.log, cache.positions.get(&key));
            let list = if rank == 0 { &mut largest } else { &mut others };
            list.push((&*partition, position));
        }
    }

    let fetcher = LeaderFetcher(broker);
    let mut scanner = Scanner::new(&fetcher, TIMEOUT, MAX_BYTES, &mut cache.denied);
    scanner.find_next_records(&mut largest).await;
    scanner.find_next_records(&mut others).await;
    let behind = largest
        .into_iter()
        .chain(others)
        .filter(|(_, position)| position.offset_lag() > Some(0));
    cache.positions = behind
        .map(|(partition, position)| ((partition.clone(), position.committed), *position))
        .collect::<BTreeMap<_, _>>();
}

/// Fetches from this broker's logs, and from the other leaders.
struct LeaderFetcher<'a>(&'a Broker);

impl Fetcher for LeaderFetcher<'_> {
    fn fetch(
        &self,
        wanted: PartitionFetches,
        isolation: IsolationLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Vec<FetchableTopicResponse>> {
        let mut local = Vec::new();
        let mut by_leader = BTreeMap::<i32, PartitionFetches>::new();
        for (topic, fetch) in wanted {
            match self.0.inter_broker.leader(&topic, fetch.partition) {
                Some(LeaderLocation::ThisBroker) => local.push((topic, fetch)),
                Some(LeaderLocation::Other(leader)) => {
                    by_leader.entry(leader).or_default().push((topic, fetch))
                }
                None => {}
            }
        }

        let mut fetches = Fetches::new();
        let image = self.0.image();
        for (leader, wanted) in by_leader {
            let brokers = Arc::clone(&self.0.inter_broker);
            let mut request = fetch_request(wanted, isolation);

            // This id keeps the fetch out of the leader's topic metrics.
            request.replica_state.replica_id = DEBUGGING_REPLICA;

            // Recent versions of Fetch have topic ids instead of names.
            let mut names = BTreeMap::new();
            for topic in &mut request.topics {
                topic.topic_id = image
                    .topics
                    .topic(&topic.topic)
                    .map(|known| known.id)
                    .unwrap_or_default();
                names.insert(topic.topic_id, topic.topic.clone());
            }

            fetches.spawn(async move {
                let mut topics = brokers.call(leader, &request).await.ok()?.responses;
                for topic in topics.iter_mut().filter(|topic| topic.topic.is_empty()) {
                    topic.topic = names.get(&topic.topic_id)?.clone();
                }
                Some(topics)
            });
        }

        let replicas = Arc::clone(&self.0.replicas);
        fetches.spawn_blocking(move || {
            let mut topics = Vec::new();
            let mut bytes = 0;
            for (topic, fetch) in local {
                if bytes >= MAX_BYTES || Instant::now() + TIMEOUT / 5 >= deadline {
                    break;
                }
                let Some(data) = read_local(&replicas, &topic, &fetch, isolation) else {
                    continue;
                };
                bytes += data.records.as_ref().map_or(0, Records::len);
                topics.push(FetchableTopicResponse {
                    topic,
                    partitions: vec![data],
                    ..Default::default()
                });
            }

            Some(topics)
        });

        Box::pin(join_until(fetches, deadline))
    }
}

/// Returns `None` if the disk is stalled, or if the records are only in tiered storage.
fn read_local(
    replicas: &Replicas,
    topic: &str,
    fetch: &FetchPartition,
    isolation: IsolationLevel,
) -> Option<PartitionData> {
    let partition = replicas
        .partition(topic, fetch.partition)
        .ok()
        .filter(|partition| !partition.is_stalled())?;
    let log = partition.log().ok()?;
    let max_bytes = usize::try_from(fetch.partition_max_bytes).ok()?;

    let isolation = match isolation {
        IsolationLevel::ReadCommitted => FetchIsolation::TransactionCommitted,
        IsolationLevel::ReadUncommitted => FetchIsolation::HighWatermark,
    };
    let bytes = log
        .read_verified_up_to(fetch.fetch_offset, max_bytes, isolation)
        .ok()?;

    let aborted = log
        .read(fetch.fetch_offset, max_bytes, true, isolation)
        .ok()?
        .aborted_transactions
        .unwrap_or_default();
    let aborted = aborted.iter().map(|transaction| AbortedTransaction {
        producer_id: transaction.producer_id,
        first_offset: transaction.first_offset,
        ..Default::default()
    });
    Some(PartitionData {
        partition_index: fetch.partition,
        records: Some(Records::Bytes(bytes)),
        aborted_transactions: Some(aborted.collect()),
        ..Default::default()
    })
}
