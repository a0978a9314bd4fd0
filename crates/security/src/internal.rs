//! What ottla's other crates need from this one. It is not part of the API, and may change in any
//! release.

use crate::jaas::LoginModule;
use crate::settings::SettingError;
use crate::tls::{CertificateInfo, ClientTls};
use crate::transport::TlsStream;

/// Returns the certificates on which a client's connection depends. Their `store` is `peer` for the
/// server's chain, `truststore` for the authority above it, and `keystore` for the client's own.
pub fn certificates(stream: &TlsStream, tls: &ClientTls) -> Vec<CertificateInfo> {
    tls.certificates(stream.peer_certificates())
}

/// Returns the modules of a section of the JAAS file that `KAFKA_OPTS` names. There are none if the
/// file or the section is missing.
pub fn jaas_section(name: &str) -> Result<Vec<LoginModule>, SettingError> {
    crate::jaas::section(name)
}

/// Reads a small text file in any encoding in which editors save one.
pub fn read_text(path: &std::path::Path) -> Result<String, String> {
    crate::text_file::read(path)
}
