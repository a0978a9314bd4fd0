//! Reads and writes JSON Web Tokens (RFC 7519): `header.claims.signature`, each in base64.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Map, Value};

/// Limits memory use: tokens are parsed before authentication, and parsed JSON is much larger.
const MAX_BYTES: usize = 128 << 10;

pub(super) type Object = Map<String, Value>;

/// A parsed but unverified JWT.
pub struct Jwt<'a> {
    pub(super) header: Object,
    pub(super) claims: Object,
    /// The part that the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: Vec<u8>,
}

impl Jwt<'_> {
    pub fn parse(token: &str) -> Result<Jwt<'_>, String> {
        if token.len() > MAX_BYTES {
            return Err(format!("the token is larger than {} KiB", MAX_BYTES >> 10));
        }
        let object = |part| serde_json::from_slice(&decode(part)?).ok();
        let jwt = token.rsplit_once('.').and_then(|(signed, signature)| {
            let (header, claims) = signed.split_once('.')?;
            Some(Jwt {
                header: object(header)?,
                claims: object(claims)?,
                signed,
                signature: decode(signature)?,
            })
        });
        jwt.ok_or_else(|| "the token is not a JWT".to_owned())
    }

    pub(super) fn algorithm(&self) -> &str {
        self.header
            .get("alg")
            .and_then(Value::as_str)
            .unwrap_or_default()
    }

    pub(super) fn claim(&self, name: &str) -> Option<&Value> {
        self.claims.get(name).filter(|value| !value.is_null())
    }

    /// Returns a timestamp claim, converted to milliseconds.
    pub(super) fn time_ms(&self, name: &str) -> Result<Option<i64>, String> {
        let Some(value) = self.claim(name) else {
            return Ok(None);
        };
        let seconds = value
            .as_f64()
            .filter(|seconds| *seconds >= 0.0)
            .ok_or_else(|| format!("the token's claim {name} is not a time"))?;
        Ok(Some((seconds * 1000.0).round() as i64))
    }

    /// Returns a claim that is one string or a list of strings.
    pub(super) fn strings(&self, name: &str) -> Vec<&str> {
        match self.claim(name) {
            Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
            other => other.and_then(Value::as_str).into_iter().collect(),
        }
    }
}

/// Returns the part of a token that the signature covers.
pub(super) fn signed_part(header: &Value, claims: &Value) -> String {
    format!(
        "{}.{}",
        encode(header.to_string()),
        encode(claims.to_string())
    )
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes base64url. Also accepts padding and the standard alphabet, which some issuers use.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD
        .decode(
            text.trim_end_matches('=')
                .replace('+', "-")
                .replace('/', "_"),
        )
        .ok()
}
