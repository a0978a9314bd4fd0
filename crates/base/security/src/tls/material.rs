//! A loaded keystore and truststore, and how they are reloaded.
//!
//! Invariant: if both stores cannot be reloaded together, each is tried alone. So a bad key never
//! blocks a revocation, and a bad CRL never blocks a key rotation.

use std::sync::Arc;

use super::keys::Keys;
use super::sources::{self, Fingerprint, RawStore, system_trust};
use crate::settings::{SettingError, Settings};
use crate::x509::revocation;
use crate::x509::trust::Trust;

#[derive(Clone, Debug)]
pub(super) struct TlsStores {
    pub(super) keys: LoadedStore<Arc<Keys>>,
    /// `None` means the system's CA certificates, which are loaded only when needed.
    pub(super) trust: LoadedStore<Option<Arc<Trust>>>,
}

#[derive(Clone, Debug)]
pub(super) struct LoadedStore<T> {
    pub(super) content: T,
    pub(super) warning: Option<String>,
    fingerprint: Fingerprint,
    is_reloadable: bool,
}

/// The result of a reload. The keystore may be accepted and the truststore rejected, or vice versa.
#[derive(Default)]
pub(super) struct ReloadResult {
    pub(super) taken: Option<TlsStores>,
    pub(super) refusal: Option<SettingError>,
}

/// The properties and functions for loading either the keystore or the truststore.
struct StoreLoader<T> {
    properties: &'static [&'static [&'static str]],
    read: fn(&Settings) -> Result<RawStore<'_>, SettingError>,
    decode: fn(&RawStore<'_>) -> Result<T, SettingError>,
}

const KEYSTORE_LOADER: StoreLoader<Arc<Keys>> = StoreLoader {
    properties: &sources::KEY_PROPERTIES,
    read: |settings| RawStore::read_keystore(settings),
    decode: |sources| Ok(Arc::new(Keys(sources.identities()?))),
};
const TRUSTSTORE_LOADER: StoreLoader<Option<Arc<Trust>>> = StoreLoader {
    properties: &sources::TRUST_PROPERTIES,
    read: |settings| RawStore::read_truststore(settings),
    decode: |sources| Ok(sources.truststore()?.map(Arc::new)),
};

impl<T> StoreLoader<T> {
    fn load_store(&self, sources: &RawStore<'_>) -> Result<LoadedStore<T>, SettingError> {
        let fingerprint = sources.fingerprint();
        let is_reloadable = sources.is_reloadable();
        Ok(LoadedStore {
            content: (self.decode)(sources)?,
            warning: sources.warning(),
            fingerprint,
            is_reloadable,
        })
    }

    fn changed(
        &self,
        old: &LoadedStore<T>,
        settings: &Settings,
    ) -> Result<Option<LoadedStore<T>>, SettingError> {
        let settings = settings.reload_provider_values(&self.properties.concat())?;
        let sources = (self.read)(&settings)?;
        (sources.fingerprint() != old.fingerprint)
            .then(|| self.load_store(&sources))
            .transpose()
    }
}

impl TlsStores {
    pub(super) fn read(settings: &Settings) -> Result<TlsStores, SettingError> {
        let keys = RawStore::read_keystore(settings)?;
        let trust = RawStore::read_truststore(settings)?;
        Ok(TlsStores {
            keys: KEYSTORE_LOADER.load_store(&keys)?,
            trust: TRUSTSTORE_LOADER.load_store(&trust)?,
        })
    }

    /// Returns the truststore, or else the system's CAs. Fails if a Java property demands
    /// revocation checks but there are no CRLs.
    pub(super) fn trust_for_peers(&self) -> Result<Arc<Trust>, SettingError> {
        let trust = self
            .trust
            .content
            .clone()
            .unwrap_or_else(|| Arc::new(system_trust()));
        match sources::revocation_property()? {
            Some(option) if trust.revocations.lists.is_empty() => Err(SettingError(format!(
                "{option} asks for revocation lists, which ottla does not download: put them into \
                 a file and set {}",
                revocation::PROPERTY
            ))),
            _ => Ok(trust),
        }
    }

    pub(super) fn has_truststore(&self) -> bool {
        self.trust
            .content
            .as_ref()
            .is_some_and(|trust| trust.property.is_some())
    }

    pub(super) fn is_reloadable(&self) -> bool {
        self.keys.is_reloadable && self.trust.is_reloadable
    }

    pub(super) fn has_same_keystore(&self, other: &TlsStores) -> bool {
        self.keys.fingerprint == other.keys.fingerprint
    }

    pub(super) fn has_same_truststore(&self, other: &TlsStores) -> bool {
        self.trust.fingerprint == other.trust.fingerprint
    }

    /// Reloads the keystore and truststore, keeping only the changes that `check` accepts.
    pub(super) fn reload_stores(
        &self,
        settings: &Settings,
        check: impl Fn(&TlsStores) -> Result<(), SettingError>,
    ) -> ReloadResult {
        let keys = KEYSTORE_LOADER.changed(&self.keys, settings);
        let trust = TRUSTSTORE_LOADER.changed(&self.trust, settings);
        let mut refusal = keys.as_ref().err().or(trust.as_ref().err()).cloned();

        let keys = keys.ok().flatten();
        let trust = trust.ok().flatten();
        let candidates = [
            keys.clone()
                .zip(trust.clone())
                .map(|(keys, trust)| TlsStores { keys, trust }),
            trust.map(|trust| TlsStores {
                trust,
                ..self.clone()
            }),
            keys.map(|keys| TlsStores {
                keys,
                ..self.clone()
            }),
        ];

        for candidate in candidates.into_iter().flatten() {
            match check(&candidate) {
                Ok(()) => {
                    return ReloadResult {
                        taken: Some(candidate),
                        refusal,
                    };
                }
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }

        ReloadResult {
            taken: None,
            refusal,
        }
    }
}

impl ReloadResult {
    /// Returns the reloaded stores, or an error if either was rejected.
    pub(super) fn whole(self) -> Result<Option<TlsStores>, SettingError> {
        self.refusal.map_or(Ok(self.taken), Err)
    }
}
