//! The keys of a segment's objects, and the custom metadata that can override them. Sources:
//! Aiven's `ObjectKeyFactory` and `SegmentCustomMetadataField`, Kafka's `RemoteLogSegmentFileset`.

use bytes::Bytes;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{DecodeError, Reader, Writer};

use crate::segment::{IndexType, SegmentMetadata};

/// How segments are arranged in a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The batches in chunks, all indexes in one object, and a manifest.
    Aiven,
    /// Plain copies of the segment's files.
    LocalTieredStorage,
}

/// The folder that holds all segments of [`Layout::LocalTieredStorage`].
pub(crate) const LOCAL_FOLDER: &str = "kafka-tiered-storage";

pub(crate) const LOG_SUFFIX: &str = "log";
pub(crate) const INDEXES_SUFFIX: &str = "indexes";
pub(crate) const MANIFEST_SUFFIX: &str = "rsm-manifest";

impl Layout {
    /// Returns the suffixes of a segment's objects. The first object is uploaded last and deleted
    /// first, so its presence means that the segment is complete.
    pub(crate) fn suffixes(self) -> &'static [&'static str] {
        match self {
            Layout::Aiven => &[MANIFEST_SUFFIX, INDEXES_SUFFIX, LOG_SUFFIX],
            Layout::LocalTieredStorage => &[
                "snapshot",
                "leader_epoch_checkpoint",
                "txnindex",
                "timeindex",
                "index",
                LOG_SUFFIX,
            ],
        }
    }

    pub(crate) fn suffix_of(self, index: IndexType) -> &'static str {
        match index {
            _ if self == Layout::Aiven => INDEXES_SUFFIX,
            IndexType::Offset => "index",
            IndexType::Timestamp => "timeindex",
            IndexType::ProducerSnapshot => "snapshot",
            IndexType::LeaderEpoch => "leader_epoch_checkpoint",
            IndexType::Transaction => "txnindex",
        }
    }

    /// Returns the part of a segment's keys between the prefix and the suffix.
    pub(crate) fn path(self, segment: &SegmentMetadata) -> String {
        format!(
            "{}{:020}-{}",
            self.folder(&segment.topic, segment.topic_id, segment.partition),
            segment.start_offset,
            segment.id
        )
    }

    pub(crate) fn folder(self, topic: &str, topic_id: Uuid, partition: i32) -> String {
        match self {
            Layout::Aiven => format!("{topic}-{topic_id}/{partition}/"),
            Layout::LocalTieredStorage => format!("{topic}-{partition}-{topic_id}/"),
        }
    }

    /// Parses an object key (without its prefix) into the segment and the suffix.
    pub(crate) fn parse(self, key: &str) -> Option<(SegmentMetadata, &str)> {
        let (path, suffix) = key.rsplit_once('.')?;
        let (folder, name) = path.rsplit_once('/')?;
        let (start_offset, id) = split_id(name)?;
        let (topic, topic_id, partition) = self.parse_folder(folder)?;
        let start_offset = start_offset.parse().ok()?;
        let segment = SegmentMetadata {
            topic: topic.to_owned(),
            topic_id,
            partition,
            start_offset,
            id,
            ..SegmentMetadata::default()
        };
        let is_valid = (0..i64::MAX).contains(&start_offset) && self.suffixes().contains(&suffix);
        (is_valid && self.path(&segment) == path).then_some((segment, suffix))
    }

    /// Parses a folder name (without prefix and trailing slash) into (topic, topic id, partition).
    pub(crate) fn parse_folder(self, folder: &str) -> Option<(&str, Uuid, i32)> {
        let (topic, topic_id, partition) = match self {
            Layout::Aiven => {
                let (topic, partition) = folder.split_once('/')?;
                let (topic, topic_id) = split_id(topic)?;
                (topic, topic_id, partition)
            }
            Layout::LocalTieredStorage => {
                let (rest, topic_id) = split_id(folder)?;
                let (topic, partition) = rest.rsplit_once('-')?;
                (topic, topic_id, partition)
            }
        };
        topic_name::validate(topic).ok()?;
        Some((
            topic,
            topic_id,
            partition.parse().ok().filter(|partition| *partition >= 0)?,
        ))
    }
}

/// Splits `TEXT-ID` by the id's fixed length, because the id may contain dashes.
fn split_id(text: &str) -> Option<(&str, Uuid)> {
    let (rest, id) = text.split_at_checked(text.len().checked_sub(22)?)?;
    Some((rest.strip_suffix('-')?, id.parse().ok()?))
}

/// The values of `custom.metadata.fields.include`, in the order of their tags.
pub(crate) const CUSTOM_FIELDS: [&str; 3] = ["REMOTE_SIZE", "OBJECT_PREFIX", "OBJECT_KEY"];

/// Encodes the `included` [`CUSTOM_FIELDS`] as custom metadata. Returns `None` if no field is
/// included.
pub(crate) fn encode_custom_metadata(
    included: [bool; 3],
    stored_bytes: u64,
    prefix: &str,
    path: &str,
) -> Option<Bytes> {
    // The size is a zigzag varint, and the texts are compact strings.
    let mut size = Vec::new();
    let mut zigzag = stored_bytes << 1;
    while zigzag >= 0x80 {
        size.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }

    size.push(zigzag as u8);
    let compact = |text: &str| {
        let mut writer = Writer::new();
        writer.uvarint(text.len() as u32 + 1);
        writer.raw(text.as_bytes());
        writer.into_bytes()
    };
    let mut writer = Writer::new();
    writer.uvarint(included.into_iter().map(u32::from).sum());

    for (tag, value) in [Bytes::from(size), compact(prefix), compact(path)]
        .iter()
        .enumerate()
        .filter(|(tag, _)| included[*tag])
    {
        writer.uvarint(tag as u32);
        writer.uvarint(value.len() as u32);
        writer.raw(value);
    }

    included.contains(&true).then(|| writer.into_bytes())
}

/// Returns the prefix and the path in custom metadata.
pub(crate) fn parse_custom_location(
    custom: &Bytes,
) -> Result<(Option<String>, Option<String>), DecodeError> {
    let mut reader = Reader::new(custom.clone());
    let mut prefix = None;
    let mut path = None;
    let count = if custom.is_empty() {
        0
    } else {
        reader.uvarint()?
    };
    for _ in 0..count {
        let tag = reader.uvarint()?;
        let len = reader.uvarint()?;
        let mut value = Reader::new(reader.take(len as usize)?);
        // A tag is a position in `CUSTOM_FIELDS`.
        match tag {
            1 => prefix = value.nullable_string(true)?,
            2 => path = value.nullable_string(true)?,
            _ => {}
        }
    }
    Ok((prefix, path))
}
