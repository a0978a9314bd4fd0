//! After tiering is disabled, backfills old records from another replica. This replica may have
//! skipped them because they were in remote storage. Kafka leaves them under-replicated.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_log::internal::{RepairError, Source};
use ottla_log::storage::log::Log;
use ottla_replication::partition::Partition;
use ottla_replication::tier::is_tiered;
use ottla_wire::protocol::batch::Batches;
use tracing::info;

use super::peer::Peer;

/// Backfills the partitions whose tiering was disabled. Blocks.
pub(in crate::node) fn run(broker: &Broker) {
    broker.replicas.backfill_with(|partition| backfill(broker, partition).map_err(|error| error.to_string()));
}

fn repair_error(reason: &str) -> RepairError {
    RepairError::Failed(reason.to_owned())
}

fn backfill(broker: &Broker, partition: &Arc<Partition>) -> Result<(), RepairError> {
    let log = partition.check_disk().and_then(|()| partition.log()).map_err(|_| repair_error("it is offline"))?;
    let (name, own_start, leads) = (partition.topic_partition(), log.local_log_start_offset(), partition.is_leader());
    let drains = broker.replicas.is_draining(name);
    let may_lack = !leads || (drains && log.relies_on_store());
    if !may_lack || is_tiered(&broker.image(), &name.topic) {
        return Ok(());
    }
    let (peers, followed) = (Peer::all(broker, partition), partition.leader_to_follow());
    let source = match leads {
        true => peer_with_oldest_records(peers, own_start)?,
        false => Some(
            peers
                .into_iter()
                .find(|it| followed.is_some_and(|(id, _)| id == it.id))
                .ok_or_else(|| repair_error("the partition has no leader"))?,
        ),
    };
    let Some(source) = source else { return Ok(()) };
    let local_start = || match source.offsets().map_err(RepairError::NoSource)? {
        offsets if offsets.relies_on_store && !leads => Err(repair_error("its leader is still tiered")),
        offsets => Ok(offsets.local_log_start_offset),
    };
    if drains && local_start()? >= own_start {
        return Ok(());
    }
    let last = match source.read(own_start - 1) {
        Ok(last) => last,
        Err(_) if source.is_out_of_range() && !leads => return Ok(()),
        Err(refusal) => return Err(RepairError::NoSource(format!("{source} {refusal}"))),
    };
    let start = local_start()?.max(if drains { log.log_start_offset() } else { 0 });
    if start >= own_start || has_expired(&log, &last, broker.replicas.host().clock.now_ms()) {
        return Ok(());
    }
    info!("{name}: copying the offsets {start} to {} from {source}", own_start - 1);
    let sources = [&source as &dyn Source];
    let mut rebuild = broker.replicas.log_dirs().begin_backfill(&log, &sources, start)?;
    rebuild.catch_up(|| broker.is_stopping())?;
    // A non-tiered leader must not backfill, as clients have already seen its log start offset.
    if !drains && partition.leader_to_follow().is_none() {
        return Err(repair_error("this replica is no longer a follower"));
    }
    partition.replace_log(|| rebuild.finish().map(Some))?;
    broker.replicas.register_group_commit(partition);
    let Ok(log) = partition.log() else { return Err(repair_error("it is offline")) };
    if !drains {
        // The records may have been deleted: the local log ignored any DeleteRecords below its own
        // start.
        let has_none = source.read(own_start - 1).is_err() && source.is_out_of_range();
        log.maybe_increment_log_start_offset(if has_none { own_start } else { source.log_start_offset.get() })?;
    }
    info!("{name}: this replica now has all records from offset {} on", log.local_log_start_offset());
    Ok(())
}

/// Returns the follower with the lowest local log start offset below `own_start`, if any. All peers
/// must respond, because an offline one may be the former leader whose records must be kept.
fn peer_with_oldest_records(peers: Vec<Peer<'_>>, own_start: i64) -> Result<Option<Peer<'_>>, RepairError> {
    let (mut best, mut best_start) = (None, own_start);
    for peer in peers {
        let advice = |problem| repair_error(&format!("{problem}; bring it back, or switch tiering on again while you replace it"));
        let offsets = peer.offsets().map_err(advice)?;
        if offsets.local_log_start_offset < best_start && offsets.log_end_offset >= own_start {
            (best, best_start) = (Some(peer), offsets.local_log_start_offset);
        }
    }
    match best {
        // An out-of-sync peer may still have records that an unclean election replaced.
        Some(peer) if !peer.is_in_sync() => Err(repair_error(&format!("{peer} is not in sync yet"))),
        best => Ok(best),
    }
}

/// Returns whether local retention explains why this log lacks the first of `batches`.
fn has_expired(log: &Log, batches: &[u8], now_ms: i64) -> bool {
    let config = log.config();
    let timestamp = Batches::new(batches).map_while(Result::ok).next().map_or(-1, |batch| batch.header().max_timestamp);
    let is_old = timestamp >= 0 && (0..now_ms.saturating_sub(timestamp)).contains(&config.retention_ms);
    config.cleanup_policy.delete && (is_old || u64::try_from(config.retention_bytes).is_ok_and(|limit| log.size_bytes() >= limit))
}
