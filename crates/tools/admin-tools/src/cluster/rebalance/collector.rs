//! Collects the cluster state that the balancer needs for a plan.
//!
//! Invariant: only the metadata is required. A broker that does not report its sizes or offsets
//! delays a snapshot by a few seconds at most.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_balance::throttle_markers::{self, REPLICA_LIST_CONFIGS};
use ottla_balance::{
    Broker, Cause, Cluster, Directory, Partition, PartitionName, ProduceRateMeter, StoredReplica,
};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConfigResource, IsolationLevel, LogDirDescription, OffsetSpec,
};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::clamp_size;
use ottla_operations::reassignment::guard;
use ottla_operations::reassignment::stalls::MIN_ISR;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Request;
use crate::cluster::throttles::Throttles;
use crate::moves::check_brokers_listed;

/// The default timeout for a broker's sizes or offsets. `--timeout` overrides it.
const BROKER_TIMEOUT: Duration = Duration::from_secs(10);
/// The refresh interval for topic configs and offsets.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// A one-shot run samples offsets for this long, or longer if writes reach `BUSY_BYTES_PER_SEC`
/// bytes a second.
const SAMPLE_TIME: Duration = Duration::from_secs(1);
const BUSY_BYTES_PER_SEC: u64 = 64 << 10;

const TIERED_CONFIG: &str = "remote.storage.enable";

type Directories = BTreeMap<String, LogDirDescription>;

/// The topic configs that constrain replica moves.
#[derive(Clone, Copy)]
struct TopicRules {
    min_isr: usize,
    is_tiered: bool,
    unthrottled: Option<Cause>,
}

const FALLBACK_RULES: TopicRules = TopicRules {
    min_isr: 0,
    is_tiered: false,
    unthrottled: Some(Cause::Unreadable),
};

pub(super) struct StateCollector {
    began: Instant,
    ignores_racks: bool,
    excluded: Vec<Pattern>,
    broker_timeout: Duration,
    rules: BTreeMap<String, TopicRules>,
    meter: ProduceRateMeter,
    refreshed: Option<Instant>,
    /// The live brokers in the last snapshot.
    pub(super) running: BTreeSet<i32>,
}

pub(super) fn topic_partition(name: &PartitionName) -> TopicPartition {
    TopicPartition::new(&*name.topic, name.partition)
}

impl StateCollector {
    pub(super) fn new(request: &Request, broker_timeout: Option<Duration>) -> StateCollector {
        let began = Instant::now();
        let broker_timeout = broker_timeout.unwrap_or(BROKER_TIMEOUT);
        StateCollector {
            began,
            ignores_racks: request.ignores_racks,
            excluded: request
                .excluded
                .iter()
                .map(|(_, pattern)| pattern.clone())
                .collect(),
            broker_timeout,
            rules: BTreeMap::new(),
            meter: ProduceRateMeter::default(),
            refreshed: None,
            running: BTreeSet::new(),
        }
    }

    fn excludes(&self, topic: &str) -> bool {
        self.excluded
            .iter()
            .any(|pattern| pattern.is_match(topic).unwrap_or(true))
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Takes the first cluster snapshot, including a traffic sample.
    pub(super) async fn first_snapshot(
        &mut self,
        admin: &Admin,
        throttles: &Throttles,
    ) -> anyhow::Result<Cluster> {
        let cluster = self.look(admin, throttles).await?;
        if self.running.len() < 2
            || cluster
                .partitions()
                .iter()
                .all(|partition| partition.size == 0)
        {
            return Ok(cluster);
        }
        sleep(SAMPLE_TIME).await;
        self.measure_traffic(admin, &cluster).await;
        let total_rate = cluster
            .partitions()
            .iter()
            .map(|partition| self.meter.rate(&partition.name))
            .fold(0, u64::saturating_add);
        if total_rate < BUSY_BYTES_PER_SEC {
            return Ok(cluster);
        }

        // A busy cluster gets a longer sample, and a new snapshot.
        drop(cluster);
        sleep(REFRESH_INTERVAL - SAMPLE_TIME).await;
        self.refreshed = None;
        self.look(admin, throttles).await
    }

    /// Takes a snapshot of the cluster. Topic configs and traffic are refreshed only every
    /// `REFRESH_INTERVAL`.
    pub(super) async fn look(
        &mut self,
        admin: &Admin,
        throttles: &Throttles,
    ) -> anyhow::Result<Cluster> {
        let registered = RegisteredBrokers::fetch(admin).await?;
        self.running = registered.running();
        let mut directories = self.directories(admin).await;

        // The metadata does not say which replicas a move adds, and a move may begin or end
        // meanwhile.
        let mut under_way = admin.list_partition_reassignments(None).await?;
        let placements = guard::placements(admin).await?;
        let metadata = admin.cluster().metadata();
        under_way.append(&mut admin.list_partition_reassignments(None).await?);
        check_brokers_listed(&registered, &placements, &[])?;

        let is_refresh_due = self
            .refreshed
            .is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL);
        let topics = placements
            .iter()
            .map(|placement| placement.partition.topic.as_str())
            .collect::<BTreeSet<_>>();
        self.read_rules(admin, topics, is_refresh_due).await?;

        // For each partition, the brokers that are moving it between their own log directories.
        let mut shifts: BTreeMap<&TopicPartition, Vec<i32>> = BTreeMap::new();
        for (id, directory) in directories
            .iter()
            .flat_map(|(id, all)| all.values().map(move |directory| (*id, directory)))
        {
            directory
                .replicas
                .iter()
                .filter(|(_, replica)| replica.is_future)
                .for_each(|(partition, _)| shifts.entry(partition).or_default().push(id));
        }

        let mut partitions = Vec::with_capacity(placements.len());
        let mut topic = Arc::<str>::from("");
        let mut is_excluded = false;
        for placement in placements {
            let key = &placement.partition;
            if *topic != *key.topic {
                topic = key.topic.as_str().into();
                is_excluded = self.excludes(&key.topic);
            }

            let TopicRules {
                min_isr,
                unthrottled,
                ..
            } = self
                .rules
                .get(&key.topic)
                .copied()
                .unwrap_or(FALLBACK_RULES);

            let described = metadata
                .topic(&key.topic)
                .and_then(|topic| topic.partitions.get(usize::try_from(key.partition).ok()?));
            let mut partition = Partition {
                name: PartitionName {
                    topic: Arc::clone(&topic),
                    partition: key.partition,
                },
                replicas: placement.replicas,
                leader: placement.leader,
                isr: placement.isr,
                offline: described
                    .map(|partition| partition.offline_replicas.clone())
                    .unwrap_or_default(),
                min_isr,
                unthrottled,
                is_excluded,
                ..Partition::default()
            };

            partition.is_marked = shifts
                .get(key)
                .is_some_and(|brokers| brokers.iter().all(|id| throttles.owns_throttle(key, *id)));

            if let Some(reassignment) = under_way.get(key) {
                let without = |left_out: &[i32]| {
                    reassignment
                        .replicas
                        .iter()
                        .copied()
                        .filter(|id| !left_out.contains(id))
                        .collect::<Vec<_>>()
                };
                partition.replicas = without(&reassignment.adding_replicas);
                partition.target = Some(without(&reassignment.removing_replicas));
                partition.is_marked = !reassignment.adding_replicas.is_empty()
                    && reassignment
                        .adding_replicas
                        .iter()
                        .all(|id| throttles.owns_throttle(key, *id));
            }

            partitions.push(partition);
        }

        let mut cluster = Cluster::new(partitions);
        for broker in registered.all() {
            let directories = directories.remove(&broker.id).map(|all| {
                all.into_iter()
                    .map(|(path, description)| directory(&cluster, path, description))
                    .collect()
            });
            let rack = broker.rack.clone().filter(|_| !self.ignores_racks);

            cluster.add(
                broker.id,
                Broker {
                    rack,
                    is_running: !broker.is_fenced,
                    is_cordoned: false,
                    directories,
                },
            );
        }

        if is_refresh_due {
            self.measure_traffic(admin, &cluster).await;
            self.refreshed = Some(Instant::now());
        }

        cluster.set_rates(&|name| self.meter.rate(name));
        Ok(cluster)
    }

    /// Returns each broker's log directories, omitting brokers that do not respond in time.
    async fn directories(&self, admin: &Admin) -> BTreeMap<i32, Directories> {
        let mut tasks = JoinSet::new();
        for &id in &self.running {
            let admin = admin.clone();
            let limit = self.broker_timeout;
            tasks.spawn(async move {
                Some((
                    id,
                    timeout(limit, admin.describe_log_dirs(&[id], None))
                        .await
                        .ok()?
                        .remove(&id)?
                        .ok()?,
                ))
            });
        }

        // Before version 3, a denied request returns an empty list without an error code.
        tasks
            .join_all()
            .await
            .into_iter()
            .flatten()
            .filter(|(_, directories)| !directories.is_empty())
            .collect()
    }

    /// Fetches the configs of new topics, or of all topics if `is_due`.
    async fn read_rules(
        &mut self,
        admin: &Admin,
        topics: BTreeSet<&str>,
        is_due: bool,
    ) -> Result<(), ClientError> {
        self.rules
            .retain(|topic, _| !is_due && topics.contains(topic.as_str()));
        let unread: Vec<ConfigResource> = topics
            .into_iter()
            .filter(|topic| !self.rules.contains_key(*topic))
            .map(ConfigResource::topic)
            .collect();
        let names = [
            MIN_ISR,
            TIERED_CONFIG,
            REPLICA_LIST_CONFIGS[0],
            REPLICA_LIST_CONFIGS[1],
        ]
        .map(str::to_owned);

        for (topic, configs) in admin
            .describe_configs(&unread, Some(names.as_slice()), false, false)
            .await
        {
            let configs = match configs {
                Err(error)
                    if error.is(ErrorCode::UnknownTopicOrPartition)
                        || error.is(ErrorCode::TopicAuthorizationFailed) =>
                {
                    continue;
                }
                other => other?,
            };

            let value = |name: &str| {
                configs
                    .iter()
                    .find(|entry| entry.name == name)
                    .and_then(|entry| entry.value.as_deref())
                    .unwrap_or_default()
                    .trim()
            };

            let unthrottled = REPLICA_LIST_CONFIGS
                .into_iter()
                .any(|list| throttle_markers::is_wildcard(value(list)))
                .then_some(Cause::ThrottlesAll);
            self.rules.insert(
                topic.name,
                TopicRules {
                    min_isr: value(MIN_ISR).parse().unwrap_or(0),
                    is_tiered: value(TIERED_CONFIG) == "true",
                    unthrottled,
                },
            );
        }

        Ok(())
    }

    /// Feeds the leaders' log end offsets to the traffic meter.
    async fn measure_traffic(&mut self, admin: &Admin, cluster: &Cluster) {
        let written = || {
            cluster.partitions().iter().filter(|partition| {
                partition.size > 0 && partition.leader.is_some_and(|id| cluster.is_running(id))
            })
        };
        let start = |partition: &Partition| match self.rules.get(&*partition.name.topic) {
            Some(TopicRules {
                is_tiered: true, ..
            }) => OffsetSpec::EarliestLocal,
            _ => OffsetSpec::Earliest,
        };
        let starts = written()
            .map(|partition| (topic_partition(&partition.name), start(partition)))
            .collect::<BTreeMap<_, _>>();

        let ends = written()
            .map(|partition| (topic_partition(&partition.name), OffsetSpec::Latest))
            .collect::<BTreeMap<_, _>>();
        let level = IsolationLevel::ReadUncommitted;
        let both = async {
            (
                admin.list_offsets(&starts, level).await,
                admin.list_offsets(&ends, level).await,
            )
        };
        let Ok((starts, ends)) = timeout(self.broker_timeout, both).await else {
            return;
        };

        let now = self.now();
        for partition in written() {
            let key = topic_partition(&partition.name);
            if let (Some(Ok(start)), Some(Ok(end))) = (starts.get(&key), ends.get(&key)) {
                self.meter.observe(
                    now,
                    &partition.name,
                    start.offset..end.offset,
                    partition.size,
                );
            }
        }
        self.meter.expire(now);
    }
}

fn directory(cluster: &Cluster, path: String, description: LogDirDescription) -> Directory {
    let replicas = description
        .replicas
        .into_iter()
        .filter_map(|(key, replica)| {
            Some(StoredReplica {
                partition: cluster.position(&key.topic, key.partition)?,
                size: clamp_size(replica.size),
                is_future: replica.is_future,
            })
        });
    let space = description
        .total_bytes
        .zip(description.usable_bytes)
        .map(|(total, usable)| (total.unsigned_abs(), usable.unsigned_abs()));
    Directory {
        path,
        space,
        is_offline: description.error.is_some(),
        is_cordoned: description.is_cordoned,
        replicas: replicas.collect(),
    }
}
