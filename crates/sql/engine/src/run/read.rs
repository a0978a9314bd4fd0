//! Reads the records of a source, with only the columns that the query uses.

use ottla_sql_formats::{Format, Part};
use ottla_sql_language::ast::SourceKind;
use ottla_streams_core::{RecordContext, Topic, Topology};

use super::data::{Key, Values};
use super::flow::Rows;
use super::records;
use super::rows::ColumnAppender;
use crate::processing_log::Logger;
use crate::step::{SourceStep, TimeColumn};

/// Builds a source stream. With `stops_without_time`, a missing timestamp fails the query. With
/// `comes_first`, the table is loaded before the other sources.
pub(super) fn source_stream(
    app: &Topology,
    reading: &SourceStep,
    used: &[bool],
    stops_without_time: bool,
    comes_first: bool,
    log: &Logger,
) -> Rows {
    let source = &reading.source;
    let channel = &reading.channel;
    let mut decoded = used.to_vec();
    decoded.resize(source.schema.value().count(), false);
    if let Some(time) = reading.time.as_ref().filter(|time| !time.in_key) {
        decoded[time.index] = true;
    }
    let value = records::value_format(&channel.value.clone().only(&decoded), Some(log));
    let mut topic = Topic::<Option<Key>, Option<Values>>::with(
        source.topic.clone(),
        records::key_format(channel, Some(log)).nullable(),
        value.nullable(),
    );
    // A schema id in a header has the bytes of a prefix. Results are serialized again and must not
    // name that schema, except in the KAFKA format, which can copy the bytes.
    let id_header = |part: Part, format: Format| {
        (format != Format::Kafka).then(|| (part.header(), format.uses_registry()))
    };
    topic = topic.framing_headers([
        id_header(Part::Key, source.key_format.format),
        id_header(Part::Value, source.value_format.format),
    ]);

    let extractor = reading.time.clone().map(|column| TimestampExtractor {
        column,
        is_table: source.kind == SourceKind::Table,
    });
    let rowtime_index = decoded.len() + source.schema.headers().count();
    let reads_time = used.get(rowtime_index) == Some(&true);
    if comes_first && !reads_time {
        // Tasks process the oldest record first, so timestamp 0 loads the whole table before the
        // first stream row.
        topic = topic
            .timestamps(|_, _, _| Ok(0))
            .preview_timestamps(|_, _, _| 0);
    } else if let Some(extractor) = extractor.clone() {
        let log = log.clone();
        topic = topic
            .preview_timestamps(extractor.preview(reading))
            .timestamps(move |key, row, record| {
                let row = row.and_then(Option::as_ref);
                match extractor.read(key.as_ref(), row, record) {
                    Ok(time) => Ok(time),
                    // An error here would only skip the record, so the next operator raises it.
                    Err(_) if stops_without_time => Ok(record.timestamp().max(0)),
                    Err(cause) => Err(log_missing_timestamp(&cause, row, &log).into()),
                }
            });
    }

    let appender = ColumnAppender::new(source, used);
    let required_time = extractor.filter(|_| stops_without_time);
    let log = log.clone();
    let records = app.stream(topic);
    let records = if reading.needs_key {
        records.transform(|cx, key: Option<Key>, row: Option<Values>| {
            if key.is_some() {
                cx.forward(key, row);
            }
            Ok(())
        })
    } else {
        records
    };
    // Fast path: if only value columns are used, forward the decoded rows unchanged.
    if used.len() <= decoded.len() && required_time.is_none() {
        return records;
    }
    records.map_with_context(move |key, row, record| {
        if let Some(Err(cause)) = required_time
            .as_ref()
            .map(|extractor| extractor.read(key.as_ref(), row.as_ref(), record))
        {
            log_missing_timestamp(&cause, row.as_ref(), &log);
            return Err(format!(
                "Fatal user code error in TimestampExtractor callback for record: {cause}"
            )
            .into());
        }
        let Some(Values(mut row)) = row else {
            return Ok(None);
        };
        appender.apply(key.as_ref(), &mut row, record);
        Ok(Some(Values(row)))
    })
}

fn log_missing_timestamp(cause: &str, row: Option<&Values>, log: &Logger) -> String {
    let message = format!("Failed to extract timestamp from row: {cause}");
    log.failed(&message, row.map_or(&[], |row| &row.0));
    message
}

#[derive(Clone)]
struct TimestampExtractor {
    column: TimeColumn,
    is_table: bool,
}

impl TimestampExtractor {
    fn read(
        &self,
        key: Option<&Key>,
        row: Option<&Values>,
        record: &RecordContext,
    ) -> Result<i64, String> {
        match self.column.read(key, row.map_or(&[], |row| &row.0)) {
            // A tombstone has no timestamp column but must still apply: use the record timestamp.
            Err(_) if self.is_table && row.is_none() => Ok(record.timestamp().max(0)),
            time => time,
        }
    }

    /// Returns an extractor that decodes only the timestamp. It logs nothing, because the record is
    /// decoded again later.
    fn preview(
        &self,
        reading: &SourceStep,
    ) -> impl Fn(Option<&[u8]>, Option<&[u8]>, &RecordContext) -> i64 + use<> {
        let clock = self.clone();
        let TimeColumn { in_key, index, .. } = &self.column;
        let wanted: Vec<_> = (0..reading.source.schema.value().count())
            .map(|column| !in_key && column == *index)
            .collect();
        let keys = records::key_format(&reading.channel, None);
        let values = records::value_format(&reading.channel.value.clone().only(&wanted), None);
        let topic = reading.source.topic.clone();
        move |key, value, record| match (keys.decode(&topic, key), values.decode(&topic, value)) {
            (Ok(key), Ok(row)) => clock.read(key.as_ref(), row.as_ref(), record).unwrap_or(-1),
            _ => -1,
        }
    }
}
