//! Reads a log from its files, independently of the broker's code.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchView, Batches};

use crate::damage::Damage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordKind {
    Plain,
    /// A transactional record, with its producer id.
    Transactional(i64),
    Marker {
        producer_id: i64,
        commits: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) kind: RecordKind,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
}

pub(super) type Records = BTreeMap<i64, Record>;

/// Returns the records that a `read_committed` consumer sees.
pub(super) fn visible_records(records: &Records) -> BTreeMap<i64, &Record> {
    let mut visible = BTreeMap::new();
    let mut open: HashMap<i64, Vec<(i64, &Record)>> = HashMap::new();
    for (&offset, record) in records {
        match record.kind {
            RecordKind::Plain => visible.extend([(offset, record)]),
            RecordKind::Transactional(producer_id) => {
                open.entry(producer_id).or_default().push((offset, record))
            }
            RecordKind::Marker {
                producer_id,
                commits,
            } => visible.extend(
                open.remove(&producer_id)
                    .filter(|_| commits)
                    .unwrap_or_default(),
            ),
        }
    }
    visible
}

/// Returns the offset of a producer's first marker in these records, and whether it commits.
pub(super) fn first_marker<'a>(
    mut records: impl Iterator<Item = (&'a i64, &'a Record)>,
    of: i64,
) -> Option<(i64, bool)> {
    records.find_map(|(&offset, record)| match record.kind {
        RecordKind::Marker {
            producer_id,
            commits,
        } if producer_id == of => Some((offset, commits)),
        _ => None,
    })
}

/// Returns the valid batches ending at or after `from`, keyed by base offset. Each segment is read
/// up to its first invalid batch, and incomplete compacted segments are skipped. Injected `damage`
/// is undone first, but replicated copies of it are not.
pub(super) fn batches(directory: &Path, from: i64, damage: &[Rc<Damage>]) -> BTreeMap<i64, Bytes> {
    let segment = |path: PathBuf| {
        let (base_offset, suffix) = path.file_name()?.to_str()?.split_once('.')?;
        let is_swap = suffix == "log.swap";
        (is_swap || suffix == "log").then_some((
            base_offset.parse::<i64>().ok()?,
            is_swap,
            path.clone(),
        ))
    };

    let mut segments: Vec<_> = list_dir(directory)
        .into_iter()
        .filter_map(segment)
        .collect();
    segments.sort();

    let first = segments
        .iter()
        .rposition(|&(base_offset, is_swap, _)| base_offset <= from && !is_swap)
        .unwrap_or(0);
    let mut found = BTreeMap::new();

    for (_, (_, _, path)) in segments
        .iter()
        .enumerate()
        .filter(|&(index, &(_, is_swap, _))| is_swap || index >= first)
    {
        let mut content = std::fs::read(path).unwrap_or_default();
        damage
            .iter()
            .for_each(|damage| damage.undo(path, &mut content));
        let content = Bytes::from(content);
        let wanted = Batches::new(&content)
            .map_while(Result::ok)
            .filter(|batch| batch.header().last_offset() >= from);
        for batch in wanted.take_while(|batch| batch.verify_crc().is_ok()) {
            found
                .entry(batch.header().base_offset)
                .or_insert_with(|| content.slice_ref(batch.bytes()));
        }
    }

    found
}

/// Reads a log's records starting at offset `from`.
pub(super) fn read_records(directory: &Path, from: i64, damage: &[Rc<Damage>]) -> Records {
    batches(directory, from, damage)
        .values()
        .flat_map(decode_records)
        .filter(|(offset, _)| *offset >= from)
        .collect()
}

/// Returns a batch's records with their offsets, up to the first that cannot be decoded.
pub(super) fn decode_records(batch: &Bytes) -> Vec<(i64, Record)> {
    let Ok(view) = BatchView::parse(batch) else {
        return Vec::new();
    };
    let header = view.header();
    let records = view
        .records_shared(batch)
        .map_while(Result::ok)
        .map(|record| {
            let kind = match (header.is_control(), header.is_transactional()) {
                (true, _) => RecordKind::Marker {
                    producer_id: header.producer_id,
                    // A marker's key is version 0, and then type 1 for a commit.
                    commits: record.key.as_deref() == Some(&[0, 0, 0, 1]),
                },
                (false, true) => RecordKind::Transactional(header.producer_id),
                (false, false) => RecordKind::Plain,
            };

            (
                record.offset,
                Record {
                    kind,
                    key: record.key,
                    value: record.value,
                },
            )
        });

    records.collect()
}

/// Returns a partition's current log directories, or its future replicas if there are none.
pub(super) fn directories(
    log_dirs: &[PathBuf],
    topic: &str,
    topic_id: Uuid,
    partition: i32,
) -> Vec<PathBuf> {
    let name = format!("{topic}-{partition}");
    let is_of_topic = |path: &PathBuf| matches_topic_id(path, topic_id);
    let current: Vec<PathBuf> = log_dirs
        .iter()
        .map(|log_dir| log_dir.join(&name))
        .filter(is_of_topic)
        .collect();
    if !current.is_empty() {
        return current;
    }

    let is_future = |path: &PathBuf| {
        path.file_name()
            .and_then(|file_name| file_name.to_str())
            .is_some_and(|file_name| {
                file_name.starts_with(&format!("{name}.")) && file_name.ends_with("-future")
            })
    };
    log_dirs
        .iter()
        .flat_map(|log_dir| list_dir(log_dir))
        .filter(is_future)
        .filter(is_of_topic)
        .collect()
}

/// Returns whether a directory has this topic ID, or none yet.
pub(super) fn matches_topic_id(directory: &Path, topic_id: Uuid) -> bool {
    match std::fs::read_to_string(directory.join("partition.metadata")) {
        Ok(text) => text.contains(&topic_id.to_string()) || !text.contains("topic_id"),
        Err(_) => directory.is_dir(),
    }
}

pub(super) fn base_offset(segment: &Path) -> Option<i64> {
    segment
        .file_name()?
        .to_str()?
        .split_once('.')?
        .0
        .parse()
        .ok()
}

/// Returns the base offsets of a log's segments, in ascending order.
pub(super) fn base_offsets(directory: &Path) -> Vec<i64> {
    let is_segment = |path: &&PathBuf| {
        [".log", ".log.swap"]
            .iter()
            .any(|suffix| path.to_string_lossy().ends_with(suffix))
    };
    list_dir(directory)
        .iter()
        .filter(is_segment)
        .filter_map(|path| base_offset(path))
        .collect()
}

/// Reads a log's leader epoch checkpoint as a map from start offset to epoch.
pub(super) fn read_leader_epochs(directory: &Path, damage: &[Rc<Damage>]) -> BTreeMap<i64, i32> {
    let path = directory.join("leader-epoch-checkpoint");
    let mut content = std::fs::read(&path).unwrap_or_default();
    damage
        .iter()
        .for_each(|damage| damage.undo(&path, &mut content));
    let entry = |line: &str| {
        line.split_once(' ')
            .and_then(|(epoch, offset)| offset.parse::<i64>().ok().zip(epoch.parse::<i32>().ok()))
    };
    String::from_utf8_lossy(&content)
        .lines()
        .filter_map(entry)
        .collect()
}

/// Returns a segment's last offset, or `None` unless it ends with a complete batch.
pub(super) fn last_offset(segment: &Path) -> Option<i64> {
    let content = std::fs::read(segment).ok()?;
    let batches: Vec<_> = Batches::new(&content).map_while(Result::ok).collect();
    let is_whole = batches
        .iter()
        .map(|batch| batch.bytes().len())
        .sum::<usize>()
        == content.len();
    batches
        .last()
        .filter(|_| is_whole)
        .map(|batch| batch.header().last_offset())
}

/// Returns the directories in which a node quarantines committed records that it truncated.
pub(super) fn quarantine_dirs(log_dirs: &[PathBuf]) -> Vec<PathBuf> {
    log_dirs
        .iter()
        .flat_map(|log_dir| list_dir(log_dir))
        .map(|stray| stray.join("cut"))
        .filter(|cut| cut.is_dir())
        .collect()
}

pub(crate) fn list_dir(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    paths.sort();
    paths
}
