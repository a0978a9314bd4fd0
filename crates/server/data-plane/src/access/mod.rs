//! Request authorization. Handlers call `node.access(ctx)`, which checks the ACLs of the latest
//! metadata. Source: `AuthHelper`.
//!
//! Invariant: without an authorizer everything is allowed, and a check costs one comparison.
//! Invariant: a handler authorizes before it changes anything or reveals whether a name exists. A
//! node's in-process calls are not requests and need no permissions.
//!
//! Differs: in Kafka only the active controller authorizes a forwarded request. Here the broker
//! does too, because it may be that controller, or become it while the request waits. So all nodes
//! need the same `super.users`.

mod audit;
mod control;
pub mod groups;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use self::audit::{Action, AuditPolicy};
pub use self::control::{AccessControl, warn_of_unmatchable_hosts};
use ottla_log::metadata::image::ConfigResourceType;
pub use ottla_security::acl::Resource;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::{AclOperation, ResourceType};
use ottla_wire::protocol::error_code::ErrorCode;

/// A predicate for whether the client is authorized to describe a topic, given its name.
pub(crate) type TopicFilter = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Checks the permissions of a request's client.
#[derive(Clone, Copy)]
pub struct Access<'a> {
    /// The authorizer, or `None` if all operations are allowed.
    control: Option<&'a Arc<AccessControl>>,
    ctx: &'a RequestContext,
    logged: AuditPolicy,
    references: usize,
}

impl<'a> Access<'a> {
    pub(crate) fn new(
        control: Option<&'a Arc<AccessControl>>,
        ctx: &'a RequestContext,
    ) -> Access<'a> {
        Access {
            control,
            ctx,
            logged: AuditPolicy::Always,
            references: 1,
        }
    }

    /// Logs denials only at TRACE. For checks that filter a list or have a fallback permission.
    pub fn without_denial_log(self) -> Access<'a> {
        Access {
            logged: AuditPolicy::IfAllowed,
            ..self
        }
    }

    /// Logs all results only at TRACE. For permission queries that do not access the resource.
    pub fn without_audit_log(self) -> Access<'a> {
        Access {
            logged: AuditPolicy::Never,
            ..self
        }
    }

    /// Sets the number of partitions that the audit log reports for a check.
    pub(crate) fn for_partitions(self, count: usize) -> Access<'a> {
        Access {
            references: count,
            ..self
        }
    }

    /// Skips all further checks if the client is authorized for `operation` on the cluster.
    pub fn with_cluster_override(self, operation: AclOperation) -> Access<'a> {
        Access {
            control: self
                .control
                .filter(|_| !self.without_denial_log().may(operation, Resource::CLUSTER)),
            ..self
        }
    }

    /// Returns whether any operation can be denied.
    pub fn is_restricted(self) -> bool {
        self.control.is_some()
    }

    /// Returns the inputs of authorization besides the principal: the ACL version and the client's
    /// host. Returns `None` if everything is allowed.
    pub(crate) fn basis(self) -> Option<(u64, IpAddr)> {
        self.control
            .map(|control| (control.version(), self.ctx.client_address.ip()))
    }

    /// Returns an authorization error unless the client may perform `operation` on `resource`.
    #[inline]
    pub fn check(self, operation: AclOperation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        match self.control {
            None => Ok(()),
            Some(control) => control.authorize(
                self.ctx,
                &Action {
                    operation,
                    resource,
                    references: self.references,
                    logged: self.logged,
                },
            ),
        }
    }

    #[inline]
    pub fn may(self, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.check(operation, resource).is_ok()
    }

    /// Returns a check for one resource type that logs each denied name only once.
    fn memoized_checker(
        self,
        operation: AclOperation,
    ) -> impl FnMut(Resource<'_>) -> Result<(), ErrorCode> {
        let mut denied = BTreeMap::new();
        move |resource| match denied.get(resource.name) {
            Some(error) => Err(*error),
            None => self
                .check(operation, resource)
                .map_err(|error| *denied.entry(resource.name.to_owned()).or_insert(error)),
        }
    }

    /// Checks every topic, so that the audit log names all that are denied.
    pub fn check_topics(
        self,
        operation: AclOperation,
        names: impl IntoIterator<Item: AsRef<str>>,
    ) -> Result<(), ErrorCode> {
        let mut result = Ok(());
        if self.is_restricted() {
            let mut check = self.memoized_checker(operation);
            names
                .into_iter()
                .for_each(|name| result = result.and(check(Resource::topic(name.as_ref()))));
        }
        result
    }

    /// Authorizes an operation on a resource's configs. The caller rejects unknown resource types.
    pub fn check_configs(
        self,
        operation: AclOperation,
        resource_type: i8,
        name: &str,
    ) -> Result<(), ErrorCode> {
        use ConfigResourceType::*;
        match ConfigResourceType::from_code(resource_type) {
            Some(Topic) => self.check(operation, Resource::topic(name)),
            Some(Group) => self.check(operation, Resource::group(name)),
            Some(Broker | BrokerLogger | ClientMetrics) => self.check(operation, Resource::CLUSTER),
            None => Ok(()),
        }
    }

    /// Removes and returns the items for which the client is denied `operation`.
    pub fn take_denied<T>(
        self,
        operation: AclOperation,
        items: &mut Vec<T>,
        resource: impl Fn(&T) -> Resource<'_>,
    ) -> Vec<T> {
        let mut check = self.memoized_checker(operation);
        if self.is_restricted() {
            items
                .extract_if(.., |item| check(resource(item)).is_err())
                .collect()
        } else {
            Vec::new()
        }
    }

    /// Removes the items that the client may not describe.
    pub fn hide<T>(self, items: &mut Vec<T>, resource: impl Fn(&T) -> Resource<'_>) {
        self.take_denied(AclOperation::Describe, items, resource);
    }

    /// Returns whether the client may do `operation` on at least one resource of this type.
    pub fn is_allowed_on_any(self, operation: AclOperation, resource_type: ResourceType) -> bool {
        self.control
            .is_none_or(|control| control.allows_any(self.ctx, operation, resource_type))
    }

    /// Returns a bit for each operation that the client may do on a resource (KIP-430).
    pub fn operations(self, resource: Resource<'_>) -> i32 {
        let allowed = resource
            .resource_type
            .operations()
            .iter()
            .filter(|&&operation| self.without_audit_log().may(operation, resource));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// Returns the authorized operations on the cluster, or none if the client lacks DESCRIBE.
    pub fn cluster_operations(self) -> i32 {
        if self.may(AclOperation::Describe, Resource::CLUSTER) {
            self.operations(Resource::CLUSTER)
        } else {
            0
        }
    }

    /// Returns a filter for work that outlives the request, or `None` if no topic is hidden.
    pub fn visible_topics(self) -> Option<TopicFilter> {
        let control = Arc::clone(self.control?);
        let ctx = self.ctx.clone();
        Some(Arc::new(move |name| {
            Access::new(Some(&control), &ctx)
                .without_denial_log()
                .may(AclOperation::Describe, Resource::topic(name))
        }))
    }
}
