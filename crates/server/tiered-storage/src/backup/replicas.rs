//! Builds the logs of a restored partition. All replicas get the same bytes.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::log::Log;
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_wire::protocol::batch::{
    BatchBuilder, BatchError, BatchView, BatchViewMut, Batches, ControlRecord, ControlRecordType,
};
use ottla_wire::protocol::compression::Compression;

use super::partition::RestoredPartition;
use super::store::{MAX_READ_RETRIES, Result, Store, backup_error, run_blocking};
use crate::{OpenTxn, SegmentMetadata};

const OFFSET_FIXES_PER_BATCH: usize = 100;
const SEGMENT_READ_BYTES: usize = 1 << 20;

/// The running cluster that may replace backups while a restore reads them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LiveCluster {
    /// The old cluster, which the restore copies.
    OldCluster,
    /// The new cluster, when a broker is restored late. Newer backups are prefixes of the leader's
    /// log.
    NewCluster,
}

/// Creates the partition's log in each of `dirs`, without syncing. `time_ms` is the timestamp for
/// transaction markers, identical on all replicas. Updates `partition` if a newer backup is used.
pub async fn create_logs(
    store: &Store,
    dirs: Vec<Arc<LogDirs>>,
    partition: &mut RestoredPartition,
    time_ms: i64,
    running: Option<LiveCluster>,
) -> Result<Vec<Arc<Log>>> {
    let filled = fill_logs(store, dirs, partition, time_ms, running).await;
    filled.map_err(|error| backup_error(format!("cannot restore {}: {error}", partition.name())))
}

/// Creates a log in each of `dirs` and downloads the partition into them. If a `running` cluster
/// replaces the backup meanwhile, starts again with the newer one.
async fn fill_logs(
    store: &Store,
    dirs: Vec<Arc<LogDirs>>,
    partition: &mut RestoredPartition,
    time_ms: i64,
    running: Option<LiveCluster>,
) -> Result<Vec<Arc<Log>>> {
    let mut planned = partition.clone();
    let segments = planned.split_off_aborted_segments(store).await?;
    let logs: Vec<Arc<Log>> = run_blocking(move || {
        dirs.iter()
            .map(|dirs| create_empty_log(dirs, &planned))
            .collect()
    })
    .await?;
    download_segments(store, &logs, partition, segments).await?;

    let mut restored = partition.clone();
    let mut replacements = 0;

    while let Err(error) = download(store, &logs, &restored).await {
        if !error.is_gone() || running.is_none() || replacements == MAX_READ_RETRIES {
            return Err(error);
        }

        if running == Some(LiveCluster::OldCluster) && partition.has_source_offsets {
            return Err(backup_error(format!(
                "{error}; the running cluster may have just replaced the backup, so run the \
                 restore again"
            )));
        }

        restored = restored.with_newer_backup(store).await?.ok_or(error)?;
        replacements += 1;
        let start = restored.log_start_offset;
        for_each_log(&logs, move |log| {
            log.truncate_fully_and_start_at(start).map_err(backup_error)
        })
        .await?;
    }

    if running == Some(LiveCluster::NewCluster) && replacements > 0 {
        // The leader's log has the markers and the corrections already.
        for_each_log(&logs, move |log| commit(log, &restored)).await?;
    } else {
        partition.clone_from(&restored);
        for_each_log(&logs, move |log| finalize_log(log, &restored, time_ms)).await?;
    }

    Ok(logs)
}

async fn for_each_log(
    logs: &[Arc<Log>],
    work: impl Fn(&Log) -> Result<()> + Send + 'static,
) -> Result<()> {
    let logs = logs.to_vec();
    run_blocking(move || logs.iter().try_for_each(|log| work(log))).await
}

async fn download(store: &Store, logs: &[Arc<Log>], partition: &RestoredPartition) -> Result<()> {
    let Some(index) = &partition.index else {
        return Ok(());
    };

    let partition = Arc::new(partition.clone());
    for number in 0..index.part_count() {
        append_to_all(logs, &partition, index.part(store, number).await?).await?;
    }
    Ok(())
}

/// Appends these offsets of remote segments, which the new cluster later uploads again.
async fn download_segments(
    store: &Store,
    logs: &[Arc<Log>],
    partition: &RestoredPartition,
    segments: Vec<(SegmentMetadata, Range<i64>)>,
) -> Result<()> {
    let partition = Arc::new(partition.clone());
    for (segment, offsets) in segments {
        // Segments may overlap.
        let mut offset = logs
            .iter()
            .map(|log| log.log_end_offset())
            .fold(offsets.start, i64::max);
        while let Some(read) = store
            .storage
            .read(&segment, offset, offsets.end, SEGMENT_READ_BYTES, true)
            .await?
            .filter(|read| !read.records.is_empty())
        {
            offset = read.next_offset;
            append_to_all(logs, &partition, read.records).await?;
        }
    }
    Ok(())
}

async fn append_to_all(
    logs: &[Arc<Log>],
    partition: &Arc<RestoredPartition>,
    batches: Bytes,
) -> Result<()> {
    let partition = Arc::clone(partition);
    for_each_log(logs, move |log| append(log, &partition, &batches)).await
}

/// Creates a log without local records. A tiered one continues after its remote segments, and any
/// other begins at its log start offset.
fn create_empty_log(dirs: &LogDirs, partition: &RestoredPartition) -> Result<Arc<Log>> {
    // The log gets its topic's configs when the broker begins to serve it.
    let config = Arc::new(LogConfig {
        retention_ms: -1,
        retention_bytes: -1,
        ..LogConfig::default()
    });
    let log = dirs
        .create(&partition.name(), partition.topic_id, None, config)
        .map_err(backup_error)?;

    if let Some((leader_epoch_checkpoint, producer_snapshot)) = partition.tiered.clone() {
        let end = RemoteEndState {
            next_offset: partition.end_offset,
            leader_epoch_checkpoint,
            producer_snapshot,
        };
        log.continue_after(partition.log_start_offset, &end)
            .map_err(backup_error)?;
    } else if partition.log_start_offset > 0 {
        log.truncate_fully_and_start_at(partition.log_start_offset)
            .map_err(backup_error)?;
    }

    Ok(log)
}

/// Appends one batch at a time, because compacted offsets may span more than one segment allows.
fn append(log: &Log, partition: &RestoredPartition, batches: &[u8]) -> Result<()> {
    for batch in Batches::new(batches) {
        let batch = batch.map_err(backup_error)?;
        if batch.header().last_offset() >= log.log_start_offset() {
            let batch = restored_batch(log, partition, &batch).map_err(backup_error)?;
            log.append_as_follower(&batch).map_err(backup_error)?;
        }
    }
    log.update_high_watermark(log.log_end_offset());
    Ok(())
}

/// Returns a batch as the restored log needs it.
pub(super) fn restored_batch(
    log: &Log,
    partition: &RestoredPartition,
    batch: &BatchView<'_>,
) -> std::result::Result<Vec<u8>, BatchError> {
    let header = batch.header();
    let mut bytes = batch.bytes().to_vec();
    let mut has_diverged = log.latest_epoch() >= Some(partition.leader_epoch);

    if partition.aborts(header)
        && let Some(record) = batch.records().next().transpose()?
    {
        let abort = ControlRecord::new(ControlRecordType::Abort, record.value.unwrap_or_default());
        let mut marker = BatchBuilder::like(header, Compression::None);
        marker.append_control(record.timestamp, &abort)?;
        bytes = marker.finish_vec()?;
        has_diverged = true;
    }

    // The new epoch tells brokers that the bucket's objects no longer match the log from here on.
    let mut restored = BatchViewMut::parse(&mut bytes)?;
    if has_diverged && header.partition_leader_epoch < partition.leader_epoch {
        restored.set_partition_leader_epoch(partition.leader_epoch);
    }

    // Consumers could not read while the cluster was down, so tombstones get their full time again.
    restored.clear_delete_horizon();
    Ok(bytes)
}

/// Sets the restored log's high watermark and log start offset.
fn commit(log: &Log, partition: &RestoredPartition) -> Result<()> {
    if log.log_end_offset() != partition.end_offset {
        return Err(backup_error(format!(
            "the restored log ends at offset {}, expected {}",
            log.log_end_offset(),
            partition.end_offset
        )));
    }
    log.update_high_watermark(log.log_end_offset());
    // The first batch may begin before the log start offset.
    log.maybe_increment_log_start_offset(partition.log_start_offset)
        .map(drop)
        .map_err(backup_error)
}

/// Ends the orphaned open transactions, appends the corrections, and commits the log.
fn finalize_log(log: &Log, partition: &RestoredPartition, time_ms: i64) -> Result<()> {
    commit(log, partition)?;
    let active = log.active_producers();
    for producer in &partition.producers {
        let Some(first_offset) = producer.open_since else {
            continue;
        };

        let coordinator_epoch = active
            .iter()
            .find(|state| state.producer_id == producer.id)
            .map_or(0, |state| state.coordinator_epoch.max(0));
        let producer_id = producer.id;
        let producer_epoch = producer.epoch;
        let is_aborted = producer
            .is_aborted
            .filter(|_| !partition.has_cutoff(producer_id));
        let open = OpenTxn {
            producer_id,
            producer_epoch,
            coordinator_epoch,
            first_offset,
            is_aborted,
        };

        log.append_as_follower(
            &open
                .marker(log.log_end_offset(), partition.leader_epoch, time_ms)
                .map_err(backup_error)?,
        )
        .map_err(backup_error)?;
    }

    for corrections in partition.corrections.chunks(OFFSET_FIXES_PER_BATCH) {
        let mut batch = BatchBuilder::new(Compression::None)
            .base_offset(log.log_end_offset())
            .partition_leader_epoch(partition.leader_epoch);
        for (timestamp, (key, value)) in corrections {
            batch
                .append(*timestamp, Some(&key[..]), Some(&value[..]), &[])
                .map_err(backup_error)?;
        }
        log.append_as_follower(&batch.finish().map_err(backup_error)?)
            .map_err(backup_error)?;
    }

    log.update_high_watermark(log.log_end_offset());
    if log.last_stable_offset() < log.log_end_offset() {
        return Err(backup_error(format!(
            "the transaction at offset {} has no commit or abort marker",
            log.last_stable_offset()
        )));
    }

    Ok(())
}
