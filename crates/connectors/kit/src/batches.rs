//! A sink task for non-idempotent requests. It sends batches in order, and bisects failed ones.
//!
//! Invariant: the worker learns of every accepted request before the task backs off or fails, so
//! that no restart repeats it.

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::internal::{Discrepancy, SinkResponse};
use ottla_connect_api::{
    Bytes, Config, ConnectError, Context, ErrorKind, Origin, PutProgress, Rejection, Result,
    SinkRecord, SinkTask, TopicPartition,
};
use tokio::time::Instant;

use crate::bad_records::OnBadRecord;
use crate::retries::Retries;

/// After this time, `put` returns to the worker, which commits and can stop or rebalance.
const TIME_SLICE: Duration = Duration::from_secs(1);
/// If this many records fail after one that has exhausted its retries, the server is down.
const MAX_PROBES: usize = 50;

pub struct BatchItem {
    /// Empty if the receiver has a single URL.
    pub url: String,
    /// Items share a request only if they have the same group and the same URL.
    pub group: String,
    /// `None` for a deletion, which is always sent in its own request.
    pub body: Option<Vec<u8>>,
}

#[async_trait]
pub trait BatchDestination: Send {
    /// Returns `None` for a record that is to be skipped.
    fn prepare(&mut self, record: &SinkRecord) -> Result<Option<BatchItem>>;

    /// Sends one request once, and returns the body of the response.
    async fn send(&mut self, items: &[BatchItem]) -> Result<Bytes, SendError>;
}

/// What has made a request fail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The server, the network or the config.
    Server,
    Record,
    /// Either the server or a record, as with status 500.
    Unknown,
    /// Like `Unknown`, but the batch may just be too large for the server's time or memory.
    Limit,
}

pub struct SendError {
    pub error: ConnectError,
    pub cause: Cause,
    pub is_retried: bool,
    pub retry_after: Option<Duration>,
}

impl From<ConnectError> for SendError {
    fn from(error: ConnectError) -> SendError {
        let cause = if error.kind() == ErrorKind::Data {
            Cause::Record
        } else {
            Cause::Server
        };
        SendError {
            cause,
            is_retried: error.kind() == ErrorKind::Retriable,
            retry_after: None,
            error,
        }
    }
}

/// Returns whether a config names a topic for responses.
pub fn reports_responses(config: &Config) -> bool {
    ["reporter.result.topic.name", "reporter.error.topic.name"]
        .into_iter()
        .any(|key| config.optional(key).is_some())
}

pub struct BatchSettings {
    pub records: usize,
    /// The maximum batch size. A larger record is sent alone.
    pub bytes: usize,
    pub retries: Retries,
    pub on_error: OnBadRecord,
    pub reports: bool,
}

/// The records of one request.
#[derive(Default)]
struct Batch {
    items: Vec<BatchItem>,
    /// Each item's index in the `put`.
    places: Vec<usize>,
    /// The records among them that cannot be prepared.
    unfit: Vec<Rejection>,
    end: usize,
}

#[derive(Default)]
struct State {
    progress: PutProgress,
    responses: Vec<SinkResponse>,
    /// The retries that the current request has left, once it has failed.
    retries: Option<Retries>,
    /// A stack of the sizes of the next batches, while one is bisected.
    halves: Vec<usize>,
    /// A lower batch size, after a batch has exceeded a limit of the server.
    reduced_size: Option<usize>,
    /// The records that have failed for an unknown cause.
    suspects: Vec<Origin>,
    /// Whether a request has succeeded since then, so that a suspect that keeps failing is bad.
    is_server_up: bool,
    has_succeeded: bool,
    /// The records that the server has accepted ahead of a suspect.
    sent_ahead: Vec<Origin>,
}

pub struct BatchTask {
    receiver: Box<dyn BatchDestination>,
    settings: BatchSettings,
    context: Context,
    state: State,
}

/// The worker would retry a `Retriable` error forever, and bisect after a `Data` error.
fn to_fatal(error: ConnectError) -> ConnectError {
    if matches!(error.kind(), ErrorKind::Retriable | ErrorKind::Data) {
        ConnectError::failed(error)
    } else {
        error
    }
}

impl BatchTask {
    pub fn new(
        receiver: Box<dyn BatchDestination>,
        settings: BatchSettings,
        context: Context,
    ) -> BatchTask {
        BatchTask {
            receiver,
            settings,
            context,
            state: State::default(),
        }
    }

    fn next_batch(&mut self, records: &[SinkRecord]) -> Result<Batch> {
        let State {
            progress,
            halves,
            reduced_size,
            suspects,
            sent_ahead,
            ..
        } = &self.state;
        let (mut batch, mut bytes) = (
            Batch {
                end: progress.done.len(),
                ..Batch::default()
            },
            0,
        );
        let size = halves
            .last()
            .copied()
            .unwrap_or(usize::MAX)
            .min(reduced_size.unwrap_or(self.settings.records));
        let size = if suspects.is_empty() { size } else { 1 };
        while let Some(record) = records.get(batch.end).filter(|_| batch.items.len() < size) {
            let prepared = if sent_ahead.contains(&record.origin) {
                Ok(None)
            } else {
                self.receiver.prepare(record)
            };
            match prepared {
                Ok(None) => {}
                Ok(Some(item)) => {
                    bytes += item.body.as_ref().map_or(0, Vec::len) + 1;
                    let joins = |first: &BatchItem| {
                        first.body.is_some()
                            && item.body.is_some()
                            && item.url == first.url
                            && item.group == first.group
                    };
                    if batch
                        .items
                        .first()
                        .is_some_and(|first| !joins(first) || bytes > self.settings.bytes)
                    {
                        break;
                    }
                    batch.items.push(item);
                    batch.places.push(batch.end);
                }
                Err(error) if error.kind() == ErrorKind::Data => batch.unfit.push(Rejection {
                    index: batch.end,
                    error: error.with_slow_restart(),
                }),
                Err(error) => return Err(error),
            }
            batch.end += 1;
            if self.settings.on_error == OnBadRecord::Fail && !batch.unfit.is_empty() {
                break;
            }
        }
        Ok(batch)
    }

    /// Sends the next batch once. It stays pending if it must be retried or bisected.
    async fn step(&mut self, records: &[SinkRecord]) -> Result<()> {
        let Batch {
            items,
            places,
            mut unfit,
            end,
        } = self.next_batch(records)?;
        let sent = if items.is_empty() {
            Ok(Bytes::new())
        } else {
            self.receiver.send(&items).await
        };
        match sent {
            Ok(body) => places
                .iter()
                .for_each(|place| self.accept(&records[*place], &body)),
            Err(failure) => match self
                .handle_failure(failure, items.len(), &records[places[0]..])
                .await?
            {
                Some(error) => unfit.insert(
                    0,
                    Rejection {
                        index: places[0],
                        error,
                    },
                ),
                None => return Ok(()),
            },
        }
        let state = &mut self.state;
        for SinkRecord { origin, .. } in &records[state.progress.done.len()..end] {
            let is_pending = |other: &Origin| {
                other.partition != origin.partition || other.offset > origin.offset
            };
            state.suspects.retain(is_pending);
            state.sent_ahead.retain(is_pending);
        }
        state.progress.done.resize(end, true);
        state.halves.pop();
        state.retries = None;
        let fatal = unfit
            .first()
            .filter(|_| self.settings.on_error == OnBadRecord::Fail)
            .map(|bad| ConnectError::failed(&bad.error));
        for Rejection { index, error } in unfit {
            self.report(&records[index], Err(error.clone()));
            self.state
                .progress
                .rejections
                .extend(
                    self.settings
                        .on_error
                        .apply(records, index, error, &self.context),
                );
        }
        fatal.map_or(Ok(()), Err)
    }

    /// Handles the failure of `count` items, the first of which is `rest[0]`. Returns an error if
    /// that record is bad.
    async fn handle_failure(
        &mut self,
        failure: SendError,
        count: usize,
        rest: &[SinkRecord],
    ) -> Result<Option<ConnectError>> {
        let (
            SendError {
                error,
                cause,
                is_retried,
                retry_after,
            },
            state,
        ) = (failure, &mut self.state);
        let is_suspect = state.suspects.contains(&rest[0].origin);
        // A recovering server fails some good requests, so a suspect gets its retries once it is
        // up.
        let was_retried = cause != Cause::Server
            && ((is_suspect && !state.is_server_up) || (count > 1 && !state.halves.is_empty()));
        if is_retried && !was_retried {
            state.progress.resume_after = state
                .retries
                .get_or_insert(self.settings.retries)
                .next_pause(&error, retry_after, &self.context);
            if state.progress.resume_after.is_some() {
                return Err(ConnectError::retriable(error));
            }
        }
        state.retries = None;
        if cause == Cause::Limit {
            // If a single record exceeds the limit, the batch size was not the cause.
            state.reduced_size = (count > 1).then_some(count.div_ceil(2));
        }
        let may_skip = self.settings.on_error != OnBadRecord::Fail;
        match cause {
            Cause::Server => return Err(to_fatal(error)),
            Cause::Unknown if !may_skip => return Err(to_fatal(error)),
            _ if count > 1 => {
                if cause == Cause::Limit {
                    self.context.warn(&format!(
                        "{error}; halving the batch of {count} records; lower the batch size"
                    ));
                }
                state.halves.pop();
                state.halves.extend([count.div_ceil(2), count / 2]);
            }
            Cause::Record => return Ok(Some(error)),
            _ if !may_skip => return Err(to_fatal(error)),
            _ if is_suspect && state.is_server_up => return Ok(Some(ConnectError::data(error))),
            _ => self.probe(rest, error).await?,
        }
        Ok(None)
    }

    /// Sends the records after `rest[0]` singly until one succeeds, which rules out an outage.
    async fn probe(&mut self, rest: &[SinkRecord], error: ConnectError) -> Result<()> {
        self.state.is_server_up = false;
        self.add_suspect(&rest[0]);
        let mut failures = 0;
        for record in &rest[1..] {
            if self.state.sent_ahead.contains(&record.origin) {
                continue;
            }
            let Ok(Some(item)) = self.receiver.prepare(record) else {
                continue;
            };
            match self.receiver.send(&[item]).await {
                Ok(body) => {
                    self.accept(record, &body);
                    self.state.sent_ahead.push(record.origin.clone());
                    return Ok(());
                }
                Err(failure) if failure.cause == Cause::Server => {
                    return Err(to_fatal(failure.error));
                }
                Err(_) => self.add_suspect(record),
            }
            failures += 1;
            if failures == MAX_PROBES || error.restarts_slowly() {
                return Err(to_fatal(error));
            }
        }
        // Waiting for a later record repeats the request, which rejected credentials must not do.
        if error.restarts_slowly() && !self.state.has_succeeded {
            return Err(error);
        }
        Err(ConnectError::retriable(format!(
            "{error}; the record is skipped only if a later one succeeds"
        )))
    }

    fn add_suspect(&mut self, record: &SinkRecord) {
        if !self.state.suspects.contains(&record.origin) {
            self.state.suspects.push(record.origin.clone());
        }
    }

    fn accept(&mut self, record: &SinkRecord, body: &Bytes) {
        let origin = &record.origin;
        if self
            .state
            .sent_ahead
            .iter()
            .any(|later| later.partition == origin.partition && later.offset > origin.offset)
        {
            let problem = "the server has accepted a record after a later one, which was sent to \
                           rule out an outage";
            let suggested_fix = "if their order matters, produce the latest value of its key again";
            self.context.record(
                &Discrepancy::new(
                    "reordered-record",
                    &origin.partition.topic,
                    problem,
                    suggested_fix,
                ),
                origin,
            );
        }
        (self.state.is_server_up, self.state.has_succeeded) = (true, true);
        self.report(record, Ok(body.clone()));
    }

    fn report(&mut self, SinkRecord { record, origin }: &SinkRecord, result: Result<Bytes>) {
        if self.settings.reports {
            self.state.responses.push(SinkResponse {
                origin: origin.clone(),
                timestamp: record.timestamp,
                result,
            });
        }
    }
}

#[async_trait]
impl SinkTask for BatchTask {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let began = Instant::now();
        self.state.progress = PutProgress::default();
        while self.state.progress.done.len() < records.len() {
            if began.elapsed() >= TIME_SLICE {
                self.state.progress.resume_after = Some(Duration::ZERO);
                return Err(ConnectError::retriable("the time slice has ended"));
            }
            self.step(records).await?;
        }
        Ok(std::mem::take(&mut self.state.progress.rejections))
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        Some(std::mem::take(&mut self.state.progress))
    }

    fn take_responses(&mut self) -> Option<Vec<SinkResponse>> {
        self.settings
            .reports
            .then(|| std::mem::take(&mut self.state.responses))
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        self.state.suspects.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{Data, Record};

    use super::*;

    /// Echoes requests. Rejects `x`, fails at `f`, cannot prepare `u`, and has time for two `s`.
    struct Server {
        /// The number of requests that fail because of an outage.
        outage: usize,
    }

    #[async_trait]
    impl BatchDestination for Server {
        fn prepare(&mut self, record: &SinkRecord) -> Result<Option<BatchItem>> {
            match record.record.value.value.to_string() {
                text if text == "u" => Err(ConnectError::data("unfit")),
                text => Ok(Some(BatchItem {
                    url: String::new(),
                    group: String::new(),
                    body: Some(text.into_bytes()),
                })),
            }
        }

        async fn send(&mut self, items: &[BatchItem]) -> Result<Bytes, SendError> {
            let text: String = items
                .iter()
                .map(|item| char::from(item.body.as_ref().unwrap()[0]))
                .collect();
            if self.outage > 0 || text.contains('f') {
                self.outage = self.outage.saturating_sub(1);
                return Err(SendError {
                    cause: Cause::Unknown,
                    ..ConnectError::retriable("500").into()
                });
            }
            if text.contains("sss") {
                return Err(SendError {
                    cause: Cause::Limit,
                    ..ConnectError::failed("late").into()
                });
            }
            if text.contains('x') {
                Err(ConnectError::data("bad").into())
            } else {
                Ok(text.into())
            }
        }
    }

    /// Puts one record per letter, as the worker does. Returns each accepted record's request, or
    /// `!` for a bad one.
    async fn put(letters: &str, on_error: OnBadRecord, outage: usize) -> String {
        let settings = BatchSettings {
            records: 4,
            bytes: 100,
            retries: Retries::new(1, Duration::ZERO),
            on_error,
            reports: true,
        };
        let mut task = BatchTask::new(
            Box::new(Server { outage }),
            settings,
            Context::new("c", None, |_| {}),
        );
        let record = |(offset, letter): (i64, char)| SinkRecord {
            record: Record::new("t", Data::default(), Data::schemaless(letter.to_string())),
            origin: Origin::new(TopicPartition::new("t", 0), offset),
        };
        let mut records: Vec<SinkRecord> = (0..).zip(letters.chars()).map(record).collect();
        while task
            .put(&records)
            .await
            .is_err_and(|error| error.kind() == ErrorKind::Retriable)
        {
            records.drain(..task.take_progress().unwrap().done.len());
        }
        let bodies: Vec<Bytes> = task
            .take_responses()
            .unwrap()
            .into_iter()
            .map(|it| it.result.unwrap_or("!".into()))
            .collect();
        String::from_utf8(bodies.join(&b' ')).unwrap()
    }

    #[tokio::test]
    async fn only_bad_records_are_rejected_and_nothing_is_sent_twice() {
        assert_eq!(put("auxbcd", OnBadRecord::Report, 1).await, "a ! ! bc bc d");
        assert_eq!(put("affb", OnBadRecord::Ignore, 0).await, "a b ! !");
        for (letters, expected) in [
            ("abxc", "ab ab !"),
            ("aub", "a !"),
            ("afb", ""),
            ("ssssss", "ss ss ss ss ss ss"),
        ] {
            assert_eq!(put(letters, OnBadRecord::Fail, 0).await, expected);
        }
    }

    #[tokio::test]
    async fn an_outage_of_any_length_skips_no_record() {
        for outage in 0..30 {
            let responses = put("abcde", OnBadRecord::Ignore, outage).await;
            assert!(
                responses.split(' ').count() == 5 && !responses.contains('!'),
                "{outage}: {responses}"
            );
        }
    }
}
