//! Reduces a pipeline's rows in memory, so that SQLite stores fewer: to the top N, the first of
//! each partition, or groups.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use anyhow::anyhow;
use indexmap::IndexMap;
use ottla_sql_functions::bytes_of;
use ottla_sql_language::{Row, Value};

use super::key::{ENTRY_BYTES, Key, encode_columns};
use super::reading::{Reader, Store};
use super::streaming::Pipeline;
use crate::aggregates::Accumulator;
use crate::evaluation::Frame;
use crate::ordering::compare;
use crate::plan::{AggregateCall, Grouping, SortKey, WindowCall};

impl Reader<'_> {
    pub(super) fn store_all(
        &mut self,
        input: &Pipeline<'_>,
        store: Store<'_>,
    ) -> anyhow::Result<()> {
        input
            .each(self, &mut |frame, _| {
                store(&mut input.outputs.iter().map(|id| frame.get(*id))).map(|()| true)
            })
            .map(drop)
    }

    /// Stores at least the first `count` rows by `order`, and possibly more. They are not sorted.
    pub(super) fn store_top_n(
        &mut self,
        input: &Pipeline<'_>,
        (order, count): (&[SortKey], usize),
        store: Store<'_>,
    ) -> anyhow::Result<()> {
        let keys = positions_of(order, input);
        let mut has_cutoff = false;
        let by_keys = |left: &Row, right: &Row| compare_rows(&keys, |index, _| &left[index], right);
        let mut kept = Vec::<Row>::new();
        let mut bytes = 0;
        let memory_budget = self.memory_budget();
        let size = |row: &Row| row.iter().map(bytes_of).sum::<usize>();

        // The callback returns whether to keep reading, which it always does.
        input.each(self, &mut |frame, _| {
            // With `has_cutoff`, `count` kept rows sort no later than `kept[count]`, so a row that
            // does not sort before it is not needed.
            if has_cutoff
                && compare_rows(&keys, |_, key| frame.get(key.column), &kept[count]).is_ge()
            {
                return Ok(true);
            }

            let row: Row = input
                .outputs
                .iter()
                .map(|id| frame.get(*id).clone())
                .collect();
            bytes += size(&row);
            kept.push(row);

            // Discard in batches, to amortize the cost of the selection.
            if kept.len() > count.saturating_mul(2).max(1_000) {
                kept.select_nth_unstable_by(count, by_keys);
                kept.truncate(count + 1);
                has_cutoff = true;
                bytes = kept.iter().map(size).sum();
            }

            // Over budget: store all candidates, and start again.
            if bytes > memory_budget {
                bytes = 0;
                has_cutoff = false;
                kept.drain(..).try_for_each(|row| store(&mut row.iter()))?;
            }

            Ok(true)
        })?;

        kept.iter().try_for_each(|row| store(&mut row.iter()))
    }

    /// Stores at least the first row of each of the window's partitions. Returns whether it stored
    /// no others, which holds unless the rows exceeded the memory budget.
    pub(super) fn store_firsts(
        &mut self,
        input: &Pipeline<'_>,
        window: &WindowCall,
        store: Store<'_>,
    ) -> anyhow::Result<bool> {
        let keys = positions_of(&window.order, input);
        let width = input.outputs.len();
        let memory_budget = self.memory_budget();
        let mut starts = HashMap::<Key, usize>::new();
        let mut values = Vec::<Value>::new();
        let mut key = Vec::new();
        let mut bytes = 0;
        let mut is_exact = true;

        input.each(self, &mut |frame, _| {
            encode_columns(frame, &window.partition, &mut key);
            match starts
                .get(&key[..])
                .map(|start| &mut values[*start..][..width])
            {
                Some(first)
                    if compare_rows(&keys, |_, key| frame.get(key.column), first).is_ge() => {}
                Some(first) => {
                    for (value, id) in first
                        .iter_mut()
                        .zip(&input.outputs)
                        .filter(|(_, id)| !window.partition.contains(id))
                    {
                        bytes = bytes + bytes_of(frame.get(*id)) - bytes_of(value);
                        value.clone_from(frame.get(*id));
                    }
                }
                None => {
                    starts.insert(Key::new(&key), values.len());
                    values.extend(input.outputs.iter().map(|id| frame.get(*id).clone()));
                    bytes += ENTRY_BYTES
                        + key.len()
                        + input
                            .outputs
                            .iter()
                            .map(|id| bytes_of(frame.get(*id)))
                            .sum::<usize>();
                }
            }

            if bytes > memory_budget {
                std::mem::take(&mut values)
                    .chunks(width)
                    .try_for_each(|row| store(&mut row.iter()))?;
                starts = HashMap::new();
                bytes = 0;
                is_exact = false;
            }

            Ok(true)
        })?;

        values
            .chunks(width)
            .try_for_each(|row| store(&mut row.iter()))
            .map(|()| is_exact)
    }

    /// Aggregates in memory and stores the groups. Stores nothing and returns false if too large.
    pub(super) fn store_groups(
        &mut self,
        input: &Pipeline<'_>,
        grouping: &Grouping,
        store: Store<'_>,
    ) -> anyhow::Result<bool> {
        let mut groups = Groups::new(grouping);
        let memory_budget = self.memory_budget();
        let count = input.each(self, &mut |frame, _| {
            groups.add(frame).map(|()| groups.bytes <= memory_budget)
        })?;
        if groups.bytes > memory_budget {
            self.reported = count;
            return Ok(false);
        }

        let mut frame = Frame::default();
        for Group { mut keys, states } in groups.by_key.into_values() {
            for mut state in states {
                keys.push(
                    frame
                        .null_unless_fatal(state.accumulator.result())
                        .map_err(|fatal| anyhow!(fatal))?,
                );
            }
            frame
                .failures
                .drain(..)
                .for_each(|message| self.host.report(&message, false));
            store(&mut keys.iter())?;
        }

        Ok(true)
    }
}

/// Pairs each sort key with its index in a stored row.
fn positions_of(order: &[SortKey], input: &Pipeline<'_>) -> Vec<(usize, SortKey)> {
    order
        .iter()
        .filter_map(|key| Some((input.outputs.iter().position(|id| *id == key.column)?, *key)))
        .collect()
}

fn compare_rows<'a>(
    keys: &[(usize, SortKey)],
    left: impl Fn(usize, &SortKey) -> &'a Value,
    right: &[Value],
) -> Ordering {
    keys.iter()
        .map(|(index, key)| compare_by_key(left(*index, key), &right[*index], key))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

fn compare_by_key(left: &Value, right: &Value, key: &SortKey) -> Ordering {
    let is_reversed = if left.is_null() || right.is_null() {
        key.nulls_first
    } else {
        key.is_descending
    };
    if is_reversed {
        compare(right, left)
    } else {
        compare(left, right)
    }
}

struct Groups<'a> {
    grouping: &'a Grouping,
    by_key: IndexMap<Key, Group>,
    bytes: usize,
    /// Scratch buffers, reused for each record.
    key: Vec<u8>,
    arguments: Row,
}

struct Group {
    keys: Row,
    states: Vec<State>,
}

struct State {
    accumulator: Box<dyn Accumulator>,
    /// The values already seen by a DISTINCT aggregate.
    seen: HashSet<Key>,
}

impl<'a> Groups<'a> {
    fn new(grouping: &'a Grouping) -> Groups<'a> {
        let mut groups = Groups {
            grouping,
            by_key: IndexMap::new(),
            bytes: 0,
            key: Vec::new(),
            arguments: Row::new(),
        };
        if grouping.keys.is_empty() {
            groups.start(Row::new());
        }
        groups
    }

    /// Adds a group under the encoded key in `self.key`, and returns its index.
    fn start(&mut self, keys: Row) -> usize {
        let start = |(_, call): &(_, AggregateCall)| State {
            accumulator: call.aggregate.start(),
            seen: HashSet::new(),
        };
        let states: Vec<State> = self.grouping.calls.iter().map(start).collect();
        self.bytes += 2 * ENTRY_BYTES + self.key.len() + keys.iter().map(bytes_of).sum::<usize>();
        self.bytes += states
            .iter()
            .map(|state| size_of::<State>() + state.accumulator.bytes())
            .sum::<usize>();
        self.by_key
            .insert_full(Key::new(&self.key), Group { keys, states })
            .0
    }

    fn add(&mut self, frame: &mut Frame) -> anyhow::Result<()> {
        let Grouping { keys, calls } = self.grouping;
        encode_columns(frame, keys, &mut self.key);

        let known = if keys.is_empty() {
            Some(0)
        } else {
            self.by_key.get_index_of(&self.key[..])
        };
        let index = known
            .unwrap_or_else(|| self.start(keys.iter().map(|id| frame.get(*id).clone()).collect()));
        for ((_, call), state) in calls.iter().zip(&mut self.by_key[index].states) {
            if call
                .filter
                .is_some_and(|filter| frame.get(filter).as_bool() != Some(true))
            {
                continue;
            }

            if call.is_distinct {
                encode_columns(frame, &call.arguments, &mut self.key);
                if !state.seen.insert(Key::new(&self.key)) {
                    continue;
                }
                self.bytes += ENTRY_BYTES + self.key.len();
            }

            let arguments = if let [only] = call.arguments[..] {
                std::slice::from_ref(frame.get(only))
            } else {
                self.arguments.clear();
                self.arguments
                    .extend(call.arguments.iter().map(|id| frame.get(*id).clone()));
                &self.arguments[..]
            };

            self.bytes = self.bytes.saturating_sub(state.accumulator.bytes());
            if let Err(failure) = state.accumulator.add(arguments) {
                frame
                    .null_unless_fatal(Err(failure))
                    .map_err(|fatal| anyhow!(fatal))?;
            }
            self.bytes += state.accumulator.bytes();
        }

        Ok(())
    }
}
