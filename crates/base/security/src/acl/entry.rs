//! One ACL, and the requests that it matches. Sources: `StandardAcl`,
//! `StandardAuthorizerData.findResult`.

use std::fmt;

use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

use crate::principal::Principal;

/// The wildcard that matches any host, any user (`User:*`) or, as a literal name, any resource.
pub const WILDCARD: &str = "*";

/// A resource that a client wants to access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resource<'a> {
    pub resource_type: ResourceType,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    pub const CLUSTER: Resource<'static> = Resource {
        resource_type: ResourceType::Cluster,
        name: "kafka-cluster",
    };

    pub fn topic(name: &'a str) -> Resource<'a> {
        Resource {
            resource_type: ResourceType::Topic,
            name,
        }
    }

    pub fn group(name: &'a str) -> Resource<'a> {
        Resource {
            resource_type: ResourceType::Group,
            name,
        }
    }

    pub fn transactional_id(name: &'a str) -> Resource<'a> {
        Resource {
            resource_type: ResourceType::TransactionalId,
            name,
        }
    }

    /// Returns the resource for the delegation token whose id is `name`.
    pub fn delegation_token(name: &'a str) -> Resource<'a> {
        Resource {
            resource_type: ResourceType::DelegationToken,
            name,
        }
    }

    /// Returns the user resource for a full principal, such as `User:alice`.
    pub fn user(name: &'a str) -> Resource<'a> {
        Resource {
            resource_type: ResourceType::User,
            name,
        }
    }
}

/// Allows or denies an operation on the resources that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub resource_name: String,
    pub pattern_type: PatternType,
    pub principal: String,
    pub host: String,
    pub operation: AclOperation,
    pub permission_type: AclPermissionType,
}

impl Acl {
    pub fn is_about(&self, resource: Resource<'_>) -> bool {
        self.resource_type == resource.resource_type
            && match self.pattern_type {
                PatternType::Literal => {
                    self.is_wildcard_resource() || resource.name == self.resource_name
                }
                _ => resource.name.starts_with(&self.resource_name),
            }
    }

    pub(super) fn is_wildcard_resource(&self) -> bool {
        self.pattern_type == PatternType::Literal && self.resource_name == WILDCARD
    }

    /// Returns whether the ACL applies to `principal`. `User:*` matches principals of any type.
    pub fn is_for(&self, principal: &Principal) -> bool {
        self.principal == "User:*"
            || self.principal.split_once(':') == Some((&principal.principal_type, &principal.name))
    }

    /// Matches the host without CIDR support, unlike
    /// [`Authorizer::matches_host`](super::Authorizer::matches_host).
    pub fn is_for_host(&self, host: &str) -> bool {
        self.host == WILDCARD || self.host == host
    }

    /// Returns whether the ACL names or implies the operation. Only ALLOW ACLs imply others.
    pub fn covers(&self, operation: AclOperation) -> bool {
        use AclOperation::*;
        let is_implied = matches!(
            (self.operation, operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        self.names(operation) || is_implied && self.permission_type == AclPermissionType::Allow
    }

    pub(super) fn names(&self, operation: AclOperation) -> bool {
        self.operation == AclOperation::All || self.operation == operation
    }

    /// Returns a sort key that reproduces Kafka's evaluation order within a resource pattern.
    pub(super) fn rank(&self) -> (AclOperation, &str, &str) {
        (self.operation, &self.principal, &self.host)
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl {
            resource_type,
            resource_name,
            pattern_type,
            principal,
            host,
            operation,
            permission_type,
        } = self;
        write!(
            f,
            "StandardAcl[resourceType={resource_type}, resourceName={resource_name}, \
             patternType={pattern_type}, principal={principal}, host={host}, \
             operation={operation}, permissionType={permission_type}]"
        )
    }
}
