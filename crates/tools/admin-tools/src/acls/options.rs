//! Defines the arguments of `kafka-acls` and checks which of them can be combined.
//!
//! Source: `AclCommand.AclCommandOptions`.

use clap::Command;
use ottla_cli::args::{
    self, Options, bootstrap_controller, connection_args, flag, optional_value, value,
};
use ottla_cli::connect;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_wire::protocol::acls::{AclOperation, PatternType};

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

pub(super) fn to_pascal_case(name: &str) -> String {
    let word = |word: &str| format!("{}{}", &word[..1], word[1..].to_lowercase());
    name.split('_').map(word).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    List,
    Add,
    Remove,
    Explain,
}

/// Checks the combination of flags in the same order as Kafka's tool, and returns the action.
pub(super) fn parse_action(session: &Session, options: &Options) -> Result<Action, Usage> {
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
        ("list", Action::List),
        ("add", Action::Add),
        ("remove", Action::Remove),
        ("explain", Action::Explain),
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

    for role in ["producer", "consumer"] {
        options.conflict(role, &["operation", "deny-principal", "deny-host"])?;
    }

    if options.has("principal") && !matches!(action, Action::List | Action::Explain) {
        let advice = "; to add or remove use --allow-principal or --deny-principal";
        let kafka_message = "The --principal option is only available if --list is set";
        return Err(options.mistake(kafka_message, format!("{kafka_message}{advice}")));
    }

    if options.has("producer") && !options.has("topic") {
        return Err(Usage::new("With --producer you must specify a --topic"));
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
        return Err(Usage::new(
            "With --consumer you must specify a --topic and a --group and no --cluster or \
             --transactional-id option should be specified.",
        ));
    }

    if action == Action::Remove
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

/// Parses `--resource-pattern-type`. Kafka's tool reports an invalid one only during execution.
pub(super) fn pattern_type(options: &Options) -> Result<PatternType, Usage> {
    let Some(text) = options.value("resource-pattern-type")? else {
        return Ok(PatternType::Literal);
    };
    let found = PatternType::ALL
        .iter()
        .copied()
        .find(|pattern_type| pattern_type.name().eq_ignore_ascii_case(text));
    found.ok_or_else(|| {
        options.mistake(
            format!("Cannot parse argument '{text}' of option resource-pattern-type"),
            format!("--resource-pattern-type takes literal, prefixed, any or match, not '{text}'"),
        )
    })
}
