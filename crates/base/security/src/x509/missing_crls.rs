//! Detects a CRL that has disappeared. Where CRLs are optional, that would readmit revoked users.

use std::collections::BTreeMap;

use super::name::sanitize_for_log;
use super::trust::Trust;

/// The names of the CAs that have a CRL, each with whether the CA is in the truststore.
pub type CrlIssuers = BTreeMap<String, bool>;

impl Trust {
    /// Returns the issuer of each CRL, and whether the truststore has a certificate of that name.
    pub(crate) fn issuers_with_crl(&self) -> CrlIssuers {
        let mut listed = CrlIssuers::new();
        for list in &self.revocations.lists {
            let trusted = self
                .certificates
                .iter()
                .find(|certificate| certificate.subject == list.issuer);
            listed.insert(
                sanitize_for_log(
                    trusted
                        .map_or(&list.issuer, |certificate| &certificate.subject)
                        .text(),
                ),
                trusted.is_some(),
            );
        }
        listed
    }

    /// Returns a CA in `before` whose CRL is now missing, unless the CA was removed from the
    /// truststore. A CA that never was in it may be an intermediate that peers present.
    pub(crate) fn find_missing_crl(&self, before: &CrlIssuers) -> Option<String> {
        let now = self.issuers_with_crl();
        let is_trusted = |name: &str| {
            self.certificates
                .iter()
                .any(|certificate| sanitize_for_log(certificate.subject.text()) == name)
        };
        let lost = before.iter().find(|&(name, &was_trusted)| {
            !now.contains_key(name) && (!was_trusted || is_trusted(name))
        });
        lost.filter(|_| self.revocations.are_partial)
            .map(|(name, _)| format!("\"{name}\""))
    }
}
