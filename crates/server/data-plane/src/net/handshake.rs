//! Authenticates a new connection: first the TLS handshake, then SASL. Sources:
//! `KafkaChannel.prepare`, `Selector.maybeDelayCloseOnAuthenticationFailure`.
//!
//! Invariant: each step runs in the connection's task with a timeout, so slow clients block no
//! others.

use std::io::ErrorKind;
use std::sync::Arc;

use ottla_control_plane::authentication::{AuthOutcome, ListenerSecurity};
use ottla_security::transport::{self, TlsStream, Transport};
use ottla_server_common::request_context::Peer;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::login::{AuthFailure, Login, Session};
use super::socket::Socket;
use crate::dispatch::Dispatcher;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_RECORD_TYPE: u8 = 0x16;

/// Sets the principal of `peer`. Returns the socket, and the SASL session if it expires.
pub(super) async fn authenticate(
    dispatcher: &Dispatcher,
    security: &Arc<ListenerSecurity>,
    stream: TcpStream,
    peer: &mut Peer,
) -> Result<(Socket, Option<Box<Session>>), AuthFailure> {
    let deadline = Instant::now() + security.time_limit;
    let transport = accept_tls(security, stream, peer, deadline)
        .await
        // There is no SASL mechanism yet, so the outcome is counted under an empty name.
        .inspect_err(|failure| failure.count(security, AuthOutcome::Refused, ""))?;

    let mut socket = Socket::new(transport, dispatcher.role.node(), peer);
    if security.sasl.is_none() {
        security.count(AuthOutcome::Authenticated, "");
        return Ok((socket, None));
    }

    let (login, session) = Login::new(dispatcher, security, &mut socket, peer)
        .first(security.tls.is_none().then_some(deadline))
        .await?;
    peer.principal = Arc::new(login.principal);
    peer.token_authenticated = login.token_authenticated;
    Ok((socket, session.map(Box::new)))
}

/// Runs the TLS handshake, if the listener has TLS. Without SASL, it also sets the peer's
/// principal.
async fn accept_tls(
    security: &ListenerSecurity,
    stream: TcpStream,
    peer: &mut Peer,
    deadline: Instant,
) -> Result<Transport, AuthFailure> {
    let Some(tls) = &security.tls else {
        return Ok(Transport::Plain(stream));
    };

    let mut first = [0];
    // Health checks connect without sending data, so do not log a warning.
    let Ok(Ok(1)) = timeout_at(deadline, stream.peek(&mut first)).await else {
        return Err(AuthFailure::Disconnected);
    };

    let time_left = deadline.saturating_duration_since(Instant::now());
    security.yield_before_handshake().await;
    let accepted = timeout(
        security.step_limit,
        Box::pin(TlsStream::accept_within(stream, tls, time_left)),
    )
    .await;

    let timed_out = |limit| {
        AuthFailure::refused(format!(
            "the client has not finished its TLS handshake within {limit:?}"
        ))
    };
    let stream = match accepted.map_err(|_| timed_out(security.step_limit))? {
        Ok(stream) => stream,
        Err((error, _)) if error.kind() == ErrorKind::TimedOut => {
            return Err(timed_out(security.time_limit));
        }
        Err((error, _still_open)) => {
            let reason = match transport::tls_error(&error) {
                _ if first != [TLS_HANDSHAKE_RECORD_TYPE] => {
                    format!(
                        "this port speaks TLS, but the client does not (is security.protocol={} \
                         set in the client?)",
                        security.protocol
                    )
                }
                Some(error) => format!("the TLS handshake failed: {}", tls.explain(error)),
                None => "the client disconnected during the TLS handshake (does it trust the \
                         certificate?)"
                    .to_owned(),
            };
            sleep(security.failure_delay).await;
            return Err(AuthFailure::refused(reason));
        }
    };

    if security.sasl.is_none() {
        peer.principal = Arc::new(stream.principal(tls).map_err(AuthFailure::refused)?);
    }
    Ok(Transport::Tls(stream))
}
