//! Takes a consistent snapshot of the tables at one binlog position.
//!
//! Source: `BinlogSnapshotChangeEventSource`.

use std::sync::Arc;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Row, Value as Raw};
use ottla_connect_api::{ConnectError, Discrepancy, Result, Value};
use ottla_connector_capture::types::{DAY_MICROS, epoch_days};
use ottla_connector_capture::{Change, ChangePosition, Snapshot as Mark, TableId, now_nanos};
use ottla_wire::common::escape;

use super::binlog::{Cell, Moment, micros};
use super::catalog::Catalog;
use super::config::Settings;
use super::ddl::{Sql, Statement, parse};
use super::definition::{Kind, same_name};
use super::dump::{DdlChanges, StartPosition, probe};
use super::gtid::GtidSet;
use super::layout::Layout;
use super::offset::Offset;
use super::output::{Output, Provenance};
use super::schemas::parse_show_create;
use super::server::{Server, ServerInfo, quoted};
use crate::connection::{quote, with_timeout};

/// The maximum snapshot attempts when tables are altered concurrently.
const MAX_ATTEMPTS: usize = 5;
/// The assumed delay from binlog write to commit, when it cannot be observed.
const COMMIT_DELAY: Duration = Duration::from_secs(1);
const ACCESS_DENIED_CODES: &[u16] = &[1044, 1045, 1142, 1227];

pub(super) struct Snapshot {
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
    /// The session whose transaction sees the tables as of `start`.
    server: Server,
    /// The session that holds the snapshot lock, if any.
    lock: Option<Server>,
    pub(super) start: StartPosition,
    /// The CREATE statements of all tracked databases and tables.
    pub(super) statements: Vec<Sql>,
    captured: Vec<(TableId, Sql)>,
}

/// A row held back until the next one arrives, so that the last row can be marked.
struct PendingRow {
    layout: Arc<Layout>,
    row: Vec<Value>,
    mark: Mark,
}

impl Snapshot {
    pub(super) async fn begin(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
    ) -> Result<Snapshot> {
        for _ in 0..MAX_ATTEMPTS {
            if let Some(snapshot) = Snapshot::try_begin(settings, facts).await? {
                return Ok(snapshot);
            }
        }
        Err(ConnectError::retriable(format!(
            "tables have changed at each of {MAX_ATTEMPTS} attempts to begin a snapshot"
        )))
    }

    /// Opens the snapshot's transaction and reads the definitions. Returns `None` if DDL has
    /// changed a captured table in the meantime.
    async fn try_begin(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
    ) -> Result<Option<Snapshot>> {
        let mut server = Server::connect(settings).await?;
        let time_limit_variable = if facts.is_mariadb {
            "max_statement_time"
        } else {
            "max_execution_time"
        };
        server
            .query(&format!(
                "SET {time_limit_variable} = 0, lock_wait_timeout = {}",
                lock_seconds(settings)
            ))
            .await?;
        server
            .query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            .await?;

        let (mut lock, is_global) = lock(settings, facts, &mut server).await?;
        let mut offset = server.end(facts).await?;
        if lock.is_none() && !facts.has_gtids && settings.snapshot_mode() != "no_data" {
            tokio::time::sleep(COMMIT_DELAY).await;
        }

        server
            .query("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
            .await?;
        if facts.is_mariadb {
            offset = mariadb_position(&mut server).await?;
        }

        if let Some(session) =
            lock.take_if(|_| settings.config.string("snapshot.locking.mode") != "extended")
        {
            session.close().await;
        }

        // Under concurrent commits, MySQL's position can be ahead of the data, unlike GTIDs.
        let by_gtids = !facts.is_mariadb && !is_global && offset.gtids.is_some();
        let mut start = StartPosition { offset, by_gtids };

        let charset = facts.variable("character_set_server");
        let collation = facts.variable("collation_server");
        let mut statements = vec![Sql::new(
            "",
            format!("SET character_set_server={charset}, collation_server={collation}"),
        )];
        let mut tables = Vec::new();
        let mut captured = Vec::<(TableId, Sql)>::new();

        for table in server.tables(facts).await? {
            if settings.follows(&table)? {
                statements.push(Sql::new(
                    &table.namespace,
                    format!("DROP TABLE IF EXISTS {}", quoted(&table)),
                ));
                tables.push(table);
            }
        }

        for (name, create) in server.databases(facts).await? {
            if !settings.tracks_database(&name)? {
                continue;
            }

            let statement = |verb: &str| Sql::new(&name, format!("{verb} {}", quote(&name)));
            statements.extend([
                statement("DROP DATABASE IF EXISTS"),
                create,
                statement("USE"),
            ]);

            for table in tables.iter().filter(|table| table.namespace == name) {
                let definition = server.definition(table).await?;
                if settings.captures(table)? {
                    let gone = || {
                        ConnectError::retriable(escape::line(&format!(
                            "{table} is gone, or the user lacks the privilege SELECT on it"
                        )))
                    };
                    captured.push((table.clone(), definition.clone().ok_or_else(gone)?));
                }
                statements.extend(definition);
            }
        }

        if settings.snapshot_mode() != "no_data" {
            settings.filter.check_queries(
                &captured.iter().map(|(table, _)| table).collect::<Vec<_>>(),
                |warning| settings.context.warn(warning),
            )?;
        }

        if settings.snapshot_mode() != "initial_only" {
            let changed = DdlChanges::since(settings, facts, &mut server, &start).await?;
            if changed.has_any(|table| settings.captures(table).unwrap_or(true))
                || captured.iter().any(|(table, _)| changed.has(table))
            {
                return Ok(None);
            }

            // Other tables that changed in the meantime remain unknown.
            let is_stale = |statement: Statement| {
                statement
                    .tables()
                    .into_iter()
                    .any(|table| changed.has(table))
                    || statement
                        .database()
                        .is_some_and(|name| changed.databases.contains(name))
            };
            statements.retain(|sql| !parse(sql, facts.folds, facts.is_mariadb).is_ok_and(is_stale));

            if !by_gtids {
                let created = probe(settings, facts, &start)
                    .await?
                    .map_err(ConnectError::retriable)?;
                start.offset.origin = Some(facts.origin.clone());
                start.offset.file_created = Some(created);
            }
        }

        captured.sort_by_cached_key(|(table, _)| settings.filter.rank(table).unwrap_or(0));
        if captured.is_empty() {
            settings.context.warn(
                "no table is captured: check the lists of databases and tables, and the user's \
                 privileges",
            );
        }

        Ok(Some(Snapshot {
            settings: settings.clone(),
            facts: facts.clone(),
            server,
            lock,
            start,
            statements,
            captured,
        }))
    }

    fn provenance(start: &StartPosition, snapshot: Mark) -> Provenance<'_> {
        let file = &start.offset.file;
        let pos = start.offset.pos;
        Provenance {
            micros: now_nanos() / 1000,
            snapshot,
            server_id: 0,
            gtid: None,
            file,
            pos,
            row: 0,
            thread: None,
            query: None,
        }
    }

    /// Emits a schema change record for each of the snapshot's definitions.
    pub(super) async fn describe(&self, output: &mut Output) -> Result<()> {
        let mut catalog = Catalog::default();
        for sql in &self.statements {
            let Ok(statement) = parse(sql, self.facts.folds, self.facts.is_mariadb) else {
                continue;
            };
            catalog.apply(&statement, None);
            output.schema_change(
                sql,
                &statement,
                &catalog,
                Snapshot::provenance(&self.start, Mark::True),
            )?;
            if output.is_full() {
                output.flush(None).await?;
            }
        }
        Ok(())
    }

    /// Reads all rows. Full batches are sent with `offset`, and the remainder stays in `output`.
    pub(super) async fn read(mut self, output: &mut Output, offset: Option<&Offset>) -> Result<()> {
        const NO_SUCH_TABLE: u16 = 1146;
        const TABLE_DEF_CHANGED: u16 = 1412;

        let mut waiting = None;
        let has_rows = self.settings.snapshot_mode() != "no_data";
        output.events.place = ChangePosition::Snapshot;
        self.server.query("SAVEPOINT tables_closed").await?;

        for (table, sql) in std::mem::take(&mut self.captured) {
            let in_table = |error: ConnectError| {
                error.context(escape::line(&format!("the snapshot of {table}")))
            };
            let definition = parse_show_create(&table, &sql, &self.facts)
                .map_err(|reason| in_table(ConnectError::failed(reason)))?;
            if definition.is_sequence || !has_rows || !self.settings.filter.snapshots(&table)? {
                continue;
            }

            let layout = Arc::new(Layout::new(
                &table,
                &definition,
                output.forms,
                &mut output.events,
            )?);

            // Take the metadata lock, which blocks DDL on the table until the rollback.
            let is_there = self
                .server
                .try_query(
                    &format!("SELECT 1 FROM {} LIMIT 1", quoted(&table)),
                    &[NO_SUCH_TABLE, TABLE_DEF_CHANGED],
                )
                .await?
                .is_some();

            let present = self
                .server
                .definition(&table)
                .await?
                .and_then(|sql| parse_show_create(&table, &sql, &self.facts).ok());

            if !is_there || present.is_none_or(|present| present.columns != definition.columns) {
                return Err(in_table(ConnectError::retriable(
                    "the table has changed since the snapshot began; restarting the snapshot",
                )));
            }

            if !sql.text.contains(" ENGINE=InnoDB") && self.lock.is_none() {
                let problem =
                    "the table is not in InnoDB, so its changes during the snapshot may come twice";
                let suggested_fix = "a copy with a key ends up right, and \
                                     snapshot.locking.mode=extended prevents it";
                output.events.note(&Discrepancy::new(
                    "repeated-changes",
                    &table,
                    problem,
                    suggested_fix,
                ));
            }

            self.read_table(&layout, &mut waiting, output, offset)
                .await
                .map_err(in_table)?;
            self.server
                .query("ROLLBACK TO SAVEPOINT tables_closed")
                .await?;
        }

        if let Some(last) = waiting {
            emit(
                &self.start,
                PendingRow {
                    mark: Mark::Last,
                    ..last
                },
                output,
            );
        }

        for session in self.lock.into_iter().chain([self.server]) {
            session.close().await;
        }

        Ok(())
    }

    /// Emits a table's rows. The newest row stays in `waiting`, until it is known whether it is the
    /// last of its table or of the snapshot.
    async fn read_table(
        &mut self,
        layout: &Arc<Layout>,
        waiting: &mut Option<PendingRow>,
        output: &mut Output,
        offset: Option<&Offset>,
    ) -> Result<()> {
        let table = &layout.table;
        let limit = self.server.timeout;
        let needed = table
            .columns
            .iter()
            .enumerate()
            .filter(|(place, _)| table.needs(*place))
            .map(|(_, column)| quote(&column.name));
        let columns = Some(needed.collect::<Vec<_>>().join(", "))
            .filter(|list| !list.is_empty())
            .unwrap_or_else(|| "1".to_owned());
        let own = self.settings.filter.query_override(&table.id);
        let sql = own
            .map(str::to_owned)
            .unwrap_or_else(|| format!("SELECT {columns} FROM {}", quoted(&table.id)));

        // A prepared statement returns numbers in binary. As text, a FLOAT would lose digits.
        let mut result = with_timeout(limit, self.server.connection().exec_iter(sql, ())).await?;
        let place = |name: &str| {
            result
                .columns_ref()
                .iter()
                .position(|column| same_name(&column.name_str(), name))
        };
        let places: Vec<_> = table
            .columns
            .iter()
            .map(|column| place(&column.name))
            .collect();
        let mut mark = if waiting.is_none() {
            Mark::First
        } else {
            Mark::FirstInTable
        };

        while let Some(row) = with_timeout(limit, result.next()).await? {
            let mut raw = Row::unwrap(row);
            output.bytes += raw
                .iter()
                .map(|value| {
                    if let Raw::Bytes(bytes) = value {
                        bytes.len()
                    } else {
                        8
                    }
                })
                .sum::<usize>();

            let mut take = |place: &Option<usize>| {
                place.map_or(Raw::NULL, |place| {
                    std::mem::replace(&mut raw[place], Raw::NULL)
                })
            };
            let mut cells = Vec::with_capacity(places.len());

            for (column, (place, converter)) in places.iter().zip(&layout.converters).enumerate() {
                let value = take(place);
                let kind = converter.column.kind;
                cells.push(if table.key_columns.contains(&column) {
                    to_binlog_cell(value, kind)
                } else {
                    cell(value, kind)
                });
            }

            let row = layout.row(cells, &mut output.events)?;
            if let Some(mut before) = waiting.replace(PendingRow {
                layout: layout.clone(),
                row,
                mark,
            }) {
                if mark == Mark::FirstInTable && before.mark != Mark::First {
                    before.mark = Mark::LastInTable;
                }
                emit(&self.start, before, output);
            }

            mark = Mark::True;
            if output.is_full() {
                output.flush(offset).await?;
            }
        }

        Ok(())
    }
}

fn emit(start: &StartPosition, PendingRow { layout, row, mark }: PendingRow, output: &mut Output) {
    let source = output.source(
        &layout.table.id.namespace,
        Some(&layout.table.id.name),
        Snapshot::provenance(start, mark),
    );
    output.events.change(
        &layout.table,
        Change::Read(row),
        source,
        &mut output.records,
    );
}

fn cell(value: Raw, kind: Kind) -> Cell<'static> {
    let time = |hours: i64, minutes: u8, seconds: u8, fraction: u32| {
        micros(hours, minutes.into(), seconds.into(), fraction.into())
    };
    match value {
        Raw::NULL => Cell::Null,
        Raw::Int(number) => Cell::Integer(number),
        Raw::UInt(number) => Cell::Integer(number as i64),
        Raw::Float(number) => Cell::Float(number),
        Raw::Double(number) => Cell::Double(number),
        Raw::Date(year, month, day, hours, minutes, seconds, fraction) => Cell::Moment(Moment {
            year,
            month,
            day,
            micros: time(hours.into(), minutes, seconds, fraction),
        }),
        Raw::Time(is_negative, days, hours, minutes, seconds, fraction) => Cell::Micros(
            time(
                i64::from(days) * 24 + i64::from(hours),
                minutes,
                seconds,
                fraction,
            ) * if is_negative { -1 } else { 1 },
        ),
        Raw::Bytes(bytes) if kind == Kind::Decimal => {
            let zerofill = bytes
                .windows(2)
                .take_while(|pair| pair[0] == b'0' && pair[1] != b'.')
                .count();
            Cell::Text(String::from_utf8_lossy(&bytes[zerofill..]).into_owned())
        }
        Raw::Bytes(bytes) if matches!(kind, Kind::Uuid | Kind::Inet4 | Kind::Inet6) => {
            Cell::Text(String::from_utf8_lossy(&bytes).into_owned())
        }
        Raw::Bytes(bytes) => Cell::Bytes(bytes.into()),
    }
}

/// Converts a query value to its binlog form. Debezium's snapshot trims a TIMESTAMP's trailing
/// zeros, which would give the row a different key than in the stream.
pub(super) fn to_binlog_cell(value: Raw, kind: Kind) -> Cell<'static> {
    match cell(value, kind) {
        Cell::Moment(moment) if kind == Kind::Timestamp && moment.month == 0 => Cell::Micros(0),
        Cell::Moment(moment) if kind == Kind::Timestamp => Cell::Micros(
            epoch_days(moment.year.into(), moment.month, moment.day) * DAY_MICROS + moment.micros,
        ),
        other => other,
    }
}

fn lock_seconds(settings: &Settings) -> u64 {
    settings
        .config
        .millis("snapshot.lock.timeout.ms")
        .as_secs()
        .max(1)
}

/// Blocks writes to captured tables. Returns the locking session, and whether the lock is global.
async fn lock(
    settings: &Settings,
    facts: &ServerInfo,
    server: &mut Server,
) -> Result<(Option<Server>, bool)> {
    let mode = settings.config.string("snapshot.locking.mode");

    // MariaDB reports each snapshot transaction's binlog position, so no lock is needed.
    if mode == "none" || facts.is_mariadb && mode != "extended" {
        return Ok((None, false));
    }

    let mut session = Server::connect(settings).await?;
    session
        .query(&format!(
            "SET lock_wait_timeout = {}",
            lock_seconds(settings)
        ))
        .await?;

    if session
        .try_query("FLUSH TABLES WITH READ LOCK", ACCESS_DENIED_CODES)
        .await?
        .is_some()
    {
        return Ok((Some(session), true));
    }

    let tables: Vec<_> = server
        .captured_tables(settings, facts)
        .await?
        .iter()
        .map(|table| format!("{} READ", quoted(table)))
        .collect();
    let statement = format!("LOCK TABLES {}", tables.join(", "));

    if !tables.is_empty()
        && session
            .try_query(&statement, ACCESS_DENIED_CODES)
            .await?
            .is_none()
    {
        let suggested_fix =
            "grant the user RELOAD or LOCK TABLES, or set snapshot.locking.mode=none";
        return Err(ConnectError::config(format!(
            "the snapshot cannot lock the tables: {suggested_fix}"
        )));
    }

    Ok((Some(session), false))
}

/// Returns the binlog position of MariaDB's current consistent snapshot.
async fn mariadb_position(server: &mut Server) -> Result<Offset> {
    let mut offset = Offset::default();
    for (name, value) in server.pairs("SHOW STATUS LIKE 'binlog_snapshot_%'").await? {
        if name.ends_with("file") {
            offset.file = value;
        } else {
            offset.pos = value
                .parse()
                .map_err(|_| ConnectError::failed("the server has no position for the snapshot"))?;
        }
    }

    // Pass the file name as a hex literal, which needs no escaping.
    let file: String = offset
        .file
        .bytes()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let gtids = server
        .query(&format!(
            "SELECT COALESCE(BINLOG_GTID_POS(x'{file}', {}), 'none')",
            offset.pos
        ))
        .await?;
    offset.gtids = gtids.concat().pop().and_then(|text| GtidSet::parse(&text));
    Ok(offset)
}
