//! The request pipeline: TLS, cross-site, authentication, cluster ACL and limit checks, in that
//! order; then the API's handler and the audit log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Version};
use ottla_security::acl::Resource;
use ottla_wire::protocol::acls::AclOperation;
use tokio::time::timeout;

use super::slots::Lease;
use super::{Client, LOGIN_PROBE_HEADER, Server, http2};
use crate::caller::Caller;
use crate::endpoint;
use crate::logins::AuthError;
use crate::routes::{CHANGES, Effect, READS, Rules};
use crate::shares::{ClientKey, Share};
use crate::streamed::{BusyGuard, Upload};

/// The idle timeout for draining a rejected request's body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Smaller responses roughly fit in the socket buffer, and so are exempt from the memory quota.
const METERED_RESPONSE_MIN_BYTES: usize = 256 << 10;

type Refusal = (StatusCode, String);

/// A request that has passed the guards, with its body.
pub(super) struct AdmittedRequest {
    pub(super) request: Request<Bytes>,
    effect: Effect,
    memory: Option<Share>,
}

/// A response body that holds its memory quota until it is written.
struct MeteredBody {
    body: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for MeteredBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

/// Drains a rejected request's body. Many clients send the whole body before reading the response,
/// and would otherwise see only a connection reset.
async fn drain_body(mut body: Incoming) {
    while let Ok(Some(Ok(_))) = timeout(DISCARD_TIMEOUT, body.frame()).await {}
}

impl Server {
    /// Answers a request, and adds the CORS headers if its origin is allowed.
    pub(super) async fn answer(
        &self,
        mut request: Request<Incoming>,
        client: &Client,
    ) -> Response<Bytes> {
        // Copy HTTP/2's `:authority` to the `Host` header, which the checks use.
        if let Some(host) = request
            .uri()
            .authority()
            .and_then(|authority| HeaderValue::from_str(authority.as_str()).ok())
        {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }

        let cors = self
            .options
            .cors
            .as_ref()
            .zip(request.headers().get(header::ORIGIN).cloned());

        let Some((cors, origin)) = cors.filter(|(cors, origin)| {
            cors.origins
                .iter()
                .any(|allowed| allowed == "*" || origin == allowed.as_str())
        }) else {
            return self.guard(request, client).await;
        };

        // A CORS preflight request carries no credentials.
        let is_preflight = request.method() == Method::OPTIONS
            && request
                .headers()
                .contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        let mut response = if is_preflight {
            Response::default()
        } else {
            self.guard(request, client).await
        };
        let headers = response.headers_mut();

        // Only an origin that is listed by name may send credentials; `*` is not enough.
        if cors
            .origins
            .iter()
            .any(|allowed| origin == allowed.as_str())
        {
            headers.insert(
                header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
                HeaderValue::from_static("true"),
            );
        }

        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, cors.methods.clone());
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, cors.headers.clone());
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
        response
    }

    /// Admits a request, reads its body, and passes it to the API or starts an `h2c` upgrade.
    async fn guard(&self, mut request: Request<Incoming>, client: &Client) -> Response<Bytes> {
        let method = request.method();
        let path = request.uri().path();
        let api_rules = self.api.rules(method, path);
        let is_probe = endpoint::is_probe(path);
        let is_for_operators = api_rules.is_none() && (is_probe || path == endpoint::METRICS);
        let rules = match api_rules {
            Some(rules) => rules,
            None if is_probe => READS.open(),
            None if is_for_operators => READS.with_required_acl(AclOperation::Describe),
            None if method.is_safe() => READS,
            None => CHANGES,
        };

        // Log the query string only for modifying requests, because a read's may contain SQL.
        let target = request
            .uri()
            .path_and_query()
            .filter(|_| rules.effect != Effect::Reads)
            .map_or(path, |target| target.as_str());
        let login = request.headers().get(header::AUTHORIZATION).cloned();
        let is_login_probe = login.is_none()
            && method == Method::GET
            && request.headers().contains_key(LOGIN_PROBE_HEADER);
        let unauthenticated = Caller::new(
            self.options.name,
            client.address.ip(),
            format!("{method} {target}"),
            login,
        );
        if is_login_probe {
            unauthenticated.skip_denial_log();
        }

        let (caller, lease) = match self
            .admit(&request, client, rules, unauthenticated.clone())
            .await
        {
            Ok(admitted) => admitted,
            Err(refusal) => {
                // Dropping an HTTP/2 body resets the stream, so clients may lose the response.
                if request.version() == Version::HTTP_2 {
                    tokio::spawn(timeout(
                        self.options.limits.read_timeout,
                        drain_body(request.into_body()),
                    ));
                }
                return self.refuse(&unauthenticated, refusal);
            }
        };

        if is_for_operators {
            let has_expired = || {
                self.tls
                    .iter()
                    .any(|tls| tls.expired_certificate().is_some())
            };
            if request.uri().path() == "/ready" && has_expired() {
                return endpoint::probe_response(Some("the certificate has expired: renew it"));
            }
            return endpoint::answer(&*self.api, &request).await;
        }

        request.extensions_mut().insert(caller.clone());
        request
            .extensions_mut()
            .insert::<BusyGuard>(Arc::new(lease));

        if rules.is_upload {
            return self
                .call(AdmittedRequest {
                    request: Upload::attach(request),
                    effect: rules.effect,
                    memory: None,
                })
                .await;
        }

        let (head, mut body) = request.into_parts();
        let timed_out = |_| {
            (
                StatusCode::REQUEST_TIMEOUT,
                "The body of the request did not arrive in time".to_owned(),
            )
        };
        let read = timeout(
            self.options.limits.read_timeout,
            self.read(&mut body, &caller),
        )
        .await
        .map_err(timed_out)
        .and_then(|read| read);

        let (body, memory) = match read {
            Ok(read) => read,
            Err(refusal) => {
                if refusal.0 != StatusCode::REQUEST_TIMEOUT {
                    tokio::spawn(timeout(self.options.limits.read_timeout, drain_body(body)));
                }
                return self.refuse(&caller, refusal);
            }
        };

        let admitted = AdmittedRequest {
            request: Request::from_parts(head, body),
            effect: rules.effect,
            memory,
        };

        if client.may_upgrade
            && admitted.request.version() == Version::HTTP_11
            && http2::offers_h2c_upgrade(admitted.request.headers())
        {
            *client.upgrading.lock() = Some(admitted);
            let mut response = Response::default();
            *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            response
                .headers_mut()
                .insert(header::UPGRADE, HeaderValue::from_static("h2c"));
            return response;
        }

        self.call(admitted).await
    }

    /// Runs the checks that precede the body. Returns the caller with its permissions.
    async fn admit(
        &self,
        request: &Request<Incoming>,
        client: &Client,
        rules: Rules,
        mut caller: Caller,
    ) -> Result<(Caller, Lease), Refusal> {
        let path = request.uri().path();

        // Exempt probes from authentication and limits, so a kubelet always gets a response.
        if self.api.is_probe(path)
            && rules.is_open
            && !request.headers().contains_key(header::ORIGIN)
        {
            return Ok((caller, client.slot.lease(false, None)));
        }

        if client.lacks_tls {
            let (status, message) = self.api.refusal_without_tls();
            return Err((status, message.to_owned()));
        }

        self.browsers
            .check(request.headers(), client.is_encrypted)
            .map_err(|why| (StatusCode::FORBIDDEN, why))?;

        let logins = self.options.logins.as_ref();
        let required_logins = logins.filter(|logins| !rules.is_open && !logins.is_open(path));
        if let Some(logins) = required_logins {
            let _waiting = self.reserve_request_slot(&caller.holder())?;
            let rights = logins
                .check(&self.throttle, &caller)
                .await
                .map_err(|failure| match failure {
                    AuthError::Unknown(why) => {
                        caller.refused(why);
                        (StatusCode::UNAUTHORIZED, "Unauthorized".to_owned())
                    }
                    AuthError::LacksRole => (
                        StatusCode::FORBIDDEN,
                        "User cannot access the resource.".to_owned(),
                    ),
                    AuthError::Unchecked(error) => (
                        StatusCode::SERVICE_UNAVAILABLE,
                        format!("Failed to verify the credentials with the brokers: {error}"),
                    ),
                })?;
            caller = caller.with_permissions(rights);
        }

        if let Some(operation) = rules.needs {
            caller
                .require(operation, Resource::CLUSTER)
                .map_err(|denied| (StatusCode::FORBIDDEN, denied.0))?;
        }

        let request_slot = self.reserve_request_slot(&caller.holder())?;
        // On a port with logins, a request for an open path does not admit the connection.
        let admits_connection = required_logins.is_some() || logins.is_none();
        Ok((
            caller,
            client.slot.lease(admits_connection, Some(request_slot)),
        ))
    }

    fn reserve_request_slot(&self, holder: &ClientKey) -> Result<Share, Refusal> {
        self.requests.take(holder, 1).ok_or_else(|| {
            let limits = format!(
                "{} per client, {} in total",
                self.requests.per_client_limit(),
                self.options.limits.connections
            );
            (
                StatusCode::TOO_MANY_REQUESTS,
                format!("The limit of requests in progress is reached ({limits}); try again"),
            )
        })
    }

    fn refuse(&self, caller: &Caller, (status, message): Refusal) -> Response<Bytes> {
        caller.refused(&message);
        let mut response = self.api.refusal(status, &message);
        if let Some(logins) = self
            .options
            .logins
            .as_ref()
            .filter(|_| status == StatusCode::UNAUTHORIZED)
        {
            let challenge = HeaderValue::try_from(format!("Basic realm={:?}", logins.realm));
            response
                .headers_mut()
                .entry(header::WWW_AUTHENTICATE)
                .or_insert(challenge.unwrap_or(HeaderValue::from_static("Basic")));
        }
        response
    }

    /// Runs the handler and writes the audit log. Unless the request only reads, it runs in its own
    /// task, so that a disconnect cannot cancel it.
    pub(super) async fn call(
        &self,
        AdmittedRequest {
            request,
            effect,
            memory,
        }: AdmittedRequest,
    ) -> Response<Bytes> {
        let caller = Caller::from_request(&request);
        let lease = request.extensions().get::<BusyGuard>().cloned();
        let mut response = if effect == Effect::Reads {
            let response = self.api.answer(request).await;
            audit_result(&caller, effect, response.status());
            self.counted(&caller, response)
        } else {
            let api = Arc::clone(&self.api);
            let lease = lease.clone();
            let answering = tokio::spawn(async move {
                let _held = (memory, lease);
                let response = api.answer(request).await;
                audit_result(&caller, effect, response.status());
                response
            });
            answering.await.unwrap_or_else(|_| {
                self.api
                    .refusal(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
            })
        };

        if let Some(lease) = lease {
            response.extensions_mut().insert(lease);
        }

        response
    }

    /// Charges a large response to the quota, or returns 503. Size alone never causes a 503.
    fn counted(&self, caller: &Caller, response: Response<Bytes>) -> Response<Bytes> {
        if response.body().len() < METERED_RESPONSE_MIN_BYTES {
            return response;
        }

        match self.responses.take(
            &caller.holder(),
            response.body().len().min(self.responses.per_client_limit()),
        ) {
            Some(share) => response.map(|body| {
                Bytes::from_owner(MeteredBody {
                    body,
                    _share: share,
                })
            }),
            None => {
                let message = "The memory limit for unread responses is reached; try again";
                self.refuse(
                    caller,
                    (StatusCode::SERVICE_UNAVAILABLE, message.to_owned()),
                )
            }
        }
    }

    /// Reads a body, reserving memory as bytes arrive instead of trusting its declared length.
    async fn read(
        &self,
        body: &mut Incoming,
        caller: &Caller,
    ) -> Result<(Bytes, Option<Share>), Refusal> {
        let limit = self.options.limits.body_bytes;
        let too_large = || {
            (
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("The body of the request is larger than {limit} bytes"),
            )
        };
        if body.size_hint().lower() > limit as u64 {
            return Err(too_large());
        }

        let mut bytes = Vec::new();
        let mut memory = None::<Share>;
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| {
                (
                    StatusCode::BAD_REQUEST,
                    "The body of the request is incomplete".to_owned(),
                )
            })?;
            let Ok(data) = frame.into_data() else {
                continue;
            };

            if bytes.len() + data.len() > limit {
                return Err(too_large());
            }

            memory = memory.or_else(|| self.bodies.take(&caller.holder(), 0));
            if !memory
                .as_mut()
                .is_some_and(|memory| memory.grow(data.len()))
            {
                return Err((
                    StatusCode::SERVICE_UNAVAILABLE,
                    "The memory limit for request bodies is reached; try again".to_owned(),
                ));
            }
            bytes.extend_from_slice(&data);
        }

        Ok((bytes.into(), memory))
    }
}

/// Writes the audit log entry for a change, or for a denial by the API.
fn audit_result(caller: &Caller, effect: Effect, status: StatusCode) {
    let is_guard = matches!(status.as_u16(), 401 | 403 | 413 | 429);
    if is_guard || (effect == Effect::Changes && status.is_client_error()) {
        caller.refused(&status.to_string());
    } else if effect == Effect::Changes {
        // After a 5xx error the change may still have been applied, so log it.
        caller.changed(&format!("{}: {status}", caller.line()));
    }
}
