//! The properties of a server and of a session.

use std::sync::Arc;

use ottla_sql_formats::Format;
use ottla_sql_functions::Budget;
use ottla_sql_language::{SqlError, SqlResult};

use crate::command::{Command, QueryStartParams};
use crate::property_map::Properties;

const STREAMS_PREFIX: &str = "ksql.streams.";
const FUNCTION_PROPERTIES: [&str; 2] = [
    "ksql.functions.collect_list.limit",
    "ksql.functions.collect_set.limit",
];
pub(crate) const OFFSET_RESET: &str = "auto.offset.reset";
pub(crate) const GUARANTEE: &str = "processing.guarantee";
pub(crate) const EXACTLY_ONCE: &str = "exactly_once_v2";
const COMMIT_INTERVAL: &str = "commit.interval.ms";

/// ksqlDB's overrides of the Streams defaults.
const STREAMS_DEFAULTS: [(&str, &str); 3] = [
    (COMMIT_INTERVAL, "2000"),
    (GUARANTEE, "at_least_once"),
    ("statestore.cache.max.bytes", "10000000"),
];
/// Short, because pull queries see only committed rows. An idle query does not commit.
const PERSISTENT_COMMIT_INTERVAL: &str = "100";

#[derive(Clone, Copy, PartialEq)]
enum PropertyType {
    Flag,
    Text,
    Format,
    Count,
}

#[derive(Clone, Copy, PartialEq)]
enum PropertyScope {
    /// Can be set only in the server config.
    Server,
    /// Affects only the handling of the current request.
    Request,
    /// Affects a source or persistent query, so its value is stored in the command.
    Plan,
}

#[derive(Clone, Copy)]
pub(crate) struct Property {
    pub(crate) name: &'static str,
    default: Option<&'static str>,
    kind: PropertyType,
    reach: PropertyScope,
}

macro_rules! properties {
    ($($constant:ident: $name:literal, $default:expr, $kind:ident, $reach:ident;)*) => {
        $(pub(crate) const $constant: Property = Property {
            name: $name,
            default: $default,
            kind: PropertyType::$kind,
            reach: PropertyScope::$reach,
        };)*
        const ALL: &[Property] = &[$($constant),*];
    };
}

properties! {
    CASTS_KEEP_NULLS: "ksql.cast.strings.preserve.nulls", Some("true"), Flag, Plan;
    OR_REPLACE: "ksql.create.or.replace.enabled", Some("true"), Flag, Request;
    INHERIT_REPLICAS: "ksql.create.topic.inherit.source.replicas.enabled", Some("true"), Flag, Request;
    FAIL_ON_MISMATCH: "ksql.fail.on.schema.mismatch", Some("true"), Flag, Plan;
    FAIL_ON_PRODUCTION: "ksql.fail.on.production.error", Some("true"), Flag, Plan;
    FAIL_ON_UNREADABLE: "ksql.fail.on.deserialization.error", Some("false"), Flag, Plan;
    HEADERS: "ksql.headers.columns.enabled", Some("true"), Flag, Request;
    INSERT_VALUES: "ksql.insert.into.values.enabled", Some("true"), Flag, Server;
    JSON_SCHEMAS: "ksql.json_sr.converter.deserializer.enabled", Some("true"), Flag, Plan;
    LAMBDAS: "ksql.lambdas.enabled", Some("true"), Flag, Request;
    NESTED_ERRORS: "ksql.nested.error.set.null", Some("true"), Flag, Plan;
    NEW_PLANNER: "ksql.new.query.planner.enabled", Some("false"), Flag, Plan;
    TOPIC_PREFIX: "ksql.output.topic.name.prefix", Some(""), Text, Plan;
    KEY_FORMAT: "ksql.persistence.default.format.key", Some("KAFKA"), Format, Plan;
    VALUE_FORMAT: "ksql.persistence.default.format.value", None, Format, Plan;
    WRAP_SINGLES: "ksql.persistence.wrap.single.values", None, Flag, Plan;
    PERSISTENT_PREFIX: "ksql.persistent.prefix", Some("query_"), Text, Server;
    PULL_QUERIES: "ksql.pull.queries.enable", Some("true"), Flag, Server;
    QUERY_LIMIT: "ksql.query.persistent.active.limit", Some("2147483647"), Count, Server;
    PULL_INTERPRETER: "ksql.query.pull.interpreter.enabled", Some("true"), Flag, Request;
    PULL_LIMIT: "ksql.query.pull.limit.clause.enabled", Some("true"), Flag, Request;
    RANGE_SCANS: "ksql.query.pull.range.scan.enabled", Some("true"), Flag, Request;
    STREAM_PULLS: "ksql.query.pull.stream.enabled", Some("true"), Flag, Request;
    TABLE_SCANS: "ksql.query.pull.table.scan.enabled", Some("true"), Flag, Request;
    SCALABLE_PUSH: "ksql.query.push.v2.enabled", Some("false"), Flag, Request;
    READ_ONLY_TOPICS: "ksql.readonly.topics", Some(SYSTEM_TOPICS), Text, Server;
    SERVICE_ID: "ksql.service.id", Some("default_"), Text, Server;
    SOURCE_TABLES: "ksql.source.table.materialization.enabled", Some("true"), Flag, Server;
    SUPPRESS: "ksql.suppress.enabled", Some("true"), Flag, Plan;
    THROW_ON_TIMESTAMP: "ksql.timestamp.throw.on.invalid", Some("false"), Flag, Plan;
}

/// The property that a query's error names if it has stopped at a record of a changed schema.
pub const SCHEMA_MISMATCH_KEY: &str = FAIL_ON_MISMATCH.name;

/// The topics of the brokers, the registry, Connect and this server, as regular expressions.
pub const SYSTEM_TOPICS: &str = "_confluent.*,__confluent.*,_schemas,__consumer_offsets,\
    __transaction_state,__share_group_state,\
                             connect-configs,connect-offsets,connect-status,connect-statuses,\
                             ottla-connect-configs,ottla-connect-offsets,ottla-connect-status";

/// The engine's own properties with their defaults, for `SHOW PROPERTIES`.
pub fn default_properties() -> Vec<(&'static str, Option<&'static str>)> {
    ALL.iter()
        .map(|property| (property.name, property.default))
        .collect()
}

/// Rejects an invalid value, or a property that sessions may not set.
pub fn check_property(name: &str, value: &str) -> SqlResult<()> {
    if let Some(property) = find(name) {
        if property.reach == PropertyScope::Server {
            return Err(SqlError::new(format!(
                "Cannot override property '{name}': it belongs in the server's properties."
            )));
        }
        return property.check(value);
    }
    if FUNCTION_PROPERTIES.contains(&name) {
        return ottla_sql_functions::Settings::from_properties([(name, value)]).map(drop);
    }
    match streams_name(name) {
        Some(name) => crate::streams_properties::check(name, value),
        None => Err(SqlError::new(format!(
            "Not recognizable as ksql, streams, consumer, or producer property: '{name}'"
        ))),
    }
}

/// Returns a property's canonical name, or `None` if a session may not set it.
pub fn session_property(name: &str) -> Option<&str> {
    match find(name) {
        Some(property) => (property.reach != PropertyScope::Server).then_some(name),
        None if FUNCTION_PROPERTIES.contains(&name) => Some(name),
        None => streams_name(name)
            .filter(|name| crate::streams_properties::is_known(name))
            .map(crate::streams_properties::strip_client_prefix),
    }
}

fn find(name: &str) -> Option<&'static Property> {
    ALL.iter().find(|property| property.name == name)
}

/// Maps a session property, with or without prefix, to its Streams config name.
fn streams_name(name: &str) -> Option<&str> {
    let name = name
        .strip_prefix(STREAMS_PREFIX)
        .or(Some(name).filter(|name| !name.starts_with("ksql.")))?;
    Some(match name {
        "consumer.auto.offset.reset" => OFFSET_RESET,
        "cache.max.bytes.buffering" => "statestore.cache.max.bytes",
        other => other,
    })
}

impl Property {
    fn check(&self, value: &str) -> SqlResult<()> {
        let expected = match self.kind {
            PropertyType::Flag if parse_bool(value).is_none() => {
                "Expected value to be either true or false"
            }
            PropertyType::Count if value.trim().parse::<u32>().is_err() => {
                "Not a number of type INT"
            }
            PropertyType::Format => return Format::from_name(value.trim()).map(drop),
            _ => return Ok(()),
        };
        Err(SqlError::new(format!(
            "Invalid value {value} for configuration {}: {expected}",
            self.name
        )))
    }
}

pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    [("true", true), ("false", false)]
        .into_iter()
        .find(|(word, _)| text.trim().eq_ignore_ascii_case(word))
        .map(|(_, value)| value)
}

/// The effective settings for one statement.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    own: Properties,
    streams: Properties,
    pub(crate) functions: ottla_sql_functions::Settings,
    /// The memory budget for persistent queries. Client queries use the budget in `functions`.
    pub(crate) stored_budget: Arc<Budget>,
    /// Set only when a command is replayed.
    pub(crate) start: Option<QueryStartParams>,
}

impl Settings {
    pub(crate) fn from_server_properties(properties: &Properties) -> SqlResult<Settings> {
        let is_ours = |name: &str| {
            name.starts_with("ksql.")
                || streams_name(name).is_some_and(crate::streams_properties::is_known)
        };
        let settings =
            Settings::default().with(properties.iter().filter(|(name, _)| is_ours(name)))?;
        // Validate here, because this value is never passed to Streams.
        settings.streams.get(OFFSET_RESET).map_or(Ok(()), |reset| {
            crate::streams_properties::check(OFFSET_RESET, reset)
        })?;
        Ok(settings)
    }

    pub(crate) fn with_session(&self, session: &Properties) -> SqlResult<Settings> {
        self.clone().with(session.iter().filter(|(name, _)| {
            find(name).is_none_or(|property| property.reach != PropertyScope::Server)
        }))
    }

    /// Returns the settings for replaying a command: its stored ones, plus server settings that do
    /// not affect plans.
    pub(crate) fn replay_settings(&self, command: &Command) -> SqlResult<Settings> {
        let overrides = command
            .overrides
            .iter()
            .filter(|(name, _)| streams_name(name).is_some());
        let mut settings = Settings {
            streams: self.streams.clone(),
            start: command.start.clone(),
            ..Settings::default()
        };
        settings.functions.budget = Arc::clone(&self.stored_budget);
        settings.with(overrides.chain(&command.settings))
    }

    /// Returns the settings to store in a command. Defaults are included, so that it means the same
    /// on any server and release.
    pub(crate) fn kept(&self) -> Properties {
        let plan_properties = ALL
            .iter()
            .filter(|property| property.reach == PropertyScope::Plan)
            .chain([&SERVICE_ID, &PERSISTENT_PREFIX]);
        let plan_properties = plan_properties.filter_map(|property| {
            Some((property.name.to_owned(), self.text(*property)?.to_owned()))
        });
        plan_properties
            .chain(
                self.own
                    .iter()
                    .filter(|(name, _)| FUNCTION_PROPERTIES.contains(&name.as_str()))
                    .map(|(name, value)| (name.clone(), value.clone())),
            )
            .collect()
    }

    /// Returns these settings overridden by `properties`. Names that are not recognized are
    /// ignored.
    fn with<'a>(
        mut self,
        properties: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> SqlResult<Settings> {
        for (name, value) in properties {
            if let Some(name) = streams_name(name) {
                let is_case_insensitive = crate::streams_properties::is_known(name);
                self.streams.insert(
                    name.to_owned(),
                    if is_case_insensitive {
                        value.trim().to_ascii_lowercase()
                    } else {
                        value.clone()
                    },
                );
            } else if find(name).is_some() || FUNCTION_PROPERTIES.contains(&name.as_str()) {
                find(name).map_or(Ok(()), |property| property.check(value))?;
                self.own.insert(name.clone(), value.clone());
            }
        }

        let budget = Arc::clone(&self.functions.budget);
        self.functions = ottla_sql_functions::Settings::from_properties(
            self.own
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        )?;
        self.functions.budget = budget;
        Ok(self)
    }

    pub(crate) fn text(&self, property: Property) -> Option<&str> {
        self.own
            .get(property.name)
            .map(|value| value.trim())
            .or(property.default)
    }

    pub(crate) fn flag(&self, property: Property) -> Option<bool> {
        self.text(property).and_then(parse_bool)
    }

    pub(crate) fn is_on(&self, property: Property) -> bool {
        self.flag(property) == Some(true)
    }

    pub(crate) fn format(&self, property: Property) -> Option<Format> {
        Format::from_name(self.text(property)?).ok()
    }

    /// The key format to use when the source has no key.
    pub(crate) fn key_format(&self) -> Format {
        self.format(KEY_FORMAT).unwrap_or(Format::Kafka)
    }

    /// Returns a query's Streams config. By default, undeserializable records are skipped.
    pub(crate) fn streams_config(&self, reads_from_beginning: bool) -> Properties {
        let mut properties: Properties = STREAMS_DEFAULTS
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        properties.extend(self.streams.clone());

        for (handler, switch) in [
            ("deserialization.exception.handler", FAIL_ON_UNREADABLE),
            ("production.exception.handler", FAIL_ON_PRODUCTION),
        ] {
            properties
                .entry(handler.to_owned())
                .or_insert_with(|| if self.is_on(switch) { "fail" } else { "resume" }.to_owned());
        }

        properties.insert(
            OFFSET_RESET.to_owned(),
            if reads_from_beginning {
                "earliest"
            } else {
                "latest"
            }
            .to_owned(),
        );

        properties
    }

    /// Like [`Settings::streams_config`], plus the defaults for persistent queries.
    pub(crate) fn persistent_config(&self, reads_from_beginning: bool) -> Properties {
        let mut properties = self.streams_config(reads_from_beginning);
        if !self.sets(COMMIT_INTERVAL) {
            properties.insert(
                COMMIT_INTERVAL.to_owned(),
                PERSISTENT_COMMIT_INTERVAL.to_owned(),
            );
        }
        if !self.sets(GUARANTEE)
            && self
                .start
                .as_ref()
                .is_some_and(|start| start.is_exactly_once)
        {
            properties.insert(GUARANTEE.to_owned(), EXACTLY_ONCE.to_owned());
        }
        properties
    }

    /// Whether the server or session explicitly sets this Streams property.
    pub(crate) fn sets(&self, name: &str) -> bool {
        self.streams.contains_key(name)
    }

    /// Whether `max.task.idle.ms` makes a task wait for an empty input.
    pub(crate) fn waits_for_inputs(&self) -> bool {
        self.streams
            .get("max.task.idle.ms")
            .is_some_and(|text| text.trim().parse().is_ok_and(|ms: i64| ms > 0))
    }

    /// Whether to read from the earliest offset. If `None`, the source kind decides.
    pub(crate) fn starts_at_beginning(&self) -> Option<bool> {
        self.streams
            .get(OFFSET_RESET)
            .map(|reset| reset.trim().eq_ignore_ascii_case("earliest"))
    }
}
