//! Reads a table's chunks, each in a short read-only transaction.
//!
//! The table is locked before any query takes its snapshot, because an older snapshot sees no rows
//! after a table rewrite. This requires READ COMMITTED isolation.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_connect_api::{ConnectError, Result, async_trait};
use ottla_connector_capture::TableId;
use ottla_connector_capture::incremental::{
    CapturedTable, ChunkRows, Definition, Key, Reader, Scan, SortColumn,
};
use postgres_protocol::message::frontend;
use tokio::time::{Instant, sleep};

use super::commits::Commits;
use crate::capture::catalog::{self, Attribute, Types, sql_name};
use crate::capture::config::Settings;
use crate::capture::narrowing::PublicationFilter;
use crate::capture::position::Lsn;
use crate::capture::reader::{Reader as Fields, malformed};
use crate::capture::session::{Row, Session, literal};
use crate::connection::quoted;

/// Selects the current snapshot, the WAL end (null on a standby), and `wal_writer_delay`.
const VISIBILITY_SQL: &str = "SELECT txid_current_snapshot(), CASE WHEN NOT pg_is_in_recovery() \
    THEN pg_current_wal_insert_lsn() END,
    (extract(epoch FROM current_setting('wal_writer_delay')::interval) * 1000)::int";

pub(super) struct ChunkReader {
    settings: Arc<Settings>,
    commits: Arc<Commits>,
    session: Option<Session>,
    /// The FROM clause of the open table. `columns` has each column's quoted name and type.
    from: String,
    columns: Vec<(String, String)>,
    filter: String,
    /// The result of [`VISIBILITY_SQL`], run after the chunk query took its snapshot.
    seen: Option<Row>,
    /// The last transaction snapshot, and an LSN after all its commits.
    marked: Option<(String, Lsn)>,
}

impl ChunkReader {
    pub(super) fn new(settings: Arc<Settings>, commits: Arc<Commits>) -> ChunkReader {
        ChunkReader {
            settings,
            commits,
            session: None,
            from: String::new(),
            columns: Vec::new(),
            filter: String::new(),
            seen: None,
            marked: None,
        }
    }

    async fn session(&mut self) -> Result<&mut Session> {
        let session = match self.session.take() {
            Some(session) => session,
            None => {
                let mut session = self.settings.connect().await?;
                let limit = self.settings.config.integer("snapshot.lock.timeout.ms");
                session
                    .query(&format!(
                        "SET lock_timeout = {limit}; SET default_transaction_read_only = on"
                    ))
                    .await?;
                session
            }
        };
        Ok(self.session.insert(session))
    }

    /// Returns the columns with `suffix` after each.
    fn list(&self, columns: &[usize], suffix: &str) -> String {
        columns
            .iter()
            .map(|&column| format!("{}{suffix}", self.columns[column].0))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn comparison(&self, order: &[usize], operator: &str, key: &Key) -> String {
        let values: Vec<_> = order
            .iter()
            .zip(key)
            .map(|(&column, text)| format!("{}::{}", literal(text), self.columns[column].1))
            .collect();
        format!(
            "({}) {operator} ({})",
            self.list(order, ""),
            values.join(", ")
        )
    }

    fn select(&self, scan: &Scan<'_>) -> String {
        let mut conditions = vec![format!("({})", self.filter)];
        conditions.extend(scan.after.map(|key| self.comparison(scan.order, ">", key)));
        conditions.extend(scan.last.map(|key| self.comparison(scan.order, "<=", key)));
        // The newline terminates any comment in the condition.
        conditions.extend(scan.condition.map(|condition| format!("({condition}\n)")));
        let order = if scan.order.is_empty() {
            String::new()
        } else {
            format!("ORDER BY {}", self.list(scan.order, ""))
        };
        let columns = self.list(&selected_columns(scan), "");
        format!(
            "SELECT {columns} FROM {} WHERE {} {order} LIMIT {}",
            self.from,
            conditions.join(" AND "),
            scan.limit
        )
    }

    async fn has_row(&mut self, clause: &str) -> Result<bool> {
        let query = format!("SELECT FROM {} {clause} LIMIT 1", self.from);
        Ok(!self.session().await?.query(&query).await?.is_empty())
    }

    /// Returns a flushed LSN after the commits in `seen`. Only flushed WAL is streamed, and WAL
    /// after the last commit may never be flushed. Asynchronous commits are visible before their
    /// flush, which happens within 3 × `wal_writer_delay`.
    /// `seen` is a row of `VISIBILITY_SQL`.
    async fn flushed(&mut self, seen: &Row) -> Result<Lsn> {
        let end = Lsn::parse(seen.text(1))?;
        let began = Instant::now();
        let limit = Duration::from_millis(3 * seen.number(2) as u64);
        loop {
            let is_late = began.elapsed() >= limit;
            let flushed = Lsn::parse(
                self.session()
                    .await?
                    .query_one("SELECT pg_current_wal_flush_lsn()")
                    .await?
                    .text(0),
            )?;
            if flushed >= end || is_late {
                return Ok(flushed.min(end));
            }
            sleep((began.elapsed() / 4).min(Duration::from_millis(50))).await;
        }
    }
}

/// Returns the columns to select: the event columns, then any remaining sort columns.
fn selected_columns(scan: &Scan<'_>) -> Vec<usize> {
    scan.columns
        .iter()
        .chain(
            scan.order
                .iter()
                .filter(|column| !scan.columns.contains(column)),
        )
        .copied()
        .collect()
}

/// Uses the extended protocol, so that the user's condition cannot add a second statement.
async fn run_single_statement(session: &mut Session, statement: &str) -> Result<()> {
    let write = |out: &mut BytesMut| {
        frontend::parse("", statement, [], out)?;
        // A Bind message for the unnamed portal, without parameters.
        out.extend_from_slice(b"B\0\0\0\x0c\0\0\0\0\0\0\0\0");
        frontend::execute("", 0, out)?;
        frontend::sync(out);
        Ok(())
    };
    session.send(write).await?;
    while session.next().await?.tag != b'Z' {}
    Ok(())
}

#[async_trait]
impl Reader for ChunkReader {
    type Floor = ();
    type Mark = Lsn;
    type Described = (Vec<Attribute>, Types);
    type Row = BytesMut;

    async fn tables(&mut self) -> Result<Vec<CapturedTable>> {
        let settings = self.settings.clone();
        let session = self.session().await?;
        let query = format!(
            "SELECT c.oid, ancestor.relid::oid FROM pg_publication_tables JOIN pg_namespace n \
             ON nspname = schemaname
               JOIN pg_class c ON relnamespace = n.oid AND relname = tablename \
               LEFT JOIN pg_partition_ancestors(c.oid) ancestor ON true
             WHERE pubname = {} ORDER BY schemaname, tablename",
            literal(settings.publication())
        );
        let published = session.query(&query).await?;
        let tables: Vec<_> = catalog::tables(session, &settings)
            .await?
            .into_iter()
            .filter(|table| table.is_captured)
            .collect();
        let names: HashMap<i64, &TableId> =
            tables.iter().map(|table| (table.oid, &table.id)).collect();

        let streamed: HashSet<i64> = published.iter().map(|row| row.number(0)).collect();
        let mut partitions: HashMap<i64, Vec<TableId>> = HashMap::new();
        for row in &published {
            partitions
                .entry(row.number(1))
                .or_default()
                .extend(names.get(&row.number(0)).map(|id| TableId::clone(id)));
        }

        let readable = |table: &catalog::PgTable| {
            let root = names
                .get(&table.root)
                .filter(|_| streamed.contains(&table.root))
                .map(|root| vec![TableId::clone(root)]);
            let parts = root.or_else(|| {
                partitions
                    .get(&table.oid)
                    .filter(|parts| !parts.is_empty())
                    .cloned()
            });
            CapturedTable {
                id: table.id.clone(),
                is_streamed: parts.is_some(),
                parts: parts.unwrap_or_else(|| vec![table.id.clone()]),
            }
        };

        Ok(tables.iter().map(readable).collect())
    }

    async fn open(&mut self, table: &TableId, (): ()) -> Result<(Definition, Self::Described)> {
        let name = sql_name(table);
        let commits = self.commits.clone();

        let settings = self.settings.clone();
        if !catalog::is_captured(&settings, table)? {
            return Err(ConnectError::failed(format!(
                "{table} is no longer captured"
            )));
        }

        let session = self.session().await?;
        let oid = format!("{}::regclass::oid", literal(&name));
        let tree = format!("SELECT {oid} UNION SELECT relid::oid FROM pg_partition_tree({oid})");
        commits.wait(session, &tree).await?;
        let query = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY; SELECT FROM {name} LIMIT 0;
             SELECT oid, relkind, (SELECT string_agg(relfilenode::text, ',' ORDER BY oid) \
             FROM pg_class WHERE oid IN ({tree}))
             FROM pg_class WHERE oid = {oid}"
        );
        let facts = session.query_one(&query).await?;
        let mut attributes = catalog::attributes(session, facts.number(0)).await?;
        let types = catalog::types(session, &attributes).await?;

        // Per column: its type, its collation, whether it is unique by itself, and whether it is in
        // the replica identity index.
        let query = format!(
            "SELECT format_type(atttypid, atttypmod), attcollation,
               EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisunique \
               AND indisvalid AND indpred IS NULL
                 AND indnkeyatts = 1 AND indkey[0] = attnum),
               EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisreplident \
               AND attnum = ANY (indkey[0:indnkeyatts - 1]))
             FROM pg_attribute WHERE attrelid = {} AND attnum > 0 AND NOT attisdropped \
             ORDER BY attnum",
            facts.number(0)
        );

        let details = session.query(&query).await?;
        let narrowing = PublicationFilter::read(session, &settings, facts.number(0)).await?;
        narrowing.choose_key(&mut attributes);
        let is_index_published = attributes
            .iter()
            .zip(&details)
            .all(|(attribute, detail)| narrowing.keeps(attribute) || !detail.flag(3));
        let (attributes, details): (Vec<_>, Vec<_>) = attributes
            .into_iter()
            .zip(details)
            .filter(|(attribute, _)| narrowing.keeps(attribute))
            .unzip();

        let column = |(attribute, detail): (&Attribute, &Row)| SortColumn {
            name: attribute.name.clone(),
            // Include the OID, so that a replaced table is read from the start.
            sorting: format!(
                "{} (collation {}, table {})",
                detail.text(0),
                detail.text(1),
                facts.text(0)
            ),
            is_required: attribute.is_required,
            is_unique: detail.flag(2),
        };

        let mut key: Vec<usize> = (0..attributes.len())
            .filter(|&place| attributes[place].key_position.is_some())
            .collect();
        key.sort_by_key(|&place| attributes[place].key_position);
        let identity_index: Vec<usize> = (0..details.len())
            .filter(|&place| is_index_published && details[place].flag(3))
            .collect();
        let identity = if identity_index.is_empty() {
            key.clone()
        } else {
            identity_index
        };
        let columns = attributes.iter().zip(&details).map(column).collect();

        // Exclude inheriting tables, whose changes are streamed under their own names.
        let is_partitioned = facts.text(1) == "p";
        self.from = if is_partitioned {
            name
        } else {
            format!("ONLY {name}")
        };
        self.columns = attributes
            .iter()
            .zip(&details)
            .map(|(attribute, detail)| (quoted(&attribute.name), detail.text(0).to_owned()))
            .collect();
        self.filter = narrowing.filter.unwrap_or_else(|| "true".to_owned());

        Ok((
            Definition {
                columns,
                key,
                identity,
                stamp: facts.text(2).to_owned(),
            },
            (attributes, types),
        ))
    }

    async fn has_nulls(&mut self, columns: &[usize]) -> Result<bool> {
        self.has_row(&format!(
            "WHERE NOT ROW({}) IS NOT NULL",
            self.list(columns, "")
        ))
        .await
    }

    async fn has_duplicates(&mut self, columns: &[usize]) -> Result<bool> {
        self.has_row(&format!(
            "GROUP BY {} HAVING count(*) > 1",
            self.list(columns, "")
        ))
        .await
    }

    async fn last_key(&mut self, order: &[usize]) -> Result<Option<Key>> {
        let query = format!(
            "SELECT {} FROM {} ORDER BY {} LIMIT 1",
            self.list(order, ""),
            self.from,
            self.list(order, " DESC")
        );
        let row = self.session().await?.query(&query).await?.pop();
        Ok(row.map(|row| {
            (0..order.len())
                .map(|place| row.text(place).to_owned())
                .collect()
        }))
    }

    async fn scan(&mut self, scan: &Scan<'_>) -> Result<ChunkRows<BytesMut>> {
        const DATA_ROW: u8 = b'D';
        const READY_FOR_QUERY: u8 = b'Z';

        let select = self.select(scan);
        let columns = selected_columns(scan);
        let mut piece = ChunkRows::<BytesMut>::default();
        let session = self.session().await?;

        // A cursor takes its snapshot before reading, which may itself write unflushed WAL.
        run_single_statement(
            session,
            &format!("DECLARE chunk NO SCROLL CURSOR FOR {select}"),
        )
        .await?;

        let seen = session.query_one(VISIBILITY_SQL).await?;
        session.begin("FETCH ALL FROM chunk").await?;

        loop {
            let frame = session.next().await?;
            if frame.tag == READY_FOR_QUERY {
                break;
            }

            // A copy, because the frame would keep the session's whole buffer alive.
            if frame.tag == DATA_ROW
                && !piece.push(
                    BytesMut::from(&frame.body[..]),
                    columns.len(),
                    frame.body.len(),
                )
            {
                // The chunk is full. Dropping the session abandons the remaining rows.
                self.session = None;
                break;
            }
        }

        self.seen = Some(seen);
        if let Some(row) = piece.rows.last() {
            let cells = Fields::new(row).data_row()?;
            let text = |column: &usize| {
                let place = columns.iter().position(|candidate| candidate == column)?;
                let bytes = (*cells.get(place)?)?;
                Some(String::from_utf8_lossy(bytes).into_owned())
            };

            piece.key = scan
                .order
                .iter()
                .map(text)
                .collect::<Option<_>>()
                .ok_or_else(malformed)?;
        }

        Ok(piece)
    }

    async fn mark(&mut self) -> Result<Lsn> {
        let seen = match self.seen.take() {
            Some(seen) => seen,
            None => self.session().await?.query_one(VISIBILITY_SQL).await?,
        };
        if let Some(session) = &mut self.session {
            session.query("COMMIT").await?;
        }

        // The WAL end is null on a standby.
        if seen.text(1).is_empty() {
            return Lsn::parse(
                self.session()
                    .await?
                    .query_one("SELECT pg_last_wal_replay_lsn()")
                    .await?
                    .text(0),
            );
        }

        // Reuse the last mark if the transaction snapshot has not changed.
        let mark = match &self.marked {
            Some((commits, mark)) if commits == seen.text(0) => *mark,
            _ => self.flushed(&seen).await?,
        };
        self.marked = Some((seen.text(0).to_owned(), mark));
        Ok(mark)
    }

    async fn close(self) {
        if let Some(session) = self.session {
            session.close().await;
        }
    }
}
