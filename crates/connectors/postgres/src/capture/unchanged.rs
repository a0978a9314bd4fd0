//! Looks up unchanged TOAST values, which the WAL omits from updates, in their table. A placeholder
//! or null would overwrite them in a sink.
//!
//! A lookup returns the current value. A newer value is safe, because its change event follows, and
//! `unverified` reports it. An older one is not, so the query must see the update's transaction.
//!
//! One round trip also prefetches for buffered changes of the same table. It never reads two
//! tables, which could deadlock with a migration.

use std::collections::VecDeque;
use std::fmt::Write;
use std::time::Duration;

use ottla_connect_api::{ConnectError, ErrorKind, Result};
use ottla_connector_capture::Events;
use ottla_wire::common::escape;
use tokio::time::{Instant, sleep};

use super::catalog::{WAL_END_SQL, sql_name};
use super::pgoutput::{self, Cell, Message, ReplicationMessage, RowChange};
use super::position::Lsn;
use super::session::{Session, literal};
use super::tables::TableVersion;
use super::unverified::{self, UnverifiedValues};
use crate::connection::{has_code, quoted};

/// Well below `wal_sender_timeout`, because keepalives may go unanswered during the wait.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum lookups per round trip, and the approximate byte limit of their results.
const MAX_LOOKUPS: usize = 256;
const MAX_BYTES: usize = 512 << 10;
/// The backoff after a permission error, so that not every update is logged by the server.
const DENIED_BACKOFF: Duration = Duration::from_secs(1);

/// A query for the values missing from one change.
#[derive(Clone, PartialEq)]
pub(super) struct Lookup {
    xid: u32,
    columns: Vec<usize>,
    /// The selected columns that are null in the WAL.
    nulls: Vec<usize>,
    /// The columns that identify the row, and a hash of their values.
    key: (Vec<usize>, u64),
    table: String,
    /// The SELECT list. Its first value checks that the column types are unchanged.
    values: String,
    /// The WHERE condition.
    condition: String,
    /// SQL that compares the key as text, since equal keys such as 1.5 and 1.50 can differ.
    has_same_text: String,
}

/// Which change wrote the row version that a lookup found.
#[derive(Clone, Copy)]
pub(super) enum WrittenBy {
    /// The change being processed.
    Change,
    /// The change being processed, or a later change in the same transaction.
    Transaction,
    /// Any transaction committed before this LSN.
    Before(Lsn),
    /// A different row: the table was replaced, or a later change reused an equal key.
    Other,
}

#[derive(Clone)]
pub(super) enum LookupResult {
    /// A value for each of the lookup's columns.
    Row(Vec<Option<Vec<u8>>>, WrittenBy),
    Gone,
    Unreadable(String),
}

impl Lookup {
    /// Builds the lookup for a change. `None` if none is needed or the row cannot be identified.
    pub(super) fn new(captured: &TableVersion, xid: u32, change: &RowChange<'_>) -> Option<Lookup> {
        let (old, new) = match change {
            RowChange::Insert(new) => (None, new),
            RowChange::Update(old, new) => (old.as_ref(), new),
            RowChange::Delete(_) => return None,
        };
        let attributes = &captured.attributes;

        let may_lack_values = || captured.reselects_nulls || new.cells.contains(&Cell::Unchanged);
        if new.cells.len() != attributes.len() || !may_lack_values() {
            return None;
        }

        let cell = |index: usize| unverified::logged_cell(old, new, index);
        let is_wanted = |&index: &usize| match cell(index) {
            Cell::Unchanged => captured.reselects[index].if_unavailable,
            Cell::Null => captured.reselects[index].if_null,
            Cell::Text(_) | Cell::Gone => false,
        };
        let columns: Vec<usize> = (0..attributes.len()).filter(is_wanted).collect();
        if columns.is_empty() {
            return None;
        }

        let name = |index: usize| quoted(&attributes[index].name);
        let text = |index: usize| match cell(index) {
            Cell::Text(bytes) => Some((name(index), literal(str::from_utf8(bytes).ok()?))),
            _ => None,
        };

        // Returns the chosen columns' indexes, and their SQL names and literals. `None` if no
        // column is chosen, or one has no text in the change.
        let key_of = |is_part: &dyn Fn(usize) -> bool| {
            let key: Vec<usize> = (0..attributes.len())
                .filter(|&index| is_part(index))
                .collect();
            let texts: Vec<(String, String)> = key
                .iter()
                .map(|&index| text(index))
                .collect::<Option<_>>()?;
            (!key.is_empty()).then_some((key, texts))
        };

        let uses_event_key = columns
            .iter()
            .any(|&index| captured.reselects[index].uses_event_key);

        // A partitioned table may claim a full identity that its partition does not have.
        let (key, texts) =
            key_of(&|index| uses_event_key && captured.table.key_columns.contains(&index))
                .or_else(|| key_of(&|index| attributes[index].in_identity))
                .or_else(|| key_of(&|index| attributes[index].key_position.is_some()))?;

        let typed = columns
            .iter()
            .filter(|&&index| !captured.takes_any_text(index));
        let same_types: String = typed
            .map(|&index| {
                format!(
                    " AND pg_typeof({})::oid = {}",
                    name(index),
                    attributes[index].type_oid
                )
            })
            .collect();

        let list: Vec<String> = columns.iter().map(|&index| name(index)).collect();
        let values = format!("true{same_types}, {}", list.join(", "));
        let nulls = columns
            .iter()
            .copied()
            .filter(|&index| cell(index) == Cell::Null)
            .collect();
        let digest = unverified::digest(key.iter().map(|&index| cell(index)))?;
        let condition = texts
            .iter()
            .map(|(name, text)| format!("{name} = {text}"))
            .collect::<Vec<_>>()
            .join(" AND ");

        // A cast to text would not print every type as the stream does.
        let same_texts: Vec<String> = texts
            .iter()
            .map(|(name, text)| format!(r#"format('%s', {name}) COLLATE "C" = {text}"#))
            .collect();
        let table = sql_name(&captured.table.id);
        let has_same_text = same_texts.join(" AND ");

        Some(Lookup {
            xid,
            columns,
            nulls,
            key: (key, digest),
            table,
            values,
            condition,
            has_same_text,
        })
    }

    /// Reports looked-up values known to come from another change, and tracks uncertain ones.
    pub(super) fn track_unverified(
        &self,
        answer: &LookupResult,
        oid: u32,
        captured: &TableVersion,
        doubts: &mut UnverifiedValues,
        events: &Events,
    ) {
        let LookupResult::Row(values, writer) = answer else {
            return;
        };

        let name = |&index: &usize| captured.attributes[index].name.clone();
        for (index, value) in self.columns.iter().zip(values) {
            let end = match (self.nulls.contains(index), value, writer) {
                (true, None, _) | (false, Some(_), WrittenBy::Change) => continue,
                (false, Some(_), WrittenBy::Transaction) => doubts.after_commit_lsn(),
                (false, Some(_), WrittenBy::Before(end)) => *end,
                // A null in the WAL is the real value, and a TOAST value is never null.
                (true, Some(_), _) | (false, None, _) | (false, Some(_), WrittenBy::Other) => {
                    captured.record_later_value(*index, events);
                    continue;
                }
            };

            doubts.add(
                (oid, name(index), self.key.0.iter().map(name).collect()),
                self.key.1,
                end,
            );
        }
    }

    /// Fills a change with the lookup's result, and returns the number of bytes added.
    pub(super) fn fill<'a>(
        &self,
        answer: &'a LookupResult,
        change: &mut RowChange<'a>,
        captured: &TableVersion,
        events: &mut Events,
    ) -> Result<usize> {
        let (RowChange::Insert(new) | RowChange::Update(_, new) | RowChange::Delete(new)) = change;
        let reason = match answer {
            LookupResult::Row(values, _) => {
                for (&index, value) in self.columns.iter().zip(values) {
                    new.cells[index] = value.as_deref().map_or(Cell::Null, Cell::Text);
                }
                return Ok(values.iter().flatten().map(Vec::len).sum());
            }
            LookupResult::Gone => "the row is gone",
            LookupResult::Unreadable(reason) => reason,
        };

        let problem = format!(
            "cannot read a value that the log lacks from {}: {reason}",
            captured.table.id
        );
        if self
            .columns
            .iter()
            .any(|&index| captured.reselects[index].is_strict)
        {
            return Err(ConnectError::failed(escape::line(&format!(
                "{problem}; set reselect.error.handling.mode=warn to continue without it"
            ))));
        }

        if matches!(answer, LookupResult::Unreadable(_)) {
            events.warn_once(&problem);
            return Ok(0);
        }

        for &index in &self.columns {
            if new.cells[index] == Cell::Unchanged {
                new.cells[index] = captured.missing_toast_cell(index, events);
            }
        }

        Ok(0)
    }
}

/// The prefetched lookup results for one table's upcoming changes.
#[derive(Default)]
pub(super) struct LookupCache {
    ready: VecDeque<(Lookup, LookupResult)>,
    /// How many later changes the next round trip prefetches. Adapts to the value sizes.
    reach: usize,
    access: Option<TableAccess>,
    denied: Option<(Instant, LookupResult)>,
}

#[derive(Clone, Copy)]
struct TableAccess {
    is_partitioned: bool,
    /// Whether system columns are readable, which column-level privileges do not cover.
    sees_versions: bool,
}

impl TableAccess {
    async fn query(session: &mut Session, oid: u32) -> Result<TableAccess> {
        let query = format!(
            "SELECT relkind = 'p', has_table_privilege(oid, 'SELECT') FROM pg_class WHERE oid = \
             {oid}"
        );
        let row = session.query(&query).await?.pop();
        let flag = |column| row.as_ref().is_some_and(|row| row.flag(column));
        Ok(TableAccess {
            is_partitioned: flag(0),
            sees_versions: flag(1),
        })
    }
}

impl LookupCache {
    /// Returns the prefetched result of `lookup`, or a recent denial. A miss discards all
    /// prefetched results.
    pub(super) fn take(&mut self, lookup: &Lookup) -> Option<LookupResult> {
        if let Some((_, answer)) = self
            .denied
            .as_ref()
            .filter(|(since, _)| since.elapsed() < DENIED_BACKOFF)
        {
            return Some(answer.clone());
        }
        let answer = self
            .ready
            .pop_front()
            .filter(|(served, _)| served == lookup)
            .map(|(_, answer)| answer);
        if answer.is_none() {
            self.ready.clear();
        }
        answer
    }

    /// Returns `first`, and the lookups of the same table in the messages that follow it.
    pub(super) fn plan<'a>(
        &self,
        first: &Lookup,
        oid: u32,
        captured: &TableVersion,
        later: impl Iterator<Item = &'a [u8]>,
    ) -> Vec<Lookup> {
        let mut lookups = vec![first.clone()];
        let mut xid = first.xid;
        for body in later {
            match pgoutput::parse(body) {
                _ if lookups.len() > self.reach => break,
                Ok(ReplicationMessage::Message(_, Message::Begin { xid: next, .. })) => xid = next,
                Ok(ReplicationMessage::Message(_, Message::Relation(relation)))
                    if relation.oid == oid =>
                {
                    break;
                }
                Ok(ReplicationMessage::Message(_, Message::Row { relation, change }))
                    if relation == oid =>
                {
                    lookups.extend(Lookup::new(captured, xid, &change));
                }
                _ => {}
            }
        }

        lookups
    }

    /// Returns the first lookup's result, and caches the others'. `lock_ms` is the lock timeout.
    pub(super) async fn fetch(
        &mut self,
        session: &mut Session,
        oid: u32,
        mut lookups: &[Lookup],
        lock_ms: i64,
    ) -> Result<LookupResult> {
        const INSUFFICIENT_PRIVILEGE: &str = "42501";

        loop {
            let access = match self.access {
                Some(access) => access,
                None => *self.access.insert(TableAccess::query(session, oid).await?),
            };
            let mut round = LookupBatch {
                answers: vec![LookupResult::Gone; lookups.len()],
                unseen: Vec::new(),
                bytes: 0,
            };
            let sql = format!(
                "SET LOCAL lock_timeout = {lock_ms}; {}",
                statements(lookups, oid, access)
            );

            match session.attempt(&sql, |cells| round.add(cells)).await? {
                None => {}
                Some(error) if error.kind() == ErrorKind::Retriable => return Err(error),
                // A prefetched lookup may be the cause, so retry with only the required one.
                Some(_) if lookups.len() > 1 => {
                    lookups = &lookups[..1];
                    continue;
                }
                // The table or column may have been dropped, in which case retrying cannot help.
                Some(error) => {
                    let answer = LookupResult::Unreadable(error.to_string());
                    self.access = None;
                    self.reach = 0;
                    self.denied = has_code(&error, INSUFFICIENT_PRIVILEGE)
                        .then(|| (Instant::now(), answer.clone()));
                    return Ok(answer);
                }
            }

            let fitting = MAX_BYTES * round.answers.len() / round.bytes.max(1);
            self.reach = fitting
                .min(4 * self.reach + 4)
                .min(MAX_LOOKUPS)
                .saturating_sub(1);

            // An answer counts only if its change's transaction was visible to the query.
            let visible = lookups
                .iter()
                .take_while(|lookup| !round.unseen.contains(&lookup.xid));
            self.ready = visible.cloned().zip(round.answers).collect();

            match self.ready.pop_front() {
                Some((_, answer)) => return Ok(answer),
                None => wait_until_visible(session, lookups[0].xid).await?,
            }
        }
    }
}

/// Builds the lookup SQL. Each result row starts with its lookup index, or null for a transaction
/// that is not visible yet. The final `end` row has an LSN after everything the lookups saw.
fn statements(lookups: &[Lookup], oid: u32, access: TableAccess) -> String {
    let mut xids: Vec<u32> = lookups.iter().map(|lookup| lookup.xid).collect();
    xids.dedup();
    let mut sql = invisible_xids_sql(&xids);

    // Exclude inheriting tables, which may have a row with the same key.
    let from = if access.is_partitioned {
        "FROM"
    } else {
        "FROM ONLY"
    };

    for (
        number,
        Lookup {
            xid,
            table,
            values,
            condition,
            has_same_text,
            ..
        },
    ) in lookups.iter().enumerate()
    {
        // A row written by a transaction's first statement cannot have been changed earlier in it.
        // `cmin` holds the statement number only until another statement tries to change the row.
        let own = match access.sees_versions {
            true => format!("WHEN xmin = '{xid}' THEN (cmin = '0' AND xmax = '0')::text"),
            false => String::new(),
        };
        let writer = format!("CASE WHEN NOT ({has_same_text}) THEN 'other' {own} END");
        let _ = write!(
            sql,
            "; SELECT {number}, {writer}, {values} {from} {table} WHERE {condition} LIMIT 2"
        );
    }

    let _ = write!(
        sql,
        "; SELECT 'end', {WAL_END_SQL}, {}::regclass::oid = {oid}",
        literal(&lookups[0].table)
    );
    sql
}

struct LookupBatch {
    /// Truncated once the values grow too large. The remaining lookups run again.
    answers: Vec<LookupResult>,
    unseen: Vec<u32>,
    bytes: usize,
}

impl LookupBatch {
    /// Handles one result row of the SQL from `statements`.
    fn add(&mut self, cells: &[Option<&[u8]>]) {
        let number = |cell: &Option<&[u8]>| str::from_utf8((*cell)?).ok()?.parse::<u32>().ok();
        match cells {
            [None, xid] => self.unseen.extend(number(xid)),
            [Some(b"end"), end, is_same_table] => {
                let end = end.and_then(|end| Lsn::parse(str::from_utf8(end).ok()?).ok());
                self.close(end.filter(|_| *is_same_table == Some(b"t")));
            }
            [index, writer, has_same_types, values @ ..] => {
                let writer = match writer {
                    Some(b"true") => WrittenBy::Change,
                    Some(b"other") => WrittenBy::Other,
                    Some(_) => WrittenBy::Transaction,
                    // `close` replaces this LSN with the WAL end.
                    None => WrittenBy::Before(Lsn(u64::MAX)),
                };

                if let Some(index) = number(index) {
                    self.add_row(
                        index as usize,
                        writer,
                        *has_same_types == Some(b"t"),
                        values,
                    );
                }
            }
            _ => {}
        }
    }

    fn add_row(
        &mut self,
        index: usize,
        writer: WrittenBy,
        has_same_types: bool,
        values: &[Option<&[u8]>],
    ) {
        let Some(answer) = self.answers.get_mut(index) else {
            return;
        };
        // `Gone` means that no row has been seen for this lookup so far.
        *answer = match answer {
            LookupResult::Gone if self.bytes > MAX_BYTES => return self.answers.truncate(index),
            LookupResult::Gone if !has_same_types => {
                LookupResult::Unreadable("the column's type has changed".to_owned())
            }
            LookupResult::Gone => {
                self.bytes += values
                    .iter()
                    .flatten()
                    .map(|value| value.len())
                    .sum::<usize>();
                LookupResult::Row(
                    values
                        .iter()
                        .map(|value| value.map(<[u8]>::to_vec))
                        .collect(),
                    writer,
                )
            }
            _ => LookupResult::Unreadable("several rows have its key".to_owned()),
        };
    }

    /// Completes the batch. `end` is the WAL end, or `None` if the table has been replaced.
    fn close(&mut self, end: Option<Lsn>) {
        for answer in &mut self.answers {
            match (answer, end) {
                (LookupResult::Row(_, writer), None) => *writer = WrittenBy::Other,
                (LookupResult::Row(_, WrittenBy::Before(place)), Some(end)) => *place = end,
                _ => {}
            }
        }
    }
}

/// Returns a query that selects those of `xids` that are not yet visible.
fn invisible_xids_sql(xids: &[u32]) -> String {
    // The stream has only the low 32 bits of an id. The snapshot's xmax supplies the high bits.
    format!(
        "SELECT NULL, id FROM unnest(ARRAY{xids:?}::bigint[]) id, txid_current_snapshot() now, \
         txid_snapshot_xmax(now) edge
         WHERE NOT txid_visible_in_snapshot(edge + (id - edge)::bit(32)::int, now)"
    )
}

/// Waits until queries see `xid`. With synchronous replication, that requires a standby's ack.
pub(super) async fn wait_until_visible(session: &mut Session, xid: u32) -> Result<()> {
    let query = invisible_xids_sql(&[xid]);
    let began = Instant::now();
    while !session.query(&query).await?.is_empty() {
        if began.elapsed() >= VISIBILITY_TIMEOUT {
            return Err(ConnectError::retriable(format!(
                "queries do not see the transaction {xid} yet: check that the standbys of \
                 synchronous_standby_names are connected"
            )));
        }
        sleep(began.elapsed().min(Duration::from_millis(100))).await;
    }
    Ok(())
}
