//! Samples a topic's keys to find out which partitioner placed them, and warns before `--tombstone`
//! sends if that was another one. A tombstone deletes its key only in its own partition.
//!
//! The sample has the first and the last records of several partitions, so it shows both an older
//! and a newer way of partitioning.
//!
//! Invariant: sampling never fails the command, and takes at most [`TIMEOUT`] plus the delay of
//! the network.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Cluster};
use ottla_client_core::{
    ClientConfig, ClientError, ErrorCode, KeyPartitioner, PeekRequest, TopicPartition, peek,
    with_latency_allowance,
};
use tokio::time::timeout;

use super::options::{Input, ProducerArgs};
use crate::partitioner_flag::{PARTITIONERS, Partitioner};

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_PARTITIONS: usize = 32;
/// How many offsets are sampled at each end of a partition.
const OFFSETS_PER_END: i64 = 100;
/// The fetch size per partition. A broker exceeds it to return at least one batch.
const FETCH_BYTES: usize = 64 << 10;

/// Compares existing keys with the producer's partitioner, if that is to place tombstones.
pub(super) async fn check_partitioner(
    session: &mut Session,
    args: &ProducerArgs,
    config: &ClientConfig,
    cluster: &Cluster,
) {
    let (Input::Keys | Input::OneTombstone, Some(topic), None) =
        (&args.input, &args.topic, args.partition)
    else {
        return;
    };

    let mut sample = KeySample::default();
    let problem = sample.take(cluster, topic).await;

    if let Some(warning) = sample.warning(topic, KeyPartitioner::of(config)) {
        session.warn(warning);
    } else if let Some(problem) = problem.filter(|_| sample.keys.is_empty() && !session.quiet()) {
        session.warn(format_args!(
            "cannot check that the keys of topic '{topic}' fit this partitioner: {problem}"
        ));
    }
}

#[derive(Default)]
pub(super) struct KeySample {
    pub(super) partition_count: usize,
    /// The keys that have a value, each with its partition.
    pub(super) keys: BTreeSet<(Vec<u8>, i32)>,
    /// How many of the topic's offsets were not read.
    pub(super) unread_offsets: i64,
}

impl KeySample {
    /// Samples the topic within the time limit. Returns why that failed, if it is worth a notice.
    pub(super) async fn take(&mut self, cluster: &Cluster, topic: &str) -> Option<String> {
        let limit = with_latency_allowance(cluster, TIMEOUT);
        match timeout(limit, self.read(cluster, topic)).await {
            // Most producers may not read their topics, and would get this notice at every run.
            Ok(Err(error)) if !error.is(ErrorCode::TopicAuthorizationFailed) => {
                Some(error.to_string())
            }
            Ok(_) => None,
            Err(_) => Some("reading them timed out".to_owned()),
        }
    }

    /// Samples the topic. After an error or a cancellation, the keys read so far remain.
    async fn read(&mut self, cluster: &Cluster, topic: &str) -> Result<(), ClientError> {
        // The send loop reports or creates a missing topic.
        let Ok(metadata) = cluster.topic(topic, AutoCreate::Never).await else {
            return Ok(());
        };
        self.partition_count = metadata.partitions.len();
        if self.partition_count < 2 {
            return Ok(());
        }

        let admin = Admin::new(cluster.clone());
        let list = async |spec| {
            let with_leader = metadata
                .partitions
                .iter()
                .filter(|info| info.leader.is_some());
            let specs = with_leader
                .map(|info| (TopicPartition::new(topic, info.partition), spec))
                .collect();
            admin
                .list_offsets(&specs, IsolationLevel::ReadCommitted)
                .await
        };
        let (starts, ends) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));

        let mut oldest = Vec::new();
        let mut newest = Vec::new();
        for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
            let start = start?.offset;
            let end = end?.offset;
            self.unread_offsets += end - start;
            if start >= end || oldest.len() == MAX_PARTITIONS {
                continue;
            }

            let request = |offset| PeekRequest {
                partition: partition.partition,
                offset,
                max_bytes: FETCH_BYTES,
            };
            oldest.push(request(start));
            if end - OFFSETS_PER_END > start {
                newest.push(request(
                    (end - OFFSETS_PER_END).max(start + OFFSETS_PER_END),
                ));
            }
        }

        self.fetch(cluster, topic, oldest).await?;
        self.fetch(cluster, topic, newest).await
    }

    /// Adds the records of one fetch from each of the `wanted` partitions.
    async fn fetch(
        &mut self,
        cluster: &Cluster,
        topic: &str,
        mut wanted: Vec<PeekRequest>,
    ) -> Result<(), ClientError> {
        let max_bytes = MAX_PARTITIONS * FETCH_BYTES;

        // Each round returns at least one partition.
        while !wanted.is_empty() {
            let peeked = peek(
                cluster,
                topic,
                &wanted,
                max_bytes,
                IsolationLevel::ReadCommitted,
            );
            for mut batches in peeked.await? {
                let partition = batches.partition();
                let request = wanted
                    .extract_if(.., |request| request.partition == partition)
                    .next();
                let first_offset = request.map_or(0, |request| request.offset);

                // The first batch may start earlier, even with records that were deleted.
                let records = std::iter::from_fn(|| batches.next_record().ok()?)
                    .skip_while(|record| record.offset < first_offset);
                for record in records.take(OFFSETS_PER_END as usize) {
                    self.unread_offsets -= 1;

                    // librdkafka sends an empty key to any partition.
                    let Some(key) = record.key.filter(|key| !key.is_empty()) else {
                        continue;
                    };
                    // A tombstone is no evidence, because it may be in the wrong partition itself.
                    if record.value.is_some() {
                        self.keys.insert((key.to_vec(), partition));
                    } else {
                        self.keys.remove(&(key.to_vec(), partition));
                    }
                }
            }
        }
        Ok(())
    }

    /// Counts the keys that are not where `choose` puts them.
    fn misplaced(&self, choose: impl Fn(&[u8], usize) -> Option<i32>) -> usize {
        self.keys
            .iter()
            .filter(|(key, partition)| choose(key, self.partition_count) != Some(*partition))
            .count()
    }

    /// Returns the partitioners that would have placed every sampled key where it is.
    pub(super) fn fitting(&self) -> Vec<Partitioner> {
        let fits = |(.., hash): &Partitioner| {
            self.misplaced(|key, count| Some(hash.partition(key, count))) == 0
        };
        PARTITIONERS.into_iter().filter(fits).collect()
    }

    /// Returns a warning if tombstones from `partitioner` would miss any of the sampled keys.
    fn warning(&self, topic: &str, partitioner: KeyPartitioner) -> Option<String> {
        let missed = self.misplaced(|key, count| partitioner.partition(Some(key), count));
        if missed == 0 {
            return None;
        }

        let advice = match self.fitting().first() {
            Some((name, ..)) => {
                format!("send the tombstones with --partitioner {name}, which fits all of them")
            }
            None => format!(
                "no partitioner fits all of them, as when partitions were added or producers \
                 choose them in different ways: run 'ottla consume {topic} --all-partitions \
                 --verbose --key KEY', and send a tombstone to each partition that it shows, with \
                 --partition"
            ),
        };
        Some(format!(
            "tombstones would miss {missed} of {} sampled keys of topic '{topic}', which are in \
             other partitions; {advice}",
            self.keys.len()
        ))
    }
}
