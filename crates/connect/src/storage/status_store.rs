//! Keeps the statuses of connectors and tasks, and the topics that they use: in memory for a
//! standalone worker, and in the status topic for a cluster.
//!
//! Invariant: a write never waits. While the brokers are away, the store keeps the last value of
//! each key.
//!
//! Source: `KafkaStatusBackingStore`, `MemoryStatusBackingStore`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::ConsumerRecord;
use ottla_connect_api::{ErrorKind, Result};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use super::job::Job;
use super::log::{LogClients, TopicLog};
use super::status_record::{State, Status, StatusRecord};
use super::topic::InternalTopic;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Statuses {
    pub(crate) jobs: BTreeMap<Job, Status>,
    /// The active topics of each connector.
    pub(crate) topics: BTreeMap<String, BTreeSet<String>>,
}

impl Statuses {
    fn apply(&mut self, record: StatusRecord) {
        match record {
            StatusRecord::Job(job, Some(status)) => {
                // A worker may report that it has stopped a job after the next one has started it.
                let has_moved = |known: &Status| known.worker_id != status.worker_id && known.generation >= status.generation;
                let known = self.jobs.get(&job).filter(|known| known.state == State::Running);
                if !(status.state == State::Unassigned && known.is_some_and(has_moved)) {
                    self.jobs.insert(job, status);
                }
            }
            StatusRecord::Job(job, None) => drop(self.jobs.remove(&job)),
            StatusRecord::Topic { connector, topic, discovery: Some(_) } => drop(self.topics.entry(connector).or_default().insert(topic)),
            StatusRecord::Topic { connector, topic, discovery: None } => {
                if self.topics.get_mut(&connector).is_some_and(|topics| topics.remove(&topic) && topics.is_empty()) {
                    self.topics.remove(&connector);
                }
            }
        }
    }

    /// Returns whether another worker has reported on the job in a later generation.
    pub(crate) fn is_outdated(&self, job: &Job, status: &Status) -> bool {
        self.jobs.get(job).is_some_and(|known| known.worker_id != status.worker_id && known.generation > status.generation)
    }
}

type Unwritten = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

pub(crate) struct StatusStore {
    statuses: watch::Sender<Statuses>,
    log: Option<TopicLog>,
    /// An entry stays until the brokers have it.
    unwritten: watch::Sender<Unwritten>,
}

impl StatusStore {
    pub(crate) fn in_memory() -> StatusStore {
        StatusStore { statuses: watch::Sender::default(), log: None, unwritten: watch::Sender::default() }
    }

    /// Creates or checks the topic, and reads it to its end.
    pub(crate) async fn open(topic: &InternalTopic, clients: &LogClients) -> Result<StatusStore> {
        let statuses = watch::Sender::<Statuses>::default();
        let of_log = statuses.clone();
        let apply = move |records: &[ConsumerRecord]| {
            of_log.send_modify(|statuses| {
                for ConsumerRecord { topic, partition, offset, key, value, .. } in records {
                    match StatusRecord::decode(key.as_deref().unwrap_or_default(), value.as_deref()) {
                        Some(record) => statuses.apply(record),
                        None => warn!("skipping the record at offset {offset} of {topic}-{partition}, which is not a status"),
                    }
                }
            });
        };
        let log = TopicLog::open(topic, clients, Box::new(apply)).await?;
        log.read_to_end().await?;
        Ok(StatusStore { statuses, log: Some(log), unwritten: watch::Sender::default() })
    }

    /// The caller must drop the result before it writes.
    pub(crate) fn read(&self) -> watch::Ref<'_, Statuses> {
        self.statuses.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Statuses> {
        self.statuses.subscribe()
    }

    pub(crate) fn put(&self, record: StatusRecord) {
        if self.log.is_none() {
            return self.statuses.send_modify(|statuses| statuses.apply(record));
        }
        let (key, value) = record.encode();
        self.unwritten.send_modify(|unwritten| drop(unwritten.insert(key, value)));
    }

    pub(crate) fn reset_topics(&self, connector: &str) {
        let topics = self.read().topics.get(connector).cloned().unwrap_or_default();
        topics.into_iter().for_each(|topic| self.put(StatusRecord::Topic { connector: connector.to_owned(), topic, discovery: None }));
    }

    /// Waits until the brokers have all that was put. Callers limit its time.
    pub(crate) async fn flush(&self) {
        let _ = self.unwritten.subscribe().wait_for(Unwritten::is_empty).await;
    }

    /// Writes what is put, until it is dropped.
    pub(crate) async fn keep_writing(self: Arc<StatusStore>) {
        let Some(log) = &self.log else { return };
        let (mut unwritten, mut last_error) = (self.unwritten.subscribe(), None);
        while unwritten.wait_for(|unwritten| !unwritten.is_empty()).await.is_ok() {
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
        Status { state, trace: None, worker_id: worker.to_owned(), generation, version: None, last_error: None }
    }

    #[test]
    fn a_late_stop_does_not_hide_the_start_on_another_worker() {
        let (mut statuses, job) = (Statuses::default(), Job::task("a", 0));
        statuses.apply(StatusRecord::Job(job.clone(), Some(status(State::Running, "new", 5))));
        assert!(statuses.is_outdated(&job, &status(State::Failed, "old", 4)));
        statuses.apply(StatusRecord::Job(job.clone(), Some(status(State::Unassigned, "old", 5))));
        assert_eq!(statuses.jobs[&job].state, State::Running);
        statuses.apply(StatusRecord::Job(job.clone(), Some(status(State::Unassigned, "new", 5))));
        assert_eq!(statuses.jobs[&job].state, State::Unassigned);
    }
}
