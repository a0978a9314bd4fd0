//! Incremental fetch sessions (KIP-227). A consumer names its partitions once. Its later requests
//! contain only what has changed, and the responses contain only partitions with updates. Sources:
//! `FetchManager`, `FetchSession`, `FetchContext`.
//!
//! Invariants:
//! - There are at most `max.incremental.fetch.session.cache.slots` sessions. A client that gets
//!   none names all partitions in every request.
//! - The session epoch detects a repeated or lost request (INVALID_FETCH_SESSION_EPOCH).
//! - A partition that returned records moves to the back. So a starved one reaches the front, the
//!   only position from which a batch above the limits is sent (KIP-74).
//! - A partition is *awake* or *idle*, and requests read only awake ones. It goes idle when the
//!   reader has caught up. It wakes when it changes, when a request names it, and when the
//!   [`ReaderProperties`] changes.
//! - Only a session's latest request collects changed partitions or marks partitions idle.
//!
//! Differs: Kafka reads all partitions of a session for each request.
//!
//! Differs: a follower request with [`INTERRUPT_FETCH_EPOCH`] is rejected as in Kafka, but also
//! completes the session's pending fetch. This is safe, because a fetch may always return early.
//!
//! Differs: with an authorizer, only the principal that created a session can continue or close it.
//! No session is created for a request with an overlong topic name.
//!
//! Lock order: the map of sessions, or a partition's state and followers; then one session; then
//! its dirty partitions.
//!
//! # Idle partitions
//! An idle partition has a watch (`replication/waiters/dirty_partitions.rs`) among its waiters, and
//! the session skips it until the watch fires. A follower's fetcher sends only the partitions whose
//! position has changed. So code that changes what a fetch returns must wake the partition's
//! waiters.
//!
//! This is how a session detects each event that reading every partition would detect:
//!
//! - Records, a new high watermark or a new last stable offset: the partition wakes its waiters. A
//!   new high watermark does not wake followers, so for them a partition becomes idle only when the
//!   high watermark has reached the log end.
//! - A new leader, leader epoch or ISR, a deleted topic, an offline, moved or truncated log, or
//!   DeleteRecords: the partition wakes its waiters.
//! - A log start that retention has moved: the log records the change, and the broker wakes the
//!   waiters within a second.
//! - An error, a preferred read replica, a remote read, or records that a limit, a throttle or a
//!   quota has held back: the partition does not become idle.
//! - A follower that may join the ISR: the partition becomes idle only for a follower in the ISR,
//!   and only while no change of the ISR is pending.
//! - A follower that is still caught up: each request of its session counts as a fetch of the idle
//!   partitions (`replication/leader/idle_followers.rs`), so its lag counts from the last request
//!   before a write.
//! - Changed ACLs, another rack or isolation level, or a new broker epoch: all partitions of the
//!   session wake.
//! - A change between the read and the watch: the wake-up counter differs, so the watch fires at
//!   once.
//! - A change that wakes no waiter: each partition is read every five to ten minutes, a few with
//!   each request.

use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_log::storage::log::FetchIsolation;
use ottla_replication::leader_session::INTERRUPT_FETCH_EPOCH;
use ottla_replication::waiters::Waiter;
use ottla_replication::waiters::dirty_partitions::{DirtyPartitions, Watch, WatchGuard};
use ottla_security::principal::Principal;
use ottla_wire::common::lookup_map::LookupMap;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use parking_lot::{Mutex, MutexGuard};

const NO_SESSION: i32 = 0;
/// The session epoch that requests a new session.
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a sessionless fetch. It also closes the given session.
const FINAL_EPOCH: i32 = -1;
/// A session unused for this long can be evicted by any new session. A session older than this can
/// also be evicted by a larger one.
const EVICTION_AGE_MS: u64 = 120_000;
/// An upper bound on topic name length. Requests with longer names get no session, because the name
/// would be hashed once per partition under the cache lock.
const MAX_NAME_BYTES: usize = 255;
/// Idle partitions are re-read once per this interval (up to twice as long), a few per request.
/// This bounds the delay after a change without a wake-up, such as a direct write to the log.
const IDLE_REREAD_INTERVAL_MS: u64 = 300_000;

/// Identifies a topic in a Fetch request: by id since version 13, by name in older versions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicKey {
    Id(Uuid),
    Name(Arc<str>),
}

/// The fetch parameters for one partition.
#[derive(Clone, Debug)]
pub struct PartitionFetch {
    pub(crate) topic: TopicKey,
    pub partition: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) fetch_offset: i64,
    pub(crate) last_fetched_epoch: i32,
    /// The follower's log start offset, or -1 for a consumer.
    pub(crate) log_start_offset: i64,
    pub(crate) max_bytes: i32,
    /// The partition's index in its session, which sets it. It saves a lookup by name or id.
    pub(crate) session_index: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct SessionParams {
    pub(crate) uses_topic_ids: bool,
    /// Whether this is a follower's session, which can evict client sessions but not vice versa.
    pub(crate) is_privileged: bool,
    /// The only principal that may use the session, if there is an authorizer.
    pub(crate) owner: Option<Arc<Principal>>,
    pub(crate) reader: ReaderProperties,
}

/// The properties of a reader that affect the result of a read, apart from the byte limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReaderProperties {
    pub(crate) isolation: FetchIsolation,
    /// The follower's broker id and broker epoch, or `None` for a consumer.
    pub(crate) follower: Option<(i32, i64)>,
    /// The follower's registered broker epoch, or `None` if it is fenced.
    pub(crate) registered_epoch: Option<i64>,
    /// The client can read from followers.
    pub(crate) reads_followers: bool,
    /// The rack and listener of a client that wants to read from a replica in its rack.
    pub(crate) place: Option<(String, Arc<str>)>,
    /// The version of the ACLs and the client's host, if there is an authorizer.
    pub(crate) rights: Option<(u64, IpAddr)>,
}

/// The partitions that a request must read, and its session.
#[derive(Debug)]
pub struct FetchContext {
    pub wanted: Vec<PartitionFetch>,
    kind: SessionKind,
}

impl FetchContext {
    /// Returns the session id, or 0 for a full fetch request.
    pub(crate) fn session_id(&self) -> i32 {
        match &self.kind {
            SessionKind::Sessionless | SessionKind::WantsSession(_) => NO_SESSION,
            SessionKind::Incremental(session, _) => session.lock().id,
        }
    }

    /// Returns whether this is an incremental fetch, whose session may have partitions not in
    /// `wanted`.
    pub(crate) fn is_incremental(&self) -> bool {
        matches!(self.kind, SessionKind::Incremental(..))
    }

    /// Registers `waiter` to be woken when an idle partition changes.
    pub(crate) fn wake_on_change(&self, waiter: &Arc<Waiter>) {
        if let Some(session) = self.kind.session() {
            session.dirty.send_to(waiter);
        }
    }

    /// Adds newly changed session partitions to `wanted`. Returns whether to respond immediately.
    pub(crate) fn take_changed(&mut self) -> bool {
        let Some(mut session) = self.kind.session() else {
            return false;
        };
        for at in session.dirty.take() {
            self.wanted.extend(session.wake(at).cloned());
        }
        session.dirty.take_respond_now_flag()
    }

    /// Marks a partition idle until the returned watch fires. Call after [`FetchSessions::close`].
    pub(crate) fn rest(&self, wanted: &PartitionFetch) -> Option<Arc<Watch>> {
        let mut session = self.kind.session()?;
        let at = session.index_of(wanted)?;
        let guard = session.dirty.watch(at);
        let watch = guard.watch();
        session.partitions[at].as_mut()?.watch = Some(guard);
        Some(watch)
    }
}

#[derive(Debug)]
enum SessionKind {
    Sessionless,
    WantsSession(Box<SessionParams>),
    /// The session, and its epoch after this request.
    Incremental(Arc<Mutex<FetchSession>>, i32),
}

impl SessionKind {
    /// Returns the session that the request continues, unless a later request has arrived.
    fn session(&self) -> Option<MutexGuard<'_, FetchSession>> {
        let SessionKind::Incremental(session, epoch) = self else {
            return None;
        };
        Some(session.lock()).filter(|session| session.epoch == *epoch)
    }
}

#[derive(Debug)]
struct FetchSession {
    id: i32,
    epoch: i32,
    uses_topic_ids: bool,
    is_privileged: bool,
    reader: ReaderProperties,
    /// A removed partition leaves `None`, because watches refer to partitions by index.
    partitions: Vec<Option<CachedPartition>>,
    /// The position of each partition in `partitions`.
    index: LookupMap<(TopicKey, i32), usize>,
    /// The highest read-order number assigned so far.
    last_read_order: u64,
    /// The indexes of all awake partitions. Between requests it may contain stale entries.
    awake: Vec<usize>,
    dirty: Arc<DirtyPartitions>,
    /// When the periodic re-read of idle partitions last ran, and the index where it resumes.
    swept_ms: u64,
    sweep_at: usize,
}

#[derive(Debug)]
struct CachedPartition {
    wanted: PartitionFetch,
    /// The sort key that determines the order in which partitions are read.
    turn: u64,
    /// The last value sent to the client, or -1 after an error, so that recovery is reported too.
    high_watermark: i64,
    log_start_offset: i64,
    /// The subscription to the partition's changes. Set only while the partition is idle.
    watch: Option<WatchGuard>,
}

#[derive(Debug)]
struct SessionSlot {
    session: Arc<Mutex<FetchSession>>,
    created_ms: u64,
    last_used_ms: u64,
    is_privileged: bool,
    owner: Option<Arc<Principal>>,
    size: usize,
}

#[derive(Debug)]
pub struct FetchSessions {
    max_sessions: usize,
    state: Mutex<SessionCache>,
}

#[derive(Debug)]
struct SessionCache {
    slots: LookupMap<i32, SessionSlot>,
    random: Random,
    evictions: u64,
}

impl FetchSessions {
    pub fn new(max_sessions: usize, random: Random) -> FetchSessions {
        FetchSessions {
            max_sessions,
            state: Mutex::new(SessionCache {
                slots: LookupMap::default(),
                random,
                evictions: 0,
            }),
        }
    }

    /// Returns the number of sessions and the number of partitions in them.
    pub fn size(&self) -> (usize, usize) {
        let state = self.state.lock();
        (
            state.slots.len(),
            state.slots.values().map(|slot| slot.size).sum(),
        )
    }

    pub fn evictions(&self) -> u64 {
        self.state.lock().evictions
    }

    /// Looks up and updates a request's fetch session. `requested` lists the partitions in the
    /// request, and `forgotten` lists the partitions to remove from the session.
    pub(crate) fn open(
        &self,
        session_id: i32,
        epoch: i32,
        params: SessionParams,
        requested: Vec<PartitionFetch>,
        forgotten: &[(TopicKey, i32)],
        now_ms: u64,
    ) -> Result<FetchContext, ErrorCode> {
        let mut topics = requested
            .iter()
            .map(|wanted| &wanted.topic)
            .chain(forgotten.iter().map(|(topic, _)| topic));
        let names_fit = !topics
            .any(|topic| matches!(topic, TopicKey::Name(name) if name.len() > MAX_NAME_BYTES));

        // A full fetch closes the session that it names.
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            if session_id != NO_SESSION
                && let Entry::Occupied(slot) = self.state.lock().slots.entry(session_id)
                && slot.get().owner == params.owner
            {
                slot.remove();
            }

            let kind = if epoch == FINAL_EPOCH || !names_fit {
                SessionKind::Sessionless
            } else {
                SessionKind::WantsSession(Box::new(params))
            };
            return Ok(FetchContext {
                wanted: requested,
                kind,
            });
        }

        let mut state = self.state.lock();
        let slot = state
            .slots
            .get_mut(&session_id)
            .filter(|slot| names_fit && slot.owner == params.owner)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let shared = Arc::clone(&slot.session);
        let mut session = shared.lock();

        if session.epoch != epoch {
            // A follower sends this invalid epoch to complete its own waiting fetch at once.
            if epoch == INTERRUPT_FETCH_EPOCH
                && params.is_privileged
                && session.reader.follower == params.reader.follower
            {
                session.dirty.hurry();
            }
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }

        if session.uses_topic_ids != params.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        session.update(&requested, forgotten);
        if session.index.is_empty() {
            state.slots.remove(&session_id);
            return Ok(FetchContext {
                wanted: requested,
                kind: SessionKind::Sessionless,
            });
        }

        slot.last_used_ms = now_ms;
        slot.size = session.index.len();
        drop(state);
        session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        let wanted = session.begin_request(params, now_ms);
        let next_epoch = session.epoch;
        drop(session);
        Ok(FetchContext {
            wanted,
            kind: SessionKind::Incremental(shared, next_epoch),
        })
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
            SessionKind::Sessionless => (NO_SESSION, results),
            SessionKind::WantsSession(params) => {
                let id = self.create(
                    &context.wanted,
                    &results,
                    SessionParams::clone(params),
                    now_ms,
                );
                (id, results)
            }
            SessionKind::Incremental(session, _) => {
                let mut session = session.lock();
                let mut wanted = context.wanted.iter();
                results.retain(|(_, data)| {
                    let at = wanted.next().and_then(|wanted| session.index_of(wanted));
                    at.is_none_or(|at| session.must_respond(at, data))
                });
                (session.id, results)
            }
        }
    }

    /// Creates a session. Returns 0 if the cache is full.
    fn create(
        &self,
        wanted: &[PartitionFetch],
        results: &[(TopicKey, PartitionData)],
        params: SessionParams,
        now_ms: u64,
    ) -> i32 {
        let SessionParams {
            uses_topic_ids,
            is_privileged,
            owner,
            reader,
        } = params;
        if self.max_sessions == 0 {
            return NO_SESSION;
        }

        let mut state = self.state.lock();
        if state.slots.len() >= self.max_sessions
            && !state.evict(is_privileged, wanted.len(), now_ms)
        {
            return NO_SESSION;
        }

        let id = loop {
            // 31 random bits, so that the id is not negative.
            let id = (state.random.next_u64() >> 33) as i32;
            if id != NO_SESSION && !state.slots.contains_key(&id) {
                break id;
            }
        };

        let mut session = FetchSession {
            id,
            epoch: 1,
            uses_topic_ids,
            is_privileged,
            reader,
            partitions: Vec::new(),
            index: LookupMap::default(),
            last_read_order: 0,
            awake: Vec::new(),
            dirty: Arc::default(),
            swept_ms: now_ms,
            sweep_at: 0,
        };
        session.update(wanted, &[]);

        for (topic, data) in results {
            if let Some(&at) = session.index.get(&(topic.clone(), data.partition_index)) {
                session.must_respond(at, data);
            }
        }

        let size = session.index.len();
        state.slots.insert(
            id,
            SessionSlot {
                session: Arc::new(Mutex::new(session)),
                created_ms: now_ms,
                last_used_ms: now_ms,
                is_privileged,
                owner,
                size,
            },
        );

        id
    }
}

impl SessionCache {
    /// Evicts a session for a new one with `size` partitions. Returns false if no session is
    /// evictable. Source: `FetchSessionCacheShard.tryEvict`.
    fn evict(&mut self, is_privileged: bool, size: usize, now_ms: u64) -> bool {
        let least_recently_used = self
            .slots
            .iter()
            .min_by_key(|(_, slot)| slot.last_used_ms)
            .map(|(&id, slot)| (id, slot.last_used_ms));

        let victim = match least_recently_used {
            Some((id, last_used_ms)) if now_ms.saturating_sub(last_used_ms) > EVICTION_AGE_MS => {
                Some(id)
            }
            _ => {
                // No session is stale. Evict the least valuable one that may be replaced, if the
                // new one is worth more.
                let is_old =
                    |slot: &SessionSlot| now_ms.saturating_sub(slot.created_ms) > EVICTION_AGE_MS;
                let worth = |slot: &SessionSlot| (slot.is_privileged, slot.size);
                let removable = self
                    .slots
                    .iter()
                    .filter(|(_, slot)| is_old(slot) || is_privileged && !slot.is_privileged);
                let least = removable.min_by_key(|(_, slot)| worth(slot));
                least
                    .filter(|(_, slot)| worth(slot) < (is_privileged, size))
                    .map(|(&id, _)| id)
            }
        };

        let evicted = victim.is_some_and(|id| self.slots.remove(&id).is_some());
        self.evictions += u64::from(evicted);
        evicted
    }
}

impl FetchSession {
    /// Returns the index of a partition that a request has read, unless a later request has removed
    /// or moved it.
    fn index_of(&self, wanted: &PartitionFetch) -> Option<usize> {
        let at = wanted.session_index;
        let known = &self.partitions.get(at)?.as_ref()?.wanted;
        (known.partition == wanted.partition && known.topic == wanted.topic).then_some(at)
    }

    /// Applies an incremental request: adds or changes `requested`, and removes `forgotten`.
    fn update(&mut self, requested: &[PartitionFetch], forgotten: &[(TopicKey, i32)]) {
        for wanted in requested {
            let at = *self
                .index
                .entry((wanted.topic.clone(), wanted.partition))
                .or_insert(self.partitions.len());
            let wanted = PartitionFetch {
                session_index: at,
                ..wanted.clone()
            };

            match self.partitions.get_mut(at).and_then(Option::as_mut) {
                Some(cached) => {
                    cached.wanted = wanted;
                    self.wake(at);
                }
                None => {
                    self.last_read_order += 1;
                    let turn = self.last_read_order;
                    let cached = CachedPartition {
                        wanted,
                        turn,
                        high_watermark: -1,
                        log_start_offset: -1,
                        watch: None,
                    };
                    self.partitions.push(Some(cached));
                    self.awake.push(at);
                }
            }
        }

        for key in forgotten {
            if let Some(at) = self.index.remove(key) {
                self.partitions[at] = None;
            }
        }

        // Forgotten partitions leave empty slots. Compact once they are the majority.
        if self.partitions.len() > 2 * self.index.len() {
            self.compact_partitions();
        }
    }

    /// Removes the empty slots from `partitions`. Indexes change, so every partition is woken.
    fn compact_partitions(&mut self) {
        self.partitions.retain(Option::is_some);
        for (at, cached) in self.partitions.iter_mut().flatten().enumerate() {
            cached.watch = None;
            cached.wanted.session_index = at;
            self.index
                .insert((cached.wanted.topic.clone(), cached.wanted.partition), at);
        }
        self.awake = (0..self.partitions.len()).collect();
    }

    /// Wakes the partition at this index, and returns it if it was idle.
    fn wake(&mut self, at: usize) -> Option<&PartitionFetch> {
        let cached = self.partitions.get_mut(at)?.as_mut()?;
        drop(cached.watch.take()?);
        self.awake.push(at);
        Some(&cached.wanted)
    }

    /// Returns the partitions that a request must read, in read order.
    fn begin_request(&mut self, params: SessionParams, now_ms: u64) -> Vec<PartitionFetch> {
        let count = self.partitions.len();
        // Wake idle partitions in turn, as many as it takes to re-read all once per interval.
        let mut due_count = (now_ms
            .saturating_sub(self.swept_ms)
            .min(IDLE_REREAD_INTERVAL_MS)
            * count as u64
            / IDLE_REREAD_INTERVAL_MS) as usize;

        if self.reader != params.reader || self.is_privileged != params.is_privileged {
            self.reader = params.reader;
            self.is_privileged = params.is_privileged;
            due_count = count;
        }

        if due_count > 0 {
            for at in self.sweep_at..self.sweep_at + due_count {
                self.wake(at % count);
            }
            (self.swept_ms, self.sweep_at) = (now_ms, (self.sweep_at + due_count) % count);
        }

        // Recorded last, so that the fetch time is not credited to a partition whose read may fail.
        self.dirty.note_fetch(now_ms);
        for at in self.dirty.take() {
            self.wake(at);
        }

        self.awake.retain(|&at| {
            self.partitions[at]
                .as_ref()
                .is_some_and(|cached| cached.watch.is_none())
        });
        self.awake
            .sort_unstable_by_key(|&at| self.partitions[at].as_ref().map(|cached| cached.turn));
        self.awake.dedup();

        let mut wanted = Vec::with_capacity(self.awake.len());
        wanted.extend(
            self.awake
                .iter()
                .filter_map(|&at| self.partitions[at].as_ref())
                .map(|cached| cached.wanted.clone()),
        );
        wanted
    }

    /// Returns whether the response must include the partition. If it has records, moves it last.
    fn must_respond(&mut self, at: usize, data: &PartitionData) -> bool {
        let Some(cached) = &mut self.partitions[at] else {
            return true;
        };
        if has_records(data) {
            self.last_read_order += 1;
            cached.turn = self.last_read_order;
        }
        cached.must_respond(data)
    }
}

impl CachedPartition {
    /// Returns whether the response must include this partition, and caches the values sent.
    fn must_respond(&mut self, data: &PartitionData) -> bool {
        let mut has_update = has_records(data)
            || data.preferred_read_replica >= 0
            || data.diverging_epoch.epoch >= 0;
        if self.high_watermark != data.high_watermark {
            self.high_watermark = data.high_watermark;
            has_update = true;
        }
        if self.log_start_offset != data.log_start_offset {
            self.log_start_offset = data.log_start_offset;
            has_update = true;
        }
        if data.error_code != ErrorCode::None.code() {
            // Invalidate the cached value, so that the recovery is reported too.
            self.high_watermark = -1;
            has_update = true;
        }
        has_update
    }
}

fn has_records(data: &PartitionData) -> bool {
    data.records
        .as_ref()
        .is_some_and(|records| !records.is_empty())
}

#[cfg(test)]
mod tests;
