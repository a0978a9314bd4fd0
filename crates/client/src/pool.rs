//! The connections of one client: at most one to each broker for each use. A connection is made
//! when it is first needed, and made again after it has ended.
//!
//! The pool closes a connection that was not used for `connections.max.idle.ms`. A broker that does
//! not respond in time gets more time at each attempt, from `socket.connection.setup.timeout.ms` to
//! its maximum.
//!
//! Invariant: there is one attempt at a time for each broker and use; other callers wait for its
//! result.
//!
//! Source: `ClusterConnectionStates`; RFC 8305 (staggered attempts over several addresses).

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::config::ClientConfig;
use super::conn::{ConnectError, ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Credentials};
use super::dns::resolve;
use super::lost_brokers::Losses;
use super::retry::Backoff;

/// What a connection is for. Requests that brokers hold back on purpose have connections of their
/// own, so that they delay no other requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Use {
    General,
    /// Joins, syncs and heartbeats of a group member.
    Coordinator,
    Fetch,
}

/// How long the attempt with one address runs before the attempt with the next address starts too.
const STAGGER: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Slot {
    connection: Option<Connection>,
    failures: u32,
    /// How often in a row the broker did not respond in time.
    timeouts: u32,
    not_before: Option<Instant>,
}

/// A slot, locked for the duration of an attempt.
type SharedSlot = Arc<tokio::sync::Mutex<Slot>>;

pub(super) struct Pool {
    options: ConnectionOptions,
    credentials: Credentials,
    reconnects: Backoff,
    /// The time limits for setting up a connection, which grow after each timeout.
    setup_timeouts: Backoff,
    /// `None` keeps connections for any time without use.
    max_idle: Option<Duration>,
    slots: Mutex<HashMap<(i32, Use), SharedSlot>>,
    losses: Arc<Losses>,
}

impl Pool {
    pub(super) fn new(config: &ClientConfig, client_id: &str) -> Pool {
        let options = ConnectionOptions::new(config, client_id);
        Pool {
            reconnects: Backoff::for_reconnects(config),
            setup_timeouts: Backoff::new(options.setup_timeout, config.millis("socket.connection.setup.timeout.max.ms")),
            max_idle: u64::try_from(config.long("connections.max.idle.ms")).ok().map(Duration::from_millis),
            slots: Mutex::default(),
            losses: Arc::default(),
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

    pub(super) fn losses(&self) -> Arc<Losses> {
        Arc::clone(&self.losses)
    }

    fn slot(&self, broker: i32, use_: Use) -> SharedSlot {
        let mut slots = self.slots.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        Arc::clone(slots.entry((broker, use_)).or_default())
    }

    /// Returns the open connection to a broker at `host:port`, or makes a new one.
    pub(super) async fn connection(&self, broker: i32, use_: Use, host: &str, port: u16) -> Result<Connection, ConnectFailures> {
        let slot = self.slot(broker, use_);
        // The lock is held during the attempt, so that there is only one for all waiting callers.
        let mut slot = slot.lock().await;
        if let Some(connection) = &slot.connection
            && !connection.is_closed()
        {
            return Ok(connection.clone());
        }
        slot.connection = None;
        if let Some(at) = slot.not_before {
            sleep_until(at).await;
        }
        let server = (host.to_owned(), port);
        let options = ConnectionOptions { setup_timeout: self.setup_timeouts.base(slot.timeouts), ..self.options.clone() };
        match connect_any(std::slice::from_ref(&server), &options, &self.credentials).await {
            Ok((connection, _)) => {
                self.keep(&mut slot, &server, connection.clone());
                Ok(connection)
            }
            Err(failures) => {
                slot.not_before = Some(Instant::now() + self.reconnects.pause(slot.failures));
                slot.failures += 1;
                let timed_out = failures.failures.iter().any(|failure| matches!(failure.error, ConnectError::TimedOut(_)));
                slot.timeouts = if timed_out { slot.timeouts + 1 } else { 0 };
                self.losses.lost(&text(&server), &failures);
                Err(failures)
            }
        }
    }

    /// Uses an open connection for `broker`, which announces `host:port`, unless the pool already
    /// has one.
    pub(super) async fn adopt(&self, broker: i32, host: &str, port: u16, connection: Connection) {
        let slot = self.slot(broker, Use::General);
        let mut slot = slot.lock().await;
        if slot.connection.as_ref().is_none_or(Connection::is_closed) {
            self.keep(&mut slot, &(host.to_owned(), port), connection);
        }
    }

    fn keep(&self, slot: &mut Slot, server: &(String, u16), connection: Connection) {
        self.losses.found(&text(server));
        let ended = connection.attend(self.max_idle);
        let losses = Arc::clone(&self.losses);
        tokio::spawn(async move {
            if ended.await {
                losses.broken.notify_one();
            }
        });
        *slot = Slot { connection: Some(connection), ..Slot::default() };
    }

    /// Returns the open general connection with the fewest requests in flight.
    pub(super) fn least_loaded(&self) -> Option<Connection> {
        let slots = self.slots.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let open = slots.iter().filter(|((_, use_), _)| *use_ == Use::General);
        let open = open.filter_map(|(_, slot)| slot.try_lock().ok()?.connection.clone()).filter(|connection| !connection.is_closed());
        open.min_by_key(Connection::in_flight)
    }

    /// Closes all connections.
    pub(super) fn close(&self) {
        let slots = std::mem::take(&mut *self.slots.lock().unwrap_or_else(std::sync::PoisonError::into_inner));
        for slot in slots.into_values() {
            if let Ok(slot) = slot.try_lock()
                && let Some(connection) = &slot.connection
            {
                connection.close();
            }
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // This ends the task that waits for broken connections.
        self.losses.broken.notify_one();
    }
}

/// Returns the result of the first attempt that succeeds, or all errors. Each attempt starts when
/// the one before has failed, or has not succeeded within [`STAGGER`].
pub(super) async fn first_of<T, E, F>(attempts: impl IntoIterator<Item = F>) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
    T: Send + 'static,
    E: Send + 'static,
{
    let mut waiting = attempts.into_iter().peekable();
    let mut running = JoinSet::new();
    let mut errors = Vec::new();
    let mut launch = Instant::now();
    loop {
        tokio::select! {
            biased;
            outcome = running.join_next(), if !running.is_empty() => {
                match outcome {
                    Some(Ok(Ok(value))) => return Ok(value),
                    Some(Ok(Err(error))) => errors.push(error),
                    Some(Err(_)) | None => {}
                }
                launch = Instant::now();
            }
            () = sleep_until(launch), if waiting.peek().is_some() => {
                if let Some(attempt) = waiting.next() {
                    running.spawn(attempt);
                }
                launch = Instant::now() + STAGGER;
            }
            else => return Err(errors),
        }
    }
}

/// Connects to the first of several servers that responds. Tries all their addresses in order, each
/// a little later than the one before, within one setup timeout for all of them. Returns the
/// connection and the index of its server.
pub(super) async fn connect_any(
    servers: &[(String, u16)],
    options: &ConnectionOptions,
    credentials: &Credentials,
) -> Result<(Connection, usize), ConnectFailures> {
    let start = Instant::now();
    let limit = options.setup_timeout;
    let mut failures = Vec::new();
    let mut lookups = JoinSet::new();
    for (index, (host, port)) in servers.iter().cloned().enumerate() {
        lookups.spawn(async move { (index, resolve(&host, port, limit).await) });
    }
    // In the order of the servers, then of their addresses.
    let mut waiting = BTreeSet::new();
    let mut attempts = JoinSet::new();
    let mut launch = start;
    loop {
        tokio::select! {
            biased;
            outcome = attempts.join_next(), if !attempts.is_empty() => {
                match outcome {
                    Some(Ok((index, _, _, Ok(connection)))) => return Ok((connection, index)),
                    Some(Ok((index, rank, address, Err(error)))) => {
                        if ConnectError::authentication(&error).is_some() {
                            // The server has answered, so its other addresses do not matter. Each
                            // of them would count another failed login.
                            waiting.retain(|(other, _, _)| *other != index);
                            failures.retain(|(other, _, _)| *other != index);
                        }
                        failures.push((index, rank, ConnectFailure { server: text(&servers[index]), address: Some(address), error }));
                        launch = Instant::now();
                    }
                    Some(Err(_)) | None => {}
                }
            }
            found = lookups.join_next(), if !lookups.is_empty() => {
                match found {
                    Some(Ok((index, Ok(found)))) => {
                        waiting.extend(found.into_iter().enumerate().map(|(rank, address)| (index, rank, address)));
                    }
                    Some(Ok((index, Err(error)))) => {
                        failures.push((index, 0, ConnectFailure { server: text(&servers[index]), address: None, error }));
                    }
                    Some(Err(_)) | None => {}
                }
            }
            () = sleep_until(launch), if !waiting.is_empty() => {
                if let Some((index, rank, address)) = waiting.pop_first() {
                    let mut options = options.clone();
                    options.setup_timeout = options.setup_timeout.saturating_sub(start.elapsed()).max(Duration::from_millis(1));
                    let (credentials, host) = (credentials.clone(), servers[index].0.clone());
                    attempts.spawn(async move {
                        let outcome = match Connection::connect_as(&credentials, &host, address, &options).await {
                            // The time limit covers all attempts together, so the error states that
                            // limit.
                            Err(ConnectError::TimedOut(_)) => Err(ConnectError::TimedOut(limit)),
                            outcome => outcome,
                        };
                        (index, rank, address, outcome)
                    });
                }
                launch = Instant::now() + STAGGER;
            }
            else => {
                failures.sort_by_key(|(index, rank, _)| (*index, *rank));
                return Err(ConnectFailures { failures: failures.into_iter().map(|(_, _, failure)| failure).collect() });
            }
        }
    }
}

/// Returns `host:port`, with brackets around an IPv6 address.
pub(super) fn text((host, port): &(String, u16)) -> String {
    super::config::BootstrapServer::new(host.clone(), *port).to_string()
}
