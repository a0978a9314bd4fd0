//! Incremental fetch sessions (KIP-227). A consumer names its partitions once. Its later requests
//! contain only what has changed, and the responses contain only partitions with news. Sources:
//! `FetchManager`, `FetchSession`, `FetchContext`.
//!
//! Invariants:
//! - There are at most `max.incremental.fetch.session.cache.slots` sessions. A client that gets
//!   none names all partitions in every request.
//! - A session's epoch counts its requests, so that the broker notices a repeated or lost request
//!   (INVALID_FETCH_SESSION_EPOCH).
//! - The partitions of a session take turns at being first. After a response, the next request
//!   begins with the partition after the last one that had records.
//!
//! Differs: with an authorizer, only the user who opened a session can continue or close it. A
//! request with a name that is too long for a topic gets no session.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::common::random::Random;
use crate::common::uuid::Uuid;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::fetch_response::PartitionData;
use crate::security::principal::Principal;

/// The session id of a request without a session.
const NO_SESSION: i32 = 0;
/// The epoch of a request that wants a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that wants no session and closes the one that it names.
const FINAL_EPOCH: i32 = -1;
/// Any new session may replace a session that has been unused for this time. A larger new session
/// may also replace a session that was created this long ago.
const EVICTION_MS: u64 = 120_000;
/// No topic has a longer name. A request with one gets no session, because the name would be hashed
/// for each partition while all sessions are locked.
const MAX_NAME_BYTES: usize = 255;

/// A topic as the request names it: by id from version 13 on, and by name before.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TopicKey {
    Id(Uuid),
    Name(Arc<str>),
}

/// What a client wants to read of one partition.
#[derive(Clone, Debug)]
pub(crate) struct WantedPartition {
    pub(crate) topic: TopicKey,
    pub(crate) partition: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) fetch_offset: i64,
    pub(crate) last_fetched_epoch: i32,
    /// Where a follower's log starts, or -1 for a client.
    pub(crate) log_start_offset: i64,
    pub(crate) max_bytes: i32,
}

/// What a request says of the session that it wants.
#[derive(Clone, Debug)]
pub(crate) struct SessionTerms {
    pub(crate) uses_topic_ids: bool,
    /// The session of a follower. It can replace the sessions of clients, but they cannot replace
    /// it.
    pub(crate) is_privileged: bool,
    /// The only principal that finds the session, if there is an authorizer.
    pub(crate) owner: Option<Arc<Principal>>,
}

/// The partitions that a request wants, and its session.
#[derive(Debug)]
pub(crate) struct FetchContext {
    pub(crate) wanted: Vec<WantedPartition>,
    kind: Kind,
}

impl FetchContext {
    /// Returns the session of the request, or 0 if it has none or wants a new one.
    pub(crate) fn session_id(&self) -> i32 {
        match &self.kind {
            Kind::Sessionless | Kind::WantsSession(_) => NO_SESSION,
            Kind::Incremental(session) => lock(session).id,
        }
    }
}

#[derive(Debug)]
enum Kind {
    Sessionless,
    WantsSession(SessionTerms),
    Incremental(Arc<Mutex<FetchSession>>),
}

#[derive(Debug)]
struct FetchSession {
    id: i32,
    epoch: i32,
    uses_topic_ids: bool,
    partitions: Vec<CachedPartition>,
    /// The position of each partition in `partitions`.
    index: HashMap<(TopicKey, i32), usize>,
    /// The position in `partitions` at which the next request begins.
    turn: usize,
}

#[derive(Debug)]
struct CachedPartition {
    wanted: WantedPartition,
    /// The value that the client knows, or -1 after an error, so that the client is also told when
    /// the error has ended.
    high_watermark: i64,
    log_start_offset: i64,
}

#[derive(Debug)]
struct Slot {
    session: Arc<Mutex<FetchSession>>,
    created_ms: u64,
    last_used_ms: u64,
    is_privileged: bool,
    owner: Option<Arc<Principal>>,
    size: usize,
}

/// All sessions of a broker.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    max_sessions: usize,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    slots: HashMap<i32, Slot>,
    random: Random,
    /// The number of sessions that were replaced by others.
    evictions: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl FetchSessions {
    pub(crate) fn new(max_sessions: usize, random: Random) -> FetchSessions {
        FetchSessions { max_sessions, state: Mutex::new(State { slots: HashMap::new(), random, evictions: 0 }) }
    }

    /// Returns the number of sessions and the number of partitions in them.
    pub(crate) fn size(&self) -> (usize, usize) {
        let state = lock(&self.state);
        (state.slots.len(), state.slots.values().map(|slot| slot.size).sum())
    }

    /// Returns the number of sessions that were replaced by others since the start.
    pub(crate) fn evictions(&self) -> u64 {
        lock(&self.state).evictions
    }

    /// Evaluates a request's session fields. `requested` are the partitions that the request names,
    /// and `forgotten` are those that it removes from the session.
    pub(crate) fn open(
        &self,
        session_id: i32,
        epoch: i32,
        terms: SessionTerms,
        requested: Vec<WantedPartition>,
        forgotten: &[(TopicKey, i32)],
        now_ms: u64,
    ) -> Result<FetchContext, ErrorCode> {
        let mut topics = requested.iter().map(|wanted| &wanted.topic).chain(forgotten.iter().map(|(topic, _)| topic));
        let fits = !topics.any(|topic| matches!(topic, TopicKey::Name(name) if name.len() > MAX_NAME_BYTES));
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if session_id != NO_SESSION
                && let Entry::Occupied(slot) = lock(&self.state).slots.entry(session_id)
                && slot.get().owner == terms.owner
            {
                slot.remove();
            }
            let kind = if epoch == FINAL_EPOCH || !fits { Kind::Sessionless } else { Kind::WantsSession(terms) };
            return Ok(FetchContext { wanted: requested, kind });
        }
        let mut state = lock(&self.state);
        let slot =
            state.slots.get_mut(&session_id).filter(|slot| fits && slot.owner == terms.owner).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let shared = Arc::clone(&slot.session);
        let mut session = lock(&shared);
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != terms.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.update(&requested, forgotten);
        if session.partitions.is_empty() {
            state.slots.remove(&session_id);
            return Ok(FetchContext { wanted: requested, kind: Kind::Sessionless });
        }
        slot.last_used_ms = now_ms;
        slot.size = session.partitions.len();
        session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        let wanted = session.wanted_in_turn();
        drop(session);
        Ok(FetchContext { wanted, kind: Kind::Incremental(shared) })
    }

    /// Returns the session id for the response and the results to include. `results` has one entry
    /// for each of the context's partitions, in their order.
    pub(crate) fn close(
        &self,
        context: &FetchContext,
        mut results: Vec<(TopicKey, PartitionData)>,
        now_ms: u64,
    ) -> (i32, Vec<(TopicKey, PartitionData)>) {
        match &context.kind {
            Kind::Sessionless => (NO_SESSION, results),
            Kind::WantsSession(terms) => {
                let id = self.create(&context.wanted, &results, terms.clone(), now_ms);
                (id, results)
            }
            Kind::Incremental(session) => {
                let mut session = lock(session);
                let mut last_with_records = None;
                results.retain(|(topic, data)| {
                    let Some(&at) = session.index.get(&(topic.clone(), data.partition_index)) else { return true };
                    if has_records(data) {
                        last_with_records = Some(at);
                    }
                    session.partitions[at].is_news(data)
                });
                if let Some(at) = last_with_records {
                    session.turn = (at + 1) % session.partitions.len().max(1);
                }
                (session.id, results)
            }
        }
    }

    /// Creates a session. Returns 0 if there is no room for one.
    fn create(&self, wanted: &[WantedPartition], results: &[(TopicKey, PartitionData)], terms: SessionTerms, now_ms: u64) -> i32 {
        let SessionTerms { uses_topic_ids, is_privileged, owner } = terms;
        if self.max_sessions == 0 {
            return NO_SESSION;
        }
        let mut state = lock(&self.state);
        if state.slots.len() >= self.max_sessions && !state.evict(is_privileged, wanted.len(), now_ms) {
            return NO_SESSION;
        }
        let id = loop {
            let id = (state.random.next_u64() >> 33) as i32;
            if id != NO_SESSION && !state.slots.contains_key(&id) {
                break id;
            }
        };
        let mut session = FetchSession { id, epoch: 1, uses_topic_ids, partitions: Vec::new(), index: HashMap::new(), turn: 0 };
        session.update(wanted, &[]);
        for (topic, data) in results {
            if let Some(&at) = session.index.get(&(topic.clone(), data.partition_index)) {
                session.partitions[at].is_news(data);
            }
        }
        let size = session.partitions.len();
        state.slots.insert(
            id,
            Slot { session: Arc::new(Mutex::new(session)), created_ms: now_ms, last_used_ms: now_ms, is_privileged, owner, size },
        );
        id
    }
}

impl State {
    /// Removes a session to make room for one with `size` partitions. Returns false if none may be
    /// removed. Source: `FetchSessionCacheShard.tryEvict`.
    fn evict(&mut self, is_privileged: bool, size: usize, now_ms: u64) -> bool {
        let stale = self.slots.iter().min_by_key(|(_, slot)| slot.last_used_ms).map(|(&id, slot)| (id, slot.last_used_ms));
        let victim = match stale {
            Some((id, last_used_ms)) if now_ms.saturating_sub(last_used_ms) > EVICTION_MS => Some(id),
            _ => {
                let is_old = |slot: &Slot| now_ms.saturating_sub(slot.created_ms) > EVICTION_MS;
                let worth = |slot: &Slot| (slot.is_privileged, slot.size);
                let removable = self.slots.iter().filter(|(_, slot)| is_old(slot) || is_privileged && !slot.is_privileged);
                let least = removable.min_by_key(|(_, slot)| worth(slot));
                least.filter(|(_, slot)| worth(slot) < (is_privileged, size)).map(|(&id, _)| id)
            }
        };
        let evicted = victim.is_some_and(|id| self.slots.remove(&id).is_some());
        self.evictions += u64::from(evicted);
        evicted
    }
}

impl FetchSession {
    fn update(&mut self, requested: &[WantedPartition], forgotten: &[(TopicKey, i32)]) {
        for wanted in requested {
            let key = (wanted.topic.clone(), wanted.partition);
            match self.index.get(&key) {
                Some(&at) => self.partitions[at].wanted = wanted.clone(),
                None => {
                    self.index.insert(key, self.partitions.len());
                    self.partitions.push(CachedPartition { wanted: wanted.clone(), high_watermark: -1, log_start_offset: -1 });
                }
            }
        }
        if forgotten.iter().filter(|key| self.index.remove(key).is_some()).count() > 0 {
            let index = &self.index;
            self.partitions.retain(|cached| index.contains_key(&(cached.wanted.topic.clone(), cached.wanted.partition)));
            for (at, cached) in self.partitions.iter().enumerate() {
                if let Some(place) = self.index.get_mut(&(cached.wanted.topic.clone(), cached.wanted.partition)) {
                    *place = at;
                }
            }
            self.turn = 0;
        }
    }

    fn wanted_in_turn(&self) -> Vec<WantedPartition> {
        let (late, early) = self.partitions.split_at(self.turn.min(self.partitions.len()));
        early.iter().chain(late).map(|cached| cached.wanted.clone()).collect()
    }
}

impl CachedPartition {
    /// Returns whether the response must include this partition, and remembers what the client is
    /// told.
    fn is_news(&mut self, data: &PartitionData) -> bool {
        let mut news = has_records(data) || data.preferred_read_replica >= 0 || data.diverging_epoch.epoch >= 0;
        if self.high_watermark != data.high_watermark {
            self.high_watermark = data.high_watermark;
            news = true;
        }
        if self.log_start_offset != data.log_start_offset {
            self.log_start_offset = data.log_start_offset;
            news = true;
        }
        if data.error_code != ErrorCode::None.code() {
            self.high_watermark = -1;
            news = true;
        }
        news
    }
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::records::Records;

    fn wanted(partition: i32) -> WantedPartition {
        WantedPartition {
            topic: TopicKey::Name("t".into()),
            partition,
            current_leader_epoch: -1,
            fetch_offset: 0,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            max_bytes: 100,
        }
    }

    fn result(partition: i32, high_watermark: i64, records: &'static [u8]) -> (TopicKey, PartitionData) {
        let records = Some(Records::Bytes(bytes::Bytes::from_static(records)));
        let data = PartitionData { partition_index: partition, high_watermark, records, ..PartitionData::default() };
        (TopicKey::Name("t".into()), data)
    }

    fn partitions(results: &[(TopicKey, PartitionData)]) -> Vec<i32> {
        results.iter().map(|(_, data)| data.partition_index).collect()
    }

    fn sessions(max: usize) -> FetchSessions {
        FetchSessions::new(max, Random::new(1))
    }

    const CLIENT: SessionTerms = SessionTerms { uses_topic_ids: false, is_privileged: false, owner: None };

    fn new_session(sessions: &FetchSessions, count: i32, now_ms: u64) -> i32 {
        new_session_of(CLIENT, sessions, count, now_ms)
    }

    fn new_session_of(terms: SessionTerms, sessions: &FetchSessions, count: i32, now_ms: u64) -> i32 {
        let context = sessions.open(0, 0, terms, (0..count).map(wanted).collect(), &[], now_ms).expect("a full request");
        let results = (0..count).map(|partition| result(partition, 0, b"")).collect();
        sessions.close(&context, results, now_ms).0
    }

    #[test]
    fn only_its_owner_continues_or_closes_a_session() {
        let (sessions, of) = (sessions(10), |user| SessionTerms { owner: Some(Arc::new(Principal::user(user))), ..CLIENT });
        let id = new_session_of(of("alice"), &sessions, 1, 0);
        let open = |user, epoch| sessions.open(id, epoch, of(user), vec![], &[], 0).err();
        assert_eq!([open("eve", 1), open("eve", FINAL_EPOCH), open("alice", 1)], [Some(ErrorCode::FetchSessionIdNotFound), None, None]);
    }

    #[test]
    fn an_impossible_name_gets_no_session() {
        let (sessions, long) = (sessions(10), WantedPartition { topic: TopicKey::Name("t".repeat(1000).into()), ..wanted(0) });
        let context = sessions.open(0, 0, CLIENT, vec![long], &[], 0).expect("a full request");
        assert_eq!(sessions.close(&context, Vec::new(), 0).0, NO_SESSION);
    }

    #[test]
    fn an_incremental_response_leaves_out_what_did_not_change() {
        let sessions = sessions(10);
        let id = new_session(&sessions, 3, 0);
        assert_ne!(id, 0);
        let context = sessions.open(id, 1, CLIENT, vec![], &[], 0).expect("the session");
        assert_eq!(context.wanted.len(), 3);
        let (same, told) = sessions.close(&context, vec![result(0, 0, b""), result(1, 5, b"x"), result(2, 0, b"")], 0);
        assert_eq!((same, partitions(&told)), (id, vec![1]));
        // The partition that had records comes last in the next request.
        let context = sessions.open(id, 2, CLIENT, vec![], &[], 0).expect("the session");
        assert_eq!(context.wanted.iter().map(|wanted| wanted.partition).collect::<Vec<_>>(), [2, 0, 1]);
    }

    #[test]
    fn an_error_is_told_and_so_is_its_end() {
        let sessions = sessions(10);
        let id = new_session(&sessions, 1, 0);
        let context = sessions.open(id, 1, CLIENT, vec![], &[], 0).expect("the session");
        let mut failed = result(0, 0, b"");
        failed.1.error_code = ErrorCode::KafkaStorageError.code();
        assert_eq!(sessions.close(&context, vec![failed], 0).1.len(), 1);
        let context = sessions.open(id, 2, CLIENT, vec![], &[], 0).expect("the session");
        assert_eq!(sessions.close(&context, vec![result(0, 0, b"")], 0).1.len(), 1);
    }

    #[test]
    fn forgotten_partitions_leave_and_an_empty_session_ends() {
        let sessions = sessions(10);
        let id = new_session(&sessions, 3, 0);
        let gone = |partition| (TopicKey::Name("t".into()), partition);
        let context = sessions.open(id, 1, CLIENT, vec![], &[gone(1)], 0).expect("the session");
        assert_eq!(context.wanted.iter().map(|wanted| wanted.partition).collect::<Vec<_>>(), [0, 2]);
        sessions.open(id, 2, CLIENT, vec![], &[gone(0), gone(2)], 0).expect("the session");
        assert_eq!(sessions.open(id, 3, CLIENT, vec![], &[], 0).err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn wrong_ids_epochs_and_topic_forms_are_refused() {
        let sessions = sessions(10);
        let id = new_session(&sessions, 1, 0);
        assert_eq!(sessions.open(id ^ 1, 1, CLIENT, vec![], &[], 0).err(), Some(ErrorCode::FetchSessionIdNotFound));
        assert_eq!(sessions.open(id, 2, CLIENT, vec![], &[], 0).err(), Some(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(
            sessions.open(id, 1, SessionTerms { uses_topic_ids: true, ..CLIENT }, vec![], &[], 0).err(),
            Some(ErrorCode::FetchSessionTopicIdError)
        );
        sessions.open(id, -1, CLIENT, vec![], &[], 0).expect("closing");
        assert_eq!(sessions.open(id, 1, CLIENT, vec![], &[], 0).err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_full_cache_gives_no_session_until_one_is_stale_or_smaller() {
        let sessions = sessions(1);
        let first = new_session(&sessions, 2, 0);
        assert_eq!(new_session(&sessions, 9, 1), 0);
        assert_ne!(new_session(&sessions, 9, EVICTION_MS + 1), 0);
        assert_eq!(sessions.open(first, 1, CLIENT, vec![], &[], 0).err(), Some(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn followers_replace_clients_and_not_the_reverse() {
        let sessions = sessions(1);
        let follower = || SessionTerms { is_privileged: true, ..CLIENT };
        let client = new_session(&sessions, 9, 0);
        assert_ne!(client, 0);
        let first = new_session_of(follower(), &sessions, 1, 1);
        assert_ne!(first, 0);
        assert_eq!(sessions.open(client, 1, CLIENT, vec![], &[], 1).err(), Some(ErrorCode::FetchSessionIdNotFound));
        sessions.open(first, 1, follower(), vec![], &[], EVICTION_MS).expect("the follower's session");
        assert_eq!(new_session(&sessions, 9, EVICTION_MS + 2), 0);
        assert_ne!(new_session_of(follower(), &sessions, 9, EVICTION_MS + 2), 0);
    }
}
