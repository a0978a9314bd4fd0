//! Polls as a member of a group. The consumer commits its positions, so this seeks back to every
//! record that was polled but not printed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{EndReason, ReadLoop};
use crate::console_consumer::stop::StopReason;
use crate::console_consumer::writer::Writer;
use crate::to_print::PrintableRecord;

impl ReadLoop<'_> {
    /// Polls and formats records, and returns whether there were any.
    pub(super) async fn poll_as_member(
        &mut self,
        session: &mut Session,
        wait: Duration,
    ) -> Result<bool, EndReason> {
        let records = tokio::select! {
            biased;
            records = self.consumer.poll(wait) => records?,
            reason = self.stop.wait() => return Err(EndReason::Stopped(reason)),
        };

        let count_before = self.printer.count;
        let bytes_before = self.printer.buffer.len();
        let mut printed = Ok(());
        let mut rest = &records[..];
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            printed = self.print_partition(session, run, rest).await;
            if printed.is_err() {
                break;
            }
            rest = &rest[run.len()..];
        }
        self.printer.update_progress(count_before, bytes_before);

        printed.map(|()| !records.is_empty())
    }

    /// Formats a `run` of records from one partition. `rest` starts with them, and contains all
    /// polled records that are not formatted yet.
    async fn print_partition(
        &mut self,
        session: &mut Session,
        run: &[ConsumerRecord],
        rest: &[ConsumerRecord],
    ) -> Result<(), EndReason> {
        let partition = TopicPartition::new(&*run[0].topic, run[0].partition);
        self.unwritten
            .entry(partition.clone())
            .or_insert(run[0].offset);

        let known_end = self.ends.as_ref().and_then(|ends| ends.get(&partition));
        let mut end_offset = known_end.copied().unwrap_or(i64::MAX);
        // A group commits one offset per partition, so stop at the first record past `--to`.
        if let Some(to) = self.request.to
            && let Some(too_new) = run.iter().find(|record| record.timestamp >= to)
        {
            end_offset = end_offset.min(too_new.offset);
        }

        for (index, record) in run.iter().enumerate() {
            if self.printer.has_reached_limit() {
                self.seek_back(&rest[index..]);
                return Err(EndReason::Done);
            }
            if record.offset >= end_offset {
                self.seek_back(&run[index..]);
                break;
            }

            let record = PrintableRecord::from(record);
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
        }

        let has_reached_end = run
            .last()
            .is_some_and(|last| last.offset >= end_offset.saturating_sub(1));
        if has_reached_end {
            let _ = self.consumer.pause(std::slice::from_ref(&partition));
            self.reached.insert(partition);
        }
        Ok(())
    }

    /// Seeks each partition back to the first of these records, so that the group rereads them.
    fn seek_back(&self, records: &[ConsumerRecord]) {
        let mut seen = BTreeSet::new();
        for record in records {
            let partition = TopicPartition::new(&*record.topic, record.partition);
            if seen.insert(partition.clone()) {
                // This fails for a revoked partition, whose offset is not committed anyway.
                let _ = self.consumer.seek(&partition, record.offset);
            }
        }
    }

    /// Waits until all formatted records are written, because the next poll may commit them.
    pub(super) async fn write_before_commit(
        &mut self,
        writer: &mut Writer,
    ) -> Result<(), EndReason> {
        let bytes = self.printer.buffer.len();
        self.printer.flush_to_writer(writer).await?;
        tokio::select! {
            drained = writer.drain() => {
                drained.map_err(|_| EndReason::Stopped(StopReason::HangUp))?;
            }
            reason = self.stop.wait() => return Err(EndReason::Stopped(reason)),
        }

        self.in_pipe.add(bytes, std::mem::take(&mut self.unwritten));
        Ok(())
    }

    /// After reading has ended, seeks back to the records that may not have reached the reader of
    /// standard output. `is_written` says whether the last output was written.
    pub(super) fn seek_back_to_unread(
        &mut self,
        session: &mut Session,
        is_written: bool,
        end: &EndReason,
    ) {
        // Ctrl-C also kills a pipe's reader, but in that case treat the records as read.
        let is_signalled = matches!(
            self.stop.now(),
            StopReason::Signal(_) | StopReason::SecondSignal
        );
        let is_closed = !is_written || matches!(end, EndReason::Stopped(StopReason::HangUp));
        let rereads_pipe = is_closed && !is_signalled && self.request.mode.rereads_unread_output;

        let mut unread = BTreeMap::new();
        if !is_written || rereads_pipe {
            unread = std::mem::take(&mut self.unwritten);
        }
        if rereads_pipe {
            unread.extend(self.in_pipe.take_offsets());
            if !unread.is_empty() && !session.quiet() {
                session.warn(
                    "the output was closed, so the group gets the last records again; \
                     --max-messages takes an exact number",
                );
            }
        }

        for (partition, offset) in &unread {
            let _ = self.consumer.seek(partition, *offset);
        }
    }
}
