//! Hands partitions over to other in-sync replicas, and finds out whether those can take them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::directory;
use ottla_log::storage::has_room;
use ottla_replication::partition::Partition;
use ottla_server_common::concurrent::run_concurrently;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::TaggedField;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_wire::protocol::messages::{DescribeLogDirsRequest, MetadataRequest};
use tokio::time::timeout;

use crate::handlers::describe_log_dirs::WRITE_TEST_TAG;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Assigns this broker's replicas to the LOST directory. Any controller, including Kafka's, then
/// removes them from the ISRs and elects other leaders. They can rejoin once
/// [`super::directories`] reports their real directories.
pub(super) async fn leave_isrs(broker: &Broker, partitions: &[Arc<Partition>]) -> ErrorCode {
    let replicas: Vec<_> = partitions
        .iter()
        .map(|partition| {
            let index = partition.topic_partition().partition;
            (partition.topic_id(), index, directory::LOST)
        })
        .collect();
    let response = timeout(
        REQUEST_TIMEOUT,
        broker.controller.assign_directories(&replicas),
    )
    .await;
    response.map_or(ErrorCode::RequestTimedOut, |response| {
        ErrorCode::from_code(response.error_code)
    })
}

/// For each broker that has responded, its replicas on disks that take writes. `None` stands for
/// all, if the broker denies the request.
pub(super) struct Successors(BTreeMap<i32, Option<WritableDisks>>);

struct WritableDisks {
    count: usize,
    replicas: BTreeSet<TopicPartition>,
}

impl Successors {
    /// Has the brokers test their disks. The followers of a stalled leader write nothing, so they
    /// would not know that their storage has paused too.
    pub(super) async fn ask(broker: &Broker, ids: BTreeSet<i32>) -> Successors {
        let ask = |id: i32| async move {
            let mut request = DescribeLogDirsRequest {
                topics: None,
                ..Default::default()
            };
            request.unknown_tagged_fields.push(TaggedField {
                tag: WRITE_TEST_TAG,
                data: Bytes::new(),
            });

            let call = broker.inter_broker.call_even_if_fenced(id, &request);
            let dirs = timeout(REQUEST_TIMEOUT, call).await.ok()??.results;
            let is_denied = dirs.is_empty();
            Some((id, (!is_denied).then(|| WritableDisks::of(dirs))))
        };

        let answers = run_concurrently(Vec::from_iter(ids), ask).await;
        Successors(answers.into_iter().flatten().collect())
    }

    pub(super) fn can_take(&self, id: i32, name: &TopicPartition) -> bool {
        self.0.get(&id).is_some_and(|disks| {
            disks
                .as_ref()
                .is_none_or(|disks| disks.replicas.contains(name))
        })
    }

    /// Returns whether a broker has responded that none of its disks takes writes.
    pub(super) fn is_troubled(&self, id: i32) -> bool {
        matches!(self.0.get(&id), Some(Some(WritableDisks { count: 0, .. })))
    }

    /// Returns whether a healthy broker knows this one as fenced.
    pub(super) async fn have_fenced(&self, broker: &Broker) -> bool {
        let Some(id) = self.0.keys().copied().find(|&id| !self.is_troubled(id)) else {
            return false;
        };
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            ..Default::default()
        };
        let response = timeout(
            REQUEST_TIMEOUT,
            broker.inter_broker.call_even_if_fenced(id, &request),
        )
        .await;
        response.ok().flatten().is_some_and(|response| {
            response
                .brokers
                .iter()
                .all(|listed| listed.node_id != broker.node_id())
        })
    }
}

impl WritableDisks {
    fn of(mut dirs: Vec<DescribeLogDirsResult>) -> WritableDisks {
        dirs.retain(|dir| {
            // A directory that failed the test write reports its sizes as -1.
            let total_bytes = u64::try_from(dir.total_bytes).ok();
            let usable_bytes = u64::try_from(dir.usable_bytes).ok();
            total_bytes.zip(usable_bytes).is_some_and(has_room)
        });

        let mut replicas = BTreeSet::new();
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            let current = topic
                .partitions
                .iter()
                .filter(|replica| !replica.is_future_key);
            replicas.extend(
                current.map(|replica| {
                    TopicPartition::new(topic.name.clone(), replica.partition_index)
                }),
            );
        }
        WritableDisks {
            count: dirs.len(),
            replicas,
        }
    }
}
