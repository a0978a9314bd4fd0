//! Routes a REST request, and forwards it to another worker if the herder requires it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderValue, LOCATION};
use hyper::{Method, Request, Response, StatusCode, Uri};
use ottla_connect_core::config::WorkerConfig;
use ottla_connect_core::plugins::Plugins;
use ottla_service::endpoint::{Failure, MonitoredServer, Pending};
use ottla_service::exposition::Format;
use ottla_service::http_server::Api;
use ottla_service::routes::{NoRoute, Rules, list_methods};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::debug;

use super::call::{Call, decoded_segments};
use super::connectors::{self, Connectors};
use super::error::{RestError, Result, error_response, json_response, ok};
use super::forward::Peers;
use super::java::{self, HybridRequest};
use super::routes::{self, Route};
use super::{flow_metrics, loggers, metrics, plugins, progress};
use crate::herder::{Health, Herder};
use crate::java::JavaWorkers;

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) struct Backend {
    pub(crate) herder: Arc<Herder>,
    pub(crate) config: Arc<WorkerConfig>,
    pub(crate) plugins: Arc<Plugins>,
    /// The Java workers that run jar connectors.
    pub(crate) java: Option<Arc<JavaWorkers>>,
    pub(crate) worker_id: String,
    pub(crate) kafka_version: &'static str,
    /// `None` until a broker has answered.
    pub(crate) cluster_id: watch::Receiver<Option<String>>,
}

#[derive(Clone)]
pub(crate) enum RouteScope {
    All(Arc<Backend>),
    WithoutAdmin(Arc<Backend>),
    Admin(Arc<Backend>),
    /// Only MirrorMaker's inter-worker routes, under `/SOURCE/TARGET`.
    Flows(Arc<BTreeMap<(String, String), Arc<Herder>>>),
}

pub(super) struct Rest {
    pub(super) scope: RouteScope,
    pub(super) peers: Peers,
    /// The scheme of the URLs in responses.
    pub(super) scheme: &'static str,
}

impl Rest {
    fn backend(&self) -> Option<&Backend> {
        match &self.scope {
            RouteScope::All(backend)
            | RouteScope::WithoutAdmin(backend)
            | RouteScope::Admin(backend) => Some(backend),
            RouteScope::Flows(_) => None,
        }
    }

    fn healths(&self) -> Vec<Health> {
        match &self.scope {
            RouteScope::Flows(herders) => herders.values().map(|herder| herder.health()).collect(),
            _ => self
                .backend()
                .iter()
                .map(|backend| backend.herder.health())
                .collect(),
        }
    }

    async fn respond(&self, request: &Request<Bytes>) -> Result<Response<Bytes>> {
        let call = Call::new(request)?;
        let timed_out = |_| {
            let state = self
                .unready()
                .map(|state| format!(" {state}"))
                .unwrap_or_default();
            RestError::Status(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("Request timed out.{state}"),
            )
        };

        let mut response = loop {
            let routed = timeout(REQUEST_TIMEOUT, self.route(&call)).await;
            let url = match routed.map_err(timed_out)? {
                Err(RestError::Forward(url)) => url,
                response => break response?,
            };

            let replaced = async {
                match self.backend() {
                    Some(backend) => backend.herder.replaced(&url).await,
                    None => std::future::pending().await,
                }
            };
            if let Some(response) = self.peers.forward_to_owner(&url, &call, replaced).await? {
                break response;
            }
        };

        // Rewrite `Location`, because the client may not be able to reach the responding worker.
        let location = response
            .headers_mut()
            .remove(LOCATION)
            .and_then(|location| Uri::try_from(location.as_bytes()).ok());
        let base = call
            .header("host")
            .map(|host| format!("{}://{host}", self.scheme))
            .unwrap_or_default();
        let location =
            location.and_then(|location| HeaderValue::try_from(base + location.path()).ok());
        response
            .headers_mut()
            .extend(location.map(|location| (LOCATION, location)));
        Ok(response)
    }

    async fn route(&self, call: &Call<'_>) -> Result<Response<Bytes>> {
        let method = call.request.method();
        let path = call.path.iter().map(String::as_str).collect::<Vec<_>>();
        let is_admin = path.first() == Some(&"admin");
        let backend = match (&self.scope, &path[..]) {
            (RouteScope::All(backend), _) => backend,
            (RouteScope::WithoutAdmin(backend), _) if !is_admin => backend,
            (RouteScope::Admin(backend), _) if is_admin => backend,
            (RouteScope::Flows(herders), [source, target, below @ ..]) => {
                let herder = herders.get(&((*source).to_owned(), (*target).to_owned()));
                let herder = herder.ok_or_else(|| {
                    RestError::not_found(format!(
                        "No replication flow exists for {source}->{target}"
                    ))
                })?;
                let Ok(Route::Internal(kind)) =
                    routes::find(method, below).map(|route| route.handler)
                else {
                    return Err(RestError::from_status(StatusCode::NOT_FOUND));
                };
                return connectors::handle_internal_call(herder, call, kind, below[1]).await;
            }
            _ => return Err(RestError::from_status(StatusCode::NOT_FOUND)),
        };

        let route = match routes::find(method, &path) {
            Ok(route) => route,
            Err(NoRoute::Path) => return Err(RestError::from_status(StatusCode::NOT_FOUND)),
            Err(NoRoute::Method(methods)) => {
                return Ok(list_methods(method, &methods, || {
                    error_response(
                        StatusCode::METHOD_NOT_ALLOWED,
                        "HTTP 405 Method Not Allowed",
                    )
                }));
            }
        };

        let herder = &*backend.herder;
        let plugins = &*backend.plugins;
        if let Some(java) = &backend.java {
            let worker = &*backend.config;
            let worker_id = &*backend.worker_id;
            let cluster_id = backend.cluster_id.borrow().clone();
            let hybrid = HybridRequest {
                herder,
                java,
                worker,
                worker_id,
                cluster_id,
                plugins,
                peers: &self.peers,
                call,
            };
            if let Some(response) = Box::pin(hybrid.answer(route.handler)).await? {
                return Ok(response);
            }
        }

        let connectors = Connectors {
            herder,
            worker: &backend.config,
            plugins,
            call,
        };

        match route.handler {
            Route::Root => Ok(root_response(backend).await),
            Route::Health => Ok(health(herder.health())),
            Route::Progress => {
                progress::cluster_progress(herder, &backend.worker_id, &self.peers, call).await
            }
            Route::List => connectors.list().await,
            Route::Create => connectors.create().await,
            Route::Connector(route) => connectors.one(route).await,
            Route::Internal(kind) => {
                connectors::handle_internal_call(herder, call, kind, path[1]).await
            }
            Route::Plugins => plugins::list(plugins, call),
            Route::PluginConfig => plugins::describe(plugins, call),
            Route::Validate => plugins::validate(&backend.config, plugins, herder, call).await,
            Route::Loggers => Ok(loggers::list()),
            Route::Logger => loggers::get(call),
            Route::SetLevel => loggers::put(herder, call).await,
        }
    }
}

async fn root_response(backend: &Backend) -> Response<Bytes> {
    let cluster_id = backend
        .cluster_id
        .clone()
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|id| id.clone());
    let commit = concat!("ottla-", env!("CARGO_PKG_VERSION"));
    ok(&json!({"version": backend.kafka_version, "commit": commit, "kafka_cluster_id": cluster_id}))
}

fn health(health: Health) -> Response<Bytes> {
    let (code, status) = match health {
        Health::Healthy => (StatusCode::OK, "healthy"),
        Health::Starting(_) => (StatusCode::SERVICE_UNAVAILABLE, "starting"),
        Health::Unhealthy(_) => (StatusCode::INTERNAL_SERVER_ERROR, "unhealthy"),
    };
    let message = unhealthy_reason(health).unwrap_or_else(|| {
        "Worker has completed startup and is ready to handle requests.".to_owned()
    });
    json_response(code, &json!({"status": status, "message": message}))
}

fn unhealthy_reason(health: Health) -> Option<String> {
    match health {
        Health::Healthy => None,
        Health::Starting(detail) => Some(format!("Worker is still starting up: {detail}")),
        Health::Unhealthy(detail) => Some(format!(
            "Worker was unable to handle this request and may be unable to handle other requests: \
             {detail}"
        )),
    }
}

impl Api for Rest {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        Box::pin(async move {
            let response = match self.respond(&request).await {
                Ok(response) => response,
                Err(RestError::Status(status, message)) => error_response(status, &message),
                Err(RestError::Forward(url)) => error_response(
                    StatusCode::CONFLICT,
                    &format!("This request must be handled by the worker at {url}"),
                ),
            };
            debug!(
                "{} {}: {}",
                request.method(),
                request.uri(),
                response.status().as_u16()
            );
            response
        })
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        error_response(status, message)
    }

    fn rules(&self, method: &Method, path: &str) -> Option<Rules> {
        // Routing uses the decoded path, so the rule lookup must use it too.
        let path = decoded_segments(path).ok()?;
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        if self.backend().is_some() {
            return routes::find(method, &path).ok().map(|route| route.rules);
        }
        // MirrorMaker flows serve only inter-worker requests and health probes.
        routes::find(method, path.get(2..)?)
            .ok()
            .filter(|route| matches!(route.handler, Route::Internal(_)))
            .map(|route| route.rules)
    }
}

impl MonitoredServer for Rest {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        if let RouteScope::Flows(herders) = &self.scope {
            return Box::pin(std::future::ready(flow_metrics::render_metrics(
                herders, format,
            )));
        }
        let native_metrics = self
            .backend()
            .map(|backend| metrics::render_metrics(&backend.herder, &backend.worker_id, format));
        Box::pin(async move {
            match self.backend() {
                Some(Backend {
                    herder,
                    java: Some(java),
                    ..
                }) => {
                    java::metrics(herder, java, format).await + &native_metrics.unwrap_or_default()
                }
                _ => native_metrics.unwrap_or_default(),
            }
        })
    }

    // A broker outage is not a liveness failure, because the worker reconnects by itself.
    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.healths()
            .iter()
            .any(|health| matches!(health, Health::Starting(_)))
            .then_some("the worker is starting")
    }

    fn unready(&self) -> Option<String> {
        if let RouteScope::Flows(herders) = &self.scope {
            flow_metrics::not_ready_reason(herders)
        } else {
            self.healths().into_iter().find_map(unhealthy_reason)
        }
    }

    fn report(&self, failure: Failure) {
        match failure {
            Failure::Handshake(..) => tracing::info!("{failure}"),
            _ => failure.log(),
        }
    }
}
