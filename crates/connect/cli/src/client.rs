//! Calls the REST API of a worker, ours or Apache's.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use ottla_cli::connect::{Connection, properties_file};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::{error_code, profile, secret};
use ottla_connect_api::Properties;
use ottla_connect_rest::{DEFAULT_PORT, encode_segment};
use ottla_security::http::{HttpClient, HttpErrorKind, Instances, Limits, split_urls};
use ottla_security::tls::ClientTls;
use ottla_wire::common::suggest::closest;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::Value;
use tokio::time::{Instant, sleep};

/// Longer than the worker's own 90-second timeout, so that its error message arrives.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(100);
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

pub(crate) struct Client {
    workers: Instances,
    is_default: bool,
    authorization: Option<String>,
    max_wait: Duration,
}

/// Returns the REST path of a connector or one of its subresources.
pub(crate) fn connector_path(connector: &str, below: &str) -> String {
    format!("/connectors/{}{below}", encode_segment(connector))
}

/// Returns the path of a connector's `resource` that selects some tables, or all if there are none.
pub(crate) fn tables_path(connector: &str, resource: &str, tables: &[String]) -> String {
    let query = tables
        .iter()
        .map(|table| format!("table={}", encode_segment(table)));
    connector_path(
        connector,
        &format!("/{resource}?{}", Vec::from_iter(query).join("&")),
    )
}

pub(crate) fn json_str(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn json_array(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// How to reach a worker, as far as the command line says.
pub(crate) struct WorkerAccess<'a> {
    pub(crate) url: Option<&'a str>,
    /// The user, and the file with the password.
    pub(crate) login: Option<(&'a str, &'a str)>,
    pub(crate) ca_file: Option<&'a str>,
    pub(crate) tls_file: Option<&'a str>,
    /// The flags with which a suggested command names the same client file.
    pub(crate) client_file_flags: String,
    /// The flags with which a suggested command presents the same credentials.
    pub(crate) credential_flags: String,
}

impl Client {
    pub(crate) fn new(
        session: &mut Session,
        connection: &Connection,
        access: &WorkerAccess<'_>,
    ) -> anyhow::Result<Client> {
        let given = access.url.or(session.variable("KAFKA_CONNECT_URL"));
        let profile_service = match given {
            // A named worker does not depend on a usable profile.
            Some(url) => profile::service(session, connection, "connect")
                .ok()
                .flatten()
                .filter(|service| service.is_at(url)),
            None => profile::service(session, connection, "connect")?,
        };

        let given = given
            .map(str::to_owned)
            .or_else(|| Some(profile_service.as_ref()?.url.clone()));
        let mut tls: Properties = profile_service
            .as_ref()
            .map(|service| service.tls())
            .transpose()?
            .unwrap_or_default();
        if let Some(path) = access.tls_file {
            tls = properties_file(session, path)?;
        }

        if let Some(path) = access.ca_file {
            tls.retain(|key, _| !key.starts_with("ssl.truststore."));
            tls.extend(
                [("location", path), ("type", "PEM")]
                    .map(|(key, value)| (format!("ssl.truststore.{key}"), value.to_owned())),
            );
        }

        let scheme = if tls.is_empty() { "http" } else { "https" };
        let local = format!("localhost:{DEFAULT_PORT}");
        let url = profile::service_urls(
            given.as_deref().unwrap_or(&local),
            scheme,
            "worker",
            "--password-file",
        )?;

        if !tls.is_empty()
            && !split_urls(&url)
                .iter()
                .all(|url| url.starts_with("https://"))
        {
            return Err(
                Usage::new("--ca and --tls-config need a URL that begins with https://").into(),
            );
        }

        let mut address = profile::service_flag(session, profile_service.as_ref(), "url", &url);
        if profile_service
            .as_ref()
            .is_some_and(|service| service.profile.is_none())
        {
            address += &access.client_file_flags;
        }

        session.suggestions.lock().connect = address + &access.credential_flags;

        let login = match access.login {
            None => profile_service
                .map(|service| service.login())
                .transpose()?
                .flatten(),
            Some((user, path)) => Some((user.to_owned(), secret::from_file(path)?)),
        };

        let authorization = login.map(|(user, password)| {
            format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
        });
        let tls = (!tls.is_empty())
            .then(|| ClientTls::new(&tls.into_iter().collect()))
            .transpose()?
            .map(Arc::new);
        let limit = session.wait_limit();
        let default_limits = Limits::default();
        let limits = Limits {
            connect_timeout: limit.unwrap_or(default_limits.connect_timeout),
            response_timeout: limit.unwrap_or(RESPONSE_TIMEOUT),
            ..default_limits
        };
        session.set_cluster(Some(&url));

        let max_wait = limit.unwrap_or(REBALANCE_TIMEOUT);
        Ok(Client {
            workers: Instances::new(HttpClient::new(tls, limits), &url),
            is_default: given.is_none(),
            authorization,
            max_wait,
        })
    }

    /// Returns the base URL of the worker that responded last.
    pub(crate) fn url(&self) -> &str {
        self.workers.url()
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.ask(Method::GET, path, None).await
    }

    /// Returns `None` if the resource does not exist.
    pub(crate) async fn find(&self, path: &str) -> Result<Option<Value>, Failure> {
        match self.send(Method::GET, path, None).await? {
            (StatusCode::NOT_FOUND, body) if body["error_code"] == 404 => Ok(None),
            (status, body) => self.check_status(status, body).map(Some),
        }
    }

    /// Returns the name, config, tasks and type of a connector that must exist.
    pub(crate) async fn connector(&self, name: &str) -> Result<Value, Failure> {
        self.connector_part(name, "").await
    }

    /// Like [`Client::connector`], but returns the status if the user may not read configs. That
    /// has the name, tasks and type too.
    pub(crate) async fn connector_summary(&self, name: &str) -> Result<Value, Failure> {
        match self
            .send(Method::GET, &connector_path(name, ""), None)
            .await?
        {
            (StatusCode::FORBIDDEN, _) => self.connector_part(name, "/status").await,
            (StatusCode::NOT_FOUND, _) => self.connector(name).await,
            (status, body) => self.check_status(status, body),
        }
    }

    async fn connector_part(&self, name: &str, below: &str) -> Result<Value, Failure> {
        if let Some(info) = self.find(&connector_path(name, below)).await? {
            return Ok(info);
        }
        let names = self.get("/connectors").await?;
        if !below.is_empty() && json_array(&names).iter().any(|known| known == name) {
            // No worker has started the connector yet.
            return Ok(serde_json::json!({"name": name}));
        }
        let near = closest(name, json_array(&names).iter().map(json_str))
            .map(|near| format!("did you mean '{near}'?"));
        let advice = near.unwrap_or_else(|| "'ottla connect status' lists them".to_owned());
        Err(
            Failure::new(format!("{} has no connector '{name}'", self.url()))
                .with_code(ErrorCode::ResourceNotFound)
                .advise(advice),
        )
    }

    /// Sends a request and returns the response body. Fails on an error status.
    pub(crate) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Failure> {
        let (status, body) = self.send(method, path, body).await?;
        self.check_status(status, body)
    }

    fn check_status(&self, status: StatusCode, body: Value) -> Result<Value, Failure> {
        let failure = match (status, body["message"].as_str()) {
            _ if status.is_success() => return Ok(body),
            (StatusCode::UNAUTHORIZED, _) if self.authorization.is_some() => {
                Failure::new(format!("{} refuses the login", self.url()))
            }
            (StatusCode::UNAUTHORIZED, _) => Failure::new(format!("{} needs a login", self.url()))
                .advise("give --user USER and --password-file FILE"),
            (_, Some(message)) => Failure::new(message.lines().collect::<Vec<_>>().join(" ")),
            (_, None) => return Err(self.not_connect_error(status)),
        };

        Err(match status {
            StatusCode::UNAUTHORIZED => error_code::AUTHENTICATION_FAILED.attach(failure),
            StatusCode::FORBIDDEN => error_code::AUTHORIZATION_FAILED.attach(failure),
            StatusCode::NOT_FOUND => failure.with_code(ErrorCode::ResourceNotFound),
            _ => failure,
        })
    }

    fn not_connect_error(&self, status: StatusCode) -> Failure {
        Failure::new(format!(
            "{} returned HTTP {status}, which is not a Kafka Connect response",
            self.url()
        ))
        .advise("check --url")
    }

    /// Sends a request, and retries it if a rebalance prevented it from taking effect.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Value), Failure> {
        let began = Instant::now();
        loop {
            let mut request = Request::builder().method(&method).uri(path);
            request = request
                .header(ACCEPT, "application/json")
                .header(CONTENT_TYPE, "application/json");
            if let Some(login) = &self.authorization {
                request = request.header(AUTHORIZATION, login);
            }

            let request = request.body(
                body.map(|body| Bytes::from(body.to_string()))
                    .unwrap_or_default(),
            );
            let request =
                request.map_err(|_| Failure::new(format!("{path} is not a valid path")))?;

            let response = self.workers.send(request).await.map_err(|error| {
                let failure = Failure::new(error.message);
                let failure = match error.kind {
                    HttpErrorKind::Unreachable | HttpErrorKind::Lost => {
                        error_code::CONNECTION_FAILED.attach(failure)
                    }
                    HttpErrorKind::Tls => error_code::TLS_HANDSHAKE_FAILED.attach(failure),
                    HttpErrorKind::TimedOut => failure.with_code(ErrorCode::RequestTimedOut),
                    _ => failure,
                };

                match error.kind {
                    HttpErrorKind::Unreachable if self.is_default => {
                        failure.advise("name a worker with --url, or run 'ottla connect'")
                    }
                    HttpErrorKind::TimedOut | HttpErrorKind::Lost if !method.is_safe() => {
                        failure.advise("the change may still take effect")
                    }
                    _ => failure,
                }
            })?;

            let (status, body) = (
                response.status(),
                serde_json::from_slice::<Value>(response.body()),
            );
            if status.is_success() && body.is_err() && !response.body().is_empty() {
                return Err(self.not_connect_error(status));
            }

            let body = body.unwrap_or_default();

            // Kafka 4 answers some reads during a rebalance with 500.
            let is_conflict = status == StatusCode::CONFLICT
                || json_str(&body["message"]).ends_with("a rebalance is expected");
            if !is_conflict
                || json_str(&body["message"]).contains("already exists")
                || began.elapsed() >= self.max_wait
            {
                return Ok((status, body));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    pub(crate) async fn supports_ledgers(&self, connector: &str) -> Result<bool, Failure> {
        self.has_route(&connector_path(connector, "/ledger")).await
    }

    /// Returns whether the worker has this write endpoint, by probing it with the wrong method.
    pub(crate) async fn has_route(&self, path: &str) -> Result<bool, Failure> {
        Ok(self.send(Method::GET, path, None).await?.0 == StatusCode::METHOD_NOT_ALLOWED)
    }

    pub(crate) async fn cluster_id(&self) -> Result<String, Failure> {
        Ok(json_str(&self.get("/").await?["kafka_cluster_id"]).to_owned())
    }

    /// Fails if the worker's Kafka cluster id differs from `id`.
    pub(crate) async fn check_cluster(&self, id: Option<&str>) -> Result<(), Failure> {
        let own = self.cluster_id().await?;
        if id == Some(own.as_str()) {
            return Ok(());
        }
        let message = format!(
            "{} uses the cluster {own}, but these brokers belong to {}",
            self.url(),
            id.unwrap_or("another")
        );
        Err(Failure::new(message).advise("pass the worker's brokers with --bootstrap-server"))
    }
}
