//! The stored representations of a schema and of a subject version.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use ottla_schema::SchemaType;
use ottla_schema::fields::Fields;
use ottla_schema::identity::{Guid, Metadata, Reference, RuleSet};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaContent {
    /// The format name. Formats from Confluent plugins are served but not parsed.
    pub(crate) schema_type: Cow<'static, str>,
    pub(crate) text: Arc<str>,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Box<Metadata>>,
    pub(crate) rule_set: Option<Box<RuleSet>>,
}

impl SchemaContent {
    /// Parses the fields common to requests and records. A missing schema text becomes "".
    pub(crate) fn from_json(fields: Fields<'_>) -> Result<SchemaContent, String> {
        let schema_type = match fields.text("schemaType")? {
            None => SchemaType::Avro.name().into(),
            Some(name) => {
                SchemaType::from_name(&name).map_or(Cow::Owned(name), |known| known.name().into())
            }
        };

        Ok(SchemaContent {
            schema_type,
            text: fields.text("schema")?.unwrap_or_default().into(),
            references: fields
                .list("references")?
                .iter()
                .map(Reference::from_json)
                .collect::<Result<_, _>>()?,
            metadata: fields
                .get("metadata")
                .map(Metadata::from_json)
                .transpose()?
                .map(Box::new),
            rule_set: fields
                .get("ruleSet")
                .map(RuleSet::from_json)
                .transpose()?
                .map(Box::new),
        })
    }

    /// Returns the JSON fields in the order used by stored records and most responses.
    pub(crate) fn to_fields(&self) -> [(&'static str, Value); 5] {
        [
            ("schemaType", self.schema_type.as_ref().into()),
            (
                "references",
                self.references.iter().map(Reference::to_json).collect(),
            ),
            (
                "metadata",
                self.metadata.as_deref().map(Metadata::to_json).into(),
            ),
            (
                "ruleSet",
                self.rule_set.as_deref().map(RuleSet::to_json).into(),
            ),
            ("schema", self.text.as_ref().into()),
        ]
    }

    pub(crate) fn guid(&self) -> Guid {
        Guid::compute(
            &self.text,
            &self.references,
            self.metadata.as_deref(),
            self.rule_set.as_deref(),
        )
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.text.trim().is_empty()
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata
            .as_ref()?
            .properties
            .get(name)
            .map(String::as_str)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Guid,
    pub(crate) content: Arc<SchemaContent>,
    /// Whether the version is soft-deleted.
    pub(crate) deleted: bool,
    /// The timestamp of the version's `_schemas` record, or `None` if not yet written.
    pub(crate) timestamp: Option<i64>,
    /// A cached hash that equivalent schemas share, so that lookups need not parse every version.
    pub(crate) shape: OnceLock<u64>,
}
