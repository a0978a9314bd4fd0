//! Certificate policy validation, enforced only if a CA requires an explicit policy. Any policy
//! that is valid for the whole path is accepted. Source: RFC 5280, 6.1.3 to 6.1.5.

use std::collections::BTreeSet;

use super::certificate::Certificate;

/// The object identifier 2.5.29.32.0.
const ANY_POLICY_OID: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// Validates the policies of `path`, which is leaf first and excludes the trust anchor.
pub(super) fn satisfies_policies(path: &[&Certificate]) -> bool {
    if path
        .iter()
        .all(|certificate| certificate.extensions.policies.required_after.is_none())
    {
        return true;
    }

    // The policies valid for the next certificate, and countdowns until each constraint applies.
    let mut expected = BTreeSet::from([ANY_POLICY_OID]);
    let [mut until_required, mut until_no_mapping, mut until_no_any] = [u32::MAX; 3];
    for (at, certificate) in path.iter().enumerate().rev() {
        let policies = &certificate.extensions.policies;
        let is_renewal = at > 0 && certificate.is_self_issued();
        let is_expected =
            |policy: &[u8]| expected.contains(policy) || expected.contains(ANY_POLICY_OID);
        let mut held: BTreeSet<&[u8]> = policies
            .own
            .iter()
            .map(Vec::as_slice)
            .filter(|own| *own != ANY_POLICY_OID && is_expected(own))
            .collect();

        if policies.own.iter().any(|own| own == ANY_POLICY_OID) && (until_no_any > 0 || is_renewal)
        {
            held.extend(expected.iter().copied());
        }

        if at == 0 {
            return !held.is_empty() || (until_required > 1 && policies.required_after != Some(0));
        }

        if policies
            .mappings
            .iter()
            .any(|(from, to)| from == ANY_POLICY_OID || to == ANY_POLICY_OID)
        {
            return false;
        }

        expected = held
            .iter()
            .copied()
            .filter(|held| policies.mappings.iter().all(|(from, _)| from != held))
            .collect();

        if until_no_mapping > 0 {
            let mapped = policies.mappings.iter().filter(|(from, _)| {
                held.contains(from.as_slice()) || held.contains(ANY_POLICY_OID)
            });
            expected.extend(mapped.map(|(_, to)| to.as_slice()));
        }

        let next = |until: u32, limit: Option<u32>| {
            until
                .saturating_sub(u32::from(!is_renewal))
                .min(limit.unwrap_or(u32::MAX))
        };
        until_required = next(until_required, policies.required_after);
        until_no_mapping = next(until_no_mapping, policies.no_mapping_after);
        until_no_any = next(until_no_any, policies.no_any_after);
    }

    true
}
