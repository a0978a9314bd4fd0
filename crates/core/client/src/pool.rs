//! A client's connection pool: at most one per broker and use, opened and reopened on demand.
//!
//! Idle connections close after `connections.max.idle.ms`. The setup timeout grows after each
//! timed-out attempt, from `socket.connection.setup.timeout.ms` to its maximum.
//!
//! A timeout on one connection closes the general one to that broker too, and marks the others as
//! suspect until they receive a response. Kafka's client needs no such rule, because it fetches and
//! asks for metadata on the same connection.
//!
//! A connection is closed when its broker advertises a new address, because a zombie process may
//! still be listening at the old address. It is also closed when its broker is overdue and has left
//! the cluster; see `liveness.rs`.
//!
//! Invariant: concurrent callers share one connection attempt per broker and use.
//!
//! Source: `ClusterConnectionStates`; RFC 8305 (staggered attempts over several addresses).

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_sys::connect::{STAGGER_DELAY, first_success};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::config::ClientConfig;
use super::conn::{
    ConnectError, ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Credentials,
};
use super::dns::resolve;
use super::liveness::Liveness;
use super::metadata::Broker;
use super::outage_log::OutageLog;
use super::retry::Backoff;
use crate::boxed::Boxed;

/// What a connection is for. Long-polling requests get their own, so that they block no others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Use {
    General,
    /// Joins, syncs and heartbeats of a group member.
    Coordinator,
    Fetch,
}

/// The attempts to connect since the last one that succeeded.
#[derive(Default)]
struct ConnectAttempts {
    failures: u32,
    /// The number of consecutive connection timeouts.
    timeouts: u32,
    not_before: Option<Instant>,
}

/// The pool's entry for one broker and use.
#[derive(Default)]
struct Slot {
    /// The last connection, which may have ended.
    connection: Option<Connection>,
    /// The broker's advertised address when the connection was opened.
    server: (String, u16),
    /// When an earlier connection, or an attempt to connect, last timed out.
    timed_out_at: Option<Instant>,
    /// Locked for the duration of an attempt.
    attempts: Arc<tokio::sync::Mutex<ConnectAttempts>>,
}

impl Slot {
    /// Returns the open connection, or closes it if the broker's address has changed.
    fn open_at(&self, host: &str, port: i32) -> Option<&Connection> {
        let connection = self
            .connection
            .as_ref()
            .filter(|connection| !connection.is_closed())?;
        if i32::from(self.server.1) != port || !self.server.0.eq_ignore_ascii_case(host) {
            connection.close();
            return None;
        }
        Some(connection)
    }
}

#[derive(Default)]
struct Slots(Mutex<HashMap<(i32, Use), Slot>>);

impl Slots {
    fn lock(&self) -> MutexGuard<'_, HashMap<(i32, Use), Slot>> {
        self.0.lock()
    }

    /// Returns a broker's open connections, and when a request to it last timed out.
    fn contact(&self, broker: i32) -> BrokerConnections {
        let mut contact = BrokerConnections::default();
        for use_ in [Use::General, Use::Coordinator, Use::Fetch] {
            let slot = self
                .lock()
                .get(&(broker, use_))
                .map(|slot| (slot.connection.clone(), slot.timed_out_at));
            let Some((connection, earlier)) = slot else {
                continue;
            };

            contact.timed_out_at = contact
                .timed_out_at
                .max(earlier)
                .max(connection.as_ref().and_then(Connection::timed_out_at));
            contact.open.extend(
                connection
                    .filter(|connection| !connection.is_closed())
                    .map(|connection| (use_, connection)),
            );
        }

        contact
    }
}

#[derive(Default)]
struct BrokerConnections {
    open: Vec<(Use, Connection)>,
    timed_out_at: Option<Instant>,
}

impl BrokerConnections {
    fn is_suspect(&self, connection: &Connection) -> bool {
        self.timed_out_at
            .is_some_and(|at| !connection.has_answered_since(at))
    }

    /// Closes the connection for `use_` if it is suspect, and otherwise returns it.
    fn close_if_suspect(&self, use_: Use) -> Option<&Connection> {
        let (_, connection) = self.open.iter().find(|(purpose, _)| *purpose == use_)?;
        if self.is_suspect(connection) {
            connection.close();
            return None;
        }
        Some(connection)
    }
}

/// A broker's rank for a request that any broker can serve. Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BrokerRank {
    /// The broker is responsive, and this many requests are ahead of a new one.
    InUse(usize),
    Throttling,
    Unused,
    /// The broker has timed out, and has not responded since.
    Unresponsive,
}

pub(super) struct Pool {
    options: ConnectionOptions,
    credentials: Credentials,
    reconnects: Backoff,
    /// The time limits for setting up a connection, which grow after each timeout.
    setup_timeouts: Backoff,
    /// `None` disables the idle timeout.
    max_idle: Option<Duration>,
    slots: Arc<Slots>,
    pub(super) outages: Arc<OutageLog>,
    pub(super) liveness: Arc<Liveness>,
    /// Notified when a connection ends unexpectedly.
    pub(super) broken: Arc<Notify>,
}

impl Pool {
    pub(super) fn new(
        config: &ClientConfig,
        client_id: &str,
        outages: Arc<OutageLog>,
        liveness: Arc<Liveness>,
    ) -> Pool {
        let options = ConnectionOptions::new(config, client_id);
        Pool {
            reconnects: Backoff::for_reconnects(config),
            setup_timeouts: Backoff::new(
                options.setup_timeout,
                config.millis("socket.connection.setup.timeout.max.ms"),
            ),
            max_idle: u64::try_from(config.long("connections.max.idle.ms"))
                .ok()
                .map(Duration::from_millis),
            slots: Arc::default(),
            outages,
            liveness,
            broken: Arc::default(),
            options,
            credentials: config.credentials().clone(),
        }
    }

    pub(super) fn options(&self) -> &ConnectionOptions {
        &self.options
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Returns the connection to a broker at `host:port` if it is open.
    pub(super) fn open(&self, broker: i32, use_: Use, host: &str, port: i32) -> Option<Connection> {
        self.slots
            .lock()
            .get(&(broker, use_))?
            .open_at(host, port)
            .cloned()
    }

    /// Closes connections to former broker addresses, which a producer would keep using.
    pub(super) fn close_stale_addresses<'a>(&self, brokers: impl Iterator<Item = &'a Broker>) {
        let slots = self.slots.lock();
        for broker in brokers {
            for slot in [Use::General, Use::Coordinator, Use::Fetch]
                .iter()
                .filter_map(|use_| slots.get(&(broker.id, *use_)))
            {
                slot.open_at(&broker.host, broker.port);
            }
        }
    }

    fn attempts(&self, broker: i32, use_: Use) -> Arc<tokio::sync::Mutex<ConnectAttempts>> {
        Arc::clone(
            &self
                .slots
                .lock()
                .entry((broker, use_))
                .or_default()
                .attempts,
        )
    }

    /// Returns the open connection to a broker, or opens one. `port` is its port, validated. A new
    /// connection must first pass `check`, which also receives the timeout.
    pub(super) async fn connection<F: Future<Output = Result<(), ConnectError>>>(
        &self,
        broker: &Broker,
        use_: Use,
        port: u16,
        check: impl FnOnce(Connection, Duration) -> F,
    ) -> Result<Connection, ConnectFailures> {
        let slot_attempts = self.attempts(broker.id, use_);

        // Hold the lock while connecting, so that concurrent callers share one attempt.
        let mut attempts = slot_attempts.lock().await;
        if let Some(connection) = self.open(broker.id, use_, &broker.host, broker.port) {
            return Ok(connection);
        }

        if let Some(at) = attempts.not_before {
            sleep_until(at).await;
        }

        let server = (broker.host.clone(), port);
        let options = ConnectionOptions {
            setup_timeout: self.setup_timeouts.base(attempts.timeouts),
            ..self.options.clone()
        };

        let outcome = match connect_any(std::slice::from_ref(&server), &options, &self.credentials)
            .await
        {
            Ok((connection, _)) => match check(connection.clone(), options.setup_timeout).await {
                Ok(()) => Ok(connection),
                Err(error) => Err(ConnectFailures {
                    failures: vec![ConnectFailure {
                        server: format_address(&server),
                        address: Some(connection.peer()),
                        error,
                    }],
                }),
            },
            Err(failures) => Err(failures),
        };

        match outcome {
            Ok(connection) => {
                *attempts = ConnectAttempts::default();
                self.keep((broker.id, use_), &server, connection.clone());
                Ok(connection)
            }
            Err(failures) => {
                attempts.not_before =
                    Some(Instant::now() + self.reconnects.pause(attempts.failures));
                attempts.failures += 1;
                let timed_out = failures
                    .failures
                    .iter()
                    .any(|failure| matches!(failure.error, ConnectError::TimedOut(_)));
                attempts.timeouts = if timed_out { attempts.timeouts + 1 } else { 0 };

                if timed_out {
                    self.slots
                        .lock()
                        .entry((broker.id, use_))
                        .or_default()
                        .timed_out_at = Some(Instant::now());
                }

                // If the pool was closed meanwhile, the broker may belong to a replaced cluster.
                if Arc::ptr_eq(&slot_attempts, &self.attempts(broker.id, use_)) {
                    self.outages
                        .broker_lost(&format_address(&server), &failures.failures);
                }

                Err(failures)
            }
        }
    }

    /// Adds an open connection to `broker` at `host:port`, unless the pool already has one.
    pub(super) async fn adopt(&self, broker: i32, host: &str, port: u16, connection: Connection) {
        let attempts = self.attempts(broker, Use::General);
        let mut attempts = attempts.lock().await;
        if self.open(broker, Use::General, host, port.into()).is_none() {
            *attempts = ConnectAttempts::default();
            self.keep((broker, Use::General), &(host.to_owned(), port), connection);
        }
    }

    /// Stores a new connection in its slot, and starts a task that signals `broken` if the peer or
    /// the network closes it.
    fn keep(&self, place: (i32, Use), server: &(String, u16), connection: Connection) {
        let (broker, _) = place;
        self.outages.broker_reached(&format_address(server));
        let advertised = Broker {
            id: broker,
            host: server.0.clone(),
            port: server.1.into(),
            rack: None,
        };
        let ended = connection.watch_close(self.max_idle, &advertised, &self.liveness);
        let broken = Arc::clone(&self.broken);
        let slots = Arc::downgrade(&self.slots);
        tokio::spawn(async move {
            if ended.await {
                if let Some(slots) = slots.upgrade() {
                    slots.contact(broker).close_if_suspect(Use::General);
                }
                broken.notify_one();
            }
        });
        let timed_out_at = self.slots.contact(broker).timed_out_at;
        let mut slots = self.slots.lock();
        let slot = slots.entry(place).or_default();
        slot.timed_out_at = timed_out_at;
        slot.server.clone_from(server);
        let _ended = slot.connection.replace(connection);
        drop(slots);
    }

    /// Ranks a broker. Closes its general connection if that is suspect, because reconnecting shows
    /// quickly whether the broker responds.
    pub(super) fn rank_broker(&self, broker: i32) -> BrokerRank {
        let contact = self.slots.contact(broker);
        if let Some(general) = contact.close_if_suspect(Use::General) {
            return if general.throttled_until().is_some() {
                BrokerRank::Throttling
            } else {
                BrokerRank::InUse(general.in_flight())
            };
        }
        match contact.timed_out_at {
            _ if contact
                .open
                .iter()
                .any(|(_, connection)| !contact.is_suspect(connection)) =>
            {
                BrokerRank::InUse(0)
            }
            Some(_) => BrokerRank::Unresponsive,
            None => BrokerRank::Unused,
        }
    }

    /// Closes suspect connections to a coordinator, so that their requests are retried on its
    /// successor. Fetch connections stay open, because the broker may still lead partitions.
    pub(super) fn give_up_coordinator(&self, broker: i32) {
        let contact = self.slots.contact(broker);
        contact.close_if_suspect(Use::General);
        contact.close_if_suspect(Use::Coordinator);
    }

    pub(super) fn close(&self) {
        let slots = std::mem::take(&mut *self.slots.lock());
        for connection in slots.into_values().filter_map(|slot| slot.connection) {
            connection.close();
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // Wake the reconnect task so that it exits.
        self.broken.notify_one();
    }
}

/// Connects to the first server that responds, with staggered attempts over all addresses and one
/// shared setup timeout. Returns the connection and the server's index.
pub(super) fn connect_any<'a>(
    servers: &'a [(String, u16)],
    options: &'a ConnectionOptions,
    credentials: &'a Credentials,
) -> Boxed<'a, Result<(Connection, usize), ConnectFailures>> {
    connect_any_except(servers, &[], options, credentials)
}

/// Like [`connect_any`], but excludes `skipped`. The failure list is empty if no address remains.
#[inline(never)]
pub(super) fn connect_any_except<'a>(
    servers: &'a [(String, u16)],
    skipped: &'a [SocketAddr],
    options: &'a ConnectionOptions,
    credentials: &'a Credentials,
) -> Boxed<'a, Result<(Connection, usize), ConnectFailures>> {
    Box::pin(async move {
        let start = Instant::now();
        let limit = options.setup_timeout;
        let mut failures = Vec::new();

        let mut lookups = JoinSet::new();
        for (index, (host, port)) in servers
            .iter()
            .map(|server| credentials.address_map.actual(server))
            .enumerate()
        {
            lookups.spawn(async move { (index, resolve(&host, port, limit).await) });
        }

        // The addresses still to try, ordered by server and then by address.
        let mut waiting = BTreeSet::new();
        let mut attempts = JoinSet::new();
        let mut next_attempt_at = start;
        loop {
            tokio::select! {
                biased;
                outcome = attempts.join_next(), if !attempts.is_empty() => {
                    match outcome {
                        Some(Ok((index, _, _, Ok(connection)))) => return Ok((connection, index)),
                        Some(Ok((index, rank, address, Err(error)))) => {
                            if ConnectError::authentication(&error).is_some() {
                                // Skip its other addresses: each would count as a failed login.
                                waiting.retain(|(other, _, _)| *other != index);
                                failures.retain(|(other, _, _)| *other != index);
                            }
                            let failure = ConnectFailure {
                                server: format_address(&servers[index]),
                                address: Some(address),
                                error,
                            };
                            failures.push((index, rank, failure));
                            next_attempt_at = Instant::now();
                        }
                        Some(Err(_)) | None => {}
                    }
                }
                found = lookups.join_next(), if !lookups.is_empty() => {
                    match found {
                        Some(Ok((index, Ok(found)))) => {
                            let addresses = found
                                .into_iter()
                                .filter(|address| !skipped.contains(address))
                                .enumerate()
                                .map(|(rank, address)| (index, rank, address));
                            waiting.extend(addresses);
                        }
                        Some(Ok((index, Err(error)))) => {
                            let actual = credentials.address_map.actual(&servers[index]);
                            let failure = ConnectFailure {
                                server: format_address(&actual),
                                address: None,
                                error,
                            };
                            failures.push((index, 0, failure));
                        }
                        Some(Err(_)) | None => {}
                    }
                }
                () = sleep_until(next_attempt_at), if !waiting.is_empty() => {
                    if let Some((index, rank, address)) = waiting.pop_first() {
                        let mut options = options.clone();
                        let remaining = options.setup_timeout.saturating_sub(start.elapsed());
                        options.setup_timeout = remaining.max(Duration::from_millis(1));

                        let (credentials, host) = (credentials.clone(), servers[index].0.clone());
                        attempts.spawn(async move {
                            let connecting =
                                Connection::connect_as(&credentials, &host, address, &options);
                            let outcome = match connecting.await {
                                // Report the overall timeout, which covers all attempts.
                                Err(ConnectError::TimedOut(_)) => {
                                    Err(ConnectError::TimedOut(limit))
                                }
                                outcome => outcome,
                            };
                            (index, rank, address, outcome)
                        });
                    }
                    next_attempt_at = Instant::now() + STAGGER_DELAY;
                }
                else => {
                    failures.sort_by_key(|(index, rank, _)| (*index, *rank));
                    let failures = failures.into_iter().map(|(_, _, failure)| failure).collect();
                    return Err(ConnectFailures { failures });
                }
            }
        }
    })
}

/// Waits up to `limit` for any server's host name to resolve (KIP-909).
pub(super) async fn await_address(
    servers: &[(String, u16)],
    limit: Duration,
    pause: Duration,
) -> Result<(), ConnectFailures> {
    let start = Instant::now();
    let mut lookups = Vec::new();
    for server in servers {
        let server = server.clone();
        lookups.push(async move {
            loop {
                let Err(error) =
                    resolve(&server.0, server.1, limit.saturating_sub(start.elapsed())).await
                else {
                    return Ok(());
                };
                sleep(pause.min(limit.saturating_sub(start.elapsed()))).await;
                if start.elapsed() >= limit {
                    return Err(ConnectFailure {
                        server: format_address(&server),
                        address: None,
                        error,
                    });
                }
            }
        });
    }

    first_success(lookups)
        .await
        .map_err(|failures| ConnectFailures { failures })
}

/// Returns `host:port`, with brackets around an IPv6 address.
pub(super) fn format_address((host, port): &(String, u16)) -> String {
    super::config::BootstrapServer::new(host.clone(), *port).to_string()
}
