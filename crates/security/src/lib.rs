//! Encryption, identity and access rules, for brokers and clients alike.
//!
//! Programs use this crate as `ottla::security`.
//!
//! Invariant: no error, log line or `Debug` output contains a password, a key or a token.

pub mod acl;
pub mod principal;
pub mod secret;
pub mod security_protocol;
pub mod settings;
