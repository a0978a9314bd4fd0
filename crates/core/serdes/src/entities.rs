//! The request and response types of the registry's REST API.

use std::fmt;
use std::sync::Arc;

use ottla_schema::identity::Guid;
pub use ottla_schema::identity::Reference;
use ottla_schema::{Dependency, Schema, SchemaType, Strictness};
use serde_json::{Value, json};

use crate::error::{Result, invalid_schema};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    Latest,
    Number(i32),
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Version::Latest => f.write_str("latest"),
            Version::Number(number) => number.fmt(f),
        }
    }
}

/// A schema as it is sent to a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaText {
    pub schema_type: SchemaType,
    pub text: Arc<str>,
    pub references: Vec<Reference>,
}

impl SchemaText {
    /// Builds the request body. Omits default values, because old registries reject unknown fields.
    pub(crate) fn to_json(&self) -> Value {
        let mut json = json!({"schema": &*self.text});
        if self.schema_type != SchemaType::Avro {
            json["schemaType"] = self.schema_type.name().into();
        }
        if !self.references.is_empty() {
            json["references"] = self.references.iter().map(Reference::to_json).collect();
        }
        json
    }
}

/// A registered schema. Lookups by id may omit the subject and version, and lookups by GUID also
/// the id. Only newer registries have GUIDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredSchema {
    pub subject: Option<String>,
    pub version: Option<i32>,
    pub id: Option<i32>,
    pub guid: Option<Guid>,
    pub schema: SchemaText,
    /// The remaining response fields, such as `metadata`, `ruleSet`, `ts` and `deleted`.
    pub others: serde_json::Map<String, Value>,
}

impl RegisteredSchema {
    pub fn from_json(json: Value) -> Option<RegisteredSchema> {
        let Value::Object(mut others) = json else {
            return None;
        };
        let mut take = |field: &str| others.shift_remove(field).unwrap_or_default();
        let schema = SchemaText {
            schema_type: take("schemaType")
                .as_str()
                .map_or(Some(SchemaType::Avro), SchemaType::from_name)?,
            text: take("schema").as_str()?.into(),
            references: take("references")
                .as_array()
                .into_iter()
                .flatten()
                .map(Reference::from_exact_json)
                .collect::<Option<_>>()?,
        };

        let subject = take("subject").as_str().map(str::to_owned);
        let guid = take("guid").as_str().and_then(Guid::parse);
        let version = as_i32(&take("version"));
        let id = as_i32(&take("id"));
        Some(RegisteredSchema {
            subject,
            version,
            id,
            guid,
            schema,
            others,
        })
    }
}

/// Direct references and their transitive dependencies, in dependency order.
#[derive(Clone, Debug, Default)]
pub struct References {
    pub direct: Vec<Reference>,
    pub dependencies: Vec<Dependency>,
}

/// A registered schema together with all its dependencies.
#[derive(Clone, Debug)]
pub struct ResolvedSchema {
    pub registered: RegisteredSchema,
    pub dependencies: Vec<Dependency>,
}

impl ResolvedSchema {
    pub fn parse(&self) -> Result<Arc<dyn Schema>> {
        let SchemaText {
            schema_type, text, ..
        } = &self.registered.schema;
        ottla_schema::parse(*schema_type, text, &self.dependencies, Strictness::Stored)
            .map_err(invalid_schema)
    }

    /// Returns the total size of the schema and its dependencies.
    pub fn size(&self) -> usize {
        self.registered.schema.text.len()
            + self
                .dependencies
                .iter()
                .map(|dependency| dependency.text.len())
                .sum::<usize>()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompatibilityResult {
    pub is_compatible: bool,
    pub messages: Vec<String>,
}

pub(crate) fn as_i32(json: &Value) -> Option<i32> {
    json.as_i64()?.try_into().ok()
}
