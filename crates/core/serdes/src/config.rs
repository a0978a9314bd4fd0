//! Parses Confluent's registry client properties: URLs, credentials, TLS, timeouts and retries.
//!
//! Differs: `basic.auth.user.info` and `bearer.auth.token` apply even without their
//! `credentials.source`, and the default timeouts are shorter.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use ottla_security::command::take_commands;
use ottla_security::http::{Limits, Proxy};
use ottla_security::settings::{SettingError, Settings};
use ottla_security::tls::ClientTls;
use ottla_wire::common::{config_providers, suggest};

use crate::error::{Result, SerdesError};
use crate::oauth::{self, Tokens};
use crate::url::RegistryUrl;

pub const URL: &str = "schema.registry.url";
pub const USER_INFO: &str = "basic.auth.user.info";
/// Confluent's property for disabling all data contract rules.
pub const RULES_DISABLED: &str = "rule.executors._default_.disabled";

const PREFIX: &str = "schema.registry.";
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";
const IDENTITY_POOL: &str = "bearer.auth.identity.pool.id";
/// The extra properties that Confluent Cloud needs with a bearer token, and their HTTP headers.
const TOKEN_HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    (IDENTITY_POOL, "confluent-identity-pool-id"),
];

/// The properties that are accepted with or without [`PREFIX`].
const KNOWN_PROPERTIES: [&str; 14] = [
    BASIC_SOURCE,
    USER_INFO,
    BEARER_SOURCE,
    TOKEN,
    TOKEN_HEADERS[0].0,
    TOKEN_HEADERS[1].0,
    "http.connect.timeout.ms",
    "http.read.timeout.ms",
    "max.retries",
    "retries.wait.ms",
    "retries.max.wait.ms",
    "proxy.host",
    "proxy.port",
    RULES_DISABLED,
];

pub fn is_registry_property(key: &str) -> bool {
    key.starts_with(PREFIX) || is_auth_property(key) || KNOWN_PROPERTIES.contains(&key)
}

pub fn is_auth_property(key: &str) -> bool {
    ["basic.auth.", "bearer.auth."]
        .iter()
        .any(|group| unprefixed_name(key).starts_with(group))
}

pub fn is_credential(key: &str) -> bool {
    [USER_INFO, TOKEN].contains(&unprefixed_name(key))
}

/// Returns whether the registry's tokens come from an OAuth issuer.
pub fn uses_oauth(properties: &BTreeMap<String, String>) -> bool {
    let properties = Properties(properties);
    properties.has_bearer_source(oauth::OWN) || properties.has_bearer_source(oauth::INHERITED)
}

fn unprefixed_name(key: &str) -> &str {
    key.strip_prefix(PREFIX).unwrap_or(key)
}

/// Selects the registry client's properties and resolves their `${provider:...}` references.
pub fn registry_properties(
    mut properties: BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>> {
    let inherits = Properties(&properties).has_bearer_source(oauth::INHERITED);
    let is_needed = |key: &str| is_registry_property(key) || (inherits && oauth::is_inherited(key));
    properties.retain(|key, _| is_needed(key) || key.starts_with("config.providers"));

    let commands = take_commands(&mut properties).map_err(|error| SerdesError::Config(error.0))?;
    if properties.contains_key("config.providers") {
        config_providers::resolve_strictly(&mut properties, |_| true)
            .map_err(|error| SerdesError::Config(error.to_string()))?;
    }
    properties.extend(commands);

    properties.retain(|key, _| is_needed(key));
    Ok(properties)
}

#[derive(Debug)]
pub struct RegistryConfig {
    /// Each instance's URL and authentication headers, which are marked as sensitive.
    pub(crate) instances: Vec<(RegistryUrl, HeaderMap)>,
    /// Provides the `Authorization` header of each request, if tokens come from an issuer.
    pub(crate) oauth: Option<Tokens>,
    pub(crate) tls: Option<Arc<ClientTls>>,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) limits: Limits,
    pub(crate) max_retries: u32,
    pub(crate) first_wait: Duration,
    pub(crate) longest_wait: Duration,
    pub(crate) ignores_rules: bool,
    /// The timeout for one call, including its retries.
    pub call_limit: Option<Duration>,
    /// One-line warnings about non-fatal configuration problems.
    pub warnings: Vec<String>,
}

impl RegistryConfig {
    /// Parses the properties returned by [`registry_properties`].
    pub fn new(properties: &BTreeMap<String, String>) -> Result<RegistryConfig> {
        RegistryConfig::read(&Properties(properties)).map_err(|error| SerdesError::Config(error.0))
    }

    fn read(properties: &Properties<'_>) -> Result<RegistryConfig, SettingError> {
        let urls = properties
            .0
            .get(URL)
            .ok_or_else(|| SettingError(format!("{URL} is missing")))?;
        let urls = RegistryUrl::parse_list(urls)
            .map_err(|problem| SettingError(format!("{URL}: {problem}")))?;
        let mut warnings = Vec::from_iter(properties.unknown());
        let tls = if urls.iter().any(|url| url.is_secure) {
            Some(Arc::new(properties.tls()?))
        } else {
            None
        };
        warnings.extend(tls.iter().flat_map(|tls| tls.warnings()));

        let oauth = properties.oauth()?;
        let mut instances = Vec::new();
        for url in urls {
            let login = properties.login(&url, oauth.as_ref())?;
            instances.push((url, login));
        }

        let millis = |key, default| {
            properties
                .number(key, default)
                .map(|millis| Duration::from_millis(millis.into()))
        };

        // As in Java, zero means no timeout.
        let timeout = |key, default| {
            millis(key, default).map(|limit| {
                if limit.is_zero() {
                    Duration::MAX
                } else {
                    limit
                }
            })
        };

        Ok(RegistryConfig {
            instances,
            oauth,
            tls,
            proxy: properties.proxy()?,
            limits: Limits {
                connect_timeout: timeout("http.connect.timeout.ms", 5_000)?,
                response_timeout: timeout("http.read.timeout.ms", 30_000)?,
                ..Limits::default()
            },
            max_retries: properties.number("max.retries", 3)?,
            first_wait: millis("retries.wait.ms", 250)?,
            longest_wait: millis("retries.max.wait.ms", 20_000)?,
            ignores_rules: properties.flag(RULES_DISABLED)?,
            call_limit: None,
            warnings,
        })
    }
}

struct Properties<'a>(&'a BTreeMap<String, String>);

impl Properties<'_> {
    /// Returns the name under which `key` is set. The prefixed name takes precedence.
    fn name(&self, key: &str) -> String {
        let prefixed = format!("{PREFIX}{key}");
        if self
            .0
            .get(&prefixed)
            .is_some_and(|value| !value.trim().is_empty())
        {
            prefixed
        } else {
            key.to_owned()
        }
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0
            .get(&self.name(key))
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    fn has_bearer_source(&self, name: &str) -> bool {
        self.text(BEARER_SOURCE)
            .is_some_and(|source| source.eq_ignore_ascii_case(name))
    }

    fn error(&self, key: &str, problem: &str) -> SettingError {
        SettingError(format!("{}: {problem}", self.name(key)))
    }

    fn number(&self, key: &str, default: u32) -> Result<u32, SettingError> {
        self.text(key).map_or(Ok(default), |text| {
            text.parse()
                .map_err(|_| self.error(key, &format!("{text} is not a valid number")))
        })
    }

    fn flag(&self, key: &str) -> Result<bool, SettingError> {
        let invalid = |text| self.error(key, &format!("{text} is neither true nor false"));
        self.text(key).map_or(Ok(false), |text| {
            text.to_ascii_lowercase().parse().map_err(|_| invalid(text))
        })
    }

    fn unknown(&self) -> Option<String> {
        let with_hint =
            |key: &String| match suggest::closest(unprefixed_name(key), KNOWN_PROPERTIES) {
                Some(near) => format!("{key} (did you mean {near}?)"),
                None => key.clone(),
            };
        let is_of_oauth = |key: &str| oauth::PROPERTIES.iter().any(|(name, _)| *name == key);
        let is_known = |key: &str| {
            key == URL
                || oauth::is_inherited(key)
                || (uses_oauth(self.0) && is_of_oauth(unprefixed_name(key)))
                || KNOWN_PROPERTIES.contains(&unprefixed_name(key))
                || unprefixed_name(key).starts_with("ssl.")
        };
        let unknown: Vec<String> = self
            .0
            .keys()
            .filter(|key| !is_known(key))
            .map(with_hint)
            .collect();
        (!unknown.is_empty()).then(|| {
            format!(
                "these properties of the schema registry have no effect: {}",
                unknown.join(", ")
            )
        })
    }

    fn proxy(&self) -> Result<Option<Proxy>, SettingError> {
        const HOST: &str = "proxy.host";
        let Some(host) = self.text(HOST) else {
            return Ok(None);
        };
        let port = self
            .text("proxy.port")
            .ok_or_else(|| self.error(HOST, "set proxy.port too"))?;
        Proxy::named(&self.name(HOST), &format!("{host}:{port}"), None)
            .map(Some)
            .map_err(|problem| self.error(HOST, problem))
    }

    /// Returns the properties that have [`PREFIX`], without it.
    fn prefixed(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value.as_str())))
    }

    fn tls(&self) -> Result<ClientTls, SettingError> {
        ClientTls::new(&self.prefixed().collect::<Settings>())
            .map_err(|error| SettingError(prefix_property_names(&error.0)))
    }

    fn oauth(&self) -> Result<Option<Tokens>, SettingError> {
        if !uses_oauth(self.0) {
            return Ok(None);
        }

        let issuer = self.text(oauth::ISSUER);
        if issuer.is_some_and(|url| !url.starts_with("http")) {
            return Err(self.error(oauth::ISSUER, "expected https://HOST[:PORT]/PATH"));
        }

        let own = oauth::PROPERTIES
            .iter()
            .filter_map(|(key, kafka_key)| Some((*kafka_key, self.text(key)?)));
        if self.has_bearer_source(oauth::OWN) {
            self.required(oauth::ISSUER, BEARER_SOURCE)?;
            return Tokens::own(&Settings::from_iter(own), self.prefixed()).map(Some);
        }

        let mut inherited: Vec<(&str, &str)> = self
            .0
            .iter()
            .filter(|(key, _)| oauth::is_inherited(key))
            .map(|(key, value)| (key.as_str(), value.as_str()))
            .collect();
        if inherited.is_empty() {
            let problem = "there are no sasl.* properties to inherit here; use OAUTHBEARER";
            return Err(self.error(BEARER_SOURCE, problem));
        }

        // As in Confluent's client, the registry's own secret replaces an inherited assertion.
        if self.text(oauth::SECRET).is_some() {
            inherited.retain(|(key, _)| !oauth::is_of_assertion(key));
        }

        inherited.extend(own);
        Tokens::inherited(&Settings::from_iter(inherited)).map(Some)
    }

    /// Returns the value of `key`, which the credentials source in the property `source` needs.
    fn required(&self, key: &str, source: &str) -> Result<&str, SettingError> {
        self.text(key)
            .ok_or_else(|| self.error(source, &format!("this source needs {key}")))
    }

    /// Returns the authentication headers for one registry URL.
    fn login(&self, url: &RegistryUrl, oauth: Option<&Tokens>) -> Result<HeaderMap, SettingError> {
        let unsupported = |key, source: &str, known| {
            self.error(key, &format!("{source} is not supported; use {known}"))
        };
        let token = match self.text(BEARER_SOURCE) {
            Some(_) if oauth.is_some() => None,
            Some(source) if source.eq_ignore_ascii_case("STATIC_TOKEN") => {
                Some(self.required(TOKEN, BEARER_SOURCE)?)
            }
            Some(source) => {
                let known = "STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT";
                return Err(unsupported(BEARER_SOURCE, source, known));
            }
            None => self.text(TOKEN),
        };

        let of_url = url.user_info.as_ref().map(|secret| secret.expose());
        let user_info = match self.text(BASIC_SOURCE) {
            Some(source) if source.eq_ignore_ascii_case("USER_INFO") => {
                Some(self.required(USER_INFO, BASIC_SOURCE)?)
            }
            Some(source) if source.eq_ignore_ascii_case("URL") => of_url,
            Some(source) => return Err(unsupported(BASIC_SOURCE, source, "USER_INFO or URL")),
            None => self.text(USER_INFO).or(of_url),
        };

        const TWO_LOGINS: &str = "there is also a password; give only one of them";
        let mut headers = HeaderMap::new();
        let mut add = |key, name, value: &str| {
            let mut value = HeaderValue::from_str(value)
                .map_err(|_| self.error(key, "the value contains a control character"))?;
            value.set_sensitive(true);
            headers.insert::<HeaderName>(name, value);
            Ok::<(), SettingError>(())
        };

        match (user_info, token) {
            (Some(_), Some(_)) => return Err(self.error(TOKEN, TWO_LOGINS)),
            (Some(_), None) if oauth.is_some() => return Err(self.error(BEARER_SOURCE, TWO_LOGINS)),
            (Some(user_info), None) if !user_info.contains(':') => {
                let name = if of_url == Some(user_info) {
                    URL.to_owned()
                } else {
                    self.name(USER_INFO)
                };
                return Err(SettingError(format!("{name}: expected USER:PASSWORD")));
            }
            (Some(user_info), None) => add(
                USER_INFO,
                AUTHORIZATION,
                &format!("Basic {}", STANDARD.encode(user_info)),
            )?,
            (None, Some(token)) => add(TOKEN, AUTHORIZATION, &format!("Bearer {token}"))?,
            (None, None) => {}
        }

        for (key, header) in TOKEN_HEADERS {
            let inherited = oauth
                .filter(|_| key == IDENTITY_POOL)
                .and_then(|tokens| tokens.login.extension("identityPoolId"));
            if let Some(value) = self.text(key).or(inherited) {
                add(key, HeaderName::from_static(header), value)?;
            }
        }

        Ok(headers)
    }
}

pub(crate) fn prefix_property_names(message: &str) -> String {
    let prefixed = |word: &str| match word.trim_start_matches('(').starts_with("ssl.") {
        true => word.replacen("ssl.", "schema.registry.ssl.", 1),
        false => word.to_owned(),
    };
    message
        .split(' ')
        .map(prefixed)
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(lines: &str) -> Result<RegistryConfig> {
        RegistryConfig::new(&registry_properties(
            ottla_wire::common::properties::parse(lines).unwrap(),
        )?)
    }

    fn authorization(lines: &str) -> Vec<String> {
        let config = config(lines).unwrap();
        assert!(!format!("{config:?}").contains("secret"));
        config
            .instances
            .iter()
            .map(|(_, login)| {
                login
                    .get(AUTHORIZATION)
                    .map_or("", |value| value.to_str().unwrap())
                    .to_owned()
            })
            .collect()
    }

    #[test]
    fn all_credential_property_spellings_are_accepted() {
        const BASIC: &str = "Basic YW5uOnNlY3JldA==";
        assert_eq!(
            authorization("schema.registry.url=http://ann:secret@a,http://b"),
            [BASIC, ""]
        );
        assert_eq!(
            authorization("schema.registry.url=http://a,http://b\nbasic.auth.user.info=ann:secret"),
            [BASIC, BASIC]
        );
        let older = "basic.auth.credentials.source=USER_INFO\nschema.registry.basic.auth.user.info=ann:secret";
        assert_eq!(
            authorization(&format!("schema.registry.url=http://x:y@a\n{older}")),
            [BASIC]
        );
        assert_eq!(
            authorization("schema.registry.url=http://a\nbearer.auth.token=secret"),
            ["Bearer secret"]
        );
    }

    #[test]
    fn unsupported_properties_are_rejected_by_name() {
        for (line, expected) in [
            (
                "basic.auth.credentials.source=SASL_INHERIT",
                "basic.auth.credentials.source: SASL_INHERIT is not supported",
            ),
            (
                "bearer.auth.credentials.source=CUSTOM",
                "bearer.auth.credentials.source: CUSTOM is not supported",
            ),
            (
                "basic.auth.credentials.source=USER_INFO",
                "basic.auth.credentials.source: this source needs basic.auth.user.info",
            ),
            (
                "basic.auth.user.info=secret",
                "basic.auth.user.info: expected USER:PASSWORD",
            ),
            (
                "schema.registry.proxy.host=p",
                "schema.registry.proxy.host: set proxy.port too",
            ),
            (
                "schema.registry.url=https://a\nschema.registry.ssl.truststore.location=/none",
                "schema.registry.ssl.truststore.location",
            ),
        ] {
            let message = config(&format!("schema.registry.url=http://a\n{line}"))
                .unwrap_err()
                .to_string();
            assert!(
                message.contains(expected) && !message.contains("secret"),
                "{message}"
            );
        }
    }

    #[test]
    fn misspelt_properties_warn_and_kafka_properties_do_not() {
        let config = config("schema.registry.url=http://a\nbasic.auth.userinfo=a:b\nacks=all\nssl.truststore.location=/none").unwrap();
        let expected = "these properties of the schema registry have no effect: \
                        basic.auth.userinfo (did you mean basic.auth.user.info?)";
        assert_eq!(config.warnings, [expected]);
    }
}
