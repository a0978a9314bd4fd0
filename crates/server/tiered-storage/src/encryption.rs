//! Encryption as in Aiven's plug-in: each segment has its own key for AES-256-GCM, which an RSA key
//! wraps by OAEP with SHA3-512. Backups are encrypted in the same way.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::pkcs8::{DecodePrivateKey, DecodePublicKey, EncodePrivateKey, LineEnding};
use rsa::rand_core::{TryCryptoRng, TryRng};
use rsa::{PrivateKey, PublicKey};
use sha3::Sha3_512;

use crate::error::RemoteError;

/// The nonce and the tag that encryption adds to each chunk.
pub(crate) const CHUNK_OVERHEAD_BYTES: usize = NONCE_LEN + 16;

/// The first line of an encrypted object, followed by a line with the wrapped key and one chunk.
const ENCRYPTED_OBJECT_MAGIC: &[u8] = b"ottla sealed 1\n";

/// The RSA keys of `encryption.key.pairs`.
#[derive(Clone)]
pub struct Keys {
    /// The id of the key that wraps new data keys.
    active: String,
    by_id: Arc<BTreeMap<String, PrivateKey>>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_id.keys()).finish()
    }
}

impl Keys {
    /// Reads the key files that the `encryption.key.*` settings name.
    pub(crate) fn load(settings: &BTreeMap<String, String>) -> Result<Keys, String> {
        let setting = |name: &str| {
            settings
                .get(name)
                .map(|value| value.trim())
                .ok_or_else(|| format!("encryption needs the setting {name}"))
        };
        let mut by_id = BTreeMap::new();

        for id in setting("encryption.key.pairs")?.split(',').map(str::trim) {
            if id.is_empty() || id.contains([':', '\n']) {
                return Err(format!(
                    "'{id}' in encryption.key.pairs must be a name without a colon"
                ));
            }

            let path = setting(&format!("encryption.key.pairs.{id}.private.key.file"))?;
            let der = read_pem(path)?;
            let private = PrivateKey::from_pkcs8_der(&der)
                .ok()
                .or_else(|| PrivateKey::from_pkcs1_der(&der).ok());
            let private =
                private.ok_or_else(|| format!("{path} is not an unencrypted RSA private key"))?;

            // Check that the key pair matches, or Aiven's plug-in would write undecryptable data.
            if let Ok(public) = setting(&format!("encryption.key.pairs.{id}.public.key.file"))
                && PublicKey::from_public_key_der(&read_pem(public)?)
                    .ok()
                    .as_ref()
                    != Some(private.as_public_key())
            {
                return Err(format!("{public} is not the public key of {path}"));
            }
            by_id.insert(id.to_owned(), private);
        }

        let keys = Keys {
            active: setting("encryption.key.pair.id")?.to_owned(),
            by_id: Arc::new(by_id),
        };
        // Fail early if the active key is missing or cannot encrypt.
        keys.new_data_key(Vec::new())
            .map_err(|error| error.to_string())?;
        Ok(keys)
    }

    /// Returns a new data key, and its wrapped form `KEYID:BASE64`.
    pub(crate) fn new_data_key(&self, aad: Vec<u8>) -> Result<(DataKey, String), RemoteError> {
        let id = &self.active;
        let secret = random_bytes::<32>()?;
        let pair = self.by_id.get(id).ok_or_else(|| {
            RemoteError::Key(format!("the key '{id}' is not in encryption.key.pairs"))
        })?;
        let wrapped = pair
            .as_public_key()
            .oaep_encrypt_with_rng::<Sha3_512, _>(&mut SystemRandom, &secret);
        let wrapped = wrapped.map_err(|error| {
            RemoteError::Key(format!(
                "the key '{id}' cannot encrypt ({error}); use 2048 bits or more"
            ))
        })?;
        Ok((
            DataKey::new(&secret, aad).expect("32 bytes are a key"),
            format!("{id}:{}", STANDARD.encode(wrapped)),
        ))
    }

    /// Encrypts a non-segment object. Decryption requires the same `name`.
    pub fn seal(&self, name: &str, plain: &[u8]) -> Result<Vec<u8>, RemoteError> {
        let (key, wrapped) = self.new_data_key(name.as_bytes().to_vec())?;
        let mut sealed = [ENCRYPTED_OBJECT_MAGIC, wrapped.as_bytes(), b"\n".as_slice()].concat();
        key.encrypt(plain, &mut sealed)?;
        Ok(sealed)
    }

    /// Returns whether `sealed` was encrypted with the currently active key.
    pub(crate) fn uses_active_key(&self, sealed: &[u8]) -> bool {
        sealed.starts_with(
            &[
                ENCRYPTED_OBJECT_MAGIC,
                self.active.as_bytes(),
                b":".as_slice(),
            ]
            .concat(),
        )
    }

    /// Decrypts the output of [`Keys::seal`].
    pub fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, RemoteError> {
        let damaged = |reason: &str| RemoteError::Damaged {
            object: name.to_owned(),
            reason: reason.to_owned(),
        };
        // The layout is: magic, wrapped data key, newline, encrypted bytes.
        let rest = sealed
            .strip_prefix(ENCRYPTED_OBJECT_MAGIC)
            .ok_or_else(|| damaged("it is not encrypted"))?;
        let end = rest
            .iter()
            .take(8192)
            .position(|byte| *byte == b'\n')
            .ok_or_else(|| damaged("it has no data key"))?;
        let key = DataKey::from_wrapped(
            Some(self),
            name,
            &String::from_utf8_lossy(&rest[..end]),
            name.as_bytes().to_vec(),
        )?;
        key.decrypt(&rest[end + 1..]).map_err(damaged)
    }

    pub fn is_sealed(bytes: &[u8]) -> bool {
        bytes.starts_with(ENCRYPTED_OBJECT_MAGIC)
    }
}

/// Returns a new key for `encryption.key.pairs.ID.private.key.file`, as PEM.
pub fn generate_private_key() -> Result<String, RemoteError> {
    let failed = |reason: String| RemoteError::Key(format!("cannot generate a key: {reason}"));
    let key =
        PrivateKey::new(&mut SystemRandom, 2048).map_err(|error| failed(error.to_string()))?;
    let pem = key
        .to_pkcs8_pem(LineEnding::LF)
        .map_err(|error| failed(error.to_string()))?;
    Ok(pem.as_str().to_owned())
}

/// Returns the first block of a PEM file. Like the plug-in, it accepts lines of any length.
fn read_pem(path: &str) -> Result<Vec<u8>, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read the key file {path}: {error}"))?;
    let lines = text
        .lines()
        .map(str::trim)
        .skip_while(|line| !line.starts_with("-----BEGIN"))
        .skip(1);
    let content: String = lines
        .take_while(|line| !line.starts_with("-----END"))
        .collect();
    STANDARD
        .decode(content)
        .ok()
        .filter(|der| !der.is_empty())
        .ok_or_else(|| format!("{path} is not an unencrypted PEM file"))
}

/// A segment's data key, and the additional authenticated data (AAD) for its chunks.
pub(crate) struct DataKey {
    key: LessSafeKey,
    aad: Vec<u8>,
}

impl DataKey {
    fn new(secret: &[u8], aad: Vec<u8>) -> Option<DataKey> {
        Some(DataKey {
            key: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, secret).ok()?),
            aad,
        })
    }

    /// Decrypts a data key of the form `KEYID:BASE64`. `object` is used only in error messages.
    pub(crate) fn from_wrapped(
        keys: Option<&Keys>,
        object: &str,
        wrapped: &str,
        aad: Vec<u8>,
    ) -> Result<DataKey, RemoteError> {
        let parts = wrapped
            .split_once(':')
            .and_then(|(id, rest)| Some((id, STANDARD.decode(rest).ok()?)));
        let Some((id, encrypted)) = parts else {
            return Err(RemoteError::Damaged {
                object: object.to_owned(),
                reason: "its data key is malformed".to_owned(),
            });
        };

        let name = id.escape_debug();
        let Some(pair) = keys.and_then(|keys| keys.by_id.get(id)) else {
            return Err(RemoteError::Key(format!(
                "{object} is encrypted with the key '{name}'; add it to \
                 rsm.config.encryption.key.pairs"
            )));
        };

        let secret = pair
            .oaep_decrypt_with_rng::<Sha3_512, _>(&mut SystemRandom, &encrypted)
            .ok();
        secret
            .and_then(|secret| DataKey::new(&secret, aad))
            .ok_or_else(|| {
                RemoteError::Key(format!(
                    "the key '{name}' does not decrypt {object}: the key file has changed, or the \
                     object is damaged"
                ))
            })
    }

    /// Appends a nonce, the encrypted bytes and the tag to `out`.
    pub(crate) fn encrypt(&self, plain: &[u8], out: &mut Vec<u8>) -> Result<(), RemoteError> {
        let nonce = random_bytes::<NONCE_LEN>()?;
        out.reserve(plain.len() + CHUNK_OVERHEAD_BYTES);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        let tag = self.key.seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(&self.aad),
            &mut out[start..],
        );
        out.extend_from_slice(
            tag.map_err(|_| RemoteError::Key("a chunk is too large to encrypt".to_owned()))?
                .as_ref(),
        );
        Ok(())
    }

    pub(crate) fn decrypt(&self, chunk: &[u8]) -> Result<Vec<u8>, &'static str> {
        let mut plain = Vec::new();
        self.decrypt_into(chunk, &mut plain)?;
        Ok(plain)
    }

    /// Decrypts a chunk (nonce, encrypted bytes, tag), replacing the content of `plain`.
    pub(crate) fn decrypt_into<'a>(
        &self,
        chunk: &[u8],
        plain: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], &'static str> {
        const TAG_MISMATCH: &str = "the encrypted bytes do not match their tag";
        let (nonce, rest) = chunk.split_first_chunk::<NONCE_LEN>().ok_or(TAG_MISMATCH)?;
        plain.clear();
        plain.extend_from_slice(rest);
        let len = self
            .key
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(&self.aad),
                plain,
            )
            .map_err(|_| TAG_MISMATCH)?
            .len();
        plain.truncate(len);
        Ok(plain.as_slice())
    }
}

pub(crate) fn random_bytes<const N: usize>() -> Result<[u8; N], RemoteError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        RemoteError::Key(format!(
            "failed to get random bytes from the operating system: {error}"
        ))
    })?;
    Ok(bytes)
}

/// The OS random number generator, for RSA padding and blinding.
struct SystemRandom;

impl TryRng for SystemRandom {
    type Error = getrandom::Error;

    fn try_next_u32(&mut self) -> Result<u32, getrandom::Error> {
        getrandom::u32()
    }

    fn try_next_u64(&mut self) -> Result<u64, getrandom::Error> {
        getrandom::u64()
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), getrandom::Error> {
        getrandom::fill(bytes)
    }
}

impl TryCryptoRng for SystemRandom {}
