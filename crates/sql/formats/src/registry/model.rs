//! What a registry can be asked, and what it answers.

use std::sync::Arc;

use ottla_schema::{Dependency, SchemaError, Strictness};
use ottla_serdes::internal::{Part, SchemaId, SchemaText};

use crate::error::RegistryError;

/// Returns `TOPIC-key` or `TOPIC-value`.
pub fn subject(topic: &str, part: Part) -> String {
    format!("{topic}-{}", part.name())
}

/// A schema that a registry holds, with all schemas to which it refers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSchema {
    pub id: i32,
    pub schema: SchemaText,
    pub dependencies: Vec<Dependency>,
}

impl StoredSchema {
    pub(crate) fn parse(&self) -> Result<Arc<dyn ottla_schema::Schema>, SchemaError> {
        ottla_schema::parse(self.schema.schema_type, &self.schema.text, &self.dependencies, Strictness::Stored)
    }

    /// Returns the bytes of all texts.
    pub(crate) fn size(&self) -> usize {
        self.schema.text.len() + self.dependencies.iter().map(|dependency| dependency.text.len()).sum::<usize>()
    }
}

/// A Schema Registry. Each call blocks its thread until there is an answer. `None` means that the
/// registry itself has said that it has no such schema.
pub trait SchemaRegistry: Send + Sync {
    /// `subject` lets the registry find the context of the id.
    fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Option<StoredSchema>, RegistryError>;

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError>;

    /// Returns whether the user has not named it, so that it may have nothing to do with a topic.
    fn is_discovered(&self) -> bool {
        false
    }

    /// Adds the schema to the subject unless it is there, and returns its id. It adds none to a
    /// subject with a rule that runs on a write.
    fn register(&self, subject: &str, schema: &SchemaText) -> Result<i32, RegistryError>;

    /// Refuses to write with a schema if it, or the subject, has a rule that runs on a write. A
    /// registry that keeps no rules refuses nothing.
    fn check_rules(&self, _subject: &str, _id: i32) -> Result<(), RegistryError> {
        Ok(())
    }

    /// Passes on what the user must know about records that were read or written by its schemas.
    fn tell(&self, _text: &str) {}

    /// Returns what is new to tell about the schemas with which records were read.
    fn notices(&self) -> Vec<String> {
        Vec::new()
    }

    /// Refuses a schema that [`register`](Self::register) would find incompatible, and changes nothing.
    fn check(&self, subject: &str, schema: &SchemaText) -> Result<(), RegistryError>;

    /// Returns the subjects that begin with `prefix`.
    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError>;

    /// Deletes a subject if it exists. Its ids stay readable unless the deletion is `permanent`.
    fn delete_subject(&self, subject: &str, permanent: bool) -> Result<(), RegistryError>;
}
