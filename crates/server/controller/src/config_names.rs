//! The names of the configs that several parts of the controller read.

pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(super) const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
pub(super) const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
pub(super) const LOG_REMOTE_STORAGE_ENABLE: &str = "log.remote.storage.enable";

/// The balancer's settings. Their order is that of a bitmask in the balancer's requests.
pub const BALANCER_CONFIGS: [&str; 9] = [
    "balancer.mode",
    "balancer.paused",
    "balancer.broker.failure.ms",
    "balancer.skew.ms",
    "balancer.disk.max.percent",
    "balancer.throttle.bytes.per.second",
    "balancer.max.moves",
    "balancer.exclude.topics",
    "balancer.delete.strays",
];
