//! Parses an issuer's JWKS (RFC 7517) and verifies token signatures (RFC 7515).
//!
//! Differs: ES512, Ed448 and shared secrets (HS256) are not supported.

use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

use super::jwt::{Jwt, decode};
use crate::quote::quote;

pub(super) const ALGORITHMS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA";

/// A JSON Web Key Set.
#[derive(Debug)]
pub struct Jwks {
    keys: Vec<Key>,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with.
    algorithm: Option<String>,
    numbers: KeyParams,
}

#[derive(Debug)]
enum KeyParams {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Point { curve: String, point: Vec<u8> },
}

enum Algorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Jwks {
    /// Parses a JWKS, skipping non-signing keys and unsupported key types.
    pub fn parse(text: &str) -> Result<Jwks, String> {
        let json: Value =
            serde_json::from_str(text).map_err(|error| format!("it is not JSON ({error})"))?;
        match json["keys"].as_array() {
            Some(keys) => Ok(Jwks {
                keys: keys.iter().filter_map(Key::parse).collect(),
            }),
            None if json["jwks_uri"].is_string() => Err(
                "this is an OIDC discovery document; use the URL in its field jwks_uri".to_owned(),
            ),
            None => Err("the JWKS has no \"keys\" array".to_owned()),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Checks that one of the keys has signed `jwt`.
    pub fn verify(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        let name = jwt.algorithm();
        let algorithm = Algorithm::parse(name)
            .ok_or_else(|| format!("the token's algorithm is {}, not {ALGORITHMS}", quote(name)))?;

        if jwt.header.contains_key("crit") {
            return Err(
                "the token has a critical header extension, and none is supported".to_owned(),
            );
        }

        let id = jwt.header.get("kid").and_then(Value::as_str);
        let mut keys = self
            .keys
            .iter()
            .filter(|key| id.is_none() || key.id.as_deref() == id)
            .peekable();

        if let (Some(id), None) = (id, keys.peek()) {
            return Err(format!(
                "the token is signed with the key {}, which the JWKS does not have",
                quote(id)
            ));
        }

        if keys.any(|key| {
            key.algorithm.as_deref().is_none_or(|only| only == name)
                && key.verifies_signature(&algorithm, jwt)
        }) {
            return Ok(());
        }

        Err("the token's signature matches no key of the JWKS".to_owned())
    }
}

impl Key {
    /// Returns `None` for a key that is malformed, unsupported or not meant for signatures.
    fn parse(json: &Value) -> Option<Key> {
        let text = |name: &str| json[name].as_str();
        let may_verify = json["key_ops"]
            .as_array()
            .is_none_or(|operations| operations.iter().any(|operation| operation == "verify"));
        if !may_verify || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }

        // Strip leading zero bytes, since issuers pad numbers inconsistently.
        let number = |name| {
            Some(
                decode(text(name)?)?
                    .into_iter()
                    .skip_while(|byte| *byte == 0)
                    .collect::<Vec<u8>>(),
            )
        };

        let padded = |name, len: usize| {
            number(name)
                .and_then(|number| Some([vec![0; len.checked_sub(number.len())?], number].concat()))
        };
        // The prefix 4 marks an uncompressed point (SEC 1).
        let point = |len| Some([vec![4], padded("x", len)?, padded("y", len)?].concat());
        let curve = text("crv").unwrap_or_default().to_owned();

        let numbers = match (text("kty")?, curve.as_str()) {
            ("RSA", _) => KeyParams::Rsa(RsaPublicKeyComponents {
                n: number("n").filter(|n| n.len() >= 2048 / 8)?,
                e: number("e")?,
            }),
            ("EC", "P-256") => KeyParams::Point {
                curve,
                point: point(32)?,
            },
            ("EC", "P-384") => KeyParams::Point {
                curve,
                point: point(48)?,
            },
            ("OKP", "Ed25519") => KeyParams::Point {
                curve,
                point: decode(text("x")?)?,
            },
            _ => return None,
        };

        Some(Key {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            numbers,
        })
    }

    fn verifies_signature(&self, algorithm: &Algorithm, jwt: &Jwt<'_>) -> bool {
        match (&self.numbers, algorithm) {
            (KeyParams::Rsa(key), Algorithm::Rsa(parameters)) => key
                .verify(parameters, jwt.signed.as_bytes(), &jwt.signature)
                .is_ok(),
            (KeyParams::Point { curve, point }, Algorithm::Curve(needed, algorithm))
                if curve == needed =>
            {
                UnparsedPublicKey::new(*algorithm, point)
                    .verify(jwt.signed.as_bytes(), &jwt.signature)
                    .is_ok()
            }
            _ => false,
        }
    }
}

impl Algorithm {
    fn parse(name: &str) -> Option<Algorithm> {
        Some(match name {
            "RS256" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Algorithm::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Algorithm::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" => Algorithm::Curve("Ed25519", &signature::ED25519),
            _ => return None,
        })
    }
}
