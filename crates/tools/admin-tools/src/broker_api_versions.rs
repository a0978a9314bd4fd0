//! `kafka-broker-api-versions` prints which requests each broker accepts, and in which versions.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: if a broker cannot be queried, the
//! tool prints an error on standard error and exits with code 1. With that variable it knows only
//! the APIs and versions of Kafka 4.3. Source: `BrokerApiVersionsCommand`,
//! `NodeApiVersions.toString`.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Format, Table, TableCell, Tone, number, paint, print_json, text};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception};
use ottla_client_core::admin::Admin;
use ottla_client_core::metadata::Broker;
use ottla_operations::brokers::RegisteredBrokers;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::VersionRange;
use serde::Serialize;
use serde_json::json;

use crate::offline_brokers::warn_offline;

pub const TOOL: Tool = Tool {
    name: "kafka-broker-api-versions",
    parser: Parser::Jopt,
    command,
    run,
};

/// Health checks run this tool, and rely on it timing out as quickly as Kafka's tool.
const TIMEOUT_MS: &str = "5000";

fn command() -> Command {
    let command = args::command(
        "kafka-broker-api-versions",
        "Show the API versions that each broker supports",
    )
    .args(connection_args())
    .after_help("Example:\n  kafka-broker-api-versions --bootstrap-server localhost:9092");
    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    connect::require_servers(session, options.connection())?;
    let result = connect::admin_config(session, options.connection(), None).and_then(|config| {
        let has_limits = ["request.timeout.ms", "socket.connection.setup.timeout.ms"]
            .iter()
            .any(|key| config.is_set(key));
        let config = if has_limits {
            config
        } else {
            config.or_default("default.api.timeout.ms", TIMEOUT_MS)?
        };
        connect::with_client(session, &config, async |session, admin| {
            show(session, admin).await
        })
    });
    result.map_err(|error| connect::as_java_exception(session, error, "listNodes"))
}

/// A broker's supported version range for one API, and the version these tools would use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiSupport {
    key: i16,
    name: &'static str,
    /// `None` if the broker does not support the API.
    min_version: Option<i16>,
    max_version: Option<i16>,
    /// The latest version that the broker and these tools both know.
    usable_version: Option<i16>,
    /// The latest version that these tools know.
    #[serde(skip)]
    known_version: Option<i16>,
}

/// Returns an API's name and the versions these tools support, or Kafka 4.3's with `compat`.
fn lookup_api(key: i16, compat: bool) -> Option<(&'static str, VersionRange)> {
    let api = ApiKey::from_code(key)?;
    let mut versions = api.all_versions();
    if compat {
        versions.max = match api {
            // Kafka 4.3 has no later API.
            _ if api > ApiKey::DeleteShareGroupOffsets => return None,
            ApiKey::ApiVersions => 4,
            ApiKey::DeleteGroups => 2,
            ApiKey::StreamsGroupDescribe | ApiKey::StreamsGroupHeartbeat => 0,
            ApiKey::TxnOffsetCommit => 5,
            _ => versions.max,
        };
    }
    Some((api.name(), versions))
}

impl ApiSupport {
    fn new(key: i16, theirs: Option<VersionRange>, compat: bool) -> ApiSupport {
        let known = lookup_api(key, compat);
        let usable = known.zip(theirs).and_then(|((_, ours), theirs)| {
            (ours.max >= theirs.min && theirs.max >= ours.min).then_some(ours.max.min(theirs.max))
        });
        ApiSupport {
            key,
            name: known.map_or("UNKNOWN", |(name, _)| name),
            min_version: theirs.map(|theirs| theirs.min),
            max_version: theirs.map(|theirs| theirs.max),
            usable_version: usable,
            known_version: known.map(|(_, ours)| ours.max),
        }
    }

    fn versions(&self) -> String {
        match (self.min_version, self.max_version) {
            (Some(min), Some(max)) if min == max => min.to_string(),
            (Some(min), Some(max)) => format!("{min} to {max}"),
            _ => "UNSUPPORTED".to_owned(),
        }
    }

    /// Returns Kafka's message for why no version is usable, or `None` for an unknown API.
    fn unusable_reason(&self) -> Option<&'static str> {
        let ours = self.known_version?;
        Some(if self.min_version.is_some_and(|min| ours < min) {
            "node too new"
        } else {
            "node too old"
        })
    }
}

impl std::fmt::Display for ApiSupport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}({}): {}", self.name, self.key, self.versions())?;
        match (self.usable_version, self.unusable_reason()) {
            _ if self.min_version.is_none() => Ok(()),
            (Some(usable), _) => write!(f, " [usable: {usable}]"),
            (None, Some(reason)) => write!(f, " [unusable: {reason}]"),
            (None, None) => Ok(()),
        }
    }
}

/// Returns the APIs that a broker supports, plus the client APIs that it lacks, ordered by key.
fn list_apis(served: BTreeMap<i16, VersionRange>, compat: bool) -> Vec<ApiSupport> {
    let for_clients = ApiKey::all()
        .filter(|api| api.on_broker_listener() && lookup_api(api.code(), compat).is_some())
        .map(|api| (api.code(), None));
    let mut all: BTreeMap<i16, Option<VersionRange>> = for_clients.collect();
    all.extend(
        served
            .into_iter()
            .map(|(key, versions)| (key, Some(versions))),
    );
    all.into_iter()
        .map(|(key, versions)| ApiSupport::new(key, versions, compat))
        .collect()
}

pub(super) async fn show(session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
    let mut exit = Exit::SUCCESS;
    let mut answers = Vec::new();
    for (id, answer) in session
        .with_progress("Asking the brokers", admin.describe_api_versions())
        .await
    {
        let Some(broker) = admin.cluster().metadata().brokers.get(&id).cloned() else {
            continue;
        };
        match answer {
            Ok(served) => answers.push((broker, list_apis(served, session.compat()))),
            Err(error) if session.compat() => {
                writeln!(
                    session.out,
                    "{} -> ERROR: {}",
                    format_node(&broker),
                    java_exception::exception(&error)
                )?;
            }
            Err(error) => {
                exit = session.report(
                    &Failure::new(format!("cannot query broker {id}: {error}"))
                        .caused_by(&error)
                        .into(),
                );
            }
        }
    }

    // Ignore errors from this extra request, because health checks rely on this tool's exit code.
    if !session.compat()
        && !admin.cluster().is_of_controllers()
        && let Ok(registered) = RegisteredBrokers::fetch(admin).await
    {
        warn_offline(session, &registered);
    }

    match session.format() {
        Format::Plain => {
            for (broker, apis) in &answers {
                let lines: Vec<String> = apis.iter().map(ToString::to_string).collect();
                writeln!(
                    session.out,
                    "{} -> (\n\t{}\n)",
                    format_node(broker),
                    lines.join(",\n\t")
                )?;
            }
        }
        Format::Json => {
            let brokers: Vec<_> = answers
                .iter()
                .map(|(broker, apis)| {
                    json!({
                        "nodeId": broker.id,
                        "host": broker.host,
                        "port": broker.port,
                        "apis": apis,
                    })
                })
                .collect();
            print_json(session, &brokers)?;
        }
        Format::Table => print_tables(session, answers)?,
    }

    Ok(exit)
}

fn format_node(broker: &Broker) -> String {
    let rack = broker.rack.as_deref().unwrap_or("null");
    format!(
        "{}:{} (id: {} rack: {rack} isFenced: false)",
        broker.host, broker.port, broker.id
    )
}

/// Prints one table per set of brokers with identical APIs, so that differences stand out.
fn print_tables(
    session: &mut Session,
    answers: Vec<(Broker, Vec<ApiSupport>)>,
) -> anyhow::Result<()> {
    let mut alike: Vec<(Vec<Broker>, Vec<ApiSupport>)> = Vec::new();
    for (broker, apis) in answers {
        match alike.iter_mut().find(|(_, known)| *known == apis) {
            Some((brokers, _)) => brokers.push(broker),
            None => alike.push((vec![broker], apis)),
        }
    }

    for (at, (brokers, apis)) in alike.iter().enumerate() {
        let names: Vec<String> = brokers
            .iter()
            .map(|broker| format!("{} ({}:{})", broker.id, broker.host, broker.port))
            .collect();
        let heading = format!(
            "Broker{} {}",
            if names.len() == 1 { "" } else { "s" },
            names.join(", ")
        );
        let separator = if at > 0 { "\n" } else { "" };
        writeln!(
            session.out,
            "{separator}{}",
            paint(&heading, Tone::Strong, session.color())
        )?;

        let mut table = Table::new([
            text("REQUEST"),
            number("KEY"),
            text("VERSIONS"),
            text("USABLE"),
        ]);

        for api in apis {
            let usable = match (api.usable_version, api.min_version) {
                (Some(usable), _) => TableCell::from(usable),
                (None, Some(_)) => {
                    TableCell::with_tone(api.unusable_reason().unwrap_or("-"), Tone::Warning)
                }
                (None, None) => TableCell::from("-"),
            };
            let versions = match api.min_version {
                Some(_) => TableCell::from(api.versions()),
                None => TableCell::with_tone("not served", Tone::Quiet),
            };
            table.row([api.name.into(), api.key.into(), versions, usable]);
        }

        table.print(session)?;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_shows_broker_and_usable_versions() {
        let line = |key, min, max| {
            ApiSupport::new(key, Some(VersionRange::new(min, max)), false).to_string()
        };
        assert_eq!(
            line(ApiKey::Metadata.code(), 0, 5),
            "Metadata(3): 0 to 5 [usable: 5]"
        );
        assert_eq!(
            line(ApiKey::DeleteShareGroupState.code(), 0, 0),
            "DeleteShareGroupState(86): 0 [usable: 0]"
        );
        assert_eq!(
            line(ApiKey::Metadata.code(), 90, 91),
            "Metadata(3): 90 to 91 [unusable: node too new]"
        );
        assert_eq!(
            line(ApiKey::CreateAcls.code(), 0, 0),
            "CreateAcls(30): 0 [unusable: node too old]"
        );
        assert_eq!(line(9999, 0, 3), "UNKNOWN(9999): 0 to 3");
        assert_eq!(
            ApiSupport::new(ApiKey::Metadata.code(), None, false).to_string(),
            "Metadata(3): UNSUPPORTED"
        );
    }
}
