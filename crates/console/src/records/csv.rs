//! Writes a record as a line of CSV for a spreadsheet.
//!
//! Invariant: no cell can be read as a formula, even by a spreadsheet that splits on semicolons.

use ottla_cli::time::TimeFormat;
use ottla_record_tools::readable;
use ottla_record_tools::to_print::{DataFormat, PrintableRecord};
use ottla_wire::common::escape::quote_csv_text;
use serde_json::{Value, json};

use super::formats::{Format, Formats};

/// The CSV header. It starts with a byte order mark, so that Excel reads the file as UTF-8.
pub(crate) const HEADER_ROW: &str = "\u{feff}partition,offset,timestamp,key,value,headers\r\n";

fn text(bytes: &[u8], format: Format) -> String {
    match readable::as_text(bytes).filter(|_| format != Format::HEX) {
        Some(text) => text.to_owned(),
        None if format == Format::TEXT => String::from_utf8_lossy(bytes).into_owned(),
        None => {
            let mut digits = b"0x".to_vec();
            readable::append_hex(bytes, &mut digits);
            String::from_utf8_lossy(&digits).into_owned()
        }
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

/// Formats a CSV line. A null key or value is an empty cell, and an empty one is `""`.
pub(crate) fn line(record: &PrintableRecord<'_>, formats: Formats) -> String {
    // In `shown` and `parts`, index 0 is the key and index 1 is the value.
    let [key, value] =
        [(record.key, 0), (record.value, 1)].map(|(bytes, at)| match (bytes, record.shown[at]) {
            (None, _) => String::new(),
            (Some(bytes), DataFormat::Bytes) => cell(&text(bytes, formats.parts[at])),
            (Some(json), DataFormat::Json(_)) => match serde_json::from_slice(json) {
                Ok(Value::String(text)) => cell(&text),
                Ok(Value::Number(_)) => String::from_utf8_lossy(json).into_owned(),
                _ => quote_csv_text(&String::from_utf8_lossy(json)),
            },
        });

    let header = |header: &ottla_client::RecordHeader| {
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

    let time = (record.timestamp >= 0).then(|| TimeFormat::Utc.text(record.timestamp));
    format!(
        "{},{},{},{key},{value},{}\r\n",
        record.partition,
        record.offset,
        time.unwrap_or_default(),
        headers.unwrap_or_default()
    )
}
