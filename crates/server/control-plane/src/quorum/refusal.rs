//! Rejects metadata logs that need unsupported features, without modifying them.

use ottla_log::metadata::features;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};

/// A feature that the cluster needs and this build does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The broker still starts, and rejects only its replicas of this topic.
    #[error(
        "topic '{topic}' has remote.storage.enable=true, and this broker has no remote storage"
    )]
    TieredTopic { topic: String },
    #[error(
        "feature {name} is at level {level}, which is not supported: this build reads levels {min} \
         to {max}"
    )]
    FeatureLevel {
        name: String,
        level: i16,
        min: i16,
        max: i16,
    },
    #[error(
        "feature {name} is at level {level}, and this build does not know the feature: it is of a \
         later release"
    )]
    UnknownFeature { name: String, level: i16 },
    #[error(
        "the migration from ZooKeeper has not ended (state {state}): end it with Kafka 3.9, or go \
         back there"
    )]
    ZooKeeperMigration { state: i8 },
}

/// The ZooKeeper migration states that allow startup: none, or completed.
const SUPPORTED_MIGRATION_STATES: [i8; 2] = [0, 3];

/// Checks whether this build can serve a cluster with this image.
pub(super) fn check(image: &MetadataImage) -> Result<(), Refusal> {
    let levels = &image.features;
    if let Some(level) = levels.metadata_version {
        check_feature_level(features::METADATA_VERSION, level)?;
    }
    levels
        .finalized
        .iter()
        .try_for_each(|(name, &level)| check_feature_level(name, level))?;
    if !SUPPORTED_MIGRATION_STATES.contains(&levels.zk_migration_state) {
        return Err(Refusal::ZooKeeperMigration {
            state: levels.zk_migration_state,
        });
    }
    Ok(())
}

/// Checks that this build supports these bootstrap records.
pub(super) fn check_bootstrap(records: &[VersionedRecord]) -> Result<(), Refusal> {
    records
        .iter()
        .try_for_each(|versioned| match &versioned.record {
            MetadataRecord::FeatureLevel(record) => {
                check_feature_level(&record.name, record.feature_level)
            }
            _ => Ok(()),
        })
}

fn check_feature_level(name: &str, level: i16) -> Result<(), Refusal> {
    let name = name.to_owned();
    match features::supported(&name) {
        Some(range) if !range.contains(level) => Err(Refusal::FeatureLevel {
            name,
            level,
            min: range.min,
            max: range.max,
        }),
        None if level != 0 => Err(Refusal::UnknownFeature { name, level }),
        _ => Ok(()),
    }
}
