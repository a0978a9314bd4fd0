//! Shows one record: its partition, offset, timestamp, headers, key and value.

use std::fmt::Write;

use bytes::Bytes;
use indicatif::HumanBytes;
use ottla_cli::time::TimeFormat;
use ottla_record_tools::readable::{self, Layout, TokenKind};
use ottla_record_tools::schemaless::decoding_hint;
use ottla_wire::common::escape;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use unicode_width::UnicodeWidthChar;

use super::canvas::{Canvas, MUTED_STYLE, STRONG_STYLE, count, line};
use super::job::{Context, Job};
use super::keys::ScrollStep;
use super::reading::pages;
use super::reading::row::{Part, Row};

/// Larger keys and values are not pretty-printed, because indenting can multiply their size.
const MAX_PRETTY_BYTES: usize = 1 << 20;
/// The maximum number of bytes in one row. Only zero-width characters can reach it.
const MAX_ROW_BYTES: usize = 4096;

pub(super) fn style_of(kind: TokenKind) -> Style {
    match kind.color() {
        Some(number) => Style::new().fg(Color::Indexed(number)),
        None if kind == TokenKind::Name => STRONG_STYLE,
        None => Style::new(),
    }
}

/// Text with the byte positions of its style changes.
#[derive(Default)]
struct StyledText {
    text: String,
    kinds: Vec<(usize, TokenKind)>,
}

impl StyledText {
    fn push(&mut self, kind: TokenKind, text: &str) {
        if self.kinds.last().is_none_or(|(_, last)| *last != kind) {
            self.kinds.push((self.text.len(), kind));
        }
        self.text
            .push_str(if kind == TokenKind::Tab { "    " } else { text });
    }

    fn push_bytes(&mut self, bytes: &[u8], layout: Layout) {
        readable::render_with_guesses(bytes, layout, &mut |kind, text| self.push(kind, text));
    }

    fn into_body(self, width: usize) -> Body {
        Body::Text {
            starts: row_starts(&self.text, width),
            text: self.text.into(),
            kinds: self.kinds,
        }
    }
}

/// Returns the start position of each row when `text` is wrapped to `width`.
fn row_starts(text: &str, width: usize) -> Vec<usize> {
    let mut starts = vec![0];
    let mut start = 0;
    let mut used = 0;
    for (at, character) in text.char_indices() {
        let needed = match character {
            ' '..='~' => 1,
            '\n' => 0,
            // The emoji variation selector makes the preceding symbol double-width.
            '\u{fe0f}' => 1,
            _ if escape::is_terminal_control(character) => {
                escape::escaped(character.encode_utf8(&mut [0; 4]), &[]).len()
            }
            _ => character.width().unwrap_or(0),
        };

        if (used > 0 && used + needed > width) || at - start > MAX_ROW_BYTES {
            start = at;
            used = 0;
            starts.push(start);
        }

        used += needed;
        if character == '\n' && at + 1 < text.len() {
            start = at + 1;
            used = 0;
            starts.push(start);
        }
    }

    starts
}

/// Rows that are only formatted when they are drawn.
enum Body {
    Title(&'static str, String),
    Text {
        text: Bytes,
        kinds: Vec<(usize, TokenKind)>,
        starts: Vec<usize>,
    },
    Dump {
        bytes: Bytes,
        per_row: usize,
    },
}

impl Body {
    /// Lays out a key or value as text, or as a hex dump if it is binary or `is_hex` is set.
    fn new(bytes: &Bytes, is_hex: bool, width: usize) -> Body {
        match readable::as_text(bytes).filter(|_| !is_hex) {
            None => Body::Dump {
                bytes: bytes.clone(),
                // A byte takes four columns: two digits, a space and its character.
                per_row: [16_usize, 8]
                    .into_iter()
                    .find(|count| 12 + 4 * count <= width)
                    .unwrap_or(4),
            },
            Some(text) if text.len() > MAX_PRETTY_BYTES => Body::Text {
                starts: row_starts(text, width),
                text: bytes.clone(),
                kinds: vec![(0, TokenKind::Plain)],
            },
            Some(_) => {
                let mut styled = StyledText::default();
                styled.push_bytes(bytes, Layout::Indented);
                styled.into_body(width)
            }
        }
    }

    fn rows(&self) -> usize {
        match self {
            Body::Title(..) => 2,
            Body::Text { starts, .. } => starts.len(),
            Body::Dump { bytes, per_row } => bytes.len().div_ceil(*per_row),
        }
    }

    fn draw(&self, row: usize, canvas: &mut Canvas, mut line: Rect) {
        match self {
            // The first row of a title is a blank separator.
            Body::Title(..) if row == 0 => {}
            Body::Title(title, about) => {
                line = canvas.put(line, title, STRONG_STYLE);
                canvas.put_elided(line, &format!("  {about}"), MUTED_STYLE);
            }
            Body::Text {
                text,
                kinds,
                starts,
            } => {
                // `starts` has the byte offset of each row, and `kinds` that of each styled run.
                let start = starts[row];
                let end = starts.get(row + 1).copied().unwrap_or(text.len());
                let first = kinds
                    .partition_point(|(at, _)| *at <= start)
                    .saturating_sub(1);

                for (index, &(at, kind)) in kinds
                    .iter()
                    .enumerate()
                    .skip(first)
                    .take_while(|(_, (at, _))| *at < end)
                {
                    let until = kinds.get(index + 1).map_or(end, |(next, _)| end.min(*next));
                    line = canvas.put(
                        line,
                        String::from_utf8_lossy(&text[at.max(start)..until]).trim_end_matches('\n'),
                        style_of(kind),
                    );
                }
            }
            Body::Dump { bytes, per_row } => {
                let bytes = bytes.chunks(*per_row).nth(row).unwrap_or_default();
                let mut digits = String::new();
                for (at, byte) in bytes.iter().enumerate() {
                    let _ = write!(digits, "{}{byte:02x} ", if at == 8 { " " } else { "" });
                }

                let letters: String = bytes
                    .iter()
                    .map(|&byte| {
                        if matches!(byte, b' '..=b'~') {
                            char::from(byte)
                        } else {
                            '.'
                        }
                    })
                    .collect();

                line = canvas.put(line, &format!("{:08x}  ", row * per_row), MUTED_STYLE);
                line = canvas.put(
                    line,
                    &format!("{digits:width$}", width = 3 * per_row + 2),
                    style_of(TokenKind::Hex),
                );
                canvas.put(line, &letters, Style::new());
            }
        }
    }
}

pub(super) struct RecordDetail {
    pub(super) row: Row,
    /// Fetches the full record if the row is truncated.
    pub(super) job: Option<Job<Option<Row>>>,
    is_deleted: bool,
    is_hex: bool,
    /// The cached layout: the wrap width and the wrapped content.
    laid_out: Option<(usize, Vec<Body>)>,
    top: usize,
    /// The number of visible rows in the last frame; `rows` is the total.
    height: usize,
    rows: usize,
}

impl RecordDetail {
    pub(super) fn new(row: Row, is_hex: bool) -> RecordDetail {
        RecordDetail {
            row,
            job: None,
            is_deleted: false,
            is_hex,
            laid_out: None,
            top: 0,
            height: 0,
            rows: 0,
        }
    }

    pub(super) fn is_hex(&self) -> bool {
        self.is_hex
    }

    pub(super) fn toggle_hex(&mut self) {
        self.is_hex = !self.is_hex;
        self.laid_out = None;
        self.top = 0;
    }

    /// Fetches the whole record if the row is truncated.
    pub(super) fn complete(&mut self, context: &Context, topic: &str) {
        if let Some(whole) = self.job.as_mut().and_then(Job::take) {
            self.job = None;
            self.laid_out = None;
            self.is_deleted = whole.is_none();
            if let Some(whole) = whole {
                self.row = whole;
            }
        } else if self.row.is_truncated && self.job.is_none() && !self.is_deleted {
            let topic = topic.to_owned();
            let Row {
                partition, offset, ..
            } = &self.row;
            let partition = *partition;
            let offset = *offset;
            self.job = Some(context.start(move |context, reporter| {
                Box::pin(pages::record(context, topic, partition, offset, reporter))
            }));
        }
    }

    pub(super) fn step(&mut self, step: ScrollStep) {
        self.top = match step {
            ScrollStep::Rows(rows) => self.top.saturating_add_signed(rows),
            ScrollStep::HalfPages(halves) => self
                .top
                .saturating_add_signed(halves * self.height.max(2) as isize / 2),
            ScrollStep::First => 0,
            ScrollStep::Last => self.rows,
        };
    }

    pub(super) fn status(&self) -> String {
        match self.rows {
            _ if self.is_deleted => {
                "The record has been deleted, so this is only its beginning".to_owned()
            }
            _ if self.row.is_truncated => "Reading the whole record…".to_owned(),
            rows if rows <= self.height => String::new(),
            rows => format!(
                "Lines {} to {} of {}",
                count(self.top as i64 + 1),
                count((self.top + self.height) as i64),
                count(rows as i64)
            ),
        }
    }

    pub(super) fn draw(&mut self, canvas: &mut Canvas, area: Rect) {
        let width = usize::from(area.width).max(1);
        let bodies = self
            .laid_out
            .take()
            .filter(|(wrapped_at, _)| *wrapped_at == width)
            .map_or_else(|| self.bodies(width), |(_, bodies)| bodies);
        self.height = area.height.into();
        self.rows = bodies.iter().map(Body::rows).sum();
        self.top = self.top.min(self.rows.saturating_sub(self.height));
        let mut first_row = 0;
        for body in &bodies {
            for row in
                self.top.max(first_row)..(self.top + self.height).min(first_row + body.rows())
            {
                body.draw(row - first_row, canvas, line(area, row - self.top));
            }
            first_row += body.rows();
        }
        self.laid_out = Some((width, bodies));
    }

    /// Lays out the record as sections: its position and time, headers, key and value.
    fn bodies(&self, width: usize) -> Vec<Body> {
        let row = &self.row;
        let mut facts = StyledText::default();
        let mut fact = |name: &str, text: &str| {
            facts.push(TokenKind::Name, &format!("{name:<11}"));
            facts.push(TokenKind::Plain, &format!("{text}\n"));
        };
        fact(
            "Offset",
            &format!("{} of partition {}", row.offset, row.partition),
        );

        if row.timestamp >= 0 {
            fact(
                "Timestamp",
                &format!("{} ({})", row.timestamp, row.timestamp_type.name()),
            );
            fact("Time", &TimeFormat::Local.text(row.timestamp));
        }

        if let Some(problem) = &row.problem {
            fact("Undecoded", &escape::line(problem));
        } else if row.value.as_ref().is_some_and(|value| {
            value.decoded.is_none() && readable::may_have_schema_id(&value.bytes)
        }) {
            fact(
                "Undecoded",
                "it may have a schema, which needs --schema-registry URL",
            );
        } else if let Some(hint) = row
            .value
            .as_ref()
            .and_then(|value| decoding_hint(value.shown()))
        {
            fact("Undecoded", &hint);
        }

        let mut bodies = vec![facts.into_body(width)];
        if !row.headers.is_empty() {
            bodies.push(Body::Title(
                "Headers",
                if row.is_truncated {
                    String::new()
                } else {
                    row.headers.len().to_string()
                },
            ));

            let mut headers = StyledText::default();
            for header in &row.headers {
                readable::render_tokens(&header.key, Layout::OneLine, &mut |_, text| {
                    headers.push(TokenKind::Name, text)
                });
                headers.push(TokenKind::Plain, ": ");
                match &header.value {
                    Some(value) if readable::has_several_lines(value) => {
                        readable::render_lines(value, &mut |kind, text| headers.push(kind, text))
                    }
                    Some(value) => headers.push_bytes(value, Layout::OneLine),
                    None => headers.push(TokenKind::Literal, "null"),
                }
                headers.push(TokenKind::Plain, "\n");
            }
            bodies.push(headers.into_body(width));
        }

        for (title, part, absent) in [
            ("Key", &row.key, "null"),
            (
                "Value",
                &row.value,
                "null, which deletes the key in a compacted topic",
            ),
        ] {
            bodies.push(Body::Title(
                title,
                part.as_ref()
                    .map_or_else(|| absent.to_owned(), |part| self.about(part)),
            ));

            let bytes = part.as_ref().map(|part| {
                if self.is_hex {
                    &part.bytes
                } else {
                    part.shown()
                }
            });

            bodies.extend(
                bytes
                    .filter(|bytes| !bytes.is_empty())
                    .map(|bytes| Body::new(bytes, self.is_hex, width)),
            );
        }

        bodies
    }

    /// Returns the note beside a key's or value's title: its size, schema and whether it is cut.
    fn about(&self, part: &Part) -> String {
        let schema = part
            .decoded
            .as_ref()
            .filter(|_| !self.is_hex)
            .map(|(_, id)| {
                id.map_or(", decoded".to_owned(), |id| {
                    format!(", decoded by schema {id}")
                })
            });
        let cut = if part.bytes.len() < part.size_bytes {
            ", of which this is the beginning"
        } else {
            ""
        };
        format!(
            "{}{}{cut}",
            HumanBytes(part.size_bytes as u64),
            schema.unwrap_or_default()
        )
    }
}
