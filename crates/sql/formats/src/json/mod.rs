//! The JSON format. Reads with Jackson's coercions, and writes the same bytes as Jackson.

mod cursor;
mod read;
mod scan;
mod transcode;
mod write;

use std::sync::Arc;

use ottla_data::json::{DIALECT, decode_leading_text};
use ottla_java::json::{self, Parser};
use ottla_sql_language::{Column, Field, Row, Value};

pub(crate) use self::cursor::{Cursor, skip};
use self::read::Reader;
pub use self::read::coerce;
pub(crate) use self::read::{as_json, exact_double};
use self::scan::{FieldUse, Scanner};
pub use self::transcode::{RowBuffer, Transcoder};
use crate::error::RecordError;
use crate::format::FormatSpec;
use crate::layout::{Input, RowCodec};

pub(crate) struct Json {
    fields: Arc<[Field]>,
    /// The field names, pre-encoded by [`write::encode_member_name`].
    heads: Box<[Box<[u8]>]>,
    is_unwrapped: bool,
    reader: Reader,
    /// The fast-path scanner. `None` if every record needs the tree parser.
    scanner: Option<Scanner>,
}

impl Json {
    pub(crate) fn new(spec: &FormatSpec, columns: &[Column]) -> Json {
        let fields: Arc<[Field]> = columns
            .iter()
            .map(|column| Field::new(column.name.clone(), column.sql_type.clone()))
            .collect();
        let reader = Reader {
            is_strict: spec.is_strict,
            keeps_microseconds: spec.keeps_microseconds,
        };

        Json {
            heads: fields
                .iter()
                .map(|field| write::encode_member_name(&field.name))
                .collect(),
            scanner: if spec.is_unwrapped() || spec.is_strict {
                None
            } else {
                Scanner::new(&fields, reader)
            },
            fields,
            is_unwrapped: spec.is_unwrapped(),
            reader,
        }
    }
}

/// Parses the first JSON value. If `is_strict`, trailing content is an error.
pub(crate) fn document(text: &str, is_strict: bool) -> Result<json::Json<'_>, RecordError> {
    let mut parser = Parser::new(text, DIALECT);
    if parser.peek().is_none() {
        return Err(RecordError::bad_record("It is empty"));
    }
    let document = parser.first().map_err(RecordError::bad_record)?;
    if is_strict {
        parser.end().map_err(RecordError::bad_record)?;
    }
    Ok(document)
}

/// Returns the first JSON value of a record with trailing bytes, such as a key's window.
pub(crate) fn leading_value(bytes: &[u8]) -> Option<String> {
    let text = decode_leading_text(bytes, |text| document(text, false).is_ok()).ok()?;
    let mut parser = Parser::new(&text, DIALECT);
    parser.first().ok()?;
    parser.peek()?;
    Some(text[..text.len() - parser.rest().len()].to_owned())
}

impl Json {
    pub(crate) fn transcript(
        &self,
        to: &Json,
        copies: &[Option<usize>],
        looked_at: &[bool],
    ) -> Option<Transcoder> {
        let scanner = self.scanner.clone().filter(|_| !to.is_unwrapped)?;
        Transcoder::new(scanner, (&self.fields, &to.fields), copies, looked_at)
    }

    /// The fast path for [`Json::read_tree`]. `None` means fall back to it.
    pub(crate) fn scan(&self, input: Input<'_>) -> Option<Row> {
        let scanner = self.scanner.as_ref()?;
        let mut row = Row::with_capacity(self.fields.len());
        row.resize_with(self.fields.len(), Value::default);
        let want = |place| {
            if input.uses(place) {
                FieldUse::Value
            } else {
                FieldUse::Check
            }
        };
        scanner
            .read(input.bytes, &mut row, want, |_, _| {})
            .map(|()| row)
    }

    /// The slow path, which reads any record and produces the errors.
    pub(crate) fn read_tree(&self, input: Input<'_>) -> Result<Row, RecordError> {
        self.read_with(input, |reason| RecordError::bad_record(reason))
    }

    /// Like [`Json::read_tree`]. `on_mismatch` makes the error for valid JSON that does not fit.
    pub(crate) fn read_with(
        &self,
        input: Input<'_>,
        on_mismatch: impl FnOnce(&dyn std::fmt::Display) -> RecordError,
    ) -> Result<Row, RecordError> {
        if input.bytes.starts_with(&[0, 0]) {
            return Err(RecordError::bad_record(
                "The record appears to use the Schema Registry wire format; use the format \
                 JSON_SR, AVRO or PROTOBUF",
            ));
        }

        let text = decode_leading_text(input.bytes, |text| {
            document(text, self.reader.is_strict).is_ok()
        })
        .map_err(RecordError::bad_record)?;
        let document = document(&text, self.reader.is_strict)?;

        let row = match (&*self.fields, &document) {
            ([field], _) if self.is_unwrapped => self
                .reader
                .value(&document, &field.sql_type, input.uses(0))
                .map(|value| vec![value]),
            (fields, json::Json::Object(members)) => {
                self.reader
                    .fields(members, fields, &|index| input.uses(index))
            }
            _ => Err(read::mismatch(&document, &"STRUCT")),
        };
        row.map_err(|mismatch| on_mismatch(&mismatch))
    }
}

impl RowCodec for Json {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        self.scan(input).map_or_else(|| self.read_tree(input), Ok)
    }

    fn write(&self, _: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        match (&*self.fields, row) {
            (_, [Value::Null]) if self.is_unwrapped => return Ok(false),
            ([field], [value]) if self.is_unwrapped => {
                write::write_value(value, &field.sql_type, out)?
            }
            (fields, _) => json::list(
                out,
                b"{}",
                row.iter().zip(fields).zip(&self.heads),
                |out, ((own, field), head)| {
                    out.extend_from_slice(head);
                    write::write_value(own, &field.sql_type, out)
                },
            )?,
        }
        Ok(true)
    }
}
