//! The names of the configs that several parts of the controller read.

pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(super) const TIERED: &str = "remote.storage.enable";
