//! Authorizes registry requests. A subject such as `orders-value` uses the ACLs of its topic,
//! and so does `orders-acme.Order`. Any other uses those of a topic with the subject's own name.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_schema::fields::Fields;
use ottla_schema::identity::Reference;
use ottla_schema::names;
use ottla_service::caller::{AclOperation, Denied, Resource};

use super::call::ApiRequest;
use super::record_subjects;
use crate::rules::error::{ApiError, Result};
use crate::store::Store;
use crate::store::version::{SchemaContent, Version};

/// Confluent's error code for a missing permission.
const FORBIDDEN: u16 = 40301;

#[derive(Clone, Copy)]
pub(super) enum Permission {
    Nothing,
    /// Requires this operation on the path's subject, and read access to the body's references.
    Subject(AclOperation),
    /// Like `Subject`, but needs `Describe` on the subject's own topic, as it exposes all versions.
    AllVersions,
    /// Requires this operation on the path's subject, or on the cluster for wider scopes.
    Scope(AclOperation),
    Cluster(AclOperation),
}

fn topic_resource(subject: &str) -> Resource<'_> {
    Resource::topic(names::topic_of(subject))
}

fn forbidden_error(denied: Denied) -> ApiError {
    ApiError::new(FORBIDDEN, denied.0)
}

/// Returns whether the caller may describe the version's topic, or can see a version that
/// references it. Deleted schemas count too, because they are needed to decode old records.
pub(super) fn can_see_version(store: &Store, call: &ApiRequest, version: &Version) -> bool {
    let mut waiting = vec![version];
    let mut visited = BTreeSet::new();
    while let Some(version) = waiting.pop() {
        if may_describe(store, call, &version.subject) {
            return true;
        }
        waiting.extend(
            store
                .referrers(version)
                .map(|referrer| &**referrer)
                .filter(|referrer| visited.insert((&*referrer.subject, referrer.number))),
        );
    }
    false
}

pub(super) fn can_see_subject(store: &Store, call: &ApiRequest, subject: &str) -> bool {
    may_describe(store, call, subject)
        || store
            .versions(subject)
            .any(|version| can_see_version(store, call, version))
}

fn may_describe(store: &Store, call: &ApiRequest, subject: &str) -> bool {
    may(store, call, AclOperation::Describe, subject)
}

fn may(store: &Store, call: &ApiRequest, operation: AclOperation, subject: &str) -> bool {
    if call.caller.may(operation, topic_resource(subject)) {
        return true;
    }

    let Some((_, record)) = record_subjects::split(subject)
        .filter(|(topic, _)| call.caller.may(operation, Resource::topic(topic)))
    else {
        return false;
    };

    // The first version decides whose subject it is. Serializers look for one before it exists.
    match store.versions(subject).next() {
        Some(first) => record_subjects::defines(&first.content, record),
        None if operation == AclOperation::Write => {
            let body = call.json().unwrap_or_default();
            Fields::from_value(&body, "the body")
                .and_then(SchemaContent::from_json)
                .is_ok_and(|content| record_subjects::defines(&content, record))
        }
        None => operation == AclOperation::Describe,
    }
}

fn require_on_topic(
    store: &Store,
    call: &ApiRequest,
    operation: AclOperation,
    subject: &str,
) -> Result<()> {
    if may(store, call, operation, subject) {
        return Ok(());
    }

    let outcome = call.caller.require(operation, topic_resource(subject));
    outcome.map_err(|Denied(mut why)| {
        if names::topic_of(subject) == names::split(subject).1 {
            why += ". An import or a record name is a subject with the ACLs of a topic of that \
                    name, and Describe is enough to use its registered versions";
        }
        ApiError::new(FORBIDDEN, why)
    })
}

fn require(store: &Store, call: &ApiRequest, operation: AclOperation, subject: &str) -> Result<()> {
    if operation == AclOperation::Describe && can_see_subject(store, call, subject) {
        Ok(())
    } else {
        require_on_topic(store, call, operation, subject)
    }
}

pub(super) fn require_version(store: &Store, call: &ApiRequest, version: &Version) -> Result<()> {
    if can_see_version(store, call, version) {
        Ok(())
    } else {
        require_on_topic(store, call, AclOperation::Describe, &version.subject)
    }
}

/// Returns `version` if the caller may see it, or else a visible version with the same id.
pub(super) fn visible_version_with_id<'a>(
    store: &'a Store,
    call: &ApiRequest,
    version: &'a Arc<Version>,
) -> Result<&'a Arc<Version>> {
    let others = store
        .context_of(&version.subject)
        .into_iter()
        .flat_map(|context| context.versions_holding_id(version.id));

    let why = || {
        let caller = &call.caller;
        let id = version.id;
        let topic = names::topic_of(&version.subject);
        // Only the audit log names the topic, because the caller may not know that it exists.
        caller.refused(&format!(
            "the schema {id} needs Describe on the topic {topic}"
        ));
        format!(
            "{caller} may describe no topic that has the schema {id}; ask an administrator for \
             Describe on the topic that the registry's log names. With RecordNameStrategy, that \
             has the record's name"
        )
    };

    [version]
        .into_iter()
        .chain(others)
        .find(|holder| can_see_version(store, call, holder))
        .ok_or_else(|| forbidden_error(call.caller.deny(why())))
}

/// Fails unless the caller has the permission that a route needs.
pub(super) fn check(store: &Store, call: &ApiRequest, need: Permission) -> Result<()> {
    if call.caller.is_unrestricted() {
        return Ok(());
    }

    let on_cluster = |operation| {
        call.caller
            .require(operation, Resource::CLUSTER)
            .map_err(forbidden_error)
    };

    match need {
        Permission::Nothing => Ok(()),
        Permission::Cluster(operation) => on_cluster(operation),
        // A scope that names a subject uses its ACLs. Anyone may describe the other scopes.
        Permission::Scope(operation) => match call.scope() {
            scope if !names::split(&scope).1.is_empty() && !names::is_reserved(&scope) => {
                require(store, call, operation, &scope)
            }
            _ if operation == AclOperation::Describe => Ok(()),
            _ => on_cluster(operation),
        },
        Permission::AllVersions => {
            require_on_topic(store, call, AclOperation::Describe, &call.subject(store))?;
            check(store, call, Permission::Subject(AclOperation::Describe))
        }
        Permission::Subject(operation) => {
            let subject = call.subject(store);
            require(store, call, operation, &subject)?;

            // Ignore a malformed body here. The handler rejects it later.
            let body = call.json().unwrap_or_default();

            if operation == AclOperation::Write && call.flag("force") {
                // Bypassing the subject's compatibility check requires AlterConfigs.
                require_on_topic(store, call, AclOperation::AlterConfigs, &subject)?;
            }

            let id = Fields::from_value(&body, "the body")
                .and_then(|fields| fields.int("id"))
                .unwrap_or_default();
            if operation == AclOperation::Write && id.is_some_and(|id| id >= 0) {
                // Choosing an id needs cluster permission: the maximum id would block all
                // registrations.
                on_cluster(AclOperation::AlterConfigs)?;
            }

            let references = Fields::from_value(&body, "the body")
                .and_then(|fields| fields.list("references"))
                .unwrap_or_default();
            let mut referred = references
                .iter()
                .filter_map(|reference| Reference::from_json(reference).ok());
            referred.try_for_each(|reference| {
                let named = names::resolve_relative(&subject, &reference.subject);
                match store.version(&named, reference.version, true) {
                    Some(version) => require_version(store, call, version),
                    None => require(store, call, AclOperation::Describe, &named),
                }
            })
        }
    }
}
