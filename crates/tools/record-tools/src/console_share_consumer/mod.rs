//! `kafka-console-share-consumer` reads records as a member of a share group and prints them.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: if the cluster has no share groups,
//! the topic does not exist, or there is any other error, the tool prints one line and exits with
//! code 1. Reading never creates a topic.
//!
//! Invariant: the tool acknowledges a record only after it has written it to standard output; other
//! records are delivered again. Source: `ConsoleShareConsumer`.

mod options;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, one_line};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::Admin;
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::share_consumer::{
    AcknowledgeType, ShareConsumer, ShareConsumerError, ShareRecord,
};
use ottla_client_core::with_latency_allowance;
use ottla_wire::common::escape::shell_word;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::MetadataResponse;
use tokio::time::Instant;

use super::console_consumer::decoding::RecordDecoder;
use super::console_consumer::partitions::MissingTopic;
use super::console_consumer::progress::Progress;
use super::console_consumer::reading::{EndReason, LOOKUP_TIMEOUT, with_record_position};
use super::console_consumer::stop::{StopReason, StopSignal};
use super::console_consumer::writer::Writer;
use super::console_consumer::{
    CLOSE_TIMEOUT, QUICK_CLOSE_TIMEOUT, block_on, close_output, exit_unreachable, report_outcome,
    start_writer,
};
use crate::to_print::PrintableRecord;
use options::ShareConsumerArgs;

pub const TOOL: Tool = Tool {
    name: "kafka-console-share-consumer",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The poll timeout when no time limit is set.
const MAX_POLL_WAIT: Duration = Duration::from_secs(3600);
/// The time after which the user gets a notice if the group has read nothing.
const NOTICE_DELAY: Duration = Duration::from_secs(8);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = match ShareConsumerArgs::read(session, options) {
        Ok(request) => request,
        Err(error) if session.compat() => return Err(connect::to_kafka_error(error)),
        Err(error) => return Err(error),
    };
    block_on(session.program().to_owned(), consume(session, request))
}

/// Unwraps a client's error, so that functions such as [`connect::advice`] recognize it.
pub fn unwrap_client_error(error: ShareConsumerError) -> anyhow::Error {
    match error {
        ShareConsumerError::Client(error) => error.into(),
        other => other.into(),
    }
}

async fn consume(session: &mut Session, mut request: ShareConsumerArgs) -> anyhow::Result<Exit> {
    let decoding = request.decoding.take();
    let request = &request;

    let stop = StopSignal::listen()?;
    let connected = tokio::select! {
        consumer = connect::connect_within::<ShareConsumer>(
            session,
            &request.config,
            request.timeout,
        ) => consumer,
        ending = stop.wait() => {
            return report_outcome(session, request.systest_events, 0, EndReason::Stopped(ending));
        }
    };

    let consumer = match connected.map_err(unwrap_client_error) {
        Ok(consumer) => consumer,
        Err(error) => {
            return exit_unreachable(session, request.systest_events, error);
        }
    };

    if request.wants_notices {
        report_other_members(session, &consumer, &request.group).await;
    }

    let _lost_broker_notices = session.report_lost_brokers(consumer.cluster());
    let mut writer = start_writer(session, None);

    let mut reading = ReadLoop {
        request,
        consumer: &consumer,
        stop: &stop,
        decoding,
        count: 0,
        buffer: Vec::new(),
        released: BTreeSet::new(),
    };

    let mut end = reading.run(session, &mut writer).await;
    let count = reading.count;
    let undecoded = reading
        .decoding
        .as_deref()
        .and_then(RecordDecoder::shortfall);
    let shortfall =
        undecoded.map(|message| Failure::new(message).advise("--decode never prints the bytes"));

    // After a stop request, closing gets only a short time.
    let hurry = async {
        stop.wait().await;
        tokio::time::sleep(QUICK_CLOSE_TIMEOUT).await;
    };
    tokio::select! {
        () = consumer.close(CLOSE_TIMEOUT) => {}
        () = hurry => session.warn("the broker did not respond, so the last records may be \
                                    delivered again"),
        () = stop.wait_for_second_signal() => end = EndReason::Stopped(StopReason::SecondSignal),
    }

    let end = close_output(session, writer, &stop, end).await;
    report_outcome(
        session,
        request.systest_events,
        count,
        end.or_fail(shortfall),
    )
}

/// Tells the user, before this member joins, that it will take records from other members.
async fn report_other_members(session: &mut Session, consumer: &ShareConsumer, name: &str) {
    let limit = with_latency_allowance(consumer.cluster(), LOOKUP_TIMEOUT);
    let admin = Admin::new(consumer.cluster().until(Instant::now() + limit));
    let described = admin
        .describe_share_groups(&[name.to_owned()])
        .await
        .remove(name);

    if matches!(described, Some(Ok(group)) if !group.members.is_empty()) {
        session.warn(format_args!(
            "joining share group '{name}', which has other members and shares its records with \
             this command; to only look, use kafka-console-consumer"
        ));
    }
}

struct ReadLoop<'a> {
    request: &'a ShareConsumerArgs,
    consumer: &'a ShareConsumer,
    stop: &'a StopSignal,
    decoding: Option<Box<RecordDecoder>>,
    count: u64,
    /// Formatted output that has not been sent to the writer yet.
    buffer: Vec<u8>,
    /// The partitions and offsets of the records released by `--release`.
    released: BTreeSet<(i32, i64)>,
}

impl ReadLoop<'_> {
    /// Consumes until done, and returns why it stopped.
    async fn run(&mut self, session: &mut Session, writer: &mut Writer) -> EndReason {
        let mut progress = Progress::new(session, false);
        let Err(end) = self.try_run(session, writer, &mut progress).await;
        progress.hide();
        if let Some(decoding) = &self.decoding {
            decoding.conclude(session);
        }
        end
    }

    async fn try_run(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        progress: &mut Progress,
    ) -> Result<Infallible, EndReason> {
        let stop = self.stop;
        let is_missing = tokio::select! {
            missing = self.topic_is_missing(session) => missing?,
            ending = stop.wait() => return Err(EndReason::Stopped(ending)),
        };

        if let Some(decoding) = &self.decoding {
            tokio::select! {
                checked = decoding.check_registry(&self.request.topic) => {
                    checked.map_err(EndReason::Failed)?;
                }
                ending = stop.wait() => return Err(EndReason::Stopped(ending)),
            }
        }

        self.consumer.subscribe([self.request.topic.as_str()]);
        let mut idle_since = Instant::now();
        let mut skips_empty_notice = !self.request.wants_notices || is_missing;
        loop {
            if self.has_reached_limit() {
                return Err(EndReason::Done);
            }

            let mut timeout = self.request.timeout;

            // The round trips before the first fetch do not show that the topic is idle.
            if self.count == 0 && self.request.mode.allows_for_latency {
                timeout =
                    timeout.map(|timeout| with_latency_allowance(self.consumer.cluster(), timeout));
            }

            let left = timeout.map_or(MAX_POLL_WAIT, |timeout| {
                timeout.saturating_sub(idle_since.elapsed())
            });
            if left.is_zero() {
                return Err(EndReason::Idle);
            }

            let poll_timeout = if skips_empty_notice {
                left
            } else {
                left.min(NOTICE_DELAY)
            };
            let records = tokio::select! {
                records = self.consumer.poll(poll_timeout) => records,
                ending = stop.wait() => return Err(EndReason::Stopped(ending)),
            };
            let records = records.map_err(|error| EndReason::Failed(unwrap_client_error(error)))?;

            if records.is_empty() {
                if !skips_empty_notice && self.count == 0 {
                    skips_empty_notice = true;
                    let group = shell_word(&self.request.group);
                    let topic = shell_word(&self.request.topic);
                    session.warn(format_args!(
                        "nothing to read yet; a new share group starts at the end of a topic: to \
                         read existing records, stop this consumer and run 'kafka-share-groups \
                         --reset-offsets --group {group} --topic {topic} --to-earliest --execute'"
                    ));
                }
                continue;
            }

            self.print(session, writer, &records, progress).await?;
            idle_since = Instant::now();
        }
    }

    fn has_reached_limit(&self) -> bool {
        self.request
            .max_messages
            .is_some_and(|max| self.count >= max)
    }

    /// Checks for a missing topic and warns the user. The group picks it up once created.
    async fn topic_is_missing(&self, session: &mut Session) -> Result<bool, EndReason> {
        let topic = &self.request.topic;
        let cluster = self.consumer.cluster();
        if !self.request.mode.reports_missing_topics {
            return Ok(false);
        }

        // Other errors are ignored here, because reading will report them.
        let found = cluster
            .refresh(
                Topics::Named(std::slice::from_ref(topic)),
                AutoCreate::Never,
            )
            .await;
        let is_missing = |response: MetadataResponse| {
            response
                .topics
                .iter()
                .any(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code())
        };
        if !found.is_ok_and(is_missing) {
            return Ok(false);
        }

        let known = Admin::new(cluster.clone())
            .list_topics()
            .await
            .unwrap_or_default();
        let missing = MissingTopic::new(topic, known.iter().map(|listing| listing.name.as_str()));
        if self.request.timeout.is_some() {
            return Err(missing.error().into());
        }

        session.warn(missing.waiting_notice());
        Ok(true)
    }

    /// Prints records, and acknowledges them after they are written.
    async fn print(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        records: &[ShareRecord],
        progress: &mut Progress,
    ) -> Result<(), EndReason> {
        let mut acknowledgements: Vec<(&ShareRecord, AcknowledgeType)> = Vec::new();
        let already_printed = self.count;
        let mut failed = None;
        let mut bytes = 0;
        let mut is_redelivered = false;
        let stop = self.stop;

        for record in records {
            if self.has_reached_limit() {
                break;
            }

            let to_print = PrintableRecord {
                delivery_count: Some(record.delivery_count),
                ..PrintableRecord::from(&record.record)
            };
            if self.request.stops_at_redelivery
                && !self.released.insert((to_print.partition, to_print.offset))
            {
                is_redelivered = true;
                continue;
            }

            let start = self.buffer.len();
            let shown = match &mut self.decoding {
                None => Ok(to_print),
                Some(decoding) => {
                    failed = tokio::select! {
                        biased;
                        decoded = decoding.fetch_and_decode(&to_print) => {
                            decoded.err().map(EndReason::Failed)
                        }
                        ending = stop.wait() => Some(EndReason::Stopped(ending)),
                    };
                    if failed.is_some() {
                        break;
                    }
                    decoding.print_warnings(session, || progress.hide());
                    decoding.current(session, &to_print)
                }
            };

            self.count += 1;
            match shown.and_then(|shown| self.request.formatter.write(&shown, &mut self.buffer)) {
                Ok(()) => acknowledgements.push((record, self.request.acknowledge_type)),
                Err(error) => {
                    // Kafka's tool prints the columns before the error, and counts the record.
                    if !self.request.mode.counts_unprintable_records {
                        self.buffer.truncate(start);
                        self.count -= 1;
                    }
                    let error = with_record_position(&to_print, error);
                    if !self.request.reject_on_error {
                        failed = Some(EndReason::Failed(error));
                        break;
                    }
                    session.warn(format_args!("rejected: {}", one_line(&error)));
                    acknowledgements.push((record, AcknowledgeType::Reject));
                }
            }

            bytes += self.buffer.len().saturating_sub(start) as u64;
        }

        let writing =
            async { writer.send(&mut self.buffer).await.is_ok() && writer.drain().await.is_ok() };
        tokio::select! {
            written = writing => if !written {
                return Err(EndReason::Stopped(StopReason::HangUp));
            },
            () = stop.wait_for_second_signal() => {
                return Err(EndReason::Stopped(StopReason::SecondSignal));
            }
        }
        progress.add(self.count - already_printed, bytes);

        for (record, acknowledge_type) in acknowledgements {
            self.consumer
                .acknowledge(record, acknowledge_type)
                .map_err(|error| EndReason::Failed(unwrap_client_error(error)))?;
        }

        if is_redelivered && failed.is_none() {
            session.warn(
                "released records are being redelivered; stopping before they reach the delivery \
                 limit",
            );
            return Err(EndReason::Done);
        }

        failed.map_or(Ok(()), Err)
    }
}
