//! Turns a record into text, so that the browser parses nothing and rounds no number.

use ottla_client::ConsumerRecord;
use ottla_record_tools::lens::Lens;
use ottla_record_tools::readable::{self, Kind, Layout};
use ottla_wire::common::inert;
use serde_json::{Value, json};

use super::fetch::Fate;
use crate::fields::long;

/// The bytes of text that a list has of a key, a value or a header, and that one record's page has.
const IN_LIST: usize = 400;
const IN_DETAIL: usize = 256 << 10;
const MAX_HEADERS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Auto,
    Text,
    Hex,
}

/// Text in pieces, up to a limit.
struct Pieces {
    pieces: Vec<(&'static str, String)>,
    room: usize,
    is_cut: bool,
    kind: &'static str,
}

impl Pieces {
    fn of(bytes: &[u8], format: Format, layout: Layout, room: usize) -> Pieces {
        let mut pieces = Pieces { pieces: Vec::new(), room, is_cut: false, kind: "text" };
        let beginning = &bytes[..bytes.len().min(room + 4)];
        if format == Format::Text {
            pieces.add(
                "plain",
                &inert::escaped(&String::from_utf8_lossy(beginning), if layout == Layout::Indented { &['\n', '\t'][..] } else { &[] }),
            );
        } else if let Some(text) = readable::as_text(bytes).filter(|_| format != Format::Hex) {
            // Only the whole of a text shows whether it is JSON.
            let end = if text.trim_ascii_start().starts_with(['{', '[']) { text.len() } else { text.floor_char_boundary(room + 4) };
            readable::pieces(&bytes[..end], layout, &mut |kind, text| {
                let name = match kind {
                    Kind::Name => "name",
                    Kind::String => "string",
                    Kind::Number => "number",
                    Kind::Literal => "literal",
                    Kind::Hex => "hex",
                    Kind::Escape => "escape",
                    Kind::Plain | Kind::Break | Kind::Tab => "plain",
                };
                if name != "plain" && name != "escape" {
                    pieces.kind = "json";
                }
                pieces.add(name, text);
            });
        } else {
            let mut digits = b"0x".to_vec();
            readable::append_hex(beginning, &mut digits);
            pieces.kind = "hex";
            pieces.add("hex", &String::from_utf8_lossy(&digits));
        }
        pieces
    }

    fn add(&mut self, kind: &'static str, text: &str) {
        if self.is_cut {
            return;
        }
        let kept = &text[..text.floor_char_boundary(self.room)];
        (self.room, self.is_cut) = (self.room - kept.len(), kept.len() < text.len());
        match self.pieces.last_mut() {
            Some((last, before)) if *last == kind => before.push_str(kept),
            _ => self.pieces.push((kind, kept.to_owned())),
        }
    }

    fn text(&self) -> String {
        self.pieces.iter().map(|(_, text)| text.as_str()).collect()
    }
}

/// `decoded` is the JSON that a schema has made of `stored`, with the id of that schema.
fn datum(stored: Option<&[u8]>, decoded: Option<(&[u8], String)>, format: Format) -> Value {
    let Some(stored) = stored else { return Value::Null };
    let (bytes, schema) = decoded.map_or((stored, None), |(json, id)| (json, Some(id)));
    let pieces = Pieces::of(bytes, format, Layout::OneLine, IN_LIST);
    let kind = if schema.is_some() { "json" } else { pieces.kind };
    json!({"kind": kind, "text": pieces.text(), "bytes": stored.len(), "isCut": pieces.is_cut, "schema": schema})
}

/// Returns a record as a list has it. It must be the lens's current one.
pub(crate) fn row(record: &ConsumerRecord, fate: Fate, lens: &Lens, format: Format) -> Value {
    let [key, value] = lens.decoded(record).map(|part| part.map(|(json, id)| (json, id.to_string())));
    let header = |header: &ottla_client::RecordHeader| json!({"name": Pieces::of(&header.key, Format::Text, Layout::OneLine, IN_LIST).text(), "value": datum(header.value.as_deref(), None, format)});
    let mut row =
        json!({"partition": record.partition, "offset": long(record.offset), "time": long(record.timestamp), "undecoded": lens.problem()});
    row["key"] = datum(record.key.as_deref(), key, format);
    row["value"] = datum(record.value.as_deref(), value, format);
    row["headers"] = record.headers.iter().take(MAX_HEADERS).map(header).collect();
    row["transaction"] = match fate {
        Fate::Plain => Value::Null,
        Fate::Committed => "committed".into(),
        Fate::Aborted => "aborted".into(),
        Fate::Open => "open".into(),
    };
    row
}

/// Returns a record as its own page has it. It must be the lens's current one.
pub(crate) fn detail(record: &ConsumerRecord, fate: Fate, lens: &Lens, format: Format) -> Value {
    let [key, value] = lens.decoded(record);
    let [key, value] = [(key, &record.key), (value, &record.value)].map(|(decoded, stored)| {
        Pieces::of(decoded.map(|(json, _)| json).or(stored.as_deref()).unwrap_or_default(), format, Layout::Indented, IN_DETAIL)
    });
    let pieces = |stored: &Option<_>, part: &Pieces| if stored.is_some() { json!(part.pieces) } else { json!([]) };
    let is_cut = key.is_cut || value.is_cut || record.headers.len() > MAX_HEADERS;
    json!({"record": row(record, fate, lens, format), "key": pieces(&record.key, &key), "value": pieces(&record.value, &value), "isCut": is_cut})
}
