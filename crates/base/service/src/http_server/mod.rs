//! The HTTP server behind every HTTP port. It enforces the security checks and limits, so no API
//! can omit one. This file serves connections, `slots` limits them, `requests` checks each request,
//! and `renewal` reloads certificates. Every port also serves [`crate::endpoint`].
//!
//! Invariant: a request is authenticated before its body is read.
//! Invariant: a modifying request runs to completion, even if its client disconnects.

mod http2;
mod renewal;
mod requests;
mod slots;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use ottla_security::tls::ServerTls;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::http2::NegotiatedConnection;
use self::requests::AdmittedRequest;
use self::slots::{ConnectionSlots, Slot};
use crate::browsers::{AllowedHosts, CrossSiteGuard};
use crate::endpoint::{Failure, MonitoredServer, Pending};
use crate::logins::Logins;
use crate::open_files;
use crate::ports::{self, ReservedSocket, SocketOptions};
use crate::routes::Rules;
use crate::shares::FairQuota;
use crate::streamed::OutgoingBody;
use crate::throttle::Throttle;

/// Marks a request that only tests whether a server asks for a login. The expected 401 is not
/// logged, provided that the request is a read without credentials.
pub const LOGIN_PROBE_HEADER: &str = "ottla-login-probe";

const MAX_HEAD_BYTES: usize = 64 << 10;
/// Bounds memory, because each unauthenticated connection may buffer a request head.
const MAX_CONNECTIONS_BEFORE_LOGIN: usize = 1024;
/// The memory limit for large responses that clients have not read yet.
const MAX_TOTAL_RESPONSE_BYTES: usize = 512 << 20;
/// Closes connections with no new request for this long, so unread responses cannot pin memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the requests in progress may take when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an evicted connection may take to finish its last response.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A REST API.
pub trait Api: MonitoredServer {
    /// Returns the rules of the route that [`Api::answer`] would take, if the API has one.
    fn rules(&self, method: &Method, path: &str) -> Option<Rules>;

    /// Handles a request, whose extensions contain its [`crate::caller::Caller`].
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>>;

    /// Returns whether an open route needs no TLS either, because a kubelet calls it.
    fn is_probe(&self, path: &str) -> bool {
        crate::endpoint::is_probe(path)
    }

    /// Returns an error in the API's format.
    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes>;

    /// Returns the status and the message for plain HTTP on a port with TLS.
    fn refusal_without_tls(&self) -> (StatusCode, &'static str) {
        (StatusCode::BAD_REQUEST, "This port needs TLS: use https")
    }

    /// Returns whether the API has [`crate::streamed`] responses. Then the server also speaks
    /// HTTP/2, and treats a half-closed connection as closed.
    fn streams(&self) -> bool {
        false
    }
}

/// A server's resource limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of connections across all listeners, and of concurrent requests.
    pub connections: usize,
    /// Whether HTTP keep-alive is enabled.
    pub keeps_alive: bool,
    /// The timeout for a handshake, for request headers, and for a request body.
    pub read_timeout: Duration,
    pub body_bytes: usize,
    /// The memory limit for the bodies of all requests in progress.
    pub all_bodies_bytes: usize,
}

impl Limits {
    /// Returns the default limits, with connections capped at 1/`divisor` of the open file limit.
    pub fn with_fd_fraction(divisor: usize) -> Limits {
        Limits {
            connections: (open_files::limit() / divisor).clamp(16, 10_000),
            keeps_alive: true,
            read_timeout: Duration::from_secs(30),
            body_bytes: 16 << 20,
            all_bodies_bytes: 256 << 20,
        }
    }
}

/// The CORS settings.
#[derive(Debug)]
pub struct Cors {
    /// The allowed origins; `*` allows any.
    pub origins: Vec<String>,
    pub methods: HeaderValue,
    pub headers: HeaderValue,
}

#[derive(Debug)]
pub struct Options {
    /// The server's name in the log.
    pub name: &'static str,
    pub names: AllowedHosts,
    pub logins: Option<Logins>,
    pub cors: Option<Cors>,
    pub limits: Limits,
}

/// A port, with optional TLS.
#[derive(Debug)]
pub struct Listener {
    pub sockets: Sockets,
    pub tls: Option<Arc<ServerTls>>,
}

impl Listener {
    pub fn is_loopback(&self) -> bool {
        self.sockets
            .local_addr()
            .is_ok_and(|bound| bound.ip().is_loopback())
    }
}

/// The listening sockets of one port: one for each address of its host.
#[derive(Debug)]
pub struct Sockets(Vec<TcpListener>);

impl Sockets {
    /// Returns one of the bound addresses, which is a loopback address only if all are.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        let addresses: io::Result<Vec<_>> = self.0.iter().map(TcpListener::local_addr).collect();
        addresses?
            .into_iter()
            .min_by_key(|address| (address.ip().is_loopback(), address.is_ipv6()))
            .ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
    }
}

impl From<Vec<TcpListener>> for Sockets {
    fn from(sockets: Vec<TcpListener>) -> Sockets {
        Sockets(sockets)
    }
}

/// Why a port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The port is in use. The caller adds a hint on how to choose another port.
    #[error("another program listens on port {0}")]
    InUse(u16),
    #[error("cannot listen on {0}")]
    Other(String, #[source] io::Error),
}

/// Binds a port as a broker does. `host` has no brackets, and is empty for all interfaces. `url` is
/// used in errors.
pub async fn bind(host: &str, port: u16, url: &str) -> Result<Sockets, BindError> {
    ports::open(host, port, SocketOptions::default())
        .await
        .and_then(|reserved| reserved.into_iter().map(ReservedSocket::listen).collect())
        .map(Sockets)
        .map_err(|error| match error.kind() {
            io::ErrorKind::AddrInUse => BindError::InUse(port),
            _ => BindError::Other(url.to_owned(), error),
        })
}

/// Per-connection state shared by its requests.
struct Client {
    address: SocketAddr,
    slot: Arc<Slot>,
    is_encrypted: bool,
    lacks_tls: bool,
    may_upgrade: bool,
    has_asked: AtomicBool,
    /// The request that is answered after the upgrade to HTTP/2.
    upgrading: Mutex<Option<AdmittedRequest>>,
}

struct Server {
    api: Arc<dyn Api>,
    options: Options,
    browsers: CrossSiteGuard,
    throttle: Throttle,
    pool: Arc<ConnectionSlots>,
    requests: Arc<FairQuota>,
    /// The memory quota for request bodies, in bytes.
    bodies: Arc<FairQuota>,
    responses: Arc<FairQuota>,
    /// The TLS settings of the listeners, for the readiness probe.
    tls: Vec<Arc<ServerTls>>,
    stopping: watch::Sender<bool>,
}

/// Serves the API until `stop` completes, then drains in-flight requests.
pub fn serve(
    api: Arc<dyn Api>,
    options: Options,
    listeners: Vec<Listener>,
    stop: Pending<'static, ()>,
) -> Pending<'static, ()> {
    let is_local = options.logins.is_none() && listeners.iter().all(Listener::is_loopback);
    let origins = options
        .cors
        .iter()
        .flat_map(|cors| cors.origins.clone())
        .collect();
    let Limits {
        connections,
        body_bytes,
        all_bodies_bytes,
        ..
    } = options.limits;

    let server = Arc::new(Server {
        api,
        browsers: CrossSiteGuard::new(options.names.clone(), origins, is_local),
        throttle: Throttle::default(),
        pool: ConnectionSlots::new(connections, MAX_CONNECTIONS_BEFORE_LOGIN),
        requests: FairQuota::new(connections),
        bodies: FairQuota::new(all_bodies_bytes.max(body_bytes.saturating_mul(2))),
        responses: FairQuota::new(MAX_TOTAL_RESPONSE_BYTES),
        tls: listeners
            .iter()
            .filter_map(|listener| listener.tls.clone())
            .collect(),
        stopping: watch::Sender::new(false),
        options,
    });

    Box::pin(async move {
        let mut renewals = JoinSet::new();
        let mut accepting = JoinSet::new();
        for Listener { sockets, tls } in listeners {
            if let Some(tls) = tls.clone() {
                renewals.spawn(renewal::reload_certificates(server.options.name, tls));
            }
            for socket in sockets.0 {
                accepting.spawn(Arc::clone(&server).accept(socket, tls.clone()));
            }
        }

        stop.await;
        server.stopping.send_replace(true);
        let _ = timeout(STOP_TIMEOUT, async {
            while accepting.join_next().await.is_some() {}
        })
        .await;
    })
}

impl Server {
    async fn stopped(&self) {
        let _ = self
            .stopping
            .subscribe()
            .wait_for(|stopping| *stopping)
            .await;
    }

    /// Serves a socket until the server stops, then waits for its connections to end.
    async fn accept(self: Arc<Self>, socket: TcpListener, tls: Option<Arc<ServerTls>>) {
        let mut connections = JoinSet::new();
        let accepting = async {
            loop {
                match socket.accept().await {
                    Ok((stream, address)) => {
                        let slot = self.pool.take(address.ip()).await;
                        connections.spawn(Arc::clone(&self).serve_connection(
                            stream,
                            address,
                            slot,
                            tls.clone(),
                        ));
                    }
                    Err(error) => {
                        self.api.report(Failure::Accept(error));
                        sleep(ACCEPT_BACKOFF).await;
                    }
                }
                while connections.try_join_next().is_some() {}
            }
        };
        tokio::select! {
            () = accepting => {}
            () = self.stopped() => {}
        }
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    /// Serves one connection as HTTP/1.1 or HTTP/2, or as the first and then the second after an
    /// `h2c` upgrade.
    async fn serve_connection(
        self: Arc<Self>,
        stream: TcpStream,
        address: SocketAddr,
        slot: Arc<Slot>,
        tls: Option<Arc<ServerTls>>,
    ) {
        let _ = stream.set_nodelay(true);
        let Limits {
            read_timeout,
            keeps_alive,
            ..
        } = self.options.limits;

        if self.api.streams() {
            // TCP keepalive detects a client that vanishes during an idle stream.
            let keepalive = TcpKeepalive::new().with_time(STALL_TIMEOUT);
            let _ = SockRef::from(&stream).set_tcp_keepalive(&keepalive);
        }

        let opening = self.step(
            address,
            &slot,
            http2::open(tls.as_deref(), stream, self.api.streams()),
        );

        let Some(NegotiatedConnection {
            mut stream,
            is_encrypted,
            is_http2,
        }) = opening.await
        else {
            return;
        };

        let client = Arc::new(Client {
            address,
            slot,
            is_encrypted,
            lacks_tls: tls.is_some() && !is_encrypted,
            may_upgrade: self.api.streams() && !is_encrypted,
            has_asked: AtomicBool::new(false),
            upgrading: Mutex::new(None),
        });

        // The HTTP/1.1 request that asked for an upgrade. It has already been admitted, and takes
        // the place of the first HTTP/2 request.
        let upgrade_request = Mutex::new(None);
        let service = || {
            service_fn(|request| {
                client.has_asked.store(true, Ordering::Relaxed);
                let server = Arc::clone(&self);
                let client = Arc::clone(&client);
                let upgrade_request = upgrade_request.lock().take();
                async move {
                    let response = match upgrade_request {
                        Some(admitted) => server.call(admitted).await,
                        None => server.answer(request, &client).await,
                    };
                    Ok::<_, Infallible>(OutgoingBody::from_response(response))
                }
            })
        };

        if !is_http2 {
            let mut builder = http1::Builder::new();
            builder
                .timer(TokioTimer::new())
                .header_read_timeout(read_timeout)
                .max_buf_size(MAX_HEAD_BYTES)
                .keep_alive(keeps_alive);

            // On an idle stream, only EOF shows that the client has gone.
            builder.half_close(!self.api.streams());
            let connection = builder
                .serve_connection(TokioIo::new(stream), service())
                .with_upgrades();
            self.drive(&client, pin!(connection), |connection| {
                connection.graceful_shutdown()
            })
            .await;

            let Some(mut admitted) = client.upgrading.lock().take() else {
                return;
            };
            let upgrading = http2::complete_upgrade(hyper::upgrade::on(&mut admitted.request));
            let Some(upgraded) = self.step(address, &client.slot, upgrading).await else {
                return;
            };

            stream = upgraded;
            *admitted.request.version_mut() = Version::HTTP_2;
            *upgrade_request.lock() = Some(admitted);
        }

        let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_header_list_size(MAX_HEAD_BYTES as u32);
        let connection = builder.serve_connection(TokioIo::new(stream), service());
        self.drive(&client, pin!(connection), |connection| {
            connection.graceful_shutdown()
        })
        .await;
    }

    /// Runs a handshake, unless it times out or the connection is evicted.
    async fn step<T>(
        &self,
        address: SocketAddr,
        slot: &Slot,
        handshake: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        let failure = tokio::select! {
            biased;
            done = timeout(self.options.limits.read_timeout, handshake) => match done {
                Ok(Ok(done)) => return Some(done),
                Ok(Err(error)) => Failure::Handshake(address, error),
                Err(_) => Failure::TooLong(address),
            },
            () = slot.wait_for_eviction() => Failure::Evicted(address),
            () = self.stopped() => return None,
        };
        self.api.report(failure);
        None
    }

    /// Runs a connection until it ends, stalls or is evicted, or the server stops.
    async fn drive<C: Future<Output = hyper::Result<()>>>(
        &self,
        client: &Client,
        mut connection: Pin<&mut C>,
        close: fn(Pin<&mut C>),
    ) {
        let served = loop {
            tokio::select! {
                biased;
                served = &mut connection => break served,
                () = self.stopped() => {
                    close(connection.as_mut());
                    break connection.await;
                }
                () = client.slot.wait_for_eviction() => {
                    // A request may have arrived since the connection was chosen for eviction.
                    let mut may_stay = client.slot.is_admitted() || client.slot.is_busy();
                    close(connection.as_mut());
                    while may_stay {
                        if timeout(EVICTION_TIMEOUT, &mut connection).await.is_ok() {
                            return;
                        }
                        may_stay = client.slot.is_busy();
                    }
                    return self.api.report(Failure::Evicted(client.address));
                }
                () = sleep(STALL_TIMEOUT) => {
                    let has_asked = client.has_asked.swap(false, Ordering::Relaxed);
                    if !has_asked && !client.slot.is_busy() {
                        return self.api.report(Failure::TooLong(client.address));
                    }
                }
            }
        };

        if let Err(error) = served {
            self.api.report(Failure::Connection(client.address, error));
        }
    }
}
