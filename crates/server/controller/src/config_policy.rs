//! Checks config changes against the [topic policy](super::topic_policy). It uses effective values,
//! so deleting a config or lowering a broker default counts too.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use ottla_log::internal::unapplied::target_broker_id;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::schema::EffectiveConfig;
use ottla_tiered_storage::records::is_tiering_topic;
use ottla_wire::internal::java::trim;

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

/// A change of a config that a rule may forbid.
enum RiskyChange {
    MinIsr(usize),
    /// The change may delete records sooner. Holds the explanation for the error message.
    Loss(String),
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
        self.distinct_broker_configs(accepted)
            .into_iter()
            .try_for_each(|broker| {
                let min_isr = self
                    .schema
                    .effective_topic_value(MIN_ISR, configs, broker, cluster);
                self.topic_policy.check_min_isr(
                    topic,
                    parse_replica_count(min_isr.as_deref().unwrap_or_default()),
                )
            })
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
        let mut after = self.configs_of(resource).clone();
        for record in records {
            let MetadataRecord::Config(record) = &record.record else {
                continue;
            };
            match &record.value {
                Some(value) => after.insert(record.name.clone(), value.clone()),
                None => after.remove(&record.name),
            };
        }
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
        let none = &EMPTY_CONFIGS;
        let before = self.configs_of(resource);
        let cluster = self.accepted_configs(accepted, &ConfigResource::broker_default());
        let brokers = || self.distinct_broker_configs(accepted).into_iter();
        match resource.type_ {
            ConfigResourceType::Topic => brokers()
                .flat_map(|broker| self.risks([before, broker, cluster], [after, broker, cluster]))
                .try_for_each(|(config, risk)| self.check_risk(&resource.name, &config, &risk)),
            ConfigResourceType::Broker if resource.name.is_empty() => {
                brokers().try_for_each(|broker| {
                    self.check_defaults(
                        accepted,
                        self.risks([none, broker, before], [none, broker, after]),
                    )
                })
            }
            ConfigResourceType::Broker if broker_id(resource).is_some() => self.check_defaults(
                accepted,
                self.risks([none, before, cluster], [none, after, cluster]),
            ),
            _ => Ok(()),
        }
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
        for &id in wanted.iter().filter(|id| !current.contains(id)) {
            let after = self.configs_of(&ConfigResource::broker(id));
            for before in current
                .iter()
                .map(|&id| self.configs_of(&ConfigResource::broker(id)))
                .filter(|before| *before != after)
            {
                for (config, risk) in self.risks([own, before, cluster], [own, after, cluster]) {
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
                    .any(|it| it.replicas.contains(&id))
            })
        };

        let counts = |it: &&ConfigResource| {
            broker_id(it)
                .is_some_and(|id| self.image.cluster.broker(id).is_some() || has_replicas(id))
        };
        let stored = accepted.brokers.get_or_init(|| {
            self.image
                .configs
                .iter()
                .map(|it| it.0)
                .filter(counts)
                .cloned()
                .collect()
        });

        let mut distinct = BTreeSet::from([&EMPTY_CONFIGS]);
        let changed = accepted.configs.keys().filter(|it| broker_id(it).is_some());
        distinct.extend(
            stored
                .iter()
                .chain(changed)
                .map(|it| self.accepted_configs(accepted, it)),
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
                if !self
                    .accepted_configs(accepted, &ConfigResource::topic(&topic.name))
                    .contains_key(&config)
                {
                    self.check_risk(&topic.name, &config, &risk)?;
                }
            }
        }
        Ok(())
    }

    fn check_risk(&self, topic: &str, config: &str, risk: &RiskyChange) -> Result<(), ApiError> {
        match risk {
            // Tiered storage's internal topics do not depend on record timestamps.
            _ if [COMPACTION_LAG, TIMESTAMP_TYPE].contains(&config) && is_tiering_topic(topic) => {
                Ok(())
            }
            RiskyChange::MinIsr(min_isr) => self.topic_policy.check_min_isr(topic, *min_isr),
            RiskyChange::Loss(consequence) => self
                .topic_policy
                .check_destructive_change(topic, consequence),
        }
    }

    /// Compares the configs of a topic, a broker and the cluster before and after a change.
    fn risks(&self, before: [&Configs; 3], after: [&Configs; 3]) -> Vec<(String, RiskyChange)> {
        let judged = |[topic, broker, cluster]: [&Configs; 3]| {
            self.schema
                .effective_topic_configs(topic, broker, cluster)
                .into_iter()
                .filter(|config| CHECKED_CONFIGS.contains(&config.name.as_str()))
        };
        judged(before)
            .zip(judged(after))
            .filter_map(|(before, after)| self.risk(&before, &after).map(|risk| (after.name, risk)))
            .collect()
    }

    fn risk(&self, before: &EffectiveConfig, after: &EffectiveConfig) -> Option<RiskyChange> {
        if before.value == after.value && before.source == after.source {
            return None;
        }

        let name = after.name.as_str();
        let [old, new] =
            [before, after].map(|config| trim(config.value.as_deref().unwrap_or_default()));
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
            return (is_unknown(before)
                || parse_replica_count(new) < old.parse().unwrap_or(usize::MAX))
            .then(|| RiskyChange::MinIsr(parse_replica_count(new)));
        }

        let is_added =
            |policy: &str| !policy.is_empty() && old.split(',').all(|had| trim(had) != policy);
        let (keeps_all, keeps_less) = match name {
            CLEANUP_POLICY => (new.is_empty(), new.split(',').map(trim).any(is_added)),
            // With CreateTime, retention uses producer timestamps, which may be old. An unresolved
            // or misspelt value could mean either type.
            TIMESTAMP_TYPE => (
                new == "LogAppendTime",
                new != "LogAppendTime" && old != "CreateTime",
            ),
            _ => (
                parse_retention(new) == Some(u64::MAX),
                parse_retention(new).unwrap_or(0) < parse_retention(old).unwrap_or(u64::MAX),
            ),
        };

        if is_unknown(after) || (is_unknown(before) && !keeps_all) {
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

        let old = if old.is_empty() { "an empty list" } else { old };
        keeps_less
            .then(|| RiskyChange::Loss(format!("its {name} cannot change from {old} to {new}")))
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
    retention.parse::<i64>().ok().map(|limit| {
        u64::try_from(limit)
            .ok()
            .filter(|_| limit < i64::MAX)
            .unwrap_or(u64::MAX)
    })
}
