//! The authorizer's audit log, in Kafka's format: denied operations at INFO, allowed ones at DEBUG,
//! all other checks at TRACE. Source: `StandardAuthorizerData.logAuditMessage`.
//!
//! Differs: the log escapes line breaks in names, so one decision is always one line.

use ottla_control_plane::loggers::AUTHORIZER;
use ottla_security::acl::{Decision, Resource};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation;
use tracing::{Level, debug, info, trace};

/// Which results of an authorization check are logged above TRACE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AuditPolicy {
    Always,
    IfAllowed,
    Never,
}

/// An operation on a resource that needs authorization.
pub(super) struct Action<'a> {
    pub(super) operation: AclOperation,
    pub(super) resource: Resource<'a>,
    /// The number of times the resource appears in the request.
    pub(super) references: usize,
    pub(super) logged: AuditPolicy,
}

pub(super) fn should_log_allowed() -> bool {
    tracing::enabled!(target: AUTHORIZER, Level::DEBUG)
}

pub(super) fn log_decision(
    ctx: &RequestContext,
    host: &str,
    action: &Action<'_>,
    decision: Decision<'_>,
) {
    let message = || {
        let Action {
            operation,
            resource: Resource {
                resource_type,
                name,
            },
            references,
            ..
        } = action;

        let principal = &ctx.principal;
        let api = ctx.api.name();
        let result = if decision.is_allowed() {
            "Allowed"
        } else {
            "Denied"
        };
        format!(
            "Principal = {principal} is {result} operation = {operation} from host = {host} on \
             resource = {resource_type:?}:LITERAL:{name} for request = {api} with resourceRefCount \
             = {references} based on rule {decision}"
        )
    };

    match (decision.is_allowed(), action.logged) {
        (false, AuditPolicy::Always) => info!(target: AUTHORIZER, "{}", message()),
        (true, AuditPolicy::Always | AuditPolicy::IfAllowed) => {
            debug!(target: AUTHORIZER, "{}", message())
        }
        _ => trace!(target: AUTHORIZER, "{}", message()),
    }
}
