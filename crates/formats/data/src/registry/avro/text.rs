//! Generates an Avro schema from a Connect schema. Properties are in Confluent's order, because the
//! order determines whether the registry treats two schemas as the same.

use std::collections::HashMap;

use serde_json::{Value as Json, json};

use super::{
    DEFAULT_NAME, DEFAULT_PRECISION, ENUM, FIELD_DEFAULT, FIELD_DOC, FIXED_SIZE, NAMESPACE,
    PRECISION, RECORD_DOC, SCHEMALESS_FIELDS,
};
use crate::registry::model::{
    enum_symbols, field_values, increment_depth, is_oneof, is_plain_key, is_union, scrub_name,
    to_bytes, to_double, to_identifier, to_integer, union_member,
};
use crate::registry::options::Options;
use crate::{ConnectError, JsonMap, Logical, Result, Schema, Type, Value};

pub(crate) fn generate_schema(schema: Option<&Schema>, options: Options) -> Result<String> {
    let Some(schema) = schema else {
        return Ok(schemaless_record_schema().to_string());
    };
    Ok(SchemaWriter {
        options,
        defined: HashMap::new(),
        nameless: Vec::new(),
        namespace: String::new(),
    }
    .nullable_type(schema, 0)?
    .to_string())
}

fn schemaless_record_schema() -> Json {
    let entry = json!({
        "type": "record",
        "name": "MapEntry",
        "fields": [{"name": "key", "type": "Anything"}, {"name": "value", "type": "Anything"}],
    });
    let field = |name: &str| {
        let ty = match name {
            "array" => json!({"type": "array", "items": "Anything"}),
            "map" => json!({"type": "array", "items": entry}),
            _ => name.into(),
        };
        json!({"name": name, "type": ["null", ty], "default": null})
    };
    json!({
        "type": "record",
        "name": "Anything",
        "namespace": NAMESPACE,
        "fields": SCHEMALESS_FIELDS.map(field),
    })
}

struct SchemaWriter {
    options: Options,
    /// The types defined so far, keyed by full name. Avro allows only one definition per name.
    defined: HashMap<String, Type>,
    /// The unnamed structs seen so far. Each gets a numbered record name.
    nameless: Vec<Type>,
    /// The namespace of the type that is being defined.
    namespace: String,
}

impl SchemaWriter {
    /// Returns the Avro type for `schema`, as a union with null if it is optional.
    fn nullable_type(&mut self, schema: &Schema, depth: usize) -> Result<Json> {
        let depth = increment_depth(depth)?;
        if self.is_valid_union(schema) {
            let mut branches = Vec::from_iter(schema.optional.then(|| json!("null")));
            for field in schema.fields() {
                branches.push(self.required(&field.schema, depth)?);
            }
            return Ok(branches.into());
        }
        let ty = self.required(schema, depth)?;
        Ok(match (schema.optional, &schema.default) {
            (false, _) => ty,
            // Put null last, because Avro requires the default to match the first branch.
            (true, Some(_)) if schema.fields().is_empty() => json!([ty, "null"]),
            (true, _) => json!(["null", ty]),
        })
    }

    /// Returns whether the schema can be an Avro union, which requires distinct branch types. Other
    /// unions and Protobuf oneofs (which have named members) are written as records.
    fn is_valid_union<'a>(&self, schema: &'a Schema) -> bool {
        // Avro tells branches apart by type, and enums, fixeds and records also by name.
        let kind = |branch: &'a Schema| match &branch.ty {
            Type::Int8 | Type::Int16 => (Type::Int32.name(), None, None),
            Type::Map(key, _) if !is_plain_key(key) => ("ARRAY", None, None),
            Type::String => (
                branch.ty.name(),
                branch
                    .parameters
                    .get(ENUM)
                    .filter(|_| self.options.is_enhanced),
                None,
            ),
            Type::Bytes if branch.logical().is_none() => (
                branch.ty.name(),
                branch
                    .name
                    .as_ref()
                    .filter(|_| integer_parameter(branch, FIXED_SIZE).is_some()),
                None,
            ),
            Type::Struct(fields) => (branch.ty.name(), branch.name.as_ref(), Some(fields)),
            ty => (ty.name(), None, None),
        };

        if !is_union(schema) || is_oneof(schema) {
            return false;
        }

        let kinds: Vec<_> = schema
            .fields()
            .iter()
            .map(|field| kind(&field.schema))
            .collect();
        kinds
            .iter()
            .enumerate()
            .all(|(index, kind)| !kinds[..index].contains(kind))
    }

    /// Returns the Avro type of a schema's non-null values.
    fn required(&mut self, schema: &Schema, depth: usize) -> Result<Json> {
        let ty = match &schema.ty {
            Type::Int8 | Type::Int16 | Type::Int32 => json!({"type": "int"}),
            Type::Int64 => json!({"type": "long"}),
            Type::Float32 => json!({"type": "float"}),
            Type::Float64 => json!({"type": "double"}),
            Type::Boolean => json!({"type": "boolean"}),
            Type::String => match schema
                .parameters
                .get(ENUM)
                .filter(|_| self.options.is_enhanced)
            {
                Some(name) => self.named(name, "enum", schema, |_, ty| {
                    ty["symbols"] = enum_symbols(schema, ENUM)
                        .map(|(symbol, _)| symbol)
                        .collect();
                    Ok(())
                })?,
                None => json!({"type": "string"}),
            },
            // Fixed decimals of different sizes cannot all be named after the logical type.
            Type::Bytes => match (
                &schema.name,
                integer_parameter(schema, FIXED_SIZE),
                schema.logical(),
            ) {
                (Some(name), Some(size), None) => self.named(name, "fixed", schema, |_, ty| {
                    ty["size"] = size.into();
                    Ok(())
                })?,
                _ => json!({"type": "bytes"}),
            },
            Type::Array(items) => {
                json!({"type": "array", "items": self.nullable_type(items, depth)?})
            }
            Type::Map(key, value) if is_plain_key(key) => {
                json!({"type": "map", "values": self.nullable_type(value, depth)?})
            }
            Type::Map(key, value) => {
                json!({"type": "array", "items": self.entry(schema, [key, value], depth)?})
            }
            Type::Struct(_) => self.record(schema, depth)?,
        };

        match ty {
            Json::Object(mut properties) => {
                self.add_connect_metadata(schema, &mut properties)?;
                // A type without properties is written as its bare name.
                Ok(if properties.len() == 1 {
                    properties["type"].take()
                } else {
                    properties.into()
                })
            }
            reference => Ok(reference),
        }
    }

    /// Defines a named type on first use, and refers to it by name afterwards.
    fn named(
        &mut self,
        name: &str,
        kind: &str,
        schema: &Schema,
        fill: impl FnOnce(&mut SchemaWriter, &mut Json) -> Result<()>,
    ) -> Result<Json> {
        let name = name
            .split('.')
            .map(|part| to_identifier(part, self.options))
            .collect::<Result<Vec<_>>>()?
            .join(".");
        let (namespace, simple) = name.rsplit_once('.').unwrap_or(("", &name));
        let rival = format!("{}.{name}", self.namespace);

        match self.defined.get(&name) {
            // An unqualified name would resolve to the same-named type in the enclosing namespace.
            Some(_) if namespace.is_empty() && self.defined.contains_key(&rival) => {
                return Err(ConnectError::failed(format!(
                    "Avro cannot refer to the schema {name} beside {rival}; give it a namespace"
                )));
            }
            Some(known) if *known == schema.ty => return Ok(name.into()),
            Some(_) => {
                return Err(ConnectError::failed(format!(
                    "two different schemas have the name {name}, which Avro forbids"
                )));
            }
            None => self.defined.insert(name.clone(), schema.ty.clone()),
        };

        let mut ty = json!({"type": kind, "name": simple, "namespace": namespace});
        let enclosing_namespace = std::mem::replace(&mut self.namespace, namespace.to_owned());
        fill(self, &mut ty)?;
        self.namespace = enclosing_namespace;
        Ok(ty)
    }

    /// Returns the record type for a struct. Distinct unnamed structs get numbered default names.
    fn record(&mut self, schema: &Schema, depth: usize) -> Result<Json> {
        // Different unions share one schema name, so it cannot be used as the record name.
        let name = schema
            .name
            .clone()
            .filter(|_| !is_union(schema))
            .unwrap_or_else(|| {
                let known = self.nameless.iter().position(|known| *known == schema.ty);
                self.nameless
                    .extend(known.is_none().then(|| schema.ty.clone()));
                match known.unwrap_or(self.nameless.len() - 1) {
                    0 => DEFAULT_NAME.to_owned(),
                    index => format!("{DEFAULT_NAME}{}", index + 1),
                }
            });

        self.named(&name, "record", schema, |writer, ty| {
            if let Some(doc) = schema.parameters.get(RECORD_DOC) {
                ty["doc"] = doc.as_str().into();
            }

            let doc = |name: &str| schema.parameters.get(&format!("{FIELD_DOC}{name}"));
            let name = |name: &str| {
                if is_union(schema) {
                    scrub_name(name)
                } else {
                    name.to_owned()
                }
            };

            let fields = schema.fields().iter().map(|field| {
                writer.field(&name(&field.name), &field.schema, doc(&field.name), depth)
            });
            ty["fields"] = fields.collect::<Result<_>>()?;
            Ok(())
        })
    }

    /// Returns the key-value record for a map that is written as an array of entries.
    fn entry(&mut self, map: &Schema, [key, value]: [&Schema; 2], depth: usize) -> Result<Json> {
        let mut name = map
            .name
            .clone()
            .unwrap_or_else(|| format!("{NAMESPACE}.MapEntry"));
        // Only the first unnamed map type gets the standard name. The others need a property that
        // marks them as map entries.
        let is_standard =
            map.name.is_none() && self.defined.get(&name).is_none_or(|known| *known == map.ty);
        if map.name.is_none() && !is_standard {
            name += &self.defined.len().to_string();
        }
        self.named(&name, "record", map, |writer, ty| {
            ty["fields"] = json!([
                writer.field("key", key, None, depth)?,
                writer.field("value", value, None, depth)?
            ]);
            if !is_standard {
                ty["connect.internal.type"] = "MapEntry".into();
            }
            Ok(())
        })
    }

    fn field(
        &mut self,
        name: &str,
        schema: &Schema,
        doc: Option<&String>,
        depth: usize,
    ) -> Result<Json> {
        let mut field = json!({
            "name": to_identifier(name, self.options)?,
            "type": self.nullable_type(schema, depth)?,
        });
        if let Some(doc) = doc {
            field["doc"] = doc.as_str().into();
        }
        // A default must match the first branch of the type, which is null for an optional struct.
        match &schema.default {
            Some(default)
                if !is_union(schema) && (!schema.optional || schema.fields().is_empty()) =>
            {
                if let Some(default) = self.default(schema, default)? {
                    field["default"] = default;
                }
            }
            _ if schema.optional => field["default"] = Json::Null,
            _ => {}
        }
        Ok(field)
    }

    /// Adds properties for the Connect metadata that Avro types cannot express.
    fn add_connect_metadata(&self, schema: &Schema, properties: &mut JsonMap) -> Result<()> {
        let mut add = |key: &str, value: Option<Json>| {
            properties.extend(value.map(|value| (key.to_owned(), value)))
        };
        if schema.logical() == Some(Logical::Decimal) {
            add("scale", Some(schema.scale().unwrap_or(0).into()));
            add(
                "precision",
                Some(
                    integer_parameter(schema, PRECISION)
                        .unwrap_or(DEFAULT_PRECISION)
                        .into(),
                ),
            );
        }

        if !self.options.drops_meta_data {
            add("connect.doc", schema.doc.as_deref().map(Json::from));
            add("connect.version", schema.version.map(Json::from));
            let parameters = schema
                .parameters
                .iter()
                .filter(|(key, _)| *key != FIELD_DEFAULT);
            let parameters: JsonMap = parameters
                .map(|(key, value)| (key.clone(), value.as_str().into()))
                .collect();
            add(
                "connect.parameters",
                (!parameters.is_empty()).then(|| parameters.into()),
            );

            if let Some(default) = schema
                .default
                .as_ref()
                .filter(|_| !schema.parameters.contains_key(FIELD_DEFAULT))
            {
                add("connect.default", self.default(schema, default)?);
            }

            add("connect.name", schema.name.as_deref().map(Json::from));
            add(
                "connect.type",
                matches!(schema.ty, Type::Int8 | Type::Int16)
                    .then(|| schema.ty.name().to_lowercase().into()),
            );
        }

        let logical = schema.logical().map(|logical| match logical {
            Logical::Decimal => "decimal",
            Logical::Date => "date",
            Logical::Time => "time-millis",
            Logical::Timestamp => "timestamp-millis",
        });
        add("logicalType", logical.map(Json::from));

        for (key, value) in schema
            .parameters
            .iter()
            .filter(|(key, _)| key.starts_with("avro"))
        {
            add(key, Some(value.as_str().into()));
        }

        Ok(())
    }

    /// Converts a default to Avro's JSON notation. Returns `None` if JSON cannot represent it.
    fn default(&self, schema: &Schema, value: &Value) -> Result<Option<Json>> {
        let object = |members: Vec<(String, Option<Json>)>| {
            members
                .into_iter()
                .map(|(name, value)| Some((name, value?)))
                .collect::<Option<JsonMap>>()
                .map(Json::from)
        };

        Ok(match (&schema.ty, value) {
            (_, Value::Null) => Some(Json::Null),
            (_, Value::Boolean(value)) => Some((*value).into()),
            (_, Value::String(text)) => Some(text.as_str().into()),
            (_, Value::Float32(number)) => number
                .to_string()
                .parse()
                .ok()
                .and_then(serde_json::Number::from_f64)
                .map(Json::from),
            (Type::Float32 | Type::Float64, _) => {
                serde_json::Number::from_f64(to_double(value, schema)?).map(Json::from)
            }
            (Type::Bytes, _) => Some(
                to_bytes(value, schema)?
                    .iter()
                    .map(|byte| char::from(*byte))
                    .collect::<String>()
                    .into(),
            ),
            (Type::Array(items), Value::Array(values)) => values
                .iter()
                .map(|value| self.default(items, value))
                .collect::<Result<_>>()?,
            (Type::Map(key, values), Value::Map(entries)) if is_plain_key(key) => object(
                entries
                    .iter()
                    .map(|(key, value)| Ok((key.to_string(), self.default(values, value)?)))
                    .collect::<Result<_>>()?,
            ),
            (Type::Struct(fields), Value::Struct(own)) if union_member(value).is_none() => {
                let members = fields.iter().zip(field_values(own, self.options));
                let members = members.map(|(field, (name, value))| {
                    Ok((
                        to_identifier(name, self.options)?,
                        self.default(&field.schema, value)?,
                    ))
                });
                object(members.collect::<Result<_>>()?)
            }
            (Type::Map(..) | Type::Struct(_), _) => None,
            _ => Some(to_integer(value, schema)?.into()),
        })
    }
}

fn integer_parameter(schema: &Schema, parameter: &str) -> Option<i64> {
    schema.parameters.get(parameter)?.parse().ok()
}
