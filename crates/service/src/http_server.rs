//! The HTTP/1.1 server of a REST API: TLS, logins, CORS, limits, and the operators' paths of
//! [`crate::endpoint`] on the same port.
//!
//! Invariant: a client must log in before the server reads its body.
//! Invariant: a request that may change something runs to its end, even if its client goes away.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_security::tls::ServerTls;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::endpoint::{self, Failure, Guard, Observed, Pending};
use crate::logins::{Logins, Verdict};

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
        let (stream, is_encrypted) = match timeout(read_timeout, endpoint::open(tls.as_deref(), stream)).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => return self.api.report(Failure::Handshake(address, error)),
            Err(_) => return self.api.report(Failure::TooLong(address)),
        };
        let lacks_tls = tls.is_some() && !is_encrypted;
        let has_asked = AtomicBool::new(false);
        let service = service_fn(|request| {
            has_asked.store(true, Ordering::Relaxed);
            let server = Arc::clone(&self);
            async move { Ok::<_, Infallible>(server.answer(request, lacks_tls).await) }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(read_timeout).max_buf_size(MAX_HEAD_BYTES).half_close(true);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
        let served = loop {
            tokio::select! {
                biased;
                served = &mut connection => break served,
                () = self.stopped() => {
                    connection.as_mut().graceful_shutdown();
                    break connection.await;
                }
                () = sleep(STALL_TIMEOUT) => if !has_asked.swap(false, Ordering::Relaxed) {
                    return self.api.report(Failure::TooLong(address));
                },
            }
        };
        if let Err(error) = served {
            self.api.report(Failure::Connection(address, error));
        }
    }

    async fn answer(&self, request: Request<Incoming>, lacks_tls: bool) -> Response<Full<Bytes>> {
        let cors = self.options.cors.as_ref().zip(request.headers().get(header::ORIGIN).cloned());
        let Some((cors, origin)) = cors.filter(|(cors, origin)| cors.origins.iter().any(|it| it == "*" || origin == it.as_str())) else {
            return self.route(request, lacks_tls).await;
        };
        // A browser asks for permission without credentials.
        let asks = request.method() == Method::OPTIONS && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        let mut response = if asks { Response::default() } else { self.route(request, lacks_tls).await };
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

    async fn route(&self, request: Request<Incoming>, lacks_tls: bool) -> Response<Full<Bytes>> {
        let path = request.uri().path();
        let is_probe = matches!(path, "/health" | "/serving" | "/ready");
        if !is_probe && let Some(refusal) = self.refusal(&request, lacks_tls) {
            return refusal.map(Full::new);
        }
        if (is_probe || path == "/metrics") && !self.api.is_open(request.method(), path) {
            return endpoint::answer(&*self.api, &Guard::default(), true, &request).await;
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
                return self.api.refusal(status, &message).map(Full::new);
            }
        };
        let request = Request::from_parts(head, body);
        if request.method().is_safe() {
            return self.api.answer(request).await.map(Full::new);
        }
        let api = Arc::clone(&self.api);
        let answering = tokio::spawn(async move {
            let _memory = memory;
            api.answer(request).await
        });
        answering.await.unwrap_or_else(|_| self.api.refusal(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")).map(Full::new)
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
