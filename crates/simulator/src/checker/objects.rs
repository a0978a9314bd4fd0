//! Parses remote segments from their objects, independently of the broker's code.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;
use serde_json::Value;

use super::PartitionKey;
use super::segments::{Record, decode_records};

const SUFFIXES: [&str; 3] = ["log", "indexes", "rsm-manifest"];

/// Returns the partition and the segment of an object, and its index in [`SUFFIXES`].
pub(super) fn parse_object_key(name: &str) -> Option<(PartitionKey, Uuid, usize)> {
    const ID_LEN: usize = 22;
    let id_at_end = |text: &str| {
        text.get(text.len().checked_sub(ID_LEN)?..)?
            .parse::<Uuid>()
            .ok()
    };
    let [topic, partition, file] = name.split('/').collect::<Vec<_>>()[..] else {
        return None;
    };
    let (stem, suffix) = file.split_once('.')?;
    Some((
        (id_at_end(topic)?, partition.parse().ok()?),
        id_at_end(stem)?,
        SUFFIXES.iter().position(|known| *known == suffix)?,
    ))
}

/// A remote segment whose three objects exist and are consistent.
pub(super) struct CompleteSegment {
    pub(super) offsets: Range<i64>,
    /// The records by offset, each with the leader epoch of its batch.
    pub(super) records: BTreeMap<i64, (i32, Record)>,
}

impl CompleteSegment {
    /// Parses a segment's objects. Returns `None` if one is missing, damaged or has the wrong size.
    fn read(objects: &[Option<Bytes>; 3]) -> Option<CompleteSegment> {
        let [Some(log), Some(indexes), Some(manifest)] = objects else {
            return None;
        };
        let manifest: Value = serde_json::from_slice(manifest).ok()?;
        let is_compressed = manifest["compression"].as_bool()? && !log.is_empty();
        let log = if is_compressed {
            Bytes::from(zstd::decode_all(&log[..]).ok()?)
        } else {
            log.clone()
        };
        let index_bytes: u64 = manifest["segmentIndexes"]
            .as_object()?
            .values()
            .filter_map(|index| index["size"].as_u64())
            .sum();

        if manifest["chunkIndex"]["originalFileSize"].as_u64()? != log.len() as u64
            || index_bytes != indexes.len() as u64
        {
            return None;
        }

        let segment = &manifest["remoteLogSegmentMetadata"];
        let offsets = segment["startOffset"].as_i64()?..segment["endOffset"].as_i64()? + 1;
        let mut records = BTreeMap::new();
        for batch in Batches::new(&log) {
            let batch = batch.ok().filter(|batch| batch.verify_crc().is_ok())?;
            let announced = decode_records(&log.slice_ref(batch.bytes()))
                .into_iter()
                .filter(|(offset, _)| offsets.contains(offset));
            records.extend(
                announced.map(|(offset, record)| {
                    (offset, (batch.header().partition_leader_epoch, record))
                }),
            );
        }

        Some(CompleteSegment { offsets, records })
    }
}

/// A partition's remote objects, by segment ID.
#[derive(Default)]
pub(super) struct RemoteObjects {
    pub(super) all: BTreeMap<Uuid, [Option<Bytes>; 3]>,
    pub(super) whole: BTreeMap<Uuid, CompleteSegment>,
    /// The exclusive end offset of all complete segments ever uploaded.
    pub(super) uploaded_below: i64,
}

impl RemoteObjects {
    /// Records an object write or delete. Returns the segment's previous content, if it was
    /// complete.
    pub(super) fn set(
        &mut self,
        id: Uuid,
        suffix_index: usize,
        content: Option<Bytes>,
    ) -> Option<CompleteSegment> {
        let before = self.whole.remove(&id);
        let objects = self.all.entry(id).or_default();
        objects[suffix_index] = content;
        if let Some(whole) = CompleteSegment::read(objects) {
            self.uploaded_below = self.uploaded_below.max(whole.offsets.end);
            self.whole.insert(id, whole);
        } else if objects.iter().all(Option::is_none) {
            self.all.remove(&id);
        }
        before
    }

    /// Returns the records in a range with their epochs. Segments overlap, and after an unclean
    /// election they differ, so an offset can come several times.
    pub(super) fn records(&self, offsets: Range<i64>) -> impl Iterator<Item = (i64, i32, &Record)> {
        let found = self.whole.values().flat_map(move |whole| {
            whole
                .records
                .range(offsets.start..offsets.end.max(offsets.start))
        });
        found.map(|(&offset, (epoch, record))| (offset, *epoch, record))
    }
}
