//! Lists, adds and removes access control lists (ACLs).

pub mod explain;
pub mod remaining;
pub mod text;

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{
    AccessControlEntry, AclBinding, AclBindingFilter, Admin, ResourcePattern,
};
use ottla_client_core::{ClientError, matches_networks};
use ottla_security::network::why_cidr_never_matches;

pub type Entries = BTreeSet<AccessControlEntry>;
pub type AclsByResource = BTreeMap<ResourcePattern, Entries>;

pub fn group_by_resource(bindings: impl IntoIterator<Item = AclBinding>) -> AclsByResource {
    let mut entries = AclsByResource::new();
    for AclBinding { pattern, entry } in bindings {
        entries.entry(pattern).or_default().insert(entry);
    }
    entries
}

pub fn bindings<'a>(
    acls: impl IntoIterator<Item = (&'a ResourcePattern, &'a Entries)>,
) -> Vec<AclBinding> {
    let of_resource = |(pattern, entries): (&'a ResourcePattern, &'a Entries)| {
        entries.iter().map(|entry| AclBinding {
            pattern: pattern.clone(),
            entry: entry.clone(),
        })
    };
    acls.into_iter().flat_map(of_resource).collect()
}

/// Returns the ACL filter that matches a resource, or one entry of it.
pub fn binding_filter(
    pattern: &ResourcePattern,
    entry: Option<&AccessControlEntry>,
) -> AclBindingFilter {
    AclBindingFilter {
        resource_type: pattern.resource_type,
        name: Some(pattern.name.clone()),
        pattern_type: pattern.pattern_type,
        entry: entry.cloned(),
    }
}

/// Returns the filter that matches only this ACL.
pub fn exact_filter(acl: &AclBinding) -> AclBindingFilter {
    binding_filter(&acl.pattern, Some(&acl.entry))
}

/// Returns the filters for these entries. Without entries, it matches all ACLs of the resource.
pub fn filters(resource: &ResourcePattern, entries: &Entries) -> Vec<AclBindingFilter> {
    if entries.is_empty() {
        return vec![binding_filter(resource, None)];
    }
    entries
        .iter()
        .map(|entry| binding_filter(resource, Some(entry)))
        .collect()
}

/// Returns the ACLs that match any of the filters.
pub async fn list(
    admin: &Admin,
    filters: &[AclBindingFilter],
) -> Result<AclsByResource, ClientError> {
    let mut found = Vec::new();
    for filter in filters {
        found.extend(admin.describe_acls(filter).await?);
    }
    Ok(group_by_resource(found))
}

/// Splits the entries for a resource into those that exist and those that do not.
pub async fn split_existing(
    admin: &Admin,
    resource: &ResourcePattern,
    entries: &Entries,
) -> Result<(Entries, Entries), ClientError> {
    let mut found = list(admin, &[binding_filter(resource, None)]).await?;
    let existing = found.remove(resource).unwrap_or_default();
    Ok((entries & &existing, entries - &existing))
}

pub async fn add(admin: &Admin, acls: &[AclBinding]) -> Result<(), ClientError> {
    admin.create_acls(acls).await.into_values().collect()
}

/// Removes the ACLs that match any of the filters, and returns them.
pub async fn remove(
    admin: &Admin,
    filters: &[AclBindingFilter],
) -> Result<AclsByResource, ClientError> {
    let mut removed = Vec::new();
    for result in admin.delete_acls(filters).await.into_values() {
        removed.extend(result?);
    }
    Ok(group_by_resource(removed))
}

/// Returns why network ranges of these ACLs match no client, although brokers may accept them.
pub async fn ineffective_networks(
    admin: &Admin,
    acls: &[AclBinding],
) -> Result<BTreeSet<String>, ClientError> {
    let supports_cidr_hosts = matches_networks(admin, acls).await?;
    let reason = |acl: &AclBinding| why_cidr_never_matches(&acl.entry.host, supports_cidr_hosts);
    Ok(acls.iter().filter_map(reason).collect())
}
