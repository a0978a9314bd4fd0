//! Describes and changes the cluster's feature levels. Source: `KafkaAdminClient.describeFeatures`,
//! `updateFeatures`; KIP-584, KIP-1022.

use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_wire::protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::{Admin, Results, per_item_results};
use crate::conn::api_versions_request;
use crate::error::{ApiError, ClientError};
use crate::pool::Use;

/// The first version of UpdateFeatures that distinguishes safe and unsafe downgrades.
const UPGRADE_TYPE_VERSION: i16 = 1;

/// A range of feature levels that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureVersions {
    pub min: i16,
    pub max: i16,
}

/// The supported and the finalized features that a broker reports, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeatureMetadata {
    pub finalized: BTreeMap<String, FeatureVersions>,
    /// The epoch of the finalized levels, which increases with each change.
    pub finalized_epoch: Option<i64>,
    pub supported: BTreeMap<String, FeatureVersions>,
}

/// Whether a feature update is an upgrade or a downgrade. The discriminants are the wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade = 1,
    SafeDowngrade = 2,
    UnsafeDowngrade = 3,
}

/// A feature's new level. Level 0 disables the feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub max_version_level: i16,
    pub upgrade_type: UpgradeType,
}

impl Admin {
    /// Returns the features that the given broker reports, or any broker if that is `None`.
    pub async fn describe_features(
        &self,
        broker: Option<i32>,
    ) -> Result<FeatureMetadata, ClientError> {
        let call = &self.call();
        let request = api_versions_request();
        let response = call
            .run_with_retries("describeFeatures", || async {
                let connection = match broker {
                    Some(broker) => call.cluster.connection(broker, Use::General).await?,
                    None => call.cluster.any_connection().await?,
                };
                let response = connection.send(&request).await?;
                ApiError::check(response.error_code, None)?;
                Ok(response)
            })
            .await?;

        let finalized = response.finalized_features.into_iter().map(|feature| {
            (
                feature.name,
                FeatureVersions {
                    min: feature.min_version_level,
                    max: feature.max_version_level,
                },
            )
        });

        let supported = response.supported_features.into_iter().map(|feature| {
            (
                feature.name,
                FeatureVersions {
                    min: feature.min_version,
                    max: feature.max_version,
                },
            )
        });

        Ok(FeatureMetadata {
            finalized: finalized.collect(),
            finalized_epoch: (response.finalized_features_epoch >= 0)
                .then_some(response.finalized_features_epoch),
            supported: supported.collect(),
        })
    }

    /// Changes feature levels. With `validate_only` the controller only checks the changes.
    pub async fn update_features(
        &self,
        updates: &BTreeMap<String, FeatureUpdate>,
        validate_only: bool,
    ) -> Results<String, ()> {
        let call = &self.call();
        let build = |version, timeout_ms| {
            let feature_updates = updates.iter().map(|(feature, update)| {
                let downgrade = update.upgrade_type != UpgradeType::Upgrade;
                FeatureUpdateKey {
                    feature: feature.clone(),
                    max_version_level: update.max_version_level,
                    allow_downgrade: version < UPGRADE_TYPE_VERSION && downgrade,
                    upgrade_type: if version < UPGRADE_TYPE_VERSION {
                        UpgradeType::Upgrade as i8
                    } else {
                        update.upgrade_type as i8
                    },
                    ..Default::default()
                }
            });

            Ok(UpdateFeaturesRequest {
                timeout_ms,
                feature_updates: feature_updates.collect(),
                validate_only,
                ..Default::default()
            })
        };

        let code = |response: &UpdateFeaturesResponse| ErrorCode::from_code(response.error_code);
        let outcome = call.call_controller("updateFeatures", build, code).await;
        let outcome = outcome.and_then(|response| {
            ApiError::check(response.error_code, response.error_message)?;
            // Since version 2, a successful response has no per-feature results.
            let mut results: Results<String, ()> = updates
                .keys()
                .map(|feature| (feature.clone(), Ok(())))
                .collect::<BTreeMap<_, _>>();
            results.extend(response.results.into_iter().map(|result| {
                (
                    result.feature,
                    ApiError::check(result.error_code, result.error_message),
                )
            }));
            Ok(results)
        });

        per_item_results(updates.keys().cloned(), outcome)
    }
}
