//! The monitoring endpoints on every port: `/metrics`, and the probes `/health` (the process
//! works), `/serving` (it serves clients) and `/ready` (a rolling restart may proceed). A probe
//! returns one line with status 200 or 503. A node's metrics port also has `/can-stop`.
//!
//! Invariant: probes need neither TLS nor authentication, because a kubelet has no credentials. A
//! TLS port therefore also accepts plain HTTP, but only for the probes.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};

use crate::exposition::Format;

pub(crate) const METRICS: &str = "/metrics";
/// A probe of a node's metrics port that waits until the node can be stopped.
pub(crate) const CAN_STOP: &str = "/can-stop";

/// A boxed future.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The server that the endpoint reports on.
pub trait MonitoredServer: Send + Sync {
    /// Returns the text of all metrics with their current values.
    fn metrics(&self, format: Format) -> Pending<'_, String>;

    /// Returns the reason why the process should be restarted, if there is one.
    fn unhealthy(&self) -> Option<&'static str>;

    /// Returns why the server cannot serve clients, if so. Called only while it is healthy.
    fn not_serving(&self) -> Option<&'static str>;

    /// Returns why a rolling restart must wait, if so. Called only while the server is serving.
    fn unready(&self) -> Option<String>;

    /// Waits until the server can be stopped, or returns why it has stopped waiting. `None` if the
    /// server has no such check.
    fn wait_until_can_stop(&self) -> Option<Pending<'_, Option<&'static str>>> {
        None
    }

    /// Logs a non-fatal endpoint failure.
    fn report(&self, failure: Failure) {
        failure.log();
    }
}

/// What went wrong with a connection to the endpoint.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("cannot accept an HTTP connection: {0}")]
    Accept(io::Error),
    #[error("the handshake with {0} failed: {1}")]
    Handshake(SocketAddr, io::Error),
    #[error("the connection from {0} has ended: {1}")]
    Connection(SocketAddr, hyper::Error),
    #[error("closed the stalled connection from {0}")]
    TooLong(SocketAddr),
    #[error("closed the idle connection from {0} to admit a new one")]
    Evicted(SocketAddr),
}

impl Failure {
    /// Warns only of the server's own failure, since any client can cause the others.
    pub fn log(&self) {
        match self {
            Failure::Accept(_) => tracing::warn!("{self}"),
            _ => tracing::debug!("{self}"),
        }
    }
}

pub fn is_probe(path: &str) -> bool {
    matches!(path, "/health" | "/serving" | "/ready")
}

/// Answers a probe or `/metrics`.
pub(crate) async fn answer(
    observed: &dyn MonitoredServer,
    request: &Request<Incoming>,
) -> Response<Bytes> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return text_response(StatusCode::METHOD_NOT_ALLOWED, "only GET");
    }

    match request.uri().path() {
        METRICS => {
            let format = negotiate_format(
                request
                    .headers()
                    .get_all(ACCEPT)
                    .iter()
                    .filter_map(|value| value.to_str().ok()),
            );
            let mut response = Response::new(Bytes::from(observed.metrics(format).await));
            response.headers_mut().insert(
                CONTENT_TYPE,
                HeaderValue::from_static(format.content_type()),
            );
            response
        }
        "/health" => probe_response(observed.unhealthy()),
        "/serving" => probe_response(observed.unhealthy().or_else(|| observed.not_serving())),
        // `/ready`
        _ => {
            let objection = observed
                .unhealthy()
                .or_else(|| observed.not_serving())
                .map(str::to_owned);
            probe_response(objection.or_else(|| observed.unready()).as_deref())
        }
    }
}

/// Returns OpenMetrics if `Accept` lists it and prefers no other format, else the text format.
fn negotiate_format<'a>(accept: impl Iterator<Item = &'a str>) -> Format {
    let mut open_metrics: f32 = 0.0;
    let mut others: f32 = 0.0;
    for range in accept.flat_map(|header| header.split(',')) {
        let mut parts = range.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or_default();
        let quality = parts
            .find_map(|part| part.strip_prefix("q="))
            .map_or(1.0, |quality| quality.parse().unwrap_or(0.0));
        if media_type.eq_ignore_ascii_case("application/openmetrics-text") {
            open_metrics = open_metrics.max(quality);
        } else if media_type.eq_ignore_ascii_case("text/plain") {
            others = others.max(quality);
        }
    }
    if open_metrics > 0.0 && open_metrics >= others {
        Format::OpenMetrics
    } else {
        Format::Text
    }
}

pub(crate) fn probe_response(objection: Option<&str>) -> Response<Bytes> {
    match objection {
        None => text_response(StatusCode::OK, "ok"),
        Some(text) => text_response(StatusCode::SERVICE_UNAVAILABLE, text),
    }
}

pub(crate) fn text_response(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = Response::new(Bytes::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(
        CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_metrics_is_for_clients_that_ask_for_it() {
        let of = |accept: &str| negotiate_format(std::iter::once(accept));
        assert_eq!(negotiate_format(std::iter::empty()), Format::Text);
        for text in [
            "",
            "*/*",
            "text/plain",
            "text/plain;version=0.0.4",
            "application/openmetrics-text;q=0.2, text/plain;q=0.5",
            "a/b;q=x",
        ] {
            assert_eq!(of(text), Format::Text, "{text}");
        }
        // The `Accept` header that Prometheus sends.
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.6,application/openmetrics-text;version=0.0.1;q=0.5,\
            text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        for open in ["application/openmetrics-text", prometheus] {
            assert_eq!(of(open), Format::OpenMetrics, "{open}");
        }
    }
}
