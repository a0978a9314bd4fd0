//! Reads all versions of a registry, or of a file that was saved from one.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use ottla_operations::schemas::subjects::version_numbers;
use ottla_schema::names::resolve_relative;
use ottla_serdes_core::{RegisteredSchema, Registry, Version};
use ottla_wire::common::text;
use serde_json::Value;
use tokio::task::JoinSet;

/// How many subjects are read at once.
const CONCURRENT_SUBJECTS: usize = 16;

/// A subject and a version number.
pub(super) type VersionKey = (String, i32);

#[derive(PartialEq)]
pub(super) struct Entry {
    pub(super) schema: RegisteredSchema,
    pub(super) is_deleted: bool,
}

pub(super) type Contents = BTreeMap<VersionKey, Entry>;

/// Returns the live and the soft-deleted versions of all contexts.
pub(super) async fn from_registry(registry: &Registry) -> anyhow::Result<Contents> {
    let subjects = Vec::from_iter(registry.all_subjects().await?);

    let mut contents = Contents::new();
    for subjects in subjects.chunks(CONCURRENT_SUBJECTS) {
        let mut reads = JoinSet::new();
        for subject in subjects {
            reads.spawn(read_subject(registry.clone(), subject.clone()));
        }
        while let Some(versions) = reads.join_next().await {
            contents.extend(versions??);
        }
    }
    Ok(contents)
}

async fn read_subject(registry: Registry, subject: String) -> anyhow::Result<Contents> {
    // Older registries do not say in a version that it is deleted.
    let live = version_numbers(&registry, &subject, false).await?;

    let mut versions = Contents::new();
    for number in version_numbers(&registry, &subject, true).await? {
        let entry = Entry {
            schema: registry
                .version(&subject, Version::Number(number), true)
                .await?,
            is_deleted: live.binary_search(&number).is_err(),
        };
        versions.insert((subject.clone(), number), entry);
    }
    Ok(versions)
}

/// Reads a file with one or more responses to `GET /schemas?deleted=true`.
pub(super) fn from_file(path: &str) -> anyhow::Result<Contents> {
    let invalid = || format!("{path} is not a list of versions, as /schemas?deleted=true returns");
    // A URL that lacks its scheme may start with a password.
    let name = path.rsplit_once('@').map_or(path, |(_, host)| host);
    let bytes = std::fs::read(path)
        .with_context(|| format!("{name} is no URL, and cannot be read as a file"))?;
    let text = text::decode(&bytes).with_context(|| name.to_owned())?;

    let mut contents = Contents::new();
    for page in serde_json::Deserializer::from_str(&text).into_iter::<Vec<Value>>() {
        for json in page.with_context(invalid)? {
            let is_deleted = json["deleted"] == true;
            let schema = RegisteredSchema::from_json(json)
                .filter(|schema| schema.id.is_some())
                .with_context(invalid)?;
            let key = schema.subject.clone().zip(schema.version);
            contents.insert(key.with_context(invalid)?, Entry { schema, is_deleted });
        }
    }
    Ok(contents)
}

/// Returns the versions in an order in which each follows those that it references.
pub(super) fn in_dependency_order(contents: &Contents) -> Vec<(&VersionKey, &Entry)> {
    let mut ordered = Vec::new();
    let mut visited = BTreeSet::new();
    // Each version is on the stack twice: to push its references, and to follow them.
    let mut stack: Vec<_> = contents.iter().rev().map(|pair| (pair, false)).collect();

    while let Some(((key, entry), has_references_ordered)) = stack.pop() {
        if has_references_ordered {
            ordered.push((key, entry));
        } else if visited.insert(key) {
            stack.push(((key, entry), true));
            for reference in &entry.schema.schema.references {
                let subject = resolve_relative(&key.0, &reference.subject);
                let referenced = contents.get_key_value(&(subject, reference.version));
                stack.extend(referenced.map(|pair| (pair, false)));
            }
        }
    }
    ordered
}
