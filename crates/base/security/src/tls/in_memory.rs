//! An in-memory TLS handshake, used to verify that nodes with the same settings can connect to each
//! other. Source: `SslFactory.SslEngineValidator`.

use std::net::Ipv4Addr;

use rustls::{ClientConnection, ConnectionCommon, Error, ServerConnection};

use super::client::ClientTls;
use super::server::ServerTls;
use crate::principal::Principal;
use crate::x509::certificate::Side;

/// Handshakes without host name verification, and returns the client's principal.
pub fn handshake_in_memory(client: &ClientTls, server: &ServerTls) -> Result<Principal, String> {
    let mut connecting =
        ClientConnection::new(client.config_for_any_host(), Ipv4Addr::LOCALHOST.into())
            .map_err(|error| client.explain(&error))?;
    let mut accepting =
        ServerConnection::new(server.config()).map_err(|error| server.explain(&error))?;
    match run_handshake(&mut connecting, &mut accepting) {
        Ok(()) => server.principal(accepting.peer_certificates()),
        Err((Side::Client, error)) => Err(client.explain(&error)),
        Err((Side::Server, error)) => Err(server.explain(&error)),
    }
}

/// Runs a handshake to completion. An error includes the side that detected it.
pub(super) fn run_handshake(
    client: &mut ClientConnection,
    server: &mut ServerConnection,
) -> Result<(), (Side, Error)> {
    while client.wants_write() {
        transfer_tls_bytes(client, server).map_err(|error| (Side::Server, error))?;
        transfer_tls_bytes(server, client).map_err(|error| (Side::Client, error))?;
    }
    if client.is_handshaking() || server.is_handshaking() {
        Err((Side::Client, Error::HandshakeNotComplete))
    } else {
        Ok(())
    }
}

pub(super) fn transfer_tls_bytes<A, B>(
    from: &mut ConnectionCommon<A>,
    to: &mut ConnectionCommon<B>,
) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
