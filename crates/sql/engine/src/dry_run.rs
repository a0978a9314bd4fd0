//! A Schema Registry overlay for dry runs, so that a statement can infer columns from earlier ones
//! in its request.

use std::sync::Arc;

use ottla_sql_formats::{RegistryError, SchemaId, SchemaRegistry, SchemaText, StoredSchema};

/// A placeholder schema id that real registries never assign.
const DRY_RUN_ID: i32 = 0;

pub(crate) struct DryRunRegistry {
    pub(crate) real: Arc<dyn SchemaRegistry>,
    /// Subjects with their new latest schema, or none if they are deleted.
    pub(crate) changed: Vec<(String, Option<SchemaText>)>,
}

impl SchemaRegistry for DryRunRegistry {
    fn schema(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Option<StoredSchema>, RegistryError> {
        match subject {
            // An INSERT fetches the latest schema, then looks it up again by id.
            Some(subject)
                if id == SchemaId::Id(DRY_RUN_ID)
                    && self.changed.iter().any(|(name, _)| name == subject) =>
            {
                self.latest(subject)
            }
            _ => self.real.schema(id, subject),
        }
    }

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError> {
        match self.changed.iter().find(|(name, _)| name == subject) {
            Some((_, schema)) => Ok(schema.clone().map(|schema| StoredSchema {
                id: DRY_RUN_ID,
                schema,
                dependencies: Vec::new(),
            })),
            None => self.real.latest(subject),
        }
    }

    /// Records serialized in a dry run are never written, so any id will do.
    fn register(&self, _: &str, _: &SchemaText) -> Result<i32, RegistryError> {
        Ok(DRY_RUN_ID)
    }

    fn check(&self, subject: &str, schema: &SchemaText) -> Result<(), RegistryError> {
        if self.changed.iter().any(|(name, _)| name == subject) {
            Ok(())
        } else {
            self.real.check(subject, schema)
        }
    }

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        self.real.subjects(prefix)
    }

    fn delete_subject(&self, _: &str, _: bool) -> Result<(), RegistryError> {
        Ok(())
    }
}
