//! Generates session keys, and signs and verifies requests to the leader.
//!
//! Source: `InternalRequestSignature`, `DistributedHerder.checkForKeyRotation`; KIP-507.

use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_connect_api::Config;
use ottla_connect_core::storage::SessionKey;
use ring::hmac;

use super::error::{HerderError, Result};
use super::leader_client::Signature;

/// Each algorithm with its Java name and Java's key size in bytes.
static ALGORITHMS: [(&str, &hmac::Algorithm, usize); 4] = [
    ("HmacSHA1", &hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, 64),
    ("HmacSHA256", &hmac::HMAC_SHA256, 32),
    ("HmacSHA384", &hmac::HMAC_SHA384, 48),
    ("HmacSHA512", &hmac::HMAC_SHA512, 64),
];
const KEY_BITS: std::ops::RangeInclusive<i64> = 40..=65_536;

type Algorithm = &'static (&'static str, &'static hmac::Algorithm, usize);

pub(super) struct RequestSigner {
    key_algorithm: Algorithm,
    key_bytes: usize,
    /// Zero disables key rotation.
    key_ttl_ms: i64,
    signs_with: Algorithm,
    accepts: Vec<Algorithm>,
}

impl RequestSigner {
    pub(super) fn new(config: &Config) -> anyhow::Result<RequestSigner> {
        let find = |key: &str, name: &str| {
            let found = ALGORITHMS
                .iter()
                .find(|(known, ..)| known.eq_ignore_ascii_case(name));
            found.with_context(|| {
                format!(
                    "invalid {key} value {name}; use HmacSHA256, HmacSHA384, HmacSHA512 or HmacSHA1"
                )
            })
        };

        let configured = |key: &str| find(key, config.string(key));
        let key_algorithm = configured("inter.worker.key.generation.algorithm")?;
        let signs_with = configured("inter.worker.signature.algorithm")?;
        let key = "inter.worker.verification.algorithms";
        let accepts = config
            .list(key)
            .iter()
            .map(|name| find(key, name))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let bits = config.optional_integer("inter.worker.key.size");
        ensure!(
            bits.is_none_or(|bits| KEY_BITS.contains(&bits)),
            "inter.worker.key.size must be between 40 and 65536 bits"
        );

        let (_, _, default_key_bytes) = *key_algorithm;
        let key_bytes = bits.map_or(default_key_bytes, |bits| (bits as usize).div_ceil(8));
        Ok(RequestSigner {
            key_algorithm,
            key_bytes,
            key_ttl_ms: config.integer("inter.worker.key.ttl.ms"),
            signs_with,
            accepts,
        })
    }

    /// Returns how long the leader may keep this key.
    pub(super) fn time_left(&self, key: Option<&SessionKey>, now_ms: i64) -> Duration {
        let (algorithm_name, ..) = *self.key_algorithm;
        let usable =
            key.filter(|key| key.algorithm == algorithm_name && key.bytes.len() == self.key_bytes);
        match usable {
            None => Duration::ZERO,
            Some(_) if self.key_ttl_ms == 0 => Duration::MAX,
            Some(key) => Duration::from_millis(
                key.created
                    .saturating_add(self.key_ttl_ms)
                    .saturating_sub(now_ms)
                    .try_into()
                    .unwrap_or(0),
            ),
        }
    }

    pub(super) fn new_key(&self, now_ms: i64) -> Result<SessionKey> {
        let mut bytes = vec![0; self.key_bytes];
        getrandom::fill(&mut bytes)
            .map_err(|error| HerderError::Failed(format!("cannot make a session key: {error}")))?;
        Ok(SessionKey {
            bytes,
            algorithm: self.key_algorithm.0.to_owned(),
            created: now_ms,
        })
    }

    pub(super) fn sign(&self, key: &SessionKey, body: &[u8]) -> Signature {
        let (name, algorithm, _) = *self.signs_with;
        Signature {
            algorithm: name.to_owned(),
            authorization: STANDARD
                .encode(hmac::sign(&hmac::Key::new(*algorithm, &key.bytes), body)),
        }
    }

    pub(super) fn verify(
        &self,
        key: Option<&SessionKey>,
        body: &[u8],
        signature: Option<Signature>,
    ) -> Result<()> {
        let signature = signature.ok_or_else(|| {
            HerderError::BadRequest("Internal request missing required signature".to_owned())
        })?;
        let Some((_, algorithm, _)) = self
            .accepts
            .iter()
            .find(|(name, ..)| name.eq_ignore_ascii_case(&signature.algorithm))
        else {
            return Err(HerderError::BadRequest(format!(
                "This worker does not support the '{}' key signing algorithm used by other \
                 workers. Give all workers the same inter.worker.verification.algorithms.",
                signature.algorithm
            )));
        };

        let tag = STANDARD
            .decode(&signature.authorization)
            .map_err(|_| HerderError::BadRequest("The signature is not Base64".to_owned()))?;
        let missing = "This worker is still starting up and has not been able to read a session \
                       key from the config topic yet";
        let key = key.ok_or_else(|| HerderError::Unavailable(missing.to_owned()))?;
        let verified = hmac::verify(&hmac::Key::new(**algorithm, &key.bytes), body, &tag);
        verified.map_err(|_| {
            HerderError::Forbidden("Internal request contained invalid signature.".to_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_signer(key_ttl_ms: i64) -> RequestSigner {
        RequestSigner {
            key_algorithm: &ALGORITHMS[1],
            key_bytes: 32,
            key_ttl_ms,
            signs_with: &ALGORITHMS[1],
            accepts: vec![&ALGORITHMS[1]],
        }
    }

    #[test]
    fn a_signature_is_valid_only_for_its_key_and_body() {
        let signing = test_signer(0);
        let key = signing.new_key(0).unwrap();
        let other = signing.new_key(0).unwrap();
        let signature = Some(signing.sign(&key, b"[]"));
        assert_eq!(signing.verify(Some(&key), b"[]", signature.clone()), Ok(()));
        assert!(matches!(
            signing.verify(Some(&key), b"[{}]", signature.clone()),
            Err(HerderError::Forbidden(_))
        ));
        assert!(matches!(
            signing.verify(Some(&other), b"[]", signature),
            Err(HerderError::Forbidden(_))
        ));
        assert!(matches!(
            signing.verify(Some(&key), b"[]", None),
            Err(HerderError::BadRequest(_))
        ));
    }

    #[test]
    fn a_key_is_replaced_when_it_is_old_or_of_another_size() {
        let key = test_signer(0).new_key(1000).unwrap();
        assert_eq!(
            test_signer(500).time_left(Some(&key), 1100),
            Duration::from_millis(400)
        );
        assert_eq!(test_signer(500).time_left(Some(&key), 1600), Duration::ZERO);
        assert_eq!(
            test_signer(0).time_left(Some(&key), i64::MAX),
            Duration::MAX
        );
        assert_eq!(
            test_signer(0).time_left(
                Some(&SessionKey {
                    bytes: vec![1],
                    ..key
                }),
                0
            ),
            Duration::ZERO
        );
    }
}
