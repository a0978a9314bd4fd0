//! TLS for a listener. As in Kafka, only the stores and their passwords can change while it runs.
//! Sources: `SslFactory`, `ChannelBuilders`, `DefaultKafkaPrincipalBuilder`.
//!
//! Differs:
//! - A listener without a keystore fails to start. In Kafka it starts, but every handshake fails.
//! - Reload validation compares only key entries, in any order. Kafka also compares CA entries.
//! - With client authentication, the truststore cannot be removed, as every public CA would then be
//!   trusted. Session resumption is also off, so every connection's certificate is verified.

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::{NamedGroup, ServerConfig};

use super::explain::describe_tls_error;
use super::keys::{self, Keys};
use super::material::TlsStores;
use super::protocols::Protocols;
use super::validation::{MAPPING_RULES, TlsUsage, check_own_certificate};
use super::verifier::ClientVerifier;
use crate::principal::Principal;
use crate::security_protocol::SecurityProtocol;
use crate::settings::{SettingError, Settings};
use crate::stores::Identity;
use crate::x509::CrlIssuers;
use crate::x509::certificate::{Certificate, EXPIRED, Side};
use crate::x509::mapping_rules::MappingRules;
use crate::x509::trust::Trust;

/// A certificate that a listener uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateInfo {
    /// Where the entry came from: `keystore`, `truststore` or `crl` (a CRL issued by `subject`).
    pub store: &'static str,
    pub subject: String,
    pub not_after_ms: i64,
}

/// The TLS settings of one listener.
#[derive(Debug)]
pub struct ServerTls {
    /// The settings that the listener started with.
    settings: Settings,
    protocols: Protocols,
    client_auth: ClientAuth,
    rules: MappingRules,
    warnings: Vec<String>,
    loaded: RwLock<Arc<LoadedConfigs>>,
    /// Serializes reloads without blocking handshakes.
    reloading: Mutex<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientAuth {
    None,
    Requested,
    Required,
}

/// The TLS configs built from the current keystore and truststore.
#[derive(Debug)]
struct LoadedConfigs {
    config: Arc<ServerConfig>,
    /// The fallback config for clients that offer none of the preferred key exchange groups.
    with_all_groups: Arc<ServerConfig>,
    /// The keys that an enabled cipher suite can use.
    keys: Arc<Keys>,
    material: TlsStores,
    warnings: Vec<String>,
}

impl ServerTls {
    /// Reads the stores. `settings` come from [`Settings::of_listener`].
    pub fn new(settings: &Settings, protocol: SecurityProtocol) -> Result<ServerTls, SettingError> {
        let mut warnings = Vec::new();
        let protocols = Protocols::new(settings, Side::Server, &mut warnings)?;
        let client_auth = ClientAuth::new(settings, protocol, &mut warnings)?;
        let rules = MappingRules::parse(settings.raw(MAPPING_RULES).unwrap_or("DEFAULT"));
        let rules = rules.map_err(|problem| settings.error(MAPPING_RULES, problem))?;
        let loaded = RwLock::new(Arc::new(LoadedConfigs::new(
            settings,
            TlsStores::read(settings)?,
            &protocols,
            client_auth,
        )?));

        Ok(ServerTls {
            settings: settings.clone(),
            protocols,
            client_auth,
            rules,
            warnings,
            loaded,
            reloading: Mutex::new(()),
        })
    }

    /// Returns the config for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded().config)
    }

    /// Returns the config for a client that offers these key exchanges.
    pub(crate) fn config_for(&self, offered: Option<&[NamedGroup]>) -> Arc<ServerConfig> {
        let loaded = self.loaded();
        let usual = &loaded.config.crypto_provider().kx_groups;
        let has_usual =
            offered.is_none_or(|offered| usual.iter().any(|group| offered.contains(&group.name())));
        Arc::clone(if has_usual {
            &loaded.config
        } else {
            &loaded.with_all_groups
        })
    }

    /// Derives a client's principal from its verified certificate chain.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Principal, String> {
        let Some(own) = chain.and_then(<[_]>::first) else {
            return Ok(Principal::anonymous());
        };
        self.rules
            .apply(
                Certificate::parse(own)
                    .ok_or("the certificate is malformed")?
                    .subject
                    .text(),
            )
            .map(Principal::user)
    }

    /// Checks that [`ServerTls::reload`] would accept `settings`.
    pub fn validate(&self, settings: &Settings) -> Result<(), SettingError> {
        self.load_changes(settings).map(drop)
    }

    /// Reloads the keystore and truststore for new connections, and returns whether they changed.
    /// On error, the previous stores stay in use.
    pub fn reload(&self, settings: &Settings) -> Result<bool, SettingError> {
        let _reloading = self.reloading.lock();
        let Some(new) = self.load_changes(settings)? else {
            return Ok(false);
        };
        self.install(new, settings).map(|()| true)
    }

    /// Like [`ServerTls::reload`], for a listener whose settings never change.
    pub fn reload_files(&self) -> Result<bool, SettingError> {
        self.reload(&self.settings)
    }

    /// Returns one entry per store and subject, with the latest expiry among duplicates.
    pub fn certificates(&self) -> Vec<CertificateInfo> {
        let loaded = self.loaded();
        let own = loaded
            .keys
            .0
            .iter()
            .flat_map(|identity| &identity.chain)
            .map(|certificate| ("keystore", certificate));
        let trust = loaded.material.trust.content.as_deref();
        let trusted = trust
            .filter(|trust| trust.property.is_some())
            .into_iter()
            .flat_map(|trust| &trust.certificates);
        let trusted = trusted.map(|certificate| ("truststore", certificate));
        let lists = trust.into_iter().flat_map(|trust| &trust.revocations.lists);
        let lists = lists.filter_map(|list| Some(("crl", list.issuer.text(), list.next_update?)));
        let mut all: Vec<_> = own
            .chain(trusted)
            .map(|(store, certificate)| (store, certificate.subject.text(), certificate.not_after))
            .chain(lists)
            .collect();
        all.sort_by_key(|(store, subject, end)| (*store == "crl", *store, *subject, -end));

        all.dedup_by_key(|(store, subject, _)| (*store, *subject));
        all.into_iter()
            .map(|(store, subject, end)| CertificateInfo {
                store,
                subject: subject.to_owned(),
                not_after_ms: end * 1000,
            })
            .collect()
    }

    /// Returns a description if the listener's certificate or its intermediate CA has expired.
    pub fn expired_certificate(&self) -> Option<String> {
        check_own_certificate(&self.loaded().keys, Side::Server)
            .err()
            .filter(|problem| problem.contains(EXPIRED))
    }

    /// Returns warnings about the settings.
    pub fn warnings(&self) -> Vec<String> {
        [&self.warnings[..], &self.loaded().warnings].concat()
    }

    /// Describes a TLS error for logging.
    pub fn explain(&self, error: &rustls::Error) -> String {
        describe_tls_error(error, Side::Server, &self.loaded().keys, &self.protocols)
    }

    fn loaded(&self) -> Arc<LoadedConfigs> {
        Arc::clone(&self.loaded.read())
    }

    fn load_changes(&self, settings: &Settings) -> Result<Option<TlsStores>, SettingError> {
        let old = self.material();
        let duties = TlsUsage {
            serves: true,
            ..TlsUsage::default()
        };
        old.reload_stores(settings, |new| {
            self.check_change(new, settings)
                .and_then(|()| duties.check_change(&old, new, settings))
        })
        .whole()
    }

    pub(super) fn material(&self) -> TlsStores {
        self.loaded().material.clone()
    }

    /// Returns the truststore if clients are verified and a CA is allowed to have no CRL.
    pub(crate) fn trust_with_partial_crls(&self) -> Option<Arc<Trust>> {
        self.loaded()
            .material
            .trust
            .content
            .clone()
            .filter(|trust| trust.revocations.are_partial && self.asks_for_certificates())
    }

    pub(super) fn asks_for_certificates(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    /// Validates a dynamic update of the listener's keystore and truststore.
    pub(super) fn check_change(
        &self,
        new: &TlsStores,
        settings: &Settings,
    ) -> Result<(), SettingError> {
        let needs_restart = |change: &str| {
            Err(SettingError(format!(
                "cannot {change} a running listener: restart the node"
            )))
        };
        match (
            self.loaded().material.has_truststore(),
            new.has_truststore(),
        ) {
            (false, true) => needs_restart("add a truststore to"),
            (true, false) if self.asks_for_certificates() => {
                needs_restart("remove the truststore of")
            }
            _ => LoadedConfigs::new(settings, new.clone(), &self.protocols, self.client_auth)
                .map(drop),
        }
    }

    pub(super) fn install(&self, new: TlsStores, settings: &Settings) -> Result<(), SettingError> {
        let loaded = Arc::new(LoadedConfigs::new(
            settings,
            new,
            &self.protocols,
            self.client_auth,
        )?);
        *self.loaded.write() = loaded;
        Ok(())
    }
}

pub(super) fn would_ask_for_certificates(settings: &Settings, protocol: SecurityProtocol) -> bool {
    ClientAuth::new(settings, protocol, &mut Vec::new())
        .is_ok_and(|client_auth| client_auth != ClientAuth::None)
}

impl ClientAuth {
    fn new(
        settings: &Settings,
        protocol: SecurityProtocol,
        warnings: &mut Vec<String>,
    ) -> Result<ClientAuth, SettingError> {
        const KEY: &str = "ssl.client.auth";

        let client_auth = match settings.text(KEY).unwrap_or("none").to_lowercase().as_str() {
            "none" => return Ok(ClientAuth::None),
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            other => {
                return Err(settings.error(
                    KEY,
                    format!("{other} is not one of required, requested and none"),
                ));
            }
        };

        if protocol.uses_sasl() && settings.prefixed_text(KEY).is_none() {
            warnings.push(format!(
                "{KEY} has no effect on a SASL_SSL listener: set {}",
                settings.prefixed(KEY)
            ));
            return Ok(ClientAuth::None);
        }

        Ok(client_auth)
    }
}

impl LoadedConfigs {
    fn new(
        settings: &Settings,
        material: TlsStores,
        protocols: &Protocols,
        client_auth: ClientAuth,
    ) -> Result<LoadedConfigs, SettingError> {
        let keys = Arc::new(usable_keys(
            settings,
            material.keys.content.0.clone(),
            protocols,
        )?);
        let refusal = |own: &Certificate| {
            Some(format!(
                "clients will refuse the certificate {}, which {}",
                own.subject,
                keys::certificate_problem(own, Side::Server)?
            ))
        };

        // `None` if any certificate is acceptable, so there are warnings only if all are refused.
        let refusals: Option<Vec<String>> = keys
            .0
            .iter()
            .map(Identity::certificate)
            .map(refusal)
            .collect();
        let mut warnings: Vec<String> = refusals
            .into_iter()
            .flatten()
            .chain(material.keys.warning.clone())
            .collect();

        let mut verifier = None;

        if client_auth != ClientAuth::None {
            if !material.has_truststore() {
                warnings.push(
                    "ssl.truststore.location is not set, so client certificates of all public \
                     authorities are accepted"
                        .to_owned(),
                );
            }
            verifier = Some(Arc::new(ClientVerifier::new(
                material.trust_for_peers()?,
                client_auth == ClientAuth::Required,
            )));
        }

        let build = |protocols: &Protocols| {
            let builder = protocols.builder(ServerConfig::builder_with_provider);
            let builder = match &verifier {
                Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
                None => builder.with_no_client_auth(),
            };

            // Each config has its own session cache, so a reload invalidates old sessions.
            let mut config = builder.with_cert_resolver(keys.clone());
            config.ignore_client_order = true;
            config.send_tls13_tickets = 1;

            if verifier.is_some() {
                config.session_storage = Arc::new(NoServerSessionStorage {});
                config.send_tls13_tickets = 0;
            }

            Arc::new(config)
        };

        let config = build(&protocols.with_fast_key_exchanges());
        let with_all_groups = build(protocols);
        Ok(LoadedConfigs {
            config,
            with_all_groups,
            keys,
            material,
            warnings,
        })
    }
}

/// Returns the keys that one of the cipher suites can use.
fn usable_keys(
    settings: &Settings,
    mut identities: Vec<Identity>,
    protocols: &Protocols,
) -> Result<Keys, SettingError> {
    if identities.is_empty() {
        let property = settings.prefixed("ssl.keystore.location");
        return Err(SettingError(format!(
            "TLS needs a certificate: set {property} (`ottla certificates` makes one)"
        )));
    }
    identities.retain(|identity| {
        protocols
            .suites()
            .iter()
            .any(|suite| suite.usable_for_signature_algorithm(identity.signer.key.algorithm()))
    });
    if identities.is_empty() {
        return Err(settings.error(
            "ssl.cipher.suites",
            "has no suite for the type of key in the keystore",
        ));
    }
    Ok(Keys(identities))
}

impl ServerTls {
    /// Returns the CAs that have a CRL, if the listener verifies clients with
    /// `ssl.crl.partial=true`.
    pub fn crl_issuers(&self) -> Option<CrlIssuers> {
        Some(self.trust_with_partial_crls()?.issuers_with_crl())
    }

    /// Returns the quoted name of a CA in `before` whose CRL was removed, which undoes revocations.
    pub fn find_removed_crl(&self, before: &CrlIssuers) -> Option<String> {
        self.trust_with_partial_crls()?.find_missing_crl(before)
    }
}
