//! Gives a follower the oldest records on its leader's disk after tiering was switched off. It may have
//! skipped them, because the store had them. Kafka leaves them on one replica.

use std::sync::Arc;

use ottla_log::internal::{RepairError, Source};
use tracing::{info, warn};

use super::peer::Peer;
use crate::broker::context::Broker;
use crate::protocol::batch::Batches;
use crate::replication::partition::Partition;
use crate::storage::log::Log;

/// Blocks.
pub(in crate::broker::node) fn run(broker: &Broker) {
    broker.replicas.backfill_with(|partition| backfill(broker, partition).map_err(|error| error.to_string()));
}

fn backfill(broker: &Broker, partition: &Arc<Partition>) -> Result<(), RepairError> {
    let failed = |reason: &str| RepairError::Failed(reason.to_owned());
    let log = partition.check_disk().and_then(|()| partition.log()).map_err(|_| failed("it is offline"))?;
    if partition.leader_log(-1).is_ok() {
        return Ok(());
    }
    let (name, own_start, followed) = (partition.topic_partition(), log.log_start_offset(), partition.leader_to_follow());
    let leader = Peer::all(broker, partition).into_iter().find(|peer| followed.is_some_and(|(id, _)| id == peer.id));
    let leader = leader.ok_or_else(|| failed("it has no leader"))?;
    let last = match leader.read(own_start - 1) {
        Ok(last) => last,
        Err(_) if leader.is_out_of_range() => return Ok(()),
        Err(refusal) => return Err(RepairError::NoSource(format!("{leader} {refusal}"))),
    };
    if has_expired(&log, &last, broker.replicas.host().clock.now_ms()) {
        return Ok(());
    }
    let (start, sources) = (leader.log_start_offset.get(), [&leader as &dyn Source]);
    warn!("{name}: copying the offsets {start} to {} from {leader}; they are lost if this replica is elected first", own_start - 1);
    let mut rebuild = broker.replicas.log_dirs().begin_backfill(&log, &sources, start)?;
    rebuild.catch_up(|| broker.is_stopping())?;
    if partition.leader_to_follow().is_none() {
        return Err(failed("it no longer follows"));
    }
    partition.replace_log(|| rebuild.finish().map(Some))?;
    broker.replicas.share_syncs(partition);
    // The old log has ignored a deletion of records before its own start.
    let start = if leader.read(own_start - 1).is_err() && leader.is_out_of_range() { own_start } else { leader.log_start_offset.get() };
    if let Ok(log) = partition.log() {
        log.maybe_increment_log_start_offset(start)?;
    }
    info!("{name}: this replica now has all records from offset {start} on");
    Ok(())
}

/// Replicas apply retention on their own. Returns whether that explains the lack of the first of `batches`.
fn has_expired(log: &Log, batches: &[u8], now_ms: i64) -> bool {
    let config = log.config();
    let timestamp = Batches::new(batches).map_while(Result::ok).next().map_or(-1, |batch| batch.header().max_timestamp);
    let is_old = timestamp >= 0 && (0..now_ms.saturating_sub(timestamp)).contains(&config.retention_ms);
    config.cleanup_policy.delete && (is_old || u64::try_from(config.retention_bytes).is_ok_and(|limit| log.size_bytes() >= limit))
}
