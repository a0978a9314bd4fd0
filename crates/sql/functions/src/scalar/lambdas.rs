//! The functions that call a lambda for each element of an array or each entry of a map.

use std::sync::Arc;

use ottla_sql_language::{Entries, Value};

use crate::arguments::Arguments;
use crate::context::{Code, Context};
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, functions};
use crate::java::to_hash_map_order;
use crate::limits::{add_element_size, add_size};

pub(crate) const FUNCTIONS: &[Function] = functions! { "LAMBDA":
    "FILTER" ["ARRAY<T> array, (T)BOOLEAN function -> ARRAY<T>", "MAP<K, V> map, (K, V)BOOLEAN biFunction -> MAP<K, V>"]
        "Keeps the elements or entries for which the lambda is true." Lambda(filter);
    "REDUCE" ["ARRAY<T> list, S initialState, (S, T)S biFunction -> S", "MAP<K, V> map, S initialState, (S, K, V)S triFunction -> S"]
        "Folds the elements or entries into one value: the lambda makes each state from the one \
         before." Lambda(reduce).accepting_null();
    "TRANSFORM" ["ARRAY<T> array, (T)R function -> ARRAY<R>", "MAP<K, V> map, (K, V)R biFunction1, (K, V)T biFunction2 -> MAP<R, T>"]
        "Replaces each element by the lambda's result. For a map, one lambda makes the keys and \
         another the values." Lambda(transform);
};

/// Inserts a lambda's result. Like ksqlDB, rejects NULL values and duplicate keys.
fn insert(entries: &mut Entries, key: Value, value: Value) -> Outcome<()> {
    if value.is_null() {
        fail!("A value of the new map is NULL");
    }
    if entries.insert(key, value).is_some() {
        fail!("Two entries of the new map have the same key");
    }
    Ok(())
}

fn filter(arguments: Arguments, lambdas: &[Code], context: &mut Context) -> Outcome {
    let mut holds = |inputs: &[&Value]| {
        context
            .call(&lambdas[0], inputs)?
            .as_bool()
            .ok_or_else(|| Failure::new("The condition is NULL"))
    };

    if let Value::Map(entries) = arguments.get(0) {
        let mut kept = Entries::new();
        for (key, value) in entries.iter() {
            if holds(&[key, value])? {
                insert(&mut kept, key.clone(), value.clone())?;
            }
        }
        return Ok(Value::Map(Arc::new(kept)));
    }

    let mut kept = Vec::new();
    for item in arguments.items(0) {
        if holds(&[item])? {
            kept.push(item.clone());
        }
    }

    Ok(Value::array(kept))
}

fn reduce(arguments: Arguments, lambdas: &[Code], context: &mut Context) -> Outcome {
    let start = arguments.get(1).clone();
    let before = context.held();
    let mut next = |inputs: &[&Value]| {
        let old_state_bytes = context.held() - before;
        context
            .call(&lambdas[0], inputs)
            .inspect(|_| context.release(old_state_bytes))
    };
    match arguments.get(0) {
        _ if start.is_null() => Ok(start),
        Value::Map(entries) => to_hash_map_order(entries)
            .into_iter()
            .try_fold(start, |state, (key, value)| next(&[&state, key, value])),
        _ => arguments
            .items(0)
            .iter()
            .try_fold(start, |state, item| next(&[&state, item])),
    }
}

fn transform(arguments: Arguments, lambdas: &[Code], context: &mut Context) -> Outcome {
    let mut size = 0;
    if let (Value::Map(entries), [of_key, of_value]) = (arguments.get(0), lambdas) {
        let mut made = Entries::new();
        for (key, value) in entries.iter() {
            let (key, value) = (
                context.call(of_key, &[key, value])?,
                context.call(of_value, &[key, value])?,
            );
            add_element_size(&key, &mut size).and_then(|()| add_size(&value, &mut size))?;
            insert(&mut made, key, value)?;
        }
        return Ok(Value::Map(Arc::new(made)));
    }
    let made = arguments.items(0).iter().map(|item| {
        let item = context.call(&lambdas[0], &[item])?;
        add_element_size(&item, &mut size).map(|()| item)
    });
    made.collect::<Outcome<_>>().map(Value::Array)
}
