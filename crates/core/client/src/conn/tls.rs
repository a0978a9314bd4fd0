//! The TLS handshake of a connection, and the reasons why it fails.

use std::io::{self, ErrorKind};

use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::transport::{self, TlsStream, Transport};
use tokio::net::TcpStream;

use super::errors::{AuthenticationError, CLOSED_IN_HANDSHAKE, Disconnect};
use super::io_error_text;
use crate::credentials::Credentials;

/// Performs the TLS handshake with `host`, if TLS is enabled.
pub(super) async fn handshake(
    credentials: &Credentials,
    stream: TcpStream,
    host: &str,
) -> Result<Transport, Disconnect> {
    let Some(tls) = credentials.tls() else {
        return Ok(Transport::Plain(stream));
    };

    let without_tls = if credentials.mechanism.is_some() {
        SecurityProtocol::SaslPlaintext
    } else {
        SecurityProtocol::Plaintext
    };

    Box::pin(TlsStream::connect(stream, host, tls))
        .await
        .map(Transport::Tls)
        .map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe => Disconnect::Io(format!(
                "{CLOSED_IN_HANDSHAKE}: the port may not speak TLS \
                     (security.protocol={without_tls})"
            )),
            _ => classify_tls_error(credentials, &error)
                .unwrap_or_else(|| Disconnect::Io(io_error_text(&error))),
        })
}

/// Returns why the TLS handshake has failed, or `None` if `error` is about something else.
pub(super) fn classify_tls_error(
    credentials: &Credentials,
    error: &io::Error,
) -> Option<Disconnect> {
    Some(match transport::tls_error(error)? {
        error if transport::is_not_tls(error) => Disconnect::Io("does not speak TLS".to_owned()),
        error => AuthenticationError::Tls(credentials.tls()?.explain(error)).into(),
    })
}
