//! Converts an image to records.
//!
//! Invariant: replaying the records on the empty image results in the same state. Source: the
//! `write` methods of Kafka's images. The groups are in Kafka's order, and the items of each group
//! are sorted.

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::*;

use super::features::{self, LATEST_METADATA_VERSION, MetadataVersion};
use super::image::*;
use super::record::VersionedRecord;

/// Returns the records of `image`, at the versions for its metadata.version.
pub fn records(image: &MetadataImage) -> Vec<VersionedRecord> {
    let version = image
        .features
        .metadata_version
        .map_or(LATEST_METADATA_VERSION, MetadataVersion);
    let mut records = Vec::new();
    push_feature_records(&image.features, &mut records);
    for broker in image.cluster.brokers.values() {
        records.push(broker_record(broker, version));
    }

    if version.has_controller_registration() {
        for controller in image.cluster.controllers.values() {
            records.push(controller_record(controller));
        }
    }

    for topic in image.topics.iter() {
        let record = TopicRecord {
            name: topic.name.clone(),
            topic_id: topic.id,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
        for (&index, partition) in &topic.partitions {
            records.push(partition_record(topic.id, index, partition, version));
        }
    }

    for (resource, configs) in image.configs.iter() {
        for (name, value) in configs.iter() {
            records.push(config_record(resource, name, value));
        }
    }

    for (entity, quotas) in &image.client_quotas.entities {
        for (key, &value) in quotas.iter() {
            records.push(quota_record(entity, key, value));
        }
    }

    if let Some(next_producer_id) = image.producer_ids.next_producer_id {
        let record = ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
    }

    records.extend(image.acls.entries.values().map(|entry| acl_record(entry)));
    if version.has_scram() {
        for ((mechanism, name), credential) in &image.scram.credentials {
            let record = UserScramCredentialRecord {
                name: name.clone(),
                mechanism: *mechanism,
                salt: credential.salt.clone(),
                stored_key: credential.stored_key.clone(),
                server_key: credential.server_key.clone(),
                iterations: credential.iterations,
                ..Default::default()
            };
            records.push(VersionedRecord::new(record, 0));
        }
    }

    if version.has_delegation_tokens() {
        for token in image.delegation_tokens.tokens.values() {
            records.push(token_record(token));
        }
    }

    records
}

fn push_feature_records(image: &FeaturesImage, records: &mut Vec<VersionedRecord>) {
    let Some(metadata_version) = image.metadata_version else {
        return;
    };
    let others = image
        .finalized
        .iter()
        .map(|(name, &level)| (name.as_str(), level));
    for (name, feature_level) in
        std::iter::once((features::METADATA_VERSION, metadata_version)).chain(others)
    {
        let record = FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
            ..Default::default()
        };
        records.push(VersionedRecord::new(record, 0));
    }
}

fn broker_record(broker: &BrokerRegistration, version: MetadataVersion) -> VersionedRecord {
    use register_broker_record::{BrokerEndpoint, BrokerFeature};

    let end_points = broker.listeners.iter().map(|endpoint| BrokerEndpoint {
        name: endpoint.name.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        ..Default::default()
    });

    let features = broker
        .supported_features
        .iter()
        .map(|(name, &(min, max))| BrokerFeature {
            name: name.clone(),
            min_supported_version: min,
            max_supported_version: max,
            ..Default::default()
        });

    let record = RegisterBrokerRecord {
        broker_id: broker.id,
        incarnation_id: broker.incarnation_id,
        broker_epoch: broker.epoch,
        end_points: end_points.collect(),
        features: features.collect(),
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        log_dirs: if version.has_directories() {
            broker.directories.clone()
        } else {
            Vec::new()
        },
        cordoned_log_dirs: broker
            .cordoned_directories
            .clone()
            .filter(|_| version.has_cordoned_directories()),
        ..Default::default()
    };

    VersionedRecord::new(record, version.register_broker_record_version())
}

fn controller_record(controller: &ControllerRegistration) -> VersionedRecord {
    use register_controller_record::{ControllerEndpoint, ControllerFeature};

    let end_points = controller
        .listeners
        .iter()
        .map(|endpoint| ControllerEndpoint {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..Default::default()
        });

    let features = controller
        .supported_features
        .iter()
        .map(|(name, &(min, max))| ControllerFeature {
            name: name.clone(),
            min_supported_version: min,
            max_supported_version: max,
            ..Default::default()
        });

    let record = RegisterControllerRecord {
        controller_id: controller.id,
        incarnation_id: controller.incarnation_id,
        zk_migration_ready: controller.zk_migration_ready,
        end_points: end_points.collect(),
        features: features.collect(),
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

/// Returns a record with a partition's whole state.
pub fn partition_record(
    topic_id: Uuid,
    index: i32,
    partition: &PartitionRegistration,
    version: MetadataVersion,
) -> VersionedRecord {
    let unless_empty = |ids: &Vec<i32>| (version.has_elr() && !ids.is_empty()).then(|| ids.clone());
    let record = PartitionRecord {
        partition_id: index,
        topic_id,
        replicas: partition.replicas.clone(),
        isr: partition.isr.clone(),
        removing_replicas: partition.removing_replicas.clone(),
        adding_replicas: partition.adding_replicas.clone(),
        leader: partition.leader,
        leader_recovery_state: partition.leader_recovery_state.code(),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        directories: if version.has_directories() {
            partition.directories.clone()
        } else {
            Vec::new()
        },
        eligible_leader_replicas: unless_empty(&partition.elr),
        last_known_elr: unless_empty(&partition.last_known_elr),
        ..Default::default()
    };

    VersionedRecord::new(record, version.partition_record_version())
}

fn config_record(resource: &ConfigResource, name: &str, value: &str) -> VersionedRecord {
    let record = ConfigRecord {
        resource_type: resource.type_.code(),
        resource_name: resource.name.clone(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

fn quota_record(entity: &ClientQuotaEntity, key: &str, value: f64) -> VersionedRecord {
    let entity = entity.iter().map(
        |(entity_type, entity_name)| client_quota_record::EntityData {
            entity_type: entity_type.clone(),
            entity_name: entity_name.clone(),
            ..Default::default()
        },
    );
    let record = ClientQuotaRecord {
        entity: entity.collect(),
        key: key.to_owned(),
        value,
        remove: false,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

fn acl_record(entry: &AccessControlEntry) -> VersionedRecord {
    let record = AccessControlEntryRecord {
        id: entry.id,
        resource_type: entry.resource_type,
        resource_name: entry.resource_name.clone(),
        pattern_type: entry.pattern_type,
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: entry.operation,
        permission_type: entry.permission_type,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

/// Returns the record that creates or replaces `token`.
pub fn token_record(token: &DelegationToken) -> VersionedRecord {
    let record = DelegationTokenRecord {
        owner: token.owner.clone(),
        requester: token.requester.clone(),
        renewers: token.renewers.clone(),
        issue_timestamp: token.issue_timestamp_ms,
        max_timestamp: token.max_timestamp_ms,
        expiration_timestamp: token.expiration_timestamp_ms,
        token_id: token.token_id.clone(),
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}
