//! The handle to a running application: status, shutdown and interactive queries.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_client_core::producer::partition_for_key;
use tokio::time::Instant;

use super::application::Application;
use super::status::{Owner, StreamsState, TaskId, TaskStatus};
use crate::codec::Data;
use crate::error::StreamsError;
use crate::partitioner::partition_for_number;
use crate::query::StoreReader;
use crate::settings::Counters;
use crate::topic::Store;

/// An application that has started. Dropping this stops it without waiting; [`stop`](Self::stop)
/// waits for its last commit.
#[doc(alias = "KafkaStreams")]
pub struct RunningStreams(pub(super) Arc<Application>);

/// Returns why an application is [`StreamsState::Stalled`].
pub fn stall_of(streams: &RunningStreams) -> Option<String> {
    streams.0.status().stall()
}

/// Returns how many records this process has dropped or skipped in the last minute, by reason.
pub fn recent_drops_of(streams: &RunningStreams) -> Vec<(&'static str, u64)> {
    streams.0.status().recent_drops.by_reason(Instant::now())
}

impl RunningStreams {
    /// Returns the id, which is also the name of the group.
    pub fn application_id(&self) -> &str {
        &self.0.id
    }

    /// Returns the application's state in this process.
    pub fn state(&self) -> StreamsState {
        self.0.current_state()
    }

    /// Returns why the application has failed.
    pub fn error(&self) -> Option<StreamsError> {
        self.0.ending.borrow().error.clone()
    }

    /// Waits until every task of this process is running. Fails if the application ends first.
    pub async fn running(&self) -> Result<(), StreamsError> {
        self.await_state(&[
            StreamsState::Running,
            StreamsState::Stopped,
            StreamsState::Failed,
        ])
        .await?;
        if self.state() == StreamsState::Stopped {
            Err(self.stopped_error())
        } else {
            Ok(())
        }
    }

    /// Waits until the application has stopped or failed.
    pub async fn ended(&self) -> Result<(), StreamsError> {
        self.await_state(&[StreamsState::Stopped, StreamsState::Failed])
            .await
    }

    async fn await_state(&self, states: &[StreamsState]) -> Result<(), StreamsError> {
        drop(
            self.0
                .state
                .subscribe()
                .wait_for(|state| states.contains(state))
                .await,
        );
        self.error().map_or(Ok(()), Err)
    }

    fn stopped_error(&self) -> StreamsError {
        StreamsError::Unavailable(format!("the application {} has stopped", self.0.id))
    }

    /// Commits, leaves the group, and writes the state to disk. The commit may take 30 s.
    #[doc(alias = "close")]
    pub async fn stop(&self) -> Result<(), StreamsError> {
        self.0.stop();
        self.ended().await
    }

    /// Pauses processing until [`resume`](Self::resume). Tasks stay assigned, and standbys and
    /// global tables keep updating.
    pub fn pause(&self) {
        self.0.is_paused.store(true, Ordering::SeqCst);
    }

    /// Resumes processing after [`pause`](Self::pause).
    pub fn resume(&self) {
        if self.0.is_paused.swap(false, Ordering::SeqCst) {
            self.0.wake_members();
        }
    }

    /// Returns the tasks of this process, with their offsets and stream times.
    pub fn tasks(&self) -> Vec<TaskStatus> {
        self.0.status().tasks(false)
    }

    /// Returns the number of offsets that the tasks of this process have yet to commit or restore.
    pub fn lag(&self) -> i64 {
        self.0
            .status()
            .tasks(true)
            .iter()
            .map(TaskStatus::lag)
            .sum()
    }

    /// Returns this process's counters as of its last commit.
    pub fn counters(&self) -> Counters {
        self.0.status().counters
    }

    /// Opens all partitions of a store for reading committed rows.
    ///
    /// Fails with [`StreamsError::Unavailable`] if a partition is restoring or hosted elsewhere,
    /// rather than returning partial results. With several processes, route the query with
    /// [`owner_of`](Self::owner_of), and call [`store_in`](Self::store_in) on the owner.
    pub fn store<K: Data, V: Data>(
        &self,
        store: impl Into<Store<K, V>>,
    ) -> Result<StoreReader<K, V>, StreamsError> {
        let store = store.into();
        let (_, count) = self.partitions(store.name())?;
        self.store_in(store, &Vec::from_iter(0..count as i32))
    }

    /// Like [`store`](Self::store), for some partitions.
    pub fn store_in<K: Data, V: Data>(
        &self,
        store: impl Into<Store<K, V>>,
        partitions: &[i32],
    ) -> Result<StoreReader<K, V>, StreamsError> {
        let store = store.into();
        let name = store.name().to_owned();
        StoreReader::new(&self.0.plan.description, store, |subtopology| {
            let has_ended = matches!(
                *self.0.state.borrow(),
                StreamsState::Stopped | StreamsState::Failed
            );
            let members = &self.0.status().members;

            let part = |partition: &i32| {
                let id = TaskId::new(subtopology, *partition);
                let lease = members.iter().find_map(|member| member.leases.get(&id));
                lease
                    .map(|lease| (*partition, Arc::clone(lease)))
                    .ok_or_else(|| {
                        let reason = match members.iter().any(|member| {
                            member
                                .assigned
                                .as_ref()
                                .is_some_and(|ids| ids.contains(&id))
                        }) {
                            _ if has_ended => return self.stopped_error(),
                            true => "is being restored",
                            false => "is not in this process",
                        };
                        StreamsError::Unavailable(format!(
                            "partition {partition} of the store {name} {reason}"
                        ))
                    })
            };

            let mut parts = partitions.iter().map(part).collect::<Result<Vec<_>, _>>()?;

            // All partitions of a global table share a single store.
            if self.0.description().subtopologies[subtopology].global {
                parts.truncate(1);
            }
            Ok(parts)
        })
    }

    /// Returns the process that hosts a key. Assumes that the store's input is partitioned by that
    /// key, with murmur2 or the topology's [`Partitioner`](crate::Partitioner).
    #[doc(alias = "queryMetadataForKey")]
    pub fn owner_of<K: Data, V: Data>(
        &self,
        store: impl Into<Store<K, V>>,
        key: &K,
    ) -> Result<Owner, StreamsError> {
        let store = store.into();
        let (subtopology, count) = self.partitions(store.name())?;
        if let Some(partitioner) = self.0.description().subtopologies[subtopology].partitioner() {
            let wrong = || {
                StreamsError::State(format!(
                    "the partitioner upstream of the store {} expects a different key type",
                    store.name()
                ))
            };
            return Ok(self.owner(TaskId::new(
                subtopology,
                partition_for_number(partitioner.number(key).ok_or_else(wrong)?, count),
            )));
        }

        let bytes = StoreReader::new(&self.0.plan.description, store, |_| Ok(Vec::new()))?
            .key_bytes(key)?;
        Ok(self.owner(TaskId::new(
            subtopology,
            partition_for_key(&bytes.unwrap_or_default(), count),
        )))
    }

    /// Returns the owner of each partition of a store.
    pub fn owners(&self, store: &str) -> Result<Vec<Owner>, StreamsError> {
        let (subtopology, count) = self.partitions(store)?;
        Ok((0..count as i32)
            .map(|partition| self.owner(TaskId::new(subtopology, partition)))
            .collect())
    }

    fn owner(&self, id: TaskId) -> Owner {
        let (status, own) = (self.0.status(), &self.0.config.server);
        let is_local = status.members.iter().any(|member| {
            member
                .assigned
                .as_ref()
                .is_some_and(|ids| ids.contains(&id))
        });
        let others = status
            .endpoints
            .iter()
            .filter(|(endpoint, active, _)| active.contains(&id) && Some(endpoint) != own.as_ref());
        let active = if is_local {
            own.clone()
        } else {
            others.map(|(endpoint, ..)| endpoint.clone()).next()
        };

        let standbys = status
            .endpoints
            .iter()
            .filter(|(_, _, standby)| standby.contains(&id))
            .map(|(endpoint, ..)| endpoint.clone());
        Owner {
            partition: id.partition,
            is_local,
            active,
            standbys: standbys.collect(),
        }
    }

    /// Returns the sub-topology of a store, and its number of partitions.
    fn partitions(&self, store: &str) -> Result<(usize, usize), StreamsError> {
        let description = self.0.description();
        let (_, subtopology) = description
            .store(store)
            .ok_or_else(|| StreamsError::State(format!("the topology has no store {store:?}")))?;
        let known = &self.0.status().partitions;
        let counts: Option<Vec<usize>> = description.subtopologies[subtopology]
            .inputs
            .iter()
            .map(|input| known.get(&input.name).copied())
            .collect();
        let count = counts
            .and_then(|counts| counts.into_iter().max())
            .filter(|count| *count > 0);
        Ok((
            subtopology,
            count.ok_or_else(|| {
                StreamsError::Unavailable(format!("the store {store} has not been assigned yet"))
            })?,
        ))
    }
}

impl Drop for RunningStreams {
    fn drop(&mut self) {
        self.0.stop();
    }
}
