//! Finds the captured tables that a request or a signal names.

use std::collections::HashSet;

use ottla_connect_api::SnapshotRequest;
use ottla_wire::common::pattern::Pattern;

use super::queue::{Condition, Job, SnapshotCommand};
use crate::filter::{TableId, strip_quotes};

const MAX_LISTED_TABLES: usize = 20;

pub struct CapturedTable {
    pub id: TableId,
    /// The tables under which this table's changes are streamed: itself, its partitions, or their
    /// root.
    pub parts: Vec<TableId>,
    /// Whether the change stream includes this table.
    pub is_streamed: bool,
}

/// A table name in a signal: either a literal, optionally quoted name or a regular expression.
pub(super) struct TableNamePattern {
    plain: String,
    pattern: Option<Pattern>,
}

impl TableNamePattern {
    pub(super) fn new(text: &str) -> TableNamePattern {
        TableNamePattern {
            plain: strip_quotes(text),
            pattern: Pattern::whole(&format!("(?iu){text}")).ok(),
        }
    }

    pub(super) fn is_exactly(&self, table: &str) -> bool {
        self.plain == table
    }

    pub(super) fn matches(&self, table: &str) -> bool {
        self.is_exactly(table)
            || self
                .pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(table).unwrap_or(false))
    }
}

/// The jobs that a snapshot command resolves to, and the unreadable tables with reasons.
#[derive(Default)]
pub(super) struct ResolvedJobs {
    pub(super) jobs: Vec<Job>,
    pub(super) failures: Vec<(SnapshotRequest, String)>,
}

/// Turns a command into one job per matching table, and a failure per name that cannot be used.
pub(super) fn resolve(order: &SnapshotCommand, captured: &[CapturedTable]) -> ResolvedJobs {
    let tables: Vec<(String, &CapturedTable)> = captured
        .iter()
        .map(|table| (table.id.to_string(), table))
        .collect();
    let conditions: Vec<(TableNamePattern, &Condition)> = order
        .conditions
        .iter()
        .map(|condition| (TableNamePattern::new(&condition.tables), condition))
        .collect();
    let stopped: Vec<TableNamePattern> = order
        .stopped
        .iter()
        .map(|name| TableNamePattern::new(name))
        .collect();
    let mut resolved = ResolvedJobs::default();

    let mut taken = HashSet::new();
    let mut matched_names = Vec::new();

    let mut numbers = 1..;
    let mut request = |table: &str| {
        let id = if order.is_signal {
            format!("{}-{:04}", order.id, numbers.next().unwrap_or(0))
        } else {
            order.id.clone()
        };
        SnapshotRequest {
            id,
            table: table.to_owned(),
        }
    };

    for wanted in &order.names {
        let found = find(wanted, order.is_signal, &tables).unwrap_or_else(|problem| {
            resolved.failures.push((request(wanted), problem));
            Vec::new()
        });
        for (name, table) in found {
            matched_names.push(name);

            // An expression may match a table and its partitions.
            let parts = table.parts.iter().filter(|part| taken.insert(*part));
            let parts: Vec<_> = parts
                .map(|part| (part.namespace.clone(), part.name.clone()))
                .collect();
            if parts.is_empty() {
                continue;
            }

            let request = request(if order.is_signal { name } else { wanted });
            if stopped.iter().any(|stop| stop.matches(name)) {
                resolved
                    .failures
                    .push((request, "a signal has stopped it".to_owned()));
                continue;
            }

            let condition = conditions
                .iter()
                .find(|(tables, _)| tables.matches(name))
                .map(|(_, condition)| condition.filter.clone());
            let id = request.id;
            let name = request.table;
            let surrogate_key = order.surrogate_key.clone();

            resolved.jobs.push(Job {
                id,
                name,
                parts,
                condition,
                surrogate_key,
                ..Job::default()
            });
        }
    }

    // Reject a condition that matches no table, or the snapshot would emit unfiltered rows.
    if let Some((_, unmatched)) = conditions
        .iter()
        .find(|(tables, _)| !matched_names.iter().any(|name| tables.matches(name)))
    {
        let problem = format!(
            "the signal has a condition for {}, which is none of its tables: use the qualified \
             name",
            unmatched.tables
        );
        resolved.failures.extend(
            resolved
                .jobs
                .drain(..)
                .map(|job| (job.request(), problem.clone())),
        );
    }

    resolved
}

type NamedTable<'a> = (String, &'a CapturedTable);

/// Finds tables by qualified name. Failing that, a signal's name is a pattern, and a request's is a
/// bare table name that must be unique.
fn find<'a, 'b>(
    wanted: &str,
    is_signal: bool,
    tables: &'a [NamedTable<'b>],
) -> Result<Vec<&'a NamedTable<'b>>, String> {
    let matching = |test: &dyn Fn(&NamedTable<'b>) -> bool| {
        tables
            .iter()
            .filter(|table| test(table))
            .collect::<Vec<_>>()
    };
    let plain = strip_quotes(wanted);
    let mut found = matching(&|(name, _)| name == wanted || *name == plain);

    if found.is_empty() && is_signal {
        let pattern = TableNamePattern::new(wanted);
        found = matching(&|(name, _)| pattern.matches(name));
    } else if found.is_empty() {
        found = matching(&|(_, table)| table.id.name == wanted);
    }

    if found.len() > 1 && !is_signal {
        return Err(format!(
            "several captured tables have that name: write {}",
            format_table_list(&found)
        ));
    }

    if !found.is_empty() {
        return Ok(found);
    }

    let bare = plain.rsplit('.').next().unwrap_or_default().to_lowercase();
    let mut others = matching(&|_| true);
    // List similar names first.
    others.sort_by_key(|(name, _)| !name.to_lowercase().contains(&bare));
    Err(match others.is_empty() {
        true => "the connector captures no table: check table.include.list".to_owned(),
        false => format!(
            "no captured table has that name: add it to table.include.list, or choose among {}",
            format_table_list(&others)
        ),
    })
}

fn format_table_list(tables: &[&NamedTable<'_>]) -> String {
    let names = tables
        .iter()
        .take(MAX_LISTED_TABLES)
        .map(|(name, _)| name.as_str())
        .collect::<Vec<_>>()
        .join(", ");
    if tables.len() > MAX_LISTED_TABLES {
        format!("{names} and {} more", tables.len() - MAX_LISTED_TABLES)
    } else {
        names
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::JsonMap;

    use super::super::queue::Queue;
    use super::*;

    /// Formats each resolved job as its tables and condition, and each failure as its reason.
    fn describe_resolution(order: &SnapshotCommand) -> Vec<String> {
        let id = |name: &str| {
            name.split_once('.')
                .map(|(namespace, name)| TableId::new(namespace, name))
                .unwrap()
        };
        let tables = [
            ("a.t", "a.t"),
            ("b.t", "b.t"),
            ("a.log", "a.log1 a.log2"),
            ("a.log1", "a.log1"),
            ("a.log2", "a.log2"),
        ];

        let readable = |(name, parts): (&str, &str)| CapturedTable {
            id: id(name),
            parts: parts.split(' ').map(id).collect(),
            is_streamed: true,
        };
        let ResolvedJobs { jobs, failures } = resolve(order, &tables.map(readable));
        let parts = |job: &Job| {
            job.parts
                .iter()
                .map(|(namespace, name)| format!("{namespace}.{name}"))
                .collect::<Vec<_>>()
                .join("+")
        };

        let jobs = jobs
            .iter()
            .map(|job| parts(job) + job.condition.as_deref().unwrap_or(""));
        jobs.chain(failures.into_iter().map(|(_, reason)| reason))
            .collect()
    }

    fn snapshot_command(names: &[&str], is_signal: bool) -> SnapshotCommand {
        SnapshotCommand {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            is_signal,
            ..SnapshotCommand::default()
        }
    }

    #[test]
    fn a_request_matches_one_table_by_literal_name() {
        assert_eq!(
            describe_resolution(&snapshot_command(&["b.t"], false)),
            ["b.t"]
        );
        assert_eq!(
            describe_resolution(&snapshot_command(&["log"], false)),
            ["a.log1+a.log2"]
        );
        assert_eq!(
            describe_resolution(&snapshot_command(&["t"], false)),
            ["several captured tables have that name: write a.t, b.t"]
        );
        assert!(
            describe_resolution(&snapshot_command(&["a.*"], false))[0]
                .starts_with("no captured table")
        );
        assert!(
            describe_resolution(&snapshot_command(&["c.LOG2"], false))[0]
                .ends_with("choose among a.log2, a.t, b.t, a.log, a.log1")
        );
    }

    #[test]
    fn a_signal_reads_each_table_once_and_never_without_its_condition() {
        let mut signal = snapshot_command(&["a.*", r#""b"."t""#], true);
        assert_eq!(
            describe_resolution(&signal),
            ["a.t", "a.log1+a.log2", "b.t"]
        );

        signal.conditions.push(Condition {
            tables: "B.T".to_owned(),
            filter: " if".to_owned(),
        });
        signal.stopped.push("a.log.*".to_owned());
        assert_eq!(
            describe_resolution(&signal),
            ["a.t", "b.t if", "a signal has stopped it"]
        );

        signal.conditions[0].tables = "t".to_owned();
        assert_eq!(
            describe_resolution(&signal)
                .iter()
                .filter(|reason| reason.contains("none of its tables"))
                .count(),
            2
        );
    }

    #[test]
    fn the_tables_in_an_offset_of_debezium_are_read_again() {
        let key = "incremental_snapshot_collections";
        let entry = format!(r#"[{{"{key}_id": "a.t", "{key}_additional_condition": " if"}}]"#);
        let queue =
            Queue::from_offset(&JsonMap::from_iter([(key.to_owned(), entry.into())])).unwrap();
        assert_eq!(describe_resolution(&queue.orders[0]), ["a.t if"]);
        assert_eq!(
            Queue::from_offset(&queue.to_entry().into_iter().collect()),
            Ok(queue)
        );
        assert_eq!(Queue::default().to_entry(), None);
    }
}
