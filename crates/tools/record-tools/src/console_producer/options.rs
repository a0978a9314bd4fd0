//! Turns the arguments of `kafka-console-producer` into its request. No other file reads a flag.
//!
//! Invariant: omitted flags fall back to the properties or the client defaults. Kafka's tool has
//! its own defaults, which perform worse on slow connections; `KAFKA_CLI_COMPAT` restores them.
//! Source: `ConsoleProducer.ConsoleProducerOptions`.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client_core::{ClientConfig, ClientKind, KeyPartitioner, Profile};
use ottla_generator::quickstarts;
use ottla_operations::placement::Partitioner;
use ottla_schema::SchemaType;
use ottla_serdes_core::{Part, Version};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::suggest;
use ottla_wire::protocol::batch::RecordHeader;

use super::behavior::Behavior;
use super::generate::{DEFAULT_RATE, Generation, GeneratorSource};
use super::pacer;
use super::reader::LineReader;
use super::request::{Input, MissingTopic, Request};
use super::schemas::{PartFlags, SchemaFlags, Schemas, number};
use super::serializers::Serializer;
use super::source::STDIN;
use super::split::{InputFormat, InputSplitter, SplitFlags};
use super::template_reader::TemplateReader;
use crate::schema_options::{self, PARTS, Properties, flag_name};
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

/// Renamed flags as (new, old) pairs. The two names are mutually exclusive.
const RENAMED_FLAGS: [(&str, &str); 3] = [
    ("command-config", "producer.config"),
    ("command-property", "producer-property"),
    ("reader-property", "property"),
];

/// The suffixes of the schema flags that have both a `key-` and a `value-` variant.
const KEY_VALUE_FLAGS: [&str; 5] = [
    "schema",
    "subject",
    "schema-version",
    "schema-id",
    "message",
];

/// The flags that cannot be combined with a template that reads the same field from each line.
const TEMPLATE_FIELDS: [(&str, Field); 5] = [
    ("key", Field::Key),
    ("topic", Field::Topic),
    ("partition", Field::Partition),
    ("timestamp", Field::Timestamp),
    ("timestamp", Field::Date),
];

/// Builds the request. `confluent_format` is the schema type when run as a Confluent tool.
pub(super) fn parse(
    session: &mut Session,
    options: &Options,
    confluent_format: Option<SchemaType>,
) -> anyhow::Result<Request> {
    let behavior = Behavior::new(session.compat(), options.is_short());
    check_flags(session, options, behavior)?;

    let confluent_format = match options.value("line-reader")? {
        Some(class) => line_reader_format(class)?,
        None => confluent_format,
    };

    let mut reader_config = Properties::new();
    if let Some(path) = options.value("reader-config")? {
        reader_config.extend(connect::properties_file(session, path)?);
    }
    let mut topic = options.value("topic")?.map(str::to_owned);
    reader_config.extend(topic.clone().map(|topic| ("topic".to_owned(), topic)));
    let typed_properties = [
        options.values("reader-property"),
        options.values("property"),
    ];
    reader_config.extend(typed_properties.into_iter().flatten().map(key_value));

    let format = options.last("input").and_then(InputFormat::named);
    let is_import = format == Some(InputFormat::Json);
    let mut paths = options.values("file");
    let split = InputSplitter::new(&SplitFlags {
        format,
        has_files: !paths.is_empty(),
        key_field: options.value("key-field")?,
        delimiter: options.value("delimiter")?,
        header_line: options.parsed("header-line")?,
        columns: options.value("columns")?,
    })?;
    if paths.is_empty() {
        paths.push(STDIN);
    }

    let key = options.value("key")?;
    let rate = options.parsed("rate")?.map(pacer::check_rate).transpose()?;
    let generation = match options.value("generate")? {
        Some(source) => {
            let sample = options.value("sample")?;
            let quickstart = quickstarts::find(source).ok().filter(|_| key.is_none());
            let default_key = quickstart.map(|quickstart| quickstart.key_field);
            let count: Option<u64> = options.parsed("count")?;

            Some(Generation {
                model: GeneratorSource::load(source, sample, options.encoding())?,
                key_field: options
                    .value("generate-key")?
                    .or(default_key)
                    .map(str::to_owned),
                has_fixed_key: key.is_some(),
                count,
                rate: rate.or(count.is_none().then_some(DEFAULT_RATE)),
                seed: options.parsed("seed")?,
            })
        }
        None => None,
    };

    let schema_flags = schema_flags(options, confluent_format)?;
    let schemas = Schemas::choose(
        session,
        options.connection(),
        &schema_flags,
        &mut reader_config,
        generation.as_ref().map(|generation| &generation.model),
    )?;
    // `Schemas::choose` has removed the properties that it knows.
    if behavior.explains_mistakes {
        // A file may be shared with other tools, which know more properties.
        let is_error = behavior.refuses_mistakes && !options.has("reader-config");
        check_reader_properties(session, &reader_config, is_error)?;
    }

    let input = if let Some(generation) = generation {
        Input::Generated(Box::new(generation))
    } else if is_import {
        Input::Json
    } else if let Some(template) = options.value("format")? {
        let marker = reader_config.get("null.marker").map(String::as_str);
        let reader = TemplateReader::new(template)?.with_null_marker(marker);
        let twice = |(flag, field): &&(&str, Field)| options.has(flag) && reader.reads(*field);
        if let Some((flag, field)) = TEMPLATE_FIELDS.iter().find(twice) {
            let token = field.token();
            let message =
                format!("--{flag} cannot be used with {token}, which takes it from each line");
            return Err(Usage(message).into());
        }
        Input::Template(Box::new(reader))
    } else if options.has("tombstone") {
        key.map_or(Input::Keys, |_| Input::OneTombstone)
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

    let headers = options.values("header").into_iter().map(parse_header);
    let headers = headers.collect::<Result<_, _>>()?;
    let partition = options
        .parsed("partition")?
        .map(check_partition)
        .transpose()?;
    let timestamp = options
        .value("timestamp")?
        .map(parse_timestamp)
        .transpose()?;

    let is_short = options.is_short();

    // A tombstone must find its key also if the properties make the producer ignore keys.
    let config = producer_config(session, options, behavior)?;
    let hashes_keys = KeyPartitioner::of(&config)
        .partition(Some(b"k"), 1)
        .is_some();
    let is_placed = partition.is_some() || (hashes_keys && config.is_set("partitioner"));
    let follows_topic = hashes_keys && (is_short || options.has("repartition"));
    let routes_keys = !is_placed && (follows_topic || options.has("tombstone"));

    let topic_configs = options.values("config").into_iter().map(parse_config);
    let topic_configs = topic_configs.collect::<Result<_, _>>()?;
    if is_short {
        options.require_used_with("config", &["create"])?;
    }

    Ok(Request {
        config,
        behavior,
        topic,
        missing_topic: match is_short {
            true if options.has("create") => MissingTopic::Create,
            true => MissingTopic::Fail,
            false => MissingTopic::AutoCreate,
        },
        topic_configs,
        allows_cleanup: options.has("allow-cleanup"),
        suggests_short_commands: is_short,
        is_dry_run: options.has("dry-run"),
        rate: rate.filter(|_| !matches!(input, Input::Generated(_))),
        input,
        paths: paths.into_iter().map(str::to_owned).collect(),
        split,
        checks_lines: is_short && format.is_none(),
        schemas,
        sync: options.has("sync"),
        prints_offsets: options.has("print-offsets"),
        key: key.map(|key| Bytes::copy_from_slice(key.as_bytes())),
        headers,
        partition,
        repartition: options.has("repartition"),
        checks_placement: is_import
            && behavior.checks_destination
            && partition.is_none()
            && !options.has("repartition")
            && !options.has("keep-partitions"),
        routes_keys,
        timestamp,
    })
}

/// Checks that the flags fit together, and warns about deprecated ones.
fn check_flags(session: &mut Session, options: &Options, behavior: Behavior) -> anyhow::Result<()> {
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

    let deprecated = [
        (RENAMED_FLAGS[1], "a future version"),
        (RENAMED_FLAGS[0], "a future version"),
        (RENAMED_FLAGS[2], "a future version"),
        (
            ("batch-size", "max-partition-memory-bytes"),
            "Apache Kafka 5.0",
        ),
    ];
    for ((new, old), release) in deprecated {
        if !options.has(old) {
            continue;
        }

        let notice =
            format!("--{old} is deprecated and will be removed in {release}. Use --{new} instead.");
        if behavior.prints_deprecations_to_stdout {
            writeln!(session.out, "Warning: {notice}")?;
        } else if !session.quiet() {
            session.warn(notice);
        }
    }

    connect::check_addresses(session, options.value("bootstrap-server")?)?;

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
    let properties = [
        options.values("reader-property"),
        options.values("property"),
    ];
    let mut names = properties
        .into_iter()
        .flatten()
        .map(|pair| key_value(pair).0);
    if options.has("format") && names.any(|name| name != "null.marker") {
        return Err(Usage::new(
            "--format and --reader-property cannot be used together, except for null.marker",
        )
        .into());
    }

    options.conflict("generate", &["file", "delimiter", "key-field"])?;
    options.conflict("key-field", &["key"])?;
    if options.has("file") && !options.stray().is_empty() {
        return Err(Usage::new("--file takes one file; repeat the flag for each file").into());
    }
    if options.has("tombstone") {
        options.conflict("key", &["file", "delimiter"])?;
    }
    if options.values("file").len() > 1 && (options.has("input") || options.has("delimiter")) {
        return Err(Usage::new(
            "--input and --delimiter read a single --file; run the command once per file",
        )
        .into());
    }

    for flag in ["sample", "generate-key", "count", "seed"] {
        options.require_used_with(flag, &["generate"])?;
    }
    options.conflict(
        "generate",
        &[
            "input",
            "format",
            "tombstone",
            "reader-property",
            "property",
            "reader-config",
        ],
    )?;
    options.conflict("generate-key", &["key"])?;
    Ok(())
}

fn key_value(argument: &str) -> (String, String) {
    let (name, value) = argument.split_once('=').unwrap_or((argument, ""));
    (name.to_owned(), value.to_owned())
}

/// Warns about the properties that have no effect, or with `is_error` fails at the first.
fn check_reader_properties(
    session: &mut Session,
    properties: &Properties,
    is_error: bool,
) -> Result<(), Usage> {
    for name in properties.keys() {
        let switch = match name.as_str() {
            "key.separator" => "parse.key",
            "headers.delimiter" | "headers.separator" | "headers.key.separator" => "parse.headers",
            name => name,
        };
        let is_known = READER_PROPERTIES.contains(&name.as_str());
        if is_known && properties.contains_key(switch) {
            continue;
        }

        let problem = match suggest::closest(name, READER_PROPERTIES.iter().copied()) {
            _ if is_known => format!("{name} has no effect without {switch}=true"),
            Some(similar) => {
                format!("the line reader has no property {name}; did you mean {similar}?")
            }
            None => format!("the line reader has no property {name}"),
        };
        if is_error {
            return Err(Usage(problem));
        } else if is_known {
            session.warn_unless_scripted(problem);
        } else {
            session.warn(problem);
        }
    }
    Ok(())
}

/// Reads the flags that decide how keys and values are encoded.
fn schema_flags(options: &Options, format: Option<SchemaType>) -> Result<SchemaFlags<'_>, Usage> {
    let has_file = options.has("key-schema") || options.has("value-schema");
    let folders = schema_options::search_paths(&options.values("schema-path"), has_file)?;

    options.conflict(
        "bare",
        &[
            "no-register",
            "key-subject",
            "value-subject",
            "key-schema-id",
            "value-schema-id",
        ],
    )?;
    for flag in ["bare", "no-register"] {
        if options.has(flag) && !has_file && format.is_none() {
            return Err(Usage(format!(
                "--{flag} needs --value-schema FILE or --key-schema FILE"
            )));
        }
    }
    let key_flags = KEY_VALUE_FLAGS.map(|name| flag_name(Part::Key, name));
    options.conflict("plain-keys", &key_flags.each_ref().map(String::as_str))?;

    let mut parts = <[PartFlags<'_>; 2]>::default();
    for (flags, part) in parts.iter_mut().zip(PARTS) {
        let [file, subject, version, id, message] =
            KEY_VALUE_FLAGS.map(|name| flag_name(part, name));
        let serializer = flag_name(part, "serializer");
        options.conflict(&version, &[file.as_str(), id.as_str()])?;
        options.conflict(&subject, &[id.as_str()])?;

        *flags = PartFlags {
            file: options.value(&file)?,
            subject: options.value(&subject)?,
            version: match options.value(&version)? {
                None => None,
                Some("latest") => Some(Version::Latest),
                Some(text) => Some(Version::Number(number(&format!("--{version}"), text)?)),
            },
            id: options
                .value(&id)?
                .map(|text| number(&format!("--{id}"), text))
                .transpose()?,
            message: options.value(&message)?,
            serializer: options
                .value(&serializer)?
                .map(|name| Serializer::parse(&format!("--{serializer}"), name))
                .transpose()?,
        };
    }

    let key = options.value("key")?;
    if let Some((serializer, key)) = parts[0].serializer.zip(key) {
        serializer
            .serialize(key.as_bytes())
            .map_err(|reason| Usage(format!("--key {reason}")))?;
    }

    let templates = options.values("format");
    Ok(SchemaFlags {
        parts,
        format,
        folders,
        is_bare: options.has("bare"),
        registers: !options.has("no-register"),
        has_plain_keys: options.has("plain-keys"),
        ignores_rules: options.has("ignore-rules"),
        input: options.last("input").and_then(InputFormat::named),
        sends_tombstones: options.has("tombstone"),
        has_fixed_key: key.is_some(),
        reads_keys: options.has("key-field") || templates.iter().any(|text| text.contains("%k")),
        follows_subjects: options.is_short(),
    })
}

fn check_partition(partition: i32) -> Result<i32, Usage> {
    if partition < 0 {
        return Err(Usage(format!(
            "--partition takes a number from 0, not {partition}"
        )));
    }
    Ok(partition)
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

fn parse_config(text: &str) -> Result<(String, String), Usage> {
    let Some((name, value)) = text.split_once('=') else {
        return Err(Usage(format!(
            "--config takes a topic config as NAME=VALUE, not '{text}'; for a client's properties \
             file, use --command-config"
        )));
    };
    Ok((name.to_owned(), value.to_owned()))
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

    let now = SystemClock::new().now_ms();
    let moment =
        time::parse_time(text, now).map_err(|reason| Usage(format!("--timestamp: {reason}")))?;

    if moment < 0 {
        return Err(Usage(format!(
            "--timestamp '{text}' is before 1970; Kafka timestamps cannot be negative"
        )));
    }
    Ok(moment)
}

/// The type of a flag's value: a number of at most 32 or 64 bits, or text.
#[derive(Clone, Copy)]
enum FlagKind {
    Int,
    Long,
    Text,
}

/// The flags that set a property of the producer: the flag, the property, the default of Kafka's
/// tool, and the type. If two flags set the same property, the later one in this list wins.
const PROPERTY_FLAGS: &[(&str, &str, &str, FlagKind)] = &[
    ("timeout", "linger.ms", "1000", Long),
    ("request-required-acks", "acks", "-1", Text),
    ("request-timeout-ms", "request.timeout.ms", "1500", Int),
    ("message-send-max-retries", "retries", "3", Int),
    ("retry-backoff-ms", "retry.backoff.ms", "100", Long),
    ("socket-buffer-size", "send.buffer.bytes", "102400", Int),
    ("max-memory-bytes", "buffer.memory", "33554432", Long),
    ("batch-size", "batch.size", "16384", Int),
    ("max-partition-memory-bytes", "batch.size", "16384", Int),
    ("metadata-expiry-ms", "metadata.max.age.ms", "300000", Long),
    ("max-block-ms", "max.block.ms", "60000", Long),
];

/// Returns the producer's configuration from its flags, properties, files and the environment.
fn producer_config(
    session: &mut Session,
    options: &Options,
    behavior: Behavior,
) -> anyhow::Result<ClientConfig> {
    let mut builder = connect::client_builder(session, options.connection(), ClientKind::Producer)?;
    let properties = ["command-property", "producer-property"].map(|flag| options.values(flag));
    for (name, value) in properties.into_iter().flatten().map(key_value) {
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

    for &(flag, property, _, kind) in PROPERTY_FLAGS {
        let value = match kind {
            Int => options
                .parsed::<i32>(flag)?
                .map(|number| number.to_string()),
            Long => options
                .parsed::<i64>(flag)?
                .map(|number| number.to_string()),
            Text => options.value(flag)?.map(str::to_owned),
        };
        if let Some(value) = value {
            builder = builder.flag(property, value);
        }
    }

    // The first default of a property applies.
    let mut defaults = vec![("client.id", "console-producer")];
    if behavior.uses_kafka_defaults {
        defaults.extend(
            PROPERTY_FLAGS
                .iter()
                .map(|&(_, name, value, _)| (name, value)),
        );
    }
    if options.has("sync") {
        // With `--sync` only one record is in flight, so lingering would only add latency.
        defaults.push(("linger.ms", "0"));
    }

    let mut config = builder.build().map_err(ConnectError::from)?;
    for (name, value) in defaults {
        config = config.or_default(name, value).map_err(ConnectError::from)?;
    }
    session.print_config_warnings(config.warnings());
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console_producer::flags;

    fn request(line: &str) -> Request {
        let line = format!("--bootstrap-server localhost:1 --topic t {line}");
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(flags::command(), &words, false).unwrap();
        parse(&mut Session::for_test(Properties::new()), &options, None).unwrap()
    }

    #[test]
    fn only_an_import_with_its_own_partitions_is_checked_against_the_topic() {
        for (line, is_checked) in [
            ("--input json", true),
            ("--input json --repartition", false),
            ("--input json --keep-partitions", false),
            ("--input json --partition 1", false),
            ("--input values", false),
        ] {
            assert_eq!(request(line).checks_placement, is_checked, "{line}");
        }
    }

    #[test]
    fn the_rate_of_generated_records_is_applied_once() {
        assert_eq!(request("--rate 5").rate, Some(5.0));

        let generated = request("--generate users --rate 5");
        let Input::Generated(generation) = &generated.input else {
            panic!("{:?}", generated.input);
        };
        assert_eq!((generated.rate, generation.rate), (None, Some(5.0)));
    }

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
