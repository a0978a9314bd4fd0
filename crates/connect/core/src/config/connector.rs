//! A connector's config as a worker uses it, and the converters and transforms that it names.
//!
//! Source: `ConnectorConfig`, `TransformationStage`, `Plugins.newConverter`.

use std::sync::Arc;

use ottla_connect_api::{
    Config, ConfigDef, ConnectError, Converter, Factory, HeaderConverter, PluginSpec, Predicate,
    Properties, Result, Transformation,
};

use super::adaptation::AdaptedConfig;
use super::clients::Clients;
use super::connector_keys::{self, TRANSFORM_KEYS};
use super::layout::{CONVERTERS, SubPlugin, list_values};
use super::references::{Redactor, ResolvedConfig};
use super::topic_creation::TopicCreation;
use super::unknown_keys::{KeyOwner, is_converter_setting};
use super::worker::WorkerConfig;
use crate::plugins::{PluginType, Plugins};

/// A plugin instance, with its class name for messages.
pub struct NamedPlugin<T: ?Sized> {
    pub class: &'static str,
    pub plugin: Box<T>,
}

/// A transform, with an optional predicate and the predicate result that enables it.
pub type Transform = (
    NamedPlugin<dyn Transformation>,
    Option<(NamedPlugin<dyn Predicate>, bool)>,
);

pub struct ConnectorConfig {
    pub worker: Arc<WorkerConfig>,
    plugins: Arc<Plugins>,
    pub plugin: PluginSpec,
    /// The settings common to all sources or all sinks.
    pub values: Config,
    pub redactor: Redactor,
}

impl ConnectorConfig {
    pub fn new(
        worker: &Arc<WorkerConfig>,
        plugins: &Arc<Plugins>,
        resolved: &ResolvedConfig,
    ) -> Result<ConnectorConfig> {
        let plugin = find_connector_plugin(plugins, &resolved.properties)?.clone();
        let adapted = AdaptedConfig::new(plugins, &plugin, &resolved.properties);
        let values = connector_keys::definition(PluginType::from_spec(&plugin))
            .parse(&adapted.properties)?;
        Ok(ConnectorConfig {
            worker: worker.clone(),
            plugins: plugins.clone(),
            plugin,
            values,
            redactor: resolved.redactor.clone(),
        })
    }

    /// Instantiates the worker's converters, so that a bad converter config fails at startup.
    pub fn check_worker(worker: &WorkerConfig, plugins: &Plugins) -> Result<()> {
        for (key, ty) in CONVERTERS {
            let part = SubPlugin::converter(plugins, key, ty, worker.values().string(key));
            instantiate_plugin(&part, worker.values().originals())
                .map_err(|error| error.context(key))?;
            for warning in converter_warnings(plugins, &part, worker.values().originals()) {
                tracing::warn!("{warning}");
            }
        }
        Ok(())
    }

    pub fn clients(&self) -> Clients<'_> {
        Clients {
            worker: &self.worker,
            connector: self.values.originals(),
        }
    }

    /// Returns the config that the connector itself reads.
    pub fn own(&self) -> Result<Config> {
        (self.plugin.config_def)().parse(self.values.originals())
    }

    /// Returns the config that a task reads. Its properties have the keys as the user wrote them.
    pub fn of_task(&self, task: &Properties) -> Result<Config> {
        (self.plugin.config_def)()
            .parse(&AdaptedConfig::new(&self.plugins, &self.plugin, task).properties)
    }

    /// Returns a sink task's `topics` and `topics.regex`. Falls back to the connector config only
    /// if the task has neither, because that config may be newer than the task's routing settings.
    pub fn subscription<'a>(&'a self, task: &'a Properties) -> (Vec<&'a str>, Option<&'a str>) {
        let of = |config: &'a Properties| {
            let regex = config
                .get("topics.regex")
                .map(|regex| regex.trim())
                .filter(|regex| !regex.is_empty());
            (list_values(config, "topics").collect::<Vec<_>>(), regex)
        };
        match of(task) {
            (topics, None) if topics.is_empty() => of(self.values.originals()),
            own => own,
        }
    }

    pub fn topic_creation(&self) -> Result<Option<TopicCreation>> {
        let creation = TopicCreation::parse(self.values.originals())
            .map_err(|problem| ConnectError::config(problem.message))?;
        Ok(creation.filter(|_| self.worker.values().boolean("topic.creation.enable")))
    }

    /// As in Java, a connector that sets its own converter inherits no worker settings for it.
    fn create_converter(
        &self,
        key: &str,
        ty: PluginType,
    ) -> Result<(&'static str, PluginInstance)> {
        let values = if self.values.is_set(key) {
            &self.values
        } else {
            self.worker.values()
        };
        instantiate_plugin(
            &SubPlugin::converter(&self.plugins, key, ty, values.string(key)),
            values.originals(),
        )
        .map_err(|error| error.context(key))
    }

    /// Returns the class of each converter, whether the connector or the worker names it.
    pub fn converter_classes(&self) -> impl Iterator<Item = (String, String)> {
        CONVERTERS.into_iter().filter_map(|(key, ty)| {
            let values = if self.values.is_set(key) {
                &self.values
            } else {
                self.worker.values()
            };
            Some((
                key.to_owned(),
                self.plugins
                    .find(ty, values.string(key))
                    .ok()?
                    .class
                    .to_owned(),
            ))
        })
    }

    /// `key` is `key.converter` or `value.converter`.
    pub fn converter(&self, key: &str) -> Result<NamedPlugin<dyn Converter>> {
        match self.create_converter(key, PluginType::Converter)? {
            (class, PluginInstance::Converter(plugin)) => Ok(NamedPlugin { class, plugin }),
            _ => unreachable!("plugin lookup returned the wrong type"),
        }
    }

    pub fn header_converter(&self) -> Result<NamedPlugin<dyn HeaderConverter>> {
        match self.create_converter("header.converter", PluginType::HeaderConverter)? {
            (class, PluginInstance::HeaderConverter(plugin)) => Ok(NamedPlugin { class, plugin }),
            _ => unreachable!("plugin lookup returned the wrong type"),
        }
    }

    /// Creates the transforms in order, each with its predicate, if any, and the result of the
    /// predicate for which it applies.
    pub fn transforms(&self) -> Result<Vec<Transform>> {
        let config = self.values.originals();
        let mut transforms = Vec::new();
        for alias in list_values(config, "transforms") {
            let part =
                SubPlugin::from_alias(&self.plugins, config, PluginType::Transformation, alias);
            let (class, PluginInstance::Transformation(plugin)) =
                instantiate_plugin(&part, config)?
            else {
                unreachable!("plugin lookup returned the wrong type")
            };

            let common = ConfigDef::new(TRANSFORM_KEYS).parse(&part.settings(config))?;
            let predicate = match common.optional("predicate") {
                Some(alias) => {
                    match instantiate_plugin(
                        &SubPlugin::from_alias(&self.plugins, config, PluginType::Predicate, alias),
                        config,
                    )? {
                        (class, PluginInstance::Predicate(plugin)) => {
                            Some((NamedPlugin { class, plugin }, !common.boolean("negate")))
                        }
                        _ => unreachable!("plugin lookup returned the wrong type"),
                    }
                }
                None => None,
            };
            transforms.push((NamedPlugin { class, plugin }, predicate));
        }

        Ok(transforms)
    }
}

/// Returns a warning for each worker setting that its converter ignores. These are not fatal,
/// because connectors may use other converters.
pub(super) fn converter_warnings(
    plugins: &Plugins,
    part: &SubPlugin<'_>,
    properties: &Properties,
) -> Vec<String> {
    let Ok(plugin) = &part.plugin else {
        return Vec::new();
    };
    let AdaptedConfig {
        properties,
        mut remarks,
        ..
    } = AdaptedConfig::from_sub_plugin(&part.prefix, plugin, properties);
    let definition = (plugin.config_def)();
    let owner = KeyOwner {
        config: &properties,
        prefix: &part.prefix,
        class: plugin.class,
        definition: &definition,
    };

    let unknown = part
        .settings(&properties)
        .into_keys()
        .filter(|name| !definition.has(name) && !is_converter_setting(plugins, name));
    remarks.extend(unknown.map(|name| owner.diagnose(&name)));
    remarks
        .into_iter()
        .map(|remark| remark.problem.message)
        .collect()
}

pub(super) fn find_connector_plugin<'a>(
    plugins: &'a Plugins,
    config: &Properties,
) -> Result<&'a PluginSpec> {
    plugins.connector(
        config
            .get("connector.class")
            .ok_or_else(|| ConnectError::config("Connector config contains no connector type"))?,
    )
}

pub(super) enum PluginInstance {
    Converter(Box<dyn Converter>),
    HeaderConverter(Box<dyn HeaderConverter>),
    Transformation(Box<dyn Transformation>),
    Predicate(Box<dyn Predicate>),
}

pub(super) fn instantiate_plugin(
    part: &SubPlugin<'_>,
    config: &Properties,
) -> Result<(&'static str, PluginInstance)> {
    let plugin = part.plugin.clone()?;
    let config = (plugin.config_def)().parse(&part.settings(config))?;
    let instance = match plugin.factory {
        Factory::Converter(make) => {
            PluginInstance::Converter(make(&config, part.class_key == "key.converter")?)
        }
        Factory::HeaderConverter(make) => PluginInstance::HeaderConverter(make(&config)?),
        Factory::Transformation(make) => PluginInstance::Transformation(make(&config)?),
        Factory::Predicate(make) => PluginInstance::Predicate(make(&config)?),
        Factory::Source(_) | Factory::Sink(_) => unreachable!("a connector cannot be a sub-plugin"),
    };
    Ok((plugin.class, instance))
}
