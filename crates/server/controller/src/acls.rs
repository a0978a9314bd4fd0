//! Creates, finds and deletes ACLs. Sources: `AclControlManager`, `AclApis`, `AclBindingFilter`.
//!
//! Differs: Kafka closes the connection on an UNKNOWN enum code, and fails a whole CreateAcls that
//! uses a filter-only code such as ANY. ottla returns INVALID_REQUEST for just that ACL or filter.
//! Below metadata.version 4.4-IV1, Kafka 4.4 rejects CIDR hosts. ottla accepts any host, like Kafka
//! 4.3 and earlier ottla releases, and nodes and tools warn about CIDR hosts.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use ottla_log::metadata::image::{AccessControlEntry, AclsImage};
use ottla_log::metadata::record::VersionedRecord;
use ottla_security::acl::{Acl, Resource, WILDCARD};
use ottla_security::network::Network;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_acls_request::AclCreation;
use ottla_wire::protocol::messages::create_acls_response::AclCreationResult;
use ottla_wire::protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_wire::protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use ottla_wire::protocol::messages::describe_acls_response::{
    AclDescription, DescribeAclsResource,
};
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::{Controller, ControllerResult, MAX_RECORDS_PER_OPERATION};

/// The maximum number of ACLs in a DeleteAcls response, counted once per matching filter.
const MAX_DELETE_MATCHES: usize = 10 * MAX_RECORDS_PER_OPERATION;

impl Controller {
    /// Handles CreateAcls. Creating an existing ACL is not an error.
    pub fn create_acls(
        &mut self,
        request: &CreateAclsRequest,
    ) -> ControllerResult<CreateAclsResponse> {
        let supports_cidr_hosts = self.metadata_version().has_cidr_acls();

        // Two ACLs are the same if all their fields but the id are.
        let existing = self.image.acls.entries.values();
        let mut known: HashSet<_> = existing
            .map(|entry| {
                (
                    entry.resource_type,
                    &entry.resource_name,
                    entry.pattern_type,
                    &entry.principal,
                    &entry.host,
                    entry.operation,
                    entry.permission_type,
                )
            })
            .collect();

        let mut records = Vec::new();
        let mut results = Vec::new();
        for creation in &request.creations {
            if let Err(text) = validate(creation, supports_cidr_hosts) {
                let error = ApiError::new(ErrorCode::InvalidRequest, text);
                results.push(creation_error_result(error));
                continue;
            }

            let is_new = known.insert((
                creation.resource_type,
                &creation.resource_name,
                creation.resource_pattern_type,
                &creation.principal,
                &creation.host,
                creation.operation,
                creation.permission_type,
            ));
            if is_new {
                let id = Uuid::random(&mut self.random);
                records.push(to_acl_record(id, creation.clone()));
            }

            if records.len() > MAX_RECORDS_PER_OPERATION {
                return ControllerResult::without_records(reject_create_acls(
                    request,
                    ApiError::too_large(),
                ));
            }
            results.push(AclCreationResult::default());
        }

        ControllerResult {
            records,
            response: CreateAclsResponse {
                results,
                ..Default::default()
            },
        }
    }

    /// Handles DeleteAcls. If the filters match too many ACLs, none is deleted.
    pub fn delete_acls(&self, request: &DeleteAclsRequest) -> ControllerResult<DeleteAclsResponse> {
        let mut to_delete = BTreeSet::new();
        let mut filter_results = Vec::new();
        let mut match_count = 0;
        for filter in &request.filters {
            if let Err(error) = validate_filter(filter) {
                filter_results.push(filter_error_result(error));
                continue;
            }

            let found: Vec<&AccessControlEntry> = find_matching(&self.image.acls, filter).collect();
            to_delete.extend(found.iter().map(|entry| entry.id));
            match_count += found.len();

            if to_delete.len() > MAX_RECORDS_PER_OPERATION || match_count > MAX_DELETE_MATCHES {
                let text = format!(
                    "Cannot remove more than {MAX_RECORDS_PER_OPERATION} acls in a single delete \
                     operation."
                );
                return ControllerResult::without_records(reject_delete_acls(
                    request,
                    ApiError::new(ErrorCode::InvalidRequest, text),
                ));
            }

            let matching_acls = found.into_iter().cloned().map(to_deleted_acl).collect();
            filter_results.push(DeleteAclsFilterResult {
                matching_acls,
                error_message: None,
                ..Default::default()
            });
        }

        let records = to_delete.into_iter().map(|id| {
            VersionedRecord::new(
                RemoveAccessControlEntryRecord {
                    id,
                    ..Default::default()
                },
                0,
            )
        });

        ControllerResult {
            records: records.collect(),
            response: DeleteAclsResponse {
                filter_results,
                ..Default::default()
            },
        }
    }
}

/// Handles DescribeAcls. The resources are sorted by type and name.
pub fn describe_acls(acls: &AclsImage, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
        ..Default::default()
    };

    if let Err(error) = validate_filter(&filter) {
        return DescribeAclsResponse {
            error_code: error.code.code(),
            error_message: error.message,
            ..Default::default()
        };
    }

    let mut by_pattern: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for entry in find_matching(acls, &filter).cloned() {
        let pattern = (entry.resource_type, entry.resource_name, entry.pattern_type);
        let acl = AclDescription {
            principal: entry.principal,
            host: entry.host,
            operation: entry.operation,
            permission_type: entry.permission_type,
            ..Default::default()
        };
        by_pattern.entry(pattern).or_default().push(acl);
    }

    let resources = by_pattern.into_iter().map(|(pattern, acls)| {
        let (resource_type, resource_name, pattern_type) = pattern;
        DescribeAclsResource {
            resource_type,
            resource_name,
            pattern_type,
            acls,
            ..Default::default()
        }
    });

    DescribeAclsResponse {
        resources: resources.collect(),
        ..Default::default()
    }
}

/// Converts a metadata ACL entry to the authorizer's type.
pub fn to_acl(entry: &AccessControlEntry) -> Acl {
    Acl {
        resource_type: ResourceType::from_code(entry.resource_type),
        resource_name: entry.resource_name.clone(),
        pattern_type: PatternType::from_code(entry.pattern_type),
        principal: entry.principal.clone(),
        host: entry.host.clone(),
        operation: AclOperation::from_code(entry.operation),
        permission_type: AclPermissionType::from_code(entry.permission_type),
    }
}

fn validate(acl: &AclCreation, supports_cidr_hosts: bool) -> Result<(), String> {
    let resource_type = ResourceType::from_code(acl.resource_type);
    let pattern_type = PatternType::from_code(acl.resource_pattern_type);
    let operation = AclOperation::from_code(acl.operation);
    let permission_type = AclPermissionType::from_code(acl.permission_type);

    if resource_type == ResourceType::Cluster && acl.resource_name != Resource::CLUSTER.name {
        Err(format!(
            "The only valid name for the CLUSTER resource is {}",
            Resource::CLUSTER.name
        ))
    } else if acl.resource_name.is_empty() {
        Err("Invalid empty resource name".to_owned())
    } else if matches!(resource_type, ResourceType::Unknown | ResourceType::Any) {
        Err(format!("Invalid resourceType {resource_type}"))
    } else if !matches!(pattern_type, PatternType::Literal | PatternType::Prefixed) {
        Err(format!("Invalid patternType {pattern_type}"))
    } else if matches!(operation, AclOperation::Unknown | AclOperation::Any) {
        Err(format!("Invalid operation {operation}"))
    } else if !matches!(
        permission_type,
        AclPermissionType::Allow | AclPermissionType::Deny
    ) {
        Err(format!("Invalid permissionType {permission_type}"))
    } else if !acl.principal.contains(':') {
        let reason = "no colon is present separating the principal type from the principal name";
        Err(format!(
            "Could not parse principal from `{}` ({reason})",
            acl.principal
        ))
    } else if supports_cidr_hosts && acl.host.is_empty() {
        Err("Host pattern cannot be null or empty".to_owned())
    } else if supports_cidr_hosts && acl.host.contains('/') {
        Network::parse(&acl.host)
            .map(drop)
            .map_err(|reason| format!("Invalid CIDR notation '{}': {reason}", acl.host))
    } else {
        Ok(())
    }
}

fn validate_filter(filter: &DeleteAclsFilter) -> Result<(), ApiError> {
    if ResourceType::from_code(filter.resource_type_filter) == ResourceType::Unknown
        || PatternType::from_code(filter.pattern_type_filter) == PatternType::Unknown
    {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Unknown patternFilter.",
        ));
    }

    if AclOperation::from_code(filter.operation) == AclOperation::Unknown
        || AclPermissionType::from_code(filter.permission_type) == AclPermissionType::Unknown
    {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Unknown entryFilter.",
        ));
    }
    Ok(())
}

fn find_matching<'a>(
    acls: &'a AclsImage,
    filter: &DeleteAclsFilter,
) -> impl Iterator<Item = &'a AccessControlEntry> {
    acls.entries
        .values()
        .map(|entry| &**entry)
        .filter(move |entry| matches_filter(filter, entry))
}

fn matches_filter(filter: &DeleteAclsFilter, entry: &AccessControlEntry) -> bool {
    let text_matches =
        |wanted: &Option<String>, found: &str| wanted.as_ref().is_none_or(|wanted| wanted == found);

    [ResourceType::Any.code(), entry.resource_type].contains(&filter.resource_type_filter)
        && [AclOperation::Any.code(), entry.operation].contains(&filter.operation)
        && [AclPermissionType::Any.code(), entry.permission_type].contains(&filter.permission_type)
        && text_matches(&filter.principal_filter, &entry.principal)
        && text_matches(&filter.host_filter, &entry.host)
        && matches_pattern(filter, entry)
}

fn matches_pattern(filter: &DeleteAclsFilter, entry: &AccessControlEntry) -> bool {
    let name = filter.resource_name_filter.as_deref();
    let pattern = entry.resource_name.as_str();
    let has_the_name = name.is_none_or(|name| name == pattern);
    match (
        PatternType::from_code(filter.pattern_type_filter),
        PatternType::from_code(entry.pattern_type),
    ) {
        (PatternType::Any, _) => has_the_name,
        (PatternType::Match, PatternType::Prefixed) => {
            name.is_none_or(|name| name.starts_with(pattern))
        }
        (PatternType::Match, _) => has_the_name || pattern == WILDCARD,
        (wanted, found) => wanted == found && has_the_name,
    }
}

fn to_acl_record(id: Uuid, acl: AclCreation) -> VersionedRecord {
    let record = AccessControlEntryRecord {
        id,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name,
        pattern_type: acl.resource_pattern_type,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

fn to_deleted_acl(entry: AccessControlEntry) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: entry.resource_type,
        resource_name: entry.resource_name,
        pattern_type: entry.pattern_type,
        principal: entry.principal,
        host: entry.host,
        operation: entry.operation,
        permission_type: entry.permission_type,
        ..Default::default()
    }
}

fn creation_error_result(error: ApiError) -> AclCreationResult {
    AclCreationResult {
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}

fn filter_error_result(error: ApiError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult {
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}

/// Returns the error for ACL requests when no authorizer is configured.
pub fn security_disabled_error() -> ApiError {
    ApiError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}

pub fn reject_create_acls(request: &CreateAclsRequest, error: ApiError) -> CreateAclsResponse {
    CreateAclsResponse {
        results: vec![creation_error_result(error); request.creations.len()],
        ..Default::default()
    }
}

pub fn reject_delete_acls(request: &DeleteAclsRequest, error: ApiError) -> DeleteAclsResponse {
    DeleteAclsResponse {
        filter_results: vec![filter_error_result(error); request.filters.len()],
        ..Default::default()
    }
}
