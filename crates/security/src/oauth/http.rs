//! Asks an issuer for its keys or for a token, with limits on size and time.
//!
//! As in Kafka, the `ssl.*` options in the JAAS text apply to HTTPS, and the `ssl.*` properties do
//! not. Sources: `HttpJwtRetriever`, `Retry`, `JaasOptionsUtils`.
//!
//! Differs: the timeouts are ten seconds unless they are set. Redirects and proxies are not used.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use ottla_wire::common::text;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::jaas::{self, LoginModule};
use crate::java_properties;
use crate::quote::quote;
use crate::settings::{SettingError, Settings};
use crate::tls::{self, ClientTls};

const MAX_BODY_BYTES: usize = 1 << 20;
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

/// An `http:` or `https:` URL, and how to reach it.
pub(super) struct Endpoint {
    url: Uri,
    tls: Option<ClientTls>,
    connect_timeout: Duration,
    read_timeout: Duration,
    first_backoff: Duration,
    /// No attempt begins later than this after the first.
    retry_for: Duration,
}

/// The content of a POST request. The values are already encoded.
#[derive(Clone)]
pub(super) struct Form {
    pub(super) authorization: Option<String>,
    pub(super) fields: Vec<(&'static str, String)>,
}

impl Endpoint {
    /// Reads the URL from `key`, and the backoff from the properties that begin with `retry_prefix`.
    pub(super) fn new(settings: &Settings, module: &LoginModule, key: &str, retry_prefix: &str) -> Result<Endpoint, SettingError> {
        let url = settings.text(key).and_then(|url| url.parse::<Uri>().ok()).filter(is_supported);
        let url = url.ok_or_else(|| settings.error(key, "expected https://HOST[:PORT]/PATH, http://HOST[:PORT]/PATH or file:/PATH"))?;
        let tls = (url.scheme_str() == Some("https")).then(|| ClientTls::new(&tls_settings(module)?));
        let millis = |key: &str, default| settings.number(key, default).map(Duration::from_millis);
        // In Java, a timeout of zero never ends.
        let limit = |key| millis(key, DEFAULT_TIMEOUT_MS).map(|limit| if limit.is_zero() { Duration::MAX } else { limit });
        Ok(Endpoint {
            url,
            tls: tls.transpose().map_err(|problem| settings.error(jaas::PROPERTY, problem))?,
            connect_timeout: limit("sasl.login.connect.timeout.ms")?,
            read_timeout: limit("sasl.login.read.timeout.ms")?,
            first_backoff: millis(&format!("{retry_prefix}.retry.backoff.ms"), 100)?.max(Duration::from_millis(1)),
            retry_for: millis(&format!("{retry_prefix}.retry.backoff.max.ms"), 10_000)?,
        })
    }

    /// Posts `form`, or sends a GET request without one, and returns the body of the response.
    /// It tries again after failures that may pass.
    ///
    /// The future is boxed, because otherwise each crate that awaits it would compile hyper's client.
    #[inline(never)]
    pub(super) fn fetch<'a>(&'a self, form: Option<&'a Form>) -> Pin<Box<dyn Future<Output = Result<String, String>> + Send + 'a>> {
        Box::pin(self.retried(form))
    }

    async fn retried(&self, form: Option<&Form>) -> Result<String, String> {
        let began = Instant::now();
        let mut backoff = self.first_backoff;
        loop {
            let (problem, may_pass) = match self.attempt(form).await {
                Ok((status, body)) if status.is_success() => return Ok(body),
                Ok((status, body)) => (describe(status, &body), status.is_server_error() || [408, 429].contains(&status.as_u16())),
                Err(Failure::Passing(problem)) => (problem, true),
                Err(Failure::Lasting(problem)) => (problem, false),
            };
            if !may_pass || began.elapsed() + backoff > self.retry_for {
                return Err(format!("{self}: {problem}"));
            }
            sleep(backoff).await;
            backoff *= 2;
        }
    }

    async fn attempt(&self, form: Option<&Form>) -> Result<(StatusCode, String), Failure> {
        let request = self.request(form).map_err(|error| Failure::Lasting(error.to_string()))?;
        let host = self.url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = self.url.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let too_slow = |what, limit: Duration| passing(format!("no {what} within {} ms", limit.as_millis()));
        let connected = timeout(self.connect_timeout, TcpStream::connect((host, port))).await;
        let socket = connected.map_err(|_| too_slow("connection", self.connect_timeout))?.map_err(passing)?;
        let response = async { exchange(self.secure(socket, host).await?, request).await };
        timeout(self.read_timeout, response).await.map_err(|_| too_slow("response", self.read_timeout))?
    }

    async fn secure(&self, socket: TcpStream, host: &str) -> Result<Box<dyn Stream>, Failure> {
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        let name = tls::server_name(host).map_err(Failure::Lasting)?;
        match TlsConnector::from(tls.config()).connect(name, socket).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(cause) => Failure::Lasting(format!("{} (ssl.* options for this URL go into {})", tls.explain(cause), jaas::PROPERTY)),
                None => passing(error),
            }),
        }
    }

    fn request(&self, form: Option<&Form>) -> hyper::http::Result<Request<Full<Bytes>>> {
        let mut request = Request::get(self.url.query().map_or(self.url.path().to_owned(), |query| format!("{}?{query}", self.url.path())))
            .header(header::HOST, authority(&self.url))
            .header(header::USER_AGENT, "ottla")
            .header(header::ACCEPT, "application/json, */*")
            .header(header::CACHE_CONTROL, "no-cache");
        let Some(form) = form else { return request.body(Full::default()) };
        if let Some(authorization) = &form.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let fields: Vec<String> = form.fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
        request.method(Method::POST).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(fields.join("&").into())
    }
}

/// Shows the URL without its query, which may hold a secret.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.url.scheme_str().unwrap_or_default(), authority(&self.url), self.url.path())
    }
}

/// Java's properties for HTTPS count where the JAAS text has no `ssl.*` option.
fn tls_settings(module: &LoginModule) -> Result<Settings, SettingError> {
    if module.below("ssl.").any(|(key, _)| key != "crl.location") {
        return Ok(module.below("").collect());
    }
    let options = java_properties::all()?;
    let of_java = java_properties::OF_HTTPS.into_iter().filter_map(|(name, key)| Some((key, options.get(name)?.value.as_str())));
    let mut settings: Settings = module.below("").collect();
    of_java.for_each(|(key, value)| settings.set(key, value));
    Ok(settings)
}

fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

fn is_supported(url: &Uri) -> bool {
    let has_valid_port = url.port_u16().is_some() || url.host() == Some(authority(url));
    matches!(url.scheme_str(), Some("http" | "https")) && has_valid_port && !authority(url).contains('@')
}

enum Failure {
    Passing(String),
    Lasting(String),
}

fn passing(problem: impl fmt::Display) -> Failure {
    Failure::Passing(problem.to_string())
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

async fn exchange(stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> Result<(StatusCode, String), Failure> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(passing)?;
    // The set ends the connection's task when this future ends or is dropped.
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(connection);
    let (head, body) = sender.send_request(request).await.map_err(passing)?.into_parts();
    match Limited::new(body, MAX_BODY_BYTES).collect().await {
        Ok(body) => Ok((head.status, text::decode(&body.to_bytes()).into_owned())),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(Failure::Lasting(format!("the response is larger than {} MiB", MAX_BODY_BYTES >> 20)))
        }
        Err(error) => Err(passing(error)),
    }
}

/// Describes an error response by the fields that RFC 6749 defines. The rest of the body may repeat
/// the request with its secrets.
fn describe(status: StatusCode, body: &str) -> String {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let mut parts = vec![format!("the server answered {status}")];
    parts.extend(["error", "error_description"].iter().filter_map(|name| json[name].as_str()).map(quote));
    parts.extend(status.is_redirection().then(|| "use the URL that it redirects to".to_owned()));
    parts.join(": ")
}

/// Encodes a value of a [`Form`], as Java's `URLEncoder` does.
pub(super) fn url_encode(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b".-*_".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
