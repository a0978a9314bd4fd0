//! Runs a request: checks where it comes from, finds its route, and forwards it if the herder says so.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, LOCATION};
use hyper::{Method, Request, Response, StatusCode, Uri};
use ottla_service::browsers::{Browsers, Stranger};
use ottla_service::endpoint::{Failure, Observed, Pending};
use ottla_service::exposition::Format;
use ottla_service::http_server::Api;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::call::{Call, segments};
use super::connectors::{self, Connectors};
use super::error::{Refusal, Result, ok, with_error, with_json};
use super::forward::Peers;
use super::routes::{self, Route};
use super::{loggers, metrics, plugins};
use crate::config::WorkerConfig;
use crate::herder::{Health, Herder};
use crate::plugins::Plugins;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// What the REST API is the face of.
pub(crate) struct Backend {
    pub(crate) herder: Arc<Herder>,
    pub(crate) config: Arc<WorkerConfig>,
    pub(crate) plugins: Arc<Plugins>,
    /// What statuses call this worker.
    pub(crate) worker_id: String,
    pub(crate) kafka_version: &'static str,
    /// `None` until a broker has answered.
    pub(crate) cluster_id: watch::Receiver<Option<String>>,
}

/// The routes that a port has.
#[derive(Clone)]
pub(crate) enum Scope {
    All(Arc<Backend>),
    WithoutAdmin(Arc<Backend>),
    Admin(Arc<Backend>),
    /// Only the requests between workers, below `/SOURCE/TARGET`, as MirrorMaker needs them.
    Flows(Arc<BTreeMap<(String, String), Arc<Herder>>>),
}

pub(super) struct Rest {
    pub(super) scope: Scope,
    pub(super) peers: Peers,
    pub(super) browsers: Browsers,
    /// The scheme of the URLs in responses.
    pub(super) scheme: &'static str,
}

impl Rest {
    fn backend(&self) -> Option<&Backend> {
        match &self.scope {
            Scope::All(backend) | Scope::WithoutAdmin(backend) | Scope::Admin(backend) => Some(backend),
            Scope::Flows(_) => None,
        }
    }

    fn healths(&self) -> Vec<Health> {
        match &self.scope {
            Scope::Flows(herders) => herders.values().map(|herder| herder.health()).collect(),
            _ => self.backend().iter().map(|backend| backend.herder.health()).collect(),
        }
    }

    /// The server answers `/metrics` without a look at `Host`, so a port that has only that guard
    /// answers it here.
    fn serves_metrics(&self, method: &Method, path: &str) -> bool {
        self.browsers.hosts.is_some() && path == "/metrics" && matches!(*method, Method::GET | Method::HEAD)
    }

    async fn respond(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        self.browsers.check(request.headers()).map_err(|stranger| {
            let message = match stranger {
                Stranger::Origin(origin) => {
                    format!("Pages of {origin} may not use this worker; to allow it, add that to access.control.allow.origin")
                }
                Stranger::Host(host) => {
                    format!("This worker listens on localhost, not on {host}; if a proxy has that name, set rest.advertised.host.name")
                }
            };
            Refusal::Status(StatusCode::FORBIDDEN, message)
        })?;
        let call = Call::new(request)?;
        if self.serves_metrics(request.method(), request.uri().path()) {
            let is_open_metrics = call.header("accept").is_some_and(|accept| accept.contains("application/openmetrics-text"));
            let (format, content_type) = match is_open_metrics {
                true => (Format::OpenMetrics, "application/openmetrics-text; version=1.0.0; charset=utf-8"),
                false => (Format::Text, "text/plain; version=0.0.4; charset=utf-8"),
            };
            let mut response = Response::new(self.metrics(format).await.into());
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            return Ok(response);
        }
        let late = |_| {
            let state = self.unready().map(|state| format!(" {state}")).unwrap_or_default();
            Refusal::Status(StatusCode::INTERNAL_SERVER_ERROR, format!("Request timed out.{state}"))
        };
        let mut response = match timeout(REQUEST_TIMEOUT, self.route(&call)).await.map_err(late)? {
            Err(Refusal::Forward(url)) => self.peers.forward(&url, &call).await?,
            response => response?,
        };
        // The client may not be able to reach the worker that has made the response.
        let location = response.headers_mut().remove(LOCATION).and_then(|location| Uri::try_from(location.as_bytes()).ok());
        let base = call.header("host").map(|host| format!("{}://{host}", self.scheme)).unwrap_or_default();
        let location = location.and_then(|location| HeaderValue::try_from(base + location.path()).ok());
        response.headers_mut().extend(location.map(|location| (LOCATION, location)));
        Ok(response)
    }

    async fn route(&self, call: &Call<'_>) -> Result<Response<Bytes>> {
        let (method, path) = (call.request.method(), call.path.iter().map(String::as_str).collect::<Vec<_>>());
        let is_admin = path.first() == Some(&"admin");
        let backend = match (&self.scope, &path[..]) {
            (Scope::All(backend), _) => backend,
            (Scope::WithoutAdmin(backend), _) if !is_admin => backend,
            (Scope::Admin(backend), _) if is_admin => backend,
            (Scope::Flows(herders), [source, target, below @ ..]) => {
                let herder = herders.get(&((*source).to_owned(), (*target).to_owned()));
                let herder = herder.ok_or_else(|| Refusal::not_found(format!("No replication flow exists for {source}->{target}")))?;
                let Some(Route::Internal(kind)) = routes::find(method, below) else { return Err(Refusal::plain(StatusCode::NOT_FOUND)) };
                return connectors::internal(herder, call, kind, below[1]).await;
            }
            _ => return Err(Refusal::plain(StatusCode::NOT_FOUND)),
        };
        let Some(route) = routes::find(method, &path) else { return list_methods(method, routes::methods(&path)) };
        let (herder, plugins) = (&*backend.herder, &*backend.plugins);
        let connectors = Connectors { herder, plugins, call };
        match route {
            Route::Root => Ok(root(backend).await),
            Route::Health => Ok(health(herder.health())),
            Route::List => connectors.list().await,
            Route::Create => connectors.create().await,
            Route::Connector(route) => connectors.one(route).await,
            Route::Internal(kind) => connectors::internal(herder, call, kind, path[1]).await,
            Route::Plugins => plugins::list(plugins, call),
            Route::PluginConfig => plugins::describe(plugins, call),
            Route::Validate => plugins::validate(&backend.config, plugins, herder, call).await,
            Route::Loggers => Ok(loggers::list()),
            Route::Logger => loggers::get(call),
            Route::SetLevel => loggers::put(herder, call).await,
        }
    }
}

async fn root(backend: &Backend) -> Response<Bytes> {
    let cluster_id = backend.cluster_id.clone().wait_for(Option::is_some).await.ok().and_then(|id| id.clone());
    let commit = concat!("ottla-", env!("CARGO_PKG_VERSION"));
    ok(&json!({"version": backend.kafka_version, "commit": commit, "kafka_cluster_id": cluster_id}))
}

fn health(health: Health) -> Response<Bytes> {
    let (code, status) = match health {
        Health::Healthy => (StatusCode::OK, "healthy"),
        Health::Starting(_) => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
        Health::Unhealthy(_) => (StatusCode::INTERNAL_SERVER_ERROR, "unhealthy"),
    };
    let message = trouble(health).unwrap_or_else(|| "Worker has completed startup and is ready to handle requests.".to_owned());
    with_json(code, &json!({"status": status, "message": message}))
}

fn trouble(health: Health) -> Option<String> {
    match health {
        Health::Healthy => None,
        Health::Starting(detail) => Some(format!("Worker is still starting up: {detail}")),
        Health::Unhealthy(detail) => {
            Some(format!("Worker was unable to handle this request and may be unable to handle other requests: {detail}"))
        }
    }
}

/// Answers OPTIONS, and refuses any other method that the path does not have.
fn list_methods(method: &Method, routes: &[(&str, Route)]) -> Result<Response<Bytes>> {
    if routes.is_empty() {
        return Err(Refusal::plain(StatusCode::NOT_FOUND));
    }
    let methods = routes.iter().map(|(name, _)| if *name == "GET" { "HEAD, GET" } else { name });
    let methods = methods.chain(["OPTIONS"]).collect::<Vec<_>>().join(", ");
    let mut response = with_error(StatusCode::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed");
    if method == Method::OPTIONS {
        response = Response::new(methods.clone().into());
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    }
    response.headers_mut().extend(HeaderValue::from_str(&methods).ok().map(|methods| (ALLOW, methods)));
    Ok(response)
}

impl Api for Rest {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        Box::pin(async move {
            let response = match self.respond(&request).await {
                Ok(response) => response,
                Err(Refusal::Status(status, message)) => with_error(status, &message),
                Err(Refusal::Forward(url)) => with_error(StatusCode::CONFLICT, &format!("The worker at {url} has to handle this")),
            };
            debug!("{} {}: {}", request.method(), request.uri(), response.status().as_u16());
            response
        })
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        with_error(status, message)
    }

    fn is_open(&self, method: &Method, path: &str) -> bool {
        if self.serves_metrics(method, path) {
            return true;
        }
        // The flows have only requests between workers, and the usual probes.
        if self.backend().is_some() { routes::is_open(method, path) } else { segments(path).len() > 2 }
    }
}

impl Observed for Rest {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        let text = self.backend().map(|backend| metrics::text(&backend.herder, &backend.worker_id, format));
        Box::pin(std::future::ready(text.unwrap_or_default()))
    }

    // A worker that has lost its brokers finds them again without a restart.
    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.healths().iter().any(|health| matches!(health, Health::Starting(_))).then_some("the worker is starting")
    }

    fn unready(&self) -> Option<String> {
        self.healths().into_iter().find_map(trouble)
    }

    fn report(&self, failure: Failure) {
        match failure {
            Failure::Accept(error) => warn!("cannot accept a connection: {error}"),
            Failure::Handshake(address, error) => info!("the TLS handshake with {address} has failed: {error}"),
            Failure::Connection(address, error) => debug!("the connection from {address} has ended: {error}"),
            Failure::TooLong(address) | Failure::Silent(address) => debug!("closed the stalled connection from {address}"),
        }
    }
}
