//! Creates the internal topics of Kafka Streams applications when a heartbeat finds that they are
//! missing. The heartbeat does not wait for the topics; a later one finds them. Source:
//! `AutoTopicCreationManager.createStreamsInternalTopics`, `ExpiringErrorCache`.
//!
//! Invariant: at most one controller request per topic is in flight, and none is sent until the
//! topic's cached error expires. This keeps heartbeats from flooding the controller.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_control_plane::quorum::ControllerHandle;
use ottla_controller::PartitionChangeQuota;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::CreateTopicsRequest;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use parking_lot::{Mutex, MutexGuard};

/// The maximum number of cached errors. Those that expire first are evicted.
const MAX_CACHED_ERRORS: usize = 1000;

/// Creates Streams internal topics, and tracks in-flight and failed creations.
pub struct StreamsTopics {
    controller: ControllerHandle,
    clock: Arc<dyn Clock>,
    state: Mutex<CreationState>,
}

#[derive(Debug, Default)]
struct CreationState {
    in_flight: HashSet<String>,
    errors: HashMap<String, TopicError>,
}

#[derive(Debug)]
struct TopicError {
    /// The expiry time, on the monotonic clock.
    expires_ms: u64,
    text: String,
}

impl StreamsTopics {
    pub fn new(controller: ControllerHandle, clock: Arc<dyn Clock>) -> StreamsTopics {
        StreamsTopics {
            controller,
            clock,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, CreationState> {
        self.state.lock()
    }

    /// Returns the recent creation errors of the given topics, as (name, message).
    pub fn errors(&self, topics: &[String]) -> Vec<(String, String)> {
        self.state().errors(topics, self.clock.monotonic_ms())
    }

    /// Creates the topics in the background, on behalf of the requesting client and subject to its
    /// `quota`. Errors are cached for `keep_ms`.
    pub fn create(
        self: &Arc<Self>,
        ctx: &RequestContext,
        quota: Option<PartitionChangeQuota>,
        request: CreateTopicsRequest,
        keep_ms: u64,
    ) {
        let topics = self
            .state()
            .begin(request.topics, self.clock.monotonic_ms());
        if topics.is_empty() {
            return;
        }

        let this = Arc::clone(self);
        let controller = self.controller.on_behalf_of(ctx);
        let principal = Arc::clone(&ctx.principal);
        tokio::spawn(boxed(async move {
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            tracing::info!(
                %principal,
                topics = names.join(", "),
                "creating internal topics of a streams group"
            );

            let response = controller
                .create_topics(CreateTopicsRequest { topics, ..request }, quota)
                .await;
            let mut errors = Vec::new();
            for result in response.topics {
                let code = ErrorCode::from_code(result.error_code);
                if code != ErrorCode::None {
                    let text = result
                        .error_message
                        .filter(|text| !text.is_empty())
                        .unwrap_or_else(|| code.message().to_owned());
                    tracing::warn!(
                        "internal topic {} could not be created: {} ({text})",
                        result.name,
                        code.name()
                    );
                    errors.push((result.name, text));
                }
            }

            this.state()
                .finish_creation(&names, errors, this.clock.monotonic_ms(), keep_ms);
        }));
    }
}

impl CreationState {
    fn errors(&self, topics: &[String], now_ms: u64) -> Vec<(String, String)> {
        let error = |name: &String| {
            self.errors
                .get(name)
                .filter(|error| error.expires_ms > now_ms)
                .map(|error| error.text.clone())
        };
        topics
            .iter()
            .filter_map(|name| Some((name.clone(), error(name)?)))
            .collect()
    }

    /// Returns the topics to create now. Report the result to [`CreationState::finish_creation`].
    fn begin(&mut self, topics: Vec<CreatableTopic>, now_ms: u64) -> Vec<CreatableTopic> {
        let CreationState { in_flight, errors } = self;
        let has_failed = |name: &str| {
            errors
                .get(name)
                .is_some_and(|error| error.expires_ms > now_ms)
        };
        topics
            .into_iter()
            .filter(|topic| !has_failed(&topic.name) && in_flight.insert(topic.name.clone()))
            .collect()
    }

    /// Records the end of the create request for these topics, and caches its errors.
    /// `errors` holds (topic, message) pairs, which are kept for `keep_ms`.
    fn finish_creation(
        &mut self,
        asked: &[String],
        errors: Vec<(String, String)>,
        now_ms: u64,
        keep_ms: u64,
    ) {
        for name in asked {
            self.in_flight.remove(name);
        }

        self.errors.retain(|_, error| error.expires_ms > now_ms);
        for (name, text) in errors {
            if self.errors.len() >= MAX_CACHED_ERRORS
                && let Some(first_to_expire) = self
                    .errors
                    .iter()
                    .min_by_key(|(_, error)| error.expires_ms)
                    .map(|(name, _)| name.clone())
            {
                self.errors.remove(&first_to_expire);
            }

            self.errors.insert(
                name,
                TopicError {
                    expires_ms: now_ms.saturating_add(keep_ms),
                    text,
                },
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(names: &[&str]) -> Vec<CreatableTopic> {
        names
            .iter()
            .map(|name| CreatableTopic {
                name: (*name).to_owned(),
                ..Default::default()
            })
            .collect()
    }

    fn names(topics: &[CreatableTopic]) -> Vec<String> {
        topics.iter().map(|topic| topic.name.clone()).collect()
    }

    #[test]
    fn only_one_create_request_per_topic_is_in_flight() {
        let mut state = CreationState::default();
        let first = names(&state.begin(topics(&["a", "b"]), 0));
        assert_eq!(first, ["a", "b"]);
        assert_eq!(names(&state.begin(topics(&["b", "c"]), 0)), ["c"]);
        state.finish_creation(&first, Vec::new(), 0, 10);
        assert_eq!(names(&state.begin(topics(&["b"]), 0)), ["b"]);
    }

    #[test]
    fn an_error_is_cached_until_it_expires() {
        let mut state = CreationState::default();
        let asked = names(&state.begin(topics(&["a"]), 0));
        let error = ("a".to_owned(), "no".to_owned());
        state.finish_creation(&asked, vec![error.clone()], 0, 10);
        assert_eq!(state.errors(&asked, 9), [error]);
        assert!(state.begin(topics(&["a"]), 9).is_empty());
        assert!(state.errors(&asked, 10).is_empty());
        assert_eq!(names(&state.begin(topics(&["a"]), 10)), ["a"]);
    }

    #[test]
    fn the_error_cache_is_bounded() {
        let mut state = CreationState::default();
        for number in 0..2 * MAX_CACHED_ERRORS {
            state.finish_creation(
                &[],
                vec![(number.to_string(), String::new())],
                number as u64,
                1_000_000,
            );
        }
        assert_eq!(state.errors.len(), MAX_CACHED_ERRORS);
        assert!(state.errors(&["0".to_owned()], 0).is_empty());
    }
}
