//! A REST client for Connect and SQL servers, with one user's credentials.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use ottla_security::http::{HttpClient, Instances, Limits};
use ottla_service::caller::MISSING_ACL_ADVICE;
use ottla_service::http_server::LOGIN_PROBE_HEADER;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use crate::fields::str_or_empty;
use crate::problem::{Cause, Problem, Result};
use crate::settings::{Credentials, Service};

const LIMITS: Limits = Limits {
    connect_timeout: Duration::from_secs(5),
    response_timeout: Duration::from_secs(25),
    response_bytes: 16 << 20,
};
const REBALANCE_RETRIES: usize = 25;

pub(crate) struct RestClient {
    name: &'static str,
    instances: Instances,
    authorization: Option<String>,
    checks_logins: OnceCell<()>,
}

/// A handle for mutating requests. Only `Clients` creates it.
pub(crate) struct WriteAccess<'a>(pub(crate) &'a RestClient);

impl WriteAccess<'_> {
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value> {
        self.0.send(method, path, body).await
    }
}

/// A streaming, line-delimited response. Dropping it closes the connection.
pub(crate) struct LineStream {
    body: Incoming,
    rest: Vec<u8>,
}

impl RestClient {
    pub(crate) fn new(
        name: &'static str,
        service: &Service,
        login: Option<&Credentials>,
    ) -> RestClient {
        let authorization = login.map(|login| {
            format!(
                "Basic {}",
                STANDARD.encode(format!("{}:{}", login.user, login.password.expose()))
            )
        });
        RestClient {
            name,
            instances: Instances::new(HttpClient::new(service.tls.clone(), LIMITS), &service.url),
            authorization,
            checks_logins: OnceCell::new(),
        }
    }

    pub(crate) fn url(&self) -> &str {
        self.instances.url()
    }

    /// Fails if the service serves `path` unauthenticated, as every user would get its permissions.
    pub(crate) async fn require_login_at(&self, path: &str) -> Result<()> {
        let probe = || async {
            let request = Request::get(path)
                .header(LOGIN_PROBE_HEADER, "1")
                .body(Bytes::new())
                .map_err(|error| self.unreachable(&error))?;
            match self
                .instances
                .send(request)
                .await
                .map_err(|error| self.unreachable(&error))?
                .status()
            {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Ok(()),
                _ => Err(Cause::Denied
                    .because(format!(
                        "{} asks for no login, so it cannot enforce your permissions",
                        self.name
                    ))
                    .advise("give it a password file with the users who may use it")),
            }
        };

        self.checks_logins.get_or_try_init(probe).await.copied()
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.send(Method::GET, path, None).await
    }

    /// Sends a read-only request that has a body.
    pub(crate) async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        self.send(method, path, Some(body)).await
    }

    fn request(&self, method: Method, path: &str, accept: &str) -> hyper::http::request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(ACCEPT, accept)
            .header(CONTENT_TYPE, "application/json");
        self.authorization.iter().fold(request, |request, login| {
            request.header(AUTHORIZATION, login)
        })
    }

    /// Sends a request and returns the JSON response, or null if it is empty. Retries during a
    /// rebalance.
    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let body = body
            .map(|body| Bytes::from(body.to_string()))
            .unwrap_or_default();
        let mut retries = 0;
        loop {
            let request = self
                .request(method.clone(), path, "application/json")
                .body(body.clone());
            let request = request.map_err(|_| Cause::Invalid.because("the name is too long"))?;
            let response = self
                .instances
                .send(request)
                .await
                .map_err(|error| self.unreachable(&error))?;
            let (status, answer) = (
                response.status(),
                serde_json::from_slice::<Value>(response.body()),
            );
            if status.is_success() && (answer.is_ok() || response.body().is_empty()) {
                return Ok(answer.unwrap_or_default());
            }

            let answer = answer.unwrap_or_default();
            retries += 1;

            // Connect answers 409 both during a rebalance and for a duplicate name.
            let is_rebalancing = status == StatusCode::CONFLICT
                && !str_or_empty(&answer["message"]).contains("already exists");
            if !is_rebalancing || retries > REBALANCE_RETRIES {
                return Err(self.refusal(status, &answer));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    fn unreachable(&self, error: &dyn std::fmt::Display) -> Problem {
        Cause::Unreachable
            .because(format!("{} does not answer at {error}", self.name))
            .advise("start it, or check its address")
    }

    /// Converts an error response to a `Problem`.
    fn refusal(&self, status: StatusCode, answer: &Value) -> Problem {
        match (status.as_u16(), answer["message"].as_str()) {
            (403, Some(message)) if message.contains(MISSING_ACL_ADVICE) => {
                Cause::Denied.because(message)
            }
            (401 | 403, _) => Cause::Denied
                .because(format!("{} does not admit this user", self.name))
                .advise("ask an administrator for credentials for that service"),
            (404, Some(message)) => Cause::NotFound.because(message),
            (400, Some(message)) => Cause::Invalid.because(message),
            (_, Some(message)) => Cause::Failed.because(message),
            (_, None) => Cause::Failed
                .because(format!("{} answers with HTTP {status}", self.url()))
                .advise(format!("check that it is {}", self.name)),
        }
    }

    /// Sends a read-only POST request and streams the response, which may be unbounded.
    pub(crate) async fn stream(
        &self,
        path: &str,
        accept: &str,
        body: &Value,
    ) -> Result<LineStream> {
        let request = self
            .request(Method::POST, path, accept)
            .body(Bytes::from(body.to_string()));
        let response = self
            .instances
            .open(request.map_err(|error| self.unreachable(&error))?)
            .await
            .map_err(|error| self.unreachable(&error))?;
        let (status, body) = (response.status(), response.into_body());

        if status.is_success() {
            return Ok(LineStream {
                body,
                rest: Vec::new(),
            });
        }

        let text = timeout(
            LIMITS.connect_timeout,
            Limited::new(body, 1 << 20).collect(),
        )
        .await
        .ok()
        .and_then(|body| body.ok());

        Err(self.refusal(
            status,
            &text
                .and_then(|text| serde_json::from_slice(&text.to_bytes()).ok())
                .unwrap_or_default(),
        ))
    }
}

impl LineStream {
    /// Returns the next complete lines, or `None` at the end. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        while let Some(frame) = self.body.frame().await {
            let broken = |_| {
                Cause::Unreachable
                    .because("the service closed the response early")
                    .advise("check that the service is still running")
            };
            let Ok(data) = frame.map_err(broken)?.into_data() else {
                continue;
            };

            let before = self.rest.len();
            self.rest.extend_from_slice(&data);
            if let Some(end) = data.iter().rposition(|byte| *byte == b'\n') {
                let rest = self.rest.split_off(before + end + 1);
                return Ok(Some(std::mem::replace(&mut self.rest, rest)));
            }

            if self.rest.len() > LIMITS.response_bytes {
                return Err(Cause::Limit
                    .because("a row is larger than 16 MB")
                    .advise("select fewer columns"));
            }
        }

        Ok(Some(std::mem::take(&mut self.rest)).filter(|rest| !rest.is_empty()))
    }
}
