//! The crypto provider for TLS.

use std::sync::LazyLock;

use rustls::crypto::CryptoProvider;

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, and neither has Kafka"
)]
pub(crate) static PROVIDER: LazyLock<CryptoProvider> =
    LazyLock::new(rustls::crypto::ring::default_provider);
