//! `HISTOGRAM` and `MODE`, which count how often each value occurs.

use std::cmp::Ordering;
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_sql_functions::bytes_of;
use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Accumulator, Aggregate, argument, check_size};
use super::call::Call;
use crate::encoding::append_key;
use crate::function::Outcome;
use crate::ordering::compare;
use crate::types::Type;

pub(super) fn histogram(call: &mut Call) -> SqlResult<Aggregate> {
    let [ty] = call.types()?;
    call.require(
        &ty,
        |ty| !matches!(ty, Type::Array(_) | Type::Map(..) | Type::Struct(_)),
        "a simple value such as a STRING",
    )?;
    Ok(Aggregate::new(
        Type::Map(Arc::new(ty), Arc::new(Type::BigInt)),
        Histogram::default,
    )
    .with_order_sensitivity(true))
}

pub(super) fn mode(call: &mut Call) -> SqlResult<Aggregate> {
    let winner_of_tie = if call.take_within_group() {
        Ordering::Greater
    } else {
        Ordering::Less
    };
    let [ty] = call.types()?;
    Ok(Aggregate::new(ty, move || Mode {
        winner_of_tie,
        counts: Counts::default(),
        best: Value::Null,
        best_count: 0,
    }))
}

#[derive(Default)]
struct Counts {
    by_key: IndexMap<Box<[u8]>, (Value, i64)>,
    /// A reused buffer, so that a known value needs no allocation.
    key: Vec<u8>,
    held_bytes: usize,
}

impl Counts {
    /// Increments a value's count and returns it. NULL is not counted.
    fn add(&mut self, value: &Value) -> Outcome<i64> {
        /// The per-entry overhead: key pointer, count, hash and index slot.
        const ENTRY_BYTES: usize = 48;
        if value.is_null() {
            return Ok(0);
        }
        self.key.clear();
        append_key(value, &mut self.key);
        if let Some((_, count)) = self.by_key.get_mut(&self.key[..]) {
            *count += 1;
            return Ok(*count);
        }
        self.by_key.insert(self.key[..].into(), (value.clone(), 1));
        self.held_bytes += ENTRY_BYTES + self.key.len() + bytes_of(value);
        check_size(self.held_bytes).map(|()| 1)
    }
}

#[derive(Default)]
struct Histogram {
    counts: Counts,
    has_rows: bool,
}

impl Accumulator for Histogram {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        self.has_rows = true;
        self.counts.add(argument(arguments, 0)).map(drop)
    }

    fn result(&mut self) -> Outcome {
        let entries = self
            .counts
            .by_key
            .values()
            .map(|(value, count)| (value.clone(), Value::BigInt(*count)));
        Ok(self.has_rows.then(|| Value::map(entries)).into())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.counts.held_bytes
    }
}

struct Mode {
    winner_of_tie: Ordering,
    counts: Counts,
    best: Value,
    best_count: i64,
}

impl Accumulator for Mode {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let value = argument(arguments, 0);
        let count = self.counts.add(value)?;
        if count > self.best_count
            || (count == self.best_count && compare(value, &self.best) == self.winner_of_tie)
        {
            self.best = value.clone();
            self.best_count = count;
        }
        Ok(())
    }

    fn result(&mut self) -> Outcome {
        Ok(self.best.clone())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.counts.held_bytes
    }
}
