//! Keys, encryption and checksums (RFC 3961, 3962 and 8009), built from the AES of `aes` and the
//! HMAC and PBKDF2 of `ring`.

mod cts;
mod enctype;
#[cfg(test)]
mod tests;

use std::fmt;
use std::num::NonZeroU32;

use ring::rand::{SecureRandom, SystemRandom};
use ring::{hmac, pbkdf2};
use subtle::ConstantTimeEq;

use self::cts::{Aes, BLOCK};
pub(crate) use self::enctype::Enctype;
use crate::error::Error;

/// Java's limit. The iteration count arrives in an unauthenticated message.
const MAX_ITERATIONS: u32 = 5_000_000;

/// Key usage numbers, each of which derives its own keys (RFC 4120, 7.5.1, and RFC 4121, 2).
#[derive(Clone, Copy)]
pub(crate) enum Usage {
    Timestamp = 1,
    Ticket = 2,
    AsReply = 3,
    TgsChecksum = 6,
    TgsAuthenticator = 7,
    TgsReply = 8,
    Authenticator = 11,
    ApReply = 12,
    AcceptorSeal = 22,
    InitiatorSeal = 24,
}

/// The last byte of the key derivation constant.
const CHECKSUM_KEY_SUFFIX: u8 = 0x99;
const ENCRYPTION_KEY_SUFFIX: u8 = 0xaa;
const INTEGRITY_KEY_SUFFIX: u8 = 0x55;

#[derive(Clone)]
pub(crate) struct Key {
    enctype: Enctype,
    bytes: Vec<u8>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[hidden {} key]", self.enctype.name())
    }
}

impl Key {
    /// Creates a key of encryption type `number`. Errors are prefixed with `subject`.
    pub(crate) fn new(number: i64, bytes: &[u8], subject: &str) -> Result<Key, Error> {
        let enctype = Enctype::require(number, subject)?;
        if bytes.len() != enctype.key_len() {
            return Err(Error::new(format!(
                "{subject} is damaged: its {} key has {} bytes",
                enctype.name(),
                bytes.len()
            )));
        }
        Ok(Key {
            enctype,
            bytes: bytes.to_vec(),
        })
    }

    pub(crate) fn random(enctype: Enctype) -> Result<Key, Error> {
        Ok(Key {
            enctype,
            bytes: random::<32>()?[..enctype.key_len()].to_vec(),
        })
    }

    /// Rejects iteration counts below the default, which would help a fake KDC guess passwords.
    pub(crate) fn from_password(
        enctype: Enctype,
        password: &str,
        salt: &[u8],
        iterations: Option<u32>,
    ) -> Result<Key, Error> {
        let least = enctype.default_iterations();
        let iterations = iterations.unwrap_or(least);
        match NonZeroU32::new(iterations).filter(|_| (least..=MAX_ITERATIONS).contains(&iterations))
        {
            Some(iterations) => Ok(Key::derive_with_pbkdf2(enctype, password, salt, iterations)),
            None => Err(Error::new(format!(
                "the KDC asks for {iterations} iterations on the password, and only {least} to \
                 {MAX_ITERATIONS} are safe; use a keytab"
            ))),
        }
    }

    fn derive_with_pbkdf2(
        enctype: Enctype,
        password: &str,
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Key {
        let named_salt = || [enctype.name().as_bytes(), &[0], salt].concat();
        let (algorithm, salt) = match enctype {
            Enctype::Aes128Sha1 | Enctype::Aes256Sha1 => (pbkdf2::PBKDF2_HMAC_SHA1, salt.to_vec()),
            Enctype::Aes128Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, named_salt()),
            Enctype::Aes256Sha384 => (pbkdf2::PBKDF2_HMAC_SHA384, named_salt()),
        };
        let mut bytes = vec![0; enctype.key_len()];
        pbkdf2::derive(
            algorithm,
            iterations,
            &salt,
            password.as_bytes(),
            &mut bytes,
        );
        Key {
            enctype,
            bytes: Key { enctype, bytes }.derive(b"kerberos", enctype.key_len()),
        }
    }

    pub(crate) fn enctype(&self) -> Enctype {
        self.enctype
    }

    pub(crate) fn expose(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn encrypt(&self, usage: Usage, plain: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(self.encrypt_confounded(usage, &[&random::<BLOCK>()?, plain].concat()))
    }

    fn encrypt_confounded(&self, usage: Usage, confounded: &[u8]) -> Vec<u8> {
        let cipher =
            Aes::new(&self.derive_usage_key(usage, ENCRYPTION_KEY_SUFFIX)).encrypt(confounded);
        let tag = self.integrity_tag(usage, confounded, &cipher);
        [cipher, tag].concat()
    }

    /// Returns `None` if the key is wrong or the ciphertext was modified.
    pub(crate) fn decrypt(&self, usage: Usage, text: &[u8]) -> Option<Vec<u8>> {
        let (cipher, tag) = text.split_at(
            text.len()
                .checked_sub(self.enctype.checksum_len())
                .filter(|len| *len >= BLOCK)?,
        );
        let confounded =
            Aes::new(&self.derive_usage_key(usage, ENCRYPTION_KEY_SUFFIX)).decrypt(cipher);
        bool::from(self.integrity_tag(usage, &confounded, cipher).ct_eq(tag))
            .then(|| confounded[BLOCK..].to_vec())
    }

    pub(crate) fn checksum(&self, usage: Usage, message: &[u8]) -> Vec<u8> {
        self.hmac(
            &self.derive_usage_key(usage, CHECKSUM_KEY_SUFFIX),
            message,
            self.enctype.checksum_len(),
        )
    }

    pub(crate) fn verify(&self, usage: Usage, message: &[u8], checksum: &[u8]) -> bool {
        self.checksum(usage, message).ct_eq(checksum).into()
    }

    /// Computes the HMAC: of the plaintext (RFC 3962), or of the IV and ciphertext (RFC 8009).
    fn integrity_tag(&self, usage: Usage, confounded: &[u8], cipher: &[u8]) -> Vec<u8> {
        let covered = if self.enctype.is_sha1() {
            confounded
        } else {
            &[&[0; BLOCK], cipher].concat()
        };
        self.hmac(
            &self.derive_usage_key(usage, INTEGRITY_KEY_SUFFIX),
            covered,
            self.enctype.checksum_len(),
        )
    }

    fn derive_usage_key(&self, usage: Usage, purpose: u8) -> Vec<u8> {
        let is_whole = purpose == ENCRYPTION_KEY_SUFFIX || self.enctype.is_sha1();
        self.derive(
            &[0, 0, 0, usage as u8, purpose],
            if is_whole {
                self.enctype.key_len()
            } else {
                self.enctype.checksum_len()
            },
        )
    }

    /// Derives `len` key bytes for `constant`: with the HMAC counter KDF of RFC 8009, or for the
    /// SHA-1 types with DK of RFC 3961.
    fn derive(&self, constant: &[u8], len: usize) -> Vec<u8> {
        if !self.enctype.is_sha1() {
            return self.hmac(
                &self.bytes,
                &[
                    &[0, 0, 0, 1],
                    constant,
                    &[0],
                    &(len as u32 * 8).to_be_bytes(),
                ]
                .concat(),
                len,
            );
        }
        let aes = Aes::new(&self.bytes);
        let first = aes.encrypt_block(n_fold(constant));
        [first, aes.encrypt_block(first)].as_flattened()[..len].to_vec()
    }

    fn hmac(&self, key: &[u8], message: &[u8], len: usize) -> Vec<u8> {
        let algorithm = match self.enctype {
            Enctype::Aes128Sha1 | Enctype::Aes256Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
            Enctype::Aes128Sha256 => hmac::HMAC_SHA256,
            Enctype::Aes256Sha384 => hmac::HMAC_SHA384,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref()[..len].to_vec()
    }
}

/// The 128-fold of RFC 3961, 5.1, for a constant of up to 8 bytes: copies of it, each rotated 13
/// bits further, fill whole blocks, which are added with an end-around carry.
fn n_fold(constant: &[u8]) -> [u8; BLOCK] {
    let bits = constant.len() * 8;
    let value = constant
        .iter()
        .fold(0u128, |value, byte| value << 8 | u128::from(*byte));
    let mut copies = Vec::new();
    while copies.is_empty() || copies.len() % BLOCK != 0 {
        let shift = copies.len() / constant.len() * 13 % bits;
        copies.extend(
            &(value >> shift | value << (bits - shift)).to_be_bytes()[BLOCK - constant.len()..],
        );
    }
    let add = |sum: u128, block: &[u8; BLOCK]| {
        let (sum, carry) = sum.overflowing_add(u128::from_be_bytes(*block));
        sum + u128::from(carry)
    };
    copies.as_chunks().0.iter().fold(0, add).to_be_bytes()
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| Error::new("failed to get random bytes from the operating system"))?;
    Ok(bytes)
}

/// Returns a nonce or initial sequence number. As in MIT and Java, it is limited to 30 bits because
/// some peers treat it as signed.
pub(crate) fn random_number() -> Result<u32, Error> {
    Ok((u32::from_be_bytes(random()?) >> 2).max(1))
}
