//! Changes the levels of features.
//!
//! Sources: Kafka's `FeatureControlManager`, and `ConfigurationControlManager.updateFeatures` for
//! what eligible leader replicas need.
//!
//! The level of kraft.version is in control records, which the driver has the Raft layer write
//! (`Controller::prepare_kraft_upgrade`). Differs: Kafka writes them even if another feature of
//! the same request is refused.

use std::collections::BTreeMap;

use ottla_log::metadata::features::{self, MetadataVersion};
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::config_names::MIN_ISR;
use super::config_policy::PendingConfigs;
use super::{Controller, ControllerResult};

/// The upgrade types of UpdateFeatures.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

fn invalid_update(name: &str, level: i16, reason: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        ErrorCode::InvalidUpdateVersion,
        format!("Invalid update version {level} for feature {name}. {reason}"),
    )
}

impl Controller {
    /// Handles UpdateFeatures atomically. Per-feature results are sent only up to API version 1.
    pub fn update_features(
        &mut self,
        request: &UpdateFeaturesRequest,
    ) -> ControllerResult<UpdateFeaturesResponse> {
        let records = match self.try_update_features(request) {
            Ok(_) if request.validate_only => Vec::new(),
            Ok(records) => records,
            Err(error) => {
                let reason = error.message.unwrap_or_default();
                let text = format!(
                    "The update failed for all features since the following feature had an error: \
                     {reason}"
                );
                return ControllerResult::without_records(UpdateFeaturesResponse {
                    error_code: error.code.code(),
                    error_message: Some(text),
                    ..Default::default()
                });
            }
        };

        let results = request.feature_updates.iter().map(|update| {
            update_features_response::UpdatableFeatureResult {
                feature: update.feature.clone(),
                // Java prints the name of an error that has no message.
                error_message: Some("NONE".to_owned()),
                ..Default::default()
            }
        });
        let response = UpdateFeaturesResponse {
            results: results.collect(),
            error_message: None,
            ..Default::default()
        };
        ControllerResult { records, response }
    }

    /// Records whether the Raft layer can upgrade kraft.version now. Returns whether the caller
    /// must perform that upgrade before executing `request`.
    pub fn prepare_kraft_upgrade(
        &mut self,
        request: &UpdateFeaturesRequest,
        possible: Result<(), String>,
    ) -> bool {
        self.kraft_upgrade = possible;
        let update = request
            .feature_updates
            .iter()
            .rfind(|update| update.feature == features::KRAFT_VERSION);
        let is_asked = update.is_some_and(|update| update.max_version_level > self.kraft_version);
        is_asked && !request.validate_only && self.try_update_features(request).is_ok()
    }

    /// Validates all updates and returns their records. One invalid update fails the whole request.
    fn try_update_features(
        &self,
        request: &UpdateFeaturesRequest,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        // If a request changes a feature several times, the last change wins.
        let updates: BTreeMap<&str, _> = request
            .feature_updates
            .iter()
            .map(|update| (update.feature.as_str(), update))
            .collect();
        let proposed_level = |name: &str| updates.get(name).map(|update| update.max_version_level);
        let proposed_metadata_version = proposed_level(features::METADATA_VERSION)
            .map_or(self.metadata_version(), MetadataVersion);

        let mut records = Vec::new();
        for (&name, update) in &updates {
            let level = update.max_version_level;
            let upgrade_type = update.upgrade_type;
            self.validate_update(name, level, upgrade_type)?;
            match name {
                features::METADATA_VERSION => {
                    self.validate_metadata_version(level, upgrade_type)?
                }
                // The Raft layer writes this level.
                features::KRAFT_VERSION => continue,
                _ => validate_dependencies(name, level, proposed_metadata_version)?,
            }

            let record = FeatureLevelRecord {
                name: name.to_owned(),
                feature_level: level,
                ..Default::default()
            };
            records.push(VersionedRecord::new(record, 0));
        }

        if proposed_level(features::ELIGIBLE_LEADER_REPLICAS_VERSION).is_some_and(|level| level > 0)
        {
            let mut with_configs = self.elr_safety_records();
            self.check_policy_of_elr_configs(&with_configs)?;
            with_configs.append(&mut records);
            return Ok(with_configs);
        }

        Ok(records)
    }

    fn check_policy_of_elr_configs(&self, records: &[VersionedRecord]) -> Result<(), ApiError> {
        let mut accepted = PendingConfigs::default();
        for record in records {
            let MetadataRecord::Config(config) = &record.record else {
                continue;
            };
            let resource = ConfigResource {
                type_: ConfigResourceType::Broker,
                name: config.resource_name.clone(),
            };
            self.accept_by_policy(&resource, std::slice::from_ref(record), &mut accepted)
                .map_err(|refusal| {
                    refusal.with_advice("Set min.insync.replicas for all brokers first.")
                })?;
        }
        Ok(())
    }

    fn validate_update(&self, name: &str, level: i16, upgrade_type: i8) -> Result<(), ApiError> {
        let refuse = |reason: &dyn std::fmt::Display| Err(invalid_update(name, level, reason));
        if ![UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE].contains(&upgrade_type) {
            return refuse(&"The controller does not support the given upgrade type.");
        }

        let current = match name {
            features::METADATA_VERSION => self.metadata_version().0,
            features::KRAFT_VERSION => self.kraft_version,
            _ => self.image.features.level(name),
        };
        if level < 0 {
            return refuse(&"A feature version cannot be less than 0.");
        }
        if let Some(reason) = self.reason_not_supported(name, level) {
            return refuse(&reason);
        }

        if level > current
            && let Some(id) = self.unverified_voter(name, level)
        {
            return refuse(&format_args!(
                "controller {id} has not registered, and may not support this feature"
            ));
        }

        if level < current && upgrade_type == UPGRADE {
            return refuse(
                &"Can't downgrade the version of this feature without setting the upgrade type to \
                  either safe or unsafe downgrade.",
            );
        }

        if level > current && upgrade_type != UPGRADE {
            return refuse(&"Can't downgrade to a newer version.");
        }
        if name == features::KRAFT_VERSION && level < current {
            return refuse(&"Can't downgrade the version of this feature.");
        }

        match &self.kraft_upgrade {
            Err(reason) if name == features::KRAFT_VERSION && level > current => refuse(reason),
            _ => Ok(()),
        }
    }

    /// Returns an error message if any node does not support this feature level.
    fn reason_not_supported(&self, name: &str, level: i16) -> Option<String> {
        let check = |node: &str, id: i32, range: Option<(i16, i16)>| {
            let (min, max) = range.unwrap_or((0, 0));
            if (min..=max).contains(&level) {
                None
            } else if max == 0 {
                Some(format!("{node} {id} does not support this feature."))
            } else if min == max {
                Some(format!("{node} {id} only supports versions {min}"))
            } else {
                Some(format!("{node} {id} only supports versions {min}-{max}"))
            }
        };

        let local = features::supported(name).map(|range| (range.min, range.max));
        if let Some(reason) = check("Local controller", self.node_id, local) {
            return Some(reason);
        }

        for broker in self.image.cluster.brokers.values() {
            let range = broker.supported_features.get(name).copied();
            if let Some(reason) = check("Broker", broker.id, range) {
                return Some(reason);
            }
        }

        let controllers = self.image.cluster.controllers.values();
        controllers
            .filter(|controller| controller.id != self.node_id)
            .find_map(|controller| {
                let range = controller.supported_features.get(name).copied();
                check("Controller", controller.id, range)
            })
    }

    /// Returns a voter whose supported levels are unknown. Differs: Kafka always requires them.
    /// Here a new cluster's levels are exempt, because every ottla release supports them.
    fn unverified_voter(&self, name: &str, level: i16) -> Option<i32> {
        let exceeds_initial_level = features::NEW_CLUSTER
            .iter()
            .any(|&(known, initial)| known == name && level > initial);
        let cluster = &self.image.cluster;
        let unknown = self
            .other_voters
            .iter()
            .copied()
            .find(|id| !cluster.controllers.contains_key(id) && cluster.broker(*id).is_none());
        unknown.filter(|_| {
            exceeds_initial_level && self.metadata_version().has_controller_registration()
        })
    }

    fn validate_metadata_version(&self, level: i16, upgrade_type: i8) -> Result<(), ApiError> {
        let current = self.metadata_version();
        let new = MetadataVersion(level);
        if new >= current || !current.changed_metadata_since(new) {
            return Ok(());
        }

        let reason = match upgrade_type {
            UNSAFE_DOWNGRADE => "Unsafe metadata downgrade is not supported in this version.",
            _ => {
                "Refusing to perform the requested downgrade because it might delete metadata \
                 information."
            }
        };
        let text = format!(
            "Unsupported metadata.version downgrade from {} to {level}. {reason}",
            current.0
        );
        Err(ApiError::new(ErrorCode::InvalidUpdateVersion, text))
    }

    /// Returns the records for one cluster-wide `min.insync.replicas`, which ELR requires.
    fn elr_safety_records(&self) -> Vec<VersionedRecord> {
        let record = |resource_name: &str, value: Option<String>| {
            let record = ConfigRecord {
                resource_type: ConfigResourceType::Broker.code(),
                resource_name: resource_name.to_owned(),
                name: MIN_ISR.to_owned(),
                value,
                ..Default::default()
            };
            VersionedRecord::new(record, 0)
        };

        let mut records = Vec::new();
        if !self
            .configs_of(&ConfigResource::broker_default())
            .contains_key(MIN_ISR)
        {
            records.push(record(
                "",
                Some(self.schema.static_min_insync_replicas().to_string()),
            ));
        }

        let brokers = self.image.configs.iter().filter(|(resource, set)| {
            resource.type_ == ConfigResourceType::Broker
                && !resource.name.is_empty()
                && set.contains_key(MIN_ISR)
        });
        records.extend(brokers.map(|(resource, _)| record(&resource.name, None)));
        records
    }
}

/// Checks a feature's minimum metadata.version. Only ELR needs more than the lowest level.
fn validate_dependencies(
    name: &str,
    level: i16,
    metadata_version: MetadataVersion,
) -> Result<(), ApiError> {
    const MIN_METADATA_VERSION: MetadataVersion = MetadataVersion(7);

    if !features::FEATURES
        .iter()
        .any(|feature| feature.name == name)
    {
        return Err(invalid_update(
            name,
            level,
            format!("Feature {name} not found."),
        ));
    }

    let depends = |on: String| {
        invalid_update(
            name,
            level,
            format!("{name} could not be set to {level} because it depends on {on}"),
        )
    };

    if level >= 1 && metadata_version < MIN_METADATA_VERSION {
        return Err(depends(format!(
            "metadata.version={} ({})",
            MIN_METADATA_VERSION.0,
            MIN_METADATA_VERSION.name().unwrap_or_default()
        )));
    }

    if name == features::ELIGIBLE_LEADER_REPLICAS_VERSION
        && level >= 1
        && !metadata_version.has_elr()
    {
        return Err(depends(format!(
            "metadata.version level {}",
            MetadataVersion::FIRST_WITH_ELR.0
        )));
    }

    Ok(())
}
