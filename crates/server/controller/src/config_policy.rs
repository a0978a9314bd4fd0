//! Checks config changes against the [topic policy](super::topic_policy). It uses effective values,
//! so deleting a config or lowering a broker default counts too.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::schema::EffectiveConfig;
use ottla_log::unapplied::target_broker_id;
use ottla_tiered_storage::records::is_tiering_topic;
use ottla_wire::common::java::trim;
use ottla_wire::protocol::messages::ConfigRecord;

use super::Controller;
use super::api_error::ApiError;
use super::config_names::{CLEANUP_POLICY, MIN_ISR, REMOTE_STORAGE_ENABLE};
use super::config_source::DEFAULT;

type Configs = BTreeMap<String, String>;

/// The config changes accepted so far in one request.
#[derive(Default)]
pub(super) struct PendingConfigs {
    /// The new configs of earlier resources in the request, which are not in the image yet.
    configs: BTreeMap<ConfigResource, Configs>,
    /// The brokers with relevant configs, cached because finding them scans all configs.
    brokers: OnceCell<Vec<ConfigResource>>,
}

static EMPTY_CONFIGS: Configs = Configs::new();

const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const CHECKED_CONFIGS: [&str; 7] = [
    MIN_ISR,
    TIMESTAMP_TYPE,
    "retention.ms",
    "retention.bytes",
    CLEANUP_POLICY,
    COMPACTION_LAG,
    REMOTE_STORAGE_ENABLE,
];

/// The dynamic configs that decide a topic's effective configs on one broker, in order of priority.
#[derive(Clone, Copy)]
struct Layers<'a> {
    topic: &'a Configs,
    broker: &'a Configs,
    cluster: &'a Configs,
}

/// A change of a config that a rule may forbid.
enum RiskyChange {
    MinIsr(usize),
    /// The change may delete records sooner. Holds the explanation for the error message.
    Loss(String),
}

/// Returns the `configs` of `resource` with its changes in `records` applied.
pub(super) fn configs_after(
    configs: &Configs,
    resource: &ConfigResource,
    records: &[VersionedRecord],
) -> Configs {
    let mut configs = configs.clone();
    for change in changes_of(resource, records) {
        match &change.value {
            Some(value) => configs.insert(change.name.clone(), value.clone()),
            None => configs.remove(&change.name),
        };
    }
    configs
}

/// Returns the config changes among the `records` of one resource, without those of its backup.
pub(super) fn changes_of<'a>(
    resource: &ConfigResource,
    records: &'a [VersionedRecord],
) -> impl Iterator<Item = &'a ConfigRecord> {
    records
        .iter()
        .filter_map(move |record| match &record.record {
            MetadataRecord::Config(change) if change.resource_type == resource.type_.code() => {
                Some(change)
            }
            _ => None,
        })
}

impl Controller {
    pub(super) fn check_policy_of_new_configs(
        &self,
        topic: &str,
        configs: &Configs,
        accepted: &PendingConfigs,
    ) -> Result<(), ApiError> {
        if !self.topic_policy.has_min_isr() {
            return Ok(());
        }

        let cluster = self.configs_of(&ConfigResource::broker_default());
        for broker in self.distinct_broker_configs(accepted) {
            let min_isr = self
                .schema
                .effective_topic_value(MIN_ISR, configs, broker, cluster);
            let min_isr = parse_replica_count(min_isr.as_deref().unwrap_or_default());
            self.topic_policy.check_min_isr(topic, min_isr)?;
        }
        Ok(())
    }

    /// Checks a change on top of the `accepted` ones, and adds it to them. Two changes can each be
    /// harmless alone, such as deleting a topic's retention and lowering the default.
    pub(super) fn accept_by_policy(
        &self,
        resource: &ConfigResource,
        records: &[VersionedRecord],
        accepted: &mut PendingConfigs,
    ) -> Result<(), ApiError> {
        if !self.topic_policy.has_rules_for_configs() {
            return Ok(());
        }

        let after = configs_after(self.configs_of(resource), resource, records);
        self.check_policy_of_change(resource, &after, accepted)?;
        accepted.configs.insert(resource.clone(), after);
        Ok(())
    }

    fn accepted_configs<'a>(
        &'a self,
        accepted: &'a PendingConfigs,
        resource: &ConfigResource,
    ) -> &'a Configs {
        accepted
            .configs
            .get(resource)
            .unwrap_or_else(|| self.configs_of(resource))
    }

    fn check_policy_of_change(
        &self,
        resource: &ConfigResource,
        after: &Configs,
        accepted: &PendingConfigs,
    ) -> Result<(), ApiError> {
        let before = self.configs_of(resource);
        let cluster = self.accepted_configs(accepted, &ConfigResource::broker_default());
        let defaults = |broker, cluster| Layers {
            topic: &EMPTY_CONFIGS,
            broker,
            cluster,
        };

        match resource.type_ {
            ConfigResourceType::Topic => {
                for broker in self.distinct_broker_configs(accepted) {
                    let with_topic = |topic| Layers {
                        topic,
                        broker,
                        cluster,
                    };
                    for (config, risk) in self.risks(with_topic(before), with_topic(after)) {
                        self.check_risk(&resource.name, &config, &risk)?;
                    }
                }
            }
            ConfigResourceType::Broker if resource.name.is_empty() => {
                for broker in self.distinct_broker_configs(accepted) {
                    let risks = self.risks(defaults(broker, before), defaults(broker, after));
                    self.check_defaults(accepted, risks)?;
                }
            }
            ConfigResourceType::Broker if broker_id(resource).is_some() => {
                let risks = self.risks(defaults(before, cluster), defaults(after, cluster));
                self.check_defaults(accepted, risks)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the brokers of a reassignment or of new partitions, which may have lower defaults.
    pub(super) fn check_policy_of_brokers(
        &self,
        topic: &str,
        current: &[i32],
        wanted: &[i32],
    ) -> Result<(), ApiError> {
        if !self.topic_policy.has_rules_for_configs() {
            return Ok(());
        }

        let own = self.configs_of(&ConfigResource::topic(topic));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        let on_broker = |id: i32| Layers {
            topic: own,
            broker: self.configs_of(&ConfigResource::broker(id)),
            cluster,
        };

        for &id in wanted.iter().filter(|id| !current.contains(id)) {
            let after = on_broker(id);
            for &current_id in current {
                let before = on_broker(current_id);
                if before.broker == after.broker {
                    continue;
                }

                for (config, risk) in self.risks(before, after) {
                    self.check_risk(topic, &config, &risk).map_err(|refusal| {
                        refusal.with_advice(&reassignment_advice(id, &config))
                    })?;
                }
            }
        }

        Ok(())
    }

    /// Returns the per-broker dynamic configs of all brokers that may host replicas: also an empty
    /// set for new brokers, and those of unregistered brokers that have replicas and may return.
    fn distinct_broker_configs<'a>(
        &'a self,
        accepted: &'a PendingConfigs,
    ) -> BTreeSet<&'a Configs> {
        let has_replicas = |id: i32| {
            self.image.topics.iter().any(|topic| {
                topic
                    .partitions
                    .values()
                    .any(|partition| partition.replicas.contains(&id))
            })
        };

        let may_host_replicas = |resource: &&ConfigResource| {
            broker_id(resource)
                .is_some_and(|id| self.image.cluster.broker(id).is_some() || has_replicas(id))
        };
        let stored = accepted.brokers.get_or_init(|| {
            self.image
                .configs
                .iter()
                .map(|(resource, _)| resource)
                .filter(may_host_replicas)
                .cloned()
                .collect()
        });

        let mut distinct = BTreeSet::from([&EMPTY_CONFIGS]);
        let changed = accepted
            .configs
            .keys()
            .filter(|resource| broker_id(resource).is_some());
        distinct.extend(
            stored
                .iter()
                .chain(changed)
                .map(|resource| self.accepted_configs(accepted, resource)),
        );
        distinct
    }

    /// Checks changed defaults against every topic that does not override them.
    fn check_defaults(
        &self,
        accepted: &PendingConfigs,
        risks: Vec<(String, RiskyChange)>,
    ) -> Result<(), ApiError> {
        for (config, risk) in risks {
            for topic in self.image.topics.iter() {
                let overrides =
                    self.accepted_configs(accepted, &ConfigResource::topic(&topic.name));
                if !overrides.contains_key(&config) {
                    self.check_risk(&topic.name, &config, &risk)?;
                }
            }
        }
        Ok(())
    }

    fn check_risk(&self, topic: &str, config: &str, risk: &RiskyChange) -> Result<(), ApiError> {
        // Tiered storage's internal topics do not depend on record timestamps.
        if [COMPACTION_LAG, TIMESTAMP_TYPE].contains(&config) && is_tiering_topic(topic) {
            return Ok(());
        }

        match risk {
            RiskyChange::MinIsr(min_isr) => self.topic_policy.check_min_isr(topic, *min_isr),
            RiskyChange::Loss(consequence) => self
                .topic_policy
                .check_destructive_change(topic, consequence),
        }
    }

    /// Compares the configs of a topic, a broker and the cluster before and after a change.
    fn risks(&self, before: Layers<'_>, after: Layers<'_>) -> Vec<(String, RiskyChange)> {
        let checked_configs = |layers: Layers<'_>| {
            self.schema
                .effective_topic_configs(layers.topic, layers.broker, layers.cluster)
                .into_iter()
                .filter(|config| CHECKED_CONFIGS.contains(&config.name.as_str()))
        };
        checked_configs(before)
            .zip(checked_configs(after))
            .filter_map(|(before, after)| self.risk(&before, &after).map(|risk| (after.name, risk)))
            .collect()
    }

    /// Returns how the change of one effective config could violate a rule, if it can.
    fn risk(&self, before: &EffectiveConfig, after: &EffectiveConfig) -> Option<RiskyChange> {
        if before.value == after.value && before.source == after.source {
            return None;
        }

        let name = after.name.as_str();
        let old = trim(before.value.as_deref().unwrap_or_default());
        let new = trim(after.value.as_deref().unwrap_or_default());
        if name == REMOTE_STORAGE_ENABLE {
            let is_switched_off =
                old.eq_ignore_ascii_case("true") && !new.eq_ignore_ascii_case("true");
            return is_switched_off.then(|| {
                RiskyChange::Loss(
                    "its remote records cannot be deleted by switching tiering off".to_owned(),
                )
            });
        }

        // A dedicated controller cannot see defaults from the brokers' properties files.
        let is_unknown = |config: &EffectiveConfig| {
            config.source == DEFAULT && self.image.cluster.broker(self.node_id).is_none()
        };

        // Assume the worst if the old value is an unresolved reference such as `${env:NAME}`.
        if name == MIN_ISR {
            let min_isr = parse_replica_count(new);
            let may_be_lower = is_unknown(before) || min_isr < old.parse().unwrap_or(usize::MAX);
            return may_be_lower.then_some(RiskyChange::MinIsr(min_isr));
        }

        if is_unknown(after) || (is_unknown(before) && !keeps_all_records(name, new)) {
            let prefix = if name == COMPACTION_LAG {
                "log.cleaner"
            } else {
                "log"
            };
            return Some(RiskyChange::Loss(format!(
                "its {name} cannot change until the brokers' {prefix}.{name} is also set in the \
                 controllers' properties"
            )));
        }

        if !may_keep_fewer_records(name, old, new) {
            return None;
        }
        let old = if old.is_empty() { "an empty list" } else { old };
        Some(RiskyChange::Loss(format!(
            "its {name} cannot change from {old} to {new}"
        )))
    }
}

/// Returns whether no other value of a config keeps records longer than `value`.
fn keeps_all_records(name: &str, value: &str) -> bool {
    match name {
        CLEANUP_POLICY => value.is_empty(),
        TIMESTAMP_TYPE => value == "LogAppendTime",
        _ => parse_retention(value) == Some(u64::MAX),
    }
}

fn may_keep_fewer_records(name: &str, old: &str, new: &str) -> bool {
    match name {
        CLEANUP_POLICY => {
            let is_added =
                |policy: &str| !policy.is_empty() && old.split(',').all(|had| trim(had) != policy);
            new.split(',').map(trim).any(is_added)
        }
        // With CreateTime, retention uses producer timestamps, which may be old. An unresolved or
        // misspelt value could mean either type.
        TIMESTAMP_TYPE => new != "LogAppendTime" && old != "CreateTime",
        _ => parse_retention(new).unwrap_or(0) < parse_retention(old).unwrap_or(u64::MAX),
    }
}

/// Suggests a fix. Topic overrides are checked against every broker, so only unlimited is safe.
fn reassignment_advice(broker: i32, config: &str) -> String {
    let advice =
        format!("The default comes from broker {broker}; set {config} on the topic first.");
    let keeps_all = match config {
        CLEANUP_POLICY => "an empty list",
        "retention.ms" | "retention.bytes" => "-1",
        COMPACTION_LAG => "9223372036854775807 with an equal max.compaction.lag.ms",
        _ => return advice,
    };
    format!(
        "{advice} If the current value is rejected, {keeps_all} is accepted, but cannot be undone."
    )
}

fn broker_id(resource: &ConfigResource) -> Option<i32> {
    target_broker_id(&resource.name).filter(|_| resource.type_ == ConfigResourceType::Broker)
}

fn parse_replica_count(min_isr: &str) -> usize {
    trim(min_isr).parse().unwrap_or(1)
}

/// Parses a retention value, mapping negative (unlimited) to the maximum.
fn parse_retention(retention: &str) -> Option<u64> {
    match retention.parse::<i64>().ok()? {
        ..0 | i64::MAX => Some(u64::MAX),
        limit => Some(limit.cast_unsigned()),
    }
}
