//! TLS, SASL authentication and ACL authorization, for brokers and clients.
//!
//! | Question | Modules |
//! |---|---|
//! | How bytes are encrypted | [`transport`] runs what [`tls`] configures, with keys from [`stores`] |
//! | Whose certificate it is | [`x509`]; [`certificates`] makes new ones |
//! | Who logs in | [`sasl`], with [`jaas`], [`oauth`] and [`delegation_token`] |
//! | Where a client's secret comes from | its properties, a `command`, an issuer over `http`, or `aws` |
//! | What a [`principal`] may do | [`acl`] |
//!
//! All modules read Kafka's properties through [`settings`].
//!
//! Invariant: no error, log line or `Debug` output contains a password, a key or a token.

pub mod acl;
pub mod aws;
mod ber;
pub mod certificates;
pub mod command;
pub mod delegation_token;
pub mod environment;
pub mod http;
pub mod jaas;
mod java_class;
mod java_properties;
pub mod librdkafka;
pub mod network;
pub mod oauth;
pub mod os_random;
mod percent;
pub mod principal;
mod provider;
mod quote;
pub mod renewal;
pub mod sasl;
pub mod secret;
pub mod security_protocol;
pub mod settings;
pub mod stores;
pub mod stream;
pub mod text_file;
pub mod tls;
pub mod transport;
pub mod x509;

pub use command::runner::allow_commands;
