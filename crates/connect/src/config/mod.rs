//! The configs of a worker and of its connectors. (Signatures; the bodies follow.)

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode { Standalone, Distributed }

pub(crate) struct WorkerConfig;

impl WorkerConfig {
    /// Resolves references and checks the keys. `is_rest_key` says which other keys have an effect.
    /// `like_kafka` is `KAFKA_CLI_COMPAT=4.3`.
    pub(crate) fn new(mode: Mode, properties: Properties, is_rest_key: &dyn Fn(&str) -> bool, like_kafka: bool) -> Result<WorkerConfig>;
    pub(crate) fn mode(&self) -> Mode;
    pub(crate) fn like_kafka(&self) -> bool;
    /// Returns lines for the log: keys that are unknown or have no effect.
    pub(crate) fn warnings(&self) -> &[String];
    /// Returns the values of all keys of `WorkerConfig`, and of `StandaloneConfig` or
    /// `DistributedConfig`, with Java's defaults: `.string("group.id")`, `.millis("session.timeout.ms")`,
    /// `.boolean("topic.tracking.allow.reset")`. `.originals()` has all resolved properties, also REST's.
    pub(crate) fn values(&self) -> &Config;
    /// `exactly.once.source.support=enabled`.
    pub(crate) fn exactly_once(&self) -> bool;
    /// `exactly.once.source.support` is `preparing` or `enabled`.
    pub(crate) fn transactional_leader(&self) -> bool;
    /// Returns the config of a client of the worker itself (group, internal topics): the client keys
    /// without a prefix, then `client.id`, then `settings`. It connects at its first call.
    pub(crate) fn client(&self, kind: ClientKind, client_id: &str, settings: &[(&str, &str)]) -> Result<ClientConfig>;
    /// `store` is `config`, `offset` or `status`. Distributed mode only.
    pub(crate) fn internal_topic(&self, store: &str) -> InternalTopic;
}

pub(crate) struct InternalTopic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    pub(crate) replication_factor: i16,
    /// Whether the user chose the replication factor. If not, there may be fewer brokers.
    pub(crate) is_factor_set: bool,
    /// Includes `cleanup.policy=compact`.
    pub(crate) configs: Properties,
}

/// The result of a validation.
pub(crate) struct ConfigInfos;

impl ConfigInfos {
    /// Returns each error message, without duplicates.
    pub(crate) fn errors(&self) -> Vec<&str>;
    /// Returns the body of `PUT /connector-plugins/P/config/validate`.
    pub(crate) fn to_json(&self) -> serde_json::Value;
}

/// Fails (kind `Config`, REST's 400) only if `connector.class` is missing or names no connector.
pub(crate) async fn validate(worker: &WorkerConfig, plugins: &Plugins, config: &Properties) -> Result<ConfigInfos>;
/// Returns the body of `GET /connector-plugins/P/config`; get the plugin with `Plugins::any`.
pub(crate) fn describe(plugin: &PluginFacts) -> serde_json::Value;
/// What stands for a secret.
pub(crate) const HIDDEN: &str = "[hidden]";
/// Returns a connector's or task's config without its secrets. References stay.
pub(crate) fn hide_secrets(plugins: &Plugins, config: &Properties) -> Properties;
/// Puts back the secrets of `stored` that `config` has in their hidden form, if nothing else has
/// changed that could send them elsewhere. `validate` refuses a value that is still hidden.
pub(crate) fn restore_secrets(plugins: &Plugins, config: &mut Properties, stored: &Properties);
