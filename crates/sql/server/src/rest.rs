//! The routes of the REST interface.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::header::{ALLOW, HeaderValue, LOCATION};
use hyper::{Method, Request, Response, StatusCode};
use ottla_service::caller::{AclOperation, Caller};
use ottla_service::endpoint::{MonitoredServer, Pending};
use ottla_service::exposition::Format;
use ottla_service::http_server::Api;
use ottla_service::routes::{self, CHANGES, MAY_CHANGE, NoRoute, READS, Route, Rules, route};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::api_error::{ApiError, BAD_REQUEST, NOT_FOUND, Result, SHUTTING_DOWN, json_response};
use crate::node::Node;
use crate::session::{check_name, read_body};
use crate::{health, inserts, permissions, select, statements, termination};

#[derive(Clone, Copy)]
enum Handler {
    Statements,
    Query { is_older_route: bool },
    WebSocket,
    Inserts,
    CloseQuery,
    Terminate,
    Root,
    Info,
    HealthCheck,
    ClusterStatus,
    Statuses,
    Status,
    IsValidProperty,
    Metadata,
    ClusterId,
}

const ROUTES: &[Route<Handler>] = &[
    route(
        "POST",
        "query-stream",
        READS,
        Handler::Query {
            is_older_route: false,
        },
    ),
    route(
        "POST",
        "query",
        READS,
        Handler::Query {
            is_older_route: true,
        },
    ),
    route("POST", "ksql", MAY_CHANGE, Handler::Statements),
    route("GET", "ws/query", READS, Handler::WebSocket),
    route(
        "POST",
        "inserts-stream",
        MAY_CHANGE.upload(),
        Handler::Inserts,
    ),
    route("POST", "close-query", CHANGES, Handler::CloseQuery),
    route(
        "POST",
        "ksql/terminate",
        CHANGES.with_required_acl(AclOperation::Alter),
        Handler::Terminate,
    ),
    route("GET", "", READS, Handler::Root),
    route("GET", "info", READS, Handler::Info),
    route(
        "GET",
        "clusterStatus",
        READS.with_required_acl(AclOperation::Describe),
        Handler::ClusterStatus,
    ),
    route(
        "GET",
        "status",
        READS.with_required_acl(AclOperation::Describe),
        Handler::Statuses,
    ),
    route(
        "GET",
        "status/*/**",
        READS.with_required_acl(AclOperation::Describe),
        Handler::Status,
    ),
    route(
        "GET",
        "is_valid_property/*/**",
        READS,
        Handler::IsValidProperty,
    ),
    // Unauthenticated, like in ksqlDB, so that load balancers can call it.
    route("GET", "healthcheck", READS.open(), Handler::HealthCheck),
    route("GET", "v1/metadata", READS.open(), Handler::Metadata),
    route("GET", "v1/metadata/id", READS.open(), Handler::ClusterId),
];

pub(crate) struct Rest {
    pub(crate) node: Arc<Node>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CloseQuery {
    query_id: String,
}

/// Splits a URL path into segments, ignoring trailing slashes.
fn segments(path: &str) -> Vec<&str> {
    routes::segments(path.trim_end_matches('/'))
}

impl Rest {
    async fn respond(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        let node = &self.node;
        let uri = request.uri().clone();
        let caller = Caller::from_request(&request);
        if *node.stopping.borrow() {
            return Err(ApiError::new(SHUTTING_DOWN, "The server is shutting down."));
        }

        let path = segments(uri.path());
        let handler = match routes::find(ROUTES, request.method(), &path) {
            Ok(route) => route.handler,
            Err(NoRoute::Method(methods)) if methods == ["POST"] => {
                let mut response =
                    self.refusal(StatusCode::METHOD_NOT_ALLOWED, "This route takes POST");
                response
                    .headers_mut()
                    .insert(ALLOW, HeaderValue::from_static("POST"));
                return Ok(response);
            }
            Err(_) => return Err(ApiError::new(NOT_FOUND, "Not Found")),
        };

        let operand = || {
            percent_decode_str(&path[1..].join("/"))
                .decode_utf8_lossy()
                .into_owned()
        };

        // Box the other routes' futures, to keep this future small for pull queries.
        let entity = match handler {
            Handler::Query { is_older_route } => {
                return select::handle_http(node, &request, is_older_route).await;
            }
            Handler::WebSocket => return select::handle_websocket(node, &mut request),
            Handler::Inserts => return Box::pin(inserts::stream(node, &mut request)).await,
            Handler::CloseQuery => {
                let CloseQuery { query_id } = read_body(request.body())?;
                let query = node.transients.find(&query_id).ok_or_else(|| {
                    ApiError::new(BAD_REQUEST, format!("No query with id {query_id}"))
                })?;
                permissions::check_owner(&caller, &query)?;
                query.end(Ok(()));
                return Ok(Response::default());
            }
            Handler::Root => {
                let mut response = Response::default();
                *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
                response
                    .headers_mut()
                    .insert(LOCATION, HeaderValue::from_static("/info"));
                return Ok(response);
            }
            Handler::HealthCheck => {
                let health = Box::pin(health::check(node)).await;
                let mut response = json_response(&health);
                *response.status_mut() = if health["isHealthy"] == true {
                    StatusCode::OK
                } else {
                    StatusCode::SERVICE_UNAVAILABLE
                };
                return Ok(response);
            }
            Handler::Statements => {
                Box::pin(statements::handle_request(node, request.body(), caller)).await?
            }
            Handler::Terminate => {
                Box::pin(termination::terminate(node, request.body(), &caller)).await?
            }
            Handler::Info => health::info(node),
            Handler::ClusterStatus => Box::pin(health::cluster_status(node)).await,
            Handler::Statuses => health::statuses(node),
            Handler::Status => health::status(node, &operand())?,
            Handler::IsValidProperty => {
                check_name(&operand(), &node.config).map(|()| true.into())?
            }
            Handler::Metadata => health::metadata(node),
            Handler::ClusterId => health::cluster_id(node),
        };

        Ok(json_response(&entity))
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
        ApiError::from_status(status, message).into_response()
    }

    fn rules(&self, method: &Method, path: &str) -> Option<Rules> {
        routes::find(ROUTES, method, &segments(path))
            .ok()
            .map(|route| route.rules)
    }

    fn streams(&self) -> bool {
        true
    }
}

impl MonitoredServer for Rest {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(health::metrics(&self.node, format))
    }

    /// A broken command topic is not reported: a restart would only stop the running queries.
    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.node
            .stopping
            .borrow()
            .then_some("the server is shutting down")
    }

    fn unready(&self) -> Option<String> {
        let is_running = |id: &str| {
            self.node
                .persistent
                .seen(id)
                .streams
                .is_some_and(|streams| streams.state() == ottla_streams_core::StreamsState::Running)
        };
        let idle = || {
            self.node
                .view()
                .engine
                .queries()
                .find(|query| !is_running(&query.id))
                .map(|query| format!("the query {} is not running", query.id))
        };
        let problem = self.node.commands.progress.borrow().problem.clone();
        problem.or_else(idle)
    }
}
