//! The herder's context, and the settings of a distributed worker.
//!
//! Source: `DistributedConfig`.
//!
//! Differs: `scheduled.rebalance.max.delay.ms` defaults to 0 instead of five minutes. Tasks start
//! in milliseconds, so moving one twice is cheaper than leaving it idle.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use ottla_client_core::GroupSettings;
use ottla_connect_core::config::WorkerConfig;

use super::group::protocol::Protocol;
use super::leader_client::LeaderClient;
use super::schedule::StartupConfigs;
use super::signing::RequestSigner;

/// The URL advertised by a worker with no REST listener, as in Java.
pub(crate) const NO_URL: &str = "NOTUSED";

pub(crate) type SetLogLevel = Arc<dyn Fn(&str, &str) + Send + Sync>;

pub(crate) struct HerderContext {
    /// The id shown in statuses, such as `host:8083`.
    pub(crate) worker_id: String,
    /// The URL that the worker advertises, such as `http://host:8083/`.
    pub(crate) url: String,
    /// If `None`, a follower is assigned no jobs that need to store task configs or fence tasks. If
    /// set, `worker_id` must be unique in the group.
    pub(crate) leader_client: Option<Arc<dyn LeaderClient>>,
    pub(crate) set_log_level: SetLogLevel,
    /// Configs from the startup files. Tasks with other configs wait for `Herder::withdraw`.
    pub(crate) announced: StartupConfigs,
}

pub(super) struct ClusterSettings {
    pub(super) group: GroupSettings,
    /// The newest protocol that this worker offers.
    pub(super) protocol: Protocol,
    pub(super) max_delay: Duration,
    pub(super) sync_timeout: Duration,
    pub(super) unsync_backoff: Duration,
    pub(super) signing: RequestSigner,
}

impl ClusterSettings {
    /// Returns whether this worker makes session keys as a leader, and rejects unsigned requests.
    ///
    /// Differs: Java goes by the group's protocol, so one older worker disables verification on
    /// all. Such a worker still signs its requests once the config topic has a key.
    pub(super) fn needs_signatures(&self) -> bool {
        self.protocol == Protocol::Sessioned
    }

    pub(super) fn new(config: &WorkerConfig) -> anyhow::Result<ClusterSettings> {
        let values = config.values();
        let heartbeat = values.millis("heartbeat.interval.ms");
        let session = values.millis("session.timeout.ms");
        ensure!(
            !heartbeat.is_zero() && heartbeat < session,
            "heartbeat.interval.ms must be above 0 and below session.timeout.ms"
        );

        let zero_unless_set = |key: &str| {
            if values.is_set(key) || config.like_kafka() {
                values.millis(key)
            } else {
                Duration::ZERO
            }
        };

        Ok(ClusterSettings {
            group: GroupSettings::new(
                values.string("group.id").to_owned(),
                heartbeat,
                session,
                values.millis("rebalance.timeout.ms"),
            ),
            protocol: Protocol::from_name(values.string("connect.protocol")),
            max_delay: zero_unless_set("scheduled.rebalance.max.delay.ms"),
            sync_timeout: values.millis("worker.sync.timeout.ms"),
            unsync_backoff: zero_unless_set("worker.unsync.backoff.ms"),
            signing: RequestSigner::new(values)?,
        })
    }
}
