//! ACL-based authorization.
//!
//! The first matching rule wins: the client is a super user; an ACL denies; an ACL allows; the
//! resource has no ACLs and `allow.everyone.if.no.acl.found` is set. All else is denied. Sources:
//! `StandardAuthorizer`, `StandardAuthorizerData`, `Authorizer.authorizeByResourceType`.
//!
//! Differs: an invalid `allow.everyone.if.no.acl.found` is an error, while Kafka treats it as
//! false. CIDR hosts match only from the metadata.version that introduces them, while Kafka 4.4
//! always matches them. Earlier releases stored but ignored such ACLs, and a binary upgrade alone
//! must not change access.

mod entry;
mod index;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclPermissionType::{Allow, Deny};
use ottla_wire::protocol::acls::{AclOperation, PatternType, ResourceType};

pub use self::entry::{Acl, Resource, WILDCARD};
use self::index::Index;
use crate::network::Network;
use crate::principal::Principal;
use crate::settings::{SettingError, Settings};

pub const SUPER_USERS: &str = "super.users";
pub const ALLOW_EVERYONE_IF_NO_ACL_FOUND: &str = "allow.everyone.if.no.acl.found";

/// The rule that decided an authorization. It is displayed as in Kafka's audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    SuperUser,
    MatchingAcl(&'a Acl),
    DefaultAllow,
    DefaultDeny,
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        match self {
            Decision::SuperUser | Decision::DefaultAllow => true,
            Decision::MatchingAcl(acl) => acl.permission_type == Allow,
            Decision::DefaultDeny => false,
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::SuperUser => f.write_str("SuperUser"),
            Decision::MatchingAcl(acl) => write!(f, "MatchingAcl(acl={acl})"),
            Decision::DefaultAllow => f.write_str("DefaultAllow"),
            Decision::DefaultDeny => f.write_str("DefaultDeny"),
        }
    }
}

/// Authorizes requests against the cluster's ACLs. Clones are cheap copy-on-write snapshots.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    super_users: Arc<[Principal]>,
    allows_if_no_acl_found: bool,
    matches_networks: bool,
    index: Index,
}

impl Authorizer {
    /// Returns an authorizer without ACLs.
    pub fn new(settings: &Settings) -> Result<Authorizer, SettingError> {
        let names = settings
            .raw(SUPER_USERS)
            .unwrap_or_default()
            .split(';')
            .map(str::trim)
            .filter(|name| !name.is_empty());

        let parse = |name| {
            Principal::parse(name).ok_or_else(|| {
                settings.error(
                    SUPER_USERS,
                    format!("{name} has no principal type: use User:{name}"),
                )
            })
        };

        Ok(Authorizer {
            super_users: names.map(parse).collect::<Result<_, _>>()?,
            allows_if_no_acl_found: settings.boolean(ALLOW_EVERYONE_IF_NO_ACL_FOUND, false)?,
            matches_networks: false,
            index: Index::default(),
        })
    }

    /// Adds an ACL, or replaces the one with this id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.index.insert(id, acl);
    }

    /// Removes the ACL with this id, if there is one.
    pub fn remove(&mut self, id: Uuid) {
        self.index.remove(id);
    }

    /// Enables matching of CIDR hosts such as `10.0.0.0/8`, supported from metadata.version
    /// 4.4-IV1. Disabled by default, in which case they match no client.
    pub fn set_matches_networks(&mut self, matches_networks: bool) {
        self.matches_networks = matches_networks;
    }

    pub fn matches_networks(&self) -> bool {
        self.matches_networks
    }

    /// Returns whether an ACL applies to a client with this address.
    pub fn matches_host(&self, acl: &Acl, host: &str) -> bool {
        let contains_host =
            |network: Network| host.parse().is_ok_and(|address| network.contains(address));
        acl.is_for_host(host)
            || self.matches_networks
                && acl.host.contains('/')
                && Network::parse(&acl.host).is_ok_and(contains_host)
    }

    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Authorizes an operation without allocating. `host` must be formatted by [`host_text`].
    pub fn decide(
        &self,
        principal: &Principal,
        host: &str,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Decision<'_> {
        if self.is_super_user(principal) {
            return Decision::SuperUser;
        }

        let mut decision = if self.allows_if_no_acl_found {
            Decision::DefaultAllow
        } else {
            Decision::DefaultDeny
        };

        for pattern in self.index.matching_patterns(resource) {
            let matching = pattern
                .acls_for(principal)
                .filter(|acl| acl.covers(operation) && self.matches_host(acl, host));

            // If several ACLs match, Kafka reports the first DENY or else the last ALLOW.
            match matching
                .clone()
                .max_by_key(|acl| (acl.permission_type != Allow, acl.rank()))
            {
                Some(acl) if acl.permission_type == Allow => decision = Decision::MatchingAcl(acl),
                Some(acl) => {
                    let denying = matching.filter(|acl| acl.permission_type != Allow);
                    return Decision::MatchingAcl(
                        denying.min_by_key(|acl| acl.rank()).unwrap_or(acl),
                    );
                }
                // The resource has ACLs, so `allow.everyone.if.no.acl.found` does not apply.
                None if decision == Decision::DefaultAllow => decision = Decision::DefaultDeny,
                None => {}
            }
        }

        decision
    }

    /// Returns whether the operation is allowed on any resource of this type. May scan all ACLs.
    pub fn allows_any(
        &self,
        principal: &Principal,
        host: &str,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        // Like Kafka, try a dummy resource name first, to handle super users and the no-ACL
        // default.
        if self
            .decide(
                principal,
                host,
                operation,
                Resource {
                    resource_type,
                    name: "hardcode",
                },
            )
            .is_allowed()
        {
            return true;
        }

        let is_overruled = |allow: &Acl| {
            let patterns = self.index.matching_patterns(Resource {
                resource_type,
                name: &allow.resource_name,
            });
            let mut acls = patterns
                .flat_map(|pattern| pattern.acls_for(principal))
                .filter(|acl| self.matches_host(acl, host));
            acls.any(|acl| {
                acl.permission_type == Deny && acl.names(operation) && covers_resources(acl, allow)
            })
        };

        let allows = |acl: &&Acl| {
            acl.resource_type == resource_type
                && acl.permission_type == Allow
                && acl.names(operation)
        };
        self.index
            .acls()
            .filter(allows)
            .any(|acl| acl.is_for(principal) && self.matches_host(acl, host) && !is_overruled(acl))
    }
}

/// Returns whether `outer`, which matches the name in `inner`, covers all resources of `inner`.
fn covers_resources(outer: &Acl, inner: &Acl) -> bool {
    outer.is_wildcard_resource()
        || !inner.is_wildcard_resource()
            && (outer.pattern_type == PatternType::Prefixed
                || inner.pattern_type == PatternType::Literal)
}

/// Formats an address for ACL matching: IPv6 has all eight groups, as in `0:0:0:0:0:0:0:1`.
/// Source: `InetAddress.getHostAddress`.
pub fn host_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address
            .segments()
            .map(|group| format!("{group:x}"))
            .join(":"),
    }
}
