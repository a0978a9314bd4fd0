//! Restores committed records that a follower truncated; see [`TruncatedRecords`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_wire::common::clock::SystemClock;

use super::CheckedLog;
use crate::storage::checkpoint::{
    self, CLEANER_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
};
use crate::storage::dir_checkpoints::format_entries;
use crate::storage::errors::StorageError;
use crate::storage::inspect::LogFile;
use crate::storage::log::tier::TierConfig;
use crate::storage::log::{Log, LogOptions};
use crate::storage::segment::LOG_SUFFIX;
use crate::storage::truncated_records::TruncatedRecords;
use crate::storage::{fs, log_dirs, partition_metadata};

/// Restores the truncated records in `stray` as the tail of their log in `logs`. Quarantines the
/// records that they replace, and keeps `stray`. Returns the new log end offset.
pub fn restore(stray: &Path, logs: &[CheckedLog]) -> Result<i64, StorageError> {
    let (checked, cut) = find_log_to_restore(stray, logs)?;
    let topic_partition = &checked.topic_partition;

    // Verify all batches before anything is changed.
    for_each_batch(stray, &mut |_| Ok(()))?;
    let log = open_for_restore(stray, checked, &cut)?;

    let log_dir = checked.dir.parent().unwrap_or(Path::new("."));
    log_dirs::remove_clean_shutdown(log_dir)?;
    let update_checkpoint = |name: &str, update: &dyn Fn(Option<i64>) -> Option<i64>| {
        let path = log_dir.join(name);
        let mut offsets = checkpoint::read_offsets(&path)?;
        if let Some(offset) = update(offsets.remove(topic_partition)) {
            offsets.insert(topic_partition.clone(), offset);
        }
        fs::write_atomically(&path, format_entries(&offsets).as_bytes())
    };

    // No checkpoint may cover the offsets that are about to change.
    for name in [
        RECOVERY_POINT_CHECKPOINT,
        LOG_START_OFFSET_CHECKPOINT,
        CLEANER_OFFSET_CHECKPOINT,
    ] {
        update_checkpoint(name, &|entry| Some(entry?.min(cut.first_offset)))?;
    }

    // The tail is quarantined only if it has committed records, so count all of it as committed.
    log.update_high_watermark(log.log_end_offset());
    log.quarantine_and_truncate(cut.first_offset)?;
    for_each_batch(stray, &mut |batch| {
        log.append_as_follower(batch)
            .map(drop)
            .map_err(|error| refusal(stray, error.to_string()))
    })?;
    log.flush()?;
    log.close()?;

    let high_watermark = cut.high_watermark.min(log.log_end_offset());
    update_checkpoint(HIGH_WATERMARK_CHECKPOINT, &|_| Some(high_watermark))?;
    Ok(log.log_end_offset())
}

/// Returns the undamaged log that the records in `stray` were cut from, and their description.
fn find_log_to_restore<'a>(
    stray: &Path,
    logs: &'a [CheckedLog],
) -> Result<(&'a CheckedLog, TruncatedRecords), StorageError> {
    let Some(named) = TruncatedRecords::partition_of(stray) else {
        let reason = "the directory contains no records truncated by a follower";
        return Err(refusal(stray, reason.to_owned()));
    };
    let cut = TruncatedRecords::read(stray)?;

    // The topic name in the directory name may be truncated, so compare the topic ids.
    let is_same_partition = |log: &&CheckedLog| {
        log.topic_partition.partition == named.partition
            && partition_metadata::read(&log.dir).is_ok_and(|id| id.is_some() && id == cut.topic_id)
    };
    let Some(checked) = logs.iter().find(is_same_partition) else {
        let reason = format!(
            "the directories have no log of {named} with the same topic id; assign the partition \
             to this broker first"
        );
        return Err(refusal(stray, reason));
    };

    if checked.is_damaged {
        // Opening the log recovers all of it, which would destroy every record after the damage.
        let reason = format!(
            "{} is damaged at offset {}; check without --restore to see what --repair would lose",
            checked.dir.display(),
            checked.end_offset
        );
        return Err(refusal(stray, reason));
    }

    Ok((checked, cut))
}

/// Opens the log, and fails unless the truncated records can continue its local segments.
fn open_for_restore(
    stray: &Path,
    checked: &CheckedLog,
    cut: &TruncatedRecords,
) -> Result<Log, StorageError> {
    let defaults = LogOptions::new(
        &checked.dir,
        checked.topic_partition.clone(),
        Arc::default(),
        SystemClock::shared(),
    );
    let log = Log::open(LogOptions {
        log_start_offset: checked.checkpointed_start,
        was_compacted: true,
        ..defaults
    })?;

    let first_offset = cut.first_offset;
    let local_start = log.local_log_start_offset();
    let is_tiered = log.earliest_start() < first_offset.min(local_start)
        && log.epoch_of(local_start - 1).is_some();
    if is_tiered {
        if first_offset < local_start {
            let reason = format!(
                "offset {first_offset} of the log is in tiered storage by now; kafka-dump-log can \
                 still print the truncated records"
            );
            return Err(refusal(stray, reason));
        }
        log.set_tier_config(Some(TierConfig::default()))?;
    }

    let epochs_match = first_offset <= log.log_start_offset()
        || cut.previous_epoch < 0
        || log.epoch_of(first_offset - 1) == Some(cut.previous_epoch);
    if first_offset > log.log_end_offset() || !epochs_match {
        let reason = format!(
            "the log lacks the records before offset {first_offset}; restore the earlier \
             truncation first"
        );
        return Err(refusal(stray, reason));
    }

    Ok(log)
}

fn refusal(path: &Path, reason: String) -> StorageError {
    StorageError::new(path, io::Error::other(reason))
}

/// Passes the truncated batches to `visit` in order. Fails at a corrupt one.
fn for_each_batch(
    stray: &Path,
    visit: &mut dyn FnMut(&[u8]) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    for path in fs::list(&TruncatedRecords::segments_dir(stray))?
        .iter()
        .filter(|path| path.to_string_lossy().ends_with(LOG_SUFFIX))
    {
        let file = LogFile::open(path)?;
        let mut batches = file.batches(0, u64::MAX);
        while batches.position() < file.size_bytes() && !batches.is_at_padding()? {
            let position = batches.position();
            let damaged = || refusal(path, format!("the batch at byte {position} is damaged"));
            let batch = batches.next_batch().ok().flatten().ok_or_else(damaged)?;
            if !batches.is_valid(&batch)? {
                return Err(damaged());
            }
            visit(&batches.bytes(&batch).map_err(|_| damaged())?)?;
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use ottla_wire::common::topic_partition::TopicPartition;
    use ottla_wire::common::uuid::Uuid;

    use super::*;
    use crate::storage::check::Checker;
    use crate::storage::log::tests::{START_MS, plain_batch, records_from};
    use crate::storage::log::{AppendOrigin, FetchIsolation};

    fn open(dir: &Path) -> Log {
        let options = LogOptions::new(
            dir.join("t-0"),
            TopicPartition::new("t", 0),
            Arc::default(),
            SystemClock::shared(),
        );
        Log::open(LogOptions {
            topic_id: Some(Uuid::from_u128(5)),
            ..options
        })
        .expect("opened")
    }

    /// Appends and commits one record per character. A space rolls the segment instead.
    fn append(log: &Log, epoch: i32, letters: &str) {
        for letter in letters.chars() {
            match letter {
                ' ' => log.roll().expect("rolled"),
                _ => drop(
                    log.append_as_leader(
                        &plain_batch(START_MS, &[&letter.to_string()]),
                        epoch,
                        AppendOrigin::Client,
                    )
                    .expect("appended"),
                ),
            }
        }
        log.update_high_watermark(log.log_end_offset());
    }

    fn read_record_values(dir: &Path) -> String {
        let records = records_from(&open(dir), 0, 1000, FetchIsolation::LogEnd);
        records
            .iter()
            .map(|record| char::from(record.value.as_ref().expect("a value")[0]))
            .collect()
    }

    /// Runs a check. Returns the logs and the truncated-record directories, ordered by offset.
    fn check(dir: &Path) -> (Vec<CheckedLog>, Vec<PathBuf>) {
        let mut strays = Vec::new();
        let mut found = |finding: crate::storage::check::Finding| {
            strays.extend(
                finding
                    .problem
                    .contains("--restore")
                    .then_some(finding.path),
            )
        };
        let mut checker = Checker::new(&mut found, &|_| {});
        checker.check_dir(dir).expect("checked");
        let logs = checker.logs;
        strays.sort_by_key(|stray| TruncatedRecords::read(stray).expect("read").first_offset);
        (logs, strays)
    }

    #[test]
    fn two_truncations_are_restored_in_order() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = open(dir.path());
        append(&log, 1, "abc def gh ij");
        for offset in [4, 1] {
            log.quarantine_and_truncate(offset).expect("cut");
        }

        append(&log, 2, "VWXYZ");
        drop(log);
        let (logs, strays) = check(dir.path());
        assert!(
            restore(&strays[1], &logs)
                .is_err_and(|error| error.to_string().contains("before offset 4"))
        );
        assert_eq!(read_record_values(dir.path()), "aVWXYZ");
        assert_eq!(
            strays
                .iter()
                .map(|stray| restore(stray, &logs).expect("restored"))
                .collect::<Vec<_>>(),
            [4, 10]
        );
        assert_eq!(read_record_values(dir.path()), "abcdefghij");

        // The replaced records are kept too.
        let (logs, all) = check(dir.path());
        restore(
            all.iter()
                .find(|stray| !strays.contains(stray))
                .expect("a third"),
            &logs,
        )
        .expect("restored");
        assert_eq!(read_record_values(dir.path()), "aVWXYZ");
    }

    #[test]
    fn a_damaged_log_is_left_as_it_is() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = open(dir.path());
        append(&log, 1, "ab cd ef");
        log.quarantine_and_truncate(5).expect("cut");
        let paths = log.segment_paths();
        drop(log);

        let mut first = fs::read(&paths[0]).expect("read");
        *first.last_mut().expect("a batch") ^= 1;
        fs::write(&paths[0], &first).expect("written");
        let contents = || {
            paths
                .iter()
                .map(|path| fs::read_if_exists(path).expect("read"))
                .collect::<Vec<_>>()
        };
        let before = contents();
        let (logs, strays) = check(dir.path());
        let restored = restore(&strays[0], &logs);
        assert_eq!(contents(), before);
        assert!(restored.is_err_and(|error| error.to_string().contains("damaged at offset 1")));
    }

    #[test]
    fn only_truncation_below_the_high_watermark_quarantines_records() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = open(dir.path());
        append(&log, 1, "abcd");
        log.update_high_watermark(2);
        log.quarantine_and_truncate(2).expect("cut");
        log.delete_records_before(2).expect("deleted");
        log.quarantine_and_truncate(0).expect("cut");
        assert_eq!(
            fs::list_dirs(dir.path()).expect("listed"),
            [dir.path().join("t-0")]
        );
    }

    #[test]
    fn committed_records_are_quarantined_before_truncation() {
        for operations in 0.. {
            let dir = tempfile::tempdir().expect("a directory");
            let log = open(dir.path());
            append(&log, 1, "ab cd ef");
            fs::faults::fail_after(operations);
            let cut = log.quarantine_and_truncate(1);
            fs::faults::clear();
            drop(log);

            let (logs, strays) = check(dir.path());
            if let Some(stray) = strays.first() {
                restore(stray, &logs).expect("restored");
            }

            assert_eq!(
                read_record_values(dir.path()),
                "abcdef",
                "after {operations} operations"
            );

            if cut.is_ok() {
                return;
            }
        }
    }
}
