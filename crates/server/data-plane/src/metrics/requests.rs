//! Counts the requests of each API by version, their errors, and how long each stage took.
//!
//! The stages match Kafka's, except that there is no queue time: the connection's task handles each
//! request directly. LocalTimeMs is time in the handler, RemoteTimeMs the wait for replicas or data
//! (Produce, Fetch), and ResponseSendTimeMs the time to write to the socket. TotalTimeMs is their
//! sum. ThrottleTimeMs is how long a quota mutes the connection. Source: `RequestMetrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use ottla_wire::common::histogram::{Histogram, Observations};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

/// The number of per-version counters. Must exceed the highest version of every API.
const VERSION_SLOTS: usize = 24;

#[derive(Debug, Default)]
struct ApiMetrics {
    requests: [AtomicU64; VERSION_SLOTS],
    request_bytes: AtomicU64,
    /// Counts error code NONE in responses. Every other code is in `errors`.
    successes: AtomicU64,
    errors: Mutex<BTreeMap<i16, u64>>,
    total: Histogram,
    local: Histogram,
    remote: Histogram,
    send: Histogram,
    throttle: Histogram,
    /// The number of requests that are waiting for other replicas or for data.
    waiting: AtomicI64,
}

/// Request metrics for all APIs, indexed by API key.
#[derive(Debug)]
pub struct RequestMetrics {
    by_key: Box<[ApiMetrics]>,
    /// Metrics for follower fetches. The Fetch entry in `by_key` covers only consumers.
    follower_fetches: ApiMetrics,
    /// The requests whose version is not served. They get no response, and so no error code.
    pub unsupported_versions: AtomicU64,
}

/// A request's API, and whether its connection fetches as a follower.
type RequestKind = (ApiKey, bool);

#[derive(Clone, Debug)]
pub struct ApiSnapshot {
    /// The value of the `request` label, as in Kafka.
    pub name: &'static str,
    /// The number of requests for each version that clients have used.
    pub requests: Vec<(usize, u64)>,
    pub request_bytes: u64,
    /// The number of responses for each error, including NONE. It is empty for FetchConsumer and
    /// FetchFollower, because the errors are only counted for Fetch as a whole.
    pub errors: Vec<(&'static str, u64)>,
    pub total: Observations,
    pub local: Observations,
    pub remote: Observations,
    pub send: Observations,
    pub throttle: Observations,
}

/// Counts a request as waiting until it is dropped.
#[derive(Debug)]
pub struct WaitGuard<'a>(&'a AtomicI64);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Default for RequestMetrics {
    fn default() -> RequestMetrics {
        let keys = ApiKey::all()
            .map(|key| usize::try_from(key.code()).unwrap_or(0) + 1)
            .max()
            .unwrap_or(0);
        RequestMetrics {
            by_key: std::iter::repeat_with(ApiMetrics::default)
                .take(keys)
                .collect(),
            follower_fetches: ApiMetrics::default(),
            unsupported_versions: AtomicU64::new(0),
        }
    }
}

impl RequestMetrics {
    fn of(&self, key: ApiKey) -> Option<&ApiMetrics> {
        self.by_key.get(usize::try_from(key.code()).ok()?)
    }

    fn metrics_for_kind(&self, kind: RequestKind) -> Option<&ApiMetrics> {
        if kind == (ApiKey::Fetch, true) {
            Some(&self.follower_fetches)
        } else {
            self.of(kind.0)
        }
    }

    /// Records a request of `bytes` that took `elapsed`, of which `waited` was spent waiting.
    pub(crate) fn handled(
        &self,
        kind: RequestKind,
        version: i16,
        bytes: usize,
        elapsed: Duration,
        waited: Duration,
    ) {
        let Some(api) = self.metrics_for_kind(kind) else {
            return;
        };
        if let Some(count) = usize::try_from(version)
            .ok()
            .and_then(|version| api.requests.get(version))
        {
            count.fetch_add(1, Ordering::Relaxed);
        }
        api.request_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        api.local.observe(elapsed.saturating_sub(waited));
        if !waited.is_zero() {
            api.remote.observe(waited);
        }
    }

    /// Records a response's send time, total request time and throttle time.
    pub(crate) fn sent(
        &self,
        kind: RequestKind,
        send: Duration,
        total: Duration,
        throttle: Duration,
    ) {
        let Some(api) = self.metrics_for_kind(kind) else {
            return;
        };
        api.send.observe(send);
        api.total.observe(total);
        if !throttle.is_zero() {
            api.throttle.observe(throttle);
        }
    }

    /// Counts a request as waiting until the returned value is dropped.
    pub fn waits(&self, key: ApiKey) -> Option<WaitGuard<'_>> {
        let waiting = &self.of(key)?.waiting;
        waiting.fetch_add(1, Ordering::Relaxed);
        Some(WaitGuard(waiting))
    }

    /// Returns the number of requests of an API that are waiting.
    pub fn waiting(&self, key: ApiKey) -> i64 {
        self.of(key)
            .map_or(0, |api| api.waiting.load(Ordering::Relaxed))
    }

    /// Counts the error codes that `each` visits. NONE, which may repeat often, is added in bulk.
    pub(crate) fn answered(&self, key: ApiKey, each: impl FnOnce(&mut dyn FnMut(i16))) {
        let Some(api) = self.of(key) else { return };
        let mut successes = 0;
        each(&mut |error_code| {
            if error_code == ErrorCode::None.code() {
                successes += 1;
            } else {
                *api.errors.lock().entry(error_code).or_default() += 1;
            }
        });
        api.successes.fetch_add(successes, Ordering::Relaxed);
    }

    /// Returns snapshots of the APIs used so far, in key order. Produce and Fetch are always
    /// included for dashboards. Fetches are also reported as FetchConsumer or FetchFollower.
    pub fn read(&self) -> Vec<ApiSnapshot> {
        let mut readings = Vec::new();
        for key in ApiKey::all() {
            let Some(api) = self.of(key) else { continue };
            if key == ApiKey::Fetch {
                readings.push(ApiSnapshot {
                    errors: api.errors(),
                    ..sum(key.name(), &[api, &self.follower_fetches])
                });
                readings.extend([
                    sum("FetchConsumer", &[api]),
                    sum("FetchFollower", &[&self.follower_fetches]),
                ]);
            } else if key == ApiKey::Produce
                || api
                    .requests
                    .iter()
                    .any(|count| count.load(Ordering::Relaxed) > 0)
            {
                readings.push(ApiSnapshot {
                    errors: api.errors(),
                    ..sum(key.name(), &[api])
                });
            }
        }

        readings
    }
}

impl ApiMetrics {
    fn errors(&self) -> Vec<(&'static str, u64)> {
        let mut errors = vec![(
            ErrorCode::None.name(),
            self.successes.load(Ordering::Relaxed),
        )];
        let others = self.errors.lock();
        let name = |code| ErrorCode::from_code(code).name();
        errors.extend(others.iter().map(|(&code, &count)| (name(code), count)));
        errors
    }
}

/// Returns the sum of the counters in `parts`, excluding error counts.
fn sum(name: &'static str, parts: &[&ApiMetrics]) -> ApiSnapshot {
    let durations = |histogram_of: fn(&ApiMetrics) -> &Histogram| {
        let mut all = Observations::default();
        parts
            .iter()
            .for_each(|part| all.add(&histogram_of(part).read()));
        all
    };

    let of_version = |version: usize| {
        (
            version,
            parts
                .iter()
                .map(|part| part.requests[version].load(Ordering::Relaxed))
                .sum::<u64>(),
        )
    };

    // Zero wait and throttle times, the usual case, are not recorded. They count as 0 here.
    let local = durations(|api| &api.local);
    let send = durations(|api| &api.send);
    ApiSnapshot {
        name,
        requests: (0..VERSION_SLOTS)
            .map(of_version)
            .filter(|&(_, count)| count > 0)
            .collect(),
        request_bytes: parts
            .iter()
            .map(|part| part.request_bytes.load(Ordering::Relaxed))
            .sum(),
        errors: Vec::new(),
        total: durations(|api| &api.total),
        remote: durations(|api| &api.remote).with_zeros(local.count()),
        throttle: durations(|api| &api.throttle).with_zeros(send.count()),
        local,
        send,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_apis_are_omitted_except_produce_and_fetch() {
        let metrics = RequestMetrics::default();
        metrics.handled(
            (ApiKey::Fetch, true),
            18,
            100,
            Duration::from_millis(510),
            Duration::from_millis(500),
        );

        metrics.answered(ApiKey::Fetch, |visit| {
            [ErrorCode::None, ErrorCode::OffsetOutOfRange]
                .iter()
                .for_each(|error| visit(error.code()))
        });
        metrics.sent(
            (ApiKey::Fetch, true),
            Duration::from_millis(1),
            Duration::from_millis(511),
            Duration::ZERO,
        );

        let read = metrics.read();
        let counts: Vec<(&str, u64)> = read
            .iter()
            .map(|api| (api.name, api.total.count()))
            .collect();
        assert_eq!(
            counts,
            [
                ("Produce", 0),
                ("Fetch", 1),
                ("FetchConsumer", 0),
                ("FetchFollower", 1)
            ]
        );
        assert!(read[0].requests.is_empty());

        let fetch = &read[1];
        assert_eq!(fetch.requests, [(18, 1)]);
        assert_eq!(fetch.errors, [("NONE", 1), ("OFFSET_OUT_OF_RANGE", 1)]);
        assert_eq!(
            (
                fetch.request_bytes,
                fetch.remote.count(),
                fetch.total.count()
            ),
            (100, 1, 1)
        );
        assert!((fetch.local.sum_ms() - 10.0).abs() < 1e-6);
    }

    #[test]
    fn a_request_counts_as_waiting_until_completed_or_dropped() {
        let metrics = RequestMetrics::default();
        let waiting = metrics.waits(ApiKey::Fetch);
        assert_eq!(
            (
                metrics.waiting(ApiKey::Fetch),
                metrics.waiting(ApiKey::Produce)
            ),
            (1, 0)
        );
        drop(waiting);
        assert_eq!(metrics.waiting(ApiKey::Fetch), 0);
    }

    #[test]
    fn every_version_of_every_api_has_its_count() {
        let highest = ApiKey::all()
            .map(|key| usize::try_from(key.all_versions().max).unwrap_or(0))
            .max();
        assert!(
            highest.is_some_and(|version| version < VERSION_SLOTS),
            "{highest:?}"
        );
    }
}
