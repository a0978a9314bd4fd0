//! The registry of built-in plugins, looked up by class name or alias.
//!
//! Source: `Plugins`, `PluginUtils.computeAliases`, `PluginType`.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use ottla_connect_api::{ConnectError, Factory, Plugin, PluginSpec, Properties, Result};
use ottla_wire::common::suggest::closest;

pub const PLUGIN_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Class name prefixes of optional connectors, each with its Cargo feature.
const FEATURES: &[(&str, &str)] = &[
    ("io.confluent.connect.aws.", "aws"),
    ("io.confluent.connect.s3.", "aws"),
    ("ottla.connect.directory.", "aws"),
    ("io.confluent.connect.http.HttpSink", "http"),
    ("io.aiven.kafka.connect.http.", "http"),
    ("com.mongodb.kafka.connect.Mongo", "mongodb"),
    ("io.debezium.connector.mongodb.", "mongodb"),
    ("io.debezium.connector.mysql.", "mysql"),
    ("io.debezium.connector.mariadb.", "mysql"),
    ("io.debezium.connector.postgresql.", "postgres"),
    ("com.github.jcustenborder.kafka.connect.redis.", "redis"),
    ("com.redis.kafka.connect.", "redis"),
    ("io.confluent.salesforce.", "salesforce"),
    ("io.confluent.connect.elasticsearch.", "search"),
    ("io.aiven.kafka.connect.opensearch.", "search"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PluginType {
    Sink,
    Source,
    Converter,
    HeaderConverter,
    Transformation,
    Predicate,
}

impl PluginType {
    pub fn from_spec(plugin: &PluginSpec) -> PluginType {
        match plugin.factory {
            Factory::Source(_) => PluginType::Source,
            Factory::Sink(_) => PluginType::Sink,
            Factory::Converter(_) => PluginType::Converter,
            Factory::HeaderConverter(_) => PluginType::HeaderConverter,
            Factory::Transformation(_) => PluginType::Transformation,
            Factory::Predicate(_) => PluginType::Predicate,
        }
    }

    /// Returns the name used in REST responses.
    pub fn name(self) -> &'static str {
        match self {
            PluginType::Source => "source",
            PluginType::Sink => "sink",
            PluginType::Converter => "converter",
            PluginType::HeaderConverter => "header_converter",
            PluginType::Transformation => "transformation",
            PluginType::Predicate => "predicate",
        }
    }

    pub fn is_connector(self) -> bool {
        matches!(self, PluginType::Source | PluginType::Sink)
    }

    /// Returns the class name suffix that a config may omit.
    fn suffix(self) -> &'static str {
        match self {
            PluginType::Source | PluginType::Sink => "Connector",
            PluginType::Converter => "Converter",
            PluginType::HeaderConverter => "HeaderConverter",
            PluginType::Transformation => "Transformation",
            PluginType::Predicate => "Predicate",
        }
    }
}

pub struct Plugins(Vec<Plugin>);

impl Plugins {
    /// Adds the converters, and Kafka's transforms and predicates, to the given plugins.
    pub fn new(mut plugins: Vec<Plugin>) -> Plugins {
        plugins.extend(ottla_connect_converters::plugins());
        plugins.extend(ottla_connect_transforms::plugins());
        plugins.sort_by_key(|plugin| (PluginType::from_spec(plugin.facts()), plugin.facts().class));
        Plugins(plugins)
    }

    /// Returns all plugins in the order in which REST lists them.
    pub fn iter(&self) -> impl Iterator<Item = &PluginSpec> {
        self.0.iter().map(Plugin::facts)
    }

    pub fn any(&self, name: &str) -> Option<&PluginSpec> {
        self.search(name, &|_| true, "plugin").ok()
    }

    pub fn connector(&self, name: &str) -> Result<&PluginSpec> {
        self.search(name, &PluginType::is_connector, "Connector")
    }

    /// Returns whether the config is a source's or a sink's, if its class exists.
    pub fn connector_type(&self, config: &Properties) -> Option<PluginType> {
        self.connector(config.get("connector.class")?)
            .ok()
            .map(PluginType::from_spec)
    }

    pub(crate) fn find(&self, ty: PluginType, name: &str) -> Result<&PluginSpec> {
        self.search(name, &|candidate| candidate == ty, ty.suffix())
    }

    /// Returns whether a name is neither a built-in connector nor a likely typo of one.
    pub fn is_unlike_any_connector(&self, name: &str) -> bool {
        let name = name.trim();
        let accepts = &PluginType::is_connector;
        !self
            .filter_by_type(accepts)
            .any(|plugin| has_short_name(plugin, name))
            && self.connector(name).is_err()
            && matches!(
                self.not_found_reason(name, accepts),
                NotFoundReason::Class { similar: None }
            )
    }

    fn filter_by_type<'a>(
        &'a self,
        accepts: &dyn Fn(PluginType) -> bool,
    ) -> impl Iterator<Item = &'a PluginSpec> {
        self.iter()
            .filter(move |plugin| accepts(PluginType::from_spec(plugin)))
    }

    /// Finds a plugin by its class name, or else by an unambiguous short name. `interface` names
    /// the wanted kind of plugin in the error.
    fn search(
        &self,
        name: &str,
        accepts: &dyn Fn(PluginType) -> bool,
        interface: &str,
    ) -> Result<&PluginSpec> {
        let name = name.trim();
        let candidates = || self.filter_by_type(accepts);
        if let Some(plugin) = candidates().find(|plugin| classes(plugin).any(|class| class == name))
        {
            return Ok(plugin);
        }

        let found: Vec<&PluginSpec> = candidates()
            .filter(|plugin| has_short_name(plugin, name))
            .collect();
        let list = |plugins: &[&PluginSpec]| {
            plugins
                .iter()
                .map(|plugin| plugin.class)
                .collect::<Vec<_>>()
                .join(", ")
        };

        let advice = match found[..] {
            [plugin] => return Ok(plugin),
            [] => self.not_found_reason(name, accepts).advice(),
            _ => {
                return Err(ConnectError::config(format!(
                    "More than one class is called {name}. Name one of {}",
                    list(&found)
                )));
            }
        };

        let all = list(&candidates().collect::<Vec<_>>());
        Err(ConnectError::config(format!(
            "Failed to find any class that implements {interface} and which name matches {name}. \
             {advice} The classes are: {all}"
        )))
    }

    fn not_found_reason(&self, name: &str, accepts: &dyn Fn(PluginType) -> bool) -> NotFoundReason {
        let is_built = |feature: &str| {
            let mut beginnings = FEATURES.iter().filter(|(_, needed)| *needed == feature);
            beginnings.any(|(beginning, _)| {
                self.iter()
                    .flat_map(classes)
                    .any(|class| class.starts_with(beginning))
            })
        };

        if let Some((_, feature)) = FEATURES
            .iter()
            .find(|(beginning, feature)| name.starts_with(beginning) && !is_built(feature))
        {
            return NotFoundReason::Feature(feature);
        }

        let known = Vec::from_iter(
            self.filter_by_type(accepts)
                .flat_map(classes)
                .flat_map(|class| [class, without_package(class)]),
        );

        // A shell expands `$Value`, and the closest match would then be the `$Key` class.
        if let Some(class) = known
            .iter()
            .filter_map(|class| class.strip_suffix("$Value"))
            .find(|class| matches_class_name(class, name))
        {
            return NotFoundReason::Suffix(class);
        }

        NotFoundReason::Class {
            similar: closest(name, known),
        }
    }
}

enum NotFoundReason {
    /// The program was built without this feature.
    Feature(&'static str),
    /// The name is this class without `$Key` or `$Value`.
    Suffix(&'static str),
    Class {
        similar: Option<&'static str>,
    },
}

impl NotFoundReason {
    fn advice(self) -> String {
        match self {
            NotFoundReason::Feature(feature) => format!(
                "This build of ottla lacks the Cargo feature `{feature}`: install it again with \
                 `cargo install --locked --path . --features {feature}`."
            ),
            NotFoundReason::Suffix(class) => {
                format!(
                    "Did you mean {class}$Value for values, or {class}$Key for keys? In a shell, \
                     put it in single quotes."
                )
            }
            NotFoundReason::Class { similar } => {
                let similar = similar
                    .map(|similar| format!("Did you mean {similar}? "))
                    .unwrap_or_default();
                format!(
                    "{similar}A jar needs plugin.path and java.kafka.libs, and a stored connector \
                     then `ottla connect move NAME --java`."
                )
            }
        }
    }
}

fn classes(plugin: &PluginSpec) -> impl Iterator<Item = &'static str> {
    [plugin.class]
        .into_iter()
        .chain(plugin.aliases.iter().copied())
}

fn without_package(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

fn matches_class_name(class: &str, name: &str) -> bool {
    class == name || without_package(class) == name
}

fn has_short_name(plugin: &PluginSpec, name: &str) -> bool {
    let suffix = PluginType::from_spec(plugin).suffix();
    !name.is_empty()
        && classes(plugin)
            .map(without_package)
            .any(|short| short == name || short.strip_suffix(suffix) == Some(name))
}

/// Runs code that calls a plugin, and turns a panic into an error.
pub async fn catch_panic<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    AssertUnwindSafe(call)
        .catch_unwind()
        .await
        .unwrap_or_else(|panic| {
            let message = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied());
            Err(ConnectError::failed(format!(
                "a plugin has panicked, which is a bug in it: {}",
                message.unwrap_or("no message")
            )))
        })
}
