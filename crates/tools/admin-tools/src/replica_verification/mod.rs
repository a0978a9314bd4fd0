//! `kafka-replica-verification` reads all replicas of partitions in parallel, and reports where
//! they differ.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: with `--exit-at-end` it ends, and
//! fails if replicas differ. It names replicas that cannot be read, compares the others if a broker
//! is down, and `--time` accepts dates and times. Source:
//! `org.apache.kafka.tools.ReplicaVerificationTool`.

mod compare;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

use clap::Command;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::Format;
use ottla_cli::select;
use ottla_cli::session::{Session, runtime};
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception, time};
use ottla_client_core::admin::{
    Admin, IsolationLevel, OffsetSpec, ReplicaFetch, ReplicaRecords, Results,
};
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_operations::brokers::{self, RegisteredBrokers};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchError, Batches};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use compare::{Mismatch, compare};

pub const TOOL: Tool = Tool {
    name: "kafka-replica-verification",
    parser: Parser::Jopt,
    command,
    run,
};

/// The backoff after a round with nothing to compare. It prevents a busy loop, because a replica
/// that is ahead of the others responds to fetches immediately.
const IDLE_DELAY: Duration = Duration::from_millis(100);

fn command() -> Command {
    let command = args::command(
        "kafka-replica-verification",
        "Verify that the replicas of partitions have the same data",
    )
    .next_help_heading("Connection")
    .args([
        value("broker-list", "HOST:PORT,...", "Brokers to connect to").alias("bootstrap-server"),
        file(
            "command-config",
            "Client properties file. Use it for TLS, SASL and timeout settings",
        ),
    ])
    .next_help_heading("Selection")
    .args([
        value("topics-include", "REGEX", "Topics to verify [default: all]"),
        value(
            "time",
            "TIME",
            "Start position [default: -1]. Use -1 for the end, -2 for the beginning, or a time \
             such as -2h",
        ),
        flag(
            "exit-at-end",
            "Exit at the current end of the log. Fails if the replicas differ",
        ),
    ])
    .next_help_heading("Fetching")
    .args([
        value(
            "fetch-size",
            "BYTES",
            "Maximum bytes per partition in a fetch [default: 1048576]",
        ),
        value(
            "max-wait-ms",
            "MS",
            "Maximum time that a fetch waits for records [default: 1000]",
        ),
        value(
            "report-interval-ms",
            "MS",
            "Interval between lag reports [default: 30000]",
        ),
    ])
    .after_help(
        "Example:\n  kafka-replica-verification --broker-list localhost:9092 --topics-include \
         orders --time -2 --exit-at-end",
    );

    args::with_general_args(command)
}

struct Request {
    topics: String,
    since: OffsetSpec,
    fetch_size: i32,
    max_wait: Duration,
    report_interval: Duration,
    exit_at_end: bool,
}

impl Request {
    fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        let millis = |name: &str, default: u64| -> Result<Duration, Usage> {
            Ok(Duration::from_millis(
                options.parsed::<u64>(name)?.unwrap_or(default),
            ))
        };

        let since = match options.value("time")? {
            None | Some("-1") => OffsetSpec::Latest,
            Some("-2") => OffsetSpec::Earliest,
            Some(text) => match text.parse::<i64>() {
                Ok(timestamp) => {
                    if let Some(hint) = time::wrong_unit_hint(text).filter(|_| !session.compat()) {
                        session.warn(hint);
                    }
                    OffsetSpec::Timestamp(timestamp)
                }
                Err(_) if session.compat() => {
                    return Err(options.not_a_number("time", text).into());
                }
                Err(_) => OffsetSpec::Timestamp(
                    time::parse_time(text, SystemClock::new().now_ms()).map_err(Failure::new)?,
                ),
            },
        };

        Ok(Request {
            topics: options.value("topics-include")?.unwrap_or(".*").to_owned(),
            since,
            fetch_size: options.parsed("fetch-size")?.unwrap_or(1 << 20),
            max_wait: millis("max-wait-ms", 1000)?,
            report_interval: millis("report-interval-ms", 30_000)?,
            exit_at_end: options.has("exit-at-end"),
        })
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    log(
        session,
        "WARN",
        "This tool is deprecated and may be removed in a future major release.",
    )?;
    if !options.has("broker-list") && !connect::has_servers(session, options.connection()) {
        options.require("broker-list")?;
    }
    connect::check_addresses(session, options.value("broker-list")?)?;
    match execute(session, options) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            Err(java_exception::with_kafka_message(&error))
        }
        other => other,
    }
}

fn config(session: &mut Session, options: &Options) -> anyhow::Result<ClientConfig> {
    let environment = connect::env_servers_unless_compat(session);
    let mut builder = ClientConfig::builder(ClientKind::Admin)
        .profile_from(connect::profile(session)?)
        .environment(environment);
    if let Some(path) = options.value("command-config")? {
        builder = builder.file(connect::properties_file(session, path)?);
    }
    builder = connect::with_properties(builder, &options.connection().properties()?);
    if let Some(servers) = options.value("broker-list")? {
        builder = builder.flag("bootstrap.servers", servers);
    }
    Ok(builder.build().map_err(connect::ConnectError::from)?)
}

fn execute(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    let config = config(session, options)?;
    runtime()?.block_on(async {
        let admin = connect::admin(session, &config, "listTopics").await?;
        let mut signals = Signals::listen()?;
        let _printing = session.report_lost_brokers(admin.cluster());
        let replicas = replicas(session, &admin, &request).await?;
        if replicas.is_empty() {
            return Ok(Exit::FAILURE);
        }
        tokio::select! {
            biased;
            exit = signals.next() => Ok(exit),
            result = verify(session, &admin, &request, &replicas) => result,
        }
    })
}

/// Prints a message in the log format of Kafka's tool.
fn log(session: &mut Session, level: &str, message: &str) -> std::io::Result<()> {
    if session.compat() {
        return writeln!(
            session.err,
            "[main] {level} org.apache.kafka.tools.ReplicaVerificationTool - {message}"
        );
    }
    session.warn(message);
    Ok(())
}

/// Returns the brokers of each partition to compare. If there are no topics, compatibility mode
/// prints Kafka's message and returns none.
async fn replicas(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
) -> anyhow::Result<BTreeMap<TopicPartition, Vec<i32>>> {
    let all = crate::topics::candidates(session, admin).await?;

    let selection = select::select(
        &all,
        std::slice::from_ref(&request.topics),
        false,
        !session.compat(),
    )?;

    if selection.names.is_empty() && session.compat() {
        log(
            session,
            "ERROR",
            "No topics found. [topics-include] if specified, is either filtering out all topics or \
             there is no topic.",
        )?;
        return Ok(BTreeMap::new());
    }

    if selection.names.is_empty() {
        return Err(Failure::new(format!("no topic matches '{}'", request.topics)).into());
    }

    let metadata = admin.cluster().metadata();
    let topics = selection
        .names
        .iter()
        .filter_map(|name| metadata.topic(name));

    let partitions = topics.flat_map(|topic| {
        topic.partitions.iter().map(|info| {
            (
                TopicPartition::new(topic.name.clone(), info.partition),
                info.replicas.clone(),
            )
        })
    });
    Ok(partitions.collect::<BTreeMap<_, _>>())
}

/// Lists the offsets of all partitions, using the log end if no record follows a timestamp.
async fn offsets(
    admin: &Admin,
    replicas: &BTreeMap<TopicPartition, Vec<i32>>,
    spec: OffsetSpec,
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let ask = |spec| {
        let specs = replicas
            .keys()
            .map(|partition| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>();
        async move {
            admin
                .list_offsets(&specs, IsolationLevel::ReadUncommitted)
                .await
        }
    };

    let mut offsets = BTreeMap::new();
    let mut has_missing_offset = false;
    for (partition, listed) in ask(spec).await {
        let offset = listed
            .map_err(|error| Failure::new(format!("{partition}: {error}")).caused_by(&error))?
            .offset;
        has_missing_offset |= offset < 0;
        offsets.insert(partition, offset);
    }

    if has_missing_offset {
        for (partition, listed) in ask(OffsetSpec::Latest).await {
            let end = listed
                .map_err(|error| Failure::new(format!("{partition}: {error}")).caused_by(&error))?
                .offset;
            offsets.entry(partition).and_modify(|offset| {
                if *offset < 0 {
                    *offset = end;
                }
            });
        }
    }

    Ok(offsets)
}

fn format_now() -> String {
    let now = Timestamp::from_millisecond(SystemClock::new().now_ms()).unwrap_or_default();
    now.to_zoned_datetime(TimeZone::system())
        .strftime("%Y-%m-%d %H:%M:%S,%3f")
        .to_string()
}

/// Prints an event as a timestamped text line or as JSON.
fn print_event(session: &mut Session, text: &str, mut event: Value) -> std::io::Result<()> {
    if session.format() == Format::Json {
        event["timestamp"] = SystemClock::new().now_ms().into();
        writeln!(session.out, "{event}")?;
    } else {
        writeln!(session.out, "{}: {text}", format_now())?;
    }
    session.out.flush()
}

#[derive(Default)]
struct OfflineBrokers {
    brokers: BTreeSet<i32>,
    was_any: bool,
}

impl OfflineBrokers {
    /// Refreshes the offline brokers, and reports each one that is newly offline.
    async fn update(
        &mut self,
        session: &mut Session,
        admin: &Admin,
        replicas: &BTreeMap<TopicPartition, Vec<i32>>,
    ) {
        if session.compat() {
            return;
        }
        let Ok(registered) = RegisteredBrokers::fetch(admin).await else {
            return;
        };

        let down: BTreeSet<i32> = replicas
            .values()
            .flatten()
            .copied()
            .filter(|id| registered.is_down(*id))
            .collect();

        for id in down.difference(&self.brokers) {
            session.report(
                &brokers::down(*id)
                    .advise("its replicas are not compared")
                    .into(),
            );
        }

        self.was_any |= !down.is_empty();
        self.brokers = down;
    }

    /// Returns the replicas on live brokers, omitting partitions that have none.
    fn without(
        &self,
        replicas: &BTreeMap<TopicPartition, Vec<i32>>,
    ) -> BTreeMap<TopicPartition, Vec<i32>> {
        let mut left = replicas.clone();
        left.retain(|_, brokers| {
            brokers.retain(|id| !self.brokers.contains(id));
            !brokers.is_empty()
        });
        left
    }
}

/// Fetches from all running replicas and compares them, round after round. Returns if their offsets
/// differ, or with `--exit-at-end` when no more can be compared.
async fn verify(
    session: &mut Session,
    admin: &Admin,
    request: &Request,
    all: &BTreeMap<TopicPartition, Vec<i32>>,
) -> anyhow::Result<Exit> {
    let mut offline = OfflineBrokers::default();
    offline.update(session, admin, all).await;
    let mut replicas = offline.without(all);
    if replicas.is_empty() {
        return Ok(Exit::FAILURE);
    }

    let mut positions = offsets(admin, &replicas, request.since).await?;
    let ends = if request.exit_at_end {
        offsets(admin, &replicas, OffsetSpec::Latest).await?
    } else {
        BTreeMap::new()
    };
    print_event(
        session,
        "verification process is started",
        json!({"event": "started", "partitions": replicas.len()}),
    )?;

    let mut exit = Exit::SUCCESS;
    let mut reported_at = Instant::now();
    let mut unreadable = BTreeSet::new();
    loop {
        let mut answers = fetch(admin, request, &replicas, &positions, &ends).await;
        let has_failures = answers
            .values()
            .flat_map(BTreeMap::values)
            .any(Result::is_err);

        let mut max_lag = -1;
        let mut max_lag_partition = None;
        let mut max_lag_offset = -1;
        let mut has_advanced = false;
        for (partition, brokers) in &replicas {
            let mut replies: BTreeMap<i32, ReplicaRecords> = BTreeMap::new();
            for broker in brokers {
                match answers
                    .get_mut(broker)
                    .and_then(|results| results.remove(partition))
                {
                    Some(Ok(records)) => {
                        replies.insert(*broker, records);
                    }
                    Some(Err(error))
                        if !session.compat() && unreadable.insert((partition.clone(), *broker)) =>
                    {
                        exit = session.report(&anyhow::anyhow!(
                            "replica {broker} of {partition} cannot be read: {error}"
                        ));
                    }
                    _ => {}
                }
            }

            let position = positions.entry(partition.clone()).or_default();
            let high_watermark = replies
                .values()
                .map(|reply| reply.high_watermark)
                .max()
                .unwrap_or(-1);

            // Compare only when every replica has responded.
            if replies.len() == brokers.len() {
                let (next, findings) = compare(partition, &replies);
                has_advanced |= next.is_some_and(|next| next > *position);
                *position = next.unwrap_or(*position);

                for finding in findings {
                    let text = finding.to_string();
                    let topic = &partition.topic;
                    print_event(
                        session,
                        &text,
                        json!({
                            "event": "difference",
                            "topic": topic,
                            "partition": partition.partition,
                            "message": text,
                        }),
                    )?;
                    match finding {
                        Mismatch::Offset(_) => return Ok(Exit::FAILURE),
                        Mismatch::Checksum(_) if !session.compat() => exit = Exit::FAILURE,
                        Mismatch::Checksum(_) => {}
                    }
                }
            }

            if high_watermark - *position > max_lag {
                max_lag = high_watermark - *position;
                max_lag_partition = Some(partition);
                max_lag_offset = *position;
            }
        }

        let is_at_end = request.exit_at_end
            && ends
                .iter()
                .all(|(partition, end)| positions.get(partition) >= Some(end));
        let is_due = reported_at.elapsed() > request.report_interval;

        if is_due || is_at_end {
            let count = replicas.len();
            let name = max_lag_partition
                .map(ToString::to_string)
                .unwrap_or_default();
            let topic = max_lag_partition.map(|key| &key.topic);
            let number = max_lag_partition.map(|key| key.partition);
            let event = json!({
                "event": "lag",
                "maxLag": max_lag,
                "topic": topic,
                "partition": number,
                "offset": max_lag_offset,
                "partitions": count,
            });

            print_event(
                session,
                &format!(
                    "max lag is {max_lag} for partition {name} at offset {max_lag_offset} among \
                     {count} partitions"
                ),
                event,
            )?;
            reported_at = Instant::now();
        }

        let is_stuck = !unreadable.is_empty() && !has_advanced;
        if is_at_end || (request.exit_at_end && is_stuck) {
            return Ok(if offline.was_any { Exit::FAILURE } else { exit });
        }

        if !request.exit_at_end && (has_failures || is_due) {
            offline.update(session, admin, all).await;
            replicas = offline.without(all);
            // A partition that had no running replica at the start has no position yet.
            let mut returned = replicas.clone();
            returned.retain(|partition, _| !positions.contains_key(partition));
            positions.extend(offsets(admin, &returned, request.since).await?);
        }

        if !has_advanced {
            tokio::time::sleep(IDLE_DELAY).await;
        }
    }
}

/// Reads the next records of every partition from each of its brokers, in parallel. If `ends` is
/// not empty, the brokers do not wait for new records.
async fn fetch(
    admin: &Admin,
    request: &Request,
    replicas: &BTreeMap<TopicPartition, Vec<i32>>,
    positions: &BTreeMap<TopicPartition, i64>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> BTreeMap<i32, Results<TopicPartition, ReplicaRecords>> {
    let mut by_broker: BTreeMap<i32, BTreeMap<TopicPartition, i64>> = BTreeMap::new();
    for (partition, brokers) in replicas {
        let position = positions.get(partition).copied().unwrap_or_default();
        for broker in brokers {
            by_broker
                .entry(*broker)
                .or_default()
                .insert(partition.clone(), position);
        }
    }

    // Do not long-poll when verifying up to fixed end offsets: those records already exist.
    let max_wait = if ends.is_empty() {
        request.max_wait
    } else {
        Duration::ZERO
    };
    let mut fetching = JoinSet::new();

    for (broker, offsets) in by_broker {
        let admin = admin.clone();
        let fetch = ReplicaFetch {
            offsets,
            max_partition_bytes: request.fetch_size,
            max_wait,
        };
        fetching.spawn(async move { (broker, fetch_from(&admin, broker, fetch).await) });
    }

    fetching.join_all().await.into_iter().collect()
}

/// Fetches at least one batch from each partition with data. Brokers exceed the fetch size only for
/// the first non-empty partition, so omitted partitions are fetched again.
async fn fetch_from(
    admin: &Admin,
    broker: i32,
    mut fetch: ReplicaFetch,
) -> Results<TopicPartition, ReplicaRecords> {
    let mut results = BTreeMap::new();
    loop {
        let asked = fetch.offsets.len();
        results.extend(admin.fetch_replicas(broker, &fetch).await);
        let is_left_out = |read: &ReplicaRecords, offset: i64| {
            read.high_watermark > offset
                && matches!(
                    Batches::new(&read.records).next(),
                    None | Some(Err(BatchError::Truncated { .. }))
                )
        };
        fetch.offsets.retain(|partition, offset| {
            matches!(
                results.get(partition),
                Some(Ok(read)) if is_left_out(read, *offset)
            )
        });
        // Stop when no partition was left out, or when this round made no progress.
        if fetch.offsets.is_empty() || fetch.offsets.len() == asked {
            return results;
        }
        fetch.max_wait = Duration::ZERO;
    }
}
