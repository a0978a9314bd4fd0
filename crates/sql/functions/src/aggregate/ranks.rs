//! `MAX`, `MIN`, `TOPK` and `TOPKDISTINCT`.

use std::cmp::Ordering;

use ottla_sql_language::{Field, SqlError, SqlResult, SqlType, Value};

use crate::arguments::{Arguments, items};
use crate::failure::Outcome;
use crate::function::{AggregateImpl, AggregateSetup, Fold};
use crate::java::compare;
use crate::limits::replace_state;

pub(super) fn min_or_max(setup: &AggregateSetup, wanted: Ordering) -> SqlResult<AggregateImpl> {
    AggregateImpl::new(setup.input.clone(), setup.input.clone(), MinOrMax(wanted))
}

struct MinOrMax(Ordering);

impl Fold for MinOrMax {
    fn init(&self) -> Value {
        Value::Null
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        self.merge(state, arguments.get(0))
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        if !other.is_null() && (state.is_null() || compare(other, state)? == self.0) {
            *state = other.clone();
        }
        Ok(())
    }
}

pub(super) fn top_k(setup: &AggregateSetup, is_distinct: bool) -> SqlResult<AggregateImpl> {
    let k = usize::try_from(setup.literals.integer_or(0, 0))
        .ok()
        .filter(|k| *k > 0)
        .ok_or_else(|| SqlError::new("k must be 1 or greater"))?;

    let others = setup
        .others
        .iter()
        .enumerate()
        .map(|(index, other)| Field::new(format!("col{index}"), other.clone()));
    let item = match setup.others {
        [] => setup.input.clone(),
        _ => SqlType::structure(
            [Field::new("sort_col", setup.input.clone())]
                .into_iter()
                .chain(others),
        )?,
    };

    AggregateImpl::new(
        SqlType::array(item.clone()),
        SqlType::array(item),
        TopK { k, is_distinct },
    )
}

/// Keeps the top values in descending order, with ties in arrival order.
struct TopK {
    k: usize,
    is_distinct: bool,
}

fn order(left: &Value, right: &Value) -> Ordering {
    compare(
        items(left).first().unwrap_or(left),
        items(right).first().unwrap_or(right),
    )
    .unwrap_or(Ordering::Equal)
}

impl TopK {
    fn insert(&self, state: &mut Value, more: &[Value]) -> Outcome<()> {
        let kept = items(state);
        if kept.len() >= self.k
            && more
                .iter()
                .all(|item| order(item, &kept[self.k - 1]).is_le())
        {
            return Ok(());
        }
        let mut all = [kept, more].concat();
        all.sort_by(|left, right| order(right, left));
        all.dedup_by(|left, right| self.is_distinct && order(left, right).is_eq());
        replace_state(state, all.into_iter().take(self.k))
    }
}

impl Fold for TopK {
    fn init(&self) -> Value {
        Value::array([])
    }

    fn add(&self, state: &mut Value, arguments: Arguments) -> Outcome<()> {
        match arguments.0 {
            [] | [Value::Null, ..] => Ok(()),
            [_] => self.insert(state, arguments.0),
            columns => self.insert(state, &[Value::Struct(columns.into())]),
        }
    }

    fn merge(&self, state: &mut Value, other: &Value) -> Outcome<()> {
        self.insert(state, items(other))
    }
}
