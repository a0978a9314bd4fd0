//! Reads the arguments of `kafka-console-producer`: what to send, and how to configure the client.
//!
//! Invariant: omitted flags fall back to the properties or the client defaults. Kafka's tool has
//! its own defaults, which perform worse on slow connections; `KAFKA_CLI_COMPAT` restores them.
//! Source: `ConsoleProducer.ConsoleProducerOptions`.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client_core::producer::ProducerRecord;
use ottla_client_core::{ClientConfig, ClientKind, Profile};
use ottla_operations::placement::Partitioner;
use ottla_schema::SchemaType;
use ottla_wire::common::suggest;
use ottla_wire::protocol::batch::RecordHeader;

use super::behavior::Behavior;
use super::generate::GenerateOptions;
use super::pacer;
use super::reader::LineReader;
use super::schemas::Schemas;
use super::source::{self, STDIN};
use super::split::InputSplitter;
use super::template_reader::TemplateReader;
use crate::schema_options;
use crate::template::Field;
use FlagKind::{Int, Long, Text};

/// Kafka's only line reader.
const LINE_READER: &str = "org.apache.kafka.tools.LineMessageReader";

pub const READER_PROPERTIES: &[&str] = &[
    "topic",
    "parse.key",
    "key.separator",
    "parse.headers",
    "headers.delimiter",
    "headers.separator",
    "headers.key.separator",
    "ignore.error",
    "null.marker",
];

/// The format of standard input.
#[derive(Clone, Debug)]
pub(super) enum Input {
    Lines(Box<LineReader>),
    Template(Box<TemplateReader>),
    /// Each line is the key of a record to delete.
    Keys,
    /// Records as the consumer exports them with `--output json`.
    Json,
    /// Send one tombstone, without reading standard input.
    OneTombstone,
    /// Generate the records, without reading standard input.
    Generated(Box<GenerateOptions>),
}

impl Input {
    /// Returns whether a line is parsed into fields or is a key, rather than being the value.
    pub(super) fn has_fields(&self) -> bool {
        match self {
            Input::Lines(reader) => reader.parses_keys() || reader.parses_headers(),
            Input::Template(_) | Input::Keys => true,
            Input::Json | Input::OneTombstone | Input::Generated(_) => false,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ProducerArgs {
    pub(super) behavior: Behavior,
    /// The topic of all records. JSON records may name their own.
    pub(super) topic: Option<String>,
    /// Whether a missing topic is an error, even if the brokers would create it.
    pub(super) needs_topic: bool,
    /// Whether the command is `ottla produce`.
    pub(super) is_short: bool,
    pub(super) is_dry_run: bool,
    pub(super) input: Input,
    /// The input files. Several are allowed only if each file is sent as one record.
    pub(super) paths: Vec<String>,
    /// How to split the input, if not by lines.
    pub(super) split: Option<InputSplitter>,
    /// Whether to warn about input that does not look line-delimited.
    pub(super) checks_lines: bool,
    pub(super) schemas: Option<Schemas>,
    pub(super) sync: bool,
    /// The records per second of input that is read. The generator keeps to its own rate.
    pub(super) rate: Option<f64>,
    pub(super) prints_offsets: bool,
    pub(super) key: Option<Bytes>,
    pub(super) headers: Vec<RecordHeader>,
    pub(super) partition: Option<i32>,
    /// Whether JSON records are partitioned by key, ignoring their own partition field.
    pub(super) repartition: bool,
    /// Whether to check that imported keys go to the partitions in which their topic has them.
    pub(super) checks_placement: bool,
    /// The record timestamp override, in Unix milliseconds.
    pub(super) timestamp: Option<i64>,
}

/// Renamed flags as (new, old) pairs. The two names are mutually exclusive.
const RENAMED_FLAGS: [(&str, &str); 3] = [
    ("command-config", "producer.config"),
    ("command-property", "producer-property"),
    ("reader-property", "property"),
];

/// Checks that the flags fit together, and warns about deprecated ones.
pub(super) fn check_flags(
    session: &mut Session,
    options: &Options,
    behavior: Behavior,
) -> anyhow::Result<()> {
    let names_topics = options
        .values("format")
        .iter()
        .any(|template| template.contains("%t"));
    if options.last("input") != Some("json") && !names_topics {
        options.require("topic")?;
    }

    for (new, old) in RENAMED_FLAGS {
        if options.has(new) && options.has(old) {
            return Err(Usage(format!(
                "Options --{new} and --{old} cannot be specified together."
            ))
            .into());
        }
    }

    for (new, old) in [RENAMED_FLAGS[1], RENAMED_FLAGS[0], RENAMED_FLAGS[2]] {
        if options.has(old) {
            let notice = format!(
                "--{old} is deprecated and will be removed in a future version. Use --{new} \
                 instead."
            );
            print_deprecation(session, behavior, &notice)?;
        }
    }
    if options.has("max-partition-memory-bytes") {
        let notice = "--max-partition-memory-bytes is deprecated and will be removed in Apache \
                      Kafka 5.0. Use --batch-size instead.";
        print_deprecation(session, behavior, notice)?;
    }

    connect::check_addresses(session, options.value("bootstrap-server")?)?;
    check_input_flags(options)
}

fn print_deprecation(
    session: &mut Session,
    behavior: Behavior,
    notice: &str,
) -> anyhow::Result<()> {
    if behavior.prints_deprecations_to_stdout {
        writeln!(session.out, "Warning: {notice}")?;
    } else if !session.quiet() {
        session.warn(notice);
    }
    Ok(())
}

/// Rejects flags that belong to different input formats.
fn check_input_flags(options: &Options) -> anyhow::Result<()> {
    let is_json = options.last("input") == Some("json");
    for lines_only in [
        "reader-property",
        "property",
        "reader-config",
        "tombstone",
        "format",
    ] {
        if is_json && options.has(lines_only) {
            return Err(Usage(format!(
                "--{lines_only} is for lines, and cannot be used with --input json"
            ))
            .into());
        }
    }
    for json_only in ["repartition", "keep-partitions"] {
        if options.has(json_only) && !is_json {
            return Err(Usage(format!(
                "--{json_only} works only with --input json; lines have no partitions of their own"
            ))
            .into());
        }
    }

    options.conflict("repartition", &["partition"])?;
    options.conflict("keep-partitions", &["partition", "repartition"])?;
    options.conflict(
        "tombstone",
        &["reader-property", "property", "reader-config"],
    )?;
    options.conflict("format", &["reader-config", "tombstone"])?;
    if options.has("format")
        && properties(options, "reader-property", "property").any(|(name, _)| name != "null.marker")
    {
        return Err(Usage::new(
            "--format and --reader-property cannot be used together, except for null.marker",
        )
        .into());
    }
    Ok(())
}

fn key_value(argument: &str) -> (String, String) {
    let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
    (name.to_owned(), value.to_owned())
}

/// Returns all values of a flag and of its former name.
fn properties<'a>(
    options: &'a Options,
    new: &str,
    old: &str,
) -> impl Iterator<Item = (String, String)> + use<'a> {
    options
        .values(new)
        .into_iter()
        .chain(options.values(old))
        .map(key_value)
}

/// Returns the name=value pairs for the line reader.
fn reader_properties(
    session: &mut Session,
    options: &Options,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut merged = BTreeMap::new();
    if let Some(path) = options.value("reader-config")? {
        merged.extend(connect::properties_file(session, path)?);
    }
    if let Some(topic) = options.value("topic")? {
        merged.insert("topic".to_owned(), topic.to_owned());
    }

    merged.extend(properties(options, "reader-property", "property"));
    Ok(merged)
}

fn warn_of_unused_properties(session: &mut Session, properties: &BTreeMap<String, String>) {
    for name in properties.keys() {
        let switch = match name.as_str() {
            "key.separator" => "parse.key",
            "headers.delimiter" | "headers.separator" | "headers.key.separator" => "parse.headers",
            name => name,
        };
        if !properties.contains_key(switch) {
            session
                .warn_unless_scripted(format_args!("{name} has no effect without {switch}=true"));
        }

        if READER_PROPERTIES.contains(&name.as_str()) {
            continue;
        }
        match suggest::closest(name, READER_PROPERTIES.iter().copied()) {
            Some(similar) => session.warn(format_args!(
                "the line reader has no property {name}; did you mean {similar}?"
            )),
            None => session.warn(format_args!("the line reader has no property {name}")),
        }
    }
}

impl ProducerArgs {
    /// Describes a record's input location for error messages. `number` is 1-based.
    pub(super) fn place(&self, number: u64) -> String {
        match &self.split {
            Some(split) if split.is_one_record_per_file() => {
                source::name(&self.paths[number as usize - 1]).to_owned()
            }
            _ if matches!(self.input, Input::Generated(_)) => format!("record {number}"),
            _ => format!("line {number}"),
        }
    }

    pub(super) fn reads_stdin_lines(&self) -> bool {
        self.split.is_none() && self.paths == [STDIN] && !matches!(self.input, Input::OneTombstone)
    }

    pub(super) fn has_value_serializer(&self) -> bool {
        self.schemas
            .as_ref()
            .is_some_and(|schemas| schemas.serializers[1].is_some())
    }

    /// Returns a record without a value, with the fields that the flags set for all records.
    pub(super) fn base_record(&self) -> ProducerRecord<'_> {
        ProducerRecord {
            topic: self.topic.as_deref().unwrap_or_default(),
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: None,
            headers: &self.headers,
        }
    }

    /// Validates all input files up front and returns their total known size. `max_bytes` limits
    /// files that are sent as a single record.
    pub(super) fn check_files(&self, max_bytes: Option<usize>) -> Result<u64, Failure> {
        if matches!(self.input, Input::Generated(_) | Input::OneTombstone) {
            return Ok(0);
        }

        let sends_whole_files = self
            .split
            .as_ref()
            .is_some_and(InputSplitter::is_one_record_per_file);
        let mut total = 0;
        for path in &self.paths {
            let size = source::size(path)?.unwrap_or(0);
            if sends_whole_files
                && let Some(max) = max_bytes
                && size > max as u64
            {
                let message = format!(
                    "{} has {size} bytes, but max.request.size limits a record to {max}",
                    source::name(path)
                );
                let advice = "raise it with --command-property, or split the file with --input";
                return Err(Failure::new(message).advise(advice));
            }
            total += size;
        }
        Ok(total)
    }

    /// Parses the arguments. `confluent_format` is the schema type when run as a Confluent tool.
    pub(super) fn read(
        session: &mut Session,
        options: &Options,
        behavior: Behavior,
        confluent_format: Option<SchemaType>,
    ) -> anyhow::Result<ProducerArgs> {
        let confluent_format = match options.value("line-reader")? {
            Some(class) => line_reader_format(class)?,
            None => confluent_format,
        };

        let mut reader_config = reader_properties(session, options)?;
        let split = InputSplitter::read(options)?;
        let generation = GenerateOptions::read(options)?;
        let model = generation.as_ref().map(|generation| &generation.model);
        let schemas = Schemas::read(
            session,
            options,
            &mut reader_config,
            confluent_format,
            model,
        )?;
        // `Schemas::read` has removed the properties that it knows.
        if behavior.explains_mistakes {
            warn_of_unused_properties(session, &reader_config);
        }

        let key = options
            .value("key")?
            .map(|key| Bytes::copy_from_slice(key.as_bytes()));
        let mut topic = options.value("topic")?.map(str::to_owned);
        let input = if let Some(generation) = generation {
            Input::Generated(Box::new(generation))
        } else if options.last("input") == Some("json") {
            Input::Json
        } else if let Some(template) = options.value("format")? {
            Input::Template(Box::new(template_reader(options, template)?))
        } else if options.has("tombstone") {
            if key.is_some() {
                Input::OneTombstone
            } else {
                Input::Keys
            }
        } else {
            let reader = LineReader::new(&reader_config, behavior.always_splits_headers_by_regex)?;
            // The reader creates the records, so its `topic` property applies.
            topic = reader_config.get("topic").cloned();
            if reader.parses_keys() && key.is_some() {
                return Err(Usage::new(
                    "--key cannot be used with parse.key=true, which takes the key from each line",
                )
                .into());
            }
            Input::Lines(Box::new(reader))
        };

        let parses_lines = input.has_fields() || reader_config.contains_key("null.marker");
        if parses_lines && let Some(flag) = split.as_ref().and_then(InputSplitter::value_flag) {
            return Err(Usage(format!(
                "{flag} cannot be combined with --format, --tombstone, parse.key, parse.headers or \
                 null.marker"
            ))
            .into());
        }

        let paths = if options.has("file") {
            options.values("file")
        } else {
            vec![STDIN]
        };
        let wants_notices = (options.is_short() || session.terminals.stderr)
            && !session.quiet()
            && behavior.explains_mistakes;

        let headers = options
            .values("header")
            .into_iter()
            .map(parse_header)
            .collect::<Result<_, _>>()?;
        let partition: Option<i32> = options.parsed("partition")?;
        if let Some(partition) = partition.filter(|partition| *partition < 0) {
            return Err(Usage(format!(
                "--partition takes a number from 0, not {partition}"
            ))
            .into());
        }
        let timestamp = options
            .value("timestamp")?
            .map(parse_timestamp)
            .transpose()?;

        Ok(ProducerArgs {
            behavior,
            topic,
            is_short: options.is_short(),
            is_dry_run: options.has("dry-run"),
            needs_topic: options.is_short() && !options.has("create"),
            input,
            paths: paths.into_iter().map(str::to_owned).collect(),
            split,
            checks_lines: wants_notices && !options.has("input"),
            schemas,
            sync: options.has("sync"),
            rate: pacer::read_rate(options)?.filter(|_| !options.has("generate")),
            prints_offsets: options.has("print-offsets"),
            key,
            headers,
            partition,
            repartition: options.has("repartition"),
            checks_placement: options.last("input") == Some("json")
                && behavior.checks_destination
                && partition.is_none()
                && !options.has("keep-partitions"),
            timestamp,
        })
    }
}

/// Returns the schema type of a Confluent line reader class, or `None` for Kafka's line reader.
fn line_reader_format(class: &str) -> Result<Option<SchemaType>, Failure> {
    let format = schema_options::format_of_class(class, "Reader");
    if format.is_none() && class != LINE_READER {
        let advice =
            format!("use {LINE_READER}, or Confluent's Avro, Protobuf or JSON Schema reader");
        return Err(Failure::new(format!("unknown line reader '{class}'")).advise(advice));
    }
    Ok(format)
}

/// Parses `--format`, and rejects flags for the fields that the template reads from each line.
fn template_reader(options: &Options, template: &str) -> Result<TemplateReader, Usage> {
    // `check_input_flags` allows no other reader property than `null.marker` with a template.
    let marker = properties(options, "reader-property", "property")
        .last()
        .map(|(_, marker)| marker);
    let reader = TemplateReader::new(template)?.with_null_marker(marker.as_deref());

    for (flag, field) in [
        ("key", Field::Key),
        ("topic", Field::Topic),
        ("partition", Field::Partition),
        ("timestamp", Field::Timestamp),
        ("timestamp", Field::Date),
    ] {
        if options.has(flag) && reader.reads(field) {
            return Err(Usage(format!(
                "--{flag} cannot be used with {}, which takes it from each line",
                field.token()
            )));
        }
    }
    Ok(reader)
}

fn parse_header(text: &str) -> Result<RecordHeader, Usage> {
    let Some((key, value)) = text.split_once(':') else {
        return Err(Usage(format!("--header takes NAME:VALUE, not '{text}'")));
    };
    Ok(RecordHeader {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
    })
}

/// Parses any number of milliseconds since 1970, or a date and time.
fn parse_timestamp(text: &str) -> Result<i64, Usage> {
    // Small numbers are milliseconds, as used in tests. A number of ten digits looks like epoch
    // seconds, so it is left to `parse_time`, which explains that mistake.
    if let Ok(ms @ 0..1_000_000_000) = text.parse::<u32>() {
        return Ok(i64::from(ms));
    }

    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64);
    let moment =
        time::parse_time(text, now).map_err(|reason| Usage(format!("--timestamp: {reason}")))?;

    if moment < 0 {
        return Err(Usage(format!(
            "--timestamp '{text}' is before 1970; Kafka timestamps cannot be negative"
        )));
    }
    Ok(moment)
}

/// A flag that sets a property of the producer.
struct PropertyFlag {
    flag: &'static str,
    property: &'static str,
    /// The value that Kafka's tool uses if the flag is missing.
    kafka_default: &'static str,
    /// The type of the value: a number of at most 32 or 64 bits, or text.
    kind: FlagKind,
}

#[derive(Clone, Copy)]
enum FlagKind {
    Int,
    Long,
    Text,
}

const fn setting(
    flag: &'static str,
    property: &'static str,
    kafka_default: &'static str,
    kind: FlagKind,
) -> PropertyFlag {
    PropertyFlag {
        flag,
        property,
        kafka_default,
        kind,
    }
}

/// If two flags set the same property, the one that is later in this list wins.
const PROPERTY_FLAGS: &[PropertyFlag] = &[
    setting("timeout", "linger.ms", "1000", Long),
    setting("request-required-acks", "acks", "-1", Text),
    setting("request-timeout-ms", "request.timeout.ms", "1500", Int),
    setting("message-send-max-retries", "retries", "3", Int),
    setting("retry-backoff-ms", "retry.backoff.ms", "100", Long),
    setting("socket-buffer-size", "send.buffer.bytes", "102400", Int),
    setting("max-memory-bytes", "buffer.memory", "33554432", Long),
    setting("batch-size", "batch.size", "16384", Int),
    setting("max-partition-memory-bytes", "batch.size", "16384", Int),
    setting("metadata-expiry-ms", "metadata.max.age.ms", "300000", Long),
    setting("max-block-ms", "max.block.ms", "60000", Long),
];

/// Returns the producer's configuration from its flags, properties, files and the environment.
pub(super) fn producer_config(
    session: &mut Session,
    options: &Options,
    behavior: Behavior,
) -> anyhow::Result<ClientConfig> {
    let mut builder = connect::client_builder(session, options.connection(), ClientKind::Producer)?;
    for (name, value) in properties(options, "command-property", "producer-property") {
        builder = builder.property(name, value);
    }

    // A dry run sends nothing, so a read-only profile allows it and no profile asks first.
    if options.has("dry-run") {
        let choose = connect::profile(session)?;
        builder = builder.profile_from(Arc::new(move |named, variable| {
            let profile = choose(named, variable)?;
            Ok(Profile {
                guard: None,
                ..profile
            })
        }));

        // An idempotent producer would ask the cluster for a producer id.
        builder = builder.flag("enable.idempotence", "false");
    }

    if let Some(partitioner) = options.last("partitioner").and_then(Partitioner::named) {
        builder = builder.flag("partitioner", partitioner.property);
    }

    match options.value("compression-codec")? {
        Some("") => builder = builder.flag("compression.type", "gzip"),
        Some(codec) => builder = builder.flag("compression.type", codec),
        // In Kafka's tool, the flag is the only way to set the compression.
        None if behavior.uses_kafka_defaults => builder = builder.flag("compression.type", "none"),
        None => {}
    }

    for setting in PROPERTY_FLAGS {
        let value = match setting.kind {
            Int => options
                .parsed::<i32>(setting.flag)?
                .map(|number| number.to_string()),
            Long => options
                .parsed::<i64>(setting.flag)?
                .map(|number| number.to_string()),
            Text => options.value(setting.flag)?.map(str::to_owned),
        };
        if let Some(value) = value {
            builder = builder.flag(setting.property, value);
        }
    }

    let mut config = builder
        .build()
        .map_err(ConnectError::from)?
        .or_default("client.id", "console-producer")
        .map_err(ConnectError::from)?;
    if behavior.uses_kafka_defaults {
        for setting in PROPERTY_FLAGS {
            config = config
                .or_default(setting.property, setting.kafka_default)
                .map_err(ConnectError::from)?;
        }
    }

    if options.has("sync") {
        // With `--sync` only one record is in flight, so lingering would only add latency.
        config = config
            .or_default("linger.ms", "0")
            .map_err(ConnectError::from)?;
    }

    session.print_config_warnings(config.warnings());
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_property_may_lack_its_value_and_hold_more_than_one_equals_sign() {
        assert_eq!(
            key_value("parse.key"),
            ("parse.key".to_owned(), String::new())
        );
        assert_eq!(
            key_value("key.separator==>"),
            ("key.separator".to_owned(), "=>".to_owned())
        );
    }

    #[test]
    fn timestamps_are_epoch_millis_or_dates() {
        assert_eq!(parse_timestamp("0"), Ok(0));
        assert_eq!(parse_timestamp("1700000000000"), Ok(1_700_000_000_000));
        assert_eq!(
            parse_timestamp("2026-01-31T08:30:00Z"),
            Ok(1_769_848_200_000)
        );
        assert!(parse_timestamp("soon").is_err());
        assert!(parse_timestamp("1960-01-01").is_err());
    }

    #[test]
    fn a_header_needs_its_colon() {
        let header_of = |text| parse_header(text).map(|header| (header.key, header.value));
        assert_eq!(header_of("a:b:c"), Ok(("a".into(), Some("b:c".into()))));
        assert_eq!(header_of("a:"), Ok(("a".into(), Some(Bytes::new()))));
        assert!(header_of("a").is_err());
    }
}
