//! Binds the ports of a node's listeners, and rebinds them when the configs change.
//! [`ottla_data_plane::net`] serves their connections.

pub(crate) mod acceptors;
pub(crate) mod endpoints;
pub(crate) mod host_name;
pub(crate) mod ports;
