//! An HTTP/1.1 client that keeps its connections, with limits on time and size.
//!
//! Invariant: a request goes only to the server that its URL names. The client follows no redirect
//! and uses no proxy, so credentials cannot reach another server.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use ottla_security::internal::Stream;
use ottla_security::settings::Settings;
use ottla_security::tls::ClientTls;
use ottla_security::transport::{self, TlsStream};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The most connections that wait for a next request.
const MAX_IDLE: usize = 16;
/// Servers close idle connections, often after 30 seconds, and a request that crosses that is lost.
const KEEP_FOR: Duration = Duration::from_secs(20);

/// What one request may cost.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The time to resolve the name, connect, and do the TLS handshake.
    pub connect_timeout: Duration,
    /// The time from the first byte of the request to the last byte of the response.
    pub response_timeout: Duration,
    pub response_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { connect_timeout: Duration::from_secs(10), response_timeout: Duration::from_secs(60), response_bytes: 64 << 20 }
    }
}

/// Why a request has no response. The message is a clause that can follow `URL: `.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct HttpError {
    pub kind: HttpErrorKind,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpErrorKind {
    /// The URL is not an absolute `http` or `https` URL. Nothing was sent.
    InvalidUrl,
    /// There is no connection. Nothing was sent.
    Unreachable,
    /// One side has refused the other's certificate or version of TLS.
    Tls,
    /// The response is late. The server may have carried out the request.
    TimedOut,
    /// The connection has ended early. The server may have carried out the request.
    Lost,
    /// The response is not HTTP, or exceeds its limit.
    InvalidResponse,
}

impl HttpErrorKind {
    fn because(self, message: impl Into<String>) -> HttpError {
        HttpError { kind: self, message: message.into() }
    }
}

/// The response to a request. It is boxed, so that only this crate compiles hyper's client.
pub type Sending = Pin<Box<dyn Future<Output = Result<Response<Bytes>, HttpError>> + Send>>;

/// Sends requests to any number of servers. Clones share their connections.
#[derive(Clone, Debug)]
pub struct HttpClient(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    tls: Mutex<Option<Arc<ClientTls>>>,
    limits: Limits,
    /// The connection that was used last comes last.
    idle: Mutex<Vec<Connection>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Origin {
    is_secure: bool,
    host: String,
    port: u16,
}

#[derive(Debug)]
struct Connection {
    origin: Origin,
    sender: SendRequest<Full<Bytes>>,
    idle_since: Instant,
    /// Closes the socket when it is dropped, even in the middle of a request.
    _task: JoinSet<hyper::Result<()>>,
}

impl HttpClient {
    /// Without `tls`, an `https` server needs a certificate that the operating system trusts.
    pub fn new(tls: Option<Arc<ClientTls>>, limits: Limits) -> HttpClient {
        HttpClient(Arc::new(Shared { tls: Mutex::new(tls), limits, idle: Mutex::default() }))
    }

    /// Sends a request with an absolute URL, and returns the response whatever its status is. The
    /// client sets `Host` and the length of the body.
    #[inline(never)]
    pub fn send(&self, request: Request<Bytes>) -> Sending {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { shared.send(request).await })
    }

    /// As [`HttpClient::send`], for a response that may have no end. It returns with the headers. The
    /// body comes on a connection of its own, for as long as the second result is kept.
    pub async fn open(&self, mut request: Request<Bytes>) -> Result<(Response<hyper::body::Incoming>, impl Send + use<>), HttpError> {
        let Limits { connect_timeout, response_timeout, .. } = self.0.limits;
        let late = |kind: HttpErrorKind, what: &str, limit: Duration| kind.because(format!("no {what} within {} ms", limit.as_millis()));
        let connecting = timeout(connect_timeout, self.0.connect(address(&mut request)?));
        let mut connection = connecting.await.map_err(|_| late(HttpErrorKind::Unreachable, "connection", connect_timeout))??;
        let sending = timeout(response_timeout, connection.sender.send_request(request.map(Full::new)));
        let response = sending.await.map_err(|_| late(HttpErrorKind::TimedOut, "response", response_timeout))?;
        Ok((response.map_err(|error| self.0.failure(&error))?, connection))
    }
}

impl Shared {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let origin = address(&mut request)?;
        if let Some(connection) = self.kept(&origin).await {
            match self.exchange(connection, request.clone()).await {
                // The server may have closed the connection while the request was on its way. Only
                // a request that changes nothing can be repeated.
                Err(error) if error.kind == HttpErrorKind::Lost && request.method() == Method::GET => {}
                result => return result,
            }
        }
        let limit = self.limits.connect_timeout;
        let late = |_| HttpErrorKind::Unreachable.because(format!("no connection within {} ms", limit.as_millis()));
        let connection = timeout(limit, self.connect(origin)).await.map_err(late)??;
        self.exchange(connection, request).await
    }

    async fn kept(&self, origin: &Origin) -> Option<Connection> {
        // A runtime with one thread may not have run since the server closed a connection.
        tokio::task::yield_now().await;
        let mut idle = lock(&self.idle);
        idle.retain(|connection| !connection.sender.is_closed() && connection.idle_since.elapsed() < KEEP_FOR);
        let place = idle.iter().rposition(|connection| connection.origin == *origin && connection.sender.is_ready())?;
        Some(idle.remove(place))
    }

    async fn connect(&self, origin: Origin) -> Result<Connection, HttpError> {
        let unreachable = |error: io::Error| HttpErrorKind::Unreachable.because(describe(&error));
        let socket = TcpStream::connect((origin.host.as_str(), origin.port)).await.map_err(unreachable)?;
        socket.set_nodelay(true).map_err(unreachable)?;
        let stream: Box<dyn Stream> = if origin.is_secure {
            let tls = self.tls()?;
            let secured = TlsStream::connect(socket, &origin.host, &tls).await;
            Box::new(secured.map_err(|error| self.tls_failure(&error).unwrap_or_else(|| unreachable(error)))?)
        } else {
            Box::new(socket)
        };
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| self.failure(&error))?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Ok(Connection { origin, sender, idle_since: Instant::now(), _task: task })
    }

    async fn exchange(&self, mut connection: Connection, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let Limits { response_timeout, response_bytes, .. } = self.limits;
        let response = async {
            let response = connection.sender.send_request(request.map(Full::new)).await.map_err(|error| self.failure(&error))?;
            let (head, body) = response.into_parts();
            match Limited::new(body, response_bytes).collect().await {
                Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
                Err(error) if error.is::<LengthLimitError>() => {
                    Err(HttpErrorKind::InvalidResponse.because(format!("the response is larger than {response_bytes} bytes")))
                }
                Err(_) => Err(HttpErrorKind::Lost.because("the connection ended in the middle of the response")),
            }
        };
        let late = |_| HttpErrorKind::TimedOut.because(format!("no response within {} ms", response_timeout.as_millis()));
        let response = timeout(response_timeout, response).await.map_err(late)??;
        connection.idle_since = Instant::now();
        let mut idle = lock(&self.idle);
        if idle.len() == MAX_IDLE {
            idle.remove(0);
        }
        idle.push(connection);
        Ok(response)
    }

    /// Reads the system's authorities when they are first needed, because that is slow.
    fn tls(&self) -> Result<Arc<ClientTls>, HttpError> {
        let mut tls = lock(&self.tls);
        let ready = match tls.take() {
            Some(ready) => ready,
            None => Arc::new(ClientTls::new(&Settings::default()).map_err(|error| HttpErrorKind::Tls.because(error.0))?),
        };
        Ok(Arc::clone(tls.insert(ready)))
    }

    fn tls_failure(&self, error: &io::Error) -> Option<HttpError> {
        let cause = transport::tls_error(error)?;
        Some(HttpErrorKind::Tls.because(match transport::is_not_tls(cause) {
            true => "the server does not speak TLS; its URL probably begins with http://".to_owned(),
            false => self.tls().ok()?.explain(cause),
        }))
    }

    fn failure(&self, error: &hyper::Error) -> HttpError {
        match error.source().and_then(|cause| cause.downcast_ref::<io::Error>()) {
            // In TLS 1.3 a client learns only after its handshake that the server refuses it.
            Some(cause) => self.tls_failure(cause).unwrap_or_else(|| HttpErrorKind::Lost.because(describe(cause))),
            None if error.is_parse() => {
                HttpErrorKind::InvalidResponse.because("the response is not HTTP; check the port, and whether the server expects https://")
            }
            None => HttpErrorKind::Lost.because("the server closed the connection without a response"),
        }
    }
}

/// Moves the server's name from the URL to the header `Host`, and returns the server.
fn address(request: &mut Request<Bytes>) -> Result<Origin, HttpError> {
    let invalid = || HttpErrorKind::InvalidUrl.because("expected http://HOST[:PORT]/PATH or https://HOST[:PORT]/PATH");
    let url = request.uri().clone();
    let is_secure = match url.scheme_str() {
        Some("http") => false,
        Some("https") => true,
        _ => return Err(invalid()),
    };
    let authority = url.authority().filter(|authority| !authority.as_str().contains('@')).ok_or_else(invalid)?;
    let default_port = (authority.as_str() == authority.host()).then_some(if is_secure { 443 } else { 80 });
    let port = authority.port_u16().or(default_port).ok_or_else(invalid)?;
    *request.uri_mut() = url.path_and_query().cloned().map_or_else(Uri::default, Uri::from);
    let headers = request.headers_mut();
    headers.insert(header::HOST, HeaderValue::from_str(authority.as_str()).map_err(|_| invalid())?);
    headers.remove(header::CONTENT_LENGTH);
    headers.remove(header::TRANSFER_ENCODING);
    Ok(Origin { is_secure, host: authority.host().trim_matches(['[', ']']).to_owned(), port })
}

fn describe(error: &io::Error) -> String {
    let text = error.to_string();
    if text.starts_with("failed to lookup address") {
        return "the host name cannot be resolved".to_owned();
    }
    text.split(" (os error").next().unwrap_or_default().to_lowercase()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    /// Serves one connection for each list of responses, and closes it at the request after them.
    async fn server(connections: &'static [&'static [&'static str]]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            for responses in connections {
                let (mut socket, _) = listener.accept().await.unwrap();
                let mut request = [0; 4096];
                for response in *responses {
                    assert!(socket.read(&mut request).await.unwrap() > 0);
                    socket.write_all(response.as_bytes()).await.unwrap();
                }
                let _ = socket.read(&mut request).await;
            }
        });
        address
    }

    fn request(method: Method, url: &str) -> Request<Bytes> {
        Request::builder().method(method).uri(url).body(Bytes::new()).unwrap()
    }

    #[tokio::test]
    async fn a_connection_is_kept_and_only_a_read_is_repeated_when_it_ends() {
        let url = format!("http://{}/", server(&[&[OK, OK], &[OK], &[OK]]).await);
        let client = HttpClient::new(None, Limits::default());
        for _ in 0..3 {
            assert_eq!(client.send(request(Method::GET, &url)).await.unwrap().body(), "ok");
        }
        assert_eq!(client.send(request(Method::DELETE, &url)).await.unwrap_err().kind, HttpErrorKind::Lost);
    }

    #[tokio::test]
    async fn a_redirect_is_returned_and_not_followed() {
        let address = server(&[&["HTTP/1.1 307 Moved\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n", OK]]).await;
        let response = HttpClient::new(None, Limits::default()).send(request(Method::GET, &format!("http://{address}/"))).await;
        assert_eq!(response.unwrap().status(), 307);
    }

    #[tokio::test]
    async fn a_failure_names_its_cause() {
        let failure =
            async |limits, url: String| HttpClient::new(None, limits).send(request(Method::GET, &url)).await.unwrap_err().to_string();
        let usual = Limits::default();
        let small = Limits { response_bytes: 1, ..usual };
        let impatient = Limits { response_timeout: Duration::from_millis(20), ..usual };
        assert_eq!(failure(small, format!("http://{}", server(&[&[OK]]).await)).await, "the response is larger than 1 bytes");
        assert_eq!(failure(impatient, format!("http://{}", server(&[&[""]]).await)).await, "no response within 20 ms");
        assert!(failure(usual, format!("http://{}", server(&[&["SSH-2.0\r\n"]]).await)).await.starts_with("the response is not HTTP"));
        assert!(failure(usual, "/subjects".to_owned()).await.starts_with("expected http://"));
    }
}
