//! Prints the default formatter's columns and a template's fields, per the formatter properties.

use std::collections::BTreeMap;

use ottla_cli::exit::Usage;
use ottla_cli::output::{Elide, cut};
use ottla_cli::terminal::mark_trusted_bytes;
use ottla_cli::time::TimeFormat;
use ottla_wire::common::suggest;

use super::PROPERTY_NAMES;
use crate::console_consumer::deserializer::{self, Deserializer, append};
use crate::console_consumer::format_error::FormatError;
use crate::console_consumer::terminal_style::TerminalStyle;
use crate::readable::Layout;
use crate::record_row::{one_line, time_text};
use crate::template::Field;
use crate::to_print::{DataFormat, PrintableRecord};

/// The default formatter, which prints the chosen columns in a fixed order.
#[derive(Clone, Debug)]
pub(crate) struct Columns {
    /// Whether a terminal shows each record's topic.
    pub(super) topic: bool,
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    pub(super) key: bool,
    pub(super) value: bool,
    key_separator: Vec<u8>,
    line_separator: Vec<u8>,
    headers_separator: Vec<u8>,
    pub(super) null_literal: Vec<u8>,
    /// What a template prints for a header without a value.
    pub(super) null_header: Vec<u8>,
    pub(super) key_deserializer: Option<Deserializer>,
    pub(super) value_deserializer: Option<Deserializer>,
    pub(super) headers_deserializer: Option<Deserializer>,
    time_format: TimeFormat,
    /// The separator before a schema id, if ids are printed.
    pub(super) id_separator: Option<Vec<u8>>,
    pub(super) hides_header_values: bool,
    pub(super) style: Option<TerminalStyle>,
    /// Mimic Kafka: never print leader epochs, and pass the null literal through the deserializer.
    kafka_quirks: bool,
}

impl Columns {
    /// Reads the formatter properties. With `kafka_quirks`, unknown properties and
    /// `timestamp.format` are silently ignored.
    pub(crate) fn new(
        properties: &BTreeMap<String, String>,
        kafka_quirks: bool,
        warn: &mut dyn FnMut(String),
    ) -> anyhow::Result<Columns> {
        let shown = |key: &str, default| {
            properties
                .get(key)
                .map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
        };
        let bytes = |key: &str, default: &str| {
            properties
                .get(key)
                .map_or(default, String::as_str)
                .as_bytes()
                .to_vec()
        };

        let [key_deserializer, value_deserializer, headers_deserializer] =
            named_deserializers(properties, kafka_quirks, warn)?;
        if !kafka_quirks {
            let prefixes = [
                "key.deserializer",
                "value.deserializer",
                "headers.deserializer",
                "header.deserializer",
            ];
            let is_known = |key: &str| {
                PROPERTY_NAMES.contains(&key)
                    || prefixes.iter().any(|prefix| key.starts_with(prefix))
            };

            for key in properties.keys().filter(|key| !is_known(key)) {
                let near = suggest::closest(key, PROPERTY_NAMES.iter().copied())
                    .map(|near| format!("; did you mean {near}?"))
                    .unwrap_or_default();
                warn(format!("the formatter has no property '{key}'{near}"));
            }
        }

        let time_format = match properties.get("timestamp.format").filter(|_| !kafka_quirks) {
            Some(text) => TimeFormat::parse(text)
                .map_err(|reason| Usage(format!("timestamp.format: {reason}")))?,
            None => TimeFormat::default(),
        };

        Ok(Columns {
            topic: false,
            timestamp: shown("print.timestamp", false),
            partition: shown("print.partition", false),
            offset: shown("print.offset", false),
            delivery: shown("print.delivery", false),
            epoch: shown("print.epoch", false),
            headers: shown("print.headers", false),
            key: shown("print.key", false),
            value: shown("print.value", true),
            key_separator: mark_trusted_bytes(&bytes("key.separator", "\t")),
            line_separator: mark_trusted_bytes(&bytes("line.separator", "\n")),
            headers_separator: bytes("headers.separator", ","),
            null_literal: bytes("null.literal", "null"),
            null_header: Vec::new(),
            key_deserializer,
            value_deserializer,
            headers_deserializer,
            time_format,
            id_separator: None,
            hides_header_values: false,
            style: None,
            kafka_quirks,
        })
    }

    pub(super) fn write(
        &self,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        // Count the remaining columns, since the last one is followed by a different separator.
        let mut left = [
            self.timestamp,
            self.partition,
            self.offset,
            self.delivery,
            self.epoch,
            self.headers,
            self.key,
            self.value,
        ]
        .into_iter()
        .filter(|shown| *shown)
        .count();
        let mut end_column = |out: &mut Vec<u8>| {
            left -= 1;
            out.extend_from_slice(if left == 0 {
                &self.line_separator
            } else {
                &self.key_separator
            });
        };

        if self.topic
            && let Some(style) = &self.style
        {
            style.label(&format!("{}  ", record.topic), out);
        }

        if self.timestamp {
            append(out, format_args!("{}:", record.timestamp_type.name()));
            self.time(record.timestamp, out);
            end_column(out);
        }

        if self.partition {
            append(out, format_args!("Partition:{}", record.partition));
            end_column(out);
        }

        if self.offset {
            append(out, format_args!("Offset:{}", record.offset));
            end_column(out);
        }

        if self.delivery {
            match record.delivery_count {
                Some(count) => append(out, format_args!("Delivery:{count}")),
                None => out.extend_from_slice(b"Delivery:NOT_PRESENT"),
            }
            end_column(out);
        }

        if self.epoch {
            match record.leader_epoch.filter(|_| !self.kafka_quirks) {
                Some(epoch) => append(out, format_args!("Epoch:{epoch}")),
                None => out.extend_from_slice(b"Epoch:NOT_PRESENT"),
            }
            end_column(out);
        }

        if self.headers {
            if record.headers.is_empty() {
                out.extend_from_slice(b"NO_HEADERS");
            }
            for (index, header) in record.headers.iter().enumerate() {
                if index > 0 {
                    out.extend_from_slice(&self.headers_separator);
                }
                Deserializer::String.write(&header.key, out)?;
                out.push(b':');
                let value = header
                    .value
                    .as_deref()
                    .filter(|_| !self.hides_header_values);
                self.column(self.headers_deserializer, value, Layout::OneLine, out)?;
            }
            end_column(out);
        }

        let [key_format, value_format] = *record.shown;
        if self.key {
            self.column(self.key_deserializer, record.key, Layout::OneLine, out)?;
            if self.key_deserializer.is_none() {
                self.schema_id(key_format, &self.null_literal, out);
            }
            end_column(out);
        }

        if self.value {
            self.column(self.value_deserializer, record.value, Layout::Indented, out)?;
            self.schema_id(value_format, b"null", out);
            end_column(out);
        }
        Ok(())
    }

    /// Appends one dim line with the position, time and key, and then the value.
    pub(super) fn write_with_heading(
        &self,
        record: &PrintableRecord<'_>,
        screen_width: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let mut facts = vec![
            format!("partition {}", record.partition),
            format!("offset {}", record.offset),
            time_text(record.timestamp, false),
        ];
        if self.topic {
            facts.insert(0, record.topic.to_owned());
        }
        if record.value.is_none() {
            facts.push("tombstone".to_owned());
        }
        if let Some(key) = record.key {
            // A pipe does not get the key, so a key that does not fit must not fail here either.
            let text = self.text(self.key_deserializer, record.key);
            let text = one_line(text.as_deref().unwrap_or(key), true);
            facts.push(format!("key {text}"));
        }

        if let Some(style) = &self.style {
            style.label(&cut(&facts.join("  "), screen_width, Elide::End), out);
            out.push(b'\n');
        }
        self.write_value(record, out)
    }

    /// Appends a line for the position and time, the key and each header, and then the value.
    pub(super) fn write_verbose(
        &self,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let plain = TerminalStyle::default();
        let style = self.style.as_ref().unwrap_or(&plain);

        let PrintableRecord {
            topic,
            partition,
            offset,
            timestamp,
            ..
        } = *record;
        let tombstone = if record.value.is_none() {
            "  tombstone"
        } else {
            ""
        };
        let time = self.time_format.text(timestamp);
        let heading = format!("{topic}  partition {partition}  offset {offset}  {time}{tombstone}");
        style.label(&heading, out);
        out.push(b'\n');

        if self.key && record.key.is_some() {
            style.label("key: ", out);
            let key = self.text(self.key_deserializer, record.key)?;
            style.write(&key, Layout::OneLine, out);
            out.push(b'\n');
        }
        for header in record.headers.iter().filter(|_| self.headers) {
            style.label("header: ", out);
            style.write(&header.key, Layout::OneLine, out);
            out.push(b'=');
            let value = self.text(self.headers_deserializer, header.value.as_deref())?;
            style.write_header(&value, out);
            out.push(b'\n');
        }

        if self.value {
            self.write_value(record, out)?;
        }
        out.push(b'\n');
        Ok(())
    }

    fn write_value(
        &self,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        self.column(self.value_deserializer, record.value, Layout::Indented, out)?;
        self.schema_id(record.shown[1], b"null", out);
        out.push(b'\n');
        Ok(())
    }

    fn schema_id(&self, shown: DataFormat, missing: &[u8], out: &mut Vec<u8>) {
        let Some(separator) = &self.id_separator else {
            return;
        };

        out.extend_from_slice(separator);
        match shown {
            DataFormat::Json(Some(id)) => append(out, format_args!("{id}")),
            DataFormat::Json(None) | DataFormat::Bytes => out.extend_from_slice(missing),
        }
    }

    fn time(&self, ms: i64, out: &mut Vec<u8>) {
        match self.time_format {
            TimeFormat::Millis => append(out, format_args!("{ms}")),
            _ => out.extend_from_slice(self.time_format.text(ms).as_bytes()),
        }
    }

    pub(super) fn field(
        &self,
        field: Field,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        match field {
            Field::Topic => out.extend_from_slice(record.topic.as_bytes()),
            Field::Partition => append(out, format_args!("{}", record.partition)),
            Field::Offset => append(out, format_args!("{}", record.offset)),
            Field::Key => self.bytes(self.key_deserializer, record.key, out)?,
            Field::KeyLength => append(out, format_args!("{}", length(record.key))),
            Field::Value => self.bytes(self.value_deserializer, record.value, out)?,
            Field::ValueLength => append(out, format_args!("{}", length(record.value))),
            Field::ValueLengthBytes => {
                out.extend_from_slice(&(length(record.value) as i32).to_be_bytes())
            }
            Field::Date if self.time_format == TimeFormat::Millis => append(
                out,
                format_args!("{}", TimeFormat::Local.text(record.timestamp)),
            ),
            Field::Timestamp | Field::Date => self.time(record.timestamp, out),
            Field::Headers => {
                for (index, header) in record.headers.iter().enumerate() {
                    if index > 0 {
                        out.extend_from_slice(&self.headers_separator);
                    }
                    Deserializer::String.write(&header.key, out)?;
                    out.push(b'=');
                    match header.value.as_deref() {
                        None => out.extend_from_slice(&self.null_header),
                        value => self.bytes(self.headers_deserializer, value, out)?,
                    }
                }
            }
        }

        Ok(())
    }

    /// Appends a key, a value or a header's value, styled if it goes to a terminal.
    fn column(
        &self,
        deserializer: Option<Deserializer>,
        bytes: Option<&[u8]>,
        layout: Layout,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match (&self.style, deserializer, bytes) {
            (Some(style), None, Some(bytes)) => {
                style.write(bytes, layout, out);
                Ok(())
            }
            (Some(style), Some(Deserializer::Schemaless(_) | Deserializer::Mixed), Some(_)) => {
                style.write(&self.text(deserializer, bytes)?, layout, out);
                Ok(())
            }
            _ => self.bytes(deserializer, bytes, out),
        }
    }

    /// Returns the deserialized bytes, or the null literal.
    pub(super) fn text(
        &self,
        deserializer: Option<Deserializer>,
        bytes: Option<&[u8]>,
    ) -> Result<Vec<u8>, FormatError> {
        let mut text = Vec::new();
        self.bytes(deserializer, bytes, &mut text)?;
        Ok(text)
    }

    /// Appends the deserialized bytes, or the null literal.
    fn bytes(
        &self,
        deserializer: Option<Deserializer>,
        bytes: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match (deserializer, bytes) {
            (Some(deserializer), None) if self.kafka_quirks => {
                deserializer.write(&self.null_literal, out)
            }
            (Some(deserializer), Some(bytes)) => deserializer.write(bytes, out),
            (_, bytes) => {
                out.extend_from_slice(bytes.unwrap_or(&self.null_literal));
                Ok(())
            }
        }
    }
}

/// Returns the configured key, value and header deserializers.
pub(crate) fn named_deserializers(
    properties: &BTreeMap<String, String>,
    kafka_quirks: bool,
    warn: &mut dyn FnMut(String),
) -> anyhow::Result<[Option<Deserializer>; 3]> {
    let mut deserializer = |key: &str| -> anyhow::Result<Option<Deserializer>> {
        let Some(class) = properties.get(key) else {
            return Ok(None);
        };
        if !kafka_quirks {
            return Ok(Some(deserializer::named(class)?));
        }

        // Kafka's tool continues and prints the bytes unchanged.
        let found = Deserializer::parse(class, true);
        if found.is_none() {
            warn(format!("Unable to instantiate a deserializer from {class}"));
        }
        Ok(found)
    };

    let headers_deserializer = match deserializer("headers.deserializer")? {
        // Also accept the singular spelling, which appears in Kafka's help text.
        None if !kafka_quirks => deserializer("header.deserializer")?,
        found => found,
    };

    Ok([
        deserializer("key.deserializer")?,
        deserializer("value.deserializer")?,
        headers_deserializer,
    ])
}
