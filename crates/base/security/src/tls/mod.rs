//! Builds rustls configs from Kafka's `ssl.*` properties, and explains rustls errors.
//! Sources: `SslFactory`, `DefaultSslEngineFactory`.

mod client;
mod explain;
mod in_memory;
mod keys;
mod link;
mod material;
mod protocols;
mod server;
pub(crate) mod sources;
mod validation;
mod verifier;

pub use self::client::{ClientTls, server_name};
pub use self::in_memory::handshake_in_memory;
pub use self::link::{Link, Renewal};
pub use self::server::{CertificateInfo, ServerTls};
pub use self::sources::READABLE_KEY_WARNING;

#[cfg(test)]
mod tests;
