//! Makes a restored schema registry skip the ids that it may have assigned after its last backup.
//! Restored records, and the caches of clients, can still have those ids.

use bytes::Bytes;
use serde_json::Value;

use super::partition::{LEADER_EPOCH_BUMP, RestoredPartition};
use super::store::{Result, Store};

/// The number of ids that a restore skips. It exceeds any registrations since the last backup.
const SCHEMA_ID_BUMP: i64 = 100_000;
/// The wildcard covers all contexts, even lost ones. Earlier releases need the default context too.
const CONTEXTS: [&str; 2] = ["*", "."];

fn parse_json(bytes: Option<Bytes>) -> Value {
    serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default()
}

/// Adds the registry's highest-id markers, if this is its partition and it may have lost records.
pub(super) async fn skip_lost_ids(store: &Store, restored: &mut RestoredPartition, time_ms: i64) -> Result<()> {
    if restored.partition != 0 || restored.complete_until_ms == i64::MAX {
        return Ok(());
    }
    let index = restored.index.clone().unwrap_or_default();
    let key = parse_json(index.sample_key(store).await?);
    if restored.topic != "_schemas" && !(key["keytype"].is_string() && key["magic"].is_u64()) {
        return Ok(());
    }
    let (mut highest, max_id) = (0, i64::from(i32::MAX));
    index
        .for_each_record(store, &mut |record| {
            highest = parse_json(record.value)["id"].as_i64().unwrap_or(0).clamp(highest, max_id);
            Ok(())
        })
        .await?;
    // The markers of earlier restores may be lost too. The leader epoch counts those restores.
    let id = highest + (SCHEMA_ID_BUMP * i64::from(restored.leader_epoch / LEADER_EPOCH_BUMP)).min((max_id - highest) / 2);
    for context in CONTEXTS {
        let key = format!(r#"{{"keytype":"NOOP","magic":0,"highestIdOf":"{context}"}}"#);
        restored.corrections.push((time_ms, (key.into(), format!(r#"{{"id":{id}}}"#).into())));
    }
    restored.warnings.push(format!("{} may lack the newest schemas, so ottla's registry continues with the id {}", restored.topic, id + 1));
    Ok(())
}
