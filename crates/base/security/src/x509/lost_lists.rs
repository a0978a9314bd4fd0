//! Notices that a revocation list is gone. Where an authority may have no list, losing its list would
//! let in all whom that has revoked.

use std::collections::BTreeMap;

use super::name::printable;
use super::trust::Trust;

/// The names of the authorities that have a list, each with whether the truststore has it.
pub type ListedAuthorities = BTreeMap<String, bool>;

impl Trust {
    pub(crate) fn listed_authorities(&self) -> ListedAuthorities {
        let mut listed = ListedAuthorities::new();
        for list in &self.revocations.lists {
            let trusted = self.certificates.iter().find(|it| it.subject == list.issuer);
            listed.insert(printable(trusted.map_or(&list.issuer, |it| &it.subject).text()), trusted.is_some());
        }
        listed
    }

    /// Returns an authority of `before` whose revoked users would now get in. Only one that has left
    /// the truststore may lose its list. One that never was there may be an intermediate authority,
    /// whose certificate the peers bring.
    pub(crate) fn lost_list(&self, before: &ListedAuthorities) -> Option<String> {
        let now = self.listed_authorities();
        let is_trusted = |name: &str| self.certificates.iter().any(|it| printable(it.subject.text()) == name);
        let lost = before.iter().find(|&(name, &was_trusted)| !now.contains_key(name) && (!was_trusted || is_trusted(name)));
        lost.filter(|_| self.revocations.are_partial).map(|(name, _)| format!("\"{name}\""))
    }
}
