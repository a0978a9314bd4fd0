//! Asks a server for keys, a token or credentials, with limits on size and time. It follows no
//! redirect.
//!
//! Invariant: a server that can be reached directly stays reachable, whatever proxy the environment
//! names for other programs. So both ways are tried, and the request goes only over the first
//! connection that is ready, with its TLS handshake.

pub(crate) mod proxy;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use ottla_wire::common::java_options::JavaOptions;
use ottla_wire::common::text;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use self::proxy::Proxy;
use crate::quote::quote;
use crate::renewal::Fetching;
use crate::stream::Stream;
use crate::tls::{self, ClientTls};

const MAX_BODY_BYTES: usize = 1 << 20;
/// How long the preferred way has before the other is tried beside it.
const HEAD_START: Duration = Duration::from_secs(1);

pub(crate) const FORM_TYPE: &str = "application/x-www-form-urlencoded";

/// An `http:` or `https:` URL, and how to reach it.
pub(crate) struct Endpoint {
    pub(crate) url: Uri,
    /// It is `None` for `http:`.
    pub(crate) tls: Option<ClientTls>,
    /// Tells the user where to name another authority.
    pub(crate) tls_advice: &'static str,
    pub(crate) accept: Option<&'static str>,
    pub(crate) patience: Patience,
    /// Returns the parts of an error response that may be shown. The rest of the body may repeat
    /// the request with its secrets.
    pub(crate) explain: fn(&str) -> Vec<String>,
}

#[derive(Clone, Copy)]
pub(crate) struct Patience {
    pub(crate) connect_timeout: Duration,
    pub(crate) read_timeout: Duration,
    pub(crate) first_backoff: Duration,
    pub(crate) max_backoff: Duration,
    pub(crate) max_retries: u32,
    /// No attempt begins later than this after the first.
    pub(crate) retry_for: Duration,
}

/// The content of a POST request. The values are already encoded.
#[derive(Clone, Default)]
pub(crate) struct Form {
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) fields: Vec<(&'static str, String)>,
}

impl Form {
    pub(crate) fn body(&self) -> String {
        self.fields.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }
}

/// Returns `None` unless `text` is an `http:` or `https:` URL without a user.
pub(crate) fn parse_url(text: &str) -> Option<Uri> {
    text.parse().ok().filter(|url| host_and_port(url).is_some())
}

pub(crate) fn is_secure(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

pub(crate) fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

fn host_and_port(url: &Uri) -> Option<(&str, u16)> {
    let host = url.host().filter(|_| matches!(url.scheme_str(), Some("http" | "https")) && !authority(url).contains('@'))?;
    let port = url.port_u16().or((host == authority(url)).then(|| if is_secure(url) { 443 } else { 80 }))?;
    Some((host.trim_matches(['[', ']']), port))
}

type Connecting<'a> = Pin<Box<dyn Future<Output = Result<Box<dyn Stream>, Failure>> + Send + 'a>>;

impl Endpoint {
    /// Posts `form`, or sends a GET request without one, and returns the body of the response.
    /// It tries again after failures that may pass.
    ///
    /// The future is boxed, because otherwise each crate that awaits it would compile hyper's client.
    #[inline(never)]
    pub(crate) fn fetch<'a>(&'a self, form: Option<&'a Form>) -> Fetching<'a, String> {
        Box::pin(self.retried(form))
    }

    pub(crate) fn has_proxy(&self) -> bool {
        self.proxy().is_ok_and(|proxy| proxy.is_some())
    }

    fn proxy(&self) -> Result<Option<Proxy>, String> {
        let (host, port) = host_and_port(&self.url).unwrap_or_default();
        Ok(Proxy::find(self.url.scheme_str().unwrap_or_default(), host, port, JavaOptions::of_process()?))
    }

    async fn retried(&self, form: Option<&Form>) -> Result<String, String> {
        let began = Instant::now();
        let Patience { first_backoff: mut backoff, max_backoff, mut max_retries, retry_for, .. } = self.patience;
        loop {
            let Failure { problem, may_pass } = match self.attempt(form).await {
                Ok((status, body)) if status.is_success() => return Ok(body),
                Ok((status, body)) => self.refusal(status, &body),
                Err(failure) => failure,
            };
            backoff = backoff.min(max_backoff);
            if !may_pass || max_retries == 0 || began.elapsed() + backoff > retry_for {
                return Err(format!("{self}: {problem}"));
            }
            sleep(backoff).await;
            (backoff, max_retries) = (backoff * 2, max_retries - 1);
        }
    }

    async fn attempt(&self, form: Option<&Form>) -> Result<(StatusCode, String), Failure> {
        let request = self.request(form).map_err(lasting)?;
        let (host, port) = host_and_port(&self.url).unwrap_or_default();
        let proxy = self.proxy().map_err(lasting)?;
        let direct = self.connect(host, port, None);
        let stream = match &proxy {
            None => direct.await?,
            Some(proxy) if proxy.is_preferred => first_ready(self.connect(host, port, Some(proxy)), direct).await?,
            Some(proxy) => first_ready(direct, self.connect(host, port, Some(proxy))).await?,
        };
        let limit = self.patience.read_timeout;
        timeout(limit, exchange(stream, request)).await.map_err(|_| too_slow("response", limit))?
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16, proxy: Option<&'a Proxy>) -> Connecting<'a> {
        let Patience { connect_timeout, read_timeout, .. } = self.patience;
        let open = async move {
            let Some(proxy) = proxy else { return TcpStream::connect((host, port)).await.map_err(passing) };
            proxy.tunnel(host, port).await.map_err(|refusal| Failure { problem: refusal.problem, may_pass: refusal.may_pass })
        };
        let secured = async move {
            let socket = timeout(connect_timeout, open).await.map_err(|_| too_slow("connection", connect_timeout))??;
            timeout(read_timeout, self.secure(socket, host)).await.map_err(|_| too_slow("response", read_timeout))?
        };
        Box::pin(async move {
            secured.await.map_err(|failure| match proxy {
                Some(proxy) => Failure { problem: format!("through the proxy of {}: {}", proxy.source, failure.problem), ..failure },
                None => failure,
            })
        })
    }

    async fn secure(&self, socket: TcpStream, host: &str) -> Result<Box<dyn Stream>, Failure> {
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        let name = tls::server_name(host).map_err(lasting)?;
        match TlsConnector::from(tls.config()).connect(name, socket).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(cause) => lasting(format!("{} ({})", tls.explain(cause), self.tls_advice)),
                None => passing(error),
            }),
        }
    }

    fn request(&self, form: Option<&Form>) -> hyper::http::Result<Request<Full<Bytes>>> {
        let mut request = Request::get(self.url.query().map_or(self.url.path().to_owned(), |query| format!("{}?{query}", self.url.path())))
            .header(header::HOST, authority(&self.url))
            .header(header::USER_AGENT, "ottla")
            .header(header::CACHE_CONTROL, "no-cache");
        if let Some(accept) = self.accept {
            request = request.header(header::ACCEPT, accept);
        }
        let Some(form) = form else { return request.body(Full::default()) };
        for (name, value) in &form.headers {
            request = request.header(*name, value);
        }
        request.method(Method::POST).header(header::CONTENT_TYPE, FORM_TYPE).body(form.body().into())
    }

    fn refusal(&self, status: StatusCode, body: &str) -> Failure {
        let mut parts = vec![format!("the server answered {status}")];
        parts.extend((self.explain)(body).iter().map(|part| quote(part)));
        parts.extend(status.is_redirection().then(|| "use the URL that it redirects to".to_owned()));
        Failure { problem: parts.join(": "), may_pass: status.is_server_error() || [408, 429].contains(&status.as_u16()) }
    }
}

/// Shows the URL without its query, which may hold a secret.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.url.scheme_str().unwrap_or_default(), authority(&self.url), self.url.path())
    }
}

/// Returns the connection that is ready first. `other` begins when `preferred` has failed or has used
/// its head start.
async fn first_ready(mut preferred: Connecting<'_>, mut other: Connecting<'_>) -> Result<Box<dyn Stream>, Failure> {
    let (result, is_preferred) = match timeout(HEAD_START, &mut preferred).await {
        Ok(result) => (result, true),
        Err(_) => tokio::select! {
            biased;
            result = &mut preferred => (result, true),
            result = &mut other => (result, false),
        },
    };
    let first = match result {
        Ok(stream) => return Ok(stream),
        Err(failure) => failure,
    };
    let last = if is_preferred { other.await } else { preferred.await };
    last.map_err(|last| Failure { problem: format!("{}; {}", first.problem, last.problem), may_pass: first.may_pass || last.may_pass })
}

struct Failure {
    problem: String,
    may_pass: bool,
}

fn passing(problem: impl fmt::Display) -> Failure {
    Failure { problem: problem.to_string(), may_pass: true }
}

fn lasting(problem: impl fmt::Display) -> Failure {
    Failure { problem: problem.to_string(), may_pass: false }
}

fn too_slow(what: &str, limit: Duration) -> Failure {
    passing(format!("no {what} within {} ms", limit.as_millis()))
}

async fn exchange(stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> Result<(StatusCode, String), Failure> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(passing)?;
    // The set ends the connection's task when this future ends or is dropped.
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let (head, body) = sender.send_request(request).await.map_err(passing)?.into_parts();
    match Limited::new(body, MAX_BODY_BYTES).collect().await {
        Ok(body) => Ok((head.status, text::decode(&body.to_bytes()).into_owned())),
        Err(error) if error.is::<LengthLimitError>() => Err(lasting(format!("the response is larger than {} MiB", MAX_BODY_BYTES >> 20))),
        Err(error) => Err(passing(error)),
    }
}
