//! `kafka-verifiable-share-consumer` reads a topic in a share group, and prints records and their
//! acknowledgements as events.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: if an error ends the tool, the exit
//! code is 1. In both modes the tool ends as soon as enough records are acknowledged, while Kafka's
//! tool continues to poll for 5 s.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_client_core::share_consumer::{ShareConsumer, ShareConsumerError, ShareRecord};
use ottla_client_core::{ClientConfig, ClientError, ClientKind};
use ottla_record_tools::console_share_consumer::unwrap_client_error;
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::ack_pattern::AckPattern;
use super::events::{Emitter, Events};

pub const TOOL: Tool = Tool {
    name: "kafka-verifiable-share-consumer",
    parser: Parser::Argparse4j,
    command,
    run,
};

/// The close timeout, as in Kafka's consumer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

fn command() -> Command {
    let command = args::command(
        "kafka-verifiable-share-consumer",
        "Consume a topic in a share group and print events as JSON",
    )
    .args(connection_args())
    .next_help_heading("Source")
    .args([
        value("topic", "TOPIC", "Topic name"),
        value("group-id", "GROUP", "Share group ID"),
        value(
            "max-messages",
            "N",
            "Exit after this many acknowledgements. The default, -1, means no limit",
        ),
        value(
            "acknowledgement-mode",
            "MODE",
            "One of auto (default), sync or async. auto acknowledges with the next fetch",
        ),
        value(
            "ack-pattern",
            "TYPE,...",
            "Acknowledgement types to cycle through. A list of accept, release, reject and renew, \
             indexed by offset",
        ),
        value(
            "offset-reset-strategy",
            "STRATEGY",
            "Where a new group starts: earliest or latest. Sets share.auto.offset.reset",
        ),
        flag("verbose", "Print each record"),
    ])
    .after_help(
        "Example:\n  kafka-verifiable-share-consumer --bootstrap-server localhost:9092 --topic \
         test --group-id g --max-messages 100",
    );

    args::with_general_args(command)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AckMode {
    Auto,
    Sync,
    Async,
}

struct Request {
    topic: String,
    group: String,
    /// `None` means that there is no limit.
    max_messages: Option<u64>,
    mode: AckMode,
    pattern: Option<Arc<AckPattern>>,
    /// The value to set for the group's `share.auto.offset.reset`.
    reset: Option<String>,
    verbose: bool,
    consumer: ClientConfig,
}

impl Request {
    fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        super::require(session, options, &["topic", "group-id"])?;
        super::require_servers(session, options)?;
        let max_messages = options.parsed::<i32>("max-messages")?.unwrap_or(-1);

        let mode = options
            .value("acknowledgement-mode")?
            .unwrap_or("auto")
            .to_lowercase();
        let mode = match mode.as_str() {
            "auto" => AckMode::Auto,
            "sync" => AckMode::Sync,
            "async" => AckMode::Async,
            other => {
                return Err(Usage(format!(
                    "--acknowledgement-mode takes auto, sync or async, not '{other}'"
                ))
                .into());
            }
        };

        let pattern = options
            .value("ack-pattern")?
            .filter(|text| !text.is_empty())
            .map(AckPattern::parse)
            .transpose()?
            .map(Arc::new);

        if pattern.is_some() && mode == AckMode::Auto {
            return Err(
                Usage::new("--ack-pattern needs --acknowledgement-mode sync or async").into(),
            );
        }

        let reset = options
            .value("offset-reset-strategy")?
            .filter(|reset| !reset.is_empty())
            .map(str::to_lowercase);
        let group = options.value("group-id")?.unwrap_or_default().to_owned();
        let builder = connect::client_builder(session, options.connection(), ClientKind::Consumer)?;
        let builder = if pattern.is_some() {
            builder.flag("share.acknowledgement.mode", "explicit")
        } else {
            builder
        };
        let consumer = builder
            .of_share_group()
            .flag("group.id", &group)
            .build()
            .map_err(ConnectError::from)?;
        session.print_config_warnings(consumer.warnings());

        Ok(Request {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            group,
            max_messages: u64::try_from(max_messages).ok(),
            mode,
            pattern,
            reset,
            verbose: options.has("verbose"),
            consumer,
        })
    }

    fn limit_reached(&self, acknowledged: &AckCounter) -> bool {
        self.max_messages
            .is_some_and(|max| acknowledged.count.load(Ordering::Relaxed) >= max)
    }
}

/// Counts the acknowledged records. The consumer's task updates it.
#[derive(Default)]
struct AckCounter {
    count: AtomicU64,
    changed: Notify,
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    super::block_on(consume(session, &request))
}

async fn consume(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let consumer = tokio::select! {
        consumer = connect::connect_or_defer::<ShareConsumer>(session, &request.consumer, None) => {
            consumer.map_err(unwrap_client_error)?
        }
        exit = signals.next() => return Ok(exit),
    };
    let events = Events::start(session);
    let emitter = events.emitter().clone();
    emitter.emit("startup_complete", json!({}));

    let acknowledged = Arc::<AckCounter>::default();
    let callback_emitter = emitter.clone();
    let counter = Arc::clone(&acknowledged);
    let pattern = request.pattern.clone();
    consumer.set_acknowledgement_commit_callback(Some(Box::new(
        move |partition, ranges, outcome| {
            let offsets: Vec<i64> = ranges
                .iter()
                .flat_map(|(first, last)| *first..=*last)
                .collect();
            let count = offsets.len() as u64;
            let entry = json!({
                "topic": partition.topic,
                "partition": partition.partition,
                "count": count,
                "offsets": offsets,
            });
            let mut event =
                json!({"count": count, "partitions": [entry], "success": outcome.is_ok()});
            if let Err(error) = outcome {
                event["error"] = json!(error.to_string());
            }

            if let Some(counts) = pattern
                .as_ref()
                .map(|pattern| pattern.record_response(partition.partition, &offsets))
                && outcome.is_ok()
            {
                event["ackTypeCounts"] = json!(counts);
            }

            callback_emitter.emit("offsets_acknowledged", event);

            // Emit the event before counting it, because the tool exits at the limit.
            if outcome.is_ok() {
                counter.count.fetch_add(count, Ordering::Relaxed);
            }
            counter.changed.notify_one();
        },
    )));

    let outcome = read(request, &consumer, &events, &acknowledged, &mut signals).await;

    // This event was added in Kafka 4.4.
    if matches!(outcome, Ok(Some(_))) && !session.compat() {
        emitter.emit("shutdown_requested", json!({}));
    }

    if !events.is_broken() && outcome.is_ok() {
        // Commit the last records explicitly, because no further poll will acknowledge them.
        consumer.commit_async();
    }

    tokio::select! {
        () = consumer.close(CLOSE_TIMEOUT) => {}
        // A second Ctrl-C ends the tool immediately.
        _ = signals.next() => {}
    }
    emitter.emit("shutdown_complete", json!({}));
    drop(consumer);
    events.finish(session)?;

    match outcome {
        Ok(exit) => Ok(exit.unwrap_or(Exit::SUCCESS)),
        // Kafka's tool logs the error and exits with success.
        Err(error) if session.compat() => {
            session.warn_error(&unwrap_client_error(error));
            Ok(Exit::SUCCESS)
        }
        Err(error) => Err(unwrap_client_error(error)),
    }
}

/// Consumes until the record limit, a closed stdout or a signal. Returns the signal's exit code.
async fn read(
    request: &Request,
    consumer: &ShareConsumer,
    events: &Events,
    acknowledged: &AckCounter,
    signals: &mut Signals,
) -> Result<Option<Exit>, ShareConsumerError> {
    let emitter = events.emitter();
    if let Some(reset) = &request.reset {
        match signals
            .run_deferring_signal(
                Duration::from_secs(1),
                set_offset_reset(request, consumer, reset),
            )
            .await
        {
            Ok(set) => set?,
            Err(exit) => return Ok(Some(exit)),
        }

        emitter.emit(
            "offset_reset_strategy_set",
            json!({"offsetResetStrategy": reset}),
        );
    }

    consumer.subscribe([request.topic.as_str()]);
    loop {
        let is_done = request.limit_reached(acknowledged) || events.is_broken();
        let records = tokio::select! {
            biased;
            exit = signals.next() => return Ok(Some(exit)),
            () = std::future::ready(()), if is_done => return Ok(None),
            records = consumer.poll(POLL_TIMEOUT) => records?,
            // Recheck the record limit when an acknowledgement completes during the poll.
            () = acknowledged.changed.notified() => continue,
        };
        if records.is_empty() {
            continue;
        }

        emit_records(emitter, &records, request.verbose);
        if let Some(pattern) = request.pattern.as_ref().filter(|_| !events.is_broken()) {
            for record in &records {
                consumer.acknowledge(
                    record,
                    pattern.choose(record.record.partition, record.record.offset),
                )?;
            }
        }

        match request.mode {
            _ if events.is_broken() => return Ok(None),
            AckMode::Auto => {}
            AckMode::Sync => {
                let outcomes = match signals
                    .run_deferring_signal(CLOSE_TIMEOUT, consumer.commit_sync(CLOSE_TIMEOUT))
                    .await
                {
                    Ok(outcomes) => outcomes,
                    Err(exit) => return Ok(Some(exit)),
                };

                for partition in outcomes
                    .iter()
                    .filter(|(_, outcome)| outcome.is_err())
                    .map(|(partition, _)| partition)
                {
                    tracing::error!(
                        "Failed to commit offset synchronously for topic partition: {partition}"
                    );
                }
            }
            AckMode::Async => consumer.commit_async(),
        }
    }
}

async fn set_offset_reset(
    request: &Request,
    consumer: &ShareConsumer,
    reset: &str,
) -> Result<(), ClientError> {
    let group = ConfigResource::new(ConfigResourceType::Group, request.group.clone());
    let set = AlterConfigOp {
        name: "share.auto.offset.reset".to_owned(),
        type_: AlterConfigOpType::Set,
        value: Some(reset.to_owned()),
    };
    let admin = Admin::new(consumer.cluster().clone());
    let altered = admin
        .incremental_alter_configs(&BTreeMap::from([(group.clone(), vec![set])]), false)
        .await;
    altered.into_values().collect()
}

fn emit_records(emitter: &Emitter, records: &[ShareRecord], verbose: bool) {
    let mut offsets: BTreeMap<(&str, i32), Vec<i64>> = BTreeMap::new();
    for ShareRecord { record, .. } in records {
        offsets
            .entry((&*record.topic, record.partition))
            .or_default()
            .push(record.offset);
    }
    let summary = |((topic, partition), mut offsets): ((&str, i32), Vec<i64>)| {
        offsets.sort_unstable();
        json!({"topic": topic, "partition": partition, "count": offsets.len(), "offsets": offsets})
    };
    let partitions: Vec<Value> = offsets.into_iter().map(summary).collect();
    for ShareRecord { record, .. } in records.iter().filter(|_| verbose) {
        super::emit_record(emitter, record);
    }
    emitter.emit(
        "records_consumed",
        json!({"count": records.len(), "partitions": partitions}),
    );
}
