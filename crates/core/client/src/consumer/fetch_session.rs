//! The client side of incremental fetch sessions (KIP-227).
//!
//! No I/O. Invariant: the session matches the broker's copy, or the next fetch is a full one.
//!
//! Source: `FetchSessionHandler`, `FetchMetadata`; KIP-516 (topic ids).

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};

use crate::fetch_order::FetchOrder;

const NO_SESSION: i32 = 0;
/// The epoch of a full fetch, which creates a session if the broker has a free slot.
const FULL_EPOCH: i32 = 0;
/// The epoch of a fetch that ends its session.
const FINAL_EPOCH: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FetchParams {
    /// Zero if it is unknown.
    pub(super) topic_id: Uuid,
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) max_bytes: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseKind {
    /// The response covers every requested partition.
    Full,
    /// The response contains only changed partitions.
    Incremental,
    /// The response is empty because the client is throttled.
    Throttled,
    /// The broker has evicted the session; the next fetch needs no backoff.
    Evicted,
    /// The response does not match the request and is unusable.
    Mismatched,
    /// The response has a top-level error.
    Refused(ErrorCode),
}

#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    epoch: i32,
    by_id: bool,
    partitions: BTreeMap<TopicPartition, FetchParams>,
    /// The order of the next full fetch. Within a session the broker keeps the order.
    order: FetchOrder<TopicPartition>,
}

impl FetchSession {
    /// Fills `request` to fetch `next`, with topic ids instead of names if `by_id` is set.
    pub(super) fn plan(
        &mut self,
        next: BTreeMap<TopicPartition, FetchParams>,
        by_id: bool,
        request: &mut FetchRequest,
    ) {
        if self.by_id != by_id {
            // A full fetch closes the old session and creates a new one.
            self.epoch = FULL_EPOCH;
            self.by_id = by_id;
        }
        request.session_id = self.id;
        request.session_epoch = self.epoch;

        // An incremental fetch lists only the partitions that are new or have changed.
        let full = self.epoch == FULL_EPOCH;
        let mut listed: Vec<_> = next
            .iter()
            .filter(|(partition, wanted)| full || self.partitions.get(partition) != Some(wanted))
            .collect();
        if full {
            self.order.retain(|partition| next.contains_key(partition));
            self.order.arrange(&mut listed, |(partition, _)| partition);
        }

        // Like the Java client, group only consecutive partitions, so a topic may appear twice.
        let topics = listed
            .chunk_by(|(a, of_a), (b, of_b)| a.topic == b.topic && of_a.topic_id == of_b.topic_id)
            .map(|run| {
                let (first, params) = run[0];
                let (topic, topic_id) = topic_fields(by_id, &first.topic, params.topic_id);
                let partitions = run.iter().map(|(partition, wanted)| FetchPartition {
                    partition: partition.partition,
                    current_leader_epoch: wanted.leader_epoch,
                    fetch_offset: wanted.offset,
                    partition_max_bytes: wanted.max_bytes,
                    ..Default::default()
                });
                FetchTopic {
                    topic,
                    topic_id,
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            });
        request.topics = topics.collect();

        // The broker has to forget the partitions that are no longer fetched, and those whose topic
        // id has changed, because the topic was recreated.
        let forgotten = self.partitions.iter().filter(|(partition, before)| {
            let stays = next
                .get(partition)
                .is_some_and(|after| !by_id || after.topic_id == before.topic_id);
            !full && !stays
        });
        let forgotten =
            by_topic(forgotten.map(|(partition, before)| {
                ((&partition.topic, before.topic_id), partition.partition)
            }));
        let forgotten = forgotten
            .into_iter()
            .map(|((topic, topic_id), partitions)| {
                let (topic, topic_id) = topic_fields(by_id, topic, topic_id);
                ForgottenTopic {
                    topic,
                    topic_id,
                    partitions,
                    ..Default::default()
                }
            });
        request.forgotten_topics_data = forgotten.collect();

        self.partitions = next;
    }

    /// Returns the name of a topic that was requested by id.
    pub(super) fn topic(&self, id: Uuid) -> Option<&str> {
        self.partitions
            .iter()
            .find(|(_, wanted)| !id.is_zero() && wanted.topic_id == id)
            .map(|(partition, _)| partition.topic.as_str())
    }

    /// Updates the session with the response to the last planned fetch.
    pub(super) fn answered(&mut self, response: &FetchResponse) -> ResponseKind {
        let code = ErrorCode::from_code(response.error_code);
        if code.is_error() {
            return match code {
                ErrorCode::FetchSessionIdNotFound => {
                    self.restart();
                    ResponseKind::Evicted
                }
                ErrorCode::InvalidFetchSessionEpoch | ErrorCode::FetchSessionTopicIdError => {
                    self.failed();
                    ResponseKind::Evicted
                }
                code => {
                    self.failed();
                    ResponseKind::Refused(code)
                }
            };
        }

        let mut answered = 0;
        let mut served = Vec::new();
        for topic in &response.responses {
            let name = if self.by_id {
                self.topic(topic.topic_id)
            } else {
                Some(topic.topic.as_str())
            };
            for partition in &topic.partitions {
                let named = name.map(|name| TopicPartition::new(name, partition.partition_index));
                let Some(known) = named.filter(|named| self.partitions.contains_key(named)) else {
                    self.failed();
                    return ResponseKind::Mismatched;
                };
                if self.epoch == FULL_EPOCH
                    && partition
                        .records
                        .as_ref()
                        .is_some_and(|records| !records.is_empty())
                {
                    served.push(known);
                }
                answered += 1;
            }
        }

        if self.epoch != FULL_EPOCH {
            match response.session_id {
                NO_SESSION => self.restart(),
                _ => self.epoch = self.epoch.checked_add(1).unwrap_or(1),
            }
            return ResponseKind::Incremental;
        }

        // Partitions that returned records go last in the next full fetch, so that others get a
        // share of the response.
        for partition in &served {
            self.order.move_to_end(partition);
        }

        let answer = match answered {
            0 if response.throttle_time_ms > 0 && !self.partitions.is_empty() => {
                ResponseKind::Throttled
            }
            count if count < self.partitions.len() => ResponseKind::Mismatched,
            _ => ResponseKind::Full,
        };

        match (answer, response.session_id) {
            (ResponseKind::Full, id) if id != NO_SESSION => {
                self.id = id;
                self.epoch = 1;
            }
            _ => self.restart(),
        }
        answer
    }

    /// Records a failed fetch. The broker's state is unknown, so the next one starts a new session.
    pub(super) fn failed(&mut self) {
        self.epoch = FULL_EPOCH;
    }

    fn restart(&mut self) {
        self.id = NO_SESSION;
        self.epoch = FULL_EPOCH;
    }

    /// Returns the fetch that ends the session, if there is one.
    pub(super) fn final_request(&self) -> Option<FetchRequest> {
        let request = FetchRequest {
            session_id: self.id,
            session_epoch: FINAL_EPOCH,
            replica_id: -1,
            ..Default::default()
        };
        (self.id != NO_SESSION).then_some(request)
    }
}

/// Returns the name and id fields for a request, of which only one is set.
fn topic_fields(by_id: bool, topic: &str, topic_id: Uuid) -> (String, Uuid) {
    if by_id {
        (String::new(), topic_id)
    } else {
        (topic.to_owned(), Uuid::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

    const ID: Uuid = Uuid::from_u128(7);

    fn fetch_params(partitions: &[(i32, i64)]) -> BTreeMap<TopicPartition, FetchParams> {
        let wanted = |offset| FetchParams {
            topic_id: ID,
            offset,
            leader_epoch: 0,
            max_bytes: 100,
        };
        partitions
            .iter()
            .map(|(partition, offset)| (TopicPartition::new("t", *partition), wanted(*offset)))
            .collect()
    }

    fn response(session_id: i32, partitions: &[i32]) -> FetchResponse {
        let partition = |index: &i32| PartitionData {
            partition_index: *index,
            ..Default::default()
        };
        let topic = FetchableTopicResponse {
            topic_id: ID,
            partitions: partitions.iter().map(partition).collect(),
            ..Default::default()
        };
        let responses = if partitions.is_empty() {
            Vec::new()
        } else {
            vec![topic]
        };
        FetchResponse {
            session_id,
            responses,
            ..Default::default()
        }
    }

    /// Session id and epoch, partitions with offsets, and forgotten partitions.
    type RequestSummary = ((i32, i32), Vec<(i32, i64)>, Vec<i32>);

    fn plan(session: &mut FetchSession, partitions: &[(i32, i64)]) -> RequestSummary {
        let mut request = FetchRequest::default();
        session.plan(fetch_params(partitions), true, &mut request);
        let asked = request.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (partition.partition, partition.fetch_offset))
        });
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| topic.partitions.iter().copied());
        (
            (request.session_id, request.session_epoch),
            asked.collect(),
            forgotten.collect(),
        )
    }

    fn established_session() -> FetchSession {
        let mut session = FetchSession::default();
        assert_eq!(
            plan(&mut session, &[(0, 5), (1, 6)]),
            ((0, 0), vec![(0, 5), (1, 6)], vec![])
        );
        assert_eq!(session.answered(&response(9, &[0, 1])), ResponseKind::Full);
        session
    }

    #[test]
    fn incremental_fetch_contains_only_changes() {
        let mut session = established_session();
        assert_eq!(
            plan(&mut session, &[(0, 5), (1, 7)]),
            ((9, 1), vec![(1, 7)], vec![])
        );
        assert_eq!(
            session.answered(&response(9, &[1])),
            ResponseKind::Incremental
        );
        assert_eq!(
            plan(&mut session, &[(1, 7), (2, 0)]),
            ((9, 2), vec![(2, 0)], vec![0]),
            "one gone, one new"
        );
        assert_eq!(
            session.answered(&response(9, &[])),
            ResponseKind::Incremental
        );
        assert_eq!(
            plan(&mut session, &[(1, 7), (2, 0)]),
            ((9, 3), vec![], vec![])
        );
    }

    #[test]
    fn fetches_stay_full_if_broker_creates_no_session() {
        let mut session = FetchSession::default();
        for _ in 0..2 {
            assert_eq!(
                plan(&mut session, &[(0, 5)]),
                ((0, 0), vec![(0, 5)], vec![])
            );
            assert_eq!(session.answered(&response(0, &[0])), ResponseKind::Full);
        }
        assert_eq!(session.final_request(), None);
    }

    #[test]
    fn without_a_session_a_partition_that_got_nothing_comes_first() {
        let mut session = FetchSession::default();
        let all = [(0, 0), (1, 0), (2, 0)];
        plan(&mut session, &all);
        let mut response = response(0, &[0, 1, 2]);
        for at in [0, 2] {
            response.responses[0].partitions[at].records =
                Some(bytes::Bytes::from_static(b"x").into());
        }
        session.answered(&response);
        assert_eq!(plan(&mut session, &all).1, [(1, 0), (0, 0), (2, 0)]);
    }

    #[test]
    fn evicted_session_is_recreated() {
        let refused = |code: ErrorCode| FetchResponse {
            error_code: code.code(),
            ..Default::default()
        };
        let mut session = established_session();
        plan(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!(
            session.answered(&refused(ErrorCode::FetchSessionIdNotFound)),
            ResponseKind::Evicted
        );
        assert_eq!(
            plan(&mut session, &[(0, 5), (1, 6)]),
            ((0, 0), vec![(0, 5), (1, 6)], vec![])
        );

        let mut session = established_session();
        plan(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!(
            session.answered(&refused(ErrorCode::InvalidFetchSessionEpoch)),
            ResponseKind::Evicted
        );
        assert_eq!(
            plan(&mut session, &[(0, 5)]),
            ((9, 0), vec![(0, 5)], vec![]),
            "the old one is ended by the way"
        );

        let mut session = established_session();
        plan(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!(
            session.answered(&refused(ErrorCode::UnknownTopicId)),
            ResponseKind::Refused(ErrorCode::UnknownTopicId)
        );
    }

    #[test]
    fn lost_response_closes_the_session() {
        let mut session = established_session();
        plan(&mut session, &[(0, 5), (1, 6)]);
        session.failed();
        assert_eq!(
            plan(&mut session, &[(0, 5), (1, 6)]),
            ((9, 0), vec![(0, 5), (1, 6)], vec![])
        );
        assert_eq!(
            session
                .final_request()
                .map(|request| (request.session_id, request.session_epoch)),
            Some((9, -1))
        );
    }

    #[test]
    fn mismatched_response_is_discarded() {
        let mut session = FetchSession::default();
        plan(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!(
            session.answered(&response(9, &[0])),
            ResponseKind::Mismatched,
            "a full answer lists everything"
        );
        let mut session = established_session();
        plan(&mut session, &[(0, 5), (1, 6)]);
        assert_eq!(
            session.answered(&response(9, &[2])),
            ResponseKind::Mismatched,
            "nobody asked for it"
        );
        assert_eq!(
            plan(&mut session, &[(0, 5)]),
            ((9, 0), vec![(0, 5)], vec![])
        );
    }

    #[test]
    fn an_empty_answer_to_a_full_fetch_may_be_a_throttle() {
        let mut session = FetchSession::default();
        plan(&mut session, &[(0, 5)]);
        let throttled = FetchResponse {
            throttle_time_ms: 100,
            ..Default::default()
        };
        assert_eq!(session.answered(&throttled), ResponseKind::Throttled);
        assert_eq!(
            plan(&mut session, &[(0, 5)]),
            ((0, 0), vec![(0, 5)], vec![])
        );
    }

    #[test]
    fn recreated_topic_is_removed_from_session_and_added_again() {
        let mut session = established_session();
        let mut next = fetch_params(&[(0, 0), (1, 6)]);
        let other = Uuid::from_u128(8);
        next.get_mut(&TopicPartition::new("t", 0))
            .expect("there")
            .topic_id = other;
        let mut request = FetchRequest::default();
        session.plan(next, true, &mut request);
        assert_eq!(
            (request.topics.len(), request.topics[0].topic_id),
            (1, other)
        );
        assert_eq!(
            (
                request.forgotten_topics_data.len(),
                request.forgotten_topics_data[0].topic_id
            ),
            (1, ID)
        );
    }
}
