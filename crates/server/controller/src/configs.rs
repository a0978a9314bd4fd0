//! Dynamic configs of topics, brokers, groups and client metrics.
//!
//! Sources: Kafka's `ConfigurationControlManager` for the rules, and `ControllerApis` for
//! duplicates and unknown types.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::unapplied::is_provider_reference;
use ottla_wire::common::{topic_name, validation_configs};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::api_error::{ApiError, to_api_error};
use super::config_names::{LOG_REMOTE_STORAGE_ENABLE, MIN_ISR};
use super::config_policy::{PendingConfigs, changes_of};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

const DEAD_LETTER_QUEUE: &str = "errors.deadletterqueue.topic.name";
pub(super) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

/// The maximum length of a config value, in UTF-16 code units as in Java.
pub(super) const MAX_VALUE_LENGTH: usize = i16::MAX as usize;

/// How IncrementalAlterConfigs changes a config.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AlterOperation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl AlterOperation {
    fn from_code(code: i8) -> Option<AlterOperation> {
        match code {
            0 => Some(AlterOperation::Set),
            1 => Some(AlterOperation::Delete),
            2 => Some(AlterOperation::Append),
            3 => Some(AlterOperation::Subtract),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            AlterOperation::Set => "SET",
            AlterOperation::Delete => "DELETE",
            AlterOperation::Append => "APPEND",
            AlterOperation::Subtract => "SUBTRACT",
        }
    }
}

/// One resource's result in an AlterConfigs or IncrementalAlterConfigs response.
struct ResourceResult {
    type_: i8,
    name: String,
    error: ApiError,
}

impl Controller {
    /// Handles AlterConfigs, which replaces all configs of each resource.
    pub fn alter_configs(
        &mut self,
        request: &AlterConfigsRequest,
    ) -> ControllerResult<AlterConfigsResponse> {
        let resources = request.resources.iter().map(|resource| {
            (
                resource.resource_type,
                resource.resource_name.as_str(),
                resource,
            )
        });

        let (records, results) = self.alter(resources, |resource, wanted| {
            let configs = wanted
                .configs
                .iter()
                .map(|config| (config.name.clone(), config.value.clone()))
                .collect::<BTreeMap<_, _>>();
            self.replace_configs(resource, &configs)
        });

        let responses = results.into_iter().map(|result| {
            alter_configs_response::AlterConfigsResourceResponse {
                error_code: result.error.code.code(),
                error_message: result.error.message,
                resource_type: result.type_,
                resource_name: result.name,
                ..Default::default()
            }
        });

        let response = AlterConfigsResponse {
            responses: responses.collect(),
            ..Default::default()
        };
        if request.validate_only {
            return ControllerResult::without_records(response);
        }
        ControllerResult { records, response }
    }

    /// Handles IncrementalAlterConfigs.
    pub fn incremental_alter_configs(
        &mut self,
        request: &IncrementalAlterConfigsRequest,
    ) -> ControllerResult<IncrementalAlterConfigsResponse> {
        let resources = request.resources.iter().map(|resource| {
            (
                resource.resource_type,
                resource.resource_name.as_str(),
                resource,
            )
        });

        let (records, results) = self.alter(resources, |resource, wanted| {
            // If a request changes a config several times, the last change wins.
            let mut changes = BTreeMap::new();
            for config in &wanted.configs {
                let Some(operation) = AlterOperation::from_code(config.config_operation) else {
                    let text = format!("Unknown operation type {}", config.config_operation);
                    return Err(ApiError::new(ErrorCode::InvalidRequest, text));
                };
                changes.insert(config.name.as_str(), (operation, config.value.as_deref()));
            }
            self.change_configs(resource, &changes)
        });

        let responses = results.into_iter().map(|result| {
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code: result.error.code.code(),
                error_message: result.error.message,
                resource_type: result.type_,
                resource_name: result.name,
                ..Default::default()
            }
        });

        let response = IncrementalAlterConfigsResponse {
            responses: responses.collect(),
            ..Default::default()
        };
        if request.validate_only {
            return ControllerResult::without_records(response);
        }
        ControllerResult { records, response }
    }

    /// Rejects unknown types and duplicates, and changes each resource atomically.
    fn alter<'a, T: 'a>(
        &self,
        resources: impl Iterator<Item = (i8, &'a str, &'a T)>,
        change: impl Fn(&ConfigResource, &'a T) -> Result<Vec<VersionedRecord>, ApiError>,
    ) -> (Vec<VersionedRecord>, Vec<ResourceResult>) {
        let (valid, mut results) = reject_unknown_and_duplicates(resources);

        let mut records = Vec::new();
        let mut accepted = PendingConfigs::default();
        for (resource, wanted) in valid {
            let changed = change(&resource, wanted).and_then(|changed| {
                if records.len() + changed.len() > MAX_RECORDS_PER_OPERATION {
                    return Err(ApiError::too_large());
                }
                self.accept_by_policy(&resource, &changed, &mut accepted)?;
                records.extend(changed);
                Ok(())
            });

            results.push(ResourceResult {
                type_: resource.type_.code(),
                name: resource.name,
                error: to_api_error(changed),
            });
        }

        records.extend(self.clear_elr_records(&records));
        (self.with_backups(records), results)
    }

    pub(super) fn new_topic_config_records(
        &self,
        resource: &ConfigResource,
        configs: &BTreeMap<String, String>,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        if configs.is_empty() {
            return Ok(Vec::new());
        }

        let mut records: Vec<VersionedRecord> = configs
            .iter()
            .map(|(name, value)| config_record(resource, name, Some(value.clone())))
            .collect();
        self.validate_changes(resource, &records, true)?;
        records.extend(self.clear_elr_records(&records));
        Ok(records)
    }

    fn change_configs(
        &self,
        resource: &ConfigResource,
        changes: &BTreeMap<&str, (AlterOperation, Option<&str>)>,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let current = self.declared_configs(resource);
        let mut records = Vec::new();
        for (&name, &(operation, value)) in changes {
            let current_value = current.get(name);
            let new_value = match operation {
                AlterOperation::Set => value.map(str::to_owned),
                AlterOperation::Delete => None,
                AlterOperation::Append | AlterOperation::Subtract => {
                    if !self.schema.is_list(resource.type_, name) {
                        let text = format!(
                            "Can't {} to key {name} because its type is not LIST.",
                            operation.name()
                        );
                        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
                    }

                    let base = current_value
                        .cloned()
                        .or_else(|| self.schema.default_value(resource.type_, name));
                    Some(apply_list_operation(
                        base.as_deref().unwrap_or_default(),
                        operation,
                        value.unwrap_or_default(),
                    ))
                }
            };

            if is_effective_change(resource, name, current_value, new_value.as_ref()) {
                records.push(config_record(resource, name, new_value));
            }
        }

        let records = self.with_automatic_overrides(resource, records)?;
        self.validate_changes(resource, &records, false)?;
        Ok(records)
    }

    fn replace_configs(
        &self,
        resource: &ConfigResource,
        wanted: &BTreeMap<String, Option<String>>,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let current = self.declared_configs(resource);
        let set = wanted.iter().filter(|(name, value)| {
            is_effective_change(resource, name, current.get(*name), value.as_ref())
        });
        let mut records: Vec<VersionedRecord> = set
            .map(|(name, value)| config_record(resource, name, value.clone()))
            .collect();

        let unset = current.keys().filter(|name| !wanted.contains_key(*name));
        records.extend(unset.map(|name| config_record(resource, name, None)));

        let records = self.with_automatic_overrides(resource, records)?;
        self.validate_changes(resource, &records, false)?;
        Ok(records)
    }

    /// Validates a resource's configs as they would be after `records`. Unless `is_new`, the
    /// resource must exist.
    fn validate_changes(
        &self,
        resource: &ConfigResource,
        records: &[VersionedRecord],
        is_new: bool,
    ) -> Result<(), ApiError> {
        let existing = self.configs_of(resource);
        let mut configs: BTreeMap<String, Option<String>> = existing
            .iter()
            .map(|(name, value)| (name.clone(), Some(value.clone())))
            .collect();

        for record in changes_of(resource, records) {
            if resource.type_ == ConfigResourceType::Broker {
                self.validate_broker_change(resource, record)?;
            }

            match &record.value {
                Some(value) if value.encode_utf16().count() > MAX_VALUE_LENGTH => {
                    let text = format!(
                        "The configuration value cannot be added because it exceeds the maximum \
                         value size of {MAX_VALUE_LENGTH} bytes."
                    );
                    return Err(ApiError::new(ErrorCode::InvalidConfig, text));
                }
                Some(value) => configs.insert(record.name.clone(), Some(value.clone())),
                None => configs.remove(&record.name),
            };
        }

        self.schema.validate(resource, &configs, existing)?;
        if resource.type_ == ConfigResourceType::Group
            && let Some(Some(queue)) = configs.get(DEAD_LETTER_QUEUE)
            && existing.get(DEAD_LETTER_QUEUE) != Some(queue)
        {
            self.check_dead_letter_queue(queue.trim())
                .map_err(|text| ApiError::new(ErrorCode::InvalidConfig, text))?;
        }

        if resource.type_ == ConfigResourceType::Topic {
            let set = configs
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect::<BTreeMap<_, _>>();
            self.check_schema_validation(&resource.name, &set, existing)?;
        }

        if is_new {
            Ok(())
        } else {
            self.validate_existence(resource)
        }
    }

    /// Checks the broker configs that the controller itself depends on.
    fn validate_broker_change(
        &self,
        resource: &ConfigResource,
        change: &ConfigRecord,
    ) -> Result<(), ApiError> {
        let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidConfig, text));
        let is_new_reference = |value: &String| {
            is_provider_reference(value)
                && self.configs_of(resource).get(&change.name) != Some(value)
        };

        match change.name.as_str() {
            MIN_ISR if self.elr_enabled() && !resource.name.is_empty() => {
                invalid("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
            }
            MIN_ISR if self.elr_enabled() && change.value.is_none() => {
                invalid("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
            }
            LOG_REMOTE_STORAGE_ENABLE if change.value.as_ref().is_some_and(is_new_reference) => {
                invalid(&format!(
                    "{LOG_REMOTE_STORAGE_ENABLE} needs a plain value, because the controller does \
                     not resolve config provider references."
                ))
            }
            CORDONED_LOG_DIRS if !self.metadata_version().has_cordoned_directories() => invalid(
                "The cordoned.log.dirs configuration value cannot be set because it requires \
                 metadata.version >= 4.3-IV0",
            ),
            _ => Ok(()),
        }
    }

    /// Rejects an unusable dead-letter queue. Differs: Kafka accepts it and drops the records.
    fn check_dead_letter_queue(&self, queue: &str) -> Result<(), String> {
        if queue.is_empty() {
            return Ok(());
        }
        topic_name::validate(queue).map_err(|problem| format!("{DEAD_LETTER_QUEUE}: {problem}"))?;
        match self.image.features.level("share.version") {
            2.. => Ok(()),
            level => Err(format!(
                "{DEAD_LETTER_QUEUE} needs share.version 2, but the cluster has {level}. \
                 Raise it with: kafka-features upgrade --feature share.version=2"
            )),
        }
    }

    fn validate_existence(&self, resource: &ConfigResource) -> Result<(), ApiError> {
        match resource.type_ {
            ConfigResourceType::Topic if self.image.topics.topic(&resource.name).is_none() => {
                let text = format!("The topic '{}' does not exist.", resource.name);
                Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text))
            }
            ConfigResourceType::Broker if !resource.name.is_empty() => {
                let known = |id: i32| {
                    self.image.cluster.broker(id).is_some()
                        || self.image.cluster.controllers.contains_key(&id)
                };
                match resource.name.parse() {
                    Ok(id) if known(id) => Ok(()),
                    Ok(id) => Err(ApiError::new(
                        ErrorCode::BrokerIdNotRegistered,
                        format!("No node with id {id} found."),
                    )),
                    Err(_) => Err(ApiError::new(
                        ErrorCode::InvalidRequest,
                        format!("Invalid broker name {}", resource.name),
                    )),
                }
            }
            _ => Ok(()),
        }
    }

    /// Returns the records that clear the eligible leader replicas of topics whose
    /// `min.insync.replicas` changes, because these replicas were chosen with the old minimum.
    fn clear_elr_records(&self, records: &[VersionedRecord]) -> Vec<VersionedRecord> {
        if !self.elr_enabled() {
            return Vec::new();
        }

        let changes = records.iter().filter_map(|record| match &record.record {
            MetadataRecord::Config(record) if record.name == MIN_ISR => Some(record),
            _ => None,
        });

        changes
            .map(|change| {
                // An empty name stands for all topics.
                let is_topic = change.resource_type == ConfigResourceType::Topic.code();
                let topic_name = if is_topic {
                    change.resource_name.clone()
                } else {
                    String::new()
                };
                let record = ClearElrRecord {
                    topic_name,
                    ..Default::default()
                };
                VersionedRecord::new(record, 0)
            })
            .collect()
    }
}

/// Returns the resources that a request may change, and the results of the others. Each item has
/// the code of its type, its name, and its changes.
fn reject_unknown_and_duplicates<'a, T>(
    resources: impl Iterator<Item = (i8, &'a str, T)>,
) -> (Vec<(ConfigResource, T)>, Vec<ResourceResult>) {
    let mut valid: Vec<(ConfigResource, T)> = Vec::new();
    let mut rejected = Vec::new();
    let mut duplicates = BTreeSet::new();
    for (type_, name, changes) in resources {
        let mut reject = |error| {
            rejected.push(ResourceResult {
                type_,
                name: name.to_owned(),
                error,
            })
        };

        let known_type = ConfigResourceType::from_code(type_)
            .filter(|type_| *type_ != ConfigResourceType::BrokerLogger);
        let Some(known_type) = known_type else {
            let text = format!("Unknown resource type {type_}.");
            reject(ApiError::new(ErrorCode::UnsupportedVersion, text));
            continue;
        };

        // A resource gets one result, however often it is repeated.
        let resource = ConfigResource {
            type_: known_type,
            name: name.to_owned(),
        };
        if duplicates.contains(&resource) {
            continue;
        }

        if let Some(earlier) = valid.iter().position(|(other, _)| *other == resource) {
            valid.remove(earlier);
            reject(ApiError::new(
                ErrorCode::InvalidRequest,
                "Duplicate resource.",
            ));
            duplicates.insert(resource);
        } else {
            valid.push((resource, changes));
        }
    }

    (valid, rejected)
}

/// Returns whether a config change needs a record. Broker configs always do, to trigger keystore
/// and file reloads (KAFKA-14136). Schema validation configs always do too: brokers may hold a
/// value that an older ottla wrote without a backup and that this controller has lost.
fn is_effective_change(
    resource: &ConfigResource,
    name: &str,
    current: Option<&String>,
    new: Option<&String>,
) -> bool {
    resource.type_ == ConfigResourceType::Broker
        || current != new
        || validation_configs::contains(name)
}

pub(super) fn config_record(
    resource: &ConfigResource,
    name: &str,
    value: Option<String>,
) -> VersionedRecord {
    let record = ConfigRecord {
        resource_type: resource.type_.code(),
        resource_name: resource.name.clone(),
        name: name.to_owned(),
        value,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

/// Applies an APPEND or SUBTRACT operation to a list config.
fn apply_list_operation(list: &str, operation: AlterOperation, values: &str) -> String {
    let mut items: Vec<&str> = list.split(',').filter(|item| !item.is_empty()).collect();
    for value in values.split(',') {
        let position = items.iter().position(|item| *item == value);
        match (operation, position) {
            (AlterOperation::Append, None) => items.push(value),
            (AlterOperation::Subtract, Some(position)) => {
                items.remove(position);
            }
            _ => {}
        }
    }
    items.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_grow_and_shrink_without_repetition() {
        assert_eq!(apply_list_operation("", AlterOperation::Append, "a"), "a");
        assert_eq!(
            apply_list_operation("a", AlterOperation::Append, "b,a"),
            "a,b"
        );
        assert_eq!(
            apply_list_operation("a,b", AlterOperation::Subtract, "a,c"),
            "b"
        );
    }
}
