//! An HTTP/1.1 client with connection pooling, timeouts and size limits.
//!
//! Invariant: requests go only to the URL's host or the configured proxy. Redirects are never
//! followed, so credentials cannot leak to another server.
//!
//! reqwest cannot replace this, because it hides its connections: it can neither start the response
//! timeout once connected, nor tell a slow upload from a stalled one.

use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::Extensions;
use hyper::{Method, Request, Response, Version};
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::connector::{Connector, PoolConnector, ProxyMode};
use super::error::{HttpError, HttpErrorKind};
use super::progress::SendProgress;
use super::proxy::Proxy;
use super::url::{authority, host_and_port};
use crate::tls::ClientTls;

const MAX_IDLE_CONNECTIONS: usize = 16;
/// Kept below the common server idle timeout of 30 seconds, so requests do not race with a close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The progress of smaller request bodies is not tracked.
const LARGE_BODY_BYTES: usize = 16 << 10;

/// The timeouts and the response size limit of a request.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The timeout for DNS resolution, the TCP connect and the TLS handshake.
    pub connect_timeout: Duration,
    /// The time from the first byte of the request to the last byte of the response.
    pub response_timeout: Duration,
    pub response_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connect_timeout: Duration::from_secs(10),
            response_timeout: Duration::from_secs(60),
            response_bytes: 64 << 20,
        }
    }
}

/// A request extension that shortens the time in which to connect.
#[derive(Clone, Copy)]
pub(super) struct ConnectLimit(pub(super) Duration);

/// A response future. It is boxed, so that only this crate compiles hyper's client.
pub type ResponseFuture<Body = Bytes> =
    Pin<Box<dyn Future<Output = Result<Response<Body>, HttpError>> + Send>>;

/// Sends requests to any number of servers. Clones share their connections.
#[derive(Clone, Debug)]
pub struct HttpClient(Arc<ClientInner>);

#[derive(Debug)]
struct ClientInner {
    pool: Client<PoolConnector, Full<Bytes>>,
    connector: Arc<Connector>,
    limits: Limits,
}

impl HttpClient {
    /// Creates a client. If `tls` is `None`, HTTPS uses the system trust store.
    pub fn new(tls: Option<Arc<ClientTls>>, limits: Limits) -> HttpClient {
        HttpClient::with_proxy(None, tls, limits)
    }

    /// Like [`HttpClient::new`], but every request goes through the proxy if there is one.
    pub fn with_proxy(
        proxy: Option<Proxy>,
        tls: Option<Arc<ClientTls>>,
        limits: Limits,
    ) -> HttpClient {
        HttpClient::with_proxy_mode(
            proxy.map_or(ProxyMode::Direct, ProxyMode::Through),
            tls,
            limits,
        )
    }

    /// Like [`HttpClient::new`], but with an explicit proxy mode.
    pub fn with_proxy_mode(
        way: ProxyMode,
        tls: Option<Arc<ClientTls>>,
        limits: Limits,
    ) -> HttpClient {
        let connect_timeout = limits.connect_timeout;
        HttpClient::from_connector(
            Connector {
                tls: Mutex::new(tls),
                tls_advice: None,
                way,
                connect_timeout,
                handshake_timeout: None,
            },
            limits,
        )
    }

    pub(super) fn from_connector(connector: Connector, limits: Limits) -> HttpClient {
        let connector = Arc::new(connector);
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS);
        HttpClient(Arc::new(ClientInner {
            pool: builder.build(PoolConnector(Arc::clone(&connector))),
            connector,
            limits,
        }))
    }

    /// Sends a request with an absolute URL, and returns the response whatever its status is. The
    /// client sets `Host` and the length of the body.
    #[inline(never)]
    pub fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { shared.send(request).await })
    }

    /// Like [`HttpClient::send`], but streams the body, returning as soon as the headers arrive.
    /// Dropping the body closes the connection. The timeout restarts while the upload progresses.
    #[inline(never)]
    pub fn open(&self, request: Request<Bytes>) -> ResponseFuture<Incoming> {
        let shared = Arc::clone(&self.0);
        let tracks_progress = request.body().len() >= LARGE_BODY_BYTES;
        Box::pin(async move { Ok(shared.begin(request, tracks_progress).await?.0) })
    }
}

impl ClientInner {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let Limits {
            response_timeout,
            response_bytes,
            ..
        } = self.limits;
        let retry = (request.method() == Method::GET).then(|| request.clone());
        let (response, began) = match (self.begin(request, false).await, retry) {
            // The server may have just closed the pooled connection. Retry only read-only requests.
            (Err(error), Some(retry)) if error.kind == HttpErrorKind::Lost => {
                self.begin(retry, false).await?
            }
            (begun, _) => begun?,
        };

        let (head, body) = response.into_parts();
        let reading = timeout(
            response_timeout.saturating_sub(began.elapsed()),
            Limited::new(body, response_bytes).collect(),
        );

        match reading
            .await
            .map_err(|_| HttpErrorKind::TimedOut.timeout_error("response", response_timeout))?
        {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => {
                let whole_mib = Some(response_bytes).filter(|bytes| bytes % (1 << 20) == 0);
                let limit = whole_mib.map_or_else(
                    || format!("{response_bytes} bytes"),
                    |bytes| format!("{} MiB", bytes >> 20),
                );
                Err(HttpErrorKind::InvalidResponse
                    .with_message(format!("the response is larger than {limit}")))
            }
            Err(_) => Err(HttpErrorKind::Lost
                .with_message("the connection ended in the middle of the response")),
        }
    }

    /// Sends the request. Returns the response head, and when the connection was obtained. With
    /// `tracks_progress`, the response timeout expires only once sending has stalled.
    async fn begin(
        &self,
        mut request: Request<Bytes>,
        tracks_progress: bool,
    ) -> Result<(Response<Incoming>, Instant), HttpError> {
        self.address(&mut request)?;

        // Yield so that a single-threaded runtime notices connections closed by the server.
        tokio::task::yield_now().await;
        let connect_limit = request
            .extensions()
            .get::<ConnectLimit>()
            .map(|limit| limit.0);
        let mut connection = capture_connection(&mut request);
        let mut sending = pin!(self.pool.request(request.map(Full::new)));

        // The response timeout starts only once connected. The connector has its own timeouts.
        let early = tokio::select! {
            biased;
            response = &mut sending => Some(response),
            () = async { drop(connection.wait_for_connection_metadata().await) } => None,
            // The branches above come first, so the request has not been sent.
            () = sleep(connect_limit.unwrap_or_default()), if connect_limit.is_some() => {
                return Err(HttpErrorKind::Unreachable.with_message("no connection yet"));
            }
        };

        let began = Instant::now();
        let limit = self.limits.response_timeout;
        let mut extras = Extensions::new();
        if tracks_progress && let Some(connected) = &*connection.connection_metadata() {
            connected.get_extras(&mut extras);
        }

        let expired = async {
            match extras.get::<Arc<SendProgress>>() {
                Some(progress) => progress.stalled(limit).await,
                None => sleep(limit).await,
            }
        };

        let response = match early {
            Some(response) => response,
            None => tokio::select! {
                biased;
                response = sending => response,
                () = expired => {
                    return Err(HttpErrorKind::TimedOut.timeout_error("response", limit));
                }
            },
        };
        Ok((response.map_err(|error| self.failure(&error))?, began))
    }

    /// Validates the URL and sets the connection-level headers.
    fn address(&self, request: &mut Request<Bytes>) -> Result<(), HttpError> {
        let invalid = || {
            HttpErrorKind::InvalidUrl
                .with_message("expected http://HOST[:PORT]/PATH or https://HOST[:PORT]/PATH")
        };
        host_and_port(request.uri()).ok_or_else(invalid)?;

        let host = HeaderValue::from_str(authority(request.uri())).map_err(|_| invalid())?;
        let login = self.connector.proxy_login(request.uri())?;

        // The caller may be forwarding a request that it received with another HTTP version.
        *request.version_mut() = Version::HTTP_11;

        // hyper omits Content-Length for an empty body, but object stores require it.
        let states_zero = request.body().is_empty()
            && request
                .headers()
                .get(header::CONTENT_LENGTH)
                .is_some_and(|length| length == "0");
        let headers = request.headers_mut();
        headers.insert(header::HOST, host);
        headers.extend(
            login
                .and_then(|login| HeaderValue::try_from(login).ok())
                .map(|login| (header::PROXY_AUTHORIZATION, login)),
        );
        if !states_zero {
            headers.remove(header::CONTENT_LENGTH);
        }

        headers.remove(header::TRANSFER_ENCODING);
        Ok(())
    }

    /// Converts an error of hyper's client, using the first of its causes that is recognized.
    fn failure(&self, error: &legacy::Error) -> HttpError {
        for cause in std::iter::successors(error.source(), |&cause| cause.source()) {
            if let Some(own) = cause.downcast_ref::<HttpError>() {
                return own.clone();
            }
            if let Some(cause) = cause.downcast_ref::<io::Error>() {
                // In TLS 1.3, the server's rejection of a client only surfaces after the handshake.
                return self
                    .connector
                    .tls_failure(cause)
                    .unwrap_or_else(|| HttpErrorKind::Lost.of(cause));
            }
            if cause.downcast_ref().is_some_and(hyper::Error::is_parse) {
                let message = "the response is not HTTP; check the port, and whether the server \
                               expects https://";
                return HttpErrorKind::InvalidResponse.with_message(message);
            }
        }
        HttpErrorKind::Lost.with_message("the server closed the connection without a response")
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    /// Starts a server that sends each connection its canned responses, then closes on the next
    /// request.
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
        Request::builder()
            .method(method)
            .uri(url)
            .body(Bytes::new())
            .unwrap()
    }

    #[tokio::test]
    async fn connection_is_reused_and_only_reads_are_retried() {
        let url = format!("http://{}/", server(&[&[OK, OK], &[OK], &[OK]]).await);
        let client = HttpClient::new(None, Limits::default());
        for _ in 0..3 {
            assert_eq!(
                client
                    .send(request(Method::GET, &url))
                    .await
                    .unwrap()
                    .body(),
                "ok"
            );
        }

        assert_eq!(
            client
                .send(request(Method::DELETE, &url))
                .await
                .unwrap_err()
                .kind,
            HttpErrorKind::Lost
        );
    }

    #[tokio::test]
    async fn a_redirect_is_returned_and_not_followed() {
        let address = server(&[&[
            "HTTP/1.1 307 Moved\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n",
            OK,
        ]])
        .await;
        let response = HttpClient::new(None, Limits::default())
            .send(request(Method::GET, &format!("http://{address}/")))
            .await;
        assert_eq!(response.unwrap().status(), 307);
    }

    #[tokio::test]
    async fn a_failure_names_its_cause() {
        let failure = async |limits, url: String| {
            HttpClient::new(None, limits)
                .send(request(Method::GET, &url))
                .await
                .unwrap_err()
                .to_string()
        };

        let usual = Limits::default();
        let small = Limits {
            response_bytes: 1,
            ..usual
        };
        let impatient = Limits {
            response_timeout: Duration::from_millis(20),
            ..usual
        };
        assert_eq!(
            failure(small, format!("http://{}", server(&[&[OK]]).await)).await,
            "the response is larger than 1 bytes"
        );
        assert_eq!(
            failure(impatient, format!("http://{}", server(&[&[""]]).await)).await,
            "no response within 20 ms"
        );
        assert!(
            failure(
                usual,
                format!("http://{}", server(&[&["SSH-2.0\r\n"]]).await)
            )
            .await
            .starts_with("the response is not HTTP")
        );

        assert!(
            failure(usual, "/subjects".to_owned())
                .await
                .starts_with("expected http://")
        );
    }

    #[tokio::test]
    async fn proxy_forwards_http_and_tunnels_https() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let proxy = Proxy::named("proxy.url", &url, Some(("ann", "secret"))).unwrap();
        let client = HttpClient::with_proxy(Some(proxy), None, Limits::default());

        let answer = async |response: &str| {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(socket.read_u8().await.unwrap());
            }
            socket.write_all(response.as_bytes()).await.unwrap();
            String::from_utf8(head).unwrap()
        };

        let (response, head) = tokio::join!(
            client.send(request(Method::GET, "http://server.invalid/a?b")),
            answer(OK)
        );
        assert_eq!(response.unwrap().body(), "ok");
        assert!(
            head.starts_with("GET http://server.invalid/a?b ")
                && head.contains("Basic YW5uOnNlY3JldA=="),
            "{head}"
        );

        let refusal = "HTTP/1.1 407 No\r\n\r\n";
        let (response, head) = tokio::join!(
            client.send(request(Method::GET, "https://server.invalid/")),
            answer(refusal)
        );
        assert!(head.starts_with("CONNECT server.invalid:443 "), "{head}");
        assert_eq!(
            response.unwrap_err().message,
            "through the proxy of proxy.url: the proxy answered 407: check its user and password"
        );
    }
}
