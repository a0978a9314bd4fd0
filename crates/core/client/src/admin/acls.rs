//! Access control lists. Source: `KafkaAdminClient.describeAcls`, `createAcls`, `deleteAcls`.

use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_acls_request::AclCreation;
use ottla_wire::protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_wire::protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};

use super::{Admin, MISSING_FROM_RESPONSE, Results};
use crate::error::{ApiError, ClientError};

/// The resources to which an [`AccessControlEntry`] applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourcePattern {
    pub resource_type: ResourceType,
    pub name: String,
    pub pattern_type: PatternType,
}

/// Allows or denies an operation to a principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessControlEntry {
    /// For example `User:alice`.
    pub principal: String,
    /// The address from which the principal connects, or `*` for any.
    pub host: String,
    pub operation: AclOperation,
    pub permission_type: AclPermissionType,
}

/// An ACL: an entry, and the resources to which it applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclBinding {
    pub pattern: ResourcePattern,
    pub entry: AccessControlEntry,
}

/// Selects ACLs to describe or delete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclBindingFilter {
    pub resource_type: ResourceType,
    /// `None` matches all names.
    pub name: Option<String>,
    pub pattern_type: PatternType,
    /// `None` matches all entries.
    pub entry: Option<AccessControlEntry>,
}

impl AclBindingFilter {
    /// Matches every ACL.
    pub const ANY: AclBindingFilter = AclBindingFilter {
        resource_type: ResourceType::Any,
        name: None,
        pattern_type: PatternType::Any,
        entry: None,
    };

    fn operation(&self) -> i8 {
        self.entry
            .as_ref()
            .map_or(AclOperation::Any, |entry| entry.operation)
            .code()
    }

    fn permission_type(&self) -> i8 {
        self.entry
            .as_ref()
            .map_or(AclPermissionType::Any, |entry| entry.permission_type)
            .code()
    }
}

/// Builds an ACL from the fields that all responses have in common.
fn to_acl_binding(
    resource: (i8, String, i8),
    principal: String,
    host: String,
    operation: i8,
    permission_type: i8,
) -> AclBinding {
    let (resource_type, name, pattern_type) = resource;
    AclBinding {
        pattern: ResourcePattern {
            resource_type: ResourceType::from_code(resource_type),
            name,
            pattern_type: PatternType::from_code(pattern_type),
        },
        entry: AccessControlEntry {
            principal,
            host,
            operation: AclOperation::from_code(operation),
            permission_type: AclPermissionType::from_code(permission_type),
        },
    }
}

impl Admin {
    /// Returns the ACLs that match a filter.
    pub async fn describe_acls(
        &self,
        filter: &AclBindingFilter,
    ) -> Result<Vec<AclBinding>, ClientError> {
        let call = &self.call();
        let build = |_, _| {
            Ok(DescribeAclsRequest {
                resource_type_filter: filter.resource_type.code(),
                resource_name_filter: filter.name.clone(),
                pattern_type_filter: filter.pattern_type.code(),
                principal_filter: filter.entry.as_ref().map(|entry| entry.principal.clone()),
                host_filter: filter.entry.as_ref().map(|entry| entry.host.clone()),
                operation: filter.operation(),
                permission_type: filter.permission_type(),
                ..Default::default()
            })
        };

        let code = |response: &DescribeAclsResponse| ErrorCode::from_code(response.error_code);
        let response = call.call_controller("describeAcls", build, code).await?;
        ApiError::check(response.error_code, response.error_message)?;

        let bindings = response.resources.into_iter().flat_map(|resource| {
            let pattern = (
                resource.resource_type,
                resource.resource_name,
                resource.pattern_type,
            );

            resource.acls.into_iter().map(move |acl| {
                to_acl_binding(
                    pattern.clone(),
                    acl.principal,
                    acl.host,
                    acl.operation,
                    acl.permission_type,
                )
            })
        });

        Ok(bindings.collect())
    }

    /// Creates ACLs. Each one succeeds or fails on its own.
    pub async fn create_acls(&self, bindings: &[AclBinding]) -> Results<AclBinding, ()> {
        let call = &self.call();
        let creations = bindings.iter().map(|binding| AclCreation {
            resource_type: binding.pattern.resource_type.code(),
            resource_name: binding.pattern.name.clone(),
            resource_pattern_type: binding.pattern.pattern_type.code(),
            principal: binding.entry.principal.clone(),
            host: binding.entry.host.clone(),
            operation: binding.entry.operation.code(),
            permission_type: binding.entry.permission_type.code(),
            ..Default::default()
        });

        let creations: Vec<AclCreation> = creations.collect();
        let build = |_, _| {
            Ok(CreateAclsRequest {
                creations: creations.clone(),
                ..Default::default()
            })
        };
        let code = |response: &CreateAclsResponse| {
            first_error_code(response.results.iter().map(|result| result.error_code))
        };

        let results = match call.call_controller("createAcls", build, code).await {
            Ok(response) => response
                .results
                .into_iter()
                .map(|result| ApiError::check(result.error_code, result.error_message))
                .collect(),
            Err(error) => vec![Err(error); bindings.len()],
        };
        zip_results(bindings, results)
    }

    /// Deletes the ACLs that match the filters, and returns the deleted ones for each filter.
    pub async fn delete_acls(
        &self,
        filters: &[AclBindingFilter],
    ) -> Results<AclBindingFilter, Vec<AclBinding>> {
        let call = &self.call();
        let wanted = filters.iter().map(|filter| DeleteAclsFilter {
            resource_type_filter: filter.resource_type.code(),
            resource_name_filter: filter.name.clone(),
            pattern_type_filter: filter.pattern_type.code(),
            principal_filter: filter.entry.as_ref().map(|entry| entry.principal.clone()),
            host_filter: filter.entry.as_ref().map(|entry| entry.host.clone()),
            operation: filter.operation(),
            permission_type: filter.permission_type(),
            ..Default::default()
        });

        let wanted: Vec<DeleteAclsFilter> = wanted.collect();
        let build = |_, _| {
            Ok(DeleteAclsRequest {
                filters: wanted.clone(),
                ..Default::default()
            })
        };
        let code = |response: &DeleteAclsResponse| {
            first_error_code(
                response
                    .filter_results
                    .iter()
                    .map(|result| result.error_code),
            )
        };

        let results = match call.call_controller("deleteAcls", build, code).await {
            Ok(response) => {
                let results = response.filter_results.into_iter().map(|result| {
                    ApiError::check(result.error_code, result.error_message)?;
                    let deleted = result.matching_acls.into_iter().map(|acl| {
                        ApiError::check(acl.error_code, acl.error_message)?;
                        let pattern = (acl.resource_type, acl.resource_name, acl.pattern_type);
                        Ok(to_acl_binding(
                            pattern,
                            acl.principal,
                            acl.host,
                            acl.operation,
                            acl.permission_type,
                        ))
                    });
                    deleted.collect()
                });

                results.collect()
            }
            Err(error) => vec![Err(error); filters.len()],
        };

        zip_results(filters, results)
    }
}

/// Returns the first item's error code. An inactive controller returns the same code for all items.
fn first_error_code(mut codes: impl Iterator<Item = i16>) -> ErrorCode {
    ErrorCode::from_code(codes.next().unwrap_or_default())
}

/// Pairs items with their results by position, because these responses do not name the items.
fn zip_results<K: Ord + Clone, T>(
    items: &[K],
    results: Vec<Result<T, ClientError>>,
) -> Results<K, T> {
    let missing = || {
        Err(ApiError::new(
            ErrorCode::UnknownServerError,
            Some(MISSING_FROM_RESPONSE.to_owned()),
        )
        .into())
    };
    let mut results = results.into_iter();
    items
        .iter()
        .map(|item| (item.clone(), results.next().unwrap_or_else(missing)))
        .collect()
}

/// Returns whether one of these ACLs has a CIDR host, and the cluster supports CIDR matching.
pub async fn matches_networks(admin: &Admin, acls: &[AclBinding]) -> Result<bool, ClientError> {
    /// The level 4.4-IV1 of metadata.version.
    const MIN_VERSION_WITH_CIDR: i16 = 32;
    if !acls.iter().any(|acl| acl.entry.host.contains('/')) {
        return Ok(false);
    }
    let levels = admin.describe_features(None).await?.finalized;
    Ok(levels
        .get("metadata.version")
        .is_some_and(|level| level.max >= MIN_VERSION_WITH_CIDR))
}
