//! Parses `post.processors`, which selects the values of a change to re-read from its table.
//!
//! Source: `PostProcessorRegistryServiceProvider`, `ReselectColumnsPostProcessor`.
//!
//! Differs: keys without the `post.processors.` prefix must use the alias `reselector` from
//! Debezium's manual, because a connector must declare its key prefixes in advance.

use ottla_connect_api::ConfigType::{Boolean, Class, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigProblem, Properties, Result};

use crate::filter::{Patterns, TableId};

pub(crate) const PREFIX: &str = "post.processors.";
/// The key prefix used by Debezium 2.
pub(crate) const OLD_PREFIX: &str = "reselector.";

const CLASS: &str = "io.debezium.processors.reselect.ReselectColumnsPostProcessor";
const INCLUDE: &str = "reselect.columns.include.list";
const EXCLUDE: &str = "reselect.columns.exclude.list";
const RESELECT_NULLS_KEY: &str = "reselect.null.values";

const KEYS: &[ConfigKey] = &[
    ConfigKey::new("type", Class, "The class.")
        .required()
        .one_of(&[CLASS]),
    ConfigKey::new(
        INCLUDE,
        Text,
        "Regular expressions for the columns to read, as SCHEMA.TABLE:COLUMN.",
    )
    .check(Patterns::check),
    ConfigKey::new(
        EXCLUDE,
        Text,
        "Regular expressions for the columns not to read.",
    )
    .check(Patterns::check),
    ConfigKey::new(
        "reselect.unavailable.values",
        Boolean,
        "Reads the values that the log lacks.",
    )
    .default("true"),
    ConfigKey::new(
        RESELECT_NULLS_KEY,
        Boolean,
        "Reads the values that are null in the log.",
    )
    .default("true"),
    ConfigKey::new(
        "reselect.use.event.key",
        Boolean,
        "Finds the row by the record's key.",
    )
    .default("false"),
    ConfigKey::new(
        "reselect.error.handling.mode",
        Text,
        "What a row does that cannot be read.",
    )
    .default("warn")
    .one_of(&["warn", "fail"]),
];

/// The conditions under which a column's value is re-read from the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reselect {
    pub if_unavailable: bool,
    pub if_null: bool,
    pub uses_event_key: bool,
    /// Whether the task fails if the row cannot be read.
    pub is_strict: bool,
}

#[derive(Clone, Debug)]
struct Processor {
    include: Patterns,
    exclude: Patterns,
    reselect: Reselect,
}

#[derive(Clone, Debug)]
pub struct Reselectors(Vec<Processor>);

impl Reselectors {
    pub fn from_config(config: &Config) -> Result<Reselectors, ConfigProblem> {
        let prefixes: Vec<String> = config
            .list("post.processors")
            .iter()
            .map(|alias| prefix_of(config, alias))
            .collect();
        let is_stray = |key: &&String| {
            (key.starts_with(PREFIX) || key.starts_with(OLD_PREFIX))
                && !prefixes.iter().any(|prefix| key.starts_with(prefix))
        };

        if let Some(key) = config.originals().keys().find(is_stray) {
            let advice = format!(
                "List its alias in post.processors, and begin all keys of that alias with \
                 {PREFIX}ALIAS."
            );
            return Err(ConfigProblem::new(
                key,
                format!("{key} has no effect. {advice}"),
            ));
        }

        prefixes
            .iter()
            .map(|prefix| Processor::new(prefix, &config.with_prefix(prefix)))
            .collect::<Result<_, _>>()
            .map(Reselectors)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the combined settings of all processors for a column.
    pub fn column(&self, table: &TableId, column: &str) -> Result<Reselect> {
        let mut all = Reselect::default();
        for Processor {
            include,
            exclude,
            reselect,
        } in &self.0
        {
            let name = format!("{table}:{column}");
            if (include.is_empty() || include.matches(&name)?) && !exclude.matches(&name)? {
                all.if_unavailable |= reselect.if_unavailable;
                all.if_null |= reselect.if_null;
                all.uses_event_key |= reselect.uses_event_key;
                all.is_strict |= reselect.is_strict;
            }
        }
        Ok(all)
    }

    /// Returns the config errors for a connector whose log is complete and that never reselects.
    pub fn problems_without_lookups(config: &Config) -> Vec<ConfigProblem> {
        let keys = config
            .list("post.processors")
            .iter()
            .map(|alias| prefix_of(config, alias) + RESELECT_NULLS_KEY);
        let is_on = |key: &String| {
            config
                .originals()
                .get(key)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        let problem = |key: String| {
            ConfigProblem::new(
                &key,
                format!("The log has every value, so a null is the row's own. Remove {key}."),
            )
        };
        keys.filter(is_on).map(problem).collect()
    }
}

fn prefix_of(config: &Config, alias: &str) -> String {
    let old = format!("{alias}.");
    if old == OLD_PREFIX && config.is_set(&format!("{old}type")) {
        old
    } else {
        format!("{PREFIX}{old}")
    }
}

impl Processor {
    fn new(prefix: &str, settings: &Properties) -> Result<Processor, ConfigProblem> {
        let definition = ConfigDef::new(KEYS);
        let problem = |key: &str, message: String| {
            ConfigProblem::new(
                format!("{prefix}{key}"),
                format!("After {prefix}: {message}"),
            )
        };
        let unknown = settings
            .keys()
            .filter(|key| !definition.has(key))
            .map(|key| definition.unknown(key));

        if let Some(ConfigProblem { key, message }) = definition
            .problems(settings)
            .into_iter()
            .chain(unknown)
            .next()
        {
            return Err(problem(&key, message));
        }

        let config = definition
            .parse(settings)
            .map_err(|error| problem("type", error.to_string()))?;
        let list =
            |key| Patterns::parse(config.string(key)).map_err(|message| problem(key, message));
        let include = list(INCLUDE)?;
        let exclude = list(EXCLUDE)?;

        if !include.is_empty() && !exclude.is_empty() {
            return Err(problem(
                EXCLUDE,
                format!("Set either {INCLUDE} or {EXCLUDE}, not both."),
            ));
        }

        let reselect = Reselect {
            if_unavailable: config.boolean("reselect.unavailable.values"),
            if_null: config.boolean(RESELECT_NULLS_KEY),
            uses_event_key: config.boolean("reselect.use.event.key"),
            is_strict: config.string("reselect.error.handling.mode") == "fail",
        };
        Ok(Processor {
            include,
            exclude,
            reselect,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(keys: &str) -> Config {
        let lines = format!(
            "topic.prefix=p database.hostname=h database.user=u {}",
            keys.replace("CLASS", CLASS)
        );
        let pairs = lines
            .split_whitespace()
            .filter_map(|line| line.split_once('='));
        let own = [ConfigKey::new(
            "post.processors",
            ottla_connect_api::ConfigType::List,
            "",
        )];
        ConfigDef::new(&own)
            .parse(
                &pairs
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
            )
            .unwrap()
    }

    #[test]
    fn old_and_new_key_prefixes_select_columns() {
        for (alias, prefix) in [
            ("r", "post.processors.r."),
            ("reselector", "reselector."),
            ("reselector", "post.processors.reselector."),
        ] {
            let keys = format!(
                "post.processors={alias} {prefix}type=CLASS {prefix}{INCLUDE}=s.t:a.* {prefix}{RESELECT_NULLS_KEY}=false"
            );
            let all = Reselectors::from_config(&config(&keys)).unwrap();
            let of = |column| all.column(&TableId::new("s", "t"), column).unwrap();
            assert_eq!(
                [of("ab"), of("b")],
                [
                    Reselect {
                        if_unavailable: true,
                        ..Reselect::default()
                    },
                    Reselect::default()
                ]
            );
        }
    }

    #[test]
    fn a_key_that_would_do_nothing_is_refused() {
        let listed = "post.processors=r post.processors.r.type=CLASS";
        let cases = [
            ("post.processors=r".to_owned(), "post.processors.r.type"),
            (
                "post.processors=r post.processors.r.type=com.example.Own".to_owned(),
                "post.processors.r.type",
            ),
            ("reselector.type=CLASS".to_owned(), "reselector.type"),
            (
                format!("{listed} post.processors.r.reselect.typo=1"),
                "post.processors.r.reselect.typo",
            ),
            (
                format!("{listed} post.processors.r.{INCLUDE}=a post.processors.r.{EXCLUDE}=b"),
                "post.processors.r.reselect.columns.exclude.list",
            ),
        ];

        for (keys, key) in cases {
            assert_eq!(
                Reselectors::from_config(&config(&keys)).unwrap_err().key,
                key
            );
        }

        assert_eq!(Reselectors::problems_without_lookups(&config(listed)), []);
        assert_eq!(
            Reselectors::problems_without_lookups(&config(&format!(
                "{listed} post.processors.r.{RESELECT_NULLS_KEY}=true"
            )))
            .len(),
            1
        );
    }
}
