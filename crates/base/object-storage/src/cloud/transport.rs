//! Sends the requests of `object_store` through ottla's HTTP client, with limits on time and size.
//! It retries transient failures, and passes on only successful responses.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderValue, RANGE, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response};
use object_store::client::{self, HttpConnector, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientOptions, RetryConfig};
use ottla_security::aws::xml_text;
use ottla_security::http::{HttpClient, HttpErrorKind, Limits, ProxyMode, Socks};
use ottla_security::secret::Secret;
use ottla_security::tls::ClientTls;
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::random::Random;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::{Instant, sleep, timeout};

use super::part_crcs::{self, PartCrcs};
use super::threads;
use crate::buffers::Buffer;
use crate::error::{
    Error, ErrorKind, ErrorResponse, Result, conflict, first_line, invalid, not_found, too_large,
    unavailable,
};
use crate::settings::Settings;

/// The size limit for responses other than object data.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;
/// The backoff cap, unless the initial backoff is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(20);
/// GCS and R2 allow one write to a key in this time.
const KEY_WRITE_INTERVAL: Duration = Duration::from_secs(1);
const CONDITIONAL_HEADERS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];
/// Error codes that are retriable with any status. The last four mean corruption in transit.
const TRANSIENT_CODES: &[&str] = &[
    "RequestTimeout",
    "InternalError",
    "SlowDown",
    "ConditionalRequestConflict",
    "BadDigest",
    "Md5Mismatch",
    "XAmzContentSHA256Mismatch",
    "XAmzContentChecksumMismatch",
];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// The proxy, TLS, timeout and retry settings for a server.
pub struct ConnectionSettings {
    pub way: ProxyMode,
    /// `None` trusts the system's CAs.
    pub tls: Option<Arc<ClientTls>>,
    /// How long an attempt may neither send nor receive a byte.
    pub attempt_timeout: Duration,
    /// A request fails once this many attempts have timed out, even if retries remain.
    pub max_timeouts: usize,
    /// The total timeout for a request, including retries.
    pub call_timeout: Duration,
    pub retries: usize,
    pub first_pause: Duration,
    /// Called with a message before each retry.
    pub on_retry: Box<dyn Fn(String) + Send + Sync>,
}

impl ConnectionSettings {
    pub(super) fn read(settings: &mut Settings) -> Result<ConnectionSettings> {
        let mut way = ProxyMode::OfEnvironment;
        if let Some((host, port)) = settings.pair("proxy.host", "proxy.port")? {
            let port = port
                .parse()
                .map_err(|_| settings.wrong("proxy.port", "expected a port"))?;
            let login = settings.pair("proxy.username", "proxy.password")?;
            way = ProxyMode::Socks(Socks {
                host,
                port,
                login: login.map(|(user, password)| (Secret::new(user), Secret::new(password))),
            });
        }

        Ok(ConnectionSettings {
            way,
            tls: None,
            attempt_timeout: Duration::from_secs(60),
            max_timeouts: 2,
            call_timeout: Duration::MAX,
            retries: 3,
            first_pause: Duration::from_millis(100),
            on_retry: Box::new(|line| tracing::debug!("{line}")),
        })
    }
}

/// The provider-specific behaviour of the transport.
#[async_trait]
pub(super) trait Dialect: Send + Sync {
    /// Adds the body's checksum and the authorization.
    async fn sign(&self, request: &mut HttpRequest, body: &Bytes) -> Result<()>;

    /// Returns whether [`Dialect::sign`] knows [`part_crcs::HEADER`].
    fn signs_crcs(&self) -> bool {
        false
    }

    /// Names the settings to check if the server rejects the credentials.
    fn login(&self) -> &str;

    /// Returns advice for an error response that is specific to this cloud.
    fn advice(&self, _refusal: &Response<Bytes>) -> Option<String> {
        None
    }
}

/// The expected kind of response, passed as a request extension.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ExpectedResponse {
    AtMost(u64),
    /// Only this many bytes are read.
    First(u64),
    List,
}

#[derive(Clone)]
pub(super) struct Transport(Arc<Shared>);

struct Shared {
    client: HttpClient,
    connection: ConnectionSettings,
    dialect: Box<dyn Dialect>,
    part_crcs: PartCrcs,
    bucket_url: String,
    /// The scheme, the host and the port, for messages.
    server: String,
}

enum Failure {
    Transient(Error),
    TimedOut(Error),
    Final(Error),
}

impl Transport {
    pub(super) fn new(
        bucket_url: String,
        connection: ConnectionSettings,
        dialect: impl Dialect + 'static,
    ) -> Transport {
        let limits = Limits {
            response_timeout: connection.attempt_timeout,
            ..Limits::default()
        };
        let client =
            HttpClient::with_proxy_mode(connection.way.clone(), connection.tls.clone(), limits);
        let server = bucket_url.split('/').take(3).collect::<Vec<_>>().join("/");
        let part_crcs = PartCrcs::new(dialect.signs_crcs(), &bucket_url);
        Transport(Arc::new(Shared {
            client,
            connection,
            dialect: Box::new(dialect),
            part_crcs,
            bucket_url,
            server,
        }))
    }

    /// Deletes directly: `object_store` uses batch deletes, which some servers and roles forbid.
    pub(super) async fn delete(&self, key: &str) -> Result<()> {
        self.about(key, Request::builder().method(Method::DELETE))
            .await
            .map(drop)
    }

    /// Bypasses `object_store`, which rejects a full-object response to a range starting at 0.
    pub(super) async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        let request =
            Request::builder().header(RANGE, format!("bytes={}-{}", range.start, range.end - 1));
        let response = self
            .about(
                key,
                request.extension(ExpectedResponse::First(range.end - range.start)),
            )
            .await?;
        let given = response
            .headers()
            .get(CONTENT_RANGE)
            .and_then(|given| given.to_str().ok())
            .unwrap_or("bytes 0-");

        if !given.starts_with(&format!("bytes {}-", range.start)) {
            return Err(unavailable(format!(
                "{} returned a different byte range; check the endpoint and any proxy",
                self.0.server
            )));
        }

        Ok(response.into_body())
    }

    /// Sends `request` with an empty body to the URL of the object `key`.
    async fn about(&self, key: &str, request: Builder) -> Result<Response<Bytes>> {
        let url = format!(
            "{}/{}",
            self.0.bucket_url,
            utf8_percent_encode(key, ESCAPED)
        );
        self.0
            .send(
                request
                    .uri(url)
                    .body(Bytes::new())
                    .map_err(|_| invalid("the key is too long"))?,
            )
            .await
    }
}

impl Shared {
    /// Sends a request, and retries transient failures within the limits of the connection.
    async fn send(self: &Arc<Self>, mut request: Request<Bytes>) -> Result<Response<Bytes>> {
        if [Method::PUT, Method::POST].contains(request.method()) {
            let length = HeaderValue::from(request.body().len());
            request.headers_mut().insert(CONTENT_LENGTH, length);
        }

        let ConnectionSettings {
            call_timeout,
            max_timeouts,
            retries,
            first_pause,
            ..
        } = self.connection;

        let began = Instant::now();
        let pauses = Backoff::new(first_pause, MAX_BACKOFF.max(first_pause));
        let mut failures = 0;
        // For a part of an S3 multipart upload, a copy of the request with a CRC-32 checksum, which
        // is cheaper than SHA-256. `None` for other requests, or if part CRCs are off.
        let mut request_with_crc = self.part_crcs.add_to(&request).await?;
        let mut timeouts = 0;

        loop {
            let left = call_timeout.saturating_sub(began.elapsed());
            let attempt = async {
                // Retries use SHA-256, which every server supports.
                match request_with_crc.take() {
                    Some(with_crc) => self.attempt_with_crc(&with_crc, &request).await,
                    None => self.attempt(&request).await,
                }
            };

            let error = match timeout(left, attempt)
                .await
                .unwrap_or_else(|_| Err(self.late(call_timeout)))
            {
                Ok(response) => return Ok(response),
                // The server may require the part CRCs on completion, so stop using them.
                Err(Failure::Final(error))
                    if ends_upload(&request)
                        && error.answer().is_some_and(|answer| answer.status == 400) =>
                {
                    self.part_crcs.give_up(&self.server);
                    return Err(error);
                }
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Transient(error)) => error,
                Err(Failure::TimedOut(error)) => {
                    timeouts += 1;
                    error
                }
            };

            let mut pause = pauses.spread(failures, &mut Random::from_entropy());

            // A 503 is rarely a rate limit, so only the last retry waits for one to pass.
            let is_throttled = error.answer().is_some_and(|answer| {
                answer.status == 429 || (answer.status == 503 && failures as usize + 1 == retries)
            });
            // HTTP calls the read-only methods "safe". GCS and R2 allow one write to a key per
            // `KEY_WRITE_INTERVAL`, so a throttled write waits at least that long.
            let is_write = !request.method().is_safe();
            if is_throttled && is_write && pause < KEY_WRITE_INTERVAL {
                pause += KEY_WRITE_INTERVAL;
            }

            if failures as usize >= retries
                || timeouts >= max_timeouts
                || began.elapsed() + pause >= call_timeout
            {
                return Err(error);
            }

            (self.connection.on_retry)(format!(
                "{error}; trying again in {} ms",
                pause.as_millis()
            ));
            sleep(pause).await;
            failures = failures.saturating_add(1);
        }
    }

    /// Tries the request with a CRC, and falls back to `usual` if the server rejects or ignores it.
    async fn attempt_with_crc(
        self: &Arc<Self>,
        with_crc: &Request<Bytes>,
        usual: &Request<Bytes>,
    ) -> Result<Response<Bytes>, Failure> {
        match self.attempt(with_crc).await {
            Ok(response) if part_crcs::is_confirmed(with_crc, &response) => Ok(response),
            Err(failure @ (Failure::Transient(_) | Failure::TimedOut(_))) => Err(failure),
            // Disable CRCs only if the request succeeds without one, proving them the cause.
            _ => self
                .attempt(usual)
                .await
                .inspect(|_| self.part_crcs.give_up(&self.server)),
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        request: &Request<Bytes>,
    ) -> Result<Response<Bytes>, Failure> {
        let signed = self.signed(request).await.map_err(Failure::Final)?;
        let shared = Arc::clone(self);
        let request = request.clone();
        threads::on_io_threads(async move { shared.exchange(&request, signed).await })
            .await
            .map_err(Failure::Final)?
    }

    async fn signed(&self, request: &Request<Bytes>) -> Result<Request<Bytes>> {
        let mut signed: HttpRequest = request.clone().map(Into::into);
        self.dialect.sign(&mut signed, request.body()).await?;
        signed.headers_mut().insert(
            USER_AGENT,
            HeaderValue::from_static(concat!("ottla/", env!("CARGO_PKG_VERSION"))),
        );
        Ok(signed.map(|_| request.body().clone()))
    }

    /// Sends `signed`, the authenticated form of `request`, once, and reads and checks the
    /// response.
    async fn exchange(
        &self,
        request: &Request<Bytes>,
        signed: Request<Bytes>,
    ) -> Result<Response<Bytes>, Failure> {
        let response =
            self.client
                .open(signed)
                .await
                .map_err(|error| match error.kind.may_pass() {
                    true if error.kind == HttpErrorKind::TimedOut => {
                        self.late(self.connection.attempt_timeout)
                    }
                    true => self.lost(&error.message),
                    false if error.kind == HttpErrorKind::Tls => {
                        Failure::Final(unavailable(format!(
                            "{}: {error}; check the endpoint and the trusted CA certificates",
                            self.server
                        )))
                    }
                    false => Failure::Final(unavailable(format!("{}: {error}", self.server))),
                })?;

        let (mut head, body) = response.into_parts();
        let expected = request
            .extensions()
            .get::<ExpectedResponse>()
            .copied()
            .filter(|_| head.status.is_success());
        let body = self.read(body, expected).await?;

        if request.method() == Method::GET {
            head.headers
                .insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
        }

        // `object_store` requires an ETag, although only parts and conditional writes need one.
        if request.method() == Method::PUT && request.uri().query().is_none() {
            head.headers
                .entry(ETAG)
                .or_insert(HeaderValue::from_static("\"unknown\""));
        }

        let response = Response::from_parts(head, body);
        let text = || String::from_utf8_lossy(response.body());

        // Completing a multipart upload can fail after a success status was sent.
        if !response.status().is_success()
            || (request.method() == Method::POST && xml_text(&text(), "Code").is_some())
        {
            return Err(self.refusal(request, &response));
        }

        // Strip the words that `object_store` treats as errors even inside the object's key.
        if ends_upload(request) {
            let harmless = Bytes::from(text().replace("InternalError", "").replace("SlowDown", ""));
            return Ok(response.map(|_| harmless));
        }
        if expected == Some(ExpectedResponse::List) && !is_complete_list_page(&text()) {
            return Err(self.lost("the response is not a whole list of objects"));
        }

        Ok(response)
    }

    /// Reads a response body. Excess bytes are dropped if only the first ones are expected, and are
    /// otherwise an error.
    async fn read(
        &self,
        mut body: Incoming,
        expected: Option<ExpectedResponse>,
    ) -> Result<Bytes, Failure> {
        let max_bytes = if let Some(
            ExpectedResponse::AtMost(bytes) | ExpectedResponse::First(bytes),
        ) = expected
        {
            bytes
        } else {
            MAX_RESPONSE_BYTES
        };

        let mut data = Buffer::with_capacity(
            body.size_hint()
                .lower()
                .min(max_bytes)
                .min(MAX_RESPONSE_BYTES) as usize,
        );
        let limit = self.connection.attempt_timeout;

        while let Some(frame) = timeout(limit, body.frame())
            .await
            .map_err(|_| self.late(limit))?
        {
            let piece = frame
                .map_err(|_| self.lost("the connection ended in the middle of the response"))?
                .into_data()
                .unwrap_or_default();
            if (data.len() + piece.len()) as u64 > max_bytes {
                if expected != Some(ExpectedResponse::First(max_bytes)) {
                    return Err(Failure::Final(too_large(max_bytes)));
                }
                let room = max_bytes as usize - data.len();
                data.extend_from_slice(&piece[..room]);
                break;
            }
            data.extend_from_slice(&piece);
        }

        Ok(data.freeze())
    }

    fn late(&self, limit: Duration) -> Failure {
        Failure::TimedOut(
            self.network_error(&format!("no response within {} ms", limit.as_millis())),
        )
    }

    fn lost(&self, cause: &str) -> Failure {
        Failure::Transient(self.network_error(cause))
    }

    fn network_error(&self, cause: &str) -> Error {
        unavailable(format!(
            "{}: {cause}; check the endpoint and the network",
            self.server
        ))
    }

    /// Converts an error response, keeping only code and message. The rest may echo the token.
    fn refusal(&self, request: &Request<Bytes>, response: &Response<Bytes>) -> Failure {
        let text = String::from_utf8_lossy(response.body());
        let status = response.status().as_u16();
        let of_header = response
            .headers()
            .get("x-ms-error-code")
            .and_then(|code| code.to_str().ok())
            .map(str::to_owned);
        let code = xml_text(&text, "Code").or(of_header).unwrap_or_default();
        let mut summary = format!("{} answered {}", self.server, response.status());

        for detail in [&code, &xml_text(&text, "Message").unwrap_or_default()]
            .into_iter()
            .filter(|detail| !detail.is_empty())
        {
            summary = format!("{summary}: {}", first_line(detail));
        }

        let advised = |kind, advice: &str| {
            Error::new(kind, format!("{}; {advice}", summary.trim_end_matches('.')))
        };
        let is_conditional = CONDITIONAL_HEADERS
            .iter()
            .any(|name| request.headers().contains_key(*name));
        let is_write = [Method::PUT, Method::POST].contains(request.method());
        let is_list = request.extensions().get() == Some(&ExpectedResponse::List);
        let is_transient =
            matches!(status, 408 | 429 | 500 | 502..) || TRANSIENT_CODES.contains(&code.as_str());

        let mut error = match (status, code.as_str(), self.dialect.advice(response)) {
            (304 | 412, ..)
            | (409, "BlobAlreadyExists", _)
            | (404, "NoSuchKey" | "BlobNotFound", _)
                if is_conditional =>
            {
                conflict()
            }
            (404, "NoSuchKey" | "BlobNotFound", _) if !is_write && !is_list => not_found(),
            _ if is_transient => advised(
                ErrorKind::Unavailable,
                "check the store's health if this persists",
            ),
            (.., Some(advice)) => advised(ErrorKind::Unavailable, &advice),
            (_, "NoSuchBucket" | "ContainerNotFound", _) => advised(
                ErrorKind::Unavailable,
                "create the bucket, or correct its name",
            ),
            (_, "InvalidObjectState" | "BlobArchived", _) => advised(
                ErrorKind::Unavailable,
                "restore the object from the archive",
            ),
            (_, "RequestTimeTooSkewed", _) => {
                advised(ErrorKind::Denied, "set this machine's clock")
            }
            (401, ..) | (_, "ExpiredToken" | "InvalidToken", _) => advised(
                ErrorKind::Denied,
                &format!("check {}", self.dialect.login()),
            ),
            (403, ..) => advised(
                ErrorKind::Denied,
                &format!(
                    "check {}, and the permissions of those credentials",
                    self.dialect.login()
                ),
            ),
            (300..=399, ..) => advised(
                ErrorKind::Unavailable,
                "redirects are not followed, so check the endpoint",
            ),
            _ => advised(ErrorKind::Unavailable, "check the endpoint and the bucket"),
        };
        error.answer = Some(ErrorResponse { status, code });

        if is_transient {
            Failure::Transient(error)
        } else {
            Failure::Final(error)
        }
    }
}

fn ends_upload(request: &Request<Bytes>) -> bool {
    request.method() == Method::POST
        && request
            .uri()
            .query()
            .is_some_and(|query| query.starts_with("uploadId="))
}

/// Validates a list page. `object_store` accepts any XML, and treats a missing token as the end.
fn is_complete_list_page(text: &str) -> bool {
    let is_cut = xml_text(text, "IsTruncated").is_some_and(|value| value == "true");
    let can_go_on = xml_text(text, "NextContinuationToken").is_some_and(|token| !token.is_empty());
    (text.contains("</ListBucketResult>") || text.contains("</EnumerationResults>"))
        && (!is_cut || can_go_on)
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, client::HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        match self.0.send(Request::from_parts(head, body)).await {
            Ok(response) => Ok(response.map(Into::into)),
            Err(error) => Err(client::HttpError::new(
                client::HttpErrorKind::Unknown,
                error,
            )),
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.server)
    }
}

pub(super) fn no_retries() -> RetryConfig {
    RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    }
}

pub(super) fn header_value(name: &str, value: &str) -> Result<HeaderValue> {
    let value = HeaderValue::from_str(value)
        .ok()
        .filter(|_| value.is_ascii());
    value.ok_or_else(|| {
        invalid(format!(
            "a setting has characters that the header {name} cannot hold"
        ))
    })
}
