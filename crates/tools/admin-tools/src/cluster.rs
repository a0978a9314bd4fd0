//! `kafka-cluster` prints the cluster's id and the addresses of its nodes, and unregisters nodes
//! that will not come back.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: it is an error if a broker is too
//! old for a request, and `unregister` needs `--force` if the broker holds a partition's last
//! replica. Beyond Kafka: `--dry-run`, a prompt on a terminal before unregistering a broker, and
//! commands that set up a cluster ([`init`]), add and remove brokers ([`resize`]), repair and
//! rebalance it ([`rebalance`], [`balancer`]) or maintain disks ([`scrub`], [`quarantine`]).
//! Source: `org.apache.kafka.tools.ClusterTool`.

mod balancer;
mod init;
mod plan;
mod quarantine;
mod rebalance;
mod resize;
mod scrub;
mod throttles;
mod unregister_controller;

use std::io::Write;

use clap::Command;
use ottla_cli::args::{
    self, Commands, Options, ToolCommand, bootstrap_controller, connection_args,
    deprecated_config_arg, flag, value,
};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, TableCell, Tone, number, print_json, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, DescribedBroker};
use ottla_operations::reassignment::guard;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

use super::broker_api_versions;
use crate::moves;
pub use init::certificate_days;
use plan::{ResizeKind, ResizeRequest};

pub const TOOL: Tool = Tool {
    name: "kafka-cluster",
    parser: Parser::Argparse4jOrFail,
    command,
    run,
};

const CONNECTION_FLAGS: [&str; 4] = [
    "bootstrap-server",
    "bootstrap-controller",
    "command-config",
    args::FORMER_COMMAND_CONFIG,
];

/// Flags of the commands that move replicas. They cannot bootstrap from controllers, which do not
/// describe topics or log dirs.
const RESIZE_FLAGS: [&str; 7] = [
    CONNECTION_FLAGS[0],
    CONNECTION_FLAGS[2],
    CONNECTION_FLAGS[3],
    "id",
    "dry-run",
    "throttle",
    "disable-rack-aware",
];

const REBALANCE_FLAGS: [&str; 11] = [
    CONNECTION_FLAGS[0],
    CONNECTION_FLAGS[2],
    CONNECTION_FLAGS[3],
    "dry-run",
    "throttle",
    "disable-rack-aware",
    "leaders-only",
    "exclude-topics",
    "continuous",
    "heal-after",
    "even-after",
];

const COMMANDS: Commands = Commands {
    shared: &[],
    commands: &[
        ToolCommand {
            name: "cluster-id",
            options: &CONNECTION_FLAGS,
        },
        ToolCommand {
            name: "unregister",
            options: &[
                CONNECTION_FLAGS[0],
                CONNECTION_FLAGS[1],
                CONNECTION_FLAGS[2],
                CONNECTION_FLAGS[3],
                "id",
                "dry-run",
                "force",
            ],
        },
        ToolCommand {
            name: "list-endpoints",
            options: &[
                CONNECTION_FLAGS[0],
                CONNECTION_FLAGS[1],
                CONNECTION_FLAGS[2],
                CONNECTION_FLAGS[3],
                "include-fenced-brokers",
            ],
        },
        ToolCommand {
            name: "add-broker",
            options: &RESIZE_FLAGS,
        },
        ToolCommand {
            name: "drain",
            options: &RESIZE_FLAGS,
        },
        ToolCommand {
            name: "decommission",
            options: &RESIZE_FLAGS,
        },
        ToolCommand {
            name: "rebalance",
            options: &REBALANCE_FLAGS,
        },
        ToolCommand {
            name: "balancer",
            options: &CONNECTION_FLAGS,
        },
        ToolCommand {
            name: "scrub",
            options: &[
                CONNECTION_FLAGS[0],
                CONNECTION_FLAGS[2],
                CONNECTION_FLAGS[3],
                "id",
            ],
        },
        ToolCommand {
            name: "quarantine",
            options: &[
                CONNECTION_FLAGS[0],
                CONNECTION_FLAGS[2],
                CONNECTION_FLAGS[3],
                "id",
                "topic",
                "name",
                "dry-run",
            ],
        },
        ToolCommand {
            name: "unregister-controller",
            options: &[
                CONNECTION_FLAGS[0],
                CONNECTION_FLAGS[1],
                CONNECTION_FLAGS[2],
                CONNECTION_FLAGS[3],
                "id",
                "dry-run",
            ],
        },
        ToolCommand {
            name: "api-versions",
            options: &CONNECTION_FLAGS,
        },
        ToolCommand {
            name: "init",
            options: &init::FLAGS,
        },
    ],
};

fn command() -> Command {
    let [server, config] = connection_args();
    let command = args::command(
        "kafka-cluster",
        "Inspect a cluster, and add, remove or rebalance brokers",
    )
    .arg(COMMANDS.arg())
    .args([
        value(
            "id",
            "ID",
            "Node ID (-i). add-broker, drain, decommission, scrub and quarantine accept a list, \
             such as 4,5",
        )
        .alias("i"),
        value(
            "throttle",
            "BYTES",
            "Bytes per second per broker, such as 10m. The default is 50m for rebalance, and \
             otherwise unlimited",
        ),
        flag("disable-rack-aware", "Ignore racks when placing replicas"),
        flag(
            "leaders-only",
            "Balance only leaders, without copying data (rebalance)",
        ),
        value(
            "exclude-topics",
            "REGEXES",
            "Topics to repair but not balance, such as 'logs,pinned-.*' (rebalance)",
        ),
        flag(
            "continuous",
            "Keep running and rebalance when needed (rebalance)",
        ),
        value(
            "heal-after",
            "DURATION",
            "Delay before --continuous replaces lost replicas [default: 15m]",
        ),
        value(
            "even-after",
            "DURATION",
            "Delay before --continuous corrects an imbalance [default: 10m]",
        ),
        value(
            "topic",
            "TOPIC",
            "Select only the logs of this topic (quarantine)",
        ),
        value(
            "name",
            "NAME",
            "Select only the log with this directory name or path (quarantine)",
        ),
        flag("dry-run", "Preview the changes without applying them"),
        flag(
            "force",
            "Proceed even if the broker holds the last replica of a partition (unregister)",
        ),
        flag(
            "include-fenced-brokers",
            "Include fenced brokers (list-endpoints)",
        ),
    ])
    .args(init::args())
    .args([
        server.alias("b"),
        bootstrap_controller().alias("C"),
        config.alias("c"),
        deprecated_config_arg("config"),
    ])
    .after_help(
        "Commands:\n  \
             init DIR HOST...       Write a folder for each machine of a secured cluster\n  \
             cluster-id             Show the cluster ID\n  \
             list-endpoints         List brokers, or controllers (--bootstrap-controller)\n  \
             api-versions           Show the API versions that the nodes support\n  \
             add-broker             Move a share of replicas and leaders to a new broker\n  \
             drain                  Cordon a broker and move all replicas off it\n  \
             decommission           Drain a broker, wait for it to stop, and unregister it\n  \
             rebalance              Replace lost replicas; balance disks, racks and load\n  \
             balancer status        Show what the automatic balancer is doing\n  \
             balancer pause|resume  Pause the balancer, or let it continue\n  \
             unregister             Unregister a permanently removed broker\n  \
             unregister-controller  Unregister a permanently removed controller\n  \
             quarantine list        List stray, damaged and truncated logs\n  \
             quarantine purge       Delete them to free disk space\n  \
             scrub                  Verify all data on disk and repair corruption\n\n\
             Examples:\n  \
             kafka-cluster cluster-id --bootstrap-server localhost:9092\n  \
             kafka-cluster add-broker --bootstrap-server localhost:9092 --id 4 --throttle 50m\n  \
             kafka-cluster decommission --bootstrap-server localhost:9092 --id 3 --dry-run\n  \
             kafka-cluster rebalance --bootstrap-server localhost:9092 --dry-run\n  \
             kafka-cluster balancer status --bootstrap-server localhost:9092\n  \
             kafka-cluster unregister --bootstrap-server localhost:9092 --id 3\n  \
             kafka-cluster unregister-controller --bootstrap-server localhost:9092 --id 3\n  \
             kafka-cluster drain --bootstrap-server localhost:9092 --id 3\n  \
             kafka-cluster list-endpoints --bootstrap-server localhost:9092\n  \
             kafka-cluster api-versions --bootstrap-server localhost:9092\n  \
             kafka-cluster quarantine list --bootstrap-server localhost:9092\n  \
             kafka-cluster scrub --bootstrap-server localhost:9092 --id 1\n  \
             kafka-cluster init cluster kafka-1 kafka-2 kafka-3 --with all",
    );

    COMMANDS.add_to(args::with_general_args(command))
}

/// A command that works on a running cluster.
enum Request<'a> {
    ClusterId,
    ListEndpoints {
        includes_fenced: bool,
    },
    ApiVersions,
    Unregister {
        id: i32,
        is_dry_run: bool,
        is_forced: bool,
    },
    UnregisterController {
        id: i32,
        is_dry_run: bool,
    },
    Resize(ResizeRequest),
    Rebalance(rebalance::Request),
    Balancer(balancer::Action),
    Scrub(Vec<i32>),
    Quarantine(quarantine::Request<'a>),
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let command = COMMANDS.chosen_with_operands(options, |command| match command {
        "balancer" | "quarantine" => 1,
        "init" => usize::MAX,
        _ => 0,
    })?;
    options.check_bootstrap_flags()?;

    // Kafka 4.3 lacks the other commands, and compatibility mode would auto-confirm their prompts.
    if options.uses_kafka_errors()
        && !matches!(command, "cluster-id" | "unregister" | "list-endpoints")
    {
        return Err(Usage(format!(
            "invalid choice: '{command}' (choose from 'cluster-id', 'unregister', 'list-endpoints')"
        ))
        .into());
    }

    if command == "init" {
        return init::run(session, options);
    }

    // Parse the command's arguments before connecting, so that usage errors come first.
    let request = parse(options, command)?;
    connect::require_servers_or(
        session,
        options.connection(),
        "one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required",
    )?;

    let call = if command == "unregister" {
        "unregisterBroker"
    } else {
        "listNodes"
    };

    if options.has("include-fenced-brokers") && options.has("bootstrap-controller") {
        return Err(Failure::new(
            "The option --include-fenced-brokers is only supported with --bootstrap-server option",
        )
        .into());
    }

    connect::with_admin(
        session,
        options.connection(),
        call,
        async |session, admin| match request {
            Request::ClusterId => cluster_id(session, admin).await,
            Request::ListEndpoints { includes_fenced } => {
                list_endpoints(session, admin, includes_fenced).await
            }
            Request::ApiVersions => broker_api_versions::show(session, admin).await,
            Request::Unregister {
                id,
                is_dry_run,
                is_forced,
            } => unregister(session, admin, id, is_dry_run, is_forced).await,
            Request::UnregisterController { id, is_dry_run } => {
                unregister_controller::run(session, admin, id, is_dry_run).await
            }
            Request::Resize(request) => Box::pin(resize::run(session, admin, &request)).await,
            Request::Rebalance(request) => Box::pin(rebalance::run(session, admin, &request)).await,
            Request::Balancer(action) => Box::pin(balancer::run(session, admin, action)).await,
            Request::Scrub(brokers) => Box::pin(scrub::run(session, admin, &brokers)).await,
            Request::Quarantine(request) => {
                Box::pin(quarantine::run(session, admin, &request)).await
            }
        },
    )
}

fn parse<'a>(options: &'a Options, command: &str) -> Result<Request<'a>, Usage> {
    let operand = options.stray().get(1).map(String::as_str);
    let is_dry_run = options.has("dry-run");

    Ok(match command {
        "cluster-id" => Request::ClusterId,
        "api-versions" => Request::ApiVersions,
        "unregister" | "unregister-controller" => {
            let id = options.integer("id", "/-i")?.ok_or_else(|| {
                options.mistake("argument --id/-i is required", "--id is missing")
            })?;
            if command == "unregister" {
                Request::Unregister {
                    id,
                    is_dry_run,
                    is_forced: options.has("force"),
                }
            } else {
                Request::UnregisterController { id, is_dry_run }
            }
        }
        "add-broker" | "drain" | "decommission" => {
            let ids = broker_ids(options)?;
            if ids.is_empty() {
                return Err(Usage::new("--id is missing"));
            }

            let throttle = moves::parse_rate(options, "throttle")?;
            if throttle.is_some_and(|rate| rate <= 0) {
                return Err(Usage::new(
                    "--throttle must be above 0; omit it for no limit",
                ));
            }

            Request::Resize(ResizeRequest {
                goal: match command {
                    "add-broker" => ResizeKind::Add,
                    "drain" => ResizeKind::Drain,
                    _ => ResizeKind::Decommission,
                },
                ids,
                throttle: throttle.map(i64::unsigned_abs),
                ignores_racks: options.has("disable-rack-aware"),
                is_dry_run,
            })
        }
        "rebalance" => Request::Rebalance(rebalance::Request::read(options)?),
        "balancer" => Request::Balancer(balancer::Action::parse(operand)?),
        "scrub" => Request::Scrub(broker_ids(options)?),
        "quarantine" => Request::Quarantine(quarantine::Request {
            brokers: broker_ids(options)?,
            topics: options.values("topic"),
            names: options.values("name"),
            is_purge: quarantine::is_purge(operand)?,
            is_dry_run,
        }),
        _ => Request::ListEndpoints {
            includes_fenced: options.has("include-fenced-brokers"),
        },
    })
}

fn broker_ids(options: &Options) -> Result<Vec<i32>, Usage> {
    let mut ids: Vec<i32> = Vec::new();
    for text in options
        .values("id")
        .into_iter()
        .flat_map(|text| text.split(','))
    {
        let id = text
            .trim()
            .parse()
            .map_err(|_| options.not_a_number("id", text))?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

async fn cluster_id(session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
    let cluster = admin.describe_cluster(false).await?;
    match (session.format(), cluster.cluster_id) {
        (Format::Json, id) => print_json(session, &json!({"clusterId": id}))?,
        (_, Some(id)) => writeln!(session.out, "Cluster ID: {id}")?,
        (_, None) => writeln!(
            session.out,
            "No cluster ID found. The Kafka version is probably too old."
        )?,
    }
    Ok(Exit::SUCCESS)
}

/// If a broker is too old for the request, prints the message of Kafka's tool on standard output
/// and returns success, as that tool does.
fn report_unsupported(
    session: &mut Session,
    error: &ClientError,
    kafkas: &str,
) -> anyhow::Result<Option<Exit>> {
    if !session.compat() || !error.is_unsupported_version() {
        return Ok(None);
    }
    writeln!(session.out, "{kafkas}")?;
    Ok(Some(Exit::SUCCESS))
}

async fn unregister(
    session: &mut Session,
    admin: &Admin,
    id: i32,
    dry_run: bool,
    is_forced: bool,
) -> anyhow::Result<Exit> {
    if !session.compat() {
        // Controllers do not return the registered brokers.
        let registered = if admin.cluster().is_of_controllers() {
            None
        } else {
            Some(admin.describe_cluster(true).await?.brokers)
        };
        let broker = registered
            .as_ref()
            .and_then(|brokers| brokers.iter().find(|broker| broker.id == id));

        let state = broker.map_or_else(String::new, |broker| {
            let state = if broker.is_fenced {
                "not running"
            } else {
                "running"
            };
            format!(" ({}:{}, {state})", broker.host, broker.port)
        });

        if registered.is_none() {
            session.warn(format_args!(
                "cannot check through a controller whether broker {id} holds replicas; use \
                 --bootstrap-server to check"
            ));
        } else {
            let placements = guard::placements(admin).await?;
            if let Err(failure) = guard::check_empty(&placements, id) {
                if !is_forced
                    && placements
                        .iter()
                        .any(|placement| placement.is_last_in_sync(id))
                {
                    let advice = format!(
                        "use 'decommission --id {id}' to move them first, or --force to unregister \
                         it anyway"
                    );
                    return Err(failure.advise(advice).into());
                }
                session.warn(failure);
            }

            if guard::may_have_hidden_topics(admin).await {
                session.warn(format_args!(
                    "no permission to describe all topics, so broker {id} may hold the last \
                     replica of a hidden topic"
                ));
            }
        }

        if dry_run {
            return preview_unregister(session, id, registered.is_some(), broker, &state);
        }
        if !session.confirm(&format!("Unregister broker {id}{state}?"), false)? {
            return Ok(Exit::FAILURE);
        }
    } else if dry_run || is_forced {
        return Err(Usage(format!(
            "unrecognized arguments: '--{}'",
            if dry_run { "dry-run" } else { "force" }
        ))
        .into());
    }

    match admin.unregister_broker(id).await {
        Ok(()) => {}
        Err(error) => {
            let kafkas = "The target cluster does not support the broker unregistration API.";
            return match report_unsupported(session, &error, kafkas)? {
                Some(exit) => Ok(exit),
                None if error.is(ErrorCode::BrokerIdNotRegistered) && !session.compat() => {
                    Err(Failure::new(error.to_string())
                        .caused_by(&error)
                        .advise(
                            "run 'list-endpoints --include-fenced-brokers' to see the registered \
                             brokers",
                        )
                        .into())
                }
                None => Err(error.into()),
            };
        }
    }

    match session.format() {
        Format::Json => print_json(
            session,
            &json!({"nodeId": id, "change": "unregistered", "dryRun": false}),
        )?,
        _ => writeln!(session.out, "Broker {id} is no longer registered.")?,
    }

    Ok(Exit::SUCCESS)
}

fn preview_unregister(
    session: &mut Session,
    id: i32,
    are_registrations_known: bool,
    broker: Option<&DescribedBroker>,
    state: &str,
) -> anyhow::Result<Exit> {
    if broker.is_none() && are_registrations_known {
        return Err(Failure::new(format!("broker {id} is not registered")).into());
    }
    match session.format() {
        Format::Json => print_json(
            session,
            &json!({"nodeId": id, "change": "unregistered", "dryRun": true}),
        )?,
        _ => writeln!(session.out, "Broker {id}{state} would be unregistered.")?,
    }
    Ok(Exit::SUCCESS)
}

struct Endpoint<'a> {
    node_id: i32,
    host: &'a str,
    port: i32,
    rack: Option<&'a str>,
    /// `None` for controllers.
    state: Option<&'static str>,
    endpoint_type: &'static str,
}

/// The first version of DescribeCluster that returns fenced brokers.
const FENCED_BROKERS_VERSION: i16 = 2;

async fn list_endpoints(
    session: &mut Session,
    admin: &Admin,
    includes_fenced: bool,
) -> anyhow::Result<Exit> {
    let version = admin
        .cluster()
        .any_connection()
        .await?
        .served()
        .range(ApiKey::DescribeCluster)
        .map_or(0, |range| range.max);

    if includes_fenced && version < FENCED_BROKERS_VERSION {
        if session.compat() {
            writeln!(
                session.out,
                "Attempted to write a non-default includeFencedBrokers at version {version}"
            )?;
            return Ok(Exit::SUCCESS);
        }
        let text = "brokers older than Kafka 4.0 do not report fenced brokers";
        return Err(Failure::new(text)
            .advise("remove --include-fenced-brokers")
            .into());
    }

    let cluster = match admin.describe_cluster(includes_fenced).await {
        Ok(cluster) => cluster,
        Err(error) => {
            return report_unsupported(session, &error, &error.to_string())?
                .map_or_else(|| Err(error.into()), Ok);
        }
    };

    let of_controllers = admin.cluster().is_of_controllers();
    let endpoints = cluster.brokers.iter().map(|broker| Endpoint {
        node_id: broker.id,
        host: &broker.host,
        port: broker.port,
        rack: broker.rack.as_deref(),
        state: (!of_controllers).then_some(if broker.is_fenced {
            "fenced"
        } else {
            "unfenced"
        }),
        endpoint_type: if of_controllers {
            "controller"
        } else {
            "broker"
        },
    });

    let endpoints: Vec<Endpoint<'_>> = endpoints.collect();
    match session.format() {
        Format::Plain => session.out.write_all(format_plain(&endpoints).as_bytes())?,
        Format::Json | Format::Table => {
            endpoint_report(&endpoints, of_controllers).print(session)?
        }
    }

    Ok(Exit::SUCCESS)
}

/// Formats the columns as Kafka's tool does: the columns of hosts and racks are as wide as the
/// longest value, even if the heading is wider.
fn format_plain(endpoints: &[Endpoint<'_>]) -> String {
    let longest = |texts: &mut dyn Iterator<Item = &str>, default: usize| {
        texts
            .map(|text| text.encode_utf16().count())
            .max()
            .unwrap_or(default)
    };
    let host_width = longest(&mut endpoints.iter().map(|endpoint| endpoint.host), 100);
    let rack_width = longest(
        &mut endpoints
            .iter()
            .filter_map(|endpoint| endpoint.rack)
            .filter(|rack| !rack.is_empty()),
        10,
    );

    let mut text = String::new();
    let mut line = |[id, host, port, rack]: [&str; 4], state: Option<&str>, endpoint_type: &str| {
        let state = state.map_or_else(String::new, |state| format!("{state:<10} "));
        text.push_str(&format!(
            "{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} \
             {state}{endpoint_type:<15}\n"
        ));
    };

    let has_state = endpoints.iter().all(|endpoint| endpoint.state.is_some());
    line(
        ["ID", "HOST", "PORT", "RACK"],
        has_state.then_some("STATE"),
        "ENDPOINT_TYPE",
    );

    for endpoint in endpoints {
        line(
            [
                &endpoint.node_id.to_string(),
                endpoint.host,
                &endpoint.port.to_string(),
                endpoint.rack.unwrap_or("null"),
            ],
            endpoint.state,
            endpoint.endpoint_type,
        );
    }

    text
}

fn endpoint_report<'a>(
    endpoints: &'a [Endpoint<'a>],
    of_controllers: bool,
) -> Report<'a, Endpoint<'a>> {
    let node = if of_controllers {
        "CONTROLLER"
    } else {
        "BROKER"
    };
    let mut report = Report::new(endpoints)
        .column("nodeId", number(node), |endpoint| endpoint.node_id)
        .column("host", text("HOST").cut(Elide::Middle), |endpoint| {
            endpoint.host
        })
        .column("port", number("PORT"), |endpoint| endpoint.port)
        .column("rack", text("RACK"), |endpoint| endpoint.rack);

    if !of_controllers {
        report = report
            .column("state", text("STATE"), |endpoint| endpoint.state)
            .shown_as(|endpoint| match endpoint.state.unwrap_or_default() {
                state @ "fenced" => TableCell::with_tone(state, Tone::Warning),
                state => TableCell::with_tone(state, Tone::Good),
            });
    }
    report.json_only("endpointType", |endpoint| endpoint.endpoint_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_the_longest_host() {
        let broker = |id, host, rack| Endpoint {
            node_id: id,
            host,
            port: 9092,
            rack,
            state: Some("unfenced"),
            endpoint_type: "broker",
        };
        assert_eq!(
            format_plain(&[broker(1, "a", None), broker(2, "bcdef", Some("r1"))]),
            "ID         HOST  PORT       RACK STATE      ENDPOINT_TYPE  \n\
             1          a     9092       null unfenced   broker         \n\
             2          bcdef 9092       r1 unfenced   broker         \n"
        );

        let controller = Endpoint {
            node_id: 3,
            host: "c",
            port: 9093,
            rack: None,
            state: None,
            endpoint_type: "controller",
        };
        assert_eq!(
            format_plain(&[controller]),
            "ID         HOST PORT       RACK       ENDPOINT_TYPE  \n3          c 9093       null       controller     \n"
        );
    }
}
