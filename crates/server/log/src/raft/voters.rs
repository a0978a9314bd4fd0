//! The voters of the metadata quorum. Source: Kafka's `VoterSet`, `VoterSetHistory`, `ReplicaKey`
//! (KIP-853).

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::{VotersRecord, voters_record};

/// The levels of kraft.version that this build supports, lowest and highest.
pub const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// Identifies a replica by node and directory, so a node with a new disk is a different voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    pub id: i32,
    /// Zero where it is not known (kraft.version 0).
    pub directory_id: Uuid,
}

impl ReplicaKey {
    /// Returns whether `other` has this key. A key without a directory id matches any directory.
    pub fn matches(self, other: ReplicaKey) -> bool {
        self.id == other.id
            && (self.directory_id.is_zero() || self.directory_id == other.directory_id)
    }
}

/// Where a voter can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// The listener's name.
    pub name: String,
    pub host: String,
    pub port: u16,
}

/// A voter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub key: ReplicaKey,
    pub endpoints: Vec<VoterEndpoint>,
    /// The kraft.versions that the voter supports, lowest and highest.
    pub kraft_versions: (i16, i16),
}

/// A set of voters, keyed by node id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VoterSet {
    voters: BTreeMap<i32, Voter>,
}

impl VoterSet {
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> VoterSet {
        VoterSet {
            voters: voters
                .into_iter()
                .map(|voter| (voter.key.id, voter))
                .collect(),
        }
    }

    /// Adds a voter, replacing any voter with the same node id.
    pub fn insert(&mut self, voter: Voter) {
        self.voters.insert(voter.key.id, voter);
    }

    pub fn remove(&mut self, id: i32) {
        self.voters.remove(&id);
    }

    pub fn get(&self, id: i32) -> Option<&Voter> {
        self.voters.get(&id)
    }

    /// Returns whether the replica is a voter.
    pub fn contains(&self, key: ReplicaKey) -> bool {
        self.voters
            .get(&key.id)
            .is_some_and(|voter| voter.key.matches(key))
    }

    /// Returns whether the replica is the only voter.
    pub fn is_only(&self, key: ReplicaKey) -> bool {
        self.voters.len() == 1 && self.contains(key)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.voters.values()
    }

    pub fn len(&self) -> usize {
        self.voters.len()
    }

    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// Returns the size of a majority.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    pub fn to_record(&self) -> VotersRecord {
        let voters = self.voters.values().map(|voter| voters_record::Voter {
            voter_id: voter.key.id,
            voter_directory_id: voter.key.directory_id,
            endpoints: voter
                .endpoints
                .iter()
                .map(|endpoint| voters_record::Endpoint {
                    name: endpoint.name.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    ..Default::default()
                })
                .collect(),
            kraft_version_feature: voters_record::KRaftVersionFeature {
                min_supported_version: voter.kraft_versions.0,
                max_supported_version: voter.kraft_versions.1,
                ..Default::default()
            },
            ..Default::default()
        });

        VotersRecord {
            version: 0,
            voters: voters.collect(),
            ..Default::default()
        }
    }

    pub fn from_record(record: &VotersRecord) -> VoterSet {
        VoterSet::new(record.voters.iter().map(|voter| {
            Voter {
                key: ReplicaKey {
                    id: voter.voter_id,
                    directory_id: voter.voter_directory_id,
                },
                endpoints: voter
                    .endpoints
                    .iter()
                    .map(|endpoint| VoterEndpoint {
                        name: endpoint.name.clone(),
                        host: endpoint.host.clone(),
                        port: endpoint.port,
                    })
                    .collect(),
                kraft_versions: (
                    voter.kraft_version_feature.min_supported_version,
                    voter.kraft_version_feature.max_supported_version,
                ),
            }
        }))
    }
}

/// The voter sets and kraft.version levels, by the offset at which they took effect.
///
/// Invariant: entries take effect when appended, not when committed. Truncation reverts them.
#[derive(Debug, Clone, Default)]
pub struct VoterHistory {
    sets: BTreeMap<i64, VoterSet>,
    kraft_versions: BTreeMap<i64, i16>,
}

impl VoterHistory {
    /// Loads the voters and kraft.version of a snapshot that ends at `offset`.
    pub fn load_snapshot(&mut self, offset: i64, kraft_version: i16, voters: Option<VoterSet>) {
        self.sets.clear();
        self.kraft_versions.clear();
        self.kraft_versions.insert(offset - 1, kraft_version);
        if let Some(voters) = voters {
            self.sets.insert(offset - 1, voters);
        }
    }

    pub fn add_voters(&mut self, offset: i64, voters: VoterSet) {
        self.sets.insert(offset, voters);
    }

    pub fn add_kraft_version(&mut self, offset: i64, version: i16) {
        self.kraft_versions.insert(offset, version);
    }

    /// Removes the entries at or after `offset`.
    pub fn truncate_to(&mut self, offset: i64) {
        self.sets.retain(|&at, _| at < offset);
        self.kraft_versions.retain(|&at, _| at < offset);
    }

    /// The kraft.version and the voters as of the record at `offset`.
    pub fn at(&self, offset: i64) -> (i16, Option<&VoterSet>) {
        let kraft_version = self
            .kraft_versions
            .range(..=offset)
            .next_back()
            .map_or(0, |(_, &version)| version);
        let voters = self
            .sets
            .range(..=offset)
            .next_back()
            .map(|(_, voters)| voters);
        (kraft_version, voters)
    }

    /// Returns the current voter set and the offset of its record.
    pub fn latest_entry(&self) -> Option<(i64, &VoterSet)> {
        self.sets
            .last_key_value()
            .map(|(&offset, voters)| (offset, voters))
    }

    /// Returns the current voter set.
    pub fn latest(&self) -> Option<&VoterSet> {
        self.sets.last_key_value().map(|(_, voters)| voters)
    }

    /// Returns whether the voters come from the log, not only from the bootstrap snapshot.
    pub fn is_in_log(&self) -> bool {
        self.sets
            .last_key_value()
            .is_some_and(|(&offset, _)| offset >= 0)
    }

    /// Returns the current kraft.version.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_versions
            .last_key_value()
            .map_or(0, |(_, &version)| version)
    }
}
