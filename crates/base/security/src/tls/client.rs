//! Client-side TLS.
//!
//! Differs: changed keystores and truststores are reloaded. Java clients read them only once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::explain::describe_tls_error;
use super::material::TlsStores;
use super::protocols::Protocols;
use super::server::CertificateInfo;
use super::validation::TlsUsage;
use super::verifier::ServerVerifier;
use crate::librdkafka::{self, Step};
use crate::settings::{SettingError, Settings};
use crate::x509::certificate::{Certificate, Side};
use crate::x509::trust::Trust;

/// The minimum interval between checks for changed keystore and truststore files.
pub(super) const RELOAD_INTERVAL: Duration = Duration::from_secs(3);
/// How long a node that has a new CA still connects to nodes with the old one. Kubernetes takes up
/// to two minutes to deliver a changed secret to all pods.
pub(super) const PREVIOUS_TRUST_SECONDS: u64 = 300;

/// The TLS settings of a client, or of a node that connects to another.
#[derive(Debug)]
pub struct ClientTls {
    settings: Settings,
    protocols: Protocols,
    checks_name: bool,
    warnings: Vec<String>,
    loaded: Mutex<LoadedConfig>,
}

#[derive(Debug)]
struct LoadedConfig {
    material: TlsStores,
    trust: Arc<Trust>,
    /// See [`ServerVerifier::previous`].
    previous: Option<(Arc<Trust>, u64)>,
    /// The rustls config, built lazily.
    config: Option<Arc<ClientConfig>>,
    /// When to check the files for changes next. `None` if automatic reloading is off.
    next_reload: Option<Instant>,
    /// The error of the last reload, kept so that it is logged only once.
    refusal: Option<SettingError>,
}

impl LoadedConfig {
    fn install(&mut self, material: TlsStores) -> Result<(), SettingError> {
        self.trust = material.trust_for_peers()?;
        self.config = None;
        self.material = material;
        Ok(())
    }

    /// Reloads changed files if valid. During replacement a file may be missing or half written.
    fn refresh(&mut self, settings: &Settings, now: Instant) {
        self.next_reload = Some(now + RELOAD_INTERVAL);
        let duties = TlsUsage {
            connects: true,
            ..TlsUsage::default()
        };
        let reload_stores = self.material.reload_stores(settings, |new| {
            duties.check_change(&self.material, new, settings)
        });
        let refusal = reload_stores
            .taken
            .and_then(|new| self.install(new).err())
            .or(reload_stores.refusal);
        if let Some(error) = refusal.as_ref().filter(|_| refusal != self.refusal) {
            tracing::warn!("keeping the previous certificates: {error}");
        }
        self.refusal = refusal;
    }
}

impl ClientTls {
    /// Loads the keystore and truststore. Without a truststore, the system CAs are trusted.
    pub fn new(settings: &Settings) -> Result<ClientTls, SettingError> {
        librdkafka::check(settings, Step::Tls)?;
        let mut warnings = Vec::from_iter(librdkafka::verification_warning(settings));
        let protocols = Protocols::new(settings, Side::Client, &mut warnings)?;
        let material = TlsStores::read(settings)?;
        warnings.extend(material.keys.warning.clone());
        let next_reload = material
            .is_reloadable()
            .then(|| Instant::now() + RELOAD_INTERVAL);
        let loaded = Mutex::new(LoadedConfig {
            trust: material.trust_for_peers()?,
            previous: None,
            material,
            config: None,
            next_reload,
            refusal: None,
        });

        Ok(ClientTls {
            settings: settings.clone(),
            protocols,
            checks_name: verifies_host_name(settings)?,
            warnings,
            loaded,
        })
    }

    /// Returns the config for a new connection, reloading files at most every few seconds.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.config_at(Instant::now())
    }

    pub(super) fn config_at(&self, now: Instant) -> Arc<ClientConfig> {
        let mut loaded = self.loaded.lock();
        if loaded
            .next_reload
            .is_some_and(|next_reload| now >= next_reload)
        {
            loaded.refresh(&self.settings, now);
        }
        let config = loaded
            .config
            .take()
            .unwrap_or_else(|| self.build(&loaded, self.checks_name));
        Arc::clone(loaded.config.insert(config))
    }

    /// Disables automatic reloading, because a node reloads these files together with its
    /// listener's. Takes over the certificates of `predecessor`, if any.
    pub fn delegate_reload_to_node(
        &self,
        predecessor: Option<&ClientTls>,
    ) -> Result<(), SettingError> {
        self.loaded.lock().next_reload = None;
        predecessor.map_or(Ok(()), |predecessor| self.install(predecessor.material()))
    }

    pub(super) fn material(&self) -> TlsStores {
        self.loaded.lock().material.clone()
    }

    pub(super) fn install(&self, material: TlsStores) -> Result<(), SettingError> {
        self.loaded.lock().install(material)
    }

    /// Keeps the current truststore valid for some minutes after it is replaced.
    pub(super) fn keep_trust_temporarily(&self) {
        let mut loaded = self.loaded.lock();
        let end = UnixTime::now().as_secs() + PREVIOUS_TRUST_SECONDS;
        loaded.previous = Some((Arc::clone(&loaded.trust), end));
    }

    pub(super) fn config_for_any_host(&self) -> Arc<ClientConfig> {
        self.build(&self.loaded.lock(), false)
    }

    /// Describes the server's chain, its trusted CA and the client's own chain. If the CA
    /// certificate was renewed, the newer one is reported.
    pub(crate) fn certificates(
        &self,
        presented: &[CertificateDer<'static>],
    ) -> Vec<CertificateInfo> {
        let info = |store: &'static str, certificate: &Certificate| CertificateInfo {
            store,
            subject: certificate.subject.text().to_owned(),
            not_after_ms: certificate.not_after * 1000,
        };
        let loaded = self.loaded.lock();
        let chain: Vec<Certificate> = presented
            .iter()
            .filter_map(|der| Certificate::parse(der))
            .collect();
        let issuers = loaded.trust.certificates.iter().filter(|trusted| {
            chain
                .iter()
                .any(|certificate| certificate.issuer.text() == trusted.subject.text())
        });

        let mut all: Vec<CertificateInfo> = chain
            .iter()
            .map(|certificate| info("peer", certificate))
            .collect();
        all.extend(
            issuers
                .max_by_key(|certificate| certificate.not_after)
                .map(|certificate| info("truststore", certificate)),
        );

        all.extend(
            loaded
                .material
                .keys
                .content
                .0
                .iter()
                .flat_map(|identity| &identity.chain)
                .map(|certificate| info("keystore", certificate)),
        );

        all
    }

    /// Returns warnings about the settings.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    /// Describes a TLS error as a phrase to append to `host:port: `.
    pub fn explain(&self, error: &rustls::Error) -> String {
        describe_tls_error(
            error,
            Side::Client,
            &self.loaded.lock().material.keys.content,
            &self.protocols,
        )
    }

    fn build(&self, loaded: &LoadedConfig, checks_name: bool) -> Arc<ClientConfig> {
        let verifier = Arc::new(ServerVerifier {
            trust: Arc::clone(&loaded.trust),
            previous: loaded.previous.clone(),
            checks_name,
        });
        let builder = self
            .protocols
            .builder(ClientConfig::builder_with_provider)
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = builder.with_client_cert_resolver(loaded.material.keys.content.clone());
        // Disable resumption: rustls caches sessions by host, but brokers may differ only by port.
        config.resumption = Resumption::disabled();
        Arc::new(config)
    }
}

pub(super) fn verifies_host_name(settings: &Settings) -> Result<bool, SettingError> {
    const KEY: &str = "ssl.endpoint.identification.algorithm";
    match settings.raw(KEY).unwrap_or("https").to_lowercase().as_str() {
        "https" | "ldap" | "ldaps" => Ok(true),
        "" | "none" => Ok(false),
        other => Err(settings.error(
            KEY,
            format!(
                "{other} is not known: use https, or an empty value to skip the check of the host \
                 name"
            ),
        )),
    }
}

/// Returns the name that a server's certificate must have. `host` is a name or an address.
pub fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    let bare = host.trim_matches(['[', ']']);
    let without_zone = bare
        .split_once('%')
        .filter(|(address, _)| address.contains(':'))
        .map_or(bare, |(address, _)| address);
    ServerName::try_from(without_zone.to_owned()).map_err(|_| {
        format!(
            "\"{}\" is neither a host name nor an IP address",
            host.escape_debug()
        )
    })
}
