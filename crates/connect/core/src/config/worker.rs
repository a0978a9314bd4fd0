//! The validated worker config.
//!
//! Source: `WorkerConfig`, `DistributedConfig`.

use ottla_client_core::ClientKind;
use ottla_connect_api::{Config, ConfigDef, ConnectError, Properties, Result};
use ottla_wire::common::config_providers::resolve_strictly;
use ottla_wire::common::suggest::closest;

use super::java_classes::{adapt_providers, drop_reporting_classes};
use super::worker_keys::{COMMON, DISTRIBUTED, IGNORED_KEYS, KAFKAS_DEFAULTS, STANDALONE};
use crate::storage::InternalTopic;

const OFFSET_FILE: &str = "offset.storage.file.filename";
const PREFIXES: [&str; 7] = [
    "key.converter.",
    "value.converter.",
    "header.converter.",
    "producer.",
    "consumer.",
    "admin.",
    "config.providers.",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Standalone,
    Distributed,
}

pub struct WorkerConfig {
    mode: Mode,
    like_kafka: bool,
    values: Config,
    warnings: Vec<String>,
    lacking_providers: Vec<String>,
}

impl WorkerConfig {
    /// Resolves references and checks the keys. `is_rest_key` identifies the REST server's keys.
    /// `like_kafka` is `KAFKA_CLI_COMPAT=4.3`.
    pub fn new(
        mode: Mode,
        mut properties: Properties,
        is_rest_key: &dyn Fn(&str) -> bool,
        like_kafka: bool,
    ) -> Result<WorkerConfig> {
        let mut definition = PREFIXES
            .into_iter()
            .fold(ConfigDef::new(COMMON), ConfigDef::with_prefix);
        definition = match mode {
            Mode::Standalone => definition.with_keys(STANDALONE),
            Mode::Distributed => definition
                .with_keys(DISTRIBUTED)
                .with_prefix("config.storage.")
                .with_prefix("offset.storage.")
                .with_prefix("status.storage."),
        };

        let mut warnings: Vec<String> = drop_reporting_classes(&mut properties)
            .into_iter()
            .map(|warning| warning.message)
            .collect();
        let lacking_providers = adapt_providers(&mut properties);

        for name in &lacking_providers {
            warnings.push(format!(
                "the config provider {name} is a Java class, so a connector that refers to it will \
                 fail"
            ));
        }

        warnings.extend(
            properties
                .keys()
                .filter(|key| !is_rest_key(key))
                .filter_map(|key| ignored_key_warning(&definition, key)),
        );
        properties.retain(|key, _| is_rest_key(key) || ignored_key_reason(key).is_none());

        if mode == Mode::Distributed {
            // Otherwise this key would be treated as a topic config for the offsets topic.
            properties.remove(OFFSET_FILE);
        }

        // In commands and subject names, `${…}` is not a config provider reference.
        resolve_strictly(&mut properties, |key| {
            !key.ends_with(".command") && !key.contains(".subject.")
        })
        .map_err(ConnectError::config)?;

        for (key, default) in KAFKAS_DEFAULTS.into_iter().filter(|_| like_kafka) {
            properties
                .entry(key.to_owned())
                .or_insert_with(|| default.to_owned());
        }

        let config = WorkerConfig {
            mode,
            like_kafka,
            values: definition.parse(&properties)?,
            warnings,
            lacking_providers,
        };

        if mode == Mode::Distributed {
            config.check_distributed()?;
        }

        Ok(config)
    }

    fn check_distributed(&self) -> Result<()> {
        let values = &self.values;
        let [config, offset, status] = ["config", "offset", "status"]
            .map(|store| values.string(&format!("{store}.storage.topic")));
        let is_zero = |key: &&&str| values.integer(key) == 0;
        let counts = [
            "config.storage.replication.factor",
            "offset.storage.replication.factor",
            "status.storage.replication.factor",
        ];
        let counts = [
            &counts[..],
            &["offset.storage.partitions", "status.storage.partitions"],
        ]
        .concat();
        let signature = values.string("inter.worker.signature.algorithm");

        let reason = if config == offset || config == status || offset == status {
            "config.storage.topic, offset.storage.topic and status.storage.topic must name three \
             different topics"
                .to_owned()
        } else if let Some(key) = counts.iter().find(is_zero) {
            format!(
                "Invalid value 0 for configuration {key}: it must be positive, or -1 to use the \
                 broker's default"
            )
        } else if values.string("group.id").is_empty() {
            "group.id is empty; set it to the name of the worker group".to_owned()
        } else if !values
            .list("inter.worker.verification.algorithms")
            .iter()
            .any(|algorithm| algorithm.eq_ignore_ascii_case(signature))
        {
            format!(
                "inter.worker.verification.algorithms must contain {signature}, which is \
                 inter.worker.signature.algorithm"
            )
        } else {
            return Ok(());
        };

        Err(ConnectError::config(reason))
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns an id that survives restarts, and differs for a worker with other connectors.
    pub fn identity(&self) -> String {
        let place = match self.mode {
            Mode::Standalone => std::path::absolute(self.values.string(OFFSET_FILE))
                .unwrap_or_default()
                .display()
                .to_string(),
            Mode::Distributed => self.values.string("group.id").to_owned(),
        };
        format!(
            "connect {} {place}",
            self.values.list("bootstrap.servers").join(",")
        )
    }

    pub fn like_kafka(&self) -> bool {
        self.like_kafka
    }

    /// Returns lines for the log about keys that are unknown or have no effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub fn hides_passwords(&self) -> bool {
        self.values.boolean("rest.hide.passwords")
    }

    /// Returns the names of all configured config providers, including unsupported ones.
    pub(super) fn provider_names(&self) -> Vec<String> {
        [
            self.values.list("config.providers"),
            &self.lacking_providers,
        ]
        .concat()
    }

    /// Returns the parsed settings for this mode. `originals` includes all resolved properties.
    pub fn values(&self) -> &Config {
        &self.values
    }

    pub fn exactly_once(&self) -> bool {
        self.mode == Mode::Distributed
            && self.values.string("exactly.once.source.support") == "enabled"
    }

    pub fn transactional_leader(&self) -> bool {
        self.mode == Mode::Distributed
            && self.values.string("exactly.once.source.support") != "disabled"
    }

    /// Returns the unprefixed client properties, used by the worker's own clients.
    pub fn client_properties(&self, kind: ClientKind) -> Properties {
        let known = ottla_client_core::properties(kind);
        let belongs =
            |key: &str| is_security_key(key) || known.iter().any(|(name, _)| *name == key);
        let mut properties = self.values.originals().clone();
        properties.retain(|key, _| {
            belongs(key)
                && !["group.id", "transactional.id", "config.providers"].contains(&key.as_str())
        });
        properties
    }

    /// Returns a topic of a distributed worker. `store` is `config`, `offset` or `status`.
    pub fn internal_topic(&self, store: &str) -> InternalTopic {
        let factor = format!("{store}.storage.replication.factor");
        let key = match store {
            "config" => "config.storage.topic",
            "offset" => "offset.storage.topic",
            _ => "status.storage.topic",
        };

        InternalTopic {
            name: self.values.string(key).to_owned(),
            key,
            partitions: if store == "config" {
                1
            } else {
                self.values.integer(&format!("{store}.storage.partitions")) as i32
            },
            replication_factor: self
                .values
                .is_set(&factor)
                .then(|| self.values.integer(&factor) as i16),
            configs: self.values.with_prefix(&format!("{store}.storage.")),
            may_be_created: self
                .values
                .boolean("internal.topics.automatic.creation.enable"),
        }
    }
}

/// Returns whether a client property configures TLS or authentication.
pub fn is_security_key(key: &str) -> bool {
    // An address mapping determines where credentials are sent.
    key.starts_with(ottla_client_core::CONNECT_TO)
        || key == "security.protocol"
        || key.starts_with("sasl.")
        || (key.starts_with("ssl.") && key != "ssl.client.auth")
}

fn ignored_key_reason(key: &str) -> Option<&'static str> {
    IGNORED_KEYS
        .iter()
        .find(|(beginning, _)| key.starts_with(beginning))
        .map(|(_, reason)| *reason)
}

/// Returns a warning if a key of the worker config has no effect.
fn ignored_key_warning(definition: &ConfigDef, key: &str) -> Option<String> {
    if let Some(reason) = ignored_key_reason(key) {
        return Some(format!("{key} has no effect: {reason}"));
    }

    let is_client_property = |kind| {
        ottla_client_core::properties(kind)
            .iter()
            .any(|(name, _)| *name == key)
    };
    let is_defined = if key == OFFSET_FILE {
        definition
            .keys()
            .iter()
            .any(|defined| defined.facts().name == key)
    } else {
        definition.has(key)
    };
    if is_defined || is_security_key(key) || is_client_property(ClientKind::Admin) {
        return None;
    }

    let advice = if key == OFFSET_FILE {
        ", because the worker is distributed".to_owned()
    } else if ConfigDef::new(DISTRIBUTED).has(key) {
        ", because the worker is standalone".to_owned()
    } else if is_client_property(ClientKind::Producer) {
        format!(" on connectors; did you mean producer.{key}?")
    } else if is_client_property(ClientKind::Consumer) {
        format!(" on connectors; did you mean consumer.{key}?")
    } else {
        let similar = closest(key, definition.keys().iter().map(|key| key.facts().name));
        format!(
            ", because a worker has no such key{}",
            similar
                .map(|name| format!("; did you mean {name}?"))
                .unwrap_or_default()
        )
    };

    Some(format!("{key} has no effect{advice}"))
}
