//! A local backup of the committed offsets, in case the group loses them.
//!
//! Invariant: only committed offsets are saved, so resuming from the backup never skips records. It
//! may reprocess records handled since the last save, by this or another process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ottla_client_core::TopicPartition;
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Contents {
    /// The cluster id plus the host's origin id, which identify whose offsets these are.
    owner: Option<String>,
    /// The input and changelog topics, by name.
    topics: BTreeMap<String, Topic>,
    #[serde(skip)]
    has_changed: bool,
    /// The topic id and latest offset that this process committed, per partition.
    #[serde(skip)]
    recent: BTreeMap<TopicPartition, (Uuid, OffsetAndMetadata)>,
}

impl Contents {
    fn set(&mut self, partition: &TopicPartition, committed: &OffsetAndMetadata) {
        let Some(topic) = self.topics.get_mut(&partition.topic) else {
            return;
        };
        let entry = (
            committed.offset,
            committed.leader_epoch,
            committed.metadata.clone(),
        );
        self.has_changed |= topic.offsets.insert(partition.partition, entry.clone()) != Some(entry);
    }
}

#[derive(Serialize, Deserialize)]
struct Topic {
    id: String,
    /// (offset, leader epoch, metadata) by partition.
    offsets: BTreeMap<i32, (i64, Option<i32>, String)>,
}

pub(super) struct OffsetFile {
    path: PathBuf,
    contents: Mutex<Contents>,
}

impl OffsetFile {
    pub(super) fn open(path: PathBuf) -> OffsetFile {
        let contents = read(&path).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(
                    "failed to read the offset backup {}; replacing it: {error}",
                    path.display()
                );
            }
            Contents::default()
        });
        OffsetFile {
            path,
            contents: Mutex::new(contents),
        }
    }

    /// Retains only these topics, and returns those that were recreated. Drops all offsets if the
    /// state is empty: an internal topic was recreated, or all are new.
    pub(super) fn fit(
        &self,
        owner: Option<String>,
        ids: &BTreeMap<&str, Uuid>,
        is_internal: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let mut contents = self.contents.lock();
        let mut before = std::mem::take(&mut contents.topics);
        if contents.owner != owner {
            before.clear();
        }

        let is_replaced = |name: &String, topic: &mut Topic| {
            ids.get(name.as_str())
                .is_some_and(|id| id.to_string() != topic.id)
        };
        let replaced = Vec::from_iter(before.extract_if(.., is_replaced).map(|(name, _)| name));
        let internal = Vec::from_iter(ids.keys().copied().filter(|name| is_internal(name)));
        let are_all_new =
            !internal.is_empty() && internal.iter().all(|name| !before.contains_key(*name));
        if are_all_new || replaced.iter().any(|name| is_internal(name)) {
            before.clear();
        }

        for (name, id) in ids {
            let topic = before.remove(*name).unwrap_or_else(|| Topic {
                id: id.to_string(),
                offsets: BTreeMap::new(),
            });
            contents.topics.insert((*name).to_owned(), topic);
        }

        contents
            .recent
            .retain(|partition, _| ids.contains_key(partition.topic.as_str()));
        contents.owner = owner;
        replaced
    }

    pub(super) fn get(&self, partition: &TopicPartition) -> Option<OffsetAndMetadata> {
        let (offset, leader_epoch, metadata) = self
            .contents
            .lock()
            .topics
            .get(&partition.topic)?
            .offsets
            .get(&partition.partition)?
            .clone();
        Some(OffsetAndMetadata {
            offset,
            leader_epoch,
            metadata,
        })
    }

    /// Whether this process committed the offset for a deleted topic of the same name. Commits
    /// carry no topic id, so brokers may attribute one to the recreated topic.
    pub(super) fn predates_topic_recreation(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        offset: &OffsetAndMetadata,
    ) -> bool {
        self.contents
            .lock()
            .recent
            .get(partition)
            .is_some_and(|(id, committed)| *id != topic_id && committed == offset)
    }

    /// Records a committed offset. Only topics passed to [`OffsetFile::fit`] are saved.
    pub(super) fn note(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        committed: &OffsetAndMetadata,
    ) {
        let mut contents = self.contents.lock();
        contents
            .recent
            .insert(partition.clone(), (topic_id, committed.clone()));
        if contents
            .topics
            .get(&partition.topic)
            .is_some_and(|topic| topic.id == topic_id.to_string())
        {
            contents.set(partition, committed);
        }
    }

    /// Records all group offsets, since this process may get every task. They may be stale.
    pub(super) fn record_group_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
    ) {
        let mut contents = self.contents.lock();
        for (partition, committed) in offsets {
            if contents
                .recent
                .get(partition)
                .is_none_or(|(_, own)| own.offset < committed.offset)
            {
                contents.set(partition, committed);
            }
        }
    }

    /// Writes the file if any offset changed. Failures are not fatal.
    pub(super) fn save(&self) {
        let mut contents = self.contents.lock();
        if std::mem::take(&mut contents.has_changed)
            && let Err(error) = write(&self.path, &contents)
        {
            tracing::warn!(
                "failed to write the offset backup {}: {error}",
                self.path.display()
            );
        }
    }
}

fn read(path: &Path) -> io::Result<Contents> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

fn write(path: &Path, contents: &Contents) -> io::Result<()> {
    let draft = path.with_extension("new");
    fs::write(&draft, serde_json::to_vec(contents)?)?;
    ottla_sys::files::inherit_owner(&draft);
    fs::rename(draft, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_tracks_group_offsets_without_regressing_own_commits() {
        let root = tempfile::tempdir().expect("a directory");
        let file = OffsetFile::open(root.path().join("offsets.json"));
        let id = Uuid([1; 16]);
        file.fit(None, &[("in", id)].into(), |_| false);
        let [kept, given_up, foreign] =
            [0, 1, 2].map(|partition| TopicPartition::new("in", partition));
        file.note(&kept, id, &7.into());
        file.note(&given_up, id, &1.into());
        file.record_group_offsets(
            &[&kept, &given_up, &foreign]
                .map(|partition| (partition.clone(), OffsetAndMetadata::from(5_i64)))
                .into(),
        );
        assert_eq!(
            [kept, given_up, foreign]
                .map(|partition| file.get(&partition).map(|entry| entry.offset)),
            [Some(7), Some(5), Some(5)]
        );
    }

    #[test]
    fn an_offset_lasts_only_as_long_as_its_cluster_its_topic_and_the_internal_topics() {
        let root = tempfile::tempdir().expect("a directory");
        let path = root.path().join("offsets.json");
        let partition = TopicPartition::new("in", 3);
        let opened = |cluster: &str, input: u8, log: u8| {
            let file = OffsetFile::open(path.clone());
            let ids = [("in", Uuid([input; 16])), ("log", Uuid([log; 16]))].into();
            let replaced = file.fit(Some(cluster.to_owned()), &ids, |name| name == "log");
            (file, replaced.concat())
        };
        fs::write(&path, "{").expect("written");

        let (file, _) = opened("a", 1, 1);
        file.note(&partition, Uuid([1; 16]), &7.into());
        file.note(&partition, Uuid([2; 16]), &8.into());
        file.save();

        for ((cluster, input, log), offset, names) in [
            (("a", 1, 1), Some(7), ""),
            (("a", 2, 1), None, "in"),
            (("a", 1, 2), None, "log"),
            (("b", 2, 1), None, ""),
        ] {
            let (file, replaced) = opened(cluster, input, log);
            assert_eq!(
                (
                    file.get(&partition).map(|entry| entry.offset),
                    replaced.as_str()
                ),
                (offset, names)
            );
        }
    }
}
