//! The functions on maps.

use ottla_sql_language::Value;

use crate::arguments::Arguments;
use crate::failure::Outcome;
use crate::function::{Function, functions};
use crate::java::{compare, to_hash_map_order};

pub(crate) const FUNCTIONS: &[Function] = functions! { "MAP":
    "AS_MAP" ["ARRAY<VARCHAR> keys, ARRAY<T> values -> MAP<VARCHAR, T>"] "Pairs keys with values. A key without a value gets NULL."
        Plain(|a| Ok(Value::map(a.items(0).iter().cloned().zip(a.items(1).iter().cloned().chain(std::iter::repeat(Value::Null))))))
        .in_upper_case();
    "ENTRIES" ["INT|BIGINT|DOUBLE|BOOLEAN|VARCHAR: MAP<VARCHAR, #> map, BOOLEAN! sorted -> \
                ARRAY<ENTRY<#>>"]
        "Returns the entries as structs with the fields K and V, sorted by key if asked." Plain(entries).in_upper_case();
    "MAP_KEYS" ["MAP<VARCHAR, T> input -> ARRAY<VARCHAR>"] "Returns the keys, in the order of MAP_VALUES."
        Plain(|a| Ok(Value::array(to_hash_map_order(a.map(0)?).into_iter().map(|(key, _)| key.clone()))));
    "MAP_UNION" ["MAP<VARCHAR, T> map1, MAP<VARCHAR, T> map2 -> MAP<VARCHAR, T>"]
        "Returns the entries of both maps, and the second's where both have a key. The result is \
         NULL only if both are."
        Plain(union).accepting_null();
    "MAP_VALUES" ["MAP<VARCHAR, T> input -> ARRAY<T>"] "Returns the values, in the order of MAP_KEYS."
        Plain(|a| Ok(Value::array(to_hash_map_order(a.map(0)?).into_iter().map(|(_, value)| value.clone()))));
};

fn entries(arguments: Arguments) -> Outcome {
    let mut entries = to_hash_map_order(arguments.map(0)?);
    if arguments.get(1).as_bool() == Some(true) {
        entries.sort_by(|(left, _), (right, _)| {
            compare(left, right).unwrap_or_else(|_| left.is_null().cmp(&right.is_null()))
        });
    }
    Ok(Value::array(entries.into_iter().map(|(key, value)| {
        Value::structure([key.clone(), value.clone()])
    })))
}

fn union(arguments: Arguments) -> Outcome {
    Ok(match (arguments.get(0), arguments.get(1)) {
        (Value::Map(left), Value::Map(right)) => Value::map(
            left.iter()
                .chain(right.iter())
                .map(|(key, value)| (key.clone(), value.clone())),
        ),
        (Value::Null, only) | (only, _) => only.clone(),
    })
}
