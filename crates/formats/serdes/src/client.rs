//! The public Schema Registry client.

use std::collections::BTreeMap;

use crate::config::{RegistryConfig, URL, registry_properties};
use crate::error::SerdesError;
use crate::registry::Registry;

/// The connections to a Schema Registry, for any number of serializers and deserializers. Clones
/// share them. It connects when a schema is first needed, which must be on a Tokio runtime.
#[derive(Clone, Debug)]
pub struct RegistryClient(pub(crate) Registry);

impl RegistryClient {
    /// Takes one URL, or several of one registry with commas between them. A URL may have a path,
    /// and `USER:PASSWORD@` in front of its host.
    pub fn new(urls: &str) -> Result<RegistryClient, SerdesError> {
        RegistryClient::from_properties([(URL, urls)])
    }

    /// Takes `schema.registry.url` and the other properties of Confluent's clients for
    /// authentication, TLS and retries. It ignores those of Kafka, so that one file can serve both
    /// clients.
    pub fn from_properties<K: Into<String>, V: Into<String>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<RegistryClient, SerdesError> {
        let mut all = BTreeMap::new();
        all.extend(properties.into_iter().map(|(key, value)| (key.into(), value.into())));
        Ok(RegistryClient(Registry::new(RegistryConfig::new(&registry_properties(all)?)?, None)))
    }

    /// Returns configuration warnings, such as a misspelt property name.
    pub fn warnings(&self) -> &[String] {
        self.0.warnings()
    }
}
