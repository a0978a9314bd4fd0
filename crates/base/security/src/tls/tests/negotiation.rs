//! Tests of TLS version, cipher suite, key exchange and client certificate negotiation.

use rustls::{CipherSuite, HandshakeKind, NamedGroup, ProtocolVersion};

use super::*;
use crate::tls::handshake_in_memory;

fn negotiate(of_client: &str, of_server: &str) -> Result<ServerConnection, Failure> {
    connect_to(
        "localhost",
        &client(&[TRUSTSTORE, of_client]),
        &server(&[KEYSTORE, TRUSTSTORE, of_server]),
    )
}

#[test]
fn cheapest_key_exchange_is_chosen_without_a_retry() {
    for version in VERSIONS {
        let connection = negotiate(version, "").unwrap();
        assert_eq!(
            connection.negotiated_key_exchange_group().unwrap().name(),
            NamedGroup::X25519
        );
        assert_eq!(connection.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn the_settings_choose_version_and_suite() {
    let version = |of_client, of_server| {
        negotiate(of_client, of_server)
            .unwrap()
            .protocol_version()
            .unwrap()
    };
    assert_eq!(
        version("", "ssl.protocol=TLSv1.2"),
        ProtocolVersion::TLSv1_3
    );
    assert_eq!(
        version("ssl.protocol=TLSv1.2", ""),
        ProtocolVersion::TLSv1_2
    );
    assert_eq!(
        version("", "ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1"),
        ProtocolVersion::TLSv1_2
    );
    assert_eq!(
        version(
            "",
            "ssl.cipher.suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
        ),
        ProtocolVersion::TLSv1_2
    );

    let suites = "ssl.cipher.suites=TLS_CHACHA20_POLY1305_SHA256,TLS_AES_256_GCM_SHA384";
    assert_eq!(
        negotiate("", suites)
            .unwrap()
            .negotiated_cipher_suite()
            .unwrap()
            .suite(),
        CipherSuite::TLS13_CHACHA20_POLY1305_SHA256
    );

    for (of_client, of_server, advice) in [
        (VERSIONS[0], VERSIONS[1], "compare ssl.enabled.protocols"),
        (VERSIONS[1], VERSIONS[0], "compare ssl.enabled.protocols"),
        (
            "ssl.cipher.suites=TLS_AES_128_GCM_SHA256",
            suites,
            "compare ssl.cipher.suites",
        ),
    ] {
        let failure = negotiate(of_client, of_server).unwrap_err();
        assert_contains(&failure.client, advice);
        assert_contains(&failure.server, advice);
    }
}

#[test]
fn unsupported_settings_cause_an_error_or_warning() {
    for (setting, cause) in [
        (
            "ssl.enabled.protocols=TLSv1.1",
            "ottla does not support TLSv1.1: choose from TLSv1.2, TLSv1.3",
        ),
        (
            "ssl.enabled.protocols=TLSv1.2; ssl.cipher.suites=TLS_AES_128_GCM_SHA256",
            "has no suite for the versions",
        ),
        (
            "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            "has no suite for the type of key",
        ),
        (
            "ssl.engine.factory.class=com.example.Engines",
            "cannot run com.example.Engines",
        ),
        (
            "ssl.client.auth=true",
            "true is not one of required, requested and none",
        ),
        (
            "ssl.principal.mapping.rules=x",
            "ssl.principal.mapping.rules: x is neither",
        ),
    ] {
        assert_contains(&error_of(&[KEYSTORE, setting]), cause);
    }

    let warnings = server(&[
        KEYSTORE,
        REQUIRED,
        "ssl.enabled.protocols=TLSv1.2,TLSv1; ssl.provider=BC",
    ])
    .warnings()
    .concat();

    for part in [
        "skipping TLSv1,",
        "ssl.provider has no effect",
        "all public authorities",
    ] {
        assert_contains(&warnings, part);
    }

    assert!(
        ClientTls::new(&settings(&[
            TRUSTSTORE,
            "ssl.endpoint.identification.algorithm=htps"
        ]))
        .is_err()
    );
}

#[test]
fn a_client_without_a_fitting_certificate_is_anonymous_or_refused() {
    let stranger = keystore_settings(
        &authority("CN=other")
            .issue("CN=eve", &[], Validity::days(1))
            .unwrap(),
    );
    let requesting = server(&[KEYSTORE, TRUSTSTORE, "ssl.client.auth=requested"]);

    for (keystore, cause) in [
        (
            VERSIONS[0],
            "the broker requires a client certificate: set ssl.keystore.location",
        ),
        (
            VERSIONS[1],
            "the broker requires a client certificate: set ssl.keystore.location",
        ),
        (
            &stranger,
            "the broker refuses the certificate \"CN=eve\": check that its truststore has \
             \"CN=other\"",
        ),
    ] {
        assert_eq!(
            connect(&client(&[TRUSTSTORE, keystore]), &requesting).unwrap(),
            "ANONYMOUS"
        );
        assert_eq!(negotiate(keystore, REQUIRED).unwrap_err().client, cause);
    }
}

#[test]
fn sasl_listeners_need_prefixed_client_auth_setting() {
    let listener = |setting| {
        ServerTls::new(
            &settings(&[KEYSTORE, TRUSTSTORE, setting]),
            SecurityProtocol::SaslSsl,
        )
        .unwrap()
    };
    assert!(connect(&client(&[TRUSTSTORE]), &listener(REQUIRED)).is_ok());
    assert_contains(
        &listener(REQUIRED).warnings()[0],
        "set listener.name.x.ssl.client.auth",
    );
    assert!(
        connect(
            &client(&[TRUSTSTORE]),
            &listener("listener.name.x.ssl.client.auth=required")
        )
        .is_err()
    );
}

#[test]
fn a_node_learns_its_own_principal() {
    let parts = [
        KEYSTORE,
        TRUSTSTORE,
        REQUIRED,
        "ssl.principal.mapping.rules=RULE:CN=(.*?),.*/$1/U",
    ];
    assert_eq!(
        handshake_in_memory(&client(&parts), &server(&parts))
            .unwrap()
            .to_string(),
        "User:LOCALHOST"
    );
    assert_contains(
        &handshake_in_memory(&client(&[TRUSTSTORE]), &server(&parts)).unwrap_err(),
        "the client sent no certificate",
    );
}

#[test]
fn openssls_settings_are_rejected_unless_they_change_nothing() {
    for name in ["ssl.curves.list", "ssl.engine.location", "ssl.providers"] {
        let error = ClientTls::new(&settings(&[&format!("{name}=x")])).unwrap_err();
        assert_contains(&error.0, &format!("{name}: x is not supported"));
    }

    let harmless = "ssl.providers=default,legacy; enable.ssl.certificate.verification=false";
    let tls = client(&["ssl.ca.location=@ca.pem", harmless]);
    assert_contains(&tls.warnings().concat(), "verification=false has no effect");
}
