//! The JDBC source's config keys.

use std::time::Duration;

use jiff::tz::TimeZone;
use ottla_connect_api::ConfigType::{Boolean, Int, List, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigProblem};
use ottla_wire::common::pattern::Pattern;

use crate::database::{self, Database};
use crate::dialect::Dialect;

const KEYS: &[ConfigKey] = &[
    ConfigKey::new("mode", Text, "How a poll finds the rows to read.")
        .required()
        .one_of(&[
            "bulk",
            "incrementing",
            "timestamp",
            "timestamp+incrementing",
        ]),
    ConfigKey::new(
        "topic.prefix",
        Text,
        "What stands before a table's name in its topic. For a query it is the topic.",
    )
    .default(""),
    ConfigKey::new(
        "incrementing.column.name",
        Text,
        "A column that grows with each row. The default is the table's automatic one.",
    )
    .default(""),
    ConfigKey::new(
        "incrementing.column.mapping",
        List,
        "The incrementing column of each table, as REGEX:COLUMN.",
    )
    .default(""),
    ConfigKey::new(
        "incrementing.initial",
        Long,
        "The value after which the first poll starts.",
    ),
    ConfigKey::new(
        "timestamp.column.name",
        List,
        "Columns with the time of a row's last change. The first that is not null counts.",
    )
    .default(""),
    ConfigKey::new(
        "timestamp.columns.mapping",
        List,
        "The timestamp columns of each table, as REGEX:[COLUMN|COLUMN].",
    )
    .default(""),
    ConfigKey::new(
        "timestamp.initial",
        Long,
        "The milliseconds since the epoch at which the first poll starts, or -1 for now.",
    ),
    ConfigKey::new(
        "timestamp.initial.ms",
        Long,
        "The same as timestamp.initial.",
    ),
    ConfigKey::new(
        "timestamp.delay.interval.ms",
        Long,
        "How old a timestamp must be, so that earlier transactions have ended.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "validate.non.null",
        Boolean,
        "Whether a table is refused if the columns of the mode may be null.",
    )
    .default("true"),
    ConfigKey::new("query", Text, "A query to read instead of tables.").default(""),
    ConfigKey::new(
        "query.masked",
        Password,
        "The same as query, but never shown.",
    ),
    ConfigKey::new("query.suffix", Text, "SQL to append to each query.").default(""),
    ConfigKey::new(
        "table.whitelist",
        List,
        "The names of the tables to read. The default is all.",
    )
    .default(""),
    ConfigKey::new("table.blacklist", List, "The names of tables to leave out.").default(""),
    ConfigKey::new(
        "table.include.list",
        List,
        "Regular expressions for the qualified names of the tables to read.",
    )
    .default(""),
    ConfigKey::new(
        "table.exclude.list",
        List,
        "Regular expressions for the qualified names of tables to leave out.",
    )
    .default(""),
    ConfigKey::new(
        "catalog.pattern",
        Text,
        "The databases to search for tables, as a pattern of LIKE.",
    ),
    ConfigKey::new(
        "schema.pattern",
        Text,
        "The schemas of PostgreSQL to search for tables, as a pattern of LIKE.",
    ),
    ConfigKey::new("table.types", List, "The kinds of table to read.").default("TABLE"),
    ConfigKey::new(
        "table.names.qualify",
        Boolean,
        "Whether queries and offsets name a table with its schema.",
    )
    .default("true"),
    ConfigKey::new(
        "table.poll.interval.ms",
        Long,
        "How often the connector looks for new tables.",
    )
    .default("60000")
    .at_least(1),
    ConfigKey::new(
        "poll.interval.ms",
        Int,
        "The wait between two polls of a table.",
    )
    .default("5000")
    .at_least(0),
    ConfigKey::new("batch.max.rows", Int, "The most rows in a batch.")
        .default("1000")
        .at_least(1),
    ConfigKey::new(
        "numeric.mapping",
        Text,
        "Which decimal columns become integers or floats.",
    )
    .one_of(&[
        "none",
        "precision_only",
        "best_fit",
        "best_fit_eager_double",
    ]),
    ConfigKey::new(
        "numeric.precision.mapping",
        Boolean,
        "True is the same as numeric.mapping=precision_only.",
    )
    .default("false"),
    ConfigKey::new(
        "timestamp.granularity",
        Text,
        "What a timestamp column becomes.",
    )
    .default("connect_logical")
    .one_of(&[
        "connect_logical",
        "micros_long",
        "micros_string",
        "micros_iso_datetime_string",
        "nanos_long",
        "nanos_string",
        "nanos_iso_datetime_string",
    ]),
    ConfigKey::new(
        "transaction.isolation.mode",
        Text,
        "The isolation level of the queries.",
    )
    .default("DEFAULT")
    .one_of(&[
        "DEFAULT",
        "READ_UNCOMMITTED",
        "READ_COMMITTED",
        "REPEATABLE_READ",
        "SERIALIZABLE",
    ]),
    ConfigKey::new(
        "query.retry.attempts",
        Int,
        "How often a task repeats a query while the database is busy, or -1 for no limit.",
    )
    .default("-1"),
    ConfigKey::new(
        "query.timeout.ms",
        Int,
        "The longest wait for the next row.",
    )
    .default("300000")
    .at_least(1),
];

pub(crate) fn config_def() -> ConfigDef {
    database::config_def(KEYS)
}

/// The incrementing or timestamp columns configured for each table.
pub(super) struct ColumnChoice {
    key: &'static str,
    everywhere: Vec<String>,
    by_table: Vec<(Pattern, Vec<String>)>,
}

impl ColumnChoice {
    /// Parses the `REGEX:COLUMN` entries of `key`. Several columns are written as `[A|B]`.
    fn new(
        config: &Config,
        everywhere: Vec<String>,
        key: &'static str,
    ) -> Result<ColumnChoice, ConfigProblem> {
        let entry = |text: &String| {
            let (tables, columns) = text
                .rsplit_once(':')
                .ok_or_else(|| ConfigProblem::new(key, format!("write {text} as REGEX:COLUMN")))?;
            let columns = columns
                .trim()
                .trim_matches(['[', ']'])
                .split('|')
                .map(|name| name.trim().to_owned())
                .collect();
            Ok((
                Pattern::whole(tables.trim())
                    .map_err(|error| ConfigProblem::new(key, error.to_string()))?,
                columns,
            ))
        };

        Ok(ColumnChoice {
            key,
            everywhere,
            by_table: config
                .list(key)
                .iter()
                .map(entry)
                .collect::<Result<_, _>>()?,
        })
    }

    fn is_empty(&self) -> bool {
        self.everywhere.is_empty() && self.by_table.is_empty()
    }

    pub(super) fn of(&self, table: &str) -> Result<&[String], String> {
        match self
            .by_table
            .iter()
            .find(|(pattern, _)| pattern.is_match(table).unwrap_or(false))
        {
            Some((_, columns)) => Ok(columns),
            None if self.everywhere.is_empty() && !self.by_table.is_empty() => {
                Err(format!("no entry of {} matches the table", self.key))
            }
            None => Ok(&self.everywhere),
        }
    }
}

pub(super) struct Settings {
    pub(super) dialect: Dialect,
    pub(super) zone: TimeZone,
    pub(super) topic_prefix: String,
    pub(super) query: Option<String>,
    pub(super) is_masked: bool,
    pub(super) suffix: String,
    /// `None` if the mode has no such column.
    pub(super) incrementing: Option<ColumnChoice>,
    pub(super) timestamps: Option<ColumnChoice>,
    pub(super) first_id: Option<i64>,
    pub(super) first_ms: Option<i64>,
    pub(super) delay: Duration,
    pub(super) refuses_nulls: bool,
    pub(super) interval: Duration,
    pub(super) batch_rows: usize,
    pub(super) numeric_mapping: String,
    pub(super) granularity: String,
    pub(super) isolation: Option<String>,
    pub(super) retries: Option<usize>,
}

impl Settings {
    pub(super) fn new(config: &Config, database: &Database) -> Result<Settings, ConfigProblem> {
        let mode = config.string("mode");
        let dialect = database.dialect();
        let named = config
            .optional("incrementing.column.name")
            .map(str::to_owned)
            .into_iter()
            .collect();
        let incrementing = mode.contains("incrementing").then_some(ColumnChoice::new(
            config,
            named,
            "incrementing.column.mapping",
        )?);
        let named = config.list("timestamp.column.name").to_vec();
        let timestamps = mode.contains("timestamp").then_some(ColumnChoice::new(
            config,
            named,
            "timestamp.columns.mapping",
        )?);

        let query = config.optional("query").or(config.optional("query.masked"));
        let suffix = config.string("query.suffix");
        let has_limit = suffix
            .split_whitespace()
            .any(|word| ["limit", "fetch"].contains(&word.to_ascii_lowercase().as_str()));
        let lists = [
            "table.whitelist",
            "table.blacklist",
            "table.include.list",
            "table.exclude.list",
        ];

        let rules = [
            (
                timestamps.as_ref().is_some_and(ColumnChoice::is_empty),
                "timestamp.column.name",
                "this mode needs a timestamp column",
            ),
            (
                query.is_some() && incrementing.as_ref().is_some_and(ColumnChoice::is_empty),
                "incrementing.column.name",
                "a query in this mode needs the name of its incrementing column",
            ),
            (
                query.is_some() && config.optional("topic.prefix").is_none(),
                "topic.prefix",
                "a query needs this key as its topic",
            ),
            (
                query.is_some() && lists.iter().any(|key| !config.list(key).is_empty()),
                "query",
                "set either a query or lists of tables",
            ),
            (
                mode == "timestamp" && has_limit,
                "query.suffix",
                "a limit would lose rows that have the timestamp of the last one; use \
                 mode=timestamp+incrementing",
            ),
            (
                dialect == Dialect::Sqlite
                    && timestamps.is_some()
                    && database.zone != TimeZone::UTC,
                "db.timezone",
                "this mode needs UTC, in which SQLite compares times",
            ),
        ];
        if let Some((_, key, message)) = rules.into_iter().find(|(is_broken, ..)| *is_broken) {
            return Err(ConfigProblem::new(key, message));
        }

        let older_mapping = if config.boolean("numeric.precision.mapping") {
            "precision_only"
        } else {
            "none"
        };

        Ok(Settings {
            dialect,
            zone: database.zone.clone(),
            topic_prefix: config.string("topic.prefix").to_owned(),
            query: query.map(|query| query.trim_end_matches([';', ' ', '\n']).to_owned()),
            is_masked: config.optional("query").is_none() && query.is_some(),
            suffix: suffix.to_owned(),
            incrementing,
            timestamps,
            first_id: config.optional_integer("incrementing.initial"),
            first_ms: config
                .optional_integer("timestamp.initial")
                .or(config.optional_integer("timestamp.initial.ms")),
            delay: config.millis("timestamp.delay.interval.ms"),
            refuses_nulls: config.boolean("validate.non.null"),
            interval: config.millis("poll.interval.ms"),
            batch_rows: config.count("batch.max.rows"),
            numeric_mapping: config
                .optional("numeric.mapping")
                .unwrap_or(older_mapping)
                .to_owned(),
            granularity: config.string("timestamp.granularity").to_owned(),
            isolation: Some(
                config
                    .string("transaction.isolation.mode")
                    .replace('_', " "),
            )
            .filter(|level| level != "DEFAULT"),
            retries: usize::try_from(config.integer("query.retry.attempts")).ok(),
        })
    }

    pub(super) fn is_bulk(&self) -> bool {
        self.incrementing.is_none() && self.timestamps.is_none()
    }
}
