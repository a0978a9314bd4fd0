//! Record metadata, and a task's output buffer.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_client_core::producer::partition_for_key;
use ottla_wire::protocol::batch::RecordHeader;

use crate::extent::{Extent, Pair};
use crate::format::KeyWindowing;
use crate::partitioner::partition_for_number;

/// The source position, timestamp and headers of the record that is being processed.
#[derive(Clone, Debug)]
pub struct RecordContext {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) headers: Headers,
}

/// `None` if empty, which avoids an allocation for most records.
pub(crate) type Headers = Option<Arc<[RecordHeader]>>;

/// For the key and the value, a header that describes its encoding: the name, and whether the
/// header's value is put before the bytes.
pub(crate) type FramingHeaders = [Option<(&'static str, bool)>; 2];

/// Returns the key and the value with their prefixes, and the remaining headers.
pub(crate) fn apply_framing<'a>(
    framing: &FramingHeaders,
    parts: [Option<&'a [u8]>; 2],
    mut list: Arc<[RecordHeader]>,
) -> ([Option<Cow<'a, [u8]>>; 2], Headers) {
    let mut parts = parts.map(|part| part.map(Cow::Borrowed));
    for (part, framing) in parts.iter_mut().zip(framing) {
        let Some((name, is_prefix)) = *framing else {
            continue;
        };
        let Some(header) = list.iter().rfind(|header| header.key == name.as_bytes()) else {
            continue;
        };
        if let (Some(bytes), Some(prefix), true) = (part, &header.value, is_prefix) {
            *bytes = Cow::Owned([&prefix[..], &bytes[..]].concat());
        }
        list = list
            .iter()
            .filter(|header| header.key != name.as_bytes())
            .cloned()
            .collect();
    }
    (parts, (!list.is_empty()).then_some(list))
}

pub(crate) fn headers(list: Vec<RecordHeader>) -> Headers {
    (!list.is_empty()).then(|| list.into())
}

impl RecordContext {
    /// Creates the context for timer callbacks, which have no input record.
    pub(crate) fn for_timer(partition: i32, timestamp: i64) -> RecordContext {
        RecordContext {
            topic: "".into(),
            partition,
            offset: -1,
            timestamp,
            headers: None,
        }
    }

    pub(crate) fn origin(&self) -> Origin<'_> {
        Origin {
            topic: &self.topic,
            offset: self.offset,
        }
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

    /// The timestamp in epoch milliseconds.
    pub fn timestamp(&self) -> i64 {
        self.timestamp
    }

    /// The record's headers, which its results inherit.
    pub fn headers(&self) -> &[RecordHeader] {
        self.headers.as_deref().unwrap_or_default()
    }
}

/// The input record that produced an output. The offset is -1 for timer output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub topic: &'a Arc<str>,
    pub offset: i64,
}

/// The kind of topic that an output record is written to.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// A record's overrides of its sink's topic and partition.
#[derive(Clone, Copy, Default)]
pub(crate) struct Route<'a> {
    /// The topic name and its key's window type.
    pub topic: Option<(&'a str, KeyWindowing)>,
    /// The custom partitioner's result, before the modulo.
    pub number: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct OutputAddress<'a> {
    pub destination: Destination,
    /// The topic, if it is chosen per record.
    pub chosen: Option<&'a str>,
    pub placement: Placement,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Output<'a> {
    pub destination: Destination,
    /// The topic, if it is chosen per record.
    pub chosen: Option<&'a str>,
    pub placement: Placement,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub timestamp: i64,
    pub headers: &'a [RecordHeader],
    pub origin: Origin<'a>,
}

impl Output<'_> {
    /// Computes the record's partition, given the topic's partition count.
    pub(crate) fn partition(&self, partitions: usize) -> i32 {
        match (self.placement, self.key) {
            (Placement::Exact(partition), _) => partition,
            (Placement::Number(number), _) => partition_for_number(number, partitions),
            (Placement::ByKey { ignored, .. }, Some(key)) => {
                partition_for_key(&key[..key.len().saturating_sub(ignored)], partitions)
            }
            (Placement::ByKey { otherwise, .. }, None) => otherwise % partitions.max(1) as i32,
        }
    }
}

/// The metadata that consecutive output records usually share.
struct Envelope {
    destination: Destination,
    chosen: Option<Box<str>>,
    placement: Placement,
    headers: Headers,
    /// The input record's topic.
    source: Arc<str>,
}

impl Envelope {
    #[inline]
    fn fits(&self, to: OutputAddress<'_>, headers: &Headers, source: &Arc<str>) -> bool {
        let own = OutputAddress {
            destination: self.destination,
            chosen: self.chosen.as_deref(),
            placement: self.placement,
        };
        own == to
            && self.headers.as_ref().map(Arc::as_ptr) == headers.as_ref().map(Arc::as_ptr)
            && Arc::ptr_eq(&self.source, source)
    }
}

struct OutputRecord {
    envelope: usize,
    extent: Extent,
    timestamp: i64,
    /// The input record's offset.
    offset: i64,
}

/// The records that a task has written, in order. Their bytes share one buffer.
#[derive(Default)]
pub(crate) struct Outputs {
    bytes: Vec<u8>,
    records: Vec<OutputRecord>,
    envelopes: Vec<Envelope>,
}

impl Outputs {
    pub(crate) fn push(
        &mut self,
        (destination, placement): (Destination, Placement),
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
        headers: Headers,
        origin: Origin<'_>,
    ) {
        let extent = Extent::append(&mut self.bytes, (key, value));
        self.add(
            OutputAddress {
                destination,
                chosen: None,
                placement,
            },
            extent,
            timestamp,
            &headers,
            origin,
        );
    }

    /// Adds an output that inherits the timestamp and headers of the input `record`.
    pub(crate) fn push_result(
        &mut self,
        to: OutputAddress<'_>,
        pair: Pair<'_>,
        record: &RecordContext,
    ) {
        let extent = Extent::append(&mut self.bytes, pair);
        self.add(
            to,
            extent,
            record.timestamp,
            &record.headers,
            record.origin(),
        );
    }

    /// Like `push_result`, but `write` serializes the value, and may return false to cancel.
    #[inline]
    pub(crate) fn push_in_place(
        &mut self,
        to: OutputAddress<'_>,
        key: Option<&[u8]>,
        write: impl FnOnce(&mut Vec<u8>) -> bool,
        record: &RecordContext,
    ) -> bool {
        let Some(extent) = Extent::append_with(&mut self.bytes, key, write) else {
            return false;
        };
        self.add(
            to,
            extent,
            record.timestamp,
            &record.headers,
            record.origin(),
        );
        true
    }

    #[inline]
    fn add(
        &mut self,
        to: OutputAddress<'_>,
        extent: Extent,
        timestamp: i64,
        headers: &Headers,
        origin: Origin<'_>,
    ) {
        let shares_last_envelope = self
            .envelopes
            .last()
            .is_some_and(|last| last.fits(to, headers, origin.topic));
        if !shares_last_envelope {
            let OutputAddress {
                destination,
                chosen,
                placement,
            } = to;
            let chosen = chosen.map(Box::from);
            let headers = headers.clone();
            let source = Arc::clone(origin.topic);
            self.envelopes.push(Envelope {
                destination,
                chosen,
                placement,
                headers,
                source,
            });
        }

        self.records.push(OutputRecord {
            envelope: self.envelopes.len() - 1,
            extent,
            timestamp,
            offset: origin.offset,
        });
    }

    pub(crate) fn append(&mut self, output: &Output<'_>) {
        let to = (output.destination, output.placement);
        let list = headers(output.headers.to_vec());
        self.push(
            to,
            output.key,
            output.value,
            output.timestamp,
            list,
            output.origin,
        );
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    #[inline]
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.records[..]) + size_of_val(&self.envelopes[..])
    }

    /// Returns whether most of its memory is unused.
    pub(crate) fn is_oversized(&self) -> bool {
        let lists = self.records.capacity() * size_of::<OutputRecord>()
            + self.envelopes.capacity() * size_of::<Envelope>();
        self.bytes.capacity() + lists > 4 * self.size_bytes()
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        if let Some(first) = self.records.get(len) {
            self.bytes.truncate(first.extent.start);
            self.records.truncate(len);
            self.envelopes
                .truncate(self.records.last().map_or(0, |last| last.envelope + 1));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.truncate(0);
        self.bytes.clear();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Output<'_>> {
        (0..self.records.len()).map(|index| self.get(index))
    }

    #[inline(always)]
    pub(crate) fn get(&self, index: usize) -> Output<'_> {
        let record = &self.records[index];
        let envelope = &self.envelopes[record.envelope];
        let (key, value) = record.extent.of(&self.bytes);
        Output {
            destination: envelope.destination,
            chosen: envelope.chosen.as_deref(),
            placement: envelope.placement,
            key,
            value,
            timestamp: record.timestamp,
            headers: envelope.headers.as_deref().unwrap_or_default(),
            origin: Origin {
                topic: &envelope.source,
                offset: record.offset,
            },
        }
    }
}
