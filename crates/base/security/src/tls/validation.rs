//! Validates a new keystore and truststore before a running node or client uses them
//! ([`TlsUsage::check_change`]). Sources: `SslFactory`, `CertificateEntries`, `SslEngineValidator`.
//!
//! Nodes are updated one by one and cannot see each other's files. So a node checks that its own
//! old and new files accept each other, as server and as client. The exception is a keystore and a
//! truststore that change on disk together, as when cert-manager renews its CA. All nodes get those
//! files, and one that restarts has no others, so they only need to accept each other.
//!
//! Differs: a CRL that revokes the node's own certificate is accepted, as the key may have leaked.

use rustls::pki_types::UnixTime;

use super::keys::{self, Keys};
use super::material::TlsStores;
use crate::principal::Principal;
use crate::settings::{SettingError, Settings};
use crate::stores::Identity;
use crate::x509::certificate::{Certificate, Side, expired_on};
use crate::x509::host_name;
use crate::x509::mapping_rules::MappingRules;
use crate::x509::revocation::{self, CrlCheck};
use crate::x509::trust::Trust;

pub(super) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";

/// What the keys and the truststore are used for.
#[derive(Clone, Copy, Default)]
pub(super) struct TlsUsage<'a> {
    pub(super) serves: bool,
    /// Whether the keystore may also be used for client authentication.
    pub(super) connects: bool,
    /// Whether the peers are other nodes, with equivalent keystores and truststores.
    pub(super) is_between_nodes: bool,
    /// Whether a new keystore and a new truststore may both be incompatible with the old ones.
    pub(super) allows_new_authority: bool,
    /// Whether peers derive this side's principal from its certificate's subject.
    pub(super) is_known_by_subject: bool,
    /// The host names that peers connect to.
    pub(super) hosts: &'a [String],
}

impl TlsUsage<'_> {
    /// Fails if other nodes will certainly reject this node's certificate. Returns a warning if
    /// that depends on their files or settings.
    pub(super) fn check_start(
        &self,
        own: &TlsStores,
        other_voters: usize,
    ) -> Result<Option<String>, SettingError> {
        let keys = &own.keys.content;
        let trust = own.trust_for_peers()?;

        // A node with a self-signed certificate only needs to trust its peers' certificates.
        let is_pinned = keys
            .0
            .iter()
            .all(|identity| identity.certificate().is_self_issued());

        // With per-node CAs, a node need not trust its own CA. With one shared CA, it must.
        let needs_own_authority = other_voters > 1 && trust.certificates.len() == 1;
        let mut doubt = None;
        for side in self.sides() {
            if !self.serves {
                let problem = check_own_certificate(keys, side).err();
                return Ok(problem.map(|problem| {
                    format!(
                        "controllers that ask for a certificate will refuse this node: {problem}"
                    )
                }));
            }

            check_own_certificate(keys, side).map_err(SettingError)?;
            match verify_against_truststore(&trust, keys, side, CrlCheck::Nothing) {
                _ if is_pinned => {}
                Err(problem) if !needs_own_authority => {
                    doubt = Some(format!(
                        "nodes with this truststore will refuse this node: {problem}"
                    ))
                }
                _ => verify_against_truststore(&trust, keys, side, CrlCheck::NotRevoked)
                    .map_err(SettingError)?,
            }
        }

        Ok(doubt)
    }

    /// Checks that connections that work with the `old` stores also work with the `new` ones.
    pub(super) fn check_change(
        &self,
        old: &TlsStores,
        new: &TlsStores,
        settings: &Settings,
    ) -> Result<(), SettingError> {
        if !new.has_same_truststore(old) {
            check_crls(new)?;
            check_no_crl_is_lost(old, new)?;
        }

        if !new.has_same_keystore(old) {
            self.check_new_keys(old, new, settings)?;
        }

        if self.is_between_nodes {
            let old_trust = old.trust_for_peers()?;
            let new_trust = new.trust_for_peers()?;
            let may_differ = self.allows_new_authority
                && !new.has_same_keystore(old)
                && !new.has_same_truststore(old);

            // Even if the node is only a client, test its certificate in place of the controllers'.
            let sides = [Side::Server]
                .into_iter()
                .chain(self.connects.then_some(Side::Client));
            for side in sides.filter(|side| {
                verify_against_truststore(&old_trust, &old.keys.content, *side, CrlCheck::Nothing)
                    .is_ok()
            }) {
                let new_keys = &new.keys.content;
                if may_differ
                    && verify_against_truststore(&new_trust, new_keys, side, CrlCheck::NotRevoked)
                        .is_ok()
                {
                    continue;
                }

                // Nodes switch at different times, so old and new stores must accept each other.
                let mut pairs = vec![(&new_trust, old, CrlCheck::Coverage)];
                if !new.has_same_keystore(old) && self.sides().contains(&side) {
                    pairs.extend([
                        (&new_trust, new, CrlCheck::NotRevoked),
                        (&old_trust, new, CrlCheck::Nothing),
                    ]);
                }
                let verified = pairs
                    .into_iter()
                    .try_for_each(|(trust, holder, crl_check)| {
                        verify_against_truststore(trust, &holder.keys.content, side, crl_check)
                    });
                verified.map_err(|problem| {
                    SettingError(format!("other brokers could no longer connect: {problem}"))
                })?;
            }
        }

        Ok(())
    }

    fn sides(&self) -> Vec<Side> {
        self.serves
            .then_some(Side::Server)
            .into_iter()
            .chain(self.connects.then_some(Side::Client))
            .collect()
    }

    /// Checks that the new keystore can take the place of the old one.
    fn check_new_keys(
        &self,
        old: &TlsStores,
        new: &TlsStores,
        settings: &Settings,
    ) -> Result<(), SettingError> {
        let old_keys = &*old.keys.content;
        let new_keys = &*new.keys.content;
        let refuse =
            |problem: String| SettingError(format!("the new keystore would not work: {problem}"));
        if self.serves || self.is_known_by_subject {
            check_same_names(settings, old_keys, new_keys)?;
        }

        if self.is_known_by_subject {
            check_principal(settings, old_keys, new_keys)?;
        }

        // If the key worked for client authentication, the truststore check covers that use.
        let side = if self.serves {
            Side::Server
        } else {
            Side::Client
        };

        if self.serves
            || old_keys
                .0
                .iter()
                .any(|old| old.certificate().usage_problem(side).is_none())
        {
            check_own_certificate(new_keys, side).map_err(refuse)?;
        }

        if let Some(host) = self
            .hosts
            .iter()
            .find(|host| matches_host(old_keys, host) && !matches_host(new_keys, host))
        {
            return Err(refuse(format!(
                "the certificate is not for the advertised host {host}"
            )));
        }

        for (before, after) in old_keys
            .0
            .iter()
            .flat_map(|before| new_keys.0.iter().map(move |after| (before, after)))
        {
            let issuer = &after.certificate().issuer;
            let has_issuer = |identity: &Identity| {
                identity.chain[1..]
                    .iter()
                    .any(|link| link.subject == *issuer && !link.is_self_issued())
            };
            if has_issuer(before) && after.chain.len() == 1 {
                return Err(refuse(format!(
                    "it lacks the certificate of the intermediate authority {issuer}"
                )));
            }
        }

        // Client truststores are unknown, but a certificate from the same CA must still verify.
        let has_old_issuer = |new: &Identity| {
            old_keys
                .0
                .iter()
                .any(|old| old.certificate().issuer == new.certificate().issuer)
        };

        match &new.trust.content {
            Some(trust)
                if new_keys.0.iter().all(has_old_issuer)
                    && verify_against_truststore(trust, old_keys, side, CrlCheck::Coverage)
                        .is_ok() =>
            {
                let is_pinned = new_keys
                    .0
                    .iter()
                    .all(|identity| identity.certificate().is_self_issued());
                if is_pinned {
                    Ok(())
                } else {
                    verify_against_truststore(trust, new_keys, side, CrlCheck::NotRevoked)
                        .map_err(refuse)
                }
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether `new` lacks the CA of the certificate in `old`, which peers may still use.
pub(super) fn drops_own_authority(old: &TlsStores, new: &TlsStores) -> bool {
    let accepts_old_keys = |stores: &TlsStores| {
        stores.trust.content.as_ref().is_some_and(|trust| {
            verify_against_truststore(trust, &old.keys.content, Side::Server, CrlCheck::Nothing)
                .is_ok()
        })
    };
    accepts_old_keys(old) && !accepts_old_keys(new)
}

pub(super) fn matches_host(keys: &Keys, host: &str) -> bool {
    keys.0
        .iter()
        .any(|identity| host_name::check(identity.certificate(), host, true).is_ok())
}

fn now() -> i64 {
    UnixTime::now().as_secs() as i64
}

/// Succeeds if any key passes `check`, or if there are no keys.
fn check_any_key(
    keys: &Keys,
    check: impl Fn(&Identity) -> Result<(), String>,
) -> Result<(), String> {
    keys.0
        .iter()
        .map(check)
        .min_by_key(Result::is_err)
        .unwrap_or(Ok(()))
}

/// Runs the certificate checks that do not depend on the peer's truststore.
pub(super) fn check_own_certificate(keys: &Keys, side: Side) -> Result<(), String> {
    check_any_key(keys, |identity| {
        let own = identity.certificate();
        if let Some(problem) = keys::certificate_problem(own, side) {
            return Err(format!("the certificate {} {problem}", own.subject));
        }
        // Certificates higher in the chain may be old cross-signatures that peers do not need.
        let issuers = identity.chain[1..]
            .iter()
            .filter(|link| link.subject == own.issuer && !link.is_self_issued());
        // There is a problem only if every copy of the issuer has one.
        let problem = issuers
            .map(|issuer| issuer.date_problem(now()))
            .min_by_key(Option::is_some)
            .flatten();
        problem.map_or(Ok(()), |problem| {
            Err(format!(
                "the certificate {} is signed by {}, which {problem}",
                own.subject, own.issuer
            ))
        })
    })
}

/// Verifies the chain against `trust`. An expired certificate is checked as of its last valid day.
fn verify_against_truststore(
    trust: &Trust,
    keys: &Keys,
    side: Side,
    demand: CrlCheck,
) -> Result<(), String> {
    check_any_key(keys, |identity| {
        let own = identity.certificate();
        trust
            .find_path(
                own,
                &identity.chain[1..],
                side,
                now().min(own.not_after),
                demand,
            )
            .map(drop)
    })
}

/// Rejects CRLs that would make all certificates of a CA fail verification.
fn check_crls(new: &TlsStores) -> Result<(), SettingError> {
    let Some(trust) = &new.trust.content else {
        return Ok(());
    };
    let lists = &trust.revocations.lists;
    let refuse =
        |problem: String| Err(SettingError(format!("{}: {problem}", revocation::PROPERTY)));

    // Refuse only if all lists have expired.
    if let Some(ends) = lists
        .iter()
        .map(|list| list.expiry_before(now()))
        .collect::<Option<Vec<_>>>()
        && let Some(end) = ends.into_iter().max()
    {
        return refuse(format!("the list {}", expired_on(end)));
    }

    for list in lists {
        let authorities: Vec<_> = trust
            .certificates
            .iter()
            .filter(|authority| authority.subject == list.issuer)
            .collect();
        let is_signed = |authority: &&Certificate| {
            lists
                .iter()
                .any(|other| other.issuer == list.issuer && other.is_signed_by(authority))
        };

        if !authorities.is_empty() && !authorities.iter().any(is_signed) {
            return refuse(format!(
                "the revocation list of {} is not signed by that authority",
                list.issuer
            ));
        }
    }

    Ok(())
}

fn check_no_crl_is_lost(old: &TlsStores, new: &TlsStores) -> Result<(), SettingError> {
    let (Some(before), Some(after)) = (&old.trust.content, &new.trust.content) else {
        return Ok(());
    };
    match after.find_missing_crl(&before.issuers_with_crl()) {
        Some(name) => Err(SettingError(format!(
            "{}: the revocation list of {name} is missing",
            revocation::PROPERTY
        ))),
        None => Ok(()),
    }
}

/// Checks that the new certificate still maps to a principal, and that a super user stays one.
fn check_principal(settings: &Settings, old: &Keys, new: &Keys) -> Result<(), SettingError> {
    let rules = MappingRules::parse(settings.raw(MAPPING_RULES).unwrap_or("DEFAULT"))
        .map_err(SettingError)?;
    let principal = |identity: &Identity| {
        rules
            .apply(identity.certificate().subject.text())
            .map(|name| Principal::user(name).to_string())
    };
    let is_super_user = |name: &String| {
        settings
            .text("super.users")
            .unwrap_or_default()
            .split(';')
            .any(|user| user.trim() == name)
    };

    let before: Vec<String> = old.0.iter().flat_map(principal).collect();
    if before.is_empty() {
        return Ok(());
    }

    let keeps_rights = check_any_key(new, |identity| match principal(identity)? {
        after if before.iter().any(is_super_user) && !is_super_user(&after) => {
            Err(format!("super.users does not have {after:?}"))
        }
        _ => Ok(()),
    });
    keeps_rights.map_err(|problem| {
        SettingError(format!(
            "other nodes would refuse this node's requests: {problem}"
        ))
    })
}

/// Checks that the new certificates keep the old subjects and subject alternative names.
fn check_same_names(settings: &Settings, old: &Keys, new: &Keys) -> Result<(), SettingError> {
    const DN: &str = "ssl.allow.dn.changes";
    const SAN: &str = "ssl.allow.san.changes";

    let allows_dn = settings.boolean(DN, false)?;
    let allows_san = settings.boolean(SAN, false)?;
    let refuse = |problem: String, key: &str| {
        Err(SettingError(format!(
            "the new keystore {problem}: that needs a restart, or {key}=true"
        )))
    };
    if old.0.is_empty() {
        return Ok(());
    }

    if new.0.is_empty() {
        return Err(SettingError(
            "cannot remove the keystore of a running node: restart it".to_owned(),
        ));
    }

    if old.0.len() != new.0.len() && !(allows_dn && allows_san) {
        return refuse(
            format!(
                "changes the number of keys from {} to {}",
                old.0.len(),
                new.0.len()
            ),
            if allows_dn { SAN } else { DN },
        );
    }

    for old in old.0.iter().map(Identity::certificate) {
        let lost_name = |new: &Certificate| {
            old.extensions
                .alternative_names
                .iter()
                .find(|name| !new.extensions.alternative_names.contains(name))
        };
        let successors = new
            .0
            .iter()
            .map(Identity::certificate)
            .filter(|new| allows_dn || new.subject == old.subject);

        // `None`: there is no successor. `Some(Some(_))`: every successor lacks an old name.
        match successors.map(lost_name).min_by_key(Option::is_some) {
            None => {
                return refuse(
                    format!(
                        "is for {}, not for {}",
                        new.0[0].certificate().subject,
                        old.subject
                    ),
                    DN,
                );
            }
            Some(Some(lost)) if !allows_san => {
                return refuse(format!("lacks the alternative name {}", lost.text()), SAN);
            }
            Some(_) => {}
        }
    }

    Ok(())
}
