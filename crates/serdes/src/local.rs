//! A schema that a program or a file has, and how it gets into a registry with its imports.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_schema::names::in_context_of;
use ottla_schema::{Dependency, Schema, SchemaType, Strictness};

use crate::entities::{Reference, References, RegisteredSchema, SchemaText};
use crate::error::{Boxed, Result, SerdesError, excerpt, invalid_schema};
use crate::registry::Registry;

/// What [`LocalSchema::publish`] may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Publication {
    /// Registers what the registry lacks.
    Register,
    /// Changes nothing, and fails if the registry lacks something.
    LookUp,
}

/// A parsed schema with all that it needs.
#[derive(Clone, Debug)]
pub struct LocalSchema {
    pub parsed: Arc<dyn Schema>,
    pub text: Arc<str>,
    /// The names of the imports that the schema itself has.
    needs: Vec<String>,
    /// Each comes after those that it needs.
    imports: Vec<Import>,
    registered: References,
}

/// A local schema that another one needs. Its name is also its subject, as with other clients.
#[derive(Clone, Debug)]
pub(crate) struct Import {
    pub(crate) name: String,
    pub(crate) text: Arc<str>,
    pub(crate) needs: Vec<String>,
}

impl LocalSchema {
    /// Parses a text that refers only to schemas in the registry.
    pub fn new(schema_type: SchemaType, text: &str, registered: References) -> Result<LocalSchema> {
        LocalSchema::with_imports(schema_type, text.into(), Vec::new(), Vec::new(), registered)
    }

    pub(crate) fn with_imports(
        schema_type: SchemaType,
        text: Arc<str>,
        needs: Vec<String>,
        imports: Vec<Import>,
        registered: References,
    ) -> Result<LocalSchema> {
        // The registry decides how strict it is with a new schema.
        let parsed = ottla_schema::parse(schema_type, &text, &dependencies(&registered, &imports), Strictness::Stored);
        Ok(LocalSchema { parsed: parsed.map_err(invalid_schema)?, text, needs, imports, registered })
    }

    /// Returns all schemas that this one needs, from the registry and from files.
    pub fn dependencies(&self) -> Vec<Dependency> {
        dependencies(&self.registered, &self.imports)
    }

    /// Returns the version of `subject` that has this schema.
    pub fn publish<'a>(
        &'a self,
        registry: &'a Registry,
        subject: &'a str,
        publication: Publication,
        normalize: bool,
    ) -> Boxed<'a, Result<RegisteredSchema>> {
        Box::pin(async move {
            let schema = self.publish_imports(registry, subject, publication, normalize).await?;
            publish(registry, subject, &schema, publication, normalize).await
        })
    }

    /// Returns the subject and the schema of each import that publishing would register.
    pub async fn missing_imports(&self, registry: &Registry, subject: &str, normalize: bool) -> Result<Vec<(String, Arc<dyn Schema>)>> {
        let schema_type = self.parsed.schema_type();
        let mut known: HashMap<&str, Reference> = self.registered.direct.iter().map(|it| (it.name.as_str(), it.clone())).collect();
        let (mut missing, mut missing_names) = (Vec::new(), HashSet::new());
        let home = self.home(registry, subject).await?;
        for (index, Import { name, text, needs }) in self.imports.iter().enumerate() {
            let subject = in_context_of(&home, name);
            if !needs.iter().any(|need| missing_names.contains(need)) {
                let references = needs.iter().filter_map(|need| known.get(need.as_str()).cloned()).collect();
                match registry.look_up(&subject, &SchemaText { schema_type, text: Arc::clone(text), references }, normalize).await {
                    Ok(RegisteredSchema { version: Some(version), .. }) => {
                        known.insert(name, Reference { name: name.clone(), subject: name.clone(), version });
                        continue;
                    }
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => {}
                }
            }
            let parsed =
                ottla_schema::parse(schema_type, text, &dependencies(&self.registered, &self.imports[..index]), Strictness::Stored);
            missing.push((subject, parsed.map_err(invalid_schema)?));
            missing_names.insert(name);
        }
        Ok(missing)
    }

    /// Publishes only the imports, and returns the schema with its references to them.
    pub fn publish_imports<'a>(
        &'a self,
        registry: &'a Registry,
        subject: &'a str,
        publication: Publication,
        normalize: bool,
    ) -> Boxed<'a, Result<SchemaText>> {
        Box::pin(async move {
            let schema_type = self.parsed.schema_type();
            let mut known: HashMap<&str, Reference> = self.registered.direct.iter().map(|it| (it.name.as_str(), it.clone())).collect();
            let home = self.home(registry, subject).await?;
            for Import { name, text, needs } in &self.imports {
                let references = needs.iter().filter_map(|need| known.get(need.as_str()).cloned()).collect();
                let schema = SchemaText { schema_type, text: Arc::clone(text), references };
                let published = publish(registry, &in_context_of(&home, name), &schema, publication, normalize).await?;
                let version = published.version.ok_or_else(|| SerdesError::Protocol(format!("the registry names no version of {name}")))?;
                known.insert(name, Reference { name: name.clone(), subject: name.clone(), version });
            }
            let mut references = self.registered.direct.clone();
            let own = self.needs.iter().filter_map(|need| known.get(need.as_str()));
            references.extend(own.filter(|reference| !self.registered.direct.contains(reference)).cloned());
            Ok(SchemaText { schema_type, text: Arc::clone(&self.text), references })
        })
    }

    /// Asks the registry only if there are imports to place.
    async fn home(&self, registry: &Registry, subject: &str) -> Result<String> {
        if self.imports.is_empty() { Ok(subject.to_owned()) } else { registry.home(subject).await }
    }
}

fn dependencies(registered: &References, imports: &[Import]) -> Vec<Dependency> {
    let local = imports.iter().map(|import| Dependency { name: import.name.clone(), text: Arc::clone(&import.text) });
    registered.dependencies.iter().cloned().chain(local).collect()
}

/// Looks first, so that a user who may only read can use a schema that is there.
async fn publish(
    registry: &Registry,
    subject: &str,
    schema: &SchemaText,
    publication: Publication,
    normalize: bool,
) -> Result<RegisteredSchema> {
    let published = match registry.look_up(subject, schema, normalize).await {
        // Some registries answer the look-up of an unknown schema with another error than 404, and
        // some users may write but not read.
        Err(SerdesError::Registry { status: 403..=500, .. }) if publication == Publication::Register => {
            registry.register(subject, schema, normalize).await
        }
        found => found,
    };
    published.map_err(|error| if error.error_code().is_some() { error.about(format_args!("subject {}", excerpt(subject))) } else { error })
}
