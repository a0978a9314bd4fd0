//! `kafka-console-producer` sends the lines of standard input as records.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the tool counts records that were
//! not delivered on standard error, and exits with code 1 if there are any. If the cluster or topic
//! does not exist, it reports an error before it sends anything. It keeps bytes that are not UTF-8,
//! and uses the client's defaults for missing flags.
//!
//! Beyond Kafka's tool: files, CSV, JSON, fixed keys, headers, partitions and timestamps,
//! tombstones, generated records, dry runs, and line editing on a terminal.
//!
//! `behavior` lists what `KAFKA_CLI_COMPAT` changes. `options` turns the arguments into a
//! `request`, `send_loop` sends the records, and `report` prints the `outcome`.
//!
//! Like Kafka's tool, it begins no transactions, so `transactional.id` fails the first record.
//!
//! Invariant: all records read so far are flushed before exiting, whether on EOF, an invalid line
//! or Ctrl-C (with a short timeout). Source: `org.apache.kafka.tools.ConsoleProducer`.

mod behavior;
mod destination;
mod encoding;
mod flags;
mod generate;
mod input;
mod json_input;
mod not_lines;
mod offset_printer;
mod options;
mod outcome;
mod pacer;
mod prompt;
mod reader;
mod report;
mod request;
mod schemas;
mod send_loop;
mod serializers;
mod source;
mod split;
mod template_reader;

pub use json_input::read_all;
pub use options::READER_PROPERTIES;
pub use ottla_generator::quickstarts::NAMES as QUICKSTARTS;
pub use serializers::NAMES as SERIALIZERS;

use std::time::Duration;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::signals::{Signals, exit_if_stuck};
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::producer::Producer;
use ottla_schema::SchemaType;

use destination::Destination;
use encoding::RecordEncoder;
use generate::RecordGenerator;
use offset_printer::OffsetPrinter;
use report::Presentation;
use request::{Input, Request};
use schemas::Schemas;
use send_loop::SendLoop;

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    parser: Parser::Jopt,
    command: flags::command,
    run: |session, options| run(session, options, None),
};

/// The time limit for closing connections after everything is delivered.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for delivering records after Ctrl-C.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(1500);

/// Runs the tool. With `confluent_format`, the default line reader is Confluent's for that format.
pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    confluent_format: Option<SchemaType>,
) -> anyhow::Result<Exit> {
    let request = options::parse(session, options, confluent_format)?;
    let presentation = Presentation::choose(session, &request);

    let background = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let local = sends_on_main_thread(&request, presentation)
        .then(|| {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        })
        .transpose()
        .context("cannot start the runtime")?;

    // The main thread reads the records, and the producer's tasks run on the chosen runtime.
    let program = session.program().to_owned();
    let work = exit_if_stuck(
        &background,
        program,
        produce(session, &request, presentation),
    );
    let result = local.as_ref().unwrap_or(&background).block_on(work);

    // Do not wait for pending DNS lookups.
    if let Some(local) = local {
        local.shutdown_background();
    }
    background.shutdown_background();
    result
}

/// Returns whether the thread that reads the records should also send them.
///
/// For plain lines, waking a second thread for each batch costs more than parsing them. That thread
/// is worth it if records are converted or compressed, and is needed if the main thread prints
/// between records, because a terminal or pipe that blocks must not stop the delivery.
fn sends_on_main_thread(request: &Request, presentation: Presentation<'_>) -> bool {
    let is_plain = matches!(request.input, Input::Lines(_))
        && request.split.is_none()
        && request.schemas.as_ref().is_none_or(Schemas::is_implied)
        && request.config.string("compression.type") == Some("none");

    is_plain && !presentation.prints_between_records
}

/// Checks the schemas and files, connects, sends the records, and reports the outcome.
async fn produce(
    session: &mut Session,
    request: &Request,
    presentation: Presentation<'_>,
) -> anyhow::Result<Exit> {
    let config = &request.config;
    let mut signals = Signals::listen().context("cannot listen for signals")?;

    let loaded = match &request.schemas {
        Some(schemas) => {
            let loading = RecordEncoder::load_schemas(session, schemas, request.topic.as_deref());
            tokio::select! {
                loaded = Box::pin(loading) => loaded,
                exit = signals.next() => return Ok(exit),
            }
        }
        None => Ok(None),
    };
    // If no flag asked for the registry, an unreachable cluster or a denied topic is the likelier
    // cause of its error, and is reported first.
    let is_implied = request.schemas.as_ref().is_some_and(Schemas::is_implied);
    let (encoder, subject_error) = match loaded {
        Err(error) if is_implied => (None, Some(error)),
        loaded => (loaded?, None),
    };
    let schemas = encoder
        .as_ref()
        .map_or([None; 2], RecordEncoder::loaded_schemas);
    let generator = match &request.input {
        Input::Generated(generation) => {
            let generator = RecordGenerator::new(session, generation, schemas)?;
            presentation.announce_generation(session, generation);
            Some(generator)
        }
        _ => None,
    };

    // With a schema or a serializer, the size of a file is not the size of its record.
    let [_, value_schema] = schemas;
    let max_file_bytes = (value_schema.is_none() && !request.has_value_serializer())
        .then(|| config.size("max.request.size"));
    let input_bytes = request.check_files(max_file_bytes)?;

    let connecting =
        connect::connect_or_defer::<Producer>(session, config, Some(connect::call_timeout(config)));
    let producer = tokio::select! {
        producer = connecting => producer?,
        exit = signals.next() => return Ok(exit),
    };

    if let Some(error) = subject_error {
        let mut destination = Destination::new(&producer, request, false);
        if let Some(topic) = &request.topic {
            tokio::select! {
                exists = Box::pin(destination.exists(topic)) => { exists?; }
                exit = signals.next() => return Ok(exit),
            }
        }
        return Err(error);
    }

    // With the line editor, the send loop prints these notices, because it must hide the prompt.
    let _outage_notices =
        (!presentation.is_interactive).then(|| session.report_lost_brokers(producer.cluster()));
    let progress = presentation.start_progress(session, input_bytes);

    let mut send_loop = SendLoop::new(&producer, request, presentation, encoder, progress);
    // Otherwise the loop waits for each record and prints its offset itself.
    if request.prints_offsets && !(request.sync || request.is_dry_run || presentation.has_prompt())
    {
        send_loop.offsets = Some(OffsetPrinter::start(session));
    }
    // `Ok(None)` is the end of the input, and `Ok(Some(exit))` an interruption.
    let mut ending = tokio::select! {
        ending = send_loop.send_all(session, generator) => ending,
        exit = signals.next() => Ok(Some(exit)),
    };
    send_loop.progress.hide();

    // Flush after an error too, so that the records before an invalid line are delivered.
    if let Ok(None) | Err(_) = ending {
        // The failure listener has counted each record that a flush or a close reports.
        let flush = async { drop(producer.flush().await) };
        tokio::select! {
            () = presentation.wait_for_flush(session, flush) => {}
            exit = signals.next() => ending = Ok(Some(exit)),
        }
    }

    let close_timeout = match ending {
        Ok(Some(_)) => INTERRUPT_TIMEOUT,
        Ok(None) | Err(_) => CLOSE_TIMEOUT,
    };
    let is_producer_closed = tokio::select! {
        _ = producer.close(close_timeout) => true,
        // A second Ctrl-C ends the tool immediately.
        _ = signals.next() => false,
    };
    if let Some(offsets) = send_loop.offsets.filter(|_| is_producer_closed) {
        tokio::select! {
            printed = offsets.finish() => ending = ending.and_then(|exit| printed.map(|()| exit)),
            exit = signals.next() => ending = Ok(Some(exit)),
        }
    }

    let deliveries = send_loop.deliveries;
    drop(producer);

    presentation.report(session, ending, &deliveries, is_producer_closed)
}
