//! Joins two scans on equal columns, with the smaller one in memory.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use ottla_sql_functions::bytes_of;
use ottla_sql_language::Value;
use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::standard::JoinKind;

use super::key::{ENTRY_BYTES, Key, encode_columns};
use super::reading::Reader;
use crate::evaluation::Frame;
use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Op, Plan, Read};

pub(super) struct HashJoin<'a> {
    pub(super) probe: &'a Read,
    pub(super) build: &'a Read,
    probe_keys: Vec<ColumnId>,
    keeps_unmatched: bool,
    /// The first and the last row of each key.
    ends: HashMap<Key, (usize, usize)>,
    /// For each row but the last of its key, the next one.
    next: Vec<usize>,
    /// The outputs of `build`, row after row.
    values: Vec<Value>,
}

impl<'a> HashJoin<'a> {
    /// Reads the smaller side. Returns `None` for other plans, or if that side is too large.
    pub(super) fn load(
        plan: &'a Plan,
        reader: &mut Reader<'_>,
    ) -> anyhow::Result<Option<HashJoin<'a>>> {
        let Op::Join {
            kind: kind @ (JoinKind::Inner | JoinKind::Left),
            conditions,
        } = &plan.op
        else {
            return Ok(None);
        };

        let [
            Plan {
                op: Op::Read(left), ..
            },
            Plan {
                op: Op::Read(right),
                ..
            },
        ] = &plan.inputs[..]
        else {
            return Ok(None);
        };

        let is_swapped = *kind == JoinKind::Inner
            && reader.host.max_records(&left.scan) < reader.host.max_records(&right.scan);
        let (probe, build): (&Read, &Read) = if is_swapped {
            (right, left)
        } else {
            (left, right)
        };

        let key_pair = |condition: &Expr| {
            let (Kind::Compare(ComparisonOperator::Equal), [one, other]) =
                (&condition.kind, &condition.arguments[..])
            else {
                return None;
            };
            let side = |read: &Read| {
                [one, other]
                    .into_iter()
                    .filter_map(Expr::as_column)
                    .find(|id| read.outputs.contains(id))
            };
            side(probe).zip(side(build))
        };

        let Some((probe_keys, build_keys)) = conditions
            .iter()
            .map(key_pair)
            .collect::<Option<(Vec<_>, Vec<_>)>>()
        else {
            return Ok(None);
        };

        let memory_budget = reader.memory_budget();
        let min_row_bytes = ENTRY_BYTES + build.outputs.len() * size_of::<Value>();
        if probe_keys.is_empty()
            || reader.host.max_records(&build.scan) > (memory_budget / min_row_bytes) as u64
        {
            return Ok(None);
        }

        let mut ends = HashMap::<Key, (usize, usize)>::new();
        let mut next = Vec::new();
        let mut values = Vec::new();
        let mut key = Vec::new();
        let mut bytes = 0;

        // The callback returns whether to keep reading. A NULL key matches nothing.
        reader.each(build, &mut |frame, _| {
            if build_keys.iter().any(|id| frame.get(*id).is_null()) {
                return Ok(true);
            }

            encode_columns(frame, &build_keys, &mut key);
            let row = next.len();
            next.push(row);

            match ends.entry(Key::new(&key)) {
                Entry::Occupied(known) => {
                    let (_, last) = known.into_mut();
                    next[*last] = row;
                    *last = row;
                }
                Entry::Vacant(new) => _ = new.insert((row, row)),
            }

            bytes += ENTRY_BYTES
                + key.len()
                + build
                    .outputs
                    .iter()
                    .map(|id| bytes_of(frame.get(*id)))
                    .sum::<usize>();

            values.extend(build.outputs.iter().map(|id| frame.get(*id).clone()));
            Ok(bytes <= memory_budget)
        })?;

        Ok((bytes <= memory_budget).then_some(HashJoin {
            probe,
            build,
            probe_keys,
            keeps_unmatched: *kind == JoinKind::Left,
            ends,
            next,
            values,
        }))
    }

    /// Calls `take` for each row that the frame's record joins, and returns false as soon as it
    /// does. `key` is a scratch buffer.
    pub(super) fn each_match(
        &self,
        frame: &mut Frame,
        key: &mut Vec<u8>,
        mut take: impl FnMut(&mut Frame) -> anyhow::Result<bool>,
    ) -> anyhow::Result<bool> {
        encode_columns(frame, &self.probe_keys, key);
        let outputs = &self.build.outputs;
        let row_bytes = frame.row_bytes;

        let Some(&(first, last)) = self.ends.get(&key[..]) else {
            outputs.iter().for_each(|id| frame.set(*id, Value::Null));
            return if self.keeps_unmatched {
                take(frame)
            } else {
                Ok(true)
            };
        };

        for row in std::iter::successors(Some(first), |row| (*row != last).then(|| self.next[*row]))
        {
            outputs
                .iter()
                .zip(&self.values[row * outputs.len()..])
                .for_each(|(id, value)| frame.set(*id, value.clone()));
            frame.row_bytes = row_bytes;
            if !take(frame)? {
                return Ok(false);
            }
        }

        Ok(true)
    }
}
