//! Chooses the offsets that a member commits, and keeps it in its group while it waits for the
//! reader of its output.
//!
//! Invariant: an offset is stored only after the reader has taken all records before it. Every
//! commit sends the stored offsets: the periodic ones, those at a rebalance, and the last one.

use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::consumer::RebalanceEvent;
use tokio::time::{Instant, timeout};

use super::{EndReason, ReadLoop};
use crate::console_consumer::partitions;
use crate::console_consumer::stop::StopReason;
use crate::console_consumer::writer::Writer;

/// How often a member stores offsets, and polls while it waits for the reader.
pub(super) const STORE_INTERVAL: Duration = Duration::from_millis(100);
/// How long the reader of a pipe has to take the rest of the output after a signal.
const SIGNAL_GRACE_PERIOD: Duration = Duration::from_millis(400);

/// How far the formatted records must have got.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    Queued,
    Taken,
}

impl ReadLoop<'_> {
    pub(super) async fn store_offsets_if_due(&mut self, writer: &Writer) -> Result<(), EndReason> {
        if self.request.by_group() && self.stored_at.elapsed() >= STORE_INTERVAL {
            self.store_offsets(writer).await?;
        }
        Ok(())
    }

    /// Stores the offsets of all partitions, even if the position of one is an error.
    async fn store_offsets(&mut self, writer: &Writer) -> Result<(), EndReason> {
        self.stored_at = Instant::now();
        let taken_bytes = writer.taken_bytes();

        let mut result = Ok(());
        for partition in self.consumer.assignment() {
            // Positions also pass transaction markers, and are all that an idle partition has.
            let position = partitions::known_position(self.consumer, &partition).await;
            let offsets = self.output_offsets.entry(partition.clone()).or_default();
            match position {
                Ok(Some(position)) => offsets.skip_to(position, None),
                Ok(None) => {}
                Err(error) => result = Err(error.into()),
            }

            if let Some(offset) = offsets.advance(taken_bytes) {
                // This fails for a partition that another member has by now.
                let _ = self.consumer.store_offset(&partition, offset);
            }
        }
        result
    }

    /// Passes the formatted records on. While the reader is slow, this polls with all partitions
    /// paused, so that the member is not removed after `max.poll.interval.ms`.
    pub(super) async fn wait_for_reader(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        until: Until,
    ) -> Result<(), EndReason> {
        let mut has_paused = false;
        while !self.write_output(writer, until).await? {
            has_paused = true;
            for partition in self.consumer.assignment() {
                let _ = self.consumer.pause(&[partition]);
            }

            let records = self.poll_records(session, writer, Duration::ZERO).await?;
            self.seek_back(&records);
            self.store_offsets(writer).await?;
        }

        if has_paused {
            self.idle_since = Instant::now();
            for partition in self.consumer.paused() {
                if !self.reached.contains(&partition) {
                    let _ = self.consumer.resume(&[partition]);
                }
            }
        }
        Ok(())
    }

    /// Returns whether the formatted records have got that far within [`STORE_INTERVAL`].
    async fn write_output(&mut self, writer: &mut Writer, until: Until) -> Result<bool, EndReason> {
        let stop = self.stop;
        let writing = async {
            self.printer.flush_to_writer(writer).await?;
            if until == Until::Queued {
                return Ok(());
            }

            tokio::select! {
                biased;
                taken = writer.drain() => taken.map_err(|_| EndReason::Stopped(StopReason::HangUp)),
                reason = stop.wait() => Err(EndReason::Stopped(reason)),
            }
        };

        let written = timeout(STORE_INTERVAL, writing).await.ok().transpose()?;
        Ok(written.is_some())
    }

    pub(super) async fn handle_rebalance(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        event: RebalanceEvent,
    ) -> Result<(), EndReason> {
        match event {
            // The next owner would repeat the unread records, so wait while the group allows it.
            RebalanceEvent::Revoked(revoked) => {
                let limit = self.request.config.millis("max.poll.interval.ms") / 2;
                let started_at = Instant::now();
                self.store_offsets(writer).await?;

                while started_at.elapsed() < limit
                    && revoked.iter().any(|partition| {
                        let offsets = self.output_offsets.get(partition);
                        offsets.is_some_and(|offsets| offsets.after_unread().is_some())
                    })
                {
                    let is_taken = self.write_output(writer, Until::Taken).await?;
                    self.store_offsets(writer).await?;
                    if is_taken {
                        break;
                    }
                }
                self.idle_since += started_at.elapsed();
            }
            // A partition that returns to this member continues after what is still in the output.
            RebalanceEvent::Assigned(added) => {
                for partition in added {
                    let offsets = self.output_offsets.get(&partition);
                    if let Some(next) = offsets.and_then(|offsets| offsets.after_unread()) {
                        let _ = self.consumer.seek(&partition, next);
                    }
                }
                self.forget_unassigned(session, false);
            }
            RebalanceEvent::Lost(_) => self.forget_unassigned(session, true),
        }
        Ok(())
    }

    /// Forgets the partitions that have gone to other members, and reports what they will repeat.
    fn forget_unassigned(&mut self, session: &mut Session, is_lost: bool) {
        let assigned = self.consumer.assignment();
        let mut has_unread = false;
        self.output_offsets.retain(|partition, offsets| {
            let is_assigned = assigned.binary_search(partition).is_ok();
            has_unread |= !is_assigned && offsets.after_unread().is_some();
            is_assigned
        });

        let group = self.assignment.group;
        let cause = if is_lost {
            format!("group '{group}' has removed this member")
        } else {
            format!("group '{group}' has reassigned partitions before the output was read")
        };
        if (is_lost || has_unread) && self.request.reports_resets {
            let notice = format!("{cause}, so it may get the last records again");
            self.printer.warn(session, notice);
        }
    }

    /// Writes the rest of the output after reading has ended, and stores the last offsets. Returns
    /// whether all of it was taken.
    pub(crate) async fn finish_output(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
    ) -> bool {
        let stop = self.stop;
        let by_group = self.request.by_group();
        if by_group {
            // After an error or a signal, the wait continues below without polling.
            let _ = self.wait_for_reader(session, writer, Until::Taken).await;
        }

        let follows_pipe = writer.follows_pipe;
        let grace_period = async {
            stop.wait().await;
            tokio::time::sleep(SIGNAL_GRACE_PERIOD).await;
        };
        let is_taken = tokio::select! {
            is_taken = self.printer.write_remaining(writer) => is_taken,
            () = grace_period, if follows_pipe => false,
            () = stop.wait_for_second_signal() => false,
        };

        writer.close();
        if by_group {
            // A partition without a position has nothing new to commit.
            let _ = self.store_offsets(writer).await;
        }

        let is_signalled = matches!(stop.now(), StopReason::Signal(_) | StopReason::SecondSignal);
        if follows_pipe && !is_taken && !is_signalled && !session.quiet() {
            session.warn(
                "the output was closed, so the group gets the unread records again; \
                 --max-messages takes an exact number",
            );
        }
        is_taken
    }
}
