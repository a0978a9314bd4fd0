//! The connector config keys that the worker reads, and their UI layout.
//!
//! Source: `ConnectorConfig`, `SinkConnectorConfig`, `SourceConnectorConfig`.

use ottla_connect_api::ConfigType::{Boolean, Class, Int, List, Long, Short, String as Text};
use ottla_connect_api::Importance::{High, Low};
use ottla_connect_api::{ConfigDef, ConfigKey, ConfigType};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_name;

use crate::plugins::{PLUGIN_VERSION, PluginType};

/// A key's UI layout: group, order in the group, width and display name.
#[derive(Clone, Copy)]
pub(super) struct UiLayout(
    pub(super) &'static str,
    pub(super) i32,
    pub(super) &'static str,
    pub(super) &'static str,
);

/// Set to `java` to run a new connector in Java even if a native implementation exists.
pub const RUNTIME_KEY: &str = "connector.runtime";

const ERROR_GROUP: &str = "Error Handling";
const EXACTLY_ONCE: &str = "Exactly Once Support";

const fn key(name: &'static str, ty: ConfigType, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, ty, doc)
}

pub(super) const fn plugin_version_key(name: &'static str) -> ConfigKey {
    key(name, Text, "The version of the plugin. There is only one.")
        .default(PLUGIN_VERSION)
        .check(check_version)
}

#[rustfmt::skip]
const COMMON_KEYS: &[(ConfigKey, UiLayout)] = &[
    (key("name", Text, "The connector's name, which is unique in the cluster.").required().check(check_name),
        UiLayout("Common", 1, "MEDIUM", "Connector name")),
    (key("connector.class", Text, "The connector's class, with or without its package.").required(),
        UiLayout("Common", 2, "LONG", "Connector class")),
    (plugin_version_key("connector.plugin.version"),
        UiLayout("Common", 3, "MEDIUM", "Connector version")),
    (key("tasks.max", Int, "The largest number of tasks.").default("1").between(1, 10_000).importance(High),
        UiLayout("Common", 4, "SHORT", "Tasks max")),
    (key("tasks.max.enforce", Boolean, "Whether a connector fails if it asks for more tasks.").default("true").importance(Low),
        UiLayout("Common", 5, "SHORT", "Enforce tasks max")),
    (key("key.converter", Class, "The converter of keys, in place of the worker's.").importance(Low),
        UiLayout("Common", 6, "SHORT", "Key converter class")),
    (plugin_version_key("key.converter.plugin.version").importance(Low),
        UiLayout("Common", 7, "SHORT", "Key converter version")),
    (key("value.converter", Class, "The converter of values, in place of the worker's.").importance(Low),
        UiLayout("Common", 8, "SHORT", "Value converter class")),
    (plugin_version_key("value.converter.plugin.version").importance(Low),
        UiLayout("Common", 9, "SHORT", "Value converter version")),
    (key("header.converter", Class, "The converter of headers, in place of the worker's.").importance(Low),
        UiLayout("Common", 10, "SHORT", "Header converter class")),
    (plugin_version_key("header.converter.plugin.version").importance(Low),
        UiLayout("Common", 11, "SHORT", "Header converter version")),
    (key("transforms", List, "The aliases of the transforms, in the order in which they apply.").default("").importance(Low),
        UiLayout("Transforms", 12, "LONG", "Transforms")),
    (key("predicates", List, "The aliases of the predicates that transforms use.").default("").importance(Low),
        UiLayout("Predicates", 13, "LONG", "Predicates")),
    (key("config.action.reload", Text, "What happens when a secret expires. Those of the built-in \
                                        providers never do.")
        .default("restart").one_of(&["none", "restart"]).importance(Low),
        UiLayout("Common", 14, "MEDIUM", "Reload Action")),
    (key("errors.retry.timeout", Long, "How many milliseconds a task tries a converter or \
                                        transform again. -1 is forever.").default("0"),
        UiLayout(ERROR_GROUP, 1, "MEDIUM", "Retry Timeout for Errors")),
    (key("errors.retry.delay.max.ms", Long, "The longest pause between two such calls.").default("60000").at_least(0),
        UiLayout(ERROR_GROUP, 2, "MEDIUM", "Maximum Delay Between Retries for Errors")),
    (key("errors.tolerance", Text, "Whether a bad record fails the task (none) or is skipped (all).").default("none").one_of(&["none", "all"]),
        UiLayout(ERROR_GROUP, 3, "SHORT", "Error Tolerance")),
    (key("errors.log.enable", Boolean, "Whether the log has a line for each bad record.").default("false"),
        UiLayout(ERROR_GROUP, 4, "SHORT", "Log Errors")),
    (key("errors.log.include.messages", Boolean, "Whether that line has a source's record, or where a sink's record is.").default("false"),
        UiLayout(ERROR_GROUP, 5, "SHORT", "Log Error Details")),
    (key("errors.restart.enable", Boolean, "Whether a failed connector or task restarts by itself. \
                                            The default is the worker's."),
        UiLayout(ERROR_GROUP, 9, "SHORT", "Restart After Failures")),
    (key("errors.restart.delay.max.ms", Long, "The longest pause before a restart. The default is the worker's."),
        UiLayout(ERROR_GROUP, 10, "MEDIUM", "Maximum Delay Before a Restart")),
];

#[rustfmt::skip]
const SINK_KEYS: &[(ConfigKey, UiLayout)] = &[
    (key("topics", List, "The topics to read.").default("").importance(High),
        UiLayout("Common", 4, "LONG", "Topics")),
    (key("topics.regex", Text, "A regular expression for the whole names of the topics to read.").default("").check(check_regex).importance(High),
        UiLayout("Common", 4, "LONG", "Topics regex")),
    (key("errors.deadletterqueue.topic.name", Text, "The topic that gets bad records.").default("").check(check_optional_topic),
        UiLayout(ERROR_GROUP, 6, "MEDIUM", "Dead Letter Queue Topic Name")),
    (key("errors.deadletterqueue.topic.replication.factor", Short, "Its replicas, if it is new and there are so many brokers.").default("3"),
        UiLayout(ERROR_GROUP, 7, "MEDIUM", "Dead Letter Queue Topic Replication Factor")),
    (key("errors.deadletterqueue.context.headers.enable", Boolean, "Whether its records get headers with their origin and the error.")
        .default("false"),
        UiLayout(ERROR_GROUP, 8, "MEDIUM", "Enable Error Context Headers")),
];

#[rustfmt::skip]
const SOURCE_KEYS: &[(ConfigKey, UiLayout)] = &[
    (key("topic.creation.groups", List, "The aliases of the groups of settings for new topics.").default("").importance(Low),
        UiLayout("Topic Creation", 1, "LONG", "Topic Creation Groups")),
    (key("exactly.once.support", Text, "Whether the config is refused unless each record is \
                                        written exactly once (required).")
        .default("requested").one_of(&["requested", "required"]),
        UiLayout(EXACTLY_ONCE, 2, "SHORT", "Exactly once support")),
    (key("transaction.boundary", Text, "When a transaction ends: after each poll, at an interval, \
                                        or when the connector says.")
        .default("poll").one_of(&["poll", "interval", "connector"]),
        UiLayout(EXACTLY_ONCE, 3, "SHORT", "Transaction Boundary")),
    (key("transaction.boundary.interval.ms", Long, "That interval. The default is the worker's offset.flush.interval.ms.").importance(Low),
        UiLayout(EXACTLY_ONCE, 4, "SHORT", "Transaction boundary interval")),
    (key("offsets.storage.topic", Text, "A topic of the connector's own for its offsets.").check(topic_name::validate).importance(Low),
        UiLayout("offsets.topic", 1, "LONG", "Offsets topic")),
];

/// Config keys common to all transforms.
pub(super) const TRANSFORM_KEYS: &[ConfigKey] = &[
    key(
        "predicate",
        Text,
        "The alias of the predicate that decides whether the transform applies.",
    ),
    key(
        "negate",
        Boolean,
        "Whether the transform applies where the predicate does not hold.",
    )
    .default("false"),
];

pub(super) fn keys(ty: PluginType) -> impl Iterator<Item = &'static (ConfigKey, UiLayout)> {
    COMMON_KEYS.iter().chain(if ty == PluginType::Sink {
        SINK_KEYS
    } else {
        SOURCE_KEYS
    })
}

pub(super) fn definition(ty: PluginType) -> ConfigDef {
    ConfigDef::new(&keys(ty).map(|(key, _)| key.clone()).collect::<Vec<_>>())
}

/// Returns whether the worker itself reads a key of a source's config.
pub fn is_source_key(key: &str) -> bool {
    let parts = [
        "transforms.",
        "predicates.",
        "topic.creation.",
        "key.converter.",
        "value.converter.",
        "header.converter.",
    ];
    keys(PluginType::Source).any(|(known, _)| known.facts().name == key)
        || parts.iter().any(|part| key.starts_with(part))
}

fn check_name(name: &str) -> Result<(), String> {
    match name {
        "" => Err("String may not be empty".to_owned()),
        _ if name.contains(char::is_control) => {
            Err("String may not contain control sequences".to_owned())
        }
        _ => Ok(()),
    }
}

pub(super) fn check_version(version: &str) -> Result<(), String> {
    match version.trim_matches(['[', ']']) {
        "" | PLUGIN_VERSION => Ok(()),
        _ => Err(format!(
            "ottla has only the version {PLUGIN_VERSION} of each plugin. Remove the key"
        )),
    }
}

fn check_regex(regex: &str) -> Result<(), String> {
    Pattern::whole(regex)
        .map(drop)
        .map_err(|error| format!("Invalid regex: {error}"))
}

fn check_optional_topic(name: &str) -> Result<(), String> {
    if name.is_empty() {
        Ok(())
    } else {
        topic_name::validate(name)
    }
}
