//! Fuzzes a listener that requires client certificates. No input may complete a handshake.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::ServerTls;

static LISTENER: LazyLock<ServerTls> = LazyLock::new(|| {
    let settings = Settings::from_iter([
        (
            "ssl.keystore.key",
            include_str!("../../../tests/golden/tls/ed25519.pem"),
        ),
        (
            "ssl.truststore.certificates",
            include_str!("../../../tests/golden/tls/ca.pem"),
        ),
        ("ssl.client.auth", "required"),
    ]);
    ServerTls::new(&settings, SecurityProtocol::Ssl).expect("usable stores")
});

/// A TLS 1.2 ClientHello. In that version the client's certificates are sent unencrypted.
const HELLO: &[u8] =
    b"\x16\x03\x03\0\x3f\x01\0\0\x3b\x03\x0301234567890123456789012345678901\0\0\x02\xc0\x2b\x01\0\
    \0\x10\0\x0a\0\x04\0\x02\0\x1d\0\x0d\0\x04\0\x02\x08\x07";

/// Feeds bytes to the listener, and returns whether it expects more.
fn feed(mut bytes: &[u8]) -> bool {
    let mut connection = rustls::ServerConnection::new(LISTENER.config()).expect("a valid config");
    while connection
        .read_tls(&mut bytes)
        .is_ok_and(|length| length > 0)
    {
        if let Err(error) = connection.process_new_packets() {
            assert!(!LISTENER.explain(&error).contains('\n'));
            return false;
        }
    }
    assert!(connection.is_handshaking());
    true
}

fn with_length(width: usize, bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[4 - width..], bytes].concat()
}

fuzz_target!(init: assert!(feed(HELLO)), |data: &[u8]| {
    feed(data);
    feed(&[HELLO, data].concat());
    let as_certificate = [&[0x0b][..], &with_length(3, &with_length(3, &with_length(3, data)))].concat();
    feed(&[HELLO, b"\x16\x03\x03", &with_length(2, &as_certificate)].concat());
});
