//! The records that one registry change writes to the topic.
//!
//! Invariant: the store is consistent after every record, because a write can be interrupted.

use ottla_schema::names;

use crate::backend::Record;
use crate::store::Store;
use crate::store::records::{self, Key};
use crate::store::version::Version;

#[derive(Debug, Default)]
pub(crate) struct WritePlan {
    records: Vec<Record>,
    /// The contexts in which a version with the highest id is being removed.
    contexts_to_mark: Vec<String>,
}

impl WritePlan {
    pub(crate) fn put(&mut self, key: &Key, value: Vec<u8>) {
        self.records.push(Record {
            key: key.to_bytes(),
            value: Some(value),
        });
    }

    /// Adds a tombstone for every serialized form of the key. Otherwise a value with differently
    /// formatted key bytes would survive compaction, and reappear once the tombstone expires.
    pub(crate) fn remove(&mut self, store: &Store, key: &Key) {
        let keys = store.spellings(key).iter().cloned().chain([key.to_bytes()]);
        self.records
            .extend(keys.map(|key| Record { key, value: None }));
    }

    pub(crate) fn put_version(&mut self, store: &Store, version: &Version) {
        if let Some(replaced) = store
            .version(&version.subject, version.number, true)
            .filter(|replaced| replaced.id != version.id)
        {
            self.release(store, replaced);
        }
        self.put(&key_of(version), records::schema_value(version));
    }

    pub(crate) fn remove_version(&mut self, store: &Store, version: &Version) {
        self.release(store, version);
        self.remove(store, &key_of(version));
    }

    fn release(&mut self, store: &Store, version: &Version) {
        if store.context_of(&version.subject).is_some_and(|context| {
            version.id == context.highest_id && version.id > context.marked_id
        }) {
            self.contexts_to_mark
                .push(names::context_of(&version.subject).to_owned());
        }
    }

    /// Returns the records, preceded by a marker for each highest id that compaction could erase.
    /// That includes ids which another registry has deleted, so an empty plan can have records too.
    pub(crate) fn into_records(mut self, store: &Store) -> Vec<Record> {
        self.contexts_to_mark
            .extend(store.contexts_needing_marker().map(str::to_owned));
        self.contexts_to_mark.sort();
        self.contexts_to_mark.dedup();
        let marks = self.contexts_to_mark.into_iter().filter_map(|context| {
            let value = Some(records::highest_id_value(
                store.context(&context)?.highest_id,
            ));
            Some(Record {
                key: Key::HighestId { context }.to_bytes(),
                value,
            })
        });
        marks.chain(self.records).collect()
    }
}

fn key_of(version: &Version) -> Key {
    Key::Schema {
        subject: version.subject.to_string(),
        version: version.number,
    }
}
