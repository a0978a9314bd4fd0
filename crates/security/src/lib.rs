//! Encryption, identity and access rules, for brokers and clients alike.
//!
//! Programs use this crate as `ottla::security`.
//!
//! Invariant: no error, log line or `Debug` output contains a password, a key or a token.

pub mod acl;
mod ber;
pub mod certificates;
pub mod principal;
mod provider;
pub mod secret;
pub mod security_protocol;
pub mod settings;
pub mod stores;
pub mod tls;
pub mod x509;
