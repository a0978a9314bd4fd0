//! `EARLIEST_BY_OFFSET` and `LATEST_BY_OFFSET`.
//!
//! Values have clock-based sequence numbers for merging sessions. Differs: ksqlDB's restart at 0,
//! so new values look old, and its `LATEST_BY_OFFSET` keeps the oldest n values in a merge.

use std::sync::atomic::{AtomicI64, Ordering};

use ottla_sql_language::{Field, SqlError, SqlResult, SqlType, Value};

use crate::arguments::{Arguments, items};
use crate::failure::Outcome;
use crate::function::{AggregateImpl, AggregateSetup, Fold};
use crate::limits::replace_state;

pub(super) fn build_by_offset(setup: &AggregateSetup, is_latest: bool) -> SqlResult<AggregateImpl> {
    let count = setup.literals.get(0).as_i64();
    if count.is_some_and(|count| count < 1) {
        return Err(SqlError::new(format!(
            "{}N must be 1 or greater",
            if is_latest { "latest" } else { "earliest" }
        )));
    }

    let skips_null = setup
        .literals
        .0
        .last()
        .and_then(Value::as_bool)
        .unwrap_or(true);
    let entry = SqlType::structure([
        Field::new("SEQ", SqlType::BigInt),
        Field::new("VAL", setup.input.clone()),
    ])?;
    let wrap = |item| {
        if count.is_some() {
            SqlType::array(item)
        } else {
            item
        }
    };

    AggregateImpl::new(
        wrap(entry),
        wrap(setup.input.clone()),
        ByOffset {
            is_latest,
            skips_null,
            count: count.map(|count| count as usize),
        },
    )
}

struct ByOffset {
    is_latest: bool,
    skips_null: bool,
    /// The number of values to return as an array. `None` returns a single scalar.
    count: Option<usize>,
}

fn next_sequence() -> i64 {
    static LAST_SEQUENCE: AtomicI64 = AtomicI64::new(0);
    LAST_SEQUENCE.fetch_max(jiff::Timestamp::now().as_microsecond(), Ordering::Relaxed);
    LAST_SEQUENCE.fetch_add(1, Ordering::Relaxed)
}

fn sequence_number(entry: &Value) -> Option<i64> {
    items(entry).first()?.as_i64()
}

impl ByOffset {
    /// Stores up to `count` of `entries`, which must be in arrival order.
    fn keep(&self, state: &mut Value, entries: Vec<Value>, count: usize) -> Outcome<()> {
        let dropped = if self.is_latest {
            entries.len().saturating_sub(count)
        } else {
            0
        };
        replace_state(state, entries.into_iter().skip(dropped).take(count))
    }
}

impl Fold for ByOffset {
    fn init(&self) -> Value {
        self.count.map(|_| Value::array([])).into()
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        let is_full = self
            .count
            .map_or(!state.is_null(), |count| items(state).len() >= count);
        if self.skips_null && arguments.get(0).is_null() || is_full && !self.is_latest {
            return Ok(());
        }
        let entry = Value::structure([next_sequence().into(), arguments.get(0).clone()]);
        match self.count {
            Some(count) => self.keep(state, [items(state), &[entry]].concat(), count)?,
            None => *state = entry,
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        if let Some(count) = self.count {
            let mut entries = [items(state), items(other)].concat();
            entries.sort_by_key(sequence_number);
            return self.keep(state, entries, count);
        }
        if state.is_null()
            || !other.is_null()
                && (sequence_number(other) > sequence_number(state)) == self.is_latest
        {
            *state = other.clone();
        }
        Ok(())
    }

    fn result(&self, state: &Value) -> Value {
        let value = |entry: &Value| Arguments(items(entry)).get(1).clone();
        if self.count.is_some() {
            Value::array(items(state).iter().map(value))
        } else {
            value(state)
        }
    }
}
