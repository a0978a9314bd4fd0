//! Finds what a change to topics or brokers may lose as a side effect, so that a user can be asked.
//!
//! Invariant: a change is harmless only if that is known. Where configs or offsets cannot be read,
//! the topic counts as one that has records to lose.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource,
};
use ottla_client_core::{ClientError, ErrorCode};
use ottla_log::metadata::config::synonyms;
use ottla_wire::common::errors::pluralize_with_commas;

use crate::configs::data_loss::{DELETING_CONFIGS, Loss, losses_between};
use crate::configs::inherited::{after_changes, all_brokers, defaults, topic_defaults};
use crate::configs::values::{Configs, topic_overrides, values};
use crate::reassignment::guard::may_have_hidden_topics;
use crate::topics::contents::{Contents, contents};
use crate::topics::repartitioning::{self, PartitionIncrease};

/// A change to an existing topic.
pub struct TopicAlteration<'a> {
    pub topic: &'a str,
    pub configs: Vec<AlterConfigOp>,
    /// The new number of partitions.
    pub partitions: Option<i32>,
}

impl TopicAlteration<'_> {
    pub fn partition_increase(&self) -> Option<PartitionIncrease<'_>> {
        let policy = self
            .configs
            .iter()
            .find(|op| op.name == "cleanup.policy" && op.type_ == AlterConfigOpType::Set);
        Some(PartitionIncrease {
            topic: self.topic,
            total_count: self.partitions?,
            policy: policy.and_then(|op| op.value.as_deref()),
        })
    }

    /// Returns the changed configs that decide which records the brokers keep.
    fn deleting_configs(&self) -> Vec<&'static str> {
        let is_changed = |name: &&str| may_add(&self.configs, name);
        DELETING_CONFIGS.into_iter().filter(is_changed).collect()
    }
}

/// Something that a change to a topic may lose.
pub struct Risk {
    pub topic: String,
    /// The config whose new value deletes records, if that is the cause.
    pub config: Option<String>,
    pub warning: String,
}

impl Risk {
    fn without_config((topic, warning): (String, String)) -> Risk {
        Risk {
            topic,
            config: None,
            warning,
        }
    }
}

/// Returns whether the changes touch a config. Taking an item from a list deletes no records.
fn may_add(changes: &[AlterConfigOp], name: &str) -> bool {
    let mut changes = changes.iter();
    changes.any(|op| op.name == name && op.type_ != AlterConfigOpType::Subtract)
}

fn is_missing<T>(result: &Result<T, ClientError>) -> bool {
    result
        .as_ref()
        .is_err_and(|error| error.is(ErrorCode::UnknownTopicOrPartition))
}

/// Returns the risks of changing these topics' configs and partitions. A missing topic has none.
pub async fn of_topics(
    admin: &Admin,
    changes: &[TopicAlteration<'_>],
) -> Result<Vec<Risk>, ClientError> {
    let names = Vec::from_iter(changes.iter().map(|change| change.topic.to_owned()));
    let mut risks = of_services(admin, &names).await?;

    risks.extend(of_topic_configs(admin, changes).await);

    let increases = changes
        .iter()
        .filter_map(TopicAlteration::partition_increase);
    let moved_keys = repartitioning::warnings(admin, &Vec::from_iter(increases), true).await;
    risks.extend(moved_keys.into_iter().map(Risk::without_config));
    Ok(risks)
}

/// Returns a risk for each existing topic in which a service keeps its state.
pub async fn of_services(admin: &Admin, topics: &[String]) -> Result<Vec<Risk>, ClientError> {
    let mut risks = Vec::new();
    for topic in topics {
        let Some(owner) = admin.topic_owner(topic).await? else {
            continue;
        };

        let described = admin.describe_topics(std::slice::from_ref(topic)).await;
        if !described.values().any(is_missing) {
            risks.push(Risk::without_config((topic.clone(), owner.warning(topic))));
        }
    }
    Ok(risks)
}

/// Describes the configs that decide which records topics keep. It omits missing topics, and has no
/// entries for those whose configs cannot be read.
async fn describe_deleting_configs(
    admin: &Admin,
    topics: &[ConfigResource],
) -> BTreeMap<String, Vec<ConfigEntry>> {
    let keys = DELETING_CONFIGS.map(str::to_owned);
    let described = admin
        .describe_configs(topics, Some(&keys), true, false)
        .await;

    described
        .into_iter()
        .filter(|(_, entries)| !is_missing(entries))
        .map(|(topic, entries)| (topic.name, entries.unwrap_or_default()))
        .collect()
}

async fn of_topic_configs(admin: &Admin, changes: &[TopicAlteration<'_>]) -> Vec<Risk> {
    let topics: Vec<ConfigResource> = changes
        .iter()
        .filter(|change| !change.deleting_configs().is_empty())
        .map(|change| ConfigResource::topic(change.topic))
        .collect();
    let described = describe_deleting_configs(admin, &topics).await;

    let mut inherited: Option<Configs> = None;
    let mut losses = BTreeMap::new();
    for change in changes {
        let Some(entries) = described.get(change.topic) else {
            continue;
        };
        let names = change.deleting_configs();
        let mut after = after_changes(entries, &change.configs, ConfigSource::DynamicTopicConfig);

        // Only the brokers' own configs show a default that is given in hours.
        for &name in &names {
            if !after.contains_key(name) {
                if inherited.is_none() {
                    inherited = Some(defaults(admin).await);
                }
                let default = inherited.as_ref().and_then(|configs| configs.get(name));
                after.extend(default.map(|value| (name.to_owned(), value.clone())));
            }
        }

        let found = losses_between(&values(entries), &after, &names);
        if !found.is_empty() {
            losses.insert(change.topic.to_owned(), found);
        }
    }

    let contents = contents(admin, &Vec::from_iter(losses.keys().cloned())).await;
    let mut risks = Vec::new();
    for (topic, losses) in losses {
        let records = match contents.get(&topic).and_then(Contents::records) {
            Some(0) => continue,
            Some(count) => format!("up to {}", pluralize_with_commas(count, "record")),
            None => "an unknown number of records".to_owned(),
        };

        for loss in losses {
            let (setting, warning) = (loss.old_setting(), loss.warning);
            risks.push(Risk {
                warning: format!("topic '{topic}' has {setting} and {records}: {warning}"),
                topic: topic.clone(),
                config: Some(loss.config),
            });
        }
    }
    risks
}

/// Returns a warning for each default of a broker, or of all brokers, whose change may delete
/// records of the topics that inherit it.
pub async fn of_brokers(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[AlterConfigOp],
) -> Vec<String> {
    let is_changed = |name: &&str| {
        let synonyms = synonyms::of_topic_config(name);
        synonyms.iter().any(|(name, _)| may_add(changes, name))
    };
    let names = Vec::from_iter(DELETING_CONFIGS.into_iter().filter(is_changed));
    if names.is_empty() {
        return Vec::new();
    }

    let listed = admin.list_topics().await;
    let transitions = default_transitions(admin, resource, changes).await;
    let losses_with = |overrides: &Configs| {
        let mut losses = Vec::new();
        for (mut before, mut after) in transitions.iter().cloned() {
            before.extend(overrides.clone());
            after.extend(overrides.clone());
            losses.extend(losses_between(&before, &after, &names));
        }
        losses
    };

    // The names of the topics for each loss. It has none if only hidden topics are affected.
    let mut affected = BTreeMap::<Loss, BTreeSet<String>>::new();
    let topics = listed.iter().flatten();
    let topics = Vec::from_iter(topics.map(|topic| ConfigResource::topic(&topic.name)));
    for (topic, entries) in describe_deleting_configs(admin, &topics).await {
        for loss in losses_with(&topic_overrides(&entries)) {
            affected.entry(loss).or_default().insert(topic.clone());
        }
    }

    let candidates = BTreeSet::from_iter(affected.values().flatten().cloned());
    let contents = contents(admin, &Vec::from_iter(candidates)).await;
    affected.retain(|_, topics| {
        topics.retain(|topic| !contents.get(topic).is_some_and(Contents::is_empty));
        !topics.is_empty()
    });

    if listed.is_err() || may_have_hidden_topics(admin).await {
        for loss in losses_with(&Configs::new()) {
            affected.entry(loss).or_default();
        }
    }

    let warning = |(loss, topics): (Loss, BTreeSet<String>)| {
        let heirs = match (topics.first(), topics.len()) {
            (None, _) => "topics that this user cannot list may inherit".to_owned(),
            (Some(only), 1) => format!("topic '{only}' inherits"),
            (Some(first), count) => format!("topic '{first}' and {} more inherit", count - 1),
        };
        format!("{heirs} {}: {}", loss.old_setting(), loss.warning)
    };
    affected.into_iter().map(warning).collect()
}

/// Returns the default topic configs of the affected brokers before and after the changes.
async fn default_transitions(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[AlterConfigOp],
) -> BTreeSet<(Configs, Configs)> {
    let (level, brokers) = if resource.name.is_empty() {
        (ConfigSource::DynamicDefaultBrokerConfig, all_brokers(admin))
    } else {
        (ConfigSource::DynamicBrokerConfig, vec![resource.clone()])
    };

    let described = admin.describe_configs(&brokers, None, true, false).await;
    let mut described = Vec::from_iter(described.into_values().map(Result::unwrap_or_default));
    if described.is_empty() {
        described.push(Vec::new());
    }

    let transition = |entries: Vec<ConfigEntry>| {
        let after = after_changes(&entries, changes, level);
        (topic_defaults(&values(&entries)), topic_defaults(&after))
    };
    described.into_iter().map(transition).collect()
}
