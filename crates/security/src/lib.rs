//! Encryption, identity and access rules, for brokers and clients alike.
//!
//! Programs use this crate as `ottla::security`.
//!
//! Invariant: no error, log line or `Debug` output contains a password, a key or a token.

pub mod acl;
mod ber;
pub mod certificates;
pub mod delegation_token;
pub mod jaas;
mod java_class;
pub mod oauth;
mod os_random;
pub mod principal;
mod provider;
mod quote;
pub mod sasl;
pub mod secret;
pub mod security_protocol;
pub mod settings;
pub mod stores;
mod text_file;
pub mod tls;
pub mod transport;
pub mod x509;
