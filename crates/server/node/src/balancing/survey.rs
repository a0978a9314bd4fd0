//! Builds the balancer's cluster model from the metadata and the brokers' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_balance::throttle_markers::{self, CONTROLLER_MARK, FOLLOWER, REPLICA_LIST_CONFIGS};
use ottla_balance::{
    Broker, Cause, Cluster, Directory, Partition, PartitionName, ProduceRateMeter, StoredReplica,
};
use ottla_control_plane::balancing::poll::{self, BrokerReport};
use ottla_control_plane::config::balancer::BalancerConfig;
use ottla_controller::balancer::original_and_target_replicas;
use ottla_controller::directories::is_cordoned;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};

/// For each partition, the brokers that are moving it between log directories.
type DirMoves<'a> = BTreeMap<(&'a str, i32), Vec<i32>>;

/// Builds the cluster model. `min_isr` is this node's default; `meter` is fed the leaders' offsets.
pub(super) fn build_cluster_model(
    image: &MetadataImage,
    reports: &BTreeMap<i32, BrokerReport>,
    config: &BalancerConfig,
    min_isr: i32,
    meter: &mut ProduceRateMeter,
    now: Duration,
) -> Cluster {
    let mut dir_moves = DirMoves::new();
    for (&id, report) in reports {
        for (topic, replicas) in report.directories.iter().flat_map(|dir| &dir.topics) {
            for future in replicas.iter().filter(|replica| replica.is_future) {
                dir_moves
                    .entry((topic, future.partition))
                    .or_default()
                    .push(id);
            }
        }
    }

    let min_isr = reports
        .values()
        .map(|report| report.min_isr)
        .fold(min_isr, i32::max)
        .unsigned_abs() as usize;
    let mut cluster = Cluster::new(partitions(image, config, min_isr, &dir_moves));

    for broker in image.cluster.brokers.values() {
        let report = reports
            .get(&broker.id)
            .filter(|report| broker.is_active() && !report.directories.is_empty());
        let directories = report.map(|report| {
            report
                .directories
                .iter()
                .map(|dir| directory(&cluster, broker.id, dir, meter, now))
                .collect()
        });

        cluster.add(
            broker.id,
            Broker {
                rack: broker.rack.clone(),
                is_running: broker.is_active(),
                is_cordoned: is_cordoned(broker),
                directories,
            },
        );
    }

    cluster.is_current = true;
    meter.expire(now);
    cluster.set_rates(&|name| meter.rate(name));
    cluster
}

/// Converts every partition in the metadata to the balancer's model.
fn partitions(
    image: &MetadataImage,
    config: &BalancerConfig,
    default_min_isr: usize,
    dir_moves: &DirMoves<'_>,
) -> Vec<Partition> {
    let counts = image.topics.iter().map(|topic| topic.partition_count());
    let mut partitions = Vec::with_capacity(counts.sum());

    for topic in image.topics.iter() {
        let configs = image.configs.resource(&ConfigResource::topic(&topic.name));
        let value = |name: &str| {
            configs
                .and_then(|configs| configs.get(name))
                .map_or("", |text| text.trim())
        };
        let own = throttle_markers::entries(value(FOLLOWER.replicas))
            .filter(|entry| throttle_markers::has_marker(CONTROLLER_MARK, entry));
        let marked: BTreeSet<(i32, i32)> = own
            .filter_map(throttle_markers::parse_entry)
            .collect::<BTreeSet<_>>();
        let unthrottled = REPLICA_LIST_CONFIGS
            .into_iter()
            .any(|list| throttle_markers::is_wildcard(value(list)))
            .then_some(Cause::ThrottlesAll);
        let name = Arc::<str>::from(topic.name.as_str());

        let is_excluded = config.excludes(&topic.name);
        let min_isr = value("min.insync.replicas")
            .parse()
            .unwrap_or(default_min_isr);
        for (&index, partition) in &topic.partitions {
            let (replicas, target) = original_and_target_replicas(partition);
            let receivers = if partition.is_reassigning() {
                Some(&partition.adding_replicas)
            } else {
                dir_moves.get(&(topic.name.as_str(), index))
            };

            partitions.push(Partition {
                name: PartitionName {
                    topic: Arc::clone(&name),
                    partition: index,
                },
                replicas,
                target: partition.is_reassigning().then_some(target),
                leader: partition.has_leader().then_some(partition.leader),
                isr: partition.isr.clone(),
                offline: partition.offline_replicas(&image.cluster, |_| true),
                is_marked: receivers.is_some_and(|ids| {
                    !ids.is_empty() && ids.iter().all(|id| marked.contains(&(index, *id)))
                }),
                unthrottled,
                min_isr,
                is_excluded,
                ..Partition::default()
            });
        }
    }

    partitions
}

fn directory(
    cluster: &Cluster,
    id: i32,
    report: &poll::DirectoryReport,
    meter: &mut ProduceRateMeter,
    now: Duration,
) -> Directory {
    let mut replicas = Vec::new();
    for (topic, replica) in report
        .topics
        .iter()
        .flat_map(|(topic, replicas)| replicas.iter().map(move |replica| (topic, replica)))
    {
        let Some(position) = cluster.position(topic, replica.partition) else {
            continue;
        };
        replicas.push(StoredReplica {
            partition: position,
            size: replica.size,
            is_future: replica.is_future,
        });

        let partition = &cluster.partitions()[position];
        if partition.leader == Some(id) && !replica.is_future && replica.size > 0 {
            meter.observe(
                now,
                &partition.name,
                replica.start..replica.end,
                replica.size,
            );
        }
    }

    let space = (report.total_bytes > 0).then_some((report.total_bytes, report.usable_bytes));
    Directory {
        path: report.path.clone(),
        space,
        is_offline: report.is_offline,
        is_cordoned: report.is_cordoned,
        replicas,
    }
}
