//! Presents an undeclared topic to the streaming engine, whose own readers match each schema with
//! the columns by name. Keys and values with schemas are decoded here, and passed on as JSON.

use bytes::Bytes;
use ottla_client_core::ConsumerRecord;
use ottla_sql::Source;
use ottla_sql_formats::{Format, FormatSpec, Serde, UsedFields};
use ottla_sql_language::{Row, Value};

use crate::decoder::{DecodeOutcome, Decoder};
use crate::layout::Layout;
use crate::reading::Record;
use crate::run::QueryContext;

pub(crate) struct StreamInput {
    pub(crate) decoder: Decoder,
    columns: Vec<usize>,
    key_count: usize,
    column_count: usize,
    /// The JSON writers of the key and the value, if they have schemas.
    writers: [Option<Serde>; 2],
}

fn as_json(spec: &FormatSpec) -> Option<FormatSpec> {
    spec.format
        .uses_registry()
        .then(|| FormatSpec::new(Format::Json).with_wrapping(spec.wrapping))
}

impl StreamInput {
    /// Returns the source that the engine is to read instead.
    pub(crate) fn source(source: &Source) -> Source {
        let [key_format, value_format] = [&source.key_format, &source.value_format]
            .map(|spec| as_json(spec).unwrap_or_else(|| spec.clone()));
        Source {
            key_format,
            value_format,
            ..source.clone()
        }
    }

    /// Returns `None` for a declared source.
    pub(crate) fn new(
        layout: &Layout,
        interest: &UsedFields,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<Option<StreamInput>> {
        let Some(guesses) = &layout.guesses else {
            return Ok(None);
        };
        let all = &layout.source.schema.columns;
        let key_count = guesses[0].columns.len();
        let columns = Vec::from_iter((0..all.len()).filter(|place| {
            *place < key_count || interest.has_star || interest.names(&all[*place].name)
        }));
        let [key, value] = guesses.each_ref().map(|guess| {
            as_json(&guess.spec)
                .map(|spec| Serde::new(&spec, guess.part, &guess.columns, None))
                .transpose()
        });
        Ok(Some(StreamInput {
            decoder: Decoder::new(layout, &columns, interest, run)?,
            columns,
            key_count,
            column_count: all.len(),
            writers: [key?, value?],
        }))
    }

    /// Converts a record in place. Returns why it cannot be read, if so.
    pub(crate) fn convert(
        &mut self,
        record: &mut ConsumerRecord,
    ) -> anyhow::Result<Option<String>> {
        let mut used = Row::new();
        let mut row = vec![Value::Null; self.column_count];
        match self
            .decoder
            .read(&Record::from_consumer_record(record), &mut used)?
        {
            // The engine reads plain records itself, and accepts any string where times were
            // sampled.
            DecodeOutcome::Unreadable(message) => {
                return Ok(self.writers.iter().any(Option::is_some).then_some(message));
            }
            _ => self
                .columns
                .iter()
                .zip(used)
                .for_each(|(place, value)| row[*place] = value),
        }

        let (keys, values) = row.split_at(self.key_count);
        for (writer, (bytes, values)) in self
            .writers
            .iter()
            .zip([(&mut record.key, keys), (&mut record.value, values)])
        {
            if let Some(writer) = writer.as_ref().filter(|_| bytes.is_some()) {
                *bytes = writer.to_bytes(&record.topic, values)?.map(Bytes::from);
            }
        }

        Ok(None)
    }
}
