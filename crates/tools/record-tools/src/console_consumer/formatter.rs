//! Formatters, which turn a record into the bytes to print.
//!
//! Invariant: each field is copied only once, into the buffer that is written out. Source:
//! `DefaultMessageFormatter`, `LoggingMessageFormatter`, `NoOpMessageFormatter`.

mod columns;
mod json;
mod table;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;

use columns::Columns;
pub(super) use columns::named_deserializers;
pub(super) use json::JsonLines;
use table::RecordTable;

use ottla_cli::exit::Usage;
use ottla_cli::terminal::mark_trusted_bytes;
use ottla_wire::common::suggest;

use super::coordinator_records::Kind;
use super::deserializer::Deserializer;
use super::format_error::FormatError;
use super::terminal_style::TerminalStyle;
use crate::template::{self, Field, Part};
use crate::to_print::PrintableRecord;

#[derive(Clone, Debug)]
pub(crate) enum Formatter {
    Default(Columns),
    /// Prints like `Default`, and also writes a line to the log.
    Logging(Columns),
    /// Prints the metadata of each record above its value.
    Verbose(Columns),
    /// Prints one line of metadata above each value, cut to the width of the terminal.
    WithHeading(Columns, usize),
    Table(Columns, RecordTable),
    NoOp,
    Coordinator(Kind, &'static [u8]),
    Json(JsonLines),
    /// Prints records using a template, whose fields are formatted by `Columns`.
    Template(Vec<Part>, Columns),
}

const PACKAGE: &str = "org.apache.kafka.tools.consumer.";
const NAMES: [&str; 7] = [
    "DefaultMessageFormatter",
    "GroupMetadataMessageFormatter",
    "LoggingMessageFormatter",
    "NoOpMessageFormatter",
    "OffsetsMessageFormatter",
    "ShareGroupMessageFormatter",
    "TransactionLogMessageFormatter",
];

pub const PROPERTY_NAMES: [&str; 13] = [
    "print.timestamp",
    "print.partition",
    "print.offset",
    "print.delivery",
    "print.epoch",
    "print.headers",
    "print.key",
    "print.value",
    "key.separator",
    "line.separator",
    "headers.separator",
    "null.literal",
    "timestamp.format",
];

/// Returns the names of all formatters, for help texts.
pub fn names() -> String {
    NAMES.join(", ")
}

impl Formatter {
    /// Creates a formatter by class name. The package is optional, since it varies between Kafka
    /// versions. With `kafka_quirks`, it is required except for the default formatter, and the
    /// formatter behaves exactly like Kafka's.
    pub(crate) fn new(
        class: &str,
        properties: &BTreeMap<String, String>,
        kafka_quirks: bool,
        warn: &mut dyn FnMut(String),
    ) -> anyhow::Result<Formatter> {
        let name = match class.strip_prefix(PACKAGE) {
            Some(name) => Some(name),
            None if kafka_quirks => Some(class).filter(|class| *class == NAMES[0]),
            // Older versions of Kafka have these classes in packages below `kafka`.
            None if class.starts_with("kafka.") => class.rsplit(['.', '$']).next(),
            None => Some(class),
        };

        // Kafka writes these records without a separator.
        let line_end: &[u8] = if kafka_quirks { b"" } else { b"\n" };
        let coordinator = |kind| Formatter::Coordinator(kind, line_end);

        Ok(match name.unwrap_or_default() {
            "DefaultMessageFormatter" => {
                Formatter::Default(Columns::new(properties, kafka_quirks, warn)?)
            }
            "LoggingMessageFormatter" => {
                Formatter::Logging(Columns::new(properties, kafka_quirks, warn)?)
            }
            "NoOpMessageFormatter" => Formatter::NoOp,
            "OffsetsMessageFormatter" => coordinator(Kind::Offsets),
            "GroupMetadataMessageFormatter" => coordinator(Kind::GroupMetadata),
            "ShareGroupMessageFormatter" => coordinator(Kind::ShareGroup),
            "TransactionLogMessageFormatter" => coordinator(Kind::TransactionLog),
            _ if kafka_quirks => return Err(Usage::new(class).into()),
            _ => {
                let near = suggest::closest(class.rsplit('.').next().unwrap_or(class), NAMES);
                let near = near
                    .map(|near| format!("; did you mean {near}?"))
                    .unwrap_or_default();
                return Err(Usage(format!("unknown formatter '{class}'{near}")).into());
            }
        })
    }

    /// Creates a formatter from a `kcat -f` template. As in kcat, nulls print nothing by default.
    pub(super) fn from_template(
        template: &str,
        mut properties: BTreeMap<String, String>,
        kafka_quirks: bool,
        warn: &mut dyn FnMut(String),
    ) -> anyhow::Result<Formatter> {
        let parts =
            template::parse(template).map_err(|reason| Usage(format!("--format: {reason}")))?;

        let is_column_property = |key: &str| {
            key.starts_with("print.") || matches!(key, "key.separator" | "line.separator")
        };
        if let Some(key) = properties.keys().find(|key| is_column_property(key)) {
            return Err(Usage(format!(
                "{key} cannot be used with --format, which defines the output"
            ))
            .into());
        }

        let null_header = properties
            .get("null.literal")
            .map_or(template::NULL_HEADER, String::as_str)
            .as_bytes()
            .to_vec();
        properties.entry("null.literal".to_owned()).or_default();

        // The template comes from the user, so its colour codes may reach the terminal unescaped.
        let parts = parts
            .into_iter()
            .map(|part| match &part {
                Part::Text(text) => Part::Text(mark_trusted_bytes(text)),
                Part::Field(_) => part,
            })
            .collect();

        let mut columns = Columns::new(&properties, kafka_quirks, warn)?;
        columns.null_header = null_header;
        Ok(Formatter::Template(parts, columns))
    }

    pub(super) fn verbose(
        mut properties: BTreeMap<String, String>,
        warn: &mut dyn FnMut(String),
    ) -> anyhow::Result<Formatter> {
        for (name, default) in [
            ("print.key", "true"),
            ("print.headers", "true"),
            ("timestamp.format", "local"),
        ] {
            properties
                .entry(name.to_owned())
                .or_insert_with(|| default.to_owned());
        }
        Ok(Formatter::Verbose(Columns::new(&properties, false, warn)?))
    }

    /// Turns the default formatter into a table. A pipe has no `screen_width`.
    pub(super) fn into_table(self, screen_width: Option<usize>) -> Formatter {
        match self {
            Formatter::Default(columns) => {
                Formatter::Table(columns, RecordTable::new(screen_width))
            }
            other => other,
        }
    }

    /// Makes the default formatter print the position, time and key above each value.
    pub(super) fn with_heading(self, screen_width: Option<usize>) -> Formatter {
        match self {
            Formatter::Default(columns) => {
                Formatter::WithHeading(columns, screen_width.unwrap_or(usize::MAX))
            }
            other => other,
        }
    }

    fn columns_mut(&mut self) -> Option<&mut Columns> {
        match self {
            Formatter::Default(columns)
            | Formatter::Logging(columns)
            | Formatter::Verbose(columns)
            | Formatter::WithHeading(columns, _)
            | Formatter::Table(columns, _)
            | Formatter::Template(_, columns) => Some(columns),
            Formatter::NoOp | Formatter::Coordinator(..) | Formatter::Json(_) => None,
        }
    }

    /// Returns whether a tombstone is printed exactly like an empty value.
    pub(super) fn hides_tombstones(&self) -> bool {
        let Formatter::Template(parts, columns) = self else {
            return false;
        };

        let has = |field| parts.contains(&Part::Field(field));
        columns.null_literal.is_empty()
            && has(Field::Value)
            && !has(Field::ValueLength)
            && !has(Field::ValueLengthBytes)
    }

    /// Returns whether keys are printed, and whether values are.
    pub(super) fn printed(&self) -> [bool; 2] {
        match self {
            Formatter::Default(columns)
            | Formatter::Logging(columns)
            | Formatter::Verbose(columns) => [columns.key, columns.value],
            Formatter::Template(parts, _) => {
                [Field::Key, Field::Value].map(|field| parts.contains(&Part::Field(field)))
            }
            Formatter::Json(_) | Formatter::WithHeading(..) | Formatter::Table(..) => [true; 2],
            Formatter::NoOp | Formatter::Coordinator(..) => [false; 2],
        }
    }

    /// Returns whether this is a template with lengths, which can carry arbitrary bytes.
    pub(super) fn prints_lengths(&self) -> bool {
        let Formatter::Template(parts, _) = self else {
            return false;
        };

        [
            Field::KeyLength,
            Field::ValueLength,
            Field::ValueLengthBytes,
        ]
        .iter()
        .any(|field| parts.contains(&Part::Field(*field)))
    }

    /// Enables printing schema ids after `id_separator`. With `hides_header_values`, header values
    /// are printed only if they have a deserializer, as in Confluent's formatters.
    pub(super) fn show_schemas(&mut self, id_separator: Option<&str>, hides_header_values: bool) {
        if let Some(columns) = self.columns_mut() {
            columns.id_separator =
                id_separator.map(|separator| mark_trusted_bytes(separator.as_bytes()));
            columns.hides_header_values =
                hides_header_values && columns.headers_deserializer.is_none();
        }
    }

    /// Enables human-readable keys, values and headers. Templates are not affected.
    pub(super) fn enable_pretty_output(&mut self, has_color: bool, is_terminal: bool) {
        if let Some(columns) = self.columns_mut() {
            columns.style = Some(TerminalStyle::new(has_color, is_terminal));
        }
    }

    /// Starts each record with its topic, if the output is human-readable.
    pub(super) fn show_topics(&mut self) {
        if let Some(columns) = self.columns_mut() {
            columns.topic = true;
        }
    }

    /// Prepares for `--select` results, which replace the values and need no deserializer.
    pub(super) fn show_selections(&mut self) {
        if let Formatter::Json(json) = self {
            json.deserializers[1] = None;
        } else if let Some(columns) = self.columns_mut() {
            columns
                .value_deserializer
                .take_if(|deserializer| !deserializer.is_byte_encoding());
        }
    }

    /// Returns the deserializers of keys, values and headers.
    pub(crate) fn deserializers(&self) -> [Option<Deserializer>; 3] {
        match self {
            Formatter::Default(columns)
            | Formatter::Logging(columns)
            | Formatter::Verbose(columns)
            | Formatter::WithHeading(columns, _)
            | Formatter::Table(columns, _)
            | Formatter::Template(_, columns) => [
                columns.key_deserializer,
                columns.value_deserializer,
                columns.headers_deserializer,
            ],
            Formatter::Json(json) => json.deserializers,
            Formatter::NoOp | Formatter::Coordinator(..) => [None; 3],
        }
    }

    /// Appends the formatted record. After an error, `out` may hold a part of it.
    pub(crate) fn write(
        &self,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        match self {
            Formatter::Default(columns) => columns.write(record, out),
            Formatter::Verbose(columns) => columns.write_verbose(record, out),
            Formatter::WithHeading(columns, width) => {
                columns.write_with_heading(record, *width, out)
            }
            Formatter::Table(columns, table) => table.write(columns, record, out),
            Formatter::Template(parts, columns) => parts.iter().try_for_each(|part| match part {
                Part::Text(text) => {
                    out.extend_from_slice(text);
                    Ok(())
                }
                Part::Field(field) => columns.field(*field, record, out),
            }),
            Formatter::Logging(columns) => {
                columns.write(record, out)?;
                let text = |bytes: Option<&[u8]>| {
                    bytes.map_or(Cow::from("null"), |bytes| {
                        String::from_utf8_lossy(bytes).into_owned().into()
                    })
                };
                tracing::info!(
                    "{}:{}, key:{}, value:{}",
                    record.timestamp_type.name(),
                    record.timestamp,
                    text(record.key),
                    text(record.value)
                );

                Ok(())
            }
            Formatter::NoOp => Ok(()),
            Formatter::Coordinator(kind, line_end) => {
                let key = record.key.map(Bytes::copy_from_slice);
                let value = record.value.map(Bytes::copy_from_slice);
                kind.write(record.offset, key.as_ref(), value.as_ref(), line_end, out)
            }
            Formatter::Json(json) => json.write(record, out),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::consumer::{ConsumerRecord, RecordHeader, TimestampType};

    fn record() -> ConsumerRecord {
        let header = |key: &'static str, value: Option<&'static str>| RecordHeader {
            key: key.into(),
            value: value.map(Into::into),
        };
        ConsumerRecord {
            topic: "t".into(),
            partition: 2,
            offset: 7,
            leader_epoch: Some(3),
            timestamp: 1_700_000_000_000,
            timestamp_type: TimestampType::CreateTime,
            key: Some("k".into()),
            value: None,
            headers: vec![header("a", Some("x")), header("b", None)],
        }
    }

    fn properties(pairs: &[&str]) -> BTreeMap<String, String> {
        pairs
            .iter()
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    fn text(pairs: &[&str], compat: bool) -> String {
        let formatter = Formatter::new(
            "DefaultMessageFormatter",
            &properties(pairs),
            compat,
            &mut |_| {},
        )
        .unwrap();
        let mut out = Vec::new();
        formatter
            .write(&PrintableRecord::from(&record()), &mut out)
            .unwrap();
        String::from_utf8(out).unwrap()
    }

    const ALL: [&str; 7] = [
        "print.timestamp=true",
        "print.partition=TRUE",
        "print.offset= true",
        "print.delivery=true",
        "print.epoch=true",
        "print.headers=true",
        "print.key=true",
    ];

    #[test]
    fn columns_are_in_kafkas_order() {
        assert_eq!(text(&[], false), "null\n");
        assert_eq!(
            text(&ALL, false),
            "CreateTime:1700000000000\tPartition:2\tOffset:7\tDelivery:NOT_PRESENT\tEpoch:3\ta:x,b:null\tk\tnull\n"
        );
        assert!(text(&ALL, true).contains("\tEpoch:NOT_PRESENT\t"));
    }

    #[test]
    fn template_controls_the_output() {
        let text = |template: &str, pairs: &[&str]| {
            let formatter =
                Formatter::from_template(template, properties(pairs), false, &mut |_| {})
                    .map_err(|error| error.to_string())?;
            let mut out = Vec::new();
            formatter
                .write(&PrintableRecord::from(&record()), &mut out)
                .unwrap();
            Ok::<_, String>(String::from_utf8(out).unwrap())
        };
        assert_eq!(
            text("%t [%p] %o %T: %k(%K)=%s(%S) %h\\n", &[]),
            Ok("t [2] 7 1700000000000: k(1)=(-1) a=x,b=NULL\n".into())
        );
        assert_eq!(
            text("%s %h", &["null.literal=NULL", "headers.separator=;"]),
            Ok("NULL a=x;b=NULL".into())
        );
        assert_eq!(
            text("%T", &["timestamp.format=utc"]),
            Ok("2023-11-14T22:13:20.000Z".into())
        );
        assert_eq!(
            text("%s", &["print.key=true"]),
            Err("print.key cannot be used with --format, which defines the output".into())
        );
        assert!(
            text("%x", &[])
                .unwrap_err()
                .starts_with("--format: unknown token %x")
        );
    }

    #[test]
    fn separators_and_the_null_literal_can_be_chosen() {
        let chosen = [
            "print.key=true",
            "print.headers=true",
            "key.separator=|",
            "line.separator=;",
            "headers.separator=+",
            "null.literal=",
        ];
        assert_eq!(text(&chosen, false), "a:x+b:|k|;");
        assert_eq!(text(&["print.key=true", "print.value=false"], false), "k\n");
        assert_eq!(text(&["print.value=yes"], false), "");

        let readable = [
            "print.timestamp=true",
            "print.value=false",
            "timestamp.format=utc",
        ];
        assert_eq!(
            text(&readable, false),
            "CreateTime:2023-11-14T22:13:20.000Z\n"
        );
        assert_eq!(text(&readable, true), "CreateTime:1700000000000\n");
    }

    #[test]
    fn null_literal_is_deserialized_only_in_compat_mode() {
        let integer =
            ["value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer"];
        assert_eq!(text(&integer, false), "null\n");
        assert_eq!(text(&integer, true), "1853189228\n");
    }

    #[test]
    fn names_that_are_not_known_are_refused() {
        let error = |class: &str, pairs: &[&str]| {
            Formatter::new(class, &properties(pairs), false, &mut |_| {})
                .unwrap_err()
                .to_string()
        };
        assert_eq!(
            error("NoOpMesageFormatter", &[]),
            "unknown formatter 'NoOpMesageFormatter'; did you mean NoOpMessageFormatter?"
        );
        assert!(
            error("DefaultMessageFormatter", &["key.deserializer=x"])
                .starts_with("unknown deserializer 'x'; use one of Boolean")
        );

        let mut warnings = Vec::new();
        Formatter::new(
            "DefaultMessageFormatter",
            &properties(&["print.keys=true"]),
            false,
            &mut |warning| warnings.push(warning),
        )
        .unwrap();
        assert_eq!(
            warnings,
            ["the formatter has no property 'print.keys'; did you mean print.key?"]
        );
    }
}
