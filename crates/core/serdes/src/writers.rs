//! Caches writer schemas by id, including failed lookups.
//!
//! Invariant: an id is cached as unknown only if the registry says so. An outage causes a backoff.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::time::Instant;

use crate::cache::Cache;
use crate::entities::ResolvedSchema;
use crate::error::{BoxedFuture, Result, SerdesError};
use crate::notices::Notices;
use crate::registry::Registry;
use crate::rules::warn_about_read_rules;
use crate::wire::{Part, SchemaId};

const FAILURE_CACHE_TTL: Duration = Duration::from_secs(30);
const OUTAGE_BACKOFF: Duration = Duration::from_secs(5);

/// A topic hash and a schema id. The topic is needed because ids are only unique per context.
type Key = (u64, SchemaId);

pub struct WriterSchemaCache<T> {
    hasher: RandomState,
    found: Cache<Key, T>,
    /// Failed lookups, cached separately so that they never evict a schema.
    failed: Cache<Key, SerdesError>,
    outage: Option<(SerdesError, Instant)>,
}

impl<T> Default for WriterSchemaCache<T> {
    fn default() -> Self {
        WriterSchemaCache {
            hasher: RandomState::new(),
            found: Cache::default(),
            failed: Cache::default(),
            outage: None,
        }
    }
}

impl<T> WriterSchemaCache<T> {
    /// Returns the cached result, or `None` if the schema must be fetched.
    pub fn get(&self, topic: &str, id: SchemaId) -> Option<Result<&T>> {
        let key = self.key(topic, id);
        if let Some(found) = self.found.get(&key) {
            return Some(Ok(found));
        }
        let outage = || {
            self.outage
                .as_ref()
                .filter(|(_, until)| Instant::now() < *until)
                .map(|(error, _)| error)
        };
        self.failed
            .get(&key)
            .or_else(outage)
            .map(|error| Err(error.clone()))
    }

    /// Caches the state built from the result of [`fetch`], with the size of its schema.
    pub fn put(&mut self, topic: &str, id: SchemaId, result: Result<(T, usize)>) {
        let key = self.key(topic, id);
        match result {
            Ok((found, size)) => self.found.insert(key, found, size, None),
            Err(error) if error.is_retriable() => {
                self.outage = Some((error, Instant::now() + OUTAGE_BACKOFF))
            }
            Err(error) => {
                let size = error.to_string().len();
                self.failed
                    .insert(key, error, size, Some(FAILURE_CACHE_TTL));
            }
        }
    }

    fn key(&self, topic: &str, id: SchemaId) -> Key {
        (self.hasher.hash_one(topic), id)
    }
}

/// Fetches a record's schema by id, and warns if it has read rules.
pub fn fetch<'a>(
    registry: &'a Registry,
    topic: &'a str,
    part: Part,
    id: SchemaId,
    notices: &'a Notices,
) -> BoxedFuture<'a, Result<ResolvedSchema>> {
    Box::pin(async move {
        let registered = registry
            .schema(id, Some(&format!("{topic}-{}", part.name())))
            .await
            .map_err(|mut error| {
                if let SerdesError::Registry {
                    status: 404,
                    message,
                    ..
                } = &mut error
                {
                    *message = format!(
                        "the schema registry at {} has no schema {id}",
                        registry.url()
                    );
                }
                error
            })?;
        warn_about_read_rules(registry, id, &registered, notices);
        warn_about_other_topic(registry, topic, id, notices).await;
        registry.resolve(registered).await
    })
}

/// Warns if a registry that the user has not named knows a record's id only from other topics. The
/// record may then come from another registry, which gave the id to another schema.
pub async fn warn_about_other_topic(
    registry: &Registry,
    topic: &str,
    id: SchemaId,
    notices: &Notices,
) {
    let (SchemaId::Id(id), true) = (id, registry.is_discovered()) else {
        return;
    };

    // A subject that is named after a record type says nothing about topics. Dead letter topics and
    // mirrors, such as `orders.DLT`, have the records of the topic that they are named after.
    let is_of_other_topic = |(subject, _): &(String, i32)| {
        let owner = subject
            .strip_suffix("-value")
            .or(subject.strip_suffix("-key"));
        owner.is_some_and(|owner| !topic.contains(owner))
    };
    let usages = registry.usages(id, None, false).await.unwrap_or_default();
    if let Some((subject, _)) = usages.first()
        && usages.iter().all(is_of_other_topic)
    {
        notices.warn(&format!(
            "{topic} is decoded with schema {id}, which the local registry has only as {subject}; \
             if its producer uses another registry, add --schema-registry URL"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates reading records with these ids, and returns the number of registry requests.
    fn count_requests(
        writers: &mut WriterSchemaCache<()>,
        ids: impl Iterator<Item = i32>,
        answer: &SerdesError,
    ) -> usize {
        let asks = |id: &SchemaId| {
            let is_asked = writers.get("t", *id).is_none();
            if is_asked {
                writers.put("t", *id, Err(answer.clone()));
            }
            is_asked
        };
        ids.map(SchemaId::Id).filter(asks).count()
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_id_is_cached_briefly_without_affecting_others() {
        let unknown = SerdesError::Registry {
            status: 404,
            error_code: 40403,
            message: String::new(),
        };
        let mut writers = WriterSchemaCache::default();
        assert_eq!(
            count_requests(&mut writers, std::iter::repeat_n(7, 1_000), &unknown),
            1
        );
        assert_eq!(
            count_requests(&mut writers, (128..200).chain(128..200), &unknown),
            72
        );
        assert!(
            writers.get("t", SchemaId::Id(200)).is_none(),
            "a new id is still looked up"
        );

        tokio::time::advance(FAILURE_CACHE_TTL).await;
        assert_eq!(
            count_requests(&mut writers, [7, 128].into_iter(), &unknown),
            2
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_causes_a_backoff_and_cached_schemas_still_work() {
        let down = SerdesError::Unavailable("down".to_owned());
        let mut writers = WriterSchemaCache::default();
        writers.put("t", SchemaId::Id(0), Ok(((), 1)));
        assert_eq!(count_requests(&mut writers, 1..1_000, &down), 1);
        assert_eq!(writers.get("t", SchemaId::Id(0)), Some(Ok(&())));
        tokio::time::advance(OUTAGE_BACKOFF).await;
        assert_eq!(count_requests(&mut writers, 1..1_000, &down), 1);
    }
}
