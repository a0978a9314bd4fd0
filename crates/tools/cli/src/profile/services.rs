//! The services of a profile or client file: `ottla.schema.registry.url`, `ottla.connect.url` and
//! `ottla.sql.url`. Each lists the URLs of the service's instances.
//!
//! Invariant: the brokers' TLS settings and password go only to these URLs, and only over HTTPS.

use std::collections::BTreeMap;

use anyhow::anyhow;
use ottla_security::certificates::service_url_property;
use ottla_security::http::split_urls;
use ottla_security::sasl::user_and_password;
use ottla_wire::common::config_providers;

use super::choice::ChosenProfile;
use crate::session::runtime;

type Properties = BTreeMap<String, String>;

pub struct ProfileService {
    /// The base URLs, without trailing slashes and separated by commas.
    pub url: String,
    /// The profile that names the service. `None` if the command line or its file does.
    pub profile: Option<String>,
    /// The properties that the service shares with the brokers.
    shared: Properties,
}

impl ProfileService {
    /// `name` is the service's name in `ottla serve --with`.
    pub fn from_properties(properties: &Properties, name: &str) -> Option<ProfileService> {
        let urls = split_urls(properties.get(&service_url_property(name))?);
        let shared = if urls.iter().all(|url| url.starts_with("https://")) {
            properties.clone()
        } else {
            Properties::new()
        };
        (!urls.is_empty()).then(|| ProfileService {
            url: urls.join(","),
            profile: None,
            shared,
        })
    }

    pub(crate) fn of_profile(profile: &ChosenProfile<'_>, name: &str) -> Option<ProfileService> {
        Some(ProfileService {
            profile: Some(profile.name.to_owned()),
            ..ProfileService::from_properties(profile.properties, name)?
        })
    }

    /// Returns whether each URL of `list` is an instance of this service.
    pub fn is_at(&self, list: &str) -> bool {
        let own = split_urls(&self.url);
        let given = split_urls(list);
        !given.is_empty() && given.iter().all(|url| own.contains(url))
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
