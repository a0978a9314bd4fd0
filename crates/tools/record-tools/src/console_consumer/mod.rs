//! `kafka-console-consumer` reads records and prints them.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: if a broker cannot be reached, or
//! after any other error, the tool prints one line and exits with code 1. It also prints the leader
//! epoch. Reading never creates a topic; the tool waits for a topic that does not exist yet. In
//! both modes the tool joins a group only if the user names one; otherwise it reads the partitions
//! directly.
//!
//! Invariant: the tool commits only offsets of records that it has written to standard output; the
//! group reads all other records again. Source: `ConsoleConsumer`.

mod assignment;
mod coordinator_records;
pub mod decoding;
pub mod deserializer;
pub(crate) mod filter;
pub mod formatter;
mod in_pipe;
pub(crate) mod key;
mod latest;
pub(crate) mod options;
mod partitions;
mod printer;
pub(crate) mod printing;
pub(crate) mod progress;
mod ranges;
pub(crate) mod reading;
mod remote;
pub(crate) mod schemas;
pub(crate) mod search;
pub(crate) mod stop;
mod tail;
mod terminal_style;
mod transactions;
mod unknown_fields;
mod waiting;
pub(crate) mod writer;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::connect::{self, ConnectError};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_cli::signals::exit_if_stuck;
use ottla_cli::tool::{Parser, Tool};
use ottla_client::ClientConfig;
use ottla_client::consumer::Consumer;
use ottla_schema::SchemaType;
use ottla_wire::protocol::error_code::ErrorCode;

use decoding::RecordDecoder;
use options::{ConsumerArgs, StartPosition};
use partitions::{PartitionFinder, Source};
use printer::Printer;
use reading::{EndReason, ReadLoop};
use search::Search;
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

/// Runs the tool. With `confluents`, the default formatter is Confluent's for that format.
pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    confluents: Option<SchemaType>,
) -> anyhow::Result<Exit> {
    let (request, decoding, search) = match ConsumerArgs::read(session, options, confluents) {
        Ok(request) => request,
        Err(error) if session.compat() => return Err(connect::to_kafka_error(error)),
        Err(error) => return Err(error),
    };
    // The runtime needs more than one thread, so that fetching does not wait for formatting.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(exit_if_stuck(
        session.program().to_owned(),
        consume(session, &request, decoding, search),
    ));
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

async fn consume(
    session: &mut Session,
    request: &ConsumerArgs,
    decoding: Option<Box<RecordDecoder>>,
    mut search: Search,
) -> anyhow::Result<Exit> {
    let stop = StopSignal::listen()?;
    search.set_interrupt(&stop);
    if let Some(bucket) = &request.remote {
        let printer = Printer::new(session, request, &stop, decoding, search);
        return Box::pin(remote::consume(session, request, bucket, &stop, printer)).await;
    }
    // A bounded read must not wait for a broker indefinitely.
    let connect_timeout = request.timeout.or(request
        .has_fixed_end()
        .then(|| connect::call_timeout(&request.config)));
    let connected = tokio::select! {
        consumer = connect::connect_within::<Consumer>(session, &request.config, connect_timeout) => consumer,
        ending = stop.wait() => return report_outcome(session, request.systest_events, 0, EndReason::Stopped(ending)),
    };
    let consumer = match connected.map_err(connect::unwrap_client_error) {
        Ok(consumer) => consumer,
        Err(error) => return exit_unreachable(session, request.systest_events, error),
    };
    let finder = match PartitionFinder::new(
        &request.source,
        request.partitions.clone(),
        request.config.boolean("exclude.internal.topics"),
    ) {
        Ok(finder) => finder.with_auto_create(may_auto_create_topic(session, &request.config)),
        // Kafka's tool detects an invalid topic name only once it starts consuming.
        Err(error)
            if session.compat()
                && matches!(&request.source, Source::Topics(topics) if !topics[0].trim().is_empty()) =>
        {
            return report_outcome(session, request.systest_events, 0, EndReason::Failed(error));
        }
        Err(error) => return Err(error),
    };
    let (mut consumer, mut start) = (consumer, request.start);
    let mut found = None;
    // Do not wait for the topic in compatibility mode: Kafka's tool joins the group first.
    if !(request.by_group && session.compat()) {
        let created = tokio::select! {
            created = waiting::wait_for_topic(session, request, &consumer, &finder) => created,
            ending = stop.wait() => Err(EndReason::Stopped(ending)),
        };
        let is_new;
        (found, is_new) = match created {
            Ok(outcome) => outcome,
            Err(end) => return report_outcome(session, request.systest_events, 0, end),
        };
        // If the topic was created after the tool started, all its records are new.
        if is_new && request.by_group {
            consumer = consumer_from_earliest(session, request).await?;
        } else if is_new && matches!(start, StartPosition::Configured | StartPosition::Latest) {
            start = StartPosition::Earliest;
        }
    }
    let _printing = session.report_lost_brokers(consumer.cluster());
    let mut writer = Writer::start(std::mem::replace(&mut session.out, Box::new(io::sink())));
    let mut reading = ReadLoop::new(
        session,
        request,
        start,
        (&consumer, &finder),
        &stop,
        decoding,
        search,
    );
    let mut end = reading.run(session, &mut writer, found).await;
    if matches!(end, EndReason::Stopped(StopReason::Signal(130))) && session.terminals.stderr {
        // The terminal has printed ^C at the cursor. The next message should start on a new line.
        let _ = writeln!(session.err);
    }
    // Flush the remaining output, unless stdout was closed.
    let printed = tokio::select! {
        printed = reading.printer.print(&mut writer) => printed,
        () = stop.wait_for_second_signal() => false,
    };
    // If stdout was closed, there is no way to know which records were read.
    if printed && !matches!(end, EndReason::Stopped(StopReason::HangUp)) {
        reading.report_at_end(session, &end).await;
    }
    let count = reading.finish(session, printed, &end);
    let hurry = async {
        stop.wait().await;
        tokio::time::sleep(QUICK_CLOSE_TIMEOUT).await;
    };
    let committed = tokio::select! {
        closed = consumer.close(CLOSE_TIMEOUT) => closed.map_err(|error| error.to_string()),
        () = hurry => Err(format!("no answer within {} ms", QUICK_CLOSE_TIMEOUT.as_millis())),
        () = stop.wait_for_second_signal() => {
            end = EndReason::Stopped(StopReason::SecondSignal);
            Ok(())
        }
    };
    if let (Err(reason), true) = (committed, request.by_group) {
        session.warn(format_args!(
            "could not commit the offsets, so the group will read the last records again: {reason}"
        ));
    }
    let end = close_output(session, writer, &stop, end).await;
    report_outcome(session, request.systest_events, count, end)
}

/// Waits for the writer. Returns why reading ended, or the write error if there was one.
async fn close_output(
    session: &mut Session,
    writer: Writer,
    stop: &StopSignal,
    mut end: EndReason,
) -> EndReason {
    tokio::select! {
        (out, result) = writer.finish() => {
            session.out = out;
            match result {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => end = EndReason::Stopped(StopReason::HangUp),
                Err(error) => end = EndReason::Failed(anyhow::Error::from(error).context("cannot write to standard output")),
            }
        }
        () = stop.wait_for_second_signal() => end = EndReason::Stopped(StopReason::SecondSignal),
    }
    end
}

/// Returns a group consumer that starts at the earliest offset, unless `auto.offset.reset` is set.
async fn consumer_from_earliest(
    session: &Session,
    request: &ConsumerArgs,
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

/// Returns whether consuming may auto-create a topic, as in Kafka. Never true when a profile is in
/// use, because the profile may forbid changes.
pub(crate) fn may_auto_create_topic(session: &Session, config: &ClientConfig) -> bool {
    session.compat() && config.profile().is_none() && config.boolean("allow.auto.create.topics")
}

/// Exits after no broker was reachable. Kafka's tool fails only if it cannot create its client.
pub(crate) fn exit_unreachable(
    session: &mut Session,
    systest_events: bool,
    error: anyhow::Error,
) -> anyhow::Result<Exit> {
    if !session.compat() || connect::is_unresolvable(&error) {
        return Err(error);
    }
    report_outcome(session, systest_events, 0, EndReason::Failed(error))
}

/// Prints the closing messages and returns the exit code.
pub(crate) fn report_outcome(
    session: &mut Session,
    systest_events: bool,
    count: u64,
    end: EndReason,
) -> anyhow::Result<Exit> {
    let compat = session.compat();
    if compat && matches!(end, EndReason::Idle) {
        // Scripts detect the expiry of --timeout-ms by this exception in the output.
        session.report(
            &Failure::new("Error processing message, terminating consumer process")
                .with_code(ErrorCode::RequestTimedOut)
                .into(),
        );
    }
    // If nothing was read, the error message is enough.
    let failed_at_once = matches!(end, EndReason::Failed(_)) && count == 0;
    if !session.has_quiet_flag() && (compat || !failed_at_once) {
        // Standard error may be closed, so an error here is ignored.
        let _ = writeln!(session.err, "Processed a total of {count} messages");
    }
    if systest_events
        && !matches!(
            end,
            EndReason::Stopped(StopReason::HangUp | StopReason::SecondSignal)
        )
    {
        writeln!(session.out, "shutdown_complete")?;
    }
    match end {
        EndReason::Done
        | EndReason::Idle
        | EndReason::Stopped(StopReason::HangUp | StopReason::No) => Ok(Exit::SUCCESS),
        EndReason::Stopped(StopReason::Signal(code)) if compat => Ok(Exit(code)),
        EndReason::Stopped(_) => Ok(Exit::INTERRUPTED),
        // Kafka's tool treats any consumer error as a normal end of input.
        EndReason::Failed(error) if compat && !error.is::<formatter::FormatError>() => {
            session.report(&error);
            Ok(Exit::SUCCESS)
        }
        EndReason::Failed(error) => Err(error),
    }
}
