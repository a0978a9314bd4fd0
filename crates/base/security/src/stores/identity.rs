//! A private key and its certificate chain.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;

use super::StoreError;
use crate::ber::{INTEGER, OCTET_STRING, SEQUENCE, Value, encode};
use crate::provider::PROVIDER;
use crate::x509::certificate::Certificate;

/// A private key and certificate chain to present in a TLS handshake.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The certificate chain, which is never empty.
    pub(crate) chain: Vec<Certificate>,
    pub(crate) signer: Arc<CertifiedKey>,
}

impl Identity {
    pub(super) fn new(key: &[u8], chain: Vec<Certificate>) -> Result<Identity, StoreError> {
        let leaf = chain.first().ok_or(StoreError::NoCertificate)?;
        if !leaf.public_key.is_supported() {
            return Err(StoreError::UnsupportedKey);
        }

        let mismatch = || StoreError::KeyMismatch(leaf.subject.to_string());
        let load = |key| PROVIDER.key_provider.load_private_key(key).ok();
        let key = match elliptic_curve_secret(key) {
            Some(secret) => {
                load(with_public_key(secret, &leaf.public_key.bits)).ok_or_else(mismatch)?
            }
            None => load(PrivateKeyDer::try_from(key.to_vec()).map_err(|_| StoreError::Damaged)?)
                .ok_or(StoreError::UnsupportedKey)?,
        };

        if key
            .public_key()
            .is_none_or(|public_key| public_key.as_ref() != leaf.public_key.der)
        {
            return Err(mismatch());
        }

        let signer = Arc::new(CertifiedKey::new(
            chain
                .iter()
                .map(|certificate| certificate.der.clone())
                .collect(),
            key,
        ));
        Ok(Identity { chain, signer })
    }

    pub(crate) fn certificate(&self) -> &Certificate {
        &self.chain[0]
    }
}

/// Returns the private scalar of an EC key in SEC1 or PKCS#8 format.
fn elliptic_curve_secret(key: &[u8]) -> Option<&[u8]> {
    let sec1_secret = |key| {
        Value::read(key)?
            .item(1)
            .filter(|secret| secret.tag == OCTET_STRING)
            .map(|secret| secret.content)
    };
    // PKCS#8 wraps the SEC1 structure in its third item.
    sec1_secret(key).or_else(|| {
        sec1_secret(
            Value::read(key)?
                .item(2)
                .filter(|inner| inner.tag == OCTET_STRING)?
                .content,
        )
    })
}

/// Adds the public key, which Java omits from EC keys and ring needs. ring checks that they match.
fn with_public_key(secret: &[u8], public_key: &[u8]) -> PrivateKeyDer<'static> {
    const BIT_STRING: u8 = 0x03;
    const PUBLIC_KEY: u8 = 0xa1;
    let leading_zeros = vec![0; (public_key.len() / 2).saturating_sub(secret.len())];
    let secret = encode(OCTET_STRING, &[&leading_zeros, secret].concat());
    let public_key = encode(
        PUBLIC_KEY,
        &encode(BIT_STRING, &[&[0], public_key].concat()),
    );
    PrivateKeyDer::Sec1(
        encode(
            SEQUENCE,
            &[encode(INTEGER, &[1]), secret, public_key].concat(),
        )
        .into(),
    )
}
