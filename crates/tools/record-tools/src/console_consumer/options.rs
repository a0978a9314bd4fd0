//! Defines the arguments of `kafka-console-consumer` and parses them into a request.
//!
//! Source: `ConsoleConsumerOptions`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{select, time};
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_operations::placement::Partitioner;
use ottla_schema::SchemaType;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::uuid::Uuid;

use super::client_properties::ClientProperties;
use super::filter::{self, Filter};
use super::formatter;
use super::mode::Mode;
use super::partitions::{PartitionChoice, Source};
use super::printing::parse_output_options;
use super::ranges::{self, OffsetRange};
use super::request::{
    ConsumerRequest, DEFAULT_CLIENT_ID, GroupRole, Latest, Remote, StartPosition,
};
use super::schemas;
use super::search::{self, Search};
use crate::partitioner_flag;
use crate::remote_options::{self, RemoteOptions};

const DEFAULT_LATEST_MB: usize = 1024;

pub(super) fn command() -> Command {
    let command = args::command("kafka-console-consumer", "Print records from topics")
        .long_about(
            "Read records from Kafka topics and print their values. By default, the command starts \
             at the end of each partition and waits for new records until you press Ctrl-C. Use \
             --from-beginning to include existing records, and --exit-at-end to stop after \
             them.\n\nOffsets are committed only if you name a consumer group. A terminal shows \
             JSON indented and binary data as hex, while a pipe gets the stored bytes. Use \
             --verbose to see keys, headers and timestamps, and --output json to export complete \
             records.",
        )
        .args(connection_args())
        .args([
            value(
                "command-property",
                "NAME=VALUE",
                "Set a consumer property (also -X)",
            )
            .long_help("Set a consumer property. Overrides --command-config. Can be repeated"),
            value(
                "consumer-property",
                "NAME=VALUE",
                "Deprecated alias for --command-property",
            )
            .hide(true),
            file("consumer.config", "Deprecated alias for --command-config")
                .alias("consumer-config")
                .hide(true),
        ])
        .args(remote_options::args(
            "Read from tiered storage, without a broker",
        ))
        .mut_args(|arg| arg.help_heading("Connection"))
        .next_help_heading("What to read")
        .args(source_args())
        .next_help_heading("Where to start and to end")
        .args(range_args())
        .next_help_heading("Which records to print")
        .args([
            flag("latest", "Print the current value of each key and exit").long_help(
                "Print the current value of each key and exit. Reads committed records from the \
                 beginning and keeps the last one per key in memory. Deleted keys and records \
                 without a key are omitted. Filters apply to the result",
            ),
            value(
                "latest-memory",
                "MB",
                "Memory limit for --latest [default: 1024]",
            ),
        ])
        .args(search::args())
        .args(filter::args())
        .next_help_heading("How to print")
        .args([
            flag("verbose", "Print metadata above each value").long_help(
                "Print metadata above each value. Shows the topic, partition, offset, timestamp, \
                 key and headers",
            ),
            value(
                "format",
                "TEMPLATE",
                "Print records with a template, such as '%k %s\\n'",
            )
            .long_help(
                "Print records with a template, such as '%k %s\\n'. The tokens are those of kcat \
                 -f: %t topic, %p partition, %o offset, %k key, %s value, %h headers, %T \
                 timestamp, %K and %S key and value length (-1 for null), %R value length as four \
                 bytes, %% a percent sign. %d is the timestamp as local time, or as the formatter \
                 property timestamp.format says. Accepts escapes such as \\n, \\t, \\x1f and \
                 \\037. No newline is added",
            ),
            value(
                "formatter-property",
                "NAME=VALUE",
                "Set a formatter property, such as print.key=true",
            )
            .long_help(
                "Set a formatter property, such as print.key=true. Can be repeated. These turn on \
                 columns, in this order: print.timestamp, print.partition, print.offset, \
                 print.delivery, print.epoch, print.headers, print.key, print.value (on by \
                 default). Other properties: timestamp.format (ms, utc, local or a pattern such as \
                 %H:%M:%S), key.separator [default: tab], line.separator [default: newline], \
                 headers.separator [default: comma], null.literal [default: null], \
                 key.deserializer, value.deserializer, headers.deserializer",
            ),
            value(
                "property",
                "NAME=VALUE",
                "Deprecated alias for --formatter-property",
            )
            .hide(true),
            file("formatter-config", "Read formatter properties from a file").long_help(
                "Read formatter properties from a file. --formatter-property takes precedence",
            ),
            value("formatter", "CLASS", "Message formatter class").long_help(format!(
                "Message formatter class [default: DefaultMessageFormatter]. One of: {}",
                formatter::names()
            )),
            value(
                "key-deserializer",
                "CLASS",
                "Key deserializer, such as long, hex or base64",
            ),
            value(
                "value-deserializer",
                "CLASS",
                "Value deserializer, such as long, hex, msgpack or protobuf",
            )
            .long_help(format!(
                "Value deserializer. One of: {}",
                super::deserializer::names()
            )),
            value(
                "headers-deserializer",
                "CLASS",
                "Header value deserializer, such as hex, or mixed for text and numbers",
            ),
            flag(
                "skip-message-on-error",
                "Skip records that cannot be printed",
            ),
            flag(
                "enable-systest-events",
                "Print shutdown_complete at the end",
            )
            .hide(true),
        ])
        .next_help_heading("Schemas")
        .args(schemas::args())
        .after_help(
            "Examples:\n  kafka-console-consumer --bootstrap-server localhost:9092 --topic orders \
             --from-beginning\n  kafka-console-consumer --bootstrap-server localhost:9092 --topic \
             orders --schema-registry http://localhost:8081\n  kafka-console-consumer \
             --bootstrap-server localhost:9092 --topic orders --tail 10 --exit-at-end --output \
             json\n  kafka-console-consumer --bootstrap-server localhost:9092 --topic orders \
             --from-beginning --where '.amount > 100' --select '{id, \
             amount}'\n  kafka-console-consumer --bootstrap-server localhost:9092 --topic orders \
             --from -2h --formatter-property print.key=true\n  kafka-console-consumer \
             --bootstrap-server localhost:9092 --topic orders --from-beginning --filter-key '^eu-' \
             --format '%k %s\\n'",
        );

    args::with_general_args(command)
}

fn source_args() -> Vec<Arg> {
    vec![
        value("topic", "TOPIC", "Topics to read, separated by commas"),
        value(
            "topic-id",
            "ID",
            "Topic ID, if --remote finds a name more than once",
        ),
        value(
            "include",
            "REGEX",
            "Read all topics matching a regular expression",
        )
        .long_help(
            "Read all topics matching a regular expression. It must match the whole name. \
             Commas separate several. Topics created later are included",
        ),
        value(
            "partition",
            "N",
            "Read only these partitions, such as 0,2,5-7",
        ),
        value("key", "KEY", "Print only records with this key").long_help(
            "Print only records with this key. All partitions are searched, unless --partition or \
             --partitioner narrows the search. For binary keys, add --key-deserializer, such as \
             long or hex",
        ),
        partitioner_flag::arg(
            "Search only where this hash puts --key",
            "search everywhere",
        ),
        value("group", "GROUP", "Join a consumer group and commit offsets").long_help(
            "Join a consumer group and commit offsets. Resumes from the group's committed \
             offsets and shares the partitions with other members. Without this flag or \
             group.id, all partitions are read and no group is created. To only look at a \
             group's unread records, add --peek. If an application is in the group, 'ottla \
             consume' needs --yes",
        ),
        flag("peek", "Read from --group's offsets without joining it").long_help(
            "Read from --group's offsets without joining it. Nothing is committed, and the \
             group's members keep their partitions. Without a topic, the group's topics are read",
        ),
        value(
            "isolation-level",
            "LEVEL",
            "read_committed or read_uncommitted",
        )
        .long_help(
            "read_committed or read_uncommitted. read_committed excludes records from open and \
             aborted transactions [default: read_committed in 'ottla consume' and with --latest, \
             otherwise read_uncommitted]",
        ),
    ]
}

fn range_args() -> Vec<Arg> {
    vec![
        flag("from-beginning", "Start at the oldest record").long_help(
            "Start at the oldest record. A group with committed offsets resumes from those \
             instead",
        ),
        value(
            "offset",
            "OFFSET",
            "Start offset, earliest, latest, or a range",
        )
        .long_help(
            "Start offset, earliest, latest, or a range. A single offset requires --partition. \
             A range applies to each partition: 100..200 excludes 200, 100..=200 includes it, \
             and either side can be omitted. The command does not wait for the end of a range \
             to be written",
        ),
        value(
            "from",
            "TIME",
            "Start at this time: -2h, 09:00, yesterday or a date",
        )
        .long_help(
            "Start at this time, such as -2h or 2026-01-31. Accepts RFC 3339 \
             (2026-01-31T08:30:00Z), a local date or time (09:00, today, 'yesterday \
             09:00'), epoch milliseconds, a relative time, or now",
        ),
        value("to", "TIME", "Print only records before this time").long_help(
            "Print only records before this time. If it is in the future, records are printed \
             until then. A group stops at the first newer record of each partition. Accepts the \
             same formats as --from",
        ),
        value("tail", "N", "Start with the last N records").long_help(
            "Start with the last N records. They are chosen by timestamp across all \
             partitions. With filters, these are the last N matches",
        ),
        flag("exit-at-end", "Exit after the existing records"),
        value("max-messages", "N", "Exit after this many records"),
        value(
            "timeout-ms",
            "MS",
            "Exit if no record arrives for this long",
        ),
    ]
}

/// Reads and checks all arguments in the same order as Kafka's tool.
pub(super) fn parse(
    session: &mut Session,
    options: &Options,
    mode: Mode,
    confluent_format: Option<SchemaType>,
) -> anyhow::Result<ConsumerRequest> {
    let Selection {
        source,
        listed,
        range,
        remote,
        mut search,
    } = parse_selection(session, options, mode)?;

    // The client and its group.
    let (config, has_group) = parse_client_config(session, options, mode, listed.is_some())?;
    let is_latest = options.has("latest");
    options.require_used_with("latest-memory", &["latest"])?;
    options.conflict("latest", &["tail", "remote"])?;
    if is_latest && has_group {
        return Err(Usage::new(
            "--latest reads the whole topic to find the current value of each key, so it cannot \
             use a group",
        )
        .into());
    }
    let latest_megabytes = options
        .parsed("latest-memory")?
        .unwrap_or(DEFAULT_LATEST_MB);
    options.conflict("verbose", &["format", "formatter"])?;

    let filter_flag = search
        .flag()
        .or_else(|| filter::FLAGS.into_iter().find(|flag| options.has(flag)));
    let group = match filter_flag {
        _ if !has_group => GroupRole::None,
        _ if options.has("peek") => GroupRole::Observer,
        // A member would search only its share of the partitions, and take those from the others.
        Some(_) if !config.boolean("enable.auto.commit") => GroupRole::Observer,
        // A group must not skip records by accident.
        Some(flag) if !options.has("yes") => {
            return Err(Usage(format!(
                "with --{flag} the group would never get the records that are filtered out; add \
                 --peek to search from its offsets without joining it, or --yes to skip them"
            ))
            .into());
        }
        _ => GroupRole::Member,
    };
    if has_group && range.is_some() {
        return Err(Usage::new(
            "a range of offsets does not work in a group, which resumes from its committed \
             offsets; read without a group",
        )
        .into());
    }

    // Where to start and to end.
    let mut start = if let Some(offset) = range.and_then(|range| range.start) {
        StartPosition::AtLeast(offset)
    } else if let Some(text) = options.value("offset")?.filter(|_| range.is_none()) {
        start_at_offset(text, listed.as_deref()).ok_or_else(|| {
            options.mistake(
                format!(
                    "The provided offset value '{text}' is incorrect. Valid values are 'earliest', \
                     'latest', or a non-negative long."
                ),
                format!("--offset takes a number from 0, earliest or latest, not '{text}'"),
            )
        })?
    } else if let Some(text) = options.value("from")? {
        StartPosition::Time(parse_timestamp(text)?)
    } else if let Some(count) = options.parsed::<u32>("tail")? {
        StartPosition::Tail(i64::from(count))
    } else if options.has("from-beginning") || is_latest || range.is_some() {
        StartPosition::Earliest
    } else if mode.defaults_to_latest || listed.is_some() {
        // Kafka's tool starts a single partition at its end, regardless of `auto.offset.reset`.
        StartPosition::Latest
    } else {
        StartPosition::Configured
    };
    if remote.is_some() {
        start = remote_start_position(start, options.has("offset"), &config, has_group)?;
    }
    if has_group && matches!(start, StartPosition::Tail(_) | StartPosition::Time(_)) {
        let reset = if options.is_short() {
            "'ottla groups reset'"
        } else {
            "kafka-consumer-groups --reset-offsets"
        };
        return Err(Usage(format!(
            "--from and --tail do not work in a group, which resumes from its committed offsets; \
             move it with {reset}"
        ))
        .into());
    }
    // Groups resume from committed offsets. For whole topics, defer to `auto.offset.reset`.
    if has_group || (listed.is_none() && start == StartPosition::Latest) {
        start = StartPosition::Configured;
    }

    let to = options.value("to")?.map(parse_timestamp).transpose()?;
    check_time_range(start.time(), to)?;
    let timeout_ms: Option<i64> = options.parsed("timeout-ms")?;
    let max_messages: Option<i32> = options.parsed("max-messages")?;

    // Which records to print, and how.
    let skip_errors = options.has("skip-message-on-error");
    let (mut formatter, decoding) =
        parse_output_options(session, options, confluent_format, skip_errors, &mut search)?;
    let filter = Filter::new(
        &options.values("filter-key"),
        &options.values("filter-value"),
        &options.values("filter-header"),
        formatter.deserializers(),
    )?;
    // The filter already has the value deserializer, and `--select` output needs none.
    if search.has_selection() {
        formatter.show_selections();
    }
    if !matches!(&source, Source::Topics(topics) if topics.len() <= 1) {
        formatter.show_topics();
    }
    let [key_deserializer, value_deserializer, _] = formatter.deserializers();

    // Schema-encoded keys start with a schema id, so their bytes vary by schema version.
    let key_has_schema =
        options.has("key-schema") || (confluent_format.is_some() && key_deserializer.is_none());
    let partitioner = options
        .last("partitioner")
        .and_then(Partitioner::named)
        .filter(|_| group != GroupRole::Member && !key_has_schema);
    let partitions = match (listed, &search.key, partitioner) {
        (Some(listed), ..) => PartitionChoice::Listed(listed),
        (None, Some(key), Some(partitioner)) => {
            PartitionChoice::OfKey(key.bytes.clone(), partitioner.hash)
        }
        (None, ..) => PartitionChoice::All,
    };

    let prints_hints = mode.prints_hints && !session.quiet();
    let has_chosen_value_format = value_deserializer.is_some()
        || ["decode", "formatter", "select", "value-schema"]
            .iter()
            .any(|flag| options.has(flag));

    let mut request = ConsumerRequest {
        mode,
        source,
        remote,
        partitions,
        group,
        refuses_applications: options.is_short() && !options.has("yes"),
        start,
        to: to.filter(|_| !is_latest),
        end_offset: range.and_then(|range| range.end),
        exit_at_end: options.has("exit-at-end") || is_latest,
        latest: is_latest.then_some(Latest {
            memory_limit: latest_megabytes.saturating_mul(1 << 20),
            before: to,
        }),
        wants_notices: prints_hints && (options.is_short() || session.terminals.stderr),
        reports_resets: prints_hints,
        is_search: filter_flag.is_some(),
        hints_at_schemas: prints_hints && session.terminals.stdout && !has_chosen_value_format,
        max_messages: max_messages.and_then(|max| u64::try_from(max).ok()),
        timeout: timeout_ms
            .and_then(|ms| u64::try_from(ms).ok())
            .map(Duration::from_millis),
        awaits_max_messages: false,
        awaits_matches: options.is_short() && filter_flag.is_some(),
        skip_errors,
        systest_events: options.has("enable-systest-events"),
        filter,
        search,
        decoding,
        formatter,
        config,
    };
    request.awaits_max_messages =
        options.is_short() && request.max_messages.is_some() && !request.has_fixed_end();
    Ok(request)
}

/// The topics, partitions, offsets and keys that the arguments name.
struct Selection {
    source: Source,
    /// The partitions of `--partition`.
    listed: Option<Vec<RangeInclusive<i32>>>,
    range: Option<OffsetRange>,
    remote: Option<Remote>,
    search: Search,
}

/// Reads and checks the arguments that say what to read, none of which depends on a config.
fn parse_selection(
    session: &mut Session,
    options: &Options,
    mode: Mode,
) -> anyhow::Result<Selection> {
    // The topics.
    let topics: BTreeSet<&str> = if mode.kafka_syntax {
        options.value("topic")?.into_iter().collect()
    } else {
        let lists = options.values("topic").into_iter();
        lists.flat_map(|list| list.split(',')).collect()
    };
    let source = match (topics.is_empty(), options.value("include")?) {
        (false, None) => Source::Topics(topics.into_iter().map(str::to_owned).collect()),
        (true, Some(pattern)) if mode.kafka_syntax => Source::Include(pattern.to_owned()),
        (true, Some(list)) => Source::Include(select::join_patterns(list)),
        _ if mode.kafka_syntax => {
            let text = "Exactly one of the following arguments is required: [include], [topic]";
            return Err(Usage::new(text).into());
        }
        (true, None) if options.has("peek") => Source::Topics(Vec::new()),
        (true, None) => {
            // `require` fails first, and may suggest a stray argument as the topic.
            options.require("topic")?;
            return Err(Usage::new("--topic is missing").into());
        }
        (false, Some(_)) => {
            let topic = if options.is_short() {
                "a topic"
            } else {
                "--topic"
            };
            return Err(Usage(format!("{topic} and --include cannot be used together")).into());
        }
    };

    // The partitions and offsets. Kafka's tool takes one number for each.
    let partition_texts = options.values("partition");
    let listed = if !mode.kafka_syntax && ranges::is_list(&partition_texts) {
        Some(ranges::parse_partitions(&partition_texts)?)
    } else {
        let partition = options.parsed::<i32>("partition")?;
        partition.map(|partition| std::iter::once(partition..=partition).collect())
    };
    let offset = options.value("offset")?;
    let range = match offset {
        Some(text) if !mode.kafka_syntax => ranges::parse_offset_range(text)?,
        _ => None,
    };
    // A range such as `..200` does not say where to start.
    let has_start_offset = offset.is_some() && range.is_none_or(|range| range.start.is_some());

    let needs_partition = offset.is_some() && !starts_at_end(options);
    if needs_partition && listed.is_none() && range.is_none() {
        return Err(Usage::new("The partition is required when offset is specified.").into());
    }
    if listed.is_some() && matches!(source, Source::Include(_)) {
        let kafka_text = "The topic is required when partition is specified.";
        let our_text = "--partition needs --topic";
        return Err(options.mistake(kafka_text, our_text).into());
    }
    if options.has("from-beginning") && has_start_offset {
        let kafka_text = "Options from-beginning and offset cannot be specified together.";
        let our_text = "--from-beginning and --offset cannot be used together";
        return Err(options.mistake(kafka_text, our_text).into());
    }

    // A bucket in place of the brokers.
    options.conflict("remote", &["bootstrap-server", "group", "timeout-ms"])?;
    options.require_used_with("topic-id", &["remote"])?;
    let bucket = RemoteOptions::read(session, options)?;
    let topic_id = options
        .value("topic-id")?
        .map(str::parse::<Uuid>)
        .transpose()
        .map_err(|error| Usage(format!("--topic-id: {error}")))?;
    if mode.kafka_syntax && bucket.is_none() {
        options.require("bootstrap-server")?;
    }

    // `--from` and `--tail` exclude the other ways to choose the start position.
    for (name, others) in [
        ("from", &["from-beginning", "offset", "tail", "group"][..]),
        ("tail", &["from-beginning", "offset", "group"]),
    ] {
        for &other in others {
            if other != "offset" || has_start_offset {
                options.conflict(name, &[other])?;
            }
        }
    }
    if needs_partition {
        options.conflict("peek", &["offset"])?;
    }

    // The search.
    let key = options.value("key")?;
    options.require_used_with("partitioner", &["key"])?;
    options.conflict("partitioner", &["partition"])?;
    if options.has("raw-output") && !options.has("select") {
        return Err(Usage::new("--raw-output requires --select").into());
    }
    let search = Search::new(
        key,
        &options.values("where"),
        options.value("select")?,
        options.has("raw-output"),
    )?;

    Ok(Selection {
        source,
        listed,
        range,
        remote: bucket.map(|bucket| Remote { bucket, topic_id }),
        search,
    })
}

/// Returns whether this is `ottla consume -o end`. Unlike `auto.offset.reset=latest`, it does not
/// skip to the end again after the next record was deleted.
fn starts_at_end(options: &Options) -> bool {
    options.is_short() && options.last("offset") == Some("latest")
}

fn check_time_range(from: Option<i64>, to: Option<i64>) -> Result<(), Usage> {
    match from.zip(to) {
        Some((from, to)) if from > to => Err(Usage(format!(
            "--from {} is after --to {}; swap them",
            time::local_text(from),
            time::local_text(to)
        ))),
        _ => Ok(()),
    }
}

/// Returns the client's configuration, and whether it names a group.
fn parse_client_config(
    session: &mut Session,
    options: &Options,
    mode: Mode,
    has_partitions: bool,
) -> anyhow::Result<(ClientConfig, bool)> {
    let mut client = ClientProperties::parse(session, options, "consumer.config")?;
    let has_group = client.group.is_some();
    let peeks = options.has("peek");
    if peeks && !has_group {
        return Err(Usage::new("--peek needs the group to read from; add --group GROUP").into());
    }
    if has_group && has_partitions && !peeks {
        return Err(Usage::new("Options group and partition cannot be specified together.").into());
    }

    let reset = client
        .typed
        .get("auto.offset.reset")
        .or_else(|| client.from_file.get("auto.offset.reset"));
    match reset {
        Some(reset) if options.has("from-beginning") && reset != "earliest" => {
            let kafka_text = format!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', \
                 please remove one option"
            );
            let our_text = format!(
                "--from-beginning contradicts auto.offset.reset={reset}; remove one of them"
            );
            let text = if mode.kafka_syntax {
                kafka_text
            } else {
                our_text
            };
            return Err(Failure::new(text).into());
        }
        None if options.has("from-beginning") => {
            client
                .typed
                .insert("auto.offset.reset".to_owned(), "earliest".to_owned());
        }
        Some(_) | None => {}
    }

    if !has_group {
        // Without a group there is nowhere to commit offsets.
        client.from_file.remove("enable.auto.commit");
        client.typed.remove("enable.auto.commit");
    }

    let servers = session
        .variable("KAFKA_BOOTSTRAP_SERVERS")
        .map(str::to_owned);
    let mut builder = ClientConfig::builder(ClientKind::Consumer);
    if options.has("remote") {
        // The config requires an address, but `--remote` never connects to a broker.
        builder = builder.flag("bootstrap.servers", "unused.invalid:1");
        client.from_file.retain(|name, _| name == "isolation.level");
        client
            .from_file
            .insert("auto.offset.reset".to_owned(), "earliest".to_owned());
    } else {
        builder = builder
            .profile_from(connect::profile(session)?)
            .environment(servers);
    }

    // A member stores the offsets of the records that its output's reader has taken.
    builder = builder.flag("enable.auto.offset.store", "false");
    if peeks {
        builder = builder.flag("enable.auto.commit", "false");
    }
    if let Some(level) = options.value("isolation-level")? {
        builder = builder.flag("isolation.level", level);
    }

    // This tool's defaults apply to the properties that the user has not set.
    let mut defaults = vec![
        ("client.id", DEFAULT_CLIENT_ID),
        // Larger polls make formatting faster.
        ("max.poll.records", "2000"),
    ];
    if options.is_short() || options.has("latest") {
        defaults.push(("isolation.level", "read_committed"));
    }
    if options.has("latest") {
        defaults.push(("auto.offset.reset", "earliest"));
    }
    let mut config = client.build(builder, mode, &defaults)?;
    if starts_at_end(options) {
        config = config
            .with_default("auto.offset.reset", "latest")
            .map_err(ConnectError::from)?;
    }

    session.print_config_warnings(config.warnings());
    Ok((config, has_group))
}

/// Returns the start position for `--remote`. Defaults to earliest, since it cannot tail.
fn remote_start_position(
    start: StartPosition,
    has_offset: bool,
    config: &ClientConfig,
    has_group: bool,
) -> Result<StartPosition, Usage> {
    match start {
        _ if has_group => Err(Usage::new(
            "a group needs a broker; with --remote, remove group.id",
        )),
        StartPosition::Configured | StartPosition::Latest
            if has_offset || config.string("auto.offset.reset") != Some("earliest") =>
        {
            Err(Usage::new(
                "--remote does not wait for new records; for the last ones use --tail N or --from \
                 TIME",
            ))
        }
        StartPosition::Configured | StartPosition::Latest => Ok(StartPosition::Earliest),
        start => Ok(start),
    }
}

fn parse_timestamp(text: &str) -> Result<i64, Usage> {
    // Clamp to 0, because negative timestamps are ListOffsets sentinels (-1 is latest).
    time::parse_time(text, SystemClock::new().now_ms())
        .map(|ms| ms.max(0))
        .map_err(Usage)
}

/// Parses an `--offset` that is not a range. `listed` is the `--partition` list.
fn start_at_offset(text: &str, listed: Option<&[RangeInclusive<i32>]>) -> Option<StartPosition> {
    let is_single_partition = matches!(listed, Some([only]) if only.start() == only.end());
    match (text.to_lowercase().as_str(), text.parse::<i64>()) {
        ("earliest", _) => Some(StartPosition::Earliest),
        ("latest", _) => Some(StartPosition::Latest),
        (_, Ok(offset @ 0..)) if is_single_partition => Some(StartPosition::Offset(offset)),
        (_, Ok(offset @ 0..)) => Some(StartPosition::AtLeast(offset)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn request(line: &str, is_short: bool) -> Result<ConsumerRequest, String> {
        let line = format!("--bootstrap-server=h:1 --topic=t --decode=never {line}");
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let mut options = Options::parse(command(), &words, false).unwrap();
        if is_short {
            options = options.to_tool_options(command(), words).unwrap();
        }

        let mut session = Session::for_test(BTreeMap::new());
        let mode = Mode::of(&session);
        parse(&mut session, &options, mode, None).map_err(|error| error.to_string())
    }

    #[test]
    fn a_search_joins_a_group_only_with_consent() {
        let role = |line| request(line, false).map(|request| request.group);
        assert_eq!(role(""), Ok(GroupRole::None));
        assert_eq!(role("--group=g"), Ok(GroupRole::Member));
        assert_eq!(role("--group=g --peek --key=k"), Ok(GroupRole::Observer));
        assert_eq!(
            role("--group=g --key=k --command-property=enable.auto.commit=false"),
            Ok(GroupRole::Observer)
        );
        assert_eq!(role("--group=g --key=k --yes"), Ok(GroupRole::Member));
        assert!(
            role("--group=g --key=k")
                .unwrap_err()
                .contains("add --peek")
        );
    }

    #[test]
    fn mistakes_are_explained_in_the_words_of_the_command() {
        for (line, long, short) in [
            (
                "--include=u",
                "--topic and --include",
                "a topic and --include",
            ),
            (
                "--tail=1 --command-property=group.id=g",
                "kafka-consumer-groups --reset-offsets",
                "'ottla groups reset'",
            ),
        ] {
            for (is_short, expected) in [(false, long), (true, short)] {
                let error = request(line, is_short).map(|_| ()).unwrap_err();
                assert!(error.contains(expected), "{error}");
            }
        }
    }
}
