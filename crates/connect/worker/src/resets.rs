//! Applies `auto.offset.reset` for a sink, and records the skipped offsets in the ledger.
//!
//! The consumer itself uses the policy `none`. Other policies skip deleted records silently, and
//! such gaps look like the gaps from compaction and transactions.
//!
//! Differs: Java only logs that it resets the position.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::{Consumer, ConsumerError};
use ottla_connect_api::{Discrepancy, TopicPartition};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::duration;

use super::run::JobContext;

/// The offset lookup timeout. After a timeout the consumer raises the error again.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResetPolicy {
    Earliest,
    Latest,
    /// In milliseconds.
    ByDuration(i64),
    None,
}

impl ResetPolicy {
    /// Parses a value that the client has already validated.
    pub(super) fn parse(text: &str) -> ResetPolicy {
        let by_duration = || {
            let length = duration::parse(text.strip_prefix("by_duration:")?)?;
            Some(ResetPolicy::ByDuration(length.as_millis().try_into().ok()?))
        };
        match text.to_ascii_lowercase().as_str() {
            "earliest" => ResetPolicy::Earliest,
            "latest" => ResetPolicy::Latest,
            _ => by_duration().unwrap_or(ResetPolicy::None),
        }
    }

    fn spec(self) -> OffsetSpec {
        match self {
            ResetPolicy::Earliest | ResetPolicy::None => OffsetSpec::Earliest,
            ResetPolicy::Latest => OffsetSpec::Latest,
            ResetPolicy::ByDuration(ms) => {
                OffsetSpec::Timestamp(SystemClock::new().now_ms().saturating_sub(ms).max(0))
            }
        }
    }
}

struct OutOfRange {
    offset: i64,
    /// The offset at which the log diverged, if it was truncated.
    common_end: Option<i64>,
}

pub(super) struct OffsetResets {
    pub(super) policy: ResetPolicy,
    /// The assigned partitions that have had a position.
    pub(super) placed: BTreeSet<TopicPartition>,
    /// The partitions that this task has committed. Only deleting the topic removes that offset.
    pub(super) stored: BTreeSet<TopicPartition>,
    strays: BTreeMap<TopicPartition, OutOfRange>,
    /// The re-created topics that have not been reported yet.
    replaced: BTreeSet<String>,
}

impl OffsetResets {
    pub(super) fn new(policy: ResetPolicy) -> OffsetResets {
        OffsetResets {
            policy,
            placed: BTreeSet::new(),
            stored: BTreeSet::new(),
            strays: BTreeMap::new(),
            replaced: BTreeSet::new(),
        }
    }

    /// Handles errors that require an offset reset, and passes other errors through.
    pub(super) fn handle_out_of_range(
        &mut self,
        consumer: &Consumer,
        error: ConsumerError,
    ) -> Result<(), ConsumerError> {
        match error {
            error if self.policy == ResetPolicy::None => return Err(error),
            ConsumerError::NoOffsetForPartition(partitions) => {
                // A partition that once had an offset has lost it because its topic was re-created.
                let known = partitions.iter().filter(|partition| {
                    self.placed.contains(*partition) || self.stored.contains(*partition)
                });
                self.replaced
                    .extend(known.map(|partition| partition.topic.to_string()));
                for partition in partitions.chunks(1) {
                    // Ignore errors: a partition that was revoked in the meantime needs no
                    // position.
                    let _ = match self.policy.spec() {
                        OffsetSpec::Latest => consumer.seek_to_end(partition),
                        OffsetSpec::Timestamp(ms) => consumer.seek_to_time(partition, ms),
                        _ => consumer.seek_to_beginning(partition),
                    };
                }
            }
            ConsumerError::OffsetOutOfRange { partition, offset } => {
                _ = self.strays.insert(
                    partition,
                    OutOfRange {
                        offset,
                        common_end: None,
                    },
                )
            }
            ConsumerError::LogTruncation {
                partition,
                offset,
                end_offset,
            } => {
                self.strays.insert(
                    partition,
                    OutOfRange {
                        offset,
                        common_end: end_offset,
                    },
                );
            }
            error => return Err(error),
        }

        Ok(())
    }

    /// Returns a partition's position, if known. A missing offset is reset.
    pub(super) fn position(
        &mut self,
        consumer: &Consumer,
        partition: &TopicPartition,
    ) -> Result<Option<i64>, ConsumerError> {
        match consumer.position(partition).now_or_never().transpose() {
            Err(error) => self.handle_out_of_range(consumer, error).map(|()| None),
            position => position,
        }
    }

    /// Resets out-of-range positions and returns the new ones. All polled records must be handled.
    pub(super) async fn apply(
        &mut self,
        consumer: &Consumer,
        run: &JobContext,
    ) -> Vec<(TopicPartition, i64)> {
        for topic in std::mem::take(&mut self.replaced) {
            // Otherwise every rebalance would report these offsets as missing again.
            self.stored.retain(|partition| partition.topic != topic);
            let skipped = if self.policy == ResetPolicy::Earliest {
                ""
            } else {
                ", and auto.offset.reset may skip some of the new one"
            };
            run.reporter.warn(&format!(
                "{topic} was deleted and made again; any unread records of the old topic are \
                 gone{skipped}"
            ));
        }

        let mut moved = Vec::new();
        for (partition, OutOfRange { offset, common_end }) in std::mem::take(&mut self.strays) {
            // Leave a partition alone whose position has changed since the error.
            if self.position(consumer, &partition) != Ok(Some(offset)) {
                continue;
            }
            let Some((start, next)) = self.find_next(consumer, &partition, common_end).await else {
                continue;
            };
            if consumer.seek(&partition, next).is_ok() {
                report_skipped_offsets(run, &partition, offset, start, next);
                moved.push((partition, next));
            }
        }

        moved
    }

    /// Returns the earliest available offset, and the offset chosen by the reset policy.
    async fn find_next(
        &self,
        consumer: &Consumer,
        partition: &TopicPartition,
        common_end: Option<i64>,
    ) -> Option<(i64, i64)> {
        if let Some(end) = common_end {
            return Some((end, end));
        }
        let start = fetch_offset(consumer, partition, OffsetSpec::Earliest).await?;
        if self.policy == ResetPolicy::Earliest {
            return Some((start, start));
        }
        match fetch_offset(consumer, partition, self.policy.spec()).await? {
            // The offset is negative if no record matches, such as none after a timestamp.
            ..0 => Some((
                start,
                fetch_offset(consumer, partition, OffsetSpec::Latest).await?,
            )),
            next => Some((start, next)),
        }
    }
}

async fn fetch_offset(
    consumer: &Consumer,
    partition: &TopicPartition,
    spec: OffsetSpec,
) -> Option<i64> {
    let specs = BTreeMap::from([(partition.clone(), spec)]);
    Some(
        consumer
            .available_offsets(&specs, LOOKUP_TIMEOUT)
            .await
            .remove(partition)?
            .ok()?
            .offset,
    )
}

/// Reports a reset from `offset` to `next`, in a partition whose earliest offset is `start`.
fn report_skipped_offsets(
    run: &JobContext,
    partition: &TopicPartition,
    offset: i64,
    start: i64,
    next: i64,
) {
    let record_gap =
        |kind: &'static str, missed: Range<i64>, problem: &str, suggested_fix: &str| {
            if !missed.is_empty() {
                let offsets = format!("{partition}@{}-{}", missed.start, missed.end - 1);
                run.ledger.record(
                    &Discrepancy::new(kind, &partition.topic, problem, suggested_fix),
                    Some(&offsets),
                );
            }
        };

    record_gap(
        "deleted-before-read",
        offset..start,
        "the brokers have deleted records before the sink read them",
        "produce them again, and raise the topic's retention.ms or retention.bytes",
    );
    record_gap(
        "skipped-by-reset",
        start..next,
        "auto.offset.reset has skipped records that the topic still had",
        "stop the sink and set its offset back to them; \
         consumer.override.auto.offset.reset=earliest skips none",
    );

    let cause = match offset < start {
        true => format!(
            "the offsets {offset} to {} of {partition} were deleted before it read them",
            start - 1
        ),
        false => format!(
            "{partition} has lost records before the offset {offset}, or its topic was made again"
        ),
    };
    run.reporter
        .warn(&format!("{cause}; it goes on at the offset {next}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reset_policy_is_parsed() {
        let policies = [
            ResetPolicy::Earliest,
            ResetPolicy::Latest,
            ResetPolicy::None,
            ResetPolicy::ByDuration(26 * 3_600_000),
        ];
        assert_eq!(
            ["earliest", "latest", "none", "by_duration:P1DT2H"].map(ResetPolicy::parse),
            policies
        );
    }
}
