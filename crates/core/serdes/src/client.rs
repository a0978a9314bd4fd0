//! The public Schema Registry client.

use std::collections::BTreeMap;

use crate::config::{RegistryConfig, URL, registry_properties};
use crate::error::SerdesError;
use crate::registry::Registry;

/// A Schema Registry client that serializers and deserializers can share. Clones share connections.
/// It connects lazily, when a schema is first needed, and requires a Tokio runtime at that point.
#[derive(Clone, Debug)]
pub struct RegistryClient(pub(crate) Registry);

impl RegistryClient {
    /// Creates a client from a URL, or from comma-separated URLs of the same registry. A URL may
    /// include a path and `USER:PASSWORD@` credentials.
    pub fn new(urls: &str) -> Result<RegistryClient, SerdesError> {
        RegistryClient::from_properties([(URL, urls)])
    }

    /// Creates a client from `schema.registry.url` and Confluent's authentication, TLS and retry
    /// properties. Kafka client properties are ignored, so both clients can share one file.
    pub fn from_properties<K: Into<String>, V: Into<String>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<RegistryClient, SerdesError> {
        let mut all = BTreeMap::new();
        all.extend(
            properties
                .into_iter()
                .map(|(key, value)| (key.into(), value.into())),
        );
        Ok(RegistryClient(Registry::new(
            RegistryConfig::new(&registry_properties(all)?)?,
            None,
        )))
    }

    /// Returns configuration warnings, such as a misspelt property name.
    pub fn warnings(&self) -> &[String] {
        self.0.warnings()
    }
}
