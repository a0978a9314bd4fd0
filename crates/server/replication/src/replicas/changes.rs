//! Applies a metadata image to partitions, and defers those on a stalled disk.
//!
//! Deferring looks like a lagging broker, which the protocol tolerates. Each change compares the
//! partition with the whole image, so the latest image covers all missed ones.
//!
//! Invariant: changes to a partition never run concurrently, unless one is stuck on a failed disk.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::is_any_stalled;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard};

use super::{Replicas, assigned_directory};
use crate::partition::Partition;
use crate::stall_bypass::{self, BypassableWork};

#[derive(Clone, Copy)]
pub(super) enum PartitionAction {
    /// Removes the partition if its topic is no longer in the metadata.
    Remove,
    /// Creates, updates or removes the partition to match its registration.
    Apply,
    /// Reapplies the partition's role, because the broker's registration changed.
    ReapplyRole,
    Configure,
    /// Creates the partition's log if it is missing.
    OpenLog,
}

/// The partitions that the published metadata has not been applied to yet.
#[derive(Default)]
pub(super) struct Backlog {
    /// The partitions whose deferred changes are being applied.
    due: BTreeSet<TopicPartition>,
    /// The partitions with stuck helper threads, and the number of those threads.
    stuck: BTreeMap<TopicPartition, usize>,
}

impl Replicas {
    /// Wraps `self` in an `Arc`, so that changes can run on helper threads and bypass a hung disk.
    pub fn shared(self) -> Arc<Replicas> {
        Arc::new_cyclic(|this| Replicas {
            this: Weak::clone(this),
            ..self
        })
    }

    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock()
    }

    /// Returns whether the published metadata may not have been applied to a partition yet.
    pub fn is_behind(&self, topic_partition: &TopicPartition) -> bool {
        let backlog = self.backlog();
        backlog.due.contains(topic_partition) || self.host.deferred().contains(topic_partition)
    }

    /// Applies the changes deferred because of a stalled disk. Called about once a second.
    pub fn catch_up(&self) {
        if self.host.deferred().is_empty() {
            return;
        }
        let Some(_changing) = self.changing.try_lock() else {
            return;
        };

        let image = self.image();
        let mut due = self.host.deferred().clone();
        due.retain(|name| !self.must_wait(name, &image));
        self.backlog().due.clone_from(&due);
        self.host.deferred().retain(|name| !due.contains(name));

        // Which changes a partition has missed is not recorded, so apply every kind.
        let mut changes = Vec::new();
        for action in [
            PartitionAction::Remove,
            PartitionAction::Apply,
            PartitionAction::ReapplyRole,
            PartitionAction::Configure,
        ] {
            changes.extend(due.iter().map(|name| (action, name.clone())));
        }
        self.change_all(&image, changes);
        self.backlog().due.clear();

        // An ISR change request or its response may have been deferred too.
        for name in &due {
            self.host.request_isr_change(name);
        }
    }

    /// Applies the deferred changes, and wakes the fetches that got no records during a stall.
    pub fn resume_after_stall(&self) {
        self.catch_up();
        self.partitions()
            .iter()
            .for_each(|partition| partition.wake_all());
    }

    /// Applies the changes in order. The caller must hold the `changing` lock.
    pub(super) fn change_all(
        &self,
        image: &Arc<MetadataImage>,
        changes: Vec<(PartitionAction, TopicPartition)>,
    ) {
        let context = ChangeContext {
            image: Arc::clone(image),
            configs: Mutex::default(),
        };
        let changed = match self.this.upgrade() {
            Some(replicas) => stall_bypass::run_all(ChangeWork { replicas, context }, changes),
            None => changes
                .iter()
                .map(|(change, name)| self.change(*change, name, &context))
                .collect(),
        };

        // Assign all at the end, because each new assignment interrupts a fetch in flight.
        self.assign_fetchers(changed.iter().flatten());
    }

    /// Applies one change. Returns the partition if it may need a different fetcher.
    fn change(
        &self,
        change: PartitionAction,
        name: &TopicPartition,
        context: &ChangeContext,
    ) -> Option<Arc<Partition>> {
        let image = &*context.image;
        if self.must_wait(name, image) {
            self.defer(name);
            return None;
        }

        let topic = image.topics.topic(&name.topic);
        let hosted = || self.partition(&name.topic, name.partition).ok();
        match change {
            PartitionAction::Remove => {
                let is_deleted = hosted().is_some_and(|partition| {
                    topic.is_none_or(|topic| topic.id != partition.topic_id())
                });
                if is_deleted {
                    self.remove(&name.topic, name.partition, None);
                }
                None
            }
            PartitionAction::Apply => {
                let topic = topic?;
                let registration = topic.partition(name.partition)?;
                self.apply(topic, name.partition, registration, image)
            }
            PartitionAction::ReapplyRole => {
                let partition = hosted()?;
                partition.update(&partition.registration());
                Some(partition)
            }
            PartitionAction::Configure => {
                let partition = hosted()?;
                let gained_or_lost_log = self.configure_tier(&partition, image);
                if let Ok(log) = partition.log() {
                    log.update_config(context.config(self, &partition));
                    partition.note_config_change();
                    self.register_group_commit(&partition);
                }
                gained_or_lost_log.then_some(partition)
            }
            PartitionAction::OpenLog => {
                let partition = hosted()?;
                let is_opened = self.open_missing_log(&partition, image);
                is_opened.then_some(partition)
            }
        }
    }

    /// Defers a partition's change. It stops acknowledging writes at once if another broker leads.
    fn defer(&self, name: &TopicPartition) {
        self.host.defer_partition(name);
        if let Ok(partition) = self.partition(&name.topic, name.partition)
            && partition.has_other_leader()
        {
            partition.set_deposed(true);
        }
    }

    /// Returns whether a partition's change must be deferred, because it could block on a disk or
    /// run concurrently with an earlier change.
    fn must_wait(&self, name: &TopicPartition, image: &MetadataImage) -> bool {
        let is_stalled = self.log_dirs.has_stalled_directory();
        if self.backlog().stuck.contains_key(name) {
            // Wait for the stuck helper thread, unless a disk has been marked failed after a hang.
            let has_failed_disk = || {
                self.log_dirs
                    .health_by_dir()
                    .iter()
                    .any(|(_, health)| health.is_offline_after_hang())
            };
            return is_stalled || !has_failed_disk();
        }

        if !is_any_stalled() {
            return false;
        }

        let assigned = || {
            image
                .topics
                .partition(&name.topic, name.partition)
                .and_then(|registration| assigned_directory(registration, self.host.broker_id))
        };

        // A partition in a directory that just failed is deferred until it is offline.
        self.partition(&name.topic, name.partition)
            .is_ok_and(|partition| partition.is_stalled())
            || self.log_dirs.would_stall(name, assigned())
    }
}

/// The state shared by all partition changes for one metadata image.
struct ChangeContext {
    image: Arc<MetadataImage>,
    /// Cached per topic, because throttled replica lists can have thousands of entries.
    configs: Mutex<HashMap<Uuid, Arc<LogConfig>>>,
}

impl ChangeContext {
    fn config(&self, replicas: &Replicas, partition: &Partition) -> Arc<LogConfig> {
        let mut configs = self.configs.lock();
        let new = || (replicas.log_configs)(&self.image, &partition.topic_partition().topic);
        Arc::clone(configs.entry(partition.topic_id()).or_insert_with(new))
    }
}

struct ChangeWork {
    replicas: Arc<Replicas>,
    context: ChangeContext,
}

impl BypassableWork for ChangeWork {
    type Item = (PartitionAction, TopicPartition);
    type Output = Option<Arc<Partition>>;

    fn run(&self, (change, name): &Self::Item) -> Self::Output {
        self.replicas.change(*change, name, &self.context)
    }

    fn abandon(&self, (_, name): &Self::Item) {
        *self
            .replicas
            .backlog()
            .stuck
            .entry(name.clone())
            .or_default() += 1;
        self.replicas.defer(name);
    }

    fn finish_abandoned(&self, (_, name): &Self::Item) {
        let mut backlog = self.replicas.backlog();
        if let Some(threads) = backlog.stuck.remove(name)
            && threads > 1
        {
            backlog.stuck.insert(name.clone(), threads - 1);
        }

        // The late change applied a possibly stale image, so apply the latest one.
        self.replicas.host.defer_partition(name);
    }
}
