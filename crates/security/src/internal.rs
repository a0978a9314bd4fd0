//! What ottla's other crates need from this one. It is not part of the API, and may change in any
//! release.

use crate::tls::{CertificateInfo, ClientTls};
use crate::transport::TlsStream;

/// Returns the certificates on which a client's connection depends. Their `store` is `peer` for the
/// server's chain, `truststore` for the authority above it, and `keystore` for the client's own.
pub fn certificates(stream: &TlsStream, tls: &ClientTls) -> Vec<CertificateInfo> {
    tls.certificates(stream.peer_certificates())
}
