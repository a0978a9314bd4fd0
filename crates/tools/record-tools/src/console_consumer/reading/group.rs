//! Formats the records that a group member has polled, and seeks back to unprinted ones.

use std::collections::BTreeSet;

use ottla_cli::session::Session;
use ottla_client::consumer::ConsumerRecord;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{EndReason, ReadLoop};
use crate::to_print::PrintableRecord;

impl ReadLoop<'_> {
    /// Formats polled records. In a group, seeks back to any records that were not printed.
    pub(super) async fn take(
        &mut self,
        session: &mut Session,
        records: &[ConsumerRecord],
    ) -> Result<(), EndReason> {
        let (count_before, bytes_before) = (self.printer.count, self.printer.buffer.len());
        let mut result = Ok(());
        let mut at = 0;
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            result = self
                .process_partition_records(session, run, &records[at..])
                .await;
            at += run.len();
            if result.is_err() {
                break;
            }
        }
        self.printer.progress.add(
            self.printer.count - count_before,
            (self.printer.buffer.len().saturating_sub(bytes_before)) as u64,
        );
        result
    }

    /// Formats the records of one partition. `rest` starts with them and contains all records that
    /// [`ReadLoop::take`] has not formatted yet.
    async fn process_partition_records(
        &mut self,
        session: &mut Session,
        run: &[ConsumerRecord],
        rest: &[ConsumerRecord],
    ) -> Result<(), EndReason> {
        let limited = self.request.by_group || self.ends.is_some();
        let partition = limited.then(|| TopicPartition::new(&*run[0].topic, run[0].partition));
        if let Some(partition) = partition.as_ref().filter(|_| self.request.by_group) {
            self.unwritten
                .entry(partition.clone())
                .or_insert(run[0].offset);
        }
        let end = partition
            .as_ref()
            .and_then(|partition| self.ends.as_ref()?.get(partition).copied())
            .unwrap_or(i64::MAX);
        // A group commits one offset per partition, so stop at the first record past `--to`.
        let too_new = self
            .request
            .to
            .filter(|_| self.request.by_group)
            .and_then(|to| run.iter().find(|record| record.timestamp >= to));
        let end = too_new.map_or(end, |record| record.offset.min(end));
        for (at, record) in run.iter().enumerate() {
            if self.printer.has_reached_limit() {
                self.seek_back(&rest[at..]);
                return Err(EndReason::Done);
            }
            if record.offset >= end {
                self.seek_back(&run[at..]);
                break;
            }
            let record = PrintableRecord::from(record);
            loop {
                let printed = self.printer.print_one(session, &record);
                let is_skipped = self.compat && matches!(printed, Err(EndReason::Failed(_)));
                if printed.inspect_err(|_| self.seek_back(&rest[at + usize::from(is_skipped)..]))? {
                    break;
                }
                let fetched = self.printer.fetch_schemas(&record).await;
                fetched.inspect_err(|_| self.seek_back(&rest[at..]))?;
            }
        }
        if let (Some(partition), Some(last)) = (partition, run.last())
            && last.offset >= end.saturating_sub(1)
        {
            // Pause the partition, since it has reached its end offset.
            let _ = self.consumer.pause(std::slice::from_ref(&partition));
            self.reached.insert(partition);
        }
        Ok(())
    }

    /// Seeks each partition back to the first of these records, so that the group rereads them.
    fn seek_back(&self, records: &[ConsumerRecord]) {
        if !self.request.by_group {
            return;
        }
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
