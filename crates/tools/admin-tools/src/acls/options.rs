//! Defines the arguments of `kafka-acls` and parses them into a request.
//!
//! Source: `AclCommand.AclCommandOptions`.

use std::collections::BTreeSet;

use clap::Command;
use ottla_cli::args::{
    self, Options, bootstrap_controller, connection_args, flag, optional_value, value,
};
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::admin::ResourcePattern;
use ottla_operations::acls::AclsByResource;
use ottla_operations::acls::explain::AccessQuery;
use ottla_operations::acls::text::{RESOURCE_FLAGS, to_pascal_case};
use ottla_security::acl::{WILDCARD, host_text};
use ottla_security::principal::Principal;
use ottla_wire::protocol::acls::{AclOperation, PatternType, ResourceType};

use super::entries::{
    PRINCIPAL_TYPES, Parts, Subjects, cluster_resource, parse_principals, wrong_case_error,
};
use super::request::{Action, IneffectiveNetworks, Request};

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-acls",
        "List, add and remove access control lists (ACLs)",
    )
    .args(connection_args())
    .arg(bootstrap_controller())
    .next_help_heading("Actions")
    .args([
        flag("list", "List ACLs, optionally filtered by resource"),
        flag("add", "Add ACLs"),
        flag(
            "remove",
            "Remove ACLs. Without a principal, removes all ACLs of the resource",
        ),
        flag(
            "explain",
            "Explain whether --principal has access. Also prints the command that would grant it",
        ),
    ])
    .next_help_heading("Resources")
    .args([
        value(
            "topic",
            "TOPIC",
            "Topic name, or '*' for all. May be repeated",
        ),
        value(
            "group",
            "GROUP",
            "Group ID, or '*' for all. May be repeated",
        ),
        flag("cluster", "Select the cluster resource"),
        value(
            "transactional-id",
            "ID",
            "Transactional ID, or '*' for all. May be repeated",
        ),
        value(
            "delegation-token",
            "TOKEN",
            "Delegation token ID, or '*' for all. May be repeated",
        ),
        value(
            "user-principal",
            "PRINCIPAL",
            "User whose tokens others may create or describe. May be repeated",
        ),
        value(
            "resource-pattern-type",
            "TYPE",
            "How resource names match [default: literal]",
        )
        .long_help(
            "How resource names match: literal or prefixed. Listing and removing also accept any \
             (either type with exactly this name) and match (all ACLs that affect the resource) \
             [default: literal]",
        ),
    ])
    .next_help_heading("Permissions")
    .args([
        value(
            "allow-principal",
            "PRINCIPAL",
            "Principal to allow, such as User:alice. Use 'User:*' for everyone; may be repeated",
        ),
        value(
            "deny-principal",
            "PRINCIPAL",
            "Principal to deny. Takes precedence over allow rules; may be repeated",
        ),
        value(
            "allow-host",
            "HOST",
            "IP address or network for --allow-principal. May be repeated [default: *]",
        ),
        value(
            "deny-host",
            "HOST",
            "IP address or network for --deny-principal. May be repeated [default: *]",
        ),
        value(
            "operation",
            "OPERATION",
            "Operation, such as Read [default: All]",
        )
        .long_help(format!(
            "Operation to allow or deny. May be repeated [default: All]. One of {}",
            operation_names().join(", ")
        )),
        optional_value(
            "principal",
            "PRINCIPAL",
            "Principal to filter by (--list) or to check (--explain). May be repeated",
        ),
        value(
            "host",
            "ADDRESS",
            "With --explain: client IP address. By default, only ACLs for all hosts are considered",
        ),
        flag(
            "producer",
            "Use the permissions that a producer needs. These are Write, Describe and Create on \
             topics, and Write and Describe on transactional IDs",
        ),
        flag(
            "consumer",
            "Use the permissions that a consumer needs. These are Read and Describe on topics, and \
             Read on groups",
        ),
        flag(
            "idempotent",
            "With --producer: include IdempotentWrite on the cluster, which is required before \
             Kafka 2.8",
        ),
        flag("force", "Same as --yes"),
        flag("dry-run", "Preview the changes without applying them"),
    ])
    .after_help(
        "Examples:\n  \
         kafka-acls --bootstrap-server localhost:9092 --list --topic orders\n  \
         kafka-acls --bootstrap-server localhost:9092 --add --allow-principal User:alice \
         --producer --topic orders\n  \
         kafka-acls --bootstrap-server localhost:9092 --add --allow-principal User:bob \
         --operation Read \\\n      \
         --topic shop- --resource-pattern-type prefixed\n  \
         kafka-acls --bootstrap-server localhost:9092 --explain --principal User:bob \
         --operation Read --topic orders\n  \
         kafka-acls --bootstrap-server localhost:9092 --remove --allow-principal User:bob \
         --topic orders --dry-run",
    );

    args::with_general_args(command)
}

/// Returns the names of the operations that can be allowed or denied, as users type them.
pub fn operation_names() -> Vec<String> {
    AclOperation::ALL
        .iter()
        .filter(|operation| **operation != AclOperation::Any)
        .map(|operation| to_pascal_case(operation.name()))
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verb {
    List,
    Add,
    Remove,
    Explain,
}

/// Checks the combination of flags in the same order as Kafka's tool, and returns the action.
fn parse_verb(session: &Session, options: &Options) -> Result<Verb, Usage> {
    if options.has("bootstrap-server") && options.has("bootstrap-controller") {
        return Err(Usage::new(
            "Only one of --bootstrap-server or --bootstrap-controller must be specified",
        ));
    }

    connect::require_servers_or(
        session,
        options.connection(),
        "One of --bootstrap-server or --bootstrap-controller must be specified",
    )?;
    options.conflict("explain", &["list", "add", "remove"])?;

    let actions = [
        ("list", Verb::List),
        ("add", Verb::Add),
        ("remove", Verb::Remove),
        ("explain", Verb::Explain),
    ];
    let mut given = actions.iter().filter(|(name, _)| options.has(name));

    let (Some(&(_, action)), None) = (given.next(), given.next()) else {
        return Err(Usage::new(
            "Command must include exactly one action: --list, --add, --remove. ",
        ));
    };

    options.conflict(
        "list",
        &[
            "producer",
            "consumer",
            "allow-host",
            "allow-principal",
            "deny-host",
            "deny-principal",
        ],
    )?;

    options.conflict(
        "explain",
        &[
            "allow-host",
            "allow-principal",
            "deny-host",
            "deny-principal",
            "resource-pattern-type",
        ],
    )?;

    for (role, word) in [("producer", "produce"), ("consumer", "consume")] {
        if options.is_short() && options.has(role) && options.has("operation") {
            return Err(Usage(format!(
                "'{word}' and single operations cannot be used together"
            )));
        }
        options.conflict(role, &["operation", "deny-principal", "deny-host"])?;
    }

    if options.has("principal") && !matches!(action, Verb::List | Verb::Explain) {
        let advice = "; to add or remove use --allow-principal or --deny-principal";
        let kafka_message = "The --principal option is only available if --list is set";
        return Err(options.mistake(kafka_message, format!("{kafka_message}{advice}")));
    }

    if options.has("producer") && !options.has("topic") {
        return Err(Usage::new(if options.is_short() {
            "'produce' needs a topic, as in 'topic orders'"
        } else {
            "With --producer you must specify a --topic"
        }));
    }

    if options.has("idempotent") && !options.has("producer") {
        return Err(Usage::new(
            "The --idempotent option is only available if --producer is set",
        ));
    }

    let has_producer_only_resource =
        !options.has("producer") && (options.has("cluster") || options.has("transactional-id"));
    if options.has("consumer")
        && (!options.has("topic") || !options.has("group") || has_producer_only_resource)
    {
        return Err(Usage::new(if options.is_short() {
            "'consume' needs a topic and a group, and nothing else, as in 'topic orders group \
             readers'"
        } else {
            "With --consumer you must specify a --topic and a --group and no --cluster or \
             --transactional-id option should be specified."
        }));
    }

    if action == Verb::Remove
        && !session.compat()
        && !options.has("allow-principal")
        && !options.has("deny-principal")
    {
        // Without a principal, Kafka's tool ignores these flags and also removes the DENY entries.
        let is_every_operation = options
            .values("operation")
            .iter()
            .all(|name| name.eq_ignore_ascii_case("all"));
        let narrows =
            |name: &&str| options.has(name) && !(*name == "operation" && is_every_operation);

        if let Some(name) = [
            "operation",
            "allow-host",
            "deny-host",
            "producer",
            "consumer",
        ]
        .into_iter()
        .find(narrows)
        {
            let advice = "add --allow-principal or --deny-principal, or omit it to remove every \
                          ACL of the resource";
            return Err(Usage(format!(
                "--{name} selects nothing without a principal; {advice}"
            )));
        }
    }

    for (host, principal) in [
        ("allow-host", "allow-principal"),
        ("deny-host", "deny-principal"),
    ] {
        // Kafka's tool ignores a host flag without the matching principal flag, and changes the
        // entries of the other permission type for all hosts.
        if !session.compat() && options.has(host) && !options.has(principal) {
            return Err(Usage(format!(
                "--{host} has no effect without --{principal}; add that option, or remove the host"
            )));
        }
    }

    options.require_used_with("host", &["explain"])?;
    options.require_used_with("dry-run", &["add", "remove"])?;
    options.require_used_with("force", &["add", "remove", "list"])?;
    Ok(action)
}

pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
    let verb = parse_verb(session, options)?;

    // A removal may be meant for the very ACL that has the wrong type.
    if verb != Verb::Remove && !session.compat() {
        let given = options.occurrences(&["principal", "allow-principal", "deny-principal"]);
        let principals = given.iter().map(|(_, text)| text.trim()).collect();
        let is_strict = verb == Verb::Add && session.is_ottla_command();
        check_principal_types(session, principals, is_strict)?;
    }

    let parts = parse_parts(options, verb)?;
    let dry_run = options.has("dry-run");
    let action = match verb {
        Verb::List => Action::List {
            principals: parse_principals(&parts.allowed.principals, parts.uses_kafka_errors)?,
            resources: parts.resources,
        },
        Verb::Explain => {
            let host = match options.value("host")? {
                None => WILDCARD.to_owned(),
                Some(text) => host_text(text.parse().map_err(|_| {
                    Usage(format!(
                        "--host takes the client's IP address, not '{text}'"
                    ))
                })?),
            };
            Action::Explain(access_queries(parts.entries()?, &host)?)
        }
        Verb::Add => {
            let acls = parts.entries()?;
            if acls.values().any(BTreeSet::is_empty) {
                let text = "You must specify one of: --allow-principal, --deny-principal when \
                            trying to add ACLs.";
                return Err(Usage::new(text).into());
            }

            let ineffective_networks = if session.compat() {
                IneffectiveNetworks::Ignore
            } else if session.is_ottla_command() {
                IneffectiveNetworks::Reject
            } else {
                IneffectiveNetworks::Warn
            };
            Action::Add {
                acls,
                ineffective_networks,
                dry_run,
            }
        }
        Verb::Remove => {
            let acls = parts.entries()?;
            let force = options.has("force");
            let uses_non_kafka_options = options.has("yes") || session.format() != Format::Plain;
            let asks_as_kafka = session.compat()
                || (session.is_script_on_terminal()
                    && session.has_console()
                    && !uses_non_kafka_options);
            // Kafka's tool has no dry run.
            if asks_as_kafka && !dry_run {
                Action::RemoveEach { acls, force }
            } else {
                Action::Remove {
                    acls,
                    force,
                    dry_run,
                }
            }
        }
    };

    let connection = options.connection().clone();
    Ok(Request { connection, action })
}

/// Reads the resources, principals, hosts and operations. Kafka's tool reports an invalid pattern
/// type only during execution.
fn parse_parts(options: &Options, verb: Verb) -> Result<Parts<'_>, Usage> {
    let text = options.value("resource-pattern-type")?.unwrap_or("literal");
    let found = PatternType::ALL
        .iter()
        .copied()
        .find(|pattern_type| pattern_type.name().eq_ignore_ascii_case(text));
    let pattern_type = found.ok_or_else(|| {
        options.mistake(
            format!("Cannot parse argument '{text}' of option resource-pattern-type"),
            format!("--resource-pattern-type takes literal, prefixed, any or match, not '{text}'"),
        )
    })?;
    if verb == Verb::Add && matches!(pattern_type, PatternType::Any | PatternType::Match) {
        let text = format!(
            "A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls."
        );
        return Err(Usage(text));
    }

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

    // `--explain` checks the entries that `--add` would create for its principals. An empty
    // `--principal` is ignored.
    let mut principals = options.values("principal");
    principals.retain(|text| !text.trim().is_empty());
    principals.extend(options.values("allow-principal"));

    Ok(Parts {
        resources,
        allowed: Subjects {
            principals,
            hosts: options.values("allow-host"),
        },
        denied: Subjects {
            principals: options.values("deny-principal"),
            hosts: options.values("deny-host"),
        },
        operations: options.values("operation"),
        producer: options.has("producer"),
        consumer: options.has("consumer"),
        idempotent: options.has("idempotent"),
        uses_kafka_errors: options.uses_kafka_errors(),
    })
}

/// Returns a query for each operation that the ACLs would allow.
fn access_queries(acls: AclsByResource, host: &str) -> Result<Vec<AccessQuery>, Usage> {
    let mut questions = Vec::new();
    for (pattern, entries) in acls {
        for entry in entries {
            let Some(principal) = Principal::parse(&entry.principal) else {
                continue;
            };

            let operations = if entry.operation == AclOperation::All {
                pattern.resource_type.operations()
            } else {
                &[entry.operation]
            };
            let question = |&operation| AccessQuery {
                principal: principal.clone(),
                host: host.to_owned(),
                operation,
                pattern: pattern.clone(),
            };
            questions.extend(operations.iter().map(question));
        }
    }

    if questions.is_empty() {
        return Err(Usage::new(
            "--explain needs a --principal, as in User:alice",
        ));
    }

    Ok(questions)
}

/// Warns about principals such as `user:alice` or `spiffe://shop`, which brokers accept although
/// they match no user. With `is_strict`, a type in the wrong case is an error.
fn check_principal_types(
    session: &mut Session,
    principals: BTreeSet<&str>,
    is_strict: bool,
) -> Result<(), Usage> {
    for principal in principals {
        match (wrong_case_error(principal), principal.split_once(':')) {
            (Some(error), _) if is_strict => return Err(Usage(error)),
            (Some(error), _) => session.warn(error),
            (None, Some((kind, _))) if !PRINCIPAL_TYPES.contains(&kind) => {
                session.warn_unless_scripted(format_args!(
                    "'{kind}' is read as the type of the principal; for a user with this name, \
                     use User:{principal}"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_client_core::admin::AccessControlEntry;

    use super::*;

    fn format_entries(line: &str) -> Result<Vec<String>, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(command(), &words, false).map_err(|usage| usage.0)?;
        let parts = parse_parts(&options, Verb::Add).map_err(|usage| usage.0)?;
        let entries = parts.entries().map_err(|error| error.to_string())?;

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
