//! Derives the target table name for a record.
//!
//! Source: `DefaultCollectionNamingStrategy`.
//!
//! Differs: a dot inside a `source` field's value is not treated as a name separator.

use ottla_connect_api::{ConnectError, Result, Value};

use crate::dialect::{Dialect, TableId};

const SOURCE: &str = "${source.";
/// `SOURCE` without its dot, so that the name is not split there.
const DOTLESS_SOURCE_PREFIX: &str = "${source:";

pub(super) enum Rule {
    Confluent {
        normalizes: bool,
        tables: Vec<(String, String)>,
    },
    Debezium {
        keeps_dots: bool,
    },
}

pub(super) struct Naming {
    format: String,
    rule: Rule,
    dialect: Dialect,
    folds_case: bool,
    /// Whether the table name depends on the event's `source` fields, not just on the topic.
    pub(super) uses_source: bool,
}

impl Naming {
    pub(super) fn new(format: &str, rule: Rule, dialect: Dialect, quotes: bool) -> Naming {
        let uses_source = matches!(rule, Rule::Debezium { .. }) && format.contains(SOURCE);
        Naming {
            format: format.to_owned(),
            rule,
            dialect,
            folds_case: !quotes && dialect == Dialect::Postgres,
            uses_source,
        }
    }

    /// Applies the database's case folding to a name, according to the quoting config.
    pub(super) fn fold_case(&self, name: &str) -> String {
        if self.folds_case {
            name.to_ascii_lowercase()
        } else {
            name.to_owned()
        }
    }

    pub(super) fn table_of(&self, topic: &str, source: Option<&Value>) -> Result<TableId> {
        let unusable = |reason| {
            ConnectError::config(format!("the topic {topic} has no usable table: {reason}"))
        };
        let parts = match &self.rule {
            Rule::Confluent { normalizes, tables } if tables.is_empty() => {
                let name = self.format.replace("${topic}", topic);
                let is_replaced =
                    |character: char| *normalizes && !character.is_ascii_alphanumeric();
                TableId::parse(&name.replace(is_replaced, "_"))
                    .parts()
                    .to_vec()
            }
            Rule::Confluent { tables, .. } => {
                let missing = || {
                    ConnectError::config(format!(
                        "topics.to.tables.mapping has no table for the topic {topic}"
                    ))
                };

                let (_, table) = tables
                    .iter()
                    .find(|(known, _)| known == topic)
                    .ok_or_else(missing)?;
                TableId::parse(table).parts().to_vec()
            }
            Rule::Debezium { keeps_dots } => {
                let topic = if *keeps_dots {
                    topic.to_owned()
                } else {
                    topic.replace('.', "_")
                };
                let pattern = TableId::parse(
                    &self
                        .format
                        .replace(SOURCE, DOTLESS_SOURCE_PREFIX)
                        .replace("${topic}", &topic),
                );
                pattern
                    .parts()
                    .iter()
                    .map(|part| substitute_source_fields(part, source))
                    .collect::<Result<_, _>>()
                    .map_err(unusable)?
            }
        };

        let id = TableId::from_parts(parts.iter().map(|part| self.fold_case(part)).collect());
        let max_parts = if self.dialect == Dialect::Postgres {
            3
        } else {
            2
        };
        if id.parts().len() > max_parts {
            return Err(unusable(format!(
                "{id} has too many parts.{}",
                self.advice_for_dots()
            )));
        }

        id.parts()
            .iter()
            .try_for_each(|part| self.dialect.check_name(part))
            .map_err(unusable)?;
        Ok(id)
    }

    /// Returns the hint shown when a topic name contains a dot.
    pub(super) fn advice_for_dots(&self) -> String {
        let keys = match self.rule {
            Rule::Confluent { .. } => "table.name.format or table.name.normalize",
            Rule::Debezium { .. } => "collection.name.format",
        };
        format!(
            " A dot in a table's name ends the name of its schema. Set {keys}, or rename the topic \
             with RegexRouter"
        )
    }
}

fn substitute_source_fields(part: &str, source: Option<&Value>) -> Result<String, String> {
    let mut name = String::new();
    let mut rest = part;
    while let Some((before, after)) = rest.split_once(DOTLESS_SOURCE_PREFIX) {
        let (field, after) = after
            .split_once('}')
            .ok_or("collection.name.format lacks a }")?;
        let source = source.ok_or_else(|| {
            format!("source.{field} needs whole change events, so remove ExtractNewRecordState")
        })?;
        let text = source
            .get(field)
            .and_then(Value::as_str)
            .ok_or_else(|| format!("its events have no text in source.{field}"))?;
        name.extend([before, text]);
        rest = after;
    }
    Ok(name + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debezium_naming_does_not_split_topics_or_fields_at_dots() {
        let source = Value::Map(vec![
            ("schema".into(), "My".into()),
            ("table".into(), "a.\"b".into()),
        ]);
        let name = |format, keeps_dots, quotes| {
            let naming = Naming::new(
                format,
                Rule::Debezium { keeps_dots },
                Dialect::Postgres,
                quotes,
            );
            naming
                .table_of("shop.Orders", Some(&source))
                .ok()
                .map(|id| id.parts().join("/"))
        };

        assert_eq!(
            name("${topic}", false, false).as_deref(),
            Some("shop_orders")
        );
        assert_eq!(name("${topic}", true, true).as_deref(), Some("shop/Orders"));
        assert_eq!(
            name("${source.schema}.x_${source.table}", false, true).as_deref(),
            Some("My/x_a.\"b")
        );
        assert_eq!(name("${source.db}", false, true), None);
    }
}
