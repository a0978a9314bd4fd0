//! The consumer's methods for seeking, pausing and looking up offsets.
//!
//! A seek returns at once. Each partition then finds its offset independently, so a partition
//! without a leader does not delay the others.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::seek_target::SeekTarget;
use super::state::{FetchPrerequisite, State};
use super::{Consumer, ConsumerError, OffsetAndMetadata};
use crate::admin::{ListedOffset, OffsetSpec, Results};
use crate::error::ClientError;
use crate::retry::MAX_TIMEOUT;

impl Consumer {
    /// Runs `change`, which returns whether the partition is assigned, and wakes the driver.
    fn with_partition(
        &self,
        partition: &TopicPartition,
        change: impl FnOnce(&mut State) -> bool,
    ) -> Result<(), ConsumerError> {
        let mut state = self.shared.state();
        state.check_usable()?;
        let found = change(&mut state);
        drop(state);

        self.shared.wake.notify_one();
        if found {
            Ok(())
        } else {
            Err(ConsumerError::NotAssigned(partition.clone()))
        }
    }

    /// Sets the partition's fetch position to `offset`. Every seek clears the partition's error.
    pub fn seek(
        &self,
        partition: &TopicPartition,
        offset: impl Into<OffsetAndMetadata>,
    ) -> Result<(), ConsumerError> {
        let OffsetAndMetadata {
            offset,
            leader_epoch,
            ..
        } = offset.into();
        self.with_partition(partition, |state| {
            let is_assigned = state.seek(partition, offset, leader_epoch);
            if let Some(assigned) = state.partition_mut(partition) {
                assigned.is_sought = true;
            }
            is_assigned
        })
    }

    /// Seeks to the first available record. An empty list means all assigned partitions.
    pub fn seek_to_beginning(&self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        self.seek_to(partitions, SeekTarget::Beginning)
    }

    /// Seeks to the log end. An empty list means all assigned partitions.
    pub fn seek_to_end(&self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        self.seek_to(partitions, SeekTarget::End)
    }

    /// Seeks to the first record at or after this timestamp (in milliseconds), or to the log end if
    /// there is none. An empty list means all assigned partitions.
    pub fn seek_to_time(
        &self,
        partitions: &[TopicPartition],
        timestamp: i64,
    ) -> Result<(), ConsumerError> {
        self.seek_to(partitions, SeekTarget::Time(timestamp))
    }

    /// Seeks to `count` offsets before the log end, clamped to the log start. An empty list means
    /// all assigned partitions.
    pub fn seek_to_tail(
        &self,
        partitions: &[TopicPartition],
        count: i64,
    ) -> Result<(), ConsumerError> {
        self.seek_to(partitions, SeekTarget::BeforeEnd(count))
    }

    /// Seeks `partitions` to `target`, or all assigned partitions if the list is empty.
    fn seek_to(
        &self,
        partitions: &[TopicPartition],
        target: SeekTarget,
    ) -> Result<(), ConsumerError> {
        self.shared.state().check_usable()?;
        let all = if partitions.is_empty() {
            self.assignment()
        } else {
            partitions.to_vec()
        };
        all.iter().try_for_each(|partition| {
            self.with_partition(partition, |state| {
                state.clear_position(partition, FetchPrerequisite::Find(target))
            })
        })
    }

    /// Stops returning records of these partitions, which stay assigned.
    pub fn pause(&self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        self.set_paused(partitions, true)
    }

    /// Resumes partitions that were paused with [`Consumer::pause`].
    pub fn resume(&self, partitions: &[TopicPartition]) -> Result<(), ConsumerError> {
        self.set_paused(partitions, false)
    }

    fn set_paused(&self, partitions: &[TopicPartition], paused: bool) -> Result<(), ConsumerError> {
        for partition in partitions {
            self.with_partition(partition, |state| {
                let Some(assigned) = state.partition_mut(partition) else {
                    return false;
                };
                assigned.paused = paused;
                true
            })?;
        }
        self.shared.ready.notify_waiters();
        Ok(())
    }

    /// Returns the paused partitions.
    pub fn paused(&self) -> Vec<TopicPartition> {
        let state = self.shared.state();
        state
            .assigned()
            .iter()
            .filter(|(_, assigned)| assigned.paused)
            .map(|(partition, _)| partition.clone())
            .collect()
    }

    /// Returns the next record's offset, waiting up to `default.api.timeout.ms` to resolve it.
    pub async fn position(&self, partition: &TopicPartition) -> Result<i64, ConsumerError> {
        let limit = self.shared.cluster.call_timeout();
        let found = tokio::time::timeout(limit, async {
            loop {
                let mut ready = std::pin::pin!(self.shared.ready.notified());
                ready.as_mut().enable();
                {
                    let mut state = self.shared.state();
                    state.check_usable()?;
                    let assigned = state
                        .partition_mut(partition)
                        .ok_or_else(|| ConsumerError::NotAssigned(partition.clone()))?;
                    if let Some(position) = assigned.position() {
                        return Ok(position.offset);
                    }

                    // The driver does not look up a position during a rebalance unless asked to.
                    if !std::mem::replace(&mut assigned.position_wanted, true) {
                        self.shared.wake.notify_one();
                    }
                    let own_error = state.partition_error(&|other, _| other == partition);
                    if let Some(error) = own_error.or_else(|| state.error.take()) {
                        return Err(error);
                    }
                }
                ready.await;
            }
        });

        let timed_out = || ClientError::TimedOut {
            call: "position",
            timeout: limit,
            last: None,
        };
        found.await.unwrap_or_else(|_| Err(timed_out().into()))
    }

    /// Returns the partition's lag as of the last fetch.
    pub fn current_lag(&self, partition: &TopicPartition) -> Option<i64> {
        let state = self.shared.state();
        let assigned = state.assigned().get(partition)?;
        Some((assigned.high_watermark? - assigned.position()?.offset).max(0))
    }

    /// Returns the offset of each partition's first record with the timestamp (in milliseconds) or
    /// a later one; -1 if there is none.
    pub async fn offsets_for_times(
        &self,
        times: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, ListedOffset> {
        let specs = times
            .iter()
            .map(|(partition, time)| (partition.clone(), OffsetSpec::Timestamp(*time)))
            .collect();
        self.admin
            .list_offsets(&specs, self.shared.settings.reading.isolation_level)
            .await
    }

    /// Returns the first available offsets.
    pub async fn beginning_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, ListedOffset> {
        self.list_offsets(partitions, OffsetSpec::Earliest).await
    }

    /// Returns the offsets after the last records, or the last stable offsets with
    /// `isolation.level=read_committed`.
    pub async fn end_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Results<TopicPartition, ListedOffset> {
        self.list_offsets(partitions, OffsetSpec::Latest).await
    }

    async fn list_offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Results<TopicPartition, ListedOffset> {
        let specs = partitions
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>();
        self.admin
            .list_offsets(&specs, self.shared.settings.reading.isolation_level)
            .await
    }

    /// Looks up offsets on a best-effort basis. A leaderless partition fails immediately, and a
    /// slow leader's partitions time out after `limit`, without delaying other partitions.
    pub async fn available_offsets(
        &self,
        specs: &BTreeMap<TopicPartition, OffsetSpec>,
        limit: Duration,
    ) -> Results<TopicPartition, ListedOffset> {
        let deadline = Instant::now() + limit.min(MAX_TIMEOUT);
        let timed_out = || ClientError::TimedOut {
            call: "listOffsets",
            timeout: limit,
            last: None,
        };

        let partitions: Vec<TopicPartition> = specs.keys().cloned().collect();
        let Ok(leaders) = timeout_at(deadline, self.shared.cluster.leaders(&partitions)).await
        else {
            return partitions
                .into_iter()
                .map(|partition| (partition, Err(timed_out())))
                .collect::<BTreeMap<_, _>>();
        };

        let mut results = BTreeMap::new();
        let mut by_leader: BTreeMap<i32, BTreeMap<TopicPartition, OffsetSpec>> = BTreeMap::new();
        for ((partition, spec), leader) in specs.iter().zip(leaders) {
            match leader {
                Ok((leader, _)) => {
                    let specs = by_leader.entry(leader).or_default();
                    specs.insert(partition.clone(), *spec);
                }
                Err(error) => {
                    results.insert(partition.clone(), Err(error));
                }
            }
        }

        let isolation_level = self.shared.settings.reading.isolation_level;
        let mut calls = JoinSet::new();
        for specs in by_leader.into_values() {
            // Pre-fill with timeout errors, which the leader's response overwrites.
            results.extend(
                specs
                    .keys()
                    .map(|partition| (partition.clone(), Err(timed_out()))),
            );
            let admin = self.admin.clone();
            calls.spawn(async move {
                timeout_at(deadline, admin.list_offsets(&specs, isolation_level)).await
            });
        }

        while let Some(answer) = calls.join_next().await {
            if let Ok(Ok(found)) = answer {
                results.extend(found);
            }
        }
        results
    }
}
