//! `partition.metadata`: the topic id of a partition's directory. Source: `PartitionMetadataFile`.

use std::path::Path;

use ottla_wire::common::uuid::Uuid;

use super::errors::StorageError;
use super::fs;

/// The file's name in each partition's directory.
pub const PARTITION_METADATA: &str = "partition.metadata";

/// Reads the topic id. Returns `None` if the file is missing, empty, or truncated in an empty
/// partition. A power cut before the first sync can cause all three.
pub fn read(dir: &Path) -> Result<Option<Uuid>, StorageError> {
    let path = dir.join(PARTITION_METADATA);
    let content = fs::read_if_exists(&path)?.unwrap_or_default();
    let is_blank = content.iter().all(|&byte| byte == 0);
    if is_blank || (is_truncated(&content) && !has_records(dir)?) {
        return Ok(None);
    }

    let malformed = || {
        StorageError::new(
            &path,
            std::io::Error::new(
                std::io::ErrorKind::InvalidData,
                "malformed partition metadata",
            ),
        )
    };

    let text = String::from_utf8(content).map_err(|_| malformed())?;
    let mut version = None;
    let mut topic_id = None;
    for line in text.lines() {
        let (key, value) = line.split_once(": ").ok_or_else(malformed)?;
        match key {
            "version" => version = Some(value.trim()),
            "topic_id" => topic_id = Some(value.trim().parse::<Uuid>().map_err(|_| malformed())?),
            _ => return Err(malformed()),
        }
    }

    match (version, topic_id) {
        (Some("0"), Some(id)) if !id.is_zero() => Ok(Some(id)),
        _ => Err(malformed()),
    }
}

/// Returns whether `found` is a prefix of a valid file, optionally followed by zeroes.
fn is_truncated(found: &[u8]) -> bool {
    let found = found.split(|byte| *byte == 0).next().unwrap_or_default();
    found.len() < content(Uuid::ZERO).len()
        && found
            .iter()
            .zip(b"version: 0\ntopic_id: ")
            .all(|(found, expected)| found == expected)
}

fn has_records(dir: &Path) -> Result<bool, StorageError> {
    for path in fs::list(dir)? {
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        if is_segment && fs::size(&path)?.is_some_and(|size| size > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Writes the file without syncing it. A power cut may leave it empty or short, which [`read`]
/// accepts.
pub fn write(dir: &Path, topic_id: Uuid) -> Result<(), StorageError> {
    fs::write(&dir.join(PARTITION_METADATA), &content(topic_id))
}

/// Returns the content of the file for this topic.
pub fn content(topic_id: Uuid) -> Vec<u8> {
    format!("version: 0\ntopic_id: {topic_id}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_file_is_tolerated_only_in_an_empty_log() {
        let dir = fs::faults::dir_in_memory();
        let whole = content(Uuid::from_u128(5));
        for len in 0..whole.len() {
            fs::write(&dir.path().join(PARTITION_METADATA), &whole[..len]).expect("written");
            assert_eq!(read(dir.path()).expect("read"), None);
        }
        fs::write(&dir.path().join("00000000000000000000.log"), b"records").expect("written");
        assert!(read(dir.path()).is_err());
    }

    #[test]
    fn the_file_is_43_bytes_and_round_trips() {
        let dir = tempfile::tempdir().expect("temporary directory");
        assert_eq!(read(dir.path()).expect("read"), None);
        fs::write(
            &dir.path().join(PARTITION_METADATA),
            &content(Uuid::from_u128(1)),
        )
        .expect("written");
        let content = fs::read(&dir.path().join(PARTITION_METADATA)).expect("read");
        assert_eq!(content, b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(content.len(), 43);
        assert_eq!(read(dir.path()).expect("read"), Some(Uuid::from_u128(1)));
    }

    #[test]
    fn an_empty_file_counts_as_missing() {
        let dir = tempfile::tempdir().expect("temporary directory");
        for lost in [&[][..], &[0; 43]] {
            fs::write(&dir.path().join(PARTITION_METADATA), lost).expect("written");
            assert_eq!(read(dir.path()).expect("read"), None);
        }
        fs::write(&dir.path().join(PARTITION_METADATA), b"version: 1").expect("written");
        assert!(read(dir.path()).is_err());
    }
}
