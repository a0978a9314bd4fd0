//! A connector's config as a worker uses it, and the converters and transforms that it names.
//!
//! Source: `ConnectorConfig`, `TransformationStage`, `Plugins.newConverter`.

use std::sync::Arc;

use ottla_connect_api::internal::{Factory, PluginSpec};
use ottla_connect_api::{Config, ConfigDef, ConnectError, Converter, HeaderConverter, Predicate, Properties, Result, Transformation};

use super::adaptation::Adapted;
use super::clients::Clients;
use super::connector_keys::{self, TRANSFORM_KEYS};
use super::layout::{CONVERTERS, SubPlugin, items};
use super::references::{Redactor, ResolvedConfig};
use super::topic_creation::TopicCreation;
use super::unknown_keys::{KeyOwner, is_leftover};
use super::worker::WorkerConfig;
use crate::plugins::{PluginType, Plugins};

/// A plugin instance, with its class name for messages.
pub struct Stage<T: ?Sized> {
    pub class: &'static str,
    pub plugin: Box<T>,
}

/// A transform, and the predicate that must have this result for the transform to apply.
pub type Transform = (Stage<dyn Transformation>, Option<(Stage<dyn Predicate>, bool)>);

pub struct ConnectorConfig {
    pub worker: Arc<WorkerConfig>,
    plugins: Arc<Plugins>,
    pub plugin: PluginSpec,
    /// The values of the keys that every source or every sink has.
    pub values: Config,
    pub redactor: Redactor,
}

impl ConnectorConfig {
    pub fn new(worker: &Arc<WorkerConfig>, plugins: &Arc<Plugins>, resolved: &ResolvedConfig) -> Result<ConnectorConfig> {
        let plugin = connector(plugins, &resolved.properties)?.clone();
        let adapted = Adapted::new(plugins, &plugin, &resolved.properties);
        let values = connector_keys::definition(PluginType::of(&plugin)).parse(&adapted.properties)?;
        Ok(ConnectorConfig { worker: worker.clone(), plugins: plugins.clone(), plugin, values, redactor: resolved.redactor.clone() })
    }

    /// Makes the worker's converters once, so that a mistake in them stops the worker at its start.
    pub fn check_worker(worker: &WorkerConfig, plugins: &Plugins) -> Result<()> {
        for (key, ty) in CONVERTERS {
            let part = SubPlugin::converter(plugins, key, ty, worker.values().string(key));
            make(&part, worker.values().originals()).map_err(|error| error.context(key))?;
            for warning in warnings_of_converter(plugins, &part, worker.values().originals()) {
                tracing::warn!("{warning}");
            }
        }
        Ok(())
    }

    pub fn clients(&self) -> Clients<'_> {
        Clients { worker: &self.worker, connector: self.values.originals() }
    }

    /// Returns the config that the connector itself reads.
    pub fn own(&self) -> Result<Config> {
        (self.plugin.config_def)().parse(self.values.originals())
    }

    /// Returns the config that a task reads. Its properties have the keys as the user wrote them.
    pub fn of_task(&self, task: &Properties) -> Result<Config> {
        (self.plugin.config_def)().parse(&Adapted::new(&self.plugins, &self.plugin, task).properties)
    }

    /// Returns the `topics` and the `topics.regex` of a sink's task. The connector's config may be
    /// newer than the task's, which says where the records go, so it counts only if that has neither.
    pub fn subscription<'a>(&'a self, task: &'a Properties) -> (Vec<&'a str>, Option<&'a str>) {
        let of = |config: &'a Properties| {
            let regex = config.get("topics.regex").map(|regex| regex.trim()).filter(|regex| !regex.is_empty());
            (items(config, "topics").collect::<Vec<_>>(), regex)
        };
        match of(task) {
            (topics, None) if topics.is_empty() => of(self.values.originals()),
            own => own,
        }
    }

    pub fn topic_creation(&self) -> Result<Option<TopicCreation>> {
        let creation = TopicCreation::parse(self.values.originals()).map_err(|problem| ConnectError::config(problem.message))?;
        Ok(creation.filter(|_| self.worker.values().boolean("topic.creation.enable")))
    }

    /// A connector that names a converter gets none of the worker's settings for it, as in Java.
    fn any_converter(&self, key: &str, ty: PluginType) -> Result<(&'static str, Instance)> {
        let values = if self.values.is_set(key) { &self.values } else { self.worker.values() };
        make(&SubPlugin::converter(&self.plugins, key, ty, values.string(key)), values.originals()).map_err(|error| error.context(key))
    }

    /// Returns the class of each converter, whether the connector or the worker names it.
    pub fn converter_classes(&self) -> impl Iterator<Item = (String, String)> {
        CONVERTERS.into_iter().filter_map(|(key, ty)| {
            let values = if self.values.is_set(key) { &self.values } else { self.worker.values() };
            Some((key.to_owned(), self.plugins.find(ty, values.string(key)).ok()?.class.to_owned()))
        })
    }

    /// `key` is `key.converter` or `value.converter`.
    pub fn converter(&self, key: &str) -> Result<Stage<dyn Converter>> {
        match self.any_converter(key, PluginType::Converter)? {
            (class, Instance::Converter(plugin)) => Ok(Stage { class, plugin }),
            _ => unreachable!("plugin lookup returned the wrong type"),
        }
    }

    pub fn header_converter(&self) -> Result<Stage<dyn HeaderConverter>> {
        match self.any_converter("header.converter", PluginType::HeaderConverter)? {
            (class, Instance::HeaderConverter(plugin)) => Ok(Stage { class, plugin }),
            _ => unreachable!("plugin lookup returned the wrong type"),
        }
    }

    pub fn transforms(&self) -> Result<Vec<Transform>> {
        let config = self.values.originals();
        let mut transforms = Vec::new();
        for alias in items(config, "transforms") {
            let part = SubPlugin::aliased(&self.plugins, config, PluginType::Transformation, alias);
            let (class, Instance::Transformation(plugin)) = make(&part, config)? else { unreachable!("plugin lookup returned the wrong type") };
            let common = ConfigDef::new(TRANSFORM_KEYS).parse(&part.settings(config))?;
            let predicate = match common.optional("predicate") {
                Some(alias) => match make(&SubPlugin::aliased(&self.plugins, config, PluginType::Predicate, alias), config)? {
                    (class, Instance::Predicate(plugin)) => Some((Stage { class, plugin }, !common.boolean("negate"))),
                    _ => unreachable!("plugin lookup returned the wrong type"),
                },
                None => None,
            };
            transforms.push((Stage { class, plugin }, predicate));
        }
        Ok(transforms)
    }
}

/// Returns a warning for each worker setting that its converter ignores. These are not fatal,
/// because connectors may use other converters.
pub(super) fn warnings_of_converter(plugins: &Plugins, part: &SubPlugin<'_>, properties: &Properties) -> Vec<String> {
    let Ok(plugin) = &part.plugin else { return Vec::new() };
    let Adapted { properties, mut remarks, .. } = Adapted::of_part(&part.prefix, plugin, properties);
    let definition = (plugin.config_def)();
    let owner = KeyOwner { config: &properties, prefix: &part.prefix, class: plugin.class, definition: &definition };
    let unknown = part.settings(&properties).into_keys().filter(|name| !definition.has(name) && !is_leftover(plugins, name));
    remarks.extend(unknown.map(|name| owner.diagnose(&name)));
    remarks.into_iter().map(|remark| remark.problem.message).collect()
}

pub(super) fn connector<'a>(plugins: &'a Plugins, config: &Properties) -> Result<&'a PluginSpec> {
    plugins.connector(config.get("connector.class").ok_or_else(|| ConnectError::config("Connector config contains no connector type"))?)
}

pub(super) enum Instance {
    Converter(Box<dyn Converter>),
    HeaderConverter(Box<dyn HeaderConverter>),
    Transformation(Box<dyn Transformation>),
    Predicate(Box<dyn Predicate>),
}

pub(super) fn make(part: &SubPlugin<'_>, config: &Properties) -> Result<(&'static str, Instance)> {
    let plugin = part.plugin.clone()?;
    let config = (plugin.config_def)().parse(&part.settings(config))?;
    let instance = match plugin.factory {
        Factory::Converter(make) => Instance::Converter(make(&config, part.class_key == "key.converter")?),
        Factory::HeaderConverter(make) => Instance::HeaderConverter(make(&config)?),
        Factory::Transformation(make) => Instance::Transformation(make(&config)?),
        Factory::Predicate(make) => Instance::Predicate(make(&config)?),
        Factory::Source(_) | Factory::Sink(_) => unreachable!("a connector cannot be a sub-plugin"),
    };
    Ok((plugin.class, instance))
}
