//! Disables tiering for a log (KIP-950). A leader whose log is all local stops at once. Other
//! replicas *drain*: they stay tiered, without uploads or local retention, until they have
//! backfilled the records that the partition keeps. Meanwhile those are served from remote storage.
//!
//! Differs: in Kafka each replica keeps only its local segments, so an election can lose records.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::internal::tier::TierConfig;
use ottla_log::storage::log::Log;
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

/// The state of a draining replica.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct Drain {
    /// The leader epoch in which tiering was disabled, if this replica was the leader.
    pub led_in_epoch: Option<i32>,
    /// Why the backfill keeps failing.
    pub problem: Option<String>,
    is_done: bool,
}

impl Replicas {
    #[doc(hidden)]
    pub fn drain(&self, name: &TopicPartition) -> Option<Drain> {
        self.tiers.state().draining.get(name).cloned()
    }

    #[doc(hidden)]
    pub fn is_draining(&self, name: &TopicPartition) -> bool {
        self.tiers.state().draining.contains_key(name)
    }

    /// Applies the topic's tiering `config` to a log, or starts draining it.
    pub(super) fn switch_tiering(
        &self,
        log: &Log,
        config: Option<TierConfig>,
        has_followers: bool,
        led_in_epoch: Option<i32>,
    ) {
        let (name, Some(remote)) = (log.topic_partition(), self.tiers.remote.get()) else {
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
        let is_shortened = was_tiered && log.local_log_start_offset() > 0;
        let has_changed = {
            let mut state = self.tiers.state();
            let known = state.draining.remove(name);
            let has_drained = known.is_some();
            let drain = known.unwrap_or(Drain {
                led_in_epoch,
                ..Drain::default()
            });
            let drains = may_drain && !drain.is_done;
            if drains {
                state.draining.insert(name.clone(), drain);
            }

            if drains || is_shortened {
                state.switched_off.insert(name.clone(), (0, 0));
            }

            drains != has_drained
        };

        self.set_tier_config(log, config);
        if has_changed {
            remote.wake(name);
        }
    }

    /// Retries `backfill` for partitions whose tiering was disabled. Called about once a second.
    #[doc(hidden)]
    pub fn backfill_with(&self, backfill: impl Fn(&Arc<Partition>) -> Result<(), String>) {
        if !self.loaded.load(Ordering::SeqCst) {
            return;
        }

        let now_ms = self.host.clock.monotonic_ms();
        let due: Vec<_> = self
            .tiers
            .state()
            .switched_off
            .extract_if(.., |_, (due_ms, _)| *due_ms <= now_ms)
            .collect();

        for (name, (_, tries)) in due {
            let Ok(partition) = self.partition(&name.topic, name.partition) else {
                self.tiers.state().draining.remove(&name);
                continue;
            };

            let outcome = backfill(&partition);
            let drains = self.is_draining(&name);
            let Err(problem) = outcome else {
                // A concurrent config change schedules another check.
                let mut state = self.tiers.state();
                if drains && !state.switched_off.contains_key(&name) {
                    state
                        .draining
                        .entry(name.clone())
                        .and_modify(|drain| drain.is_done = true);
                    drop(state);
                    self.host.defer_partition(&name);
                }
                continue;
            };

            match tries % 4 {
                3 if drains => {
                    let problem = format!(
                        "this replica stays tiered until its disk has the partition's oldest \
                         records: {problem}"
                    );
                    warn!("{name}: {problem}");
                    self.tiers
                        .state()
                        .draining
                        .entry(name.clone())
                        .and_modify(|drain| drain.problem = Some(problem));
                }
                3 => warn!(
                    "{name}: this replica may lack its leader's oldest records, which are lost if \
                     it is elected: {problem}"
                ),
                _ => {}
            }

            // Deleting remote objects waits for a draining replica, so keep its backoff short.
            let due_ms = self.host.clock.monotonic_ms()
                + (1000 << (tries / 4).min(if drains { 4 } else { 10 }));
            self.tiers
                .state()
                .switched_off
                .entry(name)
                .or_insert((due_ms, tries + 1));
        }
    }
}
