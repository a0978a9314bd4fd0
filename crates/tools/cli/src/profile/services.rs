//! The services of a profile: `ottla.schema.registry.url`, `ottla.connect.url` and `ottla.sql.url`.
//!
//! Invariant: the brokers' TLS settings and password go only to these URLs, and only over HTTPS.

use std::collections::BTreeMap;

use anyhow::anyhow;
use ottla_security::internal::{service_url_property, user_and_password};
use ottla_wire::common::config_providers;

use crate::session::runtime;

type Properties = BTreeMap<String, String>;

pub struct ProfileService {
    /// The base URL, without a trailing slash.
    pub url: String,
    /// The properties that the service shares with the brokers.
    shared: Properties,
}

impl ProfileService {
    /// `name` is the service's name in `ottla serve --with`.
    pub fn from_properties(properties: &Properties, name: &str) -> Option<ProfileService> {
        let url = properties
            .get(&service_url_property(name))?
            .trim()
            .trim_end_matches('/')
            .to_owned();
        let shared = if url.starts_with("https://") {
            properties.clone()
        } else {
            Properties::new()
        };
        (!url.is_empty()).then_some(ProfileService { url, shared })
    }

    pub fn is_at(&self, url: &str) -> bool {
        url.trim().trim_end_matches('/') == self.url
    }

    /// Returns the `ssl.*` properties.
    pub fn tls(&self) -> anyhow::Result<Properties> {
        self.resolved("ssl.")
    }

    /// Returns the user and password, if the profile logs in with PLAIN or SCRAM.
    pub fn login(&self) -> anyhow::Result<Option<(String, String)>> {
        let properties = self.resolved("sasl.")?;
        // A password command needs a runtime, and the caller may already be inside one.
        let lookup = std::thread::spawn(move || {
            runtime()?
                .block_on(user_and_password(properties.into_iter().collect()))
                .map_err(anyhow::Error::msg)
        });
        lookup
            .join()
            .map_err(|_| anyhow!("cannot read the profile's password"))?
    }

    fn resolved(&self, prefix: &str) -> anyhow::Result<Properties> {
        let mut properties = self.shared.clone();
        properties.retain(|key, _| key.starts_with(prefix) || key.starts_with("config.providers"));
        config_providers::resolve(&mut properties)?;
        properties.retain(|key, _| key.starts_with(prefix));
        Ok(properties)
    }
}
