//! The JKS keystore format, `keytool`'s default up to Java 8. Source: `JavaKeyStore`.
//!
//! The crate jks cannot read a truststore without its password, as Java does, and allocates
//! whatever length a damaged file states.

use bytes::Buf;
use ring::digest::SHA1_OUTPUT_LEN;

use super::encryption::{sha1, utf16};
use super::{Store, StoreError, StoredKey, parse_or_corrupt};
use crate::x509::certificate::Certificate;

const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;

/// Parses a keystore, and verifies its checksum if there is a password.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    let (store, rest) = parse_or_corrupt(|| read_entries(bytes))?;
    let checksum = parse_or_corrupt(|| rest.get(..SHA1_OUTPUT_LEN))?;
    match password {
        Some(password)
            if sha1(&[
                &utf16(password),
                b"Mighty Aphrodite",
                &bytes[..bytes.len() - rest.len()],
            ]) != checksum =>
        {
            Err(StoreError::Password)
        }
        _ => Ok(store),
    }
}

/// Parses the keystore entries. Also returns the remaining bytes.
fn read_entries(bytes: &[u8]) -> Option<(Store, &[u8])> {
    // Skip the magic number.
    let input = &mut bytes.get(4..)?;
    input.try_get_u32().ok().filter(|version| *version == 2)?;

    let mut store = Store::default();
    for _ in 0..input.try_get_u32().ok()? {
        let kind = input.try_get_u32().ok()?;
        let _alias = read_length_prefixed(input, 2)?;
        let _created = input.try_get_i64().ok()?;

        match kind {
            KEY_ENTRY => {
                let key = StoredKey::Encrypted(read_length_prefixed(input, 4)?.to_vec());
                store.add_key(
                    key,
                    (0..input.try_get_u32().ok()?)
                        .map(|_| certificate(input))
                        .collect::<Option<_>>()?,
                );
            }
            CERTIFICATE_ENTRY => store.trusted.push(certificate(input)?),
            _ => return None,
        }
    }

    Some((store, *input))
}

fn certificate(input: &mut &[u8]) -> Option<Certificate> {
    let _type = read_length_prefixed(input, 2)?;
    Certificate::parse(read_length_prefixed(input, 4)?)
}

/// Reads a byte string with a length prefix of `width` bytes.
fn read_length_prefixed<'a>(input: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
    let length = input.try_get_uint(width).ok()?;
    input.split_off(..length as usize)
}
