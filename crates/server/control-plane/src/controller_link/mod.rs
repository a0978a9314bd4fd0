//! What connects a broker with the active controller, wherever that runs.
//!
//! | File | Holds |
//! |---|---|
//! | [`link`] | requests to the active controller in another process |
//! | [`envelope`] | the form in which a client's request is passed on |
//! | [`lifecycle`] | a broker's registration, heartbeats and shutdown |
//! | [`news`] | what a broker reports at once |
//! | [`controller_registration`] | the same of a controller |
//! | [`heartbeat_connections`] | the controller's view: which brokers are connected |
//! | [`death_watch`] | how the controller notices that a broker's process has ended |

pub mod envelope;
pub mod heartbeat_connections;
pub mod lifecycle;
pub mod link;
pub mod news;
mod patience;

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;
