//! Implements DescribeConfigs: each config's value, source and synonyms.
//!
//! Source: `ConfigHelper`. As in Kafka's responses, the entries have the order of Java's hash maps.

use ottla_controller::config_source::{
    CLIENT_METRICS, DEFAULT, DYNAMIC_BROKER, DYNAMIC_BROKER_LOGGER, DYNAMIC_DEFAULT_BROKER,
    DYNAMIC_TOPIC, GROUP, STATIC_BROKER,
};
use ottla_controller::{tiering_default, validation_backup};
use ottla_log::metadata::config::{self, ConfigType, ConfigValue, Definition, synonyms};
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_log::settings;
use ottla_log::settings::Setting;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};

use super::dynamic::Snapshot;
use super::{DynamicConfig, FETCHERS, Properties};
use crate::loggers;

/// An error code and an optional message that overrides the code's default.
type DescribeError = (ErrorCode, Option<String>);

/// Describes one resource of a DescribeConfigs request.
pub fn describe(
    dynamic_config: &DynamicConfig,
    image: &MetadataImage,
    resource: &DescribeConfigsResource,
    include_synonyms: bool,
    include_documentation: bool,
) -> DescribeConfigsResult {
    let describer = Describer {
        node_id: dynamic_config.static_config().node_id,
        statics: dynamic_config.static_config().originals(),
        snapshot: &dynamic_config.snapshot(),
    };
    let (error_code, error_message, mut configs) = match describer.entries(image, resource) {
        // Kafka leaves the error message at its default, which is an empty string, not null.
        Ok(configs) => (ErrorCode::None.code(), Some(String::new()), configs),
        Err((code, message)) => (code.code(), message, Vec::new()),
    };

    if let Some(wanted) = resource
        .configuration_keys
        .as_deref()
        .filter(|wanted| !wanted.is_empty())
    {
        configs.retain(|entry| wanted.contains(&entry.name));
    }

    for entry in &mut configs {
        if include_documentation {
            entry.documentation = config::documentation::of(&entry.name).map(str::to_owned);
        }
        if !include_synonyms {
            entry.synonyms.clear();
        }
    }

    DescribeConfigsResult {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs,
        ..Default::default()
    }
}

struct Describer<'a> {
    node_id: i32,
    statics: &'a Properties,
    snapshot: &'a Snapshot,
}

impl Describer<'_> {
    fn entries(
        &self,
        image: &MetadataImage,
        resource: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        let name = resource.resource_name.as_str();
        let invalid_request = |message: String| Err((ErrorCode::InvalidRequest, Some(message)));
        let Some(type_) = ConfigResourceType::from_code(resource.resource_type) else {
            return invalid_request(ErrorCode::InvalidRequest.message().to_owned());
        };

        let none = Properties::new();
        let set = image
            .configs
            .resource(&ConfigResource {
                type_,
                name: name.to_owned(),
            })
            .map_or(&none, |set| set);

        match type_ {
            ConfigResourceType::Topic => {
                topic_name::validate(name)
                    .map_err(|message| (ErrorCode::InvalidTopicException, Some(message)))?;
                if image.topics.topic(name).is_none() {
                    return Err((ErrorCode::UnknownTopicOrPartition, Some(String::new())));
                }

                let mut entries = self.topic(&validation_backup::topic_configs(image, name));
                self.attribute_to_tiering_default(image, name, &mut entries);
                Ok(entries)
            }
            ConfigResourceType::Broker if name.is_empty() => Ok(self.broker_defaults()),
            ConfigResourceType::Broker => {
                self.require_own_id(name, " or empty string,")?;
                let wanted = resource.configuration_keys.as_deref().unwrap_or_default();
                Ok(self.broker(wanted))
            }
            ConfigResourceType::BrokerLogger if name.is_empty() => {
                invalid_request("Broker id must not be empty".to_owned())
            }
            ConfigResourceType::BrokerLogger => {
                self.require_own_id(name, "")?;
                let entry = |(name, level): (String, String)| DescribeConfigsResourceResult {
                    name,
                    value: Some(level),
                    config_source: DYNAMIC_BROKER_LOGGER,
                    ..Default::default()
                };
                Ok(loggers::list().into_iter().map(entry).collect())
            }
            ConfigResourceType::ClientMetrics if name.is_empty() => {
                invalid_request("Client metrics subscription name must not be empty".to_owned())
            }
            ConfigResourceType::ClientMetrics => Ok(self.describe_with_overrides(
                config::client_metrics(),
                set,
                CLIENT_METRICS,
                |_| None,
                |_| Vec::new(),
            )),
            ConfigResourceType::Group if name.is_empty() => {
                invalid_request("Group name must not be empty".to_owned())
            }
            ConfigResourceType::Group => Ok(self.group(set)),
        }
    }

    fn require_own_id(&self, name: &str, alternative: &str) -> Result<(), DescribeError> {
        let id = self.node_id;
        let message = match name.parse::<i32>() {
            Ok(given) if given == id => return Ok(()),
            Ok(_) => {
                format!("Unexpected broker id, expected {id}{alternative} but received {name}")
            }
            Err(_) => format!("Broker id must be an integer, but it is: {name}"),
        };
        Err((ErrorCode::InvalidRequest, Some(message)))
    }

    fn topic(&self, set: &Properties) -> Vec<DescribeConfigsResourceResult> {
        let defaults = self.snapshot.current.topic_defaults();
        let inherited = |definition: &Definition| defaults.get(definition.name).cloned();
        let synonyms = |definition: &Definition| {
            definition
                .synonym
                .map(|synonym| self.broker_synonyms(synonym, definition.is_sensitive()))
                .unwrap_or_default()
        };
        self.describe_with_overrides(config::topic(), set, DYNAMIC_TOPIC, inherited, synonyms)
    }

    /// Describes the overrides that the controller has stored for `log.remote.storage.enable` with
    /// the source of that default.
    fn attribute_to_tiering_default(
        &self,
        image: &MetadataImage,
        topic: &str,
        entries: &mut [DescribeConfigsResourceResult],
    ) {
        const TIERING_DEFAULT: &str = "log.remote.storage.enable";
        if self.snapshot.current.value(TIERING_DEFAULT).as_bool() != Some(true) {
            return;
        }

        let automatic = tiering_default::automatic_overrides(image, topic);
        let source = source_of(&self.broker_synonyms(TIERING_DEFAULT, false));
        for entry in entries
            .iter_mut()
            .filter(|entry| automatic.contains_key(&entry.name))
        {
            entry.config_source = source;
            entry.synonyms = vec![synonym(&entry.name, entry.value.clone(), source)];
        }
    }

    fn group(&self, set: &Properties) -> Vec<DescribeConfigsResourceResult> {
        let inherited = |definition: &Definition| match definition.synonym? {
            // Use the short name, since the broker config may give the assignor's class name.
            "group.streams.assignors" => Some("sticky".to_owned()),
            synonym => self.snapshot.current.value(synonym).to_text(),
        };
        let synonyms =
            |definition: &Definition| match (definition.synonym, definition.default_text()) {
                (Some(synonym), _) => self.broker_synonyms(synonym, definition.is_sensitive()),
                (None, Some(text)) => {
                    vec![synonym(definition.name, Some(text.to_owned()), DEFAULT)]
                }
                (None, None) => Vec::new(),
            };
        self.describe_with_overrides(config::group(), set, GROUP, inherited, synonyms)
    }

    /// Resolves each config from the resource, then `inherited`, then the default.
    fn describe_with_overrides(
        &self,
        definitions: &config::ConfigDef,
        set: &Properties,
        source: i8,
        inherited: impl Fn(&Definition) -> Option<String>,
        below: impl Fn(&Definition) -> Vec<DescribeConfigsSynonym>,
    ) -> Vec<DescribeConfigsResourceResult> {
        let entry = |definition: &'static Definition| {
            let own = set
                .get(definition.name)
                .map(|text| normalize_value(definition, text));
            let value = own
                .clone()
                .or_else(|| inherited(definition))
                .or_else(|| definition.default_value().ok()?.to_text())
                .filter(|_| !definition.is_sensitive());

            let mut synonyms = below(definition);
            if own.is_some() {
                synonyms.insert(0, synonym(definition.name, value.clone(), source));
            }

            DescribeConfigsResourceResult {
                name: definition.name.to_owned(),
                value,
                config_source: source_of(&synonyms),
                is_sensitive: definition.is_sensitive(),
                config_type: definition.config_type.code(),
                synonyms,
                ..Default::default()
            }
        };

        let hidden = definitions
            .iter()
            .filter(|definition| definition.internal && set.contains_key(definition.name));
        hidden.chain(definitions.described()).map(entry).collect()
    }

    /// Returns the cluster-wide default broker configs.
    fn broker_defaults(&self) -> Vec<DescribeConfigsResourceResult> {
        let mut entries: Vec<_> = self
            .snapshot
            .defaults
            .iter()
            .map(|(name, text)| self.broker_entry(name, Some(text.clone())))
            .collect();
        for entry in &mut entries {
            entry
                .synonyms
                .retain(|synonym| synonym.source == DYNAMIC_DEFAULT_BROKER);
            entry.config_source = source_of(&entry.synonyms);
        }
        entries
    }

    /// Returns Kafka's configs, the others that are set, and ottla's that are `wanted` by name.
    fn broker(&self, wanted: &[String]) -> Vec<DescribeConfigsResourceResult> {
        let current = &self.snapshot.current;
        let is_described = |name: &str| {
            config::broker()
                .get(name)
                .is_some_and(|definition| !definition.internal)
        };
        let set = current
            .originals()
            .iter()
            .filter(|(name, _)| !is_described(name))
            .map(|(name, text)| (name.as_str(), self.value_in_force(name, text)));
        let unset_but_wanted = settings::all()
            .filter(|setting| setting.is_own)
            .map(|setting| &setting.definition)
            .filter(|own| !current.originals().contains_key(own.name) && !is_described(own.name))
            .filter(|own| wanted.iter().any(|name| name == own.name))
            .map(|own| (own.name, own.default_text().map(str::to_owned)));
        let described = config::broker()
            .described()
            .map(|definition| match definition.name {
                FETCHERS => (FETCHERS, Some(current.fetcher_count().to_string())),
                name => (name, current.value(name).to_text()),
            });

        set.chain(unset_but_wanted)
            .chain(described)
            .map(|(name, value)| self.broker_entry(name, value))
            .collect()
    }

    /// Returns `text`, unless it is a stored value that a read-only setting of ottla ignores.
    fn value_in_force(&self, name: &str, text: &str) -> Option<String> {
        let is_read_only =
            settings::own().any(|own| own.definition.name == name && !own.is_dynamic());
        if is_read_only {
            self.snapshot.current.value(name).to_text()
        } else {
            Some(text.to_owned())
        }
    }

    fn broker_entry(&self, name: &str, value: Option<String>) -> DescribeConfigsResourceResult {
        // As in Kafka, a plug-in's setting has no type and may be a secret, like an unknown one.
        // The same goes for most settings with the prefix of a SASL mechanism.
        let names = synonyms::of_broker_config(name);
        let setting = settings::find(name)
            .filter(|setting| !setting.is_hidden && names.contains(&setting.definition.name));
        let is_sensitive = !setting.is_some_and(Setting::may_be_shown);

        // Tools copy every config that is not read-only, so a name must work as it is written.
        let is_writable = config::dynamic_broker().get(name).is_some()
            || settings::own().any(|own| own.definition.name == name && own.is_dynamic());

        let synonyms = self.broker_synonyms(name, is_sensitive);
        DescribeConfigsResourceResult {
            name: name.to_owned(),
            value: value.filter(|_| !is_sensitive),
            read_only: !is_writable,
            config_source: source_of(&synonyms),
            is_sensitive,
            config_type: setting.map_or(0, |setting| setting.definition.config_type.code()),
            synonyms,
            ..Default::default()
        }
    }

    /// Returns all sources and synonyms that set a broker config, highest priority first.
    fn broker_synonyms(&self, name: &str, is_sensitive: bool) -> Vec<DescribeConfigsSynonym> {
        let names = synonyms::of_broker_config(name);
        let layers = [
            (&self.snapshot.broker, DYNAMIC_BROKER),
            (&self.snapshot.defaults, DYNAMIC_DEFAULT_BROKER),
            (self.statics, STATIC_BROKER),
        ];
        let shown = |text: String| (!is_sensitive).then_some(text);
        let mut found = Vec::new();

        for (layer, source) in layers {
            found.extend(
                names.iter().filter_map(|name| {
                    Some(synonym(name, shown(layer.get(*name)?.clone()), source))
                }),
            );
        }

        let default = |name: &str| match name {
            FETCHERS => Some(self.snapshot.current.default_fetcher_count().to_string()),
            _ => config::broker()
                .get(name)?
                .default_text()
                .map(str::to_owned),
        };
        found.extend(
            names
                .iter()
                .filter_map(|name| Some(synonym(name, shown(default(name)?), DEFAULT))),
        );

        // Kafka's list begins with the config's own name, even if a synonym has a higher priority.
        let first = found
            .iter()
            .position(|synonym| synonym.name == name)
            .unwrap_or(found.len());
        found.split_off(first)
    }
}

fn source_of(synonyms: &[DescribeConfigsSynonym]) -> i8 {
    synonyms.first().map_or(DEFAULT, |synonym| synonym.source)
}

fn synonym(name: &str, value: Option<String>, source: i8) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: name.to_owned(),
        value,
        source,
        ..Default::default()
    }
}

/// Returns a value without blanks and duplicates, or unchanged if it cannot be parsed.
fn normalize_value(definition: &Definition, text: &str) -> String {
    let value = definition
        .parse(text)
        .or_else(|_| ConfigValue::parse(definition.name, definition.config_type, text));
    match (definition.config_type, value) {
        (ConfigType::Password, _) | (_, Err(_)) => text.to_owned(),
        (_, Ok(value)) => value.to_text().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::{ConfigRecord, TopicRecord};

    use super::super::BrokerConfig;
    use super::*;

    // The output of `kafka-configs --describe --all` from Kafka 4.4.
    const GOLDEN_BROKER: &str = include_str!("../../../../../tests/golden/configs/broker.txt");
    const GOLDEN_TOPIC: &str = include_str!("../../../../../tests/golden/configs/topic.txt");
    const GOLDEN_TUNED_TOPIC: &str = include_str!("../../../../../tests/golden/configs/tuned.txt");
    const GOLDEN_GROUP: &str = include_str!("../../../../../tests/golden/configs/group.txt");

    /// Builds the node config and metadata image that match the golden files.
    fn node() -> (DynamicConfig, Arc<MetadataImage>) {
        let properties = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            (
                "listeners",
                "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
            ),
            ("advertised.listeners", "PLAINTEXT://localhost:9092"),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "PLAINTEXT"),
            ("log.dirs", "/data"),
            ("offsets.topic.replication.factor", "1"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "1"),
            ("share.coordinator.state.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.min.isr", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];

        let properties = properties
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let mut config = BrokerConfig::from_properties(&properties).expect("valid");
        // With more cores, the default number of fetchers would differ from Kafka's.
        config.cores = 1;
        let config = DynamicConfig::new(Arc::new(config));
        let topic = |name: &str, id| TopicRecord {
            name: name.to_owned(),
            topic_id: Uuid::from_u128(id),
            ..Default::default()
        };

        let set =
            |type_: ConfigResourceType, resource: &str, name: &str, value: &str| ConfigRecord {
                resource_type: type_.code(),
                resource_name: resource.to_owned(),
                name: name.to_owned(),
                value: Some(value.to_owned()),
                ..Default::default()
            };

        let mut delta = MetadataDelta::new(Arc::default());
        for record in [topic("plain", 1000), topic("tuned", 1001)] {
            delta
                .replay(&MetadataRecord::from(record))
                .expect("replayed");
        }

        for record in [
            set(ConfigResourceType::Broker, "", "min.insync.replicas", "1"),
            set(ConfigResourceType::Topic, "tuned", "retention.ms", "1000"),
            set(
                ConfigResourceType::Topic,
                "tuned",
                "cleanup.policy",
                "compact,delete",
            ),
        ] {
            delta
                .replay(&MetadataRecord::from(record))
                .expect("replayed");
        }

        let image = Arc::new(delta.apply(Provenance::default()));
        assert!(config.update(&image));
        (config, image)
    }

    /// Formats a resource's configs as `kafka-configs` prints them.
    fn format_description(type_: ConfigResourceType, name: &str) -> String {
        let (config, image) = node();
        let resource = DescribeConfigsResource {
            resource_type: type_.code(),
            resource_name: name.to_owned(),
            ..Default::default()
        };
        let mut result = describe(&config, &image, &resource, true, false);
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);

        result.configs.sort_by(|a, b| a.name.cmp(&b.name));
        let sources = [
            "",
            "DYNAMIC_TOPIC_CONFIG",
            "DYNAMIC_BROKER_CONFIG",
            "DYNAMIC_DEFAULT_BROKER_CONFIG",
            "STATIC_BROKER_CONFIG",
            "DEFAULT_CONFIG",
        ];

        let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
        let synonym = |synonym: &DescribeConfigsSynonym| {
            format!(
                "{}:{}={}",
                sources[synonym.source as usize],
                synonym.name,
                text(&synonym.value)
            )
        };

        let mut lines = vec![format!(
            "All configs for {} {name} are:",
            type_.name().to_lowercase()
        )];
        lines.extend(result.configs.iter().map(|entry| {
            let synonyms: Vec<_> = entry.synonyms.iter().map(synonym).collect();
            format!(
                "  {}={} sensitive={} synonyms={{{}}}",
                entry.name,
                text(&entry.value),
                entry.is_sensitive,
                synonyms.join(", ")
            )
        }));

        lines.join("\n") + "\n"
    }

    /// Compares line by line, so that a failure shows the lines that differ.
    fn assert_same(ours: &str, kafkas: &str) {
        for (ours, kafkas) in ours.lines().zip(kafkas.lines()) {
            assert_eq!(ours, kafkas);
        }
        assert_eq!(ours.lines().count(), kafkas.lines().count());
    }

    #[test]
    fn a_broker_is_described_as_kafka_describes_it() {
        assert_same(
            &format_description(ConfigResourceType::Broker, "1"),
            GOLDEN_BROKER,
        );
    }

    #[test]
    fn topics_are_described_as_kafka_describes_them() {
        assert_same(
            &format_description(ConfigResourceType::Topic, "plain"),
            GOLDEN_TOPIC,
        );
        assert_same(
            &format_description(ConfigResourceType::Topic, "tuned"),
            GOLDEN_TUNED_TOPIC,
        );
    }

    #[test]
    fn groups_are_described_as_kafka_describes_them() {
        assert_same(
            &format_description(ConfigResourceType::Group, "g"),
            GOLDEN_GROUP,
        );
    }

    /// Describes one config of a node that has 16 cores and this property.
    fn describe_config(property: (&str, &str), name: &str) -> DescribeConfigsResourceResult {
        let properties = [(property.0.to_owned(), property.1.to_owned())].into();
        let mut config = BrokerConfig::from_properties(&properties).expect("valid");
        config.cores = 16;

        let resource = DescribeConfigsResource {
            resource_type: ConfigResourceType::Broker.code(),
            resource_name: "1".to_owned(),
            configuration_keys: Some(vec![name.to_owned()]),
            ..Default::default()
        };
        let config = DynamicConfig::new(Arc::new(config));
        let mut result = describe(&config, &MetadataImage::default(), &resource, true, true);
        result.configs.pop().expect(name)
    }

    #[test]
    fn ottlas_settings_are_readable_and_read_only() {
        for (name, value, config_type) in [
            ("remote.backup.enable", "false", ConfigType::Boolean),
            ("log.scrub.interval.ms", "5", ConfigType::Long),
            ("ssl.ca.location", "/ca.pem", ConfigType::String),
        ] {
            let entry = describe_config((name, value), name);
            assert_eq!(entry.value.as_deref(), Some(value));
            assert_eq!(entry.config_type, config_type.code(), "{name}");
            assert!(entry.read_only && entry.documentation.is_some(), "{name}");
        }
    }

    #[test]
    fn an_unset_setting_of_ottla_can_be_requested_by_name() {
        let entry = describe_config(("node.id", "1"), "remote.backup.enable");
        assert_eq!(entry.value.as_deref(), Some("false"));
        assert_eq!(entry.config_source, DEFAULT);
    }

    #[test]
    fn a_stored_value_without_effect_is_only_a_synonym() {
        let name = "log.trust.compressed.batches";
        let properties = [(name.to_owned(), "true".to_owned())].into();
        let config = BrokerConfig::from_properties(&properties).expect("valid");
        let config = DynamicConfig::new(Arc::new(config));

        let mut delta = MetadataDelta::new(Arc::default());
        let record = ConfigRecord {
            resource_type: ConfigResourceType::Broker.code(),
            resource_name: "1".to_owned(),
            name: name.to_owned(),
            value: Some("false".to_owned()),
            ..Default::default()
        };
        delta.replay(&record.into()).expect("replayed");
        let image = delta.apply(Provenance::default());
        config.update(&image);

        let resource = DescribeConfigsResource {
            resource_type: ConfigResourceType::Broker.code(),
            resource_name: "1".to_owned(),
            configuration_keys: Some(vec![name.to_owned()]),
            ..Default::default()
        };
        let entry = &describe(&config, &image, &resource, true, false).configs[0];
        assert_eq!(entry.value.as_deref(), Some("true"));
        assert_eq!(entry.synonyms[0].value.as_deref(), Some("false"));
    }

    #[test]
    fn secrets_and_the_settings_of_plug_ins_are_hidden() {
        for name in [
            "metrics.password",
            "metrics.ssl.keystore.password",
            "format.scram.credentials",
            "confluent.schema.registry.url",
            "ssl.ca.pem",
            "rsm.config.storage.url",
            "super.users",
            "my.plugin.key",
        ] {
            let entry = describe_config((name, "hunter2"), name);
            assert!(entry.is_sensitive, "{name}");
            assert!(!format!("{entry:?}").contains("hunter2"), "{name}");
        }
    }

    #[test]
    fn the_effective_number_of_fetchers_is_described() {
        let unset = describe_config(("node.id", "1"), FETCHERS);
        assert_eq!(unset.value.as_deref(), Some("4"));
        assert_eq!(unset.synonyms, [synonym(FETCHERS, unset.value, DEFAULT)]);

        let set = describe_config((FETCHERS, "2"), FETCHERS);
        assert_eq!(set.value.as_deref(), Some("2"));
    }

    fn describe_error(type_: i8, name: &str) -> (i16, Option<String>) {
        let (config, image) = node();
        let resource = DescribeConfigsResource {
            resource_type: type_,
            resource_name: name.to_owned(),
            ..Default::default()
        };
        let result = describe(&config, &image, &resource, false, true);
        assert!(result.configs.is_empty());
        (result.error_code, result.error_message)
    }

    #[test]
    fn invalid_resources_get_an_error_message() {
        assert_eq!(describe_error(2, "absent"), (3, Some(String::new())));
        assert_eq!(describe_error(2, "a b").0, 17);
        assert_eq!(
            describe_error(4, "2"),
            (
                42,
                Some("Unexpected broker id, expected 1 or empty string, but received 2".to_owned())
            )
        );
        assert_eq!(
            describe_error(4, "x"),
            (
                42,
                Some("Broker id must be an integer, but it is: x".to_owned())
            )
        );
        assert_eq!(
            describe_error(8, ""),
            (42, Some("Broker id must not be empty".to_owned()))
        );
        assert_eq!(
            describe_error(16, ""),
            (
                42,
                Some("Client metrics subscription name must not be empty".to_owned())
            )
        );

        assert_eq!(
            describe_error(32, ""),
            (42, Some("Group name must not be empty".to_owned()))
        );
    }

    #[test]
    fn only_the_wanted_keys_are_described() {
        let (config, image) = node();
        let resource = DescribeConfigsResource {
            resource_type: 2,
            resource_name: "tuned".to_owned(),
            configuration_keys: Some(vec!["retention.ms".to_owned(), "nonsense".to_owned()]),
            ..Default::default()
        };
        let result = describe(&config, &image, &resource, false, true);

        let entries: Vec<_> = result
            .configs
            .iter()
            .map(|entry| {
                (
                    entry.name.as_str(),
                    entry.config_source,
                    entry.synonyms.len(),
                )
            })
            .collect();
        assert_eq!(entries, [("retention.ms", DYNAMIC_TOPIC, 0)]);
        assert!(result.configs[0].documentation.is_some());
    }

    #[test]
    fn cluster_defaults_list_only_explicitly_set_configs() {
        let (config, image) = node();
        let resource = DescribeConfigsResource {
            resource_type: 4,
            ..Default::default()
        };
        let result = describe(&config, &image, &resource, true, false);
        let [entry] = &result.configs[..] else {
            panic!("{:?}", result.configs)
        };
        assert_eq!(
            (
                entry.name.as_str(),
                entry.config_source,
                entry.synonyms.len()
            ),
            ("min.insync.replicas", DYNAMIC_DEFAULT_BROKER, 1)
        );
    }
}
