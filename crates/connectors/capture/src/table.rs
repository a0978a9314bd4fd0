//! A captured table: its topic, its event schemas, and the mapping from a row to key and value.
//!
//! Source: `TableSchemaBuilder`, `ColumnMappers`.
//!
//! Differs: every rule that matches a column applies, not only the first. A masked column's schema
//! has no default, and masking a column that does not hold text is an error.

use std::sync::Arc;

use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Field, Result, Schema, SchemaRef, Struct, Type, Value,
};

use crate::filter::{IncludeExcludeList, KeyColumn, Patterns, TableId, key_columns};
use crate::names::{self, NameAdjustment};
use crate::types::fallback_value;

/// A sanity limit on the configured mask length.
const MAX_MASK_CHARS: usize = 1 << 20;

#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// Includes optionality and the default. `None` if events omit the column's type.
    pub schema: Option<SchemaRef>,
    /// The type, length and scale are what `column.propagate.source.type` shows.
    pub type_name: String,
    pub length: Option<i64>,
    pub scale: Option<i32>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Mask {
    Truncate(usize),
    Stars(usize),
}

pub(crate) fn mask_rules(config: &Config) -> Result<Vec<(Patterns, Mask)>, ConfigProblem> {
    let mut rules = Vec::new();
    for (prefix, mask) in [
        ("column.mask.with.", Mask::Stars as fn(usize) -> Mask),
        ("column.truncate.to.", Mask::Truncate),
    ] {
        for (rest, list) in config.with_prefix(prefix) {
            let problem = |message: String| ConfigProblem::new(format!("{prefix}{rest}"), message);
            let length = rest
                .strip_suffix(".chars")
                .and_then(|length| length.parse().ok())
                .filter(|length| *length <= MAX_MASK_CHARS);
            let length = length.ok_or_else(|| {
                problem(format!(
                    "Write the key as {prefix}N.chars, where N is at most {MAX_MASK_CHARS}."
                ))
            })?;
            rules.push((Patterns::parse(&list).map_err(problem)?, mask(length)));
        }
    }

    Ok(rules)
}

pub(crate) struct TableRules {
    prefix: String,
    delimiter: String,
    schema_names: NameAdjustment,
    field_names: NameAdjustment,
    pub(crate) columns: IncludeExcludeList,
    keys: Vec<KeyColumn>,
    masks: Vec<(Patterns, Mask)>,
    typed_columns: Patterns,
    typed_types: Patterns,
    placeholder: Arc<[u8]>,
}

impl TableRules {
    pub(crate) fn new(config: &Config, placeholder: Arc<[u8]>) -> Result<TableRules> {
        Ok(TableRules {
            prefix: config.string("topic.prefix").to_owned(),
            delimiter: config.string("topic.delimiter").to_owned(),
            schema_names: NameAdjustment::from_mode(config.string("schema.name.adjustment.mode")),
            field_names: NameAdjustment::from_mode(config.string("field.name.adjustment.mode")),
            columns: IncludeExcludeList::from_config(config, "column")?,
            keys: key_columns(config.string("message.key.columns"))
                .map_err(ConnectError::config)?,
            masks: mask_rules(config).map_err(|problem| ConnectError::config(problem.message))?,
            typed_columns: Patterns::from_config(config, "column.propagate.source.type")?,
            typed_types: Patterns::from_config(config, "datatype.propagate.source.type")?,
            placeholder,
        })
    }

    /// `envelope` holds the envelope fields that follow `before` and `after`.
    pub(crate) fn table(
        &self,
        id: TableId,
        columns: &[Column],
        primary_key: &[usize],
        envelope: &[Field],
    ) -> Result<Table> {
        let topic = names::sanitize_topic(
            &[self.prefix.as_str(), &id.namespace, &id.name].join(&self.delimiter),
        );
        let named = |fields, suffix| {
            Schema::structure(fields)
                .with_name(self.schema_names.schema(&format!("{topic}.{suffix}")))
        };

        let chosen = self.custom_key_columns(&id, columns)?;
        let has_chosen_key = !chosen.is_empty();
        let mut key_fields = Vec::new();
        let key_columns = if has_chosen_key {
            chosen
        } else {
            primary_key.to_vec()
        };
        for column in key_columns.iter().map(|&index| &columns[index]) {
            // With part of the key missing, compaction would treat different rows as one.
            let unknown = format!(
                "the key of {id} has the column {} of the type {}, which events leave out",
                column.name, column.type_name
            );
            let advice = || {
                ConnectError::config(format!(
                    "{unknown}: set include.unknown.datatypes=true or message.key.columns"
                ))
            };
            key_fields.push(Field::new(
                self.field_names.field(&column.name),
                column.schema.clone().ok_or_else(advice)?,
            ));
        }

        let mut fields = Vec::<Field>::new();
        let mut slots = Vec::new();
        for (index, column) in columns.iter().enumerate() {
            let Some(schema) = &column.schema else {
                continue;
            };
            if self.columns.includes(&format!("{id}.{}", column.name))? {
                let name = self.field_names.field(&column.name);
                let (schema, mask) = self.mapped(&id, column, schema)?;
                if self.field_names != NameAdjustment::None
                    && fields.iter().any(|field| field.name == name)
                {
                    return Err(ConnectError::config(format!(
                        "two columns of {id} become {name}: set \
                         field.name.adjustment.mode=avro_unicode"
                    )));
                }
                fields.push(Field::new(name, schema));
                slots.push((index, mask));
            }
        }

        let value_schema: SchemaRef = named(fields, "Value").with_optional(true).into();
        let rows = ["before", "after"].map(|name| Field::new(name, value_schema.clone()));
        let mut is_needed = vec![false; columns.len()];
        slots
            .iter()
            .map(|(index, _)| index)
            .chain(&key_columns)
            .for_each(|&index| is_needed[index] = true);
        Ok(Table {
            key_schema: (!key_fields.is_empty()).then(|| named(key_fields, "Key").into()),
            envelope: named([&rows, envelope].concat(), "Envelope")
                .with_version(2)
                .into(),
            is_plain: slots.len() == columns.len() && slots.iter().all(|(_, mask)| mask.is_none()),
            columns: columns.to_vec(),
            name: id.to_string(),
            topic: topic.into(),
            placeholder: self.placeholder.clone(),
            id,
            key_columns,
            has_chosen_key,
            value_schema,
            slots,
            is_needed,
        })
    }

    pub(crate) fn matches_key_column(&self, id: &TableId, column: &str) -> Result<bool> {
        self.keys.iter().try_fold(false, |found, key| {
            Ok(found || key.qualified.matches(&format!("{id}.{column}"))?)
        })
    }

    fn custom_key_columns(&self, id: &TableId, columns: &[Column]) -> Result<Vec<usize>> {
        let mut chosen = Vec::new();
        for KeyColumn {
            qualified: pattern, ..
        } in &self.keys
        {
            for (index, column) in columns.iter().enumerate() {
                if pattern.matches(&format!("{id}.{}", column.name))? && !chosen.contains(&index) {
                    chosen.push(index);
                }
            }
        }
        Ok(chosen)
    }

    /// Returns the `message.key.columns` entries that do not exist in the table.
    pub(crate) fn missing_key_columns(
        &self,
        id: &TableId,
        columns: &[Column],
    ) -> Result<Vec<String>> {
        let mut missing = Vec::new();
        for key in &self.keys {
            let is_there = columns.iter().try_fold(false, |found, column| {
                key.qualified
                    .matches(&format!("{id}.{}", column.name))
                    .map(|is_match| is_match || found)
            })?;
            if !is_there && key.tables.matches(&id.to_string())? {
                missing.push(key.name.clone());
            }
        }
        Ok(missing)
    }

    /// Returns a column's schema in events, with any source type parameters, and its mask.
    fn mapped(
        &self,
        id: &TableId,
        column: &Column,
        original: &SchemaRef,
    ) -> Result<(SchemaRef, Option<Mask>)> {
        let name = format!("{id}.{}", column.name);
        let mut schema = Schema::clone(original);
        let mut chosen = None;
        for (patterns, mask) in &self.masks {
            if chosen.is_some() || !patterns.matches(&name)? {
                continue;
            }

            match *mask {
                Mask::Stars(_) if schema.ty != Type::String => {
                    return Err(ConnectError::config(format!(
                        "{name} is not text, so it cannot be masked: use column.exclude.list"
                    )));
                }
                Mask::Stars(_) => {
                    schema = schema.with_parameter("masked", "true");
                    schema.default = None;
                }
                // The column's values are never longer than the limit.
                Mask::Truncate(limit)
                    if column
                        .length
                        .is_some_and(|length| (0..=limit as i64).contains(&length)) =>
                {
                    continue;
                }
                Mask::Truncate(limit) => {
                    schema = schema.with_parameter("truncateLength", limit.to_string())
                }
            }

            chosen = Some(*mask);
        }

        if self.typed_columns.matches(&name)?
            || self
                .typed_types
                .matches(&format!("{id}.{}", column.type_name))?
        {
            let length = column.length.map(|length| length.to_string());
            let scale = column.scale.map(|scale| scale.to_string());
            let facts = [
                ("type", Some(column.type_name.to_uppercase())),
                ("length", length),
                ("scale", scale),
                ("name", Some(column.name.clone())),
            ];
            schema
                .parameters
                .extend(facts.into_iter().filter_map(|(key, value)| {
                    Some((format!("__debezium.source.column.{key}"), value?))
                }));
        }

        Ok((
            if schema.parameters == original.parameters {
                original.clone()
            } else {
                schema.into()
            },
            chosen,
        ))
    }
}

/// A captured table. Its rows have a value for every column, including excluded columns.
#[derive(Debug)]
pub struct Table {
    pub id: TableId,
    pub columns: Vec<Column>,
    pub key_columns: Vec<usize>,
    /// Whether the key comes from `message.key.columns`.
    pub has_chosen_key: bool,
    pub(crate) name: String,
    pub(crate) topic: Arc<str>,
    pub(crate) key_schema: Option<SchemaRef>,
    pub(crate) envelope: SchemaRef,
    value_schema: SchemaRef,
    /// The source column index and mask of each value field.
    slots: Vec<(usize, Option<Mask>)>,
    is_needed: Vec<bool>,
    /// Whether a row can be used as the value unchanged.
    is_plain: bool,
    placeholder: Arc<[u8]>,
}

impl Table {
    /// Returns whether events use a column. Unused columns may be left null.
    pub fn needs(&self, column: usize) -> bool {
        self.is_needed[column]
    }

    pub fn is_column_masked(&self, column: usize) -> bool {
        let is_masked = self
            .slots
            .iter()
            .any(|(index, mask)| *index == column && matches!(mask, Some(Mask::Stars(_))));
        is_masked && !self.key_columns.contains(&column)
    }

    pub(crate) fn key(&self, row: &[Value]) -> Value {
        let Some(schema) = &self.key_schema else {
            return Value::Null;
        };
        let mut values: Vec<Value> = self
            .key_columns
            .iter()
            .map(|&index| row[index].clone())
            .collect();
        fill_required(schema, &mut values);
        Struct::new(schema.clone(), values).into()
    }

    pub(crate) fn value(&self, mut row: Vec<Value>) -> Value {
        if !self.is_plain {
            row = self
                .slots
                .iter()
                .map(|&(index, mask)| {
                    apply_mask(std::mem::take(&mut row[index]), mask, &self.placeholder)
                })
                .collect();
        }
        fill_required(&self.value_schema, &mut row);
        Struct::new(self.value_schema.clone(), row).into()
    }
}

/// Fills in required fields, because a delete's old row may contain only the key columns.
fn fill_required(schema: &Schema, values: &mut [Value]) {
    for (value, field) in values.iter_mut().zip(schema.fields()) {
        if value.is_null() && !field.schema.optional {
            *value = fallback_value(&field.schema);
        }
    }
}

/// Never truncates a placeholder, or a sink would treat the remainder as the new value.
fn apply_mask(value: Value, mask: Option<Mask>, placeholder: &[u8]) -> Value {
    match (mask, value) {
        (Some(Mask::Stars(length)), _) => "*".repeat(length).into(),
        (Some(Mask::Truncate(limit)), Value::String(text)) if text.as_bytes() != placeholder => {
            Value::String(text.chars().take(limit).collect())
        }
        (Some(Mask::Truncate(limit)), Value::Bytes(bytes)) if bytes != placeholder => {
            Value::Bytes(bytes.slice(..limit.min(bytes.len())))
        }
        (_, value) => value,
    }
}
