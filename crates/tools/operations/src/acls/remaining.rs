//! Finds the ACLs that still allow or deny what a removal was meant to end.
//!
//! Brokers remove only an ACL that equals the filter. Removing Read leaves an ACL for All in place,
//! as well as one for a prefix, for all users or for one host.

use std::collections::BTreeSet;

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_security::acl::{Acl, Authorizer, Resource, WILDCARD};
use ottla_security::principal::Principal;
use ottla_wire::protocol::acls::AclPermissionType::{Allow, Deny};
use ottla_wire::protocol::acls::{AclOperation, PatternType};

use super::explain::{binding_to_acl, load};
use super::{AclsByResource, bindings};

/// Returns the ACLs that have the effect of a `wanted` one after those in `matched` are removed.
pub async fn after_removal(
    admin: &Admin,
    wanted: &AclsByResource,
    matched: &AclsByResource,
) -> Result<BTreeSet<Acl>, ClientError> {
    let to_acls = |acls: &AclsByResource| bindings(acls).into_iter().map(binding_to_acl);
    let wanted = Vec::from_iter(to_acls(wanted));
    let matched = BTreeSet::from_iter(to_acls(matched));

    let (authorizer, mut left) = load(admin).await?;
    left.retain(|acl| !matched.contains(acl));
    Ok(equivalents(&authorizer, &wanted, &matched, &left))
}

fn equivalents(
    authorizer: &Authorizer,
    all_wanted: &[Acl],
    matched: &BTreeSet<Acl>,
    left: &[Acl],
) -> BTreeSet<Acl> {
    let mut found = BTreeSet::new();
    for wanted in all_wanted {
        let Some(principal) = Principal::parse(&wanted.principal) else {
            continue;
        };
        if is_implied(wanted, all_wanted) {
            continue;
        }

        let operations = match wanted.operation {
            AclOperation::All => wanted.resource_type.operations(),
            _ => std::slice::from_ref(&wanted.operation),
        };
        let applies = |acl: &Acl, operation| acl.is_for(&principal) && acl.covers(operation);
        let is_overruled = |allow: &Acl, name: &Acl, operation| {
            left.iter().any(|deny| {
                deny.permission_type == Deny
                    && applies(deny, operation)
                    && includes(deny, name)
                    && (deny.is_for_host(&allow.host) || deny.is_for_host(&wanted.host))
            })
        };

        for acl in left {
            let has_host = wanted.host == WILDCARD || authorizer.matches_host(acl, &wanted.host);
            if acl.permission_type != wanted.permission_type || !has_host {
                continue;
            }

            // A rule for fewer resources stays on purpose if the wider rule was there to remove.
            let narrower = if includes(acl, wanted) {
                wanted
            } else if includes(wanted, acl) && !matched.contains(wanted) {
                acl
            } else {
                continue;
            };

            let has_effect = operations.iter().any(|&operation| {
                applies(acl, operation)
                    && !(acl.permission_type == Allow && is_overruled(acl, narrower, operation))
            });
            if has_effect {
                found.insert(acl.clone());
            }
        }
    }
    found
}

/// Returns whether a removal names Describe only beside another operation on the resource, as the
/// roles do. A producer that also consumes keeps Describe, because Read implies it.
fn is_implied(wanted: &Acl, all_wanted: &[Acl]) -> bool {
    wanted.operation == AclOperation::Describe
        && all_wanted.iter().any(|other| {
            other.operation != AclOperation::Describe
                && other.resource_type == wanted.resource_type
                && other.resource_name == wanted.resource_name
        })
}

/// Returns whether `outer` is about all resources of `inner`.
fn includes(outer: &Acl, inner: &Acl) -> bool {
    let is_prefix = |acl: &Acl| acl.pattern_type == PatternType::Prefixed;
    let is_about = outer.is_about(Resource {
        resource_type: inner.resource_type,
        name: &inner.resource_name,
    });

    if is_prefix(outer) {
        is_about
    } else {
        // The patterns Any and Match of a filter stand for one name here.
        outer.resource_type == inner.resource_type
            && (outer.resource_name == WILDCARD
                || (outer.resource_name == inner.resource_name && !is_prefix(inner)))
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::acls::ResourceType;

    use super::*;

    /// Parses rules such as `bob Read shop-+ @10.0.0.1 deny`, where `+` marks a prefix.
    fn acls(text: &str) -> Vec<Acl> {
        let parse = |rule: &str| {
            let words = Vec::from_iter(rule.split(' '));
            let host = words.iter().find_map(|word| word.strip_prefix('@'));
            Acl {
                resource_type: ResourceType::Topic,
                resource_name: words[2].trim_end_matches('+').to_owned(),
                pattern_type: if words[2].ends_with('+') {
                    PatternType::Prefixed
                } else {
                    PatternType::Literal
                },
                principal: format!("User:{}", words[0]),
                host: host.unwrap_or(WILDCARD).to_owned(),
                operation: AclOperation::parse(words[1]).expect("an operation"),
                permission_type: if words.contains(&"deny") { Deny } else { Allow },
            }
        };
        text.split_terminator(", ").map(parse).collect()
    }

    #[test]
    fn rules_with_the_same_effect_are_found() {
        for (existing, removed, expected) in [
            ("bob All t", "bob Read t", "bob All t"),
            ("bob Read t, bob Write t", "bob Read t", ""),
            ("bob Read t, * Read *", "bob Read t", "* Read *"),
            ("bob Read t, * Read t", "* Read t", ""),
            ("bob Read t+", "bob Read t1", "bob Read t+"),
            ("bob Read t", "bob All t", "bob Read t"),
            ("bob Read t", "bob Describe t", "bob Read t"),
            ("bob Read t", "bob Write t, bob Describe t", ""),
            ("bob Read t @1.1.1.1", "bob Read t", "bob Read t @1.1.1.1"),
            ("bob Read t @1.1.1.1", "bob Read t @2.2.2.2", ""),
            ("bob Read t, bob Read t+", "bob Read t+", ""),
            ("bob Read t", "bob Read t+", "bob Read t"),
            ("bob Read t", "bob Read *", "bob Read t"),
            ("bob All t, bob Read * deny", "bob Read t", ""),
            ("bob All t deny", "bob Read t deny", "bob All t deny"),
            ("ann All t, bob All u", "bob Read t", ""),
        ] {
            let wanted = acls(removed);
            let (matched, left): (Vec<Acl>, Vec<Acl>) = acls(existing)
                .into_iter()
                .partition(|acl| wanted.contains(acl));

            let matched = BTreeSet::from_iter(matched);
            let found = equivalents(&Authorizer::default(), &wanted, &matched, &left);
            assert_eq!(
                Vec::from_iter(found),
                acls(expected),
                "{existing} without {removed}"
            );
        }
    }
}
