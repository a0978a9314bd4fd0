//! The data flow between steps: a stream, a table or a windowed table.

use ottla_streams_core::{Stream, Table, Windowed};

use super::data::{Key, Values};
use super::records;
use crate::processing_log::Logger;
use crate::step::Channel;

/// A stream of rows, in which both key and value are nullable.
pub(crate) type Rows = Stream<Option<Key>, Option<Values>>;

pub(crate) enum Flow {
    Stream(Rows),
    Table(Table<Option<Key>, Values>),
    Windows(Table<Windowed<Option<Key>>, Values>),
}

impl Flow {
    /// Converts to a stream. A table becomes its changelog.
    pub(crate) fn into_stream(self) -> Rows {
        match self {
            Flow::Stream(stream) => stream,
            Flow::Table(table) => table.changes(),
            Flow::Windows(table) => table.changes().key_by_with_key(
                |Windowed {
                     key, start, end, ..
                 },
                 _| key.map(|key| Windowed::new(key, start, end).into()),
            ),
        }
    }
}

pub(crate) fn with_formats(stream: &Rows, channel: &Channel, log: &Logger) -> Rows {
    stream
        .key_format(records::internal_key_format(channel, log).nullable())
        .value_format(records::internal_value_format(channel, log).nullable())
}

pub(crate) fn repartition_through(stream: &Rows, topic: &Channel, log: &Logger) -> Rows {
    with_formats(stream, topic, log).repartition(&topic.layout.name)
}
