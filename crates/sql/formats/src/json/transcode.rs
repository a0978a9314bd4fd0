//! Transcodes JSON objects. Pass-through columns in canonical form are copied as bytes.

use std::ops::Range;

use ottla_java::json::list;
use ottla_sql_language::{Field, Row, SqlType, Value};

use super::scan::{FieldUse, Scanner};
use super::write;

pub struct Transcoder {
    scanner: Scanner,
    wants: Box<[FieldUse]>,
    members: Box<[OutputColumn]>,
}

struct OutputColumn {
    head: Box<[u8]>,
    sql_type: SqlType,
    /// The index of the input column to pass through, if any.
    copy: Option<usize>,
}

/// Reusable buffers for a record that has been read but not yet written.
#[derive(Default)]
pub struct RowBuffer {
    /// The decoded columns. The caller may append more.
    pub row: Row,
    /// The values of the computed output columns, in order.
    pub computed: Row,
    /// Each column's byte range in the input record. Empty if it cannot be copied verbatim.
    places: Vec<Range<usize>>,
}

impl RowBuffer {
    /// For a column copied verbatim, returns its string length (0 for non-strings).
    #[inline]
    pub fn copied_text_bytes(&self, record: &[u8], column: usize) -> Option<usize> {
        let json = self.bytes_of(record, column)?;
        Some(if json[0] == b'"' { json.len() - 2 } else { 0 })
    }

    #[inline]
    fn bytes_of<'a>(&self, record: &'a [u8], column: usize) -> Option<&'a [u8]> {
        let place = self.places[column].clone();
        if place.is_empty() {
            None
        } else {
            record.get(place)
        }
    }

    /// Resets `width` columns to NULL, skipping those that already are.
    #[inline]
    fn reset(&mut self, width: usize) {
        if self.row.len() != width || self.places.len() != width {
            self.row.resize_with(width, Value::default);
            self.places.resize(width, 0..0);
        }
        self.row
            .iter_mut()
            .filter(|value| !matches!(value, Value::Null))
            .for_each(|value| *value = Value::Null);
        self.places.iter_mut().for_each(|place| place.end = 0);
        self.computed.clear();
    }
}

impl Transcoder {
    /// Returns `None` if a pass-through column's input and output types differ. `copies` has the
    /// input column that each output column passes through, if any. `looked_at` marks the inputs to
    /// decode.
    pub(super) fn new(
        scanner: Scanner,
        (from, to): (&[Field], &[Field]),
        copies: &[Option<usize>],
        looked_at: &[bool],
    ) -> Option<Transcoder> {
        let mut wants = vec![FieldUse::Check; from.len()];
        let mut members = Vec::new();
        for (field, copy) in to.iter().zip(copies) {
            if let Some(column) = *copy {
                from.get(column)
                    .filter(|own| own.sql_type == field.sql_type)?;
                wants[column] = FieldUse::Copy;
            }
            members.push(OutputColumn {
                head: write::encode_member_name(&field.name),
                sql_type: field.sql_type.clone(),
                copy: *copy,
            });
        }

        wants
            .iter_mut()
            .zip(looked_at)
            .filter(|(_, is_looked_at)| **is_looked_at)
            .for_each(|(want, _)| *want = FieldUse::Value);
        (to.len() == copies.len()).then(|| Transcoder {
            scanner,
            wants: wants.into(),
            members: members.into(),
        })
    }

    /// Returns false if the caller must fall back to `Serde::read`, as for every invalid record.
    pub fn read(&self, record: &[u8], draft: &mut RowBuffer) -> bool {
        draft.reset(self.wants.len());
        let RowBuffer { row, places, .. } = draft;
        self.scanner
            .read(
                record,
                row,
                |column| self.wants[column],
                |column, place| places[column] = place,
            )
            .is_some()
    }

    /// Appends the output for `record`, which was read into `draft`. Returns false, leaving partial
    /// output, if a value does not fit its column; `Serde::write` then gives the error.
    pub fn write(&self, record: &[u8], draft: &RowBuffer, out: &mut Vec<u8>) -> bool {
        let mut computed = draft.computed.iter();
        let written = list(
            out,
            b"{}",
            &self.members,
            |out,
             OutputColumn {
                 head,
                 sql_type,
                 copy,
             }| {
                out.extend_from_slice(head);
                if let Some(json) = copy.and_then(|column| draft.bytes_of(record, column)) {
                    out.extend_from_slice(json);
                    return Ok(());
                }
                let value = copy
                    .map_or_else(|| computed.next(), |column| draft.row.get(column))
                    .ok_or(())?;
                write::write_value(value, sql_type, out).map_err(drop)
            },
        );

        written.is_ok()
    }
}
