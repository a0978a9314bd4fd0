//! Aborts orphans: transactions that are open in a partition, but not in their coordinator. Kafka
//! leaves them to an operator, and they block the last stable offset meanwhile.
//!
//! An orphan arises when a power cut loses the partition's marker or the coordinator's records. A
//! coordinator lists a partition before the first batch is appended and until the marker is
//! committed, so a transaction that stays open across a complete lookup without being listed will
//! never get its marker.
//!
//! The marker has the next epoch. A producer that still runs cannot continue the transaction.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::runtime::TransactionMarker;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_log::storage::ORPHAN_MARKER_VERSION;
use ottla_log::storage::log::ActiveProducer;
use ottla_replication::replicas::Replicas;
use ottla_server_common::tasks::spawn_blocking;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::context::Broker;

struct OpenTransaction {
    partition: TopicPartition,
    producer: ActiveProducer,
}

/// Periodically aborts the orphans in the partitions that this broker leads. Never returns.
pub async fn run(broker: Arc<Broker>) {
    let interval_ms = broker.transactions.config().abort_timed_out_interval_ms;
    let interval = Duration::from_millis(interval_ms.unsigned_abs());
    loop {
        abort_idle_orphans(&broker).await;
        tokio::time::sleep(interval).await;
    }
}

/// Looks only at transactions that were idle for a whole interval, so that busy producers cause no
/// requests.
async fn abort_idle_orphans(broker: &Broker) {
    let replicas = Arc::clone(&broker.replicas);
    let mut idle = spawn_blocking(move || idle_transactions(&replicas))
        .await
        .unwrap_or_default();
    if idle.is_empty() {
        return;
    }

    let mut producer_ids: Vec<i64> = idle.iter().map(|open| open.producer.producer_id).collect();
    producer_ids.sort_unstable();
    producer_ids.dedup();
    let Some(found) = broker.transactions.look_up(&producer_ids).await else {
        return;
    };

    let mut tracked = BTreeSet::new();
    for known in &found {
        tracked.insert((known.producer.producer_id, &known.partition));
    }
    idle.retain(|open| !tracked.contains(&(open.producer.producer_id, &open.partition)));
    abort(broker, idle).await;
}

/// Returns the open transactions without an append since the previous call. Blocks.
fn idle_transactions(replicas: &Replicas) -> Vec<OpenTransaction> {
    let mut idle = Vec::new();
    for partition in replicas.partitions() {
        if partition.is_stalled() {
            continue;
        }
        let Ok(log) = partition.leader_log(-1) else {
            continue;
        };

        for producer in log.watch_open_transactions() {
            idle.push(OpenTransaction {
                partition: partition.topic_partition().clone(),
                producer,
            });
        }
    }
    idle
}

/// Aborts a transaction from an earlier epoch of a producer whose new one the coordinator has just
/// verified. Its records would otherwise become part of the new one. Returns whether there was one.
pub(super) async fn abort_earlier(
    broker: &Broker,
    name: &TopicPartition,
    verified: ProducerIdAndEpoch,
) -> bool {
    let partition = broker.replicas.partition(&name.topic, name.partition);
    let log = partition.and_then(|partition| {
        partition.check_disk()?;
        partition.leader_log(-1)
    });
    let earlier = log.ok().and_then(|log| {
        log.watch_earlier_transaction(verified.producer_id, verified.producer_epoch)
    });
    let Some(producer) = earlier else {
        return false;
    };

    let partition = name.clone();
    abort(
        broker,
        vec![OpenTransaction {
            partition,
            producer,
        }],
    )
    .await;
    true
}

/// Writes the markers. An orphan whose marker fails is found again later.
async fn abort(broker: &Broker, orphans: Vec<OpenTransaction>) {
    let markers = orphans.iter().map(|orphan| {
        let marker = TransactionMarker {
            producer_id: orphan.producer.producer_id,
            // The log accepts an orphan's marker only with a higher epoch.
            producer_epoch: orphan.producer.producer_epoch.saturating_add(1),
            coordinator_epoch: orphan.producer.coordinator_epoch.max(0),
            commit: false,
            transaction_version: ORPHAN_MARKER_VERSION,
        };
        (marker, vec![orphan.partition.clone()])
    });
    let results = broker.transactions.markers().write_local(markers.collect());

    for (results, orphan) in results.await.into_iter().zip(&orphans) {
        if let [(partition, ErrorCode::None)] = results.as_slice() {
            tracing::warn!(
                "{partition}: aborted the transaction of producer {} from offset {}, because its \
                 coordinator does not know it, as after a power failure",
                orphan.producer.producer_id,
                orphan.producer.current_txn_start_offset
            );
        }
    }
}
