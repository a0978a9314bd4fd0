//! In-memory handshake tests, using `tests/golden/tls` and generated certificates.

mod negotiation;
mod reload;
mod stores;
mod trust;

use rustls::{ClientConnection, ServerConnection};

use super::in_memory::{run_handshake, transfer_tls_bytes};
use super::{ClientTls, ServerTls, server_name};
use crate::certificates::{Authority, Issued, Validity};
use crate::security_protocol::SecurityProtocol;
use crate::settings::Settings;
use crate::x509::certificate::Side;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/tls/");
const KEYSTORE: &str = "ssl.key.location=@v1.key; ssl.certificate.location=@v1.pem";
const TRUSTSTORE: &str = "ssl.truststore.location=@ca.pem";
const REQUIRED: &str = "ssl.client.auth=required";
const VERSIONS: [&str; 2] = [
    "ssl.enabled.protocols=TLSv1.2",
    "ssl.enabled.protocols=TLSv1.3",
];

/// Builds settings from `key=value; key=value` strings. `@` expands to the golden directory.
fn settings(parts: &[&str]) -> Settings {
    let text = parts.join("; ").replace("=@", &format!("={GOLDEN}"));
    Settings::from_iter(
        text.split("; ")
            .filter_map(|property| property.split_once('=')),
    )
    .of_listener("x")
}

fn golden(name: &str) -> Vec<u8> {
    std::fs::read(format!("{GOLDEN}{name}")).unwrap()
}

fn client(parts: &[&str]) -> ClientTls {
    ClientTls::new(&settings(parts)).unwrap()
}

fn server(parts: &[&str]) -> ServerTls {
    ServerTls::new(&settings(parts), SecurityProtocol::Ssl).unwrap()
}

fn error_of(parts: &[&str]) -> String {
    ServerTls::new(&settings(parts), SecurityProtocol::Ssl)
        .unwrap_err()
        .0
        .replace(GOLDEN, "")
}

fn authority(subject: &str) -> Authority {
    Authority::new(subject, Validity::days(1)).unwrap()
}

fn keystore_settings(issued: &Issued) -> String {
    format!(
        "ssl.keystore.key={}; ssl.keystore.certificate.chain={}",
        issued.key.expose(),
        issued.certificate
    )
}

fn truststore_settings(certificates: &str) -> String {
    format!("ssl.truststore.certificates={certificates}")
}

/// The client and server error messages for a failed handshake.
#[derive(Debug, PartialEq)]
struct Failure {
    client: String,
    server: String,
}

fn connect_to(
    host: &str,
    client: &ClientTls,
    server: &ServerTls,
) -> Result<ServerConnection, Failure> {
    let mut connecting =
        ClientConnection::new(client.config(), server_name(host).unwrap()).unwrap();
    let mut accepting = ServerConnection::new(server.config()).unwrap();
    let (of_client, of_server) = match run_handshake(&mut connecting, &mut accepting) {
        Ok(()) => return Ok(accepting),
        Err((Side::Client, error)) => (
            error,
            transfer_tls_bytes(&mut connecting, &mut accepting).unwrap_err(),
        ),
        Err((Side::Server, error)) => (
            transfer_tls_bytes(&mut accepting, &mut connecting).unwrap_err(),
            error,
        ),
    };
    Err(Failure {
        client: client.explain(&of_client),
        server: server.explain(&of_server),
    })
}

/// Performs a handshake and returns the client's principal name.
fn connect(client: &ClientTls, server: &ServerTls) -> Result<String, Failure> {
    connect_to("localhost", client, server).map(|connection| {
        server
            .principal(connection.peer_certificates())
            .unwrap()
            .name
    })
}

/// Checks that two sides with the same settings accept each other in both versions of TLS.
#[track_caller]
fn assert_mutual_tls(parts: &[&str], subject: &str) {
    for version in VERSIONS {
        let parts = [parts, &[REQUIRED, version]].concat();
        assert_eq!(
            connect(&client(&parts), &server(&parts)).as_deref(),
            Ok(subject),
            "{parts:?}"
        );
    }
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(
        text.contains(part) && !text.contains('\n'),
        "{part:?} is not in {text:?}"
    );
}
