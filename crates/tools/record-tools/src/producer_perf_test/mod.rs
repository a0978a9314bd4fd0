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
use bytes::Bytes;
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
use ottla_client_core::{ClientError, TransactionError};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

use super::consumer_perf_test::common;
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
    let request = PerfArgs::read(session, options)?;
    // The main thread creates the records; the runtime's thread compresses and sends the batches.
    common::run(1, async |signals| {
        run_benchmark(session, &request, signals).await
    })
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
    fn fail(&self, error: ClientError) {
        let mut failures = self.failures.lock();
        failures.count += 1;
        failures.first.get_or_insert(error);
    }
}

async fn run_benchmark(
    session: &mut Session,
    request: &PerfArgs,
    signals: &mut Signals,
) -> anyhow::Result<Exit> {
    let producer = tokio::select! {
        producer = start(session, request) => producer?,
        exit = signals.next() => return Ok(exit),
    };
    let _printing = session.report_lost_brokers(producer.cluster());

    if request.warmup > 0 && session.format() != Format::Json {
        let notice = "records. Steady state results will print after the complete test summary.";
        writeln!(session.out, "Warmup first {} {notice}", request.warmup)?;
        session.out.flush()?;
    }

    let mut keys = Keys::new(request);
    let (mut values, sizes) = Values::new(request);
    let started = Instant::now();
    let deliveries = Arc::new(Deliveries {
        report: Mutex::new(Report::new(started, sizes)),
        failures: Mutex::default(),
    });
    let listening = Arc::clone(&deliveries);
    producer.set_delivery_listener(Arc::new(move |tags| {
        listening.report.lock().delivered(Instant::now(), tags)
    }));

    let listening = Arc::clone(&deliveries);
    producer.set_failure_listener(Arc::new(move |_, error| listening.fail(error)));

    let progress = progress_bar(session, request.records);
    let mut offered = 0;
    let ended = {
        let sending = async {
            let outcome = send(
                &producer,
                request,
                &mut keys,
                &mut values,
                &deliveries,
                started,
                &mut offered,
            )
            .await;
            // The failure listener counts each record that a flush or a close reports.
            drop(producer.flush().await);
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
                    let (records, rate) = deliveries.report.lock().speed(Instant::now());
                    progress.set_position(records);
                    progress.set_message(rate);
                    progress.tick();

                    progress.suspend(|| {
                        print_window_if_due(session, &deliveries, request.reporting_interval)
                    })?;
                }
            }
        }
    };

    let is_interrupted = matches!(ended, Ok(Some(_)));
    if is_interrupted {
        let finishing = async {
            drop(producer.flush().await);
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
    let close_timeout = if is_interrupted {
        Duration::ZERO
    } else {
        CLOSE_TIMEOUT
    };
    drop(producer.close(close_timeout).await);

    drop(producer);
    progress.finish_and_clear();
    print_results(session, request, &deliveries, (now, offered), ended)
}

/// Connects, and checks that the topic exists.
async fn start(session: &mut Session, request: &PerfArgs) -> anyhow::Result<Producer> {
    let config = &request.config;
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
    fn new(request: &PerfArgs) -> Keys {
        // Keys have their own seed, so that they are not correlated with the values.
        let seed = request.seed.wrapping_add(1);
        match request.keys {
            KeyContent::None => Keys::None,
            KeyContent::Letters(size) => Keys::Letters(random_letters(request, seed, size)),
            KeyContent::Numbers { range, is_random } => Keys::Numbers {
                range,
                random: is_random.then(|| SplittableRandom::new(seed)),
                text: String::new(),
            },
        }
    }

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
    Letters(RandomPayloads),
    Chosen {
        payloads: &'a [Bytes],
        /// The size of each payload, as an index into the list of sizes.
        size_of: Vec<u32>,
        random: SplittableRandom,
    },
    Monotonic(String),
}

impl<'a> Values<'a> {
    /// Also returns all sizes that the values may have, in bytes.
    fn new(request: &'a PerfArgs) -> (Values<'a>, Vec<u64>) {
        match &request.content {
            PayloadSource::Letters(size) => {
                let letters = random_letters(request, request.seed, *size);
                (Values::Letters(letters), vec![*size as u64])
            }
            PayloadSource::Chosen(payloads) => {
                let mut sizes: Vec<u64> = payloads
                    .iter()
                    .map(|payload| payload.len() as u64)
                    .collect();
                sizes.sort_unstable();
                sizes.dedup();

                let size_of = |payload: &Bytes| {
                    sizes.partition_point(|size| *size < payload.len() as u64) as u32
                };
                let values = Values::Chosen {
                    payloads,
                    size_of: payloads.iter().map(size_of).collect(),
                    random: SplittableRandom::new(request.seed),
                };
                (values, sizes)
            }
            // A number has at most 20 digits.
            PayloadSource::Monotonic => (Values::Monotonic(String::new()), (0..=20).collect()),
        }
    }

    /// Returns a record's value, and the index of its size in the list of sizes.
    fn value_for_record(&mut self, number: u64) -> (&[u8], u32) {
        match self {
            Values::Letters(letters) => (letters.next(), 0),
            Values::Chosen {
                payloads,
                size_of,
                random,
            } => {
                let chosen = random.below(payloads.len() as u32) as usize;
                (&payloads[chosen][..], size_of[chosen])
            }
            Values::Monotonic(text) => {
                let value = decimal(number, text);
                (value, value.len() as u32)
            }
        }
    }
}

fn random_letters(request: &PerfArgs, seed: u64, size: usize) -> RandomPayloads {
    let batch_size = request.config.size("batch.size");
    RandomPayloads::new(seed, size, batch_size, !request.reuses_payloads)
}

/// Waits until a record is due. Returns the origin of its latency and the current time, both in
/// microseconds into the test.
///
/// Blocks the otherwise idle thread, because tokio timers have only millisecond precision.
async fn wait_until_due(request: &PerfArgs, started: Instant, number: u64) -> (u64, u64) {
    let due_us = request.rate.map(|rate| (number as f64 / rate * 1e6) as u64);
    loop {
        let now_us = started.elapsed().as_micros() as u64;
        let left = match due_us {
            Some(due_us) if now_us < due_us => Duration::from_micros(due_us - now_us),
            Some(due_us) if request.measures_from_due => return (due_us, now_us),
            _ => return (now_us, now_us),
        };

        std::thread::sleep(left.min(YIELD_INTERVAL));
        if left > YIELD_INTERVAL {
            tokio::task::yield_now().await;
        }
    }
}

/// Sends all records, counting them in `offered`. Stops early on a fatal error.
async fn send(
    producer: &Producer,
    request: &PerfArgs,
    keys: &mut Keys,
    values: &mut Values<'_>,
    deliveries: &Deliveries,
    started: Instant,
    offered: &mut u64,
) -> anyhow::Result<()> {
    if request.rate.is_some() {
        // The kernel's default timer slack would add 50 µs to every latency.
        ottla_sys::process::use_precise_timers();
    }

    // When the open transaction started, and when this task last yielded.
    let mut transaction = None;
    let mut turn_us = 0;

    // Timestamps are creation times, not scheduled times, and need no extra clock read.
    let start_ms = SystemClock::new().now_ms() - started.elapsed().as_millis() as i64;
    for number in 0..request.records {
        let (since_us, now_us) = wait_until_due(request, started, number).await;

        if let (Some(_), None) = (request.transaction, transaction) {
            producer.begin_transaction()?;
            transaction = Some(Instant::now());
        }

        let steady = request.warmup > 0 && number >= request.warmup;
        if steady && number == request.warmup {
            deliveries.report.lock().begin_steady_state(Instant::now());
        }

        let (value, size) = values.value_for_record(number);
        let timestamp = Some(start_ms + (now_us / 1000) as i64);
        let record = ProducerRecord {
            topic: &request.topic,
            key: keys.key_for_record(number),
            value: Some(value),
            timestamp,
            ..Default::default()
        };

        let tag = RecordTag::new(steady, size, since_us);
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
    deliveries.report.lock().end_window(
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
    deliveries: &Deliveries,
    (now, offered): (Instant, u64),
    ended: anyhow::Result<Option<Exit>>,
) -> anyhow::Result<Exit> {
    let compat = session.compat();
    let (report, failures) = (deliveries.report.lock(), deliveries.failures.lock());

    // If no record was delivered, only the reason is printed.
    if report.records() > 0 || compat || session.format() == Format::Json {
        for summary in report.summaries(now) {
            print(session, &summary, failures.count)?;
        }
        if request.print_metrics && session.format() != Format::Json {
            metrics::print(
                &mut session.out,
                collect_metrics(request, report.records(), failures.count),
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

fn collect_metrics(request: &PerfArgs, sent: u64, failed: u64) -> Vec<Metric> {
    let client_id = request.config.client_id(options::CLIENT_ID);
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

/// Returns a bar on standard error if a user can see it, and otherwise a hidden one.
fn progress_bar(session: &Session, records: u64) -> ProgressBar {
    let is_wanted = session.terminals.stderr && !session.quiet() && !session.compat();
    match ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}") {
        Ok(style) if is_wanted => ProgressBar::new(records).with_style(style),
        _ => ProgressBar::hidden(),
    }
}
