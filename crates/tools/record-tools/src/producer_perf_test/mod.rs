//! `kafka-producer-perf-test` measures a producer's throughput and latency.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: undelivered records are counted on
//! stderr and cause exit code 1. A missing cluster or topic fails before anything is sent. At a
//! fixed rate, latency is measured from each record's scheduled time, to avoid coordinated
//! omission. All latencies are recorded, not just a sample. Random payloads start like Kafka's, but
//! repeat after 4 MiB (`RandomPayloads`).
//!
//! Invariant: a window is printed only if it has records, and never twice. `--print-metrics` prints
//! the values that are counted here. Source: `org.apache.kafka.tools.ProducerPerformance`.

mod options;
mod report;

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use indicatif::{ProgressBar, ProgressStyle};
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_client_core::{ClientConfig, ClientError, TransactionError};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::{Mutex, MutexGuard};

use super::metrics::{self, Metric};
use super::payload::{RandomPayloads, SplittableRandom};
use super::topic_wait::wait_for_topic;
use options::{KeyContent, PayloadSource, PerfArgs};
use report::{RecordTag, Report, Summary};

pub const TOOL: Tool = Tool {
    name: "kafka-producer-perf-test",
    parser: Parser::Argparse4j,
    command: options::command,
    run,
};

/// How often to check whether the reporting window has ended.
const WINDOW_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The send loop yields after this many records, or after [`YIELD_INTERVAL`].
const RECORDS_PER_YIELD: u64 = 64;
const YIELD_INTERVAL: Duration = Duration::from_millis(20);
/// The time limit for closing connections after everything is delivered.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for delivering records after Ctrl-C.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(1500);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let (request, config) = PerfArgs::read(session, options)?;
    // The main thread creates the records; the runtime's thread compresses and sends the batches.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(run_benchmark(session, &request, &config));
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

#[derive(Default)]
struct Failures {
    count: u64,
    first: Option<ClientError>,
}

/// The delivery results that the producer's task collects.
struct Deliveries {
    report: Mutex<Report>,
    failures: Mutex<Failures>,
}

impl Deliveries {
    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock()
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock()
    }

    fn fail(&self, error: ClientError) {
        let mut failures = self.failures();
        failures.count += 1;
        failures.first.get_or_insert(error);
    }
}

async fn run_benchmark(
    session: &mut Session,
    request: &PerfArgs,
    config: &ClientConfig,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let producer = tokio::select! {
        producer = start(session, request, config) => producer?,
        exit = signals.next() => return Ok(exit),
    };
    let _printing = session.report_lost_brokers(producer.cluster());

    if request.warmup > 0 && session.format() != Format::Json {
        let notice = "records. Steady state results will print after the complete test summary.";
        writeln!(session.out, "Warmup first {} {notice}", request.warmup)?;
        session.out.flush()?;
    }

    let mut source = Source::new(request, config);
    let started = Instant::now();
    let deliveries = Arc::new(Deliveries {
        report: Mutex::new(Report::new(started, source.sizes())),
        failures: Mutex::default(),
    });
    let listening = Arc::clone(&deliveries);
    producer.set_delivery_listener(Arc::new(move |tags| {
        listening.report().delivered(Instant::now(), tags)
    }));

    let listening = Arc::clone(&deliveries);
    producer.set_failure_listener(Arc::new(move |_, error| listening.fail(error)));

    let progress = Progress::new(session, request.records);
    let mut offered = 0;
    let ended = {
        let pace = RateLimiter {
            started,
            rate: request.rate,
            from_due: request.measures_from_due,
        };

        let sending = async {
            let outcome = send(
                &producer,
                request,
                &mut source,
                &deliveries,
                &pace,
                &mut offered,
            )
            .await;
            producer.flush().await;
            outcome
        };

        let mut sending = std::pin::pin!(sending);
        let mut ticks =
            tokio::time::interval(WINDOW_CHECK_INTERVAL.min(request.reporting_interval));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);

        loop {
            // Poll the send loop first. It yields regularly, so the other branches are not starved.
            tokio::select! {
                biased;
                outcome = &mut sending => break outcome.map(|()| None),
                exit = signals.next() => break Ok(Some(exit)),
                _ = ticks.tick() => {
                    progress.show(&deliveries);
                    progress.print_above(|| {
                        print_window_if_due(session, &deliveries, request.reporting_interval)
                    })?;
                }
            }
        }
    };

    let is_interrupted = matches!(ended, Ok(Some(_)));
    if is_interrupted {
        let finishing = async {
            producer.flush().await;
            // Commit the open transaction, because its records are already counted as sent.
            match request.transaction {
                Some(_) => producer.commit_transaction().await,
                None => Ok(()),
            }
        };

        tokio::select! {
            finished = finishing => match finished {
                // The signal may have come between two transactions.
                Ok(()) | Err(ClientError::Transaction(TransactionError::InvalidState(_))) => {}
                Err(error) => {
                    let error = anyhow::Error::from(error);
                    session.warn_error(&error.context("a transaction was not committed"));
                }
            },
            () = tokio::time::sleep(INTERRUPT_TIMEOUT) => {}
            // A second Ctrl-C ends the tool immediately.
            _ = signals.next() => {}
        }
    }

    let now = Instant::now();

    // After an interrupt, in-flight records count as not delivered.
    producer
        .close(if is_interrupted {
            Duration::ZERO
        } else {
            CLOSE_TIMEOUT
        })
        .await;

    drop(producer);
    progress.finish();
    print_results(session, request, config, &deliveries, (now, offered), ended)
}

/// Connects, and checks that the topic exists.
async fn start(
    session: &mut Session,
    request: &PerfArgs,
    config: &ClientConfig,
) -> anyhow::Result<Producer> {
    let producer =
        connect::connect_or_defer::<Producer>(session, config, Some(connect::call_timeout(config)))
            .await?;
    if request.transaction.is_some() {
        producer
            .init_transactions()
            .await
            .context("cannot initialize transactions")?;
    }

    if request.stops_at_fatal_error {
        let max_block = config.millis("max.block.ms");
        wait_for_topic(session, &producer, &request.topic, max_block).await?;
    }

    Ok(producer)
}

/// Generates the records one after the other.
struct Source<'a> {
    values: Values<'a>,
    keys: Keys,
}

enum Keys {
    None,
    Letters(RandomPayloads),
    /// Numbers below `range`: drawn by `random` if set, otherwise sequential.
    Numbers {
        range: u32,
        random: Option<SplittableRandom>,
        text: String,
    },
}

impl Keys {
    fn key_for_record(&mut self, number: u64) -> Option<&[u8]> {
        match self {
            Keys::None => None,
            Keys::Letters(letters) => Some(letters.next()),
            Keys::Numbers {
                range,
                random,
                text,
            } => {
                let key = random
                    .as_mut()
                    .map_or(number % u64::from(*range), |random| {
                        u64::from(random.below(*range))
                    });
                Some(decimal(key, text))
            }
        }
    }
}

/// Formats `number` in decimal, using `text` as the buffer.
fn decimal(number: u64, text: &mut String) -> &[u8] {
    text.clear();
    // Writing to a string cannot fail.
    let _ = std::fmt::Write::write_fmt(text, format_args!("{number}"));
    text.as_bytes()
}

enum Values<'a> {
    Letters(RandomPayloads, usize),
    Chosen {
        payloads: &'a [bytes::Bytes],
        /// The size of each payload, as an index into `sizes`.
        size_of: Vec<u32>,
        sizes: Vec<u64>,
        random: SplittableRandom,
    },
    Monotonic(String),
}

struct Payload<'a> {
    key: Option<&'a [u8]>,
    value: &'a [u8],
    /// The index of the record's size in [`Source::sizes`].
    size: u32,
}

impl<'a> Source<'a> {
    fn new(request: &'a PerfArgs, config: &ClientConfig) -> Source<'a> {
        let fresh = !request.reuses_payloads;
        let batch_size = config.size("batch.size");
        let values = match &request.content {
            PayloadSource::Letters(size) => Values::Letters(
                RandomPayloads::new(request.seed, *size, batch_size, fresh),
                *size,
            ),
            PayloadSource::Chosen(payloads) => {
                let mut sizes: Vec<u64> = payloads
                    .iter()
                    .map(|payload| payload.len() as u64)
                    .collect();
                sizes.sort_unstable();
                sizes.dedup();

                let size_of = |payload: &bytes::Bytes| {
                    sizes.partition_point(|size| *size < payload.len() as u64) as u32
                };
                Values::Chosen {
                    payloads,
                    size_of: payloads.iter().map(size_of).collect(),
                    sizes,
                    random: SplittableRandom::new(request.seed),
                }
            }
            PayloadSource::Monotonic => Values::Monotonic(String::new()),
        };

        // Keys have their own seed, so that they are not correlated with the values.
        let seed = request.seed.wrapping_add(1);
        let keys = match request.keys {
            KeyContent::None => Keys::None,
            KeyContent::Letters(size) => {
                Keys::Letters(RandomPayloads::new(seed, size, batch_size, fresh))
            }
            KeyContent::Range(range) => Keys::Numbers {
                range,
                random: None,
                text: String::new(),
            },
            KeyContent::Random(range) => Keys::Numbers {
                range,
                random: Some(SplittableRandom::new(seed)),
                text: String::new(),
            },
        };

        Source { values, keys }
    }

    /// Returns all sizes that records may have, in bytes.
    fn sizes(&self) -> Vec<u64> {
        match &self.values {
            Values::Letters(_, size) => vec![*size as u64],
            Values::Chosen { sizes, .. } => sizes.clone(),
            // A number has at most 20 digits.
            Values::Monotonic(_) => (0..=20).collect(),
        }
    }

    fn payload(&mut self, number: u64) -> Payload<'_> {
        let key = self.keys.key_for_record(number);
        match &mut self.values {
            Values::Letters(letters, _) => Payload {
                key,
                value: letters.next(),
                size: 0,
            },
            Values::Chosen {
                payloads,
                size_of,
                random,
                ..
            } => {
                let chosen = random.below(payloads.len() as u32) as usize;
                Payload {
                    key,
                    value: &payloads[chosen],
                    size: size_of[chosen],
                }
            }
            Values::Monotonic(text) => {
                let value = decimal(number, text);
                Payload {
                    key,
                    value,
                    size: value.len() as u32,
                }
            }
        }
    }
}

/// Decides when each record is due.
struct RateLimiter {
    started: Instant,
    /// The number of records per second.
    rate: Option<f64>,
    /// Whether latency is measured from a record's scheduled time rather than its send time.
    from_due: bool,
}

impl RateLimiter {
    fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Waits until a record is due. Returns its latency origin, in microseconds into the test.
    ///
    /// Blocks the otherwise idle thread, because tokio timers have only millisecond precision.
    async fn due(&self, number: u64) -> u64 {
        let Some(rate) = self.rate else {
            return self.now_us();
        };
        let due_us = (number as f64 / rate * 1e6) as u64;
        loop {
            let now_us = self.now_us();
            if now_us >= due_us {
                return if self.from_due { due_us } else { now_us };
            }
            let left = Duration::from_micros(due_us - now_us);
            std::thread::sleep(left.min(YIELD_INTERVAL));
            if left > YIELD_INTERVAL {
                tokio::task::yield_now().await;
            }
        }
    }
}

/// Sends all records, counting them in `offered`. Stops early on a fatal error.
async fn send(
    producer: &Producer,
    request: &PerfArgs,
    source: &mut Source<'_>,
    deliveries: &Deliveries,
    pace: &RateLimiter,
    offered: &mut u64,
) -> anyhow::Result<()> {
    if pace.rate.is_some() {
        // The kernel's default timer slack would add 50 µs to every latency.
        ottla_sys::process::use_precise_timers();
    }

    // When the open transaction started, and when this task last yielded.
    let mut transaction = None;
    let mut turn_us = 0;

    // Timestamps are creation times, not scheduled times, and need no extra clock read.
    let start_ms = SystemClock::new().now_ms() - pace.started.elapsed().as_millis() as i64;
    for number in 0..request.records {
        let since_us = pace.due(number).await;
        let now_us = if pace.rate.is_some() {
            pace.now_us()
        } else {
            since_us
        };

        if let (Some(_), None) = (request.transaction, transaction) {
            producer.begin_transaction()?;
            transaction = Some(Instant::now());
        }

        let steady = request.warmup > 0 && number >= request.warmup;
        if steady && number == request.warmup {
            deliveries.report().begin_steady_state(Instant::now());
        }

        let payload = source.payload(number);
        let timestamp = Some(start_ms + (now_us / 1000) as i64);
        let record = ProducerRecord {
            topic: &request.topic,
            key: payload.key,
            value: Some(payload.value),
            timestamp,
            ..Default::default()
        };

        let tag = RecordTag::new(steady, payload.size, since_us);
        *offered += 1;

        if let Err(error) = producer.send_tagged(record, tag.0).await {
            let concerns_all = !error.is(ErrorCode::MessageTooLarge);
            deliveries.fail(error);
            if concerns_all && request.stops_at_fatal_error {
                break;
            }
        }

        if let (Some(duration), Some(began)) = (request.transaction, transaction)
            && began.elapsed() >= duration
        {
            producer
                .commit_transaction()
                .await
                .context("a transaction was not committed")?;
            transaction = None;
        }

        if number % RECORDS_PER_YIELD == 0 || now_us - turn_us >= YIELD_INTERVAL.as_micros() as u64
        {
            turn_us = now_us;
            tokio::task::yield_now().await;
        }
    }

    if transaction.is_some() {
        producer
            .commit_transaction()
            .await
            .context("a transaction was not committed")?;
    }

    Ok(())
}

fn print_window_if_due(
    session: &mut Session,
    deliveries: &Deliveries,
    interval: Duration,
) -> anyhow::Result<()> {
    deliveries.report().end_window(
        Instant::now(),
        interval,
        |summary, first_of_steady_state| {
            if first_of_steady_state && session.format() != Format::Json {
                writeln!(session.out, "In steady state.")?;
            }
            print(session, summary, 0)?;
            Ok(session.out.flush()?)
        },
    )
}

fn print(session: &mut Session, summary: &Summary<'_>, failed: u64) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &summary.to_json(failed))?,
        // Human-readable output shows fractional milliseconds.
        format => writeln!(session.out, "{}", summary.line(format == Format::Plain))?,
    }
    Ok(())
}

/// Prints the summary and returns the exit code. `offered` is the number of records sent.
fn print_results(
    session: &mut Session,
    request: &PerfArgs,
    config: &ClientConfig,
    deliveries: &Deliveries,
    (now, offered): (Instant, u64),
    ended: anyhow::Result<Option<Exit>>,
) -> anyhow::Result<Exit> {
    let compat = session.compat();
    let (report, failures) = (deliveries.report(), deliveries.failures());

    // If no record was delivered, only the reason is printed.
    if report.records() > 0 || compat || session.format() == Format::Json {
        for summary in report.summaries(now) {
            print(session, &summary, failures.count)?;
        }
        if request.print_metrics && session.format() != Format::Json {
            metrics::print(
                &mut session.out,
                collect_metrics(request, config, report.records(), failures.count),
            )?;
        }
    }

    session.out.flush()?;
    if let Some(error) = &failures.first {
        let were = if failures.count == 1 { "was" } else { "were" };
        let message = format!(
            "{} of {offered} records {were} not delivered; first error: {error}",
            failures.count
        );
        session.report(&Failure::new(message).caused_by(error).into());
    }

    match ended? {
        Some(interrupted) => Ok(interrupted),
        None if failures.first.is_some() && !compat => Ok(Exit::FAILURE),
        None => Ok(Exit::SUCCESS),
    }
}

fn collect_metrics(
    request: &PerfArgs,
    config: &ClientConfig,
    sent: u64,
    failed: u64,
) -> Vec<Metric> {
    let client_id = config.client_id(options::CLIENT_ID);
    let tags = [
        ("client-id", client_id.as_str()),
        ("topic", request.topic.as_str()),
    ];
    let mut counted = Vec::new();

    for (name, count) in [
        ("record-send-total", sent + failed),
        ("record-error-total", failed),
    ] {
        counted.push(Metric::new(
            "producer-metrics",
            name,
            &tags[..1],
            count as f64,
        ));
        counted.push(Metric::new(
            "producer-topic-metrics",
            name,
            &tags,
            count as f64,
        ));
    }

    counted
}

/// Shows the progress on standard error if a user can see it.
struct Progress(Option<ProgressBar>);

impl Progress {
    fn new(session: &Session, records: u64) -> Progress {
        let wanted = session.terminals.stderr && !session.quiet() && !session.compat();
        let style = ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}");
        Progress(
            style
                .ok()
                .filter(|_| wanted)
                .map(|style| ProgressBar::new(records).with_style(style)),
        )
    }

    fn show(&self, deliveries: &Deliveries) {
        let Some(bar) = &self.0 else { return };
        let (records, rate) = deliveries.report().speed(Instant::now());
        bar.set_position(records);
        bar.set_message(rate);
        bar.tick();
    }

    fn print_above<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.0 {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    fn finish(&self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}
