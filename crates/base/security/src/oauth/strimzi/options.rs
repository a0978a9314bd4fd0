//! Reads Strimzi's options from the JAAS config, system properties and the environment, and applies
//! the HTTP settings among them. Names omit the `oauth.` prefix here.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::http::Endpoint;
use crate::jaas::{self, LoginModule};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{environment, java_properties};

/// The options common to the client and the broker handler.
const COMMON_OPTIONS: &str = "client.id username.claim username.prefix fallback.username.claim \
                              fallback.username.prefix access.token.is.jwt ssl.truststore.location \
                              ssl.truststore.certificates ssl.truststore.password \
                              ssl.truststore.type ssl.endpoint.identification.algorithm \
                              connect.timeout.seconds read.timeout.seconds http.retries \
                              http.retry.pause.millis include.accept.header config.id \
                              enable.metrics";
/// The client options. A broker's JAAS config has them too, for connecting to other nodes.
pub(super) const CLIENT_OPTIONS: &str = "token.endpoint.uri client.secret \
                                         client.credentials.grant.type access.token \
                                         access.token.location refresh.token \
                                         refresh.token.location password.grant.username \
                                         password.grant.password client.assertion \
                                         client.assertion.location client.assertion.type scope \
                                         audience max.token.expiry.seconds";
pub(super) const BROKER_OPTIONS: &str = "jwks.endpoint.uri jwks.refresh.seconds \
                                         jwks.expiry.seconds jwks.refresh.min.pause.seconds \
                                         valid.issuer.uri check.issuer check.audience \
                                         check.access.token.type fail.fast jwks.ignore.key.use \
                                         force.jsonpath.username.extraction server.bearer.token \
                                         server.bearer.token.location";
/// Unsupported validator options, listed so that their environment variables are detected.
pub(super) const UNSUPPORTED: &str = "introspection.endpoint.uri introspection.token.param.name \
                                      userinfo.endpoint.uri valid.token.type custom.claim.check \
                                      groups.claim groups.claim.delimiter \
                                      validation.skip.type.check tokens.not.jwt";

pub(super) const EXTENSION: &str = "sasl.extension.";

/// The precedence of system properties and environment variables over the JAAS config.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum EnvPrecedence {
    Wins,
    Yields,
    Ignored,
}

pub(super) struct Options {
    values: BTreeMap<String, String>,
    /// The JAAS property name, for error messages.
    property: String,
}

impl Options {
    /// Reads the JAAS options, plus external values of the common options and those in `lists`.
    pub(super) fn read(
        settings: &Settings,
        module: &LoginModule,
        lists: &[&str],
        env_precedence: EnvPrecedence,
    ) -> Result<Options, SettingError> {
        let mut options = Options {
            values: BTreeMap::new(),
            property: settings.name(jaas::PROPERTY),
        };
        for (name, value) in module.below("oauth.") {
            let is_known = [COMMON_OPTIONS, CLIENT_OPTIONS, BROKER_OPTIONS, UNSUPPORTED]
                .iter()
                .any(|list| list.split(' ').any(|known| known == name));
            if !is_known && !name.starts_with(EXTENSION) && !name.starts_with("ssl.truststore.") {
                return Err(
                    options.error(name, "is not supported: check its spelling, or remove it")
                );
            }
            options.values.insert(name.to_owned(), value.to_owned());
        }

        // Check this first: an environment variable meant for other programs must not fail the
        // login.
        options.require("enable.metrics", false)?;
        if env_precedence == EnvPrecedence::Ignored {
            return Ok(options);
        }

        let java = java_properties::all()?;
        for name in lists
            .iter()
            .chain(&[COMMON_OPTIONS])
            .flat_map(|list| list.split(' '))
        {
            let key = format!("oauth.{name}");
            let value = java.get(&key).map(|option| option.value.clone());
            let value = value
                .or_else(|| environment::variable(&key.to_uppercase().replace('.', "_")))
                .or_else(|| environment::variable(&key));
            if let Some(value) = value.filter(|_| {
                env_precedence == EnvPrecedence::Wins || !options.values.contains_key(name)
            }) {
                options.values.insert(name.to_owned(), value);
            }
        }

        Ok(options)
    }

    pub(super) fn error(&self, name: &str, problem: &str) -> SettingError {
        SettingError(format!(
            "{}: Strimzi's option oauth.{} {problem}",
            self.property,
            name.escape_debug()
        ))
    }

    /// Returns an option's trimmed value, or `None` if it is unset or empty.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.values
            .get(name)
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    /// Returns an option's untrimmed value, as needed for passwords and prefixes.
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u32>, SettingError> {
        self.text(name)
            .map(|text| {
                text.parse()
                    .map_err(|_| self.error(name, "is not a number"))
            })
            .transpose()
    }

    pub(super) fn flag(&self, name: &str, default: bool) -> Result<bool, SettingError> {
        match self.text(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(_) => Err(self.error(name, "is neither true nor false")),
        }
    }

    /// Rejects a boolean option that differs from Strimzi's default.
    pub(super) fn require(&self, name: &str, default: bool) -> Result<(), SettingError> {
        match self.flag(name, default)? == default {
            true => Ok(()),
            false => Err(self.error(name, &format!("is not supported unless it is {default}"))),
        }
    }

    /// Translates Strimzi's timeout and TLS options to their Kafka equivalents.
    pub(super) fn to_kafka_settings(
        &self,
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<(Settings, LoginModule), SettingError> {
        let mut settings = settings.clone();
        let mut module = module.clone();

        for kind in ["connect", "read"] {
            if let Some(seconds) = self.number(&format!("{kind}.timeout.seconds"))? {
                // In Strimzi zero means the default timeout, while in Kafka it means no timeout.
                let seconds = if seconds == 0 { 60 } else { seconds };
                settings.set(
                    &format!("sasl.login.{kind}.timeout.ms"),
                    format!("{seconds}000"),
                );
            }
        }

        module
            .options
            .retain(|name, _| !name.starts_with("unsecuredLogin"));

        for (name, value) in &self.values {
            let name = match name.strip_prefix(EXTENSION) {
                Some(extension) => format!("extension_{extension}"),
                None if name.starts_with("ssl.") => name.clone(),
                None if name.starts_with("server.bearer.") => format!("oauth.{name}"),
                None => continue,
            };
            module.options.insert(name, Secret::new(value));
        }

        Ok((settings, module))
    }

    /// Applies the options for which Kafka has no property.
    pub(super) fn configure_endpoint(&self, endpoint: &mut Endpoint) -> Result<(), SettingError> {
        if !self.flag("include.accept.header", true)? {
            endpoint.accept = None;
        }
        let retries = self.number("http.retries")?;
        let pause = self.number("http.retry.pause.millis")?;
        if retries.or(pause).is_some() {
            let retry_policy = &mut endpoint.retry_policy;
            let pause = Duration::from_millis(pause.unwrap_or(0).into());
            retry_policy.first_backoff = pause;
            retry_policy.max_backoff = pause;
            retry_policy.max_retries = retries.unwrap_or(0);
            retry_policy.retry_for = Duration::MAX;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_timeout_defaults_to_one_minute() {
        let text = format!(
            "{} required oauth.connect.timeout.seconds=\"0\" oauth.read.timeout.seconds=\"7\";",
            jaas::OAUTH_MODULE
        );
        let settings: Settings = [(jaas::PROPERTY, text)].into_iter().collect();
        let module = jaas::JaasContext::load_for_client(&settings)
            .expect("valid")
            .module(jaas::OAUTH_MODULE);
        let options =
            Options::read(&settings, &module, &[], EnvPrecedence::Ignored).expect("valid");
        let (settings, _) = options
            .to_kafka_settings(&settings, &module)
            .expect("valid");
        assert_eq!(
            settings.text("sasl.login.connect.timeout.ms"),
            Some("60000")
        );
        assert_eq!(settings.text("sasl.login.read.timeout.ms"), Some("7000"));
    }
}
