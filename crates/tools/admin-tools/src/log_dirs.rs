//! `kafka-log-dirs` shows the disk usage of the brokers' log directories.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: `--describe` is optional, the call
//! fails if no directory has a requested topic, and if a broker is down or unresponsive, the others
//! are still shown. On a terminal there are tables with totals. `--output json` prints Kafka's
//! document without the lines before it, and adds the size of each directory's volume. Source:
//! `org.apache.kafka.tools.LogDirsCommand`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::Command;
use indicatif::HumanBytes;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, number, print_json, text};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception, java_json};
use ottla_client_core::admin::{LogDirDescription, Results};
use ottla_operations::brokers::RegisteredBrokers;
use serde_json::{Value, json};

use crate::offline_brokers::warn_offline;

pub const TOOL: Tool = Tool {
    name: "kafka-log-dirs",
    parser: Parser::Jopt,
    command,
    run,
};

type LogDirsByBroker = BTreeMap<i32, BTreeMap<String, LogDirDescription>>;

fn command() -> Command {
    let command = args::command(
        "kafka-log-dirs",
        "Show the disk usage of broker log directories",
    )
    .args(connection_args())
    .next_help_heading("Directories")
    .args([
        flag("describe", "Describe log directories (the default)"),
        value("broker-list", "ID,...", "Brokers to show [default: all]"),
        value("topic-list", "TOPIC,...", "Topics to show [default: all]"),
    ])
    .after_help(
        "Examples:\n  kafka-log-dirs --bootstrap-server localhost:9092 \
         --describe\n  kafka-log-dirs --bootstrap-server localhost:9092 --describe --topic-list \
         orders --output json",
    );
    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    connect::require_servers(session, options.connection())?;
    if session.compat() {
        options.require("describe")?;
    }
    match execute(session, options) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            Err(java_exception::with_kafka_message(&error))
        }
        other => other,
    }
}

fn split_commas(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

fn execute(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let topics: BTreeSet<&str> = split_commas(options.value("topic-list")?).collect();
    let parse_id = |text: &str| {
        let kafkas = format!("For input string: \"{text}\"");
        text.parse::<i32>().map_err(|_| {
            options.mistake(
                kafkas,
                format!("--broker-list takes broker ids, not '{text}'"),
            )
        })
    };

    let wanted: BTreeSet<i32> = split_commas(options.value("broker-list")?)
        .map(parse_id)
        .collect::<Result<_, Usage>>()?;
    let config = connect::admin_config(session, options.connection(), None)?;
    runtime()?.block_on(async {
        let admin = connect::admin(session, &config, "listNodes").await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        let registered = RegisteredBrokers::fetch(&admin).await?;
        let running = registered.running();
        let not_running: BTreeSet<i32> = wanted.difference(&running).copied().collect();

        if !not_running.is_empty() && session.compat() {
            let not_running = join_ids(&not_running);
            let known = join_ids(&running);
            let text = format!(
                "The given brokers do not exist from --broker-list: {not_running}. Current \
                 existent brokers: {known}"
            );
            return Err(Failure::new(format!("ERROR: {text}")).into());
        }

        // An offline broker is fatal only if it is the only one requested.
        not_running
            .iter()
            .filter(|id| !registered.is_down(**id) || wanted.len() == 1)
            .try_for_each(|id| registered.check(*id))?;
        for failure in not_running
            .iter()
            .filter_map(|id| registered.check(*id).err())
        {
            session.report(&failure.into());
        }

        if wanted.is_empty() && !session.compat() {
            warn_offline(session, &registered);
        }

        let asked = if wanted.is_empty() {
            running
        } else {
            &wanted & &running
        };

        if session.format() == Format::Plain {
            writeln!(
                session.out,
                "Querying brokers for log directories information"
            )?;
        }

        let ids: Vec<i32> = asked.iter().copied().collect();
        let results = session
            .with_progress(
                "Reading log directories",
                admin.describe_log_dirs(&ids, None),
            )
            .await;
        let (brokers, mut exit) = collect_results(session, results)?;
        if !not_running.is_empty() {
            exit = Exit::FAILURE;
        }

        if !session.compat() {
            for topic in topics.iter().filter(|topic| !has_topic(&brokers, topic)) {
                exit = session.report(&anyhow::anyhow!("no log directory has topic '{topic}'"));
            }
        }

        match session.format() {
            Format::Plain => {
                let asked = brokers.keys().copied().collect();
                writeln!(
                    session.out,
                    "Received log directory information from brokers {}",
                    join_ids(&asked)
                )?;
                writeln!(
                    session.out,
                    "{}",
                    java_json::text(&to_json(&brokers, &topics, false))
                )?;
            }
            Format::Json => print_json(session, &to_json(&brokers, &topics, true))?,
            Format::Table => print_tables(session, &brokers, &topics)?,
        }

        Ok(exit)
    })
}

fn join_ids(ids: &BTreeSet<i32>) -> String {
    ids.iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

fn has_topic(brokers: &LogDirsByBroker, topic: &str) -> bool {
    brokers
        .values()
        .flat_map(BTreeMap::values)
        .any(|directory| {
            directory
                .replicas
                .keys()
                .any(|partition| partition.topic == topic)
        })
}

/// Returns the successful results. Failed brokers are reported, or fatal in compatibility mode.
fn collect_results(
    session: &mut Session,
    results: Results<i32, BTreeMap<String, LogDirDescription>>,
) -> anyhow::Result<(LogDirsByBroker, Exit)> {
    let mut brokers = LogDirsByBroker::new();
    let mut exit = Exit::SUCCESS;
    for (broker, result) in results {
        match result {
            Ok(directories) => {
                brokers.insert(broker, directories);
            }
            Err(error) if session.compat() => return Err(error.into()),
            Err(error) => {
                exit = session.report(
                    &Failure::new(format!("broker {broker}: {error}"))
                        .caused_by(&error)
                        .into(),
                )
            }
        }
    }
    Ok((brokers, exit))
}

/// Returns Kafka's JSON, with fields in Java's `HashMap` order. `is_extended` adds ottla's fields.
fn to_json(brokers: &LogDirsByBroker, topics: &BTreeSet<&str>, is_extended: bool) -> Value {
    let directory = |(path, directory): (&String, &LogDirDescription)| {
        let shown = directory.replicas.iter().filter(|(partition, _)| {
            topics.is_empty() || topics.contains(partition.topic.as_str())
        });
        let partitions: Vec<Value> = shown
            .map(|(partition, replica)| {
                let name = partition.to_string();
                json!({
                    "partition": name,
                    "size": replica.size,
                    "offsetLag": replica.offset_lag,
                    "isFuture": replica.is_future,
                })
            })
            .collect();
        let error = directory
            .error
            .as_ref()
            .map(|error| format!("org.apache.kafka.common.errors.{}", error.code.exception()));
        let mut document = json!({"partitions": partitions, "error": error, "logDir": path});

        if is_extended {
            document["totalBytes"] = directory.total_bytes.into();
            document["usableBytes"] = directory.usable_bytes.into();
        }

        document
    };

    let broker = |(id, directories): (&i32, &BTreeMap<String, LogDirDescription>)| {
        let directories: Vec<Value> = directories.iter().map(directory).collect();
        let mut document = json!({"broker": id, "logDirs": directories});
        if is_extended {
            document["nodeId"] = (*id).into();
        }
        document
    };
    json!({"brokers": brokers.iter().map(broker).collect::<Vec<Value>>(), "version": 1})
}

fn format_size(bytes: i64) -> String {
    HumanBytes(bytes.max(0).unsigned_abs()).to_string()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ReplicaTotals {
    replicas: usize,
    bytes: i64,
    /// How many replicas are moving to another directory.
    moving: usize,
}

impl ReplicaTotals {
    fn add(&mut self, size: i64, is_moving: bool) {
        self.replicas += 1;
        self.bytes += size;
        self.moving += usize::from(is_moving);
    }
}

/// Prints the directories and then the topics, with the largest first.
fn print_tables(
    session: &mut Session,
    brokers: &LogDirsByBroker,
    topics: &BTreeSet<&str>,
) -> anyhow::Result<()> {
    let mut directories = Table::new([
        number("BROKER"),
        text("LOG-DIR").cut(Elide::Front),
        number("REPLICAS"),
        number("SIZE"),
        number("FREE").optional(),
        text("STATE"),
    ]);

    let mut by_topic: BTreeMap<&str, ReplicaTotals> = BTreeMap::new();
    let mut all = ReplicaTotals::default();
    for (broker, found) in brokers {
        for (path, directory) in found {
            let mut total = ReplicaTotals::default();
            for (partition, replica) in directory.replicas.iter() {
                if !topics.is_empty() && !topics.contains(partition.topic.as_str()) {
                    continue;
                }
                for total in [
                    &mut total,
                    &mut all,
                    by_topic.entry(&partition.topic).or_default(),
                ] {
                    total.add(replica.size, replica.is_future);
                }
            }

            let state = match &directory.error {
                Some(error) => TableCell::with_tone(error.message(), Tone::Bad),
                None if directory.is_cordoned => TableCell::with_tone("cordoned", Tone::Warning),
                None if total.moving > 0 => {
                    TableCell::with_tone(format!("{} moving in", total.moving), Tone::Warning)
                }
                None => TableCell::with_tone("ok", Tone::Good),
            };

            let free = directory
                .usable_bytes
                .map_or_else(|| "-".to_owned(), format_size);
            let cells = [
                TableCell::from(broker),
                path.into(),
                total.replicas.into(),
                format_size(total.bytes).into(),
                free.into(),
                state,
            ];
            directories.row(cells);
        }
    }

    let label = |text| TableCell::with_tone(text, Tone::Quiet);
    directories.row([
        label(""),
        label("TOTAL"),
        all.replicas.into(),
        format_size(all.bytes).into(),
        label(""),
        label(""),
    ]);

    directories.print(session)?;
    if by_topic.is_empty() {
        return Ok(());
    }

    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("REPLICAS"),
        number("SIZE"),
    ]);
    let mut by_size: Vec<(&str, ReplicaTotals)> = by_topic.into_iter().collect();
    by_size.sort_by_key(|(_, total)| -total.bytes);

    for (topic, total) in by_size {
        table.row([
            TableCell::from(topic),
            total.replicas.into(),
            format_size(total.bytes).into(),
        ]);
    }

    writeln!(session.out)?;
    table.print(session)?;
    Ok(())
}
