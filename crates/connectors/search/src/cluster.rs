//! Sends requests to one node of a search cluster, and fails over to the next.

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method};
use ottla_connect_api::{Config, ConnectError, Context, Result};
use ottla_connector_kit::client::{Client, Reply, basic_auth, is_transient};
use ottla_connector_kit::keys::{ConfigResult, problem};
use ottla_connector_kit::retries::Retries;
use ottla_connector_kit::tls::client_tls;
use ottla_connector_kit::url;
use serde_json::Value;

use crate::keys::PROXY;
use crate::settings::Flavor;

/// Bounds the size of a response to `_mget`.
pub(crate) const DOCUMENTS_PER_READ: usize = 100;

pub(crate) struct Cluster {
    client: Client,
    /// The node URLs. The first is the current node.
    urls: Vec<String>,
    headers: HeaderMap,
    compresses: bool,
    pub(crate) retries: Retries,
    pub(crate) context: Context,
}

impl Cluster {
    pub(crate) fn new(
        config: &Config,
        original: Flavor,
        context: Context,
    ) -> ConfigResult<Cluster> {
        let urls: Result<Vec<String>, _> = config
            .list("connection.url")
            .iter()
            .map(|text| url::parse_base(text))
            .collect();
        let mut urls = urls.map_err(|reason| problem("connection.url", reason))?;

        if urls.is_empty() {
            return Err(problem(
                "connection.url",
                "expected a URL such as http://localhost:9200",
            ));
        }

        let is_confluent = original == Flavor::Confluent;
        if is_confluent
            && config.string("elastic.security.protocol") == "SSL"
            && urls.iter().any(|url| !url.starts_with("https"))
        {
            return Err(problem(
                "connection.url",
                "with elastic.security.protocol=SSL each URL must begin with https://",
            ));
        }

        // Spread the tasks across the nodes.
        let first = context.task.unwrap_or(0) as usize % urls.len();
        urls.rotate_left(first);

        let mut headers = HeaderMap::new();
        match (
            config.optional("connection.username"),
            config.optional("connection.password"),
        ) {
            (Some(user), Some(password)) => {
                _ = headers.insert(AUTHORIZATION, basic_auth(user, password))
            }
            (None, None) => {}
            _ => {
                return Err(problem(
                    "connection.password",
                    "set it together with connection.username",
                ));
            }
        }

        let tls = client_tls(
            config,
            if is_confluent {
                "elastic.https."
            } else {
                "connection."
            },
            &[],
        )?;

        Ok(Cluster {
            client: Client::new(
                PROXY.read(config)?,
                tls,
                config.millis("connection.timeout.ms"),
                config.millis("read.timeout.ms"),
            ),
            // Allow enough retries to try every node.
            retries: Retries::new(
                config.count("max.retries").max(urls.len() - 1),
                config.millis("retry.backoff.ms"),
            ),
            urls,
            headers,
            compresses: is_confluent && config.boolean("connection.compression"),
            context,
        })
    }

    /// Verifies the address and password. A user may be allowed to write but not read the version.
    pub(crate) async fn check_login(&mut self) -> Result<()> {
        let reply = self.call(Method::GET, "/", None).await?;
        if reply.status.is_success() || reply.status == 403 {
            Ok(())
        } else {
            Err(response_error(&reply))
        }
    }

    /// Sends JSON, and retries on transient failures.
    pub(crate) async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Reply> {
        self.send(
            method,
            path,
            "application/json",
            body.map(Value::to_string).unwrap_or_default().into_bytes(),
        )
        .await
    }

    /// Sends a request, moving on to the next node after each transient failure.
    pub(crate) async fn send(
        &mut self,
        method: Method,
        path: &str,
        content_type: &'static str,
        mut body: Vec<u8>,
    ) -> Result<Reply> {
        let mut headers = self.headers.clone();
        if !body.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            if self.compresses {
                headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
                body = tokio::task::spawn_blocking(move || gzip(&body))
                    .await
                    .map_err(ConnectError::failed)?;
            }
        }

        let body = Bytes::from(body);
        let mut retries = self.retries;
        loop {
            let (error, retry_after) = match self
                .client
                .send(
                    method.clone(),
                    &format!("{}{path}", self.urls[0]),
                    headers.clone(),
                    body.clone(),
                )
                .await
            {
                Ok(reply) if is_transient(reply.status.as_u16()) => {
                    (response_error(&reply), reply.retry_after())
                }
                Ok(reply) => return Ok(reply),
                Err(error) => (error, None),
            };

            self.urls.rotate_left(1);
            retries.after(error, retry_after, &self.context).await?;
        }
    }
}

fn gzip(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(body)
        .and_then(|()| encoder.finish())
        .expect("a vector takes any write")
}

/// Returns the error for a request that failed entirely.
pub(crate) fn response_error(reply: &Reply) -> ConnectError {
    reply.error(
        &format_server_error(&reply.json()["error"]),
        "connection.username and connection.password",
    )
}

pub(crate) fn format_server_error(error: &Value) -> String {
    let parts = [
        error,
        &error["type"],
        &error["reason"],
        &error["caused_by"]["reason"],
    ];
    parts
        .into_iter()
        .filter_map(Value::as_str)
        .collect::<Vec<_>>()
        .join(": ")
}
