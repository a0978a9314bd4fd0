//! Dead letter queues of share groups (KIP-1191). Source: `ShareGroupDLQStateManager`.
//!
//! A record that is rejected or exceeds the delivery limit becomes *archiving*. The [`writer`]
//! appends a dead-letter record to the group's [`queue`], then archives the original. Both states
//! are persisted, so the next leader continues, and may write a duplicate.
//!
//! Invariant: while the group has a dead letter queue, an archiving record is archived only after
//! the ISR has its dead-letter record. Differs: Kafka archives it also if the queue fails.
//!
//! This file holds the per-group dead letter configs and counters.

mod letter;
mod queue;
pub mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_service::exposition::{Exposition, Labels};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;

/// The maximum concurrent writes per group, so that one slow queue cannot take all permits.
const MAX_WRITES_PER_GROUP: usize = 4;

/// Returns whether the group has a dead letter queue enabled.
pub(super) fn is_enabled(image: &MetadataImage, group: &ConfigResource) -> bool {
    queue_name(image, group).is_some() && image.features.level("share.version") >= 2
}

fn queue_name<'a>(image: &'a MetadataImage, group: &ConfigResource) -> Option<&'a str> {
    image
        .configs
        .value(group, "errors.deadletterqueue.topic.name")
        .map(str::trim)
        .filter(|name| !name.is_empty())
}

fn is_config_true(image: &MetadataImage, resource: &ConfigResource, name: &str) -> bool {
    image
        .configs
        .value(resource, name)
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// A group's dead-letter write permits and counters on this broker.
struct GroupDlqState {
    permits: Semaphore,
    records: AtomicU64,
    uncopied_records: AtomicU64,
    requests: AtomicU64,
    failed_requests: AtomicU64,
}

/// The state of each group that has a dead letter queue and has used it on this broker.
#[derive(Default)]
pub(super) struct GroupDlqStates(Mutex<BTreeMap<String, Arc<GroupDlqState>>>);

impl GroupDlqStates {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<GroupDlqState>>> {
        self.0.lock()
    }

    fn of(&self, group_id: &str) -> Arc<GroupDlqState> {
        Arc::clone(self.lock().entry(group_id.to_owned()).or_insert_with(|| {
            let [records, uncopied_records, requests, failed_requests] = [0; 4].map(AtomicU64::new);
            Arc::new(GroupDlqState {
                permits: Semaphore::new(MAX_WRITES_PER_GROUP),
                records,
                uncopied_records,
                requests,
                failed_requests,
            })
        }))
    }

    /// Drops groups without a queue, and logs queues that `share.version` disables. ottla's
    /// controller rejects those, but Kafka's does not, and an operator may downgrade the feature
    /// later.
    pub(super) fn publish(&self, delta: &MetadataDelta, image: &MetadataImage) {
        let check = |group: &ConfigResource| match queue_name(image, group) {
            None => drop(self.lock().remove(&group.name)),
            Some(_) if is_enabled(image, group) => {}
            Some(queue) => tracing::error!(
                "share group {} discards the records that it cannot deliver, because its dead \
                 letter queue {queue} needs share.version 2; run kafka-features upgrade --feature \
                 share.version=2",
                group.name
            ),
        };

        let is_group = |resource: &&ConfigResource| resource.type_ == ConfigResourceType::Group;
        let changed = delta.changed_configs();
        changed.iter().filter(is_group).for_each(check);

        if delta.features_changed() {
            image
                .configs
                .iter()
                .map(|(resource, _)| resource)
                .filter(is_group)
                .filter(|group| !changed.contains(*group))
                .for_each(check);
        }
    }

    /// Writes the metrics. `waiting` has the number of archiving records of each group.
    pub(super) fn metrics(&self, out: &mut Exposition, waiting: &BTreeMap<String, i64>) {
        let groups = self.lock().clone();
        if groups.is_empty() {
            return;
        }

        let each = |counter: fn(&GroupDlqState) -> &AtomicU64| {
            groups.iter().map(move |(id, group)| {
                (
                    Labels::one("group", id),
                    counter(group).load(Ordering::Relaxed) as f64,
                )
            })
        };

        let help = "Records that were written to a share group's dead letter queue.";
        out.counter(
            "kafka_server_sharegroupmetrics_deadletterqueuerecordcount",
            help,
            each(|group| &group.records),
        );

        let help = "Batches that were sent to a share group's dead letter queue.";
        out.counter(
            "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests",
            help,
            each(|group| &group.requests),
        );

        let help = "Batches that a share group's dead letter queue did not acknowledge.";
        out.counter(
            "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests",
            help,
            each(|group| &group.failed_requests),
        );

        let help = "Dead letters that lack the copy of their record.";
        out.counter(
            "ottla_share_dead_letters_uncopied",
            help,
            each(|group| &group.uncopied_records),
        );

        let waiting = groups.keys().map(|id| {
            (
                Labels::one("group", id),
                waiting.get(id).copied().unwrap_or(0) as f64,
            )
        });
        out.gauge(
            "ottla_share_dead_letters_waiting",
            "Records that wait for a share group's dead letter queue.",
            waiting,
        );
    }
}
