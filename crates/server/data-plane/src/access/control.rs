//! A node's authorizer, which follows the ACLs in the metadata. Sources: `AclPublisher`,
//! `StandardAuthorizer`.
//!
//! The first image is published when the node has caught up with the metadata log. Until then only
//! super users are served, because the ACLs on its disk may be out of date. A broker's listeners
//! open later, but voters must elect a leader first, so they must be super users.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_controller::acls::to_acl;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_security::acl::{Authorizer, host_text};
use ottla_security::network::why_cidr_never_matches;
use ottla_server_common::request_context::{Principal, RequestContext};
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{AclOperation, ResourceType};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::{Mutex, RwLock};

use super::audit::{self, Action, AuditPolicy};

/// The maximum number of principals that get their own denial counter.
const MAX_COUNTED_PRINCIPALS: usize = 100;
/// The counter key for all further principals. It has no colon, so no real principal matches it.
const OTHER_PRINCIPALS: &str = "other";

/// Authorizes the requests of all connections against the current ACLs.
pub struct AccessControl {
    authorizer: RwLock<Arc<Authorizer>>,
    /// The ACL version: 0 until the ACLs are loaded, then incremented when `authorizer` changes.
    version: AtomicU64,
    denials: Mutex<BTreeMap<String, u64>>,
    early_requests: WarningLimiter,
    clock: Arc<dyn Clock>,
}

impl AccessControl {
    pub fn new(authorizer: Authorizer, clock: Arc<dyn Clock>) -> AccessControl {
        let authorizer = RwLock::new(Arc::new(authorizer));
        AccessControl {
            authorizer,
            version: AtomicU64::new(0),
            denials: Mutex::default(),
            early_requests: WarningLimiter::default(),
            clock,
        }
    }

    pub fn is_loaded(&self) -> bool {
        self.version.load(Ordering::Acquire) > 0
    }

    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub fn denials(&self) -> BTreeMap<String, u64> {
        self.denials.lock().clone()
    }

    fn authorizer(&self) -> Arc<Authorizer> {
        Arc::clone(&self.authorizer.read())
    }

    /// Checks an action against the ACLs, using the connection's cached decisions if possible.
    pub(super) fn authorize(
        &self,
        ctx: &RequestContext,
        action: &Action<'_>,
    ) -> Result<(), ErrorCode> {
        // Read the version first, so that a stale decision is never cached under a newer version.
        let version = self.version.load(Ordering::Acquire);
        let decide = || self.decide(ctx, action, version > 0);
        // A cached decision would be missing from the audit log.
        match audit::should_log_allowed() {
            true => decide(),
            false => ctx.connection.rights.check(
                version,
                &ctx.principal,
                action.operation,
                action.resource,
                decide,
            ),
        }
    }

    /// Decides without the cache, and logs the decision. Until the ACLs are loaded, only super
    /// users pass.
    fn decide(
        &self,
        ctx: &RequestContext,
        action: &Action<'_>,
        is_loaded: bool,
    ) -> Result<(), ErrorCode> {
        let authorizer = self.authorizer();
        if !is_loaded && !authorizer.is_super_user(&ctx.principal) {
            return Err(self.reject_not_ready(ctx));
        }
        let host = host_text(ctx.client_address.ip());
        let decision = authorizer.decide(&ctx.principal, &host, action.operation, action.resource);
        audit::log_decision(ctx, &host, action, decision);
        if decision.is_allowed() {
            return Ok(());
        }
        if action.logged == AuditPolicy::Always {
            self.count_denial(&ctx.principal);
        }
        Err(denial_error_code(action.resource.resource_type))
    }

    pub(super) fn allows_any(
        &self,
        ctx: &RequestContext,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        self.is_loaded()
            && self.authorizer().allows_any(
                &ctx.principal,
                &host_text(ctx.client_address.ip()),
                operation,
                resource_type,
            )
    }

    /// Returns the code that Kafka sends for its `AuthorizerNotReadyException`.
    fn reject_not_ready(&self, ctx: &RequestContext) -> ErrorCode {
        if self
            .early_requests
            .admit(self.clock.monotonic_ms())
            .is_some()
        {
            let api = ctx.api.name();
            let principal = &ctx.principal;
            let address = ctx.client_address;
            tracing::warn!(
                "refused {api} of {principal} from {address}, because only super users are served \
                 until the ACLs are loaded; if that is a node of this cluster, add it to \
                 super.users"
            );
        }
        ErrorCode::UnknownServerError
    }

    fn count_denial(&self, principal: &Principal) {
        let name = principal.to_string();
        let mut denials = self.denials.lock();
        let has_place = denials.len() < MAX_COUNTED_PRINCIPALS || denials.contains_key(&name);
        *denials
            .entry(if has_place {
                name
            } else {
                OTHER_PRINCIPALS.to_owned()
            })
            .or_default() += 1;
    }
}

fn denial_error_code(resource_type: ResourceType) -> ErrorCode {
    match resource_type {
        ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        ResourceType::DelegationToken | ResourceType::User => {
            ErrorCode::DelegationTokenAuthorizationFailed
        }
        ResourceType::Cluster | ResourceType::Any | ResourceType::Unknown => {
            ErrorCode::ClusterAuthorizationFailed
        }
    }
}

fn supports_cidr_hosts(image: &MetadataImage) -> bool {
    image
        .features
        .metadata_version
        .is_some_and(|level| MetadataVersion(level).has_cidr_acls())
}

/// Logs one warning for those of the ACLs whose host is a network that can match no client.
pub fn warn_of_unmatchable_hosts<'a>(image: &MetadataImage, ids: impl Iterator<Item = &'a Uuid>) {
    let mut reasons = ids.filter_map(|id| {
        why_cidr_never_matches(
            &image.acls.entries.get(id)?.host,
            supports_cidr_hosts(image),
        )
    });
    if let Some(reason) = reasons.next() {
        match reasons.count() {
            0 => tracing::warn!("an ACL has no effect: {reason}"),
            more => tracing::warn!("{} ACLs have no effect; for example, {reason}", more + 1),
        }
    }
}

impl Publisher for AccessControl {
    fn name(&self) -> &str {
        "AccessControl"
    }

    /// Applies all changes atomically, so no request sees an ALLOW without an earlier DENY.
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if self.is_loaded() && !delta.acls_changed() && !delta.features_changed() {
            return;
        }

        let changed = image.acls.changed_ids(&delta.image().acls);
        warn_of_unmatchable_hosts(image, changed.iter());

        let mut authorizer = Authorizer::clone(&self.authorizer());
        authorizer.set_matches_networks(supports_cidr_hosts(image));
        for id in changed {
            match image.acls.entries.get(&id) {
                Some(entry) => authorizer.insert(id, to_acl(entry)),
                None => authorizer.remove(id),
            }
        }
        *self.authorizer.write() = Arc::new(authorizer);
        self.version.fetch_add(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::clock::SystemClock;

    #[test]
    fn denials_of_too_many_principals_are_counted_together() {
        let control = AccessControl::new(Authorizer::default(), SystemClock::shared());
        (0..MAX_COUNTED_PRINCIPALS + 5)
            .chain([0])
            .for_each(|user| control.count_denial(&Principal::user(user.to_string())));
        let denials = control.denials();
        assert_eq!(
            (denials.len(), denials["User:0"], denials[OTHER_PRINCIPALS]),
            (MAX_COUNTED_PRINCIPALS + 1, 2, 5)
        );
    }
}
