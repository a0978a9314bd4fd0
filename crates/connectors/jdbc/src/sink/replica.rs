//! Decides whether the target's foreign keys and triggers apply to a write.
//!
//! The topics of two tables have no common order. So a child row can arrive before its parent, and
//! a cascade can delete rows that the source had already moved to another parent. By default a CDC
//! row is written with the rules on, and as a replica only if they would reject or damage it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::{ConnectError, Context, ErrorKind, Result};

use super::change::{Change, ON_DELETE, ON_INSERT, ON_UPDATE};
use super::config::{ReplicaMode, Settings};
use super::truncates::MAX_TABLES;
use crate::database::Connection;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Table, TableKind};
use crate::error_codes::sqlstate;

/// Marks a `BEFORE UPDATE` trigger that assigns a column, such as the time of the last change.
const OVERWRITES: u8 = 1;
const RUNS_AFTER: u8 = 2;

/// Whether a session can turn foreign keys off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Privilege {
    AlreadyOff,
    Granted,
    Denied,
}

/// Which tables a write may treat as a replica does, because a foreign key has rejected it once.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Bypass {
    #[default]
    None,
    /// Those where this skips no rule. If that is not enough, the worker splits the batch.
    IfHarmless,
    All,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Rules {
    pub(super) are_off: bool,
    /// The events for which a trigger or a foreign key of the user's own does not act.
    pub(super) skipped: u8,
}

/// What a task has learned on its current connection.
#[derive(Default)]
pub(super) struct Replica {
    privilege: Option<Privilege>,
    /// The tables that have had CDC rows. A tombstone alone does not always show where it is from.
    replicated: BTreeSet<TableId>,
    /// The table names that the sink's topics suggest, in lower case.
    subscribed: BTreeSet<String>,
    pub(super) bypass: Bypass,
    /// For deletes and for other writes. Valid for one transaction, as rules change at any time.
    pub(super) decisions: BTreeMap<(TableId, bool), Rules>,
}

impl Replica {
    /// Returns whether to turn the table's foreign keys and triggers off for a write, and which
    /// events then skip a rule. Fails if they must be off but the user may not do that.
    pub(super) async fn decide(
        &mut self,
        connection: &mut Connection,
        (id, table): (&TableId, &Table),
        (change, is_delete): (&Change<'_>, bool),
        settings: &Settings,
        context: &Context,
    ) -> Result<Rules> {
        let dialect = settings.dialect;
        let mode = settings.replica_mode;
        let is_forced = mode == ReplicaMode::Always;
        let applies = is_forced
            || mode != ReplicaMode::Never && (change.is_from_cdc || self.replicated.contains(id));
        // A view may need its triggers to be written at all.
        if !applies || !table.may_have_rules || table.kind == TableKind::View {
            return Ok(Rules::default());
        } else if let Some(known) = self.decisions.get(&(id.clone(), is_delete)) {
            return Ok(*known);
        }

        let privilege = match self.privilege {
            Some(known) => known,
            None => *self
                .privilege
                .insert(find_privilege(connection, dialect).await?),
        };
        if privilege == Privilege::AlreadyOff && dialect != Dialect::Mysql {
            return Ok(Rules::default());
        }
        let is_granted = privilege == Privilege::Granted;
        let keys = foreign_keys(connection, id, dialect).await?;
        let has_keys = !keys.is_empty() || dialect == Dialect::Mysql && is_granted;
        let mut trigger_flags = 0;
        if dialect == Dialect::Postgres {
            // Column 1 has each trigger's event bits, with `OVERWRITES` or `RUNS_AFTER`.
            for text in triggers(connection, id, dialect, 1).await? {
                trigger_flags |= text.parse::<u8>().unwrap_or(0);
            }
        }

        let mut rules = Rules::default();
        if is_forced {
            rules.are_off = has_keys || trigger_flags != 0;
        } else if has_keys {
            rules.skipped = trigger_flags & events(is_delete);
            if !is_delete
                && trigger_flags & OVERWRITES != 0
                && is_granted
                && change.has_all_columns(table, settings)
            {
                if trigger_flags & RUNS_AFTER != 0 {
                    return Err(ConnectError::failed(
                        "one trigger would overwrite a value of the source, and another may have \
                         to fire; set replica.mode=always to skip them all, or never to fire them",
                    ));
                }
                rules.are_off = true;
            }
            if is_delete || is_granted && (rules.are_off || self.bypass != Bypass::None) {
                let write = (change, is_delete);
                self.check_keys(connection, id, write, &mut rules, settings, context)
                    .await?;
            }
            rules.are_off |= self.bypass == Bypass::All
                || self.bypass == Bypass::IfHarmless && is_granted && rules.skipped == 0;
        }
        if !rules.are_off {
            rules.skipped = 0;
        } else if !is_granted {
            let advice = advice(connection, &keys, dialect).await?;
            return Err(ConnectError::failed(format!(
                "its foreign keys, cascades or triggers would reject or change rows that arrive \
                 out of order; {advice}"
            )));
        }

        if self.replicated.len() >= MAX_TABLES {
            self.replicated.clear();
        }
        let is_postgres = dialect == Dialect::Postgres;
        // Warn once per table of the triggers that fire. Only PostgreSQL can turn them off.
        if self.replicated.insert(id.clone()) && !(is_postgres && rules.are_off) {
            let names = triggers(connection, id, dialect, 0).await?.join(", ");
            let fix = if is_postgres {
                "set replica.mode=always"
            } else {
                "remove them with DROP TRIGGER"
            };
            if !names.is_empty() {
                context.warn(&format!(
                    "the triggers of {id} ({names}) fire for CDC rows; if the source has them \
                     too, {fix}, or the copy can differ"
                ));
            }
        }
        self.decisions.insert((id.clone(), is_delete), rules);
        Ok(rules)
    }

    /// Turns a cascade off if the source's own events will change the child rows, and notes the
    /// keys to tables that no event will repair. Fails if only the user can decide on a cascade.
    async fn check_keys(
        &mut self,
        connection: &mut Connection,
        id: &TableId,
        (change, is_delete): (&Change<'_>, bool),
        rules: &mut Rules,
        settings: &Settings,
        context: &Context,
    ) -> Result<()> {
        for other in related(connection, id, is_delete, settings.dialect).await? {
            if other.cascades && settings.replica_mode == ReplicaMode::Cascade {
                rules.skipped |= ON_DELETE;
                continue;
            } else if !other.cascades && !rules.are_off && self.bypass == Bypass::None {
                continue;
            }

            let name = other.id.name().to_lowercase();
            if !other.is_itself && !self.subscribed.contains(&name) {
                self.subscribed = subscribed_tables(settings, context).await?;
            }
            let is_written = other.is_itself || self.subscribed.contains(&name);
            let cause = match (is_written, other.cascades) {
                (true, true) if change.is_from_mysql => "whose changes MySQL's binlog lacks",
                (true, _) => {
                    rules.are_off |= other.cascades;
                    continue;
                }
                _ if !has_rows(connection, &other.id, settings.dialect).await? => continue,
                (false, true) => "which this sink does not seem to write",
                (false, false) => {
                    rules.skipped |= events(is_delete);
                    continue;
                }
            };
            return Err(ConnectError::failed(format!(
                "a delete would cascade to {}, {cause}; set replica.mode=cascade to let it, always \
                 to keep those rows, or never to enforce every foreign key",
                other.id
            )));
        }
        Ok(())
    }

    /// Returns whether deleting rows would change another table.
    pub(super) async fn cascades(
        &self,
        connection: &mut Connection,
        id: &TableId,
        dialect: Dialect,
    ) -> Result<bool> {
        let rules = self.decisions.get(&(id.clone(), true));
        if self.privilege == Some(Privilege::AlreadyOff) || rules.is_some_and(|rules| rules.are_off)
        {
            return Ok(false);
        }
        let children = related(connection, id, true, dialect).await?;
        Ok(children
            .iter()
            .any(|child| child.cascades && !child.is_itself))
    }
}

pub(super) fn violates_foreign_key(error: &ConnectError) -> bool {
    let message = error.to_string();
    let is_violation = message.contains(&sqlstate("23503"))
        || message.to_lowercase().contains("foreign key constraint");
    error.kind() != ErrorKind::Retriable && is_violation
}

fn events(is_delete: bool) -> u8 {
    if is_delete {
        ON_DELETE
    } else {
        ON_INSERT | ON_UPDATE
    }
}

/// The table at the other end of a foreign key.
struct Related {
    id: TableId,
    /// Whether it is a child whose rows a delete of the parent deletes or changes.
    cascades: bool,
    is_itself: bool,
}

/// Lists a table's children for a delete, with the cascading ones first, and otherwise its parents.
/// SQLite has only the children, because its keys are never turned off.
async fn related(
    connection: &mut Connection,
    id: &TableId,
    is_delete: bool,
    dialect: Dialect,
) -> Result<Vec<Related>> {
    let name = dialect.string(id.name());

    // Each row has a digit for `cascades`, one for `is_itself`, and the quoted name.
    let query = match dialect {
        Dialect::Postgres => {
            let (own, other) = match is_delete {
                true => ("confrelid", "conrelid"),
                false => ("conrelid", "confrelid"),
            };
            format!(
                "SELECT concat(({is_delete} AND confdeltype IN ('c', 'n', 'd'))::int, \
                 (conrelid = confrelid)::int,
                     coalesce(pg_partition_root({other}), {other}::regclass))
                 FROM pg_constraint WHERE contype = 'f' AND {own} = ANY ({}) ORDER BY 1 DESC",
                with_partitions(id)
            )
        }
        Dialect::Mysql => {
            // The prefixes of the schema and table columns that describe each side of a key.
            let parent = ("unique_", "referenced_");
            let child = ("", "");
            let ((own_schema, own_table), (other_schema, other_table)) = match is_delete {
                true => (parent, child),
                false => (child, parent),
            };
            format!(
                "SELECT CONCAT({is_delete} AND delete_rule NOT IN ('RESTRICT', 'NO ACTION'),
                     constraint_schema = unique_constraint_schema \
                     AND table_name = referenced_table_name,
                     '`', REPLACE({}constraint_schema, '`', '``'), '`.`', \
                     REPLACE({}table_name, '`', '``'), '`')
                 FROM information_schema.referential_constraints
                 WHERE {}constraint_schema = {} AND {}table_name = {name} ORDER BY 1 DESC",
                other_schema,
                other_table,
                own_schema,
                mysql_database(id),
                own_table
            )
        }
        Dialect::Sqlite => format!(
            "SELECT (k.on_delete NOT IN ('RESTRICT', 'NO ACTION')) \
             || (t.name = {name} COLLATE NOCASE)
                 || '`' || replace(t.name, '`', '``') || '`'
             FROM pragma_foreign_keys p, sqlite_master t, pragma_foreign_key_list(t.name) k
             WHERE p.foreign_keys AND t.type = 'table' AND k.`table` = {name} COLLATE NOCASE"
        ),
    };

    let table = |row: &String| {
        let (digits, name) = row.split_at_checked(2)?;
        Some(Related {
            id: TableId::parse(name),
            cascades: digits.starts_with('1'),
            is_itself: digits.ends_with('1'),
        })
    };

    let rows = connection.texts(&query, 0).await?;
    Ok(rows.iter().filter_map(table).collect())
}

fn mysql_database(id: &TableId) -> String {
    id.qualifier().map_or_else(
        || "DATABASE()".to_owned(),
        |database| Dialect::Mysql.string(database),
    )
}

/// A table that the user may not read counts as having rows.
async fn has_rows(connection: &mut Connection, id: &TableId, dialect: Dialect) -> Result<bool> {
    let query = format!("SELECT 1 FROM {} LIMIT 1", id.quoted(dialect));
    match connection.texts(&query, 0).await {
        Ok(rows) => Ok(!rows.is_empty()),
        Err(error) if error.kind() == ErrorKind::Retriable => Err(error),
        Err(_) => connection.command("ROLLBACK").await.map(|()| true),
    }
}

/// A table's name can come from the events or from a transform. It is then usually the last part of
/// the topic's name.
async fn subscribed_tables(settings: &Settings, context: &Context) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for topic in settings.subscription.topics(context).await? {
        let named = settings.naming.table_of(&topic, None);
        names.extend(named.map(|id| id.name().to_lowercase()));
        names.extend(topic.rsplit('.').next().map(str::to_lowercase));
    }
    Ok(names)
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

/// Finds out whether this connection can turn off foreign keys, or already has them off.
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
            "SELECT CASE conparentid WHEN 0 THEN format('ALTER TABLE %s DROP CONSTRAINT %I; ', \
             conrelid::regclass, conname) END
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

/// Column 0 has the triggers' names. On PostgreSQL, column 1 has their events and flags.
async fn triggers(
    connection: &mut Connection,
    id: &TableId,
    dialect: Dialect,
    column: usize,
) -> Result<Vec<String>> {
    let query = match dialect {
        // In `tgtype`, 60 covers the events, 2 is BEFORE, and 19 is BEFORE UPDATE FOR EACH ROW.
        Dialect::Postgres => format!(
            "SELECT DISTINCT tgname, ((tgtype & 60) + CASE WHEN tgtype & 2 = 0 THEN {RUNS_AFTER}
                 WHEN tgtype = 19 AND (proname = 'moddatetime'
                     OR prosrc ~* '(?w)(^|;|begin|then|else)[[:space:]]*new[.][^ ]+ *:?=') \
                     THEN {OVERWRITES}
                 ELSE 0 END)::text
             FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
             WHERE NOT tgisinternal AND tgenabled = 'O' AND tgrelid = ANY ({})",
            with_partitions(id)
        ),
        Dialect::Mysql => format!(
            "SELECT trigger_name FROM information_schema.triggers WHERE event_object_schema = {} \
             AND event_object_table = {}",
            mysql_database(id),
            dialect.string(id.name())
        ),
        // No CDC source reads SQLite, so its triggers are not copies of the source's.
        Dialect::Sqlite => return Ok(Vec::new()),
    };
    connection.texts(&query, column).await
}

/// Returns how the user can resolve a foreign key conflict. `drops` are the statements that drop
/// the keys.
async fn advice(connection: &mut Connection, drops: &[String], dialect: Dialect) -> Result<String> {
    const OPT_OUT: &str = "or set replica.mode=cascade to let deletes cascade, or never to enforce \
                           every foreign key";
    if dialect == Dialect::Sqlite {
        return Ok(format!(
            "remove foreign_keys from connection.url, {OPT_OUT}"
        ));
    }
    let query = "SELECT format(CASE WHEN current_setting('server_version_num')::int < 150000
        THEN 'ALTER ROLE %I SET session_replication_role = replica' \
        ELSE 'GRANT SET ON PARAMETER session_replication_role TO %I' END, current_user)";
    let grant = connection.texts(query, 0).await?.concat();
    let drops = drops.concat();
    let as_owner = if drops.is_empty() {
        "drop them, ".to_owned()
    } else {
        format!("run: {drops}")
    };
    Ok(format!(
        "as an administrator run: {grant}; or as the table's owner {as_owner}{OPT_OUT}"
    ))
}
