//! TLS for a listener. As in Kafka, only the stores and their passwords can change while it runs.
//! Sources: `SslFactory`, `ChannelBuilders`, `DefaultKafkaPrincipalBuilder`.
//!
//! Differs:
//! - A listener without a keystore is refused. In Kafka it starts, and every handshake fails.
//! - A change compares only the keystore's keys, in any order. Kafka also compares the authorities
//!   that happen to be in it.
//! - A listener that checks clients cannot lose its truststore, because it would then trust every
//!   public authority. It does not resume sessions either, so each connection proves its
//!   certificate.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;

use super::explain::explain;
use super::keys::{self, Keys};
use super::protocols::Protocols;
use super::sources::{Fingerprint, Sources, system_trust};
use super::verifier::ClientVerifier;
use crate::principal::Principal;
use crate::security_protocol::SecurityProtocol;
use crate::settings::{SettingError, Settings};
use crate::stores::Identity;
use crate::x509::certificate::{Certificate, Side};
use crate::x509::mapping_rules::MappingRules;
use crate::x509::trust::Trust;

/// A certificate that a listener uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateInfo {
    /// `keystore` or `truststore`.
    pub store: &'static str,
    pub subject: String,
    pub not_after_ms: i64,
}

/// The TLS settings of one listener.
#[derive(Debug)]
pub struct ServerTls {
    protocols: Protocols,
    client_auth: ClientAuth,
    rules: MappingRules,
    warnings: Vec<String>,
    loaded: RwLock<Arc<Loaded>>,
    /// Keeps a slow reload from overwriting a later one, without making handshakes wait.
    reloading: Mutex<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientAuth {
    None,
    Requested,
    Required,
}

/// What comes from the stores.
#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    keys: Arc<Keys>,
    truststore: Option<Arc<Trust>>,
    fingerprint: Fingerprint,
    warnings: Vec<String>,
}

impl ServerTls {
    /// Reads the stores. `settings` come from [`Settings::of_listener`].
    pub fn new(settings: &Settings, protocol: SecurityProtocol) -> Result<ServerTls, SettingError> {
        const RULES: &str = "ssl.principal.mapping.rules";
        let mut warnings = Vec::new();
        let protocols = Protocols::new(settings, Side::Server, &mut warnings)?;
        let client_auth = ClientAuth::new(settings, protocol, &mut warnings)?;
        let rules = MappingRules::parse(settings.raw(RULES).unwrap_or("DEFAULT")).map_err(|problem| settings.error(RULES, problem))?;
        let loaded = RwLock::new(Arc::new(Loaded::new(settings, &Sources::read(settings)?, &protocols, client_auth)?));
        Ok(ServerTls { protocols, client_auth, rules, warnings, loaded, reloading: Mutex::new(()) })
    }

    /// Returns the config for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded().config)
    }

    /// Returns who a client is, given the certificates of its finished handshake.
    pub fn principal(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<Principal, String> {
        let Some(own) = chain.and_then(<[_]>::first) else { return Ok(Principal::anonymous()) };
        self.rules.apply(Certificate::parse(own).ok_or("the certificate is malformed")?.subject.text()).map(Principal::user)
    }

    /// Checks that [`ServerTls::reload`] would accept `settings`.
    pub fn validate(&self, settings: &Settings) -> Result<(), SettingError> {
        self.load_changes(settings).map(drop)
    }

    /// Reads the stores that `settings` name, and uses them for new connections if they have
    /// changed. Returns whether they have. After an error the previous stores stay in use.
    pub fn reload(&self, settings: &Settings) -> Result<bool, SettingError> {
        let _reloading = self.reloading.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(new) = self.load_changes(settings)? else { return Ok(false) };
        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
        Ok(true)
    }

    /// Returns one entry for each store and subject. If a store has a certificate and its renewal,
    /// the later date counts.
    pub fn certificates(&self) -> Vec<CertificateInfo> {
        let loaded = self.loaded();
        let own = loaded.keys.0.iter().flat_map(|identity| &identity.chain).map(|certificate| ("keystore", certificate));
        let trusted = loaded.truststore.iter().flat_map(|trust| &trust.certificates).map(|certificate| ("truststore", certificate));
        let mut all: Vec<_> = own.chain(trusted).collect();
        all.sort_by_key(|(store, certificate)| (*store, certificate.subject.text(), -certificate.not_after));
        all.dedup_by_key(|(store, certificate)| (*store, certificate.subject.text()));
        all.iter()
            .map(|(store, it)| CertificateInfo { store, subject: it.subject.text().to_owned(), not_after_ms: it.not_after * 1000 })
            .collect()
    }

    /// Returns what the operator should know about settings that were accepted.
    pub fn warnings(&self) -> Vec<String> {
        [&self.warnings[..], &self.loaded().warnings].concat()
    }

    /// Returns the cause of an error, as a clause for the log.
    pub fn explain(&self, error: &rustls::Error) -> String {
        explain(error, Side::Server, &self.loaded().keys, &self.protocols)
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn load_changes(&self, settings: &Settings) -> Result<Option<Loaded>, SettingError> {
        let (old, sources) = (self.loaded(), Sources::read(settings)?);
        if sources.fingerprint() == old.fingerprint {
            return Ok(None);
        }
        let new = Loaded::new(settings, &sources, &self.protocols, self.client_auth)?;
        check_same_names(settings, &old.keys, &new.keys)?;
        let needs_restart = |change: &str| Err(SettingError(format!("cannot {change} a running listener: restart the node")));
        match (&old.truststore, &new.truststore) {
            (None, Some(_)) => needs_restart("add a truststore to"),
            (Some(_), None) if self.client_auth != ClientAuth::None => needs_restart("remove the truststore of"),
            _ => Ok(Some(new)),
        }
    }
}

impl ClientAuth {
    fn new(settings: &Settings, protocol: SecurityProtocol, warnings: &mut Vec<String>) -> Result<ClientAuth, SettingError> {
        const KEY: &str = "ssl.client.auth";
        let client_auth = match settings.text(KEY).unwrap_or("none").to_lowercase().as_str() {
            "none" => return Ok(ClientAuth::None),
            "requested" => ClientAuth::Requested,
            "required" => ClientAuth::Required,
            other => return Err(settings.error(KEY, format!("{other} is not one of required, requested and none"))),
        };
        if protocol.uses_sasl() && settings.prefixed_text(KEY).is_none() {
            warnings.push(format!("{KEY} has no effect on a SASL_SSL listener: set {}", settings.prefixed(KEY)));
            return Ok(ClientAuth::None);
        }
        Ok(client_auth)
    }
}

impl Loaded {
    fn new(settings: &Settings, sources: &Sources<'_>, protocols: &Protocols, client_auth: ClientAuth) -> Result<Loaded, SettingError> {
        let keys = Arc::new(usable_keys(settings, sources.identities()?, protocols)?);
        let truststore = sources.truststore()?.map(Arc::new);
        let refusal = |own: &Certificate| {
            Some(format!("clients will refuse the certificate {}, which {}", own.subject, keys::problem(own, Side::Server)?))
        };
        let refusals: Option<Vec<String>> = keys.0.iter().map(Identity::certificate).map(refusal).collect();
        let mut warnings: Vec<String> = refusals.into_iter().flatten().chain(sources.warning()).collect();

        let builder = protocols.builder(ServerConfig::builder_with_provider);
        let builder = if client_auth == ClientAuth::None {
            builder.with_no_client_auth()
        } else {
            let trust = truststore.clone().unwrap_or_else(|| {
                warnings
                    .push("ssl.truststore.location is not set, so client certificates of all public authorities are accepted".to_owned());
                Arc::new(system_trust())
            });
            builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(trust, client_auth == ClientAuth::Required)))
        };
        // Each config has its own sessions, so none from before a reload can resume.
        let mut config = builder.with_cert_resolver(keys.clone());
        config.ignore_client_order = true;
        config.send_tls13_tickets = 1;
        if client_auth != ClientAuth::None {
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Loaded { config: Arc::new(config), keys, truststore, fingerprint: sources.fingerprint(), warnings })
    }
}

/// Returns the keys that one of the cipher suites can use.
fn usable_keys(settings: &Settings, mut identities: Vec<Identity>, protocols: &Protocols) -> Result<Keys, SettingError> {
    if identities.is_empty() {
        let property = settings.prefixed("ssl.keystore.location");
        return Err(SettingError(format!("TLS needs a certificate: set {property} (`ottla certificates` makes one)")));
    }
    identities
        .retain(|identity| protocols.suites().iter().any(|suite| suite.usable_for_signature_algorithm(identity.signer.key.algorithm())));
    if identities.is_empty() {
        return Err(settings.error("ssl.cipher.suites", "has no suite for the type of key in the keystore"));
    }
    Ok(Keys(identities))
}

/// Checks that each old certificate has a successor with its subject and its alternative names.
fn check_same_names(settings: &Settings, old: &Keys, new: &Keys) -> Result<(), SettingError> {
    const DN: &str = "ssl.allow.dn.changes";
    const SAN: &str = "ssl.allow.san.changes";
    let (allows_dn, allows_san) = (settings.boolean(DN, false)?, settings.boolean(SAN, false)?);
    let refuse = |problem: String, key: &str| Err(SettingError(format!("the new keystore {problem}: that needs a restart, or {key}=true")));
    if old.0.len() != new.0.len() && !(allows_dn && allows_san) {
        return refuse(format!("changes the number of keys from {} to {}", old.0.len(), new.0.len()), if allows_dn { SAN } else { DN });
    }
    for old in old.0.iter().map(Identity::certificate) {
        let lost_name =
            |new: &Certificate| old.extensions.alternative_names.iter().find(|name| !new.extensions.alternative_names.contains(name));
        let successors = new.0.iter().map(Identity::certificate).filter(|new| allows_dn || new.subject == old.subject);
        match successors.map(lost_name).min_by_key(Option::is_some) {
            None => return refuse(format!("is for {}, not for {}", new.0[0].certificate().subject, old.subject), DN),
            Some(Some(lost)) if !allows_san => return refuse(format!("lacks the alternative name {}", lost.text()), SAN),
            Some(_) => {}
        }
    }
    Ok(())
}
