//! A JSON value that preserves the digits of numbers. Strings without escapes are borrowed.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Index;

use ottla_wire::common::java::number::double;
use serde_json::Value;

use super::members::Members;

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Json<'a> {
    #[default]
    Null,
    Bool(bool),
    /// A number, stored as its source text.
    Number(Cow<'a, str>),
    /// A number that Java stores as a double, as in Avro schemas. Never produced by the parser.
    Double(f64),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Members<'a>),
}

/// Returns whether the text of a number has neither a fraction nor an exponent.
#[inline]
pub fn is_integer(number: &str) -> bool {
    !number
        .bytes()
        .any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}

impl<'a> Json<'a> {
    pub fn is_null(&self) -> bool {
        matches!(self, Json::Null)
    }

    pub fn members(&self) -> Option<&Members<'a>> {
        if let Json::Object(members) = self {
            Some(members)
        } else {
            None
        }
    }

    /// Looks up an object member. An explicit null is returned as `Some`.
    pub fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.members()?.get(name)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the value if it is an integer literal that fits in an `i64`.
    #[inline]
    pub fn as_long(&self) -> Option<i64> {
        if let Json::Number(text) = self {
            text.parse().ok()
        } else {
            None
        }
    }

    pub fn as_int(&self) -> Option<i32> {
        self.as_long()?.try_into().ok()
    }

    /// Returns the memory address, which distinguishes equal values within a document.
    pub fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Returns a hash that ignores member order. `known` caches array and object hashes by address.
    pub fn fingerprint(&self, known: &mut HashMap<usize, u64>) -> u64 {
        if let Some(hash) = known.get(&self.address()) {
            return *hash;
        }

        let mut hasher = DefaultHasher::new();
        match self {
            Json::Array(items) => items
                .iter()
                .for_each(|item| item.fingerprint(known).hash(&mut hasher)),
            Json::Object(members) => {
                let mut entries: Vec<_> = members
                    .iter()
                    .map(|(name, value)| (name, value.fingerprint(known)))
                    .collect();
                entries.sort_unstable();
                entries.hash(&mut hasher);
            }
            _ => {
                self.to_string().hash(&mut hasher);
                return hasher.finish();
            }
        }

        *known.entry(self.address()).or_insert(hasher.finish())
    }

    /// Calls `change` on every value, children first. Each value is visited at its original
    /// address.
    pub fn edit(&mut self, change: &mut impl FnMut(&mut Json<'a>)) {
        match self {
            Json::Array(items) => items.iter_mut().for_each(|item| item.edit(change)),
            Json::Object(members) => members.values_mut().for_each(|member| member.edit(change)),
            _ => {}
        }
        change(self);
    }

    pub fn into_owned(self) -> Json<'static> {
        let owned = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
        match self {
            Json::Null => Json::Null,
            Json::Bool(value) => Json::Bool(value),
            Json::Number(text) => Json::Number(owned(text)),
            Json::Double(number) => Json::Double(number),
            Json::String(text) => Json::String(owned(text)),
            Json::Array(items) => Json::Array(items.into_iter().map(Json::into_owned).collect()),
            Json::Object(members) => Json::Object(
                members
                    .into_iter()
                    .map(|(name, value)| (owned(name), value.into_owned()))
                    .collect(),
            ),
        }
    }

    /// Converts to a `serde_json` value, rounding long numbers to the nearest `f64`.
    pub fn to_value(&self) -> Value {
        match self {
            Json::Null => Value::Null,
            Json::Bool(value) => (*value).into(),
            Json::Number(text) => match (text.parse::<i64>(), text.parse::<u64>()) {
                (Ok(number), _) => number.into(),
                (_, Ok(number)) => number.into(),
                _ => text
                    .parse::<f64>()
                    .unwrap_or_default()
                    .clamp(f64::MIN, f64::MAX)
                    .into(),
            },
            Json::Double(number) => (*number).into(),
            Json::String(text) => (**text).into(),
            Json::Array(items) => items.iter().map(Json::to_value).collect(),
            Json::Object(members) => members
                .iter()
                .map(|(name, value)| (&**name, value.to_value()))
                .collect(),
        }
    }
}

impl<'a> From<&'a Value> for Json<'a> {
    fn from(value: &'a Value) -> Json<'a> {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => Json::Bool(*value),
            Value::Number(number) => {
                let real = number.as_f64().filter(|_| number.is_f64());
                Json::Number(real.map_or_else(|| number.to_string(), double).into())
            }
            Value::String(text) => Json::String(text.into()),
            Value::Array(items) => Json::Array(items.iter().map(Json::from).collect()),
            Value::Object(members) => Json::Object(Members::with_duplicates(
                members
                    .iter()
                    .map(|(name, value)| (name.into(), value.into()))
                    .collect(),
            )),
        }
    }
}

/// Indexing by a missing member name returns null.
impl<'a> Index<&str> for Json<'a> {
    type Output = Json<'a>;

    fn index(&self, name: &str) -> &Json<'a> {
        static NULL: Json<'static> = Json::Null;
        self.get(name).unwrap_or(&NULL)
    }
}
