//! Disables tiering for a log (KIP-950). A leader whose log is all local stops at once. Other
//! replicas *drain*: they stay tiered, without uploads or local retention, until they have
//! backfilled the records that the partition keeps. Meanwhile those are served from remote storage.
//!
//! Differs: in Kafka each replica keeps only its local segments, so an election can lose records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::storage::log::Log;
use ottla_log::storage::log::tier::TierConfig;
use ottla_wire::common::topic_partition::TopicPartition;
use tracing::warn;

use super::Replicas;
use crate::partition::Partition;
use crate::tier::may_be_switched_off;

pub(super) const DRAINING: TierConfig = TierConfig {
    local_retention_ms: -1,
    local_retention_bytes: -1,
    copy_disable: true,
    copy_lag_ms: 0,
    copy_lag_bytes: -1,
    upload_interval_ms: -1,
    skips_uploaded: false,
};

/// The next attempt of a background task for one log. The default is due at once.
#[derive(Default)]
pub(super) struct Retry {
    pub(super) due_ms: u64,
    pub(super) failures: u32,
}

/// Returns the pause before a [`Retry`]: a second, doubled after every four failures.
pub(super) fn retry_backoff_ms(earlier_failures: u32, max_doublings: u32) -> u64 {
    1000 << (earlier_failures / 4).min(max_doublings)
}

/// The state of a draining replica.
#[derive(Clone, Default)]
pub struct Drain {
    /// The leader epoch in which tiering was disabled, if this replica was the leader.
    pub led_in_epoch: Option<i32>,
    /// Why the backfill keeps failing.
    pub problem: Option<String>,
    /// Whether the backfill has finished.
    is_done: bool,
}

impl Replicas {
    pub fn drain(&self, name: &TopicPartition) -> Option<Drain> {
        self.tiers.state().draining.get(name).cloned()
    }

    pub fn is_draining(&self, name: &TopicPartition) -> bool {
        self.tiers.state().draining.contains_key(name)
    }

    /// Applies the topic's tiering `config` to a log, or starts draining it. `led_in_epoch` is set
    /// if this broker leads both before and after the change.
    pub(super) fn switch_tiering(
        &self,
        log: &Log,
        config: Option<TierConfig>,
        has_followers: bool,
        led_in_epoch: Option<i32>,
    ) {
        let name = log.topic_partition();
        let Some(remote) = self.tiers.remote.get() else {
            return self.set_tier_config(log, config);
        };

        let is_off = config.is_none()
            && (log.was_tiered()
                || (has_followers && may_be_switched_off(&self.host.image(), &name.topic)));

        // Even a fully local follower may be about to be rebuilt from remote storage.
        let may_follow = has_followers && led_in_epoch.is_none();
        let may_drain = is_off && (log.relies_on_store() || (may_follow && log.is_tiered()));

        // Apache Kafka's logs have no tiering marker. The only hint is a log start below the local
        // start, which a stale checkpoint can also cause.
        let was_tiered = is_off || (config.is_none() && has_followers && log.relies_on_store());
        let may_need_backfill = was_tiered && log.local_log_start_offset() > 0;

        let has_changed = {
            let mut state = self.tiers.state();
            let known = state.draining.remove(name);
            let was_draining = known.is_some();
            let drain = known.unwrap_or(Drain {
                led_in_epoch,
                ..Drain::default()
            });
            let is_draining = may_drain && !drain.is_done;
            if is_draining {
                state.draining.insert(name.clone(), drain);
            }

            if is_draining || may_need_backfill {
                state.switched_off.insert(name.clone(), Retry::default());
            }

            is_draining != was_draining
        };

        self.set_tier_config(log, config);
        if has_changed {
            remote.wake(name);
        }
    }

    /// Retries `backfill` for partitions whose tiering was disabled. Called about once a second.
    pub fn backfill_with(&self, backfill: impl Fn(&Arc<Partition>) -> Result<(), String>) {
        if !self.loaded.load(Ordering::SeqCst) {
            return;
        }

        let now_ms = self.host.clock.monotonic_ms();
        let due: Vec<_> = self
            .tiers
            .state()
            .switched_off
            .extract_if(.., |_, retry| retry.due_ms <= now_ms)
            .collect();

        for (name, retry) in due {
            let Ok(partition) = self.partition(&name.topic, name.partition) else {
                self.tiers.state().draining.remove(&name);
                continue;
            };

            match backfill(&partition) {
                Ok(()) => self.finish_draining(&name),
                Err(problem) => self.retry_backfill(name, retry.failures, &problem),
            }
        }
    }

    /// Lets a draining replica that has been backfilled disable tiering.
    fn finish_draining(&self, name: &TopicPartition) {
        let is_draining = self.is_draining(name);
        let mut state = self.tiers.state();
        // A concurrent config change schedules another check.
        if !is_draining || state.switched_off.contains_key(name) {
            return;
        }

        if let Some(drain) = state.draining.get_mut(name) {
            drain.is_done = true;
        }
        drop(state);

        // Catching up applies the partition's configs again, which ends the drain.
        self.host.defer_partition(name);
    }

    /// Schedules another backfill after a failure, and warns of every fourth one.
    fn retry_backfill(&self, name: TopicPartition, earlier_failures: u32, problem: &str) {
        let is_draining = self.is_draining(&name);
        let failures = earlier_failures + 1;
        let should_warn = failures.is_multiple_of(4);
        if should_warn && is_draining {
            let problem = format!(
                "this replica stays tiered until its disk has the partition's oldest records: \
                 {problem}"
            );
            warn!("{name}: {problem}");
            if let Some(drain) = self.tiers.state().draining.get_mut(&name) {
                drain.problem = Some(problem);
            }
        } else if should_warn {
            warn!(
                "{name}: this replica may lack its leader's oldest records, which are lost if it \
                 is elected: {problem}"
            );
        }

        // Deleting remote objects waits for a draining replica, so keep its backoff short.
        let max_doublings = if is_draining { 4 } else { 10 };
        let due_ms =
            self.host.clock.monotonic_ms() + retry_backoff_ms(earlier_failures, max_doublings);
        self.tiers
            .state()
            .switched_off
            .entry(name)
            .or_insert(Retry { due_ms, failures });
    }
}
