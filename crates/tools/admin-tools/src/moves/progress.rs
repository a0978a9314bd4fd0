//! Shows reassignment progress and ETA: a progress bar on a terminal, otherwise a line per change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration, ProgressBar, ProgressStyle};
use ottla_cli::session::Session;
use ottla_client_core::admin::TopicPartitionReplica;
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::Instant;

/// The copied and total bytes of a new replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CopyProgress {
    pub(crate) done: u64,
    pub(crate) total: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    copies: BTreeMap<TopicPartitionReplica, CopyProgress>,
    partitions: usize,
    moving: usize,
    /// The recent speed in bytes per second.
    rate: f64,
    shown_at: Option<Instant>,
    bar: Option<ProgressBar>,
    /// The last progress line printed, if there is no terminal for a bar.
    last_line: String,
}

impl Progress {
    pub(crate) fn new(partitions: usize) -> Progress {
        Progress {
            partitions,
            ..Progress::default()
        }
    }

    /// Shows the number of partitions still moving, and the bytes copied so far.
    pub(crate) fn show(
        &mut self,
        session: &mut Session,
        moving: usize,
        copies: BTreeMap<TopicPartitionReplica, CopyProgress>,
    ) {
        // The time since the last call, or zero if there is no earlier progress to compare with.
        let elapsed = self
            .shown_at
            .replace(Instant::now())
            .filter(|_| !self.copies.is_empty())
            .map_or(Duration::ZERO, |at| at.elapsed());
        self.update(moving, copies, elapsed);

        let text = self.text();
        let CopyProgress { done, total } = self.sum();
        if session.quiet() {
            return;
        }

        if session.terminals.stderr {
            let bar = self.bar.get_or_insert_with(|| ProgressBar::new(0));
            if let Ok(style) = ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}")
            {
                bar.set_style(style);
            }
            bar.set_length(total);
            bar.set_position(done);
            bar.set_message(text);
        } else if self.last_line != text {
            session.warn(&text);
            self.last_line = text;
        }

        if moving == 0 {
            self.hide();
        }
    }

    /// Hides the progress bar so that a line can be printed.
    pub(crate) fn hide(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }

    /// Removes abandoned partitions from the totals, so that they do not count as complete.
    pub(crate) fn give_up(&mut self, partitions: &BTreeSet<TopicPartition>) {
        self.partitions = self.partitions.saturating_sub(partitions.len());
        self.copies
            .retain(|replica, _| !partitions.contains(&replica.topic_partition));
    }

    fn sum(&self) -> CopyProgress {
        self.copies
            .values()
            .fold(CopyProgress::default(), |sum, copy| CopyProgress {
                done: sum.done + copy.done,
                total: sum.total + copy.total,
            })
    }

    /// Updates each replica's copy progress. Replicas missing from `now` are treated as complete.
    fn update(
        &mut self,
        moving: usize,
        now: BTreeMap<TopicPartitionReplica, CopyProgress>,
        elapsed: Duration,
    ) {
        let done_before = self.sum().done;
        for (replica, copy) in &mut self.copies {
            copy.done = now.get(replica).map_or(copy.total, |copy| copy.done);
        }
        self.copies.extend(now);
        self.moving = moving;
        let seconds = elapsed.as_secs_f64();
        if seconds > 0.0 {
            let latest_rate = self.sum().done.saturating_sub(done_before) as f64 / seconds;
            // Smooth the rate with an exponential moving average.
            self.rate = if self.rate > 0.0 {
                0.7 * self.rate + 0.3 * latest_rate
            } else {
                latest_rate
            };
        }
    }

    fn text(&self) -> String {
        let CopyProgress { done, total } = self.sum();
        let partitions = format!(
            "{} of {} partitions",
            self.partitions.saturating_sub(self.moving),
            self.partitions
        );
        let bytes = format!("{} of {}", HumanBytes(done), HumanBytes(total));
        if self.rate < 1.0 || self.moving == 0 {
            return format!("{partitions}, {bytes}");
        }
        // The cap keeps `from_secs_f64` from panicking on overflow.
        let left =
            Duration::from_secs_f64((total.saturating_sub(done) as f64 / self.rate).min(1e9));
        format!(
            "{partitions}, {bytes}, {}/s, {:#} left",
            HumanBytes(self.rate as u64),
            HumanDuration(left)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn copies(all: &[(i32, u64, u64)]) -> BTreeMap<TopicPartitionReplica, CopyProgress> {
        let copy = |(partition, done, total): &(i32, u64, u64)| {
            let replica = TopicPartitionReplica {
                topic_partition: TopicPartition::new("t", *partition),
                broker_id: 2,
            };
            (
                replica,
                CopyProgress {
                    done: done * MIB,
                    total: total * MIB,
                },
            )
        };
        all.iter().map(copy).collect()
    }

    #[test]
    fn bytes_and_time_left_follow_the_copies() {
        let mut progress = Progress::new(2);
        progress.update(2, copies(&[(0, 0, 100), (1, 0, 20)]), Duration::ZERO);
        assert_eq!(progress.text(), "0 of 2 partitions, 0 B of 120.00 MiB");
        progress.update(
            2,
            copies(&[(0, 10, 100), (1, 10, 20)]),
            Duration::from_secs(2),
        );
        assert_eq!(
            progress.text(),
            "0 of 2 partitions, 20.00 MiB of 120.00 MiB, 10.00 MiB/s, 10s left"
        );

        // The second copy is complete, and no longer listed.
        progress.update(1, copies(&[(0, 20, 100)]), Duration::from_secs(2));
        assert_eq!(
            progress.text(),
            "1 of 2 partitions, 40.00 MiB of 120.00 MiB, 10.00 MiB/s, 8s left"
        );

        progress.update(0, copies(&[]), Duration::from_secs(8));
        assert_eq!(
            progress.text(),
            "2 of 2 partitions, 120.00 MiB of 120.00 MiB"
        );
    }

    #[test]
    fn a_move_that_was_given_up_is_not_complete() {
        let mut progress = Progress::new(2);
        progress.update(2, copies(&[(0, 10, 100), (1, 10, 20)]), Duration::ZERO);
        progress.give_up(&[TopicPartition::new("t", 0)].into());
        progress.update(0, copies(&[]), Duration::from_secs(1));
        assert_eq!(progress.text(), "1 of 1 partitions, 20.00 MiB of 20.00 MiB");
    }
}
