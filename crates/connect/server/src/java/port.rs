//! Calls the REST API of Apache's workers.
//!
//! Invariant: requests carry this worker's credentials, never the calling user's.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use ottla_connect_rest::encode_segment;
use ottla_security::http::{HttpClient, HttpErrorKind, Limits};
use ottla_security::tls::ClientTls;
use ottla_wire::common::java::trim;
use serde_json::Value;
use tokio::time::sleep;

/// Marks forwarded requests, to detect a `java.url` that points at an ottla worker and may loop.
pub(crate) const FORWARDED_HEADER: &str = "x-ottla-java";
/// Slightly below this worker's request timeout, so that the error can name the Java worker.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(85);
const REBALANCE_PAUSE: Duration = Duration::from_millis(250);

/// Why the Java workers are unavailable, as a complete sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unavailable(pub(crate) String);

impl Unavailable {
    pub(super) fn starting() -> Unavailable {
        Unavailable("Java's worker is starting".to_owned())
    }
}

/// Returns whether Java's REST API can address this connector name. Kafka 4 can create connectors
/// that it then cannot address.
pub(crate) fn is_addressable(name: &str) -> bool {
    trim(name) == name
        && !["", ".", ".."].contains(&name)
        && !name.contains(|character: char| character.is_control() || r"/\%".contains(character))
}

/// Kafka 4 answers some reads during a rebalance with 500, and all other requests with 409.
fn is_rebalance(status: StatusCode, body: &Value) -> bool {
    status == StatusCode::INTERNAL_SERVER_ERROR
        && body["message"]
            .as_str()
            .is_some_and(|text| text.ends_with("a rebalance is expected"))
}

fn to_conflict_body(mut body: Value) -> Value {
    body["error_code"] = StatusCode::CONFLICT.as_u16().into();
    body
}

pub(crate) struct JavaClient {
    client: HttpClient,
    /// The worker URLs of one group, without trailing slashes.
    pub(super) urls: Vec<String>,
    /// The index of the URL to try first, modulo their count. Incremented when one hangs.
    first: AtomicUsize,
    authorization: Option<String>,
}

impl JavaClient {
    pub(super) fn new(
        urls: Vec<String>,
        tls: Option<ClientTls>,
        authorization: Option<String>,
    ) -> JavaClient {
        let limits = Limits {
            connect_timeout: Duration::from_secs(5),
            response_timeout: RESPONSE_TIMEOUT,
            ..Limits::default()
        };
        JavaClient {
            client: HttpClient::new(tls.map(Arc::new), limits),
            urls,
            first: AtomicUsize::new(0),
            authorization,
        }
    }

    /// Rotates the URLs, so that a hung worker does not block the ones after it.
    pub(super) fn rotate_urls(&self) {
        self.first.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the status and body from the first worker that responds. An empty body is `Null`.
    pub(super) async fn send(
        &self,
        method: &Method,
        target: &str,
        body: &Value,
    ) -> Result<(StatusCode, Value), Unavailable> {
        let mut reasons = Vec::new();
        let (before_first, from_first) = self
            .urls
            .split_at(self.first.load(Ordering::Relaxed) % self.urls.len());
        for url in from_first.iter().chain(before_first) {
            match self.send_to(url, method, target, body).await {
                Ok(answer) => return Ok(answer),
                Err((reason, may_have_arrived)) if may_have_arrived && !method.is_safe() => {
                    return Err(Unavailable(format!(
                        "Java's worker at {url}: {reason}; the request may still take effect"
                    )));
                }
                Err((reason, _)) => reasons.push(format!("Java's worker at {url}: {reason}")),
            }
        }
        Err(Unavailable(reasons.join("; ")))
    }

    /// On failure, returns the reason and whether the request may have taken effect.
    async fn send_to(
        &self,
        url: &str,
        method: &Method,
        target: &str,
        body: &Value,
    ) -> Result<(StatusCode, Value), (String, bool)> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{url}{target}"))
            .header(FORWARDED_HEADER, "true");
        request = request
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        if let Some(login) = &self.authorization {
            request = request.header(AUTHORIZATION, login);
        }

        let request = request.body(if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        });

        let response = self
            .client
            .send(request.map_err(|error| (error.to_string(), false))?)
            .await
            .map_err(|error| {
                let may_have_applied = matches!(
                    error.kind,
                    HttpErrorKind::TimedOut | HttpErrorKind::Lost | HttpErrorKind::InvalidResponse
                );
                (error.to_string(), may_have_applied)
            })?;

        let status = response.status();
        let json = serde_json::from_slice::<Value>(response.body()).unwrap_or_default();
        let is_connect_response = if status.is_success() {
            !json.is_null() || response.body().is_empty()
        } else {
            json["error_code"].is_number()
        };

        match status {
            StatusCode::UNAUTHORIZED => Err((
                "it refuses the login; check java.user and java.password".to_owned(),
                false,
            )),
            StatusCode::LOOP_DETECTED => Err((
                "this is a forwarding ottla worker, not a Java worker; correct java.url".to_owned(),
                false,
            )),
            _ if is_rebalance(status, &json) => Ok((StatusCode::CONFLICT, to_conflict_body(json))),
            _ if is_connect_response => Ok((status, json)),
            // A starting worker, or a proxy in front of one, responds like this.
            _ => Err((
                format!("received HTTP {status}, which is not a Kafka Connect response"),
                status.is_server_error(),
            )),
        }
    }

    pub(super) async fn get(&self, target: &str) -> Result<Value, Unavailable> {
        match self.send(&Method::GET, target, &Value::Null).await? {
            (StatusCode::OK, json) => Ok(json),
            (status, _) => Err(Unavailable(format!(
                "Java's worker answers GET {target} with HTTP {status}"
            ))),
        }
    }

    /// Returns a connector's config and tasks. Unlike the connector list, this waits until the
    /// worker has read its configs. The caller must apply a timeout.
    pub(super) async fn info(&self, name: &str) -> Result<Option<Value>, Unavailable> {
        loop {
            match self
                .send(
                    &Method::GET,
                    &format!("/connectors/{}", encode_segment(name)),
                    &Value::Null,
                )
                .await?
            {
                (StatusCode::OK, info) => return Ok(Some(info)),
                (StatusCode::NOT_FOUND, _) => return Ok(None),
                (StatusCode::CONFLICT, _) => sleep(REBALANCE_PAUSE).await,
                (status, _) => {
                    return Err(Unavailable(format!(
                        "Java's worker returned HTTP {status} for connector {name}"
                    )));
                }
            }
        }
    }

    /// Succeeds when the worker has read its configs.
    pub(super) async fn has_started(&self) -> Result<(), Unavailable> {
        self.info("any").await.map(drop)
    }
}
