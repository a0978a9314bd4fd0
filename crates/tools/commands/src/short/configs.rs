//! `ottla configs`, the short form of `kafka-configs`.

use ottla_admin_tools::configs::{TYPE_FLAGS, config_names};
use ottla_cli::exit::Usage;
use ottla_cli::secret_text;
use ottla_wire::common::suggest;

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;

const TYPE: Operand = Operand {
    names: OperandKind::EntityType,
    usage: "TYPE",
    help: "topic, broker, group, user, client, ip, broker-logger or client-metrics. The types \
           broker-defaults, user-defaults, client-defaults and ip-defaults take no name",
};
const ENTITY: Operand = Operand {
    names: OperandKind::Entity,
    usage: "NAME",
    help: "Entity name, such as a topic name or broker ID",
};

pub(super) const GET: ShortCommand = ShortCommand {
    nouns: &["configs", "config"],
    verbs: &["get", "describe", "show", "list", "ls"],
    about: "Show the configs of topics, brokers, groups, users or clients",
    operands: &[
        TYPE,
        Operand {
            usage: "[NAME]...",
            help: "Entity names [default: all of the type]",
            ..ENTITY
        },
    ],
    tool: &ottla_admin_tools::configs::TOOL,
    action: Some("describe"),
    flags: Flags::Only(&["Entities", "Describe"]),
    own_flags: Vec::new,
    letters: &[],
    examples: &[
        ("topic orders --all", "--describe --topic orders --all"),
        ("user", "--describe --entity-type users"),
    ],
    translate: |args| match entity_type(args)? {
        Some((_, type_)) if args.peek().is_none() => {
            args.add("entity-type", type_);
            Ok(())
        }
        Some((flag, _)) => args.move_operands_to_flag(flag, "NAME"),
        None => Ok(()),
    },
};

pub(super) const SET: ShortCommand = ShortCommand {
    verbs: &["set"],
    about: "Set configs on a topic, broker, group, user or client",
    operands: &[
        TYPE,
        ENTITY,
        Operand {
            names: OperandKind::NewConfig,
            usage: "CONFIG=VALUE...",
            help: "Configs to set, such as retention.ms=7d",
        },
    ],
    action: Some("alter"),
    flags: Flags::Except {
        names: &["Entities", "Alter"],
        except: &["delete-config"],
    },
    examples: &[
        (
            "topic orders retention.ms=7d cleanup.policy=compact,delete --dry-run",
            "--alter --topic orders --add-config 'retention.ms=7d,cleanup.policy=[compact,delete]' \
             --dry-run",
        ),
        (
            "client-defaults producer_byte_rate=10m",
            "--alter --client-defaults --add-config producer_byte_rate=10m",
        ),
    ],
    translate: |args| {
        take_entity(args)?;
        let pairs = args.operands("CONFIG=VALUE")?;

        // Fail here: `kafka-configs` would echo the argument, which may be part of a password.
        let has_bare_word = pairs.iter().any(|pair| !pair.contains('='));
        let has_secret = pairs
            .iter()
            .any(|pair| secret_text::secrets(pair).next().is_some());
        if has_bare_word && has_secret {
            return Err(Usage::new(
                "expected CONFIG=VALUE; quote values that contain spaces",
            ));
        }

        for pair in pairs {
            if let Some(config) = config_in_value(&pair) {
                return Err(Usage(format!(
                    "separate configs with spaces; replace the comma before {config}"
                )));
            }
            args.add("add-config", bracket_list_value(pair));
        }

        args.require(
            &[
                "add-config",
                "add-config-file",
                "append-config",
                "subtract-config",
            ],
            "CONFIG=VALUE",
        )
    },
    ..GET
};

pub(super) const UNSET: ShortCommand = ShortCommand {
    verbs: &["unset", "delete", "rm"],
    about: "Reset configs to their defaults",
    operands: &[
        TYPE,
        ENTITY,
        Operand {
            names: OperandKind::Config,
            usage: "CONFIG...",
            help: "Config names",
        },
    ],
    flags: Flags::Only(&["Entities", "delete-config", "dry-run"]),
    examples: &[(
        "topic orders retention.ms",
        "--alter --topic orders --delete-config retention.ms",
    )],
    translate: |args| {
        take_entity(args)?;
        args.move_operands_to_flag("delete-config", "CONFIG")?;
        args.require(&["delete-config"], "CONFIG")
    },
    ..SET
};

/// Consumes the entity type, and returns its name flag and `--entity-type` value. Returns `None` if
/// no entity name is expected.
fn entity_type(args: &mut ShortArgs) -> Result<Option<(&'static str, &'static str)>, Usage> {
    let word = args.peek().unwrap_or_default();
    // Flags that take a name come first, so `brokers` does not match `broker-defaults`.
    let Some((flag, type_)) = TYPE_FLAGS
        .into_iter()
        .find(|(flag, type_)| word == *flag || word == *type_)
    else {
        let flags = TYPE_FLAGS.map(|(flag, _)| flag);
        let choices =
            "topic, broker, group, user or client, as in 'ottla configs get topic orders'";
        return match (args.peek(), suggest::closest(word, flags)) {
            _ if args.has_any(&flags) || args.has("entity-type") => Ok(None),
            (None, _) => Err(Usage(format!("TYPE is missing: {choices}"))),
            (_, Some(near)) => Err(Usage(format!(
                "unknown type '{word}'; did you mean '{near}'?"
            ))),
            (_, None) => Err(Usage(format!(
                "unknown type '{}'; expected {choices}",
                secret_text::redact(word)
            ))),
        };
    };

    args.operand("TYPE")?;
    if flag.ends_with("-defaults") {
        args.set(flag);
        return Ok(None);
    }
    Ok(Some((flag, type_)))
}

/// Consumes the entity's type and name, and adds them as the tool's flag.
fn take_entity(args: &mut ShortArgs) -> Result<(), Usage> {
    let Some((flag, type_)) = entity_type(args)? else {
        return Ok(());
    };
    let name = args.operand("NAME")?;

    // Detect a missing user or client name, or the first config would be taken as the name.
    if let Some(config) = name
        .split('=')
        .next()
        .filter(|config| config_names(type_).contains(config))
    {
        return Err(Usage(format!(
            "the name of the {flag} is missing before {config}"
        )));
    }

    args.add(flag, name);
    Ok(())
}

/// Finds a second config after a comma in the value, as in Kafka's `--add-config` syntax.
fn config_in_value(pair: &str) -> Option<&str> {
    let (_, value) = pair
        .split_once('=')
        .filter(|(_, value)| !value.starts_with('['))?;

    let mut names = value
        .split(',')
        .skip(1)
        .filter_map(|part| part.split_once('='))
        .map(|(name, _)| name);
    names.find(|name| {
        TYPE_FLAGS
            .into_iter()
            .any(|(_, type_)| config_names(type_).contains(name))
    })
}

/// Brackets a value that contains commas, so that it is not parsed as several configs.
fn bracket_list_value(pair: String) -> String {
    match pair.split_once('=') {
        Some((name, value)) if value.contains(',') && !value.starts_with('[') => {
            format!("{name}=[{value}]")
        }
        _ => pair,
    }
}
