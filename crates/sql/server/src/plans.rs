//! Caches pull query plans: planning costs more than a lookup, and mostly only the key varies.
//!
//! Invariant: a cached plan returns the same rows as a new one.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_sql::{Properties, PullQuery};
use ottla_sql_language::Value;
use ottla_sql_language::ast::{ExprKind, Query};
use parking_lot::Mutex;

const MAX_PLANS: usize = 4_096;
const MAX_TEXT_BYTES: usize = 1_024;

pub(crate) struct PullPlan {
    pub(crate) query: PullQuery,
    /// The statement after variable substitution.
    pub(crate) text: String,
    pub(crate) properties: Properties,
}

#[derive(Default)]
struct PlanCache(Mutex<HashMap<Box<[u8]>, Arc<PullPlan>>>);

impl PlanCache {
    fn get(&self, label: &[u8]) -> Option<Arc<PullPlan>> {
        self.0.lock().get(label).cloned()
    }

    fn put(&self, label: &[u8], pull: &Arc<PullPlan>) {
        if label.len().max(pull.text.len()) <= MAX_TEXT_BYTES {
            let mut plans = self.0.lock();
            if plans.len() == MAX_PLANS {
                plans.clear();
            }
            plans.insert(label.into(), Arc::clone(pull));
        }
    }
}

#[derive(Default)]
pub(crate) struct Plans {
    by_request: PlanCache,
    /// Plans for `… WHERE key = literal;` statements, keyed by the text before the literal.
    by_prefix: PlanCache,
}

impl Plans {
    pub(crate) fn of_request(&self, body: &[u8]) -> Option<Arc<PullPlan>> {
        self.by_request.get(body)
    }

    /// A plan for a statement that differs from an earlier one only in its key.
    pub(crate) fn find_by_statement(
        &self,
        text: &str,
        properties: &Properties,
    ) -> Option<Arc<PullPlan>> {
        let (beginning, literal) = split_literal(text)?;
        let similar = self
            .by_prefix
            .get(beginning.as_bytes())
            .filter(|similar| similar.properties == *properties)?;
        let query = similar
            .query
            .with_key(read_key(literal, similar.query.only_key.as_ref()?)?)
            .ok()?;
        Some(Arc::new(PullPlan {
            query,
            text: text.to_owned(),
            properties: properties.clone(),
        }))
    }

    /// Caches a plan. `body` is `None` if the request affects more than the plan.
    pub(crate) fn keep(&self, body: Option<&[u8]>, statement: &Query, pull: &Arc<PullPlan>) {
        // Cache by prefix only if the split-off literal is part of the filter and is the key.
        let filter = statement.filter.as_ref();
        if let Some(((beginning, literal), key)) =
            split_literal(&pull.text).zip(pull.query.only_key.as_ref())
            && filter.is_some_and(|filter| {
                filter
                    .walk()
                    .any(|part| part.place.start as usize == beginning.len())
            })
            && read_key(literal, key).as_ref() == Some(key)
        {
            self.by_prefix.put(beginning.as_bytes(), pull);
        }

        // Plans hold evaluated keys and bounds, which go stale with calls like UNIX_TIMESTAMP.
        let has_calls = filter.is_some_and(|filter| {
            filter
                .walk()
                .any(|part| matches!(part.kind, ExprKind::Call { .. }))
        });
        if let Some(body) = body
            && !has_calls
        {
            self.by_request.put(body, pull);
        }
    }
}

/// Splits off a statement's trailing string or integer literal.
fn split_literal(text: &str) -> Option<(&str, &str)> {
    let text = text
        .strip_suffix(';')
        .filter(|text| text.len() < MAX_TEXT_BYTES && !text.contains("${"))?
        .trim_ascii_end();
    let start = match text.strip_suffix('\'') {
        Some(open) => open.rfind('\'')?,
        None => text
            .trim_end_matches(|last: char| last.is_ascii_digit())
            .len(),
    };
    Some(text.split_at(start))
}

/// Parses a literal, provided that it has the same type as `like` without coercion.
fn read_key(literal: &str, like: &Value) -> Option<Value> {
    match like {
        Value::String(_) => literal
            .strip_prefix('\'')?
            .strip_suffix('\'')
            .map(Value::from),
        Value::Integer(_) => literal.parse().ok().map(Value::Integer),
        Value::BigInt(_) => literal.parse().ok().map(Value::BigInt),
        _ => None,
    }
}
