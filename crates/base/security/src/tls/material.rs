//! A loaded keystore and truststore, and how they are reloaded.
//!
//! Invariant: if the two cannot be reloaded together, each is tried alone. So a bad key never
//! blocks a revocation, and a bad CRL never blocks a key rotation.

use std::sync::Arc;

use super::keys::Keys;
use super::sources::{self, Fingerprint, Sources, system_trust};
use crate::settings::{SettingError, Settings};
use crate::x509::revocation;
use crate::x509::trust::Trust;

#[derive(Clone, Debug)]
pub(super) struct Material {
    pub(super) keys: LoadedStore<Arc<Keys>>,
    /// `None` means the system's CA certificates, which are loaded only when needed.
    pub(super) trust: LoadedStore<Option<Arc<Trust>>>,
}

#[derive(Clone, Debug)]
pub(super) struct LoadedStore<T> {
    pub(super) content: T,
    pub(super) warning: Option<String>,
    fingerprint: Fingerprint,
    can_be_read_again: bool,
}

/// The result of a reload. The keystore may be accepted and the truststore rejected, or vice versa.
#[derive(Default)]
pub(super) struct ReloadResult {
    pub(super) taken: Option<Material>,
    pub(super) refusal: Option<SettingError>,
}

/// The properties and functions for loading either the keystore or the truststore.
struct Reader<T> {
    properties: &'static [&'static [&'static str]],
    read: fn(&Settings) -> Result<Sources<'_>, SettingError>,
    decode: fn(&Sources<'_>) -> Result<T, SettingError>,
}

const KEYS: Reader<Arc<Keys>> = Reader {
    properties: &sources::KEY_PROPERTIES,
    read: |settings| Sources::of_keys(settings),
    decode: |sources| Ok(Arc::new(Keys(sources.identities()?))),
};
const TRUST: Reader<Option<Arc<Trust>>> = Reader {
    properties: &sources::TRUST_PROPERTIES,
    read: |settings| Sources::of_trust(settings),
    decode: |sources| Ok(sources.truststore()?.map(Arc::new)),
};

impl<T> Reader<T> {
    fn half(&self, sources: &Sources<'_>) -> Result<LoadedStore<T>, SettingError> {
        let (fingerprint, can_be_read_again) = (sources.fingerprint(), sources.can_be_read_again());
        Ok(LoadedStore { content: (self.decode)(sources)?, warning: sources.warning(), fingerprint, can_be_read_again })
    }

    fn changed(&self, old: &LoadedStore<T>, settings: &Settings) -> Result<Option<LoadedStore<T>>, SettingError> {
        let settings = settings.resolved_again(&self.properties.concat())?;
        let sources = (self.read)(&settings)?;
        (sources.fingerprint() != old.fingerprint).then(|| self.half(&sources)).transpose()
    }
}

impl Material {
    pub(super) fn read(settings: &Settings) -> Result<Material, SettingError> {
        let (keys, trust) = (Sources::of_keys(settings)?, Sources::of_trust(settings)?);
        Ok(Material { keys: KEYS.half(&keys)?, trust: TRUST.half(&trust)? })
    }

    /// Returns the trust anchors for verifying peers.
    pub(super) fn trust_for_peers(&self) -> Result<Arc<Trust>, SettingError> {
        let trust = self.trust.content.clone().unwrap_or_else(|| Arc::new(system_trust()));
        match sources::revocation_property()? {
            Some(option) if trust.revocations.lists.is_empty() => Err(SettingError(format!(
                "{option} asks for revocation lists, which ottla does not download: put them into a file and set {}",
                revocation::PROPERTY
            ))),
            _ => Ok(trust),
        }
    }

    pub(super) fn has_truststore(&self) -> bool {
        self.trust.content.as_ref().is_some_and(|trust| trust.property.is_some())
    }

    pub(super) fn can_be_read_again(&self) -> bool {
        self.keys.can_be_read_again && self.trust.can_be_read_again
    }

    pub(super) fn has_keys_of(&self, other: &Material) -> bool {
        self.keys.fingerprint == other.keys.fingerprint
    }

    pub(super) fn has_trust_of(&self, other: &Material) -> bool {
        self.trust.fingerprint == other.trust.fingerprint
    }

    /// Reads the files again, and returns as much of their change as `check` accepts.
    pub(super) fn successor(&self, settings: &Settings, check: impl Fn(&Material) -> Result<(), SettingError>) -> ReloadResult {
        let (keys, trust) = (KEYS.changed(&self.keys, settings), TRUST.changed(&self.trust, settings));
        let mut refusal = keys.as_ref().err().or(trust.as_ref().err()).cloned();
        let (keys, trust) = (keys.ok().flatten(), trust.ok().flatten());
        let candidates = [
            keys.clone().zip(trust.clone()).map(|(keys, trust)| Material { keys, trust }),
            trust.map(|trust| Material { trust, ..self.clone() }),
            keys.map(|keys| Material { keys, ..self.clone() }),
        ];
        for candidate in candidates.into_iter().flatten() {
            match check(&candidate) {
                Ok(()) => return ReloadResult { taken: Some(candidate), refusal },
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        ReloadResult { taken: None, refusal }
    }
}

impl ReloadResult {
    /// Returns the change only if nothing of it is refused.
    pub(super) fn whole(self) -> Result<Option<Material>, SettingError> {
        self.refusal.map_or(Ok(self.taken), Err)
    }
}
