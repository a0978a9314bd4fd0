//! The first records that a new active controller writes. Source: Kafka's
//! `ActivationRecordsGenerator`.

use ottla_log::metadata::features::{self, MetadataVersion};
use ottla_log::metadata::image::ConfigResourceType;
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_wire::protocol::messages::*;

use super::Controller;
use super::config_names::MIN_ISR;

impl Controller {
    /// Returns the records that bootstrap a new cluster or finish the previous controller's
    /// incomplete work. `bootstrap` holds the records written at format time.
    pub fn activation_records(&self, bootstrap: &[VersionedRecord]) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        if self.open_transaction().is_some() {
            let abort = AbortTransactionRecord {
                reason: Some("Controller failover".to_owned()),
                ..Default::default()
            };
            records.push(VersionedRecord::new(abort, 0));
        }

        // Use the image from before any open metadata transaction.
        let image = self
            .transaction
            .as_ref()
            .map_or(&self.image, |transaction| &transaction.image);
        if image.features.metadata_version.is_some() {
            return records;
        }

        let bootstrap_level = |name: &str| {
            let levels = bootstrap.iter().filter_map(|record| match &record.record {
                MetadataRecord::FeatureLevel(record) if record.name == name => {
                    Some(record.feature_level)
                }
                _ => None,
            });
            levels.last().unwrap_or(0)
        };

        let uses_transaction = MetadataVersion(bootstrap_level(features::METADATA_VERSION))
            .has_metadata_transactions();
        if uses_transaction {
            let begin = BeginTransactionRecord {
                name: Some("Bootstrap records".to_owned()),
                ..Default::default()
            };
            records.push(VersionedRecord::new(begin, 0));
        }

        records.extend_from_slice(bootstrap);

        // Eligible leader replicas need one `min.insync.replicas` for the whole cluster.
        if bootstrap_level(features::ELIGIBLE_LEADER_REPLICAS_VERSION) > 0 {
            let record = ConfigRecord {
                resource_type: ConfigResourceType::Broker.code(),
                resource_name: String::new(),
                name: MIN_ISR.to_owned(),
                value: Some(self.schema.static_min_insync_replicas().to_string()),
                ..Default::default()
            };
            records.push(VersionedRecord::new(record, 0));
        }

        if uses_transaction {
            records.push(VersionedRecord::new(EndTransactionRecord::default(), 0));
        }

        records
    }
}
