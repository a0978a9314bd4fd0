//! Makes a restored schema registry skip the ids that it may have assigned after its last backup.
//! Restored records, and the caches of clients, can still have those ids.

use bytes::Bytes;
use serde_json::Value;

use super::logs::BackupIndex;
use super::store::{Result, Store};

/// The number of ids that a restore skips. It exceeds any registrations since the last backup.
const SCHEMA_ID_BUMP: i64 = 100_000;
/// The wildcard covers all contexts, even lost ones. Earlier releases need the default context too.
const CONTEXTS: [&str; 2] = ["*", "."];

fn parse_json(bytes: Option<Bytes>) -> Value {
    serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default()
}

/// Returns the last id to skip, if this is a registry's topic. `restores` counts the cluster's
/// restores, because the markers of earlier ones may be lost too.
pub(super) async fn last_skipped_id(
    store: &Store,
    topic: &str,
    index: &BackupIndex,
    restores: i32,
) -> Result<Option<i64>> {
    // A registry's topic with another name is recognized by the fields of its keys.
    let key = parse_json(index.sample_key(store).await?);
    if topic != "_schemas" && !(key["keytype"].is_string() && key["magic"].is_u64()) {
        return Ok(None);
    }
    let mut highest_id = 0;
    let max_id = i64::from(i32::MAX);
    index
        .for_each_record(store, &mut |record| {
            highest_id = parse_json(record.value)["id"]
                .as_i64()
                .unwrap_or(0)
                .clamp(highest_id, max_id);
            Ok(())
        })
        .await?;
    // Skip at most half of the remaining ids.
    Ok(Some(
        highest_id + (SCHEMA_ID_BUMP * i64::from(restores)).min((max_id - highest_id) / 2),
    ))
}

/// Returns the keys and values that tell the registry its highest id.
pub(super) fn markers(id: i64) -> [(Bytes, Bytes); 2] {
    CONTEXTS.map(|name| {
        (
            format!(r#"{{"keytype":"NOOP","magic":0,"highestIdOf":"{name}"}}"#).into(),
            format!(r#"{{"id":{id}}}"#).into(),
        )
    })
}
