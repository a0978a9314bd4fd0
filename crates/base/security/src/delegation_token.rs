//! The key from which every node derives the password of a delegation token, so that the metadata
//! log need not store it. Source: `DelegationTokenManager`.

use ring::hmac;

use crate::settings::Settings;

/// The value of `delegation.token.secret.key`.
#[derive(Clone, Debug)]
pub struct TokenKey(Box<hmac::Key>);

impl TokenKey {
    /// Returns `None` for an empty secret, which turns delegation tokens off.
    pub fn new(secret: &str) -> Option<TokenKey> {
        (!secret.is_empty()).then(|| {
            TokenKey(Box::new(hmac::Key::new(
                hmac::HMAC_SHA512,
                secret.as_bytes(),
            )))
        })
    }

    pub(crate) fn from_settings(settings: &Settings) -> Option<TokenKey> {
        settings
            .text("delegation.token.secret.key")
            .and_then(TokenKey::new)
    }

    /// Returns the HMAC of a token. In base64 it is the token's password.
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Returns whether `guess` is the HMAC of a token. The comparison takes constant time.
    pub fn matches(&self, token_id: &str, guess: &[u8]) -> bool {
        hmac::verify(&self.0, token_id.as_bytes(), guess).is_ok()
    }
}

impl PartialEq for TokenKey {
    fn eq(&self, other: &TokenKey) -> bool {
        self.matches("", &other.hmac(""))
    }
}
