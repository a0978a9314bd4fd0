//! What each of librdkafka's TLS and SASL properties means here. Source: its `CONFIGURATION.md`,
//! version 2.17. The properties that Kafka's clients also have are left out.
//!
//! Invariant: a property that changes librdkafka's requests is applied or rejected, never ignored.

use crate::java_class::{JWT_BEARER_RETRIEVER, JWT_RETRIEVER, full_name};
use crate::settings::{SettingError, Settings};

pub const GRANT_TYPE: &str = "sasl.oauthbearer.grant.type";
pub(crate) const JWT_BEARER_GRANT: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// Selects a token endpoint or a callback.
pub(crate) const METHOD: &str = "sasl.oauthbearer.method";

/// The step of a login that a property belongs to. It has no effect on logins without that step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Tls,
    TokenRequest,
}

enum Meaning {
    /// The code that reads Kafka's corresponding properties also reads this one.
    Read,
    /// Another name for this property of Kafka's.
    Alias(&'static str),
    /// This `ssl.*` property, for connections to the OAuth issuer.
    OfIssuer(&'static str),
    /// It only qualifies a property that is rejected.
    Unused,
    /// Any value but these is an error, with this advice.
    Rejected(Step, &'static [&'static str], &'static str),
}

const VERIFIES: &str = "enable.ssl.certificate.verification";
const NO_OPENSSL: &str = "it configures OpenSSL, which ottla does not use; remove it";

#[rustfmt::skip]
const PROPERTIES: &[(&str, Meaning)] = {
    use Meaning::{Alias, OfIssuer, Read, Rejected, Unused};
    use Step::{Tls, TokenRequest};
    &[
        ("enable.sasl.oauthbearer.unsecure.jwt", Rejected(TokenRequest, &["false"],
            "for an unsigned token, set unsecuredLoginStringClaim_sub in sasl.jaas.config")),
        (VERIFIES, Read),
        ("https.ca.location", OfIssuer("ssl.ca.location")),
        ("https.ca.pem", OfIssuer("ssl.ca.pem")),
        ("sasl.kerberos.keytab", Read),
        ("sasl.kerberos.principal", Read),
        ("sasl.mechanisms", Read),
        ("sasl.oauthbearer.assertion.jwt.template.file",
            Alias("sasl.oauthbearer.assertion.template.file")),
        ("sasl.oauthbearer.assertion.private.key.pem", Read),
        ("sasl.oauthbearer.client.id", Read),
        ("sasl.oauthbearer.client.secret", Read),
        ("sasl.oauthbearer.config", Unused),
        ("sasl.oauthbearer.extensions", Read),
        (GRANT_TYPE, Read),
        ("sasl.oauthbearer.metadata.authentication.type", Rejected(TokenRequest, &["none"],
            "get the token from the cloud's own tool, with sasl.oauthbearer.token.command")),
        (METHOD, Rejected(TokenRequest, &["oidc"], "use oidc")),
        ("sasl.password", Read),
        ("sasl.username", Read),
        ("ssl.ca.certificate.stores", Rejected(Tls, &["Root"],
            "export the CA to a file, and set ssl.ca.location")),
        ("ssl.ca.location", Read),
        ("ssl.ca.pem", Read),
        ("ssl.certificate.location", Read),
        ("ssl.certificate.pem", Read),
        ("ssl.crl.location", Read),
        ("ssl.curves.list", Rejected(Tls, &[], NO_OPENSSL)),
        ("ssl.engine.id", Unused),
        ("ssl.engine.location", Rejected(Tls, &[], NO_OPENSSL)),
        ("ssl.key.location", Read),
        ("ssl.key.pem", Read),
        ("ssl.providers", Rejected(Tls, &["base", "default", "legacy"], NO_OPENSSL)),
        ("ssl.sigalgs.list", Rejected(Tls, &[], NO_OPENSSL)),
    ]
};

pub fn property_names() -> impl Iterator<Item = &'static str> {
    PROPERTIES.iter().map(|(name, _)| *name)
}

/// Fails if a property asks for something in `step` that ottla cannot do.
pub(crate) fn check(settings: &Settings, step: Step) -> Result<(), SettingError> {
    for (name, meaning) in PROPERTIES {
        let Meaning::Rejected(own_step, harmless, advice) = meaning else {
            continue;
        };

        let is_harmless = |value: &&str| harmless.iter().any(|it| it.eq_ignore_ascii_case(value));
        if *own_step == step
            && let Some(value) = settings.list(name).into_iter().find(|it| !is_harmless(it))
        {
            return Err(settings.error(name, format!("{value} is not supported: {advice}")));
        }
    }
    Ok(())
}

/// Returns a warning if the settings turn off the check of the server's certificate. They stay
/// usable, because that check only prevents a connection.
pub(crate) fn verification_warning(settings: &Settings) -> Option<String> {
    (settings.boolean(VERIFIES, true) == Ok(false)).then(|| {
        format!("{VERIFIES}=false has no effect; to trust a private CA, set ssl.ca.location")
    })
}

/// Returns the settings of a token request under Kafka's names, which win if both are set.
pub(crate) fn with_kafka_names(settings: &Settings) -> Result<Settings, SettingError> {
    let mut renamed = settings.clone();
    let mut set_default = |key: &str, value: &str| {
        if settings.text(key).is_none() {
            renamed.set(key, value);
        }
    };

    for (name, meaning) in PROPERTIES {
        if let (Meaning::Alias(kafka_name), Some(value)) = (meaning, settings.text(name)) {
            set_default(kafka_name, value);
        }
    }

    match settings.text(GRANT_TYPE).map(str::to_lowercase).as_deref() {
        None | Some("client_credentials") => {}
        Some(JWT_BEARER_GRANT) => set_default(JWT_RETRIEVER.key, &full_name(JWT_BEARER_RETRIEVER)),
        Some(other) => {
            let advice = format!("use client_credentials or {JWT_BEARER_GRANT}");
            return Err(settings.error(GRANT_TYPE, format!("{other} is not supported: {advice}")));
        }
    }
    Ok(renamed)
}

/// Returns the `https.*` properties as `ssl.*` properties, if any is set.
pub(crate) fn issuer_tls_settings(settings: &Settings) -> Option<Settings> {
    let renamed = Vec::from_iter(
        PROPERTIES
            .iter()
            .filter_map(|(name, meaning)| match meaning {
                Meaning::OfIssuer(key) => Some((*key, settings.text(name)?)),
                _ => None,
            }),
    );
    (!renamed.is_empty()).then(|| Settings::from_iter(renamed))
}

/// Returns whether these are librdkafka's settings for a token request.
pub(crate) fn configures_oauth(settings: &Settings) -> bool {
    settings
        .text(METHOD)
        .or(settings.text(GRANT_TYPE))
        .is_some()
}
