//! Fetches keys, tokens or credentials over HTTP, with size limits, timeouts and retries.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Request, StatusCode, Uri, header};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::text;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::client::{HttpClient, Limits};
use super::connector::{Connector, ProxyMode, proxy_from_env};
use super::error::HttpErrorKind;
use super::url::{authority, host_and_port, is_secure};
use crate::quote::quote;
use crate::renewal::FetchFuture;
use crate::tls::ClientTls;

const MAX_BODY_BYTES: usize = 1 << 20;

pub(crate) const FORM_TYPE: &str = "application/x-www-form-urlencoded";

const ANSWERED: &str = "the server answered";

/// An `http:` or `https:` URL, and how to reach it.
pub(crate) struct Endpoint {
    pub(crate) url: Uri,
    /// The TLS config, or `None` for `http:` URLs.
    pub(crate) tls: Option<Arc<ClientTls>>,
    /// The hint in TLS errors on how to configure another CA.
    pub(crate) tls_advice: &'static str,
    pub(crate) accept: Option<&'static str>,
    pub(crate) retry_policy: RetryPolicy,
    /// Extracts the parts of an error body that are safe to show. The rest may echo secrets.
    pub(crate) explain: fn(&str) -> Vec<String>,
}

#[derive(Clone, Copy)]
pub(crate) struct RetryPolicy {
    pub(crate) connect_timeout: Duration,
    pub(crate) read_timeout: Duration,
    pub(crate) first_backoff: Duration,
    pub(crate) max_backoff: Duration,
    pub(crate) max_retries: u32,
    /// How long to keep retrying, measured from the first attempt.
    pub(crate) retry_for: Duration,
}

/// The content of a request. The values are already encoded.
#[derive(Clone, Default)]
pub(crate) struct Form {
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) fields: Vec<(&'static str, String)>,
}

impl Form {
    pub(crate) fn body(&self) -> String {
        self.fields
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect::<Vec<_>>()
            .join("&")
    }
}

impl Endpoint {
    /// POSTs `form`, or sends a GET if it has no fields, and returns the body. Retries transient
    /// failures.
    ///
    /// The future is boxed, because otherwise each crate that awaits it would compile hyper's
    /// client.
    #[inline(never)]
    pub(crate) fn fetch<'a>(&'a self, form: &'a Form) -> FetchFuture<'a, String> {
        Box::pin(self.fetch_with_retries(form))
    }

    pub(crate) fn has_proxy(&self) -> bool {
        proxy_from_env(&self.url).is_ok_and(|proxy| proxy.is_some())
    }

    async fn fetch_with_retries(&self, form: &Form) -> Result<String, String> {
        let began = Instant::now();
        let mut failures = 0;
        let RetryPolicy {
            first_backoff,
            max_backoff,
            max_retries,
            retry_for,
            ..
        } = self.retry_policy;

        loop {
            let Failure { problem, may_pass } = match self.attempt(form).await {
                Ok((status, body)) if status.is_success() => return Ok(body),
                Ok((status, body)) => self.status_error(status, &body),
                Err(failure) => failure,
            };
            let pause = Backoff::new(first_backoff, max_backoff).exact(failures);
            if !may_pass || failures == max_retries || began.elapsed() + pause > retry_for {
                return Err(format!("{self}: {problem}"));
            }
            sleep(pause).await;
            failures += 1;
        }
    }

    /// Makes one attempt with a fresh client, since attempts may be hours apart or on other
    /// runtimes.
    async fn attempt(&self, form: &Form) -> Result<(StatusCode, String), Failure> {
        let request = self.request(form).map_err(|error| Failure {
            problem: error.to_string(),
            may_pass: false,
        })?;
        let RetryPolicy {
            connect_timeout,
            read_timeout,
            ..
        } = self.retry_policy;
        let connector = Connector {
            tls: Mutex::new(self.tls.clone()),
            tls_advice: Some(self.tls_advice),
            way: ProxyMode::OfEnvironment,
            connect_timeout,
            handshake_timeout: Some(read_timeout),
        };

        let client = HttpClient::from_connector(
            connector,
            Limits {
                connect_timeout,
                response_timeout: read_timeout,
                response_bytes: MAX_BODY_BYTES,
            },
        );

        let response = client.send(request).await.map_err(|error| Failure {
            may_pass: error.kind.may_pass(),
            problem: error.message,
        })?;
        Ok((
            response.status(),
            text::decode_lossy(response.body()).into_owned(),
        ))
    }

    fn request(&self, form: &Form) -> hyper::http::Result<Request<Bytes>> {
        let mut request = Request::get(&self.url)
            .header(header::USER_AGENT, "ottla")
            .header(header::CACHE_CONTROL, "no-cache");
        if let Some(accept) = self.accept {
            request = request.header(header::ACCEPT, accept);
        }
        for (name, value) in &form.headers {
            request = request.header(*name, value);
        }

        if form.fields.is_empty() {
            return request.body(Bytes::new());
        }
        request
            .method(Method::POST)
            .header(header::CONTENT_TYPE, FORM_TYPE)
            .body(form.body().into())
    }

    fn status_error(&self, status: StatusCode, body: &str) -> Failure {
        let mut parts = vec![format!("{ANSWERED} {status}")];
        parts.extend((self.explain)(body).iter().map(|part| quote(part)));
        parts.extend(
            status
                .is_redirection()
                .then(|| "use the URL that it redirects to".to_owned()),
        );

        // Without a tunnel, these statuses may be the proxy's own.
        let mut problem = parts.join(": ");
        if matches!(status.as_u16(), 403 | 407 | 502..=504)
            && !is_secure(&self.url)
            && let Ok(Some(proxy)) = proxy_from_env(&self.url)
        {
            let (host, _) = host_and_port(&self.url).unwrap_or_default();
            problem = proxy
                .explain(&HttpErrorKind::Proxy.with_message(problem), host)
                .message;
        }

        Failure {
            problem,
            may_pass: status.is_server_error() || [408, 429].contains(&status.as_u16()),
        }
    }
}

/// Returns whether an error of [`Endpoint::fetch`] means that the server rejects the credentials.
pub(crate) fn is_rejection(problem: &str) -> bool {
    [400, 401, 403]
        .iter()
        .any(|status| problem.contains(&format!("{ANSWERED} {status}")))
}

/// Shows the URL without its query, which may hold a secret.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}{}",
            self.url.scheme_str().unwrap_or_default(),
            authority(&self.url),
            self.url.path()
        )
    }
}

struct Failure {
    problem: String,
    may_pass: bool,
}
