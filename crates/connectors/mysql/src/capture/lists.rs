//! The table include and exclude lists, as stored in the schema history.
//!
//! A task compares them with its own to detect added tables, whose older rows have no events.

use ottla_connect_api::{Config, ConnectError, Result};
use ottla_connector_capture::{Patterns, TableId};
use serde_json::Value;

const KEYS: [&str; 4] = [
    "database.include.list",
    "database.exclude.list",
    "table.include.list",
    "table.exclude.list",
];

/// The values of [`KEYS`].
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableLists([String; 4]);

impl TableLists {
    pub(super) fn from_config(config: &Config) -> TableLists {
        TableLists(KEYS.map(|key| config.string(key).to_owned()))
    }

    pub(super) fn parse(json: &Value) -> Option<TableLists> {
        json.is_object()
            .then(|| TableLists(KEYS.map(|key| json[key].as_str().unwrap_or_default().to_owned())))
    }

    pub(super) fn to_json(&self) -> Value {
        KEYS.into_iter().zip(self.0.clone()).collect()
    }

    /// Returns those of `tables` that these lists do not capture.
    pub(super) fn excluded_tables(&self, tables: Vec<TableId>) -> Result<Vec<TableId>> {
        let lists = self
            .0
            .iter()
            .map(|list| Patterns::parse(list).map_err(ConnectError::config))
            .collect::<Result<Vec<_>>>()?;
        // The lists are two include and exclude pairs: for databases, and then for tables.
        let admits = |pair: &[Patterns], name: &str| {
            Result::Ok((pair[0].is_empty() || pair[0].matches(name)?) && !pair[1].matches(name)?)
        };
        let mut excluded_tables = Vec::new();
        for table in tables {
            if !admits(&lists[..2], &table.namespace)? || !admits(&lists[2..], &table.to_string())?
            {
                excluded_tables.push(table);
            }
        }
        Ok(excluded_tables)
    }
}
