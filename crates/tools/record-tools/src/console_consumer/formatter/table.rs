//! Prints one row for each record as it arrives, in the columns of `ottla browse`.
//!
//! Earlier rows cannot be redrawn, so a column starts at a usual width and only ever grows.

use std::cell::Cell;

use ottla_cli::output::{COLUMN_GAP, Elide, TableCell, Tone, cut};
use unicode_width::UnicodeWidthStr;

use super::columns::Columns;
use crate::console_consumer::format_error::FormatError;
use crate::console_consumer::terminal_style::TerminalStyle;
use crate::record_row::{HEADINGS, RecordRow};
use crate::to_print::PrintableRecord;

/// The first widths of the topic, time, partition, offset and key. The value gets the rest.
const FIRST_WIDTHS: [usize; 5] = [0, 0, 2, 8, 12];
const NUMBER_COLUMNS: [usize; 2] = [2, 3];
/// A longer cell shifts only its own row, so that one long key does not pad all later ones.
const MAX_PADDED_WIDTH: usize = 40;

#[derive(Clone, Debug)]
pub(crate) struct RecordTable {
    screen_width: Option<usize>,
    /// `None` until the headings are printed.
    widths: Cell<Option<[usize; 5]>>,
}

impl RecordTable {
    pub(super) fn new(screen_width: Option<usize>) -> RecordTable {
        RecordTable {
            screen_width,
            widths: Cell::new(None),
        }
    }

    pub(super) fn write(
        &self,
        columns: &Columns,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let [key, value] = [
            (columns.key_deserializer, record.key),
            (columns.value_deserializer, record.value),
        ]
        .map(|(deserializer, bytes)| bytes.map(|bytes| columns.text(deserializer, Some(bytes))));
        let key = key.transpose()?;
        let value = value.transpose()?;

        let row = RecordRow {
            timestamp: record.timestamp,
            partition: record.partition,
            offset: record.offset,
            key: key.as_deref(),
            value: value.as_deref(),
        };
        let mut cells = vec![TableCell::from(record.topic)];
        cells.extend(row.cells(self.screen_width));

        let mut widths = self.widths.get().unwrap_or(FIRST_WIDTHS);
        for (width, cell) in widths.iter_mut().zip(&cells) {
            *width = cell.text.width().min(MAX_PADDED_WIDTH).max(*width);
        }

        if self.widths.get().is_none() {
            let headings = std::iter::once("TOPIC").chain(HEADINGS);
            let headings: Vec<TableCell> = headings
                .map(|heading| TableCell::with_tone(heading, Tone::Strong))
                .collect();
            for (width, heading) in widths.iter_mut().zip(&headings) {
                *width = heading.text.len().max(*width);
            }
            self.write_row(columns, &headings, widths, out);
        }

        self.widths.set(Some(widths));
        self.write_row(columns, &cells, widths, out);
        Ok(())
    }

    /// Pads the cells to their widths, and cuts the row at the edge of the screen.
    fn write_row(
        &self,
        columns: &Columns,
        cells: &[TableCell],
        widths: [usize; 5],
        out: &mut Vec<u8>,
    ) {
        let plain = TerminalStyle::default();
        let style = columns.style.as_ref().unwrap_or(&plain);
        let mut room = self.screen_width.unwrap_or(usize::MAX);

        for (at, TableCell { text, tone }) in cells.iter().enumerate() {
            if room == 0 || (at == 0 && !columns.topic) {
                continue;
            }

            let padding = |width: usize| " ".repeat(width.saturating_sub(text.width()));
            let gap = " ".repeat(COLUMN_GAP);
            let padded = match widths.get(at) {
                Some(&width) if NUMBER_COLUMNS.contains(&at) => padding(width) + text + &gap,
                Some(&width) => format!("{text}{}{gap}", padding(width)),
                None => text.clone(),
            };

            style.paint(&cut(&padded, room, Elide::End), *tone, out);
            room = room.saturating_sub(padded.width());
        }
        out.push(b'\n');
    }
}
