//! After tiering is disabled, backfills the old records that a replica has only in remote storage.
//! The leader gets all within local retention, and the followers get what the leader has.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_log::storage::log::Log;
use ottla_log::storage::{RepairError, Source, fs};
use ottla_replication::partition::Partition;
use ottla_replication::tier::is_tiered;
use ottla_wire::protocol::batch::Batches;
use tracing::info;

use super::peer::{Peer, unless_stopping};
use super::remote_source::RemoteSource;

/// A download leaves 5 % of the disk free, within these limits. With less, the rebuild stops
/// midway.
const MIN_RESERVED_BYTES: u64 = 320 << 20;
const MAX_RESERVED_BYTES: u64 = 2 << 30;
const ADVICE: &str =
    "fix that, switch tiering on again, or give these records up with local.retention.bytes=0";

/// Backfills the partitions whose tiering was disabled. Blocks.
pub(in crate::node) fn run(broker: &Broker) {
    broker
        .replicas
        .backfill_with(|partition| backfill(broker, partition).map_err(|error| error.to_string()));
}

fn repair_error(reason: &str) -> RepairError {
    RepairError::Failed(reason.to_owned())
}

fn backfill(broker: &Broker, partition: &Arc<Partition>) -> Result<(), RepairError> {
    let log = partition
        .check_disk()
        .and_then(|()| partition.log())
        .map_err(|_| repair_error("it is offline"))?;
    let name = partition.topic_partition();

    // `broker.image()` is updated after the replicas. It could still show the topic as tiered, and
    // the drain would then end before anything is copied.
    let image = broker.replicas.host().image();
    let drain = broker.replicas.drain(name);
    if is_tiered(&image, &name.topic) {
        return Ok(());
    }
    if !partition.is_leader() {
        return backfill_follower(broker, partition, &log, drain.is_some());
    }

    match drain {
        Some(drain) if log.relies_on_store() => {
            let has_led = drain.led_in_epoch == Some(partition.leader_epoch());
            backfill_leader(broker, partition, &log, has_led)
        }
        _ => Ok(()),
    }
}

/// `has_led` means that no other replica has led since tiering was disabled.
fn backfill_leader(
    broker: &Broker,
    partition: &Arc<Partition>,
    log: &Arc<Log>,
    has_led: bool,
) -> Result<(), RepairError> {
    let Some(tiering) = &broker.tiering else {
        return Ok(());
    };

    let with_advice = |problem: String| RepairError::Failed(format!("{problem}; {ADVICE}"));
    let own_start = log.local_log_start_offset();
    let mut start = tiering
        .local_retention_start(partition, log)
        .map_err(|error| with_advice(error.to_string()))?;

    let oldest = peer_with_oldest_records(Peer::all(broker, partition), own_start);
    let peer = if has_led || start <= log.log_start_offset() {
        oldest.unwrap_or_default()
    } else {
        // An earlier leader may have kept more than local retention does now.
        let peer = oldest?;
        if let Some((_, peer_start)) = peer {
            start = start.min(peer_start).max(log.log_start_offset());
        }
        peer
    };
    if start >= own_start {
        return Ok(());
    }

    // Prefer another disk, which costs no requests and works without the store.
    if let Some((peer, peer_start)) = peer
        && peer_start <= start
    {
        match copy_from(broker, partition, log, &peer, start, true) {
            Err(RepairError::NoSource(_)) => {}
            copied => return copied.map(|()| log_completion(partition)),
        }
    }

    let spans = unless_stopping(
        broker,
        tiering.spans_before_local_log(partition, log, start),
    );
    let spans = spans
        .ok_or_else(|| repair_error("the broker stops"))?
        .map_err(|error| with_advice(error.to_string()))?;
    if spans.is_empty() {
        return Ok(());
    }

    let (total, free) = fs::space(&log.dir())?;
    let reserved = (total / 20).clamp(MIN_RESERVED_BYTES, MAX_RESERVED_BYTES);
    let download_bytes: u64 = spans.iter().map(|span| span.segment.size_bytes).sum();
    let needed = download_bytes + log.size_bytes() + reserved;
    if needed > free {
        return Err(with_advice(format!(
            "their download needs {needed} bytes of disk space, but only {free} are free"
        )));
    }

    let source = RemoteSource {
        broker,
        storage: tiering.storage(),
        spans,
        log,
    };
    copy_from(broker, partition, log, &source, start, true)
        .map(|()| log_completion(partition))
        .map_err(|error| with_advice(error.to_string()))
}

/// Copies the older records that the leader has. `drains` means that the partition is still
/// draining after tiering was disabled.
fn backfill_follower(
    broker: &Broker,
    partition: &Arc<Partition>,
    log: &Arc<Log>,
    drains: bool,
) -> Result<(), RepairError> {
    let own_start = log.local_log_start_offset();
    let followed = partition.leader_to_follow();
    let source = Peer::all(broker, partition)
        .into_iter()
        .find(|peer| followed.is_some_and(|(id, _)| id == peer.id));
    let source = source.ok_or_else(|| repair_error("the partition has no leader"))?;
    let local_start = || match source.offsets().map_err(RepairError::NoSource)? {
        offsets if offsets.relies_on_store => Err(repair_error("its leader is still tiered")),
        offsets => Ok(offsets.local_log_start_offset),
    };
    if drains && local_start()? >= own_start {
        return Ok(());
    }

    let records_before_start = match source.read(own_start - 1) {
        Ok(records_before_start) => records_before_start,
        Err(_) if source.is_out_of_range() => return Ok(()),
        Err(refusal) => return Err(RepairError::NoSource(format!("{source} {refusal}"))),
    };
    let start = local_start()?.max(if drains { log.log_start_offset() } else { 0 });
    if start >= own_start
        || has_expired(
            log,
            &records_before_start,
            broker.replicas.host().clock.now_ms(),
        )
    {
        return Ok(());
    }

    copy_from(broker, partition, log, &source, start, drains)?;
    let Ok(log) = partition.log() else {
        return Err(repair_error("it is offline"));
    };

    if !drains {
        // The records may have been deleted: the local log ignored any DeleteRecords below its own
        // start.
        let is_deleted = source.read(own_start - 1).is_err() && source.is_out_of_range();
        let new_start = if is_deleted {
            own_start
        } else {
            source.log_start_offset.get()
        };
        log.maybe_increment_log_start_offset(new_start)?;
    }

    log_completion(partition);
    Ok(())
}

/// Replaces the log with a copy that starts at `start`.
fn copy_from(
    broker: &Broker,
    partition: &Arc<Partition>,
    log: &Arc<Log>,
    source: &dyn Source,
    start: i64,
    drains: bool,
) -> Result<(), RepairError> {
    let name = partition.topic_partition();
    let sources = [source];
    info!(
        "{name}: copying the offsets {start} to {} from {source}",
        log.local_log_start_offset() - 1
    );

    // The copy moves the log start, so it is void once tiering or local retention changes.
    let limits = || {
        broker
            .config()
            .tier_config(&broker.replicas.host().image(), &name.topic)
    };
    let first_limits = limits();
    let is_outdated = || drains && (!broker.replicas.is_draining(name) || limits() != first_limits);
    let mut rebuild = broker
        .replicas
        .log_dirs()
        .begin_backfill(log, &sources, start)?;
    let caught_up = rebuild.catch_up(|| broker.is_stopping() || is_outdated());

    // A non-tiered leader must not backfill, as clients have already seen its log start offset.
    if !drains && partition.leader_to_follow().is_none() {
        return Err(repair_error("this replica is no longer a follower"));
    }

    partition.replace_log(|| {
        if is_outdated() {
            return Err(repair_error("the topic has changed"));
        }
        caught_up?;
        rebuild.finish().map(Some)
    })?;
    broker.replicas.register_group_commit(partition);
    Ok(())
}

fn log_completion(partition: &Partition) {
    if let Ok(log) = partition.log() {
        info!(
            "{}: this replica now has all records from offset {} on",
            log.topic_partition(),
            log.local_log_start_offset()
        );
    }
}

/// Returns the follower with the lowest local log start offset below `own_start`, if any. All peers
/// must respond, because an offline one may be the former leader whose records must be kept.
fn peer_with_oldest_records(
    peers: Vec<Peer<'_>>,
    own_start: i64,
) -> Result<Option<(Peer<'_>, i64)>, RepairError> {
    let mut best = None;
    let mut best_start = own_start;
    for peer in peers {
        let advice = |problem| {
            repair_error(&format!(
                "{problem}; bring it back, or switch tiering on again while you replace it"
            ))
        };
        let offsets = peer.offsets().map_err(advice)?;
        if offsets.local_log_start_offset < best_start && offsets.log_end_offset >= own_start {
            best = Some(peer);
            best_start = offsets.local_log_start_offset;
        }
    }

    match best {
        // An out-of-sync peer may still have records that an unclean election replaced.
        Some(peer) if !peer.is_in_sync() => {
            Err(repair_error(&format!("{peer} is not in sync yet")))
        }
        best => Ok(best.map(|peer| (peer, best_start))),
    }
}

/// Returns whether local retention explains why this log lacks the first of `batches`.
fn has_expired(log: &Log, batches: &[u8], now_ms: i64) -> bool {
    let config = log.config();
    let timestamp = Batches::new(batches)
        .map_while(Result::ok)
        .next()
        .map_or(-1, |batch| batch.header().max_timestamp);
    let age_ms = now_ms.saturating_sub(timestamp);
    // A negative limit means that there is none.
    let is_old = timestamp >= 0 && config.retention_ms >= 0 && age_ms > config.retention_ms;
    let is_full =
        || u64::try_from(config.retention_bytes).is_ok_and(|limit| log.size_bytes() >= limit);
    config.cleanup_policy.delete && (is_old || is_full())
}
