//! An HTTP client that classifies failures as Connect error kinds.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{HeaderMap, Method, Request, StatusCode};
use ottla_connect_api::{ConnectError, Result};
use ottla_security::http::{HttpClient, Limits, Proxy, parse_date};
use ottla_security::tls::ClientTls;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::Value;

use crate::url;

#[derive(Clone)]
pub struct Client(HttpClient);

pub struct Reply {
    pub server: String,
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Client {
    pub fn new(
        proxy: Option<Proxy>,
        tls: Option<Arc<ClientTls>>,
        connect_timeout: Duration,
        response_timeout: Duration,
    ) -> Client {
        Client(HttpClient::with_proxy(
            proxy,
            tls,
            Limits {
                connect_timeout,
                response_timeout,
                ..Limits::default()
            },
        ))
    }

    /// Sends a request once. Connection failures and timeouts are retriable.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<Reply> {
        let url = url::parse(url).map_err(ConnectError::failed)?;
        let server = url::server(&url);
        headers
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(concat!(
                "ottla/",
                env!("CARGO_PKG_VERSION")
            )));

        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = url;
        *request.headers_mut() = headers;

        match self.0.send(request).await {
            Ok(response) => {
                let (head, body) = response.into_parts();
                Ok(Reply {
                    server,
                    status: head.status,
                    headers: head.headers,
                    body,
                })
            }
            Err(error) if error.kind.may_pass() => {
                Err(ConnectError::retriable(format!("{server}: {error}")))
            }
            Err(error) => Err(ConnectError::failed(format!("{server}: {error}"))),
        }
    }
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the body, or null if it is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub fn retry_after(&self) -> Option<Duration> {
        let text = self.header(RETRY_AFTER.as_str())?;
        // Prefer the server's clock, because the worker's may differ.
        let now = self
            .header("date")
            .and_then(parse_date)
            .unwrap_or_else(SystemTime::now);
        text.parse()
            .ok()
            .map(Duration::from_secs)
            .or_else(|| parse_date(text)?.duration_since(now).ok())
    }

    /// Describes the response for an error message. `detail` is the server's explanation.
    pub fn describe(&self, detail: &str) -> String {
        let Reply { server, status, .. } = self;
        match escaped_excerpt(detail.trim()).as_str() {
            _ if status.is_redirection() && detail.is_empty() => {
                format!("{server} answered {status}, and redirects are not followed")
            }
            "" => format!("{server} answered {status}"),
            detail => format!("{server} answered {status}: {detail}"),
        }
    }

    /// Returns the error for a status not caused by a record. `login` names the credential keys.
    pub fn error(&self, detail: &str, login: &str) -> ConnectError {
        let message = self.describe(detail);
        match self.status.as_u16() {
            status if is_transient(status) => ConnectError::retriable(message),
            401 => ConnectError::failed(format!("{message}; check {login}")).with_slow_restart(),
            407 => ConnectError::failed(format!("{message}; check the proxy's user and password"))
                .with_slow_restart(),
            403 => ConnectError::failed(format!(
                "{message}; check {login}, and the rights of that login"
            )),
            _ => ConnectError::failed(message),
        }
    }
}

pub fn is_transient(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..)
}

pub fn basic_auth(user: &str, password: &str) -> HeaderValue {
    HeaderValue::from_str(&format!(
        "Basic {}",
        STANDARD.encode(format!("{user}:{password}"))
    ))
    .expect("Base64 is valid in a header")
}

/// Returns an `Authorization` header value for a bearer token.
pub fn bearer(token: &str) -> Result<HeaderValue> {
    HeaderValue::from_str(&format!("Bearer {token}"))
        .map_err(|_| ConnectError::failed("the access token cannot be sent in a header"))
}
