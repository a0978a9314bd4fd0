//! Custom keywords that charge the validation budget for work that `meter` cannot observe.
//!
//! The validator tries alternatives such as `false` without looking at the value, and it reads a
//! string once however costly the pattern is. These keywords charge for it up front.

use std::collections::HashSet;
use std::sync::Arc;

use fancy_regex::Expr;
use jsonschema::{Keyword, ValidationError};
use serde_json::{Map, Value, json};

use super::matching::MatchCost;
use super::meter::{MeteredJson, MeteredValue, charge_steps, equality_key, metered_key};
use super::pattern::{estimate_states, has_subroutine_call};

/// The custom keyword whose value is an index into the bundle's [`ExtraCost`] list.
pub(super) const COST_KEYWORD: &str = "toll";
/// The custom keyword that replaces `enum` with an [`EnumSet`] of the same values.
pub(super) const ENUM_SET_KEYWORD: &str = "enumSet";

/// The maximum number of `enum` values or cheap name patterns that are tried one by one.
const MAX_LINEAR_SEARCH_LEN: usize = 16;
/// The cost in steps of an exact division of small numbers.
const DIVISION_STEPS: usize = 20;
/// The step cost of compiling one regex state.
const STATE_STEPS: usize = 50;

/// The validation cost of a subschema that `meter` cannot observe.
#[derive(Clone, Default)]
pub(super) struct ExtraCost {
    /// The number of subschemas that are applied to the same value.
    pub(super) subschemas: usize,
    pub(super) pattern: Option<Arc<MatchCost>>,
    /// The matching cost of each `patternProperties` pattern.
    pub(super) names: Vec<Arc<MatchCost>>,
    /// The subschema's `multipleOf`, if it is not an integer.
    pub(super) divisor: Option<f64>,
    /// Whether the `format` keyword makes the validator compile the value as a regex.
    pub(super) compiles: bool,
}

impl ExtraCost {
    /// Adds the cost keyword to a subschema and registers it, unless the cost is negligible.
    pub(super) fn attach(
        self,
        mut schema: Map<String, Value>,
        registered: &mut Vec<ExtraCost>,
    ) -> Value {
        let cost_keyword = json!({ COST_KEYWORD: registered.len() });
        let is_costly = self.names.len() > MAX_LINEAR_SEARCH_LEN
            || self
                .pattern
                .iter()
                .chain(&self.names)
                .any(|pattern| !pattern.is_cheap());

        // Charge the cost early through `allOf`, because the validator runs custom keywords last.
        if is_costly || self.divisor.is_some() || self.compiles {
            schema = Map::from_iter([(
                "allOf".to_owned(),
                Value::Array(vec![cost_keyword, Value::Object(schema)]),
            )]);
        } else if self.subschemas > 0
            && !is_only_reference(&schema)
            && let Value::Array(members) = schema.entry("allOf").or_insert_with(|| json!([]))
        {
            members.insert(0, cost_keyword);
        } else {
            return Value::Object(schema);
        }

        registered.push(self);
        Value::Object(schema)
    }

    /// Charges the cost of validating `value`, and returns whether any budget is left.
    fn pay(&self, value: &Value) -> bool {
        charge_steps(self.subschemas)
            && match value {
                Value::String(text) => {
                    self.pattern
                        .as_ref()
                        .is_none_or(|pattern| pattern.pay(text))
                        && (!self.compiles || charge_steps(regex_compile_cost(text)))
                }
                Value::Object(members) => self
                    .names
                    .iter()
                    .all(|pattern| members.keys().all(|name| pattern.pay(name))),
                Value::Number(number) => self.divisor.is_none_or(|divisor| {
                    charge_steps(division_cost(number.as_f64().unwrap_or(1.0), divisor))
                }),
                _ => true,
            }
    }
}

pub(super) fn is_only_reference(schema: &Map<String, Value>) -> bool {
    schema.len() == 1 && schema.contains_key("$ref")
}

/// Estimates the cost of an exact division, which grows with the operands' exponents.
fn division_cost(number: f64, divisor: f64) -> usize {
    let bits = |number: f64| {
        if number == 0.0 {
            0
        } else {
            number.abs().log2().abs() as usize
        }
    };
    DIVISION_STEPS + 4 * (bits(number) + bits(divisor))
}

fn regex_compile_cost(pattern: &str) -> usize {
    match Expr::parse_tree(pattern) {
        Ok(tree) if has_subroutine_call(&tree.expr) => usize::MAX,
        Ok(tree) => estimate_states(&tree.expr)
            .saturating_add(pattern.len())
            .saturating_mul(STATE_STEPS),
        Err(_) => pattern.len(),
    }
}

impl<'i> Keyword<'i, MeteredJson> for ExtraCost {
    fn validate(&self, value: MeteredValue<&'i Value>) -> Result<(), ValidationError<'i>> {
        if self.pay(value.0) {
            Ok(())
        } else {
            Err(ValidationError::custom(
                "the validation step limit is exceeded",
            ))
        }
    }

    fn is_valid(&self, value: MeteredValue<&'i Value>) -> bool {
        self.pay(value.0)
    }
}

/// Returns a copy without the cost keywords, and without any `allOf` that is then empty.
pub(super) fn strip_cost_keywords(schema: &Value) -> Value {
    match schema {
        Value::Array(items) => items
            .iter()
            .filter(|item| !item.get(COST_KEYWORD).is_some_and(Value::is_u64))
            .map(strip_cost_keywords)
            .collect(),
        Value::Object(members) => {
            let members = members
                .iter()
                .map(|(name, member)| (name.clone(), strip_cost_keywords(member)));
            members
                .filter(|(name, member)| name != "allOf" || *member != json!([]))
                .collect()
        }
        other => other.clone(),
    }
}

/// An `enum` stored as a hash set. The validator's own `enum` hashes only some value types.
pub(super) struct EnumSet(HashSet<Vec<u8>>);

impl EnumSet {
    /// Returns whether the validator would do a linear search through many values.
    pub(super) fn is_worth_hashing(values: &Value) -> bool {
        let Value::Array(values) = values else {
            return false;
        };
        let all_are = |is_of_type: fn(&Value) -> bool| {
            values
                .iter()
                .all(|value| value.is_null() || is_of_type(value))
        };
        values.len() > MAX_LINEAR_SEARCH_LEN
            && !all_are(Value::is_string)
            && !all_are(Value::is_i64)
    }

    pub(super) fn new(values: &Value) -> EnumSet {
        EnumSet(
            values
                .as_array()
                .into_iter()
                .flatten()
                .map(equality_key)
                .collect(),
        )
    }
}

impl<'i> Keyword<'i, MeteredJson> for EnumSet {
    fn validate(&self, value: MeteredValue<&'i Value>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) {
            return Ok(());
        }
        Err(ValidationError::custom(format!(
            "the value is not one of the {} enum values",
            self.0.len()
        )))
    }

    fn is_valid(&self, value: MeteredValue<&'i Value>) -> bool {
        metered_key(value.0).is_some_and(|key| self.0.contains(&key))
    }
}
