//! The settings with which a node of a cluster formats its own empty directories. Not in Kafka.

/// The id of the cluster. A node formats itself only if this is set.
pub const CLUSTER_ID: &str = "format.cluster.id";
/// The default of `--initial-controllers`.
pub const INITIAL_CONTROLLERS: &str = "format.initial.controllers";
/// The default values of `--add-scram`, separated by spaces.
pub const SCRAM_CREDENTIALS: &str = "format.scram.credentials";
