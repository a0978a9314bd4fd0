//! Broker state shared by all partitions: identity, metadata, throttles and pending ISR changes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::Notify;

use super::counters::Counters;
use super::damage::Repairs;
use super::throttle::{Side, Throttle};

/// The broker-wide state shared by all local partitions.
pub struct Host {
    pub broker_id: i32,
    pub clock: Arc<dyn Clock>,
    /// `replica.lag.time.max.ms`.
    pub max_lag_ms: u64,
    /// The replication quota for data sent to followers.
    pub leader_throttle: Throttle,
    /// The replication quota for data fetched from leaders.
    pub follower_throttle: Throttle,
    pub counters: Counters,
    pub repairs: Repairs,
    /// Set while this broker cannot store new metadata, and others have taken over.
    pub has_stale_metadata: AtomicBool,
    image: RwLock<Arc<MetadataImage>>,
    /// The incarnation id that the broker registration must have. Unset if none is required.
    incarnation_id: OnceLock<Uuid>,
    is_registered: AtomicBool,
    broker_epoch: AtomicI64,
    isr_changes: Mutex<BTreeSet<TopicPartition>>,
    isr_changes_wanted: Notify,
    /// Set if some partition may be missing its log.
    lacks_log: AtomicBool,
    deferred: Mutex<BTreeSet<TopicPartition>>,
    wanted_uploads: Mutex<BTreeSet<TopicPartition>>,
}

impl Host {
    pub fn new(broker_id: i32, clock: Arc<dyn Clock>, max_lag_ms: u64) -> Host {
        Host {
            broker_id,
            clock,
            max_lag_ms,
            leader_throttle: Throttle::new(Side::Leader),
            follower_throttle: Throttle::new(Side::Follower),
            counters: Counters::default(),
            repairs: Repairs::default(),
            has_stale_metadata: AtomicBool::new(false),
            image: RwLock::default(),
            incarnation_id: OnceLock::new(),
            is_registered: AtomicBool::new(true),
            broker_epoch: AtomicI64::new(-1),
            isr_changes: Mutex::default(),
            isr_changes_wanted: Notify::new(),
            lacks_log: AtomicBool::new(false),
            deferred: Mutex::default(),
            wanted_uploads: Mutex::default(),
        }
    }

    /// Returns the partitions whose work was deferred because their disk stalled.
    pub(super) fn deferred(&self) -> MutexGuard<'_, BTreeSet<TopicPartition>> {
        self.deferred.lock()
    }

    /// Defers a partition's work until its disk responds or has failed.
    pub(super) fn defer_partition(&self, topic_partition: &TopicPartition) {
        self.deferred().insert(topic_partition.clone());
    }

    /// Requests an upload of the active segment, so that a new follower need not replicate it.
    pub(super) fn request_upload(&self, topic_partition: &TopicPartition) {
        self.wanted_uploads.lock().insert(topic_partition.clone());
    }

    pub(super) fn take_upload_requests(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.wanted_uploads.lock())
    }

    /// Returns the latest metadata image, which may not have been applied to all partitions yet.
    pub fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.read())
    }

    /// Allows leading and following only while the metadata has a registration with this
    /// incarnation id. Stale metadata from before a restart may still list this broker as leader;
    /// after losing records it would then rewrite offsets in the same leader epoch, undetected by
    /// followers. The check also excludes metadata for another process with the same broker id.
    pub fn await_registration(&self, incarnation_id: Uuid) {
        if self.incarnation_id.set(incarnation_id).is_ok() {
            self.is_registered.store(false, Ordering::Release);
        }
    }

    /// Returns whether this process is the registered one, and so may lead and follow partitions.
    pub fn is_registered(&self) -> bool {
        self.is_registered.load(Ordering::Acquire)
    }

    /// Returns the broker epoch of this process's own last registration (KIP-903).
    pub(crate) fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::Acquire)
    }

    /// Stores the metadata image. Returns whether [`Host::is_registered`] changed.
    pub(crate) fn set_image(&self, image: &Arc<MetadataImage>) -> bool {
        self.leader_throttle.update(image, self.broker_id);
        self.follower_throttle.update(image, self.broker_id);
        *self.image.write() = Arc::clone(image);

        let incarnation_id = self.incarnation_id.get();
        let own = image
            .cluster
            .broker(self.broker_id)
            .filter(|broker| incarnation_id.is_none_or(|id| *id == broker.incarnation_id));
        if let Some(own) = own {
            self.broker_epoch.store(own.epoch, Ordering::Release);
        }

        let is_registered = own.is_some() || incarnation_id.is_none();
        let was_registered = self.is_registered.swap(is_registered, Ordering::AcqRel);
        was_registered != is_registered
    }

    /// Records that an already registered partition has no log.
    pub(super) fn note_missing_log(&self) {
        self.lacks_log.store(true, Ordering::Release);
    }

    /// Returns whether a missing log was noted since the last call.
    pub(super) fn take_missing_log(&self) -> bool {
        self.lacks_log.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn request_isr_change(&self, partition: &TopicPartition) {
        self.isr_changes.lock().insert(partition.clone());
        self.isr_changes_wanted.notify_one();
    }

    pub(crate) fn take_isr_changes(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.isr_changes.lock())
    }

    pub(crate) async fn wait_for_isr_change(&self) {
        self.isr_changes_wanted.notified().await;
    }
}
