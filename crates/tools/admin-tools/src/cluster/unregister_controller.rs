//! Runs `unregister-controller`.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use serde_json::json;

use crate::feature_levels::require_controller_unregistration;

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    id: i32,
    dry_run: bool,
) -> anyhow::Result<Exit> {
    require_controller_unregistration(admin).await?;
    let quorum = admin.describe_metadata_quorum().await?;
    if quorum.leader_id == id {
        return Err(
            Failure::new(format!("controller {id} is the active controller"))
                .advise("remove it from the quorum and stop it first")
                .into(),
        );
    }

    if quorum.voters.iter().any(|voter| voter.replica_id == id) {
        session.warn(format_args!(
            "controller {id} stays a voter, and registers again whenever it runs"
        ));
    }

    if dry_run {
        if !admin.cluster().is_of_controllers() {
            session.warn(format_args!(
                "cannot check through a broker whether controller {id} is registered; use \
                 --bootstrap-controller to check"
            ));
        } else if admin
            .describe_cluster(false)
            .await?
            .brokers
            .iter()
            .all(|controller| controller.id != id)
        {
            return Err(Failure::new(format!("controller {id} is not registered")).into());
        }
    } else if session.confirm(&format!("Unregister controller {id}?"), false)? {
        admin.unregister_controller(id).await?;
    } else {
        return Ok(Exit::FAILURE);
    }

    match session.format() {
        Format::Json => print_json(
            session,
            &json!({"nodeId": id, "change": "unregistered", "dryRun": dry_run}),
        )?,
        _ if dry_run => writeln!(session.out, "Controller {id} would be unregistered.")?,
        _ => writeln!(session.out, "Controller {id} is no longer registered.")?,
    }

    Ok(Exit::SUCCESS)
}
