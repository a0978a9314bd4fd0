//! Per-row evaluation of steps. A failed expression yields NULL and is logged. A row that exceeds
//! its budget fails the query.

use std::fmt::Display;
use std::time::Instant;

use ottla_sql_functions::{Aggregate, Failure, Meter, OverBudget, TableFunction};
use ottla_sql_language::ast::Expr;
use ottla_sql_language::{Name, Namespace, Row, Value};
use ottla_streams_core::{BoxError, RecordContext};
use ottla_wire::protocol::batch::RecordHeader;

use super::capacity;
use super::data::Key;
use crate::processing_log::Logger;
use crate::source::Source;
use crate::step::{Aggregation, CompiledTerm, KeyPart, Op, Step, TimeColumn};

/// Appends headers, pseudo-columns, key columns and window bounds to a row.
pub(crate) struct ColumnAppender {
    /// Per header column: whether it is used, and its key if declared as `HEADER('key')`.
    headers: Vec<(bool, Option<Name>)>,
    width: usize,
}

impl ColumnAppender {
    pub(crate) fn new(source: &Source, used: &[bool]) -> ColumnAppender {
        let headers = source
            .schema
            .headers()
            .zip(used.iter().skip(source.schema.value().count()));
        let key_of = |namespace: &Namespace| {
            if let Namespace::Headers(key) = namespace {
                key.clone()
            } else {
                None
            }
        };
        ColumnAppender {
            headers: headers
                .map(|(column, used)| (*used, key_of(&column.namespace)))
                .collect(),
            width: used.len(),
        }
    }

    /// Appends the header columns, the pseudo-columns and the key to a row of value columns.
    pub(crate) fn apply(&self, key: Option<&Key>, row: &mut Row, record: &RecordContext) {
        row.reserve_exact(self.width.saturating_sub(row.len()));
        let header = |(is_used, key): &(bool, Option<Name>)| {
            if *is_used {
                header_column(key.as_deref(), record.headers())
            } else {
                Value::Null
            }
        };
        row.extend(self.headers.iter().map(header));
        row.extend([
            Value::BigInt(record.timestamp()),
            Value::Integer(record.partition()),
            Value::BigInt(record.offset()),
        ]);
        if let Some(key) = key {
            key.append_to(row);
        }
        row.resize(self.width, Value::Null);
    }
}

/// Returns the value of the last header with this key, or all headers if there is no key.
pub fn header_column(key: Option<&str>, headers: &[RecordHeader]) -> Value {
    let pair = |header: &RecordHeader| {
        Value::structure([
            Value::from(&*ottla_java::text::exact_text(&header.key)),
            header.value.clone().into(),
        ])
    };
    match key {
        Some(key) => headers
            .iter()
            .rfind(|header| *header.key == *key.as_bytes())
            .and_then(|header| header.value.clone())
            .into(),
        None => Value::array(headers.iter().map(pair)),
    }
}

pub(crate) fn eval_predicate(
    condition: &CompiledTerm,
    row: &[Value],
    meter: &mut Meter,
    log: &Logger,
) -> Result<bool, OverBudget> {
    let report = &mut |failure| {
        log.failed(
            format_args!(
                "Error evaluating predicate {}: {failure}",
                condition.expression
            ),
            row,
        )
    };
    condition.code.holds(row, meter, report)
}

pub(crate) fn project(
    selects: &[(Name, CompiledTerm)],
    row: &[Value],
    meter: &mut Meter,
    log: &Logger,
) -> Result<Row, OverBudget> {
    let mut columns = Vec::with_capacity(selects.len());
    for (index, (name, CompiledTerm { expression, code })) in selects.iter().enumerate() {
        columns.push(code.evaluate(row, meter, &mut |failure| {
            log.failed(
                format_args!(
                    "Error computing expression {expression} for column {name} with index {index}: \
                     {failure}"
                ),
                row,
            )
        })?);
    }
    Ok(columns)
}

/// Computes the new key (`None` if it has no parts). `width` is the input column count.
pub(crate) fn rekey(
    parts: &[KeyPart],
    old: Option<&Key>,
    row: Option<&mut Row>,
    width: usize,
    log: &Logger,
) -> Result<Option<Key>, OverBudget> {
    let mut meter = Meter::default();
    let mut evaluate = |part: &KeyPart, row: &[Value]| {
        part.term.code.evaluate(row, &mut meter, &mut |failure| {
            log.failed(
                format_args!(
                    "Error computing new key from expression {}: {failure}",
                    part.term.expression
                ),
                row,
            )
        })
    };

    let column = |part: &KeyPart| match (row.as_deref(), &part.from_key) {
        (Some(row), _) => evaluate(part, row),
        (None, None) => Ok(Value::Null),
        (None, Some(positions)) => {
            let mut row = vec![Value::Null; width];
            for &(in_row, in_key) in positions {
                row[in_row] = old
                    .and_then(|old| old.columns.get(in_key))
                    .cloned()
                    .unwrap_or_default();
            }
            evaluate(part, &row)
        }
    };

    let columns: Row = parts.iter().map(column).collect::<Result<_, _>>()?;
    if let Some(row) = row {
        row.extend(
            parts
                .iter()
                .zip(&columns)
                .filter(|(part, _)| part.is_new_column)
                .map(|(_, value)| value.clone()),
        );
    }

    Ok((!parts.is_empty()).then(|| Key {
        columns,
        window: old.and_then(|old| old.window),
    }))
}

/// Zips the table function results into rows, padding shorter lists with NULL. Rows are produced
/// lazily, because each copies all columns.
pub(crate) fn explode(
    functions: &[TableFunction],
    row: Row,
    log: &Logger,
) -> Result<impl Iterator<Item = Row> + use<>, OverBudget> {
    let mut meter = Meter::default();
    let apply = |function: &TableFunction| {
        function.apply(&row, &mut meter, &mut |failure| {
            log.failed(
                format_args!("Failed to invoke a table function: {failure}"),
                &row,
            )
        })
    };

    let lists: Vec<_> = functions.iter().map(apply).collect::<Result<_, _>>()?;
    let longest = lists.iter().map(Vec::len).max().unwrap_or(0);
    Ok((0..longest).map(move |index| {
        // Move the meter into the iterator, so that the lists stay charged while they exist.
        let _counts_the_lists = &meter;
        row.iter()
            .cloned()
            .chain(
                lists
                    .iter()
                    .map(|list| list.get(index).cloned().unwrap_or_default()),
            )
            .collect()
    }))
}

/// Logs a failed aggregate call, and stops the query if all later results would be wrong.
fn log_aggregate_failure(
    failure: Failure,
    call: &Expr,
    row: &[Value],
    log: &Logger,
    outcome: &mut Result<(), BoxError>,
) {
    let message = format!("Error computing {call}: {failure}");
    log.failed(&message, row);
    if failure.is_fatal() {
        *outcome = Err(message.into());
    }
}

impl Aggregation {
    /// Returns a row's group key, or `None` if it has a NULL or cannot be stored.
    pub(crate) fn group(&self, row: &[Value], log: &Logger) -> Result<Option<Key>, OverBudget> {
        const ROW_EXCLUDED: &str = "The source row will be excluded from the table.";

        let layout = &self.store.layout;
        let mut meter = Meter::default();
        let mut columns = Vec::with_capacity(self.by.len());
        for (index, (term, column)) in self.by.iter().zip(layout.schema.key()).enumerate() {
            let report = |cause: &dyn Display| {
                log.failed(
                    format_args!(
                        "Error calculating group-by column with index {index}. {ROW_EXCLUDED}: \
                         {cause}"
                    ),
                    row,
                );
            };

            let mut has_failed = false;
            let value = term.code.evaluate(row, &mut meter, &mut |failure| {
                has_failed = true;
                report(&failure);
            })?;

            if value.is_null() && !has_failed {
                log.failed(
                    format_args!(
                        "Group-by column with index {index} resolved to null. {ROW_EXCLUDED}"
                    ),
                    row,
                );
            }

            if let Err(cause) =
                capacity::check_representable(layout.key_format.format, &value, &column.sql_type)
            {
                report(&cause);
                return Ok(None);
            }
            if value.is_null() {
                return Ok(None);
            }
            columns.push(value);
        }

        Ok(Some(Key::from_row(columns)))
    }

    pub(crate) fn empty_state(&self) -> Row {
        self.kept
            .iter()
            .map(|_| Value::Null)
            .chain(self.calls.iter().map(|(_, call)| call.init()))
            .collect()
    }

    /// Adds a row to its group's state, or subtracts it. A call skips a row that would make its
    /// state unserializable, in both directions.
    pub(crate) fn update(
        &self,
        state: &mut [Value],
        row: &[Value],
        adds: bool,
        log: &Logger,
    ) -> Result<(), BoxError> {
        let (kept, states) = state.split_at_mut(self.kept.len().min(state.len()));
        for (slot, &index) in kept.iter_mut().zip(&self.kept) {
            *slot = row[index].clone();
        }

        let format = self.store.layout.value_format.format;
        let mut meter = Meter::default();
        let mut outcome = Ok(());
        for (state, (expression, call)) in states.iter_mut().zip(&self.calls) {
            let before = capacity::has_unrepresentable_values(format, call.state_type())
                .then(|| state.clone());

            let report =
                &mut |failure| log_aggregate_failure(failure, expression, row, log, &mut outcome);
            if adds {
                call.add(state, row, &mut meter, report)?
            } else {
                call.undo(state, row, &mut meter, report)?
            }

            if let Some(before) = before
                && let Err(cause) = self.check(call, state)
            {
                log.failed(
                    format_args!("Error computing {expression}, which leaves out the row: {cause}"),
                    row,
                );
                *state = before;
            }
        }

        outcome
    }

    /// Checks that the state and its result are serializable. Either would otherwise fail every
    /// later write of the group.
    fn check(&self, call: &Aggregate, state: &Value) -> Result<(), String> {
        let format = self.store.layout.value_format.format;
        capacity::check_representable(format, state, call.state_type())?;
        if call.result_type() == call.state_type() {
            Ok(())
        } else {
            capacity::check_representable(format, &call.result(state), call.result_type())
        }
    }

    /// Merges the state `other` into `state`. A state has the kept columns, then one value for each
    /// call. A kept column is taken from `other` only if it is NULL.
    pub(crate) fn merge(
        &self,
        state: &mut [Value],
        other: &[Value],
        log: &Logger,
    ) -> Result<(), BoxError> {
        let mut outcome = Ok(());
        for (index, (slot, value)) in state.iter_mut().zip(other).enumerate() {
            match index
                .checked_sub(self.kept.len())
                .and_then(|index| self.calls.get(index))
            {
                Some((expression, call)) => call.merge(slot, value, &mut |failure| {
                    log_aggregate_failure(failure, expression, other, log, &mut outcome)
                }),
                None if slot.is_null() => *slot = value.clone(),
                None => {}
            }
        }
        outcome
    }

    /// Turns a state into a row: the kept columns, each call's result, the columns taken from the
    /// key, and the window bounds.
    pub(crate) fn result(
        &self,
        key: Option<&Key>,
        mut state: Row,
        window: Option<(i64, i64)>,
    ) -> Row {
        for (slot, (_, call)) in state.iter_mut().skip(self.kept.len()).zip(&self.calls) {
            *slot = call.result(slot);
        }
        state.extend(self.from_key.iter().map(|&index| {
            key.and_then(|key| key.columns.get(index))
                .cloned()
                .unwrap_or_default()
        }));
        state.extend(
            window
                .iter()
                .flat_map(|(start, end)| [Value::BigInt(*start), Value::BigInt(*end)]),
        );
        state
    }
}

/// Applies the steps after the store to a stored row. `None` if it is filtered out.
pub(crate) fn apply_after_store(
    step: &Step,
    key: &Key,
    stored: Row,
    deadline: Option<Instant>,
    log: &Logger,
) -> Result<Option<Row>, OverBudget> {
    let apply_input = |stored| apply_after_store(&step.inputs[0], key, stored, deadline, log);
    let meter = &mut Meter::with_deadline(deadline);
    match &step.op {
        Op::Aggregate(aggregation) => Ok(Some(aggregation.result(Some(key), stored, key.window))),
        Op::Filter(condition) => apply_input(stored)?.map_or(Ok(None), |row| {
            Ok(eval_predicate(condition, &row, meter, log)?.then_some(row))
        }),
        Op::Project(selects) => apply_input(stored)?
            .map(|row| project(selects, &row, meter, log))
            .transpose(),
        Op::Rename => apply_input(stored),
        _ => Ok(Some(stored)),
    }
}

pub(crate) fn terms_after_store(step: &Step) -> Vec<&CompiledTerm> {
    let own = match &step.op {
        Op::Filter(condition) => vec![condition],
        Op::Project(selects) => selects.iter().map(|(_, term)| term).collect(),
        Op::Rename => Vec::new(),
        _ => return Vec::new(),
    };
    [own, terms_after_store(&step.inputs[0])].concat()
}

/// Unwinds silently on error, for key closures that cannot return one. Streams treats that as a
/// failed record.
pub(crate) fn unwrap_or_unwind<T>(result: Result<T, OverBudget>) -> T {
    result.unwrap_or_else(|over| std::panic::resume_unwind(Box::new(BoxError::from(over))))
}

impl TimeColumn {
    pub(crate) fn read(&self, key: Option<&Key>, row: &[Value]) -> Result<i64, String> {
        self.read_in(if self.in_key {
            key.map_or(&[][..], |key| &key.columns)
        } else {
            row
        })
    }

    /// Extracts the timestamp from `columns`, which are the key's or the value's.
    pub(crate) fn read_in(&self, columns: &[Value]) -> Result<i64, String> {
        let time = match (columns.get(self.index), &self.format) {
            (Some(Value::BigInt(time) | Value::Timestamp(time)), _) => *time,
            (Some(Value::String(text)), Some(format)) => {
                format.parse(text).map_err(|failure| failure.to_string())?
            }
            _ => return Err("the timestamp column is NULL".to_owned()),
        };
        if time < 0 {
            Err(format!("the timestamp {time} is before 1970"))
        } else {
            Ok(time)
        }
    }
}
