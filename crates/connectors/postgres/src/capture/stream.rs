//! Streams changes from the replication slot, and sends them to the worker in batches.

use std::collections::HashMap;
use std::time::Duration;

use ottla_connect_api::{ConnectError, Discrepancy, Record, Result, Value};
use ottla_connector_capture::{ChangePosition, TableId};
use ottla_wire::common::escape;
use tokio::time::{Instant, timeout};

use super::catalog::{self, Attribute, Types};
use super::changes::Changes;
use super::config::Settings;
use super::incremental::Incremental;
use super::link::{MIN_QUERY_TIMEOUT, ReplicationLink};
use super::outlet::BatchSender;
use super::pgoutput::{self, Message, Relation, ReplicationMessage, RowChange};
use super::position::Lsn;
use super::reader::malformed;
use super::session::{Session, parse_error_response};
use super::survey::CatalogMonitor;
use super::tables::{TableVersion, attributes_at_change};
use super::unchanged::{Lookup, LookupCache, LookupResult, wait_until_visible};
use super::{drift, slot};
use crate::connection::has_code;

/// The minimum interval between offset-only batches.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamRange {
    All,
    /// The changes committed before a snapshot's LSN.
    Before(Lsn),
    /// Like `Before`, but without offsets and only for what the snapshot does not replace: row
    /// removals (an interrupted snapshot may have sent those rows), logical messages, and changes
    /// to tables that it skips or reads with a custom query.
    RemovalsBefore(Lsn),
}

/// Streams the changes in `part`, then closes the connections and sends the remaining records.
pub(super) async fn follow(
    part: StreamRange,
    settings: &Settings,
    changes: &mut Changes,
    survey: &mut CatalogMonitor,
    outlet: &mut BatchSender,
) -> Result<()> {
    let mut catalog = settings.connect().await?;
    let link = ReplicationLink::open(settings, &mut catalog, changes.position.commit).await?;
    let mut incremental = Incremental::new(
        (part == StreamRange::All).then(|| outlet.snapshots.clone()),
        settings,
        &mut catalog,
    )
    .await?;

    let mut stream = Stream {
        part,
        settings,
        changes,
        survey,
        outlet,
        link,
        catalog: Some(catalog),
        answers: HashMap::new(),
        failed_checks: 0,
        records: Vec::new(),
    };

    let result = stream.run(&mut incremental).await;
    let Stream {
        link,
        catalog,
        mut records,
        ..
    } = stream;
    link.session.close().await;
    if let Some(catalog) = catalog {
        catalog.close().await;
    }

    // Emit the changes before an error, so that the task stops exactly at its cause.
    let position = filter_records(part, settings, &mut records).then_some(changes.position);
    if !records.is_empty() {
        outlet.doubts = changes.doubts.settle(changes.position.commit);
        outlet.send(records, position).await?;
    }

    match result {
        // Retrying cannot help: the server fails or skips at this LSN even if the publication
        // exists now.
        Err(error) if position.is_some() && lacks_publication(&error, settings) => {
            let gap = format!(
                "the publication {} does not exist, or did not at the time of a change",
                settings.publication()
            );
            outlet.send_loss(changes.position, gap.clone()).await?;
            Err(slot::lost_changes_error(&gap, changes.position.commit))
        }
        result => result,
    }
}

/// Matches the error code before PostgreSQL 18, and the warning code since.
fn lacks_publication(report: &ConnectError, settings: &Settings) -> bool {
    (has_code(report, "42704") || has_code(report, "55000"))
        && report
            .to_string()
            .contains(&*escape::line(settings.publication()))
}

fn is_locked(error: &ConnectError) -> bool {
    has_code(error, "55P03")
}

/// Drops records outside the range, and returns whether the batch should carry an offset.
fn filter_records(part: StreamRange, settings: &Settings, records: &mut Vec<Record>) -> bool {
    let StreamRange::RemovalsBefore(_) = part else {
        return true;
    };
    records.retain(|record| {
        let event = &record.value.value;
        match event.get("op").and_then(Value::as_str) {
            Some("c" | "u") => !is_fully_snapshotted(event, settings),
            Some(_) => true,
            None => event.is_null(),
        }
    });
    false
}

fn is_fully_snapshotted(event: &Value, settings: &Settings) -> bool {
    let name = |field: &str| {
        event
            .get("source")
            .and_then(|source| source.get(field))
            .and_then(Value::as_str)
            .unwrap_or("")
            .to_owned()
    };
    let table = TableId::new(name("schema"), name("table"));
    settings.filter.query_override(&table).is_none()
        && settings.filter.snapshots(&table).unwrap_or(false)
}

fn table_by_oid(
    tables: &HashMap<u32, Option<TableVersion>>,
    relation: u32,
) -> Result<&TableVersion> {
    tables
        .get(&relation)
        .and_then(Option::as_ref)
        .ok_or_else(malformed)
}

struct Stream<'a> {
    part: StreamRange,
    settings: &'a Settings,
    changes: &'a mut Changes,
    survey: &'a mut CatalogMonitor,
    outlet: &'a mut BatchSender,
    link: ReplicationLink,
    /// An ordinary session. It is dropped after an error.
    catalog: Option<Session>,
    /// The prefetched TOAST values, by table.
    answers: HashMap<u32, LookupCache>,
    /// The number of consecutive failed catalog checks.
    failed_checks: u32,
    records: Vec<Record>,
}

impl Stream<'_> {
    /// Reads changes and delivers them in batches, until the end of the range.
    async fn run(&mut self, incremental: &mut Incremental) -> Result<()> {
        let end = match self.part {
            StreamRange::All => Lsn(u64::MAX),
            StreamRange::Before(end) | StreamRange::RemovalsBefore(end) => end,
        };
        let mut sent = self.changes.position;
        let mut sent_at = Instant::now();
        let heartbeat_interval = Some(self.settings.config.millis("heartbeat.interval.ms"))
            .filter(|interval| !interval.is_zero());

        loop {
            let mut bytes = 0;
            let mut needs_input = false;
            while !self.outlet.is_full(&self.records, bytes) {
                let Some(frame) = self.link.session.buffered()? else {
                    needs_input = true;
                    break;
                };

                bytes += frame.body.len();
                // `d` is CopyData, which carries the stream, and `N` is a notice. CopyDone,
                // CommandComplete and ReadyForQuery end the stream.
                match frame.tag {
                    b'd' => {}
                    b'c' | b'C' | b'Z' => {
                        return Err(ConnectError::retriable(
                            "PostgreSQL has ended the stream, as it does when it shuts down",
                        ));
                    }
                    b'N' => {
                        self.notice(parse_error_response(&frame.body)?)?;
                        continue;
                    }
                    _ => continue,
                }

                match pgoutput::parse(&frame.body)? {
                    ReplicationMessage::Keepalive {
                        end: lsn,
                        wants_reply,
                    } => {
                        self.link.received = self.link.received.max(lsn);
                        self.changes.keepalive(lsn.min(end));
                        if wants_reply {
                            self.link.answer().await?;
                        }
                    }
                    ReplicationMessage::Message(_, Message::Begin { commit, .. })
                        if commit >= end =>
                    {
                        return Ok(());
                    }
                    ReplicationMessage::Message(
                        lsn,
                        Message::Logical {
                            is_transactional: false,
                            ..
                        },
                    ) if lsn > end => return Ok(()),
                    ReplicationMessage::Message(_, Message::Relation(relation)) => {
                        self.describe(relation).await?
                    }
                    ReplicationMessage::Message(lsn, Message::Row { relation, change }) => {
                        bytes += self.row(lsn, relation, change).await?
                    }
                    ReplicationMessage::Message(lsn, Message::Truncate(relations)) => {
                        self.survey.truncated(&relations);
                        self.changes
                            .apply(lsn, Message::Truncate(relations), &mut self.records)?;
                    }
                    ReplicationMessage::Message(lsn, message) => {
                        self.changes.apply(lsn, message, &mut self.records)?
                    }
                }

                if self.changes.position.commit >= end {
                    return Ok(());
                }
                if incremental.should_step(self.changes) {
                    break;
                }
            }

            incremental.step(self.changes, &mut self.records);
            if let Some(heartbeat) = self.changes.events.heartbeat() {
                self.records.push(heartbeat);
                // Streaming does not depend on the heartbeat query, so a failure is only reported.
                if let Err(error) = self.run_heartbeat_query().await {
                    self.changes
                        .events
                        .warn_once(&format!("heartbeat.action.query has failed: {error}"));
                }
            }

            if self.part == StreamRange::All && self.survey.is_due() {
                self.check_catalog().await?;
            }

            let position = filter_records(self.part, self.settings, &mut self.records)
                .then_some(self.changes.position);
            let is_dirty = position
                .is_some_and(|position| position != sent || !self.outlet.waiting().is_empty());
            let has_chunk_updates = position.is_some() && self.outlet.snapshots.is_dirty();

            if !self.records.is_empty()
                || has_chunk_updates
                || (is_dirty && sent_at.elapsed() >= IDLE_INTERVAL)
            {
                self.outlet.doubts = self.changes.doubts.settle(self.changes.position.commit);
                let next_records = Vec::with_capacity(self.records.len());
                let batch = self
                    .outlet
                    .batch(std::mem::replace(&mut self.records, next_records), position);
                self.link.deliver(batch, self.outlet, self.settings).await?;
                sent = self.changes.position;
                sent_at = Instant::now();
            }

            if needs_input {
                let deadline = Instant::now()
                    + heartbeat_interval
                        .unwrap_or(IDLE_INTERVAL)
                        .min(incremental.longest_wait());
                self.link.wait(self.outlet, self.settings, deadline).await?;
            }
        }
    }

    fn notice(&mut self, notice: ConnectError) -> Result<()> {
        match (lacks_publication(&notice, self.settings), self.part) {
            // The upcoming snapshot covers the changes that the server skips.
            (true, StreamRange::RemovalsBefore(_)) => {}
            (true, _) => return Err(notice),
            (false, _) => self
                .changes
                .events
                .warn_once(&format!("the server warns: {notice}")),
        }
        Ok(())
    }

    /// Handles a row change. Returns the size of the values read from its table.
    async fn row(&mut self, lsn: Lsn, relation: u32, change: RowChange<'_>) -> Result<usize> {
        self.changes.events.place = ChangePosition::Lsn(lsn.0);
        let captured = self.changes.tables.get(&relation).and_then(Option::as_ref);
        if let Some(captured) = captured {
            self.changes
                .doubts
                .see(relation, captured, &change, &self.changes.events);
        }

        let Some(lookup) = captured
            .zip(self.changes.xid())
            .and_then(|(captured, xid)| Lookup::new(captured, xid, &change))
        else {
            return self
                .changes
                .apply(lsn, Message::Row { relation, change }, &mut self.records)
                .map(|()| 0);
        };

        let answer = self.answer(relation, &lookup).await?;
        let mut change = change;
        let Changes {
            tables,
            events,
            doubts,
            ..
        } = &mut *self.changes;
        let captured = table_by_oid(tables, relation)?;
        lookup.track_unverified(&answer, relation, captured, doubts, events);

        let bytes = lookup.fill(&answer, &mut change, captured, events)?;
        self.changes
            .apply(lsn, Message::Row { relation, change }, &mut self.records)
            .map(|()| bytes)
    }

    /// Handles a Relation message, which gives a table's columns for the changes that follow.
    async fn describe(&mut self, relation: Relation) -> Result<()> {
        if self.part == StreamRange::All {
            self.survey.described(&relation);
        }

        let mut captured = None;
        if catalog::is_captured(self.settings, &relation.id)? {
            let (current, attributes, types) = match self.look_up(&relation).await {
                Ok(found) => found,
                // The server or a firewall may have ended the session while it was idle.
                Err(_) => self.look_up(&relation).await?,
            };
            let table = TableVersion::new(
                relation.id,
                attributes,
                types,
                &self.changes.forms,
                &mut self.changes.events,
            )?;
            table.check_generated(&current, &mut self.changes.events)?;

            // A dropped table has no current columns, and with `REPLICA IDENTITY FULL` the stream
            // does not mark the key.
            let is_key_unknown = current.is_empty() && relation.identity == b'f';
            if table.table.key_columns.is_empty()
                && (is_key_unknown
                    || current
                        .iter()
                        .any(|attribute| attribute.key_position.is_some()))
            {
                let id = &table.table.id;
                let events = &self.changes.events;
                let cause = if is_key_unknown {
                    "it has been dropped, so its key is unknown"
                } else {
                    "it has got a key that its older changes lack"
                };
                let problem = format!(
                    "{cause}; those changes have none, and their deletes remove no row from a sink"
                );
                events.note(&Discrepancy::new(
                    "changes-without-key",
                    id,
                    problem,
                    events.refill_advice(id),
                ));
            }

            captured = Some(table);
        }

        self.changes.tables.insert(relation.oid, captured);
        Ok(())
    }

    /// Returns the current columns, the columns at the time of the change, and their types.
    async fn look_up(
        &mut self,
        relation: &Relation,
    ) -> Result<(Vec<Attribute>, Vec<Attribute>, Types)> {
        let mut session = self.take_catalog().await?;
        let mut now = catalog::attributes(&mut session, relation.oid.into()).await?;

        // The change's transaction may not be visible in the catalog yet, such as one that creates
        // and fills a table. Its key and types would then be missing until the task restarts.
        let differs = relation.columns.iter().any(|sent| {
            !now.iter()
                .any(|attribute| attribute.name == sent.name && attribute.type_oid == sent.type_oid)
        });

        if let Some(xid) = self.changes.xid().filter(|_| differs) {
            wait_until_visible(&mut session, xid).await?;
            now = catalog::attributes(&mut session, relation.oid.into()).await?;
        }

        // A migration may have replaced the table, and the topic then uses the new one's key.
        if now.is_empty() {
            self.changes.events.note(&drift::dropped_table_entry(
                &relation.id,
                &self.changes.events,
            ));
            now = catalog::attributes_by_name(&mut session, &relation.id).await?;
        }

        let attributes = attributes_at_change(relation, &now);
        let types = catalog::types(&mut session, &attributes).await?;
        self.catalog = Some(session);
        Ok((now, attributes, types))
    }

    /// Returns a TOAST lookup's result, from the prefetched ones or else by querying the table.
    async fn answer(&mut self, relation: u32, lookup: &Lookup) -> Result<LookupResult> {
        let answers = self.answers.entry(relation).or_default();
        if let Some(answer) = answers.take(lookup) {
            return Ok(answer);
        }

        let captured = table_by_oid(&self.changes.tables, relation)?;
        let lookups = answers.plan(
            lookup,
            relation,
            captured,
            self.link.session.peek_copy_data(),
        );
        let settings = self.settings;
        let idle_session = self.catalog.take();
        let lock_ms = settings.config.integer("snapshot.lock.timeout.ms");

        let fetch = async {
            if let Some(mut session) = idle_session {
                match answers
                    .fetch(&mut session, relation, &lookups, lock_ms)
                    .await
                {
                    // The server or a firewall may have ended the session while it was idle.
                    Err(error) if !is_locked(&error) => {}
                    fetched => return fetched.map(|answer| (answer, session)),
                }
            }

            let mut session = settings.connect().await?;
            answers
                .fetch(&mut session, relation, &lookups, lock_ms)
                .await
                .map(|answer| (answer, session))
        };

        // Send keepalives, because a migration's lock may outlast the server's timeout.
        let fetched = match self
            .link
            .run_with_keepalive(self.outlet, Box::pin(fetch))
            .await?
        {
            // This lock blocks all later changes, so fail instead of appearing to be running.
            Err(error) if is_locked(&error) => Err(ConnectError::retriable(
                "the table has been locked for snapshot.lock.timeout.ms: end the transaction that \
                 pg_locks shows, or wait for it",
            )),
            fetched => fetched,
        };

        let add_context = |error: ConnectError| {
            error.context(escape::line(&format!(
                "cannot read an unchanged large value from {}",
                captured.table.id
            )))
        };
        let (answer, session) = fetched.map_err(add_context)?;
        self.catalog = Some(session);
        Ok(answer)
    }

    async fn take_catalog(&mut self) -> Result<Session> {
        match self.catalog.take() {
            Some(session) => Ok(session),
            None => self.settings.connect().await,
        }
    }

    /// Checks the catalog. A failure is only reported, and each retry gets a longer timeout.
    async fn check_catalog(&mut self) -> Result<()> {
        let began = Instant::now();
        let limit = MIN_QUERY_TIMEOUT * (1 << self.failed_checks.min(6));

        let settings = self.settings;
        let idle_session = self.catalog.take();
        let check_catalog = async {
            let mut session = match idle_session {
                Some(session) => session,
                None => settings.connect().await?,
            };
            self.survey
                .check_catalog(&mut session, settings, self.changes, false)
                .await
                .map(|()| session)
        };

        let checked = self
            .link
            .run_with_keepalive(self.outlet, timeout(limit, check_catalog))
            .await?;
        let mut interval = settings.config.millis("status.update.interval.ms");

        match checked.unwrap_or_else(|_| {
            Err(ConnectError::retriable(
                "the server has not answered the catalog query in time",
            ))
        }) {
            Ok(session) => (self.catalog, self.failed_checks) = (Some(session), 0),
            // The server or a firewall may have ended the session while it was idle.
            Err(_) if self.failed_checks == 0 => {
                (interval, self.failed_checks) = (Duration::ZERO, 1)
            }
            Err(error) => {
                self.failed_checks = self.failed_checks.saturating_add(1);
                self.changes.events.warn_once(&format!(
                    "cannot check the tables for changes that have no events: {error}"
                ));
            }
        }

        self.survey.rest(began, interval);
        self.survey
            .store(settings, &mut self.changes.events, self.outlet);
        Ok(())
    }

    async fn run_heartbeat_query(&mut self) -> Result<()> {
        if let Some(query) = self.settings.config.optional("heartbeat.action.query") {
            let mut session = self.take_catalog().await?;
            session.query(query).await?;
            self.catalog = Some(session);
        }
        Ok(())
    }
}
