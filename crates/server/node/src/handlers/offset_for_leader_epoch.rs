//! OffsetForLeaderEpoch, versions 2-4: returns a leader epoch's end offset, used to detect log
//! divergence (KIP-101, KIP-320). Source: `ReplicaManager.lastOffsetForLeaderEpoch`.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::disk_wait::DiskWait;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{ClusterAction, Describe};
use ottla_wire::protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_wire::protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let access = broker.access(ctx).with_cluster_override(ClusterAction);
    let mut topics = Vec::with_capacity(request.topics.len());
    let disk_wait = DiskWait::default();
    for topic in request.topics {
        let mut result = OffsetForLeaderTopicResult {
            topic: topic.topic,
            ..Default::default()
        };
        let allowed = access.check(Describe, Resource::topic(&result.topic));

        for wanted in topic.partitions {
            if request.replica_id < 0 {
                disk_wait
                    .before(broker, &result.topic, wanted.partition)
                    .await;
            }

            let log = allowed
                .and_then(|()| broker.replicas.partition(&result.topic, wanted.partition))
                .and_then(|partition| {
                    partition
                        .check_disk()
                        .and_then(|()| partition.leader_log(wanted.current_leader_epoch))
                });

            let unknown = EpochEndOffset {
                partition: wanted.partition,
                leader_epoch: -1,
                end_offset: -1,
                ..Default::default()
            };

            let answer = match log.map(|log| log.end_offset_for_epoch(wanted.leader_epoch)) {
                Ok(Some((leader_epoch, end_offset))) => EpochEndOffset {
                    leader_epoch,
                    end_offset,
                    ..unknown
                },
                Ok(None) => unknown,
                Err(error) => EpochEndOffset {
                    error_code: error.code(),
                    ..unknown
                },
            };
            result.partitions.push(answer);
        }

        topics.push(result);
    }

    OffsetForLeaderEpochResponse {
        topics,
        ..Default::default()
    }
}
