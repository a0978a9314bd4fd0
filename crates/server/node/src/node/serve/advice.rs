//! Adds a suggested fix to startup errors. The errors themselves keep Kafka's messages, because
//! clients that alter configs see them too.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ottla_control_plane::controller_link::lifecycle::NOT_RESTORED_MESSAGE;
use ottla_control_plane::quorum::{QuorumError, SnapshotFileError};
use ottla_log::metadata::config::ConfigError;
use ottla_log::metadata::format::FormatError;
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::log_dirs::OpenError;
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_wire::common::escape::shell_quoted;
use ottla_wire::common::properties::{self, is_quoted};
use ottla_wire::protocol::error_code::ErrorCode;

use crate::node::server::StartError;

pub(super) fn config_error_hint(
    error: &ConfigError,
    properties: &BTreeMap<String, String>,
) -> Option<String> {
    let text = error.to_string();
    let refused = properties
        .iter()
        .find(|(key, _)| text.contains(&format!("for configuration {key}:")));
    match refused {
        Some((key, value)) if is_quoted(value) => {
            return Some(format!("write {key} without the quotes"));
        }
        Some((_, value)) if value.contains(" #") => {
            return Some("put the comment on a line of its own".to_owned());
        }
        _ => {}
    }

    if text.contains("nonroutable meta-address 0.0.0.0") {
        return Some(
            "set advertised.listeners=PLAINTEXT://HOST:PORT, or leave the host out of listeners, \
             as in PLAINTEXT://:9092"
                .to_owned(),
        );
    }

    if text.contains("to a broker endpoint") {
        return Some("a listener is NAME://HOST:PORT, as in PLAINTEXT://localhost:9092".to_owned());
    }

    let (_, listener) = text.split_once("No security protocol defined for listener ")?;
    Some(format!(
        "add {listener}:PLAINTEXT to listener.security.protocol.map"
    ))
}

/// Returns a hint if the data is in a directory literally named like `${env:DIR}`, because older
/// releases did not resolve references. Starting in the resolved directory would look like data
/// loss.
pub(super) fn data_dir_hint(
    properties: &BTreeMap<String, String>,
    log_dirs: &[PathBuf],
) -> Option<String> {
    let written = properties
        .get("log.dirs")
        .or_else(|| properties.get("log.dir"))?;
    let is_formatted = |dir: &Path| dir.join(META_PROPERTIES).exists();
    let mut moved = written
        .split(',')
        .map(|dir| PathBuf::from(dir.trim()))
        .zip(log_dirs);
    let (old, new) =
        moved.find(|(old, new)| old != *new && is_formatted(old) && !is_formatted(new))?;
    let old = old.to_string_lossy();
    let new = new.to_string_lossy();
    let command = format!("mv {} {}", shell_quoted(&old), shell_quoted(&new));
    Some(format!(
        "log.dirs now means {new}, and the data is still in {old}; rename the directory: {command}"
    ))
}

/// Warns if a node without a properties file runs on the directory that `file` configures.
pub(super) fn warn_of_ignored_file(file: &Path, log_dirs: &[PathBuf]) {
    let bytes = std::fs::read(file).unwrap_or_default();
    if let Ok(found) = properties::read(&bytes)
        && let Some(list) = found.properties.get("log.dirs")
        && list
            .split(',')
            .any(|dir| log_dirs.contains(&dir.trim().into()))
    {
        tracing::warn!(
            "this node ignores {0}, which is for its data directory, so it may have another \
             retention; add --config {0}, which also works with --secure",
            file.display()
        );
    }
}

/// Adds a suggested fix to a startup error.
pub(super) fn with_advice(error: StartError) -> anyhow::Error {
    let storage = match &error {
        StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::DuplicateBrokerRegistration,
        }) => {
            return anyhow::anyhow!(
                "a registered broker has the same node.id: either another running broker, and each \
                 node needs its own id, or an earlier process of this one, whose session had not \
                 expired within initial.broker.registration.timeout.ms, and a new start works"
            );
        }
        StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::BrokerIdNotRegistered,
        }) => {
            return anyhow::anyhow!("the broker is refused: {NOT_RESTORED_MESSAGE}");
        }
        StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::RequestTimedOut | ErrorCode::NotController,
        }) => {
            return anyhow::anyhow!(
                "no active controller could be reached within \
                 initial.broker.registration.timeout.ms; start most of the controllers, or all if \
                 one has an empty disk, and check that their directories have the same cluster.id \
                 in {META_PROPERTIES}"
            );
        }
        StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::KafkaStorageError,
        }) => {
            return anyhow::anyhow!(
                "the active controller has no space for this broker's registration; make space on \
                 the disk of its metadata log, and start this broker again"
            );
        }
        StartError::Quorum(QuorumError::Snapshot(
            damaged @ SnapshotFileError::Malformed { path, .. },
        )) => {
            return anyhow::anyhow!(
                "{damaged}; put this snapshot back from a backup. If other nodes are controllers, \
                 this one can instead fetch the metadata again: remove {} while all of them run",
                path.parent().unwrap_or(path).display()
            );
        }
        StartError::LogDirs(locked @ OpenError::Locked { .. }) => {
            return anyhow::anyhow!(
                "{locked}; stop the broker that runs on it, or give this one its own --data DIR \
                 and --listen HOST:PORT"
            );
        }
        StartError::Format(FormatError::Storage(storage))
        | StartError::LogDirs(OpenError::Storage(storage))
        | StartError::Quorum(QuorumError::Storage(storage)) => storage,
        _ => return error.into(),
    };

    match storage_error_hint(storage) {
        Some(text) => anyhow::anyhow!(text),
        None => error.into(),
    }
}

fn storage_error_hint(error: &StorageError) -> Option<String> {
    let path = error.path.display();
    match error.reason.kind() {
        ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
            let file = error.path.ancestors().find(|path| path.is_file())?;
            Some(format!(
                "{} is a file, and the data needs a directory; choose another with --data DIR",
                file.display()
            ))
        }
        ErrorKind::PermissionDenied => {
            let user = ottla_sys::process::user_id()?;
            Some(format!(
                "{path}: permission denied for user id {user}; give it the directory with chown \
                 -R, or choose another with --data DIR"
            ))
        }
        ErrorKind::ReadOnlyFilesystem => Some(format!(
            "{path} is on a read-only file system; under systemd, add its directory to \
             ReadWritePaths with 'systemctl edit', and otherwise repair or remount its disk"
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_control_plane::config::BrokerConfig;

    fn advice(pairs: &[(&str, &str)]) -> Option<String> {
        let properties = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        config_error_hint(
            &BrokerConfig::from_properties(&properties).expect_err("invalid"),
            &properties,
        )
    }

    #[test]
    fn invalid_properties_come_with_the_next_step() {
        for (name, value, expected) in [
            ("node.id", "\"7\"", "write node.id without the quotes"),
            (
                "num.partitions",
                "4 # four",
                "put the comment on a line of its own",
            ),
            (
                "listeners",
                "localhost:9092",
                "a listener is NAME://HOST:PORT, as in PLAINTEXT://localhost:9092",
            ),
            (
                "listeners",
                "EXT://:9092",
                "add EXT:PLAINTEXT to listener.security.protocol.map",
            ),
            (
                "listeners",
                "PLAINTEXT://0.0.0.0:9092",
                "set advertised.listeners=PLAINTEXT://HOST:PORT, or leave the host out of \
                 listeners, as in PLAINTEXT://:9092",
            ),
        ] {
            assert_eq!(advice(&[(name, value)]).as_deref(), Some(expected));
        }

        assert_eq!(advice(&[("node.id", "seven")]), None);
    }

    #[test]
    fn a_controller_that_is_not_active_yet_counts_as_not_reached() {
        let error = StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::NotController,
        });
        assert!(
            with_advice(error)
                .to_string()
                .starts_with("no active controller could be reached")
        );
    }

    #[test]
    fn only_a_file_for_the_nodes_own_directory_counts_as_ignored() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "log.dirs=/a, /var/lib/ottla/\n").expect("written");
        let warnings = |file: &Path, dir: &str| {
            ottla_service::loggers::capture_warnings(&mut || {
                warn_of_ignored_file(file, &[dir.into()]);
            })
        };

        assert!(warnings(file.path(), "/var/lib/ottla")[0].starts_with("this node ignores "));
        assert!(warnings(file.path(), "/home/ann/data").is_empty());
        assert!(warnings("/no/such/file".as_ref(), "/var/lib/ottla").is_empty());
    }

    #[test]
    fn a_controllers_full_disk_is_named() {
        let error = StartError::Quorum(QuorumError::RegistrationRefused {
            code: ErrorCode::KafkaStorageError,
        });
        assert!(
            with_advice(error)
                .to_string()
                .starts_with("the active controller has no space")
        );
    }

    #[test]
    fn data_is_not_left_behind_in_a_directory_named_by_a_reference() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let [old, new] = ["${env:DIR}", "real"].map(|name| root.path().join(name));
        let properties = [("log.dirs".to_owned(), old.display().to_string())].into();
        let advice = || data_dir_hint(&properties, std::slice::from_ref(&new));
        assert_eq!(advice(), None, "nothing is there");

        let format = |dir: &Path| {
            std::fs::create_dir(dir).expect("created");
            std::fs::write(dir.join(META_PROPERTIES), "").expect("written");
        };
        format(&old);
        assert!(advice().is_some_and(|text| text.ends_with(&format!(
            "mv '{}' '{}'",
            old.display(),
            new.display()
        ))));
        assert_eq!(
            data_dir_hint(&properties, std::slice::from_ref(&old)),
            None,
            "nothing resolves it"
        );

        format(&new);
        assert_eq!(advice(), None, "both are in use");
    }
}
