//! Selects source topics, and syncs their partition counts, configs and ACLs to the target.
//!
//! Source: `MirrorSourceConnector`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{
    AclBinding, AclBindingFilter, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource,
    NewPartitions, NewTopic, Results, TopicListing,
};
use ottla_client_core::{Admin, ClientConfig, ClientKind, ErrorCode};
use ottla_connect_api::{ConnectError, Context, Result};
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use tracing::{info, warn};

use super::configs::{ConfigHistory, DivergentConfig, topic_level_value};
use super::progress::ConnectorMetrics;
use crate::flow::{Flow, Side, cluster_id};
use crate::topics::{replicas, topic_creation_error};

/// Partition counts, keyed by source topic name.
pub(super) type PartitionCounts = BTreeMap<String, i32>;

/// Keyed by source topic name.
pub(super) type ConfigHistories = BTreeMap<String, ConfigHistory>;

pub(super) struct Clusters<'a> {
    flow: &'a Flow,
    pub(super) source: Admin,
    pub(super) target: Admin,
}

impl<'a> Clusters<'a> {
    pub(super) async fn connect(flow: &'a Flow) -> Result<Clusters<'a>> {
        Ok(Clusters {
            flow,
            source: flow.admin(Side::Source).await?,
            target: flow.admin(Side::Target).await?,
        })
    }

    /// Fails if the worker's producer would write to a cluster other than the target.
    pub(super) async fn check_worker(&self, context: &Context) -> Result<()> {
        let is_redirected = self
            .flow
            .config
            .is_set("producer.override.bootstrap.servers");
        let config = ClientConfig::builder(ClientKind::Admin)
            .file(context.admin.clone())
            .build();
        let Some(config) = config.ok().filter(|_| !is_redirected) else {
            return Ok(());
        };

        match Admin::connect(&config).await {
            Ok(worker) if cluster_id(&worker) != cluster_id(&self.target) => {
                Err(ConnectError::config(format!(
                    "this worker writes to another cluster than {}; run the connector on a worker \
                     of that cluster, or set producer.override.bootstrap.servers",
                    self.flow.label(Side::Target)
                )))
            }
            _ => Ok(()),
        }
    }

    async fn list(&self, side: Side) -> Result<Vec<TopicListing>> {
        let admin = if side == Side::Source {
            &self.source
        } else {
            &self.target
        };
        admin
            .list_topics()
            .await
            .map_err(|error| self.flow.failure(side, "list the topics", &error))
    }

    /// Returns the topics to mirror. Fails with a `Config` error if the flow would re-read its
    /// output.
    pub(super) async fn selected_topics(&self) -> Result<Vec<String>> {
        let flow = self.flow;
        let all = self.list(Side::Source).await?;
        let mut names: Vec<_> = all
            .iter()
            .filter(|topic| !topic.is_internal && flow.copies(&topic.name))
            .map(|topic| topic.name.clone())
            .collect();
        if cluster_id(&self.source) != cluster_id(&self.target) {
            return Ok(names);
        }

        // Compare topic ids, because clusters from one container image often share their id.
        let of_target: BTreeMap<_, _> = self
            .list(Side::Target)
            .await?
            .into_iter()
            .map(|topic| (topic.name, topic.topic_id))
            .collect();

        let is_same_cluster = all
            .iter()
            .any(|topic| of_target.get(&topic.name) == Some(&topic.topic_id));
        if !is_same_cluster {
            return Ok(names);
        }

        names.retain(|name| !flow.policy.is_heartbeats(name));
        match names
            .iter()
            .find(|name| flow.copies(&flow.remote_topic(name)))
        {
            Some(name) => Err(ConnectError::config(format!(
                "{} and {} are the same cluster, so the flow would copy {name} to {} and read that \
                 again without end; correct bootstrap.servers, or let topics select no copy",
                flow.label(Side::Source),
                flow.label(Side::Target),
                flow.remote_topic(name)
            ))),
            None => Ok(names),
        }
    }

    /// Creates missing remote topics and partitions, and returns those present in both clusters.
    /// One topic's failure does not block the others.
    pub(super) async fn prepare(
        &self,
        names: &[String],
        memory: &mut ConfigHistories,
        context: &Context,
    ) -> Result<PartitionCounts> {
        let flow = self.flow;
        let mut counts = self.partition_counts(Side::Source, names, context).await?;
        memory.retain(|name, _| counts.contains_key(name));
        let remote_names: Vec<_> = counts.keys().map(|name| flow.remote_topic(name)).collect();
        let existing = self
            .partition_counts(Side::Target, &remote_names, context)
            .await?;
        let missing: Vec<_> = counts
            .keys()
            .filter(|name| !existing.contains_key(&flow.remote_topic(name)))
            .cloned()
            .collect();
        let created = self.create(&missing, &counts, memory, context).await;
        counts.retain(|name, _| {
            created.contains(name) || existing.contains_key(&flow.remote_topic(name))
        });

        let mut incomplete_topics = names.len() - counts.len();
        for (name, count) in &mut counts {
            let remote = flow.remote_topic(name);
            let Some(present) = existing.get(&remote).filter(|present| **present < *count) else {
                continue;
            };

            let more = [(
                remote.clone(),
                NewPartitions {
                    total_count: *count,
                    assignments: None,
                },
            )]
            .into();

            if let Some(Err(error)) = self
                .target
                .create_partitions(&more, false)
                .await
                .remove(&remote)
            {
                context.warn(
                    &flow
                        .failure(Side::Target, &format!("add partitions to {remote}"), &error)
                        .to_string(),
                );
                *count = *present;
                incomplete_topics += 1;
            }
        }

        ConnectorMetrics::set(flow, context, incomplete_topics);
        Ok(counts)
    }

    /// Omits topics that do not exist or that the user is not authorized to describe.
    async fn partition_counts(
        &self,
        side: Side,
        names: &[String],
        context: &Context,
    ) -> Result<PartitionCounts> {
        let admin = if side == Side::Source {
            &self.source
        } else {
            &self.target
        };
        let mut counts = PartitionCounts::new();
        if names.is_empty() {
            return Ok(counts);
        }

        for (name, result) in admin.describe_topics(names).await {
            let failure = |error| {
                self.flow
                    .failure(side, &format!("describe the topic {name}"), error)
            };
            match &result {
                Ok(topic) => drop(counts.insert(name, topic.partitions.len() as i32)),
                Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) if error.code().is_some() && !error.recovery().is_retriable() => {
                    context.warn(&failure(error).to_string())
                }
                Err(error) => return Err(failure(error)),
            }
        }

        Ok(counts)
    }

    /// Creates remote topics, and returns the source topics that now have one.
    async fn create(
        &self,
        names: &[String],
        counts: &PartitionCounts,
        memory: &mut ConfigHistories,
        context: &Context,
    ) -> BTreeSet<String> {
        let flow = self.flow;
        let key = "replication.factor";
        let mut topics = Vec::new();
        let mut origins = BTreeMap::new();
        for (resource, entries) in describe_topic_configs(&self.source, names.to_vec()).await {
            // Skip topics with unreadable configs: the target's defaults could delete records.
            let Some(entries) = self.readable(Side::Source, &resource, entries, context) else {
                continue;
            };

            let name = flow.remote_topic(&resource.name);
            let wanted = memory
                .entry(resource.name.clone())
                .or_default()
                .wanted(flow, &entries, None);

            topics.push(NewTopic {
                name: name.clone(),
                num_partitions: counts.get(&resource.name).copied(),
                configs: wanted
                    .into_iter()
                    .filter_map(|(key, value)| Some((key, value?)))
                    .collect(),
                ..NewTopic::default()
            });
            origins.insert(name, resource.name);
        }

        let Some(first) = topics.first() else {
            return BTreeSet::new();
        };
        let factor = replicas(flow, key, &self.target, &first.name).await;
        for topic in &mut topics {
            topic.replication_factor = factor;
        }

        for (name, result) in self.target.create_topics(&topics, false).await {
            match result {
                Ok(_) => info!(
                    "created the topic {name} in the cluster {}",
                    flow.label(Side::Target)
                ),
                Err(error) => {
                    context.warn(
                        &topic_creation_error(flow, Side::Target, &name, key, &error).to_string(),
                    );
                    origins.remove(&name);
                }
            }
        }

        origins.into_values().collect()
    }

    /// Returns a topic's described configs, or warns and returns `None` if they could not be read.
    fn readable(
        &self,
        side: Side,
        topic: &ConfigResource,
        entries: DescribeConfigsResult,
        context: &Context,
    ) -> Option<Vec<ConfigEntry>> {
        let warn = |error: &_| {
            context.warn(
                &self
                    .flow
                    .failure(side, &format!("read the config of {}", topic.name), error)
                    .to_string(),
            )
        };
        entries
            .inspect_err(|error: &ottla_client_core::ClientError| warn(error))
            .ok()
    }

    /// Changes only the configs that differ.
    pub(super) async fn sync_configs(
        &self,
        topics: &PartitionCounts,
        memory: &mut ConfigHistories,
        context: &Context,
    ) {
        let flow = self.flow;
        let remote_names: Vec<_> = topics.keys().map(|name| flow.remote_topic(name)).collect();
        let mut target_configs = describe_topic_configs(&self.target, remote_names).await;
        let mut changes = BTreeMap::new();
        for (resource, entries) in
            describe_topic_configs(&self.source, topics.keys().cloned().collect::<Vec<_>>()).await
        {
            let Some(entries) = self.readable(Side::Source, &resource, entries, context) else {
                continue;
            };

            let remote = ConfigResource::topic(flow.remote_topic(&resource.name));

            // Without permission to describe the target's configs, all are written.
            let present = target_configs.remove(&remote).and_then(Result::ok);
            let history = memory.entry(resource.name).or_default();
            let mut operations = Vec::new();
            for (name, value) in history.wanted(flow, &entries, present.as_deref()) {
                let old = present
                    .as_deref()
                    .map(|present| topic_level_value(present, &name));
                if old == Some(value.as_deref()) {
                    continue;
                }

                if let Some(old) = old.flatten() {
                    warn!(
                        "{name} of {} in the cluster {} follows the source from {old} to {}; \
                         config.properties.exclude names the configs that stay",
                        remote.name,
                        flow.label(Side::Target),
                        value.as_deref().unwrap_or("the default")
                    );
                }

                let type_ = if value.is_some() {
                    AlterConfigOpType::Set
                } else {
                    AlterConfigOpType::Delete
                };
                operations.push(AlterConfigOp { name, type_, value });
            }

            for DivergentConfig {
                name,
                of_copy,
                of_source,
            } in
                history.divergent_configs(flow, &entries, present.as_deref().unwrap_or_default())
            {
                context.warn(&format!(
                    "{} in the cluster {} keeps its own {name}={of_copy}, while its source has \
                     {of_source} from its broker's file; remove it with kafka-configs if it is \
                     left over, or else add {name} to config.properties.exclude",
                    remote.name,
                    flow.label(Side::Target)
                ));
            }

            if !operations.is_empty() {
                changes.insert(remote, operations);
            }
        }

        if changes.is_empty() {
            return;
        }

        for (resource, result) in self.target.incremental_alter_configs(&changes, false).await {
            if let Err(error) = result {
                context.warn(
                    &flow
                        .failure(
                            Side::Target,
                            &format!("change the config of {}", resource.name),
                            &error,
                        )
                        .to_string(),
                );
            }
        }
    }

    pub(super) async fn sync_acls(&self) -> Result<()> {
        let filter = AclBindingFilter {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Literal,
            ..AclBindingFilter::ANY
        };
        let bindings = match self.source.describe_acls(&filter).await {
            Err(error) if error.is(ErrorCode::SecurityDisabled) => return Ok(()),
            result => {
                result.map_err(|error| self.flow.failure(Side::Source, "read the ACLs", &error))?
            }
        };
        let copies: BTreeSet<_> = bindings
            .into_iter()
            .filter_map(|binding| translate_acl(self.flow, binding))
            .collect();
        if copies.is_empty() {
            return Ok(());
        }

        let results = self.target.create_acls(&Vec::from_iter(copies)).await;
        results.into_values().try_for_each(|result| {
            result.map_err(|error| self.flow.failure(Side::Target, "create ACLs", &error))
        })
    }
}

type DescribeConfigsResult = Result<Vec<ConfigEntry>, ottla_client_core::ClientError>;

async fn describe_topic_configs(
    admin: &Admin,
    names: Vec<String>,
) -> Results<ConfigResource, Vec<ConfigEntry>> {
    let resources: Vec<_> = names.into_iter().map(ConfigResource::topic).collect();
    if resources.is_empty() {
        Results::new()
    } else {
        admin.describe_configs(&resources, None, false, false).await
    }
}

/// Translates an ACL for the target. Write is never granted, as only the flow writes there.
fn translate_acl(flow: &Flow, mut binding: AclBinding) -> Option<AclBinding> {
    match (binding.entry.permission_type, binding.entry.operation) {
        _ if !flow.copies(&binding.pattern.name) => return None,
        // Under the identity policy, a wildcard ACL would also grant access to non-mirrored topics.
        (AclPermissionType::Allow, _) if binding.pattern.name == "*" => return None,
        (AclPermissionType::Allow, AclOperation::Write) => return None,
        (AclPermissionType::Allow, AclOperation::All) => {
            binding.entry.operation = AclOperation::Read
        }
        _ => {}
    }
    binding.pattern.name = flow.remote_topic(&binding.pattern.name);
    Some(binding)
}

#[cfg(test)]
mod tests {
    use ottla_client_core::admin::{AccessControlEntry, ResourcePattern};
    use ottla_connect_api::Properties;

    use super::*;

    #[test]
    fn the_default_config_topic_is_mirrored_only_on_request() {
        for (key, value, is_copied) in [
            ("topics", ".*", false),
            ("topics", ".*-configs", true),
            ("topics.exclude", "x", true),
        ] {
            let properties = [("source.cluster.alias", "A"), (key, value)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()));
            let flow = Flow::new(
                &crate::keys::definition().parse(&properties.into()).unwrap(),
                &Properties::new(),
            )
            .unwrap();
            assert_eq!(
                (
                    flow.copies("ottla-connect-configs"),
                    flow.copies("connect-configs")
                ),
                (is_copied, true),
                "{key}={value}"
            );
        }
    }

    #[test]
    fn schema_validation_configs_are_not_mirrored() {
        let properties = [("source.cluster.alias".to_owned(), "A".to_owned())];
        let flow = Flow::new(
            &crate::keys::definition().parse(&properties.into()).unwrap(),
            &Properties::new(),
        )
        .unwrap();
        for name in [
            "confluent.value.schema.validation",
            "confluent.key.subject.name.strategy",
            "value.schema.validation.mode",
        ] {
            assert!(flow.excluded_configs.has(name), "{name}");
        }
        assert!(!flow.excluded_configs.has("retention.ms"));
    }

    #[test]
    fn a_copied_acl_never_allows_writing() {
        use AclOperation::{All, Describe, Read, Write};
        use AclPermissionType::{Allow, Deny};

        let properties = [("source.cluster.alias", "A"), ("topics", "t,[*]")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let flow = Flow::new(
            &crate::keys::definition().parse(&properties.into()).unwrap(),
            &Properties::new(),
        )
        .unwrap();

        let acl = |topic: &str, permission_type, operation| AclBinding {
            pattern: ResourcePattern {
                resource_type: ResourceType::Topic,
                name: topic.to_owned(),
                pattern_type: PatternType::Literal,
            },
            entry: AccessControlEntry {
                principal: "User:ann".to_owned(),
                host: "*".to_owned(),
                operation,
                permission_type,
            },
        };
        assert_eq!(translate_acl(&flow, acl("t", Allow, Write)), None);
        assert_eq!(translate_acl(&flow, acl("other", Allow, Read)), None);
        assert_eq!(translate_acl(&flow, acl("*", Allow, Read)), None);
        assert_eq!(
            translate_acl(&flow, acl("t", Allow, All)),
            Some(acl("A.t", Allow, Read))
        );
        assert_eq!(
            translate_acl(&flow, acl("t", Allow, Describe)),
            Some(acl("A.t", Allow, Describe))
        );
        assert_eq!(
            translate_acl(&flow, acl("t", Deny, All)),
            Some(acl("A.t", Deny, All))
        );
    }
}
