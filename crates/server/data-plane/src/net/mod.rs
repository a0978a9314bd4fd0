//! The network layer: reads request frames from client connections and writes the responses.
//!
//! [`listener`] accepts connections, [`connection`] serves one, [`socket`] reads its requests and
//! [`sending`] writes its responses. On a secured listener, [`handshake`] and [`login`] run first.
//! Ports are opened and closed by `ottla-node`.

pub mod connection;
pub mod follower_connections;
mod handshake;
pub mod listener;
mod login;
pub(crate) mod open_connections;
pub mod request_memory;
mod sending;
pub(crate) mod socket;
pub mod user_connections;
