//! The context of a request: its client, connection and header.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ottla_log::storage::dir_health::DirHealth;
use ottla_replication::partition::leader_wait::LeaderWaitBudget;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;
use parking_lot::Mutex;
use tokio::sync::SemaphorePermit;
use tokio::task::AbortHandle;

use crate::permission_cache::PermissionCache;
use crate::quota_usage::QuotaUsage;
pub use ottla_security::principal::Principal;
use ottla_security::security_protocol::SecurityProtocol;

/// The context of one request. It is cheap to create, because strings that live as long as the
/// connection are shared.
#[derive(Clone, Debug)]
pub struct RequestContext {
    pub api: ApiKey,
    pub api_version: i16,
    pub correlation_id: i32,
    /// The client id from the request header. Some clients send null.
    pub client_id: Option<String>,
    pub client_address: SocketAddr,
    /// The name of the listener that accepted the connection, such as `PLAINTEXT`.
    pub listener_name: Arc<str>,
    pub listener_kind: ListenerKind,
    /// The APIs that the listener serves, sorted by key.
    pub served_apis: &'static [ApiVersion],
    pub principal: Arc<Principal>,
    pub security_protocol: SecurityProtocol,
    /// Whether the client authenticated with a delegation token.
    pub token_authenticated: bool,
    pub connection: Arc<ConnectionFacts>,
    /// The size of the request without its length field.
    pub request_bytes: usize,
    /// The request's quota usage, or `None` if no quotas are configured.
    pub account: Option<Arc<QuotaUsage>>,
    /// How long the request has waited for other replicas or for data so far.
    pub waited: Waited,
    /// Set for a request forwarded to this controller. The flag becomes true if this node is not
    /// the active controller, which the Envelope must then report.
    pub forwarded: Option<Arc<AtomicBool>>,
}

/// The client and listener details shared by all requests on a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    pub listener_name: Arc<str>,
    pub listener_kind: ListenerKind,
    /// The APIs that the listener serves, sorted by key.
    pub served_apis: &'static [ApiVersion],
    pub principal: Arc<Principal>,
    pub security_protocol: SecurityProtocol,
    /// Whether the client authenticated with a delegation token.
    pub token_authenticated: bool,
    pub connection: Arc<ConnectionFacts>,
}

/// Whether a listener is a broker listener or is listed in `controller.listener.names`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    Broker,
    Controller,
}

/// A duration that can be increased through a shared reference.
#[derive(Debug, Default)]
pub struct Waited(AtomicU64);

impl Waited {
    pub fn add(&self, wait: Duration) {
        self.0.fetch_add(
            u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    pub fn duration(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}

impl Clone for Waited {
    fn clone(&self) -> Waited {
        Waited(AtomicU64::new(self.0.load(Ordering::Relaxed)))
    }
}

impl RequestContext {
    pub fn exempt_from_quotas(&self) {
        self.account.iter().for_each(|account| account.exempt());
    }

    /// Returns the client's host as Kafka shows it in descriptions of groups, such as `/127.0.0.1`.
    pub fn client_host(&self) -> String {
        format!("/{}", self.client_address.ip())
    }
}

/// The mutable state of an open connection.
#[derive(Debug, Default)]
pub struct ConnectionFacts {
    /// The time of the last request, or `None` until a task serves the connection.
    last_used: Mutex<Option<Instant>>,
    /// The task that serves the connection.
    task: OnceLock<AbortHandle>,
    /// The client software name and version from ApiVersions.
    software: OnceLock<(String, String)>,
    /// The client instance id for telemetry (KIP-714).
    telemetry_instance: Mutex<Option<Uuid>>,
    pub rights: PermissionCache,
    pub leader_wait_budget: LeaderWaitBudget,
    /// Whether the latest request is an appended Produce that awaits fsync or replication.
    produce_waits: AtomicBool,
    /// Whether a Produce has timed out on a stalled disk before its append.
    pub has_skipped_append: AtomicBool,
    /// The first disk that had no space for a Produce. It takes no more records of this connection.
    pub full_disk: OnceLock<Arc<DirHealth>>,
    /// The share of the broker's budget for cold reads that a Fetch holds until it is sent.
    pub loaded_bytes: Mutex<Vec<SemaphorePermit<'static>>>,
    /// Whether the newest Fetch came from a follower.
    fetches_as_follower: AtomicBool,
    /// Set during a request that may remove the connection's own user: whether to close the
    /// connection after the response.
    pub postponed_close: Mutex<Option<bool>>,
}

impl ConnectionFacts {
    /// Registers the task that serves the connection.
    pub fn begin(&self, now: Instant, task: AbortHandle) {
        self.last_used.lock().get_or_insert(now);
        let _ = self.task.set(task);
    }

    /// Updates the connection's last-used time.
    pub fn used(&self, at: Instant) {
        *self.last_used.lock() = Some(at);
    }

    pub fn set_produce_waits(&self, waits: bool) {
        self.produce_waits.store(waits, Ordering::Relaxed);
    }

    pub fn produce_waits(&self) -> bool {
        self.produce_waits.load(Ordering::Relaxed)
    }

    pub fn set_fetches_as_follower(&self, is_follower: bool) {
        self.fetches_as_follower
            .store(is_follower, Ordering::Relaxed);
    }

    pub fn fetches_as_follower(&self) -> bool {
        self.fetches_as_follower.load(Ordering::Relaxed)
    }

    pub fn last_used(&self) -> Option<Instant> {
        *self.last_used.lock()
    }

    /// Ends the connection, even during a request. Returns false if it has already ended.
    pub fn close(&self) -> bool {
        let open = self.task.get().filter(|task| !task.is_finished());
        open.inspect(|task| task.abort()).is_some()
    }

    /// Like [`ConnectionFacts::close`], but lets a request that changes users send its response.
    pub fn close_unless_postponed(&self) -> bool {
        match &mut *self.postponed_close.lock() {
            Some(is_due) => {
                *is_due = true;
                true
            }
            None => self.close(),
        }
    }

    /// Sets the client's name and version. Only the first call has an effect, as in Kafka.
    pub fn set_software(&self, name: &str, version: &str) {
        let _ = self.software.set((name.to_owned(), version.to_owned()));
    }

    /// Returns the client's name and version, or `unknown` if the client has not sent them.
    pub fn software(&self) -> (&str, &str) {
        self.software
            .get()
            .map_or(("unknown", "unknown"), |(name, version)| (name, version))
    }

    pub fn set_telemetry_instance(&self, id: Uuid) {
        *self.telemetry_instance.lock() = Some(id);
    }

    pub fn telemetry_instance(&self) -> Option<Uuid> {
        *self.telemetry_instance.lock()
    }
}
