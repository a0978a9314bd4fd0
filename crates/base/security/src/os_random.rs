//! Cryptographically secure random bytes from the operating system.

use ring::rand::{SecureRandom, SystemRandom};

pub(crate) fn bytes<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| "failed to get random bytes from the operating system")?;
    Ok(bytes)
}

/// Returns 128 random bits as hexadecimal digits.
pub(crate) fn nonce() -> Result<String, String> {
    Ok(format!("{:032x}", u128::from_be_bytes(bytes()?)))
}

/// Returns a password of 128 random bits.
pub fn random_password() -> Result<String, String> {
    nonce()
}
