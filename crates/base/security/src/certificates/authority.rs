//! A certificate authority. Keys are EC P-256, which all clients support and which is fast.

use std::time::Duration;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
};

use crate::secret::Secret;
use crate::stores::Store;
use crate::x509::certificate::Certificate;
use crate::x509::name::oid_of;

const HOUR_MS: i64 = 3_600_000;

/// A certificate generation error, as a one-line message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificatesError(pub String);

impl From<rcgen::Error> for CertificatesError {
    fn from(error: rcgen::Error) -> CertificatesError {
        CertificatesError(format!("cannot make a certificate: {error}"))
    }
}

/// When a certificate is valid, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub from_ms: i64,
    pub to_ms: i64,
}

impl Validity {
    /// Valid for `days` days, and backdated by an hour to allow for clock skew.
    pub fn days(days: u32) -> Validity {
        let now_ms = jiff::Timestamp::now().as_second() * 1000;
        Validity {
            from_ms: now_ms - HOUR_MS,
            to_ms: now_ms + i64::from(days) * 24 * HOUR_MS,
        }
    }
}

/// A certificate and its private key, both as PEM.
#[derive(Clone, Debug)]
pub struct Issued {
    pub certificate: String,
    pub key: Secret,
}

impl Issued {
    /// Returns the content of a file for `ssl.keystore.location`.
    pub fn keystore(&self) -> String {
        format!("{}{}", self.key.expose(), self.certificate)
    }
}

/// Signs certificates. Subjects are written like `CN=alice,O=Example`, without escapes.
#[derive(Clone, Debug)]
pub struct Authority(pub(super) Issued);

impl Authority {
    pub fn new(subject: &str, validity: Validity) -> Result<Authority, CertificatesError> {
        let mut parameters = parameters(subject, &[], validity)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key()?;
        Ok(Authority(Issued {
            certificate: parameters.self_signed(&key)?.pem(),
            key: Secret::new(key.serialize_pem()),
        }))
    }

    /// Returns the authority's own certificate as PEM, which is what a truststore needs.
    pub fn certificate(&self) -> &str {
        &self.0.certificate
    }

    /// Issues a key and certificate for client authentication. If `hosts` (DNS names or IP
    /// addresses) is not empty, the certificate is also valid for servers.
    pub fn issue(
        &self,
        subject: &str,
        hosts: &[&str],
        validity: Validity,
    ) -> Result<Issued, CertificatesError> {
        let mut parameters = parameters(subject, hosts, validity)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = if hosts.is_empty() {
            vec![ClientAuth]
        } else {
            vec![ServerAuth, ClientAuth]
        };
        parameters.use_authority_key_identifier_extension = true;
        let key = new_key()?;
        Ok(Issued {
            certificate: parameters.signed_by(&key, &self.issuer()?)?.pem(),
            key: Secret::new(key.serialize_pem()),
        })
    }

    /// Returns a PEM CRL for `ssl.crl.location` that revokes the given PEM certificates.
    pub fn revoke(
        &self,
        certificates: &[&str],
        validity: Validity,
    ) -> Result<String, CertificatesError> {
        let serial =
            |pem: &&str| first_certificate(pem.as_bytes()).map(|certificate| certificate.serial);
        let serials = certificates.iter().map(serial).collect::<Option<Vec<_>>>();
        self.revocation_list(
            serials.ok_or_else(|| {
                CertificatesError("a certificate to revoke is malformed".to_owned())
            })?,
            validity,
        )
    }

    pub(super) fn revocation_list(
        &self,
        serials: Vec<Vec<u8>>,
        validity: Validity,
    ) -> Result<String, CertificatesError> {
        let CertificateParams {
            not_before,
            not_after,
            ..
        } = parameters("CN=list", &[], validity)?;
        let entry = |serial: Vec<u8>| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: not_before,
            reason_code: None,
            invalidity_date: None,
        };

        let list = CertificateRevocationListParams {
            this_update: not_before,
            next_update: not_after,
            crl_number: jiff::Timestamp::now()
                .as_millisecond()
                .unsigned_abs()
                .into(),
            issuing_distribution_point: None,
            revoked_certs: serials.into_iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer()?)?.pem()?)
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, rcgen::Error> {
        Issuer::from_ca_cert_pem(&self.0.certificate, KeyPair::from_pem(self.0.key.expose())?)
    }
}

pub(super) fn first_certificate(pem: &[u8]) -> Option<Certificate> {
    Store::read(pem, None)
        .and_then(Store::certificates)
        .ok()?
        .into_iter()
        .next()
}

/// Returns for how many days the first certificate of a PEM file was issued.
pub fn lifetime_days(pem: &[u8]) -> Option<i64> {
    first_certificate(pem).map(|found| (found.not_after - found.not_before) / (24 * 3600))
}

pub(crate) fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

pub(crate) fn parameters(
    subject: &str,
    hosts: &[&str],
    validity: Validity,
) -> Result<CertificateParams, CertificatesError> {
    let time = |ms: i64| {
        rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs((ms / 1000).clamp(0, jiff::Timestamp::MAX.as_second()) as u64)
    };
    let mut parameters = CertificateParams::new(
        hosts
            .iter()
            .map(|host| (*host).to_owned())
            .collect::<Vec<_>>(),
    )?;
    parameters.not_before = time(validity.from_ms);
    parameters.not_after = time(validity.to_ms);
    parameters.distinguished_name = distinguished_name(subject).ok_or_else(|| {
        CertificatesError(format!(
            "{subject} is not a subject like CN=alice,O=Example"
        ))
    })?;
    Ok(parameters)
}

/// Parses a subject. Returns `None` if it is invalid or repeats an attribute (an rcgen limit).
fn distinguished_name(subject: &str) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    for attribute in subject.rsplit(',') {
        let (keyword, value) = attribute.trim().split_once('=')?;
        let oid: Vec<u64> = oid_of(keyword)?.split('.').flat_map(str::parse).collect();
        name.push(
            Some(DnType::from_oid(&oid)).filter(|kind| name.get(kind).is_none())?,
            value,
        );
    }
    Some(name)
}
