//! The `SchemaRegistry` trait and its types.

use std::sync::Arc;

use ottla_schema::{Dependency, SchemaError, Strictness};
use ottla_serdes_core::{Part, SchemaId, SchemaText};

use crate::error::RegistryError;

/// Returns `TOPIC-key` or `TOPIC-value`.
pub fn subject(topic: &str, part: Part) -> String {
    format!("{topic}-{}", part.name())
}

/// A registered schema, together with all the schemas it references.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSchema {
    pub id: i32,
    pub schema: SchemaText,
    pub dependencies: Vec<Dependency>,
}

impl StoredSchema {
    pub(crate) fn parse(&self) -> Result<Arc<dyn ottla_schema::Schema>, SchemaError> {
        ottla_schema::parse(
            self.schema.schema_type,
            &self.schema.text,
            &self.dependencies,
            Strictness::Stored,
        )
    }

    pub(crate) fn size(&self) -> usize {
        self.schema.text.len()
            + self
                .dependencies
                .iter()
                .map(|dependency| dependency.text.len())
                .sum::<usize>()
    }
}

/// A blocking Schema Registry client. `None` means that the registry reported no such schema.
pub trait SchemaRegistry: Send + Sync {
    /// Fetches a schema by id. `subject` selects the schema context.
    fn schema(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Option<StoredSchema>, RegistryError>;

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError>;

    /// Whether the registry was auto-detected, and so may be unrelated to the topic.
    fn is_discovered(&self) -> bool {
        false
    }

    /// Returns a schema's id, registering it if new. Subjects with write rules reject new ones.
    fn register(&self, subject: &str, schema: &SchemaText) -> Result<i32, RegistryError>;

    /// Fails if the schema or subject has a write rule. Registries without rules never fail.
    fn check_rules(&self, _subject: &str, _id: i32) -> Result<(), RegistryError> {
        Ok(())
    }

    /// Reports a serialization or deserialization warning.
    fn tell(&self, _text: &str) {}

    /// Returns the new warnings about the schemas of records that were read.
    fn notices(&self) -> Vec<String> {
        Vec::new()
    }

    /// Runs the compatibility check of [`register`](Self::register) without registering.
    fn check(&self, subject: &str, schema: &SchemaText) -> Result<(), RegistryError>;

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError>;

    /// Deletes a subject if it exists. Its ids stay readable unless the deletion is `permanent`.
    fn delete_subject(&self, subject: &str, permanent: bool) -> Result<(), RegistryError>;
}
