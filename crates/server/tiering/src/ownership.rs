//! Checks that this cluster owns the object store before modifying it or deleting local copies of
//! uploaded segments. [`ottla_tiered_storage::marker`] defines the rules.

pub(super) mod clone_detection;
mod takeover;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_log::storage::log::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_object_storage::Condition;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::ends::RestoredEnd;
use ottla_tiered_storage::backup::plan::{RestorePlan, check_encryption_keys, is_restored};
use ottla_tiered_storage::marker::{
    self, DeletedTopic, MarkerState, OwnerLog, OwnerMarker, OwnerRecord, OwnerStatus,
};
use ottla_tiered_storage::records::OWNER_TOPIC;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Record;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::takeover::TAKEOVER_CONFIG;
use super::internal_topics::{Cursor, FetchResult, InternalTopics};
use super::{Key, Tiering, TieringError, new_id};

const TOPIC_CONFIGS: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("retention.ms", "-1"),
    ("segment.bytes", "1048576"),
];
/// The limit on ownership marker reads per check. A first claim needs three, and races add more.
const MAX_MARKER_READS: usize = 8;
/// How often an idle cluster renews its ownership token, capped at `remote.log.sweep.interval.ms`.
const IDLE_RENEWAL_MS: u64 = 600_000;

pub(super) struct Ownership {
    topics: InternalTopics,
    cluster_id: String,
    /// The number of ownership checks started.
    checks: AtomicU64,
    state: tokio::sync::Mutex<State>,
    problem: Mutex<Option<(String, Instant)>>,
}

#[derive(Default)]
struct State {
    notes: OwnerLog,
    has_checked_keys: bool,
    /// The id of the owner topic that was read, and the read position.
    read: Option<(Uuid, Cursor)>,
    /// The sequence number and result of the last read-only check and of the last claiming check.
    results: [Option<(u64, Result<(), TieringError>)>; 2],
    /// An ownership token whose write to the store may have failed. Retries reuse it, so that a
    /// long outage does not evict the store's current token from the owner topic.
    unwritten: Option<Uuid>,
    renewed_at: Option<Instant>,
}

fn parse_owner_record(record: Record) -> OwnerRecord {
    let string = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    OwnerRecord {
        key: record.key.map(string).unwrap_or_default(),
        value: record.value.map(string),
    }
}

impl Ownership {
    pub(super) fn new(topics: InternalTopics, cluster_id: String) -> Ownership {
        Ownership {
            topics,
            cluster_id,
            checks: AtomicU64::new(0),
            state: tokio::sync::Mutex::default(),
            problem: Mutex::default(),
        }
    }

    /// Returns the last failure, unless it is older than the retry `interval`.
    pub(super) fn problem(&self, interval: Duration) -> Option<String> {
        self.problem
            .lock()
            .clone()
            .filter(|(_, at)| at.elapsed() < 2 * interval + Duration::from_secs(60))
            .map(|(problem, _)| problem)
    }

    /// Applies the unread records of `__remote_log_owner` to `state`, which is reset first if the
    /// topic was created, deleted or replaced.
    async fn read_owner_records(&self, state: &mut State) -> Result<(), TieringError> {
        let topic = self.topics.topic(OWNER_TOPIC).ok();
        if state.read.map(|(id, _)| id) != topic.as_ref().map(|topic| topic.id) {
            *state = State {
                read: topic.as_ref().map(|topic| (topic.id, Cursor::new(0, 0))),
                ..State::default()
            };
        }

        let (Some(topic), Some((_, cursor))) = (topic, &mut state.read) else {
            return Ok(());
        };
        let end_offset = self.topics.offset(&topic, 0, LATEST_TIMESTAMP).await?;
        while cursor.next_offset != end_offset {
            match self
                .topics
                .fetch(&topic, &[*cursor], false)
                .await?
                .swap_remove(0)?
            {
                FetchResult::Records { bytes, .. } if bytes.is_empty() => break,
                FetchResult::Records { bytes, .. } => {
                    let read = cursor.advance(&bytes, &mut |record| {
                        state.notes.apply(&parse_owner_record(record))
                    });
                    read.map_err(|error| format!("{OWNER_TOPIC} cannot be read: {error}"))?;
                }
                // After a truncation, keep the tokens already read. The next claim writes a new one
                // for all brokers.
                FetchResult::Truncated => {
                    *cursor =
                        Cursor::new(0, self.topics.offset(&topic, 0, EARLIEST_TIMESTAMP).await?)
                }
            }
        }

        Ok(())
    }
}

/// Renews the ownership token while idle. A block-level clone looks like a restart, and can detect
/// the running original only by a token newer than its own.
pub(super) async fn renew_while_idle(tiering: Arc<Tiering>) {
    let mut previous_failed = false;
    loop {
        let idle = Duration::from_millis(
            tiering
                .setting("remote.log.sweep.interval.ms")
                .min(IDLE_RENEWAL_MS),
        );
        tokio::time::sleep(if previous_failed {
            tiering.interval()
        } else {
            idle.max(tiering.interval())
        })
        .await;

        let leads = tiering
            .replicas
            .partition(OWNER_TOPIC, 0)
            .is_ok_and(|partition| partition.is_leader());
        let renewed = if leads {
            tiering.owns_bucket().await
        } else {
            Ok(())
        };

        if let (Err(cause), true) = (&renewed, previous_failed) {
            tiering
                .warnings
                .warn_limited("this cluster cannot confirm that it owns the store", cause);
        }
        previous_failed = renewed.is_err();
    }
}

impl Tiering {
    /// Fails unless this cluster owns the store, claiming it if free. Call before each change.
    pub async fn owns_bucket(&self) -> Result<(), TieringError> {
        self.check_store(true).await
    }

    /// Returns where this cluster's restore, if any, has ended a partition. Check the store first,
    /// because the plan is read only once.
    pub(super) async fn restored_end(&self, key: Key) -> Result<RestoredEnd, TieringError> {
        if !is_restored(&self.replicas.image()) {
            return Ok(RestoredEnd::default());
        }

        let store = Store::new(self.storage().clone());
        let load = RestorePlan::load_ends(&store, &self.ownership.cluster_id);
        let ends = self.restored_ends.get_or_try_init(|| load).await;
        Ok(ends?.of(key))
    }

    /// Checks store ownership during shutdown. The last running broker is below min ISR, so it can
    /// neither renew the token nor query the owner topic's end offset.
    pub async fn still_owns_bucket(&self) -> Result<(), TieringError> {
        if marker::owner(self.storage()).await?.is_none() {
            return self.owns_bucket().await;
        }
        self.read_own_replica().await?;
        self.check_store(false).await?;
        self.check_not_a_clone(&mut *self.ownership.state.lock().await)
            .await
    }

    /// Reads the unread ownership records of the local replica. Even uncommitted tokens are ours.
    async fn read_own_replica(&self) -> Result<(), TieringError> {
        let Some(partition) = self
            .replicas
            .partition(OWNER_TOPIC, 0)
            .ok()
            .filter(|partition| !partition.is_stalled())
        else {
            return Ok(());
        };

        let Ok(log) = partition.log() else {
            return Ok(());
        };

        let mut state = self.ownership.state.lock().await;
        let Some((_, mut cursor)) = state.read.filter(|(id, _)| *id == partition.topic_id()) else {
            return Ok(());
        };

        while cursor.next_offset < log.log_end_offset() {
            let log = Arc::clone(&log);
            let offset = cursor.next_offset;
            let bytes = self
                .limits
                .on_disk(move || log.read_verified(offset, 1 << 20))
                .await?;
            cursor.advance(&bytes, &mut |record| {
                state.notes.apply(&parse_owner_record(record))
            })?;
            if cursor.next_offset <= offset {
                break;
            }
        }

        Ok(())
    }

    /// Checks store ownership. Concurrent callers share a check only if it starts after they call.
    /// With `claims`, also writes or renews the marker.
    pub(super) async fn check_store(&self, claims: bool) -> Result<(), TieringError> {
        let ownership = &self.ownership;
        let begun_before = ownership.checks.load(Ordering::Acquire);
        let mut state = ownership.state.lock().await;
        if let Some((_, result)) = state.results[usize::from(claims)]
            .as_ref()
            .filter(|(number, _)| *number >= begun_before)
        {
            return result.clone();
        }

        let number = ownership.checks.fetch_add(1, Ordering::AcqRel);
        let result = Box::pin(self.check_marker(&mut state, claims)).await;
        let previous_failed = matches!(
            state.results[usize::from(claims)].replace((number, result.clone())),
            Some((_, Err(_)))
        );
        // Report a problem only after two failures in a row.
        *ownership.problem.lock() = result
            .clone()
            .err()
            .filter(|_| previous_failed)
            .map(|problem| (problem.to_string(), Instant::now()));
        result
    }

    /// Fails if the store's marker is another cluster's, unless a takeover is requested. With
    /// `claims`, also writes or renews the marker. After each write the loop reads it again.
    async fn check_marker(&self, state: &mut State, claims: bool) -> Result<(), TieringError> {
        let ownership = &self.ownership;
        if state.notes.store_id.is_none() {
            ownership.read_owner_records(state).await?;
        }

        if claims && state.notes.store_id.is_none() {
            self.prepare_first_claim().await?;
        }

        let mut first_found = None;
        for _ in 0..MAX_MARKER_READS {
            let store_id = state.notes.store_id;
            let (found, condition) = marker::read(self.storage()).await?;
            if state.notes.judge(&found, &ownership.cluster_id) != OwnerStatus::Ours {
                ownership.read_owner_records(state).await?;
            }

            let has_changed = *first_found.get_or_insert_with(|| found.clone()) != found;
            let verdict = match state.notes.judge(&found, &ownership.cluster_id) {
                OwnerStatus::Free
                    if found == MarkerState::Nothing && is_restored(&self.replicas.image()) =>
                {
                    OwnerStatus::Foreign {
                        reason:
                            "is missing, so this cluster was restored from another bucket or prefix"
                                .to_owned(),
                        code: ownership.cluster_id.clone(),
                    }
                }
                verdict => verdict,
            };

            if !state.has_checked_keys
                && !matches!(verdict, OwnerStatus::Foreign { .. })
                && is_restored(&self.replicas.image())
            {
                check_encryption_keys(&Store::new(self.storage().clone()), &ownership.cluster_id)
                    .await?;
                state.has_checked_keys = true;
            }

            if claims && !matches!(verdict, OwnerStatus::Foreign { .. }) {
                self.check_not_a_clone(state).await?;
            }

            match (verdict, found) {
                // Another broker has made the first claim since the marker was read.
                _ if state.notes.store_id != store_id => {}
                (OwnerStatus::Ours | OwnerStatus::Free, _) if !claims => return Ok(()),
                (OwnerStatus::Ours, MarkerState::Marker(marker)) if store_id.is_none() => {
                    self.note(state, OwnerRecord::from_store_id(marker.store_id, new_id()))
                        .await?
                }
                // A broker of this cluster has written the marker since the first read.
                (OwnerStatus::Ours, _) if has_changed => {
                    state.unwritten = None;
                    state.renewed_at = Some(Instant::now());
                    return Ok(());
                }
                (OwnerStatus::Ours, _)
                    if state
                        .renewed_at
                        .is_some_and(|at| at.elapsed() < self.interval()) =>
                {
                    return Ok(());
                }
                // An earlier write that seemed to fail has succeeded.
                (OwnerStatus::Ours, MarkerState::Marker(marker))
                    if state.unwritten == Some(marker.token) =>
                {
                    state.unwritten = None
                }
                (OwnerStatus::Ours | OwnerStatus::Free, _) => self.claim(state, condition).await?,
                (OwnerStatus::Foreign { reason, code }, found) => {
                    let url = marker::url(self.storage());
                    if !self.is_takeover_requested(&code) {
                        return Err(format!(
                            "the marker {url} {reason}; correct the store's settings, or, if no \
                             other cluster uses this store, set the broker config \
                             {TAKEOVER_CONFIG}={code}"
                        )
                        .into());
                    }

                    self.prepare_takeover(&state.notes, &found).await?;
                    tracing::warn!(
                        "this cluster takes the store over, as {TAKEOVER_CONFIG} asks, although \
                         {url} {reason}"
                    );
                    self.record_locations(state).await?;
                    self.claim(state, condition).await?;
                }
            }
        }

        Err(format!(
            "the remote store did not persist the write to {}",
            marker::url(self.storage())
        )
        .into())
    }

    /// Initializes a directory store, which listing requires, if this cluster has never claimed a
    /// store.
    pub(super) async fn create_store_if_unused(&self) -> Result<(), TieringError> {
        let image = self.replicas.image();
        if image.topics.topic(OWNER_TOPIC).is_some()
            || is_restored(&image)
            || self.storage().bucket().check().await.is_ok()
        {
            return Ok(());
        }
        self.prepare_first_claim().await
    }

    /// Verifies the store by its segments, as a cluster tiered by Apache Kafka has no marker.
    async fn prepare_first_claim(&self) -> Result<(), TieringError> {
        let mut problem = None;
        for segment in self.tier.lists.samples(&self.replicas.image())? {
            let Err(error) = self.storage().confirm(&segment).await else {
                return Ok(());
            };
            let message = format!(
                "this broker may have another bucket or prefix than its cluster has used: {error}"
            );
            problem = Some(TieringError::from(error).explained(message));
        }
        match problem {
            Some(problem) => Err(problem),
            None => self
                .storage()
                .bucket()
                .create()
                .await
                .map_err(TieringError::from),
        }
    }

    /// Records a new token in `__remote_log_owner`, unless one still awaits its marker, and then
    /// writes the marker with that token under `condition`.
    async fn claim(&self, state: &mut State, condition: Condition) -> Result<(), TieringError> {
        let store_id = state.notes.store_id;
        let token = state.unwritten.unwrap_or_else(new_id);
        if state.unwritten.is_none() {
            let offset = state.read.map_or(0, |(_, cursor)| cursor.next_offset);
            self.note(
                state,
                OwnerRecord::from_token(self.broker_id(), offset, token),
            )
            .await?;
            state.unwritten = Some(token);
        }

        self.vouch_for_others(state).await?;

        // Derive the id from the URL, so that racing brokers agree even without conditional writes.
        let by_url = || {
            Uuid::from_u128(
                1 << 64 | u128::from(crc32c::crc32c(marker::url(self.storage()).as_bytes())),
            )
        };
        let marker = OwnerMarker {
            cluster_id: self.ownership.cluster_id.clone(),
            store_id: store_id.unwrap_or_else(by_url),
            token,
        };
        marker::write(self.storage(), &marker, condition)
            .await
            .map_err(TieringError::from)
    }

    /// Appends a record to `__remote_log_owner`, creating the topic if needed, and reads it back
    /// into `state`.
    async fn note(&self, state: &mut State, note: OwnerRecord) -> Result<(), TieringError> {
        let topics = &self.ownership.topics;
        topics
            .create(OWNER_TOPIC, 1, &self.tier.settings, &TOPIC_CONFIGS)
            .await?;
        let topic = topics.topic(OWNER_TOPIC)?;
        topics
            .append(
                &topic,
                0,
                &[(Some(note.key.into()), note.value.map(Bytes::from))],
            )
            .await?;
        self.ownership.read_owner_records(state).await
    }

    /// Returns the deleted topics whose objects may still be in the store.
    pub(super) async fn deleted_topics(
        &self,
    ) -> Result<BTreeMap<Uuid, DeletedTopic>, TieringError> {
        let mut state = self.ownership.state.lock().await;
        self.ownership.read_owner_records(&mut state).await?;
        Ok(state.notes.deleted_topics.clone())
    }

    pub(super) async fn record_deleted_topic(
        &self,
        topic_id: Uuid,
        topic: Option<&DeletedTopic>,
    ) -> Result<(), TieringError> {
        let mut state = self.ownership.state.lock().await;
        self.note(&mut state, OwnerRecord::from_deleted_topic(topic_id, topic))
            .await
    }
}
