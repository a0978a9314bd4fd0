//! The schema history: every DDL statement, with its binlog position.
//!
//! Invariant: a statement is stored before any later offset.
//!
//! Source: `HistoryRecord`, `KafkaSchemaHistory`, `FileSchemaHistory`.

use std::collections::HashSet;

use ottla_connector_capture::now_nanos;
use serde_json::{Value, json};

use super::ddl::{CreateOutcome, Sql};
use super::lists::TableLists;
use super::offset::Offset;

pub(super) struct Entry {
    /// The start of the statement's transaction. With `is_in_snapshot`, the position from which a
    /// definition read from the server is valid.
    pub(super) place: Offset,
    pub(super) sql: Sql,
    /// Whether Debezium wrote the entry, which then has the position after the statement.
    is_debeziums: bool,
    /// The include and exclude lists. Such an entry has no statement.
    pub(super) lists: Option<TableLists>,
}

impl Entry {
    pub(super) fn new(place: &Offset, is_in_snapshot: bool, sql: Sql) -> Entry {
        Entry {
            place: Offset {
                event: 0,
                row: 0,
                is_in_snapshot,
                ..place.clone()
            },
            sql,
            is_debeziums: false,
            lists: None,
        }
    }

    pub(super) fn to_json(&self, server: &str) -> String {
        let mut entry = json!({
            "source": {"server": server},
            "position": self.place.to_map(),
            "ts_ms": now_nanos() / 1_000_000,
            "databaseName": self.sql.database,
            "ddl": self.sql.text,
            "session": {
                "sql_mode": self.sql.sql_mode,
                "character_set_server": self.sql.charset,
                "time_zone": self.sql.time_zone,
            },
            "may_copy_temporary": self.sql.may_copy_temporary,
        });
        if self.sql.outcome != CreateOutcome::Untold {
            entry["is_certain"] = (self.sql.outcome == CreateOutcome::Made).into();
        }
        if let Some(lists) = &self.lists {
            entry["lists"] = lists.to_json();
        }
        entry.to_string()
    }

    pub(super) fn from_table_lists(place: &Offset, lists: TableLists) -> Entry {
        Entry {
            lists: Some(lists),
            ..Entry::new(place, true, Sql::default())
        }
    }

    /// Returns `None` for an entry with a different `topic.prefix`.
    pub(super) fn parse(bytes: &[u8], server: &str) -> Result<Option<Entry>, String> {
        let entry: Value = serde_json::from_slice(bytes).map_err(|_| "it is not JSON")?;
        if entry["source"]["server"]
            .as_str()
            .ok_or("it has no source")?
            != server
        {
            return Ok(None);
        }

        let position = entry["position"].as_object().ok_or("it has no position")?;
        let session = &entry["session"];
        let mut sql = Sql::new(
            entry["databaseName"].as_str().unwrap_or_default(),
            entry["ddl"].as_str().unwrap_or_default(),
        );
        sql.sql_mode = session["sql_mode"].as_u64().unwrap_or(0);
        sql.charset = session["character_set_server"].as_str().map(str::to_owned);
        sql.may_copy_temporary = entry["may_copy_temporary"] == true;
        sql.time_zone = session["time_zone"].as_str().map(str::to_owned);

        sql.outcome = entry["is_certain"]
            .as_bool()
            .map_or(CreateOutcome::Untold, |is_certain| {
                if is_certain {
                    CreateOutcome::Made
                } else {
                    CreateOutcome::Uncertain
                }
            });

        let place = Offset::parse(position)?;
        sql.is_shown = place.is_in_snapshot;
        Ok(Some(Entry {
            place,
            sql,
            is_debeziums: session.is_null(),
            lists: TableLists::parse(&entry["lists"]),
        }))
    }

    fn is_reached(&self, offset: &Offset) -> bool {
        let is_by_position = self.place.gtids.is_none() || offset.gtids.is_none();
        self.place.is_before(
            offset,
            self.place.is_in_snapshot || self.is_debeziums && is_by_position,
        )
    }
}

/// Selects the history entries needed to rebuild the schemas at an offset.
pub(super) struct Replay<'a> {
    offset: &'a Offset,
    last: Option<Offset>,
    /// The statements already seen at the position `last`.
    seen: HashSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReplayAction {
    Skip,
    Apply,
    /// A new snapshot starts, which replaces all known definitions.
    Restart,
}

impl Replay<'_> {
    pub(super) fn new(offset: &Offset) -> Replay<'_> {
        Replay {
            offset,
            last: None,
            seen: HashSet::new(),
        }
    }

    /// Skips duplicates, which a task writes when it restarts from an older offset.
    pub(super) fn classify(&mut self, entry: &Entry) -> ReplayAction {
        // A snapshot's entries begin with this statement.
        let restarts =
            entry.place.is_in_snapshot && entry.sql.text.starts_with("SET character_set_server");
        if !entry.is_reached(self.offset)
            || !restarts
                && self
                    .last
                    .as_ref()
                    .is_some_and(|last| entry.place.is_before(last, false))
        {
            return ReplayAction::Skip;
        }

        // `seen` holds the statements at the current position only.
        if restarts
            || self
                .last
                .as_ref()
                .is_some_and(|last| !entry.place.is_before(last, true))
        {
            self.seen.clear();
        }

        self.last = Some(entry.place.clone());
        match (
            restarts,
            entry.place.is_in_snapshot || self.seen.insert(entry.sql.text.clone()),
        ) {
            (true, _) => ReplayAction::Restart,
            (_, true) => ReplayAction::Apply,
            _ => ReplayAction::Skip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReplayAction::{Apply, Restart, Skip};
    use super::*;

    fn binlog_offset(origin: &str, pos: u64) -> Offset {
        Offset {
            file: "b.000001".to_owned(),
            pos,
            origin: Some(origin.to_owned()),
            ..Offset::default()
        }
    }

    fn replay_actions<const N: usize>(
        offset: &Offset,
        entries: [(Offset, &str); N],
    ) -> [ReplayAction; N] {
        let mut replay = Replay::new(offset);
        entries.map(|(place, text)| {
            let stored =
                Entry::new(&place, text.starts_with("SET"), Sql::new("d", text)).to_json("p");
            replay.classify(&Entry::parse(stored.as_bytes(), "p").unwrap().unwrap())
        })
    }

    #[test]
    fn a_statement_that_was_stored_twice_counts_once() {
        let entries = [
            (10, "SET character_set_server=x"),
            (10, "swap"),
            (20, "swap"),
            (10, "swap"),
            (20, "swap"),
            (30, "swap"),
            (40, "next"),
        ];
        assert_eq!(
            replay_actions(
                &binlog_offset("a", 40),
                entries.map(|(pos, text)| (binlog_offset("a", pos), text))
            ),
            [Restart, Apply, Apply, Skip, Skip, Apply, Skip]
        );
    }

    #[test]
    fn the_positions_of_another_server_do_not_count() {
        let entries = [
            (binlog_offset("a", 10), "SET character_set_server=x"),
            (binlog_offset("a", 20), "one"),
            (binlog_offset("b", 15), "SET character_set_server=x"),
        ];
        assert_eq!(
            replay_actions(&binlog_offset("b", 40), entries),
            [Skip, Skip, Restart]
        );
    }
}
