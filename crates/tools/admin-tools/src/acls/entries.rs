//! Turns the arguments into resources and their access control entries.
//!
//! Source: `AclCommand.getResourceFilterToAcls` and what it calls.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::{Failure, Usage};
use ottla_client_core::admin::{AccessControlEntry, ResourcePattern};
use ottla_operations::acls::text::to_pascal_case;
use ottla_operations::acls::{AclsByResource, Entries};
use ottla_security::acl::Resource;
use ottla_wire::common::suggest;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

/// The parts of the ACLs as the user wrote them. Every combination of them is an ACL.
pub(super) struct Parts<'a> {
    pub(super) resources: BTreeSet<ResourcePattern>,
    pub(super) allowed: Subjects<'a>,
    pub(super) denied: Subjects<'a>,
    pub(super) operations: Vec<&'a str>,
    pub(super) producer: bool,
    pub(super) consumer: bool,
    pub(super) idempotent: bool,
    pub(super) uses_kafka_errors: bool,
}

pub(super) struct Subjects<'a> {
    pub(super) principals: Vec<&'a str>,
    /// Empty for all hosts.
    pub(super) hosts: Vec<&'a str>,
}

pub(super) fn cluster_resource() -> ResourcePattern {
    ResourcePattern {
        resource_type: ResourceType::Cluster,
        name: Resource::CLUSTER.name.to_owned(),
        pattern_type: PatternType::Literal,
    }
}

impl Parts<'_> {
    /// Builds each resource's ACL entries from the parts. An empty set selects all entries.
    pub(super) fn entries(&self) -> anyhow::Result<AclsByResource> {
        let Parts {
            producer, consumer, ..
        } = *self;
        if !producer && !consumer {
            let per_resource = self.build_entries(&self.parse_operations()?)?;
            let entries = self
                .required_resources()?
                .iter()
                .map(|resource| (resource.clone(), per_resource.clone()))
                .collect::<BTreeMap<_, _>>();
            self.validate(&entries)?;
            return Ok(entries);
        }

        let resources = self.required_resources()?;
        let mut entries = AclsByResource::new();

        use AclOperation::{Create, Describe, IdempotentWrite, Read, Write};

        let mut add = |resource_type, operations: &[AclOperation]| -> anyhow::Result<()> {
            let needed = self.build_entries(operations)?;
            for resource in resources
                .iter()
                .filter(|resource| resource.resource_type == resource_type)
            {
                entries
                    .entry(resource.clone())
                    .or_default()
                    .extend(needed.iter().cloned());
            }
            Ok(())
        };

        if producer {
            add(ResourceType::Topic, &[Write, Describe, Create])?;
            add(ResourceType::TransactionalId, &[Write, Describe])?;
        }

        if consumer {
            add(ResourceType::Topic, &[Read, Describe])?;
            add(ResourceType::Group, &[Read])?;
        }

        if producer && self.idempotent {
            entries.insert(cluster_resource(), self.build_entries(&[IdempotentWrite])?);
        }

        Ok(entries)
    }

    fn required_resources(&self) -> Result<&BTreeSet<ResourcePattern>, Usage> {
        if !self.resources.is_empty() {
            return Ok(&self.resources);
        }
        Err(Usage::new(
            "You must provide at least one resource: --topic <topic> or --cluster or --group \
             <group> or --delegation-token <Delegation Token ID>",
        ))
    }

    /// Parses `--operation`. The error lists both unknown operations and operations that the
    /// resource type does not support.
    fn parse_operations(&self) -> Result<Vec<AclOperation>, Failure> {
        let names = &self.operations;
        if names.is_empty() {
            return Ok(vec![AclOperation::All]);
        }
        let operations = names
            .iter()
            .map(|name| match self.parse_operation(name.trim()) {
                Some(AclOperation::Any) => Err(Failure::new("operation must not be ANY")),
                Some(operation) => Ok(operation),
                None => Ok(AclOperation::Unknown),
            });
        operations.collect()
    }

    /// Kafka's tool accepts operation names only without underscores, although it prints them with
    /// underscores.
    fn parse_operation(&self, name: &str) -> Option<AclOperation> {
        AclOperation::parse(name).filter(|_| !(self.uses_kafka_errors && name.contains('_')))
    }

    fn build_entries(&self, operations: &[AclOperation]) -> anyhow::Result<Entries> {
        let mut entries = BTreeSet::new();

        for (subjects, permission_type) in [
            (&self.allowed, AclPermissionType::Allow),
            (&self.denied, AclPermissionType::Deny),
        ] {
            let hosts = if subjects.hosts.is_empty() {
                &["*"]
            } else {
                &subjects.hosts[..]
            };

            for principal in parse_principals(&subjects.principals, self.uses_kafka_errors)? {
                for (operation, host) in operations
                    .iter()
                    .flat_map(|operation| hosts.iter().map(move |host| (*operation, host.trim())))
                {
                    let principal = principal.clone();
                    let host = host.to_owned();
                    entries.insert(AccessControlEntry {
                        principal,
                        host,
                        operation,
                        permission_type,
                    });
                }
            }
        }

        Ok(entries)
    }

    /// Returns an error if a resource type does not support an operation that was given for it.
    fn validate(&self, entries: &AclsByResource) -> Result<(), Usage> {
        for (resource, entries) in entries {
            let known = resource.resource_type.operations();
            let fits = |operation: &AclOperation| {
                *operation == AclOperation::All || known.contains(operation)
            };
            if entries.iter().all(|entry| fits(&entry.operation)) {
                continue;
            }

            let supported = known.iter().chain([&AclOperation::All]);
            let supported: Vec<&str> = supported.map(|operation| operation.name()).collect();
            let names = supported.join(", ");
            let kafka_message = format!(
                "ResourceType {} only supports operations [{names}]",
                resource.resource_type
            );
            let unknown = self
                .operations
                .iter()
                .map(|name| name.trim())
                .find(|name| self.parse_operation(name).is_none());

            let valid: Vec<String> = supported.into_iter().map(to_pascal_case).collect();
            return Err(Usage(match unknown.filter(|_| !self.uses_kafka_errors) {
                Some(name) => match suggest::closest(name, valid.iter().map(String::as_str)) {
                    Some(near) => format!("unknown operation '{name}'; did you mean {near}?"),
                    None => format!("unknown operation '{name}'; {kafka_message}"),
                },
                None => kafka_message,
            }));
        }

        Ok(())
    }
}

/// `Group` is the usual type of custom authorizers.
pub(super) const PRINCIPAL_TYPES: [&str; 2] = ["User", "Group"];

/// Returns an error for a principal such as `user:alice`, whose type is in the wrong case.
pub(super) fn wrong_case_error(principal: &str) -> Option<String> {
    let (written, name) = principal.split_once(':')?;
    let meant = PRINCIPAL_TYPES
        .into_iter()
        .find(|known| *known != written && known.eq_ignore_ascii_case(written))?;

    Some(format!(
        "{principal} will not match any user: the type is case-sensitive, so use {meant}:{name}"
    ))
}

pub(super) fn parse_principals(
    texts: &[&str],
    uses_kafka_errors: bool,
) -> Result<BTreeSet<String>, Failure> {
    let check = |text: &str| match text.split_once(':') {
        Some(_) => Ok(text.to_owned()),
        None => {
            let failure = Failure::new(format!(
                "expected a string in format principalType:principalName but got {text}"
            ));
            Err(if text.is_empty() || uses_kafka_errors {
                failure
            } else {
                failure.advise(format!("did you mean User:{text}?"))
            })
        }
    };
    texts.iter().map(|text| check(text.trim())).collect()
}
