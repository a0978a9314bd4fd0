//! Decodes records into a scan's columns, and detects changes to the inferred schema.
//!
//! For a declared source, an error in any column skips the record, like on a server. For an
//! inferred source, only the scanned columns are checked.

use std::mem::take;
use std::sync::Arc;

use ottla_sql::{Source, SourceReader, header_column};
use ottla_sql_formats::{ErrorCause, Format, FormatSpec, Projection, RecordError, SchemaGuess, UsedFields, is_blank};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Column, Name, Namespace, Row, SqlType, Value};
use ottla_sql_standard::is_time_text;

use crate::layout::Layout;
use crate::reading::Record;
use crate::run::QueryContext;

pub(crate) enum DecodeOutcome {
    Row,
    Tombstone,
    /// A stream record with a null value, or a table record with a null key.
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
}

enum ColumnOrigin {
    Key(usize),
    Value(usize),
    Header(Option<Name>),
    Time,
    Partition,
    Offset,
    /// A duplicate of the scan's column at this index.
    Again(usize),
}

enum PartReader {
    Unread,
    /// No sampled record had a key, but the query would output the key if one appeared.
    Absent,
    Declared,
    /// Decoded with a registered schema or the KAFKA format.
    Guessed(Box<SchemaGuess>),
    Json(Box<Projection>),
}

pub(crate) struct Decoder {
    reader: SourceReader,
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
        let is_text = source.schema.value().all(|column| column.sql_type == SqlType::String);
        match (source.value_format.format, &layout.guesses) {
            _ if source.kind == SourceKind::Table => BlankValuePolicy::None,
            // When explicitly declared, these formats treat blank values as valid data.
            (Format::Kafka | Format::Delimited | Format::ProtobufNoSr, None) => BlankValuePolicy::None,
            // A binary number may consist of whitespace bytes, so skip only empty values.
            (Format::Kafka, _) if !is_text => BlankValuePolicy::Empty,
            _ => BlankValuePolicy::Whitespace,
        }
    }

    pub(crate) fn contain(self, value: &[u8]) -> bool {
        match self {
            BlankValuePolicy::None => false,
            BlankValuePolicy::Empty => value.is_empty(),
            BlankValuePolicy::Whitespace => is_blank(value),
        }
    }
}

impl Decoder {
    /// `columns` are positions in [`Layout::to_engine_table`].
    pub(crate) fn new(layout: &Layout, columns: &[usize], interest: &UsedFields, run: &QueryContext<'_>) -> anyhow::Result<Decoder> {
        let mut source = Source::clone(&layout.source);
        let key_count = source.schema.key().count() + if source.window.is_some() { 2 } else { 0 };
        let mut picks = column_origins(&source, key_count, columns);
        let (mut used_keys, mut used_values) = (vec![false; key_count], vec![false; source.schema.value().count()]);
        for pick in &picks {
            match pick {
                ColumnOrigin::Key(place) => used_keys[*place] = true,
                ColumnOrigin::Value(place) => used_values[*place] = true,
                _ => {}
            }
        }
        let [key, value] = match &layout.guesses {
            None => [PartReader::Declared, PartReader::Declared],
            Some([key, value]) => {
                let reader = |guess: &SchemaGuess, used: &[bool]| match guess.spec.format {
                    Format::Json => PartReader::Json(Projection::new(guess, used, interest, is_time_text).into()),
                    _ => PartReader::Guessed(guess.clone().into()),
                };
                let key = match () {
                    () if used_keys.contains(&true) => reader(key, &used_keys),
                    () if key_count == 0 && (interest.has_star || interest.names("ROWKEY")) => PartReader::Absent,
                    () => PartReader::Unread,
                };
                let value = reader(value, &used_values);
                if matches!(key, PartReader::Unread) {
                    source.schema.columns.retain(|column| column.namespace != Namespace::Key);
                    source.key_format = FormatSpec::new(Format::Kafka);
                }
                if source.value_format.format.uses_registry() && !source.value_format.is_unwrapped() {
                    drop_unused(&mut source, &mut used_values, &mut picks);
                }
                [key, value]
            }
        };
        Ok(Decoder {
            parts: [(key, vec![Value::Null; key_count]), (value, vec![Value::Null; used_values.len()])],
            is_table: source.kind == SourceKind::Table,
            reader: run.engine.reader(&Arc::new(source), &used_values, run.properties)?,
            picks,
            blanks: BlankValuePolicy::from_layout(layout),
            unknown_data: UnknownData::default(),
        })
    }

    pub(crate) fn needs_headers(&self) -> bool {
        self.picks.iter().any(|pick| matches!(pick, ColumnOrigin::Header(_)))
    }

    pub(crate) fn has_unknown_data(&self) -> bool {
        self.unknown_data.parts[0] | self.unknown_data.parts[1]
    }

    pub(crate) fn take_unknown_data(&mut self) -> UnknownData {
        take(&mut self.unknown_data)
    }

    /// Decodes a row or tombstone into `row`. Fails only on errors that affect every record.
    pub(crate) fn read(&mut self, record: &Record<'_>, row: &mut Row) -> anyhow::Result<DecodeOutcome> {
        let value = record.value.filter(|value| !self.blanks.contain(value));
        let needed = if self.is_table { record.key } else { value };
        if needed.is_none() {
            return Ok(DecodeOutcome::Empty);
        }
        match self.read_part(0, record.key).and(self.read_part(1, value)) {
            Err(error) if error.is_skippable() => return Ok(DecodeOutcome::Unreadable(error.message)),
            outcome => outcome?,
        }
        let [(_, keys), (_, values)] = &mut self.parts;
        let time = match self.reader.time(keys, values) {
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
                ColumnOrigin::Time => Value::BigInt(time),
                ColumnOrigin::Partition => Value::Integer(record.partition),
                ColumnOrigin::Offset => Value::BigInt(record.offset),
                ColumnOrigin::Again(place) => row[*place].clone(),
            });
        }
        Ok(if value.is_some() { DecodeOutcome::Row } else { DecodeOutcome::Tombstone })
    }

    /// Reads the key if `index` is 0, and else the value.
    fn read_part(&mut self, index: usize, bytes: Option<&[u8]>) -> Result<(), RecordError> {
        let (reader, columns) = &mut self.parts[index];
        let decode = |bytes| if index == 0 { self.reader.key(bytes) } else { self.reader.value(bytes) };
        let unfit = |message: String| RecordError { fault: ErrorCause::Record, message };
        let outcome = match (reader, bytes) {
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
            (PartReader::Declared, Some(bytes)) => return decode(bytes).map(|row| *columns = row.unwrap_or_default()),
            (PartReader::Guessed(guess), Some(bytes)) if guess.is_refuted_by(bytes) => {
                Err(unfit(format!("The {} does not fit the guessed type", guess.part.name())))
            }
            (PartReader::Guessed(_), Some(bytes)) => decode(bytes).map(|row| *columns = row.unwrap_or_default()),
            (PartReader::Json(projection), Some(bytes)) => match projection.read(bytes, columns) {
                Ok(surprise) if surprise.is_none() => return Ok(()),
                Ok(surprise) => {
                    self.unknown_data.parts[index] = true;
                    self.unknown_data.member = self.unknown_data.member.take().or(surprise.member);
                    surprise.record_mismatch.map_or(Ok(()), |record_mismatch| Err(unfit(record_mismatch)))
                }
                Err(error) => Err(error),
            },
        };
        self.unknown_data.parts[index] |= outcome.is_err();
        outcome
    }
}

fn column_origins(source: &Source, key_count: usize, columns: &[usize]) -> Vec<ColumnOrigin> {
    let value_count = source.schema.value().count();
    let headers: Vec<&Column> = source.schema.headers().collect();
    let pick = |(position, &column): (usize, &usize)| {
        if let Some(earlier) = columns[..position].iter().position(|other| *other == column) {
            return ColumnOrigin::Again(earlier);
        }
        let Some(place) = column.checked_sub(key_count) else { return ColumnOrigin::Key(column) };
        let Some(place) = place.checked_sub(value_count) else { return ColumnOrigin::Value(place) };
        match headers.get(place).map(|header| &header.namespace) {
            Some(Namespace::Headers(key)) => ColumnOrigin::Header(key.clone()),
            _ if place == headers.len() => ColumnOrigin::Time,
            _ if place == headers.len() + 1 => ColumnOrigin::Partition,
            _ => ColumnOrigin::Offset,
        }
    };
    columns.iter().enumerate().map(pick).collect()
}

/// Drops unused value columns, so that their types may vary between schema versions. Keeps a column
/// if its field would otherwise be matched to a used column.
fn drop_unused(source: &mut Source, used: &mut Vec<bool>, picks: &mut [ColumnOrigin]) {
    let values: Vec<Column> = source.schema.value().cloned().collect();
    let names: Vec<String> =
        values.iter().zip(&*used).filter(|(_, is_used)| **is_used).map(|(column, _)| column.name.to_uppercase()).collect();
    let kept: Vec<usize> = (0..values.len()).filter(|place| names.contains(&values[*place].name.to_uppercase())).collect();
    for pick in picks {
        if let ColumnOrigin::Value(place) = pick {
            *place = kept.partition_point(|other| other < place);
        }
    }
    *used = kept.iter().map(|place| used[*place]).collect();
    source.schema.columns.retain(|column| column.namespace != Namespace::Value);
    source.schema.columns.extend(kept.iter().map(|place| values[*place].clone()));
}
