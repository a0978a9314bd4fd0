//! The client's only classification of errors for retries, and its backoff.
//!
//! Sources: the `RetriableException` family of `org.apache.kafka.common.errors`;
//! `ExponentialBackoff`; KIP-580.

use std::time::Duration;

use ottla_wire::common::random::Random;
use ottla_wire::common::retries::{RetryKind, report_retry};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::config::ClientConfig;
use super::conn::RequestError;
use super::error::ClientError;

/// The cap on timeouts such as `Duration::MAX`, so that adding one to an instant cannot overflow.
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// The recovery action needed before a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// The error is not retriable.
    Fatal,
    /// Retry after a backoff.
    Retry,
    /// The cached metadata is wrong: the client fetches it again and then retries.
    RefreshMetadata,
    /// The coordinator has moved or is loading: the client looks it up again and then retries.
    FindCoordinator,
}

impl Recovery {
    pub fn is_retriable(self) -> bool {
        self != Recovery::Fatal
    }
}

/// Returns what to do after a broker's error code.
pub fn recovery(code: ErrorCode) -> Recovery {
    match code {
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::ReplicaNotAvailable
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::InconsistentTopicId
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::ListenerNotFound
        | ErrorCode::KafkaStorageError
        | ErrorCode::PreferredLeaderNotAvailable
        | ErrorCode::EligibleLeadersNotAvailable
        | ErrorCode::OffsetNotAvailable
        | ErrorCode::RebootstrapRequired
        | ErrorCode::NotController
        // Fatal in Kafka, but this client uses it for a broker missing from the metadata.
        | ErrorCode::BrokerNotAvailable => Recovery::RefreshMetadata,
        // Retriable in Kafka, but the requested leader is already elected.
        ErrorCode::ElectionNotNeeded => Recovery::Fatal,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => Recovery::FindCoordinator,
        code if code.is_retriable() => Recovery::Retry,
        _ => Recovery::Fatal,
    }
}

impl ClientError {
    /// Returns the recovery action needed before a retry.
    pub fn recovery(&self) -> Recovery {
        match self {
            ClientError::Api(error) => recovery(error.code),
            _ if self.authentication().is_some() => Recovery::Fatal,
            // Refresh metadata, because leadership may have moved. Malformed responses are
            // retriable too: they can come from a proxy or load balancer whose broker is
            // restarting.
            ClientError::Request(
                RequestError::Disconnected { .. }
                | RequestError::TimedOut { .. }
                | RequestError::Decode { .. },
            )
            | ClientError::Connect(_) => Recovery::RefreshMetadata,
            ClientError::Request(_)
            | ClientError::Config(_)
            | ClientError::TimedOut { .. }
            | ClientError::Transaction(_)
            | ClientError::Closed(_) => Recovery::Fatal,
        }
    }
}

/// Exponential backoff with 20 % jitter, so that clients do not retry in lockstep.
#[derive(Debug)]
pub struct Backoff {
    pauses: ottla_wire::common::backoff::Backoff,
    random: Mutex<Random>,
}

impl Backoff {
    pub fn new(initial: Duration, max: Duration) -> Backoff {
        Backoff {
            pauses: ottla_wire::common::backoff::Backoff::new(initial, max),
            random: Mutex::new(Random::from_entropy()),
        }
    }

    /// Returns the backoff from `retry.backoff.ms` to `retry.backoff.max.ms`.
    pub fn for_retries(config: &ClientConfig) -> Backoff {
        Backoff::new(
            config.millis("retry.backoff.ms"),
            config.millis("retry.backoff.max.ms"),
        )
    }

    /// Returns the backoff from `reconnect.backoff.ms` to `reconnect.backoff.max.ms`.
    pub fn for_reconnects(config: &ClientConfig) -> Backoff {
        Backoff::new(
            config.millis("reconnect.backoff.ms"),
            config.millis("reconnect.backoff.max.ms"),
        )
    }

    /// Returns the backoff after this many failures, without jitter.
    pub fn base(&self, failures: u32) -> Duration {
        self.pauses.exact(failures)
    }

    /// Returns the jittered backoff for a zero-based failure count.
    pub fn pause(&self, failures: u32) -> Duration {
        self.pauses.spread(failures, &mut self.random.lock())
    }
}

/// Measures how long one operation has been failing, so that only lasting errors are logged.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryTimer(Option<(RetryKind, Instant)>);

impl RetryTimer {
    pub(crate) fn failed(&mut self, error: &ClientError) {
        match error {
            ClientError::TimedOut {
                last: Some(last), ..
            } => self.failed(last),
            ClientError::Connect(_) => self.report(RetryKind::UnreachableBroker, error),
            // The user has already waited for the request timeout.
            ClientError::Request(RequestError::TimedOut { .. }) => {
                report_retry(RetryKind::Other, error, Duration::MAX)
            }
            _ if error.is(ErrorCode::UnknownTopicOrPartition) => {
                self.report(RetryKind::MissingTopic, error)
            }
            _ => self.report(RetryKind::Other, error),
        }
    }

    /// Notes a topic that cannot be used for lack of a leader, or that there is none.
    pub(crate) fn set_leaderless(&mut self, topic: Option<&String>) {
        match topic {
            Some(topic) => self.report(
                RetryKind::Other,
                &format_args!("a partition of topic '{topic}' has no leader"),
            ),
            None => self.reset(),
        }
    }

    pub(crate) fn reset(&mut self) {
        self.0 = None;
    }

    fn report(&mut self, kind: RetryKind, cause: &dyn std::fmt::Display) {
        // Errors such as a loading coordinator are normal just after an outage, so restart the
        // timer.
        self.0
            .take_if(|(last, _)| *last == RetryKind::UnreachableBroker && kind != *last);
        let since = self.0.map_or_else(Instant::now, |(_, since)| since);
        self.0 = Some((kind, since));
        report_retry(kind, cause, since.elapsed());
    }
}

/// The retry state of one call: its deadline, retry limit and backoff.
#[derive(Debug)]
pub struct Attempts<'a> {
    call: &'static str,
    timeout: Duration,
    deadline: Instant,
    retries: u32,
    backoff: &'a Backoff,
    failures: u32,
    timer: RetryTimer,
}

impl<'a> Attempts<'a> {
    pub fn new(call: &'static str, timeout: Duration, backoff: &'a Backoff) -> Attempts<'a> {
        Attempts {
            call,
            timeout,
            deadline: Instant::now() + timeout.min(MAX_TIMEOUT),
            retries: u32::MAX,
            backoff,
            failures: 0,
            timer: RetryTimer::default(),
        }
    }

    /// Caps the retries at `retries`, and the deadline at `deadline`.
    pub(super) fn limited(self, retries: u32, deadline: Option<Instant>) -> Attempts<'a> {
        Attempts {
            retries,
            deadline: deadline.map_or(self.deadline, |earlier| earlier.min(self.deadline)),
            ..self
        }
    }

    /// Backs off before the next attempt. Fails if no retry is allowed.
    pub async fn pause(&mut self, error: ClientError) -> Result<(), ClientError> {
        let pause = self.next_pause(error)?;
        tokio::time::sleep(pause).await;
        Ok(())
    }

    /// Like [`Attempts::pause`], but leaves the waiting to the caller.
    pub(crate) fn next_pause(&mut self, error: ClientError) -> Result<Duration, ClientError> {
        if !error.recovery().is_retriable() || self.failures >= self.retries {
            return Err(error);
        }
        let pause = self.backoff.pause(self.failures);
        self.failures += 1;
        let now = Instant::now();
        if now + pause >= self.deadline {
            return Err(ClientError::TimedOut {
                call: self.call,
                timeout: self.timeout,
                last: Some(Box::new(error)),
            });
        }
        tracing::debug!(call = self.call, %error, ?pause, "retrying");
        self.timer.failed(&error);
        Ok(pause)
    }

    /// Returns the time that the call has left.
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    pub fn failures(&self) -> u32 {
        self.failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_to_its_maximum_with_bounded_jitter() {
        let backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(1000));
        for (failures, expected) in [(0, 100), (1, 200), (2, 400), (3, 800), (40, 1000)] {
            let pause = backoff.pause(failures).as_millis();
            assert!(
                (expected * 8 / 10..=(expected * 12 / 10).min(1000)).contains(&pause),
                "{failures}: {pause}"
            );
        }
    }

    #[test]
    fn errors_map_to_their_recovery() {
        assert_eq!(
            recovery(ErrorCode::NotLeaderOrFollower),
            Recovery::RefreshMetadata
        );
        assert_eq!(
            recovery(ErrorCode::NotCoordinator),
            Recovery::FindCoordinator
        );
        assert_eq!(
            recovery(ErrorCode::CoordinatorLoadInProgress),
            Recovery::Retry
        );
        assert_eq!(
            recovery(ErrorCode::TopicAuthorizationFailed),
            Recovery::Fatal
        );
        assert_eq!(recovery(ErrorCode::ElectionNotNeeded), Recovery::Fatal);
    }

    #[tokio::test]
    async fn after_the_last_retry_the_error_itself_comes_back() {
        let backoff = Backoff::new(Duration::ZERO, Duration::ZERO);
        let mut attempts =
            Attempts::new("call", Duration::from_secs(60), &backoff).limited(1, None);
        let error = ClientError::from(ErrorCode::NotController);
        assert_eq!(attempts.pause(error.clone()).await, Ok(()));
        assert_eq!(attempts.pause(error.clone()).await, Err(error));
    }
}
