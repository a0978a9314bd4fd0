//! The follower side of an incremental fetch session (KIP-227). Tracks what the leader has cached,
//! and builds the next request. No I/O. Source: `FetchSessionHandler`.

use std::collections::BTreeSet;

use ottla_client_core::FetchOrder;
use ottla_wire::common::lookup_map::LookupMap;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use super::follower::Position;

/// (topic id, partition index).
pub type PartitionKey = (Uuid, i32);

const NO_SESSION: i32 = 0;
/// The session epoch that opens a new fetch session.
const INITIAL_EPOCH: i32 = 0;
/// An invalid session epoch, which every leader rejects without changing the session. An ottla
/// leader also completes the session's waiting fetch at once.
pub const INTERRUPT_FETCH_EPOCH: i32 = -2;
/// Sessions with at most this many partitions are considered cheap to recreate.
const SMALL_SESSION_PARTITIONS: usize = 100;

/// Kafka's debugging replica id, which may fetch from followers in any version.
pub const DEBUGGING_REPLICA: i32 = -2;

/// A follower's fetch session with one leader, and the partitions to fetch.
#[derive(Debug, Default)]
pub struct LeaderSession {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    is_denied: bool,
    wanted: LookupMap<PartitionKey, FetchTarget>,
    /// The partitions whose position has not been sent to the leader yet.
    unsent: BTreeSet<PartitionKey>,
    /// The partitions to remove from the session in the next request.
    forgotten: BTreeSet<PartitionKey>,
    /// The order for adding partitions to the session. A partition keeps its position when it is
    /// removed temporarily, for example by throttling.
    pub(crate) order: FetchOrder<PartitionKey>,
    /// Whether `unsent` has partitions new to the session. The leader adds them in request order.
    has_new: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FetchTarget {
    leader_epoch: i32,
    position: Position,
}

impl LeaderSession {
    /// Adds a partition to the fetch, or updates its fetch position.
    pub fn want(&mut self, key: PartitionKey, leader_epoch: i32, position: Position) {
        let wanted = FetchTarget {
            leader_epoch,
            position,
        };
        let known = self.wanted.insert(key, wanted);
        if known.is_none() {
            self.order.join(&key);
            self.has_new = true;
        }
        if known != Some(wanted) {
            self.unsent.insert(key);
        }
        self.forgotten.remove(&key);
    }

    pub fn forget(&mut self, key: PartitionKey) {
        if self.wanted.remove(&key).is_some() {
            // The leader may have cached an earlier position. If not, it ignores the removal.
            self.unsent.remove(&key);
            self.forgotten.insert(key);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Returns whether the leader declined to create a fetch session.
    pub(crate) fn is_denied(&self) -> bool {
        self.is_denied
    }

    /// Returns whether the next request opens a large session. That request should not long-poll,
    /// because only incremental fetches can be interrupted.
    pub(crate) fn is_opening(&self) -> bool {
        self.epoch == INITIAL_EPOCH
            && !self.is_denied
            && self.wanted.len() > SMALL_SESSION_PARTITIONS
    }

    /// Returns how long to wait after requesting an early response, which grows with the cost of a
    /// new session. Returns `None` if there is no large session to keep.
    pub(crate) fn hurry_timeout_ms(&self) -> Option<u64> {
        let partitions = self.wanted.len();
        let is_worth_keeping = self.epoch != INITIAL_EPOCH && partitions > SMALL_SESSION_PARTITIONS;
        is_worth_keeping.then_some(20 + partitions as u64 / 100)
    }

    pub fn position(&self, key: PartitionKey) -> Option<Position> {
        self.wanted.get(&key).map(|wanted| wanted.position)
    }

    /// Fills in the session and partition fields of a Fetch request.
    pub fn fill(&self, request: &mut FetchRequest, partition_max_bytes: i32) {
        request.session_id = self.id;
        request.session_epoch = self.epoch;

        let is_full = self.epoch == INITIAL_EPOCH;
        self.add_partitions(request, is_full, partition_max_bytes);
        if !is_full {
            self.add_forgotten(request);
        }
    }

    /// Lists all partitions in a full request, and otherwise those whose position has changed.
    fn add_partitions(&self, request: &mut FetchRequest, is_full: bool, partition_max_bytes: i32) {
        let mut add = |&(topic_id, partition): &PartitionKey, wanted: &FetchTarget| {
            if request
                .topics
                .last()
                .is_none_or(|topic| topic.topic_id != topic_id)
            {
                request.topics.push(FetchTopic {
                    topic_id,
                    ..Default::default()
                });
            }
            let Some(topic) = request.topics.last_mut() else {
                return;
            };
            topic.partitions.push(FetchPartition {
                partition,
                current_leader_epoch: wanted.leader_epoch,
                fetch_offset: wanted.position.fetch_offset,
                last_fetched_epoch: wanted.position.last_fetched_epoch,
                log_start_offset: wanted.position.log_start_offset,
                partition_max_bytes,
                ..Default::default()
            });
        };

        let unsent = self
            .unsent
            .iter()
            .filter_map(|key| self.wanted.get_key_value(key));
        if is_full || self.has_new {
            let mut listed: Vec<_> = if is_full {
                self.wanted.iter().collect()
            } else {
                unsent.collect()
            };
            self.order.sort(&mut listed, |(key, _)| key);
            listed
                .into_iter()
                .for_each(|(key, wanted)| add(key, wanted));
        } else {
            unsent.for_each(|(key, wanted)| add(key, wanted));
        }
    }

    fn add_forgotten(&self, request: &mut FetchRequest) {
        for &(topic_id, partition) in &self.forgotten {
            match request.forgotten_topics_data.last_mut() {
                Some(topic) if topic.topic_id == topic_id => topic.partitions.push(partition),
                _ => request.forgotten_topics_data.push(ForgottenTopic {
                    topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
    }

    /// Advances the session after a successful response with `session_id`.
    pub fn confirm(&mut self, session_id: i32) {
        self.unsent.clear();
        self.has_new = false;
        self.forgotten.clear();

        self.epoch = match session_id {
            NO_SESSION => INITIAL_EPOCH,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
        self.id = session_id;
        self.is_denied = session_id == NO_SESSION;
    }

    /// Starts a new session with the next request, because the leader's state is unknown. The
    /// request still names the old session, so that the leader closes it.
    pub fn begin_again(&mut self) {
        self.epoch = INITIAL_EPOCH;
        self.forgotten.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(7);

    fn position_at(fetch_offset: i64) -> Position {
        Position {
            fetch_offset,
            last_fetched_epoch: 1,
            log_start_offset: 0,
        }
    }

    /// ((session id, epoch), requested offsets, forgotten partitions).
    type RequestSummary = ((i32, i32), Vec<(i32, i64)>, Vec<i32>);

    fn request(session: &LeaderSession) -> RequestSummary {
        let mut request = FetchRequest::default();
        session.fill(&mut request, 100);
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        (
            (request.session_id, request.session_epoch),
            partitions
                .map(|asked| (asked.partition, asked.fetch_offset))
                .collect(),
            request
                .forgotten_topics_data
                .iter()
                .flat_map(|topic| topic.partitions.clone())
                .collect(),
        )
    }

    #[test]
    fn only_changed_partitions_are_sent_in_a_session() {
        let mut session = LeaderSession::default();
        session.want((TOPIC, 0), 1, position_at(5));
        session.want((TOPIC, 1), 1, position_at(6));
        assert_eq!(request(&session), ((0, 0), vec![(0, 5), (1, 6)], vec![]));
        session.confirm(77);
        assert_eq!(request(&session), ((77, 1), vec![], vec![]));
        session.want((TOPIC, 0), 1, position_at(5));
        session.want((TOPIC, 1), 1, position_at(9));
        assert_eq!(request(&session), ((77, 1), vec![(1, 9)], vec![]));
        session.confirm(77);
        session.forget((TOPIC, 0));
        assert_eq!(request(&session), ((77, 2), vec![], vec![0]));
        // The partition is added again before its removal was sent.
        session.want((TOPIC, 0), 1, position_at(5));
        assert_eq!(request(&session), ((77, 2), vec![(0, 5)], vec![]));
    }

    #[test]
    fn a_partition_with_an_unsent_position_can_be_forgotten() {
        let mut session = LeaderSession::default();
        session.want((TOPIC, 0), 1, position_at(5));
        session.confirm(77);
        session.want((TOPIC, 0), 1, position_at(9));
        session.forget((TOPIC, 0));
        assert_eq!(request(&session), ((77, 1), vec![], vec![0]));
    }

    #[test]
    fn without_a_session_every_request_names_all_partitions() {
        let mut session = LeaderSession::default();
        session.want((TOPIC, 0), 1, position_at(5));
        session.confirm(0);
        assert_eq!(request(&session), ((0, 0), vec![(0, 5)], vec![]));
    }

    #[test]
    fn a_partition_that_got_no_records_is_named_first() {
        // Test both sessionless fetches and a session whose partitions were removed by throttling.
        for session_id in [NO_SESSION, 77] {
            let mut session = LeaderSession::default();
            (0..3).for_each(|partition| session.want((TOPIC, partition), 1, position_at(5)));
            session.confirm(session_id);
            [0, 2]
                .iter()
                .for_each(|&partition| session.order.move_to_end(&(TOPIC, partition)));
            (0..3).for_each(|partition| session.forget((TOPIC, partition)));
            (0..3).for_each(|partition| session.want((TOPIC, partition), 1, position_at(5)));
            assert_eq!(request(&session).1, [(1, 5), (0, 5), (2, 5)]);
        }
    }

    #[test]
    fn only_a_large_session_waits_for_an_early_response() {
        let mut session = LeaderSession::default();
        let state = |session: &LeaderSession| (session.is_opening(), session.hurry_timeout_ms());
        session.want((TOPIC, 0), 1, position_at(5));
        assert_eq!(state(&session), (false, None));
        session.confirm(77);
        assert_eq!(state(&session), (false, None));
        (0..1000).for_each(|partition| session.want((TOPIC, partition), 1, position_at(5)));
        assert_eq!(state(&session), (false, Some(30)));
        session.begin_again();
        assert_eq!(state(&session), (true, None));
        session.confirm(NO_SESSION);
        assert_eq!(
            state(&session),
            (false, None),
            "requests that never wait would spin"
        );
    }

    #[test]
    fn another_session_ends_the_old_one() {
        let mut session = LeaderSession::default();
        session.want((TOPIC, 0), 1, position_at(5));
        session.confirm(77);
        session.forget((TOPIC, 0));
        session.want((TOPIC, 1), 1, position_at(6));
        session.begin_again();
        assert_eq!(request(&session), ((77, 0), vec![(1, 6)], vec![]));
        session.confirm(78);
        assert_eq!(request(&session), ((78, 1), vec![], vec![]));
    }
}
