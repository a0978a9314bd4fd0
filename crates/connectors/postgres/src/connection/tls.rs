//! Implements PostgreSQL's `sslmode` and `SSLRequest` on top of ottla's TLS configuration.
//!
//! Differs: `allow` tries TLS first. Without `sslrootcert`, `verify-full` trusts the system's CAs.

use std::sync::Arc;
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::BytesMut;
use ottla_connect_api::{ConnectError, Result};
use ottla_security::secret::Secret;
use ottla_security::stream::Stream;
use ottla_security::tls::{ClientTls, server_name};
use ottla_security::transport::tls_error;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disable,
    #[default]
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl SslMode {
    pub(crate) const NAMES: &[&str] = &[
        "disable",
        "allow",
        "prefer",
        "require",
        "verify-ca",
        "verify-full",
    ];

    pub(crate) fn parse(name: &str) -> Option<SslMode> {
        use SslMode::{Disable, Prefer, Require, VerifyCa, VerifyFull};
        let index = SslMode::NAMES
            .iter()
            .position(|known| known.eq_ignore_ascii_case(name))?;
        Some([Disable, Prefer, Prefer, Require, VerifyCa, VerifyFull][index])
    }
}

/// `sslmode`, the paths `sslrootcert`, `sslcert` and `sslkey`, and `sslpassword`.
#[derive(Clone, Default)]
pub(crate) struct TlsOptions {
    pub(crate) mode: SslMode,
    pub(crate) root_certificate: Option<String>,
    pub(crate) certificate: Option<String>,
    pub(crate) key: Option<String>,
    pub(crate) key_password: Option<Secret>,
}

impl TlsOptions {
    /// Sends `SSLRequest`, and upgrades the socket to TLS as the mode and the server's answer
    /// allow.
    pub(super) async fn negotiate(
        &self,
        mut socket: impl Stream + 'static,
        host: &str,
    ) -> Result<Box<dyn Stream>> {
        if self.mode == SslMode::Disable {
            return Ok(Box::new(socket));
        }

        let mut request = BytesMut::new();
        postgres_protocol::message::frontend::ssl_request(&mut request);
        socket
            .write_all(&request)
            .await
            .map_err(ConnectError::retriable)?;

        match socket.read_u8().await.map_err(ConnectError::retriable)? {
            b'S' => {}
            b'N' if self.mode == SslMode::Prefer => return Ok(Box::new(socket)),
            b'N' => {
                return Err(ConnectError::config(
                    "the server has no TLS, which sslmode requires: set ssl=on there",
                ));
            }
            b'E' => {
                return Err(ConnectError::retriable(
                    "the server cannot take another connection now",
                ));
            }
            _ => {
                return Err(ConnectError::config(
                    "the server is not PostgreSQL: check the host and the port",
                ));
            }
        }

        let options = self.clone();
        let tls = tokio::task::spawn_blocking(move || options.read())
            .await
            .map_err(ConnectError::failed)??;
        let mut config = ClientConfig::clone(&tls.config());

        // As in libpq, a root certificate makes `require` check the chain.
        if self.mode == SslMode::Prefer
            || (self.mode == SslMode::Require && self.root_certificate.is_none())
        {
            let schemes = config
                .crypto_provider()
                .signature_verification_algorithms
                .supported_schemes();
            config
                .dangerous()
                .set_certificate_verifier(Arc::new(AcceptAnyCertificate(schemes)));
        }

        let name = server_name(host).map_err(ConnectError::config)?;
        let explain = |error: io::Error| match tls_error(&error) {
            Some(error) => ConnectError::config(with_postgres_keys(&tls.explain(error))),
            None => ConnectError::retriable(error),
        };
        Ok(Box::new(
            TlsConnector::from(Arc::new(config))
                .connect(name, socket)
                .await
                .map_err(explain)?,
        ))
    }

    fn read(&self) -> Result<ClientTls> {
        if self.mode == SslMode::VerifyCa && self.root_certificate.is_none() {
            // Trusting public CAs without a host name check would accept anyone's certificate.
            return Err(ConnectError::config(
                "sslmode verify-ca needs sslrootcert: set that, or use verify-full",
            ));
        }

        let converted = self.key.as_deref().and_then(der_key_as_pem);
        let properties = [
            (
                "ssl.ca.location",
                self.root_certificate
                    .as_deref()
                    .filter(|path| *path != "system"),
            ),
            ("ssl.certificate.location", self.certificate.as_deref()),
            (
                "ssl.key.location",
                self.key.as_deref().filter(|_| converted.is_none()),
            ),
            ("ssl.key.pem", converted.as_deref()),
            (
                "ssl.keystore.password",
                self.key_password.as_ref().map(Secret::expose),
            ),
            (
                "ssl.endpoint.identification.algorithm",
                Some(if self.mode == SslMode::VerifyFull {
                    "https"
                } else {
                    "none"
                }),
            ),
        ];

        let settings = properties
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect();
        ClientTls::new(&settings)
            .map_err(|error| ConnectError::config(with_postgres_keys(&error.0)))
    }
}

/// Converts a PKCS#8 DER key, as used by the JDBC driver, to PEM. Returns `None` for other files,
/// which the regular keystore loader then reads or rejects.
fn der_key_as_pem(path: &str) -> Option<String> {
    fs::metadata(path)
        .ok()
        .filter(|file| file.is_file() && file.len() < 1 << 16)?;
    let bytes = fs::read(path).ok()?;
    // 0x30 starts a DER sequence. A length byte above 0x80 counts the length bytes that follow.
    let [0x30, length, rest @ ..] = &bytes[..] else {
        return None;
    };
    // A plain key begins with its version, and an encrypted one with its algorithm.
    let label = match rest.get(usize::from(length.saturating_sub(0x80))..)? {
        [2, 1, 0 | 1, 0x30, ..] => "PRIVATE KEY",
        [0x30, ..] => "ENCRYPTED PRIVATE KEY",
        _ => return None,
    };
    Some(format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(&bytes)
    ))
}

/// Replaces Kafka's `ssl.*` property names in a message with PostgreSQL's parameter names.
fn with_postgres_keys(message: &str) -> String {
    const KEY_REPLACEMENTS: [(&str, &str); 11] = [
        ("ssl.key.pem", "sslkey"),
        ("the broker", "the server"),
        ("ssl.ca.location", "sslrootcert"),
        ("ssl.truststore.location", "sslrootcert"),
        ("ssl.certificate.location", "sslcert"),
        ("ssl.key.location", "sslkey"),
        ("ssl.keystore.key", "sslkey"),
        ("ssl.keystore.location", "sslcert and sslkey"),
        ("ssl.keystore.password", "sslpassword"),
        ("ssl.key.password", "sslpassword"),
        (
            "ssl.endpoint.identification.algorithm=",
            "sslmode=verify-ca",
        ),
    ];

    KEY_REPLACEMENTS
        .iter()
        .fold(message.to_owned(), |message, (kafka, postgres)| {
            message.replace(kafka, postgres)
        })
}

/// Accepts any server certificate, as `prefer` and `require` do. Signatures by an untrusted key
/// prove nothing, so they are not checked either.
#[derive(Debug)]
struct AcceptAnyCertificate(Vec<SignatureScheme>);

type VerifyResult = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> VerifyResult {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> VerifyResult {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}
