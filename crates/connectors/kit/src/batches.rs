//! A sink task for non-idempotent requests. It sends batches in order, and bisects failed ones.
//!
//! Invariant: the worker learns of every accepted request before the task backs off or fails, so
//! that no restart repeats it.

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Bytes, Config, ConnectError, Context, ErrorKind, PutProgress, Rejection, Result, SinkRecord,
    SinkResponse, SinkTask,
};
use tokio::time::Instant;

use crate::bad_records::OnBadRecord;
use crate::retries::Retries;

/// After this time, `put` returns to the worker, which commits and can stop or rebalance.
const TIME_SLICE: Duration = Duration::from_secs(1);
/// If more records in a row fail after their retries, the server is probably down.
const MAX_FAILURES_IN_A_ROW: usize = 3;
/// A reduced batch size doubles after this many successful requests.
const SUCCESSES_PER_DOUBLING: usize = 16;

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
    /// The record, at least if the failure outlasts any retries.
    Record,
    /// Either the server or a record, as with status 500. That record is skipped only if a dead
    /// letter queue keeps it.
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
    pub has_dead_letter_queue: bool,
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
    /// Below the configured size after a batch has exceeded a limit of the server.
    batch_size: usize,
    /// The successful requests since `batch_size` last changed.
    successes: usize,
    /// The records that were skipped after their retries since the last successful request.
    failures_in_a_row: usize,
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
            state: State {
                batch_size: settings.records,
                ..State::default()
            },
            settings,
            context,
        }
    }

    /// Collects the next request from the records that are not done yet.
    fn next_batch(&mut self, records: &[SinkRecord]) -> Result<Batch> {
        let state = &self.state;
        let mut batch = Batch {
            end: state.progress.done.len(),
            ..Batch::default()
        };
        let mut bytes = 0;
        let half = state.halves.last().unwrap_or(&usize::MAX);
        let size = state.batch_size.min(*half);

        while let Some(record) = records.get(batch.end).filter(|_| batch.items.len() < size) {
            match self.receiver.prepare(record) {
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

        if !items.is_empty() {
            match self.receiver.send(&items).await {
                Ok(body) => {
                    self.count_success();
                    for place in places {
                        self.report(&records[place], Ok(body.clone()));
                    }
                }
                Err(failure) => {
                    let Some(error) = self.handle_failure(failure, items.len())? else {
                        return Ok(());
                    };
                    // Only a batch of one record is rejected. Larger ones are split first.
                    let index = places[0];
                    unfit.insert(0, Rejection { index, error });
                }
            }
        }

        let state = &mut self.state;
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

    fn count_success(&mut self) {
        let state = &mut self.state;
        state.failures_in_a_row = 0;
        state.successes += 1;
        if state.successes == SUCCESSES_PER_DOUBLING {
            state.batch_size = self
                .settings
                .records
                .min(state.batch_size.saturating_mul(2));
            state.successes = 0;
        }
    }

    /// Handles the failure of a request with `count` items. Returns the error of a bad record, or
    /// `None` after it has split the batch. A `Retriable` error schedules a retry.
    fn handle_failure(&mut self, failure: SendError, count: usize) -> Result<Option<ConnectError>> {
        let SendError {
            error,
            cause,
            is_retried,
            retry_after,
        } = failure;
        let state = &mut self.state;
        let settings = &self.settings;
        let tolerates = settings.on_error != OnBadRecord::Fail;
        let may_reject = match cause {
            Cause::Server => false,
            Cause::Record => true,
            Cause::Unknown | Cause::Limit => tolerates && settings.has_dead_letter_queue,
        };

        if count > 1 && (may_reject || cause == Cause::Limit) {
            if cause == Cause::Limit {
                state.batch_size = count.div_ceil(2);
                state.successes = 0;
                self.context.warn(&format!(
                    "{error}; halving the batch of {count} records; lower the batch size"
                ));
            }
            state.retries = None;
            state.halves.pop();
            state.halves.extend([count.div_ceil(2), count / 2]);
            return Ok(None);
        }
        if cause == Cause::Record && !is_retried {
            return Ok(Some(error));
        }

        // An outage looks the same, so a record gets its retries before it is rejected.
        if is_retried || may_reject {
            let retries = state.retries.get_or_insert(settings.retries);
            state.progress.resume_after = retries.next_pause(&error, retry_after, &self.context);
            if state.progress.resume_after.is_some() {
                return Err(ConnectError::retriable(error));
            }
        }

        if !may_reject {
            let needs_queue = tolerates && cause != Cause::Server;
            return Err(to_fatal(if needs_queue {
                error.context("Cannot skip a record that may be good without a dead letter queue")
            } else {
                error
            }));
        }
        if state.failures_in_a_row == MAX_FAILURES_IN_A_ROW {
            let error = error.context("Several records in a row have failed, as in an outage");
            return Err(ConnectError::failed(error).with_slow_restart());
        }
        state.failures_in_a_row += 1;
        Ok(Some(ConnectError::data(error)))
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
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{Data, Origin, Record, TopicPartition};

    use super::*;

    /// Echoes requests. Rejects `x`, fails at `f`, throws at `t`, cannot prepare `u`, and has time
    /// for two `s`.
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

            if text.contains('t') {
                return Err(SendError {
                    is_retried: true,
                    ..ConnectError::data("thrown").into()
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
    /// `!` for a bad one. Only `Report` has a dead letter queue.
    async fn put(letters: &str, on_error: OnBadRecord, outage: usize) -> String {
        let settings = BatchSettings {
            records: 4,
            bytes: 100,
            retries: Retries::new(1, Duration::ZERO),
            on_error,
            has_dead_letter_queue: on_error == OnBadRecord::Report,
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
            .map(|response| response.result.unwrap_or("!".into()))
            .collect();
        String::from_utf8(bodies.join(&b' ')).unwrap()
    }

    #[tokio::test]
    async fn only_bad_records_are_rejected_and_nothing_is_sent_twice() {
        assert_eq!(put("auxbcd", OnBadRecord::Report, 0).await, "a ! ! bc bc d");
        assert_eq!(put("affb", OnBadRecord::Report, 0).await, "a ! ! b");
        assert_eq!(put("atb", OnBadRecord::Ignore, 0).await, "a ! b");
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
    async fn only_records_that_are_certainly_bad_are_skipped_in_any_number() {
        for (letters, expected) in [
            ("xxxxa", "! ! ! ! a"),
            ("ffffa", "! ! !"),
            ("tttta", "! ! !"),
            ("fffafffa", "! ! ! a ! ! ! a"),
        ] {
            assert_eq!(put(letters, OnBadRecord::Report, 0).await, expected);
        }
    }

    #[tokio::test]
    async fn an_outage_drops_no_record_and_makes_few_dead_letters() {
        for outage in 0..40 {
            let without_queue = put("abcdeghijk", OnBadRecord::Ignore, outage).await;
            assert!(!without_queue.contains('!'), "{outage}: {without_queue}");

            let with_queue = put("abcdeghijk", OnBadRecord::Report, outage).await;
            let allowed = if outage <= 3 { 0 } else { 3 };
            assert!(
                with_queue.matches('!').count() <= allowed,
                "{outage}: {with_queue}"
            );
        }
    }

    #[tokio::test]
    async fn the_batch_size_recovers_after_a_timeout() {
        let letters = format!("ssss{}", "a".repeat(40));
        let responses = put(&letters, OnBadRecord::Fail, 0).await;
        assert!(
            responses.starts_with("ss ss ss ss aa ") && responses.ends_with(" aaaa"),
            "{responses}"
        );
    }
}
