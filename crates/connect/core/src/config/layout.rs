//! Finds the plugins that a connector's config names, and the keys that belong to each.

use ottla_connect_api::{ConnectError, PluginSpec, Properties, Result};

use crate::plugins::{PluginType, Plugins};

pub(super) const CONVERTERS: [(&str, PluginType); 3] = [
    ("key.converter", PluginType::Converter),
    ("value.converter", PluginType::Converter),
    ("header.converter", PluginType::HeaderConverter),
];

/// The maximum number of transforms, and of predicates, per connector.
pub(super) const MAX_ALIASES: usize = 1000;

/// A converter, transform or predicate that a config names.
pub(super) struct SubPlugin<'a> {
    pub(super) ty: PluginType,
    /// Such as `key.converter.` or `transforms.mask.`.
    pub(super) prefix: String,
    /// Empty for a converter.
    pub(super) alias: &'a str,
    pub(super) class_key: String,
    pub(super) plugin: Result<&'a PluginSpec>,
}

impl<'a> SubPlugin<'a> {
    pub(super) fn converter(
        plugins: &'a Plugins,
        key: &str,
        ty: PluginType,
        class: &str,
    ) -> SubPlugin<'a> {
        SubPlugin {
            ty,
            prefix: format!("{key}."),
            alias: "",
            class_key: key.to_owned(),
            plugin: plugins.find(ty, class),
        }
    }

    pub(super) fn from_alias(
        plugins: &'a Plugins,
        config: &Properties,
        ty: PluginType,
        alias: &'a str,
    ) -> SubPlugin<'a> {
        let prefix = format!(
            "{}.{alias}.",
            if ty == PluginType::Predicate {
                "predicates"
            } else {
                "transforms"
            }
        );

        let class_key = format!("{prefix}type");
        let plugin = match config.get(&class_key) {
            Some(class) => plugins.find(ty, class),
            None => Err(ConnectError::config(format!(
                "Missing required configuration \"{class_key}\" which has no default value."
            ))),
        };
        SubPlugin {
            ty,
            prefix,
            alias,
            class_key,
            plugin,
        }
    }

    /// Returns this plugin's settings with the prefix removed.
    pub(super) fn settings(&self, config: &Properties) -> Properties {
        with_prefix_removed(config, &self.prefix)
    }
}

pub(super) fn with_prefix_removed(config: &Properties, prefix: &str) -> Properties {
    let own = config
        .range(prefix.to_owned()..)
        .map_while(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    own.map(|(key, value)| (key.to_owned(), value.clone()))
        .collect()
}

pub(super) fn list_values<'a>(
    config: &'a Properties,
    key: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    config
        .get(key)
        .map_or("", String::as_str)
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Returns the converters, transforms and predicates that the config itself names.
pub(super) fn sub_plugins<'a>(plugins: &'a Plugins, config: &'a Properties) -> Vec<SubPlugin<'a>> {
    let mut parts = Vec::new();
    for (key, ty) in [
        ("transforms", PluginType::Transformation),
        ("predicates", PluginType::Predicate),
    ] {
        parts.extend(
            list_values(config, key)
                .take(MAX_ALIASES)
                .map(|alias| SubPlugin::from_alias(plugins, config, ty, alias)),
        );
    }
    parts.extend(
        CONVERTERS.iter().filter_map(|(key, ty)| {
            Some(SubPlugin::converter(plugins, key, *ty, config.get(*key)?))
        }),
    );
    parts
}
