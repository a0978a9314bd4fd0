//! Password-based encryption of keystores and keys. Sources: RFC 8018 (PBES2), RFC 7292 appendix B
//! (Java 8 and OpenSSL 1), Java's `KeyProtector` (JKS).

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use pkcs8::pkcs5::EncryptionScheme;
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN};
use ring::hmac;

use super::{StoreError, parse_or_corrupt};
use crate::ber::{SEQUENCE, Value};

/// Java's KDF iteration limit. Without it, a corrupt file could take hours to read.
const MAX_ITERATIONS: u32 = 5_000_000;

/// Decrypts an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(key: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let [algorithm, data] =
        parse_or_corrupt(|| <[Value; 2]>::try_from(Value::read(key)?.items()?).ok())?;
    decrypt(algorithm, &data.octets(), password)?.ok_or(StoreError::KeyPassword)
}

/// Decrypts an ASN.1 sequence. Returns `None` if the password is wrong.
pub(super) fn decrypt(
    algorithm: Value<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let derivation =
        || parse_or_corrupt(|| Pkcs12Kdf::new(&SHA1, password, &algorithm.item(1)?.items()?));
    let plain = match parse_or_corrupt(|| algorithm.item(0)?.oid())?.as_str() {
        // In order: PBES2, PKCS12 with 3DES, with RC2-128 and with RC2-40, and the scheme of JKS.
        "1.2.840.113549.1.5.13" => pbes2(algorithm)?.decrypt(password, data).ok(),
        "1.2.840.113549.1.12.1.3" => derivation()?.decrypt::<des::TdesEde3>(24, data),
        "1.2.840.113549.1.12.1.5" => derivation()?.decrypt::<rc2::Rc2>(16, data),
        "1.2.840.113549.1.12.1.6" => derivation()?.decrypt::<rc2::Rc2>(5, data),
        "1.3.6.1.4.1.42.2.17.1.1" => decrypt_jks(data, &utf16(password)),
        "1.2.840.113549.1.5.3" => {
            return Err(StoreError::UnsupportedProtection("PBE-MD5-DES".to_owned()));
        }
        other => return Err(unsupported(other)),
    };
    // Also check the ASN.1 structure, since 1 in 256 wrong passwords yields valid padding.
    Ok(plain.filter(|plain| {
        Value::read(plain).is_some_and(|value| value.tag == SEQUENCE && value.encoded == plain)
    }))
}

/// Checks `content` against the `MacData` of a PKCS12 file.
pub(super) fn check_mac(mac: Value<'_>, content: &[u8], password: &str) -> Result<(), StoreError> {
    let algorithm = match parse_or_corrupt(|| mac.item(0)?.item(0)?.item(0)?.oid())?.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        other => return Err(unsupported(other)),
    };
    let hash = algorithm.digest_algorithm();
    let key = parse_or_corrupt(|| Pkcs12Kdf::new(hash, password, mac.items()?.get(1..)?))?
        .derive(DerivedKeyPurpose::Mac, hash.output_len());
    hmac::verify(
        &hmac::Key::new(algorithm, &key),
        content,
        parse_or_corrupt(|| mac.item(0)?.item(1))?.content,
    )
    .map_err(|_| StoreError::Password)
}

pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub(super) fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    digest::digest(&SHA1, &parts.concat()).as_ref().to_vec()
}

fn unsupported(oid: &str) -> StoreError {
    StoreError::UnsupportedProtection(format!("the algorithm {oid}"))
}

fn pbes2(algorithm: Value<'_>) -> Result<EncryptionScheme, StoreError> {
    let iterations =
        |scheme: &EncryptionScheme| Some(scheme.pbes2()?.kdf.pbkdf2()?.iteration_count);
    let scheme = EncryptionScheme::try_from(algorithm.encoded)
        .ok()
        .filter(|scheme| matches!(iterations(scheme), Some(1..=MAX_ITERATIONS)));
    scheme
        .ok_or_else(|| StoreError::UnsupportedProtection("an unusual variant of PBES2".to_owned()))
}

fn decrypt_jks(data: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let stream = std::iter::successors(Some(sha1(&[password, salt])), |last| {
        Some(sha1(&[password, last]))
    })
    .flatten();
    let plain: Vec<u8> = encrypted
        .iter()
        .zip(stream)
        .map(|(byte, mask)| byte ^ mask)
        .collect();
    (sha1(&[password, &plain]) == checksum).then_some(plain)
}

#[derive(Clone, Copy)]
enum DerivedKeyPurpose {
    Key = 1,
    InitializationVector = 2,
    Mac = 3,
}

struct Pkcs12Kdf {
    hash: &'static digest::Algorithm,
    /// The salt and the password, each repeated until it fills whole blocks of the hash.
    input: Vec<u8>,
    iterations: u32,
}

impl Pkcs12Kdf {
    /// `parameters` holds the salt and an optional iteration count, which defaults to 1.
    fn new(
        hash: &'static digest::Algorithm,
        password: &str,
        parameters: &[Value<'_>],
    ) -> Option<Pkcs12Kdf> {
        let iterations = parameters
            .get(1)
            .map_or(Some(1), |count| count.number())
            .filter(|count| *count <= MAX_ITERATIONS)?;
        let parts = [
            parameters.first()?.octets(),
            utf16(&format!("{password}\0")),
        ];
        let input = parts.iter().flat_map(|part| {
            part.iter()
                .cycle()
                .take(part.len().next_multiple_of(hash.block_len()))
        });
        Some(Pkcs12Kdf {
            hash,
            input: input.copied().collect(),
            iterations,
        })
    }

    fn derive(&self, purpose: DerivedKeyPurpose, length: usize) -> Vec<u8> {
        let mut input = [&vec![purpose as u8; self.hash.block_len()][..], &self.input].concat();
        let mut output = Vec::new();
        while output.len() < length {
            let hashed = (1..self.iterations).fold(digest::digest(self.hash, &input), |last, _| {
                digest::digest(self.hash, last.as_ref())
            });
            let hashed = hashed.as_ref();
            output.extend(hashed);
            // Treat each block as a big integer, and add the repeated hash plus 1 to it.
            for block in input.chunks_mut(self.hash.block_len()).skip(1) {
                let mut carry = true;
                for (at, byte) in block.iter_mut().enumerate().rev() {
                    (*byte, carry) = byte.carrying_add(hashed[at % hashed.len()], carry);
                }
            }
        }
        output.truncate(length);
        output
    }

    fn decrypt<Cipher: BlockCipherDecrypt + KeyInit>(
        &self,
        key_length: usize,
        data: &[u8],
    ) -> Option<Vec<u8>> {
        let cipher =
            Cipher::new_from_slice(&self.derive(DerivedKeyPurpose::Key, key_length)).ok()?;
        let vector = self.derive(
            DerivedKeyPurpose::InitializationVector,
            Cipher::block_size(),
        );
        cbc::Decryptor::inner_iv_slice_init(cipher, &vector)
            .ok()?
            .decrypt_padded_vec::<Pkcs7>(data)
            .ok()
    }
}
