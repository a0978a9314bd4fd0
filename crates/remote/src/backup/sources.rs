//! Warns of source connectors that would skip records after a restore. Their offsets are in a compacted
//! topic, whose backup is usually newer than the last upload of the topics that they write.
//!
//! The offsets stay as they are, because only a connector knows what they mean, and its source may no
//! longer have an earlier position.

use std::collections::BTreeSet;

use ottla_wire::protocol::batch::Batches;

use super::partition::RestoredPartition;
use super::store::{Result, Store};

pub(super) async fn warnings(store: &Store, partitions: &[RestoredPartition]) -> Result<Vec<String>> {
    let mut topics: BTreeSet<&String> = BTreeSet::new();
    for partition in partitions {
        if let Some(index) = &partition.index
            && partition.topic.to_ascii_lowercase().contains("offset")
            && !topics.contains(&partition.topic)
            && begins_with_offset(&index.part(store, 0).await?)
        {
            topics.insert(&partition.topic);
        }
    }
    let warning = |topic| {
        format!(
            "the source connectors with offsets in {topic} will skip what they wrote after the restored ends; stop them as soon as Connect \
             runs, and set their offsets back"
        )
    };
    Ok(topics.into_iter().map(warning).collect())
}

/// The key of an offset is a JSON array that begins with the connector's name. Old workers wrapped it.
fn begins_with_offset(batches: &[u8]) -> bool {
    let mut batches = Batches::new(batches).map_while(|batch| batch.ok()).filter(|batch| !batch.header().is_control());
    let key = batches.find_map(|batch| batch.records().next()?.ok()?.key).unwrap_or_default();
    key.starts_with(b"[\"") || key.starts_with(b"{\"schema\":null,\"payload\":[\"")
}
