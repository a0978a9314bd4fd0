//! Formats the empty directories of a cluster's node by running `kafka-storage`, for a container
//! and for a properties file with `format.cluster.id`.
//!
//! Invariant: a node whose config refers to other nodes joins them or fails to start. It never
//! bootstraps its own cluster, which would cause a split brain. Voters start one together only
//! after all have said that they are empty, unless `controller.quorum.bootstrap.timeout.ms` is set.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, bail};
use ottla_control_plane::config::BrokerConfig;
use ottla_log::metadata::config::directory_names;
use ottla_log::metadata::config::formatting::{CLUSTER_ID, INITIAL_CONTROLLERS};
use ottla_log::metadata::format::needs_formatting;
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_security::certificates::escape_property;
use ottla_sys::process::executable_path;
use ottla_tiered_storage::backup::install::IN_PROGRESS_MARKER;
use ottla_wire::common::clock::{Clock, SystemClock};
use tracing::{info, warn};

use super::parts::format_options;
use super::{bootstrap_check, memory_file};

/// The prefixes of the settings that `kafka-storage format` reads.
const STORAGE_SETTINGS: &str = "node.id process.roles listeners advertised.listeners controller. \
                                log.dir metadata.log.dir format. unstable.";

/// Returns `format.cluster.id`.
pub(super) fn cluster_id(config: &BrokerConfig) -> Option<&str> {
    let id = config.originals().get(CLUSTER_ID)?.trim();
    (!id.is_empty()).then_some(id)
}

/// Returns whether the next start formats the directories. It leaves alone those that hold logs or
/// an unfinished restore, which startup then reports.
pub(super) fn is_due(config: &BrokerConfig) -> bool {
    let clock: Arc<dyn Clock> = SystemClock::shared();
    let mut dirs = config.log_dirs.iter().chain([&config.metadata_log_dir]);
    cluster_id(config).is_some()
        && !dirs.any(|dir| dir.join(IN_PROGRESS_MARKER).exists())
        && needs_formatting(&format_options(config, &clock)).unwrap_or(false)
}

/// Formats the directories if they are empty and the properties have `format.cluster.id`.
pub(super) fn format_from_properties(config: &BrokerConfig) -> anyhow::Result<()> {
    let Some(id) = cluster_id(config) else {
        return Ok(());
    };
    if !is_due(config) {
        if let Ok(Some(stored)) = MetaProperties::read(&config.metadata_log_dir)
            && stored.cluster_id != id
        {
            warn!(
                "{CLUSTER_ID} is {id}, so with a new disk this node could not rejoin its cluster; \
                 set it to {}",
                stored.cluster_id
            );
        }
        return Ok(());
    }

    directory_names::check(config.originals())?;
    if !config.roles_are_given() {
        bail!("{CLUSTER_ID} is for the nodes of a cluster; set process.roles, or remove it");
    }

    // A new file has the effect of `--override` too, and keeps credentials off the command line.
    let mut text = String::new();
    for (name, value) in config.originals() {
        if STORAGE_SETTINGS
            .split(' ')
            .any(|prefix| name.starts_with(prefix))
        {
            text += &format!("{name}={}\n", escape_property(value));
        }
    }
    let (_file, path) =
        memory_file::create(text.as_bytes()).context("cannot create a temporary file")?;

    let program = executable_path().context("cannot find the current executable")?;
    let mut storage = storage_command(&program, id);
    storage.arg("--config").arg(path);
    if !config.originals().contains_key(INITIAL_CONTROLLERS) {
        storage.arg("--no-initial-controllers");
    }
    run(storage, config, config.is_controller())?;
    info!("formatted the empty directories for cluster {id}");
    Ok(())
}

pub(super) fn storage_command(program: &Path, cluster_id: &str) -> Command {
    let mut storage = Command::new(program);
    storage
        .args(["storage", "format"])
        .arg(format!("--cluster-id={cluster_id}"));
    storage
}

/// Runs `storage`. If `awaits_voters` is set, the node later waits for the other voters.
pub(super) fn run(
    mut storage: Command,
    config: &BrokerConfig,
    awaits_voters: bool,
) -> anyhow::Result<()> {
    if awaits_voters {
        bootstrap_check::mark_self_formatted(config)?;
    }
    let status = storage
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .status()
        .context("cannot run kafka-storage")?;
    if !status.success() {
        bail!(
            "{} could not be formatted, for the reason above",
            config.metadata_log_dir.display()
        );
    }
    Ok(())
}
