//! Keys and certificates as text. Line breaks do not matter, because a properties file folds a
//! value into one line. Source: `DefaultSslEngineFactory.PemParser`.
//!
//! Differs: Kafka reads only PKCS#8 keys. `RSA PRIVATE KEY` and `EC PRIVATE KEY` work here too.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ottla_wire::common::text;

use super::{Store, StoreError, StoredKey, expect};
use crate::ber::Value;
use crate::x509::certificate::Certificate;

pub(super) fn read(bytes: &[u8]) -> Result<Store, StoreError> {
    // In an environment variable, line breaks often remain escaped.
    let text: String = text::decode(bytes).replace("\\n", "").replace("\\r", "").split_whitespace().collect();
    let (_, blocks) = text.split_once("--BEGIN").ok_or(StoreError::UnknownFormat)?;
    let (mut key, mut trusted) = (None, Vec::new());
    for block in blocks.split("--BEGIN") {
        let (label, body) = expect(|| block.split_once("--END")?.0.split_once('-'))?;
        let decode = || STANDARD_NO_PAD.decode(body.trim_matches(['-', '='])).ok();
        if label.ends_with("CERTIFICATE") {
            // OpenSSL's TRUSTED CERTIFICATE has more data behind the certificate.
            trusted.push(expect(|| Certificate::parse(Value::read(&decode()?)?.encoded))?);
        } else if label.ends_with("PRIVATEKEY") {
            key = Some(match label {
                _ if key.is_some() => StoredKey::Unusable(StoreError::SeveralKeys),
                _ if body.contains("DEK-Info:") => {
                    StoredKey::Unusable(StoreError::UnsupportedProtection("OpenSSL's old PEM encryption".to_owned()))
                }
                "ENCRYPTEDPRIVATEKEY" => StoredKey::Encrypted(expect(decode)?),
                _ => StoredKey::Plain(expect(decode)?),
            });
        }
    }
    Ok(Store { keys: key.into_iter().map(|key| (key, trusted.clone())).collect(), trusted })
}
