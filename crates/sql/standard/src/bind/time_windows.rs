//! Binds ksqlDB's WINDOW clause: adds window bounds to each row as GROUP BY keys.

use ottla_sql_language::ast::{MAX_WINDOWS_PER_ROW, Window, WindowKind};
use ottla_sql_language::{SqlResult, Value, WINDOWEND, WINDOWSTART, is_window_bound};

use super::rows::{Rows, append_tiebreakers};
use super::scope::{ScopeColumn, Visibility};
use super::{Binder, reject_at};
use crate::expression::{ColumnId, Expr};
use crate::function::Function;
use crate::plan::{Op, SortKey, WindowFunction};
use crate::tables::Role;
use crate::types::Type;

impl Binder<'_> {
    /// Declares WINDOWSTART and WINDOWEND, also qualified by each table as in ksqlDB.
    pub(super) fn declare_bounds(&mut self) -> [ColumnId; 2] {
        self.level
            .columns
            .retain(|column| !is_window_bound(&column.name));
        let mut sources: Vec<_> = self
            .level
            .columns
            .iter()
            .filter_map(|column| column.source.clone())
            .collect();
        sources.dedup();

        [WINDOWSTART, WINDOWEND].map(|name| {
            let bound = ScopeColumn::new(
                None,
                name.into(),
                self.new_column(Type::BigInt),
                Role::Pseudo,
            );
            let of_sources = sources.iter().map(|source| ScopeColumn {
                source: Some(source.clone()),
                reach: Visibility::Merged,
                ..bound.clone()
            });
            self.level
                .columns
                .extend(std::iter::once(bound.clone()).chain(of_sources));
            bound.id
        })
    }

    pub(super) fn add_bounds(
        &mut self,
        rows: &mut Rows,
        window: &Window,
        keys: &[Expr],
        [start, end]: [ColumnId; 2],
    ) -> SqlResult<()> {
        let place = window.at.0;
        let Some(time) = rows.time.clone() else {
            return reject_at(
                place,
                "WINDOW needs a stream after FROM. Group by DATE_TRUNC or DATE_BIN of a time \
                 instead.",
            );
        };

        let (size, advance) = match window.kind {
            WindowKind::Tumbling { size } => (size.millis(), size.millis()),
            WindowKind::Hopping { size, advance } => (size.millis(), advance.millis()),
            WindowKind::Session { gap } if gap.millis() > 0 => {
                let [first, last] = self.sessions(rows, time, keys, gap.millis())?;
                rows.plan.push(Op::Compute(vec![
                    (start, self.column(first)),
                    (end, self.column(last)),
                ]));
                return Ok(());
            }
            WindowKind::Session { .. } => {
                return reject_at(place, "The gap of a session must be more than zero.");
            }
        };

        if advance <= 0 || advance > size {
            return reject_at(
                place,
                "Window size and advance must be positive, and the advance must not exceed the \
                 size.",
            );
        }

        if size / advance > MAX_WINDOWS_PER_ROW {
            let count = size / advance;
            return reject_at(
                place,
                format!(
                    "Each row would fall into {count} windows, and the limit is \
                     {MAX_WINDOWS_PER_ROW}. Increase ADVANCE BY."
                ),
            );
        }

        let first = if size == advance {
            time_function_call("TUMBLING", time, size, |time, size| {
                time.saturating_sub(time.rem_euclid(size))
            })
        } else {
            let starts = Expr::strict_call(
                &format!("HOPPING {size} {advance}"),
                Type::array(Type::BigInt),
                vec![time],
                move |values| {
                    Ok(Value::array(
                        hopping_starts(values[0].as_i64().unwrap_or(0), size, advance)
                            .map(Value::BigInt),
                    ))
                },
            );
            let (item, _) = self.add_unnest(rows, starts, false);
            self.column(item)
        };

        rows.plan.push(Op::Compute(vec![
            (
                end,
                time_function_call("WINDOWEND", first.clone(), size, i64::saturating_add),
            ),
            (start, first),
        ]));

        Ok(())
    }

    /// Assigns rows to session windows, and returns the session start and end columns.
    fn sessions(
        &mut self,
        rows: &mut Rows,
        time: Expr,
        keys: &[Expr],
        gap: i64,
    ) -> SqlResult<[ColumnId; 2]> {
        let mut partition = self.columns_for(rows, keys.to_vec());
        let time = self.column_for(rows, time);
        let order = append_tiebreakers(vec![SortKey::ascending(time)], &rows.order);
        let previous = self.add_window(
            rows,
            (WindowFunction::Positional("lag"), vec![time]),
            &partition,
            order.clone(),
        );

        // The row's time if it begins a session, else NULL. The running MAX of that is the start of
        // each row's session.
        let begins = Function::new(format!("SESSION {gap}"), move |times| {
            let continues = times[0]
                .as_i64()
                .zip(times[1].as_i64())
                .is_some_and(|(time, previous)| time.saturating_sub(previous) <= gap);
            Ok(if continues {
                Value::Null
            } else {
                times[0].clone()
            })
        });

        let begin = self.column_for(
            rows,
            Expr::call(
                begins.accepting_null(),
                Type::BigInt,
                vec![self.column(time), self.column(previous)],
            ),
        );

        let latest = WindowFunction::Aggregate(self.aggregate_of("MAX", begin)?);
        let first = self.add_window(rows, (latest, vec![begin]), &partition, order);
        partition.push(first);
        Ok([
            first,
            self.add_partition_aggregate(rows, "MAX", time, &partition)?,
        ])
    }
}

fn time_function_call(name: &str, time: Expr, length: i64, compute: fn(i64, i64) -> i64) -> Expr {
    Expr::strict_call(
        &format!("{name} {length}"),
        Type::BigInt,
        vec![time],
        move |values| Ok(values[0].as_i64().map(|time| compute(time, length)).into()),
    )
}

/// Like in Kafka Streams, window starts are never negative unless `time` is.
fn hopping_starts(time: i64, size: i64, advance: i64) -> impl Iterator<Item = i64> {
    let earliest = time.saturating_sub(size).saturating_add(advance);
    let earliest = if time >= 0 { earliest.max(0) } else { earliest };
    std::iter::successors(
        Some(earliest.saturating_sub(earliest.rem_euclid(advance))),
        move |start| start.checked_add(advance),
    )
    .take_while(move |start| *start <= time)
}
