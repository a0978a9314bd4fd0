//! Serves one client connection: reads a request, answers it, and reads the next one.
//!
//! Invariants: a connection handles one request at a time, so responses are sent in request order.
//! Kafka does the same by muting the channel. The exception is a produce request waiting for fsync
//! or replication; see [`pipeline`]. An error closes only its own connection.

mod pipeline;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ottla_client_core::until_stopped;
use ottla_control_plane::authentication::ListenerSecurity;
use ottla_security::transport::Transport;
use ottla_server_common::request_context::Peer;
use ottla_wire::protocol::api_key::ApiKey;
use tokio::net::TcpStream;
use tracing::{debug, info, warn};

use super::follower_connections::SocketHandle;
use super::handshake;
use super::login::{AuthFailure, Session};
use super::socket::{ReadError, Socket, api_key};
use crate::context::{Node, Role};
use crate::dispatch::{DispatchError, Dispatcher, ThrottledReply};
use crate::reply::Reply;

/// Clears the broker's per-connection state on drop, even if the task is aborted or panics.
struct CleanupGuard {
    dispatcher: Arc<Dispatcher>,
    peer: Peer,
}

impl Drop for CleanupGuard {
    fn drop(&mut self) {
        match &self.dispatcher.role {
            Role::Broker(broker) => {
                if let Some(instance) = self.peer.connection.telemetry_instance() {
                    broker.telemetry.forget(instance);
                }
                broker.shares.connection_closed(self.peer.address);
            }
            Role::Controller(node) => node.heartbeat_connections.closed(&self.peer.connection),
        }
        debug!(address = %self.peer.address, "connection closed");
    }
}

/// Serves `stream` until the client or the node ends the connection, and then drops `held`.
///
/// Not an `async fn`, whose future would store the arguments twice for each connection.
pub fn serve(
    dispatcher: Arc<Dispatcher>,
    stream: TcpStream,
    peer: Peer,
    held: impl Send + 'static,
) -> impl Future<Output = ()> + Send {
    let mut socket = Socket::new(Transport::Plain(stream), dispatcher.role.node(), &peer);
    let shutdown = dispatcher.role.shutdown_signal();
    let cleanup = CleanupGuard { dispatcher, peer };

    async move {
        let CleanupGuard { dispatcher, peer } = &cleanup;
        until_stopped(
            shutdown,
            pin!(serve_requests(dispatcher, &mut socket, peer, None)),
        )
        .await;

        drop(cleanup);
        drop(held);
    }
}

/// Runs the listener's TLS handshake and SASL authentication, then serves the connection.
pub(crate) async fn serve_secured(
    dispatcher: Arc<Dispatcher>,
    security: Arc<ListenerSecurity>,
    stream: TcpStream,
    mut peer: Peer,
    held: impl Send + 'static,
) {
    let shutdown = dispatcher.role.shutdown_signal();

    let serving = async move {
        // If a disk stalls, the broker closes its followers' connections through a duplicate of
        // each socket. The duplicate must be made before TLS wraps the socket.
        let may_be_follower =
            dispatcher.role.node().config().inter_broker_listener_name == *peer.listener_name;
        let handle = if may_be_follower {
            SocketHandle::duplicate_socket(&stream)
        } else {
            SocketHandle::None
        };

        // Boxed, so that the future's memory is freed after authentication.
        match Box::pin(handshake::authenticate(
            &dispatcher,
            &security,
            stream,
            &mut peer,
        ))
        .await
        {
            Ok((mut socket, mut session)) => {
                debug!(address = %peer.address, principal = ?peer.principal.name, "authenticated");
                socket.handle = handle;
                let cleanup = CleanupGuard { dispatcher, peer };
                serve_requests(
                    &cleanup.dispatcher,
                    &mut socket,
                    &cleanup.peer,
                    session.as_deref_mut(),
                )
                .await;
            }
            Err(failure) => reject_connection(dispatcher.role.node(), &peer, failure),
        }
    };

    until_stopped(shutdown, Box::pin(serving).as_mut()).await;
    drop(held);
}

/// Reads and answers requests until the connection ends. `session` is set if the connection's SASL
/// session expires.
async fn serve_requests(
    dispatcher: &Dispatcher,
    socket: &mut Socket,
    peer: &Peer,
    mut session: Option<&mut Session>,
) {
    let node = dispatcher.role.node();
    let address = &peer.address;

    loop {
        let mut frame = match socket.read_frame().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return,
            Err(ReadError::Idle(_)) => return debug!(%address, "closing an idle connection"),
            Err(ReadError::Io(error)) => {
                return debug!(%address, "reading a request failed: {error}");
            }
            Err(error) => return warn_invalid_data(node, address, &error),
        };

        if let Some(session) = &mut session {
            frame = match session.admit(dispatcher, socket, peer, frame).await {
                Ok(Some(frame)) => frame,
                Ok(None) => continue,
                Err(failure) => return reject_connection(node, peer, failure),
            };
        }

        let arrived = Instant::now();
        peer.connection.used(arrived);
        let api_key = api_key(&frame);
        if let Some(ApiKey::Metadata | ApiKey::FindCoordinator) = api_key
            && let Role::Broker(broker) = &dispatcher.role
            && broker
                .replicas
                .host()
                .has_stale_metadata
                .load(Ordering::Relaxed)
        {
            return debug!(%address, "closing a connection, so that the client asks a broker with \
                                     current metadata");
        }

        // A user who removes herself still gets the response. While `postponed_close` is set, her
        // removal only turns it to true, and the connection is closed below.
        let alters_users = api_key == Some(ApiKey::AlterUserScramCredentials);
        if alters_users {
            peer.connection.postponed_close.lock().get_or_insert(false);
        }

        // Reborrow both, so that the `async move` block leaves them to the next iteration.
        let borrowed = &mut *socket;
        let session = session.as_deref_mut();

        // Boxed, so that an idle connection does not hold this large future.
        let answered = Box::pin(async move {
            let mut work = pin!(dispatcher.handle(peer, frame));
            let outcome = pipeline::run_until_done_or_waiting(work.as_mut(), peer).await;
            match outcome {
                Some(outcome) => send_reply(node, borrowed, peer, api_key, arrived, outcome).await,
                // A produce request has appended its records, and waits for their acknowledgement.
                None => {
                    Box::pin(pipeline::serve(
                        dispatcher,
                        borrowed,
                        peer,
                        session,
                        (Box::pin(work), arrived),
                    ))
                    .await
                }
            }
        });
        let Some(throttle_ms) = answered.await else {
            return;
        };

        if alters_users && peer.connection.postponed_close.lock().take() == Some(true) {
            return;
        }

        if throttle_ms > 0 {
            debug!(%address, throttle_ms, "over a quota: not reading");
            // Other clients must not wait for this one's quota.
            socket.upload = None;
            tokio::time::sleep(Duration::from_millis(u64::from(throttle_ms))).await;
        }
    }
}

/// Sends a reply. Returns the throttle time in milliseconds, or `None` to close the connection.
async fn send_reply(
    node: &Node,
    socket: &mut Socket,
    peer: &Peer,
    api_key: Option<ApiKey>,
    arrived: Instant,
    outcome: Result<ThrottledReply, DispatchError>,
) -> Option<u32> {
    let address = &peer.address;
    let ThrottledReply { reply, throttle_ms } = outcome
        .map_err(|error| warn_invalid_data(node, address, &error))
        .ok()?;

    match reply {
        Reply::Frame(frame) => {
            socket.register_if_follower(node, peer.connection.fetches_as_follower(), api_key);
            let handled = Instant::now();
            socket
                .write_frame(frame)
                .await
                .map_err(|error| debug!(%address, "writing a response failed: {error}"))
                .ok()?;

            if api_key == Some(ApiKey::Fetch) {
                peer.connection.loaded_bytes.lock().clear();
            }
            if let Some(api_key) = api_key {
                let throttle = Duration::from_millis(u64::from(throttle_ms));
                node.metrics.requests.sent(
                    (api_key, peer.connection.fetches_as_follower()),
                    handled.elapsed(),
                    arrived.elapsed(),
                    throttle,
                );
            }
        }
        Reply::Nothing => {}
        Reply::Close(reason) => {
            info!("closing the connection from {address}: {reason}");
            return None;
        }
    }

    Some(throttle_ms)
}

fn reject_connection(node: &Node, peer: &Peer, failure: AuthFailure) {
    match failure {
        AuthFailure::Disconnected => {
            debug!(address = %peer.address, "the client disconnected before authenticating")
        }
        AuthFailure::Refused { reason, .. } => warn_invalid_data(
            node,
            &peer.address,
            &format_args!("listener {}: {reason}", peer.listener_name),
        ),
    }
}

/// Logs why a connection is closed. Warnings are rate-limited, because any client can cause them.
fn warn_invalid_data(node: &Node, address: &SocketAddr, error: &dyn std::fmt::Display) {
    match node.warning_limiter.admit(node.clock.monotonic_ms()) {
        Some(0) => warn!("closing the connection from {address}: {error}"),
        Some(suppressed) => warn!(
            "closing the connection from {address}: {error} ({suppressed} more were closed since \
             the last warnings)"
        ),
        None => debug!("closing the connection from {address}: {error}"),
    }
}
