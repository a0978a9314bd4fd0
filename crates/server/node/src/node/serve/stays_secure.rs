//! Prevents data that was served with `--secure` from accidentally being served unsecured.
//!
//! Secured data has a marker file that Kafka ignores. Older releases wrote no marker, so their data
//! is recognised by the listeners in the broker's last registration.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use ottla_control_plane::config::{BrokerConfig, SecurityProtocol};
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::fs;
use tracing::warn;

use super::command_line::Options;

const MARKER_FILE: &str = "served-with-secure";

/// Returns the sibling `DATA-certificates`, as Kafka rejects unknown subdirectories of a log dir.
pub(super) fn certificates_dir(data: &Path) -> PathBuf {
    data.with_file_name(format!(
        "{}-certificates",
        data.file_name().unwrap_or_default().display()
    ))
}

pub(super) fn is_marked(dir: &Path) -> bool {
    dir.join(MARKER_FILE).exists()
}

/// Rejects a start that would serve secured data without security. Changes no files.
pub(super) fn check_node(options: &Options, config: &BrokerConfig) -> anyhow::Result<()> {
    match directories(config).find(|dir| is_marked(dir)) {
        Some(dir) if is_unsecured(options, config) => {
            bail!(unsecured_error_message(dir, &secure_flag_argument(dir)))
        }
        _ => Ok(()),
    }
}

/// Returns the directory of `--secure`, if that option has secured the data, and the properties
/// have not taken its place.
pub(super) fn required_certificates(properties: &BTreeMap<String, String>) -> Option<PathBuf> {
    let own_security = [
        "authorizer.class.name",
        "sasl.mechanism.inter.broker.protocol",
    ];
    if own_security.iter().any(|key| properties.contains_key(*key)) {
        return None;
    }

    let list = properties.get("log.dirs").or(properties.get("log.dir"))?;
    let marker = |dir: &str| std::fs::read_to_string(Path::new(dir.trim()).join(MARKER_FILE)).ok();
    Some(list.split(',').find_map(marker)?.trim_end().into())
}

/// Checks data without a marker file, and writes or removes the marker. The node calls it when it
/// has read its metadata, before it opens a port.
pub(super) fn check_and_mark_node(
    options: &Options,
    config: &BrokerConfig,
    image: &MetadataImage,
    certificates: Option<&Path>,
) -> anyhow::Result<()> {
    let first_dir =
        std::path::absolute(config.log_dirs.first().unwrap_or(&config.metadata_log_dir))?;
    if is_unsecured(options, config) && !config.has_secured_listener() {
        let mut registered = image
            .cluster
            .broker(config.node_id)
            .into_iter()
            .flat_map(|broker| &broker.listeners);
        let was_secured = registered
            .any(|listener| listener.security_protocol == SecurityProtocol::SaslSsl.code());

        // A properties file may turn security off, unless the certificates show that `--secure`
        // enabled it.
        match (was_secured, certificates_dir(&first_dir).exists()) {
            (true, true) => bail!(unsecured_error_message(&first_dir, "")),
            (true, false) if !options.has_file() => bail!(unsecured_error_message(
                &first_dir,
                " DIR or its properties file"
            )),
            (false, true) => warn!(
                "{} exists, but without --secure this node lets everybody in",
                certificates_dir(&first_dir).display()
            ),
            _ => {}
        }
    }

    // Ignore errors for the other directories, which may be on a failed disk.
    for dir in &config.log_dirs {
        let _ = update_marker(options, dir, certificates);
    }
    update_marker(options, &config.metadata_log_dir, certificates)
}

/// Rejects an unsecured start of a previously secured node of `--nodes`.
pub(super) fn check_cluster_node(
    options: &Options,
    cluster: &Path,
    data: &Path,
    properties: &Path,
) -> anyhow::Result<()> {
    let had_tls = std::fs::read_to_string(properties)
        .is_ok_and(|text| text.contains("\nlisteners=SASL_SSL://"));
    if !options.secure && !options.insecure && data.exists() && (had_tls || is_marked(data)) {
        let argument = if is_marked(data) {
            secure_flag_argument(data)
        } else if cluster.join("certificates").exists() {
            String::new()
        } else {
            " DIR".to_owned()
        };
        bail!(unsecured_error_message(cluster, &argument));
    }
    Ok(())
}

/// Writes the marker file in `dir` if `certificates` is set, and removes it under `--insecure`.
pub(super) fn update_marker(
    options: &Options,
    dir: &Path,
    certificates: Option<&Path>,
) -> anyhow::Result<()> {
    let marker_file = dir.join(MARKER_FILE);
    let done = match certificates.map(|path| format!("{}\n", path.display())) {
        Some(text) if !std::fs::read(&marker_file).is_ok_and(|found| found == text.as_bytes()) => {
            fs::write_atomically(&marker_file, text.as_bytes())
        }
        None if options.insecure && marker_file.exists() => fs::remove_file(&marker_file),
        _ => Ok(()),
    };
    done.with_context(|| format!("cannot change {}", marker_file.display()))
}

/// Returns whether the node would be unsecured. Equivalent custom properties count as `--secure`.
fn is_unsecured(options: &Options, config: &BrokerConfig) -> bool {
    let needs_login = config
        .broker_listeners()
        .all(|endpoint| endpoint.security_protocol.uses_sasl());
    let is_secured = config.has_secured_listener() && (config.authorizer.is_some() || needs_login);
    !options.secure && !options.insecure && !is_secured
}

pub(super) fn directories(config: &BrokerConfig) -> impl Iterator<Item = &PathBuf> {
    config.log_dirs.iter().chain([&config.metadata_log_dir])
}

/// Returns the argument that `--secure` needs, with a space in front.
fn secure_flag_argument(dir: &Path) -> String {
    std::fs::read_to_string(dir.join(MARKER_FILE))
        .map(|path| format!(" {}", path.trim_end()))
        .unwrap_or_default()
}

fn unsecured_error_message(dir: &Path, argument: &str) -> String {
    format!(
        "{} was secured, and would now let everybody in: start it with --secure{argument}, or open \
         it with --insecure",
        dir.display()
    )
}
