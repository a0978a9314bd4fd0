//! The features of a cluster, and the levels of them that this build supports.
//!
//! Source: Kafka 4.4's `MetadataVersion` and `Feature`.

use ottla_wire::protocol::codec::VersionRange;

use crate::raft::voters::KRAFT_VERSIONS;

/// The feature that determines which records a metadata log may contain.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature that determines how the voters are stored. Its level is kept in control records,
/// never in a FeatureLevelRecord.
pub const KRAFT_VERSION: &str = "kraft.version";
pub const TRANSACTION_VERSION: &str = "transaction.version";
pub const GROUP_VERSION: &str = "group.version";
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";
pub const SHARE_VERSION: &str = "share.version";
pub const STREAMS_VERSION: &str = "streams.version";

/// The feature levels that this build supports, sorted by name.
pub const SUPPORTED: [(&str, VersionRange); 7] = [
    (ELIGIBLE_LEADER_REPLICAS_VERSION, VersionRange::new(0, 1)),
    (GROUP_VERSION, VersionRange::new(0, 1)),
    (
        KRAFT_VERSION,
        VersionRange::new(KRAFT_VERSIONS.0, KRAFT_VERSIONS.1),
    ),
    (
        METADATA_VERSION,
        VersionRange::new(7, LATEST_METADATA_VERSION.0),
    ),
    (SHARE_VERSION, VersionRange::new(0, 2)),
    (STREAMS_VERSION, VersionRange::new(0, 1)),
    (TRANSACTION_VERSION, VersionRange::new(0, 2)),
];

/// The levels of a new cluster, metadata.version first, as `kafka-storage format` of 4.3 writes
/// them. Higher levels would prevent a rollback to Kafka 4.3.
pub const NEW_CLUSTER: [(&str, i16); 6] = [
    (METADATA_VERSION, 30),
    (ELIGIBLE_LEADER_REPLICAS_VERSION, 1),
    (GROUP_VERSION, 1),
    (SHARE_VERSION, 1),
    (STREAMS_VERSION, 1),
    (TRANSACTION_VERSION, 2),
];

/// Returns the levels of a feature that this build supports, or `None` for an unknown feature.
pub fn supported(name: &str) -> Option<VersionRange> {
    SUPPORTED
        .iter()
        .find(|(known, _)| *known == name)
        .map(|&(_, range)| range)
}

/// The highest metadata.version of this build.
pub const LATEST_METADATA_VERSION: MetadataVersion = MetadataVersion(33);

/// A metadata.version level, with checks for the features that it enables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    /// The metadata.version names, starting at level 7.
    const NAMES: [&'static str; 27] = [
        "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
        "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
        "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
        "4.4-IV0", "4.4-IV1", "4.4-IV2",
    ];

    /// Returns the level's name, such as `4.3-IV0`, or `None` for a level that this build does not
    /// know.
    pub fn name(self) -> Option<&'static str> {
        usize::try_from(self.0.saturating_sub(7))
            .ok()
            .and_then(|index| MetadataVersion::NAMES.get(index))
            .copied()
    }

    /// The level after the latest one. It has a name, but no release supports it yet.
    const UNSTABLE: (MetadataVersion, &'static str) = (MetadataVersion(34), "4.5-IV0");

    /// Like [`MetadataVersion::name`], but also covers the unstable, unreleased level.
    pub fn name_of_any(self) -> Option<&'static str> {
        let (unstable, unstable_name) = MetadataVersion::UNSTABLE;
        self.name().or((self == unstable).then_some(unstable_name))
    }

    /// Returns all levels and their names, oldest first, including the unstable level.
    pub fn all() -> impl Iterator<Item = (MetadataVersion, &'static str)> {
        let released = MetadataVersion::NAMES
            .iter()
            .zip(7..)
            .map(|(&name, level)| (MetadataVersion(level), name));
        released.chain([MetadataVersion::UNSTABLE])
    }

    /// Returns the level with this name (`4.1-IV0`), or the last level of a release (`4.1`,
    /// `4.1.1`). Source: `fromVersionString`.
    pub fn from_release(text: &str) -> Option<MetadataVersion> {
        let parts: Vec<&str> = text.trim_end_matches('.').split('.').collect();
        let release = if parts.len() > 2 {
            parts[..2].join(".")
        } else {
            text.to_owned()
        };
        if let Some((level, _)) = MetadataVersion::all().find(|(_, name)| *name == release) {
            return Some(level);
        }

        let is_of_release = |name: &str| {
            name.split_once('-')
                .is_some_and(|(prefix, _)| prefix == release)
        };
        MetadataVersion::all()
            .filter(|(level, name)| is_of_release(name) && *level <= LATEST_METADATA_VERSION)
            .map(|(level, _)| level)
            .last()
    }

    pub fn leader_epoch_bump_on_isr_shrink(self) -> bool {
        self.0 < 12
    }

    pub fn has_metadata_transactions(self) -> bool {
        self.0 >= 13
    }

    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// The first level with records for eligible leader replicas.
    pub const FIRST_WITH_ELR: MetadataVersion = MetadataVersion(23);

    pub fn has_elr(self) -> bool {
        self >= MetadataVersion::FIRST_WITH_ELR
    }

    /// Returns whether a log of this level may contain records that a node at the lower level
    /// `older` cannot read.
    pub fn changed_metadata_since(self, older: MetadataVersion) -> bool {
        /// The levels that introduced new records or fields.
        const FORMAT_CHANGE_LEVELS: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];
        FORMAT_CHANGE_LEVELS
            .iter()
            .any(|level| (older.0 + 1..=self.0).contains(level))
    }

    pub fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// Returns whether the host of an ACL may be a range of addresses (KIP-1276).
    pub fn has_cidr_acls(self) -> bool {
        self.0 >= 32
    }

    pub fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// Returns the version at which RegisterBrokerRecord is written.
    pub fn register_broker_record_version(self) -> i16 {
        match self.0 {
            30.. => 4,
            17.. => 3,
            8.. => 2,
            _ => 1,
        }
    }

    /// Returns the version at which PartitionRecord and PartitionChangeRecord are written.
    pub fn partition_record_version(self) -> i16 {
        match self.0 {
            23.. => 2,
            17.. => 1,
            _ => 0,
        }
    }

    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    pub fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }
}

/// A feature other than metadata.version. Each level has the first metadata.version at which a new
/// cluster uses it, and may depend on a level of another feature.
pub struct Feature {
    pub name: &'static str,
    pub levels: &'static [(i16, MetadataVersion)],
    /// Dependencies as (level of this feature, required feature, minimum required level).
    pub dependencies: &'static [(i16, &'static str, i16)],
}

const MIN_METADATA_VERSION: MetadataVersion = MetadataVersion(7);

/// The features in Kafka's order.
pub const FEATURES: [Feature; 6] = [
    Feature {
        name: KRAFT_VERSION,
        levels: &[(0, MIN_METADATA_VERSION), (1, MetadataVersion(21))],
        dependencies: &[],
    },
    Feature {
        name: TRANSACTION_VERSION,
        levels: &[
            (0, MIN_METADATA_VERSION),
            (1, MetadataVersion(24)),
            (2, MetadataVersion(24)),
        ],
        dependencies: &[],
    },
    Feature {
        name: GROUP_VERSION,
        levels: &[(0, MIN_METADATA_VERSION), (1, MetadataVersion(22))],
        dependencies: &[],
    },
    Feature {
        name: ELIGIBLE_LEADER_REPLICAS_VERSION,
        levels: &[(0, MIN_METADATA_VERSION), (1, MetadataVersion(26))],
        dependencies: &[(1, METADATA_VERSION, MetadataVersion::FIRST_WITH_ELR.0)],
    },
    Feature {
        name: SHARE_VERSION,
        levels: &[
            (0, MIN_METADATA_VERSION),
            (1, MetadataVersion(28)),
            (2, MetadataVersion(31)),
        ],
        dependencies: &[],
    },
    Feature {
        name: STREAMS_VERSION,
        levels: &[(0, MIN_METADATA_VERSION), (1, MetadataVersion(29))],
        dependencies: &[],
    },
];

impl Feature {
    /// Returns the level of a new cluster with this metadata.version.
    pub fn default_level(&self, metadata_version: MetadataVersion) -> i16 {
        self.levels
            .iter()
            .take_while(|(_, first)| *first <= metadata_version)
            .last()
            .map_or(0, |(level, _)| *level)
    }

    pub fn has_level(&self, level: i16) -> bool {
        self.levels.iter().any(|(known, _)| *known == level)
    }

    /// Returns the features that a level depends on, with their lowest levels.
    pub fn dependencies_of(&self, level: i16) -> impl Iterator<Item = (&'static str, i16)> {
        self.dependencies
            .iter()
            .filter(move |(dependent_level, ..)| *dependent_level == level)
            .map(|&(_, name, needed)| (name, needed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_has_the_default_levels() {
        for (name, level) in NEW_CLUSTER
            .into_iter()
            .filter(|(name, _)| *name != METADATA_VERSION)
        {
            let feature = FEATURES
                .iter()
                .find(|feature| feature.name == name)
                .expect("known");
            assert_eq!(
                feature.default_level(MetadataVersion(NEW_CLUSTER[0].1)),
                level,
                "{name}"
            );
            assert!(feature.has_level(level));
        }
    }

    #[test]
    fn a_release_name_maps_to_its_highest_level() {
        assert_eq!(
            MetadataVersion::from_release("4.1"),
            Some(MetadataVersion(27))
        );
        assert_eq!(
            MetadataVersion::from_release("4.1.1"),
            Some(MetadataVersion(27))
        );
        assert_eq!(
            MetadataVersion::from_release("4.0-IV1"),
            Some(MetadataVersion(23))
        );
        assert_eq!(
            MetadataVersion::from_release("3.3"),
            Some(MetadataVersion(7))
        );
        assert_eq!(
            MetadataVersion::from_release("4.4"),
            Some(MetadataVersion(33))
        );
        assert_eq!(MetadataVersion::from_release("4.5"), None, "not released");
        assert_eq!(
            MetadataVersion::from_release("4.4-IV0"),
            Some(MetadataVersion(31))
        );
        assert_eq!(MetadataVersion::from_release("0.7"), None);
    }
}
