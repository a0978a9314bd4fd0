//! Confluent-compatible REST server properties for listeners, TLS and authentication.

pub mod access;
pub mod keys;
pub mod listeners;
pub mod securing;
