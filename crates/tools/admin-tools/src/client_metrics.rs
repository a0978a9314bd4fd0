//! `kafka-client-metrics` manages subscriptions to the metrics that clients push to the brokers
//! (KIP-714).
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: describing a missing subscription is
//! an error, errors go to standard error, an interval may have a unit, mistakes in a selector are
//! reported before anything is sent, and there are `--dry-run`, a table and JSON. Source:
//! `org.apache.kafka.tools.ClientMetricsCommand`.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, value};
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Elide, Format, number, print_json, text};
use ottla_cli::report::Report;
use ottla_cli::select::with_suggestion;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, time};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, AlterConfigOp, ConfigResource, ConfigResourceType};
use ottla_operations::configs::changes::set_or_delete;
use ottla_operations::configs::describe::{configs_of, list_entity_names};
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::values::{Configs, values};
use ottla_wire::common::random::Random;
use ottla_wire::common::suggest;
use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};

use crate::configs::arg_error;

pub const TOOL: Tool = Tool {
    name: "kafka-client-metrics",
    parser: Parser::Jopt,
    command,
    run,
};

/// The properties of a client that `--match` can select by.
pub const SELECTORS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

fn command() -> Command {
    let command = args::command(
        "kafka-client-metrics",
        "Manage client metrics subscriptions",
    )
    .args(connection_args())
    .next_help_heading("Actions")
    .args([
        flag("list", "List subscriptions"),
        flag("describe", "Describe one or all subscriptions"),
        flag("alter", "Create or update a subscription"),
        flag("delete", "Delete a subscription"),
    ])
    .next_help_heading("Subscription")
    .args([
        value("name", "NAME", "Subscription name"),
        flag("generate-name", "With --alter: generate a unique name"),
        value("interval", "MS", "Push interval, such as 30s").long_help(
            "Push interval, in milliseconds or with a unit such as 30s [default: 5 minutes]. An \
             empty value restores the default",
        ),
        value("metrics", "PREFIX,...", "Metric name prefixes").long_help(
            "Metric name prefixes, such as 'org.apache.kafka.producer.', or '*' for all metrics",
        ),
        value(
            "match",
            "SELECTOR=REGEX,...",
            "Apply only to matching clients",
        )
        .long_help(format!(
            "Apply only to clients that match all selectors. Valid selectors: {}",
            args::join_names(SELECTORS, "and")
        )),
        flag("dry-run", "Validate the change without applying it"),
    ])
    .after_help(
        "Examples:\n  \
         kafka-client-metrics --bootstrap-server localhost:9092 --alter --name \
         producers \\\n      \
         --metrics org.apache.kafka.producer. --interval 30s\n  \
         kafka-client-metrics --bootstrap-server localhost:9092 --describe",
    );

    args::with_general_args(command)
}

enum Request {
    /// An empty value resets a config.
    Alter {
        name: String,
        changes: BTreeMap<&'static str, String>,
        dry_run: bool,
    },
    Delete {
        name: String,
        dry_run: bool,
        confirms: bool,
    },
    Describe(Option<String>),
    List,
}

fn parse(session: &Session, options: &Options) -> anyhow::Result<Request> {
    let mut given = ["alter", "delete", "describe", "list"]
        .into_iter()
        .filter(|name| options.has(name));
    let (Some(action), None) = (given.next(), given.next()) else {
        return Err(Usage::new(
            "Command must include exactly one action: --alter, --delete, --describe or --list.",
        )
        .into());
    };

    if !connect::has_servers(session, options.connection()) {
        let ours = "--bootstrap-server is missing (or KAFKA_BOOTSTRAP_SERVERS, or \
                    bootstrap.servers in the --command-config file)";
        return Err(arg_error(
            session,
            "--bootstrap-server must be specified.",
            ours,
        ));
    }

    let alter_options = ["generate-name", "interval", "match", "metrics"];
    options.conflict("delete", &alter_options)?;
    options.conflict("describe", &alter_options)?;
    options.conflict("list", &["name"])?;
    options.conflict("list", &alter_options)?;
    options.require_used_with("dry-run", &["alter", "delete"])?;

    let name = options.value("name")?.map(str::to_owned);
    let dry_run = options.has("dry-run");
    Ok(match (action, name) {
        ("alter", name) if name.is_some() == options.has("generate-name") => {
            let text = "One of --name or --generate-name must be specified with --alter.";
            return Err(arg_error(session, text, text));
        }
        ("alter", name) => Request::Alter {
            name: name.unwrap_or_else(|| Uuid::random(&mut Random::from_entropy()).to_string()),
            changes: parse_changes(
                session,
                options.value("interval")?,
                &options.values("match"),
                &options.values("metrics"),
            )?,
            dry_run,
        },
        ("delete", Some(name)) => Request::Delete {
            name,
            dry_run,
            confirms: !session.compat(),
        },
        ("delete", None) => {
            let kafkas = "A client metrics resource name must be specified with --delete.";
            return Err(arg_error(session, kafkas, "--delete needs --name NAME"));
        }
        ("describe", name) => Request::Describe(name),
        _ => Request::List,
    })
}

/// Splits a flag's value at commas. Repeated commas count as one, as in Kafka's parser.
fn split_list<'a>(texts: &[&'a str]) -> Option<Vec<&'a str>> {
    let items = |text: &'a str| {
        let items: Vec<&str> = text.split(',').filter(|item| !item.is_empty()).collect();
        if items.is_empty() { vec![text] } else { items }
    };
    (!texts.is_empty()).then(|| texts.iter().copied().flat_map(items).collect())
}

/// Returns the configs to set. An empty value removes a config.
fn parse_changes(
    session: &Session,
    interval: Option<&str>,
    selectors: &[&str],
    metrics: &[&str],
) -> anyhow::Result<BTreeMap<&'static str, String>> {
    let mut changes = BTreeMap::new();
    if let Some(interval) = interval {
        let is_number = interval.is_empty() || interval.parse::<i32>().is_ok();
        let interval = match time::duration_ms(interval) {
            _ if is_number => interval.to_owned(),
            Ok(ms) if !session.compat() => ms.to_string(),
            _ => {
                let kafka_message =
                    "Invalid interval value. Enter an integer, or leave empty to reset.";
                return Err(arg_error(
                    session,
                    kafka_message,
                    format!(
                        "--interval takes milliseconds or a duration such as 30s, not '{interval}'"
                    ),
                ));
            }
        };
        changes.insert("interval.ms", interval);
    }

    if let Some(selectors) = split_list(selectors) {
        let mut names = selectors
            .iter()
            .filter_map(|selector| Some(selector.split_once('=')?.0.trim()));
        if let Some(unknown) = names.find(|name| !session.compat() && !SELECTORS.contains(name))
            && let Some(near) = suggest::closest(unknown, SELECTORS)
        {
            return Err(Failure::new(format!("unknown client selector {unknown}"))
                .advise(format!("did you mean {near}?"))
                .into());
        }
        changes.insert("match", selectors.join(","));
    }

    if let Some(metrics) = split_list(metrics) {
        changes.insert("metrics", metrics.join(","));
    }

    Ok(changes)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = parse(session, options)?;

    let config = match connect::admin_config(session, options.connection(), None) {
        // Kafka's tool prints only this message if it cannot read a file.
        Err(error)
            if session.compat()
                && error
                    .downcast_ref()
                    .is_some_and(|cause| matches!(cause, connect::ConnectError::File { .. })) =>
        {
            return Err(connect::to_kafka_error(error));
        }
        config => config,
    };

    let result = config.and_then(|config| {
        connect::with_client(session, &config, async |session, admin| match &request {
            Request::Alter {
                name,
                changes,
                dry_run,
            } => alter(session, admin, name, changes, *dry_run).await,
            Request::Delete {
                name,
                dry_run,
                confirms,
            } => delete(session, admin, name, *dry_run, *confirms).await,
            Request::Describe(name) => describe(session, admin, name.as_deref()).await,
            Request::List => list(session, admin).await,
        })
    });

    match result {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            // Print a readable error where Kafka's tool prints a stack trace.
            session.report(&error);
            writeln!(
                session.out,
                "Error while executing client metrics command : {}",
                kafka_message(error)
            )?;
            Ok(Exit::FAILURE)
        }
        result => result,
    }
}

/// Returns the message of the exception that Kafka's tool would have caught.
fn kafka_message(error: anyhow::Error) -> String {
    match error.downcast_ref::<ClientError>() {
        _ if connect::is_unresolvable(&error) => connect::ADMIN_CREATION_ERROR.to_owned(),
        Some(ClientError::Api(error)) => error.message().to_owned(),
        // Kafka's tool times out before its client does, with an exception that has no message.
        Some(_) => "null".to_owned(),
        None => one_line(&connect::to_kafka_error(error)),
    }
}

fn subscription(name: &str) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::ClientMetrics, name)
}

async fn list_names(session: &Session, admin: &Admin) -> Result<Vec<String>, ClientError> {
    let listing = list_entity_names(admin, EntityType::ClientMetrics);
    let names = session.with_progress("Listing", listing).await?;
    Ok(names.into_iter().flatten().collect())
}

async fn list(session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
    let names = list_names(session, admin).await?;
    if session.format() != Format::Plain {
        return show(session, &names, admin).await;
    }

    // Kafka's tool prints an empty line if there is no subscription.
    writeln!(session.out, "{}", names.join("\n"))?;
    Ok(Exit::SUCCESS)
}

async fn describe(
    session: &mut Session,
    admin: &Admin,
    name: Option<&str>,
) -> anyhow::Result<Exit> {
    let all = list_names(session, admin).await?;
    let chosen = match name {
        None => all,
        Some(name) if all.iter().any(|known| known == name) => vec![name.to_owned()],
        Some(name) if session.compat() => {
            writeln!(
                session.out,
                "The client metric resource {name} doesn't exist and doesn't have dynamic config."
            )?;
            return Ok(Exit::SUCCESS);
        }
        Some(name) => return Err(not_found_error(name, &all).into()),
    };
    show(session, &chosen, admin).await
}

fn not_found_error(name: &str, all: &[String]) -> Failure {
    let failure = Failure::new(format!("subscription '{name}' does not exist"));
    with_suggestion(failure, name, all)
}

async fn show(session: &mut Session, names: &[String], admin: &Admin) -> anyhow::Result<Exit> {
    let resources: Vec<ConfigResource> = names.iter().map(|name| subscription(name)).collect();
    let mut described = admin.describe_configs(&resources, None, false, false).await;

    let mut rows = Vec::new();
    for resource in &resources {
        if session.format() == Format::Plain {
            writeln!(
                session.out,
                "Client metrics configs for {} are:",
                resource.name
            )?;
        }

        let mut entries = described
            .remove(resource)
            .unwrap_or_else(|| Ok(Vec::new()))?;
        entries.sort_by(|a, b| a.name.cmp(&b.name));

        if session.format() == Format::Plain {
            for entry in &entries {
                writeln!(
                    session.out,
                    "  {}={}",
                    entry.name,
                    entry.value.as_deref().unwrap_or("null")
                )?;
            }
        }
        rows.push((resource.name.as_str(), values(&entries)));
    }

    if session.format() != Format::Plain {
        let value = |configs: &Configs, name: &str| configs.get(name).cloned().unwrap_or_default();
        let items = |list: String| {
            Vec::from_iter(
                list.split(',')
                    .filter(|item| !item.is_empty())
                    .map(str::to_owned),
            )
        };
        Report::new(&rows)
            .column("name", text("NAME").cut(Elide::Middle), |(name, _)| name)
            .column(
                "intervalMs",
                number("INTERVAL-MS").or("MS"),
                |(_, configs)| value(configs, "interval.ms").parse::<i64>().ok(),
            )
            .shown_as(|(_, configs)| value(configs, "interval.ms"))
            .column("metrics", text("METRICS"), |(_, configs)| {
                items(value(configs, "metrics"))
            })
            .shown_as(|(_, configs)| value(configs, "metrics"))
            .column("match", text("MATCH"), |(_, configs)| {
                items(value(configs, "match"))
            })
            .shown_as(|(_, configs)| value(configs, "match"))
            .print(session)?;
    }
    Ok(Exit::SUCCESS)
}

/// Alters the subscription and prints the result: `document` as JSON, or else the first of `texts`,
/// or the second in a dry run.
async fn apply_changes(
    session: &mut Session,
    admin: &Admin,
    name: &str,
    ops: Vec<AlterConfigOp>,
    dry_run: bool,
    texts: [String; 2],
    document: Value,
) -> anyhow::Result<Exit> {
    let changes = BTreeMap::from([(subscription(name), ops)]);
    for result in session
        .with_progress(
            "Changing",
            admin.incremental_alter_configs(&changes, dry_run),
        )
        .await
        .into_values()
    {
        result?;
    }
    if session.format() == Format::Json {
        print_json(session, &document)?;
    } else {
        let [done, possible] = texts;
        let line = session.shown(if dry_run { &possible } else { &done });
        writeln!(session.out, "{line}")?;
    }
    Ok(Exit::SUCCESS)
}

async fn alter(
    session: &mut Session,
    admin: &Admin,
    name: &str,
    changes: &BTreeMap<&str, String>,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let ops = changes
        .iter()
        .map(|(config, value)| set_or_delete(config, (!value.is_empty()).then_some(value)));

    let texts = [
        format!("Altered client metrics config for {name}."),
        format!("The client metrics config for {name} can be altered."),
    ];
    let document =
        json!({"name": name, "change": "altered", "dryRun": dry_run, "configs": changes});

    apply_changes(
        session,
        admin,
        name,
        ops.collect(),
        dry_run,
        texts,
        document,
    )
    .await
}

/// Deletes a subscription by deleting all its configs.
async fn delete(
    session: &mut Session,
    admin: &Admin,
    name: &str,
    dry_run: bool,
    confirms: bool,
) -> anyhow::Result<Exit> {
    if confirms {
        let all = list_names(session, admin).await?;
        if !all.iter().any(|known| known == name) {
            // Only a warning, because cleanup scripts do not care whether the subscription existed.
            session.warn(not_found_error(name, &all));
        } else if !dry_run
            && !session.confirm(&format!("Delete the subscription '{name}'?"), false)?
        {
            return Ok(Exit::FAILURE);
        }
    }

    let entries = configs_of(admin, &subscription(name)).await?;
    let ops = entries.iter().map(|entry| set_or_delete(&entry.name, None));

    let texts = [
        format!("Deleted client metrics config for {name}."),
        format!("The client metrics config for {name} would be deleted."),
    ];
    let document = json!({"name": name, "change": "deleted", "dryRun": dry_run});

    apply_changes(
        session,
        admin,
        name,
        ops.collect(),
        dry_run,
        texts,
        document,
    )
    .await
}
