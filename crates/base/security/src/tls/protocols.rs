//! The enabled TLS versions, cipher suites and key exchange groups.
//!
//! Differs: TLS 1.0 and 1.1, CBC suites and non-ECDHE suites are unsupported. They are skipped in a
//! configured list, as long as it has a supported entry.

use std::sync::Arc;

use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ConfigBuilder, ConfigSide, SupportedCipherSuite, SupportedProtocolVersion, WantsVerifier,
    WantsVersions,
};

use crate::java_properties;
use crate::provider::PROVIDER;
use crate::settings::{SettingError, Settings};
use crate::x509::certificate::Side;

const ENABLED_PROTOCOLS: &str = "ssl.enabled.protocols";
const CIPHER_SUITES: &str = "ssl.cipher.suites";

/// Properties that select JVM components, with the values that match ottla's behavior.
const JVM_ONLY_PROPERTIES: [(&str, &[&str]); 3] = [
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.secure.random.implementation", &[]),
    (
        "ssl.keymanager.algorithm",
        &["SunX509", "NewSunX509", "PKIX"],
    ),
];

/// Like `JVM_ONLY_PROPERTIES`, but other values could restrict peers, so they must not be ignored.
const JAVA_PLUGINS: [(&str, &[&str]); 2] = [
    (
        "ssl.engine.factory.class",
        &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"],
    ),
    (
        "ssl.trustmanager.algorithm",
        &["PKIX", "SunPKIX", "SunX509", "X509", "X.509"],
    ),
];

#[derive(Debug)]
pub(super) struct Protocols {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl Protocols {
    pub(super) fn new(
        settings: &Settings,
        side: Side,
        warnings: &mut Vec<String>,
    ) -> Result<Protocols, SettingError> {
        check_java_settings(settings, warnings)?;
        java_properties::check_for_tls()?;
        let of_side = |[of_client, of_server]: [&'static str; 2]| {
            if side == Side::Client {
                of_client
            } else {
                of_server
            }
        };

        let wanted = ConfiguredNames::from_settings(
            settings,
            ENABLED_PROTOCOLS,
            of_side(java_properties::PROTOCOLS),
        )?;
        let mut versions = select(wanted, &[&TLS12, &TLS13], version_name, warnings)?;

        // In Java, `ssl.protocol` only chooses a client's default suites.
        if is_limited_to_tls12(settings)?
            && side == Side::Client
            && settings.list(CIPHER_SUITES).is_empty()
        {
            versions.retain(|version| **version == TLS12);
            if versions.is_empty() {
                return Err(settings.error(
                    "ssl.protocol",
                    format!("excludes TLSv1.3, the only version in {ENABLED_PROTOCOLS}"),
                ));
            }
        }

        let wanted = ConfiguredNames::from_settings(
            settings,
            CIPHER_SUITES,
            of_side(java_properties::CIPHER_SUITES),
        )?;
        let mut cipher_suites = select(wanted, &PROVIDER.cipher_suites, suite_name, warnings)?;
        cipher_suites.retain(|suite| versions.contains(&suite.version()));
        versions.retain(|version| {
            cipher_suites
                .iter()
                .any(|suite| suite.version() == *version)
        });

        if versions.is_empty() {
            return Err(settings.error(
                CIPHER_SUITES,
                format!(
                    "has no suite for the versions in {}",
                    settings.name(ENABLED_PROTOCOLS)
                ),
            ));
        }

        let groups = [X25519, SECP256R1, SECP384R1];
        let kx_groups = select(
            ConfiguredNames::from_system_property(java_properties::NAMED_GROUPS)?,
            &groups,
            group_name,
            warnings,
        )?;

        Ok(Protocols {
            provider: Arc::new(CryptoProvider {
                cipher_suites,
                kx_groups,
                ..PROVIDER.clone()
            }),
            versions,
        })
    }

    /// Leaves out P-384 unless it is the only key exchange. A rustls server chooses it whenever
    /// both sides have it, which makes a handshake nine times as expensive.
    pub(super) fn with_fast_key_exchanges(&self) -> Protocols {
        let mut provider = CryptoProvider::clone(&self.provider);
        if provider
            .kx_groups
            .iter()
            .any(|group| group.name() != SECP384R1.name())
        {
            provider
                .kx_groups
                .retain(|group| group.name() != SECP384R1.name());
        }
        Protocols {
            provider: Arc::new(provider),
            versions: self.versions.clone(),
        }
    }

    pub(super) fn builder<Config: ConfigSide>(
        &self,
        begin: fn(Arc<CryptoProvider>) -> ConfigBuilder<Config, WantsVersions>,
    ) -> ConfigBuilder<Config, WantsVerifier> {
        begin(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .expect("each version has a suite")
    }

    pub(super) fn suites(&self) -> &[SupportedCipherSuite] {
        &self.provider.cipher_suites
    }

    /// Returns a string such as `TLSv1.2 or TLSv1.3`.
    pub(super) fn version_names(&self) -> String {
        self.versions
            .iter()
            .copied()
            .map(version_name)
            .collect::<Vec<_>>()
            .join(" or ")
    }
}

fn version_name(version: &SupportedProtocolVersion) -> String {
    if *version == TLS12 {
        "TLSv1.2"
    } else {
        "TLSv1.3"
    }
    .to_owned()
}

fn group_name(group: &dyn SupportedKxGroup) -> String {
    group.name().as_str().unwrap_or_default().to_lowercase()
}

fn suite_name(suite: SupportedCipherSuite) -> String {
    suite
        .suite()
        .as_str()
        .unwrap_or_default()
        .replace("TLS13_", "TLS_")
}

fn is_limited_to_tls12(settings: &Settings) -> Result<bool, SettingError> {
    let protocol = settings.text("ssl.protocol").unwrap_or("TLS");
    match protocol.to_uppercase().as_str() {
        "TLS" | "SSL" | "TLSV1.3" => Ok(false),
        "TLSV1.2" | "TLSV1.1" | "TLSV1" | "SSLV3" => Ok(true),
        _ => Err(settings.error(
            "ssl.protocol",
            format!("{protocol} is neither TLSv1.2 nor TLSv1.3"),
        )),
    }
}

/// The configured protocol, cipher suite or group names, and the property that lists them.
#[derive(Default)]
struct ConfiguredNames<'a> {
    property: String,
    names: Vec<&'a str>,
}

impl<'a> ConfiguredNames<'a> {
    /// Reads Kafka's property, falling back to Java's system property.
    fn from_settings(
        settings: &'a Settings,
        key: &str,
        system_property: &str,
    ) -> Result<ConfiguredNames<'a>, SettingError> {
        let names = settings.list(key);
        if names.is_empty() {
            ConfiguredNames::from_system_property(system_property)
        } else {
            Ok(ConfiguredNames {
                property: settings.name(key),
                names,
            })
        }
    }

    fn from_system_property(name: &str) -> Result<ConfiguredNames<'a>, SettingError> {
        Ok(java_properties::get(name)?
            .map(|option| ConfiguredNames {
                property: option.to_string(),
                names: option.list(),
            })
            .unwrap_or_default())
    }
}

/// Selects the configured items in their configured order, or all if none are configured.
fn select<T: Copy>(
    wanted: ConfiguredNames<'_>,
    all: &[T],
    name: fn(T) -> String,
    warnings: &mut Vec<String>,
) -> Result<Vec<T>, SettingError> {
    let ConfiguredNames { property, names } = wanted;
    let find = |wanted: &str| {
        all.iter()
            .copied()
            .find(|item| name(*item).eq_ignore_ascii_case(wanted))
    };
    let selected: Vec<T> = names.iter().copied().filter_map(find).collect();
    let skipped = names
        .into_iter()
        .filter(|wanted| find(wanted).is_none())
        .collect::<Vec<_>>()
        .join(", ");

    match (selected.is_empty(), skipped.is_empty()) {
        (true, true) => return Ok(all.to_vec()),
        (true, false) => {
            let known = all.iter().copied().map(name).collect::<Vec<_>>().join(", ");
            return Err(SettingError(format!(
                "{property}: ottla does not support {skipped}: choose from {known}"
            )));
        }
        (false, false) => warnings.push(format!(
            "{property}: skipping {skipped}, which ottla does not support"
        )),
        (false, true) => {}
    }

    Ok(selected)
}

/// Rejects settings that name Java plug-ins, and warns of those that only affect a JVM.
fn check_java_settings(
    settings: &Settings,
    warnings: &mut Vec<String>,
) -> Result<(), SettingError> {
    let unusual = |(key, usual): (&'static str, &[&str])| {
        settings
            .text(key)
            .filter(|value| !usual.iter().any(|usual| usual.eq_ignore_ascii_case(value)))
            .map(|value| (key, value))
    };

    if let Some((key, value)) = JAVA_PLUGINS.into_iter().find_map(unusual) {
        return Err(settings.error(
            key,
            format!("ottla cannot run {value}, which is Java code: remove the property"),
        ));
    }

    let without_effect = JVM_ONLY_PROPERTIES.into_iter().filter_map(unusual);
    warnings.extend(without_effect.map(|(key, _)| {
        format!(
            "{} has no effect, because it selects a JVM component",
            settings.name(key)
        )
    }));
    Ok(())
}
