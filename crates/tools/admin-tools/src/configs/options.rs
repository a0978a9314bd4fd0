//! Defines the arguments of `kafka-configs` and parses them into a request.
//!
//! Source: `ConfigCommand.ConfigCommandOptions`.

use std::net::{IpAddr, ToSocketAddrs};

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, join_names, value};
use ottla_cli::connect;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::{EntityType, TYPES};
use ottla_wire::common::scram::Mechanism;

use super::entity_flags::{self, DEFAULTS_FLAGS, NAME_FLAGS};
use super::request::{
    Action, AlterConfigs, AlterCredentials, AlterQuotas, ConfigEntities, DescribeConfigs,
    QuotaEntities, Request,
};
use super::{changes, quota_names, scram};

pub(crate) fn command() -> Command {
    let command = args::command(
        "kafka-configs",
        "View and change configs, quotas and SCRAM credentials",
    )
    .args(connection_args())
    .arg(args::bootstrap_controller())
    .next_help_heading("Actions")
    .args([
        flag(
            "describe",
            "Show config overrides. Without a name, shows all entities of the type",
        ),
        flag("alter", "Set or delete configs"),
    ])
    .next_help_heading("Entities")
    .args([
        value("topic", "TOPIC", "Topic name. May be repeated"),
        value("broker", "ID", "Broker ID. May be repeated"),
        flag("broker-defaults", "Select the defaults for all brokers"),
        value("broker-logger", "ID", "Select a broker's log levels"),
        value("group", "GROUP", "Consumer, share or streams group ID"),
        value(
            "user",
            "USER",
            "Username, for quotas and SCRAM credentials. Combine it with --client for the quotas \
             of that pair",
        ),
        flag("user-defaults", "Select the defaults for all users"),
        value("client", "CLIENT", "Client ID, for quotas"),
        flag("client-defaults", "Select the defaults for all client IDs"),
        value("ip", "ADDRESS", "Client IP address, for connection quotas"),
        flag("ip-defaults", "Select the defaults for all IP addresses"),
        value("client-metrics", "NAME", "Client metrics subscription name"),
        value(
            "entity-type",
            "TYPE",
            "Entity type, such as topics or brokers",
        )
        .long_help(format!(
            "Entity type: {}. Users and clients can be combined. Without a name, --describe shows \
             all entities of the type",
            join_names(TYPES.map(EntityType::name), "or")
        )),
        value(
            "entity-name",
            "NAME",
            "Entity name for the preceding --entity-type",
        ),
        flag(
            "entity-default",
            "Select the defaults for the preceding --entity-type",
        )
        .action(clap::ArgAction::Count),
    ])
    .next_help_heading("Alter")
    .args([
        value(
            "add-config",
            "NAME=VALUE,...",
            "Configs to set: k1=v1,k2=[v1,v2]",
        )
        .long_help(
            "Configs to set: k1=v1,k2=[v1,v2]. Durations and sizes accept units, such as \
             retention.ms=7d or segment.bytes=1g. For a SCRAM credential, use \
             SCRAM-SHA-256=[iterations=8192,password=...]; omit the password to be prompted or to \
             use --password-file",
        ),
        file("add-config-file", "Set the configs in a properties file"),
        value(
            "delete-config",
            "NAME,...",
            "Configs to reset to their defaults",
        ),
        value(
            "append-config",
            "NAME=VALUE,...",
            "Add values to a list config",
        ),
        value(
            "subtract-config",
            "NAME=VALUE,...",
            "Remove values from a list config",
        ),
        file("password-file", "Read the SCRAM password from a file"),
        flag("dry-run", "Validate the change without applying it"),
    ])
    .next_help_heading("Describe")
    .args([flag("all", "Show all configs, including defaults")])
    .after_help(
        "Examples:\n  kafka-configs --bootstrap-server localhost:9092 --describe --topic orders \
         --all\n  kafka-configs --bootstrap-server localhost:9092 --alter --topic orders \
         --add-config retention.ms=7d\n  kafka-configs --bootstrap-server localhost:9092 --alter \
         --user alice --add-config SCRAM-SHA-256\n  kafka-configs --bootstrap-server \
         localhost:9092 --alter --client-defaults --add-config producer_byte_rate=10m",
    );

    args::with_general_args(command)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Describe,
    Alter,
}

/// Checks the arguments in the order of Kafka's tool, and returns the request.
pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
    let verb = match (options.has("describe"), options.has("alter")) {
        (true, false) => Verb::Describe,
        (false, true) => Verb::Alter,
        _ => {
            return Err(
                Usage::new("Command must include exactly one action: --describe, --alter").into(),
            );
        }
    };

    options.conflict(
        "describe",
        &[
            "add-config",
            "delete-config",
            "append-config",
            "subtract-config",
        ],
    )?;

    let (types, names) = parse_entities(session, options, verb)?;

    let is_compat = session.compat();
    let type_ = types[0];
    let changes = match verb {
        Verb::Describe => {
            for flag in ["add-config-file", "password-file", "dry-run"] {
                if options.has(flag) && !session.compat() {
                    session.warn(format_args!("--{flag} has no effect without --alter"));
                }
            }
            Changes::default()
        }
        Verb::Alter => {
            let changes = [
                "add-config",
                "add-config-file",
                "delete-config",
                "append-config",
                "subtract-config",
            ];

            if session.compat() && options.has("add-config") && options.has("add-config-file") {
                return Err(invalid_argument(
                    session,
                    "Only one of --add-config or --add-config-file must be specified",
                ));
            }

            if !changes.iter().any(|flag| options.has(flag)) {
                return Err(invalid_argument(
                    session,
                    "At least one of --add-config, --add-config-file, or --delete-config must be \
                     specified with --alter",
                ));
            }

            // An empty name may be an unset shell variable, so it must not change the defaults.
            let is_blank = |flag: &&str| {
                options
                    .values(flag)
                    .iter()
                    .any(|name| name.trim().is_empty())
            };
            let mut name_flags = NAME_FLAGS
                .iter()
                .map(|(flag, _)| *flag)
                .chain(["entity-name"]);
            check_names_to_alter(session, &types, &names, name_flags.find(is_blank))?;
            changes::parse(session, options, type_)?
        }
    };

    let all = options.has("all");
    let dry_run = options.has("dry-run");
    let action = if let Some(resource_type) = type_.resource_type() {
        // Kafka's tool uses only the first name.
        let names = names
            .into_iter()
            .take(if is_compat { 1 } else { usize::MAX })
            .collect();
        let entities = ConfigEntities {
            type_,
            resource_type,
            names,
        };
        match verb {
            Verb::Describe => Action::DescribeConfigs(DescribeConfigs {
                entities,
                all,
                with_documentation: session.format() != Format::Plain,
                // With `--all`, Kafka's tool prints the heading before it checks the name.
                validates_names: type_ == EntityType::Topics && !(all && is_compat),
                checks_existence: !(all && (is_compat || type_ == EntityType::Groups)),
                explains_absence: !is_compat,
            }),
            Verb::Alter => Action::AlterConfigs(AlterConfigs {
                entities,
                changes,
                dry_run,
                looks_for_mistakes: !is_compat,
            }),
        }
    } else {
        let entities = quota_entities(session, types, names)?;
        quota_names::check(session, &entities, &changes)?;
        match verb {
            Verb::Describe => Action::DescribeQuotas(entities),
            Verb::Alter if changes.names().any(|name| quota_names::is_scram(name)) => {
                let password_file = options.value("password-file")?;
                Action::AlterCredentials(AlterCredentials {
                    users: entities.targets.concat(),
                    set: scram::parse_credentials(session, &changes, password_file.is_some())?,
                    deleted: changes
                        .deleted
                        .iter()
                        .filter_map(|name| Mechanism::from_name(name))
                        .collect(),
                    password_file: password_file.map(str::to_owned),
                    dry_run,
                    at_once: is_compat,
                })
            }
            Verb::Alter => Action::AlterQuotas(AlterQuotas {
                entities,
                changes,
                dry_run,
                rejects_repeats: is_compat,
            }),
        }
    };

    let connection = options.connection().clone();
    Ok(Request { connection, action })
}

/// Returns the entity types, and the names in the order of the types. An empty name means the
/// default entity.
fn parse_entities(
    session: &Session,
    options: &Options,
    verb: Verb,
) -> anyhow::Result<(Vec<EntityType>, Vec<String>)> {
    // Flags such as `--topic` imply a type.
    let implied: Vec<&str> = NAME_FLAGS
        .iter()
        .chain(&DEFAULTS_FLAGS)
        .filter(|(flag, _)| options.has(flag))
        .map(|(_, type_)| type_.name())
        .collect();
    let type_names = distinct_types(
        session,
        [&options.values("entity-type")[..], &implied].concat(),
    )?;

    if !options.has("bootstrap-controller") && !connect::has_servers(session, options.connection())
    {
        return Err(arg_error(
            session,
            "Either --bootstrap-server or --bootstrap-controller must be specified.",
            "--bootstrap-server is missing (or --bootstrap-controller, KAFKA_BOOTSTRAP_SERVERS, or \
             bootstrap.servers in the --command-config file)",
        ));
    }
    let types = parse_types(session, &type_names)?;

    let has_generic = ["entity-name", "entity-type", "entity-default"]
        .iter()
        .any(|name| options.has(name));
    if has_generic && !implied.is_empty() {
        return Err(invalid_argument(
            session,
            "--entity-{type,name,default} should not be used in conjunction with specific entity \
             flags",
        ));
    }

    let mut names: Vec<String> = options
        .occurrences(&["entity-name", "entity-default"])
        .into_iter()
        .map(|(_, value)| value.to_owned())
        .collect();

    for (flag, _) in NAME_FLAGS {
        if session.compat() {
            names.extend(
                options
                    .value(flag)
                    .map_err(strip_usage_text)?
                    .map(str::to_owned),
            );
        } else {
            names.extend(options.values(flag).into_iter().map(str::to_owned));
        }
    }

    names.extend(
        DEFAULTS_FLAGS
            .iter()
            .filter(|(flag, _)| options.has(flag))
            .map(|_| String::new()),
    );

    if session.compat() && options.has("bootstrap-server") && options.has("bootstrap-controller") {
        return Err(invalid_argument(
            session,
            "Only one of --bootstrap-server or --bootstrap-controller can be specified",
        ));
    }

    let has_name = names.iter().any(|name| !name.is_empty());
    let has_typed_names = matches!(
        types[0],
        EntityType::Brokers | EntityType::BrokerLoggers | EntityType::Ips
    );
    if has_name && has_typed_names && session.compat() {
        options.value("entity-name").map_err(strip_usage_text)?;
    }
    for name in names.iter().filter(|name| !name.is_empty()) {
        check_name(session, types[0], name)?;
    }

    let has_defaults = types.iter().copied().any(entity_flags::has_defaults);
    let listed = Vec::from_iter(types.iter().map(|type_| type_.name())).join(",");
    let mistake = match verb {
        Verb::Describe if options.has("entity-default") && !has_defaults => {
            format!("--entity-default must not be specified with --describe of {listed}")
        }
        Verb::Describe if types[0] == EntityType::BrokerLoggers && !has_name => {
            format!("An entity name must be specified with --describe of {listed}")
        }
        Verb::Alter if has_defaults && names.is_empty() => {
            "An entity-name or default entity must be specified with --alter of users, clients, \
             brokers or ips"
                .to_owned()
        }
        Verb::Alter if !has_defaults && !has_name => {
            format!("An entity name must be specified with --alter of {listed}")
        }
        _ => return Ok((types, names)),
    };
    Err(invalid_argument(session, mistake))
}

fn distinct_types<'a>(session: &Session, mut types: Vec<&'a str>) -> anyhow::Result<Vec<&'a str>> {
    // Only compatibility mode rejects a single type that is given several times.
    if !session.compat() && types.iter().all(|type_| *type_ == types[0]) {
        types.truncate(1);
    }

    let is_repeated = |at: &usize| types[..*at].contains(&types[*at]);
    let repeated: Vec<&str> = (0..types.len())
        .filter(is_repeated)
        .map(|at| types[at])
        .collect();
    if repeated.is_empty() {
        return Ok(types);
    }

    Err(invalid_argument(
        session,
        format!("Duplicate entity type(s) specified: {}", repeated.join(",")),
    ))
}

fn parse_types(session: &Session, type_names: &[&str]) -> anyhow::Result<Vec<EntityType>> {
    let parse_type = |text: &&str| {
        entity_flags::parse_type(text, !session.compat()).ok_or_else(|| {
            let kafkas = format!(
                "Invalid entity type {text}, the entity type must be one of {} with a \
                 --bootstrap-server or --bootstrap-controller argument",
                TYPES.map(EntityType::name).join(", ")
            );
            arg_error(
                session,
                kafkas,
                format!(
                    "--entity-type takes {}, not '{text}'",
                    join_names(TYPES.map(EntityType::name), "or")
                ),
            )
        })
    };

    let types: Vec<EntityType> = type_names
        .iter()
        .map(parse_type)
        .collect::<Result<_, _>>()?;
    match types[..] {
        [] => {
            return Err(arg_error(
                session,
                "At least one entity type must be specified",
                "specify an entity: --topic TOPIC, --broker ID, ...",
            ));
        }
        [_]
        | [EntityType::Users, EntityType::Clients]
        | [EntityType::Clients, EntityType::Users] => {}
        _ => {
            return Err(invalid_argument(
                session,
                "Only 'users' and 'clients' entity types may be specified together",
            ));
        }
    }

    Ok(types)
}

/// Validates a name that must be a broker id or an IP address.
fn check_name(session: &Session, type_: EntityType, name: &str) -> anyhow::Result<()> {
    let (expected, ours) = match type_ {
        EntityType::Brokers | EntityType::BrokerLoggers if name.parse::<i32>().is_err() => (
            "integer broker id",
            format!("invalid broker id '{name}': expected a number"),
        ),
        EntityType::Ips if !is_address(name) => (
            "IP or resolvable host",
            format!("'{name}' is not an IP address or a resolvable hostname"),
        ),
        _ => return Ok(()),
    };

    let type_ = type_.name();
    let kafkas =
        format!("The entity name for {type_} must be a valid {expected}, but it is: {name}");
    Err(arg_error(session, kafkas, ours))
}

/// Checks that each type has a name. `blank_flag` is a flag that was given a blank one.
fn check_names_to_alter(
    session: &Session,
    types: &[EntityType],
    names: &[String],
    blank_flag: Option<&str>,
) -> anyhow::Result<()> {
    if session.compat() {
        let is_complete = types.len() == names.len();
        return if is_complete {
            Ok(())
        } else {
            Err(invalid_argument(
                session,
                "An entity name must be specified for every entity type",
            ))
        };
    }

    if let Some(flag) = blank_flag {
        let defaults = DEFAULTS_FLAGS.iter().find(|(_, type_)| *type_ == types[0]);
        let hint = defaults
            .map(|(flag, _)| format!(" Use --{flag} to select the defaults"))
            .unwrap_or_default();
        return Err(Usage(format!(
            "the value of --{flag} is empty; is a variable unset?{hint}"
        ))
        .into());
    }

    if types.len() == names.len() || types.len() == 1 {
        return Ok(());
    }

    Err(Usage::new("--alter needs a name, or the defaults, for each entity type").into())
}

fn quota_entities(
    session: &Session,
    types: Vec<EntityType>,
    names: Vec<String>,
) -> anyhow::Result<QuotaEntities> {
    let targets = if types.len() == 1 && names.len() > 1 && !session.compat() {
        names.into_iter().map(|name| vec![name]).collect()
    } else if names.len() > types.len() {
        return Err(invalid_argument(
            session,
            "More entity names specified than entity types",
        ));
    } else {
        vec![names]
    };
    Ok(QuotaEntities { types, targets })
}

/// Returns an argument error, which Kafka's tool reports without its usage text.
pub(crate) fn arg_error(
    session: &Session,
    kafkas: impl Into<String>,
    ours: impl Into<String>,
) -> anyhow::Error {
    if session.compat() {
        Failure::new(kafkas).into()
    } else {
        Usage(ours.into()).into()
    }
}

/// Like [`arg_error`], with the same message in and outside compatibility mode.
fn invalid_argument(session: &Session, text: impl Into<String>) -> anyhow::Error {
    let text = text.into();
    arg_error(session, text.clone(), text)
}

/// Converts a usage error for an invalid value, which Kafka's tool reports without its usage text.
fn strip_usage_text(mistake: Usage) -> anyhow::Error {
    Failure::new(mistake.0).into()
}

/// Returns whether `text` is an IP address or a resolvable hostname.
fn is_address(text: &str) -> bool {
    let can_be_name = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    text.parse::<IpAddr>().is_ok()
        || can_be_name
            && (text, 0)
                .to_socket_addrs()
                .is_ok_and(|mut found| found.next().is_some())
}
