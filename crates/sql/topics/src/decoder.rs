//! Decodes records into a scan's columns, and detects changes to the inferred schema.
//!
//! For a declared source, an error in any column skips the record, like on a server. For an
//! inferred source, only the scanned columns are checked.

use std::borrow::Cow;
use std::mem::take;

use bytes::Bytes;
use ottla_java::text::{exact_text, mixed_text};
use ottla_sql::{SourceReader, header_column};
use ottla_sql_formats::{
    Format, Part, Projection, RecordError, SchemaGuess, Serde, UsedFields, is_blank,
};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::times::is_time_text;
use ottla_sql_language::{Column, Name, Namespace, Row, SqlType, Value};

use crate::layout::{Layout, RecordColumn};
use crate::reading::Record;
use crate::run::QueryContext;

pub(crate) enum DecodeOutcome {
    Row,
    Tombstone,
    /// A blank value, a declared stream's null value, or a table's null key.
    Empty,
    /// The TIMESTAMP column is invalid, for this reason.
    BadTimestamp(String),
    Unreadable(String),
}

/// Data in a record that the inferred schema does not cover.
#[derive(Default)]
pub(crate) struct UnknownData {
    /// Whether the key and the value, respectively, contain unknown data.
    pub(crate) parts: [bool; 2],
    /// A JSON field that is missing from the inferred columns.
    pub(crate) member: Option<String>,
    /// A field whose time is more precise than its column.
    pub(crate) truncated: Option<String>,
}

impl UnknownData {
    /// Describes what the record's row lacks.
    pub(crate) fn loss(&self) -> Option<String> {
        let omitted = self.member.as_ref().map(|name| {
            format!(
                "the field '{name}', which the guessed columns leave out; CREATE STREAM declares \
                 others"
            )
        });
        omitted.or_else(|| {
            Some(format!(
                "a time in '{}' that is truncated to milliseconds; ottla consume shows it whole",
                self.truncated.as_ref()?
            ))
        })
    }
}

enum ColumnOrigin {
    Key(usize),
    Value(usize),
    Header(Option<Name>),
    Record(RecordColumn),
    /// A duplicate of the scan's column at this index.
    Again(usize),
}

enum PartReader {
    Unread,
    /// No sampled record had a key, but the query would output the key if one appeared.
    Absent,
    Declared(Format),
    /// Decoded with the KAFKA format.
    Guessed(Box<SchemaGuess>, Serde),
    /// JSON, or a format with registered schemas.
    Projected(Box<Projection>),
}

pub(crate) struct Decoder {
    /// `None` for an undeclared topic.
    declared: Option<SourceReader>,
    /// The reader and decoded row, for the key and the value.
    parts: [(PartReader, Row); 2],
    picks: Vec<ColumnOrigin>,
    is_table: bool,
    blanks: BlankValuePolicy,
    unknown_data: UnknownData,
}

/// Which blank values a stream skips.
#[derive(Clone, Copy)]
pub(crate) enum BlankValuePolicy {
    None,
    Empty,
    Whitespace,
}

impl BlankValuePolicy {
    pub(crate) fn from_layout(layout: &Layout) -> BlankValuePolicy {
        let source = &layout.source;
        let is_text = source
            .schema
            .value()
            .all(|column| column.sql_type == SqlType::String);
        match (source.value_format.format, &layout.guesses) {
            _ if source.kind == SourceKind::Table => BlankValuePolicy::None,
            // When explicitly declared, these formats treat blank values as valid data.
            (Format::Kafka | Format::Delimited | Format::ProtobufNoSr, None) => {
                BlankValuePolicy::None
            }
            // A binary number may consist of whitespace bytes, so skip only empty values.
            (Format::Kafka, _) if !is_text => BlankValuePolicy::Empty,
            _ => BlankValuePolicy::Whitespace,
        }
    }

    pub(crate) fn skips(self, record: &Record<'_>) -> bool {
        // Without a prefix, any bytes can be a valid Avro or Protobuf record.
        let Some(value) = record
            .value
            .filter(|_| record.schema_id_header(Part::Value).is_none())
        else {
            return false;
        };
        match self {
            BlankValuePolicy::None => false,
            BlankValuePolicy::Empty => value.is_empty(),
            BlankValuePolicy::Whitespace => is_blank(value),
        }
    }
}

impl Decoder {
    /// `columns` are positions in [`Layout::to_engine_table`].
    pub(crate) fn new(
        layout: &Layout,
        columns: &[usize],
        interest: &UsedFields,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<Decoder> {
        let source = &layout.source;
        // The start and end of a window count as key columns.
        let key_count = source.schema.key().count() + if source.window.is_some() { 2 } else { 0 };
        let picks = column_origins(layout, key_count, columns);
        let mut used_keys = vec![false; key_count];
        let mut used_values = vec![false; source.schema.value().count()];

        for pick in &picks {
            match pick {
                ColumnOrigin::Key(place) => used_keys[*place] = true,
                ColumnOrigin::Value(place) => used_values[*place] = true,
                _ => {}
            }
        }

        let mut blanks = BlankValuePolicy::from_layout(layout);
        let [key, value] = match &layout.guesses {
            None => {
                [source.key_format.format, source.value_format.format].map(PartReader::Declared)
            }
            Some([key, value]) => {
                let reader = |guess: &SchemaGuess, used: &[bool]| match guess.spec.format {
                    Format::Kafka => Serde::new(&guess.spec, guess.part, &guess.columns, None)
                        .map(|serde| PartReader::Guessed(guess.clone().into(), serde)),
                    _ => Ok(PartReader::Projected(
                        Projection::new(guess, used, interest, is_time_text).into(),
                    )),
                };

                let key = match () {
                    () if used_keys.contains(&true) => reader(key, &used_keys)?,
                    () if key_count == 0 && (interest.has_star || interest.names("ROWKEY")) => {
                        PartReader::Absent
                    }
                    () => PartReader::Unread,
                };

                // A query for the bytes alone also returns the records that cannot be decoded.
                let uses_bytes = picks.iter().any(|pick| {
                    matches!(
                        pick,
                        ColumnOrigin::Record(RecordColumn::Raw | RecordColumn::Size)
                    )
                });

                if uses_bytes && !used_values.contains(&true) {
                    blanks = BlankValuePolicy::None;
                    [key, PartReader::Unread]
                } else {
                    [key, reader(value, &used_values)?]
                }
            }
        };

        Ok(Decoder {
            parts: [
                (key, vec![Value::Null; key_count]),
                (value, vec![Value::Null; used_values.len()]),
            ],
            is_table: source.kind == SourceKind::Table,
            declared: layout
                .guesses
                .is_none()
                .then(|| run.engine.reader(source, &used_values, run.properties))
                .transpose()?,
            picks,
            blanks,
            unknown_data: UnknownData::default(),
        })
    }

    pub(crate) fn needs_headers(&self) -> bool {
        self.picks.iter().any(|pick| {
            matches!(
                pick,
                ColumnOrigin::Header(_)
                    | ColumnOrigin::Record(RecordColumn::Headers | RecordColumn::HeaderList)
            )
        })
    }

    pub(crate) fn has_unknown_data(&self) -> bool {
        self.unknown_data.parts[0] | self.unknown_data.parts[1]
    }

    pub(crate) fn take_unknown_data(&mut self) -> UnknownData {
        take(&mut self.unknown_data)
    }

    /// Decodes a row or tombstone into `row`. Fails only on errors that affect every record.
    pub(crate) fn read(
        &mut self,
        record: &Record<'_>,
        row: &mut Row,
    ) -> anyhow::Result<DecodeOutcome> {
        let value = record.value;
        let required_part = if self.is_table { record.key } else { value };
        if required_part.is_none() && self.declared.is_some() || self.blanks.skips(record) {
            return Ok(DecodeOutcome::Empty);
        }

        match self
            .read_part(Part::Key, record)
            .and(self.read_part(Part::Value, record))
        {
            Err(error) if error.is_skippable() => {
                return Ok(DecodeOutcome::Unreadable(error.message));
            }
            outcome => outcome?,
        }

        let [(_, keys), (_, values)] = &mut self.parts;
        let time = match self
            .declared
            .as_ref()
            .and_then(|reader| reader.time(keys, values))
        {
            None => record.timestamp,
            Some(Ok(time)) => time,
            // A tombstone has no timestamp column but must still apply: use the record timestamp.
            Some(Err(_)) if value.is_none() => record.timestamp.max(0),
            Some(Err(cause)) => return Ok(DecodeOutcome::BadTimestamp(cause)),
        };

        row.clear();
        for pick in &self.picks {
            row.push(match pick {
                ColumnOrigin::Key(place) => keys.get_mut(*place).map(take).unwrap_or_default(),
                ColumnOrigin::Value(place) => values.get_mut(*place).map(take).unwrap_or_default(),
                ColumnOrigin::Header(key) => header_column(key.as_deref(), record.headers),
                ColumnOrigin::Record(column) => record_column(*column, record, time),
                ColumnOrigin::Again(place) => row[*place].clone(),
            });
        }

        Ok(if value.is_some() || !self.is_table {
            DecodeOutcome::Row
        } else {
            DecodeOutcome::Tombstone
        })
    }

    fn read_part(&mut self, part: Part, record: &Record<'_>) -> Result<(), RecordError> {
        let index = usize::from(part == Part::Value);
        let (reader, columns) = &mut self.parts[index];
        let unfit = |message: String| RecordError::bad_record(message);

        let outcome = match (reader, record.part(part)) {
            (PartReader::Unread, _) => return Ok(()),
            (_, None) => {
                columns.fill(Value::Null);
                return Ok(());
            }
            (PartReader::Absent, _) => {
                self.unknown_data.parts[index] = true;
                self.unknown_data.member = Some("ROWKEY".to_owned());
                return Ok(());
            }
            (PartReader::Declared(format), Some(bytes)) => {
                let Some(reader) = &self.declared else {
                    return Ok(());
                };

                // A schema id in a header has the bytes of a prefix.
                let id = record
                    .schema_id_header(part)
                    .filter(|_| format.uses_registry());
                let bytes = id.map_or(Cow::Borrowed(bytes), |id| [id, bytes].concat().into());
                let row = if part == Part::Key {
                    reader.key(&bytes)
                } else {
                    reader.value(&bytes)
                };
                return row.map(|row| *columns = row.unwrap_or_default());
            }
            (PartReader::Guessed(guess, _), Some(bytes)) if guess.is_refuted_by(bytes) => Err(
                unfit(format!("The {} does not fit the guessed type", part.name())),
            ),
            (PartReader::Guessed(_, serde), Some(bytes)) => serde
                .read(record.topic, bytes)
                .map(|row| *columns = row.unwrap_or_default()),
            (PartReader::Projected(projection), Some(bytes)) => {
                match projection.read(record.headers, bytes, columns) {
                    Ok(surprise) if surprise.is_none() => return Ok(()),
                    Ok(surprise) => {
                        self.unknown_data.parts[index] = true;
                        self.unknown_data.member =
                            self.unknown_data.member.take().or(surprise.member);
                        self.unknown_data.truncated =
                            self.unknown_data.truncated.take().or(surprise.truncated);
                        surprise
                            .record_mismatch
                            .map_or(Ok(()), |record_mismatch| Err(unfit(record_mismatch)))
                    }
                    Err(error) => Err(error),
                }
            }
        };
        self.unknown_data.parts[index] |= outcome.is_err();
        outcome
    }
}

fn record_column(column: RecordColumn, record: &Record<'_>, time: i64) -> Value {
    let text = |bytes: &Bytes| Value::from(&*mixed_text(bytes));
    match column {
        RecordColumn::Time => Value::BigInt(time),
        RecordColumn::Partition => Value::Integer(record.partition),
        RecordColumn::Offset => Value::BigInt(record.offset),
        RecordColumn::Headers => Value::map(record.headers.iter().map(|header| {
            (
                Value::from(&*exact_text(&header.key)),
                header.value.as_ref().map_or(Value::Null, text),
            )
        })),
        RecordColumn::HeaderList => header_column(None, record.headers),
        RecordColumn::Raw => record.stored_value.map(Bytes::copy_from_slice).into(),
        RecordColumn::Size => record
            .stored_value
            .map_or(Value::Null, |value| Value::BigInt(value.len() as i64)),
        RecordColumn::Tombstone => Value::Boolean(record.value.is_none()),
    }
}

/// Maps each column index to its part of the record. Indexes count the key, value, header and
/// record columns, in that order.
fn column_origins(layout: &Layout, key_count: usize, columns: &[usize]) -> Vec<ColumnOrigin> {
    let source = &layout.source;
    let of_record = Vec::from_iter(layout.record_columns());
    let value_count = source.schema.value().count();
    let headers: Vec<&Column> = source.schema.headers().collect();
    let pick = |(position, &column): (usize, &usize)| {
        if let Some(earlier) = columns[..position]
            .iter()
            .position(|other| *other == column)
        {
            return ColumnOrigin::Again(earlier);
        }

        let Some(place) = column.checked_sub(key_count) else {
            return ColumnOrigin::Key(column);
        };
        let Some(place) = place.checked_sub(value_count) else {
            return ColumnOrigin::Value(place);
        };

        match headers.get(place).map(|header| &header.namespace) {
            Some(Namespace::Headers(key)) => ColumnOrigin::Header(key.clone()),
            _ => ColumnOrigin::Record(of_record[place - headers.len()].0),
        }
    };

    columns.iter().enumerate().map(pick).collect()
}
