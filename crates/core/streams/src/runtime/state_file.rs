//! A task's redb state file: one table per store, plus the changelog checkpoints.
//!
//! Invariant: rows and checkpoints change atomically, so the file is consistent after a crash.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;
use std::path::Path;

use ottla_wire::common::uuid::Uuid;
use redb::{
    Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition, WriteTransaction,
};

use super::sorter::EntryVisitor;

type Bytes = &'static [u8];
pub(super) type Table = ReadOnlyTable<Bytes, Bytes>;
pub(super) type FileResult<T> = Result<T, redb::Error>;

/// The name includes the format version. Files of other versions are not used.
const CHECKPOINTS: TableDefinition<'_, Bytes, Bytes> = TableDefinition::new("checkpoints 1");

/// The changelog position up to which the state is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) topic_id: Uuid,
    /// The next offset to restore.
    pub(super) offset: i64,
    /// When the state reached that offset.
    pub(super) at_ms: i64,
    /// The leader epoch of the last batch read. It is unknown for produced records.
    pub(super) leader_epoch: Option<i32>,
}

/// Keyed by the changelog partition plus its stores' names, kinds and retentions.
pub(super) type Checkpoints = BTreeMap<String, Checkpoint>;

pub(super) struct StateFile(Database);

pub(super) struct FileTransaction(WriteTransaction);

impl StateFile {
    /// Opens a file and verifies all pages, because redb does not validate later reads.
    pub(super) fn open(path: &Path, cache_bytes: usize) -> FileResult<(StateFile, Checkpoints)> {
        let database = Database::builder()
            .set_cache_size(cache_bytes)
            .set_check_integrity_on_open(true)
            .open(path)?;
        let mut checkpoints = Checkpoints::new();
        for entry in database.begin_read()?.open_table(CHECKPOINTS)?.range(..)? {
            let (name, bytes) = entry?;
            let checkpoint = decode(bytes.value())
                .ok_or_else(|| io::Error::other("a checkpoint is malformed"))?;
            checkpoints.insert(
                String::from_utf8_lossy(name.value()).into_owned(),
                checkpoint,
            );
        }
        Ok((StateFile(database), checkpoints))
    }

    pub(super) fn create(path: &Path, cache_bytes: usize) -> FileResult<StateFile> {
        let database = Database::builder()
            .set_cache_size(cache_bytes)
            .create(path)?;
        ottla_sys::files::inherit_owner(path);
        Ok(StateFile(database))
    }

    /// Returns a snapshot of a store's table, or `None` if it was never written.
    pub(super) fn rows(&self, store: &str) -> FileResult<Option<Table>> {
        match self
            .0
            .begin_read()?
            .open_table(TableDefinition::new(&table_name(store)))
        {
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
            table => Ok(Some(table?)),
        }
    }

    pub(super) fn change(&self) -> FileResult<FileTransaction> {
        Ok(FileTransaction(self.0.begin_write()?))
    }
}

impl FileTransaction {
    /// Writes the entries that `sorted` yields, which must be in ascending key order.
    pub(super) fn write(
        &self,
        store: &str,
        sorted: impl FnOnce(&mut EntryVisitor<'_>) -> io::Result<()>,
    ) -> FileResult<()> {
        let mut table = self
            .0
            .open_table(TableDefinition::<Bytes, Bytes>::new(&table_name(store)))?;
        if table.is_empty()? {
            // Appending with a cursor fills pages completely and avoids a lookup per key.
            let mut cursor = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
            sorted(&mut |key, value| {
                value.map_or(Ok(()), |value| {
                    cursor.insert_before(key, value).map_err(io::Error::other)
                })
            })?;
            return Ok(cursor.close()?);
        }
        Ok(sorted(&mut |key, value| {
            match value {
                Some(value) => table.insert(key, value).map(drop),
                None => table.remove(key).map(drop),
            }
            .map_err(io::Error::other)
        })?)
    }

    /// Commits. Without `syncs`, a crash reverts to the last synced commit.
    pub(super) fn commit(mut self, checkpoints: &Checkpoints, syncs: bool) -> FileResult<()> {
        let mut table = self.0.open_table(CHECKPOINTS)?;
        for (
            name,
            Checkpoint {
                topic_id,
                offset,
                at_ms,
                leader_epoch,
            },
        ) in checkpoints
        {
            let mut bytes = [&topic_id.0[..], &offset.to_be_bytes(), &at_ms.to_be_bytes()].concat();
            bytes.extend(leader_epoch.iter().flat_map(|epoch| epoch.to_be_bytes()));
            table.insert(name.as_bytes(), bytes.as_slice())?;
        }

        drop(table);
        self.0.set_durability(if syncs {
            Durability::Immediate
        } else {
            Durability::None
        })?;
        Ok(self.0.commit()?)
    }
}

fn table_name(store: &str) -> String {
    format!("rows of {store}")
}

/// Parses a checkpoint: `topic_id:16 offset:8 at_ms:8`, then an optional `leader_epoch:4`.
fn decode(bytes: &[u8]) -> Option<Checkpoint> {
    let (topic_id, rest) = bytes.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    let (at_ms, rest) = rest.split_first_chunk()?;
    let leader_epoch = if rest.is_empty() {
        None
    } else {
        Some(i32::from_be_bytes(rest.try_into().ok()?))
    };
    Some(Checkpoint {
        topic_id: Uuid(*topic_id),
        offset: i64::from_be_bytes(*offset),
        at_ms: i64::from_be_bytes(*at_ms),
        leader_epoch,
    })
}
