//! Translates an offset that no offset sync covers, by comparing both logs from a known pair.
//!
//! This is needed for records that Java mirrored, and where syncs were lost or evicted. It skips a
//! target record only if it equals the next source record that the group has consumed. It stops at
//! the first mismatch, so the group may re-read records but never misses any.

use std::time::Duration;

use ottla_client_core::{ConsumerError, ConsumerRecord};
use ottla_connect_api::{Result, TimestampType, TopicPartition};
use tokio::time::timeout;

use super::reader::Reader;
use crate::flow::{Flow, Side};
use crate::runs::OffsetPair;

const TIMEOUT: Duration = Duration::from_secs(5);
/// A fetch that waits at the end of one partition would hold up the next comparison.
const SHORT_FETCH_WAIT: (&str, &str) = ("fetch.max.wait.ms", "50");

pub(super) struct LogComparer {
    source: Reader,
    target: Reader,
}

impl LogComparer {
    pub(super) async fn connect(flow: &Flow) -> Result<LogComparer> {
        let source = Reader::connect(flow, Side::Source, &[SHORT_FETCH_WAIT]).await?;
        Ok(LogComparer {
            source,
            target: Reader::connect(
                flow,
                Side::Target,
                &[SHORT_FETCH_WAIT, ("isolation.level", "read_committed")],
            )
            .await?,
        })
    }

    /// Advances `pair` towards the source `offset`. Returns whether it ran out of time after making
    /// progress. `partitions` holds the source partition and then its copy.
    pub(super) async fn advance(
        &mut self,
        partitions: [&TopicPartition; 2],
        pair: &mut OffsetPair,
        offset: i64,
    ) -> Result<bool, ConsumerError> {
        let start = *pair;
        let walk = async {
            self.source.seek(partitions[0], Some(pair.upstream))?;
            self.target.seek(partitions[1], Some(pair.downstream))?;

            let source_end = offset.min(self.source.last_stable_offset().await?);
            let target_end = self.target.last_stable_offset().await?;
            while let Some(original) = self.source.next(source_end).await? {
                let Some(copy) = self
                    .target
                    .next(target_end)
                    .await?
                    .filter(|copy| is_copy(&original, copy))
                else {
                    break;
                };
                *pair = OffsetPair {
                    upstream: original.offset + 1,
                    downstream: copy.offset + 1,
                };
            }

            Ok(())
        };

        match timeout(TIMEOUT, walk).await {
            // Retention has deleted the records on one side.
            Ok(Ok(()) | Err(ConsumerError::OffsetOutOfRange { .. })) => Ok(false),
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(*pair != start),
        }
    }
}

fn is_copy(original: &ConsumerRecord, copy: &ConsumerRecord) -> bool {
    let has_own_time =
        copy.timestamp_type == TimestampType::LogAppendTime || original.timestamp < 0;
    (has_own_time || original.timestamp == copy.timestamp)
        && (&original.key, &original.value, &original.headers)
            == (&copy.key, &copy.value, &copy.headers)
}
