//! Connects a coordinator's [`Runtime`](ottla_coordinator::runtime::Runtime) with the partitions
//! of its internal topic: the runtime appends records to them and loads its state from them.
//! Source: `CoordinatorLoaderImpl`, `CoordinatorPartitionWriter`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::runtime::{
    LogEntry, PartitionLoader, PartitionWriter, TransactionMarker, TransactionalProducer,
};
use ottla_log::storage::log::{
    AppendOrigin, AppendTransaction, FetchIsolation, LeaderAppend, Log, VerificationGuard,
};
use ottla_replication::partition::Partition;
use ottla_replication::replicas::Replicas;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchBuilder, Batches, ControlRecord, ControlRecordType};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;

/// The log of one coordinator: an internal topic.
pub(crate) struct CoordinatorLog {
    pub(crate) topic: &'static str,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) compression: Compression,
    /// The read size for loading a partition.
    pub(crate) load_buffer_bytes: usize,
}

impl CoordinatorLog {
    fn partition(&self, partition: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.replicas.partition(self.topic, partition)
    }

    fn filled(
        &self,
        mut builder: BatchBuilder,
        records: &[(Bytes, Option<Bytes>)],
    ) -> Result<BatchBuilder, ErrorCode> {
        let now_ms = self.clock.now_ms();
        for (key, value) in records {
            builder
                .append(now_ms, Some(key), value.as_deref(), &[])
                .map_err(|error| error.error_code())?;
        }
        Ok(builder)
    }

    /// Appends a batch and returns its base offset. `since_epoch` is the leader epoch in which the
    /// shard was loaded.
    async fn append_batch(
        &self,
        partition: i32,
        since_epoch: i32,
        builder: BatchBuilder,
        transaction: AppendTransaction,
    ) -> Result<i64, ErrorCode> {
        let partition = self.partition(partition)?;
        let batch = builder.finish().map_err(|error| error.error_code())?;
        partition.await_disk().await?;
        let append = LeaderAppend {
            transaction,
            ..LeaderAppend::from(AppendOrigin::Coordinator)
        };
        let appended = partition
            .append_as_coordinator(&batch, append, since_epoch)
            .map_err(|error| {
                tracing::debug!(
                    topic = self.topic,
                    %error,
                    "failed to append to the coordinator's log"
                );
                error.error_code()
            })?;
        Ok(appended.first_offset)
    }
}

pub(crate) fn marker_batch(
    marker: &TransactionMarker,
    now_ms: i64,
) -> Result<BatchBuilder, ErrorCode> {
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(marker.producer_id, marker.producer_epoch, -1)
        .transactional(true)
        .control(true);
    let record = ControlRecord::end_transaction(marker.commit, marker.coordinator_epoch);
    builder
        .append_control(now_ms, &record)
        .map_err(|error| error.error_code())?;
    Ok(builder)
}

impl PartitionWriter for CoordinatorLog {
    async fn append(
        &self,
        partition: i32,
        since_epoch: i32,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<i64, ErrorCode> {
        let builder = self.filled(BatchBuilder::new(self.compression), &records)?;
        self.append_batch(
            partition,
            since_epoch,
            builder,
            AppendTransaction::default(),
        )
        .await
    }

    async fn append_in_transaction(
        &self,
        partition: i32,
        since_epoch: i32,
        producer: TransactionalProducer,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<i64, ErrorCode> {
        let TransactionalProducer {
            producer_id,
            producer_epoch,
            verify,
            guard,
        } = producer;
        // Sequence 0, as in Kafka: the log does not check coordinators' sequence numbers.
        let builder = BatchBuilder::new(self.compression)
            .producer(producer_id, producer_epoch, 0)
            .transactional(true);
        let builder = self.filled(builder, &records)?;
        let transaction = AppendTransaction {
            verify,
            guard: guard.map(VerificationGuard),
            ..AppendTransaction::default()
        };
        self.append_batch(partition, since_epoch, builder, transaction)
            .await
    }

    async fn append_marker(
        &self,
        partition: i32,
        since_epoch: i32,
        marker: TransactionMarker,
    ) -> Result<i64, ErrorCode> {
        let builder = marker_batch(&marker, self.clock.now_ms())?;
        let transaction = AppendTransaction {
            version: marker.transaction_version,
            ..AppendTransaction::default()
        };
        self.append_batch(partition, since_epoch, builder, transaction)
            .await
    }

    async fn wait_until_committed(
        &self,
        partition: i32,
        since_epoch: i32,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        self.partition(partition)?
            .committed(offset, since_epoch)
            .await
    }

    fn is_below_min_isr(&self, partition: i32) -> bool {
        self.partition(partition)
            .is_ok_and(|partition| !partition.is_stalled() && partition.is_below_min_isr())
    }

    fn is_deposed(&self, partition: i32) -> bool {
        self.partition(partition)
            .is_ok_and(|partition| partition.check_not_deposed().is_err())
    }
}

impl CoordinatorLog {
    /// Visits entries from `from` to the log end or high watermark. Returns the offset reached.
    /// A `from` of 0 means the log start offset.
    fn visit_log(
        &self,
        partition: i32,
        from: i64,
        up_to: FetchIsolation,
        visit: &mut dyn FnMut(LogEntry),
    ) -> Result<i64, ErrorCode> {
        let log = self.partition(partition)?.leader_log(-1)?;

        // Re-read the limit each time, because the high watermark can advance during the scan.
        let limit = || {
            if up_to == FetchIsolation::LogEnd {
                log.log_end_offset()
            } else {
                log.high_watermark()
            }
        };

        let end_offset = limit();
        let mut offset = if from == 0 {
            log.log_start_offset()
        } else {
            from
        };
        if offset < log.log_start_offset() {
            // Fail rather than skip ahead, because the deleted log prefix may have held tombstones.
            return Err(ErrorCode::OffsetOutOfRange);
        }

        while offset < end_offset {
            let bytes = log
                .read_verified_up_to(offset, self.load_buffer_bytes, up_to)
                .map_err(|error| {
                    tracing::error!(
                        topic = self.topic,
                        partition,
                        offset,
                        %error,
                        "failed to read the coordinator's internal topic"
                    );
                    ErrorCode::KafkaStorageError
                })?;
            if bytes.is_empty() {
                // Compaction may have removed the last records before `end_offset`.
                break;
            }
            offset = visit_batches(&bytes, offset..limit(), visit).inspect_err(|error| {
                let dir = log.dir();
                tracing::error!(
                    dir = %dir.display(),
                    offset,
                    %error,
                    "a coordinator's log is damaged at or after this offset"
                );
            })?;
        }

        Ok(offset.max(end_offset))
    }
}

impl PartitionLoader for CoordinatorLog {
    fn load(&self, partition: i32, visit: &mut dyn FnMut(LogEntry)) -> Result<i64, ErrorCode> {
        self.visit_log(partition, 0, FetchIsolation::LogEnd, visit)
    }

    fn load_committed(
        &self,
        partition: i32,
        offset: i64,
        visit: &mut dyn FnMut(LogEntry),
    ) -> Result<i64, ErrorCode> {
        self.visit_log(partition, offset, FetchIsolation::HighWatermark, visit)
    }

    fn lacks_log(&self, partition: i32) -> bool {
        let awaits_repair =
            |log: Arc<Log>| log.damage().iter().any(|damage| !damage.offsets.is_empty());
        self.replicas
            .is_behind(&TopicPartition::new(self.topic, partition))
            || self.partition(partition).is_ok_and(|partition| {
                partition.is_stalled() || partition.log().ok().is_none_or(awaits_repair)
            })
    }
}

/// Calls `visit` for the records of each complete batch. `bytes` must start with a complete batch.
/// Returns the offset after the last batch, which is within `range` or equals its end.
///
/// Differs: Kafka accepts every batch that it can parse. Here a corrupt batch fails the load, so
/// that no client gets an offset that was never committed.
fn visit_batches(
    bytes: &[u8],
    range: Range<i64>,
    visit: &mut dyn FnMut(LogEntry),
) -> Result<i64, ErrorCode> {
    let from = range.start;
    let mut next = from;
    for batch in Batches::new(bytes) {
        // The last batch may be incomplete. The next read begins with it.
        let Ok(batch) = batch else { break };
        let header = batch.header();
        let is_first = next == from;
        let is_in_order = if is_first {
            header.last_offset() >= from
        } else {
            header.base_offset >= next
        };
        if !is_in_order || header.last_offset() >= range.end || batch.verify_crc().is_err() {
            return Err(ErrorCode::CorruptMessage);
        }

        if header.is_control() {
            for record in batch.records() {
                let record = record.map_err(|error| error.error_code())?;
                let kind = record.key.as_deref().and_then(ControlRecordType::parse);
                if let Some(kind @ (ControlRecordType::Commit | ControlRecordType::Abort)) = kind {
                    let commit = kind == ControlRecordType::Commit;
                    visit(LogEntry::EndTransaction {
                        producer_id: header.producer_id,
                        commit,
                    });
                }
            }
        } else {
            let producer_id = header.is_transactional().then_some(header.producer_id);
            for record in batch.records() {
                let record = record.map_err(|error| error.error_code())?;
                // A read starts at a batch boundary, so it may include earlier records.
                if record.offset >= from
                    && let Some(key) = record.key
                {
                    visit(LogEntry::Record {
                        offset: record.offset,
                        producer_id,
                        key,
                        value: record.value,
                    });
                }
            }
        }

        next = header.next_offset();
    }

    if next > from {
        Ok(next)
    } else {
        Err(ErrorCode::CorruptMessage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;

    const END: i64 = 9;

    /// Loads a log as a coordinator does, and returns each record's offset and value.
    fn load(mut bytes: &[u8]) -> Result<Vec<(i64, Option<Bytes>)>, ErrorCode> {
        let mut found = Vec::new();
        let mut offset = 0;
        while offset < END {
            let next = visit_batches(bytes, offset..END, &mut |entry| {
                let LogEntry::Record { offset, value, .. } = entry else {
                    panic!("no marker was written")
                };
                found.push((offset, value));
            })?;
            let read: usize = Batches::new(bytes)
                .map_while(Result::ok)
                .map(|batch| batch.header().size_bytes())
                .sum();
            bytes = &bytes[read..];
            offset = next;
        }
        Ok(found)
    }

    #[test]
    fn a_flipped_bit_fails_the_load_and_never_yields_wrong_records() {
        let mut bytes = Vec::new();
        for base_offset in [0i64, 3, 6] {
            let mut builder = BatchBuilder::new(Compression::None);
            for n in 0..3 {
                let value = (base_offset + n).to_string();
                builder
                    .append(1_700_000_000_000, Some(b"key"), Some(value.as_bytes()), &[])
                    .expect("small");
            }
            let mut batch = builder.finish_vec().expect("a batch");
            batch[..8].copy_from_slice(&base_offset.to_be_bytes());
            bytes.extend(batch);
        }

        let whole = load(&bytes).expect("whole");
        assert_eq!(whole.len() as i64, END);

        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            match load(&bytes) {
                Ok(found) => assert_eq!(found, whole, "bit {bit}"),
                Err(error) => assert_eq!(error, ErrorCode::CorruptMessage, "bit {bit}"),
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
