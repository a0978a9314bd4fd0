//! The HTTP endpoint for operators. It serves `/metrics` for Prometheus, and `/health` (the process
//! works) and `/ready` (it serves clients) for programs that start and watch servers. `/health` and
//! `/ready` answer with one line and with status 200 or 503.
//!
//! Invariant: clients of this port never slow the server's real clients down. So there are only a
//! few connections at once, the requests are short, and each has a time limit.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use crate::exposition::Format;

const MAX_CONNECTIONS: usize = 16;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Nobody waits for a scrape that takes longer: Prometheus waits 10 s by default.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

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
    fn unready(&self) -> Option<&'static str>;

    /// Writes a failure of the endpoint to the log. The endpoint continues.
    fn report(&self, failure: Failure);
}

/// What went wrong with a connection to the endpoint.
#[derive(Debug)]
pub enum Failure {
    Accept(io::Error),
    Connection(SocketAddr, hyper::Error),
    /// The connection was still open at its time limit, so the endpoint closed it.
    TooLong(SocketAddr),
}

/// Serves the endpoint until the future is dropped. The future is boxed so that the HTTP server is
/// compiled once, in this crate, and not in each crate that awaits it.
pub fn serve(observed: Arc<dyn Observed>, listener: TcpListener) -> Pending<'static, ()> {
    Box::pin(accept(observed, listener))
}

async fn accept(observed: Arc<dyn Observed>, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, address)) => {
                let observed = Arc::clone(&observed);
                tokio::spawn(async move {
                    match tokio::time::timeout(CONNECTION_TIMEOUT, serve_connection(Arc::clone(&observed), stream)).await {
                        Ok(Ok(())) => {}
                        Ok(Err(failure)) => observed.report(Failure::Connection(address, failure)),
                        Err(_) => observed.report(Failure::TooLong(address)),
                    }
                    drop(permit);
                });
            }
            Err(failure) => {
                observed.report(Failure::Accept(failure));
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn serve_connection(observed: Arc<dyn Observed>, stream: TcpStream) -> hyper::Result<()> {
    let service = service_fn(move |request| {
        let observed = Arc::clone(&observed);
        async move { Ok::<_, Infallible>(answer(&*observed, &request).await) }
    });
    http1::Builder::new().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).serve_connection(TokioIo::new(stream), service).await
}

async fn answer(observed: &dyn Observed, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return line(StatusCode::METHOD_NOT_ALLOWED, "only GET");
    }
    match request.uri().path() {
        "/metrics" => {
            let format = accepted(request.headers().get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()));
            let mut response = Response::new(Full::from(observed.metrics(format).await));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
            response
        }
        "/health" => verdict(observed.unhealthy()),
        "/ready" => verdict(observed.unhealthy().or_else(|| observed.unready())),
        "/" => line(StatusCode::OK, "/metrics /health /ready"),
        _ => line(StatusCode::NOT_FOUND, "not found; there are /metrics, /health and /ready"),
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

fn verdict(objection: Option<&'static str>) -> Response<Full<Bytes>> {
    match objection {
        None => line(StatusCode::OK, "ok"),
        Some(text) => line(StatusCode::SERVICE_UNAVAILABLE, text),
    }
}

fn line(status: StatusCode, text: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(format!("{text}\n")));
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
        unhealthy: Option<&'static str>,
        unready: Option<&'static str>,
        failures: UnboundedSender<Failure>,
    }

    impl Observed for Server {
        fn metrics(&self, format: Format) -> Pending<'_, String> {
            Box::pin(async move { format!("{format:?}\n") })
        }

        fn unhealthy(&self) -> Option<&'static str> {
            self.unhealthy
        }

        fn unready(&self) -> Option<&'static str> {
            self.unready
        }

        fn report(&self, failure: Failure) {
            let _ = self.failures.send(failure);
        }
    }

    async fn start(unhealthy: Option<&'static str>, unready: Option<&'static str>) -> (SocketAddr, UnboundedReceiver<Failure>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (failures, reported) = mpsc::unbounded_channel();
        tokio::spawn(serve(Arc::new(Server { unhealthy, unready, failures }), listener));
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
        for (unhealthy, unready, health, ready) in [
            (None, None, "200 ok", "200 ok"),
            (None, Some("starting"), "200 ok", "503 starting"),
            (Some("broken"), None, "503 broken", "503 broken"),
        ] {
            let (address, _) = start(unhealthy, unready).await;
            assert_eq!([ask(address, "GET /health").await, ask(address, "GET /ready").await], [health, ready]);
            assert_eq!(ask(address, "GET /metrics").await, "200 Text");
        }
    }

    #[tokio::test]
    async fn a_malformed_request_is_reported_and_the_endpoint_continues() {
        let (address, mut reported) = start(None, None).await;
        assert_eq!(ask(address, "not a request").await, "400 ");
        assert!(matches!(reported.recv().await, Some(Failure::Connection(..))));
        assert_eq!(ask(address, "POST /metrics").await, "405 only GET");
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
