//! A schema from application code or a file, and its registration together with its imports.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_schema::json::links::absolute_path;
use ottla_schema::names::{qualify_reference, without_context};
use ottla_schema::{Dependency, Schema, SchemaType, Strictness, limits};

use crate::entities::{Reference, References, RegisteredSchema, SchemaText, Version};
use crate::error::{BoxedFuture, Result, SerdesError, bounded, invalid_schema};
use crate::registry::Registry;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishMode {
    /// Registers any schemas that are not yet in the registry.
    Register,
    /// Only looks schemas up, and fails if any is not registered.
    LookUp,
}

#[derive(Clone, Debug)]
pub struct LocalSchema {
    pub parsed: Arc<dyn Schema>,
    pub text: Arc<str>,
    /// The schema's direct references.
    needs: Vec<UnversionedRef>,
    /// The imports, in dependency order.
    imports: Vec<Import>,
    registered: References,
}

#[derive(Clone, Debug)]
pub(crate) struct Import {
    /// The reference name that other schemas use for this import.
    pub(crate) name: String,
    /// The subject. As in other clients, it equals `name` unless that is a relative `$ref`.
    pub(crate) subject: String,
    pub(crate) text: Arc<str>,
    pub(crate) needs: Vec<UnversionedRef>,
}

impl Import {
    pub(crate) fn named(name: &str, text: Arc<str>, needs: Vec<UnversionedRef>) -> Import {
        Import {
            name: name.to_owned(),
            subject: name.to_owned(),
            text,
            needs,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct UnversionedRef {
    pub(crate) name: String,
    /// The position of the import, or `None` if the registry provides the name.
    pub(crate) import: Option<usize>,
}

impl LocalSchema {
    /// Parses a schema whose references are all already registered.
    pub fn new(schema_type: SchemaType, text: &str, registered: References) -> Result<LocalSchema> {
        LocalSchema::with_imports(schema_type, text.into(), Vec::new(), Vec::new(), registered)
    }

    pub(crate) fn with_imports(
        schema_type: SchemaType,
        text: Arc<str>,
        needs: Vec<UnversionedRef>,
        imports: Vec<Import>,
        registered: References,
    ) -> Result<LocalSchema> {
        // Parse leniently, and leave strict validation of new schemas to the registry.
        let parsed = ottla_schema::parse(
            schema_type,
            &text,
            &dependencies(&registered, &needs, &imports),
            Strictness::Stored,
        );
        Ok(LocalSchema {
            parsed: parsed.map_err(invalid_schema)?,
            text,
            needs,
            imports,
            registered,
        })
    }

    /// Returns all dependencies, both from the registry and from local files.
    pub fn dependencies(&self) -> Vec<Dependency> {
        dependencies(&self.registered, &self.needs, &self.imports)
    }

    /// Registers or looks up this schema under `subject`, and returns the registered version.
    pub fn publish<'a>(
        &'a self,
        registry: &'a Registry,
        subject: &'a str,
        publication: PublishMode,
        normalize: bool,
    ) -> BoxedFuture<'a, Result<RegisteredSchema>> {
        Box::pin(async move {
            let schema = self
                .publish_imports(registry, subject, publication, normalize)
                .await?;
            publish(registry, subject, &schema, publication, normalize).await
        })
    }

    /// Returns the subject and the schema of each import that publishing would register.
    pub async fn missing_imports(
        &self,
        registry: &Registry,
        subject: &str,
        normalize: bool,
    ) -> Result<Vec<(String, Arc<dyn Schema>)>> {
        let mut publisher = ImportPublisher::new(self, registry, subject, normalize).await?;
        let mut missing: Vec<(String, Arc<dyn Schema>)> = Vec::new();
        for import in &self.imports {
            let schema = publisher.text(&import.text, &import.needs);
            let own_subject = publisher.subject(import, schema.as_ref()).await?;
            let subject = qualify_reference(&publisher.home, &own_subject);
            let version = match &schema {
                Some(schema) => match registry.look_up(&subject, schema, normalize).await {
                    Err(error) if error.is_not_found() => None,
                    found => found?.version,
                },
                None => None,
            };

            publisher
                .versions
                .push(version.map(|version| (own_subject, version)));

            if version.is_none() && missing.iter().all(|(other, _)| *other != subject) {
                let dependencies = dependencies(&self.registered, &import.needs, &self.imports);
                let parsed = ottla_schema::parse(
                    self.parsed.schema_type(),
                    &import.text,
                    &dependencies,
                    Strictness::Stored,
                );
                missing.push((subject, parsed.map_err(invalid_schema)?));
            }
        }

        Ok(missing)
    }

    /// Publishes only the imports, and returns the schema with its references to them.
    pub fn publish_imports<'a>(
        &'a self,
        registry: &'a Registry,
        subject: &'a str,
        publication: PublishMode,
        normalize: bool,
    ) -> BoxedFuture<'a, Result<SchemaText>> {
        Box::pin(async move {
            const ORDER_INVARIANT: &str =
                "each import is published before the schemas that need it";

            let mut placement = ImportPublisher::new(self, registry, subject, normalize).await?;
            for import in &self.imports {
                let schema = placement
                    .text(&import.text, &import.needs)
                    .expect(ORDER_INVARIANT);
                let subject = placement.subject(import, Some(&schema)).await?;
                let published = publish(
                    registry,
                    &qualify_reference(&placement.home, &subject),
                    &schema,
                    publication,
                    normalize,
                )
                .await?;

                let unnumbered = || {
                    SerdesError::Protocol(bounded(&format!(
                        "the registry returned no version for {subject}"
                    )))
                };
                let version = published.version.ok_or_else(unnumbered)?;
                placement.versions.push(Some((subject, version)));
            }

            let mut schema = placement
                .text(&self.text, &self.needs)
                .expect(ORDER_INVARIANT);
            let own = std::mem::replace(&mut schema.references, self.registered.direct.clone());
            schema.references.extend(
                own.into_iter()
                    .filter(|reference| !self.registered.direct.contains(reference)),
            );
            Ok(schema)
        })
    }
}

/// Tracks the subject and version of each import while a schema is published.
struct ImportPublisher<'a> {
    schema: &'a LocalSchema,
    registry: &'a Registry,
    subject: &'a str,
    normalize: bool,
    /// A subject name that identifies the registry context of the imports.
    home: String,
    /// The subject and version of each import processed so far, or `None` if it is not registered.
    versions: Vec<Option<(String, i32)>>,
    /// The transitive references of the latest version, fetched lazily.
    in_use: Option<Vec<Reference>>,
}

impl<'a> ImportPublisher<'a> {
    async fn new(
        schema: &'a LocalSchema,
        registry: &'a Registry,
        subject: &'a str,
        normalize: bool,
    ) -> Result<ImportPublisher<'a>> {
        let home = if schema.imports.is_empty() {
            subject.to_owned()
        } else {
            registry.home(subject).await?
        };
        Ok(ImportPublisher {
            schema,
            registry,
            subject,
            normalize,
            home,
            versions: Vec::new(),
            in_use: None,
        })
    }

    /// Attaches versioned references to a schema text. Returns `None` if any is not registered.
    fn text(&self, text: &Arc<str>, needs: &[UnversionedRef]) -> Option<SchemaText> {
        let mut references = Vec::new();
        for UnversionedRef { name, import } in needs {
            references.extend(match import {
                Some(import) => {
                    let (subject, version) = self.versions[*import].clone()?;
                    Some(Reference {
                        name: name.clone(),
                        subject,
                        version,
                    })
                }
                None => self
                    .schema
                    .registered
                    .direct
                    .iter()
                    .find(|reference| reference.name == *name)
                    .cloned(),
            });
        }

        Some(SchemaText {
            schema_type: self.schema.parsed.schema_type(),
            text: Arc::clone(text),
            references,
        })
    }

    /// Chooses an import's subject. A `$ref`'s default subject varies with the include directories,
    /// so prefer the subject that the latest version uses for this name and schema. Older releases
    /// and other clients use the name as the subject, which is kept if it has the schema or is
    /// referenced.
    ///
    /// A plain path such as `common.json` may be another project's subject. If it has only other
    /// schemas and the latest version does not use it, the import gets a unique subject.
    async fn subject(&mut self, import: &Import, schema: Option<&SchemaText>) -> Result<String> {
        let Import { name, subject, .. } = import;
        if self.schema.parsed.schema_type() != SchemaType::Json {
            return Ok(subject.clone());
        }

        if self.in_use.is_none() {
            self.in_use = Some(self.references_in_use().await?);
        }

        let in_use = self.in_use.as_deref().unwrap_or_default();
        let mut choices: Vec<&String> = in_use
            .iter()
            .filter(|used| used.name == *name)
            .map(|used| &used.subject)
            .collect();

        // Prefer the import's own subject, because two files can have the same name and content.
        choices.sort_by_key(|choice| (*choice != subject, *choice));
        choices.dedup();

        let unique = absolute_path(subject)
            .is_none()
            .then(|| format!("{}:{subject}", without_context(self.subject)));
        for choice in [subject, name].into_iter().chain(&unique) {
            if !choices.contains(&choice) {
                choices.push(choice);
            }
        }

        if let Some(schema) = schema.filter(|_| choices.len() > 1) {
            for choice in choices {
                if none_if_inaccessible(
                    self.registry
                        .look_up(
                            &qualify_reference(&self.home, choice),
                            schema,
                            self.normalize,
                        )
                        .await,
                )?
                .is_some()
                {
                    return Ok(choice.clone());
                }
            }
        }

        let is_name_shared = self.schema.imports.iter().any(|other| {
            other.subject != *subject && (other.name == *name || other.subject == *name)
        });
        let is_used = |subject: &String| in_use.iter().any(|used| used.subject == *subject);
        if is_used(subject) {
            return Ok(subject.clone());
        }
        if !is_name_shared && is_used(name) {
            return Ok(name.clone());
        }

        let Some(unique) = unique else {
            return Ok(subject.clone());
        };
        let is_taken = is_used(&unique)
            || none_if_inaccessible(
                self.registry
                    .versions(&qualify_reference(&self.home, subject), false)
                    .await,
            )?
            .is_some();
        Ok(if is_taken { unique } else { subject.clone() })
    }

    /// Returns the transitive references of the subject's latest version. Each referenced subject
    /// is fetched only once.
    async fn references_in_use(&self) -> Result<Vec<Reference>> {
        let latest = none_if_inaccessible(
            self.registry
                .version_in_context(self.subject, Version::Latest, false)
                .await,
        )?;
        let mut waiting = latest
            .map(|latest| latest.schema.references)
            .unwrap_or_default();
        let mut in_use = Vec::new();
        let mut fetched = HashSet::new();

        while let Some(reference) = waiting.pop() {
            if fetched.len() < limits::DEPENDENCIES && fetched.insert(reference.subject.clone()) {
                let subject = qualify_reference(&self.home, &reference.subject);
                let found = none_if_inaccessible(
                    self.registry
                        .version(&subject, Version::Number(reference.version), true)
                        .await,
                )?;
                waiting.extend(
                    found
                        .map(|found| found.schema.references)
                        .unwrap_or_default(),
                );
            }
            in_use.push(reference);
        }

        Ok(in_use)
    }
}

/// Returns `None` for HTTP 403 to 500, which registries use for missing or forbidden items.
fn none_if_inaccessible<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(SerdesError::Registry {
            status: 403..=500, ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Lists transitive imports in dependency order. For duplicate names, the first wins.
pub(crate) fn transitive_imports<'a>(
    needs: &'a [UnversionedRef],
    imports: &'a [Import],
) -> Vec<(&'a str, usize)> {
    let mut order = Vec::new();
    let mut names = HashSet::new();
    let mut path = vec![(None, needs.iter())];
    while let Some((_, left)) = path.last_mut() {
        match left.next() {
            Some(UnversionedRef {
                name,
                import: Some(import),
            }) if names.insert(name) => {
                path.push((
                    Some((name.as_str(), *import)),
                    imports[*import].needs.iter(),
                ));
            }
            Some(_) => {}
            None => order.extend(path.pop().and_then(|(finished, _)| finished)),
        }
    }
    order
}

/// Returns the registered dependencies, followed by the local imports in dependency order.
fn dependencies(
    registered: &References,
    needs: &[UnversionedRef],
    imports: &[Import],
) -> Vec<Dependency> {
    let local = transitive_imports(needs, imports).into_iter();
    let local = local.map(|(name, import)| Dependency {
        name: name.to_owned(),
        text: Arc::clone(&imports[import].text),
    });
    registered
        .dependencies
        .iter()
        .cloned()
        .chain(local)
        .collect()
}

/// Looks the schema up before registering it, so that read-only users can use an existing one.
async fn publish(
    registry: &Registry,
    subject: &str,
    schema: &SchemaText,
    publication: PublishMode,
    normalize: bool,
) -> Result<RegisteredSchema> {
    let published = match registry.look_up(subject, schema, normalize).await {
        // Try registering: some registries do not use 404 here, and the user may lack read access.
        Err(SerdesError::Registry {
            status: 403..=500, ..
        }) if publication == PublishMode::Register => {
            registry.register(subject, schema, normalize).await
        }
        found => found,
    };
    published.map_err(|error| {
        if error.error_code().is_some() {
            error.about(format_args!("subject {}", bounded(subject)))
        } else {
            error
        }
    })
}
