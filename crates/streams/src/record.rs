//! What surrounds a record's key and value, and the records that a task has written.

use std::ops::Range;
use std::sync::Arc;

use ottla_client::producer::partition_for_key;
use ottla_wire::protocol::batch::RecordHeader;

use crate::format::Shape;
use crate::partitioner::partition_for_number;

/// The place, timestamp and headers of the record that is being processed.
#[derive(Clone, Debug)]
pub struct RecordContext {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) headers: Headers,
}

/// Most records have no headers, and then cost no allocation.
pub(crate) type Headers = Option<Arc<[RecordHeader]>>;

pub(crate) fn headers(list: Vec<RecordHeader>) -> Headers {
    (!list.is_empty()).then(|| list.into())
}

impl RecordContext {
    /// The context of work that no record has caused.
    pub(crate) fn of_timer(partition: i32, timestamp: i64) -> RecordContext {
        RecordContext { topic: "".into(), partition, offset: -1, timestamp, headers: None }
    }

    pub(crate) fn origin(&self) -> Origin {
        Origin { topic: Arc::clone(&self.topic), offset: self.offset }
    }

    /// The topic that the task read the record from. After a repartition it is the internal topic,
    /// and in a timer it is empty.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The partition in [`topic`](Self::topic).
    pub fn partition(&self) -> i32 {
        self.partition
    }

    /// The offset in [`topic`](Self::topic), or -1 in a timer.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Milliseconds since 1970.
    pub fn timestamp(&self) -> i64 {
        self.timestamp
    }

    /// The record's headers, which its results inherit.
    pub fn headers(&self) -> &[RecordHeader] {
        self.headers.as_deref().unwrap_or_default()
    }
}

/// The record of a task's input that has caused an output. In a timer the offset is -1.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub topic: Arc<str>,
    pub offset: i64,
}

/// Where a written record goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// An index into `Description::sinks`.
    Sink(usize),
    /// The changelog of a store, by its index in `Description::stores`.
    Changelog(usize),
    /// `Settings::dead_letter_topic`.
    DeadLetters,
}

/// How the partition of a written record is chosen.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Placement {
    Exact(i32),
    /// A partitioner's number, modulo the number of partitions.
    Number(u32),
    /// By murmur2 of the key without its last `ignored` bytes, which hold a window. A null key goes
    /// to `otherwise`, modulo the number of partitions.
    ByKey {
        ignored: usize,
        otherwise: i32,
    },
}

/// What a record chooses for itself, instead of leaving it to its sink.
#[derive(Clone, Copy, Default)]
pub(crate) struct Route<'a> {
    /// The topic, with the window in its keys.
    pub topic: Option<(&'a str, Shape)>,
    /// A partitioner's number.
    pub number: Option<u32>,
}

/// A record that a task has written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output<'a> {
    pub destination: Destination,
    /// The topic, if the sink's records choose theirs.
    pub chosen: Option<&'a str>,
    pub placement: Placement,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub timestamp: i64,
    pub headers: &'a [RecordHeader],
    pub origin: &'a Origin,
}

impl Output<'_> {
    /// The record's partition in a topic that has `partitions` of them.
    pub(crate) fn partition(&self, partitions: usize) -> i32 {
        match (self.placement, self.key) {
            (Placement::Exact(partition), _) => partition,
            (Placement::Number(number), _) => partition_for_number(number, partitions),
            (Placement::ByKey { ignored, .. }, Some(key)) => partition_for_key(&key[..key.len().saturating_sub(ignored)], partitions),
            (Placement::ByKey { otherwise, .. }, None) => otherwise % partitions.max(1) as i32,
        }
    }
}

struct Written {
    destination: Destination,
    chosen: Option<Box<str>>,
    placement: Placement,
    start: usize,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    timestamp: i64,
    headers: Headers,
    origin: Origin,
}

/// The records that a task has written, in order. Their bytes share one buffer.
#[derive(Default)]
pub(crate) struct Outputs {
    bytes: Vec<u8>,
    records: Vec<Written>,
}

impl Outputs {
    pub(crate) fn push(
        &mut self,
        (destination, placement): (Destination, Placement),
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
        headers: Headers,
        origin: Origin,
    ) {
        let start = self.bytes.len();
        let mut append = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        let (key, value) = (key.map(&mut append), value.map(&mut append));
        self.records.push(Written { destination, chosen: None, placement, start, key, value, timestamp, headers, origin });
    }

    /// Adds a copy of another buffer's record.
    pub(crate) fn append(&mut self, output: &Output<'_>) {
        let (to, list) = ((output.destination, output.placement), headers(output.headers.to_vec()));
        self.push(to, output.key, output.value, output.timestamp, list, output.origin.clone());
    }

    /// Sends the last record where it has chosen to go.
    pub(crate) fn route_last(&mut self, route: Route<'_>) {
        let Some(last) = self.records.last_mut() else { return };
        if let Some((topic, shape)) = route.topic {
            last.chosen = Some(topic.into());
            if let Placement::ByKey { ignored, .. } = &mut last.placement {
                *ignored = shape.size_bytes();
            }
        }
        last.placement = route.number.map_or(last.placement, Placement::Number);
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() + self.records.len() * size_of::<Written>()
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        if let Some(first) = self.records.get(len) {
            self.bytes.truncate(first.start);
            self.records.truncate(len);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.truncate(0);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Output<'_>> {
        (0..self.records.len()).map(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Output<'_> {
        let record = &self.records[index];
        Output {
            destination: record.destination,
            chosen: record.chosen.as_deref(),
            placement: record.placement,
            key: record.key.clone().map(|range| &self.bytes[range]),
            value: record.value.clone().map(|range| &self.bytes[range]),
            timestamp: record.timestamp,
            headers: record.headers.as_deref().unwrap_or_default(),
            origin: &record.origin,
        }
    }
}
