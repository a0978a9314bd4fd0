//! Memoizes correlated subqueries, which SQLite would re-run for every row.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::functions::Context;
use rusqlite::types::{Value as Stored, ValueRef};

use super::blocks::names;
use super::statements::SqliteGenerator;
use crate::expression::{ColumnId, Expr};
use crate::plan::Plan;

/// The maximum number of correlated columns of a memoized subquery.
const MAX_KEYS: usize = 16;
/// The hash table's per-entry overhead.
const ENTRY_BYTES: usize = 128;

/// A SQLite callback that receives the cache key built from its first arguments.
type Body = Box<dyn Fn(&mut MemoTable, Vec<u8>, &Context<'_>) -> Stored + Send>;

#[derive(Default)]
struct MemoTable {
    known: HashMap<Vec<u8>, Stored>,
    bytes: usize,
}

impl SqliteGenerator<'_> {
    /// Wraps `subquery` so that it runs once per distinct set of correlated values.
    pub(super) fn memoize_subquery(
        &mut self,
        plan: &Plan,
        subquery: String,
    ) -> anyhow::Result<String> {
        let keys: Vec<ColumnId> = plan.outer().into_iter().collect();
        let all = &self.program.subqueries;
        let is_volatile = |plan: &Plan| plan.op.expressions().into_iter().any(Expr::is_volatile);
        if !(1..=MAX_KEYS).contains(&keys.len())
            || all
                .iter()
                .flat_map(|subquery| subquery.plan.walk())
                .any(is_volatile)
        {
            return Ok(subquery);
        }

        let key_count = keys.len();
        let max_bytes = self.database.max_bytes / 16 / all.len();
        let [knows, recall, keep] = [(); 3].map(|()| self.new_name());
        let values = Arc::new(Mutex::new(MemoTable::default()));
        let define = |name: &str, body: Body| {
            let values = values.clone();
            self.database.define_scalar(name, false, move |context, _| {
                Ok(body(
                    &mut values.lock(),
                    key_of(context, key_count),
                    context,
                ))
            })
        };
        define(
            &knows,
            Box::new(|values, key, _| values.known.contains_key(&key).into()),
        )?;
        define(
            &recall,
            Box::new(|values, key, _| values.known.get(&key).cloned().unwrap_or(Stored::Null)),
        )?;

        define(
            &keep,
            Box::new(move |values, key, context| {
                values.keep(
                    key,
                    context.get(key_count).unwrap_or(Stored::Null),
                    max_bytes,
                )
            }),
        )?;

        let keys = names(&keys);
        Ok(format!(
            "(CASE WHEN {knows}({keys}) THEN {recall}({keys}) ELSE {keep}({keys}, {subquery}) END)"
        ))
    }
}

impl MemoTable {
    /// Caches a value. A full cache is cleared, because nearby rows tend to share keys.
    fn keep(&mut self, key: Vec<u8>, value: Stored, max_bytes: usize) -> Stored {
        if self.bytes > max_bytes {
            *self = MemoTable::default();
        }
        self.bytes +=
            ENTRY_BYTES + key.len() + ValueRef::from(&value).as_bytes().map_or(0, <[u8]>::len);
        self.known.insert(key, value.clone());
        value
    }
}

/// Builds a collision-free cache key from the first `count` arguments.
fn key_of(context: &Context<'_>, count: usize) -> Vec<u8> {
    let mut key = Vec::new();
    for index in 0..count {
        let (tag, number, bytes): (u8, u64, &[u8]) = match context.get_raw(index) {
            ValueRef::Null => (0, 0, &[]),
            ValueRef::Integer(number) => (1, number.cast_unsigned(), &[]),
            ValueRef::Real(number) => (2, number.to_bits(), &[]),
            ValueRef::Text(bytes) => (3, bytes.len() as u64, bytes),
            ValueRef::Blob(bytes) => (4, bytes.len() as u64, bytes),
        };
        key.push(tag);
        key.extend(number.to_le_bytes());
        key.extend(bytes);
    }
    key
}
