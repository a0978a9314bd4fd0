//! Loads the cluster's metadata from files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_log::metadata::image::{MetadataImage, Provenance};
use ottla_log::metadata::loader::{CommittedBatch, MetadataLoader};
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::raft::snapshot::{Snapshot, SnapshotId};
use ottla_log::storage::fs;
use ottla_log::storage::inspect::LogFile;
use ottla_log::storage::log_dirs::CLUSTER_METADATA_DIR;
use ottla_wire::protocol::batch::BatchView;

pub(super) fn image(session: &mut Session, path: &Path) -> anyhow::Result<Arc<MetadataImage>> {
    let mut loader = MetadataLoader::new(Arc::default());
    if path.is_dir() {
        load_directory(session, &mut loader, path)?;
    } else {
        load_file(session, &mut loader, path, 0)?;
    }
    Ok(loader.take().map(|(_, image)| image).unwrap_or_default())
}

/// Loads the newest snapshot in a directory, and then the log after it.
fn load_directory(
    session: &mut Session,
    loader: &mut MetadataLoader,
    dir: &Path,
) -> anyhow::Result<()> {
    let subdirectory = dir.join(CLUSTER_METADATA_DIR);
    let dir = if subdirectory.is_dir() {
        subdirectory.as_path()
    } else {
        dir
    };
    let mut paths = fs::list(dir)?;
    paths.sort();

    let name = |path: &Path| {
        path.file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default()
            .to_owned()
    };
    let newest_snapshot = paths
        .iter()
        .filter_map(|path| Some((SnapshotId::from_file_name(&name(path))?, path)))
        .max();
    let logs: Vec<&PathBuf> = paths
        .iter()
        .filter(|path| name(path).ends_with(".log"))
        .collect();
    if newest_snapshot.is_none() && logs.is_empty() {
        let failure = Failure::new(format!("{} contains no cluster metadata", dir.display()));
        return Err(failure
            .advise("specify a data directory (log.dirs) of a broker or controller")
            .into());
    }

    let mut start_offset = 0;

    // The snapshot at offset 0 holds only bootstrap records, not state.
    if let Some((id, path)) = newest_snapshot.filter(|(id, _)| id.end_offset > 0) {
        let snapshot = Snapshot::parse(&Bytes::from(fs::read(path)?))
            .map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
        let records: Vec<MetadataRecord> = snapshot
            .values
            .into_iter()
            .map(|value| MetadataRecord::from_value(value).map(|(record, _)| record))
            .collect::<Result<_, _>>()?;

        loader.load_snapshot(
            &records,
            Provenance {
                offset: id.end_offset - 1,
                epoch: id.epoch,
                timestamp_ms: 0,
            },
        )?;
        start_offset = id.end_offset;
    }

    logs.into_iter()
        .try_for_each(|path| load_file(session, loader, path, start_offset))
}

/// Loads a file's batches, starting at offset `from`. Snapshots are read like logs, as in Kafka's
/// tool. Records that cannot be read are reported and skipped.
fn load_file(
    session: &mut Session,
    loader: &mut MetadataLoader,
    path: &Path,
    from: i64,
) -> anyhow::Result<()> {
    let file = LogFile::open(path)?;
    let mut batches = file.batches(0, u64::MAX);
    while let Some(batch) = batches.next_batch()? {
        if batch.header.is_control() || batch.header.last_offset() < from {
            continue;
        }

        let bytes = batches.bytes(&batch)?;
        let view = BatchView::parse(&bytes)
            .map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
        let mut records = Vec::new();
        for record in view.records() {
            let record =
                record.map_err(|error| Failure::new(format!("{}: {error}", path.display())))?;
            match MetadataRecord::from_value(record.value.clone().unwrap_or_default()) {
                Ok((read, _)) => records.push(read),
                Err(error) => session.warn(format_args!(
                    "skipping the unreadable record at offset {}: {error}",
                    record.offset
                )),
            }
        }

        let base_offset = batch.header.base_offset;
        let epoch = batch.header.partition_leader_epoch;
        let timestamp_ms = batch.header.max_timestamp;
        loader.load(&CommittedBatch {
            base_offset,
            epoch,
            timestamp_ms,
            records: &records,
        })?;
        loader.passed(batch.header.last_offset(), epoch, timestamp_ms);
    }

    Ok(())
}
