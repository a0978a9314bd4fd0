//! Accepts connections.
//!
//! Invariants: at `max.connections`, new connections wait in the listen backlog. At
//! `max.connections.per.ip`, new connections from that address are closed. The creation rate is
//! limited too; see [`crate::quota`]. A panic in a connection's task closes only that connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::Duration;

use ottla_control_plane::authentication::ListenerSecurity;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig, SecurityProtocol};
use ottla_log::internal::Task;
use ottla_server_common::request_context::{Peer, Principal};
use ottla_server_common::tasks::{boxed, is_stopping};
use ottla_wire::internal::sync::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tracing::{debug, error, info, warn};

use super::connection;
use super::open_connections::OpenConnections;
use crate::context::{Node, Role};
use crate::quota::Quotas;
use crate::quota::connections::{Admission, ConnectionLimits, Connections};

/// The backoff after `accept` fails, usually for lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// How often a full listener rechecks its connection limit, which is a dynamic config.
const LIMIT_RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Counts the connections of all listeners and applies the limits.
pub struct ConnectionLimiter {
    quotas: Arc<Quotas>,
    configs: Arc<DynamicConfig>,
    /// The broker config that the current limits were read from.
    known: Mutex<Weak<BrokerConfig>>,
    left: Notify,
    open: OpenConnections,
}

impl ConnectionLimiter {
    pub fn new(quotas: Arc<Quotas>, configs: Arc<DynamicConfig>) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter {
            quotas,
            configs,
            known: Mutex::default(),
            left: Notify::new(),
            open: OpenConnections::default(),
        })
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        let current = self.configs.current();
        let mut known = self.known.lock();
        let mut connections = self.quotas.connections.lock();
        if known.as_ptr() != Arc::as_ptr(&current) {
            connections.update_limits(ConnectionLimits::from_config(&current));
            *known = Arc::downgrade(&current);
        }
        connections
    }

    /// Waits until `listener` is below its connection limit.
    async fn room(&self, listener: &str) {
        loop {
            let left = self.left.notified();
            if self.connections().has_room(listener) {
                return;
            }
            let _ = tokio::time::timeout(LIMIT_RECHECK_INTERVAL, left).await;
        }
    }
}

/// Closes connections above `max.connections`, which may be lowered, until the node shuts down.
pub async fn close_excess_connections(node: Arc<Node>, admissions: Arc<ConnectionLimiter>) {
    let mut shutdown = node.quorum_ended.subscribe();
    while tokio::time::timeout(LIMIT_RECHECK_INTERVAL, wait_for_shutdown(&mut shutdown))
        .await
        .is_err()
    {
        let (excess, protected) = admissions.connections().excess();
        if excess > 0 {
            admissions
                .open
                .close_least_recently_used(excess, |listener| {
                    protected.as_deref() != Some(listener)
                });
        }
    }
}

/// Counts one connection towards the limits until it is dropped.
struct ConnectionSlot {
    admissions: Arc<ConnectionLimiter>,
    listener: Arc<str>,
    ip: IpAddr,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.admissions.connections().left(&self.listener, self.ip);
        self.admissions.left.notify_waiters();
    }
}

/// Accepts the connections of one listener and serves them with `role`, until the node shuts down.
/// The task ends when the last connection has closed.
// An `async fn` would compile the connections in the caller's crate, which is optimized for size.
pub fn accept(
    role: Role,
    listener: TcpListener,
    name: Arc<str>,
    gate: Option<Arc<ListenerSecurity>>,
    admissions: Arc<ConnectionLimiter>,
) -> Task<()> {
    boxed(accept_loop(role, listener, name, gate, admissions))
}

async fn accept_loop(
    role: Role,
    listener: TcpListener,
    name: Arc<str>,
    gate: Option<Arc<ListenerSecurity>>,
    admissions: Arc<ConnectionLimiter>,
) {
    let (kind, node) = (role.listener_kind(), role.node());
    let principal = Arc::new(Principal::anonymous());
    let stranger = |address| Peer {
        address,
        listener_name: Arc::clone(&name),
        listener_kind: kind,
        served_apis: &(node.apis_on)(kind).versions,
        principal: Arc::clone(&principal),
        security_protocol: gate
            .as_ref()
            .map_or(SecurityProtocol::Plaintext, |gate| gate.protocol),
        token_authenticated: false,
        connection: Arc::default(),
    };
    let listener_metrics = node.metrics.listener(&name);
    let mut shutdown = role.shutdown_signal();
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = wait_for_shutdown(&mut shutdown) => break,
            Some(ended) = connections.join_next() => {
                if let Err(failure) = ended
                    && !failure.is_cancelled()
                {
                    error!("a connection's task failed: {failure}");
                }
            }
            accepted = accept_next(&listener, &name, &admissions) => {
                let Some((stream, address)) = accepted else { continue };
                let mut stop = role.shutdown_signal();
                let admission = tokio::select! {
                    biased;
                    () = wait_for_shutdown(&mut stop) => break,
                    admission = admit(&admissions, &name, address.ip()) => admission,
                };
                match admission {
                    Ok(place) => {
                        let (peer, held) = (stranger(address), (place, listener_metrics.opened()));
                        let facts = Arc::clone(&peer.connection);
                        let task = match gate.clone() {
                            None => connections.spawn(boxed(connection::serve(role.clone(), stream, peer, held))),
                            Some(gate) => connections.spawn(boxed(connection::serve_secured(role.clone(), gate, stream, peer, held))),
                        };
                        admissions.open.add(&name, &facts, task);
                    }
                    Err(Admission::Throttled { ms }) => {
                        debug!("closing the connection from {address} in {ms} ms: per-IP \
                                connection rate exceeded");
                        connections.spawn(async move {
                            let _ = tokio::time::timeout(Duration::from_millis(u64::from(ms)), wait_for_shutdown(&mut stop)).await;
                            drop(stream);
                        });
                    }
                    Err(Admission::TooMany { limit }) => {
                        info!("closing the connection from {address}: its address has {limit} \
                               connections already (max.connections.per.ip)");
                    }
                    Err(Admission::Admitted | Admission::Full) => {}
                }
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

pub async fn wait_for_shutdown(shutdown: &mut watch::Receiver<bool>) {
    // An error means that the node no longer exists.
    let _ = shutdown.wait_for(is_stopping).await;
}

/// Accepts the next connection once the limits allow it. On error, backs off and returns `None`.
async fn accept_next(
    listener: &TcpListener,
    name: &str,
    admissions: &ConnectionLimiter,
) -> Option<(TcpStream, SocketAddr)> {
    admissions.room(name).await;
    match listener.accept().await {
        Ok((stream, address)) if ottla_log::storage::fs::is_reserved(&stream) => {
            // Reserve file descriptors for log segments: a failed open takes a directory offline.
            warn!(
                "closing the connection from {address}: the last file descriptors are kept for the \
                 logs; raise the limit (ulimit -n)"
            );
            if !ottla_log::storage::fs::close_idle_files() {
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
            None
        }
        Ok((stream, address)) => {
            // Disable Nagle's algorithm, which may delay responses.
            let _ = stream.set_nodelay(true);
            Some((stream, address))
        }
        Err(error) => {
            warn!("accepting a connection failed: {error}");
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            None
        }
    }
}

/// Admits a new connection after any rate-limit delay, or returns why it is rejected.
async fn admit(
    admissions: &Arc<ConnectionLimiter>,
    name: &Arc<str>,
    ip: IpAddr,
) -> Result<ConnectionSlot, Admission> {
    let pause_ms = admissions
        .connections()
        .arrived(name, admissions.quotas.now_ms());
    if pause_ms > 0 {
        tokio::time::sleep(Duration::from_millis(u64::from(pause_ms))).await;
    }
    loop {
        let admission = admissions
            .connections()
            .admit(name, ip, admissions.quotas.now_ms());
        match admission {
            Admission::Admitted => {
                return Ok(ConnectionSlot {
                    admissions: Arc::clone(admissions),
                    listener: Arc::clone(name),
                    ip,
                });
            }
            // Another listener took the last connection slot.
            Admission::Full => admissions.room(name).await,
            refusal => return Err(refusal),
        }
    }
}
