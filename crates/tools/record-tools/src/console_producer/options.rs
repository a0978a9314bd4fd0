//! Defines the arguments of `kafka-console-producer` and builds the request from them.
//!
//! Invariant: omitted flags fall back to the properties or the client defaults. Kafka's tool has
//! its own defaults, which perform worse on slow connections; `KAFKA_CLI_COMPAT` restores them.
//! Source: `ConsoleProducer.ConsoleProducerOptions`.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, optional_value, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client::{ClientConfig, ClientKind};
use ottla_schema::SchemaType;
use ottla_wire::common::suggest;
use ottla_wire::protocol::batch::RecordHeader;

use super::generate::{self, GenerateOptions};
use super::reader::LineReader;
use super::schemas::{self, Schemas};
use super::source::{self, STDIN};
use super::split::InputSplitter;
use super::template_reader::TemplateReader;
use crate::schema_options;
use crate::template::Field;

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
    setting("timeout", "linger.ms", "1000", FlagKind::Long),
    setting("request-required-acks", "acks", "-1", FlagKind::Text),
    setting(
        "request-timeout-ms",
        "request.timeout.ms",
        "1500",
        FlagKind::Int,
    ),
    setting("message-send-max-retries", "retries", "3", FlagKind::Int),
    setting(
        "retry-backoff-ms",
        "retry.backoff.ms",
        "100",
        FlagKind::Long,
    ),
    setting(
        "socket-buffer-size",
        "send.buffer.bytes",
        "102400",
        FlagKind::Int,
    ),
    setting(
        "max-memory-bytes",
        "buffer.memory",
        "33554432",
        FlagKind::Long,
    ),
    setting("batch-size", "batch.size", "16384", FlagKind::Int),
    setting(
        "max-partition-memory-bytes",
        "batch.size",
        "16384",
        FlagKind::Int,
    ),
    setting(
        "metadata-expiry-ms",
        "metadata.max.age.ms",
        "300000",
        FlagKind::Long,
    ),
    setting("max-block-ms", "max.block.ms", "60000", FlagKind::Long),
];

const READER_PROPERTY_HELP: &str = "Set a line reader property. Can be repeated. The properties and their defaults:\n  \
     parse.key=false            a line is key, separator, value\n  \
     key.separator=\\t\n  \
     parse.headers=false        headers come first: h1:v1,h2:v2\n  \
     headers.delimiter=\\t       ends the headers\n  \
     headers.separator=,        between two headers; a regular expression\n  \
     headers.key.separator=:\n  \
     null.marker=               this text stands for null, as a key, value or header value\n  \
     ignore.error=false         true: a line without separators is a value";

pub(crate) fn command() -> Command {
    let command = args::command("kafka-console-producer", "Send records to a topic")
        .long_about(
            "Send records to a Kafka topic. By default, each line of standard input becomes one \
             record. Use --file to send whole files, --input values for JSON documents and arrays, \
             --input csv for spreadsheets, and --input json to import the consumer's JSON \
             output.\n\nInput is streamed. If a record is invalid, the records before it are still \
             sent, and the error names its line. The command waits for the brokers to acknowledge \
             all records, and fails if any of them was not delivered.",
        )
        .args(connection_args())
        .next_help_heading("Records")
        .args([
            value("topic", "TOPIC", "Topic to send to").long_help(
                "Topic to send to. With --input json, it overrides the topic in each record",
            ),
            file("file", "Send a file as one record").long_help(
                "Send a file as one record. Can be repeated; '-' is standard input. With --input \
                 or --delimiter, the file is split into records instead",
            ),
            value(
                "input",
                "FORMAT",
                "Input format: lines, values (JSON), csv or json",
            )
            .value_parser(["lines", "values", "csv", "json"])
            .long_help(
                "Input format: lines, values (JSON), csv or json. 'lines' sends each line. \
                 'values' sends each JSON document, or each element of an array. 'csv' sends each \
                 row as a JSON object of strings, unless a schema gives the types. 'json' imports \
                 the output of the consumer's --output json: objects with a value, and optionally \
                 a key, headers, topic, partition and timestamp [default: lines]",
            ),
            value(
                "delimiter",
                "TEXT",
                "Split records at this text instead of newlines",
            )
            .long_help(
                "Split records at this text instead of newlines. Accepts escapes such as \\n, \\t, \
                 \\0 and \\x1e. With --input csv, it sets the column separator, which is otherwise \
                 detected",
            ),
            value(
                "key-field",
                "FIELD",
                "Use this JSON field or CSV column as the key",
            )
            .long_help(
                "Use this JSON field or CSV column as the key. Use dots for nested fields, as in \
                 customer.id. A record without it is an error",
            ),
            value("header-line", "N", "Line number of the CSV header").long_help(
                "Line number of the CSV header. Earlier lines are skipped [default: detected]",
            ),
            value(
                "reader-property",
                "NAME=VALUE",
                "Set a line reader property, such as parse.key=true",
            )
            .long_help(READER_PROPERTY_HELP),
            file("reader-config", "Read line reader properties from a file").long_help(
                "Read line reader properties from a file. --reader-property takes precedence",
            ),
            value(
                "format",
                "TEMPLATE",
                "Parse lines with a template, such as '%k:%s'",
            )
            .long_help(
                "Parse lines with a template, such as '%k:%s'. The tokens are those of kcat -f: %s \
                 value, %k key, %h headers (a=1,b=2), %t topic, %p partition, %T timestamp in \
                 milliseconds; %o is ignored. A field ends at the text that follows it in the \
                 template",
            ),
            value("key", "KEY", "Key for all records"),
            value("header", "NAME:VALUE", "Add a header to all records")
                .long_help("Add a header to all records. Can be repeated"),
            flag("tombstone", "Delete keys by sending null values").long_help(
                "Delete keys by sending null values. Each input line is a key. With --key, only \
                 that key is deleted and no input is read",
            ),
            value("partition", "N", "Send all records to this partition").long_help(
                "Send all records to this partition [default: chosen by the partitioner]",
            ),
            flag("repartition", "Ignore the partitions in --input json").long_help(
                "Ignore the partitions in --input json. The partitioner chooses them by key \
                 instead",
            ),
            value("timestamp", "TIME", "Timestamp for all records").long_help(
                "Timestamp for all records. Accepts epoch milliseconds, a date and time, or a \
                 relative time such as -2h [default: now]",
            ),
            value(
                "line-reader",
                "CLASS",
                "Kafka or Confluent line reader class",
            )
            .hide(true),
            value(
                "property",
                "NAME=VALUE",
                "Deprecated alias for --reader-property",
            )
            .hide(true),
        ])
        .next_help_heading("Test data")
        .args(generate::args())
        .next_help_heading("Schemas")
        .args(schemas::args())
        .next_help_heading("Producer")
        .args([
            flag("sync", "Wait for each record before sending the next"),
            value(
                "request-required-acks",
                "ACKS",
                "Required acknowledgements: all, 1 or 0 (acks)",
            ),
            optional_value(
                "compression-codec",
                "CODEC",
                "Compress with gzip, snappy, lz4, zstd or none",
            )
            .long_help(
                "Compress with gzip, snappy, lz4, zstd or none. Without a value, gzip is used \
                 (compression.type)",
            ),
            value(
                "batch-size",
                "BYTES",
                "Maximum batch size per partition (batch.size)",
            ),
            value(
                "timeout",
                "MS",
                "Time to wait for a batch to fill (linger.ms)",
            )
            .long_help(
                "Time to wait for a batch to fill, in milliseconds (linger.ms). A duration with a \
                 unit, such as 5s, limits the wait for the cluster instead (max.block.ms)",
            ),
            value(
                "message-send-max-retries",
                "N",
                "Number of retries for a failed request (retries)",
            ),
            value(
                "retry-backoff-ms",
                "MS",
                "Delay between retries (retry.backoff.ms)",
            ),
            value(
                "request-timeout-ms",
                "MS",
                "Request timeout (request.timeout.ms)",
            ),
            value(
                "max-block-ms",
                "MS",
                "Timeout for metadata and buffer space (max.block.ms)",
            ),
            value(
                "max-memory-bytes",
                "BYTES",
                "Buffer size for unsent records (buffer.memory)",
            ),
            value(
                "metadata-expiry-ms",
                "MS",
                "Metadata refresh interval (metadata.max.age.ms)",
            ),
            value(
                "socket-buffer-size",
                "BYTES",
                "TCP send buffer size (send.buffer.bytes)",
            ),
            value(
                "max-partition-memory-bytes",
                "BYTES",
                "Deprecated alias for --batch-size",
            )
            .hide(true),
        ])
        .next_help_heading("Connection")
        .args([
            value("command-property", "NAME=VALUE", "Set a producer property")
                .long_help("Set a producer property. Overrides --command-config. Can be repeated"),
            value(
                "producer-property",
                "NAME=VALUE",
                "Deprecated alias for --command-property",
            )
            .hide(true),
            file("producer.config", "Deprecated alias for --command-config").hide(true),
        ])
        .after_help(
            "Examples:\n  kafka-console-producer --bootstrap-server localhost:9092 --topic orders \
             < orders.txt\n  kafka-console-producer --bootstrap-server localhost:9092 --topic \
             orders --file order.json\n  kafka-console-producer --bootstrap-server localhost:9092 \
             --topic orders --input csv --key-field id < orders.csv\n  kafka-console-producer \
             --bootstrap-server localhost:9092 --topic orders --reader-property \
             parse.key=true\n  kafka-console-producer --bootstrap-server localhost:9092 --topic \
             orders --schema-registry http://localhost:8081\n  kafka-console-producer \
             --bootstrap-server localhost:9092 --topic orders --key 17 --tombstone",
        );
    args::with_general_args(command)
}

/// The format of standard input.
#[derive(Clone, Debug)]
pub(super) enum Input {
    Lines(Box<LineReader>),
    Template(Box<TemplateReader>),
    /// Each line is the key of a record to delete.
    Keys,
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
    /// The topic of all records. JSON records may name their own.
    pub(super) topic: Option<String>,
    /// Whether a missing topic is an error, even if the brokers would create it.
    pub(super) needs_topic: bool,
    /// Whether the command is `ottla produce`.
    pub(super) is_short: bool,
    pub(super) input: Input,
    /// The input files. Several are allowed only if each file is sent as one record.
    pub(super) paths: Vec<String>,
    /// How to split the input, if not by lines.
    pub(super) split: Option<InputSplitter>,
    /// Whether to warn about input that does not look line-delimited.
    pub(super) checks_lines: bool,
    pub(super) schemas: Option<Schemas>,
    pub(super) sync: bool,
    pub(super) key: Option<Bytes>,
    pub(super) headers: Vec<RecordHeader>,
    pub(super) partition: Option<i32>,
    /// Whether JSON records are partitioned by key, ignoring their own partition field.
    pub(super) repartition: bool,
    /// The record timestamp override, in Unix milliseconds.
    pub(super) timestamp: Option<i64>,
}

/// Renamed flags as (new, old) pairs. The two names are mutually exclusive.
const RENAMED_FLAGS: [(&str, &str); 3] = [
    ("command-config", "producer.config"),
    ("command-property", "producer-property"),
    ("reader-property", "property"),
];

/// Prints a deprecation notice: to standard output in compatibility mode only, like Kafka.
fn print_deprecation(session: &mut Session, notice: &str) -> anyhow::Result<()> {
    if session.compat() {
        writeln!(session.out, "Warning: {notice}")?;
    } else if !session.quiet() {
        session.warn(notice);
    }
    Ok(())
}

pub(super) fn check_flag_conflicts(session: &mut Session, options: &Options) -> anyhow::Result<()> {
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
            print_deprecation(
                session,
                &format!(
                    "--{old} is deprecated and will be removed in a future version. Use --{new} \
                     instead."
                ),
            )?;
        }
    }
    if options.has("max-partition-memory-bytes") {
        let notice = "--max-partition-memory-bytes is deprecated and will be removed in Apache \
                      Kafka 5.0. Use --batch-size instead.";
        print_deprecation(session, notice)?;
    }
    connect::check_addresses(session, options, "bootstrap-server")?;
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
    if options.has("repartition") && !is_json {
        return Err(Usage::new(
            "--repartition works only with --input json; lines have no partitions of their own",
        )
        .into());
    }
    options.conflict("repartition", &["partition"])?;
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

fn warn_unknown_properties(session: &mut Session, properties: &BTreeMap<String, String>) {
    if !session.compat() {
        for name in properties
            .keys()
            .filter(|name| !READER_PROPERTIES.contains(&name.as_str()))
        {
            match suggest::closest(name, READER_PROPERTIES.iter().copied()) {
                Some(near) => session.warn(format_args!(
                    "the line reader has no property {name}; did you mean {near}?"
                )),
                None => session.warn(format_args!("the line reader has no property {name}")),
            }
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
        self.split.is_none() && self.paths == [STDIN]
    }

    /// Parses the arguments. `confluents` is the schema type when run as a Confluent tool.
    pub(super) fn read(
        session: &mut Session,
        options: &Options,
        confluents: Option<SchemaType>,
    ) -> anyhow::Result<ProducerArgs> {
        let named_class = options.value("line-reader")?;
        let confluents = named_class.map_or(confluents, |class| {
            schema_options::format_of_class(class, "Reader")
        });
        let reader_class = named_class.unwrap_or(LINE_READER);
        if reader_class != LINE_READER && confluents.is_none() {
            let failure = Failure::new(format!("unknown line reader '{reader_class}'")).advise(
                format!("use {LINE_READER}, or Confluent's Avro, Protobuf or JSON Schema reader"),
            );
            return Err(failure.into());
        }
        let mut of_reader = reader_properties(session, options)?;
        let split = InputSplitter::read(options)?;
        let generation = GenerateOptions::read(options)?;
        let model = generation.as_ref().map(|generation| &generation.model);
        let schemas = Schemas::read(session, options, &mut of_reader, confluents, model)?;
        warn_unknown_properties(session, &of_reader);
        let key = options
            .value("key")?
            .map(|key| Bytes::copy_from_slice(key.as_bytes()));
        let mut topic = options.value("topic")?.map(str::to_owned);
        let input = if let Some(generation) = generation {
            Input::Generated(Box::new(generation))
        } else if options.last("input") == Some("json") {
            Input::Json
        } else if let Some(template) = options.value("format")? {
            let marker = properties(options, "reader-property", "property")
                .last()
                .map(|(_, marker)| marker);
            let reader = TemplateReader::new(template)?.with_null_marker(marker.as_deref());
            for (flag, field) in [
                ("key", Field::Key),
                ("topic", Field::Topic),
                ("partition", Field::Partition),
                ("timestamp", Field::Timestamp),
            ] {
                if options.has(flag) && reader.reads(field) {
                    return Err(Usage(format!(
                        "--{flag} cannot be used with {}, which takes it from each line",
                        field.token()
                    ))
                    .into());
                }
            }
            Input::Template(Box::new(reader))
        } else if options.has("tombstone") {
            if key.is_some() {
                Input::OneTombstone
            } else {
                Input::Keys
            }
        } else {
            let reader = LineReader::new(&of_reader, session.compat())?;
            // The reader creates the records, so its `topic` property applies.
            topic = of_reader.get("topic").cloned();
            if reader.parses_keys() && key.is_some() {
                return Err(Usage::new(
                    "--key cannot be used with parse.key=true, which takes the key from each line",
                )
                .into());
            }
            Input::Lines(Box::new(reader))
        };
        if let Some(flag) = split
            .as_ref()
            .and_then(InputSplitter::value_flag)
            .filter(|_| input.has_fields() || of_reader.contains_key("null.marker"))
        {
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
            && !session.compat();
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
            topic,
            is_short: options.is_short(),
            needs_topic: options.is_short() && !options.has("create"),
            input,
            paths: paths.into_iter().map(str::to_owned).collect(),
            split,
            checks_lines: wants_notices && !options.has("input"),
            schemas,
            sync: options.has("sync"),
            key,
            headers,
            partition,
            repartition: options.has("repartition"),
            timestamp,
        })
    }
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
    // Small numbers are milliseconds, as used in tests. Ten digits look like epoch seconds.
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

/// Returns the producer's configuration from its flags, properties, files and the environment.
pub(super) fn producer_config(
    session: &mut Session,
    options: &Options,
) -> anyhow::Result<ClientConfig> {
    let compat = session.compat();
    let mut builder = connect::client_builder(
        session,
        options,
        ClientKind::Producer,
        ["command-config", "producer.config"],
    )?;
    for (name, value) in properties(options, "command-property", "producer-property") {
        builder = builder.property(name, value);
    }
    match options.value("compression-codec")? {
        Some("") => builder = builder.flag("compression.type", "gzip"),
        Some(codec) => builder = builder.flag("compression.type", codec),
        // In Kafka's tool, the flag is the only way to set the compression.
        None if compat => builder = builder.flag("compression.type", "none"),
        None => {}
    }
    for PropertyFlag {
        flag,
        property,
        kind,
        ..
    } in PROPERTY_FLAGS
    {
        let value = match kind {
            FlagKind::Int => options
                .parsed::<i32>(flag)?
                .map(|number| number.to_string()),
            FlagKind::Long => options
                .parsed::<i64>(flag)?
                .map(|number| number.to_string()),
            FlagKind::Text => options.value(flag)?.map(str::to_owned),
        };
        if let Some(value) = value {
            builder = builder.flag(*property, value);
        }
    }
    let mut config = builder
        .build()
        .map_err(ConnectError::from)?
        .or_default("client.id", "console-producer")
        .map_err(ConnectError::from)?;
    if compat {
        for PropertyFlag {
            property,
            kafka_default,
            ..
        } in PROPERTY_FLAGS
        {
            config = config
                .or_default(property, kafka_default)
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
