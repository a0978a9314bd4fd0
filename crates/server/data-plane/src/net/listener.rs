//! Accepts connections.
//!
//! Invariants: at `max.connections`, new connections wait in the listen backlog. At
//! `max.connections.per.ip`, new connections from that address are closed. The creation rate is
//! limited too; see [`crate::quota`]. A panic in a connection's task closes only that connection.

use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client_core::BoxFuture;
use ottla_control_plane::authentication::ListenerSecurity;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig, SecurityProtocol};
use ottla_log::workers::Task;
use ottla_server_common::request_context::{ListenerKind, Peer, Principal};
use ottla_server_common::tasks::{boxed, is_stopping};
use parking_lot::{Mutex, MutexGuard};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tracing::{debug, error, info, warn};

use super::connection;
use super::open_connections::OpenConnections;
use crate::context::{Node, Role};
use crate::dispatch::Dispatcher;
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
    applied_config: Mutex<Weak<BrokerConfig>>,
    /// Notified when a connection closes.
    slot_freed: Notify,
    open: OpenConnections,
}

impl ConnectionLimiter {
    pub fn new(quotas: Arc<Quotas>, configs: Arc<DynamicConfig>) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter {
            quotas,
            configs,
            applied_config: Mutex::default(),
            slot_freed: Notify::new(),
            open: OpenConnections::default(),
        })
    }

    /// Locks the connection counts, and updates their limits if the broker config has changed.
    fn connections(&self) -> MutexGuard<'_, Connections> {
        let current = self.configs.current();
        let mut applied_config = self.applied_config.lock();
        let mut connections = self.quotas.connections.lock();

        if applied_config.as_ptr() != Arc::as_ptr(&current) {
            connections.update_limits(ConnectionLimits::from_config(&current));
            *applied_config = Arc::downgrade(&current);
        }

        connections
    }

    /// Waits until `listener` is below its connection limit.
    async fn wait_for_room(&self, listener: &str) {
        loop {
            let slot_freed = self.slot_freed.notified();
            if self.connections().has_room(listener) {
                return;
            }
            let _ = tokio::time::timeout(LIMIT_RECHECK_INTERVAL, slot_freed).await;
        }
    }
}

/// Closes connections above `max.connections`, which may be lowered, until the node shuts down.
pub async fn close_excess_connections(node: Arc<Node>, limiter: Arc<ConnectionLimiter>) {
    let mut shutdown = node.quorum_ended.subscribe();
    while tokio::time::timeout(LIMIT_RECHECK_INTERVAL, wait_for_shutdown(&mut shutdown))
        .await
        .is_err()
    {
        let (excess, protected) = limiter.connections().excess();
        if excess > 0 {
            limiter.open.close_least_recently_used(excess, |listener| {
                protected.as_deref() != Some(listener)
            });
        }
    }
}

/// Counts one connection towards the limits until it is dropped.
struct ConnectionSlot {
    limiter: Arc<ConnectionLimiter>,
    listener: Arc<str>,
    ip: IpAddr,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.limiter.connections().left(&self.listener, self.ip);
        self.limiter.slot_freed.notify_waiters();
    }
}

/// Accepts the connections of one listener and serves them, until the node shuts down. The task
/// ends when the last connection has closed.
// An `async fn` would compile the connections in the caller's crate, which is optimized for size.
pub fn accept(
    dispatcher: Arc<Dispatcher>,
    listener: TcpListener,
    name: Arc<str>,
    security: Option<Arc<ListenerSecurity>>,
    limiter: Arc<ConnectionLimiter>,
) -> Task<()> {
    boxed(accept_loop(dispatcher, listener, name, security, limiter))
}

async fn accept_loop(
    dispatcher: Arc<Dispatcher>,
    listener: TcpListener,
    name: Arc<str>,
    security: Option<Arc<ListenerSecurity>>,
    limiter: Arc<ConnectionLimiter>,
) {
    let role = &dispatcher.role;
    let principal = Arc::new(Principal::anonymous());
    let anonymous_peer = |address| Peer {
        address,
        listener_name: Arc::clone(&name),
        listener_kind: role.listener_kind(),
        served_apis: &dispatcher.apis.versions,
        principal: Arc::clone(&principal),
        security_protocol: security
            .as_ref()
            .map_or(SecurityProtocol::Plaintext, |security| security.protocol),
        token_authenticated: false,
        connection: Arc::default(),
    };

    let listener_metrics = role.node().metrics.listener(&name);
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
            accepted = accept_next(&listener, &name, &limiter) => {
                let Some((stream, address)) = accepted else { continue };
                let mut stop = role.shutdown_signal();
                let admission = tokio::select! {
                    biased;
                    () = wait_for_shutdown(&mut stop) => break,
                    admission = admit(&limiter, &name, address.ip()) => admission,
                };

                match admission {
                    Ok(slot) => {
                        let peer = anonymous_peer(address);
                        let held = (slot, listener_metrics.opened());
                        let facts = Arc::clone(&peer.connection);
                        let dispatcher = Arc::clone(&dispatcher);

                        let task = connection_task(role, match security.clone() {
                            None => Box::pin(connection::serve(dispatcher, stream, peer, held)),
                            Some(security) => Box::pin(connection::serve_secured(
                                dispatcher, security, stream, peer, held,
                            )),
                        });
                        limiter.open.add(&name, &facts, connections.spawn(task));
                    }
                    Err(Admission::Throttled { ms }) => {
                        debug!("closing the connection from {address} in {ms} ms: per-IP \
                                connection rate exceeded");
                        connections.spawn(async move {
                            let delay = Duration::from_millis(u64::from(ms));
                            let _ = tokio::time::timeout(delay, wait_for_shutdown(&mut stop)).await;
                            drop(stream);
                        });
                    }
                    Err(Admission::TooMany { limit }) => {
                        info!("closing the connection from {address}: its address has {limit} \
                               connections already (max.connections.per.ip)");
                    }
                    // `admit` never returns these as errors.
                    Err(Admission::Admitted | Admission::Full) => {}
                }
            }
        }
    }

    // Close the port first, and then wait for the open connections to end.
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Returns the task for a connection. On a broker listener, each poll shows that the request
/// threads are not stuck.
fn connection_task(role: &Role, mut serving: BoxFuture<'static, ()>) -> Task<()> {
    let runtimes = Arc::clone(&role.node().runtimes);
    let is_on_request_threads = role.listener_kind() == ListenerKind::Broker;

    boxed(poll_fn(move |context| {
        if is_on_request_threads {
            runtimes.record_progress();
        }
        serving.as_mut().poll(context)
    }))
}

pub async fn wait_for_shutdown(shutdown: &mut watch::Receiver<bool>) {
    // An error means that the node no longer exists.
    let _ = shutdown.wait_for(is_stopping).await;
}

/// Accepts the next connection once the limits allow it. On error, backs off and returns `None`.
async fn accept_next(
    listener: &TcpListener,
    name: &str,
    limiter: &ConnectionLimiter,
) -> Option<(TcpStream, SocketAddr)> {
    limiter.wait_for_room(name).await;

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
    limiter: &Arc<ConnectionLimiter>,
    name: &Arc<str>,
    ip: IpAddr,
) -> Result<ConnectionSlot, Admission> {
    let pause_ms = limiter.connections().arrived(name, limiter.quotas.now_ms());

    if pause_ms > 0 {
        tokio::time::sleep(Duration::from_millis(u64::from(pause_ms))).await;
    }

    loop {
        let admission = limiter
            .connections()
            .admit(name, ip, limiter.quotas.now_ms());
        match admission {
            Admission::Admitted => {
                return Ok(ConnectionSlot {
                    limiter: Arc::clone(limiter),
                    listener: Arc::clone(name),
                    ip,
                });
            }
            // Another listener took the last connection slot.
            Admission::Full => limiter.wait_for_room(name).await,
            refusal => return Err(refusal),
        }
    }
}
