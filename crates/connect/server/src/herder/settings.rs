//! What a herder is given: by the program around it, and by the keys of a distributed worker.
//!
//! Source: `DistributedConfig`.
//!
//! Differs: `scheduled.rebalance.max.delay.ms` is 0 by default, where Java has five minutes. A task
//! starts here in milliseconds, so moving it twice costs less than having it stand still.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use ottla_client::internal::GroupSettings;
use ottla_connect_core::config::WorkerConfig;

use super::group::protocol::Protocol;
use super::leader_client::LeaderClient;
use super::schedule::Announced;
use super::signing::Signing;

/// What a worker without a port advertises, as in Java.
pub(crate) const NO_URL: &str = "NOTUSED";

/// Sets the level of a logger in this process.
pub(crate) type SetLogLevel = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// What a herder needs from the program around it.
pub(crate) struct Surroundings {
    /// What statuses call the worker, such as `host:8083`.
    pub(crate) worker_id: String,
    /// The URL that the worker advertises, such as `http://host:8083/`.
    pub(crate) url: String,
    /// Without one, a follower cannot store task configs or fence tasks, so it gets no such work.
    /// With one, no other worker of the group may have the same `worker_id`.
    pub(crate) leader_client: Option<Arc<dyn LeaderClient>>,
    pub(crate) set_log_level: SetLogLevel,
    /// Tasks that have other configs wait until the program calls `Herder::withdraw`.
    pub(crate) announced: Announced,
}

pub(super) struct ClusterSettings {
    pub(super) group: GroupSettings,
    /// The best that this worker offers.
    pub(super) protocol: Protocol,
    pub(super) max_delay: Duration,
    pub(super) sync_timeout: Duration,
    pub(super) unsync_backoff: Duration,
    pub(super) signing: Signing,
}

impl ClusterSettings {
    /// Returns whether this worker makes session keys as a leader, and refuses unsigned requests.
    ///
    /// Differs: Java asks the protocol of the group, so one worker with an older one opens the ports
    /// of all. That worker signs all the same, as soon as the config topic has a key.
    pub(super) fn needs_signatures(&self) -> bool {
        self.protocol == Protocol::Sessioned
    }

    pub(super) fn new(config: &WorkerConfig) -> anyhow::Result<ClusterSettings> {
        let values = config.values();
        let (heartbeat, session) = (values.millis("heartbeat.interval.ms"), values.millis("session.timeout.ms"));
        ensure!(!heartbeat.is_zero() && heartbeat < session, "heartbeat.interval.ms must be above 0 and below session.timeout.ms");
        let zero_unless_set = |key: &str| if values.is_set(key) || config.like_kafka() { values.millis(key) } else { Duration::ZERO };
        Ok(ClusterSettings {
            group: GroupSettings::new(values.string("group.id").to_owned(), heartbeat, session, values.millis("rebalance.timeout.ms")),
            protocol: Protocol::named(values.string("connect.protocol")),
            max_delay: zero_unless_set("scheduled.rebalance.max.delay.ms"),
            sync_timeout: values.millis("worker.sync.timeout.ms"),
            unsync_backoff: zero_unless_set("worker.unsync.backoff.ms"),
            signing: Signing::new(values)?,
        })
    }
}
