//! Tests client and broker validation of third-party chains (`tests/golden/tls/make-paths`).

use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::{ClientTls, ServerTls, handshake_in_memory};
use ottla_security::transport::TlsStream;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};

use super::*;

async fn connect(client: &ClientTls, server: &ServerTls, host: &str) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let (connected, accepted) = tokio::join!(
        TcpStream::connect(listener.local_addr().expect("bound")),
        listener.accept()
    );
    let connecting = TlsStream::connect(connected.expect("connected"), host, client);
    let (connected, _) = tokio::join!(
        connecting,
        TlsStream::accept(accepted.expect("accepted").0, server)
    );
    connected.map(drop).map_err(|error| {
        client.explain(ottla_security::transport::tls_error(&error).expect("an error of TLS"))
    })
}

#[tokio::test]
async fn client_and_broker_validate_chains_per_rfc_5280() {
    let golden: Value =
        serde_json::from_str(include_str!("../../golden/tls/paths.json")).expect("JSON");
    let authority = new_authority("CN=other");
    let lists = tempfile::NamedTempFile::new().expect("a file");
    let usual = server_certificate(&authority, Validity::days(1));
    let path = lists.path().display().to_string();
    let mut wrong = Vec::new();

    for case in golden["cases"].as_array().expect("cases") {
        let [title, refusal, chain, trusted, crl, host] =
            ["title", "refusal", "chain", "trusted", "lists", "host"]
                .map(|key| case[key].as_str().expect("text"));
        std::fs::write(&lists, crl).expect("written");
        let of_peer = Settings::from_iter([
            ("ssl.keystore.key", golden["key"].as_str().expect("a key")),
            ("ssl.keystore.certificate.chain", chain),
            ("ssl.truststore.certificates", authority.certificate()),
        ]);

        let of_judge = Settings::from_iter([
            ("ssl.keystore.key", usual.key.expose()),
            ("ssl.keystore.certificate.chain", usual.certificate.as_str()),
            ("ssl.truststore.certificates", trusted),
            (
                "ssl.crl.location",
                if crl.is_empty() { "" } else { path.as_str() },
            ),
            ("ssl.client.auth", "required"),
            (
                "ssl.endpoint.identification.algorithm",
                if host.is_empty() { "" } else { "https" },
            ),
        ]);

        let server =
            |settings| ServerTls::new(settings, SecurityProtocol::Ssl).map_err(|error| error.0);
        let by_client = match ClientTls::new(&of_judge) {
            Ok(client) => connect(&client, &server(&of_peer).expect("usable"), "a.example").await,
            Err(error) => Err(error.0),
        };
        let by_listener = server(&of_judge).and_then(|judge| {
            handshake_in_memory(&ClientTls::new(&of_peer).expect("usable"), &judge).map(drop)
        });

        for verdict in [by_client, by_listener] {
            if !verdict.as_ref().map_or_else(
                |said| !refusal.is_empty() && said.contains(refusal),
                |()| refusal.is_empty(),
            ) {
                wrong.push(format!("{title}: {verdict:?}"));
            }
        }
    }

    assert!(wrong.is_empty(), "{wrong:#?}");
}
