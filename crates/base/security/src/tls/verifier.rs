//! The rustls verifiers for a peer's certificate chain and handshake signature.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved,
    SignatureScheme,
};

use crate::provider::PROVIDER;
use crate::x509::certificate::{Certificate, PublicKey, Side};
use crate::x509::trust::Trust;

/// Caps the advertised CA list, because Java rejects handshake messages above 32 KiB.
const MAX_AUTHORITIES_BYTES: usize = 30_000;

type VerifyResult = Result<HandshakeSignatureValid, Error>;

/// Implements the methods common to rustls' client and server verifier traits.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> VerifyResult {
            verify_tls12(message, &public_key(own)?, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> VerifyResult {
            verify_tls13_signature_with_raw_key(
                message,
                &public_key(own)?.der.into(),
                signed,
                &PROVIDER.signature_verification_algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            PROVIDER
                .signature_verification_algorithms
                .supported_schemes()
        }
    };
}

#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Arc<Trust>,
    /// The truststore before the CA was replaced, and until when it applies too, in Unix seconds.
    pub(super) previous: Option<(Arc<Trust>, u64)>,
    pub(super) checks_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let host = self.checks_name.then(|| host.to_str());
        let verify = |trust: &Trust| trust.verify(own, others, Side::Server, host.as_deref(), now);

        verify(&self.trust).or_else(|error| match &self.previous {
            Some((trust, end)) if now.as_secs() < *end => verify(trust).map_err(|_| error),
            _ => Err(error),
        })?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Arc<Trust>,
    is_required: bool,
    /// The acceptable CAs advertised to clients. If empty, clients may send any certificate.
    authorities: Vec<DistinguishedName>,
}

impl ClientVerifier {
    pub(super) fn new(trust: Arc<Trust>, is_required: bool) -> ClientVerifier {
        let names = trust
            .certificates
            .iter()
            .map(|trusted| &trusted.subject.der);
        // Each name has a two-byte length prefix in the certificate request.
        let fits = names.clone().map(|name| 2 + name.len()).sum::<usize>() <= MAX_AUTHORITIES_BYTES;
        let authorities = if fits {
            names.cloned().map(DistinguishedName::from).collect()
        } else {
            Vec::new()
        };
        ClientVerifier {
            trust,
            is_required,
            authorities,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.authorities
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(own, others, Side::Client, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}

fn public_key(certificate: &[u8]) -> Result<PublicKey, CertificateError> {
    Certificate::parse(certificate)
        .map(|certificate| certificate.public_key)
        .ok_or(CertificateError::BadEncoding)
}

/// Verifies a TLS 1.2 signature. rustls' own helper rejects X.509 v1 certificates.
fn verify_tls12(message: &[u8], key: &PublicKey, signed: &DigitallySignedStruct) -> VerifyResult {
    let known = PROVIDER
        .signature_verification_algorithms
        .mapping
        .iter()
        .find(|(scheme, _)| *scheme == signed.scheme);
    let (_, algorithms) = known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    key.verifies(algorithms, message, signed.signature())
        .then(HandshakeSignatureValid::assertion)
        .ok_or(CertificateError::BadSignature.into())
}
