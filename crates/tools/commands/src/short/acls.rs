//! `ottla acls`, the short form of `kafka-acls`.

use clap::Arg;
use ottla_cli::args::{flag, join_names, value};
use ottla_cli::exit::Usage;
use ottla_security::acl::host_text;
use ottla_security::network::Network;
use ottla_wire::common::{suggest, topic_name};

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;

/// The ACL resource types, which match the `kafka-acls` flag names.
pub(crate) const RESOURCE_TYPES: [&str; 6] = [
    "topic",
    "group",
    "cluster",
    "transactional-id",
    "delegation-token",
    "user-principal",
];
/// The shorthands for all producer or consumer permissions, each with its `kafka-acls` flag.
pub(crate) const ROLES: [(&str, &str); 2] = [("produce", "producer"), ("consume", "consumer")];

const HEADING: &str = "Who and what";
const PRINCIPAL: Operand = Operand {
    names: OperandKind::Principal,
    usage: "USER",
    help: "Username, principal such as User:alice, or '*' for all",
};
const OPERATIONS: Operand = Operand {
    names: OperandKind::Operations,
    usage: "OPERATIONS",
    help: "Operations, such as read,describe or all. Allow rules also accept produce and consume",
};
const RESOURCES: Operand = Operand {
    names: OperandKind::Resource,
    usage: "RESOURCE...",
    help: "Resource, such as 'topic orders', 'group readers' or 'cluster'. Other types are \
           transactional-id, delegation-token and user-principal. Use '*' for all names",
};

pub(super) const LIST: ShortCommand = ShortCommand {
    nouns: &["acls", "acl"],
    verbs: &["list", "ls"],
    about: "List ACLs",
    operands: &[
        Operand {
            usage: "[USER]",
            ..PRINCIPAL
        },
        Operand {
            usage: "[RESOURCE]...",
            ..RESOURCES
        },
    ],
    tool: &ottla_admin_tools::acls::TOOL,
    action: Some("list"),
    flags: Flags::Only(&["Resources", "principal"]),
    own_flags: || {
        vec![
            prefixed_flag(),
            value(
                "principal",
                "PRINCIPAL",
                "Filter by principal. May be repeated",
            )
            .help_heading(HEADING),
        ]
    },
    letters: &[],
    examples: &[(
        "alice topic orders",
        "--list --principal User:alice --topic orders",
    )],
    translate: |args| {
        if has_operand_before_resources(args) {
            principal(args, "principal")?;
        }
        resources(args)
    },
};

pub(super) const ALLOW: ShortCommand = ShortCommand {
    verbs: &["allow"],
    about: "Grant a user access to resources",
    operands: &[PRINCIPAL, OPERATIONS, RESOURCES],
    action: Some("add"),
    flags: Flags::Except {
        names: &["Resources", "Permissions"],
        except: &["deny-principal", "deny-host", "principal", "host", "force"],
    },
    own_flags: || vec![prefixed_flag(), host()],
    examples: &[
        (
            "alice produce topic orders",
            "--add --allow-principal User:alice --producer --topic orders",
        ),
        (
            "bob consume topic orders group readers",
            "--add --allow-principal User:bob --consumer --topic orders --group readers",
        ),
        (
            "bob read,describe topic shop- --prefixed",
            "--add --allow-principal User:bob --operation Read --operation Describe --topic shop- \
             --resource-pattern-type prefixed",
        ),
    ],
    translate: |args| translate_rule(args, "allow"),
    ..LIST
};

pub(super) const DENY: ShortCommand = ShortCommand {
    verbs: &["deny"],
    about: "Deny a user access to resources",
    flags: Flags::Only(&[
        "Resources",
        "deny-principal",
        "deny-host",
        "operation",
        "dry-run",
    ]),
    examples: &[(
        "bob write topic orders",
        "--add --deny-principal User:bob --operation Write --topic orders",
    )],
    translate: |args| translate_rule(args, "deny"),
    ..ALLOW
};

pub(super) const REMOVE: ShortCommand = ShortCommand {
    verbs: &["remove", "rm", "delete"],
    about: "Remove ACLs",
    action: Some("remove"),
    flags: Flags::Only(&[
        "Resources",
        "operation",
        "producer",
        "consumer",
        "idempotent",
        "force",
        "dry-run",
    ]),
    own_flags: || {
        vec![
            prefixed_flag(),
            host(),
            flag("deny", "Remove deny rules instead of allow rules").help_heading(HEADING),
        ]
    },
    examples: &[
        (
            "alice produce topic orders --dry-run",
            "--remove --allow-principal User:alice --producer --topic orders --dry-run",
        ),
        (
            "bob write topic orders --deny --yes",
            "--remove --deny-principal User:bob --operation Write --topic orders --yes",
        ),
    ],
    translate: |args| {
        let side = if args.take("deny").is_empty() {
            "allow"
        } else {
            "deny"
        };
        translate_rule(args, side)
    },
    ..ALLOW
};

fn prefixed_flag() -> Arg {
    flag("prefixed", "Treat resource names as prefixes").help_heading("Resources")
}

fn host() -> Arg {
    value(
        "host",
        "ADDRESS",
        "Client IP address or network [default: *]. May be repeated",
    )
    .help_heading(HEADING)
}

/// Translates `USER OPERATIONS RESOURCE...`. `side` is `allow` or `deny`.
fn translate_rule(args: &mut ShortArgs, side: &str) -> Result<(), Usage> {
    let principals = format!("{side}-principal");
    if !args.has(&principals) {
        principal(args, &principals)?;
    }

    if has_operand_before_resources(args) {
        for operation in args.operand("OPERATIONS")?.split(',') {
            let role = ROLES
                .iter()
                .find(|(word, flag)| operation == *word || operation == *flag);
            match role {
                Some(_) if side == "deny" => {
                    return Err(Usage(format!(
                        "'{operation}' can only be allowed; deny an operation, such as write or \
                         read"
                    )));
                }
                Some((_, flag)) => args.set(flag),
                None => args.add("operation", operation.replace('-', "")),
            }
        }
    }

    // Without an operation, `kafka-acls` would default to all.
    if !args.has_any(&["operation", "producer", "consumer"]) {
        return Err(Usage::new(
            "OPERATIONS is missing after the user, such as read, write or all",
        ));
    }

    for host in args.take("host") {
        // Brokers compare hosts as strings, so a host name or `::1` would match no client.
        let text = match host.parse() {
            Ok(address) => host_text(address),
            Err(_) if host == "*" || Network::parse(&host).is_ok() => host,
            Err(_) => {
                return Err(Usage(format!(
                    "--host takes one IP address or network, not '{host}'; repeat it for each"
                )));
            }
        };
        args.add(&format!("{side}-host"), text);
    }

    resources(args)?;
    check_effect(args)?;
    args.require(&RESOURCE_TYPES, "RESOURCE, such as 'topic orders',")
}

fn has_operand_before_resources(args: &ShortArgs) -> bool {
    args.peek()
        .is_some_and(|word| resource_type(word).is_none())
}

/// Returns an error if the rule would have no effect on one of its resources.
fn check_effect(args: &ShortArgs) -> Result<(), Usage> {
    // The registry authorizes a subject such as `common/money.proto` as a topic of that name.
    let is_valid =
        |name: &str| name == "*" || topic_name::validate(&name.replace('/', "_")).is_ok();
    if let Some(name) = args
        .values("topic")
        .into_iter()
        .find(|name| !is_valid(name))
    {
        return Err(Usage(format!(
            "'{name}' is not a valid topic name; repeat 'topic NAME' for each topic, or use a \
             prefix with --prefixed"
        )));
    }

    let is_ignored_by_role = |type_: &str| match type_ {
        "topic" | "transactional-id" => false,
        "group" => !args.has("consumer"),
        "cluster" => !args.has("idempotent"),
        _ => true,
    };
    let role = ROLES.into_iter().find(|(_, flag)| args.has(flag));
    let ignored_type = RESOURCE_TYPES
        .into_iter()
        .find(|type_| args.has(type_) && is_ignored_by_role(type_));

    match (role, ignored_type) {
        (Some((role, _)), Some(type_)) => Err(Usage(format!(
            "'{role}' does not apply to a {type_}; use a separate command for it"
        ))),
        _ => Ok(()),
    }
}

/// Consumes the user operand, and adds it as the value of `flag`. A name without a type gets
/// `User:`. A type is a capitalized word, so `system:serviceaccount:shop:orders` and
/// `spiffe://shop/orders` are names.
fn principal(args: &mut ShortArgs, flag: &str) -> Result<(), Usage> {
    let user = args.operand("USER")?;
    // A certificate's distinguished name may contain commas, as in `CN=alice,O=shop`.
    let name = user.strip_prefix("User:").unwrap_or(&user);
    if name != "*" && name.contains([',', '*']) && !name.contains('=') {
        return Err(Usage(format!(
            "'{user}' would be treated as one username; run the command once per user, or use '*' \
             for all"
        )));
    }

    let has_type = user.split_once(':').is_some_and(|(type_, _)| {
        let is_word = type_.chars().all(|letter| letter.is_ascii_alphabetic());
        (is_word && type_.starts_with(char::is_uppercase)) || matches!(type_, "user" | "group")
    });
    let principal = if has_type {
        user
    } else {
        format!("User:{user}")
    };
    args.add(flag, principal);
    Ok(())
}

pub(crate) fn resource_type(word: &str) -> Option<&'static str> {
    RESOURCE_TYPES
        .into_iter()
        .find(|type_| word.strip_suffix('s').unwrap_or(word) == *type_)
}

/// Translates the remaining `TYPE NAME` operands, and `--prefixed`, into `kafka-acls` flags.
fn resources(args: &mut ShortArgs) -> Result<(), Usage> {
    while args.peek().is_some() {
        let word = args.operand("RESOURCE")?;
        let Some(type_) = resource_type(&word) else {
            let advice = match suggest::closest(&word, RESOURCE_TYPES) {
                Some(near) => format!("did you mean '{near}'?"),
                None => {
                    let named_types = RESOURCE_TYPES
                        .into_iter()
                        .filter(|type_| *type_ != "cluster");
                    format!("each name follows {}", join_names(named_types, "or"))
                }
            };
            return Err(Usage(format!("'{word}' is not a resource type; {advice}")));
        };
        if type_ == "cluster" {
            args.set(type_);
            continue;
        }

        let name = args.operand(&format!("the name after '{word}'"))?;
        // A trailing `*` is not a wildcard in ACLs, so such a rule would match nothing.
        if let Some(beginning) = name
            .strip_suffix('*')
            .filter(|beginning| !beginning.is_empty())
        {
            return Err(Usage(format!(
                "'{name}' is not a pattern here; to match a prefix, use '{beginning}' with \
                 --prefixed"
            )));
        }
        args.add(type_, name);
    }

    if !args.take("prefixed").is_empty() {
        // `kafka-acls` ignores the cluster resource with a prefixed pattern.
        if args.has_any(&["cluster", "idempotent"]) {
            return Err(Usage::new(
                "--prefixed does not apply to the cluster; use a separate command for it",
            ));
        }
        if RESOURCE_TYPES
            .into_iter()
            .any(|type_| args.values(type_).contains(&"*"))
        {
            return Err(Usage::new("'*' means all names only without --prefixed"));
        }
        args.add("resource-pattern-type", "prefixed");
    }
    Ok(())
}
