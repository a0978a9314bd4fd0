//! Enforces a step budget on JSON Schema validation.
//!
//! The validator has no limit, but reads records only through the traits here, which charge each
//! access. Once the budget is spent, all values appear empty and [`with_budget`] discards the
//! result.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::HashSet;

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, Node, NodeIdentity, Object, SerdeJson, cmp};
use serde_json::{Map, Number, Value};

/// The number of string bytes charged as one step.
const BYTES_PER_STEP: usize = 8;
/// The maximum array length for which pairwise comparison is faster than hashing.
const MAX_PAIRWISE_ITEMS: usize = 8;

thread_local! {
    /// The remaining steps. Thread-local, because the validator also creates values of its own.
    static STEPS_LEFT: Cell<usize> = const { Cell::new(0) };
}

/// Runs a validation with a budget of `steps`. Returns `None` if the budget is exhausted.
pub(super) fn with_budget<T>(steps: usize, validation: impl FnOnce() -> T) -> Option<T> {
    STEPS_LEFT.set(steps);
    let result = validation();
    (STEPS_LEFT.get() > 0).then_some(result)
}

/// Charges `steps`, and returns whether any budget is left.
#[inline]
pub(super) fn charge_steps(steps: usize) -> bool {
    let left = STEPS_LEFT.get().saturating_sub(steps);
    STEPS_LEFT.set(left);
    left > 0
}

#[inline]
fn charge_for_string(text: &str) -> bool {
    charge_steps(1 + text.len() / BYTES_PER_STEP)
}

/// The JSON representation that makes the validator charge steps for each access.
pub(super) struct MeteredJson;

impl Json for MeteredJson {
    type Node<'a> = MeteredValue<&'a Value>;
    type PreparedKey = String;
    type StringBuffer = ();

    const KEYS_PER_LOOKUP: usize = SerdeJson::KEYS_PER_LOOKUP;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>(
        buffer: &mut (),
        string: &str,
        visit: impl FnOnce(MeteredValue<&Value>) -> T,
    ) -> T {
        SerdeJson::with_string_node(buffer, string, |value| visit(MeteredValue(value)))
    }
}

/// Wraps a JSON value or iterator so that every access is charged to the step budget.
#[derive(Clone, Copy)]
pub(super) struct MeteredValue<T>(pub(super) T);

impl<'a> Node<'a, MeteredJson> for MeteredValue<&'a Value> {
    type Object = MeteredValue<&'a Map<String, Value>>;
    type Array = MeteredValue<&'a [Value]>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self::Object> {
        charge_steps(1)
            .then_some(self.0)
            .and_then(Value::as_object)
            .map(MeteredValue)
    }

    fn as_array(&self) -> Option<Self::Array> {
        charge_steps(1)
            .then_some(self.0)
            .and_then(Value::as_array)
            .map(|items| MeteredValue(items.as_slice()))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.0.as_str();
        if charge_for_string(text.unwrap_or_default()) {
            text.map(Cow::Borrowed)
        } else {
            None
        }
    }

    fn as_number(&self) -> Option<&'a Number> {
        charge_steps(1).then_some(self.0).and_then(Value::as_number)
    }

    fn as_boolean(&self) -> Option<bool> {
        self.0.as_bool()
    }

    fn is_null(&self) -> bool {
        self.0.is_null()
    }

    fn json_type(&self) -> JsonType {
        JsonType::from(self.0)
    }

    fn equals_value(&self, expected: &Value) -> bool {
        are_equal(self.0, expected)
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Borrowed(self.0)
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(std::ptr::from_ref(self.0).addr()))
    }
}

impl<'a> Object<'a, MeteredJson> for MeteredValue<&'a Map<String, Value>> {
    type Node = MeteredValue<&'a Value>;
    type MemberName = &'a str;
    type MembersIter = MeteredValue<serde_json::map::Iter<'a>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        if charge_for_string(key) {
            <&Map<String, Value> as Object<'a, SerdeJson>>::get(&self.0, key).map(MeteredValue)
        } else {
            None
        }
    }

    fn members(&self) -> Self::MembersIter {
        MeteredValue(self.0.iter())
    }
}

impl<'a> Iterator for MeteredValue<serde_json::map::Iter<'a>> {
    type Item = (&'a str, MeteredValue<&'a Value>);

    fn next(&mut self) -> Option<Self::Item> {
        self.0
            .next()
            .filter(|(name, _)| charge_for_string(name))
            .map(|(name, value)| (name.as_str(), MeteredValue(value)))
    }
}

impl<'a> Array<'a, MeteredJson> for MeteredValue<&'a [Value]> {
    type Node = MeteredValue<&'a Value>;
    type ElementsIter = MeteredValue<std::slice::Iter<'a, Value>>;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        MeteredValue(self.0.iter())
    }

    /// Checks `uniqueItems`. The validator's own hash ignores nesting, so it allows hash flooding.
    fn is_unique(&self) -> bool {
        let items = self.0;
        if items.len() <= MAX_PAIRWISE_ITEMS {
            return items.iter().enumerate().all(|(index, item)| {
                !items[..index]
                    .iter()
                    .any(|earlier| are_equal(item, earlier))
            });
        }
        let mut seen = HashSet::new();
        items
            .iter()
            .all(|item| metered_key(item).is_some_and(|key| seen.insert(key)))
    }
}

impl<'a> Iterator for MeteredValue<std::slice::Iter<'a, Value>> {
    type Item = MeteredValue<&'a Value>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().filter(|_| charge_steps(1)).map(MeteredValue)
    }
}

/// Compares values. The validator's version is exponential in depth if member order differs.
fn are_equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        _ if !charge_steps(1) => false,
        (Value::String(one), Value::String(other)) => {
            one.len() == other.len() && charge_steps(one.len() / BYTES_PER_STEP) && one == other
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| are_equal(a, b))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len()
                && one.iter().all(|(name, a)| {
                    charge_for_string(name) && other.get(name).is_some_and(|b| are_equal(a, b))
                })
        }
        _ => cmp::equal(one, other),
    }
}

/// Returns a key that is identical for two values if and only if they are equal in JSON Schema.
pub(super) fn equality_key(value: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(value, &mut key);
    key
}

/// Returns a value's [`equality_key`], or `None` if the step budget runs out.
pub(super) fn metered_key(value: &Value) -> Option<Vec<u8>> {
    charge_steps(4)
        .then(|| equality_key(value))
        .filter(|key| charge_steps(key.len() / 4))
}

/// Appends a canonical encoding of `value`, which ignores member order and treats 1.0 as 1.
fn write_key(value: &Value, key: &mut Vec<u8>) {
    let mut start = |kind: u8, content: u64| {
        key.push(kind);
        key.extend(content.to_le_bytes());
    };
    match value {
        Value::Null => start(b'n', 0),
        Value::Bool(value) => start(b'b', u64::from(*value)),
        Value::Number(number) => {
            let real = number.as_f64().unwrap_or_default();
            let is_whole = real.fract() == 0.0 && real.abs() < 2f64.powi(64);
            match number.as_i128().or(is_whole.then_some(real as i128)) {
                Some(whole) => start(
                    if whole < 0 { b'-' } else { b'+' },
                    whole.unsigned_abs() as u64,
                ),
                None => start(b'.', real.to_bits()),
            }
        }
        Value::String(text) => write_text(text, key),
        Value::Array(items) => {
            start(b'[', items.len() as u64);
            items.iter().for_each(|item| write_key(item, key));
        }
        Value::Object(members) => {
            start(b'{', members.len() as u64);
            let mut members: Vec<_> = members.iter().collect();
            members.sort_unstable_by_key(|(name, _)| *name);
            for (name, member) in members {
                write_text(name, key);
                write_key(member, key);
            }
        }
    }
}

fn write_text(text: &str, key: &mut Vec<u8>) {
    key.push(b'"');
    key.extend(text.as_bytes());
    // 0xff is a safe terminator, because it never occurs in UTF-8.
    key.push(0xff);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn values() -> impl Strategy<Value = Value> {
        let leaves = json!([
            null,
            false,
            0,
            -0.0,
            1,
            1.0,
            -1,
            1.5,
            u64::MAX,
            u64::MAX - 1,
            2f64.powi(64),
            i64::MIN,
            i64::MIN as f64,
            "",
            "1"
        ]);

        prop::sample::select(leaves.as_array().unwrap().clone()).prop_recursive(2, 4, 2, |inner| {
            let objects =
                prop::collection::vec(("[ab]", inner.clone()), 0..3).prop_map(Value::from_iter);
            prop_oneof![
                prop::collection::vec(inner, 0..3).prop_map(Value::from),
                objects
            ]
        })
    }

    proptest! {
        #[test]
        #[ignore = "slow"]
        fn keys_and_comparisons_agree_with_the_validators(values in prop::collection::vec(values(), 30)) {
            for (one, other) in values.iter().flat_map(|one| values.iter().map(move |other| (one, other))) {
                let expected = cmp::equal(one, other);
                prop_assert_eq!(equality_key(one) == equality_key(other), expected, "{} and {}", one, other);
                prop_assert_eq!(with_budget(1_000, || are_equal(one, other)), Some(expected));
            }
        }
    }
}
