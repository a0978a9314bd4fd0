//! Stores statuses, active topics, ledgers and snapshot progress in the status topic. A standalone
//! worker keeps ledgers and snapshots in a file, and the rest in memory.
//!
//! Invariant: `put` never waits. During a broker outage, the last value of each key is kept.
//!
//! Source: `KafkaStatusBackingStore`, `MemoryStatusBackingStore`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::ConsumerRecord;
use ottla_connect_api::{ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use super::job::Job;
use super::ledger_record::{Entry, EntryKey, Snapshot, SnapshotState};
use super::log::{LogClients, TopicLog};
use super::map_file::MapFile;
use super::status_record::{State, Status, StatusRecord};
use super::topic::InternalTopic;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Statuses {
    pub jobs: BTreeMap<Job, Status>,
    pub topics: BTreeMap<String, BTreeSet<String>>,
    pub ledgers: BTreeMap<String, BTreeMap<EntryKey, Entry>>,
    /// Snapshots by connector name and snapshot id.
    pub snapshots: BTreeMap<String, BTreeMap<String, Snapshot>>,
}

/// Sets or removes a per-connector value, and drops the connector's map once it is empty.
fn set_or_remove<K: Ord, V>(
    all: &mut BTreeMap<String, BTreeMap<K, V>>,
    connector: String,
    key: K,
    value: Option<V>,
) {
    match value {
        Some(value) => drop(all.entry(connector).or_default().insert(key, value)),
        None => {
            let Some(values) = all.get_mut(&connector) else {
                return;
            };
            let was_present = values.remove(&key).is_some();
            if was_present && values.is_empty() {
                all.remove(&connector);
            }
        }
    }
}

impl Statuses {
    fn apply(&mut self, record: StatusRecord) {
        match record {
            StatusRecord::Job(job, Some(status)) => {
                // A job's old worker may report it stopped after its new worker has started it.
                let has_moved = |known: &Status| {
                    known.worker_id != status.worker_id && known.generation >= status.generation
                };
                let known = self
                    .jobs
                    .get(&job)
                    .filter(|known| known.state == State::Running);
                let is_stale = status.state == State::Unassigned && known.is_some_and(has_moved);
                if !is_stale {
                    self.jobs.insert(job, status);
                }
            }
            StatusRecord::Entry(connector, key, entry) => {
                set_or_remove(&mut self.ledgers, connector, key, entry)
            }
            StatusRecord::Snapshot(connector, id, mut snapshot) => {
                // A task may report progress before it learns of the cancellation.
                if let Some(snapshot) = snapshot
                    .as_mut()
                    .filter(|_| self.is_cancelled(&connector, &id))
                {
                    snapshot.state = SnapshotState::Cancelled;
                    snapshot.error = None;
                }
                set_or_remove(&mut self.snapshots, connector, id, snapshot);
            }
            StatusRecord::Job(job, None) => drop(self.jobs.remove(&job)),
            StatusRecord::Topic {
                connector,
                topic,
                discovery: Some(_),
            } => drop(self.topics.entry(connector).or_default().insert(topic)),
            StatusRecord::Topic {
                connector,
                topic,
                discovery: None,
            } => {
                if self
                    .topics
                    .get_mut(&connector)
                    .is_some_and(|topics| topics.remove(&topic) && topics.is_empty())
                {
                    self.topics.remove(&connector);
                }
            }
        }
    }

    pub fn is_cancelled(&self, connector: &str, id: &str) -> bool {
        self.snapshots
            .get(connector)
            .and_then(|all| all.get(id))
            .is_some_and(|snapshot| snapshot.state == SnapshotState::Cancelled)
    }

    /// Returns the ledger entries summed over a connector's tasks, newest first.
    pub fn ledger_of(&self, connector: &str) -> Vec<(EntryKey, Entry)> {
        let mut sums = BTreeMap::<EntryKey, Entry>::new();
        for (key, entry) in self.ledgers.get(connector).into_iter().flatten() {
            sums.entry(EntryKey {
                task: None,
                ..key.clone()
            })
            .and_modify(|sum| sum.add(entry.clone()))
            .or_insert_with(|| entry.clone());
        }
        let mut entries = Vec::from_iter(sums);
        entries.sort_by_key(|(_, entry)| Reverse(entry.first.timestamp));
        entries
    }

    /// Returns the records that remove the ledger and the snapshots of a connector.
    pub fn removals(&self, connector: &str) -> Vec<StatusRecord> {
        let keys = self
            .ledgers
            .get(connector)
            .into_iter()
            .flat_map(BTreeMap::keys);
        let ids = self
            .snapshots
            .get(connector)
            .into_iter()
            .flat_map(BTreeMap::keys);
        let entries = keys.map(|key| StatusRecord::Entry(connector.to_owned(), key.clone(), None));
        entries
            .chain(ids.map(|id| StatusRecord::Snapshot(connector.to_owned(), id.clone(), None)))
            .collect()
    }

    /// Returns whether another worker has reported on the job in a later generation.
    pub fn is_outdated(&self, job: &Job, status: &Status) -> bool {
        self.jobs.get(job).is_some_and(|known| {
            known.worker_id != status.worker_id && known.generation > status.generation
        })
    }
}

type PendingWrites = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

pub struct StatusStore {
    statuses: watch::Sender<Statuses>,
    log: Option<TopicLog>,
    file: Option<MapFile>,
    /// Status records that the brokers have not yet acknowledged.
    unwritten: watch::Sender<PendingWrites>,
}

impl StatusStore {
    pub async fn standalone(file: MapFile) -> Result<StatusStore> {
        let mut statuses = Statuses::default();
        let records = file
            .read()
            .await?
            .into_iter()
            .filter_map(|(key, value)| StatusRecord::decode(&key, Some(&value)));
        records.for_each(|record| statuses.apply(record));
        Ok(StatusStore {
            statuses: watch::Sender::new(statuses),
            log: None,
            file: Some(file),
            unwritten: watch::Sender::default(),
        })
    }

    /// Creates or checks the topic, and reads it to its end.
    pub async fn open(topic: &InternalTopic, clients: &LogClients) -> Result<StatusStore> {
        let statuses = watch::Sender::<Statuses>::default();
        let log_statuses = statuses.clone();
        let apply = move |records: &[ConsumerRecord]| {
            log_statuses.send_modify(|statuses| {
                for ConsumerRecord {
                    topic,
                    partition,
                    offset,
                    key,
                    value,
                    ..
                } in records
                {
                    match StatusRecord::decode(key.as_deref().unwrap_or_default(), value.as_deref())
                    {
                        Some(record) => statuses.apply(record),
                        None => warn!(
                            "skipping the record at offset {offset} of {topic}-{partition}, which \
                             is not a status"
                        ),
                    }
                }
            });
        };

        let log = TopicLog::open(topic, clients, Box::new(apply)).await?;
        log.read_to_end().await?;
        Ok(StatusStore {
            statuses,
            log: Some(log),
            file: None,
            unwritten: watch::Sender::default(),
        })
    }

    /// Returns a read guard, which must be dropped before writing to the store.
    pub fn read(&self) -> watch::Ref<'_, Statuses> {
        self.statuses.borrow()
    }

    pub fn subscribe(&self) -> watch::Receiver<Statuses> {
        self.statuses.subscribe()
    }

    pub fn put(&self, record: StatusRecord) {
        if self.log.is_none() {
            return self.statuses.send_modify(|statuses| statuses.apply(record));
        }
        let (key, value) = record.encode();
        self.unwritten
            .send_modify(|unwritten| drop(unwritten.insert(key, value)));
    }

    /// Durably stores ledger and snapshot records. Afterwards `read` includes them, and all earlier
    /// writes of other workers. The caller must apply a timeout.
    pub async fn store(&self, records: &[StatusRecord]) -> Result<()> {
        let encoded: Vec<_> = records.iter().map(StatusRecord::encode).collect();
        if let Some(log) = &self.log {
            log.write(&encoded).await?;
            return log.read_to_end().await;
        }
        let Some(file) = self.file.as_ref().filter(|_| !records.is_empty()) else {
            return Ok(());
        };
        // Always update memory, so that the status is current even if the disk is full.
        self.statuses.send_modify(|statuses| {
            records
                .iter()
                .for_each(|record| statuses.apply(record.clone()))
        });
        file.write(encoded).await
    }

    pub fn reset_topics(&self, connector: &str) {
        let topics = self
            .read()
            .topics
            .get(connector)
            .cloned()
            .unwrap_or_default();
        topics.into_iter().for_each(|topic| {
            self.put(StatusRecord::Topic {
                connector: connector.to_owned(),
                topic,
                discovery: None,
            })
        });
    }

    /// Waits until the brokers acknowledge all pending writes. The caller must apply a timeout.
    pub async fn flush(&self) {
        let _ = self
            .unwritten
            .subscribe()
            .wait_for(PendingWrites::is_empty)
            .await;
    }

    /// Writes the queued records to the status topic. After a retriable error they are tried again,
    /// and after any other they are dropped.
    pub async fn run_write_loop(self: Arc<StatusStore>) {
        let Some(log) = &self.log else { return };
        let mut unwritten = self.unwritten.subscribe();
        let mut last_error = None;
        while unwritten
            .wait_for(|unwritten| !unwritten.is_empty())
            .await
            .is_ok()
        {
            let records: Vec<_> = unwritten.borrow().clone().into_iter().collect();
            let earlier = std::mem::replace(&mut last_error, log.write(&records).await.err());
            if let Some(error) = &last_error {
                if earlier.as_ref() != Some(error) {
                    warn!("{error}");
                }
                sleep(RETRY_PAUSE).await;
                if error.kind() == ErrorKind::Retriable {
                    continue;
                }
            }

            self.unwritten.send_modify(|unwritten| {
                for (key, value) in &records {
                    if unwritten.get(key) == Some(value) {
                        unwritten.remove(key);
                    }
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: State, worker: &str, generation: i32) -> Status {
        Status {
            state,
            trace: None,
            worker_id: worker.to_owned(),
            generation,
            version: None,
            last_error: None,
        }
    }

    #[test]
    fn a_late_stop_does_not_hide_the_start_on_another_worker() {
        let mut statuses = Statuses::default();
        let job = Job::task("a", 0);
        statuses.apply(StatusRecord::Job(
            job.clone(),
            Some(status(State::Running, "new", 5)),
        ));
        assert!(statuses.is_outdated(&job, &status(State::Failed, "old", 4)));
        statuses.apply(StatusRecord::Job(
            job.clone(),
            Some(status(State::Unassigned, "old", 5)),
        ));
        assert_eq!(statuses.jobs[&job].state, State::Running);
        statuses.apply(StatusRecord::Job(
            job.clone(),
            Some(status(State::Unassigned, "new", 5)),
        ));
        assert_eq!(statuses.jobs[&job].state, State::Unassigned);
    }
}
