//! `kafka-console-consumer` reads records and prints them.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: if a broker cannot be reached, or
//! after any other error, the tool prints one line and exits with code 1. It also prints the leader
//! epoch. Reading never creates a topic; the tool waits for a topic that does not exist yet. In
//! both modes the tool joins a group only if the user names one; otherwise, and with `--peek`, it
//! reads the partitions directly.
//!
//! `options` parses the arguments into a `request`, whose `mode` has everything that
//! `KAFKA_CLI_COMPAT` changes. Then `reading` polls a consumer (or `remote` reads a bucket),
//! `printer` filters, decodes and formats each record, and `writer` writes it to standard output.
//! `outcome` prints the closing messages.
//!
//! Invariant: the tool commits only offsets of records that the reader of standard output has
//! taken; the group reads all other records again. Source: `ConsoleConsumer`.

mod assignment;
pub(crate) mod client_properties;
mod coordinator_records;
pub mod decoding;
pub mod deserializer;
pub(crate) mod filter;
mod format_error;
pub mod formatter;
pub(crate) mod key;
mod latest;
pub(crate) mod mode;
mod options;
mod outcome;
mod output_offsets;
pub(crate) mod partitions;
mod pipe;
mod printer;
pub(crate) mod printing;
pub(crate) mod progress;
pub mod ranges;
pub(crate) mod reading;
mod remote;
mod request;
pub(crate) mod schemas;
pub(crate) mod search;
pub(crate) mod stop;
mod tail;
mod terminal_style;
mod unknown_fields;
mod waiting;
pub(crate) mod writer;

use std::io;
use std::time::Duration;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::signals::exit_if_stuck;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::consumer::Consumer;
use ottla_schema::SchemaType;
use ottla_sys::streams::OutputPipe;

use mode::Mode;
use outcome::EndReason;
pub(crate) use outcome::{exit_unreachable, report_outcome};
use partitions::{PartitionFinder, Source};
use printer::Printer;
use reading::ReadLoop;
use request::{ConsumerRequest, StartPosition};
use stop::{StopReason, StopSignal};
use writer::Writer;

pub const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    parser: Parser::Jopt,
    command: options::command,
    run: |session, options| run(session, options, None),
};

/// The time limit for committing offsets and leaving the group.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The close timeout after the user has pressed Ctrl-C.
pub(crate) const QUICK_CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Runs the tool. With `confluent_format`, the default formatter is Confluent's for that format.
pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    confluent_format: Option<SchemaType>,
) -> anyhow::Result<Exit> {
    let mode = Mode::of(session);
    let request = match options::parse(session, options, mode, confluent_format) {
        Ok(request) => request,
        Err(error) if mode.kafka_errors => return Err(connect::to_kafka_error(error)),
        Err(error) => return Err(error),
    };
    block_on(session.program().to_owned(), consume(session, request))
}

/// Runs a console consumer to its end.
pub(crate) fn block_on(
    program: String,
    consuming: impl Future<Output = anyhow::Result<Exit>>,
) -> anyhow::Result<Exit> {
    // The runtime needs more than one thread, so that fetching does not wait for formatting.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(exit_if_stuck(&runtime, program, consuming));

    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

/// Connects, waits for the topic, reads it, and reports the outcome.
async fn consume(session: &mut Session, mut request: ConsumerRequest) -> anyhow::Result<Exit> {
    let decoding = request.decoding.take();
    let mut search = std::mem::take(&mut request.search);

    let stop = StopSignal::listen()?;
    search.set_interrupt(&stop);

    if let Some(bucket) = &request.remote {
        let printer = Printer::new(session, &request, &stop, decoding, search);
        return Box::pin(remote::consume(session, &request, bucket, &stop, printer)).await;
    }

    let systest_events = request.systest_events;
    let end_early = |session: &mut Session, end| report_outcome(session, systest_events, 0, end);

    // A bounded read must not wait for a broker indefinitely.
    let config = &request.config;
    let bounded_timeout = request
        .has_fixed_end()
        .then(|| connect::call_timeout(config));
    let timeout = request.timeout.or(bounded_timeout);
    let connected = tokio::select! {
        consumer = connect::connect_within::<Consumer>(session, config, timeout) => consumer,
        reason = stop.wait() => return end_early(session, EndReason::Stopped(reason)),
    };
    let mut consumer = match connected.map_err(connect::unwrap_client_error) {
        Ok(consumer) => consumer,
        Err(error) => return exit_unreachable(session, request.systest_events, error),
    };

    if request.source == Source::Topics(Vec::new()) {
        let group = config.string("group.id").unwrap_or_default();
        let topics = tokio::select! {
            topics = partitions::topics_of_group(&consumer, group) => topics?,
            reason = stop.wait() => return end_early(session, EndReason::Stopped(reason)),
        };
        if topics.len() > 1 {
            request.formatter.show_topics();
        }
        request.source = Source::Topics(topics);
    }
    let request = &request;

    let exclude_internal = config.boolean("exclude.internal.topics");
    let finder = PartitionFinder::new(
        &request.source,
        request.partitions.clone(),
        exclude_internal,
        request.mode.may_auto_create_topic(config),
    );
    let names_a_topic =
        matches!(&request.source, Source::Topics(topics) if !topics[0].trim().is_empty());
    let finder = match finder {
        Ok(finder) => finder,
        // Kafka's tool detects an invalid topic name only once it starts consuming.
        Err(error) if request.mode.kafka_errors && names_a_topic => {
            return end_early(session, EndReason::Failed(error));
        }
        Err(error) => return Err(error),
    };

    let waited = if request.joins_before_topic_exists() {
        Ok((None, false))
    } else {
        tokio::select! {
            waited = waiting::wait_for_topic(session, request, &consumer, &finder) => waited,
            reason = stop.wait() => Err(EndReason::Stopped(reason)),
        }
    };
    let (found, is_new_topic) = match waited {
        Ok(waited) => waited,
        Err(end) => return end_early(session, end),
    };

    // If the topic was created after the tool started, all its records are new.
    let mut start = request.start;
    if is_new_topic && request.by_group() {
        consumer = consumer_from_earliest(session, request).await?;
    } else if is_new_topic && matches!(start, StartPosition::Configured | StartPosition::Latest) {
        start = StartPosition::Earliest;
    }

    let _lost_broker_notices = session.report_lost_brokers(consumer.cluster());
    let commits = request.by_group() && config.boolean("enable.auto.commit");
    let pipe = (commits && request.mode.follows_pipe).then(OutputPipe::of_stdout);
    let mut writer = start_writer(session, pipe.flatten());
    let printer = Printer::new(session, request, &stop, decoding, search);
    let mut reading = ReadLoop::new(request, start, &consumer, &finder, &stop, printer);
    let end = reading.run(session, &mut writer, found).await;
    outcome::end_interrupted_line(session, &end);

    let is_taken = reading.finish_output(session, &mut writer).await;
    let end = match (end, stop.now()) {
        (EndReason::Done | EndReason::Idle, reason) if !is_taken => EndReason::Stopped(reason),
        (end, _) => end,
    };
    if is_taken && !matches!(end, EndReason::Stopped(StopReason::HangUp)) {
        reading.report_at_end(session, &end).await;
    }
    let shortfall = reading.printer.shortfall();
    let count = reading.finish(session, &end);

    let end = close_consumer(session, request, &consumer, &stop, end).await;
    let end = close_output(session, writer, &stop, end).await;
    report_outcome(
        session,
        request.systest_events,
        count,
        end.or_fail(shortfall),
    )
}

/// Moves standard output to the writer's thread, until [`close_output`] gives it back.
pub(crate) fn start_writer(session: &mut Session, pipe: Option<OutputPipe>) -> Writer {
    Writer::start(
        std::mem::replace(&mut session.out, Box::new(io::sink())),
        pipe,
    )
}

/// Commits the offsets and leaves the group. Returns `end`, unless a second signal interrupts it.
async fn close_consumer(
    session: &mut Session,
    request: &ConsumerRequest,
    consumer: &Consumer,
    stop: &StopSignal,
    end: EndReason,
) -> EndReason {
    let quick_timeout = async {
        stop.wait().await;
        tokio::time::sleep(QUICK_CLOSE_TIMEOUT).await;
    };
    let committed = tokio::select! {
        closed = consumer.close(CLOSE_TIMEOUT) => closed.map_err(|error| error.to_string()),
        () = quick_timeout => {
            Err(format!("no answer within {} ms", QUICK_CLOSE_TIMEOUT.as_millis()))
        }
        () = stop.wait_for_second_signal() => return EndReason::Stopped(StopReason::SecondSignal),
    };

    if let Err(reason) = committed
        && request.by_group()
    {
        session.warn(format_args!(
            "could not commit the offsets, so the group will read the last records again: {reason}"
        ));
    }
    end
}

/// Waits for the writer. Returns why reading ended, or the write error if there was one.
pub(crate) async fn close_output(
    session: &mut Session,
    writer: Writer,
    stop: &StopSignal,
    end: EndReason,
) -> EndReason {
    let (out, written) = tokio::select! {
        finished = writer.finish() => finished,
        () = stop.wait_for_second_signal() => return EndReason::Stopped(StopReason::SecondSignal),
    };
    session.out = out;

    match written {
        Ok(()) => end,
        Err(error) if ottla_sys::streams::is_closed_pipe(&error) => {
            EndReason::Stopped(StopReason::HangUp)
        }
        Err(error) => {
            EndReason::Failed(anyhow::Error::from(error).context("cannot write to standard output"))
        }
    }
}

/// Returns a group consumer that starts at the earliest offset, unless `auto.offset.reset` is set.
async fn consumer_from_earliest(
    session: &Session,
    request: &ConsumerRequest,
) -> anyhow::Result<Consumer> {
    let config = request
        .config
        .clone()
        .or_default("auto.offset.reset", "earliest")
        .map_err(ConnectError::from)?;

    connect::connect_with_retry::<Consumer>(session, &config)
        .await
        .map_err(connect::unwrap_client_error)
}
