//! The routes of the REST interface.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::header::{ALLOW, HeaderValue, LOCATION};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use ottla_service::browsers::{Browsers, Stranger};
use ottla_service::endpoint::{Failure, Observed, Pending};
use ottla_service::exposition::Format;
use ottla_service::http_server::Api;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value;
use tracing::{debug, warn};

use crate::node::Node;
use crate::refusal::{BAD_REQUEST, FORBIDDEN, NOT_FOUND, Refusal, Result, SHUTTING_DOWN, json_response};
use crate::session::{check_name, read_body};
use crate::{health, inserts, select, statements, termination};

const POSTED: [&str; 6] = ["/ksql", "/query", "/query-stream", "/inserts-stream", "/close-query", "/ksql/terminate"];

pub(crate) struct Rest {
    pub(crate) node: Arc<Node>,
    pub(crate) browsers: Browsers,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CloseQuery {
    query_id: String,
}

/// A slash at the end makes no difference.
fn route_of(path: &str) -> &str {
    path.trim_end_matches('/')
}

impl Rest {
    fn check_browser(&self, headers: &HeaderMap) -> Result<()> {
        self.browsers.check(headers).map_err(|stranger| {
            let message = match stranger {
                Stranger::Origin(origin) => {
                    format!("Pages of {origin} may not use this server; to allow it, add that to access.control.allow.origin")
                }
                Stranger::Host(host) => format!("This server listens on localhost, not on {host}; if a proxy has that name, set host.name"),
            };
            Refusal::new(FORBIDDEN, message)
        })
    }

    async fn respond(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        self.check_browser(request.headers())?;
        let (node, uri) = (&self.node, request.uri().clone());
        if *node.stopping.borrow() {
            return Err(Refusal::new(SHUTTING_DOWN, "The server is shutting down."));
        }
        let path = route_of(uri.path());
        let is_posted = POSTED.contains(&path);
        if is_posted != (request.method() == Method::POST) || !matches!(*request.method(), Method::POST | Method::GET | Method::HEAD) {
            if !is_posted {
                return Err(Refusal::new(NOT_FOUND, "Not Found"));
            }
            let mut response = self.refusal(StatusCode::METHOD_NOT_ALLOWED, "This route takes POST");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            return Ok(response);
        }
        match path {
            "/query" | "/query-stream" => select::over_http(node, &request, path == "/query").await,
            "/ws/query" => select::over_websocket(node, &mut request),
            "/inserts-stream" => Box::pin(inserts::stream(node, &mut request)).await,
            "/close-query" => {
                let CloseQuery { query_id } = read_body(request.body())?;
                node.transients
                    .find(&query_id)
                    .ok_or_else(|| Refusal::new(BAD_REQUEST, format!("No query with id {query_id}")))?
                    .end(Ok(()));
                Ok(Response::default())
            }
            "" => {
                let mut response = Response::default();
                *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
                response.headers_mut().insert(LOCATION, HeaderValue::from_static("/info"));
                Ok(response)
            }
            "/healthcheck" => {
                let health = Box::pin(health::check(node)).await;
                let mut response = json_response(&health);
                *response.status_mut() = if health["isHealthy"] == true { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
                Ok(response)
            }
            _ => Box::pin(self.entity(path, request.body())).await.map(|entity| json_response(&entity)),
        }
    }

    async fn entity(&self, path: &str, body: &[u8]) -> Result<Value> {
        let node = &self.node;
        let below = |folder| path.strip_prefix(folder).map(|rest| percent_decode_str(rest).decode_utf8_lossy());
        if let Some(id) = below("/status/") {
            return health::status(node, &id);
        }
        if let Some(name) = below("/is_valid_property/") {
            return check_name(&name, &node.config).map(|()| true.into());
        }
        Ok(match path {
            "/ksql" => statements::answer(node, body).await?,
            "/ksql/terminate" => termination::terminate(node, body).await?,
            "/info" => health::info(node),
            "/clusterStatus" => health::cluster_status(node).await,
            "/status" => health::statuses(node),
            "/v1/metadata" => health::metadata(node),
            "/v1/metadata/id" => health::cluster_id(node),
            _ => return Err(Refusal::new(NOT_FOUND, "Not Found")),
        })
    }
}

impl Api for Rest {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        Box::pin(async {
            self.respond(request).await.unwrap_or_else(|refusal| {
                self.node.counts.refusals.fetch_add(1, Ordering::Relaxed);
                refusal.into_response()
            })
        })
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        Refusal::of_status(status, message).into_response()
    }

    /// As in ksqlDB, a load balancer needs no login.
    fn is_open(&self, method: &Method, path: &str) -> bool {
        method == Method::GET && matches!(path, "/healthcheck" | "/v1/metadata" | "/v1/metadata/id")
    }

    fn turns_away(&self, headers: &HeaderMap) -> Option<Response<Bytes>> {
        self.check_browser(headers).err().map(Refusal::into_response)
    }

    fn streams(&self) -> bool {
        true
    }

    fn reads_body_itself(&self, method: &Method, path: &str) -> bool {
        method == Method::POST && route_of(path) == "/inserts-stream"
    }

    fn only_reads(&self, path: &str) -> bool {
        matches!(route_of(path), "/query" | "/query-stream")
    }
}

impl Observed for Rest {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(async move { health::metrics(&self.node, format) })
    }

    /// A restart would not mend the command topic, and would end the queries that still run.
    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.node.stopping.borrow().then_some("the server is shutting down")
    }

    fn unready(&self) -> Option<String> {
        let is_at_work =
            |id: &str| self.node.persistent.seen(id).streams.is_some_and(|it| it.state() == ottla_streams::StreamsState::Running);
        let idle = || {
            self.node
                .view()
                .engine
                .queries()
                .find(|query| !is_at_work(&query.id))
                .map(|query| format!("the query {} is not at work", query.id))
        };
        let trouble = self.node.commands.progress.borrow().trouble.clone();
        trouble.or_else(idle)
    }

    fn report(&self, failure: Failure) {
        match failure {
            Failure::Accept(error) => warn!("Cannot accept a connection: {error}"),
            failure => debug!("A connection has ended: {failure:?}"),
        }
    }
}
