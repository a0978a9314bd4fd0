//! The few requests to the API server of Kubernetes that the chart needs, made as the pod's
//! service account.

use std::sync::Arc;

use anyhow::{Context, Error, bail};
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use ottla_cli::session::Session;
use ottla_security::http::{HttpClient, Limits};
use ottla_security::settings::Settings;
use ottla_security::text_file::read_text;
use ottla_security::tls::ClientTls;
use serde_json::Value;

use super::secret::Secret;

const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

pub(super) struct Api {
    http: HttpClient,
    url: String,
    namespace: String,
}

fn read_account_file(name: &str) -> anyhow::Result<String> {
    let path = format!("{ACCOUNT_DIR}/{name}");
    let text = read_text(path.as_ref()).map_err(Error::msg);
    Ok(text.context(path)?.trim().to_owned())
}

impl Api {
    pub(super) fn in_pod(session: &Session) -> anyhow::Result<Api> {
        let (host, port) = session
            .variable("KUBERNETES_SERVICE_HOST")
            .zip(session.variable("KUBERNETES_SERVICE_PORT"))
            .context("this command runs only in the pods of ottla's Helm chart")?;
        let url = format!("https://{}", ottla_client_core::host_and_port(host, port));

        let trust = [("ssl.ca.location", format!("{ACCOUNT_DIR}/ca.crt"))];
        let tls = ClientTls::new(&Settings::from_iter(trust))?;
        Ok(Api {
            http: HttpClient::new(Some(Arc::new(tls)), Limits::default()),
            url,
            namespace: read_account_file("namespace")?,
        })
    }

    /// Returns the object in the response, or null if a GET finds none.
    async fn send(&self, method: Method, path: &str, body: String) -> anyhow::Result<Value> {
        // The kubelet replaces the token before it expires.
        let token = read_account_file("token")?;
        let request = Request::builder()
            .method(method.clone())
            .uri(format!("{}{path}", self.url))
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(body))?;
        let response = self.http.send(request).await;
        let response = response.with_context(|| self.url.clone())?;

        let status = response.status();
        let object = serde_json::from_slice::<Value>(response.body());
        if status == StatusCode::NOT_FOUND && method == Method::GET {
            return Ok(Value::Null);
        }
        if !status.is_success() {
            let object = object.unwrap_or_default();
            let message = object["message"].as_str().unwrap_or_default();
            bail!("{method} {path}: {status}: {message}");
        }
        object.with_context(|| format!("{method} {path}: the response is malformed"))
    }

    pub(super) async fn node(&self, name: &str) -> anyhow::Result<Value> {
        let path = format!("/api/v1/nodes/{name}");
        self.send(Method::GET, &path, String::new()).await
    }

    pub(super) async fn stateful_set(&self, name: &str) -> anyhow::Result<Value> {
        let namespace = &self.namespace;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}");
        self.send(Method::GET, &path, String::new()).await
    }

    fn secrets_path(&self) -> String {
        format!("/api/v1/namespaces/{}/secrets", self.namespace)
    }

    /// Returns the secret, or an empty one if it does not exist.
    pub(super) async fn secret(&self, name: &str) -> anyhow::Result<Secret> {
        let path = format!("{}/{name}", self.secrets_path());
        let stored = self.send(Method::GET, &path, String::new()).await?;
        Ok(Secret::new(name, stored))
    }

    /// Stores a secret that has changed. Fails if another client has written it since it was read.
    pub(super) async fn save(&self, secret: &mut Secret) -> anyhow::Result<()> {
        if !secret.is_changed {
            return Ok(());
        }
        let (method, path) = if secret.exists() {
            let path = format!("{}/{}", self.secrets_path(), secret.name);
            (Method::PUT, path)
        } else {
            (Method::POST, self.secrets_path())
        };

        secret.object = self.send(method, &path, secret.object.to_string()).await?;
        secret.is_changed = false;
        Ok(())
    }
}
