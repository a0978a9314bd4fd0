//! What workers keep in topics: configs, statuses and ledgers, and the log and the file on which
//! the offsets are built too.

mod config_record;
mod config_state;
mod config_store;
mod failure;
mod java_map;
mod job;
mod ledger_record;
mod log;
mod map_file;
mod status_record;
mod status_store;
#[cfg(test)]
pub(crate) mod test_log;
mod topic;

pub(crate) use self::config_record::{ConfigRecord, RestartRequest, SessionKey, properties};
pub(crate) use self::config_state::{ConfigState, Revision, StoredConnector};
pub(crate) use self::config_store::{ConfigStore, Notice, Writer};
pub(crate) use self::failure::failure;
pub(crate) use self::java_map::{Entries, fuzz_map};
pub(crate) use self::job::{Job, Jobs};
pub(crate) use self::ledger_record::{Entry, EntryKey, Sighting, Snapshot, SnapshotState};
pub(crate) use self::log::{LogClients, TopicLog, keyed};
pub(crate) use self::map_file::MapFile;
pub(crate) use self::status_record::{Discovery, State, Status, StatusRecord};
pub(crate) use self::status_store::StatusStore;
pub use self::topic::InternalTopic;
