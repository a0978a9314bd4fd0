//! Turns the arguments into resources and their access control entries.
//!
//! Source: `AclCommand.getResourceFilterToAcls` and what it calls.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::args::Options;
use ottla_cli::exit::{Failure, Usage};
use ottla_client_core::admin::{AccessControlEntry, AclBindingFilter, ResourcePattern};
use ottla_security::acl::Resource;
use ottla_wire::common::suggest;
use ottla_wire::protocol::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};

use super::options::{pattern_type, to_pascal_case};

pub(super) type AclsByResource = BTreeMap<ResourcePattern, BTreeSet<AccessControlEntry>>;

/// Maps each resource flag to its resource type.
pub(super) const RESOURCE_FLAGS: [(&str, ResourceType); 5] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("delegation-token", ResourceType::DelegationToken),
    ("user-principal", ResourceType::User),
];

/// Returns the ACL filter that matches a resource, or one entry of it.
pub(super) fn binding_filter(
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

pub(super) fn parse_resources(options: &Options) -> Result<BTreeSet<ResourcePattern>, Usage> {
    let pattern_type = pattern_type(options)?;
    let mut resources = BTreeSet::new();
    for (name, resource_type) in RESOURCE_FLAGS {
        let trimmed = |text: &str| {
            if resource_type == ResourceType::TransactionalId {
                text.to_owned()
            } else {
                text.trim().to_owned()
            }
        };

        let patterns = options
            .values(name)
            .into_iter()
            .map(|text| ResourcePattern {
                resource_type,
                name: trimmed(text),
                pattern_type,
            });
        resources.extend(patterns);
    }

    if pattern_type == PatternType::Literal && (options.has("cluster") || options.has("idempotent"))
    {
        resources.insert(cluster_resource());
    }

    Ok(resources)
}

fn cluster_resource() -> ResourcePattern {
    ResourcePattern {
        resource_type: ResourceType::Cluster,
        name: Resource::CLUSTER.name.to_owned(),
        pattern_type: PatternType::Literal,
    }
}

/// Builds each resource's ACL entries from the arguments. An empty set selects all entries.
pub(super) fn entries(options: &Options) -> anyhow::Result<AclsByResource> {
    let producer = options.has("producer");
    let consumer = options.has("consumer");
    if !producer && !consumer {
        let per_resource = build_entries(options, &parse_operations(options)?)?;
        let entries = required_resources(options)?
            .into_iter()
            .map(|resource| (resource, per_resource.clone()))
            .collect::<BTreeMap<_, _>>();
        validate(options, &entries)?;
        return Ok(entries);
    }

    let resources = required_resources(options)?;
    let mut entries = AclsByResource::new();

    use AclOperation::{Create, Describe, IdempotentWrite, Read, Write};

    let mut add = |resource_type, operations: &[AclOperation]| -> anyhow::Result<()> {
        let needed = build_entries(options, operations)?;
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

    if producer && options.has("idempotent") {
        entries.insert(
            cluster_resource(),
            build_entries(options, &[IdempotentWrite])?,
        );
    }

    Ok(entries)
}

fn required_resources(options: &Options) -> Result<BTreeSet<ResourcePattern>, Usage> {
    let resources = parse_resources(options)?;
    if !resources.is_empty() {
        return Ok(resources);
    }
    Err(Usage::new(
        "You must provide at least one resource: --topic <topic> or --cluster or --group <group> \
         or --delegation-token <Delegation Token ID>",
    ))
}

/// Parses `--operation`. The error lists both unknown operations and operations that the resource
/// type does not support.
fn parse_operations(options: &Options) -> Result<Vec<AclOperation>, Failure> {
    let names = options.values("operation");
    if names.is_empty() {
        return Ok(vec![AclOperation::All]);
    }
    let operations = names
        .into_iter()
        .map(|name| match parse_operation(options, name.trim()) {
            Some(AclOperation::Any) => Err(Failure::new("operation must not be ANY")),
            Some(operation) => Ok(operation),
            None => Ok(AclOperation::Unknown),
        });
    operations.collect()
}

/// Kafka's tool accepts operation names only without underscores, although it prints them with
/// underscores.
fn parse_operation(options: &Options, name: &str) -> Option<AclOperation> {
    AclOperation::parse(name).filter(|_| !(options.uses_kafka_errors() && name.contains('_')))
}

fn build_entries(
    options: &Options,
    operations: &[AclOperation],
) -> anyhow::Result<BTreeSet<AccessControlEntry>> {
    let mut entries = BTreeSet::new();

    // `--explain` checks the entries that `--add` would create for its principals.
    let allowed = if options.has("explain") {
        "principal"
    } else {
        "allow-principal"
    };
    let sides = [
        (allowed, "allow-host", AclPermissionType::Allow),
        ("deny-principal", "deny-host", AclPermissionType::Deny),
    ];

    for (principals, hosts, permission_type) in sides {
        let hosts = if options.has(hosts) {
            options.values(hosts)
        } else {
            vec!["*"]
        };

        for principal in parse_principals(options, principals)? {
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

pub(super) fn parse_principals(options: &Options, flag: &str) -> Result<BTreeSet<String>, Failure> {
    // An empty `--principal` value is ignored.
    let texts = options
        .values(flag)
        .into_iter()
        .map(str::trim)
        .filter(|text| !(text.is_empty() && flag == "principal"));
    let check = |text: &str| match text.split_once(':') {
        Some(_) => Ok(text.to_owned()),
        None => {
            let failure = Failure::new(format!(
                "expected a string in format principalType:principalName but got {text}"
            ));
            Err(if text.is_empty() || options.uses_kafka_errors() {
                failure
            } else {
                failure.advise(format!("did you mean User:{text}?"))
            })
        }
    };
    texts.map(check).collect()
}

/// Returns an error if a resource type does not support an operation that was given for it.
fn validate(options: &Options, entries: &AclsByResource) -> Result<(), Usage> {
    for (resource, entries) in entries {
        let known = resource.resource_type.operations();
        let fits =
            |operation: &AclOperation| *operation == AclOperation::All || known.contains(operation);
        if entries.iter().all(|entry| fits(&entry.operation)) {
            continue;
        }

        let names = known
            .iter()
            .chain([&AclOperation::All])
            .map(|operation| operation.name())
            .collect::<Vec<_>>()
            .join(", ");
        let kafka_message = format!(
            "ResourceType {} only supports operations [{names}]",
            resource.resource_type
        );
        let unknown = options
            .values("operation")
            .into_iter()
            .map(str::trim)
            .find(|name| parse_operation(options, name).is_none());

        let valid: Vec<String> = known
            .iter()
            .chain([&AclOperation::All])
            .map(|operation| to_pascal_case(operation.name()))
            .collect();
        let own_message = match unknown {
            Some(name) => match suggest::closest(name, valid.iter().map(String::as_str)) {
                Some(near) => format!("unknown operation '{name}'; did you mean {near}?"),
                None => format!("unknown operation '{name}'; {kafka_message}"),
            },
            None => kafka_message.clone(),
        };
        return Err(options.mistake(kafka_message, own_message));
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::options::command;
    use super::*;

    fn format_entries(line: &str) -> Result<Vec<String>, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false).map_err(|usage| usage.0)?;
        let entries = entries(&options).map_err(|error| error.to_string())?;

        let line = |resource: &ResourcePattern, entry: &AccessControlEntry| {
            format!(
                "{} {} {} {} {} {}",
                resource.resource_type,
                resource.name,
                entry.permission_type,
                entry.principal,
                entry.host,
                entry.operation
            )
        };

        Ok(entries
            .iter()
            .flat_map(|(resource, entries)| {
                entries
                    .iter()
                    .map(|entry| line(resource, entry))
                    .collect::<Vec<_>>()
            })
            .collect())
    }

    #[test]
    fn entries_are_all_combinations() {
        assert_eq!(
            format_entries(
                "--topic t --allow-principal User:a --allow-principal User:b --allow-host h \
                 --operation read --operation WRITE"
            ),
            Ok([
                "User:a h READ",
                "User:a h WRITE",
                "User:b h READ",
                "User:b h WRITE"
            ]
            .map(|entry| format!("TOPIC t ALLOW {entry}"))
            .into())
        );
        assert_eq!(
            format_entries("--cluster --deny-principal User:*"),
            Ok(vec!["CLUSTER kafka-cluster DENY User:* * ALL".to_owned()])
        );
    }

    #[test]
    fn roles_are_sets_of_operations() {
        let both = format_entries(
            "--topic t --group g --producer --consumer --allow-principal User:a --transactional-id \
             x",
        )
        .unwrap();

        let expected = [
            "TOPIC t ALLOW User:a * READ",
            "TOPIC t ALLOW User:a * WRITE",
            "TOPIC t ALLOW User:a * CREATE",
            "TOPIC t ALLOW User:a * DESCRIBE",
            "GROUP g ALLOW User:a * READ",
            "TRANSACTIONAL_ID x ALLOW User:a * WRITE",
            "TRANSACTIONAL_ID x ALLOW User:a * DESCRIBE",
        ];
        assert_eq!(both, expected);

        let idempotent =
            format_entries("--topic t --producer --idempotent --allow-principal User:a").unwrap();
        assert_eq!(
            idempotent.last().unwrap(),
            "CLUSTER kafka-cluster ALLOW User:a * IDEMPOTENT_WRITE"
        );
    }

    #[test]
    fn errors_suggest_a_fix() {
        let mistake = |line: &str| format_entries(line).unwrap_err();
        assert!(
            mistake("--topic t --allow-principal alice")
                .ends_with("but got alice; did you mean User:alice?")
        );
        assert_eq!(
            mistake("--topic t --allow-principal User:a --operation Raed"),
            "unknown operation 'Raed'; did you mean Read?"
        );
        assert_eq!(
            mistake("--delegation-token t --allow-principal User:a --operation Write"),
            "ResourceType DELEGATION_TOKEN only supports operations [DESCRIBE, ALL]"
        );
        assert!(
            mistake("--allow-principal User:a")
                .starts_with("You must provide at least one resource: ")
        );
        assert!(
            mistake("--topic t --resource-pattern-type regex")
                .starts_with("--resource-pattern-type takes literal, prefixed")
        );
    }
}
