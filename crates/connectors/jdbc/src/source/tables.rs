//! Chooses the tables that the source reads.
//!
//! Source: `TableMonitorThread`.
//!
//! Differs: on MySQL, Java searches all databases. This source uses only the URL's database, unless
//! `catalog.pattern` or a table list specifies another.

use ottla_connect_api::{Config, ConfigProblem, ConnectError, Result};
use ottla_wire::common::pattern::Pattern;

use crate::database::table_kinds;
use crate::dialect::{Dialect, TableId};
use crate::driver::{TableEntry, TableKind};

pub(super) struct TableFilter {
    kinds: Vec<TableKind>,
    catalog: Option<Pattern>,
    schema: Option<Pattern>,
    whitelist: Vec<TableId>,
    blacklist: Vec<TableId>,
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
    qualifies: bool,
}

impl TableFilter {
    pub(super) fn new(config: &Config, dialect: Dialect) -> Result<TableFilter, ConfigProblem> {
        let pattern = |key: &str, text: &str| {
            Pattern::whole(text).map_err(|error| ConfigProblem::new(key, error.to_string()))
        };
        let like = |key| {
            config
                .optional(key)
                .map(|text| pattern(key, &like_as_regex(text)))
                .transpose()
        };
        let patterns = |key| {
            config
                .list(key)
                .iter()
                .map(|text| pattern(key, text))
                .collect::<Result<Vec<_>, _>>()
        };

        let names = |key| {
            config
                .list(key)
                .iter()
                .map(|text| TableId::parse(text))
                .collect()
        };

        Ok(TableFilter {
            kinds: table_kinds(config)?,
            // As in Java, ignore the pattern if the database has no catalogs or schemas.
            catalog: like("catalog.pattern")?.filter(|_| dialect != Dialect::Sqlite),
            schema: like("schema.pattern")?.filter(|_| dialect == Dialect::Postgres),
            whitelist: names("table.whitelist"),
            blacklist: names("table.blacklist"),
            included: patterns("table.include.list")?,
            excluded: patterns("table.exclude.list")?,
            qualifies: config.boolean("table.names.qualify"),
        })
    }

    /// Returns the tables to read, and the names in `table.whitelist` that are not among them.
    pub(super) fn choose(
        &self,
        mut entries: Vec<TableEntry>,
    ) -> Result<(Vec<TableId>, Vec<String>)> {
        entries.retain(|entry| self.takes(entry));
        let missing = self
            .whitelist
            .iter()
            .filter(|name| !entries.iter().any(|entry| matches_table(name, entry)))
            .map(TableId::to_string)
            .collect();

        let mut ids: Vec<TableId> = entries
            .into_iter()
            .map(|entry| {
                if self.qualifies {
                    entry.id
                } else {
                    TableId::new(None, entry.id.name())
                }
            })
            .collect();
        ids.sort_by(|one, other| (one.name(), one).cmp(&(other.name(), other)));
        ids.dedup();

        match ids.windows(2).find(|pair| pair[0].name() == pair[1].name()) {
            Some(pair) => Err(ConnectError::failed(format!(
                "the tables {} and {} would share a topic; name one of them in table.whitelist, or \
                 set schema.pattern",
                pair[0], pair[1]
            ))),
            None => Ok((ids, missing)),
        }
    }

    /// Returns whether a table passes all filters.
    fn takes(&self, entry: &TableEntry) -> bool {
        let is_match = |pattern: &Pattern, text: &str| pattern.is_match(text).unwrap_or(false);
        let matches_entry = |pattern: &Pattern| {
            is_match(pattern, &entry.id.to_string())
                || is_match(pattern, &format!("{}.{}", entry.catalog, entry.id))
        };
        let is_near = !entry.is_elsewhere || self.catalog.is_some();
        let is_listed = self
            .whitelist
            .iter()
            .any(|name| matches_table(name, entry) && (is_near || name.qualifier().is_some()));
        let is_wanted = is_listed
            || self.included.iter().any(matches_entry)
            || is_near && self.whitelist.is_empty() && self.included.is_empty();

        is_wanted
            && self.kinds.contains(&entry.kind)
            && self
                .catalog
                .as_ref()
                .is_none_or(|pattern| is_match(pattern, &entry.catalog))
            && self
                .schema
                .as_ref()
                .is_none_or(|pattern| is_match(pattern, entry.id.qualifier().unwrap_or_default()))
            && !self.blacklist.iter().any(|name| matches_table(name, entry))
            && !self.excluded.iter().any(matches_entry)
    }
}

fn matches_table(name: &TableId, entry: &TableEntry) -> bool {
    let own = entry.id.parts();
    own.ends_with(name.parts())
        || name.parts().split_first() == Some((&entry.catalog, own))
        || name.to_string() == entry.id.name()
}

fn like_as_regex(like: &str) -> String {
    let literal = |character: char| format!("\\x{{{:x}}}", u32::from(character));
    let mut regex = String::new();
    let mut characters = like.chars();
    while let Some(character) = characters.next() {
        regex += &match character {
            '%' => ".*".to_owned(),
            '_' => ".".to_owned(),
            '\\' => literal(characters.next().unwrap_or('\\')),
            _ => literal(character),
        };
    }
    regex
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::config_def;

    fn selected_tables(dialect: Dialect, key: &str, value: &str) -> Result<String> {
        let properties = [("connection.url", "-"), ("mode", "bulk"), (key, value)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()));

        let entry = |name| {
            let id = TableId::parse(name);
            let catalog = if dialect == Dialect::Mysql {
                id.qualifier().unwrap()
            } else {
                "db"
            }
            .to_owned();
            TableEntry {
                is_elsewhere: catalog == "old",
                id,
                kind: TableKind::Table,
                catalog,
            }
        };

        let filter = TableFilter::new(&config_def().parse(&properties.into())?, dialect).unwrap();
        let (ids, missing) = filter.choose(
            ["shop.orders", "shop.users", "old.orders"]
                .map(entry)
                .into(),
        )?;
        Ok(ids
            .iter()
            .map(TableId::to_string)
            .chain(missing.iter().map(|name| format!("!{name}")))
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn lists_and_patterns_choose_tables() {
        let postgres = |key, value| selected_tables(Dialect::Postgres, key, value);
        assert_eq!(
            postgres("table.whitelist", "users,db.old.orders,gone").unwrap(),
            "old.orders shop.users !gone"
        );
        assert_eq!(
            postgres("schema.pattern", "s_o%").unwrap(),
            "shop.orders shop.users"
        );
        assert_eq!(
            postgres("table.exclude.list", ".*orders").unwrap(),
            "shop.users"
        );
        assert!(
            postgres("table.whitelist", "orders")
                .unwrap_err()
                .to_string()
                .contains("old.orders and shop.orders would share")
        );
    }

    #[test]
    fn another_database_is_read_only_if_it_is_named() {
        assert_eq!(
            selected_tables(Dialect::Mysql, "table.whitelist", "orders").unwrap(),
            "shop.orders"
        );
        assert_eq!(
            selected_tables(Dialect::Mysql, "table.whitelist", "old.orders").unwrap(),
            "old.orders"
        );
        assert_eq!(
            selected_tables(Dialect::Mysql, "catalog.pattern", "old").unwrap(),
            "old.orders"
        );
    }
}
