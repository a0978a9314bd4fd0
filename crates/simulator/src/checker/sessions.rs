//! Tracks a connection's fetch session, to detect skipped records and starved partitions.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};

/// The session epochs that denote a full, non-incremental fetch.
const FULL_FETCH_EPOCHS: [i32; 2] = [-1, 0];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum FetchOmission {
    /// The response skipped these offsets but returned later batches.
    Skipped(Range<i64>),
    /// `times` consecutive responses had records of other partitions only.
    Starved { offset: i64, times: usize },
    /// The response was OFFSET_OUT_OF_RANGE for this offset.
    OutOfRange(i64),
}

#[derive(Clone, Copy, Default)]
struct FetchedPartition {
    offset: i64,
    /// The exclusive end offset that the leader has reported as fetchable.
    readable_below: i64,
    passed_over: usize,
    /// The most partitions that the session has had during this wait. A reader can remove those
    /// that were served before this one.
    most_partitions: usize,
}

#[derive(Default)]
pub(super) struct Session {
    /// The expected next session ID and epoch, if the whole session was observed on this
    /// connection.
    next: Option<(i32, i32)>,
    wanted: BTreeMap<(Uuid, i32), FetchedPartition>,
}

impl Session {
    /// Applies a fetch and its response to the session, and returns what the response left out.
    pub(super) fn follow(
        &mut self,
        request: &FetchRequest,
        response: &FetchResponse,
        is_on_hung_disk: impl Fn((Uuid, i32)) -> bool,
    ) -> Vec<((Uuid, i32), FetchOmission)> {
        let is_full = FULL_FETCH_EPOCHS.contains(&request.session_epoch);
        let is_tracked = is_full || self.next == Some((request.session_id, request.session_epoch));
        if response.error_code != 0 || !is_tracked {
            *self = Session::default();
            return Vec::new();
        }

        self.next = Some((response.session_id, request.session_epoch + 1));
        self.apply_request(request, is_full);

        let mut omissions = Vec::new();
        let mut served = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let Some(wanted) = self.wanted.get_mut(&key) else {
                    continue;
                };

                if data.error_code == ErrorCode::OffsetOutOfRange.code()
                    && request.replica_state.replica_id < 0
                {
                    omissions.push((key, FetchOmission::OutOfRange(wanted.offset)));
                }

                let can_read = data.error_code == 0 && data.diverging_epoch.epoch < 0;
                let end = if request.isolation_level == 0 {
                    data.high_watermark
                } else {
                    data.last_stable_offset
                };
                wanted.readable_below = if can_read { end } else { 0 };

                if let Some(records) = data
                    .records
                    .as_ref()
                    .and_then(|records| records.as_bytes())
                    .filter(|bytes| !bytes.is_empty())
                {
                    served.push(key);
                    omissions.extend(
                        find_offset_gaps(wanted.offset, records)
                            .into_iter()
                            .map(|gap| (key, FetchOmission::Skipped(gap))),
                    );
                }
            }
        }

        // Kafka moves each served partition to the back, so every partition is served within as
        // many responses as there are partitions.
        let partitions = self.wanted.len();
        for (key, wanted) in &mut self.wanted {
            // A broker cannot read from a hung disk, and must keep serving its other disks.
            let waits = wanted.offset < wanted.readable_below
                && !served.contains(key)
                && !is_on_hung_disk(*key);
            if !waits {
                wanted.passed_over = 0;
                wanted.most_partitions = 0;
                continue;
            }

            wanted.passed_over += usize::from(!served.is_empty());
            wanted.most_partitions = wanted.most_partitions.max(partitions);
            let max_skips = 2 * wanted.most_partitions + 2;
            omissions.extend((wanted.passed_over > max_skips).then_some((
                *key,
                FetchOmission::Starved {
                    offset: wanted.offset,
                    times: wanted.passed_over,
                },
            )));
        }

        omissions
    }

    /// Updates the session's partitions. A full request replaces them, but a partition keeps its
    /// `passed_over` count while its fetch offset is unchanged.
    fn apply_request(&mut self, request: &FetchRequest, is_full: bool) {
        let before = if is_full {
            std::mem::take(&mut self.wanted)
        } else {
            BTreeMap::new()
        };

        for topic in &request.topics {
            for asked in &topic.partitions {
                let key = (topic.topic_id, asked.partition);
                let wanted = self
                    .wanted
                    .entry(key)
                    .or_insert_with(|| before.get(&key).copied().unwrap_or_default());
                if wanted.offset != asked.fetch_offset {
                    wanted.offset = asked.fetch_offset;
                    wanted.passed_over = 0;
                }
            }
        }

        for topic in &request.forgotten_topics_data {
            self.wanted.retain(|(id, index), _| {
                *id != topic.topic_id || !topic.partitions.contains(index)
            });
        }
    }
}

/// Returns the offsets from `next` on that lie before or between the batches. It stops at a damaged
/// batch, as a reader does.
fn find_offset_gaps(mut next: i64, records: &[u8]) -> Vec<Range<i64>> {
    let mut gaps = Vec::new();
    for batch in Batches::new(records)
        .map_while(Result::ok)
        .take_while(|batch| batch.verify_crc().is_ok())
    {
        gaps.extend(Some(next..batch.header().base_offset).filter(|gap| !gap.is_empty()));
        next = next.max(batch.header().next_offset());
    }
    gaps
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;
    use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use ottla_wire::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

    use super::*;

    /// Simulates a fetch of two partitions that returns one record, from partition `served`.
    fn fetch(
        session: &mut Session,
        offsets: [i64; 2],
        (served, at): (i32, i64),
        hung: Option<i32>,
    ) -> Vec<(i32, FetchOmission)> {
        let asked = (0..)
            .zip(offsets)
            .map(|(partition, fetch_offset)| FetchPartition {
                partition,
                fetch_offset,
                ..Default::default()
            });

        let topics = vec![FetchTopic {
            partitions: asked.collect(),
            ..Default::default()
        }];
        let mut batch = BatchBuilder::new(Compression::None).base_offset(at);
        batch.append(0, None, None, &[]).expect("appended");

        let batch = batch.finish().expect("a batch");
        let data = |partition_index| PartitionData {
            partition_index,
            high_watermark: 100,
            records: (partition_index == served).then(|| batch.clone().into()),
            ..Default::default()
        };
        let responses = vec![FetchableTopicResponse {
            partitions: vec![data(0), data(1)],
            ..Default::default()
        }];
        let request = FetchRequest {
            topics,
            ..Default::default()
        };

        let response = FetchResponse {
            responses,
            ..Default::default()
        };
        let omissions = session.follow(&request, &response, |(_, index)| hung == Some(index));
        omissions
            .into_iter()
            .map(|((_, index), omission)| (index, omission))
            .collect()
    }

    #[test]
    fn offsets_before_the_first_batch_are_skipped() {
        assert_eq!(fetch(&mut Session::default(), [3, 0], (0, 3), None), []);
        assert_eq!(
            fetch(&mut Session::default(), [3, 0], (0, 7), None),
            [(0, FetchOmission::Skipped(3..7))]
        );
    }

    #[test]
    fn partition_is_starved_only_if_never_served() {
        let mut session = Session::default();
        assert!((0..20).all(|turn| {
            fetch(
                &mut session,
                [(turn + 1) / 2, turn / 2],
                (turn as i32 % 2, turn / 2),
                None,
            )
            .is_empty()
        }));

        let found: Vec<_> = (10..17)
            .flat_map(|offset| fetch(&mut session, [offset, 10], (0, offset), None))
            .collect();
        assert_eq!(
            found,
            [(
                1,
                FetchOmission::Starved {
                    offset: 10,
                    times: 7
                }
            )]
        );
    }

    #[test]
    fn partitions_that_have_left_the_session_still_count_for_a_wait() {
        let mut session = Session::default();
        assert_eq!(fetch(&mut session, [0, 0], (0, 0), None), []);
        let waiting = session.wanted.values_mut().last().expect("a partition");
        waiting.most_partitions = 4;

        // Four partitions allow ten skips, and the first response was one of them.
        let starved_at =
            (1..20).find(|&at| !fetch(&mut session, [at, 0], (0, at), None).is_empty());
        assert_eq!(starved_at, Some(10));
    }

    #[test]
    fn only_a_partition_on_a_hung_disk_may_wait_and_only_during_the_hang() {
        let mut session = Session::default();
        assert!(
            (0..20).all(|offset| fetch(&mut session, [offset, 0], (0, offset), Some(1)).is_empty())
        );
        let found: Vec<_> = (20..27)
            .flat_map(|offset| fetch(&mut session, [offset, 0], (0, offset), Some(0)))
            .collect();
        assert_eq!(
            found,
            [(
                1,
                FetchOmission::Starved {
                    offset: 0,
                    times: 7
                }
            )]
        );
    }
}
