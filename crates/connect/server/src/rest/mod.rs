//! Kafka Connect's REST API. This file binds its ports and serves them; `api` runs a request.
//!
//! Source: `RestServer`, `ConnectRestServer`, `MirrorRestServer`.

mod api;
mod call;
mod config;
mod connectors;
mod entities;
mod error;
mod flow_metrics;
mod forward;
mod gauges;
mod java;
mod loggers;
mod metrics;
mod plugins;
mod progress;
mod routes;

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request, StatusCode};
use ottla_connect_api::Properties;
use ottla_connect_rest::bodies::NewConnector;
use ottla_connect_rest::encode_segment;
use ottla_security::http as http_client;
use ottla_security::http::HttpClient;
use ottla_service::browsers::AllowedHosts;
use ottla_service::http_server::{self, Api, Limits, Options};
use ottla_service::logins::Users;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::warn;

pub(crate) use self::api::{Backend, RouteScope};
use self::api::{REQUEST_TIMEOUT, Rest};
pub use self::config::is_rest_key;
use self::config::{Endpoint, RestConfig};
pub(crate) use self::flow_metrics::MetricsPort;
use self::forward::Peers;
pub(crate) use self::loggers::set_level;
use crate::herder::LeaderClient;

/// Listeners that are bound but not yet serving, because a herder needs their URL first.
pub(crate) struct BoundListeners {
    usual: ListenerGroup,
    /// `None` if the regular listeners serve `/admin`.
    admin: Option<ListenerGroup>,
    peers: Peers,
}

struct ListenerGroup {
    endpoints: Vec<Endpoint>,
    options: Options,
}

impl ListenerGroup {
    fn new(
        config: &RestConfig<'_>,
        endpoints: Vec<Endpoint>,
        users: Option<&Users>,
    ) -> anyhow::Result<ListenerGroup> {
        const KEY: &str = "rest.advertised.host.name";

        let own = endpoints
            .iter()
            .map(|endpoint| endpoint.host.as_str())
            .chain(config.text(KEY))
            .map(str::to_owned)
            .collect();
        let names = AllowedHosts {
            own,
            key: KEY,
            ..AllowedHosts::default()
        };
        let limits = Limits::with_fd_fraction(4);

        Ok(ListenerGroup {
            endpoints,
            options: Options {
                name: "connect",
                names,
                logins: config.logins(users)?,
                cors: config.cors()?,
                limits,
            },
        })
    }
}

impl BoundListeners {
    /// `properties` must be resolved. `users` is the fallback if they define no users.
    pub(crate) async fn bind(
        properties: &Properties,
        users: Option<&Users>,
    ) -> anyhow::Result<BoundListeners> {
        let config = RestConfig(properties);
        config.check()?;
        let usual = ListenerGroup::new(&config, config.listeners().await?, users)?;
        let admin = config
            .admin_listeners()
            .await?
            .map(|endpoints| ListenerGroup::new(&config, endpoints, users))
            .transpose()?;
        let limits = http_client::Limits {
            response_timeout: REQUEST_TIMEOUT,
            ..Default::default()
        };
        let client = HttpClient::new(config.client_tls(&usual.endpoints)?, limits);
        let peers = Peers {
            client,
            own_url: config.advertised_url(&usual.endpoints)?,
            prefix: String::new(),
        };
        Ok(BoundListeners {
            usual,
            admin,
            peers,
        })
    }

    pub(crate) fn urls(&self) -> String {
        self.usual
            .endpoints
            .iter()
            .map(Endpoint::url)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns the URL for other workers, such as `http://host:8083/`.
    pub(crate) fn advertised_url(&self) -> &str {
        &self.peers.own_url
    }

    /// Returns a client for leader requests. `namespace` is a flow's source and target, or empty.
    pub(crate) fn leader_client(&self, namespace: &[&str]) -> Arc<dyn LeaderClient> {
        let prefix = namespace
            .iter()
            .map(|name| format!("/{}", encode_segment(name)))
            .collect();
        Arc::new(Peers {
            prefix,
            ..self.peers.clone()
        })
    }

    pub(crate) fn serve(self, scope: RouteScope) -> RestServer {
        let stop = watch::Sender::new(());
        let mut servers = JoinSet::new();
        let mut serve = |ListenerGroup { endpoints, options }, scope| {
            let scheme = if endpoints
                .iter()
                .all(|endpoint| endpoint.listener.tls.is_some())
            {
                "https"
            } else {
                "http"
            };

            let is_protected = options.logins.is_some()
                || matches!(scope, RouteScope::Flows(_) | RouteScope::Admin(_));
            for open in endpoints
                .iter()
                .filter(|endpoint| !is_protected && endpoint.needs_login())
            {
                warn!(
                    "{} has no login, so all who reach it can read and write files here; set \
                     authentication.password.file",
                    open.url()
                );
            }

            let api = Arc::new(Rest {
                scope,
                peers: self.peers.clone(),
                scheme,
            });
            let listeners = endpoints
                .into_iter()
                .map(|endpoint| endpoint.listener)
                .collect();
            let mut stopped = stop.subscribe();
            servers.spawn(http_server::serve(
                api.clone(),
                options,
                listeners,
                Box::pin(async move { _ = stopped.changed().await }),
            ));
            api
        };

        let api = match (self.admin, scope) {
            (Some(admin), RouteScope::All(backend)) => {
                serve(admin, RouteScope::Admin(Arc::clone(&backend)));
                serve(self.usual, RouteScope::WithoutAdmin(backend))
            }
            (_, scope) => serve(self.usual, scope),
        };
        RestServer { api, stop, servers }
    }
}

/// The running REST server. Dropping it closes the listeners immediately.
pub(crate) struct RestServer {
    api: Arc<Rest>,
    stop: watch::Sender<()>,
    servers: JoinSet<()>,
}

impl RestServer {
    /// Creates a connector, or replaces its config, as a client would. A follower forwards this.
    pub(crate) async fn store(
        &self,
        connector: &NewConnector,
        exists: bool,
    ) -> Result<(), (StatusCode, String)> {
        let (method, path, body) = match exists {
            true => (
                Method::PUT,
                format!("/connectors/{}/config", encode_segment(&connector.name)),
                serde_json::json!(connector.config),
            ),
            false => (Method::POST, "/connectors".to_owned(), connector.to_json()),
        };

        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(body.to_string()));
        let response = self
            .api
            .answer(request.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?)
            .await;

        if response.status().is_success() {
            Ok(())
        } else {
            Err((response.status(), error::error_message(&response)))
        }
    }

    /// Closes the listeners, and lets in-flight requests finish.
    pub(crate) async fn stop(mut self) {
        drop(self.stop);
        while self.servers.join_next().await.is_some() {}
    }
}
