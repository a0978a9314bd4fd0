//! Verifies the ECDSA certificate signatures that ring does not support: SHA-512 and P-521.
//!
//! Verification takes milliseconds, so it is used for certificates but not for handshakes.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest};
use rustls::pki_types::{AlgorithmIdentifier, alg_id};

/// A verification function that takes a public key, a digest and a signature.
type VerifyFn = fn(&[u8], &[u8], &[u8]) -> Option<()>;

macro_rules! verify_with {
    ($curve:ident) => {
        |key, hash, signature| {
            let signature = $curve::ecdsa::Signature::from_der(signature).ok()?;
            $curve::ecdsa::VerifyingKey::from_sec1_bytes(key)
                .ok()?
                .verify_prehash(hash, &signature)
                .ok()
        }
    };
}

const CURVES: [(AlgorithmIdentifier, VerifyFn); 3] = [
    (alg_id::ECDSA_P256, verify_with!(p256)),
    (alg_id::ECDSA_P384, verify_with!(p384)),
    (alg_id::ECDSA_P521, verify_with!(p521)),
];

/// An ECDSA signature scheme: a curve and a hash algorithm.
pub(super) struct Scheme(VerifyFn, &'static Algorithm);

impl Scheme {
    pub(super) fn from_algorithms(
        key_algorithm: &[u8],
        signature_algorithm: &[u8],
    ) -> Option<Scheme> {
        let hashes = [
            (alg_id::ECDSA_SHA256, &SHA256),
            (alg_id::ECDSA_SHA384, &SHA384),
            (alg_id::ECDSA_SHA512, &SHA512),
        ];
        let (_, hash) = hashes
            .into_iter()
            .find(|(id, _)| id.as_ref() == signature_algorithm)?;
        let (_, verify) = CURVES
            .into_iter()
            .find(|(id, _)| id.as_ref() == key_algorithm)?;
        Some(Scheme(verify, hash))
    }

    pub(super) fn verifies(&self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let Scheme(verify, hash) = self;
        verify(key, digest(hash, message).as_ref(), signature).is_some()
    }
}
