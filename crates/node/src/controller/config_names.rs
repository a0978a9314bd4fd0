//! The names of the configs that several parts of the controller read.

pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(super) const TIERED: &str = "remote.storage.enable";
pub(super) const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
pub(super) const TIERS_NEW_TOPICS: &str = "log.remote.storage.enable";

/// The controller reads these as they are stored. A reference can have another value on each node, and
/// can change without a record, so an election that relied on it could lose records.
pub(crate) const READ_BY_CONTROLLER: [&str; 3] = [MIN_ISR, UNCLEAN_ELECTION, TIERS_NEW_TOPICS];

/// Returns whether a value is like `${env:NAME}`.
pub(crate) fn is_reference(text: &str) -> bool {
    text.contains("${")
}
