//! The JDBC sink, in Confluent's and Debezium's variants. Each `put` is one ordered transaction.
//!
//! Source: `JdbcSinkTask`, `JdbcDbWriter`, `BufferedRecords`; Debezium's `JdbcChangeEventSink`.
//!
//! Differs: Java caches table definitions. This sink re-reads them on each `put`, because
//! validating against stale columns could reject or round valid values.

mod change;
mod config;
mod documents;
mod encoding;
mod event;
mod fit;
mod keys;
mod loss;
mod naming;
mod run;
mod sql;
mod structure;
mod truncates;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, ErrorKind, Properties, Rejection, Result, SinkConnector, SinkRecord, SinkTask,
    TopicPartition,
};

use self::change::Change;
pub(crate) use self::config::Flavor;
use self::config::{Operation, Settings};
use self::documents::DocumentColumns;
use self::event::{Event, Kind};
use self::fit::ValueConverter;
pub(crate) use self::keys::{confluent_keys, debezium_keys};
use self::loss::{Loss, Losses};
use self::run::ChangeRun;
use self::structure::SchemaEvolver;
use self::truncates::{Truncates, has_cascade, may_be_merged};
use crate::database::{Connection, Database, Drivers, config_error};
use crate::dialect::{Dialect, TableId};
use crate::driver::Table;

pub(crate) struct JdbcSink {
    pub(crate) drivers: Drivers,
    pub(crate) original: Flavor,
}

#[async_trait]
impl Connector for JdbcSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        config::read(self.drivers, config, self.original).err().into_iter().collect()
    }

    async fn task_configs(&mut self, _config: &Config, _context: &Context, max_tasks: usize) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for JdbcSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let (database, settings) = config::read(self.drivers, config, self.original).map_err(config_error)?;
        // Connect now, so that a wrong password fails at startup.
        let connection = Some(database.connect(&context).await?);
        let (truncates, documents) = (Truncates::new(config), DocumentColumns::default());
        Ok(Box::new(Task { database, settings, context, connection, truncates, documents, after_delete: BTreeSet::new() }))
    }
}

struct Task {
    database: Database,
    settings: Settings,
    context: Context,
    connection: Option<Connection>,
    truncates: Truncates,
    documents: DocumentColumns,
    /// Partitions whose last record was a delete. Used only if table names come from the events.
    after_delete: BTreeSet<Arc<TopicPartition>>,
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let mut retries = 0;
        while !records.is_empty() {
            let mut connection = match Connection::reuse(&mut self.connection).await {
                Some(connection) => connection,
                None => self.database.connect(&self.context).await?,
            };
            let Err(error) = self.write(&mut connection, records).await else {
                self.connection = Some(connection);
                break;
            };
            match error.kind() {
                ErrorKind::Retriable if retries < self.settings.retries => retries += 1,
                // Do not retry: the commit may have succeeded and its response been lost.
                ErrorKind::Retriable => return Err(ConnectError::failed(error)),
                ErrorKind::Data => {
                    // If the rollback fails, closing the connection has the same effect.
                    self.connection = connection.command("ROLLBACK").await.is_ok().then_some(connection);
                    return Err(error);
                }
                _ => return Err(error),
            }
            drop(connection);
            self.context.warn(&format!("{error} (retry {retries} of {})", self.settings.retries));
            tokio::time::sleep(self.settings.backoff).await;
        }
        Ok(Vec::new())
    }

    fn keeps_earlier_puts(&self) -> bool {
        true
    }

    async fn stop(&mut self) {
        self.connection = None;
    }
}

impl Task {
    /// Runs DDL before the transaction begins, because DDL commits implicitly in MySQL.
    async fn write(&mut self, connection: &mut Connection, records: &[SinkRecord]) -> Result<()> {
        let Task { database, settings, context, truncates, documents, after_delete, .. } = self;
        let (settings, context) = (&*settings, &*context);
        let fitter = &ValueConverter { dialect: settings.dialect, zone: &database.zone, encoding: settings.encoding };
        let mut plan = TransactionPlan {
            settings,
            context,
            fitter,
            documents,
            tables: BTreeMap::new(),
            runs: Vec::new(),
            losses: Losses::new(settings),
        };
        let mut named: Option<(&str, TableId)> = None;
        let mut deleting = after_delete.clone();
        for sunk in records {
            let (topic, origin, event) = (&*sunk.record.topic, &sunk.origin, Event::from_record(sunk, settings.original)?);
            if settings.naming.uses_source {
                let follows_delete = deleting.remove(&origin.partition);
                if event.kind == Kind::Delete {
                    deleting.insert(origin.partition.clone());
                } else if event.kind == Kind::Tombstone && !follows_delete {
                    plan.losses.add(Loss::TombstoneWithoutTable, &TableId::new(None, topic), None, origin);
                }
            }
            // The preceding delete event has removed the row, and only it names the table.
            if event.kind == Kind::Definition || event.kind == Kind::Tombstone && settings.naming.uses_source {
                continue;
            }
            named.take_if(|(last, _)| *last != topic || settings.naming.uses_source);
            let (_, id) = match &mut named {
                Some(known) => known,
                none => none.insert((topic, settings.naming.table_of(topic, event.source)?)),
            };
            if settings.truncates && event.kind != Kind::Tombstone && truncates.see(id, origin, event.source) {
                context.record(&Loss::SharedTableEmptied.discrepancy(id, None, settings), origin);
            }
            let skipped = match event.kind {
                Kind::Delete | Kind::Tombstone if !settings.deletes && settings.original == Flavor::Debezium => Some(Loss::DeleteSkipped),
                Kind::Truncate if !settings.truncates => Some(Loss::TruncateSkipped),
                Kind::Truncate => {
                    let cascades = has_cascade(connection, id, settings.dialect).await?;
                    let is_in_doubt = may_be_merged(connection, id, &sunk.record).await?;
                    truncates
                        .skip_reason(id, &settings.naming, origin, event.source, is_in_doubt, context)
                        .await?
                        .or(cascades.then_some(Loss::TruncateWithCascade))
                }
                _ => None,
            };
            if let Some(loss) = skipped {
                plan.losses.add(loss, id, None, origin);
                continue;
            }
            if event.kind == Kind::Truncate {
                truncates.mark_truncated(id);
            } else if event.kind == Kind::Update && settings.operation == Operation::Insert {
                plan.losses.add(Loss::UpdateInserted, id, None, origin);
            }
            let change = Change::from_record(sunk, &event, settings)?;
            plan.add(connection, topic, id, &change).await.map_err(|error| add_table_context(id, error))?;
        }
        plan.commit(connection).await?;
        *after_delete = deleting;
        Ok(())
    }
}

struct TransactionPlan<'a> {
    settings: &'a Settings,
    context: &'a Context,
    fitter: &'a ValueConverter<'a>,
    documents: &'a mut DocumentColumns,
    tables: BTreeMap<TableId, Option<Table>>,
    runs: Vec<ChangeRun<'a>>,
    losses: Losses<'a>,
}

impl<'a> TransactionPlan<'a> {
    async fn add(&mut self, connection: &mut Connection, topic: &str, id: &TableId, change: &Change<'a>) -> Result<()> {
        let TransactionPlan { settings, context, fitter, .. } = *self;
        if !self.runs.last().is_some_and(|run| run.takes(id, change)) {
            let (table, awaits_rows) = match self.tables.entry(id.clone()) {
                Entry::Occupied(known) => (known.into_mut(), true),
                Entry::Vacant(place) => (place.insert(connection.describe(id).await?), false),
            };
            let prepared = SchemaEvolver { connection, id, settings, fitter, context, awaits_rows }.prepare(table, change).await;
            if let Err(error) = prepared {
                let has_dots =
                    table.is_none() && error.kind() == ErrorKind::Failed && topic.contains('.') && id.to_string().contains(topic);
                return Err(if has_dots { ConnectError::failed(format!("{error}.{}", settings.naming.advice_for_dots())) } else { error });
            }
            let Some(table) = table else { return Ok(()) };
            if change.is_whole {
                self.documents.see(id, table, change);
            }
            self.runs.push(ChangeRun::new(topic, id, table, change, self.documents, settings)?);
        }
        self.runs.last_mut().map_or(Ok(()), |run| run.push(change, fitter, &mut self.losses))
    }

    async fn commit(mut self, connection: &mut Connection) -> Result<()> {
        // SQLite waits for other writers only if the write lock is taken at `BEGIN`.
        connection.command(if self.settings.dialect == Dialect::Sqlite { "BEGIN IMMEDIATE" } else { "BEGIN" }).await?;
        for run in &mut self.runs {
            run.write(connection, &mut self.losses).await.map_err(|error| add_table_context(run.table(), error))?;
        }
        connection.command("COMMIT").await?;
        self.losses.record(self.context);
        Ok(())
    }
}

fn add_table_context(id: &TableId, error: ConnectError) -> ConnectError {
    error.context(format_args!("cannot write to {id}"))
}
