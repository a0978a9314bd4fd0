//! Turns the bytes that arrive at a node's ports into whole requests, and sends the responses.
//!
//! [`endpoints`] opens the ports, [`acceptors`] opens and closes them when the configs change,
//! [`listener`] accepts connections within their limits, [`connection`] serves one connection, and
//! [`socket`] reads its requests and has [`sending`] write its responses. On a secured listener,
//! [`handshake`] and [`login`] come before the first request.

pub mod connection;
pub mod follower_connections;
mod handshake;
pub mod listener;
mod login;
pub(crate) mod open_connections;
pub mod request_memory;
mod sending;
pub(crate) mod socket;
