//! Builds and validates the certification path from a peer's certificate to the truststore.
//!
//! This module applies Java's rules, because rustls' webpki rejects setups common in Kafka
//! clusters: X.509 v1 certificates, and leaf certificates in the truststore. As in Java, a trusted
//! CA's validity period is ignored.
//! Sources: RFC 5280 section 6, Java's `PKIXValidator` and `EndEntityChecker`.
//!
//! Differs: Java also accepts the following.
//! - Signatures with SHA-1, DSA, or RSA below 2048 bits, and a peer's own key on P-521.
//! - A peer's expired certificate, if the truststore has that very certificate.
//! - As an authority, a trusted certificate of version 1 that is not self-signed.
//! - A certificate that breaks a trusted authority's constraints, or an intermediate authority's
//!   extended key usage.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, OtherError};

use super::certificate::{Certificate, PublicKey, Side};
use super::name::sanitize_for_log;
use super::revocation::{CrlCheck, Revocations};
use super::{constraints, host_name, policies};

/// Limits on the verification work that a peer can cause.
const MAX_CHAIN_LENGTH: usize = 10;
const MAX_SIGNATURE_CHECKS: usize = 32;
/// How many ordinary signature checks one slow, non-ring check counts as.
const SLOW_SIGNATURE_COST: usize = 6;

#[derive(Debug)]
pub(crate) struct Trust {
    pub(crate) certificates: Vec<Certificate>,
    /// The property that configured the trusted certificates, or `None` for the system CAs.
    pub(crate) property: Option<String>,
    pub(crate) revocations: Revocations,
}

pub(crate) fn to_certificate_error(clause: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(
        Box::<dyn std::error::Error + Send + Sync>::from(clause.into()).into(),
    ))
}

impl Trust {
    /// Verifies a peer's certificate and, if `host` is given, its host name. `others` holds the
    /// rest of the presented chain, in any order.
    pub(crate) fn verify(
        &self,
        own: &[u8],
        others: &[CertificateDer<'_>],
        side: Side,
        host: Option<&str>,
        time: UnixTime,
    ) -> Result<(), CertificateError> {
        if others.len() >= MAX_CHAIN_LENGTH {
            return Err(to_certificate_error(chain_too_long_message()));
        }

        let own = Certificate::parse(own).ok_or(CertificateError::BadEncoding)?;
        let others: Vec<_> = others
            .iter()
            .filter_map(|der| Certificate::parse(der))
            .collect();
        check_dates(&own, time)?;

        let path = self
            .find_path(
                &own,
                &others,
                side,
                time.as_secs() as i64,
                CrlCheck::NotRevoked,
            )
            .map_err(to_certificate_error)?;

        // Name constraints do not cover the CN, so use it only for a host that they allow.
        host.map_or(Ok(()), |host| {
            host_name::check(&own, host, constraints::permits_host(&path, host))
                .map_err(to_certificate_error)
        })
    }

    /// Returns the path from `own` to the truststore. The caller checks the dates of `own`.
    pub(crate) fn find_path<'a>(
        &'a self,
        own: &'a Certificate,
        others: &'a [Certificate],
        side: Side,
        now: i64,
        demand: CrlCheck,
    ) -> Result<Vec<&'a Certificate>, String> {
        if others.len() >= MAX_CHAIN_LENGTH {
            return Err(chain_too_long_message());
        }

        let mut search = PathSearch {
            trust: self,
            others,
            side,
            now,
            demand,
            path: vec![own],
            signatures_left: MAX_SIGNATURE_CHECKS,
        };

        let is_trusted = self
            .certificates
            .iter()
            .any(|trusted| trusted.der == own.der);
        let found = check_use(own, side).and_then(|()| {
            if is_trusted {
                search.check_path()
            } else {
                search.extend(own)
            }
        });
        found
            .map(|()| search.path)
            .map_err(|problem| format!("the certificate {} {problem}", own.subject))
    }

    fn unknown_issuer_message(&self, certificate: &Certificate) -> String {
        match &self.property {
            Some(property) => format!(
                "is signed by {}, which {property} does not have",
                certificate.issuer
            ),
            None => format!(
                "is signed by {}, which this system does not trust: set ssl.truststore.location",
                certificate.issuer
            ),
        }
    }
}

fn chain_too_long_message() -> String {
    format!("the certificate chain is longer than {MAX_CHAIN_LENGTH}")
}

/// Checks the validity period. Uses rustls' error types so that it sends `certificate_expired`.
fn check_dates(certificate: &Certificate, time: UnixTime) -> Result<(), CertificateError> {
    let [not_before, not_after] = [certificate.not_before, certificate.not_after]
        .map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds.max(0) as u64)));
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

fn check_use(own: &Certificate, side: Side) -> Result<(), String> {
    if !own.public_key.is_supported() {
        return Err(format!(
            "has a key that is not supported: use {}",
            PublicKey::SUPPORTED
        ));
    }
    own.usage_problem(side)
        .map(str::to_owned)
        .or_else(|| extension_problem(own))
        .map_or(Ok(()), Err)
}

fn extension_problem(certificate: &Certificate) -> Option<String> {
    certificate.extensions.not_understood.as_deref().map(|oid| {
        format!(
            "has the unknown or malformed extension {}",
            sanitize_for_log(oid)
        )
    })
}

/// A depth-first search for a certificate path. Errors are appended to "the certificate".
struct PathSearch<'a> {
    trust: &'a Trust,
    others: &'a [Certificate],
    side: Side,
    now: i64,
    demand: CrlCheck,
    /// The path so far, leaf first. Each certificate is signed by the next.
    path: Vec<&'a Certificate>,
    signatures_left: usize,
}

impl PathSearch<'_> {
    /// Extends the path, which ends with `last`, until it reaches the truststore.
    fn extend(&mut self, last: &Certificate) -> Result<(), String> {
        let trusted = self.trust.certificates.iter().map(|issuer| (issuer, true));
        let mut first_problem = None;
        for (issuer, is_trusted) in trusted.chain(self.others.iter().map(|issuer| (issuer, false)))
        {
            let is_dead_end = !is_trusted && issuer.is_version_1 && issuer.is_self_issued();
            if issuer.subject != last.issuer
                || is_dead_end
                || self.path.iter().any(|known| known.der == issuer.der)
            {
                continue;
            }

            let link = self
                .check_signature(last, issuer)
                .and_then(|()| self.check_authority(issuer, is_trusted));
            self.path.push(issuer);

            match link.and_then(|()| {
                if is_trusted {
                    self.check_path()
                } else {
                    self.extend(issuer)
                }
            }) {
                Ok(()) => return Ok(()),
                Err(_) if self.signatures_left == 0 => {
                    return Err("has too many possible issuers".to_owned());
                }
                Err(problem) => first_problem.get_or_insert(problem),
            };
            self.path.pop();
        }

        Err(first_problem.unwrap_or_else(|| self.trust.unknown_issuer_message(last)))
    }

    /// Checks that `issuer` signed `certificate`, charging the budget of signature checks.
    fn check_signature(
        &mut self,
        certificate: &Certificate,
        issuer: &Certificate,
    ) -> Result<(), String> {
        let cost = if certificate
            .signature
            .fallback_scheme(&issuer.public_key)
            .is_some()
        {
            SLOW_SIGNATURE_COST
        } else {
            1
        };

        self.signatures_left = self
            .signatures_left
            .checked_sub(cost)
            .ok_or("has too many possible issuers")?;

        let name = &issuer.subject;
        match certificate.is_signed_by(issuer) {
            Some(true) => Ok(()),
            Some(false) => Err(format!(
                "is not signed by the key of {name}: another authority may have the same name"
            )),
            None => Err(format!(
                "is signed by {name} in a way that is not supported: use SHA-256 and {}",
                PublicKey::SUPPORTED
            )),
        }
    }

    /// Checks that `issuer` may sign the last certificate of the path.
    fn check_authority(&self, issuer: &Certificate, is_trusted: bool) -> Result<(), String> {
        let is_old_root = is_trusted && issuer.is_version_1 && issuer.is_self_issued();
        let authorities_below = self.path[1..]
            .iter()
            .filter(|authority| !authority.is_self_issued())
            .count();

        let problem = if !issuer.extensions.is_authority && !is_old_root {
            Some("is not an authority: it lacks CA:TRUE".to_owned())
        } else if issuer.extensions.forbids_signing_certificates {
            Some("may not sign certificates: its key usage lacks keyCertSign".to_owned())
        } else if issuer
            .extensions
            .max_path_length
            .is_some_and(|max| authorities_below > max as usize)
        {
            Some("allows fewer authorities below it (path length constraint)".to_owned())
        } else if is_trusted {
            None
        } else {
            let wrong_side = issuer.extended_usage_problem(self.side).map(str::to_owned);
            issuer
                .date_problem(self.now)
                .or(wrong_side)
                .or_else(|| extension_problem(issuer))
        };

        problem.map_or(Ok(()), |problem| {
            Err(format!("is signed by {}, which {problem}", issuer.subject))
        })
    }

    /// Runs the checks that require the complete certificate path.
    fn check_path(&self) -> Result<(), String> {
        constraints::check(&self.path)?;
        if !policies::satisfies_policies(&self.path[..self.path.len() - 1]) {
            return Err("lacks a certificate policy that its authorities require".to_owned());
        }
        self.trust
            .revocations
            .check(&self.path, self.demand, self.now)
    }
}
