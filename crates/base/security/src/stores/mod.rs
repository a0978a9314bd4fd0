//! Parses PEM, PKCS12 and JKS keystores and truststores, without file I/O. The format is detected
//! from the content, since Java also accepts JKS and PKCS12 interchangeably.

mod encryption;
mod identity;
mod jks;
mod pem;
mod pkcs12;

pub use self::identity::Identity;
pub(crate) use self::pem::revocation_lists;
use crate::ber::SEQUENCE;
use crate::x509::certificate::{Certificate, PublicKey};

/// A keystore or truststore error. Its message is meant to be appended to the file name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("is empty")]
    Empty,
    #[error("is neither PEM, PKCS12 nor JKS")]
    UnknownFormat,
    #[error("is damaged or cut short")]
    Damaged,
    #[error("has another password, or is damaged")]
    Password,
    #[error("has a key with another password")]
    KeyPassword,
    #[error("has no private key")]
    NoKey,
    #[error("has no certificate")]
    NoCertificate,
    #[error("has several private keys, but PEM allows one")]
    SeveralKeys,
    #[error("has a key that does not belong to the first certificate, {0}")]
    KeyMismatch(String),
    #[error("has a key that is not supported: use {}", PublicKey::SUPPORTED)]
    UnsupportedKey,
    #[error(
        "is protected by {0}, which is not supported: convert it with keytool -importkeystore, or \
         a key with openssl pkcs8 -topk8"
    )]
    UnsupportedProtection(String),
}

enum StoredKey {
    /// An unencrypted key in PKCS#8, PKCS#1 or SEC1 format.
    Plain(Vec<u8>),
    /// An `EncryptedPrivateKeyInfo`.
    Encrypted(Vec<u8>),
    /// An unreadable key, which is an error only if the store is used as a keystore.
    Unusable(StoreError),
}

impl StoredKey {
    fn decrypt(self, password: &str) -> Result<Vec<u8>, StoreError> {
        match self {
            StoredKey::Plain(key) => Ok(key),
            StoredKey::Encrypted(key) => encryption::decrypt_key(&key, password),
            StoredKey::Unusable(error) => Err(error),
        }
    }
}

/// A parsed keystore or truststore.
#[derive(Default)]
pub struct Store {
    /// The private keys, each with its certificate chain, leaf first.
    keys: Vec<(StoredKey, Vec<Certificate>)>,
    /// The certificates trusted if this is a truststore. As in Java, includes each key's own.
    trusted: Vec<Certificate>,
}

impl Store {
    /// Reads a store, and checks its integrity if there is a password.
    pub fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
        match bytes {
            [] => Err(StoreError::Empty),
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password),
            [0xce, 0xce, 0xce, 0xce, ..] => {
                Err(StoreError::UnsupportedProtection("JCEKS".to_owned()))
            }
            // Check beyond the first byte, because the SEQUENCE tag is also the ASCII digit 0.
            [SEQUENCE, 0x80..=0x84, ..] | [SEQUENCE, _, 2, 1, ..] => {
                match Certificate::parse(bytes) {
                    Some(certificate) => Ok(Store {
                        keys: Vec::new(),
                        trusted: vec![certificate],
                    }),
                    None => pkcs12::read(bytes, password),
                }
            }
            _ => pem::read(bytes),
        }
    }

    /// Attaches a separately configured certificate chain to the key.
    pub(crate) fn set_chain(&mut self, chain: &[Certificate]) {
        self.keys
            .iter_mut()
            .for_each(|(_, own)| *own = chain.to_vec());
    }

    /// Decrypts the keys, skipping unsupported key types. Fails if all are unsupported.
    pub fn identities(self, key_password: &str) -> Result<Vec<Identity>, StoreError> {
        let if_none = if self.keys.is_empty() {
            StoreError::NoKey
        } else {
            StoreError::UnsupportedKey
        };
        let all = self
            .keys
            .into_iter()
            .map(|(key, chain)| Identity::new(&key.decrypt(key_password)?, chain));
        let usable: Vec<_> = all
            .filter(|identity| !matches!(identity, Err(StoreError::UnsupportedKey)))
            .collect::<Result<_, _>>()?;
        if usable.is_empty() {
            Err(if_none)
        } else {
            Ok(usable)
        }
    }

    /// Decrypts the first key, which needs no certificate.
    pub(crate) fn first_key(self, key_password: &str) -> Result<Vec<u8>, StoreError> {
        self.keys
            .into_iter()
            .next()
            .ok_or(StoreError::NoKey)?
            .0
            .decrypt(key_password)
    }

    pub(crate) fn certificates(self) -> Result<Vec<Certificate>, StoreError> {
        if self.trusted.is_empty() {
            Err(StoreError::NoCertificate)
        } else {
            Ok(self.trusted)
        }
    }

    fn add_key(&mut self, key: StoredKey, chain: Vec<Certificate>) {
        self.trusted.extend(chain.first().cloned());
        self.keys.push((key, chain));
    }
}

fn parse_or_corrupt<T>(read: impl FnOnce() -> Option<T>) -> Result<T, StoreError> {
    read().ok_or(StoreError::Damaged)
}
