//! Reads the records of a source, with only the columns that the query uses.

use ottla_streams::{Topic, Topology};

use super::flow::Rows;
use super::records::{self, Key, Values};
use super::rows::Widening;
use crate::processing_log::Logger;
use crate::step::Reading;

const NO_TIME: &str = "Failed to extract timestamp from row";

/// `stops` says whether a record without a time stops the query. A table that `comes_first` is read
/// before the other sources.
pub(super) fn stream(app: &Topology, reading: &Reading, used: &[bool], stops: bool, comes_first: bool, log: &Logger) -> Rows {
    let (source, channel) = (&reading.source, &reading.channel);
    let mut decoded = used[..source.schema.value().count()].to_vec();
    if let Some(time) = reading.time.as_ref().filter(|time| !time.in_key) {
        decoded[time.index] = true;
    }
    let value = records::value_format(&channel.value.clone().only(&decoded), Some(log));
    let mut topic = Topic::<Option<Key>, Option<Values>>::with(
        source.topic.clone(),
        records::key_format(channel, Some(log)).nullable(),
        value.nullable(),
    );

    let reads_time = used[decoded.len() + source.schema.headers().count()];
    if comes_first && !reads_time {
        // A task takes the oldest record first, so the whole table is there before the stream's
        // first row looks into it.
        topic = topic.timestamps(|_, _, _| Ok(0));
    } else if let Some(time) = reading.time.clone() {
        let log = log.clone();
        topic = topic.timestamps(move |key, row, record| {
            match row.and_then(Option::as_ref).map(|row| (row, time.read(key.as_ref(), &row.0))) {
                Some((_, Ok(time))) => Ok(time),
                Some((row, Err(cause))) if !stops => {
                    log.failed(format_args!("{NO_TIME}: {cause}"), &row.0);
                    Err(format!("{NO_TIME}: {cause}").into())
                }
                // An error here would only skip the record, so the next operator raises it. A
                // tombstone has no other time.
                _ => time.read(key.as_ref(), &[]).or(Ok(record.timestamp().max(0))),
            }
        });
    }

    let (widening, required, log) = (Widening::new(source, used), reading.time.clone().filter(|_| stops), log.clone());
    app.stream(topic).map_with_context(move |key, row, record| {
        let Some(Values(mut row)) = row else { return Ok(None) };
        if let Some(Err(cause)) = required.as_ref().map(|time| time.read(key.as_ref(), &row)) {
            log.failed(format_args!("{NO_TIME}: {cause}"), &row);
            return Err(format!("Fatal user code error in TimestampExtractor callback for record: {cause}").into());
        }
        widening.apply(key.as_ref(), &mut row, record);
        Ok(Some(Values(row)))
    })
}
