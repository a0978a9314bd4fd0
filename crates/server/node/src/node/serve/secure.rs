//! `ottla serve --secure`: creates or renews certificates like `ottla certificates`, and runs the
//! node with TLS, authentication and the authorizer enabled.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use ottla_control_plane::config::endpoint;
use ottla_security::certificates::{ADMIN, Directory, Request};
use ottla_service::ports::is_wildcard;
use ottla_wire::common::escape::shell_word;
use tempfile::TempDir;
use tracing::warn;

use super::command_line::Options;
use super::secure_properties;
use super::stays_secure::{certificates_dir, is_marked};
use crate::net::host_name;
use crate::node::missing_disk;

/// The certificates of a running node or cluster.
pub(super) struct SecureSetup {
    pub(super) directory: Directory,
    /// Deletes the `--ephemeral` certificates on drop.
    _temporary: Option<TempDir>,
}

impl SecureSetup {
    /// Creates or renews the certificates, and adds the security properties that `node` lacks.
    pub(super) fn node(
        options: &Options,
        node: &mut BTreeMap<String, String>,
    ) -> anyhow::Result<SecureSetup> {
        let list_values = |keys: &[&str]| {
            keys.iter()
                .filter_map(|key| node.get(*key))
                .flat_map(|list| list.split(','))
                .map(str::trim)
                .collect::<Vec<_>>()
        };

        let hosts = list_values(&["listeners", "advertised.listeners"])
            .into_iter()
            .filter_map(endpoint::split)
            .map(|(_, host, _)| host);

        let data = list_values(&["log.dirs", "log.dir", "metadata.log.dir"])
            .into_iter()
            .map(std::path::absolute)
            .collect::<Result<Vec<_>, _>>()?;
        let temporary = options.temporary_dir()?;
        let temporary_path = temporary.as_ref().map(TempDir::path);
        let path = match options.certificates.as_deref().or(temporary_path) {
            Some(path) => std::path::absolute(path)?,
            None => certificates_dir(data.first().context("log.dirs is not set")?),
        };

        if data.iter().any(|data| path.starts_with(data)) {
            bail!(
                "{} is in the data directory, where only partitions may be: choose another place \
                 with --secure DIR",
                path.display()
            );
        }

        // Check for a missing disk before creating certificates. The node's own check is too late.
        if !options.expects_no_data() {
            missing_disk::check(&data, missing_disk::NEW_CLUSTER_HINT)?;
        }

        let directory = ensure_certificates(options, &path, hosts.collect(), &data)?;
        secure_properties::add_defaults(options, &directory.server_folder(), node)?;

        Ok(SecureSetup {
            directory,
            _temporary: temporary,
        })
    }

    /// Creates the certificates for the local cluster in `dir`.
    pub(super) fn cluster(
        options: &Options,
        dir: &Path,
        host: &str,
        data: &[PathBuf],
    ) -> anyhow::Result<SecureSetup> {
        let path = options
            .certificates
            .clone()
            .unwrap_or_else(|| dir.join("certificates"));
        Ok(SecureSetup {
            directory: ensure_certificates(options, &path, vec![host], data)?,
            _temporary: None,
        })
    }

    pub(super) fn path(&self) -> PathBuf {
        let file = self.directory.authority_file();
        file.parent().unwrap_or(&file).to_owned()
    }

    pub(super) fn print_how_to_connect(&self, address: &str, is_admin_password_changed: bool) {
        let line = if is_admin_password_changed {
            let reset = format!(
                "ottla certificates {} --revoke {ADMIN}",
                shell_word(&self.path().to_string_lossy())
            );
            format!(
                "{ADMIN} no longer has the generated password; if you are locked out, run this and \
                 restart: {reset}"
            )
        } else {
            format!("connect with: {}", self.directory.connect_command(address))
        };
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}

/// Creates or renews the certificates in `path`. `data` lists the nodes' data directories.
fn ensure_certificates(
    options: &Options,
    path: &Path,
    hosts: Vec<&str>,
    data: &[PathBuf],
) -> anyhow::Result<Directory> {
    let is_deliberately_new = options.expects_no_data() && data.iter().all(|dir| !is_marked(dir));
    if !is_deliberately_new
        && !path.join("server").exists()
        && let Some(evidence) = missing_disk::missing_mount_evidence(path)
    {
        let path = shell_word(&path.to_string_lossy());
        bail!(
            "{path} has no certificates, and {evidence}; mount its disk, or make a new authority \
             with: ottla certificates {path}"
        );
    }

    let mut own_names = vec![host_name::local_host_name()];
    if hosts
        .iter()
        .any(|host| host.is_empty() || is_wildcard(host))
    {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()?;
        own_names.push(runtime.block_on(host_name::fully_qualified_name(None)));
    }

    let aliases = own_names.iter().map(String::as_str).chain(hosts).collect();
    let advice = if options.certificates.is_none() {
        "; --secure DIR keeps the certificates elsewhere"
    } else {
        ""
    };

    let request = Request {
        aliases,
        ..Request::default()
    };
    let directory =
        Directory::update_daily(path, &request).map_err(|error| anyhow!("{error}{advice}"))?;
    if directory.is_new && data.iter().any(|dir| is_marked(dir)) {
        warn!(
            "{} was empty, so it has a new authority and new passwords, and the clients' files no \
             longer work; give them the new ones, or put the old directory back and start again",
            path.display()
        );
    }

    Ok(directory)
}
