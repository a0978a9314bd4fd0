//! Filters tables and columns with include and exclude lists of regular expressions.
//!
//! Source: `RelationalTableFilters`, `Predicates`, `Key`.

use std::fmt::{self, Display};

use ottla_connect_api::{Config, ConnectError, Result};
use ottla_wire::common::escape;
use ottla_wire::common::pattern::Pattern;

/// A table in PostgreSQL's schema or MySQL's database. It is shown as `namespace.name`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TableId {
    pub namespace: String,
    pub name: String,
}

impl TableId {
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> TableId {
        TableId {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace, self.name)
    }
}

/// Case-insensitive regular expressions that must match the whole name.
#[derive(Clone, Debug, Default)]
pub struct Patterns(Vec<Pattern>);

impl Patterns {
    /// Splits a comma-separated list of regular expressions. A backslash escapes a comma.
    pub fn expressions(list: &str) -> Vec<String> {
        let mut expressions = vec![String::new()];
        let mut characters = list.chars();
        while let (Some(character), Some(last)) = (characters.next(), expressions.last_mut()) {
            match character {
                ',' => expressions.push(String::new()),
                '\\' => match characters.next() {
                    Some(',') => last.push(','),
                    next => last.extend(['\\'].into_iter().chain(next)),
                },
                _ => last.push(character),
            }
        }
        expressions
            .iter()
            .map(|expression| expression.trim())
            .filter(|expression| !expression.is_empty())
            .map(str::to_owned)
            .collect()
    }

    pub fn parse(list: &str) -> Result<Patterns, String> {
        let compile = |expression: String| {
            Pattern::whole(&format!("(?iu){expression}"))
                .map_err(|error| format!("{expression}: {error}"))
        };
        Patterns::expressions(list)
            .into_iter()
            .map(compile)
            .collect::<Result<_, _>>()
            .map(Patterns)
    }

    /// Parses the pattern list in `key`, which need not be a defined config key.
    pub fn from_config(config: &Config, key: &str) -> Result<Patterns> {
        Patterns::parse(config.originals().get(key).map_or("", String::as_str))
            .map_err(|error| ConnectError::config(error).context(key))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, name: &str) -> Result<bool> {
        Ok(self.position(name)?.is_some())
    }

    fn position(&self, name: &str) -> Result<Option<usize>> {
        for (index, pattern) in self.0.iter().enumerate() {
            if pattern.is_match(name).map_err(|error| {
                ConnectError::config(format!("a list's regular expression {error}"))
            })? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    pub fn check(list: &str) -> Result<(), String> {
        Patterns::parse(list).map(drop)
    }
}

/// The two keys `WHAT.include.list` and `WHAT.exclude.list`.
#[derive(Clone, Debug)]
pub struct IncludeExcludeList {
    include: Patterns,
    exclude: Patterns,
}

impl IncludeExcludeList {
    pub fn from_config(config: &Config, what: &str) -> Result<IncludeExcludeList> {
        let list = |kind| Patterns::from_config(config, &format!("{what}.{kind}.list"));
        Ok(IncludeExcludeList {
            include: list("include")?,
            exclude: list("exclude")?,
        })
    }

    pub fn includes(&self, name: &str) -> Result<bool> {
        Ok((self.include.is_empty() || self.include.matches(name)?)
            && !self.exclude.matches(name)?)
    }
}

/// Selects the captured tables. The connector itself excludes system tables.
#[derive(Clone, Debug)]
pub struct Filter {
    namespaces: IncludeExcludeList,
    tables: IncludeExcludeList,
    snapshot: Patterns,
    /// The signal table, which is captured regardless of the include and exclude lists.
    signals: Option<TableId>,
    /// The snapshot query overrides, by unquoted table name.
    queries: Vec<(String, String)>,
}

impl Filter {
    /// `namespace` is `schema` or `database`, as in `schema.include.list`.
    pub fn new(config: &Config, namespace: &str) -> Result<Filter> {
        let snapshot = Patterns::from_config(config, "snapshot.include.collection.list")?;
        let queries = config.with_prefix("snapshot.select.statement.overrides.");
        let queries = queries
            .into_iter()
            .map(|(table, query)| (strip_quotes(&table), query))
            .collect();
        let namespaces = IncludeExcludeList::from_config(config, namespace)?;
        let tables = IncludeExcludeList::from_config(config, "table")?;
        Ok(Filter {
            namespaces,
            tables,
            snapshot,
            signals: signal_table(config),
            queries,
        })
    }

    pub fn query_override(&self, table: &TableId) -> Option<&str> {
        let name = table.to_string();
        self.queries
            .iter()
            .find(|(listed, _)| *listed == name)
            .map(|(_, query)| query.as_str())
    }

    /// Reports query overrides that match no captured table. A near match is an error, because the
    /// snapshot would publish the rows that the query was meant to exclude.
    pub fn check_queries(&self, captured: &[&TableId], mut warn: impl FnMut(&str)) -> Result<()> {
        for (listed, _) in self
            .queries
            .iter()
            .filter(|(listed, _)| captured.iter().all(|table| table.to_string() != *listed))
        {
            let problem = format!("snapshot.select.statement.overrides has {listed}");
            let lower = listed.to_lowercase();
            let is_near = |table: &TableId| {
                lower == table.name.to_lowercase()
                    || format!(".{lower}").ends_with(&format!(".{table}").to_lowercase())
            };

            match captured
                .iter()
                .find(|table| is_near(table) && self.query_override(table).is_none())
            {
                Some(table) => {
                    return Err(ConnectError::config(escape::line(&format!(
                        "{problem}: write the table's name as {table}"
                    ))));
                }
                None => warn(&escape::line(&format!(
                    "{problem}, which is not a captured table, so its query has no effect"
                ))),
            }
        }

        Ok(())
    }

    pub fn includes_namespace(&self, namespace: &str) -> Result<bool> {
        Ok(self.namespaces.includes(namespace)?
            || self
                .signals
                .as_ref()
                .is_some_and(|signals| signals.namespace.eq_ignore_ascii_case(namespace)))
    }

    pub fn includes(&self, table: &TableId) -> Result<bool> {
        let has_signals = self
            .signals
            .as_ref()
            .is_some_and(|signals| signals.to_string().eq_ignore_ascii_case(&table.to_string()));
        Ok(has_signals
            || self.namespaces.includes(&table.namespace)?
                && self.tables.includes(&table.to_string())?)
    }

    /// Returns a table's index in `table.include.list`, which is the snapshot order.
    pub fn rank(&self, table: &TableId) -> Result<usize> {
        Ok(self
            .tables
            .include
            .position(&table.to_string())?
            .unwrap_or(0))
    }

    pub fn snapshots(&self, table: &TableId) -> Result<bool> {
        Ok(self.includes(table)?
            && (self.snapshot.is_empty() || self.snapshot.matches(&table.to_string())?))
    }
}

pub(crate) fn signal_table(config: &Config) -> Option<TableId> {
    let is_enabled = config
        .list("signal.enabled.channels")
        .iter()
        .any(|channel| channel == "source");
    let name = strip_quotes(
        config
            .optional("signal.data.collection")
            .filter(|_| is_enabled)?,
    );
    name.split_once('.')
        .map(|(namespace, name)| TableId::new(namespace, name))
}

/// Unquotes each part of a qualified name. A doubled quote is an escaped quote.
///
/// Source: `TableIdParser`.
pub(crate) fn strip_quotes(name: &str) -> String {
    let mut plain = String::new();
    let mut open_quote = None;
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        match open_quote {
            None if "\"'`".contains(character) && (plain.is_empty() || plain.ends_with('.')) => {
                open_quote = Some(character)
            }
            Some(mark) if character == mark && characters.next_if_eq(&mark).is_none() => {
                open_quote = None
            }
            _ => plain.push(character),
        }
    }
    plain
}

/// A column in `message.key.columns`.
pub(crate) struct KeyColumn {
    pub(crate) tables: Patterns,
    /// The column name as written in the config.
    pub(crate) name: String,
    pub(crate) qualified: Patterns,
}

/// Reads `message.key.columns`, in the order of the key's fields.
pub(crate) fn key_columns(text: &str) -> Result<Vec<KeyColumn>, String> {
    let mut all = Vec::new();
    for entry in text
        .split(';')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
    {
        let (table, columns) = entry
            .split_once(':')
            .ok_or_else(|| format!("{entry} does not have the form TABLE:COLUMN,COLUMN"))?;
        for column in columns.split(',') {
            let qualified =
                Patterns::parse(&format!("(?:{})\\.(?:{})", table.trim(), column.trim()))?;
            all.push(KeyColumn {
                tables: Patterns::parse(table)?,
                name: column.trim().to_owned(),
                qualified,
            });
        }
    }

    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_overrides_accept_quoted_table_names() {
        let names = [r#"public."Orders""#, "`shop`.`a``b`", "shop.it's"].map(strip_quotes);
        assert_eq!(names, ["public.Orders", "shop.a`b", "shop.it's"]);
    }

    #[test]
    fn a_list_matches_whole_names_in_any_case() {
        let list = Patterns::parse(r"public.Orders, shop\.a{1\,2} ,").unwrap();
        let matches = ["public.orders", "public.orders_2", "shop.aa", "shopXa", ""]
            .map(|name| list.matches(name).unwrap());
        assert_eq!(matches, [true, false, true, false, false]);
        assert!(Patterns::parse("*.orders").is_err());
    }
}
