//! Checkpoint file formats. Sources: `CheckpointFile`, `OffsetCheckpointFile`,
//! `LeaderEpochCheckpointFile`.
//!
//! The first line is the version `0`, the second the number of entries, then each entry has a line.
//! Every line ends with a newline. An empty file is an empty checkpoint.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use ottla_wire::common::topic_partition::TopicPartition;

use super::errors::StorageError;
use super::fs;

/// The names of the offset checkpoints in each log directory.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
pub const LOG_START_OFFSET_CHECKPOINT: &str = "log-start-offset-checkpoint";
pub const HIGH_WATERMARK_CHECKPOINT: &str = "replication-offset-checkpoint";
pub const CLEANER_OFFSET_CHECKPOINT: &str = "cleaner-offset-checkpoint";
/// Has a time for each compacted replica, until which it has kept up. Kafka ignores this file.
pub(super) const FETCH_TIME_CHECKPOINT: &str = "fetch-time-checkpoint";
/// The name of the leader epoch checkpoint in each partition's directory.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// Reads an offset checkpoint. A missing file reads as an empty one.
pub fn read_offsets(path: &Path) -> Result<BTreeMap<TopicPartition, i64>, StorageError> {
    Ok(read_lines(path, parse_offset)?.into_iter().collect())
}

fn parse_offset(line: &str) -> Option<(TopicPartition, i64)> {
    // Topic names contain no blanks, so there are exactly three fields.
    let mut fields = line.split_ascii_whitespace();
    let topic = fields.next()?;
    let partition = fields.next()?.parse().ok()?;
    let offset = fields.next()?.parse().ok()?;
    if fields.next().is_some() {
        return None;
    }
    Some((TopicPartition::new(topic, partition), offset))
}

/// Like [`read_offsets`], but treats a corrupt file as empty, since the logs can rebuild it.
pub fn read_offsets_or_none(path: &Path) -> Result<BTreeMap<TopicPartition, i64>, StorageError> {
    match read_offsets(path) {
        Err(error) if error.reason.kind() == std::io::ErrorKind::InvalidData => {
            tracing::warn!(%error, "ignoring a damaged checkpoint");
            Ok(BTreeMap::new())
        }
        read => read,
    }
}

/// Returns the content of an offset checkpoint.
pub fn offsets_text<'a>(offsets: impl IntoIterator<Item = (&'a TopicPartition, i64)>) -> String {
    let mut lines = String::new();
    let mut count = 0_usize;
    for (tp, offset) in offsets {
        let _ = writeln!(lines, "{} {} {offset}", tp.topic, tp.partition);
        count += 1;
    }
    format!("0\n{count}\n{lines}")
}

/// Reads `(epoch, start offset)` pairs. A missing file reads as an empty one.
pub fn read_epochs(path: &Path) -> Result<Vec<(i32, i64)>, StorageError> {
    read_lines(path, parse_epoch)
}

pub(super) fn parse_epochs(content: &[u8]) -> Result<Vec<(i32, i64)>, String> {
    parse_lines(content, parse_epoch)
}

fn parse_epoch(line: &str) -> Option<(i32, i64)> {
    let (epoch, offset) = line.split_once(' ')?;
    Some((epoch.parse().ok()?, offset.parse().ok()?))
}

/// Returns the content of a leader epoch checkpoint.
pub fn epochs_text(epochs: &[(i32, i64)]) -> String {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, offset) in epochs {
        let _ = writeln!(text, "{epoch} {offset}");
    }
    text
}

/// Reads the entries of a checkpoint. A file with a bad block counts as malformed.
fn read_lines<T>(path: &Path, parse: impl Fn(&str) -> Option<T>) -> Result<Vec<T>, StorageError> {
    let malformed = |what: String| {
        StorageError::new(
            path,
            std::io::Error::new(std::io::ErrorKind::InvalidData, what),
        )
    };

    match fs::with_retry(|| fs::read_if_exists(path)) {
        Ok(Some(content)) => parse_lines(&content, parse).map_err(malformed),
        Ok(None) => Ok(Vec::new()),
        Err(error) if error.is_unreadable() => Err(malformed(error.reason.to_string())),
        Err(error) => Err(error),
    }
}

fn parse_lines<T>(content: &[u8], parse: impl Fn(&str) -> Option<T>) -> Result<Vec<T>, String> {
    let text = str::from_utf8(content).map_err(|_| "not text".to_owned())?;
    let mut lines = text.lines();
    let Some(version) = lines.next() else {
        return Ok(Vec::new());
    };
    if version.trim() != "0" {
        return Err(format!("unknown checkpoint version '{version}'"));
    }

    // Kafka reads a file that ends after the version as an empty one.
    let Some(count) = lines.next() else {
        return Ok(Vec::new());
    };
    let count: usize = count
        .trim()
        .parse()
        .map_err(|_| format!("malformed entry count '{count}'"))?;

    let mut entries = Vec::new();
    for line in lines {
        entries.push(parse(line).ok_or_else(|| format!("malformed line '{line}'"))?);
    }

    if entries.len() != count {
        return Err(format!(
            "expected {count} entries in the checkpoint but found {}",
            entries.len()
        ));
    }

    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_round_trip_in_kafkas_text() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(RECOVERY_POINT_CHECKPOINT);
        let offsets = BTreeMap::from([
            (TopicPartition::new("a", 0), 5),
            (TopicPartition::new("b-1", 12), 7),
        ]);
        fs::write(
            &path,
            offsets_text(offsets.iter().map(|(tp, offset)| (tp, *offset))).as_bytes(),
        )
        .expect("written");
        assert_eq!(fs::read(&path).expect("read"), b"0\n2\na 0 5\nb-1 12 7\n");
        assert_eq!(read_offsets(&path).expect("parsed"), offsets);
    }

    #[test]
    fn missing_and_empty_files_are_empty_checkpoints() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(LEADER_EPOCH_CHECKPOINT);
        assert_eq!(read_epochs(&path).expect("parsed"), []);
        fs::write_atomically(&path, b"").expect("written");
        assert_eq!(read_epochs(&path).expect("parsed"), []);
        fs::write(&path, epochs_text(&[(0, 0), (3, 10)]).as_bytes()).expect("written");
        assert_eq!(fs::read(&path).expect("read"), b"0\n2\n0 0\n3 10\n");
        assert_eq!(read_epochs(&path).expect("parsed"), [(0, 0), (3, 10)]);
    }

    #[test]
    fn malformed_checkpoints_are_refused() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(LEADER_EPOCH_CHECKPOINT);
        for text in [
            "1\n0\n",
            "0\nx\n",
            "0\n2\n1 1\n",
            "0\n1\n1\n",
            "0\n1\n1 x\n",
        ] {
            fs::write_atomically(&path, text.as_bytes()).expect("written");
            assert!(read_epochs(&path).is_err(), "{text:?}");
        }
    }
}
