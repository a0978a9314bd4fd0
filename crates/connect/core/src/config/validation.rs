//! Validates a connector's config: single keys, then cross-key rules, then the connector's checks.
//!
//! Source: `AbstractHerder.validateConnectorConfig`, `DistributedHerder`, `SinkConnectorConfig`.
//!
//! Differs: a key without effect gets a warning, and a likely typo rejects a new config.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_connect_api::{
    ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError, Factory, PluginSpec, Properties,
    Result,
};
use ottla_connect_rest::secrets::HIDDEN;
use ottla_resource_limits::poll_blocking;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_name;

use super::adaptation::AdaptedConfig;
use super::clients::{Clients, is_override};
use super::connector::{find_connector_plugin, instantiate_plugin};
use super::connector_keys::{self, RUNTIME_KEY, TRANSFORM_KEYS, plugin_version_key};
use super::diagnostic::{Diagnostic, Severity};
use super::infos::{ConfigInfos, KeyInfo};
use super::layout::{CONVERTERS, MAX_ALIASES, SubPlugin, list_values, sub_plugins};
use super::references::ResolvedConfig;
use super::secrets::config_for_display;
use super::topic_creation::{self, TopicCreation};
use super::unknown_keys::{KeyOwner, diagnose_runtime, is_comment, is_converter_setting};
use super::worker::{Mode, WorkerConfig};
use crate::plugins::{PLUGIN_VERSION, PluginType, Plugins, catch_panic};

/// Must stay below the REST request timeout of 90 seconds.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of keys in a config. Bounds the search for similar names.
const MAX_KEYS: usize = 10_000;

const PLUGIN_TYPE_KEY: ConfigKey =
    ConfigKey::new("type", ConfigType::Class, "The class of the plugin.").required();

/// Validates a config, letting the connector contact the external system. Fails only if
/// `connector.class` is unknown or the config is too large.
pub async fn validate(
    worker: &WorkerConfig,
    plugins: &Plugins,
    raw: &Properties,
) -> Result<ConfigInfos> {
    // A config may be large, or refer to a file whose read blocks.
    poll_blocking(validate_here(worker, plugins, raw)).await
}

async fn validate_here(
    worker: &WorkerConfig,
    plugins: &Plugins,
    raw: &Properties,
) -> Result<ConfigInfos> {
    let resolved = ResolvedConfig::new(worker, raw)
        .await?
        .redact_passwords(plugins);
    let redacted = |error| resolved.redactor.redact_error(&error);
    let (mut infos, adapted) =
        catch_panic(async { Validation::run(worker, plugins, &resolved, ConfigOrigin::New) })
            .await
            .map_err(redacted)?;

    if infos.errors().is_empty() {
        let checks = catch_panic(run_connector_checks(
            find_connector_plugin(plugins, &resolved.properties)?,
            &adapted,
        ));
        let failure = |reason: String| {
            vec![ConfigProblem::new(
                "connector.class",
                format!("The connector cannot check its config: {reason}"),
            )]
        };

        let problems = match tokio::time::timeout(VALIDATION_TIMEOUT, checks).await {
            Ok(Ok(problems)) => problems,
            Ok(Err(error)) => failure(error.to_string()),
            Err(_) => failure(format!(
                "validation timed out after {} seconds",
                VALIDATION_TIMEOUT.as_secs()
            )),
        };
        problems.into_iter().for_each(|problem| infos.add(problem));
    }

    infos.finish(
        &config_for_display(worker, plugins, raw),
        &resolved.redactor,
    );
    Ok(infos)
}

/// Validates a stored config, which another worker may have accepted, offline. Returns warnings.
pub fn check(
    worker: &WorkerConfig,
    plugins: &Plugins,
    resolved: &ResolvedConfig,
) -> Result<Vec<String>> {
    let (infos, _) = Validation::run(worker, plugins, resolved, ConfigOrigin::Stored)?;
    match infos.errors().join(" ") {
        errors if errors.is_empty() => {
            Ok(infos.warnings().into_iter().map(str::to_owned).collect())
        }
        errors => Err(ConnectError::config(errors)),
    }
}

pub(super) fn validate_offline(
    worker: &WorkerConfig,
    plugins: &Plugins,
    resolved: &ResolvedConfig,
) -> Result<ConfigInfos> {
    Ok(Validation::run(worker, plugins, resolved, ConfigOrigin::Stored)?.0)
}

async fn run_connector_checks(
    plugin: &PluginSpec,
    properties: &Properties,
) -> Result<Vec<ConfigProblem>> {
    let config = (plugin.config_def)().parse(properties)?;
    Ok(match &plugin.factory {
        Factory::Source(make) => make().validate(&config).await,
        Factory::Sink(make) => make().validate(&config).await,
        _ => Vec::new(),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ConfigOrigin {
    New,
    Stored,
}

struct Validation<'a> {
    worker: &'a WorkerConfig,
    plugins: &'a Plugins,
    config: &'a Properties,
    age: ConfigOrigin,
    infos: ConfigInfos,
}

impl<'a> Validation<'a> {
    /// Returns the validation result and the adapted config.
    fn run(
        worker: &WorkerConfig,
        plugins: &Plugins,
        resolved: &ResolvedConfig,
        age: ConfigOrigin,
    ) -> Result<(ConfigInfos, Properties)> {
        let given = &resolved.properties;
        if given.len() > MAX_KEYS {
            return Err(ConnectError::config(format!(
                "Connector config has {} keys, and may have {MAX_KEYS}",
                given.len()
            )));
        }

        let plugin = find_connector_plugin(plugins, given)?;
        let AdaptedConfig {
            properties,
            remarks,
            old_names,
            ..
        } = AdaptedConfig::new(plugins, plugin, given);
        let mut this = Validation {
            worker,
            plugins,
            config: &properties,
            age,
            infos: ConfigInfos::new(&given["connector.class"], plugin),
        };
        this.infos.old_names = old_names;

        this.check_all(plugin, resolved);
        remarks
            .into_iter()
            .for_each(|remark| this.add_diagnostic(remark));
        let infos = this.infos;
        Ok((infos, properties))
    }

    fn check_all(&mut self, plugin: &PluginSpec, resolved: &ResolvedConfig) {
        let worker = self.worker;
        let config = self.config;
        let ty = PluginType::from_spec(plugin);
        let common = connector_keys::definition(ty);
        let own = (plugin.config_def)();
        let mut problems = common.problems(config);
        problems.extend(own.problems(config));
        // For a key whose reference could not be resolved, report only that.
        problems.retain(|problem| {
            !resolved
                .problems
                .iter()
                .any(|unresolved| unresolved.key == problem.key)
        });
        problems.extend(resolved.problems.iter().cloned());
        problems.extend(
            Clients {
                worker,
                connector: config,
            }
            .problems(),
        );

        problems
            .into_iter()
            .for_each(|problem| self.infos.add(problem));
        let parts = sub_plugins(self.plugins, config);
        self.check_common();
        parts
            .iter()
            .for_each(|part| self.check_sub_plugin(part, &parts));

        match ty {
            PluginType::Sink => self.check_sink(),
            _ => self.check_source(plugin),
        }

        let known = common.with_all(&own);
        let owner = KeyOwner {
            config,
            prefix: "",
            class: plugin.class,
            definition: &known,
        };

        for key in config.keys().filter(|key| {
            !known.has(key) && !parts.iter().any(|part| key.starts_with(&part.prefix))
        }) {
            self.check_undefined_key(key, ty, &owner);
        }
    }

    fn add_diagnostic(&mut self, Diagnostic { weight, problem }: Diagnostic) {
        match (weight, self.age) {
            (Severity::RejectAll, _) | (Severity::RejectNew, ConfigOrigin::New) => {
                self.infos.add(problem)
            }
            _ => self.infos.warn(problem),
        }
    }

    fn add_error(&mut self, key: &str, message: impl Into<String>) {
        self.infos.add(ConfigProblem::new(key, message));
    }

    fn text(&self, key: &str) -> &'a str {
        self.config.get(key).map_or("", |text| text.trim())
    }

    fn classes(&self, ty: PluginType) -> Vec<&'static str> {
        self.plugins
            .iter()
            .filter(|plugin| PluginType::from_spec(plugin) == ty)
            .map(|plugin| plugin.class)
            .collect()
    }

    /// Fills in recommended values, and checks the keys that sources and sinks have in common.
    fn check_common(&mut self) {
        for (key, ty) in CONVERTERS {
            let class = self.worker.values().string(key);
            let classes = self.classes(ty);
            let default = self
                .plugins
                .find(ty, class)
                .map_or(class, |plugin| plugin.class)
                .to_owned();
            let info = &mut self.infos.infos[key];
            info.recommended = classes;
            info.default = Some(default);
        }

        for (_, info) in self
            .infos
            .infos
            .iter_mut()
            .filter(|(name, _)| name.ends_with(".plugin.version"))
        {
            info.recommended = vec![PLUGIN_VERSION];
        }

        for key in ["transforms", "predicates", "topic.creation.groups"] {
            let count = list_values(self.config, key).count();
            if count > MAX_ALIASES {
                self.add_error(
                    key,
                    format!("{key} has {count} aliases, and may have {MAX_ALIASES}."),
                );
            } else if list_values(self.config, key).collect::<BTreeSet<_>>().len() < count {
                self.add_error(
                    key,
                    format!(
                        "Invalid value {} for configuration {key}: Duplicate alias provided.",
                        self.text(key)
                    ),
                );
            }
        }

        for (key, least) in [
            ("errors.restart.delay.max.ms", 1),
            ("transaction.boundary.interval.ms", 0),
        ] {
            if let Some(number) = self
                .text(key)
                .parse::<i64>()
                .ok()
                .filter(|number| *number < least)
            {
                self.add_error(
                    key,
                    format!(
                        "Invalid value {number} for configuration {key}: Value must be at least \
                         {least}"
                    ),
                );
            }
        }

        for (key, _) in self
            .config
            .iter()
            .filter(|(_, value)| value.contains(HIDDEN))
        {
            self.add_error(
                key,
                format!(
                    "{key} has the text {HIDDEN} in place of a secret. Write the secret, or a \
                     reference to it: a stored one is kept only while the address and the TLS stay \
                     the same."
                ),
            );
        }
    }

    /// Describes and checks the keys of one converter, transformation or predicate among `parts`.
    fn check_sub_plugin(&mut self, part: &SubPlugin<'_>, parts: &[SubPlugin<'_>]) {
        let prefix = &part.prefix;
        let settings = part.settings(self.config);

        let mut definition = part
            .plugin
            .as_ref()
            .map(|plugin| (plugin.config_def)())
            .unwrap_or_default();
        // Converters have no group.
        let group = match part.ty {
            PluginType::Transformation => Some(format!("Transforms: {}", part.alias)),
            PluginType::Predicate => Some(format!("Predicates: {}", part.alias)),
            _ => None,
        };
        if let Some(group) = &group {
            let label = format!(
                "{} type for {}",
                if part.ty == PluginType::Predicate {
                    "Predicate"
                } else {
                    "Transformation"
                },
                part.alias
            );

            let mut info =
                KeyInfo::from_spec(PLUGIN_TYPE_KEY.facts()).placed(group, 0, "LONG", &label);
            info.recommended = self.classes(part.ty);
            self.infos
                .infos
                .entry(part.class_key.clone())
                .or_insert(info);
            definition = definition.with_keys(&[plugin_version_key("plugin.version")]);
        }

        let class = match &part.plugin {
            Ok(plugin) => plugin.class,
            Err(error) => return self.add_error(&part.class_key, error.to_string()),
        };

        if part.ty == PluginType::Transformation {
            definition = definition.with_keys(TRANSFORM_KEYS);
            self.check_predicate_of(prefix, &settings);
        }

        for (order, key) in (1..).zip(definition.keys()) {
            let info = KeyInfo::from_spec(key.facts());
            let name = key.facts().name;
            let info = if let Some(group) = &group {
                info.placed(group, order, "NONE", name)
            } else {
                info
            };
            self.infos
                .infos
                .entry(format!("{prefix}{name}"))
                .or_insert(info);
        }

        let problems = definition.problems(&settings);
        let has_valid_keys = problems.is_empty();

        // An alias may begin with another alias and a dot.
        let is_of_another = |key: &str| {
            parts.iter().any(|other| {
                other.prefix.len() > prefix.len()
                    && format!("{prefix}{key}").starts_with(&other.prefix)
            })
        };

        let is_known = |key: &str| {
            definition.has(key)
                || if group.is_some() {
                    key == "type"
                } else {
                    is_converter_setting(self.plugins, key)
                }
        };

        let owner = KeyOwner {
            config: self.config,
            prefix,
            class,
            definition: &definition,
        };
        let remarks: Vec<_> = settings
            .keys()
            .filter(|key| !is_known(key) && !is_of_another(key))
            .map(|key| owner.diagnose(key))
            .collect();
        remarks
            .into_iter()
            .for_each(|diagnostic| self.add_diagnostic(diagnostic));

        for ConfigProblem { key, message } in problems {
            // The message has to name the key as the user wrote it.
            let message = message.replacen(
                &format!("configuration {key}"),
                &format!("configuration {prefix}{key}"),
                1,
            );
            let message = message.replacen(
                &format!("configuration \"{key}"),
                &format!("configuration \"{prefix}{key}"),
                1,
            );
            self.add_error(&format!("{prefix}{key}"), message);
        }

        if has_valid_keys && let Err(error) = instantiate_plugin(part, self.config) {
            let blamed = find_key_for_error(&definition, &error.to_string(), group.is_some());
            let key =
                blamed.map_or_else(|| part.class_key.clone(), |name| format!("{prefix}{name}"));
            self.add_error(
                &key,
                error.context(prefix.trim_end_matches('.')).to_string(),
            );
        }
    }

    fn check_predicate_of(&mut self, prefix: &str, settings: &Properties) {
        let predicate = format!("{prefix}predicate");
        let negate = format!("{prefix}negate");
        match self.text(&predicate) {
            "" if settings
                .get("negate")
                .is_some_and(|negate| negate.trim().eq_ignore_ascii_case("true")) =>
            {
                let message = format!(
                    "Config '{negate}' was provided but there is no config '{predicate}' defining \
                     a predicate to be negated."
                );
                self.add_error(&negate, message);
            }
            // The transform would apply to all records, and `Filter` would drop them.
            "" if settings.contains_key("predicate") => {
                self.add_error(
                    &predicate,
                    format!(
                        "{predicate} is empty. Name a predicate, or remove the key to transform \
                         every record."
                    ),
                );
            }
            alias
                if !alias.is_empty()
                    && !list_values(self.config, "predicates").any(|listed| listed == alias) =>
            {
                self.add_error(
                    &predicate,
                    format!("{predicate} names {alias}, which predicates does not list."),
                );
            }
            _ => {}
        }
    }

    /// Diagnoses a key that no definition has and that belongs to no configured sub-plugin.
    fn check_undefined_key(&mut self, key: &str, ty: PluginType, owner: &KeyOwner<'_>) {
        let of_converter = CONVERTERS.iter().find_map(|(class, ty)| {
            Some((*class, *ty, key.strip_prefix(class)?.strip_prefix('.')?))
        });
        let of_alias = ["transforms", "predicates"].into_iter().find(|list| {
            key.strip_prefix(list)
                .is_some_and(|rest| rest.starts_with('.'))
        });
        let is_source = ty == PluginType::Source;

        let diagnostic =
            if is_override(key) || (is_source && TopicCreation::is_group_key(self.config, key)) {
                self.infos.infos.entry(key.to_owned()).or_default();
                return;
            } else if let Some((class_key, ty, setting)) = of_converter {
                if self.is_harmless(class_key, ty, setting) {
                    return;
                }
                Diagnostic::new(
                    Severity::Warning,
                    key,
                    format!("{key} has no effect unless the connector also sets {class_key}."),
                )
            } else if is_comment(key) {
                return;
            } else if key == RUNTIME_KEY {
                diagnose_runtime(self.text(key))
            } else if key == "topic.creation.enable" {
                if self
                    .text(key)
                    .eq_ignore_ascii_case(&self.worker.values().boolean(key).to_string())
                {
                    return;
                }
                Diagnostic::no_effect(key, "it is a key of the worker")
            } else if let Some(list) = of_alias
                .or((is_source && key.starts_with(topic_creation::PREFIX))
                    .then_some("topic.creation.groups"))
            {
                Diagnostic::new(
                    Severity::Warning,
                    key,
                    format!("{key} has no effect, because {list} does not list its alias."),
                )
            } else if is_source && key.starts_with("errors.deadletterqueue.") {
                Diagnostic::no_effect(key, "only a sink has a dead letter queue")
            } else if !is_source && key.starts_with(topic_creation::PREFIX) {
                Diagnostic::no_effect(key, "only a source creates topics")
            } else {
                owner.diagnose(key)
            };
        self.add_diagnostic(diagnostic);
    }

    /// Returns whether a connector's converter setting matches, or is irrelevant to, the worker's
    /// converter. Java silently ignores such settings, which confuses users.
    fn is_harmless(&self, class_key: &str, ty: PluginType, setting: &str) -> bool {
        let values = self.worker.values();
        let key = format!("{class_key}.{setting}");
        let definition = self
            .plugins
            .find(ty, values.string(class_key))
            .map(|plugin| (plugin.config_def)())
            .unwrap_or_default();
        let default = definition
            .keys()
            .iter()
            .find(|key| key.facts().name == setting)
            .and_then(|key| key.facts().default);
        let effective = values
            .originals()
            .get(&key)
            .map(|text| text.trim())
            .or(default);
        self.worker.like_kafka()
            || effective.is_some_and(|text| text.eq_ignore_ascii_case(self.text(&key)))
            || (!definition.has(setting) && is_converter_setting(self.plugins, setting))
    }

    fn check_sink(&mut self) {
        let topics = list_values(self.config, "topics").collect::<Vec<_>>();
        let regex = self.text("topics.regex");
        let dlq_topic = self.text("errors.deadletterqueue.topic.name");

        // Exactly one of the two must be set.
        if topics.is_empty() == regex.is_empty() {
            let both = "topics and topics.regex are mutually exclusive options, but both are set.";
            for key in ["topics", "topics.regex"] {
                self.add_error(
                    key,
                    if regex.is_empty() {
                        "Must configure one of topics or topics.regex"
                    } else {
                        both
                    },
                );
            }
        }

        if let Some(reason) = topics
            .iter()
            .find_map(|topic| topic_name::validate(topic).err())
        {
            self.add_error(
                "topics",
                format!("{reason}. A regular expression belongs in topics.regex."),
            );
        }

        if topics.contains(&dlq_topic) {
            let listed = format!("the list of topics ('topics=[{}]')", topics.join(", "));
            self.add_error(
                "topics",
                format!(
                    "The DLQ topic '{dlq_topic}' may not be included in {listed} consumed by the \
                     connector"
                ),
            );
        }

        if !dlq_topic.is_empty()
            && Pattern::whole(regex)
                .is_ok_and(|pattern| pattern.is_match(dlq_topic).unwrap_or(false))
        {
            let matched = format!("the regex for the topics ('topics.regex={regex}')");
            self.add_error(
                "topics.regex",
                format!(
                    "The DLQ topic '{dlq_topic}' may not be matched by {matched} consumed by the \
                     connector"
                ),
            );
        }

        let group = Clients {
            worker: self.worker,
            connector: self.config,
        }
        .group();

        if self.worker.mode() == Mode::Distributed
            && group == self.worker.values().string("group.id")
        {
            let key = if self.config.contains_key("consumer.override.group.id") {
                "consumer.override.group.id"
            } else {
                "name"
            };
            self.add_error(
                key,
                format!("Consumer group {group} conflicts with Connect worker group {group}"),
            );
        }
    }

    fn check_source(&mut self, plugin: &PluginSpec) {
        if let Err(problem) = TopicCreation::parse(self.config) {
            self.infos.add(problem);
        }

        let support_key = "exactly.once.support";
        let boundary_key = "transaction.boundary";
        let offsets_topic_key = "offsets.storage.topic";

        let is_required = self.text(support_key).eq_ignore_ascii_case("required");
        if is_required && !self.worker.exactly_once() {
            self.add_error(
                support_key,
                "This worker does not have exactly-once source support enabled.",
            );
        }

        if self.config.contains_key(offsets_topic_key) && !self.infos.has_error(offsets_topic_key) {
            let is_taken = |key| self.worker.values().string(key) == self.text(offsets_topic_key);
            if self.worker.mode() == Mode::Standalone {
                self.add_diagnostic(Diagnostic::no_effect(
                    offsets_topic_key,
                    "a standalone worker keeps offsets in a file",
                ));
            } else if ["config.storage.topic", "status.storage.topic"]
                .into_iter()
                .any(is_taken)
            {
                self.add_error(
                    offsets_topic_key,
                    format!(
                        "{offsets_topic_key} names a topic in which the workers keep other things."
                    ),
                );
            }
        }

        let (Factory::Source(make), Ok(config)) =
            (&plugin.factory, (plugin.config_def)().parse(self.config))
        else {
            return;
        };

        if is_required && !make().supports_exactly_once(&config) {
            self.add_error(
                support_key,
                "The connector does not support exactly-once semantics with the provided \
                 configuration.",
            );
        }

        if self.text(boundary_key).eq_ignore_ascii_case("connector")
            && !make().defines_transactions(&config)
        {
            let message = "The connector does not support connector-defined transaction boundaries \
                           with the given configuration. Please reconfigure it to use a different \
                           transaction boundary definition.";
            self.add_error(boundary_key, message);
        }
    }
}

/// Returns the key to attach a plugin error to: a key named in the message, or else the only
/// required key of a transform or predicate.
fn find_key_for_error(
    definition: &ConfigDef,
    message: &str,
    is_aliased: bool,
) -> Option<&'static str> {
    let keys = || definition.keys().iter().map(ConfigKey::facts);
    let is_named = |name: &str| {
        let forms = [
            format!("configuration {name}:"),
            format!("'{name}'"),
            format!("{name}: "),
        ];
        forms.iter().any(|form| message.contains(form))
            || (name.contains('.') && message.contains(name))
    };

    let named = keys()
        .map(|key| key.name)
        .filter(|name| is_named(name))
        .max_by_key(|name| name.len());
    let required: Vec<_> = keys()
        .filter(|key| key.required)
        .map(|key| key.name)
        .collect();
    named.or(required
        .first()
        .copied()
        .filter(|_| is_aliased && required.len() == 1))
}
