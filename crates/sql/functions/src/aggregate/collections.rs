//! `COLLECT_LIST`, `COLLECT_SET`, `HISTOGRAM` and `ATTR`.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_sql_language::{Field, SqlResult, SqlType, Value};

use crate::arguments::{Arguments, items};
use crate::failure::{Failure, Outcome};
use crate::function::{AggregateImpl, AggregateSetup, Fold};
use crate::limits::{add_element_size, replace_state};

const MAX_HISTOGRAM_KEYS: usize = 1000;

pub(super) fn collect_list(setup: &AggregateSetup) -> SqlResult<AggregateImpl> {
    collect(
        setup,
        Collect {
            limit: setup.settings.collect_list_limit,
            is_distinct: false,
        },
    )
}

pub(super) fn collect_set(setup: &AggregateSetup) -> SqlResult<AggregateImpl> {
    collect(
        setup,
        Collect {
            limit: setup.settings.collect_set_limit,
            is_distinct: true,
        },
    )
}

fn collect(setup: &AggregateSetup, collect: Collect) -> SqlResult<AggregateImpl> {
    AggregateImpl::new(
        SqlType::array(setup.input.clone()),
        SqlType::array(setup.input.clone()),
        collect,
    )
}

struct Collect {
    limit: usize,
    is_distinct: bool,
}

impl Fold for Collect {
    fn init(&self) -> Value {
        Value::array([])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        if items(state).len() >= self.limit
            || self.is_distinct && items(state).contains(arguments.get(0))
        {
            return Ok(());
        }
        let old = state.clone();
        replace_state(state, items(&old).iter().chain(arguments.0).cloned())
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        let old = state.clone();
        let mut seen = HashSet::new();
        let all = items(&old)
            .iter()
            .chain(items(other))
            .filter(|item| !self.is_distinct || seen.insert(*item));
        replace_state(state, all.take(self.limit).cloned())
    }

    fn can_undo(&self) -> bool {
        !self.is_distinct
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        let old = items(state);
        if let Some(last) = old.iter().rposition(|item| item == arguments.get(0)) {
            *state = Value::array(old[..last].iter().chain(&old[last + 1..]).cloned());
        }
        Ok(())
    }
}

pub(super) fn histogram(_: &AggregateSetup) -> SqlResult<AggregateImpl> {
    let counts = SqlType::map(SqlType::String, SqlType::BigInt);
    AggregateImpl::new(counts.clone(), counts, Histogram)
}

struct Histogram;

impl Histogram {
    /// Adds `by` to the count of `key`, and removes the key at zero. NULL is not counted, because
    /// few formats can write it as a key.
    fn adjust_count(state: &mut Value, key: &Value, by: i64) -> Outcome<()> {
        let Value::Map(counts) = state else {
            return Err(Failure::wrong_type());
        };
        let old = counts.get(key).and_then(Value::as_i64);
        if old.is_none() {
            if key.is_null() || by < 0 || counts.len() >= MAX_HISTOGRAM_KEYS {
                return Ok(());
            }
            let mut size = 0;
            counts
                .keys()
                .chain([key])
                .try_for_each(|key| add_element_size(key, &mut size))?;
        }
        match old.unwrap_or(0) + by {
            ..=0 => Arc::make_mut(counts).shift_remove(key),
            count => Arc::make_mut(counts).insert(key.clone(), count.into()),
        };
        Ok(())
    }
}

impl Fold for Histogram {
    fn init(&self) -> Value {
        Value::map([])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Histogram::adjust_count(state, arguments.get(0), 1)
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        let (Value::Map(counts), mut merged) = (other, state.clone()) else {
            return Err(Failure::wrong_type());
        };
        counts.iter().try_for_each(|(key, count)| {
            Histogram::adjust_count(&mut merged, key, count.as_i64().unwrap_or(0))
        })?;
        *state = merged;
        Ok(())
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Histogram::adjust_count(state, arguments.get(0), -1)
    }
}

pub(super) fn attribute(setup: &AggregateSetup) -> SqlResult<AggregateImpl> {
    let entry = SqlType::structure([
        Field::new("VALUE", setup.input.clone()),
        Field::new("COUNT", SqlType::Integer),
    ])?;
    AggregateImpl::new(SqlType::array(entry), setup.input.clone(), Attribute)
}

/// The `ATTR` aggregate. Its state holds a row count per distinct value.
struct Attribute;

impl Attribute {
    fn adjust_counts<'a>(
        state: &mut Value,
        changes: impl Iterator<Item = (&'a Value, i64)>,
    ) -> Outcome<()> {
        let old = state.clone();
        let mut counts: indexmap::IndexMap<&Value, i64> = Attribute::counts(&old).collect();
        for (value, by) in changes {
            *counts.entry(value).or_default() += by;
        }
        let entry = |(value, count): (&Value, i64)| {
            Value::structure([
                value.clone(),
                i32::try_from(count).unwrap_or(i32::MAX).into(),
            ])
        };
        replace_state(
            state,
            counts
                .into_iter()
                .filter(|(_, count)| *count > 0)
                .map(entry),
        )
    }

    fn counts(state: &Value) -> impl Iterator<Item = (&Value, i64)> {
        items(state)
            .iter()
            .map(|entry| Arguments(items(entry)))
            .map(|entry| (entry.get(0), entry.integer_or(1, 0)))
    }
}

impl Fold for Attribute {
    fn init(&self) -> Value {
        Value::array([])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Attribute::adjust_counts(state, [(arguments.get(0), 1)].into_iter())
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        Attribute::adjust_counts(state, Attribute::counts(other))
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        Attribute::adjust_counts(state, [(arguments.get(0), -1)].into_iter())
    }

    fn result(&self, state: &Value) -> Value {
        if let [only] = items(state) {
            Arguments(items(only)).get(0).clone()
        } else {
            Value::Null
        }
    }
}
