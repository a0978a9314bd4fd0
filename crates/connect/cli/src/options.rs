//! The command line of `ottla connect`.

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, file, flag, value};
use ottla_cli::connect::Connection;
use ottla_cli::exit::Usage;
use ottla_cli::suggestion;
use ottla_wire::common::suggest::closest;

use crate::changes::Lifecycle;
use crate::client::WorkerAccess;
use crate::dead_letters::ResendRequest;

struct Action {
    name: &'static str,
    about: &'static str,
    /// Usage syntax: brackets mean optional, and dots mean repeatable.
    operands: &'static str,
    /// The action's flags in addition to [`CLIENT_FLAGS`].
    flags: &'static [&'static str],
}

const ACTIONS: [Action; 16] = [
    Action {
        name: "status",
        about: "Show the state of connectors and tasks",
        operands: "[CONNECTOR...]",
        flags: &["bootstrap-server", "connect-to"],
    },
    Action {
        name: "show",
        about: "Show a connector's config",
        operands: "CONNECTOR",
        flags: &[],
    },
    Action {
        name: "plugins",
        about: "List plugins, or show a plugin's settings",
        operands: "[CLASS]",
        flags: &[],
    },
    Action {
        name: "create",
        about: "Create connectors",
        operands: "FILE...",
        flags: &["dry-run", "encoding"],
    },
    Action {
        name: "apply",
        about: "Create or update connectors",
        operands: "FILE...",
        flags: &["dry-run", "encoding"],
    },
    Action {
        name: "pause",
        about: "Pause connectors",
        operands: "CONNECTOR...",
        flags: &[],
    },
    Action {
        name: "stop",
        about: "Stop connectors and their tasks",
        operands: "CONNECTOR...",
        flags: &[],
    },
    Action {
        name: "resume",
        about: "Resume connectors",
        operands: "CONNECTOR...",
        flags: &[],
    },
    Action {
        name: "restart",
        about: "Restart connectors",
        operands: "CONNECTOR...",
        flags: &["only-failed", "task"],
    },
    Action {
        name: "delete",
        about: "Delete connectors",
        operands: "CONNECTOR...",
        flags: &[],
    },
    Action {
        name: "check",
        about: "Check which connectors can run on ottla",
        operands: "[URL]",
        flags: &[],
    },
    Action {
        name: "move",
        about: "Move connectors from Java workers to ottla",
        operands: "CONNECTOR...",
        flags: &["java"],
    },
    Action {
        name: "ledger",
        about: "Show data that a connector changed or missed",
        operands: "CONNECTOR [TABLE...]",
        flags: &["clear"],
    },
    Action {
        name: "snapshot",
        about: "Take a new snapshot of tables",
        operands: "CONNECTOR TABLE...",
        flags: &["cancel"],
    },
    Action {
        name: "dead-letters",
        about: "Show a sink's dead letters",
        operands: "CONNECTOR",
        flags: &["bootstrap-server", "connect-to", "all"],
    },
    Action {
        name: "resend",
        about: "Resend a sink's dead letters",
        operands: "CONNECTOR",
        flags: &[
            "bootstrap-server",
            "connect-to",
            "dry-run",
            "to-topic",
            "allow-duplicates",
        ],
    },
];

const CLIENT_FLAGS: [&str; 12] = [
    "command-config",
    args::CLIENT_PROPERTY,
    "url",
    "user",
    "password-file",
    "ca",
    "tls-config",
    "profile",
    "wait-limit",
    "output",
    "yes",
    "quiet",
];
const WORKER_FLAGS: [&str; 11] = [
    "bootstrap-server",
    "command-config",
    args::CLIENT_PROPERTY,
    "listeners",
    "port",
    "mode",
    "override",
    "log-format",
    "from-environment",
    "until-stdin-ends",
    "encoding",
];

pub fn command() -> Command {
    let usages = ACTIONS
        .iter()
        .map(|action| format!("\n       ottla connect {} {}", action.name, action.operands));
    let commands: String = ACTIONS
        .iter()
        .map(|action| format!("\n  {} {}  {}", action.name, action.operands, action.about))
        .collect();

    let command = args::command(
        "connect",
        "Run a Kafka Connect worker, or manage connectors",
    )
    .override_usage(format!(
        "ottla connect [WORKER.properties] [CONNECTOR-FILE...]{}",
        usages.collect::<String>()
    ))
    .arg(
        Arg::new("connect-action")
            .value_name("ACTION|FILE")
            .num_args(0..)
            .help("Command to run, or worker and connector files"),
    )
    .next_help_heading("Worker options")
    .args([
        value(
            "listeners",
            "URLS",
            "URLs to listen on, such as http://0.0.0.0:8083 [default: http://localhost:8083]",
        ),
        value(
            "port",
            "PORT",
            "Port to listen on at localhost. Use 0 to pick a free port",
        ),
        value(
            "mode",
            "MODE",
            "Worker mode [default: standalone if offset.storage.file.filename is set]",
        )
        .value_parser(["standalone", "distributed"]),
        value(
            "override",
            "KEY=VALUE",
            "Override a property. Takes precedence over the file and other options; may be \
             repeated",
        ),
        value("log-format", "FORMAT", "Log format [default: text]").value_parser(["text", "json"]),
        flag(
            "from-environment",
            "Read Confluent's CONNECT_* environment variables. They override the file",
        ),
        flag(
            "until-stdin-ends",
            "Exit when standard input is closed. Use it to stop together with a parent process",
        ),
    ])
    .next_help_heading("Command options")
    .args([
        flag("dry-run", "Preview create, apply or resend"),
        args::encoding("connector files"),
        flag("only-failed", "Restart only failed connectors and tasks"),
        value("task", "ID", "Restart only this task"),
        flag("java", "Move the connectors back to Java workers"),
        flag("clear", "Clear the ledger after you have repaired the copy"),
        flag(
            "cancel",
            "Cancel the snapshots of the given tables, or of all tables",
        ),
        flag("all", "Include dead letters that were already resent"),
        value(
            "to-topic",
            "TOPIC",
            "Resend to this topic [default: the original topic]",
        ),
        flag(
            "allow-duplicates",
            "Resend even if the sink or other groups may receive duplicates",
        ),
    ])
    .next_help_heading("Connection")
    .args([
        value(
            "url",
            "URL,...",
            "Worker URL. Defaults to KAFKA_CONNECT_URL, the client file's or profile's, or \
             http://localhost:8083",
        )
        .value_hint(ValueHint::Url),
        value("user", "USER", "REST API username"),
        file("password-file", "Read the password from a file"),
        file(
            "ca",
            "CA certificate (PEM) for the worker [default: system trust store]",
        ),
        file(
            "tls-config",
            "Properties file with ssl.* settings for the REST API, such as a client certificate",
        ),
    ])
    .args(args::connection_args())
    .arg(args::wait_limit("Request timeout"))
    .after_help(format!(
        "Commands:{commands}\n\n\
             Examples:\n  \
             ottla connect\n  \
             ottla connect worker.properties orders.json\n  \
             ottla serve --with connect\n  \
             ottla connect plugins FileStreamSource\n  \
             ottla connect apply orders.json --dry-run\n  \
             ottla connect create orders.json\n  \
             ottla connect status\n  \
             ottla connect show orders\n  \
             ottla connect pause orders\n  \
             ottla connect stop orders\n  \
             ottla connect resume orders\n  \
             ottla connect restart orders --only-failed\n  \
             ottla connect delete orders\n  \
             ottla connect move orders\n  \
             ottla connect check http://java-worker:8083\n  \
             ottla connect ledger shop\n  \
             ottla connect snapshot shop public.orders\n  \
             ottla connect dead-letters orders\n  \
             ottla connect resend orders --dry-run"
    ));

    let actions = ACTIONS.map(|action| (action.name, [action.flags, &CLIENT_FLAGS].concat()));
    args::with_subcommands(args::with_general_args(command), &actions, &WORKER_FLAGS)
}

/// A request to a worker's REST API.
pub(crate) struct Request<'a> {
    /// The brokers, for the actions that read topics, and the client file.
    pub(crate) connection: &'a Connection,
    pub(crate) worker: WorkerAccess<'a>,
    pub(crate) action: ClientAction<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum ClientAction<'a> {
    Status(&'a [String]),
    Show(&'a str),
    Plugins(Option<&'a String>),
    Check,
    Store {
        paths: &'a [String],
        replaces: bool,
        is_dry_run: bool,
    },
    Lifecycle(Lifecycle, &'a [String]),
    Move {
        names: &'a [String],
        to_java: bool,
    },
    Ledger {
        name: &'a str,
        tables: &'a [String],
        clears: bool,
    },
    Snapshot {
        name: &'a str,
        tables: &'a [String],
    },
    CancelSnapshot {
        name: &'a str,
        tables: &'a [String],
    },
    DeadLetters {
        name: &'a str,
        includes_resent: bool,
    },
    Resend(ResendRequest<'a>),
}

/// Returns `None` if the command is to run a worker.
pub(crate) fn parse(options: &Options) -> Result<Option<Request<'_>>, Usage> {
    let Some((word, operands)) = parse_action(options)? else {
        return Ok(None);
    };

    let url = match (
        operands.first().filter(|_| word == "check"),
        options.value("url")?,
    ) {
        (Some(_), Some(_)) => return Err(Usage::new("give the URL once, with or without --url")),
        (operand, url) => operand.map(String::as_str).or(url),
    };
    let login = match (options.value("user")?, options.value("password-file")?) {
        (None, None) => None,
        (Some(user), Some(path)) => Some((user, path)),
        _ => {
            return Err(Usage::new(
                "give --user USER together with --password-file FILE",
            ));
        }
    };
    let worker = WorkerAccess {
        url,
        login,
        ca_file: options.value("ca")?,
        tls_file: options.value("tls-config")?,
        client_file_flags: suggestion::repeat(options, &["command-config"]),
        credential_flags: suggestion::repeat(
            options,
            &["user", "password-file", "ca", "tls-config"],
        ),
    };

    // `parse_action` has checked that the required operands are there.
    let name = operands.first().map_or("", String::as_str);
    let tables = operands.get(1..).unwrap_or_default();
    let is_dry_run = options.has("dry-run");
    let lifecycle = |change| ClientAction::Lifecycle(change, operands);

    let action = match word {
        "status" => ClientAction::Status(operands),
        "show" => ClientAction::Show(name),
        "plugins" => ClientAction::Plugins(operands.first()),
        "check" => ClientAction::Check,
        "create" | "apply" => ClientAction::Store {
            paths: operands,
            replaces: word == "apply",
            is_dry_run,
        },
        "pause" => lifecycle(Lifecycle::Pause),
        "stop" => lifecycle(Lifecycle::Stop),
        "resume" => lifecycle(Lifecycle::Resume),
        "delete" => lifecycle(Lifecycle::Delete),
        "restart" => {
            options.conflict("task", &["only-failed"])?;
            lifecycle(match options.parsed("task")? {
                Some(task) => Lifecycle::RestartTask(task),
                None => Lifecycle::Restart {
                    only_failed: options.has("only-failed"),
                },
            })
        }
        "move" => ClientAction::Move {
            names: operands,
            to_java: options.has("java"),
        },
        "ledger" => ClientAction::Ledger {
            name,
            tables,
            clears: options.has("clear"),
        },
        "snapshot" if options.has("cancel") => ClientAction::CancelSnapshot { name, tables },
        "snapshot" => ClientAction::Snapshot { name, tables },
        "dead-letters" => ClientAction::DeadLetters {
            name,
            includes_resent: options.has("all"),
        },
        _ => ClientAction::Resend(ResendRequest {
            connector: name,
            to_topic: options.value("to-topic")?,
            allows_duplicates: options.has("allow-duplicates"),
            is_dry_run,
        }),
    };

    Ok(Some(Request {
        connection: options.connection(),
        worker,
        action,
    }))
}

/// Returns the action and its operands, or `None` for a worker. Rejects the flags of other actions.
fn parse_action(options: &Options) -> Result<Option<(&'static str, &[String])>, Usage> {
    let words = options.stray();
    let Some(action) = ACTIONS
        .iter()
        .find(|action| words.first().is_some_and(|word| word == action.name))
    else {
        if let Some(word) = words
            .first()
            .filter(|word| !word.contains(['.', '/']) && !std::path::Path::new(word).exists())
        {
            let names = || ACTIONS.iter().map(|action| action.name);
            let near = closest(word, names()).or(["list", "ls", "describe"]
                .contains(&word.as_str())
                .then_some("status"));
            let hint = near.map_or_else(
                || format!("there are {}", args::join_names(names(), "and")),
                |near| format!("did you mean '{near}'?"),
            );
            return Err(Usage(format!(
                "'{word}' is neither an action nor a file; {hint}"
            )));
        }

        return reject_other_flags(options, "a worker", &WORKER_FLAGS).map(|()| None);
    };

    let operands = &words[1..];
    let usage = format!("ottla connect {} {}", action.name, action.operands);
    let names: Vec<&str> = action.operands.split(' ').collect();
    let is_optional =
        |name: &str| name.starts_with('[') || (name == "TABLE..." && options.has("cancel"));
    let absent = names.get(operands.len()).filter(|name| !is_optional(name));
    let empty = operands
        .iter()
        .position(String::is_empty)
        .and_then(|place| names.get(place).or(names.last()));

    if let Some(missing) = empty.or(absent) {
        return Err(Usage(format!(
            "{} is missing: {usage}",
            missing.trim_matches(['[', ']', '.'])
        )));
    }

    if let Some(extra) = operands.get(1).filter(|_| !action.operands.contains("...")) {
        return Err(Usage(format!("unexpected argument '{extra}': {usage}")));
    }

    reject_other_flags(
        options,
        action.name,
        &[action.flags, &CLIENT_FLAGS].concat(),
    )?;
    Ok(Some((action.name, operands)))
}

fn reject_other_flags(options: &Options, what: &str, own: &[&str]) -> Result<(), Usage> {
    let mut all = ACTIONS
        .iter()
        .flat_map(|action| action.flags)
        .chain(&CLIENT_FLAGS)
        .chain(&WORKER_FLAGS);
    match all.find(|flag| !own.contains(flag) && options.has(flag)) {
        Some(flag) => Err(Usage(format!(
            "{what} does not take --{}",
            options.long_name(flag)
        ))),
        None => Ok(()),
    }
}
