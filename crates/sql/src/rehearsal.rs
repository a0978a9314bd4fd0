//! A registry that shows the schemas of statements that were only rehearsed, so that a later
//! statement of the request can take its columns from them.

use std::sync::Arc;

use ottla_sql_formats::{RegistryError, SchemaId, SchemaRegistry, SchemaText, StoredSchema};

pub(crate) struct Rehearsed {
    pub(crate) real: Arc<dyn SchemaRegistry>,
    /// Subjects with their new latest schema, or none if they are deleted.
    pub(crate) changed: Vec<(String, Option<SchemaText>)>,
}

impl SchemaRegistry for Rehearsed {
    fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Option<StoredSchema>, RegistryError> {
        self.real.schema(id, subject)
    }

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError> {
        match self.changed.iter().find(|(name, _)| name == subject) {
            Some((_, schema)) => Ok(schema.clone().map(|schema| StoredSchema { id: 0, schema, dependencies: Vec::new() })),
            None => self.real.latest(subject),
        }
    }

    /// Bytes that are made in a rehearsal are never written, so any id will do.
    fn register(&self, _: &str, _: &SchemaText) -> Result<i32, RegistryError> {
        Ok(0)
    }

    fn check(&self, subject: &str, schema: &SchemaText) -> Result<(), RegistryError> {
        if self.changed.iter().any(|(name, _)| name == subject) { Ok(()) } else { self.real.check(subject, schema) }
    }

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        self.real.subjects(prefix)
    }

    fn delete_subject(&self, _: &str, _: bool) -> Result<(), RegistryError> {
        Ok(())
    }
}
