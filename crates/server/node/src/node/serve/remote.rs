//! `ottla serve --remote URL`: the properties that it implies, and its startup checks.
//!
//! The first startup tests the object store, and records its URL in a file that Kafka ignores.
//! Later startups must use the same store but do not wait for it, so an outage cannot block them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use ottla_log::storage::fs;
use ottla_object_storage::Bucket;
use ottla_tiered_storage::{AIVEN_CLASS, RemoteStorage, marker};
use ottla_wire::common::escape::shell_word;

const MARKER_FILE: &str = "served-with-remote";
const ENABLE: &str = "remote.log.storage.system.enable";
const CLASS: &str = "remote.log.storage.manager.class.name";
const URL: &str = "rsm.config.storage.url";

/// Overridable defaults. Without the interval, a quiet partition would upload nothing for a week.
const DEFAULTS: [(&str, &str); 3] = [
    ("log.remote.storage.enable", "true"),
    ("remote.backup.enable", "true"),
    ("log.remote.upload.interval.ms", "600000"),
];

type Properties = BTreeMap<String, String>;

/// Makes a directory path absolute, so that it does not depend on the working directory.
pub(super) fn absolute(url: &str) -> String {
    Bucket::from_url(url)
        .ok()
        .map(|bucket| bucket.to_string())
        .filter(|name| Path::new(name).is_absolute())
        .unwrap_or_else(|| url.to_owned())
}

pub(super) fn add_properties(url: &str, properties: &mut Properties) {
    properties.extend(
        [(ENABLE, "true"), (URL, url)].map(|(key, value)| (key.to_owned(), value.to_owned())),
    );
    for (key, value) in DEFAULTS {
        properties
            .entry(key.to_owned())
            .or_insert_with(|| value.to_owned());
    }
}

/// The inputs to the remote storage startup checks, for one node or a `--nodes` cluster.
pub(super) struct RemoteStartup<'a> {
    /// The value of `--remote`.
    pub(super) url: Option<&'a str>,
    pub(super) properties: &'a Properties,
    /// The directory of the marker file that records the store's URL.
    pub(super) dir: &'a Path,
}

impl RemoteStartup<'_> {
    /// Fails if the store was removed or changed. Returns whether this is the first start with one.
    pub(super) fn check(&self) -> anyhow::Result<bool> {
        if let Some(url) = self.url {
            let needed = [
                (ENABLE, "true"),
                (URL, url),
                (CLASS, AIVEN_CLASS),
                ("remote.log.storage.manager.impl.prefix", "rsm.config."),
            ];

            for (key, value) in needed {
                let given = self.properties.get(key);
                if given.is_some_and(|given| given.trim() != value) {
                    bail!(
                        "--remote would have no effect with this value of {key}: remove one of the \
                         two"
                    );
                }
            }
        }

        let marker_file = self.dir.join(MARKER_FILE);
        if !marker_file.exists() {
            return Ok(self.url.is_some());
        }

        let recorded_url = std::fs::read_to_string(&marker_file)
            .with_context(|| format!("cannot read {}", marker_file.display()))?;
        let again = format!(
            "start it with --remote {}",
            shell_word(recorded_url.trim_end())
        );
        let dir = self.dir.display();
        match self.url {
            Some(url) if without_options(url) != without_options(recorded_url.trim_end()) => {
                bail!(
                    "{dir} keeps its records in another store: {again}, or, if the new store has \
                     all objects, delete {}",
                    marker_file.display()
                )
            }
            None if !self.properties.contains_key(ENABLE) => {
                bail!(
                    "{dir} uses a store: {again}, or do without tiered topics and backups with \
                     --override {ENABLE}=false; each tiered topic is then offline until it gets \
                     remote.storage.enable=false and remote.log.delete.on.disable=true"
                )
            }
            _ => Ok(false),
        }
    }

    /// Checks access to the store, and that a new cluster does not reuse another cluster's objects.
    pub(super) fn check_store_access(
        &self,
        log_dirs: &[PathBuf],
        is_new_cluster: bool,
    ) -> anyhow::Result<()> {
        let settings = self.properties.iter().filter_map(|(key, value)| {
            Some((key.strip_prefix("rsm.config.")?.to_owned(), value.clone()))
        });
        let storage = RemoteStorage::from_config(AIVEN_CLASS, &settings.collect())?;
        let bucket = storage.bucket();

        let url = self.url.unwrap_or_default();
        let is_directory = Path::new(url).is_absolute();
        if is_directory {
            let contains_store = |dir: &&PathBuf| {
                std::path::absolute(dir).is_ok_and(|dir| Path::new(url).starts_with(dir))
            };
            if let Some(data) = log_dirs.iter().find(contains_store) {
                bail!(
                    "{url} is inside the data directory {}: choose a directory outside it",
                    data.display()
                );
            }
            // An empty directory is not yet a store, so this cannot hide a missing mount.
            ottla_sys::files::create_dirs(Path::new(url), 0o777)
                .and_then(|()| tempfile::tempfile_in(url))
                .with_context(|| format!("cannot write in {url}"))?;
        }

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?;
        runtime.block_on(async {
            if !is_directory {
                bucket.check().await?;
            }

            if !is_new_cluster {
                return Ok(());
            }

            bucket.create().await?;
            if let Some(owner) = marker::owner(&storage).await? {
                let restore = format!("ottla restore --from {}", shell_word(url));
                bail!(
                    "{bucket} belongs to the cluster {owner}, and this is a new one: bring that \
                     back with {restore}, or use another prefix"
                );
            }

            // The probe also verifies write permission.
            bucket.honours_conditions().await?;
            Ok(())
        })
    }

    /// Writes the marker file, or removes it if tiered storage was disabled.
    pub(super) fn update_marker(&self) -> anyhow::Result<()> {
        let marker_file = self.dir.join(MARKER_FILE);
        let is_off = self
            .properties
            .get(ENABLE)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("false"));
        let done = match self.url.map(|url| format!("{url}\n")) {
            Some(text)
                if !std::fs::read(&marker_file).is_ok_and(|found| found == text.as_bytes()) =>
            {
                fs::write_atomically(&marker_file, text.as_bytes())
            }
            None if is_off && marker_file.exists() => fs::remove_file(&marker_file),
            _ => Ok(()),
        };
        done.with_context(|| format!("cannot change {}", marker_file.display()))
    }
}

fn without_options(url: &str) -> &str {
    url.split('?').next().unwrap_or(url).trim_end_matches('/')
}
