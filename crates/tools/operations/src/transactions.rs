//! Finds the open transactions that no coordinator will end.
//!
//! Source: `FindHangingTransactionsCommand`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ottla_client_core::admin::{
    Admin, ListTransactionsFilter, ProducerState, TransactionDescription,
};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

/// A partition, and a producer that has an open transaction in it.
pub type OpenTxn = (TopicPartition, ProducerState);

/// Filters out transactions that a coordinator still tracks and will therefore complete.
pub async fn retain_hanging(
    admin: &Admin,
    candidates: Vec<OpenTxn>,
) -> anyhow::Result<Vec<OpenTxn>> {
    let producer_ids: BTreeSet<i64> = candidates
        .iter()
        .map(|(_, state)| state.producer_id)
        .collect();
    let filter = ListTransactionsFilter {
        producer_ids: producer_ids.iter().copied().collect(),
        ..Default::default()
    };
    let what = || {
        format!(
            "Failed to list transactions for {} producers",
            producer_ids.len()
        )
    };
    let listed = admin.list_transactions(&filter).await.with_context(what)?;

    let mut transactional_ids: BTreeMap<i64, String> = BTreeMap::new();
    for (_, listings) in listed {
        let listings = listings.with_context(what)?;
        let asked = listings
            .into_iter()
            .filter(|listing| producer_ids.contains(&listing.producer_id));
        transactional_ids
            .extend(asked.map(|listing| (listing.producer_id, listing.transactional_id)));
    }

    let names: Vec<String> = transactional_ids.values().cloned().collect();
    let mut described: BTreeMap<String, TransactionDescription> = BTreeMap::new();
    for (id, description) in admin.describe_transactions(&names).await {
        match description {
            Ok(description) => {
                described.insert(id, description);
            }
            Err(error) if error.is(ErrorCode::TransactionalIdNotFound) => {}
            Err(error) => {
                let what = format!("Failed to describe {} transactions", names.len());
                return Err(error).context(what);
            }
        }
    }

    // The coordinator lists all partitions of an ongoing transaction, but for a completing
    // transaction only the partitions that still need a marker.
    let is_live = |(partition, state): &OpenTxn| {
        let description = transactional_ids
            .get(&state.producer_id)
            .and_then(|id| described.get(id));
        description.is_some_and(|description| description.topic_partitions.contains(partition))
    };
    Ok(candidates
        .into_iter()
        .filter(|open| !is_live(open))
        .collect())
}
