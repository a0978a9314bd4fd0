//! Polls as a member of a group, and notes where each record ends in the output.
//!
//! Invariant: a partition's position is at its first record that was not formatted, because this
//! seeks back to every record that was polled but not printed.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::consumer::{ConsumerEvent, ConsumerRecord};
use ottla_wire::common::topic_partition::TopicPartition;

use super::{EndReason, ReadLoop};
use crate::console_consumer::output_offsets::PartitionOffsets;
use crate::console_consumer::writer::Writer;
use crate::to_print::PrintableRecord;

impl ReadLoop<'_> {
    /// Polls and formats records, and returns whether there were any.
    pub(super) async fn poll_as_member(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        wait: Duration,
    ) -> Result<bool, EndReason> {
        let records = self.poll_records(session, writer, wait).await?;

        let count_before = self.printer.count;
        let bytes_before = self.printer.buffer.len();
        let mut printed = Ok(());
        let mut rest = &records[..];
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let partition = TopicPartition::new(&*run[0].topic, run[0].partition);
            let mut offsets = self.output_offsets.remove(&partition).unwrap_or_default();
            printed = self
                .print_partition(session, writer, &partition, &mut offsets, run.len(), rest)
                .await;
            self.output_offsets.insert(partition, offsets);

            if printed.is_err() {
                break;
            }
            rest = &rest[run.len()..];
        }
        self.printer.update_progress(count_before, bytes_before);

        printed.map(|()| !records.is_empty())
    }

    /// Returns the next records, or none after it has handled a step of a rebalance.
    pub(super) async fn poll_records(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        wait: Duration,
    ) -> Result<Vec<ConsumerRecord>, EndReason> {
        let event = tokio::select! {
            biased;
            event = self.consumer.poll_event(wait) => event?,
            reason = self.stop.wait() => return Err(EndReason::Stopped(reason)),
        };

        if let ConsumerEvent::Records(records) = event {
            return Ok(records);
        }
        if let ConsumerEvent::Rebalance(event) = event {
            self.handle_rebalance(session, writer, event).await?;
        }
        Ok(Vec::new())
    }

    /// Formats the first `count` records of `rest`, which are from one partition. `rest` contains
    /// all polled records that are not formatted yet.
    async fn print_partition(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        partition: &TopicPartition,
        offsets: &mut PartitionOffsets,
        count: usize,
        rest: &[ConsumerRecord],
    ) -> Result<(), EndReason> {
        let run = &rest[..count];
        offsets.skip_to(run[0].offset, None);

        let known_end = self.ends.as_ref().and_then(|ends| ends.get(partition));
        let mut end_offset = known_end.copied().unwrap_or(i64::MAX);
        // A group commits one offset per partition, so stop at the first record past `--to`.
        if let Some(to) = self.request.to
            && let Some(too_new) = run.iter().find(|record| record.timestamp >= to)
        {
            end_offset = end_offset.min(too_new.offset);
        }

        for (index, record) in run.iter().enumerate() {
            if self.printer.has_reached_limit() {
                if self.request.mode.omits_epoch_at_limit {
                    offsets.forget_leader_epoch();
                }
                self.seek_back(&rest[index..]);
                return Err(EndReason::Done);
            }
            if record.offset >= end_offset {
                self.seek_back(&run[index..]);
                break;
            }

            let record = PrintableRecord::from(record);
            let length_before = self.printer.buffer.len();
            // `try_print` returns false until the schemas of the record are fetched.
            loop {
                match self.printer.try_print(session, &record) {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(end) => {
                        // An unprintable record that counts as read is not read again.
                        let is_counted = self.request.mode.counts_unprintable_records
                            && matches!(end, EndReason::Failed(_));
                        self.seek_back(&rest[index + usize::from(is_counted)..]);
                        return Err(end);
                    }
                }

                let fetched = self.printer.fetch_schemas(&record).await;
                fetched.inspect_err(|_| self.seek_back(&rest[index..]))?;
            }

            let (length, next) = (self.printer.buffer.len(), record.offset.saturating_add(1));
            if length == length_before {
                offsets.skip_to(next, record.leader_epoch);
            } else {
                writer.record_starts.push(length_before);
                offsets.add_printed(writer.sent_bytes + length as u64, next, record.leader_epoch);
            }
        }

        let has_reached_end = run
            .last()
            .is_some_and(|last| last.offset >= end_offset.saturating_sub(1));
        if has_reached_end {
            let _ = self.consumer.pause(std::slice::from_ref(partition));
            self.reached.insert(partition.clone());
        }
        Ok(())
    }

    /// Seeks each partition back to the first of these records, so that the group rereads them.
    pub(super) fn seek_back(&self, records: &[ConsumerRecord]) {
        let mut seen = BTreeSet::new();
        for record in records {
            let partition = TopicPartition::new(&*record.topic, record.partition);
            if seen.insert(partition.clone()) {
                // This fails for a revoked partition, whose offset is not committed anyway.
                let _ = self.consumer.seek(&partition, record.offset);
            }
        }
    }
}
