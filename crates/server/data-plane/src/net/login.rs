//! SASL authentication and re-authentication of a connection. Sources: `SaslServerAuthenticator`,
//! `KafkaChannel.maybeBeginServerReauthentication`; KIP-152, KIP-368.
//!
//! Invariants: only ApiVersions reaches a handler during authentication. A connection's principal
//! never changes. Error responses reveal no more than Kafka's; the full reason is logged.
//!
//! Differs: a client may repeat ApiVersions a few times. Any other unexpected request during
//! authentication closes the connection without an ILLEGAL_SASL_STATE response.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_control_plane::authentication::{AuthOutcome, ListenerSecurity};
use ottla_log::metadata::image::MetadataImage;
use ottla_security::sasl::{self, Refusal, ServerExchange, Step};
use ottla_server_common::request_context::Peer;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Chunk, Reader, Request};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{self, Frame};
use ottla_wire::protocol::messages::{
    RequestHeader, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::socket::{ReadError, Socket, api_key};
use crate::dispatch::Dispatcher;
use crate::reply::Reply;

/// The maximum number of ApiVersions requests before authentication. Negotiation may take several.
const MAX_API_VERSIONS: usize = 8;
/// The minimum interval between re-authentications of a connection.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// The length limit for SASL mechanism names, from RFC 4422.
const MAX_MECHANISM_NAME_CHARS: usize = 20;

#[derive(Debug)]
pub(super) enum AuthFailure {
    Disconnected,
    /// `reason` is logged, and `response` is sent to the client.
    Refused {
        reason: String,
        response: Option<Frame>,
    },
}

impl AuthFailure {
    pub(super) fn refused(reason: impl Display) -> AuthFailure {
        AuthFailure::Refused {
            reason: reason.to_string(),
            response: None,
        }
    }

    pub(super) fn count(
        &self,
        security: &ListenerSecurity,
        outcome: AuthOutcome,
        mechanism: &'static str,
    ) {
        if matches!(self, AuthFailure::Refused { .. }) {
            security.count(outcome, mechanism);
        }
    }
}

/// A SASL session that expires unless the client re-authenticates.
pub(super) struct Session {
    security: Arc<ListenerSecurity>,
    mechanism: &'static str,
    /// When the session expires, or `None` if the last re-authentication set no expiry.
    ends_at: Option<Instant>,
    renewed_at: Option<Instant>,
}

impl Session {
    /// Returns the request for dispatch, or `None` if it started a re-authentication.
    pub(super) async fn admit(
        &mut self,
        dispatcher: &Dispatcher,
        socket: &mut Socket,
        peer: &Peer,
        request: Bytes,
    ) -> Result<Option<Bytes>, AuthFailure> {
        let Some(ends_at) = self.ends_at else {
            return Ok(Some(request));
        };

        let now = Instant::now();
        // A handshake too soon after the last one is dispatched like any other request.
        if api_key(&request) == Some(ApiKey::SaslHandshake)
            && self
                .renewed_at
                .is_none_or(|last| now - last >= RENEWAL_INTERVAL)
        {
            self.renewed_at = Some(now);
            self.ends_at = Box::pin(
                Login::new(dispatcher, &self.security, socket, peer).renew(self.mechanism, request),
            )
            .await?;
            return Ok(None);
        }

        if now > ends_at {
            self.security.count(AuthOutcome::Expired, self.mechanism);
            return Err(AuthFailure::refused(format!(
                "the session of {:?} has ended, and it has not logged in again",
                peer.principal.name
            )));
        }

        Ok(Some(request))
    }
}

/// The state of a SASL authentication in progress.
pub(super) struct Login<'a> {
    dispatcher: &'a Dispatcher,
    security: &'a Arc<ListenerSecurity>,
    socket: &'a mut Socket,
    peer: &'a Peer,
    /// Empty until the client has chosen a mechanism.
    mechanism: &'static str,
    /// For a re-authentication, the SASL mechanism of the existing session.
    renews: Option<&'static str>,
}

/// The authenticated identity and the session's expiry time.
type AuthenticatedLogin = (sasl::Login, Option<Instant>);

impl<'a> Login<'a> {
    pub(super) fn new(
        dispatcher: &'a Dispatcher,
        security: &'a Arc<ListenerSecurity>,
        socket: &'a mut Socket,
        peer: &'a Peer,
    ) -> Login<'a> {
        Login {
            dispatcher,
            security,
            socket,
            peer,
            mechanism: "",
            renews: None,
        }
    }

    /// Runs a connection's initial authentication. `deadline` applies only to the first request.
    /// Later ones get `connections.max.idle.ms`, because a consumer may send only one per poll.
    pub(super) async fn first(
        mut self,
        deadline: Option<Instant>,
    ) -> Result<(sasl::Login, Option<Session>), AuthFailure> {
        let security = self.security;
        let request = match deadline {
            Some(deadline) => timeout_at(deadline, self.read())
                .await
                .unwrap_or(Err(AuthFailure::Disconnected)),
            None => self.read().await,
        };
        let login = async {
            let handshake = self.answer_api_versions(request?).await?;
            self.run(handshake).await
        };
        let result = login.await;
        let (login, ends_at) = self
            .record_outcome(result, AuthOutcome::Authenticated, AuthOutcome::Refused)
            .await?;

        Ok((
            login,
            ends_at.map(|_| Session {
                security: Arc::clone(security),
                mechanism: self.mechanism,
                ends_at,
                renewed_at: None,
            }),
        ))
    }

    /// Re-authenticates a session of `mechanism`, and returns when the new session ends, if ever.
    async fn renew(
        mut self,
        mechanism: &'static str,
        handshake: Bytes,
    ) -> Result<Option<Instant>, AuthFailure> {
        self.renews = Some(mechanism);
        let result = self.run(handshake).await;
        Ok(self
            .record_outcome(
                result,
                AuthOutcome::Reauthenticated,
                AuthOutcome::RefusedAgain,
            )
            .await?
            .1)
    }

    /// Records the result in the metrics, and delays a failure to slow down password guessing.
    async fn record_outcome(
        &mut self,
        mut result: Result<AuthenticatedLogin, AuthFailure>,
        accepted: AuthOutcome,
        refused: AuthOutcome,
    ) -> Result<AuthenticatedLogin, AuthFailure> {
        match &mut result {
            Ok(_) => self.security.count(accepted, self.mechanism),
            Err(AuthFailure::Disconnected) => {}
            Err(AuthFailure::Refused { response, .. }) => {
                self.security.count(refused, self.mechanism);
                sleep(self.security.failure_delay).await;
                if let Some(response) = response.take() {
                    let _ = self.write(response).await;
                }
            }
        }
        result
    }

    /// Serves ApiVersions requests, and returns the first request of another API.
    async fn answer_api_versions(&mut self, mut request: Bytes) -> Result<Bytes, AuthFailure> {
        for _ in 0..MAX_API_VERSIONS {
            if api_key(&request) != Some(ApiKey::ApiVersions) {
                break;
            }
            if let Reply::Frame(response) = self
                .dispatcher
                .handle(self.peer, request)
                .await
                .map_err(AuthFailure::refused)?
                .reply
            {
                self.write(response).await?;
            }
            request = self.read().await?;
        }
        Ok(request)
    }

    /// Runs the SASL exchange that starts with the SaslHandshake request `handshake`. Returns the
    /// login and the time at which its session expires.
    async fn run(&mut self, handshake: Bytes) -> Result<AuthenticatedLogin, AuthFailure> {
        let (header, request) = self.decode::<SaslHandshakeRequest>(handshake)?;
        let mut exchange = self.choose_mechanism(&header, &request.mechanism).await?;
        // After SaslHandshake version 0, tokens are not wrapped in SaslAuthenticate requests.
        let is_bare = header.request_api_version == 0;
        let node = self.dispatcher.role.node();
        loop {
            let (framing, message) =
                match (self.read_message(is_bare).await, exchange.pending_refusal()) {
                    (Err(_), Some(refusal)) => {
                        return Err(self.refuse(&SaslFraming::Bare, refusal.clone()));
                    }
                    (read, _) => read?,
                };

            if self.mechanism == "PLAIN" {
                // Checking a password against a SCRAM credential costs more than a TLS handshake.
                self.security.yield_before_handshake().await;
            }

            let now_ms = node.clock.now_ms();
            let image = node.image();
            let step = exchange.step(
                &message,
                &node.authentication.users(Arc::clone(&image)),
                now_ms,
            );

            if let Step::Done { login, .. } = &step
                && exchange.uses_metadata()
                && self.renews.is_none()
            {
                self.close_on_removal(login, &image)?;
            }

            drop(image);

            match self.require_same_identity(step) {
                Step::Challenge(challenge) => self.write(framing.reply(challenge, 0)?).await?,
                Step::Refused(refusal) => return Err(self.refuse(&framing, refusal)),
                Step::Done { reply, login } => {
                    let lifetime_ms = self.security.session_lifetime_ms(
                        self.mechanism,
                        login.expires_at_ms.map(|at| at.saturating_sub(now_ms)),
                    );
                    let ends_at = lifetime_ms.and_then(|ms| {
                        Instant::now().checked_add(Duration::from_millis(ms.unsigned_abs()))
                    });
                    // The client sends the last GSSAPI token, and expects no reply.
                    if !(is_bare && self.mechanism == "GSSAPI") {
                        self.write(framing.reply(reply, lifetime_ms.unwrap_or(0))?)
                            .await?;
                    }
                    return Ok((login, ends_at));
                }
            }
        }
    }

    /// Makes the removal of the user close this connection. Fails if the user has been removed
    /// since `checked`, the image against which the login was checked.
    fn close_on_removal(
        &self,
        login: &sasl::Login,
        checked: &MetadataImage,
    ) -> Result<(), AuthFailure> {
        let node = self.dispatcher.role.node();
        let user = &login.principal.name;
        let existed = checked.scram.has_user(user);
        // A token's owner need not be a user in the metadata.
        if existed || !login.token_authenticated {
            node.user_connections.add(user, &self.peer.connection);
        }

        if existed && !node.image().scram.has_user(user) {
            return Err(AuthFailure::Disconnected);
        }
        Ok(())
    }

    /// Handles SaslHandshake, and starts the exchange for the requested mechanism.
    async fn choose_mechanism(
        &mut self,
        header: &RequestHeader,
        wanted: &str,
    ) -> Result<ServerExchange, AuthFailure> {
        let offered = self.security.mechanisms();
        let response = |code: ErrorCode| {
            let mechanisms = offered.iter().map(ToString::to_string).collect();
            encode::<SaslHandshakeRequest>(
                header,
                &SaslHandshakeResponse {
                    error_code: code.code(),
                    mechanisms,
                    ..Default::default()
                },
            )
        };

        let chosen = offered
            .iter()
            .find(|name| **name == wanted)
            .and_then(|name| Some((name, self.security.sasl.as_ref()?.begin(name)?)));
        let Some((mechanism, exchange)) = chosen else {
            let wanted: String = wanted.chars().take(MAX_MECHANISM_NAME_CHARS).collect();
            let reason = format!(
                "the client wants the mechanism {wanted:?}, but the listener offers {}",
                offered.join(", ")
            );
            return Err(AuthFailure::Refused {
                reason,
                response: response(ErrorCode::UnsupportedSaslMechanism).ok(),
            });
        };

        self.mechanism = mechanism;
        self.write(response(ErrorCode::None)?).await?;

        match self.renews {
            Some(old) if old != wanted => Err(AuthFailure::refused(format!(
                "the client tried to change the SASL mechanism from {old} to {wanted} during \
                 re-authentication"
            ))),
            _ => Ok(exchange),
        }
    }

    /// Rejects a re-authentication that changes the identity. A delegation token of the same user
    /// counts as a different identity, because it cannot create tokens.
    fn require_same_identity(&self, step: Step) -> Step {
        let Step::Done { login, .. } = &step else {
            return step;
        };
        let old = &*self.peer.principal;
        let new = &login.principal;
        if self.renews.is_none()
            || (old, self.peer.token_authenticated) == (new, login.token_authenticated)
        {
            return step;
        }
        let [from, to] =
            [old, new].map(|principal| format!("{}.{}", principal.principal_type, principal.name));
        Step::Refused(Refusal {
            told: format!("Cannot change principals during re-authentication from {from}: {to}"),
            reason: format!(
                "{:?} tried to re-authenticate the session of {:?}",
                new.name, old.name
            ),
        })
    }

    fn refuse(&self, framing: &SaslFraming, Refusal { mut told, reason }: Refusal) -> AuthFailure {
        if self.renews.is_some() {
            told = told.replace("during authentication", "during re-authentication");
        }
        let response = if told.is_empty() {
            None
        } else {
            framing.refusal(told)
        };
        AuthFailure::Refused {
            reason: format!("the login by {} failed: {reason}", self.mechanism),
            response,
        }
    }

    /// Reads the client's next SASL token.
    async fn read_message(&mut self, is_bare: bool) -> Result<(SaslFraming, Bytes), AuthFailure> {
        let frame = self.read().await?;
        if is_bare {
            return Ok((SaslFraming::Bare, frame));
        }
        let (header, request) = self.decode::<SaslAuthenticateRequest>(frame)?;
        Ok((SaslFraming::Request(header), request.auth_bytes))
    }

    /// Decodes the expected request `R`. Fails without parsing the body if the API differs.
    fn decode<R: Request>(&self, frame: Bytes) -> Result<(RequestHeader, R), AuthFailure> {
        let key = api_key(&frame);
        if key != Some(R::KEY) {
            let name = key.map_or("an unknown request", ApiKey::name);
            let protocol = self.security.protocol;
            return Err(AuthFailure::refused(format!(
                "{name} came before the login (is security.protocol={protocol} set in the client?)"
            )));
        }
        let malformed =
            |error| AuthFailure::refused(format!("malformed {} request: {error}", R::KEY.name()));
        let mut reader = Reader::new(frame);
        let header = frame::decode_request_header(&mut reader).map_err(malformed)?;
        let request = R::decode(&mut reader, header.request_api_version).map_err(malformed)?;
        Ok((header, request))
    }

    async fn read(&mut self) -> Result<Bytes, AuthFailure> {
        match self
            .socket
            .read_login_frame(self.security.max_login_bytes)
            .await
        {
            Ok(Some(frame)) => Ok(frame),
            Ok(None) | Err(ReadError::Io(_) | ReadError::Idle(_)) => Err(AuthFailure::Disconnected),
            Err(ReadError::TooLarge { size, limit }) => Err(AuthFailure::refused(format!(
                "a request of {size} bytes is larger than sasl.server.max.receive.size={limit}"
            ))),
            Err(error) => Err(AuthFailure::refused(error)),
        }
    }

    async fn write(&mut self, response: Frame) -> Result<(), AuthFailure> {
        self.socket
            .write_frame(response)
            .await
            .map_err(|_| AuthFailure::Disconnected)
    }
}

/// How a SASL token and its reply are framed.
enum SaslFraming {
    /// A raw length-prefixed token, used after SaslHandshake version 0.
    Bare,
    /// A token wrapped in a SaslAuthenticate request.
    Request(RequestHeader),
}

impl SaslFraming {
    /// Frames a SASL reply. Raw tokens cannot carry `session_lifetime_ms`.
    fn reply(&self, reply: Vec<u8>, session_lifetime_ms: i64) -> Result<Frame, AuthFailure> {
        match self {
            SaslFraming::Bare => {
                let length = i32::try_from(reply.len()).map_err(AuthFailure::refused)?;
                Ok(Frame {
                    chunks: vec![Chunk::Bytes(
                        [&length.to_be_bytes()[..], &reply].concat().into(),
                    )],
                })
            }
            SaslFraming::Request(header) => {
                let response = SaslAuthenticateResponse {
                    auth_bytes: reply.into(),
                    session_lifetime_ms,
                    ..Default::default()
                };
                encode::<SaslAuthenticateRequest>(header, &response)
            }
        }
    }

    /// Returns the error response, or `None` for raw tokens, which cannot carry an error.
    fn refusal(&self, text: String) -> Option<Frame> {
        let SaslFraming::Request(header) = self else {
            return None;
        };
        let error_code = ErrorCode::SaslAuthenticationFailed.code();
        encode::<SaslAuthenticateRequest>(
            header,
            &SaslAuthenticateResponse {
                error_code,
                error_message: Some(text),
                ..Default::default()
            },
        )
        .ok()
    }
}

fn encode<R: Request>(
    header: &RequestHeader,
    response: &R::Response,
) -> Result<Frame, AuthFailure> {
    frame::encode_response(
        header.correlation_id,
        R::KEY,
        response,
        header.request_api_version,
    )
    .map_err(AuthFailure::refused)
}
