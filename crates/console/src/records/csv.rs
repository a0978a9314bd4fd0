//! Writes a record as a line of CSV for a spreadsheet.
//!
//! Invariant: no cell can be read as a formula, even by a spreadsheet that splits on semicolons.

use ottla_cli::time::TimeFormat;
use ottla_record_tools::readable;
use ottla_record_tools::to_print::{DataFormat, PrintableRecord};
use ottla_wire::common::escape::quote_csv_text;
use serde_json::{Value, json};

use super::columns::{Cell, Columns};
use super::formats::{Format, Formats};

/// Returns the CSV header. It starts with a byte order mark, so that Excel reads the file as UTF-8.
pub(crate) fn header_row(columns: Option<&Columns>) -> String {
    let names: Vec<String> = match columns {
        Some(columns) => columns.names().map(quote_csv_text).collect(),
        None => vec!["value,headers".to_owned()],
    };
    format!(
        "\u{feff}partition,offset,timestamp,key,{}\r\n",
        names.join(",")
    )
}

fn text(bytes: &[u8], format: Format) -> String {
    match readable::as_text(bytes).filter(|_| format != Format::HEX) {
        Some(text) => text.to_owned(),
        None if format == Format::TEXT => String::from_utf8_lossy(bytes).into_owned(),
        None => readable::hex_text(bytes),
    }
}

/// Quotes text. A negative number is not a formula, so it needs no apostrophe.
fn cell(text: &str) -> String {
    if text.trim() == text && text.parse::<serde_json::Number>().is_ok() {
        format!("\"{text}\"")
    } else {
        quote_csv_text(text)
    }
}

fn json_cell(json: &[u8]) -> String {
    match serde_json::from_slice(json) {
        Ok(Value::String(text)) => cell(&text),
        Ok(Value::Number(_)) => String::from_utf8_lossy(json).into_owned(),
        _ => quote_csv_text(&String::from_utf8_lossy(json)),
    }
}

/// Formats a CSV line. A null is an empty cell, and an empty text is `""`. The `cells` of chosen
/// columns replace the value and the headers.
pub(crate) fn line(
    record: &PrintableRecord<'_>,
    formats: Formats,
    cells: Option<&[Cell]>,
) -> String {
    // In `shown` and `parts`, index 0 is the key and index 1 is the value.
    let [key, value] =
        [(record.key, 0), (record.value, 1)].map(|(bytes, at)| match (bytes, record.shown[at]) {
            (None, _) => String::new(),
            (Some(bytes), DataFormat::Bytes) => cell(&text(bytes, formats.parts[at])),
            (Some(json), DataFormat::Json(_)) => json_cell(json),
        });

    let header = |header: &ottla_client_core::RecordHeader| {
        json!({
            "key": text(&header.key, Format::AUTO),
            "value": header.value.as_ref().map(|value| text(value, formats.headers)),
        })
    };
    let headers = (!record.headers.is_empty()).then(|| {
        quote_csv_text(
            &record
                .headers
                .iter()
                .map(header)
                .collect::<Value>()
                .to_string(),
        )
    });

    let column = |(_, json): &Cell| match &json[..] {
        b"null" => String::new(),
        json => json_cell(json),
    };
    let rest: Vec<String> = match cells {
        Some(cells) => cells.iter().map(column).collect(),
        None => vec![value, headers.unwrap_or_default()],
    };

    let time = (record.timestamp >= 0).then(|| TimeFormat::Utc.text(record.timestamp));
    format!(
        "{},{},{},{key},{}\r\n",
        record.partition,
        record.offset,
        time.unwrap_or_default(),
        rest.join(",")
    )
}
