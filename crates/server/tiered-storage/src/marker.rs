//! The marker object that records which cluster owns a remote store.
//!
//! A cluster's id is not enough, because a clone has it too. So the owner keeps writing new random
//! tokens, each first to its topic `__remote_log_owner` and then to the marker in the store. A
//! cluster owns the store if its topic has the marker's token.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_object_storage::Condition;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};

use crate::error::RemoteError;
use crate::storage::RemoteStorage;

const OBJECT_NAME: &str = "owner";
const MAX_BYTES: u64 = 1 << 16;
/// Each broker rotates through this many record keys, so that compaction keeps recent tokens.
const TOKEN_KEYS_PER_BROKER: i64 = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerMarker {
    pub cluster_id: String,
    /// Distinguishes stores that the cluster claimed concurrently. Zero after
    /// [`transfer_ownership`].
    pub store_id: Uuid,
    pub token: Uuid,
}

impl OwnerMarker {
    fn crc(&self) -> u32 {
        crc32c::crc32c(format!("{} {} {}", self.cluster_id, self.store_id, self.token).as_bytes())
    }

    pub fn to_bytes(&self) -> Bytes {
        let store_id = self.store_id.to_string();
        let token = self.token.to_string();
        json!({
            "clusterId": self.cluster_id,
            "storeId": store_id,
            "token": token,
            "crc": self.crc(),
        })
        .to_string()
        .into()
    }

    pub fn parse(bytes: &[u8]) -> Option<OwnerMarker> {
        let json: Value = serde_json::from_slice(bytes).ok()?;
        let id = |name: &str| json[name].as_str()?.parse::<Uuid>().ok();
        let marker = OwnerMarker {
            cluster_id: json["clusterId"].as_str()?.to_owned(),
            store_id: id("storeId")?,
            token: id("token")?,
        };
        (json["crc"] == marker.crc()).then_some(marker)
    }
}

/// The result of reading a store's ownership marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MarkerState {
    Nothing,
    /// The marker is corrupt. Holds the checksum of its bytes.
    Damaged(u32),
    Marker(OwnerMarker),
}

/// Returns the marker's URL, for messages.
pub fn url(storage: &RemoteStorage) -> String {
    storage
        .bucket()
        .url_of(&storage.auxiliary_object_key(OBJECT_NAME))
}

/// Returns the marker, and the precondition that makes [`write()`] a compare-and-swap.
pub async fn read(storage: &RemoteStorage) -> Result<(MarkerState, Condition), RemoteError> {
    match storage
        .bucket()
        .get_versioned(&storage.auxiliary_object_key(OBJECT_NAME), MAX_BYTES)
        .await
    {
        Ok((bytes, version)) => Ok((
            OwnerMarker::parse(&bytes).map_or_else(
                || MarkerState::Damaged(crc32c::crc32c(&bytes)),
                MarkerState::Marker,
            ),
            Condition::Unchanged(version),
        )),
        Err(error) if error.is_not_found() => Ok((MarkerState::Nothing, Condition::Absent)),
        Err(error) => Err(RemoteError::Unavailable(error.to_string())),
    }
}

/// Tries to replace the marker. Confirm with [`read`], because some stores ignore preconditions.
pub async fn write(
    storage: &RemoteStorage,
    marker: &OwnerMarker,
    condition: Condition,
) -> Result<(), RemoteError> {
    let written = storage
        .bucket()
        .try_put(
            &storage.auxiliary_object_key(OBJECT_NAME),
            marker.to_bytes(),
            condition,
        )
        .await;
    written.map_err(|error| RemoteError::Unavailable(error.to_string()))
}

/// Returns the id of the cluster that has claimed a store.
pub async fn owner(storage: &RemoteStorage) -> Result<Option<String>, RemoteError> {
    match read(storage).await?.0 {
        MarkerState::Nothing => Ok(None),
        MarkerState::Damaged(_) => Err(RemoteError::Damaged {
            object: url(storage),
            reason: "invalid ownership marker".to_owned(),
        }),
        MarkerState::Marker(marker) => Ok(Some(marker.cluster_id)),
    }
}

/// Transfers the store to a new cluster. The old owner then stops uploading and deleting.
pub async fn transfer_ownership(
    storage: &RemoteStorage,
    cluster_id: &str,
) -> Result<(), RemoteError> {
    let marker = OwnerMarker {
        cluster_id: cluster_id.to_owned(),
        store_id: Uuid::ZERO,
        token: Uuid::random(&mut Random::from_entropy()),
    };
    for _ in 0..10 {
        match read(storage).await? {
            (MarkerState::Marker(found), _) if found.cluster_id == cluster_id => return Ok(()),
            (_, condition) => write(storage, &marker, condition).await?,
        }
    }
    Err(RemoteError::Unavailable(format!(
        "another cluster keeps writing {}; stop it first",
        url(storage)
    )))
}

/// A record of `__remote_log_owner`. Keys and values are text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerRecord {
    pub key: String,
    pub value: Option<String>,
}

impl OwnerRecord {
    /// Returns the record for a new token. `offset` is the topic's end offset.
    pub fn from_token(broker_id: i32, offset: i64, token: Uuid) -> OwnerRecord {
        OwnerRecord {
            key: format!("token {broker_id}-{}", offset % TOKEN_KEYS_PER_BROKER),
            value: Some(token.to_string()),
        }
    }

    /// Builds a record that registers a store id. The first such record identifies the cluster's
    /// store, so each has a unique key to survive compaction.
    pub fn from_store_id(store_id: Uuid, unique: Uuid) -> OwnerRecord {
        OwnerRecord {
            key: format!("store {unique}"),
            value: Some(store_id.to_string()),
        }
    }

    /// Builds a record that lists where the cluster's brokers run, one word per broker.
    pub fn from_broker_locations(places: &[String]) -> OwnerRecord {
        OwnerRecord {
            key: "broker places".to_owned(),
            value: Some(places.join(" ")),
        }
    }

    /// Builds a record that starts a deleted topic's grace period, or removes the entry if `None`.
    pub fn from_deleted_topic(topic_id: Uuid, topic: Option<&DeletedTopic>) -> OwnerRecord {
        OwnerRecord {
            key: format!("deleted {topic_id}"),
            value: topic.map(|topic| format!("{} {}", topic.name, topic.deleted_ms)),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: String,
    pub deleted_ms: i64,
}

/// The content of `__remote_log_owner`.
#[derive(Debug, Default)]
pub struct OwnerLog {
    tokens: BTreeMap<String, Uuid>,
    last_token: Uuid,
    pub store_id: Option<Uuid>,
    pub places: Vec<String>,
    pub deleted_topics: BTreeMap<Uuid, DeletedTopic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerStatus {
    Ours,
    /// This cluster may claim the store.
    Free,
    /// Another cluster owns the store. `code` is a single-use code for an operator takeover.
    Foreign {
        reason: String,
        code: String,
    },
}

impl OwnerLog {
    /// Applies a record. Unknown ones, which a later release may write, are skipped.
    pub fn apply(&mut self, note: &OwnerRecord) {
        let id = note
            .value
            .as_ref()
            .and_then(|value| value.parse::<Uuid>().ok());
        match (note.key.split_once(' '), id) {
            (Some(("token", key)), Some(token)) => {
                self.tokens.insert(key.to_owned(), token);
                self.last_token = token;
            }
            (Some(("store", _)), _) => self.store_id = self.store_id.or(id),
            (Some(("broker", "places")), _) => {
                self.places = note
                    .value
                    .as_deref()
                    .unwrap_or_default()
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect();
            }
            (Some(("deleted", topic_id)), _) => {
                let Ok(topic_id) = topic_id.parse::<Uuid>() else {
                    return;
                };
                let words = note.value.as_ref().and_then(|value| value.split_once(' '));
                match words.and_then(|(name, ms)| {
                    Some(DeletedTopic {
                        name: name.to_owned(),
                        deleted_ms: ms.parse().ok()?,
                    })
                }) {
                    Some(topic) => self.deleted_topics.insert(topic_id, topic),
                    None => self.deleted_topics.remove(&topic_id),
                };
            }
            _ => {}
        }
    }

    /// Returns whether the marker has this cluster's id although the topic records no claim.
    pub fn has_unrecorded_claim(&self, found: &MarkerState, cluster_id: &str) -> bool {
        self.store_id.is_none()
            && matches!(found, MarkerState::Marker(marker) if marker.cluster_id == cluster_id)
    }

    /// Decides who owns the store, by comparing the marker `found` in it with this cluster's
    /// records.
    pub fn judge(&self, found: &MarkerState, cluster_id: &str) -> OwnerStatus {
        const WRONG_BUCKET_MESSAGE: &str =
            "this broker has another bucket or prefix than its cluster has used";

        let foreign = |reason: String, code: &dyn ToString| OwnerStatus::Foreign {
            reason,
            code: code.to_string(),
        };
        match found {
            MarkerState::Nothing if self.store_id.is_none() => OwnerStatus::Free,
            MarkerState::Nothing => foreign(
                format!("is missing, so {WRONG_BUCKET_MESSAGE}"),
                &self.last_token,
            ),
            MarkerState::Damaged(crc) => foreign("is damaged".to_owned(), crc),
            MarkerState::Marker(marker) if marker.cluster_id != cluster_id => foreign(
                format!("belongs to cluster {}", marker.cluster_id),
                &marker.token,
            ),
            // `transfer_ownership` leaves a zero store id, for the new owner to claim.
            MarkerState::Marker(marker) if marker.store_id.is_zero() => OwnerStatus::Free,
            MarkerState::Marker(marker)
                if !self.tokens.values().any(|token| *token == marker.token) =>
            {
                foreign(
                    "belongs to another cluster with the same id, such as a clone or its original"
                        .to_owned(),
                    &marker.token,
                )
            }
            MarkerState::Marker(marker)
                if self.store_id.is_some_and(|id| id != marker.store_id) =>
            {
                foreign(format!("shows that {WRONG_BUCKET_MESSAGE}"), &marker.token)
            }
            MarkerState::Marker(_) => OwnerStatus::Ours,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker(cluster_id: &str, store_id: u128, token: u128) -> OwnerMarker {
        OwnerMarker {
            cluster_id: cluster_id.to_owned(),
            store_id: Uuid::from_u128(store_id),
            token: Uuid::from_u128(token),
        }
    }

    #[test]
    fn only_the_cluster_with_the_token_owns_its_first_store() {
        let mut notes = OwnerLog::default();
        let id = Uuid::from_u128;
        assert_eq!(notes.judge(&MarkerState::Nothing, "a"), OwnerStatus::Free);

        for note in [
            OwnerRecord::from_token(1, 0, id(5)),
            OwnerRecord::from_token(2, 0, id(6)),
            OwnerRecord::from_store_id(id(1), id(8)),
            OwnerRecord::from_store_id(id(2), id(9)),
        ] {
            notes.apply(&note);
        }

        assert_eq!(
            notes.judge(&MarkerState::Marker(marker("a", 1, 5)), "a"),
            OwnerStatus::Ours
        );
        assert_eq!(
            notes.judge(&MarkerState::Marker(marker("a", 0, 7)), "a"),
            OwnerStatus::Free
        );

        let others = [
            marker("b", 1, 5),
            marker("b", 0, 7),
            marker("a", 1, 7),
            marker("a", 2, 6),
        ]
        .map(MarkerState::Marker);

        for found in others
            .iter()
            .chain(&[MarkerState::Nothing, MarkerState::Damaged(1)])
        {
            assert!(
                matches!(notes.judge(found, "a"), OwnerStatus::Foreign { .. }),
                "{found:?}"
            );
        }
    }

    #[test]
    fn a_bit_flip_never_parses_as_a_different_marker() {
        let written = marker("a", 1, 5);
        let bytes = written.to_bytes();
        assert_eq!(OwnerMarker::parse(&bytes).as_ref(), Some(&written));
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(OwnerMarker::parse(&changed).is_none_or(|read| read == written));
        }
    }
}
