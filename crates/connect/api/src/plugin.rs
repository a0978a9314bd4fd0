//! A plugin: a class name that configs refer to, and its implementation.

use std::sync::Arc;

use crate::Result;
use crate::config::{Config, ConfigDef};
use crate::sink::SinkConnector;
use crate::source::SourceConnector;
use crate::stages::{Converter, HeaderConverter, Predicate, Transformation};

type Constructor<T> = Arc<dyn Fn() -> Box<T> + Send + Sync>;
type ConfigConstructor<T> = fn(&Config) -> Result<Box<T>>;

#[derive(Clone)]
pub enum Factory {
    Source(Constructor<dyn SourceConnector>),
    Sink(Constructor<dyn SinkConnector>),
    /// The `bool` argument is true for a key converter.
    Converter(fn(&Config, bool) -> Result<Box<dyn Converter>>),
    HeaderConverter(ConfigConstructor<dyn HeaderConverter>),
    Transformation(ConfigConstructor<dyn Transformation>),
    Predicate(ConfigConstructor<dyn Predicate>),
}

/// A plugin's names, config definition and factory, as the worker reads them.
#[derive(Clone)]
pub struct PluginSpec {
    pub class: &'static str,
    pub aliases: &'static [&'static str],
    pub config_def: fn() -> ConfigDef,
    pub factory: Factory,
}

/// A connector, converter, transform or predicate with its class name. As in Java, a config may
/// omit the package and the `Connector` or `Converter` suffix.
#[derive(Clone)]
pub struct Plugin(PluginSpec);

impl Plugin {
    fn new(class: &'static str, config_def: fn() -> ConfigDef, factory: Factory) -> Plugin {
        Plugin(PluginSpec {
            class,
            aliases: &[],
            config_def,
            factory,
        })
    }

    pub fn source(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: impl Fn() -> Box<dyn SourceConnector> + Send + Sync + 'static,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::Source(Arc::new(make)))
    }

    pub fn sink(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: impl Fn() -> Box<dyn SinkConnector> + Send + Sync + 'static,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::Sink(Arc::new(make)))
    }

    /// The flag passed to `make` is true for a key converter.
    pub fn converter(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: fn(&Config, bool) -> Result<Box<dyn Converter>>,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::Converter(make))
    }

    pub fn header_converter(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: ConfigConstructor<dyn HeaderConverter>,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::HeaderConverter(make))
    }

    pub fn transformation(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: ConfigConstructor<dyn Transformation>,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::Transformation(make))
    }

    pub fn predicate(
        class: &'static str,
        config_def: fn() -> ConfigDef,
        make: ConfigConstructor<dyn Predicate>,
    ) -> Plugin {
        Plugin::new(class, config_def, Factory::Predicate(make))
    }

    /// Adds alternative fully qualified class names.
    pub fn with_aliases(mut self, aliases: &'static [&'static str]) -> Plugin {
        self.0.aliases = aliases;
        self
    }

    pub fn facts(&self) -> &PluginSpec {
        &self.0
    }
}
