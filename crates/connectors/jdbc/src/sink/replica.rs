//! Decides whether the target's foreign keys and triggers apply to a write.
//!
//! The topics of two tables have no common order. So a child row can arrive before its parent, and
//! a cascade can delete rows that the source had already moved to another parent.

use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::{ConnectError, Context, ErrorKind, Record, Result, Value};

use super::config::{ReplicaMode, Settings};
use super::truncates::{MAX_TABLES, has_cascade};
use crate::database::Connection;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Table, TableKind};

/// Whether a session can turn foreign keys off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Privilege {
    AlreadyOff,
    Granted,
    Denied,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum ForeignKeys {
    /// The session's own setting applies.
    Unchanged,
    TurnedOff,
    /// They cannot be turned off, so a violation fails the task with this advice.
    Enforced(String),
}

/// What a task has learned on its current connection.
#[derive(Default)]
pub(super) struct Replica {
    privilege: Option<Privilege>,
    /// The tables that have had CDC rows. A tombstone alone does not always show where it is from.
    replicated: BTreeSet<TableId>,
    /// Valid for one `put`, because foreign keys can be added at any time.
    pub(super) decisions: BTreeMap<TableId, ForeignKeys>,
}

impl Replica {
    pub(super) async fn decide(
        &mut self,
        connection: &mut Connection,
        (id, table): (&TableId, &Table),
        is_from_cdc: bool,
        settings: &Settings,
        context: &Context,
    ) -> Result<ForeignKeys> {
        let (dialect, is_forced) = (
            settings.dialect,
            settings.replica_mode == ReplicaMode::Always,
        );
        let applies = is_forced
            || settings.replica_mode == ReplicaMode::Auto
                && (is_from_cdc || self.replicated.contains(id));
        // A view may need its triggers to be written at all.
        if !applies || !table.may_have_rules || table.kind == TableKind::View {
            return Ok(ForeignKeys::Unchanged);
        } else if let Some(known) = self.decisions.get(id) {
            return Ok(known.clone());
        }
        let privilege = match self.privilege {
            Some(known) => known,
            None => *self
                .privilege
                .insert(find_privilege(connection, dialect).await?),
        };
        let keys = if privilege == Privilege::AlreadyOff {
            Vec::new()
        } else {
            foreign_keys(connection, id, dialect).await?
        };
        let decision = match privilege {
            Privilege::Granted if is_forced || dialect == Dialect::Mysql || !keys.is_empty() => {
                ForeignKeys::TurnedOff
            }
            Privilege::Denied
                if !keys.is_empty()
                    || is_forced && !triggers(connection, id, dialect).await?.is_empty() =>
            {
                let advice = advice(connection, &keys, dialect).await?;
                // With one topic, the other table may be a lookup table that never changes.
                if is_forced
                    || settings.has_several_topics
                    || settings.deletes && has_cascade(connection, id, dialect).await?
                {
                    let cause = "its foreign keys, cascades or triggers would reject or change \
                                 rows that arrive out of order";
                    return Err(ConnectError::failed(format!("{cause}; {advice}")));
                }
                ForeignKeys::Enforced(advice)
            }
            _ => ForeignKeys::Unchanged,
        };
        if self.replicated.len() >= MAX_TABLES {
            self.replicated.clear();
        }
        let is_settled =
            dialect == Dialect::Postgres && (is_forced || privilege == Privilege::AlreadyOff);
        if self.replicated.insert(id.clone()) && !is_settled {
            let names = triggers(connection, id, dialect).await?.join(", ");
            let effect = match (dialect, &decision) {
                (Dialect::Postgres, ForeignKeys::TurnedOff) => {
                    "do not fire, as on a replica; set replica.mode=always to confirm that, or use \
                     ALTER TABLE with ENABLE ALWAYS TRIGGER"
                }
                (Dialect::Postgres, _) => {
                    "fire for CDC rows; if the source has them too, set replica.mode=always, or \
                     the copy can differ"
                }
                _ => {
                    "fire for CDC rows; if the source has them too, remove them with DROP TRIGGER, \
                     or the copy can differ"
                }
            };
            if !names.is_empty() {
                context.warn(&format!("the triggers of {id} ({names}) {effect}"));
            }
        }
        self.decisions.insert(id.clone(), decision.clone());
        Ok(decision)
    }

    /// Returns whether deleting rows would change another table.
    pub(super) async fn cascades(
        &self,
        connection: &mut Connection,
        id: &TableId,
        dialect: Dialect,
    ) -> Result<bool> {
        let is_off = self.privilege == Some(Privilege::AlreadyOff)
            || self.decisions.get(id) == Some(&ForeignKeys::TurnedOff);
        Ok(!is_off && has_cascade(connection, id, dialect).await?)
    }
}

/// Returns the statement that turns foreign keys off or on. On PostgreSQL it also affects triggers,
/// and lasts for the transaction.
pub(super) fn switch_sql(dialect: Dialect, is_off: bool) -> &'static str {
    match (dialect, is_off) {
        (Dialect::Postgres, true) => "SET LOCAL session_replication_role = replica",
        (Dialect::Postgres, false) => "SET LOCAL session_replication_role = DEFAULT",
        (_, true) => "SET foreign_key_checks = 0",
        (_, false) => "SET foreign_key_checks = 1",
    }
}

/// Returns whether a MySQL table may have rows that a cascade has changed in a MySQL source. The
/// binlog lacks those changes, so no record will ever free the rows' unique values.
pub(super) async fn misses_cascades(
    connection: &mut Connection,
    id: &TableId,
    record: &Record,
    source: Option<&Value>,
) -> Result<bool> {
    let header = record
        .headers
        .iter()
        .find(|header| header.key == "__debezium.context.connectorName")
        .map(|header| &header.data.value);
    let is_from_mysql = matches!(
        source
            .and_then(|source| source.get("connector"))
            .or(header)
            .and_then(Value::as_str),
        Some("mysql" | "mariadb")
    );
    let created = connection
        .texts(
            &format!("SHOW CREATE TABLE {}", id.quoted(Dialect::Mysql)),
            1,
        )
        .await?
        .concat();
    Ok(is_from_mysql
        && created.lines().any(|line| {
            line.contains(" FOREIGN KEY ")
                && (line.contains(" CASCADE") || line.contains(" SET NULL"))
        }))
}

async fn find_privilege(connection: &mut Connection, dialect: Dialect) -> Result<Privilege> {
    let query = match dialect {
        Dialect::Postgres => {
            "SELECT 'off' WHERE current_setting('session_replication_role') = 'replica'"
        }
        Dialect::Mysql => "SELECT 'off' FROM DUAL WHERE NOT @@foreign_key_checks",
        Dialect::Sqlite => "SELECT 'off' FROM pragma_foreign_keys WHERE NOT foreign_keys",
    };
    if !connection.texts(query, 0).await?.is_empty() {
        return Ok(Privilege::AlreadyOff);
    }
    match dialect {
        Dialect::Mysql => Ok(Privilege::Granted),
        Dialect::Sqlite => Ok(Privilege::Denied),
        // Try it, because hosted databases grant this in ways that the catalog does not show.
        Dialect::Postgres => match connection.command(switch_sql(dialect, true)).await {
            Ok(()) => Ok(Privilege::Granted),
            Err(error) if error.kind() == ErrorKind::Retriable => Err(error),
            Err(_) => Ok(Privilege::Denied),
        },
    }
}

/// Returns an array of the OIDs of a PostgreSQL table and its partitions.
fn with_partitions(id: &TableId) -> String {
    let table = format!(
        "to_regclass({})",
        Dialect::Postgres.string(&id.quoted(Dialect::Postgres))
    );
    format!("ARRAY(SELECT {table}::oid UNION SELECT relid::oid FROM pg_partition_tree({table}))")
}

/// Lists the foreign keys from and to a table: on PostgreSQL, as the statements that drop them.
async fn foreign_keys(
    connection: &mut Connection,
    id: &TableId,
    dialect: Dialect,
) -> Result<Vec<String>> {
    let query = match dialect {
        Dialect::Postgres => format!(
            "SELECT CASE conparentid WHEN 0 THEN format('ALTER TABLE %s DROP CONSTRAINT %I; ', conrelid::regclass, conname) END
             FROM pg_constraint WHERE contype = 'f' AND ARRAY[conrelid, confrelid] && {}",
            with_partitions(id)
        ),
        // Turning them off needs no privilege and affects nothing else, and listing them is slow.
        Dialect::Mysql => return Ok(Vec::new()),
        Dialect::Sqlite => format!(
            "SELECT t.name FROM sqlite_master t, pragma_foreign_key_list(t.name) k
             WHERE t.type = 'table' AND {} COLLATE NOCASE IN (t.name, k.`table`)",
            dialect.string(id.name())
        ),
    };
    connection.texts(&query, 0).await
}

async fn triggers(
    connection: &mut Connection,
    id: &TableId,
    dialect: Dialect,
) -> Result<Vec<String>> {
    let name = dialect.string(id.name());
    let query = match dialect {
        Dialect::Postgres => {
            format!(
                "SELECT DISTINCT tgname FROM pg_trigger WHERE NOT tgisinternal AND tgenabled = 'O' \
                 AND tgrelid = ANY ({})",
                with_partitions(id)
            )
        }
        Dialect::Mysql => format!(
            "SELECT trigger_name FROM information_schema.triggers WHERE event_object_schema = {} \
             AND event_object_table = {name}",
            id.qualifier().map_or_else(
                || "DATABASE()".to_owned(),
                |database| dialect.string(database)
            )
        ),
        // No CDC source reads SQLite, so its triggers are not copies of the source's.
        Dialect::Sqlite => return Ok(Vec::new()),
    };
    connection.texts(&query, 0).await
}

async fn advice(connection: &mut Connection, drops: &[String], dialect: Dialect) -> Result<String> {
    const OPT_OUT: &str = "or set replica.mode=never to accept that";
    if dialect == Dialect::Sqlite {
        return Ok(format!(
            "remove foreign_keys from connection.url, {OPT_OUT}"
        ));
    }
    let query = "SELECT format(CASE WHEN current_setting('server_version_num')::int < 150000
        THEN 'ALTER ROLE %I SET session_replication_role = replica' ELSE 'GRANT SET ON PARAMETER session_replication_role TO %I' END, current_user)";
    let (grant, drops) = (connection.texts(query, 0).await?.concat(), drops.concat());
    let as_owner = if drops.is_empty() {
        "drop them, ".to_owned()
    } else {
        format!("run: {drops}")
    };
    Ok(format!(
        "as an administrator run: {grant}; or as the table's owner {as_owner}{OPT_OUT}"
    ))
}
