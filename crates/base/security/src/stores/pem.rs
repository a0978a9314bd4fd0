//! Parses PEM keys and certificates. Line breaks are ignored, because a properties file folds a
//! value into one line. Source: `DefaultSslEngineFactory.PemParser`.
//!
//! Differs: Kafka reads only PKCS#8 keys. `RSA PRIVATE KEY` and `EC PRIVATE KEY` work here too.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ottla_wire::common::text;

use super::{Store, StoreError, StoredKey, parse_or_corrupt};
use crate::ber::Value;
use crate::x509::certificate::Certificate;

/// Returns the label and the body of each block, both without white space.
fn blocks(bytes: &[u8]) -> Result<Vec<(String, String)>, StoreError> {
    // In an environment variable, line breaks often remain escaped.
    let text: String = text::decode_lossy(bytes)
        .replace("\\n", "")
        .replace("\\r", "")
        .split_whitespace()
        .collect();
    let (_, blocks) = text
        .split_once("--BEGIN")
        .ok_or(StoreError::UnknownFormat)?;
    let blocks = blocks
        .split("--BEGIN")
        .map(|block| parse_or_corrupt(|| block.split_once("--END")?.0.split_once('-')));
    blocks
        .map(|block| block.map(|(label, body)| (label.to_owned(), body.to_owned())))
        .collect()
}

fn decode(body: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(body.trim_matches(['-', '='])).ok()
}

/// Extracts the CRLs from a PEM file or a single DER-encoded CRL.
pub(crate) fn revocation_lists(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    match blocks(bytes) {
        Err(StoreError::UnknownFormat) => Ok(vec![bytes.to_vec()]),
        blocks => blocks?
            .iter()
            .filter(|(label, _)| label == "X509CRL")
            .map(|(_, body)| parse_or_corrupt(|| decode(body)))
            .collect(),
    }
}

pub(super) fn read(bytes: &[u8]) -> Result<Store, StoreError> {
    let mut key = None;
    let mut trusted = Vec::new();
    for (label, body) in blocks(bytes)? {
        let decode = || decode(&body);
        if label.ends_with("CERTIFICATE") {
            // Ignore the trailing data in OpenSSL's TRUSTED CERTIFICATE blocks.
            trusted.push(parse_or_corrupt(|| {
                Certificate::parse(Value::read(&decode()?)?.encoded)
            })?);
        } else if label.ends_with("PRIVATEKEY") {
            key = Some(match label.as_str() {
                _ if key.is_some() => StoredKey::Unusable(StoreError::SeveralKeys),
                _ if body.contains("DEK-Info:") => StoredKey::Unusable(
                    StoreError::UnsupportedProtection("OpenSSL's old PEM encryption".to_owned()),
                ),
                "ENCRYPTEDPRIVATEKEY" => StoredKey::Encrypted(parse_or_corrupt(decode)?),
                _ => StoredKey::Plain(parse_or_corrupt(decode)?),
            });
        }
    }

    Ok(Store {
        keys: key.into_iter().map(|key| (key, trusted.clone())).collect(),
        trusted,
    })
}
