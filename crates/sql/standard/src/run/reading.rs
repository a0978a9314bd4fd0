//! Passes the records of a table through the steps of a `Read`.

use std::cmp::Ordering;
use std::collections::HashSet;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{anyhow, bail};
use indexmap::IndexMap;
use ottla_sql_functions::bytes_of;
use ottla_sql_language::{Row, Value};

use crate::aggregates::Accumulator;
use crate::encoding::append_key;
use crate::evaluation::Frame;
use crate::expression::Expr;
use crate::limits::Limits;
use crate::ordering::compare;
use crate::plan::{AggregateCall, Grouping, Read, SortKey, Step};
use crate::tables::{Entry, Host};

pub(super) const CANCELLED: &str = "The query was cancelled.";
/// The approximate per-entry overhead of the hash table and allocator.
const ENTRY_BYTES: usize = 64;

/// A callback that stores one row.
pub(super) type Store<'a> = &'a mut dyn FnMut(&mut dyn Iterator<Item = &Value>) -> anyhow::Result<()>;

pub(super) struct Reader<'a> {
    pub(super) host: &'a mut dyn Host,
    limits: &'a Limits,
    /// The number of records at the start of the next scan whose errors were already reported.
    reported: i64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(host: &'a mut dyn Host, limits: &'a Limits) -> Reader<'a> {
        Reader { host, limits, reported: 0 }
    }

    /// The memory that a fast path may use.
    fn share(&self) -> usize {
        self.limits.max_bytes / 4
    }

    /// Calls `take` for each matching record until it returns false. Returns the count read.
    pub(super) fn each(
        &mut self,
        read: &Read,
        take: &mut dyn FnMut(&mut Frame, &mut dyn Host) -> anyhow::Result<bool>,
    ) -> anyhow::Result<i64> {
        let (mut frame, mut row, mut counts) = (Frame::default(), Row::new(), vec![0_u64; read.steps.len()]);
        let (reported, mut sequence) = (std::mem::take(&mut self.reported), 0);
        let mut wants_more = !read.steps.iter().any(|step| matches!(step, Step::Limit { take: Some(0), .. }));
        if wants_more {
            self.host.begin(&read.scan)?;
        }
        while wants_more && let Some(entry) = self.host.next(&mut row)? {
            if self.limits.is_cancelled.load(Relaxed) {
                bail!(CANCELLED);
            }
            read.columns.iter().zip(row.drain(..)).for_each(|(id, value)| frame.set(*id, value));
            frame.row_bytes = 0;
            frame.set(read.sequence, Value::BigInt(sequence));
            frame.set(read.is_tombstone, Value::Boolean(entry == Entry::Tombstone));
            if apply_steps(&read.steps, &mut counts, &mut frame, &mut wants_more).map_err(|fatal| anyhow!(fatal))? {
                wants_more &= take(&mut frame, self.host)?;
            }
            frame.failures.drain(..).filter(|_| sequence >= reported).for_each(|message| self.host.report(&message, true));
            sequence += 1;
        }
        Ok(sequence)
    }

    pub(super) fn store_all(&mut self, read: &Read, store: Store<'_>) -> anyhow::Result<()> {
        self.each(read, &mut |frame, _| store(&mut read.outputs.iter().map(|id| frame.get(*id))).map(|()| true)).map(drop)
    }

    /// Stores at least the first `count` rows in this order.
    pub(super) fn store_top_n(&mut self, read: &Read, (order, count): (&[SortKey], usize), store: Store<'_>) -> anyhow::Result<()> {
        let keys: Vec<(usize, &SortKey)> =
            order.iter().filter_map(|key| Some((read.outputs.iter().position(|id| *id == key.column)?, key))).collect();
        let by_keys = |left: &Row, right: &Row| {
            keys.iter()
                .map(|(index, key)| compare_by_key(&left[*index], &right[*index], key))
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        };
        let (mut kept, mut bytes, share) = (Vec::<Row>::new(), 0, self.share());
        let size = |row: &Row| row.iter().map(bytes_of).sum::<usize>();
        self.each(read, &mut |frame, _| {
            let row: Row = read.outputs.iter().map(|id| frame.get(*id).clone()).collect();
            bytes += size(&row);
            kept.push(row);
            if kept.len() > count.saturating_mul(2).max(1_000) {
                kept.select_nth_unstable_by(count, by_keys);
                kept.truncate(count);
                bytes = kept.iter().map(size).sum();
            }
            if bytes > share {
                bytes = 0;
                kept.drain(..).try_for_each(|row| store(&mut row.iter()))?;
            }
            Ok(true)
        })?;
        kept.iter().try_for_each(|row| store(&mut row.iter()))
    }

    /// Aggregates in memory and stores the groups. Stores nothing and returns false if too large.
    pub(super) fn store_groups(&mut self, read: &Read, grouping: &Grouping, store: Store<'_>) -> anyhow::Result<bool> {
        let (mut groups, share) = (Groups::new(grouping), self.share());
        let count = self.each(read, &mut |frame, _| groups.add(frame).map(|()| groups.bytes <= share))?;
        if groups.bytes > share {
            self.reported = count;
            return Ok(false);
        }
        let mut frame = Frame::default();
        for Group { mut keys, states } in groups.by_key.into_values() {
            for mut state in states {
                keys.push(frame.null_unless_fatal(state.accumulator.result()).map_err(|fatal| anyhow!(fatal))?);
            }
            frame.failures.drain(..).for_each(|message| self.host.report(&message, false));
            store(&mut keys.iter())?;
        }
        Ok(true)
    }
}

/// Sends a result row to the host. Returns false to stop the query.
pub(super) fn emit(shown: &[Expr], frame: &mut Frame, host: &mut dyn Host) -> anyhow::Result<bool> {
    host.emit(shown.iter().map(|value| frame.evaluate(value)).collect::<Result<_, _>>().map_err(|fatal| anyhow!(fatal))?)
}

fn apply_steps(steps: &[Step], counts: &mut [u64], frame: &mut Frame, wants_more: &mut bool) -> Result<bool, String> {
    for (step, count) in steps.iter().zip(counts) {
        match step {
            Step::Filter(condition) if frame.holds(condition)? => {}
            Step::Filter(_) => return Ok(false),
            Step::Compute(id, value) => {
                let value = frame.evaluate(value)?;
                frame.set(*id, value);
            }
            Step::Limit { skip, take } => {
                *count += 1;
                if *count <= *skip {
                    return Ok(false);
                }
                *wants_more &= take.is_none_or(|take| *count - skip < take);
            }
        }
    }
    Ok(true)
}

fn compare_by_key(left: &Value, right: &Value, key: &SortKey) -> Ordering {
    let is_reversed = if left.is_null() || right.is_null() { key.nulls_first } else { key.is_descending };
    if is_reversed { compare(right, left) } else { compare(left, right) }
}

struct Groups<'a> {
    grouping: &'a Grouping,
    by_key: IndexMap<Vec<u8>, Group>,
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
    seen: HashSet<Box<[u8]>>,
}

impl<'a> Groups<'a> {
    fn new(grouping: &'a Grouping) -> Groups<'a> {
        let mut groups = Groups { grouping, by_key: IndexMap::new(), bytes: 0, key: Vec::new(), arguments: Row::new() };
        if grouping.keys.is_empty() {
            groups.start(Row::new());
        }
        groups
    }

    fn start(&mut self, keys: Row) -> usize {
        let start = |(_, call): &(_, AggregateCall)| State { accumulator: call.aggregate.start(), seen: HashSet::new() };
        let states: Vec<State> = self.grouping.calls.iter().map(start).collect();
        self.bytes += 2 * ENTRY_BYTES + self.key.len() + keys.iter().map(bytes_of).sum::<usize>();
        self.bytes += states.iter().map(|state| size_of::<State>() + state.accumulator.bytes()).sum::<usize>();
        self.by_key.insert_full(self.key.clone(), Group { keys, states }).0
    }

    fn add(&mut self, frame: &mut Frame) -> anyhow::Result<()> {
        let Grouping { keys, calls } = self.grouping;
        self.key.clear();
        keys.iter().for_each(|id| append_key(frame.get(*id), &mut self.key));
        let known = self.by_key.get_index_of(&self.key);
        let index = known.unwrap_or_else(|| self.start(keys.iter().map(|id| frame.get(*id).clone()).collect()));
        for ((_, call), state) in calls.iter().zip(&mut self.by_key[index].states) {
            if call.filter.is_some_and(|filter| frame.get(filter).as_bool() != Some(true)) {
                continue;
            }
            self.arguments.clear();
            self.arguments.extend(call.arguments.iter().map(|id| frame.get(*id).clone()));
            if call.is_distinct {
                self.key.clear();
                self.arguments.iter().for_each(|value| append_key(value, &mut self.key));
                if state.seen.contains(&self.key[..]) {
                    continue;
                }
                state.seen.insert(self.key[..].into());
                self.bytes += ENTRY_BYTES + self.key.len();
            }
            self.bytes = self.bytes.saturating_sub(state.accumulator.bytes());
            if let Err(failure) = state.accumulator.add(&self.arguments) {
                frame.null_unless_fatal(Err(failure)).map_err(|fatal| anyhow!(fatal))?;
            }
            self.bytes += state.accumulator.bytes();
        }
        Ok(())
    }
}
