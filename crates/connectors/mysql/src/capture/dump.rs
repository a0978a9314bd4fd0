//! Reads the binlog from the server, as a replica does.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use mysql_async::binlog::events::Event;
use mysql_async::{BinlogStream, BinlogStreamRequest, Sid};
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_capture::TableId;

use super::cascades::Cascades;
use super::config::Settings;
use super::ddl::Statement;
use super::offset::{FIRST_POSITION, Offset, file_number};
use super::server::{Server, ServerInfo};
use super::transactions::{Action, Step, Transactions};
use crate::connection::{classify, code, with_timeout};

const EVENT_WAIT: Duration = Duration::from_millis(250);
const CANNOT_SEND_BINLOG: u16 = 1236;
const DUPLICATE_SERVER_ID: u16 = 4052;

#[derive(Clone)]
pub(super) struct StartPosition {
    pub(super) offset: Offset,
    /// Whether to resume by GTID. If so, the stored file name may come from another server.
    pub(super) by_gtids: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// Keeps waiting for new events at the end of the binlog.
    Follow,
    /// Scans stop at the end of the binlog.
    ScanRows,
    ScanStatements,
}

pub(super) enum NextEvent {
    Step(Step),
    /// Nothing arrived within the poll timeout.
    Idle,
    End,
    /// The server cannot send the binlog from here, for this reason.
    Refused(String),
}

pub(super) struct Dump {
    stream: BinlogStream,
    transactions: Transactions,
    /// Time spent waiting since the last event or heartbeat, excluding time spent paused.
    silence: Duration,
    limit: Duration,
}

impl Dump {
    pub(super) async fn open(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
        start: &StartPosition,
        purpose: ReadMode,
    ) -> Result<Dump> {
        let mut server = Server::connect(settings).await?;
        let limit = settings.config.millis("connect.keep.alive.interval.ms");
        server.timeout = limit;
        let gtids = start
            .offset
            .gtids
            .as_ref()
            .filter(|_| start.by_gtids)
            .map(ToString::to_string);
        let period_ns = (limit / 4).as_nanos();
        let state = gtids.as_ref().filter(|_| facts.is_mariadb);
        let state = state.map_or(String::new(), |gtids| {
            format!(", @slave_connect_state = '{gtids}'")
        });
        let heartbeats = format!(
            "@master_heartbeat_period = {period_ns}, @source_heartbeat_period = {period_ns}"
        );
        server
            .query(&format!(
                "SET {heartbeats}, @mariadb_slave_capability = 4{state}"
            ))
            .await?;

        // The server disconnects a replica when another connects with the same nonzero id.
        let request = match purpose {
            ReadMode::Follow => BinlogStreamRequest::new(settings.replica_id),
            _ => BinlogStreamRequest::new(0).with_non_blocking(),
        };

        let request = match &gtids {
            None => request
                .with_filename(start.offset.file.as_bytes())
                .with_pos(start.offset.pos),
            Some(_) if facts.is_mariadb => request.with_pos(FIRST_POSITION),
            Some(gtids) => {
                let sources = gtids
                    .split(',')
                    .filter(|source| !source.is_empty())
                    .map(str::parse::<Sid>);
                request.with_gtid().with_pos(FIRST_POSITION).with_gtid_set(
                    sources
                        .collect::<Result<Vec<_>, _>>()
                        .map_err(ConnectError::config)?,
                )
            }
        };

        let stream = with_timeout(limit, server.into_connection().get_binlog_stream(request)).await;
        let stream = stream.map_err(|error| {
            error.context("cannot read the binlog, which needs the privilege REPLICATION SLAVE")
        })?;
        let transactions = Transactions::new(
            settings.clone(),
            facts.clone(),
            purpose != ReadMode::ScanStatements,
        );
        Ok(Dump {
            stream,
            transactions,
            silence: Duration::ZERO,
            limit,
        })
    }

    pub(super) fn watch(&mut self, cascades: Arc<Cascades>) {
        self.transactions.watch(cascades);
    }

    /// If `waits` is set, waits briefly for an event. Otherwise returns only buffered events.
    pub(super) async fn next(&mut self, waits: bool) -> Result<NextEvent> {
        loop {
            if let Some(step) = self.transactions.steps.pop_front() {
                return Ok(NextEvent::Step(step));
            }

            let read: Option<mysql_async::Result<Event>> = match self.stream.next().now_or_never() {
                Some(read) => read,
                None if !waits => return Ok(NextEvent::Idle),
                None => match tokio::time::timeout(EVENT_WAIT, self.stream.next()).await {
                    Ok(read) => read,
                    Err(_) if self.silence < self.limit => {
                        self.silence += EVENT_WAIT;
                        return Ok(NextEvent::Idle);
                    }
                    Err(_) => {
                        let limit = self.limit.as_millis();
                        return Err(ConnectError::retriable(format!(
                            "the server has sent neither an event nor a heartbeat for {limit} ms"
                        )));
                    }
                },
            };

            self.silence = Duration::ZERO;
            match read {
                None => return Ok(NextEvent::End),
                Some(Ok(event)) => self.transactions.push(&event)?,
                Some(Err(error))
                    if code(&error) == Some(DUPLICATE_SERVER_ID)
                        || error.to_string().contains("same server_uuid/server_id") =>
                {
                    return Err(ConnectError::config(
                        "another replica has connected with this database.server.id: give each its \
                         own",
                    ));
                }
                Some(Err(error)) if code(&error) == Some(CANNOT_SEND_BINLOG) => {
                    return Ok(NextEvent::Refused(classify(&error).to_string()));
                }
                Some(Err(error)) => return Err(classify(&error).context("cannot read the binlog")),
            }
        }
    }

    /// Returns the (file number, position) read so far, or `None` inside a transaction.
    pub(super) fn place(&self) -> Option<(u64, u64)> {
        self.transactions
            .place()
            .map(|(file, pos)| (file_number(file), pos))
    }

    /// Adopts the results of [`find_prepared_xa`], and emits the rows of `xid` if they are known.
    /// Returns whether they were.
    pub(super) fn commit_prepared(
        &mut self,
        mut found: HashMap<String, Vec<Step>>,
        xid: &str,
    ) -> bool {
        let steps = found.remove(xid);
        self.transactions.prepared.extend(found);
        let Some(steps) = steps else { return false };
        for step in steps.into_iter().rev() {
            self.transactions.steps.push_front(step);
        }
        true
    }

    /// Returns the next step of a scan, or nothing at the end of the binlog.
    async fn scan(&mut self) -> Result<Option<Step>> {
        loop {
            match self.next(true).await? {
                NextEvent::Step(step) => return Ok(Some(step)),
                NextEvent::Idle => {}
                NextEvent::End => return Ok(None),
                NextEvent::Refused(reason) => {
                    return Err(ConnectError::failed(format!(
                        "the server cannot send its binlog: {reason}"
                    )));
                }
            }
        }
    }
}

/// Returns the creation time of the starting binlog file, or the server's rejection message.
pub(super) async fn probe(
    settings: &Arc<Settings>,
    facts: &Arc<ServerInfo>,
    start: &StartPosition,
) -> Result<Result<u64, String>> {
    let mut dump = Dump::open(settings, facts, start, ReadMode::ScanStatements).await?;
    loop {
        match dump.next(true).await? {
            NextEvent::Step(Step {
                action: Action::File(_),
                seconds,
                ..
            }) => return Ok(Ok(seconds.into())),
            NextEvent::Refused(reason) => return Ok(Err(reason)),
            NextEvent::End => {
                return Err(ConnectError::retriable(
                    "the server closed the binlog stream",
                ));
            }
            _ => {}
        }
    }
}

/// The tables and databases changed by DDL in a range of the binlog.
#[derive(Default)]
pub(super) struct DdlChanges {
    tables: BTreeSet<TableId>,
    pub(super) databases: BTreeSet<String>,
    dropped_databases: BTreeSet<String>,
    /// Whether any statement failed to parse.
    has_unknown: bool,
}

impl DdlChanges {
    pub(super) fn has(&self, table: &TableId) -> bool {
        self.has_unknown
            || self.tables.contains(table)
            || self.dropped_databases.contains(&table.namespace)
    }

    pub(super) fn has_any(&self, matters: impl Fn(&TableId) -> bool) -> bool {
        self.has_unknown || self.tables.iter().any(matters)
    }

    /// Scans from `start` to the end of the binlog. If no DDL touched a table, a definition fetched
    /// before this call is also valid at `start`.
    pub(super) async fn since(
        settings: &Arc<Settings>,
        facts: &Arc<ServerInfo>,
        server: &mut Server,
        start: &StartPosition,
    ) -> Result<DdlChanges> {
        let end = server.end(facts).await?.place();
        let mut file = 0;
        let mut changed = DdlChanges::default();
        let mut dump = Dump::open(settings, facts, start, ReadMode::ScanStatements).await?;
        loop {
            // A server shutdown also ends the scan, so check that the server is still up.
            let Some(step) = dump.scan().await? else {
                return server.query("SELECT 1").await.map(|_| changed);
            };

            match step.action {
                Action::File(name) => file = file_number(&name),
                Action::Close if (file, step.pos) >= end => return Ok(changed),
                Action::Statement(statement) => match &statement.1 {
                    // CREATE IF NOT EXISTS never changes an existing table, and a new table has no
                    // earlier rows.
                    Ok(statement) if statement.may_be_noop() => {}
                    Ok(statement) => {
                        changed
                            .tables
                            .extend(statement.tables().into_iter().cloned());
                        changed
                            .databases
                            .extend(statement.database().map(str::to_owned));

                        if let Statement::DropDatabase(name)
                        | Statement::CreateDatabase {
                            name,
                            replaces: true,
                            ..
                        } = statement
                        {
                            changed.dropped_databases.insert(name.clone());
                        }
                    }
                    Err(_) => changed.has_unknown = true,
                },
                _ => {}
            }
        }
    }
}

/// Finds the XA transactions still prepared at `place`, scanning files backwards until `xid`.
pub(super) async fn find_prepared_xa(
    settings: &Arc<Settings>,
    facts: &Arc<ServerInfo>,
    place: &Offset,
    xid: &str,
    cascades: &Arc<Cascades>,
) -> Result<HashMap<String, Vec<Step>>> {
    let mut server = Server::connect(settings).await?;
    let files = server.files().await?;
    server.close().await;

    let mut found = HashMap::new();
    for (file, _) in files
        .into_iter()
        .rev()
        .filter(|(file, _)| file_number(file) <= file_number(&place.file))
    {
        let end = if file == place.file {
            place.pos
        } else {
            u64::MAX
        };

        let start = StartPosition {
            offset: Offset {
                file,
                pos: FIRST_POSITION,
                ..Offset::default()
            },
            by_gtids: false,
        };

        let mut dump = Dump::open(settings, facts, &start, ReadMode::ScanRows).await?;
        dump.watch(cascades.clone());

        loop {
            match dump
                .scan()
                .await?
                .ok_or_else(|| ConnectError::retriable("the server closed the binlog stream"))?
            {
                Step {
                    action: Action::File(next),
                    ..
                } if next != start.offset.file => break,
                Step {
                    action: Action::Open(_),
                    pos,
                    ..
                } if pos >= end => break,
                _ => {}
            }
        }

        let mut prepared = dump.transactions.prepared;

        // Transactions prepared in an older file may have been completed in a later file.
        if end == u64::MAX {
            prepared.retain(|other, _| other == xid);
        }

        found.extend(prepared);
        if found.contains_key(xid) {
            break;
        }
    }

    Ok(found)
}
