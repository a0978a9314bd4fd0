//! Renders records as text on the server, so that the browser cannot round numbers.

use ottla_client_core::{ConsumerRecord, RecordHeader};
use ottla_record_tools::console_consumer::deserializer::Deserializer;
use ottla_record_tools::lens::RecordInspector;
use ottla_record_tools::readable::{self, Layout, TokenKind};
use ottla_record_tools::schemaless::Encoding;
use ottla_record_tools::to_print::{DataFormat, PrintableRecord};
use ottla_wire::common::escape;
use serde_json::{Value, json};

use super::columns::Cell;
use super::fetch::TxnOutcome;
use super::formats::{Format, Formats};
use crate::fields::{array_or_empty, long_as_string};

/// Display limits in bytes for a key, value or header. The detail page's headers share one limit.
const MAX_LIST_BYTES: usize = 400;
const MAX_DETAIL_BYTES: usize = 256 << 10;
const MAX_HEADERS: usize = 100;
const PARTS: [&str; 2] = ["key", "value"];

/// Rendered text as a list of spans, truncated at a size limit.
struct TextSpans {
    pieces: Vec<(&'static str, String)>,
    room: usize,
    is_cut: bool,
    kind: &'static str,
    /// The format that would decode binary data, if guesses were requested.
    looks_like: Option<&'static str>,
}

impl TextSpans {
    /// Renders bytes as text, JSON or hex, truncated at the size limit `room`.
    fn from_bytes(bytes: &[u8], format: Format, layout: Layout, room: usize) -> TextSpans {
        let mut pieces = TextSpans {
            pieces: Vec::new(),
            room,
            is_cut: false,
            kind: "text",
            looks_like: None,
        };
        let beginning = &bytes[..bytes.len().min(room + 4)];

        if format == Format::TEXT {
            pieces.add(
                "plain",
                &escape::escaped(
                    &String::from_utf8_lossy(beginning),
                    if layout == Layout::Indented {
                        &['\n', '\t'][..]
                    } else {
                        &[]
                    },
                ),
            );
        } else if let Some(text) = readable::as_text(bytes).filter(|_| format != Format::HEX) {
            // Do not truncate text that may be JSON yet, or it would fail to parse.
            let end = if text.trim_ascii_start().starts_with(['{', '[']) {
                text.len()
            } else {
                text.floor_char_boundary(room + 4)
            };

            readable::render_tokens(&bytes[..end], layout, &mut |kind, text| {
                let name = span_name(kind);
                if name != "plain" && name != "escape" {
                    pieces.kind = "json";
                }
                pieces.add(name, text);
            });
        } else {
            pieces.kind = "hex";
            pieces.add("hex", &readable::hex_text(beginning));
        }

        pieces
    }

    /// Like [`TextSpans::from_bytes`], but with `guesses`, `auto` shows binary data as what it
    /// seems to be. Its kind stays `hex`.
    fn with_guesses(
        bytes: &[u8],
        format: Format,
        layout: Layout,
        room: usize,
        guesses: bool,
    ) -> TextSpans {
        let mut pieces = TextSpans::from_bytes(bytes, format, layout, room);
        if guesses && format == Format::AUTO && pieces.kind == "hex" {
            let encoding = Encoding::guess(bytes);
            pieces = TextSpans {
                pieces: Vec::new(),
                room,
                is_cut: false,
                kind: "hex",
                looks_like: encoding.map(|encoding| Deserializer::Schemaless(encoding).name()),
            };

            let beginning = &bytes[..bytes.len().min(room + 4)];
            readable::render_with_guesses(beginning, Layout::OneLine, &mut |kind, text| {
                pieces.add(span_name(kind), text)
            });
        }
        pieces
    }

    fn add(&mut self, kind: &'static str, text: &str) {
        if self.is_cut {
            return;
        }
        let kept = &text[..text.floor_char_boundary(self.room)];
        self.room -= kept.len();
        self.is_cut = kept.len() < text.len();
        match self.pieces.last_mut() {
            Some((last, before)) if *last == kind => before.push_str(kept),
            _ => self.pieces.push((kind, kept.to_owned())),
        }
    }

    fn text(&self) -> String {
        self.pieces.iter().map(|(_, text)| text.as_str()).collect()
    }
}

fn span_name(kind: TokenKind) -> &'static str {
    match kind {
        TokenKind::Name => "name",
        TokenKind::String => "string",
        TokenKind::Number => "number",
        TokenKind::Literal => "literal",
        TokenKind::Hex => "hex",
        TokenKind::Escape => "escape",
        TokenKind::Plain | TokenKind::Break | TokenKind::Tab => "plain",
    }
}

fn render_part(pieces: &TextSpans, stored: &[u8], shown: DataFormat, format: Format) -> Value {
    let (kind, schema) = match shown {
        DataFormat::Bytes => (pieces.kind, None),
        DataFormat::Json(None) => (format.name(), None),
        DataFormat::Json(Some(id)) => ("json", Some(id.to_string())),
    };
    json!({
        "kind": kind,
        "text": pieces.text(),
        "bytes": stored.len(),
        "isCut": pieces.is_cut,
        "schema": schema,
        "looksLike": pieces.looks_like,
    })
}

/// Renders the headers. `room` maps the bytes used so far to the next value's size limit.
fn headers(
    record: &ConsumerRecord,
    formats: Formats,
    layout: Layout,
    room: fn(usize) -> usize,
) -> Value {
    let format = formats.headers;
    let mut used = 0;
    let header = |RecordHeader { key, value }: &RecordHeader| {
        let value = value.as_ref().map(|value| {
            // Keep the line breaks of a stack trace, but do not pretty-print one-line JSON.
            let layout = if value.contains(&b'\n') {
                layout
            } else {
                Layout::OneLine
            };
            let pieces =
                TextSpans::with_guesses(value, format, layout, room(used), formats.guesses);
            used += room(used) - pieces.room;
            render_part(&pieces, value, DataFormat::Bytes, format)
        });
        json!({
            "name": TextSpans::from_bytes(key, Format::TEXT, Layout::OneLine, MAX_LIST_BYTES)
                .text(),
            "value": value,
        })
    };

    record
        .headers
        .iter()
        .take(MAX_HEADERS)
        .map(header)
        .collect()
}

/// Renders a record for the list view. It must be the current record of `lens`.
pub(crate) fn row(
    record: &ConsumerRecord,
    txn_outcome: TxnOutcome,
    lens: &RecordInspector,
    formats: Formats,
) -> Value {
    let seen = lens.view(record);
    let mut row = json!({
        "partition": record.partition,
        "offset": long_as_string(record.offset),
        "time": long_as_string(record.timestamp),
        "undecoded": lens.problem(),
    });
    for (part_index, part) in [
        seen.key.zip(record.key.as_ref()),
        seen.value.zip(record.value.as_ref()),
    ]
    .into_iter()
    .enumerate()
    {
        let format = formats.parts[part_index];
        let pieces = |bytes| {
            TextSpans::with_guesses(
                bytes,
                format,
                Layout::OneLine,
                MAX_LIST_BYTES,
                formats.guesses,
            )
        };
        row[PARTS[part_index]] = part
            .map(|(bytes, stored)| {
                render_part(&pieces(bytes), stored, seen.shown[part_index], format)
            })
            .into();
    }

    row["headers"] = headers(record, formats, Layout::OneLine, |_| MAX_LIST_BYTES);
    row["transaction"] = match txn_outcome {
        TxnOutcome::Plain => Value::Null,
        TxnOutcome::Committed => "committed".into(),
        TxnOutcome::Aborted => "aborted".into(),
        TxnOutcome::Open => "open".into(),
    };
    row
}

/// Renders a column of a record. A string loses its quotes.
pub(crate) fn cell((name, json): &Cell) -> Value {
    let string = serde_json::from_slice::<String>(json).ok();
    let bytes = string.as_ref().map_or(&json[..], String::as_bytes);
    let pieces = TextSpans::from_bytes(bytes, Format::TEXT, Layout::OneLine, MAX_LIST_BYTES);

    json!({
        "name": name,
        "text": pieces.text(),
        "isString": string.is_some(),
        "isCut": pieces.is_cut,
    })
}

/// Returns a key or value as text that an edit form can hold losslessly, and its format.
fn editable_text(seen: &PrintableRecord<'_>, at: usize, format: Format) -> Value {
    // `at` is 0 for the key and 1 for the value.
    let Some(bytes) = [seen.key, seen.value][at] else {
        return json!({"text": "", "as": "null"});
    };

    // The key input is single-line, and the value input converts `\r` to `\n`.
    let kept: &[char] = if at == 0 { &[] } else { &['\n', '\t'] };
    let plain = readable::as_text(bytes)
        .filter(|text| format != Format::HEX && escape::escaped(text, kept) == *text);
    let (text, format) = match (seen.shown[at], plain) {
        _ if bytes.len() > MAX_DETAIL_BYTES => return Value::Null,
        (DataFormat::Json(Some(_)), _) => (
            readable::render(
                bytes,
                if at == 0 {
                    Layout::OneLine
                } else {
                    Layout::Indented
                },
            ),
            "schema",
        ),
        (DataFormat::Json(None), _) => (
            String::from_utf8_lossy(bytes).replace('"', ""),
            format.name(),
        ),
        (DataFormat::Bytes, Some(text)) => match readable::render(bytes, Layout::Indented) {
            indented
                if at == 1
                    && format == Format::AUTO
                    && indented != text
                    && !text.contains('\n') =>
            {
                (indented, "json")
            }
            _ => (text.to_owned(), Format::TEXT.name()),
        },
        (DataFormat::Bytes, None) => (
            TextSpans::from_bytes(
                bytes,
                Format::HEX,
                Layout::OneLine,
                2 * MAX_DETAIL_BYTES + 2,
            )
            .text(),
            Format::HEX.name(),
        ),
    };

    json!({"text": text, "as": format})
}

/// Renders a record for the detail page. It must be the current record of `lens`.
pub(crate) fn detail(
    record: &ConsumerRecord,
    txn_outcome: TxnOutcome,
    lens: &RecordInspector,
    formats: Formats,
) -> Value {
    let seen = lens.view(record);
    let mut detail = json!({"record": row(record, txn_outcome, lens, formats)});
    let headers = headers(record, formats, Layout::Indented, |used| {
        MAX_DETAIL_BYTES.saturating_sub(used).max(MAX_LIST_BYTES)
    });
    let mut is_cut = record.headers.len() > MAX_HEADERS
        || array_or_empty(&headers)
            .iter()
            .any(|header| header["value"]["isCut"] == true);

    for (part_index, bytes) in [seen.key, seen.value].into_iter().enumerate() {
        let pieces = bytes.map(|bytes| {
            TextSpans::with_guesses(
                bytes,
                formats.parts[part_index],
                Layout::Indented,
                MAX_DETAIL_BYTES,
                formats.guesses,
            )
        });
        is_cut |= pieces.as_ref().is_some_and(|shown| shown.is_cut);
        detail[PARTS[part_index]] = json!(pieces.map(|shown| shown.pieces).unwrap_or_default());
        detail["draft"][PARTS[part_index]] = match formats.parts[part_index] {
            // Without the writer's schema, only the bytes are certain to hold the whole message.
            format if format.is_structured() => {
                editable_text(&record.into(), part_index, Format::HEX)
            }
            format => editable_text(&seen, part_index, format),
        };
    }

    detail["draft"]["hasAllHeaders"] = (record.headers.len() <= MAX_HEADERS).into();
    detail["record"]["headers"] = headers;
    detail["isCut"] = is_cut.into();
    detail
}
