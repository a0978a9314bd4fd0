//! Caches schema id lookups, and runs new ones in background tasks.
//!
//! Invariant: at most [`MAX_CONCURRENT`] lookups start per [`MIN_LOOKUP_TIME`], and each topic runs
//! one at a time, so a flood of ids in one topic does not delay other topics.
//! Invariant: rejected ids have a separate cache, so they never evict a schema.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::id_query::{IdQuery, QueryResult, RecordChecks};
use super::rule::Rule;
use super::settings::{Settings, use_broker_property_names};
use crate::cache::Cache;
use crate::error::BoxedFuture;
use crate::registry::Registry;
use crate::wire::{Part, SchemaId};

const MAX_CONCURRENT: usize = 4;
/// The minimum time for which a lookup holds its slot, after success and after failure.
pub(super) const MIN_LOOKUP_TIME: Duration = Duration::from_millis(20);
const FAILURE_BACKOFF: Duration = Duration::from_millis(500);
/// The maximum number of batches per topic that wait for lookups, and their timeout.
const QUEUE_CAPACITY: usize = 64;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// One rejected id fails a batch. A few more are looked up so that the error lists their records.
pub(super) const MAX_REFUSED_IDS: usize = 4;
/// The response time after which the registry is considered unavailable.
const OUTAGE_THRESHOLD: Duration = Duration::from_secs(2);
/// How long the registry is considered unavailable after the last failure.
const OUTAGE_TTL: Duration = Duration::from_secs(5);

/// A schema id, and whether it was used for a key or a value.
pub(super) type PartSchemaId = (Part, SchemaId);
/// The unique number of a [`TopicLookups`], and a schema id used in that topic.
type CacheKey = (u64, PartSchemaId);

pub(super) struct AcceptedId {
    pub(super) asked: Instant,
    pub(super) permit: RecordChecks,
}

pub(super) enum IdStatus {
    Accepted(Arc<AcceptedId>),
    Refused(Arc<str>),
    Unknown,
}

struct Outage {
    seen: Instant,
    cause: String,
}

/// The lookup state shared by all topics.
pub(super) struct Lookups {
    registry: Registry,
    cache_ttl: Duration,
    accepted: Mutex<Cache<CacheKey, Arc<AcceptedId>>>,
    /// Rejected ids, with the time of the lookup and the reason.
    refused: Mutex<Cache<CacheKey, (Instant, Arc<str>)>>,
    slots: Semaphore,
    outage: watch::Sender<Option<Outage>>,
    topics: AtomicU64,
    begun: AtomicU64,
    failed: AtomicU64,
    warn: fn(&str),
}

impl Lookups {
    pub(super) fn new(settings: Settings, warn: fn(&str)) -> Lookups {
        Lookups {
            registry: Registry::new(settings.registry, None),
            cache_ttl: settings.cache_ttl,
            accepted: Mutex::new(Cache::with_max_entries(settings.max_cache_size)),
            refused: Mutex::default(),
            slots: Semaphore::new(MAX_CONCURRENT),
            outage: watch::Sender::new(None),
            topics: AtomicU64::new(0),
            begun: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            warn,
        }
    }

    /// Returns the total number of lookups and the number of failed lookups.
    pub(super) fn counts(&self) -> (u64, u64) {
        (
            self.begun.load(Ordering::Relaxed),
            self.failed.load(Ordering::Relaxed),
        )
    }

    /// Queries the registry and tracks outages. Returns `None` if the query fails.
    async fn ask(&self, question: IdQuery<'_>) -> Option<QueryResult> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let mut asking = pin!(question.ask());
        let outcome = loop {
            match timeout(OUTAGE_THRESHOLD, &mut asking).await {
                Ok(outcome) => break outcome,
                Err(_) => self.record_outage(format!(
                    "the schema registry at {} does not answer in time",
                    self.registry.url()
                )),
            }
        };

        match &outcome {
            Ok(_) => {
                let ended_outage = self
                    .outage
                    .send_if_modified(|outage| outage.take().is_some());
                if ended_outage {
                    (self.warn)("the schema registry is available again");
                }
            }
            Err(error) => {
                self.failed.fetch_add(1, Ordering::Relaxed);
                self.record_outage(use_broker_property_names(&error.to_string()));
            }
        }

        outcome.ok()
    }

    /// Records that the registry is unavailable. Warns only at the start of an outage.
    fn record_outage(&self, cause: String) {
        let line = format!(
            "only records with known schema ids pass, and producers must retry the others: {cause}"
        );
        if self
            .outage
            .send_replace(Some(Outage {
                seen: Instant::now(),
                cause,
            }))
            .is_none()
        {
            (self.warn)(&line);
        }
    }
}

/// The lookups for one topic with one set of rules.
pub(super) struct TopicLookups {
    lookups: Arc<Lookups>,
    number: u64,
    pub(super) name: String,
    /// The key rule and the value rule.
    pub(super) rules: [Option<Rule>; 2],
    places: Arc<Semaphore>,
    turn: tokio::sync::Mutex<()>,
}

impl TopicLookups {
    pub(super) fn new(
        lookups: Arc<Lookups>,
        name: &str,
        rules: [Option<Rule>; 2],
    ) -> Arc<TopicLookups> {
        Arc::new(TopicLookups {
            number: lookups.topics.fetch_add(1, Ordering::Relaxed),
            lookups,
            name: name.to_owned(),
            rules,
            places: Arc::new(Semaphore::new(QUEUE_CAPACITY)),
            turn: tokio::sync::Mutex::new(()),
        })
    }

    /// Returns the cause of the current registry outage, if any.
    pub(super) fn outage(&self) -> Option<String> {
        self.lookups
            .outage
            .borrow()
            .as_ref()
            .filter(|outage| outage.seen.elapsed() < OUTAGE_TTL)
            .map(|outage| outage.cause.clone())
    }

    /// Returns an id's status. Entries refresh at half their TTL, so busy producers never wait.
    pub(super) fn id_status(self: &Arc<Self>, wanted: PartSchemaId, arrived: Instant) -> IdStatus {
        let Some(accepted) = self.accepted(wanted) else {
            return self
                .refusal_since(wanted, arrived)
                .map_or(IdStatus::Unknown, IdStatus::Refused);
        };
        let age = arrived.saturating_duration_since(accepted.asked);
        if age > self.lookups.cache_ttl && self.outage().is_none() {
            return IdStatus::Unknown;
        }
        if age > self.lookups.cache_ttl / 2 {
            self.look_up_if_idle(&[wanted], arrived);
        }
        IdStatus::Accepted(accepted)
    }

    fn accepted(&self, wanted: PartSchemaId) -> Option<Arc<AcceptedId>> {
        self.lookups
            .accepted
            .lock()
            .get(&(self.number, wanted))
            .cloned()
    }

    fn refusal_since(&self, wanted: PartSchemaId, arrived: Instant) -> Option<Arc<str>> {
        let refused = self.lookups.refused.lock();
        refused
            .get(&(self.number, wanted))
            .filter(|(asked, _)| *asked >= arrived)
            .map(|(_, reason)| Arc::clone(reason))
    }

    /// Starts background lookups, unless one is already running.
    pub(super) fn look_up_if_idle(self: &Arc<Self>, ids: &[PartSchemaId], arrived: Instant) {
        if self.places.available_permits() == QUEUE_CAPACITY {
            drop(self.look_up(ids.to_vec(), arrived));
        }
    }

    /// Starts lookups, unless the queue is full. The future completes when they finish or an outage
    /// is reported. Dropping it does not cancel them.
    pub(super) fn look_up(
        self: &Arc<Self>,
        ids: Vec<PartSchemaId>,
        arrived: Instant,
    ) -> Option<BoxedFuture<'static, ()>> {
        let queue_permit = Arc::clone(&self.places).try_acquire_owned().ok()?;
        let topic = Arc::clone(self);
        let mut outage = self.lookups.outage.subscribe();
        let (done, ended) = oneshot::channel();
        tokio::spawn(async move {
            if let Ok(_turn) = timeout(QUEUE_TIMEOUT, topic.turn.lock()).await {
                topic.look_up_serially(&ids, arrived, done).await;
            }
            drop(queue_permit);
        });
        Some(Box::pin(async move {
            tokio::select! {
                _ = ended => {}
                _ = outage.changed() => {}
            }
        }))
    }

    /// Looks up the ids one at a time. Drops `done` before the final rate-limiting pause.
    async fn look_up_serially(
        &self,
        ids: &[PartSchemaId],
        arrived: Instant,
        done: oneshot::Sender<()>,
    ) {
        let mut done = Some(done);
        let mut refusals = 0;
        for (position, &wanted) in ids.iter().enumerate() {
            let is_refused = || self.refusal_since(wanted, arrived).is_some();

            // Skip the id if a lookup for another batch resolved it in the meantime.
            if is_refused()
                || self
                    .accepted(wanted)
                    .is_some_and(|accepted| accepted.asked >= arrived)
            {
                continue;
            }

            let _slot = self.lookups.slots.acquire().await;
            let asked = Instant::now();
            let is_answered = self.answer(wanted, asked).await;
            refusals += usize::from(is_refused());
            if !is_answered || refusals == MAX_REFUSED_IDS || position + 1 == ids.len() {
                done = None;
            }

            let pause = if is_answered {
                MIN_LOOKUP_TIME
            } else {
                FAILURE_BACKOFF
            };
            sleep_until(asked + pause).await;

            if done.is_none() {
                return;
            }
        }
    }

    /// Queries the registry and caches the result. Returns `false` if the query failed.
    async fn answer(&self, (part, id): PartSchemaId, asked: Instant) -> bool {
        let lookups = &self.lookups;
        let key = (self.number, (part, id));
        let Some(rule) = self.rules[part as usize] else {
            return true;
        };

        match lookups
            .ask(IdQuery {
                registry: &lookups.registry,
                topic: &self.name,
                part,
                rule,
                id,
            })
            .await
        {
            Some(QueryResult::Yes(permit)) => {
                let size = permit.size;
                lookups.accepted.lock().insert(
                    key,
                    Arc::new(AcceptedId { asked, permit }),
                    size,
                    None,
                );
            }
            Some(QueryResult::No(reason)) => {
                let size = reason.len();
                lookups
                    .refused
                    .lock()
                    .insert(key, (asked, reason.into()), size, None);
                lookups.accepted.lock().remove(&key);
            }
            None => return false,
        }

        true
    }
}
