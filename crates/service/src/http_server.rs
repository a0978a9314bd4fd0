//! The HTTP server of a REST API: TLS, logins, CORS, limits, and the operators' paths of
//! [`crate::endpoint`] on the same port.
//!
//! Invariant: a client must log in before the server reads its body.
//! Invariant: a request that may change something runs to its end, even if its client goes away.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use ottla_security::tls::ServerTls;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::endpoint::{self, Failure, Guard, Observed, Pending};
use crate::http2::{self, Opened};
use crate::logins::{Logins, Verdict};
use crate::streamed::{Outgoing, Upload};

const MAX_HEAD_BYTES: usize = 64 << 10;
/// A connection that begins no request for this long is closed. It bounds the time for which a
/// client that does not read its response holds memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the requests in progress may take when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The server stops reading a refused body when nothing arrives for this long.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// A REST API.
pub trait Api: Observed {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>>;

    /// Returns an error in the API's format.
    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes>;

    /// Returns whether the API answers this request without a login. It may claim a probe's path.
    fn is_open(&self, _method: &Method, _path: &str) -> bool {
        false
    }

    /// Returns the refusal for a request to `/metrics` that the API would refuse on its own paths.
    fn turns_away(&self, _headers: &HeaderMap) -> Option<Response<Bytes>> {
        None
    }

    /// Returns whether the API has [`crate::streamed`] responses. Then the server also speaks
    /// HTTP/2, and takes a client that closes its half of a connection for gone.
    fn streams(&self) -> bool {
        false
    }

    /// Returns whether the API takes the body of this request as an [`Upload`].
    fn reads_body_itself(&self, _method: &Method, _path: &str) -> bool {
        false
    }

    /// Returns whether a POST to this path changes nothing, and so may end when its client goes away.
    fn only_reads(&self, _path: &str) -> bool {
        false
    }
}

/// What clients may cost.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For each listener. Further clients wait until a connection ends.
    pub connections: usize,
    /// The time for a handshake, for the headers of the next request, and for a body.
    pub read_timeout: Duration,
    pub body_bytes: usize,
    /// For the bodies of all requests in progress.
    pub all_bodies_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { connections: 10_000, read_timeout: Duration::from_secs(30), body_bytes: 16 << 20, all_bodies_bytes: 256 << 20 }
    }
}

/// Which pages of other sites may use the API in a browser.
#[derive(Debug)]
pub struct Cors {
    /// `*` stands for all.
    pub origins: Vec<String>,
    pub methods: HeaderValue,
    pub headers: HeaderValue,
}

#[derive(Debug, Default)]
pub struct Options {
    pub logins: Option<Logins>,
    pub cors: Option<Cors>,
    pub limits: Limits,
}

/// A port, with or without TLS.
#[derive(Debug)]
pub struct Listener {
    pub socket: TcpListener,
    pub tls: Option<Arc<ServerTls>>,
}

/// Why a port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The caller knows the option that chooses another port.
    #[error("another program listens on port {0}")]
    InUse(u16),
    #[error("cannot listen on {0}")]
    Other(String, #[source] io::Error),
}

/// Opens a port. `host` has no brackets, and is empty for all addresses. `url` is for the error.
pub async fn bind(host: &str, port: u16, url: &str) -> Result<TcpListener, BindError> {
    let host = match host {
        "" => "0.0.0.0",
        // Clients try both addresses of this name, but not every machine has IPv6.
        "localhost" => "127.0.0.1",
        host => host,
    };
    TcpListener::bind((host, port)).await.map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => BindError::InUse(port),
        _ => BindError::Other(url.to_owned(), error),
    })
}

/// What the requests of one connection share.
struct Client {
    address: SocketAddr,
    lacks_tls: bool,
    may_upgrade: bool,
    has_asked: AtomicBool,
    /// Each streamed response holds a clone.
    in_use: Arc<()>,
    /// The request that is answered after the upgrade to HTTP/2, with its share of the memory.
    upgrading: Mutex<Option<(Request<Bytes>, Option<OwnedSemaphorePermit>)>>,
}

fn take<T>(slot: &Mutex<Option<T>>) -> Option<T> {
    slot.lock().unwrap_or_else(PoisonError::into_inner).take()
}

struct Server {
    api: Arc<dyn Api>,
    options: Options,
    /// One permit for each byte of a body.
    memory: Arc<Semaphore>,
    stopping: watch::Sender<bool>,
}

/// Serves the API until `stop` returns, and then lets the requests in progress end.
pub fn serve(api: Arc<dyn Api>, options: Options, listeners: Vec<Listener>, stop: Pending<'static, ()>) -> Pending<'static, ()> {
    let memory = Arc::new(Semaphore::new(options.limits.all_bodies_bytes));
    let server = Arc::new(Server { api, options, memory, stopping: watch::Sender::new(false) });
    Box::pin(async move {
        let mut accepting: JoinSet<()> = listeners.into_iter().map(|listener| Arc::clone(&server).accept(listener)).collect();
        stop.await;
        server.stopping.send_replace(true);
        let _ = timeout(STOP_TIMEOUT, async { while accepting.join_next().await.is_some() {} }).await;
    })
}

/// Reads the rest of a refused body. Many clients send all of it before they look at the response,
/// and would only see a broken connection.
async fn discard(mut body: Incoming) {
    while let Ok(Some(Ok(_))) = timeout(DISCARD_TIMEOUT, body.frame()).await {}
}

impl Server {
    async fn stopped(&self) {
        let _ = self.stopping.subscribe().wait_for(|stopping| *stopping).await;
    }

    async fn accept(self: Arc<Self>, Listener { socket, tls }: Listener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = socket.accept(), if connections.len() < self.options.limits.connections => match accepted {
                    Ok((stream, address)) => _ = connections.spawn(Arc::clone(&self).serve_connection(stream, address, tls.clone())),
                    Err(error) => {
                        self.api.report(Failure::Accept(error));
                        sleep(ACCEPT_BACKOFF).await;
                    }
                },
                Some(_) = connections.join_next() => {}
                () = self.stopped() => break,
            }
        }
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream, address: SocketAddr, tls: Option<Arc<ServerTls>>) {
        let _ = stream.set_nodelay(true);
        let read_timeout = self.options.limits.read_timeout;
        let opening = async {
            if self.api.streams() {
                // A client that vanishes during a silent stream would otherwise keep it for ever.
                let _ = sockopt::set_socket_keepalive(&stream, true).and_then(|()| sockopt::set_tcp_keepidle(&stream, STALL_TIMEOUT));
                return http2::open(tls.as_deref(), stream).await;
            }
            endpoint::open(tls.as_deref(), stream).await.map(|(stream, is_encrypted)| Opened { stream, is_encrypted, is_http2: false })
        };
        let Opened { mut stream, is_encrypted, is_http2 } = match timeout(read_timeout, opening).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => return self.api.report(Failure::Handshake(address, error)),
            Err(_) => return self.api.report(Failure::TooLong(address)),
        };
        let client = Arc::new(Client {
            address,
            lacks_tls: tls.is_some() && !is_encrypted,
            may_upgrade: self.api.streams() && !is_encrypted,
            has_asked: AtomicBool::new(false),
            in_use: Arc::new(()),
            upgrading: Mutex::new(None),
        });
        let first = Mutex::new(None);
        let service = || {
            service_fn(|request| {
                client.has_asked.store(true, Ordering::Relaxed);
                let (server, client, first) = (Arc::clone(&self), Arc::clone(&client), take(&first));
                async move {
                    let response = match first {
                        Some((request, memory)) => server.call(request, memory).await,
                        None => server.answer(request, &client).await,
                    };
                    Ok::<_, Infallible>(Outgoing::of(response, &client.in_use))
                }
            })
        };
        if !is_http2 {
            let mut builder = http1::Builder::new();
            // Only the end of its input shows that the client of a silent stream has gone.
            builder.timer(TokioTimer::new()).header_read_timeout(read_timeout).max_buf_size(MAX_HEAD_BYTES).half_close(!self.api.streams());
            let connection = builder.serve_connection(TokioIo::new(stream), service()).with_upgrades();
            self.drive(&client, pin!(connection), |connection| connection.graceful_shutdown()).await;
            let Some((mut request, memory)) = take(&client.upgrading) else { return };
            stream = match timeout(read_timeout, http2::upgraded(hyper::upgrade::on(&mut request))).await {
                Ok(Ok(stream)) => stream,
                Ok(Err(error)) => return self.api.report(Failure::Handshake(address, error)),
                Err(_) => return self.api.report(Failure::TooLong(address)),
            };
            *request.version_mut() = Version::HTTP_2;
            *first.lock().unwrap_or_else(PoisonError::into_inner) = Some((request, memory));
        }
        let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).max_header_list_size(MAX_HEAD_BYTES as u32);
        let connection = builder.serve_connection(TokioIo::new(stream), service());
        self.drive(&client, pin!(connection), |connection| connection.graceful_shutdown()).await;
    }

    /// Runs a connection until it ends or stalls, or the server stops.
    async fn drive<C: Future<Output = hyper::Result<()>>>(&self, client: &Client, mut connection: Pin<&mut C>, close: fn(Pin<&mut C>)) {
        let served = loop {
            tokio::select! {
                biased;
                served = &mut connection => break served,
                () = self.stopped() => {
                    close(connection.as_mut());
                    break connection.await;
                }
                () = sleep(STALL_TIMEOUT) => if !client.has_asked.swap(false, Ordering::Relaxed) && Arc::strong_count(&client.in_use) == 1 {
                    return self.api.report(Failure::TooLong(client.address));
                },
            }
        };
        if let Err(error) = served {
            self.api.report(Failure::Connection(client.address, error));
        }
    }

    async fn answer(&self, mut request: Request<Incoming>, client: &Client) -> Response<Bytes> {
        // HTTP/2 has the host in the target, and the checks look for the header.
        if let Some(host) = request.uri().authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok()) {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }
        let cors = self.options.cors.as_ref().zip(request.headers().get(header::ORIGIN).cloned());
        let Some((cors, origin)) = cors.filter(|(cors, origin)| cors.origins.iter().any(|it| it == "*" || origin == it.as_str())) else {
            return self.route(request, client).await;
        };
        // A browser asks for permission without credentials.
        let asks = request.method() == Method::OPTIONS && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        let mut response = if asks { Response::default() } else { self.route(request, client).await };
        let headers = response.headers_mut();
        if cors.origins.iter().any(|it| origin == it.as_str()) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, cors.methods.clone());
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, cors.headers.clone());
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
        response
    }

    async fn route(&self, request: Request<Incoming>, client: &Client) -> Response<Bytes> {
        let path = request.uri().path();
        let is_probe = matches!(path, "/health" | "/serving" | "/ready");
        if !is_probe && let Some(refusal) = self.refusal(&request, client.lacks_tls) {
            // A body that is dropped resets its stream, and some clients then lose the response.
            if request.version() == Version::HTTP_2 {
                tokio::spawn(timeout(self.options.limits.read_timeout, discard(request.into_body())));
            }
            return refusal;
        }
        if (is_probe || path == "/metrics") && !self.api.is_open(request.method(), path) {
            if let Some(refusal) = self.api.turns_away(request.headers()).filter(|_| !is_probe) {
                return refusal;
            }
            return endpoint::answer(&*self.api, &Guard::default(), true, &request).await;
        }
        if self.api.reads_body_itself(request.method(), path) {
            return self.api.answer(Upload::attach(request)).await;
        }
        let (head, mut body) = request.into_parts();
        let late = |_| (StatusCode::REQUEST_TIMEOUT, "The body of the request did not arrive in time".to_owned());
        let read = timeout(self.options.limits.read_timeout, self.read(&mut body)).await.map_err(late).and_then(|read| read);
        let (body, memory) = match read {
            Ok(read) => read,
            Err((status, message)) => {
                if status != StatusCode::REQUEST_TIMEOUT {
                    tokio::spawn(timeout(self.options.limits.read_timeout, discard(body)));
                }
                return self.api.refusal(status, &message);
            }
        };
        let request = Request::from_parts(head, body);
        if client.may_upgrade && request.version() == Version::HTTP_11 && http2::is_offered(request.headers()) {
            *client.upgrading.lock().unwrap_or_else(PoisonError::into_inner) = Some((request, memory));
            let mut response = Response::default();
            *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("h2c"));
            return response;
        }
        self.call(request, memory).await
    }

    async fn call(&self, request: Request<Bytes>, memory: Option<OwnedSemaphorePermit>) -> Response<Bytes> {
        if request.method().is_safe() || self.api.only_reads(request.uri().path()) {
            return self.api.answer(request).await;
        }
        let api = Arc::clone(&self.api);
        let answering = tokio::spawn(async move {
            let _memory = memory;
            api.answer(request).await
        });
        answering.await.unwrap_or_else(|_| self.api.refusal(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error"))
    }

    /// Returns the response for a client that may not send this request.
    fn refusal(&self, request: &Request<Incoming>, lacks_tls: bool) -> Option<Response<Bytes>> {
        if lacks_tls {
            return Some(self.api.refusal(StatusCode::BAD_REQUEST, "This port needs TLS: use https"));
        }
        let logins = self.options.logins.as_ref().filter(|_| !self.api.is_open(request.method(), request.uri().path()))?;
        match logins.check(request.uri().path(), request.headers()) {
            Verdict::Admitted => None,
            Verdict::LacksRole => Some(self.api.refusal(StatusCode::FORBIDDEN, "User cannot access the resource.")),
            Verdict::Unknown => {
                let mut response = self.api.refusal(StatusCode::UNAUTHORIZED, "Unauthorized");
                let challenge = HeaderValue::try_from(format!("Basic realm={:?}", logins.realm));
                response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge.unwrap_or(HeaderValue::from_static("Basic")));
                Some(response)
            }
        }
    }

    /// Returns a body with its share of the memory. The share grows as bytes arrive, so a client
    /// cannot reserve memory by announcing a length.
    async fn read(&self, body: &mut Incoming) -> Result<(Bytes, Option<OwnedSemaphorePermit>), (StatusCode, String)> {
        let limit = self.options.limits.body_bytes;
        let too_large = || (StatusCode::PAYLOAD_TOO_LARGE, format!("The body of the request is larger than {limit} bytes"));
        if body.size_hint().lower() > limit as u64 {
            return Err(too_large());
        }
        let (mut bytes, mut memory) = (Vec::new(), None::<OwnedSemaphorePermit>);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| (StatusCode::BAD_REQUEST, "The body of the request is incomplete".to_owned()))?;
            let Ok(data) = frame.into_data() else { continue };
            let size = u32::try_from(data.len()).ok().filter(|_| bytes.len() + data.len() <= limit).ok_or_else(too_large)?;
            let busy = |_| (StatusCode::SERVICE_UNAVAILABLE, "Other requests use all memory for bodies; try again".to_owned());
            let share = Arc::clone(&self.memory).try_acquire_many_owned(size).map_err(busy)?;
            match &mut memory {
                Some(memory) => memory.merge(share),
                None => memory = Some(share),
            }
            bytes.extend_from_slice(&data);
        }
        Ok((bytes.into(), memory))
    }
}
