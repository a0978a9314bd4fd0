//! The properties with which Confluent's servers set up their ports, TLS and logins.

pub mod access;
pub mod keys;
pub mod listeners;
pub mod securing;
