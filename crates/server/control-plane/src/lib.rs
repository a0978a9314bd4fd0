//! The control plane of a node: its [`config`], the metadata [`quorum`] that runs the controller,
//! the broker's channel to the active controller, and the security settings of its listeners.
//!
//! No produced or fetched record passes through this crate, so it is optimized for size.

pub mod authentication;
pub mod backup_state;
pub mod balancing;
pub mod config;
pub mod controller_link;
pub mod loggers;
pub mod quorum;
pub mod schema_validation;
