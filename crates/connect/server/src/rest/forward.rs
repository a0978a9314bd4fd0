//! Forwards user requests, and sends internal requests, to other workers.
//!
//! Source: `HerderRequestHandler`, `RestClient`.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION, USER_AGENT, WWW_AUTHENTICATE};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode};
use ottla_connect_rest::encode_segment;
use ottla_security::http::{HttpClient, HttpError, HttpErrorKind};
use ottla_service::forwarding::{Repeatable, send_to_owner};
use ottla_service::routes::segments;

use super::call::Call;
use super::error::{RestError, Result, empty, error_message};
use crate::herder::{LeaderCall, LeaderClient, LeaderRequest};

pub(super) const SIGNATURE: &str = "x-connect-authorization";
pub(super) const SIGNATURE_ALGORITHM: &str = "x-connect-request-signature-algorithm";

/// How long a replaced worker may take to respond. It exceeds the connect timeout.
const REPLACED_WORKER_GRACE: Duration = Duration::from_secs(11);

#[derive(Clone)]
pub(crate) struct Peers {
    pub(super) client: HttpClient,
    pub(super) own_url: String,
    pub(super) prefix: String,
}

fn request(method: &Method, url: &str, target: &str) -> Builder {
    let builder = Request::builder()
        .method(method)
        .uri(format!("{}{target}", url.trim_end_matches('/')));
    builder
        .header(ACCEPT, "application/json")
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, "kafka-connect")
}

impl Peers {
    /// Forwards a request once.
    pub(super) async fn forward(&self, url: &str, call: &Call<'_>) -> Result<Response<Bytes>> {
        let request = self.forwarded_request(url, call)?;
        relay(url, self.client.send(request).await)
    }

    /// Forwards a request to the leader, or to the owner of a job. Returns `None` if that worker
    /// was `replaced`, and the request must be routed again.
    pub(super) async fn forward_to_owner(
        &self,
        url: &str,
        call: &Call<'_>,
        replaced: impl Future,
    ) -> Result<Option<Response<Bytes>>> {
        let request = self.forwarded_request(url, call)?;
        let repeatable = match *request.method() {
            Method::GET | Method::PUT => Repeatable::Yes,
            _ => Repeatable::No {
                grace: REPLACED_WORKER_GRACE,
            },
        };
        let outcome = send_to_owner(&self.client, &request, repeatable, replaced).await;
        outcome.map(|outcome| relay(url, outcome)).transpose()
    }

    /// Allows up to two hops, because the next worker's view may be stale.
    fn forwarded_request(&self, url: &str, call: &Call<'_>) -> Result<Request<Bytes>> {
        let conflict = |message: String| RestError::Status(StatusCode::CONFLICT, message);
        let may_forward = call.flag("forward")?;
        if may_forward == Some(false) {
            return Err(conflict(
                "Cannot complete request because of a conflicting operation (e.g. worker rebalance)"
                    .to_owned(),
            ));
        }

        self.reject_own_url(url).map_err(conflict)?;
        let uri = call.request.uri();
        let mut query: Vec<&str> = uri
            .query()
            .unwrap_or_default()
            .split_terminator('&')
            .filter(|parameter| !parameter.starts_with("forward="))
            .collect();

        // The first hop allows one more, and the second allows none.
        query.insert(
            0,
            if may_forward.is_none() {
                "forward=true"
            } else {
                "forward=false"
            },
        );

        let mut builder = request(
            call.request.method(),
            url,
            &format!("/{}?{}", segments(uri.path()).join("/"), query.join("&")),
        );

        for name in [AUTHORIZATION.as_str(), SIGNATURE, SIGNATURE_ALGORITHM] {
            if let Some(value) = call.request.headers().get(name) {
                builder = builder.header(name, value);
            }
        }

        with_body(url, builder, call.request.body().clone()).map_err(forwarding_error)
    }

    /// Rejects forwarding to our own URL, which happens if several hosts advertise localhost.
    fn reject_own_url(&self, url: &str) -> std::result::Result<(), String> {
        if url != self.own_url {
            return Ok(());
        }
        Err(format!(
            "The target worker advertises {url}, as this one does. Unless this worker just \
             restarted, give each worker its own listeners or rest.advertised.host.name"
        ))
    }
}

fn with_body(
    url: &str,
    request: Builder,
    body: Bytes,
) -> std::result::Result<Request<Bytes>, String> {
    request
        .body(body)
        .map_err(|_| format!("the other worker advertises {url}, which is not a URL"))
}

/// Turns the outcome of a forwarded request into this worker's response.
fn relay(
    url: &str,
    outcome: std::result::Result<Response<Bytes>, HttpError>,
) -> Result<Response<Bytes>> {
    let (head, body) = outcome
        .map_err(|error| forwarding_error(describe(url, &error)))?
        .into_parts();
    let mut response = empty(head.status).map(|_| body);

    for name in [CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE] {
        response
            .headers_mut()
            .extend(head.headers.get(&name).map(|value| (name, value.clone())));
    }

    Ok(response)
}

fn forwarding_error(cause: String) -> RestError {
    RestError::Status(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("IO Error trying to forward REST request: {cause}"),
    )
}

fn describe(url: &str, error: &HttpError) -> String {
    match error.kind {
        HttpErrorKind::Unreachable => format!(
            "{url}: {error}; if that worker runs, check its listeners and rest.advertised.host.name"
        ),
        HttpErrorKind::TimedOut | HttpErrorKind::Lost => {
            format!("{url}: {error}; the request may still take effect")
        }
        _ => format!("{url}: {error}"),
    }
}

#[async_trait]
impl LeaderClient for Peers {
    async fn send(&self, call: LeaderRequest<'_>) -> std::result::Result<(), String> {
        let (method, resource) = match call.call {
            LeaderCall::TaskConfigs => (Method::POST, "tasks"),
            LeaderCall::Fence => (Method::PUT, "fence"),
        };
        self.reject_own_url(call.leader_url)?;

        let target = format!(
            "{}/connectors/{}/{resource}?forward=false",
            self.prefix,
            encode_segment(call.connector)
        );
        let mut builder = request(&method, call.leader_url, &target);

        if let Some(signature) = &call.signature {
            builder = builder
                .header(SIGNATURE, &signature.authorization)
                .header(SIGNATURE_ALGORITHM, &signature.algorithm);
        }

        let response = self
            .client
            .send(with_body(call.leader_url, builder, call.body)?)
            .await
            .map_err(|error| describe(call.leader_url, &error))?;
        if response.status().is_success() {
            Ok(())
        } else {
            Err(format!("{}: {}", call.leader_url, error_message(&response)))
        }
    }
}
