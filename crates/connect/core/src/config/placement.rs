//! Checks offline whether a connector config can run natively, and what it would need Java for.

use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::{Factory, Properties, Result};
use ottla_connect_rest::ConfigCompat;
use ottla_connect_rest::secrets::{HIDDEN, is_reference};
use serde_json::Value;

use super::adaptation::AdaptedConfig;
use super::clients::{Clients, is_override};
use super::connector::find_connector_plugin;
use super::connector_keys::RUNTIME_KEY;
use super::infos::ConfigInfos;
use super::layout::{sub_plugins, with_prefix_removed};
use super::originals::note_implicit_settings;
use super::references::{Redactor, ResolvedConfig};
use super::validation::validate_offline;
use super::worker::WorkerConfig;
use crate::plugins::Plugins;

/// Fragments of typical names of secret providers that exist only as jars.
const JAVA_ONLY_PROVIDERS: [&str; 9] = [
    "vault",
    "secretsmanager",
    "secretmanager",
    "ssm",
    "aws",
    "azure",
    "gcp",
    "securepass",
    "configmap",
];

pub fn requests_java_runtime(config: &Properties) -> bool {
    config
        .get(RUNTIME_KEY)
        .is_some_and(|runtime| runtime.trim().eq_ignore_ascii_case("java"))
}

/// Returns the configured plugins that have no native implementation, with their key prefixes.
pub fn missing_plugins(plugins: &Plugins, config: &Properties) -> Vec<(String, String)> {
    let connector = config
        .get("connector.class")
        .filter(|class| plugins.connector(class).is_err())
        .map(|class| (String::new(), class));
    let others = sub_plugins(plugins, config)
        .into_iter()
        .filter(|part| part.plugin.is_err());
    let all = connector
        .into_iter()
        .chain(others.filter_map(|part| Some((part.prefix, config.get(&part.class_key)?))));
    all.map(|(prefix, class)| (prefix, class.trim().to_owned()))
        .filter(|(_, class)| !class.is_empty() && !class.contains("${"))
        .collect()
}

/// Returns the keys whose values are the classes of converters, transforms and predicates.
pub fn plugin_class_keys(plugins: &Plugins, config: &Properties) -> Vec<String> {
    sub_plugins(plugins, config)
        .into_iter()
        .map(|part| part.class_key)
        .collect()
}

/// Returns whether the config uses an unsupported non-plugin class, such as a partitioner.
pub fn lacks_other_class(worker: &WorkerConfig, plugins: &Plugins, config: &Properties) -> bool {
    let is_class = |text: &str| {
        let is_name = text.contains(char::is_uppercase)
            && text
                .chars()
                .all(|character| character.is_alphanumeric() || "._$".contains(character));
        is_name
            && (["com.", "io.", "net.", "org."]
                .iter()
                .any(|top| text.starts_with(top))
                || text.matches('.').count() > 2)
    };

    let plugin_keys = plugin_class_keys(plugins, config);
    let names_class = |key: &String| {
        key != "connector.class"
            && !plugin_keys.contains(key)
            && config[key].split(',').map(str::trim).any(is_class)
    };
    let keys: Vec<&String> = config.keys().filter(|key| names_class(key)).collect();
    !keys.is_empty()
        && validate_config_offline(worker, plugins, &unresolved_config(config))
            .is_ok_and(|infos| keys.iter().any(|key| infos.has_error(key)))
}

/// Runs the worker's and the connector's validation without contacting an external system.
fn validate_config_offline(
    worker: &WorkerConfig,
    plugins: &Plugins,
    resolved: &ResolvedConfig,
) -> Result<ConfigInfos> {
    let mut infos = validate_offline(worker, plugins, resolved)?;
    let plugin = find_connector_plugin(plugins, &resolved.properties)?;
    let definition = (plugin.config_def)();
    let mut adapted = AdaptedConfig::new(plugins, plugin, &resolved.properties).properties;
    // An unresolved reference in a numeric key must not prevent checking the other keys.
    let invalid: BTreeSet<String> = definition
        .problems(&adapted)
        .into_iter()
        .map(|problem| problem.key)
        .collect();
    adapted.retain(|key, value| !(invalid.contains(key) && has_reference(value)));
    let problems = match (&plugin.factory, definition.parse(&adapted)) {
        (Factory::Source(make), Ok(config)) => make().problems(&config),
        (Factory::Sink(make), Ok(config)) => make().problems(&config),
        _ => Vec::new(),
    };
    problems.into_iter().for_each(|problem| infos.add(problem));
    Ok(infos)
}

/// Maps each renamed key to the old name that the config uses.
pub fn old_names(plugins: &Plugins, config: &Properties) -> BTreeMap<String, String> {
    if let Ok(plugin) = find_connector_plugin(plugins, config) {
        let mut names = AdaptedConfig::new(plugins, plugin, config).old_names;
        // All Debezium versions pass this key to the driver, although their validation omits it.
        names.retain(|_, old| old != "database.ssl");
        return names;
    }
    // A Java-only connector may still use transforms that ottla has rules for.
    let mut all = BTreeMap::new();
    for part in sub_plugins(plugins, config) {
        let Ok(plugin) = part.plugin else { continue };
        let names = AdaptedConfig::new(plugins, plugin, &with_prefix_removed(config, &part.prefix))
            .old_names;
        all.extend(names.into_iter().map(|(new, old)| {
            (
                format!("{}{new}", part.prefix),
                format!("{}{old}", part.prefix),
            )
        }));
    }
    all
}

fn has_reference(value: &str) -> bool {
    providers_of(value).next().is_some()
}

pub fn providers_in(config: &Properties) -> BTreeSet<&str> {
    config
        .values()
        .flat_map(|value| providers_of(value))
        .collect()
}

fn providers_of(value: &str) -> impl Iterator<Item = &str> {
    value
        .split("${")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0.split_once(':')?.0))
}

/// Leaves `${…}` references unresolved, so that no local secret is read.
fn unresolved_config(config: &Properties) -> ResolvedConfig {
    ResolvedConfig {
        properties: config.clone(),
        redactor: Redactor::default(),
        problems: Vec::new(),
    }
}

impl ResolvedConfig {
    /// Returns a connector's client settings, even if it has no native implementation.
    pub fn clients<'a>(&'a self, worker: &'a WorkerConfig) -> Clients<'a> {
        Clients {
            worker,
            connector: &self.properties,
        }
    }
}

/// Checks whether a config stored by another cluster would run here.
pub fn check_compatibility(
    worker: &WorkerConfig,
    plugins: &Plugins,
    config: &Properties,
) -> ConfigCompat {
    let mut lacking: Vec<String> = missing_plugins(plugins, config)
        .into_iter()
        .map(|(_, class)| class)
        .collect();
    lacking.sort();
    lacking.dedup();

    if !lacking.is_empty() {
        let note =
            |(new, old)| format!("{old} is an old name, which newer jars ignore; they read {new}.");
        return ConfigCompat {
            lacking,
            errors: old_names(plugins, config).into_iter().map(note).collect(),
            ..ConfigCompat::default()
        };
    }

    // ottla workers mask passwords, and any placeholder will do for this check.
    let config: Properties = config
        .iter()
        .map(|(key, value)| (key.clone(), value.replace(HIDDEN, "hidden")))
        .collect();
    let resolved = unresolved_config(&config).redact_passwords(plugins);
    let mut compat =
        find_compat_problems(worker, plugins, &resolved).unwrap_or_else(|error| ConfigCompat {
            errors: vec![error.to_string()],
            ..ConfigCompat::default()
        });

    if let Some(connector) = config
        .get("connector.class")
        .and_then(|class| plugins.connector(class).ok())
    {
        note_implicit_settings(connector.class, &config, &mut compat);
    }

    for provider in providers_in(&config) {
        let supported_hint = "ottla reads variables, files and folders";
        if JAVA_ONLY_PROVIDERS
            .iter()
            .any(|foreign| provider.to_ascii_lowercase().contains(foreign))
        {
            compat.errors.push(format!(
                "By its name, the provider {provider} needs a jar; {supported_hint}."
            ));
        } else {
            compat.differences.push(format!(
                "Its references to the provider {provider} were not checked; {supported_hint}."
            ));
        }
    }

    compat
        .errors
        .iter_mut()
        .chain(&mut compat.differences)
        .for_each(|text| *text = resolved.redactor.redact(text));
    compat
}

/// Validates a config offline, and sorts the findings into errors and mere differences.
fn find_compat_problems(
    worker: &WorkerConfig,
    plugins: &Plugins,
    resolved: &ResolvedConfig,
) -> Result<ConfigCompat> {
    let infos = validate_config_offline(worker, plugins, resolved)?.to_json();
    let config = &resolved.properties;
    let mut compat = ConfigCompat::default();
    for key in infos["configs"].as_array().into_iter().flatten() {
        let name = key["value"]["name"].as_str().unwrap_or_default();

        // A reference's value cannot be checked, but an unknown key is always an error.
        let value = config
            .get(name)
            .filter(|_| key["definition"].is_object() || is_override(name))
            .map_or("", |value| value.trim());
        if is_reference(value) {
            continue;
        }

        let texts = |field: &'static str| {
            key["value"][field]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
        };

        for error in texts("errors") {
            if has_reference(value) || depends_on_host(config, error) {
                add_once(
                    &mut compat.differences,
                    format!(
                        "Without the workers' files and secrets this could not be checked: {error}"
                    ),
                );
            } else {
                add_once(&mut compat.errors, error.to_owned());
            }
        }
        texts("warnings").for_each(|warning| add_once(&mut compat.differences, warning.to_owned()));
    }

    Ok(compat)
}

/// Returns whether an error is about a file that this machine lacks, or about the value of a
/// reference. A client's error begins with its key, which may have a prefix in the config.
fn depends_on_host(config: &Properties, error: &str) -> bool {
    let is_about = |key: &str| {
        error
            .split(": ")
            .any(|subject| subject.contains('.') && key.ends_with(subject))
    };
    error.contains("(os error ")
        || error.contains("${")
        || config
            .iter()
            .any(|(key, value)| has_reference(value) && is_about(key))
}

fn add_once(texts: &mut Vec<String>, text: String) {
    if !texts.contains(&text) {
        texts.push(text);
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{
        Config, ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError, Connector, Context,
        Plugin, SinkConnector, SinkTask, async_trait,
    };

    use super::*;
    use crate::config::Mode;

    /// A test connector that rejects any `driver` setting.
    struct RejectingConnector;

    #[async_trait]
    impl Connector for RejectingConnector {
        fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
            Vec::from_iter(
                config
                    .optional("driver")
                    .map(|driver| ConfigProblem::new("driver", format!("no {driver}"))),
            )
        }
    }

    #[async_trait]
    impl SinkConnector for RejectingConnector {
        async fn start_task(&self, _: &Config, _: Context) -> Result<Box<dyn SinkTask>> {
            Err(ConnectError::failed("it only validates"))
        }
    }

    fn pairs(text: &str) -> Properties {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn old_transform_keys_are_found_for_java_connectors() {
        let mut config = pairs("connector.class=a.Jar transforms=r transforms.r.blacklist=card");
        config.insert(
            "transforms.r.type".to_owned(),
            "org.apache.kafka.connect.transforms.ReplaceField$Value".to_owned(),
        );
        assert_eq!(
            old_names(&Plugins::new(Vec::new()), &config),
            pairs("transforms.r.exclude=transforms.r.blacklist")
        );
    }

    #[test]
    fn connector_specific_errors_are_reported() {
        let keys = || {
            ConfigDef::new(&[
                ConfigKey::new("driver", ConfigType::String, ""),
                ConfigKey::new("port", ConfigType::Int, ""),
            ])
        };
        let plugins = Plugins::new(vec![Plugin::sink("demo.Picky", keys, || {
            Box::new(RejectingConnector)
        })]);
        let own = pairs(
            "bootstrap.servers=b:1 key.converter=JsonConverter value.converter=JsonConverter offset.storage.file.filename=f",
        );
        let worker = WorkerConfig::new(Mode::Standalone, own, &|_| false, false).expect("a worker");
        let config = |more: &str| {
            pairs(&format!(
                "name=n connector.class=demo.Picky topics=t {more}"
            ))
        };
        let errors = |more: &str| check_compatibility(&worker, &plugins, &config(more)).errors;
        for more in ["driver=oracle", "driver=oracle port=${env:PORT}"] {
            assert_eq!(errors(more), ["no oracle"], "{more}");
        }

        for more in ["", "driver=${file:/a:b}", "driver=jdbc:${env:KIND}"] {
            assert!(errors(more).is_empty(), "{more}");
        }

        assert_eq!(errors("driver=${vault:a:b}").len(), 1);
        assert!(lacks_other_class(
            &worker,
            &plugins,
            &config("driver=com.example.Driver")
        ));
    }
}
