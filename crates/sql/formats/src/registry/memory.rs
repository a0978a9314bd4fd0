//! An in-memory Schema Registry for tests. Like ksqlDB's mock, it skips compatibility checks.

use std::collections::BTreeMap;

use ottla_schema::{Dependency, Strictness};
use ottla_serdes_core::{Notices, SchemaId, SchemaText};
use parking_lot::Mutex;

use super::model::{SchemaRegistry, StoredSchema};
use crate::error::RegistryError;

#[derive(Default)]
pub struct MemoryRegistry {
    state: Mutex<State>,
    notices: Notices,
}

#[derive(Clone, Default)]
struct State {
    schemas: BTreeMap<i32, StoredSchema>,
    /// The last auto-assigned schema id. Imports do not advance it.
    last_id: i32,
    /// The ids of each subject's versions.
    subjects: BTreeMap<String, Vec<i32>>,
}

impl MemoryRegistry {
    /// Registers a schema under a given id, like a registry in IMPORT mode.
    pub fn import(
        &self,
        subject: &str,
        schema: &SchemaText,
        id: i32,
    ) -> Result<i32, RegistryError> {
        self.state.lock().add(subject, schema, Some(id))
    }

    /// Returns an independent deep copy.
    #[must_use]
    pub fn copy(&self) -> MemoryRegistry {
        MemoryRegistry {
            state: Mutex::new(self.state.lock().clone()),
            notices: Notices::default(),
        }
    }
}

impl State {
    /// Registers a schema and returns its id: `wanted`, else that of an equal schema, else a new
    /// one.
    fn add(
        &mut self,
        subject: &str,
        schema: &SchemaText,
        wanted: Option<i32>,
    ) -> Result<i32, RegistryError> {
        let dependencies = self.dependencies(schema)?;
        let parsed = ottla_schema::parse(
            schema.schema_type,
            &schema.text,
            &dependencies,
            Strictness::Stored,
        );
        let parsed = parsed.map_err(|error| {
            RegistryError::Refused(format!("Invalid schema for the subject {subject}: {error}"))
        })?;
        let schema = SchemaText {
            text: parsed.canonical().into(),
            ..schema.clone()
        };
        let in_subject = self
            .subjects
            .get(subject)
            .into_iter()
            .flatten()
            .filter_map(|id| self.schemas.get(id));
        let existing_id = in_subject
            .chain(self.schemas.values())
            .find(|stored| stored.schema == schema)
            .map(|stored| stored.id);

        let allocate_id = || {
            self.last_id = (self.last_id..i32::MAX)
                .map(|id| id + 1)
                .find(|id| !self.schemas.contains_key(id))?;
            Some(self.last_id)
        };
        let id = wanted
            .or(existing_id)
            .or_else(allocate_id)
            .ok_or_else(|| RegistryError::Refused("schema ids are exhausted".to_owned()))?;

        if self
            .schemas
            .get(&id)
            .is_some_and(|stored| stored.schema != schema)
        {
            return Err(RegistryError::Refused(format!(
                "another schema has the id {id}"
            )));
        }

        self.schemas.insert(
            id,
            StoredSchema {
                id,
                schema,
                dependencies,
            },
        );

        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&id) {
            versions.push(id);
        }

        Ok(id)
    }

    /// Returns the schemas that `schema` references, also indirectly, each after its own
    /// dependencies.
    fn dependencies(&self, schema: &SchemaText) -> Result<Vec<Dependency>, RegistryError> {
        let mut all: Vec<Dependency> = Vec::new();
        for reference in &schema.references {
            let version = || {
                self.subjects
                    .get(&reference.subject)?
                    .get(usize::try_from(reference.version).ok()?.checked_sub(1)?)
            };
            let missing = || {
                RegistryError::Refused(format!(
                    "the subject {} has no version {}",
                    reference.subject, reference.version
                ))
            };
            let stored = version()
                .and_then(|id| self.schemas.get(id))
                .ok_or_else(missing)?;
            let own = Dependency {
                name: reference.name.clone(),
                text: stored.schema.text.clone(),
            };

            for dependency in stored.dependencies.iter().chain([&own]) {
                if all.iter().all(|known| known.name != dependency.name) {
                    all.push(dependency.clone());
                }
            }
        }

        Ok(all)
    }
}

impl SchemaRegistry for MemoryRegistry {
    fn tell(&self, text: &str) {
        self.notices.warn(text);
    }

    fn notices(&self) -> Vec<String> {
        self.notices
            .take()
            .into_iter()
            .map(|notice| notice.text)
            .collect()
    }

    fn schema(&self, id: SchemaId, _: Option<&str>) -> Result<Option<StoredSchema>, RegistryError> {
        Ok(match id {
            SchemaId::Id(id) => self.state.lock().schemas.get(&id).cloned(),
            SchemaId::Guid(_) => None,
        })
    }

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError> {
        let state = self.state.lock();
        Ok(state
            .subjects
            .get(subject)
            .and_then(|ids| state.schemas.get(ids.last()?))
            .cloned())
    }

    fn register(&self, subject: &str, schema: &SchemaText) -> Result<i32, RegistryError> {
        self.state.lock().add(subject, schema, None)
    }

    fn check(&self, _: &str, _: &SchemaText) -> Result<(), RegistryError> {
        Ok(())
    }

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        Ok(self
            .state
            .lock()
            .subjects
            .keys()
            .filter(|subject| subject.starts_with(prefix))
            .cloned()
            .collect())
    }

    fn delete_subject(&self, subject: &str, permanent: bool) -> Result<(), RegistryError> {
        let State {
            schemas, subjects, ..
        } = &mut *self.state.lock();
        for id in subjects.remove(subject).into_iter().flatten() {
            if permanent && !subjects.values().any(|ids| ids.contains(&id)) {
                schemas.remove(&id);
            }
        }
        Ok(())
    }
}
