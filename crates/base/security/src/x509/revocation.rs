//! Revocation lists. Source: RFC 5280, sections 5 and 6.3.
//!
//! Invariant: if CRLs are used, a peer is accepted only if an unexpired CRL signed by its CA covers
//! its certificate and does not list it. Only [`PARTIAL_PROPERTY`] exempts CAs without a CRL.

use std::sync::OnceLock;

use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::certificate::{Certificate, Signature, expired_on};
use super::name::Name;
use crate::ber::{self, Value};

pub(crate) const PROPERTY: &str = "ssl.crl.location";
pub(crate) const PARTIAL_PROPERTY: &str = "ssl.crl.partial";

const ISSUING_DISTRIBUTION_POINT: &str = "2.5.29.28";
const DELTA_INDICATOR: &str = "2.5.29.27";

#[derive(Debug)]
pub(crate) struct RevocationList {
    pub(crate) issuer: Name,
    /// When the CRL expires, in Unix seconds.
    pub(crate) next_update: Option<i64>,
    /// The revoked serial numbers, sorted.
    serials: Vec<Vec<u8>>,
    scope: CrlScope,
    signature: Signature,
    /// Caches the verified signer's key, so that a large CRL is hashed only once.
    signer: OnceLock<Vec<u8>>,
}

/// The subset of a CA's certificates that a CRL covers.
#[derive(Debug, Default)]
struct CrlScope {
    /// If not empty, the CRL covers only certificates with one of these distribution points.
    points: Vec<Vec<u8>>,
    /// Whether the CRL covers only CA certificates, or only end-entity certificates.
    is_for_authorities: Option<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// The configured CRLs. Empty if revocation checking is off.
    pub(crate) lists: Vec<RevocationList>,
    /// Whether intermediate CAs must also be covered by a CRL, as in Java.
    pub(crate) cover_authorities: bool,
    /// Whether a CA may have no CRL. Ignored with `cover_authorities`.
    pub(crate) are_partial: bool,
}

/// How strictly a certificate is checked against the CRLs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrlCheck {
    Nothing,
    /// A CRL must cover the certificate, but may list it as revoked.
    Coverage,
    NotRevoked,
}

impl RevocationList {
    /// Parses a CRL. The error message is meant to follow the file name.
    pub(crate) fn parse(der: &[u8]) -> Result<RevocationList, String> {
        const DAMAGED: &str = "is not a revocation list in PEM or DER, or is damaged";

        let (_, parsed) = CertificateRevocationList::from_der(der)
            .ok()
            .filter(|(rest, _)| rest.is_empty())
            .ok_or(DAMAGED)?;
        let mut scope = CrlScope::default();

        for extension in parsed.extensions().iter().chain(
            parsed
                .iter_revoked_certificates()
                .flat_map(|entry| entry.extensions()),
        ) {
            match ber::oid(extension.oid.as_bytes()).ok_or(DAMAGED)?.as_str() {
                ISSUING_DISTRIBUTION_POINT => {
                    scope = CrlScope::parse(extension.value).ok_or(
                        "has a CRL that is indirect or limited to some revocation reasons: use a \
                         full list",
                    )?;
                }
                DELTA_INDICATOR => {
                    return Err(
                        "has a delta list, which is not supported: use a full list".to_owned()
                    );
                }
                oid if extension.critical => {
                    return Err(format!(
                        "has a list with the unknown critical extension {oid}"
                    ));
                }
                _ => {}
            }
        }

        let mut serials: Vec<_> = parsed
            .iter_revoked_certificates()
            .map(|entry| entry.serial().to_bytes_be())
            .collect();
        serials.sort();

        Ok(RevocationList {
            issuer: Name::from_der(parsed.issuer().as_raw()).ok_or(DAMAGED)?,
            next_update: parsed.next_update().map(|time| time.timestamp()),
            serials,
            scope,
            signature: Signature::from_der(der, &parsed.signature_value.data).ok_or(DAMAGED)?,
            signer: OnceLock::new(),
        })
    }

    /// Returns the CRL's expiry time if it is before `now`.
    pub(crate) fn expiry_before(&self, now: i64) -> Option<i64> {
        self.next_update.filter(|end| *end < now)
    }

    pub(crate) fn is_signed_by(&self, authority: &Certificate) -> bool {
        let key = &authority.public_key;
        if self.signer.get().is_none() && self.signature.is_made_by_key(key) == Some(true) {
            self.signer.get_or_init(|| key.der.clone());
        }
        self.signer.get() == Some(&key.der) && !authority.extensions.forbids_signing_lists
    }

    fn names(&self, certificate: &Certificate) -> bool {
        self.issuer == certificate.issuer && self.serials.binary_search(&certificate.serial).is_ok()
    }
}

impl CrlScope {
    fn parse(encoded: &[u8]) -> Option<CrlScope> {
        let mut scope = CrlScope::default();
        for field in Value::read(encoded)?.items()? {
            match (field.tag, field.content) {
                // The names of the distribution point.
                (0xa0, _) => {
                    scope.points = field
                        .item(0)?
                        .items()?
                        .iter()
                        .map(|name| name.encoded.to_vec())
                        .collect()
                }
                // A flag that is false restricts nothing.
                (0x81 | 0x82 | 0x84 | 0x85, [0]) => {}
                // onlyContainsUserCerts and onlyContainsCACerts.
                (0x81 | 0x82, _) => scope.is_for_authorities = Some(field.tag == 0x82),
                _ => return None,
            }
        }
        Some(scope)
    }

    fn covers(&self, certificate: &Certificate) -> bool {
        let own = &certificate.extensions;
        let is_named = |point: &Vec<u8>| {
            own.distribution_points
                .windows(point.len())
                .any(|bytes| bytes == point)
        };
        self.is_for_authorities
            .is_none_or(|only| only == own.is_authority)
            && (self.points.is_empty() || self.points.iter().any(is_named))
    }
}

impl Revocations {
    /// Checks a certificate path against the CRLs. Errors are appended to "the certificate".
    pub(super) fn check(
        &self,
        path: &[&Certificate],
        demand: CrlCheck,
        now: i64,
    ) -> Result<(), String> {
        if self.lists.is_empty() || demand == CrlCheck::Nothing {
            return Ok(());
        }

        for (at, certificate) in path.iter().enumerate() {
            let issuer = path.get(at + 1);
            let mut lists: Vec<_> = self
                .lists
                .iter()
                .filter(|list| list.issuer == certificate.issuer)
                .collect();
            // The leaf needs a CRL unless the lists are partial. Any certificate below the anchor
            // needs one if the lists cover authorities, or if its issuer has a list.
            let needs_list = issuer.is_some()
                && ((at == 0 && !self.are_partial) || self.cover_authorities || !lists.is_empty());

            // A trust anchor need not be covered by a CRL, but a CRL can still revoke it.
            lists.retain(|list| issuer.is_none_or(|issuer| list.is_signed_by(issuer)));

            if demand == CrlCheck::NotRevoked && lists.iter().any(|list| list.names(certificate)) {
                return Err(if at == 0 {
                    "is revoked".to_owned()
                } else {
                    format!("chains to {}, which is revoked", certificate.subject)
                });
            }

            lists.retain(|list| list.scope.covers(certificate));
            if needs_list && !lists.iter().any(|list| list.expiry_before(now).is_none()) {
                let name = &certificate.issuer;
                return Err(
                    match lists.iter().filter_map(|list| list.next_update).max() {
                        Some(end) => format!(
                            "may be revoked: the list of {name} in {PROPERTY} {}",
                            expired_on(end)
                        ),
                        None => format!(
                            "may be revoked: {PROPERTY} has no list for it that {name} has signed \
                             (for a CA without lists, set {PARTIAL_PROPERTY}=true)"
                        ),
                    },
                );
            }
        }

        Ok(())
    }
}
