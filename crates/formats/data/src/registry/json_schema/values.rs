//! Converts between Connect's values and the JSON of a record. Numbers are read from their text, so
//! that a decimal keeps all its digits.

use std::collections::HashMap;
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use indexmap::IndexMap;
use ottla_java::json::list;
use serde_json::value::RawValue;

use crate::registry::model::{
    ExpansionBudget, field_values, from_bytes, from_integer, increment_depth, is_plain_key,
    is_union, map_from_entries, to_bytes, to_double, to_integer, type_mismatch, union_member,
};
use crate::registry::options::Options;
use crate::{ConnectError, Logical, Result, Schema, SchemaRef, Struct, Type, Value};

type Members<'a> = HashMap<String, &'a RawValue>;

fn parse<'a, T: serde::Deserialize<'a>>(json: &'a RawValue, expected: &str) -> Result<T> {
    serde_json::from_str(json.get()).map_err(|_| ConnectError::data(format!("expected {expected}")))
}

fn parse_members(json: &RawValue) -> Result<IndexMap<String, &RawValue>> {
    struct Visitor;

    impl<'a> serde::de::Visitor<'a> for Visitor {
        type Value = IndexMap<String, &'a RawValue>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: serde::de::MapAccess<'a>>(
            self,
            mut map: A,
        ) -> Result<Self::Value, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }
    let mut text = serde_json::Deserializer::from_str(json.get());
    serde::Deserializer::deserialize_map(&mut text, Visitor)
        .map_err(|_| ConnectError::data("expected an object"))
}

pub(super) struct Reader {
    options: Options,
    budget: ExpansionBudget,
    /// A data loss score for choosing a union branch: the bytes of unmapped members, plus one for
    /// each integer that a double may have rounded and each string that became a number.
    dropped: usize,
}

impl Reader {
    pub(super) fn new(options: Options, budget: ExpansionBudget) -> Reader {
        Reader {
            options,
            budget,
            dropped: 0,
        }
    }

    /// Reads a JSON value by its schema, and adds what is lost on the way to the `dropped` score.
    pub(super) fn value(
        &mut self,
        schema: Option<&SchemaRef>,
        json: &RawValue,
        depth: usize,
    ) -> Result<Value> {
        let depth = increment_depth(depth)?;
        self.budget.spend(1)?;
        let Some(schema) = schema else {
            return self.schemaless(json, depth);
        };

        if json.get() == "null" {
            return match &schema.default {
                Some(default) if !(self.options.keeps_nulls && schema.optional) => {
                    self.budget.copy(default)
                }
                _ if schema.optional => Ok(Value::Null),
                _ => Err(type_mismatch(&Value::Null, schema)),
            };
        }

        let is_number = matches!(schema.ty, Type::Float32 | Type::Float64)
            || schema.logical() == Some(Logical::Decimal);
        self.dropped += usize::from(is_number && json.get().starts_with('"'));

        match &schema.ty {
            Type::Boolean => parse(json, "true or false").map(Value::Boolean),
            Type::String => parse(json, "a string").map(Value::String),
            Type::Float32 => parse_float(json).map(Value::Float32),
            Type::Float64 => {
                self.dropped += usize::from(
                    json.get()
                        .parse::<i64>()
                        .is_ok_and(|number| number.unsigned_abs() > 1 << 53),
                );
                parse_float(json).map(Value::Float64)
            }
            Type::Bytes
                if schema.logical() == Some(Logical::Decimal) && !json.get().starts_with('"') =>
            {
                ottla_java::decimal::parse(json.get())
                    .map(Value::from)
                    .ok_or_else(|| ConnectError::data("expected a decimal"))
            }
            Type::Bytes => from_bytes(
                STANDARD
                    .decode(parse::<String>(json, "Base64")?)
                    .map_err(ConnectError::data)?
                    .into(),
                schema,
            ),
            Type::Array(items) => self.items(Some(items), json, depth),
            Type::Map(key, values) if is_plain_key(key) => self.members(Some(values), json, depth),
            Type::Map(key, values) => {
                let mut entries = Vec::new();
                for entry in parse::<Vec<Members<'_>>>(json, "an array of keys and values")? {
                    let mut part = |name: &str, schema| {
                        self.value(
                            Some(schema),
                            entry.get(name).unwrap_or(&RawValue::NULL),
                            depth,
                        )
                    };
                    entries.push((part("key", key)?, part("value", values)?));
                }
                Ok(map_from_entries(entries))
            }
            Type::Struct(_) if is_union(schema) => self.union(schema, json, depth),
            Type::Struct(fields) => {
                let mut members: Members<'_> = parse(json, "an object")?;
                self.budget.spend(fields.len())?;

                let values = fields
                    .iter()
                    .map(|field| match members.remove(&field.name) {
                        Some(json) => self
                            .value(Some(&field.schema), json, depth)
                            .map_err(|error| error.context(&field.name)),
                        None => self
                            .budget
                            .copy(field.schema.default.as_ref().unwrap_or(&Value::Null)),
                    });

                let values = values.collect::<Result<_>>()?;
                self.dropped += members
                    .iter()
                    .map(|(name, json)| name.len() + json.get().len())
                    .sum::<usize>();
                Ok(Struct::new(schema.clone(), values).into())
            }
            _ => from_integer(parse_integer(json)?, schema),
        }
    }

    fn items(
        &mut self,
        schema: Option<&SchemaRef>,
        json: &RawValue,
        depth: usize,
    ) -> Result<Value> {
        let items = parse::<Vec<&RawValue>>(json, "an array")?
            .into_iter()
            .map(|item| self.value(schema, item, depth));
        items.collect::<Result<_>>().map(Value::Array)
    }

    fn members(
        &mut self,
        schema: Option<&SchemaRef>,
        json: &RawValue,
        depth: usize,
    ) -> Result<Value> {
        let members = parse_members(json)?
            .into_iter()
            .map(|(key, value)| Ok((key.into(), self.value(schema, value, depth)?)));
        members.collect::<Result<_>>().map(Value::Map)
    }

    fn schemaless(&mut self, json: &RawValue, depth: usize) -> Result<Value> {
        match json.get().as_bytes() {
            [b'n', ..] => Ok(Value::Null),
            [b't' | b'f', ..] => parse(json, "true or false").map(Value::Boolean),
            [b'"', ..] => parse(json, "a string").map(Value::String),
            [b'[', ..] => self.items(None, json, depth),
            [b'{', ..] => self.members(None, json, depth),
            _ => json
                .get()
                .parse()
                .map(Value::Int64)
                .or_else(|_| parse_float(json).map(Value::Float64)),
        }
    }

    /// Picks the matching branch that covers the most object members. Ties go to the first branch
    /// that loses the least data, because branches may differ only in nested values.
    fn union(&mut self, schema: &SchemaRef, json: &RawValue, depth: usize) -> Result<Value> {
        self.budget
            .spend(schema.fields().len() * (1 + json.get().len() / 64))?;
        let members: Members<'_> = parse(json, "").unwrap_or_default();
        let mut branches: Vec<_> = schema.fields().iter().enumerate().collect();

        let covered_members = |branch: &Schema| match branch.ty {
            Type::Map(..) => members.len(),
            _ => branch
                .fields()
                .iter()
                .filter(|field| members.contains_key(&field.name))
                .count(),
        };
        branches
            .sort_by_cached_key(|(_, branch)| std::cmp::Reverse(covered_members(&branch.schema)));

        let dropped_before = self.dropped;
        // The best match so far: how much it drops, its branch index and its value.
        let mut best = None::<(usize, usize, Value)>;
        for (index, branch) in branches {
            if best.as_ref().is_some_and(|(dropped, best_index, _)| {
                *dropped == 0
                    || covered_members(&branch.schema)
                        < covered_members(&schema.fields()[*best_index].schema)
            }) {
                break;
            }
            self.dropped = 0;
            if let Ok(value) = self.value(Some(&branch.schema), json, depth)
                && best
                    .as_ref()
                    .is_none_or(|(dropped, ..)| self.dropped < *dropped)
            {
                best = Some((self.dropped, index, value));
            }
        }

        // A better branch may have failed only because the budget has run out.
        self.budget.spend(1)?;
        let (dropped, index, value) =
            best.ok_or_else(|| ConnectError::data("the value matches no branch of the union"))?;
        self.dropped = dropped_before + dropped;

        let mut values = vec![Value::Null; index];
        values.push(value);
        Ok(Struct::new(schema.clone(), values).into())
    }
}

/// Parses an integer. Accepts `1.0`, as JSON Schema does.
fn parse_integer(json: &RawValue) -> Result<i64> {
    let whole = json
        .get()
        .split_once('.')
        .filter(|(_, fraction)| fraction.bytes().all(|digit| digit == b'0'));
    whole
        .map_or(json.get(), |(whole, _)| whole)
        .parse()
        .map_err(|_| ConnectError::data("expected an integer of at most 64 bits"))
}

/// Reads a float. Jackson writes NaN and the infinities as strings.
fn parse_float<T: std::str::FromStr>(json: &RawValue) -> Result<T> {
    let text = match json.get() {
        text @ ("\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"") => text.trim_matches('"'),
        text => text,
    };
    text.parse()
        .map_err(|_| ConnectError::data("expected a number"))
}

/// Writes a string with lowercase escapes, unlike Jackson. Keep this: key bytes must not change.
fn write_text(text: &str, out: &mut Vec<u8>) -> Result<()> {
    serde_json::to_writer(out, text).map_err(ConnectError::data)
}

/// Writes a value as JSON. `schema` is the matching part of the registered schema, if any.
pub(super) fn write(
    schema: Option<&Schema>,
    value: &Value,
    options: Options,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<()> {
    let depth = increment_depth(depth)?;
    if let Some((name, member)) = union_member(value) {
        let branches = if let Value::Struct(own) = value {
            own.schema().fields()
        } else {
            &[]
        };
        let own = branches
            .iter()
            .find(|branch| branch.name == name)
            .map(|branch| &*branch.schema);

        // Readers would mistake a Base64 decimal for the union's string branch.
        let is_ambiguous = matches!(member, Value::Decimal(_))
            && branches
                .iter()
                .any(|branch| branch.schema.ty == Type::String);
        let options = Options {
            numeric_decimals: options.numeric_decimals || is_ambiguous,
            ..options
        };
        return write(own, member, options, depth, out);
    }

    let schema = schema.filter(|schema| !is_union(schema));
    let write_member =
        |out: &mut Vec<u8>, (name, schema, value): (&str, Option<&Schema>, &Value)| {
            write_text(name, out)?;
            out.push(b':');
            write(schema, value, options, depth, out).map_err(|error| error.context(name))
        };
    let (keys, inner) = match schema.map(|schema| &schema.ty) {
        Some(Type::Array(items)) => (None, Some(&**items)),
        Some(Type::Map(keys, values)) => (Some(&**keys), Some(&**values)),
        _ => (None, None),
    };

    // Try the same index first: struct fields are usually in the registered order.
    let member = |index: usize, name: &str| {
        let fields = schema.map_or(&[][..], Schema::fields);
        let field = fields
            .get(index)
            .filter(|field| field.name == name)
            .or_else(|| fields.iter().find(|field| field.name == name));
        field.map(|field| &*field.schema).or(inner)
    };

    match value {
        Value::Array(items) => list(out, b"[]", items, |out, item| {
            write(inner, item, options, depth, out)
        }),
        Value::Struct(own) => {
            let members = field_values(own, options)
                .enumerate()
                .map(|(index, (name, value))| (name, member(index, name), value));
            list(
                out,
                b"{}",
                members.filter(|(_, schema, value)| {
                    !value.is_null() || schema.is_none_or(|schema| schema.optional)
                }),
                write_member,
            )
        }
        Value::Map(entries)
            if keys.is_none_or(is_plain_key)
                && entries.iter().all(|(key, _)| key.as_str().is_some()) =>
        {
            let members = entries
                .iter()
                .enumerate()
                .filter_map(|(index, (key, value))| {
                    key.as_str().map(|key| (key, member(index, key), value))
                });
            list(out, b"{}", members, write_member)
        }
        Value::Map(entries) => list(out, b"[]", entries, |out, (key, value)| {
            list(
                out,
                b"{}",
                [("key", keys, key), ("value", inner, value)],
                write_member,
            )
        }),
        _ => write_scalar(schema, value, options, out),
    }
}

fn write_scalar(
    schema: Option<&Schema>,
    value: &Value,
    options: Options,
    out: &mut Vec<u8>,
) -> Result<()> {
    // Check the value against the schema. Arms that do not return leave the writing to the code
    // below.
    if let Some(schema) = schema {
        match (&schema.ty, value) {
            (_, Value::Null) if schema.optional => {}
            (Type::Boolean, Value::Boolean(_))
            | (Type::String, Value::String(_))
            | (Type::Float32 | Type::Float64, Value::Float64(_)) => {}
            (Type::Bytes, Value::Decimal(_)) if options.numeric_decimals => {}
            (Type::Float32 | Type::Float64, Value::Decimal(number)) => {
                return write!(out, "{number}").map_err(ConnectError::data);
            }
            (Type::Float32 | Type::Float64, _) => drop(to_double(value, schema)?),
            (Type::Bytes, _) => return write_text(&STANDARD.encode(to_bytes(value, schema)?), out),
            (Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64, _) => {
                to_integer(value, schema)?;
            }
            _ => return Err(type_mismatch(value, schema)),
        }
    }

    let written = match value {
        Value::String(text) => return write_text(text, out),
        Value::Bytes(bytes) => return write_text(&STANDARD.encode(bytes), out),
        Value::Float32(number) if !number.is_finite() => write!(out, "\"{value}\""),
        Value::Float64(number) if !number.is_finite() => write!(out, "\"{value}\""),
        Value::Date(number) | Value::Time(number) => write!(out, "{number}"),
        Value::Timestamp(number) => write!(out, "{number}"),
        _ => write!(out, "{value}"),
    };
    written.map_err(ConnectError::data)
}
