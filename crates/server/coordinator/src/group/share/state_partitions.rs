//! The share partitions of a group that have a state at the share coordinator. A topic that the
//! group reads for the first time is *initializing* and can be assigned once it is *initialized*. A
//! topic whose offsets are being removed is *deleting*. Source:
//! `ShareGroupStatePartitionMetadataInfo`, `subscribedTopicsChangeMap`,
//! `addInitializingTopicsRecords`, `initializeShareGroupState`, `uninitializeShareGroupState`,
//! `shareGroupBuildPartitionDeleteRequest`, `maybeCleanupShareGroupState` of
//! `GroupMetadataManager`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{ShareGroup, records};
use crate::group::modern::TopicPartitions;
use crate::group::records::GroupRecord;
use crate::group::{Effects, Group, GroupShard};
use crate::share::UNINITIALIZED_START_OFFSET;
use crate::timers::Now;

/// A topic's name and the partitions whose share state is initializing or initialized.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitTopic {
    pub name: String,
    pub partitions: BTreeSet<i32>,
}

type PartitionsByTopic = BTreeMap<Uuid, InitTopic>;

/// A group's share partitions, split into initializing, initialized and deleting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatePartitions {
    pub initializing: PartitionsByTopic,
    pub initialized: PartitionsByTopic,
    pub deleting: BTreeSet<Uuid>,
}

impl StatePartitions {
    /// Returns the partitions whose share state is initialized.
    pub fn initialized_partitions(&self) -> TopicPartitions {
        self.initialized
            .iter()
            .map(|(&id, topic)| (id, topic.partitions.clone()))
            .collect()
    }
}

/// Merges `added` into `topics`. Topic names from `added` take precedence.
fn merge_partitions(mut topics: PartitionsByTopic, added: &PartitionsByTopic) -> PartitionsByTopic {
    for (&id, topic) in added {
        let combined = topics.entry(id).or_default();
        combined.name.clone_from(&topic.name);
        combined.partitions.extend(&topic.partitions);
    }
    topics
}

fn subtract_partitions(topics: &PartitionsByTopic, removed: &TopicPartitions) -> PartitionsByTopic {
    let mut remaining = topics.clone();
    remaining.retain(|id, topic| match removed.get(id) {
        Some(removed) => {
            topic
                .partitions
                .retain(|partition| !removed.contains(partition));
            !topic.partitions.is_empty()
        }
        None => true,
    });
    remaining
}

/// A request to the share coordinator to initialize share partitions at these start offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateInitialization {
    pub group_id: String,
    pub state_epoch: i32,
    /// (topic id, partition, start offset). An offset of -1 defers to `share.auto.offset.reset`.
    pub partitions: Vec<(Uuid, i32, i64)>,
}

impl StateInitialization {
    /// Returns the partitions without their offsets.
    pub fn topic_partitions(&self) -> TopicPartitions {
        let mut partitions = TopicPartitions::new();
        for &(topic, partition, _) in &self.partitions {
            partitions.entry(topic).or_default().insert(partition);
        }
        partitions
    }
}

/// A request to the share coordinator to delete share partition state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateDeletion {
    pub group_id: String,
    pub partitions: TopicPartitions,
}

impl ShareGroup {
    /// Returns the start offset of a new share partition. A partition added to a known topic starts
    /// at 0, so that the group gets the records written before it noticed the partition.
    ///
    /// Differs: Kafka also starts at offset 0 when it retries the initialization of a new topic.
    fn first_start_offset(&self, topic_id: Uuid, partition: i32) -> i64 {
        let is_added = self.state_partitions.as_ref().is_some_and(|state| {
            state.initialized.contains_key(&topic_id)
                || state
                    .initializing
                    .get(&topic_id)
                    .is_some_and(|topic| !topic.partitions.contains(&partition))
        });
        if is_added {
            0
        } else {
            UNINITIALIZED_START_OFFSET
        }
    }

    /// Returns whether the target assignment lacks initialized partitions of subscribed topics.
    pub(super) fn is_initialized_assignment_pending(&self) -> bool {
        let Some(state) = &self.state_partitions else {
            return false;
        };
        let assigned = |id: &Uuid| -> BTreeSet<i32> {
            self.common
                .target()
                .values()
                .filter_map(|target| target.get(id))
                .flatten()
                .copied()
                .collect()
        };
        state
            .initialized
            .iter()
            .filter(|(_, topic)| self.common.subscribed_topics().contains(&topic.name))
            .any(|(id, topic)| assigned(id) != topic.partitions)
    }
}

impl GroupShard {
    fn topic_name(&self, id: Uuid) -> String {
        self.topics
            .topic_by_id(id)
            .map_or_else(|| "<UNKNOWN>".to_owned(), |topic| topic.name.clone())
    }

    fn state_partitions_record(&self, group_id: &str, state: &StatePartitions) -> GroupRecord {
        records::state_partition_metadata(group_id, state, |id| self.topic_name(id))
    }

    /// Returns the effects that replace a group's share partitions with `state`.
    pub(super) fn state_partitions_effects(
        &self,
        group_id: &str,
        state: &StatePartitions,
    ) -> Effects {
        Effects::replaying(vec![self.state_partitions_record(group_id, state)])
    }

    /// Returns the share partitions of these topics to initialize. Timed-out requests are retried.
    pub(super) fn initialize_subscribed<'a>(
        &mut self,
        now: Now,
        group: &ShareGroup,
        group_epoch: i32,
        topics: impl Iterator<Item = &'a str>,
        effects: &mut Effects,
    ) -> Option<StateInitialization> {
        let group_id = group.group_id();
        let retry_ms = self
            .config
            .share_initialize_retry_interval_ms
            .max(0)
            .cast_unsigned();
        let started_ms = self.share_initializing.get(group_id);
        let is_in_progress = |id: &Uuid| {
            started_ms
                .and_then(|started_ms| started_ms.get(id))
                .is_some_and(|&start_ms| now.monotonic_ms.saturating_sub(start_ms) < retry_ms)
        };

        let mut added = PartitionsByTopic::new();
        for name in topics {
            let Some(topic) = self.topics.topic(name) else {
                continue;
            };

            let state = group.state_partitions.as_ref();
            let initialized = state.and_then(|state| state.initialized.get(&topic.id));
            let initializing = state
                .and_then(|state| state.initializing.get(&topic.id))
                .filter(|_| is_in_progress(&topic.id));
            let is_known = |partition: &i32| {
                [initialized, initializing]
                    .into_iter()
                    .flatten()
                    .any(|topic| topic.partitions.contains(partition))
            };
            let partitions: BTreeSet<i32> = topic
                .partitions
                .keys()
                .copied()
                .filter(|partition| !is_known(partition))
                .collect();

            if !partitions.is_empty() {
                added.insert(
                    topic.id,
                    InitTopic {
                        name: topic.name.clone(),
                        partitions,
                    },
                );
            }
        }

        if added.is_empty() {
            return None;
        }

        self.add_initializing(now, group, &added, effects);
        let partitions = added
            .iter()
            .flat_map(|(&id, topic)| {
                topic
                    .partitions
                    .iter()
                    .map(move |&partition| (id, partition, group.first_start_offset(id, partition)))
            })
            .collect();

        Some(StateInitialization {
            group_id: group_id.to_owned(),
            state_epoch: group_epoch,
            partitions,
        })
    }

    /// Adds a record that marks the partitions in `added` as initializing.
    pub(super) fn add_initializing(
        &mut self,
        now: Now,
        group: &ShareGroup,
        added: &PartitionsByTopic,
        effects: &mut Effects,
    ) {
        if added.is_empty() {
            return;
        }

        let group_id = group.group_id();
        let mut state = group.state_partitions.clone().unwrap_or_default();
        state.initializing = merge_partitions(state.initializing, added);
        state
            .deleting
            .retain(|id| !state.initializing.contains_key(id));
        effects
            .records
            .push(self.state_partitions_record(group_id, &state));

        let started_ms = self
            .share_initializing
            .entry(group_id.to_owned())
            .or_default();
        started_ms.extend(added.keys().map(|&id| (id, now.monotonic_ms)));
    }

    /// Notes that the share coordinator has initialized these partitions.
    pub fn share_state_initialized(
        &mut self,
        group_id: &str,
        partitions: &TopicPartitions,
    ) -> Effects {
        let Ok(group) = self.share_group(group_id) else {
            return Effects::default();
        };
        if partitions.is_empty() {
            return Effects::default();
        }

        let added: PartitionsByTopic = partitions
            .iter()
            .map(|(&id, partitions)| {
                let topic = InitTopic {
                    name: self.topic_name(id),
                    partitions: partitions.clone(),
                };
                (id, topic)
            })
            .collect::<BTreeMap<_, _>>();

        let mut state = group.state_partitions.clone().unwrap_or_default();
        state.initialized = merge_partitions(state.initialized, &added);
        state.initializing = subtract_partitions(&state.initializing, partitions);
        self.state_partitions_effects(group_id, &state)
    }

    /// Records that initializing these share partitions failed. The next heartbeat retries.
    pub fn share_state_not_initialized(
        &mut self,
        group_id: &str,
        partitions: &TopicPartitions,
    ) -> Effects {
        let Some(state) = self
            .share_group(group_id)
            .ok()
            .and_then(|group| group.state_partitions.as_ref())
        else {
            return Effects::default();
        };
        if state.initializing.is_empty() || partitions.is_empty() {
            return Effects::default();
        }

        let state = StatePartitions {
            initializing: subtract_partitions(&state.initializing, partitions),
            ..state.clone()
        };
        self.state_partitions_effects(group_id, &state)
    }

    /// Returns the share state to delete before deleting the group, or `None` if the group has no
    /// share state or is not a share group.
    pub fn begin_share_group_deletion(
        &mut self,
        group_id: &str,
    ) -> Result<(Option<StateDeletion>, Effects), ErrorCode> {
        let Ok(group) = self.share_group(group_id) else {
            return Ok((None, Effects::default()));
        };
        if !group.is_empty() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let Some(state) = &group.state_partitions else {
            return Ok((None, Effects::default()));
        };

        let mut partitions = TopicPartitions::new();
        for (&id, topic) in state.initialized.iter().chain(&state.initializing) {
            partitions.entry(id).or_default().extend(&topic.partitions);
        }

        // Resume interrupted deletions. The share coordinator cleans up deleted topics itself.
        for &id in &state.deleting {
            if let Some(topic) = self.topics.topic_by_id(id) {
                partitions
                    .entry(id)
                    .or_default()
                    .extend(topic.partitions.keys());
            }
        }

        let state = StatePartitions {
            deleting: partitions.keys().copied().collect(),
            ..StatePartitions::default()
        };
        let effects = self.state_partitions_effects(group_id, &state);
        let deletion = (!partitions.is_empty()).then(|| StateDeletion {
            group_id: group_id.to_owned(),
            partitions,
        });
        Ok((deletion, effects))
    }

    /// Returns records that remove the share partitions of deleted topics from all groups.
    pub(in crate::group) fn forget_share_partitions(
        &self,
        deleted: &BTreeSet<Uuid>,
    ) -> Vec<GroupRecord> {
        let mut records = Vec::new();
        for group in self.groups() {
            let Group::Share(group) = group else { continue };
            let Some(state) = &group.state_partitions else {
                continue;
            };

            let mut remaining = state.clone();
            remaining.initializing.retain(|id, _| !deleted.contains(id));
            remaining.initialized.retain(|id, _| !deleted.contains(id));
            remaining.deleting.retain(|id| !deleted.contains(id));
            if remaining != *state {
                records.push(self.state_partitions_record(group.group_id(), &remaining));
            }
        }
        records
    }
}
