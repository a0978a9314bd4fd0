//! Describes topics with their configs and reassignments, and filters their partitions by state.
//!
//! Source: `TopicCommand.TopicDescription`, `TopicCommand.PartitionDescription`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::admin::{self, Admin, ConfigEntry, ConfigResource, Results};
use ottla_client_core::{ClientError, TopicPartition, with_latency_allowance};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use serde::Serialize;

use super::partitions::Partitions;
use super::stats::{PartitionStats, TopicStats};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Selects the partitions to describe. A partition needs only one of the chosen states.
#[derive(Clone, Debug, Default)]
pub struct Filters {
    pub partitions: Option<Partitions>,
    pub under_replicated: bool,
    pub unavailable: bool,
    pub under_min_isr: bool,
    pub at_min_isr: bool,
    /// Whether `min.insync.replicas` counts even above the number of replicas, as in Kafka 4.3.
    pub uncapped_min_isr: bool,
    /// Whether to show only topics with overridden configs, without their partitions.
    pub overrides: bool,
}

impl Filters {
    /// Returns whether a filter selects partitions by state.
    pub fn has_partition_filter(&self) -> bool {
        self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr
    }

    pub fn depends_on_configs(&self) -> bool {
        self.under_min_isr || self.at_min_isr || self.overrides
    }
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicDescription {
    pub topic: String,
    /// `None` if the brokers predate topic ids.
    pub topic_id: Option<String>,
    pub partition_count: usize,
    pub replication_factor: usize,
    /// Configs that differ from the default, in the broker's order. `None` if they are unreadable.
    #[serde(serialize_with = "as_map")]
    pub configs: Option<Vec<(String, String)>>,
    #[serde(skip)]
    pub min_insync_replicas: usize,
    #[serde(flatten)]
    pub stats: Option<TopicStats>,
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionDescription {
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Set while the partition is being reassigned.
    #[serde(flatten)]
    pub reassignment: Option<Reassignment>,
    /// The eligible leader replicas, or `None` if the brokers do not support ELR.
    pub elr: Option<Vec<i32>>,
    pub last_known_elr: Option<Vec<i32>>,
    #[serde(flatten)]
    pub stats: Option<PartitionStats>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reassignment {
    #[serde(skip)]
    pub replicas: Vec<i32>,
    pub adding_replicas: Vec<i32>,
    pub removing_replicas: Vec<i32>,
}

fn as_map<S: serde::Serializer>(
    pairs: &Option<Vec<(String, String)>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    pairs
        .as_ref()
        .map(|pairs| {
            pairs
                .iter()
                .map(|(key, value)| (key, value))
                .collect::<BTreeMap<_, _>>()
        })
        .serialize(serializer)
}

impl TopicDescription {
    /// Combines a topic with its configs, and takes its partitions' entries from `reassignments`.
    pub fn new(
        topic: admin::TopicDescription,
        entries: Option<Vec<ConfigEntry>>,
        reassignments: &mut BTreeMap<TopicPartition, Reassignment>,
    ) -> TopicDescription {
        let min_insync_replicas = entries
            .iter()
            .flatten()
            .find(|entry| entry.name == MIN_INSYNC_REPLICAS)
            .and_then(|entry| entry.value.as_deref()?.parse().ok())
            .unwrap_or(1);
        let configs = entries.map(|entries| {
            entries
                .into_iter()
                .filter(|entry| !entry.is_default())
                // Kafka's tool prints "null" for a sensitive value.
                .map(|entry| (entry.name, entry.value.unwrap_or_else(|| "null".to_owned())))
                .collect()
        });

        let partitions: Vec<PartitionDescription> = topic
            .partitions
            .into_iter()
            .map(|info| PartitionDescription {
                partition: info.partition,
                leader: info.leader,
                replicas: info.replicas,
                isr: info.isr,
                reassignment: reassignments
                    .remove(&TopicPartition::new(&topic.name, info.partition)),
                elr: info.elr,
                last_known_elr: info.last_known_elr,
                stats: None,
            })
            .collect();

        TopicDescription {
            topic: topic.name,
            topic_id: (!topic.topic_id.is_zero()).then(|| topic.topic_id.to_string()),
            partition_count: partitions.len(),
            replication_factor: partitions
                .first()
                .map_or(0, PartitionDescription::replication_factor),
            configs,
            min_insync_replicas,
            stats: None,
            partitions,
        }
    }

    pub fn set_stats(&mut self, stats: TopicStats) {
        for partition in &mut self.partitions {
            partition.stats = stats.partitions.get(&partition.partition).copied();
        }
        self.stats = Some(stats);
    }
}

impl PartitionDescription {
    /// Returns the target number of replicas, ignoring the extra ones during a reassignment.
    pub fn replication_factor(&self) -> usize {
        let Some(reassignment) = &self.reassignment else {
            return self.replicas.len();
        };
        let Reassignment {
            replicas,
            adding_replicas,
            removing_replicas,
        } = reassignment;

        let is_moving = |id: &i32| adding_replicas.contains(id) || removing_replicas.contains(id);
        if self.replicas.iter().any(is_moving) {
            replicas.len().saturating_sub(adding_replicas.len())
        } else {
            self.replicas.len()
        }
    }

    pub fn is_under_replicated(&self) -> bool {
        self.replication_factor() > self.isr.len()
    }

    fn is_unavailable(&self, live_brokers: &BTreeSet<i32>) -> bool {
        self.leader
            .is_none_or(|leader| !live_brokers.contains(&leader))
    }

    /// Returns the in-sync replicas that a write needs. Brokers cap the setting at the replicas.
    pub fn effective_min_isr(&self, min_insync_replicas: usize) -> usize {
        min_insync_replicas.min(self.replicas.len())
    }

    fn is_under_min_isr(&self, min_insync_replicas: usize) -> bool {
        self.leader.is_none() || self.isr.len() < min_insync_replicas
    }

    /// Returns whether the filters select this partition.
    fn passes(
        &self,
        filters: &Filters,
        min_insync_replicas: usize,
        live_brokers: &BTreeSet<i32>,
    ) -> bool {
        let min_insync_replicas = if filters.uncapped_min_isr {
            min_insync_replicas
        } else {
            self.effective_min_isr(min_insync_replicas)
        };

        let is_selected = filters
            .partitions
            .as_ref()
            .is_none_or(|partitions| partitions.contains(self.partition));
        let has_state = !filters.has_partition_filter()
            || filters.under_replicated && self.is_under_replicated()
            || filters.unavailable && self.is_unavailable(live_brokers)
            || filters.under_min_isr && self.is_under_min_isr(min_insync_replicas)
            || filters.at_min_isr && self.isr.len() == min_insync_replicas;

        is_selected && has_state
    }
}

/// Removes the partitions that do not match the filters, and then topics with nothing to show.
pub fn filter(
    topics: Vec<TopicDescription>,
    filters: &Filters,
    live_brokers: &BTreeSet<i32>,
) -> Vec<TopicDescription> {
    topics
        .into_iter()
        .filter_map(|mut topic| {
            // Show only topics that have config overrides, without their partitions.
            if filters.overrides {
                topic.partitions.clear();
                return (!topic.configs.as_ref()?.is_empty()).then_some(topic);
            }

            let min_insync_replicas = topic.min_insync_replicas;
            topic
                .partitions
                .retain(|partition| partition.passes(filters, min_insync_replicas, live_brokers));
            let is_filtered_out = filters.has_partition_filter() && topic.partitions.is_empty();
            (!is_filtered_out).then_some(topic)
        })
        .collect()
}

/// Returns the ongoing reassignments, or none if the request is unsupported or denied.
pub async fn reassignments(
    admin: &Admin,
    topics: &[admin::TopicDescription],
) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
    let partitions: Vec<TopicPartition> = topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(topic.name.clone(), partition.partition))
        })
        .collect();
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }

    let ongoing = match admin.list_partition_reassignments(Some(&partitions)).await {
        Ok(ongoing) => ongoing,
        Err(error)
            if error.is_unsupported_version()
                || error.is(ErrorCode::ClusterAuthorizationFailed) =>
        {
            BTreeMap::new()
        }
        Err(error) => return Err(error),
    };

    let reassignments = ongoing.into_iter().map(|(partition, ongoing)| {
        let reassignment = Reassignment {
            replicas: ongoing.replicas,
            adding_replicas: ongoing.adding_replicas,
            removing_replicas: ongoing.removing_replicas,
        };
        (partition, reassignment)
    });
    Ok(reassignments.collect::<BTreeMap<_, _>>())
}

/// Topics and their configs, as the brokers describe them.
#[derive(Default)]
pub struct Fetched {
    topics: Vec<admin::TopicDescription>,
    configs: Results<ConfigResource, Vec<ConfigEntry>>,
}

pub struct Described {
    pub topics: Vec<TopicDescription>,
    /// The topics that are described without their configs, each with the reason.
    pub unreadable_configs: Vec<(String, ClientError)>,
    /// Whether the controller did not list the reassignments in time.
    pub lacks_reassignments: bool,
}

impl Fetched {
    pub async fn by_name(
        admin: &Admin,
        names: &[String],
        partitions_per_response: i32,
    ) -> Result<Fetched, ClientError> {
        let (topics, configs) = tokio::join!(
            admin.describe_topics_by_pages_of(partitions_per_response, names),
            fetch_configs(admin, names)
        );
        let topics = topics.into_values().collect::<Result<_, _>>()?;
        Ok(Fetched { topics, configs })
    }

    /// Returns `None` if no topic has this id.
    pub async fn by_id(
        admin: &Admin,
        id: Uuid,
        exclude_internal: bool,
    ) -> Result<Option<Fetched>, ClientError> {
        let listings = admin.list_topics().await?;
        let exists = listings
            .iter()
            .any(|topic| topic.topic_id == id && !(exclude_internal && topic.is_internal));
        if !exists {
            return Ok(None);
        }

        let results = admin.describe_topics_by_id(&[id]).await;
        let topics: Vec<_> = results.into_values().collect::<Result<_, _>>()?;
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let configs = fetch_configs(admin, &names).await;
        Ok(Some(Fetched { topics, configs }))
    }

    /// Returns the first of the partitions that none of the topics has.
    pub fn first_missing(&self, partitions: &Partitions) -> Option<i32> {
        let counts = self.topics.iter().map(|topic| topic.partitions.len());
        partitions.first_missing(counts.max()? as i32)
    }

    /// Adds the reassignments and applies the filters. `controller_timeout` limits the wait for
    /// the reassignments, in case no controller is available.
    pub async fn describe(
        mut self,
        admin: &Admin,
        filters: &Filters,
        controller_timeout: Option<Duration>,
    ) -> Result<Described, ClientError> {
        let mut live_brokers = BTreeSet::new();
        if filters.unavailable {
            let cluster = admin.describe_cluster(false).await?;
            live_brokers.extend(cluster.brokers.iter().map(|broker| broker.id));
        }

        let timeout = controller_timeout.map_or(Duration::MAX, |timeout| {
            with_latency_allowance(admin.cluster(), timeout)
        });
        let listed = tokio::time::timeout(timeout, reassignments(admin, &self.topics)).await;
        let lacks_reassignments = listed.is_err();
        let mut reassignments = listed.ok().transpose()?.unwrap_or_default();

        let mut topics = Vec::new();
        let mut unreadable_configs = Vec::new();
        for topic in self.topics {
            let entries = self
                .configs
                .remove(&ConfigResource::topic(&topic.name))
                .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
            if let Err(error) = &entries {
                unreadable_configs.push((topic.name.clone(), error.clone()));
            }
            topics.push(TopicDescription::new(
                topic,
                entries.ok(),
                &mut reassignments,
            ));
        }

        Ok(Described {
            topics: filter(topics, filters, &live_brokers),
            unreadable_configs,
            lacks_reassignments,
        })
    }
}

pub async fn fetch_configs(
    admin: &Admin,
    names: &[String],
) -> Results<ConfigResource, Vec<ConfigEntry>> {
    let resources: Vec<ConfigResource> = names.iter().map(ConfigResource::topic).collect();
    admin.describe_configs(&resources, None, false, false).await
}
