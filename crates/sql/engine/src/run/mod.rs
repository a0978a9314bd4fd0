//! Builds Streams operators from a query plan. Infallible, since the plan is already validated.

mod aggregate;
mod capacity;
pub(crate) mod data;
mod flow;
mod join;
mod read;
pub(crate) mod records;
pub(crate) mod rows;
pub(crate) mod shortcut;
mod state_cache;
pub(crate) mod state_limit;

use std::sync::Arc;

use ottla_sql_functions::Meter;
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Name, Row, Value};
use ottla_streams_core::{Topic, Topology};

use self::data::{Key, Values};
use self::flow::{Flow, Rows, repartition_through};
use self::shortcut::JsonFastPath;
use self::state_limit::StateLimit;
use crate::analysis::scope::column_name;
use crate::processing_log::Logger;
use crate::step::{CompiledTerm, JoinStrategy, KeyPart, Op, Sink, Step};

pub(crate) struct Builder<'a> {
    pub(crate) app: &'a Topology,
    pub(crate) log: Logger,
    /// Whether a record without a valid timestamp fails the query.
    pub(crate) stops_without_time: bool,
    pub(crate) is_persistent: bool,
    pub(crate) is_one_off: bool,
    /// Whether the input stream is a table's changelog.
    pub(crate) is_changelog: bool,
    /// The state size limit. Set only for a persistent aggregation.
    pub(crate) room: Option<Arc<StateLimit>>,
}

impl Builder<'_> {
    /// Adds the operators of a persistent query, and writes its rows to `sink` if it has one.
    pub(crate) fn persistent(&self, step: &Step, sink: Option<&Sink>) {
        let mut stream = self
            .flow(step, vec![true; step.width()], false)
            .into_stream();
        let Some(sink) = sink else { return };
        let log = self.log.step_logger(&sink.source.name);

        if let Some(time) = sink.time.clone() {
            let log = log.clone();
            stream = stream.transform(move |cx, key, row| {
                // A tombstone has no timestamp column, so it gets the stream time.
                let timestamp = row.as_ref().map_or(Ok(cx.stream_time().max(0)), |row| {
                    time.read(key.as_ref(), &row.0)
                });
                match timestamp {
                    Ok(timestamp) => cx.forward_at(key, row, timestamp),
                    Err(cause) => log.failed(
                        format_args!("Error writing row with extracted timestamp: {cause}"),
                        &row.unwrap_or_default().0,
                    ),
                }
                Ok(())
            });
        }

        let key = records::key_format(&sink.channel, Some(&log));
        let value = records::value_format(&sink.channel.value, Some(&log));
        stream.to(Topic::with(
            sink.source.topic.clone(),
            key.nullable(),
            value.nullable(),
        ));
    }

    /// Adds a fast path for stateless queries, which bypasses the operators added by
    /// [`Builder::persistent`].
    pub(crate) fn add_shortcut(&self, step: &Step, sink: &Sink) {
        if let Some(shortcut) = JsonFastPath::new(step, sink) {
            shortcut.add_to(self.app);
        }
    }

    pub(crate) fn transient(
        &self,
        step: &Step,
        take: impl Fn(Option<Key>, Option<Row>) + Send + Sync + 'static,
    ) {
        self.flow(step, vec![true; step.width()], false)
            .into_stream()
            .for_each(move |key, row, _| take(key, row.map(|row| row.0)));
    }

    /// Builds `step` and its upstream steps. `used` flags the columns read downstream; other
    /// columns may be NULL, or absent if past the end of `used`. `is_looked_up` is true for the
    /// table side of a stream-table join.
    fn flow(&self, step: &Step, mut used: Vec<bool>, is_looked_up: bool) -> Flow {
        let log = self.log.step_logger(&step.name);
        let input = |used: Vec<bool>| self.flow(&step.inputs[0], used, is_looked_up);
        let width = step.inputs.first().map_or(0, Step::width);
        match &step.op {
            Op::Read(reading) => Flow::Stream(read::source_stream(
                self.app,
                reading,
                &used,
                self.stops_without_time,
                self.is_one_off && is_looked_up,
                &log,
            )),
            Op::Rename => input(used),
            Op::Filter(condition) => filter(
                input(mark_used(used, [condition.code.columns()])),
                condition.clone(),
                self.is_changelog,
                log,
            ),
            Op::Project(selects) => {
                let mut used = mark_used(
                    vec![false; width],
                    selects.iter().map(|(_, term)| term.code.columns()),
                );
                if is_only_filtered(&step.inputs[0]) {
                    // Drop the trailing unused columns, so that the source need not append them.
                    used.truncate(
                        used.iter()
                            .rposition(|is_used| *is_used)
                            .map_or(0, |last| last + 1),
                    );
                }
                project(input(used), selects.as_slice().into(), log)
            }
            Op::Rekey(parts) => {
                used.truncate(width);
                let stream = input(mark_used(
                    used,
                    parts.iter().map(|part| part.term.code.columns()),
                ))
                .into_stream();
                Flow::Stream(rekey(&stream, parts.clone(), width, log))
            }
            Op::Explode(functions) => {
                used.truncate(width);
                let stream = input(mark_used(
                    used,
                    functions.iter().map(|function| function.columns()),
                ))
                .into_stream();
                let functions = functions.clone();
                Flow::Stream(stream.flat_map_with_context(move |_, row, _| {
                    let rows = row
                        .map(|row| rows::explode(&functions, row.0, &log))
                        .transpose()?;
                    Ok(rows.into_iter().flatten().map(|row| Some(Values(row))))
                }))
            }
            Op::Repartition(topic) => {
                // NULL keys must not match, but Protobuf and DELIMITED read them back as non-null.
                let stream = input(used)
                    .into_stream()
                    .key_by_with_key(|key, _| key.filter(|key| key.columns != [Value::Null]));
                Flow::Stream(repartition_through(&stream, topic, &log))
            }
            Op::Materialize(channel) => {
                // Persistent queries store all columns, since an upgrade may select more of them.
                let flow = input(if self.is_persistent {
                    vec![true; width]
                } else {
                    used
                });
                let store = records::nullable_store(channel, &log);
                Flow::Table(match flow {
                    Flow::Table(table) => table.materialize(store),
                    other => other.into_stream().changes_to_table(store),
                })
            }
            Op::Aggregate(aggregation) => aggregate::add_aggregation(
                input(vec![true; width]),
                aggregation,
                self.room.clone(),
                log,
            ),
            Op::Join(joining) => {
                let (left, right) = used.split_at(width);
                let foreign_key = if let JoinStrategy::ForeignKey(key) = &joining.how {
                    key.code.columns()
                } else {
                    &[]
                };
                let is_looked_up =
                    step.kind == SourceKind::Stream && step.inputs[1].kind == SourceKind::Table;
                let left = self.flow(
                    &step.inputs[0],
                    mark_used(left.to_vec(), [foreign_key]),
                    false,
                );

                join::add_join(
                    step,
                    joining,
                    left,
                    self.flow(
                        &step.inputs[1],
                        right[..step.inputs[1].width()].to_vec(),
                        is_looked_up,
                    ),
                    log,
                )
            }
        }
    }
}

fn mark_used<'a>(mut used: Vec<bool>, more: impl IntoIterator<Item = &'a [usize]>) -> Vec<bool> {
    for &index in more.into_iter().flatten() {
        used.resize(used.len().max(index + 1), false);
        used[index] = true;
    }
    used
}

/// Whether the step's rows come from a source through filters only, and so may omit columns.
fn is_only_filtered(step: &Step) -> bool {
    match step.op {
        Op::Filter(_) | Op::Rename => is_only_filtered(&step.inputs[0]),
        _ => matches!(step.op, Op::Read(_)),
    }
}

/// Filters rows. In a changelog, non-matching rows become tombstones, and tombstones pass.
fn filter(flow: Flow, condition: CompiledTerm, is_changelog: bool, log: Logger) -> Flow {
    let holds =
        move |row: &Values| rows::eval_predicate(&condition, &row.0, &mut Meter::default(), &log);
    match flow {
        Flow::Stream(stream) if is_changelog => Flow::Stream(stream.try_map(move |row| {
            row.as_ref()
                .map_or(Ok(false), &holds)
                .map(|holds| row.filter(|_| holds))
        })),
        Flow::Stream(stream) => {
            Flow::Stream(stream.try_filter(move |row| row.as_ref().map_or(Ok(false), &holds)))
        }
        Flow::Table(table) => {
            Flow::Table(table.filter_with_context(move |_, row, _| Ok(holds(row)?)))
        }
        Flow::Windows(table) => {
            Flow::Windows(table.filter_with_context(move |_, row, _| Ok(holds(row)?)))
        }
    }
}

fn as_column_index(term: &CompiledTerm) -> Option<usize> {
    column_name(&term.expression).and(term.code.columns().first().copied())
}

/// Whether the projection is a prefix of the input columns, as in `SELECT *`.
fn is_prefix_projection(selects: &[(Name, CompiledTerm)]) -> bool {
    selects
        .iter()
        .enumerate()
        .all(|(index, (_, term))| as_column_index(term) == Some(index))
}

fn project(flow: Flow, selects: Arc<[(Name, CompiledTerm)]>, log: Logger) -> Flow {
    let is_prefix = is_prefix_projection(&selects);
    let compute = move |mut row: Values| {
        if !is_prefix {
            return rows::project(&selects, &row.0, &mut Meter::default(), &log).map(Values);
        }
        row.0.resize(selects.len(), Value::Null);
        Ok(row)
    };
    match flow {
        Flow::Stream(stream) => {
            Flow::Stream(stream.try_map(move |row| row.map(&compute).transpose()))
        }
        Flow::Table(table) => Flow::Table(table.try_map(compute)),
        Flow::Windows(table) => Flow::Windows(table.try_map(compute)),
    }
}

fn rekey(stream: &Rows, parts: Vec<KeyPart>, width: usize, log: Logger) -> Rows {
    stream.transform(move |cx, old, mut row| {
        let key = rows::rekey(
            &parts,
            old.as_ref(),
            row.as_mut().map(|row| &mut row.0),
            width,
            &log,
        )?;
        cx.forward(key, row);
        Ok(())
    })
}
