//! Decides whether a truncate may empty its table.
//!
//! Kafka orders records only within a partition. So a truncate is safe only if all the table's rows
//! come from the same partition and source table. A replay then also restores the later rows.
//!
//! A task cannot verify this, because it sees neither earlier records nor other tasks' records. So
//! the config must rule out other sources, or the user must declare the table single-source.
//!
//! Differs: Debezium always truncates, losing other partitions' newer rows and other sources' rows.

use std::collections::BTreeMap;

use ottla_connect_api::{Config, Context, Origin, Record, Result, Value};
use ottla_connector_datum::SHARED_TOPIC_HEADER;
use ottla_wire::common::pattern::Pattern;

use super::config::Settings;
use super::keys::{SINGLE_SOURCE, patterns};
use super::loss::Loss;
use super::naming::Naming;
use super::topics::{has_several_partitions, original};
use crate::database::Connection;
use crate::dialect::TableId;
use crate::driver::find_column;

/// Bounds memory when table names keep changing, as with daily tables.
pub(super) const MAX_TABLES: usize = 10_000;
/// The key field that `ByLogicalTableRouter` adds to distinguish merged tables.
const ROUTER_KEY_FIELD: &str = "__dbz__physicalTableIdentifier";

/// The origin of events: topic, connector, database, schema and table.
type EventSource<T> = [T; 5];

struct TableHistory {
    /// `None` if the table has several sources.
    feed: Option<EventSource<String>>,
    was_emptied: bool,
}

pub(super) struct Truncates {
    /// Transforms may route records from any topic to any table.
    has_transforms: bool,
    single_source: Vec<Pattern>,
    seen: BTreeMap<TableId, TableHistory>,
}

fn event_source<'a>(origin: &'a Origin, source: Option<&'a Value>) -> EventSource<&'a str> {
    let field = |name| {
        source
            .and_then(|source| source.get(name)?.as_str())
            .unwrap_or_default()
    };
    [
        origin.partition.topic.as_ref(),
        field("name"),
        field("db"),
        field("schema"),
        field("table"),
    ]
}

impl Truncates {
    pub(super) fn new(config: &Config) -> Truncates {
        let text = |key| original(config, key);
        Truncates {
            has_transforms: text("transforms").is_some(),
            single_source: text(SINGLE_SOURCE)
                .and_then(|list| patterns(list).ok())
                .unwrap_or_default(),
            seen: BTreeMap::new(),
        }
    }

    /// Records an event's source. Returns true if a second source first appears after a truncate.
    pub(super) fn see(&mut self, table: &TableId, origin: &Origin, source: Option<&Value>) -> bool {
        let feed = event_source(origin, source);
        if let Some(seen) = self.seen.get_mut(table) {
            // `feed` is cleared when a different source appears, so this is true at most once.
            return seen.feed.take_if(|known| *known != feed).is_some() && seen.was_emptied;
        } else if self.seen.len() < MAX_TABLES {
            self.seen.insert(
                table.clone(),
                TableHistory {
                    feed: Some(feed.map(str::to_owned)),
                    was_emptied: false,
                },
            );
        }
        false
    }

    pub(super) fn mark_truncated(&mut self, table: &TableId) {
        if let Some(seen) = self.seen.get_mut(table) {
            seen.was_emptied = true;
        }
    }

    /// Returns why a truncate must not be applied, or `None` if it is safe.
    pub(super) async fn skip_reason(
        &self,
        table: &TableId,
        settings: &Settings,
        origin: &Origin,
        source: Option<&Value>,
        may_be_merged: bool,
        context: &Context,
    ) -> Result<Option<Loss>> {
        let feed = event_source(origin, source);
        let topic = feed[0];
        if has_several_partitions(topic, context).await? {
            return Ok(Some(Loss::TruncateInPartitions));
        }
        let mut others = settings.subscription.topics(context).await?;
        others.retain(|other| other != topic);
        Ok(self.other_sources(table, &settings.naming, feed, &others, may_be_merged))
    }

    /// Returns why a truncate must be skipped, if the table may also hold another source's rows.
    /// `others` are the connector's other topics.
    fn other_sources(
        &self,
        table: &TableId,
        naming: &Naming,
        feed: EventSource<&str>,
        others: &[String],
        may_be_merged: bool,
    ) -> Option<Loss> {
        let name = table.to_string();
        let [topic, connector, database, schema, source_table] = feed;

        // If this source does not route, the names of its other topics give their `source` fields.
        let source_of = |other: &str| {
            let (namespace, table) = other
                .strip_prefix(connector)?
                .strip_prefix('.')?
                .split_once('.')?;
            let fields = [
                ("name", connector),
                (
                    "db",
                    if schema.is_empty() {
                        namespace
                    } else {
                        database
                    },
                ),
                ("schema", namespace),
                ("table", table),
            ];

            (!table.contains('.')).then(|| {
                Value::Map(
                    fields
                        .into_iter()
                        .map(|(name, text)| (name.into(), text.into()))
                        .collect(),
                )
            })
        };

        let table_of = |other: &String| naming.table_of(other, source_of(other).as_ref());

        // The topic with the source's own name has only schema changes.
        let topics_name_tables = !self.has_transforms
            && (!naming.uses_source
                || others
                    .iter()
                    .all(|other| other == connector || table_of(other).is_ok()));
        let leads_here = |other: &String| {
            table_of(other).is_ok_and(|table| table.to_string().eq_ignore_ascii_case(&name))
        };
        let has_several_feeds = self.seen.get(table).is_some_and(|seen| seen.feed.is_none());

        if has_several_feeds || (topics_name_tables && others.iter().any(leads_here)) {
            return Some(Loss::TruncateOfSharedTable);
        } else if self
            .single_source
            .iter()
            .any(|pattern| pattern.is_match(&name).unwrap_or(false))
        {
            return None;
        }

        let is_own_topic = topic
            == [
                connector,
                if schema.is_empty() { database } else { schema },
                source_table,
            ]
            .join(".");
        let is_alone = is_own_topic && !may_be_merged && (others.is_empty() || topics_name_tables);
        (!is_alone).then_some(Loss::TruncateOfUnknownSources)
    }
}

/// Returns whether the source may route other tables to the truncate's topic. Java's Debezium sets
/// no header for this, so its router is detected by the column that it adds.
pub(super) async fn may_be_merged(
    connection: &mut Connection,
    table: &TableId,
    truncate: &Record,
) -> Result<bool> {
    if truncate
        .headers
        .iter()
        .any(|header| header.key == SHARED_TOPIC_HEADER)
    {
        return Ok(true);
    }
    Ok(connection
        .describe(table)
        .await?
        .is_some_and(|table| find_column(&table.columns, ROUTER_KEY_FIELD).is_some()))
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::TopicPartition;

    use super::super::naming::Rule;
    use super::*;
    use crate::dialect::Dialect;

    fn truncates(keys: &str) -> Truncates {
        let has_transforms = keys == "transforms";
        let single_source = patterns(keys.strip_prefix("single=").unwrap_or("")).unwrap();
        Truncates {
            has_transforms,
            single_source,
            seen: BTreeMap::new(),
        }
    }

    #[test]
    fn a_table_is_truncated_only_if_known_to_have_one_source() {
        let shared = Some(Loss::TruncateOfSharedTable);
        let unknown = Some(Loss::TruncateOfUnknownSources);
        let cases = [
            ("copy", "", "shop.a.orders", "", None),
            ("copy", "transforms", "shop.a.orders", "", None),
            ("copy", "merged", "shop.a.orders", "", unknown),
            ("${topic}", "", "shop.a.orders", "shop.b.orders", None),
            ("${topic}", "", "shop.a.orders", "shop.a_orders", shared),
            ("orders", "", "shop.a.orders", "shop.a.items", shared),
            (
                "orders",
                "single=.*",
                "shop.a.orders",
                "shop.a.items",
                shared,
            ),
            ("${topic}", "", "orders", "", unknown),
            ("${topic}", "", "shop.a.orders_all", "", unknown),
            (
                "${topic}",
                "transforms",
                "shop.a.orders",
                "shop.a.items",
                unknown,
            ),
            (
                "${source.table}",
                "",
                "shop.a.orders",
                "shop,shop.a.items",
                None,
            ),
            (
                "${source.table}",
                "",
                "shop.a.orders",
                "shop.b.orders",
                shared,
            ),
            (
                "${source.table}",
                "",
                "shop.a.orders",
                "other.a.items",
                unknown,
            ),
            (
                "${source.table}",
                "",
                "shop.a.orders",
                "old_orders",
                unknown,
            ),
            (
                "${source.table}",
                "single=items",
                "shop.a.orders",
                "old_orders",
                unknown,
            ),
            (
                "${source.table}",
                "single=items, ord.*",
                "orders",
                "old_orders",
                None,
            ),
        ];

        let source = Value::Map(vec![("table".into(), "orders".into())]);
        for (format, keys, topic, other, expected) in cases {
            let naming = Naming::new(
                format,
                Rule::Debezium { keeps_dots: false },
                Dialect::Postgres,
                true,
            );
            let table = naming.table_of(topic, Some(&source)).unwrap();
            let others = Vec::from_iter(other.split_terminator(',').map(str::to_owned));
            let found = truncates(keys).other_sources(
                &table,
                &naming,
                [topic, "shop", "db", "a", "orders"],
                &others,
                keys == "merged",
            );
            assert_eq!(found, expected, "{format} {keys} {topic} {other}");
        }
    }

    #[test]
    fn a_second_source_blocks_truncates_and_is_reported_once_after_one() {
        let mut truncates = truncates("single=.*");
        let table = TableId::new(None, "t");
        let origin = |topic: &str| Origin::new(TopicPartition::new(topic, 0), 0);
        assert!(!truncates.see(&table, &origin("a"), None));
        truncates.mark_truncated(&table);
        assert_eq!(
            ["a", "b", "b"].map(|topic| truncates.see(&table, &origin(topic), None)),
            [false, true, false]
        );
        let naming = Naming::new(
            "t",
            Rule::Debezium { keeps_dots: false },
            Dialect::Postgres,
            true,
        );
        assert_eq!(
            truncates.other_sources(&table, &naming, ["a"; 5], &[], false),
            Some(Loss::TruncateOfSharedTable)
        );
    }
}
