//! The HTTP endpoint of `metrics.listener`. It serves `/metrics` for Prometheus, and `/health` (the
//! process works) and `/ready` (the node serves clients) for programs that start and watch brokers.
//! `/health` and `/ready` answer with one line and with status 200 or 503, from the beginning of the
//! node's start.
//!
//! Invariant: clients of this port never slow Kafka's clients down. So there are only a few
//! connections at once, the requests are short, and each has a time limit.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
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
use tracing::{debug, warn};

use super::exposition::Format;
use super::scrape;
use crate::broker::context::{Broker, Node};

const MAX_CONNECTIONS: usize = 16;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Nobody waits for a scrape that takes longer: Prometheus waits 10 s by default.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The parts of a node that the endpoint reports on. Each is set once it has started.
#[derive(Default)]
pub(crate) struct Observed {
    pub(crate) node: OnceLock<Arc<Node>>,
    pub(crate) broker: OnceLock<Arc<Broker>>,
}

/// Serves the endpoint until the task is dropped.
pub(crate) async fn serve(observed: Arc<Observed>, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, address)) => {
                let observed = Arc::clone(&observed);
                tokio::spawn(async move {
                    match tokio::time::timeout(CONNECTION_TIMEOUT, serve_connection(observed, stream)).await {
                        Ok(Ok(())) => {}
                        Ok(Err(failure)) => debug!(%address, "a metrics connection failed: {failure}"),
                        Err(_) => debug!(%address, "a metrics connection took too long"),
                    }
                    drop(permit);
                });
            }
            Err(failure) => {
                warn!("accepting a metrics connection failed: {failure}");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn serve_connection(observed: Arc<Observed>, stream: TcpStream) -> hyper::Result<()> {
    let service = service_fn(move |request| {
        let observed = Arc::clone(&observed);
        async move { Ok::<_, Infallible>(answer(&observed, &request).await) }
    });
    http1::Builder::new().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).serve_connection(TokioIo::new(stream), service).await
}

async fn answer(observed: &Observed, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return line(StatusCode::METHOD_NOT_ALLOWED, "only GET");
    }
    match request.uri().path() {
        "/metrics" => {
            let format = accepted(request.headers().get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()));
            let page = match observed.broker.get() {
                Some(broker) => scrape::scrape(broker, format).await,
                None => scrape::of_process(format),
            };
            let mut response = Response::new(Full::from(page));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
            response
        }
        "/health" => verdict(unhealthy(observed)),
        "/ready" => verdict(unhealthy(observed).or_else(|| unready(observed))),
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

/// Returns the reason why the node should be restarted, if there is one.
fn unhealthy(observed: &Observed) -> Option<&'static str> {
    if observed.broker.get().is_some_and(|broker| broker.replicas.log_dirs().directories().iter().all(|dir| !dir.online)) {
        return Some("every log directory has failed");
    }
    observed.node.get()?.controller.has_failed().then_some("the controller has failed")
}

/// Returns the reason why clients should use another node for now, if there is one.
fn unready(observed: &Observed) -> Option<&'static str> {
    let Some(node) = observed.node.get() else { return Some("starting: loading the logs") };
    if node.is_stopping() {
        return Some("shutting down");
    }
    if !node.config().is_broker() {
        let leader = node.controller.leader().borrow().id;
        return (leader < 0).then_some("no active controller is known");
    }
    if observed.broker.get().is_none() {
        return Some("starting: waiting for the active controller");
    }
    (!node.image().cluster.is_active(node.node_id())).then_some("fenced: not registered with the controller")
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
    use super::*;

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
