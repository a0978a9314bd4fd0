//! Partition sizes including tiered storage. DescribeLogDirs counts only the local part.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_tiered_storage::report::{self, TierReport, TierSizes};
use ottla_wire::common::topic_partition::by_topic;
use ottla_wire::protocol::messages::DescribeLogDirsRequest;
use ottla_wire::protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;

use super::offset_ranges::{list, without_leaders};

/// Returns the tiered storage sizes that the leaders report. Apache Kafka reports none.
pub async fn tier_sizes(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> BTreeMap<TopicPartition, TierSizes> {
    let mut sizes = BTreeMap::new();
    if partitions.is_empty() {
        return sizes;
    }

    let leaders = admin.cluster().leaders(partitions).await;
    let by_leader = by_topic(
        leaders
            .into_iter()
            .zip(partitions)
            .filter_map(|(leader, partition)| Some((leader.ok()?.0, partition.clone()))),
    );

    for (leader, led) in by_leader {
        let topic = |(topic, partitions)| DescribableLogDirTopic {
            topic,
            partitions,
            ..Default::default()
        };
        let topics = by_topic(
            led.into_iter()
                .map(|partition| (partition.topic, partition.partition)),
        )
        .into_iter()
        .map(topic)
        .collect();
        let mut request = DescribeLogDirsRequest {
            topics: Some(topics),
            ..Default::default()
        };
        report::add_request_tag(&mut request.unknown_tagged_fields);

        let response = admin.cluster().send_to(leader, &request).await;
        let report = response
            .ok()
            .and_then(|response| TierReport::from_fields(&response.unknown_tagged_fields))
            .unwrap_or_default();
        sizes.extend(
            report
                .partitions
                .into_iter()
                .filter_map(|(name, report)| Some((name, report.sizes?))),
        );
    }

    sizes
}

/// Returns each partition's size on its leader. Empty without Describe permission on the cluster.
pub async fn partition_sizes(
    admin: &Admin,
    leaders: &[(TopicPartition, i32)],
) -> BTreeMap<TopicPartition, i64> {
    let brokers: BTreeSet<i32> = leaders.iter().map(|(_, leader)| *leader).collect();
    let partitions = without_leaders(leaders);
    let described = admin
        .describe_log_dirs(&Vec::from_iter(brokers), Some(&partitions))
        .await;

    let size = |(partition, leader): &(TopicPartition, i32)| {
        let mut replicas = described
            .get(leader)?
            .as_ref()
            .ok()?
            .values()
            .filter_map(|directory| directory.replicas.get(partition));
        Some((
            partition.clone(),
            replicas.find(|replica| !replica.is_future)?.size,
        ))
    };
    let mut sizes = leaders.iter().filter_map(size).collect::<BTreeMap<_, _>>();
    add_remote_bytes(admin, &mut sizes).await;
    sizes
}

/// Adds the remote bytes to local sizes, and removes partitions whose total is unknown.
pub async fn add_remote_bytes(admin: &Admin, sizes: &mut BTreeMap<TopicPartition, i64>) {
    // Querying in this order ensures that retention cannot make a local partition look tiered.
    let partitions = Vec::from_iter(sizes.keys().cloned());
    let local_starts = list(admin, &partitions, OffsetSpec::EarliestLocal).await;
    let starts = list(admin, &partitions, OffsetSpec::Earliest).await;
    let mut partly_remote = Vec::new();

    for (partition, start) in starts {
        if matches!(
            (start, local_starts.get(&partition)),
            (Ok(start), Some(Ok(local))) if start.offset < local.offset
        ) {
            sizes.remove(&partition);
            partly_remote.push(partition);
        }
    }

    for (partition, tiers) in tier_sizes(admin, &partly_remote).await {
        sizes.insert(partition, i64::try_from(tiers.total()).unwrap_or(i64::MAX));
    }
}
