//! The HTTP endpoint for operators. It serves `/metrics` for Prometheus, and three probes for
//! programs that start and watch servers: `/health` (the process works), `/serving` (it serves
//! clients) and `/ready` (the next server may be stopped). A probe answers with one line and with
//! status 200 or 503.
//!
//! Invariant: the probes need neither TLS nor a login, because a kubelet has no client certificate
//! and no secrets. So a port with TLS also takes plain HTTP, and refuses only `/metrics` there.
//!
//! Invariant: clients of this port never slow the server's real clients down. So there are only a
//! few connections at once, the requests are short, and each has a time limit.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_security::internal::Stream;
use ottla_security::secret::Secret;
use ottla_security::tls::ServerTls;
use ottla_security::transport::TlsStream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use crate::exposition::Format;
use crate::logins::basic_credentials;

const MAX_CONNECTIONS: usize = 16;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// When a new connection has waited this long for room, those that have sent no request are closed.
/// A kubelet waits one second for a probe by default.
const CROWDED_TIMEOUT: Duration = Duration::from_millis(100);
/// Nobody waits for a scrape that takes longer: Prometheus waits 10 s by default.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The first byte of a TLS handshake.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A future of any type.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The server that the endpoint reports on.
pub trait Observed: Send + Sync {
    /// Returns the text of all metrics with their current values.
    fn metrics(&self, format: Format) -> Pending<'_, String>;

    /// Returns the reason why the process should be restarted, if there is one.
    fn unhealthy(&self) -> Option<&'static str>;

    /// Returns the reason why clients should use another server for now, if there is one. The
    /// endpoint asks only a healthy server.
    fn not_serving(&self) -> Option<&'static str>;

    /// Returns the reason why no other server should be stopped yet, if there is one. The endpoint
    /// asks only a server that serves.
    fn unready(&self) -> Option<String>;

    /// Writes a failure of the endpoint to the log. The endpoint continues.
    fn report(&self, failure: Failure);
}

/// What `/metrics` asks of its clients.
#[derive(Clone, Debug, Default)]
pub struct Guard {
    pub tls: Option<Arc<ServerTls>>,
    /// `USERNAME:PASSWORD`, for HTTP's basic authentication.
    pub login: Option<Secret>,
}

impl Guard {
    /// Returns the response for a client that may not read the metrics.
    fn refusal(&self, request: &Request<Incoming>, is_encrypted: bool) -> Option<Response<Bytes>> {
        if self.tls.is_some() && !is_encrypted {
            return Some(line(StatusCode::FORBIDDEN, "/metrics needs TLS: use https"));
        }
        let login = self.login.as_ref()?;
        if basic_credentials(request.headers()).is_some_and(|guess| login.matches(&guess)) {
            return None;
        }
        let mut response = line(StatusCode::UNAUTHORIZED, "/metrics needs the right user name and password");
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"metrics\", charset=\"UTF-8\""));
        Some(response)
    }
}

/// What went wrong with a connection to the endpoint.
#[derive(Debug)]
pub enum Failure {
    Accept(io::Error),
    Handshake(SocketAddr, io::Error),
    Connection(SocketAddr, hyper::Error),
    /// The connection was still open at its time limit, so the endpoint closed it.
    TooLong(SocketAddr),
    /// The connection had sent no request when another needed its room, so the endpoint closed it.
    Silent(SocketAddr),
}

/// Serves the endpoint until the future is dropped. The future is boxed so that the HTTP server is
/// compiled once, in this crate, and not in each crate that awaits it.
pub fn serve(observed: Arc<dyn Observed>, guard: Guard, listener: TcpListener) -> Pending<'static, ()> {
    Box::pin(accept(observed, guard, listener))
}

async fn accept(observed: Arc<dyn Observed>, guard: Guard, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let crowded = Arc::new(Notify::new());
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(failure) => {
                observed.report(Failure::Accept(failure));
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let permit = loop {
            match timeout(CROWDED_TIMEOUT, Arc::clone(&permits).acquire_owned()).await {
                Ok(Ok(permit)) => break permit,
                Ok(Err(_)) => return,
                Err(_) => crowded.notify_waiters(),
            }
        };
        let (observed, guard, crowded) = (Arc::clone(&observed), guard.clone(), Arc::clone(&crowded));
        tokio::spawn(async move {
            let has_asked = Arc::new(AtomicBool::new(false));
            let serving = serve_connection(Arc::clone(&observed), guard, stream, address, Arc::clone(&has_asked));
            let served = tokio::select! {
                biased;
                served = timeout(CONNECTION_TIMEOUT, serving) => served.unwrap_or(Err(Failure::TooLong(address))),
                () = must_give_way(&crowded, &has_asked) => Err(Failure::Silent(address)),
            };
            if let Err(failure) = served {
                observed.report(failure);
            }
            drop(permit);
        });
    }
}

/// Returns when another connection waits for room, unless this one has sent its request.
async fn must_give_way(crowded: &Notify, has_asked: &AtomicBool) {
    crowded.notified().await;
    if has_asked.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
}

/// Answers one request. A connection that stayed open for another would take the room of a probe.
async fn serve_connection(
    observed: Arc<dyn Observed>,
    guard: Guard,
    stream: TcpStream,
    address: SocketAddr,
    has_asked: Arc<AtomicBool>,
) -> Result<(), Failure> {
    let opened = timeout(HEADER_TIMEOUT, open(guard.tls.as_deref(), stream)).await.map_err(|_| Failure::TooLong(address))?;
    let (stream, is_encrypted) = opened.map_err(|error| Failure::Handshake(address, error))?;
    let service = service_fn(move |request: Request<Incoming>| {
        has_asked.store(true, Ordering::Relaxed);
        let (observed, guard) = (Arc::clone(&observed), guard.clone());
        async move { Ok::<_, Infallible>(answer(&*observed, &guard, is_encrypted, &request).await.map(Full::new)) }
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    connection.await.map_err(|error| Failure::Connection(address, error))
}

pub(crate) async fn begins_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first == [HANDSHAKE_RECORD])
}

/// Does the TLS handshake if the client begins one. Returns the connection, and whether it has TLS.
pub(crate) async fn open(tls: Option<&ServerTls>, stream: TcpStream) -> io::Result<(Box<dyn Stream>, bool)> {
    if let Some(tls) = tls
        && begins_with_tls(&stream).await?
    {
        let encrypted: Box<dyn Stream> = Box::new(TlsStream::accept(stream, tls).await.map_err(|(error, _)| error)?);
        return Ok((encrypted, true));
    }
    let plain: Box<dyn Stream> = Box::new(stream);
    Ok((plain, false))
}

pub(crate) async fn answer(observed: &dyn Observed, guard: &Guard, is_encrypted: bool, request: &Request<Incoming>) -> Response<Bytes> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return line(StatusCode::METHOD_NOT_ALLOWED, "only GET");
    }
    match request.uri().path() {
        "/metrics" => {
            if let Some(refusal) = guard.refusal(request, is_encrypted) {
                return refusal;
            }
            let format = accepted(request.headers().get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()));
            let mut response = Response::new(Bytes::from(observed.metrics(format).await));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
            response
        }
        "/health" => verdict(observed.unhealthy()),
        "/serving" => verdict(observed.unhealthy().or_else(|| observed.not_serving())),
        "/ready" => {
            let objection = observed.unhealthy().or_else(|| observed.not_serving()).map(str::to_owned);
            verdict(objection.or_else(|| observed.unready()).as_deref())
        }
        "/" => line(StatusCode::OK, "/metrics /health /serving /ready"),
        _ => line(StatusCode::NOT_FOUND, "not found; there are /metrics, /health, /serving and /ready"),
    }
}

/// Returns the format that a client's Accept headers ask for. This is OpenMetrics if they name it
/// and do not prefer another format, and otherwise the text format.
fn accepted<'a>(accept: impl Iterator<Item = &'a str>) -> Format {
    let (mut open_metrics, mut others): (f32, f32) = (0.0, 0.0);
    for range in accept.flat_map(|header| header.split(',')) {
        let mut parts = range.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or_default();
        let quality = parts.find_map(|part| part.strip_prefix("q=")).map_or(1.0, |quality| quality.parse().unwrap_or(0.0));
        if media_type.eq_ignore_ascii_case("application/openmetrics-text") {
            open_metrics = open_metrics.max(quality);
        } else if media_type.eq_ignore_ascii_case("text/plain") {
            others = others.max(quality);
        }
    }
    if open_metrics > 0.0 && open_metrics >= others { Format::OpenMetrics } else { Format::Text }
}

fn verdict(objection: Option<&str>) -> Response<Bytes> {
    match objection {
        None => line(StatusCode::OK, "ok"),
        Some(text) => line(StatusCode::SERVICE_UNAVAILABLE, text),
    }
}

fn line(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

    use super::*;

    struct Server {
        /// Why it is not healthy, why it does not serve, and why it is not ready.
        objections: [Option<&'static str>; 3],
        failures: UnboundedSender<Failure>,
    }

    impl Observed for Server {
        fn metrics(&self, format: Format) -> Pending<'_, String> {
            Box::pin(async move { format!("{format:?}\n") })
        }

        fn unhealthy(&self) -> Option<&'static str> {
            self.objections[0]
        }

        fn not_serving(&self) -> Option<&'static str> {
            self.objections[1]
        }

        fn unready(&self) -> Option<String> {
            self.objections[2].map(str::to_owned)
        }

        fn report(&self, failure: Failure) {
            let _ = self.failures.send(failure);
        }
    }

    async fn start(objections: [Option<&'static str>; 3]) -> (SocketAddr, UnboundedReceiver<Failure>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (failures, reported) = mpsc::unbounded_channel();
        tokio::spawn(serve(Arc::new(Server { objections, failures }), Guard::default(), listener));
        (address, reported)
    }

    /// Returns the status and the body of the response, such as `200 ok`.
    async fn ask(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.expect("connected");
        stream.write_all(format!("{request} HTTP/1.1\r\nConnection: close\r\n\r\n").as_bytes()).await.expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        format!("{} {}", head.split(' ').nth(1).expect("a status"), body.trim_end())
    }

    #[tokio::test]
    async fn a_server_is_ready_only_if_it_is_healthy_too() {
        for (objections, expected) in [
            ([None, None, None], ["200 ok", "200 ok", "200 ok"]),
            ([None, None, Some("behind")], ["200 ok", "200 ok", "503 behind"]),
            ([None, Some("starting"), Some("behind")], ["200 ok", "503 starting", "503 starting"]),
            ([Some("broken"), None, None], ["503 broken", "503 broken", "503 broken"]),
        ] {
            let (address, _) = start(objections).await;
            assert_eq!([ask(address, "GET /health").await, ask(address, "GET /serving").await, ask(address, "GET /ready").await], expected);
            assert_eq!(ask(address, "GET /metrics").await, "200 Text");
        }
    }

    #[tokio::test]
    async fn a_malformed_request_is_reported_and_the_endpoint_continues() {
        let (address, mut reported) = start([None; 3]).await;
        assert_eq!(ask(address, "not a request").await, "400 ");
        assert!(matches!(reported.recv().await, Some(Failure::Connection(..))));
        assert_eq!(ask(address, "POST /metrics").await, "405 only GET");
    }

    #[tokio::test]
    async fn silent_connections_give_way_to_a_probe() {
        let (address, mut reported) = start([None; 3]).await;
        let mut silent = Vec::new();
        for _ in 0..MAX_CONNECTIONS {
            silent.push(TcpStream::connect(address).await.expect("connected"));
        }
        assert_eq!(ask(address, "GET /health").await, "200 ok");
        assert!(matches!(reported.recv().await, Some(Failure::Silent(_))));
        assert_eq!(silent[0].read(&mut [0; 1]).await.expect("closed"), 0);
    }

    #[test]
    fn open_metrics_is_for_clients_that_ask_for_it() {
        let of = |accept: &str| accepted(std::iter::once(accept));
        assert_eq!(accepted(std::iter::empty()), Format::Text);
        for text in ["", "*/*", "text/plain", "text/plain;version=0.0.4", "application/openmetrics-text;q=0.2, text/plain;q=0.5", "a/b;q=x"]
        {
            assert_eq!(of(text), Format::Text, "{text}");
        }
        // Prometheus sends the second one.
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.6,application/openmetrics-text;version=0.0.1;q=0.5,\
            text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        for open in ["application/openmetrics-text", prometheus] {
            assert_eq!(of(open), Format::OpenMetrics, "{open}");
        }
    }
}
