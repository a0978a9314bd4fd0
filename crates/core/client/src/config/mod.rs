//! Client configuration with Kafka's property names, types, defaults, rules and messages.
//!
//! [`ClientConfig::builder`] merges the sources by precedence (flag, property, file, environment,
//! default). It accepts librdkafka's names for properties with the same meaning, resolves
//! `${provider:...}` references, and parses every value once. A built [`ClientConfig`] is valid, so
//! its getters cannot fail.
//!
//! Invariant: an invalid value is an error that names its key; an unknown key, or one without
//! effect here, is a warning.
//!
//! Source: `ConfigDef`, `CommonClientConfigs`, `ProducerConfig`; KIP-1147 for the order of the
//! sources; KIP-421 for providers.

pub(crate) mod bootstrap;
pub(crate) mod choices;
pub(crate) mod connect_to;
mod definitions;
pub(crate) mod logging;
mod providers;
mod rules;
mod value;

use self::logging::UNKNOWN_KEYS_WARNING;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub use bootstrap::BootstrapServer;
use ottla_security::command::{COMMAND_REUSE, COMMAND_TIMEOUT, PASSWORD_COMMAND, TOKEN_COMMAND};
use ottla_security::librdkafka;
use ottla_security::oauth::TokenCallback;
use ottla_security::settings::Settings;
use ottla_wire::common::properties::EXTRA_SECURITY_PROPERTIES;
use ottla_wire::common::suggest;
use ottla_wire::protocol::api_key::ApiKey;

use crate::address_map::AddressMap;
use crate::credentials::Credentials;
use crate::guard::ChangeGuard;
use connect_to::{CONNECT_TO, CONNECT_TO_OVERRIDES};
use value::{Value, parse, parse_type};

/// The time limit for the first connection if `socket.connection.setup.timeout.ms` is not set.
/// Kafka's default is 10 s.
pub(crate) const SETUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The kind of client, which determines the valid properties and their defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    Admin,
    Consumer,
    Producer,
}

impl ClientKind {
    fn bit(self) -> definitions::ClientKinds {
        match self {
            ClientKind::Admin => definitions::ADMIN,
            ClientKind::Consumer => definitions::CONSUMER,
            ClientKind::Producer => definitions::PRODUCER,
        }
    }

    fn noun(self) -> &'static str {
        match self {
            ClientKind::Admin => "admin client",
            ClientKind::Consumer => "consumer",
            ClientKind::Producer => "producer",
        }
    }
}

/// Where a value came from. A source takes precedence over those that follow it here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A command-line flag for this one property, such as `--bootstrap-server`.
    Flag,
    /// `--command-property key=value` and similar flags.
    Property,
    /// `--command-config FILE` and similar flags.
    File,
    /// An environment variable, or the user's profile.
    Environment,
    Default,
}

/// An invalid client configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("Invalid value {value} for configuration {key}: {reason}")]
    Invalid {
        key: String,
        value: String,
        reason: String,
    },
    #[error("Missing required configuration \"{key}\" which has no default value.")]
    Missing { key: String },
    /// Kafka allows the value, but this client does not support it.
    #[error("{key}={value} is not supported yet: {reason}")]
    NotServed {
        key: String,
        value: String,
        reason: String,
    },
    /// A violation of a cross-property rule, or of a rule with a custom message.
    #[error("{message}")]
    Rule { key: String, message: String },
}

impl ConfigError {
    /// Returns the name of the offending property.
    pub fn key(&self) -> &str {
        match self {
            ConfigError::Invalid { key, .. }
            | ConfigError::Missing { key }
            | ConfigError::NotServed { key, .. }
            | ConfigError::Rule { key, .. } => key,
        }
    }

    pub(crate) fn invalid(
        key: &str,
        value: impl Into<String>,
        reason: impl Into<String>,
    ) -> ConfigError {
        ConfigError::Invalid {
            key: key.to_owned(),
            value: value.into(),
            reason: reason.into(),
        }
    }

    pub(crate) fn rule(key: &str, message: impl Into<String>) -> ConfigError {
        ConfigError::Rule {
            key: key.to_owned(),
            message: message.into(),
        }
    }
}

/// The valid, merged properties of one client.
#[derive(Clone)]
pub struct ClientConfig {
    kind: ClientKind,
    of_share_group: bool,
    values: BTreeMap<String, (Value, Source)>,
    servers: Vec<BootstrapServer>,
    credentials: Credentials,
    warnings: Vec<String>,
    profile: Option<String>,
    guard: Option<ChangeGuard>,
    is_lazy_connect: bool,
}

// Values may be secrets, so the debug output does not contain them.
impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConfig")
            .field("kind", &self.kind)
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}

/// A builder for [`ClientConfig`]. Within one source, the last value for a key wins.
#[derive(Clone)]
pub struct ClientConfigBuilder {
    kind: ClientKind,
    of_share_group: bool,
    given: BTreeMap<Source, BTreeMap<String, String>>,
    profile: Option<Profile>,
    chooser: Option<ProfileChooser>,
    token_callback: Option<TokenCallback>,
}

/// Selects a client's profile, given the bootstrap addresses from the command line and from the
/// environment. If only the environment has addresses, the profile's replace them.
pub type ProfileChooser =
    Arc<dyn Fn(Option<&str>, Option<&str>) -> Result<Profile, String> + Send + Sync>;

const ADDRESS_KEYS: [&str; 3] = [
    "bootstrap.servers",
    "metadata.broker.list",
    "bootstrap.controllers",
];

/// A named cluster profile: its connection properties and its guard against changes.
#[derive(Clone, Debug, Default)]
pub struct Profile {
    pub name: String,
    /// Client properties. All other sources take precedence.
    pub properties: BTreeMap<String, String>,
    pub guard: Option<ChangeGuard>,
    /// Whether the profile is only a default, which is ignored if there is an address.
    pub is_fallback: bool,
}

/// Maps librdkafka property names to their Kafka equivalents.
const ALIASES: &[(&str, &str)] = &[
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
];

/// The SASL properties that only ottla has.
const EXTRA_SECURITY_KEYS: &[&str] = &[
    PASSWORD_COMMAND,
    TOKEN_COMMAND,
    COMMAND_TIMEOUT,
    COMMAND_REUSE,
];

impl ClientConfigBuilder {
    /// Configures a [`ShareConsumer`](crate::share_consumer::ShareConsumer): accepts the share
    /// group properties, and rejects properties that share groups do not support.
    pub fn of_share_group(mut self) -> ClientConfigBuilder {
        self.of_share_group = true;
        self
    }

    /// Adds one value from a source.
    pub fn set(
        mut self,
        source: Source,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> ClientConfigBuilder {
        self.given
            .entry(source)
            .or_default()
            .insert(key.into(), value.into());
        self
    }

    /// Adds a value from a flag for this one property.
    pub fn flag(self, key: impl Into<String>, value: impl Into<String>) -> ClientConfigBuilder {
        self.set(Source::Flag, key, value)
    }

    /// Adds a `key=value` from the command line.
    pub fn property(self, key: impl Into<String>, value: impl Into<String>) -> ClientConfigBuilder {
        self.set(Source::Property, key, value)
    }

    /// Adds all values of a properties file (see [`ottla_wire::common::properties::parse`]).
    pub fn file<K: Into<String>, V: Into<String>>(
        mut self,
        values: impl IntoIterator<Item = (K, V)>,
    ) -> ClientConfigBuilder {
        for (key, value) in values {
            self = self.set(Source::File, key, value);
        }
        self
    }

    /// Adds the value of `KAFKA_BOOTSTRAP_SERVERS`, if it is set.
    pub fn environment(self, bootstrap_servers: Option<String>) -> ClientConfigBuilder {
        match bootstrap_servers.filter(|servers| !servers.trim().is_empty()) {
            Some(servers) => self.set(Source::Environment, "bootstrap.servers", servers),
            None => self,
        }
    }

    /// Sets the cluster profile that the user selected.
    pub fn profile(mut self, profile: impl Into<Option<Profile>>) -> ClientConfigBuilder {
        self.profile = profile.into();
        self
    }

    /// Sets the source of the tokens for `sasl.mechanism=OAUTHBEARER`. `callback` returns a token
    /// and the time at which it expires. All connections share the token, and the first login after
    /// 80 % of its lifetime (`sasl.login.refresh.window.factor`) calls `callback` again.
    pub fn token_callback<F, E>(
        mut self,
        callback: impl Fn() -> F + Send + Sync + 'static,
    ) -> ClientConfigBuilder
    where
        F: Future<Output = Result<(String, SystemTime), E>> + Send + 'static,
        E: fmt::Display + 'static,
    {
        let callback: TokenCallback = Arc::new(move || {
            let token = callback();
            Box::pin(async move { token.await.map_err(|error| error.to_string()) })
        });
        self.token_callback = Some(callback);
        self
    }

    /// Lets a function choose the profile when all addresses are known.
    pub fn profile_from(mut self, chooser: ProfileChooser) -> ClientConfigBuilder {
        self.chooser = Some(chooser);
        self
    }

    /// Returns the bootstrap addresses with the highest precedence among the accepted sources.
    fn addresses(&self, accepts: impl Fn(Source) -> bool) -> Option<&str> {
        let mut sources = self.given.iter().filter(|(source, _)| accepts(**source));
        sources
            .find_map(|(_, values)| ADDRESS_KEYS.iter().find_map(|key| values.get(*key)))
            .map(String::as_str)
    }

    /// Lets the chooser, if any, select a profile. A profile with addresses replaces the properties
    /// from the environment.
    fn choose_profile(&mut self) -> Result<(), ConfigError> {
        let Some(choose) = self.chooser.take() else {
            return Ok(());
        };

        let explicit_addresses = self.addresses(|source| source < Source::Environment);
        let profile = choose(
            explicit_addresses,
            self.addresses(|source| source == Source::Environment),
        );
        let profile = profile.map_err(|reason| ConfigError::rule("profile", reason))?;

        if ADDRESS_KEYS
            .iter()
            .any(|key| profile.properties.contains_key(*key))
        {
            self.given.remove(&Source::Environment);

            // A redirected address could reach another cluster, bypassing the profile's guards.
            let is_redirected = self
                .given
                .values()
                .filter_map(|properties| properties.get(CONNECT_TO))
                .any(|value| Some(value) != profile.properties.get(CONNECT_TO));

            if is_redirected && !profile.name.is_empty() {
                return Err(ConfigError::rule(
                    CONNECT_TO,
                    format!(
                        "{CONNECT_TO} cannot override profile '{}'; use --connect-to",
                        profile.name
                    ),
                ));
            }
        }

        self.profile = Some(profile);
        Ok(())
    }

    /// Merges, parses and validates the values. Fails if this kind of client always writes to the
    /// cluster and the profile's guard forbids that.
    pub fn build(mut self) -> Result<ClientConfig, ConfigError> {
        self.choose_profile()?;
        let has_servers = self.addresses(|_| true).is_some();
        let Some(profile) = self
            .profile
            .take()
            .filter(|profile| !(profile.is_fallback && has_servers))
        else {
            return self.merge();
        };

        let environment = self.given.entry(Source::Environment).or_default();
        for (key, value) in profile.properties {
            // The profile's addresses would conflict with explicit ones under a different key.
            if !(has_servers && ADDRESS_KEYS.contains(&key.as_str())) {
                environment.entry(key).or_insert(value);
            }
        }

        let mut config = self.merge()?;
        if let Some(guard) = profile.guard {
            let change = match config.kind {
                ClientKind::Producer => Some(ApiKey::Produce),
                ClientKind::Consumer => config
                    .string("group.id")
                    .filter(|group| !group.is_empty())
                    .map(|_| ApiKey::JoinGroup),
                ClientKind::Admin => None,
            };
            // Check the guard now, before the client reads its first record.
            change
                .map_or(Ok(()), |change| guard.allows(change))
                .map_err(|reason| ConfigError::rule("profile", reason))?;
            config.guard = Some(guard.with_purpose(change));
        }

        config.profile = Some(profile.name).filter(|name| !name.is_empty());
        Ok(config)
    }

    fn merge(self) -> Result<ClientConfig, ConfigError> {
        let mut merged: BTreeMap<String, (String, Source)> = BTreeMap::new();
        for (source, values) in self.given {
            for (key, value) in values {
                let is_own_name = !ALIASES.iter().any(|(alias, _)| *alias == key);
                let name = ALIASES
                    .iter()
                    .find(|(alias, _)| *alias == key)
                    .map_or(key, |(_, name)| (*name).to_owned());
                match merged.get(&name) {
                    // The sources come in order of precedence, so the earlier one wins. Within one
                    // source Kafka's own name wins over an alias.
                    Some((_, earlier)) if *earlier < source || !is_own_name => {}
                    _ => {
                        merged.insert(name, (value, source));
                    }
                }
            }
        }

        let references = providers::resolve(&mut merged, is_known)?;
        ClientConfig::from_merged(
            self.kind,
            self.of_share_group,
            merged,
            references,
            self.token_callback,
        )
    }
}

impl ClientConfig {
    pub fn builder(kind: ClientKind) -> ClientConfigBuilder {
        ClientConfigBuilder {
            kind,
            of_share_group: false,
            given: BTreeMap::new(),
            profile: None,
            chooser: None,
            token_callback: None,
        }
    }

    /// Returns a default configuration with the given bootstrap servers.
    pub fn with_servers(
        kind: ClientKind,
        bootstrap_servers: &str,
    ) -> Result<ClientConfig, ConfigError> {
        ClientConfig::builder(kind)
            .flag("bootstrap.servers", bootstrap_servers)
            .build()
    }

    fn from_merged(
        kind: ClientKind,
        of_share_group: bool,
        merged: BTreeMap<String, (String, Source)>,
        references: BTreeMap<String, String>,
        token_callback: Option<TokenCallback>,
    ) -> Result<ClientConfig, ConfigError> {
        let mut values = BTreeMap::new();
        for definition in definitions::DEFINITIONS
            .iter()
            .filter(|definition| definition.clients & kind.bit() != 0)
        {
            let (value, source) = match merged.get(definition.name) {
                Some((text, source)) => (parse(definition, text)?, *source),
                None => (
                    definition.default.map_or(Ok(Value::Null), |text| {
                        parse_type(definition.name, definition.ty, text)
                    })?,
                    Source::Default,
                ),
            };
            values.insert(definition.name.to_owned(), (value, source));
        }

        // `ottla copy` produces through an admin client, which otherwise ignores this property.
        if let Some((key, (text, source))) = merged.get_key_value("max.request.size") {
            let unparsed = (Value::Text(text.clone()), *source);
            values.entry(key.clone()).or_insert(unparsed);
        }

        let mut config = ClientConfig {
            kind,
            of_share_group,
            values,
            servers: Vec::new(),
            credentials: Credentials::default(),
            warnings: Vec::new(),
            profile: None,
            guard: None,
            is_lazy_connect: false,
        };

        config
            .warnings
            .extend(unknown_keys_warning(merged.keys().map(String::as_str)));
        config.warnings.extend(config.check_ignored()?);
        config.check_lists()?;
        config.check_rules()?;
        config.servers = config.bootstrap()?;

        let address_map =
            AddressMap::from_properties(|key| merged.get(key).map(|(text, _)| text.as_str()))?;
        let settings: Settings = merged
            .into_iter()
            .map(|(key, (text, _))| (key, text))
            .collect();
        config.load_credentials(&settings.with_references(references), token_callback)?;
        config.credentials.address_map = address_map;
        Ok(config)
    }

    pub fn kind(&self) -> ClientKind {
        self.kind
    }

    /// Fails if the configuration is for another kind of client, whose getters would panic.
    pub(crate) fn require_kind(&self, kind: ClientKind) -> Result<(), ConfigError> {
        if self.kind == kind {
            return Ok(());
        }
        let message = format!(
            "the configuration was built for ClientKind::{:?}; a {} needs ClientKind::{kind:?}",
            self.kind,
            kind.noun()
        );
        Err(ConfigError::rule("kind", message))
    }

    /// Returns the servers to connect to first. There is at least one.
    pub fn bootstrap_servers(&self) -> &[BootstrapServer] {
        &self.servers
    }

    /// Returns the TLS and SASL credentials.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Replaces the credentials with loaded ones, such as a node's.
    pub fn with_credentials(mut self, credentials: Credentials) -> ClientConfig {
        self.credentials = credentials;
        self
    }

    /// Returns one-line warnings. All unknown keys share one. A client logs them when it connects,
    /// once for each process.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the name of the profile that was used.
    pub fn profile(&self) -> Option<&str> {
        self.profile.as_deref()
    }

    pub(crate) fn guard(&self) -> Option<&ChangeGuard> {
        self.guard.as_ref()
    }

    /// Returns whether the key was set explicitly.
    pub fn is_set(&self, key: &str) -> bool {
        self.values
            .get(key)
            .is_some_and(|(_, source)| *source != Source::Default)
    }

    /// Returns the source of a key's value.
    pub fn source(&self, key: &str) -> Source {
        self.values
            .get(key)
            .map_or(Source::Default, |(_, source)| *source)
    }

    /// Discards the value that a key was given, and makes `text` its default.
    pub fn with_default(mut self, key: &str, text: &str) -> Result<ClientConfig, ConfigError> {
        self.values.remove(key);
        self.or_default(key, text)
    }

    /// Replaces a default value, so that a tool can have its own default.
    pub fn or_default(mut self, key: &str, text: &str) -> Result<ClientConfig, ConfigError> {
        if !self.is_set(key) {
            let definition = definitions::find(key, self.kind.bit());
            let definition = definition
                .unwrap_or_else(|| panic!("{key} is not a property of a {}", self.kind.noun()));
            let value = parse(definition, text)?;
            self.put(key, value);
        }
        Ok(self)
    }

    /// Makes a consumer treat `auto.offset.reset` as set, so that the default `latest` skips
    /// records wherever Kafka's consumer does.
    pub fn with_kafka_offset_reset(mut self) -> ClientConfig {
        if !self.of_share_group
            && let Some((_, source @ Source::Default)) = self.values.get_mut("auto.offset.reset")
        {
            *source = Source::Flag;
        }
        self
    }

    /// Overrides `default.api.timeout.ms` for an admin client or consumer. The value may be shorter
    /// than the request timeout.
    pub fn with_call_timeout(mut self, timeout: Duration) -> ClientConfig {
        let millis = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        self.put("default.api.timeout.ms", Value::Integer(millis.into()));
        let setup = "socket.connection.setup.timeout.ms";
        if !self.is_set(setup) && timeout < SETUP_TIMEOUT {
            // The call timeout also covers the initial connection.
            self.values.insert(
                setup.to_owned(),
                (Value::Integer(millis.into()), Source::Flag),
            );
        }
        self
    }

    /// Like [`ClientConfig::with_call_timeout`], but also overrides a producer's `max.block.ms`.
    pub fn with_wait_limit(mut self, limit: Duration) -> ClientConfig {
        if self.kind == ClientKind::Producer {
            self.put(
                "max.block.ms",
                Value::Integer(i32::try_from(limit.as_millis()).unwrap_or(i32::MAX).into()),
            );
        }
        self.with_call_timeout(limit)
    }

    /// Defers connecting until a call needs a broker, as Kafka's clients do.
    pub fn with_lazy_connect(mut self) -> ClientConfig {
        self.is_lazy_connect = true;
        self
    }

    pub(crate) fn is_lazy_connect(&self) -> bool {
        self.is_lazy_connect
    }

    /// Returns `client.id`, or `fallback` if it is not set.
    pub fn client_id(&self, fallback: &str) -> String {
        self.string("client.id")
            .filter(|id| !id.is_empty())
            .unwrap_or(fallback)
            .to_owned()
    }

    fn put(&mut self, key: &str, value: Value) {
        self.values.insert(key.to_owned(), (value, Source::Default));
    }

    // The getters panic on an undefined key or a wrong type, because both are programming errors.
    fn value(&self, key: &str) -> &Value {
        &self
            .values
            .get(key)
            .unwrap_or_else(|| panic!("{key} is not a property of a {}", self.kind.noun()))
            .0
    }

    /// Returns a string, password or class property; `None` if it is unset and has no default.
    pub fn string(&self, key: &str) -> Option<&str> {
        match self.value(key) {
            Value::Text(text) => Some(text),
            Value::Null => None,
            other => panic!("{key} is not a string: {other:?}"),
        }
    }

    /// Returns an integer of 32 bits or less.
    pub fn int(&self, key: &str) -> i32 {
        i32::try_from(self.long(key)).unwrap_or_else(|_| panic!("{key} is not a 32-bit integer"))
    }

    /// Returns an integer.
    pub fn long(&self, key: &str) -> i64 {
        match self.value(key) {
            Value::Integer(value) => *value,
            other => panic!("{key} is not an integer: {other:?}"),
        }
    }

    /// Returns a number of bytes or items; a negative one counts as 0.
    pub fn size(&self, key: &str) -> usize {
        usize::try_from(self.long(key).max(0)).unwrap_or(usize::MAX)
    }

    /// Returns a real number.
    pub fn double(&self, key: &str) -> f64 {
        match self.value(key) {
            Value::Real(value) => *value,
            other => panic!("{key} is not a real number: {other:?}"),
        }
    }

    pub fn boolean(&self, key: &str) -> bool {
        match self.value(key) {
            Value::Boolean(value) => *value,
            other => panic!("{key} is not a boolean: {other:?}"),
        }
    }

    pub fn list(&self, key: &str) -> &[String] {
        match self.value(key) {
            Value::List(items) => items,
            Value::Null => &[],
            other => panic!("{key} is not a list: {other:?}"),
        }
    }

    /// Returns a time in milliseconds; a negative one counts as 0.
    pub fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.long(key)).unwrap_or(0))
    }
}

/// Returns a warning that lists unknown keys, each with a spelling suggestion.
fn unknown_keys_warning<'a>(keys: impl Iterator<Item = &'a str>) -> Option<String> {
    let with_hint = |key: &str| match suggest::closest(
        key,
        definitions::DEFINITIONS
            .iter()
            .map(|definition| definition.name)
            .chain(EXTRA_SECURITY_KEYS.iter().copied())
            .chain(librdkafka::property_names()),
    ) {
        Some(near) => format!("{key} (did you mean {near}?)"),
        None => key.to_owned(),
    };

    // Accept Schema Registry keys: a client and its serializers usually share one file.
    let is_of_registry = |key: &str| {
        [
            "schema.registry.",
            "basic.auth.",
            "bearer.auth.",
            "rule.executors.",
        ]
        .iter()
        .any(|prefix| key.starts_with(prefix))
    };

    // Brokers and their tools often share a file of security settings.
    const BROKER_KEYS: [&str; 5] = [
        "sasl.enabled.mechanisms",
        "sasl.mechanism.controller.protocol",
        "sasl.mechanism.inter.broker.protocol",
        "security.inter.broker.protocol",
        "ssl.client.auth",
    ];

    // `is_known` excludes these keys, so that services do not accept them in user requests.
    let keys = keys.filter(|key| ![CONNECT_TO, CONNECT_TO_OVERRIDES].contains(key));

    // Profiles read the URLs of services from the same file.
    let keys = keys.filter(|key| {
        ![
            "ottla.schema.registry.url",
            "ottla.connect.url",
            "ottla.sql.url",
            "ottla.ui.url",
        ]
        .contains(key)
    });

    let unknown: Vec<String> = keys
        .filter(|key| !is_known(key) && !is_of_registry(key) && !BROKER_KEYS.contains(key))
        .map(with_hint)
        .collect();
    (!unknown.is_empty()).then(|| format!("{UNKNOWN_KEYS_WARNING}: {}", unknown.join(", ")))
}

/// Returns whether a key applies to this kind of client, or is a known key common to all kinds.
pub fn is_property_of(kind: ClientKind, key: &str) -> bool {
    let is_alias = ALIASES.iter().any(|(alias, _)| *alias == key);
    is_alias
        || definitions::find(key, kind.bit()).is_some()
        || (is_known(key) && definitions::find(key, definitions::ALL).is_none())
}

/// Returns whether a key is a property of any client, an alias, or a provider or class setting.
fn is_known(key: &str) -> bool {
    definitions::find(key, definitions::ALL).is_some()
        || EXTRA_SECURITY_KEYS.contains(&key)
        || librdkafka::property_names().any(|name| name == key)
        || EXTRA_SECURITY_PROPERTIES.iter().any(|(name, _)| *name == key)
        || key.starts_with("config.providers.")
        // Serializers and deserializers read these settings themselves.
        || [
            "key.serializer.",
            "value.serializer.",
            "key.deserializer.",
            "value.deserializer.",
        ]
        .iter()
        .any(|prefix| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::definitions::PropertyHandling;
    use super::*;

    fn producer(properties: &[(&str, &str)]) -> Result<ClientConfig, ConfigError> {
        let builder =
            ClientConfig::builder(ClientKind::Producer).flag("bootstrap.servers", "localhost:9092");
        properties
            .iter()
            .fold(builder, |builder, (key, value)| {
                builder.property(*key, *value)
            })
            .build()
    }

    fn message(properties: &[(&str, &str)]) -> String {
        producer(properties)
            .expect_err("the properties are bad")
            .to_string()
    }

    #[test]
    fn definitions_are_sorted_and_their_defaults_are_valid() {
        assert!(definitions::DEFINITIONS.is_sorted_by_key(|definition| definition.name));
        for definition in definitions::DEFINITIONS {
            if let Some(default) = definition.default {
                parse(definition, default).expect("a default is valid");
            }
        }
    }

    #[test]
    fn a_flag_beats_a_property_beats_a_file_beats_the_environment() {
        let builder =
            ClientConfig::builder(ClientKind::Admin).environment(Some("env:1".to_owned()));
        let host = |builder: &ClientConfigBuilder| {
            builder.clone().build().expect("valid").bootstrap_servers()[0]
                .host
                .clone()
        };
        assert_eq!(host(&builder), "env");
        let builder = builder.file([("bootstrap.servers", "file:1")]);
        assert_eq!(host(&builder), "file");
        let builder = builder.property("metadata.broker.list", "property:1");
        assert_eq!(host(&builder), "property");
        assert_eq!(host(&builder.flag("bootstrap.servers", "flag:1")), "flag");
    }

    #[test]
    fn profile_has_the_lowest_precedence() {
        let properties = [("bootstrap.servers", "profile:1"), ("client.id", "p")];
        let properties = properties
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();
        let profile = Profile {
            name: "p".to_owned(),
            properties,
            guard: None,
            is_fallback: false,
        };
        let built = |builder: ClientConfigBuilder| {
            let config = builder.build().expect("valid");
            (
                config.bootstrap_servers()[0].host.clone(),
                config.client_id("none"),
            )
        };

        let builder = ClientConfig::builder(ClientKind::Admin);
        let with = |host: &str, id: &str| (host.to_owned(), id.to_owned());
        assert_eq!(
            built(builder.clone().profile(profile.clone())),
            with("profile", "p")
        );

        let addressed = builder.environment(Some("env:1".to_owned()));
        assert_eq!(
            built(addressed.clone().profile(profile.clone())),
            with("env", "p")
        );

        // A fallback profile must not send its credentials to another cluster.
        assert_eq!(
            built(addressed.profile(Profile {
                is_fallback: true,
                ..profile
            })),
            with("env", "none")
        );
    }

    #[test]
    fn guard_rejects_writing_clients_at_build_time() {
        let guard = ChangeGuard::new(|_| Err("read-only".to_owned()));
        let profile = Profile {
            guard: Some(guard),
            ..Profile::default()
        };

        let build = |kind: ClientKind, group: &str| {
            let builder = ClientConfig::builder(kind)
                .flag("bootstrap.servers", "h:1")
                .flag("group.id", group);
            builder
                .profile(profile.clone())
                .build()
                .map(|_| ())
                .map_err(|error| error.to_string())
        };
        assert_eq!(build(ClientKind::Producer, ""), Err("read-only".to_owned()));
        assert_eq!(
            build(ClientKind::Consumer, "g"),
            Err("read-only".to_owned())
        );
        assert_eq!(build(ClientKind::Consumer, ""), Ok(()));
        assert_eq!(build(ClientKind::Admin, ""), Ok(()));
    }

    #[test]
    fn kafkas_own_name_beats_an_alias_of_the_same_source() {
        let builder = ClientConfig::builder(ClientKind::Admin);
        let config = builder
            .property("bootstrap.servers", "a:1")
            .property("metadata.broker.list", "b:1")
            .build()
            .expect("valid");
        assert_eq!(config.bootstrap_servers()[0].host, "a");
    }

    #[test]
    fn invalid_values_get_kafkas_error_messages() {
        assert_eq!(
            message(&[("linger.ms", "x")]),
            "Invalid value x for configuration linger.ms: Not a number of type LONG"
        );
        assert_eq!(
            message(&[("linger.ms", "-1")]),
            "Invalid value -1 for configuration linger.ms: Value must be at least 0"
        );
        assert_eq!(
            message(&[("acks", "2")]),
            "Invalid value 2 for configuration acks: String must be one of: all, -1, 0, 1"
        );
        assert_eq!(
            message(&[("enable.idempotence", "yes")]),
            "Invalid value yes for configuration enable.idempotence: Expected value to be either \
             true or false"
        );
    }

    #[test]
    fn warns_once_for_unknown_keys_but_not_for_other_clients_keys() {
        let others = [
            ("group.id", "g"),
            ("sasl.username", "u"),
            ("schema.registry.url", "http://r"),
            ("basic.auth.user.info", "u:p"),
        ];
        let config =
            producer(&[&[("lingerms", "1"), ("zzz", "1")], &others[..]].concat()).expect("valid");
        let expected = "These configurations are not known and have no effect: lingerms (did you \
                        mean linger.ms?), zzz";
        assert_eq!(config.warnings(), [expected]);
    }

    /// A property counts as applied if the client or a tool looks it up by its name.
    #[test]
    fn every_property_is_applied_unless_its_definition_says_otherwise() {
        fn read(folder: &std::path::Path, text: &mut String) {
            for entry in std::fs::read_dir(folder).expect("a readable folder") {
                let path = entry.expect("a readable folder").path();
                if path.is_dir() {
                    read(&path, text);
                } else if !path.ends_with("config/definitions.rs") {
                    let file = std::fs::read_to_string(&path).expect("a readable file");
                    text.push_str(
                        file.split("#[cfg(test)]\nmod tests")
                            .next()
                            .unwrap_or_default(),
                    );
                }
            }
        }

        let mut text = String::new();
        for folder in [
            "src",
            "../../tools/cli/src",
            "../../tools/admin-tools/src",
            "../../tools/commands/src",
            "../../tools/operations/src",
        ] {
            read(
                &std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(folder),
                &mut text,
            );
        }

        let applied = definitions::DEFINITIONS
            .iter()
            .filter(|definition| definition.effect == PropertyHandling::Applied);
        let dropped: Vec<&str> = applied
            .map(|definition| definition.name)
            .filter(|name| !text.contains(&format!("\"{name}\"")))
            .collect();
        assert_eq!(
            dropped,
            &[] as &[&str],
            "nobody reads these: say in their definitions what becomes of them"
        );

        let mut clients = String::new();
        for folder in ["admin", "cluster", "consumer", "producer"] {
            read(
                &std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
                    .join("src")
                    .join(folder),
                &mut clients,
            );
        }

        let ignored = definitions::DEFINITIONS
            .iter()
            .filter(|definition| matches!(definition.effect, PropertyHandling::Ignored { .. }));
        let read: Vec<&str> = ignored
            .map(|definition| definition.name)
            .filter(|name| clients.contains(&format!("\"{name}\"")))
            .collect();
        assert_eq!(
            read,
            &[] as &[&str],
            "clients read these: users need no warning that they do nothing"
        );
    }

    #[test]
    fn ignored_properties_are_listed_in_one_warning() {
        let string = "org.apache.kafka.common.serialization.StringSerializer";
        let harmless = [
            ("metric.reporters", ""),
            ("value.serializer", string),
            ("enable.metrics.push", "false"),
            ("ssl.protocol", "TLS"),
        ];
        assert_eq!(
            producer(&harmless).expect("valid").warnings(),
            &[] as &[String]
        );

        let config = producer(&[
            ("metrics.num.samples", "3"),
            ("metric.reporters", "a.B"),
            ("value.serializer", "c.D"),
        ])
        .expect("valid");
        let expected = "These configurations have no effect: value.serializer (keys and values are \
                        bytes here), metric.reporters, metrics.num.samples (this client reports no \
                        metrics)";
        assert_eq!(config.warnings(), [expected]);
    }

    #[test]
    fn message_timeout_sets_the_delivery_timeout() {
        const KEY: &str = "message.timeout.ms";
        let limits = |properties: &[(&str, &str)]| {
            let config = producer(properties).expect("valid");
            let limits = ["delivery.timeout.ms", "max.block.ms", "linger.ms"];
            (limits.map(|key| config.int(key)), config.warnings().len())
        };

        assert_eq!(limits(&[(KEY, "5000")]), ([5000, 5000, 5], 0));
        assert_eq!(limits(&[(KEY, "0")]), ([i32::MAX, 60_000, 5], 0));
        assert_eq!(
            limits(&[(KEY, "5000"), ("linger.ms", "9000")]),
            ([5000, 5000, 2500], 0)
        );
        assert_eq!(
            limits(&[(KEY, "5000"), ("transactional.id", "t")]),
            ([5000, 60_000, 5], 0)
        );
        assert_eq!(
            limits(&[(KEY, "5000"), ("delivery.timeout.ms", "40000")]),
            ([40_000, 60_000, 5], 1)
        );
    }

    #[test]
    fn interceptors_are_refused() {
        let expected = "Invalid value a.Audit for configuration interceptor.classes: this client \
                        cannot run interceptors, which are Java classes; to do without them, \
                        remove the property or override it with an empty value";
        assert_eq!(message(&[("interceptor.classes", "a.Audit")]), expected);
        assert!(producer(&[("interceptor.classes", "")]).is_ok());

        let monitoring =
            "io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor";
        assert!(producer(&[("interceptor.classes", monitoring)]).is_ok());
        assert!(producer(&[("interceptor.classes", &format!("{monitoring},a.Audit"))]).is_err());
    }

    #[test]
    fn weaker_acks_disable_idempotence_unless_it_is_explicit() {
        assert!(
            !producer(&[("acks", "1")])
                .expect("valid")
                .boolean("enable.idempotence")
        );
        assert!(
            message(&[("acks", "1"), ("enable.idempotence", "true")])
                .starts_with("Must set acks to all")
        );
        assert!(message(&[("max.in.flight.requests.per.connection", "6")]).contains("at most 5"));
    }

    #[test]
    fn wrong_security_settings_are_found_before_any_connection() {
        let error = producer(&[
            ("security.protocol", "ssl"),
            ("ssl.truststore.location", "/nonexistent"),
        ])
        .expect_err("no such file");
        assert!(
            error.to_string().contains("ssl.truststore.location"),
            "{error}"
        );
        let error = producer(&[("security.protocol", "x")])
            .expect_err("invalid")
            .to_string();
        assert!(error.starts_with(
            "Invalid value x for configuration security.protocol: String must be one of (case \
             insensitive): "
        ));
    }

    #[test]
    fn a_missing_bootstrap_list_is_an_error_that_names_the_key() {
        let error = ClientConfig::builder(ClientKind::Consumer)
            .build()
            .expect_err("missing");
        assert_eq!(
            error.to_string(),
            "Missing required configuration \"bootstrap.servers\" which has no default value."
        );
    }

    #[test]
    fn api_timeout_is_at_least_the_request_timeout() {
        let admin = |properties: &[(&str, &str)]| {
            let builder = ClientConfig::builder(ClientKind::Admin).flag("bootstrap.servers", "a:1");
            properties
                .iter()
                .fold(builder, |builder, (key, value)| {
                    builder.property(*key, *value)
                })
                .build()
        };
        assert_eq!(
            admin(&[("request.timeout.ms", "90000")])
                .expect("valid")
                .int("default.api.timeout.ms"),
            90_000
        );

        let error = admin(&[("default.api.timeout.ms", "5000")])
            .expect_err("less than 30 s")
            .to_string();
        assert!(
            error.contains("must be no smaller than the value of request.timeout.ms"),
            "{error}"
        );
        assert!(
            admin(&[
                ("default.api.timeout.ms", "5000"),
                ("request.timeout.ms", "5000")
            ])
            .is_ok()
        );
    }

    #[test]
    fn an_admin_client_has_brokers_or_controllers_but_not_both() {
        let builder =
            ClientConfig::builder(ClientKind::Admin).property("bootstrap.controllers", "c:1");
        let config = builder.clone().build().expect("valid");
        assert!(config.uses_controllers() && config.bootstrap_servers()[0].host == "c");
        let error = builder
            .property("bootstrap.servers", "b:1")
            .build()
            .expect_err("both")
            .to_string();
        assert_eq!(
            error,
            "You cannot set both bootstrap.servers and bootstrap.controllers"
        );
    }

    #[test]
    fn offset_reset_takes_a_duration() {
        let reset = |value: &str| {
            ClientConfig::builder(ClientKind::Consumer)
                .flag("bootstrap.servers", "a:1")
                .property("auto.offset.reset", value)
                .build()
        };
        assert!(reset("by_duration:P1DT2H").is_ok());
        assert!(reset("by_duration:1d").is_err() || reset("by_duration:P1Y").is_err());
        assert!(reset("sometimes").is_err());
    }
}
