//! `kafka-get-offsets` prints partition offsets, such as the earliest or latest.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the exact name of a topic is not
//! read as a pattern ([`select`]), `--time` also accepts dates and times, and the call fails if the
//! offset of a partition cannot be read. Source: `org.apache.kafka.tools.GetOffsetShell`.

use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, join_names, value};
use ottla_cli::connect::{self, Connection};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, number, or_dash, text};
use ottla_cli::report::Report;
use ottla_cli::select;
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{java_exception, time};
use ottla_client_core::admin::{Admin, ListedOffset, OffsetSpec};
use ottla_operations::topics::offset_ranges::list;
use ottla_operations::topics::partitions::{Partitions, parse_range};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;

use crate::topics::candidates;

pub const TOOL: Tool = Tool {
    name: "kafka-get-offsets",
    parser: Parser::Jopt,
    command,
    run,
};

/// The `--time` keywords and their numeric equivalents.
pub const TIME_KEYWORDS: [(&str, i64, OffsetSpec); 6] = [
    ("latest", -1, OffsetSpec::Latest),
    ("earliest", -2, OffsetSpec::Earliest),
    ("max-timestamp", -3, OffsetSpec::MaxTimestamp),
    ("earliest-local", -4, OffsetSpec::EarliestLocal),
    ("latest-tiered", -5, OffsetSpec::LatestTiered),
    (
        "earliest-pending-upload",
        -6,
        OffsetSpec::EarliestPendingUpload,
    ),
];

fn command() -> Command {
    let command = args::command(
        "kafka-get-offsets",
        "Show partition offsets, now or at a point in time",
    )
    .args(connection_args())
    .next_help_heading("Partitions")
    .args([
        value(
            "topic",
            "TOPIC",
            "Topic name or regular expression. May be repeated [default: all topics]",
        ),
        value("partitions", "N,...", "Partitions to show [default: all]"),
        value(
            "topic-partitions",
            "TOPIC:N,...",
            "Topics and partitions, such as t1:1,t2:0-3",
        )
        .long_help(
            "Topics and partitions, such as t1:1,t2:0-3,t3,t4:5-,:-3. Replaces --topic and \
             --partitions. A topic can be a regular expression, or empty for all topics. Ranges \
             exclude their end: 0-3 is 0, 1 and 2",
        ),
        flag("exclude-internal-topics", "Exclude internal topics"),
    ])
    .next_help_heading("Offsets")
    .args([value(
        "time",
        "TIME",
        "latest (default), earliest, or a time such as -2h",
    )
    .long_help(
        "Offset to look up: latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4), \
         latest-tiered (-5) or earliest-pending-upload (-6). A time selects the first record at or \
         after it: -2h, 2026-01-31, 2026-01-31T08:30:00, 09:00 or yesterday, which are local \
         without an offset, or Unix milliseconds [default: latest]",
    )])
    .after_help(
        "Examples:\n  \
             kafka-get-offsets --bootstrap-server localhost:9092 --topic orders\n  \
             kafka-get-offsets --bootstrap-server localhost:9092 --topic orders --time -2h",
    );

    args::with_general_args(command)
}

struct Request {
    connection: Connection,
    spec: OffsetSpec,
    filters: Vec<Filter>,
    exclude_internal: bool,
    /// Whether the exact name of a topic is not read as a pattern.
    names_first: bool,
    /// Whether each filter must select a partition. Otherwise it is enough that one does.
    requires_each_filter: bool,
}

/// Selects topics and some of their partitions.
struct Filter {
    /// A name or a pattern; `None` means all topics.
    topic: Option<String>,
    partitions: Partitions,
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    connect::require_servers(session, options.connection())?;
    connect::check_addresses(session, options.value("bootstrap-server")?)?;
    match parse(session, options).and_then(|request| execute(session, &request)) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            let words = java_exception::message(&error);
            Err(Failure::new(format!("Error occurred: {words}"))
                .with_java_exception(java_exception::from_error(&error))
                .into())
        }
        other => other,
    }
}

fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
    if options.has("topic-partitions") && (options.has("topic") || options.has("partitions")) {
        return Err(
            Usage::new("--topic-partitions cannot be used with --topic or --partitions").into(),
        );
    }

    Ok(Request {
        connection: options.connection().clone(),
        spec: offset_spec(session, options.value("time")?.unwrap_or("latest"))?,
        filters: parse_filters(options)?,
        exclude_internal: options.has("exclude-internal-topics"),
        names_first: !session.compat(),
        requires_each_filter: !session.compat(),
    })
}

fn execute(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, &request.connection, None)?;
    runtime()?.block_on(async {
        let admin = connect::admin(session, &config, "listTopics").await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        let (partitions, mut exit) = select_partitions(session, &admin, request).await?;
        let listing = list(&admin, &partitions, request.spec);
        let results = session.with_progress("Reading offsets", listing).await;
        let mut offsets = Vec::new();

        for (partition, result) in results {
            match result {
                Ok(offset) => offsets.push((partition, offset)),
                Err(error) if session.compat() => {
                    let cause = java_exception::exception(&error);
                    writeln!(
                        session.err,
                        "Skip getting offsets for topic-partition {partition} due to error: {cause}"
                    )?;
                }
                Err(error) => {
                    exit = session.report(
                        &Failure::new(format!("{partition}: {error}"))
                            .caused_by(&error)
                            .into(),
                    )
                }
            }
        }

        print(session, offsets)?;
        Ok(exit)
    })
}

/// Parses `--time`. For a date or time, prints the resolved timestamp.
fn offset_spec(session: &mut Session, asked: &str) -> anyhow::Result<OffsetSpec> {
    if let Some((_, _, spec)) = TIME_KEYWORDS
        .iter()
        .find(|(word, number, _)| *word == asked || asked.parse() == Ok(*number))
    {
        return Ok(*spec);
    }

    if let Ok(timestamp) = asked.parse::<i64>() {
        // Kafka's tool accepts any number, and scripts may rely on that.
        match time::wrong_unit_hint(asked) {
            Some(doubt) if session.is_ottla_command() => return Err(Usage::new(doubt).into()),
            Some(doubt) if !session.compat() => session.warn(doubt),
            _ => {}
        }
        return Ok(OffsetSpec::Timestamp(timestamp));
    }

    if session.compat() {
        let known = "-1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / \
                     -5 or latest-tiered / -6 or earliest-pending-upload";
        let message = format!(
            "Malformed time argument {asked}. Please use {known}, or a specified long format \
             timestamp"
        );
        return Err(Failure::new(message).into());
    }

    let moment = time::parse_time(asked, SystemClock::new().now_ms()).map_err(|error| {
        let words = join_names(TIME_KEYWORDS.map(|(word, ..)| word), "or");
        Usage(format!("--time: {error}; or one of {words}"))
    })?;
    if !session.quiet() {
        session.warn(format_args!("offsets since {}", time::local_text(moment)));
    }

    Ok(OffsetSpec::Timestamp(moment.max(0)))
}

fn parse_filters(options: &Options) -> anyhow::Result<Vec<Filter>> {
    if let Some(rules) = options.value("topic-partitions")? {
        // Java's `split` drops empty parts at the end too.
        let kept = rules.trim_end_matches(',');
        let rules: Vec<&str> = if kept.is_empty() && !rules.is_empty() {
            Vec::new()
        } else {
            kept.split(',').collect()
        };
        return rules
            .into_iter()
            .map(|rule| Ok(parse_filter(rule, options.uses_kafka_errors())?))
            .collect();
    }

    let partitions = match options.value("partitions")?.filter(|text| !text.is_empty()) {
        // Kafka's tool does not accept ranges here.
        Some(text) => Partitions::parse(text)
            .filter(|_| !(options.uses_kafka_errors() && text.contains('-')))
            .ok_or_else(|| {
                Usage(format!(
                    "--partitions expects a comma separated list of numeric partition ids, but \
                     received: {text}"
                ))
            })?,
        None => Partitions::all(),
    };

    // Kafka's tool takes one `--topic`.
    if options.uses_kafka_errors() {
        options.value("topic")?;
    }

    let topics = options.values("topic");
    // Without `--topic`, a single filter without a topic selects all of them.
    let all = topics.is_empty().then_some(None);
    let topics = topics
        .into_iter()
        .map(|topic| Some(topic.to_owned()))
        .chain(all);
    Ok(topics
        .map(|topic| Filter {
            topic,
            partitions: partitions.clone(),
        })
        .collect())
}

/// Parses `TOPIC:RANGE`. Both parts are optional.
fn parse_filter(rule: &str, uses_kafka_errors: bool) -> Result<Filter, Usage> {
    let (topic, range) = rule.split_once(':').unwrap_or((rule, ""));
    let partitions = parse_range(range).map(Partitions::from).ok_or_else(|| {
        Usage(if uses_kafka_errors {
            format!("org.apache.kafka.tools.TerseException: Invalid rule specification: {rule}")
        } else {
            format!(
                "--topic-partitions: '{rule}' is not TOPIC:PARTITION, as in orders:0, orders:0-3 \
                 or orders"
            )
        })
    })?;
    Ok(Filter {
        topic: Some(topic.to_owned()).filter(|topic| !topic.is_empty()),
        partitions,
    })
}

/// Returns the partitions that the filters select. If a filter names a topic or a partition that
/// does not exist, reports an error and returns a failure as the exit code.
async fn select_partitions(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<(Vec<TopicPartition>, Exit)> {
    let all = candidates(session, admin).await?;
    let metadata = admin.cluster().metadata();
    let mut found: Vec<TopicPartition> = Vec::new();
    let mut failures = Vec::new();
    for filter in &request.filters {
        let wanted: Vec<String> = filter.topic.iter().cloned().collect();
        let selection =
            select::select(&all, &wanted, request.exclude_internal, request.names_first)?;
        for name in &selection.missing {
            failures.push(select::unlisted_topic_error(admin, name, &all, false).await);
        }

        let topics = selection
            .names
            .iter()
            .filter_map(|name| metadata.topic(name));
        let found_before = found.len();

        let mut max_partition_count = 0;
        for topic in topics {
            max_partition_count = max_partition_count.max(topic.partitions.len() as i32);
            let numbers = topic
                .partitions
                .iter()
                .map(|partition| partition.partition)
                .filter(|number| filter.partitions.contains(*number));
            found.extend(numbers.map(|number| TopicPartition::new(topic.name.clone(), number)));
        }

        if let [name] = &selection.names[..]
            && !selection.by_pattern
            && let Some(missing) = filter.partitions.first_missing(max_partition_count)
        {
            let failure = Failure::new(format!("topic '{name}' has no partition {missing}"));
            failures
                .push(failure.advise(format!("the last partition is {}", max_partition_count - 1)));
        } else if found.len() == found_before && max_partition_count > 0 {
            failures.push(
                Failure::new("no topic has such a partition")
                    .advise(format!("the last partition is {}", max_partition_count - 1)),
            );
        }
    }

    found.sort();
    found.dedup();

    if !request.requires_each_filter && found.is_empty() {
        return Err(Failure::new(
            "Could not match any topic-partitions with the specified filters",
        )
        .into());
    }

    let mut exit = Exit::SUCCESS;
    if request.requires_each_filter {
        if found.is_empty() && failures.is_empty() {
            failures.push(Failure::new("there are no topics"));
        }
        for failure in failures {
            exit = session.report(&failure.into());
        }
    }

    Ok((found, exit))
}

fn print(
    session: &mut Session,
    mut offsets: Vec<(TopicPartition, ListedOffset)>,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Plain => {
            // Kafka sorts partitions as strings, so 10 comes before 2.
            offsets.sort_by_key(|(partition, _)| partition.to_string());
            for (TopicPartition { topic, partition }, listed) in
                offsets.iter().filter(|(_, listed)| listed.offset >= 0)
            {
                writeln!(session.out, "{topic}:{partition}:{}", listed.offset)?;
            }
        }
        Format::Table if offsets.is_empty() => {}
        Format::Table | Format::Json => {
            let known = |number: i64| (number >= 0).then_some(number);
            Report::new(&offsets)
                .column(
                    "topic",
                    text("TOPIC").cut(Elide::Middle),
                    |(partition, _)| &partition.topic,
                )
                .column(
                    "partition",
                    number("PARTITION").or("PART"),
                    |(partition, _)| partition.partition,
                )
                .column("offset", number("OFFSET"), |(_, listed)| {
                    known(listed.offset)
                })
                .column("timestamp", text("TIME"), |(_, listed)| {
                    known(listed.timestamp)
                })
                .shown_as(|(_, listed)| or_dash(&known(listed.timestamp).map(time::local_text)))
                .shown_if(offsets.iter().any(|(_, listed)| listed.timestamp >= 0))
                .print(session)?;
        }
    }

    Ok(())
}
