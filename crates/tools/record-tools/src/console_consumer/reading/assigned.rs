//! Polls without a group. Nothing is committed and there is no need to seek back, so records are
//! borrowed from the fetch response, not copied.

use std::time::Duration;

use bytes::Bytes;
use ottla_cli::session::Session;
use ottla_client_core::consumer::{ConsumerRecord, LentRecord, RecordHeader};
use ottla_wire::common::topic_partition::TopicPartition;

use super::{EndReason, ReadLoop};
use crate::to_print::{AS_BYTES, PrintableRecord};

/// The result of processing the borrowed records of one poll.
#[derive(Default)]
struct PollOutcome {
    /// Partitions that were read up to their end.
    reached: Vec<TopicPartition>,
    /// The records deferred until a schema is fetched, starting with the first that needs it.
    deferred: Vec<ConsumerRecord>,
    end: Option<EndReason>,
}

impl ReadLoop<'_> {
    /// Polls and formats records, and returns whether there were any.
    pub(super) async fn poll_assigned(
        &mut self,
        session: &mut Session,
        wait: Duration,
    ) -> Result<bool, EndReason> {
        let consumer = self.consumer;
        let stop = self.stop;
        let count_before = self.printer.count;
        let bytes_before = self.printer.buffer.len();
        let mut outcome = PollOutcome::default();

        let visiting = async {
            if self.latest.is_some() {
                consumer
                    .poll_visit(wait, |record| {
                        self.process_borrowed_record::<true>(session, record, &mut outcome)
                    })
                    .await
            } else {
                consumer
                    .poll_visit(wait, |record| {
                        self.process_borrowed_record::<false>(session, record, &mut outcome)
                    })
                    .await
            }
        };
        let has_records = tokio::select! {
            biased;
            count = visiting => count? > 0,
            reason = stop.wait() => return Err(EndReason::Stopped(reason)),
        };

        // The visitor cannot wait for the schema registry, so it has left these records.
        if let Err(end) = self.printer.print_all(session, &outcome.deferred).await {
            outcome.end = Some(end);
        }
        self.printer.update_progress(count_before, bytes_before);

        if !outcome.reached.is_empty() {
            let _ = consumer.pause(&outcome.reached);
            self.reached.extend(outcome.reached);
        }

        match outcome.end {
            Some(end) => Err(end),
            None => Ok(has_records),
        }
    }

    /// Formats a record, or with `LATEST` collects it, unless it is after the end of its partition.
    fn process_borrowed_record<const LATEST: bool>(
        &mut self,
        session: &mut Session,
        lent: &LentRecord<'_>,
        outcome: &mut PollOutcome,
    ) {
        if outcome.end.is_some() {
            return;
        }
        if self.printer.has_reached_limit() {
            outcome.end = Some(EndReason::Done);
            return;
        }

        let LentRecord {
            topic_partition,
            record,
            ..
        } = lent;
        if let Some(ends) = &mut self.ends
            && let Some(end) = ends.get_mut(topic_partition)
        {
            if self.request.ends_at(record.timestamp, lent.timestamp_type) {
                *end = record.offset.min(*end);
            }

            let is_last = record.offset >= end.saturating_sub(1);
            if is_last && !outcome.reached.contains(topic_partition) {
                outcome.reached.push((*topic_partition).clone());
            }
            if record.offset >= *end {
                return;
            }
        }

        // Without headers this allocates nothing.
        let headers = record.headers().map(|(key, value)| RecordHeader {
            key: Bytes::copy_from_slice(key),
            value: value.map(Bytes::copy_from_slice),
        });
        let headers: Vec<RecordHeader> = headers.collect();
        let printable = PrintableRecord {
            topic: &topic_partition.topic,
            partition: topic_partition.partition,
            offset: record.offset,
            leader_epoch: lent.leader_epoch,
            delivery_count: None,
            timestamp: record.timestamp,
            timestamp_type: lent.timestamp_type,
            key: record.key,
            value: record.value,
            headers: &headers,
            shown: AS_BYTES,
        };

        if LATEST {
            self.printer.progress.scan();
            if let Some(latest) = &mut self.latest
                && self
                    .request
                    .latest
                    .and_then(|latest| latest.before)
                    .is_none_or(|to| record.timestamp < to)
                && let Err(error) = latest.add(topic_partition, &printable)
            {
                outcome.end = Some(EndReason::Failed(error));
            }
            return;
        }

        // After one record was deferred, so are all later ones, to keep them in order.
        let is_processed = if outcome.deferred.is_empty() {
            self.printer.try_print(session, &printable)
        } else {
            Ok(false)
        };
        match is_processed {
            Ok(true) => {}
            Ok(false) => outcome.deferred.push(printable.to_record()),
            Err(end) => outcome.end = Some(end),
        }
    }
}
