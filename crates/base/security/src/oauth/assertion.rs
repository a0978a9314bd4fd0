//! The JWT with which a client proves its identity to an issuer (RFC 7523). Each request reads the
//! files again, so they can be replaced. Sources: `AssertionSupplierFactory`, `AssertionUtils`.

use std::path::{Path, PathBuf};

use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair,
};
use serde_json::{Value, json};

use super::jwt::{self, Object};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::stores::{Store, StoreError};
use crate::{os_random, text_file};

fn key(name: &str) -> String {
    format!("sasl.oauthbearer.assertion.{name}")
}

pub(super) enum Assertion {
    File(PathBuf),
    Signed(Box<Signer>),
}

impl Assertion {
    pub(super) fn is_configured(settings: &Settings) -> bool {
        settings
            .text(&key("file"))
            .or(settings.text(&key("claim.iss")))
            .is_some()
    }

    pub(super) fn new(settings: &Settings) -> Result<Assertion, SettingError> {
        let assertion = match settings.text(&key("file")) {
            Some(path) => Assertion::File(path.into()),
            None => Assertion::Signed(Box::new(Signer::new(settings)?)),
        };
        // Create one assertion now, so that invalid files fail before the first connection.
        assertion.create(0).map_err(SettingError)?;
        Ok(assertion)
    }

    pub(super) fn create(&self, now_ms: i64) -> Result<Secret, String> {
        match self {
            Assertion::File(path) => Ok(Secret::new(
                text_file::read_text(path)
                    .map_err(error_prefixer("file"))?
                    .trim(),
            )),
            Assertion::Signed(signer) => signer.sign(now_ms / 1000),
        }
    }
}

fn error_prefixer(name: &str) -> impl Fn(String) -> String {
    move |problem| format!("{}: {problem}", key(name))
}

enum PrivateKey {
    File(PathBuf),
    Pem(Secret),
}

pub(super) struct Signer {
    algorithm: String,
    private_key: PrivateKey,
    passphrase: Option<Secret>,
    template_file: Option<PathBuf>,
    claims: Object,
    /// Whether `claims` override those of the template, as in librdkafka. In Kafka, they yield.
    overrides_template: bool,
    exp_seconds: u32,
    nbf_seconds: u32,
    includes_jti: bool,
}

impl Signer {
    fn new(settings: &Settings) -> Result<Signer, SettingError> {
        let text = |name: &str| settings.text(&key(name));
        let claim =
            |name: &str| Some((name.strip_prefix("claim.")?.to_owned(), text(name)?.into()));
        let private_key = match (text("private.key.file"), text("private.key.pem")) {
            (Some(path), _) => PrivateKey::File(path.into()),
            (None, Some(pem)) => PrivateKey::Pem(Secret::new(pem)),
            (None, None) => {
                return Err(SettingError(format!(
                    "an assertion needs {} or {}",
                    key("private.key.file"),
                    key("file")
                )));
            }
        };

        Ok(Signer {
            algorithm: text("algorithm").unwrap_or("RS256").to_uppercase(),
            private_key,
            passphrase: text("private.key.passphrase").map(Secret::new),
            template_file: text("template.file").map(PathBuf::from),
            claims: ["claim.aud", "claim.iss", "claim.sub"]
                .into_iter()
                .filter_map(claim)
                .collect(),
            overrides_template: text("jwt.template.file") == text("template.file"),
            exp_seconds: settings.number(&key("claim.exp.seconds"), 300)?,
            nbf_seconds: settings.number(&key("claim.nbf.seconds"), 60)?,
            includes_jti: settings.boolean(&key("claim.jti.include"), false)?,
        })
    }

    fn sign(&self, now_seconds: i64) -> Result<Secret, String> {
        let template = self
            .template_file
            .as_deref()
            .map(read_template)
            .transpose()
            .map_err(error_prefixer("template.file"))?;
        let (header, payload) = template.unwrap_or_default();
        let mut header = Value::from(header);
        header["alg"] = json!(self.algorithm);
        header["typ"] = json!("JWT");

        let mut layers = [self.claims.clone(), payload];
        if self.overrides_template {
            layers.reverse();
        }
        let mut claims: Value = layers.into_iter().flatten().collect();
        claims["iat"] = json!(now_seconds);
        claims["exp"] = json!(now_seconds + i64::from(self.exp_seconds));
        claims["nbf"] = json!(now_seconds - i64::from(self.nbf_seconds));
        if self.includes_jti {
            claims["jti"] = json!(os_random::nonce()?);
        }

        let passphrase = self.passphrase.as_ref();
        let signing_key = match &self.private_key {
            PrivateKey::File(path) => SigningKey::read(path, passphrase, &self.algorithm)
                .map_err(error_prefixer("private.key.file")),
            PrivateKey::Pem(pem) => SigningKey::parse(pem.expose(), passphrase, &self.algorithm)
                .map_err(|problem| format!("{} {problem}", key("private.key.pem"))),
        };
        signing_key?.sign(&header, &claims)
    }
}

/// Reads the JWT header and claims from an assertion template file.
fn read_template(path: &Path) -> Result<(Object, Object), String> {
    let json: Option<Object> = serde_json::from_str(&text_file::read_text(path)?).ok();
    let part = |name| {
        json.as_ref()?
            .get(name)
            .map_or(Some(Object::new()), |part| part.as_object().cloned())
    };
    part("header").zip(part("payload")).ok_or_else(|| {
        format!(
            "{} is not JSON with the objects \"header\" and \"payload\"",
            path.display()
        )
    })
}

/// Signs a JWT with RS256, using the first key in a JKS, PKCS12 or PEM keystore. The error is a
/// phrase to append to the keystore's file name.
pub fn sign_jwt(store: &[u8], password: Option<&str>, claims: &Value) -> Result<Secret, String> {
    let der = Store::read(store, password)
        .and_then(|store| store.first_key(password.unwrap_or_default()));
    let der = der.map_err(|error| error.to_string())?;
    let key = RsaKeyPair::from_pkcs8(&der)
        .or_else(|_| RsaKeyPair::from_der(&der))
        .map_err(|_| "has no RSA key of 2048 to 4096 bits")?;
    SigningKey::Rsa(key).sign(&json!({"alg": "RS256", "typ": "JWT"}), claims)
}

pub(super) enum SigningKey {
    Rsa(RsaKeyPair),
    P256(EcdsaKeyPair),
}

impl SigningKey {
    pub(super) fn read(
        path: &Path,
        passphrase: Option<&Secret>,
        algorithm: &str,
    ) -> Result<SigningKey, String> {
        SigningKey::parse(&text_file::read_text(path)?, passphrase, algorithm)
            .map_err(|problem| format!("{} {problem}", path.display()))
    }

    /// Parses a key in PEM. The error is a phrase to append to the name of its source.
    fn parse(
        text: &str,
        passphrase: Option<&Secret>,
        algorithm: &str,
    ) -> Result<SigningKey, String> {
        // Kafka also accepts bare base64 without the PEM header and footer.
        let label = if passphrase.is_some() {
            "ENCRYPTED PRIVATE KEY"
        } else {
            "PRIVATE KEY"
        };
        let pem = if text.contains("--BEGIN") {
            text.to_owned()
        } else {
            format!("-----BEGIN {label}-----{text}-----END {label}-----")
        };
        let der = Store::read(pem.as_bytes(), None)
            .and_then(|store| store.first_key(passphrase.map_or("", Secret::expose)));

        let der = der.map_err(|error| match error {
            StoreError::KeyPassword => format!("{error}: check {}", key("private.key.passphrase")),
            StoreError::Damaged => "is not a private key in PEM".to_owned(),
            _ => error.to_string(),
        })?;

        let parsed = match algorithm {
            "RS256" => RsaKeyPair::from_pkcs8(&der)
                .or_else(|_| RsaKeyPair::from_der(&der))
                .map(SigningKey::Rsa)
                .ok(),
            "ES256" => EcdsaKeyPair::from_pkcs8(
                &ECDSA_P256_SHA256_FIXED_SIGNING,
                &der,
                &SystemRandom::new(),
            )
            .map(SigningKey::P256)
            .ok(),
            _ => None,
        };

        const KEY_REQUIREMENTS: &str = "RS256 needs an RSA key of 2048 to 4096 bits, and ES256 a \
                                        P-256 key in PKCS#8 with its public half";

        parsed.ok_or_else(|| format!("cannot sign with {algorithm}: {KEY_REQUIREMENTS}"))
    }

    pub(super) fn sign(&self, header: &Value, claims: &Value) -> Result<Secret, String> {
        let signed = jwt::signed_part(header, claims);
        let random = SystemRandom::new();
        let signature = match self {
            SigningKey::Rsa(key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(
                    &RSA_PKCS1_SHA256,
                    &random,
                    signed.as_bytes(),
                    &mut signature,
                )
                .map(|()| jwt::encode(signature))
            }
            SigningKey::P256(key) => key.sign(&random, signed.as_bytes()).map(jwt::encode),
        };
        Ok(Secret::new(format!(
            "{signed}.{}",
            signature.map_err(|_| "the private key cannot sign the assertion")?
        )))
    }
}
