//! `TOPK` and `TOPKDISTINCT`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_sql_functions::bytes_of;
use ottla_sql_language::{Name, SqlResult, Value};

use super::accumulator::{Accumulator, Aggregate, argument, check_size};
use super::call::Call;
use crate::encoding::append_key;
use crate::function::Outcome;
use crate::types::Type;

pub(super) fn top(call: &mut Call, skips_repeats: bool) -> SqlResult<Aggregate> {
    let k = call
        .pop_count_arg()?
        .ok_or_else(|| call.usage_error("needs a constant integer as its last argument"))?;

    let has_columns = call.arguments.len() > 1 && !skips_repeats;
    let item = if has_columns {
        let names = std::iter::once(Name::from("sort_col"))
            .chain((0..call.arguments.len()).map(|index| format!("col{index}").into()));
        Type::Struct(
            names
                .zip(call.arguments.iter().map(|argument| argument.ty.clone()))
                .collect(),
        )
    } else {
        call.types().map(|[ty]| ty)?
    };

    let start = move || Top {
        k,
        skips_repeats,
        items: BTreeMap::new(),
        rows: 0,
        key: Vec::new(),
        held_bytes: 0,
    };
    Ok(Aggregate::new(Type::array(item), start).with_order_sensitivity(has_columns))
}

struct Top {
    k: usize,
    skips_repeats: bool,
    /// In ascending order. The row number breaks ties in favor of the earlier row.
    items: BTreeMap<(Vec<u8>, Reverse<u64>), Value>,
    rows: u64,
    /// A reused buffer, so that a rejected value needs no allocation.
    key: Vec<u8>,
    held_bytes: usize,
}

fn entry_bytes(key: &[u8], item: &Value) -> usize {
    size_of::<(Vec<u8>, u64)>() + key.len() + bytes_of(item)
}

impl Accumulator for Top {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let value = argument(arguments, 0);
        self.rows += 1;
        self.key.clear();
        append_key(value, &mut self.key);
        let is_too_small = self.items.len() >= self.k
            && self
                .items
                .first_key_value()
                .is_some_and(|((worst, _), _)| self.key <= *worst);
        if value.is_null() || is_too_small {
            return Ok(());
        }

        // With a fixed row number, equal values share one entry.
        let row = Reverse(if self.skips_repeats { 0 } else { self.rows });
        self.items
            .entry((self.key.clone(), row))
            .or_insert_with(|| {
                let item = if arguments.len() > 1 {
                    Value::Struct(arguments.into())
                } else {
                    value.clone()
                };
                self.held_bytes += entry_bytes(&self.key, &item);
                item
            });

        if self.items.len() > self.k {
            self.held_bytes -= self
                .items
                .pop_first()
                .map_or(0, |((key, _), item)| entry_bytes(&key, &item));
        }

        check_size(self.held_bytes)
    }

    fn result(&mut self) -> Outcome {
        Ok((self.rows > 0)
            .then(|| Value::array(self.items.values().rev().cloned()))
            .into())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.held_bytes
    }
}
