//! Java's security system properties. Each is applied, irrelevant, or rejected when TLS is used.
//!
//! Invariant: unknown Java security properties are rejected, because ignoring one could admit peers
//! that it would deny.

use ottla_wire::common::java_options::{JavaOptions, SystemProperty};

use crate::settings::{SettingError, Settings};

pub(crate) const JAAS_FILE: &str = "java.security.auth.login.config";
pub(crate) const TRUSTSTORE: &str = "javax.net.ssl.trustStore";
pub(crate) const TRUSTSTORE_PASSWORD: &str = "javax.net.ssl.trustStorePassword";
pub(crate) const NAMED_GROUPS: &str = "jdk.tls.namedGroups";
/// The system properties that restrict TLS versions for clients and servers.
pub(crate) const PROTOCOLS: [&str; 2] = ["jdk.tls.client.protocols", "jdk.tls.server.protocols"];
pub(crate) const CIPHER_SUITES: [&str; 2] =
    ["jdk.tls.client.cipherSuites", "jdk.tls.server.cipherSuites"];
/// The system properties that enable revocation checking.
pub(crate) const REVOCATION: [&str; 2] = [
    "com.sun.net.ssl.checkRevocation",
    "com.sun.security.enableCRLDP",
];
/// The system properties that Java uses only for HTTPS, each with its Kafka equivalent.
pub(crate) const HTTPS_PROPERTIES: [(&str, &str); 5] = [
    ("https.protocols", "ssl.enabled.protocols"),
    ("https.cipherSuites", "ssl.cipher.suites"),
    ("javax.net.ssl.keyStore", "ssl.keystore.location"),
    ("javax.net.ssl.keyStorePassword", "ssl.keystore.password"),
    ("javax.net.ssl.keyStoreType", "ssl.keystore.type"),
];

// Kafka's allowlist system properties. Unlike in Kafka, an unset list allows everything.
pub(crate) const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
pub(crate) const ALLOWED_FILES: &str = "org.apache.kafka.sasl.oauthbearer.allowed.files";
const ALLOWED_MODULES: &str = "org.apache.kafka.allowed.login.modules";
const DISALLOWED_MODULES: &str = "org.apache.kafka.disallowed.login.modules";

/// The prefixes of system properties that may affect which peers are trusted.
const SECURITY_PREFIXES: [&str; 15] = [
    "com.ibm.jsse2.",
    "com.redhat.fips",
    "com.sun.net.ssl.",
    "com.sun.security.",
    "java.security.",
    "javax.net.ssl.",
    "jdk.certpath.",
    "jdk.disabled.",
    "jdk.security.",
    "jdk.tls.",
    "jsse.",
    "ocsp.",
    "security.provider.",
    "ssl.",
    "sun.security.",
];

/// The prefixes of system properties that are safe to ignore: they concern Kerberos, JVM internals,
/// or TLS features that ottla never uses.
const IGNORED_PREFIXES: [&str; 28] = [
    "com.sun.security.enableAIAcaIssuers",
    "com.sun.security.onlyCheckRevocationOfEECert",
    "java.security.auth.debug",
    "java.security.debug",
    "java.security.egd",
    "java.security.krb5.",
    "java.security.manager",
    "java.security.policy",
    "javax.net.ssl.sessionCacheSize",
    "jdk.security.allowNonCaAnchor",
    "jdk.tls.acknowledgeCloseNotify",
    "jdk.tls.allowUnsafeServerCertChange",
    "jdk.tls.client.enableSessionTicketExtension",
    "jdk.tls.ephemeralDHKeySize",
    "jdk.tls.keyLimits",
    "jdk.tls.maxHandshakeMessageSize",
    "jdk.tls.rejectClientInitiatedRenegotiation",
    "jdk.tls.server.enableSessionTicketExtension",
    "jdk.tls.useExtendedMasterSecret",
    "jsse.SSLEngine.acceptLargeFragments",
    "jsse.enableCBCProtection",
    "jsse.enableMFLNExtension",
    "jsse.enableSNIExtension",
    "sun.security.jgss.",
    "sun.security.krb5.",
    "sun.security.spnego.",
    "sun.security.ssl.allowLegacyHelloMessages",
    "sun.security.ssl.allowUnsafeRenegotiation",
];

/// System properties that are accepted only with the listed values.
const ALLOWED_VALUES: [(&str, &[&str]); 7] = [
    ("com.redhat.fips", &["false"]),
    ("javax.net.ssl.keyStoreProvider", &["SUN", "SunJSSE"]),
    ("javax.net.ssl.trustStoreProvider", &["SUN", "SunJSSE"]),
    ("javax.net.ssl.trustStoreType", &["JKS", "PKCS12", "PEM"]),
    ("jdk.tls.client.enableStatusRequestExtension", &["false"]),
    ("jdk.tls.server.enableStatusRequestExtension", &["false"]),
    ("ocsp.enable", &["false"]),
];

pub(crate) fn all() -> Result<&'static JavaOptions, SettingError> {
    JavaOptions::from_env().map_err(SettingError)
}

/// Returns a property unless it is empty.
pub(crate) fn get(name: &str) -> Result<Option<&'static SystemProperty>, SettingError> {
    Ok(all()?
        .get(name)
        .filter(|property| !property.value.is_empty()))
}

/// Rejects the TLS system properties that ottla cannot apply.
pub(crate) fn check_for_tls() -> Result<(), SettingError> {
    let supported = [JAAS_FILE, TRUSTSTORE, TRUSTSTORE_PASSWORD, NAMED_GROUPS];
    let supported = [
        &supported[..],
        &PROTOCOLS,
        &CIPHER_SUITES,
        &REVOCATION,
        &HTTPS_PROPERTIES.map(|(name, _)| name),
    ]
    .concat();

    let is_refused = |SystemProperty { name, value, .. }: &&SystemProperty| {
        let begins_with = |beginnings: &[&str]| {
            beginnings
                .iter()
                .any(|beginning| name.starts_with(beginning))
        };
        let has_allowed_value = |(known, usual): &(&str, &[&str])| {
            known == name && usual.iter().any(|usual| usual.eq_ignore_ascii_case(value))
        };
        begins_with(&SECURITY_PREFIXES)
            && !begins_with(&IGNORED_PREFIXES)
            && !supported.contains(&name.as_str())
            && !ALLOWED_VALUES.iter().any(has_allowed_value)
    };

    let refused: Vec<String> = all()?
        .iter()
        .filter(is_refused)
        .map(ToString::to_string)
        .collect();
    if refused.is_empty() {
        return Ok(());
    }

    let names = refused.join(", ");
    Err(SettingError(format!(
        "ottla does not support {names}, which may affect TLS trust: remove it, and use the ssl.* \
         properties"
    )))
}

/// Checks that the system property `list` allows the value of `key`.
pub(crate) fn check_allowed(
    settings: &Settings,
    key: &str,
    list: &str,
) -> Result<(), SettingError> {
    settings
        .text(key)
        .map_or(Ok(()), |value| check_listed(list, value))
        .map_err(|problem| settings.error(key, problem))
}

fn check_listed(list: &str, item: &str) -> Result<(), String> {
    match JavaOptions::from_env()?.get(list) {
        Some(allowed) if !allowed.list().contains(&item) => {
            Err(format!("{allowed} does not allow it"))
        }
        _ => Ok(()),
    }
}

/// Rejects disallowed login modules. Source: `JaasContext.throwIfLoginModuleIsNotAllowed`.
pub(crate) fn check_login_module(class: &str) -> Result<(), String> {
    let options = JavaOptions::from_env()?;
    let checked = match options
        .get(DISALLOWED_MODULES)
        .filter(|_| options.get(ALLOWED_MODULES).is_none())
    {
        Some(disallowed) if disallowed.list().contains(&class) => {
            Err(format!("{disallowed} does not allow it"))
        }
        _ => check_listed(ALLOWED_MODULES, class),
    };
    checked.map_err(|problem| format!("cannot use {class}: {problem}"))
}
