//! Makes every tool's initial connection, and retries while the cluster is starting.
//!
//! Scripts start a tool together with a broker and rely on it to wait, as Kafka's tools do. The
//! client library fails immediately, leaving retries to its caller.
//!
//! Invariant: tools connect only through this module, except shell completions and `ottla health`,
//! which must fail fast.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use ottla_client_core::admin::Admin;
use ottla_client_core::conn::{ConnectError, RequestError};
use ottla_client_core::consumer::{Consumer, ConsumerError};
use ottla_client_core::producer::Producer;
use ottla_client_core::share_consumer::{ShareConsumer, ShareConsumerError};
use ottla_client_core::{ClientConfig, ClientError, ClientKind, Cluster};
use ottla_wire::common::backoff::Backoff;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::connect_error::has_no_address;
use crate::progress::BoxedFuture;
use crate::session::{NOTICE_DELAY, Session};
use crate::terminal::printable;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
/// The minimum timeout of the first attempt, so that a consumer's short idle timeout cannot prevent
/// it from connecting to a healthy broker.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Extra time for the first attempt to fail with its own, more specific error.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A client type that a tool can connect: admin, producer, consumer or share consumer.
// Hidden, so that rustdoc does not list it among the traits of the public clients.
pub trait Client: Sized + 'static {
    type Error: From<ClientError>;

    /// Makes one connection attempt. The future is boxed so that it is compiled only once.
    fn open(config: &ClientConfig) -> BoxedFuture<'_, Result<Self, Self::Error>>;

    /// Returns the underlying connection error, if any.
    fn cause(error: &Self::Error) -> Option<&ClientError>;

    fn cluster_handle(&self) -> &Cluster;
}

impl Client for Admin {
    type Error = ClientError;

    fn cluster_handle(&self) -> &Cluster {
        self.cluster()
    }

    fn open(config: &ClientConfig) -> BoxedFuture<'_, Result<Admin, ClientError>> {
        Box::pin(async move {
            let admin = Admin::connect(config).await?;
            Ok(ottla_client_core::pin_to_cluster(&admin))
        })
    }

    fn cause(error: &ClientError) -> Option<&ClientError> {
        Some(error)
    }
}

impl Client for Producer {
    type Error = ClientError;

    fn cluster_handle(&self) -> &Cluster {
        self.cluster()
    }

    fn open(config: &ClientConfig) -> BoxedFuture<'_, Result<Producer, ClientError>> {
        Box::pin(Producer::connect(config))
    }

    fn cause(error: &ClientError) -> Option<&ClientError> {
        Some(error)
    }
}

impl Client for Consumer {
    type Error = ConsumerError;

    fn cluster_handle(&self) -> &Cluster {
        self.cluster()
    }

    fn open(config: &ClientConfig) -> BoxedFuture<'_, Result<Consumer, ConsumerError>> {
        Box::pin(Consumer::new(config))
    }

    fn cause(error: &ConsumerError) -> Option<&ClientError> {
        if let ConsumerError::Client(error) = error {
            Some(error)
        } else {
            None
        }
    }
}

impl Client for ShareConsumer {
    type Error = ShareConsumerError;

    fn cluster_handle(&self) -> &Cluster {
        self.cluster()
    }

    fn open(config: &ClientConfig) -> BoxedFuture<'_, Result<ShareConsumer, ShareConsumerError>> {
        Box::pin(ShareConsumer::new(config))
    }

    fn cause(error: &ShareConsumerError) -> Option<&ClientError> {
        if let ShareConsumerError::Client(error) = error {
            Some(error)
        } else {
            None
        }
    }
}

/// Returns the client's API call timeout.
pub fn call_timeout(config: &ClientConfig) -> Duration {
    config.millis(if config.kind() == ClientKind::Producer {
        "max.block.ms"
    } else {
        "default.api.timeout.ms"
    })
}

/// Connects a client, retrying for up to its API call timeout.
pub async fn connect_with_retry<C: Client>(
    session: &Session,
    config: &ClientConfig,
) -> Result<C, C::Error> {
    connect_within(session, config, Some(call_timeout(config))).await
}

/// Connects a client, retrying until `--timeout`, else `limit`, else indefinitely. Returns the
/// error of the last attempt.
pub async fn connect_within<C: Client>(
    session: &Session,
    config: &ClientConfig,
    limit: Option<Duration>,
) -> Result<C, C::Error> {
    session.suggestions.lock().user = config.credentials().user().map(str::to_owned);

    let config = &with_timeout(session, config);

    // Cap the timeout so that the deadline cannot overflow.
    let limit = session
        .wait_limit()
        .or(limit)
        .map(|limit| limit.min(Duration::from_secs(u32::MAX.into())));
    let began = Instant::now();

    let first_attempt = async {
        let Some(limit) = limit else {
            return C::open(config).await;
        };
        let timed_out = |_| {
            Err(ClientError::TimedOut {
                call: "connect",
                timeout: limit,
                last: None,
            }
            .into())
        };

        timeout_at(
            began + limit.max(FIRST_ATTEMPT_TIMEOUT) + GRACE_PERIOD,
            C::open(config),
        )
        .await
        .unwrap_or_else(timed_out)
    };

    let mut outcome = match run_credential_command(
        config,
        limit.map(|limit| began + limit.max(FIRST_ATTEMPT_TIMEOUT)),
    )
    .await
    {
        Ok(()) => {
            session
                .with_progress(
                    &format!("Connecting to {}", super::describe_servers(config)),
                    first_attempt,
                )
                .await
        }
        Err(error) => Err(error.into()),
    };

    let mut failures = 0;
    let mut skips_retry_notice = session.has_quiet_flag();
    loop {
        if let Ok(client) = &outcome {
            session.track_reachability(client.cluster_handle(), crate::advertised::FLAG);
        }

        let Some(cause) = outcome
            .as_ref()
            .err()
            .and_then(C::cause)
            .filter(|cause| is_transient(session, cause))
        else {
            return outcome;
        };

        if limit.is_some_and(|limit| began.elapsed() >= limit) {
            return outcome;
        }

        if !skips_retry_notice && (session.terminals.stderr || began.elapsed() >= NOTICE_DELAY) {
            skips_retry_notice = true;
            let how_long = limit.map_or_else(
                || "until it answers".to_owned(),
                |limit| format!("for up to {} s", limit.as_secs_f64()),
            );
            // Ignore write errors: stderr may be closed.
            let _ = writeln!(
                io::stderr(),
                "{}: {}; trying again {how_long}",
                session.program(),
                printable(&cause.to_string())
            );
        }

        let next_attempt = async {
            sleep_until(Instant::now() + BACKOFF.exact(failures)).await;
            C::open(config).await
        };
        outcome = match limit {
            None => next_attempt.await,
            Some(limit) => timeout_at(began + limit, next_attempt)
                .await
                .unwrap_or(outcome),
        };
        failures += 1;
    }
}

/// Like [`connect_within`], for tools that start without a broker in Kafka. Compatibility mode
/// returns a lazily connecting client, so that single records fail rather than the whole command.
pub async fn connect_or_defer<C: Client>(
    session: &Session,
    config: &ClientConfig,
    limit: Option<Duration>,
) -> Result<C, C::Error> {
    if !session.compat() {
        return connect_within(session, config, limit).await;
    }
    let config = with_timeout(session, config);
    match C::open(&config).await {
        Err(error) if C::cause(&error).is_some_and(|cause| is_transient(session, cause)) => {
            C::open(&config.with_lazy_connect()).await
        }
        outcome => outcome,
    }
}

/// Runs the credential command first, so that a spinner cannot overwrite its prompt.
fn run_credential_command(
    config: &ClientConfig,
    deadline: Option<Instant>,
) -> BoxedFuture<'_, Result<(), ClientError>> {
    Box::pin(async move {
        let prepared = ottla_client_core::prefetch_credentials(config);
        let Some(deadline) = deadline else {
            return Ok(prepared.await?);
        };
        Ok(timeout_at(deadline, prepared).await.unwrap_or(Ok(()))?)
    })
}

/// Applies `--timeout` as the client's API call timeout.
fn with_timeout(session: &Session, config: &ClientConfig) -> ClientConfig {
    match session.wait_limit() {
        Some(limit) => config.clone().with_wait_limit(limit),
        None => config.clone(),
    }
}

/// Returns whether the error may just mean that the cluster is still starting.
fn is_transient(session: &Session, error: &ClientError) -> bool {
    match error {
        _ if error.authentication().is_some() => false,
        // The user may have meant another cluster, so wait for localhost only with `--timeout`.
        _ if session.lacks_local_broker(error) && session.wait_limit().is_none() => false,
        // Kafka's tools fail immediately if no bootstrap address resolves.
        ClientError::Connect(failures) if session.compat() && has_no_address(failures) => false,
        ClientError::Connect(failures) => {
            // A permanent error at any of a hostname's IP addresses applies to the whole hostname.
            let permanently_failed: BTreeSet<&str> = failures
                .failures
                .iter()
                .filter(|failure| is_permanent(&failure.error))
                .map(|failure| &*failure.server)
                .collect();
            failures
                .failures
                .iter()
                .any(|failure| !permanently_failed.contains(&*failure.server))
        }
        ClientError::Request(RequestError::Disconnected { reason, .. }) => reason.is_transient(),
        ClientError::Request(RequestError::TimedOut { .. }) | ClientError::TimedOut { .. } => true,
        _ => false,
    }
}

/// Returns whether the peer responded with a permanent error. A port that only closes connections
/// does not count, because a container's port proxy does that until the broker listens.
fn is_permanent(error: &ConnectError) -> bool {
    match error {
        ConnectError::Disconnected(reason) => !reason.is_transient(),
        ConnectError::Malformed(_) => true,
        ConnectError::Resolve(_)
        | ConnectError::Io(_)
        | ConnectError::TimedOut(_)
        | ConnectError::Refused(_) => false,
    }
}
