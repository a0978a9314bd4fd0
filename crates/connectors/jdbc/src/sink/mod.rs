//! The JDBC sink, in Confluent's and Debezium's variants. Each `put` is one ordered transaction.
//!
//! Source: `JdbcSinkTask`, `JdbcDbWriter`, `BufferedRecords`; Debezium's `JdbcChangeEventSink`.
//!
//! Differs: Java caches table definitions. This sink re-reads them on each `put`, because
//! validating against stale columns could reject or round valid values.

mod change;
mod config;
mod conflicts;
mod documents;
mod encoding;
mod event;
mod fit;
mod keys;
mod loss;
mod naming;
mod plan;
mod replica;
mod retype;
mod run;
mod sql;
mod structure;
mod topics;
mod truncates;

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, ErrorKind, Properties, Rejection,
    Result, SinkConnector, SinkOffsets, SinkRecord, SinkTask, TopicPartition,
};
use tokio::time::Instant;

use self::change::Change;
pub(crate) use self::config::Flavor;
use self::config::{Operation, Settings};
use self::conflicts::{Conflicts, EQUAL_KEYS, is_conflict, row_key};
use self::event::{Event, Kind};
use self::fit::ValueConverter;
pub(crate) use self::keys::{confluent_keys, debezium_keys};
use self::loss::Loss;
use self::plan::{TableHistory, TransactionPlan, add_table_context};
use self::replica::{Bypass, Replica, violates_foreign_key};
use self::structure::collation_advice;
use self::truncates::{Truncates, may_be_merged};
use crate::database::{Connection, Database, Drivers, config_error};
use crate::dialect::TableId;

pub(crate) struct JdbcSink {
    pub(crate) drivers: Drivers,
    pub(crate) original: Flavor,
}

#[async_trait]
impl Connector for JdbcSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        config::read(self.drivers, config, self.original)
            .err()
            .into_iter()
            .collect()
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for JdbcSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let (database, settings) =
            config::read(self.drivers, config, self.original).map_err(config_error)?;

        // Connect now, so that a wrong password fails at startup.
        let connection = Some(database.connect(&context).await?);
        let tolerates_errors = config
            .originals()
            .get("errors.tolerance")
            .is_some_and(|tolerance| tolerance.trim().eq_ignore_ascii_case("all"));
        let truncates = Truncates::new(config);
        let (tables, conflicts, after_delete) = Default::default();

        Ok(Box::new(Task {
            database,
            settings,
            context,
            connection,
            truncates,
            tables,
            conflicts,
            tolerates_errors,
            after_delete,
        }))
    }
}

struct Task {
    database: Database,
    settings: Settings,
    context: Context,
    connection: Option<Connection>,
    truncates: Truncates,
    tables: TableHistory,
    conflicts: Conflicts,
    tolerates_errors: bool,
    /// Partitions whose last record was a delete. Used only if table names come from the events.
    after_delete: BTreeSet<Arc<TopicPartition>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    /// Writes a deferred record.
    Retry,
    /// Deletes the rows of deferred records first, because they may hold each other's unique
    /// values.
    Reinsert,
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        self.retry_deferred(records.is_empty()).await?;
        self.transact(records, Attempt::First)
            .await
            .map(|()| Vec::new())
    }

    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        self.conflicts.safe_offsets(current)
    }

    fn awaits_commit(&self) -> bool {
        self.conflicts.needs_redelivery
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.conflicts.forget(partitions);
        Ok(())
    }

    fn keeps_earlier_puts(&self) -> bool {
        true
    }

    async fn stop(&mut self) {
        self.connection = None;
    }
}

impl Task {
    /// Writes records in one transaction, and repeats it while the database is unavailable.
    async fn transact(&mut self, records: &[SinkRecord], attempt: Attempt) -> Result<()> {
        let mut retries = 0;
        while !records.is_empty() {
            let mut connection = match Connection::reuse(&mut self.connection).await {
                Some(connection) => connection,
                None => {
                    self.tables.replica = Replica::default();
                    self.database.connect(&self.context).await?
                }
            };

            let written = self
                .write_or_bypass(&mut connection, records, attempt)
                .await;
            let written = match (written, records) {
                // The worker splits a rejected batch until the conflicting record is alone.
                (Err(error), [sunk]) if attempt == Attempt::First && is_conflict(&error) => {
                    self.handle_conflict(&mut connection, sunk, error).await
                }
                (written, _) => written,
            };
            let Err(error) = written else {
                self.connection = Some(connection);
                break;
            };

            match error.kind() {
                ErrorKind::Retriable if retries < self.settings.retries => retries += 1,
                // Do not retry: the commit may have succeeded and its response been lost.
                ErrorKind::Retriable => return Err(ConnectError::failed(error)),
                ErrorKind::Data => {
                    // If the rollback fails, closing the connection has the same effect.
                    self.connection = connection
                        .command("ROLLBACK")
                        .await
                        .is_ok()
                        .then_some(connection);
                    return Err(error);
                }
                _ => return Err(error),
            }

            drop(connection);
            self.context.warn(&format!(
                "{error} (retry {retries} of {})",
                self.settings.retries
            ));
            tokio::time::sleep(self.settings.backoff).await;
        }

        Ok(())
    }

    /// Writes with the target's rules on, and again as a replica if a foreign key rejects CDC rows.
    async fn write_or_bypass(
        &mut self,
        connection: &mut Connection,
        records: &[SinkRecord],
        attempt: Attempt,
    ) -> Result<()> {
        let written = self.write(connection, records, attempt).await;
        if self.tables.replica.decisions.is_empty()
            || !written.as_ref().is_err_and(violates_foreign_key)
        {
            return written;
        }

        connection.command("ROLLBACK").await?;
        // The worker splits only a new batch that has a bad record.
        let will_be_split = records.len() > 1
            && attempt == Attempt::First
            && written.is_err_and(|error| error.kind() == ErrorKind::Data);
        self.tables.replica.bypass = if will_be_split {
            Bypass::IfHarmless
        } else {
            Bypass::All
        };
        let repeated = self.write(connection, records, attempt).await;
        self.tables.replica.bypass = Bypass::None;
        repeated
    }

    /// Handles a record that violates a unique index. It is written again if its key may merge with
    /// an equal one, deferred if it may wait, and otherwise fails.
    async fn handle_conflict(
        &mut self,
        connection: &mut Connection,
        sunk: &SinkRecord,
        error: ConnectError,
    ) -> Result<()> {
        connection.command("ROLLBACK").await?;
        let settings = &self.settings;
        let event = Event::from_record(sunk, self.settings.original)?;
        let id = settings.naming.table_of(&sunk.record.topic, event.source)?;
        let mut change = Change::from_record(sunk, &event, settings)?;
        let has_equal_keys = error.to_string().contains(EQUAL_KEYS);

        if has_equal_keys && !change.is_from_cdc {
            // An application may rely on this, as for email addresses.
            self.context.record(
                &Loss::MergedKeys.discrepancy(&id, None, settings),
                &sunk.origin,
            );
            self.tables.merging_keys.insert(id);
            return self
                .write(connection, std::slice::from_ref(sunk), Attempt::First)
                .await;
        }

        let error = match has_equal_keys {
            true => ConnectError::failed(format!(
                "{error}; {}",
                collation_advice(connection, &id, &change, settings.dialect).await?
            )),
            false if change.is_from_mysql => ConnectError::data(format!(
                "{error}; if a cascade in the source has deleted the other row, delete it here \
                 too, or drop the index"
            )),
            false => error,
        };

        // Plain records may well be duplicates, and if those are tolerated, a replay passes anyway.
        let may_wait = matches!(change.operation, Operation::Upsert | Operation::Update)
            && (change.is_from_cdc || !self.tolerates_errors);
        let key = row_key(&id, &change);
        self.conflicts
            .complete(&key, &mut change, &settings.placeholder);

        let is_deferred = may_wait
            && !settings.conflict_timeout.is_zero()
            && self.conflicts.defer(key, sunk, &change);
        if !is_deferred {
            return Err(error);
        } else if has_equal_keys {
            self.context.warn(&error.to_string());
        }

        Ok(())
    }

    /// Retries the deferred rows that are due: each by itself, and then, for upserts with deletes
    /// enabled, those that remain of each table together.
    async fn retry_deferred(&mut self, is_idle: bool) -> Result<()> {
        let began = Instant::now();
        let tables = self.conflicts.due();
        if tables.is_empty() {
            return Ok(());
        }

        let ignore_rejection = |error: ConnectError| {
            if error.kind() == ErrorKind::Data {
                Ok(())
            } else {
                Err(error)
            }
        };

        for record in tables.into_iter().flatten().collect::<Vec<_>>() {
            self.transact(&[record], Attempt::Retry)
                .await
                .or_else(ignore_rejection)?;
        }

        for records in self.conflicts.due() {
            if records.len() > 1
                && self.settings.deletes
                && self.settings.operation == Operation::Upsert
            {
                self.transact(&records, Attempt::Reinsert)
                    .await
                    .or_else(ignore_rejection)?;
            }
        }

        self.conflicts
            .finish_retries(began, self.settings.conflict_timeout, is_idle);
        Ok(())
    }

    /// Runs DDL before the transaction begins, because DDL commits implicitly in MySQL.
    async fn write(
        &mut self,
        connection: &mut Connection,
        records: &[SinkRecord],
        attempt: Attempt,
    ) -> Result<()> {
        self.tables.replica.decisions.clear();
        let Task {
            database,
            settings,
            context,
            truncates,
            tables: history,
            conflicts,
            after_delete,
            ..
        } = self;

        let settings = &*settings;
        let context = &*context;
        let fitter = &ValueConverter {
            dialect: settings.dialect,
            zone: &database.zone,
            encoding: settings.encoding,
        };
        let mut plan = TransactionPlan::new(settings, context, fitter, history);
        let mut cached_table: Option<(&str, TableId)> = None;
        let mut last_was_delete = after_delete.clone();
        let mut written_keys = BTreeSet::new();
        let mut replacements = Vec::new();

        for sunk in records {
            let topic = &*sunk.record.topic;
            let origin = &sunk.origin;
            let event = Event::from_record(sunk, settings.original)?;
            if settings.naming.uses_source {
                let follows_delete = last_was_delete.remove(&origin.partition);
                if event.kind == Kind::Delete {
                    last_was_delete.insert(origin.partition.clone());
                } else if event.kind == Kind::Tombstone && !follows_delete {
                    plan.losses.add(
                        Loss::TombstoneWithoutTable,
                        &TableId::new(None, topic),
                        None,
                        origin,
                    );
                }
            }

            // The preceding delete event has removed the row, and only it names the table.
            if event.kind == Kind::Definition
                || event.kind == Kind::Tombstone && settings.naming.uses_source
            {
                continue;
            }

            // Reuse the previous record's table if the topic alone determines it.
            cached_table.take_if(|(last, _)| *last != topic || settings.naming.uses_source);
            let (_, id) = match &mut cached_table {
                Some(known) => known,
                none => none.insert((topic, settings.naming.table_of(topic, event.source)?)),
            };

            let is_second_source_after_truncate = settings.truncates
                && event.kind != Kind::Tombstone
                && truncates.see(id, origin, event.source);
            if is_second_source_after_truncate {
                context.record(
                    &Loss::SharedTableEmptied.discrepancy(id, None, settings),
                    origin,
                );
            }

            let skipped = match event.kind {
                Kind::Delete | Kind::Tombstone
                    if !settings.deletes && settings.original == Flavor::Debezium =>
                {
                    Some(Loss::DeleteSkipped)
                }
                Kind::Truncate if !settings.truncates => Some(Loss::TruncateSkipped),
                Kind::Truncate => {
                    let change = Change::from_record(sunk, &event, settings)?;
                    let cascades = plan.cascades(connection, id, &change).await?;
                    let is_in_doubt = may_be_merged(connection, id, &sunk.record).await?;
                    truncates
                        .skip_reason(id, settings, origin, event.source, is_in_doubt, context)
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

            let mut change = Change::from_record(sunk, &event, settings)?;
            if !conflicts.is_empty() && written_keys.insert(row_key(id, &change)) {
                conflicts.complete(&row_key(id, &change), &mut change, &settings.placeholder);
            }

            // Plan all deletes first. The rows are written again after the loop.
            if attempt == Attempt::Reinsert {
                if plan.can_replace(connection, id, &change).await? {
                    plan.add(
                        connection,
                        topic,
                        id,
                        Change::from_record(
                            sunk,
                            &Event {
                                kind: Kind::Delete,
                                ..event
                            },
                            settings,
                        )?,
                    )
                    .await?;
                }

                replacements.push((topic, id.clone(), change));
                continue;
            }

            plan.add(connection, topic, id, change)
                .await
                .map_err(|error| add_table_context(id, error))?;
        }

        for (topic, id, change) in replacements {
            plan.add(connection, topic, &id, change).await?;
        }

        plan.commit(connection).await?;
        written_keys.iter().for_each(|key| conflicts.resolve(key));
        if attempt == Attempt::First {
            *after_delete = last_was_delete;
        }

        Ok(())
    }
}
