//! Deletes old metadata snapshots and the log segments that become obsolete.
//!
//! Invariant: the log begins at or before the end of the oldest snapshot, and the newest snapshot
//! is never deleted. Source: `KafkaRaftLog.maybeClean`.

use ottla_log::raft::log::RaftLog;
use ottla_log::raft::snapshot::{SnapshotPolicy, StoredSnapshot};

use super::QuorumError;
use super::metadata_log::MetadataLog;
use super::snapshot_files::SnapshotFiles;

/// Deletes snapshots past retention, oldest first, and the segments before the oldest retained.
pub(super) fn delete_old_snapshots(
    policy: &SnapshotPolicy,
    snapshots: &SnapshotFiles,
    log: &mut MetadataLog,
    now_ms: i64,
) -> Result<(), QuorumError> {
    let mut stored = Vec::new();
    for (id, size_bytes) in snapshots.list()? {
        stored.push(StoredSnapshot {
            id,
            size_bytes,
            // Read below, once the snapshot is the oldest.
            last_timestamp_ms: 0,
        });
    }

    while let [oldest, next, ..] = &mut stored[..] {
        oldest.last_timestamp_ms = match snapshots.last_contained_log_timestamp_ms(oldest.id) {
            Ok(timestamp_ms) => timestamp_ms,
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot read an old metadata snapshot, so its age is unknown"
                );
                i64::MAX
            }
        };

        let next = next.id;
        if !policy.is_surplus(&stored, log.size_bytes(), now_ms) {
            break;
        }

        snapshots.delete_before(next.end_offset)?;
        if next.end_offset > log.start_offset() {
            log.delete_before(next.end_offset)?;
        }
        stored.remove(0);
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use ottla_log::raft::control::data_batch;
    use ottla_log::raft::snapshot::{Snapshot, SnapshotId};
    use ottla_wire::common::clock::{Clock, ManualClock, SystemClock};

    use super::*;
    use crate::quorum::metadata_log::{METADATA_DIR, MetadataLogConfig};

    /// Returns a log of 40 batches of about 1100 bytes each, in segments of four. The batches
    /// are one second apart, and there is a snapshot after every tenth one.
    fn log(dir: &Path) -> (MetadataLog, SnapshotFiles) {
        log_with_clock(dir, SystemClock::shared())
    }

    fn log_with_clock(dir: &Path, clock: Arc<dyn Clock>) -> (MetadataLog, SnapshotFiles) {
        let config = MetadataLogConfig {
            segment_bytes: 4600,
            ..MetadataLogConfig::default()
        };
        let mut log = MetadataLog::open(dir, 0, &config, clock).expect("opened");

        for offset in 0..40 {
            let batch = data_batch(offset, 1, offset * 1000, [Bytes::from(vec![0; 1000])])
                .expect("a batch");
            log.append_as_follower(&batch).expect("appended");
        }

        log.flush().expect("flushed");
        log.note_high_watermark(40);

        let snapshots = SnapshotFiles::new(dir.join(METADATA_DIR));
        for end_offset in [10, 20, 30, 40] {
            let snapshot = Snapshot {
                last_contained_log_timestamp_ms: (end_offset - 1) * 1000,
                ..Snapshot::default()
            };
            let id = SnapshotId {
                end_offset,
                epoch: 1,
            };
            snapshots
                .write(id, &snapshot.to_bytes(1, 0).expect("bytes"))
                .expect("written");
        }

        (log, snapshots)
    }

    fn snapshot_end_offsets(snapshots: &SnapshotFiles) -> Vec<i64> {
        snapshots
            .list()
            .expect("listed")
            .iter()
            .map(|(id, _)| id.end_offset)
            .collect()
    }

    #[test]
    fn size_retention_deletes_only_what_is_needed() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (mut log, snapshots) = log(dir.path());
        let whole = log.size_bytes();
        let policy = |retention_bytes| SnapshotPolicy {
            retention_bytes,
            retention_ms: -1,
            ..SnapshotPolicy::default()
        };
        delete_old_snapshots(&policy(whole as i64 * 2), &snapshots, &mut log, 0).expect("cleaned");
        assert_eq!(
            (snapshot_end_offsets(&snapshots), log.start_offset()),
            (vec![10, 20, 30, 40], 0)
        );

        // Deleting one snapshot and its segments is enough to meet the size limit.
        delete_old_snapshots(&policy(whole as i64 - 5000), &snapshots, &mut log, 0)
            .expect("cleaned");
        assert_eq!(
            (snapshot_end_offsets(&snapshots), log.start_offset()),
            (vec![20, 30, 40], 20)
        );
        assert!(
            log.size_bytes() < whole - 5000,
            "{} of {whole}",
            log.size_bytes()
        );

        delete_old_snapshots(&policy(0), &snapshots, &mut log, 0).expect("cleaned");
        assert_eq!(
            (snapshot_end_offsets(&snapshots), log.start_offset()),
            (vec![40], 40)
        );
    }

    #[test]
    fn time_retention_keeps_the_newest_snapshot() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (mut log, snapshots) = log(dir.path());
        let policy = SnapshotPolicy {
            retention_bytes: -1,
            retention_ms: 5000,
            ..SnapshotPolicy::default()
        };
        delete_old_snapshots(&policy, &snapshots, &mut log, 25_000).expect("cleaned");
        assert_eq!(
            (snapshot_end_offsets(&snapshots), log.start_offset()),
            (vec![30, 40], 30)
        );
        delete_old_snapshots(&policy, &snapshots, &mut log, 1_000_000).expect("cleaned");
        assert_eq!(
            (snapshot_end_offsets(&snapshots), log.start_offset()),
            (vec![40], 40)
        );
    }

    #[test]
    fn the_files_of_deleted_segments_go_after_their_delay() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let clock = Arc::new(ManualClock::new(1_700_000_000_000));
        let (mut log, snapshots) = log_with_clock(dir.path(), clock.clone());
        let policy = SnapshotPolicy {
            retention_bytes: 0,
            ..SnapshotPolicy::default()
        };
        delete_old_snapshots(&policy, &snapshots, &mut log, 0).expect("cleaned");

        let left = || {
            let files = std::fs::read_dir(dir.path().join(METADATA_DIR)).expect("listed");
            files
                .filter(|file| {
                    file.as_ref()
                        .expect("a file")
                        .path()
                        .to_string_lossy()
                        .ends_with(".log.deleted")
                })
                .count()
        };

        log.remove_deleted_files().expect("removed");
        assert!(left() > 0, "reads may be under way");
        clock.advance(60_001);
        log.remove_deleted_files().expect("removed");
        assert_eq!(left(), 0);
    }

    #[test]
    fn an_unreadable_old_snapshot_is_not_fatal() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let (mut log, snapshots) = log(dir.path());
        let path = dir.path().join(METADATA_DIR).join(
            SnapshotId {
                end_offset: 10,
                epoch: 1,
            }
            .file_name(),
        );
        std::fs::remove_file(&path).expect("removed");
        std::fs::write(&path, b"damaged").expect("written");
        let policy = SnapshotPolicy {
            retention_bytes: -1,
            retention_ms: 0,
            ..SnapshotPolicy::default()
        };
        delete_old_snapshots(&policy, &snapshots, &mut log, 1_000_000).expect("cleaned");
        assert_eq!(snapshot_end_offsets(&snapshots), [10, 20, 30, 40]);
    }
}
