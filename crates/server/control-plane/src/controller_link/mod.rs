//! A broker's channel to the active controller, whether local or remote.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`link`] | requests to a remote active controller |
//! | [`envelope`] | forwarding of client requests |
//! | [`lifecycle`] | a broker's registration, heartbeats and shutdown |
//! | `recovery_heartbeats` | a broker's sign of life while it loads its logs |
//! | [`heartbeat_trigger`] | state changes that trigger an immediate heartbeat |
//! | [`heartbeat_connections`] | the controller's view of which brokers are connected |

mod brief_wait;
pub mod envelope;
pub mod heartbeat_connections;
pub mod heartbeat_trigger;
pub mod lifecycle;
pub mod link;
pub(crate) mod recovery_heartbeats;

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;
