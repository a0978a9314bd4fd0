//! Defines the arguments of `kafka-console-consumer` and checks which of them can be combined.
//!
//! Source: `ConsoleConsumerOptions`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{select, time};
use ottla_client_core::{ClientConfig, ClientKind, KeyHash};
use ottla_schema::SchemaType;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::uuid::Uuid;

use super::decoding::RecordDecoder;
use super::filter::{self, Filter};
use super::formatter::{self, Formatter};
use super::mode::Mode;
use super::partitions::{PartitionChoice, Source};
use super::printing::{parse_output_options, parse_properties, resolve_renamed_option};
use super::ranges::{self, OffsetRange};
use super::search::{self, Search};
use super::{latest, schemas};
use crate::partitioner_flag;
use crate::remote_options::{self, RemoteOptions};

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
            "Print only records with this key. Reads only the partitions that the Java \
             client, librdkafka and Sarama would choose, unless --partition or \
             --all-partitions is given. For binary keys, add --key-deserializer, such as long \
             or hex",
        ),
        partitioner_flag::arg("Search only where this hash puts --key", "all three"),
        flag("all-partitions", "Search all partitions for --key").long_help(
            "Search all partitions for --key. Use this if partitions were added, or the \
             producer has a custom partitioner",
        ),
        value("group", "GROUP", "Join a consumer group and commit offsets").long_help(
            "Join a consumer group and commit offsets. Resumes from the group's committed \
             offsets and shares the partitions with other members. Without this flag or \
             group.id, all partitions are read and no group is created. To only look at a \
             group's unread records, add --peek",
        ),
        flag("peek", "Read from --group's offsets without joining it").long_help(
            "Read from --group's offsets without joining it. Nothing is committed, and the \
             group's members keep their partitions",
        ),
        value(
            "isolation-level",
            "LEVEL",
            "read_committed or read_uncommitted",
        )
        .long_help(
            "read_committed or read_uncommitted. read_committed excludes records from open and \
             aborted transactions [default: read_uncommitted, or read_committed with --latest]",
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
             (2026-01-31T08:30:00Z), a date in UTC, a local time (09:00, today, 'yesterday \
             09:00'), epoch milliseconds, a relative time, or now",
        ),
        value("to", "TIME", "Stop before this time").long_help(
            "Stop before this time. If it is in the future, records are printed until then. \
             Accepts the same formats as --from",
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

/// Where to start in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartPosition {
    /// At the group's committed offset, falling back to `auto.offset.reset`.
    Configured,
    Earliest,
    Latest,
    Offset(i64),
    /// At this offset or, if it was deleted, at the first remaining one.
    AtLeast(i64),
    /// This number of records before the end.
    Tail(i64),
    /// At this timestamp, in Unix milliseconds.
    Time(i64),
}

impl StartPosition {
    pub(super) fn time(self) -> Option<i64> {
        match self {
            StartPosition::Time(time) => Some(time),
            _ => None,
        }
    }
}

pub(super) struct ConsumerArgs {
    pub(super) mode: Mode,
    pub(super) source: Source,
    /// The tiered storage bucket to read instead of brokers.
    pub(super) remote: Option<RemoteOptions>,
    pub(super) topic_id: Option<Uuid>,
    pub(super) partitions: PartitionChoice,
    /// Whether the consumer joins a group. Otherwise it assigns the partitions to itself.
    pub(super) by_group: bool,
    /// Whether the consumer starts at a group's offsets, but neither joins it nor commits.
    pub(super) peeks: bool,
    pub(super) start: StartPosition,
    /// Only records before this timestamp (Unix milliseconds) are printed.
    pub(super) to: Option<i64>,
    /// Only records before this offset are printed.
    pub(super) end_offset: Option<i64>,
    pub(super) exit_at_end: bool,
    /// With `--latest`, its memory limit in bytes.
    pub(super) latest_limit: Option<usize>,
    /// `--latest` reads past `--to` and skips newer records, because timestamps can be out of
    /// order.
    pub(super) latest_before: Option<i64>,
    /// Whether to print hints on stderr, which scripts written for Kafka's tool do not expect.
    pub(super) wants_notices: bool,
    /// Whether to report that reading continues at another offset. Scripts need to know that too.
    pub(super) reports_resets: bool,
    /// Whether records are filtered by their content.
    pub(super) is_search: bool,
    /// Whether to print a hint when an undecoded value seems to have a schema.
    pub(super) hints_at_schemas: bool,
    pub(super) max_messages: Option<u64>,
    /// The longest time to wait for a record.
    pub(super) timeout: Option<Duration>,
    pub(super) skip_errors: bool,
    pub(super) systest_events: bool,
    pub(super) filter: Filter,
    pub(super) formatter: Formatter,
    pub(super) config: ClientConfig,
}

impl ConsumerArgs {
    /// Returns whether this is a bounded read, whose end is known at the start.
    pub(super) fn has_fixed_end(&self) -> bool {
        self.exit_at_end
            || self.end_offset.is_some()
            || self.to.is_some_and(|to| to <= SystemClock::new().now_ms())
    }

    /// Returns whether the consumer joins its group without waiting for the topic, as Kafka's does.
    pub(super) fn joins_before_topic_exists(&self) -> bool {
        self.by_group && !self.mode.reports_missing_topics
    }

    /// Reads and checks all arguments in the same order as Kafka's tool.
    pub(super) fn read(
        session: &mut Session,
        options: &Options,
        mode: Mode,
        confluent_format: Option<SchemaType>,
    ) -> anyhow::Result<(ConsumerArgs, Option<Box<RecordDecoder>>, Search)> {
        // What to read.
        let source = parse_topic_source(options, mode)?;
        let listed = ranges::parse_partitions(options, mode)?;
        let range = ranges::parse_offset_range(options, mode)?;
        check_partition_and_offset(options, &source, listed.is_some(), range)?;

        options.conflict("remote", &["bootstrap-server", "group", "timeout-ms"])?;
        options.require_used_with("topic-id", &["remote"])?;
        let remote = RemoteOptions::read(session, options)?;
        let topic_id = options
            .value("topic-id")?
            .map(str::parse::<Uuid>)
            .transpose()
            .map_err(|error| Usage(format!("--topic-id: {error}")))?;
        if mode.kafka_syntax && remote.is_none() {
            options.require("bootstrap-server")?;
        }

        // `--from` and `--tail` exclude the other ways to choose the start position.
        for (name, others) in [
            ("from", &["from-beginning", "offset", "tail", "group"][..]),
            ("tail", &["from-beginning", "offset", "group"]),
        ] {
            for &other in others {
                if other != "offset" || has_start_offset(options, range) {
                    options.conflict(name, &[other])?;
                }
            }
        }
        options.conflict("peek", &["offset"])?;
        let mut search = Search::read(options, mode)?;

        // The client and its group.
        let (config, has_group) = client_config(session, options, mode, listed.is_some())?;
        let latest_limit = latest::memory_limit(options, has_group)?;
        options.conflict("verbose", &["format", "formatter"])?;
        let filter_flag = search.flag().or_else(|| filter::first_filter_flag(options));

        // A member would search only its share of the partitions, and take those from the others.
        let only_searches = filter_flag.is_some() && !config.boolean("enable.auto.commit");
        let peeks = has_group && (options.has("peek") || only_searches);
        let by_group = has_group && !peeks;

        // A group must not skip records by accident.
        if let Some(flag) = filter_flag
            && by_group
            && !options.has("yes")
        {
            return Err(Usage(format!(
                "with --{flag} the group would never get the records that are filtered out; add \
                 --peek to search from its offsets without joining it, or --yes to skip them"
            ))
            .into());
        }
        if has_group && range.is_some() {
            return Err(Usage::new(
                "a range of offsets does not work in a group, which resumes from its committed \
                 offsets; read without a group",
            )
            .into());
        }

        // Where to start and to end.
        let mut start = parse_start_position(options, mode, listed.as_deref(), range)?;
        if remote.is_some() {
            start = remote_start_position(options, &config, has_group, start)?;
        }
        if has_group && matches!(start, StartPosition::Tail(_) | StartPosition::Time(_)) {
            let text = "--from and --tail do not work in a group, which resumes from its committed \
                        offsets; move it with kafka-consumer-groups --reset-offsets";
            return Err(Usage::new(text).into());
        }
        // Groups resume from committed offsets. For whole topics, defer to `auto.offset.reset`.
        if has_group || (listed.is_none() && start == StartPosition::Latest) {
            start = StartPosition::Configured;
        }

        let to = options.value("to")?.map(parse_timestamp).transpose()?;
        announce_time_range(session, start.time(), to)?;
        let timeout_ms: Option<i64> = options.parsed("timeout-ms")?;
        let max_messages: Option<i32> = options.parsed("max-messages")?;

        // Which records to print, and how.
        let skip_errors = options.has("skip-message-on-error");
        let (mut formatter, decoding) =
            parse_output_options(session, options, confluent_format, skip_errors, &mut search)?;
        let filter = Filter::read(options, formatter.deserializers())?;
        // The filter already has the value deserializer, and `--select` output needs none.
        if search.has_selection() {
            formatter.show_selections();
        }
        if !matches!(&source, Source::Topics(topics) if topics.len() == 1) {
            formatter.show_topics();
        }
        let [key_deserializer, value_deserializer, _] = formatter.deserializers();

        // Schema-encoded keys start with a schema id, so their bytes vary by schema version.
        let key_has_schema =
            options.has("key-schema") || (confluent_format.is_some() && key_deserializer.is_none());
        let searches_all_partitions =
            by_group || key_has_schema || options.has("all-partitions") || latest_limit.is_some();
        let partitions = match (listed, &search.key) {
            (Some(listed), _) => PartitionChoice::Listed(listed),
            (None, Some(key)) if !searches_all_partitions => {
                let hashes = partitioner_flag::read(options)
                    .map_or(KeyHash::ALL.into(), |(.., hash)| vec![hash]);
                PartitionChoice::OfKey(key.bytes.clone(), hashes)
            }
            (None, _) => PartitionChoice::All,
        };

        let prints_hints = mode.prints_hints && !session.quiet();
        let has_chosen_value_format = value_deserializer.is_some()
            || ["decode", "formatter", "select", "value-schema"]
                .iter()
                .any(|flag| options.has(flag));

        let request = ConsumerArgs {
            mode,
            source,
            remote,
            topic_id,
            partitions,
            by_group,
            peeks,
            start,
            to: to.filter(|_| latest_limit.is_none()),
            end_offset: range.and_then(|range| range.end),
            exit_at_end: options.has("exit-at-end") || latest_limit.is_some(),
            latest_limit,
            latest_before: to,
            wants_notices: prints_hints && (options.is_short() || session.terminals.stderr),
            reports_resets: prints_hints,
            is_search: filter_flag.is_some(),
            hints_at_schemas: prints_hints && session.terminals.stdout && !has_chosen_value_format,
            max_messages: max_messages.and_then(|max| u64::try_from(max).ok()),
            timeout: timeout_ms
                .and_then(|ms| u64::try_from(ms).ok())
                .map(Duration::from_millis),
            skip_errors,
            systest_events: options.has("enable-systest-events"),
            filter,
            formatter,
            config,
        };
        Ok((request, decoding, search))
    }
}

fn parse_topic_source(options: &Options, mode: Mode) -> Result<Source, Usage> {
    let topics: BTreeSet<&str> = if mode.kafka_syntax {
        options.value("topic")?.into_iter().collect::<BTreeSet<_>>()
    } else {
        let lists = options.values("topic").into_iter();
        lists
            .flat_map(|list| list.split(','))
            .collect::<BTreeSet<_>>()
    };

    match (topics.first(), options.value("include")?) {
        (Some(_), None) => Ok(Source::Topics(
            topics.iter().map(|topic| (*topic).to_owned()).collect(),
        )),
        (None, Some(pattern)) if mode.kafka_syntax => Ok(Source::Include(pattern.to_owned())),
        (None, Some(list)) => Ok(Source::Include(select::join_patterns(list))),
        _ if mode.kafka_syntax => Err(Usage::new(
            "Exactly one of the following arguments is required: [include], [topic]",
        )),
        // `require` fails first, and may suggest a stray argument as the topic.
        (None, None) => options
            .require("topic")
            .and_then(|()| Err(Usage::new("--topic is missing"))),
        (Some(_), Some(_)) => Err(Usage::new("--topic and --include cannot be used together")),
    }
}

/// Returns whether `--offset` says where to start, which a range such as `..200` does not.
fn has_start_offset(options: &Options, range: Option<OffsetRange>) -> bool {
    options.has("offset") && range.is_none_or(|range| range.start.is_some())
}

fn check_partition_and_offset(
    options: &Options,
    source: &Source,
    has_partitions: bool,
    range: Option<OffsetRange>,
) -> Result<(), Usage> {
    if options.has("offset") && !has_partitions && range.is_none() {
        return Err(Usage::new(
            "The partition is required when offset is specified.",
        ));
    }
    if has_partitions && matches!(source, Source::Include(_)) {
        return Err(options.mistake(
            "The topic is required when partition is specified.",
            "--partition needs --topic",
        ));
    }
    if options.has("from-beginning") && has_start_offset(options, range) {
        return Err(options.mistake(
            "Options from-beginning and offset cannot be specified together.",
            "--from-beginning and --offset cannot be used together",
        ));
    }
    Ok(())
}

/// Checks the order of `--from` and `--to`, and tells the user which times they mean.
fn announce_time_range(
    session: &mut Session,
    from: Option<i64>,
    to: Option<i64>,
) -> Result<(), Usage> {
    if let Some((from, to)) = from.zip(to)
        && from > to
    {
        return Err(Usage(format!(
            "--from {} is after --to {}; swap them",
            time::utc_text(from),
            time::utc_text(to)
        )));
    }

    for (word, timestamp) in [("from", from), ("until", to)] {
        if let Some(timestamp) = timestamp
            && !session.quiet()
        {
            let text = time::utc_and_local_text(timestamp);
            session.warn(format_args!("reading {word} {text}"));
        }
    }
    Ok(())
}

/// Resolves the group id from `--group`, the config file and properties, which must agree.
/// `file_option` is the config file flag to mention in the error.
pub(crate) fn resolve_group_id(
    options: &Options,
    from_file: &BTreeMap<String, String>,
    properties: &BTreeMap<String, String>,
    file_option: &str,
) -> Result<Option<String>, Usage> {
    let groups: BTreeSet<&str> = [
        options.value("group")?,
        from_file.get("group.id").map(String::as_str),
        properties.get("group.id").map(String::as_str),
    ]
    .into_iter()
    .flatten()
    .collect::<BTreeSet<_>>();

    if groups.len() > 1 {
        let found: Vec<String> = groups.iter().map(|group| format!("'{group}'")).collect();
        let found = found.join(", ");
        let kafka_text = format!(
            "The group ids provided in different places (directly using '--group', via \
             '--consumer-property', or via '--{file_option}') do not match. Detected group ids: \
             {found}"
        );
        let our_text = format!(
            "--group, --command-property and --command-config name different groups: {found}"
        );
        return Err(options.mistake(kafka_text, our_text));
    }

    Ok(groups.first().map(|group| (*group).to_owned()))
}

/// Returns the client's configuration, and whether it names a group.
fn client_config(
    session: &mut Session,
    options: &Options,
    mode: Mode,
    has_partitions: bool,
) -> anyhow::Result<(ClientConfig, bool)> {
    let property_option =
        resolve_renamed_option(session, options, "consumer-property", "command-property")?;
    let config_option =
        resolve_renamed_option(session, options, "consumer.config", "command-config")?;

    let mut from_file: BTreeMap<String, String> = match options.value(config_option)? {
        Some(path) => connect::properties_file(session, path)?,
        None => BTreeMap::new(),
    };
    if options.is_short() {
        // Ignore the file's group: it is often an application's, whose offsets must not change.
        from_file.remove("group.id");
    }

    let mut properties = parse_properties(&options.values(property_option));
    let group = resolve_group_id(options, &from_file, &properties, "consumer.config")?;
    let peeks = options.has("peek");
    if peeks && group.is_none() {
        return Err(Usage::new("--peek needs the group to read from; add --group GROUP").into());
    }
    if group.is_some() && has_partitions && !peeks {
        return Err(Usage::new("Options group and partition cannot be specified together.").into());
    }

    let reset = properties
        .get("auto.offset.reset")
        .or_else(|| from_file.get("auto.offset.reset"));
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
            properties.insert("auto.offset.reset".to_owned(), "earliest".to_owned());
        }
        Some(_) | None => {}
    }

    if group.is_none() {
        // Without a group there is nowhere to commit offsets.
        from_file.remove("enable.auto.commit");
        properties.remove("enable.auto.commit");
    }

    let servers = session
        .variable("KAFKA_BOOTSTRAP_SERVERS")
        .map(str::to_owned);
    let mut builder = ClientConfig::builder(ClientKind::Consumer);
    if options.has("remote") {
        // The config requires an address, but `--remote` never connects to a broker.
        builder = builder.flag("bootstrap.servers", "unused.invalid:1");
        from_file.retain(|name, _| name == "isolation.level");
        from_file.insert("auto.offset.reset".to_owned(), "earliest".to_owned());
    } else {
        builder = builder
            .profile_from(connect::profile(session)?)
            .environment(servers);
    }

    // A file that is shared with a librdkafka program must not stop this tool's commits.
    builder = builder
        .file(from_file)
        .flag("enable.auto.offset.store", "true");
    for (key, value) in properties {
        builder = builder.property(key, value);
    }
    if let Some(group) = &group {
        builder = builder.flag("group.id", group);
    }
    if peeks {
        builder = builder.flag("enable.auto.commit", "false");
    }
    if let Some(level) = options.value("isolation-level")? {
        builder = builder.flag("isolation.level", level);
    }
    if let Some(servers) = options.value("bootstrap-server")? {
        builder = builder.flag("bootstrap.servers", servers);
    }
    let mut config = builder.build().map_err(ConnectError::from)?;

    // This tool's defaults apply to the properties that the user has not set.
    let creates_topics = super::may_auto_create_topic(session, &config).to_string();
    let mut defaults = vec![
        ("client.id", "console-consumer"),
        ("allow.auto.create.topics", &creates_topics),
        // Larger polls make formatting faster.
        ("max.poll.records", "2000"),
    ];
    if options.has("latest") {
        // `--latest` must ignore aborted records, and must not skip to the end after retention.
        defaults.push(("isolation.level", "read_committed"));
        defaults.push(("auto.offset.reset", "earliest"));
    }
    for (key, value) in defaults {
        config = config.or_default(key, value).map_err(ConnectError::from)?;
    }

    session.print_config_warnings(config.warnings());
    Ok((config, group.is_some()))
}

/// Returns the start position for `--remote`. Defaults to earliest, since it cannot tail.
fn remote_start_position(
    options: &Options,
    config: &ClientConfig,
    by_group: bool,
    start: StartPosition,
) -> Result<StartPosition, Usage> {
    match start {
        _ if by_group => Err(Usage::new(
            "a group needs a broker; with --remote, remove group.id",
        )),
        StartPosition::Configured | StartPosition::Latest
            if options.has("offset") || config.string("auto.offset.reset") != Some("earliest") =>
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

/// Returns the start position that the flags select. `listed` is the `--partition` list, and
/// `range` the `--offset` range.
fn parse_start_position(
    options: &Options,
    mode: Mode,
    listed: Option<&[RangeInclusive<i32>]>,
    range: Option<OffsetRange>,
) -> Result<StartPosition, Usage> {
    if let Some(offset) = range.and_then(|range| range.start) {
        return Ok(StartPosition::AtLeast(offset));
    }

    if let Some(text) = options.value("offset")?
        && range.is_none()
    {
        let is_single_partition = matches!(listed, Some([only]) if only.start() == only.end());
        return match (text.to_lowercase().as_str(), text.parse::<i64>()) {
            ("earliest", _) => Ok(StartPosition::Earliest),
            ("latest", _) => Ok(StartPosition::Latest),
            (_, Ok(offset @ 0..)) if is_single_partition => Ok(StartPosition::Offset(offset)),
            (_, Ok(offset @ 0..)) => Ok(StartPosition::AtLeast(offset)),
            _ => Err(options.mistake(
                format!(
                    "The provided offset value '{text}' is incorrect. Valid values are 'earliest', \
                     'latest', or a non-negative long."
                ),
                format!("--offset takes a number from 0, earliest or latest, not '{text}'"),
            )),
        };
    }

    if let Some(text) = options.value("from")? {
        return parse_timestamp(text).map(StartPosition::Time);
    }
    if let Some(count) = options.parsed::<u32>("tail")? {
        return Ok(StartPosition::Tail(i64::from(count)));
    }

    if options.has("from-beginning") || options.has("latest") || range.is_some() {
        Ok(StartPosition::Earliest)
    } else if mode.defaults_to_latest || options.has("partition") {
        // Kafka's tool starts a single partition at its end, regardless of `auto.offset.reset`.
        Ok(StartPosition::Latest)
    } else {
        Ok(StartPosition::Configured)
    }
}
