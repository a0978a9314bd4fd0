//! Runs `add-controller` and `remove-controller`.
//!
//! Invariant: `--dry-run` sends only read-only requests.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::connect::{self, ConnectError, Connection};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, QuorumInfo, QuorumListener, QuorumReplica};
use ottla_wire::common::config_providers;
use ottla_wire::common::uuid::Uuid;
use serde_json::json;

use super::majority;
use crate::feature_levels::require_controller_unregistration;
use crate::storage::{Meta, parse_listener};
use crate::topics::kafkas_uuid_error;

/// A controller's identity and endpoints, from its `server.properties` and metadata directory.
#[derive(Debug, PartialEq, Eq)]
struct Controller {
    id: i32,
    directory_id: Uuid,
    listeners: Vec<QuorumListener>,
}

const WRONG_FILE_HINT: &str = "Is this a valid controller configuration file?";

impl Controller {
    /// Reads a controller's identity from its node properties and its `meta.properties` file.
    fn read(properties: &BTreeMap<String, String>) -> Result<Controller, Failure> {
        let wrong_file = |text: String| Failure::new(format!("{text} {WRONG_FILE_HINT}"));
        let id = properties
            .get("node.id")
            .ok_or_else(|| wrong_file("node.id not found in configuration file.".to_owned()))?;
        let id: i32 = id
            .trim()
            .parse()
            .map_err(|_| Failure::new(format!("For input string: \"{id}\"")))?;
        if id < 0 {
            return Err(wrong_file(
                "node.id was negative in configuration file.".to_owned(),
            ));
        }

        if !properties
            .get("process.roles")
            .is_some_and(|roles| roles.contains("controller"))
        {
            return Err(wrong_file(
                "process.roles did not contain 'controller' in configuration file.".to_owned(),
            ));
        }

        let first_log_dir = properties
            .get("log.dirs")
            .and_then(|dirs| dirs.trim().split(',').next());
        let directory = properties
            .get("metadata.log.dir")
            .map(String::as_str)
            .or(first_log_dir);
        let directory = directory.ok_or_else(|| {
            wrong_file("Neither metadata.log.dir nor log.dirs were found.".to_owned())
        })?;
        Ok(Controller {
            id,
            directory_id: directory_id(directory.trim())?,
            listeners: listeners(properties)?,
        })
    }

    /// Formats the addresses as `CONTROLLER://host:9093`, separated by commas.
    fn addresses(&self) -> String {
        self.listeners
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

fn directory_id(directory: &str) -> Result<Uuid, Failure> {
    let meta = match Meta::read(directory) {
        Some(Ok(meta)) => meta,
        Some(Err(reason)) => {
            return Err(Failure::new(format!(
                "Unable to read meta.properties from {directory}: {reason}"
            )));
        }
        None => {
            let failure = Failure::new(format!("Unable to read meta.properties from {directory}"));
            return Err(failure.advise(
                "run this command on the controller's host, after formatting its directory",
            ));
        }
    };
    meta.directory_id
        .ok_or_else(|| Failure::new(format!("No directory id found in {directory}")))
}

/// Returns the controller's endpoints, preferring `advertised.listeners` over `listeners`.
fn listeners(properties: &BTreeMap<String, String>) -> Result<Vec<QuorumListener>, Failure> {
    let mut known = BTreeMap::new();
    for setting in ["listeners", "advertised.listeners"] {
        let all = properties
            .get(setting)
            .map(String::as_str)
            .unwrap_or_default();
        for text in all
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty())
        {
            let malformed = || Failure::new(format!("Unable to parse {text} to a broker endpoint"));
            let (name, host, port) = parse_listener(text).ok_or_else(malformed)?;
            let name = name.to_uppercase();
            let host = if host.is_empty() { "localhost" } else { host }.to_owned();
            known.insert(
                name.clone(),
                QuorumListener {
                    name,
                    host,
                    port: port.parse().map_err(|_| malformed())?,
                },
            );
        }
    }

    let Some(names) = properties.get("controller.listener.names") else {
        return Err(Failure::new(format!(
            "controller.listener.names was not found. {WRONG_FILE_HINT}"
        )));
    };

    let mut found = Vec::new();
    for name in names.split(',').map(|name| name.trim().to_uppercase()) {
        let unknown = || {
            Failure::new(format!(
                "Cannot find information about controller listener name: {name}"
            ))
        };
        let listener = known.get(&name).ok_or_else(unknown)?;
        if !found.contains(listener) {
            found.push(listener.clone());
        }
    }

    Ok(found)
}

pub(super) struct Addition<'a> {
    pub(super) connection: &'a Connection,
    /// The properties of the new controller.
    pub(super) config_file: &'a str,
    pub(super) is_forced: bool,
    pub(super) is_dry_run: bool,
}

pub(super) fn missing_config_error(session: &Session) -> Failure {
    let text = "You must supply the configuration file of the controller you are adding when \
                    using add-controller.";
    let failure = Failure::new(text);
    if session.compat() {
        failure
    } else {
        failure.advise("--command-config names it")
    }
}

pub(super) fn add(session: &mut Session, request: &Addition<'_>) -> anyhow::Result<Exit> {
    let path = request.config_file;

    let mut properties = connect::properties_file(session, path)?;
    let unresolved = config_providers::resolve(&mut properties)
        .map_err(|error| Failure::new(error.to_string()))?;
    for warning in unresolved {
        session.warn(format_args!("{path}: {warning}"));
    }

    let controller = Controller::read(&properties)?;
    let dry_run = request.is_dry_run;
    if dry_run && session.compat() {
        return print_added(session, &controller, true);
    }

    if !session.compat() {
        choose_credentials(session, request.connection, &controller, &mut properties)?;
    }

    // Most of these are controller properties, so do not warn about unknown client properties.
    let config = connect::admin_builder(session, request.connection, properties)?
        .build()
        .map_err(ConnectError::from)?;
    connect::with_client(session, &config, async |session, admin| {
        if !session.compat() {
            check_addition(session, admin, &controller, request).await?;
        }

        if !dry_run {
            let adding = admin.add_raft_voter(
                controller.id,
                controller.directory_id,
                &controller.listeners,
            );
            session
                .with_progress("Adding the controller", adding)
                .await?;
        }

        print_added(session, &controller, dry_run)
    })
}

/// Adapts the security settings of a node's file, which are for its listeners, to a client.
///
/// A controller is reached as the node itself reaches it. Otherwise a profile's settings apply,
/// without a mix of both. A file or `-X` with `security.protocol` is meant for a client already.
fn choose_credentials(
    session: &Session,
    connection: &Connection,
    controller: &Controller,
    properties: &mut BTreeMap<String, String>,
) -> anyhow::Result<()> {
    const PROTOCOL: &str = "security.protocol";
    if properties.contains_key(PROTOCOL) || connection.properties()?.contains_key(PROTOCOL) {
        return Ok(());
    }

    if connection.controllers()?.is_some()
        && !connection.has_profile()
        && let Some(listener) = controller.listeners.first()
        && let Some(protocol) = listener_protocol(properties, &listener.name)
    {
        let mechanism = properties
            .get("sasl.mechanism.controller.protocol")
            .cloned();
        // Copy the listener's settings to keys without its prefix. Those of the SASL mechanism are
        // copied last, so they take precedence.
        let prefix = format!("listener.name.{}.", listener.name.to_lowercase());
        let of_mechanism = mechanism.iter().map(|name| format!("{prefix}{name}."));
        for prefix in [prefix.clone()].into_iter().chain(of_mechanism) {
            for (key, value) in properties.clone() {
                if let Some(short) = key.strip_prefix(&prefix.to_lowercase()) {
                    properties.insert(short.to_owned(), value);
                }
            }
        }
        properties.extend(mechanism.map(|name| ("sasl.mechanism".to_owned(), name)));
        properties.insert(PROTOCOL.to_owned(), protocol);
        return Ok(());
    }

    let is_security = |key: &String| key.starts_with("ssl.") || key.starts_with("sasl.");
    let choose_profile = connect::profile(session)?;
    let env_servers = connect::env_servers_unless_compat(session);
    // An invalid profile is reported when the client is built.
    if choose_profile(connection.servers()?, env_servers.as_deref())
        .is_ok_and(|profile| profile.properties.keys().any(is_security))
    {
        properties.retain(|key, _| !is_security(key));
    }
    Ok(())
}

fn listener_protocol(properties: &BTreeMap<String, String>, listener: &str) -> Option<String> {
    let map = properties.get("listener.security.protocol.map")?;
    let (_, protocol) = map
        .split(',')
        .filter_map(|entry| entry.split_once(':'))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case(listener))?;
    Some(protocol.trim().to_owned())
}

/// Checks that the controller can be added, and that the quorum keeps a running majority.
async fn check_addition(
    session: &mut Session,
    admin: &Admin,
    controller: &Controller,
    request: &Addition<'_>,
) -> anyhow::Result<()> {
    let id = controller.id;
    let quorum = require_dynamic_quorum(admin).await?;
    let is_voter = quorum.voters.iter().any(|voter| voter.replica_id == id);
    let observer = quorum.observers.iter().find(|observer| {
        (observer.replica_id, observer.replica_directory_id) == (id, controller.directory_id)
    });

    match observer {
        Some(observer) if !is_voter && !request.is_forced => {
            let voters: Vec<&QuorumReplica> = quorum.voters.iter().chain([observer]).collect();
            majority::require(
                session,
                admin,
                &quorum,
                &voters,
                &format!("adding controller {id}"),
            )
            .await?;
        }
        // In a real run, the leader rejects existing voters and nodes that never fetched.
        _ if !request.is_dry_run => {}
        _ if is_voter => {
            return Err(Failure::new(format!("controller {id} is already a voter")).into());
        }
        None => session.warn(format_args!(
            "controller {id} does not follow the leader yet; start it before you add it"
        )),
        // A dry run with `--force` skips the majority check.
        Some(_) => {}
    }

    Ok(())
}

/// Describes the quorum. Fails for a static quorum, recognized by voters without directory IDs.
async fn require_dynamic_quorum(admin: &Admin) -> anyhow::Result<QuorumInfo> {
    let quorum = admin.describe_metadata_quorum().await?;
    if !quorum.voters.is_empty()
        && quorum
            .voters
            .iter()
            .all(|voter| voter.replica_directory_id.is_zero())
    {
        let failure =
            Failure::new("cannot change the voters of a static quorum (controller.quorum.voters)");
        return Err(failure
            .advise("run 'kafka-features upgrade --feature kraft.version=1' first")
            .into());
    }
    Ok(quorum)
}

fn print_added(
    session: &mut Session,
    controller: &Controller,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    let Controller {
        id, directory_id, ..
    } = controller;
    if session.format() == Format::Json {
        let addresses: Vec<String> = controller
            .listeners
            .iter()
            .map(ToString::to_string)
            .collect();
        let directory_id = directory_id.to_string();
        print_json(
            session,
            &json!({
                "nodeId": id,
                "directoryId": directory_id,
                "endpoints": addresses,
                "change": "added",
                "dryRun": dry_run,
            }),
        )?;
        return Ok(Exit::SUCCESS);
    }

    let begin = if dry_run {
        "DRY RUN of adding"
    } else {
        "Added"
    };
    writeln!(
        session.out,
        "{begin} controller {id} with directory id {directory_id} and endpoints: {}",
        controller.addresses()
    )?;
    Ok(Exit::SUCCESS)
}

pub(super) struct Removal<'a> {
    pub(super) connection: &'a Connection,
    pub(super) id: i32,
    pub(super) directory: &'a str,
    pub(super) unregisters: bool,
    pub(super) is_forced: bool,
    pub(super) is_dry_run: bool,
}

pub(super) fn remove(session: &mut Session, request: &Removal<'_>) -> anyhow::Result<Exit> {
    let Removal {
        id,
        directory,
        unregisters,
        ..
    } = *request;
    if unregisters && session.compat() {
        return Err(Usage::new("unrecognized arguments: '--unregister'").into());
    }
    if id < 0 {
        return Err(Failure::new(format!("Invalid negative --controller-id: {id}")).into());
    }

    let malformed = |_| {
        Failure::new(format!(
            "Failed to parse --controller-directory-id: {}",
            kafkas_uuid_error(directory)
        ))
    };
    let directory_id: Uuid = directory.parse().map_err(malformed)?;
    let dry_run = request.is_dry_run;
    if dry_run && session.compat() {
        return print_removed(session, id, directory_id, true, false);
    }

    connect::with_admin(
        session,
        request.connection,
        "removeRaftVoter",
        async |session, admin| {
            if unregisters {
                require_controller_unregistration(admin).await?;
            }

            if !session.compat() && !confirm_removal(session, admin, directory_id, request).await? {
                return Ok(Exit::FAILURE);
            }

            if !dry_run {
                session
                    .with_progress(
                        "Removing the controller",
                        admin.remove_raft_voter(id, directory_id),
                    )
                    .await?;
            }

            if unregisters
                && !dry_run
                && let Err(error) = session
                    .with_progress(
                        "Unregistering the controller",
                        admin.unregister_controller(id),
                    )
                    .await
            {
                print_removed(session, id, directory_id, false, false)?;
                let failure =
                    Failure::new(format!("Failed to unregister controller {id}: {error}"));
                return Err(failure
                    .advise(format!(
                        "run 'kafka-cluster unregister-controller --id {id}'"
                    ))
                    .into());
            }

            print_removed(session, id, directory_id, dry_run, unregisters)
        },
    )
}

/// Checks that the voter exists and a majority stays online after its removal, then prompts.
async fn confirm_removal(
    session: &mut Session,
    admin: &Admin,
    directory_id: Uuid,
    request: &Removal<'_>,
) -> anyhow::Result<bool> {
    let id = request.id;
    let quorum = require_dynamic_quorum(admin).await?;
    let voters = &quorum.voters;
    let ids = voters
        .iter()
        .map(|voter| voter.replica_id.to_string())
        .collect::<Vec<_>>()
        .join(", ");

    match voters.iter().find(|voter| voter.replica_id == id) {
        None => {
            let failure = Failure::new(format!(
                "controller {id} is not a voter; the voters are {ids}"
            ));
            let advice =
                format!("'kafka-cluster unregister-controller --id {id}' only unregisters it");
            return Err(if request.unregisters {
                failure.advise(advice)
            } else {
                failure
            }
            .into());
        }
        Some(voter) if voter.replica_directory_id != directory_id => {
            let actual = voter.replica_directory_id;
            return Err(Failure::new(format!(
                "the directory id of controller {id} is {actual}, not {directory_id}"
            ))
            .into());
        }
        Some(_) => {}
    }

    if !request.is_forced {
        let others: Vec<&QuorumReplica> = voters
            .iter()
            .filter(|voter| voter.replica_id != id)
            .collect();
        if others.is_empty() {
            return Err(Failure::new(format!("controller {id} is the only voter"))
                .advise("add another voter first")
                .into());
        }

        majority::require(
            session,
            admin,
            &quorum,
            &others,
            &format!("removing controller {id}"),
        )
        .await?;
    }

    if request.is_dry_run {
        return Ok(true);
    }

    let leads = if quorum.leader_id == id {
        ", which leads it,"
    } else {
        ""
    };
    session.confirm(
        &format!("Remove controller {id}{leads} from the quorum of {ids}?"),
        false,
    )
}

fn print_removed(
    session: &mut Session,
    id: i32,
    directory_id: Uuid,
    dry_run: bool,
    is_unregistered: bool,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        let mut change = json!({
            "nodeId": id,
            "directoryId": directory_id.to_string(),
            "change": "removed",
            "dryRun": dry_run,
        });
        if is_unregistered {
            change["unregistered"] = true.into();
        }
        print_json(session, &change)?;
        return Ok(Exit::SUCCESS);
    }

    // The double space matches Kafka's output.
    let begin = if dry_run {
        "DRY RUN of removing "
    } else {
        "Removed "
    };
    writeln!(
        session.out,
        "{begin} KRaft controller {id} with directory id {directory_id}"
    )?;

    if is_unregistered {
        writeln!(
            session.out,
            "{} KRaft controller {id}",
            if dry_run {
                "DRY RUN of unregistering"
            } else {
                "Unregistered"
            }
        )?;
    }

    Ok(Exit::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(lines: &[(&str, &str)]) -> BTreeMap<String, String> {
        lines
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect()
    }

    #[test]
    fn reads_controller_from_its_config_files() {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(
            directory.path().join("meta.properties"),
            "version=1\nnode.id=3\ncluster.id=c\ndirectory.id=AAAAAAAAAAAAAAAAAAAABw\n",
        )
        .expect("written");

        let path = directory.path().display().to_string();
        let file = properties(&[
            ("node.id", "3"),
            ("process.roles", "controller"),
            ("log.dirs", &path),
            ("listeners", "controller://:9093, SECOND://[::1]:9094"),
            ("advertised.listeners", "CONTROLLER://c3:9093"),
            ("controller.listener.names", "CONTROLLER,second"),
        ]);

        let controller = Controller::read(&file).expect("read");
        assert_eq!(
            (controller.id, controller.directory_id),
            (3, Uuid::from_u128(7))
        );
        assert_eq!(
            controller.addresses(),
            "CONTROLLER://c3:9093, SECOND://[::1]:9094"
        );
    }

    #[test]
    fn error_names_the_missing_property() {
        let message = |lines: &[(&str, &str)]| {
            Controller::read(&properties(lines))
                .expect_err("refused")
                .to_string()
        };
        assert_eq!(
            message(&[]),
            "node.id not found in configuration file. Is this a valid controller configuration \
             file?"
        );
        assert!(
            message(&[("node.id", "1"), ("process.roles", "broker")])
                .starts_with("process.roles did not contain 'controller'")
        );
        assert!(
            message(&[("node.id", "1"), ("process.roles", "controller")])
                .starts_with("Neither metadata.log.dir nor log.dirs")
        );
        assert!(listeners(&properties(&[("listeners", "A://:1")])).is_err());
        assert!(
            listeners(&properties(&[
                ("listeners", "A://:1"),
                ("controller.listener.names", "B")
            ]))
            .is_err()
        );
    }
}
