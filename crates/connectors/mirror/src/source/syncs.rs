//! Writes offset syncs, which map source offsets to target offsets.
//!
//! A lost sync only makes translated offsets lag, so replication never waits long for one.
//!
//! Source: `OffsetSyncWriter`.

use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{
    Admin, ClientError, ClientKind, Producer, ProducerRecord, discard_on_drop,
};
use ottla_connect_api::{Context, RecordHeader, Result, TopicPartition};
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::flow::{Flow, Side, cluster_id};
use crate::formats::{start_header, sync_key, sync_value, target_header};
use crate::runs::OffsetRun;

/// The maximum delay between copying a record and writing its offset sync.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// Forces a sync after this many runs, regardless of `offset.lag.max`, to bound its size.
const MAX_RUNS: usize = 1000;
/// The timeout for fetching the offset-syncs topic's end offset at startup.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to skip offset syncs after the producer rejects one.
const BACKOFF: Duration = Duration::from_secs(10);

struct Partition {
    key: Vec<u8>,
    /// The last synced run and all later runs. Each sync repeats that run in full, so that it
    /// survives compaction of earlier syncs.
    runs: Vec<OffsetRun>,
    /// The number of records not yet covered by a sync.
    unsynced: i64,
}

pub(super) struct OffsetSyncWriter {
    producer: Producer,
    topic: String,
    target: RecordHeader,
    start: RecordHeader,
    context: Context,
    max_lag: i64,
    partitions: Vec<Partition>,
    flushed: Instant,
    resumes: Instant,
    /// A channel that holds one failure until the next flush reports it.
    failure: mpsc::Sender<ClientError>,
    failures: mpsc::Receiver<ClientError>,
}

impl OffsetSyncWriter {
    pub(super) async fn connect(
        flow: &Flow,
        partitions: &[TopicPartition],
        context: &Context,
    ) -> Result<OffsetSyncWriter> {
        let (side, topic) = flow.offset_syncs();
        let target = target_header(cluster_id(&flow.admin(Side::Target).await?));
        let start = start_header(
            fetch_end_offset(&flow.admin(side).await?, &topic).await,
            SystemClock::new().now_ms(),
        );
        let config = flow.client(
            side,
            ClientKind::Producer,
            &[("max.block.ms", "2000"), ("linger.ms", "50")],
            &[],
        )?;
        let producer = Producer::connect(&config)
            .await
            .map(discard_on_drop)
            .map_err(|error| flow.failure(side, "connect", &error))?;

        let partitions = partitions
            .iter()
            .map(|partition| Partition {
                key: sync_key(partition),
                runs: Vec::new(),
                unsynced: 0,
            })
            .collect();

        let max_lag = flow.config.integer("offset.lag.max").max(1);
        let now = Instant::now();
        let (failure, failures) = mpsc::channel(1);
        Ok(OffsetSyncWriter {
            producer,
            topic,
            target,
            start,
            context: context.clone(),
            max_lag,
            partitions,
            flushed: now,
            resumes: now,
            failure,
            failures,
        })
    }

    /// Tracks a mirrored record. Returns whether its partition is due for an offset sync.
    pub(super) fn note(&mut self, index: usize, copy: OffsetRun) -> bool {
        let partition = &mut self.partitions[index];
        // Sync the first record at once: Java cannot translate offsets before the first sync.
        let is_first = partition.runs.is_empty();
        if !partition
            .runs
            .last_mut()
            .is_some_and(|last| last.from <= copy.from && last.extend(&copy))
        {
            partition.runs.push(copy);
        }
        partition.unsynced += 1;
        is_first || partition.unsynced >= self.max_lag || partition.runs.len() >= MAX_RUNS
    }

    pub(super) async fn send(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        let Some((value, header)) = sync_value(&partition.runs) else {
            return;
        };

        partition.runs.drain(..partition.runs.len() - 1);
        partition.unsynced = 0;
        if Instant::now() < self.resumes {
            return;
        }

        let key = Some(&partition.key[..]);
        let headers = &[header, self.target.clone(), self.start.clone()];
        let record = ProducerRecord {
            topic: &self.topic,
            partition: Some(0),
            timestamp: None,
            key,
            value: Some(&value),
            headers,
        };

        let failure = self.failure.clone();
        let report_failure = move |result: Result<_, ClientError>| {
            drop(result.map_err(|error| failure.try_send(error)))
        };
        if let Err(error) = self.producer.send_with(record, report_failure).await {
            self.resumes = Instant::now() + BACKOFF;
            let _ = self.failure.try_send(error);
        }
    }

    fn report(&mut self) {
        if let Ok(error) = self.failures.try_recv() {
            self.context.warn(&format!(
                "cannot write to {}, so translated offsets fall behind: {error}",
                self.topic
            ));
        }
    }

    pub(super) async fn flush_if_due(&mut self) {
        if self.flushed.elapsed() >= MAX_DELAY {
            self.flush().await;
        }
    }

    async fn flush(&mut self) {
        self.flushed = Instant::now();
        self.report();
        for index in 0..self.partitions.len() {
            if self.partitions[index].unsynced > 0 {
                self.send(index).await;
            }
        }
    }

    pub(super) async fn close(&mut self) {
        self.flush().await;
        // Each record's callback reports its failure.
        drop(self.producer.close(CLOSE_TIMEOUT).await);
    }
}

/// Errors are not reported here, because the first sync hits them too.
async fn fetch_end_offset(admin: &Admin, topic: &str) -> Option<i64> {
    let partition = TopicPartition::new(topic, 0);
    let latest = [(partition.clone(), OffsetSpec::Latest)].into();
    let mut ends = timeout(
        START_TIMEOUT,
        admin.list_offsets(&latest, IsolationLevel::ReadUncommitted),
    )
    .await
    .ok()?;
    ends.remove(&partition)?.ok().map(|end| end.offset)
}
