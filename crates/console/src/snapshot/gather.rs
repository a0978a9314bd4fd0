//! Collects a cluster snapshot. A failed request is recorded as a gap instead of aborting it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_client_core::admin::{ConfigResource, IsolationLevel, OffsetSpec};
use ottla_client_core::lag::LogOffsets;
use ottla_client_core::{Admin, ErrorCode, TopicPartition};
use ottla_operations::groups::status;
use ottla_operations::groups::status::{GroupStatus, LookupLimits, load};
use ottla_wire::common::topic_owner::TopicOwner;

use super::denials::Denials;
use super::model::{self, Disk, Group, Partition, Series, Snapshot, Topic, sum};
use crate::problem::{Cause, Problem, Result};
use crate::work::now_ms;
use ottla_wire::common::errors::pluralize;

/// The maximum number of topics per request, to limit the response size.
const TOPICS_PER_REQUEST: usize = 1000;
/// Above this topic count, sizes and configs are refreshed only every [`DETAILS_INTERVAL`].
const SMALL_CLUSTER_TOPICS: usize = 1000;
const DETAILS_INTERVAL: Duration = Duration::from_secs(60);
/// The per-snapshot limits for fetching each group's next unread records.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
const LOOKUP_BYTES: usize = 16 << 20;

/// Collects a snapshot of the brokers, topics and groups, without offsets, sizes or configs.
pub(super) async fn names_snapshot(admin: &Admin) -> Result<Snapshot> {
    let began = Instant::now();
    let mut listings = admin.list_topics().await?;
    listings.sort_by(|one, other| one.name.cmp(&other.name));

    let metadata = admin.cluster().metadata();
    let exists = |name: &str| metadata.topic(name).is_some();
    let topics = listings
        .iter()
        .filter_map(|listing| metadata.topic(&listing.name))
        .map(|metadata| Topic {
            metadata: Arc::clone(metadata),
            keeper: TopicOwner::from_name(&metadata.name, &exists),
            partitions: vec![Partition::default(); metadata.partitions.len()],
            retention_ms: None,
            cleanup_policy: None,
            is_tiered: false,
            rates: Series::default(),
            readers: 0,
        });

    let (groups, error) = load::list(admin).await;
    let gaps = Vec::from_iter(error.map(|error| Problem::from(error).of("groups may be missing")));
    Ok(Snapshot {
        began,
        sampled: began,
        detailed: None,
        cluster_id: metadata.cluster_id.clone(),
        brokers: metadata.brokers.keys().copied().collect(),
        disks: BTreeMap::new(),
        topics: topics.collect(),
        groups: groups
            .into_iter()
            .map(|current| Group {
                current,
                lags: Series::default(),
                seconds: Series::default(),
            })
            .collect(),
        times: Vec::new(),
        rates: Series::default(),
        gaps,
        detail_gaps: Vec::new(),
        denials: Denials::none(began),
    })
}

/// Collects a full snapshot. After a user's change it reuses no cached data from `old`.
pub(super) async fn full_snapshot(
    admin: &Admin,
    old: Option<&Snapshot>,
    follows_change: bool,
) -> Result<Snapshot> {
    let mut new = names_snapshot(admin).await?;
    if let Some(old) = old.filter(|_| !follows_change) {
        new.denials = old.denials.at(new.began);
    }

    // Fetch committed offsets before end offsets, so that lag is never negative.
    let mut groups: Vec<GroupStatus> = new.groups.drain(..).map(|group| group.current).collect();
    if let Err(error) = load::load_members_and_offsets(admin, &mut groups).await {
        new.gaps
            .push(Problem::from(error).of("failed to load the members or lag of some groups"));
    }

    for name in groups.iter().flat_map(GroupStatus::topics) {
        if let Ok(at) = new.topics.binary_search_by(|topic| topic.name().cmp(name)) {
            new.topics[at].readers += 1;
        }
    }

    add_offsets(admin, &mut new).await;
    update_groups(admin, &mut groups, &mut new, old).await;

    let old_topic = |topic: &Topic| {
        old?.topic(topic.name())
            .filter(|old| old.metadata.id == topic.metadata.id)
    };
    let is_recent = |old: &&Snapshot| {
        old.detailed
            .is_some_and(|detailed| detailed.elapsed() < DETAILS_INTERVAL)
    };
    // On a large cluster, reuse recent sizes and configs instead of fetching them every time.
    match old
        .filter(is_recent)
        .filter(|_| new.topics.len() > SMALL_CLUSTER_TOPICS && !follows_change)
    {
        Some(old) => {
            new.detailed = old.detailed;
            new.disks = old.disks.clone();
            new.detail_gaps = old.detail_gaps.clone();

            for topic in &mut new.topics {
                let Some(old) = old_topic(topic) else {
                    continue;
                };
                topic.retention_ms = old.retention_ms;
                topic.cleanup_policy = old.cleanup_policy.clone();
                topic.is_tiered = old.is_tiered;
                for (new, old) in topic.partitions.iter_mut().zip(&old.partitions) {
                    *new = Partition {
                        start: new.start,
                        end: new.end,
                        stable: new.stable,
                        ..*old
                    };
                }
            }
        }
        None => {
            add_sizes(admin, &mut new).await;
            add_configs(admin, &mut new).await;
            add_tiered_state(admin, &mut new).await;
            new.detailed = Some(Instant::now());
        }
    }

    // Append one sample to each time series.
    let (old_times, seconds) = old.map_or((&[][..], 1.0), |old| {
        (
            &old.times,
            (new.sampled - old.sampled).as_secs_f64().max(0.001),
        )
    });
    let now_ms = now_ms().max(old_times.last().map_or(0, |last| last + 1));
    let kept = model::samples_to_keep(old_times, now_ms);
    new.times = old_times
        .iter()
        .zip(&kept)
        .filter_map(|(time, is_kept)| is_kept.then_some(*time))
        .chain([now_ms])
        .collect();

    for topic in &mut new.topics {
        let old = old_topic(topic);
        let written = old.and_then(|old| {
            sum(topic
                .partitions
                .iter()
                .zip(&old.partitions)
                .map(|(new, old)| Some((new.end? - old.end?).max(0))))
        });
        topic.rates = Series::next(
            old.map(|old| &old.rates),
            &kept,
            written.map(|records| records as f64 / seconds),
        );
    }

    let rate = new
        .topics
        .iter()
        .filter(|topic| !topic.is_internal())
        .filter_map(|topic| topic.rates.last())
        .fold(0.0, |sum, rate| sum + rate);
    new.rates = Series::next(
        old.map(|old| &old.rates),
        &kept,
        (!old_times.is_empty()).then_some(rate),
    );

    for current in groups {
        let old = old.and_then(|old| old.group(&current.name));
        let lags = Series::next(
            old.map(|old| &old.lags),
            &kept,
            current.lag().exact().map(|lag| lag as f64),
        );
        let seconds = Series::next(
            old.map(|old| &old.seconds),
            &kept,
            current.lag_ms().map(|ms| ms as f64 / 1000.0),
        );
        new.groups.push(Group {
            current,
            lags,
            seconds,
        });
    }

    Ok(new)
}

/// Updates the status of `groups` from the log offsets in `new` and their status in `old`.
async fn update_groups(
    admin: &Admin,
    groups: &mut [GroupStatus],
    new: &mut Snapshot,
    old: Option<&Snapshot>,
) {
    let log = |partition: &Partition| LogOffsets {
        start: partition.start,
        stable: partition.stable,
        end: partition.end,
    };
    let consumed_topics = new.topics.iter().filter(|topic| topic.readers > 0);

    let logs = consumed_topics
        .map(|topic| {
            (
                topic.name().to_owned(),
                topic.partitions.iter().map(log).collect(),
            )
        })
        .collect();

    let previous: Vec<&GroupStatus> = old
        .iter()
        .flat_map(|old| &old.groups)
        .map(|group| &group.current)
        .collect();
    let mut lookups = LookupLimits {
        timeout: LOOKUP_TIMEOUT,
        max_bytes: LOOKUP_BYTES,
        denied: std::mem::take(&mut new.denials.records),
    };
    status::update(admin, groups, &logs, &previous, Some(&mut lookups)).await;
    new.denials.records = lookups.denied;
}

fn partition_mut<'a>(
    topics: &'a mut [Topic],
    partition: &TopicPartition,
) -> Option<&'a mut Partition> {
    let at = topics
        .binary_search_by(|topic| topic.name().cmp(&partition.topic))
        .ok()?;
    topics[at]
        .partitions
        .get_mut(usize::try_from(partition.partition).ok()?)
}

/// Adds the start and end offsets, and the last stable offsets of the topics that a group reads.
async fn add_offsets(admin: &Admin, new: &mut Snapshot) {
    // Share one deadline across batches, so an unresponsive broker causes only one timeout.
    let admin = Admin::new(
        admin
            .cluster()
            .until(tokio::time::Instant::now() + 2 * admin.cluster().call_timeout()),
    );
    let mut failure = None;

    for &(spec, isolation, _) in load::ALL_OFFSETS {
        let is_stable = isolation == IsolationLevel::ReadCommitted;
        for topics in new.topics.chunks_mut(TOPICS_PER_REQUEST) {
            let mut specs = BTreeMap::new();
            for topic in topics
                .iter()
                .filter(|topic| !is_stable || topic.readers > 0)
            {
                let led = topic
                    .metadata
                    .partitions
                    .iter()
                    .filter(|info| info.leader.is_some());
                specs.extend(
                    led.map(|info| (TopicPartition::new(topic.name(), info.partition), spec)),
                );
            }

            for (partition, listed) in admin.list_offsets(&specs, isolation).await {
                match (listed, partition_mut(topics, &partition)) {
                    (Ok(listed), Some(partition)) if is_stable => {
                        partition.stable = Some(listed.offset)
                    }
                    (Ok(listed), Some(partition)) if spec == OffsetSpec::Latest => {
                        partition.end = Some(listed.offset)
                    }
                    (Ok(listed), Some(partition)) => partition.start = Some(listed.offset),
                    (Err(error), _) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
                        _ = failure.get_or_insert(error)
                    }
                    _ => {}
                }
            }
        }

        if spec == OffsetSpec::Latest && !is_stable {
            new.sampled = Instant::now();
        }
    }

    new.gaps.extend(
        failure
            .map(|error| Problem::from(error).of("failed to load the offsets of some partitions")),
    );
    let offline = new.topics.iter().map(Topic::offline).sum::<usize>();
    new.gaps.extend((offline > 0).then(|| {
        let problem = Cause::Unreachable.because(format!(
            "counts and lags leave out {} without a leader",
            pluralize(offline, "partition")
        ));
        problem.advise("start the brokers that have the replicas")
    }));
}

/// Adds disk usage and partition sizes. A partition's size is that of its largest replica.
async fn add_sizes(admin: &Admin, new: &mut Snapshot) {
    if let Some(denial) = &new.denials.sizes {
        new.detail_gaps.push(denial.clone());
        return;
    }

    let mut failure = None;
    for (broker, directories) in admin.describe_log_dirs(&new.brokers, None).await {
        for (path, directory) in directories
            .map_err(|error| failure = Some(error))
            .unwrap_or_default()
        {
            for (partition, replica) in &directory.replicas {
                if let Some(partition) = partition_mut(&mut new.topics, partition) {
                    partition.bytes = partition.bytes.max(Some(replica.size));
                }
            }

            new.disks.entry(broker).or_default().push(Disk {
                path,
                bytes: sum(directory
                    .replicas
                    .values()
                    .map(|replica| Some(replica.size)))
                .unwrap_or(0),
                total_bytes: directory.total_bytes,
                usable_bytes: directory.usable_bytes,
                is_offline: directory.error.is_some(),
            });
        }
    }

    let gap = failure.map(|error| Problem::from(error).of("sizes are missing"));
    // Remember a denial that left no sizes at all, so that it is not repeated.
    new.denials.sizes = gap
        .clone()
        .filter(|gap| gap.cause == Cause::Denied && new.disks.is_empty());
    new.detail_gaps.extend(gap);
}

/// Adds each tiered partition's remote size, and the number of offsets not yet in remote storage.
async fn add_tiered_state(admin: &Admin, new: &mut Snapshot) {
    let mut specs = BTreeMap::new();
    for topic in new.topics.iter().filter(|topic| topic.is_tiered) {
        let answering = (0..)
            .zip(&topic.partitions)
            .filter(|(_, log)| log.end.is_some());
        specs.extend(answering.map(|(number, _)| {
            (
                TopicPartition::new(topic.name(), number),
                OffsetSpec::LatestTiered,
            )
        }));
    }

    if specs.is_empty() {
        return;
    }

    let names: Vec<TopicPartition> = if new.denials.sizes.is_none() {
        specs.keys().cloned().collect()
    } else {
        Vec::new()
    };
    let sizes = ottla_operations::topics::tiered::tier_sizes(admin, &names).await;

    for (name, highest) in admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
    {
        let Some(partition) = partition_mut(&mut new.topics, &name) else {
            continue;
        };
        partition.remote_bytes = sizes
            .get(&name)
            .and_then(|sizes| sizes.remote_bytes.try_into().ok());
        if let (Ok(highest), Some(start), Some(end)) = (highest, partition.start, partition.end) {
            partition.pending = Some(
                end.saturating_sub(start.max(highest.offset.saturating_add(1)))
                    .max(0),
            );
        }
    }
}

/// Adds each topic's retention, cleanup policy and tiering. Skips topics with a known denial.
async fn add_configs(admin: &Admin, new: &mut Snapshot) {
    let keys = ["retention.ms", "cleanup.policy", "remote.storage.enable"].map(str::to_owned);
    let mut failure = None;
    let mut allowed: Vec<&mut Topic> = new
        .topics
        .iter_mut()
        .filter(|topic| !new.denials.configs.contains(topic.name()))
        .collect();

    for topics in allowed.chunks_mut(TOPICS_PER_REQUEST) {
        let resources: Vec<ConfigResource> = topics
            .iter()
            .map(|topic| ConfigResource::topic(topic.name()))
            .collect();
        let mut described = admin
            .describe_configs(&resources, Some(&keys), false, false)
            .await;

        for (topic, resource) in topics.iter_mut().zip(&resources) {
            match described.remove(resource) {
                Some(Ok(entries)) => {
                    let [retention, policy, tiered] = keys.each_ref().map(|key| {
                        entries
                            .iter()
                            .find(|entry| entry.name == *key)?
                            .value
                            .clone()
                    });
                    topic.retention_ms = retention.and_then(|text| text.parse().ok());
                    topic.cleanup_policy = policy;
                    topic.is_tiered = tiered.as_deref() == Some("true");
                }
                Some(Err(error)) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
                    let gap = Problem::from(error).of("some topics lack their retention");
                    if gap.cause == Cause::Denied {
                        new.denials.configs.insert(topic.name().to_owned());
                        new.denials.of_configs = Some(gap);
                    } else {
                        failure = Some(gap);
                    }
                }
                _ => {}
            }
        }
    }

    new.detail_gaps
        .extend(failure.or_else(|| new.denials.of_configs.clone()));
}
