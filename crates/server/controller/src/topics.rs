//! Creates topics, adds partitions to them, and deletes them.
//!
//! Sources: Kafka's `ReplicationControlManager` for the rules and their texts, and `ControllerApis`
//! for duplicates.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{
    ConfigResource, LeaderRecoveryState, PartitionRegistration, TopicImage, directory,
};
use ottla_log::metadata::record::VersionedRecord;
use ottla_tiered_storage::backup::topic::CommitRestoreRequest;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_wire::protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use ottla_wire::protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_wire::protocol::messages::*;

use super::api_error::{ApiError, to_api_error};
use super::config_policy::PendingConfigs;
use super::directories::is_cordoned;
use super::placement::{UsableBroker, place};
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION, apply_quota};

/// The maximum number of partitions that one CreateTopics request may create.
const MAX_PARTITIONS_PER_REQUEST: i64 = 10_000;

/// Caches the previous topic's response configs, which are usually the same within a request.
#[derive(Default)]
struct ResponseConfigCache {
    /// The topic's own configs, from which `configs` were computed.
    overrides: Option<BTreeMap<String, String>>,
    configs: Vec<CreatableTopicConfigs>,
}

impl Controller {
    /// Handles CreateTopics. Source: `ReplicationControlManager.createTopics`.
    pub fn create_topics(
        &mut self,
        request: &CreateTopicsRequest,
        quota: &mut dyn FnMut(usize) -> bool,
    ) -> ControllerResult<CreateTopicsResponse> {
        let duplicates = find_duplicates(request.topics.iter().map(|topic| topic.name.as_str()));
        let wanted: Vec<&CreatableTopic> = request
            .topics
            .iter()
            .filter(|topic| {
                !duplicates.contains(topic.name.as_str())
                    && topic.name != topic_name::CLUSTER_METADATA
            })
            .collect();

        let mut records = Vec::new();
        let mut topics = self.create_distinct_topics(&wanted, quota, &mut records);
        if records.len() > MAX_RECORDS_PER_OPERATION {
            records.clear();
            for topic in &mut topics {
                *topic = failed(&topic.name, ApiError::too_large());
            }
        }

        for name in &duplicates {
            let error = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
            topics.push(failed(name, error));
        }

        let internal = topic_name::CLUSTER_METADATA;
        if request.topics.iter().any(|topic| topic.name == internal)
            && !duplicates.contains(internal)
        {
            let text = format!("Creation of internal topic {internal} is prohibited.");
            topics.push(failed(
                internal,
                ApiError::new(ErrorCode::InvalidRequest, text),
            ));
        }

        if request.validate_only {
            records.clear();
        }

        ControllerResult {
            records: self.with_backups(records),
            response: CreateTopicsResponse {
                topics,
                ..Default::default()
            },
        }
    }

    /// Adds the records of topics with distinct names, and returns a result for each.
    fn create_distinct_topics(
        &mut self,
        topics: &[&CreatableTopic],
        quota: &mut dyn FnMut(usize) -> bool,
        records: &mut Vec<VersionedRecord>,
    ) -> Vec<CreatableTopicResult> {
        if self.planned_partitions(topics) > MAX_PARTITIONS_PER_REQUEST {
            let text = "Excessively large number of partitions per request.";
            let error = ApiError::new(ErrorCode::PolicyViolation, text);
            return topics
                .iter()
                .map(|topic| failed(&topic.name, error.clone()))
                .collect();
        }

        let mut results = Vec::with_capacity(topics.len());
        let mut cache = ResponseConfigCache::default();
        let accepted = PendingConfigs::default();

        // Differs: Kafka compares a name only with existing topics, so one request can create two
        // topics whose names collide.
        let mut created_names: BTreeMap<String, &str> = BTreeMap::new();
        for topic in topics {
            let normalized = topic_name::without_dots(&topic.name);
            let created = match created_names.get(&normalized) {
                Some(colliding) => Err(name_collision_error(&topic.name, colliding)),
                None => self
                    .check_file_name(&topic.name, &created_names)
                    .and_then(|()| self.create_topic(topic, quota, records, &mut cache, &accepted)),
            };

            if created.is_ok() {
                created_names.insert(normalized, &topic.name);
            }
            results.push(created.unwrap_or_else(|error| failed(&topic.name, error)));
        }

        results
    }

    /// Rejects names that the file system cannot hold or tell apart. Differs: Kafka accepts them.
    fn check_file_name(
        &self,
        name: &str,
        created_names: &BTreeMap<String, &str>,
    ) -> Result<(), ApiError> {
        if self.reserves_device_names && ottla_sys::files::is_windows_device_name(name) {
            let text = format!(
                "Topic '{name}' cannot be stored, because Windows reserves that name for a device; \
                 choose another name."
            );
            return Err(ApiError::new(ErrorCode::InvalidTopicException, text));
        }

        if !self.ignores_case || self.image.topics.topic(name).is_some() {
            return Ok(());
        }

        let existing = self.image.topics.iter().map(|topic| &*topic.name);
        let mut others = existing
            .chain(created_names.values().copied())
            .chain([topic_name::CLUSTER_METADATA]);
        let Some(other) = others.find(|other| other.eq_ignore_ascii_case(name)) else {
            return Ok(());
        };

        let text = format!(
            "Topic '{name}' would share its files with '{other}', because the file system ignores \
             case; choose another name."
        );
        Err(ApiError::new(ErrorCode::InvalidTopicException, text))
    }

    /// Returns an upper bound on the number of partitions that these topics will create.
    fn planned_partitions(&self, topics: &[&CreatableTopic]) -> i64 {
        let default = i64::from(self.schema.default_num_partitions());
        let planned = topics.iter().map(|topic| match topic.num_partitions {
            _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
            -1 => default,
            count => i64::from(count.max(0)),
        });
        planned.sum()
    }

    /// Returns the effective configs of a topic with the overrides `configs`.
    fn response_configs(&self, configs: &BTreeMap<String, String>) -> Vec<CreatableTopicConfigs> {
        let broker = self.configs_of(&ConfigResource::broker(self.node_id));
        let cluster = self.configs_of(&ConfigResource::broker_default());
        let effective = self
            .schema
            .effective_topic_configs(configs, broker, cluster)
            .into_iter();
        effective
            .map(|config| CreatableTopicConfigs {
                name: config.name,
                value: config.value.filter(|_| !config.is_sensitive),
                read_only: config.read_only,
                config_source: config.source,
                is_sensitive: config.is_sensitive,
                ..Default::default()
            })
            .collect()
    }

    /// Validates one topic and adds its records. `quota` charges a number of partitions, and
    /// returns whether the client may create them. `accepted` has the request's earlier configs.
    fn create_topic(
        &mut self,
        topic: &CreatableTopic,
        quota: &mut dyn FnMut(usize) -> bool,
        records: &mut Vec<VersionedRecord>,
        cache: &mut ResponseConfigCache,
        accepted: &PendingConfigs,
    ) -> Result<CreatableTopicResult, ApiError> {
        self.validate_new_name(&topic.name)?;

        let mut declared = requested_configs(topic)?;
        // `ottla restore` passes its request as a config, which is not stored.
        let restore = declared.remove(CommitRestoreRequest::CONFIG);
        let overrides = self.overrides_of_new_topic(&topic.name, declared);
        let configs = &overrides.stored;
        let resource = ConfigResource::topic(&topic.name);
        let mut config_records = self.new_topic_config_records(&resource, configs)?;

        let mut partitions = self.new_partitions(topic)?;
        let restored_id = restore
            .map(|commit| self.resume_deleted_partitions(&commit, &mut partitions))
            .transpose()?;

        self.topic_policy.check_name(&topic.name)?;
        self.topic_policy
            .check_partitions(&topic.name, partitions.len())?;
        let replicas = partitions
            .first()
            .map_or(0, |partition| partition.replicas.len());
        self.topic_policy.check_replicas(&topic.name, replicas)?;
        self.check_policy_of_new_configs(&topic.name, configs, accepted)?;
        apply_quota(quota, partitions.len())?;

        let topic_id = restored_id.unwrap_or_else(|| Uuid::random(&mut self.random));

        // A restore passes the automatic overrides too, so they must not count as declared.
        if restored_id.is_none() {
            config_records.extend(self.list_record(&topic.name, topic_id, &overrides));
        }

        if cache.overrides.as_ref() != Some(configs) {
            *cache = ResponseConfigCache {
                configs: self.response_configs(configs),
                overrides: Some(configs.clone()),
            };
        }

        let mut response_configs = cache.configs.clone();
        if let Some(source) = self.tiering_default_source(&topic.name) {
            response_configs
                .iter_mut()
                .filter(|config| overrides.automatic.contains_key(&config.name))
                .for_each(|config| config.config_source = source);
        }

        let result = CreatableTopicResult {
            name: topic.name.clone(),
            topic_id,
            // Set null explicitly, because the schema default is an empty string.
            error_message: None,
            num_partitions: partitions.len() as i32,
            replication_factor: partitions
                .first()
                .map_or(-1, |partition| partition.replicas.len() as i16),
            configs: Some(response_configs),
            ..Default::default()
        };

        let record = TopicRecord {
            name: topic.name.clone(),
            topic_id,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
        records.extend(config_records);
        for (index, partition) in partitions.iter().enumerate() {
            records.push(self.partition_record(topic_id, index as i32, partition));
        }

        Ok(result)
    }

    fn validate_new_name(&self, name: &str) -> Result<(), ApiError> {
        if self.image.topics.topic(name).is_some() {
            let text = format!("Topic '{name}' already exists.");
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }

        if topic_name::has_collision_characters(name)
            && let Some(colliding) = self
                .collisions
                .get(&topic_name::without_dots(name))
                .and_then(BTreeSet::first)
        {
            return Err(name_collision_error(name, colliding));
        }

        topic_name::validate(name)
            .map_err(|reason| ApiError::new(ErrorCode::InvalidTopicException, reason))
    }

    /// Returns a new topic's partitions, with manual or automatic replica assignment.
    fn new_partitions(
        &mut self,
        topic: &CreatableTopic,
    ) -> Result<Vec<PartitionRegistration>, ApiError> {
        if !topic.assignments.is_empty() {
            return self.assigned_partitions(topic);
        }
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            let text = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
        }
        if topic.num_partitions < -1 || topic.num_partitions == 0 {
            let text = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        }

        let count = if topic.num_partitions == -1 {
            self.schema.default_num_partitions()
        } else {
            topic.num_partitions
        };
        let factor = match topic.replication_factor {
            -1 => self.schema.default_replication_factor(),
            factor => factor,
        };

        let refuse = |reason: String| {
            let text = format!("Unable to replicate the partition {factor} time(s): {reason}");
            ApiError::new(ErrorCode::InvalidReplicationFactor, text)
        };
        let placements = self.place(count.max(0) as usize, factor).map_err(refuse)?;
        let placed: Option<Vec<_>> = placements
            .into_iter()
            .map(|replicas| self.new_partition(replicas))
            .collect();
        placed.ok_or_else(|| {
            refuse("All brokers are currently fenced or in controlled shutdown.".to_owned())
        })
    }

    fn assigned_partitions(
        &self,
        topic: &CreatableTopic,
    ) -> Result<Vec<PartitionRegistration>, ApiError> {
        if topic.replication_factor != -1 {
            let text = "A manual partition assignment was specified, but replication factor was \
                        not set to -1.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }

        if topic.num_partitions != -1 {
            let text =
                "A manual partition assignment was specified, but numPartitions was not set to -1.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }

        let mut partitions = BTreeMap::new();
        let mut replication_factor = None;
        for assignment in &topic.assignments {
            let index = assignment.partition_index;
            if partitions.contains_key(&index) {
                let text =
                    format!("Found multiple manual partition assignments for partition {index}");
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
            }
            self.validate_assignment(&assignment.broker_ids, replication_factor)?;
            replication_factor = Some(assignment.broker_ids.len());
            partitions.insert(
                index,
                self.assigned_partition(index, &assignment.broker_ids)?,
            );
        }

        let has_gap = (0..)
            .zip(partitions.keys())
            .any(|(expected, &index)| expected != index);
        if has_gap {
            let text = "partitions should be a consecutive 0-based integer sequence";
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
        }

        Ok(partitions.into_values().collect())
    }

    fn assigned_partition(
        &self,
        index: i32,
        replicas: &[i32],
    ) -> Result<PartitionRegistration, ApiError> {
        self.new_partition(replicas.to_vec()).ok_or_else(|| {
            let text = format!(
                "All brokers specified in the manual partition assignment for partition {index} \
                 are fenced or in controlled shutdown."
            );
            ApiError::new(ErrorCode::InvalidReplicaAssignment, text)
        })
    }

    /// Returns a new partition with its active replicas as the ISR, or `None` if none is active.
    fn new_partition(&self, replicas: Vec<i32>) -> Option<PartitionRegistration> {
        let isr: Vec<i32> = replicas
            .iter()
            .copied()
            .filter(|&id| self.image.cluster.is_active(id))
            .collect();

        Some(PartitionRegistration {
            directories: replicas
                .iter()
                .map(|&id| self.default_directory(id))
                .collect(),
            leader: *isr.first()?,
            isr,
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 0,
            partition_epoch: 0,
            replicas,
        })
    }

    /// Returns a new replica's directory, which is known only if the broker has just one.
    pub(super) fn default_directory(&self, broker_id: i32) -> Uuid {
        let broker = self.image.cluster.broker(broker_id);
        match broker.map(|broker| broker.directories.as_slice()) {
            Some([only]) => *only,
            Some([]) => directory::MIGRATING,
            _ => directory::UNASSIGNED,
        }
    }

    fn place(
        &mut self,
        partitions: usize,
        replication_factor: i16,
    ) -> Result<Vec<Vec<i32>>, String> {
        let usable = self
            .image
            .cluster
            .brokers
            .values()
            .filter(|broker| !broker.in_controlled_shutdown && !is_cordoned(broker));
        let usable = usable.map(|broker| UsableBroker {
            id: broker.id,
            rack: broker.rack.clone(),
            fenced: broker.fenced,
        });
        place(usable, partitions, replication_factor, &mut self.random)
    }

    pub(super) fn validate_assignment(
        &self,
        replicas: &[i32],
        replication_factor: Option<usize>,
    ) -> Result<(), ApiError> {
        let refuse = |text: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
        if replicas.is_empty() {
            return refuse(
                "The manual partition assignment includes an empty replica list.".to_owned(),
            );
        }

        let mut sorted = replicas.to_vec();
        sorted.sort_unstable();

        for (index, id) in sorted.iter().enumerate() {
            if self.image.cluster.broker(*id).is_none() {
                return refuse(format!(
                    "The manual partition assignment includes broker {id}, but no such broker is \
                     registered."
                ));
            }
            if index > 0 && sorted[index - 1] == *id {
                return refuse(format!(
                    "The manual partition assignment includes the broker {id} more than once."
                ));
            }
        }

        match replication_factor {
            Some(expected) if expected != sorted.len() => refuse(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this \
                 is not consistent with previous partitions, which have {expected} replica(s).",
                sorted.len()
            )),
            _ => Ok(()),
        }
    }

    fn partition_record(
        &self,
        topic_id: Uuid,
        index: i32,
        partition: &PartitionRegistration,
    ) -> VersionedRecord {
        ottla_log::metadata::snapshot::partition_record(
            topic_id,
            index,
            partition,
            self.metadata_version(),
        )
    }

    /// Handles CreatePartitions. Source: `ReplicationControlManager.createPartitions`.
    pub fn create_partitions(
        &mut self,
        request: &CreatePartitionsRequest,
        quota: &mut dyn FnMut(usize) -> bool,
    ) -> ControllerResult<CreatePartitionsResponse> {
        let duplicates = find_duplicates(request.topics.iter().map(|topic| topic.name.as_str()));

        let result = |name: &str, error: ApiError| CreatePartitionsTopicResult {
            name: name.to_owned(),
            error_code: error.code.code(),
            error_message: error.message,
            ..Default::default()
        };

        let mut results: Vec<CreatePartitionsTopicResult> = duplicates
            .iter()
            .map(|name| {
                result(
                    name,
                    ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."),
                )
            })
            .collect();

        let mut records = Vec::new();
        for topic in request
            .topics
            .iter()
            .filter(|topic| !duplicates.contains(topic.name.as_str()))
        {
            let error = match self.add_partitions(topic, quota) {
                Ok(added) if records.len() + added.len() > MAX_RECORDS_PER_OPERATION => {
                    ApiError::too_large()
                }
                Ok(added) => {
                    records.extend(added);
                    ApiError::none()
                }
                Err(error) => error,
            };
            results.push(result(&topic.name, error));
        }

        if request.validate_only {
            records.clear();
        }

        ControllerResult {
            records,
            response: CreatePartitionsResponse {
                results,
                ..Default::default()
            },
        }
    }

    /// Returns the records that grow a topic to the partition count in `wanted`.
    fn add_partitions(
        &mut self,
        wanted: &CreatePartitionsTopic,
        quota: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let unknown = || ApiError::bare(ErrorCode::UnknownTopicOrPartition);
        let topic = self
            .image
            .topics
            .topic(&wanted.name)
            .cloned()
            .ok_or_else(unknown)?;
        let current_count = topic.partition_count() as i32;
        let additional = self.validate_new_count(wanted, current_count)?;
        apply_quota(quota, additional)?;

        let Some((_, first)) = topic.partitions.first_key_value() else {
            return Err(ApiError::bare(ErrorCode::UnknownServerError));
        };

        // Differs: Kafka also counts the replicas that a reassignment is removing.
        let replication_factor = first
            .replicas
            .iter()
            .filter(|id| !first.removing_replicas.contains(id))
            .count();

        let mut records = Vec::with_capacity(additional);
        let mut new_brokers = BTreeSet::<i32>::new();
        if let Some(assignments) = &wanted.assignments {
            for (assignment, index) in assignments.iter().zip(current_count..) {
                self.validate_assignment(&assignment.broker_ids, Some(replication_factor))?;
                let partition = self.assigned_partition(index, &assignment.broker_ids)?;
                new_brokers.extend(&partition.replicas);
                records.push(self.partition_record(topic.id, index, &partition));
            }
        } else {
            let refuse = |text: String| ApiError::new(ErrorCode::InvalidReplicationFactor, text);
            let placements = self
                .place(additional, replication_factor as i16)
                .map_err(refuse)?;
            for (replicas, index) in placements.into_iter().zip(current_count..) {
                let Some(partition) = self.new_partition(replicas) else {
                    return Err(refuse(format!(
                        "Unable to replicate the partition {replication_factor} time(s): All \
                         brokers are currently fenced or in controlled shutdown."
                    )));
                };
                new_brokers.extend(&partition.replicas);
                records.push(self.partition_record(topic.id, index, &partition));
            }
        }

        let mut current_brokers = BTreeSet::<i32>::new();
        for partition in topic.partitions.values() {
            current_brokers.extend(&partition.replicas);
        }
        self.check_policy_of_brokers(
            &wanted.name,
            &Vec::from_iter(current_brokers),
            &Vec::from_iter(new_brokers),
        )?;
        Ok(records)
    }

    /// Checks that a topic may grow from `current` partitions, and returns how many it gains.
    fn validate_new_count(
        &self,
        wanted: &CreatePartitionsTopic,
        current: i32,
    ) -> Result<usize, ApiError> {
        if wanted.count == current {
            let text = format!("Topic already has {current} partition(s).");
            return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        }

        if wanted.count < current {
            let text = format!(
                "The topic {} currently has {current} partition(s); {} would not be an increase.",
                wanted.name, wanted.count
            );
            return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        }

        self.topic_policy
            .check_tiering(&wanted.name, "its number of partitions cannot change")?;

        let additional = (wanted.count - current) as usize;
        if let Some(assignments) = &wanted.assignments
            && assignments.len() != additional
        {
            let text = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) \
                 were specified.",
                assignments.len()
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
        }

        self.topic_policy
            .check_partitions(&wanted.name, wanted.count as usize)?;
        if additional > MAX_RECORDS_PER_OPERATION {
            return Err(ApiError::too_large());
        }

        Ok(additional)
    }

    /// Handles DeleteTopics, by name or id. Source: `ReplicationControlManager.deleteTopics`.
    ///
    /// Differs: results are in request order, invalid topics first. Kafka shuffles them to hide
    /// which topics exist. In ottla the request handler reports unauthorized topics, in an order
    /// that does not reveal their existence.
    pub fn delete_topics(
        &mut self,
        request: &DeleteTopicsRequest,
        quota: &mut dyn FnMut(usize) -> bool,
    ) -> ControllerResult<DeleteTopicsResponse> {
        let mut responses = Vec::new();
        let topics = self.find_topics_to_delete(request, &mut responses);

        let mut records = Vec::with_capacity(topics.len());
        for topic in topics {
            let allowed = if records.len() >= MAX_RECORDS_PER_OPERATION {
                Err(ApiError::too_large())
            } else {
                self.topic_policy
                    .check_destructive_change(&topic.name, "it cannot be deleted")
                    .and_then(|()| apply_quota(quota, topic.partition_count()))
            };

            if allowed.is_ok() {
                let record = RemoveTopicRecord {
                    topic_id: topic.id,
                    ..Default::default()
                };
                records.push(VersionedRecord::new(record, 0));
            }
            responses.push(deletion_result(
                Some(&topic.name),
                topic.id,
                to_api_error(allowed),
            ));
        }

        ControllerResult {
            records: self.with_backups(records),
            response: DeleteTopicsResponse {
                responses,
                ..Default::default()
            },
        }
    }

    /// Returns the topics that a request names exactly once. Adds its other entries to `rejected`.
    fn find_topics_to_delete(
        &self,
        request: &DeleteTopicsRequest,
        rejected: &mut Vec<DeletableTopicResult>,
    ) -> Vec<&TopicImage> {
        let mut reject = |name: Option<&str>, id: Uuid, error: ApiError| {
            rejected.push(deletion_result(name, id, error));
        };
        let invalid = |text: &str| ApiError::new(ErrorCode::InvalidRequest, text);

        let mut names: Vec<&str> = request.topic_names.iter().map(String::as_str).collect();
        let mut ids: Vec<Uuid> = Vec::new();
        for topic in &request.topics {
            match &topic.name {
                None if topic.topic_id.is_zero() => reject(
                    None,
                    Uuid::ZERO,
                    invalid("Neither topic name nor id were specified."),
                ),
                None => ids.push(topic.topic_id),
                Some(name) if topic.topic_id.is_zero() => names.push(name),
                Some(name) => reject(
                    Some(name),
                    topic.topic_id,
                    invalid("You may not specify both topic name and topic id."),
                ),
            }
        }

        let (names, duplicate_names) = split_duplicates(&names);
        let (ids, duplicate_ids) = split_duplicates(&ids);
        for name in duplicate_names {
            reject(Some(name), Uuid::ZERO, invalid("Duplicate topic name."));
        }
        for &id in &duplicate_ids {
            reject(None, id, invalid("Duplicate topic id."));
        }

        let mut found: Vec<&TopicImage> = Vec::new();
        for id in ids {
            match self.image.topics.topic_by_id(id) {
                Some(topic) => found.push(topic),
                None => reject(None, id, ApiError::generic(ErrorCode::UnknownTopicId)),
            }
        }

        for name in names {
            let Some(topic) = self.image.topics.topic(name) else {
                let error = ApiError::generic(ErrorCode::UnknownTopicOrPartition);
                reject(Some(name), Uuid::ZERO, error);
                continue;
            };

            // A topic that is given both by name and by id is not deleted.
            let same_id = found.iter().position(|other| other.id == topic.id);
            if let Some(position) = same_id {
                found.remove(position);
            }

            if same_id.is_some() || duplicate_ids.contains(&topic.id) {
                let text = "The provided topic name maps to an ID that was already supplied.";
                reject(Some(name), topic.id, invalid(text));
            } else {
                found.push(topic);
            }
        }

        found
    }
}

/// Returns a new topic's configs. Fails if one has no value.
fn requested_configs(topic: &CreatableTopic) -> Result<BTreeMap<String, String>, ApiError> {
    let without_value: Vec<&str> = topic
        .configs
        .iter()
        .filter(|config| config.value.is_none())
        .map(|config| config.name.as_str())
        .collect();
    if !without_value.is_empty() {
        let text = format!(
            "Null value not supported for topic configs: {}",
            without_value.join(",")
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }

    let configs = topic.configs.iter().map(|config| {
        (
            config.name.clone(),
            config.value.clone().unwrap_or_default(),
        )
    });
    Ok(configs.collect::<BTreeMap<_, _>>())
}

/// Returns the error for names that differ only in '.' and '_', which collide in metrics.
fn name_collision_error(name: &str, existing: &str) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidTopicException,
        format!("Topic '{name}' collides with existing topic: {existing}"),
    )
}

pub fn failed(name: &str, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.to_owned(),
        error_code: error.code.code(),
        error_message: error.message,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn deletion_result(name: Option<&str>, topic_id: Uuid, error: ApiError) -> DeletableTopicResult {
    DeletableTopicResult {
        name: name.map(str::to_owned),
        topic_id,
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}

/// Returns the items that occur once, in their order, and those that occur several times.
fn split_duplicates<T: Copy + Ord>(items: &[T]) -> (Vec<T>, BTreeSet<T>) {
    let repeated = find_duplicates(items.iter().copied());
    let mut unique = items.to_vec();
    unique.retain(|item| !repeated.contains(item));
    (unique, repeated)
}

/// Returns the items that occur more than once. The controller rejects duplicate topics.
pub fn find_duplicates<T: Clone + Ord>(items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.filter(|item| !seen.insert(item.clone())).collect()
}
