//! Expands a payload of JSON text into a struct, with a schema that it infers.
//!
//! Source: `JsonSchemaData`.
//!
//! Differs: array items get a merged schema, and the payload itself may be an array. Debezium
//! rejects `[1, 2.5]`, and drops fields that only some items have.

use std::collections::{BTreeSet, HashSet};

use indexmap::IndexMap;
use ottla_connect_api::{Config, Data, Field, Schema, SchemaRef, Struct, Type, Value};
use ottla_java::decimal;
use ottla_java::json::{self, Dialect, Json, is_integer};

use super::recent::RecentSchemas;
use crate::names::NameAdjustment;

pub(super) const NULL_BEHAVIOR_KEY: &str = "table.json.payload.null.behavior";
pub(super) const EMPTY_ARRAYS: &str = "table.json.payload.empty.array.behavior";

/// Limits nesting to stay within the converters' depth limit, including the levels they add.
const DIALECT: Dialect = Dialect {
    max_depth: 50,
    ..Dialect::STANDARD
};

/// Why a payload cannot be expanded. It completes a sentence that begins with "because".
pub(super) type ExpandError = &'static str;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ExpansionLoss {
    Digits,
    Null,
    EmptyArray,
}

/// The inferred type of all values at one path of a document.
#[derive(Default)]
enum InferredType<'a> {
    /// The items of an empty array.
    #[default]
    Unseen,
    Null,
    Boolean,
    Number(NumberWidth),
    String,
    Array(Box<InferredType<'a>>),
    Object(IndexMap<&'a str, InferredType<'a>>),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NumberWidth {
    Int32,
    Int64,
    Float64,
}

impl NumberWidth {
    fn from_literal(number: &str) -> Result<NumberWidth, ExpandError> {
        if !is_integer(number) {
            return Ok(NumberWidth::Float64);
        }
        let integer = number
            .parse::<i64>()
            .map_err(|_| "it has an integer of more than 64 bits")?;
        Ok(if i32::try_from(integer).is_ok() {
            NumberWidth::Int32
        } else {
            NumberWidth::Int64
        })
    }
}

impl<'a> InferredType<'a> {
    /// Widens the inferred type to also fit `json`.
    fn add(&mut self, json: &'a Json<'_>) -> Result<(), ExpandError> {
        if matches!(self, InferredType::Unseen | InferredType::Null) {
            *self = match json {
                Json::Null => InferredType::Null,
                Json::Bool(_) => InferredType::Boolean,
                Json::Number(_) | Json::Double(_) => InferredType::Number(NumberWidth::Int32),
                Json::String(_) => InferredType::String,
                Json::Array(_) => InferredType::Array(Box::default()),
                Json::Object(_) => InferredType::Object(IndexMap::new()),
            };
        }

        match (self, json) {
            (_, Json::Null)
            | (InferredType::Boolean, Json::Bool(_))
            | (InferredType::String, Json::String(_)) => Ok(()),
            (InferredType::Number(width), Json::Number(number)) => {
                NumberWidth::from_literal(number).map(|needed| *width = needed.max(*width))
            }
            (InferredType::Array(shape), Json::Array(items)) => {
                items.iter().try_for_each(|item| shape.add(item))
            }
            (InferredType::Object(fields), Json::Object(members)) => members
                .keys()
                .zip(members.values())
                .try_for_each(|(name, value)| fields.entry(name).or_default().add(value)),
            _ => Err("it has an array whose items differ in type"),
        }
    }
}

#[derive(Clone, Copy)]
struct Rules {
    keeps_nulls: bool,
    keeps_empty_arrays: bool,
    names: NameAdjustment,
}

pub(super) struct Expander {
    rules: Rules,
    schemas: RecentSchemas,
}

impl Expander {
    pub(super) fn new(config: &Config) -> Expander {
        let rules = Rules {
            keeps_nulls: config.string(NULL_BEHAVIOR_KEY) != "ignore",
            keeps_empty_arrays: config.string(EMPTY_ARRAYS) != "ignore",
            names: NameAdjustment::from_mode(config.string("field.name.adjustment.mode")),
        };
        Expander {
            rules,
            schemas: RecentSchemas::default(),
        }
    }

    /// `name` becomes the name of the outermost struct.
    pub(super) fn expand(
        &mut self,
        name: &str,
        text: &str,
    ) -> Result<(Data, BTreeSet<ExpansionLoss>), ExpandError> {
        let json = json::read(text, DIALECT).map_err(|error| {
            if error.is_too_deep {
                "it is nested too deeply"
            } else {
                "it is not JSON"
            }
        })?;
        if !matches!(json, Json::Object(_) | Json::Array(_)) {
            return Err("it is neither an object nor an array");
        }

        let mut shape = InferredType::Unseen;
        shape.add(&json)?;
        let mut expansion = Expansion {
            rules: self.rules,
            budget: 8 * text.len() + (64 << 10),
            losses: BTreeSet::new(),
        };
        let schema = self
            .schemas
            .share(expansion.schema(&mut shape, Some(name))?);
        let value = expansion.value(&json, &shape, &schema)?;
        Ok((Data::new(schema, value), expansion.losses))
    }
}

struct Expansion {
    rules: Rules,
    /// The remaining budget of fields and name bytes. Both can grow quadratically: a struct's name
    /// repeats its path, and each array item gets the fields of all the others.
    budget: usize,
    losses: BTreeSet<ExpansionLoss>,
}

impl Expansion {
    fn charge_size_budget(&mut self, amount: usize) -> Result<(), ExpandError> {
        self.budget = self
            .budget
            .checked_sub(amount)
            .ok_or("its expanded form would be too large")?;
        Ok(())
    }

    /// Builds the schema for an inferred type, and removes the omitted fields from `shape`.
    fn schema(
        &mut self,
        shape: &mut InferredType<'_>,
        name: Option<&str>,
    ) -> Result<SchemaRef, ExpandError> {
        let ty = match shape {
            InferredType::Null => Type::Bytes,
            InferredType::Boolean => Type::Boolean,
            InferredType::Number(NumberWidth::Int32) => Type::Int32,
            InferredType::Number(NumberWidth::Int64) => Type::Int64,
            InferredType::Number(NumberWidth::Float64) => Type::Float64,
            InferredType::Unseen | InferredType::String => Type::String,
            InferredType::Array(items) => {
                let name = name.filter(|_| matches!(**items, InferredType::Object(_)));
                Type::Array(self.schema(items, name)?)
            }
            InferredType::Object(members) => {
                let mut schema = Schema::structure(self.fields(members, name)?).with_optional(true);
                schema.name = name.map(str::to_owned);
                return Ok(schema.into());
            }
        };
        Ok(Schema::shared(ty, true))
    }

    /// Builds a struct's fields, after removing from `members` those that the rules omit.
    fn fields(
        &mut self,
        members: &mut IndexMap<&str, InferredType<'_>>,
        parent: Option<&str>,
    ) -> Result<Vec<Field>, ExpandError> {
        members.retain(|_, shape| {
            let loss = match shape {
                InferredType::Null if !self.rules.keeps_nulls => ExpansionLoss::Null,
                InferredType::Array(items)
                    if matches!(**items, InferredType::Unseen)
                        && !self.rules.keeps_empty_arrays =>
                {
                    ExpansionLoss::EmptyArray
                }
                _ => return true,
            };
            self.losses.insert(loss);
            false
        });

        let mut fields = Vec::with_capacity(members.len());
        for (member, shape) in members {
            let name = self.rules.names.field(member);
            let path = matches!(shape, InferredType::Object(_) | InferredType::Array(_))
                .then(|| parent.map_or_else(|| name.clone(), |parent| format!("{parent}.{name}")));
            self.charge_size_budget(path.as_ref().map_or(0, String::len))?;
            fields.push(Field::new(name, self.schema(shape, path.as_deref())?));
        }

        let mut names = HashSet::new();
        if self.rules.names != NameAdjustment::None
            && !fields.iter().all(|field| names.insert(field.name.clone()))
        {
            return Err("field.name.adjustment.mode gives two of its fields one name");
        }

        Ok(fields)
    }

    fn value(
        &mut self,
        json: &Json<'_>,
        shape: &InferredType<'_>,
        schema: &SchemaRef,
    ) -> Result<Value, ExpandError> {
        Ok(match (json, shape, &schema.ty) {
            (Json::Bool(value), ..) => Value::Boolean(*value),
            (Json::String(text), ..) => Value::from(&**text),
            (Json::Number(_), _, Type::Int32) => json.as_int().into(),
            (Json::Number(_), _, Type::Int64) => json.as_long().into(),
            (Json::Number(number), ..) => self.double(number)?.into(),
            (Json::Array(items), InferredType::Array(shape), Type::Array(schema)) => Value::Array(
                items
                    .iter()
                    .map(|item| self.value(item, shape, schema))
                    .collect::<Result<_, _>>()?,
            ),
            (Json::Object(members), InferredType::Object(shapes), Type::Struct(fields)) => {
                self.charge_size_budget(fields.len())?;
                let mut values = Vec::with_capacity(fields.len());
                for ((name, shape), field) in shapes.iter().zip(fields) {
                    values.push(members.get(name).map_or(Ok(Value::Null), |member| {
                        self.value(member, shape, &field.schema)
                    })?);
                }
                Struct::new(schema.clone(), values).into()
            }
            _ => Value::Null,
        })
    }

    /// The conversion is lossless if the double's shortest representation has the same value.
    fn double(&mut self, number: &str) -> Result<f64, ExpandError> {
        let double = number
            .parse::<f64>()
            .ok()
            .filter(|double| double.is_finite())
            .ok_or("it has a number beyond the range of a double")?;
        if decimal::parse(number) != decimal::parse(&format!("{double:e}")) {
            self.losses.insert(ExpansionLoss::Digits);
        }
        Ok(double)
    }
}
