//! Explains whether the ACLs allow an operation, which ACL decides, which ones nearly match, and
//! which changes would allow it.
//!
//! It applies the brokers' authorization logic to the listed ACLs. Brokers do not expose
//! `super.users` and `allow.everyone.if.no.acl.found`, so the answer cannot consider them.

use std::net::IpAddr;

use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, Admin, ResourcePattern,
};
use ottla_client_core::{ClientError, matches_networks};
use ottla_security::acl::{Acl, Authorizer, Decision, Resource, host_text};
use ottla_security::network::why_cidr_never_matches;
use ottla_security::principal::Principal;
use ottla_wire::common::suggest;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::acls::AclPermissionType::{Allow, Deny};

/// One access to check: a principal's operation on a resource.
pub struct AccessQuery {
    pub principal: Principal,
    /// The client's address. With `*`, only wildcard-host ACLs match.
    pub host: String,
    pub operation: AclOperation,
    pub pattern: ResourcePattern,
}

pub struct Explanation<'a> {
    pub query: &'a AccessQuery,
    pub is_allowed: bool,
    pub decided_by: Option<Acl>,
    pub resource_has_acls: bool,
    /// ACLs that would change the decision if one more field matched, and the reason for each.
    pub near_misses: Vec<(Acl, String)>,
    /// The ACLs to remove and to add so that the access is allowed.
    pub to_remove: Vec<Acl>,
    pub to_add: Option<Acl>,
}

pub async fn explain<'a>(
    admin: &Admin,
    queries: &'a [AccessQuery],
) -> Result<Vec<Explanation<'a>>, ClientError> {
    let (authorizer, acls) = load(admin).await?;
    Ok(queries
        .iter()
        .map(|query| query.explain(&authorizer, &acls))
        .collect())
}

/// Returns an authorizer with the cluster's ACLs, and those ACLs in order.
pub(super) async fn load(admin: &Admin) -> Result<(Authorizer, Vec<Acl>), ClientError> {
    let bindings = admin.describe_acls(&AclBindingFilter::ANY).await?;
    let supports_cidr_hosts = matches_networks(admin, &bindings).await?;

    let mut acls: Vec<Acl> = bindings.into_iter().map(binding_to_acl).collect();
    acls.sort();
    let mut authorizer = Authorizer::default();
    authorizer.set_matches_networks(supports_cidr_hosts);
    for (id, acl) in (0..).zip(&acls) {
        authorizer.insert(Uuid::from_u128(id), acl.clone());
    }
    Ok((authorizer, acls))
}

impl AccessQuery {
    fn explain(&self, authorizer: &Authorizer, acls: &[Acl]) -> Explanation<'_> {
        let decision =
            authorizer.decide(&self.principal, &self.host, self.operation, self.resource());
        let opposing = acls
            .iter()
            .filter(|acl| (acl.permission_type == Allow) != decision.is_allowed());

        let matching = |permission| {
            acls.iter().filter(move |acl| {
                acl.permission_type == permission && self.match_fields(authorizer, acl) == [true; 4]
            })
        };

        Explanation {
            query: self,
            is_allowed: decision.is_allowed(),
            decided_by: match decision {
                Decision::MatchingAcl(acl) => Some(acl.clone()),
                _ => None,
            },
            resource_has_acls: acls.iter().any(|acl| acl.is_about(self.resource())),
            near_misses: opposing
                .filter_map(|acl| Some((acl.clone(), self.near_miss_reason(authorizer, acl)?)))
                .collect(),
            to_remove: matching(Deny).cloned().collect(),
            to_add: matching(Allow).next().is_none().then(|| self.acl()),
        }
    }

    fn resource(&self) -> Resource<'_> {
        Resource {
            resource_type: self.pattern.resource_type,
            name: &self.pattern.name,
        }
    }

    /// Returns whether the resource, the principal, the host and the operation of an ACL match.
    fn match_fields(&self, authorizer: &Authorizer, acl: &Acl) -> [bool; 4] {
        [
            acl.is_about(self.resource()),
            acl.is_for(&self.principal),
            authorizer.matches_host(acl, &self.host),
            acl.covers(self.operation),
        ]
    }

    /// Returns the narrowest ACL that allows this access.
    fn acl(&self) -> Acl {
        let principal = self.principal.to_string();
        let host = self.host.clone();
        let entry = AccessControlEntry {
            principal,
            host,
            operation: self.operation,
            permission_type: Allow,
        };
        binding_to_acl(AclBinding {
            pattern: self.pattern.clone(),
            entry,
        })
    }

    /// Returns why an ACL that nearly matches this query does not apply.
    fn near_miss_reason(&self, authorizer: &Authorizer, acl: &Acl) -> Option<String> {
        // The fields are the resource, principal, host and operation. Exactly one must differ.
        match self.match_fields(authorizer, acl) {
            [false, true, true, true] if acl.resource_type == self.pattern.resource_type => {
                name_mismatch(acl, &self.pattern.name)
            }
            [true, false, true, true] => {
                principal_mismatch(&acl.principal, &self.principal.to_string())
            }
            [true, true, false, true] => Some(match acl.host.parse::<IpAddr>().map(host_text) {
                Err(_) if acl.host.contains('/') => {
                    why_cidr_never_matches(&acl.host, authorizer.matches_networks())
                        .unwrap_or_else(|| format!("it applies only with a --host in {}", acl.host))
                }
                Err(_) => "a host must be an IP address, a network or *, not a name".to_owned(),
                Ok(address) if address != acl.host => {
                    format!("the address must be written {address}")
                }
                Ok(address) => format!("it applies only with --host {address}"),
            }),
            [true, true, true, false] => Some(format!(
                "{} does not include {}",
                acl.operation, self.operation
            )),
            _ => None,
        }
    }
}

/// Explains why the ACL's resource name misses `name`, if it looks meant to match.
fn name_mismatch(acl: &Acl, name: &str) -> Option<String> {
    let written = acl.resource_name.as_str();
    let stem = written.strip_suffix('*').map(|stem| {
        if name.starts_with(stem) {
            stem
        } else {
            stem.trim_end_matches('.')
        }
    });
    match stem {
        Some("") => Some("only LITERAL * matches all names".to_owned()),
        Some(stem) if name.starts_with(stem) => Some(format!(
            "* is not a wildcard inside a name: did you mean PREFIXED {stem}?"
        )),
        _ if name.starts_with(written) => {
            Some("LITERAL matches only the whole name: did you mean PREFIXED?".to_owned())
        }
        _ => is_similar(written, name).then(|| "the name is spelt differently".to_owned()),
    }
}

/// Explains why the principal `written` in an ACL misses `principal`, if it looks meant to match.
fn principal_mismatch(written: &str, principal: &str) -> Option<String> {
    if written
        .strip_suffix('*')
        .is_some_and(|stem| principal.starts_with(stem))
    {
        return Some("User:* is the only wildcard for principals".to_owned());
    }
    let name = |principal: &str| {
        principal
            .split_once(':')
            .unwrap_or_default()
            .1
            .replace(", ", ",")
    };
    is_similar(&name(written), &name(principal))
        .then(|| "the principal is spelt differently".to_owned())
}

fn is_similar(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || suggest::closest(one, [other]).is_some()
}

pub fn binding_to_acl(AclBinding { pattern, entry }: AclBinding) -> Acl {
    let ResourcePattern {
        resource_type,
        name: resource_name,
        pattern_type,
    } = pattern;
    let AccessControlEntry {
        principal,
        host,
        operation,
        permission_type,
    } = entry;

    Acl {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    }
}
