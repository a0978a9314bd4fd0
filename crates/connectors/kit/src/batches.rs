//! A sink task for non-idempotent requests. It sends batches in order, and bisects failed ones.
//!
//! Invariant: while the task lives, it never repeats a request that the server has accepted.

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{ConnectError, Context, ErrorKind, Origin, Rejection, Result, SinkOffsets, SinkRecord, SinkTask, TopicPartition};
use ottla_wire::internal::SharedSort;
use tokio::time::Instant;

use crate::bad_records::{FatalOffsets, OnBadRecord};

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

    /// Sends one request, with retries. A `Data` error means that one of the items is invalid.
    async fn send(&mut self, items: &[BatchItem]) -> Result<()>;
}

pub struct BatchLimits {
    pub records: usize,
    /// The maximum batch size. A larger record is sent alone.
    pub bytes: usize,
    /// After this time, `put` yields so that the worker can poll, and is then retried.
    pub time_slice: Duration,
}

pub struct BatchTask {
    receiver: Box<dyn BatchDestination>,
    limits: BatchLimits,
    on_error: OnBadRecord,
    stops: FatalOffsets,
    context: Context,
    /// The progress of a `put` that has failed, and that the worker may repeat.
    interrupted: Option<Progress>,
}

struct Progress {
    /// The origins of the completed records, which form a prefix of the `put` batch.
    done: Vec<Origin>,
    rejections: Vec<Rejection>,
}

impl BatchTask {
    pub fn new(receiver: Box<dyn BatchDestination>, limits: BatchLimits, on_error: OnBadRecord, context: Context) -> BatchTask {
        BatchTask { receiver, limits, on_error, stops: FatalOffsets::default(), context, interrupted: None }
    }

    /// Returns the number of items that can share a request with the first one.
    fn batch_length(&self, items: &[BatchItem]) -> usize {
        let (first, mut bytes) = (&items[0], 0);
        let fits = |item: &&BatchItem| {
            bytes += item.body.as_ref().map_or(0, Vec::len) + 1;
            item.body.is_some() && item.url == first.url && item.group == first.group && bytes <= self.limits.bytes
        };
        items.iter().take(self.limits.records).take_while(fits).count().max(1)
    }

    async fn deliver(&mut self, records: &[SinkRecord], progress: &mut Progress) -> Result<()> {
        let (mut items, mut places, mut unfit) = (Vec::new(), Vec::<usize>::new(), Vec::new());
        for (index, record) in records.iter().enumerate().skip(progress.done.len()) {
            if self.stops.holds(record) {
                continue;
            }
            match self.receiver.prepare(record) {
                Ok(None) => {}
                Ok(Some(item)) => {
                    items.push(item);
                    places.push(index);
                }
                Err(error) if error.kind() == ErrorKind::Data => {
                    unfit.extend(self.on_error.apply(records, index, error, &self.context));
                    self.stops.add(record, self.on_error);
                }
                Err(error) => return Err(error),
            }
        }
        // A stack of the end indexes of the batches being bisected.
        let (mut start, mut ends, began) = (0, Vec::new(), Instant::now());
        while start < items.len() {
            let end = ends.pop().unwrap_or_else(|| start + self.batch_length(&items[start..]));
            let is_late = start > 0 && began.elapsed() >= self.limits.time_slice;
            let sent =
                if is_late { Err(slow_put_error(places[start], records.len())) } else { self.receiver.send(&items[start..end]).await };
            match sent {
                Ok(()) => {}
                Err(error) if error.kind() != ErrorKind::Data => {
                    progress.done = records[..places[start]].iter().map(|record| record.origin.clone()).collect();
                    progress.rejections.extend(unfit.into_iter().filter(|rejection| rejection.index < places[start]));
                    return Err(error);
                }
                Err(_) if end - start > 1 => {
                    ends.extend([end, start.midpoint(end)]);
                    continue;
                }
                Err(error) => {
                    progress.rejections.extend(self.on_error.apply(records, places[start], error, &self.context));
                    self.stops.add(&records[places[start]], self.on_error);
                    if self.on_error == OnBadRecord::Fail {
                        (items, places) = items.into_iter().zip(places).filter(|(_, place)| !self.stops.holds(&records[*place])).unzip();
                        ends.clear();
                    }
                }
            }
            start = end;
        }
        progress.rejections.extend(unfit);
        Ok(())
    }
}

fn slow_put_error(done: usize, all: usize) -> ConnectError {
    ConnectError::retriable(format!(
        "only {done} of the {all} records of a poll are sent after half of max.poll.interval.ms, \
         so lower consumer.override.max.poll.records to commit more often"
    ))
}

#[async_trait]
impl SinkTask for BatchTask {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let is_repeated = |it: &Progress| records.iter().map(|record| &record.origin).take(it.done.len()).eq(&it.done);
        let mut progress = self.interrupted.take().filter(is_repeated).unwrap_or_else(|| {
            // If the worker never received the rejection, the partition would stay blocked.
            self.stops = FatalOffsets::default();
            Progress { done: Vec::new(), rejections: Vec::new() }
        });
        if let Err(error) = self.deliver(records, &mut progress).await {
            self.interrupted = Some(progress);
            return Err(error);
        }
        progress.rejections.shared_sort_by_key(|rejection| rejection.index);
        Ok(progress.rejections)
    }

    fn keeps_earlier_puts(&self) -> bool {
        true
    }

    async fn pre_commit(&mut self, mut current: SinkOffsets) -> Result<SinkOffsets> {
        self.stops.limit(&mut current);
        Ok(current)
    }

    async fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        self.interrupted = None;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_connect_api::{Data, Record};
    use ottla_wire::internal::sync::Mutex;

    use super::*;

    /// Rejects `x`, fails to prepare `u`, and is unavailable the first time it gets `w`.
    struct FlakyReceiver {
        accepted: Arc<Mutex<Vec<String>>>,
        was_away: bool,
    }

    #[async_trait]
    impl BatchDestination for FlakyReceiver {
        fn prepare(&mut self, record: &SinkRecord) -> Result<Option<BatchItem>> {
            match record.record.value.value.to_string() {
                text if text == "u" => Err(ConnectError::data("unfit")),
                text => Ok(Some(BatchItem { url: String::new(), group: String::new(), body: Some(text.into_bytes()) })),
            }
        }

        async fn send(&mut self, items: &[BatchItem]) -> Result<()> {
            let text: String = items.iter().map(|item| char::from(item.body.as_ref().unwrap()[0])).collect();
            if text.contains('w') && !std::mem::replace(&mut self.was_away, true) {
                return Err(ConnectError::retriable("away"));
            }
            if text.contains('x') {
                return Err(ConnectError::data("bad"));
            }
            self.accepted.lock().push(text);
            Ok(())
        }
    }

    /// Puts one record per letter, capitals in another partition. Returns requests and rejections.
    async fn put(letters: &str, on_error: OnBadRecord) -> (String, Vec<usize>) {
        let (requests, rejections, _) = put_in_slices(letters, on_error, Duration::MAX).await;
        (requests, rejections)
    }

    /// Like `put`, but also returns the number of calls.
    async fn put_in_slices(letters: &str, on_error: OnBadRecord, time_slice: Duration) -> (String, Vec<usize>, usize) {
        let accepted = Arc::default();
        let receiver = Box::new(FlakyReceiver { accepted: Arc::clone(&accepted), was_away: false });
        let mut task =
            BatchTask::new(receiver, BatchLimits { records: 4, bytes: 100, time_slice }, on_error, Context::new("c", None, |_| {}));
        let record = |(offset, letter): (i64, char)| SinkRecord {
            record: Record::new("t", Data::default(), Data::schemaless(letter.to_string())),
            origin: Origin::new(TopicPartition::new("t", letter.is_uppercase().into()), offset),
        };
        let records: Vec<SinkRecord> = (0..).zip(letters.chars()).map(record).collect();
        let mut calls = 0;
        loop {
            calls += 1;
            if let Ok(rejections) = task.put(&records).await {
                return (accepted.lock().join(" "), rejections.iter().map(|it| it.index).collect(), calls);
            }
        }
    }

    #[tokio::test]
    async fn only_bad_records_are_rejected_and_nothing_is_sent_twice() {
        assert_eq!(put("auxbcdwuef", OnBadRecord::Report).await, ("a bc dwef".to_owned(), vec![1, 2, 7]));
        assert_eq!(put("auxb", OnBadRecord::Ignore).await, ("a b".to_owned(), vec![]));
    }

    #[tokio::test]
    async fn a_slow_put_returns_to_the_worker_and_continues_where_it_was() {
        assert_eq!(put_in_slices("abcduefghi", OnBadRecord::Report, Duration::ZERO).await, ("abcd efgh i".to_owned(), vec![4], 3));
        assert_eq!(put_in_slices("abxcDeF", OnBadRecord::Fail, Duration::ZERO).await, ("ab DF".to_owned(), vec![2], 3));
    }

    #[tokio::test]
    async fn a_record_that_fails_the_task_stops_its_own_partition() {
        assert_eq!(put("abxcDeF", OnBadRecord::Fail).await, ("ab DF".to_owned(), vec![2]));
        assert_eq!(put("aubC", OnBadRecord::Fail).await, ("aC".to_owned(), vec![1]));
    }
}
