//! `ottla kubernetes` does the work of the Helm chart that a template cannot do. It is hidden,
//! because only the chart's pods run it.
//!
//! - `prepare` runs before an installation or upgrade. It checks the properties, creates the
//!   missing secrets, and drains the brokers that a smaller StatefulSet will lack.
//! - `finish` runs afterwards. It applies users, topics and ACLs, and unregisters those brokers.
//! - `zone NODE FILE` writes a machine's zone to a file, for `broker.rack`.
//!
//! Invariant: each action can be repeated after an interruption. `prepare` needs the brokers only
//! to scale down, so an upgrade can repair a cluster that is down.

mod api;
mod identity;
mod release;
mod secret;
mod users;

use std::ffi::OsString;
use std::process;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Arg, Command};
use ottla_cli::args;
use ottla_cli::connect::{self, Connection};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::{Session, runtime};
use ottla_client_core::{Admin, ClientConfig, ClientError};
use ottla_log::start_check::CONFIG_CHECK;
use ottla_operations::brokers::RegisteredBrokers;
use ottla_sys::process::executable_path;

use api::Api;
use release::Release;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn command() -> Command {
    let command = args::command("kubernetes", "Run a step of the Helm chart")
        .hide(true)
        .args([
            Arg::new("action")
                .value_name("ACTION")
                .help("prepare, finish or zone"),
            Arg::new("machine")
                .value_name("NODE")
                .help("The machine whose zone is read"),
            Arg::new("target")
                .value_name("FILE")
                .help("The file that gets the zone"),
        ]);
    args::with_general_args(
        command
            .args(args::connection_args())
            .arg(args::wait_limit("Request timeout").help_heading("Connection")),
    )
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };
    let runtime = runtime()?;
    let result = runtime.block_on(run_action(session, options.connection(), options.stray()));
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result.map(|()| Exit::SUCCESS)
}

async fn run_action(
    session: &mut Session,
    connection: &Connection,
    words: &[String],
) -> anyhow::Result<()> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["prepare"] => prepare(session, connection).await,
        ["finish"] => finish(session, connection).await,
        ["zone", node, file] => {
            let object = Api::in_pod(session)?.node(node).await?;
            let zone = object["metadata"]["labels"][ZONE_LABEL].as_str();
            let zone = zone.with_context(|| {
                format!("the machine {node} has no label {ZONE_LABEL}; add it, or turn zones off")
            })?;
            std::fs::write(file, zone).with_context(|| format!("cannot write {file}"))
        }
        _ => Err(Usage::new("expected prepare, finish or zone NODE FILE").into()),
    }
}

/// Fills the cluster's secrets, and drains the brokers that a scale-down will remove.
async fn prepare(session: &mut Session, connection: &Connection) -> anyhow::Result<()> {
    let api = Api::in_pod(session)?;
    let release = &Release::from_environment(session)?;
    if let Some(check) = CONFIG_CHECK.get() {
        release.check_properties(*check)?;
    }

    let current = api.stateful_set(&release.stateful_set).await?;
    let is_running = current["status"]["readyReplicas"].as_i64() > Some(0);

    let mut secret = api.secret(&release.cluster_secret).await?;
    identity::fill_cluster_secret(&mut secret, release, is_running)?;
    api.save(&mut secret).await?;
    if let Some(tls) = &release.tls {
        let mut ca = api.secret(&tls.ca_secret).await?;
        let mut nodes = api.secret(&tls.secret).await?;
        identity::renew_certificate(&mut ca, &mut nodes, tls)?;
        api.save(&mut ca).await?;
        api.save(&mut nodes).await?;
    }

    if current["spec"]["replicas"].as_i64() > Some(i64::from(release.replicas)) {
        let config = connect::admin_config(session, connection, None)?;
        let (_, brokers) = connect_and_list(&config)
            .await
            .context("scaling down needs a running cluster, to move the replicas")?;
        remove_surplus_brokers("drain", release, &brokers)?;
    }
    Ok(())
}

/// Waits until all brokers have registered, then applies the users, decommissions surplus brokers
/// and runs the release's commands.
async fn finish(session: &mut Session, connection: &Connection) -> anyhow::Result<()> {
    let api = Api::in_pod(session)?;
    let release = &Release::from_environment(session)?;
    let config = connect::admin_config(session, connection, None)?;

    let ca = release
        .ca_file
        .as_ref()
        .and_then(|file| std::fs::read(file).ok());
    if let Some(warning) = ca.and_then(|pem| identity::short_lived_ca_warning(&pem)) {
        session.warn(warning);
    }

    // A broker that has once registered may be down now, which must not block a new user.
    let mut logged = String::new();
    let (admin, brokers) = loop {
        let obstacle = match connect_and_list(&config).await {
            Ok((admin, brokers)) => {
                let missing =
                    (0..release.replicas).find(|id| brokers.all().all(|broker| broker.id != *id));
                let Some(id) = missing else {
                    break (admin, brokers);
                };
                admin.close();
                format!("broker {id} has not registered")
            }
            Err(error) => error.to_string(),
        };
        if obstacle != logged {
            session.warn(format_args!(
                "waiting: {obstacle}; if this lasts, see 'kubectl get pods', and describe or read \
                 the logs of one that is not ready"
            ));
            logged = obstacle;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let running_id = admin.describe_cluster(false).await?.cluster_id;
    let mut secret = api.secret(&release.cluster_secret).await?;
    identity::confirm_cluster(&mut secret, release, running_id)?;
    api.save(&mut secret).await?;

    users::apply(&api, &admin, release).await?;
    admin.close();
    remove_surplus_brokers("decommission", release, &brokers)?;
    release.commands.iter().try_for_each(|args| run_ottla(args))
}

async fn connect_and_list(
    config: &ClientConfig,
) -> Result<(Admin, RegisteredBrokers), ClientError> {
    let admin = Admin::connect(config).await?;
    let brokers = RegisteredBrokers::fetch(&admin).await?;
    Ok((admin, brokers))
}

/// Runs `ottla cluster ACTION` for the pods that the release no longer has. Brokers that have
/// joined from elsewhere are left alone.
fn remove_surplus_brokers(
    action: &str,
    release: &Release,
    brokers: &RegisteredBrokers,
) -> anyhow::Result<()> {
    let ids: Vec<String> = brokers
        .all()
        .filter(|broker| {
            let pod = format!("{}-{}.", release.stateful_set, broker.id);
            broker.id >= release.replicas && broker.host.starts_with(&pod)
        })
        .map(|broker| broker.id.to_string())
        .collect();
    if ids.is_empty() {
        return Ok(());
    }

    let ids = ids.join(",");
    let mut args = Vec::from(["cluster", action, "--yes", "--id", ids.as_str()].map(str::to_owned));
    args.extend_from_slice(&release.move_arguments);
    run_ottla(&args)
}

/// Runs a command, which finds the cluster as this one does, through the current profile.
fn run_ottla(args: &[String]) -> anyhow::Result<()> {
    let program = executable_path().context("cannot find this executable")?;
    let status = process::Command::new(program).args(args).status();
    if !status.context("cannot run ottla")?.success() {
        bail!(
            "'ottla {}' has failed, for the reason above",
            args.join(" ")
        );
    }
    Ok(())
}
