//! Writes a run of consecutive changes with the same table, operation and fields.

use std::collections::HashSet;

use ottla_connect_api::{ConnectError, ErrorKind, Origin, Result, Value};
use ottla_connector_datum::debezium_name;
use ottla_connector_datum::time::Moment;

use super::change::{Change, Entry};
use super::config::{Operation, Settings};
use super::conflicts::{EQUAL_KEYS, OTHER_KEY, is_conflict};
use super::documents::{self, DocumentColumns};
use super::fit::{ConvertError, ValueConverter, check_numeric_text};
use super::loss::{Loss, Losses};
use super::replica::Rules;
use super::sql::{ColumnRole, StatementLayout, TargetColumn};
use crate::database::{Connection, to_fatal_error};
use crate::dialect::{Dialect, TableId};
use crate::driver::{Cell, Column, Row, SqlType, Statement, Table, TableKind, find_column};
use crate::error_codes::{mysql_code, sqlstate};

const MAX_PIPELINED_STATEMENTS: usize = 100;

pub(super) struct ChangeRun<'a> {
    settings: &'a Settings,
    operation: Operation,
    layout: StatementLayout<'a>,
    /// Whether MySQL's session uses UTC for this run, since DST makes local times ambiguous.
    is_in_utc: bool,
    /// Row counts are unreliable for views, whose triggers do the writing.
    is_view: bool,
    is_whole: bool,
    /// Required columns that have no field in the records' schema.
    unfilled: Vec<String>,
    is_from_cdc: bool,
    pub(super) rules: Rules,
    rows: Vec<Row>,
    origins: Vec<&'a Origin>,
}

impl<'a> ChangeRun<'a> {
    /// Starts a run for a change whose fields all have columns.
    pub(super) fn new(
        topic: &str,
        id: &TableId,
        table: &Table,
        change: &Change<'a>,
        keeps_keys_apart: bool,
        settings: &'a Settings,
    ) -> Result<ChangeRun<'a>> {
        let target = |(at, entry): (usize, &Entry<'a>)| {
            let column = find_column(&table.columns, entry.name)?.clone();
            Some(TargetColumn {
                field: entry.name,
                role: column_role(change, at, &column, settings),
                column,
            })
        };

        let targets: Vec<TargetColumn> = change
            .entries
            .iter()
            .enumerate()
            .filter_map(target)
            .collect();
        let has_schema = change.entries.iter().all(|entry| entry.schema.is_some());

        // Fields that differ only in case may map to one column, and SQLite would drop one value.
        let mut columns = HashSet::new();
        if let Some(TargetColumn { column, .. }) = targets
            .iter()
            .find(|target| !columns.insert(&target.column.name))
        {
            let message = format!(
                "two fields map to the column {}; rename one with ReplaceField",
                column.name
            );
            return Err(if has_schema {
                ConnectError::failed(message)
            } else {
                ConnectError::data(message)
            });
        }

        let needs_value = |column: &&Column| {
            has_schema && !column.nullable && !column.has_default && !column.auto_increment
        };
        let unfilled = table
            .columns
            .iter()
            .filter(needs_value)
            .filter(|column| !columns.contains(&column.name));

        // Never clear a column that the database fills or that the config excludes.
        let is_filled = |column: &Column| {
            column.has_default || column.auto_increment || column.is_computed || column.is_identity
        };
        let must_clear = |column: &&Column| {
            let is_absent = change.is_whole && !columns.contains(&column.name);
            is_absent
                && column.nullable
                && !is_filled(column)
                && settings.fields.includes_column(topic, &column.name)
        };

        let cleared = table
            .columns
            .iter()
            .filter(must_clear)
            .map(|column| column.name.clone())
            .collect();

        Ok(ChangeRun {
            settings,
            operation: change.operation,
            is_in_utc: has_instant(&targets, change),
            is_view: table.kind == TableKind::View,
            is_whole: change.is_whole,
            unfilled: unfilled.map(|column| column.name.clone()).collect(),
            layout: StatementLayout {
                dialect: settings.dialect,
                table: id.clone(),
                targets,
                key_count: change.key_count,
                cleared,
                keeps_keys_apart,
            },
            is_from_cdc: change.is_from_cdc,
            rules: Rules::default(),
            rows: Vec::new(),
            origins: Vec::new(),
        })
    }

    pub(super) fn table(&self) -> &TableId {
        &self.layout.table
    }

    /// Returns whether `change` has this run's table, operation and columns, and so can join it.
    pub(super) fn takes(&self, table: &TableId, change: &Change) -> bool {
        let StatementLayout {
            targets, key_count, ..
        } = &self.layout;
        let is_same = |(at, target): (usize, &TargetColumn)| {
            target.field == change.entries[at].name
                && target.role == column_role(change, at, &target.column, self.settings)
        };
        (self.table(), self.operation, *key_count, targets.len())
            == (
                table,
                change.operation,
                change.key_count,
                change.entries.len(),
            )
            && targets.iter().enumerate().all(is_same)
            && (self.is_whole, self.is_from_cdc) == (change.is_whole, change.is_from_cdc)
            && self.is_in_utc == has_instant(targets, change)
            && change.removed.is_empty()
    }

    /// Fails if the run would clear a value in a column that may be the user's own.
    pub(super) async fn check_cleared(
        &mut self,
        connection: &mut Connection,
        known: &DocumentColumns,
    ) -> Result<()> {
        let settings = self.settings;
        let layout = &mut self.layout;
        let is_field =
            |name: &String| settings.fields.has_include_list() || known.has(&layout.table, name);
        let (fields, unknown): (Vec<_>, Vec<_>) =
            layout.cleared.iter().cloned().partition(is_field);
        layout.cleared = fields;
        if unknown.is_empty() || !matches!(self.operation, Operation::Upsert | Operation::Update) {
            return Ok(());
        }

        let query = layout.find_value(&unknown, &self.rows);
        match connection.texts(&query, 0).await?.pop() {
            None => Ok(()),
            Some(name) => Err(ConnectError::failed(format!(
                "a document has no field {name}, but its row in {} has a value there; set {}, and \
                 include {name} to clear it, or leave it out to keep it",
                layout.table, settings.words.field_list
            ))),
        }
    }

    /// Adds a row. The error has the index of the entry that does not fit its column.
    pub(super) fn push(
        &mut self,
        change: &Change<'a>,
        fitter: &ValueConverter,
        losses: &mut Losses<'a>,
    ) -> Result<(), (usize, ConvertError)> {
        let mut row = Vec::with_capacity(self.layout.targets.len());
        for (at, (TargetColumn { column, role, .. }, entry)) in
            self.layout.targets.iter().zip(&change.entries).enumerate()
        {
            // Adjusting a key could merge rows.
            let adjusts = self.settings.adjusts_values && at >= change.key_count;
            let fitted = match role {
                ColumnRole::Unavailable => Ok((self.unavailable(entry, column, fitter), None)),
                // The first enum label is a temporary value until the row is written.
                ColumnRole::NoLabel => Ok((Cell::Integer(1), None)),
                ColumnRole::Given if column.is_computed && at >= change.key_count => {
                    Ok((Cell::Null, None))
                }
                // SQLite cannot widen a column, but keeps a fraction in one for integers.
                ColumnRole::Given
                    if change.is_whole
                        && self.settings.dialect == Dialect::Sqlite
                        && matches!(
                            (&column.ty, &*entry.value),
                            (SqlType::Integer(_), Value::Float64(_))
                        ) =>
                {
                    let cell = fitter.cell(entry.schema, &entry.value, &SqlType::Float64);
                    cell.map(|cell| (cell, None))
                }
                ColumnRole::Given if adjusts => {
                    fitter.adjust(entry, column, change.is_captured, self.is_in_utc)
                }
                ColumnRole::Given => fitter.fit(entry, column, change.is_captured, self.is_in_utc),
            };

            let (cell, mut loss) = fitted.map_err(|misfit| (at, misfit))?;
            if change.is_whole && *role == ColumnRole::Given {
                loss = loss.or_else(|| {
                    documents::detect_loss(&entry.value, &column.ty, at < change.key_count)
                });
            } else if change.is_captured
                && let Err(misfit) = check_numeric_text(&entry.value, &column.ty)
            {
                if !adjusts {
                    return Err((at, misfit));
                }
                loss = Some(Loss::RespelledText);
            }

            if let Some(loss) = entry.was_null.then_some(Loss::NullReplaced).or(loss) {
                losses.add(loss, self.table(), Some(&column.name), change.origin);
            }
            row.push(cell);
        }

        if change.hides_id {
            losses.add(Loss::HiddenId, self.table(), Some("id"), change.origin);
        }

        if self.rules.skipped & change.events != 0 {
            losses.add(Loss::SkippedRule, self.table(), None, change.origin);
        }

        self.rows.push(row);
        self.origins.push(change.origin);
        Ok(())
    }

    /// Returns the cell to insert for an unavailable value. Only required columns get the
    /// placeholder.
    fn unavailable(&self, entry: &Entry, column: &Column, fitter: &ValueConverter) -> Cell {
        // Check the schema too, because MariaDB's JSON type is text with a CHECK constraint.
        let is_json =
            column.ty == SqlType::Json || entry.schema.and_then(debezium_name) == Some("data.Json");
        let text = self.settings.placeholder.text();
        match &*entry.value {
            _ if column.nullable => Cell::Null,
            value if is_json && value.as_str() == Some(text) => {
                Cell::Text(serde_json::Value::from(text).to_string())
            }
            value => fitter
                .cell(entry.schema, value, &column.ty)
                .unwrap_or(Cell::Null),
        }
    }

    /// Writes the rows in their order, within the caller's transaction.
    pub(super) async fn write(
        &mut self,
        connection: &mut Connection,
        losses: &mut Losses<'a>,
    ) -> Result<()> {
        if self.is_in_utc {
            connection.command("SET time_zone = '+00:00'").await?;
        }
        let rows = std::mem::take(&mut self.rows);
        let written = self
            .write_rows(rows, connection, losses)
            .await
            .map_err(|error| self.explain(error));
        // After any other error the caller drops the connection.
        if self.is_in_utc
            && written
                .as_ref()
                .err()
                .is_none_or(|error| error.kind() == ErrorKind::Data)
        {
            connection.command("SET time_zone = DEFAULT").await?;
        }
        written
    }

    async fn write_rows(
        &self,
        mut rows: Vec<Row>,
        connection: &mut Connection,
        losses: &mut Losses<'a>,
    ) -> Result<()> {
        let layout = &self.layout;
        if self.operation == Operation::Truncate {
            return execute(connection, vec![layout.truncate()])
                .await
                .map(drop)
                .map_err(to_fatal_error);
        }

        let with_role = |role| {
            layout
                .targets
                .iter()
                .filter(move |target| target.role == role)
        };
        let updates = |rows: &[Row], clears_labels| {
            rows.iter()
                .map(|row| layout.update(row, clears_labels))
                .collect::<Vec<_>>()
        };
        let label_updates = if with_role(ColumnRole::NoLabel).next().is_some() {
            updates(&rows, true)
        } else {
            Vec::new()
        };
        let mut origins = self.origins.clone();

        // Avoid an upsert: it needs a value for each placeholder, which could violate constraints.
        let has_placeholder = with_role(ColumnRole::Unavailable).next().is_some();
        if layout.can_update()
            && (self.operation == Operation::Update
                || self.operation == Operation::Upsert && has_placeholder)
        {
            let counts = execute(connection, updates(&rows, false)).await?;
            // Keep only the rows that the update did not find.
            (rows, origins) = rows
                .into_iter()
                .zip(origins)
                .zip(counts)
                .filter(|(_, count)| *count == 0)
                .map(|(pair, _)| pair)
                .unzip();
        }

        if self.operation == Operation::Update {
            for origin in origins
                .into_iter()
                .filter(|_| layout.can_update() && !self.is_view)
            {
                losses.add(Loss::UpdateWithoutRow, self.table(), None, origin);
            }
        } else {
            self.write_batches(rows, connection).await?;
            for TargetColumn { column, .. } in with_role(ColumnRole::Unavailable) {
                origins.iter().for_each(|origin| {
                    losses.add(Loss::Unavailable, self.table(), Some(&column.name), origin)
                });
            }
        }

        execute(connection, label_updates).await.map(drop)
    }

    async fn write_batches(&self, rows: Vec<Row>, connection: &mut Connection) -> Result<()> {
        let expected = rows.len() as u64;
        let written: u64 = execute(
            connection,
            self.layout
                .batches(self.operation, rows, self.settings.batch_rows),
        )
        .await?
        .iter()
        .sum();

        // Fewer affected rows mean that the upsert's condition left some unchanged.
        let has_skipped = self.operation == Operation::Upsert
            && self.settings.dialect != Dialect::Mysql
            && written < expected;
        match self.layout.immutable_columns().next() {
            Some(column) if has_skipped && self.layout.can_update() => {
                let name = &column.name;
                Err(ConnectError::data(format!(
                    "the row has another value in the identity column {name}; make it GENERATED BY \
                     DEFAULT"
                )))
            }
            _ if has_skipped && self.layout.loose_keys().next().is_some() => {
                Err(ConnectError::data(EQUAL_KEYS))
            }
            _ => Ok(()),
        }
    }

    /// Rewrites database errors that would be misleading.
    fn explain(&self, error: ConnectError) -> ConnectError {
        let message = error.to_string();
        let is_named = |name: &&String| {
            message
                .split(|character: char| "\"'.".contains(character))
                .any(|word| word.trim() == name.as_str())
        };

        // MySQL's error 1690 is an overflow, which the guards in `on_conflict` cause on purpose.
        if error.kind() != ErrorKind::Data {
            error
        } else if self.operation == Operation::Upsert
            && message.contains('~')
            && message.ends_with(&mysql_code(1690))
        {
            ConnectError::data(OTHER_KEY)
        } else if self.operation == Operation::Upsert
            && message.contains("'exp(")
            && message.ends_with(&mysql_code(1690))
        {
            ConnectError::data(EQUAL_KEYS)
        } else if is_conflict(&error) {
            let advice = if self.operation == Operation::Insert {
                "; if records are repeated, as after a crash, set insert.mode=upsert"
            } else {
                ""
            };
            ConnectError::data(format!("{message}{advice}"))
        } else if message.contains(&format!("0x00 {}", sqlstate("22021")))
            || message.contains(&format!("escape sequence {}", sqlstate("22P05")))
        {
            ConnectError::data(format!(
                "{message}; to remove NUL characters outside the key, set \
                 inexact.value.handling.mode=adjust"
            ))
        } else if let Some(name) = self.unfilled.iter().find(is_named) {
            ConnectError::failed(format!(
                "the column {name} needs a value, and the records have no such field; give the \
                 column a default"
            ))
        } else if let Some(kept) = self
            .layout
            .targets
            .iter()
            .find(|target| target.role == ColumnRole::Unavailable && !target.column.nullable)
        {
            ConnectError::data(format!(
                "{message}; the event lacks the value of {}, so let that column be null",
                kept.column.name
            ))
        } else if self.is_from_cdc && !message.contains(';') {
            ConnectError::data(format!(
                "{message}; if the source's table was altered, alter this one in the same way"
            ))
        } else {
            error
        }
    }
}

/// Returns how the change's entry at index `at` is written to `column`.
fn column_role(change: &Change, at: usize, column: &Column, settings: &Settings) -> ColumnRole {
    let value = &*change.entries[at].value;
    match &column.ty {
        _ if at < change.key_count || column.is_computed => ColumnRole::Given,
        _ if settings.placeholder.matches(value) => ColumnRole::Unavailable,
        SqlType::Labels {
            labels,
            is_set: false,
        } if change.is_captured && change.key_count > 0 && value.as_str() == Some("") => {
            if labels.iter().any(String::is_empty) {
                ColumnRole::Given
            } else {
                ColumnRole::NoLabel
            }
        }
        _ => ColumnRole::Given,
    }
}

/// Returns whether a string with a UTC offset is written to a MySQL `TIMESTAMP` column.
fn has_instant(targets: &[TargetColumn], change: &Change) -> bool {
    let is_instant = |entry: &Entry| match entry.schema.and_then(debezium_name) {
        Some(name) => name == "time.ZonedTimestamp",
        None => matches!(
            entry
                .value
                .as_str()
                .and_then(|text| Moment::parse(text.trim())),
            Some(Moment::Instant(_))
        ),
    };
    let is_timestamp =
        |target: &TargetColumn| matches!(target.column.ty, SqlType::SessionTimestamp { .. });
    targets
        .iter()
        .zip(&change.entries)
        .any(|(target, entry)| is_timestamp(target) && is_instant(entry))
}

async fn execute(connection: &mut Connection, statements: Vec<Statement>) -> Result<Vec<u64>> {
    let mut counts = Vec::new();
    let mut statements = statements.into_iter().peekable();
    while statements.peek().is_some() {
        counts.extend(
            connection
                .execute(statements.by_ref().take(MAX_PIPELINED_STATEMENTS).collect())
                .await?,
        );
    }
    Ok(counts)
}
