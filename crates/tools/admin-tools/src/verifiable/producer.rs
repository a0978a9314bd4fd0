//! `kafka-verifiable-producer` sends increasing integers, and prints which were acknowledged.
//!
//! Unlike Kafka's tool, it exits with 1 after a failed delivery, unless `KAFKA_CLI_COMPAT` is set.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, value};
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::config::Source;
use ottla_client_core::producer::{Producer, ProducerRecord, RecordMetadata};
use ottla_client_core::{ClientConfig, ClientError, ClientKind};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;
use tokio::time::Instant;

use super::events::{Emitter, Events};

pub const TOOL: Tool = Tool {
    name: "kafka-verifiable-producer",
    parser: Parser::Argparse4j,
    command,
    run,
};

/// The timeout for flushing on close, as in Kafka's tool.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3600);

fn command() -> Command {
    let command = args::command(
        "kafka-verifiable-producer",
        "Produce increasing integers and print acknowledgements as JSON",
    )
    .args(connection_args())
    .args([file("producer.config", "Deprecated alias for --command-config").hide(true)])
    .next_help_heading("Records")
    .args([
        value("topic", "TOPIC", "Topic to write to"),
        value(
            "max-messages",
            "N",
            "Exit after this many records. The default, -1, means no limit",
        ),
        value(
            "throughput",
            "RECORDS/S",
            "Records per second [default: -1, unlimited]",
        ),
        value(
            "acks",
            "ACKS",
            "Required acknowledgements: -1 (default), 0 or 1",
        ),
        value(
            "message-create-time",
            "MS",
            "Timestamp of the first record. In Unix milliseconds [default: now]",
        ),
        value("value-prefix", "N", "Prefix the values: N.0, N.1 and so on"),
        value("repeating-keys", "N", "Cycle through the keys 0 to N-1"),
    ])
    .after_help(
        "Example:\n  kafka-verifiable-producer --bootstrap-server localhost:9092 --topic test \
         --max-messages 100",
    );

    args::with_general_args(command)
}

#[derive(Debug, PartialEq, Eq)]
struct Request {
    topic: String,
    /// A negative value means that there is no limit.
    max_messages: i32,
    throughput: i32,
    create_time: Option<i64>,
    value_prefix: Option<i32>,
    repeating_keys: Option<i32>,
}

impl Request {
    fn read(options: &Options) -> Result<Request, Usage> {
        Ok(Request {
            topic: options.value("topic")?.unwrap_or_default().to_owned(),
            max_messages: options.parsed("max-messages")?.unwrap_or(-1),
            throughput: options.parsed("throughput")?.unwrap_or(-1),
            create_time: options
                .parsed("message-create-time")?
                .filter(|time| *time != -1),
            value_prefix: options.parsed("value-prefix")?,
            repeating_keys: options.parsed("repeating-keys")?,
        })
    }

    /// Returns the key and the value of a record. `number` counts from 0.
    fn record(&self, number: u64) -> (Option<String>, String) {
        let key = self.repeating_keys.map(|keys| match u64::try_from(keys) {
            Ok(keys @ 1..) => (number % keys).to_string(),
            // If `--repeating-keys` is not positive, keys never repeat.
            _ => number.to_string(),
        });
        let value = self
            .value_prefix
            .map_or_else(|| number.to_string(), |prefix| format!("{prefix}.{number}"));
        (key, value)
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    super::require(session, options, &["topic"])?;
    super::require_servers(session, options)?;
    let request = Request::read(options)?;

    let acks = options.parsed::<i32>("acks")?.unwrap_or(-1);
    if !matches!(acks, -1..=1) {
        let kafkas = format!("argument --acks: invalid choice: '{acks}' (choose from {{0,1,-1}})");
        return Err(options
            .mistake(kafkas, format!("--acks takes -1, 0 or 1, not {acks}"))
            .into());
    }

    super::check_deprecated_config(session, options, "producer.config")?;
    let mut builder = connect::client_builder(session, options.connection(), ClientKind::Producer)?;

    if options.has("acks") {
        // In Kafka's tool the config file overrides the flag.
        builder = if session.compat() {
            builder.set(Source::Environment, "acks", acks.to_string())
        } else {
            builder.flag("acks", acks.to_string())
        };
    }

    // Disable retries by default so that tests see every failure. The config file may override it.
    let config = builder
        .set(Source::Environment, "retries", "0")
        .build()
        .map_err(ConnectError::from)?;
    session.print_config_warnings(config.warnings());

    super::block_on(produce(session, &request, &config))
}

async fn produce(
    session: &mut Session,
    request: &Request,
    config: &ClientConfig,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let started = Instant::now();
    let timeout = Some(connect::call_timeout(config));
    let producer = tokio::select! {
        producer = connect::connect_or_defer::<Producer>(session, config, timeout) => {
            super::tolerate_connect_error(session, producer)?
        }
        exit = signals.next() => return Ok(exit),
    };
    let events = Events::start(session);
    events.emitter().emit("startup_complete", json!({}));

    let mut sending = SendLoop {
        request,
        producer: producer.as_ref(),
        emitter: events.emitter().clone(),
        sent: 0,
        acked: Arc::default(),
        max_block: config.millis("max.block.ms"),
        clock: SystemClock::new(),
    };

    let interrupted = tokio::select! {
        () = sending.send_all(started, || events.is_broken()) => None,
        exit = signals.next() => Some(exit),
    };

    if let Some(producer) = &producer {
        tokio::select! {
            _ = producer.close(CLOSE_TIMEOUT) => {}
            // A second Ctrl-C ends the tool immediately.
            _ = signals.next() => {}
        }
    }

    let sent = sending.sent;
    let acked = sending.acked.load(Ordering::Relaxed);
    drop(sending);
    events.emitter().emit("shutdown_complete", json!({}));
    let seconds = started.elapsed().as_secs_f64();
    let summary = json!({
        "sent": sent,
        "acked": acked,
        "target_throughput": request.throughput,
        "avg_throughput": acked as f64 / seconds,
    });
    events.emitter().emit("tool_data", summary);
    drop(producer);
    events.finish(session)?;
    Ok(match interrupted {
        Some(exit) => exit,
        None if acked < sent && !session.compat() => Exit::FAILURE,
        None => Exit::SUCCESS,
    })
}

struct SendLoop<'a> {
    request: &'a Request,
    /// `None` if no broker is reachable. Each send then reports an error, as in Kafka's tool.
    producer: Option<&'a Producer>,
    emitter: Emitter,
    sent: u64,
    acked: Arc<AtomicU64>,
    /// How long to wait for topic metadata.
    max_block: Duration,
    clock: SystemClock,
}

impl SendLoop<'_> {
    /// Sends all records, or stops when standard output is closed.
    async fn send_all(&mut self, started: Instant, is_broken: impl Fn() -> bool) {
        let start_ms = self.clock.now_ms();
        let mut create_time = self.request.create_time;
        let limit = u64::try_from(self.request.max_messages).unwrap_or(u64::MAX);
        while self.sent < limit && !is_broken() {
            self.send_one(create_time).await;
            // As in Kafka's tool, each record advances the timestamp by the total elapsed time.
            create_time = create_time.map(|time| time + (self.clock.now_ms() - start_ms));
            match u32::try_from(self.request.throughput) {
                // As in Kafka's tool, a throughput of 0 still sends two records. After that only a
                // signal ends the tool.
                Ok(0) if self.sent >= 2 => std::future::pending::<()>().await,
                Ok(rate @ 1..) => {
                    let due = Duration::from_secs_f64((self.sent - 1) as f64 / f64::from(rate));
                    tokio::time::sleep_until(started + due).await;
                }
                // A negative throughput means no limit.
                _ => {}
            }
            tokio::task::yield_now().await;
        }
    }

    async fn send_one(&mut self, timestamp: Option<i64>) {
        let (key, value) = self.request.record(self.sent);
        self.sent += 1;
        let topic = self.request.topic.as_str();
        let emitter = self.emitter.clone();
        let acked = Arc::clone(&self.acked);
        let max_block = self.max_block;
        let callback_record = (topic.to_owned(), key.clone(), value.clone());

        let callback = move |outcome: Result<RecordMetadata, ClientError>| match outcome {
            Ok(RecordMetadata {
                topic_partition,
                offset,
                ..
            }) => {
                acked.fetch_add(1, Ordering::Relaxed);
                let (_, key, value) = callback_record;
                let event = json!({
                    "key": key,
                    "value": value,
                    "offset": offset.unwrap_or(-1),
                    "topic": topic_partition.topic,
                    "partition": topic_partition.partition,
                });
                emitter.emit("producer_send_success", event);
            }
            Err(error) => emit_send_error(&emitter, &callback_record, &error, max_block),
        };

        let record = ProducerRecord {
            topic,
            timestamp,
            key: key.as_deref().map(str::as_bytes),
            value: Some(value.as_bytes()),
            ..Default::default()
        };

        let accepted = match self.producer {
            Some(producer) => producer.send_with(record, callback).await.map(drop),
            None => {
                tokio::time::sleep(max_block).await;
                Err(ErrorCode::UnknownTopicOrPartition.into())
            }
        };

        if let Err(error) = accepted {
            emit_send_error(
                &self.emitter,
                &(topic.to_owned(), key, value),
                &error,
                max_block,
            );
        }
    }
}

/// Reports an undelivered record with Kafka's exception class and message.
fn emit_send_error(
    emitter: &Emitter,
    (topic, key, value): &(String, Option<String>, String),
    error: &ClientError,
    max_block: Duration,
) {
    const TIMEOUT: &str = "TimeoutException";

    let not_present = format!(
        "Topic {topic} not present in metadata after {} ms.",
        max_block.as_millis()
    );
    let (exception, message) = match (error.code(), error) {
        (Some(code @ ErrorCode::InvalidTopicException), _) => {
            (code.exception(), format!("Invalid topics: [{topic}]"))
        }
        (code, error)
            if code == Some(ErrorCode::UnknownTopicOrPartition)
                || error.to_string().starts_with(&not_present) =>
        {
            (TIMEOUT, not_present)
        }
        (Some(code), ClientError::Api(error)) => (code.exception(), error.message().to_owned()),
        (code, error) => (
            code.map_or(TIMEOUT, |code| code.exception()),
            error.to_string(),
        ),
    };

    let exception = format!("class org.apache.kafka.common.errors.{exception}");
    emitter.emit(
        "producer_send_error",
        json!({
            "topic": topic,
            "key": key,
            "value": value,
            "exception": exception,
            "message": message,
        }),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> Request {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Request::read(&Options::parse(command(), &words, false).unwrap()).unwrap()
    }

    #[test]
    fn keys_repeat_and_values_are_unique() {
        let repeating = request("--topic t --repeating-keys 2 --value-prefix 7");
        let records: Vec<_> = (0..3).map(|number| repeating.record(number)).collect();
        let record = |key: &str, value: &str| (Some(key.to_owned()), value.to_owned());
        assert_eq!(
            records,
            [record("0", "7.0"), record("1", "7.1"), record("0", "7.2")]
        );
        assert_eq!(request("--topic t").record(5), (None, "5".to_owned()));
        assert_eq!(
            request("--topic t --repeating-keys 0").record(5),
            record("5", "5")
        );
        assert_eq!(
            request("--topic t --message-create-time -1").create_time,
            None
        );
    }
}
