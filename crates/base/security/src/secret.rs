//! A password or a token that cannot be printed by accident. Source: `Password`.

use std::fmt;

use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;

/// A string that is redacted unless read through [`Secret::expose`].
#[derive(Clone)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Compares `guess` with the secret in constant time.
    pub fn matches(&self, guess: &[u8]) -> bool {
        digest(&SHA256, self.0.as_bytes())
            .as_ref()
            .ct_eq(digest(&SHA256, guess).as_ref())
            .into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
