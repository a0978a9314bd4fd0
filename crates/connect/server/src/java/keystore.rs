//! The key for mutual TLS between this process and the Java worker. It is written as JKS, because
//! Java's REST server cannot read PEM.
//!
//! Source: the JDK's `JavaKeyStore` and `KeyProtector`.

use anyhow::{Context, anyhow};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_security::certificates::{Authority, Validity};
use ottla_security::settings::Settings;
use ottla_security::tls::ClientTls;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// JKS requires a password. The directory's permissions are what protects the key.
pub(super) const PASSWORD: &str = "ottla-connect";
pub(super) const HOST: &str = "127.0.0.1";

const MAGIC: u32 = 0xfeed_feed;
const VERSION: u32 = 2;
const KEY_ENTRY: u32 = 1;
const TRUSTED_ENTRY: u32 = 2;
const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
/// The algorithm 1.3.6.1.4.1.42.2.17.1.1 without parameters, in DER.
const KEY_PROTECTOR: &[u8] = b"\x30\x0e\x06\x0a\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01\x05\x00";
const DIGEST_BYTES: usize = 20;
/// Long, because the key is never rotated while the worker runs.
const VALIDITY_DAYS: u32 = 20 * 365;

/// Returns a new keystore for Java, also used as its truststore, and matching client TLS.
pub(super) fn new_key() -> anyhow::Result<(Vec<u8>, ClientTls)> {
    let authority = Authority::new("CN=ottla connect", Validity::days(VALIDITY_DAYS))?;
    let issued = authority.issue(
        "CN=localhost",
        &["localhost", HOST],
        Validity::days(VALIDITY_DAYS),
    )?;

    let tls = ClientTls::new(&Settings::from_iter([
        ("ssl.truststore.certificates", authority.certificate()),
        (
            "ssl.keystore.certificate.chain",
            issued.certificate.as_str(),
        ),
        ("ssl.keystore.key", issued.key.expose()),
    ]))?;

    Ok((
        encode_keystore(
            &pem_to_der(issued.key.expose())?,
            &pem_to_der(&issued.certificate)?,
            &pem_to_der(authority.certificate())?,
        )?,
        tls,
    ))
}

/// Returns the content of the first block of a PEM text.
fn pem_to_der(pem: &str) -> anyhow::Result<Vec<u8>> {
    let base64: String = pem
        .trim_start()
        .lines()
        .skip(1)
        .take_while(|line| !line.starts_with('-'))
        .collect();
    STANDARD
        .decode(base64)
        .context("the generated key is not valid PEM")
}

/// Encodes a JKS file with a private key and its certificate, and the trusted authority.
fn encode_keystore(key: &[u8], certificate: &[u8], authority: &[u8]) -> anyhow::Result<Vec<u8>> {
    let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let number = |number: u32| number.to_be_bytes().to_vec();
    let name = |name: &str| [&(name.len() as u16).to_be_bytes()[..], name.as_bytes()].concat();
    let sized = |bytes: &[u8]| [&number(bytes.len() as u32)[..], bytes].concat();
    let entry_header =
        |kind: u32, alias: &str| [number(kind), name(alias), 0_u64.to_be_bytes().to_vec()].concat();
    let x509 = |der: &[u8]| [name("X.509"), sized(der)].concat();

    let key_entry = [
        entry_header(KEY_ENTRY, "worker"),
        sized(&encrypt_private_key(key, &password)?),
        number(1), // The length of the certificate chain.
        x509(certificate),
    ]
    .concat();
    let authority_entry = [entry_header(TRUSTED_ENTRY, "authority"), x509(authority)].concat();
    let mut store = [
        number(MAGIC),
        number(VERSION),
        number(2), // The number of entries.
        key_entry,
        authority_entry,
    ]
    .concat();
    // The JKS format prescribes this phrase in its integrity digest.
    store.extend(sha1(&[&password, b"Mighty Aphrodite", &store]));
    Ok(store)
}

/// Returns an `EncryptedPrivateKeyInfo`.
fn encrypt_private_key(key: &[u8], password: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut pad = vec![0; DIGEST_BYTES];
    getrandom::fill(&mut pad).map_err(|error| anyhow!("cannot get random bytes: {error}"))?;
    let mut protected = pad.clone();
    for block in key.chunks(DIGEST_BYTES) {
        pad = sha1(&[password, &pad]);
        protected.extend(block.iter().zip(&pad).map(|(byte, mask)| byte ^ mask));
    }
    protected.extend(sha1(&[password, key]));
    Ok(der_element(
        SEQUENCE,
        &[KEY_PROTECTOR, &der_element(OCTET_STRING, &protected)].concat(),
    ))
}

fn der_element(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match (content.len() as u16).to_be_bytes() {
        [0, short @ 0..=0x7f] => vec![tag, short],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head[..], content].concat()
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &parts.concat())
        .as_ref()
        .to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_serves_as_keystore_and_truststore() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, new_key().expect("a key").0).expect("it is written");
        let path = file.path().to_str().expect("a path");
        let stores = ["keystore", "truststore"].map(|store| {
            [
                (format!("ssl.{store}.location"), path),
                (format!("ssl.{store}.password"), PASSWORD),
            ]
        });
        ClientTls::new(&stores.into_iter().flatten().collect()).expect("the store is read");
    }
}
