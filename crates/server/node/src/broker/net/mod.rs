//! Turns the bytes that arrive at a node's ports into whole requests, and sends the responses.
//!
//! [`endpoints`] opens the ports, [`acceptors`] opens and closes them when the configs change,
//! [`listener`] accepts connections within their limits, [`connection`] serves one connection, and
//! [`socket`] reads its requests and has [`sending`] write its responses. On a secured listener,
//! [`handshake`] and [`login`] come before the first request.

pub(crate) mod acceptors;
pub(crate) mod complaints;
pub(crate) mod connection;
pub(crate) mod endpoints;
pub(crate) mod follower_connections;
mod handshake;
pub(crate) mod host_name;
pub(crate) mod listener;
mod login;
pub(crate) mod open_connections;
pub(crate) mod ports;
pub(crate) mod request_memory;
mod sending;
pub(crate) mod socket;
