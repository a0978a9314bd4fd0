//! Schema registration: assigns an id and version, or returns the existing id and version.

use std::sync::{Arc, OnceLock};

use ottla_schema::names::{self, DEFAULT_CONTEXT, GLOBAL_CONTEXT};

use super::error::{ApiError, Result};
use super::parser::{ParsePurpose, Schemas};
use super::plan::WritePlan;
use super::{compatibility, lookup, scopes};
use crate::store::Store;
use crate::store::config::Mode;
use crate::store::records::{self, Key};
use crate::store::version::{SchemaContent, Version};

pub(crate) struct Registration {
    pub(crate) subject: String,
    pub(crate) content: SchemaContent,
    /// The explicit id, in IMPORT mode.
    pub(crate) id: Option<i32>,
    /// The required version number. Negative means the next one, even if an older version matches.
    pub(crate) version: Option<i32>,
    pub(crate) normalize: bool,
    /// Whether to skip the compatibility check.
    pub(crate) force: bool,
}

impl Registration {
    pub(crate) fn validate(&self, store: &Store) -> Result<()> {
        if let Some(rule_set) = &self.content.rule_set {
            rule_set.validate().map_err(ApiError::invalid_rule_set)?;
        }
        let (context, name) = names::split(&self.subject);
        let is_rejected = store.settings().reject_empty_subject && ["", "*"].contains(&name);
        if !names::is_valid(&self.subject) || context == GLOBAL_CONTEXT || is_rejected {
            return Err(ApiError::invalid_subject(&self.subject));
        }
        Ok(())
    }

    /// Finds an existing version with this schema. This needs no leader and works in every mode,
    /// because producers register at every startup.
    pub(crate) fn existing(&self, schemas: Schemas<'_>) -> Result<Option<Version>> {
        if self.content.is_blank()
            || schemas
                .read()
                .config(&self.subject)
                .adds_metadata_or_rules()
        {
            return Ok(None);
        }

        let parsed = schemas.canonicalize(
            &self.subject,
            &self.content,
            ParsePurpose::LookUp,
            self.normalize,
        )?;

        let found = match self.version {
            None => lookup::find_in_subject(schemas, &self.subject, &parsed, false),
            // A request for a specific version without an id never matches an existing one here.
            Some(1..) if self.id.is_none() => None,
            Some(number) => {
                let version = schemas
                    .read()
                    .version(&self.subject, number, false)
                    .cloned();
                lookup::find_equivalent(schemas, &parsed, version.as_slice())
            }
        };
        Ok(found.filter(|version| self.id.is_none_or(|id| id == version.id)))
    }

    /// Returns the existing version that matches the schema, or adds the records of a new version
    /// to `plan`.
    pub(crate) fn plan(&self, schemas: Schemas<'_>, plan: &mut WritePlan) -> Result<Version> {
        let subject = self.subject.as_str();
        let store = schemas.read();
        let is_import_mode = self.check_mode(&store)?.imports();
        let live: Vec<_> = store
            .versions(subject)
            .filter(|version| !version.deleted)
            .cloned()
            .collect();
        let config = store.config(subject);
        let next = store.next_version(subject);
        drop(store);

        let number = self
            .version
            .filter(|number| is_import_mode && *number > 0)
            .or(next);
        let number = number.ok_or_else(|| {
            ApiError::not_permitted(format!("Subject {subject} has run out of version numbers"))
        })?;

        let mut content = self.content.clone();
        if !is_import_mode {
            let latest = live.last().map(Arc::as_ref);
            // A request without a schema keeps the latest version's, with its own metadata and
            // rules.
            if let Some(latest) = latest.filter(|_| content.is_blank()) {
                content = SchemaContent {
                    metadata: content.metadata,
                    rule_set: content.rule_set,
                    ..SchemaContent::clone(&latest.content)
                };
            }
            lookup::inherit_metadata_and_rules(&mut content, latest, &config);
            lookup::pin_version(&mut content, number, self.version.is_some());
        }
        let parsed =
            schemas.canonicalize(subject, &content, ParsePurpose::Register, self.normalize)?;
        let id = self
            .id
            .or_else(|| known_id(&schemas.read(), subject, &parsed.content));

        if self.version.is_none() {
            let identical =
                lookup::find_identical(&schemas.read(), subject, &parsed.content, false);
            let found = identical
                .filter(|version| self.id.is_none_or(|id| id == version.id))
                .or_else(|| {
                    let fitting: Vec<_> = live
                        .iter()
                        .filter(|version| id.is_none_or(|id| id == version.id))
                        .cloned()
                        .collect();
                    lookup::find_equivalent(schemas, &parsed, &fitting)
                });
            if let Some(version) = found {
                return Ok(Version {
                    timestamp: None,
                    ..version
                });
            }
        }

        if !is_import_mode && !self.force {
            let reasons = compatibility::find_incompatibilities(schemas, subject, &parsed, &live)?;
            if !reasons.is_empty() {
                let start =
                    "Schema being registered is incompatible with an earlier schema for subject";
                return Err(ApiError::new(
                    40901,
                    format!("{start} \"{subject}\", details: [{}]", reasons.join(", ")),
                ));
            }
        }
        if self
            .version
            .is_some_and(|wanted| wanted > 0 && wanted != number)
        {
            return Err(ApiError::invalid_schema(
                "Version is not one more than previous version",
            ));
        }

        let store = schemas.read();
        // `ottla restore` marks the ids that may be lost in the context `*`.
        let highest = [store.context_of(subject), store.context("*")]
            .into_iter()
            .flatten()
            .map(|context| context.highest_id)
            .max();
        let id = id.or_else(|| highest.unwrap_or(0).checked_add(1));
        let version = Version {
            subject: subject.into(),
            number,
            id: id.ok_or_else(|| {
                ApiError::not_permitted(format!(
                    "The context of subject {subject} has run out of schema ids"
                ))
            })?,
            guid: parsed.content.guid(),
            content: Arc::new(parsed.content),
            deleted: false,
            timestamp: None,
            shape: OnceLock::new(),
        };
        check_overwrite(&store, &version)?;
        add_records(&store, &version, plan);
        // Versions that are imported later may still reference a soft-deleted one.
        if !is_import_mode {
            remove_replaced(&store, &version, plan);
        }
        Ok(version)
    }

    fn check_mode(&self, store: &Store) -> Result<Mode> {
        scopes::check_writable(store, &self.subject)?;
        match (store.mode(&self.subject), self.id) {
            (Mode::ReadWrite, Some(_)) => {
                Err(scopes::wrong_mode(&self.subject, "is not in import mode"))
            }
            (Mode::Import | Mode::Forward, None) => Err(scopes::wrong_mode(
                &self.subject,
                "is not in read-write mode",
            )),
            (mode, _) => Ok(mode),
        }
    }
}

/// Returns the schema's existing id in the subject's context, if any.
fn known_id(store: &Store, subject: &str, content: &SchemaContent) -> Option<i32> {
    store
        .context_of(subject)?
        .ids_of(content.guid())
        .find(|(_, known)| *known == content)
        .map(|(id, _)| id)
}

/// Rejects an import that would assign a different schema to an existing id or version.
fn check_overwrite(store: &Store, new: &Version) -> Result<()> {
    let holder = store
        .context_of(&new.subject)
        .and_then(|context| context.versions_holding_id(new.id).next());
    if let Some(holder) = holder.filter(|holder| holder.content != new.content) {
        let context = names::join(names::context_of(&new.subject), "");
        let advice = if holder.deleted {
            " A soft-deleted version has that id; delete it permanently first."
        } else {
            ""
        };
        return Err(ApiError::not_permitted(format!(
            "Overwrite new schema with id {} in context {context} is not permitted.{advice}",
            new.id
        )));
    }

    match store.version(&new.subject, new.number, true) {
        Some(old) if old.id != new.id && !old.deleted => Err(ApiError::not_permitted(format!(
            "Version {} of subject {} has the id {}. Delete that version before you import another \
             schema in its place.",
            old.number, old.subject, old.id
        ))),
        Some(old) if old.content != new.content && store.referrers(old).next().is_some() => {
            Err(ApiError::referenced(old))
        }
        _ => Ok(()),
    }
}

/// Adds the records for a new version, including one for its context if that is not yet listed.
fn add_records(store: &Store, new: &Version, plan: &mut WritePlan) {
    let context = names::context_of(&new.subject);
    if context != DEFAULT_CONTEXT
        && !store
            .context(context)
            .is_some_and(|context| context.is_listed)
    {
        plan.put(
            &Key::Context {
                context: context.to_owned(),
            },
            records::context_value(context),
        );
    }
    plan.put_version(store, new);
}

/// Removes the subject's soft-deleted versions with the new version's id. These records come last,
/// so that an interrupted write cannot lose the id.
fn remove_replaced(store: &Store, new: &Version, plan: &mut WritePlan) {
    let is_replaced = |old: &&Arc<Version>| {
        old.deleted
            && old.id == new.id
            && old.number < new.number
            && store.referrers(old).next().is_none()
    };
    let replaced: Vec<_> = store.versions(&new.subject).filter(is_replaced).collect();
    for old in &replaced {
        plan.remove_version(store, old);
    }
    // Rewrite the version, because a tombstone makes Confluent's registry drop the id's references.
    if !replaced.is_empty() && !new.content.references.is_empty() {
        plan.put_version(store, new);
    }
}
