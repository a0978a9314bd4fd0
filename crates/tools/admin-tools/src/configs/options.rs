//! Defines the arguments of `kafka-configs` and checks which of them can be combined.
//!
//! Source: `ConfigCommand.ConfigCommandOptions`.

use std::net::{IpAddr, ToSocketAddrs};

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, join_names, value};
use ottla_cli::connect;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;

use super::entity::{DEFAULTS_FLAGS, EntityType, NAME_FLAGS, TYPES};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Describe,
    Alter,
}

/// The parsed action and its target entities.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) action: Action,
    /// The entity type, or both users and clients in command-line order.
    pub(super) types: Vec<EntityType>,
    /// The target entities, each with one name per entity type. An empty name means the default
    /// entity. With `--describe`, an omitted name selects all entities of that type.
    pub(super) targets: Vec<Vec<String>>,
    pub(super) all: bool,
    pub(super) dry_run: bool,
    /// Whether to prompt before a change that may delete records.
    pub(super) asks: bool,
}

/// Returns an argument error, which Kafka's tool reports without its usage text.
fn arg_error(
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

impl Request {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        let action = match (options.has("describe"), options.has("alter")) {
            (true, false) => Action::Describe,
            (false, true) => Action::Alter,
            _ => {
                return Err(Usage::new(
                    "Command must include exactly one action: --describe, --alter",
                )
                .into());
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

        let type_args = parse_entity_types(session, options)?;
        check_connection(session, options)?;

        let parse_type = |text: &String| {
            EntityType::parse(text, !session.compat()).ok_or_else(|| {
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

        let types: Vec<EntityType> = type_args.iter().map(parse_type).collect::<Result<_, _>>()?;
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

        let has_generic = ["entity-name", "entity-type", "entity-default"]
            .iter()
            .any(|name| options.has(name));
        let has_specific = NAME_FLAGS
            .iter()
            .chain(&DEFAULTS_FLAGS)
            .any(|(name, _)| options.has(name));

        if has_generic && has_specific {
            return Err(invalid_argument(
                session,
                "--entity-{type,name,default} should not be used in conjunction with specific \
                 entity flags",
            ));
        }

        let names = parse_entity_names(session, options)?;
        if session.compat()
            && options.has("bootstrap-server")
            && options.has("bootstrap-controller")
        {
            return Err(invalid_argument(
                session,
                "Only one of --bootstrap-server or --bootstrap-controller can be specified",
            ));
        }

        check_names(session, options, &types, &names)?;
        match action {
            Action::Describe => check_describe(session, options, &types, &names)?,
            Action::Alter => check_alter(session, options, &types, &names)?,
        }

        let targets = match types[..] {
            // Kafka's tool uses only the first name.
            [type_] if session.compat() && type_.resource_type().is_some() => {
                vec![names.into_iter().take(1).collect()]
            }
            [_] if names.len() > 1 && !session.compat() => {
                names.into_iter().map(|name| vec![name]).collect()
            }
            _ if names.len() > types.len() => {
                return Err(invalid_argument(
                    session,
                    "More entity names specified than entity types",
                ));
            }
            _ => vec![names],
        };

        Ok(Request {
            action,
            types,
            targets,
            all: options.has("all"),
            dry_run: options.has("dry-run"),
            asks: crate::data_loss::can_prompt(session, options),
        })
    }

    /// Returns the entity type of a config request (not a quota or credential request).
    pub(super) fn type_(&self) -> EntityType {
        self.types[0]
    }
}

/// Returns the `--entity-type` values, plus the types implied by flags such as `--topic`.
fn parse_entity_types(session: &Session, options: &Options) -> anyhow::Result<Vec<String>> {
    let specific = NAME_FLAGS
        .iter()
        .chain(&DEFAULTS_FLAGS)
        .filter(|(name, _)| options.has(name))
        .map(|(_, type_)| type_.name().to_owned());
    let mut types: Vec<String> = options
        .values("entity-type")
        .into_iter()
        .map(str::to_owned)
        .chain(specific)
        .collect();
    // Only compatibility mode rejects a single type that is given several times.
    if !session.compat() && types.iter().all(|type_| *type_ == types[0]) {
        types.truncate(1);
    }

    let is_repeated = |at: &usize| types[..*at].contains(&types[*at]);
    let repeated: Vec<&str> = (0..types.len())
        .filter(is_repeated)
        .map(|at| types[at].as_str())
        .collect();
    if repeated.is_empty() {
        return Ok(types);
    }

    Err(invalid_argument(
        session,
        format!("Duplicate entity type(s) specified: {}", repeated.join(",")),
    ))
}

fn check_connection(session: &Session, options: &Options) -> anyhow::Result<()> {
    if options.has("bootstrap-controller") || connect::has_servers(session, options.connection()) {
        return Ok(());
    }
    Err(arg_error(
        session,
        "Either --bootstrap-server or --bootstrap-controller must be specified.",
        "--bootstrap-server is missing (or --bootstrap-controller, KAFKA_BOOTSTRAP_SERVERS, or \
         bootstrap.servers in the --command-config file)",
    ))
}

/// Returns the entity names, in entity type order. An empty name means the default entity.
fn parse_entity_names(session: &Session, options: &Options) -> anyhow::Result<Vec<String>> {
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
    Ok(names)
}

/// Converts a usage error for an invalid value, which Kafka's tool reports without its usage text.
fn strip_usage_text(mistake: Usage) -> anyhow::Error {
    Failure::new(mistake.0).into()
}

/// Validates entity names that must be broker ids or IP addresses.
fn check_names(
    session: &Session,
    options: &Options,
    types: &[EntityType],
    names: &[String],
) -> anyhow::Result<()> {
    if names.iter().all(String::is_empty) {
        return Ok(());
    }

    let given = |flags: &[&'static str]| -> anyhow::Result<Vec<&str>> {
        let mut given = Vec::new();
        for flag in flags.iter().filter(|flag| options.has(flag)) {
            if session.compat() {
                given.extend(options.value(flag).map_err(strip_usage_text)?);
            } else {
                given.extend(
                    options
                        .values(flag)
                        .into_iter()
                        .filter(|name| !name.is_empty()),
                );
            }
        }

        Ok(given)
    };

    let type_ = types[0].name();
    if types.contains(&EntityType::Brokers) || types.contains(&EntityType::BrokerLoggers) {
        for id in given(&["entity-name", "broker", "broker-logger"])? {
            if id.parse::<i32>().is_err() {
                return Err(arg_error(
                    session,
                    format!(
                        "The entity name for {type_} must be a valid integer broker id, but it is: \
                         {id}"
                    ),
                    format!("invalid broker id '{id}': expected a number"),
                ));
            }
        }
    }

    if types.contains(&EntityType::Ips) {
        for ip in given(&["entity-name", "ip"])? {
            if !is_address(ip) {
                return Err(arg_error(
                    session,
                    format!(
                        "The entity name for {type_} must be a valid IP or resolvable host, but it \
                         is: {ip}"
                    ),
                    format!("'{ip}' is not an IP address or a resolvable hostname"),
                ));
            }
        }
    }

    Ok(())
}

/// Returns whether `text` is an IP address or a resolvable hostname.
fn is_address(text: &str) -> bool {
    let can_be_name = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'));
    text.is_empty()
        || text.parse::<IpAddr>().is_ok()
        || can_be_name
            && (text, 0)
                .to_socket_addrs()
                .is_ok_and(|mut found| found.next().is_some())
}

fn type_names(types: &[EntityType]) -> String {
    types
        .iter()
        .map(|type_| type_.name())
        .collect::<Vec<_>>()
        .join(",")
}

fn check_describe(
    session: &mut Session,
    options: &Options,
    types: &[EntityType],
    names: &[String],
) -> anyhow::Result<()> {
    if options.has("entity-default") && !types.iter().any(|type_| type_.has_defaults()) {
        return Err(invalid_argument(
            session,
            format!(
                "--entity-default must not be specified with --describe of {}",
                type_names(types)
            ),
        ));
    }

    if types.contains(&EntityType::BrokerLoggers) && names.iter().all(String::is_empty) {
        return Err(invalid_argument(
            session,
            format!(
                "An entity name must be specified with --describe of {}",
                type_names(types)
            ),
        ));
    }

    for flag in ["add-config-file", "password-file", "dry-run"] {
        if options.has(flag) && !session.compat() {
            session.warn(format_args!("--{flag} has no effect without --alter"));
        }
    }

    Ok(())
}

fn check_alter(
    session: &mut Session,
    options: &Options,
    types: &[EntityType],
    names: &[String],
) -> anyhow::Result<()> {
    let has_name = names.iter().any(|name| !name.is_empty());
    if types.iter().any(|type_| type_.has_defaults()) {
        if names.is_empty() {
            return Err(invalid_argument(
                session,
                "An entity-name or default entity must be specified with --alter of users, \
                 clients, brokers or ips",
            ));
        }
    } else if !has_name {
        return Err(invalid_argument(
            session,
            format!(
                "An entity name must be specified with --alter of {}",
                type_names(types)
            ),
        ));
    }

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
            "At least one of --add-config, --add-config-file, or --delete-config must be specified \
             with --alter",
        ));
    }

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

    // An empty name may be an unset shell variable, so it must not change the defaults.
    let mut flags = NAME_FLAGS
        .iter()
        .map(|(flag, _)| *flag)
        .chain(["entity-name"]);

    if let Some(flag) = flags.find(|flag| {
        options
            .values(flag)
            .iter()
            .any(|name| name.trim().is_empty())
    }) {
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
