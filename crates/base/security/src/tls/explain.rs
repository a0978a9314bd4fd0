//! Explains TLS handshake failures. Peer alerts carry little detail, so each side adds what it
//! knows about its own certificate.

use rustls::{
    AlertDescription as Alert, CertificateError, Error, InvalidMessage, PeerIncompatible,
};

use super::keys::{self, Keys};
use super::protocols::Protocols;
use crate::x509::certificate::{Certificate, EXPIRED, Side, expired_on, not_valid_before};

/// Describes a handshake error as seen from `side`, whose own certificates are `keys`.
pub(super) fn describe_tls_error(
    error: &Error,
    side: Side,
    keys: &Keys,
    protocols: &Protocols,
) -> String {
    use PeerIncompatible::*;

    let peer = if side == Side::Client {
        "the broker"
    } else {
        "the client"
    };

    match error {
        Error::InvalidCertificate(error) => describe_certificate_error(error),
        Error::NoCertificatesPresented if side == Side::Server => {
            "the client sent no certificate, which ssl.client.auth requires: it has none, or none \
             from an authority in the truststore"
                .to_owned()
        }
        Error::AlertReceived(
            alert @ (Alert::BadCertificate
            | Alert::CertificateRequired
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate),
        ) => match keys
            .0
            .iter()
            .map(|identity| identity.certificate())
            .min_by_key(|own| keys::certificate_problem(own, side).is_some())
        {
            Some(own) => format!(
                "{peer} refuses the certificate {}{}",
                own.subject,
                likely_cause(*alert, own, side)
            ),
            None => {
                "the broker requires a client certificate: set ssl.keystore.location".to_owned()
            }
        },
        Error::AlertReceived(Alert::ProtocolVersion)
        | Error::PeerIncompatible(
            ServerDoesNotSupportTls12Or13
            | ServerTlsVersionIsDisabledByOurConfig
            | SignatureAlgorithmsExtensionRequired
            | SupportedVersionsExtensionRequired
            | Tls12NotOffered
            | Tls12NotOfferedOrEnabled,
        ) => format!(
            "{peer} does not speak {}: compare ssl.enabled.protocols on both sides",
            protocols.version_names()
        ),
        Error::PeerIncompatible(NoCipherSuitesInCommon) => {
            format!("{peer} offers no usable cipher suite: compare ssl.cipher.suites on both sides")
        }
        Error::PeerIncompatible(NoKxGroupsInCommon) => {
            format!("{peer} offers no usable key exchange: use X25519, P-256 or P-384")
        }
        Error::PeerIncompatible(NoSignatureSchemesInCommon) => {
            format!("{peer} does not accept the type of key that the keystore has")
        }
        Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity) => {
            let or_else = if keys.0.is_empty() {
                ", or set ssl.keystore.location if it requires a client certificate"
            } else {
                ""
            };
            format!(
                "{peer} ended the TLS handshake: compare ssl.cipher.suites on both sides{or_else}"
            )
        }
        Error::AlertReceived(alert) => {
            format!("{peer} sent the TLS alert {alert:?}: its log may say why")
        }
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => {
            format!("{peer} does not speak TLS here: check security.protocol and the port")
        }
        _ => format!("TLS failed: {error}"),
    }
}

fn describe_certificate_error(error: &CertificateError) -> String {
    match error {
        CertificateError::Other(clause) => clause.to_string(),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the certificate {}", expired_on(not_after.as_secs() as i64))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!(
                "the certificate {}",
                not_valid_before(not_before.as_secs() as i64)
            )
        }
        CertificateError::BadEncoding => "the certificate is malformed".to_owned(),
        CertificateError::BadSignature => {
            "the handshake is not signed with the key of the certificate".to_owned()
        }
        _ => format!("the certificate is not valid: {error}"),
    }
}

/// Returns the end of a sentence that says why the peer sent `alert` about this side's certificate.
fn likely_cause(alert: Alert, own: &Certificate, side: Side) -> String {
    match keys::certificate_problem(own, side) {
        Some(problem) => format!(", which {problem}"),
        None if alert == Alert::CertificateExpired => {
            format!(" as {EXPIRED}: check the clocks and the CA certificate's validity period")
        }
        None if alert == Alert::CertificateRevoked => ", which is revoked".to_owned(),
        None if side == Side::Client || alert == Alert::UnknownCA => {
            format!(": check that its truststore has {}", own.issuer)
        }
        None => format!(
            ": check that its truststore has {}, and that it uses a host name from the certificate",
            own.issuer
        ),
    }
}
