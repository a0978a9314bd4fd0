//! Combines the metadata requests of concurrent callers, and spaces out background refreshes.
//!
//! A caller adds its topics to the next request and waits. The first caller whose turn comes sends
//! that request for all of them, and another one takes over if it is cancelled.
//!
//! Invariants: one request is in flight at a time. A caller only gets the response to a request
//! that was sent after its call began, so it sees its own earlier changes.
//!
//! Source: `ProducerMetadata.awaitUpdate`, `Metadata.timeToAllowUpdate`.

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_wire::protocol::messages::MetadataResponse;
use ottla_wire::protocol::messages::metadata_response::MetadataResponseTopic;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

use super::{AutoCreate, Cluster, Topics};
use crate::boxed::Boxed;
use crate::error::ClientError;

/// A longer name is invalid. It may not be encodable, which must not fail other callers.
const MAX_SHARED_NAME_BYTES: usize = 249;

pub(super) struct Refreshes {
    in_flight: tokio::sync::Mutex<()>,
    /// The requests that callers can still join, one for each [`AutoCreate`].
    next: Mutex<[Weak<SharedRequest>; 2]>,
    /// The number of consecutive failed background refreshes, and when the next one may start.
    backoff: Mutex<(u32, Instant)>,
}

#[derive(Default)]
struct SharedRequest {
    names: Mutex<BTreeSet<String>>,
    /// The topics are kept apart from the response, so that each caller copies only its own.
    result: SetOnce<Result<(MetadataResponse, Vec<MetadataResponseTopic>), ClientError>>,
}

impl Refreshes {
    pub(super) fn new() -> Refreshes {
        Refreshes {
            in_flight: tokio::sync::Mutex::default(),
            next: Mutex::default(),
            backoff: Mutex::new((0, Instant::now())),
        }
    }

    /// Adds topics to the next request.
    fn join(&self, names: &[String], auto_create: AutoCreate) -> Arc<SharedRequest> {
        let mut next = self.next.lock();
        let request = next[auto_create as usize].upgrade().unwrap_or_default();
        request.names.lock().extend(names.iter().cloned());
        next[auto_create as usize] = Arc::downgrade(&request);
        request
    }
}

impl Cluster {
    /// Refreshes after `pause`, or earlier together with another caller. Callers that retry
    /// therefore make one request per backoff, however many they are.
    #[inline(never)]
    pub(super) fn refresh_after<'a>(
        &'a self,
        pause: Duration,
        topics: Topics<'a>,
        auto_create: AutoCreate,
    ) -> Boxed<'a, Result<MetadataResponse, ClientError>> {
        Box::pin(async move {
            let refreshes = &self.inner.refreshes;
            let turn = async {
                if !pause.is_zero() {
                    sleep(pause).await;
                }
                refreshes.in_flight.lock().await
            };
            let Some(names) = self.shareable_names(topics) else {
                let _turn = self.with_deadline(turn).await?;
                return self.fetch_metadata(topics, auto_create).await;
            };

            let request = refreshes.join(names, auto_create);
            let turn_or_result = async {
                tokio::select! {
                    biased;
                    _ = request.result.wait() => None,
                    turn = turn => Some(turn),
                }
            };
            let turn = self.with_deadline(turn_or_result).await?;
            // Without a result, this caller has the turn, and sends the request for all.
            if !request.result.initialized() {
                self.send_shared(&request, auto_create).await?;
            }
            drop(turn);

            let (response, all_topics) = request
                .result
                .wait()
                .await
                .as_ref()
                .map_err(ClientError::clone)?;
            let names: HashSet<&String> = names.iter().collect();
            let own_topics = all_topics
                .iter()
                .filter(|topic| topic.name.as_ref().is_some_and(|name| names.contains(name)));
            Ok(MetadataResponse {
                topics: own_topics.cloned().collect(),
                ..response.clone()
            })
        })
    }

    /// Returns the names to add to a shared request, or `None` if this one must be sent alone.
    fn shareable_names<'a>(&self, topics: Topics<'a>) -> Option<&'a [String]> {
        let names: &[String] = match topics {
            Topics::None => &[],
            Topics::Named(names) => names,
            Topics::All | Topics::Ids(_) => return None,
        };
        let is_shareable = !self.inner.controllers
            && self.preferred_broker.is_none()
            && names.iter().all(|name| name.len() <= MAX_SHARED_NAME_BYTES);
        is_shareable.then_some(names)
    }

    /// Sends a request and stores its result. Fails instead if this caller's deadline has ended the
    /// attempt, because the other callers may have more time.
    async fn send_shared(
        &self,
        request: &SharedRequest,
        auto_create: AutoCreate,
    ) -> Result<(), ClientError> {
        // From here on, callers add their topics to a new request.
        self.inner.refreshes.next.lock()[auto_create as usize] = Weak::new();
        let names: Vec<String> = request.names.lock().iter().cloned().collect();

        let result = match self
            .fetch_metadata(Topics::Named(&names), auto_create)
            .await
        {
            Err(error) if self.is_past_deadline() => return Err(error),
            result => result,
        };
        let split = |mut response: MetadataResponse| {
            let topics = std::mem::take(&mut response.topics);
            (response, topics)
        };
        // Only the holder of the lock sets the result, so this cannot fail.
        let _ = request.result.set(result.map(split));
        Ok(())
    }

    /// Returns when a background task of a producer or consumer may next refresh the metadata.
    pub(crate) fn next_refresh(&self) -> Instant {
        self.inner.refreshes.backoff.lock().1
    }

    /// Delays the next background refresh. It also backs off after a success, because an immediate
    /// retry would find the same leaders missing.
    pub(crate) fn back_off_refresh(&self, has_failed: bool) {
        let mut backoff = self.inner.refreshes.backoff.lock();
        let failures = if has_failed { backoff.0 } else { 0 };
        *backoff = (
            failures.saturating_add(u32::from(has_failed)),
            Instant::now() + self.backoff().pause(failures),
        );
    }
}
