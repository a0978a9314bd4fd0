//! Coordinator internals used by the broker. Not public API; may change in any release.

pub use crate::group::committed::{describe_group, list_groups};
pub use crate::group::expiry::TopicRetention;
pub use crate::group::streams::describe::{describe_streams_group, update_topology_description};
pub use crate::group::streams::settings::StreamsSettings;
pub use crate::runtime::reads::View;
pub use crate::transaction::confirmation::confirm_leadership_on_error;
pub use crate::transaction::lost_state::{LossCheck, PartitionProducer};
