//! Defines the arguments of `kafka-console-consumer` and checks which of them can be combined.
//!
//! Source: `ConsoleConsumerOptions`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Command;
use ottla_schema::SchemaType;
use ottla_wire::internal::Collect;

use super::decoding::Decoding;
use super::filter::{self, Filter};
use super::formatter::{self, Formatter};
use super::partitions::{Choice, Source};
use super::printing::{either, pairs, read_printing};
use super::ranges::{self, OffsetRange};
use super::schemas;
use super::search::{self, Search};
use crate::args::{self, Options, connection_args, file, flag, value};
use crate::client::{ClientConfig, ClientKind};
use crate::common::clock::{Clock, SystemClock};
use crate::common::uuid::Uuid;
use crate::connect::{self, ConnectError};
use crate::exit::{Failure, Usage};
use crate::remote_options::{self, Remote};
use crate::session::Session;
use crate::time;

pub(super) fn command() -> Command {
    let command = args::command("kafka-console-consumer", "Read records of topics and print them")
        .args(connection_args())
        .args([
            value("command-property", "NAME=VALUE", "A property of the consumer, which overrides --command-config; may be repeated"),
            value("consumer-property", "NAME=VALUE", "Former name of --command-property").hide(true),
            file("consumer.config", "Former name of --command-config").alias("consumer-config").hide(true),
        ])
        .args(remote_options::args("Read this bucket or directory of tiered storage, without a broker"))
        .mut_args(|arg| arg.help_heading("Connection"))
        .next_help_heading("What to read")
        .args([
            value("topic", "TOPIC", "The topic, or several with commas between them"),
            value("topic-id", "ID", "With --remote: which of several topics that have had the name"),
            value("include", "REGEX", "All topics whose whole name matches, including those created later"),
            value("partition", "N", "Only this partition of the topic, or these, as in 0,2,5-7"),
            value("key", "KEY", "Only records with this key; only its partition is read").long_help(
                "Only records with this key. Only the partition is read in which Java's producer puts it, unless --partition or \
                 --all-partitions says otherwise. For a key that is not text, add --key-deserializer, such as long or hex",
            ),
            flag("all-partitions", "Look for --key in all partitions, as is needed if another partitioner has placed it"),
            value("group", "GROUP", "Read as a member of this consumer group, and commit what was printed").long_help(
                "Read as a member of this consumer group: go on where the group stopped, share the partitions with its other members, and \
                 commit what was printed. Without it (or group.id) all partitions are read, and no group is created",
            ),
            value(
                "isolation-level",
                "LEVEL",
                "read_committed leaves out records of open and aborted transactions [default: read_uncommitted]",
            ),
        ])
        .next_help_heading("Where to start and to end")
        .args([
            flag("from-beginning", "Start at the first record instead of after the last; a group that has committed goes on from there"),
            value("offset", "OFFSET", "Start --partition at this offset, or at 'earliest' or 'latest'; or read a range: 100..200").long_help(
                "Start --partition at this offset, or at 'earliest' or 'latest'. A range is read from each partition: 100..200 ends \
                 before 200, 100..=200 with it, ..200 leaves the start to other options, and 100.. has no end. Reading does not wait \
                 for the end of a range to be written",
            ),
            value("from", "TIME", "Start at the first record of this time or later").long_help(
                "Start at the first record of this time or later, and leave out earlier ones. A time is RFC 3339 \
                 (2026-01-31T08:30:00Z), a date (UTC), milliseconds since 1970, some time ago (-2h, -7d) or now",
            ),
            value("to", "TIME", "Print only records before this time, then end").long_help(
                "Print only records before this time, then end. If it is in the future, records are printed until then. Times are \
                 written as for --from",
            ),
            value("tail", "N", "Start with the last N records").long_help(
                "Start with the last N records by time, of all partitions together, and go on with those that come; \
                 with --exit-at-end, print only these. With filters, these are the last N that pass",
            ),
            flag("exit-at-end", "End after the records that exist at the start"),
            value("max-messages", "N", "End after this many records"),
            value("timeout-ms", "MS", "End when no record has come for this long"),
        ])
        .next_help_heading("Which records to print")
        .args(search::args())
        .args(filter::args())
        .next_help_heading("How to print")
        .args([
            value("format", "TEMPLATE", "What to print of a record, as with kcat -f: '%t [%p] %o: %k = %s\\n'").long_help(
                "What to print of a record, as with kcat -f: %t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp, \
                 %K and %S the lengths of key and value in bytes (-1 for null), %R that of the value as four bytes, %% a per cent sign; \\n, \
                 \\r, \\t, \\x1f and \\037 are characters. Nothing is added at the end, so most templates end in \\n",
            ),
            value("formatter-property", "NAME=VALUE", "A property of the formatter; may be repeated").long_help(
                "A property of the formatter; may be repeated. The default formatter has: print.timestamp, print.partition, print.offset, \
                 print.delivery, print.epoch, print.headers, print.key (each true or false [default: false]), print.value [default: true], \
                 timestamp.format (utc, local or a pattern such as %H:%M:%S) [default: ms], \
                 key.separator [default: a tab], line.separator [default: a line feed], headers.separator [default: a comma], null.literal \
                 [default: null], key.deserializer, value.deserializer, headers.deserializer. Columns are printed in this order",
            ),
            value("property", "NAME=VALUE", "Former name of --formatter-property").hide(true),
            file("formatter-config", "Properties file for the formatter; --formatter-property overrides it"),
            value("formatter", "CLASS", "What prints the records [default: DefaultMessageFormatter]")
                .long_help(format!("What prints the records [default: DefaultMessageFormatter]. Others: {}", formatter::names())),
            value("key-deserializer", "CLASS", "How to read keys, such as long, string, hex or base64"),
            value("value-deserializer", "CLASS", "How to read values, such as long, string, hex or base64")
                .long_help(format!("How to read values: {}", super::deserializer::names())),
            value("headers-deserializer", "CLASS", "How to read the values of headers, such as hex or base64"),
            flag("skip-message-on-error", "Go on after a record that cannot be printed"),
            flag("enable-systest-events", "Print shutdown_complete at the end").hide(true),
        ])
        .next_help_heading("Schemas")
        .args(schemas::args())
        .after_help(
            "Examples:\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --from-beginning\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --schema-registry http://localhost:8081\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --tail 10 --exit-at-end --output json\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --from-beginning --where '.amount > 100' --select '{id, amount}'\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --from -2h --formatter-property print.key=true\n  \
             kafka-console-consumer --bootstrap-server localhost:9092 --topic orders --from-beginning --filter-key '^eu-' --format '%k %s\\n'",
        );
    args::with_general_args(command)
}

/// Where to start in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// At the group's committed offset, or where `auto.offset.reset` says if there is none.
    Configured,
    Earliest,
    Latest,
    Offset(i64),
    /// At this offset, or at the first one that is left after it.
    AtLeast(i64),
    /// This number of records before the end.
    Tail(i64),
    /// Milliseconds since 1970.
    Time(i64),
}

pub(super) struct Request {
    pub(super) source: Source,
    /// The bucket that is read in the place of brokers.
    pub(super) remote: Option<Remote>,
    pub(super) topic_id: Option<Uuid>,
    pub(super) partitions: Choice,
    pub(super) by_group: bool,
    pub(super) start: Start,
    /// Milliseconds since 1970. Only records before this time are printed.
    pub(super) to: Option<i64>,
    /// Only records before this offset are printed.
    pub(super) end_offset: Option<i64>,
    pub(super) exit_at_end: bool,
    /// Whether records may be left out for their content.
    pub(super) is_search: bool,
    /// Whether a user would see undecoded values without having asked for that.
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

impl Request {
    /// Returns whether the end of what to read is already fixed when reading begins.
    pub(super) fn ends_now(&self) -> bool {
        self.exit_at_end || self.end_offset.is_some() || self.to.is_some_and(|to| to <= SystemClock::new().now_ms())
    }

    /// Reads and checks all arguments in the same order as Kafka's tool.
    pub(super) fn read(
        session: &mut Session,
        options: &Options,
        confluents: Option<SchemaType>,
    ) -> anyhow::Result<(Request, Option<Box<Decoding>>, Search)> {
        let source = source(options, session.compat())?;
        let listed = ranges::partitions(options, session.compat())?;
        let range = ranges::offsets(options, session.compat())?;
        let offset_is_start = options.has("offset") && range.is_none_or(|range| range.start.is_some());
        if listed.is_some() || range.is_some() {
            if listed.is_some() && matches!(source, Source::Include(_)) {
                let kafkas = "The topic is required when partition is specified.";
                return Err(options.mistake(kafkas, "--partition needs --topic: it is a partition of one topic").into());
            }
            if options.has("from-beginning") && offset_is_start {
                let kafkas = "Options from-beginning and offset cannot be specified together.";
                return Err(options.mistake(kafkas, "--from-beginning and --offset cannot be used together").into());
            }
        } else if options.has("offset") {
            return Err(Usage::new("The partition is required when offset is specified.").into());
        }
        options.conflict("remote", &["bootstrap-server", "group", "timeout-ms"])?;
        options.only_with("topic-id", &["remote"])?;
        let remote = Remote::read(session, options)?;
        let topic_id =
            options.value("topic-id")?.map(str::parse::<Uuid>).transpose().map_err(|error| Usage(format!("--topic-id: {error}")))?;
        if session.compat() && remote.is_none() {
            options.require("bootstrap-server")?;
        }
        for (name, others) in
            [("from", &["from-beginning", "offset", "tail", "group"][..]), ("tail", &["from-beginning", "offset", "group"])]
        {
            others.iter().filter(|other| offset_is_start || **other != "offset").try_for_each(|other| options.conflict(name, &[other]))?;
        }
        let mut search = Search::read(options, session.compat())?;
        let property_option = either(session, options, "consumer-property", "command-property")?;
        let config_option = either(session, options, "consumer.config", "command-config")?;
        let (config, by_group) = config(session, options, property_option, config_option, listed.is_some())?;
        let leaves_out = search.flag().or_else(|| filter::given(options));
        if let Some(flag) = leaves_out.filter(|_| by_group && config.boolean("enable.auto.commit") && !options.has("yes")) {
            return Err(Usage(format!(
                "with --{flag} the group would never get the records that are left out; read without a group, or add \
                 --command-property enable.auto.commit=false to look from its position, or --yes to skip them"
            ))
            .into());
        }
        if by_group && range.is_some() {
            return Err(
                Usage::new("a range of offsets does not work in a group, which goes on where it stopped; read without a group").into()
            );
        }
        let is_one = listed.as_deref().is_some_and(|listed| matches!(listed, [only] if only.start() == only.end()));
        let start = match start(session, options, range)? {
            Start::Offset(offset) if !is_one => Start::AtLeast(offset),
            start => start,
        };
        let start = if remote.is_some() { start_in_bucket(options, &config, by_group, start)? } else { start };
        if by_group && matches!(start, Start::Tail(_) | Start::Time(_)) {
            let text = "--from and --tail do not work in a group, which goes on where it stopped; \
                        move it with kafka-consumer-groups --reset-offsets";
            return Err(Usage::new(text).into());
        }
        // A group continues where it stopped. For a whole topic, reading from the end is the
        // client's default, which the user may change in the configuration.
        let start = if by_group || (listed.is_none() && start == Start::Latest) { Start::Configured } else { start };
        let to = match options.value("to")? {
            Some(text) => Some(moment(text)?),
            None => None,
        };
        let from = if let Start::Time(from) = start { Some(from) } else { None };
        if let Some((from, to)) = from.zip(to).filter(|(from, to)| from > to) {
            return Err(Usage(format!("--from {} is after --to {}; swap them", time::utc_text(from), time::utc_text(to))).into());
        }
        for (word, moment) in [("from", from), ("until", to)] {
            if let Some(moment) = moment.filter(|_| !session.quiet()) {
                session.warn(format_args!("reading {word} {}", time::utc_and_local_text(moment)));
            }
        }
        let timeout_ms: Option<i64> = options.parsed("timeout-ms")?;
        let max_messages: Option<i32> = options.parsed("max-messages")?;
        let skip_errors = options.has("skip-message-on-error");
        let (mut formatter, decoding) = read_printing(session, options, confluents, skip_errors, &mut search)?;
        let filter = Filter::read(options, formatter.deserializers())?;
        // The filter has taken the value's deserializer, which a selection does not need.
        if search.selects() {
            formatter.show_selections();
        }
        // The bytes of a key with a schema begin with an id, which differs from version to version.
        let has_schema = options.has("key-schema") || (confluents.is_some() && formatter.deserializers()[0].is_none());
        let partitions = match (listed, &search.key) {
            (Some(listed), _) => Choice::Listed(listed),
            (None, Some(key)) if !(by_group || has_schema || options.has("all-partitions")) => Choice::OfKey(key.bytes.clone()),
            (None, _) => Choice::All,
        };
        let is_watched = session.terminals.stdout && !session.compat() && !session.quiet();
        let is_as_asked = ["decode", "formatter", "select"].iter().any(|flag| options.has(flag)) || formatter.deserializers()[1].is_some();
        let request = Request {
            hints_at_schemas: is_watched && !is_as_asked,
            source,
            remote,
            topic_id,
            partitions,
            by_group,
            start,
            to,
            end_offset: range.and_then(|range| range.end),
            is_search: leaves_out.is_some(),
            exit_at_end: options.has("exit-at-end"),
            max_messages: max_messages.and_then(|max| u64::try_from(max).ok()),
            timeout: timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
            skip_errors,
            systest_events: options.has("enable-systest-events"),
            filter,
            formatter,
            config,
        };
        Ok((request, decoding, search))
    }
}

fn source(options: &Options, compat: bool) -> Result<Source, Usage> {
    let topics: BTreeSet<&str> = match compat {
        true => options.value("topic")?.into_iter().collect_set(),
        false => options.values("topic").into_iter().flat_map(|topics| topics.split(',')).collect_set(),
    };
    match (topics.first(), options.value("include")?) {
        (Some(_), None) => Ok(Source::Topics(topics.iter().map(|topic| (*topic).to_owned()).collect())),
        (None, Some(pattern)) => Ok(Source::Include(pattern.to_owned())),
        _ if compat => Err(Usage::new("Exactly one of the following arguments is required: [include], [topic]")),
        (None, None) => options.require("topic").and_then(|()| Err(Usage::new("--topic is missing"))),
        (Some(_), Some(_)) => Err(Usage::new("--topic and --include cannot be used together")),
    }
}

/// Returns the group that `--group`, a file or a property names. They must agree. `file_option` is
/// the name of the file's flag in Kafka's message.
pub(crate) fn named_group(
    options: &Options,
    from_file: &BTreeMap<String, String>,
    properties: &BTreeMap<String, String>,
    file_option: &str,
) -> Result<Option<String>, Usage> {
    let groups: BTreeSet<&str> =
        [options.value("group")?, from_file.get("group.id").map(String::as_str), properties.get("group.id").map(String::as_str)]
            .into_iter()
            .flatten()
            .collect_set();
    if groups.len() > 1 {
        let found: Vec<String> = groups.iter().map(|group| format!("'{group}'")).collect();
        let found = found.join(", ");
        let kafkas = format!(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--{file_option}') \
             do not match. Detected group ids: {found}"
        );
        let ours = format!("--group, --command-property and --command-config name different groups: {found}");
        return Err(options.mistake(kafkas, ours));
    }
    Ok(groups.first().map(|group| (*group).to_owned()))
}

/// Returns the client's configuration, and whether the client is in a group.
fn config(
    session: &mut Session,
    options: &Options,
    property_option: &str,
    config_option: &str,
    one_partition: bool,
) -> anyhow::Result<(ClientConfig, bool)> {
    let mut from_file: BTreeMap<String, String> = match options.value(config_option)? {
        Some(path) => connect::properties_file(session, path)?,
        None => BTreeMap::new(),
    };
    if options.is_short() {
        // The file is often an application's, whose offsets a look at a topic must not move.
        from_file.remove("group.id");
    }
    let mut properties = pairs(&options.values(property_option));
    let group = named_group(options, &from_file, &properties, "consumer.config")?;
    if group.is_some() && one_partition {
        return Err(Usage::new("Options group and partition cannot be specified together.").into());
    }
    let reset = properties.get("auto.offset.reset").or_else(|| from_file.get("auto.offset.reset"));
    match reset {
        Some(reset) if options.has("from-beginning") && reset != "earliest" => {
            let kafkas = format!("Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option");
            let ours = format!("--from-beginning contradicts auto.offset.reset={reset}; remove one of them");
            return Err(Failure::new(if session.compat() { kafkas } else { ours }).into());
        }
        None if options.has("from-beginning") => {
            properties.insert("auto.offset.reset".to_owned(), "earliest".to_owned());
        }
        Some(_) | None => {}
    }
    for given in [&mut from_file, &mut properties] {
        if group.is_none() {
            // Without a group there is nowhere to commit offsets.
            given.remove("enable.auto.commit");
        }
    }
    let servers = session.variable("KAFKA_BOOTSTRAP_SERVERS").map(str::to_owned);
    let mut builder = ClientConfig::builder(ClientKind::Consumer);
    if options.has("remote") {
        // A configuration needs an address, but this one only says what to read and never connects.
        builder = builder.flag("bootstrap.servers", "unused.invalid:1");
        from_file.retain(|name, _| name == "isolation.level");
        from_file.insert("auto.offset.reset".to_owned(), "earliest".to_owned());
    } else {
        builder = builder.profile_from(connect::profile(session)?).environment(servers);
    }
    builder = builder.file(from_file);
    for (key, value) in properties {
        builder = builder.property(key, value);
    }
    if let Some(group) = &group {
        builder = builder.flag("group.id", group);
    }
    if let Some(level) = options.value("isolation-level")? {
        builder = builder.flag("isolation.level", level);
    }
    if let Some(servers) = options.value("bootstrap-server")? {
        builder = builder.flag("bootstrap.servers", servers);
    }
    let mut config = builder.build().map_err(ConnectError::from)?;
    let creates = if super::creates_topic(session, &config) { "true" } else { "false" };
    // Larger polls make formatting faster.
    for (key, value) in [("client.id", "console-consumer"), ("allow.auto.create.topics", creates), ("max.poll.records", "2000")] {
        config = config.or_default(key, value).map_err(ConnectError::from)?;
    }
    session.warn_of_config(config.warnings());
    Ok((config, group.is_some()))
}

/// A bucket has no groups, and the tool does not wait for uploads, so the default is the first record.
fn start_in_bucket(options: &Options, config: &ClientConfig, by_group: bool, start: Start) -> Result<Start, Usage> {
    match start {
        _ if by_group => Err(Usage::new("a group needs a broker; with --remote, remove group.id")),
        Start::Configured | Start::Latest if options.has("offset") || config.string("auto.offset.reset") != Some("earliest") => {
            Err(Usage::new("--remote does not wait for new records; for the last ones use --tail N or --from TIME"))
        }
        Start::Configured | Start::Latest => Ok(Start::Earliest),
        start => Ok(start),
    }
}

fn moment(text: &str) -> Result<i64, Usage> {
    // In a request, negative times are codes: -1 means the end of a partition.
    time::moment(text, SystemClock::new().now_ms()).map(|ms| ms.max(0)).map_err(Usage)
}

fn start(session: &Session, options: &Options, range: Option<OffsetRange>) -> Result<Start, Usage> {
    if let Some(offset) = range.and_then(|range| range.start) {
        return Ok(Start::AtLeast(offset));
    }
    if let Some(text) = options.value("offset")?.filter(|_| range.is_none()) {
        return match text.to_lowercase().as_str() {
            "earliest" => Ok(Start::Earliest),
            "latest" => Ok(Start::Latest),
            _ => match text.parse::<i64>() {
                Ok(offset) if offset >= 0 => Ok(Start::Offset(offset)),
                _ => {
                    let kafkas = format!(
                        "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
                    );
                    Err(options.mistake(kafkas, format!("--offset takes a number from 0, earliest or latest, not '{text}'")))
                }
            },
        };
    }
    if let Some(text) = options.value("from")? {
        return moment(text).map(Start::Time);
    }
    if let Some(count) = options.parsed::<u32>("tail")? {
        return Ok(Start::Tail(i64::from(count)));
    }
    // Kafka's tool reads a single partition from its end, whatever `auto.offset.reset` says.
    Ok(match (options.has("from-beginning") || range.is_some(), session.compat() || options.has("partition")) {
        (true, _) => Start::Earliest,
        (false, true) => Start::Latest,
        (false, false) => Start::Configured,
    })
}
