//! `kafka-verifiable-consumer` reads a topic in a group, and prints rebalances, records and commits
//! as events.
//!
//! Unlike Kafka's tool, it exits with 1 after an error, unless `KAFKA_CLI_COMPAT` is set.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::consumer::{
    Consumer, ConsumerError, ConsumerRecord, OffsetAndMetadata, RebalanceEvent,
};
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::{Value, json};

use super::events::{Emitter, Events};

pub const TOOL: Tool = Tool {
    name: "kafka-verifiable-consumer",
    parser: Parser::Argparse4j,
    command,
    run,
};

/// The default close timeout, as in Kafka's consumer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_TIMEOUT: Duration = Duration::from_secs(3600);

fn command() -> Command {
    let command = args::command(
        "kafka-verifiable-consumer",
        "Consume a topic and print consumer events as JSON",
    )
    .args(connection_args())
    .args([file("consumer.config", "Deprecated alias for --command-config").hide(true)])
    .next_help_heading("Source")
    .args([
        value("topic", "TOPIC", "Topic name"),
        value(
            "max-messages",
            "N",
            "Exit after this many records. The default, -1, means no limit",
        ),
        value(
            "reset-policy",
            "POLICY",
            "Offset reset policy [default: earliest]. One of earliest, latest or none",
        ),
        flag("verbose", "Print each record"),
    ])
    .next_help_heading("Group")
    .args([
        value("group-id", "GROUP", "Consumer group ID"),
        value(
            "group-instance-id",
            "ID",
            "Instance ID for static membership",
        ),
        value(
            "group-protocol",
            "PROTOCOL",
            "Group protocol: classic (default) or consumer",
        ),
        value(
            "group-remote-assignor",
            "NAME",
            "Server-side assignor for the consumer protocol",
        ),
        value(
            "assignment-strategy",
            "CLASS",
            "Assignor for the classic protocol [default: RangeAssignor]",
        ),
        value("session-timeout", "MS", "Consumer session timeout"),
        flag(
            "enable-autocommit",
            "Commit periodically instead of after each fetch",
        ),
        value(
            "close-timeout",
            "MS",
            "Timeout for the final commit and for leaving the group [default: 30000]",
        ),
    ])
    .after_help(
        "Example:\n  kafka-verifiable-consumer --bootstrap-server localhost:9092 --topic test \
         --group-id g --max-messages 100",
    );

    args::with_general_args(command)
}

struct Request {
    topic: String,
    /// `None` means that there is no limit.
    max_messages: Option<usize>,
    verbose: bool,
    commits: bool,
    close_within: Duration,
    config: ClientConfig,
}

impl Request {
    fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        super::require(session, options, &["topic", "group-id"])?;
        super::require_servers(session, options)?;
        let max_messages = options.parsed::<i32>("max-messages")?.unwrap_or(-1);
        let session_timeout = options.parsed::<i32>("session-timeout")?;
        super::check_deprecated_config(session, options, "consumer.config")?;

        let protocol = options.value("group-protocol")?.unwrap_or("classic");
        let is_consumer_protocol = protocol.eq_ignore_ascii_case("consumer");
        if !is_consumer_protocol && !protocol.eq_ignore_ascii_case("classic") {
            return Err(Usage(format!(
                "--group-protocol takes classic or consumer, not '{protocol}'"
            ))
            .into());
        }

        let strategy = options
            .value("assignment-strategy")?
            .unwrap_or("org.apache.kafka.clients.consumer.RangeAssignor");

        // As in Kafka's tool, even the defaults of these flags override the config file.
        let mut settings = vec![
            (
                "group.id",
                options.value("group-id")?.unwrap_or_default().to_owned(),
            ),
            ("group.protocol", protocol.to_ascii_lowercase()),
            (
                "enable.auto.commit",
                options.has("enable-autocommit").to_string(),
            ),
            (
                "auto.offset.reset",
                options
                    .value("reset-policy")?
                    .unwrap_or("earliest")
                    .to_owned(),
            ),
        ];

        if is_consumer_protocol {
            settings.extend(
                options
                    .value("group-remote-assignor")?
                    .map(|name| ("group.remote.assignor", name.to_owned())),
            );
        } else {
            settings.push(("partition.assignment.strategy", strategy.to_owned()));
        }

        settings.extend(session_timeout.map(|ms| ("session.timeout.ms", ms.to_string())));
        settings.extend(
            options
                .value("group-instance-id")?
                .map(|id| ("group.instance.id", id.to_owned())),
        );

        let mut builder =
            connect::client_builder(session, options.connection(), ClientKind::Consumer)?;
        for (name, value) in settings {
            builder = builder.flag(name, value);
        }

        let config = builder.build().map_err(ConnectError::from)?;
        session.print_config_warnings(config.warnings());

        Ok(Request {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            max_messages: usize::try_from(max_messages).ok(),
            verbose: options.has("verbose"),
            commits: !options.has("enable-autocommit"),
            close_within: options
                .parsed::<u32>("close-timeout")?
                .map_or(CLOSE_TIMEOUT, |ms| Duration::from_millis(ms.into())),
            config,
        })
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    super::block_on(consume(session, &request))
}

async fn consume(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let consumer = tokio::select! {
        consumer = connect::connect_or_defer::<Consumer>(session, &request.config, None) => {
            super::tolerate_connect_error(session, consumer.map_err(connect::unwrap_client_error))?
        }
        exit = signals.next() => return Ok(exit),
    };
    let events = Events::start(session);
    let emitter = events.emitter().clone();
    emitter.emit("startup_complete", json!({}));

    let Some(consumer) = consumer else {
        // Kafka's consumer would retry forever, so wait for a signal instead of exiting.
        let exit = signals.next().await;
        emitter.emit("shutdown_requested", json!({}));
        emitter.emit("shutdown_complete", json!({}));
        events.finish(session)?;
        return Ok(exit);
    };

    let listener_emitter = emitter.clone();
    consumer.set_rebalance_listener(Box::new(move |event| match event {
        RebalanceEvent::Assigned(partitions) => {
            listener_emitter.emit("partitions_assigned", partitions_json(partitions))
        }
        // Report lost partitions as revoked, like Java's default `onPartitionsLost`.
        RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
            listener_emitter.emit("partitions_revoked", partitions_json(partitions))
        }
    }));

    let outcome = read(request, &consumer, &events, &mut signals).await;
    let emit_shutdown_requested = || emitter.emit("shutdown_requested", json!({}));
    let is_interrupted = matches!(outcome, Ok(Some(_)));
    if is_interrupted {
        emit_shutdown_requested();
    }

    // In Kafka's consumer, leaving the group revokes its partitions too.
    let revoked = consumer.assignment();
    if !revoked.is_empty() {
        emitter.emit("partitions_revoked", partitions_json(&revoked));
    }

    tokio::select! {
        closed = consumer.close(request.close_within) => {
            if let Err(error) = closed {
                session.warn(error);
            }
        }
        // A second Ctrl-C ends the tool immediately.
        _ = signals.next() => {}
    }
    emitter.emit("shutdown_complete", json!({}));
    if !is_interrupted {
        emit_shutdown_requested();
    }

    drop(consumer);
    events.finish(session)?;

    match outcome {
        Ok(exit) => Ok(exit.unwrap_or(Exit::SUCCESS)),
        // Kafka's tool logs the error and exits with success.
        Err(error) if session.compat() => {
            session.warn_error(&connect::unwrap_client_error(error));
            Ok(Exit::SUCCESS)
        }
        Err(error) => Err(connect::unwrap_client_error(error)),
    }
}

fn partitions_json(partitions: &[TopicPartition]) -> Value {
    json!({
        "partitions": partitions
            .iter()
            .map(|partition| partition_json(partition, []))
            .collect::<Vec<_>>(),
    })
}

/// Returns a partition as a JSON object, with the extra fields in `more`.
fn partition_json<const N: usize>(partition: &TopicPartition, more: [(&str, i64); N]) -> Value {
    let mut place = json!({"topic": partition.topic, "partition": partition.partition});
    for (name, number) in more {
        place[name] = json!(number);
    }
    place
}

/// Consumes until the record limit, a closed stdout or a signal. Returns the signal's exit code.
async fn read(
    request: &Request,
    consumer: &Consumer,
    events: &Events,
    signals: &mut Signals,
) -> Result<Option<Exit>, ConsumerError> {
    let emitter = events.emitter();
    consumer.subscribe([request.topic.as_str()])?;

    let mut left = request.max_messages.unwrap_or(usize::MAX);
    loop {
        let records = tokio::select! {
            biased;
            exit = signals.next() => return Ok(Some(exit)),
            () = std::future::ready(()), if left == 0 || events.is_broken() => return Ok(None),
            records = consumer.poll(POLL_TIMEOUT) => records?,
        };
        if records.is_empty() {
            continue;
        }

        let left_before = left;
        let offsets = emit_records(emitter, &records, request.verbose, &mut left);
        if !request.commits {
            // Seek back to unprinted records, so that auto-commit covers only printed records.
            let printed = if events.is_broken() {
                0
            } else {
                left_before - left
            };
            for run in records[printed..].chunk_by(same_partition).rev() {
                // Seek fails only for lost partitions, whose offsets are not committed.
                let _ = consumer.seek(
                    &TopicPartition::new(&*run[0].topic, run[0].partition),
                    run[0].offset,
                );
            }
        } else if !events.is_broken() {
            let committed = match signals
                .run_deferring_signal(request.close_within, consumer.commit_sync_offsets(&offsets))
                .await
            {
                Ok(committed) => committed,
                Err(exit) => return Ok(Some(exit)),
            };

            let offsets: Vec<Value> = offsets
                .iter()
                .map(|(partition, next)| partition_json(partition, [("offset", next.offset)]))
                .collect();
            emitter.emit(
                "offsets_committed",
                match committed {
                    Ok(()) => json!({"offsets": offsets, "success": true}),
                    Err(error) => {
                        json!({"offsets": offsets, "error": error.to_string(), "success": false})
                    }
                },
            );
        }
    }
}

fn same_partition(one: &ConsumerRecord, other: &ConsumerRecord) -> bool {
    one.partition == other.partition && one.topic == other.topic
}

/// Prints events for at most `left` records, and returns the offsets to commit.
fn emit_records(
    emitter: &Emitter,
    records: &[ConsumerRecord],
    verbose: bool,
    left: &mut usize,
) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
    let mut offsets = BTreeMap::new();
    let mut partitions = Vec::new();
    for run in records.chunk_by(same_partition) {
        let run = &run[..run.len().min(*left)];
        let (Some(first), Some(last)) = (run.first(), run.last()) else {
            break;
        };

        *left -= run.len();
        let partition = TopicPartition::new(&*first.topic, first.partition);
        let summary = [
            ("count", run.len() as i64),
            ("minOffset", first.offset),
            ("maxOffset", last.offset),
        ];
        partitions.push(partition_json(&partition, summary));
        offsets.insert(partition, OffsetAndMetadata::from(last.offset + 1));
        for record in run.iter().filter(|_| verbose) {
            super::emit_record(emitter, record);
        }
    }

    emitter.emit(
        "records_consumed",
        json!({"count": records.len(), "partitions": partitions}),
    );
    offsets
}
