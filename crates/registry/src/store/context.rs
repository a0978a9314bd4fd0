//! The schemas of one context and their indexes. Each context has its own id sequence.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::Arc;

use ottla_schema::identity::Guid;
use ottla_wire::common::java::hash;

use super::version::{SchemaContent, Version};

/// A subject's versions by version number, including soft-deleted versions.
pub(crate) type Versions = BTreeMap<i32, Arc<Version>>;

/// Orders the versions of one id like Confluent: by the subject's Java hash bucket, then by subject
/// and number. A lookup by id returns the first.
type SortKey = (usize, Arc<str>, i32);

fn sort_key(subject: &Arc<str>, number: i32) -> SortKey {
    (
        hash::bucket::<str>(subject, hash::DEFAULT_CAPACITY),
        subject.clone(),
        number,
    )
}

#[derive(Debug, Default)]
pub(crate) struct Context {
    /// Whether the topic has a CONTEXT record for this context.
    pub(crate) is_listed: bool,
    /// The highest schema id seen in any record.
    pub(crate) highest_id: i32,
    /// The id stored in the context's [highest-id marker](super::records::Key::HighestId).
    pub(crate) marked_id: i32,
    /// The versions by qualified subject name. No entry is empty.
    pub(super) subjects: BTreeMap<Arc<str>, Versions>,
    /// The versions that hold each id. No entry is empty.
    ids: HashMap<i32, BTreeMap<SortKey, Arc<Version>>>,
    /// The shared content for each GUID and id, with its reference count.
    guids: BTreeMap<(Guid, i32), (Arc<SchemaContent>, usize)>,
}

impl Context {
    /// Adds a version whose subject and number are not in use.
    pub(super) fn insert(&mut self, mut version: Version) {
        // Share the content and the subject name with existing versions, to save memory.
        let (shared, count) = self
            .guids
            .entry((version.guid, version.id))
            .or_insert_with(|| (version.content.clone(), 0));
        *count += 1;
        if *shared == version.content {
            version.content = shared.clone();
        }

        if let Some((subject, _)) = self.subjects.get_key_value(&version.subject) {
            version.subject = subject.clone();
        }

        let version = Arc::new(version);
        self.highest_id = self.highest_id.max(version.id);
        self.ids
            .entry(version.id)
            .or_default()
            .insert(sort_key(&version.subject, version.number), version.clone());
        self.subjects
            .entry(version.subject.clone())
            .or_default()
            .insert(version.number, version);
    }

    pub(super) fn remove(&mut self, subject: &str, number: i32) -> Option<Arc<Version>> {
        let versions = self.subjects.get_mut(subject)?;
        let version = versions.remove(&number)?;
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        if let Some(versions_holding_id) = self.ids.get_mut(&version.id) {
            versions_holding_id.remove(&sort_key(&version.subject, number));
            if versions_holding_id.is_empty() {
                self.ids.remove(&version.id);
            }
        }
        if let Some((_, count)) = self.guids.get_mut(&(version.guid, version.id)) {
            *count -= 1;
            if *count == 0 {
                self.guids.remove(&(version.guid, version.id));
            }
        }
        Some(version)
    }

    /// Returns whether compaction could remove the last record that contains the highest id.
    pub(super) fn needs_max_id_marker(&self) -> bool {
        self.highest_id > self.marked_id && !self.ids.contains_key(&self.highest_id)
    }

    pub(super) fn id_count(&self) -> usize {
        self.ids.len()
    }

    /// Returns the versions with this schema id, grouped by subject.
    pub(crate) fn versions_holding_id(&self, id: i32) -> impl Iterator<Item = &Arc<Version>> {
        self.ids.get(&id).into_iter().flat_map(BTreeMap::values)
    }

    /// Returns the subject's latest version with this id, preferring one that is not deleted.
    pub(crate) fn subject_version_with_id(&self, id: i32, subject: &str) -> Option<&Arc<Version>> {
        let (subject, _) = self.subjects.get_key_value(subject)?;
        let versions_holding_id = self
            .ids
            .get(&id)?
            .range(sort_key(subject, i32::MIN)..=sort_key(subject, i32::MAX));
        versions_holding_id
            .map(|(_, version)| version)
            .max_by_key(|version| !version.deleted)
    }

    /// Returns the ids for a GUID, highest first. Only imports can give a schema several ids.
    pub(crate) fn ids_of(&self, guid: Guid) -> impl Iterator<Item = (i32, &SchemaContent)> {
        self.guids
            .range((guid, i32::MIN)..=(guid, i32::MAX))
            .rev()
            .map(|((_, id), (content, _))| (*id, &**content))
    }

    pub(super) fn subjects_with_prefix(
        &self,
        prefix: String,
    ) -> impl Iterator<Item = (&Arc<str>, &Versions)> {
        let from = self
            .subjects
            .range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        from.take_while(move |(subject, _)| subject.starts_with(&prefix))
    }
}
