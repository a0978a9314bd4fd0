//! The stores for configs, statuses and ledgers, and the topic log and file that also back offsets.

mod config_record;
mod config_state;
mod config_store;
pub mod failure;
mod java_map;
mod job;
mod ledger_record;
mod log;
mod map_file;
mod status_record;
mod status_store;
// Not `cfg(test)`, because the tests of another crate use it too.
pub mod test_log;
mod topic;

pub use self::config_record::{ConfigRecord, RestartRequest, SessionKey, properties};
pub use self::config_state::{ConfigState, Revision, StoredConnector};
pub use self::config_store::{ConfigEvent, ConfigStore, Writer};
pub use self::failure::client_failure;
pub use self::java_map::{Entries, fuzz_map};
pub use self::job::{Job, Jobs};
pub use self::ledger_record::{Entry, EntryKey, Occurrence, Snapshot, SnapshotState};
pub use self::log::{LogClients, TopicLog, partitioned_record};
pub use self::map_file::MapFile;
pub use self::status_record::{LastError, State, Status, StatusRecord, TopicFirstUse};
pub use self::status_store::StatusStore;
pub use self::topic::InternalTopic;
